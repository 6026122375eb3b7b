//! Applier: injects a hidden defect into a cluster, and verifies that it takes effect.

use std::fs::{self, Permissions};
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, ensure};
use vip_lab::observer::Greeter;
use vip_lab::process::Process;

use super::plan::{Defect, Traffic};
use crate::support::init_cluster::{Hook, Host, Role, Site, WITNESS, drop_incoming, retry_until};

/// A defect to inject, with the mapping of its roles to machines.
pub(super) struct DefectInjector {
    defect: Defect,
    leader: usize,
    tracer: Option<Process>,
}

impl DefectInjector {
    /// Maps the roles to machines, without injecting the defect yet.
    pub(super) fn assign_roles(defect: Defect, site: &Site) -> anyhow::Result<Self> {
        let holder = site.leader()?;
        // The `on-leader` hook only runs at a takeover, so for that defect the current standby gets
        // the leader's role.
        let leader = if defect == Defect::HookFailed {
            1 - holder
        } else {
            holder
        };
        Ok(Self {
            defect,
            leader,
            tracer: None,
        })
    }

    pub(super) fn machine(&self, role: Role) -> usize {
        match role {
            Role::Leader => self.leader,
            Role::Standby => 1 - self.leader,
            Role::Witness => WITNESS,
        }
    }

    /// Injects the defect. A slow disk stays slow until `self` is dropped.
    pub(super) fn apply(&mut self, site: &mut Site, daemon: &Path) -> anyhow::Result<()> {
        let host = |role| &site.hosts[self.machine(role)];
        let standbys_program = || {
            let hook = Hook::of(host(Role::Standby));
            hook.stop_service().map(|()| hook.program)
        };
        match self.defect {
            Defect::Port(role) => {
                host(role).isolate_port()?;
                confirm_unreachable(site, host(role))?;
            }
            Defect::Firewall(role) => {
                drop_incoming(
                    &host(role).namespace,
                    &format!("tcp dport {}", Greeter::PORT),
                )?;
                confirm_unreachable(site, host(role))?;
            }
            Defect::Link(ends, traffic) => {
                let matches: &[&str] = match traffic {
                    Traffic::Everything => &[""],
                    Traffic::EtcdPeers => &["tcp dport 8580", "tcp sport 8580"],
                    Traffic::Heartbeats => &["udp dport 8547", "udp sport 8547"],
                };
                for network in &site.networks {
                    network.drop_between(ends.map(|role| host(role).name()), matches)?;
                }
            }
            Defect::Disk { under, flush_ms } => {
                self.tracer = Some(host(under).delay_flushes(flush_ms, &site.logs)?)
            }
            Defect::HookFailed => fail_takeover(host(Role::Leader), daemon)?,
            Defect::HookMissing => fs::remove_file(standbys_program()?)?,
            Defect::HookNotExecutable => {
                fs::set_permissions(standbys_program()?, Permissions::from_mode(0o644))?
            }
            Defect::Off(role) => site.hosts[self.machine(role)].crash()?,
            Defect::None => {}
        }
        Ok(())
    }

    /// Describes how many frames a bad link has dropped, or how many flushes a slow disk has
    /// delayed. Returns `None` for other defects.
    pub(super) fn effect(&self, site: &Site) -> anyhow::Result<Option<String>> {
        if let Defect::Link(..) = self.defect {
            let counts = site.networks.iter().map(|network| network.dropped());
            let frames = counts.sum::<anyhow::Result<u64>>()?;
            return Ok(Some(format!("{frames} frames dropped")));
        }
        if let Defect::Disk { under, .. } = self.defect {
            let name = site.hosts[self.machine(under)].name();
            let log = fs::read_to_string(site.logs.join(format!("{name}-strace.log")))?;
            let flushes = log.matches("DELAYED").count();
            ensure!(flushes > 0, "strace has delayed no flush: {log}");
            return Ok(Some(format!("{flushes} flushes delayed")));
        }
        Ok(None)
    }
}

fn confirm_unreachable(site: &Site, host: &Host) -> anyhow::Result<()> {
    let address = host.address_for_clients().context("it has no port")?;
    let service = (address, Greeter::PORT).into();
    let connect = || TcpStream::connect_timeout(&service, Duration::from_millis(200));
    ensure!(
        site.client.enter(connect)?.is_err(),
        "the client still reaches {service}"
    );
    Ok(())
}

/// Moves the VIP to `host` after making its `on-leader` hook fail.
fn fail_takeover(host: &Host, daemon: &Path) -> anyhow::Result<()> {
    let hook = Hook::of(host);
    hook.stop_service()?;
    hook.make_fail()?;
    // Ignore the exit status, because `switchover` may correctly report the failed hook.
    let said = host
        .console()
        .operate(daemon, &["switchover", host.name()])
        .output()?;
    retry_until("the hook to fail", || {
        ensure!(hook.has_failed(), "switchover has ended with {said:?}");
        Ok(())
    })
}
