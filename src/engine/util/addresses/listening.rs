//! Opens listening sockets. The address `::` stands for all addresses of a machine, IPv4 and IPv6.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};

use nix::sys::socket::setsockopt;
use nix::sys::socket::sockopt::Ipv6V6Only;
use tokio::net::{TcpListener, TcpSocket};

/// `ip`, or `0.0.0.0` in place of `::` on a machine without IPv6.
pub fn bindable(ip: IpAddr) -> IpAddr {
    let lacks_ipv6 = ip == Ipv6Addr::UNSPECIFIED && UdpSocket::bind((ip, 0)).is_err();
    if lacks_ipv6 { Ipv4Addr::UNSPECIFIED.into() } else { ip }
}

/// Whether a socket that listens on one of the addresses keeps another from listening on the other.
pub(crate) fn overlap(one: SocketAddr, other: SocketAddr) -> bool {
    let covers = |wide: IpAddr, ip: IpAddr| match wide {
        IpAddr::V6(Ipv6Addr::UNSPECIFIED) => true,
        IpAddr::V4(Ipv4Addr::UNSPECIFIED) => ip.is_ipv4(),
        _ => wide == ip,
    };
    // For port 0, the kernel chooses a free one.
    let is_same_port = one.port() != 0 && one.port() == other.port();
    is_same_port && (covers(one.ip(), other.ip()) || covers(other.ip(), one.ip()))
}

/// Listens on `address`. The kernel queues up to `backlog` connections. Call it on a runtime.
pub fn listen(address: SocketAddr, backlog: u32) -> io::Result<TcpListener> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    if address.is_ipv6() {
        // The default depends on the system.
        setsockopt(&socket, Ipv6V6Only, &false)?;
    }
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(backlog)
}
