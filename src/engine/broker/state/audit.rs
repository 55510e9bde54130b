//! Records who has changed the broker and who was refused, as JSON lines in the folder `audit` of the store.
//!
//! Each kind has its own files of a bounded size, so a flood of refusals displaces no change. Only the fields
//! listed here are copied from a request: others can contain secrets.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use serde_json::{Map, Value, json};

use rmq_protocol::frame::Frame;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_protocol::request::signature::{ACCESS_KEY, BROWSER};
use rmq_remoting::connection::Connection;
use rmq_store::AUDIT_DIR;
use rmq_util::platform;
use rmq_util::{properties, text_file};

/// Size at which a file is replaced.
const FILE_LEN: u64 = 4 << 20;
/// Maximum number of changes that wait for their response, and of lines that wait for the disk.
const MAX_WAITING: usize = 4096;
/// Maximum number of refusals that are written in a [`PERIOD`].
const MAX_REFUSALS: usize = 100;
const PERIOD: Duration = Duration::from_secs(10);
/// Maximum number of characters of a value, and of names from a body.
const MAX_TEXT_LEN: usize = 256;
const MAX_NAMES: usize = 20;

/// The fields of a request that are copied into the audit log.
const AUDITED_FIELDS: &str = "topic topicName topicList group groupName groupNameList consumerGroup srcGroup destGroup queueId offset \
    commitOffset timestamp readQueueNums writeQueueNums perm readable mode msgId accessKey admin topicPerms groupPerms \
    globalWhiteAddrs username userType subject resource transfereeId add remove lost ownerKind owner attributes";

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
    )
}

/// Lines that wait for the disk.
#[derive(Default)]
struct Backlog {
    lines: Vec<Value>,
    left_out: u64,
}

/// The period in which refusals are counted.
struct RefusalPeriod {
    start: Instant,
    refusals: usize,
}

pub struct Audit {
    folder: PathBuf,
    runtime: tokio::runtime::Handle,
    /// Changes that have no response yet, by connection and number of the request.
    begun: Mutex<HashMap<(u64, i32), Value>>,
    changes: Mutex<Backlog>,
    refusals: Mutex<Backlog>,
    period: Mutex<RefusalPeriod>,
    writing: Mutex<()>,
}

impl Audit {
    /// Call it on a runtime.
    pub fn new(root: &Path) -> Arc<Self> {
        Arc::new(Self {
            folder: root.join(AUDIT_DIR),
            runtime: tokio::runtime::Handle::current(),
            begun: Mutex::default(),
            changes: Mutex::default(),
            refusals: Mutex::default(),
            period: Mutex::new(RefusalPeriod { start: Instant::now(), refusals: 0 }),
            writing: Mutex::default(),
        })
    }

    /// Records a change, which is written with its response.
    pub fn begin(self: &Arc<Self>, connection: &Connection, request: &Frame, has_accounts: bool) {
        // Without access control, anybody can name any account, so the name is left out.
        let field =
            |name| if has_accounts { request.fields().get(name).ok().flatten() } else { None };
        // The result stays `UNKNOWN` unless `answered` replaces it.
        let mut line = line(
            request.request_code().name(),
            field(ACCESS_KEY).as_deref(),
            connection.peer(),
            "UNKNOWN",
        );
        line["subject"] = subject(request).into();
        // A console names the address of the browser for which it sends the request.
        if let Some(browser) = field(BROWSER) {
            line["browser"] = shortened(&browser);
        }

        // A change is written without a result if its request number is reused, or if too many
        // changes wait.
        let mut begun = self.begun.lock();
        let mut without_result =
            Vec::from_iter(begun.insert((connection.id(), request.opaque), line));
        if begun.len() > MAX_WAITING {
            without_result.extend(begun.drain().map(|(_, line)| line));
        }
        for line in without_result {
            self.add(&self.changes, line);
        }
    }

    pub fn answered(self: &Arc<Self>, connection: u64, request: &Frame, code: ResponseCode) {
        let begun = self.begun.lock().remove(&(connection, request.opaque));
        if let Some(mut line) = begun {
            line["result"] = code.name().into();
            self.add(&self.changes, line);
        }
    }

    /// Records that access control has refused `request`. `account` is the name that the client has
    /// claimed.
    pub fn refused(
        self: &Arc<Self>,
        request: &str,
        account: Option<&str>,
        peer: SocketAddr,
        reason: &str,
    ) {
        let mut period = self.period.lock();
        if period.start.elapsed() >= PERIOD {
            *period = RefusalPeriod { start: Instant::now(), refusals: 0 };
        }
        period.refusals += 1;
        if period.refusals > MAX_REFUSALS {
            self.refusals.lock().left_out += 1;
            return;
        }

        let mut line = line(request, account, peer, "REFUSED");
        line["reason"] = shortened(reason);
        self.add(&self.refusals, line);
    }

    fn add(self: &Arc<Self>, backlog: &Mutex<Backlog>, line: Value) {
        let mut backlog = backlog.lock();
        if backlog.lines.len() >= MAX_WAITING {
            backlog.left_out += 1;
        } else {
            backlog.lines.push(line);
        }
        if backlog.lines.len() == 1 {
            let this = self.clone();
            self.runtime.spawn_blocking(move || this.write());
        }
    }

    /// Writes the lines that wait. Blocks.
    pub fn write(&self) {
        let _writing = self.writing.lock();
        for (name, backlog) in
            [("changes.jsonl", &self.changes), ("refusals.jsonl", &self.refusals)]
        {
            let Backlog { mut lines, left_out } = std::mem::take(&mut *backlog.lock());
            let count = lines.len() as u64 + left_out;
            if count == 0 {
                continue;
            }
            if left_out > 0 {
                lines.push(json!({ "time": time_now(), "leftOut": left_out }));
            }

            let text: String = lines.iter().map(|line| line.to_string() + "\n").collect();
            // If the folder is missing afterwards, the next step fails.
            drop(platform::closed_folder_builder().create(&self.folder));
            if let Err(error) =
                text_file::append_rotating(&self.folder.join(name), text.as_bytes(), FILE_LEN)
            {
                tracing::warn!(%error, name, count, "lines of the audit log are not written");
                backlog.lock().left_out += count;
            }
        }
    }
}

fn time_now() -> String {
    format!("{:.3}", jiff::Timestamp::now())
}

fn line(request: &str, account: Option<&str>, peer: SocketAddr, result: &str) -> Value {
    json!({ "time": time_now(), "request": shortened(request), "account": account.map(shortened), "address": peer, "result": result })
}

fn shortened(text: &str) -> Value {
    text.chars().take(MAX_TEXT_LEN).collect::<String>().into()
}

/// Describes what `request` changes: its audited fields, and the names in its body.
fn subject(request: &Frame) -> Map<String, Value> {
    let field = |name: &str| Some((name.to_owned(), shortened(&request.fields().get(name).ok()??)));
    let mut subject: Map<_, _> = AUDITED_FIELDS.split(' ').filter_map(field).collect();

    let body = String::from_utf8_lossy(&request.body()[..request.body().len().min(1 << 20)]);
    let mut names = Vec::new();
    if request.request_code() == RequestCode::UpdateBrokerConfig {
        names.extend(properties::parse(&body).iter().take(MAX_NAMES).map(|setting| {
            // Only numbers and booleans are copied, because other values can be secrets.
            let is_plain = !setting.key.starts_with("tls.")
                && (setting.value.parse::<i64>().is_ok() || setting.value.parse::<bool>().is_ok());
            shortened(&format!("{}={}", setting.key, if is_plain { &setting.value } else { "..." }))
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
        Value::String(name) if is_audited => names.push(shortened(name)),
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
