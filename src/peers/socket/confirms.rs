//! Tells the kernel which hosts are reached, as TCP does with each acknowledgement.
//!
//! Otherwise a leader's kernel asks for all standbys by ARP about twice a minute, and at the same instant, because their
//! heartbeats leave together. A switch with ARP inspection counts these frames.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Mutex;

use nix::libc::MSG_CONFIRM;
use nix::sys::socket::MsgFlags;
use vip_base::lock::lock;
use vip_core::election::candidate::GroupRead;

/// The hosts that have answered a heartbeat since the last datagram to them.
#[derive(Debug, Default)]
pub(super) struct Confirms(Mutex<BTreeSet<IpAddr>>);

impl Confirms {
    pub(super) fn answered(&self, from: IpAddr) {
        let mut hosts = lock(&self.0);
        // An answer may come from an address that nothing is sent to.
        if hosts.len() > GroupRead::MAX_CANDIDATES {
            hosts.clear();
        }
        hosts.insert(from.to_canonical());
    }

    /// Returns the flags for the next datagram to a host. An answer counts once, so a silent host is asked for again.
    pub(super) fn take_flags(&self, to: IpAddr) -> MsgFlags {
        match lock(&self.0).remove(&to.to_canonical()) {
            true => MsgFlags::from_bits_retain(MSG_CONFIRM),
            false => MsgFlags::empty(),
        }
    }
}
