//! Starts the members and their followers for a test.

use std::fs;
use std::thread::sleep;
use std::time::{Duration, Instant};

use vip_lab::cluster::{Cluster, Host, LOCAL_URL, Program, Store, VIP};

use super::stand_in::{Patroni, Settings};
use super::{HOSTS, Test, Tried, until_only};
use crate::DAEMON;

/// What a test begins with. All three hosts run the store.
#[derive(Clone, Copy)]
pub(super) struct Site {
    pub(super) members: usize,
    pub(super) store: Store,
    pub(super) is_proxied: bool,
    /// What the followers ask their Patroni for; `None` if they read the key.
    pub(super) path: Option<&'static str>,
    pub(super) patroni: Settings,
}

impl Site {
    pub(super) fn run(self, cluster: &mut Cluster, test: Test) -> Tried {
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
        // The others learn of the holder from its heartbeats, and the runtime directory is written once a second.
        sleep(Duration::from_millis(1500));
        test(cluster, &mut patroni)?;
        assert_eq!(
            cluster.breach(start..Instant::now())?,
            Duration::ZERO,
            "two hosts have answered"
        );
        Ok(())
    }

    /// Writes a host's files, and returns its follower.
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
        // As Debian writes it.
        let others = cluster
            .others(host.name())
            .map(|it| format!("{} {}\n", it.address(), it.name()));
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
