//! Tests an address on a port of a VRF, to whose clients the main table has no route.

use std::io::{ErrorKind, Read};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::thread::sleep;
use std::time::Duration;

use vip_netlink::{Connections, Fence, Netlink, Resets};

use crate::world::{Outcome, WAIT_TIMEOUT, World, host, link, seconds};

/// How long to wait before concluding that no packet will arrive.
const SILENCE: Duration = Duration::from_millis(300);

pub(crate) async fn muted_and_reset(world: World) -> Outcome {
    world.host.sysctl("net/ipv4/tcp_l3mdev_accept", "1")?;
    // An interface loses its IPv6 addresses when it joins a VRF.
    world.batch(
        "link add red up type vrf table 10\nlink set eth0 master red\naddress replace 2001:db8::1/64 dev eth0 nodad\n",
    )?;
    let (netlink, fence) = (Netlink::open()?, Fence::open()?);
    let eth0 = link(&netlink, "eth0").await?;
    let mut connections = Connections::open()?;
    let _server = TcpListener::bind("[::]:5432")?;
    for address in ["192.0.2.9", "2001:db8::9"] {
        let vip = host(address)?;
        let service = SocketAddr::new(vip.address(), 5432);
        let connect = |limit: Duration| {
            world
                .peer
                .enter(|| TcpStream::connect_timeout(&service, limit))
        };
        fence.hold(&eth0, vip.address(), || WAIT_TIMEOUT)?;
        netlink.add(&eth0, vip, seconds(60)?)?;
        let mut client = connect(WAIT_TIMEOUT)??;
        client.set_read_timeout(Some(SILENCE))?;

        // A muted VIP accepts no connections, and sends no RST when one is killed.
        fence.renew(vip.address(), || Duration::ZERO)?;
        sleep(SILENCE);
        assert!(connect(SILENCE)?.is_err(), "{address}");
        let mut found = Vec::new();
        connections.list(&[], |connection| found.push(connection))?;
        found.retain(|connection| connection.local == service);
        assert_eq!(found.len(), 1, "{found:?}");
        connections.end(&found[0])?;
        let silence = client.read(&mut [0]).map_err(|error| error.kind());
        assert_eq!(silence, Err(ErrorKind::WouldBlock), "{address}");

        fence.hold(&eth0, vip.address(), || WAIT_TIMEOUT)?;
        let resets = Resets::open(vip.address())?;
        resets.send(Some(eth0.index), service, client.local_addr()?)?;
        client.set_read_timeout(Some(WAIT_TIMEOUT))?;
        let end = client.read(&mut [0]).map_err(|error| error.kind());
        assert_eq!(end, Err(ErrorKind::ConnectionReset), "{address}");
    }
    Ok(())
}
