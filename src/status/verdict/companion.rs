//! Pure: decides whether a VIP that stays on a host is a split brain, if the daemon only elects.
//!
//! Usually vip-manager moves the VIP, and a VIP that it leaves behind conflicts with the next
//! leader's. But hooks may move the VIP instead, or every host may have the IP permanently while a
//! provider routes it. Finding no vip-manager does not tell these cases apart, because vip-manager
//! may run in a container. So the daemon assumes vip-manager unless it has evidence to the contrary.
//!
//! If no host has seen vip-manager, two setups count as such evidence: the host has an `on-standby`
//! hook, or the IP was on each host before that host led. The second cannot be recognised with more
//! than 100 groups, or if the IP was added while the host led.
//!
//! Only the former leader's daemon can see a VIP that vip-manager has left behind. If that daemon
//! stays stopped, the other hosts report the problem for at most a minute, and with more than 100
//! groups not at all.

use std::collections::BTreeSet;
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
    /// Whether vip-manager runs and has started after the config file last changed, so that it
    /// would add `vip` and not a former one.
    pub(crate) is_vip_manager_current: bool,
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
    /// Whether that process has left any report. Those of 0.9 have no [`CompanionReport`].
    pub(crate) has_reported: bool,
    pub(crate) report: Option<CompanionReport>,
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
                Some(_) => {}
                // A report that does not say how the VIP got here may be that of a former leader.
                None => self.had_vip_before_leading = Some(!previous.has_reported),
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
/// evidently does not use vip-manager. `candidates` has an item for each other candidate, which is
/// `None` if that host has reported nothing. `is_seen_elsewhere` says whether another host of the
/// group has seen vip-manager.
pub(crate) fn may_keep_vip(
    own: &CompanionReport,
    candidates: &[Option<CompanionReport>],
    has_standby_hook: bool,
    is_seen_elsewhere: bool,
) -> bool {
    // One host proves nothing: vip-manager may have added the VIP before the daemon first started.
    let had_vip =
        |host: &CompanionReport| host.vip == own.vip && host.had_vip_before_leading == Some(true);
    let is_permanent = had_vip(own) && all_report(candidates, had_vip);
    (has_standby_hook || is_permanent) && !own.has_seen_vip_manager && !is_seen_elsewhere
}

/// Returns the IPs that one of the other `candidates` might add as the next leader. `own_vips` are
/// all that this host's file has named since the daemon started. Those count too, unless every
/// candidate knows which IP its vip-manager would add.
pub(crate) fn standby_vips(
    candidates: &[Option<CompanionReport>],
    own_vips: &BTreeSet<IpAddr>,
) -> Vec<IpAddr> {
    let are_known = all_report(candidates, |host| {
        host.vip.is_some() && host.is_vip_manager_current
    });
    let reported = candidates.iter().flatten().filter_map(|host| host.vip);
    let assumed = own_vips.iter().copied().filter(|_| !are_known);
    reported.chain(assumed).collect()
}

/// Returns whether there are `candidates`, and each has a report that passes `test`.
fn all_report(
    candidates: &[Option<CompanionReport>],
    test: impl Fn(&CompanionReport) -> bool,
) -> bool {
    let passes = |host: &Option<CompanionReport>| host.as_ref().is_some_and(&test);
    !candidates.is_empty() && candidates.iter().all(passes)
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
                ..CompanionReport::default()
            });
            let previous = PreviousProcess {
                has_reported: true,
                report,
            };
            let kept = origin(samples, &previous);
            assert_eq!(kept.had_vip_before_leading, Some(had_vip));
            assert!(kept.predecessor_saw_vip_manager);
            assert!(!origin("SsS", &previous).predecessor_saw_vip_manager);
        }
    }

    #[test]
    fn vip_that_is_there_after_an_upgrade_does_not_count_as_permanent() {
        let older = PreviousProcess {
            has_reported: true,
            report: None,
        };
        for samples in ["LSS", "SSS", "NLL"] {
            let origin = origin(samples, &older);
            assert_eq!(origin.had_vip_before_leading, Some(false), "{samples}");
        }
    }

    #[test]
    fn vip_is_permanent_only_if_every_other_candidate_had_it_before_leading_too() {
        let part = |had_vip_before_leading| CompanionReport {
            vip: VIP,
            had_vip_before_leading,
            ..CompanionReport::default()
        };
        let own = part(Some(true));
        for (candidates, expected) in [
            (vec![Some(own.clone())], true),
            (vec![], false),
            (vec![None], false),
            (vec![Some(part(Some(false)))], false),
            (vec![Some(own.clone()), Some(part(None))], false),
        ] {
            let may_keep = may_keep_vip(&own, &candidates, false, false);
            assert_eq!(may_keep, expected, "{candidates:?}");
        }
    }

    #[test]
    fn former_vip_counts_until_every_candidate_runs_vip_manager_with_another() {
        let (former, new) = (VIP.unwrap(), IpAddr::from([192, 0, 2, 2]));
        let part = |vip, is_vip_manager_current| {
            Some(CompanionReport {
                vip,
                is_vip_manager_current,
                ..CompanionReport::default()
            })
        };
        for (candidates, counts) in [
            (vec![part(Some(new), true)], false),
            (vec![part(Some(new), false)], true),
            (vec![part(Some(former), true)], true),
            (vec![part(None, true)], true),
            (vec![part(Some(new), true), None], true),
        ] {
            let vips = standby_vips(&candidates, &BTreeSet::from([former, new]));
            assert_eq!(vips.contains(&former), counts, "{candidates:?}");
        }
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
            let others = [Some(part(false, true))];
            assert_eq!(may_keep_vip(&own, &others, has_hook, seen_there), expected);
        }
    }
}
