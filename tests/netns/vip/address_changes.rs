//! Single-host tests in which another program changes the host's own IP addresses or the VIP while
//! the daemon holds the VIP.

use std::error::Error;

use libtest_mimic::Trial;
use nix::sys::signal::Signal;
use vip_lab::cluster::{Cluster, Host};
use vip_lab::time::until;

use crate::network::carrier_and_conflicts::{Cable, V4, V6, start};
use crate::single_host::{LIMIT, Test, ends_with, lead, run, shown};

type TestResult<T> = Result<T, Box<dyn Error>>;

pub(crate) fn trials() -> Vec<Trial> {
    let tests: [(&str, Test); 5] = [
        (
            "host_keeps_own_addresses_when_network_is_reconfigured",
            reconfigured,
        ),
        (
            "clients_are_served_after_host_address_has_moved_away",
            moved_away,
        ),
        (
            "vip_does_not_change_gateway_routes_when_host_has_no_other_ip_in_subnet",
            single,
        ),
        ("vip_on_loopback_does_not_capture_its_subnet", loopback),
        (
            "vip_made_permanent_externally_still_expires_with_lease",
            made_to_last,
        ),
    ];
    tests
        .map(|(name, test)| Trial::test(name, move || run(test)))
        .into()
}

/// Returns the configuration of one group with an IPv4 and an IPv6 VIP on `eth9`, each with the
/// netmask of its subnet.
fn both() -> String {
    format!(
        "ip: {V4}\nnetmask: 24\ninterface: eth9\ntrigger-key: own/leader\ndcs-type: consul\nvip-elector:\n  \
         addresses: [{{ip: '{V6}', netmask: 64}}]\n"
    )
}

/// The host's own IP addresses on `eth9`, each with its options for `ip address add`.
const OWN: [&[&str]; 2] = [&["192.0.2.1/24"], &["2001:db8::1/64", "nodad"]];

fn own(host: &Host, verb: &str) -> TestResult<()> {
    for address in OWN {
        let words = [&["address", verb], address, &["dev", "eth9"]].concat();
        host.namespace().ip(&words)?;
    }
    Ok(())
}

/// Waits until the kernel picks the host's own address, not the VIP, as the source of unicast and
/// multicast packets.
fn until_speaks_as_itself(host: &Host) -> TestResult<()> {
    for (to, own) in [
        ("192.0.2.2", "src 192.0.2.1 "),
        ("224.0.0.18", "src 192.0.2.1 "),
        ("2001:db8::2", "src 2001:db8::1 "),
    ] {
        until("the host to speak as itself", LIMIT, || {
            let route = host.namespace().ip(&["route", "get", to, "oif", "eth9"]);
            match route {
                Ok(route) if route.contains(own) => Ok(()),
                other => Err(format!("{other:?}")),
            }
        })?;
    }
    Ok(())
}

/// Deletes and re-adds the host's own addresses, as dhclient, ifup and netplan do.
/// `promote_secondaries` is off, so the kernel deletes secondary addresses together with their
/// primary address.
fn reconfigured(cluster: &Cluster, host: &Host) -> TestResult<()> {
    let cable = Cable::lay(cluster, host)?;
    for which in ["all", "eth9"] {
        let path = format!("net/ipv4/conf/{which}/promote_secondaries");
        host.namespace().sysctl(&path, "0")?;
    }
    let mut daemon = start(host, &both(), &[])?;
    cable.until_has(V4)?;
    cable.until_has(V6)?;
    until_speaks_as_itself(host)?;
    own(host, "delete")?;
    for vip in ["192.0.2.9/32", "2001:db8::9/128"] {
        let delete = ["address", "delete", vip, "dev", "eth9"];
        host.namespace().ip(&delete)?;
    }
    // With no other host to take over, the daemon re-adds the VIPs after a few seconds. They are
    // thus back before the host's own addresses.
    cable.until_has(V4)?;
    cable.until_has(V6)?;
    own(host, "add")?;
    until_speaks_as_itself(host)?;
    cable.until_answered(V4)?;
    cable.until_answered(V6)?;

    daemon.process.signal(Signal::SIGTERM)?;
    ends_with(&mut daemon, 0)?;
    let left = host
        .namespace()
        .ip(&["-o", "address", "show", "dev", "eth9"])?;
    for address in OWN.map(|words| words[0]) {
        assert!(left.contains(address), "{left}");
    }
    assert!(!left.contains(V4) && !left.contains(V6), "{left}");
    let routes = host
        .namespace()
        .ip(&["-6", "route", "show", "dev", "eth9"])?;
    let own = routes
        .lines()
        .find(|line| line.starts_with("2001:db8::/64"));
    assert!(own.is_some_and(|own| !own.contains("expires")), "{routes}");
    Ok(())
}

fn moved_away(cluster: &Cluster, host: &Host) -> TestResult<()> {
    let cable = Cable::lay(cluster, host)?;
    let _daemon = start(host, &both(), &[])?;
    let answered = || -> TestResult<()> {
        cable.until_answered(V4)?;
        cable.until_answered(V6)
    };
    let routes = || -> TestResult<String> {
        let show = |family| {
            let routes = ["-o", family, "route", "show", "dev", "eth9"];
            host.namespace().ip(&routes)
        };
        Ok(show("-4")? + &show("-6")?)
    };
    answered()?;
    let before = routes()?;
    for other in [&["198.51.100.1/24"][..], &["fd00:9::1/64", "nodad"]] {
        let add = [&["address", "add"], other, &["dev", "eth9"]].concat();
        host.namespace().ip(&add)?;
    }
    own(host, "delete")?;
    answered()?;
    assert_ne!(routes()?, before);
    // Undoing the renumbering must restore the original routes.
    own(host, "add")?;
    for other in ["198.51.100.1/24", "fd00:9::1/64"] {
        let delete = ["address", "delete", other, "dev", "eth9"];
        host.namespace().ip(&delete)?;
    }
    until("the routes to be as before", LIMIT, || match routes() {
        Ok(now) if sorted(&now) == sorted(&before) => Ok(()),
        other => Err(format!("{other:?}, and not {before}")),
    })?;
    answered()
}

/// Checks that adding the VIPs does not change the routing of a host that has a /32 and a /128
/// address and reaches its neighbours through a gateway, as in some clouds.
fn single(cluster: &Cluster, host: &Host) -> TestResult<()> {
    let cable = Cable::lay(cluster, host)?;
    own(host, "delete")?;
    let steps: [&[&str]; 4] = [
        &["address", "add", "192.0.2.1/32", "dev", "eth9"],
        &["address", "add", "2001:db8::1/128", "dev", "eth9", "nodad"],
        &[
            "route",
            "add",
            "192.0.2.0/24",
            "via",
            "192.0.2.2",
            "dev",
            "eth9",
            "onlink",
            "metric",
            "5",
        ],
        &[
            "route",
            "add",
            "default",
            "via",
            "2001:db8::2",
            "dev",
            "eth9",
            "onlink",
        ],
    ];
    for step in steps {
        host.namespace().ip(step)?;
    }
    let ways = || -> TestResult<String> {
        let way = |to| host.namespace().ip(&["route", "get", to]);
        Ok(way("192.0.2.7")? + &way("2001:db8::7")?)
    };
    let before = ways()?;
    assert!(
        before.contains("via 192.0.2.2") && before.contains("via 2001:db8::2"),
        "{before}"
    );
    let _daemon = start(host, &both(), &[])?;
    cable.until_has(V4)?;
    cable.until_has(V6)?;
    assert_eq!(ways()?, before);
    Ok(())
}

/// Returns the sorted lines of `ip route` output, without the expiry countdowns.
fn sorted(routes: &str) -> Vec<String> {
    let without_time = |line: &str| {
        let words = line.split_whitespace();
        words
            .filter(|word| !word.ends_with("sec"))
            .collect::<Vec<_>>()
            .join(" ")
    };
    let mut lines: Vec<_> = routes.lines().map(without_time).collect();
    lines.sort();
    lines
}

/// Tests a VIP on the loopback interface. If the VIP were added there with its subnet's netmask,
/// the host would treat every address of that subnet as local.
fn loopback(cluster: &Cluster, host: &Host) -> TestResult<()> {
    let cable = Cable::lay(cluster, host)?;
    let daemon = cable.start(V4, "lo", &[])?;
    daemon.log.wait_for("address added", 0, LIMIT)?;
    cable.until_has(V4)?;
    let route = host.namespace().ip(&["route", "get", "192.0.2.2"])?;
    assert!(route.contains("dev eth9 src 192.0.2.1 "), "{route}");
    Ok(())
}

/// Makes the VIP permanent, as `ip address change` does when it is given no lifetime. The daemon
/// must restore the lifetime, and still remove the VIP when its lease ends.
fn made_to_last(cluster: &Cluster, host: &Host) -> TestResult<()> {
    let daemon = lead(host, &["--lock-delay=3s"])?;
    let make_last = || -> TestResult<()> {
        let change = ["address", "change", "10.77.0.200/32", "dev", "eth0"];
        host.namespace().ip(&change)?;
        Ok(())
    };
    make_last()?;
    until("the address to be lent again", LIMIT, || {
        match shown(host) {
            Ok(lines) if lines.iter().any(|line| line.contains(" dynamic ")) => Ok(()),
            other => Err(format!("{other:?}")),
        }
    })?;
    // With a different prefix length, `ip address change` creates a second copy of the VIP. The
    // daemon must not touch that copy.
    let mark = daemon.log.len();
    let copy = |verb| ["address", verb, "10.77.0.200/24", "dev", "eth0"];
    host.namespace().ip(&copy("change"))?;
    daemon.log.wait_for(
        "another program also added the VIP on this host",
        mark,
        LIMIT,
    )?;
    host.namespace().ip(&copy("delete"))?;
    let lost = |line: &vip_lab::process::Line| line.text.contains("LOCK LOST");
    assert!(!daemon.log.read(|lines| lines.iter().any(lost)));

    // The frozen daemon cannot restore the lifetime, so the VIP outlives the session. The daemon
    // must remove the VIP as soon as it resumes.
    let mark = daemon.log.len();
    daemon.process.signal(Signal::SIGSTOP)?;
    make_last()?;
    until("the session to end", LIMIT, || {
        match host.agent().key(cluster.key()) {
            Ok(Some(key)) if key.session.is_none() => Ok(()),
            other => Err(format!("{other:?}")),
        }
    })?;
    assert!(shown(host)?.iter().any(|line| line.contains("forever")));
    daemon.process.signal(Signal::SIGCONT)?;
    daemon.log.wait_for("address removed", mark, LIMIT)?;
    Ok(())
}
