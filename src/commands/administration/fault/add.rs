//! `rmq fault add`: make servers misbehave for some requests.

use std::time::Duration;

use super::{Step, carry_out, check_allowed, hosts};
use rmq_admin::faults::FaultHost;
use rmq_cli::command::{Command, JsonForm};
use rmq_cli::error::{CommandError, CommandResult, Kind};
use rmq_cli::invocation::Cli;
use rmq_cli::output::changes::ChangeRow;
use rmq_cli::target::TargetArgs;
use rmq_cli::values::duration;
use rmq_client::error::ClientError;
use rmq_protocol::bodies::faults::{
    ALL_REQUESTS, Effect, Fault, FaultChange, FaultList, Operation,
};
use rmq_protocol::name_rules::{check_group, check_topic};
use rmq_protocol::request::responses::ResponseCode;
use rmq_util::nearest::nearest;

/// Make the brokers of a test fail, delay or repeat requests
///
/// Give one effect: --error, --delay, --lose-response, --duplicate or --close. The fault lasts until its --count or
/// its time is used up, until `rmq fault clear`, or until the server restarts. Each master counts for itself, and so
/// does each name server. Adding the same fault again begins it anew.
///
/// The Java clients repeat a failed send twice, so it takes --count 3 to fail one of their sends. A delivery is a
/// response that has messages. For a consumer that pulls, an acknowledgement is the commit of an offset.
///
/// Only the servers of `rmq up` and `rmq run` accept faults, and those that were started with --allow-faults.
#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("effect").required(true))]
#[command(override_usage = "rmq fault add [OPTIONS] <REQUESTS>")]
pub struct FaultAdd {
    /// Requests to disturb: send, deliver, ack or route
    #[arg(value_enum, hide_possible_values = true)]
    requests: Requests,
    /// Only requests for this topic
    #[arg(long)]
    topic: Option<String>,
    /// Only requests of this consumer group, or sends of this producer group
    #[arg(long)]
    group: Option<String>,
    /// Refuse with this code, such as SYSTEM_BUSY
    #[arg(long, value_name = "CODE", group = "effect", value_parser = response_code)]
    error: Option<i32>,
    /// Carry out the request, and respond this much later
    #[arg(long, value_name = "TIME", group = "effect", value_parser = duration)]
    delay: Option<Duration>,
    /// Carry out the request, and never respond
    #[arg(long, group = "effect")]
    lose_response: bool,
    /// Deliver each message twice
    #[arg(long, group = "effect")]
    duplicate: bool,
    /// Close the connection instead of responding
    #[arg(long, group = "effect")]
    close: bool,
    /// End after this many requests
    #[arg(long, value_name = "N")]
    count: Option<u64>,
    /// End after this time
    #[arg(long = "for", value_name = "TIME", value_parser = duration)]
    duration: Option<Duration>,
    /// Only this share of the requests, such as 10%
    #[arg(long, value_name = "PERCENT", value_parser = parts_per_million)]
    share: Option<u32>,
    /// Number that selects the requests of --share; the same number selects the same ones
    #[arg(long, value_name = "N", default_value_t = 1, requires = "share", hide_short_help = true)]
    seed: u32,
    #[command(flatten)]
    target: TargetArgs,
    /// Show the planned changes without applying them
    #[arg(long, hide_short_help = true)]
    dry_run: bool,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum Requests {
    #[value(alias = "produce")]
    Send,
    #[value(aliases = ["delivery", "receive", "consume"])]
    Deliver,
    #[value(alias = "acknowledge")]
    Ack,
    Route,
}

/// Parses the name or the number of a response code.
fn response_code(text: &str) -> Result<i32, String> {
    let name = text.to_ascii_uppercase().replace('-', "_");
    let names = ResponseCode::NAMED.iter().map(|code| code.name());
    let named = ResponseCode::NAMED.iter().find(|code| code.name() == name);
    named.map(|code| code.code()).or_else(|| text.parse().ok()).ok_or_else(|| match nearest(&name, names) {
        Some(meant) => format!("no response code has this name; did you mean {meant}?"),
        None => "expected a number, or a name such as SYSTEM_BUSY, SYSTEM_ERROR or SERVICE_NOT_AVAILABLE".to_owned(),
    })
}

/// Parses `10%`. Without the sign, `0.1` could mean a tenth or a thousandth.
fn parts_per_million(text: &str) -> Result<u32, String> {
    let percent = text.strip_suffix('%').and_then(|number| number.trim().parse::<f64>().ok());
    let percent = percent.filter(|percent| (0.0001..=100.0).contains(percent));
    let percent = percent.ok_or("expected a percentage between 0.0001% and 100%, such as 10%")?;
    Ok((percent / 100.0 * f64::from(ALL_REQUESTS)).round() as u32)
}

impl Command for FaultAdd {
    const EXAMPLES: &'static [&'static str] = &[
        "rmq fault add send --topic Orders --error SYSTEM_BUSY --count 3",
        "rmq fault add send --topic Orders --lose-response --share 10%",
        "rmq fault add deliver --group billing --duplicate --count 1",
    ];
    const EXITS: &'static [Kind] =
        &[Kind::Failed, Kind::NotFound, Kind::Partial, Kind::Unreachable, Kind::Refused];
    const JSON: &'static [JsonForm] = &[JsonForm::rows::<ChangeRow>("")];

    fn run(self, cli: &Cli) -> CommandResult {
        let fault = self.fault()?;
        cli.change(self.dry_run, async |run| {
            run.add_to_scope(self.target.view(&run.admin).await?);
            let servers = run.admin.faults_on(hosts(&run.admin, &self.target).await?).await?;
            // Every broker answers the route queries of gRPC clients.
            let is_concerned = |(host, _): &&(FaultHost, FaultList)| {
                fault.operation == Operation::Route
                    || matches!(host, FaultHost::Broker(broker) if broker.is_master() || self.target.is_one_broker())
            };
            check_allowed(servers.iter().filter(is_concerned), "faults")?;
            // A producer can still create the topic, so a misspelling is no error.
            if let Some(topic) = &fault.topic
                && run.admin.for_auxiliary_query().topic_names().await.is_ok_and(|names| !names.contains(topic))
            {
                run.cli.out.note(&format!("Topic {topic} does not exist yet"));
            }

            let step = |(host, list): &(FaultHost, FaultList)| {
                let after = format!("fault {}", fault.id());
                let before = list.faults.iter().find(|state| state.fault == fault).map(|state| {
                    let is_unused = state.struck == 0 && fault.duration_ms.is_none();
                    if is_unused { after.clone() } else { format!("{after}, used") }
                });
                Step::new(host, before, Some(after), FaultChange::Add(fault.clone()))
            };
            carry_out(run, servers.iter().filter(is_concerned).map(step).collect()).await
        })
    }
}

impl FaultAdd {
    fn fault(&self) -> CommandResult<Fault> {
        self.topic.as_deref().map_or(Ok(()), check_topic).map_err(ClientError::from)?;
        self.group.as_deref().map_or(Ok(()), check_group).map_err(ClientError::from)?;
        let ms = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let fault = Fault {
            operation: match self.requests {
                Requests::Send => Operation::Send,
                Requests::Deliver => Operation::Deliver,
                Requests::Ack => Operation::Ack,
                Requests::Route => Operation::Route,
            },
            effect: match (self.error, self.delay) {
                (Some(code), _) => Effect::Error(code),
                (_, Some(delay)) => Effect::Delay(ms(delay)),
                _ if self.lose_response => Effect::LoseResponse,
                _ if self.duplicate => Effect::Duplicate,
                _ => Effect::Close,
            },
            topic: self.topic.as_deref().map(Into::into),
            group: self.group.as_deref().map(Into::into),
            count: self.count,
            duration_ms: self.duration.map(ms),
            share_ppm: self.share.unwrap_or(ALL_REQUESTS),
            seed: self.seed.into(),
        };
        fault
            .check()
            .map_err(|reason| CommandError::usage("this fault is not possible").because(reason))?;
        Ok(fault)
    }
}
