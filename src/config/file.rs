//! Pure: parses one `vip-manager.yml`. The result holds the known settings under their current
//! names, each with its line. Unknown and misplaced settings are reported.

mod addresses;
mod conversion;
mod groups;
mod hints;
mod shared_values;
mod tags;
mod toml;
pub(super) mod variables;
mod yaml;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use vip_base::encoding::decode;

pub(super) use self::addresses::AddressEntry;
use self::groups::EntryName;
pub(crate) use self::shared_values::SharedValues;
use self::yaml::{Content, Node};
use super::keepalived::instead_of;
use super::options::{self, ADDRESSES, ENABLED, GROUPS, MACHINE_FILE, OWN_OPTIONS};
use super::origin::{Origin, Written};
use super::report::{Fault, Findings, WarningKind};
use super::similar::similar;
use crate::config::text::{has_gap, is_about_health, is_command, is_template, is_toml, parse_bool};

/// The vip-manager settings that vip-elector uses, each with its legacy aliases: the names that
/// vip-manager reads up to version 4.2, and `hosting-type` from its sample config file.
pub(super) const SETTINGS: [(&str, &[&str]); 10] = [
    ("dcs-type", &["type", "endpoint_type"]),
    ("dcs-endpoints", &["endpoint", "endpoints"]),
    ("trigger-key", &["key"]),
    ("trigger-value", &["nodename", "host"]),
    ("ip", &[]),
    ("netmask", &["mask"]),
    ("interface", &["iface"]),
    ("consul-token", &["consul_token"]),
    (
        "manager-type",
        &["hostingtype", "hosting_type", "hosting-type"],
    ),
    ("interval", &[]),
];

/// The vip-manager settings that are accepted without validation, each with its legacy aliases. The
/// `etcd-*` ones matter only on etcd, and `verbose` only in Patroni mode.
const VIP_MANAGER_ONLY: [(&str, &[&str]); 8] = [
    ("retry-after", &["retry_after"]),
    ("retry-num", &["retry_num"]),
    ("verbose", &[]),
    ("etcd-user", &["etcd_user"]),
    ("etcd-password", &["etcd_password"]),
    ("etcd-ca-file", &[]),
    ("etcd-cert-file", &[]),
    ("etcd-key-file", &[]),
];

/// The settings that accept a list of strings.
const LISTS: [&str; 7] = [
    "dcs-endpoints",
    options::ADDR.name,
    options::ETCD_ENDPOINTS.name,
    options::HEALTH_INTERFACE.name,
    options::HEALTH_PORT.name,
    options::HEALTH_UNIT.name,
    options::ROUTES.name,
];

/// The top-level YAML key under which vip-elector's own options are nested. vip-manager ignores it.
const OWN: &str = "vip-elector";

/// The settings of one config file, or of one entry of its `groups` mapping, with legacy aliases
/// resolved to their current names.
#[derive(Default)]
pub(super) struct File {
    pub(super) path: PathBuf,
    settings: BTreeMap<&'static str, Entry>,
    own: BTreeMap<&'static str, Entry>,
    unchecked: BTreeMap<&'static str, Entry>,
    addresses: Vec<AddressEntry>,
    conversions: Vec<Conversion>,
    /// The entries of the `groups` mapping. Always empty in such an entry.
    groups: Vec<File>,
    /// `None` unless this is an entry of `groups`.
    entry: Option<EntryName>,
    /// Whether `enabled` comes from a host-specific file, and so applies only to this host.
    sets_enabled_locally: bool,
    shared_values: Option<SharedValues>,
}

/// The value of a key in a config file: a single string or a list of strings.
#[derive(Clone)]
pub(super) struct Entry {
    pub(super) origin: Origin,
    pub(super) items: Vec<Written>,
    /// Whether the key is a legacy alias of the setting.
    older: bool,
}

/// An unquoted YAML value that vip-manager converts when reading it, such as `007` to `7`.
pub(super) struct Conversion {
    pub(super) setting: &'static str,
    pub(super) written: Written,
    pub(super) read: String,
}

impl File {
    /// Parses `bytes`, the content of the config file at `path`. Fails if the top level is not a
    /// mapping. Invalid settings are reported and skipped.
    pub(super) fn parse(
        path: &Path,
        bytes: &[u8],
        follows: bool,
        findings: &mut Findings,
    ) -> Result<Self, Fault> {
        if hints::is_of_keepalived(bytes) {
            return Err(Fault::KeepalivedFile);
        }
        if !follows && variables::are_vip_managers(bytes) {
            let reason = variables::NOT_FOR_ELECTIONS.to_owned();
            return Err(Fault::NotYaml { reason });
        }
        let mut file = Self::without_settings(path);
        for node in top_level(bytes, follows && is_toml(path))? {
            file.take(node, follows, findings);
        }
        Ok(file)
    }

    /// Like [`Self::parse`], but reports a failure as a problem of `setting`, the option that named
    /// the file.
    pub(super) fn parse_or_report(
        setting: &str,
        path: &Path,
        bytes: &[u8],
        follows: bool,
        findings: &mut Findings,
    ) -> Option<Self> {
        let parsed = Self::parse(path, bytes, follows, findings);
        let report = |fault| findings.problem_at(setting, &Origin::File(path.to_owned()), fault);
        parsed.map_err(report).ok()
    }

    /// Returns all values in their canonical spelling, for comparisons.
    fn values(&self) -> impl PartialEq + use<> {
        let parts = [self].into_iter().chain(&self.groups);
        BTreeMap::from_iter(
            parts.map(|part| (part.entry_name().map(str::to_owned), part.own_values())),
        )
    }

    /// Like [`Self::values`], but without the entries of `groups`.
    fn own_values(&self) -> impl PartialEq + use<> {
        let maps = [&self.settings, &self.own, &self.unchecked].map(|entries| {
            Vec::from_iter(
                entries
                    .iter()
                    .map(|(name, entry)| (*name, entry.values(name))),
            )
        });
        (
            maps,
            Vec::from_iter(self.addresses.iter().map(AddressEntry::values)),
        )
    }

    /// Creates an empty placeholder file, for a group that is configured by flags or environment
    /// variables.
    pub(super) fn without_settings(path: impl Into<PathBuf>) -> Self {
        Self {
            path: path.into(),
            ..Self::default()
        }
    }

    pub(super) fn origin(&self) -> Origin {
        match &self.entry {
            Some(entry) => entry.origin.clone(),
            None => Origin::File(self.path.clone()),
        }
    }

    /// Returns one of vip-manager's settings by its current name.
    pub(super) fn setting(&self, name: &str) -> Option<&Entry> {
        self.settings.get(name)
    }

    /// Returns a vip-manager setting that the file parser accepts without validating it, such as
    /// `etcd-user`. `VIP_MANAGER_ONLY` lists these settings, which matter only on etcd or in
    /// Patroni mode, if at all. Returns `None` if the setting is missing or empty.
    pub(super) fn unchecked(&self, name: &str) -> Option<&Entry> {
        self.unchecked.get(name)
    }

    /// Returns an option from the file's `vip-elector:` mapping.
    pub(super) fn own(&self, name: &str) -> Option<&Entry> {
        self.own.get(name)
    }

    /// Returns the single value of an option from the `vip-elector:` mapping; `None` if it is
    /// missing or empty.
    pub(super) fn own_value(&self, name: &str) -> Option<Written> {
        self.own(name)?.single_value()
    }

    /// Returns the unquoted values that vip-manager would convert, such as `007` to `7`, whereas
    /// vip-elector takes them literally.
    pub(super) fn conversions(&self) -> &[Conversion] {
        &self.conversions
    }

    /// Returns the `addresses` list: the group's VIPs other than the top-level `ip`.
    pub(super) fn addresses(&self) -> &[AddressEntry] {
        &self.addresses
    }

    /// Returns the `machine-file` option, the path of the file with the host-specific settings.
    pub(super) fn machine_file(&self) -> Option<Written> {
        self.own_value(MACHINE_FILE.name)
    }

    pub(super) fn set_own(&mut self, name: &'static str, entry: Entry) {
        self.own.insert(name, entry);
    }

    /// Removes options from the `vip-elector:` mapping and from the entries of `groups`.
    pub(super) fn retain_own(&mut self, is_kept: fn(&str) -> bool) {
        self.own.retain(|name, _| is_kept(name));
        for group in &mut self.groups {
            group.retain_own(is_kept);
        }
    }

    /// Returns each key that is set in both files, as its name, this file's entry and the entry in
    /// `other`.
    pub(super) fn shared_with<'a>(
        &'a self,
        other: &'a Self,
    ) -> impl Iterator<Item = (&'static str, &'a Entry, &'a Entry)> {
        let maps = |file: &'a Self| [&file.settings, &file.own, &file.unchecked];
        let pairs = maps(self).into_iter().zip(maps(other));
        pairs.flat_map(|(own, theirs)| {
            own.iter()
                .filter_map(move |(name, entry)| Some((*name, entry, theirs.get(name)?)))
        })
    }

    /// Returns whether this group's `enabled` option comes from a host-specific file.
    pub(super) const fn sets_enabled_locally(&self) -> bool {
        self.sets_enabled_locally
    }

    /// Merges the settings of the host-specific file `other` into this file. Where both set a key,
    /// `other` wins.
    pub(super) fn overlay(&mut self, other: Self, findings: &mut Findings) {
        // A group that the shared file turns off runs on no host, so nobody needs this host's
        // support for it.
        let is_off = self
            .own_value(ENABLED.name)
            .is_some_and(|enabled| parse_bool(&enabled.value) == Some(false));
        self.sets_enabled_locally |= other.own.contains_key(ENABLED.name) && !is_off;
        self.overlay_groups(other.groups, findings);
        self.settings.extend(other.settings);
        self.own.extend(other.own);
        self.unchecked.extend(other.unchecked);
        self.conversions.extend(other.conversions);
        if !other.addresses.is_empty() {
            self.addresses = other.addresses;
        }
    }

    fn take(&mut self, node: Node, follows: bool, findings: &mut Findings) {
        // Keys are case-insensitive, as in vip-manager.
        let lower = node.key.to_lowercase();
        let written = self.key(&node, None);
        tags::report(&node, &written, findings);
        if lower == OWN {
            return self.take_own(node.content, &written, follows, findings);
        }
        if follows && lower == "hosting-type" {
            // vip-manager's sample config has `hosting-type: basic`, so nearly every file does;
            // warn only about other values.
            if !matches!(&node.content, Content::One(text) if text == "basic") {
                findings.warning_at(&lower, &written, WarningKind::HostingType);
            }
        } else if let Some((present, older)) = find(&SETTINGS, &lower) {
            let new = present.to_owned();
            if lower == "hosting-type" {
                findings.warning_at(&lower, &written, WarningKind::NeverRead { new });
            } else if older {
                findings.warning_at(&lower, &written, WarningKind::OlderName { new });
            }
            if let Content::One(text) = &node.content
                && text.trim() != text
                && !text.contains('\n')
            {
                return findings.problem_at(&lower, &written, Fault::EdgeSpace);
            }
            if let Some(entry) = entry(present, &node.content, written, findings) {
                if let Some(written) = entry.items.first().filter(|_| node.plain)
                    && let Some(read) = conversion::converted(&written.value)
                {
                    self.conversions.push(Conversion {
                        setting: present,
                        written: written.clone(),
                        read,
                    });
                }
                self.put(present, Entry { older, ..entry }, findings);
            }
        } else if let Some((present, older)) = find(&VIP_MANAGER_ONLY, &lower) {
            if older {
                let new = present.to_owned();
                findings.warning_at(&lower, &written, WarningKind::OlderName { new });
            }
            if let Content::One(text) = node.content
                && !text.is_empty()
            {
                let entry = Entry::from_value(Written::new(text, written));
                self.unchecked.insert(present, entry);
            }
        } else if lower.replace('_', "-") == OWN {
            findings.problem_at(&node.key, &written, Fault::MisspeltSection);
        } else if !follows && lower == ENABLED.name && is_false(&node.content) {
            // The option also turns the top-level group off where it stands beside that group's `ip`.
            let found = entry(ENABLED.name, &node.content, written, findings);
            self.own.extend(found.map(|found| (ENABLED.name, found)));
        } else if is_misplaced(&lower, &node.content, follows) {
            findings.problem_at(&lower, &written, Fault::OutsideSection);
        } else if let Some(instead) = instead_of(&lower) {
            findings.warning_at(&node.key, &written, WarningKind::Keepalived { instead });
        } else {
            let caution = match suggested_key(&node.key) {
                Some(suggested_key) => WarningKind::MisspeltKey {
                    suggestion: suggested_key,
                },
                None => WarningKind::UnknownKey,
            };
            findings.warning_at(&node.key, &written, caution);
        }
    }

    /// Parses and stores the options of the `vip-elector:` mapping. `origin` is the location of its
    /// key.
    fn take_own(
        &mut self,
        content: Content,
        origin: &Origin,
        follows: bool,
        findings: &mut Findings,
    ) {
        let (found, example) = (content.kind(), "vip-elector: {ttl: 10s}");
        let options = match content {
            Content::Mapping(options) => options,
            Content::Nothing => return,
            Content::One(_) | Content::List(_) => {
                return findings.problem_at(OWN, origin, Fault::NotAMapping { found, example });
            }
        };
        for option in options {
            if option.key != GROUPS.name {
                self.take_option(option, OWN, findings);
                continue;
            }
            let origin = self.key(&option, Some(OWN));
            match follows {
                true => findings.problem_at(GROUPS.name, &origin, Fault::GroupsOfFollower),
                false => self.take_groups(option.content, &origin, findings),
            }
        }
    }

    /// Parses and stores one of vip-elector's own options. `parent` names the mapping that has it.
    fn take_option(&mut self, option: Node, parent: &str, findings: &mut Findings) {
        let origin = self.key(&option, Some(parent));
        tags::report(&option, &origin, findings);
        if option.key == ADDRESSES.name {
            self.addresses = addresses::read(option.content, &origin, findings);
            return;
        }
        let Some(&name) = OWN_OPTIONS.iter().find(|known| **known == option.key) else {
            let fault = Fault::unknown_option(&option.key, OWN_OPTIONS);
            return findings.problem_at(&option.key, &origin, fault);
        };
        if is_about_health(name) && lacks_a_value(&option.content, LISTS.contains(&name)) {
            let spelling = format!("{name}: 'VALUE'");
            if name.starts_with("health-") {
                findings.problem_at(name, &origin, Fault::EmptyCheck { spelling });
            } else {
                findings.warning_at(name, &origin, WarningKind::EmptyCheck { spelling });
            }
        }
        // An option can occur twice, because YAML treats `vip-elector:` and `VIP-Elector:` as
        // separate mappings.
        if let Some(entry) = entry(name, &option.content, origin.clone(), findings)
            && let Some(earlier) = self.own.insert(name, entry)
        {
            let caution = WarningKind::Replaced { other: origin };
            findings.warning_at(name, &earlier.origin, caution);
        }
    }

    /// Stores a setting. If a file sets it under two names, the current name wins, as in vip-manager 5.
    fn put(&mut self, name: &'static str, entry: Entry, findings: &mut Findings) {
        let earlier = self.settings.entry(name).or_insert_with(|| entry.clone());
        if earlier.values(name) == entry.values(name) {
            return;
        }
        if earlier.older == entry.older {
            let other = earlier.origin.clone();
            let fault = Fault::SpellingsDiffer { other, keep: name };
            return findings.problem_at(name, &entry.origin, fault);
        }
        let older = match entry.older {
            true => entry,
            false => std::mem::replace(earlier, entry),
        };
        let other = earlier.origin.clone();
        findings.warning_at(name, &older.origin, WarningKind::OlderNameIgnored { other });
    }

    fn key(&self, node: &Node, parent: Option<&str>) -> Origin {
        let key = match parent {
            Some(parent) => format!("{parent}.{}", node.key),
            None => node.key.clone(),
        };
        Origin::Key {
            file: self.path.clone(),
            line: node.line,
            key,
        }
    }
}

impl Entry {
    pub(super) fn from_value(written: Written) -> Self {
        Self {
            origin: written.origin.clone(),
            items: vec![written],
            older: false,
        }
    }

    /// Returns the entry's first value, for a key that takes only one; `None` if it is empty.
    pub(super) fn single_value(&self) -> Option<Written> {
        let first = self.items.first()?;
        (!first.value.is_empty()).then(|| first.clone())
    }

    /// Returns where the file sets this setting, but only if it uses the setting's current name.
    /// Returns `None` if it uses a legacy alias, because only the current name takes precedence
    /// over a legacy environment variable.
    pub(super) fn present_origin(&self) -> Option<&Origin> {
        (!self.older).then_some(&self.origin)
    }

    /// Returns the values in their canonical spelling. `name` is the setting's current name.
    pub(super) fn values(&self, name: &str) -> Vec<String> {
        let canonical = |item: &Written| options::canonical(name, &item.value);
        self.items.iter().map(canonical).collect()
    }
}

/// Returns whether two versions of a valid config file have the same settings, ignoring comments,
/// formatting and equivalent spellings.
pub(super) fn have_same_settings(path: &Path, texts: [&[u8]; 2]) -> bool {
    let parse = |bytes| File::parse(path, bytes, is_toml(path), &mut Findings::default());
    match texts.map(parse) {
        [Ok(one), Ok(other)] => one.values() == other.values(),
        // Some valid files do not parse as a mapping, such as an environment file or an empty local
        // override. Compare their lines instead.
        _ => {
            let [one, other] = texts.map(String::from_utf8_lossy);
            let is_content =
                |line: &&str| !(line.is_empty() || line.starts_with('#') || *line == "---");
            let other = other.lines().map(str::trim).filter(is_content);
            one.lines().map(str::trim).filter(is_content).eq(other)
        }
    }
}

fn top_level(bytes: &[u8], is_toml: bool) -> Result<Vec<Node>, Fault> {
    let text = decode(bytes).ok_or_else(|| Fault::NotUtf8 {
        line: unreadable_line(bytes),
    })?;
    let content = if is_toml {
        toml::parse(&text)
    } else {
        yaml::parse(&text)
    };
    let content = content.map_err(|fault| cause(&text).unwrap_or(fault))?;
    let found = content.kind();
    match content {
        Content::Mapping(nodes) if nodes.is_empty() => Err(Fault::EmptyFile),
        Content::Mapping(nodes) => Ok(nodes),
        Content::Nothing => Err(Fault::EmptyFile),
        Content::One(_) | Content::List(_) => Err(Fault::NotAMapping {
            found,
            example: "trigger-key: service/db/leader",
        }),
    }
}

/// Looks for common causes of a YAML syntax error that the parser's message would not explain: an
/// unrendered template, or a non-ASCII space.
fn cause(text: &str) -> Option<Fault> {
    let lines = text.lines().zip(1..);
    let mut code = lines.filter(|(line, _)| !line.trim_start().starts_with('#'));
    code.find_map(|(text, line)| {
        if is_template(text) {
            Some(Fault::TemplateFile { line })
        } else if text.contains(|c: char| c.is_whitespace() && !c.is_ascii()) {
            Some(Fault::WideSpace { line })
        } else {
            None
        }
    })
}

/// Returns the number of the first line that is not valid UTF-8.
fn unreadable_line(bytes: &[u8]) -> usize {
    let readable = bytes.utf8_chunks().next().map_or("", |chunk| chunk.valid());
    1 + readable.matches('\n').count()
}

fn is_false(content: &Content) -> bool {
    matches!(content, Content::One(text) if parse_bool(text) == Some(false))
}

/// Returns whether a top-level `key` is evidently an option that belongs under `vip-elector:`. The
/// keys `enabled` and `groups` are common words, which a template may set for its own purposes.
fn is_misplaced(key: &str, content: &Content, follows: bool) -> bool {
    match key == GROUPS.name {
        true => !follows && matches!(content, Content::Mapping(_)),
        false => key != ENABLED.name && OWN_OPTIONS.contains(&key),
    }
}

fn lacks_a_value(content: &Content, is_list: bool) -> bool {
    match content {
        Content::Nothing => true,
        Content::One(text) => has_gap(text, is_list),
        Content::List(items) => {
            items.is_empty() || items.iter().any(|(_, item)| lacks_a_value(item, is_list))
        }
        Content::Mapping(_) => false,
    }
}

/// Returns the value of a key. Returns `None` if the key has no value, as in `ip:`, or if a problem
/// was reported.
fn entry(name: &str, content: &Content, origin: Origin, findings: &mut Findings) -> Option<Entry> {
    let values = match content {
        Content::Nothing => return None,
        Content::List(list) if LISTS.contains(&name) => Vec::from_iter(
            list.iter()
                .map(|(line, item)| (item, origin.at_line(*line))),
        ),
        Content::List(_) if is_command(name) => {
            findings.problem_at(name, &origin, Fault::CommandAsList);
            return None;
        }
        Content::One(_) | Content::List(_) | Content::Mapping(_) => vec![(content, origin.clone())],
    };
    let items = Vec::from_iter(values.into_iter().map(|(value, origin)| {
        let Content::One(text) = value else {
            let found = value.kind();
            findings.problem_at(name, &origin, Fault::NotOneValue { found });
            return None;
        };
        Some(Written::new(text.clone(), origin))
    }));
    let items: Vec<_> = items.into_iter().collect::<Option<_>>()?;
    // Neither a shell command nor an interface name can contain a NUL byte.
    if items.iter().any(|item| item.value.contains('\0')) {
        findings.problem_at(name, &origin, Fault::Nul);
        return None;
    }
    Some(Entry {
        origin,
        items,
        older: false,
    })
}

/// Looks up `spelling` in `table`. Returns the setting's current name, and whether `spelling` is a
/// legacy alias.
fn find(table: &[(&'static str, &[&'static str])], spelling: &str) -> Option<(&'static str, bool)> {
    table.iter().find_map(|&(present, older)| {
        if present == spelling {
            Some((present, false))
        } else {
            older.contains(&spelling).then_some((present, true))
        }
    })
}

/// Returns a "did you mean" suggestion for an unknown key.
fn suggested_key(key: &str) -> Option<String> {
    let settings = SETTINGS
        .iter()
        .chain(&VIP_MANAGER_ONLY)
        .map(|(name, _)| *name);
    let setting = similar(key, settings.chain([OWN])).map(str::to_owned);
    setting.or_else(|| {
        let option = similar(key, OWN_OPTIONS.iter().copied())?;
        Some(format!("{option}, indented under `{OWN}:`"))
    })
}

/// Returns whether a value is an unexpanded placeholder, such as `$VAR`, `{{ name }}` or `<name>`.
pub(super) fn is_placeholder(text: &str) -> bool {
    let in_a_shell = text.starts_with('$') || text.contains("${") || text.contains("$(");
    in_a_shell || is_template(text) || (text.starts_with('<') && text.ends_with('>'))
}
