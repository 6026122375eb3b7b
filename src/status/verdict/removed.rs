//! Pure: reports a host whose configuration still lists a VIP that an operator has removed from the
//! group.

use std::net::IpAddr;

use vip_core::election::machine::removed::is_removed;
use vip_store::text::shell_word;

use super::facts::{Election, VerdictFacts};
use super::kind::Kind;
use super::value::{Reason, State};
use crate::status::GroupReport;
use crate::status::mistakes::list;
use crate::wording::Wording;

/// Returns the VIPs that are still in the daemon's configuration although they were removed from
/// the group.
pub(crate) fn addresses_of(daemon: &GroupReport) -> &[IpAddr] {
    daemon
        .host_report
        .as_ref()
        .map_or(&[], |report| &report.removed)
}

pub(super) fn of_host(store: &Wording, daemon: &GroupReport) -> Option<Reason> {
    let removed = addresses_of(daemon);
    let mut all = daemon.addresses.iter();
    let result = match all.any(|vip| vip.held && removed.contains(&vip.address)) {
        true => "but this leader still holds it",
        false => "so this host does not add it",
    };
    (!removed.is_empty()).then(|| reason(store, State::AtRisk, &daemon.value, removed, result))
}

/// Returns the problem to report if a group has no leader because an operator has removed all of
/// its VIPs.
///
/// The caller must show this problem alone. Others, such as "no standby", would tell the operator
/// to restart a group that was shut down on purpose.
pub(super) fn of_group(facts: &VerdictFacts<'_>, election: Election<'_>) -> Option<Reason> {
    let daemon = facts.daemon?;
    let all = Vec::from_iter(daemon.addresses.iter().map(|vip| vip.address));
    let is_gone = !all.is_empty()
        && all.iter().all(|vip| is_removed(election.entries, *vip))
        && election.entries.candidates.is_empty();
    is_gone.then(|| {
        reason(
            facts.store,
            State::Down,
            &daemon.value,
            &all,
            "so there is no leader",
        )
    })
}

fn reason(store: &Wording, state: State, host: &str, removed: &[IpAddr], result: &str) -> Reason {
    let verb = if removed.len() == 1 { "was" } else { "were" };
    let removed = list(removed);
    let what = format!(
        "{host}: the configuration file is out of date; {removed} {verb} removed from the group, {result}"
    );
    let after_update = match store.is_private {
        true => format!(
            "if you ran `init --update`, run `sudo vip-elector join {}.join` on {host} with the \
             new file. Otherwise, ",
            shell_word(host)
        ),
        false => String::new(),
    };
    let remedy = format!(
        "{after_update}delete the VIP from the file on {host} and reload (if the group has no \
         other VIP, delete its entry or stop its daemon). To undo the removal: sudo vip-elector resume --ip ADDRESS"
    );
    state.because(Kind::Removed, what, remedy)
}
