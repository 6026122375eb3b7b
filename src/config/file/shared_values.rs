//! Pure: the values of a shared config file, in a form that hosts may publish and compare.

use std::collections::BTreeMap;

use super::super::options::{self, ADDRESSES, ENABLED, GROUPS};
use super::super::text::is_command;
use super::{AddressEntry, File};

/// The settings, other than commands, whose values are URLs or credentials.
const SECRET: [&str; 7] = [
    "consul-token",
    "dcs-endpoints",
    "etcd-password",
    options::ADDR.name,
    options::ETCD_ENDPOINTS.name,
    options::ETCD_USER.name,
    options::HEALTH_URL.name,
];

/// The canonical value of each setting in one part of a shared config file, by the setting's name.
///
/// A value that may contain a secret is left empty. Even a digest of such a value would let the
/// readers of the store guess a password.
pub(crate) type SharedValues = BTreeMap<&'static str, String>;

impl File {
    /// Records the values of the top level and of each entry. Call this before any host-specific
    /// file is merged.
    pub(in crate::config) fn record_shared_values(&mut self) {
        let all = self.settings.iter().chain(&self.own).chain(&self.unchecked);
        let mut values = SharedValues::from_iter(all.map(|(name, entry)| {
            let is_secret = is_command(name) || SECRET.contains(name);
            let shown = entry.values(name).into_iter().filter(|_| !is_secret);
            (*name, Vec::from_iter(shown).join(","))
        }));
        let addresses = self.addresses.iter().map(AddressEntry::values);
        let addresses = addresses.flatten().map(Option::unwrap_or_default);
        let mut names = Vec::from_iter(self.groups.iter().filter_map(Self::entry_name));
        names.sort_unstable();
        let lists = [
            (ADDRESSES.name, Vec::from_iter(addresses).join(",")),
            (GROUPS.name, names.join(",")),
        ];
        values.extend(lists.into_iter().filter(|(_, list)| !list.is_empty()));
        for group in &mut self.groups {
            group.record_shared_values();
            // Hosts that disagree about the top-level group have no group in which they would compare
            // their top levels.
            if let (Some(enabled), Some(of_entry)) =
                (values.get(ENABLED.name), &mut group.shared_values)
            {
                of_entry.insert("the top level's enabled", enabled.clone());
            }
        }
        self.shared_values = Some(values);
    }

    /// Returns the recorded values; `None` unless the file sets `machine-file`.
    pub(in crate::config) fn shared_values(&self) -> Option<&SharedValues> {
        self.shared_values.as_ref()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::report::Findings;

    fn values(text: &str) -> Vec<SharedValues> {
        let parsed = File::parse(
            "vip.yml".as_ref(),
            text.as_bytes(),
            false,
            &mut Findings::default(),
        );
        let mut file = parsed.unwrap();
        file.record_shared_values();
        let parts = [&file].into_iter().chain(file.groups());
        parts.filter_map(File::shared_values).cloned().collect()
    }

    #[test]
    fn values_depend_on_meaning_but_not_on_secrets() {
        let text = "consul-token: one\nvip-elector:\n  ttl: 20s\n  on-leader: login one\n  groups:\n    \
                    db: {health-url: 'http://a/?one', health-command: login one, health-port: 80}";
        assert_eq!(
            values(text),
            values(&text.replace("one", "two").replace("20s", "20000ms"))
        );
        for (from, to) in [
            ("80", "53"),
            ("20s", "21s"),
            ("db:", "dns:"),
            ("on-leader", "on-fault"),
        ] {
            assert_ne!(values(text), values(&text.replace(from, to)), "{from}");
        }
    }
}
