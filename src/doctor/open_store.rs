//! Pure: warns if the store accepts unauthenticated writes from the network.

use vip_store::access::StoreKind;

use super::report::{Findings, Subject};

/// Adds a warning if `open_at` lists any socket address at which the store accepts writes without
/// credentials.
pub(super) fn evaluate(store: StoreKind, open_at: &[String], findings: &mut Findings) {
    if open_at.is_empty() {
        return;
    }
    findings.warning(
        Subject::Access,
        format!("any client that can reach {} can write to {} without credentials, and so move or remove the VIP", open_at.join(" or "), super::store_title(store)),
        match store {
            StoreKind::Consul => "enable ACLs with default_policy = \"deny\", and deny writes to requests without a token; or set client_addr to 127.0.0.1",
            StoreKind::Etcd => "give each client a user, then run etcdctl auth enable; or require client certificates with --client-cert-auth",
        },
    );
}
