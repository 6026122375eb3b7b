//! Pure: finds and reads the files that describe the groups.

use std::path::{Path, PathBuf};

use super::describe::Lines;
use super::file::File;
use super::file::variables::{self, Variables};
use super::flags::Flags;
use super::options::{CONFIG, CONFIG_DIR, IP, VIP_MANAGER_CONFIG};
use super::origin::{Origin, Written};
use super::report::{Fault, Findings, WarningKind};
use super::texts::Texts;
use super::{Sources, machine_file};

/// Stand for the file of a group that is described by environment variables or by flags alone.
const ENVIRONMENT: &str = "VIP_*";
const FLAGS: &str = "the flags";
const NO_FILE: &str = "the flags and variables, as there is no --config";

/// Reads the files named by flags, in the order of the flags, then those in the directory, sorted
/// by name.
pub(super) fn read(
    flags: &Flags,
    sources: &Sources<'_>,
    findings: &mut Findings,
    lines: &mut Lines,
    texts: &mut Texts,
) -> Vec<File> {
    let typed = match flags.has_go_flag {
        true => VIP_MANAGER_CONFIG,
        false => CONFIG,
    };
    let flag = Origin::Flag(typed.flag);
    let mut paths: Vec<_> = named(flags)
        .map(|path| (path.clone(), flag.clone()))
        .collect();
    match directory(flags) {
        Some(directory) => paths.extend(listed(directory, sources, findings, lines)),
        None if paths.is_empty() && flags.get(IP.name).is_some() => {
            return vec![File::without_settings(Path::new(FLAGS))];
        }
        None if paths.is_empty() => {
            // Debian's package of vip-manager is configured by environment variables alone.
            let mut keys = ["VIP_TRIGGER_KEY", "VIP_KEY"]
                .iter()
                .filter_map(|name| (sources.environment)(name));
            if keys.any(|key| !key.is_empty()) {
                return vec![File::without_settings(Path::new(ENVIRONMENT))];
            }
            findings.problem_at(typed.name, &flag, Fault::NoFile);
        }
        None => {}
    }
    let read = |(path, origin): (PathBuf, Origin)| match (sources.read)(&path) {
        Ok(bytes) => {
            texts.add(&path, &bytes);
            let file = File::parse_or_report(typed.name, &path, &bytes, false, findings)?;
            machine_file::complete(file, sources, findings, texts)
        }
        Err(error) => {
            let written = Written::new(path.display().to_string(), origin);
            findings.problem(typed.name, &written, Fault::Unreadable(error));
            None
        }
    };
    paths.into_iter().filter_map(read).collect()
}

/// Reads the one file of a follower, which needs none. A file of variables has no settings of its own.
pub(super) fn read_for_follower(
    flags: &Flags,
    sources: &Sources<'_>,
    findings: &mut Findings,
    texts: &mut Texts,
) -> (Vec<File>, Variables) {
    const VARIABLE: &str = "VIP_CONFIG";
    let typed = flags
        .config
        .first()
        .map(|path| (path.clone(), Origin::Flag(CONFIG.flag)));
    let variable = || {
        Some((
            (sources.environment)(VARIABLE)?.into(),
            Origin::Environment(VARIABLE.to_owned()),
        ))
    };
    let named = typed
        .or_else(variable)
        .filter(|(path, _)| !path.as_os_str().is_empty());
    let Some((path, origin)) = named else {
        return (
            vec![File::without_settings(Path::new(NO_FILE))],
            Variables::new(),
        );
    };
    let bytes = match (sources.read)(&path) {
        Ok(bytes) => bytes,
        Err(error) => {
            let written = Written::new(path.display().to_string(), origin);
            findings.problem(CONFIG.name, &written, Fault::Unreadable(error));
            return (Vec::new(), Variables::new());
        }
    };
    texts.add(&path, &bytes);
    match variables::parse(&path, &bytes, findings) {
        Some(variables) => (vec![File::without_settings(&path)], variables),
        None => (
            Vec::from_iter(File::parse_or_report(
                CONFIG.name,
                &path,
                &bytes,
                true,
                findings,
            )),
            Variables::new(),
        ),
    }
}

/// Returns the files named on the command line.
pub(super) fn named(flags: &Flags) -> impl Iterator<Item = &PathBuf> {
    let paths = flags.vip_manager_config.iter();
    paths.filter(|path| !path.as_os_str().is_empty())
}

/// Returns the directory of configuration files, if one is set.
pub(super) fn directory(flags: &Flags) -> Option<&Path> {
    let directory = flags.config_dir.as_deref();
    directory.filter(|directory| !directory.as_os_str().is_empty())
}

fn listed(
    directory: &Path,
    sources: &Sources<'_>,
    findings: &mut Findings,
    lines: &mut Lines,
) -> Vec<(PathBuf, Origin)> {
    let flag = Origin::Flag(CONFIG_DIR.flag);
    let mut paths = match (sources.list)(directory) {
        Ok(paths) => paths,
        Err(error) => {
            let written = Written::new(directory.display().to_string(), flag);
            findings.problem(CONFIG_DIR.name, &written, Fault::UnreadableDirectory(error));
            return Vec::new();
        }
    };
    paths.retain(|path| !is_hidden(path));
    paths.sort();
    // What editors and package managers leave there describes no group.
    let (groups, skipped): (Vec<_>, Vec<_>) = paths.into_iter().partition(|path| is_group(path));
    for path in skipped {
        let written = Written::new(path.display().to_string(), flag.clone());
        // Other programs read such files from their directories, so it is probably meant to be read.
        match ends_in(&path, &["conf", "cfg"]) {
            true => findings.warning("file", &written, WarningKind::SkippedFile),
            false => lines.add("skipped", Some(&written), Clone::clone),
        }
    }
    groups
        .into_iter()
        .map(|path| (path, flag.clone()))
        .collect()
}

/// Returns whether a file in a directory of groups describes one.
pub(super) fn is_group(path: &Path) -> bool {
    !is_hidden(path) && ends_in(path, &["yml", "yaml"])
}

fn is_hidden(path: &Path) -> bool {
    path.file_name()
        .is_none_or(|name| name.as_encoded_bytes().starts_with(b"."))
}

fn ends_in(path: &Path, extensions: &[&str]) -> bool {
    path.extension()
        .is_some_and(|own| extensions.iter().any(|one| own.eq_ignore_ascii_case(one)))
}
