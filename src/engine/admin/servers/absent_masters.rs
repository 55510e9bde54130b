//! Asks all name servers for brokers or topics, and finds the masters that their responses lack.
//!
//! Name servers of rmq report these masters. Apache's name servers forget a broker that has left,
//! so only a remaining slave or the expected number of masters shows that a master is absent.

use std::collections::BTreeSet;

use futures_util::future::BoxFuture;

use crate::Admin;
use rmq_client::error::{ClientError, Result, unreadable};
use rmq_client::session::merged_responses::{NamesrvResponse, NamesrvResponses};
use rmq_protocol::bodies::absence::{ABSENT_MASTERS, Absence, AbsentMaster, UNKNOWN_MASTER};
use rmq_protocol::bodies::route::ClusterInfo;
use rmq_protocol::frame::Request;
use rmq_protocol::names::BrokerName;
use rmq_protocol::request::codes::RequestCode;

/// The responses of the name servers, with the masters that they lack.
pub(crate) struct ResponsesWithAbsent {
    pub(crate) responses: NamesrvResponses,
    pub(crate) absent: Vec<AbsentMaster>,
    /// Whether all name servers remember the brokers that have left.
    pub(super) remembers_brokers: bool,
    /// The masters that only some of the name servers report as absent. They may be registered with
    /// the others.
    disputed: BTreeSet<BrokerName>,
}

impl Admin {
    /// Sends a request for brokers or topics to all name servers. A master that only some of them
    /// report as absent is not listed if it is registered with another one.
    pub(crate) fn ask_with_absent(
        &self,
        request: Request,
    ) -> BoxFuture<'_, Result<ResponsesWithAbsent>> {
        Box::pin(async move {
            let mut response = self.ask_name_servers(request).await?;
            if response.disputed.is_empty() && self.expected_masters.is_none() {
                return Ok(response);
            }

            // Only the list of all brokers shows which masters are registered.
            let of_all_brokers = match response.responses.request {
                RequestCode::GetBrokerClusterInfo => None,
                _ => Some(
                    self.ask_name_servers(Request::of(RequestCode::GetBrokerClusterInfo)).await?,
                ),
            };
            let broker_list = of_all_brokers.as_ref().unwrap_or(&response);
            let info: ClusterInfo = match broker_list.responses.body() {
                Err(error) if error.is_from_proxy() => {
                    self.warn("a proxy does not show how many masters are registered".to_owned());
                    return Ok(response);
                }
                info => info?,
            };
            let unknown = self.unknown_master(&info, &broker_list.absent);

            let is_registered = |name: &BrokerName| {
                info.broker_addr_table
                    .get(name)
                    .is_some_and(|broker| broker.master_addr().is_some())
            };
            let ResponsesWithAbsent { absent, disputed, .. } = &mut response;
            absent
                .retain(|master| !(disputed.contains(&master.name) && is_registered(&master.name)));
            absent.extend(unknown);
            Ok(response)
        })
    }

    /// A placeholder for the expected masters that are neither registered nor known to be `absent`.
    fn unknown_master(&self, info: &ClusterInfo, absent: &[AbsentMaster]) -> Option<AbsentMaster> {
        let expected = self.expected_masters?;
        let mut names = BTreeSet::from_iter(info.broker_addr_table.keys());
        names.extend(absent.iter().map(|master| &master.name));
        if names.len() >= expected {
            return None;
        }

        let cluster = match Vec::from_iter(info.cluster_addr_table.keys())[..] {
            [only] => only.clone(),
            _ => Default::default(),
        };
        let why = Absence::Forgotten { expected, known: names.len() };
        Some(AbsentMaster { cluster, name: UNKNOWN_MASTER.into(), why, ..AbsentMaster::default() })
    }

    async fn ask_name_servers(&self, mut request: Request) -> Result<ResponsesWithAbsent> {
        request.fields.set(ABSENT_MASTERS, true.to_string());
        let responses = self.session.namesrv.call_all(&request).await?;
        let lists = responses.each.iter().map(|response| absent_in(request.code, response));
        let lists = lists.collect::<Result<Vec<_>>>()?;

        let mut absent: Vec<AbsentMaster> = Vec::new();
        let mut disputed = BTreeSet::new();
        for master in lists.iter().flatten().flatten() {
            if absent.iter().any(|known| known.name == master.name) {
                continue;
            }
            let has_master = |list: &Option<Vec<AbsentMaster>>| {
                list.iter().flatten().any(|other| other.name == master.name)
            };
            if !lists.iter().all(has_master) {
                disputed.insert(master.name.clone());
            }
            absent.push(master.clone());
        }
        let remembers_brokers = lists.iter().all(Option::is_some);
        Ok(ResponsesWithAbsent { responses, absent, remembers_brokers, disputed })
    }
}

/// The masters that one name server reports as absent; `None` if it remembers no brokers.
fn absent_in(
    request: RequestCode,
    NamesrvResponse { address, frame }: &NamesrvResponse,
) -> Result<Option<Vec<AbsentMaster>>> {
    let list = frame.fields().get(ABSENT_MASTERS).map_err(unreadable(request, address))?;
    let Some(list) = list else { return Ok(None) };
    serde_json::from_str(&list).map_err(|error| ClientError::bad_response(request, address, error))
}
