//! Single-host tests with a real Consul and a real kernel. They check what the daemon does to the
//! VIP and the trigger key, and what it reports to the operator.

use std::error::Error;
use std::process::{Command, Output};
use std::time::{Duration, Instant};

use libtest_mimic::Trial;
use nix::sys::signal::Signal;
use vip_lab::cluster::{Cluster, Host};
use vip_lab::process::{Log, Process};
use vip_lab::time::until;

use crate::health::changed_checks::configure;
use crate::single_host::{LIMIT, Test, command, ends_with, lead, run, shown, start, until_up};
use crate::{DAEMON, LOCK_FLAG};

pub(crate) fn trials() -> Vec<Trial> {
    let tests: [(&str, Test); 15] = [
        (
            "missing_capability_is_reported_before_contacting_consul",
            missing_capability,
        ),
        (
            "invalid_settings_are_reported_together_without_side_effects",
            bad_input,
        ),
        (
            "check_config_prints_result_without_side_effects",
            check_config,
        ),
        ("daemon_refuses_trigger_key_that_is_not_lock", not_a_lock),
        ("vip_added_by_other_program_is_not_removed", foreign_address),
        ("vip_left_by_killed_daemon_is_removed_at_startup", leftover),
        ("externally_removed_vip_is_restored", put_back),
        (
            "vip_is_removed_even_if_last_address_on_interface",
            last_address,
        ),
        (
            "leader_gives_up_lock_while_interface_is_down",
            interface_down,
        ),
        ("daemon_waits_for_missing_interface", interface_gone),
        ("vip_is_removed_from_renamed_interface", interface_renamed),
        ("overwritten_trigger_key_is_restored", overwritten),
        (
            "deleted_trigger_key_is_reacquired_after_lock_delay",
            deleted,
        ),
        (
            "vip_is_removed_during_consul_outage_and_restored_afterwards",
            silent_consul,
        ),
        ("second_signal_exits_daemon_immediately", second_signal),
    ];
    tests
        .map(|(name, test)| Trial::test(name, move || run(test)))
        .into()
}

fn output(mut command: Command) -> Result<(Output, String), Box<dyn Error>> {
    let output = command.output()?;
    let stdout_text = String::from_utf8_lossy(&output.stderr).into_owned();
    Ok((output, stdout_text))
}

fn nothing_is_touched(cluster: &Cluster, host: &Host) -> Result<(), Box<dyn Error>> {
    assert_eq!(host.agent().sessions()?, []);
    assert_eq!(host.agent().key(cluster.key())?, None);
    assert_eq!(shown(host)?, Vec::<String>::new());
    Ok(())
}

fn missing_capability(cluster: &Cluster, host: &Host) -> Result<(), Box<dyn Error>> {
    let without = ["--bounding-set=-net_admin,-net_raw", DAEMON, "--manage-vip"];
    let (output, stdout_text) = output(command(host, "setpriv", &without))?;
    assert_eq!(output.status.code(), Some(77), "{stdout_text}");
    assert!(
        stdout_text.contains("CAP_NET_ADMIN and CAP_NET_RAW"),
        "{stdout_text}"
    );
    assert_eq!(stdout_text.lines().count(), 1, "{stdout_text}");
    nothing_is_touched(cluster, host)
}

fn bad_input(cluster: &Cluster, host: &Host) -> Result<(), Box<dyn Error>> {
    let file = host.directory().join("bad.yml");
    std::fs::write(
        &file,
        "dcs-type: patroni\ndcs-endpoints: []\nip: 10.77.0.300\nnetmask: 255.255.255.0\ninterface: eth7\n",
    )?;
    let mut command = host.command(DAEMON);
    command.arg(format!("--vip-manager-config={}", file.display()));
    command.args([
        "--manage-vip",
        "--ttl=9s",
        "--lock-delay=61s",
        "--token-file=/nowhere",
    ]);
    let (output, stdout_text) = output(command)?;
    assert_eq!(output.status.code(), Some(64), "{stdout_text}");
    let wrong = [
        "dcs-type",
        "dcs-endpoints",
        "10.77.0.300",
        "255.255.255.0",
        "eth7",
        "9s",
        "61s",
        "/nowhere",
        "trigger-key",
    ];
    for wrong in wrong {
        assert!(
            stdout_text.contains(wrong),
            "{wrong} is not in:\n{stdout_text}"
        );
    }
    nothing_is_touched(cluster, host)
}

fn check_config(cluster: &Cluster, host: &Host) -> Result<(), Box<dyn Error>> {
    let (output, stdout_text) = output(command(host, DAEMON, &["check-config", "--manage-vip"]))?;
    assert_eq!(output.status.code(), Some(0), "{stdout_text}");
    let printed = String::from_utf8(output.stdout)?;
    for value in [
        "10.77.0.200",
        "eth0",
        "service/demo/leader",
        "vip-manager.yml line 4",
        "3s",
        "kernel: supports the nftables fence",
        "limits: at most 10000 groups (1 configured) and 256 hosts per group",
        "open files: the daemon needs 193; this shell allows ",
        "a failed leader is replaced after the lock-delay, provided that it has voters",
    ] {
        assert!(printed.contains(value), "{value} is not in:\n{printed}");
    }
    nothing_is_touched(cluster, host)
}

fn not_a_lock(cluster: &Cluster, host: &Host) -> Result<(), Box<dyn Error>> {
    host.agent()
        .put(&format!("/v1/kv/{}", cluster.key()), "settings")?;
    let mut daemon = start(host, &["--manage-vip"])?;
    ends_with(&mut daemon, 1)?;
    let stdout_text = daemon.log.tail(20);
    let words = "trigger-key pre-flight check failed: existing key at 'service/demo/leader' is a \
                 regular KV entry (Flags=0), not a lock key (expected Flags=3304740253564472344)";
    for words in [
        words,
        "consul kv delete service/demo/leader",
        "restart",
        "consul kv put",
    ] {
        assert!(
            stdout_text.contains(words),
            "{words} is not in:\n{stdout_text}"
        );
    }
    assert_eq!(host.agent().sessions()?, []);
    let key = host.agent().key(cluster.key())?.ok_or("the key is gone")?;
    assert_eq!(key.value.as_deref(), Some("settings"));
    Ok(())
}

fn foreign_address(cluster: &Cluster, host: &Host) -> Result<(), Box<dyn Error>> {
    host.namespace()
        .ip(&["address", "add", "10.77.0.200/24", "dev", "eth0"])?;
    let mut daemon = start(host, &["--manage-vip", "--lock-delay=1s"])?;
    daemon.log.wait_for(
        "this host cannot hold the VIP, and cannot be the leader",
        0,
        LIMIT,
    )?;
    daemon
        .log
        .wait_for("remove it, or stop what adds it", 0, LIMIT)?;
    daemon.log.wait_for("standing by", 0, LIMIT)?;
    // With no other host, the lock stays free. The daemon takes it once the manually added VIP is
    // gone.
    let shown_before = shown(host)?;
    assert!(shown_before[0].contains("10.77.0.200/24") && shown_before[0].contains("forever"));
    let free = host
        .agent()
        .key(cluster.key())?
        .is_none_or(|key| key.session.is_none());
    assert!(free, "it leads without being able to hold the address");
    host.namespace()
        .ip(&["address", "del", "10.77.0.200/24", "dev", "eth0"])?;
    daemon.log.wait_for("*** LOCK ACQUIRED ***", 0, LIMIT)?;
    until_up(host, true)?;
    daemon.process.signal(Signal::SIGTERM)?;
    ends_with(&mut daemon, 0)
}

fn leftover(_: &Cluster, host: &Host) -> Result<(), Box<dyn Error>> {
    // With this lock-delay, the kernel alone would keep the VIP for 15 s.
    let mut daemon = lead(host, &["--lock-delay=20s", "--ttl=20s"])?;
    daemon.process.signal(Signal::SIGKILL)?;
    let _ = daemon.process.wait(LIMIT)?;
    assert_eq!(shown(host)?.len(), 1, "the kernel keeps it for a while");
    // Make Consul unreachable: the new daemon must remove the leftover VIP without waiting for it.
    host.namespace().ip(&["link", "set", "lo", "down"])?;
    let killed = Instant::now();
    let next = start(host, &["--manage-vip"])?;
    next.log.wait_for("address removed", 0, LIMIT)?;
    assert_eq!(shown(host)?, Vec::<String>::new());
    assert!(
        killed.elapsed() < Duration::from_secs(10),
        "the kernel may have done it"
    );
    Ok(())
}

fn put_back(_: &Cluster, host: &Host) -> Result<(), Box<dyn Error>> {
    configure(host, "announce-count: 1")?;
    let daemon = lead(host, &["--lock-delay=20s", "--ttl=20s"])?;
    // A gratuitous ARP or a lock confirmation would also make the daemon notice the missing VIP.
    // With Consul frozen and announcements over, only netlink events can restore the VIP several
    // times within one lease.
    host.store().signal(Signal::SIGSTOP)?;
    for _ in 0..4 {
        let mark = daemon.log.len();
        host.namespace()
            .ip(&["address", "del", "10.77.0.200/32", "dev", "eth0"])?;
        daemon.log.wait_for("address added", mark, LIMIT)?;
        until_up(host, true)?;
    }
    Ok(())
}

fn last_address(_: &Cluster, host: &Host) -> Result<(), Box<dyn Error>> {
    host.namespace().ip(&["address", "flush", "dev", "eth0"])?;
    let mut daemon = lead(host, &[])?;
    // The interface has no other address in the VIP's subnet, so the subnet route must come and go
    // with the VIP.
    let network = ["route", "show", "10.77.0.0/24"];
    let route = host.namespace().ip(&network)?;
    assert!(route.contains("dev eth0"), "{route}");
    daemon.process.signal(Signal::SIGTERM)?;
    ends_with(&mut daemon, 0)?;
    assert_eq!(shown(host)?, Vec::<String>::new());
    assert_eq!(host.namespace().ip(&network)?, "");
    Ok(())
}

fn interface_down(cluster: &Cluster, host: &Host) -> Result<(), Box<dyn Error>> {
    let daemon = lead(host, &["--lock-delay=1s"])?;
    let mark = daemon.log.len();
    host.namespace().ip(&["link", "set", "eth0", "down"])?;
    daemon.log.wait_for("*** LOCK LOST ***", mark, LIMIT)?;
    until_up(host, false)?;
    until("the lock to be given up", LIMIT, || {
        match host.agent().key(cluster.key()) {
            Ok(Some(key)) if key.session.is_none() && key.value.is_none() => Ok(()),
            key => Err(format!("{key:?}")),
        }
    })?;
    let mark = daemon.log.len();
    host.namespace().ip(&["link", "set", "eth0", "up"])?;
    daemon.log.wait_for("*** LOCK ACQUIRED ***", mark, LIMIT)?;
    until_up(host, true)
}

fn interface_gone(_: &Cluster, host: &Host) -> Result<(), Box<dyn Error>> {
    host.namespace().ip(&[
        "link", "add", "eth9", "type", "veth", "peer", "name", "eth8",
    ])?;
    host.namespace().ip(&["link", "set", "eth9", "up"])?;
    host.namespace().ip(&["link", "set", "eth8", "up"])?;
    let file = host.directory().join("eth9.yml");
    let text = std::fs::read_to_string(host.directory().join("vip-manager.yml"))?;
    std::fs::write(&file, text.replace("eth0", "eth9"))?;
    let mut command = host.command(DAEMON);
    command
        .args(["--manage-vip", "--lock-delay=1s", "--vip-manager-config"])
        .arg(&file);
    let log = Log::default();
    let _process = Process::start(command, &log, &host.directory().join("daemon.log"))?;
    until_up(host, true)?;
    let mark = log.len();
    host.namespace().ip(&["link", "del", "eth9"])?;
    log.wait_for("the interface does not exist", mark, LIMIT)?;
    log.wait_for("*** LOCK LOST ***", mark, LIMIT)?;
    host.namespace().ip(&[
        "link", "add", "eth9", "type", "veth", "peer", "name", "eth8",
    ])?;
    host.namespace().ip(&["link", "set", "eth9", "up"])?;
    host.namespace().ip(&["link", "set", "eth8", "up"])?;
    until_up(host, true)
}

fn interface_renamed(cluster: &Cluster, host: &Host) -> Result<(), Box<dyn Error>> {
    let daemon = lead(host, &["--lock-delay=20s", "--ttl=20s"])?;
    let mark = daemon.log.len();
    // The kernel alone would keep the VIP for 15 s, so the daemon must remove it before releasing
    // the lock.
    host.namespace().ip(&["link", "set", "eth0", "down"])?;
    daemon.log.wait_for("address removed", mark, LIMIT)?;
    let mark = daemon.log.len();
    host.namespace().ip(&["link", "set", "eth0", "up"])?;
    daemon.log.wait_for("address added", mark, LIMIT)?;
    let mark = daemon.log.len();
    host.namespace()
        .ip(&["link", "set", "eth0", "name", "lan0"])?;
    daemon.log.wait_for("address removed", mark, LIMIT)?;
    assert_eq!(shown(host)?, Vec::<String>::new());
    daemon
        .log
        .wait_for("the interface does not exist", mark, LIMIT)?;
    until("the lock to be given up", LIMIT, || {
        match host.agent().key(cluster.key()) {
            Ok(Some(key)) if key.session.is_none() && key.value.is_none() => Ok(()),
            key => Err(format!("{key:?}")),
        }
    })?;
    Ok(())
}

fn overwritten(cluster: &Cluster, host: &Host) -> Result<(), Box<dyn Error>> {
    let daemon = lead(host, &["--lock-delay=1s"])?;
    let mark = daemon.log.len();
    host.agent()
        .put(&format!("/v1/kv/{}", cluster.key()), "vandal")?;
    daemon
        .log
        .wait_for("another client overwrote the trigger key", mark, LIMIT)?;
    until("the key to be set right", LIMIT, || {
        match host.agent().key(cluster.key()) {
            Ok(Some(key)) if key.value.as_deref() == Some("web1") && key.flags == LOCK_FLAG => {
                Ok(())
            }
            key => Err(format!("{key:?}")),
        }
    })?;
    let lost = daemon
        .log
        .read(|lines| lines.iter().any(|line| line.text.contains("LOCK LOST")));
    assert!(!lost, "the lock was ours all the time");
    Ok(())
}

fn deleted(cluster: &Cluster, host: &Host) -> Result<(), Box<dyn Error>> {
    let daemon = lead(host, &["--lock-delay=3s"])?;
    let mark = daemon.log.len();
    let delete = [serde_json::json!({ "KV": { "Verb": "delete", "Key": cluster.key() } })];
    let deleted_at = Instant::now();
    host.agent()
        .put("/v1/txn", &serde_json::to_string(&delete)?)?;
    daemon
        .log
        .wait_for("the trigger key was deleted", mark, LIMIT)?;
    until_up(host, false)?;
    let again = daemon.log.wait_for("*** LOCK ACQUIRED ***", mark, LIMIT)?;
    let waited = again.at - deleted_at;
    assert!(
        waited >= Duration::from_secs(3),
        "taken again after {waited:?}"
    );
    until_up(host, true)
}

fn silent_consul(cluster: &Cluster, host: &Host) -> Result<(), Box<dyn Error>> {
    // Disable the liveness check, because it would end the session that must survive the outage.
    // Without that check, a key's first leader waits for twice the TTL, so mark the lock as
    // released first.
    let released = format!(
        "/v1/kv/{}?flags={}",
        cluster.key(),
        vip_store::consul::lock::LOCK_FLAG
    );
    host.agent().put(&released, "")?;
    let daemon = lead(host, &["--lock-delay=3s", "--liveness-ttl=0s"])?;
    let session = host.agent().key(cluster.key())?.and_then(|key| key.session);
    let mark = daemon.log.len();
    host.namespace().ip(&["link", "set", "lo", "down"])?;
    let cut = Instant::now();
    until_up(host, false)?;
    let gone = cut.elapsed();
    let lost = daemon.log.wait_for("*** LOCK LOST ***", mark, LIMIT)?;
    assert!(
        lost.text.contains("the leader's lease expired"),
        "{}",
        lost.text
    );
    host.namespace().ip(&["link", "set", "lo", "up"])?;
    daemon.log.wait_for("*** LOCK ACQUIRED ***", mark, LIMIT)?;
    until_up(host, true)?;
    let now = host.agent().key(cluster.key())?.and_then(|key| key.session);
    assert_eq!(
        session, now,
        "the session outlived the silence, so the same one leads on"
    );
    // The lease is 3 s minus a safety margin. The extra 2 s allow for a slow machine.
    assert!(
        gone < Duration::from_secs(5),
        "the address went after {gone:?}"
    );
    let troubles = daemon.log.read(|lines| {
        let says = |line: &&vip_lab::process::Line| line.text.contains("request failed; retrying");
        lines.iter().skip(mark).filter(says).count()
    });
    assert_eq!(
        troubles,
        1,
        "one line a change of state:\n{}",
        daemon.log.tail(20)
    );
    Ok(())
}

fn second_signal(_: &Cluster, host: &Host) -> Result<(), Box<dyn Error>> {
    let mut daemon = lead(host, &["--lock-delay=20s", "--ttl=20s"])?;
    // Freeze Consul, so that the shutdown blocks on releasing the session.
    let consul = host.store();
    consul.signal(Signal::SIGSTOP)?;
    daemon.process.signal(Signal::SIGTERM)?;
    daemon.log.wait_for("address removed", 0, LIMIT)?;
    assert_eq!(
        shown(host)?,
        Vec::<String>::new(),
        "the address does not wait for consul"
    );
    daemon.process.signal(Signal::SIGINT)?;
    ends_with(&mut daemon, 1)?;
    let log = &daemon.log;
    log.wait_for("exited without releasing the lock", 0, LIMIT)?;
    let stdout_text = log.tail(20);
    assert!(!stdout_text.contains("shutdown timed out"), "{stdout_text}");
    Ok(())
}
