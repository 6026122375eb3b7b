//! Applier: writes a key to the store for each VIP that a group serves. Such a key shows that the
//! VIP belongs to the group, so hosts may add it without first probing whether another machine uses
//! it.

use std::collections::BTreeMap;
use std::mem::replace;
use std::net::IpAddr;

use tracing::warn;
use vip_base::clock::tick;
use vip_core::election::call::{Failure, FailureKind};
use vip_core::sharing::OPERATIONS;
use vip_store::admin::{Admin, Edit};
use vip_store::entries::held_key;

use super::{CALL_TIMEOUT, INTERVAL};
use crate::daemon::active_config::Newest;
use crate::daemon::store::AdminClient;
use crate::status::registry::StatusRegistry;

/// A VIP record to write: the group, the VIP, and whether the group serves that VIP.
type Record = (String, IpAddr, bool);

/// Records in the store which VIPs each group serves, and updates the records until the future is
/// dropped.
///
/// With more than 100 groups (`is_large`), a record for every group would greatly increase what
/// each host reads. Such a process records only the groups whose VIPs have changed, unless
/// `machine-file` is set.
pub(super) async fn run(
    registry: &StatusRegistry,
    store: &AdminClient,
    is_large: bool,
    config: Newest,
) {
    let (mut writer, mut has_warned) = (BatchWriter::default(), false);
    loop {
        let records_all = !is_large || config.borrow().has_machine_file;
        let records = changes(registry, records_all);
        let failed = writer.write(&records, |batch| send(store, batch)).await;
        // Do not log an unreachable store here, because the election already reports that.
        if let Err(((group, address, _), error)) = failed
            && error.kind != FailureKind::Unavailable
            && !replace(&mut has_warned, true)
        {
            warn!(
                group,
                error = error.message,
                "cannot record whether the group serves {address}, so new VIPs may be added \
                 without first waiting to see that they are unused; grant this host write access \
                 to {}",
                held_key(group, *address)
            );
        }
        tick(INTERVAL).await;
    }
}

/// Writes `batch` in one transaction, and returns the result for each record.
async fn send(store: &AdminClient, batch: &[Record]) -> Vec<Result<u64, Failure>> {
    let edits = batch.iter();
    let edits = edits.map(|(group, address, is_held)| Edit::vip_record(group, *address, *is_held));
    let edits = Vec::from_iter(edits);
    store.edit("write VIP records", &edits, CALL_TIMEOUT).await
}

/// Splits VIP records into transactions. Large ones are best, because every host of a group rereads
/// all the group's keys after each transaction.
#[derive(Default)]
struct BatchWriter {
    /// Whether a record of the last transaction failed. Records are then sent singly until one
    /// succeeds, because a batch that etcd rejects costs a further request for each record.
    has_failed: bool,
}

impl BatchWriter {
    /// Passes `records` to `send` in batches, and stops after a batch in which a record failed.
    /// Returns the first such record.
    async fn write<'a, F: Future<Output = Vec<Result<u64, Failure>>>>(
        &mut self,
        mut records: &'a [Record],
        send: impl Fn(&'a [Record]) -> F,
    ) -> Result<(), (&'a Record, Failure)> {
        while !records.is_empty() {
            let limit = if self.has_failed { 1 } else { OPERATIONS };
            let (batch, rest) = records.split_at(records.len().min(limit));
            let mut results = batch.iter().zip(send(batch).await);
            let failed = results.find_map(|(record, result)| Some((record, result.err()?)));
            self.has_failed = failed.is_some();
            failed.map_or(Ok(()), Err)?;
            records = rest;
        }
        Ok(())
    }
}

/// Returns the VIP records to write to the store.
fn changes(registry: &StatusRegistry, records_all: bool) -> Vec<Record> {
    let mut all = Vec::new();
    for group in &registry.groups().borrow().present {
        let group = group.borrow();
        if !records_all && !group.has_changed_addresses() {
            continue;
        }
        // An etcd transaction may write each key only once. A VIP is on both lists if the leader is
        // configured with it, but another machine uses it. Such a VIP counts as not served.
        let served = group.unrecorded_addresses().into_iter();
        let mut records = BTreeMap::from_iter(served.map(|address| (address, true)));
        records.extend(
            group
                .unserved_addresses()
                .into_iter()
                .map(|address| (address, false)),
        );
        let record = |(address, is_held)| (group.about.group.clone(), address, is_held);
        all.extend(records.into_iter().map(record));
    }
    all
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;
    use std::future::ready;
    use std::net::Ipv4Addr;

    use futures_util::FutureExt;

    use super::*;

    /// Writes `count` records for each of `groups`, to a store that denies writes to the group
    /// `denied`. Returns the size of each transaction, and the group of the failed record.
    fn write(writer: &mut BatchWriter, groups: &[(&str, u32)]) -> (Vec<usize>, Option<String>) {
        let records = Vec::from_iter(groups.iter().flat_map(|&(group, count)| {
            (0..count).map(move |bits| (group.to_owned(), Ipv4Addr::from(bits).into(), true))
        }));
        let sizes = RefCell::new(Vec::new());
        let result = |(group, ..): &Record| match group.as_str() {
            "denied" => Err(Failure::new(FailureKind::Denied, "permission denied")),
            _ => Ok(1),
        };
        let written = writer.write(&records, |batch| {
            sizes.borrow_mut().push(batch.len());
            ready(batch.iter().map(result).collect())
        });
        let failed = written.now_or_never().unwrap().err();
        (sizes.take(), failed.map(|((group, ..), _)| group.clone()))
    }

    #[test]
    fn records_of_all_groups_share_transactions() {
        let mut writer = BatchWriter::default();
        assert_eq!(write(&mut writer, &[]), (vec![], None));
        let written = write(&mut writer, &[("a", 100), ("b", 30)]);
        assert_eq!(written, (vec![64, 64, 2], None));
    }

    #[test]
    fn failed_record_is_retried_alone_until_it_succeeds() {
        let (mut writer, denied) = (BatchWriter::default(), Some("denied".to_owned()));
        let written = write(&mut writer, &[("a", 70), ("denied", 100)]);
        assert_eq!(written, (vec![64, 64], denied.clone()));
        assert_eq!(write(&mut writer, &[("denied", 100)]), (vec![1], denied));
        assert_eq!(write(&mut writer, &[("a", 100)]), (vec![1, 64, 35], None));
    }
}
