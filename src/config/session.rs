//! Pure: the options that each group has for itself: those of its session, and those that decide
//! which candidate is preferred.

use std::time::Duration;

use vip_core::election::lease::{DIRECT_LOCK_DELAY, MAX_LOCK_DELAY};
use vip_core::follow;
use vip_store::access::StoreKind;

use super::describe::Lines;
use super::duration::Go;
use super::layers::ConfigLayers;
use super::options::{
    CHECK_ID, CHECK_MODE, LIVENESS_TTL, LOCK_DELAY, MANAGE_VIP, PREEMPT, PREEMPT_DELAY, PRIORITY,
    SERVICE_PORT, TTL,
};
use super::origin::{Origin, Sourced};
use super::report::{Findings, WarningKind};
use super::resolver::{Resolver, Time};
use super::{CheckMode, Config, KernelLease, LongTimes, Session};

/// The options as they were read. A field is `None` only if a problem was reported, except for
/// `check_id`, which is optional.
pub(super) struct SessionOptions {
    pub(super) removal_time: Option<Duration>,
    pub(super) check_id: Option<Sourced<String>>,
    pub(super) ttl: Option<Sourced<Time>>,
    pub(super) lock_delay: Option<Sourced<Time>>,
    /// Zero means no liveness check.
    pub(super) liveness_ttl: Option<Sourced<Time>>,
    pub(super) priority: Option<Sourced<i32>>,
    preempt: Option<Sourced<bool>>,
    preempt_delay: Option<Sourced<Duration>>,
    /// Zero means that nobody connects to the service.
    service_port: Option<Sourced<u16>>,
}

// Consul's limits: <https://developer.hashicorp.com/consul/api-docs/session>. They hold on etcd, too, so that a
// group behaves alike on both.
pub(super) const MIN_TTL: Duration = Duration::from_secs(10);
pub(super) const MAX_TTL: Duration = Duration::from_secs(24 * 60 * 60);

/// The time that vip-manager needs, in addition to its interval, to remove an address.
const LOCK_DELAY_BEYOND_INTERVAL: Duration = Duration::from_secs(1);
/// Long enough for the kernel's own expiry of the address to be in time without the daemon.
const LOCK_DELAY_MANAGED: Duration = LOCK_DELAY.syntax.default;
/// The shortest lock-delay with which Consul alone can confirm a lease again before it ends.
pub(crate) const LEAST_WITHOUT_VOTERS: Duration = Duration::from_secs(1);

impl Session {
    /// Returns the configured lock-delay, but at least 3 s. It applies on a host without the fence,
    /// and between the direct lists of a host that can write them.
    pub(crate) fn long_lock_delay(&self) -> Duration {
        self.lock_delay.max(LOCK_DELAY_MANAGED)
    }

    /// Returns the lock-delay as one would write it: the chosen one, or the default.
    pub(crate) fn shown_lock_delay(&self) -> Duration {
        match self.chose_lock_delay || self.lock_delay == LOCK_DELAY_MANAGED {
            true => self.direct_lock_delay,
            false => self.lock_delay,
        }
    }
}

impl Config {
    /// Returns whether this host relies on the kernel to end a dead daemon's VIP. Without the
    /// fence, that needs the [long lock-delay](Session::long_lock_delay).
    pub(crate) fn relies_on_kernel_lease(&self) -> bool {
        self.manage_vip
            && self.kernel_lease == KernelLease::Auto
            && !self.address_options.is_witness
    }

    /// Returns whether a host without the fence overrides the lock-delay configured for `session`.
    pub(crate) fn raises_lock_delay_without_fence(&self, session: &Session) -> bool {
        self.relies_on_kernel_lease()
            && session.chose_lock_delay
            && session.direct_lock_delay < LOCK_DELAY_MANAGED
    }
}

impl SessionOptions {
    /// Reads the options from the flags, which apply to all groups, and from the file of this
    /// group. `interval` is that of vip-manager, if vip-manager manages the address.
    pub(super) fn resolve(
        layers: &ConfigLayers<'_>,
        interval: Option<Duration>,
        findings: &mut Findings,
    ) -> Self {
        let mut resolver = Resolver { layers, findings };
        let removal_time =
            interval.map(|interval| (interval + LOCK_DELAY_BEYOND_INTERVAL).min(MAX_LOCK_DELAY));
        let lock_delay = removal_time.unwrap_or(match layers.follows {
            Some(_) => follow::LOCK_DELAY,
            None => LOCK_DELAY_MANAGED,
        });
        let mut terms = Self {
            removal_time,
            check_id: resolver.text(&CHECK_ID),
            ttl: resolver.time(&TTL),
            lock_delay: resolver.time(&LOCK_DELAY.with_default(lock_delay)),
            liveness_ttl: resolver.time(&LIVENESS_TTL),
            priority: resolver.option(&PRIORITY),
            preempt: resolver.option(&PREEMPT),
            preempt_delay: resolver.option(&PREEMPT_DELAY),
            service_port: resolver.option(&SERVICE_PORT),
        };
        // The Go tool passes such a TTL on to etcd, so a unit that was written for it must start.
        if let Some(ttl) = &mut terms.ttl
            && layers.store == StoreKind::Etcd
            && (Duration::from_secs(1)..MIN_TTL).contains(&ttl.value.duration)
        {
            let written = ttl.with_value(ttl.value.text.clone());
            let caution = WarningKind::TtlRaised { least: Go(MIN_TTL) };
            resolver.findings.warning(TTL.name, &written, caution);
            ttl.value = Time::default(MIN_TTL);
        }
        if interval.is_some() {
            let port = terms.service_port.as_ref();
            resolver.warn_without_effect(SERVICE_PORT.name, port, MANAGE_VIP.name);
        }
        if let (Some(interval), Some(lock_delay)) = (interval, &terms.lock_delay)
            && lock_delay.value.duration <= interval
        {
            let written = lock_delay.with_value(lock_delay.value.text.clone());
            let caution = WarningKind::LockDelayBelowInterval {
                interval: Go(interval),
                least: Go(interval + LOCK_DELAY_BEYOND_INTERVAL),
            };
            resolver
                .findings
                .warning(LOCK_DELAY.name, &written, caution);
        }
        if !terms.preempts() {
            resolver.warn_without_effect(
                PREEMPT_DELAY.name,
                terms.preempt_delay.as_ref(),
                PREEMPT.name,
            );
        }
        terms
    }

    /// Returns the options of the Consul session, or `None` if a problem was reported.
    pub(super) fn session(&self) -> Option<Session> {
        let check_id = self.check_id.as_ref();
        let written = self.lock_delay.as_ref()?;
        let (lock_delay, is_chosen) = (written.value.duration, written.origin != Origin::Default);
        let is_managed = self.removal_time.is_none();
        Some(Session {
            ttl: self.ttl.as_ref()?.value.duration,
            lock_delay: match is_managed && lock_delay < LEAST_WITHOUT_VOTERS {
                true => LOCK_DELAY_MANAGED,
                false => lock_delay,
            },
            direct_lock_delay: match is_chosen || !is_managed {
                true => lock_delay,
                false => DIRECT_LOCK_DELAY,
            },
            chose_lock_delay: is_chosen,
            chose_ttl: self.ttl.as_ref()?.origin != Origin::Default,
            check_id: check_id.map(|check_id| check_id.value.clone()),
        })
    }

    /// Returns `None` if no liveness check is wanted, or if a problem was reported.
    pub(super) fn liveness_ttl(&self) -> Option<Duration> {
        let ttl = self.liveness_ttl.as_ref()?.value.duration;
        (!ttl.is_zero()).then_some(ttl)
    }

    /// Returns `None` if preemption is turned off, or if a problem was reported.
    pub(super) fn preempt_after(&self) -> Option<Duration> {
        let delay = self.preempt_delay.as_ref()?.value;
        self.preempts().then_some(delay)
    }

    /// Returns `None` if nobody should connect to the service, or if a problem was reported.
    pub(super) fn service_port(&self) -> Option<u16> {
        let port = self.service_port.as_ref()?.value;
        (port != 0).then_some(port)
    }

    /// Describes the options that only matter for an address that vip-elector manages.
    pub(super) fn describe_managed(&self, lines: &mut Lines) {
        lines.add_to_group(
            SERVICE_PORT.name,
            self.service_port.as_ref(),
            u16::to_string,
        );
    }

    /// Describes the options below the group's line. `mode` is the check mode of the process.
    pub(super) fn describe(
        &self,
        mode: Option<&Sourced<CheckMode>>,
        long_times: Option<LongTimes>,
        lines: &mut Lines,
    ) {
        lines.add_to_group(CHECK_ID.name, self.check_id.as_ref(), Clone::clone);
        if self.check_id.is_some() {
            lines.add_to_group(CHECK_MODE.name, mode, |mode| mode.name().to_owned());
        }
        if let Some(mut session) = self.session() {
            let mut liveness_ttl = self.liveness_ttl();
            if let Some(times) = long_times {
                times.lengthen(&mut session, &mut liveness_ttl);
            }
            for (name, written, time) in [
                (TTL.name, &self.ttl, session.ttl),
                (
                    LOCK_DELAY.name,
                    &self.lock_delay,
                    session.shown_lock_delay(),
                ),
                (
                    LIVENESS_TTL.name,
                    &self.liveness_ttl,
                    liveness_ttl.unwrap_or_default(),
                ),
            ] {
                let shown = written
                    .as_ref()
                    .map(|written| match written.value.duration < time {
                        true => Sourced::new(time, Origin::Scale),
                        false => Sourced::new(time, written.origin.clone()),
                    });
                lines.add_to_group(name, shown.as_ref(), |time| Go(*time).to_string());
            }
        }
        lines.add_to_group(PRIORITY.name, self.priority.as_ref(), i32::to_string);
        lines.add_to_group(PREEMPT.name, self.preempt.as_ref(), bool::to_string);
        if self.preempts() {
            lines.add_to_group(PREEMPT_DELAY.name, self.preempt_delay.as_ref(), |delay| {
                Go(*delay).to_string()
            });
        }
    }

    fn preempts(&self) -> bool {
        self.preempt.as_ref().is_some_and(|preempt| preempt.value)
    }
}
