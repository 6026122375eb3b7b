//! Pure: the findings about one group of an elector.

use vip_store::access::StoreKind;
use vip_store::admin::Ownership;

use crate::doctor::report::{Finding, Findings, Subject};
use crate::doctor::{AS_ROOT, address, election, owner, verdict};
use crate::status::verdict::{Kind, Verdict, removed};

pub(super) struct Facts<'a> {
    pub(super) election: &'a election::Facts,
    pub(super) addresses: &'a [Result<address::Facts, String>],
    pub(super) owner: &'a owner::Facts,
    /// Without what the troubles of this machine say.
    pub(super) verdict: Verdict,
    pub(super) store: StoreKind,
}

/// Adds the group's findings to those of the host, and takes out what would mislead beside them.
pub(super) fn judge(facts: &Facts<'_>, findings: &mut Vec<Finding>) {
    let group = facts.election;
    let mut own = Findings::of(Some(&group.key));
    owner::judge(&group.key, facts.owner, group.store, &mut own);
    let (mut serves_by_hand, mut has_step_left) = (false, false);
    if !matches!(facts.owner, Ok(Ownership::Foreign { .. })) {
        // A leader reports a copy beside its own address under the same code.
        let is_led = group
            .view
            .as_ref()
            .is_some_and(|view| view.leader.is_some());
        let reasons = &facts.verdict.reasons;
        let steps = [Kind::BesideKeepalived, Kind::HalfSetUp];
        has_step_left = reasons.iter().any(|reason| reason.is_any(&steps));
        serves_by_hand = !is_led && reasons.iter().any(|reason| reason.is(Kind::ByHand));
        // Their advice to switch the other machines on would make two holders.
        if serves_by_hand {
            findings.retain(|finding| finding.about != Subject::Etcd);
        }
        verdict::judge(&facts.verdict, group.is_new(), facts.store, &mut own);
        election::judge(group, &mut own);
    }
    let removed = group.daemon.as_ref().map_or(&[][..], removed::addresses_of);
    // Such an address is no mistake, and must not be removed without the way back.
    for address in facts.addresses.iter().filter(|_| !serves_by_hand) {
        match address {
            // The verdict names it, and another machine may rightly have it.
            Ok(address) if removed.contains(&address.vip.address) => {}
            Ok(address) => address::judge(address, &mut own),
            Err(why) => own.unknown(Subject::Address, why, AS_ROOT),
        }
    }
    let mut own = own.done();
    // Their advice to stop whatever has the address would come too early.
    if has_step_left {
        own.retain(|finding| !matches!(finding.about, Subject::Address | Subject::Rivals));
    }
    // The verdict or a trouble has said why nothing can be read.
    if group.store.is_private && group.lock.is_err() {
        own.retain(|finding| !matches!(finding.about, Subject::Lock | Subject::Candidates));
    }
    findings.extend(own);
}
