//! Tests with a store that takes 2 s for every response. The daemons must send it no more requests
//! than a fast store, and the VIP must stay up.

use std::error::Error;
use std::thread::sleep;
use std::time::{Duration, Instant};

use libtest_mimic::{Failed, Trial};
use vip_lab::cluster::{Cluster, ProxyFault, Setup, Store};

use crate::failover::fast_takeover::until_all_stand;
use crate::site_daemon;

/// The period over which requests are counted. Each daemon checks the health of the store's servers
/// once in this period.
const COUNTED: Duration = Duration::from_secs(15);

/// The time that the daemons get to adapt to a change in the store's latency before counting
/// starts.
const NOTICED: Duration = Duration::from_secs(10);

pub(crate) fn trials() -> Vec<Trial> {
    let trial = |(name, store)| {
        let setup = Setup::new().store(store).daemon(site_daemon().proxied());
        let test = |cluster: &mut Cluster, leader: &str| {
            until_all_stand(cluster, leader)?;
            is_spared(cluster)
        };
        Trial::test(name, move || setup.run(test).map_err(Failed::from))
    };
    let stores = [
        (
            "electors_send_no_extra_requests_to_slow_store",
            Store::Consul,
        ),
        (
            "on_etcd_electors_send_no_extra_requests_to_slow_store",
            Store::Etcd,
        ),
    ];
    stores.map(trial).into()
}

/// Delays all store responses through the hosts' proxies, and checks that the request rate does not
/// rise and that the VIP stays up.
pub(crate) fn is_spared(cluster: &Cluster) -> Result<(), Box<dyn Error>> {
    let proxies = || cluster.hosts().iter().map(|host| host.proxy());
    let count = || {
        sleep(NOTICED);
        let before = Vec::from_iter(proxies().map(|proxy| proxy.requests()));
        sleep(COUNTED);
        Vec::from_iter(
            proxies()
                .zip(before)
                .map(|(proxy, before)| proxy.requests() - before),
        )
    };
    let (at_rest, start) = (count(), Instant::now());
    proxies().for_each(|proxy| proxy.set(ProxyFault::LateAnswers(Duration::from_secs(2))));
    let slow = count();
    let sum = |counts: &[u64]| counts.iter().sum::<u64>();
    // Each periodic request can fall into one window once more than into the other.
    let limit = sum(&at_rest) + sum(&at_rest) / 30;
    assert!(
        (1..=limit).contains(&sum(&slow)),
        "{slow:?} requests, and {at_rest:?} at rest"
    );
    let window = start..Instant::now();
    assert_eq!(
        cluster.removals(window.clone())?,
        0,
        "the address was removed"
    );
    let outage = cluster.outage(window);
    assert!(outage < Duration::from_secs(1), "no answer for {outage:?}");
    Ok(())
}
