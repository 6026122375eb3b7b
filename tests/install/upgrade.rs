//! Tests an upgrade on a host with a real systemd and running daemons.

use std::fs;
use std::path::Path;
use std::time::Duration;

use vip_lab::machine::Machine;
use vip_lab::parts;
use vip_lab::time::until;

use crate::build::Builder;
use crate::root::Root;

/// The unit that holds the address. Its configuration file is the one that the package installs.
const HOLDER: &str = "vip-elector@vip.service";
/// The unit for the groups of a directory. It does not hold their addresses: that is left to
/// vip-manager.
const OTHER: &str = "vip-elector.service";

const VIP: &str = "10.77.0.200";
const FILE: &str = "/etc/vip-elector/vip.yml";
const EXAMPLES: &str = "/usr/share/doc/vip-elector/examples/vip-elector.service.d";

/// Timeout for any step on a busy machine.
const LIMIT: Duration = Duration::from_secs(60);

type Outcome<T> = Result<T, String>;

pub(crate) fn checks_first(root: &Root, builder: &Builder) -> Outcome<()> {
    let deb = fs::read(root.path(&builder.build(root, "deb", "/srv")?)).map_err(text)?;
    let rpm = builder.build(root, "rpm", "/srv")?;
    let rpm_script = root.run(&format!("rpm -qp --queryformat '%{{POSTIN}}' {rpm}"))?;
    let site = Site::boot(&deb)?;
    let tested = upgrade(&site, &rpm_script);
    tested.map_err(|error| format!("{error}\n\nits journal:\n{}", site.journal()))
}

fn upgrade(site: &Site, rpm_script: &str) -> Outcome<()> {
    let dpkg = "dpkg --force-depends --install /srv/vip-elector.deb 2>&1";
    site.run(dpkg)?;
    site.write(FILE, &group("service/vip", VIP))?;
    site.write(
        "/etc/vip-elector/groups/web.yml",
        &group("service/web", "10.77.0.201"),
    )?;
    // As docs/install.md describes.
    for (drop_in, unit) in [
        ("manage-vip", "vip-elector@"),
        ("config-dir", "vip-elector"),
    ] {
        let place = format!("/etc/systemd/system/{unit}.service.d/{drop_in}.conf");
        site.run(&format!(
            "install -D -m 644 {EXAMPLES}/{drop_in}.conf {place}"
        ))?;
    }
    site.run(&format!(
        "systemctl daemon-reload; systemctl start {HOLDER} {OTHER}"
    ))?;
    site.wait_for_leader(HOLDER)?;
    site.wait_for_leader(OTHER)?;

    site.write("/root/rpm-script", rpm_script)?;
    for upgrade in [dpkg, "sh /root/rpm-script 2 2>&1"] {
        let [holder, other] = [HOLDER, OTHER].map(|unit| site.process(unit));
        let (holder, other) = (holder?, other?);
        site.run(&format!(
            "cp {FILE} /root/good.yml; echo 'netmask: [24' >>{FILE}"
        ))?;
        let said = site.run(upgrade)?;
        for words in [
            &format!("{HOLDER} goes on with the old version"),
            &format!("systemctl restart '{HOLDER}'"),
            FILE,
        ] {
            assert!(said.contains(words), "{words:?} is missing: {said}");
        }
        assert!(!said.contains(OTHER), "{said}");
        assert_eq!(site.process(HOLDER)?, holder);
        site.wait_for_another(OTHER, &other)?;
        site.wait_for_leader(OTHER)?;
        assert!(site.has_the_address()?);

        site.run(&format!("cp /root/good.yml {FILE}"))?;
        let said = site.run(upgrade)?;
        assert!(!said.contains("goes on with"), "{said}");
        site.wait_for_another(HOLDER, &holder)?;
        assert!(site.has_the_address()?);
        site.wait_for_leader(HOLDER)?;
        let left = site
            .run("find /run -name 'vip-elector-check*'; systemctl list-units --failed --no-legend 'vip-*'")?;
        assert_eq!(left, "");
        let log = site.run(&format!("journalctl --no-pager --unit={HOLDER} _PID=1"))?;
        assert!(
            log.contains("Started") && !log.contains("KILL") && !log.contains("Failed"),
            "{log}"
        );
    }

    // An earlier version comes: this host gives the address up before it is killed.
    for (version, is_restarted) in [("9:1-1", false), ("0.0.1-1", true)] {
        let before = site.process(HOLDER)?;
        site.run(&format!(
            "sh /var/lib/dpkg/info/vip-elector.prerm upgrade {version}"
        ))?;
        assert_eq!(site.process(HOLDER)? != before, is_restarted, "{version}");
    }
    Ok(())
}

fn group(key: &str, vip: &str) -> String {
    format!(
        "ip: {vip}\nnetmask: 24\ninterface: vip0\ntrigger-key: {key}\ndcs-type: consul\n\
         dcs-endpoints: [http://127.0.0.1:8500]\n"
    )
}

struct Site(Machine);

impl Site {
    /// Boots a machine with the package, a running Consul, and a dpkg that has not installed
    /// anything yet.
    fn boot(deb: &[u8]) -> Outcome<Self> {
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

    fn run(&self, line: &str) -> Outcome<String> {
        self.0.run(&["sh", "-euc", line]).map_err(text)
    }

    fn write(&self, path: &str, text: &str) -> Outcome<()> {
        self.0.write(path, text).map_err(self::text)
    }

    fn process(&self, unit: &str) -> Outcome<String> {
        self.run(&format!("systemctl show --value --property=MainPID {unit}"))
    }

    fn wait_for_another(&self, unit: &str, old: &str) -> Outcome<()> {
        let replaced = until(&format!("another process of {unit}"), LIMIT, || {
            let now = self.process(unit)?;
            let another = now != old && now.trim() != "0";
            another.then_some(()).ok_or_else(|| format!("it is {now}"))
        });
        replaced.map_err(text)
    }

    fn wait_for_leader(&self, unit: &str) -> Outcome<()> {
        let leads = until(&format!("{unit} to lead"), LIMIT, || {
            let said = self.run(&format!(
                "systemctl show --value --property=StatusText {unit}"
            ))?;
            let leads = said.starts_with("leader of ");
            leads.then_some(()).ok_or(said)
        });
        leads.map_err(text)
    }

    fn has_the_address(&self) -> Outcome<bool> {
        let addresses = self.run("ip -o address show dev vip0")?;
        Ok(addresses.contains(&format!("inet {VIP}/")))
    }

    fn journal(&self) -> String {
        self.run("journalctl --no-pager --lines=80")
            .unwrap_or_else(|error| error)
    }
}

fn text(error: impl std::error::Error) -> String {
    vip_lab::chain(&error)
}
