//! Tests groups of one process that use the same signing secret, and therefore share their
//! heartbeats.

use super::*;

#[tokio::test]
async fn shared_heartbeat_is_sent_once_and_received_by_all_groups() {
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
    let mut senders: Vec<_> = (0..10)
        .map(|group| ours.open_shared(&own::fresh_secret().unwrap(), interval, GroupId(group)))
        .collect();
    let mut receivers: Vec<_> = (0..10)
        .map(|group| theirs.open_shared(&secret, interval, GroupId(group)))
        .collect();
    for sender in &mut senders {
        sender.send(&contact, &heartbeat(1));
    }
    assert_eq!(ours.counts().sent(), 1);
    let counts = theirs.counts();
    let task = tokio::spawn(theirs.deliver());
    let leader = heartbeat(1).leader;
    for receiver in &mut receivers {
        let Received { datagram, .. } = soon(receive(receiver, Some(leader.clone()))).await;
        assert_eq!(datagram, heartbeat(1));
        assert_eq!(receiver.unheard(&leader), None, "it was heard");
        assert_eq!(receive(receiver, None).now_or_never(), None);
    }

    // The socket repeats the heartbeats for a while, and the latest one is available to every group
    // that asks.
    let repeating = tokio::spawn(ours.clone().deliver());
    soon(async {
        while counts.received() < 3 {
            tokio::task::yield_now().await;
        }
    })
    .await;
    for receiver in &mut receivers {
        let Received { datagram, .. } = receiver.unheard(&leader).unwrap();
        assert!(datagram.sequence > 1);
    }
    soon(async {
        let mut last = 0;
        while counts.received() != std::mem::replace(&mut last, counts.received()) {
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

/// A stopping voter waits until the heartbeats show that no group still has a short lease, so a
/// shared heartbeat must carry the shortest timeout.
#[tokio::test]
async fn heartbeat_sent_for_several_groups_carries_the_smallest_of_their_heartbeat_timeouts() {
    let interval = Duration::from_millis(200);
    let (ours, theirs) = (Host::new().await, Host::new().await);
    let (contact, mut receiver, _, _) = theirs.deliver();
    let secret = own::fresh_secret().unwrap();
    let [mut quick, mut slow] =
        [1, 2].map(|group| ours.post.open_shared(&secret, interval, GroupId(group)));
    let sending = |sequence, millis| Datagram {
        message: Message::Heartbeat {
            heartbeat_timeout: Duration::from_millis(millis),
            vouch_request: 0,
        },
        ..heartbeat(sequence)
    };
    quick.send(&contact, &sending(1, 400));
    assert_eq!(soon(next(&mut receiver)).await, sending(1, 400));
    for (sequence, pause, timeout) in [(2, interval / 2, 400), (3, interval * 5, 600)] {
        tokio::time::sleep(pause).await;
        slow.send(&contact, &sending(sequence, 600));
        assert_eq!(soon(next(&mut receiver)).await, sending(sequence, timeout));
    }
}

#[tokio::test]
async fn shared_request_is_sent_once_and_all_groups_get_reply() {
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
    let mut requesters: Vec<_> = (0..100)
        .map(|group| ours.open_shared(&our_secret, interval, GroupId(group)))
        .collect();
    let mut asked: Vec<_> = (0..100)
        .map(|group| theirs.open_shared(&their_secret, interval, GroupId(group)))
        .collect();
    let leader = heartbeat(1).leader;
    let me = SessionId::new("11111111-89ab-cdef-0123-456789abcdef");
    let leader_query = |sequence| Datagram {
        from: me.clone(),
        leader: leader.clone(),
        sequence,
        message: Message::LeaderQuery,
    };
    // Only half of the groups listen to that leader.
    for (number, letterbox) in asked.iter_mut().enumerate() {
        let listens_to = (number >= 50).then(|| leader.clone());
        assert_eq!(receive(letterbox, listens_to).now_or_never(), None);
    }
    let (our_counts, their_counts) = (ours.counts(), theirs.counts());
    let tasks = [ours.clone(), theirs.clone()].map(|post| tokio::spawn(post.deliver()));
    for (number, asker) in (0..99).zip(&mut requesters) {
        asker.send(&them, &leader_query(1_000 + number));
    }
    assert_eq!(our_counts.sent(), 1);
    for asked in &mut asked[50..] {
        let Received {
            datagram: heard, ..
        } = soon(receive(asked, Some(leader.clone()))).await;
        assert_eq!(heard, leader_query(1_000));
    }
    for asked in &mut asked[..50] {
        assert_eq!(receive(asked, None).now_or_never(), None);
    }
    assert_eq!(their_counts.received(), 1);

    let answer = |query| Datagram {
        message: Message::LeaderHeard {
            query,
            ago: Duration::from_millis(7),
        },
        ..heartbeat(2)
    };
    // Send a reply with an unknown request number, which must be ignored.
    asked[50].send(&us, &answer(77));
    // Group 50 sends no valid reply, as if it did not know the requester. The remaining groups all
    // reply, but only one datagram is sent.
    for asked in &mut asked[51..] {
        asked.send(&us, &answer(1_000));
    }
    assert_eq!(their_counts.sent(), 2);
    for (number, asker) in (0..99).zip(&mut requesters) {
        let Received {
            datagram: heard, ..
        } = soon(receive(asker, Some(leader.clone()))).await;
        assert_eq!(heard, answer(1_000 + number));
    }
    // A group that asks slightly later gets the cached reply, with its age increased accordingly.
    let late = &mut requesters[99];
    assert_eq!(receive(late, Some(leader.clone())).now_or_never(), None);
    late.send(&them, &leader_query(2_000));
    let Received {
        datagram: heard, ..
    } = soon(receive(late, Some(leader))).await;
    let Message::LeaderHeard { query, ago } = heard.message else {
        panic!("{heard:?}")
    };
    assert_eq!(query, 2_000);
    assert!(ago > Duration::from_millis(7), "{ago:?}");
    assert_eq!(our_counts.sent(), 1);
    for task in tasks {
        task.abort();
    }
}

#[tokio::test]
async fn handover_notification_reaches_only_its_own_group() {
    let Host { contact, post, .. } = Host::new().await;
    let secret = contact.secret;
    let mut receivers: Vec<_> = (0..10)
        .map(|group| post.open_shared(&secret, Duration::from_secs(1), GroupId(group)))
        .collect();
    let given = Datagram {
        message: Message::HandedOver { group: GroupId(7) },
        ..heartbeat(1)
    };
    let task = tokio::spawn(post.clone().deliver());
    receivers[3].send(&contact, &given);
    let Received { datagram, .. } = soon(receive(&mut receivers[7], None)).await;
    assert_eq!(datagram, given);
    for receiver in &mut receivers {
        assert_eq!(receive(receiver, None).now_or_never(), None);
    }
    task.abort();
}

#[tokio::test]
async fn buffered_heartbeat_is_delivered_before_a_query_that_arrived_later() {
    let Host { contact, post, .. } = Host::new().await;
    // In a process with many groups, only a few receive each request. Group 13 is one of those
    // chosen for this one.
    let mut asked = post.open_sparse(&contact.secret, Duration::from_secs(60), GroupId(13));
    // Each of these inboxes has its own secret, so the socket treats it as a separate process.
    let mut others: Vec<_> = (0..3)
        .map(|_| post.open(&own::fresh_secret().unwrap(), GroupId(1)))
        .collect();
    let leader = heartbeat(1).leader;
    let task = tokio::spawn(post.clone().deliver());
    others[0].send(&contact, &heartbeat(1));
    let Received { datagram, .. } = soon(receive(&mut asked, Some(leader.clone()))).await;
    assert_eq!(datagram, heartbeat(1));
    // This heartbeat follows the last one too soon to wake the group.
    others[1].send(&contact, &heartbeat(2));
    let leader_query = Datagram {
        message: Message::LeaderQuery,
        ..heartbeat(3)
    };
    others[2].send(&contact, &leader_query);
    for expected in [heartbeat(2), leader_query] {
        let Received { datagram, .. } = soon(receive(&mut asked, Some(leader.clone()))).await;
        assert_eq!(datagram, expected);
    }
    task.abort();
}

#[tokio::test]
async fn each_incoming_query_is_delivered_to_a_different_small_subset_of_groups() {
    let Host { contact, post, .. } = Host::new().await;
    let interval = Duration::from_secs(60);
    let listens_to = Some(heartbeat(1).leader);
    let mut crowd: Vec<_> = (0..32)
        .map(|group| post.open_sparse(&contact.secret, interval, GroupId(group)))
        .collect();
    for one in &mut crowd {
        assert_eq!(receive(one, listens_to.clone()).now_or_never(), None);
    }
    let mut asker = Host::new().await.mailbox;
    let task = tokio::spawn(post.clone().deliver());
    for (sequence, asked) in [(1, [15, 31]), (2, [14, 30])] {
        let leader_query = Datagram {
            message: Message::LeaderQuery,
            ..heartbeat(sequence)
        };
        asker.send(&contact, &leader_query);
        let Received { datagram, .. } =
            soon(receive(&mut crowd[asked[0]], listens_to.clone())).await;
        assert_eq!(datagram, leader_query);
        let others = crowd.iter_mut().enumerate().filter_map(|(number, one)| {
            receive(one, listens_to.clone())
                .now_or_never()
                .map(|_| number)
        });
        assert_eq!(others.collect::<Vec<_>>(), asked[1..]);
    }
    task.abort();
}

#[tokio::test]
async fn daemon_with_many_groups_does_not_deliver_every_heartbeat_to_each_group() {
    let Host { contact, post, .. } = Host::new().await;
    let interval = Duration::from_secs(60);
    let mut few = post.open_shared(&contact.secret, interval, GroupId(1));
    let mut crowd = post.open_sparse(&contact.secret, interval, GroupId(2));
    let mut leader = Host::new().await.mailbox;
    let task = tokio::spawn(post.clone().deliver());
    let listens_to = Some(heartbeat(1).leader);
    for sequence in 1..=3 {
        let message = Message::Heartbeat {
            heartbeat_timeout: LIMIT,
            vouch_request: 0,
        };
        let sent = Datagram {
            message,
            ..heartbeat(sequence)
        };
        leader.send(&contact, &sent);
        let Received { datagram, .. } = soon(receive(&mut few, listens_to.clone())).await;
        assert_eq!(datagram, sent);
        let woken = receive(&mut crowd, listens_to.clone()).now_or_never();
        assert_eq!(woken.is_some(), sequence == 1, "heartbeat {sequence}");
    }
    task.abort();
}

#[tokio::test]
async fn shared_socket_notifies_group_when_heartbeats_from_the_leader_stop() {
    let Host { contact, post, .. } = Host::new().await;
    let interval = Duration::from_millis(50);
    let mut crowd = post.open_sparse(&contact.secret, interval, GroupId(1));
    let mut other = post.open_sparse(&contact.secret, interval, GroupId(2));
    let mut leader = Host::new().await.mailbox;
    let session = heartbeat(1).leader;
    assert!(!crowd.reports_silence_of(&session), "it was never heard");
    assert_eq!(other.next_update(None).now_or_never(), None);
    let began = clock::now();
    let task = tokio::spawn(post.clone().deliver());
    leader.send(&contact, &heartbeat(1));
    let Received { at, .. } = soon(receive(&mut crowd, Some(session.clone()))).await;
    assert!(crowd.reports_silence_of(&session));
    assert_eq!(
        soon(crowd.next_update(Some(session.clone()))).await,
        PeerUpdate::Silence
    );
    // The heartbeat timeout is 300 ms, and the silence is reported two intervals (100 ms) early, to
    // leave time for asking the other hosts.
    assert!(clock::now().since(at) >= Duration::from_millis(200));
    assert!(
        !crowd.reports_silence_of(&session),
        "it has to look itself now"
    );
    assert!(
        other
            .next_update(None)
            .now_or_never()
            .is_none_or(|news| news != PeerUpdate::Silence)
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
