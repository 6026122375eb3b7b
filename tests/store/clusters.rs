//! What a daemon does on every store if its endpoints belong to different clusters.

use crate::daemon::Site;

const LEADS: &str = "LOCK ACQUIRED";

/// What the log says of such endpoints.
pub(crate) const DIFFER: &str = "belongs to another cluster";

/// Returns a host whose file names these endpoints.
pub(crate) fn site(value: &str, endpoints: &[&str]) -> Site {
    let endpoints = format!("dcs-endpoints: [{}]\n", endpoints.join(", "));
    let site = Site::new("service/web/leader", value).more(&endpoints);
    site.flag("--peer-watch=off")
}

/// `ours` are two endpoints of one cluster. The other one is named first.
pub(crate) fn most_endpoints_count(ours: [&str; 2], stranger: &str) {
    let sites = [
        site("web1", &ours),
        site("web2", &[stranger, ours[0], ours[1]]),
    ];
    let first = sites[0].start();
    first.says(LEADS, 1);
    let (code, said) = run(&sites[1], "status");
    assert!(code == 0 && said.contains("web1 leads"), "{said}");
    let second = sites[1].start();
    second.says(DIFFER, 1);
    let (code, said) = run(&sites[1], "doctor");
    assert!(code != 0 && said.contains("one cluster only"), "{said}");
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
    let (code, said) = run(&site, "status");
    assert_ne!(code, 0);
    assert_names(&said, endpoints);
    let daemon = site.start();
    daemon.says("none of them is used", 2);
    assert!(!daemon.said().contains(LEADS), "{}", daemon.said());
}

fn assert_names(said: &str, endpoints: [&str; 2]) {
    let names = |line: &str| line.contains(DIFFER) && endpoints.iter().all(|it| line.contains(it));
    assert!(said.lines().any(names), "{said}");
}

fn run(site: &Site, command: &str) -> (i32, String) {
    let output = site.output(&[command]);
    let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    (output.status.code().unwrap(), said)
}
