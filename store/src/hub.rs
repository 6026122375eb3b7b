//! Driver: batches the store calls of all groups in a process into shared requests.
//!
//! A [`Hub`] sends the requests that [`Sharing`] builds from the groups' calls. It has no permanent
//! task: a call spawns a task that sends all requests that are due. Calls made before that task
//! first runs can share a request, so simultaneous calls are combined. Calls that are queued behind
//! another request are sent when its response arrives.

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::Either;
use tokio::sync::oneshot;
use vip_base::clock;
use vip_base::lock::lock;
use vip_core::election::call::{Call, Change, Failure, FailureKind};
use vip_core::election::session_record::PreviousSession;
use vip_core::sharing::{Batch, BatchKind, LocalGroupId, SessionClass, Sharing, Ticket};

use crate::{Backend, Group, Outcome, Store};

/// How long the sending task waits for further calls if it runs on a separate thread. Without this
/// delay, it would send the first call alone while other groups are still making theirs.
const GATHER: Duration = Duration::from_millis(1);

/// Batches the store calls of all groups in a process. Clones share the same state.
pub struct Hub<B: Backend>(Arc<Inner<B>>);

struct Inner<B: Backend> {
    backend: B,
    state: Mutex<State<B::Group>>,
}

struct State<G> {
    sharing: Sharing,
    groups: BTreeMap<LocalGroupId, Arc<G>>,
    /// One representative for each set of groups that can share a session: the first group that was
    /// added to the set. The set's sessions are created with that group's settings.
    classes: Vec<Arc<G>>,
    waiting: BTreeMap<Ticket, oneshot::Sender<Outcome>>,
    next_id: u64,
    /// The groups that were removed from this process, but whose state must be kept until they have
    /// cleaned up in the store.
    ///
    /// A removed group's keys may be held by a session that other groups still use. They would stay
    /// locked unless the group detaches them from that session.
    departed: Vec<LocalGroupId>,
    /// Whether a task has been spawned that will send the requests that are due.
    sending: bool,
}

/// The store client of one group. Dropping it removes the group from the hub.
pub struct GroupClient<B: Backend> {
    hub: Hub<B>,
    id: LocalGroupId,
    group: Arc<B::Group>,
}

impl<B: Backend> Clone for Hub<B> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<B: Backend> Hub<B> {
    /// Creates a hub without groups.
    pub fn new(backend: B) -> Self {
        let state = Mutex::new(State {
            sharing: Sharing::default(),
            groups: BTreeMap::new(),
            classes: Vec::new(),
            waiting: BTreeMap::new(),
            next_id: 0,
            departed: Vec::new(),
            sending: false,
        });
        Self(Arc::new(Inner { backend, state }))
    }

    /// Adds a group, and returns its store client. `previous` is the session left by the previous
    /// daemon process. At startup, all groups must be added before any of them makes a call, so
    /// that several groups can adopt the same session.
    pub fn enter(&self, mut group: B::Group, previous: &PreviousSession) -> GroupClient<B> {
        let mut state = self.state();
        state.next_id += 1;
        let id = LocalGroupId(state.next_id);
        let same_key = |first: &&Arc<B::Group>| first.key() == group.key();
        let earlier = state.classes.iter().filter(same_key).count();
        let class = state
            .classes
            .iter()
            .position(|first| first.can_share_session(&group));
        if class.is_none() {
            group.begins_class(earlier);
        }
        let group = Arc::new(group);
        let class = class.unwrap_or_else(|| {
            state.classes.push(Arc::clone(&group));
            state.classes.len() - 1
        });
        if let Some(first) = state
            .classes
            .get(class)
            .filter(|other| !Arc::ptr_eq(other, &group))
        {
            first.add_to_class(&group);
        }
        let class = SessionClass(u64::try_from(class).unwrap_or(u64::MAX));
        state.sharing.enter(id, group.key(), class, previous);
        state.groups.insert(id, Arc::clone(&group));
        self.0.backend.enter(&group);
        drop(state);
        GroupClient {
            hub: self.clone(),
            id,
            group,
        }
    }

    fn state(&self) -> MutexGuard<'_, State<B::Group>> {
        lock(&self.0.state)
    }

    /// Passes the answers that have arrived to their callers.
    fn deliver(state: &mut State<B::Group>) {
        for (ticket, answer) in state.sharing.answers() {
            if let Some(waiting) = state.waiting.remove(&ticket) {
                // The caller may have been dropped meanwhile.
                let _ = waiting.send(answer);
            }
        }
    }

    /// Drops the state of removed groups that have finished detaching from their shared sessions.
    fn forget_departed(state: &mut State<B::Group>) {
        let State {
            sharing,
            groups,
            departed,
            ..
        } = state;
        departed.retain(|id| {
            let detaches = sharing.is_detaching(*id);
            if !detaches {
                groups.remove(id);
            }
            detaches
        });
    }

    /// Spawns a task that sends the requests that are due.
    fn send_soon(&self, state: &mut State<B::Group>) {
        if !std::mem::replace(&mut state.sending, true) {
            let hub = self.clone();
            self.0.backend.spawn(async move {
                if hub.0.backend.has_own_thread() {
                    tokio::time::sleep(GATHER).await;
                }
                let mut state = hub.state();
                state.sending = false;
                hub.send(&mut state);
            });
        }
    }

    fn send(&self, state: &mut State<B::Group>) {
        while let Some(batch) = state.sharing.next_batch() {
            let work = self.clone().work(state, batch);
            self.0.backend.spawn(work);
        }
    }

    /// Returns a future that carries out a batch and passes the results to [`Sharing`].
    fn work(
        self,
        state: &State<B::Group>,
        batch: Batch,
    ) -> impl Future<Output = ()> + Send + use<B> {
        let group = |id: &LocalGroupId| state.groups.get(id).cloned();
        let (count, work) = match batch.kind {
            BatchKind::Read(ids) => {
                let groups: Option<_> = ids.iter().map(group).collect();
                (ids.len(), groups.map(Work::Read))
            }
            BatchKind::Change(changes) => {
                let count = changes.len();
                let with = |(id, change)| Some((group(&id)?, change));
                let changes: Option<_> = changes.into_iter().map(with).collect();
                (count, changes.map(Work::Change))
            }
            BatchKind::One(id, call) => {
                let group = group(&id).map(|own| {
                    let first = state
                        .classes
                        .iter()
                        .find(|class| class.can_share_session(&own));
                    first.cloned().unwrap_or(own)
                });
                (1, group.map(|group| Work::One(group, call)))
            }
        };
        async move {
            let results = match work {
                Some(work) => work.execute(&self.0.backend, batch.timeout).await,
                None => {
                    let gone = unanswered::<B>("sending a request", "the group has stopped");
                    vec![Err(gone); count]
                }
            };
            let mut state = self.state();
            state.sharing.done(clock::now(), batch.id, results);
            Self::deliver(&mut state);
            Self::forget_departed(&mut state);
            self.send(&mut state);
        }
    }
}

enum Work<G> {
    Read(Vec<Arc<G>>),
    Change(Vec<(Arc<G>, Change)>),
    One(Arc<G>, Call),
}

impl<G: Group> Work<G> {
    async fn execute<B: Backend<Group = G>>(self, backend: &B, timeout: Duration) -> Vec<Outcome> {
        match self {
            Self::Read(groups) => backend.read(&groups, timeout).await,
            Self::Change(changes) => backend.change(&changes, timeout).await,
            Self::One(group, call) => vec![backend.call(&group, call, timeout).await],
        }
    }
}

impl<B: Backend> Store for GroupClient<B> {
    const NAME: &'static str = B::NAME;

    fn call(&self, call: Call, timeout: Duration) -> impl Future<Output = Outcome> + Send {
        if call.is_watch() {
            // Do not box this future, but keep it small: each group has three watches pending at
            // all times, and a process may have thousands of groups.
            Either::Left(self.hub.0.backend.watch(&self.group, call, timeout))
        } else {
            Either::Right(self.submit(call, timeout).boxed())
        }
    }

    fn known(&self, call: &Call, timeout: Duration) -> Option<Outcome> {
        let mut state = self.hub.state();
        state.sharing.known(clock::now(), self.id, call, timeout)
    }
}

impl<B: Backend> GroupClient<B> {
    async fn submit(&self, call: Call, timeout: Duration) -> Outcome {
        let what = call.to_string();
        let (answer, answered) = oneshot::channel();
        let ticket = {
            let mut state = self.hub.state();
            let ticket = state.sharing.enqueue(clock::now(), self.id, call, timeout);
            state.waiting.insert(ticket, answer);
            Hub::<B>::deliver(&mut state);
            self.hub.send_soon(&mut state);
            ticket
        };
        let _forgets = ForgetOnDrop {
            hub: &self.hub,
            ticket,
        };
        let lost = |_| Err(unanswered::<B>(&what, "the request was cancelled"));
        answered.await.unwrap_or_else(lost)
    }
}

impl<B: Backend> Drop for GroupClient<B> {
    fn drop(&mut self) {
        let mut state = self.hub.state();
        let mut classes = state.classes.iter();
        if let Some(first) = classes.find(|first| first.can_share_session(&self.group)) {
            first.remove_from_class(&self.group);
        }
        state.sharing.depart(self.id);
        state.departed.push(self.id);
        self.hub.0.backend.leave(&self.group);
    }
}

/// Withdraws a call when its caller is dropped before the answer has come.
struct ForgetOnDrop<'a, B: Backend> {
    hub: &'a Hub<B>,
    ticket: Ticket,
}

impl<B: Backend> Drop for ForgetOnDrop<'_, B> {
    fn drop(&mut self) {
        let mut state = self.hub.state();
        if state.waiting.remove(&self.ticket).is_some() {
            state.sharing.forget(self.ticket);
        }
    }
}

fn unanswered<B: Backend>(what: &str, why: &str) -> Failure {
    Failure::new(
        FailureKind::Unavailable,
        format!("{what}: no response from {}: {why}", B::NAME),
    )
}
