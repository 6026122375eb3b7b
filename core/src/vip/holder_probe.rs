//! Pure: the holder probe, which finds out in a few rounds whether another machine's kernel has one
//! of a group's VIPs.
//!
//! The probe is a ping, because proxies and switches answer ARP and NDP even for machines that are
//! gone. Usually no machine replies, which ends the probe. A machine that does reply counts as a
//! host of the group that still has the VIP only if two more things are true:
//!
//! - It answers ARP or NDP for the VIP. A server behind a load balancer has the VIP too, but
//!   attracts no clients.
//! - It also replies to a ping for a known host's own address, from the same MAC address. That
//!   check needs neither a running daemon on the machine nor a secret.

use alloc::collections::BTreeSet;
use alloc::vec;
use alloc::vec::Vec;
use core::net::IpAddr;

use super::duplicates::{Reply, are_all_held, holders};
use crate::election::status::Occupant;

/// The maximum number of a group's VIPs that are probed at once.
pub const MAX_ADDRESSES: usize = 8;

/// The maximum number of machines whose replies to one probe are recorded.
pub const MAX_MACHINES: usize = 256;

/// The last round in which a probe tries to confirm a ping reply by ARP or NDP. A machine counts as
/// having the VIP only after that confirmation.
///
/// Round 1 only pings, so this allows two attempts. One is not enough, because a frame may be lost
/// or the VIP may be moving between hosts.
const LAST_CHANCE: u32 = 3;

type Mac = [u8; 6];

/// The kind of request that a machine has replied to.
#[derive(Clone, Copy, Debug)]
pub enum ReplyKind {
    /// A ping of the VIP.
    Ping,
    /// An ARP or NDP request in which this host asks who has the VIP.
    Claim,
    /// A ping of a known host's own address.
    AsHost,
}

/// What to send for one VIP in one round of probing, besides the ping that every round sends.
#[derive(Clone, Copy, Debug)]
pub struct RoundRequests {
    /// Whether to send an ARP or NDP request for the VIP.
    pub requests_claim: bool,
    /// Whether to ping the known hosts' own addresses on the VIP's interface.
    pub pings_hosts: bool,
}

/// The state of one holder probe, which searches for other machines that have a group's VIPs.
#[derive(Debug)]
pub struct HolderProbe {
    all: Vec<VipReplies>,
    /// The machine that is blocking this host's takeover, because it answered for a VIP in the
    /// previous probe.
    last: Option<Occupant>,
    rounds: u32,
    is_over: bool,
    /// Whether this probe ended early, without checking which machine answered the ping. That
    /// happens if the machine from the previous probe answers again, and a rate limit forbids
    /// another check. The machine is then assumed to be a host of the group that still has the VIP.
    is_held_back: bool,
}

/// The MAC addresses that have replied for one VIP in any round, by kind of request.
#[derive(Debug)]
struct VipReplies {
    address: IpAddr,
    is_sent: bool,
    by_ping: Vec<Mac>,
    by_claim: Vec<Mac>,
    as_host: Vec<Mac>,
}

impl HolderProbe {
    /// Begins a holder probe of the first [`MAX_ADDRESSES`] VIPs. Other methods refer to a VIP by
    /// its index in `addresses`.
    pub fn new(addresses: impl Iterator<Item = IpAddr>, last: Option<Occupant>) -> Self {
        let all = addresses.take(MAX_ADDRESSES).map(|address| VipReplies {
            address,
            is_sent: false,
            by_ping: Vec::new(),
            by_claim: Vec::new(),
            as_host: Vec::new(),
        });
        Self {
            all: all.collect(),
            last,
            rounds: 0,
            is_over: false,
            is_held_back: false,
        }
    }

    /// Starts the next round of probing, and returns what to send for each VIP besides a ping.
    /// Returns `None` when the probe is finished.
    ///
    /// If the machine that the previous probe found answers the first ping, `may_recheck` is
    /// called. It applies a rate limit: if it returns `false`, the probe ends and reports that
    /// machine again.
    pub fn next_round(&mut self, may_recheck: impl FnOnce() -> bool) -> Option<Vec<RoundRequests>> {
        self.rounds += 1;
        self.is_held_back |= self.rounds == 2 && self.has_last_replied() && !may_recheck();
        if self.is_over || self.is_held_back {
            return None;
        }
        let mut doubtful = self.unconfirmed();
        if self.rounds > 1 && (doubtful.is_empty() || self.rounds > LAST_CHANCE) {
            self.is_over = true;
            doubtful = self.silent_if_only_unknown_hosts()?;
        }
        let requests_for = |vip_replies: &VipReplies| RoundRequests {
            requests_claim: doubtful.contains(&vip_replies.address),
            pings_hosts: !vip_replies.by_ping.is_empty(),
        };
        Some(self.all.iter().map(requests_for).collect())
    }

    /// Records that the ping for the VIP at this index was sent successfully.
    pub fn record_sent(&mut self, number: usize) {
        self.all[number].is_sent = true;
    }

    /// Records that the machine with this MAC address has replied to a request for the VIP at index
    /// `number`.
    pub fn record_reply(&mut self, number: usize, kind: ReplyKind, mac: Mac) {
        let vip_replies = &mut self.all[number];
        let machines = match kind {
            ReplyKind::Ping => &mut vip_replies.by_ping,
            ReplyKind::Claim => &mut vip_replies.by_claim,
            ReplyKind::AsHost => &mut vip_replies.as_host,
        };
        if machines.len() < MAX_MACHINES && !machines.contains(&mac) {
            machines.push(mac);
        }
    }

    /// Returns the result for each VIP whose ping could be sent.
    pub fn replies(&self) -> Vec<(IpAddr, Reply)> {
        if let Some(last) = self.last.filter(|_| self.is_held_back) {
            return vec![(last.address, Reply::Host(last.mac))];
        }
        let is_known = |mac: &Mac| {
            self.all
                .iter()
                .any(|vip_replies| vip_replies.as_host.contains(mac))
        };
        let reply = |vip_replies: &VipReplies| {
            let machines = vip_replies.by_ping.iter().chain(&vip_replies.by_claim);
            let holders = machines.filter(|mac| self.is_holder(mac));
            match holders.max_by_key(|mac| is_known(mac)) {
                Some(mac) if is_known(mac) => Reply::Host(*mac),
                Some(mac) => Reply::UnknownHost(*mac),
                None if vip_replies.by_claim.is_empty() => Reply::Silence,
                None => Reply::Claim,
            }
        };
        let probed = self.all.iter().filter(|vip_replies| vip_replies.is_sent);
        probed
            .map(|vip_replies| (vip_replies.address, reply(vip_replies)))
            .collect()
    }

    fn has_last_replied(&self) -> bool {
        let has = |last: Occupant, vip_replies: &VipReplies| {
            vip_replies.address == last.address && vip_replies.by_ping.contains(&last.mac)
        };
        self.last
            .is_some_and(|last| self.all.iter().any(|vip_replies| has(last, vip_replies)))
    }

    /// Returns whether the machine has answered both a ping and ARP or NDP for the same VIP, which
    /// proves that it has that VIP. For the other VIPs, one reply from this machine is then enough.
    fn is_holder(&self, mac: &Mac) -> bool {
        let mut all = self.all.iter();
        all.any(|vip_replies| {
            vip_replies.by_ping.contains(mac) && vip_replies.by_claim.contains(mac)
        })
    }

    /// Returns the VIPs to query with ARP or NDP in the next round.
    ///
    /// A ping reply alone does not prove that a machine has a VIP. So for each machine that has
    /// answered only pings, one of the VIPs that it answered for is queried.
    fn unconfirmed(&self) -> BTreeSet<IpAddr> {
        let machines = self.all.iter().flat_map(|vip_replies| &vip_replies.by_ping);
        machines
            .filter(|mac| !self.is_holder(mac))
            .filter_map(|mac| {
                self.all
                    .iter()
                    .find(|vip_replies| vip_replies.by_ping.contains(mac))
            })
            .map(|vip_replies| vip_replies.address)
            .collect()
    }

    /// Returns the VIPs that need a final ARP or NDP check, or `None` if no check is needed.
    ///
    /// The check is needed if machines outside the group have some, but not all, of the VIPs, and
    /// no host of the group has any. For example, a printer answers for VIP A, and nothing answers
    /// a ping of VIP B. This host is about to add B, but the printer might have B too and just drop
    /// pings to it. So B is returned.
    fn silent_if_only_unknown_hosts(&self) -> Option<BTreeSet<IpAddr>> {
        let found = self.replies();
        let has_only_unknown_hosts =
            holders(&found, true).next().is_some() && holders(&found, false).next().is_none();
        let silent = found.iter().filter(|(_, reply)| *reply == Reply::Silence);
        (has_only_unknown_hosts && !are_all_held(&found))
            .then(|| silent.map(|entry| entry.0).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MACHINE: Mac = [2; 6];

    /// Runs a holder probe against one simulated machine, and returns the results and the number of
    /// rounds. `machine` has one word per VIP, whose letters are the requests that it answers: `p`
    /// ping, `c` ARP or NDP, and `h` ping of a known host's address.
    fn run_probe(machine: &str, was_found: bool, may_recheck: bool) -> (Vec<Reply>, usize) {
        let kinds = Vec::from_iter(machine.split(' '));
        let address = |number: usize| IpAddr::from([10, 0, 0, number as u8]);
        let last = was_found.then_some(Occupant {
            address: address(0),
            mac: MACHINE,
        });
        let (mut holder_probe, mut rounds) =
            (HolderProbe::new((0..kinds.len()).map(address), last), 0);
        while let Some(requests) = holder_probe.next_round(|| may_recheck) {
            rounds += 1;
            for (number, requests_for) in requests.into_iter().enumerate() {
                holder_probe.record_sent(number);
                for (letter, kind, is_sent) in [
                    ('p', ReplyKind::Ping, true),
                    ('c', ReplyKind::Claim, requests_for.requests_claim),
                    ('h', ReplyKind::AsHost, requests_for.pings_hosts),
                ] {
                    if is_sent && kinds[number].contains(letter) {
                        holder_probe.record_reply(number, kind, MACHINE);
                    }
                }
            }
        }
        (
            holder_probe
                .replies()
                .into_iter()
                .map(|reply| reply.1)
                .collect(),
            rounds,
        )
    }

    #[test]
    fn machine_answering_for_vip_is_classified_by_its_ping_and_arp_replies() {
        let (silence, host, unknown_host) = (
            Reply::Silence,
            Reply::Host(MACHINE),
            Reply::UnknownHost(MACHINE),
        );
        for (what, machine, replies, rounds) in [
            ("nobody", "-", vec![silence], 1),
            ("a proxy", "c", vec![silence], 1),
            ("a server behind a balancer", "ph", vec![silence], 3),
            ("an old holder", "pch", vec![host], 2),
            ("one with two addresses", "pch p", vec![host, host], 2),
            ("a stranger", "pc", vec![unknown_host], 2),
            ("a printer", "pc -", vec![unknown_host, silence], 3),
            (
                "one that drops some pings",
                "pc c",
                vec![unknown_host, unknown_host],
                3,
            ),
        ] {
            assert_eq!(run_probe(machine, false, true), (replies, rounds), "{what}");
        }
    }

    #[test]
    fn repeated_probe_skips_identifying_a_machine_that_answered_before() {
        assert_eq!(
            run_probe("pc", true, false),
            (vec![Reply::Host(MACHINE)], 1)
        );
        assert_eq!(
            run_probe("pc", true, true),
            (vec![Reply::UnknownHost(MACHINE)], 2)
        );
        assert_eq!(run_probe("-", true, false), (vec![Reply::Silence], 1));
    }
}
