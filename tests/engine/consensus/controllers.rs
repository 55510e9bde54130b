//! The controllers of a simulated pair, each with the real witness on a simulated disk.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use openraft::vote::leader_id_std::CommittedLeaderId;
use parking_lot::Mutex;
use rand::RngExt;
use rand::rngs::StdRng;
use rmq_consensus::pair::{FIRST_WITNESS, Witness, WitnessAt};
use rmq_consensus::peers::{Request, Response};
use rmq_consensus::types::LogId;
use rmq_store::Disk;

use crate::store::disk::faults::Failing;
use crate::store::disk::{Crash, Image, MemDisk};

/// The numbers of the controllers in the links of the network.
pub const CONTROLLERS: [u64; 3] = [100, 101, 102];
pub const FILE: &str = "/witnesses/pair.witness";

/// A mistake that a witness makes on purpose, so that the simulation can show that it notices.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Bug {
    VotesForStaleCopy,
    ForgetsAtRestart,
    RecordsNoEntries,
}

pub struct Controller {
    pub disk: MemDisk,
    pub failing: Arc<Failing>,
    /// Changes when the disk is restored from a copy.
    pub identity: u64,
    /// `None` while the controller does not run.
    pub witness: Option<Witness>,
    pub bug: Option<Bug>,
    /// The disk when the present witness was created.
    first: Option<Image>,
}

pub fn address_of(controller: u64) -> String {
    format!("controller-{controller}")
}

/// The member in which `witness` runs, if that is no controller.
pub fn host_of(witness: &WitnessAt) -> Option<u64> {
    witness.member.checked_sub(FIRST_WITNESS + (1 << 32))
}

pub fn controller_at(address: &str) -> Option<u64> {
    address.strip_prefix("controller-")?.parse().ok()
}

impl Controller {
    pub fn new() -> Mutex<Self> {
        let (failing, witness, bug, first) = Default::default();
        Mutex::new(Self { disk: MemDisk::new(false), failing, identity: 0, witness, bug, first })
    }

    pub fn start(&mut self, random: &mut StdRng) {
        self.failing.end();
        if self.witness.is_some() {
            return;
        }
        if let Some(first) = self.first.as_ref().filter(|_| self.bug == Some(Bug::ForgetsAtRestart))
        {
            self.disk = MemDisk::from_image(first);
        }
        self.disk.seed(random.random());
        self.disk.set_hook(self.failing.clone());
        let path = Path::new(FILE);
        let identity = self.identity;
        self.witness = Witness::load(&self.disk, path, &|| Ok(identity)).unwrap();
        if self.witness.is_none() {
            self.disk.create_dir(path.parent().unwrap()).unwrap();
            self.disk.sync_dir(Path::new("/")).unwrap();
            let created = Witness::create(&self.disk, path, &|| Ok(identity), 1, random.random());
            self.witness = Some(created.unwrap());
            self.first = Some(self.disk.image(Crash::Kill, random));
        }
    }

    pub fn stop(&mut self, crash: Crash, random: &mut StdRng) {
        self.witness = None;
        self.disk = MemDisk::from_image(&self.disk.image(crash, random));
    }

    pub fn offer(&self, number: u64) -> Option<WitnessAt> {
        Some(WitnessAt::new(self.witness.as_ref()?.member(), address_of(number)))
    }

    /// The newest entry that the witness knows.
    pub fn last(&mut self) -> Option<LogId> {
        match self.witness.as_mut()?.answer(&Request::Progress, Duration::ZERO) {
            Response::Progress(progress) => progress.last,
            other => panic!("{other:?}"),
        }
    }

    /// `None` unless the witness `member` runs here.
    pub fn answer(&mut self, member: u64, request: &Request, lease: Duration) -> Option<Response> {
        let witness = self.witness.as_mut().filter(|witness| witness.member() == member)?;
        let mut request = request.clone();
        match (&mut request, self.bug) {
            (Request::Vote(rpc) | Request::PreVote(rpc), Some(Bug::VotesForStaleCopy)) => {
                let leader_id = CommittedLeaderId { term: u64::MAX };
                rpc.last_log_id = Some(LogId { leader_id, index: 0 });
            }
            (Request::Append(rpc), Some(Bug::RecordsNoEntries)) => rpc.prev_log_id = None,
            _ => {}
        }
        Some(witness.answer(&request, lease))
    }
}
