//! Tests of the files of `init`. `src/setup/join/tests.rs` tests what `join` installs from them.

use std::fs;
use std::path::Path;

use openssl::asn1::Asn1Time;
use openssl::hash::MessageDigest;
use openssl::pkey::PKey;
use openssl::x509::extension::SubjectKeyIdentifier;
use openssl::x509::{X509, X509VerifyResult};
use serde_json::Value;

use super::release::{FULL_SETS, Release, V0_4, V0_5, V0_7, V0_8, V0_9, V0_10};
use super::{assert_has, assert_shaped};
use crate::init::run;

/// The fields of `site.json` that differ for each new site.
const RANDOM_IN_SITE: &[&str] = &["/token", "/ca", "/host_changes/lb3"];
/// The fields of a `.join` file that differ for each new site.
const RANDOM_IN_JOIN: &[&str] = &[
    "/site/token",
    "/site/ca",
    "/site/host_changes/lb3",
    "/certificate",
    "/key",
];
/// The fields of a `.join` file that `init --update` generates again.
const RENEWED: [&str; 3] = ["/site/ca", "/certificate", "/key"];

#[test]
fn init_writes_same_files_as_previous_release() {
    for release in FULL_SETS {
        assert_init_writes_same_files(release);
    }
}

fn assert_init_writes_same_files(release: Release) {
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path();
    import(&release.path("setup/keepalived.conf"), directory);
    run(
        directory,
        "init --update ca --add-host lb3=10.77.0.14 --output later",
    )
    .unwrap();

    PKey::private_key_from_pem(&fs::read(directory.join("ca/ca-key.pem")).unwrap()).unwrap();
    for (name, random) in [
        ("ca/site.json", RANDOM_IN_SITE),
        ("lb1.join", RANDOM_IN_JOIN),
        ("arb.join", RANDOM_IN_JOIN),
        ("later/ca/site.json", RANDOM_IN_SITE),
        ("later/lb3.join", RANDOM_IN_JOIN),
    ] {
        let then = release.json(&format!("setup/{name}"));
        assert_same(&json(&directory.join(name)), then, random);
    }

    let then = release.text("setup/addresses/vip.yml");
    assert_has_settings(&directory.join("addresses/vip.yml"), &then);
}

#[test]
fn init_writes_same_files_for_several_groups() {
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path();
    import(&V0_10.path("setup/groups/keepalived.conf"), directory);
    for (name, random) in [
        ("ca/site.json", RANDOM_IN_SITE),
        ("lb1.join", RANDOM_IN_JOIN),
    ] {
        let then = V0_10.json(&format!("setup/groups/{name}"));
        assert_same(&json(&directory.join(name)), then, random);
    }
    let then = V0_10.text("setup/groups/addresses/api.yml");
    assert_has_settings(&directory.join("addresses/api.yml"), &then);
}

/// Runs the samples' first `init` in `directory`, with a copy of the keepalived config `source`.
fn import(source: &Path, directory: &Path) {
    fs::copy(source, directory.join("keepalived.conf")).unwrap();
    let machines = "--host lb1=10.77.0.11 --host lb2=10.77.0.12 --witness arb=10.77.0.13";
    run(
        directory,
        &format!("init --from keepalived.conf {machines}"),
    )
    .unwrap();
}

/// Asserts that the config file at `path` has every line of `then`, except its comments.
fn assert_has_settings(path: &Path, then: &str) {
    let now = fs::read_to_string(path).unwrap();
    for line in then.lines().filter(|line| !line.trim().starts_with('#')) {
        assert!(now.lines().any(|now| now == line), "{line}");
    }
}

#[test]
fn update_keeps_site_and_ca_of_every_release() {
    let add_group = "--ip 10.77.0.102/24 --name db --health-port 5432";
    for (release, site, flags, files) in [
        (V0_4, "ca", add_group, &["arb.join"][..]),
        (V0_5, "ca", "", &["lb3.join"]),
        (V0_7, "ca", "", &["b.join", "c.join"]),
        (V0_8, "ca", "", &["lb1.join", "arb.join"]),
        (V0_8, "later/ca", "", &["later/lb3.join"]),
        (V0_9, "ca", "", &["lb1.join", "arb.join"]),
        (V0_9, "later/ca", "", &["later/lb3.join"]),
        (V0_10, "ca", "", &["lb1.join", "arb.join"]),
        (V0_10, "later/ca", "", &["later/lb3.join"]),
        (V0_10, "groups/ca", "", &["groups/lb1.join"]),
    ] {
        let directory = tempfile::tempdir().unwrap();
        let ca = copy_ca(release, site, directory.path());
        let command = format!("init --update . {flags}");
        run(directory.path(), command.trim_end()).unwrap();

        for name in files {
            let now = json(&directory.path().join(Path::new(name).file_name().unwrap()));
            let mut then = release.json(&format!("setup/{name}"));
            // The renewed CA accepts the old certificate, and the old CA the new one.
            let renewed = certificate(&now["site"]["ca"]);
            assert!(renewed.not_before() == Asn1Time::from_unix(0).unwrap());
            assert_issued(&renewed, &certificate(&then["certificate"]));
            assert_issued(&ca, &certificate(&now["certificate"]));

            // `init --update` always sets `has_cluster`, but some samples were written by the
            // initial `init`.
            then["has_cluster"] = true.into();
            assert_same(&now, then, &RENEWED);
        }
    }
}

fn assert_issued(ca: &X509, certificate: &X509) {
    assert_eq!(ca.issued(certificate), X509VerifyResult::OK);
    assert!(certificate.verify(&ca.public_key().unwrap()).unwrap());
}

/// Copies the CA's key and the `site.json` in the sample directory `site`, and returns the CA's
/// original certificate.
fn copy_ca(release: Release, site: &str, directory: &Path) -> X509 {
    // `init --update` keeps the key, so the samples below `later/` omit it.
    let original = site.trim_start_matches("later/");
    let (mut site, key) = (
        release.json(&format!("setup/{site}/site.json")),
        release.text(&format!("setup/{original}/ca-key.pem")),
    );
    let ca = certificate(&site["ca"]);
    site["ca"] = valid_today(&ca, &key).into();
    fs::write(directory.join("site.json"), site.to_string()).unwrap();
    fs::write(directory.join("ca-key.pem"), key).unwrap();
    ca
}

/// Asserts that `now` has every field of `then`. The values at the JSON pointers `random` may
/// differ, and the site may have a newer format if the previous release reads that format.
fn assert_same(now: &Value, mut then: Value, random: &[&str]) {
    for pointer in random {
        if let Some(then) = then.pointer_mut(pointer) {
            let now = now
                .pointer(pointer)
                .unwrap_or_else(|| panic!("{pointer} is gone"));
            assert_shaped(now, then, pointer);
            assert!(!now.is_null(), "{pointer}");
            then.clone_from(now);
        }
    }
    let pointer = then.get("site").map_or("/format", |_| "/site/format");
    let format = now.pointer(pointer).and_then(Value::as_u64).unwrap();
    let then_format = then.pointer_mut(pointer).unwrap();
    let oldest = then_format.as_u64().unwrap();
    assert!((oldest..=oldest.max(3)).contains(&format));
    *then_format = format.into();
    assert_has(now, &then);
}

/// Returns a currently valid certificate with the CA's name and key, because `init` rejects the
/// sample's own outside its lifetime.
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

fn json(path: &Path) -> Value {
    serde_json::from_slice(&fs::read(path).unwrap()).unwrap()
}
