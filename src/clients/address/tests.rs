use vip_core::election::candidate::Secret;
use vip_core::election::peer::GroupId;
use vip_core::election::session::SessionId;

use super::*;
use crate::peers::wire::Key;
use crate::peers::wire::list::{self, Head, Unverified};

fn at(millis: u64) -> Timestamp {
    Timestamp::from_boot(Duration::from_millis(100_000 + millis))
}

/// Returns the state of a VIP that has never been on this host.
fn away() -> Address {
    let mut address = Address::new(at(0), false);
    address.has_listed_last(at(5), Vec::new());
    address
}

/// Returns one connection for each of the given client ports.
fn connections(clients: impl Iterator<Item = u16>) -> Vec<Connection> {
    let connection = |port| Connection {
        port: 5432,
        client: ([198, 51, 100, 7], port).into(),
    };
    clients.map(connection).collect()
}

/// Returns the datagrams of a connection list from `leader`, as another host would receive them.
fn list(leader: u8, sequence: u64, clients: impl Iterator<Item = u16>) -> Vec<Part> {
    let head = Head {
        from: SessionId::new(format!("00000000-0000-0000-0000-0000000000{leader:02x}")),
        sequence,
        group: GroupId(7),
        address: [192, 0, 2, 9].into(),
    };
    let key = Key::new(&Secret([7; 32]));
    let letters = list::write(&head, &connections(clients)).unwrap();
    let read = |letter: &list::UnsignedPart| Unverified::parse(&letter.sign(&key))?.open(&key);
    letters.iter().map(|letter| read(letter).unwrap()).collect()
}

fn receive(address: &mut Address, parts: impl IntoIterator<Item = Part>) {
    receive_at(address, at(0), parts);
}

fn receive_at(address: &mut Address, now: Timestamp, parts: impl IntoIterator<Item = Part>) {
    parts
        .into_iter()
        .for_each(|part| address.received(now, part));
}

/// Returns the client ports that are due for a reset at `now`: those reset for the first time, and
/// the repeats.
fn resets(address: &mut Address, now: Timestamp) -> (Vec<u16>, Vec<u16>) {
    let (mut first, mut again) = (Vec::new(), Vec::new());
    while let Some((connection, is_first)) = address.next_reset(now) {
        let reset = if is_first { &mut first } else { &mut again };
        reset.push(connection.client.port());
    }
    (first, again)
}

#[test]
fn new_leader_sends_tcp_resets_to_old_clients_at_once_and_repeats_with_backoff() {
    let mut address = away();
    receive(&mut address, list(1, 1, 1..4));
    assert_eq!(address.reset_at(), None, "it is another host's");
    assert_eq!(address.announced(at(0)), 3);
    assert_eq!(resets(&mut address, at(0)), (vec![1, 2, 3], vec![]));
    assert_eq!(address.announced(at(100)), 0);
    // The previous leader's final list arrives late, and includes two new connections.
    receive(&mut address, list(1, 2, 2..6));
    assert_eq!(resets(&mut address, at(100)), (vec![5, 4], vec![]));
    assert_eq!(address.reset_at(), Some(at(600)));
    assert_eq!(resets(&mut address, at(600)), (vec![], vec![1, 2, 3]));
    assert_eq!(resets(&mut address, at(700)), (vec![], vec![4, 5]));
    // The delay between resets doubles each time.
    let mut later = Vec::new();
    while let Some(next) = address.reset_at() {
        let (first, again) = resets(&mut address, next);
        assert!(first.is_empty());
        later.push(((next.since(at(0))).as_millis(), again.len()));
    }
    let seconds = [1800, 4200, 9000, 18_600, 37_800];
    let expected = seconds.iter().flat_map(|ms| [(*ms, 3), (ms + 100, 2)]);
    assert_eq!(later, expected.collect::<Vec<_>>());
}

#[test]
fn first_tcp_reset_is_delayed_for_ipv6_vip() {
    let mut address = Address::new(at(0), true);
    receive(&mut address, list(1, 1, 1..2));
    address.announced(at(0));
    assert_eq!(address.reset_at(), Some(at(3)));
    assert_eq!(resets(&mut address, at(2)), (vec![], vec![]));
    assert_eq!(resets(&mut address, at(3)), (vec![1], vec![]));
}

#[test]
fn losing_the_vip_cancels_pending_tcp_resets() {
    let mut address = away();
    receive(&mut address, list(1, 1, 1..4));
    address.announced(at(0));
    assert!(address.next_reset(at(0)).is_some());
    address.left(at(1));
    assert_eq!(resets(&mut address, at(2000)), (vec![], vec![]));
}

#[test]
fn previous_connection_list_is_kept_until_newest_is_complete() {
    // With 300 clients, a list is split into two datagrams.
    let parts = |sequence, clients: std::ops::Range<u16>| list(1, sequence, clients);
    assert_eq!(parts(1, 0..300).len(), 2);
    for (received, expected) in [
        (vec![parts(1, 0..2), parts(2, 1..3)], vec![1, 2]),
        // The older list arrives last, because it was delayed or replayed.
        (vec![parts(2, 1..3), parts(1, 0..2)], vec![1, 2]),
        // Two leaders have independent sequence numbers. It is not yet known which is the latest,
        // so both lists are used.
        (vec![parts(9, 0..2), list(2, 1, 5..6)], vec![0, 1, 5]),
        (vec![parts(1, 400..402), parts(2, 0..1)], vec![0]),
        // One datagram of the newer list is lost, so the older list is used as well.
        (
            vec![parts(1, 400..402), parts(2, 0..300)[..1].to_vec()],
            (0..=180).chain([400, 401]).collect(),
        ),
        // Two consecutive lists are incomplete, so the last complete list is still used.
        (
            vec![
                parts(1, 400..402),
                parts(2, 0..300)[..1].to_vec(),
                parts(3, 0..300)[1..].to_vec(),
            ],
            (181..300).chain([400, 401]).collect(),
        ),
    ] {
        let mut address = away();
        receive(&mut address, received.into_iter().flatten());
        assert!(address.parts() <= 3, "{address:?}");
        address.announced(at(0));
        let (mut first, _) = resets(&mut address, at(0));
        first.sort_unstable();
        assert_eq!(first, expected);
    }
}

#[test]
fn leftover_sockets_are_closed_only_once_another_host_leads() {
    let mut address = away();
    let listed = |address: &mut Address, own| address.has_listed_last(at(1010), connections(own));
    assert_eq!(address.last_list_at(), None);
    address.announced(at(0));
    assert_eq!(address.last_list_at(), None);
    assert_eq!(address.end_at(true), None, "it is here");
    address.left(at(1000));
    assert_eq!(address.last_list_at(), Some(at(1005)));
    assert_eq!(address.end_at(true), None, "they are not listed yet");
    listed(&mut address, 1..3);
    assert_eq!(address.last_list_at(), None);
    assert_eq!(address.end_at(false), None, "nobody leads");
    assert_eq!(address.end_at(true), Some(at(1200)));

    // The VIP returns before the local sockets are closed, so the connections survive and are not
    // reset.
    address.announced(at(2000));
    assert_eq!(address.end_at(true), None, "it is here again");
    assert_eq!(resets(&mut address, at(2000)), (vec![], vec![]));

    address.left(at(3000));
    listed(&mut address, 1..3);
    address.ended();
    assert_eq!(address.end_at(true), None, "once is enough");
    // This time the sockets were closed. Their clients are reset when the VIP returns, since the
    // intervening leader may not have reset them.
    address.announced(at(4000));
    assert_eq!(resets(&mut address, at(4000)), (vec![1, 2], vec![]));
}

#[test]
fn sockets_left_by_previous_daemon_process_are_closed() {
    let mut address = Address::new(at(0), false);
    assert_eq!(address.last_list_at(), Some(at(5)));
    address.has_listed_last(at(5), connections(1..3));
    assert_eq!(address.end_at(true), Some(at(200)));
}

#[test]
fn standby_forgets_old_leaders_tcp_connections_after_two_updates_from_new_leader() {
    let mut address = away();
    receive_at(&mut address, at(0), list(1, 1, 1..2));
    receive_at(&mut address, at(1000), list(2, 1, 2..3));
    // A delayed list from the first leader arrives after the second leader's.
    receive_at(&mut address, at(1001), list(1, 2, 1..2));
    receive_at(&mut address, at(2000), list(2, 2, 3..4));
    assert_eq!(address.parts(), 2);
    receive_at(&mut address, at(3000), list(2, 3, 3..4));
    assert_eq!(address.parts(), 1);
    // This host's own final list is likewise dropped once another leader has sent two lists.
    address.announced(at(4000));
    address.left(at(5000));
    address.has_listed_last(at(5010), connections(7..8));
    address.ended();
    receive_at(&mut address, at(6000), list(1, 3, 8..9));
    receive_at(&mut address, at(7000), list(1, 4, 8..9));
    address.announced(at(8000));
    assert_eq!(resets(&mut address, at(8000)), (vec![8], vec![]));
}

#[test]
fn only_tcp_connections_of_the_last_three_leaders_are_remembered() {
    let mut address = away();
    for holder in 1..=9 {
        let parts = list(holder, 1, [holder.into()].into_iter());
        receive_at(&mut address, at(holder.into()), parts);
    }
    address.announced(at(10));
    assert_eq!(resets(&mut address, at(10)), (vec![9, 8, 7], vec![]));
}

#[test]
fn tcp_resets_are_sent_to_the_latest_leaders_clients_first() {
    let mut address = away();
    receive_at(&mut address, at(0), list(1, 1, 1..2));
    receive_at(&mut address, at(1000), list(2, 1, 2..3));
    address.announced(at(2000));
    receive_at(&mut address, at(2001), list(2, 2, 2..4));
    assert_eq!(resets(&mut address, at(2002)), (vec![3, 2, 1], vec![]));
}

#[test]
fn restarted_daemon_closes_client_sockets_only_after_vip_is_removed() {
    let mut address = Address::new(at(0), false);
    // The VIP is still on the interface, so the first list is empty and its clients stay connected.
    address.has_listed_last(at(5), Vec::new());
    assert_eq!(address.end_at(true), None);
    address.left(at(900));
    assert_eq!(address.last_list_at(), Some(at(905)));
    address.has_listed_last(at(905), connections(1..3));
    assert_eq!(address.end_at(true), Some(at(1100)));
}

#[test]
fn number_of_tracked_connections_is_capped() {
    let mut address = away();
    address.announced(at(0));
    for port in 0..200 {
        for client in 0..1000 {
            address.is_new(Connection {
                port,
                client: ([198, 51, 100, 7], client).into(),
            });
        }
    }
    assert_eq!(address.known.len(), CLIENTS);
}
