//! Pure: defines the fence's nftables tables, sets, chains and rules. They work on Linux 4.18.
//!
//! The families `ip`, `ip6` and `arp` each have a table with two sets. `held` contains the VIPs
//! that this host may have on an interface, and `live` those with an unexpired lease. A VIP that is
//! in `held` but not in `live` is muted: on every interface except `lo`, this host neither accepts
//! packets for it nor sends packets from it, whether by a socket or by NAT. Packets that are
//! forwarded unchanged still pass, so it is harmless if a dead process leaves a VIP muted forever.
//! The host's own programs, and machines that use it as a bridge or router, can still reach the VIP
//! on the new leader, unless those machines rely on this host's proxy ARP.
//! The `inet` family is avoided, because administrators keep and save their own rules there.
//!
//! ```text
//! table ip vip-elector {
//!   chain lease { hook output priority -501;
//!     ip protocol 254 ip daddr 127.0.0.1 add @live { ip saddr } add @held { ip saddr } goto lease-steps
//!     ip protocol 253 ip daddr 127.0.0.1 goto lease-steps }
//!   chain lease-steps {
//!     ip ttl 2 ip saddr @live update @live { ip saddr timeout 40ms } update @held { ip saddr timeout 3040ms } drop }
//!   chain before-dnat { hook prerouting priority -500;  iif != "lo" (daddr is mute) meta priority set TO_MUTE }
//!   chain after-dnat { hook prerouting priority 500;    meta priority TO_MUTE ip daddr != @held drop }
//!   chain to-host { hook input priority -500;           iif != "lo" (daddr is mute) drop }
//!   chain before-snat { hook forward priority -500;     iif != "lo" (saddr is mute) meta priority set FROM_OTHERS }
//!   chain from-host { hook postrouting priority 500;    oif != "lo" (saddr is mute) meta priority != FROM_OTHERS drop }
//! }
//! ```
//!
//! All daemons on a host share these tables, and each restores any rules that differ from its own.
//! So the sets, rules and priorities must stay exactly as version 0.9 creates them.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::time::Duration;

use netlink_packet_core::NLM_F_CREATE;

use super::attribute as at;
use super::chain::{Chain, Rule};
use super::expression::{
    add, drop, equal, field, goto, has_tag, is_in, is_local, is_not_in, tag, update,
};
use super::message::{Attribute, Message};
use super::steps::{self, Purpose, operation};

/// The comment that `nft list ruleset` shows for each table.
const COMMENT: &str = "mutes the address of a vip-elector that has died; do not save it";

pub(super) const HELD: &str = "held";
pub(super) const LIVE: &str = "live";

/// The maximum number of addresses in a set.
const SIZE: u32 = 4096;

/// The sets' default timeout. It applies to elements loaded from a saved ruleset without one.
const TIMEOUT: Duration = Duration::from_secs(6);

/// How much longer a VIP's timeout is in the nftables set `held` than in the set `live`, except
/// that the timeout in `held` never exceeds `TIMEOUT`. A VIP's packets are dropped while it is in
/// `held` but not in `live`.
///
/// Normally the daemon makes the entry in `held` permanent right after adding it, so that an
/// expired VIP stays blocked until it is released. If the daemon dies before it can do that, the
/// blocking lasts at most this long.
const HELD_LONGER: Duration = Duration::from_secs(3);

/// Tags by which an early nftables chain passes information to a later one, in the packet's
/// `meta priority`. Both concern a VIP whose lease has expired. `TO_MUTE` marks incoming packets
/// addressed to that VIP. `FROM_OTHERS` marks forwarded packets that have it as their source.
///
/// The low four bits are zero, so that a tagged packet still uses the default transmit queue.
const TO_MUTE: u32 = 0x7669_0010;
const FROM_OTHERS: u32 = 0x7669_0020;

const STEPS: &str = "lease-steps";

/// nftables chain priorities at which the rules see the addresses that are on the wire. `FIRST`
/// runs before connection tracking and DNAT, and `LAST` runs after SNAT.
const FIRST: i32 = -500;
const LAST: i32 = 500;

/// The position of a packet field: its offset from the network header, and its length.
type FieldLocation = (u32, u32);

const ARP_OPERATION: FieldLocation = (6, 2);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Table {
    Ip,
    Ip6,
    Arp,
}

impl Table {
    pub(super) const ALL: [Self; 3] = [Self::Ip, Self::Ip6, Self::Arp];

    /// Returns the tables that apply to a VIP's family. The `ip` or `ip6` table, which decides
    /// whether clients are served, comes first.
    pub(super) const fn of(address: IpAddr) -> &'static [Self] {
        match address {
            IpAddr::V4(_) => &[Self::Ip, Self::Arp],
            IpAddr::V6(_) => &[Self::Ip6],
        }
    }

    pub(super) const fn family(self) -> i32 {
        match self {
            Self::Ip => libc::NFPROTO_IPV4,
            Self::Ip6 => libc::NFPROTO_IPV6,
            Self::Arp => libc::NFPROTO_ARP,
        }
    }

    /// Returns where the source and the destination are in a packet.
    const fn addresses(self) -> (FieldLocation, FieldLocation) {
        match self {
            Self::Ip => ((12, 4), (16, 4)),
            Self::Ip6 => ((8, 16), (24, 16)),
            Self::Arp => ((14, 4), (24, 4)),
        }
    }

    fn message(self, kind: i32, flags: u16, more: Vec<Attribute>) -> Message {
        Message::new(self.family(), kind, flags, more)
    }

    pub(super) fn get_request(self) -> Message {
        self.message(libc::NFT_MSG_GETTABLE, 0, Vec::new())
    }

    /// Returns the flags attribute of an active (not dormant) table.
    pub(super) fn awake() -> Attribute {
        Attribute::number(at::TABLE_FLAGS, 0)
    }

    /// Returns the messages that create the table, or restore its rules.
    ///
    /// A set is created only if `is_there` reports it missing. An existing set may have been loaded
    /// by `nft` from a saved ruleset, with different flags, and the kernel would then reject our
    /// definition.
    pub(super) fn make(self, is_there: impl Fn(&Message) -> bool) -> Vec<Message> {
        const USERDATA_COMMENT: u8 = 0;
        let comment = [
            &[USERDATA_COMMENT, COMMENT.len() as u8 + 1],
            COMMENT.as_bytes(),
            &[0],
        ]
        .concat();
        let about = vec![
            Self::awake(),
            Attribute::bytes(at::TABLE_USERDATA, &comment),
        ];
        let mut messages = vec![self.message(libc::NFT_MSG_NEWTABLE, NLM_F_CREATE, about)];
        // The key types are nft's own IDs for `ipv6_addr` (8) and `ipv4_addr` (7).
        let (kind, length) = if self == Self::Ip6 { (8, 16) } else { (7, 4) };
        for (id, name) in (2 * self.family() as u32..).zip([HELD, LIVE]) {
            let name = Attribute::text(at::SET_NAME, name);
            if is_there(&self.message(libc::NFT_MSG_GETSET, 0, vec![name.clone()])) {
                continue;
            }
            let about = vec![
                name,
                // `NFT_SET_EVAL` is omitted, because old kernels allow no lookups in such a set.
                Attribute::number(at::SET_FLAGS, libc::NFT_SET_TIMEOUT as u32),
                Attribute::long(at::SET_TIMEOUT, TIMEOUT.as_millis() as u64),
                Attribute::number(at::SET_KEY_TYPE, kind),
                Attribute::number(at::SET_KEY_LEN, length),
                Attribute::nested(
                    at::SET_DESC,
                    vec![Attribute::number(at::SET_DESC_SIZE, SIZE)],
                ),
                Attribute::number(at::SET_ID, id),
            ];
            messages.push(self.message(libc::NFT_MSG_NEWSET, NLM_F_CREATE, about));
        }
        messages.extend(self.chains().iter().flat_map(Chain::make));
        let earlier = self
            .earlier_chains()
            .filter(|chain| is_there(&chain.get_request()));
        messages.extend(earlier.flat_map(|chain| chain.delete()));
        messages
    }

    /// Returns the chains left by version 0.4 after an upgrade without a reboot. They must be
    /// deleted, because they block too much: after a lease expires, this host could not even
    /// forward packets for the VIP.
    pub(super) fn earlier_chains(self) -> impl Iterator<Item = Chain> {
        let names = ["incoming", "outgoing", "renew", "steps"].into_iter();
        names.map(move |name| self.chain(name, None, Vec::new()))
    }

    pub(super) fn chains(self) -> Vec<Chain> {
        use libc::{NF_INET_FORWARD, NF_INET_LOCAL_IN, NF_INET_POST_ROUTING, NF_INET_PRE_ROUTING};
        let (source, destination) = self.addresses();
        let is_mute = |direction, location| {
            let checks = [
                field(location),
                is_in(HELD),
                field(location),
                is_not_in(LIVE),
            ];
            [&is_local(direction, false)[..], &checks].concat()
        };
        let comes_for = is_mute(libc::NFT_META_IIF, destination);
        let comes_from = is_mute(libc::NFT_META_IIF, source);
        let leaves_from = is_mute(libc::NFT_META_OIF, source);
        let hooked =
            |name, hook, rule: &[&[Attribute]]| self.chain(name, Some(hook), vec![rule.concat()]);
        let steps = self.chain(STEPS, None, self.steps());
        // This chain receives the packets with which the daemon renews a VIP's lease. Keep its
        // priority at -501, because daemons of version 0.9 share these rules and expect that. It
        // runs just before our other chains. It also runs before any leftover chain of version 0.4,
        // which does not support the longer timeouts.
        let lease = |hook| self.chain("lease", Some((hook, FIRST - 1)), self.entry());
        let dropped = [drop()];
        if self == Self::Arp {
            let from_host = hooked(
                "from-host",
                (libc::NF_ARP_OUT, LAST),
                &[&leaves_from, &dropped],
            );
            return vec![steps, lease(libc::NF_ARP_IN), from_host];
        }
        let is_translated = [field(destination), is_not_in(HELD)];
        vec![
            steps,
            lease(libc::NF_INET_LOCAL_OUT),
            hooked(
                "before-dnat",
                (NF_INET_PRE_ROUTING, FIRST),
                &[&comes_for, &tag(TO_MUTE)],
            ),
            hooked(
                "after-dnat",
                (NF_INET_PRE_ROUTING, LAST),
                &[&has_tag(TO_MUTE, true), &is_translated, &dropped],
            ),
            hooked(
                "to-host",
                (NF_INET_LOCAL_IN, FIRST),
                &[&comes_for, &dropped],
            ),
            hooked(
                "before-snat",
                (NF_INET_FORWARD, FIRST),
                &[&comes_from, &tag(FROM_OTHERS)],
            ),
            hooked(
                "from-host",
                (NF_INET_POST_ROUTING, LAST),
                &[&leaves_from, &has_tag(FROM_OTHERS, false), &dropped],
            ),
        ]
    }

    fn chain(self, name: &'static str, hook: Option<(i32, i32)>, rules: Vec<Rule>) -> Chain {
        Chain {
            name,
            family: self.family(),
            hook,
            rules,
        }
    }

    /// Returns the nftables expression that reads the VIP from a packet built by [`steps`]. The
    /// daemon sends such packets locally to renew a VIP's lease.
    fn subject(self) -> Attribute {
        let (source, destination) = self.addresses();
        field(if self == Self::Arp {
            destination
        } else {
            source
        })
    }

    /// Returns the rules that match the local packets with which the daemon renews a VIP's lease.
    /// Sending one needs `CAP_NET_RAW`, and packets from the network cannot reach these rules.
    fn entry(self) -> Vec<Rule> {
        // When a lease starts, first add the VIP to the sets `live` and `held` with the longest
        // timeouts that they ever need. Then jump to the chain `lease-steps`, which sets the real,
        // earlier expiry.
        //
        // nftables stores two times for a set element: the timeout that it was added with, and the
        // time left. A renewal changes only the time left. The kernel refuses to load an element
        // that has more time left than its timeout. So if the VIP were added with a short timeout
        // and then renewed for longer, a saved ruleset could fail to load.
        let hold = [
            self.subject(),
            add(LIVE, steps::LONGEST),
            self.subject(),
            add(HELD, TIMEOUT),
            goto(STEPS),
        ];
        let is_for = |purpose: Purpose| {
            let to = |loopback: &[u8]| [field(self.addresses().1), equal(loopback)];
            match self {
                Self::Ip => [
                    [field((9, 1)), equal(&[purpose as u8])],
                    to(&Ipv4Addr::LOCALHOST.octets()),
                ],
                Self::Ip6 => [
                    [field((6, 1)), equal(&[purpose as u8])],
                    to(&Ipv6Addr::LOCALHOST.octets()),
                ],
                Self::Arp => [
                    is_local(libc::NFT_META_IIF, true),
                    [field((0, 2)), equal(&[0, purpose as u8])],
                ],
            }
            .concat()
        };
        vec![
            [&is_for(Purpose::Hold)[..], &hold].concat(),
            [&is_for(Purpose::Renew)[..], &[goto(STEPS)]].concat(),
        ]
    }

    /// Returns the rules that renew a VIP's lease, one for each supported timeout.
    ///
    /// The daemon requests a renewal by sending a local packet. If the lease has not expired, the
    /// matching rule resets the VIP's timeout and then drops that packet. The drop makes the
    /// daemon's send call fail with `EPERM`, which is how the daemon learns that the renewal
    /// worked.
    fn steps(self) -> Vec<Rule> {
        let rules = steps::all().map(|(step, timeout)| {
            let is_step = match self {
                Self::Ip => [field((8, 1)), equal(&[step])],
                Self::Ip6 => [field((7, 1)), equal(&[step])],
                Self::Arp => [field(ARP_OPERATION), equal(&operation(step).to_be_bytes())],
            };
            // A renewal must not revive an expired lease, but nftables' `update` re-adds a missing
            // element. So check that the VIP is still in the set `live` immediately before updating
            // it.
            let renewal = [
                is_in(LIVE),
                update(LIVE, timeout),
                update(HELD, (timeout + HELD_LONGER).min(TIMEOUT)),
            ];
            is_step
                .into_iter()
                .chain(renewal.into_iter().flat_map(|step| [self.subject(), step]))
                .chain([drop()])
                .collect()
        });
        rules.collect()
    }
}
