//! Runs the migration in docs/vip-manager.md and its rollback. The site is set up as for
//! vip-elector's Go predecessor (the "Go tool"): Consul with ACLs, and that tool's units and token.
//!
//! The daemon under test stands in for the Go tool, whose source the tests do not download.

use std::error::Error;
use std::time::{Duration, Instant};

use libtest_mimic::Trial;
use vip_lab::observer::{Addresses, measure};

use crate::hosts::{Hosts, ROOT, VIP};
use crate::recipes::{blocks_in, text_of};
use crate::site::Outcome;

const PAGE: &str = "vip-manager.md";
const SWAP: &str = "1. Swap the program";
const BESIDE: &str = "2. Run beside vip-manager";
const DROP: &str = "3. Drop vip-manager";
const BACK: &str = "Way back";

const VERDICT: &str = "vip-elector status --check || true";
const STATUS: &str = "vip-elector status || true";
const DOCTOR: &str = "vip-elector doctor || true";

pub(crate) fn trials() -> Vec<Trial> {
    let trial = |name, test: fn(&mut Hosts) -> Outcome| {
        Trial::test(name, move || {
            let acl = format!(
                r#"acl {{ enabled = true, default_policy = "deny", tokens {{ master = "{ROOT}", agent = "{ROOT}" }} }}"#
            );
            Hosts::boot_with(PAGE, ["web1", "web2"], "packaged", &acl)?.run_checked(|hosts| {
                hosts.run("web1", &TOKENS.replace("ROOT", ROOT))?;
                hosts.everywhere(SITE)?;
                test(hosts)
            })
        })
    };
    vec![
        trial(
            "go_tool_site_migrates_to_single_daemon_and_rolls_back",
            there_and_back,
        ),
        trial(
            "problems_with_go_tool_unit_and_token_are_diagnosed",
            looked_after,
        ),
    ]
}

/// A script that creates two Consul tokens: one with the policy from the Go tool's example, and a
/// read-only one for vip-manager.
const TOKENS: &str = r#"token() {
    consul acl policy create -token=ROOT -name=$1 -rules="$3"
    consul acl token create -token=ROOT -policy-name=$1 -secret=$2
}
token elector 11111111-1111-1111-1111-111111111111 'key_prefix "net/vip/" { policy = "write" }
    session_prefix "" { policy = "write" } agent_prefix "" { policy = "read" } node_prefix "" { policy = "read" }'
token reader 22222222-2222-2222-2222-222222222222 'key_prefix "net/vip/" { policy = "read" }'"#;

/// A script that sets up the Go tool's site. The package is already installed, but a stand-in for
/// the Go tool in `/usr/local/bin` shadows it.
const SITE: &str = r#"ln -s /usr/local/bin/packaged /usr/bin/vip-elector
printf '#!/bin/sh\nexec /usr/local/bin/packaged "$@"\n' >/usr/local/bin/vip-elector
chmod 755 /usr/local/bin/vip-elector
cat >/etc/vip-manager.yml <<EOF
ip: 192.168.227.200
netmask: 24
interface: eth0
trigger-key: net/vip/lock
dcs-type: consul
dcs-endpoints: [http://127.0.0.1:8500]
interval: 1000
consul-token: 22222222-2222-2222-2222-222222222222
EOF
unit() {
    printf '%s\n' '[Unit]' {After,Requires}=consul.service '[Service]' "${@:2}" Restart=always RestartSec=2 \
        '[Install]' WantedBy=multi-user.target >/etc/systemd/system/$1.service
}
# vip-manager 1.0.1 now and then does not end after SIGTERM.
unit vip-manager 'ExecStart=/usr/local/bin/vip-manager --config=/etc/vip-manager.yml' TimeoutStopSec=5
unit vip-elector Environment=CONSUL_HTTP_TOKEN=11111111-1111-1111-1111-111111111111 \
    'ExecStart=/usr/local/bin/vip-elector --vip-manager-config=/etc/vip-manager.yml --check-id=vip-http --ttl=10s --lock-delay=1s'
systemctl daemon-reload"#;

const FORBIDDEN: &str = "[Service]
Type=oneshot
RestrictAddressFamilies=AF_PACKET
StandardOutput=file:/root/said
ExecStart=/usr/bin/vip-elector check-config --config=/etc/vip-manager.yml --manage-vip
";

fn start(hosts: &Hosts) -> Outcome {
    let start = "systemctl enable --now vip-elector vip-manager";
    hosts.run("web1", start)?;
    until_only_on(hosts, "web1")?;
    hosts.run("web2", start)?;
    until_standby(hosts, "web2")
}

fn there_and_back(hosts: &mut Hosts) -> Outcome {
    let networks = Vec::from_iter(
        hosts
            .machines
            .iter()
            .map(|machine| machine.network().clone()),
    );
    let addresses = Addresses::watch(&networks)?;
    start(hosts)?;
    // The longest outages allowed: one lock-delay plus vip-manager's polling interval, with slack
    // for a busy machine.
    let (swap, drop) = (Duration::from_secs(4), Duration::from_millis(1500));
    for (section, part, longest_gap, leader) in [
        (SWAP, "", swap, "web1"),
        (BESIDE, "", swap, "web1"),
        (DROP, "The standby", Duration::ZERO, "web1"),
        (DROP, "The leader", drop, "web2"),
        (DROP, BACK, swap, "web1"),
    ] {
        let since = Instant::now();
        hosts.run_blocks(&blocks(section, part)?)?;
        until_only_on(hosts, leader)?;
        let tenures = measure::tenures(&addresses.events()?, VIP);
        let gap = measure::gap(&tenures, since..Instant::now());
        assert!(gap <= longest_gap, "{section} {part}: {gap:?}");
        reboot_and_fail_over(hosts, leader)?;
    }
    let back = blocks(DROP, BACK)?;
    hosts.run_blocks(&[back[0].replace("# on web1", "# on web2")])?;
    for section in [BESIDE, SWAP] {
        until_standby(hosts, "web2")?;
        hosts.run_blocks(&blocks(section, BACK)?)?;
        until_only_on(hosts, "web2")?;
        switch_to(hosts, "web1")?;
    }
    let as_before = "head -c 9 /usr/local/bin/vip-elector; systemctl cat vip-elector vip-manager | grep -c -e ^Requires -e delay=1s; \
                     systemctl is-enabled vip-manager; ls /etc/systemd/system/vip-*.service.d/*.conf 2>/dev/null || true";
    hosts.shows("web1", as_before, "#!/bin/sh3 enabled")?;
    hosts.shows("web2", as_before, "#!/bin/sh3 enabled")
}

/// Reboots the standby, fails the leader's health check so that the standby takes over, and then
/// switches back to `leader`.
fn reboot_and_fail_over(hosts: &mut Hosts, leader: &str) -> Outcome {
    let place = usize::from(leader == "web1");
    let standby = hosts.names[place];
    hosts.machines[place].shut_down()?;
    hosts.machines[place].power_on()?;
    until_standby(hosts, standby)?;
    set_check(hosts, leader, "fail")?;
    until_only_on(hosts, standby)?;
    set_check(hosts, leader, "pass")?;
    switch_to(hosts, leader)
}

fn looked_after(hosts: &mut Hosts) -> Outcome {
    // With the drop-in, a unit that runs as root must still be able to open sockets and read other
    // users' files.
    let alone = blocks(DROP, "The standby")?[0].replace("# on web2", "# on web1");
    hosts.run(
        "web1",
        "chown nobody /etc/vip-manager.yml; chmod 600 /etc/vip-manager.yml",
    )?;
    hosts.run_blocks(&[alone])?;
    hosts.shows(
        "web1",
        VERDICT,
        "DOWN: ...the first election takes twice the ttl...grant service write on vip-elector...",
    )?;
    hosts.run("web1", "chmod 644 /etc/vip-manager.yml")?;
    until_only_on(hosts, "web1")?;

    hosts.run("web2", "systemctl enable --now vip-elector vip-manager")?;
    until_standby(hosts, "web2")?;
    for unit in ["vip-elector", "vip-manager"] {
        let output =
            format!("...{unit}.service has Requires=consul.service...use Wants=consul.service...");
        hosts.shows("web2", DOCTOR, &output)?;
    }
    // This ACL rule is needed for `--check-id`, which `acl-policy` can only find in the unit's
    // command line.
    hosts.shows(
        "web2",
        "vip-elector acl-policy",
        r#"...service_prefix "" { policy = "read" }..."#,
    )?;

    hosts.shows(
        "web1",
        &format!("consul kv get -token={ROOT} -keys net/vip/lock/hosts/"),
        "...web2...",
    )?;
    set_check(hosts, "web2", "fail")?;
    hosts.shows(
        "web1",
        STATUS,
        "...web2 missing ...down, or its health check fails; ...service write...",
    )?;
    hosts.shows(
        "web1",
        VERDICT,
        "AT RISK: ...web2 is failing its health check, or is missing...service write...",
    )?;
    let output = hosts.run(
        "web1",
        &format!("{STATUS}; {VERDICT}; {DOCTOR}; systemctl show -p StatusText vip-elector"),
    )?;
    assert!(!output.contains("retire"), "{output}");
    hosts.shows(
        "web2",
        DOCTOR,
        "...check 'vip-http' is critical: the token may not read...",
    )?;

    // When a unit's sandbox forbids netlink, `check-config` must not claim that the interface does
    // not exist.
    hosts
        .machine("web1")?
        .write("/etc/systemd/system/forbidden.service", FORBIDDEN)?;
    let output = hosts.run(
        "web1",
        "systemctl daemon-reload; systemctl start forbidden || true; cat /root/said",
    )?;
    assert!(
        output.contains("net/vip/lock")
            && !output.contains("not exist")
            && !output.contains("no longer exists"),
        "{output}"
    );
    Ok(())
}

/// Returns the code blocks under the subheading `part` of the manual's `section`. If `part` is
/// empty, returns those before the first subheading.
fn blocks(section: &str, part: &str) -> Result<Vec<String>, Box<dyn Error>> {
    let text = text_of(PAGE, section)?;
    let text = text
        .split("\n### ")
        .find(|subsection| subsection.starts_with(part));
    let blocks = blocks_in(text.unwrap_or_default());
    assert!(!blocks.is_empty(), "{section} {part}");
    Ok(blocks)
}

fn set_check(hosts: &Hosts, host: &str, state: &str) -> Outcome {
    let url = format!("http://127.0.0.1:8500/v1/agent/check/{state}/vip-http?note={state}");
    hosts.shows(
        host,
        &format!("curl -sSf -X PUT -H 'X-Consul-Token: {ROOT}' '{url}'"),
        "",
    )
}

fn switch_to(hosts: &Hosts, host: &str) -> Outcome {
    until_standby(hosts, host)?;
    hosts.run(host, &format!("vip-elector switchover {host}"))?;
    until_only_on(hosts, host)
}

fn until_standby(hosts: &Hosts, host: &str) -> Outcome {
    hosts.shows(host, STATUS, &format!("...{host} (this host) standby ..."))
}

fn until_only_on(hosts: &Hosts, holder: &str) -> Outcome {
    let count = format!("ip -oneline address show to {VIP} | wc -l");
    hosts.shows(holder, &count, "1")?;
    let mut others = hosts.names.iter().filter(|name| **name != holder);
    others.try_for_each(|other| hosts.shows(other, &count, "0"))
}
