//! Pure: checks a shared config file (one that sets `machine-file`, and is identical on all hosts)
//! for conflicts with the other files in its directory.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::{fmt, io};

use super::file::{Entry, File};
use super::group::default_key_of;
use super::layers::Reader;
use super::machine_file::{complete, heartbeats, local_file};
use super::options::{ENABLED, PEER_LISTEN};
use super::origin::Written;
use super::report::{Fault, Findings, Problem};
use super::text::{parse_bool, plain};
use super::{Group, Sources, files};

/// The directories in which systemd keeps a symlink for each enabled service and for each running
/// unit.
///
/// They tell the daemon which config files are in use. Its sandbox prevents it from querying
/// systemd, and a service's runtime directory is no evidence, since a failed start can leave one
/// behind.
const WANTED: &str = "/etc/systemd/system/multi-user.target.wants";
const RUNNING: &str = "/run/systemd/units";

/// A warning about another file in the config directory. It does not prevent the daemon from
/// starting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum DirectoryWarning {
    /// Another file has the same trigger key, heartbeat port or VIP, but no service is known to use
    /// that file. Contains a description of the conflict.
    Duplicate(String),
    /// An override file in `local/` that is never read, because no shared config file has the same
    /// name.
    UnusedOverride(PathBuf),
}

impl fmt::Display for DirectoryWarning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Duplicate(what) => write!(
                f,
                "{what}, or, if one file is only a backup, rename it so that it does not end in .yml; if both files get a service, neither starts"
            ),
            Self::UnusedOverride(path) => write!(
                f,
                "{} is ignored, because no shared config file has the same name",
                plain(&path.display().to_string())
            ),
        }
    }
}

/// Reports an error if another service's config file has the same trigger key, heartbeat port or
/// VIP as `file`. Each service is a separate process, which would not otherwise detect the
/// conflict. Returns warnings about files that no service uses.
pub(super) fn compare(file: &File, reader: &mut Reader<'_>) -> Vec<DirectoryWarning> {
    if file.machine_file().is_none() {
        return Vec::new();
    }
    let sources = &reader.sources;
    let (mut shared, mut warnings) = (vec![file.path.clone()], Vec::new());
    for path in sibling_files(&file.path, sources) {
        // Errors within the other file must not invalidate `file`, so they go to a throwaway
        // reader.
        let ignored = &mut Reader::new(reader.flags, *sources);
        let is_other = path.file_name() != file.path.file_name();
        let other = is_other.then(|| (sources.read)(&path).ok()).flatten();
        let other =
            other.and_then(|bytes| File::parse(&path, &bytes, false, &mut ignored.findings).ok());
        if other
            .as_ref()
            .is_none_or(|other| other.machine_file().is_some())
        {
            shared.push(path.clone());
        }
        let other = other.filter(|other| other.machine_file().is_some());
        let other = other.and_then(|other| complete(other, ignored));
        let repeated = other.map_or_else(Vec::new, |other| conflicts(file, &other));
        match repeated.first() {
            Some(first) if !has_service(&path, sources.list) => {
                warnings.push(DirectoryWarning::Duplicate(first.to_string()));
            }
            Some(_) | None => reader.findings.problems.extend(repeated),
        }
    }
    let mut locals = sibling_files(&local_file(&file.path), sources);
    locals.retain(|local| {
        shared
            .iter()
            .all(|path| path.file_name() != local.file_name())
    });
    warnings.extend(locals.into_iter().map(DirectoryWarning::UnusedOverride));
    warnings
}

/// Returns whether `vip-elector@NAME.service` is enabled or running for the config file `NAME.yml`.
pub(crate) fn has_service(file: &Path, list: &dyn Fn(&Path) -> io::Result<Vec<PathBuf>>) -> bool {
    let Some(name) = file.file_stem().and_then(|stem| stem.to_str()) else {
        return false;
    };
    let lists = |directory: &str, name: String| {
        let all = list(Path::new(directory)).unwrap_or_default();
        all.contains(&Path::new(directory).join(name))
    };
    let unit = format!("vip-elector@{name}.service");
    file.extension().is_some_and(|extension| extension == "yml")
        && (lists(RUNNING, format!("invocation:{unit}")) || lists(WANTED, unit))
}

impl Group {
    /// Returns the trigger key of the first group in a config file, even if other settings are invalid.
    pub(crate) fn key_in_file(path: &Path, follows: bool) -> Option<String> {
        let bytes = vip_base::file::read(path).ok()?;
        let file = File::parse(path, &bytes, follows, &mut Findings::default()).ok()?;
        let (key, _) = keys(&file).next()?;
        Some(key.value)
    }
}

fn sibling_files(path: &Path, sources: &Sources<'_>) -> Vec<PathBuf> {
    // Start from `.`, because the parent of a bare file name is the empty path.
    let directory = Path::new(".").join(path.parent().unwrap_or(path));
    let mut paths = (sources.list)(&directory).unwrap_or_default();
    paths.retain(|path| files::is_group(path));
    paths.sort();
    paths
}

fn conflicts(file: &File, theirs: &File) -> Vec<Problem> {
    let (mut findings, other) = (Findings::default(), || theirs.origin());
    let their_keys = BTreeMap::from_iter(keys(theirs).map(|(key, group)| (key.value, group)));
    for (own, _) in keys(file) {
        if let Some(other) = their_keys.get(&own.value).map(|group| group.origin()) {
            findings.problem("trigger-key", &own, Fault::SameKey { other });
        }
    }
    if let Some(own) = heartbeats(file).filter(|own| heartbeats(theirs) == Some(*own))
        && let Some(entry) = file.own(PEER_LISTEN.name)
    {
        let (own, other) = (Written::new(own.to_string(), entry.origin.clone()), other());
        findings.problem(PEER_LISTEN.name, &own, Fault::SameAddress { other });
    }
    let their_addresses = enabled_groups(theirs)
        .flat_map(|group| addresses(group).map(move |(_, address)| (address, group)));
    let their_addresses = BTreeMap::from_iter(their_addresses);
    for (own, address) in enabled_groups(file).flat_map(addresses) {
        if let Some(other) = their_addresses.get(&address).map(|group| group.origin()) {
            findings.problem("ip", &own, Fault::SameAddress { other });
        }
    }
    findings.problems
}

/// Returns the groups of `file` that this host runs, even if only as a witness.
fn enabled_groups(file: &File) -> impl Iterator<Item = &File> {
    [file].into_iter().chain(file.groups()).filter(|group| {
        let enabled = group.own_value(ENABLED.name);
        group.sets_enabled_locally()
            || enabled.is_none_or(|enabled| parse_bool(&enabled.value) != Some(false))
    })
}

/// Returns the trigger key of each enabled group in `file`, with that group.
fn keys(file: &File) -> impl Iterator<Item = (Written, &File)> {
    let own_key = |group: &File| group.setting("trigger-key")?.single_value();
    enabled_groups(file).filter_map(move |group| {
        let key = own_key(group).or_else(|| default_key_of(group, &own_key(file)?.value))?;
        Some((key, group))
    })
}

fn addresses(file: &File) -> impl Iterator<Item = (Written, IpAddr)> {
    let first = file.setting("ip").and_then(Entry::single_value);
    let more = file
        .addresses()
        .iter()
        .filter_map(|entry| entry.setting("ip").cloned());
    first.into_iter().chain(more).filter_map(|written| {
        let address = written.value.split('/').next()?.parse().ok()?;
        Some((written, address))
    })
}
