//! Findings of an inspection. Each finding describes a problem at one place in the store, and has a
//! severity.

use std::collections::HashMap;
use std::path::{Path, PathBuf};

use serde::Serialize;

use rmq_protocol::message::properties::{property, property_value};
use rmq_protocol::message::record::Record;
use rmq_protocol::names::{PhysicalOffset, QueueId, QueueOffset, TopicName};

/// Maximum number of listed findings per file. More would not help if the whole file is damaged.
const LISTED_OF_A_FILE: u64 = 50;
/// Maximum number of listed findings.
const LISTED: usize = 20_000;

/// How serious a finding is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    /// Needs no action.
    Info,
    /// Repaired by the next start of a broker, or by a command.
    Warning,
    /// Data is lost or wrong.
    Error,
}

/// Which message a finding is about.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct MessagePlace {
    /// The topic.
    pub topic: TopicName,
    /// Id of the queue.
    pub queue_id: QueueId,
    /// Offset in the queue.
    pub queue_offset: QueueOffset,
    /// Offset in the commit log.
    pub physical_offset: PhysicalOffset,
    /// Message id that the producer assigned, or else the offset id; null if the record is lost.
    pub message_id: Option<String>,
}

impl MessagePlace {
    /// Returns the place of `record`, which was read at `at`.
    pub(super) fn of(record: &Record<'_>, at: PhysicalOffset) -> Self {
        let unique = property_value(record.properties, property::UNIQUE_KEY).map(str::to_owned);
        Self {
            topic: TopicName::from(record.topic),
            queue_id: record.queue_id,
            queue_offset: record.queue_offset,
            physical_offset: at,
            message_id: Some(unique.unwrap_or_else(|| record.offset_message_id())),
        }
    }
}

/// One thing that is not as it should be, or worth knowing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Finding {
    /// Severity of the problem.
    pub severity: Severity,
    /// The file or directory.
    pub file: PathBuf,
    /// Position of the problem in the file, in bytes.
    pub offset: Option<u64>,
    /// Description of the problem.
    pub problem: String,
    /// Expected value.
    pub expected: Option<String>,
    /// Value in the file.
    pub found: Option<String>,
    /// The affected message.
    pub message: Option<MessagePlace>,
    /// How to solve the problem.
    pub help: Option<&'static str>,
}

impl Finding {
    /// Creates a finding about the whole `file`.
    pub(super) fn new(severity: Severity, file: &Path, problem: impl Into<String>) -> Self {
        Self {
            severity,
            file: file.to_owned(),
            offset: None,
            problem: problem.into(),
            expected: None,
            found: None,
            message: None,
            help: None,
        }
    }

    /// Sets the byte of the file where the problem starts.
    pub(super) fn at(mut self, offset: u64) -> Self {
        self.offset = Some(offset);
        self
    }

    /// Sets the expected and the found value.
    pub(super) fn expected(mut self, expected: impl ToString, found: impl ToString) -> Self {
        self.expected = Some(expected.to_string());
        self.found = Some(found.to_string());
        self
    }

    /// Sets the affected message.
    pub(super) fn message(mut self, message: Option<MessagePlace>) -> Self {
        self.message = message;
        self
    }

    /// Sets the advice.
    pub(super) fn help(mut self, help: &'static str) -> Self {
        self.help = Some(help);
        self
    }
}

/// Collected findings. Their number is limited, however much is damaged.
#[derive(Default)]
pub(super) struct Findings {
    list: Vec<Finding>,
    of_file: HashMap<PathBuf, u64>,
    left_out: u64,
}

impl Findings {
    /// Adds a finding. Beyond the limits, only counts it.
    pub fn add(&mut self, finding: Finding) {
        let known = self.of_file.entry(finding.file.clone()).or_default();
        *known += 1;
        if *known > LISTED_OF_A_FILE || self.list.len() >= LISTED {
            self.left_out += 1;
            return;
        }
        self.list.push(finding);
    }

    /// Returns the listed findings and the number of those that are not listed.
    pub fn into_parts(self) -> (Vec<Finding>, u64) {
        (self.list, self.left_out)
    }
}
