//! Tests with a real PostgreSQL on each host. When the VIP moves, a client's pending query must
//! fail at once instead of waiting for the old host.

use std::error::Error;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use libtest_mimic::{Failed, Trial};
use vip_lab::cluster::{Cluster, Host, Setup};
use vip_lab::parts;
use vip_lab::process::{Log, Process};
use vip_lab::time::until;

use crate::single_host::LIMIT;
use crate::site_daemon;

/// How long a client may keep waiting for the old host once the new leader has started answering.
const AT_ONCE: Duration = Duration::from_secs(1);

/// A wait that outlasts TCP's delayed acknowledgement.
const ACKNOWLEDGED: Duration = Duration::from_millis(300);

const WHO: &str = "show cluster_name";

pub(crate) fn trials() -> Vec<Trial> {
    let name = "pending_query_fails_immediately_when_vip_moves";
    vec![Trial::test(name, || {
        let setup = Setup::new().daemon(site_daemon());
        setup.run(follows).map_err(Failed::from)
    })]
}

fn follows(cluster: &mut Cluster, leader: &str) -> Result<(), Box<dyn Error>> {
    let postgres = Postgres(parts::postgres()?);
    let servers = cluster.hosts().iter().map(|host| postgres.serve(host));
    let _servers = servers.collect::<Result<Vec<_>, _>>()?;
    for host in cluster.hosts() {
        postgres.wait_for(cluster, &host.address().to_string(), host.name())?;
    }
    let vip = cluster.vip().to_string();
    let log = Log::default();
    let file = cluster.host(leader)?.directory().join("psql.log");
    let query = postgres.query_command(cluster, &vip, "select pg_sleep(600)");
    let mut query = Process::start(query, &log, &file)?;
    let busy = "select count(*) from pg_stat_activity where wait_event = 'PgSleep'";
    postgres.wait_for_answer(cluster, &vip, busy, "1")?;

    // Wait until the query is acknowledged. Otherwise the client would retransmit it, and notice
    // the move without the daemon's help.
    std::thread::sleep(ACKNOWLEDGED);

    let next = cluster.others(leader).next().ok_or("one host")?;
    let next = next.name().to_owned();
    let start = Instant::now();
    cluster.switch_over(&next)?;
    cluster.wait_for_successor(start, leader, LIMIT)?;
    let status = query
        .wait(AT_ONCE)
        .map_err(|_| format!("a client of {leader} still waits for it"))?;
    assert!(!status.success(), "{}", log.tail(9));
    postgres.wait_for(cluster, &vip, &next)
}

/// The path of the server program; the other programs are in the same directory.
struct Postgres(PathBuf);

impl Postgres {
    /// Starts a server on a host, with the host's name as its `cluster_name`.
    fn serve(&self, host: &Host) -> Result<Process, Box<dyn Error>> {
        let data = host.directory().join("postgres");
        let made = self
            .command("initdb", |program| as_nobody(host, program))
            .args([
                "--auth=trust",
                "--username=postgres",
                "--locale=C",
                "--no-sync",
            ])
            .arg(&data)
            .output()?;
        if !made.status.success() {
            return Err(String::from_utf8_lossy(&made.stderr).into());
        }
        let anybody = "host all all all trust\n";
        std::fs::write(data.join("pg_hba.conf"), anybody)?;
        let mut server = self.command("postgres", |program| as_nobody(host, program));
        server.arg("-D").arg(&data).args([
            "-clisten_addresses=*",
            "-cunix_socket_directories=",
            "-cfsync=off",
            &format!("-ccluster_name={}", host.name()),
        ]);
        Ok(Process::start(
            server,
            &Log::default(),
            &data.with_extension("log"),
        )?)
    }

    /// Returns a `psql` command that sends `query` from the cluster's client to the server at
    /// `address`.
    fn query_command(&self, cluster: &Cluster, address: &str, query: &str) -> Command {
        let mut psql = self.command("psql", |program| cluster.client().command(program));
        psql.args([
            "--no-psqlrc",
            "--no-password",
            "--tuples-only",
            "--no-align",
        ])
        .args(["--username=postgres", "--host", address, "--command", query]);
        psql
    }

    fn wait_for(&self, cluster: &Cluster, address: &str, host: &str) -> Result<(), Box<dyn Error>> {
        self.wait_for_answer(cluster, address, WHO, host)
    }

    fn wait_for_answer(
        &self,
        cluster: &Cluster,
        address: &str,
        query: &str,
        answer: &str,
    ) -> Result<(), Box<dyn Error>> {
        let what = format!("{address} to answer {query:?} with {answer}");
        until(&what, LIMIT, || {
            let output = self.query_command(cluster, address, query).output();
            let output = output.map_err(|error| error.to_string())?;
            let printed = String::from_utf8_lossy(&output.stdout);
            if printed.trim() == answer {
                return Ok(());
            }
            Err(format!(
                "{printed}{}",
                String::from_utf8_lossy(&output.stderr)
            ))
        })?;
        Ok(())
    }

    /// Returns a command that runs one of PostgreSQL's programs with the libraries that were
    /// shipped with it.
    fn command(&self, program: &str, run: impl FnOnce(&Path) -> Command) -> Command {
        let mut command = run(&self.0.with_file_name(program));
        let libraries = self
            .0
            .ancestors()
            .nth(4)
            .map(|lib| lib.join("x86_64-linux-gnu"));
        command.env("LD_LIBRARY_PATH", libraries.unwrap_or_default());
        command
    }
}

/// Runs a program as `nobody` in a user namespace. PostgreSQL refuses to run as root, and a sandbox
/// may have no other user.
fn as_nobody(host: &Host, program: &Path) -> Command {
    let mut command = host.namespace().command("unshare");
    command
        .args(["--map-user=65534", "--map-group=65534"])
        .arg(program);
    command
}
