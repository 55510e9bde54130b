//! Defines the rights that a broker with access control requires for each request, in addition to a
//! signature. `docs/internals/rights.md` describes these rights. `all-differences.md` lists the
//! cases in which rmq is stricter than Apache's `PlainAccessValidator` and `Permission`.

use super::codes::RequestCode;
use super::namesrv_access::NamesrvAccess;

/// The rights that a request needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AclRule {
    /// A valid signature is enough.
    Signed,
    /// The account must be an administrator.
    Admin,
    /// The right to publish to the topic. For a retry topic: the right to subscribe as its group.
    Publish,
    /// Like [`AclRule::Publish`], but every account may publish to reply topics.
    Reply,
    /// The right to subscribe to the topic and as the group in these header fields. A field that is
    /// missing in the request requires no right.
    Subscribe {
        /// Header field with the topic.
        topic: Option<&'static str>,
        /// Header field with the group.
        group: Option<&'static str>,
    },
    /// The right to subscribe as every consumer group in the body, and to all topics of these
    /// groups.
    Heartbeat,
    /// The right to subscribe as the group in the body.
    Lock,
    /// The right to subscribe to every topic in the body, and as every group in it.
    Acknowledge,
}

/// Requests that read names, settings, offsets and statistics. Every account may send them, as in
/// Apache: slaves and monitoring depend on it.
pub(super) const OPEN: &[RequestCode] = &[
    RequestCode::QueryConsumerOffset,
    RequestCode::GetAllTopicConfig,
    RequestCode::GetTopicConfig,
    RequestCode::GetBrokerConfig,
    RequestCode::GetBrokerRuntimeInfo,
    RequestCode::SearchOffsetByTimestamp,
    RequestCode::GetMaxOffset,
    RequestCode::GetMinOffset,
    RequestCode::GetEarliestMsgStoreTime,
    RequestCode::GetAllConsumerOffset,
    RequestCode::GetAllDelayOffset,
    RequestCode::CheckClientConfig,
    RequestCode::GetBrokerClusterAclInfo,
    RequestCode::GetAllSubscriptionGroupConfig,
    RequestCode::GetTopicStatsInfo,
    RequestCode::GetConsumerConnectionList,
    RequestCode::GetProducerConnectionList,
    RequestCode::GetConsumeStats,
    RequestCode::QueryTopicConsumeByWho,
    RequestCode::QueryConsumeTimeSpan,
    RequestCode::GetSystemTopicListFromBroker,
    RequestCode::QueryCorrectionOffset,
    RequestCode::ViewBrokerStatsData,
    RequestCode::GetBrokerConsumeStats,
    RequestCode::QueryConsumeQueue,
    RequestCode::GetAllProducerInfo,
    RequestCode::QueryAssignment,
    RequestCode::GetAllReceiveModes,
    RequestCode::GetGroupConfig,
    RequestCode::PollingInfo,
    RequestCode::QueryTopicsByConsumer,
    RequestCode::QuerySubscriptionByConsumer,
    RequestCode::GetReplicationStatus,
    RequestCode::GetTimerCheckpoint,
    RequestCode::GetTimerMetrics,
    RequestCode::SurveyGroups,
    RequestCode::SurveyTopics,
    RequestCode::SurveyGroup,
    RequestCode::SurveyMessage,
    RequestCode::SurveyPolicies,
    RequestCode::SurveySpace,
    RequestCode::SurveyReader,
    RequestCode::SurveyQueues,
    RequestCode::SurveyTraffic,
    RequestCode::SurveyKey,
    RequestCode::SurveyFaults,
    RequestCode::CheckRights,
    // Its handler checks the rights for each event.
    RequestCode::SurveyEvents,
    RequestCode::PreviewPurge,
    RequestCode::GetEpochs,
    RequestCode::GetBrokerLiteInfo,
    RequestCode::GetParentTopicInfo,
    RequestCode::GetLiteTopicInfo,
    RequestCode::GetLiteClientInfo,
    RequestCode::GetLiteGroupInfo,
];

#[doc(hidden)]
impl RequestCode {
    /// Whether the request reads the secrets of accounts, or changes accounts or their white list.
    pub fn is_about_accounts(self) -> bool {
        matches!(
            self,
            Self::UpdateAndCreateAclConfig
                | Self::DeleteAclConfig
                | Self::UpdateGlobalWhiteAddrsConfig
                | Self::GetBrokerClusterAclConfig
        )
    }

    /// Rights that a broker with access control requires for this request. Requests without a rule
    /// are reserved for administrators.
    pub fn acl_rule(self) -> AclRule {
        let subscribe = |topic, group| AclRule::Subscribe { topic, group };
        match self {
            Self::SendMessage | Self::SendMessageV2 | Self::SendBatchMessage => AclRule::Publish,
            Self::SendReplyMessage | Self::SendReplyMessageV2 => AclRule::Reply,
            Self::RecallMessage => AclRule::Publish,
            Self::PullMessage
            | Self::LitePullMessage
            | Self::UpdateConsumerOffset
            | Self::PopMessage
            | Self::PeekMessage
            | Self::Notification
            | Self::AckMessage
            | Self::ChangeInvisibleTime => subscribe(Some("topic"), Some("consumerGroup")),
            Self::InvokeBrokerToResetOffset
            | Self::UnblockQueue
            | Self::InvokeBrokerToGetConsumerStatus => subscribe(Some("topic"), Some("group")),
            Self::QueryMessage => subscribe(Some("topic"), None),
            // The handlers of 33, 36, 37 and 309 also check the right to the topic of the stored
            // message that the request names. The topic is known only after the message has been
            // read.
            Self::ViewMessageById | Self::EndTransaction => AclRule::Signed,
            Self::ConsumerSendMsgBack | Self::AcknowledgeLosses => subscribe(None, Some("group")),
            Self::UnregisterClient
            | Self::GetConsumerListByGroup
            | Self::GetConsumerRunningInfo
            | Self::ConsumeMessageDirectly => subscribe(None, Some("consumerGroup")),
            Self::HeartBeat => AclRule::Heartbeat,
            Self::LockBatchMq | Self::UnlockBatchMq => AclRule::Lock,
            Self::BatchAckMessage => AclRule::Acknowledge,
            // Rejected with code 3. Newer clients use this to find out what the broker supports.
            code if !code.is_known() => AclRule::Signed,
            code if OPEN.contains(&code) => AclRule::Signed,
            code => match code.namesrv_access() {
                Some(NamesrvAccess::Change) | None => AclRule::Admin,
                Some(_) => AclRule::Signed,
            },
        }
    }
}
