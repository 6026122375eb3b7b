//! Confirms to the kernel that a peer is reachable (`MSG_CONFIRM`), as TCP does with each ACK.
//!
//! Otherwise a leader's kernel sends ARP requests for all standbys about twice a minute, and all at
//! once, because their heartbeats are sent together. Such a burst can exceed a switch's ARP
//! inspection limit.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Mutex;

use nix::libc::MSG_CONFIRM;
use nix::sys::socket::MsgFlags;
use vip_base::lock::lock;
use vip_core::election::candidate::GroupRead;

/// The peers for which our next datagram will carry `MSG_CONFIRM`, which tells the kernel that the
/// peer is reachable. A peer is added when it replies to a heartbeat, and removed when we next send
/// to it.
#[derive(Debug, Default)]
pub(super) struct Confirms(Mutex<BTreeSet<IpAddr>>);

impl Confirms {
    pub(super) fn answered(&self, from: IpAddr) {
        let mut hosts = lock(&self.0);
        // Limit the set's size. An entry is removed when we next send to its IP, but a reply may
        // come from an IP that we never send to.
        if hosts.len() > GroupRead::MAX_CANDIDATES {
            hosts.clear();
        }
        hosts.insert(from.to_canonical());
    }

    /// Returns `MSG_CONFIRM` if the host has replied since the last datagram to it. Each reply is
    /// used once, so the kernel resumes ARP or NDP for a host that stops replying.
    pub(super) fn take_flags(&self, to: IpAddr) -> MsgFlags {
        match lock(&self.0).remove(&to.to_canonical()) {
            true => MsgFlags::from_bits_retain(MSG_CONFIRM),
            false => MsgFlags::empty(),
        }
    }
}
