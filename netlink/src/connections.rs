//! Lists and kills this host's TCP connections, as `ss --tcp` and `ss --kill` do.

mod filter;

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::{AsRawFd, OwnedFd};

use netlink_packet_core::{
    DecodeError, NLM_F_ACK, NLM_F_DUMP, NLM_F_REQUEST, NetlinkDeserializable, NetlinkHeader,
    NetlinkMessage, NetlinkPayload, NetlinkSerializable,
};
use netlink_packet_sock_diag::inet::{ExtensionFlags, InetRequest, SocketId, StateFlags, Timer};
use netlink_packet_sock_diag::{
    IPPROTO_TCP, SOCK_DIAG_BY_FAMILY, SockDiagDestroy, SockDiagMessage,
};
use nix::errno::Errno;
use nix::sys::socket::{
    AddressFamily, MsgFlags, NetlinkAddr, SockFlag, SockProtocol, SockType, connect, recv, send,
    setsockopt, socket, sockopt,
};
use nix::sys::time::{TimeVal, TimeValLike};

use crate::error::{Error, Operation};
use crate::request::Failure;

/// The size of the receive buffer in bytes. No message of a netlink dump is larger.
pub(crate) const MESSAGE: usize = 32 << 10;

/// The receive timeout. The kernel replies during the send call, unless it is out of memory.
const TIMEOUT_SECONDS: i64 = 1;

/// The state bit for a server's half-open connections (`TCP_NEW_SYN_RECV`), which `StateFlags`
/// lacks.
const HALF_OPEN: u32 = 1 << 12;

/// This host's end of a TCP connection.
#[derive(Clone, Debug)]
pub struct Connection {
    /// The local address and port. For an IPv4 client of a dual-stack socket, this is a plain IPv4
    /// address.
    pub local: SocketAddr,
    /// The address and port of the other end.
    pub remote: SocketAddr,
    family: u8,
    /// Identifies the socket. It includes the kernel's socket cookie, so that a later connection
    /// with the same ports is not killed by mistake.
    id: SocketId,
}

/// A netlink socket that lists and kills TCP connections. It works in the network namespace of the
/// thread that opened it.
///
/// Its methods wait for the kernel's response, so call them on a thread that may block.
#[derive(Debug)]
pub struct Connections {
    socket: OwnedFd,
    sequence: u32,
    message: Box<[u8]>,
}

impl Connections {
    /// Opens the socket.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Refused`].
    pub fn open() -> Result<Self, Error> {
        let socket = open_socket(SockProtocol::NetlinkSockDiag)
            .map_err(|errno| Error::refused(Operation::Connections, errno.into()))?;
        Ok(Self {
            socket,
            sequence: 0,
            message: vec![0; MESSAGE].into(),
        })
    }

    /// Calls `show` for every TCP connection whose local IP is in `addresses`, including those that
    /// no program has accepted yet. The filter works by common prefix, so connections to other
    /// local IPs may be included. An empty list selects every connection.
    ///
    /// # Errors
    ///
    /// Returns [`Error::NoAnswer`] or [`Error::Refused`]. `show` may have been called for some
    /// connections by then.
    pub fn list(
        &mut self,
        addresses: &[IpAddr],
        mut show: impl FnMut(Connection),
    ) -> Result<(), Error> {
        let states = StateFlags::ESTABLISHED
            | StateFlags::SYN_SENT
            | StateFlags::SYN_RECV
            | StateFlags::FIN_WAIT1
            | StateFlags::FIN_WAIT2
            | StateFlags::CLOSE_WAIT
            | StateFlags::LAST_ACK
            | StateFlags::CLOSING
            | StateFlags::from_bits_retain(HALF_OPEN);
        let listing = Listing {
            states,
            port: 0,
            filter: filter::of(addresses),
        };
        let listed = self.send_request(listing, NLM_F_DUMP, &mut |message| {
            if let SockDiagMessage::InetResponse(found) = message {
                let family = found.header.family;
                let id = found.header.socket_id;
                show(Connection {
                    local: address(id.source_address, id.source_port),
                    remote: address(id.destination_address, id.destination_port),
                    family,
                    id,
                });
            }
        });
        listed.map_err(|failure| failure.during(Operation::Connections))
    }

    /// Ends a connection: a program on this host that waits for it gets an error (`ECONNABORTED`).
    /// It is no error if the connection has already ended.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Permission`] without `CAP_NET_ADMIN`; [`Error::Refused`], for example if
    /// the kernel was built without `CONFIG_INET_DIAG_DESTROY`; or [`Error::NoAnswer`].
    pub fn end(&mut self, connection: &Connection) -> Result<(), Error> {
        let request = request(
            connection.family,
            StateFlags::empty(),
            connection.id.clone(),
        );
        match self.send_request(SockDiagDestroy::new(request), NLM_F_ACK, &mut |_| {}) {
            Err(failure) if failure.errno() != Some(libc::ENOENT) => {
                Err(failure.during(Operation::EndConnection(connection.remote)))
            }
            Ok(()) | Err(_) => Ok(()),
        }
    }

    fn send_request<T: NetlinkSerializable>(
        &mut self,
        request: T,
        flags: u16,
        show: &mut dyn FnMut(SockDiagMessage),
    ) -> Result<(), Failure>
    where
        NetlinkPayload<T>: From<T>,
    {
        self.sequence = self.sequence.wrapping_add(1);
        let mut request = NetlinkMessage::from(request);
        request.header.flags = NLM_F_REQUEST | flags;
        request.header.sequence_number = self.sequence;
        request.finalize();
        let mut bytes = vec![0; request.buffer_len()];
        request.serialize(&mut bytes);
        let refused = |errno: Errno| Failure::Refused(errno.into());
        send(self.socket.as_raw_fd(), &bytes, MsgFlags::empty()).map_err(refused)?;
        loop {
            let length = match recv(
                self.socket.as_raw_fd(),
                &mut self.message,
                MsgFlags::empty(),
            ) {
                Ok(length) => length,
                Err(Errno::EINTR) => continue,
                Err(Errno::EAGAIN) => return Err(Failure::NoAnswer),
                Err(errno) => return Err(refused(errno)),
            };
            let read = self.message.get(..length).unwrap_or_default();
            if let Some(ended) = take(read, self.sequence, show) {
                return ended;
            }
        }
    }
}

/// Returns the IP and retransmission count of each client of a local TCP port that has
/// unacknowledged data. This call blocks.
///
/// # Errors
///
/// Returns [`Error::NoAnswer`] or [`Error::Refused`].
pub fn retransmissions(port: u16) -> Result<Vec<(IpAddr, u8)>, Error> {
    let (states, mut clients) = (StateFlags::ESTABLISHED, Vec::new());
    let listing = Listing {
        states,
        port,
        filter: Vec::new(),
    };
    let listed = Connections::open()?.send_request(listing, NLM_F_DUMP, &mut |message| {
        if let SockDiagMessage::InetResponse(found) = message
            && let Some(Timer::Retransmit(_, count)) = found.header.timer
        {
            clients.push((
                found.header.socket_id.destination_address.to_canonical(),
                count,
            ));
        }
    });
    listed.map_err(|failure| failure.during(Operation::Connections))?;
    Ok(clients)
}

/// Opens a blocking netlink socket with a receive timeout.
pub(crate) fn open_socket(protocol: SockProtocol) -> Result<OwnedFd, Errno> {
    let socket = socket(
        AddressFamily::Netlink,
        SockType::Raw,
        SockFlag::SOCK_CLOEXEC,
        protocol,
    )?;
    setsockopt(
        &socket,
        sockopt::ReceiveTimeout,
        &TimeVal::seconds(TIMEOUT_SECONDS),
    )?;
    connect(socket.as_raw_fd(), &NetlinkAddr::new(0, 0))?;
    Ok(socket)
}

/// Passes each response with the sequence number `sequence` to `show`. Returns the request's
/// result, or `None` if more responses will follow.
fn take(
    mut rest: &[u8],
    sequence: u32,
    show: &mut dyn FnMut(SockDiagMessage),
) -> Option<Result<(), Failure>> {
    while !rest.is_empty() {
        let Ok(message) = NetlinkMessage::<Answer>::deserialize(rest) else {
            return Some(Err(Failure::NoAnswer));
        };
        // Messages begin at multiples of four bytes.
        let length = usize::try_from(message.header.length).unwrap_or(rest.len());
        rest = rest
            .get(length.next_multiple_of(4).max(4)..)
            .unwrap_or_default();
        if message.header.sequence_number != sequence {
            continue;
        }
        match message.payload {
            NetlinkPayload::InnerMessage(Answer(message)) => show(message),
            NetlinkPayload::Error(error) if error.code.is_some() => {
                return Some(Err(Failure::Refused(error.to_io())));
            }
            NetlinkPayload::Done(done) if done.code != 0 => {
                let error = io::Error::from_raw_os_error(-done.code);
                return Some(Err(Failure::Refused(error)));
            }
            NetlinkPayload::Error(_) | NetlinkPayload::Done(_) => return Some(Ok(())),
            NetlinkPayload::Noop | NetlinkPayload::Overrun(_) => {}
            _ => {}
        }
    }
    None
}

/// A `sock_diag` dump request for IPv4 and IPv6 connections at once.
///
/// The kernel scans all connections for each request, which takes milliseconds. The newer request
/// format, which the library supports, would need one request per family.
#[derive(Debug)]
struct Listing {
    states: StateFlags,
    /// The port on this host, or 0 for all.
    port: u16,
    /// The encoded attribute from [`filter`], or empty to list all local IPs.
    filter: Vec<u8>,
}

/// Constants for the netlink request that lists TCP connections. In order: its message type
/// (`TCPDIAG_GETSOCK`), the size of its `struct inet_diag_req`, and the byte offsets of that
/// struct's port and state fields.
const LISTING: u16 = 18;
const LISTING_LENGTH: usize = 60;
const LISTING_PORT: usize = 4;
const LISTING_STATES: usize = 52;

impl NetlinkSerializable for Listing {
    fn message_type(&self) -> u16 {
        LISTING
    }

    fn buffer_len(&self) -> usize {
        LISTING_LENGTH + self.filter.len()
    }

    fn serialize(&self, buffer: &mut [u8]) {
        buffer.fill(0);
        buffer[LISTING_PORT..][..2].copy_from_slice(&self.port.to_be_bytes());
        let states = self.states.bits().to_ne_bytes();
        buffer[LISTING_STATES..][..states.len()].copy_from_slice(&states);
        buffer[LISTING_LENGTH..][..self.filter.len()].copy_from_slice(&self.filter);
    }
}

impl From<Listing> for NetlinkPayload<Listing> {
    fn from(listing: Listing) -> Self {
        Self::InnerMessage(listing)
    }
}

/// The kernel's response to the old or the new `sock_diag` request format. The two responses differ
/// only in their message type.
#[derive(Debug)]
struct Answer(SockDiagMessage);

impl NetlinkDeserializable for Answer {
    type Error = DecodeError;

    fn deserialize(header: &NetlinkHeader, payload: &[u8]) -> Result<Self, DecodeError> {
        let mut header = *header;
        header.message_type = SOCK_DIAG_BY_FAMILY;
        SockDiagMessage::deserialize(&header, payload).map(Self)
    }
}

fn request(family: u8, states: StateFlags, socket_id: SocketId) -> SockDiagMessage {
    SockDiagMessage::InetRequest(InetRequest {
        family,
        protocol: IPPROTO_TCP,
        extensions: ExtensionFlags::empty(),
        states,
        socket_id,
    })
}

fn address(ip: std::net::IpAddr, port: u16) -> SocketAddr {
    (ip.to_canonical(), port).into()
}
