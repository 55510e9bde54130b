//! The table of the commands of mqadmin 4.9, in the order in which mqadmin lists them. They also have the
//! options that mqadmin 5 has added.

use super::groups::{offsets, progress};
use super::messages::{find, read, send};
use super::row::{KEY, NEW_VALUE, PLACE, TOPIC, command};
use super::{accounts, brokers, clients, export, five, groups, name_servers, topics};
use crate::options::{Opt, flag, value};
use rmq_admin::broker::Cleaning;

use super::row::SubCommand;

/// Returns the commands of all versions.
pub fn all() -> impl Iterator<Item = &'static SubCommand> {
    COMMANDS.iter().chain(five::table::COMMANDS)
}

/// Finds a command by its name or alternative name.
pub fn find(name: &str) -> Option<&'static SubCommand> {
    all().find(|command| command.is_called(name))
}

// Options that several commands have.
const GROUP: Opt = value('g', "group", "The group").required();
const GROUP_NAME: Opt = value('g', "groupName", "The group").required();
const CLUSTER_NAME: Opt = value('c', "clusterName", "The cluster").required();
const BROKER_NAME: Opt = value('b', "brokerName", "The broker's name").required();
const NAMESPACE: Opt = value('s', "namespace", "The namespace").required();
const EXPORT_PATH: Opt = value('f', "filePath", "The folder of the file (/tmp/rocketmq/export)");
const CLEANED_BROKER: Opt = value('b', "brokerAddr", "The broker; without -b and -c all masters");
const CLEANED_CLUSTER: Opt = value('c', "cluster", "A cluster: each of its masters");
const ACL_BROKER: Opt = value('b', "brokerAddr", "The broker").one_of();
const ACL_CLUSTER: Opt = value('c', "clusterName", "A cluster: each of its masters").one_of();
const BODY_SIZE: Opt = value('s', "size", "Bytes of each body (128)");
const BEGIN: Opt =
    value('b', "beginTimestamp ", "From this time on: milliseconds, or yyyy-MM-dd#HH:mm:ss:SSS");
const END: Opt =
    value('e', "endTimestamp ", "Up to this time: milliseconds, or yyyy-MM-dd#HH:mm:ss:SSS");
const CHARSET: Opt = value('c', "charsetName ", "Character set of the bodies (UTF-8)");
const TAGS: Opt = value('s', "subExpression ", "Tags, for example TagA || TagB");
const BODY_FORMAT: Opt =
    value('f', "bodyFormat", "Also print the body, which has this character set");
const SINCE: Opt =
    value('b', "beginTimestamp", "Earliest time: milliseconds, or yyyy-MM-dd#HH:mm:ss:SSS");
const UNTIL: Opt =
    value('e', "endTimestamp", "Latest time: milliseconds, or yyyy-MM-dd#HH:mm:ss:SSS");

/// The commands of mqadmin 4.9.
#[rustfmt::skip]
pub static COMMANDS: &[SubCommand] = &[
    command("updateTopic", "Make a topic, or change it", topics::update, &[
        value('b', "brokerAddr", "The broker to make it on").one_of(),
        value('c', "clusterName", "The cluster to make it on, on each master").one_of(),
        TOPIC,
        value('r', "readQueueNums", "Queues to read (8)"),
        value('w', "writeQueueNums", "Queues to write (8)"),
        value('p', "perm", "Permission: 2 write, 4 read, 6 both (6)"),
        value('o', "order", "Whether messages keep their queue when a broker is away: true or false"),
        value('u', "unit", "Whether it is a unit topic: true or false"),
        value('s', "hasUnitSub", "Whether it has unit subscribers: true or false"),
        value('a', "attributes", "Attributes of RocketMQ 5, such as +message.type=FIFO"),
    ]),
    command("deleteTopic", "Delete a topic from its brokers and from the name servers", topics::delete, &[
        TOPIC,
        value('c', "clusterName", "The cluster to delete it from").required(),
    ]),
    command("updateSubGroup", "Make a consumer group, or change it", groups::update, &[
        value('b', "brokerAddr", "The broker to make it on"),
        value('c', "clusterName", "The cluster to make it on, on each master"),
        GROUP_NAME,
        value('s', "consumeEnable", "Whether it may consume: true or false"),
        value('m', "consumeFromMinEnable", "Whether it may start at the oldest message: true or false"),
        value('d', "consumeBroadcastEnable", "Whether it may broadcast: true or false"),
        value('q', "retryQueueNums", "Queues for what is tried again (1)"),
        value('r', "retryMaxTimes", "Tries before a message is given up (16)"),
        value('i', "brokerId", "Id of the broker to read from (0)"),
        value('w', "whichBrokerWhenConsumeSlowly", "Id of the broker to read from when far behind (1)"),
        value('a', "notifyConsumerIdsChanged", "Whether members hear of each other: true or false"),
        value('o', "consumeMessageOrderly", "Whether gRPC consumers get each message group in order: true or false (unchanged)"),
        value('p', "groupRetryPolicy", r#"Pauses between retries, such as {"type":"CUSTOMIZED","customizedRetryPolicy":{"next":[1000,5000]}} (unchanged)"#),
        value('A', "attributes", "Changes of attributes, such as +priority.factor=50").spelled(""),
    ]),
    command("deleteSubGroup", "Delete a consumer group", groups::delete, &[
        value('b', "brokerAddr", "The broker to delete it from"),
        value('c', "clusterName", "The cluster to delete it from, with its retry and dead letter topics"),
        GROUP_NAME,
        value('r', "removeOffset", "Whether its offsets go too: true or false"),
    ]),
    command("updateBrokerConfig", "Change a setting of a broker", brokers::update_config, &[
        value('b', "brokerAddr", "The broker to change it on"),
        value('c', "clusterName", "The cluster to change it on, on each master"),
        value('a', "updateAllBroker", "With -c: on the slaves too, whatever the value is"),
        KEY,
        NEW_VALUE,
    ]),
    command("updateTopicPerm", "Change the permission of a topic", topics::update_permission, &[
        value('b', "brokerAddr", "The broker to change it on"),
        value('c', "clusterName", "The cluster to change it on, on each master"),
        TOPIC,
        value('p', "perm", "Permission: 2 write, 4 read, 6 both").required(),
    ]),
    command("topicRoute", "Show where a topic lives", topics::route, &[
        TOPIC,
        flag('l', "list", "As a table instead of JSON"),
    ]),
    command("topicStatus", "Show how far the queues of a topic reach", topics::status, &[TOPIC, PLACE]),
    command("topicClusterList", "Show which clusters hold a topic", topics::clusters, &[TOPIC]),
    command("brokerStatus", "Show the figures of running brokers", brokers::status, &[
        value('b', "brokerAddr", "The broker"),
        value('c', "clusterName", "A cluster: all its brokers"),
    ]),
    command("queryMsgById", "Show messages by their offset ids", find::by_offset_id, &[
        value('i', "msgId", "The ids, separated by commas").required(),
        value('g', "consumerGroup", "Let a client of this group consume them again"),
        value('d', "clientId", "The client that shall consume them"),
        value('s', "sendMessage", "Send them again: true or false"),
        value('u', "unitName", "Unit of the producer that sends them"),
        value('t', "topic", "Their topic; with it, the ids that producers gave them work too"),
        BODY_FORMAT,
        PLACE,
    ]),
    command("queryMsgByKey", "Find messages by a key", find::by_key, &[
        TOPIC,
        value('k', "msgKey", "The key").required(),
        SINCE,
        UNTIL,
        value('m', "maxNum", "Most messages from each broker (64)"),
        PLACE,
        value('p', "keyType", "K for a key, T for a tag (K)"),
        value('l', "lastKey", "Continue after this #IndexKey; only for an index in RocksDB"),
    ]),
    command("queryMsgByUniqueKey", "Show the message with the id its producer gave it", find::by_unique_key, &[
        value('i', "msgId", "The id").required(),
        TOPIC,
        value('g', "consumerGroup", "Let a client of this group consume it again"),
        value('d', "clientId", "The client that shall consume it"),
        flag('a', "showAll", "Every message with this id, retries too; at most 32"),
        PLACE,
        value('s', "startTime", SINCE.about),
        value('e', "endTime", UNTIL.about),
    ]),
    command("queryMsgByOffset", "Show the message at a place of a queue", find::by_offset, &[
        TOPIC,
        BROKER_NAME,
        value('i', "queueId", "The queue").required(),
        value('o', "offset", "The place in the queue").required(),
        BODY_FORMAT,
        value('r', "routeTopic", "For a light queue: its parent topic"),
    ]),
    command("queryMsgTraceById", "Show the way of a message, as clients have traced it", find::trace, &[
        value('i', "msgId", "The id its producer gave it").required(),
        value('t', "traceTopic", "The topic of traces (RMQ_SYS_TRACE_TOPIC)"),
        SINCE,
        UNTIL,
        value('c', "maxNum", "Most steps to show"),
    ]).alias("QueryMsgTraceById"),
    command("printMsg", "Print the messages of a topic", read::print_topic, &[
        TOPIC,
        CHARSET,
        TAGS,
        BEGIN,
        END,
        value('d', "printBody ", "Whether bodies are shown: true (default) or false"),
        value('l', "lmqParentTopic", "For a light queue: its parent topic"),
    ]),
    command("printMsgByQueue", "Print the messages of a queue, or count them by tag", read::print_queue, &[
        TOPIC,
        value('a', "brokerName ", "The broker's name").required(),
        value('i', "queueId ", "The queue").required(),
        CHARSET,
        TAGS,
        BEGIN,
        END,
        value('p', "print msg", "Whether messages are shown: true or false (default)"),
        value('d', "printBody ", "Whether bodies are shown: true or false (default)"),
        value('f', "calculate", "Whether they are counted by tag: true or false (default)"),
    ]),
    command("sendMsgStatus", "Send messages to a broker, and show how long each took", send::time_broker, &[
        value('b', "brokerName", "The broker's name, which is a topic too").required(),
        value('s', "messageSize", "Bytes of each body (128)"),
        value('c', "count", "How many messages (50)"),
    ]),
    command("brokerConsumeStats", "Show how far every group is on a broker", brokers::consume_stats, &[
        value('b', "brokerAddr", "The broker").required(),
        value('t', "timeoutMillis", "How long to wait for the answer (50000 ms)"),
        value('l', "level", "Only queues that are at least so many messages behind (0)"),
        value('o', "order", "Only ordered topics: true or false"),
    ]),
    command("producerConnection", "Show the members of a producer group", clients::producers, &[
        value('g', "producerGroup", "The group").required(),
        value('t', "topic", "A topic it sends to").required(),
    ]),
    command("consumerConnection", "Show the members of a consumer group, and what it subscribes to", clients::consumers, &[
        value('g', "consumerGroup", "The group").required(),
        value('b', "brokerAddr", "The broker to ask"),
    ]),
    command("consumerProgress", "Show how far consumer groups are", progress::show, &[
        value('g', "groupName", "One group, queue by queue"),
        value('s', "showClientIP", "Whether the member that reads each queue is shown: true or false"),
        value('t', "topicName", "Only this topic"),
        PLACE,
    ]),
    command("consumerStatus", "Show what the members of a consumer group say about themselves", clients::consumer_status, &[
        value('g', "consumerGroup", "The group").required(),
        value('i', "clientId", "One member only, printed instead of put into a file"),
        value('b', "brokerAddr", "The broker to ask for the members"),
        flag('s', "jstack", "With the stacks of their threads"),
    ]),
    command("cloneGroupOffset", "Let a group go on where another one is", offsets::clone, &[
        value('s', "srcGroup", "The group to copy from").required(),
        value('d', "destGroup", "The group to copy to").required(),
        TOPIC,
        value('o', "offline", "No effect; Apache's command has it"),
    ]),
    command("producer", "Show the producers connected to a broker", brokers::producers, &[
        value('b', "broker", "The broker's address").required(),
    ]),
    command("clusterList", "Show the brokers of every cluster", brokers::clusters, &[
        flag('m', "moreStats", "Show daily totals of messages instead"),
        value('i', "interval", "Show it again and again, with so many seconds in between"),
        value('c', "clusterName", "Only this cluster"),
    ]),
    command("topicList", "List all topics the name server knows", topics::list, &[
        flag('c', "clusterModel", "With the cluster and the consumer groups of each"),
    ]),
    command("updateKvConfig", "Set a key of the name servers' key-value configuration", name_servers::update_kv, &[
        NAMESPACE,
        KEY,
        value('v', "value", "Its value").required(),
    ]),
    command("deleteKvConfig", "Delete a key of the name servers' key-value configuration", name_servers::delete_kv, &[
        NAMESPACE,
        KEY,
    ]),
    command("wipeWritePerm", "Send no producer to a broker any more",
        |call| name_servers::set_write_permission(call, "wipe", false), &[BROKER_NAME]),
    command("addWritePerm", "Send producers to a broker again",
        |call| name_servers::set_write_permission(call, "add", true), &[BROKER_NAME]),
    command("resetOffsetByTime", "Let a group go on from the messages of a time, without a restart of its members", offsets::reset_to_time, &[
        GROUP,
        TOPIC,
        value('s', "timestamp", "now, milliseconds since 1970, or yyyy-MM-dd#HH:mm:ss:SSS").required(),
        value('f', "force", "Whether it may go forward too: true or false (true)"),
        flag('c', "cplus", "The members are C++ clients"),
        value('b', "broker", "With -q: address of the broker"),
        value('q', "queue", "Only this queue; needs a broker of RocketMQ 5 or rmq"),
        value('o', "offset", "With -q: the new offset, instead of the time"),
    ]),
    command("skipAccumulatedMessage", "Let a group skip everything it has not consumed yet", offsets::skip_waiting, &[
        GROUP,
        TOPIC,
        value('f', "force", "Whether it may go forward: true or false (true)"),
        PLACE,
    ]),
    command("updateOrderConf", "Show, set or delete the order of a topic", topics::order, &[
        TOPIC,
        value('v', "orderConf", "Queues of each broker, for example broker-a:4;broker-b:4"),
        value('m', "method", "What to do: get, put or delete").required(),
    ]),
    command("cleanExpiredCQ", "Delete consume queue files whose messages are gone",
        |call| brokers::clean(call, Cleaning::ExpiredConsumeQueues), &[CLEANED_BROKER, CLEANED_CLUSTER]),
    command("deleteExpiredCommitLog", "Delete commit log files past their time",
        |call| brokers::clean(call, Cleaning::ExpiredCommitLog), &[CLEANED_BROKER, CLEANED_CLUSTER]),
    command("cleanUnusedTopic", "Delete what is left of topics that are no more",
        |call| brokers::clean(call, Cleaning::UnusedTopics), &[CLEANED_BROKER, CLEANED_CLUSTER]),
    command("startMonitoring", "Look at all groups every minute, and say what is wrong with them", clients::monitor, &[]),
    command("statsAll", "Show what goes through each topic, and how far its groups are behind", topics::traffic, &[
        flag('a', "activeTopic", "Only where there was any message"),
        value('t', "topic", "One topic only"),
    ]),
    command("allocateMQ", "Show how the queues of a topic would be shared out", topics::allocate, &[
        TOPIC,
        value('i', "ipList", "The consumers, separated by commas").required(),
    ]),
    command("checkMsgSendRT", "Send messages to the queues of a topic, and show how long each took", send::time_topic, &[
        TOPIC,
        value('a', "amount", "How many messages (100)"),
        BODY_SIZE,
    ]),
    command("clusterRT", "Send messages to every broker again and again, and show how long they take", send::time_clusters, &[
        value('a', "amount", "How many messages to each broker (100)"),
        BODY_SIZE,
        value('c', "cluster", "One cluster only"),
        value('p', "print log", "As lines for a log: true or false"),
        value('m', "machine room", "Name of the room, for the log"),
        value('i', "interval", "Seconds between two rounds (10)"),
    ]),
    command("getNamesrvConfig", "Show the settings of the name servers", name_servers::config, &[]),
    command("updateNamesrvConfig", "Change a setting of the name servers", name_servers::update_config, &[
        KEY,
        NEW_VALUE,
    ]),
    command("getBrokerConfig", "Show the settings of a broker, or of all brokers of a cluster", brokers::config, &[
        value('b', "brokerAddr", "The broker"),
        value('c', "clusterName", "A cluster: its masters and their slaves"),
    ]),
    command("getConsumerConfig", "Show the settings of a consumer group", groups::config, &[GROUP_NAME]),
    command("queryCq", "Show what stands in a consume queue", read::consume_queue_entries, &[
        TOPIC,
        value('q', "queue", "The queue").required(),
        value('i', "index", "The place to start at").required(),
        value('c', "count", "How many units (10)"),
        value('b', "broker", "The broker's address"),
        value('g', "consumer", "A group whose filter is shown too"),
    ]),
    command("sendMessage", "Send a message", send::send, &[
        TOPIC,
        value('p', "body", "The body").required(),
        value('k', "key", "Its keys, separated by blanks"),
        value('c', "tags", "Its tag"),
        value('b', "broker", "Name of the broker to send to, with -i"),
        value('i', "qid", "The queue to send to"),
        value('m', "msgTraceEnable", "Whether it is traced: true or false"),
    ]),
    command("consumeMessage", "Read messages of a topic", read::consume, &[
        TOPIC,
        value('b', "brokerName", "The broker's name, with -i"),
        value('i', "queueId", "One queue only"),
        value('o', "offset", "From this place of the queue on"),
        value('g', "consumerGroup", "The group to read as (TOOLS_CONSUMER)"),
        value('s', "beginTimestamp ", "From this time on: milliseconds, or yyyy-MM-dd#HH:mm:ss:SSS"),
        END,
        value('c', "MessageNumber", "How many messages (128)"),
    ]),
    command("updateAclConfig", "Make or change an account", accounts::update, &[
        value('b', "brokerAddr", "The broker to change it on").one_of(),
        value('c', "clusterName", "The cluster to change it on, on each of its brokers").one_of(),
        value('a', "accessKey", "The account").required(),
        value('s', "secretKey", "Its secret").required(),
        value('w', "whiteRemoteAddress", "Addresses from which it needs no signature"),
        value('i', "defaultTopicPerm", "Its right in topics that are not listed"),
        value('u', "defaultGroupPerm", "Its right in groups that are not listed"),
        value('t', "topicPerms", "Its rights by topic, for example topicA=DENY,topicB=PUB|SUB"),
        value('g', "groupPerms", "Its rights by group, for example groupA=DENY,groupB=SUB"),
        value('m', "admin", "Whether it may administrate: true or false"),
    ]),
    command("deleteAclConfig", "Delete an account", accounts::delete, &[
        value('b', "brokerAddr", "The broker to delete it from").one_of(),
        value('c', "clusterName", "The cluster to delete it from, from each of its brokers").one_of(),
        value('a', "accessKey", "The account").required(),
    ]).alias("deleteAccessConfig"),
    command("clusterAclConfigVersion", "Show how often the files of accounts have changed", accounts::versions, &[
        ACL_BROKER,
        ACL_CLUSTER,
    ]),
    command("updateGlobalWhiteAddr", "Set the addresses that need no account", accounts::update_white_list, &[
        value('b', "brokerAddr", "The broker to set them on").one_of(),
        value('c', "clusterName", "The cluster to set them on, on each of its brokers").one_of(),
        value('g', "globalWhiteRemoteAddresses", "For example 10.10.103.*,192.168.0.*").required(),
        value('p', "aclFileFullPath", "The file of accounts that holds them"),
    ]),
    command("getAclConfig", "Show the accounts, their secrets too, and the white list", accounts::show, &[
        ACL_BROKER,
        ACL_CLUSTER,
    ]).alias("getAccessConfigSubCommand"),
    command("exportMetadata", "Write the topics and groups of a broker or a cluster into a file", export::metadata, &[
        value('c', "clusterName", "A cluster: its masters together"),
        value('b', "brokerAddr", "One broker, with -t or -g"),
        EXPORT_PATH,
        flag('t', "topic", "Topics only"),
        flag('g', "subscriptionGroup", "Groups only"),
        flag('s', "specialTopic", "Topics of retries and dead letters too"),
    ]),
    command("exportConfigs", "Write the settings of a cluster into a file", export::configs, &[CLUSTER_NAME, EXPORT_PATH]),
    command("exportMetrics", "Write figures about the size of a cluster into a file", export::metrics, &[CLUSTER_NAME, EXPORT_PATH]),
];
