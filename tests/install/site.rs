//! A host with a real systemd, on which a test installs the package.

use std::fs;
use std::path::Path;
use std::time::Duration;

use vip_lab::machine::Machine;
use vip_lab::parts;
use vip_lab::time::until;

pub(crate) const EXAMPLES: &str = "/usr/share/doc/vip-elector/examples/vip-elector.service.d";

/// Timeout for any step on a busy machine.
pub(crate) const LIMIT: Duration = Duration::from_secs(60);

pub(crate) type Outcome<T> = Result<T, String>;

pub(crate) struct Site(pub(crate) Machine);

impl Site {
    /// Boots a machine with `deb` copied to `/srv` but not installed, a running Consul, and an
    /// empty dpkg database.
    pub(crate) fn boot(deb: &[u8]) -> Outcome<Self> {
        let consul = parts::consul().map_err(text)?;
        let programs: [(&Path, &str); 1] = [(&consul, "consul")];
        let machine = Machine::boot("host1", &programs).map_err(text)?;
        fs::write(machine.path("/srv/vip-elector.deb"), deb).map_err(text)?;
        let site = Self(machine);
        site.run(
            "ip link add vip0 type veth peer name vip1; ip link set vip0 up; ip link set vip1 up
             ip address add 10.77.0.1/24 dev vip0
             mkdir -p /var/lib/dpkg/info /var/lib/dpkg/updates /var/lib/dpkg/triggers
             touch /var/lib/dpkg/status
             systemd-run --unit=consul consul agent -dev -log-level=warn -node=host1 2>&1",
        )?;
        until("consul to lead", LIMIT, || {
            site.run("consul operator raft list-peers | grep -q leader")
        })
        .map_err(text)?;
        Ok(site)
    }

    pub(crate) fn run(&self, line: &str) -> Outcome<String> {
        self.0.run(&["sh", "-euc", line]).map_err(text)
    }

    pub(crate) fn write(&self, path: &str, text: &str) -> Outcome<()> {
        self.0.write(path, text).map_err(self::text)
    }

    pub(crate) fn process(&self, unit: &str) -> Outcome<String> {
        self.run(&format!("systemctl show --value --property=MainPID {unit}"))
    }

    pub(crate) fn wait_for_another(&self, unit: &str, old: &str) -> Outcome<()> {
        let replaced = until(&format!("another process of {unit}"), LIMIT, || {
            let now = self.process(unit)?;
            let another = now != old && now.trim() != "0";
            another.then_some(()).ok_or_else(|| format!("it is {now}"))
        });
        replaced.map_err(text)
    }

    pub(crate) fn wait_for_leader(&self, unit: &str) -> Outcome<()> {
        let leads = until(&format!("{unit} to lead"), LIMIT, || {
            let output = self.run(&format!(
                "systemctl show --value --property=StatusText {unit}"
            ))?;
            let leads = output.starts_with("leader of ");
            leads.then_some(()).ok_or(output)
        });
        leads.map_err(text)
    }

    pub(crate) fn has(&self, address: &str) -> Outcome<bool> {
        let addresses = self.run("ip -o address show dev vip0")?;
        Ok(addresses.contains(&format!("inet {address}/")))
    }

    pub(crate) fn journal(&self) -> String {
        self.run("journalctl --no-pager --lines=80")
            .unwrap_or_else(|error| error)
    }
}

pub(crate) fn text(error: impl std::error::Error) -> String {
    vip_lab::chain(&error)
}
