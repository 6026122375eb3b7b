//! Applier: refuses a reload that adds an entry of `groups` which could never lead on this host,
//! because its key is not writable or its interface does not exist.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use vip_core::election::call::FailureKind;
use vip_store::any::Any;
use vip_store::consul::probe::Verdict;

use super::store::{self, AdminClient};
use crate::config::{Config, Group, WarningKind};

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
    let mut refusals = if is_forced {
        Vec::new()
    } else {
        missing_interfaces(old, new)
    };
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
    let files = BTreeSet::from_iter(with_entries.map(|group| group.file.as_path()));
    let missing = new.warnings.iter().filter(|warning| {
        warning.kind == WarningKind::NoInterfaceYet
            && warning
                .origin
                .file()
                .is_some_and(|file| files.contains(file))
            && warning
                .value
                .as_deref()
                .is_some_and(|name| !known.contains(name))
    });
    let message = |warning| format!("{warning}, or run `vip-elector reload --force`");
    missing.map(message).collect()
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
