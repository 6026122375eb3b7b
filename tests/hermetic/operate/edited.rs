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
use super::{Daemon, code_and_output, config_dir, led, write};

const LIMIT: Duration = Duration::from_secs(20);
const GROUPS: [&str; 2] = ["vip/a", "vip/b"];

pub(super) fn command(directory: &Path, words: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_vip-elector"));
    command
        .args(words)
        .current_dir(directory)
        .env("RUNTIME_DIRECTORY", directory);
    command
}

pub(super) fn run(directory: &Path, words: &[&str]) -> (Option<i32>, String) {
    code_and_output(&command(directory, words).output().unwrap())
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

pub(super) fn wait_for_output(directory: &Path, words: &[&str], wanted: &str) {
    let says = || {
        let (_, text) = run(directory, words);
        text.contains(wanted).then_some(()).ok_or(text)
    };
    until(wanted, LIMIT, says).unwrap();
}

/// Writes the file of the group `vip/NAME`, with `more` at its end.
fn configure(consul: &Consul, directory: &Path, name: &str, more: &str) {
    let url = &consul.url;
    let text = format!("dcs-type: consul\ntrigger-key: vip/{name}\ndcs-endpoints: [{url}]\n{more}");
    write(directory, name, &text);
}

/// Starts a daemon for the group `vip/NAME`, and waits until it answers.
fn start(consul: &Consul, directory: &Path, name: &str, more: &str) -> Daemon {
    configure(consul, directory, name, more);
    let flag = format!("--vip-manager-config={name}.yml");
    let daemon = spawn(command(directory, &[&flag]));
    wait_for_output(directory, &["status", "--json", &flag], "\"daemon\": {");
    daemon
}

#[test]
fn reload_reports_its_result_even_without_groups() {
    let (consul, directory) = (Consul::with(led(&GROUPS)), config_dir([]));
    let directory = directory.path();
    let _daemon = spawn(consul.command(directory, &[]));
    wait_for_output(directory, &["reload"], "configuration reloaded");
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
            directory,
            "a",
            &format!("dcs-type: consul\ntrigger-key: vip/a\n{more}\n"),
        );
        let (status, text) = run(directory, &["reload"]);
        assert!(
            status == Some(expected) && text.contains(why),
            "{status:?}: {text}"
        );
    }
    // With the file now invalid, `status` uses the configuration from the last successful reload.
    write(directory, "a", "[");
    let (_, text) = code_and_output(&consul.run(directory, &["status"]));
    assert!(text.contains("vip/a  web1 leads"), "{text}");
    fs::remove_file(directory.join("a.yml")).unwrap();
    assert_eq!(run(directory, &["reload"]).0, Some(0));
}

#[test]
fn reload_falls_back_to_sighup_but_never_signals_other_programs() {
    let (consul, directory) = (Consul::with(led(&GROUPS)), config_dir(GROUPS));
    let directory = directory.path();
    let daemon = Daemon::start(&consul, directory);
    fs::remove_file(directory.join(format!("{}.control", daemon.0.id()))).unwrap();
    write(directory, "c", "[");
    wait_for_output(directory, &["reload"], "c.yml");
    fs::remove_file(directory.join("c.yml")).unwrap();
    wait_for_output(directory, &["reload"], "was sent SIGHUP");

    let mut other = Daemon(Command::new("sleep").arg("60").spawn().unwrap());
    assert_eq!(
        run(directory, &["reload", &other.0.id().to_string()]).0,
        Some(1)
    );
    assert_eq!(other.0.try_wait().unwrap(), None);
}

#[test]
fn sighup_during_startup_is_deferred_and_then_handled() {
    use std::io::Write;
    use std::os::unix::fs::OpenOptionsExt;

    let (consul, directory) = (Consul::with(led(&GROUPS)), config_dir([]));
    let (directory, file) = (directory.path(), directory.path().join("a.yml"));
    // Make the config file a FIFO, so that the daemon blocks while reading it.
    nix::unistd::mkfifo(&file, nix::sys::stat::Mode::S_IRWXU).unwrap();
    let daemon = spawn(command(
        directory,
        &["--vip-manager-config=a.yml", "--addr", &consul.url],
    ));
    let mut options = fs::File::options();
    options.write(true).custom_flags(nix::libc::O_NONBLOCK);
    let open = || options.open(&file).map_err(|error| error.to_string());
    let mut pipe = until("the daemon to read", LIMIT, open).unwrap();
    fs::remove_file(&file).unwrap();
    write(directory, "a", "[");
    kill(
        Pid::from_raw(daemon.0.id().try_into().unwrap()),
        Signal::SIGHUP,
    )
    .unwrap();
    pipe.write_all(b"dcs-type: consul\ntrigger-key: vip/a\n")
        .unwrap();
    drop(pipe);
    wait_for_output(
        directory,
        &["status", "--trigger-key=vip/a", "--addr", &consul.url],
        "is not valid YAML",
    );
}

#[test]
fn commands_use_config_of_running_daemon_when_sole_config_file_has_typo() {
    for flag in ["--vip-manager-config=a.yml", "--config-dir=."] {
        let (consul, directory) = (Consul::with(led(&GROUPS)), config_dir([]));
        let directory = directory.path();
        let good = format!(
            "dcs-type: consul\ntrigger-key: vip/a\ndcs-endpoints: [{}]\n",
            consul.url
        );
        write(directory, "a", &good);
        let _daemon = spawn(command(directory, &[flag]));
        wait_for_output(directory, &["status", "--json", flag], "\"daemon\": {");
        let mut cases = vec![(good.replace(']', ""), vec![flag])];
        // Only root can read a running daemon's flags from `/proc`.
        if geteuid().is_root() {
            cases.extend([
                (good.replace(']', ""), vec![]),
                (good.replace("vip/", "vpi/"), vec![]),
            ]);
        }
        for (typo, flags) in cases {
            write(directory, "a", &typo);
            let (status, text) = run(directory, &[&["status"], &flags[..]].concat());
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
                let (_, text) = run(directory, &[&[word], &flags[..]].concat());
                assert!(
                    consul.changes()[before..].contains(&key.to_owned()),
                    "{text}"
                );
            }
        }
        write(directory, "foreign", "[");
        assert_eq!(
            run(directory, &["drain", "--vip-manager-config=foreign.yml"]).0,
            Some(64)
        );
    }
}

#[test]
fn second_daemon_for_same_groups_exits() {
    let (consul, own, copy) = (
        Consul::with(led(&GROUPS)),
        config_dir(GROUPS),
        config_dir(GROUPS),
    );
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
    let directory = config_dir(GROUPS);
    for name in ["web.conf", "db.yml.bak"] {
        fs::write(directory.path().join(name), "").unwrap();
    }
    let (status, text) = run(directory.path(), &["check-config", "--config-dir=."]);
    assert_eq!(status, Some(0), "{text}");
    assert!(text.contains("warning: file \"./web.conf\""), "{text}");
    assert!(text.contains("skipped: ./db.yml.bak"), "{text}");
}

#[test]
fn doctor_still_inspects_running_daemon_when_its_config_file_has_a_typo() {
    // Only root can read a running daemon's flags from `/proc`.
    if !geteuid().is_root() {
        return;
    }
    let (consul, directory) = (Consul::with(led(&GROUPS)), config_dir([]));
    let directory = directory.path();
    let _daemons = ["b", "a"].map(|name| start(&consul, directory, name, ""));
    configure(&consul, directory, "a", "vip-elector: {helth-port: 80}");
    for is_reloaded in [false, true] {
        if is_reloaded {
            assert_eq!(run(directory, &["reload", "--daemon=vip/a"]).0, Some(1));
        }
        wait_for_output(directory, &["status", "--json", "vip/a"], "broken-file");
        for flags in [&[][..], &["--daemon=vip/a"]] {
            let (status, text) = run(directory, &[&["doctor", "--verbose"], flags].concat());
            assert_eq!(status, Some(64), "{text}");
            assert_eq!(text.matches("a.yml line 4").count(), 1, "{text}");
            assert!(text.contains("vip/a is held by web1"), "{text}");
            assert!(
                !text.contains("vip-elector doctor") && !text.contains("ready:"),
                "{text}"
            );
        }
    }
    // A file that is named explicitly is checked as it is on disk.
    assert_eq!(run(directory, &["doctor", "--config=a.yml"]).0, Some(64));
}

#[test]
fn doctor_prints_finding_only_once_when_several_daemons_share_it() {
    // Only root can read a running daemon's flags from `/proc`.
    if !geteuid().is_root() {
        return;
    }
    let (consul, directory) = (Consul::with(led(&GROUPS)), config_dir([]));
    let directory = directory.path();
    let failing = "vip-elector: {health-command: exit 3}";
    let _daemons = [("a", ""), ("b", ""), ("c", failing)]
        .map(|(name, more)| start(&consul, directory, name, more));
    let (_, text) = run(directory, &["doctor"]);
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
    let (consul, directory) = (Consul::with(led(&GROUPS)), config_dir([]));
    let directory = directory.path();
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    let listen = socket.local_addr().unwrap();
    for name in ["a", "b"] {
        configure(
            &consul,
            directory,
            name,
            &format!("vip-elector: {{peer-listen: '{listen}'}}"),
        );
    }
    let doctor = ["doctor", "--config=b.yml"];
    wait_for_output(directory, &doctor, "another program uses UDP");
    drop(socket);
    let mut other = command(directory, &["--config=a.yml"]);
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
    wait_for_output(directory, &doctor, &owner);
}

#[test]
fn doctor_json_covers_every_daemon() {
    // Only root can read a running daemon's flags from `/proc`.
    if !geteuid().is_root() {
        return;
    }
    let (consul, directory) = (Consul::with(led(&GROUPS)), config_dir([]));
    let directory = directory.path();
    let _daemons = ["a", "b"].map(|name| start(&consul, directory, name, ""));
    let groups_of = |words: &str| {
        let output = command(directory, &["doctor", "--json"]).output().unwrap();
        let report = serde_json::from_slice::<Value>(&output.stdout);
        let report = report.unwrap_or_else(|_| panic!("{output:?}"));
        let findings = report["findings"].as_array().unwrap().iter();
        let found = findings.filter(|finding| finding["what"].as_str().unwrap().contains(words));
        let mut groups = Vec::from_iter(found.map(|finding| finding["group"].clone()));
        groups.sort_by_key(Value::to_string);
        groups
    };
    assert_eq!(groups_of("is held by web1"), GROUPS);
    write(directory, "a", "[");
    assert_eq!(groups_of("is not valid YAML"), ["vip/a"]);
    assert_eq!(groups_of("is held by web1"), GROUPS);
}

#[test]
fn doctor_checks_active_settings_after_refused_reload() {
    // Only root can read a running daemon's flags from `/proc`.
    if !geteuid().is_root() {
        return;
    }
    let (consul, directory) = (Consul::with(led(&GROUPS)), config_dir([]));
    let directory = directory.path();
    let _daemon = start(
        &consul,
        directory,
        "a",
        "vip-elector: {health-command: exit 0}",
    );
    let edited = "vip-elector: {health-command: exit 3, namespace: other}";
    configure(&consul, directory, "a", edited);
    let doctor = || run(directory, &["doctor", "--verbose"]).1;
    let text = doctor();
    assert!(text.contains("exited with status 3"), "{text}");

    assert_eq!(run(directory, &["reload"]).0, Some(1));
    wait_for_output(directory, &["doctor"], "rejected the last reload");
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
    let (consul, directory) = (Consul::with(led(&GROUPS)), config_dir([]));
    let directory = directory.path();
    let _daemons = ["a", "b"].map(|name| start(&consul, directory, name, ""));
    let (status, text) = run(directory, &["check-config"]);
    assert_eq!(status, Some(0), "{text}");
    for wanted in ["vip/a", "vip/b", "web2"] {
        assert!(text.contains(wanted), "{wanted}: {text}");
    }
    let (_, text) = run(directory, &["check-config", "--config=b.yml"]);
    assert!(text.contains("vip/b") && !text.contains("web2"), "{text}");
    write(directory, "a", "[");
    assert_eq!(run(directory, &["check-config"]).0, Some(64));
}

#[test]
fn status_prints_config_error_once_after_refused_reload() {
    // Only root can read a running daemon's flags from `/proc`.
    if !geteuid().is_root() {
        return;
    }
    let (consul, directory) = (Consul::with(led(&GROUPS)), config_dir([]));
    let directory = directory.path();
    let _daemon = start(&consul, directory, "a", "");
    configure(
        &consul,
        directory,
        "a",
        "vip-elector: {helth-command: exit 0}",
    );
    assert_eq!(run(directory, &["reload"]).0, Some(1));
    wait_for_output(directory, &["status", "--json"], "refused-reload");
    for words in [&["status"][..], &["status", "--list"]] {
        let (_, text) = run(directory, words);
        assert_eq!(text.matches("health-command").count(), 1, "{text}");
    }

    // A valid file causes no warning, so the reason for the refusal must still be shown.
    configure(&consul, directory, "a", "vip-elector: {namespace: other}");
    assert_eq!(run(directory, &["reload"]).0, Some(1));
    wait_for_output(
        directory,
        &["status"],
        "not reloaded: the daemon for vip/a ",
    );
}

/// The VIP is a loopback address that no interface lists, so the check stays on this machine.
#[test]
fn health_check_at_own_vip_is_refused_except_at_startup() {
    let (consul, directory) = (Consul::with(led(&GROUPS)), config_dir([]));
    let directory = directory.path();
    let checking = |ip| format!("ip: 127.0.0.77\nvip-elector: {{health-port: '{ip}:1'}}");
    let _daemon = start(&consul, directory, "a", &checking("127.0.0.77"));
    wait_for_output(directory, &["status", "--json"], "checks-address");
    let check = ["check-config", "--config=a.yml"];
    for (words, expected) in [(&check[..], 64), (&["reload", "--force"], 1)] {
        let (status, text) = run(directory, words);
        assert_eq!(status, Some(expected), "{text}");
        assert!(
            text.contains("checks the VIP itself (127.0.0.77:1)"),
            "{text}"
        );
    }
    configure(&consul, directory, "a", &checking("127.0.0.78"));
    assert_eq!(run(directory, &check).0, Some(0));
    assert_eq!(run(directory, &["reload", "--force"]).0, Some(0));
}

#[test]
fn doctor_accepts_status_port_on_network_but_check_config_warns() {
    let (consul, directory) = (Consul::with(led(&GROUPS)), config_dir([]));
    let directory = directory.path();
    configure(
        &consul,
        directory,
        "a",
        "vip-elector: {listen: '0.0.0.0:8548'}",
    );
    for (command, warns) in [("doctor", false), ("check-config", true)] {
        let (_, text) = run(directory, &[command, "--config=a.yml"]);
        assert_eq!(text.contains("opens the status port"), warns, "{text}");
    }
}

#[test]
fn json_of_commands_and_log_escapes_bidirectional_override() {
    let (consul, directory) = (Consul::with(led(&GROUPS)), config_dir([]));
    let directory = directory.path();
    let name = "a\u{202e}b";
    configure(&consul, directory, name, "");
    let file = format!("--config={name}.yml");
    let assert_escaped = |text: &str| {
        assert!(text.contains(r"a\u202eb") && !text.contains(name), "{text}");
    };
    for format in ["json", "go"] {
        let log = directory.join(format);
        let mut daemon = command(directory, &[&file, "--peer-watch=off", "--hostname=web2"]);
        daemon.arg(format!("--log-format={format}"));
        let _daemon = Daemon(
            daemon
                .stdout(fs::File::create(&log).unwrap())
                .spawn()
                .unwrap(),
        );
        let logged = || {
            let text = fs::read_to_string(&log).unwrap();
            text.contains("vip/a").then(|| text.clone()).ok_or(text)
        };
        assert_escaped(&until("the log", LIMIT, logged).unwrap());
    }
    for words in ["status", "history", "doctor"] {
        let output = command(directory, &[words, "--json", &file]).output();
        assert_escaped(&String::from_utf8(output.unwrap().stdout).unwrap());
    }
}
