//! Tests that only root and the daemon can read the VIPs' files on a site of `init`.

use libtest_mimic::Trial;
use vip_lab::parts::Part;

use crate::hosts::Hosts;
use crate::setup::{HAPROXY, trial};
use crate::site::Outcome;

const AS_NOBODY: &str = "setpriv --reuid 65534 --regid 65534 --clear-groups";

pub(crate) fn trials() -> Vec<Trial> {
    vec![trial(
        "password_in_health_command_is_readable_only_by_root_and_daemon",
        ("setup.md", ["lb1"]),
        Part::Etcd,
        HAPROXY,
        stays_private,
    )]
}

fn stays_private(hosts: &mut Hosts) -> Outcome {
    let run = |script: &str| hosts.run("lb1", script);
    let readable = || run(&format!("{AS_NOBODY} grep -rsl hunter2 /etc || true"));
    let doctor = || run("vip-elector doctor 2>&1 || true");
    hosts.run(
        "client",
        "vip-elector init --ip 192.168.227.200/24 --host lb1=192.168.227.11 \
           --health-command 'PASSWORD=hunter2 true'
         sed 's/227.200/227.201/; s|vip/vip|vip/api|; s/8547/8549/' addresses/vip.yml >api.yml
         scp lb1.join addresses/vip.yml api.yml lb1:",
    )?;
    hosts.shows("client", "stat -c %a addresses", "700")?;

    // `join` writes vip.yml itself, and finds the other files already in place.
    run("install -m 644 api.yml /etc/vip-elector/
         install -m 644 api.yml /etc/vip-elector/api.yml~
         echo 'vip-elector: {on-leader: true hunter2}' | install -D -m 644 /dev/stdin /etc/vip-elector/local/api.yml
         vip-elector join lb1.join
         systemctl reload vip-elector@vip vip-elector@api")?;
    assert_eq!(readable()?, "");
    assert!(!doctor()?.contains("every local user"));
    for command in ["status", "leave"] {
        let output = run(&format!("! {AS_NOBODY} vip-elector {command} 2>&1"))?;
        assert!(output.contains("sudo"), "{output}");
    }

    let install = hosts.blocks("Change a setting")?.remove(1);
    run(install.trim_start_matches("sh"))?;
    run("systemctl restart vip-elector@vip")?;
    assert_eq!(readable()?, "");

    // A world-readable file, as 0.9 installed it, still works. `doctor` reports the file, and the
    // next `join` protects it.
    run("install -m 644 vip.yml /etc/vip-elector/; systemctl reload vip-elector@vip")?;
    let output = doctor()?;
    assert!(output.contains("every local user can read"), "{output}");
    run("vip-elector join lb1.join")?;
    assert_eq!(readable()?, "");
    Ok(())
}
