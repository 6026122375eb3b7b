//! Pure: the events of a simulation of several groups.

use std::rc::Rc;

use vip_core::election::call::{Answer, OpId};
use vip_core::election::candidate::Secret;
use vip_core::election::peer::Datagram;
use vip_core::sharing::LocalGroupId;

use super::process::Outcome;
use super::requests::{Request, Watch};

/// What can happen at a certain time.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "most events happen to a process")]
pub(super) enum Event {
    /// A request reaches Consul.
    Arrive(Rc<Request>),
    /// A blocking read reaches Consul.
    Watch(Rc<Watch>),
    /// A blocking read has waited for as long as it may.
    WatchOver(Rc<Watch>),
    /// The TTL of a session may be over.
    Ttl,
    /// Something happens to a process, if the host still runs this process.
    To {
        host: usize,
        process: u64,
        what: ProcessEvent,
    },
    /// A supervisor starts a daemon.
    Start(usize),
    /// A daemon starts and stops groups to match its configuration.
    Reload(usize),
    /// A fault begins.
    Strike(usize),
    /// A fault ends.
    Mend(usize),
    /// All faults have ended.
    Healed,
    /// The simulation checks who leads.
    Look,
}

/// What can happen to a process. If the process is frozen, it happens after the thaw.
#[derive(Clone, Debug)]
#[expect(
    clippy::large_enum_variant,
    reason = "news are frequent, and a box would slow the simulation down"
)]
pub(super) enum ProcessEvent {
    /// A deadline may have come.
    Wake,
    /// An answer arrives, with one result for each part of the request.
    Answer(Rc<Request>, Vec<Outcome>),
    /// A request times out.
    Lost(Rc<Request>),
    /// A datagram from the same group of another host arrives.
    Heard {
        group: usize,
        from: usize,
        datagram: Rc<Datagram>,
    },
    /// Another host vouches for this one's lead of a group, in answer to this question.
    Vouched {
        group: usize,
        by: Secret,
        question: u64,
    },
    /// The answer to a blocking read arrives.
    News(Rc<Watch>, Answer),
    /// A driver stops waiting for the answer to a call.
    TimeOut(LocalGroupId, OpId),
    /// The VIP task reports whether the address is up, for the order with this version.
    Report(LocalGroupId, u64, bool),
    /// A stop may have taken too long: of this group, or with `None` of the whole process.
    TooLong(Option<LocalGroupId>),
}
