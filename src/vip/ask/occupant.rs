//! Applier: finds the machine that has an address by ARP or NDP, for a first leader, `doctor` and `failover`.
//! [`Answered`] tells it from a proxy.

use std::net::IpAddr;
use std::time::Duration;

use vip_core::vip::proxy::{Answered, far_from};
use vip_netlink::{Claim, Error, Link, Mac, Tables};

use super::question::{Asker, answers_probe};
use super::source;

/// How long a machine may take to answer a daemon for an address that it has.
const ANSWER_TIME: Duration = Duration::from_millis(100);

/// The same for a proxy: Linux waits for up to 0.8 s (`proxy_delay`).
const PROXY_ANSWER_TIME: Duration = Duration::from_secs(1);

/// How long a command listens, and how often it asks meanwhile. Unlike a daemon, it will not come back to a lost question.
pub(super) const COMMAND_PATIENCE: Duration = Duration::from_millis(1500);
pub(super) const COMMAND_TRIES: u32 = 3;

/// Who asks.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Manner {
    /// A first leader, at its start.
    Urgent,
    /// A first leader that has been waiting.
    Routine,
    /// A command that says what a first leader would find.
    Report,
    /// A command that lets a host add the address at once. It also sends probes, which show a holder that is a proxy, too.
    Strict,
}

impl Asker {
    /// Returns a machine that answers for an address, and is no proxy.
    pub(crate) async fn occupant(
        &self,
        link: &Link,
        address: IpAddr,
        is_vip: impl Fn(&IpAddr) -> bool,
        manner: Manner,
    ) -> Result<Option<Mac>, Error> {
        let sources = |tables: &Tables| {
            let own = source::unique(tables, link.index, address, &is_vip);
            (
                own,
                own.and_then(|own| source::neutral(tables, link.index, own)),
            )
        };
        let (own, neutral) = self.netlink.look(sources).await?;
        let (tries, within) = match manner {
            Manner::Urgent | Manner::Routine => (1, ANSWER_TIME),
            Manner::Report | Manner::Strict => (COMMAND_TRIES, COMMAND_PATIENCE),
        };
        let pace = match manner {
            Manner::Routine => &self.paces.routine,
            Manner::Urgent | Manner::Report | Manner::Strict => &self.paces.urgent,
        };
        let ask = async |is_wanted: bool, source, asked, within: Duration| {
            let mut claims = Vec::new();
            for _ in (0..tries).filter(|_| is_wanted) {
                pace.wait().await;
                let answers = self.who_answers(link, source, asked, within / tries, |_| false);
                claims.extend(answers.await?);
            }
            Ok::<_, Error>(claims)
        };
        let probes = manner == Manner::Strict && address.is_ipv4();
        // In this host's name, because some switches drop what comes from 0.0.0.0.
        let (named, probed) = tokio::try_join!(
            ask(true, own, address, within),
            ask(probes, None, address, within)
        )?;
        if named.is_empty() && probed.is_empty() {
            return Ok(None);
        }
        let [first, second] = far_from(address, &is_vip);
        // Without a probe, a holder that is also a proxy could not be told from any other.
        let asks = |other| !is_vip(other) && (probes || manner != Manner::Strict);
        let (for_own, for_first, for_second) = tokio::join!(
            ask(
                neutral.is_some(),
                neutral,
                own.unwrap_or(address),
                PROXY_ANSWER_TIME
            ),
            ask(asks(&first), own, first, PROXY_ANSWER_TIME),
            ask(asks(&second), own, second, PROXY_ANSWER_TIME)
        );
        let answered = |mac: Mac| {
            let has =
                |claims: &Result<Vec<Claim>, _>| claims.iter().flatten().any(|it| it.mac == mac);
            Answered {
                for_own: has(&for_own),
                for_others: has(&for_first) && has(&for_second),
                to_probe: probed.iter().any(|it| it.mac == mac && answers_probe(it)),
            }
        };
        let mut machines = named.iter().chain(&probed).map(|claim| claim.mac);
        Ok(machines.find(|mac| !answered(*mac).is_proxy()))
    }
}
