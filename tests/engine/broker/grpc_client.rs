//! Connects the gRPC client to a broker in this process.

use tokio::net::TcpStream;

use crate::broker::support::TestBroker;

pub use crate::support::grpc_client::{Client, code, message, path, resource};

impl Client {
    pub async fn connect(broker: &TestBroker, id: Option<&'static str>) -> Self {
        Self::over(TcpStream::connect(&broker.address).await.unwrap(), id).await
    }
}
