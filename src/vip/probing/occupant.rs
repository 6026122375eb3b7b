//! Applier: sends ARP or NDP requests to find out which machine has a VIP.
//!
//! The daemon uses this to check that a VIP is free, for example before a new group's first
//! election. The commands `doctor` and `failover` use it too. An ARP or NDP proxy replies without
//! having the VIP, so [`Answered`] is used to filter out such replies.

use std::net::IpAddr;
use std::time::Duration;

use vip_core::vip::proxy::{Answered, far_from};
use vip_netlink::{Claim, Error, Link, Mac, Tables};

use super::request::{ProbeSender, answers_probe};
use super::source;

/// How long the daemon waits for a VIP's holder to reply to a probe.
const REPLY_TIMEOUT: Duration = Duration::from_millis(100);

/// How long to wait for a reply from an ARP or NDP proxy. Linux delays these by up to 0.8 s
/// (`proxy_delay`).
const PROXY_REPLY_TIMEOUT: Duration = Duration::from_secs(1);

/// The total time that a CLI command waits for replies, and how many probes it sends in that time.
/// Unlike the daemon, it cannot retry later.
pub(super) const COMMAND_TIMEOUT: Duration = Duration::from_millis(1500);
pub(super) const COMMAND_TRIES: u32 = 3;

/// The purpose of a probe, which determines its rate limit, retries and strictness.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ProbeMode {
    /// A check by the daemon that a VIP is unused, for which a delay would hold something up.
    /// Examples are the first check before a new group elects a leader, and the check during a
    /// reload.
    ///
    /// It has a different rate limit than `Routine`, so it does not queue behind repeated checks.
    Urgent,
    /// A check by the daemon that a VIP is unused, which is not urgent and may repeat for days. It
    /// is used while a group waits for its first leader, and for a VIP that is new to its group.
    Routine,
    /// A probe by a CLI command that only reports whether the VIP is in use.
    Report,
    /// A probe by a CLI command that lets a host add the VIP immediately, and so must not overlook
    /// a holder. It also sends ARP probes from 0.0.0.0. A mere ARP proxy ignores those, but a proxy
    /// that really has the VIP replies.
    Strict,
}

impl ProbeSender {
    /// Returns the MAC address of a machine that has `address`, ignoring ARP and NDP proxies.
    pub(crate) async fn occupant(
        &self,
        link: &Link,
        address: IpAddr,
        is_vip: impl Fn(&IpAddr) -> bool,
        mode: ProbeMode,
    ) -> Result<Option<Mac>, Error> {
        let sources = |tables: &Tables| {
            let own = source::unique(tables, link.index, address, &is_vip);
            (
                own,
                own.and_then(|own| source::neutral(tables, link.index, own)),
            )
        };
        let (own, neutral) = self.netlink.read_fresh(sources).await?;
        let (tries, within) = match mode {
            ProbeMode::Urgent | ProbeMode::Routine => (1, REPLY_TIMEOUT),
            ProbeMode::Report | ProbeMode::Strict => (COMMAND_TRIES, COMMAND_TIMEOUT),
        };
        let rate_limit = match mode {
            ProbeMode::Routine => &self.rate_limits.routine,
            ProbeMode::Urgent | ProbeMode::Report | ProbeMode::Strict => &self.rate_limits.urgent,
        };
        let send_probe = async |is_wanted: bool, source, asked, within: Duration| {
            let mut claims = Vec::new();
            for _ in (0..tries).filter(|_| is_wanted) {
                rate_limit.wait().await;
                let answers = self.find_responders(link, source, asked, within / tries, |_| false);
                claims.extend(answers.await?);
            }
            Ok::<_, Error>(claims)
        };
        let probes = mode == ProbeMode::Strict && address.is_ipv4();
        // Send from this host's own IP, because some switches drop ARP probes from 0.0.0.0.
        let (named, probed) = tokio::try_join!(
            send_probe(true, own, address, within),
            send_probe(probes, None, address, within)
        )?;
        if named.is_empty() && probed.is_empty() {
            return Ok(None);
        }
        let [first, second] = far_from(address, &is_vip);
        // Detect ARP or NDP proxies by asking for two unrelated IPs. A machine that replies for
        // both is a proxy, and its reply for the VIP is ignored.
        //
        // But a proxy may also really have the VIP. Only an ARP probe from 0.0.0.0 shows that,
        // because a mere proxy ignores it. `Strict` mode must never overlook a machine that has the
        // VIP. So it skips the two unrelated IPs unless it has sent an ARP probe from 0.0.0.0,
        // which it cannot do for IPv6.
        let should_probe = |other| !is_vip(other) && (probes || mode != ProbeMode::Strict);
        let (for_own, for_first, for_second) = tokio::join!(
            send_probe(
                neutral.is_some(),
                neutral,
                own.unwrap_or(address),
                PROXY_REPLY_TIMEOUT
            ),
            send_probe(should_probe(&first), own, first, PROXY_REPLY_TIMEOUT),
            send_probe(should_probe(&second), own, second, PROXY_REPLY_TIMEOUT)
        );
        let answered = |mac: Mac| {
            let has = |claims: &Result<Vec<Claim>, _>| {
                claims.iter().flatten().any(|claim| claim.mac == mac)
            };
            Answered {
                for_own: has(&for_own),
                for_others: has(&for_first) && has(&for_second),
                to_probe: probed
                    .iter()
                    .any(|claim| claim.mac == mac && answers_probe(claim)),
            }
        };
        let mut machines = named.iter().chain(&probed).map(|claim| claim.mac);
        Ok(machines.find(|mac| !answered(*mac).is_proxy()))
    }
}
