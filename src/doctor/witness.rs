//! Pure: leaves out what does not concern a witness. It has no health check, and its addresses are not looked at.

use super::report::{Finding, Findings, Subject};

/// Takes the findings about a host, and returns those about it as a witness.
pub(super) fn judge(mut of_host: Vec<Finding>) -> Vec<Finding> {
    of_host
        .retain(|it| ![Subject::Health, Subject::Maintenance, Subject::Rivals].contains(&it.about));
    let mut findings = Findings::of(None);
    findings.ok(Subject::Witness, "this host vouches for the leader, and needs no health check and no interface for the address");
    of_host.extend(findings.done());
    of_host
}
