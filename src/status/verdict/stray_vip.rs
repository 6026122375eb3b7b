//! Pure: a split brain that vip-manager causes by leaving the VIP on a host that no longer leads.
//!
//! Only that host can see its VIP. It is often drained or fails its check, and then has no entry
//! that would validate its report. So it writes the report anyway, and the other hosts trust the
//! report for as long as it is recent.

use std::net::IpAddr;

use super::facts::{Election, HostReport, Reports};
use super::kind::Kind;
use super::value::Reason;
use super::value::State::Down;

/// After how many seconds a report of a stray VIP is written again.
pub(crate) const RENEWAL_SECS: u64 = 10;

/// For how many seconds such a report applies if its host has no entry. The host may have been
/// switched off since.
const VALIDITY_SECS: u64 = 60;

/// Returns the reason that the host with the stray `vip` reports.
pub(crate) fn reason(vip: IpAddr) -> Reason {
    Down.because(
        Kind::StrayVip,
        format!("it still has {vip} although another host leads, so two hosts may answer"),
        "start or restart vip-manager on that host, or remove the VIP there with `ip address del`",
    )
}

/// Returns the reasons of a report that are about a stray VIP. In JSON these have only the code
/// `two-holders`, which a host that does not lead shares for no other cause.
pub(crate) fn reasons_in(report: &HostReport) -> impl Iterator<Item = &Reason> {
    let reasons = report.reasons.iter();
    reasons.filter(|reason| !report.leads && reason.is(Kind::TwoHolders))
}

/// Returns the stray VIPs on hosts that have no entry, and whose reports `reports` therefore lacks.
pub(super) fn on_unfit_hosts(
    election: Election<'_>,
    leader: &str,
    reports: &Reports<'_>,
) -> Vec<Reason> {
    let hosts = election.entries.reports.iter().map(|(host, _)| host);
    let unfit = hosts.filter(|host| *host != leader && !reports.contains_key(host.as_str()));
    let is_recent = |at: u64| election.at.saturating_sub(at) <= VALIDITY_SECS;
    unfit
        .filter_map(|host| HostReport::stored(election.entries, host))
        .filter(|report| report.at.is_some_and(is_recent))
        .flat_map(|report| Vec::from_iter(reasons_in(&report).cloned()))
        .collect()
}
