//! Driver: finds out whether two hosts have answered for one address, where the addresses are not known in advance.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Instant;

use super::measure::{self, Span};
use super::{AddressEvent, Addresses, Change, Error, RollCall, roll_call};
use crate::cluster;
use crate::netns::{Namespace, Port};
use crate::worker::Worker;

/// Watches every address that some hosts have or get, except those of the loopback and link-local ones of IPv6.
#[derive(Debug)]
pub struct Promise {
    since: Instant,
    addresses: Addresses,
    roll_call: Arc<RollCall>,
    _worker: Worker,
}

impl Promise {
    /// Starts watching the `hosts`, which are connected to these ports. Each is asked for every address that it gets.
    pub fn watch(hosts: &[(Namespace, Port)]) -> Result<Self, Error> {
        let since = Instant::now();
        let networks = Vec::from_iter(hosts.iter().map(|(host, _)| host.clone()));
        let addresses = Addresses::watch(&networks)?;
        let roll_call = Arc::new(RollCall::start(hosts, [])?);
        let (events, asking) = (addresses.history().clone(), Arc::clone(&roll_call));
        let mut seen = events.len();
        let worker = Worker::start("promise", move |stop| {
            while stop.pause(RollCall::INTERVAL) {
                for event in events.read(|events| events[seen..].to_vec()) {
                    seen += 1;
                    ask_after(&event, &networks, &asking);
                }
            }
        })
        .map_err(|cause| Error::Socket("start a thread for", cause))?;
        Ok(Self {
            since,
            addresses,
            roll_call,
            _worker: worker,
        })
    }

    /// Fails if there was a [breach](RollCall::breach) so far, or if an observer cannot tell. `left_out` returns the
    /// times during which a host does not count for an address.
    pub fn check(&self, left_out: impl Fn(IpAddr) -> Vec<Span>) -> Result<(), cluster::Error> {
        let events = measure::by_address(&self.addresses.events()?);
        for (address, events) in events.into_iter().filter(|(it, _)| is_watched(*it)) {
            let tenures = measure::tenures(&events, address);
            let window = self.since..Instant::now();
            let time = self
                .roll_call
                .breach(address, &tenures, left_out(address), window);
            if !time.is_zero() {
                return Err(cluster::Error::two_holders(address, time, &tenures));
            }
        }
        Ok(())
    }
}

/// The way back is shown each time, since a test may have flushed the interface. A host without one is not asked, and so
/// counts as answering.
fn ask_after(event: &AddressEvent, hosts: &[Namespace], asking: &RollCall) {
    if event.change == Change::Appeared
        && is_watched(event.address)
        && let Some(host) = hosts.iter().find(|it| *it.name() == *event.host)
        && roll_call::show_way_back(host).is_ok()
    {
        asking.ask_also(host.name(), [event.address]);
    }
}

fn is_watched(address: IpAddr) -> bool {
    !address.is_loopback() && !matches!(address, IpAddr::V6(it) if it.is_unicast_link_local())
}
