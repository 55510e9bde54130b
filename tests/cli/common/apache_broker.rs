//! A server that accepts changes in the ways of Apache 5. It is its own name server, and has two
//! queues of 100 messages.

use std::sync::Arc;

use parking_lot::Mutex;
use rmq_protocol::frame::{Frame, Response};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;

use crate::common::scripted::{serve, with_numbers};
use crate::support::requests::field;
use crate::world::{World, assert_ends};

/// The state of the server.
pub struct ApacheBroker {
    /// The offsets of a reset that no consumer has pulled yet. Commits do not change them.
    pub held: [i64; 2],
    pub has_member: bool,
}

impl ApacheBroker {
    fn respond(&mut self, request: &Frame, address: &str) -> Response {
        let broker =
            format!(r#"{{"brokerAddrs":{{0:"{address}"}},"brokerName":"a","cluster":"C"}}"#);
        let queues = r#"{"brokerName":"a","perm":6,"readQueueNums":2,"writeQueueNums":2}"#;
        let offset = |offset| with_numbers(Response::success(), &[("offset", offset)]);
        let queue = field(request, "queueId").map(|id| id as usize);
        match request.request_code() {
            RequestCode::QueryConsumerOffset => offset(self.held[queue.unwrap()]),
            RequestCode::UpdateConsumerOffset
            | RequestCode::UpdateAndCreateTopic
            | RequestCode::UpdateBrokerConfig => Response::success(),
            RequestCode::GetBrokerConfig | RequestCode::GetNamesrvConfig => Response::with_body(
                "syncBrokerMetadataPeriod=5000\nuseServerSideResetOffset=true\nfileReservedTime=72\n",
            ),
            RequestCode::SearchOffsetByTimestamp => offset(50),
            RequestCode::GetMaxOffset => offset(100),
            RequestCode::GetMinOffset => offset(0),
            RequestCode::GetRouteInfoByTopic => Response::with_body(format!(
                r#"{{"brokerDatas":[{broker}],"queueDatas":[{queues}]}}"#
            )),
            RequestCode::GetBrokerClusterInfo => Response::with_body(format!(
                r#"{{"brokerAddrTable":{{"a":{broker}}},"clusterAddrTable":{{"C":["a"]}}}}"#
            )),
            RequestCode::GetConsumerConnectionList if self.has_member => {
                Response::with_body(r#"{"connectionSet":[{"clientId":"app"}]}"#)
            }
            RequestCode::GetConsumerConnectionList => {
                Response::refuse(ResponseCode::ConsumerNotOnline, "")
            }
            RequestCode::InvokeBrokerToResetOffset => {
                match queue {
                    Some(queue) => self.held[queue] = field(request, "offset").unwrap(),
                    None => self.held = [50, 50],
                }
                Response::with_body(
                    r#"{"offsetTable":{{"brokerName":"a","queueId":0,"topic":"Orders"}:0}}"#,
                )
            }
            RequestCode::GetKvListByNamespace => Response::refuse(ResponseCode::QueryNotFound, ""),
            RequestCode::QueryTopicConsumeByWho => {
                Response::with_body(r#"{"groupList":["billing"]}"#)
            }
            _ => Response::refuse(ResponseCode::NoPermission, "not for this account"),
        }
    }
}

/// Runs `line`, checks how it ends, and returns the offsets afterwards.
pub fn run_on_apache(broker: ApacheBroker, line: &str, code: i32, text: &str) -> [i64; 2] {
    let broker = Arc::new(Mutex::new(broker));
    let served = broker.clone();
    let address = serve(move |request, address| served.lock().respond(request, address));
    assert_ends(&World::without_cluster().run(&format!("{line} -n {address}")), code, text);
    broker.lock().held
}

/// A broker on which a reset has moved the offline group to the end of both queues.
pub const SKIPPED_TO_END: ApacheBroker = ApacheBroker { held: [100, 100], has_member: false };
