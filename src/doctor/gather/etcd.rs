//! Applier: asks etcd about itself and the user's rights, and changes nothing there.

use std::time::Duration;

use futures_util::{StreamExt, stream};
use secrecy::ExposeSecret;
use vip_store::etcd::Client;
use vip_store::etcd::probe::Asked;

use crate::config::Config;
use crate::doctor::acl;
use crate::doctor::etcd::Facts;

/// The timeout of one request: longer than a leading daemon would wait.
const TIMEOUT: Duration = Duration::from_secs(3);

/// The timeout of each request after no member knew a leader: the others will not be answered either.
const SILENT_TIMEOUT: Duration = Duration::from_millis(200);

/// How many requests are under way at the same time.
const AT_ONCE: usize = 16;

/// Returns how long to wait for each further answer.
pub(super) fn patience(endpoints: &[Asked]) -> Duration {
    match has_leader(endpoints) {
        true => TIMEOUT,
        false => SILENT_TIMEOUT,
    }
}

pub(super) fn has_leader(endpoints: &[Asked]) -> bool {
    endpoints.iter().any(|endpoint| {
        endpoint
            .status
            .as_ref()
            .is_ok_and(|status| status.has_leader)
    })
}

pub(super) async fn look(config: &Config, client: &Client) -> Facts {
    // The first round opens the connections and gets the token, which no later request has to wait for.
    let mut endpoints = client.statuses(TIMEOUT).await;
    let patience = patience(&endpoints);
    let mut facts = Facts::default();
    if has_leader(&endpoints) {
        endpoints = client.statuses(TIMEOUT).await;
        facts.members = client.voting_members(patience).await.ok();
        let tries = acl::etcd::needs(config).into_iter().map(|need| async move {
            let key = format!("{}{}", need.key, if need.is_prefix { "doctor" } else { "" });
            let tried = client.try_to_write(&key, patience).await;
            (need, tried)
        });
        facts.rights = stream::iter(tries).buffered(AT_ONCE).collect().await;
        for group in &config.groups {
            let key = &group.trigger_key;
            if client.is_held_by_another_program(key, patience).await == Ok(true) {
                facts.held_by_others.push(key.clone());
            }
        }
    }
    let login = config.access.http_auth.as_ref();
    let user = login.and_then(|login| login.expose_secret().split(':').next());
    Facts {
        endpoints,
        user: user.map(str::to_owned),
        is_private: config.wording().is_private,
        manages_vip: config.manage_vip,
        ..facts
    }
}
