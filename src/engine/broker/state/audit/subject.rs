//! Selects the requests that the audit log records, and the parts of them that it copies.
//!
//! Only the fields listed here are copied from a request: others can contain secrets.

use serde_json::{Map, Value};

use rmq_protocol::bodies::events::{shortened, shown_setting};
use rmq_protocol::frame::Frame;
use rmq_protocol::request::codes::RequestCode;
use rmq_util::properties;

/// Maximum number of names from a body.
const MAX_NAMES: usize = 20;

/// The fields of a request that are copied into the audit log.
const AUDITED_FIELDS: &str = "topic topicName topicList group groupName groupNameList consumerGroup srcGroup destGroup queueId offset \
    commitOffset timestamp readQueueNums writeQueueNums perm readable mode msgId accessKey admin topicPerms groupPerms \
    globalWhiteAddrs username userType subject resource commitOrRollback transfereeId add remove lost ownerKind owner attributes timeMs";

/// Whether only operators send this request, and it changes something.
pub fn is_change(code: RequestCode) -> bool {
    use RequestCode as R;
    matches!(
        code,
        R::UpdateAndCreateTopic
            | R::UpdateAndCreateTopicList
            | R::DeleteTopicInBroker
            | R::UpdateStaticTopic
            | R::DeleteTopicList
            | R::UpdateAndCreateSubscriptionGroup
            | R::UpdateAndCreateGroupList
            | R::DeleteSubscriptionGroup
            | R::DeleteGroupList
            | R::UpdateGroupForbidden
            | R::SetReceiveMode
            | R::InvokeBrokerToResetOffset
            | R::CloneGroupOffset
            | R::AcknowledgeLosses
            | R::UnblockQueue
            | R::PurgeTopic
            | R::SetPolicy
            | R::AddTopics
            | R::ReleaseMessages
            | R::UpdateBrokerConfig
            | R::CleanExpiredConsumeQueue
            | R::CleanUnusedTopic
            | R::DeleteExpiredCommitLog
            | R::SkipDamaged
            | R::ResumeCheckHalfMessage
            | R::UpdateAndCreateAclConfig
            | R::DeleteAclConfig
            | R::UpdateGlobalWhiteAddrsConfig
            | R::CreateUser
            | R::UpdateUser
            | R::DeleteUser
            | R::CreateAcl
            | R::UpdateAcl
            | R::DeleteAcl
            | R::TransferLeader
            | R::ChangeGroupMembers
            | R::ChangeFaults
            | R::FastForward
    )
}

fn text(value: &str) -> Value {
    shortened(value).into()
}

/// Describes what `request` changes: its audited fields, and the names in its body.
pub(super) fn subject(request: &Frame) -> Map<String, Value> {
    let field = |name: &str| Some((name.to_owned(), text(&request.fields().get(name).ok()??)));
    let mut subject: Map<_, _> = AUDITED_FIELDS.split(' ').filter_map(field).collect();

    let body = String::from_utf8_lossy(&request.body()[..request.body().len().min(1 << 20)]);
    let mut names = Vec::new();
    if request.request_code() == RequestCode::UpdateBrokerConfig {
        names.extend(properties::parse(&body).iter().take(MAX_NAMES).map(|setting| {
            text(&format!("{}={}", setting.key, shown_setting(&setting.key, &setting.value)))
        }));
    } else if let Ok(body) = serde_json::from_str(&body) {
        add_names(&body, false, &mut names);
    }
    if !names.is_empty() {
        subject.insert("names".to_owned(), names.into());
    }
    subject
}

fn add_names(value: &Value, is_audited: bool, names: &mut Vec<Value>) {
    match value {
        _ if names.len() >= MAX_NAMES => {}
        Value::String(name) if is_audited => names.push(text(name)),
        Value::Array(items) => {
            for item in items {
                add_names(item, is_audited, names);
            }
        }
        Value::Object(fields) => {
            for (key, value) in fields {
                add_names(value, AUDITED_FIELDS.split(' ').any(|field| field == key), names);
            }
        }
        _ => {}
    }
}
