//! A fake etcd member on loopback that returns prepared responses.
//!
//! Responses are separated by lines `--`, and the last one is repeated. The first line of each has
//! the gRPC status and status message, and the rest is the protobuf message. With the status `raw`,
//! the rest is the whole body instead, with any number of messages.

use std::net::{Ipv4Addr, SocketAddr};

use bytes::Bytes;
use h2::server::SendResponse;
use http::{HeaderMap, HeaderValue, Response};
use tokio::net::TcpListener;

use crate::consul::agent::cut;

/// Serves one connection, until the runtime ends.
pub(super) async fn start(answers: &[u8]) -> SocketAddr {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))
        .await
        .expect("a port");
    let address = listener.local_addr().expect("an address");
    tokio::spawn(serve(listener, answers.to_vec()));
    address
}

async fn serve(listener: TcpListener, answers: Vec<u8>) -> Option<()> {
    let (stream, _) = listener.accept().await.ok()?;
    stream.set_nodelay(true).ok()?;
    // Close with a reset, because connections in `TIME_WAIT` would use up all ports within a
    // minute.
    stream.set_zero_linger().ok()?;
    let mut connection = h2::server::handshake(stream).await.ok()?;
    let (mut rest, mut requests) = (&answers[..], Vec::new());
    loop {
        let (request, respond) = connection.accept().await?.ok()?;
        // Keep the request alive, because dropping it unread would reset the HTTP/2 stream.
        requests.push(request);
        let (next, others) = cut(rest).unwrap_or((rest, rest));
        rest = others;
        answer(next, respond)?;
    }
}

fn answer(written: &[u8], mut respond: SendResponse<Bytes>) -> Option<()> {
    let mut parts = written.splitn(2, |byte| *byte == b'\n');
    let (head, message) = (parts.next()?, parts.next().unwrap_or_default());
    let mut body = Vec::new();
    if head != b"raw" && !message.is_empty() {
        body.push(0);
        body.extend(u32::try_from(message.len()).ok()?.to_be_bytes());
    }
    body.extend(message);
    let mut trailers = HeaderMap::new();
    let fields = head.splitn(2, |byte| *byte == b' ');
    for (name, value) in ["grpc-status", "grpc-message"].into_iter().zip(fields) {
        trailers.insert(name, HeaderValue::from_bytes(value).ok()?);
    }
    let response = Response::builder().header("content-type", "application/grpc");
    let mut stream = respond.send_response(response.body(()).ok()?, false).ok()?;
    stream.send_data(body.into(), false).ok()?;
    stream.send_trailers(trailers).ok()
}
