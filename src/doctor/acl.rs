//! Pure: lists the Consul ACL rules that the daemon's token needs.
//!
//! The rule language is described at
//! <https://developer.hashicorp.com/consul/docs/reference/acl/rule>. Consul does not document which
//! request needs which rule, so the list was found by removing one rule at a time.

pub(super) mod etcd;
mod follow;

use vip_store::access::StoreKind;
use vip_store::admin::LIVENESS_SERVICE;
use vip_store::consul::rule::Rule;
use vip_store::entries::HOST_DRAINS;
use vip_store::etcd::probe::patroni_siblings;

use crate::config::{CheckMode, Config};

/// Returns the ACL policy for all hosts with this configuration, in the format that
/// `consul acl policy create -rules -` reads. For etcd, returns the shell commands that create a
/// role.
///
/// Each rule has a comment that states its purpose.
pub fn policy(config: &Config) -> String {
    if let (Some(follow), Some(group)) = (&config.follow, config.groups.first()) {
        return follow::permissions(config.store, follow.params.source, &group.trigger_key);
    }
    if config.store == StoreKind::Etcd {
        let note = if config.wording().is_private {
            PRIVATE_ETCD_GUARD
        } else {
            ""
        };
        return format!("{note}{}", etcd::role(config));
    }
    let mut text = String::from(HEADER);
    let mut rules = required_rules(config);
    let mut further = diagnosis_rules(config);
    further.retain(|more| rules.iter().all(|need| need.rule != more.rule));
    rules.append(&mut further);
    for need in rules {
        text.push('\n');
        for line in [need.purpose, need.without].concat().lines() {
            text.push_str(&format!("# {line}\n"));
        }
        text.push_str(&format!("{}\n", need.rule));
    }
    text
}

const HEADER: &str = "\
# Consul ACL policy for vip-elector's token on every host with this configuration. To create it:
#
#   vip-elector acl-policy ... | consul acl policy create -name vip-elector -rules -
";

/// A preamble for the etcd role script when the site uses the private etcd, which needs no role. It
/// aborts the script unless `ETCDCTL_ENDPOINTS` is set.
const PRIVATE_ETCD_GUARD: &str = "\
# This configuration uses the private etcd of `vip-elector join`, which has no users and needs no role.
# The commands below are for an etcd of your own.
: \"${ETCDCTL_ENDPOINTS:?the private etcd needs no role, so nothing was changed; for another etcd, set this variable}\"

";

/// An ACL rule that the daemon's token needs, with its explanation.
///
/// In the generated ACL policy, the fields `purpose` and `without` form the rule's comment. Their
/// line breaks are kept.
pub(super) struct RequiredRule {
    pub(super) rule: Rule,
    purpose: &'static str,
    /// A sentence that describes what happens if the token lacks the rule.
    pub(super) without: &'static str,
    /// True if no host can become leader without the rule.
    pub(super) is_vital: bool,
}

impl RequiredRule {
    const fn feature(rule: Rule, purpose: &'static str, without: &'static str) -> Self {
        Self {
            rule,
            purpose,
            without,
            is_vital: false,
        }
    }

    const fn vital(rule: Rule, purpose: &'static str, without: &'static str) -> Self {
        Self {
            rule,
            purpose,
            without,
            is_vital: true,
        }
    }
}

/// Returns every rule that a configuration needs.
pub(super) fn required_rules(config: &Config) -> Vec<RequiredRule> {
    let mut required_rules = Vec::new();
    for key in config.groups.iter().map(|group| &group.trigger_key) {
        let lock = Rule::write("key", key);
        required_rules.push(RequiredRule::vital(lock, "The leader lock. ", NO_LEADER));
        required_rules.push(RequiredRule::feature(
            Rule::write("key_prefix", format!("{key}/")),
            "The list of hosts, drains and switchover requests. ",
            "Without this rule, drains, switchovers,\n\
             handovers, priorities and heartbeats do not work. A stopping leader only releases the lock,\n\
             and a failover waits until Consul detects the failure.",
        ));
    }
    required_rules.push(RequiredRule::feature(
        Rule::write("key_prefix", HOST_DRAINS),
        "Host-wide drains. ",
        "Without this rule, host-wide drains are ignored.",
    ));
    required_rules.push(sessions(config));
    if has_liveness_check(config) {
        required_rules.push(RequiredRule::feature(
            Rule::write("service", LIVENESS_SERVICE),
            "The liveness check (--liveness-ttl). ",
            "Without this rule, a killed or frozen daemon is only detected\n\
             by missed heartbeats, or else after up to twice the session TTL.",
        ));
    }
    let mut groups = config.groups.iter();
    let has_check = groups.any(|group| group.session.check_id.is_some());
    let check = has_check.then_some(config.check_mode);
    required_rules.extend(check.map(services));
    required_rules.push(nodes(check));
    if !has_check && !has_liveness_check(config) {
        required_rules.push(RequiredRule::feature(
            Rule::read("agent_prefix", ""),
            "Looking up this host's node name. Not needed with --check-id or --liveness-ttl.\n",
            "Without this rule, the node's maintenance mode is ignored.",
        ));
    }
    required_rules
}

/// Returns the rules that only make the diagnosis complete. `doctor` does not warn about a token
/// that lacks them.
fn diagnosis_rules(config: &Config) -> Vec<RequiredRule> {
    let mut rules = vec![
        RequiredRule::feature(
            Rule::read("agent_prefix", ""),
            "Optional: the agent's settings. ",
            "Without this rule, doctor cannot check leave_on_terminate\n\
             or a check's interval.",
        ),
        RequiredRule::feature(
            Rule::READ_OPERATOR,
            "Optional: which of Consul's servers vote. ",
            "Without this rule, every server except a read replica\n\
             is assumed to count towards the quorum.",
        ),
    ];
    let keys = config.groups.iter().map(|group| &group.trigger_key);
    for key in keys.filter_map(|key| patroni_siblings(key)).flatten() {
        rules.push(RequiredRule::feature(
            Rule::read("key", key),
            "Optional: a key that Patroni would have here. ",
            "Without this rule, Patroni's leader key is not\n\
             recognised while Patroni is stopped.",
        ));
    }
    rules
}

const NO_LEADER: &str = "Without this rule, no host can become the leader.";

fn has_liveness_check(config: &Config) -> bool {
    let mut groups = config.groups.iter();
    groups.any(|group| group.liveness_ttl.is_some())
}

fn sessions(config: &Config) -> RequiredRule {
    let rule = Rule::write("session_prefix", "");
    match config.peers {
        Some(_) => RequiredRule::vital(
            rule,
            "Creating sessions, and ending the session of an unresponsive leader (--peer-watch). ",
            "Without\n\
             this rule, no host can become the leader. You can limit the rule to session \"NODE\" (each host's\n\
             own Consul node), but a failover then waits until Consul detects the failure.",
        ),
        None => RequiredRule::vital(
            rule,
            "The session that holds the lock. ",
            "Without this rule, no host can become the leader. You can limit\n\
             the rule to session \"NODE\" (each host's own Consul node) if all hosts have the same --lock-delay.",
        ),
    }
}

fn services(mode: CheckMode) -> RequiredRule {
    let rule = Rule::read("service_prefix", "");
    match mode {
        CheckMode::Session => RequiredRule::feature(
            rule,
            "Reading the --check-id check and its service's maintenance mode (consul maint -service). ",
            "Without\n\
             this rule, service maintenance and the check's warning state are ignored, and the verdict\n\
             is UNKNOWN at best. You can limit the rule to the check's own service.",
        ),
        CheckMode::Watch => RequiredRule::vital(
            rule,
            "Reading the --check-id check (--check-mode=watch). ",
            "Without this rule, no host can become the\n\
             leader. You can limit the rule to the check's own service.",
        ),
    }
}

/// Returns the rule for reading Consul nodes. `check` is the configured check mode, or `None` if
/// `--check-id` is not set.
fn nodes(check: Option<CheckMode>) -> RequiredRule {
    let rule = Rule::read("node_prefix", "");
    match check {
        Some(CheckMode::Watch) => RequiredRule::vital(
            rule,
            "Reading this node's checks (--check-mode=watch) and maintenance mode (consul maint).\n",
            NO_LEADER,
        ),
        Some(CheckMode::Session) | None => RequiredRule::feature(
            rule,
            "Reading this node's checks and maintenance mode (consul maint). ",
            "Without this rule,\n\
             maintenance mode is ignored, and the verdict is UNKNOWN at best, because Consul's servers cannot be checked.",
        ),
    }
}
