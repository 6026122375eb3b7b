//! Pure: a daemon's request to the store, and its conversion to store commands and results.

use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;

use vip_core::election::call::{Answer, Call, Change, Failure, FailureKind, OpId, VotersChange};
use vip_core::election::lock::{LockRead, LockState};
use vip_core::election::session::SessionId;
use vip_core::sharing::{BatchId, LocalGroupId};
use vip_store::Outcome;
use vip_store::access::StoreKind;

use crate::change::Sender;
use crate::group::Seat;
use crate::reads;
use crate::replica::{Command, Replica};
use crate::schedule::{HostPlan, Schedule, TTL};
use crate::store::{Reply, Session};

/// The trigger key of the first group.
pub const KEY: &str = "service/pg/leader";

/// The trigger keys of all groups.
pub const KEYS: [&str; 5] = [KEY, "g1/leader", "g2/leader", "g3/leader", "g4/leader"];

/// The first group's trigger key in the second store, to which hosts are migrated. That store has
/// its own keys and sessions, but is simulated on the first store's servers, and so shares their
/// outages.
pub const MOVED_KEY: &str = "second/pg/leader";

/// The id of the service's health check, to which sessions are bound in addition to `serfHealth`.
pub const CHECK: &str = "pg";

/// The id of the liveness check, a TTL check that each daemon keeps passing while it runs.
pub const LIVE: &str = "service:vip-elector";

/// Consul's own check of every node.
pub const SERF: &str = "serfHealth";

/// A request that a daemon has sent.
#[derive(Debug)]
pub struct Request {
    /// The host that sent the request.
    pub host: usize,
    /// The node that receives the request: the host's Consul agent, or an etcd member.
    pub via: usize,
    /// The etcd leases that a liveness request renews implicitly.
    pub sessions: Vec<SessionId>,
    /// The number of the sending process.
    pub process: u64,
    /// The number of the sending process's secret.
    pub secret: u64,
    /// The configuration of the sending process.
    pub plan: HostPlan,
    /// The part of the process that receives the response.
    pub requester: Requester,
    /// The calls in the request: a single call, or a batch of reads or of changes with one part per
    /// group.
    pub parts: Vec<Part>,
    /// When the request was sent, in true time.
    pub sent: Duration,
    /// When the daemon stops waiting for the answer, in true time.
    pub times_out: Duration,
    /// Whether a timeout event has been scheduled for the request.
    pub timeout_scheduled: Cell<bool>,
    /// Whether the request has been committed, so that committing it again is an unwanted
    /// duplicate.
    pub carried_out: Cell<bool>,
}

/// The part of a process that waits for the response to a request.
#[derive(Clone, Copy, Debug)]
pub enum Requester {
    /// The request batching that the process's groups share.
    Sharing(BatchId),
    /// The driver of a group, for a watch.
    Driver(LocalGroupId, OpId),
}

/// One group's call within a request.
#[derive(Debug)]
pub struct Part {
    /// The calling host and group.
    pub seat: Seat,
    /// The group's trigger key.
    pub key: &'static str,
    /// The call.
    pub call: Call,
    /// The lock index that the caller had last seen when it decided on the change, and since when
    /// it had seen no other lock state.
    pub shown: Option<(u64, Duration)>,
    /// For a request that deposes a silent leader: the send time of the newest heartbeat received
    /// from that leader.
    pub last_heartbeat_sent: Option<Duration>,
}

impl Request {
    /// Returns the request's first call. Any other calls are of the same kind, and are routed the
    /// same way.
    pub fn call(&self) -> &Call {
        &self.parts[0].call
    }

    /// Returns the trigger key of the request's first call.
    pub fn key(&self) -> &'static str {
        self.parts[0].key
    }

    /// Returns a failure of this `kind` for each part of the request.
    pub fn failed(&self, kind: FailureKind) -> Vec<Outcome> {
        vec![Err(failure(kind)); self.parts.len()]
    }
}

/// Returns the name of a host's node in Consul's catalog.
pub fn node(host: usize) -> String {
    format!("node{host}")
}

/// Returns the trigger value of a host.
pub fn value(host: usize) -> String {
    format!("host{host}")
}

/// Returns the store command for one part of a request, or `None` if the call does not go through
/// the raft log. `id` becomes the id of a new session.
pub fn command(schedule: &Schedule, request: &Request, part: &Part, id: u64) -> Option<Command> {
    let (store, plan) = (schedule.store, &request.plan);
    if let Call::CreateSession { name, liveness } = &part.call {
        // On etcd, the session's lease also serves as the liveness check.
        let is_check = *liveness && store == StoreKind::Etcd;
        let session = Session {
            name: name.clone(),
            node: node(request.host),
            ttl: plan.liveness_ttl.filter(|_| is_check).unwrap_or(TTL),
            lock_delay: plan.lease_params().session_lock_delay(),
            checks: bound_to(schedule.session_classes[part.seat.group], *liveness),
            keeps_keys: plan.vouches(),
        };
        return Some(Command::create(store, session, id));
    }
    if let Call::DestroySession(session) | Call::Depose(session) = &part.call {
        return Some(Command::EndSession(session.clone()));
    }
    let Call::Change(change) = &part.call else {
        return None;
    };
    let change = &if plan.ignores_voters {
        without_list(change)
    } else {
        change.clone()
    };
    Some(sender(request).command(store, part.key, change))
}

fn sender(request: &Request) -> Sender {
    let plan = &request.plan;

    Sender {
        value: plan.identity.value(),
        secret: request.secret,
        priority: plan.priority,
        lock_delay: plan.lock_delay,
        contact: plan.contact(request.host, request.secret),
        machine: plan.vouches().then_some(plan.identity.machine),
        witness: plan.witness,
        vips: plan.named_addresses(),
    }
}

/// Returns the change as made by an elector that ignores voters.
fn without_list(change: &Change) -> Change {
    let mut change = change.clone();
    if let Change::MarkAbandoned { voters, .. } | Change::Acquire { voters, .. } = &mut change {
        *voters = VotersChange::Ignored;
    }
    change
}

/// Returns the results of a read or watch, as the sending daemon interprets them. An older elector
/// knows nothing of voters, witnesses or member entries.
pub fn read(store: &Replica, request: &Request) -> Vec<Outcome> {
    let parts = request.parts.iter();
    parts
        .map(|part| Ok(read_part(store, request, part)))
        .collect()
}

fn read_part(store: &Replica, request: &Request, part: &Part) -> Answer {
    let mut answer = reads::answer(store, part.key, &part.call);
    if let Answer::Lock(read) = answer {
        return Answer::Lock(seen_by(&request.plan, read));
    }
    if let Answer::Group(read) = &mut answer
        && request.plan.ignores_voters
    {
        read.voters = None;
        read.witnesses.clear();
        read.members.clear();
    }
    answer
}

/// Returns the lock state as a host with `plan` interprets it. An elector that ignores voters does
/// not recognise a lock whose flags refer to a voter list.
pub fn seen_by(plan: &HostPlan, mut read: LockRead) -> LockRead {
    if plan.ignores_voters {
        match &mut read.state {
            LockState::Held {
                is_marked, list, ..
            } => *is_marked &= list.take().is_none(),
            LockState::Abandoned {
                index,
                list: Some(_),
                ..
            } => {
                read.state = LockState::NotALock {
                    index: *index,
                    found: Arc::default(),
                };
            }
            LockState::Missing
            | LockState::Released { .. }
            | LockState::Abandoned { list: None, .. }
            | LockState::NotALock { .. } => {}
        }
    }
    read
}

fn bound_to(class: u64, liveness: bool) -> Vec<String> {
    let checks = [
        Some(SERF),
        (class == 0).then_some(CHECK),
        liveness.then_some(LIVE),
    ];
    let checks = checks.into_iter().flatten();
    checks.map(str::to_owned).collect()
}

/// Converts the store's reply to `command` into the result that the real client would return.
pub fn answer(request: &Request, part: &Part, command: &Command, reply: Reply) -> Outcome {
    if let Call::Change(change) = &part.call {
        return sender(request).outcome(part.key, change, command, &reply);
    }
    reply.map_err(failure)?;
    Ok(command.created().map_or(Answer::Done, Answer::Created))
}

/// Returns a failure without the store's error message.
pub fn failure(kind: FailureKind) -> Failure {
    Failure::new(kind, String::new())
}
