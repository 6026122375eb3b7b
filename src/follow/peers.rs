//! Driver: exchanges UDP datagrams between the Patroni-mode daemons that manage the same VIP.
//!
//! Followers cannot write a secret to the store, so the datagrams are signed only with
//! `peer-secret-file`. Without that option, these attacks are possible:
//!
//! - An attacker who can reach the port can cause extra reads from the store, and make a handover
//!   as slow as a failover.
//! - One who can also spoof a member's address can delay moves indefinitely, make dead followers
//!   look alive, or make replicas appear to decline their VIP.
//! - One who can also read datagrams, or bind a member's port while it is free, can read and forge
//!   the lists of clients, and cause a split brain if the host with the VIP is frozen or cut off.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use secrecy::ExposeSecret;
use tokio::io::Interest;
use tokio::time::sleep;
use vip_base::error_chain::Chain;
use vip_core::election::candidate::Contact;
use vip_core::election::peer::GroupId;
use vip_core::election::session::SessionId;
use vip_core::election::time::Timestamp;
use vip_core::follow::heartbeat::{Claim, Heartbeat, PeerId};
use vip_core::follow::{Event, Requester};

use super::cluster::{Cluster, Member, peer_id};
use super::source::Source;
use super::wire::{Codec, Datagram, Kind};
use crate::clients::Clients;
use crate::peers::socket::{Listeners, PeerSocket};
use crate::peers::wire::{Key, list, uuid};

/// The interval between hello datagrams. A peer that sends none for `SILENCE` is considered down.
pub(super) const HELLO_INTERVAL: Duration = Duration::from_secs(1);
const SILENCE: Duration = Duration::from_secs(4);

/// The UDP socket of a Patroni-mode daemon, and the last known state of its peers.
pub(crate) struct Peers {
    socket: PeerSocket,
    port: u16,
    addresses: GroupId,
    codec: Codec,
    has_secret: bool,
    lock_delay: Duration,
    /// The random ID that this process sends in its hello datagrams.
    hello: u128,
    /// The state from each member's last hello datagram, by member name.
    peer_states: BTreeMap<String, PeerState>,
    listeners: Listeners,
    clients: Option<Clients>,
}

struct PeerState {
    at: Timestamp,
    contact: Contact,
    /// Whether the peer's last heartbeat showed that it neither wants nor holds the VIP.
    declines: bool,
    lock_delay: Duration,
}

/// The result of processing a received datagram.
pub(super) enum ReceiveOutcome {
    Event(Event),
    /// The sender is not in this host's member list, which may be out of date.
    UnknownHost,
    Nothing,
}

impl Peers {
    /// Creates the peer state; the socket is bound on first use. `random` must be unpredictable.
    pub(crate) fn new(
        listen: SocketAddr,
        addresses: GroupId,
        source: &Source,
        random: u128,
        clients: Option<Clients>,
    ) -> Self {
        let socket = PeerSocket::unbound(listen);
        Self {
            listeners: Listeners::of(socket.clone()),
            socket,
            port: listen.port(),
            addresses,
            codec: codec(addresses, source),
            has_secret: source.secret().is_some(),
            lock_delay: source.settings().params.lock_delay,
            hello: random,
            peer_states: BTreeMap::new(),
            clients,
        }
    }

    /// Opens the socket, unless it is open.
    pub(crate) fn bind(&self) -> Result<(), String> {
        let bound = self.socket.try_to_bind();
        bound.map(drop).map_err(|error| Chain(&error).to_string())
    }

    /// Returns the peers that are sent the list of this host's client connections.
    pub(crate) fn listeners(&self) -> Listeners {
        self.listeners.clone()
    }

    pub(super) fn use_secret_of(&mut self, source: &Source) {
        self.codec = codec(self.addresses, source);
        self.has_secret = source.secret().is_some();
    }

    /// Waits for a datagram, and returns its length and its sender. Cancel safe.
    pub(super) async fn receive(&self, buffer: &mut [u8]) -> (usize, SocketAddr) {
        loop {
            if let Ok(socket) = self.socket.try_to_bind()
                && let Ok((length, from)) = socket
                    .async_io(Interest::READABLE, |socket| socket.recv_from(buffer))
                    .await
            {
                return (length, (from.ip().to_canonical(), from.port()).into());
            }
            sleep(HELLO_INTERVAL).await;
        }
    }

    pub(super) fn handle_datagram(
        &mut self,
        now: Timestamp,
        cluster: &Cluster,
        bytes: &[u8],
        from: SocketAddr,
    ) -> ReceiveOutcome {
        // Without a shared secret, signatures prove nothing, so check the source port instead. Any
        // local user on a member can send from that member's IP, but only its daemon can send from
        // our port, because it has bound it.
        if !self.has_secret && from.port() != self.port {
            return ReceiveOutcome::Nothing;
        }
        let sender = cluster.known().find(|(_, member)| member.is_at(from.ip()));
        let sender = sender.map(|(name, _)| name);
        if let Some(beat) = self.codec.read_heartbeat(bytes) {
            if let Some(peer_states) = sender.and_then(|name| self.peer_states.get_mut(name)) {
                peer_states.declines = !beat.leads && beat.claim != Claim::Lease;
            }
            return sender.map_or(ReceiveOutcome::UnknownHost, |name| {
                ReceiveOutcome::Event(Event::Received(peer_id(name), beat))
            });
        }
        if let (Some(part), Some(clients)) = (list::Unverified::parse(bytes), &self.clients)
            && let Some(part) = part.open(&Key::new(&self.codec.secret_for(self.hello)))
        {
            clients.received(part);
        }
        let Some(datagram) = self.codec.read(bytes) else {
            return ReceiveOutcome::Nothing;
        };
        let (number, lock_delay) = (datagram.number, datagram.lock_delay);
        ReceiveOutcome::Event(match datagram.kind {
            Kind::Question => Event::HandoverRequested(Requester {
                address: from,
                request_id: number,
            }),
            Kind::Yours => Event::HandedOver(number),
            Kind::Notice => Event::ReleaseNotification,
            Kind::Hello if number == self.hello => return ReceiveOutcome::Nothing,
            Kind::Hello => {
                // Ignore hellos from non-members, so that they are not sent the list of client
                // connections.
                let Some(name) = sender else {
                    return ReceiveOutcome::UnknownHost;
                };
                let contact = Contact {
                    address: from,
                    secret: self.codec.secret_for(number),
                };
                let same_process = self
                    .peer_states
                    .get(name)
                    .filter(|peer| peer.contact.secret == contact.secret);
                let declines = same_process.is_some_and(|peer| peer.declines);
                self.peer_states.insert(
                    name.clone(),
                    PeerState {
                        at: now,
                        contact,
                        declines,
                        lock_delay,
                    },
                );
                let longest = self.peer_states.values().map(|peer| peer.lock_delay).max();
                Event::LockDelay(longest.unwrap_or_default())
            }
        })
    }

    pub(super) fn greet(&mut self, now: Timestamp, cluster: &Cluster) {
        let is_there = |(name, _): &(&String, _)| {
            cluster.members.contains_key(*name) || self.is_reachable(now, name)
        };
        for to in self.ports_of(cluster.known().filter(is_there)) {
            self.send(to, Kind::Hello, self.hello);
        }
        // Remember a departed member for a while, since it may still hold a lease on the VIP.
        let is_kept = |name: &String, peer: &mut PeerState| {
            cluster.members.contains_key(name) || now.since(peer.at) < SILENCE + peer.lock_delay
        };
        self.peer_states.retain(is_kept);
        let sender = SessionId::new(uuid::format(self.hello.to_be_bytes()));
        let hosts = self
            .peer_states
            .values()
            .filter(|peer| now.since(peer.at) < SILENCE);
        self.listeners
            .replace(now, &sender, hosts.map(|peer| peer.contact));
    }

    pub(super) fn is_reachable(&self, now: Timestamp, member: &str) -> bool {
        self.peer_states
            .get(member)
            .is_some_and(|peer| now.since(peer.at) < SILENCE)
    }

    pub(super) fn was_seen(&self, member: &str) -> bool {
        self.peer_states.contains_key(member)
    }

    pub(super) fn declines(&self, now: Timestamp, member: &str) -> bool {
        self.is_reachable(now, member)
            && self
                .peer_states
                .get(member)
                .is_some_and(|peer| peer.declines)
    }

    pub(super) fn send_to_all(&self, cluster: &Cluster, kind: Kind, number: u128) {
        for to in self.ports_of(cluster.known()) {
            self.send(to, kind, number);
        }
    }

    pub(super) fn send_heartbeat(&self, cluster: &Cluster, id: PeerId, beat: &Heartbeat) {
        for to in self.ports_of(cluster.find(id)) {
            self.socket.send(to, &self.codec.write_heartbeat(beat));
        }
    }

    fn ports_of<'a>(
        &self,
        members: impl IntoIterator<Item = (&'a String, &'a Member)>,
    ) -> impl Iterator<Item = SocketAddr> {
        let addresses = members
            .into_iter()
            .flat_map(|(_, member)| &member.addresses);
        addresses.map(|address| (*address, self.port).into())
    }

    pub(super) fn send(&self, to: SocketAddr, kind: Kind, number: u128) {
        let lock_delay = self.lock_delay;
        self.socket.send(
            to,
            &self.codec.write(&Datagram {
                kind,
                number,
                lock_delay,
            }),
        );
    }
}

fn codec(addresses: GroupId, source: &Source) -> Codec {
    let secret = source.secret().map(ExposeSecret::expose_secret);
    Codec::new(addresses, secret.unwrap_or_default().as_bytes())
}
