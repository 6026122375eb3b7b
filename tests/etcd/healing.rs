//! Tests that a daemon replaces a connection, token or password that has stopped working, without
//! overloading or crashing etcd.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};

use futures_util::future::try_join_all;
use libtest_mimic::Trial;
use nix::sys::signal::Signal;
use vip_lab::parts::Part;
use vip_lab::process::{Log, Process};
use vip_lab::time::until;

use crate::daemon::{Daemon, Site};
use crate::election::{LEADS, pair};
use crate::member::{Member, free_url};
use crate::relay::Relay;
use crate::trio::Trio;
use crate::{GENEROUS, KEY, block_on, on_all, run, trial};

pub(crate) fn trials() -> Vec<Trial> {
    macro_rules! named {
        ($($test:ident),+ $(,)?) => { vec![$(trial(concat!("healing::", stringify!($test)), $test)),+] };
    }
    let mut trials = named![
        daemon_reconnects_if_member_behind_balancer_is_partitioned,
        daemon_reconnects_if_member_behind_balancer_is_frozen,
        auth_token_is_replaced_after_snapshot_restore,
        rejected_login_is_retried_with_backoff,
        changed_password_file_is_used_without_reload,
        half_written_password_does_not_replace_working_password,
        slower_hedged_read_is_not_cancelled,
    ];
    trials.extend(on_all(
        "healing::election_works_through_grpc_proxy",
        election_works_through_grpc_proxy,
    ));
    trials
}

fn daemon_reconnects_if_member_behind_balancer_is_partitioned() {
    is_left_behind_a_balancer(|trio| trio.cut_off(0));
}

fn daemon_reconnects_if_member_behind_balancer_is_frozen() {
    is_left_behind_a_balancer(|trio| trio.members[0].signal(Signal::SIGSTOP));
}

fn is_left_behind_a_balancer(harm_first: fn(&Trio)) {
    let trio = Trio::start(Part::Etcd35);
    let [bad, good, _] = &trio.members;
    let balancer = Relay::start(&bad.url, Duration::ZERO);
    let site = through(good.site("web1"), &[&balancer.url]);
    let daemon = leader(&site);
    balancer.route_to(&good.url);
    harm_first(&trio);
    assert_reaches(&daemon, good);
}

/// An etcd "simple" token ends with a raft index, and etcd waits for that index before it validates
/// the token. After a restore, the raft log starts again from a low index.
fn auth_token_is_replaced_after_snapshot_restore() {
    let mut member = Member::start(Part::Etcd35, &[]);
    let client = member.client();
    block_on(async {
        for _ in 0..10 {
            try_join_all((0..100).map(|_| client.try_to_write(KEY, GENEROUS)))
                .await
                .unwrap();
        }
    });
    let site = with_user(&mut member);
    let daemon = leader(&site);
    member.restore();
    assert_reaches(&daemon, &member);
}

fn rejected_login_is_retried_with_backoff() {
    let mut member = Member::start(Part::Etcd35, &[]);
    let site = with_user(&mut member);
    let daemon = leader(&site);
    member.set_password("another");
    daemon.wait_for_log("authentication failed", 1);
    let logins = || member.metric(r#"grpc_server_started_total{grpc_method="Authenticate""#);
    // The first attempts may follow each other closely.
    sleep(Duration::from_secs(2));
    let (since, before) = (Instant::now(), logins());
    sleep(Duration::from_secs(5));
    let (count, seconds) = (logins() - before, since.elapsed().as_secs());
    assert!(count <= seconds, "{count} logins in {seconds} s");
    member.set_password("secret");
    assert_reaches(&daemon, &member);
}

fn changed_password_file_is_used_without_reload() {
    let mut member = Member::start(Part::Etcd35, &[]);
    let site = with_user(&mut member);
    let daemon = leader(&site);
    site.file("password", "ano");
    member.set_password("another");
    daemon.wait_for_log("authentication failed", 1);
    site.file("password", "another\n");
    assert_reaches(&daemon, &member);
}

fn half_written_password_does_not_replace_working_password() {
    let mut member = Member::start(Part::Etcd35, &[]);
    let site = with_user(&mut member);
    let daemon = leader(&site);
    for half in ["", "sec"] {
        site.file("password", half);
        // The restart breaks the connection, and invalidates the auth token.
        member.restart();
        member.set_password("secret");
        assert_reaches(&daemon, &member);
    }
}

/// etcd 3.5.0 to 3.5.4 panics if a read transaction is cancelled during execution.
fn slower_hedged_read_is_not_cancelled() {
    let member = Member::start(Part::Etcd35, &[]);
    // Both endpoints are slower than the hedge delay, so reads are sent to both.
    let relays = [(); 2].map(|()| Relay::start(&member.url, Duration::from_millis(120)));
    let site = through(member.site("web1"), &[&relays[0].url, &relays[1].url]);
    let daemon = leader(&site);
    let counts = until("reads at both endpoints", GENEROUS, || {
        assert_reaches(&daemon, &member);
        let counts = relays.each_ref().map(reads_and_resets);
        let are_enough = counts.iter().all(|(reads, _)| *reads >= 5);
        are_enough.then_some(counts).ok_or(format!("{counts:?}"))
    });
    assert_eq!(counts.unwrap().map(|(_, resets)| resets), [0, 0]);
}

/// Counts the transactions that only read, and those of them that the client has reset (RFC 9113, sections 3.4, 4.1 and 6.4).
fn reads_and_resets(relay: &Relay) -> (usize, usize) {
    const PREFACE: usize = 24;
    const DATA: u8 = 0;
    const RST_STREAM: u8 = 3;
    let (mut reads, mut resets) = (BTreeSet::new(), BTreeSet::new());
    for (connection, sent) in relay.sent().iter().enumerate() {
        let mut rest = sent.get(PREFACE..).unwrap_or_default();
        while let Some((&[_, high, low, kind, _, ref stream @ ..], after)) =
            rest.split_first_chunk::<9>()
            && let Some((payload, next)) =
                after.split_at_checked(u16::from_be_bytes([high, low]).into())
        {
            match (kind, payload.get(5..)) {
                // After the 5-byte gRPC prefix, match a transaction that has no conditions and
                // starts with a range read.
                (DATA, Some([0x12, _, 0x0a, ..])) => reads.insert((connection, *stream)),
                (RST_STREAM, _) => resets.insert((connection, *stream)),
                _ => false,
            };
            rest = next;
        }
    }
    (reads.len(), reads.intersection(&resets).count())
}

fn election_works_through_grpc_proxy(part: Part) {
    let member = Member::start(part, &[]);
    let (url, directory) = (free_url("http", 1), tempfile::tempdir().unwrap());
    let mut command = Command::new(part.path().unwrap());
    command.env_clear().current_dir(&directory);
    command.args(["grpc-proxy", "start", "--endpoints", &member.url]);
    for flag in ["--listen-addr", "--advertise-client-url"] {
        command.args([flag, url.trim_start_matches("http://")]);
    }
    let log = Log::default();
    let _proxy = Process::start(command, &log, Path::new("/dev/null")).unwrap();
    log.wait_for("listening for gRPC proxy", 0, GENEROUS)
        .unwrap();
    let sites = ["web1", "web2"].map(|value| through(member.site(value), &[&url]));
    let [first, second] = pair(&member, &sites);
    for (metric, least) in [
        ("etcd_debugging_lease_renewed_total", 8),
        ("etcd_debugging_mvcc_watcher_total", 2),
    ] {
        let is_reached = || {
            (member.metric(metric) >= least)
                .then_some(())
                .ok_or_else(|| first.log_text())
        };
        until(metric, GENEROUS, is_reached).unwrap();
    }
    for command in ["doctor", "switchover"] {
        let (code, printed) = run(&sites[0], &[command]);
        assert_eq!(code, 0, "{command}: {printed}");
    }
    second.wait_for_log(LEADS, 1);
    let printed = second.stop();
    first.wait_for_log(LEADS, 2);
    let printed = printed + &first.stop();
    assert!(!printed.contains("cannot renew"), "{printed}");
}

fn through(site: Site, endpoints: &[&str]) -> Site {
    site.flag(&format!("--etcd-endpoints={}", endpoints.join(",")))
}

fn with_user(member: &mut Member) -> Site {
    member.add_user("secret");
    let site = member.site("web1").flag("--etcd-user=vip-elector");
    let file = site.file("password", "secret\n");
    site.flag(&format!("--etcd-password-file={file}"))
}

fn leader(site: &Site) -> Daemon {
    let daemon = site.start();
    daemon.wait_for_log(LEADS, 1);
    daemon
}

/// Deletes the trigger key, and waits until the daemon has written it again, with its old session or a new one.
fn assert_reaches(daemon: &Daemon, member: &Member) {
    let is_done = |command: &str, answer: &str| {
        // Use a short timeout, because a request may be lost during a raft election.
        let output = member.try_ctl(&["--command-timeout=2s", command, KEY]);
        let is_done =
            output.status.success() && String::from_utf8_lossy(&output.stdout).contains(answer);
        is_done.then_some(()).ok_or(format!("{output:?}"))
    };
    until("etcd", GENEROUS, || is_done("del", "")).unwrap();
    let written = until("the key", GENEROUS, || {
        // Poll slowly: each poll starts a process, and may add a login to the raft log.
        sleep(Duration::from_millis(250));
        is_done("get", "web1")
    });
    assert!(
        written.is_ok(),
        "the daemon has not written its key again:\n{}",
        daemon.log_text()
    );
}
