//! The rights that a user needs for each request.
//!
//! They are those of Apache 5.5.1 if `strictAuthorization` is on. Otherwise every user may send the requests
//! in [`strict_rule`], as with Apache 5.5.0.

use super::policy::{Actions, Kind, Need};
use crate::acl::needs::{Fields, topic_behind};
use rmq_protocol::bodies::groups::assignment::{QueryAssignmentBody, ReceiveModeBody};
use rmq_protocol::bodies::groups::batch_ack::BatchAckBody;
use rmq_protocol::bodies::groups::heartbeat::{CheckClientBody, HeartbeatData};
use rmq_protocol::bodies::groups::lock_batch::LockBatchBody;
use rmq_protocol::bodies::groups::subscription_group::{GroupConfigList, SubscriptionGroupConfig};
use rmq_protocol::bodies::lists::{GroupsToDelete, TopicList};
use rmq_protocol::bodies::topic_config::TopicConfigList;
use rmq_protocol::bodies::{Body, BodyError};
use rmq_protocol::frame::Frame;
use rmq_protocol::headers::messages::send::SendMessageHeader;
use rmq_protocol::name_rules::is_reply_topic;
use rmq_protocol::names::RETRY_TOPIC_PREFIX;
use rmq_protocol::request::acl_rule::AclRule;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::namesrv_access::{NamesrvAccess, ORDER_NAMESPACE};

const PUB: Actions = Actions::PUB;
const SUB: Actions = Actions::SUB;
const GET: Actions = Actions::GET;
const LIST: Actions = Actions::LIST;
const CREATE: Actions = Actions::CREATE;
const UPDATE: Actions = Actions::UPDATE;
const DELETE: Actions = Actions::DELETE;

/// Where a request names the resources for which it needs a right.
#[derive(Clone, Copy)]
enum Location {
    /// In a header field. A missing field needs no right, if the request has another one.
    Field(Kind, &'static str),
    /// In a header field, separated by this character.
    List(Kind, &'static str, char),
    Body,
    /// Nowhere: it is about all resources of a kind.
    All(Kind),
    /// Nowhere: it is about the cluster.
    Cluster,
    /// As the destination of a message.
    Destination,
}

const TOPIC: Location = Location::Field(Kind::Topic, "topic");
const PARENT: Location = Location::Field(Kind::Topic, "parentTopic");
const GROUP: Location = Location::Field(Kind::Group, "group");
const CONSUMER: Location = Location::Field(Kind::Group, "consumerGroup");

/// The rule that Apache 5.5.0 has for a request: the actions, one of which the user must be
/// allowed, and where the request names its resources. `None` if Apache has no rule.
fn apache_rule(code: RequestCode) -> Option<(Actions, &'static [Location])> {
    use RequestCode as R;
    Some(match code {
        R::SendMessage | R::SendMessageV2 | R::SendBatchMessage => (PUB, &[Location::Destination]),
        R::RecallMessage | R::EndTransaction => (PUB, &[TOPIC]),
        R::PullMessage | R::PopMessage | R::PeekMessage | R::Notification => {
            (SUB, &[TOPIC, CONSUMER])
        }
        R::AckMessage | R::ChangeInvisibleTime | R::ConsumeMessageDirectly => {
            (SUB, &[CONSUMER, TOPIC])
        }
        R::HeartBeat | R::LockBatchMq | R::UnlockBatchMq => (SUB, &[Location::Body]),
        R::ConsumerSendMsgBack => (SUB, &[GROUP]),
        R::UnregisterClient => (SUB, &[CONSUMER]),
        R::QueryMessage => (SUB.or(GET), &[TOPIC]),
        R::QueryConsumerOffset => (SUB.or(GET), &[TOPIC, CONSUMER]),
        R::GetConsumerListByGroup => (SUB.or(GET), &[CONSUMER]),
        R::UpdateConsumerOffset => (SUB.or(UPDATE), &[TOPIC, CONSUMER]),
        // A proxy forwards this request to a broker for authorization.
        R::GetRouteInfoByTopic => (PUB.or(SUB).or(GET), &[TOPIC]),
        R::UpdateAndCreateTopic | R::UpdateStaticTopic => (CREATE, &[TOPIC]),
        R::DeleteTopicInBroker => (DELETE, &[TOPIC]),
        R::DeleteSubscriptionGroup => (DELETE, &[Location::Field(Kind::Group, "groupName")]),
        R::InvokeBrokerToResetOffset | R::UpdateGroupForbidden => (UPDATE, &[GROUP, TOPIC]),
        R::CloneGroupOffset => (UPDATE, &[Location::Field(Kind::Group, "destGroup"), TOPIC]),
        R::ResumeCheckHalfMessage => (UPDATE, &[TOPIC]),
        R::SearchOffsetByTimestamp | R::GetMaxOffset | R::GetMinOffset => (GET, &[TOPIC]),
        R::GetEarliestMsgStoreTime | R::ViewMessageById | R::GetTopicConfig => (GET, &[TOPIC]),
        R::GetTopicStatsInfo | R::QueryTopicConsumeByWho => (GET, &[TOPIC]),
        R::GetConsumerConnectionList | R::GetConsumerRunningInfo => (GET, &[CONSUMER]),
        R::QueryTopicsByConsumer | R::GetGroupConfig => (GET, &[GROUP]),
        R::InvokeBrokerToGetConsumerStatus | R::QueryConsumeTimeSpan => (GET, &[TOPIC, GROUP]),
        R::QuerySubscriptionByConsumer => (GET, &[GROUP, TOPIC]),
        R::QueryConsumeQueue | R::PollingInfo => (GET, &[TOPIC, CONSUMER]),
        R::GetConsumeStats => {
            (GET, &[CONSUMER, TOPIC, Location::List(Kind::Topic, "topicList", ';')])
        }
        R::QueryCorrectionOffset => {
            const FILTER: Location = Location::List(Kind::Group, "filterGroups", ',');
            (GET, &[FILTER, Location::Field(Kind::Group, "compareGroup"), TOPIC])
        }
        R::GetProducerConnectionList | R::GetAllProducerInfo => (GET, &[Location::Cluster]),
        R::ViewBrokerStatsData | R::GetBrokerConsumeStats => (GET, &[Location::Cluster]),
        R::SurveyFaults => (GET, &[Location::Cluster]),
        R::GetUser | R::ListUsers | R::GetAcl | R::ListAcls => (GET, &[Location::Cluster]),
        R::CreateUser | R::UpdateUser | R::DeleteUser => (UPDATE, &[Location::Cluster]),
        R::CreateAcl | R::UpdateAcl | R::DeleteAcl => (UPDATE, &[Location::Cluster]),
        _ => return None,
    })
}

/// The rule for a request that needs a right only with `strictAuthorization`.
fn strict_rule(code: RequestCode) -> Option<(Actions, &'static [Location])> {
    use RequestCode as R;
    Some(match code {
        R::GetAllTopicConfig | R::GetTimerMetrics | R::GetSystemTopicListFromBroker => {
            (LIST, &[Location::All(Kind::Topic)])
        }
        R::GetAllSubscriptionGroupConfig => (LIST, &[Location::All(Kind::Group)]),
        R::GetAllReceiveModes => (LIST, &[Location::All(Kind::Topic), Location::All(Kind::Group)]),
        R::GetBrokerConfig
        | R::GetBrokerRuntimeInfo
        | R::GetAllConsumerOffset
        | R::GetAllDelayOffset
        | R::GetTimerCheckpoint
        | R::GetReplicationStatus
        | R::GetBrokerClusterAclInfo => (GET, &[Location::Cluster]),
        R::CheckClientConfig | R::QueryAssignment => (SUB, &[Location::Body]),
        _ if code.namesrv_access() == Some(NamesrvAccess::List) => {
            (LIST, &[Location::All(Kind::Topic)])
        }
        _ => return None,
    })
}

/// Whether the response covers the whole broker, and not only the topics and groups that the request names.
pub(in crate::acl) fn is_about_others(code: RequestCode) -> bool {
    matches!(
        code,
        RequestCode::SurveyGroups
            | RequestCode::SurveyTopics
            | RequestCode::SurveyPolicies
            | RequestCode::SurveySpace
            | RequestCode::SurveyQueues
            | RequestCode::SurveyTraffic
            | RequestCode::SurveyKey
            | RequestCode::GetEpochs
            | RequestCode::GetBrokerLiteInfo
    ) || matches!(
        strict_rule(code).or_else(|| apache_rule(code)),
        Some((_, [Location::All(_) | Location::Cluster, ..]))
    )
}

/// The rule for any other request.
fn fallback_rule(code: RequestCode) -> (Actions, &'static [Location]) {
    use RequestCode as R;
    match code {
        R::LitePullMessage => (SUB, &[TOPIC, CONSUMER]),
        R::PurgeTopic | R::DeleteTopicInNamesrv => (DELETE, &[TOPIC]),
        R::PreviewPurge => (GET.or(DELETE), &[TOPIC]),
        R::GetEpochs | R::GetBrokerLiteInfo => (GET.or(UPDATE), &[Location::Cluster]),
        R::GetParentTopicInfo => (GET, &[TOPIC]),
        R::GetLiteTopicInfo => (GET, &[PARENT]),
        R::GetLiteClientInfo | R::GetLiteGroupInfo => (GET, &[GROUP, PARENT]),
        R::SurveyGroups
        | R::SurveyTopics
        | R::SurveyPolicies
        | R::SurveySpace
        | R::SurveyQueues
        | R::SurveyTraffic
        | R::SurveyKey => (GET, &[Location::Cluster]),
        R::SurveyGroup => (GET, &[CONSUMER]),
        R::SurveyMessage | R::SurveyReader => (GET, &[GROUP, TOPIC]),
        R::AcknowledgeLosses => (UPDATE, &[GROUP]),
        R::UnblockQueue => (UPDATE, &[GROUP, TOPIC]),
        R::BatchAckMessage => (SUB, &[Location::Body]),
        R::SendReplyMessage | R::SendReplyMessageV2 => (PUB, &[Location::Destination]),
        R::UpdateAndCreateTopicList => (CREATE, &[Location::Body]),
        R::DeleteTopicList | R::DeleteGroupList => (DELETE, &[Location::Body]),
        R::UpdateAndCreateSubscriptionGroup | R::UpdateAndCreateGroupList | R::SetReceiveMode => {
            (CREATE.or(UPDATE), &[Location::Body])
        }
        // Without locations, no right is checked, so the action has no effect.
        _ if code.acl_rule() == AclRule::Signed => (GET, &[]),
        _ => (UPDATE, &[Location::Cluster]),
    }
}

/// Whether the right to update the cluster replaces the right to read the topics and groups of a request.
fn is_open_to_operators(code: RequestCode) -> bool {
    use RequestCode as R;
    matches!(
        code,
        R::SurveyReader
            | R::GetParentTopicInfo
            | R::GetLiteTopicInfo
            | R::GetLiteClientInfo
            | R::GetLiteGroupInfo
    )
}

/// Whether clients send this request without its names. Any other request without a name is about all topics
/// or groups. A producer has no consumer group, and in the other cases the handler checks the message's topic.
fn may_name_nothing(code: RequestCode) -> bool {
    use RequestCode as R;
    matches!(code, R::UnregisterClient | R::EndTransaction | R::ViewMessageById)
}

/// Calls `check` with each right that `request` needs on a broker of `cluster`. Also fails if the header
/// or the body cannot be decoded.
pub(in crate::acl) fn for_each_need(
    request: &Frame,
    fields: &Fields<'_>,
    cluster: &str,
    is_strict: bool,
    check: &dyn Fn(Need<'_>) -> Result<(), String>,
) -> Result<(), String> {
    let code = request.request_code();
    let rule = match apache_rule(code) {
        None if is_strict => strict_rule(code),
        rule => rule,
    };
    let (actions, locations) = rule.unwrap_or_else(|| fallback_rule(code));

    if is_open_to_operators(code) && check(Need::new(Kind::Cluster, cluster, UPDATE)).is_ok() {
        return Ok(());
    }

    // Consumers request these offsets to find their start offset, so the right to subscribe is enough.
    let is_for_start =
        matches!(code, RequestCode::SearchOffsetByTimestamp | RequestCode::GetMaxOffset);
    let check_name = |kind, name: &str| match check(Need::new(kind, name, actions)) {
        Err(_) if is_for_start && check(Need::new(kind, name, SUB)).is_ok() => Ok(()),
        decision => decision,
    };
    let field =
        |name: &str| fields.get(name).map(|value| &**value).filter(|value| !value.is_empty());

    // With a topic, this request covers only that topic.
    if code == RequestCode::SurveySpace
        && field("topic").is_some_and(|topic| check_name(Kind::Topic, topic).is_ok())
    {
        return Ok(());
    }

    // The name servers keep the order of a topic under its name, and it is a part of that topic.
    let is_about_order = field("namespace") == Some(ORDER_NAMESPACE);
    let on_topic =
        |actions| field("key").is_some_and(|key| check(Need::topic(key, actions)).is_ok());
    match code {
        RequestCode::PutKvConfig if is_about_order && on_topic(CREATE) => return Ok(()),
        RequestCode::DeleteKvConfig if is_about_order && on_topic(CREATE.or(DELETE)) => {
            return Ok(());
        }
        _ => {}
    }

    let is_missing = |it: &Location| match *it {
        Location::Field(_, name) | Location::List(_, name, _) => field(name).is_none(),
        _ => false,
    };
    if let [Location::Field(kind, _) | Location::List(kind, ..), ..] = *locations
        && is_strict
        && !may_name_nothing(code)
        && locations.iter().all(is_missing)
    {
        return check_name(kind, "*");
    }

    locations.iter().try_for_each(|location| match *location {
        Location::Field(Kind::Topic, name) => {
            let topic = topic_behind(request, field(name), field("consumerGroup"));
            topic.or(field(name)).map_or(Ok(()), |topic| check_name(Kind::Topic, topic))
        }
        Location::Field(kind, name) => field(name).map_or(Ok(()), |name| check_name(kind, name)),
        Location::List(kind, name, separator) => {
            let names = field(name).unwrap_or_default().split(separator);
            names.filter(|name| !name.is_empty()).try_for_each(|name| check_name(kind, name))
        }
        Location::Body => {
            let names =
                resources_in_body(code, request.body()).map_err(|error| error.to_string())?;
            names.iter().try_for_each(|(kind, name)| check_name(*kind, name))
        }
        Location::All(kind) => check_name(kind, "*"),
        Location::Cluster => check_name(Kind::Cluster, cluster),
        Location::Destination => {
            // Each field has a long and a short name, so the header is decoded like in the handler.
            let header: SendMessageHeader<'_> = request.header().map_err(|e| e.to_string())?;
            // A reply to the reply topic needs no right. Consumers publish to the retry topic of
            // their group when they cannot send a message back, so the right to subscribe covers
            // that topic.
            match &*header.topic {
                topic if code.acl_rule() == AclRule::Reply && is_reply_topic(topic) => Ok(()),
                topic if topic.starts_with(RETRY_TOPIC_PREFIX) => check(Need::topic(topic, SUB)),
                topic => check(Need::topic(topic, PUB)),
            }
        }
    })
}

/// The topics and groups in the body of a request.
fn resources_in_body(code: RequestCode, body: &[u8]) -> Result<Vec<(Kind, String)>, BodyError> {
    let topic = |name: &str| (Kind::Topic, name.to_owned());
    let group = |name: &str| (Kind::Group, name.to_owned());
    let mut names = Vec::new();
    match code {
        RequestCode::HeartBeat => {
            for consumer in HeartbeatData::decode(body)?.consumer_data_set {
                names.push(group(&consumer.group_name));
                names.extend(consumer.subscription_data_set.iter().map(|data| topic(&data.topic)));
            }
        }
        RequestCode::LockBatchMq | RequestCode::UnlockBatchMq => {
            let lock = LockBatchBody::decode(body)?;
            names.push(group(&lock.consumer_group));
            names.extend(lock.mq_set.iter().map(|queue| topic(&queue.topic)));
        }
        RequestCode::BatchAckMessage => {
            let acks = BatchAckBody::decode(body)?.acks;
            names.extend(acks.iter().flat_map(|ack| [topic(&ack.topic), group(&ack.group)]));
        }
        RequestCode::UpdateAndCreateTopicList => {
            let topics = TopicConfigList::decode(body)?.topic_config_list;
            names.extend(topics.iter().map(|settings| topic(&settings.topic_name)));
        }
        RequestCode::UpdateAndCreateGroupList => {
            let groups = GroupConfigList::decode(body)?.group_config_list;
            names.extend(groups.iter().map(|settings| group(&settings.group_name)));
        }
        RequestCode::DeleteTopicList => {
            names.extend(TopicList::decode(body)?.topic_list.iter().map(|name| topic(name)))
        }
        RequestCode::DeleteGroupList => names
            .extend(GroupsToDelete::decode(body)?.group_name_list.iter().map(|name| group(name))),
        RequestCode::QueryAssignment => {
            let request = QueryAssignmentBody::decode(body)?;
            names.extend([topic(&request.topic), group(&request.consumer_group)]);
        }
        RequestCode::CheckClientConfig => {
            let request = CheckClientBody::decode(body)?;
            names.extend([topic(&request.subscription_data.topic), group(&request.group)]);
        }
        RequestCode::SetReceiveMode => {
            names.push(group(&ReceiveModeBody::decode(body)?.consumer_group));
        }
        // UPDATE_AND_CREATE_SUBSCRIPTIONGROUP, the only other request with `Location::Body`.
        _ => names.push(group(&SubscriptionGroupConfig::decode(body)?.group_name)),
    }
    Ok(names)
}
