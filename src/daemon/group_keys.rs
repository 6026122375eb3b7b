//! Applier: the one task that writes the keys which follow from the groups' status: this host's
//! reports, the hosts of each group, and the VIPs that each group serves. It also ends pauses
//! at their deadlines.
//!
//! Each kind of key has its own transactions and retries, so that a denied key of one kind does not
//! hold up the others.

mod hosts;
mod pause_deadlines;
mod reports;
mod vip_records;

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::OptionFuture;
use tokio::sync::Notify;

use super::active_config::Newest;
use super::store::AdminClient;
use crate::status::registry::StatusRegistry;

/// The interval between checks for hosts and VIPs that are not recorded yet.
const INTERVAL: Duration = Duration::from_secs(1);
const CALL_TIMEOUT: Duration = Duration::from_secs(2);

/// Writes the keys until the future is dropped. `is_large` is whether the process
/// [is large](crate::config::Config::is_large), and so writes neither reports nor hosts.
pub(super) async fn run(
    registry: StatusRegistry,
    store: AdminClient,
    config: Newest,
    report_due: Arc<Notify>,
    is_large: bool,
) {
    let manages_vips = config.borrow().manage_vip;
    let of_hosts = async {
        tokio::join!(
            reports::run(&registry, &store, &report_due),
            hosts::run(&registry, &store)
        )
    };
    tokio::join!(
        pause_deadlines::run(&registry, &store),
        OptionFuture::from((!is_large).then_some(of_hosts)),
        OptionFuture::from(
            manages_vips.then(|| vip_records::run(&registry, &store, is_large, config))
        ),
    );
}
