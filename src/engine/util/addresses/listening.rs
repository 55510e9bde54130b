//! Opens listening sockets. The address `::` stands for all addresses of a machine, IPv4 and IPv6.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};

use socket2::{Domain, SockRef, Socket, Type};
use tokio::net::{TcpListener, TcpSocket};

use crate::platform;

/// `ip`, or `0.0.0.0` in place of `::` on a machine without IPv6.
pub fn bindable(ip: IpAddr) -> IpAddr {
    let lacks_ipv6 = ip == Ipv6Addr::UNSPECIFIED && UdpSocket::bind((ip, 0)).is_err();
    if lacks_ipv6 { Ipv4Addr::UNSPECIFIED.into() } else { ip }
}

/// Whether a socket that listens on one of the addresses keeps another from listening on the other.
pub fn overlap(one: SocketAddr, other: SocketAddr) -> bool {
    let covers = |wide: IpAddr, ip: IpAddr| match wide {
        IpAddr::V6(Ipv6Addr::UNSPECIFIED) => true,
        IpAddr::V4(Ipv4Addr::UNSPECIFIED) => ip.is_ipv4(),
        _ => wide == ip,
    };
    // For port 0, the kernel chooses a free one.
    let is_same_port = one.port() != 0 && one.port() == other.port();
    is_same_port && (covers(one.ip(), other.ip()) || covers(other.ip(), one.ip()))
}

/// Fails if a listener on `address` would share its port with another one. macOS and Windows permit that if only one
/// of the two has all addresses, and clients would then reach the wrong server.
pub fn refuse_shared_port(address: SocketAddr) -> io::Result<()> {
    if !platform::SHARES_PORTS {
        return Ok(());
    }
    let usual: [IpAddr; 3] =
        [Ipv4Addr::LOCALHOST.into(), Ipv4Addr::UNSPECIFIED.into(), Ipv6Addr::UNSPECIFIED.into()];
    for other in usual.map(|ip| SocketAddr::new(ip, address.port())) {
        if overlap(address, other)
            && let Err(error) = bind_for_a_moment(other)
            && error.kind() == io::ErrorKind::AddrInUse
        {
            return Err(error);
        }
    }
    Ok(())
}

/// Does not listen, which would make a firewall ask the user.
fn bind_for_a_moment(address: SocketAddr) -> io::Result<()> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
    socket.set_reuse_address(platform::REUSES_ADDRESSES)?;
    socket.bind(&address.into())
}

/// Listens on `address`. The kernel queues up to `backlog` connections. Call it on a runtime.
pub fn listen(address: SocketAddr, backlog: u32) -> io::Result<TcpListener> {
    refuse_shared_port(address)?;
    let socket = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    if address.is_ipv6() {
        // The default depends on the system.
        SockRef::from(&socket).set_only_v6(false)?;
    }
    socket.set_reuseaddr(platform::REUSES_ADDRESSES)?;
    socket.bind(address)?;
    socket.listen(backlog)
}
