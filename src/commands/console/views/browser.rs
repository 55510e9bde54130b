//! The message browser, for the messages of a topic, dead letters and delayed messages.

use maud::{Markup, html};

use crate::data::sources::{DELAYED, DELAYED_MATCHES, LETTERS, MATCHES, MESSAGES};
use crate::scene::{Data, Scene, address};
use crate::ui::figure::Figure;
use crate::ui::frame::dialog;
use crate::ui::numbers::{count, moment};
use crate::ui::parts::{Tone, badge, command, empty, loaded, message_page, notes};
use rmq_messages::message::browse::{Browsed, MessagePage};
use rmq_protocol::names::DEAD_LETTER_TOPIC_PREFIX;
use rmq_util::text::escaping::one_line;
use rmq_util::text::size_text;

/// Characters of a body in its row.
const BODY_START: usize = 160;
/// Seconds between two pages in live mode.
const LIVE_PERIOD: u64 = 2;

/// A field of the filter bar: its name in the address, its label, and an example.
type Field = (&'static str, &'static str, &'static str);

const MAIN_FIELDS: [Field; 3] =
    [("body", "Text in the body", ""), ("key", "Key", ""), ("tag", "Tag", "")];
const MORE_FIELDS: [Field; 9] = [
    ("from", "From", "10m, 2026-01-31 12:00"),
    ("until", "Until", "2026-01-31 13:00"),
    ("broker", "Broker", ""),
    ("queue", "Queue", ""),
    ("offset", "From offset", ""),
    ("where", "Expression (jq)", ".body.total > 100"),
    ("sql", "Properties (SQL92)", "region = 'eu'"),
    ("type", "Protobuf type", "shop.Order"),
    ("encoding", "Encoding of the bodies", "gbk"),
];

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Topic,
    DeadLetters,
    Waiting,
}

pub struct Browser<'b> {
    s: &'b Scene<'b>,
    kind: Kind,
    is_live: bool,
    data: Data<MessagePage>,
}

/// The names of the filters that the address sets.
fn filters(s: &Scene) -> Vec<&'static str> {
    let names = MAIN_FIELDS.iter().chain(&MORE_FIELDS).map(|field| field.0);
    names.filter(|name| !s.get(name).is_empty()).collect()
}

fn is_later_page(s: &Scene) -> bool {
    ["before", "after"].iter().any(|name| !s.get(name).is_empty())
}

impl<'b> Browser<'b> {
    pub fn new(s: &'b Scene<'b>, kind: Kind) -> Self {
        let is_newest = ["before", "after", "from", "until", "offset"]
            .iter()
            .all(|name| s.get(name).is_empty());

        // A search can read many messages, so it repeats only on request.
        let is_live = kind == Kind::Topic
            && is_newest
            && (filters(s).is_empty() || !s.get("follow").is_empty());

        let mut source = match kind {
            Kind::Topic => MESSAGES,
            Kind::DeadLetters => LETTERS,
            Kind::Waiting => DELAYED,
        };
        if is_live {
            source.any.period = LIVE_PERIOD;
        }
        Self { s, kind, is_live, data: s.load(source) }
    }

    pub fn card(&self) -> Markup {
        let Self { s, data, .. } = self;
        html! {
            section.card.browser {
                (self.filter_bar())
                div #messages data-still[!self.is_live && !data.is_late()] {
                    (loaded(s, data, || html! { @if let Some(page) = data.get() { (self.messages(page)) (self.pages(page)) } }))
                }
                (command(s, data))
            }
        }
    }

    fn filter_bar(&self) -> Markup {
        let s = self.s;
        let is_offered = |(name, ..): &&Field| *name != "offset" || self.kind != Kind::Waiting;
        let is_open = MORE_FIELDS.iter().any(|field| !s.get(field.0).is_empty());
        // The query of the button for live mode: no position or time, and repeated even with a
        // filter.
        let newest = [
            ("before", ""),
            ("after", ""),
            ("from", ""),
            ("until", ""),
            ("offset", ""),
            ("follow", "1"),
        ];
        html! {
            form.filters action=(s.path()) {
                input type="hidden" name="zone" data-zone;
                div.bar {
                    @for (name, label, _) in MAIN_FIELDS {
                        input type="search" name=(name) value=(s.get(name)) placeholder=(s.say(label)) aria-label=(s.say(label));
                    }
                    @if self.kind == Kind::Waiting {
                        input type="search" name="topic" value=(s.get("topic")) placeholder=(s.say("Topic")) aria-label=(s.say("Topic"));
                    }
                    button.button { (s.say("Search")) }
                    @if !filters(s).is_empty() { a.button href=(s.path()) { (s.say("Clear")) } }
                    @if self.is_live {
                        button.button #pause type="button" { span.running { (s.say("Pause")) } span.paused { (s.say("Resume")) } }
                    } @else if self.kind == Kind::Topic {
                        a.button href=(s.with(&newest)) { (s.say("Live")) }
                    }
                }
                details.more open[is_open] {
                    summary { (s.say("Time, queue and expressions")) }
                    div.fields {
                        @for (name, label, example) in MORE_FIELDS.iter().filter(is_offered) {
                            @let is_off = *name == "type" && s.values.proto.is_none();
                            label class=(name) {
                                (s.say(label))
                                input name=(name) value=(s.get(name)) disabled[is_off]
                                    placeholder=(if is_off { s.say("Needs rmq console --proto") } else { example });
                            }
                        }
                        @if self.kind == Kind::DeadLetters {
                            label.check { input type="checkbox" name="handled" value="1" checked[!s.get("handled").is_empty()]; (s.say("Include resent and discarded")) }
                        }
                    }
                }
            }
        }
    }

    fn messages(&self, page: &MessagePage) -> Markup {
        let s = self.s;
        let rows = &page.messages;
        let is_selectable = self.kind != Kind::Topic && s.viewer.user.may_change;
        if rows.is_empty() {
            let first_page = html! { a.button href=(s.with(&[("before", ""), ("after", "")])) { (s.say("Go to the first page")) } };
            return match self.kind {
                _ if page.timed_out || self.data.error().is_some() => {
                    empty(s.say("Nothing found so far"), "")
                }
                _ if is_later_page(s) => empty(s.say("No more messages on this page"), first_page),
                _ if !filters(s).is_empty() => empty(s.say("No message matches the filter"), ""),
                Kind::Topic => empty(s.say("No messages"), ""),
                Kind::DeadLetters => {
                    empty(s.say("No dead letters"), s.say("All of them were resent or discarded."))
                }
                Kind::Waiting => empty(s.say("No delayed messages"), ""),
            };
        }

        let table = html! {
            table.messages {
                thead { tr {
                    @if is_selectable { th.select { input type="checkbox" data-all aria-label=(s.say("Select all")); span.hidden { (s.say("Select")) } } }
                    th.time { (s.say(if self.kind == Kind::Waiting { "Due" } else { "Stored" })) }
                    th.key { (s.say("Key")) }
                    th.tag { (s.say("Tag")) }
                    th { (s.say("Body")) }
                    th.queue { (s.say(if self.kind == Kind::Waiting { "Topic" } else { "Queue" })) }
                    th.number.size { (s.say("Size")) }
                } }
                tbody { @for row in rows { (self.row(row, is_selectable)) } }
            }
        };
        html! { @if is_selectable { form.selection data-dialog action=(s.path()) { @if !s.get("handled").is_empty() { input type="hidden" name="handled" value="1"; } (self.buttons()) (table) } } @else { (table) } }
    }

    /// The buttons for the selected messages. Their values are numbers of changes of the page.
    fn buttons(&self) -> Markup {
        let s = self.s;
        // `rmq dlq resend --all` has only these filters. In its form, `body` would be a new body.
        let passed = ["body", "key", "tag", "from", "until", "where", "type"];
        let has_all = filters(s).iter().all(|name| passed.contains(name));
        let values = passed.map(|name| (if name == "body" { "text" } else { name }, s.get(name)));
        let all = |number| dialog(&s.path(), number, &values);
        html! {
            div.bar {
                @if self.kind == Kind::Waiting {
                    button.button.primary name="change" value="0" data-selected { (s.say("Recall selected")) }
                    span.dim { (s.say("Messages with a delay level cannot be recalled.")) }
                } @else {
                    button.button.primary name="change" value="0" data-selected { (s.say("Resend selected")) }
                    button.button name="change" value="1" data-selected { (s.say("Discard selected")) }
                    @if has_all {
                        a.button.apart data-dialog href=(all(2)) { (s.say("Resend all")) }
                        a.button data-dialog href=(all(3)) { (s.say("Discard all")) }
                    } @else {
                        span.dim { (s.say("To resend or discard all, filter only by text, key, tag, time or jq.")) }
                    }
                }
            }
        }
    }

    fn row(
        &self,
        Browsed { message: row, due, level, handled }: &Browsed,
        is_selectable: bool,
    ) -> Markup {
        let s = self.s;
        let id = row.offset_msg_id.as_str();
        let decoding = [("type", s.get("type")), ("encoding", s.get("encoding"))];
        let target = address(&message_page(row.topic.as_str(), id), decoding);
        let start: String = row.text().unwrap_or_default().chars().take(BODY_START).collect();
        let start = start.split_whitespace().collect::<Vec<_>>().join(" ");
        let time = due.unwrap_or(row.store_timestamp).0;

        html! {
            tr id={ "m" (id) } {
                @if is_selectable {
                    // A message with a delay level cannot be recalled, so it cannot be selected.
                    td.select {
                        input type="checkbox" name="ids" disabled[level.is_some()] aria-label=(s.fill("Select {0}", &[&row.msg_id]))
                            value=(if self.kind == Kind::Waiting { row.msg_id.as_str() } else { id });
                    }
                }
                td.time { a.opener href=(target) aria-expanded="false" { (moment(time)) } }
                td.key data-label=(s.say("Key")) {
                    @if let Some(name) = row.lite_topic() { span title=(s.say("Lite topic")) { (badge(Tone::Plain, one_line(name))) } " " }
                    (one_line(&row.keys.join(" ")))
                }
                td.tag data-label=(s.say("Tag")) { @if let Some(tag) = &row.tag { (badge(Tone::Plain, one_line(tag))) } }
                td.body { @if *handled == Some(true) { (badge(Tone::Good, s.say("Resent or discarded"))) " " } @if row.text().is_some() { code { (one_line(&start)) } } @else { span.dim { (s.say("Binary data")) } } }
                @if self.kind == Kind::Waiting { td.queue data-label=(s.say("Topic")) { (row.topic) } }
                @else { td.queue data-label=(s.say("Queue")) { (row.broker_name) " / " (row.queue_id.0) } }
                td.number.size data-label=(s.say("Size")) { (size_text(row.body_size as i64)) }
            }
        }
    }

    /// The number of matches. Other pages are searched only on request, because that reads the whole topic.
    fn matches(&self, page: &MessagePage) -> Markup {
        let s = self.s;
        let is_only_page = page.older.is_none() && page.newer.is_none();
        if is_only_page || s.get("total").is_empty() {
            let number = Figure::new(
                Some(page.messages.len() as i64),
                is_only_page && self.data.error().is_none(),
            );
            return html! {
                (number.counted().within(s, "Matches: {0}"))
                @if !is_only_page { " " a href=(s.with(&[("total", "1"), ("follow", "")])) { (s.say("Count all")) } }
            };
        }

        let letters = format!("{DEAD_LETTER_TOPIC_PREFIX}{}", s.get("group"));
        let is_letter = self.kind == Kind::DeadLetters;
        let values = [
            ("topic", if is_letter { &letters } else { s.get("topic") }),
            ("pending", if is_letter && s.get("handled").is_empty() { "1" } else { "" }),
            ("before", ""),
            ("after", ""),
        ];
        let all = s
            .load_with(if self.kind == Kind::Waiting { DELAYED_MATCHES } else { MATCHES }, &values);
        let number = all.figure(all.get().map(|number| *number as i64)).counted();
        html! { @if all.is_late() { span data-counting { (s.say("Counting…")) } } @else { (number.within(s, "Matches: {0}")) } }
    }

    fn pages(&self, page: &MessagePage) -> Markup {
        let s = self.s;
        let to = |before, after| s.with(&[("before", before), ("after", after), ("follow", "")]);
        let searched = count(page.searched as i64);
        let [older, newer] =
            if self.kind == Kind::Waiting { ["Earlier", "Later"] } else { ["Older", "Newer"] };
        html! {
            @if let Some(output) = &self.data.output { (notes(s, &output.notes)) }
            div.pages {
                @if page.timed_out {
                    span.warning { (s.fill("Searched {0} messages. The next page continues the search.", &[&searched])) }
                } @else if !filters(s).is_empty() {
                    span.dim { (self.matches(page)) " · " (s.fill("Messages searched: {0}", &[&searched])) }
                }
                @if let Some(from) = &page.newer { a.button href=(to("", from)) { (s.say(newer)) } }
                @if let Some(from) = &page.older { a.button href=(to(from, "")) { (s.say(older)) } }
            }
        }
    }
}
