//! Tests of the systemd units when vip-elector only elects the leader and vip-manager moves the
//! VIP.

use libtest_mimic::Trial;

use crate::site::{KEY, Outcome, Site, UNIT, VIP, trial};

const VIP_MANAGER: &str = "vip-manager.service";

pub(crate) fn trials() -> Vec<Trial> {
    vec![trial(
        "drop_in_makes_stopped_vip_manager_remove_vip",
        stopped,
    )]
}

fn stopped(site: &Site) -> Outcome {
    site.write(
        "/etc/systemd/system/vip-manager.service",
        "[Unit]\nStartLimitIntervalSec=0\n\
         [Service]\nExecStart=/usr/local/bin/vip-manager --config=/etc/vip-manager.yml\n",
    )?;
    site.install(
        "vip-manager.service.d/stop.conf",
        "vip-manager.service.d/stop.conf",
    )?;
    site.systemctl(&["daemon-reload"])?;
    site.systemctl(&["start", UNIT])?;
    site.wait_for_status(UNIT, &format!("leader of {KEY}"))?;
    // Try several times, because vip-manager may re-add the VIP while it exits. Without the
    // drop-in, it is stopped with SIGTERM and never removes the VIP.
    let mut stays = true;
    for _ in 0..20 {
        site.systemctl(&["start", VIP_MANAGER])?;
        site.wait_for_address(VIP, true)?;
        site.systemctl(&["stop", VIP_MANAGER])?;
        stays = site.has(VIP)?;
        if !stays {
            break;
        }
    }
    assert!(!stays, "it stays behind");

    // vip-manager must also remove the VIP when this host stops being the leader.
    site.systemctl(&["start", VIP_MANAGER])?;
    site.wait_for_address(VIP, true)?;
    site.systemctl(&["stop", UNIT])?;
    Ok(site.wait_for_address(VIP, false)?)
}
