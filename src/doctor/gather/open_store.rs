//! Applier: finds the network addresses at which the store accepts writes without credentials. It
//! tests them with a write that can never take effect.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::net::lookup_host;
use tokio::time::timeout;
use url::Url;
use vip_core::follow::Source;
use vip_store::access::{Access, Endpoint};
use vip_store::any::Any;
use vip_store::consul::probe::Verdict;

use super::sockets;
use crate::config::Config;
use crate::daemon::store;

pub(in crate::doctor) const TIMEOUT: Duration = Duration::from_secs(2);

/// Returns the non-loopback socket addresses at which the store accepts writes without credentials.
/// Unreachable endpoints are reported separately.
pub(in crate::doctor) async fn gather(config: &Config) -> Vec<String> {
    if matches!(&config.follow, Some(follow) if follow.params.source == Source::Patroni) {
        return Vec::new();
    }
    let addresses = join_all(config.access.endpoints.iter().map(external_addresses)).await;
    let try_address = async |(address, url)| {
        accepts_anonymous_writes(config, url)
            .await
            .then_some(address)
    };
    let open = join_all(addresses.into_iter().flatten().flatten().map(try_address)).await;
    let open = BTreeSet::from_iter(open.iter().flatten().map(SocketAddr::to_string));
    Vec::from_iter(open)
}

/// Returns the socket addresses at which other machines can reach the server behind `endpoint`,
/// each with a URL for testing it from this host.
async fn external_addresses(endpoint: &Endpoint) -> Option<Vec<(SocketAddr, Url)>> {
    let Endpoint::Http(url) = endpoint else {
        return None;
    };
    let name = format!("{}:{}", url.host_str()?, url.port_or_known_default()?);
    let found = timeout(TIMEOUT, lookup_host(name)).await;
    let address = found.ok()?.ok()?.next()?;
    let is_outer = |address: &SocketAddr| !address.ip().to_canonical().is_loopback();
    if is_outer(&address) && !address.ip().is_unspecified() {
        return Some(vec![(address, url.clone())]);
    }
    let tables = ["tcp", "tcp6"].map(|table| sockets::with_port(table, address.port()));
    let sockets = tables.into_iter().flatten().flatten();
    let listeners = sockets.filter_map(|socket| socket.is_listening.then_some(socket.address));
    let addresses = listeners.filter(is_outer).filter_map(|listener| {
        let mut url = url.clone();
        // The configured endpoint is local, but the store also listens on an external address. Test
        // that address itself, because it may require a client certificate even if the loopback
        // listener does not.
        if !listener.ip().is_unspecified() {
            url.set_ip_host(listener.ip()).ok()?;
        }
        Some((listener, url))
    });
    Some(addresses.collect())
}

async fn accepts_anonymous_writes(config: &Config, url: Url) -> bool {
    let mut anonymous = config.clone();
    anonymous.access = Access {
        namespace: config.access.namespace.clone(),
        partition: config.access.partition.clone(),
        ..Access::plain(vec![Endpoint::Http(url)])
    };
    // Skipping TLS verification is safe because no credentials are sent. The server's certificate
    // may not list all of its IP addresses.
    anonymous.access.tls.verify = false;
    let group = config.groups.first();
    let key = format!(
        "{}/doctor",
        group.map_or("vip-elector", |group| group.name())
    );
    match store::client(&anonymous) {
        Ok(Any::Consul(client)) => client.may_write_keys(&[key], TIMEOUT).await == Verdict::Allowed,
        Ok(Any::Etcd(client)) => client.try_to_write(&key, TIMEOUT).await.is_ok(),
        Err(_) => false,
    }
}
