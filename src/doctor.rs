//! Applier: checks everything that the daemon depends on, and reports each problem with its remedy.
//!
//! `gather` collects the facts and changes nothing. The other modules are pure: each one judges the
//! facts about one subject, and [`report`] writes out the findings. The doctor works with and
//! without a running daemon.

pub mod acl;
pub mod address;
pub mod agent;
mod arrange;
pub mod consul;
mod deregistration;
pub(crate) mod election;
mod etcd;
mod fence;
mod finding;
mod follow;
mod gather;
pub mod health;
pub mod host;
mod machine;
mod open_store;
mod owner;
mod pauses;
mod repeats;
pub mod report;
pub(crate) mod restart;
mod series;
mod service;
mod speed;
pub(crate) mod verdict;
mod witness;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, SystemTime};

use thiserror::Error;
use vip_core::election::lease::LeaseTerms;
use vip_store::access::Endpoint;
use vip_store::admin::Ownership;
use vip_store::any::Any;

use self::consul::Wanted;
use self::report::{Findings, Report};
use crate::cli::style::Style;
#[doc(hidden)]
pub use crate::compat::doctor_group as group;
use crate::config::{Config, FenceNeed, Group, ProbeTarget, Problems};
use crate::daemon::certificates::Reach;
use crate::daemon::store::{self, AccessError, AdminClient};
use crate::daemon::{OpenFiles, checks, direct_terms, terms};
use crate::follow::Source;
use crate::operate::{self, CommandContext, Consent};
use crate::private_etcd::{self, Look};
use crate::status::GroupReport;
use crate::status::verdict::{Kind, Verdict, removed};

/// The process id of the daemon that runs for a group, `None` if none runs, or the reason why that
/// cannot be determined.
pub type DaemonProcess = Result<Option<u32>, String>;

/// The remedy where this user lacks the permission to look.
pub const AS_ROOT: &str = "look as root: sudo vip-elector doctor, with the same flags";

/// Why the doctor could not start its checks.
#[derive(Debug, Error)]
pub enum Error {
    /// The store's client could not be created from the configuration.
    #[error("preparing the connection to {}", crate::wording::store().name)]
    Client(#[from] AccessError),
    /// No thread could be started to look up host names.
    #[error(
        "looking up names of hosts takes a thread, and this user may start none: see that processes can be started (ulimit -u), or \
         name the hosts by address"
    )]
    Thread(#[source] io::Error),
    /// The async runtime could not be created.
    #[error("preparing to look around")]
    Runtime(#[source] io::Error),
}

/// Does the same as `run_with`, with the store of the configuration. Released versions have exported it.
#[doc(hidden)]
pub fn run(
    config: &Config,
    mistakes: Option<&Problems>,
    host_name: &str,
    user: Option<(u32, u32)>,
) -> Result<Report, Error> {
    run_with(store::client(config), config, mistakes, host_name, user)
}

/// Checks everything that a daemon with this configuration depends on. `mistakes` are the problems of the files
/// that the configuration leaves out. `user` is the user and the group
/// of the daemon that has named the configuration, if one has: its health command runs as that user.
///
/// # Errors
///
/// When the checks cannot even start.
pub(crate) fn run_with(
    store: Result<AdminClient, AccessError>,
    config: &Config,
    mistakes: Option<&Problems>,
    host_name: &str,
    user: Option<(u32, u32)>,
) -> Result<Report, Error> {
    let stops = gather::health::stops_of_keepalived(config, user).map_err(Error::Runtime)?;
    see_that_names_can_be_looked_up(config)?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(Error::Runtime)?;
    let client = store?;
    let open_at = runtime.block_on(gather::open_store::look(config));
    let of_fence = runtime.block_on(gather::fence::look(config));
    if let Some(source) = Source::of(config, client.clone()) {
        let facts = runtime.block_on(gather::follow::look(config, &source));
        runtime.shutdown_background();
        let mut findings = Findings::of(None);
        judge_configuration(config, mistakes, &mut findings);
        judge_loading(config, facts.daemon.as_ref(), &mut findings);
        judge_endpoints(config, &mut findings);
        follow::judge(&facts, &mut findings);
        host::judge_listen(
            gather::host::unserved_listen(config, &facts.host),
            &mut findings,
        );
        fence::judge(&of_fence, &mut findings);
        for verdict in verdicts(config).values() {
            verdict::judge(verdict, false, &mut findings);
        }
        open_store::judge(config.store, &open_at, &mut findings);
        service::judge(&gather::service::look(config, &facts.host), &mut findings);
        health::judge_missing(&gather::health::missing_units(config), &mut findings);
        let health = gather::health::look(config, &facts.host, user, stops.is_empty())
            .map_err(Error::Runtime)?;
        if config.probe.is_some() {
            health::judge(&health, &mut findings);
            health::judge_stops(stops, &mut findings);
        }
        return Ok(Report {
            version: env!("CARGO_PKG_VERSION"),
            groups: 1,
            addresses: facts.addresses.len(),
            findings: findings.done(),
        });
    }
    let mut troubles = operate::look_at_machine(config)
        .map(Look::finish)
        .unwrap_or_default();
    let facts = runtime.block_on(gather::look(config, &client, host_name));
    let views = Vec::from_iter(facts.groups.iter().map(|(group, _)| group.view.as_ref()));
    for view in views.iter().flatten() {
        troubles.retain(|trouble| view.verdict.agrees_with(trouble, view.daemon.is_some()));
    }
    let is_vouched = views
        .iter()
        .all(|view| view.is_some_and(|view| !view.voters.is_empty()));
    // A daemon says itself how long its certificates last.
    let has_daemon = facts.groups.iter().any(|(group, _)| group.daemon.is_some());
    let certificates = (!has_daemon).then(|| {
        runtime
            .block_on(Reach::of(config).check(checks::TIMEOUT))
            .certificates
    });
    runtime.shutdown_background();
    // Before the health checks, for which capabilities are given up.
    let missing_units = gather::health::missing_units(config);
    let is_private = config.wording().is_private;
    let next_etcd = is_private.then(private_etcd::next_version).flatten();
    let service = gather::service::look(config, &facts.host);
    // A store without a leader got little time above. It counts as silent only after as long as `status` waits.
    let is_unread = facts.groups.iter().any(|(group, _)| group.view.is_none());
    // Only `status` knows an address that was added by hand.
    let mut copies = facts
        .groups
        .iter()
        .flat_map(|(_, addresses)| addresses)
        .flatten()
        .flat_map(|address| &address.vip_copies);
    let may_be_hand_made =
        config.wording().is_private && copies.any(|copy| copy.ours == Some(false));
    let retried = (is_unread || may_be_hand_made).then(|| verdicts(config));
    let health = gather::health::look(config, &facts.host, user, stops.is_empty())
        .map_err(Error::Runtime)?;
    let groups = config.groups.iter();
    let ttls: BTreeSet<_> = groups.clone().map(|group| group.session.ttl).collect();
    let terms_of = |group: &Arc<Group>| expected_terms(config, group, facts.host.takeover.as_ref());
    let strictest = groups.map(terms_of).min_by_key(speed::longest_answer);
    let shortest_terms = config.groups.iter().map(|group| terms_of(group).direct());
    let shortest_terms = shortest_terms.min_by_key(LeaseTerms::lock_delay);
    let wanted = Wanted {
        ttls: ttls.into_iter().collect(),
        longest_answer: strictest.map_or(Duration::MAX, |terms| speed::longest_answer(&terms)),
    };
    let mut shared = Findings::of(None);
    judge_configuration(config, mistakes, &mut shared);
    let mut groups = facts.groups.iter();
    let daemon = groups.find_map(|(group, _)| group.daemon.as_ref());
    judge_loading(config, daemon, &mut shared);
    match &facts.store {
        Any::Consul(consul) => judge_consul(config, consul, &wanted, &mut shared),
        Any::Etcd(etcd) => {
            etcd::judge(etcd, wanted.longest_answer, is_vouched, &mut shared);
            if is_private {
                series::judge(&etcd.endpoints, next_etcd, &mut shared);
            }
        }
    }
    if let Some((took, terms)) = facts.proof_took.zip(strictest) {
        speed::judge(config.store.name(), took, terms, &mut shared);
    }
    // The groups of a process pause together.
    if let Some((daemon, terms)) = daemon.zip(shortest_terms)
        && terms.is_managed()
        && !config.address_options.is_witness
    {
        pauses::judge(daemon, terms, &mut shared);
    }
    judge_endpoints(config, &mut shared);
    health::judge_missing(&missing_units, &mut shared);
    health::judge(&health, &mut shared);
    health::judge_stops(stops, &mut shared);
    if config.lacks_health_check() {
        health::judge_lack(&mut shared);
    }
    host::judge(&facts.host, &mut shared);
    host::judge_listen(
        gather::host::unserved_listen(config, &facts.host),
        &mut shared,
    );
    fence::judge(&of_fence, &mut shared);
    if let (
        FenceNeed::Required,
        Some(host::Takeover::KernelLacks(_) | host::Takeover::Refused(_)),
    ) = (FenceNeed::of(config), &facts.host.takeover)
    {
        shared.problem(
            "takeover",
            "so the daemon does not start with a lock-delay below 1s",
            "write 1s or more, or leave it out",
        );
    }
    for reason in certificates
        .iter()
        .flatten()
        .filter_map(|certificate| certificate.judge(SystemTime::now()))
    {
        verdict::add(&reason, &mut shared);
    }
    open_store::judge(config.store, &open_at, &mut shared);
    service::judge(&service, &mut shared);
    let mut findings = shared.done();
    if config.address_options.is_witness {
        findings = witness::judge(findings);
    }
    for ((group, addresses), whose) in facts.groups.iter().zip(&facts.owners) {
        let mut own = Findings::of(Some(&group.key));
        owner::judge(&group.key, whose, &mut own);
        let (mut serves_by_hand, mut has_step_left) = (false, false);
        if !matches!(whose, Ok(Ownership::Foreign { .. })) {
            let unjudged = Verdict::unknown("the group was not judged", "see vip-elector status");
            let judged = group
                .view
                .as_ref()
                .filter(|_| !may_be_hand_made)
                .map(|view| &view.verdict);
            let judged = judged.or_else(|| retried.as_ref()?.get(&group.key));
            let rest = machine::rest_of(judged.unwrap_or(&unjudged), &troubles);
            // A leader reports a copy beside its own address under the same code.
            let is_led = group
                .view
                .as_ref()
                .is_some_and(|view| view.leader.is_some());
            let steps = [Kind::BesideKeepalived, Kind::HalfSetUp];
            has_step_left = rest.reasons.iter().any(|reason| reason.is_any(&steps));
            let mut reasons = rest.reasons.iter();
            serves_by_hand = !is_led && reasons.any(|reason| reason.is(Kind::ByHand));
            // Their advice to switch the other machines on would make two holders.
            if serves_by_hand {
                findings.retain(|finding| finding.about != "etcd");
            }
            verdict::judge(&rest, group.is_new(), &mut own);
            election::judge(group, &mut own);
        }
        let removed = group.daemon.as_ref().map_or(&[][..], removed::addresses_of);
        // Such an address is no mistake, and must not be removed without the way back.
        for address in addresses.iter().filter(|_| !serves_by_hand) {
            match address {
                // The verdict names it, and another machine may rightly have it.
                Ok(address) if removed.contains(&address.vip.address) => {}
                Ok(address) => address::judge(address, &mut own),
                Err(why) => own.unknown("address", why, AS_ROOT),
            }
        }
        let mut own = own.done();
        // Their advice to stop whatever has the address would come too early.
        if has_step_left {
            own.retain(|finding| !matches!(finding.about, "address" | "rivals"));
        }
        // The verdict or a trouble has said why nothing can be read.
        if config.wording().is_private && group.lock.is_err() {
            own.retain(|finding| !matches!(finding.about, "lock" | "candidates"));
        }
        findings.extend(own);
    }
    if config.wording().is_private {
        troubles.extend(private_etcd::passed_over_program());
    }
    // The verdict of a running daemon has the same note.
    for stray in config.strays.iter().map(ToString::to_string) {
        let is_noted = |it: &report::Finding| it.what != stray && it.what.ends_with(&stray);
        if findings.iter().any(is_noted) {
            findings.retain(|it| it.what != stray);
        }
    }
    Ok(Report {
        version: env!("CARGO_PKG_VERSION"),
        groups: facts.groups.len(),
        addresses: facts.groups.iter().map(|(_, all)| all.len()).sum(),
        findings: machine::judge(&troubles, findings),
    })
}

/// Returns the verdicts as `status` gives them.
fn verdicts(config: &Config) -> BTreeMap<String, Verdict> {
    let place = CommandContext {
        terminal: false,
        style: Style::of_output(),
        consent: Consent::Refused,
        who: "",
        has_daemon: false,
    };
    operate::verdicts(config, None, &[], &place)
        .into_iter()
        .flatten()
        .collect()
}

/// Judges the services that could not start. No other check may show why: root can read files that a service cannot.
pub(crate) fn judge_failed_starts(failures: &[String]) -> Vec<report::Finding> {
    let mut findings = Findings::of(None);
    for failure in failures {
        let starts = "correct that, and it starts by itself";
        let remedy = if failure.contains(private_etcd::KEY) {
            format!(
                "{starts}; to let it read that key, {}",
                service::open_private_key()
            )
        } else if crate::wording::store().is_private {
            starts.to_owned()
        } else {
            format!(
                "{starts}; to let it read a password or a key, install the drop-in secrets.conf"
            )
        };
        findings.problem("service", failure, remedy);
    }
    findings.done()
}

/// Returns a problem for each enabled service that does not run beside the one that is examined.
pub(crate) fn judge_stopped(services: &[crate::status::verdict::Reason]) -> Vec<report::Finding> {
    let mut findings = Findings::of(None);
    for service in services {
        findings.problem("service", &service.what, &service.remedy);
    }
    findings.done()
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
    consul::judge_with(&facts.consul, &facts.scripts, wanted, findings);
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

/// Warns of an endpoint of the store that is a virtual IP: while nobody has that, nobody could be elected through it.
fn judge_endpoints(config: &Config, findings: &mut Findings) {
    let groups = config.groups.iter();
    let managed = groups
        .clone()
        .flat_map(|group| &group.vips)
        .map(|vip| &vip.address);
    let elected: BTreeSet<_> = managed
        .chain(groups.flat_map(|group| &group.unmanaged))
        .collect();
    let endpoints = config.access.endpoints.iter().filter_map(Endpoint::ip);
    for address in endpoints.filter(|address| elected.contains(address)) {
        let store = config.store.name();
        findings.warning(
            store,
            format!("{store} is asked at {address}, the very address that is elected: when its host is lost, so is this way to elect another"),
            "name the hosts' own addresses in dcs-endpoints",
        );
    }
}

/// Checks that a thread can be started to look up host names, if any endpoint or URL needs it.
/// Tokio panics where it cannot start one.
fn see_that_names_can_be_looked_up(config: &Config) -> Result<(), Error> {
    let store = config
        .access
        .endpoints
        .iter()
        .map(|endpoint| match endpoint {
            Endpoint::Http(url) => Some(url),
            Endpoint::Unix(_) => None,
        });
    let probed = config
        .probe
        .iter()
        .flat_map(|probe| probe.what.parts())
        .map(|part| match part {
            ProbeTarget::Url(url) => Some(url),
            ProbeTarget::Command(_)
            | ProbeTarget::Unit(_)
            | ProbeTarget::Port(_)
            | ProbeTarget::LocalPort(_)
            | ProbeTarget::Interface(_)
            | ProbeTarget::All(_) => None,
        });
    if store
        .chain(probed)
        .flatten()
        .any(|url| url.domain().is_some())
    {
        let thread = thread::Builder::new().spawn(|| {}).map_err(Error::Thread)?;
        let _ = thread.join();
    }
    Ok(())
}

/// Returns the terms that a daemon on this host has for a group.
fn expected_terms(config: &Config, group: &Group, takeover: Option<&host::Takeover>) -> LeaseTerms {
    match takeover {
        // Most kernels have a fence, also where this user may not look.
        Some(host::Takeover::Quick | host::Takeover::Forbidden) if config.vouches() => {
            direct_terms(group)
        }
        Some(_) | None => terms(config, group),
    }
}

fn judge_configuration(config: &Config, mistakes: Option<&Problems>, findings: &mut Findings) {
    for mistake in mistakes
        .map(Problems::to_string)
        .iter()
        .flat_map(|all| all.lines())
    {
        findings.problem(
            "configuration",
            mistake,
            "correct the file, then reload the daemon: until then, it does not start, or goes on with what it has read \
             before; the group of the file was not checked",
        );
    }
    if config.all_warnings().next().is_none() && mistakes.is_none() {
        findings.ok("configuration", "it can be used");
    }
    for warning in config.all_warnings() {
        findings.warning(
            "configuration",
            warning,
            "vip-elector check-config --config=FILE shows where each value comes from",
        );
    }
}

/// Judges whether the running daemon has taken the configuration, or else whether one could start with it.
fn judge_loading(config: &Config, daemon: Option<&GroupReport>, findings: &mut Findings) {
    if let Some(refused) = daemon.and_then(|daemon| daemon.refused_reload.as_ref()) {
        findings.problem(
            "configuration",
            format!("the daemon has refused its last reload: {}", refused.why),
            "correct that, then reload or restart it: until then, an earlier configuration is in force",
        );
    }
    // A unit has its own limit, which this process does not know.
    if let (None, Err(too_few)) = (daemon, OpenFiles::of(config).check()) {
        findings.warning(
            "open files",
            format!("with the limits of this shell, the daemon would not start: {too_few}"),
            "under systemd, the limit of the unit counts: systemctl show --property=LimitNOFILE UNIT",
        );
    }
}

#[cfg(test)]
mod tests;
