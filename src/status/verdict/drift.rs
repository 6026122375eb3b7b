//! Pure: detects configuration mistakes, such as differences between hosts, that would otherwise
//! surface only at the next failure.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};
use vip_store::text::shell_word;

use super::kind::Kind;
use super::value::Reason;
use super::value::State::{AtRisk, Ready};
use crate::config::duration::Go;
use crate::config::{
    Config, DirectoryWarning, Group, Origin, Problems, SharedValues, VipDependency,
};

const CHECK_ID: &str = "check-id";

const COPY_FILE_ADVICE: &str = "if the hosts share one file, copy it to all of them";

/// The settings that each host publishes so that they can be compared across the group. Commands
/// and URLs are excluded, because they may contain secrets.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
pub(crate) struct Settings {
    /// This host's configured lock-delay, in milliseconds.
    ///
    /// Hosts compare this value rather than the lock-delay in effect, because the latter changes
    /// briefly whenever a host joins.
    lock_delay_ms: Option<u64>,
    sets_lock_delay: bool,
    /// The names of the health check options that are set on the host. `None` on a witness.
    checks: Option<BTreeSet<String>>,
    /// The top-level settings of the host's shared file. Only the file's first group has them.
    #[serde(skip_serializing_if = "Option::is_none")]
    file: Option<Digests>,
    /// The settings of the group's entry in the host's shared file.
    #[serde(skip_serializing_if = "Option::is_none")]
    entry: Option<Digests>,
    /// Whether the host's version respects a pause. Version 0.9 does not, and omits this field.
    pub(crate) respects_pause: bool,
    /// Whether the host, as the leader, hands over to a standby with a higher priority.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) preempts: bool,
    /// Whether the host, as a standby, takes the VIP back from a leader with a lower priority.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) reclaims: bool,
    /// Whether the host may lead although any of its health checks fails.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) only_prefers: bool,
}

/// A digest of each [value in a shared file](SharedValues), by the setting's name. Hosts of different
/// versions compare these, so a valid value's digest must not change.
type Digests = BTreeMap<String, u32>;

fn digests(values: &SharedValues) -> Digests {
    let shorten = |value: &String| {
        let whole = digest(&SHA256, value.as_bytes());
        u32::from_be_bytes(whole.as_ref().first_chunk().copied().unwrap_or_default())
    };
    values
        .iter()
        .map(|(name, value)| ((*name).to_owned(), shorten(value)))
        .collect()
}

impl Settings {
    pub(crate) fn of(group: &Group) -> Self {
        let session = &group.session;
        let shared = group.shared_values.as_deref();
        let checks = group
            .checks()
            .map(|part| part.option())
            .chain(session.check_id.as_ref().map(|_| CHECK_ID));
        Self {
            lock_delay_ms: session.shown_lock_delay().as_millis().try_into().ok(),
            sets_lock_delay: session.chose_lock_delay,
            checks: (!group.is_witness).then(|| checks.map(str::to_owned).collect()),
            file: shared
                .and_then(|shared| shared.top_level.as_ref())
                .map(digests),
            entry: shared.and_then(|shared| shared.entry.as_ref()).map(digests),
            respects_pause: true,
            preempts: group.preempt_after.is_some(),
            reclaims: group.reclaim_after.is_some(),
            only_prefers: session.check_id.is_none()
                && group.probe.as_ref().is_some_and(|probe| probe.only_prefers),
        }
    }

    pub(crate) const fn is_of_witness(&self) -> bool {
        self.checks.is_none()
    }

    pub(crate) fn has_check(&self) -> bool {
        self.checks.iter().any(|checks| !checks.is_empty())
    }

    pub(super) fn has_check_id(&self) -> bool {
        self.checks.iter().flatten().any(|check| check == CHECK_ID)
    }
}

/// Returns the differences between the hosts' settings. A health check that only some hosts have
/// may be intentional, so it is reported with the state `Ready`, as a note.
pub(crate) fn compare(leader: &str, hosts: &BTreeMap<&str, &Settings>) -> Vec<Reason> {
    let wanted = hosts
        .get(leader)
        .and_then(|settings| settings.checks.as_ref());
    let lacks = hosts.iter().filter_map(|(host, settings)| {
        let lacking = wanted?.difference(settings.checks.as_ref()?);
        let lacking = Vec::from_iter(lacking.map(String::as_str)).join(", ");
        (!lacking.is_empty()).then(|| {
            Ready.because(
                Kind::LacksCheck,
                format!(
                    "{host} lacks {lacking}, which {leader} has, so {host} may become the \
                    leader while its service is down"
                ),
                format!("unless this is intended, add the check on {host} and reload; {COPY_FILE_ADVICE}"),
            )
        })
    });
    lock_delays(hosts).into_iter().chain(lacks).collect()
}

/// Returns notes about the differences between the hosts' copies of a shared file.
pub(super) fn compare_files(
    hosts: &BTreeMap<&str, &Settings>,
) -> impl Iterator<Item = Reason> + use<> {
    let notes = [
        other_files(hosts, "", |settings| settings.file.as_ref()),
        other_files(hosts, " for this group", |settings| settings.entry.as_ref()),
    ];
    notes.into_iter().flatten()
}

/// Returns a note if one `part` of the shared file differs between the hosts that publish it.
/// `suffix` follows the names of the settings in the note.
fn other_files(
    hosts: &BTreeMap<&str, &Settings>,
    suffix: &str,
    part: fn(&Settings) -> Option<&Digests>,
) -> Option<Reason> {
    let mut versions = BTreeMap::<_, Vec<_>>::new();
    for (host, settings) in hosts {
        if let Some(digests) = part(settings) {
            versions.entry(digests).or_default().push(*host);
        }
    }
    let (first, _) = versions.first_key_value().filter(|_| versions.len() > 1)?;
    let mut names = BTreeSet::from_iter(versions.keys().flat_map(|digests| digests.keys()));
    names.retain(|name| {
        versions
            .keys()
            .any(|digests| digests.get(*name) != first.get(*name))
    });
    let names = Vec::from_iter(names.into_iter().map(String::as_str)).join(", ");
    let mut sides = Vec::from_iter(versions.values().map(|hosts| hosts.join(", ")));
    sides.sort();
    Some(Ready.because(
        Kind::OtherFile,
        format!("the shared config file on {} differs from that on {} in {names}{suffix}", sides.remove(0), sides.join(" and on ")),
        "copy the correct file to all hosts and reload; put intended differences into the directory local/",
    ))
}

fn lock_delays(hosts: &BTreeMap<&str, &Settings>) -> Option<Reason> {
    let mut users = BTreeMap::<_, Vec<_>>::new();
    for (host, settings) in hosts {
        if let Some(millis) = settings.lock_delay_ms {
            users.entry(millis).or_default().push(*host);
        }
    }
    // Report different lock-delays only if some host sets one explicitly. The default differs
    // between hosts with and without vip-manager, and both kinds coexist during a migration.
    let differ = users.len() > 1 && hosts.values().any(|settings| settings.sets_lock_delay);
    let each = users.iter().map(|(millis, hosts)| {
        let delay = Go(Duration::from_millis(*millis));
        format!("{delay} on {}", hosts.join(", "))
    });
    differ.then(|| {
        AtRisk.because(
            Kind::OtherLockDelay,
            format!("lock-delay is {}", Vec::from_iter(each).join(", but ")),
            format!("set the same value on all hosts and reload; {COPY_FILE_ADVICE}"),
        )
    })
}

/// Returns the problem to report for an active setting that depends on the VIP itself.
pub(crate) fn depends_on_vip(setting: &VipDependency) -> Reason {
    let remedy = format!("{}, and reload; {COPY_FILE_ADVICE}", setting.remedy());
    AtRisk.because(Kind::ChecksAddress, setting.what(), remedy)
}

/// Returns the problem to report if this host's configuration files are invalid. The message
/// locates the first error, but quotes no values.
pub(crate) fn broken_file(problems: &Problems) -> Option<Reason> {
    let first = problems.0.first()?;
    let location = match &first.origin {
        origin @ (Origin::Key { .. } | Origin::File(_)) => origin.to_string(),
        Origin::Flag(_)
        | Origin::Environment(_)
        | Origin::Credential(_)
        | Origin::HostName
        | Origin::Default
        | Origin::Scale => first.setting.clone(),
    };
    let location = match problems.repeated_file() {
        Some(other) => format!("{location} duplicates {other}"),
        None => location,
    };
    Some(AtRisk.because(
        Kind::BrokenFile,
        format!("the configuration is invalid, so the daemon would fail to restart: {location}"),
        format!("run `sudo vip-elector doctor` on that host, fix the reported error, and reload; {COPY_FILE_ADVICE}"),
    ))
}

/// Returns the problem to report if the configuration `file` was edited but not reloaded. `next`
/// has the settings that a restart would load. `was_refused` is true if the daemon has already
/// refused to reload exactly these files.
pub(crate) fn edited_file(
    file: &Path,
    active: &Config,
    next: &Config,
    unit: Option<&str>,
    was_refused: bool,
) -> Reason {
    let command = match (active.restart_for(next).is_empty(), unit) {
        (true, _) if was_refused => {
            "the reload was refused, so first fix the error that `vip-elector status` shows"
                .to_owned()
        }
        (true, _) => {
            let group = active.groups.first().map(|group| shell_word(group.name()));
            let daemon = group.map(|name| format!(" --daemon={name}"));
            format!(
                "run `sudo vip-elector reload{}`",
                daemon.unwrap_or_default()
            )
        }
        (false, Some(unit)) => format!("run `sudo systemctl restart {}`", shell_word(unit)),
        (false, None) => "restart the daemon".to_owned(),
    };
    AtRisk.because(
        Kind::EditedFile,
        format!(
            "{} was changed but not applied; the next restart would use the untested settings",
            file.display()
        ),
        format!("{command} on that host (on the leader last), or revert the change"),
    )
}

/// Returns a note about the first local configuration file, if any, that the daemon does not read.
pub(crate) fn unread_files(config: &Config) -> Vec<Reason> {
    let unread = config
        .directory_warnings
        .iter()
        .find(|stray| matches!(stray, DirectoryWarning::UnusedOverride(_)));
    let remedy = "rename the file to match the VIP's configuration file and reload, or delete it";
    Vec::from_iter(unread.map(|stray| Ready.because(Kind::UnreadFile, stray.to_string(), remedy)))
}
