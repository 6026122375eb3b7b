//! Runs docs/setup.md on three machines that have only the package, the etcd binary and HAProxy.

use std::error::Error;
use std::fs;
use std::path::Path;
use std::process::{Command, ExitCode};
use std::time::{Duration, Instant};

use libtest_mimic::{Failed, Trial};
use vip_lab::observer::{Addresses, measure};
use vip_lab::parts::Part;

use crate::DAEMON;
use crate::hosts::{Hosts, VIP};
use crate::site::Outcome;

pub(crate) const NAMES: [&str; 3] = ["lb1", "lb2", "arb"];
pub(crate) const HAPROXY: &str = "/usr/sbin/haproxy";

const INSTALL: &str =
    "mkdir -p /var/lib/dpkg/{info,updates,triggers} /etc/haproxy /var/lib/haproxy/dev
touch /var/lib/dpkg/status
dpkg --force-depends --install /srv/packages/*.deb
printf 'defaults\\n timeout client 5s\\nfrontend web\\n bind :8080\\n' >/etc/haproxy/haproxy.cfg
systemctl enable --now haproxy";

/// A script that prints the checksums of all files that `join` may change.
pub(crate) const STATE: &str = "find /etc/vip-elector /etc/systemd /etc/sysusers.d /var/lib/vip* /etc/passwd /etc/group ! -type d -exec md5sum {} + 2>/dev/null | sort";

const LOSE_DATA: &str = "systemctl stop vip-elector-etcd; rm -r /var/lib/vip-elector-etcd";

pub(crate) fn trials() -> Vec<Trial> {
    let page = ("setup.md", NAMES);
    vec![
        trial(
            "documented_setup_maintenance_and_removal_work_on_fresh_machines",
            page,
            Part::Etcd,
            HAPROXY,
            whole_life,
        ),
        trial(
            "concurrent_joins_never_form_second_etcd_cluster",
            page,
            Part::Etcd34,
            HAPROXY,
            one_cluster,
        ),
        trial(
            "refused_join_leaves_machines_unchanged",
            page,
            Part::Etcd,
            HAPROXY,
            refusals,
        ),
    ]
}

pub(crate) fn trial<const N: usize>(
    name: &str,
    site: (&'static str, [&'static str; N]),
    etcd: Part,
    needs: &str,
    test: fn(&mut Hosts) -> Outcome,
) -> Trial {
    let is_there = [HAPROXY, needs]
        .iter()
        .all(|program| Path::new(program).exists());
    Trial::test(name, move || run(site, etcd, test))
        .with_kind(format!("needs {needs}"))
        .with_ignored_flag(!is_there)
}

/// Boots machines with the package installed, and runs `test` on them with the [split-brain
/// check](Hosts::run_checked).
pub(crate) fn run<const N: usize>(
    (page, names): (&'static str, [&'static str; N]),
    etcd: Part,
    test: fn(&mut Hosts) -> Outcome,
) -> Result<(), Failed> {
    assert!(
        Command::new("strip")
            .args(["-o", "/run/stripped", DAEMON])
            .status()?
            .success()
    );
    let pack = "pack deb --daemon /run/stripped --compression 0 --out /run/packages";
    assert_eq!(
        vip_pack::command::main(pack.split(' ').map(Into::into)),
        ExitCode::SUCCESS
    );
    let mut hosts = Hosts::bare(page, &names, &[(&etcd.path()?, "etcd")])?;
    for name in names {
        install(&hosts, name)?;
    }
    hosts.run_checked(test)
}

pub(crate) fn install(hosts: &Hosts, name: &str) -> Outcome {
    crate::hosts::copy("/run/packages".as_ref(), &hosts.machine(name)?.path("/srv"))?;
    hosts.run(name, INSTALL).map(drop)
}

pub(crate) fn init(hosts: &Hosts) -> Outcome {
    hosts
        .run(
            "client",
            hosts.blocks("Three machines")?[0].trim_start_matches("sh"),
        )
        .map(drop)
}

pub(crate) fn until_ready(hosts: &Hosts) -> Outcome {
    NAMES.iter().try_for_each(|name| {
        hosts.shows(
            name,
            "vip-elector status --check",
            "READY: ...within 3.3 s...",
        )
    })
}

pub(crate) fn lead(hosts: &Hosts, name: &str) -> Outcome {
    // Ignore a failure of the switchover, because the host may already be the leader.
    let command =
        format!("vip-elector switchover {name} --daemon=vip/vip || true; ip -brief address");
    hosts.shows(name, &command, "...192.168.227.200/32...")?;
    until_ready(hosts)
}

pub(crate) fn watch(hosts: &Hosts) -> Result<Addresses, Box<dyn Error>> {
    Ok(Addresses::watch(&Vec::from_iter(
        hosts
            .machines
            .iter()
            .map(|machine| machine.network().clone()),
    ))?)
}

fn whole_life(hosts: &mut Hosts) -> Outcome {
    // Start an unrelated etcd on the default ports, which the private etcd must not disturb.
    hosts.run(
        "lb2",
        "systemd-run --unit=theirs etcd --data-dir=/var/lib/theirs",
    )?;
    let (before, addresses, since) = (hosts.run("lb2", STATE)?, watch(hosts)?, Instant::now());
    hosts.follow("Three machines")?;
    lead(hosts, "lb1")?;
    hosts.follow("Try a failover")?;
    let tenures = measure::tenures(&addresses.events()?, VIP);
    assert!(tenures.len() >= 2);
    assert_eq!(
        measure::overlap(&tenures, &[], since..Instant::now()),
        Duration::ZERO
    );
    hosts.run("lb2", "systemctl is-active theirs; vip-elector doctor")?;
    for port in [8579, 8580] {
        let ask = format!(
            "cd /etc/vip-elector/etcd; curl -sS --http1.1 --noproxy '*' --cacert ca.pem https://192.168.227.11:{port}/version"
        );
        hosts.run("lb2", &format!("{ask} --cert cert.pem --key key.pem"))?;
        assert!(hosts.run("lb2", &ask).is_err());
    }
    hosts.shows(
        "lb2",
        "stat -c %a /etc/vip-elector/etcd/key.pem /var/lib/vip-elector-etcd",
        "640 700",
    )?;

    // The leader dies, and its machine is reinstalled.
    lead(hosts, "lb1")?;
    hosts.machines[0].power_off();
    hosts.shows("lb2", "ip -brief address", "...192.168.227.200...")?;
    hosts.machines[0].reinstall()?;
    install(hosts, "lb1")?;
    hosts.follow("Replace a machine")?;

    let served = "cd /etc/vip-elector/etcd; openssl s_client -connect 192.168.227.12:8580 -cert cert.pem -key key.pem 2>/dev/null | openssl x509";
    let processes = "systemctl show -p MainPID vip-elector-etcd vip-elector@vip";
    let old = (hosts.run("lb2", served)?, hosts.run("lb2", processes)?);
    hosts.run("lb2", "echo '  health-fall: 4' >>/etc/vip-elector/vip.yml")?;
    hosts.follow("Renew the certificates")?;
    assert_ne!(hosts.run("lb2", served)?, old.0);
    hosts.follow("A group with other privileges")?;
    assert_eq!(hosts.run("lb2", processes)?, old.1);
    hosts.run("lb2", "grep health-fall /etc/vip-elector/vip.yml")?;

    // All machines lose power, and the leader boots last.
    lead(hosts, "lb2")?;
    hosts
        .machines
        .iter_mut()
        .for_each(|machine| machine.power_off());
    hosts.machines[0].power_on()?;
    hosts.machines[2].power_on()?;
    hosts.shows("lb1", "ip -brief address", "...192.168.227.200...")?;
    hosts.machines[1].power_on()?;
    until_ready(hosts)?;

    // Test join files with and without the second group, `api`.
    hosts.run("client", "vip-elector init --update ca --output second --name api --ip 192.168.227.201/24; scp second/arb.join arb:")?;
    hosts.run("lb1", "vip-elector join lb1.join")?;
    hosts.run("client", "scp renewed/lb1.join lb1:")?;
    hosts.run(
        "lb1",
        "systemctl disable --now vip-elector@api; rm /etc/vip-elector/api.yml",
    )?;
    hosts.shows(
        "lb1",
        "vip-elector join lb1.join",
        "...other machines also run the group \"api\"...",
    )?;
    taken_out(hosts)?;

    assert!(hosts.run("lb2", "vip-elector leave").is_err());
    hosts.run("lb2", "systemctl is-active vip-elector-etcd")?;
    hosts.follow("Remove everything")?;
    assert_eq!(hosts.run("lb2", STATE)?, before);
    hosts.everywhere("! ls -l /run/ /run/private | grep vip-elector | grep -v is-active.sock")?;
    hosts.everywhere("! pgrep -x 'etcd|vip-elector' && ! ip address | grep 192.168.227.20")
}

/// Checks that `join` does not restart a group that the administrator has disabled, masked or
/// deleted, and that the command it advises restores the group. lb1 starts with `api` already
/// disabled.
fn taken_out(hosts: &Hosts) -> Outcome {
    hosts.run("client", "scp second/lb1.join lb1:")?;
    let forget = "rm /etc/vip-elector/etcd/started";
    for (host, name, change) in [
        ("lb1", "api", "true".to_owned()),
        ("lb1", "api", "rm /etc/vip-elector/api.yml".to_owned()),
        (
            "lb1",
            "vip",
            "systemctl mask --now vip-elector@vip".to_owned(),
        ),
        (
            "lb1",
            "vip",
            "systemctl disable --now vip-elector@vip".to_owned(),
        ),
        // Simulate a machine set up by version 0.5: without the `started` file and the journal,
        // only etcd shows which groups have run here.
        (
            "arb",
            "api",
            format!(
                "{forget}; systemctl disable --now vip-elector@api; rm /etc/vip-elector/api.yml; ln -s /bin/true /usr/local/sbin/journalctl"
            ),
        ),
    ] {
        let (unit, join) = (
            format!("vip-elector@{name}"),
            format!("vip-elector join {host}.join"),
        );
        let state =
            format!("systemctl show -p MainPID -p UnitFileState {unit}; ls /etc/vip-elector");
        hosts.run(host, &change)?;
        let before = hosts.run(host, &state)?;
        let output = hosts.run(host, &join)?;
        assert_eq!(hosts.run(host, &state)?, before, "{change}: {output}");
        assert!(
            output.contains(&format!("does not start the group {name}")),
            "{output}"
        );
        hosts.run(host, output.split('`').nth(1).ok_or("no advice")?)?;
        if output.contains("rerun this command") {
            hosts.run(host, &join)?;
        }
        hosts.run(host, &format!("systemctl is-enabled {unit}; systemctl is-active {unit}; ls /etc/vip-elector/{name}.yml"))?;
    }
    hosts.run("arb", "rm /usr/local/sbin/journalctl").map(drop)
}

/// Checks that `vip-elector join <file>` on `host` fails, prints all of `words`, and changes no
/// file.
pub(crate) fn is_refused(hosts: &Hosts, host: &str, file: &str, words: &[&str]) -> Outcome {
    let state = format!("{STATE} | grep -v member/");
    let before = hosts.run(host, &state)?;
    let output = hosts.run(host, &format!("! vip-elector join {file}"))?;
    assert!(words.iter().all(|word| output.contains(word)), "{output}");
    assert_eq!(hosts.run(host, &state)?, before);
    Ok(())
}

fn one_cluster(hosts: &mut Hosts) -> Outcome {
    init(hosts)?;
    hosts.everywhere(
        "(umask 077; vip-elector join $(hostname).join; echo ended with $?) >/join.log 2>&1 &",
    )?;
    until_ready(hosts)?;
    for name in NAMES {
        hosts.shows(name, "cat /join.log", "...ended with 0")?;
    }

    // A machine that has joined before must not bootstrap a new etcd cluster, even with its
    // original join file and while no other member is reachable.
    hosts.everywhere("systemctl stop vip-elector-etcd")?;
    hosts.run("lb2", LOSE_DATA)?;
    is_refused(
        hosts,
        "lb2",
        "lb2.join",
        &["not creating a new etcd cluster"],
    )?;
    hosts.everywhere("systemctl start vip-elector-etcd || true")?;
    hosts.shows(
        "lb2",
        "vip-elector join lb2.join",
        "...removed the old member lb2...",
    )?;
    until_ready(hosts)?;

    // The witness loses its etcd data, and gets a new IP address.
    hosts.run(
        "arb",
        &format!("{LOSE_DATA}; systemctl start vip-elector-etcd || true"),
    )?;
    hosts.shows(
        "arb",
        "journalctl -t vip-elector-etcd; ls /var/lib/vip-elector-etcd | wc -l",
        "...this member has no data... 0",
    )?;
    hosts.run("arb", "vip-elector leave --force; ip address del 192.168.227.13/24 dev eth0; ip address add 192.168.227.14/24 dev eth0")?;
    hosts.run("client", "vip-elector init --update ca --witness arb=192.168.227.14 --output new; cd new; for machine in lb1 lb2 arb; do scp $machine.join $machine:; done")?;
    for name in NAMES.iter().rev() {
        hosts.run(
            name,
            "vip-elector join $(hostname).join; grep 'endpoints.*227.14' /etc/vip-elector/etcd/machine.yml",
        )?;
    }
    until_ready(hosts)?;

    // Two machines lose their etcd data. `join` must refuse, because two empty members would form a
    // quorum.
    hosts.run("lb1", LOSE_DATA)?;
    hosts.run("lb2", LOSE_DATA)?;
    is_refused(hosts, "lb1", "lb1.join", &["no quorum"])?;
    hosts.run("arb", "ip link set eth0 down")?;
    is_refused(
        hosts,
        "lb1",
        "lb1.join",
        &["waiting for lb2, arb", "--first-time"],
    )
}

fn refusals(hosts: &mut Hosts) -> Outcome {
    init(hosts)?;
    hosts.run("client", "scp lb2.join lb1:; vip-elector init --ip 192.168.227.201/24 --host one=192.168.227.12 --output one; scp one/one.join lb2:")?;
    is_refused(hosts, "lb1", "lb2.join", &["use lb1.join here"])?;
    hosts.run("lb1", "sed s/haproxy/haproxi/ lb1.join >typo.join")?;
    is_refused(
        hosts,
        "lb1",
        "typo.join",
        &["the unit haproxi", "for the health check does not exist"],
    )?;
    let _taken = hosts.machines[0]
        .network()
        .enter(|| std::net::TcpListener::bind("0.0.0.0:8580"))??;
    hosts.run("lb1", "mount -t tmpfs -o size=50m tmpfs /var/lib")?;
    hosts.run("lb1", "printf '#!/bin/sh\\necho etcd Version: 3.3.25' | install -D /dev/stdin /usr/local/sbin/etcd")?;
    fs::write(
        hosts.machines[0].path("/etc/vip-elector/vip.yml"),
        "trigger-key: theirs\n",
    )?;
    is_refused(
        hosts,
        "lb1",
        "lb1.join --interface eth7",
        &[
            "no interface eth7",
            "port 8580",
            "3.3.25",
            "another store",
            "too full",
        ],
    )?;

    // Set up a single-machine site, killing `join` once at each `systemctl` call that would change
    // something. Rerunning it must eventually succeed.
    let killer = "#!/bin/sh
case $1 in is-*|cat|show) ;; *) grep -qxF \"$*\" /calls || { echo \"$*\" >>/calls; kill -9 $PPID; exit; } ;; esac
exec /usr/bin/systemctl \"$@\"";
    hosts.machines[1].write("/opt/killer", killer)?;
    let output = hosts.run(
        "lb2",
        "touch /calls; install -D /opt/killer /usr/local/sbin/systemctl
         for _ in $(seq 10); do vip-elector join one.join && break; done
         rm /usr/local/sbin/systemctl; test $(wc -l </calls) -ge 5",
    )?;
    assert!(output.contains("AT RISK"), "{output}");
    hosts.shows("lb2", "ip -brief address", "...192.168.227.201...")?;
    is_refused(
        hosts,
        "lb2",
        "lb2.join",
        &["already joined with a different site", "never deletes"],
    )
}
