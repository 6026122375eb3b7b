//! Driver: sends one request to one endpoint, and reads its answer.

use std::net::SocketAddr;
use std::time::Duration;

use reqwest::StatusCode;
use reqwest::header::{CONTENT_TYPE, HeaderMap};
use serde::Deserialize;
use tokio::time::Instant;
use vip_core::election::call::{Failure, FailureKind};

use crate::consul::connect::{self, NotOpened};
use crate::consul::endpoint::Endpoint;
use crate::consul::error;
use crate::consul::request::{Method, Request};
use crate::consul::transport::Transport;
use crate::deadline::Deadline;
use crate::explanation::{self, Explanation, unavailable};
use crate::text::shorten;

/// The maximum size of an answer, in bytes. The largest one contains the value of a key: at most
/// 512 kB, in base64.
const MAX_BODY: usize = 1024 * 1024;

/// An answer from Consul that [`error::classify`] has accepted.
pub(super) struct Reply {
    pub(super) status: StatusCode,
    pub(super) headers: HeaderMap,
    pub(super) body: Vec<u8>,
    activity: String,
    pub(super) from: Option<SocketAddr>,
}

impl Reply {
    /// Returns whether a transaction was rolled back because of the ACL. This is a guess from the
    /// text, which may also contain the name of a key.
    pub(super) fn denies(&self) -> bool {
        self.status == StatusCode::CONFLICT && error::denies(&String::from_utf8_lossy(&self.body))
    }

    /// Reads the body as JSON.
    pub(super) fn json<'a, T: Deserialize<'a>>(&'a self) -> Result<T, Failure> {
        serde_json::from_slice(&self.body).map_err(|error| {
            let body = shorten(&self.body);
            let why = format!("Consul's response cannot be read ({error}): {body}");
            unavailable(&self.activity, why)
        })
    }

    /// Returns a `Denied` failure if Consul says that ACLs have filtered this response, which it
    /// reports since 1.11. Call this on an empty response, to tell "hidden" from "does not exist".
    pub(super) fn unless_hidden(&self, request: &Request) -> Result<(), Failure> {
        let filtered = self.headers.get("x-consul-results-filtered-by-acls");
        if filtered.is_some_and(|value| value == "true") {
            return Err(error::denied(
                request,
                "Consul's ACLs hide the result from this token",
            ));
        }
        Ok(())
    }

    /// Returns the failure for an answer that was parsed but cannot be right.
    pub(super) fn invalid_answer(&self, why: &str) -> Failure {
        unavailable(&self.activity, why)
    }
}

/// Why an attempt has no reply.
pub(super) enum AttemptError {
    /// There was no connection, so nothing was sent.
    NotConnected(Explanation),
    /// The connection was not established in time, so nothing was sent.
    ConnectTimeout(Explanation),
    /// The request may have been sent.
    Failed(Failure),
    /// The connection broke, and the request may have been sent.
    Broken(Failure),
}

impl AttemptError {
    /// Returns whether the connection was refused or broken, as happens during an agent restart. A
    /// timeout is not an interruption.
    pub(super) fn is_interruption(&self) -> bool {
        matches!(self, Self::NotConnected(_) | Self::Broken(_))
    }

    fn of_connection(error: &reqwest::Error, request: &Request, why: Explanation) -> Self {
        let failure = unavailable(&request.activity, why);
        match error.is_timeout() {
            true => Self::Failed(failure),
            false => Self::Broken(failure),
        }
    }
}

/// Sends a request to one endpoint; `share` is the time allowed for connecting. If the endpoint's
/// name has several addresses, tries each in turn, but stops once the request may have been sent.
pub(super) async fn send_to_endpoint(
    transport: &Transport,
    endpoint: &Endpoint,
    request: &Request,
    share: Duration,
    deadline: Deadline,
) -> Result<Reply, AttemptError> {
    let Some(host) = &endpoint.host else {
        return attempt(transport, endpoint, request, share, deadline).await;
    };
    let until = Instant::now() + share;
    let (mut tried, mut last) = (Vec::new(), None);
    loop {
        let addresses = host.addresses(&tried, until).await;
        let Some(first) = addresses.first() else {
            let why = last
                .into_iter()
                .chain(host.problem().map(Explanation::from));
            return Err(AttemptError::NotConnected(explanation::join(why)));
        };
        let untried = addresses.iter().filter(|one| !tried.contains(one)).count();
        let left = until.saturating_duration_since(Instant::now());
        let share = left / u32::try_from(untried).unwrap_or(u32::MAX);
        match attempt(transport, endpoint, request, share, deadline).await {
            // The HTTP client has already tried all addresses.
            Err(AttemptError::NotConnected(why)) => {
                last = Some(why);
                tried.extend(addresses);
            }
            // After a connect timeout, only the first address has been tried.
            Err(AttemptError::ConnectTimeout(why)) => {
                last = Some(why);
                host.rotate_from(*first);
                tried.push(*first);
            }
            answer => {
                let silent = matches!(&answer, Err(AttemptError::Failed(failure) | AttemptError::Broken(failure)) if failure.kind == FailureKind::Unavailable);
                host.record_request(*first, !silent);
                return answer;
            }
        }
    }
}

async fn attempt(
    transport: &Transport,
    endpoint: &Endpoint,
    request: &Request,
    share: Duration,
    deadline: Deadline,
) -> Result<Reply, AttemptError> {
    let exchange = connect::with_share(share, exchange(transport, endpoint, request));
    match tokio::time::timeout_at(deadline.at, exchange).await {
        Ok(result) => result,
        Err(_) => Err(AttemptError::Failed(unavailable(
            &request.activity,
            format!(
                "no response from {endpoint} within {} ms",
                deadline.original_timeout.as_millis()
            ),
        ))),
    }
}

async fn exchange(
    transport: &Transport,
    endpoint: &Endpoint,
    request: &Request,
) -> Result<Reply, AttemptError> {
    let url = request.url(&endpoint.base, transport.tenancy());
    let connections = endpoint.connections(request);
    let http = &connections.client;
    let waiting = request.needs_majority().then(|| connections.waiting());
    let builder = match &request.method {
        Method::Get => http.get(url),
        Method::Put(body) => http
            .put(url)
            .header(CONTENT_TYPE, "application/json")
            .body(body.clone().unwrap_or_default()),
    };
    let mut response = builder
        .headers(transport.headers())
        .send()
        .await
        .map_err(|error| {
            let why = endpoint.failed(&error);
            match connect::abort_reason(&error) {
                Some(NotOpened::TooSlow(_)) => AttemptError::ConnectTimeout(why),
                Some(NotOpened::Moved) => AttemptError::NotConnected(why),
                None if error.is_connect() => AttemptError::NotConnected(why),
                None => AttemptError::of_connection(
                    &error,
                    request,
                    why.map(|why| format!("{endpoint}: {why}")),
                ),
            }
        })?;

    let mut body = Vec::new();
    loop {
        let chunk = response.chunk().await.map_err(|error| {
            let why = endpoint
                .failed(&error)
                .map(|why| format!("{endpoint} sent an incomplete response: {why}"));
            AttemptError::of_connection(&error, request, why)
        })?;
        let Some(chunk) = chunk else { break };
        let capacity = MAX_BODY + request.extra_bytes;
        if body.len() + chunk.len() > capacity {
            let why = format!("the response from {endpoint} is longer than {capacity} bytes");
            return Err(AttemptError::Failed(unavailable(&request.activity, why)));
        }
        body.extend_from_slice(&chunk);
    }

    let status = response.status();
    let accepted = error::classify(request, status, &body, endpoint);
    match (waiting, &accepted) {
        (Some(_), Ok(())) => connections.served(),
        (Some(waiting), Err(failure)) if failure.kind != FailureKind::Unavailable => {
            waiting.refused()
        }
        (_, _) => {}
    }
    // A proxy returns 401 for a wrong password, and 400 for a bad client certificate. Reload the
    // rejected credential.
    if status == StatusCode::UNAUTHORIZED {
        transport.renew_login().await;
    } else if let (StatusCode::BAD_REQUEST, Some(certificates)) = (status, &endpoint.certificates) {
        certificates.refused();
    }
    accepted.map_err(|failure| match status {
        // A proxy returns 502 when its own connection to the agent was refused or broken.
        StatusCode::BAD_GATEWAY => AttemptError::Broken(failure),
        _ => AttemptError::Failed(failure),
    })?;
    let from = response.remote_addr();
    let headers = std::mem::take(response.headers_mut());
    Ok(Reply {
        status,
        headers,
        body,
        activity: request.activity.clone(),
        from,
    })
}
