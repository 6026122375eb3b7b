//! Applier: queries etcd about its members and the user's permissions, for `doctor`. It changes
//! nothing in etcd.

use futures_util::{StreamExt, stream};
use secrecy::ExposeSecret;
use vip_store::etcd::Client;

use super::timeout::TIMEOUT;
use crate::config::Config;
use crate::doctor::acl;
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
    let tries = acl::etcd::required_permissions(config)
        .into_iter()
        .map(|need| async move {
            let key = format!("{}{}", need.key, if need.is_prefix { "doctor" } else { "" });
            (need, client.try_to_write(&key, TIMEOUT).await)
        });
    facts.rights = stream::iter(tries).buffered(AT_ONCE).collect().await;
    for key in config.groups.iter().map(|group| &group.trigger_key) {
        if client.is_held_by_another_program(key, TIMEOUT).await == Ok(true) {
            facts.held_by_others.push(key.clone());
        }
    }
    facts
}
