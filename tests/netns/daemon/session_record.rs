//! Tests of the session record that a daemon leaves in its runtime directory, and of how the next
//! process uses it.

use std::error::Error;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use libtest_mimic::Trial;
use nix::fcntl::{FcntlArg, fcntl};
use nix::libc;
use nix::sys::signal::Signal;
use serde_json::Value;
use vip_lab::cluster::{Cluster, Host};
use vip_lab::observer::Change;
use vip_lab::process::{Log, Process};
use vip_lab::time::until;

use crate::single_host::{Daemon, LIMIT, Test, ends_with, lead, run, shown, start, until_up};
use crate::{DAEMON, LOCK_FLAG};

/// Options with which a killed daemon's session survives for at least 20 s and its VIP for 15 s. No
/// test in this file waits for either to expire.
const LONG: [&str; 3] = ["--manage-vip", "--lock-delay=20s", "--ttl=20s"];

const SHORT: [&str; 3] = ["--manage-vip", "--lock-delay=3s", "--ttl=20s"];

pub(crate) fn trials() -> Vec<Trial> {
    let tests: [(&str, Test); 15] = [
        ("restarted_leader_adopts_session_and_keeps_leading", adopted),
        ("restarted_standby_adopts_its_session", standby_adopted),
        (
            "host_without_nftables_fence_raises_lock_delay_and_reuses_its_session",
            unfenced,
        ),
        ("ended_session_is_not_adopted", dead),
        ("session_of_other_owner_is_not_adopted", foreign),
        ("session_from_earlier_boot_is_destroyed", other_boot),
        (
            "session_recorded_as_no_longer_reusable_is_destroyed_on_restart",
            spent,
        ),
        (
            "session_with_different_lease_parameters_is_destroyed",
            other_lease_params,
        ),
        (
            "leftover_vip_on_previously_configured_interface_is_removed",
            other_interface,
        ),
        ("corrupt_session_record_is_ignored", garbage),
        ("second_daemon_for_same_group_is_refused", second),
        ("second_daemon_for_same_vip_is_refused", elsewhere),
        (
            "file_lock_held_by_unrelated_process_does_not_block_daemon",
            stray_lock,
        ),
        (
            "unrelated_file_lock_does_not_hide_lock_of_running_daemon",
            covered_lock,
        ),
        (
            "without_kernel_lease_vip_has_no_lifetime_and_daemon_removes_it",
            no_kernel_lease,
        ),
    ];
    tests
        .map(|(name, test)| Trial::test(name, move || run(test)))
        .into()
}

fn record(host: &Host) -> PathBuf {
    host.directory().join("run/service_2fdemo_2fleader.session")
}

fn kill(daemon: &mut Daemon) -> Result<(), Box<dyn Error>> {
    daemon.process.signal(Signal::SIGKILL)?;
    daemon.process.wait(LIMIT)?;
    Ok(())
}

/// Applies `change` to the JSON of the session record on disk.
fn rewrite(host: &Host, change: fn(&mut Value)) -> Result<(), Box<dyn Error>> {
    let mut value: Value = serde_json::from_slice(&fs::read(record(host))?)?;
    change(&mut value);
    fs::write(record(host), value.to_string())?;
    Ok(())
}

fn holder(cluster: &Cluster, host: &Host) -> Result<Option<String>, Box<dyn Error>> {
    Ok(host.agent().key(cluster.key())?.and_then(|key| key.session))
}

fn sessions(host: &Host) -> Result<Vec<String>, Box<dyn Error>> {
    let sessions = host.agent().sessions()?;
    Ok(sessions.into_iter().map(|session| session.id).collect())
}

/// Waits until exactly one session exists, and returns it.
fn only_session(host: &Host) -> Result<String, Box<dyn Error>> {
    Ok(until("one session to be left", LIMIT, || {
        match sessions(host) {
            Ok(ids) if ids.len() == 1 => Ok(ids.concat()),
            Ok(ids) => Err(format!("{ids:?}")),
            Err(error) => Err(error.to_string()),
        }
    })?)
}

/// Returns every addition and removal of the VIP that the kernel has reported.
fn changes(cluster: &Cluster) -> Result<Vec<Change>, Box<dyn Error>> {
    let events = cluster.addresses().events()?;
    let ours = events.iter().filter(|event| event.address == cluster.vip());
    Ok(ours.map(|event| event.change).collect())
}

/// Creates a Consul session that belongs to no daemon, and returns its ID.
fn other_holder(host: &Host) -> Result<String, Box<dyn Error>> {
    let body = r#"{"Name":"somebody else"}"#;
    let made: Value = serde_json::from_str(&host.agent().put("/v1/session/create", body)?)?;
    Ok(made["ID"].as_str().ok_or("no id")?.to_owned())
}

/// Returns the Consul API path that acquires the lock for `session`.
fn acquire(cluster: &Cluster, session: &str) -> String {
    let key = cluster.key();
    format!("/v1/kv/{key}?acquire={session}&flags={LOCK_FLAG}")
}

fn adopted(cluster: &Cluster, host: &Host) -> Result<(), Box<dyn Error>> {
    let mut daemon = lead(host, &LONG)?;
    let session = holder(cluster, host)?.ok_or("no holder")?;
    let text = fs::read_to_string(record(host))?;
    assert!(text.contains(&session), "{text}");
    let mode = fs::metadata(record(host))?.permissions().mode();
    assert_eq!(mode & 0o777, 0o600);
    kill(&mut daemon)?;
    let next = start(host, &LONG)?;
    next.log
        .wait_for("resumed the previous process's session", 0, LIMIT)?;
    next.log.wait_for("*** LOCK ACQUIRED ***", 0, LIMIT)?;
    let output = next.log.tail(100);
    assert!(!output.contains("cannot resume the previous"), "{output}");
    assert_eq!(holder(cluster, host)?, Some(session.clone()));
    assert_eq!(sessions(host)?, [session]);
    assert_eq!(shown(host)?.len(), 1);
    assert_eq!(changes(cluster)?, [Change::Appeared], "it never left");
    Ok(())
}

fn standby_adopted(cluster: &Cluster, host: &Host) -> Result<(), Box<dyn Error>> {
    let other = &other_holder(host)?;
    let path = acquire(cluster, other);
    host.agent().put(&path, "web9")?;
    let mut daemon = start(host, &LONG)?;
    daemon.log.wait_for("standing by", 0, LIMIT)?;
    let before = sessions(host)?;
    kill(&mut daemon)?;
    let mut next = start(host, &LONG)?;
    next.log
        .wait_for("resumed the previous process's session", 0, LIMIT)?;
    assert_eq!(sessions(host)?, before);
    assert_eq!(holder(cluster, host)?.as_ref(), Some(other));
    assert_eq!(shown(host)?, Vec::<String>::new());
    next.process.signal(Signal::SIGTERM)?;
    ends_with(&mut next, 0)?;
    assert_eq!(
        sessions(host)?,
        [other.as_str()],
        "given back like one of its own"
    );
    assert!(!record(host).exists(), "and forgotten");
    Ok(())
}

fn dead(cluster: &Cluster, host: &Host) -> Result<(), Box<dyn Error>> {
    let mut daemon = lead(host, &SHORT)?;
    let old = holder(cluster, host)?.ok_or("no holder")?;
    kill(&mut daemon)?;
    host.agent()
        .put(&format!("/v1/session/destroy/{old}"), "")?;
    let next = start(host, &SHORT)?;
    next.log.wait_for("cannot resume the previous", 0, LIMIT)?;
    next.log.wait_for("*** LOCK ACQUIRED ***", 0, LIMIT)?;
    until_up(host, true)?;
    assert_ne!(only_session(host)?, old);
    Ok(())
}

fn foreign(cluster: &Cluster, host: &Host) -> Result<(), Box<dyn Error>> {
    let other = &other_holder(host)?;
    let mut daemon = lead(host, &SHORT)?;
    let own = holder(cluster, host)?.ok_or("no holder")?;
    kill(&mut daemon)?;
    let text = fs::read_to_string(record(host))?;
    fs::write(record(host), text.replace(&own, other))?;
    // Give the lock to the unrelated session, which the edited session record now names.
    host.agent()
        .put(&format!("/v1/session/destroy/{own}"), "")?;
    let free = format!("/v1/kv/{}?flags={LOCK_FLAG}", cluster.key());
    host.agent().put(&free, "")?;
    let path = acquire(cluster, other);
    until("somebody else to get the lock", LIMIT, || {
        match host.agent().put(&path, "web9") {
            Ok(output) if output.trim() == "true" => Ok(()),
            output => Err(format!("{output:?}")),
        }
    })?;
    let next = start(host, &SHORT)?;
    next.log.wait_for("standing by", 0, LIMIT)?;
    until_up(host, false)?;
    let now = sessions(host)?;
    assert!(now.iter().any(|id| id == other), "left alone: {now:?}");
    assert_eq!(now.len(), 2, "its own beside it: {now:?}");
    assert!(
        next.log
            .wait_for("ACQUIRED", 0, Duration::from_millis(1))
            .is_err()
    );
    Ok(())
}

fn other_boot(cluster: &Cluster, host: &Host) -> Result<(), Box<dyn Error>> {
    destroyed(cluster, host, &LONG, |record| {
        record["boot_id"] = "00000000-0000-0000-0000-000000000000".into();
    })
}

fn spent(cluster: &Cluster, host: &Host) -> Result<(), Box<dyn Error>> {
    destroyed(cluster, host, &LONG, |record| record["spent"] = true.into())
}

fn other_lease_params(cluster: &Cluster, host: &Host) -> Result<(), Box<dyn Error>> {
    destroyed(cluster, host, &SHORT, |_| {})
}

fn other_interface(_: &Cluster, host: &Host) -> Result<(), Box<dyn Error>> {
    let mut daemon = lead(host, &LONG)?;
    kill(&mut daemon)?;
    let killed = Instant::now();
    let pair = ["type", "veth", "peer", "name", "other1"];
    host.namespace()
        .ip(&[&["link", "add", "other0"], &pair[..]].concat())?;
    let file = host.directory().join("vip-manager.yml");
    let text = fs::read_to_string(&file)?;
    fs::write(&file, text.replace("interface: eth0", "interface: other0"))?;
    let next = start(host, &LONG)?;
    next.log.wait_for("address removed", 0, LIMIT)?;
    assert_eq!(shown(host)?, Vec::<String>::new());
    let after = killed.elapsed();
    assert!(
        after < Duration::from_secs(10),
        "{after:?}: the kernel may have done it"
    );
    Ok(())
}

/// Kills the leader, applies `change` to its session record, and restarts it with the options
/// `params`. The new process must destroy the old session long before its TTL ends, and remove the
/// VIP.
fn destroyed(
    cluster: &Cluster,
    host: &Host,
    params: &[&str],
    change: fn(&mut Value),
) -> Result<(), Box<dyn Error>> {
    let mut daemon = lead(host, &LONG)?;
    let old = holder(cluster, host)?.ok_or("no holder")?;
    kill(&mut daemon)?;
    rewrite(host, change)?;
    let next = start(host, params)?;
    let joined = next.log.wait_for("session created", 0, LIMIT)?;
    assert!(!joined.text.contains(&old), "{}", joined.text);
    assert_ne!(only_session(host)?, old);
    assert_eq!(
        changes(cluster)?,
        [Change::Appeared, Change::Gone],
        "taken off, and not yet put back: the old lock-delay is not over"
    );
    Ok(())
}

fn garbage(cluster: &Cluster, host: &Host) -> Result<(), Box<dyn Error>> {
    let mut daemon = lead(host, &LONG)?;
    let old = holder(cluster, host)?.ok_or("no holder")?;
    kill(&mut daemon)?;
    fs::write(record(host), b"\x00\xff{\"session\":")?;
    let next = start(host, &LONG)?;
    next.log.wait_for("session created", 0, LIMIT)?;
    until_up(host, false)?;
    let now = sessions(host)?;
    assert!(now.contains(&old) && now.len() == 2, "{now:?}");
    let text = fs::read_to_string(record(host))?;
    assert!(
        now.iter().any(|id| text.contains(id)),
        "written anew: {text}"
    );
    Ok(())
}

fn second(cluster: &Cluster, host: &Host) -> Result<(), Box<dyn Error>> {
    let mut first = lead(host, &LONG)?;
    let session = holder(cluster, host)?;
    let mut second = start(host, &LONG)?;
    ends_with(&mut second, 1)?;
    let pid = first.process.id();
    let output = second.log.tail(20);
    let expected = format!(
        "another vip-elector (process {pid}) already runs for trigger key 'service/demo/leader' on \
         this host; stop that daemon first"
    );
    assert!(output.contains(&expected), "{output}");
    // Another daemon must also be refused while the first is frozen, because the first may resume
    // at any time.
    first.process.signal(Signal::SIGSTOP)?;
    let mut third = start(host, &LONG)?;
    ends_with(&mut third, 1)?;
    first.process.signal(Signal::SIGCONT)?;
    assert_eq!(changes(cluster)?, [Change::Appeared]);
    assert_eq!(holder(cluster, host)?, session);
    first.process.signal(Signal::SIGTERM)?;
    ends_with(&mut first, 0)?;
    lead(host, &LONG)?;
    Ok(())
}

/// The first process can use the nftables fence, and creates a session with the configured
/// lock-delay. The second cannot, because `lo` is down while it starts, so it must raise the
/// lock-delay but still adopt the session.
fn unfenced(cluster: &Cluster, host: &Host) -> Result<(), Box<dyn Error>> {
    let flags = ["--manage-vip", "--lock-delay=2s", "--liveness-ttl=0s"];
    let mut first = lead(host, &flags)?;
    let session = holder(cluster, host)?;
    kill(&mut first)?;
    host.namespace().ip(&["link", "set", "lo", "down"])?;
    let second = start(host, &flags)?;
    let warning = "uses a lock-delay of 3s instead of the configured 2s";
    second.log.wait_for(warning, 0, LIMIT)?;
    host.namespace().ip(&["link", "set", "lo", "up"])?;
    second.log.wait_for("LOCK ACQUIRED", 0, LIMIT)?;
    until_up(host, true)?;
    assert_eq!(holder(cluster, host)?, session);
    assert_eq!(second.log.tail(1000).matches(warning).count(), 1);
    Ok(())
}

fn no_kernel_lease(_: &Cluster, host: &Host) -> Result<(), Box<dyn Error>> {
    let daemon = lead(host, &["--lock-delay=3s", "--kernel-lease=off"])?;
    let show = &shown(host)?[0];
    assert!(show.contains("valid_lft forever"), "{show}");
    daemon.log.wait_for("kernel-lease", 0, LIMIT)?;
    host.namespace().ip(&["link", "set", "lo", "down"])?;
    let cut = Instant::now();
    daemon.log.wait_for("address removed", 0, LIMIT)?;
    assert_eq!(shown(host)?, Vec::<String>::new());
    // The lease is 3 s minus a safety margin. The extra 2 s allow for a slow machine.
    let gone = cut.elapsed();
    assert!(gone < Duration::from_secs(5), "{gone:?}");
    Ok(())
}

/// Checks that a second daemon is refused even if it has its own runtime directory, as a second
/// systemd unit would. The cases are: another trigger key with the same VIP, the same trigger key,
/// and the same key without `--manage-vip`.
fn elsewhere(cluster: &Cluster, host: &Host) -> Result<(), Box<dyn Error>> {
    let mut first = lead(host, &SHORT)?;
    let session = holder(cluster, host)?;
    let own = fs::read_to_string(host.directory().join("vip-manager.yml"))?;
    let other = host.directory().join("other");
    fs::create_dir_all(&other)?;
    let file = other.join("vip-manager.yml");
    let pid = first.process.id();
    let of_address = format!("on this host (process {pid};");
    let of_group = format!("another vip-elector (process {pid}) already runs for trigger key");
    for (text, manages, expected) in [
        (
            own.replace(cluster.key(), "service/another"),
            "true",
            &of_address,
        ),
        (own.clone(), "true", &of_group),
        (own, "false", &of_group),
    ] {
        fs::write(&file, text)?;
        let mut command = host.command(DAEMON);
        command
            .args(SHORT)
            .arg(format!("--manage-vip={manages}"))
            .arg("--vip-manager-config")
            .arg(&file)
            .env("RUNTIME_DIRECTORY", &other);
        let log = Log::default();
        let process = Process::start(command, &log, &other.join("daemon.log"))?;
        ends_with(
            &mut Daemon {
                process,
                log: log.clone(),
            },
            1,
        )?;
        let output = log.tail(20);
        assert!(output.contains(expected), "{output}");
    }
    assert_eq!(changes(cluster)?, [Change::Appeared]);
    assert_eq!(holder(cluster, host)?, session);
    // Even after a SIGKILL, the first daemon leaves nothing that keeps the next one from taking the
    // VIP.
    kill(&mut first)?;
    let next = start(host, &SHORT)?;
    next.log.wait_for("LOCK ACQUIRED", 0, LIMIT)?;
    Ok(())
}

/// Read-locks a range of the host's network namespace file until the returned file is closed. A
/// `length` of zero extends to the end of the file.
fn lock_namespace(host: &Host, start: i64, length: i64) -> Result<fs::File, Box<dyn Error>> {
    let file = host
        .namespace()
        .enter(|| fs::File::open("/proc/thread-self/ns/net"))??;
    let lock = libc::flock {
        l_type: libc::F_RDLCK.try_into()?,
        l_whence: libc::SEEK_SET.try_into()?,
        l_start: start,
        l_len: length,
        l_pid: 0,
    };
    fcntl(&file, FcntlArg::F_SETLK(&lock))?;
    Ok(file)
}

/// Takes the per-host file lock for the VIP from a process that is not a daemon. A lock's length
/// identifies its owner's socket, and length 1 refers to the daemon's own socket, so the daemon
/// must ignore the lock.
fn stray_lock(_: &Cluster, host: &Host) -> Result<(), Box<dyn Error>> {
    /// The file offset at which the lock range for the VIP 10.77.0.200 starts (see
    /// `src/daemon/instance_lock/names.rs`).
    const VIP_RANGE: i64 = 3_748_625_672_757_116_928;
    let _lock = lock_namespace(host, VIP_RANGE, 1)?;
    let daemon = lead(host, &SHORT)?;
    daemon.log.wait_for("ignoring a host lock", 0, LIMIT)?;
    Ok(())
}

/// Checks that an unrelated lock on the whole namespace file does not hide a running daemon's lock.
/// Of several overlapping locks, the kernel reports only the oldest.
fn covered_lock(cluster: &Cluster, host: &Host) -> Result<(), Box<dyn Error>> {
    let _lock = lock_namespace(host, 0, 0)?;
    elsewhere(cluster, host)
}
