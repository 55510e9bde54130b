"""What has to exist so that the examples of a command, or the lines of a manual page, make sense."""

UP = "rmq up\n"
NOTHING = "rm -r .local .config\n"
# Like a cluster on other machines, it leaves the ports 8080 and 8081 free.
NO_CONSOLE = "rmq up --set consolePort=0 --set optionalGrpcPort=0"
CONTEXTS = """
rmq up --name two
rmq context add old -n 127.0.0.1:9876
rmq context add local -n 127.0.0.1:9876
for name in new spare staging; do rmq context add $name -n 127.0.0.1:9976; done
"""
BOTH = CONTEXTS + UP
EMPTY_SECOND = UP + "rmq down --name two --purge --yes" + BOTH
FILE = "rmq export cluster > cluster.yaml\n"
BACKUPS = "rmq backup create monday.rmq; rmq backup create tuesday.rmq --since monday.rmq\n"
COPIED = EMPTY_SECOND + BACKUPS + "rmq backup restore monday.rmq tuesday.rmq --context spare"
NO_DEAD_LETTERS = "rmq topic delete %DLQ%billing %DLQ%my-group --yes\n"
GROUP = NOTHING + "rmq up --topology dledger\n"
USERS = """--set authorizationEnabled=true --set 'initAuthenticationUser={"username":"admin","password":"secret"}'"""
SIGNED = "--access-key admin --secret-key secret"
WITH_USERS = f"rmq up {USERS}; rmq context add apache -n 127.0.0.1:9876 {SIGNED} --use\n"
ACCOUNTS = """
mkdir conf
echo '{globalWhiteRemoteAddresses: [127.0.0.1], accounts: [{accessKey: my-account, secretKey: my-secret}]}' > conf/plain_acl.yml
rmq up --set aclEnable=true --set rocketmqHome=$HOME
"""
MEMBER = UP + """
rmq consume TopicTest --group my-group > /dev/null &
until [ -n "$(rmq group clients my-group -o name)" ]; do sleep 0.1; done
"""
FILES = """
mkdir -p conf
cp -a .local/state/rmq/clusters/default/store/broker-a store
grep -v storePath .local/state/rmq/clusters/default/conf/broker.conf | tee broker.conf conf/broker.conf
for name in a b; do echo "brokerName=broker-$name" > conf/broker-$name.properties; done
"""
# The certificate and the two files of the page on security, each with its name in its first line.
SECURE_FILES = r"""
page=$(cd "$SOURCE" && realpath docs/security.md)
sed -n '/^ *mkdir -m 700/,/-out secure/p' "$page" | bash -e
awk '/^ *```/ { file = "" } /^ *# secure\// { file = $2 } file { sub(/^ */, ""); print > file }' "$page"
"""
# Programs of others to which examples hand over.
MAVEN = "printf '#!/bin/sh\\nrmq topic route Orders' > .bin/mvn; chmod +x .bin/mvn\n"
SSH = "printf '#!/bin/sh\\nsh -c \"$2\"' > .bin/ssh; chmod +x .bin/ssh\n"

# The script that runs first, by the longest key with which a command or a page begins. The default is UP.
SITUATIONS = {
    "acl": ACCOUNTS,
    "acl set": WITH_USERS,
    "acl copy": f"rmq up --name two {USERS}; rmq context add new -n 127.0.0.1:9976 {SIGNED}; mkdir -p store/config\n" + WITH_USERS,
    "apply": BOTH + FILE,
    "backup create": UP + SSH,
    "backup show": UP + BACKUPS,
    "backup restore": EMPTY_SECOND + NO_DEAD_LETTERS + BACKUPS + "rmq up --name third",
    "bench consume": UP + "rmq produce BenchmarkTest x --count 1000; rmq produce TopicTest x --count 1000\n"
    "rmq produce BenchmarkTest x --count 10000 --rate 100 > /dev/null &",
    "broker": "rmq start namesrv",
    "broker ": UP,
    "broker drain": UP + NO_DEAD_LETTERS,
    "broker forget": NOTHING + "rmq up --topology 2m-2s-async; rmq kill broker-b; rmq kill broker-a-s",
    "broker retire": "rmq up --masters 2",
    "cluster health": "rmq up --topology 2m-noslave",
    "cluster node": GROUP,
    "cluster transfer-leader": GROUP,
    "compare": COPIED,
    "completions": "mkdir -p .config/fish/completions",
    "console": NO_CONSOLE,
    "context": BOTH,
    "context add": "",
    "context forget": BOTH + "for name in default local; do rmq context remember Orders --decode gzip --context $name; done",
    "controller": "mkdir conf; echo controllerStorePath=$HOME/controller > conf/controller.conf",
    "dlq resend": UP + "rmq message list %DLQ%my-group --count 1 -o name > id",
    "doctor config": FILES,
    "freeze": BOTH,
    "group clients": MEMBER,
    "group lag": UP + NO_DEAD_LETTERS,
    "group running-info": MEMBER,
    "kv": UP + "rmq namesrv-config set orderMessageEnable=true\nrmq topic order TopicTest --set broker-a:4",
    "message consume-directly": MEMBER,
    "message recall": UP + "rmq produce TopicTest x --at 1d -o name > id",
    "mirror": EMPTY_SECOND,
    "namesrv": "",
    "namesrv-config": UP,
    "proxy": NO_CONSOLE,
    "replay": BOTH + "rmq context add prod -n 127.0.0.1:9976; rmq backup create orders.rmq",
    "restart": BOTH,
    "run": UP + FILE + MAVEN,
    "standalone": "",
    "start": BOTH + "rmq kill broker-a",
    "stop": BOTH,
    "store": FILES,
    "thaw": BOTH + "rmq freeze broker-a",
    "topic order": UP + "rmq namesrv-config set orderMessageEnable=true\nrmq topic order TopicTest --set broker-a:4",
    "transaction": UP + "rmq produce Orders x --transaction unknown --key order-17",
    "up": NOTHING,
    "README.md": NOTHING,
    "docs/backup.md": UP + "rmq down --name two --purge --yes; rmq up --name two; rmq context add spare -n 127.0.0.1:9976\n" + UP,
    "docs/commands.md": UP + "printf 'id,amount\\n1,120\\n' > orders.csv; echo order-18,paid > orders.txt\n"
    """echo '{"amount": 120}' | gzip > order.gz; rmq produce Archive --file order.gz\n"""
    """echo 'syntax = "proto3"; package shop; message Order { int32 amount = 1; }' > order.proto""",
    "docs/failover.md": NOTHING,
    "docs/first-steps.md": NOTHING,
    "docs/scaling.md": "rmq up --masters 3 --set autoJoinCluster=false",
    "docs/testing.md": BOTH + FILE + MAVEN + NO_DEAD_LETTERS + "rmq backup create monday.rmq\n"
    "rmq consume Orders --group billing > /dev/null &",
    "docs/console.md": NO_CONSOLE,
    "docs/security.md": 'cp "$SOURCE"/examples/secure-group/* .; ./make-certificates DNS:localhost,IP:127.0.0.1' + SECURE_FILES,
    "docs/clients.md": NOTHING + UP,
    "docs/retention.md": WITH_USERS + "rmq acl set shop-app --secret shop-secret",
    "docs/upgrade.md": FILES + "rmq up --topology 2m-2s-async",
}

# Hosts and paths of other machines, and what they are here.
STAND_INS = {
    "--to localhost:9876": "--to localhost:9976",
    "broker.example.com": "localhost",
    "ns1:9876": "127.0.0.1:9876",
    "ns2:9876": "localhost:9876",
    "ns:9876": "127.0.0.1:9876",
    "10.0.0.5": "127.0.0.1",
    "192.0.2.1:9876": "127.0.0.1:9876",
    "192.0.2.2:9876": "127.0.0.1:9976",
    "--secret - --allow": "--secret - <<< typed-secret --allow",
    "/opt/rocketmq": "rocketmq",
    "/var/lib/rmq/controller": "controller",
    "/tmp/rmqstore": "rmqstore",
    "C0A800010000137C036125E68AE60570": "$(cat id 2>/dev/null || rmq message list TopicTest --count 1 -o name)",
}

# Lines that run until Ctrl-C.
ENDLESS = (
    r"--watch|--foreground|rmq logs.* -f|rmq (standalone|controller|proxy|broker -n|broker -c)|rmq (namesrv|console)($| --| -n)"
    r"|rmq mirror(?!.*--(finish|dry-run))|rmq consume(?!.*--(exit-at-end|count|idle|tail))"
)

# Examples whose situation other tests build. Here they must be understood, and may then fail.
ONLY_UNDERSTOOD = {
    "broker skip-damaged": "tests/cli/commands/broker_skip_damaged.rs",
    "docs/recovery.md": "tests/cli/commands/broker_skip_damaged.rs",
    "group unblock": "tests/cli/commands/group_unblock.rs",
    "cluster node add": "tests/cli/commands/cluster_node.rs",
    "cluster node replace": "tests/cli/commands/cluster_node.rs",
    "cluster recover": "tests/cli/commands/cluster_recover.rs",
    "transaction recheck": "tests/cli/commands/transaction.rs",
    "store convert": "tests/engine/store/dledger.rs",
}

# The same for single lines of a page.
ONLY_UNDERSTOOD_LINES = {
    "rmq group unblock billing --dry-run": "tests/cli/commands/group_unblock.rs",
    "rmq group unblock billing": "tests/cli/commands/group_unblock.rs",
    "rmq group unblock agents": "tests/engine/broker/lite/commands.rs",
    "rmq dlq resend agents --all": "tests/engine/broker/lite/commands.rs",
}

# Pages whose steps other tests follow.
OTHER_PAGES = {
    "docs/containers.md": "tests/packages/image",
    "docs/kubernetes.md": "tests/chart/lab",
    "docs/switching.md": "tests/apache/run switch",
}
