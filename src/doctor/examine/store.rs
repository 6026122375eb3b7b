//! Applier: checks the store, and whether its latency and this host's stalls are short enough for
//! the configured leases.

use std::collections::BTreeSet;
use std::time::Duration;

use vip_core::election::lease::LeaseParams;
use vip_store::any::Any;

use crate::config::{Config, Group};
use crate::daemon::{fast_takeover_lease_params, lease_params, unfenced_lease_params};
use crate::doctor::consul::{self, Requirements};
use crate::doctor::host::Takeover;
use crate::doctor::report::Findings;
use crate::doctor::{agent, etcd, etcd_version, gather, speed, stalls};
use crate::private_etcd;
use crate::status::GroupReport;

pub(super) fn evaluate(
    config: &Config,
    facts: &gather::ElectorFacts,
    daemon: Option<&GroupReport>,
    findings: &mut Findings,
) {
    let groups = || config.groups.iter();
    let lease_params =
        || groups().map(|group| expected_lease_params(config, group, &facts.host.takeover));
    let strictest = lease_params().min_by_key(speed::max_response_time);
    let longest_answer = strictest.map_or(Duration::MAX, |lease_params| {
        speed::max_response_time(&lease_params)
    });
    match &facts.store {
        Any::Consul(facts) => {
            let wanted = Requirements {
                ttls: BTreeSet::from_iter(groups().map(|group| group.session.ttl)),
                max_response_time: longest_answer,
            };
            consul::evaluate(facts, &wanted, findings);
            if let Some(startup) = &facts.agent_startup {
                let vips = groups().flat_map(|group| &group.vips);
                agent::evaluate(
                    startup,
                    &Vec::from_iter(vips.map(|vip| vip.address)),
                    findings,
                );
            }
        }
        Any::Etcd(etcd) => {
            let mut views = facts.groups.iter().map(|group| group.read.view.as_ref());
            let is_vouched = views.all(|view| view.is_some_and(|view| !view.voters.is_empty()));
            etcd::evaluate(etcd, longest_answer, is_vouched, findings);
            if etcd.is_private {
                etcd_version::evaluate(&etcd.endpoints, private_etcd::next_version(), findings);
            }
        }
    }
    if let Some((took, lease_params)) = facts.confirmation_latency.zip(strictest) {
        speed::evaluate(config.store, took, lease_params, findings);
    }
    // A process stall affects all groups at once, so only the shortest lock-delay needs checking.
    let direct = lease_params().map(|lease_params| lease_params.direct());
    if let Some((daemon, lease_params)) = daemon.zip(direct.min_by_key(LeaseParams::lock_delay))
        && lease_params.is_managed()
        && !config.address_options.is_witness
    {
        stalls::evaluate(daemon, lease_params, findings);
    }
}

/// Returns the lease parameters that a daemon on this host has for a group.
fn expected_lease_params(
    config: &Config,
    group: &Group,
    takeover: &Option<Takeover>,
) -> LeaseParams {
    match takeover {
        // `Forbidden` means that the current user lacks the privileges to test our nftables rules.
        // Assume that they work, as they do on most kernels.
        Some(Takeover::Fast | Takeover::Forbidden) if config.vouches() => {
            fast_takeover_lease_params(group)
        }
        Some(Takeover::KernelLacks { .. } | Takeover::Refused(_)) => {
            unfenced_lease_params(config, group)
        }
        Some(_) | None => lease_params(config, group),
    }
}
