//! Tests commands on a host where one of two daemons is not running.
//!
//! Commands look for such daemons only in the standard directories, so each test mounts its own
//! `/etc` and `/run`. That requires root; for other users, the tests do nothing.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};

use super::consul::Consul;
use super::edited::{spawn, wait_for_output};
use super::{Daemon, code_and_output, led, write};

const FILES: &str = "/etc/vip-elector";
/// The first directory in the `PATH` of commands, which holds the mock `systemctl`.
const BIN: &str = "/run/bin";

/// Runs `test` in a thread with an empty `/run`, and an `/etc` that has only the config files of
/// `vip/a` and `vip/b`. The daemon of `vip/a` is running.
fn on_own_host(test: fn(&Consul)) {
    let thread = std::thread::spawn(move || {
        if unshare(CloneFlags::CLONE_NEWNS).is_err() {
            return;
        }
        let none = None::<&str>;
        mount(none, "/", none, MsFlags::MS_REC | MsFlags::MS_PRIVATE, none).unwrap();
        for directory in ["/etc", "/run"] {
            mount(
                Some("tmpfs"),
                directory,
                Some("tmpfs"),
                MsFlags::empty(),
                none,
            )
            .unwrap();
        }
        fs::create_dir(FILES).unwrap();
        let consul = Consul::with(led(&["vip/a", "vip/b"]));
        for name in ["a", "b"] {
            let url = &consul.url;
            let text = format!(
                "dcs-type: consul\ndcs-endpoints: [{url}]\ntrigger-key: vip/{name}\ntrigger-value: web2\n"
            );
            write(Path::new(FILES), name, &text);
        }
        let _running = start("a");
        test(&consul);
    });
    thread.join().unwrap();
}

fn command(words: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_vip-elector"));
    command
        .args(words)
        .env_clear()
        .env("PATH", format!("{BIN}:/usr/bin:/bin"));
    command
}

fn run(words: &[&str]) -> (Option<i32>, String) {
    code_and_output(&command(words).output().unwrap())
}

fn start(name: &str) -> Daemon {
    let directory = format!("/run/vip-elector@{name}");
    fs::create_dir(&directory).unwrap();
    let mut command = command(&[&format!("--vip-manager-config={FILES}/{name}.yml")]);
    command.env("RUNTIME_DIRECTORY", &directory);
    let daemon = spawn(command);
    wait_for_output(Path::new(&directory), &["--complete", "groups"], "vip/");
    daemon
}

/// Installs a `systemctl` that shows only the stopped `unit`, with `state` as its `UnitFileState`.
fn install_systemd(unit: &str, state: &str) {
    for directory in ["/run/systemd/system", BIN] {
        fs::create_dir_all(directory).unwrap();
    }
    let systemctl = Path::new(BIN).join("systemctl");
    let shown = format!("Id={unit}\nLoadState=loaded\nActiveState=inactive\nUnitFileState={state}");
    fs::write(&systemctl, format!("#!/bin/sh\nprintf '{shown}'\n")).unwrap();
    fs::set_permissions(&systemctl, Permissions::from_mode(0o755)).unwrap();
}

/// Asserts whether `status` reports the daemon of `vip/b` as stopped, and whether `drain` and
/// `resume` include its group.
fn assert_covered(consul: &Consul, is_covered: bool) {
    for words in [&["status"][..], &["status", "--check"]] {
        let (_, text) = run(words);
        assert_eq!(text.contains("is not running"), is_covered, "{text}");
    }
    let before = consul.changes().len();
    let (_, text) = run(&["drain"]);
    let is_written = |key: &str| consul.changes()[before..].contains(&key.to_owned());
    assert!(is_written("vip/a/drain/web2"), "{text}");
    assert_eq!(is_written("vip/b/drain/web2"), is_covered, "{text}");
    let (status, text) = run(&["resume"]);
    assert_eq!(status, Some(0), "{text}");
    assert_eq!(text.contains("vip/b: web2"), is_covered, "{text}");
}

#[test]
fn status_drain_and_resume_include_crashed_daemon_until_its_config_file_is_removed() {
    on_own_host(|consul| {
        // A file whose daemon has never run may be a spare.
        assert_covered(consul, false);
        drop(start("b"));
        assert_covered(consul, true);
        // An older copy of the file is not a second daemon.
        let backup = format!("{FILES}/b-old.yml");
        fs::copy(format!("{FILES}/b.yml"), &backup).unwrap();
        let copy = fs::File::open(&backup).unwrap();
        copy.set_modified(std::time::UNIX_EPOCH).unwrap();
        let (_, text) = run(&["resume"]);
        assert!(
            text.contains("/b.yml") && !text.contains("b-old.yml, because"),
            "{text}"
        );
        fs::remove_file(backup).unwrap();
        fs::remove_file(format!("{FILES}/b.yml")).unwrap();
        assert_covered(consul, false);
    });
}

#[test]
fn cli_commands_include_a_stopped_systemd_service_only_if_it_is_enabled() {
    on_own_host(|consul| {
        // The lock file of a trial run must not count on a host with systemd.
        drop(start("b"));
        for (state, is_covered) in [("enabled", true), ("disabled", false)] {
            install_systemd("vip-elector@b.service", state);
            assert_covered(consul, is_covered);
        }
    });
}

#[test]
fn drain_and_resume_fail_if_config_file_of_a_stopped_service_cannot_be_found() {
    on_own_host(|consul| {
        install_systemd("vip-elector@other.service", "enabled");
        for words in [&["resume"][..], &["drain", "--unless-last"]] {
            let (status, text) = run(words);
            assert_eq!(status, Some(1), "{text}");
            assert!(text.contains("vip-elector@other.service"), "{text}");
        }
        assert!(!consul.changes().contains(&"vip/a/drain/web2".to_owned()));
    });
}

#[test]
fn cli_commands_find_groups_in_config_directory_of_a_stopped_service() {
    on_own_host(|consul| {
        let groups = format!("{FILES}/groups");
        fs::create_dir(&groups).unwrap();
        let url = &consul.url;
        let text = format!("dcs-endpoints: [{url}]\ntrigger-key: vip/b\ntrigger-value: web2\n");
        write(Path::new(&groups), "b", &text);
        fs::remove_file(format!("{FILES}/b.yml")).unwrap();
        let flags = format!("--config-dir={groups} --dcs-type=consul");
        for (state, is_covered) in [("enabled", true), ("disabled", false)] {
            let state =
                format!("{state}\nExecStart={{ argv[]=vip-elector {flags} $MANAGE_VIP ; }}");
            install_systemd("vip-elector.service", &state);
            assert_covered(consul, is_covered);
        }
    });
}

#[test]
fn unpause_includes_group_of_crashed_daemon() {
    on_own_host(|_| {
        drop(start("b"));
        let (status, text) = run(&["unpause"]);
        assert_eq!(status, Some(0), "{text}");
        for group in ["vip/a", "vip/b"] {
            assert!(text.contains(&format!("{group}: not paused")), "{text}");
        }
    });
}
