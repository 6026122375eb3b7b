//! Driver: the client that all groups of a process share.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use prost::Message;
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use vip_base::lock::lock;
use vip_base::runtime_thread::RuntimeThread;
use vip_core::election::call::Failure;

use super::error::{Error, ErrorKind, SHUTTING_DOWN};
use super::events::Events;
use super::member::{Reply, decode};
use super::seen::{Found, Keys, Seen};
use super::transport::{Route, Transport};
use super::wire;
use crate::deadline::Deadline;

/// A client for etcd. Clones share all connections and state.
#[derive(Clone)]
pub struct Client(Arc<Shared>);

struct Shared {
    transport: Mutex<Transport>,
    thread: Option<RuntimeThread>,
    answered_from: Mutex<Option<SocketAddr>>,
    seen: Mutex<BTreeMap<Keys, Seen>>,
    events: Mutex<Events>,
    queued_reads: Mutex<Vec<QueuedRead>>,
}

/// A read that a watch has queued, to be sent in the next batch.
pub(super) struct QueuedRead {
    pub(super) keys: Keys,
    pub(super) deadline: Deadline,
    pub(super) answer: oneshot::Sender<Result<Found, Failure>>,
}

impl Client {
    /// Creates a client without connecting. If `thread` is given, all requests are sent from that
    /// thread.
    pub fn new(transport: Transport, thread: Option<RuntimeThread>) -> Self {
        Self(Arc::new(Shared {
            transport: Mutex::new(transport),
            thread,
            answered_from: Mutex::default(),
            seen: Mutex::default(),
            events: Mutex::default(),
            queued_reads: Mutex::default(),
        }))
    }

    pub(super) fn transport(&self) -> Transport {
        lock(&self.0.transport).clone()
    }

    pub(super) fn replace_transport(&self, transport: Transport) {
        transport.inherit(&self.transport());
        *lock(&self.0.transport) = transport;
        lock(&self.0.events).outdate();
    }

    pub(super) fn answered_from(&self) -> Option<SocketAddr> {
        *lock(&self.0.answered_from)
    }

    /// Returns the last observed state of each key set that is read or watched.
    pub(super) fn seen(&self) -> &Mutex<BTreeMap<Keys, Seen>> {
        &self.0.seen
    }

    pub(super) fn events(&self) -> &Mutex<Events> {
        &self.0.events
    }

    pub(super) fn queued_reads(&self) -> &Mutex<Vec<QueuedRead>> {
        &self.0.queued_reads
    }

    pub(super) fn has_own_thread(&self) -> bool {
        self.0.thread.is_some()
    }

    /// Starts a task on the thread that sends the requests.
    pub(super) fn spawn(&self, work: BoxFuture<'static, ()>) {
        match &self.0.thread {
            Some(thread) => thread.runtime().spawn(work),
            None => tokio::spawn(work),
        };
    }

    /// Makes a gRPC call on the dedicated request thread, if there is one, because a connection is
    /// driven by the thread that opened it. Dropping the future cancels the call.
    fn call<'a>(
        &'a self,
        activity: &'a str,
        route: Route,
        method: &'static str,
        body: Vec<u8>,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<Reply, Failure>> {
        let (transport, deadline) = (self.transport(), Deadline::within(timeout));
        let call = async move { transport.route(route, method, &body, deadline).await }.boxed();
        Box::pin(async move {
            let reply = match self.0.thread.as_ref().filter(|thread| !thread.is_current()) {
                None => call.await,
                Some(thread) => {
                    let mut one = JoinSet::new();
                    one.spawn_on(call, thread.runtime());
                    let ended = || Err(Error::new(ErrorKind::Unanswered, SHUTTING_DOWN));
                    one.join_next()
                        .await
                        .and_then(Result::ok)
                        .unwrap_or_else(ended)
                }
            };
            let reply = reply.map_err(|error| error.failure(activity))?;
            if method == wire::TXN {
                *lock(&self.0.answered_from) = reply.from;
            }
            Ok(reply)
        })
    }

    /// Makes an idempotent call, which may be sent to several etcd members.
    pub(super) async fn call_idempotent<A: Message + Default>(
        &self,
        activity: &str,
        method: &'static str,
        request: &impl Message,
        timeout: Duration,
    ) -> Result<A, Failure> {
        let reply = self.call(
            activity,
            Route::Any,
            method,
            wire::frames([request]),
            timeout,
        );
        decode(&reply.await?.first).map_err(|error| error.failure(activity))
    }

    /// Makes a non-idempotent call, which is sent to at most one etcd member.
    pub(super) async fn send<A: Message + Default>(
        &self,
        activity: &str,
        method: &'static str,
        request: &impl Message,
        timeout: Duration,
    ) -> Result<A, Failure> {
        let reply = self.call(
            activity,
            Route::Once,
            method,
            wire::frames([request]),
            timeout,
        );
        decode(&reply.await?.first).map_err(|error| error.failure(activity))
    }
}
