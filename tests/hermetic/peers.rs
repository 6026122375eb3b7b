//! Tests of heartbeats over real sockets on the loopback interface.

mod shared;
mod vouching;

use std::future::Future;
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use tokio::task::JoinHandle;
use vip_base::clock;
use vip_core::election::candidate::Contact;
use vip_core::election::peer::{Datagram, GroupId, Message, VoterAnswer};
use vip_core::election::session::SessionId;
use vip_core::election::voters::VoterKind;
use vip_elector::peers::socket::{Counts, Inbox, PeerSocket};
use vip_elector::peers::wire::Key;
use vip_elector::peers::{PeerUpdate, Received, own};

/// A time limit in real time; nothing here takes more than milliseconds.
const LIMIT: Duration = Duration::from_secs(30);

/// A host with one inbox.
struct Host {
    contact: Contact,
    mailbox: Inbox,
    counts: Arc<Counts>,
    post: PeerSocket,
}

impl Host {
    async fn new() -> Self {
        Self::at("127.0.0.1:0").await
    }

    /// Creates a host that other hosts reach over IPv4, whatever address it listens on.
    async fn at(listen: &str) -> Self {
        let post = PeerSocket::bind(listen.parse().unwrap()).await.unwrap();
        let secret = own::fresh_secret().unwrap();
        Self {
            contact: Contact {
                address: (Ipv4Addr::LOCALHOST, post.listen().port()).into(),
                secret,
            },
            mailbox: post.open(&secret, GroupId(1)),
            counts: post.counts(),
            post,
        }
    }

    fn deliver(self) -> (Contact, Inbox, Arc<Counts>, JoinHandle<()>) {
        let task = tokio::spawn(self.post.deliver());
        (self.contact, self.mailbox, self.counts, task)
    }
}

fn heartbeat(sequence: u64) -> Datagram {
    Datagram {
        from: SessionId::new("01234567-89ab-cdef-0123-456789abcdef"),
        leader: SessionId::new("01234567-89ab-cdef-0123-456789abcdef"),
        sequence,
        message: Message::Heartbeat {
            heartbeat_timeout: Duration::from_millis(300),
            vouch_request: 0,
        },
    }
}

async fn next(mailbox: &mut Inbox) -> Datagram {
    receive(mailbox, None).await.datagram
}

async fn receive(inbox: &mut Inbox, leader: Option<SessionId>) -> Received {
    match inbox.next_update(leader).await {
        PeerUpdate::Received(received) => received,
        other @ (PeerUpdate::Silence
        | PeerUpdate::Vouched(_)
        | PeerUpdate::Moved(_)
        | PeerUpdate::Reachability { .. }) => {
            panic!("{other:?}")
        }
    }
}

async fn soon<T>(awaited: impl Future<Output = T>) -> T {
    tokio::time::timeout(LIMIT, awaited).await.unwrap()
}

/// Yields until `expected` datagrams have been rejected, and returns the number of yields.
async fn refused(counts: &Counts, expected: u64) -> u64 {
    soon(async {
        let mut turns = 0;
        while counts.refused() < expected {
            tokio::task::yield_now().await;
            turns += 1;
        }
        turns
    })
    .await
}

/// Returns a datagram from an attacker who does not know the secret but has seen a datagram.
fn forged(key: &Key, number: u64) -> Vec<u8> {
    let mut bytes = key.sign(&heartbeat(number)).unwrap().to_vec();
    match number % 4 {
        0 => bytes[60] ^= 1,
        1 => bytes.push(0),
        2 => bytes.truncate(105),
        _ => bytes = vec![0; 1400],
    }
    bytes
}

fn attacker(target: SocketAddr) -> UdpSocket {
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    socket.connect(target).unwrap();
    socket
}

#[tokio::test]
async fn heartbeats_are_delivered_in_both_directions() {
    let (one, mut one_box, one_counts, _) = Host::new().await.deliver();
    let (other, mut other_box, other_counts, _) = Host::at("[::]:0").await.deliver();
    one_box.send(&other, &heartbeat(1));
    assert_eq!(soon(next(&mut other_box)).await, heartbeat(1));
    other_box.send(&one, &heartbeat(2));
    assert_eq!(soon(next(&mut one_box)).await, heartbeat(2));
    for counts in [one_counts, other_counts] {
        assert_eq!((counts.sent(), counts.received()), (1, 1));
        assert_eq!((counts.unsent(), counts.refused()), (0, 0));
    }
}

#[tokio::test]
async fn each_group_receives_only_its_own_datagrams() {
    let host = Host::new().await;
    let secret = own::fresh_secret().unwrap();
    let mut second = host.post.open(&secret, GroupId(1));
    let (first_contact, mut first, _, _) = host.deliver();
    let second_contact = Contact {
        secret,
        ..first_contact
    };
    first.send(&second_contact, &heartbeat(2));
    second.send(&first_contact, &heartbeat(1));
    assert_eq!(soon(next(&mut first)).await, heartbeat(1));
    assert_eq!(soon(next(&mut second)).await, heartbeat(2));
    assert_eq!(next(&mut first).now_or_never(), None);
    assert_eq!(next(&mut second).now_or_never(), None);
}

#[tokio::test]
async fn flood_of_forged_datagrams_does_not_displace_valid_ones() {
    let (_, mut sender, _, _) = Host::new().await.deliver();
    let (contact, mut mailbox, counts, _) = Host::new().await.deliver();
    let (attacker, key) = (attacker(contact.address), Key::new(&contact.secret));
    sender.send(&contact, &heartbeat(1));
    // Send no more at a time than the kernel has room for, because datagrams that it drops cannot
    // be counted as refused.
    for number in 0..10_000 {
        attacker.send(&forged(&key, number)).unwrap();
        if number % 50 == 49 {
            refused(&counts, number + 1).await;
        }
    }
    sender.send(&contact, &heartbeat(2));
    assert_eq!(soon(next(&mut mailbox)).await, heartbeat(1));
    assert_eq!(soon(next(&mut mailbox)).await, heartbeat(2));
    assert_eq!(next(&mut mailbox).now_or_never(), None);
    assert_eq!((counts.received(), counts.refused()), (2, 10_000));
}

#[tokio::test]
async fn socket_task_yields_to_other_tasks_during_flood() {
    let host = Host::new().await;
    let (attacker, key) = (
        attacker(host.contact.address),
        Key::new(&host.contact.secret),
    );
    // Send everything before anything is read.
    for number in 0..100 {
        attacker.send(&forged(&key, 4 * number)).unwrap();
    }
    let (_, _, counts, _) = host.deliver();
    let turns = refused(&counts, 100).await;
    assert!(turns >= 4, "the others ran {turns} times");
}

#[tokio::test]
async fn full_inbox_keeps_newest_datagrams() {
    let (_, mut sender, _, _) = Host::new().await.deliver();
    let (contact, mut mailbox, counts, _) = Host::new().await.deliver();
    for number in 1..=100 {
        sender.send(&contact, &heartbeat(number));
        soon(async {
            while counts.received() < number {
                tokio::task::yield_now().await;
            }
        })
        .await;
    }
    for number in 37..=100 {
        assert_eq!(next(&mut mailbox).now_or_never(), Some(heartbeat(number)));
    }
    assert_eq!(next(&mut mailbox).now_or_never(), None);
    assert_eq!((counts.received(), counts.overrun()), (100, 36));
}

#[tokio::test]
async fn failed_sends_are_counted() {
    let (contact, mut mailbox, counts, _) = Host::new().await.deliver();
    let mut nameless = heartbeat(1);
    nameless.leader = SessionId::new("not a uuid");
    mailbox.send(&contact, &nameless);
    let other_family = Contact {
        address: "[::1]:9".parse().unwrap(),
        ..contact
    };
    mailbox.send(&other_family, &heartbeat(2));
    assert_eq!((counts.sent(), counts.unsent()), (0, 2));
}

#[tokio::test]
async fn receive_blocks_instead_of_failing_after_socket_task_has_ended() {
    let (_, mut mailbox, _, delivering) = Host::new().await.deliver();
    delivering.abort();
    assert!(delivering.await.unwrap_err().is_cancelled());
    assert_eq!(next(&mut mailbox).now_or_never(), None);
}

#[tokio::test]
async fn bind_error_names_address_in_use() {
    let taken = Host::new().await.contact.address;
    let _holder = UdpSocket::bind(taken).unwrap();
    let error = PeerSocket::bind(taken).await.unwrap_err();
    assert_eq!(
        error.to_string(),
        format!("cannot listen for other hosts on UDP {taken}")
    );
}

#[tokio::test(start_paused = true)]
async fn idle_udp_socket_causes_no_wakeups_in_daemon_with_one_group() {
    let host = Host::new().await;
    let (mut delivering, mut polls) = (Box::pin(host.post.clone().deliver()), 0);
    let counted = std::future::poll_fn(|context| {
        polls += 1;
        delivering.as_mut().poll(context)
    });
    tokio::time::timeout(LIMIT, counted).await.unwrap_err();
    assert_eq!(polls, 2, "at the start, and when the limit is over");
}

#[tokio::test]
async fn heartbeats_are_resent_periodically_for_group_added_after_socket_task_started() {
    let (contact, mut standby, ..) = Host::new().await.deliver();
    let leader = Host::new().await;
    tokio::spawn(leader.post.clone().deliver());
    tokio::task::yield_now().await;
    let (secret, interval) = (own::fresh_secret().unwrap(), Duration::from_secs(1));
    let mut group = leader.post.open_shared(&secret, interval, GroupId(2));
    group.send(&contact, &heartbeat(1));
    assert_eq!(next(&mut standby).await.sequence, 1);
    assert!(next(&mut standby).await.sequence > 1);
}
