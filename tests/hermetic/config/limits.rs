//! Tests of the limits on the size of files and on the list of errors.

use std::fs::{self, File};

use super::{Host, MINIMAL};
use crate::import::{directory_with, has, import, instance, run_in};

const LIMIT: usize = 4 << 20;

#[test]
fn file_at_size_limit_is_read_and_larger_one_is_refused() {
    let mut text = format!("{MINIMAL}#");
    text += &"x".repeat(LIMIT - text.len());
    let check = |text: &str| run_in(directory_with(text).path(), &["check-config", "--config=k"]);
    check(&text).unwrap();
    let refusal = check(&(text + "x")).unwrap_err();
    has(&refusal, &["cannot be read: it is larger than 4 MiB"]);
}

#[test]
fn config_token_and_certificate_files_larger_than_4_mib_are_rejected() {
    let directory = directory_with(MINIMAL);
    let large = File::create(directory.path().join("large")).unwrap();
    large.set_len(LIMIT as u64 + 1).unwrap();
    let shared = format!("{MINIMAL}vip-elector: {{machine-file: large}}\n");
    fs::write(directory.path().join("shared"), shared).unwrap();
    for flag in [
        "--config=shared",
        "--token-file=large",
        "--http-auth-file=large",
        "--ca-file=large",
        "--client-cert=large",
        "--client-key=large",
    ] {
        let refusal = run_in(directory.path(), &["check-config", "--config=k", flag]).unwrap_err();
        has(&refusal, &["cannot be read: it is larger than 4 MiB"]);
    }
}

#[test]
fn error_list_is_capped_at_30() {
    let refusal = |count| {
        let options = String::from_iter((0..count).map(|number| format!("  o{number}: 1\n")));
        let file = format!("{MINIMAL}vip-elector:\n{options}");
        run_in(directory_with(file).path(), &["check-config", "--config=k"]).unwrap_err()
    };
    assert_eq!(refusal(30).lines().count(), 30);
    let capped = refusal(100);
    assert_eq!(capped.lines().count(), 31);
    has(&capped, &["o29 ", "and 70 more"]);
    let refusal = import(instance(&"${X}\n".repeat(100))).unwrap_err();
    has(&refusal, &["and 70 more"]);
}

#[test]
fn huge_key_or_value_gives_short_message() {
    let huge = "x".repeat(100_000);
    for text in [
        format!("vip-elector:\n  ? {huge}\n  : 1\n"),
        format!("ip: 192.168.0.9\ninterface: bond0:{huge}\n"),
    ] {
        let refusal = Host::minimal(&text).argument("--manage-vip").refusal();
        assert!(refusal.len() < 4000, "{} bytes", refusal.len());
    }
}
