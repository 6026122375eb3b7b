//! Pure: finds the changes in a new configuration that cannot be applied while the elections run. A
//! change to the process's settings may need a restart, and a change to a group's settings may need
//! that group to start over. The table in `options.rs` says which, and why.

use std::fmt;
use std::time::Duration;
use vip_core::follow::Source;

use secrecy::ExposeSecret;

use super::duration::Go;
use super::options::{self, OwnOption};
use super::{Config, Follow, Group, Session, Vip, announce};

/// A changed setting that cannot be applied without a restart or a new start of the group, and the
/// reason for that.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    setting: &'static str,
    from: String,
    to: String,
    why: &'static str,
}

impl Config {
    /// Returns all changes in `next` that need a restart of the process; empty if `next` can be
    /// applied as it is. Changes to the groups are ignored here.
    pub fn restart_for(&self, next: &Self) -> Vec<Change> {
        // All fields are named, so that adding a field forces a decision here. An option that was
        // read through `Reader` needs no comparison of its own, because `fixed` has its value.
        let Self {
            groups: _,
            directory: _,
            store,
            access,
            renewal: _,
            etcd_wording: _,
            health_tls: _,
            borrows_token: _,
            has_copied_password,
            follow,
            check_mode,
            manage_vip,
            kernel_lease: _,
            address_options: _,
            address_lifetime: _,
            probe: _,
            hooks: _,
            keeps_privileges,
            has_machine_file: _,
            peers: _,
            spread: _,
            reclaim_after: _,
            listen: _,
            metrics: _,
            log: _,
            warnings: _,
            strays: _,
            texts: _,
            lines: _,
            fixed,
        } = self;
        let mut changes = Changes::default();
        let (from, to) = (Some(store.name()), Some(next.store.name()));
        changes.compare(options::DCS_TYPE.name, options::LOCATION, &from, &to);
        changes.value(
            &options::NAMESPACE,
            &access.namespace,
            &next.access.namespace,
        );
        changes.value(
            &options::PARTITION,
            &access.partition,
            &next.access.partition,
        );
        if *has_copied_password && next.has_copied_password {
            let [from, to] = [access, &next.access]
                .map(|access| access.http_auth.as_ref()?.expose_secret().split(':').next());
            let why = "systemd has copied the password at the start";
            changes.compare(options::ETCD_USER.name, why, &from, &to);
        }
        changes.option(&options::CHECK_MODE, *check_mode, next.check_mode);
        changes.switch(&options::MANAGE_VIP, *manage_vip, next.manage_vip);
        changes.switch(
            &options::KEEP_PRIVILEGES,
            *keeps_privileges,
            next.keeps_privileges,
        );
        // An option that is active on one side only is covered by the option that turns it on.
        for from in fixed {
            if let Some(to) = next.fixed.iter().find(|to| to.name == from.name) {
                changes.compare(from.name, from.why, &from.value, &to.value);
            }
        }
        if let (Some(from), Some(to), [group], [other]) =
            (follow, &next.follow, &*self.groups, &*next.groups)
        {
            changes.follower((from, group), (to, other));
        }
        changes.found
    }
}

impl Group {
    /// Returns all changes in `next` for which the group has to start over. Both must have the same
    /// trigger key.
    pub fn starts_over_for(&self, next: &Self) -> Vec<Change> {
        let Self {
            file: _,
            trigger_key: _,
            trigger_value,
            vips,
            routes: _,
            unmanaged: _,
            removal_time: _,
            is_routed: _,
            session:
                Session {
                    ttl,
                    lock_delay: _,
                    direct_lock_delay: _,
                    chose_lock_delay,
                    // To write the default down is not worth a new session.
                    chose_ttl: _,
                    check_id,
                },
            liveness_ttl,
            priority,
            preempt_after,
            service_port: _,
        } = self;
        let mut changes = Changes::default();
        let (from, to) = (Some(trigger_value), Some(&next.trigger_value));
        changes.compare("trigger-value", options::ELECTION, &from, &to);
        changes.value(&options::ADDRESSES, &all(vips), &all(&next.vips));
        let [from, to] = [self, next].map(|group| {
            let routes = Vec::from_iter(group.routes.iter().map(|(_, route)| route.to_string()));
            (!routes.is_empty()).then(|| routes.join(", "))
        });
        changes.value(&options::ROUTES, &from, &to);
        changes.time(&options::TTL, Some(*ttl), Some(next.session.ttl));
        let [from, to] = [self, next].map(|group| Some(group.session.shown_lock_delay()));
        changes.time(&options::LOCK_DELAY, from, to);
        if from == to {
            let (from, to) = (*chose_lock_delay, next.session.chose_lock_delay);
            let said = |is_chosen| if is_chosen { "set" } else { "not set" };
            changes.value(&options::LOCK_DELAY, &Some(said(from)), &Some(said(to)));
        }
        changes.value(&options::CHECK_ID, check_id, &next.session.check_id);
        changes.time(&options::LIVENESS_TTL, *liveness_ttl, next.liveness_ttl);
        changes.value(&options::PRIORITY, &Some(*priority), &Some(next.priority));
        let (from, to) = (preempt_after.is_some(), next.preempt_after.is_some());
        changes.switch(&options::PREEMPT, from, to);
        if from && to {
            let to = next.preempt_after;
            changes.time(&options::PREEMPT_DELAY, *preempt_after, to);
        }
        changes.found
    }
}

fn all(vips: &[Vip]) -> Option<String> {
    let whole = |vip: &Vip| format!("{vip}{}", announce::unusual(vip.address, vip.announcing));
    let vips: Vec<_> = vips.iter().map(whole).collect();
    (!vips.is_empty()).then(|| vips.join(", "))
}

/// Formats the change as the continuation of "this needs a restart".
impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            setting,
            from,
            to,
            why,
        } = self;
        write!(f, "{setting} from {from} to {to}, because {why}")
    }
}

/// Collects the changes.
#[derive(Default)]
struct Changes {
    found: Vec<Change>,
}

impl Changes {
    /// A follower has one group, which does not start over by itself.
    fn follower(&mut self, from: (&Follow, &Group), to: (&Follow, &Group)) {
        let settings = |(follow, group): (&Follow, &Group)| {
            [
                (
                    options::DCS_TYPE.name,
                    match follow.terms.source {
                        Source::Key => "key".to_owned(),
                        Source::Patroni => "patroni".to_owned(),
                    },
                ),
                ("trigger-key", group.trigger_key.clone()),
                ("trigger-value", group.trigger_value.clone()),
                (
                    "ip",
                    all(&group.vips).unwrap_or_else(|| format!("{:?}", group.unmanaged)),
                ),
                ("interval", Go(follow.terms.interval).to_string()),
                (
                    options::LOCK_DELAY.name,
                    Go(follow.terms.lock_delay).to_string(),
                ),
            ]
        };
        for ((name, from), (_, to)) in settings(from).into_iter().zip(settings(to)) {
            self.compare(name, options::ADDRESS, &Some(from), &Some(to));
        }
    }

    fn option<T>(&mut self, option: &OwnOption<T>, from: T, to: T) {
        self.value(option, &option.show(&from), &option.show(&to));
    }

    fn switch<T>(&mut self, option: &OwnOption<T>, from: bool, to: bool) {
        let show = |is| Some(if is { "on" } else { "off" });
        self.value(option, &show(from), &show(to));
    }

    fn time(&mut self, option: &OwnOption<Duration>, from: Option<Duration>, to: Option<Duration>) {
        self.value(option, &from.map(Go), &to.map(Go));
    }

    fn value<T: fmt::Display, W>(
        &mut self,
        option: &OwnOption<W>,
        from: &Option<T>,
        to: &Option<T>,
    ) {
        if let Some(why) = option.reload.obstacle() {
            self.compare(option.name, why, from, to);
        }
    }

    fn compare<T: fmt::Display>(
        &mut self,
        setting: &'static str,
        why: &'static str,
        from: &Option<T>,
        to: &Option<T>,
    ) {
        let show = |value: &Option<T>| match value {
            Some(value) => value.to_string(),
            None => "none".to_owned(),
        };
        let (from, to) = (show(from), show(to));
        if from != to {
            self.found.push(Change {
                setting,
                from,
                to,
                why,
            });
        }
    }
}
