//! Driver: sends the pings of a [`HolderProbe`], which finds out whether another machine has a group's
//! VIPs.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use tokio::time::sleep;
use tracing::warn;
use vip_base::clock;
use vip_base::error_chain::Chain;
use vip_core::election::machine::HOLDER_ANSWER_TIME;
use vip_core::election::status::Occupant;
use vip_core::election::time::Timestamp;
use vip_core::vip::duplicates::Reply;
use vip_core::vip::holder_probe::{HolderProbe, MAX_ADDRESSES, ReplyKind, RoundRequests};
use vip_netlink::{Error, Link, Mac, Tables};

use super::request::ProbeSender;
use super::source;
use crate::config::Vip;

impl ProbeSender {
    /// Checks whether another machine has any of `vips`, by pinging the first `MAX_ADDRESSES` of
    /// them. Returns the start time, and the result for each VIP that could be probed.
    ///
    /// `hosts` are the IPs of the group's hosts, which may be pinged too, to learn whether a reply
    /// came from one of them. `last` is the machine that replied in the previous check.
    pub(crate) async fn probe_holder(
        &self,
        vips: &[Vip],
        hosts: &[IpAddr],
        last: Option<Occupant>,
    ) -> (Timestamp, Vec<(IpAddr, Reply)>) {
        self.rate_limits.takeover.wait().await;
        let (probed_at, _sockets) = (clock::now(), self.ping_sockets());
        let mut holder_probe = HolderProbe::new(vips.iter().map(|vip| vip.address), last);
        while let Some(probes) = holder_probe.next_round(|| self.rate_limits.recheck.allows_now()) {
            if let Err(error) = self.round(&mut holder_probe, vips, probes, hosts).await {
                warn!(error = %Chain(&error), "cannot probe whether another host still has the VIP; relying on the lock alone");
                return (probed_at, Vec::new());
            }
        }
        (probed_at, holder_probe.replies())
    }

    /// Probes all of `vips` in rate-limited batches, waiting at least `pause` before each batch.
    pub(crate) async fn probe_holder_slowly(
        &self,
        vips: &[Vip],
        pause: Duration,
    ) -> Vec<(IpAddr, Reply)> {
        let mut replies = Vec::new();
        for batch in vips.chunks(MAX_ADDRESSES) {
            let permits = batch.iter().map(|_| self.rate_limits.routine.reserve());
            let pause = permits.fold(pause, Duration::max);
            sleep(pause).await;
            replies.extend(self.probe_holder(batch, &[], None).await.1);
        }
        replies
    }

    /// Tests whether `host` replies to a ping that is sent in a broadcast frame on the VIP's
    /// interface.
    ///
    /// We use the same kind of ping to find out who has a VIP. So a reply shows that we would
    /// notice if `host` had the VIP.
    pub(crate) async fn reaches(&self, vip: &Vip, host: IpAddr) -> bool {
        let sockets = self.ping_sockets();
        // Try twice, since a frame may be lost.
        for _ in 0..2 {
            if let Ok(Some((link, source))) = self.locate(&vip.interface, host).await
                && let Ok(replies) = self.ping(&sockets, &link, source, host)
            {
                sleep(HOLDER_ANSWER_TIME).await;
                if !replies.so_far().is_empty() {
                    return true;
                }
            }
        }
        false
    }

    /// Returns whether the machine with this MAC address, on the network of `vip`, also has one of
    /// the IPs in `hosts`. Tries both a ping and ARP or NDP, because a host may ignore either.
    pub(crate) async fn is_one_of(&self, vip: &Vip, mac: [u8; 6], hosts: &[IpAddr]) -> bool {
        let sockets = self.ping_sockets();
        for host in hosts {
            let Ok(Some((link, source))) = self.locate(&vip.interface, *host).await else {
                continue;
            };
            let pings = self.ping(&sockets, &link, source, *host);
            let claims = self.send_probe(&link, Some(source), *host);
            sleep(HOLDER_ANSWER_TIME).await;
            let mut replies = [pings, claims].into_iter().flatten();
            if replies.any(|replies| replies.so_far().contains(&Mac(mac))) {
                return true;
            }
        }
        false
    }

    /// Runs one round of probes. They are all sent at once, so that the replies describe the same
    /// moment even if the VIPs are moving between hosts.
    async fn round(
        &self,
        holder_probe: &mut HolderProbe,
        vips: &[Vip],
        probes: Vec<RoundRequests>,
        hosts: &[IpAddr],
    ) -> Result<(), Error> {
        let (sockets, mut expected, mut interfaces) =
            (self.ping_sockets(), Vec::new(), BTreeSet::new());
        for (number, (vip, probe)) in vips.iter().zip(probes).enumerate() {
            let Some((link, source)) = self.locate(&vip.interface, vip.address).await? else {
                continue;
            };
            holder_probe.record_sent(number);
            let replies = self.ping(&sockets, &link, source, vip.address)?;
            expected.push((number, ReplyKind::Ping, replies));
            if probe.requests_claim {
                let claims = self.send_probe(&link, Some(source), vip.address)?;
                expected.push((number, ReplyKind::Claim, claims));
            }
            let pings_hosts = probe.pings_hosts && interfaces.insert(link.index);
            for host in hosts.iter().filter(|_| pings_hosts) {
                if let Some((link, source)) = self.locate(&vip.interface, *host).await? {
                    let replies = self.ping(&sockets, &link, source, *host)?;
                    expected.push((number, ReplyKind::AsHost, replies));
                }
            }
        }
        if !expected.is_empty() {
            sleep(HOLDER_ANSWER_TIME).await;
        }
        let collect_others = |tables: &Tables| {
            for (number, reply_kind, answers) in expected {
                let others = answers
                    .so_far()
                    .into_iter()
                    .filter(|mac| !tables.is_own(*mac));
                others.for_each(|mac| holder_probe.record_reply(number, reply_kind, mac.0));
            }
        };
        self.netlink.read_fresh(collect_others).await
    }

    /// Returns the interface and source IP for pinging `address`; `None` if no ping can be sent, or
    /// a reply would be meaningless.
    async fn locate(
        &self,
        interface: &str,
        address: IpAddr,
    ) -> Result<Option<(Link, IpAddr)>, Error> {
        let locate = |tables: &Tables| {
            let link = tables.link(interface);
            let link = link.filter(|link| link.arp && link.mac.is_some())?;
            // Do not ping an IP that this host also has on another interface, such as `lo`. Every
            // host probably has such a copy, so a reply would not show which one holds the VIP.
            let is_everywhere = tables.count(address) > tables.at(link.index, address).count();
            let source = source::own(tables, link, address).filter(|_| !is_everywhere)?;
            Some((link.clone(), source))
        };
        self.netlink.read_fresh(locate).await
    }
}
