//! Tests an upgrade on a host with a real systemd and running daemons.

use std::fs;

use crate::build::Builder;
use crate::root::Root;
use crate::site::{EXAMPLES, Outcome, Site, text};

/// The unit that manages the VIP. It uses the config file that the package installs.
const HOLDER: &str = "vip-elector@vip.service";
/// The unit that reads its groups from a config directory. It only elects, leaving the VIPs to
/// vip-manager.
const OTHER: &str = "vip-elector.service";

const VIP: &str = "10.77.0.200";
const FILE: &str = "/etc/vip-elector/vip.yml";

/// The environment variable with the path of the previous release's deb.
pub(crate) const RELEASED: &str = "VIP_RELEASED_DEB";

pub(crate) fn from_released(root: &Root, builder: &Builder) -> Outcome<()> {
    let released = fs::read(std::env::var(RELEASED).map_err(text)?).map_err(text)?;
    let new = root.path(&builder.build(root, "deb", "/srv")?);
    let site = Site::boot(&released)?;
    fs::copy(new, site.0.path("/srv/new.deb")).map_err(text)?;
    replace_released(&site).map_err(|error| format!("{error}\n\nits journal:\n{}", site.journal()))
}

fn replace_released(site: &Site) -> Outcome<()> {
    let dpkg = "dpkg --force-depends --refuse-downgrade --install";
    site.run(&format!("{dpkg} /srv/vip-elector.deb 2>&1"))?;
    site.write(FILE, &group("service/vip", VIP))?;
    site.run(&format!(
        "install -D -m 644 {EXAMPLES}/manage-vip.conf /etc/systemd/system/vip-elector@.service.d/manage-vip.conf
         systemctl daemon-reload; systemctl start {HOLDER}"
    ))?;
    site.wait_for_leader(HOLDER)?;
    let state = format!("cat {FILE}; consul kv get -detailed service/vip | grep ^Session");
    let (process, before) = (site.process(HOLDER)?, site.run(&state)?);
    let output = site.run(&format!("{dpkg} /srv/new.deb 2>&1"))?;
    assert!(!output.contains(HOLDER), "{output}");
    site.wait_for_another(HOLDER, &process)?;
    site.wait_for_leader(HOLDER)?;
    // Compare the binaries, because both packages have the same version number until the next
    // release.
    let pid = site.process(HOLDER)?;
    site.run(&format!(
        "cmp /proc/{}/exe /usr/bin/vip-elector",
        pid.trim()
    ))?;
    assert!(site.has(VIP)?);
    assert_eq!(site.run(&state)?, before, "{}", site.journal());
    Ok(())
}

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
    // Install the drop-ins as docs/install.md describes.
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
        let printed = site.run(upgrade)?;
        for words in [
            &format!("{HOLDER} is still running the old version"),
            &format!("systemctl restart '{HOLDER}'"),
            FILE,
        ] {
            assert!(printed.contains(words), "{words:?} is missing: {printed}");
        }
        assert!(!printed.contains(OTHER), "{printed}");
        assert_eq!(site.process(HOLDER)?, holder);
        site.wait_for_another(OTHER, &other)?;
        site.wait_for_leader(OTHER)?;
        assert!(site.has(VIP)?);

        site.run(&format!("cp /root/good.yml {FILE}"))?;
        let printed = site.run(upgrade)?;
        assert!(
            !printed.contains("is still running the old version"),
            "{printed}"
        );
        site.wait_for_another(HOLDER, &holder)?;
        assert!(site.has(VIP)?);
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
    Ok(())
}

pub(crate) fn custom_unit(root: &Root, builder: &Builder) -> Outcome<()> {
    let deb = fs::read(root.path(&builder.build(root, "deb", "/srv")?)).map_err(text)?;
    let site = Site::boot(&deb)?;
    let tested = upgrade_custom_unit(&site);
    tested.map_err(|error| format!("{error}\n\nits journal:\n{}", site.journal()))
}

fn upgrade_custom_unit(site: &Site) -> Outcome<()> {
    let dpkg = "dpkg --force-depends --install /srv/vip-elector.deb 2>&1";
    site.run(dpkg)?;
    site.write(FILE, &group("service/vip", VIP))?;
    let session = "consul kv get -detailed service/vip | grep ^Session";
    // `RestartSec=30` outlasts the session, so the upgrade must bypass that delay for the new
    // process to adopt the session.
    for (settings, keeps_session) in [
        ("Restart=always\nRestartSec=30", true),
        ("Restart=on-failure\nRuntimeDirectory=vip-elector", true),
        ("Restart=no", false),
    ] {
        let unit = format!(
            "[Service]\nType=notify\n{settings}\n\
             ExecStart=/usr/bin/vip-elector --config={FILE} --manage-vip --lock-delay=4s\n"
        );
        site.write(&format!("/etc/systemd/system/{OTHER}"), &unit)?;
        site.run(&format!("systemctl daemon-reload; systemctl start {OTHER}"))?;
        site.wait_for_leader(OTHER)?;
        let unit_state = format!("systemctl show -p RestartUSec -p DropInPaths {OTHER}");
        let (process, old_session) = (site.process(OTHER)?, site.run(session)?);
        let old_state = site.run(&unit_state)?;

        let output = site.run(dpkg)?;
        site.wait_for_another(OTHER, &process)?;
        site.wait_for_leader(OTHER)?;
        let is_kept = site.run(session)? == old_session;
        assert_eq!(is_kept, keeps_session, "{settings}\n{}", site.journal());
        assert!(!keeps_session || site.has(VIP)?, "{settings}");
        assert_eq!(site.run(&unit_state)?, old_state, "{settings}");
        for text in [output, site.run("vip-elector doctor || true")?] {
            assert_eq!(text.contains("has Restart=no"), !keeps_session, "{text}");
        }
        site.run(&format!("systemctl stop {OTHER}"))?;
    }
    Ok(())
}

pub(crate) fn group(key: &str, vip: &str) -> String {
    format!(
        "ip: {vip}\nnetmask: 24\ninterface: vip0\ntrigger-key: {key}\ndcs-type: consul\n\
         dcs-endpoints: [http://127.0.0.1:8500]\n"
    )
}
