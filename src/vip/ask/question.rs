//! Applier: sends one question, and collects the machines that answer it.

use std::collections::VecDeque;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use tokio::time::Instant;
use vip_base::lock::lock;
use vip_core::vip::survey::MOST_MACHINES;
use vip_netlink::listen::HeardClaim;
use vip_netlink::{Announcer, Claim, Error, Interest, Link, Netlink};

use super::answers::{Answers, ExpectedAnswers};
use super::pace::Paces;

/// Asks for all groups of a process, or for a command.
pub(crate) struct Asker {
    pub(super) netlink: Arc<Netlink>,
    pub(super) paces: Paces,
    announcer: Arc<Announcer>,
    claims: Answers,
    /// Whether to pass over the MACs of this host. Some switches send our own frames back, and other interfaces answer, too.
    ignores_own: bool,
    /// Their sockets look at every packet of the host, so they are open only during a question.
    echo_replies: Mutex<Weak<Answers>>,
}

/// Returns whether a claim answers a probe, and is no late answer to an ordinary request. By ARP, it is the reply to no
/// address; by NDP, it is the one that goes to all nodes, unsolicited (RFC 4861 section 7.2.4).
pub(crate) const fn answers_probe(claim: &Claim) -> bool {
    claim.is_answer == claim.address.is_ipv4()
}

impl Asker {
    pub(crate) fn new(netlink: Arc<Netlink>, announcer: Arc<Announcer>) -> Self {
        Self {
            netlink,
            paces: Paces::new(),
            announcer,
            claims: Answers::new([Interest::Arp, Interest::Advertisements]),
            ignores_own: true,
            echo_replies: Mutex::default(),
        }
    }

    /// Opens a packet socket of its own, which needs `CAP_NET_RAW`. A command asks only for addresses that this host lacks, so
    /// it counts every answer: a clone may have one of this host's MACs.
    pub(crate) fn open(netlink: Arc<Netlink>) -> Result<Self, Error> {
        let mut asker = Self::new(netlink, Arc::new(Announcer::open()?));
        asker.ignores_own = false;
        Ok(asker)
    }

    /// Asks by ARP or NDP who has an address: in the name of `source`, or else by a probe. Does not wait for an answer.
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

    /// Asks in the same way, and returns what other machines claim in time. It stops at a claim that `is_enough`.
    pub(crate) async fn who_answers(
        &self,
        link: &Link,
        source: Option<IpAddr>,
        address: IpAddr,
        within: Duration,
        is_enough: impl Fn(&Claim) -> bool,
    ) -> Result<Vec<Claim>, Error> {
        let answers = self.ask(link, source, address)?;
        self.collect(answers, within, |_| true, is_enough).await
    }

    /// Does the same, but passes over the requests and announcements of those machines. Only a reply shows that frames pass
    /// both ways: a port that sends nothing may still receive.
    pub(crate) async fn who_replies(
        &self,
        link: &Link,
        source: Option<IpAddr>,
        address: IpAddr,
        within: Duration,
        is_enough: impl Fn(&Claim) -> bool,
    ) -> Result<Vec<Claim>, Error> {
        let answers = self.ask(link, source, address)?;
        // The reply to a probe may look like an announcement.
        let is_reply =
            |heard: &HeardClaim| !(heard.is_request || heard.is_announcement && source.is_some());
        self.collect(answers, within, is_reply, is_enough).await
    }

    async fn collect(
        &self,
        mut answers: ExpectedAnswers,
        within: Duration,
        counts: impl Fn(&HeardClaim) -> bool,
        is_enough: impl Fn(&Claim) -> bool,
    ) -> Result<Vec<Claim>, Error> {
        let (until, mut claims) = (Instant::now() + within, Vec::new());
        while claims.len() < MOST_MACHINES
            && !claims.last().is_some_and(&is_enough)
            && let Some(heard @ HeardClaim { claim, .. }) = answers.next(until).await
        {
            let is_own = self.netlink.look(|tables| tables.is_own(claim.mac));
            if counts(&heard) && !(claims.contains(&claim) || self.ignores_own && is_own.await?) {
                claims.push(claim);
            }
        }
        Ok(claims)
    }

    /// Returns the machines that have last spoken on an interface, as a client does that looks for an address by ARP.
    pub(crate) fn overheard(&self, link: &Link) -> VecDeque<IpAddr> {
        self.claims.overheard(link.index)
    }

    pub(super) fn ask(
        &self,
        link: &Link,
        source: Option<IpAddr>,
        address: IpAddr,
    ) -> Result<ExpectedAnswers, Error> {
        let answers = self.claims.receive(link.index, address)?;
        self.send(link, source, address).map(|()| answers)
    }

    /// Sends a ping in a broadcast frame. Its replies arrive for as long as the caller keeps `sockets`.
    pub(super) fn ping(
        &self,
        sockets: &Answers,
        link: &Link,
        source: IpAddr,
        address: IpAddr,
    ) -> Result<ExpectedAnswers, Error> {
        let replies = sockets.receive(link.index, address)?;
        self.announcer.ping(link, source, address).map(|()| replies)
    }

    pub(super) fn ping_sockets(&self) -> Arc<Answers> {
        let mut open = lock(&self.echo_replies);
        let interests = [Interest::EchoRepliesV4, Interest::EchoRepliesV6];
        let sockets = open.upgrade();
        let sockets = sockets.unwrap_or_else(|| Arc::new(Answers::new(interests)));
        *open = Arc::downgrade(&sockets);
        sockets
    }
}
