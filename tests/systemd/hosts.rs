//! Test fixture: the example hosts from the manual, each a container with a real systemd, plus a
//! client.

use std::error::Error;
use std::fs;
use std::net::{IpAddr, Ipv4Addr};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Instant;

use libtest_mimic::Failed;
use serde_json::json;
use vip_lab::history::History;
use vip_lab::machine::Machine;
use vip_lab::netns::{Namespace, Switch};
use vip_lab::observer::Promise;
use vip_lab::observer::measure::Span;
use vip_lab::parts;
use vip_lab::process::{Log, Process};
use vip_lab::time::until;

use crate::DAEMON;
use crate::site::{LIMIT, Outcome};

/// The client's IP address. It and the addresses below are those of the manual's examples.
const CLIENT: Ipv4Addr = Ipv4Addr::new(192, 168, 227, 1);
const HOSTS: [Ipv4Addr; 4] = [
    Ipv4Addr::new(192, 168, 227, 11),
    Ipv4Addr::new(192, 168, 227, 12),
    Ipv4Addr::new(192, 168, 227, 13),
    Ipv4Addr::new(192, 168, 227, 14),
];
pub(crate) const VIP: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 168, 227, 200));

/// The ACL management token, for tests in which Consul has ACLs enabled.
pub(crate) const ROOT: &str = "root";

/// A shell function that stands in for `sudo`. It sets umask 077, because the manual's commands
/// must work under the strictest umask.
const SUDO: &str = "sudo() (
    umask 077
    if [ \"$1\" != -u ]; then \"$@\"; return; fi
    set -- \"--reuid=$2\" \"--regid=$2\" --init-groups \"${@:3}\"
    setpriv \"$@\"
)
";

/// Shell code that turns the client into an administrator's workstation, with `vip-elector` and a
/// fake `scp`.
const WORKSTATION: &str = r#"mkdir -p /run/workstation; cd /run/workstation
vip-elector() { "$DAEMON" "$@"; }
scp() { cp $(printf '%s\n' "$@" | sed -E 's|^([a-z0-9]+):|/run/machines/\1/root/|'); }
"#;

/// The example hosts of a manual page, and a client that is their gateway and runs the Consul
/// server.
pub(crate) struct Hosts {
    /// The file name of the manual page under test. `names` holds the host names that this page
    /// uses.
    pub(crate) page: &'static str,
    pub(crate) names: Vec<&'static str>,
    pub(crate) machines: Vec<Machine>,
    pub(crate) client: Namespace,
    promise: Promise,
    provoked: History<(IpAddr, Span)>,
    _consul: Option<Process>,
    _switch: Switch,
}

impl Hosts {
    /// Boots the hosts, and starts Consul.
    pub(crate) fn boot(
        page: &'static str,
        names: [&'static str; 2],
    ) -> Result<Self, Box<dyn Error>> {
        Self::boot_with(page, names, "vip-elector", "")
    }

    /// Like `boot`, but installs the daemon as `/usr/local/bin/<daemon>`, and adds `hcl` to the
    /// configuration of every Consul agent.
    pub(crate) fn boot_with(
        page: &'static str,
        names: [&'static str; 2],
        daemon: &str,
        hcl: &str,
    ) -> Result<Self, Box<dyn Error>> {
        let (consul, vip_manager) = (parts::consul()?, parts::vip_manager()?);
        let programs: [(&Path, &str); 3] = [
            (Path::new(DAEMON), daemon),
            (&consul, "consul"),
            (&vip_manager, "vip-manager"),
        ];
        let mut hosts = Self::bare(page, &names, &programs)?;
        // Delete the data of any earlier test that ran in the same sandbox.
        let _ = fs::remove_dir_all("/run/consul");
        let mut server = hosts.client.command(&consul);
        server
            .args(["agent", "-server", "-bootstrap-expect=1", "-node=client"])
            .args([&format!("-bind={CLIENT}"), "-data-dir=/run/consul"])
            .args(["-hcl", &format!("disable_update_check = true\n{hcl}")]);
        let log = Path::new("/run/consul.log");
        hosts._consul = Some(Process::start(server, &Log::default(), log)?);
        for (name, address) in names.into_iter().zip(HOSTS) {
            install(hosts.machine(name)?, name, address)?;
            hosts.machine(name)?.write("/etc/consul.d/more.hcl", hcl)?;
        }
        hosts.everywhere("systemctl daemon-reload; systemctl start consul")?;
        hosts.shows(
            names[0],
            &format!("consul catalog nodes -token={ROOT}"),
            &format!("... {} ...", names.join(" ... ")),
        )?;
        Ok(hosts)
    }

    /// Boots hosts with only `programs` installed, and without Consul.
    pub(crate) fn bare(
        page: &'static str,
        names: &[&'static str],
        programs: &[(&Path, &str)],
    ) -> Result<Self, Box<dyn Error>> {
        let switch = Switch::new("switch")?;
        let client = Namespace::new("client")?;
        switch.plug(&client, CLIENT)?;
        let (mut machines, mut cables) = (Vec::new(), Vec::new());
        for (name, address) in names.iter().zip(HOSTS) {
            let machine = Machine::boot(name, programs)?;
            let port = switch.plug(machine.network(), address)?;
            cables.push((machine.network().clone(), port));
            let gateway = CLIENT.to_string();
            machine
                .network()
                .ip(&["route", "add", "default", "via", &gateway])?;
            machines.push(machine);
        }
        Ok(Self {
            page,
            names: names.to_vec(),
            machines,
            client,
            promise: Promise::watch(&cables)?,
            provoked: History::default(),
            _consul: None,
            _switch: switch,
        })
    }

    /// Runs `test`, and additionally fails if two running hosts ever answered for the same VIP
    /// (split brain).
    pub(crate) fn run_checked(
        &mut self,
        test: impl FnOnce(&mut Self) -> Outcome,
    ) -> Result<(), Failed> {
        let outcome = test(self);
        let provoked = self.provoked.read(<[_]>::to_vec);
        let promise = self.promise.check(|address| {
            let provoked = provoked.iter().filter(|(its, _)| *its == address);
            let off = self.machines.iter().flat_map(Machine::times_off);
            off.chain(provoked.map(|(_, span)| span)).cloned().collect()
        });
        let errors = [outcome.err(), promise.err().map(Into::into)];
        let errors = Vec::from_iter(
            errors
                .iter()
                .flatten()
                .map(|error| vip_lab::chain(&**error)),
        );
        if errors.is_empty() {
            return Ok(());
        }
        Err(format!("{}\n\n{}", errors.join("\n"), self.journals()).into())
    }

    /// Runs `steps`, during which `host` may have `address` at the same time as another host,
    /// because the test or a program such as keepalived adds it. Any other split brain still fails
    /// the test.
    pub(crate) fn provoke_overlap(
        &self,
        host: &str,
        address: IpAddr,
        steps: impl FnOnce() -> Outcome,
    ) -> Outcome {
        let (host, from) = (host.into(), Instant::now());
        let outcome = steps();
        let until = Some(Instant::now());
        self.provoked.push((address, Span { host, from, until }));
        outcome
    }

    /// Returns a host by its name.
    pub(crate) fn machine(&self, name: &str) -> Result<&Machine, String> {
        let found = self
            .machines
            .iter()
            .find(|machine| machine.network().name() == name);
        found.ok_or_else(|| format!("there is no host {name}"))
    }

    /// Reruns `command` on `host` until its output matches `output`, in which `...` stands for any
    /// text.
    pub(crate) fn shows(&self, host: &str, command: &str, output: &str) -> Outcome {
        // Run `join` only once, because a retry would hide a failure of the first attempt.
        let is_once = command.contains("vip-elector join");
        until(
            &format!("{command:?} on {host} to print\n{output}"),
            if is_once {
                std::time::Duration::ZERO
            } else {
                LIMIT
            },
            || {
                let printed = self.run(host, command).map_err(|error| error.to_string())?;
                if matches(&printed, output) {
                    Ok(())
                } else {
                    Err(format!("it printed\n{printed}"))
                }
            },
        )?;
        Ok(())
    }

    /// Runs a script on all hosts, one after the other.
    pub(crate) fn everywhere(&self, script: &str) -> Outcome {
        for host in &self.names {
            self.run(host, script)?;
        }
        Ok(())
    }

    /// Runs a script on a host or the client, and returns everything that it prints.
    pub(crate) fn run(&self, host: &str, script: &str) -> Result<String, Box<dyn Error>> {
        let (mut shell, tools) = match self.machine(host) {
            Ok(machine) => (machine.command("bash"), ""),
            Err(_) => (self.client.command("bash"), WORKSTATION),
        };
        shell.env("DAEMON", DAEMON).args([
            "-e",
            "-c",
            &format!("exec 2>&1\n{SUDO}{tools}{script}"),
        ]);
        let output = shell.stdin(Stdio::null()).output()?;
        let printed = String::from_utf8_lossy(&output.stdout).into_owned();
        if output.status.success() {
            return Ok(printed);
        }
        Err(format!("this failed on {host}:\n{script}\n{printed}").into())
    }

    /// Returns the last lines of each host's journal.
    pub(crate) fn journals(&self) -> String {
        let journal = |host: &&str| {
            let lines = "journalctl --no-pager --lines=60 --output=short-precise";
            let printed = self.run(host, lines);
            printed.unwrap_or_else(|error| error.to_string())
        };
        self.names.iter().map(journal).collect()
    }
}

/// Installs the prerequisites that the manual assumes: the package's files, a Consul agent, and the
/// configuration and users of the programs installed on the test machine.
fn install(machine: &Machine, name: &str, address: Ipv4Addr) -> Outcome {
    let units = Path::new(env!("CARGO_MANIFEST_DIR")).join("systemd");
    for unit in [
        "vip-elector.service",
        "vip-elector@.service",
        "vip-elector-follow@.service",
        "vip-elector-is-active.socket",
        "vip-elector-is-active@.service",
    ] {
        let text = fs::read_to_string(units.join(unit))?;
        machine.write(&format!("/etc/systemd/system/{unit}"), &text)?;
    }
    machine.write(
        "/etc/systemd/system/consul.service",
        &format!(
            "[Service]\nExecStart=/usr/local/bin/consul agent -log-level=warn -node={name} \
             -bind={address} -retry-join={CLIENT} -retry-interval=1s -data-dir=/var/lib/consul \
             -config-dir=/etc/consul.d\nExecReload=/bin/kill -HUP $MAINPID\n"
        ),
    )?;
    let check = json!({ "id": "vip-http", "name": "health", "ttl": "24h", "status": "passing" });
    let guard = json!({ "service": { "name": "vip-guard", "token": ROOT, "check": check } });
    machine.write("/etc/consul.d/vip-guard.json", &guard.to_string())?;
    machine.write("/etc/vip-elector/vip.yml", "")?;
    // Copy the files that the test machine's packages have installed outside `/usr`.
    let etc = machine.path("/etc");
    for path in [
        "/etc/passwd",
        "/etc/group",
        "/etc/bird",
        "/etc/haproxy",
        "/etc/nginx",
        "/etc/postgresql-common",
    ] {
        if Path::new(path).exists() {
            copy(Path::new(path), &etc)?;
        }
    }
    copy(&units, &machine.path("/opt"))?;
    machine.run(&["sh", "-ec", FURNISH])?;
    Ok(())
}

/// A script that completes the installation. It also remounts `/proc/sys/net`, which is initially
/// read-only in a container.
const FURNISH: &str = "mkdir -p /usr/share/doc/vip-elector /etc/sysctl.d /etc/vip-elector/follow
ln -s /opt/systemd /usr/share/doc/vip-elector/examples
[ ! -d /etc/bird ] || chown -R bird: /etc/bird
mkdir -p /run/haproxy /var/lib/haproxy/dev /var/lib/nginx /var/log/nginx
mount --bind /proc/sys/net /proc/sys/net
mount -o remount,bind,rw /proc/sys/net";

pub(crate) fn copy(from: &Path, into: &Path) -> Outcome {
    let copied = Command::new("cp").arg("-r").args([from, into]).status()?;
    copied
        .success()
        .then_some(())
        .ok_or_else(|| format!("cannot copy {}", from.display()).into())
}

/// Returns whether `text` matches the pattern `expected`, in which `...` stands for any text.
/// Differences in whitespace are ignored.
fn matches(text: &str, expected: &str) -> bool {
    let words = |text: &str| text.split_whitespace().collect::<Vec<_>>().join(" ");
    let (text, expected) = (words(text), words(expected));
    let Some((begin, end)) = expected.split_once("...") else {
        return text == expected;
    };
    let Some(mut rest) = text.strip_prefix(begin) else {
        return false;
    };
    let (middle, end) = end.rsplit_once("...").unwrap_or(("", end));
    for part in middle.split("...") {
        match rest.split_once(part) {
            Some((_, behind)) => rest = behind,
            None => return false,
        }
    }
    rest.ends_with(end)
}
