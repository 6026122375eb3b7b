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

use crate::config::{CheckMode, Config};

/// Returns the ACL policy for all hosts with this configuration, in the format that
/// `consul acl policy create -rules -` reads. For etcd, returns the shell commands that create a
/// role.
///
/// Only the necessary rules are included, each with a comment that states its purpose.
pub fn policy(config: &Config) -> String {
    if let (Some(follow), Some(group)) = (&config.follow, config.groups.first()) {
        return follow::rights(config.store, follow.terms.source, &group.trigger_key);
    }
    if config.store == StoreKind::Etcd {
        let note = if config.wording().is_private {
            NOT_FOR_PRIVATE
        } else {
            ""
        };
        return format!("{note}{}", etcd::role(config));
    }
    let mut text = String::from(HEADER);
    for need in needs(config) {
        text.push('\n');
        for line in [need.purpose, need.without].concat().lines() {
            text.push_str(&format!("# {line}\n"));
        }
        text.push_str(&format!("{}\n", need.rule));
    }
    if has_liveness_check(config) {
        text.push_str(AGENT_TOKEN);
    }
    text
}

const HEADER: &str = "\
# What the token of vip-elector needs for this configuration, on every host:
#
#   vip-elector acl-policy ... | consul acl policy create -name vip-elector -rules -
";

/// A preamble for the etcd role script when the site uses the private etcd, which needs no role. It
/// aborts the script unless `ETCDCTL_ENDPOINTS` is set.
const NOT_FOR_PRIVATE: &str = "\
# This configuration uses the private etcd of `vip-elector join`, which has no users and needs no role.
# The commands below are for an etcd of your own.
: \"${ETCDCTL_ENDPOINTS:?the private etcd needs no role, so nothing was changed; for another etcd, set this variable}\"

";

/// A note for the policy about the Consul agent's own token; see
/// <https://github.com/hashicorp/consul/pull/16097>.
const AGENT_TOKEN: &str = "
# From Consul 1.15 on, an agent deregisters a service with its own token (acl.tokens.agent), not with this one.
# That token needs write on the agent's node, as -node-identity gives it. Otherwise the service vip-elector of a
# daemon that has stopped stays in the catalog.
";

/// An ACL rule that the daemon's token needs, with its explanation.
///
/// The policy prints `purpose` and `without` as one comment, and keeps their line breaks.
pub(super) struct Need {
    pub(super) rule: Rule,
    purpose: &'static str,
    /// A sentence that describes what happens if the token lacks the rule.
    pub(super) without: &'static str,
    /// True if no host can become leader without the rule.
    pub(super) is_vital: bool,
}

impl Need {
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
pub(super) fn needs(config: &Config) -> Vec<Need> {
    let mut needs = Vec::new();
    for key in config.groups.iter().map(|group| &group.trigger_key) {
        let lock = Rule::write("key", key);
        needs.push(Need::vital(lock, "The lock. ", NO_LEADER));
        needs.push(Need::feature(
            Rule::write("key_prefix", format!("{key}/")),
            "Below it, hosts, drains and switchover requests. ",
            "Without this rule there are none of these, no\n\
             handover, no priorities and no heartbeats: a leader that stops only releases the lock, and a lost\n\
             host is replaced when Consul has noticed.",
        ));
    }
    needs.push(Need::feature(
        Rule::write("key_prefix", HOST_DRAINS),
        "Drains of a host for all of its groups at once. ",
        "Without this rule a drain of a whole host is not noticed.",
    ));
    needs.push(sessions(config));
    if has_liveness_check(config) {
        needs.push(Need::feature(
            Rule::write("service", LIVENESS_SERVICE),
            "--liveness-ttl. ",
            "Without this rule a daemon that is killed or frozen is replaced when the other\n\
             hosts miss it, else after up to twice the session's TTL.",
        ));
    }
    let mut groups = config.groups.iter();
    let has_check = groups.any(|group| group.session.check_id.is_some());
    let check = has_check.then_some(config.check_mode);
    needs.extend(check.map(services));
    needs.push(nodes(check));
    if !has_check && !has_liveness_check(config) {
        needs.push(Need::feature(
            Rule::read("agent_prefix", ""),
            "The name of this host's node, which with --check-id or --liveness-ttl a check would tell.\n",
            "Without this rule the node's maintenance is not noticed.",
        ));
    }
    needs
}

const NO_LEADER: &str = "Without this rule nobody leads.";

fn has_liveness_check(config: &Config) -> bool {
    let mut groups = config.groups.iter();
    groups.any(|group| group.liveness_ttl.is_some())
}

fn sessions(config: &Config) -> Need {
    let rule = Rule::write("session_prefix", "");
    match config.peers {
        Some(_) => Need::vital(
            rule,
            "The session that holds the lock, and --peer-watch, which ends that of a silent leader. ",
            "Without\n\
             this rule nobody leads. With session \"NODE\" instead, each host with the name of its own Consul\n\
             node, a lost host is replaced when Consul has noticed.",
        ),
        None => Need::vital(
            rule,
            "The session that holds the lock. ",
            "Without this rule nobody leads. session \"NODE\", each host with\n\
             the name of its own Consul node, is enough where all hosts have the same --lock-delay.",
        ),
    }
}

fn services(mode: CheckMode) -> Need {
    let rule = Rule::read("service_prefix", "");
    match mode {
        CheckMode::Session => Need::feature(
            rule,
            "The maintenance of the service that owns the check of --check-id (consul maint -service). ",
            "Without\n\
             this rule the maintenance of the check's service is not noticed, nor a script that exits with 1, and the\n\
             verdict is UNKNOWN at best. service \"NAME\", with the name of that service, is enough.",
        ),
        CheckMode::Watch => Need::vital(
            rule,
            "The check of --check-id, which --check-mode=watch reads. ",
            "Without this rule nobody leads. service\n\
             \"NAME\", with the name of the service that owns the check, is enough.",
        ),
    }
}

/// Returns the rule for reading Consul nodes. `check` is the configured check mode, or `None` if
/// `--check-id` is not set.
fn nodes(check: Option<CheckMode>) -> Need {
    let rule = Rule::read("node_prefix", "");
    match check {
        Some(CheckMode::Watch) => Need::vital(
            rule,
            "The checks of this host's node, which --check-mode=watch reads, and maintenance (consul maint).\n",
            NO_LEADER,
        ),
        Some(CheckMode::Session) | None => Need::feature(
            rule,
            "The checks of this host's node, and among them its maintenance (consul maint). ",
            "Without this rule\n\
             maintenance is not noticed, and the verdict is UNKNOWN at best, because it cannot check Consul's servers.",
        ),
    }
}
