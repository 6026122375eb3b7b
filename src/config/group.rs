//! Pure: reads the settings of one group: the store key that its hosts compete for (`trigger-key`),
//! this host's name in it (`trigger-value`), its VIPs, and its other options.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use std::{mem, slice};

use vip_core::follow::Source;
use vip_store::access::StoreKind;

use super::describe::Lines;
use super::file::{File, is_placeholder};
use super::layers::{PER_GROUP_SETTINGS, Reader};
use super::options::{
    ADDRESSES, CHECK_ID, CHECK_MODE, ENABLED, GroupValue, HOSTNAME, MANAGE_VIP, ROUTES,
};
use super::origin::{Origin, Sourced, Written};
use super::process::Process;
use super::report::{Fault, WarningKind};
use super::scale::LongTimes;
use super::service::Service;
use super::session::{self, SessionOptions};
use super::text::keyword;
use super::{Group, SharedFile, address, announce, parse, route};

/// The maximum length of the trigger value, in bytes. It is limited because the value becomes part
/// of the store key under which this host registers as a candidate.
const MAX_VALUE: usize = 256;

/// The default of vip-manager's `interval`.
const INTERVAL: Duration = Duration::from_secs(1);

/// The warning that an option has no effect because `manage-vip` is off.
const UNMANAGED: WarningKind = WarningKind::NoEffect {
    without: MANAGE_VIP.name,
};

/// The parsed settings of one group, possibly incomplete. If a required field is `None`, a problem
/// was reported.
pub(super) struct Draft<'a> {
    /// The group's config file, or its entry in such a file.
    pub(super) file: &'a File,
    pub(super) key: Option<Written>,
    value: Option<Written>,
    /// The group's VIPs: first the top-level `ip`, then the `addresses` list.
    pub(super) addresses: Vec<address::Draft>,
    routes: Vec<Sourced<route::Owned>>,
    is_routed: bool,
    /// The group without its trigger key, trigger value, VIPs and routes, which `finish` adds.
    pub(super) group: Option<Group>,
    pub(super) session_options: SessionOptions,
    /// The per-group options to list in the `check-config` output, each with its origin.
    options: Vec<(&'static str, Sourced<GroupValue>)>,
    /// The group's further lines in the `check-config` output, such as an entry's health check.
    lines: Lines,
}

/// Reads the enabled groups of each file: first the top-level group, then the entries of `groups`.
/// All top-level groups get `service`.
pub(super) fn resolve<'a>(reader: &mut Reader<'a>, service: &Service) -> Vec<Draft<'a>> {
    let files = reader.files;
    if reader.flags.has_many_groups() {
        refuse_variables(reader);
    }
    if files.is_empty() {
        // Without a file, the flags are still checked, so that their problems are reported too.
        let interval = (!reader.manage_vip).then_some(INTERVAL);
        session::resolve(reader, interval);
    }
    let (mut drafts, is_witness) = (Vec::new(), reader.is_witness);
    for file in files {
        reader.files = slice::from_ref(file);
        let first = drafts.len();
        for entry in [None].into_iter().chain(file.groups().iter().map(Some)) {
            (reader.entry, reader.is_witness) = (entry, is_witness);
            drafts.extend(Draft::read_if_enabled(reader, file, service));
        }
        // The file's first group carries the top-level values, even if that group is an entry.
        let group = drafts.get_mut(first).and_then(|draft| draft.group.as_mut());
        if let Some(shared) = group.and_then(|group| group.shared_values.as_mut()) {
            Arc::make_mut(shared).top_level = file.shared_values().cloned();
        }
    }
    (reader.files, reader.entry, reader.is_witness) = (files, None, is_witness);
    if let (Some(file), [], None) = (files.first(), &drafts[..], reader.flags.directory()) {
        let origin = file
            .own(ENABLED.name)
            .map_or(file.origin(), |entry| entry.origin.clone());
        reader
            .findings
            .problem_at(ENABLED.name, &origin, Fault::NoGroupLeft);
    }
    drafts
}

fn refuse_variables(reader: &mut Reader<'_>) {
    let files = reader.flags.files().count();
    for key in PER_GROUP_SETTINGS {
        if let Some(written) = reader.vip_environment(key) {
            let fault = match reader.flags.directory() {
                Some(_) => Fault::GroupsOfADirectory { key },
                None => Fault::SeveralGroups { files, key },
            };
            reader.findings.problem(key, &written, fault);
        }
    }
}

impl<'a> Draft<'a> {
    /// Reads [`Reader::entry`], or else the top-level group of `file`. Returns `None` if the group
    /// does not run on this host.
    fn read_if_enabled(
        reader: &mut Reader<'a>,
        file: &'a File,
        top_level: &Service,
    ) -> Option<Self> {
        let file = reader.entry.unwrap_or(file);
        let disabled = reader.option(&ENABLED).filter(|enabled| !enabled.value);
        // A group that is turned off only on this host runs on the others, and needs this host's
        // support during a store outage.
        if disabled.is_some() && !(file.sets_enabled_locally() && reader.allows_witness()) {
            return None;
        }
        reader.is_witness |= disabled.is_some();
        let of_process = mem::take(&mut reader.lines);
        reader.lines.add_option(&ENABLED, disabled.as_ref());
        let service = match (disabled, reader.entry) {
            (Some(_), _) => Service::default(),
            (None, Some(_)) => Service::of_entry(reader),
            (None, None) => top_level.clone(),
        };
        let mut draft = Self::read(reader, file);
        draft.lines = mem::replace(&mut reader.lines, of_process);
        draft.lines.append_to_group(service.lines);
        draft.group = draft.group.map(|mut group| {
            group.session.check_id.take_if(|_| reader.is_witness);
            let shared_values = file.shared_values().map(|values| SharedFile {
                top_level: None,
                entry: reader.entry.map(|_| values.clone()),
            });
            Group {
                file: file.path.clone(),
                entry: file.entry_name().map(str::to_owned),
                is_witness: reader.is_witness,
                probe: service.probe,
                health_tls: service.health_tls,
                hooks: service.hooks,
                reclaim_after: service.reclaim_after,
                shared_values: shared_values.map(Arc::new),
                ..group
            }
        });
        Some(draft)
    }

    fn read(reader: &mut Reader<'a>, file: &'a File) -> Self {
        let is_routed = is_hetzner(reader);
        let interval = (!reader.manage_vip).then(|| {
            check_conversions(reader, file);
            interval(reader)
        });
        let (group, session_opts) = session::resolve(reader, interval);
        let (key, value, addresses) = (key(reader, file), value(reader), addresses(reader, file));
        Self {
            file,
            key,
            value,
            routes: routes(reader, file, &addresses),
            addresses,
            is_routed,
            group,
            session_options: session_opts,
            options: mem::take(&mut reader.group_options),
            lines: Lines::default(),
        }
    }

    /// Builds the group and adds it to the `check-config` output. Returns `None` if a required
    /// field is missing.
    pub(super) fn finish(
        self,
        process: &Process,
        long_times: Option<LongTimes>,
        reader: &mut Reader<'_>,
    ) -> Option<Group> {
        self.describe(&mut reader.lines);
        let mut group = Group {
            trigger_key: self.key?.value,
            trigger_value: self.value?.value,
            routes: self.routes.into_iter().map(|route| route.value).collect(),
            is_routed: self.is_routed,
            ..self.group?
        };
        for draft in self.addresses {
            match reader.manage_vip {
                true => group.vips.push(draft.finish()?),
                false => group.unmanaged.extend(draft.address.map(|ip| ip.value)),
            }
        }
        group.vips.shrink_to_fit();
        let lengthened = long_times.map(|times| times.apply(&group));
        for (name, Sourced { value, origin }) in self.options {
            let active = value(lengthened.as_deref().unwrap_or(&group));
            let origin = if active == value(&group) {
                origin
            } else {
                Origin::Scale
            };
            let shown = active.map(|active| Sourced::new(active, origin));
            reader.lines.add_to_group(name, shown.as_ref());
            // `check-mode` is process-wide, but is listed after each group's `check-id`, since it
            // only affects groups with a check.
            if let Some(mode) = process
                .check_mode
                .as_ref()
                .filter(|_| name == CHECK_ID.name)
            {
                let mode = mode.with_value(mode.value.name());
                reader.lines.add_to_group(CHECK_MODE.name, Some(&mode));
            }
        }
        reader.lines.append_to_group(self.lines);
        Some(group)
    }

    /// Adds the group's trigger key, trigger value, VIPs and routes to the `check-config` output.
    fn describe(&self, lines: &mut Lines) {
        lines.add("trigger-key", self.key.as_ref());
        lines.add_to_group("trigger-value", self.value.as_ref());
        for (number, address) in self.addresses.iter().enumerate() {
            match number {
                0 => address.describe(lines),
                _ => address.describe_briefly(lines),
            }
        }
        for route in &self.routes {
            lines.add_to_group("route", Some(&route.with_value(&route.value.1)));
        }
    }
}

fn routes(
    reader: &mut Reader<'_>,
    file: &File,
    addresses: &[address::Draft],
) -> Vec<Sourced<route::Owned>> {
    let findings = &mut reader.findings;
    match file.own(ROUTES.name) {
        Some(entry) if reader.manage_vip => {
            return route::resolve(&entry.items, addresses, findings);
        }
        Some(entry) => findings.warning_at(ROUTES.name, &entry.origin, UNMANAGED),
        None => {}
    }
    Vec::new()
}

/// Reads all VIPs of the group. Entries of the `addresses` list inherit the interface of the
/// top-level `ip` and the file's `announce-*` options, unless they set their own.
fn addresses(reader: &mut Reader<'_>, file: &File) -> Vec<address::Draft> {
    for name in announce::OPTIONS {
        if let Some(written) = file.own_value(name).filter(|_| !reader.manage_vip) {
            reader.findings.warning(name, &written, UNMANAGED);
        }
    }
    let top = ["ip", "netmask", "interface"].map(|name| (name, written(reader, name)));
    let top = BTreeMap::from(top);
    if let Some(entry) = file.addresses().first().filter(|_| !reader.manage_vip) {
        let findings = &mut reader.findings;
        findings.warning_at(ADDRESSES.name, &entry.origin, UNMANAGED);
    }
    let of_first = |name: &str| {
        top.get(name)
            .map_or_else(|| file.own_value(name), Clone::clone)
    };
    let mut drafts = vec![address::read(reader, &of_first, &file.origin())];
    let interface = drafts[0].interface.clone();
    for entry in file.addresses() {
        let setting = |name: &str| match entry.setting(name) {
            None if name == "interface" => interface.clone(),
            None if announce::OPTIONS.contains(&name) => file.own_value(name),
            written => written.cloned(),
        };
        drafts.push(address::read(reader, &setting, &entry.origin));
    }
    drafts
}

/// Returns a vip-manager setting of the group that is being read.
fn written(reader: &mut Reader<'_>, setting: &'static str) -> Option<Written> {
    match reader.uses_top_level(setting) {
        true => top_level(reader, setting),
        false => reader.entry?.setting(setting)?.single_value(),
    }
}

/// Returns a vip-manager setting from its flag or `VIP_*` variable, or else from the group's file.
/// If the process can have several groups, group-specific settings such as `ip` come only from the
/// file.
fn top_level(reader: &mut Reader<'_>, setting: &'static str) -> Option<Written> {
    let has_variable = !(reader.flags.has_many_groups() && PER_GROUP_SETTINGS.contains(&setting));
    let variable = has_variable.then(|| reader.vip_environment(setting));
    let in_file = || reader.files.first()?.setting(setting)?.single_value();
    variable.flatten().or_else(in_file)
}

/// Reports unquoted values that vip-manager would convert, such as `007` to `7`. vip-manager would
/// then compare against, or send to the store, a different value than vip-elector uses.
fn check_conversions(reader: &mut Reader<'_>, file: &File) {
    let findings = &mut reader.findings;
    for conversion in file.conversions() {
        let (setting, written) = (conversion.setting, &conversion.written);
        if setting == "consul-token" {
            let read = "a different token".to_owned();
            findings.problem_at(setting, &written.origin, Fault::Unquoted { read });
        } else {
            let read = conversion.read.clone();
            findings.problem(setting, written, Fault::Unquoted { read });
        }
    }
}

/// Returns how long vip-manager may take to notice a change of the leader.
fn interval(reader: &mut Reader<'_>) -> Duration {
    let written = written(reader, "interval");
    let interval = written.and_then(|written| reader.parse("interval", &written, parse::interval));
    interval.map_or(INTERVAL, |interval| interval.value.0)
}

/// Validates `manager-type` in election mode, and returns whether it is `hetzner`.
fn is_hetzner(reader: &mut Reader<'_>) -> bool {
    let Some(written) = written(reader, "manager-type").filter(|_| reader.follows.is_none()) else {
        return false;
    };
    let fault = match written.value.as_str() {
        text if keyword(text) == "basic" => return false,
        // Accept `hetzner` only in lower case. vip-manager does not recognise other spellings, and
        // uses its default type, `basic`, for them.
        "hetzner" if reader.manage_vip => Fault::Hetzner,
        "hetzner" => return true,
        _ => Fault::NotOneOf { known: "basic" },
    };
    reader.findings.problem("manager-type", &written, fault);
    false
}

fn key(reader: &mut Reader<'_>, file: &File) -> Option<Written> {
    let (name, store) = ("trigger-key", reader.store);
    let written = written(reader, name).or_else(|| default_key(reader));
    if reader.follows == Some(Source::Patroni) {
        let written = written.unwrap_or_else(|| Written::default("/leader".to_owned()));
        return reader.parse(name, &written, path);
    }
    let example = "trigger-key: service/db/leader";
    if written.is_none() {
        let fault = Fault::Missing { example };
        reader.findings.problem_at(name, &file.origin(), fault);
    }
    reader.parse(name, &written?, |text| trigger_key(text, store, example))
}

/// Returns the default trigger key of the entry that is being read.
///
/// There is no default without `machine-file`. Other programs may then use the store, and the
/// derived key could be theirs.
fn default_key(reader: &mut Reader<'_>) -> Option<Written> {
    let entry = reader.entry.filter(|_| reader.has_machine_file())?;
    default_key_of(entry, &top_level(reader, "trigger-key")?.value)
}

/// Returns the top-level key `top`, with its last part replaced by the name of `entry`.
pub(super) fn default_key_of(entry: &File, top: &str) -> Option<Written> {
    let prefix = top.trim_end_matches(|letter| letter != '/');
    Some(Written::new(
        format!("{prefix}{}", entry.entry_name()?),
        entry.origin(),
    ))
}

fn value(reader: &mut Reader<'_>) -> Option<Written> {
    let name = "trigger-value";
    let compared = written(reader, name);
    if reader.follows == Some(Source::Patroni) {
        let written = compared.unwrap_or_else(|| Written::default("200".to_owned()));
        return reader.parse(name, &written, |text| match text.parse::<u16>() {
            Ok(status @ 100..600) => Ok(status.to_string()),
            Ok(_) | Err(_) => Err(Fault::HttpStatus),
        });
    }
    let typed = reader.other_flag(&HOSTNAME);
    if let (Some(typed), Some(compared)) = (&typed, &compared)
        && typed.value != compared.value
    {
        let other = format!("{:?} ({})", compared.value, compared.origin);
        let caution = WarningKind::NotTheTriggerValue { other };
        reader.findings.warning(HOSTNAME.name, typed, caution);
    }
    let written = typed.or(compared).or_else(|| host_name(reader))?;
    if written.value.contains('/') {
        reader
            .findings
            .warning(name, &written, WarningKind::NoCandidate);
    }
    reader.parse(name, &written, trigger_value)
}

/// Returns the default for this host's name in the group (`trigger-value`), which is the system's
/// host name.
///
/// If vip-manager or Patroni is involved, the full host name is used, because it must match the
/// name that they use. Otherwise the name is only displayed, so it is cut at the first dot.
fn host_name(reader: &mut Reader<'_>) -> Option<Written> {
    let (full, findings) = (reader.sources.host_name, &mut reader.findings);
    let name = match reader.manage_vip && reader.follows.is_none() {
        true => full.split('.').next().unwrap_or_default(),
        false => full,
    };
    if name.is_empty() {
        findings.problem_at(HOSTNAME.name, &Origin::HostName, Fault::NoHostName);
        return None;
    }
    Some(Written::new(name.to_owned(), Origin::HostName))
}

/// Validates a trigger key. Consul accepts any character, but since 1.21.5 rejects `..` and leading
/// or trailing spaces. etcd accepts any bytes, and treats `/a` and `a` as different keys. Invisible
/// characters are rejected for both stores, because they would make different keys look alike and
/// break lines of output.
fn trigger_key(text: &str, store: StoreKind, example: &'static str) -> Result<String, Fault> {
    // Strip leading slashes: Consul's Go client removes them on reads, and Consul rejects them on
    // writes.
    let key = text.trim_start_matches('/');
    let taken = |c: char| {
        c == ' ' || !(c.is_control() || c.is_whitespace() || c == char::REPLACEMENT_CHARACTER)
    };
    if key.is_empty() {
        Err(Fault::NoKey { example })
    } else if key.split('/').any(is_placeholder) || is_placeholder(key) {
        Err(Fault::Template)
    } else if key.trim_matches(' ') != key {
        Err(Fault::KeyCharacter { found: ' ' })
    } else if let Some(found) = key.chars().find(|c| !taken(*c)) {
        Err(Fault::KeyCharacter { found })
    } else if store == StoreKind::Etcd {
        match text.split('/').next() {
            Some("vip-elector") => Err(Fault::ReservedKey),
            Some(_) | None => Ok(text.to_owned()),
        }
    } else if key.contains("..") {
        Err(Fault::KeyDots)
    } else if key.split('/').any(|part| part.is_empty() || part == ".") {
        // Consul would redirect to the key without its empty and `.` segments, so suggest that key.
        let parts: Vec<_> = key
            .split('/')
            .filter(|part| !part.is_empty() && *part != ".")
            .collect();
        let right = parts.join("/");
        Err(match right.is_empty() {
            true => Fault::NoKey { example },
            false => Fault::KeySlashes { right },
        })
    } else {
        Ok(key.to_owned())
    }
}

/// Validates the path of a Patroni health check endpoint, such as `/leader`. It may include a query
/// string.
fn path(text: &str) -> Result<String, Fault> {
    match text.chars().find(|c| !c.is_ascii_graphic() || *c == '#') {
        _ if is_placeholder(text) => Err(Fault::Template),
        Some(found) => Err(Fault::KeyCharacter { found }),
        None => Ok(format!("/{}", text.trim_start_matches('/'))),
    }
}

fn trigger_value(text: &str) -> Result<String, Fault> {
    if is_placeholder(text) {
        return Err(Fault::Template);
    }
    if text.len() > MAX_VALUE || text.chars().any(char::is_control) {
        return Err(Fault::TriggerValue { max: MAX_VALUE });
    }
    Ok(text.to_owned())
}
