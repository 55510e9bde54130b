//! Changes settings, takes locks and resets offsets, and checks later that each confirmation holds.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rand::{RngExt, rngs::StdRng, seq::IteratorRandom};
use rmq_protocol::bodies::Body;
use rmq_protocol::frame::{Frame, Request};
use rmq_protocol::request::codes::RequestCode;
use rmq_remoting::client::Client;

use super::clients::{ADMIN, Clients, SECRET, connect};
use super::ledger::QUEUES;
use super::plan::{Access, Shape};
use crate::broker::model::{Finding, steps::one_of};
use crate::broker::support::consumer;
use crate::support::requests::{self, request};

const MOST_PURGED: usize = 20;
/// A lock lasts for a minute.
const SURELY_LOCKED: Duration = Duration::from_secs(55);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Table {
    Topics,
    Groups,
    Accounts,
    Users,
}

impl Table {
    fn change(self, name: &str, exists: bool) -> Request {
        use RequestCode::*;
        match (self, exists) {
            (Self::Topics, true) => requests::create_topic(name),
            (Self::Topics, false) => request(DeleteTopicInBroker, &format!("topic={name}")),
            (Self::Groups, true) => requests::create_group(name),
            (Self::Groups, false) => request(DeleteSubscriptionGroup, &format!("groupName={name}")),
            (Self::Accounts, true) => {
                let fields = format!("accessKey={name},secretKey={SECRET},admin=false");
                request(UpdateAndCreateAclConfig, &fields)
            }
            (Self::Accounts, false) => request(DeleteAclConfig, &format!("accessKey={name}")),
            (Self::Users, true) => request(CreateUser, &format!("username={name}"))
                .with_body(format!(r#"{{"username":"{name}","password":"{SECRET}"}}"#)),
            (Self::Users, false) => request(DeleteUser, &format!("username={name}")),
        }
    }

    fn list(self) -> Request {
        Request::of(match self {
            Self::Topics => RequestCode::GetAllTopicConfig,
            Self::Groups => RequestCode::GetAllSubscriptionGroupConfig,
            Self::Accounts => RequestCode::GetBrokerClusterAclConfig,
            Self::Users => RequestCode::ListUsers,
        })
    }
}

pub struct Operator<'a> {
    clients: &'a Clients,
    client: Arc<Client>,
    changes: usize,
    /// Whether each name exists. A name whose last change was not confirmed is left out.
    tables: BTreeMap<Table, BTreeMap<String, bool>>,
    /// The groups that have locked a queue.
    locks: Vec<(String, Instant)>,
    /// The groups that were reset from offset 3 to 1, and whose member has not noticed it.
    resets: Vec<String>,
    /// The topics whose only message is purged.
    purged: Vec<String>,
}

fn names(answer: &Frame, name: &str) -> bool {
    String::from_utf8_lossy(answer.body()).contains(&format!("\"{name}\""))
}

fn lock(group: &str, client: &str) -> Request {
    let queue = r#"{"brokerName":"broker-a","topic":"Quiet","queueId":0}"#;
    let body = format!(r#"{{"clientId":"{client}","consumerGroup":"{group}","mqSet":[{queue}]}}"#);
    Request::of(RequestCode::LockBatchMq).with_body(body)
}

impl<'a> Operator<'a> {
    pub fn new(clients: &'a Clients) -> Self {
        let (changes, tables, locks, resets, purged) = Default::default();
        Self { clients, client: connect(ADMIN), changes, tables, locks, resets, purged }
    }

    async fn confirmed(&self, node: usize, request: Request) -> Option<Frame> {
        self.clients.confirmed(&self.client, node, &request).await
    }

    /// Tries one change. Returns `None` if it is not confirmed.
    pub async fn act(&mut self, random: &mut StdRng) -> Option<()> {
        self.changes += 1;
        let name = format!("name-{:04}", self.changes);
        let master = self.clients.master()?;
        let third = match self.clients.settings.access {
            Access::Open => Table::Topics,
            Access::Accounts => Table::Accounts,
            Access::Users => Table::Users,
        };
        let table = one_of(random, &[Table::Topics, Table::Groups, third]);
        match random.random_range(0..10) {
            // Damage can destroy both notes of a purge in the only log.
            8 if self.clients.settings.shape != Shape::Single
                && self.purged.len() < MOST_PURGED =>
            {
                for request in [
                    requests::create_topic(&name),
                    requests::send((&name, 0), 0, "purged".to_owned()),
                    requests::purge(&format!("topic={name}")),
                ] {
                    self.confirmed(master.node, request).await?;
                }
                self.purged.push(name);
            }
            9 => {
                let limits = [
                    "+rmq.limit.sendMessages=100",
                    "+rmq.limit.receiveMessages=2000",
                    "-rmq.limit.sendMessages,-rmq.limit.receiveMessages",
                ];
                self.confirmed(
                    master.node,
                    requests::set_policy("topic Busy", one_of(random, &limits)),
                )
                .await?;
            }
            0 => {
                let asked = Instant::now();
                let answer = self.confirmed(master.node, lock(&name, "owner")).await?;
                self.locks.extend(names(&answer, "Quiet").then_some((name, asked)));
            }
            1 => {
                self.confirmed(master.node, requests::create_group(&name)).await?;
                self.join_and_commit(master.node, &name).await?;
                let to =
                    format!("topic=Quiet,group={name},timestamp=0,isForce=true,queueId=0,offset=1");
                self.confirmed(master.node, request(RequestCode::InvokeBrokerToResetOffset, &to))
                    .await?;
                self.resets.push(name);
            }
            2 | 3 => {
                let known = self.tables.get_mut(&table)?;
                let name = known.iter().filter(|(_, exists)| **exists).choose(random)?.0.clone();
                known.remove(&name);
                self.confirmed(master.node, table.change(&name, false)).await?;
                self.tables.get_mut(&table)?.insert(name, false);
            }
            _ => {
                self.confirmed(master.node, table.change(&name, true)).await?;
                self.tables.entry(table).or_default().insert(name, true);
            }
        }
        Some(())
    }

    async fn join_and_commit(&self, node: usize, group: &str) -> Option<Frame> {
        let heartbeat = consumer("member", group, &["Quiet"]).encode();
        self.confirmed(node, Request::of(RequestCode::HeartBeat).with_body(heartbeat)).await?;
        self.confirmed(node, requests::commit(group, QUEUES[2], 3)).await
    }

    /// Compares the tables of a broker with the confirmed changes.
    pub async fn check_tables(&self, node: usize) -> Result<(), Finding> {
        for topic in &self.purged {
            let answer =
                self.confirmed(node, requests::pull("TOOLS_CONSUMER", (topic, 0), 0)).await;
            ensure!(answer.is_none(), "n{node} delivers the purged message of {topic}");
        }
        for (table, known) in &self.tables {
            let answer = self.confirmed(node, table.list()).await;
            let answer = answer.ok_or(format!("n{node} does not list its {table:?}"))?;
            let wrong = known.iter().find(|(name, exists)| names(&answer, name) != **exists);
            ensure!(
                wrong.is_none(),
                "the {table:?} of n{node} lack the confirmed change {wrong:?}"
            );
        }
        Ok(())
    }

    /// Checks each lock and reset once.
    pub async fn check_locks_and_resets(&mut self) -> Result<(), Finding> {
        let Some(master) = self.clients.master() else { return Ok(()) };
        while let Some((group, asked)) = self.locks.pop() {
            let answer = self.confirmed(master.node, lock(&group, "rival")).await;
            let is_taken = answer.is_some_and(|answer| names(&answer, "Quiet"));
            // Locks are kept in memory only.
            let is_held = master.started < asked && asked.elapsed() < SURELY_LOCKED;
            ensure!(!(is_held && is_taken), "two clients of {group} hold one lock");
        }
        while let Some(group) = self.resets.pop() {
            self.join_and_commit(master.node, &group).await;
            let pull = requests::pull(&group, QUEUES[2], 3);
            let answer = self.clients.ask(&self.client, master.node, &pull).await;
            let next = answer.and_then(|answer| requests::pulled(&answer)).map(|(next, _)| next);
            let next = next.filter(|_| self.clients.master() == Some(master));
            ensure!(next.is_none_or(|next| next == 1), "the reset of {group} is undone: {next:?}");
        }
        Ok(())
    }
}
