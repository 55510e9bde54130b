//! Copies the master's log to a slave: connects to the master, appends the received data, and
//! reports the progress (`HAService.HAClient`).
//!
//! A single thread does all this work, and waits for the network and the disk one after the other.
//! Passing data to another thread would delay every send that waits for this slave.
//!
//! The end of the slave's log determines where replication continues, so no other state is needed
//! after a lost connection or a restart. On each connection, the master first sends the newest
//! record of the slave's log again. If this record differs from the record in the slave's log, the
//! slave appends nothing and connects again. If the records also differ on the second connection,
//! the slave's log is not a copy of the master's log. The slave then logs instructions for the
//! operator, and stops replication until it is restarted or gets the address of another master.

use std::io;
use std::time::Duration;

use bytes::{Buf, BytesMut};
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout};

use super::admission;
use super::slave_list::{Comparison, Link};
use super::wire::{self, TransferHead};
use rmq_protocol::names::PhysicalOffset;
use rmq_protocol::request::signature::Credentials;
use rmq_store::{Replica, ReplicaError, Store};
use rmq_util::addresses::connecting::connect;
use rmq_util::clock::TimestampMs;

/// Timeout for connecting to the master.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// Pause after a connection has ended. It doubles up to [`LONGEST_PAUSE`] as long as no data is
/// appended.
const PAUSE: Duration = Duration::from_millis(100);
const LONGEST_PAUSE: Duration = Duration::from_secs(5);
/// Free space in the receive buffer before each read, in bytes.
const READ_STEP: usize = 256 << 10;
/// The logs count as different after this number of consecutive connections on which the received
/// data does not fit the slave's log. A single one can be a network error.
const MAX_MISMATCHES: u32 = 2;

/// Settings of a slave, with the names of their configuration keys.
#[derive(Clone, Copy, Debug)]
pub struct SlaveSettings {
    /// `haSendHeartbeatInterval`: maximum time between two reports.
    pub heartbeat: Duration,
    /// `haHousekeepingInterval`: the slave reconnects if the master sends nothing for longer.
    pub housekeeping: Duration,
}

/// Why a connection to a master has ended.
#[derive(Debug, thiserror::Error)]
enum Ended {
    #[error("cannot connect: {0}")]
    Connect(io::Error),
    #[error("the master closed the connection")]
    Closed,
    #[error(
        "the master closed the connection before it sent anything: it may not admit this slave \
         (slaveAllowList and aclEnable there; the master's log has the reason)"
    )]
    ClosedAtOnce,
    #[error("the connection failed: {0}")]
    Io(#[from] io::Error),
    #[error("the master sent nothing for {0:?}")]
    Silent(Duration),
    #[error("the master announced an invalid length: {0} bytes")]
    Len(i32),
    #[error(transparent)]
    Replica(#[from] ReplicaError),
    #[error("the address of the master has changed")]
    OtherMaster,
    #[error("the slave is stopping")]
    Stop,
}

/// Returns the account with which the slave signs, or `None` if it cannot sign. Called for each
/// connection.
pub type OwnAccount = dyn Fn() -> Option<Credentials>;

/// Copies the log of the master whose replication address is in `master`, until `stop` is true.
/// `store` must be a replica. Blocks, so it needs its own thread. Fails only if the runtime for
/// this thread cannot be created.
pub fn follow(
    store: &Store,
    master: watch::Receiver<Option<String>>,
    settings: SlaveSettings,
    account: &OwnAccount,
    stop: watch::Receiver<bool>,
) -> io::Result<()> {
    follow_recorded(store, master, settings, (account, &Mutex::default()), stop)
}

/// Like [`follow`], and records the state of the connection in `link`.
pub fn follow_recorded(
    store: &Store,
    master: watch::Receiver<Option<String>>,
    settings: SlaveSettings,
    (account, link): (&OwnAccount, &Mutex<Link>),
    stop: watch::Receiver<bool>,
) -> io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    if let Some(replica) = store.replica() {
        runtime.block_on(follow_with(replica, master, settings, account, link, stop));
    }
    Ok(())
}

/// Replicates from the current master, and reconnects after each failure, until `stop` is true or
/// `master` is closed. If the logs differ, waits for the address of another master.
async fn follow_with(
    mut replica: Replica,
    mut master: watch::Receiver<Option<String>>,
    settings: SlaveSettings,
    account: &OwnAccount,
    link: &Mutex<Link>,
    mut stop: watch::Receiver<bool>,
) {
    let mut retry = RetryState::default();
    loop {
        link.lock().has_stopped = retry.is_final();
        let address = master.borrow_and_update().clone();
        let address = match address {
            Some(address) if !retry.is_final() => address,
            // Wait for the address of a master, or of another master.
            _ => {
                tokio::select! {
                changed = master.changed() => if changed.is_err() { return },
                _ = stop.wait_for(|stop| *stop) => return,
                }
                retry = RetryState::default();
                continue;
            }
        };

        let before = replica.log_end();
        let mut session = Session::new(settings, account(), &mut replica);
        let ended = tokio::select! {
            ended = session.run(&address, link) => ended,
            changed = master.changed() => if changed.is_err() { Ended::Stop } else { Ended::OtherMaster },
            _ = stop.wait_for(|stop| *stop) => Ended::Stop,
        };
        if session.is_compared || matches!(ended, Ended::Replica(_)) {
            link.lock().comparison = Comparison::Doubtful;
        }
        if matches!(ended, Ended::Stop) {
            return;
        }

        let pause = retry.record_end(&address, &ended, replica.log_end() > before);
        tokio::select! {
            () = tokio::time::sleep(pause) => {}
            changed = master.changed() => if changed.is_err() { return },
            _ = stop.wait_for(|stop| *stop) => return,
        }
    }
}

/// Failures since data was last appended.
#[derive(Default)]
struct RetryState {
    /// The reason that was logged last.
    logged_reason: Option<String>,
    pause: Duration,
    mismatches: u32,
}

impl RetryState {
    /// Whether the slave must not connect again, because the logs differ.
    fn is_final(&self) -> bool {
        self.mismatches >= MAX_MISMATCHES
    }

    /// Logs the end of a connection, unless the last one ended for the same reason. Returns the
    /// pause before the next connection.
    fn record_end(&mut self, master: &str, ended: &Ended, progress: bool) -> Duration {
        let differs = matches!(ended, Ended::Replica(error) if error.is_divergence());
        if progress || matches!(ended, Ended::OtherMaster) {
            *self = Self::default();
        }
        self.mismatches = if differs { self.mismatches + 1 } else { 0 };
        self.pause = (self.pause * 2).clamp(PAUSE, LONGEST_PAUSE);

        let reason = ended.to_string();
        if self.is_final() {
            tracing::error!(
                master,
                %ended,
                "this slave's log is not a copy of the master's: replication stops, and a restart \
                 alone does not help. To copy the master's log anew, stop this broker, move its \
                 storePathRootDir away and start it again. Messages that only this slave has are \
                 then only in the directory that was moved: `rmq explain slave-ahead` says how to \
                 keep them"
            );
        } else if self.logged_reason.as_ref() != Some(&reason) {
            tracing::warn!(master, %ended, "replication is interrupted, trying again");
            self.logged_reason = Some(reason);
        }
        self.pause
    }
}

/// One connection to a master.
struct Session<'a> {
    settings: SlaveSettings,
    /// Account for the signature, if the master requires one.
    account: Option<Credentials>,
    replica: &'a mut Replica,
    received: BytesMut,
    /// Offset and size of the data that is still missing from the current transfer.
    rest: (PhysicalOffset, usize),
    /// The number that the master requires a signature of.
    to_sign: Option<i64>,
    /// Whether the master has shown that it has the slave's log.
    is_compared: bool,
}

impl<'a> Session<'a> {
    fn new(
        settings: SlaveSettings,
        account: Option<Credentials>,
        replica: &'a mut Replica,
    ) -> Self {
        let received = BytesMut::new();
        let rest = (PhysicalOffset(0), 0);
        Self { settings, account, replica, received, rest, to_sign: None, is_compared: false }
    }

    async fn run(&mut self, master: &str, link: &Mutex<Link>) -> Ended {
        match self.exchange(master, link).await {
            Ok(never) => match never {},
            Err(ended) => ended,
        }
    }

    /// Connects to `master`, appends the data that it sends, and reports the progress. Returns only
    /// with the reason for the end of the connection.
    async fn exchange(&mut self, master: &str, link: &Mutex<Link>) -> Result<!, Ended> {
        let connecting = timeout(CONNECT_TIMEOUT, connect(master, CONNECT_TIMEOUT)).await;
        let mut stream = connecting
            .map_err(|_| Ended::Connect(io::ErrorKind::TimedOut.into()))?
            .map_err(Ended::Connect)?;
        stream.set_nodelay(true)?;

        // Requests the log from the start of the newest record, so that this record is compared
        // first.
        let mut reported = self.replica.begin()?;
        tracing::info!(master, from = %reported, "replication begins");
        let mut hello = Vec::new();
        if self.account.is_some() {
            hello.extend(wire::report(wire::CAN_SIGN));
        }
        hello.extend(wire::report(reported));
        stream.write_all(&hello).await?;
        link.lock().report(reported);

        let mut reported_at = Instant::now();
        let mut heard_at = Instant::now();
        let mut was_heard = false;
        loop {
            self.received.reserve(READ_STEP);
            let read = tokio::select! {
                read = stream.read_buf(&mut self.received) => Some(read?),
                () = sleep_until(reported_at + self.settings.heartbeat) => None,
            };
            match read {
                Some(0) if !was_heard => return Err(Ended::ClosedAtOnce),
                Some(0) => return Err(Ended::Closed),
                Some(bytes) => {
                    link.lock().transfer(bytes, TimestampMs::now());
                    heard_at = Instant::now();
                    self.append()?;
                    // The master has skipped the first request for the log, so the request follows
                    // the signature again (`admission.rs`).
                    if let (Some(number), Some(account)) = (self.to_sign.take(), &self.account) {
                        let mut response = admission::signature(account, number);
                        response.extend(wire::report(reported));
                        stream.write_all(&response).await?;
                    } else {
                        was_heard = true;
                    }
                }
                None if heard_at.elapsed() > self.settings.housekeeping => {
                    return Err(Ended::Silent(self.settings.housekeeping));
                }
                None => {}
            }

            let copied_to = self.replica.copied_to();
            if !self.is_compared && was_heard && copied_to == self.replica.log_end() {
                self.is_compared = true;
                link.lock().comparison = Comparison::Equal(TimestampMs::now());
            }
            if copied_to > reported || read.is_none() {
                reported = copied_to;
                stream.write_all(&wire::report(reported)).await?;
                link.lock().report(reported);
                reported_at = Instant::now();
            }
        }
    }

    /// Appends the received data. A transfer without data is a heartbeat.
    fn append(&mut self) -> Result<(), Ended> {
        loop {
            let (at, len) = self.rest;
            if len > 0 {
                let here = self.received.split_to(len.min(self.received.len()));
                if here.is_empty() {
                    return Ok(());
                }
                self.rest = (at.plus(here.len() as i64), len - here.len());
                self.replica.append(at, &here)?;
                continue;
            }

            let Ok(head) = TransferHead::decode(&self.received) else { return Ok(()) };
            self.received.advance(wire::HEAD_LEN);
            if head.len == wire::SIGN_THIS && self.account.is_some() {
                self.to_sign = Some(head.offset.0);
                continue;
            }
            let len = usize::try_from(head.len).map_err(|_| Ended::Len(head.len))?;
            // A heartbeat appends nothing, but the replica checks the master's position in it.
            if len == 0 {
                self.replica.append(head.offset, &[])?;
            }
            self.rest = (head.offset, len);
        }
    }
}
