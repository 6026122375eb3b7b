//! Helpers for the tests of a daemon's status; the tests are in the modules below.

mod metrics;
mod overview;
mod report;
mod routes;
mod serve;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, SystemTime};

use vip_core::election::call::{Answer, Failure, FailureKind, OpId};
use vip_core::election::health::Health;
use vip_core::election::lease::{Lease, LeaseParams};
use vip_core::election::machine::Event;
use vip_core::election::session::SessionId;
use vip_core::election::status::{Feature, Holder, Phase, Status};
use vip_core::election::target::VipReport;
use vip_core::election::time::Timestamp;
use vip_core::vip::announce::Announcing;
use vip_elector::config::HookKind;
use vip_elector::config::MetricsDetail;
use vip_elector::config::Vip;
use vip_elector::status::counters::Timed;
use vip_elector::status::http::{self, Response};
use vip_elector::status::registry::View;
use vip_elector::status::snapshot::{About, EventSummary, Snapshot};
use vip_elector::status::takeover::Obstacles;
use vip_store::consul::kv::{Entry, KeyRead};
use vip_store::consul::lock::LOCK_FLAG;

pub(crate) const NOW: Timestamp = Timestamp::from_boot(Duration::from_secs(3600));

/// Returns 2026-01-02 03:04:05.678 UTC.
fn begin() -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_millis(1_767_323_045_678)
}

fn vip(address: &str, prefix: u8) -> Vip {
    let address = address.parse().unwrap();
    Vip {
        address,
        prefix,
        interface: "eth0".into(),
        label: None,
        announcing: Announcing::of(address),
    }
}

fn group(key: &str, managed: bool) -> Snapshot {
    let (ttl, lock_delay) = (Duration::from_secs(10), Duration::from_secs(3));
    let about = About {
        group: key.into(),
        is_witness: false,
        value: "web1".into(),
        priority: 7,
        lease_params: match managed {
            true => LeaseParams::managed(lock_delay, ttl),
            false => LeaseParams::companion(lock_delay, ttl),
        },
        vips: match managed {
            true => vec![vip("192.0.2.1", 24), vip("2001:db8::1", 64)],
            false => Vec::new(),
        },
        address_counters: Arc::default(),
        hooks: Arc::default(),
        obstacles: Obstacles::default(),
    };
    Snapshot::new(about, begin(), NOW)
}

/// Applies `change` to a group's status, timestamped one second after its last role change.
fn then(group: &mut Snapshot, change: impl FnOnce(&mut Status)) {
    let mut status = group.status.clone();
    change(&mut status);
    group.update_status(
        group.since + Duration::from_secs(1),
        EventSummary::default(),
        status,
    );
}

fn completed(result: Result<Answer, Failure>) -> Event {
    Event::Completed {
        op: OpId(1),
        result,
    }
}

pub(crate) fn leader(key: &str) -> Snapshot {
    let mut group = group(key, true);
    let session = SessionId::new("6a5c");
    then(&mut group, |status| {
        status.phase = Phase::Standby;
        status.session = Some(session.clone());
        status.health = Health::Good;
        status.candidate = true;
    });
    let entry = Entry {
        value: Some(b"web1".to_vec()),
        flags: LOCK_FLAG,
        session: Some(session),
        create_index: 1,
        modify_index: 42,
    };
    let entry = Some(entry);
    let read = KeyRead { index: 42, entry };
    let output = group.record_loop_run(NOW, Some(&completed(Ok(Answer::Lock(read.lock(key))))));
    let lease = Lease::new(group.about.lease_params, NOW);
    let status = Status {
        phase: Phase::Leading(lease),
        ..group.status.clone()
    };
    assert!(group.update_status(group.since + Duration::from_secs(1), output, status));
    let report = VipReport {
        version: 1,
        held: true,
        is_fenced: false,
        is_bypassed: false,
        blocker: None,
    };
    let _ = group.record_loop_run(NOW, Some(&Event::Vip(report)));
    group.record_duration(Timed::Confirmation, Duration::from_millis(3));
    group.record_duration(Timed::Confirmation, Duration::from_micros(62_500));
    group.record_duration(Timed::Renewal, Duration::from_secs(5));
    group
        .about
        .address_counters
        .announcements
        .fetch_add(3, Ordering::Relaxed);
    let hooks = &group.about.hooks;
    hooks.count(HookKind::Leader, true);
    hooks.count(HookKind::Leader, true);
    hooks.count(HookKind::Fault, false);
    group
}

pub(crate) fn standby(key: &str) -> Snapshot {
    let mut group = group(key, false);
    then(&mut group, |status| {
        status.phase = Phase::Standby;
        status.session = Some(SessionId::new("77aa"));
        let (session, value) = (SessionId::new("6a5c"), "web2".into());
        status.holder = Some(Holder { session, value });
        status.health = Health::Bad("http://127.0.0.1/ answers 500".into());
        status
            .lost
            .insert(Feature::Liveness, "Permission denied".into());
    });
    for kind in [
        FailureKind::Unavailable,
        FailureKind::Held,
        FailureKind::Unavailable,
    ] {
        let failure = Failure::new(kind, "no answer");
        let _ = group.record_loop_run(NOW, Some(&completed(Err(failure))));
    }
    group
}

pub(crate) fn view(groups: Vec<Snapshot>) -> View {
    let (started_at, pid) = (begin(), 1);
    View {
        started_at,
        pid,
        metrics: MetricsDetail::Groups,
        groups,
        gone: Arc::default(),
        refused_reload: None,
    }
}

pub(crate) fn respond_to(view: &View, now: Timestamp, request_text: &str) -> Response {
    let head = format!("GET {request_text} HTTP/1.1\r\nHost: a\r\n\r\n");
    let request = http::parse(head.as_bytes()).unwrap().unwrap();
    vip_elector::status::routes::answer(view.clone(), now, &request)
}
