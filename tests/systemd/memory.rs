//! Tests of memory locking and of the units' OOM policy, which protect the daemon on a host that is
//! short of memory.

use libtest_mimic::Trial;

use crate::site::{Outcome, Site, UNIT, trial};

pub(crate) fn trials() -> Vec<Trial> {
    vec![
        trial(
            "low_memlock_limit_still_locks_daemon_code_and_is_reported",
            low_limit,
        ),
        trial(
            "units_are_configured_to_survive_oom_kill_of_hook",
            oom_policy,
        ),
    ]
}

fn low_limit(site: &Site) -> Outcome {
    site.hold_the_address(UNIT)?;
    site.drop_in(UNIT, "[Service]\nLimitMEMLOCK=64K\n")?;
    site.systemctl(&["start", UNIT])?;
    let maps = format!("/proc/{}/smaps", site.property(UNIT, "MainPID")?);
    let code = site.run(&["sed", "-n", "/ r-xp .*vip-elector$/,/^VmFlags/p", &maps])?;
    assert!(code.contains(" lo "), "{code}");
    let entry = site.wait_for_entry(UNIT, "LimitMEMLOCK", 1)?;
    assert_eq!(entry["PRIORITY"], "4");
    Ok(())
}

/// Checks only the units' `OOMPolicy` setting. A real OOM kill would need the cgroup memory
/// controller, which the test containers lack.
fn oom_policy(site: &Site) -> Outcome {
    site.install("vip-elector-follow@.service", "vip-elector-follow@.service")?;
    for unit in [UNIT, "vip-elector@vip", "vip-elector-follow@pg"] {
        assert_eq!(site.property(unit, "OOMPolicy")?, "continue", "{unit}");
    }
    Ok(())
}
