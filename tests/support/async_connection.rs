//! Opens connections without the client library, to write arbitrary bytes and read frames in a
//! task. `connection.rs` has the blocking counterpart.

use rmq_protocol::frame::{Frame, Request};
use rmq_protocol::version::Language;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream, ToSocketAddrs};

use crate::support::waiting::PATIENCE;

/// One end of a connection. It never reads beyond the frame that a test asks for.
pub struct AsyncPeer {
    pub stream: TcpStream,
    /// The number of the last request of [`call`](Self::call).
    opaque: i32,
}

impl AsyncPeer {
    pub fn over(stream: TcpStream) -> Self {
        Self { stream, opaque: 1000 }
    }

    pub async fn connect(address: impl ToSocketAddrs) -> Self {
        Self::over(TcpStream::connect(address).await.unwrap())
    }

    pub async fn accept(listener: &TcpListener) -> Self {
        Self::over(listener.accept().await.unwrap().0)
    }

    pub async fn write(&mut self, bytes: &[u8]) {
        self.stream.write_all(bytes).await.unwrap();
    }

    pub async fn send(&mut self, request: &Request, opaque: i32) {
        self.write(&request.encode(opaque, false)).await;
    }

    /// Closes the connection, and waits until the other end has noticed it.
    pub async fn leave(mut self) {
        self.stream.shutdown().await.unwrap();
        while self.next().await.is_some() {}
    }

    pub async fn frame(&mut self) -> Frame {
        self.frame_with_bytes().await.1
    }

    /// Returns the next frame, as bytes and decoded.
    pub async fn frame_with_bytes(&mut self) -> (Vec<u8>, Frame) {
        let content = self.next_content().await.expect("the other end closed the connection");
        let length = (content.len() as u32).to_be_bytes();
        let bytes = [length.as_slice(), content.as_slice()].concat();
        (bytes, Frame::decode(content.into()).unwrap())
    }

    /// Returns the next frame, or `None` when the other end has closed the connection.
    pub async fn next(&mut self) -> Option<Frame> {
        Some(Frame::decode(self.next_content().await?.into()).unwrap())
    }

    /// Reads a frame, and returns the bytes after its length.
    async fn next_content(&mut self) -> Option<Vec<u8>> {
        let read = async {
            let length = self.stream.read_u32().await.ok()?;
            let mut content = vec![0; length as usize];
            self.stream.read_exact(&mut content).await.ok()?;
            Some(content)
        };
        tokio::time::timeout(PATIENCE, read).await.expect("neither a frame nor the end came")
    }

    /// Sends a request and returns its response, which must be the next frame.
    pub async fn ask(&mut self, request: &Request, opaque: i32) -> Frame {
        self.send(request, opaque).await;
        let answer = self.frame().await;
        assert_eq!(answer.opaque, opaque);
        answer
    }

    /// Like [`ask`](Self::ask), with a new number for each request.
    pub async fn call(&mut self, request: &Request) -> Frame {
        self.opaque += 1;
        self.ask(request, self.opaque).await
    }

    /// Sends a request like a client of this language and protocol version. Returns the response, and
    /// drops the requests of the broker that precede it.
    pub async fn ask_as(&mut self, request: &Request, language: Language, version: i32) -> Frame {
        let encoded = request.encode(1, false);
        let header_len = u32::from_be_bytes(encoded[4..8].try_into().unwrap()) as usize;
        let (header, body) = encoded[8..].split_at(header_len);
        let mut header: serde_json::Value = serde_json::from_slice(header).unwrap();
        header["language"] = language.name().into();
        header["version"] = version.into();
        let header = header.to_string().into_bytes();
        let lengths = [4 + header.len() + body.len(), header.len()];
        let lengths = lengths.map(|len| (len as u32).to_be_bytes()).concat();
        self.write(&[&lengths, &header, body].concat()).await;
        loop {
            let frame = self.frame().await;
            if frame.is_response() {
                return frame;
            }
        }
    }
}
