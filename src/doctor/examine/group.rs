//! Pure: produces `doctor`'s findings for one group in election mode.

use vip_store::access::StoreKind;
use vip_store::admin::Ownership;

use crate::doctor::gather::GroupFacts;
use crate::doctor::report::{Findings, Subject};
use crate::doctor::{AS_ROOT, address, election, owner, verdict};
use crate::status::verdict::{Kind, Verdict, removed};

/// Appends one group's findings to `findings`, and removes advice that would be harmful in the
/// situation that `verdict` describes.
pub(super) fn evaluate(
    facts: &GroupFacts,
    verdict: &Verdict,
    host: &election::ElectionFacts,
    store: StoreKind,
    findings: &mut Findings,
) {
    let (key, read) = (facts.group.name(), &facts.read);
    let mut own = Findings::of(Some(key));
    owner::evaluate(key, &facts.owner, host.store, &mut own);
    let is_ours = !matches!(facts.owner, Ok(Ownership::Foreign { .. }));
    if is_ours {
        verdict::evaluate(verdict, election::is_new(read), store, &mut own);
        election::evaluate(key, &facts.group.trigger_value, read, host, &mut own);
    }
    let has = |kinds: &[Kind]| is_ours && verdict.reasons.iter().any(|reason| reason.is_any(kinds));
    // `Kind::ByHand` also covers a duplicate of the VIP on the leader, so check whether the group
    // has a leader.
    let is_led = read.view.iter().any(|view| view.leader.is_some());
    // If an operator added the VIP manually while there is no leader, skip the VIP checks. The
    // verdict gives the only safe steps for removing it.
    let is_manual = !is_led && has(&[Kind::ByHand]);
    let removed = read.daemon.as_ref().map_or(&[][..], removed::addresses_of);
    for address in facts.addresses.iter().filter(|_| !is_manual) {
        match address {
            // Skip a VIP that was removed from the group. The verdict already mentions it, and
            // another machine may legitimately use it.
            Ok(address) if removed.contains(&address.vip.address) => {}
            Ok(address) => address::evaluate(address, &mut own),
            Err(why) => own.unknown(Subject::Address, why, AS_ROOT),
        }
    }
    // The etcd findings advise starting the other machines, which would cause split brain while the
    // VIP is assigned manually.
    if is_manual {
        findings.remove(&[Subject::Etcd]);
    }
    // During initial setup or a migration from keepalived, it is too early to advise stopping the
    // program that has the VIP.
    if has(&[Kind::BesideKeepalived, Kind::HalfSetUp]) {
        own.remove(&[Subject::Address, Subject::Rivals]);
    }
    // Omit the read errors: the verdict, or a finding about this machine, already explains why the
    // private etcd cannot be read.
    if host.store.is_private && read.key.is_err() {
        own.remove(&[Subject::Lock, Subject::Candidates]);
    }
    findings.append(own);
}
