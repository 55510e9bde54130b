//! Lists the slaves that are connected to a master, for operators.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use parking_lot::Mutex;

use crate::engine::protocol::names::PhysicalOffset;

/// The offset that each connected slave has reported last.
#[derive(Default)]
pub struct SlaveList(Mutex<BTreeMap<SocketAddr, PhysicalOffset>>);

/// The row of one connection. It is removed when the value is dropped.
pub struct Row<'l> {
    list: &'l SlaveList,
    address: SocketAddr,
}

impl SlaveList {
    /// Returns the row of a slave, which is listed from its first report on.
    pub fn row(&self, address: SocketAddr) -> Row<'_> {
        Row { list: self, address }
    }

    pub fn all(&self) -> BTreeMap<SocketAddr, PhysicalOffset> {
        self.0.lock().clone()
    }
}

impl Row<'_> {
    pub fn set(&self, offset: PhysicalOffset) {
        self.list.0.lock().insert(self.address, offset);
    }
}

impl Drop for Row<'_> {
    fn drop(&mut self) {
        self.list.0.lock().remove(&self.address);
    }
}
