//! Applier: asks systemd about the service of this host: why it does not run, and which files it uses.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use crate::cli::{self, FOLLOWER_FILES};
use crate::config::{Config, list_directory};
use crate::operate::text::sentence;
use crate::private_etcd::Look;
use crate::runtime::RuntimeDirectory;

/// What to ask, as systemctl(1) names it.
const PROPERTIES: &str = "--property=Id,LoadState,ActiveState,Result,StatusText,ExecStart";

/// The units of our packages.
const UNITS: [&str; 3] = [
    "vip-elector.service",
    "vip-elector@*.service",
    "vip-elector-follow@*.service",
];

/// Where `vip-elector@.service` has its files.
const FILES: &str = "/etc/vip-elector";

/// Returns the files of our units that somebody has filled in. None for who has named a runtime directory: that is about
/// another daemon.
pub(crate) fn installed_files() -> Vec<PathBuf> {
    let folders = [FILES, FOLLOWER_FILES]
        .into_iter()
        .filter(|_| RuntimeDirectory::variable().is_none());
    let mut files = Vec::from_iter(
        folders
            .flat_map(|folder| list_directory(Path::new(folder)))
            .flatten(),
    );
    // The package's file has these lines only as comments.
    let is_filled = |line: &str| {
        ["ip:", "trigger-key:"]
            .iter()
            .any(|key| line.starts_with(key))
    };
    files.retain(|file| {
        let is_empty = || fs::read_to_string(file).is_ok_and(|text| !text.lines().any(is_filled));
        file.extension().is_some_and(|extension| extension == "yml")
            && (file.starts_with(FOLLOWER_FILES) || !is_empty())
    });
    files.sort();
    files
}

/// Begins to look at this machine and at the unit of this configuration, if that is one for the private etcd.
pub(crate) fn look_at_machine(config: &Config) -> Option<Look> {
    let file = config.groups.first().map(|group| &group.file);
    let file =
        file.filter(|file| config.directory.is_none() && file.parent() == Some(Path::new(FILES)));
    let unit = file.and_then(|file| Some(format!("vip-elector@{}", file.file_stem()?.to_str()?)));
    config.wording().is_private.then(|| Look::begin(unit))
}

/// Returns why no daemon runs on this host, and what to do, as far as systemd knows it.
pub fn why_none_runs() -> String {
    let reasons: Vec<String> = ask().split("\n\n").filter_map(why).collect();
    match reasons.as_slice() {
        [] => "no vip-elector runs on this host".to_owned(),
        reasons => format!("no vip-elector runs on this host: {}", reasons.join("; ")),
    }
}

/// Returns the units that could not start, each with its reason.
pub(crate) fn failed_starts() -> Vec<String> {
    ask().split("\n\n").filter_map(failed_start).collect()
}

/// Returns which commands check the files of this host's services; `None` if systemd knows none.
pub fn how_to_check() -> Option<String> {
    let units = ask();
    let commands = units.split("\n\n").filter_map(|about| {
        let (unit, check) = (loaded(about)?, check(about)?);
        Some(format!(
            "{unit} is started with flags, so check it with: {check}"
        ))
    });
    let commands: Vec<String> = commands.collect();
    (!commands.is_empty()).then(|| commands.join("\n"))
}

/// Returns the properties of each unit: one on each line, and an empty line between two units.
fn ask() -> String {
    // A systemd that hangs must not keep anybody waiting.
    let asked = Command::new("timeout")
        .args(["2", "systemctl", "show", PROPERTIES])
        .args(UNITS)
        .stdin(Stdio::null())
        .stderr(Stdio::null())
        .output();
    let answer = asked.map(|output| String::from_utf8_lossy(&output.stdout).into_owned());
    answer.unwrap_or_default()
}

fn property<'a>(about: &'a str, name: &str) -> Option<&'a str> {
    let mut values = about.lines().filter_map(|line| line.strip_prefix(name));
    values.find_map(|rest| rest.strip_prefix('='))
}

/// Returns the name of a unit that is installed.
fn loaded(about: &str) -> Option<&str> {
    property(about, "Id").filter(|_| property(about, "LoadState") == Some("loaded"))
}

fn failed_start(about: &str) -> Option<String> {
    // The text is from the last time that the daemon said something. Only if it has ended by itself, that is why.
    let said = property(about, "StatusText").filter(|text| !text.is_empty());
    let said = said.filter(|_| property(about, "Result") == Some("exit-code"))?;
    Some(format!(
        "{} could not start: {}",
        loaded(about)?,
        sentence(said)
    ))
}

/// Returns why a unit does not run.
fn why(about: &str) -> Option<String> {
    let unit = loaded(about)?;
    match failed_start(about) {
        Some(failure) => {
            let check = check(about).unwrap_or_else(|| format!("systemctl status {unit}"));
            Some(format!(
                "{failure}; correct that, and it starts by itself; to see all mistakes: {check}"
            ))
        }
        None if property(about, "ActiveState") == Some("active") => None,
        None if property(about, "ActiveState") == Some("activating") => Some(format!(
            "{unit} is starting; if that does not end, see `systemctl status {unit}`"
        )),
        // The package has this unit for everybody.
        None if unit == UNITS[0] && !Path::new("/etc/vip-manager.yml").exists() => None,
        None => Some(format!("{unit} is not started: systemctl start {unit}")),
    }
}

/// Returns the command that checks the files of a unit. Its other flags are left out, because there may be
/// secrets among them. systemctl prints `{ path=/usr/bin/vip-elector ; argv[]=/usr/bin/vip-elector
/// --config-dir=/etc/vip ; ignore_errors=no ; ...`.
fn check(about: &str) -> Option<String> {
    let (_, words) = property(about, "ExecStart")?.split_once("argv[]=")?;
    let (words, _) = words.split_once(" ; ")?;
    // Variables are for systemd to replace.
    let words = words.split(' ').filter(|word| !word.starts_with('$'));
    let flags = cli::parse(words.map(Into::into)).ok()?.flags;
    let file = |path| format!(" --vip-manager-config={path}");
    let files = flags
        .vip_manager_config
        .iter()
        .map(|path| file(path.display()));
    let folder = flags.config_dir.iter();
    let folder = folder.map(|path| format!(" --config-dir={}", path.display()));
    let manages = flags.manage_vip.iter();
    let manages = manages.map(|value| format!(" --manage-vip={value}"));
    let store = flags.dcs_type.iter();
    let store = store.map(|value| format!(" --dcs-type={value}"));
    let flags: String = files.chain(folder).chain(manages).chain(store).collect();
    (!flags.is_empty()).then(|| format!("vip-elector check-config{flags}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const FAILED: &str = "Id=vip-elector.service\nLoadState=loaded\nActiveState=activating\nResult=exit-code\n\
         StatusText=ip \"x\" (/etc/vip/a.yml line 3) is no address\n\
         ExecStart={ path=/usr/bin/vip-elector ; argv[]=/usr/bin/vip-elector -config-dir /etc/vip --ttl=20s $MANAGE_VIP ; \
         ignore_errors=no ; start_time=[n/a] }";

    #[test]
    fn a_unit_that_could_not_start_says_why_and_how_to_check_its_files() {
        let said = why(FAILED).unwrap();
        assert!(
            said.contains("(/etc/vip/a.yml line 3) is no address"),
            "{said}"
        );
        assert!(
            said.ends_with(": vip-elector check-config --config-dir=/etc/vip"),
            "{said}"
        );
    }

    #[test]
    fn what_a_daemon_said_before_it_was_stopped_is_no_reason() {
        let stopped = FAILED
            .replace("vip-elector.service", "vip-elector@a.service")
            .replace("exit-code", "success")
            .replace("activating", "inactive");
        let said = why(&stopped).unwrap();
        assert_eq!(
            said,
            "vip-elector@a.service is not started: systemctl start vip-elector@a.service"
        );
        assert_eq!(why(&stopped.replace("inactive", "active")), None);
        assert_eq!(why(&FAILED.replace("=loaded", "=not-found")), None);
        assert_eq!(why(""), None);
        let starting = why(&stopped.replace("inactive", "activating")).unwrap();
        assert!(starting.contains("is starting"), "{starting}");
    }
}
