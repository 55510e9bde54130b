//! Checks that extreme numbers in files and in responses of other nodes do not make a node or a
//! client allocate too much memory.

use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use rmq_broker::config::keys::BrokerConfig;
use rmq_broker::state::catalog::Topics;
use rmq_broker::state::catalog::groups::Groups;
use rmq_broker::state::catalog::table_file::TableFolder;
use rmq_broker::state::catalog::wake::Wake;
use rmq_client::session::route::TopicRoute;
use rmq_namesrv::routes::{ConnectionId, Registration, Routes};
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::data_version::DataVersion;
use rmq_protocol::bodies::groups::subscription_group::{
    SubscriptionGroupConfig, SubscriptionGroupTable,
};
use rmq_protocol::bodies::route::{BrokerData, QueueData, TopicRouteData};
use rmq_protocol::bodies::topic_config::{MAX_QUEUES, TopicConfig, TopicConfigTable};
use rmq_protocol::frame::{Frame, HeaderForm, Response};
use rmq_protocol::request::responses::ResponseCode;
use rmq_store::OsDisk;
use rmq_util::clock::TimestampMs;

/// A table with one topic that has 2^31-1 queues.
fn topics() -> TopicConfigTable {
    let topic = TopicConfig::new("T", i32::MAX);
    let topic_config_table = [(topic.topic_name.clone(), topic)].into();
    TopicConfigTable {
        data_version: DataVersion { timestamp: TimestampMs(7), counter: 7 },
        topic_config_table,
    }
}

/// A table with one group whose retry topic has 2^31-1 queues.
fn groups() -> SubscriptionGroupTable {
    let mut group = SubscriptionGroupConfig::new("G");
    group.retry_queue_nums = i32::MAX;
    SubscriptionGroupTable {
        data_version: topics().data_version,
        subscription_group_table: [(group.group_name.clone(), group)].into(),
    }
}

fn config(root: &Path) -> BrokerConfig {
    let store_path_root_dir = root.display().to_string();
    BrokerConfig { store_path_root_dir, ..BrokerConfig::default() }
}

fn tables_of(config: &BrokerConfig) -> TableFolder {
    TableFolder::new(Arc::new(OsDisk), config)
}

#[test]
fn a_broker_lowers_queue_numbers_of_its_files_and_of_its_master() {
    let root = tempfile::tempdir().unwrap();
    let of_master = tempfile::tempdir().unwrap();
    let written = config(root.path());
    std::fs::create_dir_all(root.path().join("config")).unwrap();
    std::fs::write(written.config_file("topics.json"), topics().encode()).unwrap();
    std::fs::write(written.config_file("subscriptionGroup.json"), groups().encode()).unwrap();
    let loaded = Topics::open(&tables_of(&written), &written, Wake::default()).unwrap();
    let copied = Topics::open(
        &tables_of(&config(of_master.path())),
        &config(of_master.path()),
        Wake::default(),
    )
    .unwrap();
    assert!(copied.adopt(topics()));
    for table in [loaded, copied] {
        let topic = table.get("T").unwrap();
        assert_eq!((topic.read_queue_nums, topic.write_queue_nums), (MAX_QUEUES, MAX_QUEUES));
    }
    let loaded = Groups::open(&tables_of(&written)).unwrap();
    let copied = Groups::open(&tables_of(&config(of_master.path()))).unwrap();
    assert!(copied.adopt(groups()));
    for table in [loaded, copied] {
        assert_eq!(table.get("G").unwrap().retry_queue_nums, MAX_QUEUES);
    }
}

#[test]
fn a_name_server_declares_no_more_queues_than_a_topic_can_have() {
    let who = Registration {
        cluster: "C".into(),
        broker: "B".into(),
        id: 0,
        address: "127.0.0.1:1".to_owned(),
        ha_address: String::new(),
        advertised: None,
        has_failover: false,
        connection: ConnectionId(1),
    };
    let mut routes = Routes::default();
    routes.register(&who, &topics(), None, Instant::now());
    let queues = &routes.route("T").unwrap().queue_datas[0];
    assert_eq!((queues.read_queue_nums, queues.write_queue_nums), (MAX_QUEUES, MAX_QUEUES));
}

/// 1,000 brokers with 2^31-1 queues each, once in the queues and once in the order configuration of
/// the topic.
#[test]
fn a_client_lists_a_bounded_number_of_queues() {
    let names: Vec<String> = (0..1000).map(|number| format!("broker-{number}")).collect();
    let queues = |name: &String| QueueData {
        broker_name: name.as_str().into(),
        perm: 6,
        read_queue_nums: i32::MAX,
        write_queue_nums: i32::MAX,
        topic_sys_flag: 0,
    };
    let broker = |name: &String| BrokerData {
        broker_addrs: [(0, "127.0.0.1:1".to_owned())].into(),
        broker_name: name.as_str().into(),
        cluster: "C".into(),
        ..BrokerData::default()
    };
    let order: Vec<String> = names.iter().map(|name| format!("{name}:{}", i32::MAX)).collect();
    let data = TopicRouteData {
        broker_datas: names.iter().map(broker).collect(),
        queue_datas: names.iter().map(queues).collect(),
        ..TopicRouteData::default()
    };
    let ordered = TopicRouteData { order_topic_conf: Some(order.join(";")), ..data.clone() };
    let most = 8 * MAX_QUEUES as usize;
    for data in [data, ordered] {
        let route = TopicRoute::new(&"T".into(), data);
        assert_eq!((route.writable.len(), route.readable.len()), (most, most));
    }
}

#[test]
fn a_remark_that_repeats_a_long_name_is_cut_off() {
    let reply = Response::refuse(ResponseCode::SystemError, "\u{e9}".repeat(10 << 20));
    for form in [HeaderForm::Json, HeaderForm::Binary] {
        let mut bytes = Vec::new();
        reply.encode_for(form, 1, &mut bytes);
        let answer = Frame::decode(bytes.split_off(4).into()).unwrap();
        assert_eq!(answer.remark.unwrap().len(), 32 * 1024);
    }
}
