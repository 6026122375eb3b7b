//! Applier: rate-limits the gratuitous ARP and Neighbor Advertisements for all groups' VIPs, and
//! sends them through one packet socket.
//!
//! Each announcement reflects the state when it is sent, not when it was queued. A VIP that has
//! been removed meanwhile, or is still tentative, is skipped, and the frame carries the interface's
//! current MAC address.
//!
//! The tasks are spawned with the queue and end with it. Aborting them loses only announcements
//! that would be repeated anyway.

use std::collections::{BTreeSet, VecDeque};
use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::task::JoinSet;
use tracing::warn;
use vip_base::clock;
use vip_base::error_chain::Chain;
use vip_base::lock::lock;
use vip_core::election::time::Timestamp;
use vip_core::vip::rate_limit::RateLimit;
use vip_netlink::{Announcer, Error, Link, Netlink, NodeKind, ipv6_forwarding};

use crate::clients::Clients;
use crate::vip::fence::AddressFence;
use crate::vip::probing::ProbeSender;
use crate::vip::probing::rate_limits::ARP_GAP;

/// The rate limit for announcements: a switch handles broadcast frames on one slow processor, and
/// drops frames that arrive in a burst.
const ANNOUNCEMENT_RATE: RateLimit = RateLimit::new(32, Duration::from_millis(1));

/// Announces VIPs by ARP or NDP, and queues announcements that would exceed the rate limit.
pub(crate) struct AnnouncementQueue {
    shared: Arc<Shared>,
    /// Sends probes through the same packet socket.
    pub(crate) prober: Arc<ProbeSender>,
    // Dropping this ends the tasks.
    _task: JoinSet<()>,
}

/// The priority of an announcement in the queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Urgency {
    /// Neighbours may still map the VIP to another MAC address, so this announcement goes first.
    Initial,
    /// The VIP has been announced before, and this is only a repeat.
    Again,
}

struct Shared {
    netlink: Arc<Netlink>,
    fence: Option<Arc<AddressFence>>,
    announcer: Arc<Announcer>,
    clients: Option<Clients>,
    queue: Mutex<Queue>,
    filled: Notify,
    /// The VIPs that are waiting for a periodic, low-priority announcement.
    routine: Mutex<BTreeSet<Announcement>>,
    routine_filled: Notify,
}

struct Queue {
    rate_limit: RateLimit,
    initial: VecDeque<Announcement>,
    again: VecDeque<Announcement>,
    /// The contents of `initial` and `again` as a set, for fast duplicate checks.
    queued: BTreeSet<(Urgency, Announcement)>,
}

/// An interface index, and a VIP to announce on it.
type Announcement = (u32, IpAddr);

impl AnnouncementQueue {
    /// Opens the packet socket, and spawns the tasks on the current tokio runtime.
    ///
    /// Frames from a packet socket bypass the nftables rules of `fence`, so the queue itself skips
    /// VIPs whose lease has expired.
    ///
    /// # Errors
    ///
    /// [`Error::Permission`] without `CAP_NET_RAW`, [`Error::Refused`].
    pub(super) fn open(
        fence: Option<Arc<AddressFence>>,
        netlink: Arc<Netlink>,
        clients: Option<Clients>,
    ) -> Result<Self, Error> {
        let announcer = Arc::new(Announcer::open()?);
        let prober = Arc::new(ProbeSender::new(
            Arc::clone(&netlink),
            Arc::clone(&announcer),
        ));
        let shared = Arc::new(Shared {
            netlink,
            fence,
            announcer,
            clients,
            queue: Mutex::new(Queue::new()),
            filled: Notify::new(),
            routine: Mutex::default(),
            routine_filled: Notify::new(),
        });
        let mut task = JoinSet::new();
        let running = Arc::clone(&shared);
        task.spawn(async move { running.run().await });
        let running = Arc::clone(&shared);
        task.spawn(async move { running.run_routine().await });
        Ok(Self {
            shared,
            prober,
            _task: task,
        })
    }

    /// Returns whether a VIP's lease has expired, so that the fence drops its packets.
    pub(super) fn is_mute(&self, address: IpAddr) -> bool {
        self.shared.is_mute(address)
    }

    /// Announces a VIP on an interface: at once if the queue is empty and the rate limit allows,
    /// and otherwise through the queue.
    ///
    /// # Errors
    ///
    /// Those of [`Announcer::announce`], if the VIP was announced at once. Later failures are
    /// logged.
    pub(crate) async fn announce(
        &self,
        interface: u32,
        address: IpAddr,
        urgency: Urgency,
    ) -> Result<(), Error> {
        let wanted = (interface, address);
        if lock(&self.shared.queue).admits(clock::now(), wanted, urgency) {
            return self.shared.send_announcement(wanted).await;
        }
        self.shared.filled.notify_one();
        Ok(())
    }

    /// Queues a periodic, low-priority announcement. These are sent [`ARP_GAP`] apart.
    pub(super) fn announce_routinely(&self, interface: u32, address: IpAddr) {
        lock(&self.shared.routine).insert((interface, address));
        self.shared.routine_filled.notify_one();
    }

    /// Asks the network whether another machine also has `address`, one of this host's VIPs.
    /// `source` is the probe's sender IP. Does not wait for a reply.
    ///
    /// # Errors
    ///
    /// Those of [`Announcer::solicit`].
    pub(crate) fn probe_others(
        &self,
        link: &Link,
        source: IpAddr,
        address: IpAddr,
    ) -> Result<(), Error> {
        if self.shared.is_mute(source) {
            return Ok(());
        }
        self.prober.send(link, Some(source), address)
    }
}

impl Queue {
    const fn new() -> Self {
        Self {
            rate_limit: ANNOUNCEMENT_RATE,
            initial: VecDeque::new(),
            again: VecDeque::new(),
            queued: BTreeSet::new(),
        }
    }

    /// Returns whether the announcement may be sent now. If not, it is queued.
    fn admits(&mut self, now: Timestamp, wanted: Announcement, urgency: Urgency) -> bool {
        let is_idle = self.initial.is_empty() && self.again.is_empty();
        if is_idle && self.rate_limit.next(now) <= now {
            self.rate_limit.sent(now);
            return true;
        }
        let line = match urgency {
            Urgency::Initial => &mut self.initial,
            Urgency::Again => &mut self.again,
        };
        if self.queued.insert((urgency, wanted)) {
            line.push_back(wanted);
        }
        false
    }

    /// Returns when the next announcement may be sent, if one is waiting.
    fn due(&self, now: Timestamp) -> Option<Timestamp> {
        let waits = !self.initial.is_empty() || !self.again.is_empty();
        waits.then(|| self.rate_limit.next(now))
    }

    /// Removes the next announcement from the queue, and counts it as sent.
    fn pop(&mut self, now: Timestamp) -> Option<Announcement> {
        self.rate_limit.sent(now);
        let next = match self.initial.pop_front() {
            Some(initial) => (Urgency::Initial, initial),
            None => (Urgency::Again, self.again.pop_front()?),
        };
        self.queued.remove(&next);
        Some(next.1)
    }
}

impl Shared {
    async fn run(&self) {
        loop {
            let now = clock::now();
            let due = lock(&self.queue).due(now);
            match due {
                None => self.filled.notified().await,
                Some(at) if at > now => tokio::time::sleep(at.since(now)).await,
                Some(_) => self.announce_next().await,
            }
        }
    }

    async fn run_routine(&self) {
        loop {
            self.routine_filled.notified().await;
            let waiting = lock(&self.routine).clone();
            for wanted @ (interface, address) in waiting {
                lock(&self.routine).remove(&wanted);
                let is_here = self
                    .netlink
                    .read_fresh(|tables| tables.at(interface, address).next().is_some());
                if is_here.await.unwrap_or(true) {
                    self.announce_or_warn(wanted).await;
                    tokio::time::sleep(ARP_GAP).await;
                }
            }
        }
    }

    async fn announce_next(&self) {
        let next = lock(&self.queue).pop(clock::now());
        if let Some(wanted) = next {
            self.announce_or_warn(wanted).await;
        }
    }

    async fn announce_or_warn(&self, wanted: Announcement) {
        if let Err(error) = self.send_announcement(wanted).await {
            warn!(
                address = %wanted.1,
                error = %Chain(&error),
                "cannot announce the VIP, so clients may still send to its previous host; \
                 retrying; grant CAP_NET_RAW, and check that the interface is up"
            );
        }
    }

    /// Announces a VIP, unless it is missing from the interface, tentative, or past its lease.
    async fn send_announcement(&self, (interface, address): Announcement) -> Result<(), Error> {
        let there = self.netlink.read_fresh(|tables| {
            let usable = tables.at(interface, address).any(|one| !one.tentative);
            tables.link_at(interface).filter(|_| usable).cloned()
        });
        let there = there.await?.map(|link| (node_kind(&link, address), link));
        let Some((kind, link)) = there.filter(|_| !self.is_mute(address)) else {
            return Ok(());
        };
        let sent = match self.announcer.announce(&link, address, kind) {
            // Loopback and tunnels have no neighbours that need to know.
            Err(Error::NotEthernet(_)) => Ok(()),
            sent => sent,
        };
        if let (Ok(()), Some(clients)) = (&sent, &self.clients) {
            clients.announced(address);
        }
        sent
    }

    /// Returns whether a VIP's lease has expired. A daemon that resumes from a pause has overdue
    /// announcements, but another host may have the VIP by then.
    fn is_mute(&self, address: IpAddr) -> bool {
        self.fence
            .as_ref()
            .is_some_and(|fence| fence.has_ended(address))
    }
}

pub(super) fn node_kind(link: &Link, address: IpAddr) -> NodeKind {
    if address.is_ipv4() {
        // ARP has no router flag, so the value does not matter for IPv4.
        return NodeKind::Host;
    }
    match ipv6_forwarding(&link.name) {
        Some(true) => NodeKind::Router,
        Some(false) | None => NodeKind::Host,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn wanted(number: u32) -> Announcement {
        (3, IpAddr::V4(number.into()))
    }

    #[test]
    fn first_announcements_precede_repeats_and_duplicates_are_merged() {
        let now = Timestamp::from_boot(Duration::from_secs(100));
        let mut queue = Queue::new();
        let admitted = (0..100).filter(|number| queue.admits(now, wanted(*number), Urgency::Again));
        assert_eq!(admitted.count(), 32);
        for number in [200, 201, 200] {
            assert!(!queue.admits(now, wanted(number), Urgency::Initial));
        }
        assert!(!queue.admits(now, wanted(50), Urgency::Again));
        let mut at = now;
        let mut order = Vec::new();
        while let Some(due) = queue.due(at) {
            at = due;
            order.extend(queue.pop(at));
        }
        let rest = (32..100).map(wanted);
        let expected: Vec<_> = [wanted(200), wanted(201)].into_iter().chain(rest).collect();
        assert_eq!(order, expected);
        assert_eq!(at.since(now), Duration::from_millis(70));
        // A new announcement does not overtake those that are waiting.
        assert!(!queue.admits(at, wanted(1), Urgency::Initial));
        assert!(!queue.admits(at + Duration::from_secs(1), wanted(2), Urgency::Initial));
    }
}
