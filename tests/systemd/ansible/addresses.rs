//! Tests managing the VIPs of a running site with the Ansible playbook, from a directory that lacks
//! the site's `ca` directory.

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

/// Copies the shared config files that [`INIT`] wrote into the playbook's directory.
const KEEP_FILES: &str = "cp /run/safe/{one/,}addresses/*.yml addresses";

/// A script that initialises a site with the groups `vip` and `api`, and keeps its `ca` directory
/// in `/run/safe`, away from the playbook.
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

/// Tests the playbook on a site set up by a release before 0.7, whose `init` wrote a different file
/// for each machine.
pub(super) fn old_release_site(hosts: &mut Hosts) -> Outcome {
    set_up_release(hosts, OLD_DEB)?;
    let pids = upgrade::daemon_pids(hosts)?;
    // The playbook must refuse both times: in the first run apt installs the package, and in the
    // second it has nothing to do.
    for _ in 0..2 {
        let output = workstation(hosts, &format!("! {PLAY}"))?;
        assert!(
            output.contains("upgrade all hosts to 0.9 first"),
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

    // `life` edits these two settings, which `init` writes only since version 0.6.
    let add_times = "for file in addresses/*.yml; do
        grep -q '^  lock-delay:' $file || printf '  %s\\n' 'lock-delay: 2s' 'peer-interval: 150ms' >>$file
    done";
    play(hosts, add_times, "")?;
    life(hosts)
}

/// Checks that the playbook stops at configuration mistakes without disturbing the VIPs. lb1 is
/// both the leader and the first host in the inventory.
pub(super) fn mistakes(hosts: &mut Hosts) -> Outcome {
    set_up_new(hosts)?;
    lead(hosts, "lb1", "vip", 200)?;
    let (addresses, before) = (watch(hosts)?, hosts.run("lb1", FILES)?);
    let fails = |edit: &str, why: &str| -> Outcome {
        let printed = workstation(hosts, &format!("{edit}\n! {PLAY} --start-at-task Join"))?;
        // The output must show the reason, without a dump of the shell script that found it.
        assert!(
            printed.contains(why) && !printed.contains("set -eu"),
            "{printed}"
        );
        Ok(())
    };

    fails(
        "for name in one two; do sed 's/227.201/227.208/; s|vip/api|vip/one|; s/8549/8555/' addresses/api.yml >addresses/$name.yml; done",
        "is the key of ./two.yml too",
    )?;
    hosts.run("client", "rm addresses/{one,two}.yml")?;

    // The typo is in lb1's local file, so only lb1 can detect it. lb2 would be updated first, and
    // must not get the changed shared file.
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

    // A typo in a file that the playbook does not manage must block the restart into the upgraded
    // binary.
    hosts.run(
        "arb",
        &format!("echo '  typo: 1' >>/etc/vip-elector/api.yml; {INSTALL} /srv/packages/*.deb"),
    )?;
    fails(
        "mv addresses kept",
        "vip-elector@api.service is still running the old version",
    )?;

    // Simulate an earlier run that was interrupted on lb1 after copying the file but before
    // reloading. The next run must reload.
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

    // Two mistakes at once: `api.yml` is missing from the playbook's directory, and `vip.yml` uses
    // a retired IP.
    hosts.run(
        "lb1",
        "vip-elector retire --ip 192.168.227.209 --daemon vip/vip",
    )?;
    let printed = workstation(
        hosts,
        &format!(
            "rm addresses/api.yml; sed -i s/227.200/227.209/ addresses/vip.yml; ! {PLAY} --start-at-task Join"
        ),
    )?;
    for words in [
        "api.yml is not in address_folder",
        "192.168.227.209 was removed from the group",
    ] {
        assert!(printed.contains(words), "{printed}");
    }
    for last in [200, 201] {
        assert!(is_steady(&addresses, last)?);
    }
    Ok(())
}

/// Checks that the playbook orders the hosts, and waits, by the entries that change.
pub(super) fn entries(hosts: &mut Hosts) -> Outcome {
    set_up_new(hosts)?;
    let add = "printf '%s\\n' '  groups:' '    dns: {ip: 192.168.227.202/24}' >>addresses/api.yml";
    play(hosts, add, "--start-at-task Join")?;
    // lb1 is the first host in the inventory, and both hosts lead a group of the file.
    for (host, name) in [("lb1", "dns"), ("lb2", "api")] {
        let switchover =
            format!("vip-elector switchover {host} vip/{name} --daemon=vip/api || true");
        hosts.run(host, &switchover)?;
    }
    is_ready(hosts)?;
    let addresses = watch(hosts)?;
    let change = "sed -i s/227.202/227.203/ addresses/api.yml";
    play(hosts, change, "--start-at-task Join")?;
    // The standby must have probed the new VIP before the leader gave up the old one.
    let ended = tenures(&addresses, 202)?[0].until.ok_or("202 is up")?;
    assert!(tenures(&addresses, 203)?[0].from < ended + Duration::from_secs(5));
    assert!(is_steady(&addresses, 201)?);

    // A renamed entry gets another key. No host may keep a file that its daemon has refused.
    let rename = format!("sed -i s/dns:/names:/ addresses/api.yml\n! {PLAY} --start-at-task Join");
    let printed = workstation(hosts, &rename)?;
    assert!(printed.contains("would change from the group"), "{printed}");
    hosts.everywhere("! grep names: /etc/vip-elector/api.yml")?;
    is_ready(hosts)?;

    let remove = "rm addresses/api.yml";
    play(
        hosts,
        remove,
        "--start-at-task Join -e remove_addresses=api",
    )?;
    for last in [201, 203] {
        assert!(
            tenures(&addresses, last)?
                .iter()
                .all(|tenure| tenure.until.is_some())
        );
    }
    assert!(is_steady(&addresses, 200)?);
    Ok(())
}

fn life(hosts: &mut Hosts) -> Outcome {
    // Make lb1, the first host in the inventory, the leader. If the playbook updated hosts in
    // inventory order, the VIP would then move twice.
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

    // Give the groups different leaders, and change `peer-interval`, which needs a restart instead
    // of a reload.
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
    // A new VIP is probed for 8 s before it is added. The standby must have done that in advance,
    // so that the gap is shorter.
    let ended = tenures(&addresses, 202)?[0].until.ok_or("202 is up")?;
    assert!(tenures(&addresses, 203)?[0].from < ended + Duration::from_secs(5));
    for flags in ["201 --config /root/api.yml", "202"] {
        let printed = hosts.run(
            "lb1",
            &format!("vip-elector retire --ip 192.168.227.{flags}"),
        )?;
        assert!(printed.contains("is removed already"), "{printed}");
    }

    let web = traces(hosts, "web")?;
    // Retiring an IP of the removed group, which no running group knows, must only be reported and
    // change nothing.
    let printed = play(
        hosts,
        "sed -i 's/202]/202, 192.168.227.201]/' group_vars/vip_elector.yml",
        "",
    )?;
    assert!(
        printed.contains("no group here has had 192.168.227.201"),
        "{printed}"
    );
    assert_eq!(printed.matches(" changed=0 ").count(), 3, "{printed}");
    assert_eq!([traces(hosts, "vip")?, traces(hosts, "web")?], [vip, web]);

    // Replace lb2 using the outdated `ca` directory, which still has the group `api` and lacks both
    // `web` and the health command.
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

/// Runs `init` on the workstation, installs `package` on every machine and joins them. `prelude` is
/// shell code that runs first and may select another `init` binary.
fn set_up(hosts: &Hosts, package: &str, prelude: &str) -> Outcome {
    hosts.run("client", &format!("{prelude}\n{INIT}"))?;
    hosts.everywhere(&format!("{INSTALL} {package}"))?;
    hosts.everywhere("vip-elector join $(hostname).join --first-time")?;
    is_ready(hosts)
}

/// Runs the shell code `edit` and then the playbook, and checks that the playbook's final verdict
/// is `READY` on every machine. Returns the output.
fn play(hosts: &Hosts, edit: &str, flags: &str) -> Result<String, Box<dyn Error>> {
    let printed = workstation(hosts, &format!("{edit}\ntest ! -e ca; {PLAY} {flags}"))?;
    let verdicts = printed.matches(r#""verdict.stdout": "READY"#);
    assert_eq!(verdicts.count(), 3, "{printed}");
    Ok(printed)
}

fn is_ready(hosts: &Hosts) -> Outcome {
    let ask = |name: &&str| hosts.shows(name, "vip-elector status --check", "READY...");
    NAMES.iter().try_for_each(ask)
}

fn lead(hosts: &Hosts, host: &str, name: &str, last: u8) -> Outcome {
    // Ignore a failure of the switchover, because the host may already be the leader.
    let command =
        format!("vip-elector switchover {host} --daemon=vip/{name} || true; ip -brief address");
    hosts.shows(host, &command, &format!("...227.{last}/..."))?;
    is_ready(hosts)
}

/// Checks that every machine has exactly the config files in the playbook's `addresses` directory.
fn are_equal(hosts: &Hosts) -> Outcome {
    let kept = hosts.run("client", &FILES.replace("/etc/vip-elector", "addresses"))?;
    for name in NAMES {
        assert_eq!(hosts.run(name, FILES)?, kept, "{name}");
        let exposed = "find /etc/vip-elector -name '*.yml' ! -name machine.yml -perm /o=r";
        assert_eq!(hosts.run(name, exposed)?, "", "{name}");
    }
    Ok(())
}

/// Returns the PID and the reload count of the group's daemon on every machine. Any restart or
/// reload changes the result.
fn traces(hosts: &Hosts, name: &str) -> Result<String, Box<dyn Error>> {
    let unit = format!("vip-elector@{name}");
    let ask = format!(
        "systemctl show -p MainPID {unit}; journalctl -u {unit} | grep -c 'reloading the configuration' || true"
    );
    NAMES.iter().map(|host| hosts.run(host, &ask)).collect()
}

/// Returns the periods in which a host held the VIP whose last octet is `last`.
fn tenures(addresses: &Addresses, last: u8) -> Result<Vec<Span>, Box<dyn Error>> {
    let address = IpAddr::V4(Ipv4Addr::new(192, 168, 227, last));
    Ok(measure::tenures(&addresses.events()?, address))
}

fn holders(addresses: &Addresses, last: u8) -> Result<Vec<String>, Box<dyn Error>> {
    let all = tenures(addresses, last)?;
    Ok(all.iter().map(|tenure| tenure.host.to_string()).collect())
}

/// Returns whether the VIP whose last octet is `last` is up, and has never moved or been removed.
fn is_steady(addresses: &Addresses, last: u8) -> Result<bool, Box<dyn Error>> {
    let all = tenures(addresses, last)?;
    Ok(matches!(all[..], [Span { until: None, .. }]))
}
