//! Applier: gives a site further groups, each with its own VIP and health check.

use std::net::Ipv4Addr;

use serde_json::{Map, Value, json};
use vip_lab::cluster::VIP;
use vip_lab::observer::Greeter;

use crate::support::init_cluster::Host;

/// The most groups of a site. Their VIPs follow [`VIP`], and must end below the gateway's address.
pub(super) const MOST: u8 = 50;

/// The heartbeat port that `init` gives to the first group.
const FIRST_PORT: u16 = 8547;

/// How many groups a site has, including the one from `init`, and how they are run.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Groups {
    /// One daemon runs all groups. The further ones are entries of its file.
    InOneFile(u8),
    /// Each group has its own file and daemon.
    DaemonForEach(u8),
}

impl Groups {
    pub(super) const ONE: Self = Self::InOneFile(1);

    /// Returns the text that distinguishes this arrangement in a program's name.
    pub(super) fn suffix(self) -> String {
        match self {
            Self::ONE => String::new(),
            Self::InOneFile(count) => format!("-{count}-groups"),
            Self::DaemonForEach(count) => format!("-{count}-daemons"),
        }
    }

    /// Returns the VIPs of the further groups.
    pub(super) fn further_vips(self) -> impl Iterator<Item = Ipv4Addr> {
        self.further().map(vip)
    }

    /// Adds the further groups to the files of `host`. If `preferred` is given, each entry also runs
    /// that command under `health-mode: prefer`.
    pub(super) fn configure(self, host: &mut Host, preferred: Option<&str>) -> anyhow::Result<()> {
        match self {
            Self::ONE => Ok(()),
            Self::InOneFile(_) => {
                let entries = self
                    .further()
                    .map(|number| (name(number), entry(number, preferred)));
                // JSON is also YAML.
                host.configure("groups", &Value::from(Map::from_iter(entries)).to_string())
            }
            Self::DaemonForEach(_) => self.further().try_for_each(|number| {
                host.add_daemon(&name(number), |first| own_file(first, number))
            }),
        }
    }

    /// Returns the numbers of the further groups. The group from `init` has the number 1.
    fn further(self) -> impl Iterator<Item = u8> {
        let (Self::InOneFile(count) | Self::DaemonForEach(count)) = self;
        2..=count
    }
}

fn entry(number: u8, preferred: Option<&str>) -> Value {
    let mut entry = json!({ "ip": format!("{}/24", vip(number)), "health-port": port(number) });
    if let Some(command) = preferred {
        entry["health-mode"] = "prefer".into();
        entry["health-command"] = command.into();
    }
    entry
}

/// Returns the file of a group with its own daemon, given the file of the `first` group.
fn own_file(first: &str, number: u8) -> String {
    let values = [
        ("ip", format!("{}/24", vip(number))),
        ("trigger-key", format!("vip/{}", name(number))),
        (
            "  peer-listen",
            (FIRST_PORT + u16::from(number) - 1).to_string(),
        ),
        ("  health-port", port(number)),
    ];
    let line = |line: &str| {
        let option = line.split(':').next();
        match values.iter().find(|(name, _)| Some(*name) == option) {
            Some((name, value)) => format!("{name}: {value}\n"),
            None => format!("{line}\n"),
        }
    };
    first.lines().map(line).collect()
}

fn name(number: u8) -> String {
    format!("g{number}")
}

fn vip(number: u8) -> Ipv4Addr {
    Ipv4Addr::from_bits(VIP.to_bits() + u32::from(number) - 1)
}

/// Returns the group's `health-port`. Each group uses another loopback address, because a daemon
/// runs identical checks only once.
fn port(number: u8) -> String {
    format!("127.0.0.{number}:{}", Greeter::PORT)
}
