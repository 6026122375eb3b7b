//! Driver: carries out the actions of one group's machine, and keeps those that are under way.

use std::collections::VecDeque;
use std::future::{Future, ready};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};
use futures_util::stream::FuturesUnordered;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};
use tracing::trace;
use vip_core::election::call::{Answer, Call, Failure, FailureKind, OpId};
use vip_core::election::machine::new_addresses::{NewAddressCheck, NewAddresses, ProbeReply};
use vip_core::election::machine::{Action, Event, Machine};
use vip_core::election::note::SessionRecord;
use vip_core::election::peer::Neighbours;
use vip_core::election::status::Occupant;
use vip_store::Store;

use super::journal;
use crate::peers::Peers;
use crate::status::counters::Timed;
use crate::status::snapshot::Snapshot;

/// How long a request waits until a note has been written. That takes microseconds, except when the
/// disk hangs.
///
/// Only two kinds of requests wait for a note: those that it is about. Proofs of the lease,
/// heartbeats and the address never do.
///
/// - A *release* is sent only after the machine knows that the note which marks the session as
///   spent has been kept. Otherwise, the next process might lead with a session whose release is
///   still under way. A note that is late counts as not kept, and then no release is sent at all.
///   Instead, the session is destroyed, and every host waits out the lock-delay. The late note is
///   still written, and it is true.
/// - A session is *created* after its name has been written, or after this time. The next process
///   uses the name to find the session. Without the name, the session only ends with its TTL. That
///   costs time, and nothing else.
const NOTE_TIMEOUT: Duration = Duration::from_secs(2);

/// Keeps the notes of one group for the next process.
pub trait SessionRecorder: Send {
    /// Replaces the last note. Notes are written in the order of the calls, even if the returned
    /// future is dropped. Returns whether the next process will find this note, or at least no
    /// earlier one; and what went wrong, if anything did.
    fn remember(
        &mut self,
        note: SessionRecord,
    ) -> impl Future<Output = (bool, Option<String>)> + Send + 'static;
}

/// Tells whether somebody else has put the addresses of one group on a machine.
pub trait Probes: Send {
    /// Carries out [`Action::Probe`].
    fn occupant(&self, is_urgent: bool) -> BoxFuture<'static, Option<Occupant>>;

    /// Returns how a VIP that is new to the group is found free.
    fn new_address_check(&self) -> NewAddressCheck;

    /// Probes these VIPs, and returns one reply for each VIP that another machine uses.
    fn probe(&self, addresses: &[IpAddr], is_urgent: bool) -> BoxFuture<'static, Vec<ProbeReply>>;

    /// Carries out [`Action::AskForHolder`]. `met` is [`Machine::hosts_beside_duplicates`].
    fn old_holder(
        &self,
        hosts: Option<Vec<IpAddr>>,
        met: Option<Vec<IpAddr>>,
        last: Option<Occupant>,
    ) -> BoxFuture<'static, Event>;

    /// Carries out [`Action::LookForAddress`]. Returns the fields of [`Event::Looked`].
    fn look_for_address(&self) -> (Option<Duration>, bool);

    /// Returns the machines that claim an address from now on. Nobody answers them for as long as the receiver lives.
    fn claims(&self) -> Option<mpsc::Receiver<Occupant>>;

    /// Takes the addresses that the group has removed, if they are known, and those that are new to it.
    fn note_marks(&self, removed: Option<&[IpAddr]>, new: &NewAddresses);

    /// Takes what the other hosts have written about the network, for later questions.
    fn hear_reports(&self, snapshot: &Snapshot);
}

/// The id of a call that needed no request, and its result.
type KnownResult = (OpId, Result<Answer, Failure>);

/// The id of a request that has ended, how long it took if that is measured, and its result.
type Completed = (OpId, Option<(Timed, Duration)>, Result<Answer, Failure>);

/// Whether the next process will find a note, and what went wrong; see [`SessionRecorder::remember`].
type Noted = (bool, Option<String>);

/// Carries out the machine's actions.
pub(super) struct ActionRunner<S, M, O> {
    pub(super) group: Box<str>,
    store: Arc<S>,
    memory: M,
    pub(super) peers: O,
    pub(super) calls: FuturesUnordered<BoxFuture<'static, Completed>>,
    /// The results of calls that needed no request.
    pub(super) known: VecDeque<KnownResult>,
    /// The question which machines answer on the network of the address, while it is under way. The
    /// machine asks it to find out whether this host is cut off.
    pub(super) neighbours: Option<BoxFuture<'static, Option<Neighbours>>>,
    pub(super) probes: Option<Box<dyn Probes>>,
    /// The question who has the address, while it is under way.
    pub(super) probe: Option<BoxFuture<'static, Option<Event>>>,
    /// The probe of the VIPs that are new to the group, while it is in flight.
    pub(super) new_address_probe: Option<BoxFuture<'static, Option<Event>>>,
    /// A note that is written before the next request, or when the step ends.
    next_note: Option<(OpId, SessionRecord)>,
    /// The last note, for which the creation of a session waits.
    note: Option<Shared<BoxFuture<'static, Noted>>>,
    /// Notes that are being written.
    pub(super) notes: FuturesUnordered<BoxFuture<'static, (OpId, Noted)>>,
    /// The last error of writing a note, which has been logged already.
    failure: Option<String>,
}

impl<S: Store, M: SessionRecorder, O: Peers> ActionRunner<S, M, O> {
    pub(super) fn new(
        group: &str,
        store: Arc<S>,
        memory: M,
        peers: O,
        probes: Option<Box<dyn Probes>>,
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
            new_address_probe: None,
            next_note: None,
            note: None,
            notes: FuturesUnordered::new(),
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
                    self.write_note();
                    let timed = Timed::of(&call);
                    let call_creates = matches!(call, Call::CreateSession { .. });
                    let answer = ask(Arc::clone(&self.store), call, timeout)
                        .map(move |(took, result)| (op, timed.map(|timed| (timed, took)), result));
                    let note = match call_creates {
                        true => self.note.take(),
                        false => None,
                    };
                    self.calls.push(match note {
                        Some(note) => note.then(|_| answer).boxed(),
                        None => answer.boxed(),
                    });
                }
                Action::Send { contact, datagram } => self.peers.send(&contact, &datagram),
                Action::Vouch { to, question } => self.peers.vouch(to, question),
                Action::AskNeighbours { leader, within } => {
                    let asking = self.peers.ask_neighbours(leader, within);
                    self.neighbours = Some(asking.boxed());
                }
                Action::Probe { is_urgent } => {
                    let asking = self
                        .probes
                        .as_ref()
                        .map(|probes| probes.occupant(is_urgent));
                    self.probe = asking.map(|answer| answer.map(Event::Probed).map(Some).boxed());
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
                Action::AskForHolder { hosts, last } => {
                    let met = machine.hosts_beside_duplicates();
                    let asking = self
                        .probes
                        .as_ref()
                        .map(|probes| probes.old_holder(hosts, met, last));
                    self.probe = asking.map(|answer| answer.map(Some).boxed());
                }
                Action::LookForAddress => {
                    let found = self.probes.as_ref().map(|probes| probes.look_for_address());
                    let (stays_for, is_seen) = found.unwrap_or_default();
                    self.probe = Some(ready(Some(Event::Looked { stays_for, is_seen })).boxed());
                }
                Action::Remember { op, note } => {
                    // If another group had already created the session, its name need not be written.
                    let is_needless =
                        |(_, note): &mut _| matches!(note, SessionRecord::Creating { .. });
                    self.next_note.take_if(is_needless);
                    self.write_note();
                    self.next_note = Some((op, note));
                }
            }
        }
    }

    /// Begins to write the note that has not been written yet, if there is one.
    pub(super) fn write_note(&mut self) {
        let Some((op, note)) = self.next_note.take() else {
            return;
        };
        let writing = timeout(NOTE_TIMEOUT, self.memory.remember(note));
        let late = || (false, Some("its disk stands still".to_owned()));
        let note = writing.map(move |noted| noted.unwrap_or_else(|_| late()));
        let note = note.boxed().shared();
        self.note = Some(note.clone());
        self.notes.push(note.map(move |noted| (op, noted)).boxed());
    }

    pub(super) fn noted(&mut self, failure: Option<String>) {
        if let Some(error) = &failure
            && self.failure != failure
        {
            journal::not_remembered(&self.group, error);
        }
        self.failure = failure;
        if self.notes.is_empty() {
            self.note = None;
        }
    }
}

/// Makes one call. Always returns a result, even if the store does not answer.
fn ask<S: Store>(
    store: Arc<S>,
    call: Call,
    timeout: Duration,
) -> impl Future<Output = (Duration, Result<Answer, Failure>)> + Send {
    let what = call.to_string();
    // The future of an async function would hold its arguments twice. An async block does not.
    async move {
        trace!(what, "asking");
        let asked_at = Instant::now();
        let answer = tokio::time::timeout(timeout, store.call(call, timeout)).await;
        let took = asked_at.elapsed();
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
            "{what}: no answer from {store} within {} ms",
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

/// Waits for the answer to a question. Cancel safe: the question stays under way.
pub(super) async fn next_answer<T>(asking: &mut Option<BoxFuture<'static, Option<T>>>) -> T {
    if let Some(answer) = asking {
        let found = answer.await;
        *asking = None;
        if let Some(found) = found {
            return found;
        }
    }
    std::future::pending().await
}
