//! Pure: the rights that the daemon's token needs in Consul, as the rules of an ACL policy.
//!
//! The rule language: <https://developer.hashicorp.com/consul/docs/reference/acl/rule>. No page of
//! Consul's documentation says which request needs which rule. These rules were found by removing
//! each of them in turn.

pub(super) mod etcd;
mod follow;

use vip_store::access::StoreKind;
use vip_store::admin::LIVENESS_SERVICE;
use vip_store::consul::rule::Rule;
use vip_store::entries::HOST_DRAINS;

use crate::config::{CheckMode, Config};

/// Returns the policy for all hosts of a configuration, in the format that
/// `consul acl policy create -rules -` reads. It contains only the rules that are needed, each
/// below a comment with its purpose. For etcd, it is the commands that make a role.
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
    for Need { rule, about } in needs(config) {
        text.push('\n');
        for line in [about.purpose, about.without].concat().lines() {
            text.push_str(&format!("# {line}\n"));
        }
        text.push_str(&format!("{rule}\n"));
    }
    if config
        .groups
        .iter()
        .any(|group| group.liveness_ttl.is_some())
    {
        text.push_str(AGENT_TOKEN);
    }
    text
}

const HEADER: &str = "\
# What the token of vip-elector needs for this configuration, on every host:
#
#   vip-elector acl-policy ... | consul acl policy create -name vip-elector -rules -
";

/// A shell that reads the commands stops here, unless its user has said which etcd they are for.
const NOT_FOR_PRIVATE: &str = "\
# This configuration uses the private etcd of `vip-elector join`, which has no users and needs no role.
# The commands below are for an etcd of your own.
: \"${ETCDCTL_ENDPOINTS:?the private etcd needs no role, so nothing was changed; for another etcd, set this variable}\"

";

/// <https://github.com/hashicorp/consul/pull/16097>
const AGENT_TOKEN: &str = "
# From Consul 1.15 on, an agent deregisters a service with its own token (acl.tokens.agent), not with this one.
# That token needs write on the agent's node, as -node-identity gives it. Otherwise the service vip-elector of a
# daemon that has stopped stays in the catalog.
";

/// Returns the rule that the agent's own token needs on this node.
pub(super) fn agent_rule(node: &str) -> Rule {
    Rule::write("node", node)
}

/// A rule that the token needs.
pub(crate) struct Need {
    pub(crate) rule: Rule,
    about: About,
}

/// What is lost without a rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Loss {
    /// No host can lead.
    Election,
    /// Hosts still lead, but something else does not work.
    Feature,
}

/// Why a rule is needed. The policy has both texts as one comment, with the line breaks that they contain.
struct About {
    purpose: &'static str,
    without: &'static str,
    loss: Loss,
}

impl Need {
    /// Returns what is lost without the rule.
    pub(crate) const fn loss(&self) -> Loss {
        self.about.loss
    }

    /// Returns what happens without the rule, as a sentence.
    pub(crate) fn without(&self) -> String {
        self.about.without.replace('\n', " ")
    }
}

/// Returns every rule that a configuration needs.
pub(crate) fn needs(config: &Config) -> Vec<Need> {
    let mut needs = Vec::new();
    for group in &config.groups {
        let key = &group.trigger_key;
        needs.push(Need {
            rule: Rule::write("key", key),
            about: About {
                purpose: "The lock. ",
                without: "Without this rule nobody leads.",
                loss: Loss::Election,
            },
        });
        needs.push(Need {
            rule: Rule::write("key_prefix", format!("{key}/")),
            about: About {
                purpose: "Below it, hosts, drains and switchover requests. ",
                without: "Without this rule there are none of these, no\n\
                    handover, no priorities and no heartbeats: a leader that stops only releases the lock, and a lost\n\
                    host is replaced when Consul has noticed.",
                loss: Loss::Feature,
            },
        });
    }
    needs.push(Need {
        rule: Rule::write("key_prefix", HOST_DRAINS),
        about: About {
            purpose: "Drains of a host for all of its groups at once. ",
            without: "Without this rule a drain of a whole host is not noticed.",
            loss: Loss::Feature,
        },
    });
    needs.push(Need {
        rule: Rule::write("session_prefix", ""),
        about: about_sessions(config),
    });
    let liveness = config
        .groups
        .iter()
        .any(|group| group.liveness_ttl.is_some());
    if liveness {
        needs.push(Need {
            rule: Rule::write("service", LIVENESS_SERVICE),
            about: About {
                purpose: "--liveness-ttl. ",
                without: "Without this rule a daemon that is killed or frozen is replaced when the other\n\
                    hosts miss it, else after up to twice the session's TTL.",
                loss: Loss::Feature,
            },
        });
    }
    if names_a_check(config) {
        needs.push(Need {
            rule: Rule::read("service_prefix", ""),
            about: about_check(config.check_mode),
        });
    }
    needs.push(Need {
        rule: Rule::read("node_prefix", ""),
        about: about_node(config),
    });
    if !names_a_check(config) && !liveness {
        needs.push(Need {
            rule: Rule::read("agent_prefix", ""),
            about: About {
                purpose: "The name of this host's node, which with --check-id or --liveness-ttl a check would tell.\n",
                without: "Without this rule the node's maintenance is not noticed.",
                loss: Loss::Feature,
            },
        });
    }
    needs
}

fn names_a_check(config: &Config) -> bool {
    let mut groups = config.groups.iter();
    groups.any(|group| group.session.check_id.is_some())
}

fn about_sessions(config: &Config) -> About {
    match config.peers {
        Some(_) => About {
            purpose: "The session that holds the lock, and --peer-watch, which ends that of a silent leader. ",
            without: "Without\n\
                this rule nobody leads. With session \"NODE\" instead, each host with the name of its own Consul\n\
                node, a lost host is replaced when Consul has noticed.",
            loss: Loss::Election,
        },
        None => About {
            purpose: "The session that holds the lock. ",
            without: "Without this rule nobody leads. session \"NODE\", each host with\n\
                the name of its own Consul node, is enough where all hosts have the same --lock-delay.",
            loss: Loss::Election,
        },
    }
}

fn about_check(mode: CheckMode) -> About {
    match mode {
        CheckMode::Session => About {
            purpose: "The maintenance of the service that owns the check of --check-id (consul maint -service). ",
            without: "Without\n\
                this rule the maintenance of the check's service is not noticed. service \"NAME\", with the name of that service, is enough.",
            loss: Loss::Feature,
        },
        CheckMode::Watch => About {
            purpose: "The check of --check-id, which --check-mode=watch reads. ",
            without: "Without this rule nobody leads. service\n\
                \"NAME\", with the name of the service that owns the check, is enough.",
            loss: Loss::Election,
        },
    }
}

fn about_node(config: &Config) -> About {
    match (names_a_check(config), config.check_mode) {
        (true, CheckMode::Watch) => About {
            purpose: "The checks of this host's node, which --check-mode=watch reads, and maintenance (consul maint).\n",
            without: "Without this rule nobody leads.",
            loss: Loss::Election,
        },
        (true, CheckMode::Session) | (false, _) => About {
            purpose: "The checks of this host's node, and among them its maintenance (consul maint). ",
            without: "Without this rule\n\
                maintenance is not noticed.",
            loss: Loss::Feature,
        },
    }
}
