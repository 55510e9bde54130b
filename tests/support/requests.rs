//! Builds frequent requests, and reads their answers. A queue is a topic with a number.

use rmq_protocol::frame::{Frame, Request};
use rmq_protocol::message::received::{ReceivedMessage, decode_records};
use rmq_protocol::request::codes::RequestCode;

/// Builds a request from fields such as `topic=T,queueId=0`.
pub fn request(code: RequestCode, fields: &str) -> Request {
    let mut request = Request::of(code);
    for (name, value) in fields.split(',').map(|field| field.split_once('=').unwrap()) {
        request.fields.set(name.to_owned(), value);
    }
    request
}

pub fn field(answer: &Frame, name: &'static str) -> Option<i64> {
    answer.fields().get(name).ok()??.parse().ok()
}

/// Creates a topic with two queues.
pub fn create_topic(name: &str) -> Request {
    let rest = "readQueueNums=2,writeQueueNums=2,perm=6,topicFilterType=SINGLE_TAG,order=false";
    request(RequestCode::UpdateAndCreateTopic, &format!("topic={name},defaultTopic=TBW102,{rest}"))
}

/// Creates a group that retries a message once.
pub fn create_group(name: &str) -> Request {
    Request::of(RequestCode::UpdateAndCreateSubscriptionGroup)
        .with_body(format!(r#"{{"groupName":"{name}","retryMaxTimes":1}}"#))
}

/// Sends a message that has `number` as its id, flag and time of birth.
pub fn send((topic, id): (&str, i32), number: usize, body: String) -> Request {
    let fields = format!(
        "producerGroup=P,topic={topic},queueId={id},defaultTopic=TBW102,defaultTopicQueueNums=1,\
         sysFlag=0,flag={number},bornTimestamp={number},\
         properties=TAGS\u{1}tag\u{2}UNIQ_KEY\u{1}{number}\u{2}"
    );
    request(RequestCode::SendMessage, &fields).with_body(body)
}

/// Subscribes to the tag of [`send`], so that the broker relies on the tags in its consume queue.
pub fn pull(group: &str, (topic, id): (&str, i32), offset: i64) -> Request {
    let fields = format!(
        "consumerGroup={group},topic={topic},queueId={id},queueOffset={offset},maxMsgNums=32,\
         sysFlag=4,commitOffset=0,suspendTimeoutMillis=0,subscription=tag,subVersion=0"
    );
    request(RequestCode::PullMessage, &fields)
}

/// The offset at which a consumer continues, and the messages. `None` if the pull has failed.
pub fn pulled(answer: &Frame) -> Option<(i64, Vec<ReceivedMessage>)> {
    let next =
        field(answer, "nextBeginOffset").filter(|_| [0, 19, 20, 21].contains(&answer.code))?;
    Some((next, decode_records(answer.body_bytes()).0))
}

pub fn commit(group: &str, (topic, id): (&str, i32), offset: i64) -> Request {
    let fields = format!("consumerGroup={group},topic={topic},queueId={id},commitOffset={offset}");
    request(RequestCode::UpdateConsumerOffset, &fields)
}

/// Asks for a committed offset, which is the field `offset` of the answer.
pub fn committed(group: &str, (topic, id): (&str, i32)) -> Request {
    let fields = format!("consumerGroup={group},topic={topic},queueId={id}");
    request(RequestCode::QueryConsumerOffset, &fields)
}

/// Changes the policies of `owner`, such as `topic T`.
pub fn set_policy(owner: &str, changes: &str) -> Request {
    let (kind, name) = owner.split_once(' ').unwrap();
    let mut request = request(51_131.into(), &format!("ownerKind={kind},owner={name}"));
    request.fields.set("attributes", changes);
    request
}

pub fn purge(fields: &str) -> Request {
    request(51_129.into(), fields)
}
