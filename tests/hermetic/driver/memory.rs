//! In-memory test doubles: a Consul with one key, a kernel with one VIP, and a paused clock.

use std::collections::BTreeMap;
use std::future::{Future, pending, ready};
use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::{Notify, watch};
use tokio::time::Instant;
use vip_base::clock::Clock;
use vip_core::election::call::{Answer, Call, Change, Failure, FailureKind};
use vip_core::election::candidate::Contact;
use vip_core::election::lease::{Lease, LeaseParams};
use vip_core::election::peer::{Datagram, Neighbours};
use vip_core::election::session::SessionId;
use vip_core::election::session_record::SessionRecord;
use vip_core::election::time::Timestamp;
use vip_core::vip::reconcile::{Observed, ObservedLink, ObservedVip, OwnAddress, Step, VipState};
use vip_elector::driver::SessionRecorder;
use vip_elector::peers::{PeerUpdate, Peers, Received};
use vip_elector::vip::task::Kernel;
use vip_store::Store;
use vip_store::consul::kv::{Entry, KeyRead};
use vip_store::consul::lock::LOCK_FLAG;

/// How long a call to Consul takes.
const LATENCY: Duration = Duration::from_millis(1);

/// Tokio's paused clock, counted from a fixed instant that all clocks of a test share.
pub(crate) struct PausedClock;

impl PausedClock {
    pub(crate) fn new() -> Self {
        Self
    }
}

fn epoch() -> Instant {
    static EPOCH: std::sync::OnceLock<std::time::Instant> = std::sync::OnceLock::new();
    let epoch = *EPOCH.get_or_init(|| std::time::Instant::now() - Duration::from_secs(3600));
    Instant::from_std(epoch)
}

impl Clock for PausedClock {
    fn now(&self) -> Timestamp {
        Timestamp::from_boot(Instant::now() - epoch())
    }

    async fn sleep_until(&mut self, at: Timestamp) {
        tokio::time::sleep_until(epoch() + at.since_boot()).await;
    }
}

/// A session recorder that reports success but stores nothing.
pub(crate) struct Forgetful;

impl SessionRecorder for Forgetful {
    fn remember(
        &mut self,
        _: SessionRecord,
    ) -> impl Future<Output = (bool, Option<String>)> + Send + 'static {
        ready((true, None))
    }
}

/// A session recorder that simulates a stalled disk: its writes block while it is frozen.
#[derive(Clone, Default)]
pub(crate) struct Freezing(watch::Sender<bool>);

impl Freezing {
    pub(crate) fn freeze(&self) {
        self.0.send_replace(true);
    }

    pub(crate) fn thaw(&self) {
        self.0.send_replace(false);
    }
}

impl SessionRecorder for Freezing {
    fn remember(
        &mut self,
        _: SessionRecord,
    ) -> impl Future<Output = (bool, Option<String>)> + Send + 'static {
        let mut still = self.0.subscribe();
        async move {
            let _ = still.wait_for(|still| !still).await;
            (true, None)
        }
    }
}

pub(crate) fn lease_from_now(lock_delay: Duration, ttl: Duration) -> Lease {
    Lease::new(
        LeaseParams::managed(lock_delay, ttl),
        PausedClock::new().now(),
    )
}

/// An in-memory Consul with one key and its sessions, which can be made unresponsive.
#[derive(Default)]
pub(crate) struct MemoryConsul {
    state: Mutex<State>,
    changed: Notify,
}

#[derive(Default)]
struct State {
    index: u64,
    entry: Option<Entry>,
    sessions: BTreeMap<SessionId, String>,
    delayed_until: Option<Instant>,
    silent: bool,
    last_read_at: Option<Instant>,
}

impl MemoryConsul {
    pub(crate) fn with_released_key() -> Arc<Self> {
        let consul = Self::default();
        {
            let mut state = consul.state.lock().unwrap();
            state.index = 5;
            let entry = Entry {
                value: None,
                flags: LOCK_FLAG,
                session: None,
                create_index: 1,
                modify_index: 5,
            };
            state.entry = Some(entry);
        }
        Arc::new(consul)
    }

    pub(crate) fn stop_responding(&self) {
        self.state.lock().unwrap().silent = true;
    }

    pub(crate) fn resume_responding(&self) {
        self.state.lock().unwrap().silent = false;
    }

    /// Ends the session that holds the lock, as Consul does when its check becomes critical.
    pub(crate) fn destroy_holder(&self, lock_delay: Duration) {
        let mut state = self.state.lock().unwrap();
        let holder = state.entry.take().and_then(|entry| entry.session).unwrap();
        state.sessions.remove(&holder);
        state.delayed_until = Some(Instant::now() + lock_delay);
        state.index += 1;
        drop(state);
        self.changed.notify_waiters();
    }

    /// Returns the name of the host whose session holds the key.
    pub(crate) fn holder(&self) -> Option<String> {
        let state = self.state.lock().unwrap();
        let session = state.entry.as_ref()?.session.as_ref()?;
        state.sessions[session].split('-').next().map(str::to_owned)
    }

    pub(crate) fn is_released(&self) -> bool {
        let state = self.state.lock().unwrap();
        state.entry.as_ref().is_some_and(|entry| {
            entry.session.is_none() && entry.value.is_none() && entry.flags == LOCK_FLAG
        })
    }

    pub(crate) fn sessions(&self) -> usize {
        self.state.lock().unwrap().sessions.len()
    }

    /// Returns when the last consistent read was sent.
    pub(crate) fn last_read_at(&self) -> Instant {
        self.state.lock().unwrap().last_read_at.unwrap()
    }

    async fn wait_for_change(&self, index: u64) {
        loop {
            let changed = self.changed.notified();
            if self.state.lock().unwrap().index > index {
                return;
            }
            changed.await;
        }
    }
}

impl Store for MemoryConsul {
    const NAME: &'static str = "consul";

    async fn call(&self, call: Call, timeout: Duration) -> Result<Answer, Failure> {
        let requested_at = Instant::now();
        if let Call::Watch { index } | Call::WatchThroughLeader { index } = call {
            let wait = Duration::from_secs(10).min(timeout);
            let _ = tokio::time::timeout(wait, self.wait_for_change(index)).await;
        }
        tokio::time::sleep(LATENCY).await;
        if self.state.lock().unwrap().silent {
            std::future::pending::<()>().await;
        }
        let mut state = self.state.lock().unwrap();
        let before = state.index;
        if call == Call::Read {
            state.last_read_at = Some(requested_at);
        }
        let answer = state.answer(call);
        let changed = state.index > before;
        drop(state);
        if changed {
            self.changed.notify_waiters();
        }
        answer
    }
}

impl State {
    fn answer(&mut self, call: Call) -> Result<Answer, Failure> {
        match call {
            Call::CreateSession { name, .. } => {
                self.index += 1;
                let id = SessionId::new(format!("session-{}", self.index));
                self.sessions.insert(id.clone(), name);
                Ok(Answer::Created(id))
            }
            Call::FindSession { name, .. } => {
                let found = self.sessions.iter().find(|(_, known)| **known == name);
                Ok(Answer::Found(found.map(|(id, _)| id.clone())))
            }
            Call::RenewSession(id) => match self.sessions.contains_key(&id) {
                true => Ok(Answer::Done),
                false => Err(failure(FailureKind::SessionGone)),
            },
            Call::DestroySession(id) => {
                self.sessions.remove(&id);
                Ok(Answer::Done)
            }
            Call::SessionLockDelay(_) => Ok(Answer::LockDelay(None)),
            Call::Read | Call::Watch { .. } | Call::WatchThroughLeader { .. } => {
                let read = KeyRead {
                    index: self.index,
                    entry: self.entry.clone(),
                };
                Ok(Answer::Lock(read.lock("key")))
            }
            Call::Change(Change::MarkAbandoned { .. }) => {
                if self.entry.is_some() {
                    return Err(failure(FailureKind::Changed));
                }
                self.put(Some(b"(vacant)".to_vec()), None);
                Ok(Answer::Done)
            }
            Call::Change(Change::Acquire {
                session,
                index,
                voters: _,
            }) => {
                if self
                    .entry
                    .as_ref()
                    .is_none_or(|entry| entry.modify_index != index)
                {
                    return Err(failure(FailureKind::Changed));
                }
                if self
                    .delayed_until
                    .is_some_and(|until| Instant::now() < until)
                {
                    return Err(failure(FailureKind::LockDelayed));
                }
                let value = self.sessions[&session].split('-').next().unwrap();
                self.put(Some(value.as_bytes().to_vec()), Some(session));
                Ok(Answer::Done)
            }
            Call::Change(Change::Restore(_)) => unreachable!("nobody writes over the key here"),
            Call::Change(Change::Release { .. }) => {
                self.put(None, None);
                Ok(Answer::Done)
            }
            Call::Change(Change::SetVoters { .. })
            | Call::Change(Change::Free { .. } | Change::TakeOver { .. } | Change::Vacate(_))
            | Call::Change(Change::HandOver { .. })
            | Call::RegisterLivenessCheck { .. }
            | Call::PassLivenessCheck
            | Call::DeregisterLivenessCheck
            | Call::WatchGroup { .. }
            | Call::Change(Change::RegisterCandidate(_) | Change::RegisterDemoted(..))
            | Call::Change(Change::UnregisterCandidate(_))
            | Call::Change(Change::RegisterMember | Change::UnregisterMember { .. })
            | Call::Change(Change::RecordPausedLeader { .. })
            | Call::Change(Change::DropSwitchover { .. })
            | Call::Depose(_)
            | Call::Change(Change::DetachSession { .. }) => Err(failure(FailureKind::Denied)),
        }
    }

    fn put(&mut self, value: Option<Vec<u8>>, session: Option<SessionId>) {
        self.index += 1;
        self.entry = Some(Entry {
            value,
            flags: LOCK_FLAG,
            session,
            create_index: 1,
            modify_index: self.index,
        });
    }
}

fn failure(kind: FailureKind) -> Failure {
    Failure::new(kind, format!("{kind:?}"))
}

/// An in-memory kernel with one interface, which is up and can hold one VIP.
#[derive(Clone, Default)]
pub(crate) struct MemoryKernel(Arc<Mutex<(bool, Vec<String>)>>);

impl MemoryKernel {
    pub(crate) fn is_up(&self) -> bool {
        self.0.lock().unwrap().0
    }

    pub(crate) fn steps(&self) -> Vec<String> {
        self.0.lock().unwrap().1.clone()
    }
}

impl Kernel for MemoryKernel {
    async fn observe(&mut self) -> Result<Observed, String> {
        let link = Some(ObservedLink {
            up: true,
            mac: None,
            moves: 0,
        });
        let vips = self.is_up().then_some(ObservedVip {
            prefix: 32,
            ours: true,
            state: VipState::Usable,
        });
        Ok(Observed {
            link,
            vips: vips.into_iter().collect(),
            prefix: 32,
            ..Observed::default()
        })
    }

    fn own_address(&self) -> OwnAddress {
        OwnAddress::default()
    }

    async fn apply(&mut self, step: Step) -> Result<(), String> {
        let mut state = self.0.lock().unwrap();
        match step {
            Step::Add { .. } | Step::Refresh { .. } => state.0 = true,
            Step::Remove { .. } => state.0 = false,
            Step::Announce | Step::Probe => {}
        }
        state.1.push(format!("{step:?}"));
        Ok(())
    }

    async fn changed(&mut self) {
        std::future::pending().await
    }
}

/// A `Peers` test double for a network with no other hosts.
#[derive(Default)]
pub(crate) struct Nobody {
    /// The time until which the simulated peer socket claims to be answering a leader's heartbeats
    /// on the group's behalf.
    pub(crate) vouches_until: Option<Instant>,
}

impl Peers for Nobody {
    fn revoke_delegation(&mut self) -> bool {
        self.vouches_until.is_some_and(|end| Instant::now() <= end)
    }

    fn vouch(&mut self, _: std::net::SocketAddr, _: u64) {}

    fn send(&mut self, _: &Contact, _: &Datagram) {}

    async fn next_update(&mut self, _: Option<SessionId>) -> PeerUpdate {
        pending().await
    }

    fn unheard(&mut self, _: &SessionId) -> Option<Received> {
        None
    }

    fn delegate_vouching(&mut self) {}

    fn vouched_at(&self) -> Option<Timestamp> {
        None
    }

    fn announce_stop(&mut self) {}

    fn reports_silence_of(&self, _: &SessionId) -> bool {
        false
    }

    fn has_listened_since(&self, _: Timestamp) -> bool {
        false
    }

    fn follow_address(&mut self, _: Option<&SessionId>) {}

    fn is_isolated(&self) -> bool {
        false
    }

    fn has_lost_address(&self) -> bool {
        false
    }

    fn misses_address(&self) -> bool {
        false
    }

    fn set_rank(&mut self, _: u32, _: u32) {}

    fn probe_neighbours(
        &self,
        _: Option<IpAddr>,
        _: Duration,
    ) -> impl Future<Output = Option<Neighbours>> + Send + 'static {
        ready(None)
    }
}
