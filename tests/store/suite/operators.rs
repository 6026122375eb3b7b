//! Tests that what operators write reaches the daemons, and that they see what the daemons have written.

use std::time::Duration;

use vip_core::election::call::{Call, FailureKind};
use vip_core::election::lock::{FORCED, LockState};
use vip_core::election::voters::MachineId;
use vip_store::admin::{Admin, Attribution};
use vip_store::connection::{BindingSettings, Connection};

use super::calls::{LIMIT, candidates, lead, lock, send_call, session};
use super::{Host, Server};

const KEY: &str = "vip/a";

pub(super) async fn read_groups_returns_leader_and_candidates(server: impl Server) {
    let group = Host::new(&server, "host1").group(KEY);
    let id = session(&group).await;
    lead(&group, &id).await;
    let found = server
        .admin()
        .read_groups(&[KEY, "vip/b"], LIMIT)
        .await
        .unwrap();
    let [led, unused] = found.try_into().unwrap();
    assert_eq!(led.lock, lock(&group).await);
    assert_eq!(led.entries.registered, [("host1".to_owned(), id)]);
    assert_eq!(
        (unused.lock, unused.entries.registered),
        (LockState::Missing, Vec::new())
    );
}

pub(super) async fn drain_fails_if_replacement_host_is_drained(server: impl Server) {
    let (admin, note) = (server.admin(), Attribution::default());
    let host = Host::new(&server, "host1");
    let group = host.group(KEY);
    admin
        .drain(KEY, "host1", &note, &["host2"], LIMIT)
        .await
        .unwrap();
    let second = admin.drain(KEY, "host2", &note, &["host1"], LIMIT).await;
    assert_eq!(second.unwrap_err().kind, FailureKind::Changed);
    assert_eq!(candidates(&group).await.drained, ["host1"]);
    admin.resume_each(&[KEY], "host1", LIMIT).await.unwrap();
    assert!(candidates(&group).await.drained.is_empty());

    admin
        .drain_everywhere("host1", &note, &["host2"], LIMIT)
        .await
        .unwrap();
    let second = admin
        .drain_everywhere("host2", &note, &["host1"], LIMIT)
        .await;
    assert_eq!(second.unwrap_err().kind, FailureKind::Changed);
    let drains = async || {
        let watch = host
            .connection
            .watch_host_drains(0, Duration::from_secs(1), LIMIT);
        Vec::from_iter(watch.await.unwrap().hosts)
    };
    assert_eq!(drains().await, ["host1"]);
    admin.resume_everywhere("host1", LIMIT).await.unwrap();
    assert!(drains().await.is_empty());
}

pub(super) async fn forced_failover_fails_if_lock_changed_since_read(server: impl Server) {
    let (admin, host) = (server.admin(), Host::new(&server, "host1"));
    let machine = Some(MachineId(1));
    let group = host.group_with(BindingSettings {
        machine,
        ..host.settings(KEY)
    });
    let id = session(&group).await;
    lead(&group, &id).await;
    let held = lock(&group).await.index();
    send_call(&Host::new(&server, "host2").group(KEY), Call::Depose(id)).await;
    let force = async |index| {
        admin
            .force_failovers(&[(KEY, index)], LIMIT)
            .await
            .remove(0)
    };
    for stale in [held, None] {
        assert_eq!(force(stale).await.unwrap_err().kind, FailureKind::Changed);
    }
    force(lock(&group).await.index()).await.unwrap();
    // The lock must be abandoned rather than released, so that hosts still wait for the lock-delay.
    let left = lock(&group).await;
    assert!(
        matches!(&left, LockState::Abandoned { value, list: None, .. } if value == FORCED),
        "{left:?}"
    );
}

pub(super) async fn many_switchover_requests_each_get_their_own_result(server: impl Server) {
    const BUSY: usize = 150;
    let admin = server.admin();
    let keys = Vec::from_iter((0..300).map(|number| format!("vip/{number}")));
    let keys = Vec::from_iter(keys.iter().map(String::as_str));
    server.put(&format!("{}/switchover", keys[BUSY]), "host1");
    let orders = Vec::from_iter(keys.iter().map(|key| (*key, key.strip_prefix("vip/"))));
    let written = admin.request_switchovers(&orders, "ada", LIMIT).await;
    let requests = async || {
        let states = admin.read_groups(&keys, LIMIT).await.unwrap();
        Vec::from_iter(states.into_iter().map(|state| state.entries.read.request))
    };
    let mut own = Vec::new();
    for (number, (written, request)) in written.into_iter().zip(requests().await).enumerate() {
        let request = request.unwrap();
        if number == BUSY {
            assert_eq!(written.unwrap_err().kind, FailureKind::Changed);
            own.push((keys[number], request.index + 1000));
        } else {
            assert_eq!(request.to, Some(number.to_string()));
            assert_eq!(written.unwrap(), request.index);
            own.push((keys[number], request.index));
        }
    }
    assert_eq!(own.len(), keys.len());
    let withdrawn = admin.withdraw_switchovers(&own, LIMIT).await;
    for (number, request) in requests().await.into_iter().enumerate() {
        let stays = number == BUSY;
        assert_eq!(
            (withdrawn[number].is_err(), request.is_some()),
            (stays, stays)
        );
    }
}

pub(super) async fn only_patronis_key_is_marked_foreign_among_many(server: impl Server) {
    for key in [
        "pg/70/initialize",
        "pg/70/config",
        "pg/3/initialize",
        "pg/4/config",
    ] {
        server.put(key, "7");
    }
    let keys = Vec::from_iter((0..100).map(|number| format!("pg/{number}/leader")));
    let mut locks = vec![LockState::Missing; keys.len()];
    let each = keys.iter().map(String::as_str).zip(&mut locks).collect();
    server.admin().mark_foreign(each, LIMIT).await.unwrap();
    let marked = (0..keys.len()).filter(|number| locks[*number] != LockState::Missing);
    assert_eq!(Vec::from_iter(marked), [70]);
}
