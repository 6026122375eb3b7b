//! Tests of `vip-elector import`. They run the program, and give what it prints to `check-config`.

use std::fs;
use std::path::Path;
use std::process::Command;

const PAIR: &str = include_str!("../../fuzz/corpus/keepalived/pair");
const GATEWAY: &str = include_str!("../../fuzz/corpus/keepalived/gateway");
const CHECKS: &str = include_str!("../../fuzz/corpus/keepalived/checks");
const TEMPLATE: &str = include_str!("../../fuzz/corpus/keepalived/template");

/// Runs vip-elector in `directory`, and returns its stdout on success or its stderr on failure.
/// Asserts that neither contains the test password.
pub(crate) fn run_in(directory: &Path, arguments: &[&str]) -> Result<String, String> {
    let mut command = Command::new(env!("CARGO_BIN_EXE_vip-elector"));
    let (is_ok, out, error) = output(command.env_clear().current_dir(directory).args(arguments));
    assert!(!format!("{out}{error}").contains("hunter2"), "{out}{error}");
    if is_ok { Ok(out) } else { Err(error) }
}

pub(crate) fn output(command: &mut Command) -> (bool, String, String) {
    let output = command.output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    (
        output.status.success(),
        text(output.stdout),
        text(output.stderr),
    )
}

pub(crate) fn directory_with(file: impl AsRef<[u8]>) -> tempfile::TempDir {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("k"), file).unwrap();
    directory
}

pub(crate) fn import(file: impl AsRef<[u8]>) -> Result<String, String> {
    run_in(directory_with(file).path(), &["import", "k"])
}

fn check(file: impl AsRef<[u8]>) -> Result<String, String> {
    run_in(directory_with(file).path(), &["check-config", "--config=k"])
}

pub(crate) fn accepted(file: &str) -> String {
    let text = import(file).unwrap();
    check(&text).unwrap();
    text
}

pub(crate) fn instance(lines: &str) -> String {
    format!("vrrp_instance a {{\nvirtual_ipaddress {{ 192.0.2.10 dev lo }}\n{lines}\n}}\n")
}

pub(crate) fn settings(text: &str) -> String {
    Vec::from_iter(
        text.lines()
            .filter(|line| !line.is_empty() && !line.starts_with('#')),
    )
    .join("\n")
}

#[track_caller]
pub(crate) fn has(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "no {part:?} in:\n{text}");
    }
}

#[test]
fn vrrp_instance_is_converted_to_equivalent_config() {
    let expected = r#"ip: 192.0.2.10/24
interface: lo
trigger-key: vip/vip
dcs-type: consul
vip-elector:
  manage-vip: true
  label: lo:web
  addresses: [{interface: lo, ip: 192.0.2.11/32}, {interface: lo, ip: 2001:db8::10/64}]
  routes: ["198.51.100.0/24 via 192.0.2.1"]
  priority: 120
  reclaim-after: 20s
  announce-count: 7
  announce-refresh: 30s
  on-leader: "/usr/local/bin/up; /usr/local/bin/tell all INSTANCE web MASTER 120"
  on-standby: "/usr/local/bin/tell all INSTANCE web BACKUP 120"
  on-fault: "/usr/local/bin/tell all INSTANCE web FAULT 120"
  health-interface: eth9
  health-command: "setpriv --reuid=nobody --regid=nogroup --init-groups -- /usr/local/bin/check 'a b'"
  health-interval: 2500ms
  health-timeout: 4s
  health-fall: 3
  health-rise: 5"#;
    let text = accepted(PAIR);
    assert_eq!(settings(&text), expected);
    has(
        &text,
        &[
            "scripts.conf",
            "[root] k:42: notify_master",
            "`brd 192.0.2.255` is not imported",
        ],
    );
}

#[test]
fn every_directive_is_converted_or_reported_with_line_number() {
    let file = PAIR.replace("script_user root", "script_user daemon daemon");
    let whole = import(&file).unwrap();
    let is_named = |text: &str, at: usize| text.contains(&format!("k:{}: ", at + 1));
    for (at, line) in file.lines().enumerate().skip(1) {
        let with = |new: &str| {
            let mut lines = Vec::from_iter(file.lines());
            lines[at] = new;
            import(lines.join("\n")).unwrap_or_else(|error| error)
        };
        assert!(
            is_named(&whole, at) || settings(&with("")) != settings(&whole),
            "{line}"
        );
        assert!(
            is_named(&with(&format!("{line} novel")), at),
            "a word behind {line}"
        );
        let added = with(&format!("{line}\nnovel 1"));
        assert!(is_named(&added, at + 1), "a line behind {line}:\n{added}");
    }
}

#[test]
fn imported_config_preempts_exactly_when_keepalived_would() {
    has(&accepted(&instance("state MASTER")), &["priority: 255"]);
    for (lines, preempts) in [
        ("", true),
        ("nopreempt", false),
        ("preempt_delay 9", false),
        ("preempt_delay 9\nstrict_mode", true),
        ("nopreempt\npreempt", true),
        ("nopreempt\nstate MASTER\npriority 1", true),
        ("nopreempt\npriority 255", true),
    ] {
        assert_eq!(
            accepted(&instance(lines)).contains("reclaim-after: \"0s\""),
            preempts,
            "{lines}"
        );
    }
}

#[test]
fn only_exactly_equivalent_scripts_become_built_in_checks() {
    let text = accepted(CHECKS);
    has(
        &settings(&text),
        &[
            "health-unit: haproxy",
            "health-port: 127.0.0.1:80",
            "\"bad=; killall -0 nginx || bad=name; ! test -e /run/down || bad=file; ",
            "timeout: 2s",
            "fall: 1",
            "rise: 1",
        ],
    );
    has(&text, &["keepalived_script"]);
    assert!(!settings(&text).contains("health-mode"));
}

#[test]
fn weighted_checks_are_imported_as_health_mode_prefer() {
    let file = instance("track_script { s }") + "vrrp_script s {\nscript /bin/true\nweight 2\n}";
    has(&settings(&accepted(&file)), &["health-mode: prefer"]);
}

#[test]
fn imported_hook_receives_same_arguments_as_under_keepalived() {
    let text = accepted(&instance(
        r##"notify_master "printf [%s] 'a b' $HOME | `id` * 1\.2 #!" # no"##,
    ));
    let command = text
        .lines()
        .find_map(|line| line.strip_prefix("  on-leader: "))
        .unwrap();
    let command: String = serde_json::from_str(command).unwrap();
    let (_, printed, _) = output(Command::new("/bin/sh").args(["-c", &command]));
    assert_eq!(printed, "[a b][$HOME][|][`id`][*][1.2][#!]");
    has(&text, &["runs commands without a shell"]);
}

#[test]
fn groups_are_imported_as_separate_files_if_only_some_need_root() {
    check(import(GATEWAY).unwrap()).unwrap_err();
    let directory = directory_with(GATEWAY);
    let only = |name| run_in(directory.path(), &["import", "k", "--name", name]);
    for (name, port) in [("a-b", "8547"), ("a-b-2", "8549"), ("gateway", "8550")] {
        has(&check(only(name).unwrap()).unwrap(), &[port]);
    }
    has(
        &only("gateway").unwrap(),
        &[
            "ip: 192.0.2.1/24",
            "ip: 198.51.100.1/24",
            "priority: 9",
            "GROUP gateway FAULT 0",
            "k:14: @no",
        ],
    );
    has(&only("other").unwrap_err(), &["a-b, a-b-2, gateway"]);
}

#[test]
fn all_template_placeholders_are_reported_together() {
    has(
        &import(TEMPLATE).unwrap_err(),
        &[
            "k:2: interface: `{{ nic }}`",
            "%PRIORITY%",
            "{% if more %}",
            "<my name>",
            "THE_ADDRESS",
            "${SECOND}",
        ],
    );
}

#[test]
fn keepalived_config_is_recognised_in_any_encoding() {
    let wide = format!("\u{feff}{PAIR}")
        .encode_utf16()
        .flat_map(u16::to_le_bytes)
        .collect();
    let expected = settings(&import(PAIR).unwrap());
    for file in [
        PAIR.replace('\n', "\r\n").into(),
        PAIR.replace(" {", "\n{").into(),
        [b"! \xbc\xe0: \"{\n", PAIR.as_bytes()].concat(),
        wide,
    ] {
        assert_eq!(settings(&import(&file).unwrap()), expected);
        has(&check(&file).unwrap_err(), &["vip-elector import"]);
    }
}

#[test]
fn import_never_prints_passwords() {
    for lines in [
        "auth_pass a{'hunter2",
        "auth_pass=hunter2",
        "auth_pas hunter2",
        "authentication {\nhunter2\n}",
        "$P=hunter2\nauth_pass $P",
        "virtual_routes { auth_pass hunter2 }",
    ] {
        accepted(&instance(lines));
    }
    for lines in [
        "auth_pass \"hunter2",
        "notify \"mysql -phunter2\"",
        "notify \"get http://a:hunter2@localhost\"",
    ] {
        has(&import(instance(lines)).unwrap_err(), &["k:3: "]);
    }
}

#[test]
fn includes_are_read_in_order_relative_to_including_file() {
    let directory = directory_with(instance("include d/*.conf\ninclude none/*"));
    fs::create_dir(directory.path().join("d")).unwrap();
    for (name, text) in [
        ("1.conf", "priority 1"),
        ("2.conf", "include last"),
        ("last", "priority 2"),
        (".old.conf", "}"),
    ] {
        fs::write(directory.path().join("d").join(name), text).unwrap();
    }
    has(
        &run_in(directory.path(), &["import", "k"]).unwrap(),
        &[
            "priority: 2",
            "d/1.conf:1: priority: not imported",
            "k:4: include: no file",
        ],
    );
}

#[test]
fn malformed_oversized_or_recursive_keepalived_config_is_rejected() {
    for (file, why) in [
        ("", "no `vrrp_instance`"),
        ("vrrp_instance a {\n", "k:1: this `{` is never closed"),
        ("\n}", "k:2: this `}`"),
        ("vrrp_instance a { }", "needs a VIP"),
        (&instance("").repeat(2), "twice"),
        (&instance("").replace(".10", ".10/33"), "k:1: vrrp_instance"),
        (
            &instance(r#"notify "sh -c \"a b\"""#),
            "k:3: notify: the command has an unclosed quote, or a backslash",
        ),
        ("include k", "contains itself"),
        ("$A=x $A\n$A", "contains itself"),
        (&"a {\n".repeat(100), "too deeply"),
        (&"#\n".repeat(600_000), "too large"),
        ("include missing", "cannot read missing"),
        ("include pipe", "not a regular file"),
        ("include /dev/zero", "not a regular file"),
        (&format!("include {}x", "*/".repeat(30)), "too many files"),
    ] {
        let directory = directory_with(file);
        nix::unistd::mkfifo(
            &directory.path().join("pipe"),
            nix::sys::stat::Mode::S_IRWXU,
        )
        .unwrap();
        for link in ["a", "b"] {
            std::os::unix::fs::symlink(".", directory.path().join(link)).unwrap();
        }
        has(
            &run_in(directory.path(), &["import", "k"]).unwrap_err(),
            &[why],
        );
    }
}

#[test]
fn keepalived_import_output_starts_with_a_list_of_behaviour_changes() {
    let weighted = instance("track_interface { eth9 weight 2 }\nadvert_int 1");
    let mut tags = Vec::new();
    for file in [PAIR, &weighted] {
        let text = accepted(file);
        let (first, _) = text.split_once("\n\n").unwrap();
        tags.extend(
            first
                .lines()
                .skip(1)
                .map(|line| line.split(' ').nth(1).unwrap().to_owned()),
        );
    }
    assert_eq!(
        tags.concat(),
        "[lost][lost][stop][script][timing][root][hooks][weight]"
    );
    for tag in tags {
        has(
            include_str!("../../docs/keepalived.md"),
            &[&format!("| `{tag}` |")],
        );
    }
    assert!(accepted(&instance("state BACKUP\nadvert_int 1")).starts_with("# For etcd"));
}

const SITE: &str = "--host a=192.0.2.11 --host b=192.0.2.12 --witness w=192.0.2.13";

#[test]
fn init_evaluates_keepalived_config_separately_for_each_host() {
    let addresses = |lines| instance(&format!("virtual_ipaddress {{\n{lines}\n}}"));
    let directory = directory_with(instance("@a priority 7\n@^a priority 9\n@c nopreempt"));
    let init = |flags| crate::init::run(directory.path(), &format!("init {SITE} {flags}"));
    let groups = |path: &str| {
        let file: serde_json::Value =
            serde_json::from_slice(&fs::read(directory.path().join(path)).unwrap()).unwrap();
        file["machine"]["groups"].to_string()
    };
    has(&init("--from k").unwrap(), &["no --host is named c"]);
    has(&groups("a.join"), &["\"priority\",7"]);
    has(&groups("b.join"), &["\"priority\",9"]);

    fs::write(
        directory.path().join("a"),
        addresses("192.0.2.1 dev eth1\n192.0.2.2 dev eth1"),
    )
    .unwrap();
    fs::write(
        directory.path().join("b"),
        addresses("192.0.2.2 dev ens4\n192.0.2.1 dev ens4"),
    )
    .unwrap();
    init("--from a --from b --output own").unwrap();
    has(&groups("own/b.join"), &["ens4"]);
    has(
        &init("--from a --from k --output other").unwrap_err(),
        &["differ"],
    );
}

#[test]
fn setup_from_keepalived_config_prints_only_the_important_differences() {
    let directory = directory_with(instance(
        "advert_int 1\ntrack_file { f }\ntrack_interface { eth9 }\nnotify_master /bin/true",
    ));
    let run = |line| crate::init::run(directory.path(), line).unwrap();
    let printed = [
        run("init --from k --host a=127.0.0.1"),
        run("join a.join --output root"),
    ];
    has(&printed[0], &["no health check"]);
    for printed in printed {
        has(&printed, &["[lost] k:4: track_file", "without a sandbox"]);
        assert!(!printed.contains("advert_int"), "{printed}");
    }
}

#[test]
fn import_and_init_say_that_they_copy_commands_with_their_arguments() {
    for (lines, has_command) in [("notify_master \"/bin/true word\"", true), ("", false)] {
        let directory = directory_with(instance(lines));
        for line in ["import k", "init --from k --host one=192.0.2.11"] {
            let mut command = Command::new(env!("CARGO_BIN_EXE_vip-elector"));
            let (is_ok, out, error) = output(command.current_dir(&directory).args(line.split(' ')));
            let printed = out + &error;
            assert!(is_ok, "{printed}");
            let has_note = printed.contains("copied with their arguments");
            assert_eq!(has_note, has_command, "{printed}");
        }
    }
}
