//! Applier: has Hetzner route a failover IP to this host while it leads.

use std::net::IpAddr;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::sleep;
use tracing::{info, warn};

use crate::hooks::run_one;
use crate::peers::own;
use crate::status::Role;
use crate::status::snapshot::Snapshot;

const HOOK: &str = include_str!("hetzner.sh");

/// How long the hook may take. Hetzner answers a change only when it has made it, which takes up to a minute or two.
const LIMIT: Duration = Duration::from_secs(180);

/// The pause after the first failure, which doubles up to the longest. Hetzner allows 100 reads an hour, and locks a client
/// out for ten minutes after three wrong passwords.
const FIRST_PAUSE: Duration = Duration::from_secs(2);
const LONGEST_PAUSE: Duration = Duration::from_secs(120);

/// How often the route is checked: the request of an earlier leader may have been carried out late.
const CHECK_INTERVAL: Duration = Duration::from_secs(60 * 60);

/// Runs until the follower is gone.
pub(crate) async fn run(addresses: Vec<IpAddr>, mut snapshot: watch::Receiver<Snapshot>) {
    let group = snapshot.borrow().about.group.clone();
    while snapshot
        .wait_for(|it| it.role == Role::Leader)
        .await
        .is_ok()
    {
        tokio::select! {
            () = keep_routed(&group, &addresses) => {}
            _ = snapshot.wait_for(|it| it.role != Role::Leader) => {}
        }
    }
}

async fn keep_routed(group: &str, addresses: &[IpAddr]) {
    let mut pause = FIRST_PAUSE;
    loop {
        match route(group, addresses).await {
            Ok(()) => {
                info!(group, "Hetzner routes the address to this host");
                pause = FIRST_PAUSE;
                sleep(CHECK_INTERVAL).await;
            }
            Err(error) => {
                let again_in_s = pause.as_secs();
                warn!(
                    group,
                    error,
                    again_in_s,
                    "having Hetzner route the address here failed, trying again; see what the hook has said"
                );
                sleep(pause).await;
                pause = (pause * 2).min(LONGEST_PAUSE);
            }
        }
    }
}

async fn route(group: &str, addresses: &[IpAddr]) -> Result<(), String> {
    let host = own::sources(&[])
        .into_iter()
        .find(|it| it.is_ipv4() && !addresses.contains(it));
    let host =
        host.ok_or("the default route has no IPv4 source address that is this server's own")?;
    for address in addresses {
        let environment = [
            ("VIP_ELECTOR_ADDRESS", address.to_string()),
            ("VIP_ELECTOR_SERVER", host.to_string()),
        ];
        run_one(group, "hetzner", HOOK, &environment, LIMIT).await?;
    }
    Ok(())
}
