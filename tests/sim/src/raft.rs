//! Pure: the simulated raft cluster. Its servers share one log, and each has applied a prefix of
//! it.
//!
//! A deposed raft leader that has not noticed yet still answers default reads and session renewals
//! from its own memory. It does not answer requests that need a majority: consistent reads and
//! writes.

use std::rc::Rc;
use std::time::Duration;

use vip_store::Outcome;
use vip_store::access::StoreKind;

use crate::clock::Clock;
use crate::replica::{Command, Replica};
use crate::request::Request;
use crate::store::Timers;

/// The number of store servers, regardless of the number of hosts. Server N runs on host N.
pub const SERVERS: usize = 3;

/// The servers, and the log that they have agreed on.
#[derive(Debug)]
pub struct Cluster {
    /// The cluster id. etcd gets a new one if it is restored with a new cluster token.
    pub id: u64,
    /// The cluster id that applies after the next restore.
    pub next_id: u64,
    /// The servers, each with its own part of the log applied.
    pub servers: Vec<Server>,
    /// The commands that a majority has accepted.
    pub log: Vec<Command>,
    /// The newest raft leader, which may have lost its majority.
    pub leader: Option<usize>,
    /// The raft term, which rises with every new leader.
    pub term: u64,
    /// The first raft term after the last data loss or etcd restore. Proposals from earlier terms
    /// are dropped.
    pub first_term: u64,
    /// Whether an election is under way.
    pub electing: bool,
    /// Commands that a leader accepted but could not replicate. They are carried out later, or
    /// never.
    pub unreplicated: Vec<Proposal>,
    /// When the last commit is due. Later commands are not committed before it.
    pub last_commit: Duration,
    /// How many active faults leave etcd without space.
    pub no_space: u32,
}

/// One server.
#[derive(Debug)]
pub struct Server {
    /// The state after all commands that the server has applied.
    pub store: Replica,
    /// The number of log entries that the server has applied.
    pub applied: usize,
    /// The host's clock, by which the server measures lock-delays and TTLs.
    pub clock: Clock,
    /// The timers for session TTLs, which only a leader uses.
    pub timers: Timers,
    /// When the server next checks its TTL timers, if a check is scheduled.
    pub ttl_wake: Option<Duration>,
    /// Until when the server wrongly believes that it is still the raft leader.
    pub believes_until: Duration,
    /// The number of active faults that make the server apply commands late.
    pub lags: u32,
    /// The blocking reads that wait on this server.
    pub watches: Vec<Watch>,
}

/// A blocking read that waits for a change.
#[derive(Clone, Debug)]
pub struct Watch {
    /// The request to answer.
    pub request: Rc<Request>,
    /// The last index that the client has seen.
    pub index: u64,
}

/// A command that has been proposed but not yet committed.
#[derive(Clone, Debug)]
pub struct Proposal {
    /// The server that accepted the command as leader.
    pub server: usize,
    /// The raft term in which the command was proposed.
    pub term: u64,
    /// The command.
    pub command: Command,
    /// The daemon's request that awaits the result, if any.
    pub request: Option<Rc<Request>>,
    /// The results of the earlier parts of `request`.
    pub earlier: Vec<Outcome>,
}

impl Cluster {
    /// Returns a cluster with a leader, and with one server for each of these clocks.
    pub fn new(kind: StoreKind, clocks: &[Clock]) -> Self {
        let servers = clocks
            .iter()
            .map(|clock| Server {
                store: Replica::in_use(kind),
                applied: 0,
                clock: *clock,
                timers: Timers::default(),
                ttl_wake: None,
                believes_until: Duration::ZERO,
                lags: 0,
                watches: Vec::new(),
            })
            .collect();
        Self {
            id: 0,
            next_id: 0,
            servers,
            log: Vec::new(),
            leader: Some(0),
            term: 1,
            first_term: 1,
            electing: false,
            unreplicated: Vec::new(),
            last_commit: Duration::ZERO,
            no_space: 0,
        }
    }

    /// Returns the state after all committed commands.
    pub fn newest(&self) -> &Replica {
        let newest = self.servers.iter().max_by_key(|server| server.applied);
        &newest.unwrap_or(&self.servers[0]).store
    }

    /// Restarts the cluster after a data loss or an etcd restore: all servers apply the whole log,
    /// and pending proposals and watches are dropped.
    pub fn restart_from_log(&mut self, now: Duration) {
        self.first_term = self.term + 1;
        self.unreplicated.clear();
        for server in &mut self.servers {
            server.catch_up(now, &self.log, self.log.len());
            server.believes_until = Duration::ZERO;
            server.watches.clear();
        }
    }
}

impl Server {
    /// Returns what the server's clock reads at true time `now`.
    pub fn clock_reads(&self, now: Duration) -> Duration {
        self.clock.read(now).since_boot()
    }

    /// Applies the log up to `upto`, and returns the reply to the last command.
    pub fn catch_up(
        &mut self,
        now: Duration,
        log: &[Command],
        upto: usize,
    ) -> Option<crate::store::Reply> {
        let mut last = None;
        let at = self.clock_reads(now);
        while self.applied < upto {
            last = Some(self.store.apply(at, &log[self.applied]));
            self.applied += 1;
        }
        last
    }

    /// Restarts the server with an empty memory. It applies the log from its disk again, so that
    /// lock-delays also start again.
    pub fn restart(&mut self, now: Duration, log: &[Command]) {
        let upto = self.applied;
        self.store = Replica::in_use(self.store.kind());
        self.applied = 0;
        self.catch_up(now, log, upto);
        self.timers = Timers::default();
        self.believes_until = Duration::ZERO;
        self.watches.clear();
    }
}
