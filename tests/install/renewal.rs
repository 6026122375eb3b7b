//! Tests `vip-elector-renew` with the three units of the package, which get their secrets by `LoadCredential=`.

use std::fs;
use std::time::Duration;

use vip_lab::observer::{Addresses, Change};
use vip_lab::parts;
use vip_lab::time::until;

use crate::build::Builder;
use crate::root::Root;
use crate::site::{EXAMPLES, LIMIT, Outcome, Site, text};

const ON_ETCD: [&str; 2] = ["vip-elector.service", "vip-elector-follow@pg.service"];
const ON_CONSUL: [&str; 1] = ["vip-elector@vip.service"];
const ADDRESSES: [&str; 3] = ["10.77.0.200", "10.77.0.201", "10.77.0.202"];

/// A lock-delay that outlasts a restart of etcd on a busy machine. There is no other host to extend
/// the lease in the meantime.
const LOCK_DELAY: Duration = Duration::from_secs(12);

pub(crate) fn keeps_the_addresses(root: &Root, builder: &Builder) -> Outcome<()> {
    let deb = fs::read(root.path(&builder.build(root, "deb", "/srv")?)).map_err(text)?;
    let site = Site::boot(&deb)?;
    let tested = start(&site).and_then(|()| renew(&site));
    tested.map_err(|error| format!("{error}\n\nits journal:\n{}", site.journal()))
}

fn start(site: &Site) -> Outcome<()> {
    for (part, place) in [
        (parts::etcd(), "/opt/etcd"),
        (parts::etcdctl(), "/opt/etcdctl"),
    ] {
        fs::copy(part.map_err(text)?, site.0.path(place)).map_err(text)?;
    }
    site.run("dpkg --force-depends --install /srv/vip-elector.deb 2>&1")?;
    site.write("/root/renewal.sh", include_str!("renewal.sh"))?;
    run(site, "start_stores")?;
    until("consul's ACL", LIMIT, || run(site, "token >consul-token")).map_err(text)?;
    run(site, &format!("start_units {EXAMPLES} {LOCK_DELAY:?}"))?;
    for address in ADDRESSES {
        let has = || {
            site.has(address)?
                .then_some(())
                .ok_or_else(|| "it is missing".to_owned())
        };
        until(address, LIMIT, has).map_err(text)?;
    }
    Ok(())
}

fn renew(site: &Site) -> Outcome<()> {
    let addresses = Addresses::watch(std::slice::from_ref(site.0.network())).map_err(text)?;
    refuses_what_would_not_work(site)?;

    // A failing health check must not block a renewal.
    run(
        site,
        "start_unhealthy_unit; vip-elector-renew vip-elector@sick; systemctl stop vip-elector@sick",
    )?;

    run(
        site,
        "cp consul-token /root/old-token; token >consul-token; cat /root/new-ca.pem >>etcd-ca.pem; client new",
    )?;
    let output = site.run("vip-elector-renew 2>&1")?;
    assert_eq!(
        output.matches("has the new credentials").count(),
        3,
        "{output}"
    );
    run(
        site,
        "revoke /root/old-token; systemctl stop etcd-old; start_etcd new new-ca.pem",
    )?;
    // `vip-elector-renew` accepts unit names without the `.service` suffix.
    run(
        site,
        "echo second >etcd-password; etcdctl user passwd vip --interactive=false <etcd-password
         vip-elector-renew vip-elector vip-elector-follow@pg",
    )?;

    // All old credentials are now invalid. A daemon that still used them would lose its VIP within
    // one lock-delay.
    let gone = addresses
        .history()
        .wait("a lost address", LOCK_DELAY, |events| {
            events
                .iter()
                .find(|event| event.change == Change::Gone)
                .cloned()
        });
    if let Ok(event) = gone {
        return Err(format!("{} was lost", event.address));
    }
    addresses.events().map_err(text)?;
    let left = site.run(
        "find /run -name 'vip-elector-check*'; systemctl list-units --failed --no-legend 'vip-*'",
    )?;
    assert_eq!(left, "");
    Ok(())
}

fn refuses_what_would_not_work(site: &Site) -> Outcome<()> {
    run(site, "cp -a . /root/good")?;
    for (mistake, units, cause) in [
        (
            "truncate -s 200 etcd-cert.pem",
            &ON_ETCD[..],
            "etcd-cert.pem",
        ),
        ("cp /root/new.key etcd-key.pem", &ON_ETCD, "etcd-key.pem"),
        ("rm etcd-key.pem", &ON_ETCD, "a file is missing"),
        ("cp /root/new-ca.pem etcd-ca.pem", &ON_ETCD, "certificate"),
        ("truncate -s 3 etcd-password", &ON_ETCD, "password"),
        ("truncate -s 18 consul-token", &ON_CONSUL, "ACL not found"),
        ("token reader >consul-token", &ON_CONSUL, "the token lacks"),
    ] {
        run(site, mistake)?;
        for unit in units {
            let before = site.process(unit)?;
            let output = site.run(&format!("vip-elector-renew {unit} 2>&1 || echo status $?"))?;
            for words in ["is still using its old credentials", cause, "status 1"] {
                assert!(
                    output.contains(words),
                    "{mistake}: {words:?} is missing: {output}"
                );
            }
            assert_eq!(site.process(unit)?, before, "{mistake}");
        }
        run(site, "cp -a /root/good/. .")?;
    }
    let output = site.run("! vip-elector-renew vip-elector@typo etcd-old 2>&1")?;
    assert_eq!(
        output.matches("is not a running vip-elector unit").count(),
        2,
        "{output}"
    );
    Ok(())
}

/// Runs commands in `/etc/vip-elector`, with the functions of `renewal.sh`.
fn run(site: &Site, commands: &str) -> Outcome<String> {
    site.run(&format!(
        ". /root/renewal.sh; cd /etc/vip-elector; {commands}"
    ))
}
