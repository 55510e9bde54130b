//! `rmq group lag`: show whether consumer groups keep up with their topics.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use rmq_admin::groups::forecast::{GroupForecast, Pace};
use rmq_admin::view::GroupRow;
use rmq_admin::{Admin, ResultSummary};
use rmq_cli::command::{Command, JsonForm};
use rmq_cli::error::{CommandError, CommandResult, Kind};
use rmq_cli::invocation::Cli;
use rmq_cli::output::changes::Conclude;
use rmq_cli::output::progress::spinner;
use rmq_cli::output::report::{Report, Rows};
use rmq_cli::values::{SHOWN_MESSAGES, counted, duration, message_lines};
use rmq_protocol::names::TopicName;
use rmq_util::text::escaping::quoted;

/// Pause between two checks with `--wait`.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Show how far consumer groups are behind, and when they catch up
///
/// Compares the rate at which each group consumes with the rate of its topics, both over the last
/// minute. A group is up to date if it consumes its lag within 10 s, or if no unfinished message is
/// older than that. CONSUMED/s counts the messages
/// that members have finished, and those that the filter of the group has rejected. BEHIND is the age
/// of the oldest unfinished message, and TREND how fast the lag grows.
///
/// With --max-lag or --max-age, the exit code is 1 if a group exceeds the bound. --wait also waits
/// for the group to start consuming, and for brokers that are missing. It counts the retries that are not due
/// yet as lag. In a test, `--wait 30s --max-dead-letters 0` checks that a group has finished everything.
#[derive(Debug, clap::Args)]
pub struct GroupLag {
    /// Only this consumer group
    group: Option<String>,
    /// Count only this topic and the retries; needed through a proxy; can be repeated
    #[arg(long = "topic", value_name = "TOPIC", requires = "group")]
    topics: Vec<String>,
    /// Include the groups of brokers and tools
    #[arg(long)]
    internal: bool,
    /// Fail if a group has more unconsumed messages than this
    #[arg(long, value_name = "N")]
    max_lag: Option<u32>,
    /// Fail if a group is behind by more than this time, such as 5m
    #[arg(long, value_name = "TIME", value_parser = duration)]
    max_age: Option<Duration>,
    /// Wait up to this time for the bounds to hold; without bounds, for a lag of 0
    #[arg(long, value_name = "TIME", value_parser = duration, requires = "group")]
    wait: Option<Duration>,
    /// Fail if the group has more pending dead letters than this
    #[arg(long, value_name = "N", requires = "group")]
    max_dead_letters: Option<u32>,
}

impl Command for GroupLag {
    const EXAMPLES: &'static [&'static str] = &[
        "rmq group lag",
        "rmq group lag --sort-by=-LAG",
        "rmq group lag my-group --wait 30s --max-dead-letters 0",
    ];
    const EXITS: &'static [Kind] =
        &[Kind::Failed, Kind::NotFound, Kind::Partial, Kind::Unreachable, Kind::Refused];
    const JSON: &'static [JsonForm] = &[JsonForm::rows::<GroupForecast>("")];

    fn run(self, cli: &Cli) -> CommandResult {
        let mut has_waiting_retries = false;
        let report = match self.wait {
            Some(wait) => self.wait_for_bounds(cli, wait, &mut has_waiting_retries)?,
            None => self.report(cli)?,
        };

        let mut excess = report.found.iter().find_map(|group| self.excess(group));
        if let Some(group) = self.group.as_ref().filter(|_| has_waiting_retries) {
            excess.get_or_insert(format!(
                "consumer group `{group}` has retries that are not due yet"
            ));
        }
        if self.wait.is_none() && (self.max_lag.is_some() || self.max_age.is_some()) {
            for group in report.found.iter().filter(|group| group.pace == Pace::NotStarted) {
                cli.out.warn(&not_started(&group.row));
            }
        }

        cli.out.report(report)?;
        excess.map_or_else(
            || self.check_dead_letters(cli),
            |excess| Err(CommandError::failed(excess)),
        )
    }
}

impl GroupLag {
    /// Fails with the first dead letters if the group has more than `--max-dead-letters`.
    fn check_dead_letters(&self, cli: &Cli) -> CommandResult {
        let (Some(group), Some(bound)) = (&self.group, self.max_dead_letters) else {
            return Ok(());
        };
        let (count, letters) = cli.inquire(async |admin| {
            Ok(admin.pending_letters_of(&group.as_str().into(), SHOWN_MESSAGES).await?)
        })?;
        if count <= i64::from(bound) {
            return Ok(());
        }
        let error = CommandError::failed(format!(
            "consumer group `{group}` has {}, more than {bound}",
            counted(count, "dead letter")
        ));
        let error = if letters.is_empty() { error } else { error.because(message_lines(&letters)) };
        Err(error.hint(format!("rmq dlq list {}", quoted(group))))
    }

    async fn forecasts(&self, admin: &Admin) -> CommandResult<Vec<GroupForecast>> {
        let Some(name) = self.group.as_deref() else {
            return Ok(admin.group_forecasts(self.internal).await?);
        };

        let topics =
            Vec::from_iter(self.topics.iter().map(|topic| TopicName::from(topic.as_str())));
        if let Some(group) = admin.forecast_of(&name.into(), &topics).await? {
            return Ok(vec![group]);
        }

        let known = admin.for_auxiliary_query().group_names().await?;
        Err(super::describe::unknown(&name.into())
            .did_you_mean(name, known.iter().map(|group| group.as_str())))
    }

    fn report(&self, cli: &Cli) -> Rows<GroupForecast> {
        Ok(report_of(cli, cli.inquire(async |admin| self.forecasts(&admin).await)?))
    }

    /// Describes the bound that the group exceeds. A lag of unknown age exceeds every age.
    /// Returns `None` if the group is within all bounds.
    fn excess(&self, GroupForecast { row, pace, .. }: &GroupForecast) -> Option<String> {
        if self.wait.is_some() && *pace == Pace::NotStarted {
            return Some(not_started(row));
        }

        let GroupRow { group, diff_total: lag, .. } = row;
        if let Some(bound) = self.lag_bound().filter(|bound| *lag > i64::from(*bound)) {
            return Some(format!(
                "the lag of consumer group `{group}` is {lag}, more than {bound}"
            ));
        }

        if *lag <= 0 {
            return None;
        }
        let bound = self.max_age?;
        match row.behind_ms.map(|ms| Duration::from_millis(ms.unsigned_abs())) {
            Some(age) if age <= bound => None,
            Some(age) => {
                Some(format!("consumer group `{group}` is {age:?} behind, more than {bound:?}"))
            }
            None => Some(format!("the lag of consumer group `{group}` has an unknown age")),
        }
    }

    fn lag_bound(&self) -> Option<u32> {
        match (self.max_lag, self.max_age) {
            (None, None) => self.wait.map(|_| 0),
            (max_lag, _) => max_lag,
        }
    }

    /// Whether the lag of `groups` exceeds its bound with the retries that are not due yet.
    async fn has_waiting_retries(
        &self,
        admin: &Admin,
        groups: &[GroupForecast],
    ) -> CommandResult<bool> {
        let (Some(bound), [GroupForecast { row, .. }]) = (self.lag_bound(), groups) else {
            return Ok(false);
        };
        let free = (i64::from(bound) - row.diff_total).max(0) as usize;
        let count = admin.waiting_retries(&row.group, free).await;
        Ok(admin
            .if_available("the retries that are not due yet", count)?
            .is_some_and(|count| count > free))
    }

    fn is_within_bounds(&self, groups: &[GroupForecast]) -> bool {
        let named =
            groups.iter().find(|group| Some(group.row.group.as_str()) == self.group.as_deref());
        named.is_some_and(|group| group.row.error.is_none() && self.excess(group).is_none())
    }

    /// Returns the first complete report that is within the bounds, or the report after the time `wait`.
    /// `has_waiting_retries` says whether such retries have ended the last check.
    ///
    /// The bounds must hold twice, in a check and in the report after it. A single reading can miss a
    /// message that moves to a retry topic at that moment.
    fn wait_for_bounds(
        &self,
        cli: &Cli,
        wait: Duration,
        has_waiting_retries: &mut bool,
    ) -> Rows<GroupForecast> {
        let _spinner = spinner(&cli.out, "waiting for the consumer group");
        // A wrong context or certificate is no reason to wait.
        cli.client_config()?;

        let began = Instant::now();
        while let Some(left) = wait.checked_sub(began.elapsed()) {
            let outcome = match self.check(cli, left) {
                Ok(Some(warnings)) => self.report(cli).map(|report| Some((report, warnings))),
                other => other.map(|_| None),
            };
            // This call also clears the recorded gaps, so that they do not count in the next round.
            let is_complete = cli.out.ending_with_gaps(Ok(())).is_ok();
            match outcome {
                Ok(Some((report, warnings)))
                    if is_complete && self.is_within_bounds(&report.found) =>
                {
                    warnings.iter().for_each(|warning| cli.out.warn(warning));
                    return Ok(report);
                }
                Err(error) if !is_temporary(&error) => return Err(error),
                Ok(_) | Err(_) => {}
            }

            cli.block_on(async {
                tokio::time::sleep(POLL_INTERVAL).await;
                Ok(())
            })?;
        }

        let report = self.report(cli)?;
        if self.is_within_bounds(&report.found) {
            *has_waiting_retries =
                cli.inquire(async |admin| self.has_waiting_retries(&admin, &report.found).await)?;
        }
        Ok(report)
    }

    /// Checks that all brokers respond within `timeout`, and that the group is within the bounds. If so, returns
    /// the warnings about its retries. Prints nothing.
    fn check(&self, cli: &Cli, timeout: Duration) -> CommandResult<Option<BTreeSet<String>>> {
        cli.inquire(async |admin| {
            let admin = admin.without_group_tables();
            let checking = async {
                let groups = self.forecasts(&admin).await?;
                if !admin.take_gaps().causes().is_empty() || !self.is_within_bounds(&groups) {
                    return Ok(false);
                }
                self.has_waiting_retries(&admin, &groups).await.map(|has_some| !has_some)
            };
            let is_done = tokio::time::timeout(timeout, checking).await;
            let gaps = admin.take_gaps();
            Ok((is_done.unwrap_or(Ok(false))? && gaps.causes().is_empty()).then_some(gaps.warnings))
        })
    }
}

/// Whether `error` can disappear once servers or applications have started.
fn is_temporary(error: &CommandError) -> bool {
    matches!(error.kind, Kind::Failed | Kind::NotFound | Kind::Partial | Kind::Unreachable)
}

fn not_started(row: &GroupRow) -> String {
    format!("consumer group `{}` has not started to consume, so its lag is unknown", row.group)
}

/// Returns the lag and forecast of all groups.
pub fn fetch(cli: &Cli, with_internal: bool) -> Rows<GroupForecast> {
    Ok(report_of(cli, cli.inquire(async |admin| Ok(admin.group_forecasts(with_internal).await?))?))
}

fn report_of(cli: &Cli, rows: Vec<GroupForecast>) -> Report<Vec<GroupForecast>> {
    if rows.is_empty() {
        cli.out.note("No consumer groups");
    }
    let ending = ResultSummary::of(&rows).conclude("consumer groups have incomplete data");
    Report { found: rows, ending }
}
