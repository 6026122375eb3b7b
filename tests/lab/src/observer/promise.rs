//! Driver: detects split brain when the VIPs are not known in advance.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Instant;

use super::measure::{self, Span};
use super::{AddressEvent, Addresses, Change, Error, RollCall, roll_call};
use crate::cluster;
use crate::netns::{Namespace, Port};
use crate::worker::Worker;

/// A split-brain detector for every address of some hosts, except loopback and IPv6 link-local
/// addresses.
#[derive(Debug)]
pub struct Promise {
    since: Instant,
    addresses: Addresses,
    roll_call: Arc<RollCall>,
    _worker: Worker,
}

impl Promise {
    /// Starts watching `hosts`, each given with its switch port. Every address that a host gets is
    /// pinged on that host.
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

    /// Fails if there has been a [split brain](RollCall::breach), or if an observer has missed
    /// events. `left_out` returns, for an address, the periods during which a host is to be
    /// ignored.
    pub fn check(&self, left_out: impl Fn(IpAddr) -> Vec<Span>) -> Result<(), cluster::Error> {
        let events = measure::by_address(&self.addresses.events()?);
        for (address, events) in events
            .into_iter()
            .filter(|(address, _)| is_watched(*address))
        {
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

/// Starts pinging a newly added address on its host.
///
/// The route for the replies is installed each time, since a test may have flushed the interface.
/// If that fails, the host is not pinged, and is therefore assumed to answer.
fn ask_after(event: &AddressEvent, hosts: &[Namespace], asking: &RollCall) {
    if event.change == Change::Appeared
        && is_watched(event.address)
        && let Some(host) = hosts.iter().find(|host| *host.name() == *event.host)
        && roll_call::show_way_back(host).is_ok()
    {
        asking.ask_also(host.name(), [event.address]);
    }
}

fn is_watched(address: IpAddr) -> bool {
    !address.is_loopback() && !matches!(address, IpAddr::V6(v6) if v6.is_unicast_link_local())
}
