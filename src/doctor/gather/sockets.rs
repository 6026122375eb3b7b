//! Applier: lists this host's sockets from `/proc/net`. Binding a port to see whether it is free
//! could keep a starting daemon from getting it.

use std::fs;
use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

/// The state of a listening TCP socket in proc_net(5).
const LISTENS: &str = "0A";

pub(super) struct Socket {
    /// The local address.
    pub(super) address: SocketAddr,
    pub(super) is_listening: bool,
    inode: u64,
}

/// Returns the sockets of `table`, such as `tcp6`, with this local port; `None` if the table cannot
/// be read.
pub(super) fn with_port(table: &str, port: u16) -> Option<Vec<Socket>> {
    let text = fs::read_to_string(format!("/proc/net/{table}")).ok()?;
    let sockets = text.lines().filter_map(parse);
    Some(Vec::from_iter(
        sockets.filter(|socket| socket.address.port() == port),
    ))
}

/// Returns the `udp` or `tcp` sockets with the port and the address family of `listen`.
pub(super) fn at(protocol: &str, listen: SocketAddr) -> Option<Vec<Socket>> {
    let family = if listen.is_ipv6() { "6" } else { "" };
    with_port(&format!("{protocol}{family}"), listen.port())
}

/// Returns whether a process has one of these sockets; `None` if this user may not see that.
pub(super) fn is_owner(pid: u32, sockets: &[Socket]) -> Option<bool> {
    let name = |socket: &Socket| PathBuf::from(format!("socket:[{}]", socket.inode));
    let names = Vec::from_iter(sockets.iter().map(name));
    for file in fs::read_dir(format!("/proc/{pid}/fd")).ok()? {
        match fs::read_link(file.ok()?.path()) {
            Ok(target) if names.contains(&target) => return Some(true),
            // Ignore `NotFound`, which means that the file descriptor was closed in the meantime.
            Err(error) if error.kind() != ErrorKind::NotFound => return None,
            Ok(_) | Err(_) => {}
        }
    }
    Some(false)
}

/// Parses one line of a socket table such as `/proc/net/tcp`. The IP address is printed as 32-bit
/// words in native byte order.
fn parse(line: &str) -> Option<Socket> {
    let fields = Vec::from_iter(line.split_whitespace());
    let (ip, port) = fields.get(1)?.split_once(':')?;
    let word = |index: usize| u32::from_str_radix(ip.get(8 * index..8 * index + 8)?, 16).ok();
    let bytes = Vec::from_iter((0..4).map_while(word).flat_map(u32::to_ne_bytes));
    let ip = match <[u8; 4]>::try_from(bytes) {
        Ok(v4) => IpAddr::from(v4),
        Err(bytes) => IpAddr::from(<[u8; 16]>::try_from(bytes).ok()?),
    };
    Some(Socket {
        address: SocketAddr::new(ip, u16::from_str_radix(port, 16).ok()?),
        is_listening: *fields.get(3)? == LISTENS,
        inode: fields.get(9)?.parse().ok()?,
    })
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, UdpSocket};

    use super::*;

    #[test]
    fn port_owner_is_found_without_binding() {
        let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
        let used = at("udp", socket.local_addr().unwrap()).unwrap();
        assert_eq!(used.len(), 1);
        assert_eq!(is_owner(std::process::id(), &used), Some(true));
        assert_eq!(is_owner(std::process::id(), &[]), Some(false));
    }

    #[test]
    fn listener_is_listed_with_its_address() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let mut found = at("tcp", address).unwrap().into_iter();
        assert!(found.any(|socket| socket.is_listening && socket.address == address));
    }
}
