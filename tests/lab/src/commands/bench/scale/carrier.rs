//! Pure: the ways to run many groups on a host, and how each is set up.

use std::path::Path;

use vip_lab::cluster::{CHECK_ID, Group, Program, Setup};
use vip_lab::usage;

use super::super::stack::Programs;
use super::scene::PROBE_INTERVAL;

/// Starts the program `$0` once for each group, with all other arguments and a separate port for
/// heartbeats, and ends when all of them have ended. A signal to the process group reaches them as
/// well.
const ONE_FOR_EACH: &str = r#"
trap : TERM
port=8547
for file in {directory}/groups/*.yml; do
  "$0" --vip-manager-config="$file" --peer-listen=0.0.0.0:$port "$@" &
  port=$((port + 1))
done
wait
wait
"#;

/// A way to run many groups on a host.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Deployment {
    /// vip-elector: one process for all groups.
    One,
    /// Like `One`, but with the other vip-elector version given by `--with`.
    Other,
    /// vip-elector: a process for each group.
    Each,
    /// keepalived: a VRRP instance for each group.
    Keepalived,
}

impl Deployment {
    /// Returns its name in tables.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::One => "vip-elector",
            Self::Other => "other",
            Self::Each => "vip-elector, a process for each",
            Self::Keepalived => "keepalived",
        }
    }

    /// Returns the numbers of groups to measure this deployment with, or `None` to use those of the
    /// plan.
    ///
    /// The lists end at hard limits: fifty processes need more than the 200 connections that a
    /// Consul agent accepts from one address, and an interface has 255 VRRP router IDs.
    pub(super) fn groups(self) -> Option<&'static [u16]> {
        match self {
            Self::One | Self::Other => None,
            Self::Each => Some(&[1, 10, 30, 50]),
            Self::Keepalived => Some(&[1, 10, 100, 255]),
        }
    }

    /// Returns whether this deployment guarantees that no split brain occurs.
    pub(super) fn promises(self) -> bool {
        match self {
            Self::One | Self::Other | Self::Each => true,
            Self::Keepalived => false,
        }
    }

    /// Returns the cluster description for this deployment.
    ///
    /// # Errors
    ///
    /// Returns a message that names a missing program, and how to get it.
    pub(super) fn setup(self, groups: u16, programs: &Programs) -> Result<Setup, String> {
        let counters = serde_json::from_str(usage::COUNTERS).map_err(|error| error.to_string())?;
        let setup = Setup::new()
            .groups(groups)
            .probe_every(PROBE_INTERVAL)
            .consul(counters);
        let daemon = &programs.daemon;
        Ok(match self {
            Self::One => setup.daemon(Program::manager(daemon)),
            Self::Other => {
                let other = programs.other.as_ref();
                setup.daemon(Program::manager(
                    other.ok_or("specify its executable with --with")?,
                ))
            }
            Self::Each => setup.daemon(one_for_each(daemon)),
            Self::Keepalived => {
                let program = Program::new(programs.keepalived.clone()?).args([
                    "--dont-fork",
                    "--log-console",
                    "--vrrp",
                    "--use-file={directory}/keepalived.conf",
                    "--pid={directory}/keepalived.pid",
                    "--vrrp_pid={directory}/vrrp.pid",
                ]);
                setup
                    .lockless()
                    .file("keepalived.conf", keepalived_conf(groups))
                    .daemon(program)
            }
        })
    }
}

fn one_for_each(daemon: &Path) -> Program {
    Program::new("/bin/sh")
        .args(["-c", ONE_FOR_EACH])
        .args([daemon.display().to_string()])
        .args([
            format!("--check-id={CHECK_ID}"),
            "--addr=127.0.0.1:8500".to_owned(),
            "--manage-vip".to_owned(),
        ])
}

/// Returns keepalived's configuration, which is the same on all hosts: every default, no priority
/// and no preemption.
fn keepalived_conf(groups: u16) -> String {
    let instance = |number: u16| {
        let address = Group::numbered(number).address();
        format!(
            "vrrp_instance vip{number} {{
    state BACKUP
    nopreempt
    interface eth0
    virtual_router_id {number}
    virtual_ipaddress {{
        {address} dev eth0
    }}
}}
"
        )
    };
    (1..=groups).map(instance).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keepalived_config_has_one_instance_per_group() {
        let file = keepalived_conf(3);
        assert_eq!(file.matches("vrrp_instance").count(), 3);
        assert!(file.contains("virtual_router_id 3\n"));
        assert!(file.contains("fd00:77::1:2 dev eth0"));
    }
}
