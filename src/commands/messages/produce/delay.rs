//! Chooses between a delay level and a timer for `rmq produce`, from the settings of the brokers.
//!
//! A broker accepts both without an error, although its level can have another delay than expected,
//! and although it delivers a timer message at once if it has no timers.

use std::time::Duration;

use crate::template::Delivery;
use rmq_cli::error::{CommandError, CommandResult};
use rmq_cli::invocation::Cli;
use rmq_cli::values::delay_level;
use rmq_client::error::ClientError;
use rmq_client::session::abilities::ServerKind;
use rmq_protocol::delay_level::{DelayLevels, LONGEST_DELAY};
use rmq_protocol::names::{BrokerName, TopicName};
use rmq_util::clock::TimestampMs;

/// How a master can delay messages.
struct DelaySupport {
    broker: BrokerName,
    /// The value of `messageDelayLevel`.
    levels: String,
    has_timers: bool,
    /// The longest delay of a timer, if it is known.
    longest: Option<Duration>,
    /// The longest delay of a message that can be recalled; `None` if the broker recalls none.
    recalls_up_to: Option<Duration>,
}

/// Returns the form of the delay `wanted` that all masters of `topic` support.
pub(super) async fn supported(
    cli: &Cli,
    topic: &TopicName,
    wanted: Delivery,
) -> CommandResult<Delivery> {
    if !wanted.needs_timers() {
        return Ok(wanted);
    }

    // An absent master is ignored, because another master takes its messages.
    let admin = cli.read_only_admin()?.for_auxiliary_query();
    let view = match admin.view_of_topic(topic).await {
        // Any broker can create the topic.
        Err(ClientError::NoRoute { .. }) => admin.view().await?,
        view => view?,
    };
    let masters = view.masters().present();

    let mut known = Vec::new();
    let mut unknown = Vec::new();
    for row in admin.configs_of(masters).await {
        let value = |key| row.config.iter().find(|(name, _)| name == key).map(|(_, value)| value);
        if row.error.is_some() {
            unknown.push(row.broker_name.to_string());
            continue;
        }

        let is_on = |key| value(key).is_some_and(|on| on == "true");
        let has_timers = is_on("timerWheelEnable");
        let is_rmq =
            admin.abilities(&row.address).await.is_ok_and(|server| server.kind == ServerKind::Rmq);
        let can_recall = has_timers && (is_on("recallMessageEnable") || is_rmq);
        let configured = value("timerMaxDelaySec").and_then(|seconds| seconds.parse().ok());
        let longest = configured
            .map(Duration::from_secs)
            .into_iter()
            .chain(is_rmq.then_some(LONGEST_DELAY))
            .min();
        known.push(DelaySupport {
            levels: value("messageDelayLevel").cloned().unwrap_or_default(),
            has_timers,
            longest,
            recalls_up_to: can_recall.then(|| longest.unwrap_or(Duration::MAX)),
            broker: row.broker_name.clone(),
        });
    }

    let delivery = choose(wanted, &known, unknown.is_empty())?;
    if !unknown.is_empty() {
        let assumed = if delivery.needs_timers() { "timers" } else { "the default delay levels" };
        let brokers = unknown.join(", ");
        cli.out.warn(&format!("cannot read the settings of {brokers}; the delay needs {assumed}"));
    }
    Ok(delivery)
}

/// Prefers a timer that can be recalled, and then a level, which every version supports. `are_all` says whether
/// `known` has all brokers; if not, only a default level is tried.
fn choose(wanted: Delivery, known: &[DelaySupport], are_all: bool) -> CommandResult<Delivery> {
    if let Delivery::After(delay) = wanted {
        let can_recall =
            |broker: &DelaySupport| broker.recalls_up_to.is_some_and(|longest| delay < longest);
        if are_all && !known.is_empty() && known.iter().all(can_recall) {
            return Ok(wanted);
        }

        let levels = |broker: &DelaySupport| DelayLevels::parse(&broker.levels).ok();
        let candidate = match known.first() {
            Some(first) if are_all => levels(first).and_then(|table| {
                table.iter().find(|(_, length)| *length == delay).map(|(level, _)| level)
            }),
            _ => delay_level(delay),
        };
        let fits = |level: &i32| {
            known
                .iter()
                .all(|broker| levels(broker).and_then(|table| table.delay(*level)) == Some(delay))
        };
        if let Some(level) = candidate.filter(fits) {
            return Ok(Delivery::AfterLevel(level));
        }
    }

    match known.iter().find(|broker| !broker.has_timers) {
        None => check_length(wanted, known).map(|()| wanted),
        Some(DelaySupport { broker, levels, .. }) => {
            Err(CommandError::failed(format!("the broker {broker} supports only its delay levels"))
                .because("timerWheelEnable is off, or its version is below 5")
                .hint(format!("use a --delay that all brokers have; {broker} has {levels}")))
        }
    }
}

/// Fails if all `known` brokers would refuse the timer.
fn check_length(timer: Delivery, known: &[DelaySupport]) -> CommandResult {
    let delay = match timer {
        Delivery::After(delay) => delay,
        Delivery::At(time) => Duration::from_millis(time.since(TimestampMs::now()).max(0) as u64),
        Delivery::Now | Delivery::AfterLevel(_) => return Ok(()),
    };
    let limits =
        known.iter().map(|broker| (broker.longest.unwrap_or(Duration::MAX), &broker.broker));
    match limits.max().filter(|(longest, _)| delay > *longest) {
        None => Ok(()),
        Some((longest, broker)) => {
            let headline = format!("{broker} delays a message by at most {} s", longest.as_secs());
            Err(CommandError::failed(headline).hint("`rmq broker config get timerMaxDelaySec` shows the limit; without one, it is a year"))
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{DelaySupport, Delivery, choose};

    #[test]
    fn a_level_is_used_only_if_it_has_the_delay_on_every_broker() {
        let wanted = Delivery::After(Duration::from_secs(5));
        let level = |level| Some(Delivery::AfterLevel(level));
        for (brokers, are_all, expected) in [
            (&[("1s 5s", false), ("2s 5s", true)][..], true, level(2)),
            (&[("5s", false)], true, level(1)),
            (&[("1s 9s", true)], true, Some(wanted)),
            (&[("1s 9s", false)], true, None),
            (&[("5s", true), ("1s 5s", true)], true, Some(wanted)),
            (&[("5s", true), ("1s 5s", false)], true, None),
            (&[], false, level(2)),
            (&[("5s", true)], false, Some(wanted)),
        ] {
            let known = Vec::from_iter(brokers.iter().map(|&(levels, has_timers)| DelaySupport {
                broker: "a".into(),
                levels: levels.into(),
                has_timers,
                longest: None,
                recalls_up_to: None,
            }));
            assert_eq!(choose(wanted, &known, are_all).ok(), expected, "{brokers:?} {are_all}");
        }
    }

    #[test]
    fn a_timer_is_preferred_only_if_every_broker_can_recall_it() {
        let wanted = Delivery::After(Duration::from_secs(5));
        let chosen = |limits: &[Option<u64>]| {
            let known = Vec::from_iter(limits.iter().map(|seconds| DelaySupport {
                broker: "a".into(),
                levels: "1s 5s".into(),
                has_timers: true,
                longest: None,
                recalls_up_to: seconds.map(Duration::from_secs),
            }));
            choose(wanted, &known, true).unwrap()
        };
        assert_eq!(chosen(&[Some(60), Some(60)]), wanted);
        assert_eq!(chosen(&[Some(60), None]), Delivery::AfterLevel(2));
        assert_eq!(chosen(&[Some(60), Some(4)]), Delivery::AfterLevel(2));
    }
}
