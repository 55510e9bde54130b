//! The request of SyncLiteSubscription, which the library does not export.

use rmq_protocol::grpc::shared::Resource;

use super::grpc_client::resource;

#[derive(Clone, Copy, Debug)]
pub enum Action {
    Add,
    Remove,
    Replace,
}

#[derive(Clone, Copy, PartialEq, prost::Oneof)]
pub enum Start {
    /// 1 for the first message, 2 for the end.
    #[prost(int32, tag = "1")]
    Policy(i32),
    #[prost(int64, tag = "2")]
    Offset(i64),
    #[prost(int64, tag = "3")]
    Back(i64),
    #[prost(int64, tag = "4")]
    Time(i64),
}

#[derive(Clone, PartialEq, prost::Message)]
struct OffsetOption {
    #[prost(oneof = "Start", tags = "1, 2, 3, 4")]
    start: Option<Start>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct Synchronization {
    #[prost(int32, tag = "1")]
    action: i32,
    #[prost(message, optional, tag = "2")]
    topic: Option<Resource>,
    #[prost(message, optional, tag = "3")]
    group: Option<Resource>,
    #[prost(string, repeated, tag = "4")]
    names: Vec<String>,
    #[prost(message, optional, tag = "6")]
    option: Option<OffsetOption>,
}

impl Synchronization {
    pub fn new(
        parent: &str,
        group: &str,
        action: Action,
        names: &[&str],
        start: Option<Start>,
    ) -> Self {
        Self {
            action: action as i32,
            topic: resource(parent),
            group: resource(group),
            names: names.iter().map(|name| (*name).to_owned()).collect(),
            option: start.map(|start| OffsetOption { start: Some(start) }),
        }
    }
}
