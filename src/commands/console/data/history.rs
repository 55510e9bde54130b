//! Records metrics of the cluster for the charts, in bounded memory. The metrics are saved in a file.
//!
//! A line is the series of one metric, such as `in` or `lag of GROUP`.

use std::collections::{BTreeMap, VecDeque};
use std::path::PathBuf;

use parking_lot::RwLock;
use serde::{Deserialize, Serialize};

use super::command::cli_of;
use crate::access::User;
use crate::data::collector::Collector;
use rmq_admin::cluster::Listed;
use rmq_admin::view::BrokerRow;
use rmq_cli::common_args::GlobalArgs;
use rmq_cli::output::Format;
use rmq_cli::output::html::Asked;
use rmq_util::clock::TimestampMs;
use rmq_util::text::{INPUT_LOG, versioned};

/// Seconds between two samples.
pub const PERIOD_S: u64 = 30;
/// Most samples: those of six hours.
const MAX_SAMPLES: usize = 720;
/// Most lines. With all their samples, they take 3 MB.
const MAX_LINES: usize = 1000;
/// Value of a line at a time without a measurement.
const MISSING: f32 = -1.0;

/// The line that has a value when the rates of all topics were read. A topic without a rate was idle then.
const TOPICS_READ: &str = "topics read";

/// Name of a row of `rmq cluster list` among the nodes of its broker: the member, or the id.
pub fn node_name(row: &BrokerRow) -> String {
    row.group.as_ref().map_or_else(|| row.broker_id.to_string(), |group| group.member.clone())
}

/// Name of the line that has a value while `node` of `broker` responds.
pub fn node_line(broker: &str, node: &str) -> String {
    format!("node {broker} {node}")
}

/// The metrics at one moment.
#[derive(Default)]
pub struct Sample {
    /// The value of each line.
    values: BTreeMap<String, f32>,
    log_ends: LogEnds,
}

/// The end of the commit log of each master. Logs only grow, so much shorter logs mean that a new cluster has
/// taken over the address.
type LogEnds = BTreeMap<String, i64>;

impl Sample {
    fn add(&mut self, line: &str, value: Option<f64>) {
        if let Some(value) = value {
            *self.values.entry(line.to_owned()).or_default() += value as f32;
        }
    }

    /// Reads the metrics from the cluster. Blocks. A metric that lacks a master leaves a gap in its line.
    pub fn take(global: &GlobalArgs, collector: &Collector) -> Self {
        let cli = cli_of(&User::anonymous(global.clone(), false), Format::Json, Asked::default());
        let mut sample = Self::default();

        let nodes = cli.inquire(async |admin| {
            let nodes = admin.brokers_with_pairs(admin.view().await?.present()).await;
            Ok((nodes, admin.take_gaps().absent.is_empty()))
        });
        let (nodes, are_registered) = nodes.unwrap_or_default();
        let has_all_masters = are_registered
            && nodes.iter().all(|node| node.row.broker_id != 0 || node.row.load.is_some());
        for Listed { row, log_end, .. } in nodes {
            let Some(load) = &row.load else { continue };
            // Slaves count what they copy from their masters.
            if row.broker_id == 0 {
                sample.log_ends.extend(
                    log_end.map(|end| (format!("{} {}", row.cluster, row.broker_name), end)),
                );
                sample.add("in", load.in_tps.filter(|_| has_all_masters));
            }
            sample.add("out", load.out_tps.filter(|_| has_all_masters));
            // The value of this line only shows that the node has responded at this time.
            sample.values.insert(node_line(&row.broker_name, &node_name(&row)), 1.0);
        }

        let snapshot = collector.groups(global);
        for (group, state) in &snapshot.groups {
            if snapshot.gaps.is_empty() && state.gap.is_none() {
                sample.values.insert(format!("lag of {group}"), state.lag() as f32);
            }
        }

        let topics = collector.topics(global);
        sample.add(TOPICS_READ, topics.rates.as_ref().map(|_| 1.0));
        for (topic, rate) in topics.rates.iter().flatten() {
            sample.values.insert(format!("in of {topic}"), *rate as f32);
        }
        sample.add("dead letters", topics.dead_letters.map(|count| count as f64));
        sample
    }
}

/// Samples of the last hours. All lines have a value for each time.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Samples {
    times: VecDeque<TimestampMs>,
    lines: BTreeMap<String, VecDeque<f32>>,
    #[serde(default)]
    logs: LogEnds,
}

/// Values of a line with their times.
pub type Line = Vec<(TimestampMs, f32)>;

/// The recorded metrics of a cluster.
pub struct History {
    samples: RwLock<Samples>,
    file: PathBuf,
}

impl History {
    /// Loads the metrics from `file`.
    pub fn open(file: PathBuf) -> Self {
        let samples = versioned::load::<Samples>(&file).inspect_err(|error| {
            let file = file.display();
            tracing::warn!(target: INPUT_LOG, %file, %error, "the history is not loaded");
        });
        let mut samples = samples.ok().flatten().unwrap_or_default();
        let count = samples.times.len();
        samples.lines.retain(|_, line| line.len() == count);
        Self { samples: RwLock::new(samples), file }
    }

    /// Adds a sample.
    pub fn add(&self, time: TimestampMs, mut sample: Sample) {
        let mut samples = self.samples.write();
        // Start a new history if no master continues its log. A crash can cut off the end of a log, so half of
        // the known length is enough.
        let continues = |(name, end): (&String, &i64)| {
            samples.logs.get(name).is_some_and(|known| *end >= known / 2)
        };
        if !samples.logs.is_empty()
            && !sample.log_ends.is_empty()
            && !sample.log_ends.iter().any(continues)
        {
            *samples = Samples::default();
        }

        let Samples { times, lines, logs } = &mut *samples;
        logs.append(&mut sample.log_ends);
        times.push_back(time);
        for (name, line) in lines.iter_mut() {
            line.push_back(sample.values.remove(name).unwrap_or(MISSING));
        }

        // If there are too many lines, those of the whole cluster come first, and idle lines are evicted.
        // Only the lines of single topics and groups have ` of ` in their names.
        let mut new: Vec<(String, f32)> = sample.values.into_iter().collect();
        new.sort_by_key(|(name, value)| (name.contains(" of "), *value == 0.0));
        let is_idle = |name: &str, value: f32| name.contains(" of ") && value <= 0.0;
        let busy = new.iter().filter(|(name, value)| !is_idle(name, *value)).count();
        let mut surplus = (lines.len() + busy).saturating_sub(MAX_LINES);
        lines.retain(|name, line| {
            let is_dropped = surplus > 0 && line.iter().all(|value| is_idle(name, *value));
            surplus -= usize::from(is_dropped);
            !is_dropped
        });

        for (name, value) in new.into_iter().take(MAX_LINES.saturating_sub(lines.len())) {
            let mut line = VecDeque::from(vec![MISSING; times.len() - 1]);
            line.push_back(value);
            lines.insert(name, line);
        }

        if times.len() > MAX_SAMPLES {
            times.pop_front();
            for line in lines.values_mut() {
                line.pop_front();
            }
        }
        lines.retain(|_, line| line.iter().any(|value| *value != MISSING));
    }

    /// Returns the recorded values of the line `name`.
    pub fn line(&self, name: &str) -> Line {
        let samples = self.samples.read();
        let Some(line) = samples.lines.get(name) else { return Line::new() };
        let both = samples.times.iter().copied().zip(line.iter().copied());
        both.filter(|(_, value)| *value != MISSING).collect()
    }

    /// Returns the values of the line `name` since `from`. The missing rate of a topic is zero if all topics
    /// were read at that time, because idle topics are not sampled. Empty if the line is unknown and the history is full.
    pub fn since(&self, name: &str, from: TimestampMs) -> Line {
        let samples = self.samples.read();
        let line = samples.lines.get(name);
        let topics_read = samples.lines.get(TOPICS_READ).filter(|_| name.starts_with("in of "));
        if line.is_none() && samples.lines.len() >= MAX_LINES {
            return Line::new();
        }

        let times = samples.times.iter().enumerate().filter(|(_, time)| **time >= from);
        let point = |(at, time): (usize, &TimestampMs)| {
            let of =
                |line: Option<&VecDeque<f32>>| line?.get(at).copied().filter(|f| *f != MISSING);
            let when_idle = of(topics_read).map(|_| 0.0);
            Some((*time, of(line).or(when_idle)?))
        };
        times.filter_map(point).collect()
    }

    /// For each line that begins with `prefix`: the rest of its name, and the time of its last value.
    pub fn last_seen(&self, prefix: &str) -> Vec<(String, TimestampMs)> {
        let samples = self.samples.read();
        let seen = samples.lines.iter().filter_map(|(name, line)| {
            let rest = name.strip_prefix(prefix)?.to_owned();
            let at = line.iter().rposition(|value| *value != MISSING)?;
            Some((rest, *samples.times.get(at)?))
        });
        seen.collect()
    }

    /// The time of the newest sample.
    pub fn last_sampled(&self) -> Option<TimestampMs> {
        self.samples.read().times.back().copied()
    }

    /// The newest value of each line.
    pub fn newest(&self) -> Vec<(String, f32)> {
        let samples = self.samples.read();
        let newest = samples.lines.iter().filter_map(|(name, line)| {
            Some((name.clone(), *line.back()?)).filter(|(_, value)| *value != MISSING)
        });
        newest.collect()
    }

    /// Saves the metrics. A failure is only logged, because the console works without old metrics.
    pub fn save(&self) {
        let samples = self.samples.read().clone();
        let written = versioned::save_large(&self.file, &samples);
        if let Err(error) = written {
            tracing::warn!(file = %self.file.display(), %error, "the history is not saved");
        }
    }
}

#[cfg(test)]
mod tests {

    use super::{History, MAX_LINES, MAX_SAMPLES, Sample, TOPICS_READ, TimestampMs};

    #[test]
    fn idle_times_are_zero_and_idle_lines_are_evicted() {
        let directory = tempfile::tempdir().unwrap();
        let history = History::open(directory.path().join("history.json"));
        let add = |time, metrics: &[(&str, f32)]| {
            let metrics = metrics.iter().map(|(name, value)| ((*name).to_owned(), *value));
            let idle = (0..MAX_LINES).map(|group| (format!("lag of {group}"), 0.0));
            let values = idle.chain(metrics).collect();
            history.add(TimestampMs(time), Sample { values, log_ends: [].into() });
        };
        add(1, &[(TOPICS_READ, 1.0), ("out", 0.0)]);
        add(2, &[("in", 0.0)]);
        add(3, &[("in", 5.0), ("in of T", 5.0)]);
        let line = history.since("in of T", TimestampMs(0));
        assert_eq!(line, [(TimestampMs(1), 0.0), (TimestampMs(3), 5.0)]);
        assert_eq!(history.line("out").len(), 1);
    }

    #[test]
    fn lines_are_bounded_and_survive_a_restart() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("history.json");
        let history = History::open(file.clone());
        for time in 0..MAX_SAMPLES as i64 + 10 {
            let mut sample = Sample::default();
            let lines = if time < MAX_SAMPLES as i64 { 1 } else { MAX_LINES + 5 };
            for line in 0..lines {
                sample.add(&format!("lag of {line:05}"), Some(time as f64));
            }
            if time == 0 {
                sample.add("in", Some(1.0));
            }
            history.add(TimestampMs(time), sample);
        }
        history.save();
        let history = History::open(file);
        let line = history.line("lag of 00000");
        assert_eq!((line.len(), line[0]), (MAX_SAMPLES, (TimestampMs(10), 10.0)));
        // The only value of this line is too old.
        assert_eq!(history.line("in"), []);
        assert_eq!(history.newest().len(), MAX_LINES);
    }

    #[test]
    fn a_new_cluster_at_the_same_address_begins_a_new_history() {
        let folder = tempfile::tempdir().unwrap();
        let history = History::open(folder.path().join("history.json"));
        let lengths = [Some(5000), None, Some(4900), Some(10)].map(|end| {
            history.add(
                TimestampMs(1),
                Sample {
                    values: [("in".to_owned(), 1.0)].into(),
                    log_ends: end.map(|end| ("C a".to_owned(), end)).into_iter().collect(),
                },
            );
            history.line("in").len()
        });
        assert_eq!(lengths, [1, 2, 3, 1]);
    }
}
