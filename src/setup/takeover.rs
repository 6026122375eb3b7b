//! Applier: the step of `join` that migrates the VIPs from a running keepalived to vip-elector.
//!
//! It requests a switchover to the host on which keepalived holds the VIP. vip-elector then adds
//! the VIP on that same host as soon as keepalived stops.
//!
//! This is safe only if keepalived is off on all other hosts, which `join` verifies when it runs on
//! each of them. So this step is left to the last machine that joins.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, anyhow, ensure};
use serde_json::Value;

use super::etcd::{Etcd, Hosts};
use super::group::{Group, trigger_key};
use super::retry::retry;
use super::site::JoinFile;
use super::{checks, print_line, system};
use crate::status::reported::{Reported, Statement};

/// A map from each group's name to the host on which keepalived holds its VIP.
type SwitchoverTargets = BTreeMap<String, String>;

/// Prints instructions for a host on which keepalived holds a VIP while other machines have yet to
/// join.
pub(super) fn print_wait_instructions() {
    warn_of_stop_scripts();
    print_line("Leave keepalived running here; the last `join` prints when to stop it.");
}

fn warn_of_stop_scripts() {
    let scripts = checks::stop_scripts().join("\n  ");
    if !scripts.is_empty() {
        print_line(format!(
            "FIRST remove these lines, or keepalived will run them when it stops, which may stop \
             your service:\n  {scripts}\nThen run: sudo systemctl reload keepalived\n"
        ));
    }
}

/// Prepares the takeover from keepalived, and prints the remaining steps. Returns whether
/// keepalived still holds a VIP on any host. `held_here` are the groups whose VIPs it holds on this
/// host.
pub(super) async fn prepare(
    join: &JoinFile,
    etcd: &Etcd<'_>,
    held_here: &[&Group],
) -> anyhow::Result<bool> {
    let switchover_targets =
        match retry(async || switchover_targets(join, etcd, held_here).await).await {
            Ok(switchover_targets) if !switchover_targets.is_empty() => switchover_targets,
            Err(why) if !held_here.is_empty() => {
                print_line(format!("{why:#}"));
                print_wait_instructions();
                return Ok(true);
            }
            Ok(_) | Err(_) => return Ok(false),
        };
    print_line("all machines have joined; preparing to take over from keepalived");
    let program = std::env::current_exe()?;
    for (group, host) in &switchover_targets {
        let key = trigger_key(group);
        let arguments = ["switchover", host, &key, "--daemon", &key];
        let result = retry(async || system::run(&program.to_string_lossy(), &arguments)).await;
        result.map_err(|error| {
            anyhow!("{error:#}\nleave keepalived running, fix the problem, then rerun join")
        })?;
    }
    for host in BTreeSet::from_iter(switchover_targets.values()) {
        let location = if *host == join.machine.name {
            warn_of_stop_scripts();
            "here".to_owned()
        } else {
            print_line(format!(
                "If `join` on {host} listed lines to remove from keepalived.conf, remove them FIRST."
            ));
            format!("on {host}")
        };
        print_line(format!(
            "keepalived still holds the VIP. Once keepalived is stopped on all other machines, \
             stop it {location}: sudo systemctl disable --now keepalived"
        ));
    }
    print_line("Then remove the VIP from keepalived.conf on all machines, or move that file away.");
    Ok(true)
}

/// Returns, for each group that is being migrated, the host on which keepalived holds the VIP. A
/// group that has already had a leader is skipped, unless keepalived holds its VIP on this host.
///
/// Fails if some host does not run one of these groups yet, or has not published the state needed
/// to locate keepalived.
async fn switchover_targets(
    join: &JoinFile,
    etcd: &Etcd<'_>,
    held_here: &[&Group],
) -> anyhow::Result<SwitchoverTargets> {
    let (led, running, fit, witnesses) = tokio::try_join!(
        etcd.known(),
        etcd.running(),
        etcd.candidates(),
        etcd.witnesses()
    )
    .context("no response from etcd")?;
    let mut switchover_targets = SwitchoverTargets::new();
    for key in system::installed_keys().into_keys() {
        let Some(group) = key.strip_prefix(&trigger_key("")).map(str::to_owned) else {
            continue;
        };
        let is_here = held_here.iter().any(|held| held.name == group);
        if !is_here && led.contains_key(&group) {
            continue;
        }
        let key_prefix = format!("vip-elector/daemons/vip/{group}");
        let records = etcd.values::<Value>(&key_prefix).await?;
        let reports = etcd.values::<Value>(&format!("{key}/reports")).await?;
        let mut reasons = Vec::new();
        for host in join.site.all().filter(|machine| !machine.is_witness) {
            let name = host.name.as_str();
            let is_in = |all: &Hosts| all.get(&group).is_some_and(|hosts| hosts.contains(name));
            // The host's local file has turned the group off.
            if is_in(&witnesses) {
                continue;
            }
            // A daemon has only one record for all its groups, so prefer the group's own report.
            let why = reports.get(name).and_then(statement_in_report);
            let why = why.or_else(|| records.get(name).and_then(statement_in));
            ensure!(
                is_in(&running) && (is_here || is_in(&fit) || why.is_some()),
                "{name} does not run vip/{group} yet"
            );
            reasons.extend(why.map(|why| (name, why)));
        }
        let switchover_target = match is_here {
            true => Some(&*join.machine.name),
            false => switchover_target(&reasons),
        };
        switchover_targets.extend(
            switchover_target.map(|switchover_target| (group, switchover_target.to_owned())),
        );
    }
    Ok(switchover_targets)
}

/// Extracts the reason why a host is not leading from its record under `vip-elector/daemons/`.
fn statement_in(record: &Value) -> Option<Statement> {
    statement(&record["not_leading"], &record["not_leading_codes"])
}

/// Extracts the same reason from the host's report below the group's trigger key.
fn statement_in_report(report: &Value) -> Option<Statement> {
    statement(
        &report["not-leading"]["why"],
        &report["not-leading"]["codes"],
    )
}

fn statement(text: &Value, codes: &Value) -> Option<Statement> {
    let codes: Vec<String> = serde_json::from_value(codes.clone()).unwrap_or_default();
    Some(Statement::read(text.as_str()?, &codes))
}

/// Returns the host on which keepalived holds the VIP. `reasons` pairs each host with its published
/// explanation of why it is not the leader, which includes whether keepalived runs there.
///
/// Returns `None` unless keepalived runs on exactly one host, and that host has the VIP. Otherwise
/// a keepalived backup could add the VIP at the same time as vip-elector.
fn switchover_target<'a>(reasons: &[(&'a str, Statement)]) -> Option<&'a str> {
    let mut with_keepalived = reasons
        .iter()
        .filter(|(_, why)| why.has(Reported::Keepalived));
    let (host, why) = with_keepalived.next()?;
    (why.is_inheritable() && with_keepalived.next().is_none()).then_some(*host)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn migration_from_keepalived_waits_until_only_the_master_still_runs_it() {
        let statement = |codes: &[&str]| {
            statement_in(&serde_json::json!({ "not_leading": "", "not_leading_codes": codes }))
                .unwrap()
        };
        let master = || statement(&["foreign-address", "keepalived"]);
        let backup = || statement(&["keepalived"]);
        assert_eq!(
            switchover_target(&[("a", statement(&["drained"])), ("b", master())]),
            Some("b")
        );
        assert_eq!(switchover_target(&[("a", master()), ("b", backup())]), None);
        assert_eq!(switchover_target(&[("a", backup())]), None);
        assert_eq!(
            switchover_target(&[("a", statement(&["foreign-address"]))]),
            None
        );
    }
}
