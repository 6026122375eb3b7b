//! Pure: the events that go into the machine, and the actions that come out of it.

use alloc::vec::Vec;
use core::net::{IpAddr, SocketAddr};
use core::time::Duration;

use super::probes::new_addresses::ProbeReply;
use crate::election::call::{Answer, Call, Failure, OpId};
use crate::election::candidate::Contact;
use crate::election::health::Health;
use crate::election::note::SessionRecord;
use crate::election::peer::{Datagram, Neighbours, Reachability, VoterAnswer};
use crate::election::session::SessionId;
use crate::election::status::Occupant;
use crate::election::target::VipReport;
use crate::election::time::Timestamp;

/// An event for the machine.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(
    clippy::large_enum_variant,
    reason = "an event is handled at once, and never stored"
)]
pub enum Event {
    /// The instant of [`Machine::deadline`](super::Machine::deadline) has come.
    DeadlineReached,
    /// A request was answered, or failed.
    Completed {
        /// The id from [`Action::Call`].
        op: OpId,
        /// The answer, or why there is none.
        result: Result<Answer, Failure>,
    },
    /// The VIP task has reported what the kernel says about the address.
    Vip(VipReport),
    /// A note was written, or could not be written.
    Remembered {
        /// The id from [`Action::Remember`].
        op: OpId,
        /// Whether the next process will find this note, or at least no older one.
        kept: bool,
    },
    /// A datagram with a valid signature has arrived from another host.
    Heard {
        /// When it arrived. That may be after the caller has looked at the clock for this step.
        at: Timestamp,
        /// The address that it came from. The host may have published another one.
        from: SocketAddr,
        /// The datagram.
        said: Datagram,
    },
    /// Hosts have vouched for this one. All answers that wait are one event, because each step looks at all
    /// voters.
    Vouched(Vec<VoterAnswer>),
    /// The answer to [`Action::AskNeighbours`].
    Neighbours(Neighbours),
    /// The answer to [`Action::Probe`], or a claim that a first leader has heard.
    Probed(Option<Occupant>),
    /// The replies to [`Action::ProbeNewAddresses`].
    NewAddressesProbed(Vec<ProbeReply>),
    /// The answer to [`Action::AskForHolder`].
    HolderAnswer {
        /// When the question was sent.
        asked_at: Timestamp,
        /// The machine that has an address. Also `None` if nobody could be asked.
        found: Option<Occupant>,
    },
    /// The answer to [`Action::LookForAddress`].
    Looked {
        /// How long vip-manager may need to take the address off; `None` if it is not on this host.
        stays_for: Option<Duration>,
        /// Whether the VIP was seen where it would conflict with the next leader's. That is never
        /// so if the file names no VIP, with Hetzner, or for a copy on `lo` or a dummy interface.
        is_seen: bool,
    },
    /// Whether the address of another leader answers this host.
    Reachability {
        /// The session of that leader.
        leader: SessionId,
        /// `None` if this host cannot tell.
        found: Option<Reachability>,
        /// Whether neither the leader's VIP nor any other machine answers. This host is then no
        /// candidate, and lets others take a free lock first. It still vouches.
        is_isolated: bool,
        /// Whether the VIP has missed its last probe while another machine answers. That has the leader
        /// check its own port. Together with a finding of silence, it shows that the port is dead.
        is_missed: bool,
    },
    /// From now on, this host receives datagrams at another address, or at none.
    Moved(Option<Contact>),
    /// How fit this host is to lead has changed.
    Health(Health),
    /// [`Event::Stop`] will come soon. Until then this host vouches, but is no candidate.
    Withdraw,
    /// The machine must give everything up and stop.
    Stop,
    /// The machine may give up the lock, if it still wants that.
    Turn,
}

/// A fact that the driver reports with [`Machine::observe`](super::Machine::observe) before a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Observation {
    /// Whether the kernel can mute a VIP. Until the first report, the machine assumes that it cannot.
    Fence { works: bool },
    /// The process's socket has vouched in the name of this group, at the latest at this instant.
    Vouched { at: Timestamp },
    /// The process has received heartbeats all the time since the last step. Only then does the
    /// leader's silence mean anything.
    Listened { until: Timestamp },
}

/// Something that the driver must do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Send this request at once, and report its result with [`Event::Completed`] before `timeout`
    /// is over.
    Call {
        /// The id to report the result with.
        op: OpId,
        /// The request.
        call: Call,
        /// The timeout of the whole request.
        timeout: Duration,
    },
    /// Write this note for the next process, in order with the calls, and report the result with
    /// [`Event::Remembered`].
    Remember {
        /// The id to report the result with.
        op: OpId,
        /// The note. It replaces the previous one.
        note: SessionRecord,
    },
    /// Send this datagram to another host, at once and without waiting for anything.
    Send {
        /// Where the other host receives datagrams.
        contact: Contact,
        /// The datagram.
        datagram: Datagram,
    },
    /// Vouch for the host at this address, at once and without waiting for anything.
    Vouch {
        /// Where the leader's heartbeat came from.
        to: SocketAddr,
        /// The question in that heartbeat.
        question: u64,
    },
    /// Find out whether this host is the one that is cut off. If there is any machine to ask,
    /// report the result with [`Event::Neighbours`].
    AskNeighbours {
        /// The address of the leader's host, if it is known. A leader names a standby.
        leader: Option<IpAddr>,
        /// How long an answer is of use.
        within: Duration,
    },
    /// Ask the network whether another machine has one of the addresses, and report the result with [`Event::Probed`].
    Probe {
        /// Whether the group's start waits for it. The others may go on for days, and must be few.
        is_urgent: bool,
    },
    /// Probe VIPs that are new to the group, and report the replies with [`Event::NewAddressesProbed`].
    /// An earlier probe of this kind is no longer waited for.
    ProbeNewAddresses {
        /// The VIPs.
        addresses: Vec<IpAddr>,
        /// Whether this probe alone can free a VIP, so that clients may be waiting for it.
        is_urgent: bool,
    },
    /// Ask whether the kernel of another host answers for one of the addresses, and report the result with
    /// [`Event::HolderAnswer`]. An earlier question is no longer waited for.
    AskForHolder {
        /// Only a machine that also has one of these addresses counts. With `None`, every machine does.
        hosts: Option<Vec<IpAddr>>,
        /// The machine that has answered the last question.
        last: Option<Occupant>,
    },
    /// Look whether vip-manager has the address on this host, and report the result with [`Event::Looked`].
    LookForAddress,
}

/// Why [`Machine::step`](super::Machine::step) must be called at a deadline. In a trace, this shows
/// which timer is stuck.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DeadlineReason {
    /// The lease ends.
    LeaseEnd,
    /// The lock must be confirmed.
    Confirm,
    /// The session must be renewed.
    Renew,
    /// The pause before a retry is over.
    Retry,
    /// The wait for an abandoned lock is over.
    WaitedOut,
    /// A better candidate has been there for long enough.
    Preempt,
    /// The next heartbeat to the other hosts is due.
    Heartbeat,
    /// The leader has not been heard for so long that this host must do something.
    Silence,
    /// It must be found out whether this host is cut off.
    CutOff,
    /// The leader must be told again whether its address answers.
    Reachability,
}
