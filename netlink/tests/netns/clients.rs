//! Tests listing, killing and resetting TCP connections.

use std::io::{ErrorKind, Read};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::time::Duration;

use vip_netlink::{Connection, Connections, Error, Netlink, Resets};

use crate::world::{Outcome, WAIT_TIMEOUT, World, host, link, seconds};

const ADDRESSES: [&str; 2] = ["192.0.2.9", "2001:db8::9"];

fn of(connections: &mut Connections, client: SocketAddr) -> Result<Vec<Connection>, Error> {
    let mut found = Vec::new();
    connections.list(&[], |one| found.push(one))?;
    found.retain(|one| one.remote == client);
    Ok(found)
}

pub(crate) async fn filtered(world: World) -> Outcome {
    let netlink = Netlink::open()?;
    let eth0 = link(&netlink, "eth0").await?;
    let _both_families = TcpListener::bind("[::]:5432")?;
    let _only_ipv4 = TcpListener::bind("0.0.0.0:5433")?;
    let (mut all, mut clients) = (Vec::new(), Vec::new());
    for address in [
        "192.0.2.8",
        "192.0.2.9",
        "192.0.2.77",
        "2001:db8::9",
        "2001:db8::77",
    ] {
        let vip = host(address)?;
        netlink.add(&eth0, vip, seconds(60)?)?;
        for port in 5432..=5432 + u16::from(vip.address().is_ipv4()) {
            let at = SocketAddr::new(vip.address(), port);
            clients.push(world.peer.enter(|| TcpStream::connect(at))??);
        }
        all.push(vip.address());
    }
    let mut connections = Connections::open()?;
    for wanted in [&[1][..], &[0, 1], &[3], &[3, 4], &[2, 4], &[0, 1, 3]] {
        let wanted = Vec::from_iter(wanted.iter().map(|index| all[*index]));
        let mut found = Vec::new();
        connections.list(&wanted, |one| found.push(one.local))?;
        found.sort();
        let mut expected: Vec<_> = clients
            .iter()
            .map(TcpStream::peer_addr)
            .collect::<Result<_, _>>()?;
        expected.retain(|at| wanted.contains(&at.ip()));
        assert_eq!(found, expected, "{wanted:?}");
    }
    Ok(())
}

/// A client whose server has vanished notices nothing until it receives a reset.
pub(crate) async fn given_up(world: World) -> Outcome {
    let netlink = Netlink::open()?;
    let eth0 = link(&netlink, "eth0").await?;
    let mut connections = Connections::open()?;
    // One socket serves both families, as in many servers.
    let server = TcpListener::bind("[::]:5432")?;
    for address in ADDRESSES {
        let vip = host(address)?;
        netlink.add(&eth0, vip, seconds(60)?)?;
        let at = SocketAddr::new(vip.address(), 5432);
        let mut client = world.peer.enter(|| TcpStream::connect(at))??;
        let mut healthy = world.peer.enter(|| TcpStream::connect(at))??;
        client.set_read_timeout(Some(Duration::from_millis(200)))?;
        healthy.set_read_timeout(Some(Duration::from_millis(200)))?;

        // The connection is listed although no program has accepted it.
        let found = of(&mut connections, client.local_addr()?)?;
        assert_eq!(found.len(), 1, "{found:?}");
        assert_eq!(found[0].local, at);

        // Remove the VIP first, so that the client gets no RST when its connection is killed.
        netlink.remove(&eth0, vip)?;
        let resets = Resets::open(vip.address())?;
        let refused = resets.send(None, at, client.local_addr()?);
        assert!(refused.is_err(), "{address} is not here");
        connections.end(&found[0])?;
        connections.end(&found[0])?;
        assert!(of(&mut connections, client.local_addr()?)?.is_empty());
        assert_eq!(of(&mut connections, healthy.local_addr()?)?.len(), 1);

        netlink.add(&eth0, vip, seconds(60)?)?;
        if address.contains('.') {
            // This check is IPv4 only, because an IPv6 client still notices the killed connection.
            let silence = client.read(&mut [0]).map_err(|error| error.kind());
            assert_eq!(silence, Err(ErrorKind::WouldBlock));
        }
        client.set_read_timeout(Some(WAIT_TIMEOUT))?;
        for one in [&client, &healthy] {
            resets.send(None, at, one.local_addr()?)?;
        }
        let end = client.read(&mut [0]).map_err(|error| error.kind());
        assert_eq!(end, Err(ErrorKind::ConnectionReset), "{address}");
        let goes_on = healthy.read(&mut [0]).map_err(|error| error.kind());
        assert_eq!(goes_on, Err(ErrorKind::WouldBlock), "{address}");
    }
    drop(server);
    Ok(())
}
