//! `rmq context remember` and `forget`: save in a context how the bodies of a topic are decoded.

use crate::content::decoding::FormArgs;
use crate::content::program::words_of;
use rmq_cli::command::Command;
use rmq_cli::contexts::{BodyForm, Contexts};
use rmq_cli::error::{CommandError, CommandResult, Kind};
use rmq_cli::invocation::Cli;
use rmq_client::error::ClientError;
use rmq_protocol::name_rules::check_topic;

/// Remember how the bodies of a topic are decoded
///
/// Terminals and the console then show the decoded bodies of the topic, of its retries and of its dead letters, and
/// --where and --select see them. Pipes, JSON, --raw, backups and resent messages keep the stored bytes. A decoder
/// on the command line of a command replaces the remembered one.
///
/// The console runs a program only if it was started with the same --decode-with. Write the paths in PROGRAM as
/// absolute paths, so that it works in every directory.
#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("decoder").required(true).multiple(true).args(["decode", "decode_with", "proto"]))]
#[command(mut_args = |option| option.hide_short_help(false))]
#[command(override_usage = "rmq context remember [OPTIONS] <TOPIC>")]
pub struct ContextRemember {
    /// The topic
    topic: String,
    #[command(flatten)]
    form: FormArgs,
}

impl Command for ContextRemember {
    const EXAMPLES: &'static [&'static str] = &[
        "rmq context remember Orders --decode gzip",
        "rmq context remember Payments --decode-with 'java -jar /opt/hessian-lines.jar'",
    ];
    const EXITS: &'static [Kind] = &[Kind::Failed, Kind::NotFound];

    fn run(self, cli: &Cli) -> CommandResult {
        check_topic(&self.topic).map_err(ClientError::from)?;
        self.form.proto.load()?;
        self.form.decode_with.as_deref().map(words_of).transpose()?;
        let mut form = self.form.to_form();
        form.proto = form
            .proto
            .map(std::path::absolute)
            .transpose()
            .map_err(|e| CommandError::io("finding --proto", &e))?;
        let steps = form.to_string();
        let (name, _) = replace(cli, &self.topic, Some(form))?;
        cli.out.note(&format!(
            "Context {name} decodes the bodies of topic {} with {steps}",
            self.topic
        ));
        Ok(())
    }
}

/// Forget how the bodies of a topic are decoded
#[derive(Debug, clap::Args)]
pub struct ContextForget {
    /// The topic
    topic: String,
}

impl Command for ContextForget {
    const EXAMPLES: &'static [&'static str] =
        &["rmq context forget Orders", "rmq context forget Orders --context local"];
    const EXITS: &'static [Kind] = &[Kind::Failed, Kind::NotFound];

    fn run(self, cli: &Cli) -> CommandResult {
        let topic = &self.topic;
        cli.out.note(&match replace(cli, topic, None)? {
            (name, Some(form)) => {
                format!("Context {name} no longer decodes the bodies of topic {topic} with {form}")
            }
            (name, None) => format!("Context {name} remembers nothing about topic {topic}"),
        });
        Ok(())
    }
}

/// Replaces what the selected context remembers about `topic`. Returns the name of the context, and the former value.
fn replace(
    cli: &Cli,
    topic: &str,
    form: Option<BodyForm>,
) -> CommandResult<(String, Option<BodyForm>)> {
    let no_context = || {
        CommandError::not_found("no context is selected")
            .hint("name one with --context; -n and NAMESRV_ADDR select a cluster without a context")
    };
    let (name, _) = cli.context()?.ok_or_else(no_context)?;
    let before = Contexts::change(|contexts| {
        let topics = &mut contexts.contexts.get_mut(&name).ok_or_else(no_context)?.topics;
        Ok(match form {
            Some(form) => topics.insert(topic.to_owned(), form),
            None => topics.remove(topic),
        })
    })?;
    Ok((name, before))
}
