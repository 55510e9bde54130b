//! Gives every node and every proxy of the cluster its own address in 127.0.0.0/8.

use std::net::{Ipv4Addr, SocketAddr};

use crate::support::ports::free_ports;

/// The ports of the cluster, which no other test uses at any address.
pub struct Addresses {
    /// The port of all brokers.
    pub port: u16,
    name_server_port: u16,
}

impl Addresses {
    pub fn pick() -> Self {
        let [port, name_server_port] = free_ports();
        Self { port, name_server_port }
    }

    fn at(host: u8, port: u16) -> SocketAddr {
        (Ipv4Addr::new(127, 0, 1, host), port).into()
    }

    pub fn name_server(&self, number: u8) -> SocketAddr {
        Self::at(10 + number, self.name_server_port)
    }

    /// Address on which the broker in `seat` listens.
    pub fn broker(&self, seat: u8) -> SocketAddr {
        Self::at(20 + seat, self.port)
    }

    /// Address at which clients and its slave reach the broker in `seat`.
    pub fn public(&self, seat: u8) -> SocketAddr {
        Self::at(30 + seat, self.port)
    }

    /// Address at which a slave replicates from the broker in `seat`.
    pub fn replication(&self, seat: u8) -> SocketAddr {
        Self::at(40 + seat, self.port + 1)
    }

    /// Address at which the broker in `seat` reaches a name server. Clients use seat 9.
    pub fn name_server_for(&self, seat: u8, number: u8) -> SocketAddr {
        Self::at(50 + 2 * seat + number, self.name_server_port)
    }
}
