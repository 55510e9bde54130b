//! The dialog of a change: its form, its preview and its result. Without a script, it is a page.

pub(super) mod outcome;

use std::collections::{BTreeMap, BTreeSet};

use maud::{Markup, html};

use self::outcome::outcome;
use crate::data::cache::CommandOutput;
use crate::data::page::ChangeCommand;
use crate::data::sources::{BROKERS, PROGRESS};
use crate::data::template::{Gap, ZONE, gaps, typed};
use crate::journal::ConsoleChange;
use crate::scene::Scene;
use crate::ui::frame::{self, dialog, head};
use rmq_protocol::names::RETRY_TOPIC_PREFIX;
use rmq_util::text::escaping::{one_line, printable};

/// Fields of a form that belong to one stage only.
const STAGE_FIELDS: [&str; 6] = ["edit", "preview", "confirmed", "token", "previewed-in", "wait"];

pub enum Stage {
    /// The form, with proposals for its fields.
    Form(BTreeMap<String, String>),
    /// The command, and the results of its `--dry-run`.
    Preview { words: Vec<String>, effect: CommandOutput, token: String, renewal: Option<Renewal> },
    Done {
        words: Vec<String>,
        output: CommandOutput,
        /// The address of the dialog that undoes the change.
        undo: Option<String>,
        /// Whether an earlier confirmation has made the change.
        is_repeated: bool,
    },
}

/// Why a confirmation has led to another preview.
#[derive(Clone, Copy)]
pub enum Renewal {
    Outdated,
    /// The console does not know the preview, and so not whether it was carried out.
    Expired,
}

/// The address of the dialog that undoes `change`: change 0 of its page in `pages/mod.rs`.
pub fn undo_dialog(change: &ConsoleChange) -> Option<String> {
    change.undo.as_ref().map(|_| dialog("/access", 0, &[("undo", &change.time.0.to_string())]))
}

pub fn page(s: &Scene, change: &'static ChangeCommand, stage: &Stage) -> Markup {
    let content = match stage {
        Stage::Form(proposals) => form(s, change, proposals),
        Stage::Preview { words, effect, token, renewal } => html! {
            @if let Some(renewal) = renewal { (renewal_notice(s, *renewal)) }
            (preview(s, change, words, effect, token))
        },
        Stage::Done { words, output, undo, is_repeated } => html! {
            @if *is_repeated { p.notice { (s.say("This was already confirmed. It was not run again.")) } }
            (done(s, change, words, output, undo.as_deref()))
        },
    };
    let cluster = s.viewer.cluster.context.as_ref().unwrap_or(&s.viewer.own_name);
    let card = html! {
        (head(s, "", ""))
        section.card #change {
            header {
                h2 #change-title { (s.say(change.heading)) }
                span.dim { @if let Some(subject) = s.page.subject(s.values) { (one_line(subject)) " · " } (cluster) }
            }
            (content)
        }
    };
    frame::page(s, false, &card)
}

/// The gaps that a form asks for.
fn form_gaps<'c>(s: &'c Scene, change: &ChangeCommand) -> impl Iterator<Item = Gap> + use<'c> {
    gaps(change.command).filter(|gap| gap.is_asked(s.values))
}

fn renewal_notice(s: &Scene, renewal: Renewal) -> Markup {
    let text = match renewal {
        Renewal::Outdated => {
            "The cluster has changed since the preview, so nothing was changed. This is the new preview."
        }
        Renewal::Expired => {
            "The preview has expired, and this is a new one. If you have confirmed before, check the recorded changes first."
        }
    };
    html! { p.notice.warning role="alert" { (s.say(text)) } }
}

/// The script shows this notice if a form gets no response.
fn lost_notice(text: &str) -> Markup {
    html! { p.lost.notice.bad hidden role="alert" { (text) " " span {} } }
}

/// The values of the form, for the next stage.
fn kept_fields(s: &Scene) -> Markup {
    let kept = s.values.query.iter().filter(|(name, _)| !STAGE_FIELDS.contains(&name.as_str()));
    html! { @for (name, value) in kept { input type="hidden" name=(name) value=(value); } }
}

fn back_button(s: &Scene, change: &ChangeCommand) -> Option<Markup> {
    let has_form = form_gaps(s, change).any(|gap| !gap.is_list);
    has_form.then(
        || html! { button.button.first name="edit" value="1" formnovalidate { (s.say("Back")) } },
    )
}

fn form(s: &Scene, change: &'static ChangeCommand, proposals: &BTreeMap<String, String>) -> Markup {
    html! {
        form.fields data-dialog method="post" action=(s.path()) {
            input type="hidden" name="change" value=(s.get("change"));
            input type="hidden" name="preview" value="1";
            @if gaps(change.command).any(Gap::is_time) { input type="hidden" name=(ZONE) data-zone; }
            @for gap in form_gaps(s, change) {
                @let value = s.values.query.get(gap.name).or(proposals.get(gap.name));
                (field(s, gap, value.map(String::as_str).or(gap.proposal).unwrap_or_default()))
            }
            (lost_notice(s.say("The console has not answered. Nothing was changed.")))
            footer { a.button data-close href=(s.path()) { (s.say("Cancel")) } button.button.primary { (s.say("Preview")) } }
        }
    }
}

/// The label of the field for `gap`, and the text in the empty field.
fn label(s: &Scene, gap: Gap) -> (&'static str, &'static str) {
    let (label, example) = match gap.name {
        "time" => ("Consume again from", "10m, 2026-01-31 12:00"),
        "topic" if gap.is_optional => ("Topic", "All topics of the group"),
        "topic" => ("Topic", ""),
        "group" => ("Consumer group", ""),
        "broker" => ("Broker", ""),
        "queue" => ("Queue", ""),
        "offset" => ("Offset", ""),
        "queues" => ("Queues on each broker", ""),
        "retries" => ("Retries", ""),
        "tag" => ("Tag", ""),
        "keys" => ("Keys", ""),
        "key" => ("Key", ""),
        "text" => ("Text in the body", ""),
        "from" => ("From", ""),
        "properties" => ("Properties", "One name=value on each line"),
        "delay" => ("Delay", "90s, 10m, 2h"),
        "message-group" => ("Message group", "For ordered messages"),
        "lite-topic" => ("Lite topic", "For topics of the type LITE"),
        "body" => ("Body", if gap.is_optional { "Empty: keep the body" } else { "" }),
        "to" if gap.is_optional => ("To topic", "The same topic"),
        "to" => ("To group", ""),
        "member" => ("New leader", "The most complete member"),
        "setting" => ("Setting", "fileReservedTime=72"),
        "permission" => ("Permission", "orders=PUB|SUB"),
        "where" => ("Expression (jq)", "All messages"),
        "type" => ("Protobuf type", ""),
        "retention" => ("Retention", "15m, 6h, 2d, none"),
        "until" => ("Only messages before", "All messages"),
        "send-messages" => ("Messages sent per second", "500, none"),
        "send-bytes" => ("Bytes sent per second", "10MiB, none"),
        "receive-messages" => ("Messages received per second", "500, none"),
        "receive-bytes" => ("Bytes received per second", "10MiB, none"),
        "rate" => ("Messages per second", "No limit"),
        _ => ("Message id", ""),
    };
    (s.say(label), s.say(example))
}

/// The values that the field for `gap` offers.
fn choices(s: &Scene, gap: Gap) -> BTreeSet<String> {
    match gap.name {
        "topic" if s.values.path.contains_key("group") => {
            let progress = s.require(PROGRESS);
            let topics = progress.rows().iter().map(|row| row.topic.as_str());
            topics
                .filter(|topic| !topic.starts_with(RETRY_TOPIC_PREFIX))
                .map(str::to_owned)
                .collect()
        }
        "member" => {
            let nodes = s.require(BROKERS);
            let others = nodes
                .rows()
                .iter()
                .filter(|row| row.broker_name.as_str() == s.get("broker") && row.broker_id != 0);
            others.filter_map(|row| Some(row.group.as_ref()?.member.clone())).collect()
        }
        _ => BTreeSet::new(),
    }
}

fn field(s: &Scene, gap: Gap, value: &str) -> Markup {
    let (label, example) = label(s, gap);
    let choices = choices(s, gap);
    let is_required = !gap.is_optional && !gap.may_be_empty;
    let times = [
        ("10m", "Ten minutes ago"),
        ("1h", "One hour ago"),
        ("today", "Start of today"),
        ("now", "Now"),
    ];
    html! {
        @if gap.name != "type" || s.values.proto.is_some() {
            label {
                (label)
                @if gap.is_long() {
                    // Browsers drop the first line feed of this element.
                    textarea name=(gap.name) rows=(if gap.has_lines() { 2 } else { 8 }) placeholder=(example) required[is_required] { "\n" (value) }
                } @else if choices.is_empty() {
                    input name=(gap.name) value=(value) placeholder=(example) required[is_required] autocomplete="off";
                } @else {
                    select name=(gap.name) {
                        @if gap.is_optional { option value="" { (example) } }
                        @for choice in &choices { option selected[choice == value] { (choice) } }
                    }
                }
            }
        }
        @if gap.is_time() {
            div.bar {
                @for (time, name) in times { button.button.small type="button" data-set=(gap.name) value=(time) { (s.say(name)) } }
                input type="datetime-local" data-set=(gap.name) aria-label=(s.say("Pick a date and time"));
            }
        }
    }
}

/// The stage that shows the `effect` of the command `words`, with the form that confirms it.
fn preview(
    s: &Scene,
    change: &'static ChangeCommand,
    words: &[String],
    effect: &CommandOutput,
    token: &str,
) -> Markup {
    let is_valid = effect.error.is_none();
    let demand = if change.has_undo {
        "Type “{0}” to confirm."
    } else {
        "This cannot be undone. Type “{0}” to confirm."
    };
    html! {
        (outcome(s, effect))
        pre.typed tabindex="0" { (printable(&typed(words))) }
        form.fields data-dialog method="post" action=(s.path()) {
            (kept_fields(s))
            // The change is rejected if the browser has switched to another context since this
            // preview.
            input type="hidden" name="previewed-in" value=[&s.viewer.cluster.context];
            input type="hidden" name="token" value=(token);
            @if is_valid && change.is_final {
                label {
                    (s.fill(demand, &[&s.page.confirmation(change, s.values)]))
                    input name="confirmed" required autocomplete="off";
                }
            }
            div.progress hidden { progress aria-label=(s.say("Progress")) {} output {} }
            (lost_notice(s.say("The console has not answered, so the change may have been made. Confirm again to see its result; it is not made twice.")))
            footer {
                @if is_valid { button.button.primary.danger[change.is_final] { (s.say(change.heading)) } }
                (back_button(s, change).unwrap_or_default())
                a.button.first data-close href=(s.path()) { (s.say("Cancel")) }
            }
        }
    }
}

fn done(
    s: &Scene,
    change: &ChangeCommand,
    words: &[String],
    output: &CommandOutput,
    undo: Option<&str>,
) -> Markup {
    let has_failed = output.error.is_some();
    // After a deletion, the page of the subject would be a 404, so "Close" leads to the parent page.
    let parent = change.parent.filter(|_| !has_failed);
    let again = || html! { button.button.first name="preview" value="1" { (s.say("Preview")) } };
    html! {
        @if !has_failed { p.notice.good role="status" { strong { (s.say("Done")) } } }
        (outcome(s, output))
        pre.typed tabindex="0" { (printable(&typed(words))) }
        form.fields data-dialog method="post" action=(s.path()) {
            @if has_failed {
                (kept_fields(s))
                (lost_notice(s.say("The console has not answered. Nothing was changed.")))
            }
            footer {
                a.button.primary data-close data-changed data-leave[parent.is_some()] href=(parent.map_or(s.path(), str::to_owned)) { (s.say("Close")) }
                @if has_failed { (back_button(s, change).unwrap_or_else(again)) }
                @if let Some(undo) = undo { a.button.first data-dialog href=(undo) { (s.say("Undo")) } }
            }
        }
    }
}
