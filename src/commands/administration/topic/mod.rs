//! `rmq topic`: show and change the topics of a cluster.

pub mod clusters;
pub mod create;
pub mod delete;
pub mod describe;
pub mod list;
pub mod order;
pub mod perm;
pub mod purge;
pub mod retention;
pub mod route;
mod settings;
pub(crate) mod several;
pub mod sizes;
pub mod status;
pub(crate) mod unread;
pub mod update;

use rmq_admin::topics::stranded::Stranding;
use rmq_cli::error::CommandResult;
use rmq_cli::invocation::Cli;
use rmq_cli::views::topics::perm_text;
use rmq_protocol::bodies::route::QueueData;
use rmq_protocol::bodies::topic_config::{PERM_READ, PERM_WRITE};

/// Warns of messages that would be stranded or overtaken. Outside a preview, asks for a confirmation.
pub(crate) fn confirm_stranding(
    cli: &Cli,
    stranding: &Stranding,
    is_preview: bool,
) -> CommandResult {
    let Stranding { risks, losses, left_behind, .. } = stranding;
    risks.iter().chain(losses).chain(left_behind).for_each(|text| cli.out.warn(text));
    for topic in &stranding.reordered {
        cli.out.warn(&format!("message groups of {topic} move to other queues, where new messages can overtake unconsumed ones; to keep their order, stop the producers until `rmq group lag` shows no lag"));
    }
    if is_preview {
        Ok(())
    } else if !losses.is_empty() {
        cli.confirm("Remove the queues with these messages?")
    } else if !left_behind.is_empty() {
        cli.confirm("Move these clients into their namespace, without these messages?")
    } else if !stranding.reordered.is_empty() {
        cli.confirm("Move these message groups?")
    } else {
        Ok(())
    }
}

/// Parses a permission: `rw`, `r`, `w`, or Apache's numbers 6, 4 and 2.
fn parse_perm(text: &str) -> Result<i32, String> {
    match text.to_ascii_lowercase().as_str() {
        "rw" | "6" => Ok(PERM_READ | PERM_WRITE),
        "r" | "4" => Ok(PERM_READ),
        "w" | "2" => Ok(PERM_WRITE),
        _ => Err("expected rw, r or w; the number of queues is --queues".to_owned()),
    }
}

/// Describes the queues and the permission of a topic on one broker in a few words.
fn state(read_queues: i32, write_queues: i32, perm: i32) -> String {
    let queues = if (read_queues, write_queues) == (1, 1) {
        "1 queue".to_owned()
    } else if read_queues == write_queues {
        format!("{read_queues} queues")
    } else {
        format!("{read_queues} read, {write_queues} write queues")
    };
    format!("{queues} {}", perm_text(perm))
}

fn state_of(queues: &QueueData) -> String {
    state(queues.read_queue_nums, queues.write_queue_nums, queues.perm)
}

/// Adds the type of a topic, if it has one, to the text of [`state`].
fn with_type(state: String, kind: Option<&str>) -> String {
    match kind {
        Some(kind) => format!("{state} {kind}"),
        None => state,
    }
}
