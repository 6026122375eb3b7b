//! Pure: merges host-specific settings into a config file that is identical on all hosts. A group's
//! settings then come from up to three files:
//!
//! - The shared file, such as `vip.yml`, is recognised by its `machine-file` option.
//! - The machine file, which that option names, has this host's own settings, such as its name. The
//!   shared file must not repeat them, because copying it would then give two hosts the same name.
//! - The optional `local/vip.yml` overrides both on this host.

use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use super::file::{Entry, File};
use super::layers::Reader;
use super::options::{self, MACHINE_FILE, PEER_LISTEN, WITNESS};
use super::origin::{Origin, Written};
use super::report::Fault;
use super::text::{is_about_health, is_command, parse_bool};

/// Returns the path of the host-specific override for a shared config file: `local/NAME` in the
/// same directory.
pub(crate) fn local_file(shared: &Path) -> PathBuf {
    let name = shared.file_name().unwrap_or_default();
    shared.with_file_name("local").join(name)
}

/// Merges the machine file and the local override into `file`. A file without `machine-file` is
/// returned unchanged. Returns `None` only if a problem was reported.
pub(super) fn complete(mut file: File, reader: &mut Reader<'_>) -> Option<File> {
    let Some(named) = file.machine_file() else {
        return Some(file);
    };
    file.record_shared_values();
    let path = file.path.with_file_name(&named.value);
    let bytes = reader.read_config(MACHINE_FILE.name, &named, &path)?;
    let findings = &mut reader.findings;
    let mut machine = File::parse_or_report(MACHINE_FILE.name, &path, &bytes, false, findings)?;
    let mut local = read_local(&file, reader)?;
    let findings = &mut reader.findings;

    // Combine `peer-listen`: the port comes from the shared or local file, and the IP address from
    // the machine file.
    if let Some(own) = heartbeats(&machine) {
        for file in [&mut file, &mut local] {
            if let Some((written, port)) = port_alone(file) {
                let whole = written.with_value(SocketAddr::new(own.ip(), port).to_string());
                file.set_own(PEER_LISTEN.name, Entry::from_value(whole));
            }
        }
        if heartbeats(&file).is_some_and(|named| named.ip() == own.ip()) {
            machine.retain_own(|name| name != PEER_LISTEN.name);
        }
    }
    for (name, entry, other) in file.shared_with(&machine) {
        let keep = match name == PEER_LISTEN.name {
            true => "its port",
            false => "the setting in the machine file",
        };
        let other = other.origin.clone();
        findings.problem_at(name, &entry.origin, Fault::SpellingsDiffer { other, keep });
    }
    let is_witness = [&local, &machine, &file]
        .into_iter()
        .find_map(|file| parse_bool(&file.own_value(WITNESS.name)?.value));
    if is_witness == Some(true) {
        file.retain_own(|name| !is_for_the_service(name));
    }
    // The local override must not change `trigger-key` or `machine-file`. With a different key,
    // this host would hold a separate election for the same VIP.
    let keys = file.shared_with(&local);
    for (name, other, entry) in
        keys.filter(|shared| ["trigger-key", MACHINE_FILE.name].contains(&shared.0))
    {
        let (other, keep) = (other.origin.clone(), "the setting in the shared file");
        findings.problem_at(name, &entry.origin, Fault::SpellingsDiffer { other, keep });
    }
    file.overlay(machine, findings);
    file.overlay(local, findings);
    Some(file)
}

/// Reads the local override of `shared`. A missing file is recorded as an empty one, so that CLI
/// commands detect an edit when it is created later.
fn read_local(shared: &File, reader: &mut Reader<'_>) -> Option<File> {
    let (path, findings) = (local_file(&shared.path), &mut reader.findings);
    let bytes = match (reader.sources.read)(&path) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        Err(error) => {
            findings.problem_at("local file", &Origin::File(path), Fault::Unreadable(error));
            return None;
        }
    };
    reader.texts.add(&path, &bytes);
    let text = String::from_utf8_lossy(&bytes);
    let mut lines = text
        .lines()
        .map(|line| line.trim_matches([' ', '\t', '\u{feff}']));
    match lines.all(|line| line.is_empty() || line.starts_with('#') || line == "---") {
        true => Some(File::without_settings(&path)),
        false => File::parse_or_report("local file", &path, &bytes, false, findings),
    }
}

fn is_for_the_service(option: &str) -> bool {
    is_about_health(option)
        || is_command(option)
        || [options::HOOK_TIMEOUT.name, options::KEEP_PRIVILEGES.name].contains(&option)
}

pub(super) fn heartbeats(file: &File) -> Option<SocketAddr> {
    file.own_value(PEER_LISTEN.name)?.value.parse().ok()
}

fn port_alone(file: &File) -> Option<(Written, u16)> {
    let written = file.own_value(PEER_LISTEN.name)?;
    let port = written.value.parse().ok()?;
    Some((written, port))
}
