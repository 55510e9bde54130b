//! Sets up logging to standard error.

use tracing::field::Field;
use tracing::level_filters::LevelFilter;
use tracing::{Event, Subscriber};
use tracing_subscriber::field::MakeExt;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::fmt::format::debug_fn;
use tracing_subscriber::layer::{Context, Layer, SubscriberExt};
use tracing_subscriber::util::SubscriberInitExt;

use super::error::{CommandError, CommandResult};
use super::invocation::Cli;
use crate::output::{self, Printer, log_files};
use rmq_node::settings::Warning;
use rmq_util::text::INPUT_LOG;
use rmq_util::text::escaping::one_line;

/// Environment variable with the log level, such as `debug`, or `rmq_client=trace` for one module.
pub const LOG_VARIABLE: &str = "RMQ_LOG";

/// Also writes the output of a server to the files of its `roles`, if it has a folder for them.
pub fn copy_to_files(cli: &Cli, roles: &[&str], is_script: bool) {
    log_files::begin(roles, is_script).unwrap_or_else(|problem| cli.out.warn(&problem));
}

/// Prints warnings about the configuration.
pub fn warn(cli: &Cli, warnings: &[Warning]) {
    warnings.iter().for_each(|warning| cli.out.warn(&warning.to_string()));
}

/// Starts logging at the level of `-v`, or else of `RMQ_LOG`. The default is `info` for servers.
/// Other commands print warnings instead, so that users see when the client library loses or skips a message.
pub fn start(cli: &Cli, is_node: bool) -> CommandResult {
    let from_environment = std::env::var(LOG_VARIABLE).ok().filter(|text| !text.trim().is_empty());
    let has_log = is_node || cli.global.verbose > 0 || from_environment.is_some();
    let directives = match (cli.global.verbose, from_environment, is_node) {
        // The manual also allows `rmq::engine::store` for the crate `rmq_store`.
        (0, Some(text), _) => text.replace("rmq::engine::", "rmq_"),
        (0, None, false) => "error".to_owned(),
        (0, None, true) | (1, ..) => "info".to_owned(),
        (2, ..) => "debug".to_owned(),
        _ => "trace".to_owned(),
    };

    // `INPUT_LOG` has the warnings about the user's files and input. They appear unless `--quiet`
    // is set.
    let input = if cli.global.quiet { "error" } else { "warn" };
    // The Raft library logs errors in ordinary failovers and stops. A member logs why the library has failed.
    let directives = format!("openraft=off,{INPUT_LOG}={input},{directives}");
    let filter: Targets = directives.parse().map_err(|error| {
        CommandError::usage(format!("{LOG_VARIABLE}=`{directives}` is no log level"))
            .because(error)
            .hint("write error, warn, info, debug or trace")
    })?;

    if !has_log {
        let out = cli.out.with_format(cli.out.format());
        tracing_subscriber::registry().with(Warnings(out)).with(filter).init();
        return Ok(());
    }

    // Values can be names that clients have chosen. They must not begin a line or control a terminal.
    let fields = debug_fn(|line, field, value| {
        let value = format!("{value:?}");
        match field.name() {
            "message" => write!(line, "{}", one_line(&value)),
            name => write!(line, "{name}={}", one_line(&value)),
        }
    });

    tracing_subscriber::fmt()
        .with_ansi(output::log_is_coloured(cli.global.color))
        .with_target(is_node || cli.global.verbose > 1)
        .fmt_fields(fields.delimited(" "))
        .with_max_level(LevelFilter::TRACE)
        .with_writer(|| log_files::Copied(output::log_stream()))
        .finish()
        .with(filter)
        .init();
    Ok(())
}

/// Prints events like the warnings of a command.
struct Warnings(Printer);

impl<S: Subscriber> Layer<S> for Warnings {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let mut text = String::new();
        let mut details = Vec::new();
        let mut cause = String::new();
        event.record(&mut |field: &Field, value: &dyn std::fmt::Debug| match field.name() {
            "message" => text = format!("{value:?}"),
            "error" => cause = format!(": {value:?}"),
            name => details.push(format!("{name}={value:?}")),
        });
        if !details.is_empty() {
            text = format!("{text} ({})", details.join(" "));
        }
        self.0.warn(&one_line(&(text + &cause)));
    }
}
