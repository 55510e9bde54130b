//! Tests admin operations when only some of the servers answer.

use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use rmq_admin::Admin;
use rmq_admin::servers::Target;
use rmq_admin::topics::change::TopicSpec;
use rmq_client::error::ClientError;
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::lists::KvTable;
use rmq_protocol::bodies::topic_config::{TopicConfig, TopicConfigTable};
use rmq_protocol::frame::Response;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;

use crate::client::fake::{ClosedPort, Fake, config, field, route};

/// Starts a name server that knows brokers `a` and `b` of cluster `C` and answers like 4.9.7.
async fn name_server(a: String, b: String) -> Fake {
    let is_deleted = AtomicBool::new(false);
    Fake::start(move |request| {
        Some(match request.request_code() {
            RequestCode::GetBrokerClusterInfo => Response::with_body(format!(
                "{{\"brokerAddrTable\":{{\"a\":{{\"brokerAddrs\":{{0:\"{a}\"}},\"brokerName\":\"a\",\
                 \"cluster\":\"C\"}},\"b\":{{\"brokerAddrs\":{{0:\"{b}\"}},\"brokerName\":\"b\",\
                 \"cluster\":\"C\"}}}},\"clusterAddrTable\":{{\"C\":[\"b\",\"a\"]}}}}"
            )),
            RequestCode::DeleteTopicInNamesrv => {
                is_deleted.store(true, Ordering::SeqCst);
                Response::success()
            }
            RequestCode::GetRouteInfoByTopic if is_deleted.load(Ordering::SeqCst) => {
                Response::refuse(ResponseCode::TopicNotExist, "no route")
            }
            RequestCode::GetRouteInfoByTopic => {
                let brokers = [("a", a.clone()), ("b", b.clone())];
                Response::with_body(route(&brokers, 8).encode())
            }
            _ => Response::success(),
        })
    })
    .await
}

async fn broker() -> Fake {
    let topics = Mutex::new(TopicConfigTable::default());
    Fake::start(move |request| {
        Some(match request.request_code() {
            RequestCode::UpdateAndCreateTopic => {
                topics.lock().topic_config_table.insert("T".into(), TopicConfig::new("T", 8));
                Response::success()
            }
            RequestCode::GetAllTopicConfig => Response::with_body(topics.lock().encode()),
            RequestCode::GetBrokerRuntimeInfo => {
                let table = [
                    ("brokerVersionDesc", "V4_9_7"),
                    ("putTps", "7046.57 10.0 1.0"),
                    ("getTransferedTps", "0.5 "),
                    ("sendThreadPoolQueueSize", "3"),
                    ("commitLogDiskRatio", "0.16"),
                    ("msgPutTotalTodayMorning", "10"),
                    ("msgPutTotalTodayNow", "610859"),
                ];
                let table = table.map(|(k, v)| (k.to_owned(), v.to_owned())).into();
                Response::with_body(KvTable { table }.encode())
            }
            RequestCode::GetTopicStatsInfo => Response::with_body(
                "{\"offsetTable\":{{\"brokerName\":\"a\",\"queueId\":3,\"topic\":\"T\"}:\
                 {\"lastUpdateTimestamp\":0,\"maxOffset\":7,\"minOffset\":2}}}",
            ),
            _ => Response::success(),
        })
    })
    .await
}

#[tokio::test]
async fn an_unreachable_broker_is_a_row_with_its_error() {
    let a = broker().await;
    let b = ClosedPort::new();
    let namesrv = name_server(a.address(), b.address()).await;
    let admin = Admin::with_config(config(&[namesrv.address()]));
    let rows = admin.cluster_list().await.unwrap();
    let names: Vec<&str> = rows.iter().map(|row| row.broker_name.as_str()).collect();
    assert_eq!(names, ["a", "b"]);
    let load = rows[0].load.as_ref().unwrap();
    assert_eq!((load.in_tps, load.out_tps), (Some(7046.57), Some(0.5)));
    assert_eq!((load.send_queue_size, load.in_total_today), (Some(3), Some(610_849)));
    assert_eq!(load.pull_queue_size, None, "not in the table");
    let failure = rows[1].error.as_ref().unwrap();
    assert!(failure.unreachable && failure.message.contains(&b.address()), "{failure:?}");
    let json = serde_json::to_value(&rows).unwrap();
    assert_eq!(json[0]["load"]["inTotalToday"], 610_849);
    assert_eq!(json[1]["load"], serde_json::Value::Null);
}

#[tokio::test]
async fn a_topic_created_on_one_of_two_brokers_has_a_row_for_each() {
    let a = broker().await;
    let b = Fake::start(|_| Some(Response::refuse(ResponseCode::SystemError, "scripted"))).await;
    let namesrv = name_server(a.address(), b.address()).await;
    let admin = Admin::with_config(config(&[namesrv.address()]));
    let spec = TopicSpec::new("T");
    let made = admin.topic_create(&spec, &Target::Cluster("C".into())).await.unwrap();
    let done: Vec<bool> = made.brokers.iter().map(|outcome| outcome.is_done()).collect();
    assert_eq!((done, made.in_route), (vec![true, false], true));
    assert_eq!(made.brokers[1].error.as_ref().unwrap().code, Some(1));
    let request = &a.seen(RequestCode::UpdateAndCreateTopic)[0];
    for (name, expected) in [
        ("topic", "T"),
        ("defaultTopic", "TBW102"),
        ("readQueueNums", "8"),
        ("writeQueueNums", "8"),
        ("perm", "6"),
        ("topicFilterType", "SINGLE_TAG"),
        ("topicSysFlag", "0"),
        ("order", "false"),
    ] {
        assert_eq!(field(request, name), expected, "{name}");
    }
    let error = admin.topic_create(&spec, &Target::Cluster("D".into())).await.unwrap_err();
    assert!(matches!(&error, ClientError::NoCluster { known, .. } if known == &["C"]), "{error}");
}

#[tokio::test]
async fn deleting_asks_masters_and_every_name_server() {
    let a = broker().await;
    let b = broker().await;
    let first = name_server(a.address(), b.address()).await;
    let second = name_server(a.address(), b.address()).await;
    let dead = ClosedPort::new();
    let addresses = [first.address(), second.address(), dead.address()];
    let admin = Admin::with_config(config(&addresses));
    let deleted = admin.topic_delete(&"T".into(), Some(&"C".into())).await.unwrap();
    assert!(deleted.brokers.iter().all(|outcome| outcome.is_done()));
    let failed: Vec<&str> = deleted
        .name_servers
        .iter()
        .filter(|outcome| !outcome.is_done())
        .map(|outcome| outcome.address.as_str())
        .collect();
    assert_eq!(failed, [dead.address()]);
    for namesrv in [&first, &second] {
        let request = &namesrv.seen(RequestCode::DeleteTopicInNamesrv)[0];
        assert_eq!(
            (field(request, "topic"), field(request, "clusterName")),
            ("T".into(), "C".into())
        );
    }
    for broker in [&a, &b] {
        assert_eq!(broker.seen(RequestCode::DeleteTopicInBroker).len(), 1);
    }
}

#[tokio::test]
async fn the_status_of_a_topic_contains_the_brokers_that_answered() {
    let a = broker().await;
    let b = ClosedPort::new();
    let namesrv = name_server(a.address(), b.address()).await;
    let admin = Admin::with_config(config(&[namesrv.address()]));
    let status = admin.topic_status(&"T".into()).await.unwrap();
    assert_eq!(status.queues.len(), 1);
    assert_eq!((status.queues[0].queue_id.0, status.queues[0].max_offset.0), (3, 7));
    assert_eq!(status.queues[0].last_updated, None);
    assert_eq!(status.failures[0].broker_name.as_deref(), Some("b"));
}

#[tokio::test]
async fn no_name_server_is_an_error() {
    let dead = ClosedPort::new();
    let error = Admin::with_config(config(&[dead.address()])).cluster_list().await.unwrap_err();
    assert!(matches!(error, ClientError::NoNameServer { .. }) && error.is_unreachable());
}

#[tokio::test]
async fn a_search_finds_the_group_of_a_pop_retry_topic_once() {
    let namesrv = Fake::start(|request| {
        Some(match request.request_code() {
            RequestCode::GetAllTopicListFromNameserver => {
                Response::with_body(r#"{"topicList":["%RETRY%shop","%RETRY%shop+Orders"]}"#)
            }
            _ => Response::with_body(r#"{"brokerAddrTable":{},"clusterAddrTable":{}}"#),
        })
    })
    .await;
    let admin = Admin::with_config(config(&[namesrv.address()]));
    let (found, _) = admin.find("shop").await.unwrap();
    let groups: Vec<_> = found.iter().map(|hit| hit.found.group.as_deref()).collect();
    assert_eq!(groups, [Some("shop")]);
}

#[tokio::test]
async fn health_compares_the_disk_with_the_limit_of_each_broker() {
    let with_disk = |used: &'static str, settings: &'static str| {
        Fake::start(move |request| {
            Some(match request.request_code() {
                RequestCode::GetBrokerConfig => Response::with_body(settings),
                _ => {
                    let table = [("commitLogDiskRatio".to_owned(), used.to_owned())].into();
                    Response::with_body(KvTable { table }.encode())
                }
            })
        })
    };
    for (used, settings, is_full) in [
        ("0.92", "", true),
        ("0.92", "diskSpaceWarningLevelRatio=95", false),
        ("0.82", "diskSpaceWarningLevelRatio=80", true),
    ] {
        let broker = with_disk(used, settings).await;
        let namesrv = name_server(broker.address(), broker.address()).await;
        let admin = Admin::with_config(config(&[namesrv.address()]));
        let brokers = admin.brokers_of(&Target::Cluster("C".into())).await.unwrap();
        let problem = admin.health_of(brokers).await.remove(0).problem;
        let says_full = problem.as_ref().is_some_and(|text| text.starts_with("its disk is"));
        assert_eq!(says_full, is_full, "{used} {settings}: {problem:?}");
    }
}

#[tokio::test]
async fn a_slave_that_has_stopped_replicating_is_unhealthy_without_a_lag() {
    let broker = Fake::start(|_| {
        let figures = [("commitLogMaxOffset", "100"), ("replicationStopped", "true")];
        let table = figures.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
        Some(Response::with_body(KvTable { table }.encode()))
    })
    .await;
    let namesrv = name_server(broker.address(), broker.address()).await;
    let admin = Admin::with_config(config(&[namesrv.address()]));
    let master = admin.brokers_of(&Target::Cluster("C".into())).await.unwrap().remove(0);
    let mut slave = master.clone();
    slave.id = 1;

    let slave = admin.health_of(vec![master, slave]).await.remove(1);

    assert_eq!(slave.behind_bytes, Some(0));
    assert!(slave.problem.is_some_and(|text| text.starts_with("it has stopped replicating")));
}
