package interop;

import static interop.Check.check;
import static interop.Check.equal;
import static interop.Check.require;
import static interop.Check.until;

import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeSet;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import org.apache.rocketmq.client.consumer.DefaultMQPullConsumer;
import org.apache.rocketmq.client.consumer.PullResult;
import org.apache.rocketmq.client.consumer.PullStatus;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageAccessor;
import org.apache.rocketmq.common.message.MessageQueue;

/**
 * The commands for features that only Apache's brokers have. The broker runs in the broker container at CONTAINER, to which the brokers of the
 * files parity_theirs.properties and parity_ours.properties are added.
 */
final class ParityInContainer extends Comparison {
    private ParityInContainer(Env env) {
        super(env);
    }

    static void run(Env env) throws Exception {
        ParityInContainer parity = new ParityInContainer(env);
        parity.maintenance();
        parity.liteTopics();
        parity.groupWithoutRetryTopic();
        String container = " -c " + System.getenv("CONTAINER");
        parity.both("addBroker" + container + " -b " + System.getProperty("user.dir") + "/%s.properties");
        until("three brokers", () -> env.admin.examineBrokerClusterInfo().getBrokerAddrTable().size() == 3);
        parity.staticTopics();
        parity.both("removeBroker" + container + " -b " + env.cluster + ":%s:0");
        check("the removed brokers are gone", () -> until("one broker", () -> env.admin.examineBrokerClusterInfo().getBrokerAddrTable().size() == 1));
    }

    /** The same lines by a command each on a broker of its own. */
    private void both(String pattern) {
        compare(pattern, String.format(pattern, "parity_theirs"), String.format(pattern, "parity_ours"), false);
    }

    private void maintenance() {
        for (String target : List.of(" -b " + env.address, " -c " + env.cluster)) {
            each("updateColdDataFlowCtrGroupConfig" + target + " -g %s -v 1000");
            same("getColdDataFlowCtrInfo" + target);
            each("removeColdDataFlowCtrGroupConfig" + target + " -g %s");
            same("getColdDataFlowCtrInfo" + target);
            same("setCommitLogReadAheadMode" + target + " -m 0");
            same("exportPopRecord" + target);
            same("switchTimerEngine" + target + " -e F");
        }
        same("exportPopRecord -b " + env.address + " -d false");
        same("rocksDBConfigToJson -c " + env.cluster + " -t topics;consumerOffsets");
        same("checkRocksdbCqWriteProgress -c " + env.cluster + " -cf 1");
        same("resetMasterFlushOffset -b " + env.address + " -o 7");
        failure("switchTimerEngine -b " + env.address + " -e R");
        failure("getBrokerEpoch -b " + env.broker);
    }

    private void liteTopics() throws Exception {
        String parent = env.name("parity_parent");
        String group = env.name("parity_lite");
        String light = "%LMQ%$" + parent + "$x";
        succeeds("updateTopic -c " + env.cluster + " -t " + parent + " -r 1 -w 1 -a +message.type=LITE");
        succeeds("updateSubGroup -c " + env.cluster + " -g " + group + " --attributes +lite.bind.topic=" + parent);
        String id = null;
        for (String lite : List.of("y", "x", "x", "x")) {
            Message message = new Message(parent, "Tag", "key", Env.bytes(lite));
            MessageAccessor.putProperty(message, "__LITE_TOPIC", lite);
            id = env.producer.send(message).getMsgId();
        }
        until("the keys in the index", () -> Querying.found(env, parent, "key", 0, Long.MAX_VALUE).size() == 4);
        String subscription = "{\"subscriptionSet\":[{\"action\":\"PARTIAL_ADD\",\"clientId\":\"c\",\"group\":\"" + group + "\",\"topic\":\"" + parent + "\",\"liteTopicSet\":[\"x\"]}]}";
        equal(0, env.raw(env.address, 200071, Map.of(), Env.bytes(subscription)).getCode(), "code of the subscription");
        env.admin.updateConsumeOffset(env.address, group, env.queue(light, 0), 1);
        same("getBrokerLiteInfo -b " + env.address);
        same("getBrokerLiteInfo -c " + env.cluster + " -d");
        same("getParentTopicInfo -p " + parent);
        same("getLiteTopicInfo -p " + parent + " -l x -s");
        same("getLiteClientInfo -p " + parent + " -g " + group + " -c c -s");
        same("getLiteClientInfo -p " + parent + " -g " + group + " -c nobody");
        shape("getLiteGroupInfo -p " + parent + " -g " + group + " -k 5");
        same("getLiteGroupInfo -p " + parent + " -g " + group + " -l x");
        same("triggerLiteDispatch -p " + parent + " -g " + group + " -c c -b " + env.broker);
        same("topicStatus -t " + light + " -c " + parent);
        same("consumerProgress -g " + group + " -t " + light + " -c " + parent);
        // Apache's command does not find the broker of a light queue.
        check("printMsg reads a light queue", () -> equal(3L, succeeds("printMsg -t " + light + " -l " + parent).lines().filter(l -> l.endsWith("BODY: x")).count(), "messages"));
        same("queryMsgByKey -t " + light + " -k key -c " + parent);
        shape("queryMsgByOffset -t " + light + " -b " + env.broker + " -i 0 -o 1 -r " + parent);
        shape("queryMsgByUniqueKey -t " + light + " -i " + id + " -c " + parent);
        same("resetOffsetByTime -g " + group + " -t " + light + " -s 0 -c " + parent);
    }

    /** A group that only pops, as those of gRPC clients do. One of its messages is retried. */
    private void groupWithoutRetryTopic() throws Exception {
        String topic = env.topic("popped", 1);
        String group = Popping.group(env, "popping", topic);
        String retries = "%RETRY%" + group + "_" + topic;
        env.send(topic, "Tag", 4);
        env.settled(topic, 1, 4);
        env.raw(env.address, 200050, Map.of("consumerGroup", group, "topic", topic, "queueId", "0", "maxMsgNums", "1", "invisibleTime", "1000",
            "pollTime", "0", "bornTime", "" + System.currentTimeMillis(), "initMode", "0"));
        until("the retry topic", () -> env.routed(retries));
        check("rmq group list does not take a retry topic for a group", () -> {
            String names = rmq("group list -o name");
            require(names.contains(group + "\n") && !names.contains(group + "_"), names);
        });
        check("rmq stats shows the lag of the group", () -> require(rmq("stats " + topic + " -o csv").contains(group + ",3,"), "no lag of 3"));
        check("rmq group clients knows the group", () -> equal("", rmq("group clients " + group + " -o name"), "members"));
        check("rmq group delete removes the offsets and the retry topic", () -> {
            rmq("group delete " + group + " --offsets --topics --yes");
            require(!env.routed(retries), retries + " is still there");
            equal(Set.of(), env.admin.queryTopicConsumeByWho(topic).getGroupList(), "groups with offsets");
        });
    }

    private void staticTopics() throws Exception {
        String topic = env.name("parity_ours");
        eachShape("updateStaticTopic -b " + env.broker + " -t %s -qn 2");
        List<String> sent = new ArrayList<>(sendToAll(topic, "before", 2));
        eachShape("remappingStaticTopic -b parity_ours -t %s");
        sent.addAll(sendToAll(topic, "after", 2));
        same("topicStatus -t " + topic);
        same("topicRoute -t " + topic);
        check("a static topic that was moved has its old and new messages", () -> equal(new TreeSet<>(sent), pullAll(topic), "bodies"));
        // Apache's command reports a negative number of messages in flight.
        String progress = "consumerProgress -g " + env.name("static") + " -t " + topic;
        shape(progress);
        check("parity of the lag in a static topic", () -> equal(totalLag(theirs(progress).out()), totalLag(succeeds(progress)), "line"));
        eachShape("updateStaticTopic -c " + env.cluster + " -t %s -qn 6");
        eachShape("remappingStaticTopic -c " + env.cluster + " -t %s");
        check("each tool changes the static topic of the other", () -> {
            equal("", theirs("remappingStaticTopic -b " + env.broker + " -t " + topic).err(), "stderr");
            Matcher plan = Pattern.compile("\\S+\\.after").matcher(succeeds("remappingStaticTopic -b " + env.broker + " -t " + env.name("parity_theirs")));
            require(plan.find(), "no file is named");
            succeeds("remappingStaticTopic -b " + env.broker + " -t " + env.name("parity_theirs") + " -mf " + plan.group() + " -fr true");
            sent.addAll(sendToAll(topic, "last", 6));
            equal(new TreeSet<>(sent), pullAll(topic), "bodies");
        });
        same("topicStatus -t " + topic);
    }

    private static String totalLag(String progress) {
        return progress.lines().filter(line -> line.contains("Diff Total")).findAny().orElseThrow();
    }

    /** Sends a message to each logical queue, and returns the bodies. A new producer has the newest route. */
    private List<String> sendToAll(String topic, String stem, int queues) throws Exception {
        until("the route of " + topic, () -> {
            var mappings = env.routed(topic) ? env.admin.examineTopicRouteInfo(topic).getTopicQueueMappingByBroker() : null;
            return mappings != null && mappings.size() == 3 && mappings.values().stream().map(m -> m.getEpoch()).distinct().count() == 1;
        });
        DefaultMQProducer producer = env.producer(false);
        List<String> bodies = new ArrayList<>();
        for (MessageQueue queue : producer.fetchPublishMessageQueues(topic)) {
            bodies.add(stem + queue.getQueueId());
            producer.send(new Message(topic, Env.bytes(stem + queue.getQueueId())), queue);
        }
        producer.shutdown();
        equal(queues, bodies.size(), "logical queues");
        return bodies;
    }

    /** Reads all logical queues, and commits their ends. */
    private Set<String> pullAll(String topic) throws Exception {
        DefaultMQPullConsumer consumer = new DefaultMQPullConsumer(env.name("static"));
        consumer.setNamesrvAddr(env.namesrv);
        consumer.setInstanceName(Env.instance());
        consumer.start();
        Set<String> bodies = new TreeSet<>();
        for (MessageQueue queue : consumer.fetchSubscribeMessageQueues(topic)) {
            long[] offset = {0};
            until("the end of " + queue, () -> {
                PullResult result = consumer.pull(queue, "*", offset[0], 32);
                if (result.getPullStatus() == PullStatus.FOUND) result.getMsgFoundList().forEach(message -> bodies.add(Env.text(message)));
                offset[0] = result.getNextBeginOffset();
                return result.getPullStatus() == PullStatus.NO_NEW_MSG;
            });
            consumer.getOffsetStore().updateConsumeOffsetToBroker(queue, offset[0], false);
        }
        consumer.shutdown();
        return bodies;
    }
}
