//! What the commands for retention, marks, rate limits and purges share.

pub mod limit;

use futures_util::future::join_all;

use super::group::losses::known_state;
use crate::commands::administration::reach::Reach;
use crate::commands::cli::error::{CommandError, CommandResult};
use crate::commands::cli::invocation::Cli;
use crate::commands::cli::target::TargetArgs;
use crate::commands::output::changes::{ChangeRow, Way, carry_out};
use crate::commands::output::report::Report;
use crate::engine::admin::Admin;
use crate::engine::admin::Answers;
use crate::engine::admin::servers::BrokerAt;
use crate::engine::admin::servers::policies::{PolicyChanges, with_changes};
use crate::engine::admin::toolkit::masters::missed::Missed;
use crate::engine::admin::toolkit::masters::object::Kind as ObjectKind;
use crate::engine::client::error::ClientError;
use crate::engine::protocol::bodies::policy::{self, Attributes, Owner, OwnerKind};
use crate::engine::util::text::escaping::one_line;

/// The value of an option, of which `none` removes the setting.
pub(super) fn unless_none(text: &str) -> Option<String> {
    (text != "none").then(|| text.to_owned())
}

/// `retention=6h sendMessages=500`, or `None` without policies.
pub(crate) fn summary(policies: &Attributes) -> Option<String> {
    let texts = policies.iter().map(|(name, value)| {
        format!("{}={}", name.rsplit('.').next().unwrap_or(name), one_line(value))
    });
    (!policies.is_empty()).then(|| Vec::from_iter(texts).join(" "))
}

pub(super) fn only_on_rmq(broker: &BrokerAt) -> CommandError {
    CommandError::failed(format!("{} at {} cannot do this", broker.name, broker.address))
        .because("it is a broker of Apache, or of rmq 0.1.0; nothing was changed")
}

/// The selected masters; with a `topic`, those that have it. A broker without a master is a gap.
pub(super) async fn masters(
    admin: &Admin,
    target: &TargetArgs,
    topic: Option<&str>,
) -> CommandResult<Vec<BrokerAt>> {
    let route = match topic {
        Some(topic) => Some(admin.topic_route(&topic.into()).await?),
        None => None,
    };
    let mut selected = target.brokers(admin).await?;
    selected.retain(|own| route.as_ref().is_none_or(|route| route.broker(&own.name).is_some()));
    let (masters, mut slaves): (Vec<_>, Vec<_>) =
        selected.into_iter().partition(BrokerAt::is_master);
    slaves.retain(|slave| masters.iter().all(|master| master.name != slave.name));
    match slaves.first() {
        Some(slave) if masters.is_empty() => {
            return Err(ClientError::NoBroker { broker: slave.name.clone() }.into());
        }
        None if masters.is_empty() => {
            return Err(CommandError::not_found("none of the selected brokers has the topic")
                .hint("`rmq topic route TOPIC` shows its brokers"));
        }
        _ => {
            slaves.iter().for_each(|slave| admin.note_gap(&format!("{} has no master", slave.name)))
        }
    }
    Ok(masters)
}

/// Asks all `masters` at once, and collects the rows of their answers. The report fails if one of them does.
pub(super) async fn rows_of<R>(
    masters: &[BrokerAt],
    ask: impl AsyncFn(&BrokerAt) -> Result<Vec<R>, ClientError>,
) -> Report<Vec<R>> {
    let parts = join_all(masters.iter().map(|master| ask(master))).await;
    let mut answers = Answers::default();
    let mut found = Vec::new();
    for (master, part) in masters.iter().zip(parts) {
        found.extend(answers.take(&master.address, part).into_iter().flatten());
    }
    Report { found, ending: answers.conclude("servers failed") }
}

/// Makes `changes` on the selected masters. The question of `way` is asked only if they let messages expire
/// earlier. `on_apache` says what users of Apache can do instead.
pub(super) fn change(
    cli: &Cli,
    (owner, changes): (Owner, PolicyChanges),
    target: &TargetArgs,
    way: Way<'_>,
    on_apache: &str,
) -> CommandResult {
    for (name, value) in &changes {
        value
            .iter()
            .try_for_each(|value| policy::check(owner.kind, name, value))
            .map_err(CommandError::usage)?;
    }
    cli.inquire_and_change(way.dry_run, async |admin| {
        if owner.kind == OwnerKind::Group {
            known_state(&admin, &owner.name.as_str().into()).await?;
        }
        let masters =
            masters(&admin, target, (owner.kind == OwnerKind::Topic).then_some(&owner.name))
                .await?;
        let (mut plan, mut keeps_less) = (Vec::new(), false);
        for master in &masters {
            let all = admin
                .policies_on(master)
                .await?
                .ok_or_else(|| only_on_rmq(master).hint(on_apache))?;
            let before = all
                .into_iter()
                .find(|own| own.owner == owner)
                .map(|own| own.policies)
                .unwrap_or_default();
            let after = with_changes(before.clone(), &changes);
            keeps_less |= policy::keeps_less(&before, &after);
            plan.push(ChangeRow::planned(
                &master.name,
                &master.address,
                summary(&before),
                summary(&after),
            ));
        }
        let kind = match owner.kind {
            OwnerKind::Topic => ObjectKind::Topic,
            OwnerKind::Group => ObjectKind::Group,
            OwnerKind::Account => ObjectKind::AccountLimits,
        };
        let way = Way { question: way.question.filter(|_| keeps_less), ..way };
        let reach = Reach::begin(cli, &admin, target, way.dry_run).await?;
        let ending = carry_out(cli, plan, way, async {
            Ok(admin.set_policies(&masters, &owner, &changes).await)
        })
        .await;
        reach.end(ending, &[Missed::changed(kind.named(&owner.name))]).await
    })
}
