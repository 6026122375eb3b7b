//! Pure: the settings of one group: trigger key, trigger value, addresses, and those of our own
//! options that belong to a group.

use std::path::PathBuf;
use std::time::Duration;

use vip_core::follow::Source;
use vip_store::access::StoreKind;

use super::address::{self, WrittenAddress};
use super::describe::Lines;
use super::file::{Conversion, File, is_placeholder};
use super::layers::{ConfigLayers, OF_ONE_GROUP};
use super::options::{ADDRESSES, HOSTNAME, LABEL, MANAGE_VIP, ROUTES};
use super::origin::{Origin, Sourced, Written};
use super::process::Process;
use super::report::{Fault, Findings, WarningKind};
use super::scale::LongTimes;
use super::session::SessionOptions;
use super::text::keyword;
use super::{Group, announce, files, route};

/// The longest trigger value, in bytes. It is limited because the value is part of a candidate's
/// key.
const MAX_VALUE: usize = 256;

/// The default of vip-manager's `interval`.
const INTERVAL: Duration = Duration::from_secs(1);

/// A group, as far as it could be read. If a required field is missing, a problem was reported.
pub(super) struct Draft {
    path: PathBuf,
    pub(super) file: Origin,
    pub(super) key: Option<Sourced<String>>,
    value: Option<Sourced<String>>,
    /// The addresses, beginning with vip-manager's.
    pub(super) addresses: Vec<address::Draft>,
    routes: Vec<Sourced<route::Owned>>,
    pub(super) terms: SessionOptions,
    is_routed: bool,
}

/// Reads one group from each file.
pub(super) fn resolve(
    layers: &ConfigLayers<'_>,
    manage_vip: bool,
    has_address: bool,
    findings: &mut Findings,
) -> Vec<Draft> {
    if layers.has_many_groups() {
        refuse_variables(layers, findings);
    }
    if layers.files.is_empty() {
        // Without a file, the flags are still checked, so that their problems are reported too.
        let _ = SessionOptions::resolve(layers, (!manage_vip).then_some(INTERVAL), findings);
    }
    let mut drafts = Vec::new();
    for file in layers.files {
        let mut reader = Reader {
            layers: &layers.of_group(file),
            file,
            alone: !layers.has_many_groups(),
            manage_vip,
            has_address,
            findings,
        };
        drafts.push(reader.draft());
    }
    drafts
}

fn refuse_variables(layers: &ConfigLayers<'_>, findings: &mut Findings) {
    let count = files::named(layers.flags).count();
    for key in OF_ONE_GROUP {
        if let Some(written) = layers.vip_environment(key, findings) {
            let fault = match files::directory(layers.flags) {
                Some(_) => Fault::GroupsOfADirectory { key },
                None => Fault::SeveralGroups { files: count, key },
            };
            findings.problem(key, &written, fault);
        }
    }
}

impl Draft {
    /// Returns the group, or `None` if a required field is missing.
    pub(super) fn finish(
        self,
        manage_vip: bool,
        long_times: Option<LongTimes>,
        process: &Process,
        lines: &mut Lines,
    ) -> Option<Group> {
        lines.add("trigger-key", self.key.as_ref(), Clone::clone);
        lines.add_to_group("trigger-value", self.value.as_ref(), Clone::clone);
        for (number, address) in self.addresses.iter().enumerate() {
            match number {
                0 => address.describe(lines),
                _ => address.describe_briefly(lines),
            }
        }
        for route in &self.routes {
            lines.add_to_group("route", Some(route), |(_, route)| route.to_string());
        }
        self.terms
            .describe(process.check_mode.as_ref(), long_times, lines);
        if manage_vip {
            self.terms.describe_managed(lines);
        }
        let named = self.addresses.iter().filter(|_| !manage_vip);
        let unmanaged = named.filter_map(|one| Some(one.address.as_ref()?.value));
        let unmanaged = unmanaged.collect();
        let addresses = self.addresses.into_iter().filter(|_| manage_vip);
        let vips = addresses.map(address::Draft::finish);
        let mut vips = vips.collect::<Option<Vec<_>>>()?;
        // The vector would otherwise keep the capacity of the drafts.
        vips.shrink_to_fit();
        Some(Group {
            file: self.path,
            trigger_key: self.key?.value,
            trigger_value: self.value?.value,
            vips,
            routes: self.routes.into_iter().map(|it| it.value).collect(),
            unmanaged,
            removal_time: self.terms.removal_time,
            is_routed: self.is_routed,
            session: self.terms.session()?,
            liveness_ttl: self.terms.liveness_ttl(),
            priority: self.terms.priority.as_ref()?.value,
            preempt_after: self.terms.preempt_after(),
            service_port: self.terms.service_port(),
        })
    }
}

struct Reader<'a> {
    layers: &'a ConfigLayers<'a>,
    file: &'a File,
    /// Whether there can be no other group. Only then may environment variables set its key and its
    /// address.
    alone: bool,
    manage_vip: bool,
    /// Whether this host may get the address, and needs its interface.
    has_address: bool,
    findings: &'a mut Findings,
}

impl Reader<'_> {
    fn draft(&mut self) -> Draft {
        let is_routed = self.is_hetzner();
        if !self.manage_vip {
            self.check_conversions();
        }
        let rhythm = (!self.manage_vip).then(|| self.interval());
        let terms = SessionOptions::resolve(self.layers, rhythm, self.findings);
        let (key, value, addresses) = (self.key(), self.value(), self.addresses());
        Draft {
            path: self.file.path.clone(),
            file: self.file.origin(),
            key,
            value,
            routes: self.routes(&addresses),
            addresses,
            terms,
            is_routed,
        }
    }

    fn routes(&mut self, addresses: &[address::Draft]) -> Vec<Sourced<route::Owned>> {
        let Some(entry) = self.file.own(ROUTES.name) else {
            return Vec::new();
        };
        if !self.manage_vip {
            let without = MANAGE_VIP.name;
            self.findings
                .warning_at(ROUTES.name, &entry.origin, WarningKind::Idle { without });
            return Vec::new();
        }
        route::resolve(&entry.items, addresses, self.findings)
    }

    /// Reads all addresses of the group. Those in our own `addresses` list use the interface of
    /// vip-manager's address and the `announce-*` options beside the list, unless they set their
    /// own.
    fn addresses(&mut self) -> Vec<address::Draft> {
        let announcing = announce::WrittenAnnouncing::new(|name| {
            self.layers
                .common_entry(name, |file| file.own(name), self.findings)?
                .single_value()
        });
        if !self.manage_vip {
            announcing.warn_idle(self.findings);
        }
        let first = WrittenAddress {
            ip: self.written("ip"),
            netmask: self.written("netmask"),
            interface: self.written("interface"),
            label: self.layers.in_files(&LABEL, self.findings),
            announcing: announcing.clone(),
        };
        let more = self.file.addresses();
        if let (Some(one), false) = (more.first(), self.manage_vip) {
            let without = MANAGE_VIP.name;
            self.findings
                .warning_at(ADDRESSES.name, &one.origin, WarningKind::Idle { without });
        }
        let mut reader = address::Reader {
            layers: self.layers,
            manage_vip: self.manage_vip,
            has_address: self.has_address,
            finds_interface: self.file.machine_file().is_some(),
            findings: self.findings,
        };
        let first = reader.read(first, &self.file.origin());
        let more = more.iter().map(|entry| {
            let said = |name| entry.setting(name).cloned();
            let spoken = WrittenAddress {
                ip: said("ip"),
                netmask: said("netmask"),
                interface: said("interface").or_else(|| first.interface.clone()),
                label: said(LABEL.name),
                announcing: announce::WrittenAnnouncing::new(said).or(&announcing),
            };
            reader.read(spoken, &entry.origin)
        });
        let more: Vec<_> = more.collect();
        std::iter::once(first).chain(more).collect()
    }

    /// Returns a setting of vip-manager: from its environment variable, else from the file.
    fn written(&mut self, setting: &'static str) -> Option<Written> {
        let by_environment = if self.alone || !OF_ONE_GROUP.contains(&setting) {
            self.layers.vip_environment(setting, self.findings)
        } else {
            None
        };
        by_environment.or_else(|| self.file.setting(setting)?.single_value())
    }

    fn missing(&mut self, setting: &'static str, example: &'static str) {
        self.findings
            .problem_at(setting, &self.file.origin(), Fault::Missing { example });
    }

    /// Reports values that vip-manager reads differently than they are written. vip-manager would
    /// compare the trigger key's value with the converted one, and send converted values to the store.
    fn check_conversions(&mut self) {
        for conversion in self.file.conversions() {
            let Conversion {
                setting,
                written,
                read,
            } = conversion;
            if *setting == "consul-token" {
                let read = "another one".to_owned();
                self.findings
                    .problem_at(setting, &written.origin, Fault::Unquoted { read });
            } else {
                let read = read.clone();
                self.findings
                    .problem(setting, written, Fault::Unquoted { read });
            }
        }
    }

    /// Returns how long vip-manager may take to notice a change of the leader.
    fn interval(&mut self) -> Duration {
        let Some(written) = self.written("interval") else {
            return INTERVAL;
        };
        let interval = written.value.parse().map(Duration::from_millis);
        let interval = interval.map_err(|_| Fault::Interval);
        let interval = self.findings.accept("interval", &written, interval);
        interval.map_or(INTERVAL, |interval| interval.value)
    }

    /// Checks an elector's `manager-type`, and returns whether it is `hetzner`.
    fn is_hetzner(&mut self) -> bool {
        let Some(written) = self
            .written("manager-type")
            .filter(|_| self.layers.follows.is_none())
        else {
            return false;
        };
        let fault = match written.value.as_str() {
            text if keyword(text) == "basic" => return false,
            // vip-manager takes `Hetzner` for basic, so this word is case-sensitive.
            "hetzner" if self.manage_vip => Fault::Hetzner,
            "hetzner" => return true,
            _ => Fault::NotOneOf { known: "basic" },
        };
        self.findings.problem("manager-type", &written, fault);
        false
    }

    fn key(&mut self) -> Option<Sourced<String>> {
        if self.layers.follows == Some(Source::Patroni) {
            let written = self
                .written("trigger-key")
                .unwrap_or_else(|| Written::default("/leader".to_owned()));
            return self
                .findings
                .accept("trigger-key", &written, path(&written.value));
        }
        let example = "trigger-key: service/db/leader";
        let Some(written) = self.written("trigger-key") else {
            self.missing("trigger-key", example);
            return None;
        };
        self.findings.accept(
            "trigger-key",
            &written,
            trigger_key(&written.value, self.layers.store, example),
        )
    }

    fn value(&mut self) -> Option<Sourced<String>> {
        let compared = self.written("trigger-value");
        if self.layers.follows == Some(Source::Patroni) {
            let written = compared.unwrap_or_else(|| Written::default("200".to_owned()));
            let status = written
                .value
                .parse()
                .ok()
                .filter(|it: &u16| (100..600).contains(it));
            let status = status.map(|it| it.to_string()).ok_or(Fault::HttpStatus);
            return self.findings.accept("trigger-value", &written, status);
        }
        let typed = self.layers.other_flag(&HOSTNAME);
        if let (Some(typed), Some(compared)) = (&typed, &compared)
            && typed.value != compared.value
        {
            let other = format!("{:?} ({})", compared.value, compared.origin);
            self.findings.warning(
                HOSTNAME.name,
                typed,
                WarningKind::NotTheTriggerValue { other },
            );
        }
        let written = typed.or(compared).or_else(|| self.host_name())?;
        if written.value.contains('/') {
            self.findings
                .warning("trigger-value", &written, WarningKind::NoCandidate);
        }
        let meaning = trigger_value(&written.value);
        self.findings.accept("trigger-value", &written, meaning)
    }

    /// Returns the host name as the trigger value. vip-manager compares the trigger key's value
    /// with the full host name. Without vip-manager, only people read it, and the short name is
    /// enough.
    fn host_name(&mut self) -> Option<Sourced<String>> {
        let full = self.layers.sources.host_name;
        let name = match self.manage_vip && self.layers.follows.is_none() {
            true => full.split('.').next().unwrap_or_default(),
            false => full,
        };
        let written = Written::new(name.to_owned(), Origin::HostName);
        if name.is_empty() {
            self.findings
                .problem_at(HOSTNAME.name, &written.origin, Fault::NoHostName);
            return None;
        }
        Some(written)
    }
}

/// Checks a trigger key. Consul takes any character, but since 1.21.5 no `..` and no space at either end.
/// etcd takes any bytes, and to it `/a` and `a` are two keys.
/// Characters that cannot be seen would make two keys look the same, and break lines of output.
fn trigger_key(text: &str, store: StoreKind, example: &'static str) -> Result<String, Fault> {
    // Consul's Go client removes the slash when it reads a key, and Consul rejects it on writing.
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
        // Consul would answer with a redirect to this key.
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

/// Checks the path of a health check of Patroni's, which may have a query.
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
        return Err(Fault::TriggerValue { most: MAX_VALUE });
    }
    Ok(text.to_owned())
}
