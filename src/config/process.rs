//! Pure: the options that apply to the whole process: whether it manages addresses, how it follows
//! checks, where it answers status requests, and its log.

use std::net::SocketAddr;
use std::time::Duration;

use tracing::Level;
use vip_store::access::StoreKind;

use super::describe::Lines;
use super::layers::ConfigLayers;
use super::options::{
    CHECK_MODE, IP, KERNEL_LEASE, LISTEN, LOG_FORMAT, LOG_LEVEL, MANAGE_VIP, METRICS,
    RECLAIM_AFTER, SPREAD,
};
use super::origin::Sourced;
use super::parse::boolean;
use super::report::{Findings, WarningKind};
use super::resolver::{Reader, Resolver};
use super::{CheckMode, KernelLease, Log, MetricsDetail};

/// The options as they were read. A `Sourced` field is `None` only if a problem was reported.
pub(super) struct Process {
    pub(super) store: StoreKind,
    pub(super) manage_vip: Option<Sourced<bool>>,
    pub(super) check_mode: Option<Sourced<CheckMode>>,
    pub(super) kernel_lease: Option<Sourced<KernelLease>>,
    pub(super) spread: bool,
    pub(super) reclaim_after: Option<Duration>,
    pub(super) listen: Option<SocketAddr>,
    pub(super) metrics: MetricsDetail,
    pub(super) log: Log,
}

impl Process {
    pub(super) fn resolve(
        layers: &ConfigLayers<'_>,
        findings: &mut Findings,
        lines: &mut Lines,
    ) -> Self {
        let mut resolver = Resolver { layers, findings };
        let is_implied = layers.flags.get(IP.name).is_some() || layers.follows.is_some();
        let manage_vip = resolver.option(&MANAGE_VIP.with_default(is_implied));
        lines.add_option(&MANAGE_VIP, manage_vip.as_ref());
        let check_mode = match layers.store {
            StoreKind::Consul => resolver.option(&CHECK_MODE),
            // The option has been refused already.
            StoreKind::Etcd => Some(Sourced::default(CheckMode::Session)),
        };
        let kernel_lease = resolver.option(&KERNEL_LEASE);

        let mut reader = Reader::new(layers, findings, lines);
        if manage_vip.as_ref().is_some_and(|managed| managed.value) {
            reader.record(&KERNEL_LEASE, kernel_lease.as_ref());
        }
        Self {
            store: layers.store,
            manage_vip,
            check_mode,
            kernel_lease,
            spread: reader.get(&SPREAD),
            reclaim_after: reader.get(&RECLAIM_AFTER),
            listen: listen(&mut reader),
            metrics: reader.get(&METRICS),
            log: log(&mut reader),
        }
    }

    /// Returns the check mode if the daemon itself watches the checks.
    pub(super) fn watched(&self) -> Option<&Sourced<CheckMode>> {
        let mode = self.check_mode.as_ref();
        mode.filter(|mode| mode.value == CheckMode::Watch)
    }

    /// Returns whether this daemon manages the addresses; `false` if a problem was reported.
    pub(super) fn manages(&self) -> bool {
        self.manage_vip
            .as_ref()
            .is_some_and(|managed| managed.value)
    }
}

/// Reads `listen`, and warns if other machines can reach the status port.
fn listen(reader: &mut Reader<'_>) -> Option<SocketAddr> {
    let listen = reader.sourced(&LISTEN)?;
    let address = listen.value?;
    if !address.ip().is_loopback() {
        let written = listen.with_value(address.to_string());
        let findings = &mut reader.resolver.findings;
        findings.warning(LISTEN.name, &written, WarningKind::ListensBeyond);
    }
    Some(address)
}

/// Reads the log's options. On a follower, vip-manager's `verbose` changes the default level.
fn log(reader: &mut Reader<'_>) -> Log {
    let format = reader.get(&LOG_FORMAT);
    let layers = reader.resolver.layers;
    let verbose = layers.for_follower("verbose", reader.resolver.findings);
    let is_verbose = verbose.is_some_and(|verbose| boolean(&verbose.value).unwrap_or_default())
        || layers.follows.is_some() && layers.flags.verbose;
    let level = match is_verbose {
        true => reader.get(&LOG_LEVEL.with_default(Level::DEBUG)),
        false => reader.get(&LOG_LEVEL),
    };
    Log { format, level }
}
