//! Pure: describes where an option applies: in which mode, on which store, and per group or
//! process-wide.

use crate::config::Group;

/// A function that returns one option's value in a given group, formatted as in a config file. It
/// returns `None` if the option has no effect in that group.
///
/// `check-config` prints these values, and a reload compares them to detect changes.
pub(in crate::config) type GroupValue = fn(&Group) -> Option<String>;

/// The daemon's mode: it either elects a leader itself or follows Patroni's leader.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::config) enum Role {
    Elector,
    Follower,
}

/// Where an option applies.
#[derive(Clone, Copy)]
pub(in crate::config) struct Scope {
    /// The only mode in which the option is allowed; `None` if it is allowed in both.
    pub(in crate::config) role: Option<Role>,
    /// For a Consul-only option, the advice to print if it is used with etcd.
    pub(in crate::config) instead_on_etcd: Option<&'static str>,
    /// For an etcd-only option, the equivalent flag to suggest if it is used with Consul.
    pub(in crate::config) instead_on_consul: Option<&'static str>,
    /// Reads a per-group option's value from a group; `None` for a process-wide option.
    pub(in crate::config) group_value: Option<GroupValue>,
}

pub(super) const BOTH: Scope = Scope::of(None);
pub(super) const ELECTOR: Scope = Scope::of(Some(Role::Elector));
pub(super) const FOLLOWER: Scope = Scope::of(Some(Role::Follower));

impl Scope {
    const fn of(role: Option<Role>) -> Self {
        Self {
            role,
            instead_on_etcd: None,
            instead_on_consul: None,
            group_value: None,
        }
    }

    /// Marks the option as one that each group sets separately. `value` reads the option from a
    /// group.
    pub(super) const fn per_group(mut self, value: GroupValue) -> Self {
        self.group_value = Some(value);
        self
    }

    /// Limits the option to Consul.
    pub(super) const fn on_consul(mut self, instead: &'static str) -> Self {
        self.instead_on_etcd = Some(instead);
        self
    }

    /// Limits the option to etcd.
    pub(super) const fn on_etcd(mut self, instead: &'static str) -> Self {
        self.instead_on_consul = Some(instead);
        self
    }
}
