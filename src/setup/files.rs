//! Pure: the files that `join` installs.

use std::io;
use std::net::SocketAddr;
use std::path::Path;

use serde_json::Value;

use super::change::Change;
use super::group::{self, Group};
use super::shared;
use super::site::{JoinFile, Site};
use crate::config::{self, Config, Flags, Problem, Sources};
pub(super) use crate::private_etcd::{CA, CERTIFICATE, DATA, ETCD, KEY, SETTINGS};

pub(super) const DIRECTORY: &str = "/etc/vip-elector/etcd";
/// The machine file, with the host-specific settings. Shared config files refer to it through
/// `machine-file`.
pub(super) const MACHINE: &str = "/etc/vip-elector/etcd/machine.yml";
/// A file that lists the groups that `join` has started on this machine, one per line. It is in
/// [`DIRECTORY`], so `leave` and a package purge delete it.
pub(super) const STARTED: &str = "/etc/vip-elector/etcd/started";
/// A file that records the VIP changes that `join` has applied on this machine.
pub(super) const CHANGES: &str = "/etc/vip-elector/etcd/changes.json";
/// The path prefix of old etcd data that was moved aside; a number is appended. It is inside
/// [`DATA`], which may be a separate filesystem, and which `leave` and a package purge delete.
pub(super) const SET_ASIDE: &str = "/var/lib/vip-elector-etcd/set-aside-";
pub(super) const USER: &str = "/etc/sysusers.d/vip-elector-etcd.conf";
pub(super) const DROP_IN: &str = "/etc/systemd/system/vip-elector@.service.d/private-etcd.conf";
/// The environment file with the cluster settings for etcd's first start. If etcd has no data yet,
/// its systemd unit starts it only if this file exists, and then deletes the file.
pub(super) const FIRST_START: &str = "/run/vip-elector-etcd.env";

/// A file to install, as its path and content.
pub(super) type File = (String, String);

pub(super) fn unit(group: &str) -> String {
    format!("vip-elector@{group}")
}

pub(super) fn configuration(group: &str) -> String {
    format!("/etc/vip-elector/{group}.yml")
}

pub(super) fn local(group: &str) -> String {
    let path = config::local_file(configuration(group).as_ref());
    path.to_string_lossy().into_owned()
}

/// Returns whether a config file's text refers to the private etcd. This is a text search, so it
/// also works on an invalid file.
pub(super) fn is_for_site(text: &str) -> bool {
    names(text, CA) || is_shared(text)
}

/// Returns whether a config file is of the kind that is identical on all machines. Such a file
/// takes its host-specific settings from `etcd/machine.yml`, which it may name by a relative path.
pub(super) fn is_shared(text: &str) -> bool {
    names(text, "etcd/machine.yml")
}

/// Returns whether two config files are identical apart from lines of comment, which differ between
/// releases.
pub(super) fn has_same_settings(one: &str, other: &str) -> bool {
    let is_setting = |line: &&str| !line.trim_start().starts_with('#');
    one.lines()
        .filter(is_setting)
        .eq(other.lines().filter(is_setting))
}

fn names(text: &str, path: &str) -> bool {
    let mut settings = text.lines().filter_map(|line| line.split('#').next());
    settings.any(|setting| setting.contains(path))
}

pub(super) fn scripts_drop_in(group: &str) -> String {
    format!("/etc/systemd/system/{}.service.d/scripts.conf", unit(group))
}

pub(super) fn user() -> File {
    (
        USER.to_owned(),
        format!("u {ETCD} - \"The etcd of vip-elector\"\n"),
    )
}

pub(super) fn changes(made: &[Change]) -> File {
    (
        CHANGES.to_owned(),
        format!("{:#}\n", serde_json::json!(made)),
    )
}

/// Returns the files that give the daemon access to etcd: the systemd drop-in, CA, key and
/// certificate. Every `join` rewrites them.
pub(super) fn access(join: &JoinFile) -> [File; 4] {
    let drop_in = format!(
        "# The daemon stops before its etcd does, and may read {KEY}.\n\
         [Unit]\nAfter={ETCD}.service\n\n[Service]\nSupplementaryGroups={ETCD}\n"
    );
    [
        (DROP_IN, &drop_in),
        (CA, &join.site.ca),
        (KEY, &join.key),
        (CERTIFICATE, &join.certificate),
    ]
    .map(|(path, text)| (path.to_owned(), text.clone()))
}

/// Returns the lines of `etcd.env` that identify the member: its name, cluster token and peer URL.
pub(super) fn identity(join: &JoinFile) -> String {
    format!(
        "ETCD_NAME={}\nETCD_INITIAL_CLUSTER_TOKEN={}\nETCD_INITIAL_ADVERTISE_PEER_URLS={}",
        join.machine.name,
        join.site.token,
        join.peer_url()
    )
}

pub(super) fn settings(join: &JoinFile) -> File {
    let (identity, peers, clients) = (
        identity(join),
        join.peer_url(),
        join.site.client_url(&join.machine),
    );
    let text = format!(
        "# For {ETCD}.service. After a change, restart it on one machine at a time.
{identity}
ETCD_LISTEN_PEER_URLS={peers}
ETCD_LISTEN_CLIENT_URLS={clients}
ETCD_ADVERTISE_CLIENT_URLS={clients}
ETCD_DATA_DIR={DATA}
# A member that has lost its data must not form a cluster. `vip-elector join --repair` brings it back.
ETCD_INITIAL_CLUSTER_STATE=existing

# Only the machines of this CA are served.
ETCD_CLIENT_CERT_AUTH=true
ETCD_TRUSTED_CA_FILE={CA}
ETCD_CERT_FILE={CERTIFICATE}
ETCD_KEY_FILE={KEY}
ETCD_PEER_CLIENT_CERT_AUTH=true
ETCD_PEER_TRUSTED_CA_FILE={CA}
ETCD_PEER_CERT_FILE={CERTIFICATE}
ETCD_PEER_KEY_FILE={KEY}

# Milliseconds. etcd has a new leader before the lock-delay of a dead host is over.
ETCD_HEARTBEAT_INTERVAL=50
ETCD_ELECTION_TIMEOUT=400
ETCD_PRE_VOTE=true

# These bound the memory and the disk.
ETCD_AUTO_COMPACTION_MODE=revision
ETCD_AUTO_COMPACTION_RETENTION=1000
ETCD_QUOTA_BACKEND_BYTES=134217728
ETCD_SNAPSHOT_COUNT=5000
ETCD_MAX_WALS=2

ETCD_LOGGER=zap
# For warn, see: systemctl cat {ETCD}
ETCD_LOG_LEVEL=error
"
    );
    (SETTINGS.to_owned(), text)
}

/// Generates `machine.yml`, the host-specific settings that all groups on this machine use. The
/// heartbeat port in it is only a default, which each group's config file overrides.
pub(super) fn machine(join: &JoinFile) -> File {
    let heartbeats = SocketAddr::new(join.machine.address, group::FIRST_PORT);
    let (top, own) = of_machine(join, heartbeats);
    let mut text = "# `vip-elector join` writes this file anew. What else differs on this machine belongs in ../local/.\n".to_owned();
    text.extend(top.iter().map(|(key, value)| group::line(key, value)));
    text += "\nvip-elector:\n";
    for (key, value) in own
        .iter()
        .chain([&("witness", join.machine.is_witness.into())])
    {
        text += &format!("  {}", group::line(key, value));
    }
    (MACHINE.to_owned(), text)
}

type Pairs = Vec<(&'static str, Value)>;

/// Returns the host-specific settings: the top-level keys, and those under `vip-elector:`.
fn of_machine(join: &JoinFile, heartbeats: SocketAddr) -> (Pairs, Pairs) {
    let top = vec![
        ("trigger-value", join.machine.name.as_str().into()),
        ("dcs-type", "etcd".into()),
        ("dcs-endpoints", endpoints(join)),
    ];
    let own = vec![
        ("etcd-ca-file", CA.into()),
        ("etcd-cert-file", CERTIFICATE.into()),
        ("etcd-key-file", KEY.into()),
        ("peer-listen", heartbeats.to_string().into()),
    ];
    (top, own)
}

/// Returns the files to install for a group. The config file comes last, because its existence
/// marks the group as installed.
pub(super) fn of_group(join: &JoinFile, group: &Group) -> Vec<File> {
    let (site, name) = (&join.site, &group.name);
    let mut files = Vec::new();
    if group.runs_as_root {
        let scripts = include_str!("../../systemd/vip-elector.service.d/scripts.conf");
        files.push((scripts_drop_in(name), scripts.to_owned()));
    }
    if site.shares_files && !join.machine.is_witness {
        files.extend(shared::local_text(site, group).map(|text| (local(name), text)));
    }
    let text = match site.shares_files {
        true => shared_text(site, group),
        false => per_machine_text(join, group),
    };
    files.push((configuration(name), text));
    files
}

pub(super) fn shared_text(site: &Site, group: &Group) -> String {
    shared::text(site, group, MACHINE)
}

/// Returns a self-contained config file that includes the host-specific settings, as used by sites
/// set up with 0.6 or earlier.
fn per_machine_text(join: &JoinFile, group: &Group) -> String {
    let (top, mut own) = of_machine(join, heartbeats(join, group));
    own.extend(join.machine.is_witness.then(|| ("witness", true.into())));
    format!(
        "# After a change: sudo systemctl reload {}\n# `vip-elector join` keeps your edits, and only updates IP addresses.\n{}",
        unit(&group.name),
        group.file(&top, &own)
    )
}

pub(super) const fn heartbeats(join: &JoinFile, group: &Group) -> SocketAddr {
    SocketAddr::new(join.machine.address, group.port)
}

/// Returns a config file's text with `dcs-endpoints` updated; `None` if the operator has changed
/// the format of that line.
pub(super) fn with_endpoints(join: &JoinFile, text: &str) -> Option<String> {
    let is_ours =
        |line: &&str| line.starts_with("dcs-endpoints: [") && line.trim_end().ends_with(']');
    let old = text.split_inclusive('\n').find(is_ours)?;
    Some(text.replace(old, &group::line("dcs-endpoints", &endpoints(join))))
}

/// Returns the client URLs of all etcd members, with this machine's own member first.
fn endpoints(join: &JoinFile) -> Value {
    let own = join.is_member().then_some(&join.machine);
    let all = own.into_iter().chain(join.others());
    all.map(|machine| join.site.client_url(machine)).collect()
}

/// Validates a group's settings by loading them from in-memory files, so that it works on any
/// machine and before anything is installed.
pub(super) fn load(join: &JoinFile, group: &Group) -> Result<Config, Vec<String>> {
    let mut group = group.clone();
    group.interface.get_or_insert_with(|| "eth0".to_owned());
    load_text(join, &group.name, per_machine_text(join, &group))
}

/// Loads the `text` of a shared config file as a witness would, without a local file. The result
/// has the file's groups and VIPs, whatever interfaces this machine has.
pub(super) fn load_shared(join: &JoinFile, name: &str, text: &str) -> Option<Config> {
    let mut witness = join.clone();
    witness.machine.is_witness = true;
    load_text(&witness, name, text.to_owned()).ok()
}

fn load_text(join: &JoinFile, name: &str, text: String) -> Result<Config, Vec<String>> {
    let own = [machine(join), (configuration(name), text)];
    let files = Vec::from_iter(access(join).into_iter().chain(own));
    let read = |path: &Path| {
        let found = files.iter().find(|(name, _)| Path::new(name) == path);
        found
            .map(|(_, text)| text.clone().into_bytes())
            .ok_or_else(|| io::ErrorKind::NotFound.into())
    };
    let sources = Sources {
        host_name: &join.machine.name,
        ..Sources::of_files(&read)
    };
    let loaded = config::load(&Flags::for_file(configuration(name)), &sources);
    loaded.map_err(|problems| Vec::from_iter(problems.0.into_iter().map(Problem::without_origin)))
}
