//! Pure: the events of a simulation.

use std::net::IpAddr;
use std::rc::Rc;
use std::time::Duration;

use vip_core::election::candidate::Secret;
use vip_core::election::peer::{Datagram, Neighbours};
use vip_core::election::voters::VoterKind;
use vip_core::sharing::LocalGroupId;
use vip_core::vip::duplicates::Reply;
use vip_core::vip::leader_watch::Asked;
use vip_core::vip::others::HolderQuestion;
use vip_store::Outcome;

use crate::group::Seat;
use crate::raft::Proposal;
use crate::request::Request;

/// What can happen at a certain time.
#[derive(Debug)]
pub(super) enum Event {
    /// A request reaches its host's agent.
    Arrive(Rc<Request>),
    /// A command has had the time to reach a majority of the servers, if there is one.
    Commit(Box<Proposal>),
    /// A server learns which commands are committed.
    Apply { server: usize, upto: usize },
    /// A blocking read has waited for as long as it may.
    WatchOver { server: usize, request: Rc<Request> },
    /// An answer reaches its daemon.
    Reply(Rc<Request>, Vec<Outcome>),
    /// A request of a daemon times out.
    Timeout(Rc<Request>),
    /// The TTL of a session may be over.
    Ttl { server: usize },
    /// The servers elect a raft leader.
    Elect,
    /// Gossip has found out whether a node is alive.
    Gossip { node: usize, number: u64 },
    /// An agent reports the state of its checks to the catalog.
    AntiEntropy { node: usize },
    /// The TTL of a liveness check may be over.
    LivenessOver { node: usize, number: u64 },
    /// An agent may deregister a service whose check has been critical for a long time.
    Reap { node: usize, number: u64 },
    /// A datagram reaches a host.
    Hear {
        seat: Seat,
        from: usize,
        secret: u64,
        sent: Duration,
        datagram: Rc<Datagram>,
    },
    /// A host hears that another one vouches for it, in answer to this question.
    Vouched {
        seat: Seat,
        by: Secret,
        question: u64,
        voter: VoterKind,
    },
    /// A daemon learns which neighbours answer on the network of the address.
    Answered {
        seat: Seat,
        id: LocalGroupId,
        found: Neighbours,
    },
    /// A daemon learns which host has answered its question for the holder.
    HolderAnswer {
        seat: Seat,
        asked: Duration,
        question: HolderQuestion,
        replies: Vec<(IpAddr, Reply)>,
    },
    /// A leader asks which of its addresses other machines have.
    Survey {
        seat: Seat,
        id: LocalGroupId,
        number: u64,
        addresses: Vec<IpAddr>,
    },
    /// It learns that. `is_taken` is whether the stranger has answered for the second address, if that was asked for.
    Surveyed {
        seat: Seat,
        id: LocalGroupId,
        number: u64,
        replies: Vec<(IpAddr, Reply)>,
        is_taken: Option<bool>,
    },
    /// A daemon does what it does once a second beside its election.
    Second { seat: Seat, id: LocalGroupId },
    /// A standby learns who has answered for its leader's address.
    LeaderAnswer {
        seat: Seat,
        id: LocalGroupId,
        asked: Box<Asked>,
    },
    /// A daemon learns the health of its host.
    Probe { host: usize, process: u64 },
    /// A driver may have something to do.
    Drive { host: usize, process: u64 },
    /// A VIP task may have something to do.
    Look {
        seat: Seat,
        id: LocalGroupId,
        turn: u64,
    },
    /// A daemon learns that somebody has removed its fence, or can put it back.
    Fence { host: usize, process: u64 },
    /// The lifetime of an address may be over.
    Expire { seat: Seat, token: u64 },
    /// A supervisor starts a daemon.
    Start { host: usize },
    /// A stop may have taken too long.
    TooLong { host: usize, process: u64 },
    /// The daemons ask their agents about the check, and the promises are looked at.
    Poll,
    /// A host that shuts down takes its next step.
    ShutDown { host: usize },
    /// A fault begins.
    Strike(usize),
    /// A fault ends.
    Mend(usize),
    /// All faults have ended.
    Healed,
    /// An operator removes what is not a lock from the trigger key.
    Tidy,
    /// A host that has lost its address for datagrams gets another one.
    AddressBack { host: usize },
    /// A daemon starts and stops groups to match its configuration.
    Reload { host: usize },
    /// The stop of one group may have taken too long.
    GroupTooLong { seat: Seat, id: LocalGroupId },
}
