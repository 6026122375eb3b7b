//! Applier: finds out whether this host is cut off from the network of an address.
//!
//! A standby that no longer hears the leader, and gets no answer from the other hosts, asks the
//! gateway and the machines that it has recently seen on that network. An answer shows that the
//! cable is plugged in, and that the switch port is in the right network. The virtual IPs are not
//! asked, because they may be on any host. An answer from the leader's host does not count: it
//! shows that the leader's host is alive, and perhaps only the heartbeats do not get through.
//!
//! Some switches drop probes, which come from no address. So this host asks in its own name where it can.
//!
//! A probe also says that its sender wants the address (RFC 5227 section 2.1.1, RFC 4862 section 5.4.3). A host that is
//! just configuring that address gives it up. So the leader's host is probed only once somebody has answered for it.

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
use crate::vip::ask::source::{self, Source};
use crate::vip::ask::{Asker, answers_probe};

/// How many machines are asked: the gateways, and the machines that were seen last.
const ASKED: usize = 8;

/// For how long an answer is shared between groups, because many of them ask at once.
const SHARED: Duration = Duration::from_millis(50);

/// Finds out who answers on a network, for all groups of a process.
pub(crate) struct Reach {
    netlink: Arc<Netlink>,
    asker: Arc<Asker>,
    answers: Mutex<BTreeMap<Question, Arc<Answer>>>,
}

/// The name of the interface, and the address of the leader's host, if it is known.
type Question = (Box<str>, Option<IpAddr>);

/// The last answer, and when it was found. A group that asks meanwhile waits for the lock.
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
    /// Returns whether this comes from the machine that `other` comes from. A gateway with proxy ARP answers
    /// ordinary requests for a dead host, but no probes.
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
    /// Creates it on top of these connections.
    pub(crate) fn new(netlink: Arc<Netlink>, announcements: Arc<AnnouncementQueue>) -> Self {
        Self {
            netlink,
            asker: Arc::clone(&announcements.asker),
            answers: Mutex::default(),
        }
    }

    /// Asks which machines answer on an interface's network, and whether the host at `leader` does.
    /// The `vips` are not asked.
    ///
    /// Returns `None` if nobody can be asked there. Waits `within` for answers, and less than that again to
    /// tell a proxy.
    pub(crate) async fn ask(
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

    async fn find_out(
        &self,
        interface: &str,
        leader: Option<IpAddr>,
        vips: &BTreeSet<IpAddr>,
        within: Duration,
    ) -> Option<Neighbours> {
        let link = self.netlink.link(interface).await.ok()??;
        let gateways = self.netlink.gateways(&link).await;
        let mut others = gateways.clone();
        for neighbour in self.netlink.neighbours(&link).await.ok()? {
            if !others.contains(&neighbour) {
                others.push(neighbour);
            }
        }
        let is_third = |one: &IpAddr| !vips.contains(one) && Some(*one) != leader;
        others.retain(is_third);
        // If only the leader's host was asked, its silence says nothing about this host.
        let nobody = match others.is_empty() {
            true => Neighbours::Alone,
            false => Neighbours::Nobody,
        };
        // An idle standby has spoken to nobody. A port in a wrong VLAN hears machines, too, but those of another network.
        let mut overheard = self.asker.overheard(&link);
        overheard.retain(|one| one.is_ipv4() && is_third(one) && !others.contains(one));
        let keep_near =
            |tables: &Tables| overheard.retain(|one| is_covered(*one, tables.networks(link.index)));
        self.netlink.look(keep_near).await.ok()?;
        others.extend(overheard);
        others.truncate(ASKED);
        let others = self.any_answers(&link, others, vips, within);
        let leader = async { self.answer_of_leader(&link, leader?, vips, within).await };
        // The leader's host gets the whole time, because only then is it known not to answer.
        let (others, leader) = tokio::join!(others, leader);
        // Any other neighbour with the leader's MAC may be a second address of its host.
        let gateway = others.filter(|other| gateways.contains(&other.address));
        let mut leader = leader.filter(|leader| !gateway.is_some_and(|it| leader.is_by_proxy(&it)));
        // Where probes get through, a host that answers none is dead, whoever answers in its name. This comes last,
        // because the reply to an ordinary request would be taken for that to the probe.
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
        debug!(interface, ?others, ?leader, "asked who is on the network");
        match (leader, others) {
            (Some(_), _) => Some(Neighbours::LeaderHost),
            (None, Some(other)) => Some(Neighbours::Others(other.at)),
            // No question can be sent through a tunnel.
            (None, None) => (link.arp && link.mac.is_some()).then_some(nobody),
        }
    }

    /// Returns the reply for the own address of the leader's host.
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
            // Its address belongs to another network, and it may ignore a request in our name.
            return self
                .answer(link, leader, &[None, None, own, own], within)
                .await;
        }
        let mut reply = self.answer(link, leader, &[own; 4], within).await?;
        for _ in 0..2 {
            if !reply.to_probe {
                let claims = self
                    .asker
                    .who_replies(link, None, leader, within / 4, answers_probe);
                reply.to_probe = claims.await.iter().flatten().any(answers_probe);
            }
        }
        Some(reply)
    }

    /// Returns the first reply of any of these machines.
    async fn any_answers(
        &self,
        link: &Link,
        asked: Vec<IpAddr>,
        vips: &BTreeSet<IpAddr>,
        within: Duration,
    ) -> Option<Reply> {
        let answers = (0..).zip(asked).map(|(number, address)| async move {
            // Mostly the first one answers, and the switch is spared the other frames.
            let delay = within / 4 * number / ASKED as u32;
            sleep(delay).await;
            // Twice, because a frame may be lost. A machine may ignore an address of another network.
            let sources = match self.source(link, address, vips).await {
                Some(own) => [Some(own.address), own.is_near.then_some(own.address)],
                None => [None, None],
            };
            self.answer(link, address, &sources, within - delay).await
        });
        let mut answers: FuturesUnordered<_> = answers.collect();
        while let Some(answer) = answers.next().await {
            if answer.is_some() {
                return answer;
            }
        }
        None
    }

    /// Asks for an address in the name of each source in turn, and with a probe for `None`, until it answers.
    async fn answer(
        &self,
        link: &Link,
        address: IpAddr,
        sources: &[Option<IpAddr>],
        within: Duration,
    ) -> Option<Reply> {
        let (mut end, each) = (clock::now(), within / sources.len() as u32);
        for source in sources {
            // Late timers must not add up: a failover waits for this.
            end = end + each;
            let within = end.since(clock::now()).max(each / 2);
            let replies = self
                .asker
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
            source::own_or_borrowed(tables, link, address, |it| vips.contains(it))
        };
        self.netlink.look(best).await.ok()?
    }
}
