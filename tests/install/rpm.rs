//! Tests the rpm package using Debian's `rpm`. Without an RPM-based distribution, the package's
//! dependencies can be inspected but not resolved.

use std::path::Path;

use crate::build::Builder;
use crate::deb::{nothing_is_below_usr_local, nothing_is_enabled};
use crate::root::Root;

pub(crate) fn comes_and_goes(root: &Root, builder: &Builder) -> Result<(), String> {
    let package = builder.build_twice(root, "rpm")?;
    let requires = root.run(&format!("rpm -qp --requires {package}"))?;
    for library in ["libc.so.6(GLIBC_2.", "/bin/sh"] {
        assert!(requires.contains(library), "{library}: {requires}");
    }
    is_named_after_its_program(root, builder)?;
    let before = root.changes()?;
    // Debian's `rpm` refuses to install packages without `--force-debian`.
    let rpm = "rpm --force-debian --nodeps";
    root.run(&format!("{rpm} --install {package}"))?;
    root.run("vip-elector --version; rpm --verify --nodeps vip-elector")?;
    nothing_is_enabled(root)?;
    nothing_is_below_usr_local(root)?;

    let configuration = "/etc/vip-elector/vip.yml";
    root.run(&format!("echo '# mine' >> {configuration}"))?;
    root.run(&format!("{rpm} --upgrade --force {package}"))?;
    root.run(&format!("grep -q '^# mine' {configuration}"))?;

    root.run(&format!("{rpm} --erase vip-elector"))?;
    let left: Vec<_> = root.changes()?.difference(&before).cloned().collect();
    // On removal, rpm saves the edited config file as `.rpmsave`.
    assert_eq!(left, [Path::new("etc/vip-elector/vip.yml.rpmsave")]);
    Ok(())
}

/// Checks that the deb and the rpm take their architecture from the binary, by packaging one whose
/// ELF header is patched to say arm64.
fn is_named_after_its_program(root: &Root, builder: &Builder) -> Result<(), String> {
    root.run(&format!(
        "cp {} /srv/arm; printf '\\267' | dd of=/srv/arm bs=1 seek=18 conv=notrunc",
        builder.daemon.display()
    ))?;
    let builder = Builder {
        daemon: "/srv/arm".into(),
    };
    for (kind, query, name) in [
        ("rpm", "rpm -qp --queryformat '%{ARCH}'", "aarch64"),
        (
            "deb",
            "dpkg-deb --show --showformat '${Architecture}'",
            "arm64",
        ),
    ] {
        let package = builder.build(root, kind, "/srv/for-arm")?;
        assert_eq!(root.run(&format!("{query} {package}"))?.trim(), name);
    }
    Ok(())
}
