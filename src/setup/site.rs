//! Pure: describes a site, the set of machines that share a private etcd, in the format that `init`
//! writes and `join` reads.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use serde::{Deserialize, Serialize};

use super::change::Change;
use super::group::{Group, assign_ports, is_name};

/// The format version of `ca/site.json` and `NAME.join`. Versions 1 and 2 can still be read; they
/// have the same fields, except for `changes`.
pub(super) const FORMAT: u32 = 3;
/// The format version of a site in which a group has `entries`. Releases up to 0.9 refuse this
/// version; they would otherwise set up the site without those groups.
const FORMAT_WITH_ENTRIES: u32 = 4;

/// The directory into which `init` writes the shared config files, which are identical on all
/// machines.
pub(super) const ADDRESSES: &str = "addresses";

/// The maximum number of etcd members, as recommended by etcd: each additional member slows down
/// every write.
const MAX_MACHINES: usize = 7;
const MAX_ADDED_HOSTS: usize = 25;
/// The maximum number of groups, which matches VRRP's limit on virtual routers.
const MAX_GROUPS: usize = 255;

/// The content of `ca/site.json`.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Site {
    pub(super) format: u32,
    /// etcd's initial cluster token, which is unique to this site.
    pub(super) token: String,
    /// etcd's client port. Its peer port is `etcd_port + 1`.
    pub(super) etcd_port: u16,
    /// The machines that run an etcd member.
    pub(super) machines: Vec<Machine>,
    /// The hosts that were added later with `--add-host`, and run no etcd member.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) further_hosts: Vec<Machine>,
    /// The sequence number of the latest `--add-host` or `--remove-host` for each name. A name that
    /// is not in `further_hosts` was removed. Versions up to 0.9 ignore this field.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) host_changes: BTreeMap<String, usize>,
    /// All VIP changes since the first `init`, oldest first. They are already applied to the groups
    /// in `machines` and `further_hosts`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) changes: Vec<Change>,
    /// Whether each group's config file is identical on all machines, with the host-specific
    /// settings in a separate file.
    ///
    /// Older versions of `join` ignore this field, and write the host-specific settings into the
    /// group's config file itself. Machines with either file layout can work together in one site.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) shares_files: bool,
    pub(super) ca: String,
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Machine {
    pub(super) name: String,
    pub(super) address: IpAddr,
    pub(super) is_witness: bool,
    pub(super) groups: Vec<Group>,
}

/// The content of `NAME.join`. It does not implement `Debug`, because it contains a private key.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct JoinFile {
    pub(super) machine: Machine,
    pub(super) site: Site,
    /// True if the etcd cluster is known to exist, as in every file from `init --update`. `join`
    /// then does not bootstrap a new cluster, unless the operator passes `--first-time`.
    #[serde(default)]
    pub(super) has_cluster: bool,
    /// The groups that the `init --update` which wrote this file has added to the site. Versions up
    /// to 0.9 ignore this field.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) added_groups: Vec<String>,
    pub(super) certificate: String,
    pub(super) key: String,
}

impl Site {
    pub(super) const fn peer_port(&self) -> u16 {
        self.etcd_port.saturating_add(1)
    }

    pub(super) fn client_url(&self, machine: &Machine) -> String {
        format!(
            "https://{}",
            SocketAddr::new(machine.address, self.etcd_port)
        )
    }

    pub(super) fn peer_url(&self, machine: &Machine) -> String {
        format!(
            "https://{}",
            SocketAddr::new(machine.address, self.peer_port())
        )
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &Machine> {
        self.machines.iter().chain(&self.further_hosts)
    }

    pub(super) fn all_mut(&mut self) -> impl Iterator<Item = &mut Machine> {
        self.machines.iter_mut().chain(&mut self.further_hosts)
    }

    pub(super) fn is_member(&self, machine: &Machine) -> bool {
        self.machines
            .iter()
            .any(|member| member.name == machine.name)
    }

    /// Records that the host `name` was added or removed at the time `now`, in seconds since 1970.
    ///
    /// The sequence number is the time rather than a count, so that it also rises if the operator
    /// uses an older copy of the `ca` directory. It still rises if the clock was set back.
    pub(super) fn record_host_change(&mut self, name: &str, now: usize) {
        let number = self.host_changes.entry(name.to_owned()).or_default();
        *number = now.max(number.saturating_add(1));
    }

    /// Returns the groups that were added since `before`, an earlier version of this site.
    pub(super) fn groups_since<'a>(&'a self, before: &'a Self) -> impl Iterator<Item = &'a Group> {
        let groups = |site: &'a Self| site.all().take(1).flat_map(|machine| &machine.groups);
        groups(self).filter(move |new| groups(before).all(|old| old.name != new.name))
    }

    /// Sets the oldest format version that can describe this site.
    pub(super) fn set_format(&mut self) {
        let mut groups = self.machines.iter().flat_map(|machine| &machine.groups);
        self.format = match groups.all(|group| group.entries.is_empty()) {
            true => FORMAT,
            false => FORMAT_WITH_ENTRIES,
        };
    }

    pub(super) fn assign_ports(&mut self) {
        let changes = self.changes.clone();
        let removed = Vec::from_iter(changes.iter().filter_map(Change::removed_group));
        for machine in self.all_mut() {
            assign_ports(&mut machine.groups, &removed);
        }
    }

    /// Returns a problem for each size limit that the site exceeds. Check this first, because the
    /// other checks take quadratic time.
    pub(super) fn excess(&self) -> Vec<String> {
        let mut problems = Vec::new();
        if self.machines.len() > MAX_MACHINES {
            problems.push(format!("at most {MAX_MACHINES} machines are allowed here, because each runs an etcd member; add more hosts later with `init --update` and --add-host"));
        }
        if self.further_hosts.len() > MAX_ADDED_HOSTS {
            problems.push(format!(
                "a site can have at most {MAX_ADDED_HOSTS} hosts added with --add-host; set up a second site"
            ));
        }
        if self
            .all()
            .any(|machine| machine.all_groups().count() > MAX_GROUPS)
        {
            problems.push(too_many_groups());
        }
        problems
    }

    /// Returns the problems of a site that has too few machines, or only witnesses.
    pub(super) fn shortage(&self) -> Vec<String> {
        let mut problems = Vec::new();
        if self.machines.iter().all(|machine| machine.is_witness) {
            problems.push(
                "specify each machine that may hold the VIP with --host NAME=ADDRESS".to_owned(),
            );
        }
        if self.machines.len() == 2 {
            problems.push(
                "two machines are not enough for failover, because neither can distinguish a \
                 dead peer from a broken network; add a third machine, however small, with \
                 --witness NAME=ADDRESS"
                    .to_owned(),
            );
        }
        if self.machines.len() == 1 && !self.further_hosts.is_empty() {
            problems.push("no failover is possible while only one machine runs etcd; run `vip-elector leave`, then run init again with three machines".to_owned());
        }
        problems
    }

    pub(super) fn problems(&self) -> Vec<String> {
        let mut problems = Vec::new();
        if !(1..=FORMAT_WITH_ENTRIES).contains(&self.format) || !is_name(&self.token) {
            problems.push(
                "this version of vip-elector cannot use the file; install the version that created it"
                    .to_owned(),
            );
        }
        let has_valid_names = self.host_changes.keys().all(|name| is_name(name));
        if !has_valid_names || !self.changes.iter().all(Change::is_valid) {
            problems.push(
                "the file's list of changes is damaged or was edited; copy the file again"
                    .to_owned(),
            );
        }
        if !(1024..u16::MAX).contains(&self.etcd_port) {
            problems.push("--etcd-port must be from 1024 to 65534".to_owned());
        }
        for (position, machine) in self.all().enumerate() {
            problems.extend(machine.problems());
            for earlier in self.all().take(position) {
                let both = format!("{} and {}", earlier.name, machine.name);
                if earlier.name.eq_ignore_ascii_case(&machine.name)
                    || earlier.address == machine.address
                {
                    problems.push(format!(
                        "{both} need different names and different IP addresses"
                    ));
                }
                let kind = |address: IpAddr| (address.is_ipv4(), address.is_loopback());
                if kind(earlier.address) != kind(machine.address) {
                    problems.push(format!("{both} cannot reach each other; use only IPv4 or only IPv6 addresses, and no loopback address"));
                }
            }
        }
        problems
    }
}

impl Machine {
    /// Returns the groups that have their own config file, and their entries.
    pub(super) fn all_groups(&self) -> impl Iterator<Item = &Group> + Clone {
        self.groups.iter().flat_map(Group::with_entries)
    }

    pub(super) fn problems(&self) -> Vec<String> {
        let names = self
            .all_groups()
            .map(|group| &group.name)
            .chain([&self.name]);
        let advice = |name| {
            format!("'{name}' is not a valid name; use up to 63 letters, digits, '-', '_' and '.'")
        };
        let mut problems = Vec::from_iter(names.filter(|name| !is_name(name)).map(advice));
        let address = self.address;
        let needs_a_zone = matches!(address, IpAddr::V6(ipv6) if ipv6.is_unicast_link_local());
        if address.is_unspecified() || address.is_multicast() || needs_a_zone {
            problems.push(format!(
                "{} cannot be reached at {address}; use the machine's own permanent IP address",
                self.name
            ));
        }
        for (position, Group { name, .. }) in self.all_groups().enumerate() {
            if self
                .all_groups()
                .take(position)
                .any(|group| group.name == *name)
            {
                problems.push(format!(
                    "a group named '{name}' already exists; choose another name with --name"
                ));
            }
        }
        problems
    }
}

impl JoinFile {
    pub(super) fn problems(&self) -> Vec<String> {
        let (own, mut problems) = (&self.machine, self.site.excess());
        problems.extend((own.all_groups().count() > MAX_GROUPS).then(too_many_groups));
        if !problems.is_empty() {
            return problems;
        }
        if !self
            .site
            .all()
            .any(|listed| listed.name == own.name && listed.address == own.address)
        {
            problems.push(
                "the .join file is for a machine that its site does not list; create a new file with `init --update`"
                    .to_owned(),
            );
        }
        [
            problems,
            self.site.shortage(),
            self.site.problems(),
            own.problems(),
        ]
        .concat()
    }

    pub(super) fn is_member(&self) -> bool {
        self.site.is_member(&self.machine)
    }

    /// Returns all other machines of the site, including those without an etcd member.
    pub(super) fn neighbours(&self) -> impl Iterator<Item = &Machine> {
        self.site
            .all()
            .filter(|machine| machine.name != self.machine.name)
    }

    /// Returns the other machines that run an etcd member.
    pub(super) fn others(&self) -> impl Iterator<Item = &Machine> {
        self.site
            .machines
            .iter()
            .filter(|machine| machine.name != self.machine.name)
    }

    pub(super) fn peer_url(&self) -> String {
        self.site.peer_url(&self.machine)
    }
}

fn too_many_groups() -> String {
    format!("a site can have at most {MAX_GROUPS} groups; put several VIPs in one group")
}
