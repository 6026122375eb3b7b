//! Tests of the doctor's output.

use std::fs::{self, Permissions};
use std::io::{self, ErrorKind};
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::process::Command;

use nix::unistd::Uid;
use vip_elector::cli;
use vip_elector::cli::style::Style;
use vip_elector::config::{Sources, load};
use vip_elector::doctor::report::{Findings, Level, Report, Subject};

fn report() -> Report {
    let mut findings = Findings::of(None);
    findings.ok(Subject::Consul, "http://127.0.0.1:8500 answers within 2 ms");
    findings.unknown(Subject::Agent, "it does not say", "see its files");
    findings.problem(Subject::Acl, "the token lacks a rule", "add it");
    let mut found = findings.done();
    let mut findings = Findings::of(Some("service/demo/leader"));
    findings.ok(Subject::Lock, "it is free");
    findings.warning(
        Subject::Name,
        "another \u{1b}[31mhost\n has it",
        "give each its own",
    );
    found.extend(findings.done());
    Report {
        version: "0.0.0",
        groups: 1,
        addresses: 2,
        findings: found,
    }
}

#[test]
fn text_report_matches_snapshot() {
    insta::assert_snapshot!(report().whole_text(Style::Plain));
}

#[test]
fn passed_checks_are_summarised_in_one_line() {
    let mut report = report();
    assert_eq!(
        report.text(Style::Plain),
        "\
unknown  agent  it does not say
                -> see its files
problem  acl    the token lacks a rule
                -> add it

group service/demo/leader
warning  name   another  [31mhost  has it
                -> give each its own

2 other checks have passed; --verbose shows everything
"
    );
    report.findings.retain(|finding| finding.level == Level::Ok);
    assert_eq!(
        report.text(Style::Plain),
        "ok: no problem found on this host or in the store (checked 1 group with 2 VIPs)\n"
    );
    let mut stopped = Findings::of(None);
    stopped.ok(Subject::Daemon, "no daemon is running for vip/vip yet");
    report.findings.extend(stopped.done());
    assert_eq!(
        report.text(Style::Plain),
        "ok: the configuration passed its checks, but the daemon is not running on this host \
         (checked 1 group with 2 VIPs)\n"
    );
}

#[test]
fn shared_findings_are_merged_and_sorted_by_severity() {
    let mut findings = Findings::of(None);
    findings.unknown(Subject::Agent, "it does not say", "see its files");
    let mut found = findings.done();
    for number in 1..=150 {
        let group = format!("vip/{number}");
        let mut findings = Findings::of(Some(&group));
        findings.unknown(Subject::Lock, format!("cannot read {group}"), "look again");
        let network = format!("eth0 has no address in the network of fd00::{number:x}/128");
        findings.warning(Subject::Network, network, "add a route");
        if [7, 99].contains(&number) {
            let conflict = format!("somebody has 10.77.1.{number}");
            findings.problem(Subject::Address, conflict, "see who");
        }
        found.extend(findings.done());
    }
    let report = Report {
        version: "0.0.0",
        groups: 150,
        addresses: 150,
        findings: found,
    };
    assert_eq!(
        report.text(Style::Plain),
        "\
group vip/7
problem  address  somebody has 10.77.1.7
                  -> see who

group vip/99
problem  address  somebody has 10.77.1.99
                  -> see who

150 groups (showing the first): vip/1, vip/2, vip/3, vip/4, vip/5 and 145 more
warning  network  eth0 has no address in the network of fd00::1/128
                  -> add a route
unknown  lock     cannot read vip/1
                  -> look again

all groups
unknown  agent    it does not say
                  -> see its files

0 other checks have passed; --verbose shows everything
"
    );
    let everything = report.whole_text(Style::Plain);
    assert_eq!(everything.matches("add a route").count(), 150);
}

#[test]
fn coloured_report_differs_from_plain_only_in_level_colours() {
    let text = report().text(Style::Coloured);
    let plain = ["32", "36", "33", "1;31"]
        .iter()
        .fold(text.clone(), |text, code| {
            text.replace(&format!("\u{1b}[{code}m"), "")
        });
    assert_ne!(plain, text);
    assert_eq!(plain.replace("\u{1b}[0m", ""), report().text(Style::Plain));
}

#[test]
fn json_report_matches_snapshot() {
    insta::assert_snapshot!(report().json().unwrap());
}

#[test]
fn findings_are_counted_by_severity() {
    let report = report();
    for (level, count) in [
        (Level::Ok, 2),
        (Level::Unknown, 1),
        (Level::Warning, 1),
        (Level::Problem, 1),
    ] {
        assert_eq!(report.count(level), count, "{level:?}");
    }
}

#[test]
fn unreadable_config_is_distinguished_from_missing_config() {
    let cli = ["vip-elector", "doctor", "--vip-manager-config=/v.yml"];
    let cli = cli::parse(cli.map(Into::into)).unwrap();
    for (kind, expected) in [
        (ErrorKind::PermissionDenied, true),
        (ErrorKind::NotFound, false),
    ] {
        let sources = Sources {
            environment: &|_| None,
            read: &|_| Err(io::Error::from(kind)),
            list: &|_| Ok(Vec::new()),
            interface_exists: &|_| true,
            networks: &[],
            host_name: "a",
        };
        let problems = load(&cli.flags, &sources).unwrap_err();
        assert_eq!(problems.lack_permission(), expected, "{problems}");
    }
}

#[test]
fn doctor_reports_too_low_open_file_limit() {
    let nobody = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = nobody.local_addr().unwrap();
    drop(nobody);
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("vip.yml");
    fs::write(&file, "dcs-type: consul\ntrigger-key: k\n").unwrap();
    for (limit, is_reported) in [(192, true), (193, false)] {
        let mut limited = Command::new("prlimit");
        limited
            .arg(format!("--nofile={limit}:{limit}"))
            .args([env!("CARGO_BIN_EXE_vip-elector"), "doctor", "--json"])
            .arg(format!("--vip-manager-config={}", file.display()))
            .arg(format!("--addr=http://{address}"))
            .env("RUNTIME_DIRECTORY", directory.path());
        let printed = String::from_utf8(limited.output().unwrap().stdout).unwrap();
        assert_eq!(
            printed.contains("need up to 193 open files"),
            is_reported,
            "{printed}"
        );
    }
}

#[test]
fn doctor_reports_exhausted_process_limit() {
    // The process limit does not apply to root, so the program runs as another user. That user may
    // have no access to the directory where the program was built, so run a copy.
    let directory = tempfile::tempdir().unwrap();
    fs::set_permissions(directory.path(), Permissions::from_mode(0o755)).unwrap();
    let [program, file] = ["vip-elector", "vip.yml"].map(|name| directory.path().join(name));
    fs::copy(env!("CARGO_BIN_EXE_vip-elector"), &program).unwrap();
    fs::write(&file, "dcs-type: consul\ntrigger-key: k\n").unwrap();
    let nobody = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = nobody.local_addr().unwrap().port();
    drop(nobody);
    for (host, expected) in [
        ("127.0.0.1", "health-command 'true' cannot be started"),
        ("localhost", "cannot start a thread for DNS lookups"),
    ] {
        let mut limited = Command::new("prlimit");
        limited
            .arg("--nproc=1:1")
            .arg(&program)
            .args(["doctor", "--health-command=true"])
            .arg(format!("--vip-manager-config={}", file.display()))
            .arg(format!("--addr=http://{host}:{port}"));
        if Uid::effective().is_root() {
            limited.uid(61_111);
        }
        let output = limited.output().unwrap();
        let printed = [output.stdout, output.stderr].concat();
        let printed = String::from_utf8_lossy(&printed);
        assert!(printed.contains(expected), "{}: {printed}", output.status);
    }
}

#[test]
fn doctor_suggests_follow_flag_for_patroni_config() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("pg.yml");
    fs::write(&file, "dcs-type: patroni\n").unwrap();
    let output = Command::new(env!("CARGO_BIN_EXE_vip-elector"))
        .args(["doctor", "--config"])
        .arg(file)
        .output()
        .unwrap();
    assert_eq!(output.status.code(), Some(64));
    assert!(
        String::from_utf8_lossy(&output.stderr).contains("add --follow"),
        "{output:?}"
    );
}
