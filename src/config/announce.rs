//! Pure: the `announce-*` settings, which control how often a VIP is announced by gratuitous ARP or
//! neighbour advertisements.

use std::net::IpAddr;
use std::time::Duration;

use vip_core::vip::announce::Announcing;

use super::describe::Lines;
use super::duration::Go;
use super::layers::Reader;
use super::options::{ANNOUNCE_COUNT, ANNOUNCE_INTERVAL, ANNOUNCE_REFRESH, OwnOption};
use super::origin::{Sourced, Written};

pub(super) const OPTIONS: [&str; 3] = [
    ANNOUNCE_COUNT.name,
    ANNOUNCE_INTERVAL.name,
    ANNOUNCE_REFRESH.name,
];

/// Looks up one VIP's setting by name; returns `None` if it is not set.
pub(super) type Settings<'a> = &'a dyn Fn(&str) -> Option<Written>;

/// The parsed settings. A field is `None` if it was not set, or if a problem was reported.
pub(super) struct Draft {
    count: Option<Sourced<u32>>,
    interval: Option<Sourced<Duration>>,
    refresh: Option<Sourced<Duration>>,
}

impl Draft {
    pub(super) fn read(reader: &mut Reader<'_>, setting: Settings<'_>) -> Self {
        Self {
            count: parse(reader, setting, &ANNOUNCE_COUNT),
            interval: parse(reader, setting, &ANNOUNCE_INTERVAL),
            refresh: parse(reader, setting, &ANNOUNCE_REFRESH),
        }
    }

    /// Returns the settings for `address`, with defaults for those that are not set.
    pub(super) fn for_address(&self, address: IpAddr) -> Announcing {
        let default = Announcing::of(address);
        let refresh = value(&self.refresh).or(default.refresh);
        Announcing {
            count: value(&self.count).unwrap_or(default.count),
            interval: value(&self.interval).unwrap_or(default.interval),
            refresh: refresh.filter(|time| !time.is_zero()),
        }
    }

    /// Adds a line to the `check-config` output for each setting that was set explicitly.
    pub(super) fn describe(&self, lines: &mut Lines) {
        let show = |time: &Sourced<Duration>| time.with_value(Go(time.value));
        let [interval, refresh] =
            [&self.interval, &self.refresh].map(|time| time.as_ref().map(show));
        lines.add_to_group(ANNOUNCE_COUNT.name, self.count.as_ref());
        lines.add_to_group(ANNOUNCE_INTERVAL.name, interval.as_ref());
        lines.add_to_group(ANNOUNCE_REFRESH.name, refresh.as_ref());
    }
}

/// Returns the `announce-*` settings as a suffix for a VIP's one-line description; empty if all
/// have their defaults.
pub(super) fn unusual(address: IpAddr, announcing: Announcing) -> String {
    if announcing == Announcing::of(address) {
        return String::new();
    }
    let (count, interval) = (announcing.count, Go(announcing.interval));
    let refresh = Go(announcing.refresh.unwrap_or_default());
    format!(", announce-count {count}, announce-interval {interval}, announce-refresh {refresh}")
}

fn parse<T>(
    reader: &mut Reader<'_>,
    setting: Settings<'_>,
    option: &OwnOption<T>,
) -> Option<Sourced<T>> {
    reader.parse(option.name, &setting(option.name)?, option.syntax.parse)
}

fn value<T: Copy>(found: &Option<Sourced<T>>) -> Option<T> {
    Some(found.as_ref()?.value)
}
