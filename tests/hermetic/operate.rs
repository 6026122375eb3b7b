//! Tests the operator commands with a config directory that has one file per group.

mod consul;
mod different_groups;
mod edited;
mod exit_status;
mod several;
mod stopped;

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};
use std::time::{Duration, Instant};

use serde_json::Value;
use tempfile::TempDir;

use self::consul::{Consul, Content};

const GROUPS: usize = 200;

/// Creates a temporary config directory with one file for each of `groups`.
fn config_dir<'a>(groups: impl IntoIterator<Item = &'a str>) -> TempDir {
    let config_dir = tempfile::tempdir().unwrap();
    for group in groups {
        let text = format!("dcs-type: consul\ntrigger-key: {group}\n");
        write(config_dir.path(), group, &text);
    }
    config_dir
}

/// Writes the file of a group, which is named after the last part of the trigger key.
fn write(config_dir: &Path, group: &str, text: &str) {
    let name = group.rsplit('/').next().unwrap();
    std::fs::write(config_dir.join(format!("{name}.yml")), text).unwrap();
}

/// Returns the exit status, and what was printed.
fn code_and_output(output: &Output) -> (Option<i32>, String) {
    let text = [output.stdout.as_slice(), &output.stderr].concat();
    (output.status.code(), String::from_utf8(text).unwrap())
}

/// A daemon process. It cannot write to the mock Consul, but reports its groups on its status
/// socket.
struct Daemon(Child);

impl Daemon {
    fn start(consul: &Consul, config_dir: &Path) -> Self {
        let mut command = consul.command(config_dir, &["--peer-watch=off", "--hostname=web2"]);
        let command = command.stdout(Stdio::null()).stderr(Stdio::null());
        let daemon = Self(command.spawn().unwrap());
        let until = Instant::now() + Duration::from_secs(20);
        let is_up = || {
            let files = std::fs::read_dir(config_dir).unwrap().flatten();
            files
                .filter(|file| file.path().extension().is_some_and(|kind| kind == "sock"))
                .count()
                == 2
        };
        while !is_up() {
            assert!(Instant::now() < until, "the daemon has no sockets");
            std::thread::sleep(Duration::from_millis(20));
        }
        daemon
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
fn status_reads_200_groups_with_few_requests() {
    let names: Vec<String> = (0..GROUPS).map(|number| format!("vip/{number}")).collect();
    let content = names
        .iter()
        .fold(Content::default(), |content, name| content.group(name, &[]));
    let consul = Consul::with(content);
    let config_dir = config_dir(names.iter().map(String::as_str));
    let output = consul.run(config_dir.path(), &["status", "--json"]);
    assert_eq!(output.status.code(), Some(1), "nobody leads: {output:?}");
    let survey: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(survey["groups"].as_array().unwrap().len(), GROUPS);

    let asked = consul.paths();
    let count = |path: &str| asked.iter().filter(|one| *one == path).count();
    assert_eq!(count("/v1/session/list"), 1);
    assert_eq!(count("/v1/health/service/vip-elector"), 1);
    assert!(asked.len() < GROUPS / 10, "{asked:?}");
}

#[test]
fn doctor_reads_each_group_once() {
    // A few groups are read one by one, and many in one transaction.
    for (groups, transactions, reads) in [(3, 0, 1), (20, 1, 0)] {
        let names: Vec<String> = (0..groups).map(|number| format!("vip/{number}")).collect();
        let names: Vec<&str> = names.iter().map(String::as_str).collect();
        let (consul, config_dir) = (Consul::with(led(&names)), config_dir(names.iter().copied()));
        let (_, text) = code_and_output(&consul.run(config_dir.path(), &["doctor", "--json"]));
        assert!(
            !text.contains("cannot determine whether a failover would work"),
            "{text}"
        );

        let asked = consul.paths();
        let count = |path: &str| asked.iter().filter(|one| *one == path).count();
        assert_eq!(count("/v1/session/list"), 1);
        assert_eq!(count("/v1/health/service/vip-elector"), 1);
        assert_eq!(count("/v1/txn"), transactions);
        for name in names {
            assert!(text.contains(&format!("{name} is held by web1")), "{text}");
            assert_eq!(count(&format!("/v1/kv/{name}")), reads, "{asked:?}");
            assert_eq!(count(&format!("/v1/kv/{name}/")), reads, "{asked:?}");
        }
    }
}

/// Returns Consul data in which web1 leads each of `groups`, with web2 and web3 as standbys.
fn led(groups: &[&str]) -> Content {
    let three = |content: Content, name: &&str| content.group(name, &["web1", "web2", "web3"]);
    groups.iter().fold(Content::default(), three)
}

#[test]
fn group_whose_key_consul_refuses_is_named_and_does_not_stop_commands_for_other_groups() {
    const ODD: &str = "my%20db/leader";
    let consul = Consul::with(led(&["vip/a", "vip/b"]));
    let config_dir = config_dir(["vip/a", ODD, "vip/b"]);
    let run = |words: &[&str]| code_and_output(&consul.run(config_dir.path(), words));
    for words in [&["status"][..], &["history"], &["drain", "web1"]] {
        let (_, text) = run(words);
        assert!(text.contains(&format!("key '{ODD}")), "{words:?}: {text}");
    }
    assert!(consul.changes().contains(&"vip/a/drain/web1".to_owned()));
    assert!(run(&["status", "vip/b"]).1.contains("web1 leads"));
    assert!(run(&["history"]).1.contains("vip/b"));
    let (status, text) = run(&["switchover", "web2"]);
    assert_eq!(status, Some(1), "{text}");
    assert!(
        consul.changes().contains(&"vip/a/switchover".to_owned()),
        "{text}"
    );
}

/// Asserts that draining web1 without a terminal is refused because of `risk`, unless forced.
fn assert_drain_needs_force(consul: &Consul, config_dir: &std::path::Path, risk: &str) {
    for words in [&["drain", "web1", "--unless-last"][..], &["drain", "web1"]] {
        let (status, text) = code_and_output(&consul.run(config_dir, words));
        assert_eq!(status, Some(1), "{text}");
        assert!(text.contains(risk) && text.contains("--force"), "{text}");
        assert_eq!(consul.changes(), [""; 0]);
    }
    // The mock Consul records the write but rejects it.
    let (_, text) = code_and_output(&consul.run(config_dir, &["drain", "web1", "--force"]));
    assert!(text.contains(risk), "{text}");
    assert_ne!(consul.changes(), [""; 0], "{text}");
}

#[test]
fn last_host_is_drained_only_with_force() {
    for groups in [&["vip/a"][..], &["vip/a", "vip/b"]] {
        let config_dir = config_dir(groups.iter().copied());
        let alone = |content: Content, name: &&str| content.group(name, &["web1"]);
        let consul = Consul::with(groups.iter().fold(Content::default(), alone));
        let risk = "no other host can become the leader";
        assert_drain_needs_force(&consul, config_dir.path(), risk);

        let together = |content: Content, name: &&str| content.group(name, &["web1", "web2"]);
        let consul = Consul::with(groups.iter().fold(Content::default(), together));
        let (_, text) =
            code_and_output(&consul.run(config_dir.path(), &["drain", "web1", "--unless-last"]));
        assert_ne!(consul.changes(), [""; 0], "{text}");
    }
}

#[test]
fn drain_needs_force_if_the_only_other_host_is_unhealthy() {
    for groups in [&["vip/a"][..], &["vip/a", "vip/b"]] {
        let config_dir = config_dir(groups.iter().copied());
        let pair = |content: Content, name: &&str| content.group(name, &["web1", "failing"]);
        let consul = Consul::with(groups.iter().fold(Content::default(), pair));
        assert_drain_needs_force(&consul, config_dir.path(), "fails its health check");
    }
}

#[test]
fn guarded_drain_is_refused_if_consul_would_lose_its_quorum() {
    for groups in [&["vip/a"][..], &["vip/a", "vip/b"]] {
        // The hosts have the names of Consul's three servers.
        let add = |content: Content, name: &&str| content.group(name, &["s1", "s2", "s3"]);
        let sound = || groups.iter().fold(Content::default(), add);
        for (content, is_refused) in [(sound(), false), (sound().drained("s3"), true)] {
            let (consul, config_dir) = (Consul::with(content), config_dir(groups.iter().copied()));
            let (_, text) =
                code_and_output(&consul.run(config_dir.path(), &["drain", "s2", "--unless-last"]));
            assert_eq!(text.contains("would lose its quorum"), is_refused, "{text}");
            assert_eq!(consul.changes().is_empty(), is_refused, "{text}");
        }
    }
}

#[test]
fn guarded_drain_is_refused_if_all_other_hosts_are_already_drained() {
    let groups = ["vip/a", "vip/b"];
    let consul = Consul::with(led(&groups).drained("web1").drained("web3"));
    let (_, text) = code_and_output(&consul.run(
        config_dir(groups).path(),
        &["drain", "web2", "--unless-last"],
    ));
    assert!(text.contains("web2 was not drained"), "{text}");
}

#[test]
fn empty_config_directory_is_reported() {
    let (consul, config_dir) = (Consul::with(Content::default()), config_dir([]));
    for (command, expected) in [("status", 0), ("drain", 64)] {
        let (status, text) = code_and_output(&consul.run(config_dir.path(), &[command]));
        assert_eq!(status, Some(expected), "{text}");
        assert!(text.contains("no group is configured"), "{text}");
    }
}

#[test]
fn switchover_to_drained_host_is_refused_in_every_group() {
    let groups = ["vip/a", "vip/b"];
    let config_dir = config_dir(groups);
    let consul = Consul::with(led(&groups).drained("web3"));
    // The drain must be detected in both groups, although web3's session is named after the first
    // one.
    for group in ["a", "b"] {
        let (status, text) =
            code_and_output(&consul.run(config_dir.path(), &["switchover", "web3", group]));
        assert_eq!(status, Some(1), "{text}");
        assert!(text.contains("web3 is drained; first run"), "{text}");
    }
    assert_eq!(consul.changes(), [""; 0]);
}

#[test]
fn switchover_with_group_name_as_host_prints_usage_hint() {
    let groups = ["vip/a", "vip/b"];
    let config_dir = config_dir(groups);
    let consul = Consul::with(led(&groups));
    let (status, text) = code_and_output(&consul.run(config_dir.path(), &["switchover", "b"]));
    assert_eq!(status, Some(1), "{text}");
    assert!(text.contains("vip-elector switchover HOST b"), "{text}");
    assert_eq!(consul.changes(), [""; 0]);
}

#[test]
fn switchover_without_arguments_asks_before_moving_all_groups() {
    let groups = ["vip/a", "vip/b"];
    for (count, words, answer, moves) in [
        (2, &["switchover"][..], Some("\n"), false),
        (2, &["switchover"], Some("y\n"), true),
        (2, &["switchover"], None, true),
        (2, &["switchover", "--force"], Some("n\n"), true),
        (2, &["switchover", "web2"], Some("n\n"), true),
        (1, &["switchover"], Some("n\n"), true),
    ] {
        let config_dir = config_dir(groups.into_iter().take(count));
        let consul = Consul::with(led(&groups));
        let mut command = consul.command(config_dir.path(), words);
        let terminal = nix::pty::openpty(None, None).unwrap();
        if let Some(answer) = answer {
            nix::unistd::write(&terminal.master, answer.as_bytes()).unwrap();
            command.stdin(terminal.slave.try_clone().unwrap());
            command.stdout(terminal.slave);
        }
        let (_, text) = code_and_output(&command.output().unwrap());
        assert_eq!(
            !consul.changes().is_empty(),
            moves,
            "{words:?} {answer:?}: {text}"
        );
    }
}

#[test]
fn switchover_accepts_vip_as_group_name() {
    let groups = ["vip/a", "vip/b"];
    let config_dir = config_dir([]);
    for (group, ip) in groups.into_iter().zip(["192.0.2.1", "2001:db8::2"]) {
        let address = format!("ip: {ip}\nnetmask: 32\ninterface: eth0");
        let text = format!("dcs-type: consul\ntrigger-key: {group}\n{address}\n");
        write(config_dir.path(), group, &text);
    }
    let consul = Consul::with(led(&groups));
    let run = |ip| code_and_output(&consul.run(config_dir.path(), &["switchover", "web2", ip]));
    let (status, text) = run("192.0.2.3");
    assert_eq!(status, Some(64), "{text}");
    let (_, text) = run("2001:DB8:0::2");
    assert_eq!(consul.changes(), ["vip/b/switchover"], "{text}");
}

#[test]
fn history_accepts_vip_as_group_name() {
    let config_dir = config_dir(["vip/a"]);
    write(
        config_dir.path(),
        "b",
        "dcs-type: consul\ntrigger-key: vip/b\nip: 192.0.2.2\n",
    );
    let consul = Consul::with(led(&["vip/a", "vip/b"]));
    let (status, text) = code_and_output(&consul.run(config_dir.path(), &["history", "192.0.2.2"]));
    assert_eq!(status, Some(0), "{text}");
    assert!(text.contains("vip/b") && !text.contains("vip/a"), "{text}");
}

/// Several groups are read in one transaction, whose response is larger than that of a plain read
/// because it wraps each key.
#[test]
fn groups_with_thousands_of_stale_hosts_are_readable() {
    let groups = ["vip/a", "vip/b"];
    let consul = Consul::with(led(&groups).stale_hosts("vip/a", 15_000));
    let (status, text) =
        code_and_output(&consul.run(config_dir(groups).path(), &["status", "--list"]));
    assert_eq!(status, Some(0), "{text}");
}

#[test]
fn commands_work_on_running_group_whose_file_became_invalid() {
    let groups = ["vip/a", "vip/b"];
    let config_dir = config_dir(groups);
    let consul = Consul::with(led(&groups));
    let unknown = |text: &str| text.contains("no group named b in this configuration");
    let daemon = Daemon::start(&consul, config_dir.path());
    write(
        config_dir.path(),
        "vip/b",
        "dcs-type: consul\ntrigger-key: vip/b\ninterval: soon\n",
    );

    let (status, text) = code_and_output(&consul.run(config_dir.path(), &["status", "b"]));
    assert_eq!(status, Some(0), "{text}");
    assert!(text.contains("vip/b  web1 leads"), "{text}");
    assert!(
        text.contains("b.yml") && text.contains("the daemon keeps using"),
        "{text}"
    );
    let (_, text) = code_and_output(&consul.run(config_dir.path(), &["switchover", "web2", "b"]));
    assert!(!unknown(&text), "{text}");
    assert_eq!(consul.changes(), ["vip/b/switchover"], "{text}");

    drop(daemon);
    let (status, text) = code_and_output(&consul.run(config_dir.path(), &["status", "b"]));
    assert_eq!(status, Some(64), "{text}");
    assert!(unknown(&text) && text.contains("--trigger-key"), "{text}");
}

/// The daemon was started with `--hostname=web2`. A command without that flag must still use the
/// daemon's name for this host.
#[test]
fn drain_uses_host_name_of_running_daemon() {
    let groups = ["vip/a", "vip/b"];
    let config_dir = config_dir(groups);
    let consul = Consul::with(led(&groups));
    let _daemon = Daemon::start(&consul, config_dir.path());
    let before = consul.changes().len();
    let (_, text) = code_and_output(&consul.run(config_dir.path(), &["drain"]));
    let drained = "vip-elector/drain/web2".to_owned();
    assert!(consul.changes()[before..].contains(&drained), "{text}");
}

#[test]
fn doctor_reports_invalid_file_and_checks_other_groups() {
    let config_dir = config_dir(["vip/a", "vip/b"]);
    write(
        config_dir.path(),
        "vip/b",
        "dcs-type: consul\ntrigger-key: []\n",
    );
    let consul = Consul::with(led(&["vip/a"]));
    let (status, text) = code_and_output(&consul.run(config_dir.path(), &["doctor", "--verbose"]));
    assert_eq!(status, Some(1), "{text}");
    assert!(text.contains("b.yml"), "{text}");
    assert!(text.contains("group vip/a"), "{text}");
}

#[test]
fn status_lists_groups_and_filters_by_vip_or_leader() {
    let names: Vec<String> = (1..=20).map(|number| format!("vip/{number}")).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let config_dir = config_dir(names.iter().copied());
    for name in &names {
        let address = name.replace("vip/", "192.0.2.");
        let text = format!("dcs-type: consul\ntrigger-key: {name}\nip: {address}\n");
        write(config_dir.path(), name, &text);
    }
    let consul = Consul::with(led(&names[1..]).group("vip/1", &[]));
    let run = |words: &[&str]| code_and_output(&consul.run(config_dir.path(), words));

    let (status, text) = run(&["status", "--list", "--wide"]);
    assert_eq!(status, Some(1), "nobody leads one: {text}");
    let line = |group: &str| {
        let words = text
            .lines()
            .map(|line| line.split_whitespace().collect::<Vec<_>>());
        let mut lines = words.filter(|words| words.first() == Some(&group));
        lines.next().unwrap_or_default().join(" ")
    };
    assert_eq!(line("vip/7"), "vip/7 192.0.2.7 web1 - ready");
    assert!(
        line("vip/1").starts_with("vip/1 192.0.2.1 - - down: no leader"),
        "{text}"
    );

    let (status, text) = run(&["status", "192.0.2.7"]);
    assert_eq!(status, Some(0), "{text}");
    assert!(text.starts_with("ready: "), "{text}");
    assert!(text.contains("\nvip/7  web1 leads"), "{text}");

    let (status, text) = run(&["status", "web1"]);
    assert_eq!((status, text.lines().count()), (Some(0), 20), "{text}");
    let (status, text) = run(&["status", "web2"]);
    assert_eq!(
        (status, text.as_str()),
        (Some(0), "no group is led by web2\n")
    );
    let (status, text) = run(&["status", "192.0.2.99"]);
    assert_eq!(status, Some(64), "{text}");
}

#[test]
fn commands_report_why_systemd_service_failed_to_start() {
    let config_dir = tempfile::tempdir().unwrap();
    let systemctl = config_dir.path().join("systemctl");
    let script = "#!/bin/sh\nprintf 'Id=vip-elector.service\nLoadState=loaded\nActiveState=activating\nResult=exit-code\n\
         StatusText=interval \"soon\" is no number\n\
         ExecStart={ path=/x ; argv[]=/x --config-dir=/etc/vip --token=secret ; ignore_errors=no }'\n";
    std::fs::write(&systemctl, script).unwrap();
    std::fs::set_permissions(&systemctl, Permissions::from_mode(0o755)).unwrap();
    let path = format!(
        "{}:{}",
        config_dir.path().display(),
        std::env::var("PATH").unwrap()
    );
    let advice = "vip-elector check-config --config-dir=/etc/vip";
    let checked = "with the flags of vip-elector.service: config-dir \"/etc/vip\"";
    for (command, why, expected) in [
        ("status", true, advice),
        ("doctor", true, advice),
        ("check-config", false, checked),
    ] {
        let mut program = Command::new(env!("CARGO_BIN_EXE_vip-elector"));
        let program = program.arg(command).env("PATH", &path);
        let output = program.env("RUNTIME_DIRECTORY", config_dir.path()).output();
        let (status, text) = code_and_output(&output.unwrap());
        assert_eq!(status, Some(64), "{text}");
        assert_eq!(
            text.contains("interval \"soon\" is no number"),
            why,
            "{text}"
        );
        assert!(text.contains(expected), "{text}");
        assert!(!text.contains("secret"), "{text}");
    }
}

/// `status --json | head` closes the pipe before everything is written.
#[test]
fn closed_stdout_pipe_is_not_reported_as_error() {
    let config_dir = config_dir(["vip/a"]);
    let consul = Consul::with(led(&["vip/a"]));
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    let mut command = consul.command(config_dir.path(), &["status", "--json"]);
    let output = command.stdout(writer).output().unwrap();
    assert_eq!(code_and_output(&output), (Some(0), String::new()));
}
