//! Pure: looks up a setting on each level: first the flags, then the environment, then the files.

use std::collections::BTreeSet;

use vip_core::follow::Source;
use vip_store::access::StoreKind;

use super::file::{Entry, File, SETTINGS};
use super::flags::Flags;
use super::options::{DCS_TYPE, Flag, INTERFACE, IP, OwnOption, TRIGGER_KEY, follower_flags};
use super::origin::{Origin, Written};
use super::report::{Fault, Findings, WarningKind};
use super::{Sources, files};

/// All settings as they were written, by level.
pub(super) struct ConfigLayers<'a> {
    pub(super) flags: &'a Flags,
    pub(super) sources: &'a Sources<'a>,
    pub(super) files: &'a [File],
    /// The store, which decides which options and variables count.
    pub(super) store: StoreKind,
    /// Where a follower learns who leads; `None` for an elector.
    pub(super) follows: Option<Source>,
    /// Whether the token or the password is needed. If not, its file need not exist.
    pub(super) reads_secrets: bool,
}

/// The settings that describe a single group. An environment variable cannot hold them for several
/// groups.
pub(super) const OF_ONE_GROUP: [&str; 5] =
    ["ip", "netmask", "interface", "trigger-key", "trigger-value"];

impl<'a> ConfigLayers<'a> {
    /// Returns the levels as they apply to one group, without the files of other groups.
    pub(super) fn of_group(&self, file: &'a File) -> Self {
        Self {
            files: std::slice::from_ref(file),
            ..*self
        }
    }

    /// Returns whether this process has several groups, or may get them later.
    pub(super) fn has_many_groups(&self) -> bool {
        files::named(self.flags).nth(1).is_some() || files::directory(self.flags).is_some()
    }

    /// Returns the flag of an option, if it was given.
    pub(super) fn flag<T>(&self, option: &OwnOption<T>) -> Option<Written> {
        let typed = self.flags.get(option.name)?;
        Some(Written::new(typed.to_owned(), Origin::Flag(option.flag)))
    }

    /// Returns the flag of an option, if it was given and is not empty. `--check-id=$CHECK_ID` is
    /// empty if the variable is not set.
    pub(super) fn filled_flag<T>(&self, option: &OwnOption<T>) -> Option<Written> {
        self.flag(option).filter(|typed| !typed.value.is_empty())
    }

    /// Like [`Self::filled_flag`], for a flag that has no key in the `vip-elector:` mapping.
    pub(super) fn other_flag(&self, flag: &Flag) -> Option<Written> {
        let typed = self.flags.get(flag.name).filter(|text| !text.is_empty())?;
        Some(Written::new(typed.to_owned(), Origin::Flag(flag.flag)))
    }

    /// Returns an environment variable. An empty one counts as not set, as in Consul and
    /// vip-manager.
    pub(super) fn environment(&self, name: &str) -> Option<Written> {
        (self.sources.environment)(name)
            .filter(|text| !text.is_empty())
            .map(|text| Written::new(text, Origin::Environment(name.to_owned())))
    }

    /// Returns a setting of vip-manager as the flags have it that describe a group without a file.
    fn typed(&self, setting: &str) -> Option<Written> {
        let ip = self.flags.get(IP.name);
        let (address, prefix) = match ip.and_then(|ip| ip.split_once('/')) {
            Some((address, prefix)) => (Some(address), Some(prefix)),
            None => (ip, None),
        };
        let (flag, text) = match setting {
            "ip" => (IP.flag, address),
            "netmask" if prefix.is_some() => (IP.flag, prefix),
            "dcs-type" => return self.other_flag(&DCS_TYPE),
            "interface" => (INTERFACE.flag, self.flags.get(INTERFACE.name)),
            "trigger-key" => (TRIGGER_KEY.flag, self.flags.get(TRIGGER_KEY.name)),
            _ => return self.other_flag(follower_flags().find(|flag| flag.name == setting)?),
        };
        text.map(|text| Written::new(text.to_owned(), Origin::Flag(flag)))
    }

    /// Returns a setting of vip-manager's that only a follower uses: from its variable, else from the file.
    pub(super) fn for_follower(
        &self,
        setting: &'static str,
        findings: &mut Findings,
    ) -> Option<Written> {
        self.follows?;
        let in_file = || {
            self.files
                .iter()
                .find_map(|it| it.unchecked(setting).or(it.setting(setting)))
        };
        self.vip_environment(setting, findings)
            .or_else(|| in_file()?.single_value())
    }

    /// Returns the value of the flag or of vip-manager's environment variable for one of its settings.
    ///
    /// An older variable name only counts if neither the current variable nor a file sets the
    /// setting under its current name, because vip-manager has ignored the older variables since
    /// 5.0.
    pub(super) fn vip_environment(
        &self,
        setting: &'static str,
        findings: &mut Findings,
    ) -> Option<Written> {
        if let Some(typed) = self.typed(setting) {
            return Some(typed);
        }
        let present = variable(setting);
        let by_variable = self.environment(&present);
        let mut by_file = self.files.iter().filter_map(|file| file.setting(setting));
        let counts = by_variable.as_ref().map(|written| &written.origin);
        let counts = counts
            .or_else(|| by_file.find_map(Entry::present_origin))
            .cloned();
        let mut older: Option<Written> = None;
        for name in older_variables(setting) {
            let Some(written) = self.environment(&name) else {
                continue;
            };
            let caution = match &counts {
                Some(other) => WarningKind::OlderNameIgnored {
                    other: other.clone(),
                },
                None => WarningKind::OlderName {
                    new: present.clone(),
                },
            };
            findings.warning_at(&name, &written.origin, caution);
            match &older {
                Some(first) if first.value != written.value && counts.is_none() => {
                    let other = first.origin.clone();
                    let fault = Fault::SpellingsDiffer {
                        other,
                        keep: setting,
                    };
                    findings.problem_at(setting, &written.origin, fault);
                }
                Some(_) => {}
                None => older = Some(written),
            }
        }
        by_variable.or_else(|| older.filter(|_| counts.is_none()))
    }

    /// Looks up a setting that the store's own tools read from a variable: first the flag, then that
    /// variable, then the `vip-elector:` mappings of the files.
    pub(super) fn with_variable<T>(
        &self,
        option: &OwnOption<T>,
        variable: &str,
        findings: &mut Findings,
    ) -> Option<Written> {
        self.filled_flag(option)
            .or_else(|| self.environment(variable))
            .or_else(|| self.in_files(option, findings))
    }

    /// Looks up one of our own options in the `vip-elector:` mappings of the files.
    pub(super) fn in_files<T>(
        &self,
        option: &OwnOption<T>,
        findings: &mut Findings,
    ) -> Option<Written> {
        self.common_entry(option.name, |file| file.own(option.name), findings)?
            .single_value()
    }

    /// Returns the value of a setting that can only have one value in a process. Files that set it
    /// differently are reported.
    pub(super) fn common_entry<'f>(
        &'f self,
        setting: &str,
        select: impl Fn(&'f File) -> Option<&'f Entry>,
        findings: &mut Findings,
    ) -> Option<&'f Entry> {
        let mut said = self.files.iter().filter_map(select);
        let first = said.next()?;
        for other in said.filter(|other| other.values(setting) != first.values(setting)) {
            let fault = Fault::FilesDiffer {
                other: first.origin.clone(),
            };
            findings.problem_at(setting, &other.origin, fault);
        }
        Some(first)
    }
}

impl Entry {
    /// Returns the value of a key that holds a single one; `None` if it is empty.
    pub(super) fn single_value(&self) -> Option<Written> {
        self.items
            .first()
            .filter(|written| !written.value.is_empty())
            .cloned()
    }
}

/// Returns the variables that vip-manager reads up to 4.2.
fn older_variables(setting: &str) -> BTreeSet<String> {
    let known = SETTINGS.iter().find(|(name, _)| *name == setting);
    let older = known.map_or(&[][..], |(_, older)| *older);
    let names = older.iter().map(|name| variable(name));
    // `consul_token` and `consul-token` have the same variable.
    names.filter(|name| *name != variable(setting)).collect()
}

/// Returns the name of vip-manager's environment variable for a setting.
fn variable(setting: &str) -> String {
    format!("VIP_{}", setting.replace('-', "_").to_uppercase())
}
