//! Lists the requests that not every server has, with the releases of Apache RocketMQ that have them.
//!
//! A request without a row is known to all releases from 4.2.0 on, or is sent only to controllers and containers.

use std::fmt;

use super::codes::RequestCode;
use super::ext::FieldList;
use crate::version::version_name;

/// The field with which a client asks a server of rmq for its abilities, in the request for its settings. The
/// response has the same field, with names separated by commas. The commands of version 0.1.4 need these names.
pub const ABILITIES: &str = "rmqAbilities";
/// The broker has the requests with which a retirement moves messages.
pub const RELEASE_MESSAGES: &str = "release-messages";
/// The broker reports what is unread in its light queues.
pub const REPORT_LIGHT_QUEUES: &str = "report-light-queues";
/// The broker delivers a resent dead letter only to the lite group that it names.
pub const RESEND_LITE: &str = "resend-lite";
/// The broker moves the members of a group to the offsets in the body of a reset.
pub const RESET_TO_OFFSETS: &str = "reset-to-offsets";

/// The name server reports the masters that are absent.
pub const REMEMBER_BROKERS: &str = "remember-brokers";

/// Adds the `abilities` of a server to the fields of its response, if the request `is_asking` for them.
pub fn with_abilities(mut fields: FieldList, is_asking: bool, abilities: &[&str]) -> FieldList {
    if is_asking {
        fields.set(ABILITIES, abilities.join(","));
    }
    fields
}

/// A release of Apache RocketMQ, by the version number in the headers of its frames.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Release(pub i32);

impl Release {
    /// The lowest number of a release from 4.1.0 on, which is the number of its snapshot.
    pub const fn new(major: i32, minor: i32, patch: i32) -> Self {
        Self(232 + (major * 10 + minor - 41) * 20 + patch * 2)
    }
}

impl fmt::Display for Release {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match version_name(self.0).strip_prefix('V') {
            Some(name) => f.write_str(&name.trim_end_matches("_SNAPSHOT").replace('_', ".")),
            None => write!(f, "with version number {}", self.0),
        }
    }
}

/// The servers that have a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Availability {
    Everywhere,
    /// This release of Apache has added it.
    Since(Release),
    OnlyRmq,
}

#[doc(hidden)]
impl RequestCode {
    /// Returns which servers have this request.
    pub fn availability(self) -> Availability {
        let since = |major, minor, patch| Availability::Since(Release::new(major, minor, patch));
        match self {
            Self::UpdateAndCreateAclConfig
            | Self::DeleteAclConfig
            | Self::GetBrokerClusterAclInfo
            | Self::UpdateGlobalWhiteAddrsConfig
            | Self::ResumeCheckHalfMessage => since(4, 5, 2),
            Self::GetBrokerClusterAclConfig | Self::SendReplyMessage | Self::SendReplyMessageV2 => {
                since(4, 6, 0)
            }
            // Earlier releases respond to it without the entries.
            Self::QueryConsumeQueue => since(4, 7, 0),
            Self::AddWritePermOfBroker => since(4, 9, 2),
            Self::GetAllProducerInfo | Self::DeleteExpiredCommitLog => since(4, 9, 4),
            Self::GetTimerCheckpoint
            | Self::GetTimerMetrics
            | Self::GetTopicConfig
            | Self::GetGroupConfig
            | Self::UpdateGroupForbidden
            | Self::SetReceiveMode
            | Self::GetAllReceiveModes
            | Self::UpdateStaticTopic
            | Self::GetReplicationStatus
            | Self::GetEpochs => since(5, 0, 0),
            // Resets the flush offset of a master.
            Self::Other(908) => since(5, 0, 0),
            // Cold reads and read-ahead.
            Self::Other(2001..=2004) => since(5, 1, 2),
            Self::UpdateAndCreateTopicList => since(5, 3, 0),
            code if code.is_about_users() => since(5, 3, 0),
            // 354, 355, 200056 and 5001 maintain RocksDB.
            Self::UpdateAndCreateGroupList | Self::Other(354) => since(5, 3, 1),
            Self::RecallMessage | Self::Other(355 | 200_056) => since(5, 3, 2),
            Self::Other(5001) => since(5, 4, 0),
            Self::GetBrokerLiteInfo
            | Self::GetParentTopicInfo
            | Self::GetLiteTopicInfo
            | Self::GetLiteClientInfo
            | Self::GetLiteGroupInfo
            | Self::TriggerLiteDispatch => since(5, 5, 0),
            // rmq uses this range for its own requests.
            code if (51_000..52_000).contains(&code.code()) => Availability::OnlyRmq,
            _ => Availability::Everywhere,
        }
    }

    /// Whether the request shows or changes the users of ACL 2.0 or their policies.
    pub fn is_about_users(self) -> bool {
        (Self::CreateUser.code()..=Self::ListAcls.code()).contains(&self.code())
    }

    /// Whether a proxy needs the field `bname` to forward the request. Sends have it in their header.
    pub fn is_forwarded_by_name(self) -> bool {
        matches!(
            self,
            Self::PullMessage
                | Self::QueryMessage
                | Self::QueryConsumerOffset
                | Self::UpdateConsumerOffset
                | Self::SearchOffsetByTimestamp
                | Self::GetMaxOffset
                | Self::GetMinOffset
                | Self::GetEarliestMsgStoreTime
                | Self::ConsumerSendMsgBack
                | Self::EndTransaction
                | Self::RecallMessage
        )
    }

    /// Advice for a user whose server does not have the request.
    pub fn advice(self) -> String {
        let instead = match self {
            Self::GetBrokerClusterAclConfig => {
                return "read conf/plain_acl.yml on the broker".to_owned();
            }
            code if code.is_about_accounts() || code == Self::GetBrokerClusterAclInfo => {
                return "only Apache RocketMQ 4.5.2 to 5.3.2 has it; on older brokers, edit \
                        conf/plain_acl.yml; on newer ones, use the users of ACL 2.0"
                    .to_owned();
            }
            Self::AddWritePermOfBroker => "; restart the broker instead",
            Self::GetAllProducerInfo => {
                "; `rmq broker producers --group NAME` shows one producer group"
            }
            Self::DeleteExpiredCommitLog => "; set deleteWhen to the current hour instead",
            Self::UpdateAndCreateTopicList | Self::UpdateAndCreateGroupList => {
                "; use `rmq apply` instead"
            }
            Self::UnblockQueue => "; `rmq offset reset` moves a group past a message",
            _ => "",
        };
        match self.availability() {
            Availability::Since(release) => {
                format!("it needs Apache RocketMQ {release} or newer{instead}")
            }
            Availability::OnlyRmq => format!("it needs a current server of rmq{instead}"),
            // Brokers and name servers of all releases have this request, so the server is taken
            // for a proxy.
            Availability::Everywhere if self.is_known() => USE_NAME_SERVER.to_owned(),
            Availability::Everywhere => "send it to a controller or a broker container".to_owned(),
        }
    }
}

pub const USE_NAME_SERVER: &str =
    "a proxy serves only the requests of clients, so give -n the address of a name server";

#[cfg(test)]
mod tests {
    use super::Release;

    #[test]
    fn a_release_includes_its_snapshot() {
        assert_eq!(Release::new(4, 2, 0), Release(252));
        assert_eq!(Release(252).to_string(), "4.2.0");
        assert_eq!(Release(407).to_string(), "4.9.7");
        assert_eq!(Release::new(5, 3, 2).to_string(), "5.3.2");
        assert_eq!(Release(9000).to_string(), "with version number 9000");
    }
}
