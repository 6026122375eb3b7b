//! Tests `vip-elector init`, and the files that `join` installs from its output.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use openssl::asn1::Asn1Time;
use openssl::hash::MessageDigest;
use openssl::pkey::PKey;
use openssl::stack::Stack;
use openssl::x509::store::X509StoreBuilder;
use openssl::x509::verify::X509VerifyParam;
use openssl::x509::{X509, X509StoreContext};
use serde_json::{Value, json};

const THREE: &str =
    "init --ip 192.0.2.10/24 --host lb1=192.0.2.11 --host lb2=192.0.2.12 --witness arb=192.0.2.13";

/// Returns what the command has printed, or why it has failed.
pub(crate) fn run(directory: &Path, line: &str) -> Result<String, String> {
    let mut command = Command::new(env!("CARGO_BIN_EXE_vip-elector"));
    let output = command
        .current_dir(directory)
        .args(line.split(' '))
        .output()
        .map_err(|error| error.to_string())?;
    match output.status.success() {
        true => Ok(String::from_utf8_lossy(&output.stdout).into()),
        false => Err(String::from_utf8_lossy(&output.stderr).into()),
    }
}

#[test]
fn each_machine_gets_private_join_file_with_only_its_key() {
    let directory = tempfile::tempdir().unwrap();
    insta::assert_snapshot!(run(directory.path(), THREE).unwrap());
    let paths = ["lb1.join", "lb2.join", "arb.join", "ca/ca-key.pem"]
        .map(|name| directory.path().join(name));
    let read = || {
        paths
            .each_ref()
            .map(|path| fs::read_to_string(path).unwrap())
    };
    let texts = read();
    for (path, text) in paths.iter().zip(&texts) {
        assert_eq!(
            fs::metadata(path).unwrap().permissions().mode() & 0o777,
            0o600
        );
        assert_eq!(text.matches("BEGIN PRIVATE KEY").count(), 1);
        let of_the_key = &text.split_once("BEGIN PRIVATE KEY").unwrap().1[80..120];
        assert_eq!(
            texts
                .iter()
                .filter(|other| other.contains(of_the_key))
                .count(),
            1
        );
    }
    assert!(
        run(directory.path(), THREE)
            .unwrap_err()
            .contains("never overwrites files")
    );
    assert_eq!(read(), texts);
}

#[test]
fn shared_vip_config_is_written_once_and_never_overwritten() {
    let directory = tempfile::tempdir().unwrap();
    let read = |path| fs::read_to_string(directory.path().join(path));
    let alone = "init --ip 127.0.0.9/8 --host one=127.0.0.1";
    let printed = run(
        directory.path(),
        &format!("{alone} --health-port 127.0.0.9:80"),
    )
    .unwrap();
    assert!(printed.starts_with("warning: health-port"), "{printed}");
    let shared = read("addresses/vip.yml").unwrap();
    insta::assert_snapshot!(shared);
    run(
        directory.path(),
        "join one.join --output root --interface lo",
    )
    .unwrap();
    assert_eq!(read("root/etc/vip-elector/vip.yml").unwrap(), shared);
    let local = read("root/etc/vip-elector/local/vip.yml").unwrap();
    assert!(local.contains("\ninterface: lo\n"), "{local}");

    let update = "init --update ca --output new --name api --ip 127.0.0.8/8";
    run(directory.path(), update).unwrap();
    assert!(read("new/addresses/api.yml").unwrap().contains("8549"));
    assert!(read("new/addresses/vip.yml").is_err());

    fs::remove_dir_all(directory.path().join("ca")).unwrap();
    fs::remove_file(directory.path().join("one.join")).unwrap();
    assert!(
        run(directory.path(), alone)
            .unwrap()
            .contains("already exists and was kept")
    );
    assert_eq!(read("addresses/vip.yml").unwrap(), shared);
}

#[test]
fn init_update_without_changes_explains_how_to_renew_certificates_or_replace_a_machine() {
    let directory = tempfile::tempdir().unwrap();
    run(directory.path(), THREE).unwrap();
    let printed = run(directory.path(), "init --update ca --output new").unwrap();
    for words in [
        "To renew",
        "only that machine's file",
        "your addresses directory",
    ] {
        assert!(printed.contains(words), "{printed}");
    }
}

#[test]
fn invalid_init_reports_all_errors_and_writes_nothing() {
    let directory = tempfile::tempdir().unwrap();
    run(directory.path(), THREE).unwrap();
    let lines = [
        "",
        " --ip 192.0.2.11/24 --host a=192.0.2.11 --host b=192.0.2.12",
        " --ip 192.0.2.10 --host ../a=192.0.2.11 --host b=b.example --host c=192.0.2.11 --witness d=2001:db8::1 --health-port http",
        " --update ca --ip 192.0.2.20/24 --host lb3=192.0.2.14",
        " --update ca --ip 192.0.2.10/24 --name again",
        " --update ca --health-unit nginx",
        " --ip 192.0.2.10/24 --host a=192.0.2.11 --host b=192.0.2,12 --witness c=192.0.2.13",
        " --update ca --add-host LB1=192.0.2.14 --add-host lb2=192.0.2.15 --add-host lb4=192.0.2.12 --add-host lb5=192.0.2.10 --remove-host arb",
        " --update ca --remove-ip 192.0.2.10 --remove-ip vip --change-ip 192.0.2.10=x --change-ip 192.0.2.10=192.0.2.20",
        " --update ca --change-ip 192.0.2.10=192.0.2.11",
        " --update ca --remove-ip 192.0.2.10 --ip 192.0.2.10/24 --name again",
    ];
    let printed = lines.map(|flags| {
        format!(
            "init{flags}\n{}",
            run(directory.path(), &format!("init --output new{flags}")).unwrap_err()
        )
    });
    insta::assert_snapshot!(printed.join("\n"));
    assert!(!directory.path().join("new").exists());
}

#[test]
fn comma_separated_vip_list_is_rejected() {
    let directory = tempfile::tempdir().unwrap();
    run(
        directory.path(),
        &format!("{THREE} --ip 192.0.2.20/24 --ip 192.0.2.21/24"),
    )
    .unwrap();
    for flag in [
        "--remove-ip 192.0.2.20/24,192.0.2.21/24",
        "--remove-ip 192.0.2.20/24=192.0.2.30/24",
        "--change-ip 192.0.2.20/24,192.0.2.21/24=192.0.2.30",
        "--change-ip 192.0.2.20=192.0.2.30/24,192.0.2.21=192.0.2.31/24",
        "--name api --ip 192.0.2.30/24,192.0.2.31/24",
    ] {
        let printed = run(
            directory.path(),
            &format!("init --update ca --output new {flag}"),
        );
        assert!(printed.expect_err(flag).contains("nothing was changed"));
    }
}

#[test]
fn groups_keep_their_ports_across_updates() {
    let directory = tempfile::tempdir().unwrap();
    run(directory.path(), &format!("{THREE} --output 0")).unwrap();
    let updates = [
        "--name api --ip 192.0.2.20/24 --ip 192.0.2.21/24 --ip 192.0.2.22/24",
        "--remove-ip 192.0.2.10 --remove-ip 192.0.2.21 --change-ip 192.0.2.22=192.0.2.23",
        "--name web --ip 192.0.2.30/24",
        "--ip 192.0.2.10/24",
    ];
    for (last, flags) in updates.iter().enumerate() {
        let line = format!("init --update {last}/ca --output {} {flags}", last + 1);
        run(directory.path(), &line).unwrap();
    }
    let file: Value =
        serde_json::from_slice(&fs::read(directory.path().join("4/lb1.join")).unwrap()).unwrap();
    let groups = file["machine"]["groups"].as_array().unwrap();
    let ports = Value::from_iter(
        groups
            .iter()
            .map(|group| json!([group["name"], group["port"]])),
    );
    assert_eq!(ports, json!([["api", 8549], ["web", 8550], ["vip", 8547]]));
    assert_eq!(
        groups[0]["options"][0],
        json!(["addresses", ["192.0.2.23/24"]])
    );
    // Pin the file format, which later versions must be able to read.
    assert_eq!(file["site"]["format"], 3);
    assert_eq!(
        file["site"]["changes"],
        json!([
            {"group": "vip", "hosts": ["lb1", "lb2"], "kind": "remove_group", "addresses": ["192.0.2.10"], "port": 8547},
            {"group": "api", "hosts": ["lb1", "lb2"], "kind": "remove", "address": "192.0.2.21"},
            {"group": "api", "hosts": ["lb1", "lb2"], "kind": "replace", "old": "192.0.2.22/24", "new": "192.0.2.23"},
        ])
    );
}

/// Also pins format 1 of the `.join` file, which later versions must be able to read.
#[test]
fn join_command_installs_config_from_version_1_of_the_join_file_format() {
    let directory = tempfile::tempdir().unwrap();
    run(
        directory.path(),
        "init --ip 192.0.2.10/24 --host one=127.0.0.1",
    )
    .unwrap();
    let path = directory.path().join("one.join");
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
    run(directory.path(), "join one.join --output root").unwrap();
    insta::assert_snapshot!(
        fs::read_to_string(directory.path().join("root/etc/vip-elector/vip.yml")).unwrap()
    );

    fs::write(&path, format!("{{\"machine\": {}}}", made["key"])).unwrap();
    let printed = run(directory.path(), "join one.join --output root").unwrap_err();
    assert!(
        printed.contains("copy the file again") && !printed.contains("PRIVATE"),
        "{printed}"
    );
}

#[test]
fn update_converts_site_from_format_1_to_format_3() {
    let directory = tempfile::tempdir().unwrap();
    let file = |name| read_json(&directory.path().join(name));
    run(directory.path(), THREE).unwrap();
    let created = file("ca/site.json");
    assert_eq!(created["format"], 3);
    let mut old = created.clone();
    old["format"] = json!(1);
    std::fs::write(directory.path().join("ca/site.json"), old.to_string()).unwrap();
    run(
        directory.path(),
        "init --update ca --output more --add-host lb3=192.0.2.14",
    )
    .unwrap();
    assert_eq!(file("more/lb3.join")["site"]["format"], 3);
    assert_eq!(file("more/ca/site.json")["format"], 3);
    for key in ["format", "machines"] {
        assert_eq!(file("more/lb1.join")["site"][key], created[key]);
    }
    run(
        directory.path(),
        "init --update more/ca --output api --name api --ip 192.0.2.20/24",
    )
    .unwrap();
    assert_eq!(
        file("api/lb3.join")["machine"]["groups"],
        file("api/lb2.join")["machine"]["groups"]
    );
    run(
        directory.path(),
        "init --update more/ca --output less --remove-host lb3",
    )
    .unwrap();
    let mut less = file("less/ca/site.json");
    let changes = less
        .as_object_mut()
        .unwrap()
        .remove("host_changes")
        .unwrap();
    assert_eq!(less, created);
    let added = &file("more/ca/site.json")["host_changes"]["lb3"];
    assert!(changes["lb3"].as_u64().unwrap() > added.as_u64().unwrap());
}

#[test]
fn init_command_defaults_to_2s_lock_delay_and_later_updates_keep_existing_timings() {
    let patient = json!([
        ["lock-delay", "2s"],
        ["peer-interval", "150ms"],
        ["liveness-ttl", "4s"]
    ]);
    let chosen = json!([["lock-delay", "5s"]]);
    for (flag, is_released, expected, printed) in [
        ("", false, patient, "gets lock-delay: 2s"),
        (" --lock-delay 5s", false, chosen, "gets lock-delay: 5s"),
        ("", true, json!([]), "has no lock-delay setting"),
    ] {
        let directory = tempfile::tempdir().unwrap();
        assert!(run(directory.path(), &format!("{THREE} --lock-delay=")).is_err());
        run(directory.path(), &format!("{THREE}{flag}")).unwrap();
        if is_released {
            let path = directory.path().join("ca/site.json");
            let mut site = read_json(&path);
            for machine in site["machines"].as_array_mut().unwrap() {
                machine["groups"][0]["options"] = json!([]);
            }
            fs::write(path, site.to_string()).unwrap();
        }
        let update =
            "init --update ca --output api --name api --ip 192.0.2.20/24 --add-host lb3=192.0.2.14";
        assert!(run(directory.path(), &format!("{update} --lock-delay 1s")).is_err());
        assert!(run(directory.path(), update).unwrap().contains(printed));
        for machine in ["lb1", "lb2", "lb3", "arb"] {
            let file = read_json(&directory.path().join(format!("api/{machine}.join")));
            for group in [0, 1] {
                assert_eq!(
                    file["machine"]["groups"][group]["options"], expected,
                    "{machine}"
                );
            }
        }
    }
}

#[test]
fn generated_certificates_are_valid_on_a_host_whose_clock_was_reset_to_1970() {
    let directory = tempfile::tempdir().unwrap();
    run(directory.path(), THREE).unwrap();
    let file = read_json(&directory.path().join("lb1.join"));
    let certificate = |pem: &Value| X509::from_pem(pem.as_str().unwrap().as_bytes()).unwrap();
    let (mut store, mut clock) = (
        X509StoreBuilder::new().unwrap(),
        X509VerifyParam::new().unwrap(),
    );
    clock.set_time(1);
    store.set_param(&clock).unwrap();
    store.add_cert(certificate(&file["site"]["ca"])).unwrap();
    let is_valid = X509StoreContext::new().unwrap().init(
        &store.build(),
        &certificate(&file["certificate"]),
        &Stack::new().unwrap(),
        |context| context.verify_cert(),
    );
    assert!(is_valid.unwrap());
}

#[test]
fn invalid_or_oversized_join_file_is_rejected_with_short_error() {
    let directory = tempfile::tempdir().unwrap();
    run(directory.path(), THREE).unwrap();
    let good = read_json(&directory.path().join("lb1.join"));
    let key =
        PKey::private_key_from_pem(&fs::read(directory.path().join("ca/ca-key.pem")).unwrap())
            .unwrap();
    let mut expired = X509::builder().unwrap();
    expired.set_pubkey(&key).unwrap();
    expired
        .set_not_before(&Asn1Time::from_unix(0).unwrap())
        .unwrap();
    expired
        .set_not_after(&Asn1Time::from_unix(1).unwrap())
        .unwrap();
    expired.sign(&key, MessageDigest::sha256()).unwrap();
    let expired = String::from_utf8(expired.build().to_pem().unwrap()).unwrap();
    for (place, value, words) in [
        (
            "/site/machines",
            json!(vec![&good["machine"]; 3000]),
            "at most 7",
        ),
        (
            "/machine/groups",
            json!(vec![&good["machine"]["groups"][0]; 3000]),
            "at most 255",
        ),
        ("/key", json!(" ".repeat(4 << 20)), "larger than 4 MiB"),
        ("/machine/name", json!("lb9"), "its site does not list"),
        ("/site/ca", json!(expired), "clock"),
        ("/site/ca", good["certificate"].clone(), "a different CA"),
    ] {
        let mut bad = good.clone();
        *bad.pointer_mut(place).unwrap() = value;
        fs::write(directory.path().join("bad.join"), bad.to_string()).unwrap();
        let printed = run(directory.path(), "join bad.join --output root").unwrap_err();
        assert!(
            printed.contains(words) && printed.lines().count() <= 2,
            "{printed}"
        );
    }
}

fn read_json(path: &Path) -> Value {
    serde_json::from_slice(&fs::read(path).unwrap()).unwrap()
}
