//! Pure: the options that tie a group to the service behind its VIPs: the health check, the hooks
//! and `reclaim-after`.
//!
//! At the top level, these options apply to the top-level groups of all files. An entry of `groups`
//! has its own.

use std::mem;
use std::sync::Arc;
use std::time::Duration;

use super::describe::Lines;
use super::layers::Reader;
use super::options::RECLAIM_AFTER;
use super::{HealthTls, Hooks, Probe, access, hooks, ignored_checks, probe};

/// The parsed options. Groups that have the same source share the allocations.
#[derive(Clone, Default)]
pub(super) struct Service {
    pub(super) probe: Option<Arc<Probe>>,
    pub(super) health_tls: Arc<HealthTls>,
    pub(super) hooks: Arc<Hooks>,
    pub(super) reclaim_after: Option<Duration>,
    /// The lines of the `check-config` output to print under each group that has these options.
    pub(super) lines: Lines,
}

impl Service {
    /// Reads the options of the top level. `reclaim_after` was read with the options of the process.
    pub(super) fn of_top_level(reader: &mut Reader<'_>, reclaim_after: Option<Duration>) -> Self {
        if !reader.has_entries() {
            return Self::resolve(reader, reclaim_after);
        }
        // Among the options of the process, these options would seem to apply to the entries too.
        let of_process = mem::take(&mut reader.lines);
        let service = Self::resolve(reader, reclaim_after);
        Self {
            lines: mem::replace(&mut reader.lines, of_process),
            ..service
        }
    }

    fn resolve(reader: &mut Reader<'_>, reclaim_after: Option<Duration>) -> Self {
        let probe = probe::resolve(reader).map(|probe| probe.value);
        let health_tls = access::health::resolve(reader, probe.as_ref());
        if reader.entry.is_none() {
            ignored_checks::report(reader);
        }
        Self {
            probe: probe.filter(|_| !reader.is_witness).map(Arc::new),
            health_tls: Arc::new(health_tls),
            hooks: Arc::new(hooks::resolve(reader)),
            reclaim_after,
            lines: Lines::default(),
        }
    }

    /// Reads the options of [`Reader::entry`].
    pub(super) fn of_entry(reader: &mut Reader<'_>) -> Self {
        let found = reader.option(&RECLAIM_AFTER);
        // Print an explicit `never` too, or the top level's value would seem to apply.
        let is_own = !reader.uses_top_level(RECLAIM_AFTER.name);
        let shown = found
            .as_ref()
            .filter(|found| is_own || found.value.is_some());
        reader.lines.add_with(RECLAIM_AFTER.name, shown, |time| {
            RECLAIM_AFTER.show(time).unwrap_or("never".to_owned())
        });
        let reclaim_after = found.and_then(|found| found.value);
        Self::resolve(reader, reclaim_after)
    }
}
