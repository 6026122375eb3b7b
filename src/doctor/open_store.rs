//! Pure: warns if the store accepts unauthenticated writes from the network.

use vip_store::access::StoreKind;

use super::report::{Findings, Subject};

/// Adds a warning if `open_at` lists any socket address at which the store accepts writes without
/// credentials.
pub(super) fn judge(store: StoreKind, open_at: &[String], findings: &mut Findings) {
    if open_at.is_empty() {
        return;
    }
    findings.warning(
        Subject::Access,
        format!("anybody who reaches {} may write to {}, and so move the address or take it down", open_at.join(" or "), store.name()),
        match store {
            StoreKind::Consul => "turn on ACLs with default_policy = \"deny\", and let requests without a token write nothing; or set client_addr to 127.0.0.1",
            StoreKind::Etcd => "give each client a user, then run etcdctl auth enable; or ask for certificates with --client-cert-auth",
        },
    );
}
