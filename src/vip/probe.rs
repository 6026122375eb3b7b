//! Applier: finds out whether somebody else has put a group's address on a machine: another group on another one, or
//! vip-manager on this one.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::{Instant, sleep, timeout_at};
use tracing::warn;
use vip_base::error_chain::Chain;
use vip_base::lock::lock;
use vip_core::election::status::Occupant;
use vip_core::vip::pace::RateLimit;
use vip_netlink::{Error, Link, Mac, Tables};

use crate::config::{Group, Vip};
use crate::peers::own::lacks_address;
use crate::vip::announcement_queue::take_turn;
use crate::vip::conflict_questions::{own_addresses, source};
use crate::vip::old_holder::HolderSearch;
use crate::vip::shared_kernel::SharedKernel;

/// How long a machine may take to answer for an address that it has.
const ANSWER: Duration = Duration::from_millis(100);

/// The same for a proxy: Linux waits for up to 0.8 s (`proxy_delay`).
const PROXY_ANSWER: Duration = Duration::from_secs(1);

/// The rate of questions at a start, as that of announcements; and afterwards, far below what ARP inspection allows.
const URGENT: RateLimit = RateLimit::new(32, Duration::from_millis(1));
const AT_REST: RateLimit = RateLimit::new(1, Duration::from_millis(500));

/// Asks for all groups of a process, as the newest configuration has them.
pub(crate) struct Prober {
    /// `None` beside vip-manager.
    kernel: Option<Arc<SharedKernel>>,
    pub(crate) old_holders: Option<Arc<HolderSearch>>,
    /// What vip-manager was told for each group: its address, and how long it may need to take that off.
    managers: Mutex<BTreeMap<String, (Option<IpAddr>, Duration)>>,
    vips: Mutex<BTreeSet<IpAddr>>,
    urgent: Mutex<RateLimit>,
    at_rest: Mutex<RateLimit>,
}

/// Where to ask, and at which rate.
struct Network<'a> {
    kernel: &'a SharedKernel,
    link: Link,
    pace: &'a Mutex<RateLimit>,
}

impl Prober {
    pub(crate) fn new(kernel: Option<Arc<SharedKernel>>) -> Self {
        Self {
            old_holders: kernel.clone().map(HolderSearch::new).map(Arc::new),
            kernel,
            managers: Mutex::default(),
            vips: Mutex::default(),
            urgent: Mutex::new(URGENT),
            at_rest: Mutex::new(AT_REST),
        }
    }

    /// Takes the groups of a new configuration. Another `ip` or `interval` for vip-manager starts no group over.
    pub(crate) fn set_groups(&self, groups: &[Arc<Group>]) {
        *lock(&self.vips) = groups.iter().flat_map(|group| group.addresses()).collect();
        let managers = groups
            .iter()
            .filter_map(|group| Some((group.name().to_owned(), manager(group)?)));
        *lock(&self.managers) = managers.collect();
    }

    /// Returns how long vip-manager may need to take the address off, unless this host certainly does not have it;
    /// and whether the address was seen here.
    pub(crate) fn look_for_address(&self, group: &Group) -> (Option<Duration>, bool) {
        // vip-manager may still run with what the file said when the group began.
        let newest = lock(&self.managers).get(group.name()).copied();
        let both = manager(group).into_iter().chain(newest);
        let left: Vec<_> = both
            .filter(|(address, _)| !address.is_some_and(lacks_address))
            .collect();
        let is_seen = left.iter().any(|(address, _)| address.is_some());
        (left.into_iter().map(|(_, time)| time).max(), is_seen)
    }

    /// Returns the longest time that any vip-manager may need for that.
    pub(crate) fn longest_removal(&self) -> Duration {
        lock(&self.managers)
            .values()
            .map(|(_, time)| *time)
            .max()
            .unwrap_or_default()
    }

    /// Returns a machine that answers for an address of the group. Where nobody can be asked, as on loopback, there is none.
    pub(crate) async fn occupant(&self, group: &Group, is_urgent: bool) -> Option<Occupant> {
        let kernel = self.kernel.as_ref()?;
        let pace = if is_urgent {
            &self.urgent
        } else {
            &self.at_rest
        };
        let asking = group.vips.iter().map(|vip| async move {
            let address = vip.address;
            let found = self.holder(kernel, pace, vip).await;
            if let Err(error) = &found && !matches!(error, Error::NotEthernet { .. }) {
                warn!(%address, error = %Chain(error), "asking whether the address is in use failed, going on as if it were not");
            }
            let Mac(mac) = found.ok()??;
            Some(Occupant { address, mac })
        });
        join_all(asking).await.into_iter().flatten().next()
    }

    async fn holder(
        &self,
        kernel: &SharedKernel,
        pace: &Mutex<RateLimit>,
        vip: &Vip,
    ) -> Result<Option<Mac>, Error> {
        let here = |tables: &Tables| {
            let link = tables.link(&vip.interface)?;
            let mut own = own_addresses(tables, link.index).map(|own| own.address);
            let own = own.find(|own| own.is_ipv4() == vip.address.is_ipv4());
            Some((
                link.clone(),
                own,
                own.and_then(|own| source(tables, link, own)),
            ))
        };
        let Some((link, own, other_source)) = kernel.netlink.look(here).await? else {
            return Ok(None);
        };
        let network = Network { kernel, link, pace };
        // In this host's name, because some switches drop what comes from 0.0.0.0.
        let mut machines = network.ask(own, vip.address, ANSWER).await?;
        if machines.is_empty() {
            return Ok(None);
        }
        // A gateway gives itself away by answering for this host's own address. Some spare that one.
        let for_own = async {
            match own.zip(other_source) {
                Some((own, source)) => network.ask(Some(source), own, PROXY_ANSWER).await,
                None => Ok(Vec::new()),
            }
        };
        let for_other = async |address| {
            let is_vip = lock(&self.vips).contains(&address);
            match is_vip {
                true => Ok(Vec::new()),
                false => network.ask(own, address, PROXY_ANSWER).await,
            }
        };
        let [first, second] = far_from(vip.address, |other| lock(&self.vips).contains(other));
        let (for_own, first, second) = tokio::join!(for_own, for_other(first), for_other(second));
        let [for_own, first, second] = [for_own, first, second].map(Result::unwrap_or_default);
        machines
            .retain(|mac| !(for_own.contains(mac) || first.contains(mac) && second.contains(mac)));
        Ok(machines.first().copied())
    }
}

impl Network<'_> {
    /// Returns the other machines that answer for an address in time.
    async fn ask(
        &self,
        source: Option<IpAddr>,
        address: IpAddr,
        within: Duration,
    ) -> Result<Vec<Mac>, Error> {
        sleep(take_turn(self.pace)).await;
        let mut answers = self
            .kernel
            .announcements
            .ask_all(&self.link, source, address)?;
        let until = Instant::now() + within;
        let mut machines = Vec::new();
        while let Ok(mac) = timeout_at(until, answers.next()).await {
            if !machines.contains(&mac)
                && !self
                    .kernel
                    .netlink
                    .look(|tables| tables.is_own(mac))
                    .await?
            {
                machines.push(mac);
            }
        }
        Ok(machines)
    }
}

fn manager(group: &Group) -> Option<(Option<IpAddr>, Duration)> {
    Some((group.unmanaged.first().copied(), group.removal_time?))
}

/// Returns two addresses that differ from this one and from each other by a third of the last byte's range, so that no
/// machine is likely to have all three. A leader may have all virtual IPs, so the next address stands in for one of those.
pub(crate) fn far_from(address: IpAddr, is_vip: impl Fn(&IpAddr) -> bool) -> [IpAddr; 2] {
    let next = |distance: u8, taken: IpAddr| {
        let mut further = (0..=u8::MAX).map(|more| shifted(address, distance.wrapping_add(more)));
        further
            .find(|other| !is_vip(other) && *other != taken)
            .unwrap_or(address)
    };
    let first = next(85, address);
    [first, next(170, first)]
}

fn shifted(address: IpAddr, distance: u8) -> IpAddr {
    let shift = |last: &mut u8| *last = last.wrapping_add(distance).clamp(1, 254);
    match address {
        IpAddr::V4(address) => {
            let mut bytes = address.octets();
            shift(&mut bytes[3]);
            bytes.into()
        }
        IpAddr::V6(address) => {
            let mut bytes = address.octets();
            shift(&mut bytes[15]);
            bytes.into()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gateway_is_asked_for_addresses_that_are_no_virtual_ips() {
        let at = |last| IpAddr::from([10, 0, 0, last]);
        assert_eq!(
            far_from(at(100), |other| *other == at(100)),
            [at(185), at(14)]
        );
        let is_vip = |other: &IpAddr| (at(100)..at(200)).contains(other);
        assert_eq!(far_from(at(100), is_vip), [at(200), at(14)]);
        assert_eq!(far_from(at(190), is_vip), [at(19), at(200)]);
        let is_vip = |other: &IpAddr| (at(10)..=at(200)).contains(other);
        assert_eq!(far_from(at(10), is_vip), [at(201), at(202)]);
    }
}
