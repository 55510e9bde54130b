//! Prints the messages of `rmq consume` that match its conditions.

use crate::content::Content;
use crate::message_format::MessageFormat;
use crate::message_view::{MessageView, has_key, with_fields};
use rmq_cli::error::{CommandError, CommandResult};
use rmq_cli::invocation::Cli;
use rmq_cli::output::Format;
use rmq_cli::output::progress::Bar;
use rmq_cli::output::stream::Stream;
use rmq_protocol::message::received::ReceivedMessage;
use rmq_protocol::names::MessageQueue;

/// Format of a message with `-o wide`.
const WIDE: &str = "%d{iso}  %t  %b:%q@%o  %m  [%g]  [%k]  %v";

/// Prints messages and counts them.
pub(super) struct MessagePrinter<'c> {
    stream: Stream<'c>,
    format: MessageFormat,
    /// Whether the user has given a format.
    formatted: bool,
    pub(super) content: Content,
    pub(super) cli: &'c Cli,
    /// Number of printed messages.
    pub(super) shown: u64,
    wanted: Option<u64>,
    /// Number of messages that were received but cannot be decoded.
    pub(super) skipped: u64,
    /// The value of `--key`.
    pub(super) key: Option<String>,
    /// Counts the messages that did not match since the last printed message.
    search: Option<Search<'c>>,
}

struct Search<'c> {
    bar: Bar<'c>,
    passed: u64,
}

impl<'c> MessagePrinter<'c> {
    pub(super) fn new(
        cli: &'c Cli,
        format: Option<MessageFormat>,
        wanted: Option<u64>,
        content: Content,
    ) -> CommandResult<Self> {
        let formatted = format.is_some();
        let text = if cli.out.format() == Format::Wide { WIDE } else { "%v" };
        let format = format.map_or_else(|| text.parse(), Ok).map_err(CommandError::failed)?;
        let stream = Stream::new(&cli.out);
        Ok(Self {
            stream,
            format,
            formatted,
            content,
            cli,
            shown: 0,
            wanted,
            skipped: 0,
            key: None,
            search: None,
        })
    }

    /// Prints `message` if it matches. Returns whether it does.
    /// The body in `message` is replaced by the printed one.
    pub(super) fn show(
        &mut self,
        message: &mut ReceivedMessage,
        queue: &MessageQueue,
    ) -> CommandResult<bool> {
        if !has_key(message, self.key.as_deref()) || !self.content.accept(message, queue)? {
            self.pass_over();
            return Ok(false);
        }

        self.search = None;
        let number = self.shown + 1;
        if !self.content.has_select()
            && let Some(body) = self.content.displayed_body(message)?
        {
            message.body = body.into();
        }
        let text = || {
            if self.format.is_body() {
                [&message.body[..], b"\n"].concat()
            } else {
                with_fields(message, queue, number, |fields| {
                    let mut text = Vec::new();
                    self.format.write(fields, &mut text);
                    text
                })
            }
        };

        if self.content.has_select() {
            self.content.print_selected(&mut self.stream, message, queue)?;
        } else if self.formatted {
            self.cli.out.raw(&text())?;
        } else {
            self.stream.push(|| MessageView::new(message, queue), text)?;
        }
        self.shown = number;
        Ok(true)
    }

    /// Counts a message that does not match. A long search shows its progress.
    pub(super) fn pass_over(&mut self) {
        let out = &self.cli.out;
        let search =
            self.search.get_or_insert_with(|| Search { bar: Bar::new(out, None, true), passed: 0 });
        search.passed += 1;
        search.bar.set(search.passed);
    }

    pub(super) fn is_enough(&self) -> bool {
        self.wanted.is_some_and(|wanted| self.shown >= wanted)
    }

    pub(super) fn finish(self) -> CommandResult {
        drop(self.search);
        self.content.report(self.cli);
        if !self.formatted {
            self.stream.finish()?;
        }
        match self.skipped {
            0 => Ok(()),
            skipped => Err(CommandError::failed(format!(
                "messages that cannot be decoded were skipped: {skipped}"
            ))),
        }
    }
}
