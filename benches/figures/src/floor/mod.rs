//! The floor: a server that does only the work that no broker can avoid.
//!
//! One thread reads requests, appends their bytes to one file, and sends fixed answers. The floor has
//! no topics, checksums, indexes or recovery, and it trusts its clients.

mod grpc;
mod log;
mod remoting;

use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;

use tokio::net::{TcpSocket, TcpStream};
use tokio::task::{LocalSet, spawn_local};

use crate::Result;
use log::Log;

#[derive(clap::Args)]
pub struct Options {
    /// Port on 127.0.0.1 for remoting and gRPC clients
    #[arg(long)]
    port: u16,
    /// File to create for the requests
    #[arg(long)]
    file: PathBuf,
    /// Call fdatasync before answering
    #[arg(long)]
    sync: bool,
}

pub fn run(options: &Options) -> Result<()> {
    let log: &Log = Box::leak(Box::new(Log::create(&options.file, options.sync)?));
    let queue: &grpc::Queue = Box::leak(Box::default());
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
    LocalSet::new().block_on(&runtime, async {
        let socket = TcpSocket::new_v4()?;
        socket.bind(SocketAddr::from((Ipv4Addr::LOCALHOST, options.port)))?;
        let listener = socket.listen(4096)?;
        loop {
            // An error ends only its connection, and the load generator reports that.
            spawn_local(serve(listener.accept().await?.0, log, queue));
        }
    })
}

async fn serve(stream: TcpStream, log: &'static Log, queue: &'static grpc::Queue) -> Result<()> {
    stream.set_nodelay(true)?;
    let mut first = [0];
    stream.peek(&mut first).await?;
    // HTTP/2 begins with "PRI".
    match &first {
        b"P" => grpc::serve(stream, log, queue).await,
        _ => remoting::serve(stream, log).await,
    }
}
