//! Pure: checks which etcd minor versions ("series") are compatible with a cluster, and advises how
//! to install one.
//!
//! etcd itself rejects only a member that is older than the cluster. It admits one that is two
//! minor versions ahead, whose first Raft log entry then makes the older members panic at every
//! start.
//!
//! `join` refuses such a mix of versions, but nothing checks an upgrade of etcd's package.
//!
//! docs/setup.md takes the minimum patch releases for an upgrade from etcd's guides
//! (<https://etcd.io/docs/latest/upgrades/>). It also asks for a day on 3.6 before 3.7. According
//! to its source code, etcd 3.7 cannot read some log entries that 3.5 wrote, and the members
//! discard those within a day.

use crate::system::etcd::{MinorVersion, Version};

const OLDEST: MinorVersion = MinorVersion(3, 4);

/// The minor version to recommend if no member responds. It is compatible with both 3.4 and 3.6.
const DEFAULT: MinorVersion = MinorVersion(3, 5);

/// The versions that a running etcd member has reported.
pub(crate) struct Running {
    pub(crate) machine: String,
    pub(crate) version: Version,
    /// The cluster version, which is that of the oldest member, even if that member is down. A new
    /// cluster reports 3.0 or nothing until it has heard from all members.
    pub(crate) cluster: Option<MinorVersion>,
}

pub(crate) struct Site {
    pub(crate) running: Vec<Running>,
    /// Whether this machine will be added to etcd as a new member, possibly replacing a member that
    /// it ran before.
    ///
    /// If so, its etcd binary must be at least as new as the oldest running member. Matching the
    /// current cluster version is not enough. Removing the replaced member can raise the cluster
    /// version to that of the oldest remaining member, and etcd never lowers it again.
    pub(crate) is_added: bool,
    /// Whether the cluster may have a member that is older than all those in `running`: one that
    /// did not respond, or this machine's own member if it keeps its data.
    pub(crate) may_hide_older: bool,
}

/// Returns a message if this machine's etcd (`own`) is missing or incompatible with the cluster.
/// `release` is the content of os-release(5), used for installation advice.
pub(crate) fn version_mismatch(
    own: Result<Version, String>,
    site: &Site,
    release: &str,
) -> Option<String> {
    let servers = || site.running.iter().map(|member| member.version.minor);
    let clusters = || {
        let all = site.running.iter().filter_map(|member| member.cluster);
        all.filter(|minor| *minor >= OLDEST)
    };
    let lowest = clusters()
        .chain(servers().max().map(MinorVersion::previous))
        .chain(servers().min().filter(|_| site.is_added))
        .fold(OLDEST, MinorVersion::max);
    let highest = servers()
        .chain(clusters().filter(|_| site.may_hide_older))
        .min()
        .map(MinorVersion::next);
    let is_too_new = |minor| highest.is_some_and(|highest| minor > highest);
    let usual = servers().min().unwrap_or(DEFAULT).max(lowest);
    let usual = highest.map_or(usual, |highest| usual.min(highest));

    let (what, compatible) = match &own {
        Err(why) => (format!("etcd is needed on this machine ({why})"), usual),
        Ok(own) if own.minor < OLDEST => (
            format!("this machine has etcd {own}, and vip-elector needs at least {OLDEST}"),
            usual,
        ),
        // Recommend the lowest acceptable version, because etcd's data cannot skip a minor version
        // in an upgrade.
        Ok(own) if own.minor < lowest => (
            format!("this machine has etcd {own}, which is too old for the other members"),
            lowest,
        ),
        Ok(own) if is_too_new(own.minor) => (
            format!(
                "this machine has etcd {own}, which is more than one minor version ahead of the site's etcd and would crash the older members"
            ),
            usual,
        ),
        Ok(_) => return None,
    };
    let running = site
        .running
        .iter()
        .map(|member| format!("{} runs {}", member.machine, member.version));
    let running = match Vec::from_iter(running).join(", ") {
        list if list.is_empty() => "all machines need the same minor version".to_owned(),
        list => list,
    };
    let how = if is_too_new(lowest) {
        "no version is compatible with all members; first upgrade the oldest member by one minor version".to_owned()
    } else if let (Err(_), Some(command)) = (&own, package_command(release)) {
        let copy = compatible.how_to_install();
        match site.running.is_empty() {
            true => command.to_owned(),
            false => format!("{command}; if that is not etcd {compatible}, {copy}"),
        }
    } else {
        format!(
            "install etcd {compatible} here: {}",
            compatible.how_to_install()
        )
    };
    Some(format!("{what}; {running}; {how}"))
}

/// Returns advice on installing the distribution's etcd package, if that is known to be recent
/// enough.
fn package_command(release: &str) -> Option<&'static str> {
    let field = |name| {
        release
            .lines()
            .find_map(|line| line.strip_prefix(name))
            .unwrap_or_default()
            .trim_matches('"')
    };
    let number = field("VERSION_ID=").split('.').next();
    match (
        field("ID="),
        number.and_then(|major| major.parse::<u32>().ok()),
    ) {
        ("debian", None | Some(12..)) | ("ubuntu", Some(24..)) => Some(
            "run `apt install etcd-server` (that also starts an etcd.service, which you may disable)",
        ),
        ("fedora", _) => Some("run `dnf install etcd`"),
        ("opensuse-leap" | "opensuse-tumbleweed", _) => Some("run `zypper install etcd`"),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a site in which all members respond with these versions, and this machine has no
    /// etcd data.
    fn site(versions: &[&str], cluster: &str) -> Site {
        let running = versions.iter().map(|version| Running {
            machine: "lb".to_owned(),
            version: Version::read(version).unwrap(),
            cluster: Version::read(cluster).map(|version| version.minor),
        });
        Site {
            running: running.collect(),
            is_added: false,
            may_hide_older: false,
        }
    }

    fn evaluate(own: &str, site: &Site) -> Option<String> {
        version_mismatch(Version::read(own).ok_or_else(String::new), site, "")
    }

    #[track_caller]
    fn advises(own: &str, site: &Site, minor: &str) {
        let message = evaluate(own, site).unwrap();
        assert!(message.contains(&format!("release {minor}.x")), "{message}");
        assert_eq!(evaluate(&format!("{minor}.0"), site), None);
    }

    #[test]
    fn etcd_must_be_within_one_minor_version_of_each_member() {
        for own in ["3.4.0", "3.6.0-rc.1", "3.10.1"] {
            assert_eq!(evaluate(own, &site(&[], "")), None);
        }
        for cluster in ["not_decided", "3.0.0", "3.4.0"] {
            let old = site(&["3.4.23", "3.5.16"], cluster);
            assert_eq!(evaluate("3.5.16", &old), None);
            advises("3.6.13", &old, "3.4");
            advises("4.0.0", &old, "3.4");
            advises("3.4.23", &site(&["3.6.13"], cluster), "3.5");
            advises("3.6.13", &site(&["3.4.23", "3.6.13"], cluster), "3.5");
        }
        advises("3.3.25", &site(&[], ""), "3.5");
        advises("3.3.25", &site(&["3.4.23"], "3.4.0"), "3.4");
        let message = evaluate("3.5.16", &site(&["3.4.23", "3.7.0"], "")).unwrap();
        assert!(message.contains("no version is compatible"), "{message}");
    }

    #[test]
    fn local_etcd_version_must_be_compatible_with_the_version_the_cluster_runs_at() {
        advises("3.4.23", &site(&["3.5.16"], "3.5.0"), "3.5");
        let mut upgrading = site(&["3.5.16"], "3.4.0");
        for own in ["3.4.23", "3.6.13"] {
            assert_eq!(evaluate(own, &upgrading), None);
        }
        (upgrading.is_added, upgrading.may_hide_older) = (true, true);
        for own in ["3.4.23", "3.6.13"] {
            advises(own, &upgrading, "3.5");
        }
    }

    #[test]
    fn missing_etcd_binary_gets_distribution_specific_install_advice() {
        for (release, advice) in [
            ("VERSION_ID=\"12\"\nID=debian", "apt install"),
            ("VERSION_ID=\"22.04\"\nID=ubuntu", "here: copy"),
            ("ID=fedora", "dnf install"),
            ("ID=\"rocky\"", "here: copy"),
        ] {
            let missing = Err("not found".to_owned());
            let message = version_mismatch(missing, &site(&["3.4.23"], "3.4.0"), release).unwrap();
            assert!(
                message.contains("3.4.x") && message.contains(advice),
                "{message}"
            );
        }
    }
}
