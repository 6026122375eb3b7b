//! Driver: performs the actions of one group's state machine, and tracks those that are in flight.

use std::collections::VecDeque;
use std::future::{Future, ready};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};
use futures_util::stream::{BoxStream, FuturesUnordered};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, timeout};
use tracing::trace;
use vip_core::election::call::{Answer, Call, Failure, FailureKind, OpId};
use vip_core::election::machine::new_addresses::{NewAddressCheck, NewAddresses, ProbeReply};
use vip_core::election::machine::{Action, Event, Machine, VipManagerState};
use vip_core::election::peer::Neighbours;
use vip_core::election::session_record::SessionRecord;
use vip_core::election::status::Occupant;
use vip_store::Store;

use super::transition_log;
use crate::hooks::before::BeforeHooks;
use crate::peers::Peers;
use crate::status::counters::Timed;
use crate::status::snapshot::Snapshot;

/// How long a store request waits for the session record to be written to disk. That record tells
/// the next process which session this one used. The write takes microseconds, unless the disk
/// hangs.
///
/// Only two kinds of request wait for the record. Confirmations of the lease, heartbeats and
/// changes of the VIP never do.
///
/// - A *release* of the lock is sent only after the record says that the session must never lead
///   again. Otherwise the next process might lead with a session whose release is still in flight.
///   A write that times out is treated as failed, and no release is sent. The session is destroyed
///   instead, and every host waits out the lock-delay. The record may still be written later, which
///   is harmless.
/// - A session is *created* once its name has been recorded, or after this timeout. The next
///   process uses the name to find the session. Without the name, the session may last until its
///   TTL expires, which only costs time.
const RECORD_TIMEOUT: Duration = Duration::from_secs(2);

/// Saves one group's session record, so that the next process on this host can find the session.
pub trait SessionRecorder: Send {
    /// Replaces the saved session record. Records are written in the order of the calls, even if
    /// the returned future is dropped.
    ///
    /// The future returns a flag and, if anything failed, an error message. The flag is true if the
    /// old record is gone, so that the next process will find either the new record or none.
    fn remember(
        &mut self,
        session_record: SessionRecord,
    ) -> impl Future<Output = (bool, Option<String>)> + Send + 'static;
}

/// Detects whether another machine or program has one of a group's VIPs.
pub trait Probes: Send {
    /// Performs [`Action::Probe`], and returns the machine that has one of the VIPs, if any.
    fn occupant(&self, is_urgent: bool) -> BoxFuture<'static, Option<Occupant>>;

    /// Returns how this host decides that a VIP which is new to the group is not in use.
    fn new_address_check(&self) -> NewAddressCheck;

    /// Probes these VIPs, and returns one reply for each VIP that another machine uses.
    fn probe(&self, addresses: &[IpAddr], is_urgent: bool) -> BoxFuture<'static, Vec<ProbeReply>>;

    /// Performs [`Action::ProbeForHolder`]: checks before a takeover whether another machine still
    /// answers for one of the VIPs.
    ///
    /// - `hosts` limits the check to the machines with these IP addresses. With `None`, a reply
    ///   from any machine counts.
    /// - `met` lists the IP addresses of all known hosts of the group. If it is set, a machine
    ///   outside that list that has only some of the VIPs does not block the takeover: it is an
    ///   address conflict, not an old leader. See [`Machine::hosts_if_duplicates`].
    /// - `last` is the machine that replied to the previous probe.
    fn old_holder(
        &self,
        hosts: Option<Vec<IpAddr>>,
        met: Option<Vec<IpAddr>>,
        last: Option<Occupant>,
    ) -> BoxFuture<'static, Event>;

    /// Returns whether the fence is dropping the packets of one of the VIPs.
    fn is_vip_muted(&self) -> bool;

    /// Performs [`Action::CheckAddress`]: checks whether vip-manager still has the VIP on this
    /// host.
    ///
    /// Returns how long vip-manager may need to remove the VIP (`None` if it is gone), and the IP
    /// on this host that would cause a split brain with the next leader, if any.
    fn check_local_vip(&self) -> (Option<Duration>, Option<IpAddr>);

    /// Returns the changes of vip-manager's state on this host, or `None` if this daemon manages the
    /// VIP itself.
    fn vip_manager_states(&self) -> Option<BoxStream<'static, VipManagerState>>;

    /// Subscribes to other machines' ARP or NDP claims to the group's VIPs. While the receiver
    /// exists, claims are passed to it instead of being answered with our own announcement.
    fn claims(&self) -> Option<mpsc::Receiver<Occupant>>;

    /// Records the VIPs that have been removed from the group (`None` until they are known), and
    /// the VIPs that are new to it.
    fn record_tombstones(&self, removed: Option<&[IpAddr]>, new: &NewAddresses);

    /// Records what the other hosts have reported about the network, for use in later probes.
    fn record_reports(&self, snapshot: &Snapshot);
}

/// The id and result of a call that was completed without a request to the store.
type KnownResult = (OpId, Result<Answer, Failure>);

/// A completed store request: its id, its duration if this kind of request is measured, and its
/// result.
type Completed = (OpId, Option<(Timed, Duration)>, Result<Answer, Failure>);

/// The result of writing a session record: whether the old record is safely replaced, and any
/// error. See [`SessionRecorder::remember`].
type RecordResult = (bool, Option<String>);

/// Performs the actions of one group's state machine, and holds the futures of those in flight.
pub(super) struct ActionRunner<S, M, O> {
    pub(super) group: Box<str>,
    store: Arc<S>,
    memory: M,
    pub(super) peers: O,
    pub(super) calls: FuturesUnordered<BoxFuture<'static, Completed>>,
    /// The results of calls that were completed without a request to the store.
    pub(super) known: VecDeque<KnownResult>,
    /// The probe of the other machines on the VIP's network, while it is in flight. Its result
    /// shows whether this host is cut off.
    pub(super) neighbours: Option<BoxFuture<'static, Option<Neighbours>>>,
    pub(super) probes: Option<Box<dyn Probes>>,
    /// The check for another holder of the VIP, while it is in flight.
    pub(super) probe: Option<BoxFuture<'static, Option<Event>>>,
    /// The IP that the last [`Action::CheckAddress`] found on this host, for the log.
    pub(super) conflicting_vip: Option<IpAddr>,
    /// The probe of the VIPs that are new to the group, while it is in flight.
    pub(super) new_address_probe: Option<BoxFuture<'static, Option<Event>>>,
    pub(super) hooks: BeforeHooks,
    /// The group's published state, from which a hook gets its variables.
    snapshot: watch::Receiver<Snapshot>,
    /// The run of `before-leader` or `before-standby`, until its end has been reported.
    pub(super) hook: Option<BoxFuture<'static, Option<Event>>>,
    /// Kills the running hook when it is dropped.
    hook_kill: Option<oneshot::Sender<()>>,
    /// A session record that is still to be written, before the next store request or at the end of
    /// the step.
    next_record: Option<(OpId, SessionRecord)>,
    /// The latest write of a session record. The creation of a session waits for this write.
    session_record: Option<Shared<BoxFuture<'static, RecordResult>>>,
    /// The writes of session records that are in flight.
    pub(super) record_writes: FuturesUnordered<BoxFuture<'static, (OpId, RecordResult)>>,
    /// The error from the last write of a session record, kept so that a repeated error is logged
    /// only once.
    failure: Option<String>,
}

impl<S: Store, M: SessionRecorder, O: Peers> ActionRunner<S, M, O> {
    pub(super) fn new(
        group: &str,
        store: Arc<S>,
        memory: M,
        peers: O,
        probes: Option<Box<dyn Probes>>,
        hooks: BeforeHooks,
        snapshot: watch::Receiver<Snapshot>,
    ) -> Self {
        Self {
            group: group.into(),
            store,
            memory,
            peers,
            calls: FuturesUnordered::new(),
            known: VecDeque::new(),
            neighbours: None,
            probes,
            probe: None,
            conflicting_vip: None,
            new_address_probe: None,
            hooks,
            snapshot,
            hook: None,
            hook_kill: None,
            next_record: None,
            session_record: None,
            record_writes: FuturesUnordered::new(),
            failure: None,
        }
    }

    pub(super) fn carry_out(&mut self, machine: &Machine, actions: Vec<Action>) {
        for action in actions {
            match action {
                Action::Call { op, call, timeout } => {
                    if let Some(result) = self.store.known(&call, timeout) {
                        self.known.push_back((op, result));
                        continue;
                    }
                    self.write_record();
                    let timed = Timed::of(&call);
                    let call_creates = matches!(call, Call::CreateSession { .. });
                    let answer = call_store(Arc::clone(&self.store), call, timeout)
                        .map(move |(took, result)| (op, timed.map(|timed| (timed, took)), result));
                    let session_record = match call_creates {
                        true => self.session_record.take(),
                        false => None,
                    };
                    self.calls.push(match session_record {
                        Some(session_record) => session_record.then(|_| answer).boxed(),
                        None => answer.boxed(),
                    });
                }
                Action::Send { contact, datagram } => self.peers.send(&contact, &datagram),
                Action::Vouch { to, vouch_request } => self.peers.vouch(to, vouch_request),
                Action::ProbeNeighbours { leader, within } => {
                    let pending = self.peers.probe_neighbours(leader, within);
                    self.neighbours = Some(pending.boxed());
                }
                Action::Probe { is_urgent } => {
                    let pending = self
                        .probes
                        .as_ref()
                        .map(|probes| probes.occupant(is_urgent));
                    self.probe = pending.map(|answer| answer.map(Event::Probed).map(Some).boxed());
                }
                Action::ProbeNewAddresses {
                    addresses,
                    is_urgent,
                } => {
                    self.new_address_probe = self.probes.as_ref().map(|probes| {
                        let replies = probes.probe(&addresses, is_urgent);
                        replies.map(Event::NewAddressesProbed).map(Some).boxed()
                    });
                }
                Action::ProbeForHolder { hosts, last } => {
                    let met = machine.hosts_if_duplicates();
                    let pending = self
                        .probes
                        .as_ref()
                        .map(|probes| probes.old_holder(hosts, met, last));
                    self.probe = pending.map(|answer| answer.map(Some).boxed());
                }
                Action::RunHook { op, hook } => {
                    let (kill, killed) = oneshot::channel();
                    let (step_down, group) = (machine.pending_step_down(), self.snapshot.clone());
                    let run = self.hooks.run(hook, step_down, group, killed);
                    let ended = run.map(move |result| Some(Event::HookEnded { op, result }));
                    (self.hook, self.hook_kill) = (Some(ended.boxed()), Some(kill));
                }
                Action::KillHook => self.hook_kill = None,
                Action::CheckAddress => {
                    let found = self.probes.as_ref().map(|probes| probes.check_local_vip());
                    let (stays_for, conflicting_vip) = found.unwrap_or_default();
                    self.conflicting_vip = conflicting_vip;
                    let is_seen = conflicting_vip.is_some();
                    self.probe =
                        Some(ready(Some(Event::AddressChecked { stays_for, is_seen })).boxed());
                }
                Action::Remember {
                    op,
                    record: session_record,
                } => {
                    // If a `Creating` record is still waiting to be written, drop it. It announces
                    // a request to create a session, but this group never sent one: another group
                    // had already created the shared session.
                    let is_needless = |(_, session_record): &mut _| {
                        matches!(session_record, SessionRecord::Creating { .. })
                    };
                    self.next_record.take_if(is_needless);
                    self.write_record();
                    self.next_record = Some((op, session_record));
                }
            }
        }
    }

    /// Starts writing the pending session record, if there is one.
    pub(super) fn write_record(&mut self) {
        let Some((op, session_record)) = self.next_record.take() else {
            return;
        };
        let writing = timeout(RECORD_TIMEOUT, self.memory.remember(session_record));
        let late = || (false, Some("the disk write timed out".to_owned()));
        let session_record = writing.map(move |written| written.unwrap_or_else(|_| late()));
        let session_record = session_record.boxed().shared();
        self.session_record = Some(session_record.clone());
        self.record_writes
            .push(session_record.map(move |written| (op, written)).boxed());
    }

    pub(super) fn record_written(&mut self, failure: Option<String>) {
        if let Some(error) = &failure
            && self.failure != failure
        {
            transition_log::not_remembered(&self.group, error);
        }
        self.failure = failure;
        if self.record_writes.is_empty() {
            self.session_record = None;
        }
    }
}

/// Sends one call to the store, and returns its duration and result. A timeout is returned as a
/// failure.
fn call_store<S: Store>(
    store: Arc<S>,
    call: Call,
    timeout: Duration,
) -> impl Future<Output = (Duration, Result<Answer, Failure>)> + Send {
    let what = call.to_string();
    // Use an async block, because the future of an async function would store the arguments twice.
    async move {
        trace!(what, "asking");
        let sent_at = Instant::now();
        let answer = tokio::time::timeout(timeout, store.call(call, timeout)).await;
        let took = sent_at.elapsed();
        let took_us = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        trace!(what, took_us, "answered");
        let result = answer.unwrap_or_else(|_| Err(unanswered(store.name(), &what, timeout)));
        (took, result)
    }
}

fn unanswered(store: &str, what: &str, timeout: Duration) -> Failure {
    Failure::new(
        FailureKind::Unavailable,
        format!(
            "{what}: no response from {store} within {} ms",
            timeout.as_millis()
        ),
    )
}

pub(super) async fn next_known(known: &mut VecDeque<KnownResult>) -> KnownResult {
    match known.pop_front() {
        Some(known) => known,
        None => std::future::pending().await,
    }
}

/// Waits for the result of the probe or hook in `pending`, or forever if there is none. Cancel
/// safe: the probe or hook keeps running.
pub(super) async fn next_answer<T>(pending: &mut Option<BoxFuture<'static, Option<T>>>) -> T {
    if let Some(answer) = pending {
        let found = answer.await;
        *pending = None;
        if let Some(found) = found {
            return found;
        }
    }
    std::future::pending().await
}
