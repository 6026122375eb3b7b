//! A real etcd for the tests, and ways to ask it without our client.

use std::path::Path;
use std::process::{Command, Output};
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::Duration;

use nix::sys::signal::Signal;
use tempfile::TempDir;
use vip_lab::parts::Part;
use vip_lab::process::{Log, Process};
use vip_lab::time::until;
use vip_store::access::{Access, Endpoint};
use vip_store::admin::Admin;
use vip_store::etcd::{Client, EtcdConnection, Transport};

use crate::daemon::Site;
use crate::store::Server;
use crate::{GENEROUS, KEY};

/// The certificates of `tests/pki/make.sh`.
pub(crate) const PKI: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/pki");

/// A cluster of one member; killed when dropped.
pub(crate) struct Member {
    process: Process,
    pub(crate) url: String,
    /// What etcdctl needs to reach it.
    pub(crate) environment: Vec<(&'static str, String)>,
    _directory: TempDir,
}

impl Member {
    pub(crate) fn start(part: Part, flags: &[&str]) -> Self {
        Self::with(part, "http", flags, Vec::new())
    }

    /// Starts one that speaks TLS, and wants a client certificate.
    pub(crate) fn with_tls(part: Part, flags: &[&str]) -> Self {
        let file = |name| format!("{PKI}/{name}.pem");
        let own = [
            "--client-cert-auth".to_owned(),
            format!("--trusted-ca-file={}", file("ca")),
            format!("--cert-file={}", file("server")),
            format!("--key-file={}", file("key")),
        ];
        let flags = Vec::from_iter(own.iter().map(String::as_str).chain(flags.iter().copied()));
        let environment = vec![
            ("ETCDCTL_CACERT", file("ca")),
            ("ETCDCTL_CERT", file("client")),
            ("ETCDCTL_KEY", file("key")),
        ];
        Self::with(part, "https", &flags, environment)
    }

    fn with(
        part: Part,
        scheme: &str,
        flags: &[&str],
        mut environment: Vec<(&'static str, String)>,
    ) -> Self {
        static NEXT: AtomicU16 = AtomicU16::new(23_000);
        let port = NEXT.fetch_add(2, Ordering::Relaxed);
        let url = format!("{scheme}://127.0.0.1:{port}");
        let peer = format!("http://127.0.0.1:{}", port + 1);
        let directory = tempfile::tempdir().unwrap();
        let mut command = Command::new(part.path().unwrap());
        command
            .env_clear()
            .args(flags)
            .arg("--data-dir")
            .arg(directory.path().join("data"));
        // A member that is alone need not wait a second for its own election.
        command.args([
            "--heartbeat-interval=20",
            "--election-timeout=200",
            "--bcrypt-cost=4",
        ]);
        command.args([
            "--listen-client-urls",
            &url,
            "--advertise-client-urls",
            &url,
        ]);
        command.args([
            "--listen-peer-urls",
            &peer,
            "--initial-advertise-peer-urls",
            &peer,
        ]);
        command.arg(format!("--initial-cluster=default={peer}"));
        let log = Log::default();
        let process = Process::start(command, &log, Path::new("/dev/null")).unwrap();
        let ready = log.wait_for("ready to serve client requests", 0, GENEROUS);
        assert!(ready.is_ok(), "{}", log.tail(20));
        environment.push(("ETCDCTL_ENDPOINTS", url.clone()));
        Self {
            process,
            url,
            environment,
            _directory: directory,
        }
    }

    pub(crate) fn client(&self) -> Client {
        let access = Access::plain(vec![Endpoint::Http(self.url.parse().unwrap())]);
        Client::new(Transport::prepare(&access).unwrap(), None)
    }

    /// Returns a host of the group [`KEY`], whose file names this member.
    pub(crate) fn site(&self, value: &str) -> Site {
        self.site_of(KEY, value)
    }

    pub(crate) fn site_of(&self, key: &str, value: &str) -> Site {
        let file = format!("dcs-endpoints:\n  - {}\n", self.url);
        Site::new(key, value).more(&file).flag("--peer-watch=off")
    }

    pub(crate) fn try_ctl(&self, arguments: &[&str]) -> Output {
        let mut command = Command::new(Part::Etcdctl.path().unwrap());
        command.env_clear().envs(self.environment.iter().cloned());
        command
            .arg("--command-timeout=30s")
            .args(arguments)
            .output()
            .unwrap()
    }

    /// Runs etcdctl, and returns what it has printed.
    pub(crate) fn ctl(&self, arguments: &[&str]) -> String {
        let output = self.try_ctl(arguments);
        assert!(output.status.success(), "{arguments:?}: {output:?}");
        String::from_utf8_lossy(&output.stdout).trim().to_owned()
    }

    pub(crate) fn value(&self, key: &str) -> String {
        self.ctl(&["get", "--print-value-only", key])
    }

    /// Waits until the trigger key names this host.
    pub(crate) fn names(&self, leader: &str) {
        let is_named = || {
            Some(self.value(KEY))
                .filter(|it| it == leader)
                .ok_or_else(String::new)
        };
        until(&format!("{leader} in the key"), GENEROUS, is_named).unwrap();
    }

    /// Writes a key as a program does that elects by it. Returns the id of its lease.
    pub(crate) fn hold(&self, key: &str, value: &str, ttl: Duration) -> String {
        let granted = self.ctl(&["lease", "grant", &ttl.as_secs().to_string()]);
        let lease = granted.split(' ').nth(1).unwrap();
        self.ctl(&["put", "--lease", lease, key, value]);
        lease.to_owned()
    }

    pub(crate) fn signal(&self, signal: Signal) {
        self.process.signal(signal).unwrap();
    }
}

/// etcd 3.4 or 3.5, as the tests of every store need it.
pub(crate) struct Version<const MINOR: u8>(Member);

impl<const MINOR: u8> Server for Version<MINOR> {
    type Connection = EtcdConnection;

    const NAME: &'static str = if MINOR == 4 {
        "v3_4::store"
    } else {
        "v3_5::store"
    };
    const HAS_LOCK_APART: bool = true;

    fn start() -> Self {
        Self(Member::start(
            if MINOR == 4 {
                Part::Etcd34
            } else {
                Part::Etcd35
            },
            &[],
        ))
    }

    fn connect(&self) -> EtcdConnection {
        EtcdConnection::new(self.0.client())
    }

    fn admin(&self) -> impl Admin {
        self.0.client()
    }

    fn put(&self, key: &str, value: &str) {
        self.0.ctl(&["put", key, value]);
    }

    fn delete(&self, key: &str) {
        self.0.ctl(&["del", key]);
    }

    fn sessions(&self) -> usize {
        self.0.ctl(&["lease", "list"]).lines().skip(1).count()
    }
}
