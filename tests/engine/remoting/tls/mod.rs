//! Tests which TLS connections a server accepts, which certificates clients and servers trust, and
//! which key and certificate files can be used.
//!
//! The keys and certificates were created with openssl (`certificates/make`).

mod files;
mod modes;
mod trust;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rmq_protocol::frame::Request;
use rmq_remoting::client::Client;
use rmq_remoting::connection::CallError;
use rmq_remoting::server::Server;
use rmq_remoting::tls::{
    ClientTls, Dialling, Files, Named, ServerTls, ServerTrust, TlsError, TlsSettings, certificates,
};

use crate::remoting::peer::{ECHO, Echo, EchoRouter, NO_LIMIT};
use crate::support::waiting::PATIENCE;

/// Returns the path of a file in `certificates/`.
fn file(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/remoting/certificates").join(name)
}

fn named(name: &str) -> Named {
    Named { key: "a test", path: file(name) }
}

/// Builds settings from keys and values. The value `@NAME` stands for a file in `certificates/`.
fn settings(lines: &[(&str, &str)]) -> TlsSettings {
    let mut settings = TlsSettings::default();
    for (key, value) in lines {
        let value = match value.strip_prefix('@') {
            Some(name) => file(name).display().to_string(),
            None => (*value).to_owned(),
        };
        assert_eq!(settings.set(key, &value), Ok(()), "{key}={value}");
    }
    settings
}

/// Returns the settings of a server with the certificate `NAME.pem`.
fn showing(name: &str, more: &[(&str, &str)]) -> TlsSettings {
    let key = format!("@{name}.key");
    let certificate = format!("@{name}.pem");
    let mut lines = vec![
        ("tls.test.mode.enable", "false"),
        ("tls.server.keyPath", key.as_str()),
        ("tls.server.certPath", certificate.as_str()),
    ];
    lines.extend_from_slice(more);
    settings(&lines)
}

async fn serve(settings: TlsSettings) -> Server {
    let tls = ServerTls::open(settings).unwrap();
    let any = SocketAddr::from(([127, 0, 0, 1], 0));
    let router = Arc::new(EchoRouter(Arc::new(Echo::default())));
    Server::bind_with(any, router, NO_LIMIT, tls).await.unwrap()
}

fn router() -> Arc<EchoRouter> {
    Arc::new(EchoRouter(Arc::new(Echo::default())))
}

fn plain() -> Arc<Client> {
    Client::new(router())
}

fn calling(tls: Result<Arc<ClientTls>, TlsError>) -> Arc<Client> {
    Client::secured(router(), None, Some(tls.unwrap()))
}

/// Returns a client that trusts every server.
fn believing() -> Arc<Client> {
    trusting(ServerTrust::Everyone)
}

fn trusting(trust: ServerTrust) -> Arc<Client> {
    calling(ClientTls::new(Dialling { trust, own: Files::default() }))
}

/// Returns a client that trusts the certificate `NAME.pem` and those signed by it.
fn trusting_file(name: &str) -> Arc<Client> {
    let certificates = certificates(&named(name)).unwrap();
    trusting(ServerTrust::These { certificates, names: true })
}

/// Returns a client that trusts every server and has the certificate `NAME.pem`.
fn with_own(name: &str) -> Arc<Client> {
    let own = Files {
        key: Some(named(&format!("{name}.key"))),
        certificates: Some(named(&format!("{name}.pem"))),
        ..Files::default()
    };
    calling(ClientTls::new(Dialling { trust: ServerTrust::Everyone, own }))
}

/// Sends `body` to `server` and expects it back.
async fn echo(client: &Client, server: &Server, body: &str) -> Result<(), CallError> {
    let request = Request::of(ECHO).with_body(body.to_owned());
    let answer = client.call(&server.local_addr().to_string(), &request, PATIENCE).await?;
    assert!(answer.body() == body.as_bytes(), "another body than the one sent");
    Ok(())
}
