//! Pure: decides what this host writes into its report below the trigger key, and when.

use std::sync::Arc;

use vip_core::election::candidate::GroupRead;
use vip_core::election::time::Timestamp;
use vip_store::entries::MAX_REPORT;
use vip_store::reason::REWORDED_AFTER;

use super::Snapshot;
use crate::status::Role;
use crate::status::checks::Checks;
use crate::status::reported::ReportedReason;
use crate::status::verdict::{self, HostReport, stray_vip};
use crate::wording;

impl Snapshot {
    /// Returns this host's status report as JSON, if it is time to write it to the store for the
    /// other hosts to read.
    ///
    /// That is the case if its content has changed. An unchanged report is also rewritten
    /// periodically, because readers distrust an old one.
    pub(crate) fn report_to_write(&self, now: Timestamp, checks: &Checks) -> Option<Vec<u8>> {
        let entries = self.entries.as_deref()?;
        let stored = HostReport::stored(entries, &self.about.value);
        let session = self.status.session.as_ref();
        let not_leading = self
            .public_reason()
            .map(|reason| ReportedReason::new(reason, session.map(|id| id.as_str().to_owned())));
        let mut live = entries.candidates.iter().chain(&entries.witnesses);
        let takes_part = session.is_some_and(|session| {
            self.role == Role::Leader || live.any(|host| host.session == *session)
        });
        let has_stray_vip = self.stray_vip(checks).is_some();
        let had_stray_vip = stored.iter().flat_map(stray_vip::reasons_in).count() > 0;
        let had_reason = stored.iter().any(|stored| stored.not_leading.is_some());
        // A report of a live session that is not ours comes from another machine with the same name.
        let is_of_twin = stored.as_ref().is_some_and(|stored| {
            let mut live = entries.candidates.iter().chain(&entries.witnesses);
            live.any(|host| {
                host.session.as_str() == stored.session && session != Some(&host.session)
            })
        });
        let may_write = stored.is_some() || self.is_own_key(entries);
        let mut report = if self.leader().is_some()
            && (takes_part || may_write && (has_stray_vip || had_stray_vip))
        {
            self.whole_report(now, checks)?
        } else if may_write
            && !is_of_twin
            && self.status.not_a_lock.is_none()
            && (not_leading.is_some() || had_reason)
        {
            // Change only the reason, the settings, the hooks and the time. The host may become a
            // candidate again with the same session, and readers would then take findings from the
            // time of its failure, such as a closed service port, for current ones.
            let mut report = match &stored {
                Some(stored) => stored.clone(),
                None => self.whole_report(now, checks)?.without_findings(),
            };
            report.settings = checks.settings.get(&self.about.group).cloned();
            report.hooks = self.hook_report(checks);
            // The new time must not prolong an earlier report of a stray VIP.
            report.reasons.retain(|_| !had_stray_vip);
            report
        } else {
            return None;
        };
        (report.at, report.not_leading) = (Some(checks.at), not_leading);
        let mut stored = stored.unwrap_or_default();
        // The wording can change with every run of a check. That alone must not cause a write each
        // time, so treat the stored wording as current while the report is recent.
        if let (Some(at), Some(old), Some(new)) =
            (stored.at, &mut stored.not_leading, &report.not_leading)
            && old.is_same_as(new)
            && checks.at.abs_diff(at) <= REWORDED_AFTER.as_secs()
        {
            old.clone_from(new);
        }
        let renewal = match has_stray_vip {
            true => stray_vip::RENEWAL_SECS,
            false => HostReport::RENEWED,
        };
        loop {
            let content = serde_json::to_vec(&report).ok()?;
            if content.len() <= MAX_REPORT {
                let is_due = stored
                    .at
                    .is_none_or(|at| needs_renewal(at, checks.at, renewal, entries));
                let at = report.at;
                return (is_due || report != HostReport { at, ..stored }).then_some(content);
            }
            report.reasons.pop()?;
        }
    }

    /// Returns whether the trigger key is known to be this host's to write below. A mistyped key
    /// could belong to another program, whose keys must not be touched.
    ///
    /// The key is safe if a leader has registered this host, or if this host's election has found
    /// no other owner and has written a member entry. No other program uses the private etcd.
    fn is_own_key(&self, entries: &GroupRead) -> bool {
        let known = entries.known.iter().map(|host| &host.value);
        let members = entries.members.iter().map(|member| &member.value);
        wording::store().is_private || known.chain(members).any(|host| *host == self.about.value)
    }

    /// Returns this host's report without the fields that are only for commands on this host.
    fn whole_report(&self, now: Timestamp, checks: &Checks) -> Option<HostReport> {
        let daemon = self.own_report(now, checks);
        let reasons = verdict::reasons_to_share(wording::store(), &daemon);
        let mut report = daemon.host_report?;
        (report.server_faults, report.passes_checks) = (None, false);
        (report.longest_pause_ms, report.lasting) = (None, None);
        (report.reasons, report.address_answers) = (reasons, false);
        report.removed.clear();
        report.dead_link = None;
        Some(report)
    }
}

impl HostReport {
    /// Returns only the parts that describe the machine. The result names no session, so no reader
    /// takes it for the report of a candidate.
    fn without_findings(self) -> Self {
        Self {
            machine: self.machine,
            settings: self.settings,
            server: self.server,
            companion: self.companion,
            ..Self::default()
        }
    }
}

/// Returns whether an unchanged report from the time `written_at` is to be rewritten at `now`. All
/// values are in seconds.
///
/// That is so after `interval`, or after half of it if another host has renewed its report since.
/// The hosts of a group therefore renew together. Every write makes each host reread the group, but
/// one read covers all writes that arrive close together.
fn needs_renewal(written_at: u64, now: u64, interval: u64, entries: &GroupRead) -> bool {
    let age = written_at.abs_diff(now);
    let is_renewed = |(_, content): &(_, Arc<[u8]>)| {
        let at = serde_json::from_slice::<HostReport>(content)
            .ok()
            .and_then(|report| report.at);
        at.is_some_and(|at| at.saturating_sub(written_at) >= interval / 2)
    };
    age >= interval || age >= interval / 2 && entries.reports.iter().any(is_renewed)
}
