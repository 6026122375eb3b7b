//! Applier: finds out whether any machine has a virtual IP.
//!
//! The kernel's table of neighbours would not do: it remembers a dead leader for a while, and has one machine for each
//! address, which may be a gateway that answers for all.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::sleep;
use vip_base::error_chain::Chain;
use vip_netlink::{Announcer, Error, Interest, Link, Listener, Netlink, Tables, is_covered};

use super::plan::{Refusal, VirtualIp};
use super::{PAUSE, TRIES, datagrams};
use crate::vip::conflict_questions::{Place, own_addresses, source};
use crate::vip::probe::far_from;

/// The time between two frames, so that their answers find room in the socket.
const GAP: Duration = Duration::from_millis(1);

/// How to ask for an address.
#[expect(
    clippy::large_enum_variant,
    reason = "nearly all addresses have neighbours"
)]
enum Way {
    /// By ARP or NDP. A machine that also answers `control`, the question for this host's own address, answers for
    /// every address.
    Neighbours {
        question: Question,
        control: Option<Question>,
        /// In this host's name, because some switches drop ARP probes: for the address, and for two others. Proxy ARP
        /// answers all three.
        named: Vec<Question>,
    },
    /// By a datagram, because its interface has no neighbours.
    Routed,
}

struct Question {
    link: Link,
    source: IpAddr,
    address: IpAddr,
}

/// The MAC addresses of the machines that have claimed each address, and whether they have answered a probe.
type Claims = BTreeMap<Place, BTreeMap<String, bool>>;

/// Questions by what they ask for, and in whose name.
type Questions<'a> = BTreeMap<(Place, IpAddr), &'a Question>;

/// Asks for all these addresses at once. Returns those that answer, or cannot be asked.
pub(super) async fn refusals(vips: &[&VirtualIp]) -> BTreeMap<IpAddr, Refusal> {
    ask(vips).await.unwrap_or_else(|error| {
        let why = Chain(&error).to_string();
        let refusal =
            |vip: &&VirtualIp| (vip.address, Refusal::CannotAsk(vip.address, why.clone()));
        vips.iter().map(refusal).collect()
    })
}

async fn ask(vips: &[&VirtualIp]) -> Result<BTreeMap<IpAddr, Refusal>, Error> {
    let ways = |tables: &Tables| vips.iter().map(|vip| way(tables, vip, vips)).collect();
    let ways: Vec<_> = Netlink::open()?.look(ways).await?;
    let mut questions = BTreeMap::new();
    for way in &ways {
        if let Ok(Way::Neighbours {
            question,
            control,
            named,
        }) = way
        {
            questions.extend(
                control
                    .iter()
                    .chain([question])
                    .chain(named)
                    .map(|one| ((one.place(), one.source), one)),
            );
        }
    }
    let claims = &claims(&questions).await?;
    let refusals = vips.iter().zip(ways).map(|(vip, way)| async move {
        let refusal = match way {
            Ok(way) => judge(vip.address, &way, claims).await?,
            Err(refusal) => refusal,
        };
        Some((vip.address, refusal))
    });
    Ok(join_all(refusals).await.into_iter().flatten().collect())
}

fn way(tables: &Tables, vip: &VirtualIp, all: &[&VirtualIp]) -> Result<Way, Refusal> {
    let address = vip.address;
    let cannot = |why: &str| Refusal::CannotAsk(address, why.to_owned());
    if tables.count(address) > 0 {
        return Err(Refusal::AddressAnswers(address, "on this host".to_owned()));
    }
    let link = match &vip.interface {
        Some(name) => tables.link(name),
        None => tables
            .links()
            .find(|link| is_covered(address, tables.networks(link.index))),
    };
    let link = link.ok_or_else(|| cannot("this host is not on its network"))?;
    if !link.arp || link.mac.is_none() {
        return Ok(Way::Routed);
    }
    if !link.up || !link.carrier {
        return Err(cannot("the interface is down or has no carrier"));
    }
    let question = |address| {
        Some(Question {
            link: link.clone(),
            source: source(tables, link, address)?,
            address,
        })
    };
    let mut own = own_addresses(tables, link.index).map(|own| own.address);
    let own = own.find(|own| own.is_ipv4() == address.is_ipv4());
    let is_vip = |other: &IpAddr| all.iter().any(|vip| vip.address == *other);
    let named = [address].into_iter().chain(far_from(address, is_vip));
    let named = named.filter_map(|address| {
        Some(Question {
            source: own.filter(IpAddr::is_ipv4)?,
            ..question(address)?
        })
    });
    Ok(Way::Neighbours {
        named: named.collect(),
        question: question(address).ok_or_else(|| cannot("the interface has no IPv6 address"))?,
        control: own.and_then(question),
    })
}

async fn claims(questions: &Questions<'_>) -> Result<Claims, Error> {
    let mut claims: Claims = questions
        .keys()
        .map(|(place, _)| (*place, BTreeMap::new()))
        .collect();
    if questions.is_empty() {
        return Ok(claims);
    }
    let arp = Listener::open(Interest::Arp)?;
    let ndp = Listener::open(Interest::Advertisements)?;
    let mut asking = std::pin::pin!(send(questions));
    loop {
        let (interface, claim) = tokio::select! {
            asked = &mut asking => return asked.map(|()| claims),
            heard = arp.next() => heard?,
            heard = ndp.next() => heard?,
        };
        let place = (interface, claim.address);
        if let Some(machines) = claims.get_mut(&place) {
            *machines.entry(claim.mac.to_string()).or_default() |= claim.is_answer;
        }
    }
}

async fn send(questions: &Questions<'_>) -> Result<(), Error> {
    let announcer = Announcer::open()?;
    for _ in 0..TRIES {
        for question in questions.values() {
            announcer.solicit(&question.link, question.source, question.address)?;
            sleep(GAP).await;
        }
        sleep(PAUSE).await;
    }
    Ok(())
}

async fn judge(address: IpAddr, way: &Way, claims: &Claims) -> Option<Refusal> {
    let place = match way {
        Way::Neighbours {
            question,
            control,
            named,
        } => {
            let answers = |it: &Question, mac| {
                claims
                    .get(&it.place())
                    .is_some_and(|all| all.contains_key(mac))
            };
            let (mac, _) = claims
                .get(&question.place())?
                .iter()
                .find(|(mac, to_probe)| {
                    let is_proxy = !**to_probe
                        && !named.is_empty()
                        && named.iter().all(|it| answers(it, *mac));
                    !is_proxy && !control.iter().any(|it| answers(it, *mac))
                })?;
            format!("on the machine with the MAC {mac}")
        }
        Way::Routed => match datagrams::is_reached(address).await {
            Ok(true) => "on another machine".to_owned(),
            Ok(false) => return None,
            Err(error) => return Some(Refusal::CannotAsk(address, error.to_string())),
        },
    };
    Some(Refusal::AddressAnswers(address, place))
}

impl Question {
    const fn place(&self) -> Place {
        (self.link.index, self.address)
    }
}
