//! Pure: the process-wide options: whether the daemon manages the VIPs, how it handles Consul
//! checks, its status port and its logging.

use std::net::SocketAddr;
use std::time::Duration;

use tracing::Level;
use vip_store::access::StoreKind;

use super::layers::Reader;
use super::options::{
    CHECK_MODE, IP, KERNEL_LEASE, LISTEN, LOG_FORMAT, LOG_LEVEL, MANAGE_VIP, METRICS,
    RECLAIM_AFTER, SPREAD,
};
use super::origin::Sourced;
use super::parse::boolean;
use super::report::WarningKind;
use super::{CheckMode, KernelLease, Log, MetricsDetail};

/// The parsed process-wide options. A `Sourced` field is `None` only if a problem was reported.
pub(super) struct Process {
    pub(super) check_mode: Option<Sourced<CheckMode>>,
    pub(super) kernel_lease: Option<Sourced<KernelLease>>,
    pub(super) spread: bool,
    pub(super) reclaim_after: Option<Duration>,
    pub(super) listen: Option<SocketAddr>,
    pub(super) metrics: MetricsDetail,
    pub(super) log: Log,
}

impl Process {
    /// Reads the process-wide options. Also sets [`Reader::manage_vip`], to `false` if the value of
    /// `manage-vip` is invalid.
    pub(super) fn resolve(reader: &mut Reader<'_>) -> Self {
        let is_implied = reader.flags.get(IP.name).is_some() || reader.follows.is_some();
        let manage_vip = reader.option(&MANAGE_VIP.with_default(is_implied));
        reader.lines.add_option(&MANAGE_VIP, manage_vip.as_ref());
        reader.manage_vip = manage_vip.is_some_and(|managed| managed.value);
        let check_mode = match reader.store {
            StoreKind::Consul => reader.option(&CHECK_MODE),
            // `check-mode` is Consul-only; if it is set on etcd, that error was already reported.
            StoreKind::Etcd => Some(Sourced::default(CheckMode::Session)),
        };
        let kernel_lease = reader.option(&KERNEL_LEASE);
        if reader.manage_vip {
            reader.record(None, &KERNEL_LEASE, kernel_lease.as_ref());
        }
        Self {
            check_mode,
            kernel_lease,
            spread: reader.get(&SPREAD),
            reclaim_after: reader.get(&RECLAIM_AFTER),
            listen: listen(reader),
            metrics: reader.get(&METRICS),
            log: log(reader),
        }
    }
}

/// Reads `listen`, and warns if other machines can reach the status port.
fn listen(reader: &mut Reader<'_>) -> Option<SocketAddr> {
    let listen = reader.option(&LISTEN)?;
    reader.record(None, &LISTEN, Some(&listen));
    let address = listen.value?;
    if !address.ip().is_loopback() {
        let (written, caution) = (listen.with_value(address), WarningKind::ListensOnNetwork);
        reader.findings.warning(LISTEN.name, &written, caution);
    }
    Some(address)
}

/// Reads the logging options. In Patroni mode, vip-manager's `verbose` changes the default level to
/// debug.
fn log(reader: &mut Reader<'_>) -> Log {
    let format = reader.get(&LOG_FORMAT);
    let verbose = reader.for_follower("verbose");
    let is_verbose = verbose.is_some_and(|verbose| boolean(&verbose.value).unwrap_or_default())
        || reader.follows.is_some() && reader.flags.verbose;
    let level = match is_verbose {
        true => reader.get(&LOG_LEVEL.with_default(Level::DEBUG)),
        false => reader.get(&LOG_LEVEL),
    };
    Log { format, level }
}
