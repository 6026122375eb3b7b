//! Mock DNS servers, and the resolver configuration that makes getaddrinfo(3) use them.

use std::net::{Ipv4Addr, UdpSocket};
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use nix::mount::{MntFlags, MsFlags, mount, umount2};
use tempfile::TempDir;

/// The host name that the mock DNS servers resolve.
pub(super) const NAME: &str = "consul.test";

/// Two mock DNS servers. The first one initially receives queries but never replies. Dropping this
/// value restores the machine's own resolver configuration.
pub(super) struct NameServers {
    /// The directory that is bind-mounted over `/etc` while the servers exist.
    _etc: TempDir,
    state: Arc<State>,
}

#[derive(Default)]
struct State {
    addresses: Mutex<Vec<Ipv4Addr>>,
    /// Whether each of the two servers replies to queries.
    alive: [AtomicBool; 2],
    /// The number of queries that the first server has received.
    query_count: AtomicUsize,
}

impl NameServers {
    /// Starts both servers, resolving `NAME` to `addresses`. `options` is the `options` line of
    /// resolv.conf(5).
    pub(super) fn start(options: &str, addresses: &[Ipv4Addr]) -> Self {
        let etc = tempfile::tempdir().unwrap();
        for file in ["passwd", "group", "ld.so.cache"] {
            // Ignore errors, because not every machine has all of these files.
            let _ = std::fs::copy(Path::new("/etc").join(file), etc.path().join(file));
        }
        let write = |name: &str, text: &str| std::fs::write(etc.path().join(name), text).unwrap();
        write("nsswitch.conf", "hosts: dns\n");
        let servers = "nameserver 127.0.0.8\nnameserver 127.0.0.9\n";
        write("resolv.conf", &format!("{servers}options {options}\n"));
        let none = None::<&str>;
        mount(Some(etc.path()), "/etc", none, MsFlags::MS_BIND, none).unwrap();

        let state = Arc::new(State::default());
        state.addresses.lock().unwrap().extend(addresses);
        state.alive[1].store(true, Ordering::SeqCst);
        for (number, last) in [8, 9].into_iter().enumerate() {
            let socket = UdpSocket::bind((Ipv4Addr::new(127, 0, 0, last), 53)).unwrap();
            let state = Arc::clone(&state);
            std::thread::spawn(move || state.serve(number, &socket));
        }
        Self { _etc: etc, state }
    }

    /// Changes the addresses that `NAME` resolves to.
    pub(super) fn set_addresses(&self, addresses: &[Ipv4Addr]) {
        *self.state.addresses.lock().unwrap() = addresses.to_vec();
    }

    /// Makes both DNS servers reply to queries.
    pub(super) fn revive(&self) {
        self.state.live(true);
    }

    /// Makes both DNS servers stop replying.
    pub(super) fn stop_replying(&self) {
        self.state.live(false);
    }

    /// Returns the number of queries that the first DNS server has received.
    pub(super) fn query_count(&self) -> usize {
        self.state.query_count.load(Ordering::SeqCst)
    }
}

impl State {
    fn live(&self, alive: bool) {
        for one in &self.alive {
            one.store(alive, Ordering::SeqCst);
        }
    }

    fn serve(&self, number: usize, socket: &UdpSocket) {
        let mut query = [0; 512];
        while let Ok((length, from)) = socket.recv_from(&mut query) {
            self.query_count
                .fetch_add(usize::from(number == 0), Ordering::SeqCst);
            if self.alive[number].load(Ordering::SeqCst) {
                let answer = answer(&query[..length], &self.addresses.lock().unwrap());
                let _ = socket.send_to(&answer, from);
            }
        }
    }
}

impl Drop for NameServers {
    fn drop(&mut self) {
        let _ = umount2("/etc", MntFlags::MNT_DETACH);
    }
}

/// Builds the response to a DNS query: `addresses` for type A, and no records for any other type
/// (RFC 1035, section 4).
fn answer(query: &[u8], addresses: &[Ipv4Addr]) -> Vec<u8> {
    const HEADER: usize = 12;
    let name = query[HEADER..].iter().position(|byte| *byte == 0).unwrap();
    // The question section ends after the name's zero byte and the two-byte type and class.
    let end = HEADER + name + 5;
    let is_for_ipv4 = query[end - 4..end - 2] == [0, 1];
    let addresses = if is_for_ipv4 { addresses } else { &[] };
    let count = u8::try_from(addresses.len()).unwrap();
    let mut answer = query[..2].to_vec();
    answer.extend([0x85, 0x80, 0, 1, 0, count, 0, 0, 0, 0]);
    answer.extend(&query[HEADER..end]);
    for address in addresses {
        // The record's name (a pointer to the question), type A, class IN, a TTL of 0, and a data
        // length of four bytes.
        answer.extend([0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 0, 0, 4]);
        answer.extend(address.octets());
    }
    answer
}
