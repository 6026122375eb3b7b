//! Tests of `join --repair` on three machines. The VIP must not move for as long as etcd has a
//! quorum.

use libtest_mimic::Trial;
use vip_lab::observer::measure;
use vip_lab::parts::Part;

use crate::hosts::{Hosts, VIP};
use crate::setup::{HAPROXY, NAMES, is_refused, trial, until_ready, watch};
use crate::site::Outcome;

const REPAIR: &str = "vip-elector join --repair";

const DAMAGE: &str = "systemctl stop vip-elector-etcd
yes | dd of=$(ls /var/lib/vip-elector-etcd/member/wal/*.wal) bs=512 seek=1 count=2 conv=notrunc
systemctl start vip-elector-etcd || true";

/// Shell code that defines `ask CALL BODY`, which sends an API request to lb1's etcd member, and
/// `id NAME`, which prints a member's ID.
pub(crate) const TOOLS: &str = r#"cd /etc/vip-elector/etcd
ask() { curl -sS --noproxy '*' --cacert ca.pem --cert cert.pem --key key.pem https://192.168.227.11:8579/v3/$1 -d "$2"; }
id() { ask cluster/member/list {} | grep -oP '\d+(?=", ?"name":"'$1'")'; }
"#;

/// A `systemctl` wrapper that kills its caller at the point named by `KILL_AT`. For example,
/// `2 before stop` means just before the second `systemctl stop vip-elector-etcd`.
const KILLER: &str = r#"#!/bin/sh
reach() { echo "$1" >>/calls; [ "$(grep -cxF "$1" /calls) $1" != "$KILL_AT vip-elector-etcd" ] || { kill -9 $PPID; exit; }; }
reach "before $*"; /usr/bin/systemctl "$@" || exit; reach "after $*""#;

pub(crate) fn trials() -> Vec<Trial> {
    let page = ("setup.md", NAMES);
    vec![
        trial(
            "refused_or_interrupted_repair_does_no_harm",
            page,
            Part::Etcd34,
            HAPROXY,
            interrupted,
        ),
        trial(
            "repair_clears_etcd_alarms_and_concurrent_repairs_keep_quorum",
            page,
            // The test expects 3.4 to be refused, so pin the cluster to 3.5. The system's etcd may
            // itself be 3.4.
            Part::Etcd35,
            HAPROXY,
            at_once,
        ),
    ]
}

fn interrupted(hosts: &mut Hosts) -> Outcome {
    let addresses = watch(hosts)?;
    hosts.follow("Three machines")?;
    let id = || hosts.run("lb1", &format!("{TOOLS}id lb2"));
    let cluster = || {
        hosts.run(
            "lb1",
            &format!(r#"{TOOLS}ask cluster/member/list {{}} | grep -oP 'cluster_id":"\d+'"#),
        )
    };
    let (old_id, old_cluster) = (id()?, cluster()?);
    hosts.run(
        "lb2",
        "echo '  health-fall: 4' >>/etc/vip-elector/vip.yml; systemctl reload vip-elector@vip
        systemctl stop vip-elector-etcd",
    )?;
    hosts.shows("lb2", REPAIR, "...its data was kept READY: ...")?;
    hosts.run("lb2", DAMAGE)?;
    is_refused(hosts, "lb2", "lb2.join", &[REPAIR])?;
    assert_eq!(id()?, old_id);

    hosts.machines[1].write("/opt/killer", KILLER)?;
    hosts.run(
        "lb2",
        "rm lb2.join; install -D /opt/killer /usr/local/sbin/systemctl",
    )?;
    // Kill the repair after each of its stages: etcd stopped, member removed, data set aside,
    // member added, etcd started.
    for step in [
        "1 after stop",
        "2 before stop",
        "1 before enable",
        "1 before restart",
        "1 after restart",
    ] {
        hosts.shows(
            "lb2",
            &format!("rm -f /calls; KILL_AT='{step}' {REPAIR} || echo $?"),
            "...137",
        )?;
        let written = hosts.run("lb1", &format!(r#"{TOOLS}ask kv/put '{{"key":"eA=="}}'"#))?;
        assert!(written.contains("revision"), "{step}: {written}");
    }
    hosts.run("lb2", "rm /usr/local/sbin/systemctl")?;
    hosts.follow("Repair a machine")?;
    assert_ne!(id()?, old_id);
    assert_eq!(cluster()?, old_cluster);
    hosts.run("lb2", "grep health-fall /etc/vip-elector/vip.yml; ls /var/lib/vip-elector-etcd/set-aside-1/wal/*.wal")?;
    assert_eq!(measure::tenures(&addresses.events()?, VIP).len(), 1);

    // Damage two members. Repairs must be refused, because two empty members would form a quorum
    // and lose the data.
    for name in ["lb2", "arb"] {
        hosts.run(name, DAMAGE)?;
    }
    for output in repair_on(hosts, &NAMES)? {
        assert!(output.contains("etcd's data was kept, because"), "{output}");
    }
    hosts.run("lb1", "systemctl is-active vip-elector-etcd")?;
    hosts.everywhere("ls /var/lib/vip-elector-etcd/member/wal; vip-elector leave --force; test ! -e /var/lib/vip-elector-etcd")
}

fn at_once(hosts: &mut Hosts) -> Outcome {
    let addresses = watch(hosts)?;
    hosts.follow("Three machines")?;
    hosts.run("lb2", DAMAGE)?;
    hosts.run("lb2", "printf '#!/bin/sh\\necho etcd Version: 3.4.23' | install -D /dev/stdin /usr/local/sbin/etcd")?;
    is_refused(
        hosts,
        "lb2",
        "--repair",
        &["3.4.23", "too old for the other members"],
    )?;
    hosts.run("lb2", &format!("rm /usr/local/sbin/etcd; {TOOLS}id lb2"))?;

    let output = repair_on(hosts, &["lb1", "lb2", "lb2"])?.concat();
    for words in ["its data was kept", "another join", "set-aside-1"] {
        assert_eq!(output.matches(words).count(), 1, "{output}");
    }
    until_ready(hosts)?;

    // Delete the WAL of two running members. Both still count towards the quorum, but neither could
    // restart.
    let both = ["lb2", "arb"];
    for name in both {
        hosts.run(name, "rm /var/lib/vip-elector-etcd/member/wal/*.wal")?;
    }
    is_refused(hosts, "lb2", "lb2.join", &[REPAIR])?;
    let output = repair_on(hosts, &both)?.concat();
    assert_eq!(
        output.matches("etcd's data was kept, because").count(),
        1,
        "{output}"
    );
    for name in both {
        hosts.shows(name, REPAIR, "...READY: ...")?;
    }
    hosts.shows(
        "lb2",
        "ls /var/lib/vip-elector-etcd",
        "member set-aside-1 set-aside-2",
    )?;
    assert_eq!(measure::tenures(&addresses.events()?, VIP).len(), 1);

    let raise = |alarm: &str| {
        hosts.run("lb1", &format!(r#"{TOOLS}ask maintenance/alarm '{{"action":"ACTIVATE","alarm":"{alarm}","memberID":"'$(id arb)'"}}'"#))
    };
    raise("NOSPACE")?;
    hosts.shows(
        "lb1",
        REPAIR,
        "...compacting it etcd accepts writes again...its data was kept READY: ...",
    )?;
    raise("CORRUPT")?;
    is_refused(hosts, "lb1", "--repair", &["damaged data on arb"])?;
    hosts.shows("arb", REPAIR, "...removed the old member arb...READY: ...")
}

/// Runs `join --repair` on all of `names` concurrently, and returns the output of each.
fn repair_on(hosts: &Hosts, names: &[&str]) -> Result<Vec<String>, Box<dyn std::error::Error>> {
    for (number, name) in names.iter().enumerate() {
        hosts.run(
            name,
            &format!("exec >/said-{number} 2>&1; flock 1; {REPAIR} &"),
        )?;
    }
    let output = |(number, name): (usize, &&str)| {
        hosts.run(
            name,
            &format!("flock -w 120 /said-{number} cat /said-{number}"),
        )
    };
    names.iter().enumerate().map(output).collect()
}
