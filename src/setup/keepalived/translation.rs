//! Pure: converts `vrrp_instance` and `vrrp_sync_group` blocks into groups. Notes and problems are
//! attached to the directives that cause them.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use serde_json::{Value, json};

use super::super::group::{Group, is_name};
use super::directive::{Directive, duration};
use super::notes::Difference;
use super::scripts::{Inspect, OWNER, Scripts, priority};

/// The maximum number of instances, which equals the number of VRRP router IDs in a network.
const MAX_INSTANCES: usize = 255;
/// The maximum total number of list items, such as VIPs, routes and checks. Each may require a
/// search of the file or a run of the config loader.
const MAX_ITEMS: usize = 2000;

/// A callback that returns the config loader's errors for a group.
type Validator<'a> = &'a dyn Fn(&Group) -> Vec<String>;

/// Converts a parsed `keepalived.conf` into groups. The result is valid only if `root.report()`
/// then returns no problem.
pub(super) fn groups(
    root: &Directive,
    objections: Validator<'_>,
    inspect: Inspect<'_>,
) -> Vec<Group> {
    let mut free = Vec::from_iter(root.all("vrrp_instance").map(|instance| instance.take(2)));
    let mut items = free
        .iter()
        .copied()
        .chain(root.all("vrrp_sync_group"))
        .flat_map(|part| {
            let lines = part.block.iter().flat_map(|line| &line.block);
            lines.map(move |_| part)
        });
    if let Some(part) = items.nth(MAX_ITEMS).or(free.get(MAX_INSTANCES).copied()) {
        part.refuse(&format!("the limit is {MAX_INSTANCES} instances, with {MAX_ITEMS} list entries in total; split the file"));
        return Vec::new();
    }
    let mut sets = Vec::new();
    for sync in root.all("vrrp_sync_group") {
        let mut parts = Vec::new();
        for line in sync.take(2).inside("group") {
            for name in (0..line.words.len()).filter_map(|at| line.value(at)) {
                match free.iter().position(|instance| instance.word(1) == name) {
                    Some(at) => parts.push(free.remove(at)),
                    None => line.skip_with_note(&format!(
                        "{name} is not an instance, or is already in a sync group"
                    )),
                }
            }
        }
        if parts.is_empty() {
            sync.skip_with_note("the sync group has no instance");
        } else {
            sets.push([parts, vec![sync]].concat());
        }
    }
    sets.extend(free.into_iter().map(|instance| vec![instance]));
    // Sort by name, because the order determines group names and ports, and the hosts' files may
    // list instances in different orders.
    sets.sort_by_key(|parts| parts.last().map(|part| part.word(1)));
    let mut translation = Translation {
        defined: root
            .block
            .iter()
            .rev()
            .map(|block| ((block.word(0), block.word(1)), block))
            .collect(),
        inspect,
        globals: root.inside("global_defs").collect(),
        objections,
        is_alone: sets.len() == 1,
        names: BTreeSet::new(),
        addresses: BTreeSet::new(),
    };
    sets.iter()
        .filter_map(|parts| translation.group(parts))
        .collect()
}

struct Translation<'a> {
    defined: BTreeMap<(&'a str, &'a str), &'a Directive>,
    inspect: Inspect<'a>,
    globals: Vec<&'a Directive>,
    objections: Validator<'a>,
    is_alone: bool,
    names: BTreeSet<String>,
    addresses: BTreeSet<(IpAddr, &'a str)>,
}

impl<'a> Translation<'a> {
    /// Builds one group from `parts`: its instances, followed by their sync group if they have one.
    fn group(&mut self, parts: &[&'a Directive]) -> Option<Group> {
        let (first, head) = (parts.first()?, parts.last()?);
        let instances = &parts[..1.max(parts.len() - 1)];
        let mut group = Group {
            name: self.name(head),
            ..Group::default()
        };
        let interfaces = self.add_addresses(&mut group, instances);
        if instances
            .iter()
            .flat_map(|instance| address_lines(instance))
            .next()
            .is_none()
        {
            head.refuse("`virtual_ipaddress` is missing; vip-elector needs a VIP");
        }
        let lines = instances
            .iter()
            .flat_map(|instance| instance.inside("virtual_routes"));
        let routes = Vec::from_iter(lines.filter_map(|line| {
            let words: Option<Vec<_>> = (0..line.words.len()).map(|at| line.value(at)).collect();
            let route = words?.join(" ");
            self.accepts(
                line,
                &group.ip,
                group.interface.as_deref()?,
                "routes",
                &route,
            )
            .then_some(route)
        }));
        if !routes.is_empty() {
            group.options.push(("routes".to_owned(), routes.into()));
        }
        let options = self.election(first);
        for other in instances
            .iter()
            .filter(|other| self.election(other) != options)
        {
            other.warn(Difference::Lost, "this instance's priority, preemption or gratuitous ARP settings are ignored; those of the sync group's first instance apply");
        }
        group.options.extend(
            options
                .into_iter()
                .map(|(key, value)| (key.to_owned(), value)),
        );
        let mut scripts = Scripts {
            defined: &self.defined,
            parts,
            script_user: self.global("script_user"),
            inspect: self.inspect,
            group: &mut group,
        };
        scripts.add_hooks();
        scripts.add_checks(&interfaces);
        // A missing interface means that the group has no valid VIP, which was already reported.
        group.interface.as_ref()?;
        (self.objections)(&group)
            .iter()
            .for_each(|objection| head.refuse(objection));
        for id in instances
            .iter()
            .flat_map(|instance| instance.all("virtual_router_id"))
        {
            let key = group.trigger_key();
            id.take(2)
                .note(&format!("converted to `trigger-key: {key}`"));
        }
        Some(group)
    }

    fn name(&mut self, head: &Directive) -> String {
        let plain = head.word(1).replace(
            |letter: char| !letter.is_ascii_alphanumeric() && letter != '_',
            "-",
        );
        let plain = format!("{:.50}", plain.trim_matches(['-', '_']));
        let stem = if self.is_alone || !is_name(&plain) {
            "vip"
        } else {
            &plain
        };
        let (mut name, mut number) = (stem.to_owned(), 1);
        while !self.names.insert(name.clone()) {
            number += 1;
            name = format!("{stem}-{number}");
        }
        name
    }

    /// Adds the VIPs of `instances` to `group`, and returns their interfaces.
    fn add_addresses(&mut self, group: &mut Group, instances: &[&'a Directive]) -> Vec<&'a str> {
        let (mut interfaces, mut further) = (Vec::new(), Vec::new());
        for instance in instances {
            let named = instance.last("interface");
            let own = named.map(|line| line.value(1));
            for line in address_lines(instance) {
                let Some((ip, interface, label)) = self.address(line, own) else {
                    continue;
                };
                if interfaces.is_empty() {
                    (group.ip, group.interface) = (ip, Some(interface.to_owned()));
                    group
                        .options
                        .extend(label.map(|label| ("label".to_owned(), label.into())));
                } else {
                    further.push(match label {
                        Some(label) => json!({"ip": ip, "interface": interface, "label": label}),
                        None => json!({"ip": ip, "interface": interface}),
                    });
                }
                interfaces.push(interface);
            }
            if let Some(named) = named.filter(|line| !interfaces.contains(&line.word(1))) {
                named.skip_with_warning("no VIP is on this interface; use `peer-listen` to send heartbeats over it, and `health-interface` to track it");
            }
        }
        if !further.is_empty() {
            group.options.push(("addresses".to_owned(), further.into()));
        }
        interfaces
    }

    /// Parses a `virtual_ipaddress` line into its VIP, interface and label. `interface` is the
    /// instance's default: `None` if unset, and `Some(None)` if it was already reported as invalid.
    fn address(
        &mut self,
        line: &'a Directive,
        mut interface: Option<Option<&'a str>>,
    ) -> Option<(String, &'a str, Option<&'a str>)> {
        let address = line.parsed(0, "an IP address", |word| {
            let host = if word.contains(':') { "128" } else { "32" };
            let (ip, prefix) = word.split_once('/').unwrap_or((word, host));
            ip.parse::<IpAddr>().ok().zip(prefix.parse::<u8>().ok())
        });
        let (mut label, mut others) = (None, Vec::new());
        let mut words = line.take(usize::MAX).words.iter().enumerate().skip(1);
        while let Some((at, word)) = words.next() {
            match word.as_str() {
                "dev" => interface = Some(line.value(at + 1)),
                "label" => label = line.value(at + 1),
                "scope" if line.word(at + 1) == "global" => {}
                other => {
                    others.push(other);
                    continue;
                }
            }
            words.next();
        }
        if !others.is_empty() {
            line.warn(
                Difference::Lost,
                &format!(
                    "`{}` is not imported: a line may have only one VIP, `dev` and `label`",
                    others.join(" ")
                ),
            );
        }
        if interface.is_none() {
            line.refuse("the VIP has no interface; add `dev NAME`");
        }
        let ((ip, prefix), interface) = (address?, interface??);
        if !self.addresses.insert((ip, interface)) {
            line.refuse(&format!("{ip} appears twice in the file; remove one"));
            return None;
        }
        let ip = format!("{ip}/{prefix}");
        let label = label.filter(|label| self.accepts(line, &ip, interface, "label", label));
        Some((ip, interface, label))
    }

    /// Converts an instance's priority, preemption and gratuitous ARP settings into options.
    fn election(&self, instance: &Directive) -> Vec<(&'static str, Value)> {
        let (state, priority) = (instance.last("state"), priority(instance));
        let mut options = vec![("priority", priority.into())];
        state.inspect(|line| {
            line.skip_with_note("the first healthy host becomes the leader, and `priority` decides which host is next")
        });
        let is_master = state
            .and_then(|line| line.value(1))
            .map_or(priority == OWNER, |state| state == "MASTER");
        let switches = instance
            .block
            .iter()
            .filter(|line| ["preempt", "nopreempt"].contains(&line.word(0)));
        let stays = Vec::from_iter(switches.map(|line| line.take(1)))
            .pop()
            .filter(|line| line.word(0) == "nopreempt");
        let preempts = stays.is_none() || is_master || priority == OWNER;
        let mut delay = instance.last("preempt_delay");
        let is_strict = match instance.last("strict_mode") {
            Some(line) => !["off", "false", "no"].contains(&line.word(1)),
            None => self.global("vrrp_strict").is_some(),
        };
        if let Some(delay) = delay.take_if(|_| is_master || is_strict || !preempts) {
            delay.skip_with_note(
                "keepalived ignores it with `state MASTER`, `vrrp_strict` or `nopreempt`",
            );
        }
        // Convert keepalived's preemption to the option `reclaim-after`. As in keepalived, the
        // returning host's setting then decides whether it takes the VIP back. With the option
        // `preempt`, the current leader's setting would decide.
        if preempts {
            stays.inspect(|line| line.skip_with_note("keepalived ignores it with `state MASTER` or priority 255; to disable preemption, remove `reclaim-after`"));
            options.push((
                "reclaim-after",
                duration(delay.and_then(Directive::time).unwrap_or(0)).into(),
            ));
        }
        let garp = |name| {
            instance
                .last(name)
                .or_else(|| self.global(&format!("vrrp_{name}")))
        };
        let count = garp("garp_master_repeat").and_then(|line| line.number(1, 0..=100));
        options.extend(count.map(|count| ("announce-count", count.max(1).into())));
        let refresh = garp("garp_master_refresh").and_then(Directive::time);
        options.extend(refresh.map(|refresh| ("announce-refresh", duration(refresh).into())));
        options
    }

    fn global(&self, name: &str) -> Option<&'a Directive> {
        self.globals
            .iter()
            .rfind(|line| line.word(0) == name)
            .copied()
    }

    /// Returns whether the config loader accepts the option `key: value` for the VIP `ip`. If not,
    /// the reason is attached to `line` as a warning.
    fn accepts(&self, line: &Directive, ip: &str, interface: &str, key: &str, value: &str) -> bool {
        let objections = (self.objections)(&Group {
            name: "vip".to_owned(),
            ip: ip.to_owned(),
            interface: Some(interface.to_owned()),
            options: vec![(key.to_owned(), value.into())],
            ..Group::default()
        });
        objections
            .iter()
            .for_each(|why| line.skip_with_warning(why));
        objections.is_empty()
    }
}

fn address_lines(instance: &Directive) -> impl Iterator<Item = &Directive> {
    instance
        .inside("virtual_ipaddress")
        .chain(instance.inside("virtual_ipaddress_excluded"))
}
