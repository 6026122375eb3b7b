//! Pure: lists the permissions that the daemon's etcd user needs, and generates the `etcdctl`
//! commands that create a role with them.

use std::collections::BTreeSet;
use std::fmt::Write;

use vip_store::entries::{self, HOST_DRAINS};
use vip_store::etcd::DAEMONS;
use vip_store::etcd::probe::patroni_siblings;
use vip_store::text::shell_word;

use crate::config::Config;

const HEADER: &str = "\
# Creates the etcd role for vip-elector on every host with this configuration. Run as etcd's root user:
#
#   vip-elector acl-policy ... | sh
#   etcdctl user add vip-elector && etcdctl user grant-role vip-elector vip-elector
#
# Without --etcd-user, the user is the common name of the client certificate.

etcdctl role add vip-elector
";

/// A read-write permission that the daemon needs, for one key or for a key prefix.
#[derive(Clone, Debug)]
pub(in crate::doctor) struct RequiredPermission {
    pub(in crate::doctor) key: String,
    pub(in crate::doctor) is_prefix: bool,
    purpose: &'static str,
    /// What happens if the user lacks the permission. `None` means that no host can become leader.
    pub(in crate::doctor) without: Option<&'static str>,
}

impl RequiredPermission {
    /// Returns the `etcdctl` command that grants this permission.
    pub(in crate::doctor) fn command(&self) -> String {
        let flag = if self.is_prefix { "--prefix " } else { "" };
        grant(flag, "readwrite", &self.key)
    }
}

pub(super) fn grant(flag: &str, right: &str, key: &str) -> String {
    let key = shell_word(key);
    format!("etcdctl role grant-permission {flag}-- vip-elector {right} {key}")
}

pub(in crate::doctor) fn required_permissions(config: &Config) -> Vec<RequiredPermission> {
    let need = |key: &str, is_prefix, purpose, without| RequiredPermission {
        key: key.to_owned(),
        is_prefix,
        purpose,
        without,
    };
    let mut required_permissions = Vec::new();
    for group in &config.groups {
        let (key, below) = (&group.trigger_key, entries::prefix(&group.trigger_key));
        required_permissions.push(need(key, false, "The leader's name.", None));
        required_permissions.push(need(
            &below,
            true,
            "The lock, hosts, drains and switchover requests.",
            None,
        ));
    }
    let purpose = "Host-wide drains.";
    required_permissions.push(need(
        HOST_DRAINS,
        true,
        purpose,
        Some("host-wide drains are ignored"),
    ));
    if config
        .groups
        .iter()
        .any(|group| group.liveness_ttl.is_some())
    {
        let without = "a killed or frozen daemon is only detected by missed heartbeats, or else after the session TTL";
        required_permissions.push(need(
            DAEMONS,
            true,
            "The liveness check (--liveness-ttl).",
            Some(without),
        ));
    }
    required_permissions
}

/// Returns a shell script that creates the etcd role. A comment above each grant states its
/// purpose.
pub(super) fn role(config: &Config) -> String {
    let mut text = String::from(HEADER);
    for need in required_permissions(config) {
        let without = need.without.unwrap_or("no host can become the leader");
        let _ = writeln!(
            text,
            "\n# {} Without this permission, {without}.\n{}",
            need.purpose,
            need.command()
        );
    }
    let keys = config.groups.iter().map(|group| &group.trigger_key);
    let siblings: BTreeSet<_> = keys
        .filter_map(|key| patroni_siblings(key))
        .flatten()
        .collect();
    if !siblings.is_empty() {
        text.push_str("\n# Patroni's other keys. Without this permission, Patroni's leader key is not recognised while Patroni is stopped.\n");
    }
    for key in siblings {
        let _ = writeln!(text, "{}", grant("", "read", &key));
    }
    text
}
