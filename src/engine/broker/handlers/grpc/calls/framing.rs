//! Reads the only request of a call, and writes its whole response.
//!
//! Each message follows a prefix: one byte that says whether it is compressed, and its length in four
//! bytes. A request that arrives in one piece is decoded where it is, and a response has one buffer.

use bytes::{Buf, Bytes, BytesMut};
use futures_util::stream;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::{Body, Frame};
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::{HeaderMap, Response};
use prost::Message;
use tonic::Status;

use rmq_remoting::forwarding::link::MAX_LEN;
use rmq_remoting::http::{HttpBody, boxed};

const PREFIX: usize = 5;

/// Reads `body` to its end, and decodes its message.
pub async fn read<Q: Message + Default>(
    mut body: impl Body<Data = Bytes, Error: ToString> + Unpin,
) -> Result<Q, Status> {
    let mut bytes = Bytes::new();
    while let Some(frame) = body.frame().await {
        let frame = frame.map_err(|error| Status::cancelled(error.to_string()))?;
        let Ok(data) = frame.into_data() else { continue };
        if bytes.is_empty() {
            bytes = data;
        } else if !data.is_empty() {
            let mut joined = BytesMut::from(bytes);
            joined.extend_from_slice(&data);
            bytes = joined.freeze();
        }
        if announced(&bytes)?.is_some_and(|len| bytes.len() > len) {
            return Err(Status::internal("the call has more than one request"));
        }
    }

    if announced(&bytes)? != Some(bytes.len()) {
        return Err(Status::internal("the request is incomplete"));
    }
    bytes.advance(PREFIX);
    Q::decode(bytes).map_err(|error| Status::internal(error.to_string()))
}

/// The length of the message that begins with `bytes`, including its prefix; `None` if that is incomplete.
fn announced(bytes: &[u8]) -> Result<Option<usize>, Status> {
    let Some(&[compressed, ref len @ ..]) = bytes.first_chunk::<PREFIX>() else { return Ok(None) };
    if compressed != 0 {
        return Err(Status::unimplemented("compressed calls are not supported"));
    }
    let len = u32::from_be_bytes(*len) as usize;
    if len > MAX_LEN {
        let reason = format!("the request has {len} bytes, and the limit is {MAX_LEN}");
        return Err(Status::out_of_range(reason));
    }
    Ok(Some(PREFIX + len))
}

/// The response with the messages `parts`.
pub fn write(parts: &[impl Message]) -> Response<HttpBody> {
    let mut bytes = Vec::with_capacity(parts.iter().map(|part| PREFIX + part.encoded_len()).sum());
    for part in parts {
        let start = bytes.len() + PREFIX;
        bytes.resize(start, 0);
        part.encode(&mut bytes).expect("a vector grows");
        let len = (bytes.len() - start) as u32;
        bytes[start - 4..start].copy_from_slice(&len.to_be_bytes());
    }
    complete(bytes.into())
}

fn complete(messages: Bytes) -> Response<HttpBody> {
    let trailers = HeaderMap::from_iter([(Status::GRPC_STATUS, HeaderValue::from_static("0"))]);
    let frames = [Frame::data(messages), Frame::trailers(trailers)];
    let body = StreamBody::new(stream::iter(frames.map(Ok::<_, !>)));
    let mut response = Response::new(body);
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    boxed(response)
}

/// The response to a call that has failed before a handler has seen it.
pub fn failure(status: Status) -> Response<HttpBody> {
    boxed(status.into_http::<tonic::body::Body>())
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use http_body_util::{BodyExt, StreamBody};
    use hyper::body::Frame;
    use tonic::Code;

    async fn read(bytes: &[u8], piece: usize) -> Result<String, Code> {
        let frame = |piece| Ok::<_, String>(Frame::data(Bytes::copy_from_slice(piece)));
        let body = StreamBody::new(futures_util::stream::iter(bytes.chunks(piece).map(frame)));
        super::read(body).await.map_err(|status| status.code())
    }

    #[tokio::test]
    async fn only_one_whole_message_is_a_request() {
        let response = super::write(&["text".to_owned()]).into_body().collect().await.unwrap();
        assert_eq!(response.trailers().unwrap()["grpc-status"], "0");
        let bytes = response.to_bytes();
        for piece in 1..=bytes.len() {
            assert_eq!(read(&bytes, piece).await.as_deref(), Ok("text"));
            assert_eq!(read(&bytes[..piece - 1], 3).await, Err(Code::Internal));
            assert_eq!(read(&bytes.repeat(2), piece).await, Err(Code::Internal));
        }
        assert_eq!(read(&[0, 255, 0, 0, 0], 5).await, Err(Code::OutOfRange));
        assert_eq!(read(&[1, 0, 0, 0, 0], 5).await, Err(Code::Unimplemented));
    }
}
