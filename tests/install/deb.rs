//! Tests of the Debian package.

use crate::build::Builder;
use crate::root::Root;

const CONFIGURATION: &str = "/etc/vip-elector/vip.yml";

pub(crate) fn has_no_fault(root: &Root, builder: &Builder) -> Result<(), String> {
    let deb = builder.build_twice(root, "deb")?;
    let line = format!("lintian --allow-root --fail-on error {deb} 2>&1");
    root.run(&format!("{line} || {{ {line} >&2; exit 1; }}"))?;
    root.run(&format!("dpkg -i {deb}"))?;
    the_manual_page_reads_well(root)
}

pub(crate) fn comes_and_goes(root: &Root, builder: &Builder) -> Result<(), String> {
    let install = format!("dpkg -i {}", builder.build(root, "deb", "/srv")?);
    let before = root.changes()?;
    root.run(&install)?;
    let version = root.run("vip-elector --version")?;
    assert_eq!(
        version.trim(),
        concat!("vip-elector ", env!("CARGO_PKG_VERSION"))
    );
    assert_eq!(root.run("dpkg --verify vip-elector")?, "");
    nothing_is_enabled(root)?;
    nothing_is_below_usr_local(root)?;
    a_shell_completes(root)?;
    the_default_configuration_waits_to_be_filled_in(root)?;

    // The operator's edits to the config file must survive an upgrade and a removal.
    let written = format!("grep -q service/vip/mine {CONFIGURATION}");
    root.run(&format!("sed -i s,vip/leader,vip/mine, {CONFIGURATION}"))?;
    root.run(&install)?;
    root.run("dpkg --remove vip-elector")?;
    root.run(&format!("{written}; ! command -v vip-elector"))?;
    root.run(&install)?;
    root.run(&written)?;

    // The package must have no conffiles, or dpkg would prompt whenever a new version changes a
    // comment in the example config.
    assert_eq!(
        root.run("dpkg-query --show --showformat='${Conffiles}' vip-elector")?,
        ""
    );
    root.run(&format!(
        "rm {CONFIGURATION}; {install}; test ! -e {CONFIGURATION}"
    ))?;

    root.run("dpkg --purge vip-elector")?;
    let left: Vec<_> = root.changes()?.difference(&before).cloned().collect();
    assert!(left.is_empty(), "left behind: {left:?}");
    Ok(())
}

fn the_manual_page_reads_well(root: &Root) -> Result<(), String> {
    let page = "/usr/share/man/man8/vip-elector.8.gz";
    // The levels below warnings are only about style, such as the length of the lines in the
    // source.
    root.run(&format!("mandoc -T lint -W warning {page}"))?;
    // mandoc renders a bold letter as letter, backspace, letter. `sed` strips that overstriking.
    let text = root.run(&format!("mandoc -T utf8 {page} | sed 's/.\\x08//g'"))?;
    for words in ["--vip-manager-config=FILE", "check-config", "EXIT STATUS"] {
        assert!(text.contains(words), "{words} is missing:\n{text}");
    }
    Ok(())
}

fn the_default_configuration_waits_to_be_filled_in(root: &Root) -> Result<(), String> {
    let check = format!("vip-elector check-config --vip-manager-config={CONFIGURATION}");
    let refused = root.run(&format!("{check} 2>&1 && echo accepted || echo status $?"))?;
    assert!(refused.ends_with("status 64\n"), "{refused}");
    assert!(refused.contains("trigger-key"), "{refused}");
    // Uncommenting the example settings must give a valid config, once it names an existing
    // interface.
    root.run(&format!(
        "sed -i -e 's/^\\( *\\)#\\([a-z-]*:\\)/\\1\\2/' -e 's/eth0/lo/' {CONFIGURATION}"
    ))?;
    let accepted = root.run(&check)?;
    for value in ["192.168.227.200", "service/vip/leader", "vip-http"] {
        assert!(accepted.contains(value), "{value}: {accepted}");
    }
    Ok(())
}

/// Checks that installing enabled no unit. An unconfigured service must not run, even after the
/// next boot.
pub(crate) fn nothing_is_enabled(root: &Root) -> Result<(), String> {
    let links = root.run("find /etc/systemd/system -name 'vip-elector*'")?;
    assert_eq!(links, "");
    Ok(())
}

/// Checks that the package uses nothing below /usr/local, which is for manual installations.
pub(crate) fn nothing_is_below_usr_local(root: &Root) -> Result<(), String> {
    // Check the documentation and example drop-ins too, because operators copy from them.
    let places = "/usr/lib/systemd/system/vip-elector*.service /usr/share/doc/vip-elector";
    let started = root.run(&format!("grep -rh '^ExecStart=.' {places}"))?;
    assert_eq!(started.lines().count(), 7, "{started}");
    root.run("test -f /usr/lib/systemd/system/vip-elector-is-active.socket")?;
    root.run(&format!(
        "grep -r '^ExecStop=-+/usr/bin/vip-elector ' {places}"
    ))?;
    for line in started
        .lines()
        .filter(|line| !line.contains("while read -r unit") && !line.contains("ETCD_DATA_DIR"))
    {
        assert!(
            line.starts_with("ExecStart=/usr/bin/vip-elector "),
            "{line}"
        );
    }
    Ok(())
}

fn a_shell_completes(root: &Root) -> Result<(), String> {
    let completed = root.run(
        "bash -c '. /usr/share/bash-completion/completions/vip-elector
         COMP_WORDS=(vip-elector --manage) COMP_CWORD=1
         $(complete -p vip-elector | sed \"s/.*-F //; s/ .*//\") vip-elector --manage vip-elector; echo ${COMPREPLY[*]}'",
    )?;
    assert_eq!(completed, "--manage-vip\n");
    Ok(())
}
