//! Tests of the systemd service with `--manage-vip`: start, reload, stop, and the status that
//! systemd shows.

use libtest_mimic::Trial;

use crate::site::{KEY, Outcome, Site, UNIT, VIP, message, trial};

pub(crate) fn trials() -> Vec<Trial> {
    vec![
        trial(
            "service_is_ready_once_in_election_and_stop_leaves_nothing_behind",
            lives,
        ),
        trial(
            "service_starts_before_consul_and_reports_what_it_waits_for",
            waits,
        ),
        trial(
            "reload_is_reported_to_systemd_and_refused_reload_changes_nothing",
            reloads,
        ),
        trial(
            "stop_lets_running_hook_finish_and_doctor_reports_unit_that_would_not",
            waits_for_hook,
        ),
    ]
}

fn lives(site: &Site) -> Outcome {
    site.hold_the_address(UNIT)?;
    site.systemctl(&["start", UNIT])?;
    assert_eq!(
        site.property(UNIT, "ActiveState")?,
        "active",
        "up as it returns"
    );
    let line = site.wait_for_status(UNIT, "leader of")?;
    let leads = format!("leader of {KEY} since ");
    let holds = format!(", {VIP} on vip0");
    assert!(line.starts_with(&leads), "{line}");
    site.wait_for_status(UNIT, &format!("{holds}; at risk: there is no standby"))?;
    assert!(site.has(VIP)?);

    // The daemon must run as a dynamic user with only CAP_NET_ADMIN and CAP_NET_RAW, which its
    // children do not inherit.
    let user = site.process_field(UNIT, "Uid")?;
    let user: u32 = user.split_whitespace().next().ok_or("no user")?.parse()?;
    assert!(
        (61_184..=65_519).contains(&user),
        "{user} is no dynamic user"
    );
    let two = format!("{:016x}", 1 << 12 | 1 << 13);
    for field in ["CapPrm", "CapEff"] {
        assert_eq!(site.process_field(UNIT, field)?, two, "{field}");
    }
    // The drop-in keeps CAP_DAC_READ_SEARCH and CAP_IPC_LOCK in the bounding set, for units that
    // run as root. The dynamic user cannot gain them.
    let bounds = u64::from_str_radix(&site.process_field(UNIT, "CapBnd")?, 16)?;
    assert_eq!(format!("{:016x}", bounds & !(1 << 2 | 1 << 14)), two);
    assert_eq!(site.process_field(UNIT, "NoNewPrivs")?, "1");
    for field in ["CapInh", "CapAmb"] {
        assert_eq!(site.process_field(UNIT, field)?, "0".repeat(16), "{field}");
    }

    site.run(&["test", "-d", "/run/vip-elector/"])?;
    site.systemctl(&["stop", UNIT])?;
    assert_eq!(site.property(UNIT, "Result")?, "success");
    assert!(!site.has(VIP)?, "the address stays behind");
    let key = site.key(KEY)?;
    let session = key.lines().find(|line| line.starts_with("Session"));
    let session = session.and_then(|line| line.split_whitespace().nth(1));
    assert_eq!(session, Some("-"), "the lock stays behind: {key}");
    assert!(site.run(&["test", "-e", "/run/vip-elector/"]).is_err());
    Ok(())
}

fn waits_for_hook(site: &Site) -> Outcome {
    let configure = |options| site.group("/etc/vip-manager.yml", KEY, VIP, options);
    let is_reported = || {
        let output = site.run(&["sh", "-c", "vip-elector doctor 2>&1 || true"]);
        output.map(|output| output.contains("KillMode=mixed"))
    };
    configure("vip-elector:\n  on-leader: echo hook began; sleep 3; echo hook ended\n")?;
    site.systemctl(&["start", UNIT])?;
    site.wait_for_entry(UNIT, "hook began", 1)?;
    site.systemctl(&["stop", UNIT])?;
    site.wait_for_entry(UNIT, "hook ended", 1)?;

    site.systemctl(&["start", UNIT])?;
    assert!(!is_reported()?);
    site.drop_in(UNIT, "[Service]\nKillMode=control-group\n")?;
    assert!(is_reported()?);
    configure("")?;
    site.systemctl(&["reload", UNIT])?;
    assert!(!is_reported()?);

    for template in ["vip-elector@", "vip-elector-follow@"] {
        let file = format!("{template}.service");
        site.install(&file, &file)?;
        let instance = format!("{template}any.service");
        assert_eq!(site.property(&instance, "KillMode")?, "mixed");
    }
    Ok(())
}

fn waits(site: &Site) -> Outcome {
    // Keep Consul from starting; the unit's `Wants=consul.service` would otherwise start it.
    site.drop_in(
        "consul.service",
        "[Unit]\nConditionPathExists=/etc/consul-may-start\n",
    )?;
    site.systemctl(&["stop", "consul"])?;
    site.systemctl(&["start", UNIT])?;
    let line = site.wait_for_status(UNIT, "127.0.0.1:8500")?;
    assert!(line.starts_with(&format!("joining {KEY}: ")), "{line}");
    site.write("/etc/consul-may-start", "")?;
    site.systemctl(&["start", "consul"])?;
    site.wait_for_status(UNIT, &format!("leader of {KEY} since "))?;
    assert_eq!(site.property(UNIT, "NRestarts")?, "0");
    site.systemctl(&["reload", UNIT])?;
    site.write("/etc/vip-manager.yml", "trigger-key: [\n")?;
    assert!(site.systemctl(&["reload", UNIT]).is_err());
    // Without `--manage-vip`, the daemon needs no capabilities.
    assert_eq!(site.process_field(UNIT, "CapPrm")?, "0".repeat(16));
    assert!(!site.has(VIP)?, "that is vip-manager's");
    Ok(())
}

fn reloads(site: &Site) -> Outcome {
    site.hold_the_address(UNIT)?;
    site.systemctl(&["start", UNIT])?;
    site.wait_for_status(UNIT, "on vip0")?;
    let before = site.key(KEY)?;
    site.group(
        "/etc/vip-manager.yml",
        KEY,
        VIP,
        "vip-elector: {log-level: debug}\n",
    )?;
    site.systemctl(&["reload", UNIT])?;
    site.wait_for_entry(UNIT, "the configuration was reloaded", 1)?;
    site.wait_for(UNIT, "ActiveState", |state| state == "active")?;

    site.group(
        "/etc/vip-manager.yml",
        KEY,
        VIP,
        "vip-elector: {peer-interval: 1s}\n",
    )?;
    assert!(site.systemctl(&["reload", UNIT]).is_err());
    site.wait_for_status(
        UNIT,
        "this host refused a reload: this change needs a restart: peer-interval",
    )?;
    let refused = site.wait_for_entry(
        UNIT,
        "reload failed, and the previous configuration stays active",
        1,
    )?;
    assert_eq!(refused["PRIORITY"], "3");
    site.wait_for(UNIT, "ActiveState", |state| state == "active")?;
    let why = site.journal(UNIT)?;
    let why = why
        .iter()
        .map(message)
        .find(|output| output.contains("this change needs a restart"));
    assert!(
        why.is_some_and(|why| why.contains("peer-interval from 50ms to 1s")),
        "{why:?}"
    );

    assert_eq!(site.key(KEY)?, before, "the lock was touched");
    assert!(site.has(VIP)?);
    assert_eq!(site.property(UNIT, "NRestarts")?, "0");

    site.write("/etc/vip-manager.yml", "trigger-key: [\n")?;
    assert!(site.systemctl(&["reload", UNIT]).is_err());
    site.wait_for_status(UNIT, "is not valid YAML")?;
    site.run(&["vip-elector", "drain", "--force"])?;
    site.wait_for_address(VIP, false)?;
    site.run(&[
        "vip-elector",
        "resume",
        "--vip-manager-config=/etc/vip-manager.yml",
    ])?;
    site.wait_for_address(VIP, true)?;
    site.group("/etc/vip-manager.yml", KEY, VIP, "")?;
    site.systemctl(&["reload", UNIT])?;
    site.wait_for(UNIT, "StatusText", |line| {
        !line.contains("refused a reload")
    })?;
    Ok(())
}
