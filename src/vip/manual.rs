//! Applier: supports adding a VIP manually, without the daemon. It generates the shell commands,
//! detects such a VIP, and announces it.

use std::net::IpAddr;
use std::time::Duration;

use vip_base::error_chain::Chain;
use vip_netlink::{
    Announcer, Error, Netlink, PROTOCOL_ID, Route, RouteOptions, Tables, Vip, covers, is_covered,
};
use vip_store::text::shell_word;

use super::announcement_queue::node_kind;
use super::fence::leftovers;
use crate::config::{self, Group};

/// The protocol ID of manually added routes. It keeps a daemon from treating them as its own, and
/// the undo commands from deleting the host's other routes.
const PROTOCOL: u8 = PROTOCOL_ID + 1;

/// How many times each VIP is announced, since a frame may be lost.
const ANNOUNCEMENTS: usize = 3;
const GAP: Duration = Duration::from_millis(200);

/// The shell commands, to be run as root, that add a group's VIPs and remove them again.
#[derive(Default)]
pub(crate) struct Commands {
    pub(crate) add: Vec<String>,
    pub(crate) remove: Vec<String>,
}

/// Returns those of `addresses` that were added to this host manually, as by [`commands`].
pub(crate) async fn present(addresses: &[IpAddr]) -> Result<Vec<IpAddr>, Error> {
    let read = |tables: &Tables| {
        let is_manual = |address: &IpAddr| {
            // Skip `lo`: a copy there, as for a load balancer's direct routing, is not meant for
            // neighbours.
            let links = tables.links().filter(|link| link.arp && link.name != "lo");
            let mut copies = links.flat_map(|link| tables.at(link.index, *address));
            copies
                .any(|copy| !copy.is_ours() && copy.valid.is_none() && copy.is(Vip::host(*address)))
        };
        addresses.iter().copied().filter(is_manual).collect()
    };
    Netlink::open()?.read_fresh(read).await
}

/// Returns the shell commands that add and remove a group's VIPs and routes as a leader would.
/// `is_source` is the option `vip-source`.
pub(crate) async fn commands(group: &Group, is_source: bool) -> Result<Commands, Error> {
    let (mut commands, mut announce) = (Commands::default(), "vip-elector announce".to_owned());
    for vip in &group.vips {
        let address = vip.address;
        let location = format!(
            "{address}/{} dev {}",
            Vip::host(address).prefix(),
            shell_word(&vip.interface)
        );
        let ip_options = match (&vip.label, address) {
            (Some(label), _) => format!(" label {}", shell_word(label)),
            (None, IpAddr::V4(_)) => String::new(),
            (None, IpAddr::V6(_)) if is_source => " nodad".to_owned(),
            (None, IpAddr::V6(_)) => " nodad preferred_lft 0".to_owned(),
        };
        commands
            .add
            .extend(leftovers::is_mute(address).then(|| leftovers::command(address)));
        commands
            .add
            .push(format!("ip address add {location}{ip_options}"));
        commands.remove.push(format!("ip address del {location}"));
        announce += &format!(" {address}");
    }
    for route in Netlink::open()?
        .read_fresh(|tables| routes(tables, group))
        .await?
    {
        let ip = if route.to.address().is_ipv6() {
            "ip -6"
        } else {
            "ip"
        };
        let route = Vec::from_iter(route.to_string().split(' ').map(shell_word)).join(" ");
        commands.add.push(format!("{ip} route prepend {route}"));
        commands.remove.push(format!("{ip} route del {route}"));
    }
    commands.add.push(announce);
    commands.remove.reverse();
    Ok(commands)
}

/// Returns the routes to add along with a group's VIPs: first subnet routes, then the configured
/// routes. A VIP needs a subnet route if its interface has no other address in the VIP's subnet.
fn routes(tables: &Tables, group: &Group) -> Vec<Route> {
    let isolated_network = |vip: &config::Vip| {
        let is_alone = !is_covered(
            vip.address,
            tables.networks(tables.link(&vip.interface)?.index),
        );
        Vip::new(vip.address, vip.prefix)
            .filter(|network| is_alone && *network != Vip::host(vip.address))
    };
    let networks = group.vips.iter().zip(0..).filter_map(|(vip, number)| {
        Some(Route {
            to: isolated_network(vip)?,
            via: None,
            interface: Some(vip.interface.clone()),
            source: Some(vip.address),
            // Use the lowest priority, with a distinct metric per VIP, since two VIPs may share a
            // subnet.
            metric: Some(u32::MAX - 1 - number),
            table: None,
            is_onlink: false,
            options: RouteOptions::default(),
        })
    });
    let configured = group.routes.iter().map(|(owner, route)| {
        let network = group
            .vips
            .iter()
            .find(|vip| vip.address == *owner)
            .and_then(isolated_network);
        let is_source = network
            .zip(route.via)
            .is_some_and(|(network, via)| covers(network, via));
        Route {
            source: route.source.or(is_source.then_some(*owner)),
            // Give an IPv6 route metric 1 unless one is configured. If it had the same metric as an
            // existing route to that destination, the kernel would split the traffic between them.
            metric: route.metric.or(route.to.address().is_ipv6().then_some(1)),
            ..route.clone()
        }
    });
    let complete = |mut route: Route| {
        route.table = route
            .table
            .or_else(|| tables.link(route.interface.as_ref()?)?.table);
        route.options.protocol.get_or_insert(PROTOCOL);
        route
    };
    networks.chain(configured).map(complete).collect()
}

/// Sends gratuitous ARP or Neighbor Advertisements for these VIPs. A default Debian install has no
/// tool for that.
pub(crate) async fn announce(addresses: &[IpAddr]) -> Result<(), String> {
    let failed = |error: Error| format!("cannot announce the VIPs: {}", Chain(&error));
    let read = |tables: &Tables| {
        let absent = addresses
            .iter()
            .filter(|address| tables.count(**address) == 0);
        let locations = addresses.iter().flat_map(|address| {
            let links = tables
                .links()
                .filter(|link| tables.at(link.index, *address).next().is_some())
                .filter(|link| link.arp && link.mac.is_some());
            links.map(|link| (link.clone(), *address))
        });
        (
            Vec::from_iter(absent.map(IpAddr::to_string)),
            Vec::from_iter(locations),
        )
    };
    let (absent, locations) = Netlink::open()
        .map_err(failed)?
        .read_fresh(read)
        .await
        .map_err(failed)?;
    if !absent.is_empty() {
        return Err(format!(
            "nothing was announced, because this host does not have {}; run `sudo vip-elector \
             status`",
            absent.join(", ")
        ));
    }
    let announcer = Announcer::open().map_err(failed)?;
    for _ in 0..ANNOUNCEMENTS {
        for (link, address) in &locations {
            announcer
                .announce(link, *address, node_kind(link, *address))
                .map_err(failed)?;
        }
        tokio::time::sleep(GAP).await;
    }
    Ok(())
}
