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
