//! Driver: sends the pings of a [`Survey`], which finds out whether another machine has a group's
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
use vip_core::vip::survey::{MOST_ADDRESSES, Survey, SurveyQuestion, Way};
use vip_netlink::{Error, Link, Tables};

use super::question::Asker;
use super::source;
use crate::config::Vip;

impl Asker {
    /// Probes the first `MOST_ADDRESSES` VIPs for another holder. Returns the start time, and the
    /// result for each VIP that could be probed. `hosts` are the IPs of the group's known hosts,
    /// and `last` is the machine that replied last time.
    pub(crate) async fn survey(
        &self,
        vips: &[Vip],
        hosts: &[IpAddr],
        last: Option<Occupant>,
    ) -> (Timestamp, Vec<(IpAddr, Reply)>) {
        self.paces.takeover.wait().await;
        let (asked_at, _sockets) = (clock::now(), self.ping_sockets());
        let mut survey = Survey::new(vips.iter().map(|vip| vip.address), last);
        while let Some(questions) = survey.next_round(|| self.paces.recheck.allows_now()) {
            if let Err(error) = self.round(&mut survey, vips, questions, hosts).await {
                warn!(error = %Chain(&error), "cannot probe whether another host still has the VIP; relying on the lock alone");
                return (asked_at, Vec::new());
            }
        }
        (asked_at, survey.replies())
    }

    /// Probes all of `vips` in rate-limited batches, waiting at least `pause` before each batch.
    pub(crate) async fn survey_slowly(
        &self,
        vips: &[Vip],
        pause: Duration,
    ) -> Vec<(IpAddr, Reply)> {
        let mut replies = Vec::new();
        for batch in vips.chunks(MOST_ADDRESSES) {
            let turns = batch.iter().map(|_| self.paces.routine.reserve());
            let pause = turns.fold(pause, Duration::max);
            sleep(pause).await;
            replies.extend(self.survey(batch, &[], None).await.1);
        }
        replies
    }

    /// Returns whether `host` replies to the broadcast-frame ping that is used to probe for VIPs.
    pub(crate) async fn reaches(&self, vip: &Vip, host: IpAddr) -> bool {
        let sockets = self.ping_sockets();
        // Try twice, since a frame may be lost.
        for _ in 0..2 {
            if let Ok(Some((link, source))) = self.place(&vip.interface, host).await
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

    /// Runs one round of probes. They are all sent at once, because the VIPs may be moving between
    /// hosts.
    async fn round(
        &self,
        survey: &mut Survey,
        vips: &[Vip],
        questions: Vec<SurveyQuestion>,
        hosts: &[IpAddr],
    ) -> Result<(), Error> {
        let (sockets, mut expected, mut interfaces) =
            (self.ping_sockets(), Vec::new(), BTreeSet::new());
        for (number, (vip, question)) in vips.iter().zip(questions).enumerate() {
            let Some((link, source)) = self.place(&vip.interface, vip.address).await? else {
                continue;
            };
            survey.note_asked(number);
            let replies = self.ping(&sockets, &link, source, vip.address)?;
            expected.push((number, Way::Ping, replies));
            if question.asks_for_claim {
                let claims = self.ask(&link, Some(source), vip.address)?;
                expected.push((number, Way::Claim, claims));
            }
            let pings_hosts = question.pings_hosts && interfaces.insert(link.index);
            for host in hosts.iter().filter(|_| pings_hosts) {
                if let Some((link, source)) = self.place(&vip.interface, *host).await? {
                    let replies = self.ping(&sockets, &link, source, *host)?;
                    expected.push((number, Way::AsHost, replies));
                }
            }
        }
        if !expected.is_empty() {
            sleep(HOLDER_ANSWER_TIME).await;
        }
        let hear_others = |tables: &Tables| {
            for (number, way, answers) in expected {
                let others = answers
                    .so_far()
                    .into_iter()
                    .filter(|mac| !tables.is_own(*mac));
                others.for_each(|mac| survey.hear(number, way, mac.0));
            }
        };
        self.netlink.look(hear_others).await
    }

    /// Returns the interface and source IP for pinging `address`; `None` if no ping can be sent, or
    /// a reply would be meaningless.
    async fn place(
        &self,
        interface: &str,
        address: IpAddr,
    ) -> Result<Option<(Link, IpAddr)>, Error> {
        let place = |tables: &Tables| {
            let link = tables.link(interface);
            let link = link.filter(|link| link.arp && link.mac.is_some())?;
            // If this host also has the IP on another interface, such as `lo`, assume that every
            // host does and would reply.
            let is_everywhere = tables.count(address) > tables.at(link.index, address).count();
            let source = source::own(tables, link, address).filter(|_| !is_everywhere)?;
            Some((link.clone(), source))
        };
        self.netlink.look(place).await
    }
}
