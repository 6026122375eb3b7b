//! Pure: reports VIPs left over in the nftables fence, and a VIP lifetime that is too short for
//! ntpd.

use std::time::Duration;

use super::report::{Findings, Subject};
use crate::vip::fence::leftovers::{self, Leftover};

/// The shortest VIP lifetime that works with ntpd. ntpd rescans the interfaces only after 2 s
/// without an address change, and the daemon refreshes the VIP every half lifetime.
const MIN_LIFETIME_FOR_NTPD: Duration = Duration::from_secs(6);

pub(super) struct FenceFacts {
    pub(super) leftovers: Vec<Leftover>,
    /// Whether ntpd runs on this host and the daemon would periodically refresh the VIP's lifetime.
    pub(super) disturbs_ntpd: bool,
    /// The value of `address-lifetime`.
    pub(super) lifetime: Option<Duration>,
}

pub(super) fn evaluate(facts: &FenceFacts, findings: &mut Findings) {
    if facts.disturbs_ntpd && facts.lifetime < Some(MIN_LIFETIME_FOR_NTPD) {
        findings.warning(
            Subject::Lifetime,
            "ntpd may never listen on the VIP, because each refresh of the VIP's lifetime postpones ntpd's interface scan",
            "to serve NTP on the VIP, set `address-lifetime: 10s` under `vip-elector:` on each host, and restart vip-elector; \
             after a crash, the VIP then stays on the interface for 10 s, with its traffic dropped",
        );
    }
    for Leftover { address, is_up } in &facts.leftovers {
        let command = leftovers::command(*address);
        let remedy = format!(
            "start the VIP's daemon, or run: {command}; also exclude vip-elector's tables from saved nftables rulesets"
        );
        let left =
            format!("a killed daemon or a saved ruleset has left {address} in the nftables fence");
        match is_up {
            true => findings.problem(
                Subject::Fence,
                format!("{left}; another program has added this IP address, and the fence drops its traffic"),
                remedy,
            ),
            false => findings.warning(
                Subject::Fence,
                format!("{left}; if another program adds this IP address, the fence will drop its traffic"),
                remedy,
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::doctor::report::Level;

    fn levels(is_up: &[bool], disturbs_ntpd: bool, seconds: Option<u64>) -> Vec<Level> {
        let address = [192, 0, 2, 9].into();
        let facts = FenceFacts {
            leftovers: Vec::from_iter(is_up.iter().map(|&is_up| Leftover { address, is_up })),
            disturbs_ntpd,
            lifetime: seconds.map(Duration::from_secs),
        };
        let mut findings = Findings::of(None);
        evaluate(&facts, &mut findings);
        findings.done().iter().map(|found| found.level).collect()
    }

    #[test]
    fn doctor_reports_error_if_stale_nftables_entry_blocks_an_address_in_use() {
        assert_eq!(
            levels(&[false, true], false, None),
            [Level::Warning, Level::Problem]
        );
    }

    #[test]
    fn doctor_warns_that_frequent_vip_refreshes_can_disturb_ntpd() {
        let advice = [None, Some(4), Some(10)].map(|seconds| levels(&[], true, seconds).len());
        assert_eq!(advice, [1, 1, 0]);
    }
}
