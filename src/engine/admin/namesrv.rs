//! Shows and changes the data of the name servers: key-value configuration, settings, and write
//! permissions of brokers.
//!
//! Changes are sent to all name servers. A key has the value of any name server that has it.

use std::collections::BTreeMap;

use super::Admin;
use super::servers::outcome::{Failure, Outcome};
use super::view::{NamesrvConfigRow, WritePermRow};
use rmq_client::error::{ClientError, Result, none_on, unreadable, unreadable_body};
use rmq_client::session::merged_responses::NamesrvResponse;
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::lists::KvTable;
use rmq_protocol::bodies::topic_config::{PERM_READ, PERM_WRITE};
use rmq_protocol::frame::{Frame, Request};
use rmq_protocol::headers::kv::{
    GetKvConfigResponseHeader, KvConfigKeyHeader, KvNamespaceHeader, PutKvConfigHeader,
};
use rmq_protocol::headers::register::{
    AddWritePermResponseHeader, BrokerNameHeader, ONLY_WIPED, WipeWritePermResponseHeader,
};
use rmq_protocol::names::{BrokerName, TopicName};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_util::properties;

/// Namespace with the numbers of queues of ordered topics (`NamesrvUtil`).
pub const ORDER_TOPIC_CONFIG: &str = rmq_protocol::request::namesrv_access::ORDER_NAMESPACE;

impl Admin {
    /// Stores `value` under `namespace` and `key` on every name server.
    pub async fn kv_put(&self, namespace: &str, key: &str, value: &str) -> Vec<Outcome> {
        let header = PutKvConfigHeader {
            namespace: Some(namespace.to_owned()),
            key: Some(key.to_owned()),
            value: Some(value.to_owned()),
        };
        self.change_name_servers(Request::with_header(RequestCode::PutKvConfig, &header)).await
    }

    /// Deletes `key` in `namespace` on every name server.
    pub async fn kv_delete(&self, namespace: &str, key: &str) -> Vec<Outcome> {
        let header = KvConfigKeyHeader { namespace: namespace.to_owned(), key: key.to_owned() };
        self.change_name_servers(Request::with_header(RequestCode::DeleteKvConfig, &header)).await
    }

    /// Returns the value of `key` in `namespace`, or `None` if there is none.
    pub async fn kv_get(&self, namespace: &str, key: &str) -> Result<Option<String>> {
        let header = KvConfigKeyHeader { namespace: namespace.to_owned(), key: key.to_owned() };
        let request = Request::with_header(RequestCode::GetKvConfig, &header);
        let responses = self.session.namesrv.call_all(&request).await?;
        if responses.all_have_code(ResponseCode::QueryNotFound) {
            return Ok(None);
        }

        let mut values = BTreeMap::new();
        for NamesrvResponse { address, frame } in responses.successes() {
            let reply: GetKvConfigResponseHeader =
                frame.header().map_err(unreadable(request.code, address))?;
            values.insert(address, reply.value);
        }

        let Some((address, value)) = values.pop_first() else { return Err(responses.refusal()) };
        if values.values().any(|other| *other != value) {
            self.warn(format!(
                "the name servers differ in `{key}`; this is the value at {address}"
            ));
        }
        Ok(value)
    }

    /// Like [`Admin::kv_get`], from the name server at `address`.
    #[doc(hidden)]
    pub async fn kv_get_at(
        &self,
        address: &str,
        namespace: &str,
        key: &str,
    ) -> Result<Option<String>> {
        let header = KvConfigKeyHeader { namespace: namespace.to_owned(), key: key.to_owned() };
        let request = Request::with_header(RequestCode::GetKvConfig, &header);
        let Some(response) =
            none_on(ResponseCode::QueryNotFound, self.session.ask(address, None, &request).await)?
        else {
            return Ok(None);
        };
        Ok(response
            .header::<GetKvConfigResponseHeader>()
            .map_err(unreadable(request.code, address))?
            .value)
    }

    /// Returns all keys and values in `namespace` (request code 219).
    pub async fn kv_list(&self, namespace: &str) -> Result<BTreeMap<String, String>> {
        let header = KvNamespaceHeader { namespace: namespace.to_owned() };
        let request = Request::with_header(RequestCode::GetKvListByNamespace, &header);
        match self.body_of_name_servers::<KvTable>(&request).await {
            Ok(table) => Ok(table.table),
            Err(error) if error.response_code() == Some(ResponseCode::QueryNotFound) => {
                Ok(BTreeMap::new())
            }
            Err(error) => Err(error),
        }
    }

    /// Like [`Admin::kv_list`], with a result for each name server.
    pub(crate) async fn kv_list_of_each(
        &self,
        namespace: &str,
    ) -> Vec<Result<BTreeMap<String, String>>> {
        let header = KvNamespaceHeader { namespace: namespace.to_owned() };
        let request = Request::with_header(RequestCode::GetKvListByNamespace, &header);
        let kind = request.code;
        let decode = |(address, response): (String, Result<Frame>)| {
            let Some(response) = none_on(ResponseCode::QueryNotFound, response)? else {
                return Ok(BTreeMap::new());
            };
            Ok(KvTable::decode(response.body()).map_err(unreadable_body(kind, &address))?.table)
        };
        self.ask_each_namesrv(request).await.into_iter().map(decode).collect()
    }

    /// Returns the settings of every name server.
    pub async fn namesrv_configs(&self) -> Vec<NamesrvConfigRow> {
        let request = Request::of(RequestCode::GetNamesrvConfig);
        let responses = self.ask_each_namesrv(request).await;
        responses
            .into_iter()
            .map(|(address, response)| match response {
                Ok(response) => {
                    let text = String::from_utf8_lossy(response.body()).into_owned();
                    let entries = properties::parse(&text).into_iter();
                    let config = entries.map(|entry| (entry.key, entry.value)).collect();
                    NamesrvConfigRow { address, config, error: None }
                }
                Err(error) => {
                    let error = Some(Failure::from(&error));
                    NamesrvConfigRow { address, config: Vec::new(), error }
                }
            })
            .collect()
    }

    /// Sets the keys in `settings` to their values on every name server.
    pub async fn namesrv_config_set(&self, settings: &[(String, String)]) -> Vec<Outcome> {
        let text = properties::to_text(settings);
        self.change_name_servers(Request::of(RequestCode::UpdateNamesrvConfig).with_body(text))
            .await
    }

    /// Removes or restores the write permission of the topics of `broker` on every name server.
    /// Returns how many topics each of them has changed.
    ///
    /// A name server of Apache also opens the topics that the broker has closed. A warning names them.
    pub async fn write_perm(&self, broker: &BrokerName, writable: bool) -> Vec<WritePermRow> {
        let header = BrokerNameHeader { broker_name: broker.clone() };
        let kind = if writable {
            RequestCode::AddWritePermOfBroker
        } else {
            RequestCode::WipeWritePermOfBroker
        };
        let mut request = Request::with_header(kind, &header);
        let wants_only_wiped = writable && !self.is_like_mqadmin;
        // With this field, a name server of rmq opens only the topics that a removal of the
        // permission has closed. Its response repeats the field.
        if wants_only_wiped {
            request.fields.set(ONLY_WIPED, true.to_string());
        }

        let mut rows = Vec::new();
        let mut has_opened_others = false;
        for (address, response) in self.ask_each_namesrv(request).await {
            let changed =
                response.and_then(|response| PermissionChange::of(kind, &response, &address));
            let (topics, error) = match changed {
                Ok(PermissionChange { topics: 0, is_only_wiped: true }) => {
                    self.warn(format!(
                        "{broker} has closed all its topics itself; check its brokerPermission"
                    ));
                    (0, None)
                }
                Ok(PermissionChange { topics, is_only_wiped: true }) => {
                    (topics, self.check_restored_write_perm(&address, broker).await.err())
                }
                Ok(PermissionChange { topics, is_only_wiped: false }) => {
                    has_opened_others |= wants_only_wiped;
                    (topics, self.check_write_perm(&address, broker, writable).await.err())
                }
                Err(error) => (0, Some(Failure::from(&error))),
            };
            rows.push(WritePermRow { address, topics, error });
        }

        if has_opened_others {
            self.warn_of_opened_topics(broker).await;
        }
        rows
    }

    /// Names the topics that `broker` has closed, for a name server that opens them all.
    #[doc(hidden)]
    pub async fn warn_of_opened_topics(&self, broker: &BrokerName) {
        match self.closed_topics(broker).await {
            Ok(topics) if topics.is_empty() => {}
            Ok(topics) => self.warn(format!(
                "this name server also opens the topics that {broker} has closed, until the broker registers \
                 all its topics again: {}",
                topics.join(", ")
            )),
            Err(error) => self.warn(format!(
                "this name server also opens the topics that {broker} has closed, which are unknown: {error}"
            )),
        }
    }

    /// The address of the master of `broker`, or else of one of its slaves.
    async fn first_address_of(&self, broker: &BrokerName) -> Result<String> {
        let view = self.for_auxiliary_query().view().await?.named(broker);
        let address = view.present().into_iter().next().map(|node| node.address);
        address.ok_or_else(|| ClientError::NoBroker { broker: broker.clone() })
    }

    async fn closed_topics(&self, broker: &BrokerName) -> Result<Vec<TopicName>> {
        let address = self.first_address_of(broker).await?;
        let mut topics = self.user_topics(&address, false).await?.topic_config_table;
        let open = PERM_READ | PERM_WRITE;
        topics.retain(|_, settings| settings.perm & open != open);
        Ok(topics.into_keys().collect())
    }

    /// Like [`Admin::check_write_perm`], for a name server that leaves a topic closed if the broker has
    /// closed it.
    async fn check_restored_write_perm(
        &self,
        address: &str,
        broker: &BrokerName,
    ) -> Result<(), Failure> {
        let Err(failure) = self.check_write_perm(address, broker, true).await else {
            return Ok(());
        };
        let topic = TopicName::from(broker.as_str());
        let node = self.first_address_of(broker).await?;
        let topics = self.topic_configs_at(&node, std::slice::from_ref(&topic)).await?;
        if topics.get(&topic).is_some_and(|settings| settings.perm & PERM_WRITE == 0) {
            return Ok(());
        }
        Err(failure)
    }

    /// Reads the permission back from the topic that `broker` has with its own name.
    async fn check_write_perm(
        &self,
        address: &str,
        broker: &BrokerName,
        writable: bool,
    ) -> Result<(), Failure> {
        let route = self.route_at(address, &broker.as_str().into()).await?.unwrap_or_default();
        let mut queues_of_broker =
            route.queue_datas.iter().filter(|queues| queues.broker_name == *broker);
        if queues_of_broker.any(|queues| (queues.perm & PERM_WRITE != 0) != writable) {
            return Err(Failure::because(format!(
                "{address} has accepted the change, but {broker} has the old permission"
            )));
        }
        Ok(())
    }
}

/// The response of a name server to a change of the write permission.
struct PermissionChange {
    topics: i32,
    /// See [`ONLY_WIPED`].
    is_only_wiped: bool,
}

impl PermissionChange {
    fn of(kind: RequestCode, response: &Frame, address: &str) -> Result<Self> {
        let topics = match kind {
            RequestCode::AddWritePermOfBroker => {
                response.header::<AddWritePermResponseHeader>().map(|reply| reply.add_topic_count)
            }
            _ => {
                response.header::<WipeWritePermResponseHeader>().map(|reply| reply.wipe_topic_count)
            }
        };
        Ok(Self {
            topics: topics.map_err(unreadable(kind, address))?,
            is_only_wiped: matches!(response.fields().get(ONLY_WIPED), Ok(Some(_))),
        })
    }
}
