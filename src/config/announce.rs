//! Pure: the settings for how often an address is announced.

use std::net::IpAddr;
use std::time::Duration;

use vip_core::vip::announce::Announcing;

use super::describe::Lines;
use super::duration::Go;
use super::options::{ANNOUNCE_COUNT, ANNOUNCE_INTERVAL, ANNOUNCE_REFRESH, MANAGE_VIP};
use super::origin::{Sourced, Written};
use super::report::{Findings, WarningKind};

/// The settings as they were written.
#[derive(Clone)]
pub(super) struct WrittenAnnouncing {
    count: Option<Written>,
    interval: Option<Written>,
    refresh: Option<Written>,
}

/// The parsed settings. A field is `None` if it was not set, or if a problem was reported.
pub(super) struct Draft {
    count: Option<Sourced<u32>>,
    interval: Option<Sourced<Duration>>,
    refresh: Option<Sourced<Duration>>,
}

impl WrittenAnnouncing {
    /// Collects the settings. `said` returns the value of an option.
    pub(super) fn new(mut said: impl FnMut(&'static str) -> Option<Written>) -> Self {
        Self {
            count: said(ANNOUNCE_COUNT.name),
            interval: said(ANNOUNCE_INTERVAL.name),
            refresh: said(ANNOUNCE_REFRESH.name),
        }
    }

    /// Fills settings that are missing with those of `others`.
    pub(super) fn or(self, others: &Self) -> Self {
        Self {
            count: self.count.or_else(|| others.count.clone()),
            interval: self.interval.or_else(|| others.interval.clone()),
            refresh: self.refresh.or_else(|| others.refresh.clone()),
        }
    }

    /// Warns about these settings where the daemon does not manage addresses, because they have no
    /// effect there.
    pub(super) fn warn_idle(&self, findings: &mut Findings) {
        let without = MANAGE_VIP.name;
        for (name, written) in [
            (ANNOUNCE_COUNT.name, &self.count),
            (ANNOUNCE_INTERVAL.name, &self.interval),
            (ANNOUNCE_REFRESH.name, &self.refresh),
        ] {
            if let Some(written) = written {
                findings.warning(name, written, WarningKind::Idle { without });
            }
        }
    }

    /// Parses the settings.
    pub(super) fn read(self, findings: &mut Findings) -> Draft {
        let count = self.count.and_then(|written| {
            let meaning = (ANNOUNCE_COUNT.syntax.parse)(&written.value);
            findings.accept(ANNOUNCE_COUNT.name, &written, meaning)
        });
        let interval = self.interval.and_then(|written| {
            let meaning = (ANNOUNCE_INTERVAL.syntax.parse)(&written.value);
            findings.accept(ANNOUNCE_INTERVAL.name, &written, meaning)
        });
        let refresh = self.refresh.and_then(|written| {
            findings.accept(
                ANNOUNCE_REFRESH.name,
                &written,
                (ANNOUNCE_REFRESH.syntax.parse)(&written.value),
            )
        });
        Draft {
            count,
            interval,
            refresh,
        }
    }
}

impl Draft {
    /// Returns the settings for `address`, with defaults for those that are not set.
    pub(super) fn for_address(&self, address: IpAddr) -> Announcing {
        let default = Announcing::of(address);
        let refresh = |time: &Sourced<Duration>| {
            let every = time.value;
            (!every.is_zero()).then_some(every)
        };
        Announcing {
            count: self
                .count
                .as_ref()
                .map_or(default.count, |count| count.value),
            interval: self
                .interval
                .as_ref()
                .map_or(default.interval, |time| time.value),
            refresh: self.refresh.as_ref().map_or(default.refresh, refresh),
        }
    }

    /// Describes the settings that were written, each on its own line.
    pub(super) fn describe(&self, lines: &mut Lines) {
        let show = |time: &Duration| Go(*time).to_string();
        lines.add_to_group(ANNOUNCE_COUNT.name, self.count.as_ref(), u32::to_string);
        lines.add_to_group(ANNOUNCE_INTERVAL.name, self.interval.as_ref(), show);
        lines.add_to_group(ANNOUNCE_REFRESH.name, self.refresh.as_ref(), show);
    }
}

/// Returns the settings as the continuation of an address's description; empty if all are defaults.
pub(super) fn unusual(address: IpAddr, announcing: Announcing) -> String {
    if announcing == Announcing::of(address) {
        return String::new();
    }
    let Announcing {
        count,
        interval,
        refresh,
    } = announcing;
    let (interval, refresh) = (Go(interval), Go(refresh.unwrap_or_default()));
    let written = [
        (ANNOUNCE_COUNT.name, count.to_string()),
        (ANNOUNCE_INTERVAL.name, interval.to_string()),
        (ANNOUNCE_REFRESH.name, refresh.to_string()),
    ];
    written
        .map(|(name, value)| format!(", {name} {value}"))
        .concat()
}
