//! Lists the TCP connections that this host forwards to another address (DNAT), as `conntrack --dump --dst-nat` does. A
//! container's published port is the usual case: such a connection has no socket on the host.

use std::fs;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::AsRawFd;

use netlink_packet_core::{NLM_F_DUMP, NLM_F_REQUEST, NLMSG_DONE, NLMSG_ERROR, NetlinkBuffer};
use nix::errno::Errno;
use nix::sys::socket::{MsgFlags, SockProtocol, recv, send};

use crate::connections::{MESSAGE, open_socket};
use crate::fence::message::values;

/// The netlink message type that requests conntrack entries: `IPCTNL_MSG_CT_GET` in the subsystem
/// `NFNL_SUBSYS_CTNETLINK`.
///
/// The constants below it are attribute types from `linux/netfilter/nfnetlink_conntrack.h`, where
/// their names have the prefix `CTA_`.
const GET: u16 = 0x0101;
const TUPLE_ORIG: u16 = 1;
const STATUS: u16 = 3;
const PROTOINFO: u16 = 4;
const STATUS_MASK: u16 = 26;
const TUPLE_IP: u16 = 1;
const TUPLE_PROTO: u16 = 2;
const PROTO_NUM: u16 = 1;
const PROTOINFO_TCP: u16 = 1;
const PROTOINFO_TCP_STATE: u16 = 1;

/// The conntrack attribute types for an endpoint's IPv4 address, IPv6 address and port.
const SOURCE: [u16; 3] = [1, 3, 2];
const DESTINATION: [u16; 3] = [2, 4, 3];

/// `IPS_DST_NAT`.
const DST_NAT: u32 = 1 << 5;

/// `TCP_CONNTRACK_TIME_WAIT` and `TCP_CONNTRACK_CLOSE`.
const ENDED: [u8; 2] = [7, 8];

/// Calls `show` with the original destination and the client address of each TCP connection that
/// this host forwards by DNAT. This call blocks.
///
/// # Errors
///
/// Returns the kernel's error. `show` may have been called for some connections by then.
pub fn list_forwarded(mut show: impl FnMut(SocketAddr, SocketAddr)) -> io::Result<()> {
    // Skip the request if conntrack is unused, since the request would load the kernel module.
    let count =
        fs::read_to_string("/proc/sys/net/netfilter/nf_conntrack_count").unwrap_or_default();
    if matches!(count.trim(), "" | "0") {
        return Ok(());
    }
    let socket = open_socket(SockProtocol::NetlinkNetFilter)?;
    send(socket.as_raw_fd(), &request(), MsgFlags::empty())?;
    let mut buffer = vec![0; MESSAGE];
    loop {
        let length = match recv(socket.as_raw_fd(), &mut buffer, MsgFlags::empty()) {
            Err(Errno::EINTR) => continue,
            received => received?,
        };
        let mut rest = buffer.get(..length).unwrap_or_default();
        while !rest.is_empty() {
            let message = NetlinkBuffer::new_checked(rest).map_err(io::Error::other)?;
            let (first, attributes) = message
                .payload()
                .split_first_chunk()
                .unwrap_or((&[0; 4], &[]));
            if matches!(message.message_type(), NLMSG_DONE | NLMSG_ERROR) {
                return match i32::from_ne_bytes(*first) {
                    0 => Ok(()),
                    code => Err(io::Error::from_raw_os_error(code.saturating_neg())),
                };
            }
            if let Some((server, client)) = connection(attributes) {
                show(server, client);
            }
            let length = usize::try_from(message.length()).unwrap_or(rest.len());
            rest = rest.get(length.next_multiple_of(4)..).unwrap_or_default();
        }
    }
}

/// Builds a conntrack dump request for all families. From Linux 5.15 on, the kernel omits
/// connections without DNAT.
fn request() -> Vec<u8> {
    const LENGTH: u32 = 36;
    let mut bytes = LENGTH.to_ne_bytes().to_vec();
    bytes.extend(GET.to_ne_bytes());
    bytes.extend((NLM_F_REQUEST | NLM_F_DUMP).to_ne_bytes());
    // The sequence number, the port, and `struct nfgenmsg`.
    bytes.extend([0; 12]);
    for kind in [STATUS, STATUS_MASK] {
        bytes.extend([8, kind].map(u16::to_ne_bytes).as_flattened());
        bytes.extend(DST_NAT.to_be_bytes());
    }
    bytes
}

/// Returns the server and client address, before translation, if the conntrack entry is an open TCP
/// connection with DNAT.
fn connection(entry: &[u8]) -> Option<(SocketAddr, SocketAddr)> {
    let find = |path: &[u16]| {
        path.iter()
            .try_fold(entry, |inside, kind| values(inside, *kind).next())
    };
    let end = |[v4, v6, port]: [u16; 3]| {
        let address = match find(&[TUPLE_ORIG, TUPLE_IP, v4]) {
            Some(bytes) => IpAddr::from(<[u8; 4]>::try_from(bytes).ok()?),
            None => IpAddr::from(<[u8; 16]>::try_from(find(&[TUPLE_ORIG, TUPLE_IP, v6])?).ok()?),
        };
        let port = u16::from_be_bytes(find(&[TUPLE_ORIG, TUPLE_PROTO, port])?.try_into().ok()?);
        Some(SocketAddr::new(address, port))
    };
    let status = u32::from_be_bytes(find(&[STATUS])?.try_into().ok()?);
    let is_tcp =
        i32::from(*find(&[TUPLE_ORIG, TUPLE_PROTO, PROTO_NUM])?.first()?) == libc::IPPROTO_TCP;
    let state = find(&[PROTOINFO, PROTOINFO_TCP, PROTOINFO_TCP_STATE])?.first()?;
    (status & DST_NAT != 0 && is_tcp && !ENDED.contains(state))
        .then_some((end(DESTINATION)?, end(SOURCE)?))
}
