//! Reads the content of messages: jq expressions, encoded bodies, and the input formats of
//! `rmq produce`.

mod assignment;
mod body_only;
mod budget;
pub mod decoding;
mod deletion;
pub(crate) mod edit;
mod expression;
pub(crate) mod generate;
mod json_text;
pub(crate) mod jsonl;
mod keys;
mod limits;
mod operators;
mod packing;
mod patterns;
pub(crate) mod program;
pub mod protobuf;
mod random;
pub(crate) mod spreadsheet;

use std::borrow::Cow;
use std::cell::{Cell, RefCell};

use jaq_json::Val;

use self::assignment::tests_assignment;
use self::budget::Excess;
use self::decoding::{BodyArgs, Decoder, Remembered};
use self::expression::{Expression, Strings, json_value};
use self::jsonl::ExactBody;
use self::keys::{UnknownKey, unknown_key};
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

const SKIP_HINT: &str = "`?` skips the messages for which a path fails: '.body.amount? > 100'";

/// Options that select messages by their content.
#[derive(Debug, Default, clap::Args)]
pub struct FilterArgs {
    /// jq expression that messages must match: '.body.amount > 100'
    #[arg(long = "where", value_name = "EXPR")]
    pub condition: Option<String>,
    #[command(flatten)]
    pub body: BodyArgs,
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
    /// Compiles the expression and the `.proto` file. Refuses a key that no message has, and `=` in place of `==`.
    /// `source` has the context of the cluster that is read.
    pub(crate) fn compile(&self, source: &Cli) -> CommandResult<Content> {
        let condition = compile("--where", self.condition.as_deref())?;
        if self.condition.as_deref().is_some_and(tests_assignment) {
            let headline = "--where has `=`, which assigns a value and is true for every message";
            return Err(CommandError::usage(headline).hint("write `==` to compare"));
        }
        Ok(Content { condition, ..Content::decoding(&self.body, source)? })
    }

    /// Like [`FilterArgs::compile`], with the value of `option` as the expression that selects parts of a message.
    pub(crate) fn compile_with(
        &self,
        source: &Cli,
        option: &str,
        code: Option<&str>,
    ) -> CommandResult<Content> {
        Ok(Content { select: compile(option, code)?, ..self.compile(source)? })
    }
}

fn compile(option: &str, code: Option<&str>) -> CommandResult<Option<Expression>> {
    let Some(code) = code else { return Ok(None) };
    let expression = Expression::new(option, code)?;
    if let Some(UnknownKey { name, hint }) = unknown_key(code) {
        let headline = format!("{option} reads the key `{name}`, which no message has");
        return Err(CommandError::usage(headline).hint(hint));
    }
    Ok(Some(expression))
}

impl ContentArgs {
    /// Like [`FilterArgs::compile`], with `--select`.
    pub(crate) fn compile(&self, cli: &Cli) -> CommandResult<Content> {
        let content = self.filter.compile_with(cli, "--select", self.select.as_deref())?;
        if content.has_select()
            && matches!(cli.out.format(), Format::Csv | Format::Yaml | Format::Name)
        {
            return Err(CommandError::usage("--select prints only text, json or jsonl")
                .hint("for CSV, select a row: --select '[.msgId, .body.amount] | @csv'"));
        }
        Ok(Content { keeps_bodies: cli.out.is_piped(), ..content })
    }
}

/// Decodes, filters and projects messages. The default accepts all of them unchanged.
#[derive(Default)]
pub(crate) struct Content {
    condition: Option<Expression>,
    select: Option<Expression>,
    /// The decoder that the options name. It replaces the bodies in all formats.
    decoder: Option<Decoder>,
    /// Used without `decoder`, and only for expressions and for display.
    remembered: Remembered,
    /// Whether people read the output, so that it shows bodies as `remembered` decodes them.
    pub(crate) is_displayed: bool,
    pub(crate) encoding: Option<TextEncoding>,
    /// Whether the first problem with a message is an error, because a group would count it as consumed.
    pub(crate) stops_at_problems: bool,
    /// Whether `rmq produce` may read the results of `select`.
    keeps_bodies: bool,
    /// Whether `--edit` has changed a message.
    pub(crate) has_edited: Cell<bool>,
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

    fn report(&self, cli: &Cli, label: &str, hint: &str) {
        if let Some(ProblemCount { count, first }) = self.0.take() {
            cli.out.record_gap(&format!("{label}: {count}; the first is {first}"), hint);
        }
    }
}

impl Content {
    /// Accepts all messages, and decodes their bodies.
    pub(crate) fn decoding(options: &BodyArgs, source: &Cli) -> CommandResult<Self> {
        let decoder = options.decoder()?;
        let out = &source.out;
        Ok(Self {
            remembered: if decoder.is_some() {
                Remembered::default()
            } else {
                Remembered::of(source)?
            },
            is_displayed: out.is_for_browser() || (out.is_table() && !out.is_piped()),
            decoder,
            encoding: options.encoding,
            ..Self::default()
        })
    }

    pub(crate) fn has_condition(&self) -> bool {
        self.condition.is_some()
    }

    pub(crate) fn has_select(&self) -> bool {
        self.select.is_some()
    }

    /// Returns whether `message` matches. Replaces its body by what the options decode; a body that does not decode
    /// stays as it is.
    ///
    /// # Errors
    /// The expression exceeds a limit, or see [`Content::stops_at_problems`].
    pub(crate) fn accept(
        &self,
        message: &mut ReceivedMessage,
        queue: &MessageQueue,
    ) -> CommandResult<bool> {
        match self.decoded(&message.body) {
            Ok(Some(body)) => message.body = body.into(),
            Ok(None) => {}
            Err(problem) => self.add_problem(&self.undecodable, message, &problem)?,
        }

        let Some(condition) = &self.condition else { return Ok(true) };
        let holds = condition
            .holds(input_for(condition, &*self.for_expression(message, true)?, queue))
            .map_err(|excess| ended(condition, message, excess))?;
        holds.or_else(|problem| self.add_problem(&self.failed, message, &problem).map(|()| false))
    }

    fn add_problem(
        &self,
        to: &Problems,
        message: &ReceivedMessage,
        problem: &str,
    ) -> CommandResult {
        if self.stops_at_problems {
            return Err(not_consumed(&format!("message {}", message.message_id())).because(problem));
        }
        to.add(message, problem);
        Ok(())
    }

    /// The body as the options convert it; `None` if it stays as it is.
    fn decoded(&self, body: &[u8]) -> Result<Option<Vec<u8>>, String> {
        self.decoder.as_ref().map(|decoder| decoder.decode(body)).transpose()
    }

    /// `message` with the body that the context decodes. `is_first` is false if an expression has seen it before.
    fn for_expression<'m>(
        &self,
        message: &'m ReceivedMessage,
        is_first: bool,
    ) -> CommandResult<Cow<'m, ReceivedMessage>> {
        match self.remembered.decode(message)? {
            Some(Ok(body)) => {
                return Ok(Cow::Owned(ReceivedMessage { body: body.into(), ..message.clone() }));
            }
            Some(Err(problem)) if is_first => {
                self.add_problem(&self.undecodable, message, &problem)?
            }
            Some(Err(_)) | None => {}
        }
        Ok(Cow::Borrowed(message))
    }

    /// The body that a terminal or a page shows in place of the stored one, if the context can decode it.
    pub(crate) fn displayed_body(
        &self,
        message: &ReceivedMessage,
    ) -> CommandResult<Option<Vec<u8>>> {
        Ok(if self.is_displayed {
            self.remembered.decode(message)?.and_then(Result::ok)
        } else {
            None
        })
    }

    /// The view of `message`, with its [`Content::displayed_body`].
    pub(crate) fn view(
        &self,
        message: &ReceivedMessage,
        queue: &MessageQueue,
    ) -> CommandResult<MessageView> {
        let displayed = self.displayed_body(message)?.and_then(|body| String::from_utf8(body).ok());
        Ok(MessageView { displayed, ..MessageView::new(message, queue) })
    }

    /// Prints the results of `--select`. As lines of text, strings have no quotes.
    pub(crate) fn print_selected(
        &self,
        stream: &mut Stream<'_>,
        message: &ReceivedMessage,
        queue: &MessageQueue,
    ) -> CommandResult {
        let strings = if stream.is_text() { Strings::Bare } else { Strings::Quoted };
        self.selected(message, queue, strings)?.iter().try_for_each(|text| stream.push_json(text))
    }

    /// The selected parts of `message`. Strings have no quotes.
    pub(crate) fn selected_texts(
        &self,
        message: &ReceivedMessage,
        queue: &MessageQueue,
    ) -> CommandResult<Vec<Vec<u8>>> {
        self.selected(message, queue, Strings::Bare)
    }

    fn selected(
        &self,
        message: &ReceivedMessage,
        queue: &MessageQueue,
        strings: Strings,
    ) -> CommandResult<Vec<Vec<u8>>> {
        let Some(select) = &self.select else { return Ok(Vec::new()) };
        let message = &*self.for_expression(message, !self.has_condition())?;
        let input = input_for(select, message, queue);
        let body = if self.keeps_bodies { ExactBody::of(&input, &message.body) } else { None };
        let amend = |result| match &body {
            Some(body) => body.added_to(result),
            None => result,
        };
        let results = select
            .results(input, strings, &amend)
            .map_err(|excess| ended(select, message, excess))?;

        if let Some(problem) = results.problem {
            self.add_problem(&self.failed, message, &problem)?;
        }
        Ok(results.texts)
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
            let views = found.iter().map(|(queue, message)| self.view(message, queue));
            cli.out.list(&views.collect::<CommandResult<Vec<_>>>()?)?;
        }
        self.report(cli);
        Ok(())
    }

    /// Forgets the problems so far, before messages are read again.
    pub(crate) fn forget_problems(&self) {
        self.undecodable.0.take();
        self.failed.0.take();
    }

    /// Makes the result incomplete if messages have had problems since the last call.
    pub(crate) fn report(&self, cli: &Cli) {
        let label = "messages whose bodies do not decode and stay as they are";
        self.undecodable.report(
            cli,
            label,
            "check --decode, --type or --encoding, or select the messages with --tag",
        );
        self.failed.report(cli, "messages for which the jq expression failed", SKIP_HINT);
    }
}

/// The error for a `message` that a consumer group keeps, because it cannot be printed.
pub(crate) fn not_consumed(message: &str) -> CommandError {
    CommandError::failed(format!("{message} cannot be printed, and stays unconsumed"))
        .hint("correct the options, or skip it with `rmq offset reset --shift-by 1`")
}

/// The error for an expression that exceeds a limit. It ends the command, because the expression would
/// probably take as long for each further message.
fn ended(
    Expression { option, .. }: &Expression,
    message: &ReceivedMessage,
    excess: Excess,
) -> CommandError {
    let id = message.message_id();
    CommandError::failed(format!("the expression of {option} was ended at message {id}"))
        .because(excess)
        .hint("check that its loops and recursions end")
}

/// As much of the [`document`] as `expression` needs.
fn input_for(expression: &Expression, message: &ReceivedMessage, queue: &MessageQueue) -> Val {
    match json_value(&message.body) {
        Some(body) if expression.reads_only_body => {
            Val::obj([("body".to_owned().into(), body)].into_iter().collect())
        }
        body => document_with(body, message, queue),
    }
}

/// The input of the expressions.
fn document(message: &ReceivedMessage, queue: &MessageQueue) -> Val {
    document_with(json_value(&message.body), message, queue)
}

/// Like [`document`]. `body` is the value of a body that is JSON.
fn document_with(body: Option<Val>, message: &ReceivedMessage, queue: &MessageQueue) -> Val {
    let view = serde_json::to_vec(&MessageView::new(message, queue)).unwrap_or_default();
    let mut document = jaq_json::read::parse_single(&view).unwrap_or_default();
    if let (Val::Obj(fields), Some(body)) = (&mut document, body) {
        jaq_json::Rc::make_mut(fields).insert("body".to_owned().into(), body);
    }
    document
}
