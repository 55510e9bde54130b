//! Chooses between the short and the long form of a test.
//!
//! A plain `cargo test` runs the short form, with the same random choices each time. A test draws a
//! new seed only if the variable for its length is set.

use std::time::Duration;

/// Returns `long` if `RMQ_TEST_LONG` is set, and otherwise `short`.
pub fn sized<T>(short: T, long: T) -> T {
    if std::env::var_os("RMQ_TEST_LONG").is_some() { long } else { short }
}

/// Waits between two sends of a load that runs beside a test. Without a pause, such a load takes
/// all processors while the test waits for an election.
pub async fn pace() {
    if let Some(pause) = sized(Some(Duration::from_millis(30)), None) {
        tokio::time::sleep(pause).await;
    }
}

/// The length and the seed of one run.
pub struct Run {
    /// The number of inputs, rounds or seconds.
    pub length: u64,
    pub seed: u64,
}

impl Run {
    /// Reads the variables with the names `length` and `seed`, and prints the values of the run.
    pub fn from_variables(length: &str, seed: &str, short: Self) -> Self {
        let run = match (number(length), number(seed)) {
            (length, Some(seed)) => Self { length: length.unwrap_or(short.length), seed },
            (Some(length), None) => Self { length, seed: rand::random::<u32>().into() },
            (None, None) => short,
        };
        println!("{seed}={} {length}={}", run.seed, run.length);
        run
    }
}

/// Returns the number in the environment variable `name`, if the variable is set.
pub fn number(name: &str) -> Option<u64> {
    let text = std::env::var(name).ok()?;
    Some(text.parse().unwrap_or_else(|_| panic!("{name} must be a number, but is `{text}`")))
}
