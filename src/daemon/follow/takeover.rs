//! Driver: decides when a daemon in Patroni mode takes over a VIP that vip-manager has added.
//!
//! The daemon takes over only while it can determine Patroni's leader. Otherwise it could not get a
//! lease for the VIP, and would have to remove a working VIP from the primary.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::select_all;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tracing::info;

use crate::config::{Group, Vip};
use crate::daemon::Error;
use crate::follow::{Cluster, Source};
use crate::peers::own::has_address;
use crate::vip::shared_kernel::SharedKernel;
use crate::vip::takeover;

/// The pause after each check for a foreign VIP. It limits the load if another program keeps
/// re-adding the VIP.
const CHECK_PAUSE: Duration = Duration::from_millis(10);

/// The retry interval while Patroni's leader is unknown.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

pub(super) struct Takeover {
    pub(super) kernel: Arc<SharedKernel>,
    pub(super) group: Arc<Group>,
    pub(super) source: watch::Receiver<Arc<Source>>,
    pub(super) cluster: watch::Receiver<Arc<Cluster>>,
    /// The lifetime (`valid_lft`) given to a VIP when it is taken over.
    pub(super) lifetime: Duration,
}

impl Takeover {
    /// Takes over the VIPs that are already on the interfaces at startup: either all of them or
    /// none.
    pub(super) async fn first(&self) -> Result<(), Error> {
        let netlink = &self.kernel.netlink;
        for vip in &self.group.vips {
            takeover::claim_leftover(netlink, vip).await;
        }
        let Some(there) = self.needed().await else {
            return self.check_store().await;
        };
        let _ = timeout(
            self.lifetime,
            self.cluster.clone().wait_for(|cluster| cluster.is_settled),
        )
        .await;
        let (known, named) = (self.check().await, self.named());
        for vip in &self.group.vips {
            let found = netlink
                .read_fresh(|tables| takeover::find(tables, vip, &named))
                .await;
            found
                .map_err(Error::Netlink)?
                .map_err(Error::NotTakenOver)?;
        }
        known.map_err(|why| {
            Error::LeaderUnknown(format!(
                "{there} is already on this host, and is left unchanged \
                until Patroni's leader and members are known: {why}"
            ))
        })?;
        for vip in &self.group.vips {
            self.take_over(vip).await.map_err(Error::NotTakenOver)?;
        }
        Ok(())
    }

    /// Watches for VIPs that a still running vip-manager adds to this host, and brings each under
    /// this daemon's control.
    ///
    /// Errors are not logged here. If a VIP cannot be taken over, the task that manages the VIPs
    /// already reports that another program has added it.
    pub(super) async fn go_on(self) {
        let changes = self
            .group
            .vips
            .iter()
            .map(|vip| self.kernel.netlink.changes(&vip.interface, vip.address));
        let mut changes = Vec::from_iter(changes);
        loop {
            if self.needed().await.is_some() {
                if self.check().await.is_err() {
                    sleep(RETRY_PAUSE).await;
                    continue;
                }
                for vip in &self.group.vips {
                    let _ = self.take_over(vip).await;
                }
            }
            sleep(CHECK_PAUSE).await;
            let _ = select_all(changes.iter_mut().map(|changes| Box::pin(changes.next()))).await;
        }
    }

    /// Fails if Patroni has a leader, but its keys are not in the configured store. A wrong store
    /// setting thus shows up on the first replica that is migrated, before vip-manager is stopped.
    async fn check_store(&self) -> Result<(), Error> {
        // Skip this check if the previous process left a VIP on this host. The check can take a
        // while, and that VIP would expire unless it is refreshed at once.
        if self.group.vips.iter().any(|vip| has_address(vip.address)) {
            return Ok(());
        }
        let request_timeout = self.source.borrow().settings().params.timeout();
        let has_read = |cluster: &Arc<Cluster>| {
            cluster.is_settled || cluster.listed_at.is_some() || cluster.own.is_some()
        };
        let _ = timeout(request_timeout, self.cluster.clone().wait_for(has_read)).await;
        if !self.cluster.borrow().is_elsewhere() {
            return Ok(());
        }
        self.check().await.map_err(|why| {
            Error::LeaderUnknown(format!(
                "Patroni has a leader, but its keys are not in the store: {why}"
            ))
        })
    }

    /// Returns the first VIP that another program has added on this host, if any.
    async fn needed(&self) -> Option<&Vip> {
        for vip in &self.group.vips {
            if takeover::is_needed(&self.kernel.netlink, vip).await {
                return Some(vip);
            }
        }
        None
    }

    /// Fails unless Patroni's leader and members are known.
    async fn check(&self) -> Result<(), String> {
        let (source, cluster) = (
            Arc::clone(&self.source.borrow()),
            Arc::clone(&self.cluster.borrow()),
        );
        source.check_leader(&cluster).await?;
        match cluster.is_settled {
            true => Ok(()),
            false => Err(cluster
                .unlisted
                .as_ref()
                .map_or("the request timed out", |why| &why.text)
                .to_owned()),
        }
    }

    fn named(&self) -> Vec<IpAddr> {
        self.cluster.borrow().named_addresses()
    }

    async fn take_over(&self, vip: &Vip) -> Result<(), String> {
        let (netlink, taken) = (Arc::clone(&self.kernel.netlink), vip.clone());
        let (named, lifetime) = (self.named(), self.lifetime);
        // Run this on the VIP thread, because it may block on the kernel's rtnl lock.
        let taking = async move { takeover::take_over(&netlink, &taken, &named, lifetime).await };
        if self
            .kernel
            .runtime
            .spawn(taking)
            .await
            .map_err(|error| error.to_string())??
        {
            info!(group = self.group.name(), address = %vip.address, "took over the VIP that another program had added");
        }
        Ok(())
    }
}
