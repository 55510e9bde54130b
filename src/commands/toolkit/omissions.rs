//! Collects what a backup, a restore or a mirror could not do, for the exit code "partly done".

use std::collections::BTreeSet;

use rmq_admin::toolkit::copy::catalog::Unsettled;
use rmq_admin::toolkit::copy::offsets::Carried;
use rmq_admin::toolkit::copy::retries::RetryQueue;
use rmq_cli::error::{CommandError, CommandResult, Kind};
use rmq_cli::invocation::Cli;
use rmq_protocol::names::{TopicName, is_group_topic};

/// Prints a note about messages that were deleted on purpose. They do not count as omissions.
pub(super) fn note_purged(cli: &Cli, count: u64) {
    if count > 0 {
        cli.out.note(&format!(
            "Messages that a retention or a purge took before they were read: {count}"
        ));
    }
}

/// Something that was left out, with its cause and a fix.
struct Omission {
    what: String,
    cause: &'static str,
    hint: &'static str,
}

/// The omissions of one command, without duplicates.
#[derive(Default)]
pub(super) struct Omissions(Vec<Omission>);

impl Omissions {
    pub(super) fn add(&mut self, what: String, cause: &'static str, hint: &'static str) {
        if !self.0.iter().any(|known| known.what == what) {
            self.0.push(Omission { what, cause, hint });
        }
    }

    fn count(&mut self, what: &str, count: u64, cause: &'static str, hint: &'static str) {
        if count > 0 {
            self.add(format!("{what}: {count}"), cause, hint);
        }
    }

    pub(super) fn too_late(&mut self, count: u64) {
        self.count(
            "delayed messages that were not copied",
            count,
            "they are due later than the longest delay of the target",
            "run the command again nearer to their time, or allow longer delays in the target",
        );
    }

    pub(super) fn disorder(&mut self, parents: &BTreeSet<TopicName>) {
        for parent in parents {
            self.add(
                format!("lite topics of {parent} are restored out of order"),
                "their messages are in several queues, and an earlier version has written the backup",
                "create the backup with this version, and restore it into a new topic",
            );
        }
    }

    /// Adds the retry and dead-letter topics of groups that consume a renamed topic.
    pub(super) fn left_out(&mut self, topics: &BTreeSet<TopicName>) {
        for topic in topics {
            self.add(
                format!("{topic} is left out"),
                "its group keeps its name, and would take these messages for those of the old topic",
                "--rename-group restores them for another group",
            );
        }
    }

    pub(super) fn stranded_retries(&mut self, queues: &[RetryQueue]) {
        for RetryQueue { group, queue, consumed } in queues {
            let broker = &queue.broker_name;
            self.add(
                format!("retries of {group} are on {broker}, which lacks their topic {consumed}"),
                "gRPC and POP consumers receive retries only from the brokers of the topic",
                "if the group has such consumers, add the topic to that broker with `rmq topic create`",
            );
        }
    }

    pub(super) fn expired(&mut self, count: u64) {
        self.count(
            "messages that expired before they were read",
            count,
            "the source has deleted them; all other messages were copied",
            "copy more often, or raise fileReservedTime in the source",
        );
    }

    pub(super) fn unsettled(&mut self, unsettled: &Unsettled) {
        if unsettled.hides_transactions {
            self.count(
                "recent transactions that are left out if they are still open",
                unsettled.transactions.unsigned_abs(),
                "only an administrator can read their decisions, and not from Apache before 4.7",
                "stop their producers, and run the command again after the broker has checked them, \
                 usually within a minute",
            );
        } else {
            self.count(
                "open transactions that are left out",
                unsettled.transactions.unsigned_abs(),
                "their producers have not decided them yet",
                "run the command again when they are decided; `rmq transaction list` shows them",
            );
        }
        self.count(
            "unacknowledged messages that count as consumed",
            unsettled.unacknowledged.unsigned_abs(),
            "Apache 5 moves the offset of a group when it delivers a message",
            "stop the consumers, wait for the invisible time, and run the command again",
        );
        self.count(
            "unread messages in removed queues that are left out",
            unsettled.in_removed_queues.unsigned_abs(),
            "their topic has got fewer queues",
            "raise --read-queues with `rmq topic update`, and run the command again",
        );
        for broker in &unsettled.with_light_queues {
            self.add(
                format!("the light queues of {broker} are left out, with their offsets"),
                "their messages are copied only as those of their topics",
                "keep the source until its clients have read their light queues",
            );
        }
        for broker in &unsettled.with_lite_progress {
            self.add(
                format!("the progress in single lite topics on {broker} is left out"),
                "a lite group will receive all messages after its oldest unfinished one again",
                "let the lite groups finish their messages, and run the command again",
            );
        }
        for what in &unsettled.hidden {
            self.add(
                format!("the {what} are left out"),
                "the broker keeps them in RocksDB, where no request can read them",
                "keep the source until it has none",
            );
        }
    }

    /// A group that is not behind may have consumed since an earlier restore, so it causes only a warning.
    pub(super) fn running_groups(&mut self, cli: &Cli, carried: &Carried) {
        const CAUSE: &str = "it has members";
        const HINT: &str = "stop them and run the command again";
        for group in &carried.online {
            let what = format!("the offsets of {group} were not set");
            if carried.left_behind.contains(group) {
                self.add(what, CAUSE, HINT);
            } else {
                cli.out.warn(&format!("{what}, because {CAUSE}; {HINT}"));
            }
        }
    }

    /// Adds the messages that groups will receive again. Repeats are accepted if the command `appends`,
    /// and in retry and dead-letter topics. The comparison warns about those.
    pub(super) fn repeats(&mut self, carried: &Carried, appends: bool) {
        if appends {
            return;
        }
        for ((group, topic), count) in &carried.repeats {
            if !is_group_topic(topic) {
                self.add(
                    format!("messages of {topic} that group {group} will receive again: {count}"),
                    "in the target, they follow a message that the group has not consumed",
                    "move the group past that message and run the command again; --append accepts the repeats",
                );
            }
        }
    }

    /// Fails with the error of `check`, or else with the last omission. Warns of all others.
    pub(super) fn end(mut self, cli: &Cli, check: CommandResult) -> CommandResult {
        let last = if check.is_ok() { self.0.pop() } else { None };
        for Omission { what, cause, .. } in &self.0 {
            cli.out.warn(&format!("{what} ({cause})"));
        }

        match last {
            Some(Omission { what, cause, hint }) => {
                Err(CommandError::new(Kind::Partial, what).because(cause).hint(hint))
            }
            None => check,
        }
    }
}
