//! Applier: two hosts on a switch of their own, which run either keepalived or vip-elector.

use std::fs;
use std::net::{Ipv4Addr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail};

use super::judge::Seen;
use super::plan::{Check, Event, HOSTS, Plan};
use crate::netns::{Bridge, Namespace, Port, Switch};
use crate::parts;
use crate::process::{Log, Process};
use crate::time::until;

const STORE: Ipv4Addr = Ipv4Addr::new(10, 77, 0, 1);

pub(super) enum Program<'a> {
    Keepalived,
    /// vip-elector, with the path of its binary and each host's imported config files.
    Ours(&'a Path, &'a [Vec<String>]),
}

pub(super) struct Site<'a> {
    name: String,
    program: Program<'a>,
    directory: &'a Path,
    logs: &'a Path,
    hosts: [Option<Host>; 2],
    _store: Option<Process>,
    switch: Switch,
}

struct Host {
    daemons: Vec<Process>,
    namespace: Namespace,
    port: Port,
    directory: PathBuf,
}

impl<'a> Site<'a> {
    pub(super) fn new(
        name: String,
        program: Program<'a>,
        directory: &'a Path,
        logs: &'a Path,
    ) -> Result<Self> {
        let switch = Switch::new(&name)?;
        let store = match program {
            Program::Keepalived => None,
            Program::Ours(..) => Some(start_store(switch.namespace(), logs)?),
        };
        Ok(Self {
            name,
            program,
            directory,
            logs,
            hosts: [None, None],
            _store: store,
            switch,
        })
    }

    pub(super) fn apply(&mut self, plan: &Plan, host: usize, event: Event) -> Result<()> {
        let running = self.hosts[host].as_ref().context("the host is off");
        match event {
            Event::Start => self.hosts[host] = Some(self.boot(plan, host)?),
            Event::Fail(check) => running?.set(&plan.checks[check], false)?,
            Event::Recover(check) => running?.set(&plan.checks[check], true)?,
            Event::Die => {
                let running = running?;
                let namespace = running.namespace.clone();
                running.port.move_to(Bridge::Island)?;
                self.hosts[host] = None;
                namespace.ip(&["link", "del", "eth0"])?;
            }
        }
        Ok(())
    }

    fn boot(&self, plan: &Plan, number: usize) -> Result<Host> {
        let name = format!("{}{}", self.name, HOSTS[number]);
        let directory = self.directory.join(&name);
        if directory.exists() {
            fs::remove_dir_all(&directory)?;
        }
        for records in ["ran", "hooks"] {
            fs::create_dir_all(directory.join(records))?;
        }
        let namespace = Namespace::new(&name)?;
        let port = self
            .switch
            .plug(&namespace, Ipv4Addr::new(10, 77, 0, [11, 12][number]))?;
        // Use a fixed MAC address, so that the neighbours' ARP caches stay valid when the host
        // reboots.
        namespace.ip(&[
            "link",
            "set",
            "eth0",
            "address",
            &format!("02:00:00:00:00:1{number}"),
        ])?;
        let mut host = Host {
            daemons: Vec::new(),
            namespace,
            port,
            directory,
        };
        for check in &plan.checks {
            if check.is_interface {
                let far = format!("{}-far", check.name);
                host.namespace.ip(&[
                    "link",
                    "add",
                    &check.name,
                    "up",
                    "type",
                    "veth",
                    "peer",
                    "name",
                    &far,
                ])?;
            }
            host.set(check, true)?;
        }
        // The kernel takes up to a second to report a new carrier.
        until("the links", super::LIMIT, || {
            let links = host
                .namespace
                .ip(&["-brief", "link"])
                .map_err(|error| error.to_string())?;
            let is_late = |link: &str| link.contains("LOWER_UP") && link.contains("NO-CARRIER");
            (!links.lines().any(is_late)).then_some(()).ok_or(links)
        })?;
        let log = self.logs.join(format!("{name}.log"));
        for command in self.commands(&host, number)? {
            host.daemons
                .push(Process::start(command, &Log::default(), &log)?);
        }
        Ok(host)
    }

    fn commands(&self, host: &Host, number: usize) -> Result<Vec<Command>> {
        let Program::Ours(daemon, files) = self.program else {
            let mut command = host.namespace.command(parts::keepalived()?);
            command.args(["--dont-fork", "--log-console", "--no-syslog", "--vrrp"]);
            command
                .arg("--use-file")
                .arg(self.directory.join(format!("{}.conf", HOSTS[number])));
            command.arg("--pid").arg(host.directory.join("pid"));
            command
                .arg("--vrrp_pid")
                .arg(host.directory.join("vrrp-pid"));
            return Ok(vec![command]);
        };
        let command = |(group, text)| {
            let runtime = host.directory.join(format!("group{group}"));
            let file = runtime.with_extension("yml");
            fs::create_dir(&runtime)?;
            fs::write(&file, text)?;
            let mut command = host.namespace.command(daemon);
            command
                .env("RUNTIME_DIRECTORY", runtime)
                .env("VIP_ELECTOR_KEEP_PRIVILEGES", "true");
            command
                .arg("--config")
                .arg(file)
                .arg(format!("--addr=http://{STORE}:8500"));
            // Use relaxed timings, because many tests share the machine and heartbeats may be late.
            command.args(["--lock-delay=2s", "--peer-interval=300ms"]);
            Ok(command)
        };
        files[number].iter().enumerate().map(command).collect()
    }

    pub(super) fn forget_runs(&self) -> Result<()> {
        for host in self.hosts.iter().flatten() {
            for record in fs::read_dir(host.directory.join("ran"))? {
                fs::remove_file(record?.path())?;
            }
        }
        Ok(())
    }

    pub(super) fn look(&mut self) -> Result<[Seen; 2]> {
        let [a, b] = self
            .hosts
            .each_mut()
            .map(|host| host.as_mut().map_or(Ok(Seen::default()), Host::look));
        Ok([a?, b?])
    }
}

impl Host {
    fn set(&self, check: &Check, passes: bool) -> Result<()> {
        let (is_up, flag) = (passes != check.reverse, self.directory.join(&check.name));
        if check.is_interface {
            let state = if is_up { "up" } else { "down" };
            self.namespace
                .ip(&["link", "set", &format!("{}-far", check.name), state])?;
        } else if is_up {
            fs::write(flag, "")?;
        } else if flag.exists() {
            fs::remove_file(flag)?;
        }
        Ok(())
    }

    fn look(&mut self) -> Result<Seen> {
        for daemon in &mut self.daemons {
            if let Some(status) = daemon.exit_status()? {
                bail!(
                    "the daemon of {} ended with {status}",
                    self.namespace.name()
                );
            }
        }
        let addresses = self.namespace.enter(|| {
            let all = nix::ifaddrs::getifaddrs()?
                .filter_map(|entry| Some(entry.address?.as_sockaddr_in()?.ip()));
            nix::Result::Ok(all.filter(|address| address.octets()[3] > 100).collect())
        })??;
        let mut seen = Seen {
            addresses,
            ..Seen::default()
        };
        for record in fs::read_dir(self.directory.join("ran"))? {
            seen.ran
                .insert(record?.file_name().to_string_lossy().into());
        }
        for record in fs::read_dir(self.directory.join("hooks"))? {
            let record = record?;
            if let Some(last) = fs::read_to_string(record.path())?.lines().last() {
                seen.hooks
                    .insert(record.file_name().to_string_lossy().into(), last.to_owned());
            }
        }
        Ok(seen)
    }
}

/// Starts one Consul server, which keeps everything in memory, on the switch itself.
fn start_store(switch: &Namespace, logs: &Path) -> Result<Process> {
    // Set a fixed MAC address. A bridge otherwise changes it when ports are added or removed.
    switch.ip(&["link", "set", "network", "address", "02:00:00:00:00:01"])?;
    switch.ip(&["address", "add", &format!("{STORE}/24"), "dev", "network"])?;
    let mut command = switch.command(parts::consul()?);
    command.args([
        "agent",
        "-dev",
        "-log-level=warn",
        "-hcl=disable_update_check=true",
        "-hcl=connect{enabled=false}",
    ]);
    command.args([format!("-bind={STORE}"), format!("-client={STORE}")]);
    let store = Process::start(command, &Log::default(), &logs.join("consul.log"))?;
    let connect = || TcpStream::connect((STORE, 8500)).map_err(|error| error.to_string());
    switch.enter(|| until("Consul", super::LIMIT, connect))??;
    Ok(store)
}
