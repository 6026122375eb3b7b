//! Pure: finds the changes in a new configuration that cannot be applied while the elections run. A
//! change to the process's settings may need a restart, and a change to a group's settings may need
//! that group to start over. The table in `options.rs` says which, and why.

use std::fmt;

use secrecy::ExposeSecret;
use vip_core::follow::Source;

use super::describe::Fixed;
use super::duration::Go;
use super::options::{self, LOCK_DELAY, OwnOption, ROWS};
use super::{Config, Follow, Group, Vip, announce};

/// A changed setting that cannot be applied without a restart or a new start of the group, and the
/// reason for that.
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
            let why = "systemd has copied the password at the start";
            Fixed::new(
                options::ETCD_USER.name,
                why,
                login.expose_secret().split(':').next(),
            )
        });
        // `Reader::get` has put all other options into `self.fixed`.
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
    /// Returns all changes in `next` for which the group has to start over. Both must have the same
    /// trigger key.
    pub fn starts_over_for(&self, next: &Self) -> Vec<Change> {
        let mut changes = differences(self.fixed_settings(), &next.fixed_settings());
        // Writing the default down changes the session's terms, too.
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

    /// Returns the settings for whose change the group has to start over.
    fn fixed_settings(&self) -> Vec<Fixed> {
        let routes = self.routes.iter().map(|(_, route)| route.to_string());
        let value = Some(&self.trigger_value);
        let own = [
            Some(Fixed::new("trigger-value", options::ELECTION, value)),
            fixed(&options::ADDRESSES, addresses(&self.vips)),
            fixed(&options::ROUTES, list(routes)),
        ];
        let of_row = |row: &OwnOption| fixed(row, Some(row.scope.group_value?(self)?));
        let settings = own.into_iter().chain(ROWS.iter().map(of_row));
        settings.flatten().collect()
    }
}

/// Formats the change as the continuation of "this needs a restart".
impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Fixed { name, why, value } = &self.from;
        write!(f, "{name} from {value} to {}, because {why}", self.to)
    }
}

/// A setting that is active on one side only is covered by the setting that turns it on.
fn differences(from: Vec<Fixed>, to: &[Fixed]) -> Vec<Change> {
    let change = |from: Fixed| {
        let is_same = |to: &&Fixed| (to.name, to.why) == (from.name, from.why);
        let to = to.iter().find(is_same)?.value.clone();
        (to != from.value).then_some(Change { from, to })
    };
    from.into_iter().filter_map(change).collect()
}

/// Returns `None` if the option's row says that a reload applies it.
fn fixed<T>(option: &OwnOption<T>, value: Option<impl ToString>) -> Option<Fixed> {
    Some(Fixed::new(option.name, option.reload.obstacle()?, value))
}

/// A follower has one group, which does not start over by itself.
fn of_follower(follow: &Follow, group: &Group) -> [Fixed; 6] {
    let source = match follow.terms.source {
        Source::Key => "key",
        Source::Patroni => "patroni",
    };
    let ip = addresses(&group.vips).unwrap_or_else(|| format!("{:?}", group.unmanaged));
    let settings = [
        (options::DCS_TYPE.name, source.to_owned()),
        ("trigger-key", group.trigger_key.clone()),
        ("trigger-value", group.trigger_value.clone()),
        ("ip", ip),
        ("interval", Go(follow.terms.interval).to_string()),
        (LOCK_DELAY.name, Go(follow.terms.lock_delay).to_string()),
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
