//! Persists the lost messages and the progress of the scrubber in the file `health` (`format.md`, "Lost
//! messages"). If the file is lost, the scrubber finds the lost messages again.

use std::fmt;
use std::path::Path;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use serde::{Deserialize, Serialize};

use crate::disk::Disk;
use crate::disk::sealed::ListCopies;
use crate::error::StoreError;
use crate::layout::HEALTH_FILE;
use rmq_protocol::message::lost::Place;
use rmq_protocol::names::{PhysicalOffset, QueueId, QueueOffset};

const FORMAT: u32 = 1;

/// Maximum number of runs with their place. Further lost messages are only counted and logged.
const MAX_RUNS: usize = 1000;

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct HealthState {
    format: u32,
    /// Number of other brokers that have had a copy of the log.
    pub copies: usize,
    /// Where an unfinished pass of the scrubber continues.
    pub scrubbed_to: PhysicalOffset,
    pub lost: Vec<LostRun>,
}

/// Lost messages that follow each other in a queue.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct LostRun {
    /// Topic, queue and offset of the first message, if they are known.
    place: Option<(String, QueueId, QueueOffset)>,
    pub count: i64,
    /// Log offsets of the first and the last message.
    first: PhysicalOffset,
    pub last: PhysicalOffset,
}

impl HealthState {
    /// Counts the lost message at `at` in the log. Returns false if it is counted already.
    pub fn add_lost(&mut self, at: PhysicalOffset, place: Option<Place<'_>>) -> bool {
        if self.lost.iter().any(|run| run.contains(at, place)) {
            return false;
        }
        let is_full = self.lost.len() >= MAX_RUNS;
        let continues = |run: &&mut LostRun| {
            let is_next = run.distance_to(place) == Some(run.count);
            let is_overflow_run = is_full && run.place.is_none();
            is_next || is_overflow_run
        };
        match self.lost.iter_mut().find(continues) {
            Some(run) => {
                run.count += 1;
                run.first = run.first.min(at);
                run.last = run.last.max(at);
            }
            None => {
                let place = if is_full { None } else { place };
                let place = place.map(|(topic, queue, offset)| (topic.to_owned(), queue, offset));
                self.lost.push(LostRun { place, count: 1, first: at, last: at });
            }
        }
        true
    }
}

impl LostRun {
    /// Number of messages from the first of this run to `place`; `None` unless both are in one queue.
    fn distance_to(&self, place: Option<Place<'_>>) -> Option<i64> {
        let (run_topic, run_queue, first) = self.place.as_ref()?;
        let (topic, queue, offset) = place?;
        (topic == run_topic && queue == *run_queue).then(|| offset.since(*first))
    }

    fn contains(&self, at: PhysicalOffset, place: Option<Place<'_>>) -> bool {
        let is_in_queue = self.place.is_none() || self.distance_to(place).is_some();
        is_in_queue && (self.first..=self.last).contains(&at)
    }
}

impl fmt::Display for LostRun {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&self.place, self.count) {
            (Some((topic, queue, offset)), 1) => write!(f, "{topic} queue {queue} offset {offset}"),
            (Some((topic, queue, first)), count) => {
                write!(f, "{topic} queue {queue} offsets {first} to {}", first.plus(count - 1))
            }
            (None, count) => {
                write!(f, "{count} of an unknown queue from log offset {} on", self.first)
            }
        }
    }
}

/// The health state and its file.
pub struct HealthFile {
    file: ListCopies,
    /// Whether the role of the broker implies another copy.
    expects_copies: bool,
    state: Mutex<HealthState>,
    /// What the file contains; `None` if there is no intact file.
    saved: Mutex<Option<HealthState>>,
}

impl HealthFile {
    pub fn load(
        disk: Arc<dyn Disk>,
        root: &Path,
        expects_copies: bool,
    ) -> Result<Self, StoreError> {
        let (file, text) = ListCopies::load(disk, root.join(HEALTH_FILE))?;
        if let Some(text) = &text {
            file.restore_copies(text.clone());
        }
        let saved = text.and_then(|text| serde_json::from_str::<HealthState>(&text).ok());
        let saved = saved.filter(|state| state.format == FORMAT);
        let state =
            saved.clone().unwrap_or(HealthState { format: FORMAT, ..HealthState::default() });
        Ok(Self { file, expects_copies, state: state.into(), saved: saved.into() })
    }

    /// Whether no other broker can have a copy of the log.
    pub fn is_alone(&self) -> bool {
        !self.expects_copies && self.get().copies == 0
    }

    /// Records that at least `copies` other brokers have the log.
    pub fn raise_copies(&self, copies: usize) {
        let mut state = self.get();
        state.copies = state.copies.max(copies);
    }

    pub fn exists(&self) -> bool {
        self.saved.lock().is_some()
    }

    pub fn get(&self) -> MutexGuard<'_, HealthState> {
        self.state.lock()
    }

    /// Writes the state if it has changed.
    pub fn save(&self) -> Result<(), StoreError> {
        let mut saved = self.saved.lock();
        let state = self.get().clone();
        if saved.as_ref() != Some(&state) {
            let text = serde_json::to_string(&state).expect("the notes have no map") + "\n";
            self.file.write(text)?;
            *saved = Some(state);
        }
        Ok(())
    }
}
