//! Keeps the addresses of a running site with the playbook, from a folder without `ca`.

use std::error::Error;
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use vip_lab::observer::Addresses;
use vip_lab::observer::measure::{self, Span};

use super::{PLAY, make_fresh, prepare, workstation};
use crate::hosts::Hosts;
use crate::setup::{NAMES, install, watch};
use crate::site::Outcome;
use crate::upgrade::{self, OLD_DEB, RELEASED};

const INSTALL: &str = "dpkg --install";
const FILES: &str = "cd /etc/vip-elector; tail *.yml -n +1";

/// Copies the shared files that [`INIT`] wrote into the playbook's folder.
const KEEP_FILES: &str = "cp /run/safe/{one/,}addresses/*.yml addresses";

/// Makes a site with `vip` and `api`, and puts its `ca` away.
const INIT: &str = "mkdir /run/safe addresses
printf '[vip_elector]\\nlb1\\nlb2\\narb\\n' >inventory
cp /run/unpacked/usr/share/doc/vip-elector/examples/ansible/site.yml .
cd /run/safe
vip-elector init --ip 192.168.227.200/24 --health-unit haproxy --output one \\
  --host lb1=192.168.227.11 --host lb2=192.168.227.12 --witness arb=192.168.227.13
vip-elector init --update one/ca --name api --ip 192.168.227.201/24 --health-unit haproxy
for machine in lb1 lb2 arb; do scp $machine.join $machine:; done";

pub(super) fn new_site(hosts: &mut Hosts) -> Outcome {
    set_up_new(hosts)?;
    life(hosts)
}

pub(super) fn released_site(hosts: &mut Hosts) -> Outcome {
    set_up_release(hosts, RELEASED)?;
    upgrade::rolling(hosts)?;
    hosts.run("client", KEEP_FILES)?;
    life(hosts)
}

/// Needs a release before 0.7, whose `init` wrote a different file for each machine.
pub(super) fn old_release_site(hosts: &mut Hosts) -> Outcome {
    set_up_release(hosts, OLD_DEB)?;
    let pids = upgrade::daemon_pids(hosts)?;
    // apt installs the package in the first run, and has nothing to do in the second.
    for _ in 0..2 {
        let output = workstation(hosts, &format!("! {PLAY}"))?;
        assert!(
            output.contains("upgrade all hosts to 0.8 first"),
            "{output}"
        );
        assert!(!output.contains("TASK [Join]"), "{output}");
        assert_eq!(upgrade::daemon_pids(hosts)?, pids);
    }
    upgrade::offline(hosts)?;

    let (addresses, before) = (watch(hosts)?, hosts.run("lb1", FILES)?);
    play(hosts, "rmdir addresses", "")?;
    assert_eq!(hosts.run("lb1", FILES)?, before);

    hosts.page = "../CHANGELOG.md";
    hosts.follow("0.7.0")?;
    let copy =
        "mkdir addresses; /run/ssh lb1 'cd /etc/vip-elector; tar -c *.yml' | tar -xC addresses";
    play(hosts, copy, "")?;
    for last in [200, 201] {
        assert!(is_steady(&addresses, last)?);
    }

    // `life` edits these two settings, which `init` only writes from 0.6 on.
    let add_times = "for file in addresses/*.yml; do
        grep -q '^  lock-delay:' $file || printf '  %s\\n' 'lock-delay: 2s' 'peer-interval: 150ms' >>$file
    done";
    play(hosts, add_times, "")?;
    life(hosts)
}

/// lb1 comes first in the inventory, and leads.
pub(super) fn mistakes(hosts: &mut Hosts) -> Outcome {
    set_up_new(hosts)?;
    lead(hosts, "lb1", "vip", 200)?;
    let (addresses, before) = (watch(hosts)?, hosts.run("lb1", FILES)?);
    let fails = |edit: &str, why: &str| -> Outcome {
        let said = workstation(hosts, &format!("{edit}\n! {PLAY} --start-at-task Join"))?;
        // The reason is not buried under the script that has found it.
        assert!(said.contains(why) && !said.contains("set -eu"), "{said}");
        Ok(())
    };

    fails(
        "for name in one two; do sed 's/227.201/227.208/; s|vip/api|vip/one|; s/8549/8555/' addresses/api.yml >addresses/$name.yml; done",
        "is the key of ./two.yml too",
    )?;
    hosts.run("client", "rm addresses/{one,two}.yml")?;

    // Only lb1 can find this mistake, and lb2 would be the first to get the other file.
    fails(
        "echo '  health-port: 9' >>addresses/vip.yml
        mkdir -p addresses/local/lb1; echo 'vip-elector: {priorty: 1}' >addresses/local/lb1/vip.yml",
        "priorty",
    )?;
    assert_eq!(hosts.run("lb2", FILES)?, before);
    fails("rm -r addresses/local", "the new health check fails")?;
    assert_eq!(hosts.run("arb", FILES)?, before);
    fails("", "no other host could take over")?;
    assert_eq!(hosts.run("lb1", FILES)?, before);

    // An upgrade is refused for a file that the playbook is not told to mend.
    hosts.run(
        "arb",
        &format!("echo '  typo: 1' >>/etc/vip-elector/api.yml; {INSTALL} /srv/packages/*.deb"),
    )?;
    fails(
        "mv addresses kept",
        "vip-elector@api.service goes on with the old version",
    )?;

    // A run has ended between its copy and its reload on lb1.
    let reloads = "journalctl -u vip-elector@vip | grep -c 'was reloaded' || true";
    let count: u32 = hosts.run("lb1", reloads)?.trim().parse()?;
    let copy = "mv kept addresses; sed -i 's/health-port: 9/health-port: 8080/' addresses/vip.yml
        /run/ssh lb1 'cat >/etc/vip-elector/vip.yml' <addresses/vip.yml";
    play(hosts, copy, "--start-at-task Join")?;
    hosts.shows("lb1", reloads, &(count + 1).to_string())?;
    hosts.shows(
        "arb",
        "readlink /proc/$(systemctl show --value -p MainPID vip-elector@api)/exe",
        "/usr/bin/vip-elector",
    )?;
    are_equal(hosts)?;

    // The folder lacks a file, and another has an IP that is marked as removed.
    hosts.run(
        "lb1",
        "vip-elector retire --ip 192.168.227.209 --daemon vip/vip",
    )?;
    let said = workstation(
        hosts,
        &format!(
            "rm addresses/api.yml; sed -i s/227.200/227.209/ addresses/vip.yml; ! {PLAY} --start-at-task Join"
        ),
    )?;
    for words in [
        "api.yml is not in your folder",
        "has removed 192.168.227.209",
    ] {
        assert!(said.contains(words), "{said}");
    }
    for last in [200, 201] {
        assert!(is_steady(&addresses, last)?);
    }
    Ok(())
}

fn life(hosts: &mut Hosts) -> Outcome {
    // lb1 comes first in the inventory, so the address would move twice if that were the order.
    lead(hosts, "lb1", "vip", 200)?;
    lead(hosts, "lb2", "api", 201)?;
    let (addresses, api) = (watch(hosts)?, traces(hosts, "api")?);
    play(
        hosts,
        "cd addresses; sed 's/227.201/227.202/; s|vip/api|vip/web|; s/8549/8551/' api.yml >web.yml
        sed -i 's/lock-delay: 2s/lock-delay: 1500ms/' vip.yml; echo '  health-command: test ! -e /run/sick' >>vip.yml
        mkdir -p local/lb2; echo 'vip-elector: {priority: 7}' >local/lb2/web.yml; cd ..",
        "",
    )?;
    assert_eq!(holders(&addresses, 200)?, ["lb1", "lb2"]);
    assert!(is_steady(&addresses, 201)? && is_steady(&addresses, 202)?);
    assert_eq!(traces(hosts, "api")?, api);

    // The two leaders differ, and a reload cannot apply the interval.
    lead(hosts, "lb1", "vip", 200)?;
    lead(hosts, "lb1", "api", 201)?;
    lead(hosts, "lb2", "web", 202)?;
    hosts.run("lb1", "cp /etc/vip-elector/api.yml /root")?;
    let (addresses, vip) = (watch(hosts)?, traces(hosts, "vip")?);
    play(
        hosts,
        "rm addresses/api.yml; sed -i 's/227.202/227.203/; s/150ms/100ms/' addresses/web.yml
        mkdir group_vars; printf 'remove_addresses: [api]\\nretire_ips: [192.168.227.202]\\n' >group_vars/vip_elector.yml",
        "",
    )?;
    assert_eq!(holders(&addresses, 201)?, ["lb1"]);
    assert_eq!(holders(&addresses, 202)?, ["lb2"]);
    assert_eq!(holders(&addresses, 203)?, ["lb1"]);
    // A new IP waits for 8 s, which the standby has done beforehand.
    let ended = tenures(&addresses, 202)?[0].until.ok_or("202 is up")?;
    assert!(tenures(&addresses, 203)?[0].from < ended + Duration::from_secs(5));
    for flags in ["201 --config /root/api.yml", "202"] {
        let said = hosts.run(
            "lb1",
            &format!("vip-elector retire --ip 192.168.227.{flags}"),
        )?;
        assert!(said.contains("is removed already"), "{said}");
    }

    let web = traces(hosts, "web")?;
    // No group knows that IP any more.
    let said = play(
        hosts,
        "sed -i 's/202]/202, 192.168.227.201]/' group_vars/vip_elector.yml",
        "",
    )?;
    assert!(
        said.contains("no group here has had 192.168.227.201"),
        "{said}"
    );
    assert_eq!(said.matches(" changed=0 ").count(), 3, "{said}");
    assert_eq!([traces(hosts, "vip")?, traces(hosts, "web")?], [vip, web]);

    // This `ca` still has api, and knows nothing of web or the check.
    hosts.machines[1].reinstall()?;
    install(hosts, "lb2")?;
    make_fresh(hosts, "lb2")?;
    let update = "rm -r group_vars; vip-elector init --update /run/safe/ca --output /run/safe/new";
    play(hosts, update, "--extra-vars join_folder=/run/safe/new")?;
    are_equal(hosts)?;
    hosts.everywhere("! systemctl is-enabled vip-elector@api")?;
    assert!(is_steady(&addresses, 200)? && is_steady(&addresses, 203)?);
    let api = tenures(&addresses, 201)?;
    assert!(matches!(api[..], [Span { until: Some(_), .. }]), "{api:?}");
    hosts.shows(
        "lb2",
        "touch /run/sick; vip-elector status --daemon=vip/vip --json",
        r#"..."lock-delay-ms": 1500...lb2 cannot lead: health-command exited with status 1..."#,
    )?;
    hosts.shows(
        "lb1",
        "vip-elector status --daemon=vip/web --json",
        r#"..."priority": 7..."#,
    )
}

fn set_up_new(hosts: &Hosts) -> Outcome {
    prepare(hosts)?;
    set_up(hosts, "/srv/packages/*.deb", "")?;
    hosts.run("client", KEEP_FILES).map(drop)
}

/// Sets the site up with the package and the `init` of the deb that `variable` names.
fn set_up_release(hosts: &Hosts, variable: &str) -> Outcome {
    prepare(hosts)?;
    upgrade::copy_release(hosts, variable)?;
    set_up(hosts, "/srv/released.deb", upgrade::USE_RELEASED_INIT)
}

/// `prelude` may choose another `init`.
fn set_up(hosts: &Hosts, package: &str, prelude: &str) -> Outcome {
    hosts.run("client", &format!("{prelude}\n{INIT}"))?;
    hosts.everywhere(&format!("{INSTALL} {package}"))?;
    hosts.everywhere("vip-elector join $(hostname).join --first-time")?;
    is_ready(hosts)
}

/// Edits the folder, and runs the playbook. Its last word must be `READY` on each machine.
fn play(hosts: &Hosts, edit: &str, flags: &str) -> Result<String, Box<dyn Error>> {
    let said = workstation(hosts, &format!("{edit}\ntest ! -e ca; {PLAY} {flags}"))?;
    let verdicts = said.matches(r#""verdict.stdout": "READY"#);
    assert_eq!(verdicts.count(), 3, "{said}");
    Ok(said)
}

fn is_ready(hosts: &Hosts) -> Outcome {
    let ask = |name: &&str| hosts.shows(name, "vip-elector status --check", "READY...");
    NAMES.iter().try_for_each(ask)
}

fn lead(hosts: &Hosts, host: &str, name: &str, last: u8) -> Outcome {
    // It may lead already.
    let command =
        format!("vip-elector switchover {host} --daemon=vip/{name} || true; ip -brief address");
    hosts.shows(host, &command, &format!("...227.{last}/..."))?;
    is_ready(hosts)
}

/// Checks that each machine has the files of the folder, and no others.
fn are_equal(hosts: &Hosts) -> Outcome {
    let kept = hosts.run("client", &FILES.replace("/etc/vip-elector", "addresses"))?;
    for name in NAMES {
        assert_eq!(hosts.run(name, FILES)?, kept, "{name}");
    }
    Ok(())
}

/// Returns what a reload or restart of an address would change, on all machines.
fn traces(hosts: &Hosts, name: &str) -> Result<String, Box<dyn Error>> {
    let unit = format!("vip-elector@{name}");
    let ask = format!(
        "systemctl show -p MainPID {unit}; journalctl -u {unit} | grep -c 'configuration again' || true"
    );
    NAMES.iter().map(|host| hosts.run(host, &ask)).collect()
}

/// `last` is the last number of an address.
fn tenures(addresses: &Addresses, last: u8) -> Result<Vec<Span>, Box<dyn Error>> {
    let address = IpAddr::V4(Ipv4Addr::new(192, 168, 227, last));
    Ok(measure::tenures(&addresses.events()?, address))
}

fn holders(addresses: &Addresses, last: u8) -> Result<Vec<String>, Box<dyn Error>> {
    let all = tenures(addresses, last)?;
    Ok(all.iter().map(|it| it.host.to_string()).collect())
}

/// Returns whether an address is up, and has never moved or gone.
fn is_steady(addresses: &Addresses, last: u8) -> Result<bool, Box<dyn Error>> {
    let all = tenures(addresses, last)?;
    Ok(matches!(all[..], [Span { until: None, .. }]))
}
