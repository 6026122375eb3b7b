//! Pure: renders the Prometheus metrics.
//!
//! A client that accepts OpenMetrics 1.0 (<https://prometheus.io/docs/specs/om/open_metrics_spec/>)
//! gets that format, and any other client gets the older text format. The two differ in how a
//! counter is declared, and in the last line.

mod counters;
mod groups;
mod page;
mod summary;

use std::time::{SystemTime, UNIX_EPOCH};

use vip_core::election::target::Blocker;
use vip_core::election::time::Timestamp;

use self::page::Page;
use crate::config::MetricsDetail;
use crate::status::registry::View;
use crate::wording;

/// The format of the metrics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// OpenMetrics 1.0.
    OpenMetrics,
    /// Prometheus's own text format 0.0.4.
    Text,
}

impl Format {
    /// Returns OpenMetrics only if the client names it in `Accept`, as other exporters do.
    pub(super) fn accepted<'a>(accept: impl Iterator<Item = &'a [u8]>) -> Self {
        for types in accept {
            let types = String::from_utf8_lossy(types);
            if types.contains("application/openmetrics-text") {
                return Self::OpenMetrics;
            }
        }
        Self::Text
    }

    /// Returns the content type of the format.
    pub(crate) const fn content_type(self) -> &'static str {
        match self {
            Self::OpenMetrics => "application/openmetrics-text; version=1.0.0; charset=utf-8",
            Self::Text => "text/plain; version=0.0.4; charset=utf-8",
        }
    }
}

/// Renders all metrics, either per group or summed over all groups, as configured.
pub(super) fn write(seen: &View, now: Timestamp, format: Format) -> String {
    let mut page = Page::new(format);
    process(&mut page, seen.started_at);
    page.gauge(
        "vip_elector_config_last_reload_successful",
        "1 if the last configuration reload succeeded; 0 if it was refused and the previous \
         configuration is still active.",
    );
    page.sample([], u8::from(seen.refused_reload.is_none()));
    verdicts(&mut page, seen, now);
    match seen.metrics {
        MetricsDetail::Groups => groups::write(&mut page, &seen.groups, now),
        MetricsDetail::Summary => summary::write(&mut page, seen, now),
    }
    page.finish()
}

fn verdicts(page: &mut Page, seen: &View, now: Timestamp) {
    page.gauge(
        "vip_elector_verdict",
        "Whether a failover would work: 0 ready, 1 at risk, 2 down, 3 unknown. Without a group \
         label, the worst of all groups.",
    );
    let states = seen
        .groups
        .iter()
        .map(|group| (group.state(now), group.about.group.as_str()));
    match seen.metrics {
        MetricsDetail::Groups => {
            states.for_each(|(state, group)| page.sample([("group", group)], state.number()))
        }
        MetricsDetail::Summary => page.sample([], states.max().unwrap_or_default().0.number()),
    }
    page.gauge(
        "vip_elector_certificate_expiry_timestamp_seconds",
        "Expiry time of a certificate used for the connection to the store, in Unix seconds.",
    );
    for certificate in seen
        .groups
        .iter()
        .take(1)
        .flat_map(|group| &group.checks.certificates)
    {
        let until = certificate
            .validity
            .until
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default();
        page.sample([("certificate", &*certificate.name)], until.as_secs());
    }
}

fn process(page: &mut Page, started_at: SystemTime) {
    page.gauge("vip_elector_build_info", "The running version; always 1.");
    let version = env!("CARGO_PKG_VERSION");
    page.sample([("version", version)], 1);
    page.gauge("vip_elector_store_info", "The store in use; always 1.");
    page.sample([("store", wording::store().name)], 1);
    page.gauge(
        "process_start_time_seconds",
        "Start time of the process, in Unix seconds.",
    );
    let started = started_at.duration_since(UNIX_EPOCH).unwrap_or_default();
    page.sample([], started.as_secs_f64());
}

const BLOCKERS: [&str; 7] = [
    "foreign",
    "hook_failed",
    "interface_down",
    "interface_missing",
    "ipv6_disabled",
    "refused",
    "slow_consul",
];

const fn blocker_name(blocker: &Blocker) -> &'static str {
    match blocker {
        Blocker::Foreign => "foreign",
        Blocker::InterfaceDown => "interface_down",
        Blocker::InterfaceMissing => "interface_missing",
        Blocker::Ipv6Disabled => "ipv6_disabled",
        Blocker::SlowConsul => "slow_consul",
        Blocker::HookFailed(_) => "hook_failed",
        Blocker::Refused(_) => "refused",
    }
}
