//! Tests that an imported check can fail, and fails when keepalived's would.

use std::fs;
use std::net::TcpListener;
use std::process::Command;

use nix::sys::wait::{Id, WaitPidFlag, waitid};
use nix::unistd::Pid;

use crate::import::{accepted, directory_with, has, import, instance, output, run_in, settings};

fn checked_by(script: &str) -> String {
    instance("track_script { s }") + &format!("vrrp_script s {{ script \"{script}\" }}")
}

#[test]
fn keepalived_import_rejects_multiple_track_scripts_if_one_has_a_weight() {
    let scripts = "vrrp_script s { script /bin/true }\nvrrp_script t { script /bin/false }\n";
    let sync = |lines| format!("vrrp_sync_group g {{\ngroup {{ a }}\n{lines}\n}}");
    for (tracked, more, is_refused) in [
        ("s weight -50\nt weight -5", String::new(), true),
        ("s\nt weight -5", String::new(), true),
        ("s\ns weight -5", String::new(), false),
        ("s\nt weight -5", sync(""), false),
        ("s\nt weight -5", sync("sync_group_tracking_weight"), true),
        ("s", sync("track_script { t weight -5 }"), true),
    ] {
        let result = import(instance(&format!("track_script {{\n{tracked}\n}}")) + scripts + &more);
        assert_eq!(result.is_err(), is_refused, "{tracked} {more}");
        match result {
            Ok(text) => assert!(!text.contains("health-mode"), "{text}"),
            Err(why) => has(&why, &["track_script: a weighted check cannot be combined"]),
        }
    }
}

#[test]
fn import_reports_check_that_keepalived_ignored_because_it_was_defined_too_late() {
    for (tracking, definition) in [
        ("track_script { s }", "vrrp_script s { script /bin/true }\n"),
        (
            "track_process { s }",
            "vrrp_track_process s { process a }\n",
        ),
    ] {
        let late = accepted(&(instance(tracking) + definition));
        has(
            &late,
            &["[script] k:3: track_", "keepalived ignores `vrrp_"],
        );
        let early = accepted(&(definition.to_owned() + &instance(tracking)));
        assert!(!early.contains("keepalived ignores"), "{early}");
        assert_eq!(settings(&late), settings(&early));
    }
}

#[test]
fn import_converts_simple_systemctl_script_to_health_unit_option_that_needs_no_root() {
    for (script, option) in [
        (
            "/bin/systemctl --no-pager status nginx",
            "health-unit: nginx",
        ),
        (
            "systemctl is-active php8.2-fpm",
            "health-unit: php8.2-fpm.service",
        ),
        (
            "/bin/sh -c 'systemctl is-active nginx > /dev/null 2>&1'",
            "health-unit: nginx",
        ),
        (
            "sh -c 'systemctl is-active nginx || true'",
            "health-command",
        ),
        ("systemctl is-active data.mount", "health-command"),
    ] {
        let text = accepted(&checked_by(script));
        has(&settings(&text), &[option]);
        assert_eq!(text.contains("[root]"), option == "health-command");
    }
}

#[test]
fn script_that_stops_keepalived_is_reported_and_never_run() {
    let directory = directory_with("");
    let (here, script) = (directory.path(), directory.path().join("check"));
    fs::write(
        here.join("k"),
        checked_by(&format!("/bin/sh {}", script.display())),
    )
    .unwrap();
    fs::write(
        here.join("vip.yml"),
        run_in(here, &["import", "k"]).unwrap(),
    )
    .unwrap();
    run_in(here, &["init", "--from=k", "--host=a=127.0.0.1"]).unwrap();
    fs::write(&script, "touch $0.ran\ntrue || systemctl stop keepalived\n").unwrap();
    let closed = TcpListener::bind("127.0.0.1:0")
        .unwrap()
        .local_addr()
        .unwrap();
    for line in [
        "import k",
        "join a.join --output root",
        &format!("doctor --config=vip.yml --addr=http://{closed}"),
    ] {
        let mut command = Command::new(env!("CARGO_BIN_EXE_vip-elector"));
        let (is_ok, out, error) = output(command.current_dir(here).args(line.split(' ')));
        has(
            &(out + &error),
            &[&format!("line 2 of {}", script.display()), "`exit 1`"],
        );
        assert!(!is_ok && !here.join("check.ran").exists(), "{line}");
    }
}

#[test]
fn imported_track_process_passes_only_while_process_runs() {
    let directory = directory_with("");
    let name = format!("w+{}", std::process::id());
    let path = format!("{}/{name}", directory.path().display());
    std::os::unix::fs::symlink("/bin/sleep", &path).unwrap();
    let passes = |lines: &str| {
        let text = accepted(
            &(instance("track_process { p }")
                + &format!("vrrp_track_process p {{\nprocess {lines}\n}}")),
        );
        let command = text
            .lines()
            .find_map(|line| line.strip_prefix("  health-command: "));
        let command: String = serde_json::from_str(command.unwrap()).unwrap();
        output(Command::new("/bin/sh").args(["-c", &command])).0
    };
    let mut server = Command::new(&path).args(["60", "10"]).spawn().unwrap();
    for (lines, expected) in [
        (name.clone(), true),
        (name[1..].to_owned(), false),
        (format!("{name}\nquorum 2"), false),
        (format!("{name}\nquorum_max 0"), false),
        (format!("{name}\nweight 0 reverse"), false),
        (format!("{path}\nfull_command"), true),
        (format!("{path} 60 10"), true),
        (format!("{path} 60"), false),
        (format!("{path} 60\nparam_match partial"), true),
        (format!("{path} 6\nparam_match partial"), false),
        (format!("{path} 6\nparam_match initial"), true),
    ] {
        assert_eq!(passes(&lines), expected, "{lines}");
    }
    server.kill().unwrap();
    let id = Id::Pid(Pid::from_raw(server.id().try_into().unwrap()));
    waitid(id, WaitPidFlag::WEXITED | WaitPidFlag::WNOWAIT).unwrap();
    assert!(!passes(&name), "a zombie counts");
    server.wait().unwrap();
}

#[test]
fn import_warns_about_pkill_and_pgrep_commands_that_would_break_after_migration() {
    let other = "\nvrrp_instance b {\nvirtual_ipaddress { 192.0.2.9 dev lo }\nnotify_fault \"pkill keepalived\"\n}";
    let file = checked_by("pgrep -f nginx").replace("instance a", "instance VI_nginx") + other;
    has(
        &import(file).unwrap(),
        &[
            "it matches VI_nginx.yml",
            "[script] k:8: notify_fault: the command stops keepalived",
        ],
    );
}
