//! Applier: the findings about an elector's host and store, which all its groups share.

use std::collections::BTreeSet;
use std::time::{Duration, SystemTime};

use vip_core::election::lease::LeaseTerms;
use vip_store::any::Any;

use super::subject::Examination;
use crate::config::{Config, Group};
use crate::daemon::{direct_terms, terms, unfenced_terms};
use crate::doctor::consul::{self, Wanted};
use crate::doctor::report::{Finding, Findings};
use crate::doctor::{
    agent, configuration, deregistration, etcd, fence, gather, health, host, open_store, pauses,
    series, service, speed, verdict, witness,
};
use crate::status::checks::Certificate;
use crate::system::etcd::Version;

/// What is gathered beside [`gather::Facts`].
pub(super) struct Facts<'a> {
    pub(super) certificates: Vec<Certificate>,
    pub(super) missing_units: Vec<&'a str>,
    /// The version that the private etcd would start with.
    pub(super) next_etcd: Option<Version>,
    pub(super) service: service::Facts,
    pub(super) health: health::Facts,
}

pub(super) fn judge(
    examination: &Examination<'_>,
    facts: &gather::Facts,
    own: &Facts<'_>,
) -> Vec<Finding> {
    let config = examination.config;
    let mut findings = Findings::of(None);
    configuration::judge(config, examination.mistakes, &mut findings);
    let mut groups = facts.groups.iter();
    let daemon = groups.find_map(|(group, _)| group.daemon.as_ref());
    configuration::judge_loading(config, daemon, &mut findings);
    judge_store(config, facts, own, &mut findings);
    let takeover = facts.host.takeover.as_ref();
    let terms = config
        .groups
        .iter()
        .map(|group| expected_terms(config, group, takeover).direct());
    let shortest_terms = terms.min_by_key(LeaseTerms::lock_delay);
    // The groups of a process pause together.
    if let Some((daemon, terms)) = daemon.zip(shortest_terms)
        && terms.is_managed()
        && !config.address_options.is_witness
    {
        pauses::judge(daemon, terms, &mut findings);
    }
    configuration::judge_endpoints(config, &mut findings);
    health::judge_missing(&own.missing_units, &mut findings);
    health::judge(&own.health, &mut findings);
    health::judge_stops(&examination.stops, &mut findings);
    if config.lacks_health_check() {
        health::judge_lack(config.wording(), &mut findings);
    }
    host::judge(&facts.host, &mut findings);
    host::judge_listen(
        gather::host::unserved_listen(config, &facts.host),
        &mut findings,
    );
    fence::judge(&examination.fence, &mut findings);
    for reason in own
        .certificates
        .iter()
        .filter_map(|certificate| certificate.judge(config.wording(), SystemTime::now()))
    {
        verdict::add(&reason, config.store, &mut findings);
    }
    open_store::judge(config.store, &examination.open_at, &mut findings);
    service::judge(&own.service, &mut findings);
    match config.address_options.is_witness {
        true => witness::judge(findings.done()),
        false => findings.done(),
    }
}

fn judge_store(config: &Config, facts: &gather::Facts, own: &Facts<'_>, findings: &mut Findings) {
    let groups = config.groups.iter();
    let ttls: BTreeSet<_> = groups.clone().map(|group| group.session.ttl).collect();
    let terms = groups.map(|group| expected_terms(config, group, facts.host.takeover.as_ref()));
    let strictest = terms.min_by_key(speed::longest_answer);
    let wanted = Wanted {
        ttls: ttls.into_iter().collect(),
        longest_answer: strictest.map_or(Duration::MAX, |terms| speed::longest_answer(&terms)),
    };
    let mut views = facts.groups.iter().map(|(group, _)| group.view.as_ref());
    let is_vouched = views.all(|view| view.is_some_and(|view| !view.voters.is_empty()));
    match &facts.store {
        Any::Consul(consul) => judge_consul(config, consul, &wanted, findings),
        Any::Etcd(etcd) => {
            etcd::judge(etcd, wanted.longest_answer, is_vouched, findings);
            if config.wording().is_private {
                series::judge(&etcd.endpoints, own.next_etcd, findings);
            }
        }
    }
    if let Some((took, terms)) = facts.proof_took.zip(strictest) {
        speed::judge(config.store, took, terms, findings);
    }
}

fn judge_consul(
    config: &Config,
    facts: &gather::OfConsul,
    wanted: &Wanted,
    findings: &mut Findings,
) {
    if facts.goes_without_token {
        consul::warn_of_unused_token(findings);
    }
    consul::judge(&facts.consul, &facts.scripts, wanted, findings);
    if config
        .groups
        .iter()
        .any(|group| group.liveness_ttl.is_some())
    {
        deregistration::judge(&facts.consul, findings);
    }
    if let Some(agent) = &facts.agent {
        let groups = config.groups.iter();
        let vips: Vec<_> = groups
            .flat_map(|group| &group.vips)
            .map(|vip| vip.address)
            .collect();
        agent::judge(agent, &vips, findings);
    }
}

/// Returns the terms that a daemon on this host has for a group.
fn expected_terms(config: &Config, group: &Group, takeover: Option<&host::Takeover>) -> LeaseTerms {
    match takeover {
        // Most kernels have a fence, also where this user may not look.
        Some(host::Takeover::Quick | host::Takeover::Forbidden) if config.vouches() => {
            direct_terms(group)
        }
        Some(host::Takeover::KernelLacks { .. } | host::Takeover::Refused(_)) => {
            unfenced_terms(config, group)
        }
        Some(_) | None => terms(config, group),
    }
}
