//! The task of a connection: reads frames, writes what is queued, and notices the end.

use std::future::{Future, poll_fn};
use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::BytesMut;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite};
use tokio::time::{Instant, Interval, MissedTickBehavior, interval_at};

use super::{CloseReason, Connection, Ended, Router, Side};
use crate::dial::other_protocol::OtherProtocol;
use crate::outbox::Writing;
use crate::unread::MAX_PER_CONNECTION;
use rmq_protocol::frame::{Frame, FrameError};

/// Smallest read buffer in bytes, for connections with little traffic.
const MIN_READ_LEN: usize = 4 * 1024;
/// Largest read buffer in bytes, for connections that fill every read.
const MAX_READ_LEN: usize = 256 * 1024;
/// Maximum memory that is reserved for the rest of a long frame, in bytes. The length in a frame may be wrong
/// and is not trusted.
const MAX_RESERVED_LEN: usize = 1024 * 1024;
/// Maximum number of frames that are handled before the size of the responses is checked: short requests can
/// have long responses.
const MAX_FRAMES: usize = 128;
/// Time between two checks whether the connection is idle.
const TICK: Duration = Duration::from_secs(5);

impl Connection {
    /// Reads and writes until the connection ends. Returns the reason.
    pub async fn run<S>(
        self: Arc<Self>,
        stream: S,
        router: Arc<dyn Router>,
        idle_limit: Duration,
    ) -> CloseReason
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let period = TICK.min(idle_limit);
        let mut tick = interval_at(Instant::now() + period, period);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);

        // Dropping this value fails the open calls and notifies the router, even after a panic.
        let _ended = Ended { connection: &self, router: &*router };
        let mut driver = Driver {
            connection: &self,
            router: &*router,
            stream,
            input: BytesMut::new(),
            read_len: MIN_READ_LEN,
            frames: Vec::new(),
            has_more_frames: false,
            has_yielded: false,
            is_protocol_known: self.side == Side::Server,
            writing: Writing::new(&self.unread),
            unflushed: false,
            tick,
            idle_for: Duration::ZERO,
            had_traffic: false,
            idle_limit,
        };
        poll_fn(|cx| driver.poll(cx)).await
    }
}

struct Driver<'c, S> {
    connection: &'c Arc<Connection>,
    router: &'c dyn Router,
    stream: S,
    input: BytesMut,
    /// Size of the next read in bytes. Adapts to the size of the previous reads.
    read_len: usize,
    frames: Vec<Frame>,
    /// Whether `input` may contain more complete frames.
    has_more_frames: bool,
    /// Whether the last poll has only yielded to other tasks.
    has_yielded: bool,
    /// Whether the first bytes of the peer have been checked. Only clients check them.
    is_protocol_known: bool,
    writing: Writing,
    /// Whether written data may still be in a buffer of the stream, as with TLS.
    unflushed: bool,
    tick: Interval,
    idle_for: Duration,
    /// Whether data was read or written since the last tick.
    had_traffic: bool,
    idle_limit: Duration,
}

impl<S: AsyncRead + AsyncWrite + Unpin> Driver<'_, S> {
    /// Transfers data, and checks the idle limit. Ready when the connection has ended.
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<CloseReason> {
        // With several calls in flight, yield once before writing. Otherwise the runtime would run this woken
        // task next, before the other callers have queued their requests for the same write.
        self.has_yielded = !self.has_yielded
            && self.connection.calls.load(Ordering::Relaxed) > 1
            && self.connection.outbox.waiting() > 0;
        if self.has_yielded {
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }

        match self.poll_traffic(cx) {
            Poll::Ready(Err(reason)) => {
                match reason {
                    // Send the responses to the requests before the malformed frame, as far as the socket
                    // accepts the data at once.
                    CloseReason::Frame(_) => {
                        let _ = self.connection.outbox.take(&mut self.writing, usize::MAX);
                        drop(self.poll_write(cx));
                    }
                    // The peer receives no more responses, but its last requests still count: a
                    // consumer commits its offsets just before it disconnects.
                    CloseReason::Io(_) => {
                        while let Poll::Ready(Ok(true)) = self.poll_read(cx)
                            && self.frames.is_empty()
                        {}
                    }
                    _ => {}
                }
                return Poll::Ready(self.shut_down(reason, cx));
            }
            Poll::Ready(Ok(())) => return Poll::Ready(self.shut_down(CloseReason::Peer, cx)),
            Poll::Pending => {}
        }

        // Close the connection if it has had no traffic for the idle limit.
        while self.tick.poll_tick(cx).is_ready() {
            let wrote = self.connection.outbox.take_wrote_directly();
            if std::mem::take(&mut self.had_traffic) || wrote {
                self.idle_for = Duration::ZERO;
                continue;
            }
            self.idle_for += self.tick.period();
            // Frees the read buffer of an idle connection.
            if self.input.is_empty() {
                self.input = BytesMut::new();
            }
            if self.idle_for >= self.idle_limit {
                return Poll::Ready(self.shut_down(CloseReason::Idle(self.idle_limit), cx));
            }
        }
        Poll::Pending
    }

    /// Shuts down the stream, without waiting for the socket. Without this, a TLS peer would regard
    /// the received data as truncated.
    fn shut_down(&mut self, reason: CloseReason, cx: &mut Context<'_>) -> CloseReason {
        if !self.connection.is_reset() {
            // An error makes no difference: the connection ends anyway.
            drop(Pin::new(&mut self.stream).poll_shutdown(cx));
        }
        reason
    }

    /// Writes and reads until neither is possible without waiting. Returns `Ok` when the peer has
    /// closed the connection.
    fn poll_traffic(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), CloseReason>> {
        loop {
            // Takes no more data from the outbox while 8 MiB are being written. The outbox has its
            // own limit.
            if !self.connection.outbox.take(&mut self.writing, MAX_PER_CONNECTION) {
                return Poll::Ready(Err(CloseReason::AnswersNotTaken));
            }
            let may_write_more = self.poll_write(cx)?;

            let has_read = if self.may_read() {
                match self.poll_read(cx) {
                    Poll::Ready(Ok(true)) => true,
                    Poll::Ready(Ok(false)) => return Poll::Ready(Ok(())),
                    Poll::Ready(Err(reason)) => return Poll::Ready(Err(reason)),
                    Poll::Pending => false,
                }
            } else {
                false
            };
            if has_read {
                continue;
            }

            if self.writing.is_empty()
                && !self.unflushed
                && self.connection.closing.load(Ordering::Acquire)
                && self.connection.outbox.waiting() == 0
            {
                return Poll::Ready(Err(CloseReason::Asked));
            }

            // While a write waits for the socket, new responses need not wake this task: they are
            // written afterwards.
            if !may_write_more
                || !self.connection.outbox.take_or_wait(&mut self.writing, cx.waker())
            {
                return Poll::Pending;
            }
        }
    }

    fn may_read(&self) -> bool {
        self.connection.side == Side::Client || !self.connection.is_too_much(self.writing.len())
    }

    /// Writes the queued data. Returns false if the socket accepts no more at the moment.
    fn poll_write(&mut self, cx: &mut Context<'_>) -> Result<bool, CloseReason> {
        if self.writing.is_empty() && !self.unflushed {
            return Ok(true);
        }
        let result = self.write_until_blocked(cx);
        self.writing.count();
        self.connection.unwritten.store(self.writing.len(), Ordering::Release);
        self.connection.written.notify_waiters();
        result
    }

    fn write_until_blocked(&mut self, cx: &mut Context<'_>) -> Result<bool, CloseReason> {
        while !self.writing.is_empty() {
            let mut slices: Vec<IoSlice<'_>> = Vec::new();
            self.writing.slices(&mut slices);
            match Pin::new(&mut self.stream).poll_write_vectored(cx, &slices) {
                Poll::Ready(Ok(0)) => return Err(io::Error::from(io::ErrorKind::WriteZero).into()),
                Poll::Ready(Ok(written)) => {
                    self.unflushed = true;
                    self.writing.advance(written);
                }
                Poll::Ready(Err(error)) => return Err(error.into()),
                Poll::Pending => return Ok(false),
            }
            self.had_traffic = true;
        }

        if let Poll::Ready(flushed) = Pin::new(&mut self.stream).poll_flush(cx) {
            flushed?;
            self.unflushed = false;
        }
        Ok(true)
    }

    /// Handles frames that were already read. If there are none, reads once and handles the new
    /// ones. Returns false at the end of the stream.
    fn poll_read(&mut self, cx: &mut Context<'_>) -> Poll<Result<bool, CloseReason>> {
        let mut malformed = Ok(());
        if self.frames.is_empty() {
            if !self.has_more_frames && !ready!(self.read_once(cx))? {
                return Poll::Ready(Ok(false));
            }
            self.check_protocol()?;
            malformed = self.take_frames();
        }

        if !self.frames.is_empty() {
            let is_long = self.frames.iter().any(|frame| frame.wire_len() > MAX_READ_LEN);
            self.router.handle(self.connection, &mut self.frames);
            if is_long && self.input.is_empty() {
                // Frees the buffer, which would otherwise stay as large as the long frame.
                self.input = BytesMut::new();
            }
        }
        malformed?;
        Poll::Ready(Ok(true))
    }

    /// Fails if the server speaks another protocol.
    fn check_protocol(&mut self) -> io::Result<()> {
        if self.is_protocol_known {
            return Ok(());
        }
        let Some(prefix) = self.input.first_chunk() else { return Ok(()) };
        self.is_protocol_known = true;
        let Some(protocol) = OtherProtocol::of(prefix) else { return Ok(()) };
        self.connection.other_protocol.get_or_init(|| protocol);
        Err(io::Error::new(io::ErrorKind::InvalidData, protocol))
    }

    /// Reads once from the socket. Returns false at the end of the stream.
    fn read_once(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<bool>> {
        let missing = if self.input.is_empty() { 0 } else { Frame::missing(&self.input) };
        self.input.reserve(missing.clamp(self.read_len, MAX_RESERVED_LEN));
        let spare = self.input.capacity() - self.input.len();
        let read = ready!(pin!(self.stream.read_buf(&mut self.input)).poll(cx))?;
        if read == 0 {
            return Poll::Ready(Ok(false));
        }

        if self.connection.side == Side::Client {
            self.connection.received.fetch_add(read as u64, Ordering::Relaxed);
        }
        if read == spare {
            self.read_len = (self.read_len * 2).min(MAX_READ_LEN);
        } else if read < self.read_len / 8 {
            self.read_len = (self.read_len / 2).max(MIN_READ_LEN);
        }
        self.had_traffic = true;
        Poll::Ready(Ok(true))
    }

    /// Moves complete frames from `input` to `frames`, and passes responses to their callers. Frames
    /// before a malformed one are kept.
    fn take_frames(&mut self) -> Result<(), FrameError> {
        self.has_more_frames = false;
        while let Some(frame) = Frame::take(&mut self.input)? {
            if frame.is_response() {
                self.connection.complete(frame);
            } else {
                self.frames.push(frame);
                if self.frames.len() == MAX_FRAMES {
                    self.has_more_frames = true;
                    break;
                }
            }
        }
        Ok(())
    }
}
