//! Upgrades a site with the services `vip` and `api` from a released package to the one under test.

use std::error::Error;
use std::fs;

use vip_lab::observer::measure;

use crate::changes::is_ready;
use crate::hosts::{Hosts, VIP};
use crate::recipes::blocks;
use crate::setup::{NAMES, watch};
use crate::site::Outcome;

/// The environment variable with the path of the previous release's deb.
pub(crate) const RELEASED: &str = "VIP_RELEASED_DEB";

/// The environment variable with the path of a deb that is too old for a rolling upgrade.
pub(crate) const OLD_DEB: &str = "VIP_OLD_DEB";

/// Makes the rest of a workstation script use the binary that [`copy_release`] has unpacked.
pub(crate) const USE_RELEASED_INIT: &str = "DAEMON=/run/released/usr/bin/vip-elector";

const INSTALL: &str = "dpkg --force-depends --install /srv/packages/*.deb";

/// Succeeds if both services run the installed binary.
const RUNS_INSTALLED_BINARY: &str = "for name in vip api; do
    cmp /proc/$(systemctl show -P MainPID vip-elector@$name)/exe /usr/bin/vip-elector
done";

/// Copies the deb that `variable` names to `/srv/released.deb` on each machine, and unpacks it on
/// the workstation.
pub(crate) fn copy_release(hosts: &Hosts, variable: &str) -> Outcome {
    fs::copy(std::env::var(variable)?, "/run/released.deb")?;
    for machine in &hosts.machines {
        fs::copy("/run/released.deb", machine.path("/srv/released.deb"))?;
    }
    let unpack = "dpkg-deb --extract /run/released.deb /run/released";
    hosts.run("client", unpack).map(drop)
}

/// Upgrades one running machine at a time, and checks that the VIP stays where it is.
pub(crate) fn rolling(hosts: &Hosts) -> Outcome {
    let addresses = watch(hosts)?;
    for name in NAMES {
        hosts.run(name, INSTALL)?;
        hosts.shows(name, RUNS_INSTALLED_BINARY, "")?;
        is_ready(hosts)?;
    }
    assert_eq!(measure::tenures(&addresses.events()?, VIP).len(), 1);
    Ok(())
}

/// Stops all daemons, upgrades and starts them, as the manual describes. Checks that the site
/// becomes ready with its files unchanged, and that the private etcd keeps running.
pub(crate) fn offline(hosts: &Hosts) -> Outcome {
    let state = "systemctl show -P MainPID vip-elector-etcd
        find /etc/vip-elector -type f -exec md5sum {} + | sort";
    let before = on_all(hosts, state)?;
    let [stop, start] = &blocks("install.md", "Upgrade from a version before 0.9")?[..] else {
        return Err("expected one block that stops the daemons and one that starts them".into());
    };
    hosts.script(stop.trim_start_matches("sh\n"))?;
    let output = on_all(hosts, INSTALL)?;
    assert!(!output.contains("left running"), "{output}");
    assert_eq!(daemon_pids(hosts)?, "0\n".repeat(2 * NAMES.len()));

    hosts.script(start.trim_start_matches("sh\n"))?;
    hosts.everywhere("systemctl start vip-elector@api")?;
    hosts.everywhere(RUNS_INSTALLED_BINARY)?;
    is_ready(hosts)?;
    assert_eq!(on_all(hosts, state)?, before);
    Ok(())
}

/// Returns the PID of each daemon of the site, one per line. A stopped daemon has 0.
pub(crate) fn daemon_pids(hosts: &Hosts) -> Result<String, Box<dyn Error>> {
    let script = "for name in vip api; do systemctl show -P MainPID vip-elector@$name; done";
    on_all(hosts, script)
}

/// Runs a script on each machine, and concatenates the output.
fn on_all(hosts: &Hosts, script: &str) -> Result<String, Box<dyn Error>> {
    NAMES.iter().map(|name| hosts.run(name, script)).collect()
}
