//! The queues of requests that wait for a blocking thread, because they may access files.
//!
//! Requests are divided into classes, such as pulls and heartbeats. Each class has its own queue
//! and threads, so that pulls blocked by a slow disk do not delay heartbeats. Nothing is persisted.
//! The number and the total size of waiting requests are limited. Invariant: while requests of a
//! class wait, at least one thread serves this class.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::busy::{OVERLOAD, busy, timeout_clean_queue};
use crate::config::keys::BrokerConfig;
use rmq_protocol::frame::{Frame, Response};
use rmq_protocol::request::codes::{Execution, RequestCode};
use rmq_remoting::connection::Connection;
use rmq_util::tasks::spawn_blocking;

/// Maximum number of requests that may be queued or running at one time. A long request counts as
/// several.
const MAX_BLOCKING: usize = 20_000;
/// A request counts as one more for each full block of this many bytes. This limits the memory of
/// all waiting requests to about 300 MiB.
const BYTES_PER_PERMIT: usize = 16 * 1024;
/// Maximum number of threads per class, and so of long responses of a class that are built at one
/// time. All classes together use fewer threads than the runtime provides.
const MAX_THREADS: usize = 16;

/// Class of a request. Each class has its own queue and threads, like the executors of Apache's
/// `BrokerController`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Class {
    /// Sends whose topic must be created first, and messages that consumers send back.
    Send,
    Pull,
    Heartbeat,
    /// Ends of transactions: commits and rollbacks.
    Transaction,
    Query,
    Other,
}

const CLASSES: [Class; 6] =
    [Class::Send, Class::Pull, Class::Heartbeat, Class::Transaction, Class::Query, Class::Other];

impl Class {
    fn of(code: RequestCode) -> Self {
        match code {
            RequestCode::ConsumerSendMsgBack => Self::Send,
            RequestCode::HeartBeat => Self::Heartbeat,
            RequestCode::EndTransaction => Self::Transaction,
            code => match code.execution() {
                Execution::Send => Self::Send,
                Execution::Pull => Self::Pull,
                Execution::Query => Self::Query,
                Execution::Now | Execution::Admin | Execution::Later => Self::Other,
            },
        }
    }

    /// Whether responses to requests of this class may be long.
    fn may_be_long(self) -> bool {
        matches!(self, Self::Pull | Self::Query | Self::Other)
    }

    /// Maximum number of requests of this class that may wait.
    pub(crate) fn queue_capacity(self, config: &BrokerConfig) -> i32 {
        match self {
            Self::Send => config.send_thread_pool_queue_capacity,
            Self::Pull => config.pull_thread_pool_queue_capacity,
            Self::Heartbeat => config.heartbeat_thread_pool_queue_capacity,
            Self::Transaction => config.end_transaction_pool_queue_capacity,
            Self::Query => config.query_thread_pool_queue_capacity,
            Self::Other => i32::MAX,
        }
    }

    /// Longest wait of a request. `None` means no limit.
    pub(crate) fn queue_timeout(self, config: &BrokerConfig) -> Option<Duration> {
        let ms = match self {
            Self::Send => config.wait_time_mills_in_send_queue,
            Self::Pull => config.wait_time_mills_in_pull_queue,
            Self::Heartbeat => config.wait_time_mills_in_heartbeat_queue,
            Self::Transaction => config.wait_time_mills_in_transaction_queue,
            Self::Query | Self::Other => return None,
        };
        let is_on = config.broker_fast_failure_enable;
        is_on.then(|| Duration::from_millis(ms.max(0).unsigned_abs()))
    }
}

type Job = Box<dyn FnOnce(&Arc<Connection>, Vec<Frame>) + Send>;

/// Requests of one connection that wait for a thread.
struct Waiting {
    connection: Arc<Connection>,
    requests: Vec<Frame>,
    since: Instant,
    job: Job,
    budget: OwnedSemaphorePermit,
}

impl Waiting {
    fn refuse(&self, refusal: &Response) {
        for request in &self.requests {
            self.connection.reply(request, refusal);
        }
    }
}

#[derive(Default)]
struct ClassQueue {
    waiting: VecDeque<Waiting>,
    threads: usize,
}

/// The waiting requests of all classes.
#[derive(Clone)]
pub struct BlockingWorkers {
    queues: Arc<[Mutex<ClassQueue>; CLASSES.len()]>,
    budget: Arc<Semaphore>,
    /// The threads for [`BlockingWorkers::call`].
    calls: Arc<Semaphore>,
}

impl BlockingWorkers {
    pub(crate) fn new() -> Self {
        let limit = |permits| Arc::new(Semaphore::new(permits));
        Self { queues: Arc::default(), budget: limit(MAX_BLOCKING), calls: limit(2 * MAX_THREADS) }
    }

    fn queue(&self, class: Class) -> &Mutex<ClassQueue> {
        &self.queues[class as usize]
    }

    /// Number of waiting requests of a class, and how long the oldest one has waited.
    pub fn load(&self, class: Class) -> (usize, Duration) {
        let queue = self.queue(class).lock();
        let oldest = queue.waiting.front().map(|waiting| waiting.since.elapsed());
        (queue.waiting.len(), oldest.unwrap_or_default())
    }

    /// Rejects requests that have waited too long at `now` with SYSTEM_BUSY, oldest first. Returns
    /// when the next waiting request will reach its limit.
    pub(crate) fn reject_overdue(&self, now: Instant, config: &BrokerConfig) -> Option<Instant> {
        let next_of = |class: Class| {
            let timeout = class.queue_timeout(config)?;
            loop {
                let mut queue = self.queue(class).lock();
                let since = queue.waiting.front()?.since;
                let ends = since.checked_add(timeout)?;
                if ends > now {
                    return Some(ends);
                }

                let late = queue.waiting.pop_front()?;
                let left = queue.waiting.len();
                drop(queue);
                let waited = now.saturating_duration_since(since);
                late.refuse(&timeout_clean_queue(waited, left));
            }
        };
        CLASSES.into_iter().filter_map(next_of).min()
    }

    /// Queues a request, or returns it if the queue is full. `Ok(true)` means that the caller must
    /// start a thread.
    fn add(&self, class: Class, capacity: usize, waiting: Waiting) -> Result<bool, Box<Waiting>> {
        let mut queue = self.queue(class).lock();
        // Even with a capacity of 0, one request may wait until a thread takes it.
        if queue.waiting.len() >= capacity.max(1) {
            return Err(Box::new(waiting));
        }
        queue.waiting.push_back(waiting);
        let starts = queue.threads < MAX_THREADS;
        queue.threads += usize::from(starts);
        Ok(starts)
    }

    /// Takes the next request of `class`. If there is none, the calling thread must end.
    fn next(&self, class: Class) -> Option<Waiting> {
        let mut queue = self.queue(class).lock();
        let next = queue.waiting.pop_front();
        queue.threads -= usize::from(next.is_none());
        next
    }

    /// Queues `job` for `requests`, which are of one class. If too many requests wait, rejects them
    /// with SYSTEM_BUSY instead. Call it on a task or thread of the broker's runtime.
    pub(crate) fn run(
        &self,
        config: &BrokerConfig,
        connection: &Arc<Connection>,
        requests: Vec<Frame>,
        job: Job,
    ) {
        let Some(first) = requests.first() else { return };
        let class = Class::of(first.request_code());
        let weight: usize =
            requests.iter().map(|request| 1 + request.wire_len() / BYTES_PER_PERMIT).sum();
        let weight = u32::try_from(weight).unwrap_or(u32::MAX);
        let Ok(budget) = self.budget.clone().try_acquire_many_owned(weight) else {
            for request in &requests {
                connection.reply(request, &busy(OVERLOAD));
            }
            return;
        };

        let capacity = usize::try_from(class.queue_capacity(config)).unwrap_or(0);
        let connection = connection.clone();
        let since = Instant::now();
        match self.add(class, capacity, Waiting { connection, requests, since, job, budget }) {
            Ok(true) => self.start_thread(class),
            Ok(false) => {}
            Err(waiting) => waiting.refuse(&busy(OVERLOAD)),
        }
    }

    /// Runs `work` on a blocking thread, for a call that is no frame. `None` if too many requests wait,
    /// or after a panic.
    pub(crate) async fn call<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        let budget = self.budget.clone().try_acquire_owned().ok()?;
        let thread = self.calls.clone().acquire_owned().await.ok()?;
        let working = spawn_blocking(move || {
            let _held = (budget, thread);
            work()
        });
        working.await.ok()
    }

    fn start_thread(&self, class: Class) {
        let queues = self.clone();
        Handle::current().spawn_blocking(move || {
            let thread = WorkerThread { queues, class };
            while let Some(waiting) = thread.queues.next(class) {
                // Builds no long responses for a client that does not read its earlier ones.
                if class.may_be_long() && waiting.connection.is_crowded() {
                    waiting.refuse(&busy(OVERLOAD));
                    continue;
                }
                let Waiting { connection, requests, job, budget, .. } = waiting;
                job(&connection, requests);
                drop(budget);
            }
        });
    }
}

/// Drop guard that starts a new thread if the current one panics.
struct WorkerThread {
    queues: BlockingWorkers,
    class: Class,
}

impl Drop for WorkerThread {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.queues.start_thread(self.class);
        }
    }
}
