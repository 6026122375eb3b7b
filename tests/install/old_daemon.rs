//! Tests that installing the package never restarts a daemon older than 0.9.

use std::fs;

use vip_lab::time::until;

use crate::build::Builder;
use crate::root::Root;
use crate::site::{EXAMPLES, LIMIT, Outcome, Site, text};
use crate::upgrade::{RELEASED, group};

/// The environment variable with the path of a deb that is too old for a rolling upgrade.
pub(crate) const OLD_DEB: &str = "VIP_OLD_DEB";

/// One unit of each kind that the package restarts, and the VIP that it holds.
const UNITS: [(&str, &str); 3] = [
    ("vip-elector.service", "10.77.0.200"),
    ("vip-elector@vip.service", "10.77.0.201"),
    ("vip-elector-follow@pg.service", "10.77.0.202"),
];

const INSTALL_NEW: &str = "dpkg --force-depends --install /srv/vip-elector.deb 2>&1";

/// Simulates old daemons without needing a released package. They are copies of the binary under
/// test with a patched version string, while dpkg has the current version on record.
pub(crate) fn relabelled(root: &Root, builder: &Builder) -> Outcome<()> {
    on_site(root, builder, |site| {
        site.run(INSTALL_NEW)?;
        relabel(site, "0.8.9")?;
        start_units(site)?;

        // The version is checked per running process, so this unit with a newer daemon must be
        // restarted.
        let newer = "vip-elector@newer.service";
        relabel(site, "1.0.0")?;
        let file = group("service/newer", "10.77.0.203") + &peer_listen(8552);
        site.write("/etc/vip-elector/newer.yml", &file)?;
        site.run(&format!("systemctl start {newer}"))?;
        let pid = site.process(newer)?;
        let output = site.run(INSTALL_NEW)?;
        assert!(!output.contains(newer), "{output}");
        site.wait_for_another(newer, &pid)?;
        site.run(&format!("systemctl stop {newer}"))?;

        assert_left_running(site, "vip-elector 0.8.9")?;

        let units = UNITS.map(|(unit, _)| unit).join(" ");
        site.run(&format!("systemctl stop {units}; systemctl start {units}"))?;
        wait_for_vips(site)?;
        let before = pids(site)?;
        assert_eq!(site.run("vip-elector-renew --check-version 2>&1")?, "");
        assert_eq!(pids(site)?, before);
        assert_restarted(site, INSTALL_NEW)?;
        assert_go_tool_is_not_reported(site)
    })
}

/// Runs the daemons of the deb in `$VIP_OLD_DEB`. If `$VIP_RELEASED_DEB` is set too, it then
/// follows the message's advice and upgrades through that release.
pub(crate) fn old_release(root: &Root, builder: &Builder) -> Outcome<()> {
    on_site(root, builder, |site| {
        let install = |variable: &str| -> Outcome<&str> {
            let deb = std::env::var(variable).map_err(text)?;
            fs::copy(deb, site.0.path("/srv/released.deb")).map_err(text)?;
            Ok("dpkg --force-depends --install /srv/released.deb 2>&1")
        };
        site.run(install(OLD_DEB)?)?;
        let version = site.run("vip-elector --version")?;
        start_units(site)?;
        assert_left_running(site, version.trim())?;

        if std::env::var_os(RELEASED).is_some() {
            assert_restarted(site, install(RELEASED)?)?;
            assert_restarted(site, INSTALL_NEW)?;
        }
        Ok(())
    })
}

/// Runs `test` on a host that has the new deb, not yet installed, and the rpm's `%post` script.
fn on_site(root: &Root, builder: &Builder, test: impl Fn(&Site) -> Outcome<()>) -> Outcome<()> {
    let deb = fs::read(root.path(&builder.build(root, "deb", "/srv")?)).map_err(text)?;
    let rpm = builder.build(root, "rpm", "/srv")?;
    let rpm_script = root.run(&format!("rpm -qp --queryformat '%{{POSTIN}}' {rpm}"))?;
    let site = Site::boot(&deb)?;
    site.write("/root/rpm-script", &rpm_script)?;
    test(&site).map_err(|error| format!("{error}\n\nits journal:\n{}", site.journal()))
}

/// Replaces the installed binary with a copy of the packaged one that reports `version`.
fn relabel(site: &Site, version: &str) -> Outcome<()> {
    let current = env!("CARGO_PKG_VERSION");
    // The string must keep its length, or all offsets in the binary would change.
    let version = format!("{version:<0$}", current.len());
    let output = site.run(&format!(
        "[ -e /root/packaged ] || cp /usr/bin/vip-elector /root/packaged
         LC_ALL=C sed 's/{}/{version}/g' /root/packaged >/root/relabelled
         install -m 755 /root/relabelled /usr/bin/vip-elector
         vip-elector --version",
        current.replace('.', "\\.")
    ))?;
    assert_eq!(output.trim(), format!("vip-elector {version}").trim());
    Ok(())
}

fn peer_listen(port: u16) -> String {
    format!("trigger-value: host1\nvip-elector: {{peer-listen: '0.0.0.0:{port}'}}\n")
}

/// Configures and starts [`UNITS`].
fn start_units(site: &Site) -> Outcome<()> {
    let files = [
        ("/etc/vip-elector/groups/web.yml", "service/web", 8547),
        ("/etc/vip-elector/vip.yml", "service/vip", 8550),
        ("/etc/vip-elector/follow/pg.yml", "service/pg/leader", 8551),
    ];
    for ((path, key, port), (_, vip)) in files.into_iter().zip(UNITS) {
        site.write(path, &(group(key, vip) + &peer_listen(port)))?;
    }
    site.run(&format!(
        r#"cd {EXAMPLES}
        install -D -m 644 -t /etc/systemd/system/vip-elector.service.d config-dir.conf manage-vip.conf
        install -D -m 644 -t /etc/systemd/system/vip-elector@.service.d manage-vip.conf
        session=$(curl -sSf --noproxy '*' -X PUT 127.0.0.1:8500/v1/session/create | cut -sd '"' -f 4)
        consul kv put -acquire -session="$session" service/pg/leader host1
        systemctl daemon-reload
        systemctl start {}"#,
        UNITS.map(|(unit, _)| unit).join(" ")
    ))?;
    wait_for_vips(site)
}

/// Checks that the deb, the rpm script and `vip-elector-renew` all refuse to restart the daemons,
/// and name the running `version`.
fn assert_left_running(site: &Site, version: &str) -> Outcome<()> {
    let before = pids(site)?;
    // The second installation replaces a current package, but the processes are still old.
    for command in [
        INSTALL_NEW,
        INSTALL_NEW,
        "sh /root/rpm-script 2 2>&1",
        "! vip-elector-renew 2>&1",
        "! vip-elector-renew --check-version 2>&1",
    ] {
        let output = site.run(command)?;
        for (unit, vip) in UNITS {
            let reason = format!("{unit} was left running: its process is {version}");
            assert!(output.contains(&reason), "{command}: {output}");
            assert!(site.has(vip)?, "{command}: {vip} is gone");
        }
        for advice in ["to 0.9 first", "stop the daemons on all hosts"] {
            assert!(output.contains(advice), "{command}: {output}");
        }
        assert_eq!(pids(site)?, before, "{command}");
    }
    Ok(())
}

/// Checks that the command `install` gives each unit a new process.
fn assert_restarted(site: &Site, install: &str) -> Outcome<()> {
    let before = pids(site)?;
    let output = site.run(install)?;
    assert!(!output.contains("left running"), "{output}");
    for ((unit, _), pid) in UNITS.into_iter().zip(before) {
        site.wait_for_another(unit, &pid)?;
        until(&format!("{unit} to start"), LIMIT, || {
            site.run(&format!("systemctl is-active {unit}"))
        })
        .map_err(text)?;
    }
    wait_for_vips(site)
}

/// Checks that vip-elector's Go predecessor, which has the same name and a lower version, is not
/// mistaken for an old release. A small C program imitates its `--version` output, and records
/// which user ran it.
fn assert_go_tool_is_not_reported(site: &Site) -> Outcome<()> {
    const SOURCE: &str = r#"#include <stdio.h>
#include <string.h>
#include <unistd.h>
int main(int count, char **arguments) {
    if (count == 1) return sleep(600);
    if (strcmp(arguments[1], "--version") != 0) return 1;
    fclose(fopen("/tmp/asked", "w"));
    puts("vip-elector version 0.1.4 (commit: none, date: unknown, go: go1.24)");
}
"#;
    let unit = "vip-elector.service";
    site.write("/root/go-tool.c", SOURCE)?;
    site.write(
        &format!("/etc/systemd/system/{unit}"),
        "[Service]\nExecStart=/opt/vip-elector\n",
    )?;
    site.run(&format!(
        "gcc -o /opt/vip-elector /root/go-tool.c
         systemctl stop {unit}; rm -r /etc/systemd/system/{unit}.d
         systemctl daemon-reload; systemctl start {unit}"
    ))?;
    let pid = site.process(unit)?;
    let output = site.run(INSTALL_NEW)?;
    assert!(!output.contains("left running"), "{output}");
    assert_eq!(site.process(unit)?, pid);
    assert_eq!(site.run("stat -c %u:%g /tmp/asked")?, "65534:65534\n");
    Ok(())
}

fn pids(site: &Site) -> Outcome<Vec<String>> {
    UNITS.iter().map(|(unit, _)| site.process(unit)).collect()
}

fn wait_for_vips(site: &Site) -> Outcome<()> {
    for (unit, vip) in UNITS {
        until(&format!("{unit} to add {vip}"), LIMIT, || {
            site.has(vip)?
                .then_some(())
                .ok_or_else(|| "it is missing".to_owned())
        })
        .map_err(text)?;
    }
    Ok(())
}
