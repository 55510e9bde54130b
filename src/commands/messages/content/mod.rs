//! Reads the content of messages: jq expressions, protobuf bodies, and the input formats of
//! `rmq produce`.

mod assignment;
mod budget;
mod expression;
pub(crate) mod jsonl;
mod keys;
mod limits;
pub mod protobuf;
mod repetition;
pub(crate) mod spreadsheet;

use std::cell::RefCell;

use jaq_json::Val;

use self::assignment::tests_assignment;
use self::budget::Excess;
use self::expression::{Expression, Strings, json_value};
use self::keys::{UnknownKey, unknown_key};
use self::protobuf::{ProtoArgs, Schema};
use crate::message_view::MessageView;
use rmq_cli::encoding::TextEncoding;
use rmq_cli::error::{CommandError, CommandResult};
use rmq_cli::invocation::Cli;
use rmq_cli::output::Format;
use rmq_cli::output::stream::Stream;
use rmq_protocol::message::received::ReceivedMessage;
use rmq_protocol::names::MessageQueue;

/// Description of the expressions, for help texts.
pub(crate) const JQ_HELP: &str = "\
--where and --select take jq expressions. Their input has the keys of -o json, such as .tag, .keys \
and .properties.NAME. A body that is JSON, or protobuf with --proto, is a value: .body.amount.";

const ASSIGNMENT: &str = "--where has `=`, which assigns a value and is true for every message";
const ASSIGNMENT_HINT: &str = "write `==` to compare";

/// Options that select messages by their content.
#[derive(Debug, Default, clap::Args)]
pub struct FilterArgs {
    /// jq expression that messages must match: '.body.amount > 100'
    #[arg(long = "where", value_name = "EXPR")]
    pub condition: Option<String>,
    #[command(flatten)]
    pub proto: ProtoArgs,
    /// Encoding of the bodies, such as gbk, to convert them to UTF-8
    #[arg(long, value_name = "NAME", conflicts_with = "proto", hide_short_help = true)]
    pub encoding: Option<TextEncoding>,
}

/// Options that select messages, and the parts of them that are printed.
#[derive(Debug, Default, clap::Args)]
pub(crate) struct ContentArgs {
    #[command(flatten)]
    filter: FilterArgs,
    /// jq expression whose results to print instead of the messages
    #[arg(long, value_name = "EXPR")]
    select: Option<String>,
}

impl FilterArgs {
    /// Compiles a condition that only selects what is shown. Warns of a key that no message has, and
    /// of `=` in place of `==`.
    pub(crate) fn compile(&self, cli: &Cli) -> CommandResult<Content> {
        let content = self.load()?;
        warn_of_unknown_key(cli, "--where", self.condition.as_deref());
        if self.condition.as_deref().is_some_and(tests_assignment) {
            cli.out.warn(&format!("{ASSIGNMENT}; {ASSIGNMENT_HINT}"));
        }
        Ok(content)
    }

    /// Compiles a condition that decides what is changed. Refuses what [`FilterArgs::compile`] warns of.
    pub(crate) fn compile_for_change(&self) -> CommandResult<Content> {
        let content = self.load()?;
        if let Some(UnknownKey { name, hint }) = self.condition.as_deref().and_then(unknown_key) {
            let headline = format!("--where reads the key `{name}`, which no message has");
            return Err(CommandError::usage(headline).hint(hint));
        }
        if self.condition.as_deref().is_some_and(tests_assignment) {
            return Err(CommandError::usage(ASSIGNMENT).hint(ASSIGNMENT_HINT));
        }
        Ok(content)
    }

    /// Compiles the expression and the `.proto` file.
    fn load(&self) -> CommandResult<Content> {
        let condition = self.condition.as_deref().map(|code| Expression::new("--where", code));
        let condition = condition.transpose()?;
        let schema = self.proto.load()?;
        Ok(Content { condition, schema, encoding: self.encoding, ..Content::default() })
    }
}

fn warn_of_unknown_key(cli: &Cli, option: &str, code: Option<&str>) {
    if let Some(UnknownKey { name, hint }) = code.and_then(unknown_key) {
        cli.out.warn(&format!("{option} reads the key `{name}`, which no message has; {hint}"));
    }
}

impl ContentArgs {
    /// Like [`FilterArgs::compile`], with `--select`.
    pub(crate) fn compile(&self, cli: &Cli) -> CommandResult<Content> {
        self.add_select(cli, self.filter.compile(cli)?)
    }

    /// Like [`FilterArgs::compile_for_change`], with `--select`.
    pub(crate) fn compile_for_change(&self, cli: &Cli) -> CommandResult<Content> {
        self.add_select(cli, self.filter.compile_for_change()?)
    }

    fn add_select(&self, cli: &Cli, content: Content) -> CommandResult<Content> {
        let select = self.select.as_deref().map(|code| Expression::new("--select", code));
        let select = select.transpose()?;
        if select.is_some() && matches!(cli.out.format(), Format::Csv | Format::Yaml | Format::Name)
        {
            return Err(CommandError::usage("--select prints only text, json or jsonl")
                .hint("for CSV, select a row: --select '[.msgId, .body.amount] | @csv'"));
        }
        warn_of_unknown_key(cli, "--select", self.select.as_deref());
        Ok(Content { select, ..content })
    }
}

/// Decodes, filters and projects messages. The default accepts all of them unchanged.
#[derive(Default)]
pub(crate) struct Content {
    condition: Option<Expression>,
    select: Option<Expression>,
    schema: Option<Schema>,
    pub(crate) encoding: Option<TextEncoding>,
    undecodable: Problems,
    failed: Problems,
}

/// Counts the messages with one kind of problem.
#[derive(Default)]
struct Problems(RefCell<Option<ProblemCount>>);

struct ProblemCount {
    count: u64,
    /// The id of the first message, and its problem.
    first: String,
}

impl Problems {
    fn add(&self, message: &ReceivedMessage, problem: &str) {
        let start =
            || ProblemCount { count: 0, first: format!("{}: {problem}", message.message_id()) };
        self.0.borrow_mut().get_or_insert_with(start).count += 1;
    }

    fn report(&self, cli: &Cli, label: &str) {
        if let Some(ProblemCount { count, first }) = self.0.take() {
            cli.out.warn(&format!("{label}: {count}; the first is {first}"));
        }
    }
}

impl Content {
    pub(crate) fn has_condition(&self) -> bool {
        self.condition.is_some()
    }

    pub(crate) fn has_select(&self) -> bool {
        self.select.is_some()
    }

    /// Returns whether `message` matches. Replaces a protobuf body by its JSON, and converts a body
    /// with `--encoding`; a body that does not decode stays as it is.
    ///
    /// # Errors
    /// The expression exceeds a limit.
    pub(crate) fn accept(
        &self,
        message: &mut ReceivedMessage,
        queue: &MessageQueue,
    ) -> CommandResult<bool> {
        match self.decoded(&message.body) {
            Ok(Some(body)) => message.body = body.into(),
            Ok(None) => {}
            Err(problem) => self.undecodable.add(message, &problem),
        }

        let Some(condition) = &self.condition else { return Ok(true) };
        let holds = condition
            .holds(document(message, queue))
            .map_err(|excess| ended("--where", message, excess))?;
        Ok(holds.unwrap_or_else(|problem| {
            self.failed.add(message, &problem);
            false
        }))
    }

    /// The body as `--proto` or `--encoding` converts it; `None` if it stays as it is.
    fn decoded(&self, body: &[u8]) -> Result<Option<Vec<u8>>, String> {
        if let Some(schema) = &self.schema {
            return schema.decode(body).map(Some);
        }
        let Some(encoding) = self.encoding else { return Ok(None) };
        let text = encoding.decode(body).ok_or_else(|| format!("the body is not {encoding}"))?;
        Ok(Some(text.into_owned().into_bytes()))
    }

    /// Prints the results of `--select`. As lines of text, strings have no quotes.
    pub(crate) fn print_selected(
        &self,
        stream: &mut Stream<'_>,
        message: &ReceivedMessage,
        queue: &MessageQueue,
    ) -> CommandResult {
        let Some(select) = &self.select else { return Ok(()) };
        let strings = if stream.is_text() { Strings::Bare } else { Strings::Quoted };
        let results = select
            .results(document(message, queue), strings)
            .map_err(|excess| ended("--select", message, excess))?;

        for text in results.texts {
            stream.push_json(&text)?;
        }
        if let Some(problem) = results.problem {
            self.failed.add(message, &problem);
        }
        Ok(())
    }

    /// Prints messages as a list, or the results of `--select` for them.
    pub(crate) fn print_all(
        &self,
        cli: &Cli,
        found: &[(MessageQueue, ReceivedMessage)],
    ) -> CommandResult {
        if self.has_select() {
            let mut stream = Stream::new(&cli.out);
            for (queue, message) in found {
                self.print_selected(&mut stream, message, queue)?;
            }
            stream.finish()?;
        } else {
            let views = found.iter().map(|(queue, message)| MessageView::new(message, queue));
            cli.out.list(&views.collect::<Vec<_>>())?;
        }
        self.report(cli);
        Ok(())
    }

    /// Forgets the problems so far, before messages are read again.
    pub(crate) fn forget_problems(&self) {
        self.undecodable.0.take();
        self.failed.0.take();
    }

    /// Warns of the messages that had problems since the last call.
    pub(crate) fn report(&self, cli: &Cli) {
        self.undecodable.report(cli, "messages whose bodies do not decode and stay as they are");
        self.failed.report(cli, "messages for which the jq expression failed");
    }
}

/// The error for the expression of `option`. It ends the command, because the expression would
/// probably take as long for each further message.
fn ended(option: &str, message: &ReceivedMessage, excess: Excess) -> CommandError {
    let id = message.message_id();
    CommandError::failed(format!("the expression of {option} was ended at message {id}"))
        .because(excess)
        .hint("check that its loops and recursions end")
}

/// The input of the expressions.
fn document(message: &ReceivedMessage, queue: &MessageQueue) -> Val {
    let view = serde_json::to_vec(&MessageView::new(message, queue)).unwrap_or_default();
    let mut document = jaq_json::read::parse_single(&view).unwrap_or_default();
    if let (Val::Obj(fields), Some(body)) = (&mut document, json_value(&message.body)) {
        jaq_json::Rc::make_mut(fields).insert("body".to_owned().into(), body);
    }
    document
}
