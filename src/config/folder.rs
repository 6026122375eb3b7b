//! Pure: compares a file that is the same on all machines with what else is in its folder.

use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::{fmt, io};

use super::file::{Entry, File};
use super::layers::Reader;
use super::machine_file::{complete, heartbeats, local_file};
use super::options::PEER_LISTEN;
use super::origin::Written;
use super::report::{Fault, Findings, Problem};
use super::text::plain;
use super::{Sources, files};

/// Where `systemctl enable` links our services, and where systemd has a link for each unit that runs. The daemon's sandbox
/// cannot ask systemd itself, and a runtime directory may outlast a start that has failed.
const ENABLED: &str = "/etc/systemd/system/multi-user.target.wants";
const RUNNING: &str = "/run/systemd/units";

/// What is wrong with another file of the folder, and stops no start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Stray {
    /// Its key, port or address is this file's too, and no service is known to run it. Contains that in words.
    Copy(String),
    /// A local file without a shared file of its name.
    Unread(PathBuf),
}

impl fmt::Display for Stray {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Copy(what) => write!(
                f,
                "{what}, or give a mere copy a name that does not end in .yml: with a service for both files, neither starts"
            ),
            Self::Unread(path) => write!(
                f,
                "nothing reads {}, because no shared file has that name",
                plain(&path.display().to_string())
            ),
        }
    }
}

/// Refuses a key, a port or an address that the file of another service has, too. Each has a process of its own, which would
/// not notice. Returns what else is to be said of the folder.
pub(super) fn compare(file: &File, reader: &mut Reader<'_>) -> Vec<Stray> {
    if file.machine_file().is_none() {
        return Vec::new();
    }
    let sources = &reader.sources;
    let (mut shared, mut strays) = (vec![file.path.clone()], Vec::new());
    for path in files_beside(&file.path, sources) {
        // Its own mistakes are no reason to refuse this one.
        let ignored = &mut Reader::new(reader.flags, *sources);
        let is_other = path.file_name() != file.path.file_name();
        let other = is_other.then(|| (sources.read)(&path).ok()).flatten();
        let other =
            other.and_then(|bytes| File::parse(&path, &bytes, false, &mut ignored.findings).ok());
        if other.as_ref().is_none_or(|it| it.machine_file().is_some()) {
            shared.push(path.clone());
        }
        let other = other.filter(|it| it.machine_file().is_some());
        let other = other.and_then(|it| complete(it, ignored));
        let repeated = other.map_or_else(Vec::new, |it| repetitions(file, &it));
        match repeated.first() {
            Some(first) if !has_service(&path, sources.list) => {
                strays.push(Stray::Copy(first.to_string()));
            }
            Some(_) | None => reader.findings.problems.extend(repeated),
        }
    }
    let mut locals = files_beside(&local_file(&file.path), sources);
    locals.retain(|local| shared.iter().all(|it| it.file_name() != local.file_name()));
    strays.extend(locals.into_iter().map(Stray::Unread));
    strays
}

/// Returns whether the service that is named after a file is enabled, or runs.
pub(crate) fn has_service(file: &Path, list: &dyn Fn(&Path) -> io::Result<Vec<PathBuf>>) -> bool {
    let Some(name) = file.file_stem().and_then(|it| it.to_str()) else {
        return false;
    };
    let lists = |folder: &str, name: String| {
        let all = list(Path::new(folder)).unwrap_or_default();
        all.contains(&Path::new(folder).join(name))
    };
    let unit = format!("vip-elector@{name}.service");
    file.extension().is_some_and(|it| it == "yml")
        && (lists(RUNNING, format!("invocation:{unit}")) || lists(ENABLED, unit))
}

fn files_beside(path: &Path, sources: &Sources<'_>) -> Vec<PathBuf> {
    // A bare name has an empty folder.
    let folder = Path::new(".").join(path.parent().unwrap_or(path));
    let mut paths = (sources.list)(&folder).unwrap_or_default();
    paths.retain(|path| files::is_group(path));
    paths.sort();
    paths
}

fn repetitions(file: &File, theirs: &File) -> Vec<Problem> {
    let (mut findings, other) = (Findings::default(), || theirs.origin());
    let key = |file: &File| file.setting("trigger-key")?.single_value();
    if let Some((own, same)) = key(file).zip(key(theirs))
        && own.value == same.value
    {
        findings.problem("trigger-key", &own, Fault::SameKey { other: other() });
    }
    if let Some(own) = heartbeats(file).filter(|own| heartbeats(theirs) == Some(*own))
        && let Some(entry) = file.own(PEER_LISTEN.name)
    {
        let (own, other) = (Written::new(own.to_string(), entry.origin.clone()), other());
        findings.problem(PEER_LISTEN.name, &own, Fault::SameAddress { other });
    }
    for (own, address) in addresses(file) {
        if addresses(theirs).any(|(_, same)| same == address) {
            findings.problem("ip", &own, Fault::SameAddress { other: other() });
        }
    }
    findings.problems
}

fn addresses(file: &File) -> impl Iterator<Item = (Written, IpAddr)> {
    let first = file.setting("ip").and_then(Entry::single_value);
    let more = file
        .addresses()
        .iter()
        .filter_map(|it| it.setting("ip").cloned());
    first.into_iter().chain(more).filter_map(|written| {
        let address = written.value.split('/').next()?.parse().ok()?;
        Some((written, address))
    })
}
