//! Tests of running several instances of the template unit, and of passing the daemon secrets that
//! only root can read.

use std::error::Error;
use std::time::Duration;

use libtest_mimic::Trial;
use serde_json::{Value, json};
use vip_lab::parts;
use vip_lab::time::until;

use crate::site::{KEY, Outcome, Site, UNIT, VIP, message, trial};

pub(crate) fn trials() -> Vec<Trial> {
    vec![
        trial("two_template_instances_run_side_by_side", side_by_side),
        trial(
            "units_work_without_syscall_group_missing_in_systemd_237",
            without_the_group,
        ),
        trial("etcd_drop_in_provides_certificates", on_etcd),
        trial(
            "check_at_own_vip_blocks_neither_start_nor_upgrade",
            check_at_own_vip,
        ),
        trial(
            "secrets_drop_in_lets_reload_change_store_user",
            secrets_of_a_group,
        ),
    ]
}

const ETCD_DROP_IN: &str = "vip-elector.service.d/etcd.conf";

/// Sets up an etcd unit with TLS and credentials that only root can read, and writes a daemon
/// config with `options` to `file`.
fn prepare_etcd(site: &Site, file: &str, options: &str) -> Outcome {
    std::fs::copy(parts::etcd()?, site.machine().path("/opt/etcd"))?;
    for (name, text) in [
        ("etcd-ca.pem", include_str!("../pki/ca.pem")),
        ("etcd-cert.pem", include_str!("../pki/client.pem")),
        ("etcd-key.pem", include_str!("../pki/key.pem")),
        ("etcd-password", "sesame"),
        ("server.pem", include_str!("../pki/server.pem")),
    ] {
        site.write(&format!("/etc/vip-elector/{name}"), text)?;
    }
    site.write(
        "/etc/systemd/system/etcd.service",
        "[Service]\nWorkingDirectory=/etc/vip-elector\nExecStart=/opt/etcd --data-dir=/run/etcd --client-cert-auth \
         --trusted-ca-file=etcd-ca.pem --cert-file=server.pem --key-file=etcd-key.pem \
         --listen-client-urls=https://127.0.0.1:2379 --advertise-client-urls=https://127.0.0.1:2379\n",
    )?;
    site.write(
file,
        &format!(
            "ip: {VIP}\nnetmask: 24\ninterface: vip0\ntrigger-key: /{KEY}\ndcs-type: etcd\ndcs-endpoints: [127.0.0.1]\n\
             vip-elector: {{etcd-user: first, {options}}}\n"
        ),
    )?;
    site.run(&["sh", "-ec", "chmod 600 /etc/vip-elector/etcd-*"])
        .map(drop)
}

/// Runs a command that must fail, and returns all that it has printed.
fn failing(site: &Site, command: &str) -> Result<String, Box<dyn Error>> {
    site.run(&["sh", "-c", &format!("! {command} 2>&1")])
}

fn check_at_own_vip(site: &Site) -> Outcome {
    const WEB: &str = "vip-elector@web.service";
    const FILE: &str = "/etc/vip-elector/web.yml";
    let own =
        format!("vip-elector: {{manage-vip: true, health-mode: prefer, health-port: '{VIP}:1'}}\n");
    site.group(FILE, KEY, VIP, &own)?;
    let check = format!("vip-elector check-config --config={FILE}");
    assert!(failing(site, &check)?.contains("checks the VIP itself"));
    site.drop_in(
        WEB,
        &format!("[Service]\nExecStartPre=/bin/sh -c '{check}; exit $$?'\n"),
    )?;
    site.systemctl(&["start", WEB])?;
    site.wait_for_address(VIP, true)?;
    site.wait_for_entry(WEB, "checks the VIP itself", 2)?;
    let old = site.property(WEB, "MainPID")?;
    site.write(
        "/etc/renew",
        include_str!("../../systemd/vip-elector-renew"),
    )?;
    site.run(&["sh", "/etc/renew", "--upgrade"])?;
    site.wait_for(WEB, "MainPID", |pid| pid != old && pid != "0")?;
    site.wait_for(WEB, "SubState", |state| state == "running")?;

    // With a permanent copy of the VIP, the check reaches this host's own service.
    failing(site, &format!("systemctl reload {WEB}"))?;
    site.run(&["ip", "address", "add", VIP, "dev", "lo"])?;
    site.run(&["sh", "-c", &check])?;
    site.systemctl(&["reload", WEB])
}

fn on_etcd(site: &Site) -> Outcome {
    prepare_etcd(site, "/etc/vip-manager.yml", "")?;
    site.install(ETCD_DROP_IN, ETCD_DROP_IN)?;
    let script = format!("sed -i s/^#Load/Load/ /etc/systemd/system/{ETCD_DROP_IN}");
    site.run(&["sh", "-ec", &script])?;
    site.hold_the_address(UNIT)?;
    site.systemctl(&["start", "etcd", UNIT])?;
    site.wait_for_address(VIP, true)?;
    site.systemctl(&["reload", UNIT])?;
    assert!(site.run(&["vip-elector", "status"])?.contains("leads"));

    site.run(&["sed", "-i", "s/first/second/", "/etc/vip-manager.yml"])?;
    let output = failing(site, "vip-elector reload")?;
    assert!(output.contains("needs a restart: etcd-user"), "{output}");

    let check = "vip-elector check-config --config=/etc/vip-manager.yml";
    let variable = "CREDENTIALS_DIRECTORY=/etc/vip-elector";
    assert!(failing(site, check)?.contains(variable));
    site.run(&["sh", "-c", &format!("{variable} {check}")])
        .map(drop)
}

fn secrets_of_a_group(site: &Site) -> Outcome {
    let (unit, file) = ("vip-elector@vip.service", "/etc/vip-elector/vip.yml");
    let options = "manage-vip: true, etcd-password-file: @password, etcd-ca-file: @ca.pem, etcd-cert-file: @cert.pem, \
                   etcd-key-file: @key.pem";
    prepare_etcd(site, file, &options.replace('@', "/etc/vip-elector/etcd-"))?;
    site.systemctl(&["daemon-reload"])?;
    let doctor = |flags: &str| {
        site.run(&[
            "sh",
            "-c",
            &format!("vip-elector doctor --verbose {flags} 2>&1 || true"),
        ])
    };
    let (closed, disabled) = (
        "user cannot read /etc/vip-elector/etcd-key.pem",
        format!("{unit} is not enabled"),
    );
    let output = doctor("")?;
    assert!(
        output.contains(closed) && output.contains(&disabled),
        "{output}"
    );
    site.systemctl(&["start", "--no-block", "etcd", unit])?;
    site.wait_for_status(unit, "cannot be read")?;
    until("a problem of the service", Duration::from_secs(30), || {
        let output = failing(site, "vip-elector doctor").map_err(|error| error.to_string())?;
        output
            .lines()
            .any(|line| line.starts_with("problem  service") && line.contains("could not start"))
            .then_some(())
            .ok_or(output)
    })?;

    site.install(
        "vip-elector.service.d/secrets.conf",
        "vip-elector@.service.d/secrets.conf",
    )?;
    let script = "groupadd --system vip-secrets; cd /etc/vip-elector; chgrp vip-secrets etcd-*; chmod 640 etcd-*";
    site.run(&["sh", "-ec", script])?;
    site.systemctl(&["daemon-reload"])?;
    site.systemctl(&["stop", unit])?;
    let output = doctor("")?;
    assert!(!output.contains("user can"), "{output}");
    site.systemctl(&["start", unit])?;
    site.wait_for_address(VIP, true)?;
    site.run(&["sed", "-i", "s/first/second/", file])?;
    for command in ["check-config", "reload", "status"] {
        site.run(&["vip-elector", command])?;
    }
    let output = doctor("")?;
    assert!(
        output.contains(&disabled) && !output.contains("user can"),
        "{output}"
    );
    site.systemctl(&["enable", unit])?;
    site.run(&["chmod", "600", "/etc/vip-elector/etcd-key.pem"])?;
    let output = doctor(&format!("--config={file}"))?;
    assert!(
        output.contains(closed) && output.contains("service is enabled"),
        "{output}"
    );
    let output = doctor("")?;
    assert!(
        output.contains("service's user cannot read") && output.contains("etcd-key.pem"),
        "{output}"
    );
    Ok(())
}

fn without_the_group(site: &Site) -> Outcome {
    let probe = "vip-elector: {health-command: 'ls / | sort'}\n";
    site.group("/etc/vip-manager.yml", KEY, VIP, probe)?;
    site.group("/etc/vip-elector/web.yml", KEY, VIP, probe)?;
    for (file, unit) in [(UNIT, UNIT), ("vip-elector@.service", "vip-elector@web")] {
        let path = format!("/etc/systemd/system/{file}");
        site.run(&["sed", "-i", "s/=@system-service/=@unknown/", &path])?;
        site.systemctl(&["daemon-reload"])?;
        // The unit must define `MANAGE_VIP`, because systemd 257 warns about a reference to an
        // unset variable.
        assert!(site.property(unit, "Environment")?.contains("MANAGE_VIP="));
        site.hold_the_address(file)?;
        site.systemctl(&["start", unit])?;
        site.wait_for_address(VIP, true)?;
        site.systemctl(&["reload", unit])?;
        site.systemctl(&["stop", unit])?;
    }
    Ok(())
}

fn side_by_side(site: &Site) -> Outcome {
    const WEB: &str = "vip-elector@web.service";
    const DATABASE: &str = "vip-elector@pg-main.service";
    site.group(
        "/etc/vip-elector/web.yml",
        "service/web/leader",
        "10.77.0.201",
        "vip-elector: {manage-vip: true}\n",
    )?;
    site.group(
        "/etc/vip-elector/pg-main.yml",
        "service/pg/leader",
        "10.77.0.202",
        "vip-elector: {manage-vip: true, peer-listen: '0.0.0.0:8548', check-id: vip-http}\n",
    )?;
    site.write("/etc/vip-elector/consul-token", "no-secret\n")?;
    site.run(&["chmod", "600", "/etc/vip-elector/consul-token"])?;
    site.install(
        "vip-elector.service.d/token.conf",
        "vip-elector@pg-main.service.d/token.conf",
    )?;
    site.systemctl(&["daemon-reload"])?;
    site.systemctl(&["start", WEB, DATABASE])?;
    for (unit, key, address) in [
        (WEB, "service/web/leader", "10.77.0.201"),
        (DATABASE, "service/pg/leader", "10.77.0.202"),
    ] {
        site.wait_for_address(address, true)?;
        site.wait_for_status(unit, &format!("{address} on vip0"))?;
        let output = site.journal(unit)?;
        let mut warnings = output
            .iter()
            .filter(|entry| entry["PRIORITY"] == "4" && entry["_COMM"] == "vip-elector");
        // In a container, systemd may be unable to apply the unit's `LimitMEMLOCK`. The daemon then
        // warns once.
        let limits = format!("/proc/{}/limits", site.property(unit, "MainPID")?);
        if !site
            .run(&["grep", "locked memory", &limits])?
            .contains("134217728")
        {
            let first = warnings.next().map(message).unwrap_or_default();
            assert!(first.contains("LimitMEMLOCK"), "{first}");
        }
        let none = warnings.next();
        assert!(none.is_none(), "{none:?}");
        assert!(site.key(key)?.contains("host1"));
    }
    // Each daemon has its own runtime directory, and `status` finds the daemon that runs for the
    // group.
    for (file, key) in [
        ("web", "service/web/leader"),
        ("pg-main", "service/pg/leader"),
    ] {
        let file = format!("--vip-manager-config=/etc/vip-elector/{file}.yml");
        let output = site.run(&["vip-elector", "status", "--json", &file])?;
        let output: Value = serde_json::from_str(&output)?;
        let daemon = &output["groups"][0]["daemon"];
        assert_eq!(
            (&daemon["group"], &daemon["role"]),
            (&json!(key), &json!("leader")),
            "{output}"
        );
    }
    // The daemon received the token that only root can read. A daemon that cannot read its token
    // does not start.
    let credential = "/run/credentials/vip-elector@pg-main.service/consul-token";
    assert_eq!(site.run(&["cat", credential])?, "no-secret\n");

    // With no config file given, commands use the running daemons' settings, reading files with the
    // permissions of each daemon's user.
    let all = site.run(&["vip-elector", "status"])?;
    let listed = site.run(&["vip-elector", "switchover"]);
    let listed = listed.err().map(|error| error.to_string());
    let listed = listed.unwrap_or_default();
    for key in ["service/web/leader", "service/pg/leader"] {
        assert!(all.contains(&format!("{key}  host1 leads")), "{all}");
        assert!(listed.contains(&format!("--daemon={key}")), "{listed}");
    }
    let output = site.run(&["vip-elector", "status", "--daemon=service/pg/leader"])?;
    assert!(output.contains("host1 leads for"), "{output}");

    // Commands that apply to the whole host must act on every daemon.
    let checked = site.run(&["vip-elector", "check-config"])?;
    for (command, has) in [(&["drain", "--force"][..], false), (&["resume"], true)] {
        site.run(&[&["vip-elector"], command].concat())?;
        for address in ["10.77.0.201", "10.77.0.202"] {
            assert!(checked.contains(address), "{checked}");
            site.wait_for_address(address, has)?;
        }
    }

    site.write("/etc/vip-elector/web.yml", "trigger-key: [\n")?;
    assert!(site.systemctl(&["reload", WEB]).is_err());
    site.systemctl(&["reload", DATABASE])?;
    site.run(&["vip-elector", "reload", "--daemon=service/pg/leader"])?;

    site.systemctl(&["stop", WEB])?;
    let output = site.run(&["vip-elector", "status"])?;
    assert!(
        output.contains("\nservice/pg/leader  host1 leads"),
        "{output}"
    );
    // An enabled service that is not running must be reported, even though another daemon is
    // running.
    for (verb, is_missed) in [("enable", true), ("disable", false)] {
        site.systemctl(&[verb, WEB])?;
        for command in ["status", "status --check", "doctor"] {
            let output = site.run(&["sh", "-c", &format!("vip-elector {command} || true")])?;
            let names_it = output.contains(&format!("{WEB} is not running"));
            assert_eq!(names_it, is_missed, "{command}: {output}");
        }
    }
    let output = site.run(&["vip-elector", "--complete", "groups"])?;
    assert_eq!(output, "service/pg/leader\n");
    assert!(!site.has("10.77.0.201")?);
    assert!(site.has("10.77.0.202")?);
    assert!(site.run(&["test", "-e", "/run/vip-elector@web/"]).is_err());
    site.run(&["test", "-d", "/run/vip-elector@pg-main/"])?;
    Ok(())
}
