//! `rmq broker join`: copy the topics, groups and rights of the other masters to a new master.

use std::time::Duration;

use crate::apply::{ApplyRow, report_plan};
use crate::consumer_wait::{SkipWait, require_readers};
use rmq_admin::Admin;
use rmq_admin::toolkit::masters::{Detail, Masters};
use rmq_admin::toolkit::transfer::cluster_handle::ClusterHandle;
use rmq_admin::toolkit::transfer::tables::queues_of;
use rmq_cli::command::{Command, JsonForm};
use rmq_cli::error::{CommandError, CommandResult, Kind};
use rmq_cli::invocation::Cli;
use rmq_cli::values::{counted, duration};
use rmq_protocol::names::{BrokerName, QueueOffset, TopicName};

/// Time for which an ordered topic must get no message before it gets queues on the new master.
const QUIET: Duration = Duration::from_secs(1);

/// Add a new master to its cluster
///
/// Gives the broker the accounts, users, limits, consumer groups and topics of the other masters. Each
/// topic is read-only on the broker until its online consumers have begun to read there, which can take a
/// minute. Consumer groups begin at its first message. A topic that is ordered, or that only some masters
/// have, stays where it is unless --topic names it. After an interruption, run the command again. A new
/// broker with autoJoinCluster=true does all this by itself.
#[derive(Debug, clap::Args)]
pub struct BrokerJoin {
    /// Names of the new brokers
    #[arg(required = true, value_name = "BROKER")]
    brokers: Vec<String>,
    /// Also spread this ordered or placed topic; can be repeated
    #[arg(short, long = "topic", value_name = "TOPIC")]
    topics: Vec<String>,
    /// Longest wait for consumers to read the new queues
    #[arg(long, value_name = "TIME", default_value = "2m", value_parser = duration)]
    patience: Duration,
    #[command(flatten)]
    wait: SkipWait,
    /// Show the planned changes without applying them
    #[arg(long)]
    dry_run: bool,
}

impl Command for BrokerJoin {
    const EXAMPLES: &'static [&'static str] =
        &["rmq broker join broker-a --dry-run", "rmq broker join broker-a --topic TopicTest"];
    const EXITS: &'static [Kind] = &[
        Kind::Failed,
        Kind::NotFound,
        Kind::Partial,
        Kind::Unreachable,
        Kind::Refused,
        Kind::Interrupted,
    ];
    const JSON: &'static [JsonForm] = &[JsonForm::rows::<ApplyRow>("")];

    fn run(self, cli: &Cli) -> CommandResult {
        let joined = cli.with_admin(async |admin| self.join(cli, &admin).await);
        joined.map_err(|error| match error.kind {
            Kind::Interrupted if !self.dry_run => error.hint("to continue, run the command again"),
            _ => error,
        })?;
        if self.dry_run {
            cli.out.only_warn_of_gaps();
        }
        Ok(())
    }
}

impl BrokerJoin {
    /// Copies rights, consumer groups and topics to the new masters, and shows each change. Fails
    /// if an ordered topic is in use, or if new queues stay read-only because an online consumer
    /// group does not read them.
    async fn join(&self, cli: &Cli, admin: &Admin) -> CommandResult {
        let names = Vec::from_iter(self.brokers.iter().map(|name| BrokerName::from(&**name)));
        let requested = Vec::from_iter(self.topics.iter().map(|name| TopicName::from(&**name)));

        let view = admin.view().await?;
        if let Some(name) = names.iter().find(|name| view.clone().named(name).is_empty()) {
            let headline = format!("no broker `{name}` is registered");
            return Err(CommandError::not_found(headline).hint("rmq broker list"));
        }

        // Reads all masters in the cluster of the first new broker.
        let masters = Masters::around(admin, &names[0], Detail::WithRights).await?;
        for name in &names {
            if !masters.named(name)?.is_writable() {
                cli.out.warn(&format!(
                    "{name} is read-only; `rmq broker config set brokerPermission=6 --broker {name}` lets producers in"
                ));
            }
        }

        let is_unknown =
            |topic: &&TopicName| masters.all.iter().all(|master| master.topic(topic).is_none());
        if let Some(topic) = requested.iter().find(is_unknown) {
            let headline = format!("no master has the topic `{topic}`");
            return Err(CommandError::not_found(headline).hint("rmq topic list"));
        }

        if let Some(source) = masters.unfinished_source_for(&names) {
            let headline = "no running master has the settings of the cluster";
            return Err(CommandError::failed(headline)
                .because(format!("{} is still joining itself", source.name()))
                .hint("run the command again when it has joined, or when another master is back"));
        }

        let plan = masters.plan_join(&names, &requested)?;
        plan.warnings.iter().for_each(|warning| cli.out.warn(warning));
        let mut ordered = plan.new_topics();
        ordered.retain(|topic| masters.is_ordered(topic));
        for topic in ordered {
            match require_pause(admin, &masters, topic).await {
                Err(error) if self.dry_run => cli.out.warn(&error.headline),
                checked => checked?,
            }
            cli.out.warn(&format!(
                "to keep the order of {topic}, its producers must pause for 30 s after the join, until they have the new route"
            ));
        }

        let names = self.brokers.join(", ");
        if plan.differences().is_empty() {
            cli.out.note(&format!("Nothing is left to copy to {names}"));
        }
        if self.dry_run {
            return report_plan(cli, &plan, Vec::new());
        }

        let result = self.wait.carry_out(cli, admin, &masters, &plan, self.patience).await;
        let reported = report_plan(cli, &plan, result.failures);
        require_readers(&result.awaited).and(reported)
    }
}

/// Fails if new queues would let messages overtake earlier ones with the same key.
/// That is the case if the topic gets a message within [`QUIET`], or if a consumer group has
/// unconsumed messages in the topic.
async fn require_pause(admin: &Admin, masters: &Masters, topic: &str) -> CommandResult {
    let refusal = |state: String| {
        CommandError::failed(format!("topic {topic} is ordered, and {state}"))
            .because("messages in the new queues would overtake earlier ones; nothing was changed")
            .hint("stop its producers, let its consumers finish, and run the command again")
    };

    let before = ends_of(admin, masters, topic).await?;
    tokio::time::sleep(QUIET).await;

    let mut waiting = 0;
    if masters.readers_of(topic).next().is_some() {
        for master in &masters.all {
            let queues = master.topic(topic).map_or(0, |config| config.read_queue_nums);
            let cluster = ClusterHandle::of_broker(admin.clone(), &master.at);
            waiting += cluster.unconsumed(master.name(), &topic.into(), 0..queues).await?;
        }
    }

    if before != ends_of(admin, masters, topic).await? {
        return Err(refusal("producers are sending to it".to_owned()));
    }
    match waiting {
        ..=0 => Ok(()),
        count => Err(refusal(format!("has {}", counted(count as usize, "unconsumed message")))),
    }
}

/// Returns the end offsets of all queues of `topic`.
async fn ends_of(admin: &Admin, masters: &Masters, topic: &str) -> CommandResult<Vec<QueueOffset>> {
    let mut ends = Vec::new();
    for master in &masters.all {
        let queues =
            master.topic(topic).into_iter().flat_map(|config| queues_of(master.name(), config));
        let master_ends =
            ClusterHandle::of_broker(admin.clone(), &master.at).all_ends(queues.collect()).await?;
        ends.extend(master_ends.into_iter().map(|(_, end)| end));
    }
    Ok(ends)
}
