"""The rows of the matrix, by job. contents.py describes the objects that they name.

$topic has orders, and $group an offset in it. $empty is a topic without messages, and $user an account.
$new is a name that nothing has yet. $namesrv, $broker and $target are addresses.
"""
from matrix import checks as check
from matrix import preparations
from matrix.checks import impossible, offsets, prints, prints_orders, total
from matrix.columns import ACCOUNTS, USERS
from matrix.contents import (
    CONSUMED,
    DEAD,
    DELAYED,
    FIRST_LATE,
    LAG,
    ORDERS,
    OWN_OFFSET,
    OWN_ORDERS,
    WANTED,
)
from matrix.limits import (
    ADMIN,
    CLOSED_QUEUES,
    CLUSTER_RIGHT,
    DELAY_LEVEL,
    FOREIGN,
    FORGETS_BROKERS,
    HIDDEN_DECISIONS,
    LISTS_ACCOUNTS,
    NEEDS_ACCESS_CONTROL,
    NEEDS_ACCOUNTS,
    NEEDS_USERS,
    NO_EVENTS,
    NO_FAULTS,
    ONLY_RMQ,
    RESETS_ALL_QUEUES,
    TOOLS_GROUP,
    UPDATE_RIGHT,
    since,
)
from matrix.row import changes, disrupts, reads
from matrix.tables import Code

CLUSTER = "-c DefaultCluster"
MIRROR = "mirror --from $namesrv --to $target --topic $topic --finish --idle 100ms"
# The mirror works in steps of a second, and looks for unacknowledged messages of Apache 5 every five seconds.
MIRROR_SECONDS = 9
RESEND = "dlq resend $group --all"
BACKUP = "backup create own.rmq --topic $topic"
CLIENT_ID = "127.0.0.1@application"
# In the mixed cluster, broker-a has the first two of four queues.
LAG_ON_BROKER_A = len(ORDERS[::4]) + len(ORDERS[1::4]) - CONSUMED
SHOWS_LAG = prints(rf"billing .*\b{LAG}\b")


def with_proxy(column):
    return column.is_proxy


def without_proxy(column):
    return not column.is_proxy


def without_team(column):
    return not column.is_team


def may_list_groups(column):
    return not (column.is_team and column.setup.access == USERS)


def has_open_console(column):
    """With access control, the console demands a sign-in. Through a proxy, it has no lists."""
    return not (column.setup.access or column.is_proxy)


def with_transactions(column):
    return not column.setup.is_before("4.3")


def with_accounts(column):
    return column.setup.access == ACCOUNTS


def without_users(column):
    return column.setup.access != USERS


def one_master(column):
    return not column.setup.is_mixed


def two_masters(column):
    return column.setup.is_mixed


SEND = [
    changes("produce $empty a%i --count 2 --tag T --key k --property p=v", check.stores("a1", "a2", TAGS="T", KEYS="k", p="v"), proxy=True),
    changes("produce $empty a --queue 1", check.stores("a", queue=1), proxy=True),
    changes("produce $empty a%i --count 2 --batch 2", check.stores("a1", "a2"), proxy=True),
    changes("produce $empty a --oneway", check.stores("a"), proxy=True),
    changes("produce $empty a --message-group m", check.stores("a"), topic_type="FIFO", proxy=True),
    changes("produce $empty a --delay-level 1", check.delivers_after(1), topic_type="DELAY", settles=4, proxy=True),
    changes("produce $empty a --delay 5s", check.delivers_after(5), topic_type="DELAY", settles=8, proxy=True),
    # Before 4.7, the transaction counts as open until the next check of the broker, which would delay the mirrors of other rows.
    disrupts("produce $empty a --transaction commit", check.stores("a"), since("4.3"), topic_type="TRANSACTION", only=without_proxy),
    # The proxy passes a commit on only after the broker has asked about the transaction, which it does every 30 seconds.
    changes("produce $empty b --transaction commit", check.stores("b"), topic_type="TRANSACTION", waits=70, proxy=True, only=with_proxy),
    changes("message resend $first_id --topic $topic", check.stores_orders("$topic", [0, *OWN_ORDERS])),
    changes("replay Orders --to $empty --from 1h --speed max", check.stores_orders("$empty", ORDERS), TOOLS_GROUP, proxy=True),
    changes("bench produce $empty --count 2 --warm-up 0s --connections 1 --window 1", check.stores_count(2), proxy=True),
    changes("mqadmin sendMessage -t $empty -p a -c T -k k", check.stores("a", TAGS="T", KEYS="k"), proxy=True),
    changes("mqadmin checkMsgSendRT -t $empty -a 2", check.stores_count(2), proxy=True),
]

CONSUME = [
    changes("consume $topic --group $group --exit-at-end", check.prints_unread, check.offsets_at_end, proxy=True),
    changes("consume $topic --group $group --orderly --count 10", check.prints_unread, check.offsets_at_end, only=one_master, proxy=True),
    changes("consume $topic --group $group --sql 'amount > 9' --count 2", prints_orders([10, 11]), proxy=True),
]

READ = [
    reads("consume Orders --exit-at-end", prints_orders(ORDERS), TOOLS_GROUP, proxy=True),
    reads("consume Orders --exit-at-end --tag Odd", prints_orders(ORDERS[1::2]), TOOLS_GROUP, proxy=True),
    reads("consume Orders --exit-at-end --sql 'amount > 25'", prints_orders(ORDERS[26:]), TOOLS_GROUP, proxy=True),
    reads("consume Orders --exit-at-end --where '.body.amount > 25' --select .body.id", prints_orders(ORDERS[26:]), TOOLS_GROUP, proxy=True),
    reads("consume Orders --exit-at-end --from $middle", prints_orders(ORDERS[FIRST_LATE:]), TOOLS_GROUP, proxy=True),
    reads("message list Orders --count 100", prints_orders(ORDERS), TOOLS_GROUP, proxy=True),
    reads("message list Orders --from $middle --tag Even", prints_orders(ORDERS[FIRST_LATE::2]), TOOLS_GROUP, proxy=True),
    reads("message list Orders --from first --until $middle --count 100", prints_orders(ORDERS[:FIRST_LATE]), TOOLS_GROUP, proxy=True),
    reads("message list Orders --from 1h --sql 'amount > 25'", prints_orders(ORDERS[26:]), TOOLS_GROUP, proxy=True),
    reads("message browse Orders --from 1h --where '.body.amount > 25'", prints_orders(ORDERS[26:]), TOOLS_GROUP, proxy=True),
    reads("message by-offset Orders broker-a 0 0", prints_orders([0]), TOOLS_GROUP, proxy=True),
    reads("bench consume Orders --count 30 --warm-up 0s -o json", total("messages", len(ORDERS)), TOOLS_GROUP, proxy=True),
    changes("bench latency $empty --count 2 --warm-up 0s -o json", total("messages", 2), TOOLS_GROUP, proxy=True),
    reads("mqadmin printMsg -t Orders", prints_orders(ORDERS), TOOLS_GROUP, proxy=True),
    reads("mqadmin printMsgByQueue -t Orders -a broker-a -i 0 -p true -d true", check.prints_first_queue, TOOLS_GROUP, proxy=True),
    reads("mqadmin consumeMessage -t Orders", prints_orders(ORDERS), TOOLS_GROUP, proxy=True),
    reads("mqadmin queryMsgByOffset -t Orders -b broker-a -i 0 -o 0", prints(r"\[key-0\]"), TOOLS_GROUP, proxy=True),
]

SEARCH = [
    reads("message get $id --topic Orders", prints_orders([WANTED]), prints("billing")),
    reads("message get $offset_id --topic Orders", prints_orders([WANTED])),
    reads("message get $offset_id", prints_orders([WANTED]), CLUSTER_RIGHT),
    reads("message by-key Orders key-17", prints_orders([WANTED])),
    reads("message by-key Orders key-17 --from 1h -o jsonl", prints_orders([WANTED])),
    reads("message timeline key-17", prints("$id", "billing"), FOREIGN),
    reads("message timeline $id --topic Orders", prints("$id", "billing", "audit")),
    reads("message trace $id", prints("shop"), since("4.4"), FOREIGN),
    reads("find key-17", prints("$id"), FOREIGN),
    reads("find bill", prints("billing"), FOREIGN),
    reads("mqadmin queryMsgById -t Orders -i $offset_id", prints("key-17")),
    reads("mqadmin queryMsgByKey -t Orders -k key-17", prints("$id")),
    reads("mqadmin queryMsgByUniqueKey -t Orders -i $id", prints("key-17")),
    reads("mqadmin queryMsgTraceById -i $id", prints("shop"), since("4.4"), FOREIGN),
    # Earlier brokers accept this request, but always answer with an empty queue.
    reads("mqadmin queryCq -t Orders -q 0 -i 0 -b $broker", prints("idx: 7", "physicOffset"), since("4.7")),
]

DEAD_AND_DELAYED = [
    reads("dlq list -o json", total("messages", len(DEAD), group="billing"), FOREIGN),
    reads("dlq list billing", prints_orders(DEAD), CLOSED_QUEUES, FOREIGN, proxy=True),
    reads("dlq export billing", prints_orders(DEAD), CLOSED_QUEUES, FOREIGN, proxy=True),
    reads("message browse %DLQ%billing --pending", prints_orders(DEAD), CLOSED_QUEUES, FOREIGN, proxy=True),
    changes(RESEND, check.stores_orders("%RETRY%$group", DEAD), check.dead_letters_handled, FOREIGN, has_backlog=True),
    changes("dlq resend $group --from 2h --where '.body.amount > 1'", check.stores_orders("%RETRY%$group", DEAD[1:]), FOREIGN, has_backlog=True),
    changes("consume %RETRY%$group --exit-at-end", prints_orders(DEAD), TOOLS_GROUP, after=RESEND, has_backlog=True),
    changes("message list %RETRY%$group --from 1h", prints_orders(DEAD), TOOLS_GROUP, after=RESEND, has_backlog=True),
    changes("dlq discard $group --all", check.dead_letters_handled, FOREIGN, has_backlog=True),
    reads("message waiting -o json", total("messages", 1), FOREIGN),
    reads("message waiting --list --topic Orders -o json", prints_orders([DELAYED]), CLOSED_QUEUES, FOREIGN),
]

SHOW_TOPICS = [
    reads("topic list", prints("Orders")),
    reads("topic list --groups", prints("Orders .*billing"), CLUSTER_RIGHT),
    reads("topic list --usage -o json", total("messages", len(ORDERS), topic="Orders"), CLUSTER_RIGHT),
    reads("topic route Orders -o json", total("readQueueNums", 2, brokerName="broker-a"), proxy=True),
    reads("topic status Orders -o json", total("maxOffset", len(ORDERS)), proxy=True),
    reads("topic describe Orders -o json", total("messages", len(ORDERS), inside="brokers"), prints("billing")),
    reads("topic sizes -o json", total("messages", len(ORDERS), topic="Orders"), since("4.7"), ADMIN),
    reads("topic analyze Orders --from first -o json", total("messages", len(ORDERS)), TOOLS_GROUP, proxy=True),
    reads("topic clusters Orders", prints("DefaultCluster")),
    reads("stats -o json", total("behind", LAG, topic="Orders", group="billing"), CLUSTER_RIGHT),
    reads("stats Orders -o json", total("behind", LAG, group="billing"), CLUSTER_RIGHT),
    reads("doctor route Orders", prints("broker-a")),
    reads("mqadmin topicList", prints("Orders")),
    reads("mqadmin topicList -c", prints("Orders +billing"), CLUSTER_RIGHT),
    reads("mqadmin topicRoute -t Orders", prints("$broker"), proxy=True),
    reads("mqadmin topicStatus -t Orders", prints(r"broker-a +1 +0 +15\b"), only=one_master),
    reads("mqadmin topicClusterList -t Orders", prints("DefaultCluster")),
    reads("mqadmin allocateMQ -t Orders -i 127.0.0.1", prints("broker-a"), proxy=True),
    reads("mqadmin statsAll", SHOWS_LAG, CLUSTER_RIGHT),
]

CHANGE_TOPICS = [
    changes("topic create $new --queues 3", check.topic_has("$new", writeQueueNums=3), check.route_has("$new", readQueueNums=3), ADMIN),
    changes("topic create $empty --queues 3 --update", check.topic_has("$empty", writeQueueNums=3), ADMIN),
    changes("topic update $empty --queues 3", check.route_has("$empty", readQueueNums=3), check.keeps_type, ADMIN, topic_type="FIFO"),
    changes("topic perm $empty r", check.topic_has("$empty", perm=4, readQueueNums=2), ADMIN),
    changes("topic order $empty --set broker-a:2", check.key_value("ORDER_TOPIC_CONFIG", "$empty", "broker-a:2"),
            after="namesrv-config set orderMessageEnable=true"),
    disrupts("topic delete $topic", check.removes("$topic"), ADMIN),
    changes(f"mqadmin updateTopic {CLUSTER} -t $new -r 3 -w 3", check.topic_has("$new", writeQueueNums=3), ADMIN),
    changes(f"mqadmin updateTopicPerm {CLUSTER} -t $empty -p 4", check.topic_has("$empty", perm=4, readQueueNums=2), ADMIN),
    changes("mqadmin updateOrderConf -t $empty -m put -v broker-a:2", check.key_value("ORDER_TOPIC_CONFIG", "$empty", "broker-a:2"),
            after="namesrv-config set orderMessageEnable=true"),
    disrupts(f"mqadmin deleteTopic {CLUSTER} -t $empty", check.removes("$empty"), ADMIN),
]

SHOW_ONE_GROUP = [
    # A proxy does not tell which topics an offline group has consumed, so only the rows that name the topic must work there.
    reads("group lag billing -o json", total("diffTotal", LAG)),
    reads("group lag billing --topic Orders -o json", total("diffTotal", LAG), proxy=True),
    reads("group lag audit -o json", total("members", 1)),
    reads("group describe billing", prints(rf"Lag: {LAG}\b", r"broker-a .* 11 "), only=may_list_groups),
    # The request for the settings of one group would create a deleted group again, so it is sent only for a group with members.
    reads("group describe billing -o wide", prints(rf"Lag: {LAG}\b", "only while it has members"), only=lambda column: not may_list_groups(column)),
    reads("group describe audit", prints(CLIENT_ID, r"broker-a .* yes ")),
    reads("group progress billing -o json", total("diff", LAG)),
    reads("group progress billing --topic Orders -o json", total("diff", LAG), proxy=True),
    reads("offset show billing Orders -o json", total("lag", LAG), total("offset", CONSUMED), proxy=True),
    reads("group clients audit", prints(CLIENT_ID)),
    reads("group running-info audit", prints(CLIENT_ID, "Orders")),
    changes("message consume-directly $id --topic Orders --group audit", check.redelivers("audit", "$id")),
    reads("mqadmin consumerProgress -g billing", prints(rf"Diff Total: {LAG}\b")),
    reads("mqadmin consumerConnection -g audit", prints(CLIENT_ID, "Orders")),
    reads(f"mqadmin consumerStatus -g audit -i {CLIENT_ID}", prints("Orders")),
    reads("mqadmin getConsumerConfig -g billing", prints(r"retryMaxTimes\W+11")),
]

SHOW_ALL_GROUPS = [
    reads("group list", SHOWS_LAG, CLUSTER_RIGHT),
    reads("group lag -o json", total("diffTotal", LAG, group="billing"), total("members", 1, group="audit"), CLUSTER_RIGHT),
    reads("client list", prints(CLIENT_ID), CLUSTER_RIGHT),
    reads("broker consume-stats -o json", total("lag", LAG, group="billing"), CLUSTER_RIGHT),
    reads("broker producers", prints(f"shop .*{CLIENT_ID}"), since("4.9.4"), CLUSTER_RIGHT),
    reads("broker producers --group shop", prints(CLIENT_ID), CLUSTER_RIGHT),
    reads("mqadmin consumerProgress", SHOWS_LAG, CLUSTER_RIGHT),
    reads("mqadmin brokerConsumeStats -b $broker", prints(rf"billing +broker-a +0 +\d+ +{CONSUMED}\b"), CLUSTER_RIGHT),
    reads("mqadmin producer -b $broker", prints("shop"), since("4.9.4"), CLUSTER_RIGHT),
    reads("mqadmin producerConnection -g shop -t Orders", prints(CLIENT_ID), CLUSTER_RIGHT),
    # Like Apache's tool, the monitor joins a consumer group of its own, and reports only online groups.
    changes("mqadmin startMonitoring", prints("audit, topic=Orders, undoneMsgsTotal=0"), FOREIGN, is_endless=True),
]

CHANGE_GROUPS = [
    changes("group create $new --retries 4", check.group_has("$new", retryMaxTimes=4), ADMIN),
    changes("group create $group --update --retry-queues 2", check.group_has("$group", retryMaxTimes=11, retryQueueNums=2), ADMIN),
    changes("group update $group --retry-queues 2", check.group_has("$group", retryMaxTimes=11, retryQueueNums=2), ADMIN),
    changes("group delete $group", check.removes("$group"), ADMIN),
    disrupts("group delete $group --topics", check.removes("$group", "%RETRY%$group", "%DLQ%$group"), ADMIN, has_backlog=True),
    changes("group delete $group --offsets", check.removes("$group"), offsets(), since("4.9"), ADMIN),
    changes(f"mqadmin updateSubGroup {CLUSTER} -g $new -r 4", check.group_has("$new", retryMaxTimes=4), ADMIN),
    disrupts(f"mqadmin deleteSubGroup {CLUSTER} -g $group", check.removes("$group", "%RETRY%$group"), ADMIN),
    changes(f"mqadmin deleteSubGroup {CLUSTER} -g $group -r true", check.removes("$group"), offsets(), since("4.9"), ADMIN),
]

MOVE_OFFSETS = [
    # Older Java clients wait ten seconds before they apply a reset.
    changes("offset reset $group $topic --to 1h", check.redelivers("$group", "$first_id"), UPDATE_RIGHT,
            prepare=preparations.start_consumer, settles=45, only=without_proxy),
    # This member connects to the broker directly, so the proxy cannot see it.
    changes("offset reset $group $topic --to 2h", prints("would undo this change"), prepare=preparations.start_consumer, proxy=True, only=with_proxy),
    changes("offset reset $group $topic --to first", offsets(0, 0), proxy=True),
    changes("offset reset $group $topic --to 10m", offsets(0, 0), proxy=True),
    changes("offset reset $group --all-topics --to first", offsets(0, 0)),
    changes("offset reset $group $topic --queue 1 --shift-by 1", offsets(OWN_OFFSET, OWN_OFFSET + 1), proxy=True),
    changes("offset reset $group $topic --queue 1 --to first", offsets(OWN_OFFSET, 0), proxy=True),
    changes("offset skip $group $topic", check.offsets_at_end, proxy=True),
    changes("offset clone $group strangers $topic", offsets(OWN_OFFSET, OWN_OFFSET, group="strangers"), FOREIGN),
    changes("mqadmin resetOffsetByTime -g $group -t $topic -s 1000", offsets(0, 0), UPDATE_RIGHT),
    changes("mqadmin skipAccumulatedMessage -g $group -t $topic", check.offsets_at_end, UPDATE_RIGHT),
    changes("mqadmin cloneGroupOffset -s $group -d strangers -t $topic", offsets(OWN_OFFSET, OWN_OFFSET, group="strangers"), FOREIGN),
]

COPY = [
    reads("backup create all.rmq -o json", total("messages", len(ORDERS), inside="topics", topic="Orders"),
          total("messages", len(DEAD), inside="topics", topic="%DLQ%billing"), total("delayed", 1), CLOSED_QUEUES, FOREIGN),
    reads("backup create orders.rmq --topic Orders -o json", total("messages", len(ORDERS), inside="topics", topic="Orders"),
          CLOSED_QUEUES, TOOLS_GROUP),
    reads("backup create orders.rmq --topic Orders --allow-partial -o json", total("messages", len(ORDERS)), prints('"fromProxy": true'),
          proxy=True, only=with_proxy),
    disrupts("backup create after.rmq --topic $topic -o json", total("messages", len(OWN_ORDERS)), HIDDEN_DECISIONS, TOOLS_GROUP,
             after="produce $topic a --transaction rollback", only=without_proxy),
    changes(f"{BACKUP} -o json", total("messages", len(DEAD), inside="topics", topic="%RETRY%$group"), TOOLS_GROUP,
            after=RESEND, has_backlog=True, only=without_proxy),
    changes("backup restore own.rmq --rename $topic=$new --rename-group $group=$new", check.stores_orders("$new", OWN_ORDERS),
            offsets(OWN_OFFSET, OWN_OFFSET, group="$new", topic="$new"), ADMIN, after=BACKUP, has_backlog=True),
    changes("compare own.rmq --topic $topic --full --all -o json", total("target", len(OWN_ORDERS), part="queue"), TOOLS_GROUP, after=BACKUP),
    changes(MIRROR, check.target_has("$topic", OWN_ORDERS), TOOLS_GROUP, waits=MIRROR_SECONDS, only=without_proxy),
    changes(f"{MIRROR} --allow-partial", check.target_has("$topic", OWN_ORDERS), waits=MIRROR_SECONDS, proxy=True, only=with_proxy),
    changes("compare --from $namesrv --to $target --topic $topic --full", check.target_has("%DLQ%$group", DEAD), check.target_has_offsets,
            TOOLS_GROUP, after=MIRROR, has_backlog=True, waits=MIRROR_SECONDS, only=without_proxy),
]

EXPORT = [
    reads("export cluster", prints("Orders", r"billing:\W+retries: 11"), ADMIN),
    reads("export metadata", prints("Orders", "billing"), CLUSTER_RIGHT),
    reads("export configs", prints("broker-a", "ASYNC_FLUSH"), CLUSTER_RIGHT),
    reads("export metrics", prints("broker-a"), CLUSTER_RIGHT),
    reads("apply -f input --prune --check", prints("strangers"), ADMIN, file="groups: {billing: {retries: 11}}", exit_codes=(1, 4)),
    changes("apply -f input", check.topic_has("$new", readQueueNums=3), check.group_has("$new", retryMaxTimes=4), ADMIN,
            file="{topics: {$new: {queues: 3}}, groups: {$new: {retries: 4}}}"),
    reads(f"mqadmin exportMetadata {CLUSTER} -f .", check.writes("metadata.json", "Orders", "billing"), CLUSTER_RIGHT),
    reads(f"mqadmin exportConfigs {CLUSTER} -f .", check.writes("configs.json", "ASYNC_FLUSH"), CLUSTER_RIGHT),
    reads(f"mqadmin exportMetrics {CLUSTER} -f .", check.writes("metrics.json", "broker-a"), CLUSTER_RIGHT),
]

SHOW_SERVERS = [
    reads("cluster list", prints("broker-a .*$version"), CLUSTER_RIGHT),
    reads("cluster health", prints("broker-a .*ok"), CLUSTER_RIGHT),
    reads("broker list", prints("broker-a .*$broker")),
    reads("broker status", prints("brokerVersionDesc .*$version"), CLUSTER_RIGHT),
    reads("broker config get maxHashSlotNum", prints("50000"), CLUSTER_RIGHT),
    reads("namesrv-config get listenPort", prints(r"listenPort +\d+")),
    reads("kv list shop", prints("colour +green")),
    reads("kv get shop colour", prints("green")),
    reads("doctor", prints("dead.letter.*billing|billing.*dead.letter"), CLUSTER_RIGHT),
    reads("console --port $port", check.serves("/groups", rf">billing<((?!</tr>).)*>{LAG}<"), is_endless=True, only=has_open_console),
    reads("mqadmin clusterList", prints("broker-a .*$version"), CLUSTER_RIGHT),
    reads(f"mqadmin brokerStatus {CLUSTER}", prints("brokerVersionDesc .*$version"), CLUSTER_RIGHT),
    reads(f"mqadmin getBrokerConfig {CLUSTER}", prints(r"maxHashSlotNum\W+50000"), CLUSTER_RIGHT),
    reads("mqadmin getNamesrvConfig", prints(r"listenPort\W+\d+")),
    changes("mqadmin sendMsgStatus -b broker-a -c 1", prints("SEND_OK"), FOREIGN, only=without_proxy),
    changes("mqadmin clusterRT -a 2", prints(r"broker-a +[\d.]+ +2 +0"), is_endless=True, only=without_team),
]

CHANGE_SERVERS = [
    disrupts("broker config set fileReservedTime=$number", check.broker_setting("fileReservedTime=$number"), ADMIN),
    disrupts("namesrv-config set serverOnewaySemaphoreValue=$number", check.namesrv_setting("serverOnewaySemaphoreValue=$number")),
    changes("kv put shop $new blue", check.key_value("shop", "$new", "blue")),
    changes("kv delete shop $new", check.key_value("shop", "$new", None), prepare=preparations.put_key),
    changes("broker clean unused-topics", prints("done"), check.stores_orders("Orders", ORDERS), ADMIN),
    changes("broker clean expired-log", prints("done"), check.stores_orders("Orders", ORDERS), since("4.9.4"), ADMIN),
    disrupts("broker wipe-write broker-a", check.route_has("Orders", perm=4)),
    disrupts("broker add-write broker-a", check.route_has("Orders", perm=6), since("4.9.2"), prepare=preparations.wipe_write),
    # The command lists what the consumer groups of all earlier rows have left, which takes seconds on a busy machine.
    disrupts("broker drain broker-a", check.broker_setting("brokerPermission=4"), prints("billing"), ADMIN, waits=2),
    disrupts(f"mqadmin updateBrokerConfig {CLUSTER} -k fileReservedTime -v $number", check.broker_setting("fileReservedTime=$number"), ADMIN),
    disrupts("mqadmin updateNamesrvConfig -k serverOnewaySemaphoreValue -v $number", check.namesrv_setting("serverOnewaySemaphoreValue=$number")),
    changes("mqadmin updateKvConfig -s shop -k $new -v blue", check.key_value("shop", "$new", "blue")),
    changes("mqadmin deleteKvConfig -s shop -k $new", check.key_value("shop", "$new", None), prepare=preparations.put_key),
    disrupts("mqadmin wipeWritePerm -b broker-a", check.route_has("Orders", perm=4)),
    disrupts("mqadmin addWritePerm -b broker-a", check.route_has("Orders", perm=6), since("4.9.2"), prepare=preparations.wipe_write),
    changes(f"mqadmin cleanExpiredCQ {CLUSTER}", prints("success"), ADMIN),
    changes(f"mqadmin cleanUnusedTopic {CLUSTER}", prints("success"), ADMIN),
    changes(f"mqadmin deleteExpiredCommitLog {CLUSTER}", prints("success"), since("4.9.4"), ADMIN),
]

MASTERS = [
    reads("cluster align --dry-run", prints("(?i)no changes|nothing|agree|same"), ADMIN, only=one_master),
    disrupts("cluster align --like broker-a", check.topic_has("$empty", readQueueNums=3), prepare=preparations.add_queue, only=two_masters),
    disrupts("broker join broker-a", check.route_has("Orders", perm=6), ADMIN),
    reads("broker retire broker-a --dry-run -o json", total("messages", LAG_ON_BROKER_A, reason="lag", group="billing"),
          only=two_masters),
]

ACCESS = [
    reads("acl list", prints("shop-team"), NEEDS_ACCESS_CONTROL, LISTS_ACCOUNTS, ADMIN),
    reads("acl show shop-team", prints("Orders", "billing"), NEEDS_ACCESS_CONTROL, LISTS_ACCOUNTS, ADMIN),
    reads("acl white-list get", prints("127.0.0.8"), NEEDS_ACCOUNTS, LISTS_ACCOUNTS, ADMIN),
    reads("acl versions", prints("broker-a"), NEEDS_ACCOUNTS, ADMIN),
    disrupts("acl set $new --secret new-secret --topic Orders=SUB", check.account_has("$new", "new-secret", "Orders=SUB"),
             NEEDS_ACCOUNTS, ADMIN, only=without_users),
    disrupts("acl set $user --topic Orders=SUB", check.account_has("$user", "old-secret", "Kept=SUB", "Orders=SUB"),
             LISTS_ACCOUNTS, ADMIN, only=with_accounts),
    changes("acl set $new --secret new-secret --allow Topic:Orders=Sub", check.account_has("$new", "$new", "Topic:Orders"), NEEDS_USERS, ADMIN),
    disrupts("acl delete $user", check.account_lacks("$user", "$user"), NEEDS_ACCESS_CONTROL, ADMIN),
    reads("acl copy --from $broker --to-file users.json", check.writes("users.json", "team-secret", "Orders"), NEEDS_USERS, ADMIN),
    disrupts("acl white-list set $address", check.white_list_has("$address"), NEEDS_ACCOUNTS, ADMIN),
    reads(f"mqadmin getAclConfig {CLUSTER}", prints("shop-team"), NEEDS_ACCOUNTS, LISTS_ACCOUNTS, ADMIN),
    reads(f"mqadmin clusterAclConfigVersion {CLUSTER}", prints("broker-a"), NEEDS_ACCOUNTS, ADMIN),
    disrupts(f"mqadmin updateAclConfig {CLUSTER} -a $new -s new-secret", check.account_has("$new", "new-secret"), NEEDS_ACCOUNTS, ADMIN),
    disrupts(f"mqadmin deleteAclConfig {CLUSTER} -a $user", check.account_lacks("$user", "$user"), NEEDS_ACCOUNTS, ADMIN),
    disrupts(f"mqadmin updateGlobalWhiteAddr {CLUSTER} -g $address", check.white_list_has("$address"), NEEDS_ACCOUNTS, ADMIN),
    reads(f"mqadmin getUser {CLUSTER} -u shop-team", prints("shop-team .*Normal"), NEEDS_USERS, ADMIN),
    reads(f"mqadmin listUser {CLUSTER}", prints("shop-team", "operator"), NEEDS_USERS, ADMIN),
    reads(f"mqadmin getAcl {CLUSTER} -s User:shop-team", prints("Topic:Orders"), NEEDS_USERS, ADMIN),
    reads(f"mqadmin listAcl {CLUSTER}", prints("Topic:Orders"), NEEDS_USERS, ADMIN),
    changes(f"mqadmin createUser {CLUSTER} -u $new -p new-secret", check.account_has("$new", "$new"), NEEDS_USERS, ADMIN),
    changes(f"mqadmin updateUser {CLUSTER} -u $user -s disable", check.account_has("$user", "disable"), NEEDS_USERS, ADMIN),
    changes(f"mqadmin deleteUser {CLUSTER} -u $user", check.account_lacks("$user", "$user"), NEEDS_USERS, ADMIN),
    changes(f"mqadmin createAcl {CLUSTER} -s User:$user -r Topic:Orders -a Sub -d Allow", check.account_has("$user", "Orders"), NEEDS_USERS, ADMIN),
    changes(f"mqadmin updateAcl {CLUSTER} -s User:$user -r Topic:Kept -a Pub -d Deny", check.account_has("$user", "Deny"), NEEDS_USERS, ADMIN),
    changes(f"mqadmin deleteAcl {CLUSTER} -s User:$user", check.account_lacks("$user", "Kept"), NEEDS_USERS, ADMIN),
    # The cluster has one broker with users, so these two copy a user onto itself.
    changes("mqadmin copyUser -f $broker -t $broker -u $user", prints("success"), check.account_has("$user", "$user"), NEEDS_USERS, ADMIN),
    changes("mqadmin copyAcl -f $broker -t $broker -s User:$user", prints("success"), check.account_has("$user", "Kept"), NEEDS_USERS, ADMIN),
]

ROCKETMQ_5 = [
    # No delay level has three seconds.
    changes("produce $empty a --delay 3s", check.delivers_after(3), since("5"), topic_type="DELAY", settles=6, proxy=True),
    changes("topic create $new --type fifo", check.topic_type("$new", "FIFO"), since("5"), ADMIN),
    changes("apply --file input", check.topic_type("$new", "FIFO"), since("5"), ADMIN, file="topics: {$new: {type: fifo}}"),
    changes("group create $new --in-order true", check.group_has("$new", consumeMessageOrderly=True), since("5"), ADMIN),
    changes(f"mqadmin updateTopic {CLUSTER} -t $new -a +message.type=FIFO", check.topic_type("$new", "FIFO"), since("5"), ADMIN),
    changes("mqadmin resetOffsetByTime -g $group -t $topic -s 1000 -b $broker -q 1 -o 2", offsets(OWN_OFFSET, 2), RESETS_ALL_QUEUES, UPDATE_RIGHT),
    changes(f"mqadmin updateTopicList {CLUSTER} -f input", check.topic_has("$new", readQueueNums=3), since("5.3"), ADMIN,
            file='[{"topicName": "$new", "readQueueNums": 3, "writeQueueNums": 3, "perm": 6}]'),
    changes(f"mqadmin updateSubGroupList {CLUSTER} -f input", check.group_has("$new", retryMaxTimes=4), since("5.3.1"), ADMIN,
            file='[{"groupName": "$new", "retryMaxTimes": 4}]'),
    changes(f"mqadmin setConsumeMode {CLUSTER} -t $topic -g $group -m POP", check.broker_answers(Code.CONSUME_MODES, "$group"), since("5"), ADMIN),
    changes(f"mqadmin updateStaticTopic {CLUSTER} -t $new -qn 3", check.topic_has("$new", readQueueNums=3), since("5"), ADMIN),
    reads(f"mqadmin haStatus {CLUSTER}", prints("$broker"), since("5"), CLUSTER_RIGHT),
    changes("mqadmin resetMasterFlushOffset -b $broker -o 0", prints("success"), since("5"), ADMIN),
    changes(f"mqadmin setCommitLogReadAheadMode {CLUSTER} -m 1", check.broker_setting("dataReadAheadEnable=false"), since("5.1.2"), ADMIN),
    changes(f"mqadmin getColdDataFlowCtrInfo {CLUSTER}", prints(r"$new\W+4711"), since("5.1.2"), ADMIN, prepare=preparations.limit_cold_reads),
    changes(f"mqadmin updateColdDataFlowCtrGroupConfig {CLUSTER} -g $new -v 4711", check.broker_answers(Code.COLD_LIMITS, r"$new\W+4711"),
            since("5.1.2"), ADMIN),
    changes(f"mqadmin removeColdDataFlowCtrGroupConfig {CLUSTER} -g $new", check.broker_lacks(Code.COLD_LIMITS, "$new"),
            since("5.1.2"), ADMIN, prepare=preparations.limit_cold_reads),
    changes("topic create $new --type lite", check.topic_type("$new", "LITE"), since("5.5"), ADMIN),
    reads(f"mqadmin getBrokerLiteInfo {CLUSTER}", prints("broker-a|$broker"), since("5.5"), ADMIN),
    reads("mqadmin getParentTopicInfo -p Chats", prints("broker-a"), since("5.5"), FOREIGN),
    reads("mqadmin getLiteTopicInfo -p Chats -l room", prints("broker-a"), since("5.5"), FOREIGN),
    reads("mqadmin getLiteGroupInfo -p Chats -g chat", prints("(?i)lag"), since("5.5"), FOREIGN),
    changes("mqadmin triggerLiteDispatch -p Chats -g chat", prints("broker-a +dispatched"), since("5.5"), FOREIGN),
]

# An open transaction would delay the mirrors of other rows. Apache 5 records a decision after three seconds.
OPEN_TRANSACTION = {"after": "produce $empty a --key key-open --group $new --transaction unknown", "topic_type": "TRANSACTION",
                    "only": with_transactions}
TRANSACTIONS = [
    disrupts("transaction list --topic $empty", prints("key-open"), HIDDEN_DECISIONS, ADMIN, **OPEN_TRANSACTION),
    disrupts("transaction commit key-open --topic $empty", check.stores("a"), HIDDEN_DECISIONS, ADMIN, waits=4, **OPEN_TRANSACTION),
    disrupts("transaction rollback key-open --topic $empty", prints("(?i)rolled back"), check.stores(), HIDDEN_DECISIONS, ADMIN,
             waits=4, **OPEN_TRANSACTION),
    reads("transaction recheck --all --dry-run", prints("(?i)no .*transaction"), HIDDEN_DECISIONS, ADMIN, only=with_transactions),
]

EXTENSIONS = [
    changes("topic create $new --retention 6h", impossible, ONLY_RMQ, ADMIN),
    changes("topic retention $empty 6h", impossible, ONLY_RMQ, ADMIN),
    changes("topic purge $topic", impossible, ONLY_RMQ, ADMIN),
    changes("limit set topic $empty --send-messages 500", impossible, ONLY_RMQ, ADMIN),
    changes("limit set group $group --receive-messages 500", impossible, ONLY_RMQ, ADMIN),
    reads("limit list", prints("(?i)no limits"), ONLY_RMQ, ADMIN),
    changes("group keep $group", impossible, ONLY_RMQ, ADMIN),
    reads("group losses", prints("Apache keeps no ledger"), ONLY_RMQ, ADMIN),
    changes("group acknowledge $group", prints("No new losses", "Apache keeps no ledger"), ONLY_RMQ, ADMIN),
    changes("group unblock $group -t $topic -b broker-a --queue 0 --offset 1 --force", offsets(2, OWN_OFFSET), ONLY_RMQ, ADMIN),
    changes("message recall $delayed_id", impossible, DELAY_LEVEL, ONLY_RMQ, ADMIN, has_backlog=True),
    changes("broker scrub", impossible, ONLY_RMQ, ADMIN),
    changes("broker skip-damaged", impossible, ONLY_RMQ, ADMIN),
    reads("events", impossible, NO_EVENTS),
    changes("fast-forward 1m", impossible, NO_FAULTS),
    changes("fault add send --topic $empty --error SYSTEM_BUSY", impossible, NO_FAULTS),
    reads("fault list", prints("No faults")),
    changes("fault clear", prints("No faults")),
    changes("broker forget broker-z", impossible, FORGETS_BROKERS),
]

# The mixed cluster runs only these jobs.
EVERYDAY_JOBS = {
    "Send": SEND,
    "Consume in a consumer group": CONSUME,
    "List and filter messages": READ,
    "Find messages by key or id": SEARCH,
    "Dead letters and delayed messages": DEAD_AND_DELAYED,
    "Show topics": SHOW_TOPICS,
    "Change topics": CHANGE_TOPICS,
    "Show one consumer group": SHOW_ONE_GROUP,
    "List consumer groups and clients": SHOW_ALL_GROUPS,
    "Change consumer groups": CHANGE_GROUPS,
    "Move offsets": MOVE_OFFSETS,
    "Back up, mirror and compare": COPY,
    "Export and apply settings": EXPORT,
    "Show and diagnose servers": SHOW_SERVERS,
    "Align, add and retire masters": MASTERS,
}
JOBS = EVERYDAY_JOBS | {
    "Change servers": CHANGE_SERVERS,
    "Accounts and users": ACCESS,
    "Features of RocketMQ 5": ROCKETMQ_5,
    "List and decide open transactions": TRANSACTIONS,
    "Features of rmq's servers": EXTENSIONS,
}
ROWS = [row for rows in JOBS.values() for row in rows]


def rows_of(column):
    jobs = EVERYDAY_JOBS if column.setup.is_mixed else JOBS
    return [row for rows in jobs.values() for row in rows if row.runs_in(column)]
