//! Pure: completes an address's file that is the same on all machines, which it says by `machine-file`.
//!
//! The machine's file has what belongs to this machine, and the address's file must not repeat any of that: a copy would
//! give two hosts one name. A file of the same name in the folder `local` beside it has what else differs here, and wins.

use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use super::file::{Entry, File};
use super::layers::Reader;
use super::options::{self, MACHINE_FILE, PEER_LISTEN, WITNESS};
use super::origin::{Origin, Written};
use super::report::Fault;
use super::text::{is_about_health, is_command, parse_bool};

/// Returns where the local file of an address's file would be.
pub(crate) fn local_file(shared: &Path) -> PathBuf {
    let name = shared.file_name().unwrap_or_default();
    shared.with_file_name("local").join(name)
}

/// Returns a file with the settings of its machine's file and its local file, if it names the first.
pub(super) fn complete(mut file: File, reader: &mut Reader<'_>) -> Option<File> {
    let Some(named) = file.machine_file() else {
        return Some(file);
    };
    let path = file.path.with_file_name(&named.value);
    let bytes = reader.read_config(MACHINE_FILE.name, &named, &path)?;
    let findings = &mut reader.findings;
    let mut machine = File::parse_or_report(MACHINE_FILE.name, &path, &bytes, false, findings)?;
    let mut local = read_local(&file, reader)?;
    let findings = &mut reader.findings;

    // The address's file has the port, and the machine's the IP address.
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
            false => "the machine's",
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
    // With another key, this host would hold an election of its own for the address.
    let keys = file.shared_with(&local);
    for (name, other, entry) in keys.filter(|it| ["trigger-key", MACHINE_FILE.name].contains(&it.0))
    {
        let (other, keep) = (other.origin.clone(), "that one");
        findings.problem_at(name, &entry.origin, Fault::SpellingsDiffer { other, keep });
    }
    file.overlay(machine);
    file.overlay(local);
    Some(file)
}

/// A missing file is kept as an empty one, so that commands notice when it comes.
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
