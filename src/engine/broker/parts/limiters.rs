//! Measures how much of each rate limit is used. Nothing is persisted.
//!
//! A request may use more than is left, because the size of an answer is known only afterwards, and a batch
//! cannot be divided. The limit then has a *debt*: the time until it has caught up, for which later requests wait.

use std::collections::HashMap;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use async_speed_limit::Limiter;
use async_speed_limit::clock::Clock;
use bytes::Bytes;
use parking_lot::Mutex;
use tokio::time::{Instant, Sleep};

use crate::engine::protocol::bodies::policy::{Limit, Owner, RATE_LIMIT, Rate};
use crate::engine::protocol::message::record::Record;
use crate::engine::store::ReadLimits;

/// An unused limit saves up for this time. It must be longer than the pauses of a waiting consumer.
const BURST: Duration = Duration::from_millis(250);
/// Longest time for which an answer to a producer is held. SDKs give up after 3 s, and then send again.
pub const LONGEST_HOLD: Duration = Duration::from_secs(1);
/// Sends that cannot be refused add nothing to a debt of this size.
pub const LONGEST_DEBT: Duration = Duration::from_secs(10);
/// How long a limit counts as reached.
const RECENT: Duration = Duration::from_secs(60);

#[derive(Clone, Default)]
struct TokioClock;

impl Clock for TokioClock {
    type Instant = Instant;
    type Delay = Pin<Box<Sleep>>;

    fn now(&self) -> Instant {
        Instant::now()
    }

    fn sleep(&self, time: Duration) -> Self::Delay {
        Box::pin(tokio::time::sleep(time))
    }
}

struct Bucket {
    owner: Owner,
    rate: Rate,
    limit: u64,
    limiter: Limiter<TokioClock>,
    hits: Mutex<Hits>,
}

#[derive(Clone, Copy, Default)]
struct Hits {
    slowed: u64,
    refused: u64,
    last: Option<Instant>,
}

impl Bucket {
    fn note(&self, counter: fn(&mut Hits) -> &mut u64) {
        let mut hits = self.hits.lock();
        *counter(&mut hits) += 1;
        hits.last = Some(Instant::now());
    }
}

#[derive(Default)]
pub struct Limiters(Mutex<HashMap<(Owner, Rate), Arc<Bucket>>>);

impl Limiters {
    /// Adds a limit to `meter`. A limit that has changed begins without a debt.
    pub fn add_to(&self, meter: &mut Meter, key: (Owner, Rate), limit: u64) {
        let mut buckets = self.0.lock();
        if buckets.get(&key).is_none_or(|bucket| bucket.limit != limit) {
            let limiter =
                Limiter::builder(limit as f64).refill(BURST).min_wait(Duration::ZERO).build();
            let (owner, rate) = key.clone();
            buckets.insert(
                key.clone(),
                Arc::new(Bucket { owner, rate, limit, limiter, hits: Mutex::default() }),
            );
        }
        meter.0.push(buckets[&key].clone());
    }

    pub fn report(&self, key: (Owner, Rate), limit: u64) -> Limit {
        let hits = self
            .0
            .lock()
            .get(&key)
            .filter(|bucket| bucket.limit == limit)
            .map(|bucket| *bucket.hits.lock());
        let (Hits { slowed, refused, last }, (owner, rate)) = (hits.unwrap_or_default(), key);
        Limit {
            owner,
            rate,
            limit,
            slowed,
            refused,
            reached: last.is_some_and(|last| last.elapsed() < RECENT),
        }
    }

    pub fn retain(&self, is_set: impl Fn(&Owner, Rate) -> bool) {
        self.0.lock().retain(|(owner, rate), _| is_set(owner, *rate));
    }
}

/// The limits that apply to one request; usually none.
#[derive(Default)]
pub struct Meter(Vec<Arc<Bucket>>);

impl Meter {
    pub fn has_limits(&self) -> bool {
        !self.0.is_empty()
    }

    fn largest_debt(&self) -> Option<(Duration, &Bucket)> {
        let debts = self.0.iter().map(|bucket| (bucket.limiter.consume_duration(0), &**bucket));
        debts.filter(|(debt, _)| !debt.is_zero()).max_by_key(|(debt, _)| *debt)
    }

    /// How long the request has to wait, if at all. It then counts as slowed.
    pub fn pause(&self) -> Option<Duration> {
        let (debt, bucket) = self.largest_debt()?;
        bucket.note(|hits| &mut hits.slowed);
        Some(debt)
    }

    /// Why a send is refused: its answer would have to wait for too long.
    pub fn refusal(&self) -> Option<String> {
        let (_, bucket) = self.largest_debt().filter(|(debt, _)| *debt > LONGEST_HOLD)?;
        bucket.note(|hits| &mut hits.refused);
        let unit = if bucket.rate.counts_bytes() { "bytes" } else { "messages" };
        Some(format!(
            "{RATE_LIMIT}{} is limited to {} {unit} a second, start flow control for a while",
            bucket.owner, bucket.limit
        ))
    }

    pub fn charge(&self, messages: usize, body_bytes: usize) {
        for Bucket { limiter, rate, .. } in self.0.iter().map(|bucket| &**bucket) {
            if limiter.consume_duration(0) < LONGEST_DEBT {
                limiter.consume_duration(if rate.counts_bytes() { body_bytes } else { messages });
            }
        }
    }

    pub fn charge_records<'r>(&self, records: impl ExactSizeIterator<Item = &'r Bytes>) {
        if self.has_limits() {
            let body_len = |bytes: &Bytes| {
                Record::decode(bytes).map_or(bytes.len(), |record| record.body.len())
            };
            self.charge(records.len(), records.map(body_len).sum());
        }
    }

    /// Lowers the size of one read to a burst, so that consumers take turns also under a low limit.
    pub fn narrow(&self, mut limits: ReadLimits) -> ReadLimits {
        for bucket in &self.0 {
            let burst = ((bucket.limit as f64 * BURST.as_secs_f64()) as usize).max(1);
            if bucket.rate.counts_bytes() {
                limits.memory_bytes = limits.memory_bytes.min(burst);
                limits.disk_bytes = limits.disk_bytes.min(burst);
            } else {
                limits.max_messages = limits.max_messages.min(burst);
            }
        }
        limits
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::{Instant, sleep};

    use super::{Limiters, Meter};
    use crate::engine::protocol::bodies::policy::{OwnerKind, Rate};

    #[tokio::test(start_paused = true)]
    async fn the_lower_limit_sets_the_pace_and_a_flood_is_refused() {
        let (limiters, mut meter, began) = (Limiters::default(), Meter::default(), Instant::now());
        let [messages, bytes] = Rate::SENDING.map(|rate| (OwnerKind::Topic.named("T"), rate));
        limiters.add_to(&mut meter, messages.clone(), 100);
        limiters.add_to(&mut meter, bytes.clone(), 1000);
        for _ in 0..1010 {
            assert_eq!(meter.refusal(), None);
            meter.charge(1, 25);
            sleep(meter.pause().unwrap_or_default()).await;
        }
        assert!(began.elapsed().abs_diff(Duration::from_secs(25)) < Duration::from_millis(5));
        meter.charge(1, 1100);
        assert!(meter.refusal().unwrap().contains("topic T is limited to 1000 bytes"));
        assert_eq!(
            (limiters.report(bytes, 1000).refused, limiters.report(messages, 100).reached),
            (1, false)
        );
    }
}
