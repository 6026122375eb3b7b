//! Applier: finds out whether the kernel of another host still answers for an address of a group.
//!
//! The question is a ping, because proxies and switches answer ARP and NDP for machines that are gone. Usually nobody
//! replies, and that is all. A machine that does counts only if two more things are true:
//!
//! - It answers ARP or NDP for the address. A server behind a load balancer has the address, but draws no clients.
//! - It replies for the own address of a known host, too, with the same MAC. That needs no daemon there, and no secret.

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

/// Asks for all groups of a process.
pub(crate) struct HolderSearch {
    kernel: Arc<SharedKernel>,
    /// Their sockets look at every packet of the host, so they are open only during a question.
    replies: Mutex<Weak<Answers>>,
    ping_rate: Mutex<RateLimit>,
    /// When a machine was last checked that had answered before.
    rechecked_at: Mutex<Timestamp>,
}

/// A ping that was sent.
struct Ping {
    link: Link,
    source: IpAddr,
    replies: ExpectedAnswers,
}

impl HolderSearch {
    pub(crate) const fn new(kernel: Arc<SharedKernel>) -> Self {
        Self {
            kernel,
            replies: Mutex::new(Weak::new()),
            ping_rate: Mutex::new(PING_RATE),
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
        let pause = take_turn(&self.ping_rate);
        if !pause.is_zero() {
            sleep(pause).await;
        }
        let asked_at = clock::now();
        let found = self.find(vips, hosts, last).await.unwrap_or_else(|error| {
            warn!(error = %Chain(&error), "asking whether another host still has the address failed, going on by the lock alone");
            None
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
        hosts: Option<&[IpAddr]>,
        last: Option<Occupant>,
    ) -> Result<Option<Occupant>, Error> {
        let sockets = self.sockets();
        let mut pings = Vec::new();
        for vip in vips.iter().take(MOST_ADDRESSES) {
            let ping = self.ping(&sockets, &vip.interface, vip.address).await?;
            pings.extend(ping.map(|ping| (vip, ping)));
        }
        if !pings.is_empty() {
            sleep(HOLDER_ANSWER_TIME).await;
        }
        for (vip, ping) in pings {
            let (address, machines) = (vip.address, ping.replies.so_far());
            let is_same =
                last.is_some_and(|it| it.address == address && machines.contains(&Mac(it.mac)));
            if is_same && !self.may_recheck() {
                return Ok(last);
            }
            // The addresses of a group move together, so one tells for all.
            if !machines.is_empty() {
                let mut holders = self.check(&sockets, vip, hosts).await?;
                if holders.is_empty() {
                    // A frame may have been lost, or the address was between two hosts.
                    holders = self.check(&sockets, vip, hosts).await?;
                }
                let found = holders
                    .into_iter()
                    .find(|(_, is_known)| *is_known || hosts.is_none());
                return Ok(found.map(|(Mac(mac), _)| Occupant { address, mac }));
            }
        }
        Ok(None)
    }

    /// Returns the machines that answer both a ping and ARP or NDP, and whether each is one of the `hosts`. All is asked at
    /// one instant, because the address may be moving.
    async fn check(
        &self,
        sockets: &Answers,
        vip: &Vip,
        hosts: Option<&[IpAddr]>,
    ) -> Result<Vec<(Mac, bool)>, Error> {
        let Some(ping) = self.ping(sockets, &vip.interface, vip.address).await? else {
            return Ok(Vec::new());
        };
        let claims =
            self.kernel
                .announcements
                .ask_all(&ping.link, Some(ping.source), vip.address)?;
        let mut of_hosts = Vec::new();
        for host in hosts.unwrap_or_default() {
            of_hosts.extend(self.ping(sockets, &vip.interface, *host).await?);
        }
        sleep(HOLDER_ANSWER_TIME).await;
        let known = Vec::from_iter(of_hosts.into_iter().flat_map(|it| it.replies.so_far()));
        let claims = claims.so_far();
        let mut machines = ping.replies.so_far();
        let keep_others =
            |tables: &Tables| machines.retain(|mac| claims.contains(mac) && !tables.is_own(*mac));
        self.kernel.netlink.look(keep_others).await?;
        Ok(Vec::from_iter(
            machines.iter().map(|mac| (*mac, known.contains(mac))),
        ))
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
                .filter(|it| it.arp && it.mac.is_some())?;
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
