//! Applier: tests the lab's TCP clients, which stay connected to a VIP while the test moves it.

use std::error::Error;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::os::fd::AsRawFd;
use std::time::{Duration, Instant};

use nix::sys::socket::{
    AddressFamily, MsgFlags, SockFlag, SockProtocol, SockType, SockaddrIn, bind, sendto, socket,
};
use vip_lab::netns::Namespace;
use vip_lab::observer::measure::{self, Following};
use vip_lab::observer::{Clients, Greeter};

use super::{LIMIT, Stage, VIP};

/// A wait that is longer than a busy client's pause between requests, and than a request's transit
/// time.
const A_WHILE: Duration = Duration::from_millis(300);

pub(super) fn hang_where_nobody_tells_them() -> Result<(), Box<dyn Error>> {
    let scene = Scene::new()?;
    let following = scene.move_address(|| Ok(()))?;
    let two_hang = Following {
        clients: 3,
        hanging: 2,
        took: None,
        misled: 0,
    };
    assert_eq!(following, two_hang);
    // Only the busy client has noticed the move, because only it keeps sending requests.
    let contacts = scene.clients.contacts();
    assert_eq!(measure::connected(&contacts, "right"), [2]);
    Ok(())
}

pub(super) fn follow_when_the_new_host_resets_them() -> Result<(), Box<dyn Error>> {
    let scene = Scene::new()?;
    let ports = local_ports(&scene.stage.client)?;
    assert_eq!(ports.len(), 3);
    scene.expect_all(|| {
        let ports = ports.iter();
        ports
            .copied()
            .try_for_each(|port| provoke(&scene.stage.right, port))
    })
}

pub(super) fn follow_when_the_old_host_closes() -> Result<(), Box<dyn Error>> {
    let mut scene = Scene::new()?;
    scene.left = None;
    scene.expect_all(|| Ok(()))
}

/// A fixture with three clients that are connected to the host `left`, with no data in flight.
struct Scene {
    clients: Clients,
    left: Option<Greeter>,
    _right: Greeter,
    stage: Stage,
    fault: Instant,
}

impl Scene {
    fn new() -> Result<Self, Box<dyn Error>> {
        let stage = Stage::new()?;
        let (left, right) = (Greeter::start(&stage.left)?, Greeter::start(&stage.right)?);
        stage.give(&stage.left)?;
        stage.hear("left")?;
        let clients = Clients::start(&stage.client, VIP, 3)?;
        clients.wait_for("left", LIMIT)?;
        std::thread::sleep(A_WHILE);
        Ok(Self {
            clients,
            left: Some(left),
            _right: right,
            stage,
            fault: Instant::now(),
        })
    }

    /// Moves the VIP to the host `right`, runs `then`, and returns how the clients reconnected.
    fn move_address(
        &self,
        then: impl FnOnce() -> Result<(), Box<dyn Error>>,
    ) -> Result<Following, Box<dyn Error>> {
        let stage = &self.stage;
        stage.take(&stage.left)?;
        stage.give(&stage.right)?;
        stage.announce()?;
        stage.hear("right")?;
        then()?;
        std::thread::sleep(A_WHILE);
        let answers = stage.probe.answers();
        let answer = measure::successor(&answers, self.fault, "left").ok_or("no successor")?;
        let tenures = measure::tenures(&stage.addresses.events()?, VIP.into());
        let contacts = self.clients.contacts();
        Ok(measure::following(
            &contacts, &tenures, self.fault, "left", answer,
        ))
    }

    fn expect_all(
        &self,
        then: impl FnOnce() -> Result<(), Box<dyn Error>>,
    ) -> Result<(), Box<dyn Error>> {
        let following = self.move_address(then)?;
        assert_eq!(
            (following.clients, following.hanging, following.misled),
            (3, 0, 0)
        );
        Ok(())
    }
}

/// Returns the local ports of a host's connections to the VIP.
fn local_ports(host: &Namespace) -> Result<Vec<u16>, Box<dyn Error>> {
    let filter = ["-Htn", "state", "established", "dst", &VIP.to_string()];
    let output = host.command("ss").args(filter).output()?;
    let port = |line: &str| {
        line.split_whitespace()
            .nth(2)?
            .rsplit(':')
            .next()?
            .parse()
            .ok()
    };
    Ok(String::from_utf8(output.stdout)?
        .lines()
        .filter_map(port)
        .collect())
}

/// Makes `host` reset the client's connection from `port`, by sending a stray SYN/ACK from the VIP.
/// The client responds with an ACK, which the host's kernel rejects because it does not know the
/// connection.
fn provoke(host: &Namespace, port: u16) -> Result<(), Box<dyn Error>> {
    let client = Ipv4Addr::new(10, 77, 0, 100);
    let mut segment = [[0; 2]; 10];
    segment[0] = 7700_u16.to_be_bytes();
    segment[1] = port.to_be_bytes();
    // Set the TCP header length (five words), the flags SYN and ACK, and the window.
    segment[6] = [0x50, 0x12];
    segment[7] = [4, 0];
    let addresses = [VIP.octets(), client.octets()].concat();
    let pseudo = addresses.chunks_exact(2).map(|pair| [pair[0], pair[1]]);
    let words = pseudo.chain([[0, 6], [0, 20]]).chain(segment);
    let sum: u32 = words.map(|word| u32::from(u16::from_be_bytes(word))).sum();
    let sum = (sum & 0xffff) + (sum >> 16);
    segment[8] = (!((sum + (sum >> 16)) as u16)).to_be_bytes();
    let send = || {
        let flags = SockFlag::SOCK_CLOEXEC;
        let socket = socket(AddressFamily::Inet, SockType::Raw, flags, SockProtocol::Tcp)?;
        let end = |address| SockaddrIn::from(SocketAddrV4::new(address, 0));
        bind(socket.as_raw_fd(), &end(VIP))?;
        let data = segment.concat();
        sendto(socket.as_raw_fd(), &data, &end(client), MsgFlags::empty())
    };
    host.enter(send)??;
    Ok(())
}
