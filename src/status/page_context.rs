//! Pure: computes a group's host list and verdict for the status page, using the reasons that other
//! hosts have published for not leading.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::SystemTime;

use vip_core::election::time::Timestamp;
use vip_store::reason::NotLeadingReason;

use crate::status::checks::Checks;
use crate::status::host_health::{DaemonSigns, reported_reason, why_failing, why_unfit};
use crate::status::host_reasons::ReasonsByHost;
use crate::status::hosts::{Host, HostState};
use crate::status::reported::Statement;
use crate::status::snapshot::Snapshot;
use crate::status::verdict::Verdict;
use crate::wording;

/// The inputs of the status page other than the groups' snapshots.
#[derive(Clone, Debug)]
pub(super) struct PageContext {
    /// The reasons that the hosts have published for not leading. `None` if they have not been read
    /// recently.
    pub(super) host_reasons: Option<Arc<ReasonsByHost>>,
    pub(super) checks: Arc<Checks>,
    pub(super) at: SystemTime,
    /// The same instant as `at`, on the monotonic clock that leases use.
    pub(super) clock: Timestamp,
}

impl PageContext {
    /// Returns all known hosts of the group: this one, those registered in the store, and those
    /// that this daemon has observed. Only the observed ones have a [`Host`].
    pub(super) fn hosts<'a>(&'a self, group: &'a Snapshot) -> BTreeMap<&'a str, Option<&'a Host>> {
        let reported = self
            .host_reasons
            .iter()
            .flat_map(|host_reasons| host_reasons.of_group(&group.about.group));
        // A daemon record names only one of its daemon's groups, so also take the hosts from the
        // group's own keys.
        let registered = group.entries.iter().flat_map(|entries| {
            let known = entries.known.iter().map(|host| &host.value);
            known.chain(entries.members.iter().map(|member| &member.value))
        });
        let names = reported.map(|reason| &reason.host).chain(registered);
        let unseen = names
            .chain([&group.about.value])
            .map(|name| (&**name, None));
        let seen = group.observed_hosts.hosts().all().iter();
        let seen = seen.filter(|host| !host.is_gone(self.at));
        let mut hosts = BTreeMap::from_iter(unseen);
        hosts.extend(seen.map(|host| (&*host.name, Some(host))));
        hosts
    }

    /// Returns what is wrong with `host`, whose role is `part`: why it cannot lead, or why its
    /// health check fails although it may lead.
    pub(super) fn problem(&self, group: &Snapshot, host: &str, part: HostState) -> Option<String> {
        match part {
            HostState::Out => self.unfit_reason(group, host),
            HostState::Leads | HostState::Ready if host == group.about.value => {
                group.failing_check()
            }
            HostState::Leads | HostState::Ready => {
                why_failing(group.lock.as_ref()?, group.entries.as_deref()?, host)
            }
            HostState::Vouches | HostState::Drained => None,
        }
    }

    pub(super) fn verdict(&self, group: &Snapshot) -> Verdict {
        let hosts = self.hosts(group).into_iter();
        let unfit = hosts.filter(|(_, seen)| part_of(*seen) == HostState::Out);
        let unfit = unfit.filter_map(|(host, _)| {
            let reason = self.published_reason(group, host)?;
            Some((host.to_owned(), Statement::read(&reason.why, &reason.codes)))
        });
        let report = group.report_with_verdict(self.clock, &self.checks, unfit.collect());
        report.verdict.unwrap_or_default()
    }

    /// Returns why `host` cannot lead, according to that host's own daemon.
    fn unfit_reason(&self, group: &Snapshot, host: &str) -> Option<String> {
        if host == group.about.value {
            return group.obstacle();
        }
        let records = self.host_reasons.as_ref()?;
        Some(match records.of_host(&group.about.group, host) {
            Some(record) if record.is_alive => self
                .published_reason(group, host)
                .map_or("check its log for the cause".to_owned(), |one| one.why),
            Some(_) => "its daemon is not responding".to_owned(),
            None => format!(
                "its daemon is stopped, or is not registered in {}",
                wording::store().title
            ),
        })
    }

    fn published_reason(&self, group: &Snapshot, host: &str) -> Option<NotLeadingReason> {
        let records = self.host_reasons.as_ref()?;
        let record = records.of_host(&group.about.group, host)?;
        let reason = record.why.clone().map(|why| NotLeadingReason {
            why,
            codes: record.codes.clone(),
            since: String::new(),
        });
        let daemon = DaemonSigns {
            is_alive: Some(record.is_alive),
            reason: reason.as_ref(),
            has_session: None,
        };
        let entries = group.entries.as_deref();
        let reported = entries.and_then(|entries| reported_reason(entries, host, self.checks.at));
        why_unfit(reported, daemon)
    }
}

/// Returns the role of a host from [`PageContext::hosts`].
pub(super) fn part_of(seen: Option<&Host>) -> HostState {
    seen.map_or(HostState::Out, |host| host.part)
}
