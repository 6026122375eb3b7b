//! Tests of a daemon that is killed, that freezes, or that cannot start.

use std::error::Error;
use std::io::{self, Write};
use std::time::Duration;

use libtest_mimic::Trial;
use serde_json::Value;
use vip_lab::process::{Log, Process};
use vip_lab::time::until;

use crate::site::{KEY, LIMIT, Outcome, Site, UNIT, VIP, message, trial};

pub(crate) fn trials() -> Vec<Trial> {
    vec![
        trial("killed_daemon_is_restarted_and_keeps_lock_and_vip", killed),
        trial(
            "watchdog_kills_frozen_daemon_and_other_daemon_leads",
            frozen,
        ),
        trial("aborted_daemon_is_restarted_after_delay", aborted),
        trial("daemon_that_cannot_start_is_retried_periodically", refused),
    ]
}

fn killed(site: &Site) -> Outcome {
    const ROUNDS: usize = 5;
    // With this lock-delay, the kernel keeps the VIP for 4 s after the daemon dies. That is enough
    // for a restart even on a busy machine.
    site.group(
        "/etc/vip-manager.yml",
        KEY,
        VIP,
        "vip-elector: {lock-delay: 6s}\n",
    )?;
    site.hold_the_address(UNIT)?;
    site.systemctl(&["start", UNIT])?;
    site.wait_for_status(UNIT, "on vip0")?;
    let before = site.key(KEY)?;
    let (events, monitor) = address_events(site)?;
    for round in 1..=ROUNDS {
        let process = site.property(UNIT, "MainPID")?;
        site.systemctl(&["kill", "--signal=SIGKILL", UNIT])?;
        site.wait_for_entry(UNIT, "resumed the previous process's session", round)?;
        site.wait_for_entry(UNIT, "*** LOCK ACQUIRED ***", round + 1)?;
        let took = took(site, round)?;
        let _ = writeln!(
            io::stderr(),
            "from the end of one to the lock of the next: {took:?}"
        );
        site.wait_for(UNIT, "MainPID", |now| now != process && now != "0")?;
    }
    assert_eq!(site.property(UNIT, "NRestarts")?, ROUNDS.to_string());
    assert_eq!(site.key(KEY)?, before, "the lock was lost, or touched");
    assert!(site.has(VIP)?);
    drop(monitor);
    let gone = events.read(|lines| {
        lines
            .iter()
            .find(|line| line.text.contains("Deleted"))
            .cloned()
    });
    assert!(gone.is_none(), "the address was away: {gone:?}");
    Ok(())
}

/// Returns the time from systemd logging the daemon's `round`th kill until the next process has the
/// lock.
fn took(site: &Site, round: usize) -> Result<Duration, Box<dyn Error>> {
    let ended = site.wait_for_entry(UNIT, "Main process exited, code=killed", round)?;
    let leads = site.wait_for_entry(UNIT, "*** LOCK ACQUIRED ***", round + 1)?;
    Ok(moment(&leads)?.saturating_sub(moment(&ended)?))
}

/// Returns when an entry of the journal was written, as the time since boot.
fn moment(entry: &Value) -> Result<Duration, Box<dyn Error>> {
    let at = entry["__MONOTONIC_TIMESTAMP"].as_str().ok_or("no time")?;
    Ok(Duration::from_micros(at.parse()?))
}

fn address_events(site: &Site) -> Result<(Log, Process), Box<dyn Error>> {
    let log = Log::default();
    let mut command = site.machine().network().command("ip");
    command.args(["-o", "monitor", "address"]);
    let process = Process::start(command, &log, &site.machine().path("/root/addresses.log"))?;
    // Wait for one refresh of the VIP, to be sure that `ip monitor` is running and will see later
    // changes.
    log.wait_for(VIP, 0, LIMIT)?;
    Ok((log, process))
}

fn frozen(site: &Site) -> Outcome {
    observe_pauses(site, "WatchdogSec=3s\n")?;
    site.systemctl(&["start", UNIT])?;
    site.wait_for_status(UNIT, "leader of")?;
    // A healthy daemon keeps notifying the watchdog, so it must outlive the watchdog's timeout.
    let process = site.property(UNIT, "MainPID")?;
    std::thread::sleep(Duration::from_secs(7));
    assert_eq!(site.property(UNIT, "MainPID")?, process);

    site.systemctl(&["kill", "--signal=SIGSTOP", UNIT])?;
    site.wait_for_entry(UNIT, "Watchdog timeout", 1)?;
    site.wait_for_entry(UNIT, "Failed with result 'watchdog'", 1)?;
    site.wait_for(UNIT, "MainPID", |now| now != process && now != "0")?;
    site.wait_for_entry(UNIT, "*** LOCK ACQUIRED ***", 2)?;
    site.wait_for_status(UNIT, "leader of")?;
    assert_eq!(site.property(UNIT, "NRestarts")?, "1");
    assert_eq!(pauses(site)?, 0, "it was to be at once");
    Ok(())
}

fn aborted(site: &Site) -> Outcome {
    observe_pauses(site, "")?;
    site.systemctl(&["start", UNIT])?;
    site.wait_for_status(UNIT, "leader of")?;
    // For comparison, first use SIGKILL, after which the restart must be immediate.
    site.systemctl(&["kill", "--signal=SIGKILL", UNIT])?;
    site.wait_for_entry(UNIT, "*** LOCK ACQUIRED ***", 2)?;
    assert_eq!(pauses(site)?, 0, "after a SIGKILL");

    // SIGABRT is the signal that a panic raises.
    site.systemctl(&["kill", "--signal=SIGABRT", UNIT])?;
    site.wait_for_entry(UNIT, "*** LOCK ACQUIRED ***", 3)?;
    assert_eq!(pauses(site)?, 1, "after an abort");
    let ended = moment(&site.wait_for_entry(UNIT, "Main process exited", 2)?)?;
    let again = moment(&site.wait_for_entry(UNIT, "Scheduled restart job", 2)?)?;
    let apart = again.saturating_sub(ended);
    assert!(apart >= Duration::from_secs(2), "again after {apart:?}");
    assert_eq!(site.property(UNIT, "NRestarts")?, "2");
    Ok(())
}

/// Wraps `sleep` so that the unit logs each pause before a restart, and adds the lines `more` to
/// its `[Service]` section.
fn observe_pauses(site: &Site, more: &str) -> Outcome {
    const SLEEP: &str = "/opt/observer/sleep";
    site.write(
        SLEEP,
        "#!/bin/sh\necho \"pauses for $1\"\nexec /bin/sleep \"$1\"\n",
    )?;
    site.run(&["chmod", "755", SLEEP])?;
    let path = "Environment=PATH=/opt/observer:/usr/bin:/bin";
    site.drop_in(UNIT, &format!("[Service]\n{path}\n{more}"))
}

fn pauses(site: &Site) -> Result<usize, Box<dyn Error>> {
    let entries = site.journal(UNIT)?;
    let output = entries.iter().map(message);
    Ok(output
        .filter(|output| output.starts_with("pauses for"))
        .count())
}

fn refused(site: &Site) -> Outcome {
    site.write("/etc/vip-manager.yml", "ip: nonsense\n")?;
    assert!(site.systemctl(&["start", UNIT]).is_err(), "its start fails");
    let entries = site.journal(UNIT)?;
    let mut output = entries.iter().map(message);
    assert!(
        output.any(|output| output.contains("trigger-key")),
        "the reason is in the journal"
    );
    site.wait_for_status(UNIT, "trigger-key")?;
    // Restarts must be at least 2 s apart. Restarting every 20 ms would produce hundreds of
    // attempts.
    until("the third try", LIMIT, || {
        let tries = site
            .property(UNIT, "NRestarts")
            .map_err(|error| error.to_string())?;
        let number: u32 = tries.parse().map_err(|_| tries.clone())?;
        if number >= 3 { Ok(()) } else { Err(tries) }
    })?;
    let entries = site.journal(UNIT)?;
    let ends = entries
        .iter()
        .filter(|entry| message(entry).contains("Main process exited"))
        .map(moment)
        .collect::<Result<Vec<_>, _>>()?;
    for pair in ends.windows(2) {
        let apart = pair[1].saturating_sub(pair[0]);
        assert!(
            apart >= Duration::from_secs(2),
            "tried again after {apart:?}"
        );
    }
    assert!(ends.len() >= 3, "{ends:?}");
    // systemd never stops retrying, so fixing the file is enough to bring the service up.
    site.group("/etc/vip-manager.yml", KEY, VIP, "")?;
    site.wait_for(UNIT, "ActiveState", |state| state == "active")?;
    site.wait_for_status(UNIT, "leader of")?;
    Ok(())
}
