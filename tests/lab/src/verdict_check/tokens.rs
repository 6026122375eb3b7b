//! Applier: enables Consul's ACLs, and gives the daemons a token with limited rights.

use serde_json::{Map, Value, json};

use super::reading::{NOTICE_LIMIT, group, query_daemon};
use super::site::{Done, Site};
use crate::cluster::Setup;
use crate::time::until;

/// The rules of the Go tool's token, plus those that docs/vip-manager.md adds, except for
/// [`READ_CHECKS`].
pub(super) const BASE_RULES: &str = r#"
    session_prefix "" { policy = "write" }
    key_prefix "service/demo/" { policy = "write" }
    agent_prefix "" { policy = "read" }
    node_prefix "" { policy = "read" }
    service "vip-elector" { policy = "write" }
    key_prefix "vip-elector/drain/" { policy = "write" }
"#;

/// The rule that lets a daemon read the check in `check-id`.
pub(super) const READ_CHECKS: &str = r#"service_prefix "" { policy = "read" }"#;

/// The name of the policy of the daemons' token.
const POLICY: &str = "vip-elector";

/// Enables ACLs. A request without a token keeps all rights, because the lab's own requests send
/// none.
pub(super) fn enable_acls(setup: Setup) -> Setup {
    let tokens = json!({ "master": "root", "agent": "root", "default": "root" });
    setup.consul(json!({ "acl": { "enabled": true, "default_policy": "deny", "tokens": tokens } }))
}

impl Site<'_> {
    /// Creates a token with these `rules`, and gives it to every host as its `token-file`.
    ///
    /// `consul-token` would not do: if Consul denies that token, the daemon continues without one.
    pub(super) fn use_token(&self, rules: &[&str]) -> Done {
        let agent = self.cluster.host(&self.leader)?.agent();
        agent.put("/v1/acl/policy", &policy(rules))?;
        let request = json!({ "Policies": [{ "Name": POLICY }] });
        let token = agent.put("/v1/acl/token", &request.to_string())?;
        let token: Value = serde_json::from_str(&token)?;
        let secret = token["SecretID"]
            .as_str()
            .ok_or("the token has no secret")?;
        for host in self.cluster.hosts() {
            let file = host.directory().join("token");
            std::fs::write(&file, secret)?;
            let option = format!("vip-elector:\n  token-file: {}", file.display());
            self.configure(host.name(), &option)?;
        }
        Ok(())
    }

    /// Replaces the rules of the token that [`use_token`](Self::use_token) has created.
    pub(super) fn set_rules(&self, rules: &[&str]) -> Done {
        let agent = self.cluster.host(&self.leader)?.agent();
        let stored: Value = agent.get(&format!("/v1/acl/policy/name/{POLICY}"))?;
        let id = stored["ID"].as_str().ok_or("the policy has no ID")?;
        agent.put(&format!("/v1/acl/policy/{id}"), &policy(rules))?;
        Ok(())
    }

    /// Waits until no daemon lists a feature under `lost` in its `/status`. The verdict can be
    /// `ready` while a daemon still reports a denial there.
    pub(super) fn wait_until_no_feature_is_lost(&self) -> Done {
        until("every daemon to regain its features", NOTICE_LIMIT, || {
            self.cluster.hosts().iter().try_for_each(|host| {
                let group = query_daemon(host).and_then(|text| group(&text, self.cluster.key()));
                let group = group.map_err(|error| error.to_string())?;
                match group["lost"].as_object().is_none_or(Map::is_empty) {
                    true => Ok(()),
                    false => Err(format!("{} reports {}", host.name(), group["lost"])),
                }
            })
        })?;
        Ok(())
    }
}

fn policy(rules: &[&str]) -> String {
    json!({ "Name": POLICY, "Rules": rules.concat() }).to_string()
}
