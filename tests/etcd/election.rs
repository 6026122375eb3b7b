//! Tests of elections and operator commands with real daemons on etcd.

use libtest_mimic::Trial;
use nix::sys::signal::Signal;
use vip_lab::parts::Part;
use vip_store::access::{Access, Endpoint};
use vip_store::etcd::{Client, DAEMONS, Transport};
use vip_store::renewal::Renewal;

use crate::daemon::{Daemon, Site};
use crate::member::Member;
use crate::{KEY, on_both, run, trial};

pub(crate) const LEADS: &str = "LOCK ACQUIRED";
const LOSES: &str = "LOCK LOST";

pub(crate) fn trials() -> Vec<Trial> {
    macro_rules! named {
        ($($test:ident),+ $(,)?) => { vec![$(trial(stringify!($test), $test)),+] };
    }
    let mut trials = named![
        operator_commands_show_group_and_move_leader,
        killed_leader_keeps_session_if_restarted_and_fails_over_otherwise,
        leader_restores_deleted_or_overwritten_trigger_key,
        lost_liveness_check_is_not_treated_as_health_failure,
        dead_or_frozen_etcd_members_are_skipped,
        write_avoids_frozen_etcd_member,
        endpoint_of_other_cluster_does_not_cause_second_leader,
    ];
    trials.extend(on_both(
        "leader_keeps_lock_when_etcd_is_out_of_space",
        leader_keeps_lock_when_etcd_is_out_of_space,
    ));
    trials
}

/// Starts two hosts, of which the first leads.
pub(crate) fn pair(member: &Member, sites: &[Site; 2]) -> [Daemon; 2] {
    let first = sites[0].start();
    first.wait_for_log(LEADS, 1);
    let second = sites[1].start();
    let entry = format!("{KEY}/candidates/web2");
    let stands = || {
        Some(member.value(&entry))
            .filter(|value| !value.is_empty())
            .ok_or_else(|| second.log_text())
    };
    vip_lab::time::until("the second candidate", crate::GENEROUS, stands).unwrap();
    [first, second]
}

fn sites(member: &Member) -> [Site; 2] {
    ["web1", "web2"].map(|value| member.site(value))
}

fn operator_commands_show_group_and_move_leader() {
    let member = Member::start(Part::Etcd35, &[]);
    let sites = sites(&member);
    let [first, second] = pair(&member, &sites);
    assert_eq!(member.value(KEY), "web1");
    for (command, leader) in [
        (&["switchover"][..], "web2"),
        (&["switchover", "--to=web1"], "web1"),
        (&["drain"], "web2"),
        (&["resume"], "web2"),
        (&["doctor"], "web2"),
    ] {
        let (code, output) = run(&sites[0], command);
        assert_eq!(
            (code, &*member.value(KEY)),
            (0, leader),
            "{command:?}: {output}"
        );
    }
    let elsewhere = Site::elsewhere(KEY).flag("--dcs-type=etcd");
    let (code, output) = run(
        &elsewhere.flag(&format!("--etcd-endpoints={}", member.url)),
        &["status"],
    );
    assert!(
        code == 0
            && output.contains("web1")
            && output.contains("web2")
            && !output.contains("incomplete report"),
        "{output}"
    );

    let output = second.stop();
    first.wait_for_log(LEADS, 3);
    let output = output + &first.stop();
    assert!(!output.to_lowercase().contains("consul"), "{output}");
    let keys = member.ctl(&["get", "--keys-only", "--prefix", ""]);
    let left = ["holder", "hosts/web1", "hosts/web2"].map(|name| format!("{KEY}/{name}"));
    let keys = keys
        .split_whitespace()
        .filter(|key| !key.contains("/reports/") && !key.ends_with("/history"))
        .filter(|key| !key.ends_with("/switchover-by"));
    assert_eq!(Vec::from_iter(keys), left);
    assert_eq!(member.value(&left[0]), r#"{"value":""}"#);
}

fn killed_leader_keeps_session_if_restarted_and_fails_over_otherwise() {
    let member = Member::start(Part::Etcd35, &[]);
    // With this TTL, only the liveness check can end a session while the test waits.
    let sites = sites(&member).map(|site| site.flag("--ttl=120s"));
    let [first, second] = pair(&member, &sites);
    let lock = || member.ctl(&["get", "--write-out=fields", KEY]);
    let lease = |fields: String| {
        fields
            .lines()
            .find(|line| line.contains("Lease"))
            .map(str::to_owned)
    };
    let before = lease(lock());
    drop(first);
    let again = sites[0].start();
    again.wait_for_log(LEADS, 1);
    assert_eq!(lease(lock()), before);
    drop(again);
    second.wait_for_log(LEADS, 1);
}

fn leader_restores_deleted_or_overwritten_trigger_key() {
    let member = Member::start(Part::Etcd35, &[]);
    let sites = sites(&member);
    let [first, second] = pair(&member, &sites);
    let holder = format!("{KEY}/holder");
    for command in [
        &["del", KEY][..],
        &["put", KEY, "web2"],
        &["put", KEY, "web1"],
        &["del", &holder],
    ] {
        member.ctl(command);
        let is_whole = || {
            let fields = member.ctl(&["get", "--write-out=fields", KEY]);
            let is_leased = fields.contains("\"web1\"") && !fields.contains("\"Lease\" : 0");
            (is_leased && !member.value(&holder).is_empty())
                .then_some(())
                .ok_or(fields)
        };
        vip_lab::time::until("the lock as it was", crate::GENEROUS, is_whole).unwrap();
    }
    assert!(!first.log_text().contains(LOSES), "{}", first.log_text());
    assert!(!second.log_text().contains(LEADS), "{}", second.log_text());
}

fn dead_or_frozen_etcd_members_are_skipped() {
    let [silent, member] = [(); 2].map(|()| Member::start(Part::Etcd35, &[]));
    silent.signal(Signal::SIGSTOP);
    let endpoints = format!(
        "--etcd-endpoints={},http://127.0.0.1:1,{}",
        silent.url, member.url
    );
    let sites = sites(&member).map(|site| site.flag(&endpoints));
    let [first, second] = pair(&member, &sites);
    let (code, output) = run(&sites[1], &["switchover"]);
    assert_eq!(code, 0, "{output}");
    second.wait_for_log(LEADS, 1);
    let (_, output) = run(&sites[1], &["doctor"]);
    assert_eq!(
        output.matches("or remove it from the endpoints").count(),
        2,
        "{output}"
    );
    first.stop();
}

/// The write is not preceded by a read that would reveal which member is alive.
fn write_avoids_frozen_etcd_member() {
    let members = [(); 2].map(|()| Member::start(Part::Etcd35, &[]));
    members[0].signal(Signal::SIGSTOP);
    let endpoints = members
        .iter()
        .map(|member| Endpoint::Http(member.url.parse().unwrap()));
    let transport = Transport::new(&Access::plain(endpoints.collect()), &Renewal::default());
    let client = Client::new(transport.unwrap(), None);
    crate::block_on(async {
        let time = crate::GENEROUS;
        // This only opens the connections.
        client.statuses(time / 30).await;
        client.grant(1, time, time).await.unwrap();
    });
}

fn leader_keeps_lock_when_etcd_is_out_of_space(part: Part) {
    let member = Member::start(part, &["--quota-backend-bytes=500000"]);
    let sites = sites(&member);
    let [first, _second] = pair(&member, &sites);
    let large = "x".repeat(100_000);
    let is_full = (0..100).any(|_| !member.try_ctl(&["put", "large", &large]).status.success());
    assert!(is_full);
    for command in ["switchover", "drain"] {
        let (code, output) = run(&sites[0], &[command]);
        assert!(
            code != 0 && output.contains("until etcd has free space"),
            "{output}"
        );
    }
    let (_, output) = run(&sites[0], &["status"]);
    assert!(output.contains("etcdctl alarm disarm"), "{output}");
    let (code, output) = run(&sites[0], &["doctor"]);
    assert!(code != 0 && output.contains("NOSPACE"), "{output}");
    member.names("web1");
    assert!(!first.log_text().contains(LOSES), "{}", first.log_text());
}

fn endpoint_of_other_cluster_does_not_cause_second_leader() {
    let [member, stranger] = [(); 2].map(|()| Member::start(Part::Etcd35, &[]));
    let endpoints = format!("--etcd-endpoints={},{}", member.url, stranger.url);
    let sites = sites(&member).map(|site| site.flag(&endpoints));
    stranger.signal(Signal::SIGSTOP);
    let [_first, second] = pair(&member, &sites);
    stranger.signal(Signal::SIGCONT);
    let (code, output) = run(&sites[1], &["doctor"]);
    assert!(
        code != 0 && output.contains("only one etcd cluster"),
        "{output}"
    );
    member.signal(Signal::SIGSTOP);
    second.wait_for_log("belongs to another cluster", 1);
    assert!(!second.log_text().contains(LEADS), "{}", second.log_text());
}

fn lost_liveness_check_is_not_treated_as_health_failure() {
    let member = Member::start(Part::Etcd35, &[]);
    let site = member.site("web1");
    let daemon = site.start();
    daemon.wait_for_log(LEADS, 1);
    // Wait until the daemon has registered as the leader. A later registration would recreate the
    // key, and hide the loss of its lease.
    let is_listed = || {
        let daemons = member.ctl(&["get", "--prefix", DAEMONS]);
        daemons
            .contains(r#""leads":true"#)
            .then_some(())
            .ok_or(daemons)
    };
    vip_lab::time::until("the leader's own word", crate::GENEROUS, is_listed).unwrap();
    let key = member.ctl(&["get", "--write-out=json", "--prefix", DAEMONS]);
    let lease =
        serde_json::from_str::<serde_json::Value>(&key).unwrap()["kvs"][0]["lease"].as_i64();
    member.ctl(&["lease", "revoke", &format!("{:x}", lease.unwrap())]);
    daemon.wait_for_log("the liveness check is gone", 1);
    let output = daemon.log_text();
    assert!(
        !output.contains("Health check") && !output.contains(LOSES),
        "{output}"
    );
}
