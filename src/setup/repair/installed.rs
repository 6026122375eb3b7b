//! Applier: reconstructs the site description without a `.join` file, from the files installed by
//! any version of `join` and from etcd's member list.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;

use anyhow::{Context, ensure};
use futures_util::future::join_all;

use crate::setup::etcd::Etcd;
use crate::setup::files::{self, DATA, SETTINGS};
use crate::setup::group::is_name;
use crate::setup::membership::Member;
use crate::setup::site::{FORMAT, JoinFile, Machine, Site};
use crate::setup::{certificates, system};

/// Reconstructs this machine's `.join` file from the installed files. The result contains no
/// groups.
///
/// Also returns etcd's members, as reported by the other machines.
pub(super) async fn read() -> anyhow::Result<(JoinFile, Vec<Member>)> {
    let mut join = from_files()?;
    certificates::check(&join)?;
    let etcd = Etcd::new(&join)?;
    let request = async |machine| etcd.members(&join.site.peer_url(machine)).await;
    let lists = join_all(join.others().map(request)).await;
    let members = Vec::from_iter(lists.into_iter().flatten().flatten());
    // Prefer etcd's member list to the configured endpoints, which may have been edited or may
    // predate a renumbering.
    if !members.is_empty() {
        let listed = members
            .iter()
            .filter_map(|member| Some((socket(member.peer_urls.first()?)?.ip(), &*member.name)));
        let others = Vec::from_iter(listed.filter(|(address, _)| *address != join.machine.address));
        ensure!(
            others.iter().all(|(_, name)| *name != join.machine.name),
            "etcd lists this machine with a different IP address; if you are changing the \
             address, rerun `join` with the new .join file; if another machine has replaced \
             this one, run `sudo vip-elector leave --force` here"
        );
        join.site.machines = machines(&join.machine, others.into_iter());
    }
    Ok((join, members))
}

fn from_files() -> anyhow::Result<JoinFile> {
    ensure!(
        Path::new(SETTINGS).exists(),
        "this machine runs no private etcd ({SETTINGS} does not exist); run the repair on the \
         machine that `sudo vip-elector status` reports, or run join here with this machine's \
         .join file"
    );
    let read = |path: &str| {
        system::read(path.as_ref()).context(
            "a required file is unreadable; run join with a new .join file from `init --update`",
        )
    };
    let settings = read(SETTINGS)?;
    let edited = |name: &str| {
        format!("{name} in {SETTINGS} is missing or was edited; restore the value that join set")
    };
    let setting = |name: &str| {
        let value = settings
            .lines()
            .rev()
            .find_map(|line| line.trim().strip_prefix(name)?.strip_prefix('='));
        value
            .map(|value| value.trim_matches(['"', '\'']))
            .with_context(|| edited(name))
    };
    ensure!(setting("ETCD_DATA_DIR")? == DATA, edited("ETCD_DATA_DIR"));
    let peer_urls = "ETCD_INITIAL_ADVERTISE_PEER_URLS";
    let peer = socket(setting(peer_urls)?).with_context(|| edited(peer_urls))?;
    let (own, etcd_port) = (
        machine(peer.ip(), setting("ETCD_NAME")?),
        peer.port().saturating_sub(1),
    );
    let mut texts = Vec::from_iter(system::installed_groups().into_values());
    texts.retain(|text| !files::is_shared(text));
    texts.extend(system::read(files::MACHINE.as_ref()));
    ensure!(
        !texts.is_empty(),
        "no file in /etc/vip-elector lists the other machines; run join with a new .join file from `init --update`"
    );
    let endpoints = texts
        .iter()
        .flat_map(|text| urls(text))
        .filter(|endpoint| endpoint.port() == etcd_port);
    Ok(JoinFile {
        site: Site {
            format: FORMAT,
            token: setting("ETCD_INITIAL_CLUSTER_TOKEN")?.to_owned(),
            etcd_port,
            machines: machines(&own, endpoints.map(|endpoint| (endpoint.ip(), ""))),
            further_hosts: Vec::new(),
            host_changes: BTreeMap::new(),
            changes: Vec::new(),
            shares_files: false,
            ca: read(files::CA)?,
        },
        machine: own,
        has_cluster: true,
        added_groups: Vec::new(),
        certificate: read(files::CERTIFICATE)?,
        key: read(files::KEY)?,
    })
}

/// Returns `own` and `others` as a list of machines, deduplicated by IP address.
fn machines<'a>(own: &'a Machine, others: impl Iterator<Item = (IpAddr, &'a str)>) -> Vec<Machine> {
    let mut names = BTreeMap::from_iter(others);
    names.insert(own.address, &own.name);
    names
        .into_iter()
        .map(|(address, name)| machine(address, name))
        .collect()
}

/// Builds a `Machine` with an empty list of groups. If `name` is empty or invalid, the IP address
/// is used as its name.
fn machine(address: IpAddr, name: &str) -> Machine {
    let name = if is_name(name) {
        name.to_owned()
    } else {
        address.to_string()
    };
    Machine {
        name,
        address,
        is_witness: false,
        groups: Vec::new(),
    }
}

/// Extracts the `https://IP:PORT` endpoints from a config file by text search, so that any layout
/// works, even in an invalid file.
fn urls(text: &str) -> impl Iterator<Item = SocketAddr> {
    let lines = text.lines().filter_map(|line| line.split('#').next());
    let words = lines.flat_map(|line| line.split([' ', '\t', ',', '"', '\'']));
    words.filter_map(|word| socket(word.trim_matches(['[', ']', '/'])))
}

fn socket(url: &str) -> Option<SocketAddr> {
    url.strip_prefix("https://")?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoints_are_extracted_from_any_yaml_layout() {
        let text = "a: [https://10.0.0.1:1, \"https://[fd00::2]:1\"] # https://10.0.0.9:1\nb:\n  - 'https://10.0.0.3:1/'\n";
        let found = Vec::from_iter(urls(text).map(|socket| socket.ip().to_string()));
        assert_eq!(found, ["10.0.0.1", "fd00::2", "10.0.0.3"]);
    }
}
