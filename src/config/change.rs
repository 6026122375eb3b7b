//! Pure: finds the configuration changes that a reload cannot apply in place. A changed
//! process-wide setting may require restarting the daemon, and a changed group setting may require
//! restarting that group's election. The table in `options.rs` specifies which, and why.

use std::fmt;

use secrecy::ExposeSecret;
use vip_core::follow::Source;

use super::describe::Fixed;
use super::duration::Go;
use super::options::{self, LOCK_DELAY, OwnOption, ROWS};
use super::{Config, Follow, Group, Vip, announce};

/// A changed setting that requires restarting the daemon or the group, with its old value, its new
/// value and the reason.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    from: Fixed,
    to: String,
}

impl Config {
    /// Returns all changes in `next` that need a restart of the process; empty if `next` can be
    /// applied as it is. Changes to the groups are ignored here.
    pub fn restart_for(&self, next: &Self) -> Vec<Change> {
        differences(self.fixed_settings(), &next.fixed_settings())
    }

    /// Returns the settings that only a restart can change.
    fn fixed_settings(&self) -> Vec<Fixed> {
        let (access, store) = (&self.access, Some(self.store.name()));
        let switch = |is_on| Some(if is_on { "on" } else { "off" });
        let copied_login = access
            .http_auth
            .as_ref()
            .filter(|_| self.has_copied_password);
        let user = copied_login.map(|login| {
            let why = "systemd copies the password only at startup";
            Fixed::new(
                options::ETCD_USER.name,
                why,
                login.expose_secret().split(':').next(),
            )
        });
        // All other options that need a restart were collected in `self.fixed` by `Reader::get`.
        let settings = [
            Some(Fixed::new(options::DCS_TYPE.name, options::LOCATION, store)),
            fixed(&options::NAMESPACE, access.namespace.as_ref()),
            fixed(&options::PARTITION, access.partition.as_ref()),
            user,
            fixed(&options::CHECK_MODE, Some(self.check_mode.name())),
            fixed(&options::MANAGE_VIP, switch(self.manage_vip)),
            fixed(&options::KEEP_PRIVILEGES, switch(self.keeps_privileges)),
        ];
        let mut settings = Vec::from_iter(settings.into_iter().flatten().chain(self.fixed.clone()));
        if let (Some(follow), [group]) = (&self.follow, &*self.groups) {
            settings.extend(of_follower(follow, group));
        }
        settings
    }
}

impl Group {
    /// Returns the changes in `next` that require restarting this group's election. Both groups
    /// must have the same trigger key.
    pub fn changes_needing_restart(&self, next: &Self) -> Vec<Change> {
        let mut changes = differences(self.fixed_settings(), &next.fixed_settings());
        // An explicit `lock-delay` gives the leader different lease timing than the same value by
        // default. So if the value is unchanged, still report a switch between set and unset.
        if self.session.shown_lock_delay() == next.session.shown_lock_delay() {
            let [from, to] = [self, next].map(|group| {
                let state = if group.session.chose_lock_delay {
                    "set"
                } else {
                    "not set"
                };
                Vec::from_iter(fixed(&LOCK_DELAY, Some(state)))
            });
            changes.extend(differences(from, &to));
        }
        changes
    }

    /// Returns the settings that can only be changed by restarting the group's election.
    fn fixed_settings(&self) -> Vec<Fixed> {
        let routes = self.routes.iter().map(|(_, route)| route.to_string());
        let value = Some(&self.trigger_value);
        let own = [
            Some(Fixed::new("trigger-value", options::ELECTION, value)),
            fixed(&options::ENABLED, Some(!self.is_witness)),
            fixed(&options::ADDRESSES, addresses(&self.vips)),
            fixed(&options::ROUTES, list(routes)),
        ];
        let of_row = |row: &OwnOption| fixed(row, Some(row.scope.group_value?(self)?));
        let settings = own.into_iter().chain(ROWS.iter().map(of_row));
        settings.flatten().collect()
    }
}

/// Formats the change as `NAME from OLD to NEW, because REASON`, for the message that a restart is
/// needed.
impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Fixed { name, why, value } = &self.from;
        write!(f, "{name} from {value} to {}, because {why}", self.to)
    }
}

/// Returns the settings whose values differ between `from` and `to`.
///
/// A setting that is in only one list is skipped. That happens when the option that it depends on
/// was switched on or off, which is itself reported as a change.
fn differences(from: Vec<Fixed>, to: &[Fixed]) -> Vec<Change> {
    let change = |from: Fixed| {
        let is_same = |to: &&Fixed| (to.name, to.why) == (from.name, from.why);
        let to = to.iter().find(is_same)?.value.clone();
        (to != from.value).then_some(Change { from, to })
    };
    from.into_iter().filter_map(change).collect()
}

/// Pairs `value` with the reason why a reload cannot change `option`. Returns `None` if a reload
/// can change it.
fn fixed<T>(option: &OwnOption<T>, value: Option<impl ToString>) -> Option<Fixed> {
    Some(Fixed::new(option.name, option.reload.obstacle()?, value))
}

/// Returns the additional settings that need a restart in Patroni mode, where the single group
/// cannot be restarted separately from the process.
fn of_follower(follow: &Follow, group: &Group) -> [Fixed; 6] {
    let source = match follow.params.source {
        Source::Key => "key",
        Source::Patroni => "patroni",
    };
    let ip = addresses(&group.vips).unwrap_or_else(|| format!("{:?}", group.unmanaged));
    let settings = [
        (options::DCS_TYPE.name, source.to_owned()),
        ("trigger-key", group.trigger_key.clone()),
        ("trigger-value", group.trigger_value.clone()),
        ("ip", ip),
        ("interval", Go(follow.params.interval).to_string()),
        (LOCK_DELAY.name, Go(follow.params.lock_delay).to_string()),
    ];
    settings.map(|(name, value)| Fixed::new(name, options::ADDRESS, Some(value)))
}

fn addresses(vips: &[Vip]) -> Option<String> {
    let whole = |vip: &Vip| format!("{vip}{}", announce::unusual(vip.address, vip.announcing));
    list(vips.iter().map(whole))
}

fn list(items: impl Iterator<Item = String>) -> Option<String> {
    Some(Vec::from_iter(items).join(", ")).filter(|list| !list.is_empty())
}
