//! Pure: generates a host's `keepalived.conf`, and stub check and notify scripts.

use super::plan::{Block, Check, Group, Plan, Tracker};

/// The stub scripts, by file name. They keep their state in a sibling directory named after the
/// host, so both programs can use the same config file.
pub(super) const SCRIPTS: [(&str, &str); 2] = [
    (
        "check",
        r#"#!/bin/sh
read -r host </proc/sys/kernel/hostname
: >"${0%/*}/$host/ran/$1"
test -e "${0%/*}/$host/$1" || exit 1
"#,
    ),
    (
        "hook",
        r#"#!/bin/sh
read -r host </proc/sys/kernel/hostname
record=$1
shift
echo "$*" >>"${0%/*}/$host/hooks/$record"
"#,
    ),
];

/// Returns the `keepalived.conf` of a host whose scripts are in `directory`.
pub(super) fn render(plan: &Plan, host: usize, directory: &str) -> String {
    let mut lines = braces(
        "global_defs",
        vec!["script_user root".into(), "vrrp_version 3".into()],
    );
    for check in plan.checks.iter().filter(|check| !check.is_interface) {
        let mut body = vec![
            format!("script \"{directory}/check {}\"", check.name),
            format!("interval {}", check.interval),
            "timeout 5".to_owned(),
            format!("fall {}", check.fall),
            format!("rise {}", check.rise),
        ];
        body.extend(weight(check, check.script_weight));
        lines.extend(braces(&format!("vrrp_script {}", check.name), body));
    }
    for group in &plan.groups {
        let checks = &plan.checks[..group.checks];
        if let Some(sync) = &group.sync {
            let mut body = braces("group", group.instances.iter().map(Block::name).collect());
            body.extend(
                group
                    .tracking_weight
                    .then(|| "sync_group_tracking_weight".to_owned()),
            );
            body.extend(tracks(checks, |tracker| tracker == Tracker::Group));
            body.extend(hooks(sync, directory));
            lines.extend(braces(&format!("vrrp_sync_group {}", sync.name()), body));
        }
        for (place, instance) in group.instances.iter().enumerate() {
            let mut body = election(group, instance, host);
            body.extend(tracks(checks, |tracker| match tracker {
                Tracker::Group => group.sync.is_none(),
                Tracker::FirstInstance => place == 0,
                Tracker::EachInstance => true,
            }));
            body.extend(hooks(instance, directory));
            lines.extend(braces(&format!("vrrp_instance {}", instance.name()), body));
        }
    }
    lines.join("\n") + "\n"
}

fn election(group: &Group, instance: &Block, host: usize) -> Vec<String> {
    let rank = &group.ranks[host];
    let mut lines = vec![
        "interface eth0".to_owned(),
        format!("virtual_router_id {}", instance.id),
        "advert_int 0.5".to_owned(),
        format!("priority {}", rank.priority),
    ];
    lines.extend(rank.state.map(|state| format!("state {state}")));
    lines.extend(rank.nopreempt.then(|| "nopreempt".to_owned()));
    lines.extend(rank.delay.map(|delay| format!("preempt_delay {delay}")));
    lines.extend(braces(
        "virtual_ipaddress",
        vec![format!("{}/24", instance.address())],
    ));
    lines
}

fn tracks(checks: &[Check], is_here: impl Fn(Tracker) -> bool) -> Vec<String> {
    let line = |check: &Check| {
        // keepalived only accepts `reverse` after a weight, so add a weight of 0 if there is none.
        let zero = (check.reverse && check.script_weight.is_none()).then_some(0);
        match weight(check, check.track_weight.or(zero)) {
            Some(weight) => format!("{} {weight}", check.name),
            None => check.name.clone(),
        }
    };
    let block = |head, is_interface| {
        let tracked = checks
            .iter()
            .filter(|check| check.is_interface == is_interface && is_here(check.tracker));
        braces(head, tracked.map(line).collect())
    };
    [block("track_script", false), block("track_interface", true)].concat()
}

fn weight(check: &Check, weight: Option<i16>) -> Option<String> {
    let reverse = if check.reverse { " reverse" } else { "" };
    weight.map(|weight| format!("weight {weight}{reverse}"))
}

/// Returns the `notify*` lines of a block. keepalived runs all scripts of a transition
/// concurrently, so each block, and its generic `notify`, logs to its own file.
fn hooks(block: &Block, directory: &str) -> Vec<String> {
    let command = format!("{directory}/hook {}", block.name());
    let own = block
        .hooks
        .iter()
        .map(|state| format!("notify_{} \"{command} {state}\"", state.to_lowercase()));
    own.chain(block.notify.then(|| format!("notify \"{command}.notify\"")))
        .collect()
}

fn braces(head: &str, body: Vec<String>) -> Vec<String> {
    if body.is_empty() {
        return body;
    }
    let body = body.iter().map(|line| format!("  {line}")).collect();
    [vec![format!("{head} {{")], body, vec!["}".to_owned()]].concat()
}
