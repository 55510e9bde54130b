//! `rmq cluster node` and `rmq cluster recover`: change the members of a group with automatic failover.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use rmq_admin::Admin;
use rmq_admin::ResultSummary;
use rmq_admin::view::BrokerRow;
use rmq_cli::command::{Command, JsonForm};
use rmq_cli::error::{CommandError, CommandResult, Kind};
use rmq_cli::invocation::Cli;
use rmq_cli::output::changes::ChangeRow;
use rmq_cli::output::changes::Conclude;
use rmq_cli::output::progress::Bar;
use rmq_client::error::ClientError;
use rmq_protocol::bodies::route::MASTER_ID;
use rmq_protocol::headers::members::ChangeMembersHeader;
use rmq_protocol::names::BrokerName;
use rmq_protocol::request::responses::ResponseCode;

/// Pause between two checks whether the change is complete.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Time without progress after which the command gives up.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);
/// Result of a completed change.
const DONE: &str = "done";
const EXITS: &[Kind] = &[Kind::Failed, Kind::NotFound, Kind::Unreachable, Kind::Refused];

/// Add a broker to a group with automatic failover
///
/// Start the new broker first, with an empty store and with itself and the other members in
/// dLegerPeers. The command waits until the broker has all messages, which can take long. If you
/// interrupt it, the broker continues to copy; run the command again to complete the change.
#[derive(Debug, clap::Args)]
pub struct NodeAdd {
    /// Name of the brokers in the group (brokerName)
    #[arg(value_name = "GROUP")]
    group: String,
    /// The new member with its address, as in dLegerPeers
    #[arg(value_name = "MEMBER-HOST:PORT")]
    node: String,
}

/// Remove a broker from a group with automatic failover
///
/// If the broker leads the group, another one takes over first. Afterwards, stop the broker; its
/// store is no longer needed.
#[derive(Debug, clap::Args)]
pub struct NodeRemove {
    /// Name of the brokers in the group (brokerName)
    #[arg(value_name = "GROUP")]
    group: String,
    /// The member to remove, such as n1
    #[arg(value_name = "MEMBER")]
    node: String,
}

/// Replace a broker of a group with automatic failover
///
/// Adds the new broker, waits until it has all messages, and then removes the old one, which may be
/// down. See `rmq cluster node add` for how to start the new broker.
#[derive(Debug, clap::Args)]
pub struct NodeReplace {
    /// Name of the brokers in the group (brokerName)
    #[arg(value_name = "GROUP")]
    group: String,
    /// The member to remove, such as n1
    #[arg(value_name = "OLD")]
    old: String,
    /// The new member with its address, as in dLegerPeers
    #[arg(value_name = "MEMBER-HOST:PORT")]
    new: String,
}

/// Let a group without a leader continue without its missing members
///
/// With ASYNC_FLUSH, a group waits for all members after a power cut, because any of them may be
/// the only one with the newest messages. Use this command if a member will not return. The others
/// elect a leader and remove the missing members. Acknowledged messages that only these had on disk
/// are lost. A majority of the members must run.
///
/// In controller mode, one running broker is enough, and no controller is needed. Everything that
/// this broker lacks is lost, such as the messages that the other one has acknowledged alone. A
/// removed broker that returns stops when it reaches this broker, or a controller or name server
/// that knows of the recovery. Until then it can acknowledge messages, which are lost too.
#[derive(Debug, clap::Args)]
pub struct Recover {
    /// Name of the brokers in the group (brokerName)
    #[arg(value_name = "GROUP")]
    group: String,
}

impl Command for NodeAdd {
    const EXAMPLES: &'static [&'static str] = &[
        "rmq cluster node add RaftNode00 n3-10.0.0.4:40911",
        "rmq cluster node add RaftNode00 n4-broker-4:40911 -o json",
    ];
    const EXITS: &'static [Kind] = EXITS;
    const JSON: &'static [JsonForm] = &[JsonForm::rows::<ChangeRow>("")];

    fn run(self, cli: &Cli) -> CommandResult {
        change(cli, &self.group, &[adding(&self.node)])
    }
}

impl Command for NodeRemove {
    const EXAMPLES: &'static [&'static str] =
        &["rmq cluster node remove RaftNode00 n1", "rmq cluster node remove RaftNode00 n1 -o json"];
    const EXITS: &'static [Kind] = EXITS;
    const JSON: &'static [JsonForm] = &[JsonForm::rows::<ChangeRow>("")];

    fn run(self, cli: &Cli) -> CommandResult {
        change(cli, &self.group, &[removing(&self.node)])
    }
}

impl Command for NodeReplace {
    const EXAMPLES: &'static [&'static str] = &[
        "rmq cluster node replace RaftNode00 n1 n3-10.0.0.4:40911",
        "rmq cluster node replace RaftNode00 n1 n3-broker-3:40911 -o json",
    ];
    const EXITS: &'static [Kind] = EXITS;
    const JSON: &'static [JsonForm] = &[JsonForm::rows::<ChangeRow>("")];

    fn run(self, cli: &Cli) -> CommandResult {
        change(cli, &self.group, &[adding(&self.new), removing(&self.old)])
    }
}

impl Command for Recover {
    const EXAMPLES: &'static [&'static str] =
        &["rmq cluster recover RaftNode00", "rmq cluster recover RaftNode00 --yes -o json"];
    const EXITS: &'static [Kind] = EXITS;
    const JSON: &'static [JsonForm] = &[JsonForm::rows::<ChangeRow>("")];

    fn run(self, cli: &Cli) -> CommandResult {
        let group = BrokerName::from(self.group.as_str());
        let lost = cli.with_admin(async |admin| {
            let listed = admin.members_of_broker(&group).await?;
            let is_pair = listed.iter().any(|broker| broker.pair.is_some());
            let brokers = Vec::from_iter(listed.into_iter().map(|broker| broker.row));
            let lost = missing_members(&group, &brokers, is_pair)?;
            let names = lost.join(" and ");

            if lost.is_empty() {
                cli.confirm(&format!("All members of {group} run. Continue with the most complete journal? Acknowledged messages and settings that it lacks are lost."))?;
            } else if is_pair {
                cli.out.warn(&format!("keep {names} stopped. If it runs, and reaches neither the remaining broker nor a controller or name server that knows of this recovery, it can acknowledge messages that are lost too"));
                cli.confirm(&format!("Remove {names} from {group}? All messages and settings that {names} has acknowledged while it was alone are lost, as is everything else that the remaining broker lacks."))?;
            } else {
                cli.confirm(&format!("Remove {names} from {group}? Acknowledged messages that only {names} had on disk are lost."))?;
            }

            // Ask each running member to stop waiting for the lost members, so that an election can
            // begin.
            for running in brokers.iter().filter(|row| row.group.is_some()) {
                admin.declare_lost(&running.address, &lost).await?;
            }

            let began = Instant::now();
            while leader_state(&admin, &group).await?.members.is_none() {
                if began.elapsed() > STALL_TIMEOUT {
                    return Err(CommandError::failed("the members have not elected a leader")
                        .hint("see their logs; they must reach each other"));
                }
                tokio::time::sleep(POLL_INTERVAL).await;
            }
            Ok(lost)
        })?;

        cli.out.warn(
            "consumers that store their own offsets, such as broadcasting ones, can be ahead of the \
             recovered log and skip new messages. Move them back; `rmq doctor` prints the commands \
             for broadcasting groups",
        );
        change(cli, &group, &lost.iter().map(|member| removing(member)).collect::<Vec<_>>())
    }
}

/// Returns the members that do not run. Fails if the group has a master, or too few members run.
fn missing_members(
    group: &BrokerName,
    brokers: &[BrokerRow],
    is_pair: bool,
) -> CommandResult<Vec<String>> {
    if brokers.is_empty() {
        return Err(ClientError::NoBroker { broker: group.clone() }.into());
    }

    // A member that rejects the request is running, so it must not be declared lost.
    let mut refusals = ResultSummary { complete: 0, ..ResultSummary::of(brokers) };
    refusals.gaps.retain(|gap| !gap.failure.unreachable);
    refusals.conclude("members did not return their state")?;

    if brokers.iter().any(|row| row.broker_id == MASTER_ID && row.error.is_none()) {
        return Err(CommandError::failed(format!("{group} has a master and needs no recovery"))
            .hint("`rmq cluster node remove GROUP MEMBER` removes a member without a loss"));
    }

    let running: Vec<_> = brokers.iter().filter_map(|row| row.group.as_ref()).collect();
    let all: BTreeSet<&String> =
        running.iter().flat_map(|membership| &membership.members).collect();
    let is_missing = |name: &&String| running.iter().all(|membership| membership.member != **name);
    let missing: Vec<String> = all.iter().copied().filter(is_missing).cloned().collect();

    // A pair can continue with one broker. Other groups need a majority.
    let is_last_copy = is_pair && running.len() == 1 && !missing.is_empty();
    if !is_last_copy && missing.len() * 2 >= all.len() {
        return Err(CommandError::failed(format!("no majority of the members of {group} runs"))
            .hint("start more members, or start the most complete one as a single master"));
    }
    Ok(missing)
}

fn adding(node: &str) -> ChangeMembersHeader {
    ChangeMembersHeader { add: Some(node.to_owned()), ..Default::default() }
}

fn removing(node: &str) -> ChangeMembersHeader {
    ChangeMembersHeader { remove: Some(node.to_owned()), ..Default::default() }
}

/// Makes the changes one after the other, and shows the members before and after.
fn change(cli: &Cli, group: &str, changes: &[ChangeMembersHeader]) -> CommandResult {
    let group = BrokerName::from(group);
    cli.with_admin(async |admin| {
        let before = leader_state(&admin, &group).await?.members;
        for change in changes {
            let was_member = before.as_deref().is_some_and(|names| is_to_remove(change, names));
            apply_change(cli, &admin, &group, change, was_member).await?;
        }

        // Name servers may still name a removed leader, which does not learn of its removal.
        let has_removed = |names: &str| changes.iter().any(|change| is_to_remove(change, names));
        let began = Instant::now();
        let (address, after) = loop {
            let LeaderState { address, members: after } = leader_state(&admin, &group).await?;
            let is_current = after.as_deref().is_some_and(|names| !has_removed(names));
            if is_current || began.elapsed() > STALL_TIMEOUT {
                break (address, after);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        };

        let row = ChangeRow::planned(&group, address, before, after);
        cli.out.list(&[ChangeRow { result: DONE, ..row }])
    })
}

/// Whether `change` removes one of the members in `names`, which are separated by commas.
fn is_to_remove(change: &ChangeMembersHeader, names: &str) -> bool {
    names.split(',').any(|name| change.remove.as_deref() == Some(name))
}

/// Makes one change, and shows how much a new member still has to copy. `was_member` says whether the group
/// had the member that is to be removed.
async fn apply_change(
    cli: &Cli,
    admin: &Admin,
    group: &BrokerName,
    change: &ChangeMembersHeader,
    was_member: bool,
) -> CommandResult {
    let mut bar: Option<(u64, Bar<'_>)> = None;
    let mut last_behind = None;
    let mut last_progress = Instant::now();
    loop {
        // A change that takes long must be requested again until the leader reports that it is
        // done.
        let response = match admin.change_members(group, change).await {
            // A leader has completed an interrupted attempt, and knows no such member any more.
            Err(error)
                if was_member && error.response_code() == Some(ResponseCode::SystemError) =>
            {
                let members = leader_state(admin, group).await?.members;
                let is_gone = members.is_some_and(|names| !is_to_remove(change, &names));
                return if is_gone { Ok(()) } else { Err(error.into()) };
            }
            result => result?,
        };
        if response.is_done {
            return Ok(());
        }

        if response.behind_bytes != last_behind {
            last_behind = response.behind_bytes;
            last_progress = Instant::now();
        }
        if last_progress.elapsed() > STALL_TIMEOUT {
            return Err(CommandError::failed("the new broker does not copy any more")
                .hint("see its log; then run the command again"));
        }

        if let Some(behind) = response.behind_bytes.map(i64::unsigned_abs) {
            let (total, bar) = bar.get_or_insert_with(|| (behind, Bar::of_bytes(&cli.out, behind)));
            bar.set(total.saturating_sub(behind));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// The leader of a failover group.
pub(crate) struct LeaderState {
    /// Empty if the group has no leader.
    address: String,
    /// The members that the leader knows, separated by commas. `None` without a leader or without failover.
    pub(crate) members: Option<String>,
}

pub(crate) async fn leader_state(admin: &Admin, group: &BrokerName) -> CommandResult<LeaderState> {
    let leader = admin.leader_of(group).await?;
    let members = leader.as_ref().and_then(|row| Some(row.group.as_ref()?.members.join(",")));
    Ok(LeaderState { address: leader.map(|row| row.address).unwrap_or_default(), members })
}
