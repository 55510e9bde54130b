//! Limits the connections on which a server waits for its client, in number and in time.
//!
//! An HTTP connection is *busy* while the client waits for the server: a request has arrived completely,
//! and its response, or the next part of it, is not ready. Long polls and open streams are busy. In every
//! other state, the server waits for the client to send or to read. Only such connections are closed.

use std::collections::BTreeMap;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until};

use crate::http::preface::Start;
use rmq_util::platform;

/// A write of at least this many bytes shows that the client reads a response. The acknowledgements of
/// HTTP/2 pings are shorter.
const MIN_PROGRESS_LEN: usize = 1024;

/// The connections of a port that wait for their clients. A new one evicts the oldest if there are too
/// many, so that stalled clients cannot keep others out.
pub struct Waiting {
    capacity: usize,
    queue: Mutex<WaitingQueue>,
}

#[derive(Default)]
struct WaitingQueue {
    last_number: u64,
    /// The signal that evicts each connection, by its number. The oldest connection is first.
    evictions: BTreeMap<u64, Arc<Notify>>,
}

impl Waiting {
    /// Admits `capacity` connections, but no more than a quarter of the files that the process may open.
    pub fn new(capacity: usize) -> Arc<Self> {
        let share = platform::open_files_limit().and_then(|files| usize::try_from(files / 4).ok());
        Arc::new(Self {
            capacity: share.map_or(capacity, |share| share.min(capacity)),
            queue: Mutex::default(),
        })
    }

    /// Adds a connection until the result is dropped. `evicted` is notified if the connection must close.
    pub fn enter(self: &Arc<Self>, evicted: Arc<Notify>) -> WaitingEntry {
        let mut queue = self.queue.lock();
        if queue.evictions.len() >= self.capacity
            && let Some((_, oldest)) = queue.evictions.pop_first()
        {
            oldest.notify_one();
        }

        queue.last_number += 1;
        let number = queue.last_number;
        queue.evictions.insert(number, evicted);
        WaitingEntry { waiting: self.clone(), number }
    }

    /// Counts a connection as waiting while `work` runs. `None` if the connection is evicted.
    pub async fn during<T>(self: &Arc<Self>, work: impl Future<Output = T>) -> Option<T> {
        let evicted = Arc::new(Notify::new());
        let _entry = self.enter(evicted.clone());
        tokio::select! {
            biased;
            done = work => Some(done),
            () = evicted.notified() => None,
        }
    }
}

/// The entry of a connection in [`Waiting`].
pub struct WaitingEntry {
    waiting: Arc<Waiting>,
    number: u64,
}

impl Drop for WaitingEntry {
    fn drop(&mut self) {
        self.waiting.queue.lock().evictions.remove(&self.number);
    }
}

/// Whether an HTTP connection is busy, and when its client last made progress.
pub struct Activity {
    waiting: Arc<Waiting>,
    evicted: Arc<Notify>,
    state: Mutex<ActivityState>,
}

struct ActivityState {
    /// Number of requests that wait for the server.
    busy: usize,
    /// Present exactly while `busy` is 0.
    entry: Option<WaitingEntry>,
    progress: Instant,
}

impl Activity {
    /// The state of a new connection.
    pub fn new(waiting: Arc<Waiting>) -> Arc<Self> {
        let evicted = Arc::new(Notify::new());
        let entry = Some(waiting.enter(evicted.clone()));
        let state = Mutex::new(ActivityState { busy: 0, entry, progress: Instant::now() });
        Arc::new(Self { waiting, evicted, state })
    }

    /// Restarts the time for which the server waits for the client.
    pub fn record_progress(&self) {
        self.state.lock().progress = Instant::now();
    }

    /// Marks the connection as busy until the result is dropped.
    pub fn busy(self: &Arc<Self>) -> Busy {
        let mut state = self.state.lock();
        state.busy += 1;
        state.entry = None;
        Busy(self.clone())
    }

    /// Closes the connection at once.
    pub fn evict(&self) {
        self.evicted.notify_one();
    }

    /// Ends when the connection is evicted.
    pub async fn evicted(&self) {
        self.evicted.notified().await;
    }

    /// Ends when the server has waited for the client for `limit`.
    pub async fn stalled(&self, limit: Duration) {
        loop {
            let since = {
                let state = self.state.lock();
                if state.busy > 0 { Instant::now() } else { state.progress }
            };
            match since.checked_add(limit) {
                Some(end) if end <= Instant::now() => return,
                Some(end) => sleep_until(end).await,
                None => std::future::pending().await,
            }
        }
    }
}

/// A request that waits for the server.
pub struct Busy(Arc<Activity>);

impl Drop for Busy {
    fn drop(&mut self) {
        let Activity { waiting, evicted, state } = &*self.0;
        let mut state = state.lock();
        state.busy -= 1;
        if state.busy == 0 {
            state.progress = Instant::now();
            state.entry = Some(waiting.enter(evicted.clone()));
        }
    }
}

/// A stream that reports progress while the client reads a long response.
pub struct WatchedStream<S> {
    pub stream: S,
    pub start: Start,
    pub activity: Arc<Activity>,
}

impl<S> WatchedStream<S> {
    fn record_write(&self, written: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        if matches!(written, Poll::Ready(Ok(MIN_PROGRESS_LEN..))) {
            self.activity.record_progress();
        }
        written
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for WatchedStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        out: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let Self { stream, start, .. } = &mut *self;
        start.poll_read(Pin::new(stream), cx, out)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for WatchedStream<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(cx, bytes);
        self.record_write(written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write_vectored(cx, slices);
        self.record_write(written)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
