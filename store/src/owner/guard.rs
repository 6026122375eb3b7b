//! Driver: keeps a group from writing at or below a trigger key that belongs to another program.
//!
//! The ownership is first checked in parallel with the group's first request, so it adds no round
//! trip. That request is a read of the key, or a search for the previous process's session. A group
//! may instead start from a read made by `consul/preread.rs`, which checks the ownership itself.
//!
//! A write that names a session is never delayed here, because the request that destroys the
//! session could then overtake it.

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

/// How often to check whether Patroni has started to use the key that this group competes for as
/// its own leader key.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// The store-specific checks for whether a trigger key belongs to another program.
pub(crate) trait OwnerChecks: Send + Sync + 'static {
    /// Returns whether the key belongs to Patroni. The result must come from a request sent after
    /// this call began.
    fn is_patronis(
        self: Arc<Self>,
        key: &str,
        timeout: Duration,
    ) -> BoxFuture<'_, Result<bool, Failure>>;

    /// Returns the program that the session `holder` belongs to, if that is not vip-elector.
    ///
    /// Called when `holder` holds `key`, but the key does not look like a vip-elector lock. On
    /// Consul, that means that its `Flags` field lacks the value for a lock.
    fn foreign_holder<'a>(
        &'a self,
        key: &'a str,
        holder: &'a SessionId,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<Option<Owner>, Failure>>;

    /// Returns the command that deletes the key.
    fn delete_command(&self, key: &str) -> String;
}

/// Wraps a group's store client, and refuses new writes once the trigger key is known to belong to
/// another program.
pub struct Guarded<S> {
    store: S,
    key: Arc<Key>,
}

/// A trigger key, and what is known about which program it belongs to.
struct Key {
    name: String,
    checks: Arc<dyn OwnerChecks>,
    may_be_patronis: bool,
    /// Whether the initial check for another program's use of this key is still pending. The check
    /// runs along with the group's first lock read or session lookup. This is cleared once both
    /// have succeeded, or when the group attempts a write.
    is_new: AtomicBool,
    /// The last session that was seen holding the key as a proper vip-elector lock. If a plain
    /// write later removes the lock flag, this session is still known not to be another program's.
    marked_holder: Mutex<Option<SessionId>>,
    owner: OnceLock<Owner>,
    found: Notify,
}

impl<S: Store> Guarded<S> {
    pub(crate) fn new(store: S, key: &str, checks: &Arc<impl OwnerChecks>) -> Self {
        let key = Arc::new(Key {
            name: key.to_owned(),
            checks: Arc::clone(checks) as _,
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
        let (answer, checked_owner) =
            join(self.pass_on(call, timeout), key.check_owner(timeout)).await;
        let mut answer = answer?;
        checked_owner?;
        key.is_new.store(false, Ordering::Relaxed);
        if let (Answer::Lock(read), Some(owner)) = (&mut answer, key.owner.get()) {
            read.state =
                owner.lock_state(&key.name, &read.state, key.checks.delete_command(&key.name));
        }
        Ok(answer)
    }

    async fn change(&self, change: Change, mut timeout: Duration) -> Outcome {
        let key = &self.key;
        key.is_new.store(false, Ordering::Relaxed);
        // Before creating a lock at a missing key, check again that the key is not Patroni's,
        // because Patroni's leader key is missing during its failovers. `MarkAbandoned` is the only
        // change that creates a missing key.
        if key.may_be_patronis && matches!(change, Change::MarkAbandoned { .. }) {
            let deadline = Deadline::within(timeout);
            key.check_owner(timeout).await?;
            timeout = deadline.left();
        }
        match key.owner.get() {
            Some(owner) if !only_undoes(&change) => {
                Err(Failure::new(FailureKind::Changed, owner.message(&key.name)))
            }
            Some(_) | None => self.store.call(Call::Change(change), timeout).await,
        }
    }

    /// Forwards a call to the store. If the response shows that an unknown session holds the key,
    /// and the key is not flagged as a Consul lock, another program may be using it. In that case,
    /// checks the session before returning.
    fn pass_on(&self, call: Call, timeout: Duration) -> impl Future<Output = Outcome> + Send {
        let key = &*self.key;
        self.store.call(call, timeout).then(move |outcome| {
            let Some(holder) = key.unknown_holder(&outcome) else {
                return Either::Left(ready(outcome));
            };
            let checked = async move {
                if let Some(owner) = key
                    .checks
                    .foreign_holder(&key.name, &holder, timeout)
                    .await?
                {
                    // Only the first owner recorded is kept. Give the Patroni check the first
                    // chance, since an error that names Patroni is more helpful.
                    let _ = key.check_owner(timeout).await;
                    key.record(owner);
                }
                outcome
            };
            Either::Right(checked.boxed())
        })
    }
}

impl<S: Store> Store for Guarded<S> {
    const NAME: &'static str = S::NAME;

    fn call(&self, call: Call, timeout: Duration) -> impl Future<Output = Outcome> + Send {
        // Box the futures of writes and of the first call, so that they do not enlarge the future
        // of a watch. Each group has three watches pending at all times.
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
                    true => key.check_later().boxed(),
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

    async fn check_owner(&self, timeout: Duration) -> Result<(), Failure> {
        if self.may_be_patronis
            && Arc::clone(&self.checks)
                .is_patronis(&self.name, timeout)
                .await?
        {
            self.record(Owner::Patroni);
        }
        Ok(())
    }

    /// Sleeps for `CHECK_INTERVAL`, then checks whether Patroni has started to use this key.
    /// Patroni may start at any time, even while this host holds the key.
    ///
    /// Watching Patroni's keys instead of polling would save no requests, since those keys do not
    /// exist yet. It would cost more if other keys change.
    async fn check_later(&self) {
        sleep(CHECK_INTERVAL).await;
        // Ignore failures; the election already reports an unreachable store.
        let _ = self.check_owner(CHECK_INTERVAL).await;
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

/// Returns whether a change only undoes this daemon's own writes.
///
/// Such changes are allowed even if the key that the group competes for turns out to belong to
/// another program, such as Patroni. Otherwise we could not remove this host's name from the key,
/// and that program would take this host for its leader forever.
const fn only_undoes(change: &Change) -> bool {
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
        | Change::RegisterDemoted(..)
        | Change::RegisterMember
        | Change::RecordPausedLeader { .. }
        | Change::DropSwitchover { .. } => false,
    }
}
