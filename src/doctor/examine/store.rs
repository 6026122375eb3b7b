//! Applier: checks the store, and whether its latency and this host's pauses are short enough for
//! the configured leases.

use std::collections::BTreeSet;
use std::time::Duration;

use vip_core::election::lease::LeaseTerms;
use vip_store::any::Any;

use crate::config::{Config, Group};
use crate::daemon::{direct_terms, terms, unfenced_terms};
use crate::doctor::consul::{self, Wanted};
use crate::doctor::host::Takeover;
use crate::doctor::report::Findings;
use crate::doctor::{agent, etcd, gather, pauses, series, speed};
use crate::private_etcd;
use crate::status::GroupReport;

pub(super) fn judge(
    config: &Config,
    facts: &gather::Facts,
    daemon: Option<&GroupReport>,
    findings: &mut Findings,
) {
    let groups = || config.groups.iter();
    let terms = || groups().map(|group| expected_terms(config, group, &facts.host.takeover));
    let strictest = terms().min_by_key(speed::longest_answer);
    let longest_answer = strictest.map_or(Duration::MAX, |terms| speed::longest_answer(&terms));
    match &facts.store {
        Any::Consul(facts) => {
            let wanted = Wanted {
                ttls: BTreeSet::from_iter(groups().map(|group| group.session.ttl)),
                longest_answer,
                has_liveness_check: groups().any(|group| group.liveness_ttl.is_some()),
            };
            consul::judge(facts, &wanted, findings);
            if let Some(startup) = &facts.agent_startup {
                let vips = groups().flat_map(|group| &group.vips);
                agent::judge(
                    startup,
                    &Vec::from_iter(vips.map(|vip| vip.address)),
                    findings,
                );
            }
        }
        Any::Etcd(etcd) => {
            let mut views = facts.groups.iter().map(|group| group.read.view.as_ref());
            let is_vouched = views.all(|view| view.is_some_and(|view| !view.voters.is_empty()));
            etcd::judge(etcd, longest_answer, is_vouched, findings);
            if etcd.is_private {
                series::judge(&etcd.endpoints, private_etcd::next_version(), findings);
            }
        }
    }
    if let Some((took, terms)) = facts.proof_took.zip(strictest) {
        speed::judge(config.store, took, terms, findings);
    }
    // A process pause affects all groups at once, so only the shortest lock-delay needs checking.
    let direct = terms().map(|terms| terms.direct());
    if let Some((daemon, terms)) = daemon.zip(direct.min_by_key(LeaseTerms::lock_delay))
        && terms.is_managed()
        && !config.address_options.is_witness
    {
        pauses::judge(daemon, terms, findings);
    }
}

/// Returns the lease parameters that a daemon on this host has for a group.
fn expected_terms(config: &Config, group: &Group, takeover: &Option<Takeover>) -> LeaseTerms {
    match takeover {
        // If the current user may not test the nftables fence, assume that it works, as it does on
        // most kernels.
        Some(Takeover::Quick | Takeover::Forbidden) if config.vouches() => direct_terms(group),
        Some(Takeover::KernelLacks { .. } | Takeover::Refused(_)) => unfenced_terms(config, group),
        Some(_) | None => terms(config, group),
    }
}
