//! Runs a real etcd for the tests, and inspects it independently of the client under test.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Command, Output, Stdio};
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
use vip_store::renewal::Renewal;

use crate::daemon::Site;
use crate::store::Server;
use crate::{GENEROUS, KEY, run};

/// The certificates of `tests/pki/make.sh`.
pub(crate) const PKI: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/pki");

/// An etcd process, usually a single-member cluster; killed when dropped.
pub(crate) struct Member {
    process: Process,
    pub(crate) url: String,
    /// The environment variables that etcdctl needs to connect to this member.
    pub(crate) environment: Vec<(&'static str, String)>,
    log: Log,
    part: Part,
    flags: Vec<String>,
    /// The etcd flags that set this member's name, peer URL and initial cluster.
    identity: Vec<String>,
    directory: TempDir,
}

impl Member {
    pub(crate) fn start(part: Part, flags: &[&str]) -> Self {
        Self::with(part, "http", flags, Vec::new())
    }

    /// Starts a member that uses TLS, and requires a client certificate.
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
        environment: Vec<(&'static str, String)>,
    ) -> Self {
        let peer = free_url("http", 1);
        let identity = vec![
            format!("--initial-advertise-peer-urls={peer}"),
            format!("--initial-cluster=default={peer}"),
        ];
        // Shorten the raft timeouts, so that a single member does not wait a second to elect
        // itself.
        let flags = [
            flags,
            &["--heartbeat-interval=20", "--election-timeout=200"],
        ]
        .concat();
        let mut member = Self::launch(part, free_url(scheme, 1), &peer, identity, &flags);
        member.environment.extend(environment);
        member.wait_until_ready();
        member
    }

    /// Starts a member without waiting until it is ready.
    pub(crate) fn launch(
        part: Part,
        url: String,
        peer: &str,
        identity: Vec<String>,
        more: &[&str],
    ) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let mut flags = vec![
            "--bcrypt-cost=4".to_owned(),
            format!("--data-dir={}/data", directory.path().display()),
            format!("--listen-client-urls={url}"),
            format!("--advertise-client-urls={url}"),
            format!("--listen-peer-urls={peer}"),
        ];
        flags.extend_from_slice(&identity);
        flags.extend(more.iter().copied().map(str::to_owned));
        let (process, log) = spawn(part, &flags);
        Self {
            process,
            environment: vec![("ETCDCTL_ENDPOINTS", url.clone())],
            url,
            log,
            part,
            flags,
            identity,
            directory,
        }
    }

    pub(crate) fn wait_until_ready(&self) {
        let ready = self
            .log
            .wait_for("ready to serve client requests", 0, GENEROUS);
        assert!(ready.is_ok(), "{}", self.log.tail(20));
    }

    pub(crate) fn restart(&mut self) {
        self.signal(Signal::SIGKILL);
        self.process.wait(GENEROUS).unwrap();
        (self.process, self.log) = spawn(self.part, &self.flags);
        self.wait_until_ready();
    }

    /// Takes a snapshot, and restarts the member from that snapshot.
    pub(crate) fn restore(&mut self) {
        let directory = self.directory.path().display();
        let (snapshot, data) = (
            format!("{directory}/snapshot"),
            format!("--data-dir={directory}/restored"),
        );
        self.ctl(&["snapshot", "save", &snapshot]);
        let mut restore = vec!["snapshot", "restore", &snapshot, &data];
        restore.extend(self.identity.iter().map(String::as_str));
        self.ctl(&restore);
        self.flags.push(data);
        self.restart();
    }

    pub(crate) fn add_user(&mut self, password: &str) {
        self.add_user_for(&Site::new(KEY, "web1"), password);
    }

    /// Switches authentication on, with root and the user `vip-elector`, who has the role that `acl-policy` prints on `site`.
    pub(crate) fn add_user_for(&mut self, site: &Site, password: &str) {
        let (_, role) = run(site, &["acl-policy"]);
        let script = format!("etcdctl() {{ \"$ETCDCTL\" \"$@\"; }}\n{role}");
        let mut shell = Command::new("sh");
        shell
            .args(["-ec", &script])
            .env("ETCDCTL", Part::Etcdctl.path().unwrap());
        let made = shell
            .envs(self.environment.iter().cloned())
            .output()
            .unwrap();
        assert!(made.status.success(), "{made:?}");
        for user in ["root", "vip-elector"] {
            self.ctl(&["user", "add", user, "--new-user-password", password]);
        }
        self.ctl(&["user", "grant-role", "vip-elector", "vip-elector"]);
        self.ctl(&["auth", "enable"]);
        self.environment
            .push(("ETCDCTL_USER", format!("root:{password}")));
    }

    /// Sets the password of the user `vip-elector`, which invalidates that user's auth tokens.
    pub(crate) fn set_password(&self, password: &str) {
        let mut command = self.etcdctl(&["user", "passwd", "vip-elector", "--interactive=false"]);
        let mut child = command
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .spawn()
            .unwrap();
        writeln!(child.stdin.take().unwrap(), "{password}").unwrap();
        assert!(child.wait().unwrap().success());
    }

    /// Returns the value of the first line in `/metrics` that begins with `start`.
    pub(crate) fn metric(&self, start: &str) -> u64 {
        let mut stream = TcpStream::connect(self.url.trim_start_matches("http://")).unwrap();
        stream.set_read_timeout(Some(GENEROUS)).unwrap();
        stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").unwrap();
        let mut page = String::new();
        stream.read_to_string(&mut page).unwrap();
        let line = page.lines().find(|line| line.starts_with(start));
        line.expect(start)
            .rsplit(' ')
            .next()
            .unwrap()
            .parse()
            .unwrap()
    }

    pub(crate) fn client(&self) -> Client {
        let access = Access::plain(vec![Endpoint::Http(self.url.parse().unwrap())]);
        Client::new(Transport::new(&access, &Renewal::default()).unwrap(), None)
    }

    /// Returns a host of the group [`KEY`] that is configured with this member as its endpoint.
    pub(crate) fn site(&self, value: &str) -> Site {
        self.site_of(KEY, value)
    }

    pub(crate) fn site_of(&self, key: &str, value: &str) -> Site {
        let file = format!("dcs-endpoints:\n  - {}\n", self.url);
        Site::new(key, value).more(&file).flag("--peer-watch=off")
    }

    pub(crate) fn try_ctl(&self, arguments: &[&str]) -> Output {
        self.etcdctl(arguments).output().unwrap()
    }

    fn etcdctl(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(Part::Etcdctl.path().unwrap());
        command.env_clear().envs(self.environment.iter().cloned());
        command.arg("--command-timeout=30s").args(arguments);
        command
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

    /// Waits until the trigger key's value is `leader`.
    pub(crate) fn names(&self, leader: &str) {
        let is_named = || {
            Some(self.value(KEY))
                .filter(|value| value == leader)
                .ok_or_else(String::new)
        };
        until(&format!("{leader} in the key"), GENEROUS, is_named).unwrap();
    }

    /// Writes a key with a new lease, as another program's leader election would. Returns the lease
    /// ID.
    pub(crate) fn hold(&self, key: &str, value: &str, ttl: Duration) -> String {
        let granted = self.ctl(&["lease", "grant", &ttl.as_secs().to_string()]);
        let lease = granted.split(' ').nth(1).unwrap();
        self.ctl(&["put", "--lease", lease, key, value]);
        lease.to_owned()
    }

    /// Uses strace to delay each of the member's fsync calls, until the returned process is
    /// dropped.
    pub(crate) fn slow_disk(&self, delay: Duration) -> Process {
        let mut strace = Command::new("strace");
        strace.args(["-fqq", "--trace=fdatasync,fsync"]);
        strace.arg(format!(
            "--inject=fdatasync,fsync:delay_enter={}",
            delay.as_micros()
        ));
        strace.arg(format!("--attach={}", self.process.id()));
        Process::start(strace, &Log::default(), Path::new("/dev/null"))
            .expect("strace is installed")
    }

    pub(crate) fn signal(&self, signal: Signal) {
        self.process.signal(signal).unwrap();
    }
}

/// Returns a URL with an unused port, on the loopback address that ends with `host`.
pub(crate) fn free_url(scheme: &str, host: usize) -> String {
    static NEXT: AtomicU16 = AtomicU16::new(23_000);
    let port = NEXT.fetch_add(1, Ordering::Relaxed);
    format!("{scheme}://127.0.0.{host}:{port}")
}

fn spawn(part: Part, flags: &[String]) -> (Process, Log) {
    let (mut command, log) = (Command::new(part.path().unwrap()), Log::default());
    command.env_clear().args(flags);
    (
        Process::start(command, &log, Path::new("/dev/null")).unwrap(),
        log,
    )
}

/// Adapts etcd 3.4 or 3.5 to the `Server` trait of the shared store test suite.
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
