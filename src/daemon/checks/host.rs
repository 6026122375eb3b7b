//! Applier: periodically checks this host's routes, links, Consul checks and vip-manager.

use std::sync::Arc;

use vip_base::clock::{self, tick};
use vip_store::consul::rule::Rule;

use super::LOCAL_CHECK_INTERVAL;
use super::companion::CompanionChecks;
use super::stray_vips::StrayVips;
use crate::config::Group;
use crate::daemon::active_config::Newest;
use crate::health::GroupHealths;
use crate::interfaces::{lacks_address, only_dead_link};
use crate::status::registry::StatusRegistry;
use crate::status::verdict::repair_delay::ProblemTimers;
use crate::status::verdict::{Kind, Reason, State, Verdict};
use crate::vip::own_routes::obstacle;
use crate::vip::shared_kernel::SharedKernel;

/// Periodically checks this host, until the future is dropped. `has_reports` is whether the
/// hosts share their findings through the store.
pub(in crate::daemon) async fn run(
    registry: StatusRegistry,
    config: Newest,
    kernel: Option<Arc<SharedKernel>>,
    has_reports: bool,
    polled: GroupHealths,
) {
    let (mut findings, mut symptoms) = (registry.checks.subscribe(), ProblemTimers::default());
    let mut stray_vips = StrayVips::default();
    let mut companion = CompanionChecks::new(has_reports);
    loop {
        // Track how long each problem has lasted, so that repair advice can be held back until a
        // problem persists.
        //
        // Skip this without reports, which happens in two cases. With over 100 groups,
        // tracking would be too slow. And in Patroni mode, the problems are of different kinds.
        let lasting =
            has_reports.then(|| symptoms.persistent_codes(&verdicts(&registry), clock::now()));
        let configured = config.borrow().groups.clone();
        companion.check_manager(&configured).await;
        let companions = companion.check_vips(&registry, &configured);
        let of_group = |group: &Arc<Group>| {
            let mut reasons = match &kernel {
                // A witness never adds routes.
                Some(_) if group.is_witness => Vec::new(),
                Some(kernel) => of_routes(group, kernel),
                None => of_vip_manager(group, companion.manager.is_stopped, has_reports),
            };
            let check_id = group.session.check_id.as_deref();
            reasons.extend(check_id.filter(|id| polled.is_hidden(id)).map(hidden_check));
            (!reasons.is_empty()).then(|| (group.name().to_owned(), reasons))
        };
        let of_groups = configured.iter().filter_map(of_group).collect();
        let warning = |group: &Arc<Group>| {
            let what = polled.warning(group.session.check_id.as_ref()?)?;
            Some((group.name().to_owned(), what))
        };
        let warnings = configured.iter().filter_map(warning).collect();
        let dead_link = only_dead_link();
        let strays = stray_vips.update(clock::now(), &registry, &configured, &companions);
        registry.update_checks(|checks| {
            (checks.stray_vips, checks.companions) = (strays, companions);
            checks.dead_link = dead_link;
            (checks.of_groups, checks.warnings, checks.persistent_codes) =
                (of_groups, warnings, lasting);
        });
        findings.mark_unchanged();
        // Wake up early when another check has a new result, which may begin or end a problem.
        tokio::select! {
            () = tick(LOCAL_CHECK_INTERVAL) => {}
            Ok(()) = findings.changed(), if has_reports => {}
        }
    }
}

fn verdicts(registry: &StatusRegistry) -> Vec<Verdict> {
    let groups = registry.view(None).groups.into_iter();
    Vec::from_iter(groups.filter_map(|group| group.report(clock::now()).verdict))
}

/// Returns this host's problems for a group whose VIP is managed by vip-manager. There are two:
/// vip-manager is stopped, and the VIP is not on this host. The second is checked only if
/// `checks_vip` is set.
///
/// A missing VIP is returned even on a standby, where it is normal. It is ignored later unless this
/// host leads.
fn of_vip_manager(group: &Group, is_stopped: bool, checks_vip: bool) -> Vec<Reason> {
    // A missing VIP counts as down only if vip-manager is stopped and the VIP is not routed by a
    // provider. Otherwise it may be on the host but invisible to us, as when this process has its
    // own network namespace.
    let state = match is_stopped && !group.is_routed {
        true => State::Down,
        false => State::Unknown,
    };
    let remedy = "after a move, wait for vip-manager's next poll; otherwise check that vip-manager runs on \
         that host, and that vip-elector uses the host's network";
    let vips = group.unmanaged.iter();
    let missing = vips.filter(|vip| checks_vip && lacks_address(**vip));
    let missing =
        missing.map(|vip| format!("it is the leader, but {vip} is not visible on its interfaces"));
    let stopped = is_stopped.then(|| {
        let what = "vip-manager is stopped, so the VIP cannot move to or from that host";
        State::AtRisk.because(Kind::NoVipManager, what, "start vip-manager on that host")
    });
    let missing = missing.map(|what| state.because(Kind::NoAddress, what, remedy));
    missing.chain(stopped).collect()
}

/// Returns the problem to report if the Consul agent does not show the health check `id` to the
/// daemon.
fn hidden_check(id: &str) -> Reason {
    let what = format!(
        "the token lacks service:read for the service of check '{id}', or the check is not \
         registered, so the daemon would not notice a warning of the check"
    );
    let rule = Rule::read("service_prefix", "");
    let remedy =
        format!("add `{rule}` to the token's policy, or register the check if it is missing");
    State::Unknown.because(Kind::NotChecked, what, remedy)
}

/// Returns a problem for each of the group's routes that this host would be unable to add.
fn of_routes(group: &Group, kernel: &SharedKernel) -> Vec<Reason> {
    let reasons = group.routes.iter().filter_map(|(_, route)| {
        let why = kernel
            .netlink
            .read_cached(|tables| obstacle(tables, group, route))??;
        let what = format!("it cannot add the route {route}: {why}");
        let remedy = "fix `routes`, or that host's network configuration";
        Some(State::AtRisk.because(Kind::Route, what, remedy))
    });
    reasons.collect()
}
