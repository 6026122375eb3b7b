//! Applier: sends one ARP request, IPv6 neighbour solicitation or ping to the network, and collects
//! the replies.

use std::collections::VecDeque;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use tokio::time::Instant;
use vip_base::lock::lock;
use vip_core::vip::holder_probe::MAX_MACHINES;
use vip_netlink::listen::ReceivedClaim;
use vip_netlink::{Announcer, Claim, Error, Interest, Link, Netlink};

use super::rate_limits::ProbeRateLimits;
use super::replies::{ExpectedReplies, ReplyDispatcher};

/// Sends probes for all groups of a daemon, or for a CLI command.
pub(crate) struct ProbeSender {
    pub(super) netlink: Arc<Netlink>,
    pub(super) rate_limits: ProbeRateLimits,
    announcer: Arc<Announcer>,
    claims: ReplyDispatcher,
    /// Whether to ignore replies from this host's own MAC addresses. Some switches reflect our
    /// frames, and other local interfaces may reply too.
    ignores_own: bool,
    /// The sockets for ping replies. Their filters run on every IP packet, so they are open only
    /// during a probe.
    echo_replies: Mutex<Weak<ReplyDispatcher>>,
}

/// Returns whether a received frame is the reply to a probe that had no source IP, rather than a
/// late reply to an ordinary request.
///
/// Such a reply looks different in each protocol:
///
/// - ARP: a reply to the IP 0.0.0.0, so `is_answer` is true.
/// - NDP: an unsolicited advertisement to all nodes (RFC 4861 section 7.2.4), so `is_answer` is
///   false.
pub(crate) const fn answers_probe(claim: &Claim) -> bool {
    claim.is_answer == claim.address.is_ipv4()
}

impl ProbeSender {
    pub(crate) fn new(netlink: Arc<Netlink>, announcer: Arc<Announcer>) -> Self {
        Self {
            netlink,
            rate_limits: ProbeRateLimits::new(),
            announcer,
            claims: ReplyDispatcher::new([Interest::Arp, Interest::Advertisements]),
            ignores_own: true,
            echo_replies: Mutex::default(),
        }
    }

    /// Creates a prober for a CLI command, with its own packet socket, which needs `CAP_NET_RAW`.
    ///
    /// Unlike the daemon's prober, it accepts replies that carry one of this host's MAC addresses.
    /// A command only probes VIPs that this host lacks, so such a reply comes from another machine
    /// with the same MAC, such as a cloned VM.
    pub(crate) fn open(netlink: Arc<Netlink>) -> Result<Self, Error> {
        let mut asker = Self::new(netlink, Arc::new(Announcer::open()?));
        asker.ignores_own = false;
        Ok(asker)
    }

    /// Sends an ARP or NDP request for `address`, from `source` or else without a source IP. Does
    /// not wait for a reply.
    pub(crate) fn send(
        &self,
        link: &Link,
        source: Option<IpAddr>,
        address: IpAddr,
    ) -> Result<(), Error> {
        match source {
            Some(source) => self.announcer.solicit(link, source, address),
            None => self.announcer.probe(link, address),
        }
    }

    /// Sends an ARP or NDP request, and returns the claims to `address` received within the
    /// timeout. Stops early at a claim for which `is_enough` returns true.
    pub(crate) async fn find_responders(
        &self,
        link: &Link,
        source: Option<IpAddr>,
        address: IpAddr,
        within: Duration,
        is_enough: impl Fn(&Claim) -> bool,
    ) -> Result<Vec<Claim>, Error> {
        let answers = self.send_probe(link, source, address)?;
        self.collect(answers, within, |_| true, is_enough).await
    }

    /// Sends an ARP or NDP request for `address`, and returns the replies. ARP requests and
    /// announcements from that address are ignored: a broken switch port may still receive those,
    /// so only a reply proves that frames pass in both directions.
    pub(crate) async fn who_replies(
        &self,
        link: &Link,
        source: Option<IpAddr>,
        address: IpAddr,
        within: Duration,
        is_enough: impl Fn(&Claim) -> bool,
    ) -> Result<Vec<Claim>, Error> {
        let answers = self.send_probe(link, source, address)?;
        // Accept only replies. If our probe had no source IP, accept announcements too, because the
        // reply to such a probe may have that form.
        let is_reply = |received: &ReceivedClaim| {
            !(received.is_request || received.is_announcement && source.is_some())
        };
        self.collect(answers, within, is_reply, is_enough).await
    }

    async fn collect(
        &self,
        mut answers: ExpectedReplies,
        within: Duration,
        counts: impl Fn(&ReceivedClaim) -> bool,
        is_enough: impl Fn(&Claim) -> bool,
    ) -> Result<Vec<Claim>, Error> {
        let (until, mut claims) = (Instant::now() + within, Vec::new());
        while claims.len() < MAX_MACHINES
            && !claims.last().is_some_and(&is_enough)
            && let Some(received @ ReceivedClaim { claim, .. }) = answers.next(until).await
        {
            let is_own = self.netlink.read_fresh(|tables| tables.is_own(claim.mac));
            if counts(&received) && !(claims.contains(&claim) || self.ignores_own && is_own.await?)
            {
                claims.push(claim);
            }
        }
        Ok(claims)
    }

    /// Returns the IPs of machines recently seen on an interface, for example in a client's ARP
    /// request.
    pub(crate) fn overheard(&self, link: &Link) -> VecDeque<IpAddr> {
        self.claims.overheard(link.index)
    }

    pub(super) fn send_probe(
        &self,
        link: &Link,
        source: Option<IpAddr>,
        address: IpAddr,
    ) -> Result<ExpectedReplies, Error> {
        let answers = self.claims.receive(link.index, address)?;
        self.send(link, source, address).map(|()| answers)
    }

    /// Sends a ping in a broadcast frame. Its replies arrive for as long as the caller keeps `sockets`.
    pub(super) fn ping(
        &self,
        sockets: &ReplyDispatcher,
        link: &Link,
        source: IpAddr,
        address: IpAddr,
    ) -> Result<ExpectedReplies, Error> {
        let replies = sockets.receive(link.index, address)?;
        self.announcer.ping(link, source, address).map(|()| replies)
    }

    pub(super) fn ping_sockets(&self) -> Arc<ReplyDispatcher> {
        let mut open = lock(&self.echo_replies);
        let interests = [Interest::EchoRepliesV4, Interest::EchoRepliesV6];
        let sockets = open.upgrade();
        let sockets = sockets.unwrap_or_else(|| Arc::new(ReplyDispatcher::new(interests)));
        *open = Arc::downgrade(&sockets);
        sockets
    }
}
