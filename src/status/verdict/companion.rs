//! Pure: decides whether a VIP that stays on a host is a split brain, if the daemon only elects.
//!
//! Usually vip-manager moves the VIP, and a VIP that it leaves behind conflicts with the next
//! leader's. But hooks may move the VIP instead, or every host may have the IP permanently while a
//! provider routes it. Finding no vip-manager does not tell these cases apart, because vip-manager
//! may run in a container. So the daemon assumes vip-manager unless it has evidence to the contrary.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};

/// The part of a host's report that only a daemon without `manage-vip` writes. The other hosts read
/// it, and so does the host's next process.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
pub(crate) struct CompanionReport {
    /// The VIP in the host's config file, if the file names one.
    pub(crate) vip: Option<IpAddr>,
    /// Whether the daemon has seen vip-manager run, or has found its unit enabled.
    pub(crate) has_seen_vip_manager: bool,
    /// Whether `vip` was on the host before the host led. `None` while `vip` is absent, and until
    /// the daemon can tell.
    pub(crate) had_vip_before_leading: Option<bool>,
    /// The IP on this host, if any, that would cause a split brain with the next leader.
    pub(crate) conflicting_vip: Option<IpAddr>,
}

/// The result of one periodic check of this host, for one group.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Sample {
    /// The VIP in the config file, if the file names one.
    pub(crate) vip: Option<IpAddr>,
    pub(crate) has_vip: bool,
    pub(crate) leads: bool,
    pub(crate) is_led_elsewhere: bool,
}

/// What this host's previous process has left in the store.
#[derive(Clone, Debug, Default)]
pub(crate) struct PreviousProcess {
    pub(crate) report: Option<CompanionReport>,
    /// Whether this process has adopted that process's session, and so perhaps its lock.
    pub(crate) is_adopted: bool,
}

/// Tracks how the VIP that is now on this host got there.
#[derive(Debug, Default)]
pub(crate) struct VipOrigin {
    last: Option<Sample>,
    /// Whether the previous process's knowledge has been taken over, or is outdated because the VIP
    /// has since been absent.
    is_past_start: bool,
    /// See [`CompanionReport::had_vip_before_leading`].
    pub(crate) had_vip_before_leading: Option<bool>,
    /// Whether the previous process saw vip-manager, and the VIP has been here ever since.
    pub(crate) predecessor_saw_vip_manager: bool,
}

impl VipOrigin {
    /// Records `sample`. `previous` returns `None` while the store has not been read.
    pub(crate) fn record(
        &mut self,
        sample: Sample,
        previous: impl FnOnce() -> Option<PreviousProcess>,
    ) {
        let last = self.last.replace(sample).unwrap_or(sample);
        if !sample.has_vip || last.vip != sample.vip {
            (
                self.had_vip_before_leading,
                self.predecessor_saw_vip_manager,
            ) = (None, false);
            self.is_past_start = true;
            return;
        }
        if !self.is_past_start {
            let Some(previous) = previous() else { return };
            self.is_past_start = true;
            match previous.report {
                Some(report) if report.vip == sample.vip => {
                    self.had_vip_before_leading = report.had_vip_before_leading;
                    self.predecessor_saw_vip_manager = report.has_seen_vip_manager;
                }
                None if !previous.is_adopted => self.had_vip_before_leading = Some(true),
                Some(_) | None => {}
            }
        }
        // vip-manager may add the VIP just before the daemon learns that it leads. So a VIP counts
        // as a standby's own only after two samples.
        let is_on_standby = |sample: Sample| sample.has_vip && sample.is_led_elsewhere;
        let found = match last.leads || sample.leads {
            true => Some(false),
            false => (is_on_standby(last) && is_on_standby(sample)).then_some(true),
        };
        self.had_vip_before_leading = self.had_vip_before_leading.or(found);
    }
}

/// Returns whether the VIP may stay on this host while another host leads, because the group
/// evidently does not use vip-manager. `is_seen_elsewhere` says whether another host of the group
/// has seen vip-manager.
pub(crate) fn may_keep_vip(
    own: &CompanionReport,
    has_standby_hook: bool,
    is_seen_elsewhere: bool,
) -> bool {
    (has_standby_hook || own.had_vip_before_leading == Some(true))
        && !own.has_seen_vip_manager
        && !is_seen_elsewhere
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    const VIP: Option<IpAddr> = Some(IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1)));

    /// Records one sample for each letter: `l` if this host leads, `s` if another does, and `n` if
    /// none does. A capital means that the host has the VIP.
    fn origin(samples: &str, previous: &PreviousProcess) -> VipOrigin {
        let mut origin = VipOrigin::default();
        for letter in samples.chars() {
            let sample = Sample {
                vip: VIP,
                has_vip: letter.is_uppercase(),
                leads: letter.eq_ignore_ascii_case(&'l'),
                is_led_elsewhere: letter.eq_ignore_ascii_case(&'s'),
            };
            origin.record(sample, || Some(previous.clone()));
        }
        origin
    }

    #[test]
    fn vip_counts_as_permanent_only_if_it_was_on_the_host_before_the_host_led() {
        for (samples, expected) in [
            ("NLLSS", Some(true)),
            ("sSSL", Some(true)),
            ("nLSS", Some(false)),
            ("lSS", Some(false)),
            ("sSLSS", Some(false)),
            ("NnLSS", Some(false)),
            ("SSs", None),
        ] {
            let origin = origin(samples, &PreviousProcess::default());
            assert_eq!(origin.had_vip_before_leading, expected, "{samples}");
        }
    }

    #[test]
    fn restarted_daemon_remembers_how_the_vip_got_there_until_the_vip_is_gone() {
        for (samples, had_vip) in [("SSS", false), ("LLL", true)] {
            let report = Some(CompanionReport {
                vip: VIP,
                has_seen_vip_manager: true,
                had_vip_before_leading: Some(had_vip),
                conflicting_vip: None,
            });
            let previous = PreviousProcess {
                report,
                is_adopted: false,
            };
            let kept = origin(samples, &previous);
            assert_eq!(kept.had_vip_before_leading, Some(had_vip));
            assert!(kept.predecessor_saw_vip_manager);
            assert!(!origin("SsS", &previous).predecessor_saw_vip_manager);
        }
        let adopted = PreviousProcess {
            report: None,
            is_adopted: true,
        };
        assert_eq!(origin("LSS", &adopted).had_vip_before_leading, Some(false));
    }

    #[test]
    fn vip_may_stay_only_with_evidence_and_if_no_host_has_seen_vip_manager() {
        let part = |has_seen_vip_manager, had_vip| CompanionReport {
            has_seen_vip_manager,
            had_vip_before_leading: Some(had_vip),
            ..CompanionReport::default()
        };
        for (seen_here, seen_there, has_hook, had_vip, expected) in [
            (false, false, true, false, true),
            (false, false, false, true, true),
            (false, false, false, false, false),
            (true, false, true, true, false),
            (false, true, true, true, false),
        ] {
            let own = part(seen_here, had_vip);
            assert_eq!(may_keep_vip(&own, has_hook, seen_there), expected);
        }
    }
}
