//! Driver: keeps a group from writing at or below a key of another program.
//!
//! A group begins with a read of the key, with a search for the session of the previous process, or with a
//! proof of `head_start`, which has looked itself. The first look goes out beside that request, so it adds no
//! round trip. No change that names a session ever waits here: it could be overtaken by the end of that session.

use std::future::{Future, pending, ready};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Either, join};
use tokio::sync::Notify;
use tokio::time::sleep;
use vip_base::lock::lock;
use vip_core::election::call::{Answer, Call, Change, Failure, FailureKind};
use vip_core::election::session::SessionId;

use super::{Owner, patroni_siblings, unmarked_holder};
use crate::connection::GuardedStore;
use crate::deadline::Deadline;
use crate::{Outcome, Store};

/// How often to look again whether Patroni has come.
const LOOK_PACE: Duration = Duration::from_secs(10);

/// How a store finds out whose a trigger key is.
pub(crate) trait OwnerLooks: Send + Sync + 'static {
    /// Returns whether the key is Patroni's, by a request that is sent after this call began.
    fn is_patronis(
        self: Arc<Self>,
        key: &str,
        timeout: Duration,
    ) -> BoxFuture<'_, Result<bool, Failure>>;

    /// Judges a session that holds the key although that is not marked as a lock.
    fn foreign_holder<'a>(
        &'a self,
        key: &'a str,
        holder: &'a SessionId,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<Option<Owner>, Failure>>;

    /// Returns the command that deletes the key.
    fn delete_command(&self, key: &str) -> String;
}

/// A group's access to the store, which writes nothing new once the key is known to be another program's.
pub struct Guarded<S> {
    store: S,
    key: Arc<Key>,
}

/// What is known about whose a trigger key is.
struct Key {
    name: String,
    looks: Arc<dyn OwnerLooks>,
    may_be_patronis: bool,
    /// Whether the group's first request is still to be answered.
    is_new: AtomicBool,
    /// The last holder that was seen with the lock flag.
    marked_holder: Mutex<Option<SessionId>>,
    owner: OnceLock<Owner>,
    found: Notify,
}

impl<S: Store> Guarded<S> {
    pub(crate) fn new(store: S, key: &str, looks: &Arc<impl OwnerLooks>) -> Self {
        let key = Arc::new(Key {
            name: key.to_owned(),
            looks: Arc::clone(looks) as _,
            may_be_patronis: patroni_siblings(key).is_some(),
            is_new: AtomicBool::new(true),
            marked_holder: Mutex::default(),
            owner: OnceLock::new(),
            found: Notify::new(),
        });
        Self { store, key }
    }

    async fn first_call(&self, call: Call, timeout: Duration) -> Outcome {
        let key = &self.key;
        let (answer, looked) = join(self.pass_on(call, timeout), key.look(timeout)).await;
        let mut answer = answer?;
        looked?;
        key.is_new.store(false, Ordering::Relaxed);
        if let (Answer::Lock(read), Some(owner)) = (&mut answer, key.owner.get()) {
            read.state =
                owner.lock_state(&key.name, &read.state, key.looks.delete_command(&key.name));
        }
        Ok(answer)
    }

    async fn change(&self, change: Change, mut timeout: Duration) -> Outcome {
        let key = &self.key;
        key.is_new.store(false, Ordering::Relaxed);
        // Only this change makes a lock of a key that is none, and Patroni's is missing during its failovers.
        if key.may_be_patronis && matches!(change, Change::MarkAbandoned { .. }) {
            let deadline = Deadline::within(timeout);
            key.look(timeout).await?;
            timeout = deadline.left();
        }
        match key.owner.get() {
            Some(owner) if !takes_back(&change) => {
                Err(Failure::new(FailureKind::Changed, owner.message(&key.name)))
            }
            Some(_) | None => self.store.call(Call::Change(change), timeout).await,
        }
    }

    /// Carries out a call. If its answer shows an unknown holder without the lock flag, finds out who that is
    /// before the group can act on it.
    fn pass_on(&self, call: Call, timeout: Duration) -> impl Future<Output = Outcome> + Send {
        let key = &*self.key;
        self.store.call(call, timeout).then(move |outcome| {
            let Some(holder) = key.unknown_holder(&outcome) else {
                return Either::Left(ready(outcome));
            };
            let judged = async move {
                if let Some(owner) = key
                    .looks
                    .foreign_holder(&key.name, &holder, timeout)
                    .await?
                {
                    // If it is Patroni, the message can say more.
                    let _ = key.look(timeout).await;
                    key.record(owner);
                }
                outcome
            };
            Either::Right(judged.boxed())
        })
    }
}

impl<S: Store> Store for Guarded<S> {
    const NAME: &'static str = S::NAME;

    fn call(&self, call: Call, timeout: Duration) -> impl Future<Output = Outcome> + Send {
        // The rare cases are boxed, because each group has three watches open at any time.
        if let Call::Change(change) = call {
            Either::Right(self.change(change, timeout).boxed())
        } else if self.key.is_first(&call) {
            Either::Right(self.first_call(call, timeout).boxed())
        } else {
            Either::Left(self.pass_on(call, timeout))
        }
    }

    fn known(&self, call: &Call, timeout: Duration) -> Option<Outcome> {
        match self.key.may_be_patronis && self.key.is_first(call) {
            true => None,
            false => self.store.known(call, timeout),
        }
    }
}

impl<S: Store> GuardedStore for Guarded<S> {
    fn until_foreign(&self) -> BoxFuture<'static, String> {
        let key = Arc::clone(&self.key);
        async move {
            loop {
                if let Some(owner) = key.owner.get() {
                    return owner.message(&key.name);
                }
                let again = match key.may_be_patronis {
                    true => key.look_later().boxed(),
                    false => pending().boxed(),
                };
                tokio::select! {
                    () = key.found.notified() => {}
                    () = again => {}
                }
            }
        }
        .boxed()
    }
}

impl Key {
    fn is_first(&self, call: &Call) -> bool {
        matches!(call, Call::Read | Call::FindSession { .. }) && self.is_new.load(Ordering::Relaxed)
    }

    async fn look(&self, timeout: Duration) -> Result<(), Failure> {
        if self.may_be_patronis
            && Arc::clone(&self.looks)
                .is_patronis(&self.name, timeout)
                .await?
        {
            self.record(Owner::Patroni);
        }
        Ok(())
    }

    /// Patroni may come while we hold the key. A watch of its missing keys would cost as many requests as this,
    /// and more where other keys change.
    async fn look_later(&self) {
        sleep(LOOK_PACE).await;
        // The election reports a store that does not answer.
        let _ = self.look(LOOK_PACE).await;
    }

    fn unknown_holder(&self, outcome: &Outcome) -> Option<SessionId> {
        let Ok(Answer::Lock(read)) = outcome else {
            return None;
        };
        let (holder, mut marked) = (read.state.holder()?, lock(&self.marked_holder));
        if marked.as_ref() == Some(holder) {
            return None;
        }
        let unmarked = unmarked_holder(&read.state);
        if unmarked.is_none() {
            *marked = Some(holder.clone());
        }
        unmarked.cloned()
    }

    fn record(&self, owner: Owner) {
        let _ = self.owner.set(owner);
        self.found.notify_one();
    }
}

/// Returns whether a change only takes back what this program has written. A lock that kept our trigger value
/// would look like a leader to the other program for ever.
const fn takes_back(change: &Change) -> bool {
    match change {
        Change::Vacate(_)
        | Change::Release { .. }
        | Change::UnregisterCandidate(_)
        | Change::UnregisterMember { .. }
        | Change::DetachSession { .. } => true,
        Change::MarkAbandoned { .. }
        | Change::Acquire { .. }
        | Change::TakeOver { .. }
        | Change::SetVoters { .. }
        | Change::Free { .. }
        | Change::Restore(_)
        | Change::HandOver { .. }
        | Change::RegisterCandidate(_)
        | Change::RegisterDemoted(_)
        | Change::RegisterMember
        | Change::DropSwitchover { .. } => false,
    }
}
