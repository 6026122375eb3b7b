//! Pure: the roles, stores and groups that an option applies to.

use crate::config::Group;

/// Returns a group's value of an option as a file would have it; `None` if the option has no effect
/// in that group. `check-config` prints this value, and a reload compares it.
pub(in crate::config) type GroupValue = fn(&Group) -> Option<String>;

/// What a process does about the leader.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::config) enum Role {
    Elector,
    Follower,
}

/// Where an option applies.
#[derive(Clone, Copy)]
pub(in crate::config) struct Scope {
    /// The only role that has the option; `None` if both have it.
    pub(in crate::config) role: Option<Role>,
    /// What to do on etcd, if only Consul has the option.
    pub(in crate::config) instead_on_etcd: Option<&'static str>,
    /// The flag to use on Consul, if only etcd has the option.
    pub(in crate::config) instead_on_consul: Option<&'static str>,
    /// `None` for an option of the whole process.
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

    /// Gives each group its own value of the option.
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
