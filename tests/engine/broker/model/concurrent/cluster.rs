//! The brokers of a history, and the checks that they make progress and become whole again.
//!
//! Brokers listen on [`HOST`], where clients reach them. They advertise 127.0.0.1, so that they reach
//! each other through links that can fail.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use rand::rngs::StdRng;
use rmq_consensus::doubt::Doubt;
use rmq_namesrv::Running;
use rmq_protocol::request::responses::ResponseCode;
use rmq_remoting::client::Client;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use super::clients::{ADMIN, Clients, PACE, READERS, SECRET, connect};
use super::ledger::QUEUES;
use super::operator::Operator;
use super::plan::{Access, Settings, Shape};
use crate::broker::model::machine::{Clock, Machine};
use crate::broker::model::{Finding, number, steps::Stop};
use crate::broker::replication::{SLAVE, start_namesrv};
use crate::support::link::{Link, Weather};
use crate::support::requests;
use crate::support::waiting::PATIENCE;

pub const HOST: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 2);

pub struct Cluster<'a> {
    pub clients: &'a Clients,
    pub client: Arc<Client>,
    pub machines: Vec<Machine>,
    /// For each broker, the links to its ports for clients and for copies.
    pub links: Vec<[Link; 2]>,
    pub operator: Operator<'a>,
    homes: tempfile::TempDir,
    namesrv: Running,
}

/// Repeats `check` until it succeeds. Returns its last finding if that takes too long.
pub async fn soon<T>(mut check: impl AsyncFnMut() -> Result<T, Finding>) -> Result<T, Finding> {
    let deadline =
        Instant::now() + number("RMQ_MODEL_PATIENCE").map_or(PATIENCE, Duration::from_secs);
    loop {
        match check().await {
            Err(_) if Instant::now() < deadline => sleep(PACE).await,
            result => return result,
        }
    }
}

impl<'a> Cluster<'a> {
    pub async fn found(clients: &'a Clients, ports: &[u16]) -> Self {
        let mut cluster = Self {
            clients,
            client: connect(ADMIN),
            machines: Vec::new(),
            links: Vec::new(),
            operator: Operator::new(clients),
            homes: tempfile::tempdir().unwrap(),
            namesrv: start_namesrv().await,
        };
        let link = |port| Link::new(SocketAddr::from(([127, 0, 0, 1], port)), (HOST, port).into());
        for (node, &port) in ports.iter().enumerate() {
            cluster.links.push([link(port).await, link(port + 1).await]);
            let role = cluster.role(node, ports);
            cluster.machines.push(Machine::start(&Clock::real(), port, role).await);
            cluster.announce(node);
        }
        cluster
    }

    fn role(&self, node: usize, ports: &[u16]) -> String {
        let Settings { log_file, queue_file, index_entries, .. } = self.clients.settings;
        let Settings { shape, access, sync_flush, sync_master, .. } = self.clients.settings;
        let [flush, master] = [sync_flush, sync_master].map(|is| if is { "SYNC" } else { "ASYNC" });
        let role = match (shape, node) {
            (Shape::Single, _) => String::new(),
            (Shape::Pair, 0) => format!("brokerRole={master}_MASTER"),
            (Shape::Pair, _) => SLAVE.to_owned(),
            (Shape::Group, _) => format!(
                "enableDLegerCommitLog=true\ndLegerSelfId=n{node}\ndLegerPeers={}",
                [0, 1, 2].map(|id| format!("n{id}-127.0.0.1:{}", ports[id] + 1)).join(";")
            ),
        };
        let access = match access {
            Access::Open => String::new(),
            Access::Accounts => {
                let home = self.homes.path().join(node.to_string());
                let text = format!(
                    "accounts:\n- accessKey: {ADMIN}\n  secretKey: {SECRET}\n  admin: true\n"
                );
                std::fs::create_dir_all(home.join("conf")).unwrap();
                std::fs::write(home.join("conf/plain_acl.yml"), text).unwrap();
                format!("aclEnable=true\nrocketmqHome={}", home.display())
            }
            Access::Users => format!(
                "authenticationEnabled=true\nauthorizationEnabled=true\n\
                 initAuthenticationUser={{\"username\":\"{ADMIN}\",\"password\":\"{SECRET}\"}}"
            ),
        };
        // Nothing is cleaned, and nothing that a fault has removed is created again by its use.
        format!(
            "{role}\n{access}\nbindAddress={HOST}\nnamesrvAddr={}\nflushDiskType={flush}_FLUSH\n\
             mappedFileSizeCommitLog={log_file}\nmappedFileSizeConsumeQueue={queue_file}\n\
             messageIndexEnable=true\nmaxIndexNum={index_entries}\nslaveReadEnable=true\n\
             haSendHeartbeatInterval=1000\n\
             haHousekeepingInterval=4000\ncleanFileForciblyEnable=false\n\
             autoCreateTopicEnable=false\nautoCreateSubscriptionGroup=false\n",
            self.namesrv.local_addr()
        )
    }

    /// Creates what the clients need.
    pub async fn prepare(&mut self) -> Result<(), Finding> {
        let groups = ["Pulls", READERS, "Pops", "Visitor"].map(requests::create_group);
        let topics = ["Busy", "Quiet", "%DLQ%Pops"].map(requests::create_topic);
        let starts = [("Pops", 0), ("Pops", 1), ("Visitor", 2)]
            .map(|(group, queue)| requests::commit(group, QUEUES[queue], 0));
        for request in groups.iter().chain(&topics).chain(&starts) {
            soon(async || {
                let answer = self.clients.ask(&self.client, self.master().await?, request).await;
                ensure!(
                    answer.as_ref().is_some_and(|to| to.response_code() == ResponseCode::Success),
                    "refused: {answer:?}"
                );
                Ok(())
            })
            .await?;
        }
        self.clients.send(&self.client, self.master().await?, QUEUES[2], 1, 8).await?;
        soon(async || self.have_caught_up()).await?;
        soon(async || {
            self.clients.send(&self.client, self.master().await?, QUEUES[2], 25, 8).await?;
            ensure!(self.clients.ledger.lock().end(QUEUES[2]) >= 25, "the first sends fail");
            Ok(())
        })
        .await
    }

    pub fn nodes(&self) -> std::ops::Range<usize> {
        0..self.machines.len()
    }

    pub fn is_group(&self) -> bool {
        self.clients.settings.shape == Shape::Group
    }

    pub async fn master(&self) -> Result<usize, Finding> {
        soon(async || Ok(self.clients.master().ok_or("there is no master")?.node)).await
    }

    pub fn set_weather(&self, node: usize, weather: Weather) {
        self.links[node].iter().for_each(|link| link.set(weather));
    }

    fn announce(&self, node: usize) {
        let broker = self.machines[node].running.broker.clone();
        self.clients.running.lock()[node] = Some((broker, Instant::now()));
    }

    pub async fn start(&mut self, node: usize) -> Result<(), Finding> {
        let started = self.machines[node].start_again().await;
        started.map_err(|error| format!("n{node} does not start: {error}"))?;
        self.announce(node);
        Ok(())
    }

    /// A broker that crashes is cut off first, so that it confirms nothing that its image lacks.
    pub async fn stop(&mut self, node: usize, stop: Stop) -> Result<(), Finding> {
        check_for_panic(&self.machines[node]).await?;
        let cut = if self.is_group() { node..node + 1 } else { self.nodes() };
        if stop != Stop::Clean {
            self.clients.running.lock()[node] = None;
            for link in self.links[cut.clone()].iter().flatten() {
                link.set(Weather {
                    refuses: true,
                    no_way_there: true,
                    no_way_back: true,
                    ..Weather::default()
                });
                link.cut();
            }
        }
        let stopped = timeout(PATIENCE, self.machines[node].stop(stop)).await;
        self.clients.running.lock()[node] = None;
        cut.for_each(|node| self.set_weather(node, Weather::default()));
        stopped.map_err(|_| format!("n{node} does not stop"))
    }

    /// Restarts the brokers that fail `/healthz`, as a supervisor does.
    async fn supervise(&mut self) -> Result<(), Finding> {
        for node in self.nodes() {
            let Ok(mut probe) = TcpStream::connect(&self.clients.addresses[node]).await else {
                continue;
            };
            let mut status = [0; 12];
            probe.write_all(b"GET /healthz HTTP/1.1\r\nHost: broker\r\n\r\n").await.unwrap();
            if probe.read_exact(&mut status).await.is_ok() && !status.ends_with(b"200") {
                self.stop(node, Stop::Kill).await?;
                self.start(node).await?;
            }
        }
        Ok(())
    }

    /// Lets the operator and the clients work for a moment, whether or not they succeed.
    pub async fn work(&mut self, random: &mut StdRng) {
        for _ in 0..4 {
            self.operator.act(random).await;
            sleep(PACE * 2).await;
        }
    }

    /// Waits until new messages are acknowledged, and one of them is consumed.
    pub async fn progress(&self) -> Result<(), Finding> {
        let ledger = &self.clients.ledger;
        let sent = ledger.lock().sent.len();
        let acknowledged = ledger.lock().acknowledged;
        soon(async || {
            ensure!(ledger.lock().acknowledged > acknowledged + 8, "no send is acknowledged");
            ensure!(ledger.lock().newest_pulled >= sent, "no new message is consumed");
            Ok(())
        })
        .await
    }

    /// Fails unless all brokers have the whole log, and every member of a group may vote.
    pub fn have_caught_up(&self) -> Result<(), Finding> {
        let brokers = self.machines.iter().map(|machine| &machine.running.broker);
        let states: Vec<_> = brokers
            .map(|broker| {
                let progress = broker.group_member().map(|member| member.progress());
                let (doubt, last) = progress.map_or((Doubt::None, None), |at| (at.doubt, at.last));
                (doubt, last.map(|last| last.index), broker.store().max_physical_offset())
            })
            .collect();
        let agree = states.iter().all(|state| state.0 == Doubt::None && *state == states[0]);
        ensure!(agree, "the copies do not catch up: {states:?}");
        self.clients.master().map(drop).ok_or("there is no master".to_owned())
    }

    /// Waits until every broker serves all messages and settings.
    pub async fn recover(&mut self) -> Result<(), Finding> {
        let _paused = self.clients.pause.write().await;
        soon(async || self.supervise().await.and_then(|()| self.have_caught_up())).await?;
        for node in self.nodes() {
            self.read_all(node).await?;
            // A slave copies tables only every 10 s.
            if self.is_group() || node == 0 {
                soon(async || self.operator.check_tables(node).await).await?;
            }
        }
        self.operator.check_locks_and_resets().await
    }

    pub async fn read_all(&self, node: usize) -> Result<(), Finding> {
        for queue in QUEUES {
            let end = self.clients.ledger.lock().end(queue);
            let mut at = 0;
            soon(async || {
                while at < end {
                    let before = at;
                    if let Err(wrong) =
                        self.clients.pull(&self.client, node, (READERS, queue), &mut at).await
                    {
                        return Ok(Err(wrong));
                    }
                    ensure!(at > before, "n{node} serves {queue:?} up to {before} of {end}");
                }
                Ok(Ok(()))
            })
            .await??;
        }
        Ok(())
    }

    /// Waits until the records on all disks are the same, also those that no client reads.
    pub async fn compare_logs(&self) -> Result<(), Finding> {
        let _paused = self.clients.pause.write().await;
        soon(async || {
            let logs: Vec<_> = self.machines.iter().map(Machine::records).collect();
            for (node, log) in logs.iter().enumerate() {
                let same = || log.iter().zip(&logs[0]).take_while(|(a, b)| a == b).count();
                ensure!(
                    *log == logs[0],
                    "the logs of n0 and n{node} differ after {} bytes",
                    same()
                );
            }
            Ok(())
        })
        .await
    }
}

/// The Raft library catches the panics of its task, and a restart would hide them.
pub async fn check_for_panic(machine: &Machine) -> Result<(), Finding> {
    let Some(member) = machine.running.broker.group_member() else { return Ok(()) };
    // A member whose disk hangs does not answer.
    let state = timeout(Duration::from_millis(100), member.raft.is_initialized()).await;
    ensure!(!matches!(state, Ok(Err(openraft::errors::Fatal::Panicked))), "a member has panicked");
    Ok(())
}
