//! Test fixture: a host with certificates, a TLS server, and a daemon that leads only while it can
//! reach that server.

use std::error::Error;
use std::ffi::OsStr;
use std::fs;
use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use serde_json::json;
use tempfile::TempDir;
use vip_lab::netns::Namespace;
use vip_lab::parts::{self, Part};
use vip_lab::process::{Log, Process};
use vip_lab::time::until;

use crate::DAEMON;

pub(super) type Outcome<T = ()> = Result<T, Box<dyn Error>>;

const LIMIT: Duration = Duration::from_secs(30);
const SERVER: &str = "127.0.0.1:8443";
const STATUS: &str = "127.0.0.1:8548";

/// The kind of TLS server that the daemon connects to. `openssl s_server` simulates `Patroni` and
/// `Health`. All except `Health` require a client certificate.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Server {
    Etcd(Part),
    Consul,
    Patroni,
    Health,
}

impl Server {
    pub(super) fn ca_option(self) -> &'static str {
        match self {
            Self::Etcd(_) => "etcd-ca-file",
            Self::Consul => "ca-file",
            Self::Patroni => "patroni-ca-file",
            Self::Health => "health-ca-file",
        }
    }
}

pub(super) struct Site {
    pub(super) server: Server,
    /// An etcd without TLS, started only for `Server::Health`, where the daemon still needs a
    /// store.
    plain_store: Option<Process>,
    host: Namespace,
    directory: TempDir,
    log: Log,
    servers_log: Log,
}

impl Site {
    /// Creates a host with valid default server and client certificates.
    pub(super) fn new(server: Server) -> Outcome<Self> {
        let mut site = Self {
            server,
            plain_store: None,
            host: Namespace::new("host1")?,
            directory: tempfile::tempdir_in("/run")?,
            log: Log::default(),
            servers_log: Log::default(),
        };
        site.make("new_server; new_client; mkdir run")?;
        if server == Server::Health {
            site.plain_store = Some(site.etcd(Part::Etcd, "http://127.0.0.1:2379", "")?);
        }
        Ok(site)
    }

    /// Runs shell `commands`, which may call the functions defined in `make.sh`.
    pub(super) fn make(&self, commands: &str) -> Outcome {
        let script = [include_str!("make.sh"), commands].concat();
        succeed(
            self.command("sh", "-ec").arg(script),
            "making certificates with OpenSSL 3",
        )
    }

    /// Starts the server, and waits until it listens.
    pub(super) fn serve(&self) -> Outcome<Process> {
        match self.server {
            Server::Etcd(part) => self.etcd(
                part,
                &format!("https://{SERVER}"),
                "--cert-file=server.pem --key-file=server.key --client-cert-auth --trusted-ca-file=clients-ca.pem",
            ),
            Server::Consul => self.consul(),
            Server::Patroni => self.web_server("-Verify 5 -verify_return_error -verifyCAfile clients-ca.pem"),
            Server::Health => self.web_server(""),
        }
    }

    /// If the server is etcd, checks that `etcdctl` can connect. This shows that the test expects
    /// no more from the daemon than from Go's TLS client.
    pub(super) fn see_that_etcdctl_connects(&self) -> Outcome {
        let Server::Etcd(_) = self.server else {
            return Ok(());
        };
        let flags = format!(
            "--endpoints=https://{SERVER} --cacert=ca.pem --cert=client.pem --key=client.key --command-timeout={LIMIT:?} get key"
        );
        succeed(&mut self.command(parts::etcdctl()?, &flags), "etcdctl")
    }

    /// Starts the daemon. `more` holds extra YAML options for the `vip-elector` section.
    pub(super) fn daemon(&self, more: &str) -> Outcome<Process> {
        let url = format!("https://{SERVER}");
        let (store, endpoint, options) = match self.server {
            Server::Etcd(_) => (
                "etcd",
                &*url,
                "etcd-cert-file: @client.pem, etcd-key-file: @client.key",
            ),
            Server::Consul => (
                "consul",
                &*url,
                "client-cert: @client.pem, client-key: @client.key",
            ),
            Server::Patroni => (
                "patroni",
                &*url,
                "patroni-cert-file: @client.pem, patroni-key-file: @client.key",
            ),
            Server::Health => (
                "etcd",
                "http://127.0.0.1:2379",
                &*format!("health-url: '{url}/leader', health-interval: 200ms"),
            ),
        };
        let (command, group) = if self.server == Server::Patroni {
            (
                "follow --lock-delay=3s",
                "ip: 192.0.2.10\nnetmask: 32\ninterface: lo",
            )
        } else {
            (
                "--peer-watch=off --lock-delay=1s",
                "trigger-key: service/vip",
            )
        };
        let file = format!(
            "{group}\ndcs-type: {store}\ndcs-endpoints: ['{endpoint}']\n\
             vip-elector: {{listen: '{STATUS}', {}: @ca.pem, {options}, {more}}}\n",
            self.server.ca_option()
        );
        let directory = self.directory.path();
        self.write(
            "vip.yml",
            &file.replace('@', &format!("{}/", directory.display())),
        )?;
        let mut daemon = self.command(DAEMON, &format!("{command} --config=vip.yml"));
        daemon
            .env_clear()
            .env("RUNTIME_DIRECTORY", directory.join("run"));
        Ok(Process::start(daemon, &self.log, Path::new("/dev/null"))?)
    }

    pub(super) fn leads(&self) -> Outcome<bool> {
        let answer = self.host.enter(|| {
            let mut stream = TcpStream::connect(STATUS)?;
            stream.set_read_timeout(Some(LIMIT))?;
            stream.write_all(b"GET /leader HTTP/1.0\r\n\r\n")?;
            let mut answer = String::new();
            stream.read_to_string(&mut answer)?;
            io::Result::Ok(answer)
        })??;
        Ok(answer.split(' ').nth(1).ok_or("no answer")? == "200")
    }

    pub(super) fn wait_until_leads(&self, wanted: bool) -> Outcome {
        Ok(until(
            &format!("the daemon to lead: {wanted}"),
            LIMIT,
            || match self.leads() {
                Ok(leads) if leads == wanted => Ok(()),
                other => Err(format!("{other:?}")),
            },
        )?)
    }

    /// Waits for a line in the daemon's log that contains `text`, and returns the line.
    pub(super) fn wait_for_line(&self, text: &str) -> Outcome<String> {
        Ok(self.log.wait_for(text, 0, LIMIT)?.text)
    }

    pub(super) fn wait_for_warning(&self, text: &str) -> Outcome {
        Ok(self
            .log
            .wait(&format!("a warning about {text}"), LIMIT, |lines| {
                lines
                    .iter()
                    .any(|line| line.text.contains("WARN") && line.text.contains(text))
                    .then_some(())
            })?)
    }

    pub(super) fn logs(&self) -> String {
        format!(
            "the daemon:\n{}\nthe server:\n{}",
            self.log.tail(15),
            self.servers_log.tail(5)
        )
    }

    fn etcd(&self, part: Part, url: &str, more: &str) -> Outcome<Process> {
        let flags = format!(
            "--heartbeat-interval=20 --election-timeout=200 --listen-client-urls={url} --advertise-client-urls={url} {more}"
        );
        let mut command = self.command(part.path()?, &flags);
        command.env_clear();
        self.start(command, "ready to serve client requests")
    }

    fn consul(&self) -> Outcome<Process> {
        let file = json!({
            "ports": { "https": 8443 },
            "cert_file": "server.pem",
            "key_file": "server.key",
            "ca_file": "clients-ca.pem",
            "verify_incoming_https": true,
        });
        self.write("consul.json", &file.to_string())?;
        self.start(
            self.command(parts::consul()?, "agent -dev -config-file=consul.json"),
            "Synced node info",
        )
    }

    fn web_server(&self, more: &str) -> Outcome<Process> {
        let status = json!({ "state": "running", "role": "primary", "patroni": { "scope": "pg", "name": "host1" } });
        let cluster = json!({ "members": [{ "name": "host1", "role": "leader" }] });
        for (path, body) in [
            ("leader", &status),
            ("patroni", &status),
            ("cluster", &cluster),
        ] {
            self.write(path, &format!("HTTP/1.0 200 OK\r\n\r\n{body}"))?;
        }
        // `s_server` uses only the first certificate in `-cert`, so pass the intermediate
        // separately.
        let has_chain = self.directory.path().join("intermediate.pem").exists();
        let chain = if has_chain {
            "-cert_chain intermediate.pem"
        } else {
            ""
        };
        let flags = format!(
            "s_server -HTTP -accept {SERVER} -cert server.pem -key server.key {chain} {more}"
        );
        self.start(self.command("openssl", &flags), "ACCEPT")
    }

    fn start(&self, command: Command, ready: &str) -> Outcome<Process> {
        let from = self.servers_log.len();
        let process = Process::start(command, &self.servers_log, Path::new("/dev/null"))?;
        self.servers_log.wait_for(ready, from, LIMIT)?;
        Ok(process)
    }

    fn command(&self, program: impl AsRef<OsStr>, arguments: &str) -> Command {
        let mut command = self.host.command(program);
        command
            .args(arguments.split_whitespace())
            .current_dir(self.directory.path());
        command
    }

    fn write(&self, name: &str, text: &str) -> io::Result<()> {
        fs::write(self.directory.path().join(name), text)
    }
}

fn succeed(command: &mut Command, what: &str) -> Outcome {
    let output = command.output()?;
    if output.status.success() {
        return Ok(());
    }
    Err(format!(
        "{what} has failed: {}",
        String::from_utf8_lossy(&output.stderr)
    )
    .into())
}
