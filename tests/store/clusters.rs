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
/// endpoints of one cluster; `stranger` belongs to another cluster, and is listed first.
pub(crate) fn most_endpoints_count(ours: [&str; 2], stranger: &str) {
    let sites = [
        site("web1", &ours),
        site("web2", &[stranger, ours[0], ours[1]]),
    ];
    let first = sites[0].start();
    first.says(LEADS, 1);
    until_says(&sites[1], "status", true, "web1 leads");
    let second = sites[1].start();
    second.says(DIFFER, 1);
    let said = until_says(
        &sites[1],
        "doctor",
        false,
        "each cluster would elect its own leader",
    );
    assert_names(&said, [ours[0], stranger]);
    assert_names(&second.said(), [ours[0], stranger]);
    assert!(!second.said().contains(LEADS), "{}", second.said());
    first.stop();
    second.says(LEADS, 1);
    let (_, said) = run(&sites[0], "status");
    assert!(said.contains("web2 leads"), "{said}");
}

pub(crate) fn none_counts_in_a_tie(endpoints: [&str; 2]) {
    let site = site("web1", &endpoints);
    let said = until_says(&site, "status", false, DIFFER);
    assert_names(&said, endpoints);
    let daemon = site.start();
    daemon.says("no endpoint is used", 2);
    assert!(!daemon.said().contains(LEADS), "{}", daemon.said());
}

fn assert_names(said: &str, endpoints: [&str; 2]) {
    let names = |line: &str| {
        line.contains(DIFFER) && endpoints.iter().all(|endpoint| line.contains(endpoint))
    };
    assert!(said.lines().any(names), "{said}");
}

/// Repeats a command until it has the expected exit status and prints `words`. Retries are needed
/// because a command compares only the endpoints that respond within 0.2 s, and a server on a busy
/// disk can take longer.
fn until_says(site: &Site, command: &str, succeeds: bool, words: &str) -> String {
    let look = || match run(site, command) {
        (code, said) if (code == 0) == succeeds && said.contains(words) => Ok(said),
        (code, said) => Err(format!("exit code {code}: {said}")),
    };
    until(words, Duration::from_secs(5), look).unwrap_or_else(|why| panic!("{why}"))
}

fn run(site: &Site, command: &str) -> (i32, String) {
    let output = site.output(&[command]);
    let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    (output.status.code().unwrap(), said)
}
