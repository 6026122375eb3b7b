//! Applier: refuses a reload with an entry of `groups` whose key is not writable, whose interface does
//! not exist, or whose VIP belongs to another key so far.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use vip_core::election::call::FailureKind;
use vip_store::any::Any;
use vip_store::consul::probe::Verdict;

use super::store::{self, AdminClient};
use crate::config::{Config, Group, WarningKind, local_file};

/// The timeout of one permission test, and of all of them.
const TIMEOUT: Duration = Duration::from_secs(3);

/// The maximum number of concurrent permission tests.
const MAX_CONCURRENT: usize = 8;

/// Checks the entries that `new` adds or changes. A store that does not respond is no reason to
/// refuse, because the reload may be what corrects the store's endpoints.
///
/// # Errors
///
/// Returns one message for each mistake.
pub(super) async fn check(old: &Config, new: &Config, is_forced: bool) -> Result<(), Vec<String>> {
    let mut refusals = Vec::new();
    if !is_forced {
        refusals.extend(missing_interfaces(old, new));
        refusals.extend(changed_keys(old, new));
    }
    let known = BTreeSet::from_iter(old.groups.iter().map(|group| group.name()));
    let is_added = |group: &&Group| group.entry.is_some() && !known.contains(group.name());
    let added = Vec::from_iter(new.groups.iter().map(|group| &**group).filter(is_added));
    if !added.is_empty()
        && let Ok(client) = store::client_in_background(new).await
    {
        let tests = Vec::from_iter(added.into_iter().map(|group| denial(&client, group)));
        let tests = stream::iter(tests).buffered(MAX_CONCURRENT);
        let results: Vec<_> = tests
            .take_until(tokio::time::sleep(TIMEOUT))
            .collect()
            .await;
        refusals.extend(results.into_iter().flatten());
    }
    refusals.is_empty().then_some(()).ok_or(refusals)
}

/// Returns a message for each missing interface that the active configuration does not use yet. In
/// a file with entries, loading only warns of those, so that the other groups can start.
fn missing_interfaces(old: &Config, new: &Config) -> Vec<String> {
    let vips = old.groups.iter().flat_map(|group| &group.vips);
    let known = BTreeSet::from_iter(vips.map(|vip| vip.interface.as_str()));
    let with_entries = new.groups.iter().filter(|group| group.entry.is_some());
    let files = BTreeSet::from_iter(
        with_entries.flat_map(|group| [group.file.clone(), local_file(&group.file)]),
    );
    let missing = new.warnings.iter().filter(|warning| {
        warning.kind == WarningKind::NoInterfaceYet
            && (!new.has_many_groups()
                || warning
                    .origin
                    .file()
                    .is_some_and(|file| files.contains(file)))
            && warning
                .value
                .as_deref()
                .is_some_and(|name| !known.contains(name))
    });
    let message = |warning| format!("{warning}, or run `vip-elector reload --force`");
    missing.map(message).collect()
}

/// Returns a message for each group that takes a VIP from a group with another trigger key, if either
/// is an entry. Renaming an entry does so without a visible change of any key. Until all hosts have
/// the new file, two elections would then decide about one VIP.
fn changed_keys(old: &Config, new: &Config) -> Vec<String> {
    let owners = old
        .groups
        .iter()
        .flat_map(|group| group.vips.iter().map(move |vip| (vip.address, group)));
    let owners = BTreeMap::from_iter(owners);
    let message = |group: &Arc<Group>| {
        let (vip, before) = group.vips.iter().find_map(|vip| {
            let before = owners.get(&vip.address)?;
            let has_entry = before.entry.is_some() || group.entry.is_some();
            (has_entry && before.name() != group.name()).then_some((vip.address, before.name()))
        })?;
        Some(format!(
            "{vip} would change from the group {before} to {}, and hosts with different files would \
             each elect a leader for it; to keep the group, set `trigger-key: {before}`; otherwise \
             first remove the VIP on all hosts, and add it again afterwards",
            group.name()
        ))
    };
    new.groups.iter().filter_map(message).collect()
}

/// Returns a message if the store denies a write to the group's key, or below it.
async fn denial(client: &AdminClient, group: &Group) -> Option<String> {
    let keys = [
        group.name().to_owned(),
        format!("{}/candidates/", group.name()),
    ];
    let is_denied = match client {
        Any::Consul(client) => matches!(
            client.may_write_keys(&keys, TIMEOUT).await,
            Verdict::Denied(_)
        ),
        Any::Etcd(client) => {
            let tried = client
                .try_to_write_all(&keys.each_ref().map(String::as_str), TIMEOUT)
                .await;
            tried.is_err_and(|failure| failure.kind == FailureKind::Denied)
        }
    };
    let (entry, file) = (group.entry.as_ref()?, group.file.display());
    is_denied.then(|| {
        format!(
            "the group {entry} in {file} has the trigger key {}, which this daemon's {} may not \
             write; choose another key, or grant the rules that `vip-elector acl-policy` prints",
            group.name(),
            crate::wording::store().account
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{Flags, Sources, load};

    fn config(entries: &str) -> Config {
        let text = format!(
            "{{dcs-type: consul, trigger-key: v/top, ip: 10.0.0.1, interface: eth0, \
             vip-elector: {{manage-vip: true, groups: {{{entries}}}}}}}"
        );
        let read = |_: &std::path::Path| Ok(text.clone().into_bytes());
        let sources = Sources {
            interface_exists: &|name| name == "eth0",
            ..Sources::of_files(&read)
        };
        load(&Flags::for_file("vip.yml"), &sources).unwrap()
    }

    #[test]
    fn entry_may_be_renamed_only_if_it_keeps_its_key() {
        let old = config("dns: {ip: 10.0.0.2, trigger-key: v/dns}");
        let refusals = |entries| changed_keys(&old, &config(entries)).len();
        assert_eq!(refusals("names: {ip: 10.0.0.2, trigger-key: v/names}"), 1);
        assert_eq!(refusals("names: {ip: 10.0.0.2, trigger-key: v/dns}"), 0);
        assert_eq!(refusals("names: {ip: 10.0.0.3, trigger-key: v/names}"), 0);
    }

    #[test]
    fn missing_interface_in_local_file_is_refused() {
        let with_local = |local: &'static str| {
            let read = |path: &std::path::Path| {
                Ok(Vec::from(match path.to_str() {
                    Some("/v/vip.yml") => {
                        "{trigger-key: v/top, ip: 10.0.0.1, interface: eth0, vip-elector: \
                         {manage-vip: true, machine-file: machine.yml, groups: {dns: {ip: 10.0.0.2}}}}"
                    }
                    Some("/v/machine.yml") => "dcs-type: consul",
                    Some("/v/local/vip.yml") => local,
                    _ => return Err(std::io::ErrorKind::NotFound.into()),
                }))
            };
            let sources = Sources {
                interface_exists: &|name| name == "eth0",
                ..Sources::of_files(&read)
            };
            load(&Flags::for_file("/v/vip.yml"), &sources).unwrap()
        };
        let (old, new) = (with_local("interface: eth0"), with_local("interface: eth9"));
        assert_eq!(missing_interfaces(&old, &new).len(), 1);
    }

    #[test]
    fn missing_interface_is_refused_only_if_it_is_new() {
        let waiting = config("dns: {ip: 10.0.0.2, trigger-key: v/dns, interface: eht0}");
        assert_eq!(missing_interfaces(&config(""), &waiting).len(), 1);
        assert_eq!(missing_interfaces(&waiting, &waiting), [""; 0]);
    }
}
