//! Tests one daemon that runs several VIP groups. Groups are added, changed and removed while it
//! runs, without disturbing the other groups.

use std::error::Error;
use std::fs;
use std::net::IpAddr;
use std::path::PathBuf;

use libtest_mimic::Trial;
use nix::sys::signal::Signal;
use serde_json::Value;
use vip_lab::cluster::{Cluster, Host};
use vip_lab::observer::Change;
use vip_lab::process::{Line, Log, Process};
use vip_lab::time::until;

use crate::single_host::{self, Daemon, LIMIT, Test, ends_with};
use crate::status::http_endpoints::curl;
use crate::{DAEMON, LOCK_FLAG};

const PORT: &str = "127.0.0.1:8548";

pub(crate) fn trials() -> Vec<Trial> {
    let tests: [(&str, Test); 5] = [
        (
            "adding_changing_and_removing_groups_leaves_other_groups_untouched",
            come_and_go,
        ),
        ("failing_group_does_not_affect_other_groups", failing),
        ("group_holds_all_its_vips_or_none", all_or_none),
        (
            "deleting_interface_of_one_vip_removes_all_vips_of_group",
            interface,
        ),
        ("each_vip_is_announced_as_configured", announced),
    ];
    let trial = |(name, test)| Trial::test(name, move || single_host::run(test));
    tests.map(trial).into()
}

fn come_and_go(cluster: &Cluster, host: &Host) -> Result<(), Box<dyn Error>> {
    let site = Site::new(host)?;
    site.write("a", &["10.77.0.201", "fd77::201"], "")?;
    site.write("b", &["10.77.0.202", "fd77::202"], "")?;
    let mut daemon = site.start()?;
    site.holds(&["10.77.0.201", "fd77::201", "10.77.0.202", "fd77::202"])?;
    let before = site.session("b")?;
    assert!(before.is_some());

    // Add a group.
    site.write("c", &["10.77.0.203"], "")?;
    site.reload(&daemon)?;
    site.holds(&["10.77.0.203"])?;
    // Change group `a`: first its VIPs, then options that need a new session. One of its VIPs moves
    // to group `c`.
    site.write("a", &["10.77.0.201", "10.77.0.211", "10.77.0.221"], "")?;
    site.reload(&daemon)?;
    site.holds(&["10.77.0.201", "10.77.0.211", "10.77.0.221"])?;
    site.holds_no(&["fd77::201"])?;
    site.write("a", &["10.77.0.201"], "ttl: 20s, priority: 7")?;
    site.write("c", &["10.77.0.203", "10.77.0.211"], "")?;
    let mark = daemon.log.len();
    site.reload(&daemon)?;
    for output in [
        "restarting this group to change ttl from 10s to 20s, because the setting is fixed when the session is created group=\"vips/a\"",
        "restarting this group to change priority from 0 to 7, because the other hosts already use the old value group=\"vips/a\"",
    ] {
        daemon.log.wait_for(output, mark, LIMIT)?;
    }
    site.holds_no(&["10.77.0.221"])?;
    site.holds(&["10.77.0.201", "10.77.0.203", "10.77.0.211"])?;
    let shown = site.status(host)?;
    assert_eq!(names(&shown), ["a", "b", "c"]);
    assert_eq!(shown["groups"][0]["priority"], 7);
    // Remove a group. It must release its lock, and leave no VIP, socket or status entry behind.
    let sockets = site.sockets()?;
    site.remove("a")?;
    site.reload(&daemon)?;
    site.holds_no(&["10.77.0.201"])?;
    until("its lock to be free", LIMIT, || {
        match host.agent().key("vips/a") {
            Ok(Some(key))
                if key.session.is_none() && key.value.as_deref().is_none_or(str::is_empty) =>
            {
                Ok(())
            }
            key => Err(format!("{key:?}")),
        }
    })?;
    until("nothing to be left of it", LIMIT, || {
        let shown = site.status(host).map_err(|error| error.to_string())?;
        let left = site.sockets().map_err(|error| error.to_string())?;
        let gone = names(&shown) == ["b", "c"] && left + 1 == sockets;
        gone.then_some(())
            .ok_or_else(|| format!("{left} of {sockets}, {shown}"))
    })?;
    // A reload with an invalid configuration (a VIP in two groups) must change nothing.
    site.write("d", &["10.77.0.202"], "")?;
    let mark = daemon.log.len();
    daemon.process.signal(Signal::SIGHUP)?;
    daemon.log.wait_for("reload failed", mark, LIMIT)?;
    site.holds(&["10.77.0.202", "fd77::202", "10.77.0.203"])?;

    // Group `b` must have kept its session and its VIPs throughout.
    assert_eq!(site.session("b")?, before);
    for address in ["10.77.0.202", "fd77::202"] {
        let address: IpAddr = address.parse()?;
        let events = cluster.addresses().events()?;
        let own = events.iter().filter(|event| event.address == address);
        let changes: Vec<_> = own.map(|event| event.change).collect();
        assert_eq!(changes, [Change::Appeared], "{address}");
    }
    daemon.process.signal(Signal::SIGTERM)?;
    ends_with(&mut daemon, 0)?;
    site.holds_no(&["10.77.0.202", "fd77::202", "10.77.0.203"])?;
    assert_eq!(host.agent().sessions()?, []);
    Ok(())
}

fn failing(_: &Cluster, host: &Host) -> Result<(), Box<dyn Error>> {
    let site = Site::new(host)?;
    host.agent().put("/v1/kv/vips/bad", "settings")?;
    site.write("bad", &["10.77.0.201"], "")?;
    site.write("good", &["10.77.0.202"], "")?;
    let mut daemon = site.start()?;
    site.holds(&["10.77.0.202"])?;
    let output = "this group has stopped, and will be restarted: trigger-key pre-flight check failed: existing key \
                at 'vips/bad' is a regular KV entry";
    daemon.log.wait_for(output, 0, LIMIT)?;
    until("the one that failed to be shown", LIMIT, || {
        let shown = site.status(host).map_err(|error| error.to_string())?;
        let bad = &shown["groups"][0];
        let why = bad["why"].as_str().unwrap_or_default();
        let told = bad["role"] == "stopped" && why.contains("not a lock key");
        told.then_some(()).ok_or_else(|| shown.to_string())
    })?;
    assert_eq!(
        host.agent()
            .key("vips/bad")?
            .and_then(|key| key.value)
            .as_deref(),
        Some("settings")
    );
    // Once its key is a valid lock, the failed group must join the election by itself.
    host.agent()
        .put(&format!("/v1/kv/vips/bad?flags={LOCK_FLAG}"), "")?;
    site.holds(&["10.77.0.201", "10.77.0.202"])?;
    daemon.process.signal(Signal::SIGTERM)?;
    ends_with(&mut daemon, 0)
}

fn all_or_none(_: &Cluster, host: &Host) -> Result<(), Box<dyn Error>> {
    let site = Site::new(host)?;
    let ip = |arguments: &[&str]| host.namespace().ip(arguments);
    ip(&[
        "-6",
        "address",
        "add",
        "fd77::201/64",
        "dev",
        "eth0",
        "nodad",
    ])?;
    site.write("a", &["10.77.0.201", "fd77::201", "10.77.0.211"], "")?;
    let daemon = site.start()?;
    daemon
        .log
        .wait_for("remove it, or stop what adds it", 0, LIMIT)?;
    daemon.log.wait_for("standing by", 0, LIMIT)?;
    // One of the group's VIPs was added manually, so this host must not lead. With no other host,
    // the lock stays free.
    assert_eq!(site.session("a")?, None);
    site.holds_no(&["10.77.0.201", "10.77.0.211"])?;
    ip(&["-6", "address", "del", "fd77::201/64", "dev", "eth0"])?;
    site.holds(&["10.77.0.201", "fd77::201", "10.77.0.211"])?;
    // If one VIP is deleted externally, the daemon restores it and keeps the lock and the other
    // VIPs.
    let mark = daemon.log.len();
    ip(&["-6", "address", "del", "fd77::201/128", "dev", "eth0"])?;
    daemon.log.wait_for("the VIP disappeared", mark, LIMIT)?;
    site.holds(&["10.77.0.201", "fd77::201", "10.77.0.211"])?;
    assert!(
        !daemon
            .log
            .read(|lines| lines.iter().any(|line| line.text.contains("LOCK LOST")))
    );
    Ok(())
}

fn interface(_: &Cluster, host: &Host) -> Result<(), Box<dyn Error>> {
    let site = Site::new(host)?;
    let ip = |arguments: &[&str]| host.namespace().ip(arguments);
    let come = || -> Result<(), Box<dyn Error>> {
        ip(&[
            "link", "add", "eth1", "up", "type", "veth", "peer", "name", "peer1",
        ])?;
        ip(&["link", "set", "peer1", "up"])?;
        Ok(())
    };
    come()?;
    let text = "ip: 10.77.0.201\ninterface: eth0\nvip-elector: {label: 'eth0:vip', addresses: [{ip: 10.78.0.201, netmask: 24, \
                interface: eth1}]}\n";
    site.write_text("a", text)?;
    let daemon = site.start()?;
    site.holds(&["10.77.0.201", "10.78.0.201"])?;
    let shown = ip(&["-o", "-4", "address", "show", "label", "eth0:vip"])?;
    assert!(shown.contains("10.77.0.201/32"), "{shown}");
    ip(&["link", "delete", "eth1"])?;
    site.holds_no(&["10.77.0.201", "10.78.0.201"])?;
    daemon
        .log
        .wait_for("the interface does not exist", 0, LIMIT)?;
    until("the lock to be given up", LIMIT, || {
        match site.session("a") {
            Ok(None) => Ok(()),
            session => Err(format!("{session:?}")),
        }
    })?;
    come()?;
    site.holds(&["10.77.0.201", "10.78.0.201"])?;
    Ok(())
}

fn announced(_: &Cluster, host: &Host) -> Result<(), Box<dyn Error>> {
    let site = Site::new(host)?;
    let once = "10.77.0.201";
    let thrice = "fd77::201";
    let always = "10.77.0.202";
    let text = format!(
        "ip: {once}\ninterface: eth0\nvip-elector:\n  log-level: debug\n  announce-count: 1\n  announce-refresh: 0s\n  \
         addresses:\n  - {{ip: '{thrice}', announce-count: 3, announce-interval: 100ms}}\n  - {{ip: {always}, \
         announce-refresh: 1s}}\n"
    );
    site.write_text("a", &text)?;
    let daemon = site.start()?;
    let times = |address: &str| {
        let address = format!("address={address} ");
        daemon.log.read(|lines| {
            let output =
                |line: &&Line| line.text.contains("Announce") && line.text.contains(&address);
            lines.iter().filter(output).count()
        })
    };
    // By the fourth periodic announcement of `always`, the other VIPs have sent all of their
    // announcements.
    until("the refreshes", LIMIT, || match times(always) {
        4.. => Ok(()),
        count => Err(format!("{count}")),
    })?;
    assert_eq!(
        (times(once), times(thrice)),
        (1, 3),
        "{}",
        daemon.log.tail(40)
    );
    Ok(())
}

/// A host whose daemon reads one config file per group from a directory.
struct Site<'a> {
    host: &'a Host,
}

impl<'a> Site<'a> {
    fn new(host: &'a Host) -> Result<Self, Box<dyn Error>> {
        let site = Self { host };
        fs::create_dir_all(site.directory())?;
        Ok(site)
    }

    fn directory(&self) -> PathBuf {
        self.host.directory().join("groups")
    }

    /// Writes the config file of the group `name`, with its VIPs and the extra YAML options in
    /// `more`. A new group's lock is created as released, so that the daemon can take it at once.
    fn write(&self, name: &str, addresses: &[&str], more: &str) -> Result<(), Box<dyn Error>> {
        let (first, others) = addresses.split_first().ok_or("no address")?;
        let own = [format!("addresses: [{}]", quoted(others)), more.to_owned()];
        let own: Vec<_> = own
            .iter()
            .filter(|part| !part.is_empty())
            .cloned()
            .collect();
        let own = own.join(", ");
        self.write_text(
            name,
            &format!("ip: '{first}'\ninterface: eth0\nvip-elector: {{{own}}}\n"),
        )
    }

    fn write_text(&self, name: &str, text: &str) -> Result<(), Box<dyn Error>> {
        let key = format!("vips/{name}");
        if self.host.agent().key(&key)?.is_none() {
            self.host
                .agent()
                .put(&format!("/v1/kv/{key}?flags={LOCK_FLAG}"), "")?;
        }
        let text = format!("dcs-type: consul\ntrigger-key: {key}\ntrigger-value: web1\n{text}");
        Ok(fs::write(
            self.directory().join(format!("{name}.yml")),
            text,
        )?)
    }

    fn remove(&self, name: &str) -> Result<(), Box<dyn Error>> {
        Ok(fs::remove_file(
            self.directory().join(format!("{name}.yml")),
        )?)
    }

    fn start(&self) -> Result<Daemon, Box<dyn Error>> {
        let mut command = self.host.command(DAEMON);
        command
            .args(["--manage-vip", "--addr=127.0.0.1:8500"])
            .arg(format!("--listen={PORT}"))
            .arg(format!("--config-dir={}", self.directory().display()));
        let log = Log::default();
        let process = Process::start(command, &log, &self.host.directory().join("daemon.log"))?;
        Ok(Daemon { process, log })
    }

    fn reload(&self, daemon: &Daemon) -> Result<(), Box<dyn Error>> {
        let mark = daemon.log.len();
        daemon.process.signal(Signal::SIGHUP)?;
        daemon.log.wait_for("was reloaded", mark, LIMIT)?;
        Ok(())
    }

    /// Waits until the host has all of these addresses.
    fn holds(&self, addresses: &[&str]) -> Result<(), Box<dyn Error>> {
        self.wait("all to be held", |all| {
            addresses.iter().all(|one| has(all, one))
        })
    }

    /// Waits until the host has none of these addresses.
    fn holds_no(&self, addresses: &[&str]) -> Result<(), Box<dyn Error>> {
        self.wait("none to be held", |all| {
            !addresses.iter().any(|one| has(all, one))
        })
    }

    fn wait(&self, what: &str, is: impl Fn(&str) -> bool) -> Result<(), Box<dyn Error>> {
        let shown = || self.host.namespace().ip(&["-o", "address", "show"]);
        Ok(until(what, LIMIT, || match shown() {
            Ok(all) if is(&all) => Ok(()),
            Ok(all) => Err(all),
            Err(error) => Err(error.to_string()),
        })?)
    }

    fn session(&self, name: &str) -> Result<Option<String>, Box<dyn Error>> {
        let key = self.host.agent().key(&format!("vips/{name}"))?;
        Ok(key.and_then(|key| key.session))
    }

    fn status(&self, host: &Host) -> Result<Value, Box<dyn Error>> {
        let answer = curl(host.command("curl"), &[&format!("http://{PORT}/status")])?;
        Ok(serde_json::from_str(&answer.body)?)
    }

    /// Returns the number of per-group Unix sockets in the runtime directory.
    fn sockets(&self) -> Result<usize, Box<dyn Error>> {
        let mut count = 0;
        for entry in fs::read_dir(self.host.directory().join("run"))? {
            count += usize::from(entry?.path().extension().is_some_and(|end| end == "sock"));
        }
        Ok(count)
    }
}

fn names(status: &Value) -> Vec<&str> {
    let groups = status["groups"].as_array();
    let names = groups
        .into_iter()
        .flatten()
        .filter_map(|group| group["group"].as_str());
    names
        .filter_map(|name| name.strip_prefix("vips/"))
        .collect()
}

fn quoted(addresses: &[&str]) -> String {
    let quoted: Vec<_> = addresses.iter().map(|one| format!("'{one}'")).collect();
    quoted.join(", ")
}

fn has(shown: &str, address: &str) -> bool {
    shown.contains(&format!(" {address}/"))
}
