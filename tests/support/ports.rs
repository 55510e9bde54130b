//! Hands out loopback ports that no other test uses, in this process or in another one.
//!
//! The ports are below the range for outgoing connections, so they stay free while a node is down.
//! A process claims a port by locking the byte with that number in a shared file. The kernel
//! releases the locks when the process ends.

use std::fs::File;
use std::net::Ipv4Addr;
use std::ops::Range;
use std::sync::LazyLock;

use nix::fcntl::{FcntlArg, fcntl};
use nix::libc;
use parking_lot::Mutex;
use tokio::net::TcpSocket;

/// Above the ports from which `rmq run` chooses, because that command knows nothing of the claims.
const PORTS: Range<u16> = 20_000..32_700;

static CLAIMS: LazyLock<File> = LazyLock::new(|| {
    let path = std::env::temp_dir().join(format!("rmq-test-ports-{}", nix::unistd::getuid()));
    File::options().create(true).append(true).open(path).unwrap()
});

/// The first port that this process has not tried yet.
static NEXT: LazyLock<Mutex<u16>> = LazyLock::new(|| Mutex::new(rand::random_range(PORTS)));

/// Claims `count` consecutive free ports, and returns the first.
fn claim(count: u16) -> u16 {
    let mut next = NEXT.lock();
    for _ in PORTS {
        let first = if *next + count > PORTS.end { PORTS.start } else { *next };
        *next = first + count;
        let bytes = libc::flock {
            l_type: libc::F_WRLCK as _,
            l_whence: libc::SEEK_SET as _,
            l_start: first.into(),
            l_len: count.into(),
            l_pid: 0,
        };
        if fcntl(&*CLAIMS, FcntlArg::F_SETLK(&bytes)).is_ok() && (first..*next).all(is_free) {
            return first;
        }
    }
    panic!("no {count} consecutive ports are free");
}

/// Binds `port` without listening. A child process that another test is starting has a copy of the
/// socket for a moment, and a listening copy would keep the node from the port.
fn is_free(port: u16) -> bool {
    let socket = TcpSocket::new_v4().unwrap();
    socket.set_reuseaddr(true).unwrap();
    socket.bind((Ipv4Addr::LOCALHOST, port).into()).is_ok()
}

/// Returns a port for one node. A broker also uses the ports at -2 and +1.
pub fn free_port() -> u16 {
    claim(4) + 2
}

/// Returns a port for each of several nodes.
pub fn free_ports<const N: usize>() -> [u16; N] {
    std::array::from_fn(|_| free_port())
}

/// Returns the base port and the port of the first name server for `rmq up`, with room for four
/// brokers and two name servers.
pub fn cluster_ports() -> (u16, u16) {
    let first = claim(40);
    (first + 4, first)
}
