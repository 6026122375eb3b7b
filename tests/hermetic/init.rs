//! Tests of `init`, and of the files that `join` makes of its result.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

const THREE: &str =
    "init --ip 192.0.2.10/24 --host lb1=192.0.2.11 --host lb2=192.0.2.12 --witness arb=192.0.2.13";

/// Returns what the command has printed, or why it has failed.
pub(crate) fn run(folder: &Path, line: &str) -> Result<String, String> {
    let mut command = Command::new(env!("CARGO_BIN_EXE_vip-elector"));
    let output = command
        .current_dir(folder)
        .args(line.split(' '))
        .output()
        .map_err(|it| it.to_string())?;
    match output.status.success() {
        true => Ok(String::from_utf8_lossy(&output.stdout).into()),
        false => Err(String::from_utf8_lossy(&output.stderr).into()),
    }
}

#[test]
fn each_machine_gets_a_private_file_with_only_its_own_key() {
    let folder = tempfile::tempdir().unwrap();
    insta::assert_snapshot!(run(folder.path(), THREE).unwrap());
    let paths =
        ["lb1.join", "lb2.join", "arb.join", "ca/ca-key.pem"].map(|it| folder.path().join(it));
    let read = || paths.each_ref().map(|it| fs::read_to_string(it).unwrap());
    let texts = read();
    for (path, text) in paths.iter().zip(&texts) {
        assert_eq!(
            fs::metadata(path).unwrap().permissions().mode() & 0o777,
            0o600
        );
        assert_eq!(text.matches("BEGIN PRIVATE KEY").count(), 1);
        let of_the_key = &text.split_once("BEGIN PRIVATE KEY").unwrap().1[80..120];
        assert_eq!(texts.iter().filter(|it| it.contains(of_the_key)).count(), 1);
    }
    assert!(
        run(folder.path(), THREE)
            .unwrap_err()
            .contains("overwrites nothing")
    );
    assert_eq!(read(), texts);
}

#[test]
fn all_problems_are_named_and_nothing_is_written() {
    let folder = tempfile::tempdir().unwrap();
    run(folder.path(), THREE).unwrap();
    let lines = [
        "",
        " --ip 192.0.2.11/24 --host a=192.0.2.11 --host b=192.0.2.12",
        " --ip 192.0.2.10 --host ../a=192.0.2.11 --host b=b.example --host c=192.0.2.11 --witness d=2001:db8::1 --health-port http",
        " --update ca --ip 192.0.2.20/24 --host lb3=192.0.2.14",
        " --update ca --ip 192.0.2.10/24 --name again",
        " --update ca --health-unit nginx",
    ];
    let said = lines.map(|it| {
        format!(
            "init{it}\n{}",
            run(folder.path(), &format!("init --output new{it}")).unwrap_err()
        )
    });
    insta::assert_snapshot!(said.join("\n"));
    assert!(!folder.path().join("new").exists());
}

/// Also pins the format of the file, which later versions have to read.
#[test]
fn a_file_of_the_first_format_gives_a_configuration() {
    let folder = tempfile::tempdir().unwrap();
    run(
        folder.path(),
        "init --ip 192.0.2.10/24 --host one=127.0.0.1",
    )
    .unwrap();
    let path = folder.path().join("one.join");
    let made: serde_json::Value = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
    let machine = serde_json::json!({"name": "no", "address": "127.0.0.1", "is_witness": false, "groups": [{
        "name": "vip", "ip": "192.0.2.10/24", "interface": "lo", "runs_as_root": false,
        "options": [["health-command", "! test -e \"a: #b\u{2028}\""]],
    }]});
    let file = serde_json::json!({
        "machine": machine, "certificate": made["certificate"], "key": made["key"],
        "site": {"format": 1, "token": "t", "etcd_port": 8579, "machines": [machine], "ca": made["site"]["ca"]},
    });
    fs::write(&path, file.to_string()).unwrap();
    run(folder.path(), "join one.join --output root").unwrap();
    insta::assert_snapshot!(
        fs::read_to_string(folder.path().join("root/etc/vip-elector/vip.yml")).unwrap()
    );

    fs::write(&path, format!("{{\"machine\": {}}}", made["key"])).unwrap();
    let said = run(folder.path(), "join one.join --output root").unwrap_err();
    assert!(
        said.contains("copy it again") && !said.contains("PRIVATE"),
        "{said}"
    );
}
