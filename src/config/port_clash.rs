//! Pure: finds an installed config file whose daemon would use the same heartbeat port or status
//! port as another daemon on this host.
//!
//! The result is only a warning. The second daemon still starts, without that port, and the other
//! file may be unused or get its port from a flag.

use std::net::SocketAddr;
use std::path::Path;

use super::options::{LISTEN, PEER_LISTEN};
use super::text::plain;
use super::{Config, Flags, Sources, load_without_secrets};

/// The directories that `vip-elector@.service` and `vip-elector-follow@.service` read, each with
/// whether its files are for Patroni mode.
const DIRECTORIES: [(&str, bool); 2] = [
    ("/etc/vip-elector", false),
    ("/etc/vip-elector/follow", true),
];

/// Returns a warning for each port that the daemon of `config` shares with the daemon of another
/// installed config file. Files that fail to load are skipped.
///
/// `flags` are those that `config` was loaded with. A port that a flag sets is not checked, because
/// the other daemons probably use flags too, so their files would not show their ports.
pub(crate) fn port_clashes(config: &Config, flags: &Flags, sources: &Sources<'_>) -> Vec<String> {
    let installed = DIRECTORIES.into_iter().flat_map(|(directory, follows)| {
        let mut paths = (sources.list)(Path::new(directory)).unwrap_or_default();
        paths.retain(|path| path.extension().is_some_and(|extension| extension == "yml"));
        paths.sort();
        paths.into_iter().map(move |path| (path, follows))
    });
    let others =
        installed.filter(|(path, _)| config.groups.iter().all(|group| group.file != *path));
    let others = Vec::from_iter(others.filter_map(|(path, follows)| {
        let other = load_without_secrets(&unit_flags(&path, follows), sources).ok()?;
        (!is_copy(config, &other)).then(|| (plain(&path.display().to_string()), other))
    }));
    let heartbeats = others.iter().find_map(|(path, other)| {
        let own = listen_address(config).filter(|_| flags.get(PEER_LISTEN.name).is_none())?;
        let theirs = listen_address(other)?;
        // If both files set `machine-file` and have the same heartbeat address, loading the
        // configuration already reports the conflict, so do not warn again.
        let is_reported = config.has_machine_file && other.has_machine_file && own == theirs;
        (overlap(own, theirs) && !is_reported).then(|| {
            format!(
                "{path} also uses UDP port {} for heartbeats; if both daemons run, the second to start gets no \
                 heartbeats, which slows its failovers; set a different `peer-listen` port in one of the files",
                own.port()
            )
        })
    });
    let status = others.iter().find_map(|(path, other)| {
        let own = config.listen.filter(|_| flags.get(LISTEN.name).is_none())?;
        (own.port() != 0 && overlap(own, other.listen?)).then(|| {
            format!(
                "{path} also uses TCP port {} for `listen`; if both daemons run, the second to start serves no \
                 metrics or status page; set a different `listen` port in one of the files",
                own.port()
            )
        })
    });
    heartbeats.into_iter().chain(status).collect()
}

/// Returns the UDP address on which the daemon would listen for heartbeats, if any. In Patroni mode
/// with a Hetzner failover IP, the daemon opens no such port.
fn listen_address(config: &Config) -> Option<SocketAddr> {
    let opens_port = config.follow.is_none() || config.manage_vip;
    Some(config.peers.filter(|_| opens_port)?.listen)
}

/// Returns the flags with which the packaged unit would run the file at `path`.
fn unit_flags(path: &Path, follows: bool) -> Flags {
    let mut flags = Flags::default();
    flags.follow = follows;
    match follows {
        true => flags.config.push(path.to_owned()),
        false => flags.vip_manager_config.push(path.to_owned()),
    }
    flags
}

/// Returns whether both configurations describe the same group, as a file and its backup do. Such
/// files are not meant to run together.
///
/// Groups are compared by trigger key. In Patroni mode, different groups may watch the same key, so
/// their VIPs must match too.
fn is_copy(config: &Config, other: &Config) -> bool {
    config.groups.iter().any(|own| {
        other.groups.iter().any(|theirs| {
            own.trigger_key == theirs.trigger_key
                && (config.follow.is_none() || own.addresses() == theirs.addresses())
        })
    })
}

/// Returns whether Linux refuses to bind both addresses. By default, `[::]` covers IPv4 too.
fn overlap(one: SocketAddr, other: SocketAddr) -> bool {
    let covers = |wide: SocketAddr, narrow: SocketAddr| {
        wide.ip().is_unspecified() && (wide.is_ipv6() || narrow.is_ipv4())
    };
    one.port() == other.port()
        && (one.ip() == other.ip() || covers(one, other) || covers(other, one))
}

#[cfg(test)]
mod tests {
    use std::io::ErrorKind;
    use std::path::PathBuf;

    use super::*;

    const WEB: &str = "/etc/vip-elector/web.yml";
    const MAIL: &str = "/etc/vip-elector/mail.yml";

    fn file(number: u8, options: &str) -> String {
        format!(
            "{{ip: 192.0.2.{number}, netmask: 24, interface: eth0, trigger-key: vip/{number}, \
             dcs-type: consul, vip-elector: {{{options}}}}}"
        )
    }

    /// Returns the warning for web.yml, which has `options`, while the file `other` contains `text`.
    fn warning(options: &str, other: &str, text: &str) -> Option<String> {
        let own = file(10, options);
        let files = [(Path::new(WEB), own.as_str()), (Path::new(other), text)];
        let read = |wanted: &Path| {
            let found = files.iter().find(|(path, _)| *path == wanted);
            found
                .map(|(_, text)| text.as_bytes().to_vec())
                .ok_or(ErrorKind::NotFound.into())
        };
        let list = |directory: &Path| {
            let paths = files.iter().map(|(path, _)| PathBuf::from(path));
            Ok(paths
                .filter(|path| path.parent() == Some(directory))
                .collect())
        };
        let sources = Sources {
            list: &list,
            ..Sources::of_files(&read)
        };
        let config = crate::config::load(&Flags::for_file(WEB), &sources).unwrap();
        port_clashes(&config, &Flags::for_file(WEB), &sources).pop()
    }

    #[test]
    fn overlapping_heartbeat_addresses_cause_warning() {
        for (own, theirs) in [
            ("", ""),
            ("manage-vip: true", "manage-vip: true"),
            ("", "peer-listen: 8547"),
            ("peer-listen: '192.0.2.1:8547'", ""),
            ("peer-listen: '192.0.2.1:8547'", "peer-listen: '[::]:8547'"),
        ] {
            let text = warning(own, MAIL, &file(11, theirs)).unwrap_or_default();
            let expected = format!("{MAIL} also uses UDP port 8547");
            assert!(text.starts_with(&expected), "{own}, {theirs}: {text}");
        }
    }

    #[test]
    fn only_overlapping_status_addresses_cause_warning() {
        for (own, theirs, clashes) in [
            ("127.0.0.1:8548", "127.0.0.1:8548", true),
            ("127.0.0.1:8548", "0.0.0.0:8548", true),
            ("127.0.0.1:8548", "127.0.0.1:8550", false),
            ("127.0.0.1:8548", "192.0.2.1:8548", false),
        ] {
            let other = file(11, &format!("peer-listen: 8549, listen: '{theirs}'"));
            let text = warning(&format!("listen: '{own}'"), MAIL, &other);
            let start = format!("{MAIL} also uses TCP port 8548");
            let found = text.map(|text| text.starts_with(&start));
            assert_eq!(found, clashes.then_some(true), "{own}, {theirs}");
        }
    }

    #[test]
    fn port_clash_warning_skips_patroni_mode_config_that_opens_no_port() {
        let path = "/etc/vip-elector/follow/pg.yml";
        assert!(warning("", path, &file(11, "")).unwrap().starts_with(path));
        let hetzner = file(11, "").replace("netmask", "manager-type: hetzner, netmask");
        assert_eq!(warning("", path, &hetzner), None);
    }

    #[test]
    fn separate_or_disabled_heartbeats_cause_no_warning() {
        for (own, theirs) in [
            ("", "peer-listen: 8549"),
            ("", "peer-watch: off"),
            ("peer-watch: off", ""),
            ("", "peer-listen: '[2001:db8::1]:8547'"),
            (
                "peer-listen: '192.0.2.1:8547'",
                "peer-listen: '192.0.2.2:8547'",
            ),
        ] {
            assert_eq!(
                warning(own, MAIL, &file(11, theirs)),
                None,
                "{own}, {theirs}"
            );
        }
    }

    #[test]
    fn backup_files_and_example_config_cause_no_port_clash_warning() {
        assert_eq!(warning("", MAIL, &file(10, "")), None);
        assert_eq!(
            warning("", "/etc/vip-elector/mail.yml~", &file(11, "")),
            None
        );
        assert_eq!(
            warning("", MAIL, include_str!("../../packaging/vip.yml")),
            None
        );
    }
}
