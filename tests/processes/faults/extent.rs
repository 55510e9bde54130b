//! Decides how long a run is, and which seed it has.

use std::time::Duration;

/// The seed of the short run. Its schedule has every kind of fault.
pub const USUAL_SEED: u64 = 1;
/// Duration of the faults in the short run.
pub const SHORT: Duration = Duration::from_secs(3);

#[derive(Clone, Copy)]
pub struct Extent {
    pub seed: u64,
    /// Duration of the faults.
    pub length: Duration,
    /// Whether this is the run of a plain `cargo test`. Its faults are shorter and closer together, and its
    /// clients are slower.
    pub is_short: bool,
}

impl Extent {
    /// A run draws a new seed only if the variable `seconds` sets its length.
    pub fn from_env(seconds: &str) -> Self {
        let number = |name| std::env::var(name).ok().map(|text| text.parse::<u64>().unwrap());
        let length = number(seconds).map(Duration::from_secs);
        let drawn = length.map_or(USUAL_SEED, |_| rand::random());
        let seed = number("RMQ_FAULTS_SEED").unwrap_or(drawn);
        let asked = length.map(|length| format!(" {seconds}={}", length.as_secs()));
        println!("RMQ_FAULTS_SEED={seed}{}", asked.unwrap_or_default());
        Self { seed, length: length.unwrap_or(SHORT), is_short: length.is_none() }
    }

    /// Scales the duration of a fault, or of the pause between two faults.
    pub fn of_fault(self, time: Duration) -> Duration {
        if self.is_short { time / 4 } else { time }
    }

    /// Scales the pause between two requests of a client.
    pub fn of_client(self, pause: Duration) -> Duration {
        if self.is_short { pause * 6 } else { pause }
    }
}
