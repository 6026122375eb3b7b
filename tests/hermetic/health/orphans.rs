//! Tests that processes orphaned by health commands are reaped. The test reruns itself as a child
//! subreaper, which inherits orphans like PID 1 of a container.

use std::fs;
use std::time::{Duration, Instant};

use nix::sys::prctl;
use vip_core::election::health::Health;
use vip_elector::process::orphans;

use super::server::Server;
use super::{GENEROUS, Host, command};

/// Set in the process that inherits the orphans.
const CHILD: &str = "VIP_ELECTOR_TEST_INHERITS";

#[test]
fn orphans_are_reaped_without_losing_command_exit_status() {
    if std::env::var_os(CHILD).is_some() {
        return inherit();
    }
    let name = "health::orphans::orphans_are_reaped_without_losing_command_exit_status";
    let output = crate::once_more(name, CHILD);
    let printed = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{printed}");
}

fn inherit() {
    prctl::set_child_subreaper(true).unwrap();
    orphans::collect().unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    runtime.block_on(async {
        let consul = Server::consul();
        let mut probe = command("sleep .01 & true");
        probe.interval = Duration::from_millis(10);
        probe.fall = 1;
        let mut host = Host::start(Some(probe), None, &consul);
        host.is_good().await;
        tokio::time::sleep(Duration::from_secs(2)).await;
        assert!(!host.health.has_changed().unwrap(), "{:?}", host.health);
        assert_eq!(*host.health.borrow(), Health::Good);
        host.running.abort();
    });
    // Dropping the runtime also cancels the task that waits for the currently running command.
    drop(runtime);
    let started = Instant::now();
    while ended() > 0 {
        assert!(started.elapsed() < GENEROUS, "{} are left", ended());
        std::thread::sleep(Duration::from_millis(50));
    }
}

/// Returns the number of zombie children of this process.
fn ended() -> usize {
    let ours = std::process::id().to_string();
    let processes = fs::read_dir("/proc").unwrap().flatten();
    let stats = processes.filter_map(|entry| fs::read_to_string(entry.path().join("stat")).ok());
    let ended = stats.filter(|stat| {
        // In `/proc/PID/stat`, the fields after the process name are the state and the parent's
        // PID.
        let mut words = stat.rsplit(')').next().unwrap().split_whitespace();
        words.next() == Some("Z") && words.next() == Some(&ours)
    });
    ended.count()
}
