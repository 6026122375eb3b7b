//! Driver: gRPC calls to one member of etcd. They all share one connection.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use http::HeaderMap;
use http_body_util::BodyExt;
use prost::Message;
use reqwest::header::{CONTENT_TYPE, HeaderValue, TE};
use reqwest::{Body, redirect};
use tokio::time::Instant;
use url::Url;
use vip_base::lock::lock;

use super::error::{Cause, Error, Speaks};
use super::wire;
use crate::access::{Endpoint, Tls};
use crate::clusters::{Cluster, Clusters};
use crate::names::NamedHost;
use crate::tls::{Unusable, over_tcp, with_tls};

/// For how long a member may leave a connection attempt, or what was sent to it, unacknowledged. No call of an election
/// waits for longer. Without this, all later calls would queue on the connection to a member that has vanished.
const UNACKNOWLEDGED: Duration = Duration::from_secs(2);

/// How long a connection is idle before the kernel checks whether the other side is alive.
const KEEPALIVE_IDLE: Duration = Duration::from_secs(5);
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);

/// The longest message that is read, in bytes.
const MAX_ANSWER: usize = 16 << 20;

/// Why a configuration cannot be turned into a client.
#[derive(Debug, thiserror::Error)]
pub enum BuildError {
    #[error("no etcd endpoint is configured")]
    NoEndpoint,
    #[error("an endpoint of etcd is http:// or https://, and a host")]
    NoHost,
    #[error("cannot read the CA certificates (--etcd-ca-file, ETCDCTL_CACERT) as PEM")]
    Roots(#[source] Option<reqwest::Error>),
    #[error("cannot read the client certificate and its key (ETCDCTL_CERT, ETCDCTL_KEY) as PEM")]
    Identity(#[source] reqwest::Error),
    #[error("'{0}' is no host name that TLS can verify (--tls-server-name)")]
    ServerName(String),
    #[error("cannot prepare connections to {endpoint}")]
    Http {
        endpoint: String,
        #[source]
        source: reqwest::Error,
    },
}

pub(super) struct Member {
    /// Its place among the endpoints.
    pub(super) number: usize,
    pub(super) label: String,
    /// When it has last answered a transaction, which it cannot do without a majority.
    pub(super) answered_at: Mutex<Option<Instant>>,
    /// Why the last call has got no connection.
    unreached: Mutex<Option<Error>>,
    pub(super) base: Url,
    pub(super) http: reqwest::Client,
    speaks: Speaks,
}

/// What a member has answered.
pub(super) struct Reply {
    /// The first message. Only a watch has more.
    pub(super) first: Vec<u8>,
    body: Body,
    arrived: Vec<u8>,
    clusters: Arc<Clusters>,
    number: usize,
    speaks: Speaks,
    pub(super) from: Option<SocketAddr>,
}

impl Member {
    /// Prepares the connection without opening it.
    pub(super) fn new(endpoint: &Endpoint, tls: &Tls, number: usize) -> Result<Self, BuildError> {
        // An error only means that a provider is installed already.
        let _ = rustls::crypto::ring::default_provider().install_default();
        let Endpoint::Http(base) = endpoint else {
            return Err(BuildError::NoHost);
        };
        let label = base.origin().ascii_serialization();
        let mut builder = reqwest::Client::builder()
            .user_agent(concat!("vip-elector/", env!("CARGO_PKG_VERSION")))
            .redirect(redirect::Policy::none())
            .no_proxy()
            .http2_prior_knowledge()
            .pool_idle_timeout(None)
            .tcp_nodelay(true)
            .connect_timeout(UNACKNOWLEDGED)
            .tcp_user_timeout(UNACKNOWLEDGED)
            .tcp_keepalive(KEEPALIVE_IDLE)
            .tcp_keepalive_interval(KEEPALIVE_INTERVAL);
        if let Some(name) = base.domain() {
            builder = builder.dns_resolver(NamedHost::of(name));
        }
        let (base, builder) = over_tcp(base, endpoint.ip(), builder, tls)?;
        let has_certificate = tls.identity.is_some();
        let (builder, speaks) = match base.scheme() {
            "https" => (with_tls(builder, tls)?, Speaks::Tls { has_certificate }),
            // The system's trust store need not be loaded.
            _ => (builder.tls_certs_only([]), Speaks::Plain),
        };
        let http = builder.build().map_err(|source| BuildError::Http {
            endpoint: label.clone(),
            source,
        })?;
        Ok(Self {
            label,
            answered_at: Mutex::default(),
            unreached: Mutex::default(),
            base,
            http,
            number,
            speaks,
        })
    }

    /// Sends the messages of a call, all at once. A watch goes on although nothing more is sent.
    pub(super) async fn call(
        &self,
        method: &str,
        body: Vec<u8>,
        token: Option<HeaderValue>,
        clusters: &Arc<Clusters>,
    ) -> Result<Reply, Error> {
        let mut url = self.base.clone();
        url.set_path(method);
        let mut request = self.http.post(url).body(body);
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
                "the answer is HTTP {status}, and no gRPC; write a client URL of etcd 3.4 or later"
            );
            return Err(Error::new(Cause::Unanswered, why));
        }
        status(answer.headers())?;
        let mut reply = Reply {
            first: Vec::new(),
            from: answer.remote_addr(),
            body: http::Response::from(answer).into_body(),
            arrived: Vec::new(),
            clusters: Arc::clone(clusters),
            number: self.number,
            speaks: self.speaks,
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
        // A call that is dropped before its end would be reset, which costs both sides another frame.
        while let Some(Ok(_)) = reply.body.frame().await {}
        Ok(reply)
    }

    /// Says why a call has got no answer. Of the calls that wait for one connection, the HTTP client tells only the first why it
    /// has failed.
    fn explain(&self, error: &reqwest::Error) -> Error {
        let error = Error::of_connection(error, self.speaks);
        if error.cause != Cause::Unreached {
            return error;
        }
        let mut last = lock(&self.unreached);
        last.take_if(|_| !error.why.contains("request was canceled"));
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
                    return Err(Error::new(Cause::Unanswered, why));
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
                .ok_or_else(|| unusable("it ends too early"))?;
            let frame = frame.map_err(|error| Error::of_connection(&error, self.speaks))?;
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
        Cause::Unanswered,
        format!("the answer cannot be read: {why}"),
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

impl From<Unusable> for BuildError {
    fn from(unusable: Unusable) -> Self {
        match unusable {
            Unusable::Roots(error) => Self::Roots(Some(error)),
            Unusable::ServerName(name) => Self::ServerName(name),
            Unusable::NoRoots => Self::Roots(None),
            Unusable::Identity(error) => Self::Identity(error),
        }
    }
}
