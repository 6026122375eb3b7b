//! Pure: says what is wrong with another host in one group, for the commands and the status page.
//!
//! A host publishes why it cannot lead in two places. Its report below the trigger key is about one
//! group, but outlives the daemon. Its daemon record shows whether the daemon runs, but has room for
//! only one reason, which all groups of a session share. So the report supplies the reason, and the
//! record or the session shows that the reason is current. The record's own reason serves for hosts
//! that write none into their reports: those that run 0.9, or more than 100 groups.

use vip_core::election::candidate::{GroupRead, is_demoted};
use vip_core::election::lock::LockState;
use vip_store::reason::NotLeadingReason;

use super::reported::ReportedReason;
use super::verdict::HostReport;

/// What the store shows of a host's daemon, apart from the daemon's reports.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct DaemonSigns<'a> {
    /// Whether the daemon record shows the daemon as running. `None` if there is no record.
    pub(crate) is_alive: Option<bool>,
    /// The reason in the daemon record.
    pub(crate) reason: Option<&'a NotLeadingReason>,
    /// Whether the session that is named in the host's [`ReportedReason`] still exists. `None` if no
    /// session is named, or the sessions have not been read.
    pub(crate) has_session: Option<bool>,
}

/// Returns the reason in the report of `host`, unless the report is outdated at the Unix time `at`.
pub(crate) fn reported_reason(entries: &GroupRead, host: &str, at: u64) -> Option<ReportedReason> {
    HostReport::of_unfit(entries, host, at)?.not_leading
}

/// Returns why a host cannot lead a group. `reported` is the reason in its report for that group.
/// Returns `None` if the host gives no reason, or nothing shows that its daemon still runs.
pub(crate) fn why_unfit(
    reported: Option<ReportedReason>,
    daemon: DaemonSigns<'_>,
) -> Option<NotLeadingReason> {
    let is_current = match daemon.is_alive {
        Some(false) => return None,
        // A record without a reason means that the host is unfit in none of the record's groups.
        Some(true) => daemon.has_session != Some(false) && daemon.reason.is_some(),
        None => daemon.has_session == Some(true),
    };
    let reported = reported.filter(|_| is_current).map(ReportedReason::read);
    reported.or_else(|| daemon.reason.cloned())
}

/// Returns why the health check of `host` fails, if the host may lead nevertheless, as with
/// `health-mode: prefer`.
pub(crate) fn why_failing(lock: &LockState, entries: &GroupRead, host: &str) -> Option<String> {
    let report = || HostReport::stored(entries, host);
    match entries.candidates.iter().find(|entry| entry.value == host) {
        Some(entry) => is_demoted(entry.priority)
            .then(|| HostReport::why_failing(report().as_ref()).to_owned()),
        // A leader need not be a candidate, and then has no priority that would show the failure.
        None => {
            let (holder, report) = (lock.holder()?, report()?);
            let leads = report.leads && report.session == holder.as_str();
            report.failing.filter(|_| leads)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reason(why: &str) -> NotLeadingReason {
        NotLeadingReason {
            why: why.to_owned(),
            codes: Vec::new(),
            since: String::new(),
        }
    }

    #[test]
    fn reported_reason_counts_only_while_its_daemon_runs() {
        let record = reason("record");
        for (is_alive, has_reason, has_session, expected) in [
            (Some(true), true, Some(true), Some("report")),
            (Some(true), true, None, Some("report")),
            (None, false, Some(true), Some("report")),
            (Some(true), true, Some(false), Some("record")),
            (Some(true), false, Some(true), None),
            (Some(false), true, Some(true), None),
            (None, false, Some(false), None),
            (None, false, None, None),
        ] {
            let daemon = DaemonSigns {
                is_alive,
                reason: has_reason.then_some(&record),
                has_session,
            };
            let why = why_unfit(Some(ReportedReason::new(reason("report"), None)), daemon);
            assert_eq!(why.map(|why| why.why).as_deref(), expected, "{daemon:?}");
        }
    }
}
