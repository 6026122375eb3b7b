//! Pure: the events of a simulation.

use std::net::IpAddr;
use std::rc::Rc;
use std::time::Duration;

use vip_core::election::candidate::Secret;
use vip_core::election::peer::{Datagram, Neighbours};
use vip_core::election::voters::VoterKind;
use vip_core::sharing::LocalGroupId;
use vip_core::vip::duplicates::Reply;
use vip_core::vip::leader_watch::ProbeRecord;
use vip_core::vip::other_machines::HolderProbeParams;
use vip_store::Outcome;

use crate::group::Seat;
use crate::raft::Proposal;
use crate::request::Request;

/// An event that the simulation can schedule.
#[derive(Debug)]
pub(super) enum Event {
    /// A request reaches the Consul agent or etcd member that it was sent to.
    Arrive(Rc<Request>),
    /// A command has had the time to reach a majority of the servers, if there is one.
    Commit(Box<Proposal>),
    /// A server learns which commands are committed.
    Apply { server: usize, upto: usize },
    /// A blocking read has reached its maximum wait time.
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
    Receive {
        seat: Seat,
        from: usize,
        secret: u64,
        sent: Duration,
        datagram: Rc<Datagram>,
    },
    /// A leader receives a voter's reply to the heartbeat with the vouch request id `request_id`.
    Vouched {
        seat: Seat,
        by: Secret,
        request_id: u64,
        voter: VoterKind,
    },
    /// A daemon learns which neighbours reply on the VIP's network.
    Answered {
        seat: Seat,
        id: LocalGroupId,
        found: Neighbours,
    },
    /// A daemon receives the replies to its probe for the VIP's current holder.
    HolderAnswer {
        seat: Seat,
        asked: Duration,
        params: HolderProbeParams,
        replies: Vec<(IpAddr, Reply)>,
    },
    /// A leader probes whether other machines use any of its VIPs.
    ProbeDuplicates {
        seat: Seat,
        id: LocalGroupId,
        number: u64,
        addresses: Vec<IpAddr>,
    },
    /// A leader receives the replies to its `ProbeDuplicates` probe. `is_taken` is whether an unknown host
    /// replied for the second VIP, if that VIP was probed.
    DuplicatesProbed {
        seat: Seat,
        id: LocalGroupId,
        number: u64,
        replies: Vec<(IpAddr, Reply)>,
        is_taken: Option<bool>,
    },
    /// A daemon runs its once-per-second tasks: probing the leader's VIP, reclaiming the
    /// leadership, and writing VIP records.
    Second { seat: Seat, id: LocalGroupId },
    /// A standby receives the replies to its probe for the leader's VIP.
    LeaderAnswer {
        seat: Seat,
        id: LocalGroupId,
        asked: Box<ProbeRecord>,
    },
    /// A daemon learns the health of its host.
    Probe { host: usize, process: u64 },
    /// A driver may have something to do.
    Drive { host: usize, process: u64 },
    /// A VIP task may have something to do.
    WakeVipTask {
        seat: Seat,
        id: LocalGroupId,
        turn: u64,
    },
    /// A daemon notices that its fence was removed, or retries restoring it.
    Fence { host: usize, process: u64 },
    /// A VIP's lifetime may have expired.
    Expire { seat: Seat, token: u64 },
    /// A supervisor starts a daemon.
    Start { host: usize },
    /// A stop may have taken too long.
    TooLong { host: usize, process: u64 },
    /// The periodic poll: daemons query their health checks, and the manual's guarantees are
    /// checked.
    Poll,
    /// A host that shuts down takes its next step.
    ShutDown { host: usize },
    /// A fault begins.
    Strike(usize),
    /// A fault ends.
    EndFault(usize),
    /// All faults have ended.
    Healed,
    /// An operator deletes trigger keys that contain no valid lock, and cleans up after the faults.
    Tidy,
    /// A host that lost its own IP address for datagrams gets a new one.
    AddressBack { host: usize },
    /// The run of a hook with this number ends, unless it already has.
    HookEnds { seat: Seat, number: u64 },
    /// A daemon starts and stops groups to match its configuration.
    Reload { host: usize },
    /// The stop of one group may have taken too long.
    GroupTooLong { seat: Seat, id: LocalGroupId },
}
