//! Shared code of the commands for retention, keep marks, rate limits and purges.

pub mod limit;

use std::collections::BTreeSet;

use futures_util::future::join_all;

use super::group::losses::known_state;
use crate::topic::unread::check_retention;
use rmq_admin::Admin;
use rmq_admin::ResultSummary;
use rmq_admin::servers::BrokerAt;
use rmq_admin::servers::cluster_view::ClusterView;
use rmq_admin::servers::policies::{PolicyChanges, with_changes};
use rmq_admin::toolkit::masters::missed::Missed;
use rmq_admin::toolkit::masters::object::Kind as ObjectKind;
use rmq_cli::error::{CommandError, CommandResult};
use rmq_cli::invocation::Cli;
use rmq_cli::output::changes::Conclude;
use rmq_cli::output::changes::{ChangeRow, Way};
use rmq_cli::output::report::Report;
use rmq_cli::target::TargetArgs;
use rmq_client::error::ClientError;
use rmq_protocol::bodies::policy::{self, Attributes, Owner, OwnerKind, RETENTION};
use rmq_util::text::escaping::one_line;

/// Returns the value of an option, or `None` for the word `none`, which removes the setting.
pub(super) fn unless_none(text: &str) -> Option<String> {
    (text != "none").then(|| text.to_owned())
}

/// `retention=6h sendMessages=500`, or `None` without policies.
pub(crate) fn summary(policies: &Attributes) -> Option<String> {
    let texts = policies.iter().map(|(name, value)| {
        format!("{}={}", name.rsplit('.').next().unwrap_or(name), one_line(value))
    });
    if policies.is_empty() { None } else { Some(Vec::from_iter(texts).join(" ")) }
}

pub(super) fn only_on_rmq(broker: &BrokerAt) -> CommandError {
    CommandError::failed(format!("{} at {} cannot do this", broker.name, broker.address))
        .because("it is a broker of Apache; nothing was changed")
}

/// The selected masters; with a `topic`, those that have it. At least one is registered.
pub(super) async fn masters(
    admin: &Admin,
    target: &TargetArgs,
    topic: Option<&str>,
) -> CommandResult<ClusterView> {
    let view = match topic {
        Some(topic) => target.view_of_topic(admin, &topic.into()).await?,
        None => target.view(admin).await?,
    };
    let view = view.masters();
    if view.is_empty() {
        view.require_all()?;
        return Err(CommandError::not_found("none of the selected brokers has the topic")
            .hint("`rmq topic route TOPIC` shows its brokers"));
    }
    Ok(view)
}

/// Sends a request to all `masters` at once, and collects the rows. The report fails if any request fails.
pub(super) async fn rows_of<R>(
    masters: &[BrokerAt],
    request: impl AsyncFn(&BrokerAt) -> Result<Vec<R>, ClientError>,
) -> Report<Vec<R>> {
    let results = join_all(masters.iter().map(|master| request(master))).await;
    let mut responses = ResultSummary::default();
    let mut found = Vec::new();
    for (master, result) in masters.iter().zip(results) {
        found.extend(responses.take(&master.address, result).into_iter().flatten());
    }
    Report { found, ending: responses.conclude("servers failed") }
}

/// Applies `changes` to the policies of `owner` on the selected masters. The question in `options` is asked
/// only if messages would expire earlier. `on_apache` is the hint for brokers of Apache.
pub(super) fn change(
    cli: &Cli,
    owner: Owner,
    changes: PolicyChanges,
    target: &TargetArgs,
    options: Way<'_>,
    on_apache: &str,
) -> CommandResult {
    for (name, value) in &changes {
        if let Some(value) = value {
            policy::check(owner.kind, name, value).map_err(CommandError::usage)?;
        }
    }

    cli.change(options.dry_run, async |run| {
        let admin = &run.admin;
        let masters = run.add_to_scope(masters_of_owner(admin, target, &owner).await?);

        let mut plan = Vec::new();
        let mut keeps_less = false;
        for master in &masters {
            let all = admin
                .policies_on(master)
                .await?
                .ok_or_else(|| only_on_rmq(master).hint(on_apache))?;
            let before = all
                .into_iter()
                .find(|entry| entry.owner == owner)
                .map(|entry| entry.policies)
                .unwrap_or_default();
            let after = with_changes(before.clone(), &changes);
            keeps_less |= policy::keeps_less(&before, &after);
            if let Some(time) =
                after.get(RETENTION).filter(|time| before.get(RETENTION) != Some(time))
                && run.is_reviewed()
            {
                let warnings =
                    check_retention(admin, master, &owner.name.as_str().into(), time).await?;
                warnings.iter().for_each(|warning| cli.out.warn(warning));
            }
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
        // Names the change that is recorded for a master that is absent.
        run.record_for_absent_masters([Missed::changed(kind.named(&owner.name))]);
        let question = if keeps_less { options.question } else { None };
        run.carry_out(plan, question, admin.set_policies(&masters, &owner, &changes)).await
    })
}

/// The selected masters on which the policies of `owner` belong. For a group, these are all in its clusters.
async fn masters_of_owner(
    admin: &Admin,
    target: &TargetArgs,
    owner: &Owner,
) -> CommandResult<ClusterView> {
    match owner.kind {
        OwnerKind::Topic => masters(admin, target, Some(&owner.name)).await,
        OwnerKind::Account => masters(admin, target, None).await,
        OwnerKind::Group => {
            let side = admin.for_auxiliary_query();
            let state = known_state(&side, &owner.name.as_str().into())
                .await
                .inspect_err(|_| admin.adopt_gaps(&side))?;

            let view = masters(admin, target, None).await?;
            let clusters: BTreeSet<&str> =
                state.parts.iter().map(|(broker, _)| broker.cluster.as_str()).collect();
            match Vec::from_iter(clusters).as_slice() {
                [only] if !target.is_named() && state.gap.is_none() => Ok(view.in_cluster(only)?),
                _ => Ok(view),
            }
        }
    }
}
