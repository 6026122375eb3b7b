//! Applier: queries etcd about its members and the user's permissions, for `doctor`. It changes
//! nothing in etcd.

use futures_util::{StreamExt, stream};
use secrecy::ExposeSecret;
use vip_core::election::call::{Failure, FailureKind};
use vip_core::sharing::OPERATIONS;
use vip_store::etcd::Client;

use super::timeout::TIMEOUT;
use crate::config::Config;
use crate::doctor::acl;
use crate::doctor::acl::etcd::RequiredPermission;
use crate::doctor::etcd::{EtcdFacts, has_leader};

/// The maximum number of concurrent requests to etcd.
const AT_ONCE: usize = 16;

pub(super) async fn gather(config: &Config, client: &Client) -> EtcdFacts {
    let login = config.access.http_auth.as_ref();
    let user = login.and_then(|login| login.expose_secret().split(':').next());
    let mut facts = EtcdFacts {
        endpoints: client.statuses(TIMEOUT).await,
        user: user.map(str::to_owned),
        is_private: config.wording().is_private,
        manages_vip: config.manage_vip,
        ..EtcdFacts::default()
    };
    if !has_leader(&facts.endpoints) {
        return facts;
    }
    // Measure the latency again, because the first requests also had to connect and log in.
    facts.endpoints = client.statuses(TIMEOUT).await;
    facts.members = client.voting_members(TIMEOUT).await.ok();
    for needs in acl::etcd::required_permissions(config).chunks(OPERATIONS) {
        let results = try_permissions(client, needs).await;
        facts.rights.extend(needs.iter().cloned().zip(results));
    }
    let keys = Vec::from_iter(config.groups.iter().map(|group| group.name()));
    facts.held_by_others = client.held_by_other_programs(&keys, TIMEOUT).await;
    facts
}

/// Tests the permissions in one request. If that is denied, tests each one separately, to find
/// those that are missing.
async fn try_permissions(
    client: &Client,
    needs: &[RequiredPermission],
) -> Vec<Result<(), Failure>> {
    let key = |need: &RequiredPermission| {
        format!("{}{}", need.key, if need.is_prefix { "doctor" } else { "" })
    };
    let keys = Vec::from_iter(needs.iter().map(key));
    let keys = Vec::from_iter(keys.iter().map(String::as_str));
    match client.try_to_write_all(&keys, TIMEOUT).await {
        Err(failure) if failure.kind == FailureKind::Denied => {
            let tries = keys.iter().map(|key| client.try_to_write(key, TIMEOUT));
            stream::iter(tries).buffered(AT_ONCE).collect().await
        }
        result => vec![result; needs.len()],
    }
}
