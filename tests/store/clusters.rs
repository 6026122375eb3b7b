//! Tests, shared by Consul and etcd, of a daemon whose endpoints belong to different clusters.

use std::time::Duration;

use vip_lab::time::until;

use crate::daemon::Site;

const LEADS: &str = "LOCK ACQUIRED";

/// The log text that reports endpoints of different clusters.
pub(crate) const DIFFER: &str = "belongs to another cluster";

/// Returns a host that is configured with these endpoints.
pub(crate) fn site(value: &str, endpoints: &[&str]) -> Site {
    let endpoints = format!("dcs-endpoints: [{}]\n", endpoints.join(", "));
    let site = Site::new("service/web/leader", value).more(&endpoints);
    site.flag("--peer-watch=off")
}

/// Asserts that the daemon uses the cluster of the majority of its endpoints. `ours` are two
/// endpoints of one cluster; `outsider` belongs to another cluster, and is listed first.
pub(crate) fn most_endpoints_count(ours: [&str; 2], outsider: &str) {
    let sites = [
        site("web1", &ours),
        site("web2", &[outsider, ours[0], ours[1]]),
    ];
    let first = sites[0].start();
    first.wait_for_log(LEADS, 1);
    until_output(&sites[1], "status", true, "web1 leads");
    let second = sites[1].start();
    second.wait_for_log(DIFFER, 1);
    let printed = until_output(
        &sites[1],
        "doctor",
        false,
        "each cluster would elect its own leader",
    );
    assert_names(&printed, [ours[0], outsider]);
    assert_names(&second.log_text(), [ours[0], outsider]);
    assert!(!second.log_text().contains(LEADS), "{}", second.log_text());
    first.stop();
    second.wait_for_log(LEADS, 1);
    let (_, printed) = run(&sites[0], "status");
    assert!(printed.contains("web2 leads"), "{printed}");
}

pub(crate) fn none_counts_in_a_tie(endpoints: [&str; 2]) {
    let site = site("web1", &endpoints);
    let printed = until_output(&site, "status", false, DIFFER);
    assert_names(&printed, endpoints);
    let daemon = site.start();
    daemon.wait_for_log("no endpoint is used", 2);
    assert!(!daemon.log_text().contains(LEADS), "{}", daemon.log_text());
}

fn assert_names(printed: &str, endpoints: [&str; 2]) {
    let names = |line: &str| {
        line.contains(DIFFER) && endpoints.iter().all(|endpoint| line.contains(endpoint))
    };
    assert!(printed.lines().any(names), "{printed}");
}

/// Repeats a command until it has the expected exit status and prints `words`. Retries are needed
/// because a command compares only the endpoints that respond within 0.2 s, and a server on a busy
/// disk can take longer.
fn until_output(site: &Site, command: &str, succeeds: bool, words: &str) -> String {
    let look = || match run(site, command) {
        (code, printed) if (code == 0) == succeeds && printed.contains(words) => Ok(printed),
        (code, printed) => Err(format!("exit code {code}: {printed}")),
    };
    until(words, Duration::from_secs(5), look).unwrap_or_else(|why| panic!("{why}"))
}

fn run(site: &Site, command: &str) -> (i32, String) {
    let output = site.output(&[command]);
    let printed = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    (output.status.code().unwrap(), printed)
}
