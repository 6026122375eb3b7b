//! Pure: the findings about one group of an elector.

use vip_store::access::StoreKind;
use vip_store::admin::Ownership;

use crate::doctor::gather::GroupFacts;
use crate::doctor::report::{Findings, Subject};
use crate::doctor::{AS_ROOT, address, election, owner, verdict};
use crate::status::verdict::{Kind, Verdict, removed};

/// Appends the group's findings to those of the host, and removes advice that the verdict makes
/// harmful.
pub(super) fn judge(
    facts: &GroupFacts,
    verdict: &Verdict,
    host: &election::Facts,
    store: StoreKind,
    findings: &mut Findings,
) {
    let (key, read) = (facts.group.name(), &facts.read);
    let mut own = Findings::of(Some(key));
    owner::judge(key, &facts.owner, host.store, &mut own);
    let is_ours = !matches!(facts.owner, Ok(Ownership::Foreign { .. }));
    if is_ours {
        verdict::judge(verdict, election::is_new(read), store, &mut own);
        election::judge(key, &facts.group.trigger_value, read, host, &mut own);
    }
    let has = |kinds: &[Kind]| is_ours && verdict.reasons.iter().any(|reason| reason.is_any(kinds));
    // A leader reports a second copy of its VIP under the same code.
    let is_led = read.view.iter().any(|view| view.leader.is_some());
    // A manually added VIP is no mistake, and must only be removed by the steps of the verdict.
    let is_manual = !is_led && has(&[Kind::ByHand]);
    let removed = read.daemon.as_ref().map_or(&[][..], removed::addresses_of);
    for address in facts.addresses.iter().filter(|_| !is_manual) {
        match address {
            // The verdict names a retired VIP, and another machine may rightly have it.
            Ok(address) if removed.contains(&address.vip.address) => {}
            Ok(address) => address::judge(address, &mut own),
            Err(why) => own.unknown(Subject::Address, why, AS_ROOT),
        }
    }
    // The advice to switch the other machines on would cause a split brain.
    if is_manual {
        findings.remove(&[Subject::Etcd]);
    }
    // The advice to stop whatever has the VIP would come too early.
    if has(&[Kind::BesideKeepalived, Kind::HalfSetUp]) {
        own.remove(&[Subject::Address, Subject::Rivals]);
    }
    // The verdict, or a finding about this machine, says why nothing can be read.
    if host.store.is_private && read.key.is_err() {
        own.remove(&[Subject::Lock, Subject::Candidates]);
    }
    findings.append(own);
}
