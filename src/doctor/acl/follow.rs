//! Pure: lists the Consul or etcd permissions that the daemon needs in Patroni mode, where it only
//! reads.

use vip_core::follow::Source;
use vip_store::access::StoreKind;
use vip_store::consul::rule::Rule;

use super::etcd::grant;

const SIBLING_KEYS_PURPOSE: &str = "Patroni's members and settings. Without this rule, the follower queries the local Patroni instead.";

pub(super) fn permissions(store: StoreKind, source: Source, key: &str) -> String {
    let prefix = key
        .strip_suffix("/leader")
        .map(|prefix| format!("{prefix}/"));
    let (head, leader, siblings) = match (source, store) {
        (Source::Patroni, _) => {
            return "# With dcs-type: patroni, a follower does not use the store.\n".to_owned();
        }
        (Source::Key, StoreKind::Consul) => (
            "#   vip-elector acl-policy ... | consul acl policy create -name vip-elector -rules -\n",
            Rule::read("key", key).to_string(),
            prefix.map(|prefix| Rule::read("key_prefix", prefix).to_string()),
        ),
        (Source::Key, StoreKind::Etcd) => (
            "#   vip-elector acl-policy ... | sh\n\
             #   etcdctl user add vip-elector && etcdctl user grant-role vip-elector vip-elector\n\n\
             etcdctl role add vip-elector\n",
            grant("", "read", key),
            prefix.map(|prefix| grant("--prefix ", "read", &prefix)),
        ),
    };
    let siblings = siblings.map(|rule| format!("\n# {SIBLING_KEYS_PURPOSE}\n{rule}\n"));
    let siblings = siblings.unwrap_or_default();
    format!(
        "# Permissions for vip-elector in Patroni mode, on every host with this configuration:\n#\n{head}\n# The leader's name.\n{leader}\n{siblings}"
    )
}
