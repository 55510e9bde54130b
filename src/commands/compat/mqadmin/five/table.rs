//! The table of the commands that mqadmin has since RocketMQ 5, and of the options that it has changed.

use super::{
    controllers, lists, lite_topics, maintenance, replication, rocksdb, static_topics, users,
};
use crate::mqadmin::row::{KEY, NEW_VALUE, PLACE, SubCommand, TOPIC, command};
use crate::options::{Opt, flag, value};

// Options that several commands have.
const BROKER: Opt = value('b', "brokerAddr", "Address of a broker");
const MASTERS: Opt = value('c', "clusterName", "Cluster: each of its masters");
const BROKERS: Opt = value('c', "clusterName", "Cluster: each of its masters and slaves");
const INTERVAL: Opt = value('i', "interval", "Repeat with this pause [seconds]");
const CONTAINER: Opt =
    value('c', "brokerContainerAddr", "Address of the broker container").required();
const CONTROLLER: Opt = value('a', "controllerAddress", "Address of a controller").required();
const CONTROLLERS: Opt =
    value('a', "controllerAddress", "Addresses of controllers, separated by semicolons").required();
const REPLICA_SET: Opt = value('B', "brokerName", "Name of the brokers").spelled("bn").required();
const COLD_GROUP: Opt = value('g', "consumerGroup", "Consumer group").required();
const CLUSTERS: Opt = value('c', "clusters", "Clusters, separated by commas").one_of();
const BROKER_NAMES: Opt = value('b', "brokers", "Broker names, separated by commas").one_of();
const MAP_FILE: Opt =
    value('M', "mapFile", "Apply this plan, which an earlier call has written").spelled("mf");
const FORCE: Opt =
    value('F', "forceReplace", "Replace a mapping that contradicts the plan: true or false")
        .spelled("fr");
const USER: Opt = value('u', "username", "Name of the user");
const USER_TYPE: Opt = value('t', "userType", "Type of the user: Normal or Super");
const SUBJECT: Opt = value('s', "subject", "User, such as User:shop");
const RESOURCES: Opt =
    value('r', "resources", "Resources, such as Topic:Orders,Group:shop-*").required();
const ACTIONS: Opt = value('a', "actions", "Actions, such as Pub,Sub").required();
const SOURCES: Opt = value('i', "sourceIp", "Client addresses or networks, separated by commas");
const DECISION: Opt = value('d', "decision", "Allow or Deny").required();
const POLICY: &[Opt] =
    &[BROKER.one_of(), BROKERS.one_of(), SUBJECT.required(), RESOURCES, ACTIONS, SOURCES, DECISION];
const FROM: Opt = value('f', "fromBroker", "Address of the broker to copy from").required();
const TO: Opt = value('t', "toBroker", "Address of the broker to copy to").required();
const NAME_SERVERS: Opt = value('n', "nameserverAddr", "Name servers, separated by semicolons");
const PARENT: Opt = value('p', "parentTopic", "Parent topic").required();
const LITE_GROUP: Opt = value('g', "group", "Consumer group").required();

/// Options that mqadmin 5 declares differently, by command. Each replaces the option with its letter.
pub static CHANGED: &[(&str, &[Opt])] = &[
    ("brokerStatus", &[BROKER.one_of(), BROKERS.one_of()]),
    ("getBrokerConfig", &[BROKER.one_of(), BROKERS.one_of()]),
    ("queryMsgById", &[TOPIC]),
    ("resetOffsetByTime", &[PLACE]),
];

/// The commands that mqadmin 4.9 does not have.
#[rustfmt::skip]
pub static COMMANDS: &[SubCommand] = &[
    command("updateTopicList", "Create or change the topics in a file", lists::topics, &[
        BROKER.one_of(),
        MASTERS.one_of(),
        value('f', "filename", "File with a JSON array of topic settings").required(),
    ]),
    command("updateSubGroupList", "Create or change the consumer groups in a file", lists::groups, &[
        BROKER.one_of(),
        MASTERS.one_of(),
        value('f', "filename", "File with a JSON array of group settings").required(),
    ]),
    command("setConsumeMode", "Set whether a consumer group pulls or pops the messages of a topic", lists::receive_mode, &[
        BROKER,
        MASTERS,
        value('t', "topicName", "Topic").required(),
        value('g', "groupName", "Consumer group").required(),
        value('m', "mode", "PULL or POP").required(),
        value('q', "popShareQueueNum", "Number of other members whose queues a member also pops [default: 0, all]"),
    ]),
    command("addBroker", "Start a broker in a broker container", maintenance::add_broker, &[
        CONTAINER,
        value('b', "brokerConfigPath", "Configuration file of the broker, on the container's machine").required(),
    ]),
    command("removeBroker", "Stop a broker in a broker container", maintenance::remove_broker, &[
        CONTAINER,
        value('b', "brokerIdentity", "The broker, as CLUSTER:NAME:ID").required(),
    ]),
    command("resetMasterFlushOffset", "Set the offset that a slave assumes its master has flushed", replication::reset_flush_offset, &[
        BROKER,
        value('o', "offset", "Offset in the commit log"),
    ]),
    command("updateStaticTopic", "Create a static topic, or add queues to it", static_topics::update, &[
        BROKER_NAMES,
        CLUSTERS,
        TOPIC,
        value('Q', "totalQueueNum", "Number of logical queues").spelled("qn").required(),
        MAP_FILE,
        FORCE,
    ]),
    command("remappingStaticTopic", "Move the queues of a static topic to other brokers", static_topics::remap, &[
        BROKER_NAMES,
        CLUSTERS,
        TOPIC,
        MAP_FILE,
        FORCE,
    ]),
    command("exportMetadataInRocksDB", "Not supported: read topics or groups from RocksDB files", rocksdb::refuse_files, &[
        value('p', "path", "Folder of the databases").required(),
        value('t', "configType", "topics or subscriptionGroups").required(),
        value('j', "jsonEnable", "Print JSON: true or false"),
    ]),
    command("exportPopRecord", "Move the state of POP consumers from RocksDB to the commit log", rocksdb::export_pop_records, &[
        BROKER,
        BROKERS,
        value('d', "dryRun", "Only list the brokers, whatever the value is"),
    ]),
    command("haStatus", "Show the state of the replication", replication::status, &[BROKER, MASTERS, INTERVAL]),
    command("getSyncStateSet", "Show which replicas are in sync with their master", controllers::sync_states, &[
        CONTROLLER,
        value('b', "brokerName", "Name of the brokers"),
        value('c', "clusterName", "Cluster: each of its broker names"),
        INTERVAL,
    ]),
    command("getBrokerEpoch", "Show which master has written which part of the commit log", controllers::epochs, &[
        value('b', "brokerName", "Name of the brokers").one_of(),
        BROKERS.one_of(),
        INTERVAL,
    ]),
    command("getControllerMetaData", "Show the controllers and their leader", controllers::members, &[CONTROLLER]),
    command("getControllerConfig", "Show the settings of controllers", controllers::config, &[CONTROLLERS]),
    command("updateControllerConfig", "Change a setting of controllers", controllers::update_config, &[CONTROLLERS, KEY, NEW_VALUE]),
    command("electMaster", "Make a broker the master of its name", controllers::elect, &[
        CONTROLLER,
        value('b', "brokerId", "Id of the broker, as getSyncStateSet shows it").required(),
        REPLICA_SET,
        value('c', "clusterName", "Cluster of the broker").required(),
    ]),
    command("cleanBrokerMetadata", "Make the controllers forget brokers", controllers::forget, &[
        CONTROLLER,
        value('b', "brokerControllerIdsToClean", "Ids of the brokers, such as 1;2 [default: all]"),
        REPLICA_SET,
        value('c', "clusterName", "Cluster of the brokers; required without -l"),
        flag('l', "cleanLivingBroker", "Forget all brokers of the name, even running ones; overrides -b"),
    ]),
    command("dumpCompactionLog", "Not supported: print a file of a compacted topic", rocksdb::refuse_compaction_log, &[
        value('f', "file", "The file"),
    ]),
    command("getColdDataFlowCtrInfo", "Show the limits for reading messages that are not in memory", maintenance::cold_reads, &[BROKER, BROKERS]),
    command("updateColdDataFlowCtrGroupConfig", "Limit how much a group reads from disk", maintenance::limit_cold_reads, &[
        BROKER,
        MASTERS,
        COLD_GROUP,
        value('v', "threshold", "The limit [bytes]").required(),
    ]),
    command("removeColdDataFlowCtrGroupConfig", "Remove the limit for what a group reads from disk", maintenance::unlimit_cold_reads, &[
        BROKER,
        MASTERS,
        COLD_GROUP,
    ]),
    command("setCommitLogReadAheadMode", "Switch the read-ahead in the commit log on or off", maintenance::read_ahead, &[
        BROKER,
        BROKERS,
        value('m', "commitLogReadAheadMode", "0 for on, 1 for off").required(),
    ]),
    command("createUser", "Create a user", users::create, &[
        BROKER.one_of(),
        BROKERS.one_of(),
        USER.required(),
        value('p', "password", "Password of the user").required(),
        USER_TYPE,
    ]),
    command("updateUser", "Change the password, the type or the status of a user", users::update, &[
        BROKER.one_of(),
        BROKERS.one_of(),
        USER.required(),
        value('p', "password", "New password").one_of_second(),
        USER_TYPE.one_of_second(),
        value('s', "userStatus", "enable or disable").one_of_second(),
    ]),
    command("deleteUser", "Delete a user with all policies", users::delete, &[BROKER.one_of(), BROKERS.one_of(), USER.required()]),
    command("getUser", "Show a user, with the password", users::show, &[BROKER.one_of(), MASTERS.one_of(), USER]),
    command("listUser", "List the users, with their passwords", users::list, &[
        BROKER.one_of(),
        MASTERS.one_of(),
        value('f', "filter", "Text that the names contain"),
    ]),
    command("copyUser", "Copy users to another broker", users::copy, &[
        FROM,
        TO,
        value('u', "usernames", "Names, separated by commas [default: all]"),
    ]),
    command("createAcl", "Allow or deny a user actions on resources", users::create_policy, POLICY),
    command("updateAcl", "Change the rights of a user on resources", users::update_policy, POLICY),
    command("deleteAcl", "Delete the rights of a user", users::delete_policy, &[
        BROKER.one_of(),
        BROKERS.one_of(),
        SUBJECT.required(),
        value('r', "resources", "One resource [default: all]"),
    ]),
    command("getAcl", "Show the rights of a user", users::show_policies, &[BROKER.one_of(), MASTERS.one_of(), SUBJECT]),
    command("listAcl", "List the rights of all users", users::list_policies, &[
        BROKER.one_of(),
        MASTERS.one_of(),
        value('s', "subject", "Text that the users contain"),
        value('r', "resource", "Text that the resources contain"),
    ]),
    command("copyAcl", "Copy the rights of users to another broker", users::copy_policies, &[
        FROM,
        TO,
        value('s', "subjects", "Users, such as User:shop,User:mail [default: all]"),
    ]),
    command("rocksDBConfigToJson", "Make brokers write their tables from RocksDB into JSON files", rocksdb::export_tables, &[
        value('t', "configType", "topics, subscriptionGroups or consumerOffsets, separated by semicolons [default: all]"),
        value('p', "configPath", "Not supported: folder of the databases"),
        value('e', "exportFile", "Not supported: file to write, with -p"),
        value('j', "jsonEnable", "Not supported: print JSON, with -p"),
        NAME_SERVERS,
        value('c', "cluster", "Cluster: each of its masters"),
        BROKER,
    ]),
    command("checkRocksdbCqWriteProgress", "Make brokers compare their consume queues in RocksDB and in files", rocksdb::check_queues, &[
        value('c', "cluster", "Cluster: each of its masters").required(),
        NAME_SERVERS.required(),
        value('t', "topic", "One topic [default: all]"),
        value('C', "checkFrom", "Store time of the first message to compare [default: 30 days ago]").spelled("cf"),
    ]),
    command("switchTimerEngine", "Set where brokers keep new timer messages", rocksdb::switch_timer_engine, &[
        BROKER.one_of(),
        MASTERS.one_of(),
        value('e', "engineType", "R for RocksDB, F for files").required(),
    ]),
    command("getBrokerLiteInfo", "Show how many lite topics brokers have", lite_topics::brokers, &[
        BROKER.one_of(),
        value('c', "cluster", "Cluster: each of its masters").one_of(),
        flag('d', "showDetail", "List the parent topics and their groups"),
    ]),
    command("getParentTopicInfo", "Show a parent topic of lite topics", lite_topics::parent, &[PARENT]),
    command("getLiteTopicInfo", "Show the offsets and subscribers of a lite topic", lite_topics::topic, &[
        PARENT,
        value('l', "liteTopic", "Lite topic").required(),
        flag('s', "showClientId", "List the subscribers"),
    ]),
    command("getLiteClientInfo", "Show a consumer of lite topics", lite_topics::client, &[
        PARENT,
        LITE_GROUP,
        value('c', "clientId", "Id of the consumer").required(),
        flag('s', "showDetail", "List its lite topics"),
    ]),
    command("getLiteGroupInfo", "Show the lag of a group in lite topics", lite_topics::group, &[
        PARENT,
        LITE_GROUP,
        value('l', "liteTopic", "One lite topic"),
        value('k', "topK", "Number of lite topics from each broker [default: 20]"),
    ]),
    command("triggerLiteDispatch", "Make brokers offer all waiting lite topics to a group", lite_topics::dispatch, &[
        PARENT,
        LITE_GROUP,
        value('c', "clientId", "One member of the group"),
        value('b', "brokerName", "One broker name"),
    ]),
];
