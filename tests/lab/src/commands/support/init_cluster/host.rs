//! Applier: one machine of a site: its files, its programs and its power.

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use std::{fs, io};

use anyhow::{Context, ensure};
use nix::sys::signal::Signal;
use serde_json::Value;
use vip_lab::netns::{Bridge, Namespace, Port};
use vip_lab::process::{Log, Process, favour};

use super::Console;
use super::network::{CLIENTS, Network};

/// The files that `vip-elector join` writes, relative to the machine's root directory.
const CONFIGURATION: &str = "etc/vip-elector/vip.yml";
const MACHINE: &str = "etc/vip-elector/etcd/machine.yml";
const ETCD: &str = "etc/vip-elector/etcd";
/// etcd's environment files. The second overrides the first, and is lost on a power failure.
const VARIABLES: [&str; 2] = ["etc/vip-elector/etcd/etcd.env", "run/vip-elector-etcd.env"];

const ETCD_UNIT: &str = include_str!("../../../../../../systemd/vip-elector-etcd.service");
/// The `TimeoutStopSec` of the two units.
const DAEMON_STOP_TIMEOUT: Duration = Duration::from_secs(45);
const ETCD_STOP_TIMEOUT: Duration = Duration::from_secs(15);

/// What runs on the machines of a site.
#[derive(Clone, Debug)]
pub(crate) enum Software {
    Ours {
        daemon: PathBuf,
        etcd: PathBuf,
    },
    Keepalived {
        program: PathBuf,
        configuration: String,
    },
}

/// A simulated machine, whose root is a directory.
pub(crate) struct Host {
    pub(crate) namespace: Namespace,
    /// Its address for etcd and the heartbeats.
    pub(crate) address: Ipv4Addr,
    pub(crate) root: PathBuf,
    cables: Vec<Cable>,
    daemon: Option<Process>,
    /// The config files of further daemons, which run as `vip-elector@NAME` would.
    further_files: Vec<PathBuf>,
    further_daemons: Vec<Process>,
    etcd: Option<Process>,
}

/// A machine's connection to one network.
struct Cable {
    interface: &'static str,
    address: Ipv4Addr,
    port: Port,
}

impl Host {
    /// Creates a machine without running programs, and connects it to `networks`. etcd uses the
    /// last network.
    pub(super) fn new(
        name: &str,
        number: u8,
        networks: &[Network],
        folder: &Path,
    ) -> anyhow::Result<Self> {
        let namespace = Namespace::new(name)?;
        let plug = |network: &Network| {
            anyhow::Ok(Cable {
                interface: network.interface,
                address: network.address(number),
                port: network.plug(&namespace, number)?,
            })
        };
        let cables = networks.iter().map(plug).collect::<Result<Vec<_>, _>>()?;
        Ok(Self {
            address: cables.last().context("a machine needs a network")?.address,
            cables,
            namespace,
            root: folder.join(name),
            daemon: None,
            further_files: Vec::new(),
            further_daemons: Vec::new(),
            etcd: None,
        })
    }

    pub(crate) fn name(&self) -> &str {
        self.namespace.name()
    }

    /// Runs `vip-elector join` with this machine's join file in `folder`, and rewrites the paths in
    /// the generated files to the machine's root.
    pub(crate) fn join(&self, daemon: &Path, folder: &Path) -> anyhow::Result<()> {
        let file = folder.join(format!("{}.join", self.name()));
        output(
            self.command(daemon)
                .arg("join")
                .arg(file)
                .arg("--output")
                .arg(&self.root),
        )?;
        // Older releases do not write `machine.yml`.
        let machine = self.root.join(MACHINE).exists().then_some(MACHINE);
        for file in VARIABLES.into_iter().chain([CONFIGURATION]).chain(machine) {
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
    pub(crate) fn boot(&mut self, software: &Software, logs: &Path) -> anyhow::Result<()> {
        fs::create_dir_all(self.runtime())?;
        self.replug()?;
        if let Software::Ours { daemon, etcd } = software {
            let mut etcd = self.favoured(etcd);
            self.add_etcd_variables(&mut etcd);
            self.etcd = Some(self.start(etcd, logs, "etcd")?);
            for file in &self.further_files {
                let runtime = self.runtime().join(file.file_stem().unwrap_or_default());
                fs::create_dir_all(&runtime)?;
                let mut command = self.daemon_command(daemon, file);
                command.env("RUNTIME_DIRECTORY", runtime);
                let process = self.start(command, logs, "further-daemons")?;
                self.further_daemons.push(process);
            }
        }
        self.start_daemon(software, logs)
    }

    pub(super) fn restart_daemon(
        &mut self,
        software: &Software,
        logs: &Path,
    ) -> anyhow::Result<()> {
        stop(self.daemon.take(), DAEMON_STOP_TIMEOUT)?;
        self.start_daemon(software, logs)
    }

    /// Stops the daemon, runs the `ExecStop` of etcd's unit, and stops etcd.
    pub(super) fn shut_down(&mut self, software: &Software, logs: &Path) -> anyhow::Result<()> {
        stop(self.daemon.take(), DAEMON_STOP_TIMEOUT)?;
        if let (Software::Ours { daemon, .. }, Some(etcd)) = (software, self.etcd_id()) {
            // `before-etcd-stops` does nothing unless `/etc` has the group files and an enabled
            // unit, so mount the machine's `etc` there. These systemctl calls need no running
            // systemd.
            let script = r#"systemctl --root="$1" enable vip-elector-etcd.service &&
                mount --bind "$1/etc" /etc && systemctl is-enabled vip-elector-etcd.service &&
                exec "$2" before-etcd-stops"#;
            fs::write(
                self.root
                    .join("etc/systemd/system/vip-elector-etcd.service"),
                ETCD_UNIT,
            )?;
            let mut command = self.favoured(Path::new("unshare"));
            command
                .args(["--mount", "sh", "-c", script, "sh"])
                .args([&self.root, daemon])
                .env("MAINPID", etcd.to_string());
            self.add_etcd_variables(&mut command);
            let status = self.start(command, logs, "etcd")?.wait(ETCD_STOP_TIMEOUT)?;
            ensure!(
                status.success(),
                "cannot run before-etcd-stops on {}; see its etcd's log",
                self.name()
            );
        }
        stop(self.etcd.take(), ETCD_STOP_TIMEOUT)
    }

    fn add_etcd_variables(&self, command: &mut Command) {
        for file in VARIABLES {
            let text = fs::read_to_string(self.root.join(file)).unwrap_or_default();
            let lines = text.lines().filter(|line| !line.starts_with('#'));
            command.envs(lines.filter_map(|line| line.split_once('=')));
        }
    }

    fn start_daemon(&mut self, software: &Software, logs: &Path) -> anyhow::Result<()> {
        let daemon = match software {
            Software::Ours { daemon, .. } => {
                self.daemon_command(daemon, &self.root.join(CONFIGURATION))
            }
            Software::Keepalived {
                program,
                configuration,
            } => {
                fs::write(self.runtime().join("conf"), configuration)?;
                let mut daemon = self.favoured(program);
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

    fn daemon_command(&self, daemon: &Path, file: &Path) -> Command {
        let mut command = self.favoured(daemon);
        command.arg("--config").arg(file);
        command
    }

    /// Takes the carrier away from all of the machine's interfaces.
    pub(crate) fn unplug(&self) -> anyhow::Result<()> {
        // Unplug etcd's network first. Otherwise the daemon would use it to hand over when it loses
        // the other carrier.
        for cable in self.cables.iter().rev() {
            cable.port.down()?;
        }
        Ok(())
    }

    /// Gives the carrier back to all of the machine's interfaces.
    pub(crate) fn replug(&self) -> anyhow::Result<()> {
        Ok(self.cables.iter().try_for_each(|cable| cable.port.up())?)
    }

    /// Simulates a power failure. The cables are unplugged first, so that peers see no connection
    /// close. The VIPs and `/run` are lost.
    pub(crate) fn crash(&mut self) -> anyhow::Result<()> {
        self.unplug()?;
        (self.daemon, self.etcd) = (None, None);
        self.further_daemons.clear();
        for Cable {
            interface, address, ..
        } in &self.cables
        {
            self.namespace
                .ip(&["-4", "address", "flush", "dev", interface])?;
            let own = format!("{address}/24");
            self.namespace
                .ip(&["address", "add", &own, "dev", interface])?;
        }
        for folder in [self.runtime(), self.root.join("run")] {
            if folder.exists() {
                fs::remove_dir_all(folder)?;
            }
        }
        Ok(())
    }

    pub(crate) fn is_on(&self) -> bool {
        self.daemon.is_some()
    }

    /// Returns its own address on the clients' network, if it has a port there.
    pub(crate) fn address_for_clients(&self) -> Option<Ipv4Addr> {
        self.cable_to_clients().map(|cable| cable.address)
    }

    /// Makes the machine's port on the clients' network drop all traffic, while keeping its
    /// carrier.
    pub(crate) fn isolate_port(&self) -> anyhow::Result<()> {
        let cable = self.cable_to_clients().context("it has no such port")?;
        Ok(cable.port.move_to(Bridge::Island)?)
    }

    /// Returns the machine's namespace and switch port for per-host pings, or `None` if it is not
    /// on the clients' network.
    pub(crate) fn client_port(&self) -> Option<(Namespace, Port)> {
        Some((
            self.namespace.clone(),
            self.cable_to_clients()?.port.clone(),
        ))
    }

    /// Appends an option to the `vip-elector` section, which is the last one in the config file
    /// that `join` writes.
    pub(crate) fn configure(&self, option: &str, value: &str) -> anyhow::Result<()> {
        let file = self.root.join(CONFIGURATION);
        let text = fs::read_to_string(&file)?;
        Ok(fs::write(file, format!("{text}  {option}: {value}\n"))?)
    }

    /// Adds a daemon that starts at the next boot. Its file `NAME.yml` is the result of applying
    /// `edit` to the config file that `join` wrote.
    pub(crate) fn add_daemon(
        &mut self,
        name: &str,
        edit: impl Fn(&str) -> String,
    ) -> anyhow::Result<()> {
        let first = self.root.join(CONFIGURATION);
        let file = first.with_file_name(format!("{name}.yml"));
        fs::write(&file, edit(&fs::read_to_string(first)?))?;
        self.further_files.push(file);
        Ok(())
    }

    /// Removes these options from the config file that `join` wrote.
    pub(crate) fn unconfigure(&self, options: &[&str]) -> anyhow::Result<()> {
        let file = self.root.join(CONFIGURATION);
        let text = fs::read_to_string(&file)?;
        let is_kept = |line: &&str| {
            !options
                .iter()
                .any(|option| line.trim_start().starts_with(option))
        };
        let kept = String::from_iter(text.split_inclusive('\n').filter(is_kept));
        Ok(fs::write(file, kept)?)
    }

    /// Sends a signal to its daemon.
    pub(crate) fn signal_daemon(&self, signal: Signal) -> io::Result<()> {
        self.daemon
            .iter()
            .try_for_each(|process| process.signal(signal))
    }

    /// Sends a signal to all its programs.
    pub(crate) fn signal(&self, signal: Signal) -> io::Result<()> {
        self.signal_daemon(signal)?;
        self.etcd
            .iter()
            .try_for_each(|process| process.signal(signal))
    }

    /// Delays each `fsync` and `fdatasync` of this machine's etcd, until the returned strace
    /// process is dropped.
    pub(crate) fn delay_flushes(&self, milliseconds: u32, logs: &Path) -> anyhow::Result<Process> {
        let etcd = self.etcd_id().context("its etcd does not run")?;
        let mut strace = Command::new("strace");
        strace
            .args([
                "-fqq",
                "-e",
                "signal=none",
                "-e",
                "trace=fdatasync,fsync",
                "-e",
            ])
            .arg(format!(
                "inject=fdatasync,fsync:delay_enter={milliseconds}000"
            ))
            .args(["-p", &etcd.to_string()]);
        self.start(strace, logs, "strace")
    }

    /// Returns the process IDs of its daemons.
    pub(crate) fn daemon_ids(&self) -> impl Iterator<Item = u32> {
        self.daemon
            .iter()
            .chain(&self.further_daemons)
            .map(Process::id)
    }

    pub(crate) fn console(&self) -> Console {
        Console {
            namespace: self.namespace.clone(),
            configuration: self.root.join(CONFIGURATION),
        }
    }

    /// Runs `vip-elector status --check` on this machine, which fails unless the verdict is
    /// `ready`.
    pub(super) fn check(&self, daemon: &Path) -> anyhow::Result<()> {
        output(&mut self.console().operate(daemon, &["status", "--check"])).map(drop)
    }

    /// Returns the process id of its etcd.
    pub(crate) fn etcd_id(&self) -> Option<u32> {
        self.etcd.as_ref().map(Process::id)
    }

    /// Calls a maintenance method of this machine's etcd.
    pub(crate) fn ask_etcd(&self, method: &str, body: &Value) -> anyhow::Result<Value> {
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
    pub(crate) fn etcd_peak(&self) -> Option<u64> {
        let usage = vip_lab::usage::usage(&[self.etcd_id()?]);
        Some(usage.ok()?.peak_kib)
    }

    pub(crate) fn runtime(&self) -> PathBuf {
        self.console().runtime()
    }

    fn command(&self, program: impl AsRef<Path>) -> Command {
        self.console().command(program)
    }

    fn cable_to_clients(&self) -> Option<&Cable> {
        self.cables.iter().find(|cable| cable.interface == CLIENTS)
    }

    fn favoured(&self, program: &Path) -> Command {
        let mut command = self.command(program);
        favour(&mut command);
        command
    }

    /// Starts a program whose output goes into the `logs`.
    pub(crate) fn start(
        &self,
        command: Command,
        logs: &Path,
        what: &str,
    ) -> anyhow::Result<Process> {
        let file = logs.join(format!("{}-{what}.log", self.name()));
        Process::start(command, &Log::default(), &file)
            .with_context(|| format!("cannot start the {what} of {}", self.name()))
    }
}

/// Ends a program as systemd does: with SIGTERM, and after the `timeout` with SIGKILL.
fn stop(process: Option<Process>, timeout: Duration) -> anyhow::Result<()> {
    if let Some(mut process) = process {
        process.signal(Signal::SIGTERM)?;
        let _ = process.wait(timeout);
    }
    Ok(())
}

/// Runs a command that must succeed, and returns its standard output.
pub(crate) fn output(command: &mut Command) -> anyhow::Result<String> {
    let output = command
        .output()
        .with_context(|| format!("cannot run {command:?}"))?;
    let [said, errors] =
        [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes));
    ensure!(
        output.status.success(),
        "{command:?} failed: {said}{errors}"
    );
    Ok(said.into_owned())
}
