//! Driver: requests automatic switchovers for `--reclaim-after` and `--spread`, in the same way as
//! an operator's command does.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tracing::{debug, info, warn};
use vip_base::clock;
use vip_core::election::balance::Move;
use vip_core::election::moves::{Balancer, Reclaim, Standing};
use vip_store::admin::Admin;

use super::active_config::Newest;
use crate::status::registry::StatusRegistry;
use crate::status::snapshot::Snapshot;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const CALL_TIMEOUT: Duration = Duration::from_secs(2);

/// Requests switchovers as they become due, until the future is dropped.
pub(super) async fn run(registry: StatusRegistry, store: impl Admin, config: Newest) {
    let (mut reclaims, mut balancer) = (BTreeMap::<String, Reclaim>::new(), Balancer::default());
    loop {
        clock::tick(CHECK_INTERVAL).await;
        let (now, config) = (clock::now(), Arc::clone(&config.borrow()));
        let delays = config
            .groups
            .iter()
            .filter_map(|group| Some((group.name(), group.reclaim_after?)));
        let (delays, spreads) = (BTreeMap::from_iter(delays), config.spread);
        reclaims.retain(|group, _| delays.contains_key(group.as_str()));
        let groups = match !delays.is_empty() || spreads {
            true => registry.collect(|group| [standing(group)]),
            false => Vec::new(),
        };
        for standing @ Standing { group, own, .. } in &groups {
            let Some(after) = delays.get(group.as_str()).copied() else {
                continue;
            };
            let reclaim = reclaims.entry(group.clone()).or_default();
            if reclaim
                .due(now, Some(after), std::slice::from_ref(standing))
                .is_empty()
            {
                continue;
            }
            let by = format!("reclaim-after on {own}");
            match store
                .request_switchover(group, Some(own), &by, CALL_TIMEOUT)
                .await
            {
                Ok(_) => info!(
                    group,
                    "requested a switchover to this host, which has a higher priority and \
                     reclaim-after set"
                ),
                Err(error) => warn!(
                    group,
                    error = error.message,
                    "cannot request the switchover for reclaim-after; retrying"
                ),
            }
        }
        for Move { group, from, to } in balancer.due(now, if spreads { &groups } else { &[] }) {
            info!(
                group,
                to, "handing this group over, because {to} leads fewer groups than {from}"
            );
            let by = format!("spread on {from}");
            if let Err(error) = store
                .request_switchover(&group, Some(&to), &by, CALL_TIMEOUT)
                .await
            {
                debug!(group, error = error.message, "cannot request the handover");
            }
        }
    }
}

fn standing(group: &Snapshot) -> Standing {
    let about = &group.about;
    Standing {
        priority: about.priority,
        ready: Arc::clone(&group.ready),
        in_role_for: group.since.elapsed().unwrap_or_default(),
        expired_leases: group.expired_leases,
        leader_may_refuse: group.is_leader_with_vip_manager()
            || group.has_leader_with_before_standby(),
        ..Standing::of(&about.group, &about.value, &group.status)
    }
}
