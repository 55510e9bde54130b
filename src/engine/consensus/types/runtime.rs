//! Runs the Raft library on tokio, in a way that a simulation can repeat.
//!
//! The library's own adapter has two sources of chance that cannot be seeded: the random numbers for
//! election timeouts, and the order in which a watch channel wakes its receivers.

use std::cell::RefCell;
use std::time::Duration;

use openraft_rt::{AsyncRuntime, OptionalSend};
use openraft_rt_tokio::{TokioInstant, TokioMpsc, TokioMutex, TokioOneshot, TokioRuntime};
use rand::SeedableRng;
use rand::rngs::SmallRng;
use tokio::task::{JoinError, JoinHandle};
use tokio::time::error::Elapsed;
use tokio::time::{Sleep, Timeout};

use super::watch::OrderedWatch;

thread_local! {
    static RANDOM: RefCell<SmallRng> = RefCell::new(SmallRng::seed_from_u64(rand::random()));
}

/// Tasks, timers and channels for the Raft library.
#[derive(Debug)]
pub struct Runtime(TokioRuntime);

impl Runtime {
    /// Seeds the random numbers of all members that run on the calling thread.
    pub fn seed(seed: u64) {
        RANDOM.set(SmallRng::seed_from_u64(seed));
    }
}

impl AsyncRuntime for Runtime {
    type ThreadLocalRng = SmallRng;
    type Watch = OrderedWatch;

    fn thread_rng() -> SmallRng {
        RANDOM.with_borrow_mut(SmallRng::from_rng)
    }

    // Everything else is passed on to the library's adapter.
    type Instant = TokioInstant;
    type JoinError = JoinError;
    type JoinHandle<T: OptionalSend + 'static> = JoinHandle<T>;
    type Mpsc = TokioMpsc;
    type Mutex<T: OptionalSend + 'static> = TokioMutex<T>;
    type Oneshot = TokioOneshot;
    type Sleep = Sleep;
    type Timeout<R, F: Future<Output = R> + OptionalSend> = Timeout<F>;
    type TimeoutError = Elapsed;

    fn new(threads: usize) -> Self {
        Self(TokioRuntime::new(threads))
    }

    fn block_on<F: Future<Output = T>, T>(&mut self, task: F) -> T {
        self.0.block_on(task)
    }

    fn spawn<F>(task: F) -> JoinHandle<F::Output>
    where
        F: Future<Output: OptionalSend + 'static> + OptionalSend + 'static,
    {
        TokioRuntime::spawn(task)
    }

    fn is_panic(error: &JoinError) -> bool {
        TokioRuntime::is_panic(error)
    }

    fn sleep(time: Duration) -> Sleep {
        TokioRuntime::sleep(time)
    }

    fn sleep_until(end: TokioInstant) -> Sleep {
        TokioRuntime::sleep_until(end)
    }

    fn timeout<R, F: Future<Output = R> + OptionalSend>(time: Duration, task: F) -> Timeout<F> {
        TokioRuntime::timeout(time, task)
    }

    fn timeout_at<R, F: Future<Output = R> + OptionalSend>(
        end: TokioInstant,
        task: F,
    ) -> Timeout<F> {
        TokioRuntime::timeout_at(end, task)
    }
}
