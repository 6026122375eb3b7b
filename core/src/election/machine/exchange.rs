//! Pure: the events that go into the election state machine, and the actions that come out of it.

use alloc::string::String;
use alloc::vec::Vec;
use core::net::{IpAddr, SocketAddr};
use core::time::Duration;

use super::host::vip_manager::VipManagerState;
use super::probes::new_addresses::ProbeReply;
use crate::election::call::{Answer, Call, Failure, OpId};
use crate::election::candidate::Contact;
use crate::election::health::Health;
use crate::election::hook::{ConfiguredHooks, Hook};
use crate::election::peer::{Datagram, Neighbours, Reachability, VoterAnswer};
use crate::election::session::SessionId;
use crate::election::session_record::SessionRecord;
use crate::election::status::Occupant;
use crate::election::target::VipReport;
use crate::election::time::Timestamp;

/// An input of the election state machine.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(
    clippy::large_enum_variant,
    reason = "an event is handled at once, and never stored"
)]
pub enum Event {
    /// The instant of [`Machine::deadline`](super::Machine::deadline) has come.
    DeadlineReached,
    /// A store request has succeeded or failed.
    Completed {
        /// The id from [`Action::Call`].
        op: OpId,
        /// The store's response, or the failure.
        result: Result<Answer, Failure>,
    },
    /// The VIP task has reported the VIP's state in the kernel.
    Vip(VipReport),
    /// The result of `Action::Remember`, which saves the state of this process's session to a file
    /// for the next process.
    Remembered {
        /// The id from [`Action::Remember`].
        op: OpId,
        /// Whether the next process is safe from reading an outdated session record. `true` if the
        /// new record was written, or if at least the old file was removed.
        kept: bool,
    },
    /// A datagram with a valid signature has arrived from another host.
    Received {
        /// When the datagram arrived. This may be later than the `now` that the caller passes for
        /// this step.
        at: Timestamp,
        /// The datagram's source address. It may differ from the address that the sender has
        /// published in the store.
        from: SocketAddr,
        /// The datagram.
        received: Datagram,
    },
    /// Peers have replied to this leader's heartbeats, promising not to take the lock. All queued
    /// replies are batched into one event, because a step per reply would be expensive.
    Vouched(Vec<VoterAnswer>),
    /// The result of [`Action::ProbeNeighbours`].
    Neighbours(Neighbours),
    /// The result of [`Action::Probe`]: the machine that has the VIP, if any. Also reports a
    /// machine that claims the VIP while this host leads as the key's first leader.
    Probed(Option<Occupant>),
    /// The replies to [`Action::ProbeNewAddresses`].
    NewAddressesProbed(Vec<ProbeReply>),
    /// The result of [`Action::ProbeForHolder`].
    HolderAnswer {
        /// When the probe was sent.
        requested_at: Timestamp,
        /// The machine that has one of the VIPs. `None` if no machine replied, or if the probe
        /// could not be sent.
        found: Option<Occupant>,
    },
    /// The result of [`Action::CheckAddress`].
    AddressChecked {
        /// How long vip-manager may need to remove the VIP. `None` if the VIP is not on this host.
        stays_for: Option<Duration>,
        /// Whether the VIP was actually seen on this host, where it would conflict with the next
        /// leader's copy. A copy on `lo` or on a dummy interface does not count. Always `false` if
        /// the config file names no VIP, if vip-manager moves the VIP through Hetzner's API, or if
        /// the group evidently does not use vip-manager.
        is_seen: bool,
    },
    /// The result of this standby's probes of the leader's VIP.
    Reachability {
        /// The session of the leader whose VIP was probed.
        leader: SessionId,
        /// Whether the VIP replies. `None` if this host cannot tell.
        found: Option<Reachability>,
        /// Whether this standby seems cut off: neither the leader's VIP nor any other machine
        /// replies. It then withdraws its candidacy, and lets other hosts take a free lock first.
        /// It still answers the leader's heartbeats.
        is_isolated: bool,
        /// Whether the last probe got a reply from another machine, but none from the VIP. The
        /// standby then asks the leader to check its own network port. If `found` also reports the
        /// VIP as unreachable, the standby considers that port dead.
        is_missed: bool,
        /// Whether the VIP is [lost](crate::vip::leader_watch::LeaderWatch::is_lost).
        is_lost: bool,
    },
    /// This host now receives datagrams at another UDP address, or at none.
    Moved(Option<Contact>),
    /// This host's health has changed.
    Health(Health),
    /// The state of this host's vip-manager has changed.
    VipManager(VipManagerState),
    /// The command of [`Action::RunHook`] has exited, has timed out, or was killed.
    HookEnded {
        /// The id from [`Action::RunHook`].
        op: OpId,
        /// Why the hook has failed, as a phrase for the operator, such as "exit status 1".
        result: Result<(), String>,
    },
    /// The process is about to shut down, and [`Event::Stop`] will follow. The host stops being a
    /// candidate now, but keeps answering heartbeats, because the leader's lease may depend on its
    /// replies.
    Withdraw,
    /// The machine must give up the VIP, the lock and the session, and then stop.
    Stop,
    /// It is this group's turn to give up its lock, if it still wants to. In a process with many
    /// groups, they take turns, so that they do not all hand over at once.
    Permit,
}

/// A fact that the driver reports with [`Machine::observe`](super::Machine::observe) before a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Observation {
    /// Whether nftables can drop the VIP's packets when a lease ends. This is assumed to be `false`
    /// until it is first reported.
    Fence { works: bool },
    /// The fence has muted the VIP that the previous process left, so that process's lease has
    /// ended. This matters only while the desired state of the VIP is `Kept`.
    VipMuted,
    /// The process's shared UDP socket has answered heartbeats for this group, promising the leader
    /// not to take the lock. The last such promise was made at or before `at`.
    Vouched { at: Timestamp },
    /// The process has been listening for heartbeats without interruption, from the previous call
    /// of `Machine::step` up to `until`.
    ///
    /// Without this report, a long gap between two calls looks as if the process had been frozen.
    /// The state machine would then ignore the heartbeats that were missing during that gap.
    Listened { until: Timestamp },
    /// The group's hooks, which a reload can change. A new hook first runs at the next change of
    /// this host's role.
    Hooks(ConfiguredHooks),
}

/// Something that the driver must do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Send this request to the store at once, and report its result with [`Event::Completed`]
    /// before `timeout` is over.
    Call {
        /// The ID of this request. Pass it back in `Event::Completed`.
        op: OpId,
        /// The request.
        call: Call,
        /// The timeout of the whole request.
        timeout: Duration,
    },
    /// Write this session record to disk for the next process, in order with the store requests,
    /// and report the result with [`Event::Remembered`].
    Remember {
        /// The ID of this write. Pass it back in `Event::Remembered`.
        op: OpId,
        /// The session record, which replaces the previous one.
        record: SessionRecord,
    },
    /// Send this datagram to another host, at once and without waiting for anything.
    Send {
        /// Where the other host receives datagrams.
        contact: Contact,
        /// The datagram.
        datagram: Datagram,
    },
    /// Reply to a leader's heartbeat with the promise not to take the lock. Send the reply at once,
    /// without waiting for anything.
    Vouch {
        /// Where the leader's heartbeat came from.
        to: SocketAddr,
        /// The ID of the vouch request in that heartbeat.
        vouch_request: u64,
    },
    /// Probe the neighbours on the VIP's network, to find out whether this host is cut off. If
    /// there is any machine to probe, report the result with [`Event::Neighbours`].
    ProbeNeighbours {
        /// The IP address of the leader's host, if known. If this host is the leader, the address
        /// of a standby.
        leader: Option<IpAddr>,
        /// How long to wait for replies.
        within: Duration,
    },
    /// Probe whether another machine has one of the VIPs, and report the result with
    /// [`Event::Probed`].
    Probe {
        /// Whether the group's first election is waiting for this probe. Probes that are not urgent
        /// may be repeated for days, so their rate must be low.
        is_urgent: bool,
    },
    /// Probe VIPs that are new to the group, and report the replies with
    /// [`Event::NewAddressesProbed`]. Replaces an earlier probe of this kind.
    ProbeNewAddresses {
        /// The VIPs.
        addresses: Vec<IpAddr>,
        /// Whether clients may be waiting for the result. That is so if this single probe, when
        /// unanswered, is enough for the VIP to be added.
        is_urgent: bool,
    },
    /// Probe whether another host's kernel still answers for one of the VIPs, and report the result
    /// with [`Event::HolderAnswer`]. Replaces an earlier probe of this kind.
    ProbeForHolder {
        /// The IP addresses of the group's hosts. Only a reply from a machine that also has one of
        /// them is reported. With `None`, a reply from any machine is.
        hosts: Option<Vec<IpAddr>>,
        /// The machine that replied to the previous probe.
        last: Option<Occupant>,
    },
    /// Check whether vip-manager still has the VIP on this host, and report the result with
    /// [`Event::AddressChecked`].
    CheckAddress,
    /// Start this hook at once, and kill it after `hook-timeout`. However it ends, report that with
    /// [`Event::HookEnded`]. The leader has no VIP until then, and starts no other hook.
    RunHook {
        /// The ID of this run. Pass it back in `Event::HookEnded`.
        op: OpId,
        /// The hook.
        hook: Hook,
    },
    /// Kill the running hook and its child processes at once. Its end must still be reported with
    /// [`Event::HookEnded`].
    KillHook,
}

/// Why [`Machine::step`](super::Machine::step) must be called at a deadline. In a trace, this shows
/// which timer is stuck.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DeadlineReason {
    /// The lease ends.
    LeaseEnd,
    /// The leader's next confirmation of the lock is due.
    Confirm,
    /// The session must be renewed.
    Renew,
    /// The pause before a retry is over.
    Retry,
    /// The wait for an abandoned lock is over.
    WaitedOut,
    /// A better candidate has been available for long enough to replace this leader.
    Preempt,
    /// The next heartbeat to the other hosts is due.
    Heartbeat,
    /// The leader's heartbeats have been missing for so long that this standby must act.
    Silence,
    /// This host must probe its neighbours to find out whether it is cut off.
    CutOff,
    /// This standby must report to the leader again whether it reaches the VIP.
    Reachability,
}
