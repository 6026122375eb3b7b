//! Tests vouching, in which a peer replies to the leader's heartbeat with a promise not to take the
//! lock for one lock-delay.

use super::*;

/// Returns a heartbeat with the request number `question`, which asks the receiver to extend the
/// leader's lease.
fn asking(sequence: u64, vouch_request: u64) -> Datagram {
    Datagram {
        message: Message::Heartbeat {
            heartbeat_timeout: Duration::from_millis(300),
            vouch_request,
        },
        ..heartbeat(sequence)
    }
}

#[tokio::test]
async fn lease_promise_is_accepted_only_from_peer_that_was_asked() {
    let voter = Host::new().await;
    voter.post.set_hosts_raft_leader(true);
    let (leader, mut leader_box, counts, _) = Host::new().await.deliver();
    let (voter, mut voter_box, _, _) = voter.deliver();
    let (_, outsider_box, _, _) = Host::new().await.deliver();
    leader_box.send(&voter, &asking(1, 7));
    let asked = soon(receive(&mut voter_box, None)).await;
    let Message::Heartbeat { vouch_request, .. } = asked.datagram.message else {
        panic!("{asked:?}");
    };
    assert_ne!(vouch_request, 7, "a question must not be easy to guess");
    outsider_box.vouch(leader.address, vouch_request);
    refused(&counts, 1).await;
    voter_box.vouch(asked.from, vouch_request);
    let vouched = soon(leader_box.next_update(None)).await;
    assert!(
        matches!(&vouched, PeerUpdate::Vouched(all) if *all == [VoterAnswer { by: voter.secret, vouch_request: 7, voter: VoterKind::RunsStoreLeader }]),
        "{vouched:?}"
    );
}

#[tokio::test]
async fn heartbeat_replies_of_several_groups_are_batched_into_one_datagram() {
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
    let asked = soon(receive(&mut voters[0], Some(heartbeat(1).leader))).await;
    let Message::Heartbeat { vouch_request, .. } = asked.datagram.message else {
        panic!("{asked:?}");
    };
    let before = voter_counts.sent();
    for voter in &voters {
        voter.vouch(leader.address, vouch_request);
    }
    for leader in &mut leaders {
        // Poll for the reply, because it does not wake a group in a process with many groups.
        let vouched = soon(async {
            loop {
                if let Some(news) = leader.next_update(None).now_or_never() {
                    return news;
                }
                tokio::task::yield_now().await;
            }
        })
        .await;
        assert!(
            matches!(&vouched, PeerUpdate::Vouched(all) if matches!(all[..], [VoterAnswer { vouch_request: 7, .. }])),
            "{vouched:?}"
        );
    }
    assert_eq!(voter_counts.sent() - before, 1);
}

#[tokio::test]
async fn background_task_replies_to_heartbeats_only_while_automatic_replies_are_enabled() {
    let interval = Duration::from_secs(60);
    let Host { contact, post, .. } = Host::new().await;
    let mut voter = post.open_shared(&contact.secret, interval, GroupId(1));
    let (_, mut leader, _, _) = Host::new().await.deliver();
    let session = heartbeat(1).leader;
    let counts = post.counts();
    tokio::spawn(post.deliver());

    assert_eq!(
        voter.next_update(Some(session.clone())).now_or_never(),
        None
    );
    voter.delegate_vouching();
    assert!(!voter.revoke_delegation(), "nobody has asked");
    voter.delegate_vouching();
    leader.send(&contact, &asking(1, 7));
    let vouched = soon(leader.next_update(None)).await;
    assert!(
        matches!(&vouched, PeerUpdate::Vouched(all) if matches!(all[..], [VoterAnswer { vouch_request: 7, voter: VoterKind::Prompt, .. }])),
        "{vouched:?}"
    );
    assert!(voter.reports_silence_of(&session));
    assert!(voter.revoke_delegation());

    // The group later sees the heartbeat without its request number, because replying a second time
    // would delay a takeover.
    let Received { datagram, .. } = voter.unheard(&session).unwrap();
    assert!(
        matches!(
            datagram.message,
            Message::Heartbeat {
                vouch_request: 0,
                ..
            }
        ),
        "{datagram:?}"
    );
    leader.send(&contact, &asking(2, 8));
    assert_eq!(
        soon(receive(&mut voter, Some(session)))
            .await
            .datagram
            .sequence,
        2
    );
    tokio::time::sleep(Duration::from_millis(50)).await;
    assert_eq!(counts.sent(), 1);
    assert!(!voter.revoke_delegation());
}
