//! Pure: compares a file that is the same on all machines with the others of its kind in its folder.

use std::net::IpAddr;
use std::path::Path;

use super::file::{Entry, File};
use super::machine_file::{complete, heartbeats};
use super::options::PEER_LISTEN;
use super::origin::Written;
use super::report::{Fault, Findings};
use super::texts::Texts;
use super::{Sources, files};

/// Refuses a key, a port or an address that another one has, too. Each file has a process of its own, which would not notice.
pub(super) fn refuse(file: &File, sources: &Sources<'_>, findings: &mut Findings) {
    let Some(folder) = file.path.parent().filter(|_| file.machine_file().is_some()) else {
        return;
    };
    // A bare name has an empty folder.
    let mut paths = (sources.list)(&Path::new(".").join(folder)).unwrap_or_default();
    paths.sort();
    let others = paths.into_iter().filter_map(|path| {
        let is_other = path.file_name() != file.path.file_name() && files::is_group(&path);
        let bytes = is_other.then(|| (sources.read)(&path).ok())??;
        // Its own mistakes are no reason to refuse this one.
        let ignored = &mut Findings::default();
        let other = File::parse(&path, &bytes, false, ignored)?;
        other.machine_file()?;
        complete(other, sources, ignored, &mut Texts::default())
    });
    let key = |file: &File| file.setting("trigger-key")?.single_value();
    for theirs in others {
        let other = || theirs.origin();
        if let Some((own, same)) = key(file).zip(key(&theirs))
            && own.value == same.value
        {
            findings.problem("trigger-key", &own, Fault::SameKey { other: other() });
        }
        if let Some(own) = heartbeats(file).filter(|own| heartbeats(&theirs) == Some(*own))
            && let Some(entry) = file.own(PEER_LISTEN.name)
        {
            let own = Written::new(own.to_string(), entry.origin.clone());
            findings.problem(
                PEER_LISTEN.name,
                &own,
                Fault::SameAddress { other: other() },
            );
        }
        for (own, address) in addresses(file) {
            if addresses(&theirs).any(|(_, same)| same == address) {
                findings.problem("ip", &own, Fault::SameAddress { other: other() });
            }
        }
    }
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
