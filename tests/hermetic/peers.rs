//! Tests of heartbeats over real sockets on the loopback interface.

use std::future::Future;
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use tokio::task::JoinHandle;
use vip_elector::clock;
use vip_elector::election::candidate::Contact;
use vip_elector::election::peer::{Datagram, GroupId, Message, VoterAnswer};
use vip_elector::election::session::SessionId;
use vip_elector::election::voters::VoterKind;
use vip_elector::peers::socket::{Counts, Inbox, PeerSocket};
use vip_elector::peers::wire::Key;
use vip_elector::peers::{Heard, News, own};

/// A time limit in real time; nothing here takes more than milliseconds.
const LIMIT: Duration = Duration::from_secs(30);

/// A host with one inbox.
struct Host {
    contact: Contact,
    letterbox: Inbox,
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
            letterbox: post.open(&secret, GroupId(1)),
            counts: post.counts(),
            post,
        }
    }

    fn deliver(self) -> (Contact, Inbox, Arc<Counts>, JoinHandle<()>) {
        let task = tokio::spawn(self.post.deliver());
        (self.contact, self.letterbox, self.counts, task)
    }
}

fn heartbeat(sequence: u64) -> Datagram {
    Datagram {
        from: SessionId::new("01234567-89ab-cdef-0123-456789abcdef"),
        leader: SessionId::new("01234567-89ab-cdef-0123-456789abcdef"),
        sequence,
        message: Message::Heartbeat {
            patience: Duration::from_millis(300),
            question: 0,
        },
    }
}

async fn next(letterbox: &mut Inbox) -> Datagram {
    heard(letterbox, None).await.said
}

async fn soon<T>(awaited: impl Future<Output = T>) -> T {
    tokio::time::timeout(LIMIT, awaited).await.unwrap()
}

/// Lets other tasks run until this many datagrams have been refused. Returns how often they had a
/// turn.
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
    let mut bytes = key.seal(&heartbeat(number)).unwrap().to_vec();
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
async fn what_one_host_says_the_other_one_hears() {
    let (one, mut one_box, one_counts, _) = Host::new().await.deliver();
    let (other, mut other_box, other_counts, _) = Host::at("[::]:0").await.deliver();
    one_box.send(&other, &heartbeat(1));
    assert_eq!(soon(next(&mut other_box)).await, heartbeat(1));
    other_box.send(&one, &heartbeat(2));
    assert_eq!(soon(next(&mut one_box)).await, heartbeat(2));
    for counts in [one_counts, other_counts] {
        assert_eq!((counts.sent(), counts.heard()), (1, 1));
        assert_eq!((counts.unsent(), counts.refused()), (0, 0));
    }
}

#[tokio::test]
async fn each_group_hears_what_is_said_to_it() {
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
async fn a_flood_costs_its_reading() {
    let (_, mut sender, _, _) = Host::new().await.deliver();
    let (contact, mut letterbox, counts, _) = Host::new().await.deliver();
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
    assert_eq!(soon(next(&mut letterbox)).await, heartbeat(1));
    assert_eq!(soon(next(&mut letterbox)).await, heartbeat(2));
    assert_eq!(next(&mut letterbox).now_or_never(), None);
    assert_eq!((counts.heard(), counts.refused()), (2, 10_000));
}

#[tokio::test]
async fn others_have_their_turn_during_a_flood() {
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
async fn a_full_letterbox_keeps_the_newest() {
    let (_, mut sender, _, _) = Host::new().await.deliver();
    let (contact, mut letterbox, counts, _) = Host::new().await.deliver();
    for number in 1..=100 {
        sender.send(&contact, &heartbeat(number));
        soon(async {
            while counts.heard() < number {
                tokio::task::yield_now().await;
            }
        })
        .await;
    }
    for number in 37..=100 {
        assert_eq!(next(&mut letterbox).now_or_never(), Some(heartbeat(number)));
    }
    assert_eq!(next(&mut letterbox).now_or_never(), None);
    assert_eq!((counts.heard(), counts.overrun()), (100, 36));
}

#[tokio::test]
async fn what_cannot_be_sent_is_counted() {
    let (contact, mut letterbox, counts, _) = Host::new().await.deliver();
    let mut nameless = heartbeat(1);
    nameless.leader = SessionId::new("not a uuid");
    letterbox.send(&contact, &nameless);
    let other_family = Contact {
        address: "[::1]:9".parse().unwrap(),
        ..contact
    };
    letterbox.send(&other_family, &heartbeat(2));
    assert_eq!((counts.sent(), counts.unsent()), (0, 2));
}

#[tokio::test]
async fn without_a_post_nothing_is_heard() {
    let (_, mut letterbox, _, delivering) = Host::new().await.deliver();
    delivering.abort();
    assert!(delivering.await.unwrap_err().is_cancelled());
    assert_eq!(next(&mut letterbox).now_or_never(), None);
}

#[tokio::test]
async fn a_port_that_is_taken_is_named() {
    let taken = Host::new().await.contact.address;
    let _holder = UdpSocket::bind(taken).unwrap();
    let error = PeerSocket::bind(taken).await.unwrap_err();
    assert_eq!(
        error.to_string(),
        format!("listening for other hosts on udp {taken}")
    );
}

#[tokio::test]
async fn groups_that_share_a_secret_say_a_heartbeat_once_and_hear_every_one() {
    let interval = Duration::from_millis(200);
    let listen = "127.0.0.1:0".parse().unwrap();
    let (ours, theirs) = (
        PeerSocket::bind(listen).await.unwrap(),
        PeerSocket::bind(listen).await.unwrap(),
    );
    let secret = own::fresh_secret().unwrap();
    let contact = Contact {
        address: theirs.listen(),
        secret,
    };
    let mut sayers: Vec<_> = (0..10)
        .map(|group| ours.open_shared(&own::fresh_secret().unwrap(), interval, GroupId(group)))
        .collect();
    let mut hearers: Vec<_> = (0..10)
        .map(|group| theirs.open_shared(&secret, interval, GroupId(group)))
        .collect();
    for sayer in &mut sayers {
        sayer.send(&contact, &heartbeat(1));
    }
    assert_eq!(ours.counts().sent(), 1);
    let counts = theirs.counts();
    let task = tokio::spawn(theirs.deliver());
    let leader = heartbeat(1).leader;
    for hearer in &mut hearers {
        let Heard { said, .. } = soon(heard(hearer, Some(leader.clone()))).await;
        assert_eq!(said, heartbeat(1));
        assert_eq!(hearer.unheard(&leader), None, "it was heard");
        assert_eq!(heard(hearer, None).now_or_never(), None);
    }

    // The socket repeats the heartbeats for a while, and the latest one is available to every group
    // that asks.
    let repeating = tokio::spawn(ours.clone().deliver());
    soon(async {
        while counts.heard() < 3 {
            tokio::task::yield_now().await;
        }
    })
    .await;
    for hearer in &mut hearers {
        let Heard { said, .. } = hearer.unheard(&leader).unwrap();
        assert!(said.sequence > 1);
    }
    soon(async {
        let mut last = 0;
        while counts.heard() != std::mem::replace(&mut last, counts.heard()) {
            tokio::time::sleep(interval * 7).await;
        }
    })
    .await;
    assert!(
        ours.counts().sent() < 10,
        "for no longer than a group is heard"
    );
    task.abort();
    repeating.abort();
}

#[tokio::test]
async fn groups_that_share_a_secret_ask_once_and_all_have_the_answer() {
    let interval = Duration::from_secs(60);
    let listen = "127.0.0.1:0".parse().unwrap();
    let (ours, theirs) = (
        PeerSocket::bind(listen).await.unwrap(),
        PeerSocket::bind(listen).await.unwrap(),
    );
    let (our_secret, their_secret) = (own::fresh_secret().unwrap(), own::fresh_secret().unwrap());
    let contact = |post: &PeerSocket, secret| Contact {
        address: post.listen(),
        secret,
    };
    let (us, them) = (contact(&ours, our_secret), contact(&theirs, their_secret));
    let mut askers: Vec<_> = (0..100)
        .map(|group| ours.open_shared(&our_secret, interval, GroupId(group)))
        .collect();
    let mut asked: Vec<_> = (0..100)
        .map(|group| theirs.open_shared(&their_secret, interval, GroupId(group)))
        .collect();
    let leader = heartbeat(1).leader;
    let me = SessionId::new("11111111-89ab-cdef-0123-456789abcdef");
    let question = |sequence| Datagram {
        from: me.clone(),
        leader: leader.clone(),
        sequence,
        message: Message::Question,
    };
    // Only half of the groups listen to that leader.
    for (number, letterbox) in asked.iter_mut().enumerate() {
        let listens_to = (number >= 50).then(|| leader.clone());
        assert_eq!(heard(letterbox, listens_to).now_or_never(), None);
    }
    let (our_counts, their_counts) = (ours.counts(), theirs.counts());
    let tasks = [ours.clone(), theirs.clone()].map(|post| tokio::spawn(post.deliver()));
    for (number, asker) in (0..99).zip(&mut askers) {
        asker.send(&them, &question(1_000 + number));
    }
    assert_eq!(our_counts.sent(), 1);
    for asked in &mut asked[50..] {
        let Heard { said: heard, .. } = soon(heard(asked, Some(leader.clone()))).await;
        assert_eq!(heard, question(1_000));
    }
    for asked in &mut asked[..50] {
        assert_eq!(heard(asked, None).now_or_never(), None);
    }
    assert_eq!(their_counts.heard(), 1);

    let answer = |question| Datagram {
        message: Message::Heard {
            question,
            ago: Duration::from_millis(7),
        },
        ..heartbeat(2)
    };
    // An answer to a question that nobody asked is ignored.
    asked[50].send(&us, &answer(77));
    // The first group does not know the host that asks. Of the others, only one answers.
    for asked in &mut asked[51..] {
        asked.send(&us, &answer(1_000));
    }
    assert_eq!(their_counts.sent(), 2);
    for (number, asker) in (0..99).zip(&mut askers) {
        let Heard { said: heard, .. } = soon(heard(asker, Some(leader.clone()))).await;
        assert_eq!(heard, answer(1_000 + number));
    }
    // A group that asks a little later also gets the answer, which is then a little older.
    let late = &mut askers[99];
    assert_eq!(heard(late, Some(leader.clone())).now_or_never(), None);
    late.send(&them, &question(2_000));
    let Heard { said: heard, .. } = soon(heard(late, Some(leader))).await;
    let Message::Heard { question, ago } = heard.message else {
        panic!("{heard:?}")
    };
    assert_eq!(question, 2_000);
    assert!(ago > Duration::from_millis(7), "{ago:?}");
    assert_eq!(our_counts.sent(), 1);
    for task in tasks {
        task.abort();
    }
}

#[tokio::test]
async fn of_the_groups_that_share_a_secret_one_hears_that_the_lock_is_its_own() {
    let Host { contact, post, .. } = Host::new().await;
    let secret = contact.secret;
    let mut hearers: Vec<_> = (0..10)
        .map(|group| post.open_shared(&secret, Duration::from_secs(1), GroupId(group)))
        .collect();
    let given = Datagram {
        message: Message::Given { group: GroupId(7) },
        ..heartbeat(1)
    };
    let task = tokio::spawn(post.clone().deliver());
    hearers[3].send(&contact, &given);
    let Heard { said, .. } = soon(heard(&mut hearers[7], None)).await;
    assert_eq!(said, given);
    for hearer in &mut hearers {
        assert_eq!(heard(hearer, None).now_or_never(), None);
    }
    task.abort();
}

#[tokio::test]
async fn who_is_asked_about_a_leader_hears_its_newest_heartbeat_first() {
    let Host { contact, post, .. } = Host::new().await;
    // Of the crowd, it is this group's turn.
    let mut asked = post.open_in_crowd(&contact.secret, Duration::from_secs(60), GroupId(13));
    // To the socket, each of these looks like a process of its own.
    let mut others: Vec<_> = (0..3)
        .map(|_| post.open(&own::fresh_secret().unwrap(), GroupId(1)))
        .collect();
    let leader = heartbeat(1).leader;
    let task = tokio::spawn(post.clone().deliver());
    others[0].send(&contact, &heartbeat(1));
    let Heard { said, .. } = soon(heard(&mut asked, Some(leader.clone()))).await;
    assert_eq!(said, heartbeat(1));
    // This heartbeat follows the last one too soon to wake the group.
    others[1].send(&contact, &heartbeat(2));
    let question = Datagram {
        message: Message::Question,
        ..heartbeat(3)
    };
    others[2].send(&contact, &question);
    for expected in [heartbeat(2), question] {
        let Heard { said, .. } = soon(heard(&mut asked, Some(leader.clone()))).await;
        assert_eq!(said, expected);
    }
    task.abort();
}

#[tokio::test]
async fn of_a_crowd_a_few_groups_are_asked_and_others_the_next_time() {
    let Host { contact, post, .. } = Host::new().await;
    let interval = Duration::from_secs(60);
    let listens_to = Some(heartbeat(1).leader);
    let mut crowd: Vec<_> = (0..32)
        .map(|group| post.open_in_crowd(&contact.secret, interval, GroupId(group)))
        .collect();
    for one in &mut crowd {
        assert_eq!(heard(one, listens_to.clone()).now_or_never(), None);
    }
    let mut asker = Host::new().await.letterbox;
    let task = tokio::spawn(post.clone().deliver());
    for (sequence, asked) in [(1, [15, 31]), (2, [14, 30])] {
        let question = Datagram {
            message: Message::Question,
            ..heartbeat(sequence)
        };
        asker.send(&contact, &question);
        let Heard { said, .. } = soon(heard(&mut crowd[asked[0]], listens_to.clone())).await;
        assert_eq!(said, question);
        let others = crowd.iter_mut().enumerate().filter_map(|(number, one)| {
            heard(one, listens_to.clone())
                .now_or_never()
                .map(|_| number)
        });
        assert_eq!(others.collect::<Vec<_>>(), asked[1..]);
    }
    task.abort();
}

#[tokio::test]
async fn a_few_groups_are_woken_for_every_heartbeat_and_a_crowd_for_some() {
    let Host { contact, post, .. } = Host::new().await;
    let interval = Duration::from_secs(60);
    let mut few = post.open_shared(&contact.secret, interval, GroupId(1));
    let mut crowd = post.open_in_crowd(&contact.secret, interval, GroupId(2));
    let mut leader = Host::new().await.letterbox;
    let task = tokio::spawn(post.clone().deliver());
    let listens_to = Some(heartbeat(1).leader);
    for sequence in 1..=3 {
        let message = Message::Heartbeat {
            patience: LIMIT,
            question: 0,
        };
        let sent = Datagram {
            message,
            ..heartbeat(sequence)
        };
        leader.send(&contact, &sent);
        let Heard { said, .. } = soon(heard(&mut few, listens_to.clone())).await;
        assert_eq!(said, sent);
        let woken = heard(&mut crowd, listens_to.clone()).now_or_never();
        assert_eq!(woken.is_some(), sequence == 1, "heartbeat {sequence}");
    }
    task.abort();
}

#[tokio::test]
async fn a_crowd_is_told_when_its_leader_falls_silent() {
    let Host { contact, post, .. } = Host::new().await;
    let interval = Duration::from_millis(50);
    let mut crowd = post.open_in_crowd(&contact.secret, interval, GroupId(1));
    let mut other = post.open_in_crowd(&contact.secret, interval, GroupId(2));
    let mut leader = Host::new().await.letterbox;
    let session = heartbeat(1).leader;
    assert!(!crowd.reports_silence_of(&session), "it was never heard");
    assert_eq!(other.news(None).now_or_never(), None);
    let began = clock::now();
    let task = tokio::spawn(post.clone().deliver());
    leader.send(&contact, &heartbeat(1));
    let Heard { at, .. } = soon(heard(&mut crowd, Some(session.clone()))).await;
    assert!(crowd.reports_silence_of(&session));
    assert_eq!(soon(crowd.news(Some(session.clone()))).await, News::Silence);
    // It may be silent for 300 ms. The others are asked two intervals before that.
    assert!(clock::now().since(at) >= Duration::from_millis(200));
    assert!(
        !crowd.reports_silence_of(&session),
        "it has to look itself now"
    );
    assert!(
        other
            .news(None)
            .now_or_never()
            .is_none_or(|news| news != News::Silence)
    );
    assert!(
        !crowd.has_listened_since(began),
        "the socket was not read then"
    );
    leader.send(&contact, &heartbeat(2));
    soon(async {
        while !crowd.reports_silence_of(&session) {
            tokio::task::yield_now().await;
        }
    })
    .await;
    task.abort();
    tokio::time::sleep(Duration::from_millis(300)).await;
    assert!(
        !crowd.has_listened_since(clock::now()),
        "nobody reads any more"
    );
}

async fn heard(inbox: &mut Inbox, leader: Option<SessionId>) -> Heard {
    match inbox.news(leader).await {
        News::Heard(heard) => heard,
        other @ (News::Silence | News::Vouched(_) | News::Moved | News::Reachability { .. }) => {
            panic!("{other:?}")
        }
    }
}

/// Returns a heartbeat that asks its receiver to vouch.
fn asking(sequence: u64, question: u64) -> Datagram {
    Datagram {
        message: Message::Heartbeat {
            patience: Duration::from_millis(300),
            question,
        },
        ..heartbeat(sequence)
    }
}

#[tokio::test]
async fn only_who_was_asked_can_vouch() {
    let voter = Host::new().await;
    voter.post.set_beside_store_leader(true);
    let (leader, mut leader_box, counts, _) = Host::new().await.deliver();
    let (voter, mut voter_box, _, _) = voter.deliver();
    let (_, stranger_box, _, _) = Host::new().await.deliver();
    leader_box.send(&voter, &asking(1, 7));
    let asked = soon(heard(&mut voter_box, None)).await;
    let Message::Heartbeat { question, .. } = asked.said.message else {
        panic!("{asked:?}");
    };
    assert_ne!(question, 7, "a question must not be easy to guess");
    stranger_box.vouch(leader.address, question);
    refused(&counts, 1).await;
    voter_box.vouch(asked.from, question);
    let vouched = soon(leader_box.news(None)).await;
    assert!(
        matches!(&vouched, News::Vouched(all) if *all == [VoterAnswer { by: voter.secret, question: 7, voter: VoterKind::BesideStoreLeader }]),
        "{vouched:?}"
    );
}

#[tokio::test]
async fn groups_that_share_a_secret_vouch_together() {
    const GROUPS: u64 = 3;
    let interval = Duration::from_millis(100);
    let voter = Host::new().await;
    let secret = own::fresh_secret().unwrap();
    let voters =
        (2..2 + GROUPS).map(|group| voter.post.open_shared(&secret, interval, GroupId(group)));
    let mut voters: Vec<Inbox> = voters.collect();
    let leader = Host::new().await;
    let leaders = (2..2 + GROUPS).map(|group| {
        leader
            .post
            .open(&own::fresh_secret().unwrap(), GroupId(group))
    });
    let mut leaders: Vec<Inbox> = leaders.collect();
    let (voter, _, voter_counts, _) = voter.deliver();
    let (leader, _, _, _) = leader.deliver();
    let contact = Contact { secret, ..voter };
    leaders[0].send(&contact, &asking(1, 7));
    let asked = soon(heard(&mut voters[0], Some(heartbeat(1).leader))).await;
    let Message::Heartbeat { question, .. } = asked.said.message else {
        panic!("{asked:?}");
    };
    let before = voter_counts.sent();
    for voter in &voters {
        voter.vouch(leader.address, question);
    }
    for leader in &mut leaders {
        // One of many groups is not woken for this: it finds it when something else wakes it.
        let vouched = soon(async {
            loop {
                if let Some(news) = leader.news(None).now_or_never() {
                    return news;
                }
                tokio::task::yield_now().await;
            }
        })
        .await;
        assert!(
            matches!(&vouched, News::Vouched(all) if matches!(all[..], [VoterAnswer { question: 7, .. }])),
            "{vouched:?}"
        );
    }
    assert_eq!(voter_counts.sent() - before, 1);
}

#[tokio::test]
async fn the_socket_vouches_for_a_group_only_while_it_may_and_the_group_learns_of_it() {
    let interval = Duration::from_secs(60);
    let Host { contact, post, .. } = Host::new().await;
    let mut voter = post.open_shared(&contact.secret, interval, GroupId(1));
    let (_, mut leader, _, _) = Host::new().await.deliver();
    let session = heartbeat(1).leader;
    let counts = post.counts();
    tokio::spawn(post.deliver());

    assert_eq!(voter.news(Some(session.clone())).now_or_never(), None);
    voter.give_proxy();
    assert!(!voter.take_proxy_back(), "nobody has asked");
    voter.give_proxy();
    leader.send(&contact, &asking(1, 7));
    let vouched = soon(leader.news(None)).await;
    assert!(
        matches!(&vouched, News::Vouched(all) if matches!(all[..], [VoterAnswer { question: 7, voter: VoterKind::Prompt, .. }])),
        "{vouched:?}"
    );
    assert!(voter.reports_silence_of(&session));
    assert!(voter.take_proxy_back());

    // The group finds the heartbeat later, and its own answer would say the same.
    let Heard { from, said, .. } = voter.unheard(&session).unwrap();
    let Message::Heartbeat { question, .. } = said.message else {
        panic!("{said:?}");
    };
    voter.vouch(from, question);
    leader.send(&contact, &asking(2, 8));
    assert_eq!(
        soon(heard(&mut voter, Some(session))).await.said.sequence,
        2
    );
    tokio::time::sleep(Duration::from_millis(50)).await;
    assert_eq!(counts.sent(), 1);
    assert!(!voter.take_proxy_back());
}
