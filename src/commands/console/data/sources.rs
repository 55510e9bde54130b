//! The sources of all pages. Each entry has the type of the result, the seconds between two fetches, the command
//! that prints the same data, and the function of that command. `template.rs` explains the words in braces.

use std::marker::PhantomData;

use super::expression;
use super::source::{AnySource, Given, ON_DEMAND, Source};
use crate::journal;
use rmq_admin::events::EventRow;
use rmq_admin::groups::forecast::GroupForecast;
use rmq_admin::messages::timeline::Step;
use rmq_admin::messages::transactions::Transaction;
use rmq_admin::topics::usage::TopicUsage;
use rmq_admin::view::{BrokerRow, ClientRow, ProgressRow, QueueRow};
use rmq_administration::broker::entries::EntryRow;
use rmq_administration::events::{self, Events};
use rmq_administration::group::running_info::Members;
use rmq_administration::policies::limit;
use rmq_administration::{acl, broker, clients, cluster, find, group, stats, topic};
use rmq_cli::error::CommandResult;
use rmq_cli::invocation::Cli;
use rmq_cli::output::report::{Report, Rows};
use rmq_cli::target::TargetArgs;
use rmq_diagnosis::explain;
use rmq_doctor::finding::Finding;
use rmq_messages::analysis::report::Analysis;
use rmq_messages::analysis::{self, TopicAnalyze};
use rmq_messages::content::FilterArgs;
use rmq_messages::content::decoding::{BodyArgs, FormArgs};
use rmq_messages::content::protobuf::ProtoArgs;
use rmq_messages::dlq;
use rmq_messages::message::browse::{self, MAX_COUNT, MessageBrowse, MessagePage, USUAL_COUNT};
use rmq_messages::message::find::Named;
use rmq_messages::message::text_filter::TextFilter;
use rmq_messages::message::{get, timeline, trace, waiting};
use rmq_messages::message_view::MessageView;
use rmq_messages::transaction::list::TransactionList;
use rmq_messages::transaction::{self, TransactionFilter};
use rmq_protocol::name_rules::TRACE_TOPIC;
use rmq_protocol::names::DEAD_LETTER_TOPIC_PREFIX;

macro_rules! sources {
    ($($name:ident: $result:ty, $period:expr, $command:expr, $fetch:expr;)*) => {
        $(pub const $name: Source<$result> = Source {
            any: AnySource { name: stringify!($name), command: $command, period: $period, fetch: |cli, given| {
                let fetch: fn(&Cli, &Given) -> CommandResult<Report<$result>> = $fetch;
                let Report { found, ending } = fetch(cli, given)?;
                Ok(Report { found: Box::new(found), ending })
            } },
            result: PhantomData,
        };)*
        pub const SOURCES: &[AnySource] = &[$($name.any),*];
    };
}

/// `rmq message browse` with the options of the filter bar.
macro_rules! browse {
    ($rest:literal) => {
        concat!(
            "message browse --body={body?} --key={key?} --tag={tag?} --from={from?} --until={until?} ",
            "--broker={broker?} --queue={queue?} --where={where?} --sql={sql?} --proto={proto?} ",
            "--type={type?} --encoding={encoding?} --before={before?} --after={after?} ",
            $rest
        )
    };
}

sources! {
    FINDINGS: Vec<Finding>, 10, "doctor",
        |cli, given| Ok(Report::whole(given.cluster.monitor.check_up(cli)?.examination.findings));
    BROKERS: Vec<BrokerRow>, 5, "cluster list",
        |cli, _| cluster::list::fetch(cli, None);
    BROKER_STATE: Vec<EntryRow>, 5, "broker status --broker={broker}",
        |cli, given| broker::status::fetch(cli, &TargetArgs::of_broker(given.text("broker")?), &[]);
    SETTINGS: Vec<EntryRow>, 60, "broker config get --broker={broker}",
        |cli, given| broker::config_get::fetch(cli, &TargetArgs::of_broker(given.text("broker")?), &[], false);
    CHANGED_SETTINGS: Vec<EntryRow>, 60, "broker config get --changed --broker={broker}",
        |cli, given| broker::config_get::fetch(cli, &TargetArgs::of_broker(given.text("broker")?), &[], true);
    CLUSTER_SETTINGS: Vec<EntryRow>, 60, "broker config get",
        |cli, _| broker::config_get::fetch(cli, &everywhere(), &[], false);
    TOPICS: Vec<TopicUsage>, 10, "topic list --usage --internal{internal!}",
        |cli, given| topic::list::usage(cli, given.optional("internal").is_some());
    ROUTE: Vec<topic::route::RouteRow>, 30, "topic route -- {topic}",
        |cli, given| topic::route::fetch(cli, given.text("topic")?);
    TOPIC: topic::describe::Description, 5, "topic describe -- {topic}",
        |cli, given| topic::describe::fetch(cli, given.text("topic")?);
    TOPIC_SPACE: Vec<topic::sizes::SizeRow>, 10, "topic sizes -- {topic}",
        |cli, given| topic::sizes::fetch(cli, &everywhere(), Some(given.text("topic")?));
    BROKER_SPACE: Vec<topic::sizes::SizeRow>, 30, "topic sizes --broker={broker}",
        |cli, given| topic::sizes::fetch(cli, &TargetArgs::of_broker(given.text("broker")?), None);
    LIMITS: Vec<limit::LimitRow>, 10, "limit list",
        |cli, _| limit::fetch(cli, &everywhere());
    QUEUES: Vec<QueueRow>, 5, "topic status -- {topic}",
        |cli, given| topic::status::fetch(cli, given.text("topic")?);
    RATES: Vec<stats::FlowRow>, 5, "stats -- {topic}",
        |cli, given| stats::fetch(cli, Some(given.text("topic")?), false);
    MESSAGES: MessagePage, ON_DEMAND, browse!("--offset={offset?} --count={count?} -- {topic}"),
        |cli, given| browse::fetch(cli, &filters(given)?);
    LETTERS: MessagePage, ON_DEMAND, browse!("--offset={offset?} --pending{!handled} --count=100 -- %DLQ%{group}"),
        |cli, given| letters(cli, given);
    DELAYED: MessagePage, ON_DEMAND, browse!("--waiting --count={count?} -- {topic?}"),
        |cli, given| browse::fetch(cli, &MessageBrowse { waiting: true, ..filters(given)? });
    MATCHES: usize, ON_DEMAND, browse!("--offset={offset?} --pending{pending!} --all -- {topic}"),
        |cli, given| count_all(cli, MessageBrowse { pending: given.optional("pending").is_some(), ..filters(given)? });
    DELAYED_MATCHES: usize, ON_DEMAND, browse!("--waiting --all -- {topic?}"),
        |cli, given| count_all(cli, MessageBrowse { waiting: true, ..filters(given)? });
    MESSAGE: MessageView, ON_DEMAND, "message get --no-track --topic={topic} -- {id}",
        |cli, given| get::view(cli, &named(given)?).map(Report::whole);
    DECODED: MessagePage, ON_DEMAND, "message browse --broker={broker} --queue={queue} --offset={offset} --count=1 --proto={proto?} --type={type?} --encoding={encoding?} -- {topic}",
        |cli, given| browse::fetch(cli, &MessageBrowse { count: 1, ..filters(given)? });
    TIMELINE: Vec<Step>, 10, "message timeline --topic={topic} -- {id}",
        |cli, given| timeline::fetch(cli, &named(given)?, None);
    TRACE: Vec<trace::StepRow>, 30, "message trace -- {id}",
        |cli, given| trace::fetch(cli, TRACE_TOPIC, given.text("id")?);
    GROUPS: Vec<GroupForecast>, 10, "group lag --internal{internal!}",
        |cli, given| group::lag::fetch(cli, given.optional("internal").is_some());
    GROUP: Vec<group::describe::GroupOnOne>, 10, "group describe -- {group}",
        |cli, given| group::describe::fetch(cli, given.text("group")?);
    PROGRESS: Vec<ProgressRow>, 5, "group progress -- {group}",
        |cli, given| group::progress::fetch(cli, given.text("group")?, None).map(|all| all.map(|progress| progress.queues));
    MEMBERS: Vec<group::clients::MemberRow>, 10, "group clients -- {group}",
        |cli, given| group::clients::fetch(cli, given.text("group")?, None);
    ASSIGNMENT: Vec<group::running_info::HeldRow>, ON_DEMAND, "group running-info -- {group}",
        |cli, given| group::running_info::queues(cli, &Members::of(given.text("group")?, None));
    STACKS: Vec<group::running_info::StackRow>, ON_DEMAND, "group running-info --stacks --client={client} -- {group}",
        |cli, given| group::running_info::stacks(cli, &Members::of(given.text("group")?, Some(given.text("client")?)));
    DEAD_LETTERS: Vec<dlq::list::DeadRow>, 15, "dlq list",
        |cli, _| dlq::list::groups(cli, false);
    WAITING: Vec<waiting::WaitingRow>, 5, "message waiting",
        |cli, _| waiting::fetch(cli, &everywhere());
    TRANSACTIONS: Vec<Transaction>, 10, "transaction list --count=1000",
        |cli, _| transactions(cli);
    EVENTS: Vec<EventRow>, 5, "events --count=1000 --from={from?} --until={until?} --topic={topic?} --group={group?}",
        |cli, given| events::fetch(cli, &selected_events(given)?);
    ANALYSIS: Analysis, ON_DEMAND, "topic analyze --from={from?} --until={until?} --by={by?} --where={where?} -- {topic}",
        |cli, given| analysis::fetch(cli, &analyzed(given)?);
    CLIENTS: Vec<ClientRow>, 10, "client list",
        |cli, _| clients::fetch(cli);
    ACCOUNTS: Vec<acl::list::AccountRow>, 60, "acl list",
        |cli, _| acl::list::fetch(cli, &everywhere());
    WHITE_LIST: Vec<acl::white_list::get::WhiteRow>, 60, "acl white-list get",
        |cli, _| acl::white_list::get::fetch(cli, &everywhere());
    ACCOUNT_FILES: Vec<acl::versions::VersionRow>, 60, "acl versions",
        |cli, _| acl::versions::fetch(cli, &everywhere());
    RIGHTS: Vec<acl::show::RightRow>, 60, "acl show --topic={topic?} --group={group?} -- {account}",
        |cli, given| rights(cli, given);
    CHANGES: Vec<journal::ConsoleChange>, 10, "console changes",
        |cli, given| journal::visible_to(&given.user, &given.cluster.name_servers, cli);
    EXPLANATIONS: Vec<explain::Explanation>, ON_DEMAND, "explain -- {text?}",
        |_, given| explain::fetch(given.optional("text").unwrap_or_default()).map(Report::whole);
    FOUND: Vec<find::FoundRow>, ON_DEMAND, "find -- {text}",
        |cli, given| find::fetch(cli, given.text("text")?);
}

/// The command for a download of `source`. It has the messages of all pages, unless the address has a `count`.
pub fn download_command(source: &AnySource) -> &'static str {
    let of_all_pages = [
        (MESSAGES, browse!("--offset={offset?} --count={count?} --all{!count} -- {topic}")),
        (LETTERS, browse!("--offset={offset?} --pending{!handled} --all -- %DLQ%{group}")),
        (DELAYED, browse!("--waiting --count={count?} --all{!count} -- {topic?}")),
    ];
    let found = of_all_pages.into_iter().find(|(paged, _)| paged.any.name == source.name);
    found.map_or(source.command, |(_, command)| command)
}

fn everywhere() -> TargetArgs {
    TargetArgs::of_cluster(None)
}

fn named(given: &Given) -> CommandResult<Named> {
    Ok(Named { id: given.text("id")?.to_owned(), topic: given.parsed("topic")? })
}

fn rights(cli: &Cli, given: &Given) -> Rows<acl::show::RightRow> {
    given.either("topic", "group")?;
    let [topic, group] = ["topic", "group"].map(|name| given.optional(name));
    acl::show::fetch(cli, &everywhere(), given.text("account")?, topic, group)
}

fn transactions(cli: &Cli) -> Rows<Transaction> {
    let filter =
        TransactionFilter { topic: None, group: None, older_than: None, target: everywhere() };
    transaction::list::fetch(cli, &TransactionList { filter, count: 1000 })
}

fn selected_events(given: &Given) -> CommandResult<Events> {
    Ok(Events {
        from: given.time("from")?.map(|time| time.past),
        until: given.time("until")?.map(|time| time.past),
        topic: given.parsed("topic")?,
        group: given.parsed("group")?,
        count: 1000,
        follow: false,
    })
}

fn analyzed(given: &Given) -> CommandResult<TopicAnalyze> {
    ["by", "where"]
        .into_iter()
        .filter_map(|name| given.optional(name))
        .try_for_each(expression::check)?;
    Ok(TopicAnalyze {
        topic: given.text("topic")?.to_owned(),
        from: given.time("from")?.map(|time| time.past),
        until: given.time("until")?.map(|time| time.past),
        live: None,
        by: given.parsed("by")?,
        top: analysis::USUAL_TOP,
        filter: FilterArgs { condition: given.parsed("where")?, ..FilterArgs::default() },
    })
}

fn letters(cli: &Cli, given: &Given) -> CommandResult<Report<MessagePage>> {
    let topic = Some(format!("{DEAD_LETTER_TOPIC_PREFIX}{}", given.text("group")?));
    let pending = given.optional("handled").is_none();
    browse::fetch(cli, &MessageBrowse { topic, pending, count: 100, ..filters(given)? })
}

/// The number of messages on all pages.
fn count_all(cli: &Cli, options: MessageBrowse) -> CommandResult<Report<usize>> {
    Ok(browse::fetch(cli, &MessageBrowse { all: true, ..options })?.map(|page| page.messages.len()))
}

/// The fields of the filter bar.
fn filters(given: &Given) -> CommandResult<MessageBrowse> {
    given.either("before", "after")?;
    // A browser may use only a part of jq, because the expression runs in the console's process.
    given.optional("where").map(expression::check).transpose()?;

    let count = given.parsed("count")?.unwrap_or(USUAL_COUNT);
    if !(1..=MAX_COUNT).contains(&count) {
        return Err(given.invalid("count", &format!("a page has 1 to {MAX_COUNT} messages")));
    }

    let proto = ProtoArgs { proto: given.parsed("proto")?, type_name: given.parsed("type")? };
    Ok(MessageBrowse {
        waiting: false,
        pending: false,
        all: false,
        from: given.time("from")?,
        until: given.time("until")?,
        topic: given.parsed("topic")?,
        broker: given.parsed("broker")?,
        queue: given.parsed("queue")?,
        offset: given.parsed("offset")?,
        text: TextFilter {
            tag: given.parsed("tag")?,
            key: given.parsed("key")?,
            body: given.parsed("body")?,
        },
        sql: given.parsed("sql")?,
        before: given.parsed("before")?,
        after: given.parsed("after")?,
        filter: FilterArgs {
            condition: given.parsed("where")?,
            body: BodyArgs {
                form: FormArgs { proto, ..FormArgs::default() },
                encoding: given.parsed("encoding")?,
            },
        },
        count,
    })
}
