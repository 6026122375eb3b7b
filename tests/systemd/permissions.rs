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

    // A backup that is made with a plain `cp` must still work when it is put back.
    run("cd /etc/vip-elector
         for file in api.yml local/api.yml; do cp $file $file.bak; mv $file.bak $file; done
         systemctl reload vip-elector@api")?;
    assert_eq!(readable()?, "");
    let key = "stat -c %a:%U:%G /etc/vip-elector/etcd/key.pem";
    hosts.shows("lb1", key, "640:root:vip-elector-etcd")?;

    // A file that is moved in keeps its group. The command that `doctor` prints must repair that.
    for file in ["vip.yml", "local/api.yml"] {
        run(&format!(
            "cd /etc/vip-elector; cp {file} /root/copy; mv /root/copy {file}"
        ))?;
        let output = doctor()?;
        let command = output.split('`').find(|part| part.contains("chgrp"));
        run(command.ok_or(&*output)?)?;
        run("systemctl reload vip-elector@vip vip-elector@api")?;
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

    // The backups stay private after `leave`, and do not keep the ID of the deleted group.
    run(
        "cd /etc/vip-elector; mkdir old; cp api.yml old; cp local/api.yml local/api.yml~
         vip-elector leave --force; test -e api.yml~",
    )?;
    assert_eq!(readable()?, "");
    assert_eq!(
        run("find /etc/vip-elector ! -group root -o -perm -2000")?,
        ""
    );
    Ok(())
}
