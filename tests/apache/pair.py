"""What the tests of controller mode share: the files of a pair, and requests that work on Apache and on rmq."""
import nodes
from remoting import Connection, fastjson, properties, records

NAME = "broker-a"
CONTROLLER_PORT = 9878


def controller_keys(host):
    return {"controllerDLegerGroup": "group1", "controllerDLegerPeers": f"n0-{host}:{CONTROLLER_PORT}", "controllerDLegerSelfId": "n0"}


def broker(names, controller_hosts, host, port):
    controllers = ";".join(f"{controller}:{CONTROLLER_PORT}" for controller in controller_hosts)
    return nodes.broker(names, port, host=host, brokerId=-1, brokerRole="SLAVE", enableControllerMode="true",
                        controllerAddr=controllers, allAckInSyncStateSet="true")


def ask(address, code, fields=None, body=b"", seconds=5):
    """Returns the answer, or None if the server does not give one."""
    try:
        connection = Connection(address, timeout=seconds)
    except OSError:
        return None
    try:
        return connection.call(code, fields, body)
    except OSError:
        return None
    finally:
        connection.close()


def master_in_sync(controller_host, brokers, copies):
    """Returns the master if the controller knows so many copies that are in sync."""
    answer = ask((controller_host, CONTROLLER_PORT), 1006, body=[NAME], seconds=1)
    if not answer or answer.code:
        return None
    known = fastjson(answer.body)["replicasInfoTable"].get(NAME)
    if not known or sum(copy["alive"] for copy in known["inSyncReplicas"]) != copies:
        return None
    return next((node for node in brokers if str(node) == known.get("masterAddress")), None)


def send(node, topic, key, seconds=5):
    """Returns whether the broker has confirmed the message."""
    fields = {"producerGroup": "test", "topic": topic, "defaultTopic": "TBW102", "defaultTopicQueueNums": 1, "queueId": 0,
              "sysFlag": 0, "bornTimestamp": 1, "flag": 0, "properties": properties({"KEYS": key})}
    answer = ask(node.address, 10, fields, b"x" * 100, seconds)
    return answer is not None and answer.code == 0


def stored_keys(node, topic):
    keys = []
    while True:
        fields = {"consumerGroup": "test", "topic": topic, "queueId": 0, "queueOffset": len(keys), "maxMsgNums": 32,
                  "sysFlag": 4, "commitOffset": 0, "suspendTimeoutMillis": 0, "subscription": "*", "subVersion": 0}
        answer = ask(node.address, 11, fields)
        if answer.code:
            return keys
        keys += [record["properties"]["KEYS"] for record in records(answer.body)]
