//! Applier: one machine of `bench --init`: its files, its programs and its power.

use std::fs;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, ensure};
use serde_json::Value;
use vip_lab::netns::{Namespace, Port, Switch};
use vip_lab::observer::Responder;
use vip_lab::process::{Log, Process};

/// What `join` writes, below the machine's root.
const CONFIGURATION: &str = "etc/vip-elector/vip.yml";
const ETCD: &str = "etc/vip-elector/etcd";
/// etcd's variables. The second file overrides the first, and is gone after a loss of power.
const VARIABLES: [&str; 2] = ["etc/vip-elector/etcd/etcd.env", "run/vip-elector-etcd.env"];

/// What runs on the machines of a site.
#[derive(Clone, Debug)]
pub(super) enum Software {
    Ours {
        daemon: PathBuf,
        etcd: PathBuf,
    },
    Keepalived {
        program: PathBuf,
        configuration: String,
    },
}

/// A machine, whose root is a folder.
pub(super) struct Host {
    pub(super) namespace: Namespace,
    pub(super) address: Ipv4Addr,
    root: PathBuf,
    port: Port,
    daemon: Option<Process>,
    etcd: Option<Process>,
    _responder: Responder,
}

impl Host {
    /// Plugs in a machine on which nothing runs yet.
    pub(super) fn new(
        name: &str,
        address: Ipv4Addr,
        switch: &Switch,
        folder: &Path,
    ) -> anyhow::Result<Self> {
        let namespace = Namespace::new(name)?;
        Ok(Self {
            port: switch.plug(&namespace, address)?,
            _responder: Responder::start(&namespace)?,
            namespace,
            address,
            root: folder.join(name),
            daemon: None,
            etcd: None,
        })
    }

    pub(super) fn name(&self) -> &str {
        self.namespace.name()
    }

    /// Runs `join` with this machine's file in `folder`. Of what it writes, only the paths are changed.
    pub(super) fn join(&self, daemon: &Path, folder: &Path) -> anyhow::Result<()> {
        let file = folder.join(format!("{}.join", self.name()));
        output(
            self.command(daemon)
                .arg("join")
                .arg(file)
                .arg("--output")
                .arg(&self.root),
        )?;
        for file in VARIABLES.into_iter().chain([CONFIGURATION]) {
            let file = self.root.join(file);
            let mut text = fs::read_to_string(&file)
                .with_context(|| format!("cannot read {}", file.display()))?;
            for path in ["/etc/vip-elector", "/var/lib/vip-elector"] {
                text = text.replace(path, &format!("{}{path}", self.root.display()));
            }
            fs::write(file, text)?;
        }
        Ok(())
    }

    /// Gives the machine its carrier, and starts its programs as their units do.
    pub(super) fn boot(&mut self, software: &Software, logs: &Path) -> anyhow::Result<()> {
        fs::create_dir_all(self.runtime())?;
        self.port.up()?;
        let daemon = match software {
            Software::Ours { daemon, etcd } => {
                let mut etcd = self.favoured(etcd);
                for file in VARIABLES {
                    let text = fs::read_to_string(self.root.join(file)).unwrap_or_default();
                    let lines = text.lines().filter(|line| !line.starts_with('#'));
                    etcd.envs(lines.filter_map(|line| line.split_once('=')));
                }
                self.etcd = Some(self.start(etcd, logs, "etcd")?);
                let mut daemon = self.favoured(daemon);
                daemon.arg("--config").arg(self.root.join(CONFIGURATION));
                daemon
            }
            Software::Keepalived {
                program,
                configuration,
            } => {
                fs::write(self.runtime().join("conf"), configuration)?;
                let mut daemon = self.command(program);
                daemon.args(["--dont-fork", "--log-console", "--vrrp"]);
                for (flag, file) in [
                    ("use-file", "conf"),
                    ("pid", "main.pid"),
                    ("vrrp_pid", "vrrp.pid"),
                ] {
                    daemon.arg(format!("--{flag}={}", self.runtime().join(file).display()));
                }
                daemon
            }
        };
        self.daemon = Some(self.start(daemon, logs, "daemon")?);
        Ok(())
    }

    /// Cuts the power: first the cable, so that no connection is seen to end. The addresses and
    /// `/run` are lost.
    pub(super) fn crash(&mut self) -> anyhow::Result<()> {
        self.port.down()?;
        (self.daemon, self.etcd) = (None, None);
        self.namespace
            .ip(&["-4", "address", "flush", "dev", "eth0"])?;
        let own = format!("{}/24", self.address);
        self.namespace
            .ip(&["address", "add", &own, "dev", "eth0"])?;
        for folder in [self.runtime(), self.root.join("run")] {
            if folder.exists() {
                fs::remove_dir_all(folder)?;
            }
        }
        Ok(())
    }

    /// Fails unless the verdict on this machine is `ready`.
    pub(super) fn check(&self, daemon: &Path) -> anyhow::Result<()> {
        let mut status = self.command(daemon);
        status.args(["status", "--check", "--config"]);
        output(status.arg(self.root.join(CONFIGURATION))).map(drop)
    }

    /// Calls a maintenance method of this machine's etcd.
    pub(super) fn ask_etcd(&self, method: &str, body: &Value) -> anyhow::Result<Value> {
        let mut curl = self.command("curl");
        curl.current_dir(self.root.join(ETCD))
            .args([
                "--silent",
                "--show-error",
                "--fail",
                "--max-time",
                "5",
                "--noproxy",
                "*",
            ])
            .args([
                "--cacert", "ca.pem", "--cert", "cert.pem", "--key", "key.pem",
            ])
            .args(["--data", &body.to_string()])
            .arg(format!(
                "https://{}:8579/v3/maintenance/{method}",
                self.address
            ));
        Ok(serde_json::from_str(&output(&mut curl)?)?)
    }

    /// Returns the largest resident memory of its etcd since that was started, in KiB.
    pub(super) fn etcd_peak(&self) -> Option<u64> {
        let usage = vip_lab::usage::usage(&[self.etcd.as_ref()?.id()]);
        Some(usage.ok()?.peak_kib)
    }

    fn runtime(&self) -> PathBuf {
        Path::new("/run/hosts").join(self.name())
    }

    fn command(&self, program: impl AsRef<Path>) -> Command {
        let mut command = self.namespace.command(program.as_ref());
        command.env("RUNTIME_DIRECTORY", self.runtime());
        command
    }

    /// `Nice=-10`. Without root, `nice` warns in the log and runs the program all the same.
    fn favoured(&self, program: &Path) -> Command {
        let mut command = self.command("nice");
        command.args(["-n", "-10"]).arg(program);
        command
    }

    fn start(&self, command: Command, logs: &Path, what: &str) -> anyhow::Result<Process> {
        let file = logs.join(format!("{}-{what}.log", self.name()));
        Process::start(command, &Log::default(), &file)
            .with_context(|| format!("cannot start the {what} of {}", self.name()))
    }
}

/// Runs a command that must succeed, and returns its standard output.
pub(super) fn output(command: &mut Command) -> anyhow::Result<String> {
    let output = command
        .output()
        .with_context(|| format!("cannot run {command:?}"))?;
    let [said, errors] = [&output.stdout, &output.stderr].map(|it| String::from_utf8_lossy(it));
    ensure!(
        output.status.success(),
        "{command:?} failed: {said}{errors}"
    );
    Ok(said.into_owned())
}
