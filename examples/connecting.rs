//! Sends a message to a protected cluster: with an account, over TLS, and through a SOCKS5 proxy.
//!
//! Usage: `cargo run --example connecting -- NAMESRV TOPIC CA_FILE [USER:PASSWORD@]PROXY:PORT`,
//! with the account in `RMQ_ACCESS_KEY` and `RMQ_SECRET_KEY`.

use std::env;
use std::io::Write;

use rmq::engine::client::dial::Dialer;
use rmq::engine::client::tls::ClientTls;
use rmq::engine::protocol::request::signature::Credentials;
use rmq::{ClientConfig, Message, NamesrvAddrs, Producer, ProducerConfig};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let arguments = Vec::from_iter(env::args().skip(1));
    let [name_server, topic, authorities, proxy] = arguments.as_slice() else {
        return Err("usage: connecting NAMESRV TOPIC CA_FILE PROXY".into());
    };
    let variable = |name| env::var(name).map_err(|error| format!("{name}: {error}"));
    let account = Credentials::new(variable("RMQ_ACCESS_KEY")?, variable("RMQ_SECRET_KEY")?);

    // Each of the three settings works without the others. Consumers and `Admin` take the same
    // `ClientConfig`.
    let mut client = ClientConfig::new(NamesrvAddrs::parse(name_server)?);
    client.credentials = Some(account);
    client.tls = Some(ClientTls::trusting(authorities)?);
    client.dialer = Dialer::through(proxy.parse()?);

    let producer = Producer::start(ProducerConfig::new(client, "shop"));
    let sent = producer.send(&Message::new(topic.as_str(), "order 4711")).await?;
    writeln!(std::io::stdout(), "{}: {}", sent.status.name(), sent.msg_id)?;
    producer.shutdown().await;
    Ok(())
}
