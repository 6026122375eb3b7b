//! Pure: a config file that is the same on all hosts, and that lists several groups: the first at
//! the top level, and the others as entries under `groups:`.

use std::collections::BTreeMap;
use std::fmt;

use serde_json::Value;

use super::Group;

/// The path of the file with a host's own name and store endpoints, relative to its directory.
pub(super) const MACHINE_FILE: &str = "machine/machine.yml";

/// The options of each group, by the group's number: see [`Group::entry`].
///
/// The values may contain the placeholders of [`Program`](super::Program).
#[derive(Clone, Debug, Default)]
pub struct SharedFile(BTreeMap<u16, BTreeMap<&'static str, String>>);

impl SharedFile {
    /// The file's name in a host's directory.
    pub const NAME: &str = "shared.yml";

    /// Returns a file with the groups 1 to `groups`.
    pub fn new(groups: u16) -> Self {
        (1..=groups).fold(Self::default(), Self::with)
    }

    /// Adds a group, whose health check polls [its own URL](Group::health_url).
    pub fn with(self, group: u16) -> Self {
        self.set(group, "health-url", Group::entry(group).health_url())
            .set(group, "health-interval", "100ms")
    }

    /// Removes a group.
    pub fn without(mut self, group: u16) -> Self {
        self.0.remove(&group);
        self
    }

    /// Sets an option of one group.
    pub fn set(mut self, group: u16, option: &'static str, value: impl Into<String>) -> Self {
        let options = self.0.entry(group).or_default();
        options.insert(option, value.into());
        self
    }

    /// Sets an option of every group.
    pub fn set_all(mut self, option: &'static str, value: &str) -> Self {
        for options in self.0.values_mut() {
            options.insert(option, value.to_owned());
        }
        self
    }
}

impl fmt::Display for SharedFile {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (position, (number, options)) in self.0.iter().enumerate() {
            let group = Group::entry(*number);
            let (ip, key) = (group.address_with_prefix(), group.key());
            if position == 1 {
                writeln!(out, "  groups:")?;
            }
            let indent = if position == 0 {
                writeln!(out, "ip: {ip}\ninterface: eth0\ntrigger-key: {key}")?;
                writeln!(out, "vip-elector:\n  machine-file: {MACHINE_FILE}")?;
                "  "
            } else {
                writeln!(out, "    {}:\n      ip: {ip}", group.name())?;
                "      "
            };
            for (option, value) in options {
                // A JSON string is also a YAML string.
                writeln!(out, "{indent}{option}: {}", Value::from(value.as_str()))?;
            }
        }
        Ok(())
    }
}
