//! Applier: asks the other machines of a network whether they have an address that is up here.
//!
//! A machine that has the address and stays quiet is not noticed otherwise. Nobody waits for the
//! answers here: the conflict monitor hears them. The questions change no neighbour's entry for the
//! address, nor do the answers, which only this host receives.
//!
//! `a_holder_asks_who_else_has_its_address_and_keeps_its_clients` in `vip-netlink` tests that.
//!
//! A machine that also answers for this host's own address counts as one that answers for every address. So somebody
//! on the network can hide such answers from the operator, but not claims.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::time::sleep;
use tracing::{debug, warn};
use vip_base::error_chain::Chain;
use vip_base::lock::lock;
use vip_netlink::{Error, Mac, Netlink, Tables};

use crate::vip::announcement_queue::AnnouncementQueue;
use crate::vip::ask::pace::least_gap;
use crate::vip::ask::source;

/// In which time every address is asked for once. With many addresses, it takes longer.
const ROUND: Duration = Duration::from_secs(60);

/// How long an address is up, at least, before it is asked for. Until then, its last holder may still
/// answer.
const HEAD_START: Duration = Duration::from_secs(5);

/// The kernel's number of an interface, and an address on it.
pub(crate) type Place = (u32, IpAddr);

/// Asks for addresses, and knows which machines answer for every address.
pub(crate) struct ConflictQuestions {
    netlink: Arc<Netlink>,
    announcements: Arc<AnnouncementQueue>,
    /// Addresses that only this host has, and who answers for them all the same.
    controls: Mutex<BTreeMap<Place, Control>>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Control {
    answered_by: Option<Mac>,
    /// The machine that was last logged.
    told: Option<Mac>,
}

impl ConflictQuestions {
    /// Creates it on top of these connections.
    pub(crate) fn new(netlink: Arc<Netlink>, announcements: Arc<AnnouncementQueue>) -> Self {
        Self {
            netlink,
            announcements,
            controls: Mutex::default(),
        }
    }

    /// Asks for each of these addresses once, evenly spread over the time of a round.
    pub(crate) async fn ask_for_all(&self, places: &[Place]) {
        self.ask_for_own(places).await;
        sleep(HEAD_START).await;
        let gap = ROUND / u32::try_from(places.len()).unwrap_or(u32::MAX).max(1);
        for place in places {
            self.ask_for(*place).await;
            sleep(gap.max(least_gap(place.1))).await;
        }
    }

    /// Returns whether this is an address of this host itself that was asked for.
    pub(crate) fn is_control(&self, place: Place) -> bool {
        lock(&self.controls).contains_key(&place)
    }

    /// Records that another machine answers for an address of this host itself.
    pub(crate) fn control_answered(&self, place: Place, by: Mac) {
        if let Some(control) = lock(&self.controls).get_mut(&place) {
            control.answered_by = Some(by);
            if control.told.replace(by) != Some(by) {
                warn!(
                    address = %place.1,
                    mac = %by,
                    "another machine answers for this host's own address, and so probably for every address, as some \
                     gateways and clouds do: not counting its answers for virtual IPs. If it is no such machine, take the \
                     address off there"
                );
            }
        }
    }

    /// Returns whether a machine answers for every address on an interface.
    pub(crate) fn answers_for_all(&self, interface: u32, mac: Mac) -> bool {
        let controls = lock(&self.controls);
        let mut here = controls.iter().filter(|((at, _), _)| *at == interface);
        here.any(|(_, control)| control.answered_by == Some(mac))
    }

    /// Asks for one address of this host itself on each interface and for each family.
    async fn ask_for_own(&self, places: &[Place]) {
        let wanted =
            BTreeMap::from_iter(places.iter().map(|&(at, vip)| ((at, vip.is_ipv4()), vip)));
        let own = |tables: &Tables| -> BTreeSet<Place> {
            let own = wanted.iter().filter_map(|(&(interface, _), &vip)| {
                // Somebody may have put a virtual IP here as well, with a network.
                let is_vip = |own: &IpAddr| places.contains(&(interface, *own));
                Some((interface, source::unique(tables, interface, vip, is_vip)?))
            });
            own.collect()
        };
        let own = self.netlink.look(own).await.unwrap_or_default();
        {
            let mut controls = lock(&self.controls);
            let kept = |place: &Place| Control {
                answered_by: None,
                ..controls.get(place).copied().unwrap_or_default()
            };
            *controls = own.iter().map(|place| (*place, kept(place))).collect();
        }
        for (number, place) in own.into_iter().enumerate() {
            // Many interfaces may be on one port of the switch.
            if number > 0 {
                sleep(least_gap(place.1)).await;
            }
            self.ask_for(place).await;
        }
    }

    /// Asks for an address, if the interface has it and other machines can have it, too.
    pub(super) async fn ask_for(&self, (interface, address): Place) {
        let there = |tables: &Tables| {
            // An answer would make the kernel give up an address that it is still checking.
            let usable = tables.at(interface, address).any(|one| !one.tentative);
            let link = tables.link_at(interface).filter(|_| usable)?;
            Some((link.clone(), source::neutral(tables, interface, address)?))
        };
        let asked = match self.netlink.look(there).await {
            Ok(Some((link, source))) => self.announcements.ask_others(&link, source, address),
            Ok(None) => Ok(()),
            Err(error) => Err(error),
        };
        match asked {
            // Loopback and tunnels have no neighbours.
            Ok(()) | Err(Error::NotEthernet(_)) => {}
            Err(error) => debug!(%address, error = %Chain(&error), "asking for the address failed"),
        }
    }
}
