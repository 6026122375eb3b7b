//! Tests of trigger keys that other programs use.

use std::time::{Duration, Instant};

use libtest_mimic::Trial;
use vip_lab::parts::Part;

use crate::election::LEADS;
use crate::member::Member;
use crate::{KEY, run, trial};

const LONG: Duration = Duration::from_secs(600);

pub(crate) fn trials() -> Vec<Trial> {
    vec![
        trial(
            "patroni_leader_key_is_refused_and_not_modified",
            patroni_leader_key_is_refused_and_not_modified,
        ),
        trial(
            "trigger_key_without_lease_is_refused_and_not_modified",
            trigger_key_without_lease_is_refused_and_not_modified,
        ),
        trial(
            "daemon_waits_for_go_implementation_leader_and_lock_delay",
            daemon_waits_for_go_implementation_leader_and_lock_delay,
        ),
        trial(
            "go_log_format_reports_leases_instead_of_sessions",
            go_log_format_reports_leases_instead_of_sessions,
        ),
        trial(
            "status_omits_health_of_go_implementation_leader",
            status_omits_health_of_go_implementation_leader,
        ),
    ]
}

fn patroni_leader_key_is_refused_and_not_modified() {
    const LEADER: &str = "/service/pg/leader";
    let member = Member::start(Part::Etcd35, &[]);
    member.ctl(&["put", "/service/pg/initialize", "7"]);
    member.ctl(&["put", "/service/pg/config", "{}"]);
    let site = member.site_of(LEADER, "db1");
    let keys = || member.ctl(&["get", "--prefix", "/service/"]);
    for patroni_leads in [false, true] {
        if patroni_leads {
            member.hold(LEADER, "db2", LONG);
        }
        let before = keys();
        for command in [&[][..], &["doctor"], &["switchover"], &["drain"]] {
            let (code, output) = run(&site, command);
            assert!(
                code != 0 && output.contains("Patroni"),
                "{command:?}: {output}"
            );
        }
        assert_eq!(keys(), before);
    }
}

fn trigger_key_without_lease_is_refused_and_not_modified() {
    let member = Member::start(Part::Etcd35, &[]);
    member.ctl(&["put", KEY, "by hand"]);
    for command in [&[][..], &["doctor"]] {
        let (code, output) = run(&member.site("web1"), command);
        assert!(
            code != 0 && output.contains(&format!("etcdctl del {KEY}")),
            "{output}"
        );
    }
    assert_eq!(member.value(KEY), "by hand");
}

/// The Go implementation creates the trigger key with its own lease if the key is missing, and
/// ignores all keys below it.
fn daemon_waits_for_go_implementation_leader_and_lock_delay() {
    let member = Member::start(Part::Etcd35, &[]);
    let site = member.site("web1").flag("--lock-delay=2s");
    for _ in ["before any of ours has led", "after that"] {
        let lease = member.hold(KEY, "go", LONG);
        let daemon = site.start();
        let entry = format!("{KEY}/candidates/web1");
        let stands = || {
            Some(member.value(&entry))
                .filter(|value| !value.is_empty())
                .ok_or_else(|| daemon.log_text())
        };
        vip_lab::time::until("the candidate", crate::GENEROUS, stands).unwrap();
        let (_, output) = run(&site, &["doctor"]);
        assert!(output.contains("such as the Go vip-elector"), "{output}");
        assert_eq!(member.value(KEY), "go");
        let revoked_at = Instant::now();
        member.ctl(&["lease", "revoke", &lease]);
        daemon.wait_for_log(LEADS, 1);
        assert!(
            revoked_at.elapsed() >= Duration::from_secs(2),
            "no lock-delay"
        );
        assert_eq!(member.value(KEY), "web1");
        daemon.stop();
        assert_eq!(member.value(KEY), "", "the Go tool can take it again");
    }
}

/// The leader runs the Go implementation, on a host that has a `hosts/` record from running this
/// program earlier.
fn status_omits_health_of_go_implementation_leader() {
    let member = Member::start(Part::Etcd35, &[]);
    member.ctl(&["put", &format!("{KEY}/hosts/go"), "{}"]);
    member.hold(KEY, "go", LONG);
    let (_, output) = run(&member.site("web1"), &["status"]);
    assert!(
        output.contains("go leads") && !output.contains("healthy"),
        "{output}"
    );
}

fn go_log_format_reports_leases_instead_of_sessions() {
    let member = Member::start(Part::Etcd35, &[]);
    let site = member.site("web1").flag("--log-format=go");
    let daemon = site.start();
    daemon.wait_for_log(LEADS, 1);
    let field = |message: &str, name: &str| {
        let output = daemon.log_text();
        let line = output
            .lines()
            .find(|line| line.contains(message))
            .expect(message);
        let line = &line[line.find('{').unwrap()..];
        serde_json::from_str::<serde_json::Value>(line).unwrap()[name].take()
    };
    assert_eq!(field("Configuration", "lease_ttl"), 10_000_000_000_u64);
    let lease = field("Lease granted", "lease_id");
    assert_eq!(field(LEADS, "lease_id"), lease);
    member.ctl(&["lease", "revoke", lease.as_str().unwrap()]);
    daemon.wait_for_log(LEADS, 2);
    let output = daemon.stop();
    assert!(
        output.contains("Attempting to grant lease") && !output.contains("SESSION"),
        "{output}"
    );
}
