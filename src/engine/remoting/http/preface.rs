//! Passes the preface of HTTP/2 to the server in one piece.
//!
//! hyper takes a connection for HTTP/1, and refuses it, if its first read ends inside the preface. The network
//! can split the preface anywhere, and the look at the start of a TLS connection always splits it.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, ReadBuf};

const PREFACE: &[u8; 24] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// The first bytes of a connection, while they may still become the preface.
#[derive(Default)]
pub struct Start {
    bytes: Vec<u8>,
    is_passed_on: bool,
}

impl Start {
    /// Reads from `stream`. The first result is the whole preface, or shows that the client sends none.
    pub fn poll_read(
        &mut self,
        mut stream: Pin<&mut impl AsyncRead>,
        cx: &mut Context<'_>,
        out: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.is_passed_on {
            return stream.poll_read(cx, out);
        }

        let wanted = PREFACE.len().min(out.remaining());
        while self.bytes.len() < wanted && PREFACE.starts_with(&self.bytes) {
            let mut space = [0; PREFACE.len()];
            let mut piece = ReadBuf::new(&mut space[self.bytes.len()..wanted]);
            ready!(stream.as_mut().poll_read(cx, &mut piece))?;
            if piece.filled().is_empty() {
                break;
            }
            self.bytes.extend_from_slice(piece.filled());
        }
        out.put_slice(&self.bytes);
        self.is_passed_on = true;
        Poll::Ready(Ok(()))
    }
}
