//! Pure: finds the changes in a new configuration that cannot be applied while the elections run. A
//! change to the process's settings may need a restart, and a change to a group's settings may need
//! that group to start over. The table in `options.rs` says which, and why.

use std::fmt;
use std::time::Duration;
use vip_core::follow::Source;

use secrecy::ExposeSecret;

use super::duration::Go;
use super::options::{self, OwnOption};
use super::{AddressOptions, Config, Follow, Group, Session, Vip, announce};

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
        // All fields are named, so that adding a field forces a decision here.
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
            kernel_lease,
            address_options,
            address_lifetime,
            probe: _,
            hooks: _,
            keeps_privileges,
            has_machine_file: _,
            peers,
            spread: _,
            reclaim_after: _,
            listen: _,
            metrics: _,
            log: _,
            warnings: _,
            strays: _,
            texts: _,
            lines: _,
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
        changes.choice(&options::CHECK_MODE, *check_mode, next.check_mode);
        changes.switch(&options::MANAGE_VIP, *manage_vip, next.manage_vip);
        changes.switch(
            &options::KEEP_PRIVILEGES,
            *keeps_privileges,
            next.keeps_privileges,
        );
        if *manage_vip && next.manage_vip {
            changes.choice(&options::KERNEL_LEASE, *kernel_lease, next.kernel_lease);
            changes.address_options(address_options, &next.address_options);
            changes.time(
                &options::ADDRESS_LIFETIME,
                *address_lifetime,
                next.address_lifetime,
            );
        }
        let (from, to) = (peers.is_some(), next.peers.is_some());
        changes.choice(&options::PEER_WATCH, from, to);
        if let (Some(from), Some(to)) = (peers, &next.peers) {
            let (listen, interval) = (Some(from.listen), Some(from.interval));
            changes.value(&options::PEER_LISTEN, &listen, &Some(to.listen));
            changes.time(&options::PEER_INTERVAL, interval, Some(to.interval));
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

    fn address_options(&mut self, from: &AddressOptions, to: &AddressOptions) {
        let AddressOptions {
            ipv6_dad,
            is_source,
            carrier_delay,
            probe,
            asks_hosts,
            resets_clients,
            vouches,
            is_witness,
            gives_up_unanswered,
        } = *from;
        self.choice(&options::IPV6_DAD, ipv6_dad, to.ipv6_dad);
        self.choice(&options::VIP_SOURCE, is_source, to.is_source);
        self.time(
            &options::CARRIER_DELAY,
            Some(carrier_delay),
            Some(to.carrier_delay),
        );
        let show = |is_auto, time: Option<Duration>| match is_auto {
            true => Some(super::address_options::AUTO.to_owned()),
            false => Some(Go(time.unwrap_or_default()).to_string()),
        };
        self.value(
            &options::PROBE_BEFORE_TAKEOVER,
            &show(asks_hosts, probe),
            &show(to.asks_hosts, to.probe),
        );
        self.choice(&options::RESET_CLIENTS, resets_clients, to.resets_clients);
        self.choice(&options::VOUCH, vouches, to.vouches);
        self.switch(&options::WITNESS, is_witness, to.is_witness);
        let (from, to) = (gives_up_unanswered, to.gives_up_unanswered);
        self.switch(&options::GIVE_UP_WHEN_UNREACHABLE, from, to);
    }

    fn choice<T: Copy + PartialEq>(&mut self, option: &OwnOption<T>, from: T, to: T) {
        self.value(option, &Some(option.word(from)), &Some(option.word(to)));
    }

    fn switch(&mut self, option: &OwnOption, from: bool, to: bool) {
        let show = |is| Some(if is { "on" } else { "off" });
        self.value(option, &show(from), &show(to));
    }

    fn time(&mut self, option: &OwnOption, from: Option<Duration>, to: Option<Duration>) {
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
