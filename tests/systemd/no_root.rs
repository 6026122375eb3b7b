//! Tests that `vip-elector follow` works fully inside its unit, both as root and with the drop-in
//! `no-root.conf`.

use libtest_mimic::Trial;

use crate::site::{KEY, Outcome, Site, VIP, trial};

const TEMPLATE: &str = "vip-elector-follow@.service";
const UNIT: &str = "vip-elector-follow@pg.service";

/// A script that makes the config files readable only by an unrelated user, and simulates a second
/// Patroni member that still has the VIP.
const PREPARE: &str = r#"cd /etc/vip-elector/follow
echo 0123456789abcdef0123456789abcdef >secret
chown -R 4711 . && chmod -R go= .
systemd-run --unit=host2 --service-type=exec -p PrivateNetwork=yes sleep 600
host2=$(systemctl show -P MainPID host2)
ip link set vip1 netns $host2
nsenter -n -t $host2 sh -ec 'ip link set vip1 up; for n in 2 200; do ip address add 10.77.0.$n/24 dev vip1; done'
for n in 1 2; do consul kv put service/demo/members/host$n "{\"api_url\": \"http://10.77.0.$n:8008/patroni\"}"; done
consul kv put service/demo/leader host1"#;

pub(crate) fn trials() -> Vec<Trial> {
    vec![
        trial("follower_works_in_its_unit_as_root", works),
        trial("follower_works_in_its_unit_without_root", |site| {
            site.install(
                "vip-elector.service.d/no-root.conf",
                &format!("{TEMPLATE}.d/no-root.conf"),
            )?;
            works(site)?;
            assert!(
                site.process_field(UNIT, "Uid")?
                    .split('\t')
                    .all(|uid| uid != "0")
            );
            assert_eq!(site.process_field(UNIT, "CapPrm")?, "0000000000003000");
            site.wait_for_entry(UNIT, "Permission denied", 1)?;
            // Removing the drop-in must restore the service to running as root.
            site.run(&["rm", "-r", &format!("/etc/systemd/system/{TEMPLATE}.d")])?;
            site.systemctl(&["daemon-reload"])?;
            site.systemctl(&["restart", UNIT])?;
            site.systemctl(&["reload", UNIT])
        }),
    ]
}

fn works(site: &Site) -> Outcome {
    let sh = |script: &str| site.run(&["sh", "-ec", script]);
    let options = "vip-elector:\n  peer-secret-file: /etc/vip-elector/follow/secret\n  on-leader: ls /etc/vip-elector/follow\n";
    site.group("/etc/vip-elector/follow/pg.yml", KEY, VIP, options)?;
    sh(PREPARE)?;
    site.install(TEMPLATE, TEMPLATE)?;
    site.systemctl(&["daemon-reload"])?;
    site.systemctl(&["start", UNIT])?;

    site.wait_for_entry(UNIT, "another machine still responds", 1)?;
    sh("nsenter -n -t $(systemctl show -P MainPID host2) ip address del 10.77.0.200/24 dev vip1")?;
    site.wait_for_address(VIP, true)?;
    let journal = sh(&format!("journalctl --unit={UNIT}"))?;
    assert!(
        !journal.contains("fence is unavailable") && !journal.contains("not permitted"),
        "{journal}"
    );
    sh("nft list tables | grep vip-elector")?;

    site.systemctl(&["reload", UNIT])?;
    // Ignore the exit status: both commands report a problem because no Patroni is running.
    for (command, wanted) in [("status", "has the VIP"), ("doctor --verbose", "host1")] {
        let output = sh(&format!("vip-elector {command} 2>&1 || true"))?;
        assert!(
            output.contains(wanted) && !output.contains("denied") && !output.contains("not read"),
            "{output}"
        );
    }
    site.write(
        "/opt/renew",
        include_str!("../../systemd/vip-elector-renew"),
    )?;
    sh("sh /opt/renew")?;
    Ok(site.wait_for_address(VIP, true)?)
}
