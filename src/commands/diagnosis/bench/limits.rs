//! Options of all `rmq bench` commands: duration, count, warm-up, and an earlier result to compare
//! with.

use std::path::PathBuf;
use std::time::Duration;

use rmq_cli::error::{CommandError, CommandResult};
use rmq_cli::values::duration;
use rmq_client::bench::load::Limit;
use rmq_client::bench::report::Report;
use rmq_client::produce::outgoing::MAX_BODY_LEN;
use rmq_util::text::escaping::quoted;
use rmq_util::text::reading::{MAX_FILE_LEN, read_strictly};

/// How long to measure, and what to compare with.
#[derive(Debug, clap::Args)]
pub struct Limits {
    /// Duration of the measurement, such as 30s or 5m [default: 10s, or no limit if --count
    /// is given]
    #[arg(long, value_name = "TIME", value_parser = duration)]
    duration: Option<Duration>,
    /// Exit after this number of measured requests (in `bench consume`: messages)
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    count: Option<u64>,
    /// Duration of the warm-up, which is not measured
    #[arg(long, value_name = "TIME", default_value = "1s", value_parser = duration)]
    pub warm_up: Duration,
    /// File with an earlier result (-o json) to compare with
    #[arg(long, value_name = "FILE")]
    compare: Option<PathBuf>,
}

impl Limits {
    /// Returns the limits of the measurement. Without `--duration` and `--count`, it ends after
    /// 10 s.
    pub fn limit(&self) -> Limit {
        let time = match (self.duration, self.count) {
            (None, None) => Some(Duration::from_secs(10)),
            (duration, _) => duration,
        };
        Limit { time, requests: self.count }
    }

    /// Reads the earlier result that `--compare` names.
    ///
    /// # Errors
    /// The file cannot be read, or contains a result of another `kind` of measurement.
    pub fn earlier(&self, kind: &str) -> CommandResult<Option<Report>> {
        let Some(path) = &self.compare else { return Ok(None) };
        let name = path.display();
        let text = read_strictly(path, MAX_FILE_LEN)
            .map_err(|error| CommandError::io(format!("reading {name}"), &error))?;
        let report: Report = serde_json::from_str(&text).map_err(|error| {
            CommandError::failed(format!("`{name}` is not a result of `rmq bench`"))
                .because(error)
                .hint(format!(
                    "`rmq bench {kind} -o json > {}` creates one",
                    quoted(&name.to_string())
                ))
        })?;
        if report.kind != kind {
            let found = report.kind;
            return Err(CommandError::failed(format!(
                "`{name}` is a result of `rmq bench {found}`, not of `rmq bench {kind}`"
            )));
        }
        Ok(Some(report))
    }
}

/// Minimum and maximum rate per second. With lower rates, the time of the next request could be too
/// far away to be represented.
const MIN_RATE: f64 = 0.001;
const MAX_RATE: f64 = 1e7;

/// Parses a rate per second.
pub fn rate(text: &str) -> Result<f64, String> {
    let rate: f64 = text.parse().map_err(|_| "expected a number per second".to_owned())?;
    if (MIN_RATE..=MAX_RATE).contains(&rate) {
        Ok(rate)
    } else {
        Err(format!("expected {MIN_RATE} to {MAX_RATE} per second"))
    }
}

/// Parses the size of a body, in bytes.
pub fn size(text: &str) -> Result<usize, String> {
    let size = text.parse().map_err(|_| "expected a number of bytes".to_owned())?;
    // Checked here because the body is allocated before anything is sent.
    if size <= MAX_BODY_LEN {
        Ok(size)
    } else {
        Err(format!("expected at most {MAX_BODY_LEN} bytes"))
    }
}
