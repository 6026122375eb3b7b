//! Applier: finds out whether this host is cut off from a VIP's network.
//!
//! A standby that receives nothing from the leader or the other hosts sends ARP or NDP requests to
//! the gateway and to recently seen neighbours. A reply shows that the cable is plugged in, and
//! that the switch port is in the right network. VIPs are not probed, because they may be on any
//! host. A reply from the leader's host is reported separately: it shows that the host is alive,
//! and that perhaps only its heartbeats are lost.
//!
//! Some switches drop probes without a source IP, so this host uses its own IP where it can.
//!
//! A probe without a source IP also signals that its sender wants the address (RFC 5227 section
//! 2.1.1, RFC 4862 section 5.4.3), so a host that is just configuring that address would give it
//! up. Therefore the leader's host is only sent one after an ordinary request got a reply, unless
//! it is in another subnet.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::time::sleep;
use tracing::debug;
use vip_base::clock;
use vip_base::lock::lock;
use vip_core::election::peer::Neighbours;
use vip_core::election::time::Timestamp;
use vip_core::vip::proxy::Answered;
use vip_netlink::{Claim, Link, Mac, Netlink, Tables, is_covered};

use crate::vip::announcement_queue::AnnouncementQueue;
use crate::vip::probing::source::{self, Source};
use crate::vip::probing::{ProbeSender, answers_probe};

/// The maximum number of machines probed: the gateways first, then the most recently seen
/// neighbours.
const MAX_PROBED: usize = 8;

/// How long a result is reused by other groups, since many of them probe at once.
const SHARED: Duration = Duration::from_millis(50);

/// Checks whether other machines respond on an interface's network, for all groups of a process.
pub(crate) struct Reach {
    netlink: Arc<Netlink>,
    prober: Arc<ProbeSender>,
    answers: Mutex<BTreeMap<ProbeKey, Arc<Answer>>>,
}

/// The key for sharing a check's result: the interface name, and the leader's host IP if known.
type ProbeKey = (Box<str>, Option<IpAddr>);

/// The last result of a check, with its time. The mutex makes other groups wait for a check in
/// flight.
type Answer = tokio::sync::Mutex<Option<(Timestamp, Option<Neighbours>)>>;

/// The reply of one machine.
#[derive(Clone, Copy, Debug)]
struct Reply {
    address: IpAddr,
    mac: Mac,
    to_probe: bool,
    at: Timestamp,
}

impl Reply {
    /// Returns whether this reply was sent by the gateway through proxy ARP, rather than by the
    /// probed host. `other` is the gateway's reply for its own IP.
    ///
    /// A gateway that answers for a dead host uses its own MAC address, so both replies have the
    /// same MAC. But a proxy ignores ARP probes from 0.0.0.0. So if such a probe was answered too
    /// (`to_probe`), the reply is genuine despite the equal MACs.
    fn is_by_proxy(&self, other: &Self) -> bool {
        let answered = Answered {
            for_own: false,
            for_others: self.mac == other.mac && self.address.is_ipv4() == other.address.is_ipv4(),
            to_probe: self.to_probe,
        };
        answered.is_proxy()
    }
}

impl Reach {
    /// Creates the checker. It sends its probes through the packet socket that `announcements` has
    /// opened.
    pub(crate) fn new(netlink: Arc<Netlink>, announcements: Arc<AnnouncementQueue>) -> Self {
        Self {
            netlink,
            prober: Arc::clone(&announcements.prober),
            answers: Mutex::default(),
        }
    }

    /// Checks whether this host can reach other machines on an interface's network, by sending ARP
    /// or NDP requests to gateways and neighbours. If `leader` is given, also checks whether the
    /// host with that IP replies. The IPs in `vips` are never probed.
    ///
    /// Waits up to `within` for replies. If `leader` seems to reply, checking that the reply is not
    /// from an ARP proxy can take up to three quarters of `within` more. Returns `None` if the
    /// interface cannot be probed.
    pub(crate) async fn probe_network(
        &self,
        interface: &str,
        leader: Option<IpAddr>,
        vips: &BTreeSet<IpAddr>,
        within: Duration,
    ) -> Option<Neighbours> {
        let answer = {
            let mut answers = lock(&self.answers);
            answers.retain(|_, answer| Arc::strong_count(answer) > 1);
            Arc::clone(answers.entry((interface.into(), leader)).or_default())
        };
        let mut answer = answer.lock().await;
        let now = clock::now();
        if let Some((_, found)) = answer.filter(|(at, _)| now.since(*at) < SHARED) {
            return found;
        }
        let found = self.find_out(interface, leader, vips, within).await;
        *answer = Some((clock::now(), found));
        found
    }

    /// Returns whether this host is evidently in the part of an interface's network where the VIP
    /// is needed. The reply of just any machine does not show that: the machine may be cut off
    /// together with this host, behind a switch that has lost its uplink.
    ///
    /// If the interface has a gateway, the gateway must reply. Otherwise both the leader's host, at
    /// its own IP `leader`, and a third machine must reply. The IPs in `vips` are never probed.
    pub(crate) async fn is_in_main_network(
        &self,
        interface: &str,
        leader: Option<IpAddr>,
        vips: &BTreeSet<IpAddr>,
        within: Duration,
    ) -> bool {
        let reply = async {
            let link = self.netlink.link(interface).await.ok()??;
            let mut gateways = self.netlink.gateways(&link).await;
            gateways.retain(|one| !vips.contains(one) && Some(*one) != leader);
            if !gateways.is_empty() {
                return self.any_answers(&link, gateways, None, vips, within).await;
            }
            let of_leader = self.answer_of_leader(&link, leader?, vips, within).await?;
            let (others, _) = self.third_machines(&link, &[], leader, vips).await?;
            self.any_answers(&link, others, Some(of_leader.mac), vips, within)
                .await
        };
        reply.await.is_some()
    }

    /// Returns the IPs to probe, which are neither `leader` nor in `vips`, and what it means if none
    /// of them replies. Returns `None` if the kernel's tables cannot be read.
    async fn third_machines(
        &self,
        link: &Link,
        gateways: &[IpAddr],
        leader: Option<IpAddr>,
        vips: &BTreeSet<IpAddr>,
    ) -> Option<(Vec<IpAddr>, Neighbours)> {
        let mut others = gateways.to_vec();
        for neighbour in self.netlink.neighbours(link).await.ok()? {
            if !others.contains(&neighbour) {
                others.push(neighbour);
            }
        }
        let is_third = |one: &IpAddr| !vips.contains(one) && Some(*one) != leader;
        others.retain(is_third);
        // Decide what it means if no machine replies. That suggests that this host is cut off only
        // if there was a machine to probe other than the leader's host.
        let no_reply = match others.is_empty() {
            true => Neighbours::Alone,
            false => Neighbours::NoReplies,
        };
        // An idle standby's neighbour table is empty, so also probe machines overheard in ARP
        // traffic. Use only those in our subnets: if our switch port is in the wrong VLAN, that
        // VLAN's machines would reply and hide the fault.
        let mut overheard = self.prober.overheard(link);
        overheard.retain(|one| one.is_ipv4() && is_third(one) && !others.contains(one));
        let keep_near =
            |tables: &Tables| overheard.retain(|one| is_covered(*one, tables.networks(link.index)));
        self.netlink.read_fresh(keep_near).await.ok()?;
        others.extend(overheard);
        others.truncate(MAX_PROBED);
        Some((others, no_reply))
    }

    async fn find_out(
        &self,
        interface: &str,
        leader: Option<IpAddr>,
        vips: &BTreeSet<IpAddr>,
        within: Duration,
    ) -> Option<Neighbours> {
        let link = self.netlink.link(interface).await.ok()??;
        let gateways = self.netlink.gateways(&link).await;
        let (others, no_reply) = self.third_machines(&link, &gateways, leader, vips).await?;
        let others = self.any_answers(&link, others, None, vips, within);
        let leader = async { self.answer_of_leader(&link, leader?, vips, within).await };
        // Even if a neighbour replies early, let the probe of the leader's host finish. That host
        // counts as silent only once its probe has timed out.
        let (others, leader) = tokio::join!(others, leader);
        // Discard the reply for the leader's host if the gateway sent it by proxy ARP, as shown by
        // equal MAC addresses. Compare only with a gateway: any other neighbour with that MAC may
        // be a second IP of the leader's host.
        let gateway = others.filter(|other| gateways.contains(&other.address));
        let mut leader =
            leader.filter(|leader| !gateway.is_some_and(|gateway| leader.is_by_proxy(&gateway)));
        // The leader's host seemed to answer a request from our own IP, but not a request without a
        // source IP. Either a proxy answered for a dead host, or the network drops requests without
        // a source IP. To find out, send such a request to a third machine. If it replies, the
        // network delivers them, so the earlier answer came from a proxy.
        //
        // Do this last, so that a late reply to an earlier request is not mistaken for the third
        // machine's reply to this test.
        if let Some((reply, other)) = leader.zip(others)
            && !reply.to_probe
            && reply.address.is_ipv4() == other.address.is_ipv4()
            && self
                .answer(&link, other.address, &[None], within / 4)
                .await
                .is_some()
        {
            leader = None;
        }
        debug!(
            interface,
            ?others,
            ?leader,
            "probed for neighbours on the VIP's network"
        );
        match (leader, others) {
            (Some(_), _) => Some(Neighbours::LeaderHost),
            (None, Some(other)) => Some(Neighbours::Others(other.at)),
            // An interface without ARP or a MAC address, such as a tunnel, cannot be probed.
            (None, None) => (link.arp && link.mac.is_some()).then_some(no_reply),
        }
    }

    /// Probes the own IP of the leader's host, and returns its reply, if any.
    async fn answer_of_leader(
        &self,
        link: &Link,
        leader: IpAddr,
        vips: &BTreeSet<IpAddr>,
        within: Duration,
    ) -> Option<Reply> {
        let source = self.source(link, leader, vips).await;
        let own = source.map(|own| own.address);
        if !source.is_some_and(|own| own.is_near) {
            // The leader's host is in another subnet, so it may ignore ARP or NDP requests from our
            // IP. Try requests without a source IP first, then with ours.
            return self
                .answer(link, leader, &[None, None, own, own], within)
                .await;
        }
        let mut reply = self.answer(link, leader, &[own; 4], within).await?;
        for _ in 0..2 {
            if !reply.to_probe {
                let claims = self
                    .prober
                    .who_replies(link, None, leader, within / 4, answers_probe);
                reply.to_probe = claims.await.iter().flatten().any(answers_probe);
            }
        }
        Some(reply)
    }

    /// Returns the first reply of any of these machines, ignoring replies from the MAC `except`.
    async fn any_answers(
        &self,
        link: &Link,
        probed: Vec<IpAddr>,
        except: Option<Mac>,
        vips: &BTreeSet<IpAddr>,
        within: Duration,
    ) -> Option<Reply> {
        let answers = (0..).zip(probed).map(|(number, address)| async move {
            // Stagger the probes: usually the first machine replies, which saves sending the rest.
            let delay = within / 4 * number / MAX_PROBED as u32;
            sleep(delay).await;
            // Try twice, since a frame may be lost. For a machine in another subnet, which may
            // ignore our IP, the second try has no source IP.
            let sources = match self.source(link, address, vips).await {
                Some(own) => [Some(own.address), own.is_near.then_some(own.address)],
                None => [None, None],
            };
            self.answer(link, address, &sources, within - delay).await
        });
        let mut answers: FuturesUnordered<_> = answers.collect();
        while let Some(answer) = answers.next().await {
            if answer.is_some_and(|reply| Some(reply.mac) != except) {
                return answer;
            }
        }
        None
    }

    /// Probes `address` from each of `sources` in turn, and returns the first reply. `None` stands
    /// for a probe without a source IP.
    async fn answer(
        &self,
        link: &Link,
        address: IpAddr,
        sources: &[Option<IpAddr>],
        within: Duration,
    ) -> Option<Reply> {
        let (mut end, each) = (clock::now(), within / sources.len() as u32);
        for source in sources {
            // Use absolute deadlines, so that timer delays do not accumulate and slow down a
            // failover.
            end = end + each;
            let within = end.since(clock::now()).max(each / 2);
            let replies = self
                .prober
                .who_replies(link, *source, address, within, |_| true);
            if let Some(&Claim { mac, .. }) = replies.await.iter().flatten().next() {
                return Some(Reply {
                    address,
                    mac,
                    to_probe: source.is_none(),
                    at: clock::now(),
                });
            }
        }
        None
    }

    async fn source(
        &self,
        link: &Link,
        address: IpAddr,
        vips: &BTreeSet<IpAddr>,
    ) -> Option<Source> {
        let best = |tables: &Tables| {
            source::own_or_borrowed(tables, link, address, |ip| vips.contains(ip))
        };
        self.netlink.read_fresh(best).await.ok()?
    }
}
