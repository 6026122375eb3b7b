//! Pure: produces `doctor`'s findings for one group in election mode.

use vip_store::access::StoreKind;
use vip_store::admin::Ownership;

use crate::doctor::gather::GroupFacts;
use crate::doctor::report::{Findings, Subject};
use crate::doctor::{AS_ROOT, address, election, owner, verdict};
use crate::status::verdict::{Kind, Verdict, removed};

/// Appends one group's findings to `findings`.
///
/// `verdict` is the group's failover assessment from `status`. It is reported among the findings.
/// It is also used to suppress advice that would be harmful right now, for example during a
/// migration from keepalived.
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
    // An operator may have added the VIP manually. If the group has no leader, that is an emergency
    // measure. If it has one, the VIP is an unwanted duplicate. Both give the same `Kind`, so we
    // need to know whether there is a leader.
    let is_led = read.view.iter().any(|view| view.leader.is_some());
    // If an operator added the VIP manually while there is no leader, skip the VIP checks and their
    // advice. Another finding gives the only safe steps for removing that VIP.
    let is_manual = !is_led && has(&[Kind::ByHand]);
    let removed = read.daemon.as_ref().map_or(&[][..], removed::addresses_of);
    for address in facts.addresses.iter().filter(|_| !is_manual) {
        match address {
            // Do not check a VIP that an operator has removed from the group, because another
            // machine may now use that address. `doctor` reports the removal separately.
            Ok(address) if removed.contains(&address.vip.address) => {}
            Ok(address) => address::evaluate(address, &mut own),
            Err(why) => own.unknown(Subject::Address, why, AS_ROOT),
        }
    }
    // While the VIP is assigned manually, drop the findings about etcd. They advise starting the
    // other machines, one of which could then take the VIP too.
    if is_manual {
        findings.remove(&[Subject::Etcd]);
    }
    // During initial setup or a migration, another program such as keepalived is expected to have
    // the VIP. Drop the findings that would advise the operator to stop that program.
    if has(&[Kind::BesideKeepalived, Kind::HalfSetUp]) {
        own.remove(&[Subject::Address, Subject::Rivals]);
    }
    // If the etcd cluster that `init` set up is unreadable, `doctor` reports the cause separately.
    // The errors from reading the lock and the candidates are only symptoms, so drop them.
    if host.store.is_private && read.key.is_err() {
        own.remove(&[Subject::Lock, Subject::Candidates]);
    }
    findings.append(own);
}
