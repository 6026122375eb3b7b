//! Applier: queries systemd about this host's vip-elector services: why they are not running, and
//! which config files they use.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

use vip_base::file::read_text;
use vip_store::access::Endpoint;
use vip_store::text::shell_word;

use crate::cli::{self, FOLLOWER_FILES};
use crate::config::options::{DCS_TYPE, MANAGE_VIP};
use crate::config::{Config, Flags, Group, list_directory};
use crate::operate::text::sentence;
use crate::private_etcd::Diagnosis;
use crate::runtime::RuntimeDirectory;
use crate::status::verdict::{Kind, Reason, State};
use crate::system::unit::{DAEMONS, Unit, has_systemd, show};

/// The directory that holds the config files of `vip-elector@.service`.
const CONFIG_DIRECTORY: &str = "/etc/vip-elector";

/// A daemon that is expected to run on this host, but does not.
pub(crate) struct StoppedDaemon {
    /// The warning for the operator.
    pub(crate) reason: Reason,
    /// The flags that name the daemon's configuration, if it is known.
    pub(crate) flags: Option<Flags>,
    /// Whether the daemon runs in Patroni mode.
    pub(crate) is_follower: bool,
}

/// Returns the config files of vip-elector's systemd units, except unedited templates.
///
/// Returns an empty list if the environment specifies a runtime directory, since the command then
/// targets a different daemon.
pub(crate) fn installed_files() -> Vec<PathBuf> {
    let directories = [CONFIG_DIRECTORY, FOLLOWER_FILES]
        .into_iter()
        .filter(|_| RuntimeDirectory::variable().is_none());
    let mut files = Vec::from_iter(
        directories
            .flat_map(|directory| list_directory(Path::new(directory)))
            .flatten(),
    );
    // A config file counts as filled in if it sets `ip` or `trigger-key`. The packaged template has
    // these keys only in comments.
    let is_filled = |line: &str| {
        ["ip:", "trigger-key:"]
            .iter()
            .any(|key| line.starts_with(key))
    };
    files.retain(|file| {
        let is_empty = || read_text(file).is_ok_and(|text| !text.lines().any(is_filled));
        file.extension().is_some_and(|extension| extension == "yml")
            && (file.starts_with(FOLLOWER_FILES) || !is_empty())
    });
    files.sort();
    files
}

/// Starts checking this machine and the daemon's systemd unit for local faults. Returns `None`
/// unless `config` uses the private etcd.
pub(crate) fn start_machine_check(config: &Config) -> Option<Diagnosis> {
    let file = config.groups.first().map(|group| &group.file);
    let file = file.filter(|file| {
        config.directory.is_none() && file.parent() == Some(Path::new(CONFIG_DIRECTORY))
    });
    let unit = file.and_then(|file| unit_of(file));
    let members = config
        .access
        .endpoints
        .iter()
        .filter_map(|endpoint| match endpoint {
            Endpoint::Http(url) => Some((endpoint.ip()?, url.port_or_known_default()?).into()),
            Endpoint::Unix(_) => None,
        });
    config
        .wording()
        .is_private
        .then(|| Diagnosis::begin(unit, members.collect()))
}

/// Returns why no daemon runs on this host, and what to do, as far as systemd knows it.
pub(crate) fn why_no_daemon() -> String {
    let reasons: Vec<String> = units().iter().filter_map(why).collect();
    match reasons.as_slice() {
        [] => "vip-elector is not running on this host".to_owned(),
        reasons => reasons.join("; "),
    }
}

/// Returns the units that could not start, each with its reason.
pub(crate) fn failed_starts() -> Vec<String> {
    units().iter().filter_map(failed_start).collect()
}

/// Returns the systemd units that are enabled but not running or, without systemd, the daemons that
/// [have exited](has_exited). Returns `None` if systemd cannot be queried.
pub(super) fn stopped_daemons() -> Option<Vec<StoppedDaemon>> {
    let mut files = installed_files();
    if has_systemd() {
        return stopped_units(&files);
    }
    // If several config files define the same group (have the same trigger key), use only the
    // newest. The others are probably backups.
    files.sort_by_cached_key(|file| {
        Reverse(file.metadata().and_then(|about| about.modified()).ok())
    });
    let mut keys = BTreeSet::new();
    let daemons = files.into_iter().filter_map(|file| {
        let is_follower = file.starts_with(FOLLOWER_FILES);
        let key = Group::key_in_file(&file, is_follower)?;
        let what = format!("the daemon for {} is not running", file.display());
        let remedy = "start the daemon; if it is no longer needed, remove that file";
        (has_exited(&key) && keys.insert(key)).then(|| StoppedDaemon {
            reason: State::AtRisk.because(Kind::NoStandby, what, remedy),
            flags: Some(flags_of_file(file)),
            is_follower,
        })
    });
    Some(daemons.collect())
}

fn flags_of_file(file: PathBuf) -> Flags {
    let mut flags = Flags::default();
    flags.vip_manager_config.push(file);
    flags
}

/// Returns whether a daemon has run the group `key` since the last boot, and none runs it now.
///
/// A group's lock file outlives its daemon. A spare config file, or one that another container
/// uses, has no lock file here.
fn has_exited(key: &str) -> bool {
    // The daemon's lock file and socket are named after the trigger key. Try it with and without
    // leading slashes, because the daemon drops them when the store is Consul.
    let names = [key, key.trim_start_matches('/')];
    let (mut has_run, mut may_run) = (false, false);
    for directory in RuntimeDirectory::all(None) {
        for name in names {
            has_run |= directory.lock_file(name).exists();
            may_run |= !UnixStream::connect(directory.socket(name)).is_err_and(|error| {
                matches!(
                    error.kind(),
                    ErrorKind::NotFound | ErrorKind::ConnectionRefused
                )
            });
        }
    }
    has_run && !may_run
}

fn stopped_units(files: &[PathBuf]) -> Option<Vec<StoppedDaemon>> {
    if RuntimeDirectory::variable().is_some() {
        return Some(Vec::new());
    }
    // Also list each config file's unit by name, because a glob pattern matches only the units that
    // systemd has loaded.
    let of_files = Vec::from_iter(files.iter().filter_map(|file| unit_of(file)));
    let names = DAEMONS
        .into_iter()
        .chain(of_files.iter().map(String::as_str));
    let mut units = show(&Vec::from_iter(names)).ok()?;
    units.sort_by(|one, other| one.get("Id").cmp(other.get("Id")));
    units.dedup_by(|one, other| one.get("Id") == other.get("Id"));
    let daemons = units.iter().filter_map(|unit| {
        let name = unit.get("Id").trim_end_matches(".service");
        let is_its_file = |file: &&PathBuf| unit_of(file).as_deref() == Some(name);
        let file = files.iter().find(is_its_file).cloned();
        // Take the config paths from the unit's command line. For a template unit such as
        // `vip-elector@web`, do so only if its config file exists and has been filled in.
        let own = unit_flags(unit)
            .filter(|flags| flags.config_dir.is_some() || !flags.vip_manager_config.is_empty());
        let own = own.filter(|_| file.is_some() || unit.get("Id") == DAEMONS[0]);
        Some(StoppedDaemon {
            reason: stopped(unit)?,
            flags: own.or_else(|| file.map(flags_of_file)),
            is_follower: name.starts_with("vip-elector-follow@"),
        })
    });
    Some(daemons.collect())
}

/// Returns the unit that reads an installed file.
fn unit_of(file: &Path) -> Option<String> {
    let kind = if file.starts_with(FOLLOWER_FILES) {
        "-follow"
    } else {
        ""
    };
    Some(format!("vip-elector{kind}@{}", file.file_stem()?.to_str()?))
}

fn stopped(unit_state: &Unit) -> Option<Reason> {
    let why = why(unit_state).filter(|_| unit_state.is_enabled())?;
    let unit = shell_word(unit_state.get("Id"));
    let remedy = format!("if the service is no longer needed: systemctl disable --now {unit}");
    Some(State::AtRisk.because(Kind::NoStandby, why, remedy))
}

/// Returns a hint with the `check-config` command for each of this host's systemd services, or
/// `None` if there are none.
pub(crate) fn check_config_hint() -> Option<String> {
    let units = units();
    let commands = units.iter().filter_map(|unit_state| {
        let (unit, check) = (loaded(unit_state)?, check(unit_state)?);
        Some(format!(
            "{unit} is started with flags, so check it with: {check}"
        ))
    });
    let commands: Vec<String> = commands.collect();
    (!commands.is_empty()).then(|| commands.join("\n"))
}

fn units() -> Vec<Unit> {
    show(&DAEMONS).unwrap_or_default()
}

/// Returns the name of a unit that is installed.
fn loaded(unit_state: &Unit) -> Option<&str> {
    (unit_state.get("LoadState") == "loaded").then(|| unit_state.get("Id"))
}

fn failed_start(unit_state: &Unit) -> Option<String> {
    // `StatusText` is the daemon's last status message. It explains the failure only if the daemon
    // exited with an error code.
    let status_text = Some(unit_state.get("StatusText"));
    let status_text =
        status_text.filter(|text| !text.is_empty() && unit_state.get("Result") == "exit-code")?;
    Some(format!(
        "{} could not start: {}",
        loaded(unit_state)?,
        sentence(status_text)
    ))
}

/// Returns why a unit does not run.
fn why(unit_state: &Unit) -> Option<String> {
    let runs = matches!(unit_state.get("ActiveState"), "active" | "reloading");
    let unit = loaded(unit_state).filter(|_| !runs)?;
    let word = shell_word(unit);
    match failed_start(unit_state) {
        Some(failure) => {
            let check = check(unit_state).unwrap_or_else(|| format!("systemctl status {word}"));
            Some(format!(
                "{failure}; the service starts automatically once that is fixed. To list all errors: {check}"
            ))
        }
        None if unit_state.get("ActiveState") == "activating" => Some(format!(
            "{unit} is starting; if it hangs, see `systemctl status {word}`"
        )),
        // The package installs this unit on every host, so do not report it as stopped unless it is
        // enabled or its config file exists.
        None if unit == DAEMONS[0]
            && !unit_state.is_enabled()
            && !Path::new("/etc/vip-manager.yml").exists() =>
        {
            None
        }
        None => Some(format!(
            "{unit} is not running; run `systemctl start {word}`"
        )),
    }
}

/// Returns the flags on a unit's command line.
fn unit_flags(unit_state: &Unit) -> Option<Flags> {
    // Skip `$VARIABLE` arguments, which only systemd can expand.
    let words = unit_state
        .command_line()?
        .filter(|word| !word.starts_with('$'));
    Some(cli::parse(words.map(Into::into)).ok()?.flags)
}

/// Returns the `check-config` command for a unit's config files. Most of the unit's other flags are
/// omitted, because they may contain secrets.
fn check(unit_state: &Unit) -> Option<String> {
    let flags = unit_flags(unit_state)?;
    let word = |path: &PathBuf| shell_word(&path.to_string_lossy());
    let files = flags.vip_manager_config.iter();
    let files = files.map(|path| format!(" --vip-manager-config={}", word(path)));
    let directory = flags.config_dir.iter();
    let directory = directory.map(|path| format!(" --config-dir={}", word(path)));
    let manages = flags.get(MANAGE_VIP.name).into_iter();
    let manages = manages.map(|value| format!(" --manage-vip={value}"));
    let store = flags.get(DCS_TYPE.name).into_iter();
    let store = store.map(|value| format!(" --dcs-type={value}"));
    let flags: String = files.chain(directory).chain(manages).chain(store).collect();
    (!flags.is_empty()).then(|| format!("vip-elector check-config{flags}"))
}

#[cfg(test)]
mod tests {
    fn why(shown: &str) -> Option<String> {
        super::why(&super::Unit(shown.to_owned()))
    }

    const FAILED: &str = "Id=vip-elector.service\nLoadState=loaded\nActiveState=activating\nResult=exit-code\n\
         StatusText=ip \"x\" (/etc/vip/a.yml line 3) is no address\n\
         ExecStart={ path=/usr/bin/vip-elector ; argv[]=/usr/bin/vip-elector -config-dir /etc/vip --ttl=20s $MANAGE_VIP ; \
         ignore_errors=no ; start_time=[n/a] }";

    #[test]
    fn failed_unit_is_reported_with_error_and_check_config_command() {
        let status_text = why(FAILED).unwrap();
        assert!(
            status_text.contains("(/etc/vip/a.yml line 3) is no address"),
            "{status_text}"
        );
        assert!(
            status_text.ends_with(": vip-elector check-config --config-dir=/etc/vip"),
            "{status_text}"
        );
    }

    #[test]
    fn stopped_unit_is_reported_only_if_enabled() {
        let is_missed = |state: &str, file: &str| {
            let shown = format!(
                "Id=vip-elector@a.service\nLoadState=loaded\nActiveState={state}\nUnitFileState={file}"
            );
            super::stopped(&super::Unit(shown)).is_some()
        };
        for state in ["inactive", "failed", "activating"] {
            assert!(is_missed(state, "enabled") && !is_missed(state, "disabled"));
        }
        assert!(!is_missed("active", "enabled") && !is_missed("reloading", "enabled"));
    }

    #[test]
    fn cleanly_stopped_service_is_reported_without_its_old_error_message() {
        let stopped = FAILED
            .replace("vip-elector.service", "vip-elector@a.service")
            .replace("exit-code", "success")
            .replace("activating", "inactive");
        let status_text = why(&stopped).unwrap();
        assert_eq!(
            status_text,
            "vip-elector@a.service is not running; run `systemctl start vip-elector@a.service`"
        );
        assert_eq!(why(&stopped.replace("inactive", "active")), None);
        assert_eq!(why(&FAILED.replace("=loaded", "=not-found")), None);
        assert_eq!(why(""), None);
        let starting = why(&stopped.replace("inactive", "activating")).unwrap();
        assert!(starting.contains("is starting"), "{starting}");
    }
}
