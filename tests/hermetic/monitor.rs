//! Tests that `status --check` always gives a monitoring system a valid result, whatever goes
//! wrong.

use std::process::Command;
use std::time::{Duration, Instant};

fn is_unknown(words: &[&str], why: &str) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_vip-elector"));
    let output = command
        .env_clear()
        .args(["status", "--check"])
        .args(words)
        .output()
        .unwrap();
    let printed = String::from_utf8(output.stdout).unwrap();
    assert!(
        printed.starts_with("UNKNOWN: ") && printed.contains(why),
        "{printed}"
    );
    assert_eq!(
        (printed.lines().count(), output.status.code()),
        (1, Some(3)),
        "{printed}"
    );
}

#[test]
fn status_check_failure_prints_one_line_and_exits_3() {
    is_unknown(&["--json"], "--json");
    is_unknown(&["--no-such-flag"], "--no-such-flag");
    is_unknown(&["--config=/no/such.yml"], "/no/such.yml");
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let store = format!("--dcs-endpoints=http://{}", silent.local_addr().unwrap());
    let follower = [
        "--follow",
        "--ip=192.0.2.1",
        "--netmask=24",
        "--interface=lo",
        "--trigger-key=/pg/leader",
    ];
    is_unknown(&[&follower[..], &[&store, "stranger"]].concat(), "stranger");
}

#[test]
fn status_check_times_out_as_unknown_if_config_read_hangs() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("vip.yml");
    nix::unistd::mkfifo(&file, nix::sys::stat::Mode::S_IRWXU).unwrap();
    let began = Instant::now();
    is_unknown(
        &["--config", file.to_str().unwrap()],
        "timed out after 4.5s",
    );
    // Allow more than the 4.5 s limit, because a busy machine can take seconds to start the
    // program.
    assert!(began.elapsed() < Duration::from_secs(10));
}
