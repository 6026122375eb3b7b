//! Driver: starts a test cluster of vip-elector or keepalived, with equivalent settings for both.

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use vip_lab::cluster::VIP;
use vip_lab::observer::Greeter;
use vip_lab::parts;

use super::groups::Groups;
use super::row::Row;
use crate::bench::keepalived::{Adverts, Instance};
use crate::bench::script;
use crate::bench::stack::{Programs, Stack};
use crate::support::init_cluster::{Host, Layout, Site, Software};

/// The last octet of the group's second VIP. The `Printer` scenario also gives this address to an
/// unrelated machine.
pub(super) const PRINTER: u8 = 101;

/// A program that is measured.
pub(super) enum Contender {
    Ours(Software, Variant, Groups),
    Keepalived(PathBuf, Adverts),
}

/// Which vip-elector runs, and with which timing.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Variant {
    /// The timing is the one that `init` writes.
    NewSite,
    /// No `lock-delay` is configured, as in a cluster set up by version 0.5.
    NoLockDelay,
    /// The program of `--with` runs, with the timing that its own `init` writes.
    OtherVersion,
}

impl Contender {
    /// Returns the variants of `stack`. vip-elector gets one for each of `groups`, or one for each
    /// lock-delay if `groups` is empty. The program of `--with` runs with one lock-delay only.
    pub(super) fn of(
        stack: Stack,
        groups: &[Groups],
        programs: &Programs,
    ) -> anyhow::Result<Vec<Self>> {
        let keepalived = || programs.keepalived.clone().map_err(anyhow::Error::msg);
        let arrangements = if groups.is_empty() {
            &[Groups::ONE]
        } else {
            groups
        };
        let ours = |daemon: &PathBuf, variant| -> anyhow::Result<Vec<Self>> {
            let software = Software::Ours {
                daemon: daemon.clone(),
                etcd: parts::etcd()?,
            };
            let contender = |groups: &Groups| Self::Ours(software.clone(), variant, *groups);
            Ok(arrangements.iter().map(contender).collect())
        };
        Ok(match stack {
            Stack::Ours | Stack::OursEtcd => {
                let mut all = ours(&programs.daemon, Variant::NewSite)?;
                if groups.is_empty() {
                    all.extend(ours(&programs.daemon, Variant::NoLockDelay)?);
                }
                all
            }
            Stack::Other => {
                let other = programs.other.as_ref();
                ours(
                    other.context("the stack `other` needs --with")?,
                    Variant::OtherVersion,
                )?
            }
            Stack::Keepalived => vec![Self::Keepalived(keepalived()?, Adverts::Default)],
            Stack::KeepalivedFast => vec![Self::Keepalived(keepalived()?, Adverts::Fast)],
            Stack::KeepalivedFastest => vec![Self::Keepalived(keepalived()?, Adverts::Fastest)],
            Stack::OursTuned | Stack::OursFastest | Stack::OtherTuned | Stack::VipManager => {
                bail!("with --init, choose --stacks from ours, other and the keepalived stacks")
            }
        })
    }

    pub(super) fn name(&self) -> String {
        let program = match self {
            Self::Ours(_, Variant::NewSite, _) => "vip-elector",
            Self::Ours(_, Variant::NoLockDelay, _) => "vip-elector-unset",
            Self::Ours(_, Variant::OtherVersion, _) => "other",
            Self::Keepalived(_, Adverts::Default) => "keepalived",
            Self::Keepalived(_, Adverts::Fast) => "keepalived-fast",
            Self::Keepalived(_, Adverts::Fastest) => "keepalived-fastest",
        };
        format!("{program}{}", self.groups().suffix())
    }

    fn groups(&self) -> Groups {
        match self {
            Self::Ours(.., groups) => *groups,
            Self::Keepalived(..) => Groups::ONE,
        }
    }

    pub(super) fn is_ours(&self) -> bool {
        matches!(self, Self::Ours(..))
    }

    /// Starts cluster `number` for the scenario `row`, or for the idle test if `row` is `None`.
    pub(super) fn start(
        &self,
        number: usize,
        row: Option<Row>,
        layout: Layout,
        logs: &Path,
    ) -> anyhow::Result<Site> {
        let suffix = format!("-{number:x}");
        let find = |program| script(program).map_err(anyhow::Error::msg);
        let [a, b, c, _] = VIP.octets();
        let second = (row == Some(Row::Printer)).then_some(Ipv4Addr::new(a, b, c, PRINTER));
        let prefers = row == Some(Row::Prefer);
        let check = if prefers {
            format!("{} ! -e {}", find("test")?.display(), failure_file(number))
        } else if row.is_some() {
            let (bash, port) = (find("bash")?, Greeter::PORT);
            format!("{} -c ': </dev/tcp/127.0.0.1/{port}'", bash.display())
        } else {
            find("true")?.display().to_string()
        };
        let mut flags = Vec::from_iter(second.map(|address| format!("--ip={address}/24")));
        if prefers {
            flags.push("--health-mode=prefer".to_owned());
            flags.push(format!("--health-command={check}"));
        }
        let reclaims = row == Some(Row::PreferredStalls);
        let edit = |hosts: &mut [Host]| {
            for host in hosts
                .iter()
                .filter(|_| matches!(self, Self::Ours(_, Variant::NoLockDelay, _)))
            {
                host.unconfigure(&["lock-delay", "peer-interval", "liveness-ttl"])?;
            }
            if reclaims {
                hosts[0].configure("priority", "100")?;
                hosts[0].configure("reclaim-after", "0s")?;
            }
            let preferred = prefers.then_some(check.as_str());
            hosts
                .iter_mut()
                .try_for_each(|host| self.groups().configure(host, preferred))
        };
        let software = match self {
            Self::Ours(software, ..) => software.clone(),
            Self::Keepalived(program, adverts) => Software::Keepalived {
                program: program.clone(),
                configuration: Instance {
                    adverts: *adverts,
                    hosts: &Site::host_names(&suffix),
                    check: &check,
                    prefers: prefers || reclaims,
                    second,
                }
                .configuration(),
            },
        };
        let mut site = Site::start_with(&suffix, &software, layout, (&flags, &edit), logs, logs)?;
        site.watch_groups(self.groups().further_vips())?;
        Ok(site)
    }
}

/// Returns the path of a file whose existence makes the `health-mode: prefer` check fail on all
/// hosts of a cluster.
pub(super) fn failure_file(site: usize) -> String {
    format!("/run/check-fails-{site}")
}
