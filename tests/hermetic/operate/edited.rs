//! Tests of a running daemon whose files are edited: reloads, commands, and a second daemon.

use std::fs;
use std::net::UdpSocket;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::{Pid, geteuid};
use serde_json::Value;
use vip_lab::time::until;

use super::consul::Consul;
use super::{Daemon, folder, led, said, write};

const LIMIT: Duration = Duration::from_secs(20);
const GROUPS: [&str; 2] = ["vip/a", "vip/b"];

pub(super) fn command(folder: &Path, words: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_vip-elector"));
    command
        .args(words)
        .current_dir(folder)
        .env("RUNTIME_DIRECTORY", folder);
    command
}

pub(super) fn run(folder: &Path, words: &[&str]) -> (Option<i32>, String) {
    said(&command(folder, words).output().unwrap())
}

/// Starts a daemon, and does not wait for it.
pub(super) fn spawn(mut command: Command) -> Daemon {
    command.args(["--peer-watch=off", "--hostname=web2"]);
    Daemon(
        command
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .unwrap(),
    )
}

pub(super) fn until_it_says(folder: &Path, words: &[&str], wanted: &str) {
    let says = || {
        let (_, text) = run(folder, words);
        text.contains(wanted).then_some(()).ok_or(text)
    };
    until(wanted, LIMIT, says).unwrap();
}

/// Writes the file of the group `vip/NAME`, with `more` at its end.
fn configure(consul: &Consul, folder: &Path, name: &str, more: &str) {
    let url = &consul.url;
    let text = format!("dcs-type: consul\ntrigger-key: vip/{name}\ndcs-endpoints: [{url}]\n{more}");
    write(folder, name, &text);
}

/// Starts a daemon for the group `vip/NAME`, and waits until it answers.
fn start(consul: &Consul, folder: &Path, name: &str, more: &str) -> Daemon {
    configure(consul, folder, name, more);
    let flag = format!("--vip-manager-config={name}.yml");
    let daemon = spawn(command(folder, &[&flag]));
    until_it_says(folder, &["status", "--json", &flag], "\"daemon\": {");
    daemon
}

#[test]
fn reload_reports_its_result_even_without_groups() {
    let (consul, folder) = (Consul::with(led(&GROUPS)), folder([]));
    let folder = folder.path();
    let _daemon = spawn(consul.command(folder, &[]));
    until_it_says(folder, &["reload"], "configuration reloaded");
    for (more, expected, why) in [
        ("interval: soon", 1, "a.yml line 3"),
        ("", 0, "configuration reloaded"),
        (
            "vip-elector: {namespace: other}",
            1,
            "this change needs a restart",
        ),
    ] {
        write(
            folder,
            "a",
            &format!("dcs-type: consul\ntrigger-key: vip/a\n{more}\n"),
        );
        let (status, text) = run(folder, &["reload"]);
        assert!(
            status == Some(expected) && text.contains(why),
            "{status:?}: {text}"
        );
    }
    // With the file now invalid, `status` uses the configuration from the last successful reload.
    write(folder, "a", "[");
    let (_, text) = said(&consul.run(folder, &["status"]));
    assert!(text.contains("vip/a  web1 leads"), "{text}");
    fs::remove_file(folder.join("a.yml")).unwrap();
    assert_eq!(run(folder, &["reload"]).0, Some(0));
}

#[test]
fn reload_falls_back_to_sighup_but_never_signals_other_programs() {
    let (consul, folder) = (Consul::with(led(&GROUPS)), folder(GROUPS));
    let folder = folder.path();
    let daemon = Daemon::start(&consul, folder);
    fs::remove_file(folder.join(format!("{}.control", daemon.0.id()))).unwrap();
    write(folder, "c", "[");
    until_it_says(folder, &["reload"], "c.yml");
    fs::remove_file(folder.join("c.yml")).unwrap();
    until_it_says(folder, &["reload"], "was sent SIGHUP");

    let mut other = Daemon(Command::new("sleep").arg("60").spawn().unwrap());
    assert_eq!(
        run(folder, &["reload", &other.0.id().to_string()]).0,
        Some(1)
    );
    assert_eq!(other.0.try_wait().unwrap(), None);
}

#[test]
fn sighup_during_startup_is_deferred_and_then_handled() {
    use std::io::Write;
    use std::os::unix::fs::OpenOptionsExt;

    let (consul, folder) = (Consul::with(led(&GROUPS)), folder([]));
    let (folder, file) = (folder.path(), folder.path().join("a.yml"));
    // Make the config file a FIFO, so that the daemon blocks while reading it.
    nix::unistd::mkfifo(&file, nix::sys::stat::Mode::S_IRWXU).unwrap();
    let daemon = spawn(command(
        folder,
        &["--vip-manager-config=a.yml", "--addr", &consul.url],
    ));
    let mut options = fs::File::options();
    options.write(true).custom_flags(nix::libc::O_NONBLOCK);
    let open = || options.open(&file).map_err(|error| error.to_string());
    let mut pipe = until("the daemon to read", LIMIT, open).unwrap();
    fs::remove_file(&file).unwrap();
    write(folder, "a", "[");
    kill(
        Pid::from_raw(daemon.0.id().try_into().unwrap()),
        Signal::SIGHUP,
    )
    .unwrap();
    pipe.write_all(b"dcs-type: consul\ntrigger-key: vip/a\n")
        .unwrap();
    drop(pipe);
    until_it_says(
        folder,
        &["status", "--trigger-key=vip/a", "--addr", &consul.url],
        "is not valid YAML",
    );
}

#[test]
fn commands_use_config_of_running_daemon_when_sole_config_file_has_typo() {
    for flag in ["--vip-manager-config=a.yml", "--config-dir=."] {
        let (consul, folder) = (Consul::with(led(&GROUPS)), folder([]));
        let folder = folder.path();
        let good = format!(
            "dcs-type: consul\ntrigger-key: vip/a\ndcs-endpoints: [{}]\n",
            consul.url
        );
        write(folder, "a", &good);
        let _daemon = spawn(command(folder, &[flag]));
        until_it_says(folder, &["status", "--json", flag], "\"daemon\": {");
        let mut cases = vec![(good.replace(']', ""), vec![flag])];
        // Only root can read a running daemon's flags from `/proc`.
        if geteuid().is_root() {
            cases.extend([
                (good.replace(']', ""), vec![]),
                (good.replace("vip/", "vpi/"), vec![]),
            ]);
        }
        for (typo, flags) in cases {
            write(folder, "a", &typo);
            let (status, text) = run(folder, &[&["status"], &flags[..]].concat());
            assert_eq!(status, Some(0), "{text}");
            assert!(
                text.contains("vip/a  web1 leads") && text.contains("a.yml"),
                "{text}"
            );
            for (word, key) in [
                ("switchover", "vip/a/switchover"),
                ("drain", "vip/a/drain/web2"),
            ] {
                let before = consul.changes().len();
                let (_, text) = run(folder, &[&[word], &flags[..]].concat());
                assert!(
                    consul.changes()[before..].contains(&key.to_owned()),
                    "{text}"
                );
            }
        }
        write(folder, "foreign", "[");
        assert_eq!(
            run(folder, &["drain", "--vip-manager-config=foreign.yml"]).0,
            Some(64)
        );
    }
}

#[test]
fn second_daemon_for_same_groups_exits() {
    let (consul, own, copy) = (Consul::with(led(&GROUPS)), folder(GROUPS), folder(GROUPS));
    let mut first = Daemon::start(&consul, own.path());
    write(own.path(), "c", "dcs-type: consul\ntrigger-key: vip/c\n");
    for (files, runtime) in [(&own, &own), (&own, &copy), (&copy, &own)] {
        let mut command = consul.command(files.path(), &[]);
        command.env("RUNTIME_DIRECTORY", runtime.path());
        let mut second = spawn(command);
        let ended = || {
            second
                .0
                .try_wait()
                .unwrap()
                .ok_or_else(|| "it runs".to_owned())
        };
        assert_eq!(
            until("the second to exit", LIMIT, ended).unwrap().code(),
            Some(1)
        );
    }
    assert_eq!(first.0.try_wait().unwrap(), None);
}

#[test]
fn check_config_lists_skipped_files() {
    let folder = folder(GROUPS);
    for name in ["web.conf", "db.yml.bak"] {
        fs::write(folder.path().join(name), "").unwrap();
    }
    let (status, text) = run(folder.path(), &["check-config", "--config-dir=."]);
    assert_eq!(status, Some(0), "{text}");
    assert!(text.contains("warning: file \"./web.conf\""), "{text}");
    assert!(text.contains("skipped: ./db.yml.bak"), "{text}");
}

#[test]
fn doctor_reports_typo_once_and_checks_running_daemon() {
    // Only root can read a running daemon's flags from `/proc`.
    if !geteuid().is_root() {
        return;
    }
    let (consul, folder) = (Consul::with(led(&GROUPS)), folder([]));
    let folder = folder.path();
    let _daemons = ["a", "b"].map(|name| start(&consul, folder, name, ""));
    configure(&consul, folder, "a", "vip-elector: {helth-port: 80}");
    for is_reloaded in [false, true] {
        if is_reloaded {
            assert_eq!(run(folder, &["reload", "--daemon=vip/a"]).0, Some(1));
        }
        until_it_says(folder, &["status", "--json", "vip/a"], "broken-file");
        for flags in [&[][..], &["--daemon=vip/a"]] {
            let (status, text) = run(folder, &[&["doctor", "--verbose"], flags].concat());
            assert_eq!(status, Some(1), "{text}");
            assert_eq!(text.matches("a.yml line 4").count(), 1, "{text}");
            assert!(text.contains("vip/a is held by web1"), "{text}");
            assert!(
                !text.contains("vip-elector doctor") && !text.contains("ready:"),
                "{text}"
            );
        }
    }
    // A file that is named explicitly is checked as it is on disk.
    assert_eq!(run(folder, &["doctor", "--config=a.yml"]).0, Some(64));
}

#[test]
fn doctor_prints_finding_only_once_when_several_daemons_share_it() {
    // Only root can read a running daemon's flags from `/proc`.
    if !geteuid().is_root() {
        return;
    }
    let (consul, folder) = (Consul::with(led(&GROUPS)), folder([]));
    let folder = folder.path();
    let failing = "vip-elector: {health-command: exit 3}";
    let _daemons = [("a", ""), ("b", ""), ("c", failing)]
        .map(|(name, more)| start(&consul, folder, name, more));
    let (_, text) = run(folder, &["doctor"]);
    let place = |words: &str| {
        assert_eq!(text.matches(words).count(), 1, "{words}: {text}");
        let (before, _) = text.split_once(words).unwrap();
        before.lines().rfind(|line| line.starts_with("group"))
    };
    assert_eq!(place("vip-manager is not running, and --manage-vip"), None);
    assert_eq!(
        place("no health check is configured"),
        Some("groups vip/a, vip/b")
    );
    assert_eq!(place("'exit 3' exited"), Some("group vip/c"));
}

#[test]
fn doctor_names_other_daemon_that_has_peer_port() {
    // Only root can see which process has a socket.
    if !geteuid().is_root() {
        return;
    }
    let (consul, folder) = (Consul::with(led(&GROUPS)), folder([]));
    let folder = folder.path();
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    let listen = socket.local_addr().unwrap();
    for name in ["a", "b"] {
        configure(
            &consul,
            folder,
            name,
            &format!("vip-elector: {{peer-listen: '{listen}'}}"),
        );
    }
    let doctor = ["doctor", "--config=b.yml"];
    until_it_says(folder, &doctor, "another program uses UDP");
    drop(socket);
    let mut other = command(folder, &["--config=a.yml"]);
    let other = Daemon(
        other
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .unwrap(),
    );
    let owner = format!(
        "another vip-elector daemon (process {}) uses UDP",
        other.0.id()
    );
    until_it_says(folder, &doctor, &owner);
}

#[test]
fn doctor_json_covers_every_daemon() {
    // Only root can read a running daemon's flags from `/proc`.
    if !geteuid().is_root() {
        return;
    }
    let (consul, folder) = (Consul::with(led(&GROUPS)), folder([]));
    let folder = folder.path();
    let _daemons = ["a", "b"].map(|name| start(&consul, folder, name, ""));
    let groups_of = |words: &str| {
        let output = command(folder, &["doctor", "--json"]).output().unwrap();
        let report = serde_json::from_slice::<Value>(&output.stdout);
        let report = report.unwrap_or_else(|_| panic!("{output:?}"));
        let findings = report["findings"].as_array().unwrap().iter();
        let found = findings.filter(|finding| finding["what"].as_str().unwrap().contains(words));
        let mut groups = Vec::from_iter(found.map(|finding| finding["group"].clone()));
        groups.sort_by_key(Value::to_string);
        groups
    };
    assert_eq!(groups_of("is held by web1"), GROUPS);
    write(folder, "a", "[");
    assert_eq!(groups_of("is not valid YAML"), ["vip/a"]);
    assert_eq!(groups_of("is held by web1"), GROUPS);
}

#[test]
fn doctor_checks_active_settings_after_refused_reload() {
    // Only root can read a running daemon's flags from `/proc`.
    if !geteuid().is_root() {
        return;
    }
    let (consul, folder) = (Consul::with(led(&GROUPS)), folder([]));
    let folder = folder.path();
    let _daemon = start(
        &consul,
        folder,
        "a",
        "vip-elector: {health-command: exit 0}",
    );
    let edited = "vip-elector: {health-command: exit 3, namespace: other}";
    configure(&consul, folder, "a", edited);
    let doctor = || run(folder, &["doctor", "--verbose"]).1;
    let text = doctor();
    assert!(text.contains("exited with status 3"), "{text}");

    assert_eq!(run(folder, &["reload"]).0, Some(1));
    until_it_says(folder, &["doctor"], "rejected the last reload");
    let text = doctor();
    assert!(!text.contains("exited with status 3"), "{text}");
    assert!(text.contains("'exit 0' passes"), "{text}");
    assert!(
        text.contains("runs with `health-command: exit 0`"),
        "{text}"
    );
    assert!(text.contains("`namespace: other`"), "{text}");
}

#[test]
fn check_config_uses_flags_of_running_daemons() {
    // Only root can read a running daemon's flags from `/proc`.
    if !geteuid().is_root() {
        return;
    }
    let (consul, folder) = (Consul::with(led(&GROUPS)), folder([]));
    let folder = folder.path();
    let _daemons = ["a", "b"].map(|name| start(&consul, folder, name, ""));
    let (status, text) = run(folder, &["check-config"]);
    assert_eq!(status, Some(0), "{text}");
    for wanted in ["vip/a", "vip/b", "web2"] {
        assert!(text.contains(wanted), "{wanted}: {text}");
    }
    let (_, text) = run(folder, &["check-config", "--config=b.yml"]);
    assert!(text.contains("vip/b") && !text.contains("web2"), "{text}");
    write(folder, "a", "[");
    assert_eq!(run(folder, &["check-config"]).0, Some(64));
}

#[test]
fn status_prints_config_error_once_after_refused_reload() {
    // Only root can read a running daemon's flags from `/proc`.
    if !geteuid().is_root() {
        return;
    }
    let (consul, folder) = (Consul::with(led(&GROUPS)), folder([]));
    let folder = folder.path();
    let _daemon = start(&consul, folder, "a", "");
    configure(&consul, folder, "a", "vip-elector: {helth-command: exit 0}");
    assert_eq!(run(folder, &["reload"]).0, Some(1));
    until_it_says(folder, &["status", "--json"], "refused-reload");
    for words in [&["status"][..], &["status", "--list"]] {
        let (_, text) = run(folder, words);
        assert_eq!(text.matches("health-command").count(), 1, "{text}");
    }

    // A valid file causes no warning, so the reason for the refusal must still be shown.
    configure(&consul, folder, "a", "vip-elector: {namespace: other}");
    assert_eq!(run(folder, &["reload"]).0, Some(1));
    until_it_says(folder, &["status"], "not reloaded:");
}
