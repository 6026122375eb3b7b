//! Pure: reads the per-group options: the session's parameters, and the priority and preemption
//! settings.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use vip_core::election::lease::{DIRECT_LOCK_DELAY, MAX_LOCK_DELAY};
use vip_core::follow;
use vip_store::access::StoreKind;

use super::duration::Go;
use super::layers::Reader;
use super::options::{
    CHECK_ID, LIVENESS_TTL, LOCK_DELAY, MANAGE_VIP, PREEMPT, PREEMPT_DELAY, PRIORITY, SERVICE_PORT,
    TTL,
};
use super::origin::{Origin, Sourced, Written};
use super::report::WarningKind;
use super::resolver::Time;
use super::{Config, Group, KernelLease, Session};

/// The session options with their origins, which `relations.rs` checks against other settings. A
/// duration is `None` only if a problem was reported.
pub(super) struct SessionOptions {
    pub(super) check_id: Option<Written>,
    pub(super) ttl: Option<Sourced<Time>>,
    pub(super) lock_delay: Option<Sourced<Time>>,
    /// Zero means no liveness check.
    pub(super) liveness_ttl: Option<Sourced<Time>>,
}

// Consul's limits for a session TTL: <https://developer.hashicorp.com/consul/api-docs/session>.
// They are enforced on etcd too, so that a group behaves the same on both stores.
pub(super) const MIN_TTL: Duration = Duration::from_secs(10);
pub(super) const MAX_TTL: Duration = Duration::from_secs(24 * 60 * 60);

/// The time that vip-manager needs, in addition to its polling interval, to remove a VIP.
const LOCK_DELAY_BEYOND_INTERVAL: Duration = Duration::from_secs(1);
/// The default of the long lock-delay, if this daemon manages the VIP itself. A standby waits this
/// long after a dead leader's session has expired. That gives the old leader's kernel time to
/// expire the VIP before another host adds it.
const LOCK_DELAY_MANAGED: Duration = LOCK_DELAY.syntax.default;
/// The minimum lock-delay at which the leader can renew its lease in time through the store alone,
/// without help from peers.
pub(crate) const MIN_LOCK_DELAY_WITHOUT_VOTERS: Duration = Duration::from_secs(1);

impl Session {
    /// Returns the long lock-delay: the configured one, but at least 3 s. It gives a dead leader's
    /// kernel time to expire the VIP.
    ///
    /// It is the fallback for the fast takeover, in which a standby acts on missed heartbeats
    /// without waiting for the leader's session to end. It applies if this host cannot block its
    /// VIP with nftables. It also applies whenever the leader has no list in the store that allows
    /// standbys to do a fast takeover.
    ///
    /// A host whose own settings rule out the fast takeover, such as `kernel-lease: off` or a long
    /// `peer-interval`, keeps a configured lock-delay below 3 s, unless it needs the nftables fence
    /// and lacks it.
    pub(crate) fn long_lock_delay(&self) -> Duration {
        self.lock_delay.max(LOCK_DELAY_MANAGED)
    }

    /// Returns the lock-delay to show to operators.
    ///
    /// If `lock-delay` is set, that is the configured value. Otherwise it is the short default of
    /// the fast takeover, unless `lock_delay` has a default other than the usual 3 s, as in a
    /// process with many groups.
    pub(crate) fn shown_lock_delay(&self) -> Duration {
        match self.chose_lock_delay || self.lock_delay == LOCK_DELAY_MANAGED {
            true => self.direct_lock_delay,
            false => self.lock_delay,
        }
    }
}

impl Config {
    /// Returns whether this host relies on the kernel to remove the VIP if the daemon dies. The
    /// kernel is slow to do that. So unless nftables blocks the VIP meanwhile, such a host must use
    /// the [long lock-delay](Session::long_lock_delay).
    pub(crate) fn relies_on_kernel_lease(&self) -> bool {
        self.manage_vip
            && self.kernel_lease == KernelLease::Auto
            && !self.address_options.is_witness
    }

    /// Returns whether this host would override the operator's lock-delay for `session` if nftables
    /// were unavailable. Without nftables to block a dead daemon's VIP, the daemon uses a
    /// lock-delay of at least 3 s.
    pub(crate) fn raises_lock_delay_without_fence(&self, session: &Session) -> bool {
        self.relies_on_kernel_lease()
            && session.chose_lock_delay
            && session.direct_lock_delay < LOCK_DELAY_MANAGED
    }
}

/// Reads the current group's options from its config file, and from the flags, which apply to all
/// groups. If vip-manager manages the VIP, `interval` is its polling interval. If this daemon does,
/// `interval` is `None`.
///
/// The caller must still fill in the returned group's file name, trigger key, trigger value,
/// VIPs, health check and hooks. No group is returned only if a problem was reported.
pub(super) fn resolve(
    reader: &mut Reader<'_>,
    interval: Option<Duration>,
) -> (Option<Group>, SessionOptions) {
    let removal_time =
        interval.map(|interval| (interval + LOCK_DELAY_BEYOND_INTERVAL).min(MAX_LOCK_DELAY));
    let lock_delay = removal_time.unwrap_or(match reader.follows {
        Some(_) => follow::LOCK_DELAY,
        None => LOCK_DELAY_MANAGED,
    });
    let mut options = SessionOptions {
        check_id: reader.text(&CHECK_ID),
        ttl: reader.time(&TTL),
        lock_delay: reader.time(&LOCK_DELAY.with_default(lock_delay)),
        liveness_ttl: reader.time(&LIVENESS_TTL),
    };
    let priority = reader.get(&PRIORITY);
    let preempts = reader.get(&PREEMPT);
    let preempt_delay = reader.option(&PREEMPT_DELAY);
    let service_port = reader.option(&SERVICE_PORT);

    options.raise_ttl_on_etcd(reader);
    if let Some(interval) = interval {
        reader.warn_without_effect(SERVICE_PORT.name, service_port.as_ref(), MANAGE_VIP.name);
        options.check_against_interval(interval, reader);
    }
    // An entry may turn `preempt` off, and still inherit the top level's `preempt-delay`.
    let sets_delay = reader.entry.is_none() || !reader.uses_top_level(PREEMPT_DELAY.name);
    if sets_delay && !preempts {
        reader.warn_without_effect(PREEMPT_DELAY.name, preempt_delay.as_ref(), PREEMPT.name);
    }
    let liveness_ttl = options.liveness_ttl.as_ref().map(|ttl| ttl.value.duration);
    let group = options.session(interval.is_none()).map(|session| Group {
        file: PathBuf::new(),
        entry: None,
        is_witness: false,
        probe: None,
        health_tls: Arc::default(),
        hooks: Arc::default(),
        reclaim_after: None,
        shared_values: None,
        trigger_key: String::new(),
        trigger_value: String::new(),
        vips: Vec::new(),
        routes: Vec::new(),
        unmanaged: Vec::new(),
        is_routed: false,
        removal_time,
        session,
        liveness_ttl: liveness_ttl.filter(|ttl| !ttl.is_zero()),
        priority,
        preempt_after: preempt_delay.map(|delay| delay.value).filter(|_| preempts),
        service_port: service_port
            .map(|port| port.value)
            .filter(|port| *port != 0),
    });
    (group, options)
}

impl SessionOptions {
    /// On etcd, raises a TTL of at least 1 s to the 10 s minimum, with a warning instead of an
    /// error. The Go vip-elector allows such TTLs on etcd, and units written for it must still
    /// start.
    fn raise_ttl_on_etcd(&mut self, reader: &mut Reader<'_>) {
        if let Some(ttl) = &mut self.ttl
            && reader.store == StoreKind::Etcd
            && (Duration::from_secs(1)..MIN_TTL).contains(&ttl.value.duration)
        {
            let caution = WarningKind::TtlRaised { min: Go(MIN_TTL) };
            reader.findings.warning(TTL.name, ttl, caution);
            ttl.value = Time::default(MIN_TTL);
        }
    }

    fn check_against_interval(&self, interval: Duration, reader: &mut Reader<'_>) {
        if let Some(delay) = &self.lock_delay
            && delay.value.duration <= interval
        {
            let caution = WarningKind::LockDelayBelowInterval {
                interval: Go(interval),
                min: Go(interval + LOCK_DELAY_BEYOND_INTERVAL),
            };
            reader.findings.warning(LOCK_DELAY.name, delay, caution);
        }
    }

    /// Returns the options of the session, or `None` if a problem was reported.
    fn session(&self, is_managed: bool) -> Option<Session> {
        let (ttl, written) = (self.ttl.as_ref()?, self.lock_delay.as_ref()?);
        let (lock_delay, is_chosen) = (written.value.duration, written.origin != Origin::Default);
        Some(Session {
            ttl: ttl.value.duration,
            lock_delay: match is_managed && lock_delay < MIN_LOCK_DELAY_WITHOUT_VOTERS {
                true => LOCK_DELAY_MANAGED,
                false => lock_delay,
            },
            direct_lock_delay: match is_chosen || !is_managed {
                true => lock_delay,
                false => DIRECT_LOCK_DELAY,
            },
            chose_lock_delay: is_chosen,
            chose_ttl: ttl.origin != Origin::Default,
            check_id: self.check_id.clone().map(|check_id| check_id.value),
        })
    }
}
