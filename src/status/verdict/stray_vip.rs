//! Pure: reports the split brain that results if vip-manager leaves the VIP on a host that no
//! longer leads.
//!
//! Only that host can see the stray VIP, so it must tell the others through its report in the
//! store. Normally a report counts only while its host is registered as a candidate or witness. But
//! this host is often drained or unhealthy, and so not registered. The other hosts therefore accept
//! a report of a stray VIP for as long as it is recent.

use std::net::IpAddr;

use super::facts::{Election, HostReport, Reports};
use super::kind::Kind;
use super::value::Reason;
use super::value::State::Down;

/// How often, in seconds, a host rewrites its status report in the store while it still has a VIP
/// that belongs on another host.
pub(crate) const RENEWAL_SECS: u64 = 10;

/// How many seconds other hosts believe a report of a stray VIP from a drained or unhealthy host.
/// Such a host has no session-bound key that would show whether it is still running.
const VALIDITY_SECS: u64 = 60;

/// Builds the split-brain problem that a host reports if it still has `vip` although another host
/// leads.
pub(crate) fn reason(vip: IpAddr) -> Reason {
    Down.because(
        Kind::StrayVip,
        format!(
            "{vip} is still on this host although another host is the leader (possible split brain)"
        ),
        "start or restart vip-manager on that host, or remove the VIP there with `ip address del`",
    )
}

/// Returns the problems in a host's `report` that say that it still has the VIP without being the
/// leader.
///
/// `Kind::StrayVip` is serialized with the general split-brain code, `two-holders`, so it is parsed
/// as `Kind::TwoHolders`. Matching that is safe, because a host that does not lead publishes the
/// code for no other reason.
pub(crate) fn reasons_in(report: &HostReport) -> impl Iterator<Item = &Reason> {
    let reasons = report.reasons.iter();
    reasons.filter(|reason| !report.leads && reason.is(Kind::TwoHolders))
}

/// Returns a problem for each drained or unhealthy host that has recently reported that it still
/// has the VIP.
///
/// Such hosts are missing from `reports`, which covers only the leader, candidates and witnesses.
/// So their status reports are read directly from the store's keys in `election.entries`.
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
