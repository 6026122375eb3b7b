//! Pure: looks up settings in order of precedence (flags, then environment variables, then config
//! files), and holds the state of a configuration load.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::path::Path;

use vip_core::follow::Source;
use vip_store::access::StoreKind;

use super::Sources;
use super::describe::{Fixed, Lines};
use super::file::{Entry, File, SETTINGS};
use super::flags::Flags;
use super::options::{
    DCS_TYPE, Flag, GroupValue, INTERFACE, IP, OwnOption, TRIGGER_KEY, follower_flags, is_inherited,
};
use super::origin::{Origin, Sourced, Written};
use super::report::{Fault, Findings, WarningKind};
use super::texts::Texts;

/// The state of one configuration load: its inputs, the early settings that later ones depend on,
/// and the problems and output lines collected so far.
pub(super) struct Reader<'a> {
    pub(super) flags: &'a Flags,
    pub(super) sources: Sources<'a>,
    /// The config files in which settings are looked up: normally all, but only one group's file
    /// while that group is being read.
    pub(super) files: &'a [File],
    /// The entry of `groups` that is being read, if any. Its settings take precedence, and only the
    /// inherited ones are looked up anywhere else.
    pub(super) entry: Option<&'a File>,
    /// Whether to read the Consul token or etcd password. If not, its file need not exist.
    pub(super) reads_secrets: bool,

    /// The kind of store, which determines which options and environment variables apply.
    pub(super) store: StoreKind,
    /// Where the leader is read from in Patroni mode; `None` in election mode.
    pub(super) follows: Option<Source>,
    pub(super) manage_vip: bool,
    /// Whether this host is a witness, of all groups or of the one that is being read. A witness
    /// uses the same config file as the other hosts, but never has the VIP and does not run the
    /// service.
    pub(super) is_witness: bool,

    pub(super) findings: Findings,
    pub(super) lines: Lines,
    pub(super) texts: Texts,
    /// The current values of the options that a reload cannot change.
    pub(super) fixed: Vec<Fixed>,
    /// The per-group options that were read for the current group, in order.
    pub(super) group_options: Vec<(&'static str, Sourced<GroupValue>)>,
}

/// The settings that describe a single group. An environment variable cannot hold them for several
/// groups.
pub(super) const PER_GROUP_SETTINGS: [&str; 5] =
    ["ip", "netmask", "interface", "trigger-key", "trigger-value"];

impl<'a> Reader<'a> {
    pub(super) fn new(flags: &'a Flags, sources: Sources<'a>) -> Self {
        Self {
            flags,
            sources,
            files: &[],
            entry: None,
            reads_secrets: true,
            store: StoreKind::default(),
            follows: flags.follow.then_some(Source::Key),
            manage_vip: false,
            is_witness: false,
            findings: Findings::default(),
            lines: Lines::default(),
            texts: Texts::default(),
            fixed: Vec::new(),
            group_options: Vec::new(),
        }
    }

    /// Returns the parsed value with its origin, or reports the problem and returns `None`.
    pub(super) fn parse<T>(
        &mut self,
        setting: &str,
        written: &Written,
        parse: impl FnOnce(&str) -> Result<T, Fault>,
    ) -> Option<Sourced<T>> {
        let meaning = parse(&written.value);
        self.findings.accept(setting, written, meaning)
    }

    /// Like [`Self::parse`], for the content of the file that a setting names.
    pub(super) fn parse_file<T>(
        &mut self,
        setting: &str,
        file: &Written,
        parse: impl FnOnce(Vec<u8>) -> Result<T, Fault>,
    ) -> Option<Sourced<T>> {
        let bytes = (self.sources.read)(Path::new(&file.value)).map_err(Fault::Unreadable);
        self.findings.accept(setting, file, bytes.and_then(parse))
    }

    /// Reads the config file at `path`, and saves a copy in `texts`.
    ///
    /// `setting` and `named` are the name and value of the option that led to this file. They are
    /// used in the error message if the file cannot be read.
    pub(super) fn read_config(
        &mut self,
        setting: &str,
        named: &Written,
        path: &Path,
    ) -> Option<Vec<u8>> {
        let bytes = (self.sources.read)(path).map_err(Fault::Unreadable);
        let bytes = self.findings.accept(setting, named, bytes)?.value;
        self.texts.add(path, &bytes);
        Some(bytes)
    }

    /// Returns whether any config file sets `machine-file`.
    pub(super) fn has_machine_file(&self) -> bool {
        self.files.iter().any(|file| file.machine_file().is_some())
    }

    /// Returns whether any config file has entries under `groups`.
    pub(super) fn has_entries(&self) -> bool {
        self.files.iter().any(|file| !file.groups().is_empty())
    }

    /// Returns the path of the systemd credential `name` (`LoadCredential=` in systemd.exec(5)), if
    /// it was passed. Callers use it only if no vip-elector setting names the secret.
    pub(super) fn credential(&self, name: &'static str) -> Option<Written> {
        let directory = self.environment("CREDENTIALS_DIRECTORY")?.value;
        let path = Path::new(&directory).join(name);
        let is_passed = match (self.sources.list)(Path::new(&directory)) {
            Ok(passed) => passed.contains(&path),
            // If the directory exists but cannot be listed, assume that the credential is there;
            // reading it later reports the error.
            Err(error) => error.kind() != ErrorKind::NotFound,
        };
        is_passed.then(|| Written::path(&path, Origin::Credential(name)))
    }

    /// Returns whether `setting` is looked up in the flags, the environment and the top level of the
    /// files. That is always so, except while an entry of `groups` is being read.
    pub(super) fn uses_top_level(&self, setting: &str) -> bool {
        self.entry.is_none_or(|entry| {
            is_inherited(setting) && entry.own(setting).or(entry.setting(setting)).is_none()
        })
    }

    /// Returns the flag of an option, if it was given.
    pub(super) fn flag<T>(&self, option: &OwnOption<T>) -> Option<Written> {
        let typed = self
            .flags
            .get(option.name)
            .filter(|_| self.uses_top_level(option.name))?;
        Some(Written::new(typed.to_owned(), Origin::Flag(option.flag)))
    }

    /// Returns the value of an option's flag, treating an empty value as unset. A systemd unit
    /// passes an empty value if it has `--check-id=$CHECK_ID` and the variable is not set.
    pub(super) fn filled_flag<T>(&self, option: &OwnOption<T>) -> Option<Written> {
        self.flag(option).filter(|typed| !typed.value.is_empty())
    }

    /// Returns the value of a flag that has no equivalent in the config file's `vip-elector:`
    /// mapping, such as `--token`. An empty value is treated as unset.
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

    /// Returns a vip-manager setting from its command-line flag, such as `--ip`. These flags can
    /// define a group without a config file.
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

    /// Returns a vip-manager setting from its flag or variable, or else from the config file.
    /// Always returns `None` outside Patroni mode.
    pub(super) fn for_follower(&mut self, setting: &'static str) -> Option<Written> {
        self.follows?;
        let in_file = |file: &'a File| file.unchecked(setting).or(file.setting(setting));
        self.vip_environment(setting)
            .or_else(|| self.files.iter().find_map(in_file)?.single_value())
    }

    /// Returns a vip-manager setting from its flag or its `VIP_*` environment variable.
    ///
    /// Some variables also have a legacy name, which vip-manager has ignored since version 5.0. A
    /// leftover legacy variable must not override a current setting. So it is used only if no
    /// variable or config file sets the setting under its current name.
    pub(super) fn vip_environment(&mut self, setting: &'static str) -> Option<Written> {
        if let Some(typed) = self.typed(setting) {
            return Some(typed);
        }
        let present = variable(setting);
        let by_variable = self.environment(&present);
        let mut by_file = self.files.iter().filter_map(|file| file.setting(setting));
        let overriding = by_variable.as_ref().map(|written| &written.origin);
        let overriding = overriding
            .or_else(|| by_file.find_map(Entry::present_origin))
            .cloned();
        let mut older: Option<Written> = None;
        for name in older_variables(setting) {
            let Some(written) = self.environment(&name) else {
                continue;
            };
            let caution = match &overriding {
                Some(other) => WarningKind::OlderNameIgnored {
                    other: other.clone(),
                },
                None => WarningKind::OlderName {
                    new: present.clone(),
                },
            };
            self.findings.warning_at(&name, &written.origin, caution);
            match &older {
                Some(first) if first.value != written.value && overriding.is_none() => {
                    let other = first.origin.clone();
                    let fault = Fault::SpellingsDiffer {
                        other,
                        keep: setting,
                    };
                    self.findings.problem_at(setting, &written.origin, fault);
                }
                Some(_) => {}
                None => older = Some(written),
            }
        }
        by_variable.or_else(|| older.filter(|_| overriding.is_none()))
    }

    /// Looks up an option that Consul's or etcd's own tools read from an environment variable, such
    /// as `CONSUL_CLIENT_CERT`. The flag has the highest precedence, then `variable`, then the
    /// `vip-elector:` section of the config files.
    pub(super) fn with_variable<T>(
        &mut self,
        option: &OwnOption<T>,
        variable: &str,
    ) -> Option<Written> {
        self.filled_flag(option)
            .or_else(|| self.environment(variable))
            .or_else(|| self.in_files(option))
    }

    /// Returns the raw value of an option: from its flag if that is not empty, otherwise from the
    /// config files.
    pub(super) fn written<T>(&mut self, option: &OwnOption<T>) -> Option<Written> {
        self.filled_flag(option).or_else(|| self.in_files(option))
    }

    /// Looks up an option in the `vip-elector:` mappings of the config files.
    pub(super) fn in_files<T>(&mut self, option: &OwnOption<T>) -> Option<Written> {
        self.common_entry(option.name, File::own)?.single_value()
    }

    /// Looks up a process-wide setting in every config file with `select`, and returns the first
    /// entry found. Reports a problem for each file that has a different value.
    pub(super) fn common_entry(
        &mut self,
        setting: &str,
        select: impl Fn(&'a File, &str) -> Option<&'a Entry>,
    ) -> Option<&'a Entry> {
        if !self.uses_top_level(setting) {
            return select(self.entry?, setting);
        }
        let mut entries = self.files.iter().filter_map(|file| select(file, setting));
        let first = entries.next()?;
        for entry in entries.filter(|entry| entry.values(setting) != first.values(setting)) {
            let other = first.origin.clone();
            let fault = Fault::FilesDiffer { other };
            self.findings.problem_at(setting, &entry.origin, fault);
        }
        Some(first)
    }
}

/// Returns the legacy names of a setting's environment variable. vip-manager reads them in version
/// 4.2 and earlier.
fn older_variables(setting: &str) -> BTreeSet<String> {
    let known = SETTINGS.iter().find(|(name, _)| *name == setting);
    let older = known.map_or(&[][..], |(_, older)| *older);
    let names = older.iter().map(|name| variable(name));
    // Exclude the current name: the alias `consul_token` maps to the same variable as
    // `consul-token`.
    names.filter(|name| *name != variable(setting)).collect()
}

/// Returns the name of vip-manager's environment variable for a setting.
fn variable(setting: &str) -> String {
    format!("VIP_{}", setting.replace('-', "_").to_uppercase())
}
