//! Exchanges requests and answers over TCP. This module contains the server, the client, and the
//! connections that servers and clients use.

/// Fetches the list of name servers from an address server. An address server is a web server with
/// a page that contains this list (Apache's `TopAddressing`).
pub mod address_server {
    pub use rmq_remoting::address_server::{
        AddressServer, DEFAULT_DOMAIN, DEFAULT_SUBGROUP, FetchError, REFRESH, get,
    };
}

/// Sends requests to any number of addresses, over one shared connection for each address.
pub mod client {
    pub use rmq_remoting::client::Client;
}

/// Runs a TCP connection of a server or a client. One task reads frames, passes them to the router,
/// and writes answers when they are ready.
pub mod connection {
    pub use rmq_remoting::connection::{
        CallError, CloseReason, Connection, NoRequests, Receiver, Router,
    };
}

/// The port on which RocketMQ 5 offers its figures to Prometheus.
pub mod exporter {
    pub use rmq_remoting::exporter::Exporter;
}

/// Encodes and decodes frames. A frame is a request or an answer on the wire (`remoting.md` 1).
pub mod frame {
    pub use rmq_protocol::frame::{
        FLAG_RESPONSE, Frame, FrameError, Head, HeaderForm, MAX_FRAME_LEN, Reply, Request,
        WriteFields,
    };
}

/// Serves HTTP connections, and recognizes clients that speak HTTP on a port for frames.
pub mod http {
    pub use rmq_remoting::http::{
        Answering, HttpBody, HttpService, HttpStream, LOOK, boxed, is_spoken_in, is_spoken_on,
        serve,
    };
}

/// Queues the data that waits to be written to a connection. The async task that serves the
/// connection writes this data and is called the writer.
pub mod outbox {
    pub use rmq_remoting::outbox::{Outbox, Writing};
}

/// Accepts connections on one address, and runs each of them in its own task.
pub mod server {
    pub use rmq_remoting::server::Server;
}

/// Provides a TCP stream to which several threads can write. Usually the task of the connection
/// writes to the stream. While this task sleeps, every thread that has an answer may write.
pub mod socket {
    pub use rmq_remoting::socket::{SharedStream, SharedWriter, set_resetting, share};
}

/// Encrypts connections with TLS, compatible with Apache. A server detects TLS by the first byte of
/// a connection. A client only uses TLS if it is configured to do so.
pub mod tls {
    pub use rmq_remoting::tls::{
        Accepted, ClientTls, Dialling, Files, HANDSHAKE, Mode, Named, Refusal, ServerTls,
        ServerTrust, TlsError, TlsSettings, certificates,
    };
    pub use rmq_util::config_keys::values::Secret;
}

/// Counts the bytes of all answers that the clients of one server have not read yet.
pub mod unread {
    pub use rmq_remoting::unread::{Counted, MOST_OF_ONE, STEP, Unread};
}
