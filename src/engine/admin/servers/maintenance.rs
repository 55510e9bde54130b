//! Requests of RocketMQ 5 that maintain single brokers: replication, cold reads, RocksDB and broker
//! containers.

use serde_json::Value;

use super::BrokerAt;
use super::outcome::Outcome;
use crate::Admin;
use rmq_client::error::{ClientError, Result};
use rmq_protocol::bodies::five::replication::ReplicationStatus;
use rmq_protocol::bodies::five::reports::QueueCheck;
use rmq_protocol::bodies::json::fastjson::read;
use rmq_protocol::frame::Request;
use rmq_protocol::headers::five::{CheckQueuesHeader, RemoveBrokerHeader};
use rmq_protocol::request::codes::RequestCode;
use rmq_util::properties;

/// A change of a broker whose response has no content.
pub enum Maintenance<'m> {
    /// Starts a broker in a broker container. The path is that of its configuration file there.
    AddBroker(&'m str),
    /// Stops a broker in a broker container.
    RemoveBroker(RemoveBrokerHeader),
    /// Tells a slave that acts as master up to where its master had flushed.
    ResetMasterFlushOffset(i64),
    /// Limits the bytes that a group reads from outside the page cache.
    LimitColdReads { group: &'m str, bytes: i64 },
    /// Removes this limit of a group.
    UnlimitColdReads(&'m str),
    /// Writes tables from RocksDB into JSON files. Their names are separated by semicolons.
    ExportTables(&'m str),
    /// Moves the state of POP consumers from RocksDB to the commit log.
    ExportPopRecords,
    /// Keeps new timer messages in RocksDB (`R`) or in files (`F`).
    SwitchTimerEngine(&'m str),
}

impl Maintenance<'_> {
    fn request(&self) -> Request {
        let bare = |code| Request::of(RequestCode::from(code));
        match self {
            Self::AddBroker(path) => with_field(bare(902), "configPath", path),
            Self::RemoveBroker(header) => Request::with_header(RequestCode::from(903), header),
            Self::ResetMasterFlushOffset(offset) => {
                with_field(bare(908), "masterFlushOffset", offset)
            }
            Self::LimitColdReads { group, bytes } => {
                bare(2001).with_body(properties::line(group, &bytes.to_string()))
            }
            Self::UnlimitColdReads(group) => bare(2002).with_body((*group).to_owned()),
            Self::ExportTables(tables) => with_field(bare(355), "configType", tables),
            Self::ExportPopRecords => bare(200_056),
            Self::SwitchTimerEngine(engine) => with_field(bare(5001), "E_T", engine),
        }
    }
}

/// Adds a header field to `request`.
pub(crate) fn with_field(mut request: Request, key: &'static str, value: impl ToString) -> Request {
    request.fields.set(key, value.to_string());
    request
}

#[doc(hidden)]
impl Admin {
    /// Makes `change` on each of `brokers`.
    pub async fn maintain(&self, brokers: &[BrokerAt], change: &Maintenance<'_>) -> Vec<Outcome> {
        self.change_each(brokers, change.request()).await
    }

    /// Makes `change` on the server at `address`.
    pub async fn maintain_at(&self, address: &str, change: &Maintenance<'_>) -> Result<()> {
        self.session().ask(address, None, &change.request()).await.map(drop)
    }

    /// Returns the state of the replication at the broker at `address`.
    pub async fn replication_at(&self, address: &str) -> Result<ReplicationStatus> {
        let request = Request::of(RequestCode::GetReplicationStatus);
        self.body_of(address, None, &request, self.timeout()).await
    }

    /// Returns the limits for cold reads and their use (request code 2003), if the broker has any.
    pub async fn cold_reads_at(&self, address: &str) -> Result<Option<Value>> {
        let code = RequestCode::from(2003);
        let response = self.session().ask(address, None, &Request::of(code)).await?;
        let body = Some(response.body()).filter(|body| !body.is_empty());
        body.map(read).transpose().map_err(|error| ClientError::bad_response(code, address, error))
    }

    /// Switches the read-ahead in the commit log on (`0`) or off (`1`). Returns the broker's remark.
    pub async fn set_read_ahead(&self, address: &str, mode: &str) -> Result<Option<String>> {
        let request = with_field(Request::of(RequestCode::from(2004)), "READ_AHEAD_MODE", mode);
        let response = self.session().ask(address, None, &request).await?;
        Ok(response.remark.as_deref().map(str::to_owned))
    }

    /// Makes a broker compare its consume queues in RocksDB with those in files (request code 354). The
    /// broker writes the result into its log.
    pub async fn check_rocksdb_queues(
        &self,
        address: &str,
        header: &CheckQueuesHeader,
    ) -> Result<()> {
        let request = Request::with_header(RequestCode::from(354), header);
        let check: QueueCheck = self.body_of(address, None, &request, self.timeout()).await?;
        if !check.is_error() {
            return Ok(());
        }
        let problem = format!("{address} cannot check its queues: {}", check.check_result);
        Err(ClientError::ClusterState { problem })
    }
}
