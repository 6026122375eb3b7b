//! Pure: finds the changes in a new configuration that cannot be applied while the elections run. A
//! change to the process's settings may need a restart, and a change to a group's settings may need
//! that group to start over.

use std::fmt;
use std::time::Duration;

use super::duration::Go;
use super::{AddressOptions, Config, Group, Session, Vip, announce};

/// A changed setting that cannot be applied without a restart or a new start of the group, and the
/// reason for that.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    setting: &'static str,
    from: String,
    to: String,
    why: &'static str,
}

// Reasons why a setting cannot be changed.
const CONSUL_LOCATION: &str = "the sessions and the keys are there";
const SESSION: &str = "the session was made with it";
const ADDRESS: &str = "the address is held by it";
const OTHERS: &str = "the other hosts were told of it";
const ELECTION: &str = "the election was begun with it";

impl Config {
    /// Returns all changes in `next` that need a restart of the process; empty if `next` can be
    /// applied as it is. Changes to the groups are ignored here.
    pub fn restart_for(&self, next: &Self) -> Vec<Change> {
        // All fields are named, so that adding a field forces a decision here.
        let Self {
            groups: _,
            directory: _,
            access,
            borrows_token: _,
            check_mode,
            manage_vip,
            kernel_lease,
            address_options,
            probe: _,
            hooks: _,
            peers,
            spread: _,
            listen: _,
            metrics: _,
            log: _,
            warnings: _,
            texts: _,
            lines: _,
        } = self;
        let mut changes = Changes::default();
        changes.value(
            "namespace",
            CONSUL_LOCATION,
            &access.namespace,
            &next.access.namespace,
        );
        changes.value(
            "partition",
            CONSUL_LOCATION,
            &access.partition,
            &next.access.partition,
        );
        let (from, to) = (check_mode.name(), next.check_mode.name());
        changes.value("check-mode", SESSION, &Some(from), &Some(to));
        changes.switch("manage-vip", ADDRESS, *manage_vip, next.manage_vip);
        if *manage_vip && next.manage_vip {
            let (from, to) = (kernel_lease.name(), next.kernel_lease.name());
            changes.value("kernel-lease", ADDRESS, &Some(from), &Some(to));
            changes.address_options(address_options, &next.address_options);
        }
        let (from, to) = (peers.is_some(), next.peers.is_some());
        changes.switch("peer-watch", OTHERS, from, to);
        if let (Some(from), Some(to)) = (peers, &next.peers) {
            let (listen, interval) = (Some(from.listen), Some(from.interval));
            changes.value("peer-listen", OTHERS, &listen, &Some(to.listen));
            changes.time("peer-interval", OTHERS, interval, Some(to.interval));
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
            unmanaged: _,
            removal_time: _,
            session:
                Session {
                    ttl,
                    lock_delay,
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
        changes.value("trigger-value", ELECTION, &from, &to);
        changes.value("addresses", ADDRESS, &all(vips), &all(&next.vips));
        changes.time("ttl", SESSION, Some(*ttl), Some(next.session.ttl));
        let (from, to) = (Some(*lock_delay), Some(next.session.lock_delay));
        changes.time("lock-delay", SESSION, from, to);
        if *lock_delay == next.session.lock_delay {
            let (from, to) = (*chose_lock_delay, next.session.chose_lock_delay);
            let said = |is_chosen| if is_chosen { "set" } else { "not set" };
            changes.value("lock-delay", SESSION, &Some(said(from)), &Some(said(to)));
        }
        changes.value("check-id", SESSION, check_id, &next.session.check_id);
        changes.time("liveness-ttl", SESSION, *liveness_ttl, next.liveness_ttl);
        changes.value("priority", OTHERS, &Some(*priority), &Some(next.priority));
        let (from, to) = (preempt_after.is_some(), next.preempt_after.is_some());
        changes.switch("preempt", ELECTION, from, to);
        if from && to {
            let to = next.preempt_after;
            changes.time("preempt-delay", ELECTION, *preempt_after, to);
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
    fn address_options(&mut self, from: &AddressOptions, to: &AddressOptions) {
        let AddressOptions {
            ipv6_dad,
            is_source,
            carrier_delay,
            probe,
            resets_clients,
            vouches,
            is_witness,
            gives_up_unanswered,
        } = *from;
        self.switch("ipv6-dad", ADDRESS, ipv6_dad, to.ipv6_dad);
        let source = |is_source| Some(if is_source { "allow" } else { "avoid" });
        self.value(
            "vip-source",
            ADDRESS,
            &source(is_source),
            &source(to.is_source),
        );
        self.time(
            "carrier-delay",
            ADDRESS,
            Some(carrier_delay),
            Some(to.carrier_delay),
        );
        self.time("probe-before-takeover", ADDRESS, probe, to.probe);
        self.switch("reset-clients", ADDRESS, resets_clients, to.resets_clients);
        let vouch = |is| Some(if is { "auto" } else { "off" });
        self.value("vouch", ADDRESS, &vouch(vouches), &vouch(to.vouches));
        self.switch("witness", ADDRESS, is_witness, to.is_witness);
        let (from, to) = (gives_up_unanswered, to.gives_up_unanswered);
        self.switch("give-up-when-unreachable", ELECTION, from, to);
    }

    fn switch(&mut self, setting: &'static str, why: &'static str, from: bool, to: bool) {
        let show = |is| Some(if is { "on" } else { "off" });
        self.value(setting, why, &show(from), &show(to));
    }

    fn time(
        &mut self,
        setting: &'static str,
        why: &'static str,
        from: Option<Duration>,
        to: Option<Duration>,
    ) {
        self.value(setting, why, &from.map(Go), &to.map(Go));
    }

    fn value<T: fmt::Display>(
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
