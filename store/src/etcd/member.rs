//! Driver: gRPC calls to one member of etcd. They all share one connection.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use http::HeaderMap;
use http_body_util::BodyExt;
use http_body_util::channel::{Channel, Sender};
use prost::Message;
use prost::bytes::Bytes;
use reqwest::Body;
use reqwest::header::{CONTENT_TYPE, HeaderValue, TE};
use tokio::time::Instant;
use url::Url;
use vip_base::lock::lock;

use super::error::{Error, ErrorKind};
use super::wire;
use crate::access::{Endpoint, Tls};
use crate::clusters::{Cluster, Clusters};
use crate::names::NamedHost;
use crate::pool::{self, Connections, Pool, USELESS_AFTER};
use crate::tls::{Certificates, connecting_to, with_server_name};

/// How long a connection is idle before the kernel checks whether the other side is alive.
const KEEPALIVE_IDLE: Duration = Duration::from_secs(5);
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);

/// An empty gRPC message, used to ping an etcd member.
///
/// Sent to the `Txn` method, it is a transaction without operations. The member answers that
/// without using its disk or the other members.
pub(super) const NOTHING: &[u8] = &[0; 5];

/// The longest message that is read, in bytes.
const MAX_ANSWER: usize = 16 << 20;

/// Why a configuration cannot be turned into a client.
#[derive(Debug, thiserror::Error)]
pub enum BuildError {
    #[error("no etcd endpoint is configured")]
    NoEndpoint,
    #[error("an etcd endpoint must be http:// or https:// followed by a host")]
    NoHost,
    #[error("{0} (--etcd-ca-file, --etcd-cert-file, --etcd-key-file)")]
    Certificates(String),
    #[error("'{0}' is not a valid TLS server name (--tls-server-name)")]
    ServerName(String),
    #[error("cannot prepare connections to {endpoint}")]
    Http {
        endpoint: String,
        #[source]
        source: reqwest::Error,
    },
}

/// The highest recent latency of an etcd member.
#[derive(Default)]
pub(super) struct Slowest {
    pub(super) took: Duration,
    /// When the current measurement period began. `took` is the highest latency since then.
    ///
    /// `None` if the period has expired. The next measured latency then replaces `took`, and starts
    /// a new period.
    pub(super) since: Option<Instant>,
}

pub(super) struct Member {
    /// The member's index in the configured endpoints.
    pub(super) number: usize,
    pub(super) label: String,
    /// When the member last answered a transaction, which shows that it had a quorum.
    pub(super) answered_at: Mutex<Option<Instant>>,
    pub(super) slowest: Mutex<Slowest>,
    /// The error of the last failed connection attempt; cleared by the next response.
    unreached: Mutex<Option<Error>>,
    pub(super) base: Url,
    pub(super) pool: Pool,
    /// The TLS certificates; `None` if the endpoint does not use TLS.
    certificates: Option<Certificates>,
}

/// A gRPC response from an etcd member.
pub(super) struct Reply {
    /// The first message. Only a watch has more.
    pub(super) first: Vec<u8>,
    body: Body,
    arrived: Vec<u8>,
    clusters: Arc<Clusters>,
    number: usize,
    certificates: Option<Certificates>,
    /// Keeps the client's side of a bidirectional stream open.
    sending: Option<Sender<Bytes>>,
    pub(super) from: Option<SocketAddr>,
}

impl Member {
    /// Prepares the connection without opening it.
    pub(super) fn new(
        endpoint: &Endpoint,
        tls: &Tls,
        certificates: Option<&Certificates>,
        number: usize,
    ) -> Result<Self, BuildError> {
        let Endpoint::Http(url) = endpoint else {
            return Err(BuildError::NoHost);
        };
        let label = url.origin().ascii_serialization();
        let base = with_server_name(url, tls).map_err(BuildError::ServerName)?;
        let certificates = certificates.filter(|_| endpoint.speaks_tls()).cloned();
        let (ip, host) = (endpoint.ip(), url.domain().map(NamedHost::of));
        let (named, shown) = (base.clone(), certificates.clone());
        let pool = Pool::new(move || {
            let builder = pool::builder(shown.as_ref())
                .http2_prior_knowledge()
                .connect_timeout(USELESS_AFTER)
                .tcp_user_timeout(USELESS_AFTER)
                .tcp_keepalive(KEEPALIVE_IDLE)
                .tcp_keepalive_interval(KEEPALIVE_INTERVAL);
            match &host {
                Some(host) => builder.dns_resolver(host.clone()),
                None => connecting_to(ip, &named, builder),
            }
        });
        let endpoint = label.clone();
        Ok(Self {
            pool: pool.map_err(|source| BuildError::Http { endpoint, source })?,
            label,
            answered_at: Mutex::default(),
            slowest: Mutex::default(),
            unreached: Mutex::default(),
            base,
            number,
            certificates,
        })
    }

    /// Makes a gRPC call, sending all request messages in `body` at once, and waits for the first
    /// response message. For a watch, the stream then stays open.
    pub(super) async fn call(
        &self,
        connections: &Connections,
        method: &str,
        body: Vec<u8>,
        token: Option<HeaderValue>,
        clusters: &Arc<Clusters>,
    ) -> Result<Reply, Error> {
        let mut url = self.base.clone();
        url.set_path(method);
        let mut request = connections.client.post(url);
        if method == wire::TXN && body == NOTHING {
            // This header makes a member without a raft leader reject the request.
            request = request.header("hasleader", "true");
        }
        let mut sending = None;
        request = match method {
            // `etcd grpc-proxy` ends a stream as soon as the client has closed its half.
            wire::WATCH | wire::KEEP_ALIVE => {
                let (sender, stream) = Channel::<Bytes>::new(1);
                // This neither blocks nor fails: the channel is empty, and its receiver is still in
                // scope.
                let _ = sending.insert(sender).send_data(body.into()).await;
                request.body(Body::wrap(stream))
            }
            _ => request.body(body),
        };
        request = request.header(CONTENT_TYPE, "application/grpc");
        request = request.header(TE, "trailers");
        if let Some(token) = token {
            request = request.header("token", token);
        }
        let answer = request.send().await.map_err(|error| self.explain(&error))?;
        *lock(&self.unreached) = None;
        let kind = answer.headers().get(CONTENT_TYPE);
        if !kind.is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc")) {
            let status = answer.status();
            let why = format!(
                "the response is HTTP {status}, not gRPC; use a client URL of etcd 3.4 or later"
            );
            return Err(Error::new(ErrorKind::Unanswered, why));
        }
        status(answer.headers())?;
        let mut reply = Reply {
            first: Vec::new(),
            from: answer.remote_addr(),
            body: http::Response::from(answer).into_body(),
            arrived: Vec::new(),
            clusters: Arc::clone(clusters),
            number: self.number,
            certificates: self.certificates.clone(),
            sending,
        };
        reply.first = reply.next().await?;
        if method == wire::WATCH {
            let watch: wire::WatchAnswer = decode(&reply.first)?;
            let refusal = Error::of_status(b"", watch.reason.as_bytes());
            return if refusal.lacks_token() {
                Err(refusal)
            } else {
                Ok(reply)
            };
        }
        reply.sending = None;
        // Read the response to its end. Dropping it early would reset the HTTP/2 stream, which
        // costs both sides another frame.
        while let Some(Ok(_)) = reply.body.frame().await {}
        Ok(reply)
    }

    /// Converts a request error into an `Error`. When several calls wait for one connection, the
    /// HTTP client gives only the first the real cause, so that cause is cached for the others.
    fn explain(&self, error: &reqwest::Error) -> Error {
        let error = Error::of_connection(error, self.certificates.as_ref());
        if error.kind != ErrorKind::Unreached {
            return error;
        }
        let mut last = lock(&self.unreached);
        last.take_if(|_| !error.why.text.contains("request was canceled"));
        last.get_or_insert(error).clone()
    }
}

impl Reply {
    /// Waits for the next message. Cancel safe.
    pub(super) async fn next(&mut self) -> Result<Vec<u8>, Error> {
        loop {
            if let Some(message) = wire::take_frame(&mut self.arrived) {
                let message = message.map_err(unusable)?;
                let header = decode::<wire::AnyAnswer>(&message)?.header;
                let cluster = header.map_or(0, |header| header.cluster);
                if cluster != 0 {
                    self.clusters.record(self.number, &Cluster::Id(cluster));
                }
                if let Some(why) = self.clusters.refusal(self.number) {
                    return Err(Error::new(ErrorKind::Unanswered, why));
                }
                return Ok(message);
            }
            if self.arrived.len() > MAX_ANSWER {
                return Err(unusable("it is too long"));
            }
            let frame = self
                .body
                .frame()
                .await
                .ok_or_else(|| unusable("it is incomplete"))?;
            let frame =
                frame.map_err(|error| Error::of_connection(&error, self.certificates.as_ref()))?;
            frame.trailers_ref().map_or(Ok(()), status)?;
            self.arrived
                .extend_from_slice(frame.data_ref().map_or(&[], |data| &data[..]));
        }
    }
}

pub(super) fn decode<M: Message + Default>(message: &[u8]) -> Result<M, Error> {
    M::decode(message).map_err(|error| unusable(&error.to_string()))
}

fn unusable(why: &str) -> Error {
    Error::new(
        ErrorKind::Unanswered,
        format!("the response cannot be read: {why}"),
    )
}

/// Returns the error that headers or trailers report, if any.
fn status(fields: &HeaderMap) -> Result<(), Error> {
    let field = |name| fields.get(name).map(HeaderValue::as_bytes);
    match field("grpc-status") {
        None | Some(b"0") => Ok(()),
        Some(code) => Err(Error::of_status(
            code,
            field("grpc-message").unwrap_or(code),
        )),
    }
}
