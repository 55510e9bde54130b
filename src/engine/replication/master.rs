//! Listens for slaves, and sends the log to each slave, starting at the offset that the slave
//! requests (`HAConnection`). The data is sent directly from the memory-mapped log files.
//!
//! Each slave has its own task. Nothing is stored about slaves that are not connected, because a
//! slave sends its position when it connects.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Notify, oneshot};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout};

use super::slave_list::Row;
use crate::acknowledged::Acknowledged;
use crate::admission::{Admission, NotAdmitted};
use crate::wire::TransferHead;
use crate::{admission, wire};
use rmq_protocol::names::PhysicalOffset;
use rmq_store::Store;
use rmq_util::addresses::Ends;
use rmq_util::addresses::listening::listen;
use rmq_util::clock::TimestampMs;
use rmq_util::tasks::{boxed, spawn_blocking};

/// Maximum number of connections that wait to be accepted.
const BACKLOG: u32 = 64;
/// Pause after a connection could not be accepted, for example because there are no free file
/// descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// Data that may only be on disk is loaded into memory in steps of this size, in bytes.
const WARM_STEP: usize = 1 << 20;
/// Size of a memory page. Reading one byte of a page loads all of it.
const PAGE: usize = 4096;

/// Settings of a master, with the names of their configuration keys.
#[derive(Clone, Copy, Debug)]
pub struct MasterSettings {
    /// `haSendHeartbeatInterval`: a heartbeat is sent if there was no data for this time.
    pub heartbeat: Duration,
    /// `haHousekeepingInterval`: a slave is disconnected if it sends nothing for longer.
    pub housekeeping: Duration,
    /// `haTransferBatchSize`: maximum size of a transfer, in bytes.
    pub batch: usize,
}

/// A master that listens for slaves.
pub struct Master {
    local: SocketAddr,
    shared: Arc<MasterState>,
    tasks: JoinSet<()>,
}

struct MasterState {
    store: Arc<Store>,
    settings: Box<dyn Fn() -> MasterSettings + Send + Sync>,
    admission: Box<dyn Fn(Ends) -> Admission + Send + Sync>,
    acknowledged: Arc<Acknowledged>,
    /// Notified when the log has grown.
    grown: Arc<Notify>,
}

/// Why the connection to a slave has ended.
#[derive(Debug, thiserror::Error)]
enum DisconnectReason {
    #[error("the connection ended")]
    Ended,
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("the slave reported nothing for {0:?}")]
    Silent(Duration),
    #[error(transparent)]
    NotAdmitted(#[from] NotAdmitted),
    #[error(
        "the slave requests offset {requested}, but the commit log has offsets {min} to {max}: it is too far \
         behind, or has messages that this master has lost (`rmq explain slave-ahead`)"
    )]
    OutOfRange { requested: PhysicalOffset, min: PhysicalOffset, max: PhysicalOffset },
    #[error("the slave reports offset {found}, but the commit log ends at {max}")]
    Ahead { found: PhysicalOffset, max: PhysicalOffset },
}

impl Master {
    /// Listens on `address` for slaves that copy `store`. Their reports go to `acknowledged`.
    /// `settings` is called repeatedly, so that changes take effect; `admission` is called for each
    /// connection.
    pub fn bind(
        address: SocketAddr,
        store: Arc<Store>,
        acknowledged: Arc<Acknowledged>,
        settings: impl Fn() -> MasterSettings + Send + Sync + 'static,
        admission: impl Fn(Ends) -> Admission + Send + Sync + 'static,
    ) -> io::Result<Self> {
        let listener = listen(address, BACKLOG)?;
        let local = listener.local_addr()?;

        let grown = Arc::new(Notify::new());
        let notifier = grown.clone();
        store.on_growth(move || notifier.notify_waiters());
        let settings = Box::new(settings);
        let admission = Box::new(admission);
        let shared = Arc::new(MasterState { store, settings, admission, acknowledged, grown });

        let mut tasks = JoinSet::new();
        tasks.spawn(boxed(accept(listener, shared.clone())));
        let expiring = shared.clone();
        tasks.spawn(boxed(async move { expiring.acknowledged.expire().await }));
        Ok(Self { local, shared, tasks })
    }

    /// The address it listens on.
    pub fn local_addr(&self) -> SocketAddr {
        self.local
    }

    /// Disconnects all slaves and stops listening. Sends that wait for a slave are notified that
    /// none has their messages.
    pub async fn stop(mut self) {
        self.tasks.shutdown().await;
        self.shared.acknowledged.fail_all();
    }
}

async fn accept(listener: TcpListener, shared: Arc<MasterState>) {
    // If this task is aborted, the set is dropped, which aborts the tasks of all slaves.
    let mut slaves = JoinSet::new();
    loop {
        match listener.accept().await {
            Ok((stream, peer)) => {
                slaves.spawn(boxed(serve(shared.clone(), stream, peer)));
            }
            Err(error) => {
                tracing::warn!(%error, "cannot accept a slave");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
        while slaves.try_join_next().is_some() {}
    }
}

async fn serve(shared: Arc<MasterState>, stream: TcpStream, peer: SocketAddr) {
    match replicate(&shared, stream, peer).await {
        Err(DisconnectReason::Ended) => tracing::info!(%peer, "slave disconnected"),
        Err(reason) => tracing::warn!(%peer, parting = %reason, "connection to the slave closed"),
    }
}

async fn replicate(
    shared: &MasterState,
    mut stream: TcpStream,
    peer: SocketAddr,
) -> Result<!, DisconnectReason> {
    stream.set_nodelay(true)?;
    let housekeeping = (shared.settings)().housekeeping;
    let ends = Ends { peer, local: stream.local_addr()? };
    let admitted = admission::admit(&mut stream, (shared.admission)(ends));
    timeout(housekeeping, admitted).await.map_err(|_| DisconnectReason::Silent(housekeeping))??;

    let (reading, writing) = stream.into_split();
    let (first, requested) = oneshot::channel();
    let row = shared.acknowledged.slaves.row(peer);
    tokio::select! {
        ended = read_reports(shared, reading, &row, first) => ended,
        ended = transfer(shared, writing, peer, &row, requested) => ended,
    }
}

/// Receives the slave's reports. The first one is the offset from which it requests the log.
async fn read_reports(
    shared: &MasterState,
    mut reading: OwnedReadHalf,
    row: &Row<'_>,
    first: oneshot::Sender<PhysicalOffset>,
) -> Result<!, DisconnectReason> {
    let mut first = Some(first);
    let mut connected = None;
    let mut received = BytesMut::with_capacity(PAGE);
    loop {
        let housekeeping = (shared.settings)().housekeeping;
        let read = timeout(housekeeping, reading.read_buf(&mut received)).await;
        if read.map_err(|_| DisconnectReason::Silent(housekeeping))?? == 0 {
            return Err(DisconnectReason::Ended);
        }

        let Some((offset, len)) = wire::newest_report(&received) else { continue };
        received.advance(len);
        // The slave offers a signature, but none is required.
        if offset == wire::CAN_SIGN {
            continue;
        }

        row.link.lock().report(offset);
        let max = shared.store.max_physical_offset();
        if let Some(first) = first.take() {
            // If the offset is out of range, `transfer` ends the connection.
            let _ = first.send(offset);
            if offset > max {
                continue;
            }
            // The slave counts as connected for sends that wait for a slave, until this guard is
            // dropped.
            connected = Some(shared.acknowledged.connect(offset));
            continue;
        }
        if offset > max || connected.is_none() {
            return Err(DisconnectReason::Ahead { found: offset, max });
        }
        shared.acknowledged.reported(offset);
    }
}

/// Sends the log from the requested offset on, and heartbeats while there is no new data.
async fn transfer(
    shared: &MasterState,
    mut writing: OwnedWriteHalf,
    peer: SocketAddr,
    row: &Row<'_>,
    requested: oneshot::Receiver<PhysicalOffset>,
) -> Result<!, DisconnectReason> {
    // Without an offset, `read_reports` has failed and ends the connection.
    let Ok(requested) = requested.await else { return std::future::pending().await };
    let min = shared.store.min_physical_offset();
    let max = shared.store.max_physical_offset();
    // An empty slave gets the whole log. Apache's master sends only its last file, and a promotion of that
    // slave loses all older messages.
    let mut at = if requested.0 == 0 { min } else { requested };
    tracing::info!(%peer, asked = %requested, from = %at, "slave connected");

    if at < min || at > max {
        // Sends the offset where this log begins or ends. It shows slaves, rmq's and Apache's, that
        // the logs do not match.
        let head = TransferHead { offset: if at < min { min } else { max }, len: 0 };
        writing.write_all(&head.encode()).await?;
        writing.shutdown().await?;
        return Err(DisconnectReason::OutOfRange { requested, min, max });
    }

    // From now on a slave has a copy, so the store must wait for that copy before it replaces damaged
    // records.
    shared.store.repairer().repair.health_file.raise_copies(1);
    row.link.lock().next = at;

    let mut warm_to = at;
    let mut last_write = Instant::now();
    loop {
        let settings = (shared.settings)();
        let grown = shared.grown.notified();
        if at >= warm_to && shared.store.is_maybe_cold(at) {
            warm_to = warm(&shared.store, at).await;
        }

        if let Some(bytes) = shared.store.log_bytes(at, settings.batch.max(1)) {
            let end = at.plus(bytes.len() as i64);

            let len = i32::try_from(bytes.len()).unwrap_or(i32::MAX);
            let head = TransferHead { offset: at, len }.encode();
            let mut out = Bytes::copy_from_slice(&head).chain(bytes);
            writing.write_all_buf(&mut out).await?;
            let mut link = row.link.lock();
            link.transfer(end.since(at) as usize, TimestampMs::now());
            at = end;
            link.next = end;
            last_write = Instant::now();
            continue;
        }

        let min = shared.store.min_physical_offset();
        if at < min {
            let max = shared.store.max_physical_offset();
            return Err(DisconnectReason::OutOfRange { requested: at, min, max });
        }
        tokio::select! {
            () = grown => {}
            () = sleep_until(last_write + settings.heartbeat) => {
                // A slave that compares its newest record would mistake a heartbeat for the end of this
                // log.
                if !shared.store.is_damaged(at) {
                    writing.write_all(&TransferHead { offset: at, len: 0 }.encode()).await?;
                }
                last_write = Instant::now();
            }
        }
    }
}

/// Loads a part of the log into memory, so that writing to the socket does not block on disk I/O.
/// Returns the end of that part.
async fn warm(store: &Arc<Store>, at: PhysicalOffset) -> PhysicalOffset {
    let store = store.clone();
    let touch = move || {
        let bytes = store.log_bytes(at, WARM_STEP).unwrap_or_default();
        std::hint::black_box(
            bytes.iter().step_by(PAGE).fold(0u8, |sum, byte| sum.wrapping_add(*byte)),
        );
        at.plus(bytes.len() as i64)
    };
    spawn_blocking(touch).await.unwrap_or(at)
}
