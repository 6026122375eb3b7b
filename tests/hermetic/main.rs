//! Tests that need no Consul, no special kernel feature and no network.
#![expect(
    clippy::unwrap_used,
    reason = "in a test, what must be there is unwrapped"
)]

use std::process::{Command, Output};

mod architecture;
mod ci;
mod cli;
mod config;
mod crash;
mod docs;
mod doctor;
mod driver;
mod health;
mod hooks;
mod hostile;
mod import;
mod import_checks;
mod import_entries;
mod init;
mod lines;
mod monitor;
mod operate;
mod peers;
mod released;
mod serialized_names;
mod status;
mod supply_chain;
mod systemd;
mod together;
mod vip_task;
mod workspace;

/// Runs a test again in a separate process, with `variable` set.
fn once_more(test: &str, variable: &str) -> Output {
    Command::new(std::env::current_exe().unwrap())
        .args(["--exact", test, "--nocapture"])
        .env(variable, "1")
        .output()
        .unwrap()
}
