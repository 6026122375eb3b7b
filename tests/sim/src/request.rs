//! Pure: a request that a daemon sends to the store, and how the store understands it.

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

/// The trigger key of the first group in the second store. That store has keys and sessions of its own. It runs on the
/// servers of the first one, and so has the same outages.
pub const MOVED_KEY: &str = "second/pg/leader";

/// The check of each host that its sessions are bound to, besides `serfHealth`.
pub const CHECK: &str = "pg";

/// The liveness check: the check of each host's own service, which its daemon passes as long as it
/// lives.
pub const LIVE: &str = "service:vip-elector";

/// Consul's own check of every node.
pub const SERF: &str = "serfHealth";

/// A request that a daemon has sent.
#[derive(Debug)]
pub struct Request {
    /// The host that sent it.
    pub host: usize,
    /// The node that it is sent to: the host's agent, or a member of etcd.
    pub via: usize,
    /// The leases of etcd that the request keeps alive without naming them.
    pub sessions: Vec<SessionId>,
    /// The process of that host that sent it.
    pub process: u64,
    /// The number of its secret.
    pub secret: u64,
    /// The configuration of that process.
    pub plan: HostPlan,
    /// Who gets the answer.
    pub asker: Asker,
    /// What it asks for each group: one call, or several reads, or several changes.
    pub parts: Vec<Part>,
    /// When it was sent, in true time.
    pub sent: Duration,
    /// When the daemon stops waiting for the answer, in true time.
    pub times_out: Duration,
    /// Whether its timeout is scheduled, so that the daemon does not wait for ever.
    pub timeout_scheduled: Cell<bool>,
    /// Whether it has been through the log. If it is carried out once more, it does what nobody
    /// asked for.
    pub carried_out: Cell<bool>,
}

/// Who in a process waits for the answer to a request.
#[derive(Clone, Copy, Debug)]
pub enum Asker {
    /// What the groups share.
    Sharing(BatchId),
    /// The driver of a group, for a watch.
    Driver(LocalGroupId, OpId),
}

/// What a request asks for one group.
#[derive(Debug)]
pub struct Part {
    /// The group, and the host that asks.
    pub seat: Seat,
    /// Its trigger key.
    pub key: &'static str,
    /// The call.
    pub call: Call,
    /// The index of the lock that its process was last shown, and since when it had been shown no other.
    pub shown: Option<(u64, Duration)>,
    /// For a request that ends the session of a silent leader: when the newest heartbeat that has
    /// arrived from this leader was sent.
    pub last_heartbeat_sent: Option<Duration>,
}

impl Request {
    /// Returns the first call. Any others are of its kind, and take its way.
    pub fn call(&self) -> &Call {
        &self.parts[0].call
    }

    /// Returns the trigger key of that call.
    pub fn key(&self) -> &'static str {
        self.parts[0].key
    }

    /// Returns the results if the whole request fails.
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

/// Returns the command for a part of a request, if it goes through the log. `id` makes the name of a session
/// that it creates.
pub fn command(schedule: &Schedule, request: &Request, part: &Part, id: u64) -> Option<Command> {
    let (store, plan) = (schedule.store, &request.plan);
    if let Call::CreateSession { name, liveness } = &part.call {
        // On etcd, the lease is the liveness check.
        let is_check = *liveness && store == StoreKind::Etcd;
        let session = Session {
            name: name.clone(),
            node: node(request.host),
            ttl: plan.liveness_ttl.filter(|_| is_check).unwrap_or(TTL),
            lock_delay: plan.terms().session_lock_delay(),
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

/// Returns the answer to a read or a watch, as the host that has sent it understands it. An earlier
/// version knows neither voters nor witnesses nor members.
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

/// Returns the state of the lock as a host sees it. An elector that ignores voters takes a guarded lock for
/// something else.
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

/// Returns what the client makes of the reply to the command of a request.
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
