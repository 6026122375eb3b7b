//! Pure: plans `failover` for one group. Determines whether the group is holding back its VIP
//! because another machine may still have it, and which daemons and VIPs to probe before ending
//! that wait.

use std::fmt;
use std::net::{IpAddr, SocketAddr};

use thiserror::Error;
use vip_core::election::candidate::GroupRead;
use vip_core::election::lock::LockState;
use vip_core::election::machine::new_addresses::is_new;
use vip_core::election::voters::{Host, Voters};
use vip_store::text::shell_word;

use crate::operate::text::{one_line, sentence};
use crate::status::GroupReport;
use crate::status::mistakes::list;
use crate::status::verdict::Kind;
use crate::status::verdict::leader::lost_leader;
use crate::wording;

/// A safety wait that keeps a group from assigning a VIP, because an unreachable leader or another
/// machine may still have it.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Wait {
    /// The store index at which the lock was read as free; `None` if the trigger key did not exist.
    pub(super) index: Option<u64>,
    /// The name of the unreachable leader, if the lock records it.
    pub(super) leader: Option<String>,
    /// The name and UDP address of each host on which the old leader's daemon may still be running.
    pub(super) daemons: Vec<(String, SocketAddr)>,
    pub(super) vips: Vec<VirtualIp>,
    /// Describes the machine that answers for the VIP, if that is what blocks the group's first
    /// election.
    pub(super) occupied: Option<String>,
    /// True if the group is only waiting to add `vips`, which were newly configured and may still
    /// be in use elsewhere, rather than waiting for a lost leader.
    pub(super) is_for_new: bool,
}

/// One of the group's VIPs, with its interface on this host if that is known.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct VirtualIp {
    pub(super) address: IpAddr,
    pub(super) interface: Option<String>,
}

/// A fact that vip-elector cannot verify, such as that the old leader is powered off. The operator
/// confirms it by running `failover --force`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum OperatorClaim {
    /// The machine that answers probes for the VIP does not really use it. Contains the local
    /// daemon's description of that machine.
    Unused(String),
    /// The machine that last had these VIPs has given them up for good, and is not just rebooting.
    /// The string lists the VIPs for display.
    Released(String),
    /// The previous leader is powered off.
    LeaderIsOff {
        leader: Option<String>,
        /// Whether the previous leader's UDP address is known, so that its daemon can be probed.
        can_probe: bool,
    },
}

/// Why `failover` refuses to act on a group.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Error)]
pub(super) enum Refusal {
    #[error(
        "{0} holds the lock. To move the VIP, run `vip-elector switchover`; if {0} is dead, its lock expires automatically"
    )]
    Held(String),
    #[error(
        "the group is paused, and waits for {0}; to let another host lead, run `vip-elector unpause` first"
    )]
    Paused(String),
    #[error("the trigger key is not a lock; run `vip-elector status` for the fix")]
    NotALock,
    #[error(
        "{0} is still the leader, although its session has ended; to move the VIP, stop vip-elector on {0}"
    )]
    SessionlessLeader(String),
    #[error(
        "vip-elector on the previous leader {0} still responds at {1}; stop it, or restore its connection to {store}",
        store = wording::store().title
    )]
    DaemonResponds(String, SocketAddr),
    #[error("{0} is still in use {1}; remove the VIP there, or power that machine off")]
    VipInUse(IpAddr, String),
    #[error("{0}; on that machine, stop vip-elector, remove the VIP, or power off")]
    StillHeld(String),
    #[error("cannot check whether {0} is in use ({1}); run this as root on a standby")]
    CannotProbe(IpAddr, String),
    #[error(
        "cannot check whether the VIP is in use, because this host does not know the VIP; run this as root on a standby"
    )]
    VipUnknown,
    #[error(
        "the trigger key changed while this command ran; check `vip-elector status`, and try again if there is still no leader"
    )]
    Changed,
    #[error(
        "the VIP may belong to another group; to force the failover, rerun with only this group's trigger key"
    )]
    NotNamed,
    /// Contains the trigger key.
    #[error(
        "this host is waiting before it adds a new VIP; to skip the wait, remove the VIP from its old server permanently, then run `vip-elector failover --force {}`",
        shell_word(.0)
    )]
    NewVip(String),
}

/// Returns the takeover delay that `failover` can skip for this group, if there is one. Hosts delay
/// a takeover while another machine may still have the VIP.
///
/// `configured` lists the VIPs in the group's config file. `is_own` tests whether an IP address
/// belongs to this host.
pub(super) fn wait(
    lock: &LockState,
    voters: Option<&Voters>,
    daemon: Option<&GroupReport>,
    configured: &[IpAddr],
    is_own: impl Fn(IpAddr) -> bool,
) -> Result<Option<Wait>, Refusal> {
    let is_guarded = match lock {
        LockState::Held { value, .. } => return Err(Refusal::Held(one_line(value))),
        LockState::NotALock { .. } => return Err(Refusal::NotALock),
        LockState::Released { .. } => false,
        // The lock is free, but the standbys still wait if the old leader had voters (peers that
        // extend its lease), because it may still have the VIP.
        //
        // The voters are listed in their own key, which the lock normally refers to. That key
        // counts even without the reference, because the daemons would restore the reference.
        LockState::Abandoned { .. } | LockState::Missing => {
            lock.list().is_some() || voters.is_some()
        }
    };
    if let Some(occupied) = daemon
        .and_then(|daemon| daemon.occupied.as_ref())
        .filter(|_| !is_guarded)
    {
        // The group's first election is blocked because another machine answers for the VIP, and
        // the operator wants to override that. Leave `vips` and `daemons` empty, so that they are
        // not probed. The same machine would answer again, which makes the command refuse to
        // proceed. With proxy ARP, that could go on forever.
        return Ok(Some(Wait {
            index: lock.index(),
            occupied: Some(sentence(occupied)),
            ..Wait::default()
        }));
    }
    if let Some(holder) = daemon.and_then(|daemon| daemon.old_holder.as_ref()) {
        return Err(Refusal::StillHeld(sentence(holder)));
    }
    let leader = lost_leader(lock);
    let followed = daemon.and_then(|daemon| daemon.leader.as_deref());
    if let Some(leader) = leader.filter(|_| leader == followed) {
        return Err(Refusal::SessionlessLeader(one_line(leader)));
    }
    // Ask the local daemon whether it is delaying a takeover because a vanished leader may still
    // have the VIP. The lock alone may not show this: a store restored from a backup has no record
    // of that leader.
    let waiting = daemon.filter(|daemon| daemon.unlisted_wait_left_ms.is_some());
    let leads_soon = daemon.is_some_and(|daemon| daemon.lock_delay_left_ms.is_some());
    if waiting.is_none() && (leads_soon || !is_guarded) {
        return Ok(None);
    }
    let vips = vips(daemon, configured);
    if vips.is_empty() {
        return Err(Refusal::VipUnknown);
    }
    let mut processes = processes(voters.map_or(&[], |voters| &voters.hosts), leader);
    // Do not probe the local daemon as a possible old leader while it is itself waiting to take
    // over. If it answered, the command would refuse to proceed.
    //
    // This host can appear to be the old leader after the store is restored from a backup: the
    // backup names it as leader, although another host has led since.
    processes
        .retain(|(host, at)| !waiting.is_some_and(|own| own.value == *host && is_own(at.ip())));
    Ok(Some(Wait {
        index: lock.index(),
        leader: leader.map(one_line),
        daemons: processes,
        vips,
        ..Wait::default()
    }))
}

/// Checks whether the local daemon is holding back newly configured VIPs until it knows that no
/// other machine uses them. If so, returns a `Wait` that lists those VIPs.
pub(super) fn new_vip_wait(read: &GroupRead, daemon: &GroupReport) -> Option<Wait> {
    let mut reasons = daemon.host_report.iter().flat_map(|report| &report.reasons);
    reasons.find(|reason| reason.is(Kind::NewAddress))?;
    let mut vips = Vec::from_iter(daemon.addresses.iter().map(|vip| VirtualIp {
        address: vip.address,
        interface: Some(vip.interface.clone()),
    }));
    vips.retain(|vip| is_new(read, vip.address));
    (!vips.is_empty()).then_some(Wait {
        vips,
        is_for_new: true,
        ..Wait::default()
    })
}

impl Wait {
    /// Returns the statement that the operator must confirm to force a takeover, for example that
    /// the old leader is powered off.
    pub(super) fn claim(&self) -> OperatorClaim {
        match &self.occupied {
            Some(occupied) => OperatorClaim::Unused(occupied.clone()),
            None if self.is_for_new => OperatorClaim::Released(list(&Vec::from_iter(
                self.vips.iter().map(|vip| vip.address),
            ))),
            None => OperatorClaim::LeaderIsOff {
                leader: self.leader.clone(),
                can_probe: !self.daemons.is_empty(),
            },
        }
    }
}

impl fmt::Display for OperatorClaim {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unused(occupied) => write!(
                f,
                "{occupied}; with --force you confirm that the machine with that MAC does not use the VIP. If it does, two hosts will have the VIP"
            ),
            Self::Released(addresses) => write!(
                f,
                "with --force you confirm that no other server will use {addresses} again. If the old server is only rebooting, two machines will have the VIP"
            ),
            Self::LeaderIsOff { leader, can_probe } => {
                let name = leader.as_ref().map(|name| format!(" ({name})"));
                let unasked = match can_probe {
                    true => "",
                    false => {
                        ". The previous leader's own IP address is unknown, so this command can only probe the VIP"
                    }
                };
                write!(
                    f,
                    "with --force you confirm that the previous leader{} is powered off. If it is only unreachable, two hosts will have the VIP for up to 10 minutes{unasked}",
                    name.unwrap_or_default()
                )
            }
        }
    }
}

/// Returns the names and UDP addresses of the daemons that may be the old leader. That is just
/// `leader` if it is found in `hosts`, and otherwise every host.
fn processes(hosts: &[Host], leader: Option<&str>) -> Vec<(String, SocketAddr)> {
    let named = hosts
        .iter()
        .find(|host| Some(host.value.as_str()) == leader);
    let selected = named.map_or(hosts, std::slice::from_ref).iter();
    selected
        .filter_map(|host| Some((one_line(&host.value), host.address?)))
        .filter(|(_, address)| !address.ip().is_unspecified())
        .collect()
}

fn vips(daemon: Option<&GroupReport>, configured: &[IpAddr]) -> Vec<VirtualIp> {
    let mut vips = Vec::new();
    if let Some(daemon) = daemon {
        vips.extend(daemon.addresses.iter().map(|one| VirtualIp {
            address: one.address,
            // Use the configured interface only on a candidate. On a witness, an interface of that
            // name may be on an unrelated network.
            interface: daemon.candidate.then(|| one.interface.clone()),
        }));
    }
    for &address in configured {
        if !vips.iter().any(|vip| vip.address == address) {
            vips.push(VirtualIp {
                address,
                interface: None,
            });
        }
    }
    vips
}
