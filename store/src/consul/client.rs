//! Driver: sends requests to Consul, failing over between endpoints within each request's timeout.

pub(super) mod borrowed_token;

use std::collections::BTreeMap;
use std::future::Future;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError, RwLock, RwLockWriteGuard};
use std::time::Duration;

use reqwest::header::HeaderValue;
use secrecy::SecretString;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::Instant;
use vip_base::lock::lock;
use vip_base::runtime_thread::RuntimeThread;
use vip_core::election::call::{Failure, FailureKind};

use self::borrowed_token::{MayElect, Trials};
use crate::access::Access;
use crate::consul::cluster;
use crate::consul::endpoint::{BuildError, Endpoint};
use crate::consul::exchange::{AttemptError, Reply, send_to_endpoint};
use crate::consul::reload::ReloadRequests;
use crate::consul::request::Request;
use crate::consul::tenancy::Tenancy;
use crate::consul::transport::Transport;
use crate::deadline::Deadline;
use crate::explanation::{self, unavailable};
use crate::renewal::Renewal;

/// A client for Consul. Clones share connections, credentials and the preferred endpoint.
///
/// Endpoints are tried in order, starting with the one that worked last. A call moves on to the
/// next endpoint only if it could not connect, so that no request is sent twice. If a response is
/// missing for another reason, or takes more than half of the call's timeout, *later* calls start
/// with another endpoint.
///
/// The [`Transport`] can be replaced at any time; calls in flight finish on the old one. A request
/// that Consul has denied had no effect, so it is retried once if the token has changed meanwhile.
#[derive(Clone)]
pub struct Client {
    shared: Arc<Shared>,
    /// The label of the single endpoint that this client is restricted to; `None` if it may use all
    /// endpoints.
    only: Option<String>,
}

struct Shared {
    transport: RwLock<Arc<Transport>>,
    token_reloads: ReloadRequests,
    token_trials: tokio::sync::Mutex<Trials>,
    may_elect: Option<MayElect>,
    /// The server address that answered the latest consistent read.
    answered_from: Mutex<Option<SocketAddr>>,
    /// When a connection was last refused or broke, by the label of its endpoint.
    interruptions: Mutex<BTreeMap<String, Instant>>,
    /// When Consul last refused to show its raft configuration.
    raft_configuration_denied_at: Mutex<Option<Instant>>,
    /// The dedicated thread that sends all requests; `None` if they are sent from the caller's
    /// thread.
    thread: Option<RuntimeThread>,
}

impl Client {
    /// Prepares a client on the current runtime without connecting. It never reloads certificates.
    ///
    /// # Errors
    /// When the certificates, the token or an endpoint cannot be used.
    pub fn new(access: &Access) -> Result<Self, BuildError> {
        let transport = Transport::new(access, None, &Renewal::default())?;
        Ok(Self::of(transport, None))
    }

    /// Creates a client from an existing transport.
    pub(super) fn over(
        way: Transport,
        thread: Option<RuntimeThread>,
        may_elect: Option<MayElect>,
    ) -> Self {
        Self {
            shared: Arc::new(Shared {
                transport: RwLock::new(Arc::new(way)),
                token_trials: tokio::sync::Mutex::default(),
                may_elect,
                token_reloads: ReloadRequests::default(),
                answered_from: Mutex::default(),
                interruptions: Mutex::default(),
                raft_configuration_denied_at: Mutex::default(),
                thread,
            }),
            only: None,
        }
    }

    /// Replaces the transport for later requests.
    pub fn replace_transport(&self, transport: Transport) {
        let mut now = self.writing();
        *now = Arc::new(transport.after(&now));
    }

    /// Replaces the token if it still comes from `file`. Returns whether the token has changed.
    pub(super) fn replace_token(
        &self,
        file: &Path,
        token: &SecretString,
    ) -> Result<bool, BuildError> {
        let mut transport = self.writing();
        if transport.token_file() != Some(file) {
            return Ok(false);
        }
        let next = transport.with_token(token)?;
        let another = !next.has_secrets_of(&transport);
        if another {
            *transport = Arc::new(next);
        }
        Ok(another)
    }

    /// Returns the namespace and the partition. Some requests have to name them in the body,
    /// because Consul does not read them from the query there.
    pub(super) fn tenancy(&self) -> Arc<Tenancy> {
        Arc::clone(self.transport().tenancy())
    }

    /// Returns the file that the token is read from, if any.
    pub(super) fn token_file(&self) -> Option<PathBuf> {
        self.transport().token_file().map(Path::to_owned)
    }

    /// Returns the current token, as requests send it.
    pub(super) fn token(&self) -> Option<HeaderValue> {
        self.transport().token().cloned()
    }

    /// Returns the handle that asks for a reload of the token file.
    pub(super) fn token_reloads(&self) -> &ReloadRequests {
        &self.shared.token_reloads
    }

    /// Returns one client for each endpoint, in configuration order, each restricted to its
    /// endpoint. This is needed for agent-local state, such as TTL checks.
    pub fn clients_per_endpoint(&self) -> Vec<Self> {
        let only = |endpoint: &Endpoint| Self {
            shared: Arc::clone(&self.shared),
            only: Some(endpoint.to_string()),
        };
        self.transport().endpoints().iter().map(only).collect()
    }

    /// Returns the label of the endpoint that this client is restricted to, if any.
    pub fn label(&self) -> Option<&str> {
        self.only.as_deref()
    }

    /// Returns the server address that answered the latest consistent read, and so could reach a
    /// raft leader with a quorum at that time. `None` before the first such read, or if the
    /// response came through a Unix socket.
    pub(crate) fn answered_from(&self) -> Option<SocketAddr> {
        *lock(&self.shared.answered_from)
    }

    /// Returns when a connection to one of this client's endpoints was last refused or broken,
    /// which suggests an agent restart. Requests from all clones are taken into account.
    pub(crate) fn interrupted_at(&self) -> Option<Instant> {
        let interruptions = lock(&self.shared.interruptions);
        match &self.only {
            Some(only) => interruptions.get(only).copied(),
            None => interruptions.values().max().copied(),
        }
    }

    pub(super) fn raft_configuration_denied_at(&self) -> &Mutex<Option<Instant>> {
        &self.shared.raft_configuration_denied_at
    }

    /// Returns false if this client is restricted to an endpoint that is no longer configured.
    pub(super) fn has_endpoint(&self) -> bool {
        self.span(&self.transport()).is_some()
    }

    /// Returns whether requests are sent from a dedicated thread.
    pub(crate) fn has_own_thread(&self) -> bool {
        self.shared.thread.is_some()
    }

    /// Spawns a request-heavy task on the thread that sends the requests to Consul.
    pub(crate) fn spawn<F>(&self, work: F) -> JoinHandle<F::Output>
    where
        F: Future<Output: Send> + Send + 'static,
    {
        match &self.shared.thread {
            Some(thread) => thread.runtime().spawn(work),
            None => tokio::spawn(work),
        }
    }

    /// Sends a request and returns its answer, by `deadline`.
    pub(super) async fn send(
        &self,
        request: &Request,
        deadline: Deadline,
    ) -> Result<Reply, Failure> {
        let thread = self.shared.thread.as_ref();
        let Some(thread) = thread.filter(|thread| !thread.is_current()) else {
            return self.send_from_here(request, deadline).await;
        };
        let (client, sent) = (self.clone(), request.clone());
        let send = async move { client.send_from_here(&sent, deadline).await };
        // Use a `JoinSet`, which aborts the request if this future is dropped.
        let mut one = JoinSet::new();
        one.spawn_on(send, thread.runtime());
        match one.join_next().await {
            Some(Ok(answer)) => answer,
            _ => Err(unavailable(
                &request.activity,
                "the daemon is shutting down",
            )),
        }
    }

    async fn send_from_here(
        &self,
        request: &Request,
        deadline: Deadline,
    ) -> Result<Reply, Failure> {
        if self.transport().awaits_choice() && request.needs_rights() {
            self.choose_token(None, deadline.left() / 2).await;
        }
        let transport = self.transport();
        let login = transport.authorization();
        let answer = self.send_on(&transport, request, deadline).await;
        let denied = match &answer {
            Ok(reply) => reply.denies(),
            Err(failure) => failure.kind == FailureKind::Denied,
        };
        if !denied {
            return answer;
        }
        if transport.authorization() != login {
            return self.send_on(&transport, request, deadline).await;
        }
        if transport.awaits_choice() || transport.borrowed().is_some() && request.is_vital() {
            self.choose_token(request.subject(), deadline.left() / 2)
                .await;
        }
        match self.with_other_secrets(&transport, deadline).await {
            Some(transport) => self.send_on(&transport, request, deadline).await,
            None => answer,
        }
    }

    /// After Consul has denied a request, returns a transport with different credentials to retry
    /// with; `None` if there is none. `denied` is the transport that the request used. If the
    /// credentials are still unchanged, the token file is reloaded first.
    async fn with_other_secrets(
        &self,
        denied: &Transport,
        deadline: Deadline,
    ) -> Option<Arc<Transport>> {
        let now = self.transport();
        if now.has_secrets_of(denied) && now.token_file().is_some() {
            self.token_reloads().trigger(deadline.left()).await;
        }
        let now = self.transport();
        (!now.has_secrets_of(denied)).then_some(now)
    }

    async fn send_on(
        &self,
        transport: &Transport,
        request: &Request,
        deadline: Deadline,
    ) -> Result<Reply, Failure> {
        let endpoints = transport.endpoints();
        let Some((first, count)) = self.span(transport) else {
            let why = "the previously used agent is no longer configured";
            return Err(unavailable(&request.activity, why));
        };
        let mut unreached = Vec::new();
        for tried in 0..count {
            let at = (first + tried) % endpoints.len();
            if let Some(why) = cluster::refusal(transport, at, deadline).await {
                if !unreached.contains(&why) {
                    unreached.push(why);
                }
                continue;
            }
            let share = deadline.left() / u32::try_from(count - tried).unwrap_or(1);
            let answer = send_to_endpoint(transport, &endpoints[at], request, share, deadline);
            let try_next_endpoint = || transport.prefer(first, (at + 1) % endpoints.len());
            let half = match request.waits {
                true => deadline.left(),
                false => deadline.left() / 2,
            };
            let answer = unless_slow(answer, half, try_next_endpoint).await;
            if answer.as_ref().is_err_and(AttemptError::is_interruption) {
                lock(&self.shared.interruptions).insert(endpoints[at].to_string(), Instant::now());
            }
            match answer {
                Ok(reply) => {
                    transport.prefer(first, at);
                    if request.is_consistent() {
                        *lock(&self.shared.answered_from) = reply.from;
                    }
                    return Ok(reply);
                }
                Err(AttemptError::NotConnected(why) | AttemptError::ConnectTimeout(why)) => {
                    unreached.push(why.map(|why| format!("{}: {why}", endpoints[at])));
                }
                Err(AttemptError::Failed(failure) | AttemptError::Broken(failure)) => {
                    let next = at + usize::from(failure.kind == FailureKind::Unavailable);
                    transport.prefer(first, next % endpoints.len());
                    return Err(failure);
                }
            }
        }
        let why =
            explanation::join(unreached).map(|why| format!("no connection to Consul ({why})"));
        Err(unavailable(&request.activity, why))
    }

    /// Returns the index of the first endpoint to try, and how many endpoints to try. `None` if
    /// this client is restricted to an endpoint that is no longer configured.
    fn span(&self, transport: &Transport) -> Option<(usize, usize)> {
        let endpoints = transport.endpoints();
        match &self.only {
            Some(only) => {
                let mut labels = endpoints.iter().map(ToString::to_string);
                Some((labels.position(|label| label == *only)?, 1))
            }
            None => Some((transport.preferred(), endpoints.len())),
        }
    }

    fn transport(&self) -> Arc<Transport> {
        let transport = self.shared.transport.read();
        Arc::clone(&transport.unwrap_or_else(PoisonError::into_inner))
    }

    fn writing(&self) -> RwLockWriteGuard<'_, Arc<Transport>> {
        self.shared
            .transport
            .write()
            .unwrap_or_else(PoisonError::into_inner)
    }
}

/// Waits for an answer. If there is none after `time`, calls `otherwise` and goes on waiting.
async fn unless_slow<F: Future>(answer: F, time: Duration, otherwise: impl FnOnce()) -> F::Output {
    let mut answer = std::pin::pin!(answer);
    if let Ok(answer) = tokio::time::timeout(time, &mut answer).await {
        return answer;
    }
    otherwise();
    answer.await
}

#[cfg(test)]
mod tests;
