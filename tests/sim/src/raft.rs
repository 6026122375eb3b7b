//! Pure: the servers of the store. They share one log, and each has applied its own part of it.
//!
//! A deposed leader that does not yet know that it is deposed still gives the answers that a leader
//! gives from its own memory: default reads and renewals. It gives no answer that needs a majority:
//! consistent reads and writes.

use std::rc::Rc;
use std::time::Duration;

use vip_store::Outcome;
use vip_store::access::StoreKind;

use crate::clock::Clock;
use crate::replica::{Command, Replica};
use crate::request::Request;
use crate::store::Timers;

/// The number of servers, whatever the number of hosts. The first hosts have one each.
pub const SERVERS: usize = 3;

/// The servers, and the log that they have agreed on.
#[derive(Debug)]
pub struct Cluster {
    /// Its id. etcd gets another one if it is restored with a new token.
    pub id: u64,
    /// The id that it has after the next restore.
    pub next_id: u64,
    /// The servers, each with its own part of the log applied.
    pub servers: Vec<Server>,
    /// The commands that a majority has accepted.
    pub log: Vec<Command>,
    /// The newest raft leader, which may have lost its majority.
    pub leader: Option<usize>,
    /// The raft term, which rises with every new leader.
    pub term: u64,
    /// The first term after all data was lost. What was proposed before is lost, too.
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
    /// How many commands of the log it has applied.
    pub applied: usize,
    /// The clock of its host, by which it measures lock-delays and TTLs.
    pub clock: Clock,
    /// The timers for session TTLs, which only a leader uses.
    pub timers: Timers,
    /// When it checks the timers next, if that is scheduled.
    pub ttl_wake: Option<Duration>,
    /// Until when it believes that it leads, although another server does.
    pub believes_until: Duration,
    /// How many active faults make it apply commands late.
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

/// A command on its way through the log.
#[derive(Clone, Debug)]
pub struct Proposal {
    /// The server that accepted the command as leader.
    pub server: usize,
    /// The raft term in which it did.
    pub term: u64,
    /// The command.
    pub command: Command,
    /// The request that waits for the result, if there is one.
    pub request: Option<Rc<Request>>,
    /// The results of the parts of that request before the one that this command is for.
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

    /// Lets all servers apply a command after which they all start again, and drops what was under
    /// way between them.
    pub fn begin_anew(&mut self, now: Duration) {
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
