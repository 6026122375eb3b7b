//! Tests that `health-unit` agrees with `systemctl is-active`, from inside the units' sandbox. The machine has no D-Bus
//! daemon unless a test starts one.

use libtest_mimic::Trial;

use crate::site::{KEY, Outcome, Site, UNIT, VIP, message, trial};

const TEMPLATE: &str = "vip-elector@web.service";
const SOCKET: &str = "vip-elector-is-active.socket";

/// A unit that stays in its start, reload or stop phase for as long as the file `/run/hold-PHASE`
/// exists.
const SERVICE: &str = "[Service]
Type=notify
NotifyAccess=all
ExecStart=/bin/sh -c 'sh /etc/step start; systemd-notify --ready; exec sleep 1000'
ExecReload=/bin/sh /etc/step reload
ExecStop=/bin/sh /etc/step stop
";
const STEP: &str = "for _ in $(seq 900); do [ -e /run/hold-$1 ] || break; sleep 0.1; done";

pub(crate) fn trials() -> Vec<Trial> {
    vec![
        trial("health_unit_tracks_every_service_state", states),
        trial("health_unit_accepts_aliases_instances_and_oneshots", names),
        trial("health_unit_tolerates_busy_systemd", busy),
        trial(
            "health_unit_still_works_with_released_unit_file_and_warns",
            released,
        ),
        trial("health_unit_needs_no_socket_as_root", as_root),
        trial("health_unit_follows_services_behind_wrapper", wrapper),
        trial(
            "health_unit_follows_wrapper_without_socket",
            wrapper_as_root,
        ),
        trial("health_unit_that_does_not_exist_is_reported", missing),
        trial(
            "health_unit_socket_treats_input_as_unit_name_and_never_as_command",
            bad_lines,
        ),
    ]
}

fn states(site: &Site) -> Outcome {
    prepare(site, "db")?;
    site.systemctl(&["start", TEMPLATE])?;
    through_all_states(site)
}

fn as_root(site: &Site) -> Outcome {
    prepare(site, "db")?;
    shell(site, &format!("rm /etc/systemd/system/{SOCKET}"))?;
    site.drop_in(TEMPLATE, "[Service]\nDynamicUser=no\n")?;
    site.systemctl(&["start", TEMPLATE])?;
    through_all_states(site)
}

fn through_all_states(site: &Site) -> Outcome {
    for (script, state, leads) in [
        // Start with the active state. A freshly started daemon has no VIP anyway, so an inactive
        // service would prove nothing.
        ("systemctl start db", "active", true),
        ("systemctl stop db", "inactive", false),
        (
            "touch /run/hold-start; systemctl start --no-block db",
            "activating",
            false,
        ),
        ("rm /run/hold-start", "active", true),
        (
            "touch /run/hold-reload; systemctl reload --no-block db",
            "reloading",
            true,
        ),
        ("rm /run/hold-reload", "active", true),
        (
            "touch /run/hold-stop; systemctl stop --no-block db",
            "deactivating",
            false,
        ),
        ("rm /run/hold-stop; systemctl start db", "active", true),
        ("systemctl kill -s KILL db", "failed", false),
    ] {
        shell(site, script)?;
        site.wait_for("db", "ActiveState", |current| current == state)?;
        await_tries(site)?;
        site.wait_for_address(VIP, leads)
            .map_err(|error| format!("while the service is {state}: {error}"))?;
    }
    site.wait_for_entry(TEMPLATE, "db.service is not running (deactivating)", 1)?;
    Ok(())
}

/// Tests unit aliases, template instances and oneshot services. The daemon runs in
/// `vip-elector.service`, which also has a user namespace, and D-Bus is running.
fn names(site: &Site) -> Outcome {
    prepare(site, r"[other-name, 'db@16\x2dmain', once]")?;
    start_dbus(site)?;
    let all = ["db", r"db@16\x2dmain", "once"];
    site.systemctl(&[&["start"], &all[..]].concat())?;
    shell(
        site,
        "sed '/manage-vip/d' /etc/vip-elector/web.yml >/etc/vip-manager.yml",
    )?;
    site.systemctl(&["start", UNIT])?;
    for (unit, count) in all.into_iter().zip(1..) {
        site.wait_for_entry(UNIT, "LOCK ACQUIRED", count)?;
        site.systemctl(&["stop", unit])?;
        site.wait_for_entry(UNIT, "LOCK LOST", count)?;
        site.wait_for_status(UNIT, "is not running")?;
        site.systemctl(&["start", unit])?;
    }
    Ok(())
}

fn wrapper(site: &Site) -> Outcome {
    const ONE: &str = r"'pg@1\x2da'";
    prepare(site, "[pg, once, worker]")?;
    let oneshot =
        |program| format!("[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart={program}\n");
    // `After=` keeps the parts loaded without starting them.
    let wrapper = format!(
        "[Unit]\nAfter=pg@1\\x2da.service pg@2.service\n{}",
        oneshot("/bin/true")
    );
    site.write("/etc/systemd/system/pg.service", &wrapper)?;
    let part =
        "[Unit]\nPartOf=pg.service\n[Service]\nExecStart=/bin/sleep 1000\nPIDFile=/run/pg.pid\n";
    site.write("/etc/systemd/system/pg@.service", part)?;
    // A oneshot service that does real work is no wrapper, so its failed part must not matter.
    site.write(
        "/etc/systemd/system/worker.service",
        &oneshot("/bin/sleep 0"),
    )?;
    let extra = "[Unit]\nPartOf=worker.service\n[Service]\nExecStart=/bin/false\n";
    site.write("/etc/systemd/system/extra.service", extra)?;
    shell(
        site,
        "systemctl daemon-reload; systemctl start pg once worker extra",
    )?;
    site.wait_for("extra", "ActiveState", |state| state == "failed")?;
    site.systemctl(&["start", TEMPLATE])?;
    site.wait_for_address(VIP, true)?;
    for (script, leads) in [
        // No part has ever run, as when Patroni runs the database.
        ("true".to_owned(), true),
        (format!("systemctl start {ONE} pg@2"), true),
        ("systemctl stop pg@2".to_owned(), true),
        (format!("systemctl kill -s KILL {ONE}"), false),
        (format!("systemctl start {ONE}"), true),
        (format!("systemctl stop {ONE}"), false),
        // Another program starts the service that systemd has run before, and the service dies.
        ("systemd-run --unit=other sleep 1000; systemctl show --value -p MainPID other >/run/pg.pid".to_owned(), true),
        ("systemctl stop other".to_owned(), false),
    ] {
        shell(site, &script)?;
        await_tries(site)?;
        site.wait_for_address(VIP, leads)
            .map_err(|error| format!("after {script}: {error}"))?;
    }
    site.wait_for_entry(
        TEMPLATE,
        r"its service pg@1\x2da.service is not running (failed)",
        1,
    )?;
    assert!(!has_logged(site, "cannot query systemd")?);
    Ok(())
}

fn wrapper_as_root(site: &Site) -> Outcome {
    shell(site, &format!("rm /etc/systemd/system/{SOCKET}"))?;
    site.drop_in(TEMPLATE, "[Service]\nDynamicUser=no\n")?;
    wrapper(site)
}

fn missing(site: &Site) -> Outcome {
    prepare(site, "dbb")?;
    site.systemctl(&["start", TEMPLATE])?;
    site.wait_for_status(TEMPLATE, "health-unit dbb.service does not exist")?;
    let report = site.run(&["sh", "-c", "vip-elector doctor --verbose || true"])?;
    assert!(report.contains("install the unit"), "{report}");
    assert!(!report.contains("systemctl start dbb"), "{report}");
    // The daemon's runtime directory differs from the default that `doctor` itself would use.
    assert!(
        report.contains("/run/vip-elector@web is writable"),
        "{report}"
    );
    Ok(())
}

fn busy(site: &Site) -> Outcome {
    prepare(site, "[other-name, once]")?;
    site.systemctl(&["start", "db", "once"])?;
    site.systemctl(&["start", TEMPLATE])?;
    site.wait_for_address(VIP, true)?;
    // systemd answers no requests while its generators run. Make that take longer than the health
    // check's timeout.
    site.write(
        "/etc/systemd/system-generators/slow",
        "#!/bin/sh\nsleep 3\n",
    )?;
    for script in [
        "chmod +x /etc/systemd/system-generators/slow; systemctl daemon-reload",
        "systemctl daemon-reexec; timeout 30 sh -c 'until systemctl is-active db; do sleep 0.1; done'",
        "systemctl kill -s KILL 'vip-elector-is-active@*'",
        "systemctl kill -s STOP 'vip-elector-is-active@*'",
    ] {
        shell(site, script)?;
        await_tries(site)?;
        assert!(!has_logged(site, "not healthy")?, "{script}");
        assert!(site.has(VIP)?, "{script}");
    }
    // A service that stops must be noticed even while the `is-active` helper is frozen.
    site.systemctl(&["stop", "once"])?;
    site.wait_for_entry(TEMPLATE, "not healthy", 1)?;
    Ok(site.wait_for_address(VIP, false)?)
}

fn released(site: &Site) -> Outcome {
    prepare(site, "db")?;
    // Simulate the previous release's unit, which differs only in not referring to the `is-active`
    // socket.
    shell(
        site,
        "sed -i /is-active/d /etc/systemd/system/vip-elector@.service; systemctl daemon-reload",
    )?;
    site.systemctl(&["start", "db", TEMPLATE])?;
    site.wait_for_address(VIP, true)?;
    site.wait_for_entry(TEMPLATE, &format!("systemctl enable --now {SOCKET}"), 1)?;
    site.systemctl(&["stop", "db"])?;
    site.wait_for_address(VIP, false)?;
    site.systemctl(&["start", "db"])?;
    site.wait_for_address(VIP, true)?;

    // Simulate a package upgrade: install the new unit and send SIGUSR2.
    let lock = site.key(KEY)?;
    let session = lock.lines().find(|line| line.starts_with("Session"));
    site.install("vip-elector@.service", "vip-elector@.service")?;
    site.systemctl(&["daemon-reload"])?;
    site.systemctl(&["kill", "--kill-who=main", "--signal=USR2", TEMPLATE])?;
    site.wait_for(SOCKET, "NConnections", |count| count == "1")?;
    await_tries(site)?;
    assert!(site.key(KEY)?.contains(session.ok_or("no session")?));
    assert!(site.has(VIP)?);
    shell(site, "touch /run/hold-stop; systemctl stop --no-block db")?;
    Ok(site.wait_for_address(VIP, false)?)
}

fn bad_lines(site: &Site) -> Outcome {
    const CLIENT: &str = r#"use IO::Socket::UNIX; alarm 120; $SIG{PIPE} = "IGNORE";
my $s = IO::Socket::UNIX->new("/run/vip-elector-is-active.sock") or die;
for ('--version', '$(echo consul)', 'x; echo active', 'x consul', '', '*.nothing', 'consul') {
    print $s "$_\n"; print <$s> eq "active\n" ? "yes " : "no ";
}
for (1..32) { print $s "x" x 2**20 or do { print "closed"; last } }"#;
    site.systemctl(&["start", SOCKET])?;
    assert_eq!(
        site.run(&["perl", "-e", CLIENT])?,
        "no no no no no no yes closed"
    );
    Ok(())
}

/// Writes the test services, and the config of a group that checks `units` and turns unhealthy
/// after one failure. Its health command appends a line to `tries` on each run.
fn prepare(site: &Site, units: &str) -> Outcome {
    site.write("/etc/step", STEP)?;
    site.write("/etc/systemd/system/db.service", SERVICE)?;
    site.write("/etc/systemd/system/db@.service", SERVICE)?;
    let once = "[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=/bin/true\n";
    site.write("/etc/systemd/system/once.service", once)?;
    let own = format!(
        "vip-elector:
  manage-vip: true
  lock-delay: 10s
  health-unit: {units}
  health-command: echo >>$RUNTIME_DIRECTORY/tries
  health-interval: 200ms
  health-timeout: 2s
  health-fall: 1
  health-rise: 1
"
    );
    site.group("/etc/vip-elector/web.yml", KEY, VIP, &own)?;
    shell(
        site,
        "ln -s db.service /etc/systemd/system/other-name.service; systemctl daemon-reload",
    )
}

/// Waits until the daemon has run its checks a few more times.
fn await_tries(site: &Site) -> Outcome {
    let wait = "cd /run/vip-elector@web; for _ in 1 2 3 4 5; do rm -f tries; until [ -e tries ]; do sleep 0.05; done; done";
    site.run(&["timeout", "40", "sh", "-ec", wait]).map(drop)
}

fn start_dbus(site: &Site) -> Outcome {
    shell(
        site,
        "rm /etc/systemd/system/dbus.s*; systemd-sysusers; systemctl daemon-reload; systemctl start dbus",
    )
}

fn has_logged(site: &Site, text: &str) -> Result<bool, Box<dyn std::error::Error>> {
    let entries = site.journal(TEMPLATE)?;
    Ok(entries.iter().any(|entry| message(entry).contains(text)))
}

fn shell(site: &Site, script: &str) -> Outcome {
    site.run(&["sh", "-ec", script]).map(drop)
}
