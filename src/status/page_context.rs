//! Pure: computes a group's host list and verdict for the status page, using the reasons that other
//! hosts have published for not leading.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::SystemTime;

use vip_core::election::time::Timestamp;

use crate::status::checks::Checks;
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
        let names = reported
            .map(|reason| &reason.host)
            .chain(&*group.roster.missing);
        let unseen = names
            .chain([&group.about.value])
            .map(|name| (&**name, None));
        let seen = group.observed_hosts.hosts().all().iter();
        let seen = seen.filter(|host| !host.is_gone(self.at));
        let mut hosts = BTreeMap::from_iter(unseen);
        hosts.extend(seen.map(|host| (&*host.name, Some(host))));
        hosts
    }

    /// Returns why `host` cannot lead, according to that host's own daemon.
    pub(super) fn unfit_reason(&self, group: &Snapshot, host: &str) -> Option<String> {
        if host == group.about.value {
            return group.obstacle();
        }
        let why = match self
            .host_reasons
            .as_ref()?
            .of_host(&group.about.group, host)
        {
            Some(reported) if reported.is_alive => reported
                .why
                .as_deref()
                .unwrap_or("check its log for the cause"),
            Some(_) => "its daemon is not responding",
            None => &format!(
                "its daemon is stopped, or is not registered in {}",
                wording::store().title
            ),
        };
        Some(why.to_owned())
    }

    pub(super) fn verdict(&self, group: &Snapshot) -> Verdict {
        let hosts = self.hosts(group).into_iter();
        let unfit = hosts.filter(|(_, seen)| part_of(*seen) == HostState::Out);
        let unfit = unfit.filter_map(|(host, _)| {
            let reported = self
                .host_reasons
                .as_ref()?
                .of_host(&group.about.group, host)?;
            let why = reported.why.as_ref().filter(|_| reported.is_alive)?;
            Some((host.to_owned(), Statement::read(why, &reported.codes)))
        });
        let report = group.report_with_verdict(self.clock, &self.checks, unfit.collect());
        report.verdict.unwrap_or_default()
    }
}

/// Returns the role of a host from [`PageContext::hosts`].
pub(super) fn part_of(seen: Option<&Host>) -> HostState {
    seen.map_or(HostState::Out, |host| host.part)
}
