//! Applier: finds out where the store accepts writes without credentials, by sending a write that can never take effect.

use std::collections::BTreeSet;
use std::fs;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use futures_util::future::join_all;
use tokio::net::lookup_host;
use tokio::time::timeout;
use url::Url;
use vip_core::follow::Source;
use vip_store::access::{Access, Endpoint};
use vip_store::any::Any;
use vip_store::consul::probe::Verdict;

use crate::config::Config;
use crate::daemon::store;

const TIMEOUT: Duration = Duration::from_secs(2);

/// The state of a listening socket in `/proc/net/tcp`.
const LISTENS: &str = "0A";

/// Returns the addresses beyond loopback at which anybody may write. An endpoint that does not answer has its own finding.
pub(in crate::doctor) async fn look(config: &Config) -> Vec<String> {
    if config
        .follow
        .as_ref()
        .is_some_and(|it| it.terms.source == Source::Patroni)
    {
        return Vec::new();
    }
    let ways = join_all(config.access.endpoints.iter().map(ways_from_the_network)).await;
    let tries = ways
        .into_iter()
        .flatten()
        .flatten()
        .map(|(address, url)| async move {
            takes_writes(config, url).await.then(|| address.to_string())
        });
    Vec::from_iter(BTreeSet::from_iter(
        join_all(tries).await.into_iter().flatten(),
    ))
}

/// Returns where other machines reach the server of an endpoint, each with the URL by which this host gets there.
async fn ways_from_the_network(endpoint: &Endpoint) -> Option<Vec<(SocketAddr, Url)>> {
    let Endpoint::Http(url) = endpoint else {
        return None;
    };
    let name = format!("{}:{}", url.host_str()?, url.port_or_known_default()?);
    let address = timeout(TIMEOUT, lookup_host(name))
        .await
        .ok()?
        .ok()?
        .next()?;
    let is_outer = |it: &SocketAddr| !it.ip().to_canonical().is_loopback();
    if is_outer(&address) && !address.ip().is_unspecified() {
        return Some(vec![(address, url.clone())]);
    }
    let tables =
        ["/proc/net/tcp", "/proc/net/tcp6"].map(|it| fs::read_to_string(it).unwrap_or_default());
    let listeners = tables.iter().flat_map(|it| it.lines()).filter_map(listener);
    let listeners = listeners.filter(|it| it.port() == address.port() && is_outer(it));
    let ways = listeners.filter_map(|listener| {
        let mut url = url.clone();
        // Another socket may ask for a certificate even if the loopback socket does not.
        if !listener.ip().is_unspecified() {
            url.set_ip_host(listener.ip()).ok()?;
        }
        Some((listener, url))
    });
    Some(ways.collect())
}

/// Reads a line of `/proc/net/tcp`, which has an address as words of 32 bits in this machine's byte order.
fn listener(line: &str) -> Option<SocketAddr> {
    let mut fields = line.split_whitespace();
    let (address, port) = fields.nth(1)?.split_once(':')?;
    fields.nth(1).filter(|state| *state == LISTENS)?;
    let words =
        (0..4).map_while(|it| u32::from_str_radix(address.get(8 * it..8 * it + 8)?, 16).ok());
    let bytes = Vec::from_iter(words.flat_map(u32::to_ne_bytes));
    let address = match <[u8; 4]>::try_from(bytes) {
        Ok(v4) => IpAddr::from(v4),
        Err(bytes) => IpAddr::from(<[u8; 16]>::try_from(bytes).ok()?),
    };
    Some(SocketAddr::new(
        address,
        u16::from_str_radix(port, 16).ok()?,
    ))
}

async fn takes_writes(config: &Config, url: Url) -> bool {
    let mut stranger = config.clone();
    stranger.access = Access {
        namespace: config.access.namespace.clone(),
        partition: config.access.partition.clone(),
        ..Access::plain(vec![Endpoint::Http(url)])
    };
    // No secret is sent, and the server's certificate need not name each of its addresses.
    stranger.access.tls.verify = false;
    let key = format!(
        "{}/doctor",
        config.groups.first().map_or("vip-elector", |it| it.name())
    );
    match store::client(&stranger) {
        Ok(Any::Consul(client)) => client.may_write_keys(&[key], TIMEOUT).await == Verdict::Allowed,
        Ok(Any::Etcd(client)) => client.try_to_write(&key, TIMEOUT).await.is_ok(),
        Err(_) => false,
    }
}
