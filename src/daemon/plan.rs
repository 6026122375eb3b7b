//! Pure: derives a group's lease parameters and election options from the configuration and the
//! number of groups.

use std::collections::BTreeSet;
use std::sync::Arc;

use tokio::sync::watch;
use vip_core::election::candidate::{AddressesId, Contact};
use vip_core::election::health::Health;
use vip_core::election::lease::LeaseParams;
use vip_core::election::machine::Options;
use vip_core::election::pacing::Pacing;
use vip_core::election::voters::MachineId;
use vip_store::connection::BindingSettings;

use crate::config::{
    CheckMode, Config, Group, KernelLease, LongTimes, Session, ShortLeaseObstacle, pacing,
};
use crate::runtime::checksum;

/// The properties of this host that are the same for all groups and never change while the process
/// runs.
#[derive(Clone, Copy)]
pub(super) struct Host<'a> {
    /// The configuration at startup. Read only those settings from it that a reload cannot change.
    pub(super) config: &'a Config,
    /// This machine's ID, which hosts need in order to extend each other's leases during a store
    /// outage (vouching). `None` if that feature is disabled or the machine has no ID.
    pub(super) machine: Option<MachineId>,
    /// Whether the kernel supports the nftables fence, which drops a VIP's packets when its lease
    /// ends.
    pub(super) has_fence: bool,
}

/// The timing parameters that depend on the number of groups in a process.
pub(super) struct Scale {
    pub(super) pacing: Arc<Pacing>,
    /// Longer default values for the TTL and lock-delay, if the number of groups requires them.
    long_times: Option<LongTimes>,
}

impl Scale {
    /// Computes the timing parameters for the groups of `config`. `last` are those that the process
    /// has used so far.
    ///
    /// A process that has had several groups keeps sharing its heartbeats, because a remaining
    /// group's secret may be the shared one.
    pub(super) fn of(config: &Config, last: Option<&Self>) -> Self {
        let had_several = last.is_some_and(|last| last.pacing.shares_heartbeats);
        Self {
            pacing: Arc::new(pacing(
                config.groups.len(),
                had_several || config.has_many_groups(),
            )),
            long_times: LongTimes::of(&config.groups).filter(|_| config.manage_vip),
        }
    }
}

/// The parameters with which a group runs. They are fixed until the group is restarted.
pub(super) struct GroupPlan {
    /// The group's settings as configured.
    pub(super) configured: Arc<Group>,
    /// The group's settings with the effective TTL and lock-delay, which may be longer than the
    /// defaults.
    pub(super) group: Arc<Group>,
    pub(super) pacing: Arc<Pacing>,
    pub(super) lease_params: LeaseParams,
    /// Whether the group's VIPs should be protected by the nftables fence, if the host has one.
    pub(super) wants_fence: bool,
    /// The setting, if any, that keeps this group from using a short leader lease. That rules out
    /// fast takeover, in which a standby takes the lock without waiting for the leader's session to
    /// end.
    pub(super) obstacle: Option<ShortLeaseObstacle>,
    /// The options of the election's state machine. This host's contact address and health are
    /// filled in when the group starts.
    pub(super) options: Options,
    /// The ID of the Consul check that is bound to the session, if any.
    bound_check: Option<String>,
}

impl GroupPlan {
    /// Computes the plan for a group that starts now, with the timing parameters in `scale`.
    pub(super) fn new(host: Host<'_>, scale: &Scale, configured: &Arc<Group>) -> Self {
        let group = match scale.long_times {
            Some(times) => times.apply(configured),
            None => Arc::clone(configured),
        };
        let pacing = Arc::clone(&scale.pacing);
        Self::decide(host, pacing, Arc::clone(configured), group)
    }

    /// Returns the variants of this group's settings that a previous daemon process may have used.
    /// They differ in the default TTL and lock-delay, which depend on how many groups that process
    /// ran.
    pub(super) fn possible_times(&self) -> Vec<Arc<Group>> {
        let longer = LongTimes::all().map(|times| times.apply(&self.configured));
        let usual = Arc::clone(&self.configured);
        [usual].into_iter().chain(longer).collect()
    }

    /// Recomputes the plan with a different TTL and lock-delay, such as those that the previous
    /// daemon process used. `group` supplies them, and must be one of the values returned by
    /// [`possible_times`](Self::possible_times).
    pub(super) fn with_times(self, host: Host<'_>, group: Arc<Group>) -> Self {
        Self::decide(host, self.pacing, self.configured, group)
    }

    /// Returns the group's settings for the store client. `contact` is the address at which other
    /// hosts reach this one.
    pub(super) fn binding_settings(
        &self,
        contact: watch::Receiver<Option<Contact>>,
    ) -> BindingSettings {
        let group = &self.group;
        BindingSettings {
            key: group.trigger_key.clone(),
            value: group.trigger_value.clone(),
            ttl: group.session.ttl,
            lock_delay: self.lease_params.lock_delay(),
            session_lock_delay: self.lease_params.session_lock_delay(),
            check_id: self.bound_check.clone(),
            priority: group.priority,
            contact,
            liveness_ttl: group.liveness_ttl,
            machine: self.options.machine,
            witness: self.options.witness,
            shares_heartbeats: self.pacing.shares_heartbeats,
        }
    }

    fn decide(
        host: Host<'_>,
        pacing: Arc<Pacing>,
        configured: Arc<Group>,
        group: Arc<Group>,
    ) -> Self {
        let config = host.config;
        let machine = host.machine.filter(|_| pacing.vouches);
        let obstacle = ShortLeaseObstacle::of(config, &group, pacing.allows_short_lease);
        let usual = match host.has_fence {
            true => lease_params(config, &group),
            false => unfenced_lease_params(config, &group),
        };
        // Decide whether to use the fence, our nftables rules that block a VIP when its lease ends.
        //
        // With hundreds of groups, the fence slows down a mass failover, because each VIP waits for
        // its own nftables update. So such a process goes without it, provided that the kernel's
        // expiry of the VIP is enough to prevent a split brain.
        let wants_fence = pacing.allows_short_lease || !usual.kernel_suffices();
        let lease_params = match (
            host.has_fence && wants_fence,
            machine.is_some() && obstacle.is_none(),
        ) {
            (false, _) => usual,
            (true, false) => usual.with_fence(),
            (true, true) => fast_takeover_lease_params(&group),
        };
        let is_bound = config.check_mode == CheckMode::Session;
        let bound_check = group.session.check_id.clone().filter(|_| is_bound);
        Self {
            options: options(config, &group, machine),
            bound_check,
            configured,
            group,
            pacing,
            lease_params,
            wants_fence,
            obstacle,
        }
    }
}

fn options(config: &Config, group: &Group, machine: Option<MachineId>) -> Options {
    Options {
        candidates: true,
        priority: group.priority,
        preempt_after: group.preempt_after,
        liveness_ttl: group.liveness_ttl,
        peer_interval: config.peers.map(|peers| peers.interval),
        machine,
        witness: group.is_witness,
        gives_up: config.address_options.gives_up,
        addresses: addresses_id(group),
        vips: group.vips.iter().map(|vip| vip.address).collect(),
        probes: true,
        probes_before_adding: config.manage_vip && config.address_options.probes_hosts,
        health: Health::Unknown,
        may_be_paused: true,
        ..Options::default()
    }
}

/// Returns the hash by which hosts compare the VIPs of a group, or `None` if this host manages none.
///
/// Hosts of different versions compare this hash, so the hashed text must not change.
fn addresses_id(group: &Group) -> Option<AddressesId> {
    let sorted: BTreeSet<_> = group.vips.iter().map(|vip| vip.address).collect();
    let list = Vec::from_iter(sorted.iter().map(ToString::to_string)).join(", ");
    (!sorted.is_empty()).then(|| AddressesId(checksum(&format!("{{{list}}}"))))
}

/// Returns a text fingerprint of the settings that a session is created with.
///
/// A restarted daemon resumes its old session only if the fingerprint is unchanged. If it differs,
/// the old session's VIP is removed, or expires, within the old lock-delay. The format must
/// therefore stay the same in every release, byte for byte, or an upgrade causes a failover.
pub(super) fn session_settings(config: &Config, group: &Group) -> String {
    let Session {
        ttl,
        lock_delay,
        direct_lock_delay: _,
        chose_lock_delay: _,
        chose_ttl: _,
        check_id,
    } = &group.session;
    let vips = group.vips.iter();
    let vips = vips.map(|vip| format!("({}, {:?})", vip.address, vip.interface));
    let vips = Vec::from_iter(vips).join(", ");
    // A group that a local file has turned off must not continue a session with which it led.
    let suffix = if group.is_witness && !config.address_options.is_witness {
        " direct-lists disabled"
    } else if config.manage_vip {
        " direct-lists"
    } else {
        ""
    };
    format!(
        "ttl={ttl:?} lock-delay={lock_delay:?} check-id={check_id:?} check-mode={} vips=[{vips}] \
         kernel-lease={} liveness-ttl={:?}{suffix}",
        config.check_mode.name(),
        config.kernel_lease.name(),
        group.liveness_ttl
    )
}

/// Returns a group's lease parameters as configured, regardless of whether this host has the
/// nftables fence.
pub(crate) fn lease_params(config: &Config, group: &Group) -> LeaseParams {
    let Session {
        lock_delay, ttl, ..
    } = group.session;
    match (config.manage_vip, config.kernel_lease) {
        (false, _) => LeaseParams::companion(lock_delay, ttl),
        (true, KernelLease::Auto) => LeaseParams::managed(lock_delay, ttl),
        (true, KernelLease::Off) => LeaseParams::managed(lock_delay, ttl).without_kernel_lease(),
    }
}

/// Returns a group's lease parameters for a host that cannot block an expired VIP with nftables.
///
/// If the daemon dies on such a host, the VIP keeps answering until the kernel expires it. So the
/// lock-delay is raised, to make the next leader wait longer than that. [`session_settings`]
/// ignores this increase, so that a restarted daemon can still resume the session.
pub(crate) fn unfenced_lease_params(config: &Config, group: &Group) -> LeaseParams {
    match config.relies_on_kernel_lease() {
        true => LeaseParams::managed(group.session.long_lock_delay(), group.session.ttl),
        false => lease_params(config, group),
    }
}

/// Returns the lease parameters of a group on a host that supports fast takeover, in which a
/// standby takes the lock without waiting for the leader's session to end.
pub(crate) fn fast_takeover_lease_params(group: &Group) -> LeaseParams {
    let session = &group.session;
    LeaseParams::managed(session.long_lock_delay(), session.ttl)
        .with_fence()
        .with_direct_lock_delay(session.direct_lock_delay)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli;
    use crate::config::{Sources, load};

    fn config_with(address: &str) -> Config {
        let file = format!(
            "{{dcs-type: consul, trigger-key: service/db/leader, {address}, interface: eth0}}"
        );
        let arguments = ["vip-elector", "--vip-manager-config=/a.yml", "--manage-vip"];
        let config = load(
            &cli::parse(arguments.map(Into::into)).unwrap().flags,
            &Sources {
                environment: &|_| None,
                read: &|_| Ok(file.clone().into()),
                list: &|_| Ok(Vec::new()),
                interface_exists: &|_| true,
                networks: &[],
                host_name: "web2",
            },
        );
        config.unwrap()
    }

    /// Returns the plan for the configured group on a host that has the nftables fence and runs
    /// `groups` groups.
    fn plan(config: &Config, groups: usize) -> GroupPlan {
        let host = Host {
            config,
            machine: Some(MachineId(1)),
            has_fence: true,
        };
        GroupPlan::new(
            host,
            &Scale::of(&repeated(config, groups), None),
            &config.groups[0],
        )
    }

    /// Returns `config` with `count` copies of its group.
    fn repeated(config: &Config, count: usize) -> Config {
        let mut config = config.clone();
        config.groups = vec![Arc::clone(&config.groups[0]); count];
        config
    }

    #[test]
    fn process_keeps_sharing_heartbeats_once_it_has_had_several_groups() {
        let one = config_with("ip: 192.0.2.10");
        let two = repeated(&one, 2);
        let first = Scale::of(&one, None);
        let second = Scale::of(&two, Some(&first));
        let third = Scale::of(&one, Some(&second));
        let shares = [first, second, third].map(|scale| scale.pacing.shares_heartbeats);
        assert_eq!(shares, [false, true, true]);
    }

    #[test]
    fn group_that_is_turned_off_locally_cannot_adopt_its_earlier_session() {
        let config = config_with("ip: 192.0.2.10");
        let witness = Group {
            is_witness: true,
            ..Group::clone(&config.groups[0])
        };
        assert_ne!(
            session_settings(&config, &witness),
            session_settings(&config, &config.groups[0])
        );
    }

    #[test]
    fn lock_delay_is_at_least_three_seconds_without_nftables_fence() {
        for (options, millis, is_raised) in [
            ("ttl: 10s", 3000, false),
            ("lock-delay: 250ms", 3000, true),
            ("lock-delay: 1s", 3000, true),
            ("lock-delay: 2.5s", 3000, true),
            ("lock-delay: 3s", 3000, false),
            ("lock-delay: 5s", 5000, false),
            ("lock-delay: 2s, kernel-lease: 'off'", 2000, false),
            ("lock-delay: 2s, witness: true", 2000, false),
        ] {
            let config = &config_with(&format!(
                "ip: 10.77.0.100, netmask: 24, vip-elector: {{{options}}}"
            ));
            let host = Host {
                config,
                machine: Some(MachineId(1)),
                has_fence: false,
            };
            let group = &config.groups[0];
            let plan = GroupPlan::new(host, &Scale::of(config, None), group);
            let settings = plan.binding_settings(watch::channel(None).1);
            let delays = [settings.lock_delay, settings.session_lock_delay];
            assert_eq!(
                delays.map(|delay| delay.as_millis()),
                [millis; 2],
                "{options}"
            );
            let raises = config.raises_lock_delay_without_fence(&group.session);
            assert_eq!(raises, is_raised, "{options}");
            assert_eq!(
                session_settings(config, &plan.group),
                session_settings(config, group)
            );
        }
    }

    #[test]
    fn short_configured_lock_delay_is_published_as_three_seconds() {
        for (options, has_fence, expected) in [
            ("lock-delay: 2s", true, (3000, 2000)),
            ("lock-delay: 1s", true, (3000, 1000)),
            ("lock-delay: 2s", false, (3000, 3000)),
            ("lock-delay: 2s, peer-interval: 1s", true, (2000, 2000)),
            ("lock-delay: 2400ms", true, (2400, 2400)),
        ] {
            let config = &config_with(&format!(
                "ip: 10.77.0.100, netmask: 24, vip-elector: {{{options}}}"
            ));
            let machine = Some(MachineId(1));
            let host = Host {
                config,
                machine,
                has_fence,
            };
            let plan = GroupPlan::new(host, &Scale::of(config, None), &config.groups[0]);
            let published = plan.binding_settings(watch::channel(None).1).lock_delay;
            assert_eq!(published, plan.lease_params.lock_delay());
            let direct = plan.lease_params.direct().lock_delay();
            assert_eq!(
                (published.as_millis(), direct.as_millis()),
                expected,
                "{options}"
            );
        }
    }

    #[test]
    fn fast_takeover_and_peer_lease_extension_are_disabled_above_their_group_limits() {
        let config = config_with("ip: 10.77.0.100, netmask: 24");
        let features = |groups| {
            let plan = plan(&config, groups);
            let allows_fast_takeover = plan.lease_params.may_be_direct();
            (allows_fast_takeover, plan.options.machine.is_some())
        };
        assert_eq!([100, 101].map(features), [(true, true), (false, true)]);
        assert_eq!([2000, 2001].map(features), [(false, true), (false, false)]);
    }

    #[test]
    fn default_session_settings_serialize_to_same_string_as_in_previous_release() {
        let config = config_with("ip: 10.77.0.100, netmask: 24");
        for sample in [
            include_str!("../../tests/released/3cdee8f6/live.session"),
            include_str!("../../tests/released/0.10.0/live.session"),
        ] {
            let sample: serde_json::Value = serde_json::from_str(sample).unwrap();
            assert_eq!(
                session_settings(&config, &config.groups[0]),
                sample["terms"]
            );
        }
    }

    /// The next process adopts a session only if this text is unchanged.
    #[test]
    fn custom_session_settings_serialize_to_same_string_as_in_version_0_9() {
        let config = config_with(
            "ip: 10.77.0.100, netmask: 24, vip-elector: {addresses: ['fd00::9/64'], \
             check-id: web, ttl: 15s, lock-delay: 2500ms, liveness-ttl: 4s}",
        );
        assert_eq!(
            session_settings(&config, &config.groups[0]),
            "ttl=15s lock-delay=2.5s check-id=Some(\"web\") check-mode=session \
             vips=[(10.77.0.100, \"eth0\"), (fd00::9, \"eth0\")] kernel-lease=auto \
             liveness-ttl=Some(4s) direct-lists"
        );
    }

    #[test]
    fn hash_of_configured_vips_is_unchanged_since_version_0_8() {
        let id = |settings| addresses_id(&config_with(settings).groups[0]).unwrap().0;
        assert_eq!(id("ip: 10.77.0.100, netmask: 24"), 0xa3d9_6a84_8dde_c8dd);
        assert_eq!(
            id("ip: 'fd00::9', netmask: 64, vip-elector: {addresses: [10.77.0.100/24]}"),
            0x6898_e660_f41d_7502
        );
    }

    #[test]
    fn long_heartbeat_interval_disables_fast_takeover() {
        let allows_fast_takeover = |interval| {
            let config = config_with(&format!(
                "ip: 10.77.0.9, netmask: 24, vip-elector: {{peer-interval: {interval}}}"
            ));
            plan(&config, 1).obstacle.is_none()
        };
        assert_eq!(["170ms", "171ms"].map(allows_fast_takeover), [true, false]);
    }

    #[test]
    fn default_lease_grows_with_number_of_groups_and_ipv6_vips() {
        let span = |settings: &str, number: usize| {
            let config = config_with(settings);
            lease_params(&config, &plan(&config, number).group)
                .span()
                .as_secs()
        };
        let (ipv4, ipv6) = ("ip: 10.77.0.100, netmask: 24", "ip: 'fd00::9', netmask: 64");
        for (address, limits) in [(ipv4, [250, 2000, 7500]), (ipv6, [125, 500, 2000])] {
            assert_eq!(limits.map(|max| span(address, max)), [3, 5, 10]);
            assert_eq!(limits.map(|max| span(address, max + 1)), [5, 10, 20]);
        }
        let chosen = |time: &str| span(&format!("{ipv4}, vip-elector: {{{time}}}"), 10_000);
        assert_eq!(["lock-delay: 3s", "ttl: 10s"].map(chosen), [3, 10]);
    }
}
