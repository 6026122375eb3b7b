//! Compatibility tests with `.join` files written by released versions. They skip the checks of the
//! machine and its clock.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, TcpListener};
use std::{fs, thread};

use base64::prelude::{BASE64_STANDARD, Engine};
use openssl::pkey::PKey;
use openssl::ssl::{SslAcceptor, SslMethod};
use openssl::x509::X509;
use serde_json::Value;

use super::*;
use crate::setup::certificates::KeyPair;
use crate::setup::change::Change;

const SAMPLES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/released/597231f5/setup");
const SAMPLES_OF_0_7: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/released/6908982d");
const SAMPLES_OF_0_9: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/released/3cdee8f6");
const SAMPLES_OF_0_10: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/released/0.10.0");

fn released(machine: &str) -> JoinFile {
    read(format!("{SAMPLES}/{machine}.join").as_ref()).unwrap()
}

#[test]
fn join_file_from_old_release_installs_same_files() {
    for machine in ["lb1", "arb"] {
        let join = released(machine);
        let mut groups = join.machine.groups.clone();
        if let Some(db) = groups.get_mut(1) {
            // Fill in the interface that the skipped network check would have selected.
            assert_eq!(db.interface.replace("eth0".to_owned()), None);
        }
        let root = tempfile::tempdir().unwrap();
        write_below(root.path(), &join, &groups).unwrap();
        assert_installed(root.path(), &Path::new(SAMPLES).join(machine));
        let begins_a_cluster = root.path().join("run/vip-elector-etcd.env").exists();
        assert_eq!(begins_a_cluster, machine == "lb1");
    }
}

#[test]
fn join_installs_same_files_as_version_0_5_did_whether_or_not_host_runs_etcd() {
    let samples = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released/280bdfea/setup");
    for machine in ["lb1", "lb3"] {
        let join: JoinFile = read(&samples.join(format!("{machine}.join"))).unwrap();
        let groups = join.machine.groups.clone();
        let root = tempfile::tempdir().unwrap();
        write_below(root.path(), &join, &groups).unwrap();
        assert_installed(root.path(), &samples.join(machine));
        let runs_a_member = root.path().join(&files::SETTINGS[1..]).exists();
        assert_eq!(runs_a_member, machine == "lb1");
    }
}

#[test]
fn join_file_from_older_release_keeps_its_history_of_vip_changes() {
    let samples = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released/0.6.0");
    let (join, then) = (
        read(&samples.join("lb1.join")).unwrap(),
        samples.join("lb1"),
    );
    let mut groups = join.machine.groups.clone();
    groups[0].interface = Some("eth0".to_owned());
    let root = tempfile::tempdir().unwrap();
    write_below(root.path(), &join, &groups).unwrap();
    assert_installed(root.path(), &then);
    let recorded: Vec<Change> = system::read_json(&then.join(&files::CHANGES[1..])).unwrap();
    assert_eq!(recorded, join.site.changes);
}

#[test]
fn join_file_from_0_7_installs_shared_config_and_machine_file() {
    let samples = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released/0.7.0");
    let join: JoinFile = read(&samples.join("a.join")).unwrap();
    let root = tempfile::tempdir().unwrap();
    write_below(root.path(), &join, &join.machine.groups).unwrap();
    assert_installed(root.path(), &samples.join("a"));
}

#[test]
fn join_file_from_older_release_installs_the_expected_config_files() {
    let samples = Path::new(SAMPLES_OF_0_7).join("setup");
    for machine in ["b", "c"] {
        let join: JoinFile = read(&samples.join(format!("{machine}.join"))).unwrap();
        let root = tempfile::tempdir().unwrap();
        write_below(root.path(), &join, &join.machine.groups).unwrap();
        assert_installed(root.path(), &samples.join(machine));
        let has_local_file = root.path().join(&files::local("vip")[1..]).exists();
        assert_eq!(has_local_file, machine == "b");
    }
}

#[test]
fn join_installs_same_files_as_versions_0_8_to_0_10_did_for_every_kind_of_host() {
    for release in ["d600da71", "3cdee8f6", "0.10.0"] {
        let samples =
            Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/released/{release}/setup"));
        for file in ["lb1.join", "arb.join", "later/lb3.join"] {
            let join: JoinFile = read(&samples.join(file)).unwrap();
            let root = tempfile::tempdir().unwrap();
            write_below(root.path(), &join, &join.machine.groups).unwrap();
            assert_installed(root.path(), &samples.join(&join.machine.name));
        }
    }
}

#[test]
fn join_installs_same_files_as_version_0_10_did_for_several_groups() {
    let samples = Path::new(SAMPLES_OF_0_10).join("setup/groups");
    let join: JoinFile = read(&samples.join("lb1.join")).unwrap();
    let root = tempfile::tempdir().unwrap();
    write_below(root.path(), &join, &join.machine.groups).unwrap();
    assert_installed(root.path(), &samples.join("lb1"));
}

#[tokio::test]
async fn join_records_removed_vips_in_etcd_exactly_as_earlier_releases_did() {
    for samples in [SAMPLES_OF_0_7, SAMPLES_OF_0_9, SAMPLES_OF_0_10] {
        assert_same_tombstones(Path::new(samples)).await;
    }
}

async fn assert_same_tombstones(samples: &Path) {
    for (file, is_back) in [
        ("etcd-join-removed.json", false),
        ("etcd-join-lifted.json", true),
    ] {
        let mut join: JoinFile = read(&samples.join("setup/b-later.join")).unwrap();
        // Without the group `api`, this equals the previous `.join` file, which had the same
        // changes.
        join.machine
            .groups
            .retain(|group| is_back || group.name != "api");
        let server = serve_one_request(&mut join);
        let etcd = Etcd::new(&join).unwrap();
        tombstones::write(&join, &etcd, 0).await.unwrap();
        let mut now = BTreeMap::new();
        collect_puts(&server.join().unwrap(), &mut now);

        let sample: Vec<Value> = system::read_json(&samples.join(file)).unwrap();
        let text = |field: &Value| field.as_str().unwrap().to_owned();
        let all = sample
            .iter()
            .map(|entry| (text(&entry["key"]), text(&entry["value"])));
        // Ignore the keys in the sample that were written by a leader rather than by `join`.
        let of_leader = ["held", r#"{"value":""}"#];
        let then = all.filter(|(_, value)| !of_leader.contains(&value.as_str()));
        assert_eq!(now, BTreeMap::from_iter(then), "{file}");
    }
}

/// Points the site's etcd endpoints at a mock server on localhost. The returned thread serves one
/// request and yields its body.
fn serve_one_request(join: &mut JoinFile) -> thread::JoinHandle<Value> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let address = listener.local_addr().unwrap();
    join.site.etcd_port = address.port();
    for machine in &mut join.site.machines {
        machine.address = address.ip();
    }
    let ca = KeyPair::new_ca("site").unwrap();
    join.site.ca = ca.to_pem().unwrap().0;
    let (certificate, key) = ca.issue("a", address.ip(), 1).unwrap().to_pem().unwrap();
    let mut tls = SslAcceptor::mozilla_intermediate_v5(SslMethod::tls()).unwrap();
    let certificate = X509::from_pem(certificate.as_bytes()).unwrap();
    tls.set_certificate(&certificate).unwrap();
    let key = PKey::private_key_from_pem(key.as_bytes()).unwrap();
    tls.set_private_key(&key).unwrap();
    thread::spawn(move || {
        let stream = tls.build().accept(listener.accept().unwrap().0).unwrap();
        let mut stream = BufReader::new(stream);
        let head = stream.by_ref().lines().map(Result::unwrap);
        let head = Vec::from_iter(head.take_while(|line| !line.is_empty()));
        let length = head
            .iter()
            .find_map(|line| line.strip_prefix("content-length: "));
        let mut body = vec![0; length.unwrap().parse().unwrap()];
        stream.read_exact(&mut body).unwrap();
        let response = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}";
        stream.get_mut().write_all(response).unwrap();
        serde_json::from_slice(&body).unwrap()
    })
}

/// Collects the keys and values of all puts in an etcd transaction, including nested and failure
/// branches.
fn collect_puts(transaction: &Value, puts: &mut BTreeMap<String, String>) {
    let text = |field: &Value| {
        String::from_utf8(BASE64_STANDARD.decode(field.as_str().unwrap()).unwrap()).unwrap()
    };
    let branches = ["success", "failure"].map(|branch| transaction[branch].as_array());
    for operation in branches.into_iter().flatten().flatten() {
        if let Some(put) = operation.get("request_put") {
            puts.insert(text(&put["key"]), text(&put["value"]));
        }
        collect_puts(&operation["request_txn"], puts);
    }
}

#[test]
fn join_recognises_installation_from_old_release() {
    let installed = |path: &str| fs::read_to_string(format!("{SAMPLES}/lb1{path}")).unwrap();
    let (mut join, settings) = (released("lb1"), installed(files::SETTINGS));
    for line in files::identity(&join).lines() {
        assert!(settings.lines().any(|setting| setting == line), "{line}");
    }
    let text = installed(&files::configuration("vip"));
    assert!(text.contains(files::CA));
    join.site.machines[1].address = [10, 77, 0, 22].into();
    assert_eq!(
        files::with_endpoints(&join, &text),
        Some(text.replace("10.77.0.12", "10.77.0.22"))
    );
}

/// Asserts that every file under `then` also exists under `now`, and still has all of its
/// non-comment lines.
fn assert_installed(now: &Path, then: &Path) {
    if then.is_dir() {
        for entry in fs::read_dir(then).unwrap() {
            let name = entry.unwrap().file_name();
            assert_installed(&now.join(&name), &then.join(&name));
        }
        return;
    }
    let [written, sample] = [now, then].map(|path| system::read(path).unwrap());
    for line in sample
        .lines()
        .filter(|line| !line.is_empty() && !line.starts_with('#'))
        // This setting was changed on purpose, because etcd's `warn` level floods the journal.
        .filter(|line| *line != "ETCD_LOG_LEVEL=warn")
    {
        assert!(
            written.lines().any(|written| written == line),
            "{}: {line}",
            then.display()
        );
    }
}
