//! Applier: extra `status` output for a machine in the etcd cluster that `init` and `join` set up.
//! It reports local faults, and explains how to add the VIP manually on the last surviving machine.

use std::fs;
use std::net::IpAddr;

use vip_store::text::{printable, shell_word};

use crate::config::{Config, Group, HookKind};
use crate::operate::failover::is_unanswered;
use crate::operate::group::view::{GroupView, HostRole, Lock};
use crate::private_etcd::EtcdProblem;
use crate::status::mistakes::list;
use crate::status::verdict::Kind;
use crate::status::{GroupReport, Role};
use crate::system::keepalived;
use crate::vip::manual;

const MANUAL_VIP_INSTRUCTIONS: &str = "
  If the other machines cannot be brought back, you can add the VIP here
  manually. First check that every other host is powered off and cannot start
  by itself. A broken cable or switch port looks the same from here, and an
  unreachable leader keeps the VIP for up to 10 minutes. Then run:
";
const UNDO_INSTRUCTIONS: &str = "
  To undo: run the commands below BEFORE you power on another host, or two
  hosts may have the VIP. The VIP is then down until most machines are up, so
  power on a witness first (it never takes the VIP). If the previous leader
  stays off, the hosts may wait 10 minutes; status shows how to skip that wait.
";

/// Adds what only this machine can know to the failover assessment in `view`: the local etcd
/// `problems`, and a warning if an operator has added a VIP here manually.
pub(super) async fn amend(view: &mut GroupView, config: &Config, problems: &[EtcdProblem]) {
    let group = config
        .groups
        .iter()
        .find(|group| group.name() == view.group);
    let is_store_unreachable = view.lock == Lock::Unknown;
    let mut problems = problems.to_vec();
    problems.retain(|problem| view.verdict.agrees_with(problem, view.daemon.is_some()));
    let manual_vips = manual_vips(view).await;
    let mut amended = 0;
    if !manual_vips.is_empty() {
        let is_healthy = view.daemon.as_ref().is_none_or(passes_checks);
        view.verdict
            .add_manual_vip(&list(&manual_vips), view.leader.as_deref(), is_healthy);
    } else if group.is_some_and(|group| may_be_last(view, group))
        && let Some(first) = view.verdict.reasons.first_mut()
        && first.postponed.is_none()
    {
        first.remedy += "; if the other machines stay down, `sudo vip-elector status` shows how to add the VIP here manually";
        amended = 1;
    }
    for reason in view.verdict.reasons.iter_mut().skip(amended) {
        let may_be_alone = reason.is(Kind::CutOff) && !reason.is(Kind::DeadLink);
        if is_store_unreachable && may_be_alone && reason.postponed.is_none() {
            reason.remedy = format!(
                "unless all other machines on that network are powered off, {}",
                reason.remedy
            );
        }
    }
    view.verdict.explain_by(&problems, is_store_unreachable);
    if !is_store_unreachable {
        return;
    }
    for host in view
        .hosts
        .iter_mut()
        .filter(|_| group.is_some_and(|group| group.is_witness))
    {
        host.role = HostRole::Witness;
    }
}

/// Returns instructions for assigning the group's VIPs manually on this host, or for undoing that.
/// Returns `None` if this host must not serve them. `config` must include the VIPs and routes.
pub(super) async fn manual_vip_instructions(
    view: &mut GroupView,
    config: &Config,
) -> Option<String> {
    let group = config
        .groups
        .iter()
        .find(|group| group.name() == view.group && !group.vips.is_empty())?;
    let serves = !manual_vips(view).await.is_empty();
    // Show the manual VIP commands only if an operator has already added the VIP, or may need to.
    // That need arises when all other hosts may be down and no machine answers for the VIP.
    //
    // Probe the VIP ourselves, because a daemon that reaches no other machine cannot tell whether
    // the VIP is free.
    if !(serves || may_be_last(view, group) && is_unanswered(&group.vips).await) {
        return None;
    }
    // Drop the warning that this host may be cut off from the network. The instructions for adding
    // the VIP manually have their own warning about a broken cable or switch port.
    view.verdict
        .reasons
        .retain(|reason| !reason.is(Kind::CutOff) || reason.is(Kind::DeadLink));
    let mut commands = manual::commands(group, config.address_options.is_source)
        .await
        .ok()?;
    let hooks = &group.hooks;
    let before_leader = hooks.before_leader.iter();
    commands.add.splice(
        ..0,
        before_leader.map(|command| hook(group, HookKind::Leader, command)),
    );
    let of_leader = hooks.on_leader.iter().chain(&hooks.on_address);
    commands
        .add
        .extend(of_leader.map(|command| hook(group, HookKind::Leader, command)));
    let of_standby = hooks.before_standby.iter().chain(&hooks.on_standby);
    commands
        .remove
        .extend(of_standby.map(|command| hook(group, HookKind::Standby, command)));
    let block =
        |lines: &[String]| String::from_iter(lines.iter().map(|line| format!("    sudo {line}\n")));
    let back = format!("{UNDO_INSTRUCTIONS}{}", block(&commands.remove));
    Some(match serves {
        true => back,
        false => format!("{MANUAL_VIP_INSTRUCTIONS}{}{back}", block(&commands.add)),
    })
}

/// Returns whether this host may be the last one able to serve the VIP: it is healthy, the store is
/// unreachable, and no other host is known to have the VIP.
fn may_be_last(view: &GroupView, group: &Group) -> bool {
    let is_idle_and_fit = view.daemon.as_ref().is_some_and(|daemon| {
        daemon.role != Role::Leader
            && daemon.dead_link().is_none()
            && passes_checks(daemon)
            && !daemon
                .host_report
                .as_ref()
                .is_some_and(|report| report.address_answers)
    });
    is_idle_and_fit && view.lock == Lock::Unknown && !group.is_witness && !may_be_keepalived(view)
}

/// Returns whether the daemon's health checks pass. A drain is ignored, because it can be neither
/// read nor removed while the store is down.
fn passes_checks(daemon: &GroupReport) -> bool {
    daemon.healthy == Some(true)
        || daemon
            .host_report
            .as_ref()
            .is_some_and(|report| report.passes_checks)
}

async fn manual_vips(view: &GroupView) -> Vec<IpAddr> {
    // Do not look for manually added VIPs while this host leads. Old kernels cannot tag an address
    // with its owner, so the daemon's own VIPs would be mistaken for manual ones.
    if view
        .daemon
        .as_ref()
        .is_some_and(|daemon| matches!(daemon.role, Role::Leader | Role::Resigning))
    {
        return Vec::new();
    }
    let present = manual::present(&view.addresses).await.ok();
    let present = present.filter(|_| !may_be_keepalived(view));
    // Assume that an operator added any VIP that the daemon did not add, unless keepalived or
    // vip-manager is running and may own it.
    //
    // While the store is down, it is not enough that such a program runs: keepalived may be used
    // only for load balancing, and the operator needs the instructions for removing the VIP. A
    // keepalived that is configured with the VIP has already been ruled out above.
    present
        .filter(|present| {
            !present.is_empty() && (view.lock == Lock::Unknown || !runs_predecessor())
        })
        .unwrap_or_default()
}

/// Returns whether keepalived is running here and is configured with one of the group's VIPs, as
/// during a migration.
fn may_be_keepalived(view: &GroupView) -> bool {
    let is_named = |address| view.addresses.contains(address);
    keepalived::runs() && keepalived::named_addresses().iter().any(is_named)
}

/// Returns whether keepalived or vip-manager is running. Either may legitimately hold the VIP until
/// vip-elector replaces it.
fn runs_predecessor() -> bool {
    let processes = fs::read_dir("/proc").into_iter().flatten().flatten();
    let mut names =
        processes.filter_map(|process| fs::read_to_string(process.path().join("comm")).ok());
    names.any(|name| matches!(name.trim_end(), "keepalived" | "vip-manager"))
}

/// Returns a shell command that runs a hook with the environment that the daemon would provide.
/// `VIP_ELECTOR_TERM` is empty, because no election took place.
fn hook(group: &Group, role: HookKind, command: &str) -> String {
    let addresses = Vec::from_iter(group.vips.iter().map(|vip| vip.address.to_string()));
    let variables = [
        ("GROUP", group.name()),
        ("ROLE", role.name()),
        ("REASON", "by hand"),
        ("TERM", ""),
        ("ADDRESS", addresses.first().map_or("", String::as_str)),
        ("ADDRESSES", &addresses.join(" ")),
        (
            "LEADER",
            if role == HookKind::Leader {
                &group.trigger_value
            } else {
                ""
            },
        ),
    ];
    let variables =
        variables.map(|(name, value)| format!("VIP_ELECTOR_{name}={}", shell_word(value)));
    let lines = Vec::from_iter(
        command
            .lines()
            .map(|line| printable(&line.replace('\t', " "))),
    );
    format!(
        "env {} sh -c {}",
        variables.join(" "),
        shell_word(&lines.join("\n"))
    )
}
