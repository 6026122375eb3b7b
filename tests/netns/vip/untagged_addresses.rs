//! Tests of how the daemon recognises its own VIP on kernels too old to tag addresses with a
//! protocol ID. `setarch --uname-2.6` fakes the version. The real kernel still sets the tag, so the
//! tests use `ip` to add untagged addresses or clear the tag.

use std::error::Error;
use std::thread::sleep;
use std::time::Duration;

use libtest_mimic::Trial;
use nix::sys::signal::Signal;
use vip_elector::runtime::RuntimeDirectory;
use vip_elector::runtime::address::{AddressFile, AddressRecord};
use vip_lab::cluster::{Cluster, Host};
use vip_lab::process::{Log, Process};
use vip_lab::time::until;

use crate::network::carrier_and_conflicts::{Cable, V4, V6};
use crate::single_host::{Daemon, LIMIT, Test, command, run};
use crate::{DAEMON, LOCK_FLAG};

type TestResult<T> = Result<T, Box<dyn Error>>;

const KEY: &str = "unmarked";
const FOREIGN: &str = "was not put there by vip-elector";

pub(crate) fn trials() -> Vec<Trial> {
    let tests: [(&str, Test); 2] = [
        (
            "untagged_leftover_vip_is_removed_only_if_lifetime_and_age_match_saved_record",
            older_record,
        ),
        (
            "untagged_leftover_vip_is_adopted_only_if_this_daemon_added_it",
            leftover,
        ),
    ];
    tests
        .map(|(name, test)| Trial::test(name, move || run(test)))
        .into()
}

fn older_record(cluster: &Cluster, host: &Host) -> TestResult<()> {
    let cable = Cable::lay(cluster, host)?;
    for vip in [V4, V6] {
        let record = || -> TestResult<()> {
            Ok(file(host, vip)?.write(&AddressRecord::now("eth9", vip.parse()?)?)?)
        };
        // Columns: the address's lifetime in seconds, its age in milliseconds when the daemon
        // starts, whether the daemon's record on disk is newer than the address, and whether the
        // daemon must leave the address alone.
        for (lifetime, age, is_newer, stays) in [
            (86400, 0, false, true),
            (17, 2100, false, true),
            (15, 100, true, true),
            (15, 0, false, false),
        ] {
            record()?;
            sleep(Duration::from_millis(100));
            lend(host, "add", vip, lifetime)?;
            sleep(Duration::from_millis(age));
            if is_newer {
                record()?;
            }
            let daemon = start(host, vip)?;
            daemon
                .log
                .wait_for(if stays { FOREIGN } else { "address removed" }, 0, LIMIT)?;
            end(daemon, Signal::SIGTERM)?;
            assert_eq!(cable.has(vip)?, stays, "{vip} for {lifetime} s");
            assert_eq!(file(host, vip)?.read(), None);
            remove(host, vip)?;
        }
    }
    Ok(())
}

fn leftover(cluster: &Cluster, host: &Host) -> TestResult<()> {
    let cable = Cable::lay(cluster, host)?;
    for vip in [V4, V6] {
        host.agent()
            .put(&format!("/v1/kv/{KEY}?flags={LOCK_FLAG}"), "")?;
        let (daemon, file) = (start(host, vip)?, file(host, vip)?);
        until("the record to have a stamp", LIMIT, || {
            let text = std::fs::read_to_string(file.path()).unwrap_or_default();
            text.contains("created").then_some(()).ok_or(text)
        })?;
        end(daemon, Signal::SIGKILL)?;
        let record = file.read().ok_or("no record")?;
        lend(host, "change", vip, 15)?;
        let daemon = start(host, vip)?;
        daemon.log.wait_for("LOCK ACQUIRED", 0, LIMIT)?;
        assert_eq!(file.read().as_ref(), Some(&record));
        end(daemon, Signal::SIGTERM)?;
        assert!(!cable.has(vip)?);

        file.write(&record)?;
        sleep(Duration::from_millis(100));
        lend(host, "add", vip, 15)?;
        let daemon = start(host, vip)?;
        daemon.log.wait_for(FOREIGN, 0, LIMIT)?;
        end(daemon, Signal::SIGTERM)?;
        assert!(cable.has(vip)?);
    }
    Ok(())
}

fn start(host: &Host, vip: &str) -> TestResult<Daemon> {
    let text = format!("ip: '{vip}'\ninterface: eth9\ntrigger-key: {KEY}\ndcs-type: consul\n");
    std::fs::write(host.directory().join("vip-manager.yml"), text)?;
    let arguments = [
        "--uname-2.6",
        DAEMON,
        "--manage-vip",
        "--lock-delay=20s",
        "--ttl=20s",
    ];
    let log = Log::default();
    let process = Process::start(
        command(host, "setarch", &arguments),
        &log,
        &host.directory().join("daemon.log"),
    )?;
    Ok(Daemon { process, log })
}

fn end(mut daemon: Daemon, signal: Signal) -> TestResult<()> {
    daemon.process.signal(signal)?;
    let _ = daemon.process.wait(LIMIT)?;
    Ok(())
}

fn file(host: &Host, vip: &str) -> TestResult<AddressFile> {
    let directory = RuntimeDirectory::of(host.directory().join("run").to_str());
    Ok(AddressFile::of(&directory, KEY, vip.parse()?))
}

fn lend(host: &Host, verb: &str, vip: &str, seconds: u32) -> TestResult<()> {
    let words =
        format!("address {verb} {vip} dev eth9 valid_lft {seconds} preferred_lft {seconds} nodad");
    host.namespace().ip(&words.split(' ').collect::<Vec<_>>())?;
    Ok(())
}

fn remove(host: &Host, vip: &str) -> TestResult<()> {
    host.namespace()
        .ip(&["address", "flush", "dev", "eth9", "to", vip])?;
    Ok(())
}
