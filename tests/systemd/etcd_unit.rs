//! Tests how the units and the package handle the private etcd: starting it, limiting its log, and
//! refusing to restart the daemon on an upgrade if the CA is invalid.

use libtest_mimic::Trial;
use vip_lab::parts::Part;

use crate::hosts::Hosts;
use crate::setup::{HAPROXY, NAMES, init, lead, trial, until_ready};
use crate::site::Outcome;

const UPGRADE: &str = "dpkg --force-depends --install /srv/packages/*.deb";
const DAEMON: &str = "systemctl show -P MainPID vip-elector@vip";
const ETCD: &str = "systemctl show -P MainPID vip-elector-etcd";
const LOG: &str = "journalctl -o cat -t vip-elector-etcd";

pub(crate) fn trials() -> Vec<Trial> {
    vec![trial(
        "private_etcd_starts_with_bounded_log_and_upgrade_checks_its_ca",
        ("setup.md", NAMES),
        Part::Etcd34,
        HAPROXY,
        |hosts| {
            init(hosts)?;
            hosts.everywhere("vip-elector join $(hostname).join")?;
            lead(hosts, "lb1")?;
            log_level(hosts)?;
            unfit_ca(hosts)
        },
    )]
}

fn log_level(hosts: &Hosts) -> Outcome {
    // Restore the log level that version 0.4 wrote to `etcd.env`, with a drop-in by which the
    // administrator lets that level apply.
    let drop_in = "/etc/systemd/system/vip-elector-etcd.service.d/own.conf";
    hosts
        .machine("lb2")?
        .write(drop_in, "[Service]\nUnsetEnvironment=\n")?;
    hosts.run(
        "lb2",
        "sed -i s/LEVEL=.*/LEVEL=warn/ /etc/vip-elector/etcd/etcd.env; systemctl daemon-reload
         systemctl stop vip-elector@vip vip-elector-etcd; systemctl start vip-elector@vip",
    )?;
    hosts.shows("lb2", "systemctl is-active vip-elector-etcd", "active")?;
    until_ready(hosts)?;

    let before = (hosts.run("lb2", ETCD)?, hosts.run("lb2", DAEMON)?);
    let output = hosts.run("lb2", &format!("rm {drop_in}; {UPGRADE}"))?;
    assert_eq!(hosts.run("lb2", ETCD)?, before.0);
    until_ready(hosts)?;
    assert_ne!(hosts.run("lb2", DAEMON)?, before.1, "{output}");
    hosts.run("lb2", "systemctl restart vip-elector-etcd")?;
    until_ready(hosts)?;

    let warnings = format!("{LOG} | grep -c '\"level\":\"warn\"'");
    let before = hosts.run("lb2", &warnings)?;
    hosts.run(
        "arb",
        "systemctl stop vip-elector-etcd; sleep 2; systemctl start vip-elector-etcd",
    )?;
    assert_eq!(hosts.run("lb2", &warnings)?, before);
    Ok(())
}

fn unfit_ca(hosts: &Hosts) -> Outcome {
    // Reissue the CA certificate with the same subject and key. Any issuer will do, because the
    // signature of a trusted certificate is not verified.
    let reissue = |days: i32, is_ca: bool| {
        hosts.run(
            "lb2",
            &format!(
                "cd /etc/vip-elector/etcd; [ -f /good.pem ] || cp ca.pem /good.pem
                 openssl req -x509 -key key.pem -subj /CN=other -days 30000 -config /dev/null -out /other.pem
                 openssl x509 -in /good.pem -CA /other.pem -CAkey key.pem -days {days} -clrext -out ca.pem \
                   -extfile <(echo basicConstraints=CA:{is_ca})"
            ),
        )
    };
    let before = hosts.run("lb2", DAEMON)?;
    for (days, is_ca, words) in [(9, false, "lacks CA:TRUE"), (0, true, "expired")] {
        reissue(days, is_ca)?;
        let output = hosts.run("lb2", UPGRADE)?;
        assert!(
            output.contains("is still running the old version") && output.contains(words),
            "{output}"
        );
        assert_eq!(hosts.run("lb2", DAEMON)?, before);
    }

    // The expiry metric must follow the CA in use, even if the bundle also has an unused CA that
    // expires later.
    hosts.run(
        "lb2",
        "cd /etc/vip-elector/etcd; cat /good.pem /other.pem >ca.pem; echo '  listen: 127.0.0.1:8548' >>../vip.yml
         systemctl restart vip-elector@vip",
    )?;
    let end = hosts.run(
        "lb2",
        "date +%s -d \"$(openssl x509 -in /good.pem -noout -enddate | cut -d= -f2)\"",
    )?;
    hosts.shows(
        "lb2",
        "curl -sS --noproxy '*' 127.0.0.1:8548/metrics | grep '\"ca\"'",
        &format!("... {}", end.trim()),
    )
}
