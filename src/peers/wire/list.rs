//! Pure: the wire format of a VIP's list of client connections, which the leader sends to the other
//! hosts.
//!
//! A list is sent in parts. Each is signed for one receiver, and none is longer than [`LONGEST`]:
//!
//! ```text
//!  0  magic "vipe"             46  group
//!  4  version                  54  VIP (an IPv4 one mapped, RFC 4291, section 2.5.5.2)
//!  5  kind                     70  which part, from 0
//!  6  id of the secret         72  how many parts
//! 22  sender's session         74  runs: server's port, how many clients, and each one's address and port
//! 38  sequence of the list     ..  HMAC-SHA256 of all before
//! ```
//!
//! A run holds the clients of one server port. A client's IP takes 4 bytes for an IPv4 VIP, and 16
//! otherwise. The other fields are encoded as in `wire.rs`.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use vip_core::election::peer::GroupId;
use vip_core::election::session::SessionId;

use super::{ID, Key, MAGIC, SIGNATURE, SecretId, Signed, VERSION, hmac, take, uuid};

/// The maximum size in bytes of one datagram of a connection list. Every network can carry this
/// much without IP fragmentation.
pub const LONGEST: usize = 1200;

/// The maximum number of connections listed for one VIP.
pub(crate) const MAX_CONNECTIONS: usize = 50_000;

const KIND: u8 = 5;
const HEAD: usize = 74;
const PORT: usize = 2;
/// Clients are grouped by server port. This is the size of each group's header, which holds the
/// port and the number of clients.
const RUN: usize = 2 * PORT;

/// A client's TCP connection to a VIP.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Connection {
    /// The server port on the VIP.
    pub port: u16,
    /// The client's address and port.
    pub client: SocketAddr,
}

/// A list of client connections may be split over several datagrams. Each of them carries this
/// header.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Head {
    /// The session of the leader that sends the list.
    pub from: SessionId,
    /// A sequence number, which increases with each new list that the sender produces.
    pub sequence: u64,
    /// The group that the VIP belongs to.
    pub group: GroupId,
    /// The VIP that the clients are connected to.
    pub address: IpAddr,
}

/// One encoded datagram of a connection list, before it is signed for a receiver.
#[derive(Clone, Debug)]
pub struct UnsignedPart(Vec<u8>);

/// One received and verified datagram of a connection list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Part {
    /// The header of the list that this part belongs to.
    pub head: Head,
    /// The number of this part, from 0.
    pub number: u16,
    /// How many parts the list has.
    pub of: u16,
    runs: Box<[u8]>,
}

/// Encodes a list of client connections as one or more datagrams. Sort the connections first for
/// the most compact encoding.
///
/// Returns `None` if the sender's session ID is not a lower-case UUID, or if the list needs more
/// than 65,535 datagrams. [`MAX_CONNECTIONS`] is not enforced here, but is far below that limit.
pub fn write(head: &Head, connections: &[Connection]) -> Option<Vec<UnsignedPart>> {
    let session = uuid::parse(head.from.as_str())?;
    let begin = |letters: &mut Vec<Vec<u8>>| {
        let mut bytes = Vec::with_capacity(LONGEST);
        bytes.extend(MAGIC);
        bytes.extend([VERSION, KIND]);
        // Leave room for the secret's ID, which `sign` fills in for each receiver.
        bytes.extend([0; ID]);
        bytes.extend(session);
        bytes.extend(head.sequence.to_be_bytes());
        bytes.extend(head.group.0.to_be_bytes());
        bytes.extend(mapped(head.address).octets());
        bytes.extend([0; 2 * PORT]);
        letters.push(bytes);
    };
    let mut letters = Vec::new();
    begin(&mut letters);
    let client = PORT + width(head.address);
    let capacity = LONGEST - SIGNATURE;
    for run in connections.chunk_by(|one, next| one.port == next.port) {
        let mut rest = run;
        while !rest.is_empty() {
            let free = |letters: &Vec<Vec<u8>>| {
                let used = letters.last().map_or(0, Vec::len);
                capacity.saturating_sub(used + RUN) / client
            };
            if free(&letters) == 0 {
                begin(&mut letters);
            }
            let (now, later) = rest.split_at(rest.len().min(free(&letters)));
            let bytes = letters.last_mut()?;
            bytes.extend(now.first()?.port.to_be_bytes());
            bytes.extend(u16::try_from(now.len()).ok()?.to_be_bytes());
            for Connection { client, .. } in now {
                match client.ip() {
                    IpAddr::V4(v4) => bytes.extend(v4.octets()),
                    IpAddr::V6(v6) => bytes.extend(v6.octets()),
                }
                bytes.extend(client.port().to_be_bytes());
            }
            rest = later;
        }
    }
    let of = u16::try_from(letters.len()).ok()?;
    for (bytes, number) in letters.iter_mut().zip(0_u16..) {
        let slot = bytes.get_mut(HEAD - 2 * PORT..HEAD)?;
        let (first, second) = slot.split_at_mut(PORT);
        first.copy_from_slice(&number.to_be_bytes());
        second.copy_from_slice(&of.to_be_bytes());
    }
    Some(letters.into_iter().map(UnsignedPart).collect())
}

impl UnsignedPart {
    /// Returns the datagram's bytes, signed with the recipient's `key`.
    pub fn sign(&self, key: &Key) -> Vec<u8> {
        let mut bytes = self.0.clone();
        if let Some(id) = bytes.get_mut(MAGIC.len() + 2..MAGIC.len() + 2 + ID) {
            id.copy_from_slice(&key.id.0);
        }
        let signature = hmac::sign(&key.hmac, &bytes);
        bytes.extend(signature.as_ref());
        bytes
    }
}

/// Bytes with the header of a connection list datagram, whose signature is not verified yet.
#[derive(Clone, Copy, Debug)]
pub struct Unverified<'a>(Signed<'a>);

impl<'a> Unverified<'a> {
    /// Checks length, magic, version and kind.
    pub fn parse(bytes: &'a [u8]) -> Option<Self> {
        let signed = Signed::parse(bytes)?;
        let fits = bytes.len() <= LONGEST && signed.body.len() >= HEAD;
        (signed.kind == KIND && fits).then_some(Self(signed))
    }

    /// Returns the ID of the secret that this datagram claims to be signed with.
    pub(crate) const fn to(&self) -> SecretId {
        self.0.id
    }

    /// Verifies the datagram's signature with `key`, and parses its content. Returns `None` if
    /// either step fails.
    pub fn open(&self, key: &Key) -> Option<Part> {
        let mut rest = self.0.open(key)?;
        let head = Head {
            from: SessionId::new(uuid::format(take(&mut rest)?)),
            sequence: u64::from_be_bytes(take(&mut rest)?),
            group: GroupId(u64::from_be_bytes(take(&mut rest)?)),
            address: Ipv6Addr::from(take(&mut rest)?).to_canonical(),
        };
        let number = u16::from_be_bytes(take(&mut rest)?);
        let of = u16::from_be_bytes(take(&mut rest)?);
        let mut runs = Runs::new(head.address, rest);
        let is_good = |one: Connection| {
            let client = one.client.ip();
            !client.is_unspecified() && !client.is_multicast() && client != Ipv4Addr::BROADCAST
        };
        let is_whole = runs.all(is_good) && runs.rest.is_empty() && runs.left == 0;
        (is_whole && number < of).then(|| Part {
            head,
            number,
            of,
            runs: rest.into(),
        })
    }
}

impl Part {
    /// Returns the connections in this part.
    pub fn connections(&self) -> impl Iterator<Item = Connection> + '_ {
        Runs::new(self.head.address, &self.runs)
    }
}

/// An iterator that decodes the client connections in one datagram of a connection list. It stops
/// early if the data is truncated.
struct Runs<'a> {
    address: IpAddr,
    rest: &'a [u8],
    port: u16,
    left: u16,
}

impl<'a> Runs<'a> {
    const fn new(address: IpAddr, rest: &'a [u8]) -> Self {
        Self {
            address,
            rest,
            port: 0,
            left: 0,
        }
    }
}

impl Iterator for Runs<'_> {
    type Item = Connection;

    fn next(&mut self) -> Option<Connection> {
        let mut rest = self.rest;
        if self.left == 0 {
            self.port = u16::from_be_bytes(take(&mut rest)?);
            self.left = u16::from_be_bytes(take(&mut rest)?);
        }
        let ip = match self.address {
            IpAddr::V4(_) => Ipv4Addr::from(take(&mut rest)?).into(),
            IpAddr::V6(_) => Ipv6Addr::from(take(&mut rest)?).into(),
        };
        let client = SocketAddr::new(ip, u16::from_be_bytes(take(&mut rest)?));
        // Reject a client count of zero, which would otherwise wrap around to 65,536.
        self.left = self.left.checked_sub(1)?;
        self.rest = rest;
        let port = self.port;
        Some(Connection { port, client })
    }
}

const fn width(address: IpAddr) -> usize {
    match address {
        IpAddr::V4(_) => 4,
        IpAddr::V6(_) => 16,
    }
}

const fn mapped(address: IpAddr) -> Ipv6Addr {
    match address {
        IpAddr::V4(v4) => v4.to_ipv6_mapped(),
        IpAddr::V6(v6) => v6,
    }
}

#[cfg(test)]
mod tests;
