//! Reads and changes the faults of servers that are meant for tests, and fast-forwards their brokers.

use std::time::Duration;

use crate::Admin;
use crate::servers::BrokerAt;
use crate::servers::outcome::{Failure, Outcome};
use rmq_client::error::{Result, none_if_unsupported};
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::faults::{FastForwarded, Fault, FaultChange, FaultList};
use rmq_protocol::frame::Request;
use rmq_protocol::headers::rmq_only::FastForwardHeader;
use rmq_protocol::request::codes::RequestCode;
use rmq_util::tasks::join_all;

/// Shortest timeout of a fast-forward, which stores each waiting message again.
const FAST_FORWARD_TIMEOUT: Duration = Duration::from_mins(2);

/// A broker or a name server.
#[derive(Clone, Debug)]
pub enum FaultHost {
    Broker(BrokerAt),
    /// With its address.
    NameServer(String),
}

impl FaultHost {
    pub fn address(&self) -> &str {
        match self {
            Self::Broker(broker) => &broker.address,
            Self::NameServer(address) => address,
        }
    }

    /// `namesrv`, the name of a master, or `NAME:ID` for another broker.
    pub fn name(&self) -> String {
        match self {
            Self::Broker(broker) if broker.name.is_empty() => broker.address.clone(),
            Self::Broker(broker) if broker.is_master() => broker.name.to_string(),
            Self::Broker(broker) => format!("{}:{}", broker.name, broker.id),
            Self::NameServer(_) => "namesrv".to_owned(),
        }
    }
}

#[doc(hidden)]
impl Admin {
    /// The faults of each of `hosts` that responds. The others become gaps. A server of Apache allows no faults.
    pub async fn faults_on(&self, hosts: Vec<FaultHost>) -> Result<Vec<(FaultHost, FaultList)>> {
        let responses = join_all(hosts.iter().map(|host| self.faults_of(host))).await;
        // The responses of name servers must not turn the failure of all brokers into a gap.
        let (brokers, name_servers): (Vec<_>, Vec<_>) = hosts
            .into_iter()
            .zip(responses)
            .partition(|(host, _)| matches!(host, FaultHost::Broker(_)));
        let mut lists = Vec::new();
        for servers in [brokers, name_servers] {
            let (hosts, responses): (Vec<_>, Vec<_>) = servers.into_iter().unzip();
            let responding = self.responding_brokers(&hosts, responses)?;
            lists.extend(responding.into_iter().map(|(host, list)| (host.clone(), list)));
        }
        Ok(lists)
    }

    async fn faults_of(&self, host: &FaultHost) -> Result<FaultList> {
        let request = Request::of(match host {
            FaultHost::Broker(_) => RequestCode::SurveyFaults,
            FaultHost::NameServer(_) => RequestCode::SurveyRouteFaults,
        });
        let list = self.body_of(host.address(), None, &request, self.timeout()).await;
        none_if_unsupported(list).map(Option::unwrap_or_default)
    }

    /// Makes `change` on `host`, and reads it back.
    pub async fn change_faults(&self, host: &FaultHost, change: &FaultChange) -> Outcome {
        let (code, server) = match host {
            FaultHost::Broker(broker) => (RequestCode::ChangeFaults, broker.clone()),
            FaultHost::NameServer(address) => {
                (RequestCode::ChangeRouteFaults, BrokerAt::at(address))
            }
        };
        let request = Request::of(code).with_body(change.encode());
        let is_made = |list: &FaultList| {
            let has = |fault: &Fault| list.faults.iter().any(|state| state.fault == *fault);
            match change {
                FaultChange::Add(fault) => has(fault),
                FaultChange::Clear(faults) => list.are_allowed && !faults.iter().any(has),
            }
        };
        let changing = async {
            self.session
                .ask_within(&server.address, server.named(), &request, self.timeout())
                .await?;
            self.faults_of(host).await
        };
        server.outcome(match changing.await {
            Ok(list) if is_made(&list) => None,
            Ok(_) => Some(Failure::because("the server has accepted the change, but not made it")),
            Err(error) => Some(error.into()),
        })
    }

    /// Advances what waits on `master` by `time`. The request is sent once: a second one would advance it again.
    pub async fn fast_forward(&self, master: &BrokerAt, time: Duration) -> Result<FastForwarded> {
        let header =
            FastForwardHeader { time_ms: i64::try_from(time.as_millis()).unwrap_or(i64::MAX) };
        let request = Request::with_header(RequestCode::FastForward, &header);
        let timeout = self.timeout().max(FAST_FORWARD_TIMEOUT);
        self.body_of(&master.address, master.named(), &request, timeout).await
    }
}
