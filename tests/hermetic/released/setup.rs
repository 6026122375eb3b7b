//! Tests of what `init` wrote, and of the configuration that `join` installed. `src/setup/join/tests.rs` reads the `.join` files.

use std::fs;
use std::path::Path;

use openssl::asn1::Asn1Time;
use openssl::hash::MessageDigest;
use openssl::pkey::PKey;
use openssl::x509::extension::SubjectKeyIdentifier;
use openssl::x509::{X509, X509VerifyResult};
use serde_json::Value;

use super::assert_has;
use super::release::{Release, V0_4, V0_5, V0_7};
use crate::config::Host;
use crate::init::run;

const MACHINES: &str = "--host lb1=10.77.0.11 --host lb2=10.77.0.12 --witness arb=10.77.0.13";

#[test]
fn init_writes_the_same_files() {
    for release in V0_4.onwards() {
        let folder = tempfile::tempdir().unwrap();
        let folder = folder.path();
        fs::copy(
            release.path("setup/keepalived.conf"),
            folder.join("keepalived.conf"),
        )
        .unwrap();
        run(folder, &format!("init --from keepalived.conf {MACHINES}")).unwrap();
        PKey::private_key_from_pem(&fs::read(folder.join("ca/ca-key.pem")).unwrap()).unwrap();
        for (name, random) in [
            ("ca/site.json", &["/token", "/ca"][..]),
            (
                "lb1.join",
                &["/site/token", "/site/ca", "/certificate", "/key"],
            ),
        ] {
            // 0.4 let the leader decide about preemption, where keepalived lets the standby.
            let then = release.json(&format!("setup/{name}")).to_string().replace(
                r#"["preempt",true],["preempt-delay","#,
                r#"["reclaim-after","#,
            );
            assert_same(
                &without_times(&folder.join(name)),
                then.parse().unwrap(),
                random,
            );
        }
    }
}

#[test]
fn the_folder_ca_makes_new_files_for_the_same_site() {
    for release in V0_4.onwards() {
        let folder = tempfile::tempdir().unwrap();
        let folder = folder.path();
        let ca = copy_ca(release, folder);
        run(
            folder,
            "init --update . --ip 10.77.0.102/24 --name db --health-port 5432",
        )
        .unwrap();

        let (now, then) = (
            json(&folder.join("arb.join")),
            release.json("setup/arb.join"),
        );
        assert_same(&now, then, &["/site/ca", "/certificate", "/key"]);
        // The CA is made again, and still accepts the old files.
        let renewed = certificate(&now["site"]["ca"]);
        let old = certificate(&release.json("setup/arb.join")["certificate"]);
        assert!(renewed.not_before() == Asn1Time::from_unix(0).unwrap());
        assert_eq!(renewed.issued(&old), X509VerifyResult::OK);
        assert!(old.verify(&renewed.public_key().unwrap()).unwrap());
        let issued = certificate(&now["certificate"]);
        assert_eq!(ca.issued(&issued), X509VerifyResult::OK);
        assert!(issued.verify(&ca.public_key().unwrap()).unwrap());
    }
}

#[test]
fn the_daemon_takes_what_join_installed() {
    for release in V0_4.onwards() {
        for (machine, name, addresses) in [("lb1", "vip", 2), ("arb", "vip", 2), ("arb", "db", 1)] {
            let installed = |path: &str| release.text(&format!("setup/{machine}{path}"));
            let text = installed(&format!("/etc/vip-elector/{name}.yml"));
            let mut host = Host::with_file(text.replace("eth0", "bond0"));
            for file in ["ca", "cert", "key"] {
                let path = format!("/etc/vip-elector/etcd/{file}.pem");
                host = host.file(&path, installed(&path));
            }
            let config = host.good();
            let group = &config.groups[0];
            assert_eq!(group.name(), format!("vip/{name}"));
            assert_eq!(
                (&*group.trigger_value, group.vips.len()),
                (machine, addresses)
            );
            assert_eq!(
                config.describe().contains("witness: true"),
                machine == "arb"
            );
        }
    }
}

#[test]
fn init_writes_the_same_import_and_the_same_further_host() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    fs::copy(
        V0_5.path("setup/keepalived.conf"),
        folder.join("keepalived.conf"),
    )
    .unwrap();
    let assert_file = |output: &str, name: &str, random: &[&str]| {
        assert_same(
            &without_times(&folder.join(output).join(name)),
            V0_5.json(&format!("setup/{name}")),
            random,
        );
    };
    let random = ["/site/token", "/site/ca", "/certificate", "/key"];
    run(folder, &format!("init --from keepalived.conf {MACHINES}")).unwrap();
    assert_file(".", "lb1.join", &random);
    run(
        folder,
        "init --update ca --add-host lb3=10.77.0.14 --output later",
    )
    .unwrap();
    assert_file("later", "lb3.join", &random);
    assert_file("later", "ca/site.json", &["/token", "/ca"]);
}

#[test]
fn the_folder_ca_keeps_its_further_host() {
    let folder = tempfile::tempdir().unwrap();
    copy_ca(V0_5, folder.path());
    run(folder.path(), "init --update .").unwrap();
    let (now, then) = (
        json(&folder.path().join("lb3.join")),
        V0_5.json("setup/lb3.join"),
    );
    assert_same(&now, then, &["/site/ca", "/certificate", "/key"]);
}

#[test]
fn the_daemon_takes_an_import_on_a_member_and_on_a_further_host() {
    for (machine, file) in [("lb1", "setup/lb1.join"), ("lb3", "setup/lb3.join")] {
        let (join, text) = (V0_5.json(file), V0_5.text(&format!("setup/{machine}.yml")));
        let mut host = Host::with_file(text.replace("eth0", "bond0"));
        for (name, pem) in [
            ("ca", &join["site"]["ca"]),
            ("cert", &join["certificate"]),
            ("key", &join["key"]),
        ] {
            host = host.file(
                &format!("/etc/vip-elector/etcd/{name}.pem"),
                pem.as_str().unwrap(),
            );
        }
        let config = host.good();
        assert_eq!(config.groups[0].trigger_value, machine);
        assert!(config.describe().contains("reclaim-after: 5s"));
    }
}

#[test]
fn init_writes_the_same_site_with_shared_files() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    for name in ["a.conf", "b.conf"] {
        fs::copy(V0_7.path(&format!("setup/{name}")), folder.join(name)).unwrap();
    }
    let machines = "--host a=10.77.0.11 --host b=10.77.0.12 --witness c=10.77.0.13";
    let line = format!("init --from a.conf --from b.conf --health-unit web {machines}");
    run(folder, &line).unwrap();
    let then = V0_7.json("setup/ca/site.json");
    assert_same(
        &json(&folder.join("ca/site.json")),
        then,
        &["/token", "/ca"],
    );
    let now = fs::read_to_string(folder.join("addresses/vip.yml")).unwrap();
    let then = V0_7.text("setup/addresses/vip.yml");
    for line in then.lines().filter(|line| !line.trim().starts_with('#')) {
        assert!(now.lines().any(|now| now == line), "{line}");
    }
}

#[test]
fn the_folder_ca_keeps_its_shared_files() {
    let folder = tempfile::tempdir().unwrap();
    copy_ca(V0_7, folder.path());
    run(folder.path(), "init --update .").unwrap();
    for name in ["b.join", "c.join"] {
        let mut then = V0_7.json(&format!("setup/{name}"));
        // The sample is from the first `init`.
        then["has_cluster"] = true.into();
        let now = json(&folder.path().join(name));
        assert_same(&now, then, &["/site/ca", "/certificate", "/key"]);
    }
}

/// Copies the files of a release's folder `ca`, and returns its certificate.
fn copy_ca(release: Release, folder: &Path) -> X509 {
    let (mut site, key) = (
        release.json("setup/ca/site.json"),
        release.text("setup/ca/ca-key.pem"),
    );
    let ca = certificate(&site["ca"]);
    site["ca"] = valid_today(&ca, &key).into();
    fs::write(folder.join("site.json"), site.to_string()).unwrap();
    fs::write(folder.join("ca-key.pem"), key).unwrap();
    ca
}

/// Compares two files, except for the texts that each run draws anew.
fn assert_same(now: &Value, mut then: Value, random: &[&str]) {
    for place in random {
        let text = now.pointer(place).and_then(Value::as_str);
        *then.pointer_mut(place).unwrap() =
            text.unwrap_or_else(|| panic!("{place} is gone")).into();
    }
    assert_has(now, &then);
}

/// Returns a certificate with the name and the key of this CA. `init` would refuse the sample's own outside its lifetime.
fn valid_today(ca: &X509, key: &str) -> String {
    let key = PKey::private_key_from_pem(key.as_bytes()).unwrap();
    let mut builder = X509::builder().unwrap();
    builder.set_version(ca.version()).unwrap();
    builder.set_serial_number(ca.serial_number()).unwrap();
    builder.set_subject_name(ca.subject_name()).unwrap();
    builder.set_issuer_name(ca.issuer_name()).unwrap();
    builder.set_pubkey(&ca.public_key().unwrap()).unwrap();
    builder
        .set_not_before(&Asn1Time::from_unix(86_400).unwrap())
        .unwrap();
    builder
        .set_not_after(&Asn1Time::days_from_now(1).unwrap())
        .unwrap();
    let identifier = SubjectKeyIdentifier::new().build(&builder.x509v3_context(None, None));
    builder.append_extension(identifier.unwrap()).unwrap();
    builder.sign(&key, MessageDigest::sha256()).unwrap();
    String::from_utf8(builder.build().to_pem().unwrap()).unwrap()
}

fn certificate(pem: &Value) -> X509 {
    X509::from_pem(pem.as_str().unwrap().as_bytes()).unwrap()
}

/// Reads a file of a new site, less the times that the releases did not choose. An older site gets none.
fn without_times(path: &Path) -> Value {
    let times = r#"["lock-delay","2s"],["peer-interval","150ms"],["liveness-ttl","4s"]"#;
    let text = json(path).to_string();
    assert!(text.contains(times), "{text}");
    let text = text.replace(&format!(",{times}"), "").replace(times, "");
    text.parse().unwrap()
}

fn json(path: &Path) -> Value {
    serde_json::from_slice(&fs::read(path).unwrap()).unwrap()
}
