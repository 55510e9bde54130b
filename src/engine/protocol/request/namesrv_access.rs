//! Sorts the requests of name servers by what their senders learn or change.

use super::codes::RequestCode;

/// The keys of this namespace are the ordered topics.
pub const ORDER_NAMESPACE: &str = "ORDER_TOPIC_CONFIG";

/// What a request to a name server gives its sender.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NamesrvAccess {
    /// The addresses of brokers, which every client needs before it can show an account.
    Route,
    /// The settings and the state of the name server.
    Read,
    /// The names of all topics.
    List,
    /// A change of routes or settings, or of the time for which a broker counts as alive.
    Change,
}

#[doc(hidden)]
impl RequestCode {
    /// `None` if name servers do not handle the request. A new request counts as a change.
    pub fn namesrv_access(self) -> Option<NamesrvAccess> {
        Some(match self {
            _ if !self.is_for_name_servers() => return None,
            Self::GetRouteInfoByTopic | Self::GetBrokerClusterInfo => NamesrvAccess::Route,
            Self::GetKvConfig
            | Self::GetNamesrvConfig
            | Self::GetBrokerMemberGroup
            | Self::SurveyNamesrv => NamesrvAccess::Read,
            Self::GetAllTopicListFromNameserver
            | Self::GetTopicsByCluster
            | Self::GetSystemTopicListFromNs
            | Self::GetUnitTopicList
            | Self::GetHasUnitSubTopicList
            | Self::GetHasUnitSubUnUnitTopicList
            | Self::SurveyRouteFaults
            | Self::GetKvListByNamespace => NamesrvAccess::List,
            _ => NamesrvAccess::Change,
        })
    }
}
