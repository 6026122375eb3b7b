//! Test fixture that starts the mock Patroni members and a `vip-elector follow` daemon for each.

use std::fs;
use std::thread::sleep;
use std::time::{Duration, Instant};

use vip_lab::cluster::{Cluster, Host, LOCAL_URL, Program, Store, VIP};

use super::stand_in::{Patroni, Settings};
use super::{HOSTS, Test, TestResult, until_only};
use crate::DAEMON;

/// The initial setup of a test. All three hosts run the store, whatever the number of Patroni
/// members.
#[derive(Clone, Copy)]
pub(super) struct Site {
    pub(super) members: usize,
    pub(super) store: Store,
    pub(super) is_proxied: bool,
    /// The path that the daemons poll on Patroni's REST API, or `None` if they read the leader key
    /// from the store.
    pub(super) path: Option<&'static str>,
    pub(super) patroni: Settings,
}

impl Site {
    pub(super) fn run(self, cluster: &mut Cluster, test: Test) -> TestResult {
        let start = Instant::now();
        let mut patroni = Patroni::new(
            cluster.host("web2")?.store_client(),
            cluster.key(),
            self.patroni,
        )?;
        for name in &HOSTS[..self.members] {
            patroni.start(cluster.host(name)?)?;
        }
        patroni.choose("web1")?;
        for name in &HOSTS[..self.members] {
            cluster.install_daemon(name, self.follower(cluster, cluster.host(name)?)?)?;
            cluster.start_daemon(name)?;
        }
        until_only(
            cluster,
            if self.path == Some("/replica") {
                "web2"
            } else {
                "web1"
            },
        )?;
        // Give the other hosts time to receive the VIP holder's heartbeats, and the daemons time to
        // save their state, which they do once a second.
        sleep(Duration::from_millis(1500));
        test(cluster, &mut patroni)?;
        assert_eq!(
            cluster.breach(start..Instant::now())?,
            Duration::ZERO,
            "two hosts have answered"
        );
        Ok(())
    }

    /// Writes the configuration files that `host` needs, and returns the command of its `follow`
    /// daemon.
    fn follower(self, cluster: &Cluster, host: &Host) -> std::io::Result<Program> {
        let Some(path) = self.path else {
            let follower = Program::follower(DAEMON.as_ref());
            return Ok(if self.is_proxied {
                follower.proxied()
            } else {
                follower
            });
        };
        let file = format!(
            "ip: {VIP}\nnetmask: 24\ninterface: eth0\ndcs-type: patroni\ntrigger-key: {path}\nvip-elector:\n  health-url: {LOCAL_URL}\n"
        );
        fs::write(host.directory().join("follow.yml"), file)?;
        // Map the host's own name to 127.0.1.1, as Debian's `/etc/hosts` does.
        let others = cluster
            .others(host.name())
            .map(|other| format!("{} {}\n", other.address(), other.name()));
        let names = format!(
            "127.0.0.1 localhost\n127.0.1.1 {}\n{}",
            host.name(),
            String::from_iter(others)
        );
        fs::write(host.directory().join("hosts"), names)?;
        let script = r#"mount --bind {directory}/hosts /etc/hosts && exec "$0" follow --config={directory}/follow.yml"#;
        Ok(Program::new("unshare").args(["--mount", "sh", "-c", script, DAEMON]))
    }
}
