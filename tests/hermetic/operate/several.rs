//! Tests commands on a host that runs one daemon per VIP.
//!
//! Only root can read a running daemon's settings. For other users, the tests only check the error
//! message.

use std::net::TcpListener;
use std::path::Path;
use std::time::{Duration, Instant};

use nix::unistd::geteuid;
use serde_json::Value;
use vip_lab::time::until;

use super::consul::{Consul, Content};
use super::edited::{command, run, spawn};
use super::{Daemon, code_and_output, config_dir, led, write};

const GROUPS: [&str; 3] = ["vip/1", "vip/2", "vip/3"];

/// Starts the daemon of `vip/NUMBER`, whose VIP is `203.0.113.NUMBER` and is left to vip-manager.
fn start(directory: &Path, number: u8, store: &str, url: &str) -> Daemon {
    let text = format!(
        "dcs-type: {store}\ndcs-endpoints: [{url}]\ntrigger-key: vip/{number}\nip: 203.0.113.{number}\n"
    );
    write(directory, &number.to_string(), &text);
    let daemon = spawn(command(
        directory,
        &[&format!("--vip-manager-config={number}.yml")],
    ));
    let answers = || {
        let (_, groups) = run(directory, &["--complete", "groups"]);
        groups
            .contains(&format!("vip/{number}"))
            .then_some(())
            .ok_or(groups)
    };
    until("the daemon to answer", Duration::from_secs(20), answers).unwrap();
    daemon
}

/// Returns whether the test runs as root. If not, asserts that `status` tells the user to run it as
/// root.
fn is_root(directory: &Path) -> bool {
    let is_root = geteuid().is_root();
    assert!(
        is_root
            || run(directory, &["status"])
                .1
                .contains("only root can query")
    );
    is_root
}

/// Returns the sorted groups in the JSON that a command prints.
fn groups_in_json(directory: &Path, words: &[&str]) -> Vec<String> {
    let output = command(directory, words).arg("--json").output().unwrap();
    let json: Value =
        serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"));
    let groups = json["groups"].as_array().unwrap().iter();
    let mut groups =
        Vec::from_iter(groups.map(|group| group["group"].as_str().unwrap().to_owned()));
    groups.sort();
    groups
}

#[test]
fn status_and_history_cover_all_daemons() {
    let (consul, directory) = (Consul::with(led(&GROUPS)), config_dir([]));
    let directory = directory.path();
    let _daemons = [1, 2, 3].map(|number| start(directory, number, "consul", &consul.url));
    if !is_root(directory) {
        return;
    }
    for command in ["status", "history"] {
        assert_eq!(groups_in_json(directory, &[command]), GROUPS);
        assert_eq!(
            groups_in_json(directory, &[command, "1", "203.0.113.3"]),
            ["vip/1", "vip/3"]
        );
        let (status, text) = run(directory, &[command, "1", "203.0.113.9"]);
        assert!(
            status == Some(64) && text.contains("--daemon=vip/2"),
            "{text}"
        );
    }
    let (status, text) = run(directory, &["status", "--list"]);
    assert_eq!((status, text.lines().count()), (Some(0), 4), "{text}");
    let (_, text) = run(directory, &["status", "--check", "1", "203.0.113.3"]);
    assert!(text.contains("2 groups"), "{text}");
}

#[test]
fn vip_argument_selects_the_daemon_that_manages_it() {
    let (consul, directory) = (Consul::with(led(&GROUPS)), config_dir([]));
    let directory = directory.path();
    let _daemons = [1, 2].map(|number| start(directory, number, "consul", &consul.url));
    if !is_root(directory) {
        return;
    }
    let (_, text) = run(directory, &["switchover", "web3", "203.0.113.2"]);
    let mut requests = consul.changes();
    requests.retain(|key| key.ends_with("/switchover"));
    assert_eq!(requests, ["vip/2/switchover"], "{text}");
    let (_, text) = run(directory, &["failover", "203.0.113.1"]);
    assert!(text.contains("vip/1: nothing was changed"), "{text}");
    assert_eq!(
        groups_in_json(directory, &["status", "--daemon=203.0.113.2"]),
        ["vip/2"]
    );
    assert_eq!(
        run(directory, &["reload", "--daemon=203.0.113.2"]).0,
        Some(0)
    );
}

#[test]
fn unreachable_stores_are_awaited_concurrently() {
    let (silent, directory) = (TcpListener::bind("127.0.0.1:0").unwrap(), config_dir([]));
    let (url, directory) = (
        format!("http://{}", silent.local_addr().unwrap()),
        directory.path(),
    );
    let stores = [(1, "consul"), (2, "etcd"), (3, "consul"), (4, "consul")];
    let _daemons = stores.map(|(number, store)| start(directory, number, store, &url));
    if !is_root(directory) {
        return;
    }
    let began = Instant::now();
    let (status, text) = run(directory, &["status"]);
    // Run sequentially, the four timeouts would take 20 s.
    assert!(began.elapsed() < Duration::from_secs(15), "{text}");
    assert_eq!(status, Some(1), "{text}");
    let joining = "  web2 (this host) has been trying to join";
    assert_eq!(text.matches(joining).count(), 4, "{text}");
}

/// Returns the keys containing `part` that clients have tried to write, sorted.
fn written(consul: &Consul, part: &str) -> Vec<String> {
    let mut keys = consul.changes();
    keys.retain(|key| key.contains(part));
    keys.sort();
    keys
}

#[test]
fn switchover_moves_named_groups_of_several_daemons() {
    let (consul, directory) = (Consul::with(led(&GROUPS)), config_dir([]));
    let directory = directory.path();
    let _daemons = [1, 2, 3].map(|number| start(directory, number, "consul", &consul.url));
    if !is_root(directory) {
        return;
    }
    for words in [&["switchover"][..], &["switchover", "web3", "1", "9"]] {
        let (status, text) = run(directory, words);
        assert_eq!(status, Some(64), "{text}");
    }
    let (_, text) = run(directory, &["switchover", "web3", "1", "203.0.113.3"]);
    let expected = ["vip/1/switchover", "vip/3/switchover"];
    assert_eq!(written(&consul, "/switchover"), expected, "{text}");

    // Some waits may be forced only for a group that is named alone.
    let (status, text) = run(directory, &["failover", "1", "203.0.113.3"]);
    assert_eq!(status, Some(64), "{text}");
    assert!(text.contains("belong to different daemons"), "{text}");
}

#[test]
fn switchover_to_host_covers_all_daemons() {
    let content = Content::default()
        .group("vip/1", &["web1", "web3"])
        .group("vip/2", &["web1", "web3"])
        .witness("vip/1", "web4")
        .witness("vip/2", "web4")
        .group("vip/3", &["web4", "web3"])
        .witness("vip/1", "web5")
        .witness("vip/2", "web5")
        .witness("vip/3", "web5");
    let (consul, directory) = (Consul::with(content), config_dir([]));
    let directory = directory.path();
    let _daemons = [1, 2, 3].map(|number| start(directory, number, "consul", &consul.url));
    if !is_root(directory) {
        return;
    }
    for (host, expected) in [("web4", 0), ("web5", 1)] {
        let (status, text) = run(directory, &["switchover", host]);
        assert_eq!(status, Some(expected), "{text}");
    }
    let (_, text) = run(directory, &["switchover", "web3"]);
    let expected = GROUPS.map(|group| format!("{group}/switchover"));
    assert_eq!(written(&consul, "/switchover"), expected, "{text}");
}

#[test]
fn refused_drain_changes_no_group_of_any_daemon() {
    for (hosts, is_refused) in [(&["web2"][..], true), (&["web2", "web1"], false)] {
        let content = Content::default().group("vip/1", &["web2", "web1"]);
        let (consul, directory) = (Consul::with(content.group("vip/2", hosts)), config_dir([]));
        let directory = directory.path();
        let _daemons = [1, 2].map(|number| start(directory, number, "consul", &consul.url));
        if !is_root(directory) {
            return;
        }
        for words in [&["drain", "--unless-last"][..], &["drain"]] {
            let (_, text) = run(directory, words);
            assert_eq!(written(&consul, "/drain/").is_empty(), is_refused, "{text}");
        }

        // Declining the prompt on a terminal has the same effect.
        let terminal = nix::pty::openpty(None, None).unwrap();
        let drain_answering = |answer: &str| {
            nix::unistd::write(&terminal.master, answer.as_bytes()).unwrap();
            let mut drain = command(directory, &["drain"]);
            drain.stdin(terminal.slave.try_clone().unwrap());
            drain.stdout(terminal.slave.try_clone().unwrap());
            let before = written(&consul, "/drain/").len();
            let (_, text) = code_and_output(&drain.output().unwrap());
            (written(&consul, "/drain/").len() - before, text)
        };
        // The spare answer makes a second prompt fail the test instead of blocking it.
        for (answer, drains) in [("n\n", if is_refused { 0 } else { 2 }), ("y\nn\n", 2)] {
            let (written, text) = drain_answering(answer);
            assert_eq!(written, drains, "{answer:?}: {text}");
        }
    }
}

#[test]
fn doctor_command_checks_several_unreachable_stores_in_parallel() {
    let (silent, directory) = (TcpListener::bind("127.0.0.1:0").unwrap(), config_dir([]));
    let (url, directory) = (
        format!("http://{}", silent.local_addr().unwrap()),
        directory.path(),
    );
    let stores = [(1, "consul"), (2, "etcd"), (3, "consul"), (4, "consul")];
    let _daemons = stores.map(|(number, store)| start(directory, number, store, &url));
    if !is_root(directory) {
        return;
    }
    let began = Instant::now();
    let (status, text) = run(directory, &["doctor"]);
    // One daemon takes about 6 s. Waiting for each timeout in turn would take twice as long.
    assert!(
        began.elapsed() < Duration::from_secs(11),
        "{:?}: {text}",
        began.elapsed()
    );
    assert_eq!(status, Some(1), "{text}");
    for (number, _) in stores {
        assert!(text.contains(&format!("\ngroup vip/{number}\n")), "{text}");
    }
}

#[test]
fn switchover_picks_group_whose_name_matches_exactly_over_one_that_matches_by_suffix() {
    let keys = ["mail", "svc/mail"];
    let (consul, directory) = (Consul::with(led(&keys)), config_dir([]));
    let (url, directory) = (&consul.url, directory.path());
    let _daemons = keys.map(|key| {
        let name = key.replace('/', "-");
        let text = format!("dcs-type: consul\ndcs-endpoints: [{url}]\ntrigger-key: {key}\n");
        write(directory, &name, &text);
        let daemon = spawn(command(
            directory,
            &[&format!("--vip-manager-config={name}.yml")],
        ));
        super::edited::wait_for_output(directory, &["--complete", "groups"], key);
        daemon
    });
    if !is_root(directory) {
        return;
    }
    let (_, text) = run(directory, &["switchover", "web3", "mail"]);
    assert_eq!(
        written(&consul, "/switchover"),
        ["mail/switchover"],
        "{text}"
    );
}

#[test]
fn pause_and_unpause_in_patroni_mode_point_to_patronictl() {
    let directory = config_dir([]);
    for (name, instead) in [
        ("pause", "`patronictl pause`"),
        ("unpause", "`patronictl resume`"),
    ] {
        let (status, text) = run(directory.path(), &[name, "--follow", "--config=pg.yml"]);
        assert!(status == Some(1) && text.contains(instead), "{text}");
    }
}
