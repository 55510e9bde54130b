//! The steps that replace the master's store by a copy: that of a slave, or an older one.

use std::mem;

use super::consumer::KINDS;
use super::{History, Message};
use crate::broker::model::Finding;
use crate::broker::model::machine::{Backup, Machine};
use crate::broker::model::steps::Stop;
use crate::broker::replication::{SLAVE, caught_up};
use crate::support::requests::create_group;
use crate::support::waiting::in_task::until;

pub struct Snapshot {
    store: Backup,
    messages: Vec<Message>,
}

impl History {
    /// Waits until the slave has saved its first copy of the offsets.
    pub async fn add_slave(&mut self) {
        let role = format!("{SLAVE}{}", self.master.role);
        let slave = self.slave.insert(Machine::start(&self.clock, self.ports[0], role).await);
        let table = slave.root.path().join("config/consumerOffset.json");
        let text = || String::from_utf8(slave.disk.content(&table).unwrap_or_default()).unwrap();
        until("the slave has the offsets", || text().contains("nextMove")).await;
    }

    pub async fn await_slave(&self) {
        if let Some(slave) = &self.slave {
            let slaves = self.master.running.broker.acknowledged();
            until("the slave is connected", || slaves.connected() > 0).await;
            caught_up(&self.master.running, &slave.running).await;
        }
    }

    /// The slave stops first, so that it copies nothing that the crash takes from the master.
    pub async fn restart_master(&mut self, stop: Stop) {
        if let Some(slave) = &mut self.slave {
            slave.stop(Stop::Kill).await;
        }
        self.master.restart(stop).await;
        if let Some(slave) = &mut self.slave {
            slave.start_again().await.unwrap();
        }
    }

    /// The slave has the whole log, but tables that are up to 10 s old.
    pub async fn promote(&mut self) -> Result<(), Finding> {
        self.await_slave().await;
        let Some(mut slave) = self.slave.take() else { return Ok(()) };
        slave.stop(Stop::Kill).await;
        self.master.stop(Stop::Kill).await;
        slave.role = mem::take(&mut self.master.role);
        slave.start_again().await.unwrap();
        self.master = slave;
        self.ports.reverse();

        self.put_topic().await?;
        for kind in KINDS {
            // The last copy has come between the deletion of the group and its creation.
            if self.master.running.broker.groups().get(&kind.group()).is_none() {
                self.messages.iter_mut().for_each(|message| _ = message.owed_to.remove(&kind));
                self.confirmed(create_group(&kind.group())).await?;
            }
        }
        self.add_slave().await;
        self.reconnect().await;
        Ok(())
    }

    pub fn back_up(&mut self) {
        if self.copies().next().is_none() {
            let store = self.master.backup();
            self.snapshot = Some(Snapshot { store, messages: self.messages.clone() });
        }
    }

    /// Ends with a round of each consumer that holds positions. The broker knows of a consumer without
    /// committed offsets only when it pulls, so a further restart before that would hide the restore.
    pub async fn restore(&mut self, count: u8) -> Result<(), Finding> {
        let Some(snapshot) = self.snapshot.take() else { return Ok(()) };
        self.master.stop(Stop::Clean).await;
        self.master.restore(&snapshot.store);
        self.master.start_again().await.unwrap();
        for (number, message) in self.messages.iter_mut().enumerate() {
            let earlier = snapshot.messages.get(number);
            message.is_gone |= earlier.is_none();
            message.owed_to.retain(|kind| earlier.is_some_and(|own| own.owed_to.contains(kind)));
        }

        self.put_topic().await?;
        for queue in 0..self.queues {
            for _ in 0..count {
                self.send(queue).await?;
            }
        }
        self.reconnect().await;
        for kind in KINDS {
            if self.consumers[&kind].has_positions() {
                self.consumers[&kind].commit().await;
                self.read(kind).await?;
            }
        }
        Ok(())
    }
}
