//! The tables that show what has happened to a message.

use crate::output::view::{Column, View};
use crate::values::{local_time, or_dash};
use rmq_admin::messages::fate::{StepKind, Verdict};
use rmq_admin::messages::timeline::{SentMessage, Step};
use rmq_admin::view::MessageTrack;

impl View for MessageTrack {
    fn columns() -> Vec<Column<Self>> {
        vec![
            Column::text("GROUP", |t: &Self| t.group.to_string()),
            Column::text("STATE", |t| t.track.name().to_owned()),
            Column::text("REMARK", |t| or_dash(t.remark.as_ref())),
        ]
    }

    fn name(&self) -> String {
        self.group.to_string()
    }
}

impl View for Verdict {
    fn columns() -> Vec<Column<Self>> {
        fn state(verdict: &Verdict) -> &'static str {
            match verdict.state {
                StepKind::Passed => "PASSED",
                StepKind::Failed => "RETRYING",
                StepKind::DeadLetter => "DEAD_LETTER",
                _ => verdict.track.track.name(),
            }
        }
        vec![
            Column::text("GROUP", Self::name),
            Column::text("STATE", |verdict| state(verdict).to_owned()),
            Column::text("REMARK", |verdict| or_dash(verdict.track.remark.as_ref())),
        ]
    }

    fn name(&self) -> String {
        self.track.name()
    }
}

impl View for Step {
    const SPARE: &'static [&'static str] = &["ADDRESS"];

    fn columns() -> Vec<Column<Self>> {
        vec![
            Column::text("TIME", |s: &Self| or_dash(s.time.map(local_time))),
            Column::text("STEP", Self::name),
            Column::text("GROUP", |s| or_dash(s.group.as_ref())),
            Column::number("RETRIES", |s| or_dash(s.attempts)),
            Column::text("ADDRESS", |s| or_dash(s.host.as_ref())),
            Column::text("MESSAGE", |s| {
                or_dash(s.message.as_ref().map(label).or_else(|| rejection(s)))
            }),
        ]
    }

    fn name(&self) -> String {
        let name = match self.step {
            StepKind::Sent => "sent",
            StepKind::Delayed => "delayed",
            StepKind::Prepared => "transaction begun",
            StepKind::Stored => "stored",
            StepKind::Failed => "failed",
            StepKind::Retried => "retried",
            StepKind::DeadLetter => "dead letter",
            StepKind::Handled => "resent or discarded",
            StepKind::Consumed => "consumed",
            StepKind::Passed => "consumed or filtered",
            StepKind::Filtered => "filtered",
            StepKind::Pending => "not consumed yet",
            StepKind::Recalled => "recalled",
            StepKind::Skipped => "skipped",
            StepKind::Stranded => "stranded",
            StepKind::Broadcast => "broadcast",
            StepKind::Unknown => "unknown",
        };
        name.to_owned()
    }
}

fn rejection(step: &Step) -> Option<String> {
    let tense = if step.step == StepKind::Filtered { "its" } else { "its present" };
    Some(format!("{tense} filter `{}` rejects the tag", step.rejecting_filter.as_ref()?))
}

fn label(SentMessage { msg_id, topic, tag }: &SentMessage) -> String {
    match tag {
        Some(tag) => format!("{msg_id} in {topic}, tag {tag}"),
        None => format!("{msg_id} in {topic}"),
    }
}
