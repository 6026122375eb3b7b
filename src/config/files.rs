//! Pure: finds and reads the files that describe the groups.

use std::path::{Path, PathBuf};

use super::file::File;
use super::file::variables::{self, Variables};
use super::layers::Reader;
use super::machine_file;
use super::options::{CONFIG, CONFIG_DIR, IP, VIP_MANAGER_CONFIG};
use super::origin::{Origin, Written};
use super::report::{Fault, WarningKind};

/// Placeholder file names, shown in messages for a group that is configured only by environment
/// variables or flags.
const ENVIRONMENT: &str = "VIP_*";
const FLAGS: &str = "the flags";
const NO_FILE: &str = "flags and environment, without --config";

/// Reads the files named by flags, in the order of the flags, then those in the directory, sorted
/// by name.
pub(super) fn read(reader: &mut Reader<'_>) -> Vec<File> {
    let flags = reader.flags;
    let typed = match flags.has_go_flag {
        true => VIP_MANAGER_CONFIG,
        false => CONFIG,
    };
    let flag = Origin::Flag(typed.flag);
    let mut paths = Vec::from_iter(flags.files().map(|path| (path.clone(), flag.clone())));
    // Debian's vip-manager package uses only environment variables, so a config file is optional.
    let has_variable = |name| reader.environment(name).is_some();
    match flags.directory() {
        Some(directory) => paths.extend(listed(directory, reader)),
        None if !paths.is_empty() => {}
        None if flags.get(IP.name).is_some() => return vec![File::without_settings(FLAGS)],
        None if has_variable("VIP_TRIGGER_KEY") || has_variable("VIP_KEY") => {
            return vec![File::without_settings(ENVIRONMENT)];
        }
        None => reader.findings.problem_at(typed.name, &flag, Fault::NoFile),
    }
    let read = |(path, origin): (PathBuf, Origin)| {
        let bytes = reader.read_config(typed.name, &Written::path(&path, origin), &path)?;
        let file = File::parse_or_report(typed.name, &path, &bytes, false, &mut reader.findings)?;
        machine_file::complete(file, reader)
    };
    paths.into_iter().filter_map(read).collect()
}

/// Reads the optional config file in Patroni mode. An environment file yields an empty `File` plus
/// its variables. Returns `None` only if a problem was reported.
pub(super) fn read_for_follower(reader: &mut Reader<'_>) -> Option<(File, Variables)> {
    let named = match reader.flags.config.first() {
        Some(path) => Some((path.clone(), Origin::Flag(CONFIG.flag))),
        None => reader
            .environment("VIP_CONFIG")
            .map(|path| (path.value.into(), path.origin)),
    };
    let Some((path, origin)) = named.filter(|(path, _)| !path.as_os_str().is_empty()) else {
        return Some((File::without_settings(NO_FILE), Variables::new()));
    };
    let bytes = reader.read_config(CONFIG.name, &Written::path(&path, origin), &path)?;
    if let Some(variables) = variables::parse(&path, &bytes, &mut reader.findings) {
        return Some((File::without_settings(&path), variables));
    }
    let file = File::parse_or_report(CONFIG.name, &path, &bytes, true, &mut reader.findings)?;
    Some((file, Variables::new()))
}

fn listed(directory: &Path, reader: &mut Reader<'_>) -> Vec<(PathBuf, Origin)> {
    let (flag, findings) = (Origin::Flag(CONFIG_DIR.flag), &mut reader.findings);
    let mut paths = (reader.sources.list)(directory).unwrap_or_else(|error| {
        let written = Written::path(directory, flag.clone());
        findings.problem(CONFIG_DIR.name, &written, Fault::UnreadableDirectory(error));
        Vec::new()
    });
    paths.sort();
    let mut groups = Vec::new();
    for path in paths.into_iter().filter(|path| !is_hidden(path)) {
        let written = Written::path(&path, flag.clone());
        if is_group(&path) {
            groups.push((path, written.origin));
        } else if ends_in(&path, &["conf", "cfg"]) {
            // Warn about `.conf` and `.cfg` files: other programs load those, so the operator
            // probably expects this one to be read.
            findings.warning("file", &written, WarningKind::SkippedFile);
        } else {
            // Anything else, such as a backup left by an editor or package manager, is only listed
            // as skipped.
            reader.lines.add("skipped", Some(&written));
        }
    }
    groups
}

/// Returns whether a file in `--config-dir` defines a group: it must end in `.yml` or `.yaml` and
/// not be hidden.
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
