//! Applier: finds out whether the kernel of another host still answers for an address of a group.
//!
//! The question is a ping, because proxies and switches answer ARP and NDP for machines that are gone. Usually nobody
//! replies, and that is all. A machine that does counts only if two more things are true:
//!
//! - It answers ARP or NDP for the address. A server behind a load balancer has the address, but draws no clients.
//! - It replies for the own address of a known host, too, with the same MAC. That needs no daemon there, and no secret.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use tokio::time::sleep;
use tracing::warn;
use vip_base::clock;
use vip_base::error_chain::Chain;
use vip_base::lock::lock;
use vip_core::election::machine::HOLDER_ANSWER_TIME;
use vip_core::election::status::Occupant;
use vip_core::election::time::Timestamp;
use vip_core::vip::duplicates::{Reply, are_all_held, holders};
use vip_core::vip::pace::RateLimit;
use vip_netlink::{Error, Interest, Link, Mac, Tables};

use crate::config::Vip;
use crate::vip::announcement_queue::{ARP_GAP, take_turn};
use crate::vip::answer_monitor::MOST_ADDRESSES;
use crate::vip::answer_question::own_address;
use crate::vip::answers::{Answers, ExpectedAnswers};
use crate::vip::shared_kernel::SharedKernel;

/// The rate of groups that ask. All those that can have a short lock-delay do so at once, and the others no slower than
/// their addresses are announced.
const PING_RATE: RateLimit = RateLimit::new(100, Duration::from_millis(1));

/// The rate of questions for withheld addresses. They may go on for days, far below what ARP inspection allows.
const WITHHELD_RATE: RateLimit = RateLimit::new(1, Duration::from_millis(500));

/// How many machines are kept that answer one question.
const MOST_MACHINES: usize = 256;

/// Asks for all groups of a process.
pub(crate) struct HolderSearch {
    kernel: Arc<SharedKernel>,
    /// Their sockets look at every packet of the host, so they are open only during a question.
    replies: Mutex<Weak<Answers>>,
    ping_rate: Mutex<RateLimit>,
    withheld_rate: Mutex<RateLimit>,
    /// When a machine was last checked that had answered before.
    rechecked_at: Mutex<Timestamp>,
}

/// A ping that was sent.
struct Ping {
    link: Link,
    source: IpAddr,
    replies: ExpectedAnswers,
}

/// Who has answered for one address, in any round of a question.
struct Heard<'a> {
    vip: &'a Vip,
    is_asked: bool,
    by_ping: Vec<Mac>,
    /// By ARP or NDP.
    by_claim: Vec<Mac>,
    /// Who has answered on that interface for the own address of a known host.
    hosts: Vec<Mac>,
}

/// Returns whether a machine has answered both ways for some address. That tells for its others, where either is enough.
fn is_holder(all: &[Heard<'_>], mac: &Mac) -> bool {
    all.iter()
        .any(|heard| heard.by_ping.contains(mac) && heard.by_claim.contains(mac))
}

/// Returns one address for each machine that has only answered pings so far.
fn unconfirmed(all: &[Heard<'_>]) -> BTreeSet<IpAddr> {
    let machines = all.iter().flat_map(|heard| &heard.by_ping);
    machines
        .filter(|mac| !is_holder(all, mac))
        .filter_map(|mac| all.iter().find(|heard| heard.by_ping.contains(mac)))
        .map(|heard| heard.vip.address)
        .collect()
}

fn replies(all: &[Heard<'_>]) -> Vec<(IpAddr, Reply)> {
    let is_known = |mac: &Mac| all.iter().any(|heard| heard.hosts.contains(mac));
    let reply = |heard: &Heard<'_>| {
        let machines = heard.by_ping.iter().chain(&heard.by_claim);
        match machines
            .filter(|mac| is_holder(all, mac))
            .max_by_key(|mac| is_known(mac))
        {
            Some(mac) if is_known(mac) => Reply::Host(mac.0),
            Some(mac) => Reply::Stranger(mac.0),
            None if heard.by_claim.is_empty() => Reply::Silence,
            None => Reply::Claim,
        }
    };
    let asked = all.iter().filter(|heard| heard.is_asked);
    asked
        .map(|heard| (heard.vip.address, reply(heard)))
        .collect()
}

impl HolderSearch {
    pub(crate) const fn new(kernel: Arc<SharedKernel>) -> Self {
        Self {
            kernel,
            replies: Mutex::new(Weak::new()),
            ping_rate: Mutex::new(PING_RATE),
            withheld_rate: Mutex::new(WITHHELD_RATE),
            rechecked_at: Mutex::new(Timestamp::ZERO),
        }
    }

    /// Carries out [`AskForHolder`](vip_core::election::machine::Action::AskForHolder). Returns when the question was sent,
    /// and who has answered.
    pub(crate) async fn ask(
        &self,
        vips: &[Vip],
        hosts: Option<&[IpAddr]>,
        last: Option<Occupant>,
    ) -> (Timestamp, Option<Occupant>) {
        let (asked_at, replies) = self.survey(vips, hosts.unwrap_or_default(), last).await;
        (asked_at, holders(&replies, hosts.is_none()).next())
    }

    /// Asks for all of these addresses, after at least this pause.
    pub(super) async fn survey_slowly(
        &self,
        vips: &[Vip],
        pause: Duration,
    ) -> Vec<(IpAddr, Reply)> {
        let mut replies = Vec::new();
        for batch in vips.chunks(MOST_ADDRESSES) {
            let turns = batch.iter().map(|_| take_turn(&self.withheld_rate));
            let pause = turns.fold(pause, Duration::max);
            sleep(pause).await;
            replies.extend(self.survey(batch, &[], None).await.1);
        }
        replies
    }

    /// Asks for the first addresses. Returns when, and the reply for each one that could be asked.
    pub(crate) async fn survey(
        &self,
        vips: &[Vip],
        hosts: &[IpAddr],
        last: Option<Occupant>,
    ) -> (Timestamp, Vec<(IpAddr, Reply)>) {
        let pause = take_turn(&self.ping_rate);
        if !pause.is_zero() {
            sleep(pause).await;
        }
        let asked_at = clock::now();
        let found = self.find(vips, hosts, last).await.unwrap_or_else(|error| {
            warn!(error = %Chain(&error), "asking whether another host still has the address failed, going on by the lock alone");
            Vec::new()
        });
        (asked_at, found)
    }

    /// Returns whether a host replies to the same kind of ping for an address of its own.
    pub(crate) async fn reaches(&self, vip: &Vip, host: IpAddr) -> bool {
        let sockets = self.sockets();
        // One frame may be lost.
        for _ in 0..2 {
            if let Ok(Some(ping)) = self.ping(&sockets, &vip.interface, host).await {
                sleep(HOLDER_ANSWER_TIME).await;
                if !ping.replies.so_far().is_empty() {
                    return true;
                }
            }
        }
        false
    }

    async fn find(
        &self,
        vips: &[Vip],
        hosts: &[IpAddr],
        last: Option<Occupant>,
    ) -> Result<Vec<(IpAddr, Reply)>, Error> {
        let sockets = self.sockets();
        let mut all = Vec::from_iter(vips.iter().take(MOST_ADDRESSES).map(|vip| Heard {
            vip,
            is_asked: false,
            by_ping: Vec::new(),
            by_claim: Vec::new(),
            hosts: Vec::new(),
        }));
        self.round(&sockets, &mut all, &BTreeSet::new(), &[])
            .await?;
        if let Some(Occupant { address, mac }) = last
            && all
                .iter()
                .any(|heard| heard.vip.address == address && heard.by_ping.contains(&Mac(mac)))
            && !self.may_recheck()
        {
            // What has held back the group counts as one of its hosts until the next check.
            return Ok(vec![(address, Reply::Host(mac))]);
        }
        // A frame may be lost, or the address between two hosts.
        for _ in 0..2 {
            let doubtful = unconfirmed(&all);
            if !doubtful.is_empty() {
                self.round(&sockets, &mut all, &doubtful, hosts).await?;
            }
        }
        let found = replies(&all);
        let has_only_strangers =
            holders(&found, true).next().is_some() && holders(&found, false).next().is_none();
        if has_only_strangers && !are_all_held(&found) {
            // The silent addresses are about to be added. That machine may have them, too, and drop their pings.
            let silent = found.iter().filter(|(_, reply)| *reply == Reply::Silence);
            let silent = silent.map(|(address, _)| *address).collect();
            self.round(&sockets, &mut all, &silent, hosts).await?;
        }
        Ok(replies(&all))
    }

    /// Pings the addresses and the `hosts`, and asks for the `doubtful` addresses by ARP or NDP. All is asked at one
    /// instant, because the addresses may be moving.
    async fn round(
        &self,
        sockets: &Answers,
        all: &mut [Heard<'_>],
        doubtful: &BTreeSet<IpAddr>,
        hosts: &[IpAddr],
    ) -> Result<(), Error> {
        let (mut expected, mut interfaces) = (Vec::new(), BTreeSet::new());
        for heard in all {
            let Vip {
                interface, address, ..
            } = heard.vip;
            let Some(ping) = self.ping(sockets, interface, *address).await? else {
                continue;
            };
            heard.is_asked = true;
            if doubtful.contains(address) {
                let announcements = &self.kernel.announcements;
                let claims = announcements.ask_all(&ping.link, Some(ping.source), *address)?;
                expected.push((&mut heard.by_claim, vec![claims]));
            }
            if !heard.by_ping.is_empty() && interfaces.insert(interface) {
                let mut of_hosts = Vec::new();
                for host in hosts {
                    let ping = self.ping(sockets, interface, *host).await?;
                    of_hosts.extend(ping.map(|ping| ping.replies));
                }
                expected.push((&mut heard.hosts, of_hosts));
            }
            expected.push((&mut heard.by_ping, vec![ping.replies]));
        }
        if !expected.is_empty() {
            sleep(HOLDER_ANSWER_TIME).await;
        }
        let keep_others = |tables: &Tables| {
            for (machines, answers) in expected {
                for mac in answers.into_iter().flat_map(ExpectedAnswers::so_far) {
                    if machines.len() < MOST_MACHINES
                        && !machines.contains(&mac)
                        && !tables.is_own(mac)
                    {
                        machines.push(mac);
                    }
                }
            }
        };
        self.kernel.netlink.look(keep_others).await
    }

    /// Returns `None` where nobody can be asked, or no reply would mean anything.
    async fn ping(
        &self,
        sockets: &Answers,
        interface: &str,
        address: IpAddr,
    ) -> Result<Option<Ping>, Error> {
        let place = |tables: &Tables| {
            let link = tables
                .link(interface)
                .filter(|link| link.arp && link.mac.is_some())?;
            // If this host always has the address on another interface, so do the other hosts.
            let is_everywhere = tables.count(address) > tables.at(link.index, address).count();
            let source = own_address(tables, link, address).filter(|_| !is_everywhere)?;
            Some((link.clone(), source))
        };
        let Some((link, source)) = self.kernel.netlink.look(place).await? else {
            return Ok(None);
        };
        let replies = sockets.receive(link.index, address)?;
        self.kernel.announcements.ping(&link, source, address)?;
        Ok(Some(Ping {
            link,
            source,
            replies,
        }))
    }

    /// A wait may last for days, and must stay below what ARP inspection allows.
    fn may_recheck(&self) -> bool {
        let (mut last, now) = (lock(&self.rechecked_at), clock::now());
        let is_due = now >= *last + ARP_GAP;
        if is_due {
            *last = now;
        }
        is_due
    }

    fn sockets(&self) -> Arc<Answers> {
        let mut open = lock(&self.replies);
        let new = || {
            Arc::new(Answers::new([
                Interest::EchoRepliesV4,
                Interest::EchoRepliesV6,
            ]))
        };
        let sockets = open.upgrade().unwrap_or_else(new);
        *open = Arc::downgrade(&sockets);
        sockets
    }
}
