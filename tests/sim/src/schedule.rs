//! Pure: the hosts, settings and faults that a seed determines before a simulation begins.

mod added;
mod aimed;
pub(crate) mod busy;
mod direct;
mod edits;
mod etcd;
mod filters;
mod hooks;
mod mix;
mod moves;
mod neighbours;
mod outages;
mod pauses;
mod plan;
mod ports;
mod reboots;
mod scenarios;
mod several;
mod shipped;
mod slow;

use std::fmt;
use std::net::IpAddr;
use std::time::Duration;

use fastrand::Rng;
use vip_core::election::hook::ConfiguredHooks;
use vip_core::election::lease::{
    DIRECT_LOCK_DELAY, KERNEL_LATENESS, LONGEST_DIRECT_LOCK_DELAY, LeaseParams, MIN_HEARTBEATS,
    MISSED_HEARTBEATS,
};
use vip_core::election::status::Feature;
use vip_core::election::voters;
use vip_store::access::StoreKind;

pub use self::busy::has_busy_kernel;
pub use self::edits::has_edits;
pub use self::filters::has_filter;
pub use self::neighbours::has_neighbours;
pub use self::outages::has_outage;
pub use self::reboots::{has_reboot, has_stray_warnings};
pub use self::scenarios::has_scenario;
pub use self::slow::has_slow_store;
use crate::fault::{Fault, Record, Target, Ways};
use crate::group::{self, Identity};
use crate::request::{KEYS, MOVED_KEY};
use crate::world::OperatorFeature;

/// The session TTL: the default of the daemon, and the shortest that Consul accepts by default.
pub const TTL: Duration = Duration::from_secs(10);

/// How long a host that is not on the voter list waits before it takes the lock. It is shortened so
/// that schedules reach it; those with the default settings use the daemon's ten minutes.
pub const UNLISTED_WAIT: Duration = Duration::from_secs(25);

/// The earliest time of a random fault, which gives the first leader time to come up.
const CALM: Duration = Duration::from_secs(6);

/// The plan of one simulation.
#[derive(Clone, Debug, PartialEq)]
pub struct Schedule {
    /// The seed for the remaining randomness, such as delays, losses and late timers.
    pub seed: u64,
    /// The store.
    pub store: StoreKind,
    /// The hosts.
    pub hosts: Vec<HostPlan>,
    /// The faults, in the order in which they begin.
    pub faults: Vec<Timed>,
    /// Whether the hosts have the production defaults and constants, and the network has no random
    /// losses. Only then are the manual's time limits checked.
    pub is_shipped: bool,
    /// The session class of each group; groups of one class can share a session. Only sessions of
    /// class 0 are bound to the service's health check.
    pub session_classes: Vec<u64>,
    /// The group that all faults target, if they are limited to one of several groups.
    pub only_group: Option<usize>,
    /// Whether the key's first leader probes the VIP before leading. Most schedules need a leader
    /// sooner than that allows.
    pub has_probes: bool,
    /// Optional features of the site.
    pub surroundings: Surroundings,
}

/// Optional features of a simulated site.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Surroundings {
    /// Whether standbys probe their leader's VIP.
    pub probes_leader: bool,
    /// Whether datagrams use the store's network, and so are unaffected by a dead port on the VIP's
    /// network.
    pub has_heartbeat_network: bool,
    /// The direction in which a failed switch port drops frames; `None` means both.
    pub one_way_ports: Option<Ways>,
    /// Whether the group has two VIPs.
    pub has_second_address: bool,
    /// Whether a process's UDP socket replies to heartbeats on behalf of idle groups.
    pub delegates_vouching: bool,
    /// Whether a daemon receives datagrams at another address after it was frozen, as in a migrated
    /// VM.
    pub rebinds_after_freeze: bool,
    /// For how long a daemon has no UDP address after a freeze, as in a migrated VM that waits for
    /// DHCP. It gets a new one when all faults have ended, at the latest.
    pub lacks_address_after_freeze: Option<Duration>,
    /// Whether the config files that the operator edits lack `machine-file`.
    pub has_plain_files: bool,
    /// The `reclaim-after` of all hosts.
    pub reclaim_after: Option<Duration>,
    /// The interval of the `prefer` check, if it runs seldom and all of its failures are shared by
    /// all hosts.
    pub slow_check: Option<Duration>,
    /// Whether Consul's agents list no checks while there is no raft leader, and for some seconds
    /// afterwards. From Consul 1.15.4 on, that happens if several checks change during an outage.
    pub has_busy_agents: bool,
    /// Whether an operator pauses groups.
    pub has_pauses: bool,
    /// Whether all faults happen during one pause that all hosts know of. The network then loses
    /// nothing by itself, and the VIP must not move unless an operator asks for that.
    pub is_maintenance: bool,
    /// The hooks that all hosts have.
    pub hooks: ConfiguredHooks,
}

/// The configuration of one host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HostPlan {
    /// Its trigger value and its machine id.
    pub identity: Identity,
    /// Whether the daemon queries its Consul agent about the service's health check, as with
    /// `--check-id`.
    pub has_check_id: bool,
    /// The lock-delay of the daemon and its sessions. It differs between hosts while a new
    /// configuration is rolled out.
    pub lock_delay: Duration,
    /// What the host's clock reads when the simulation begins.
    pub clock_reads: Duration,
    /// Whether the VIP is added with a limited lifetime. `false` is `--kernel-lease off`.
    pub kernel_lease: bool,
    /// Whether the host has the nftables fence, which mutes the VIP exactly when a lease ends.
    pub has_fence: bool,
    /// The option `address-lifetime` in seconds; 0 if it is not set.
    pub address_lifetime: u64,
    /// The lock-delay for the fast takeover; `None` if this host, as leader, does not permit one.
    pub direct: Option<Duration>,
    /// How fast the host's clock runs, in parts per million (slow if negative).
    pub drift_ppm: i64,
    /// When the host's daemon starts.
    pub starts: Duration,
    /// Whether the daemon registers a candidate entry in the store.
    pub candidates: bool,
    /// The host's priority among candidates; higher is better.
    pub priority: i32,
    /// How long a better candidate must have been ready before this host hands the lock over to it;
    /// `None` if it never does.
    pub preempt_after: Option<Duration>,
    /// The TTL of the daemon's liveness check, if it has one.
    pub liveness_ttl: Option<Duration>,
    /// The interval between the daemon's heartbeats, if it sends any.
    pub peer_interval: Option<Duration>,
    /// Whether the host is configured to act as a voter, which extends the leader's lease.
    pub vouch: bool,
    /// Whether the host is a witness, which acts as a voter but never leads.
    pub witness: bool,
    /// Whether the host runs an elector that does not know about voters, such as the Go
    /// vip-elector.
    pub ignores_voters: bool,
    /// Whether the daemon starts without knowing the host's health.
    pub unknown: bool,
    /// The feature that Consul's ACL denies to this host, if any.
    pub denied: Option<Feature>,
    /// Whether the host has been migrated to the second store.
    pub is_moved: bool,
    /// The port of the daemon's UDP socket; 0 while it has no address.
    pub udp_port: u16,
    /// The last octet of the VIP in the host's config file, in schedules that edit that file. Hosts
    /// with `None` use the default VIP, and publish no VIP in their entries.
    pub shared_address: Option<u8>,
}

/// A fault and its time.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Timed {
    /// When it begins.
    pub at: Duration,
    /// When it ends.
    pub until: Duration,
    /// The fault itself.
    pub fault: Fault,
}

impl Schedule {
    /// Draws the schedule of a seed, on Consul. The same seed always gives the same schedule.
    pub fn draw(seed: u64) -> Self {
        Self::draw_on(StoreKind::Consul, seed)
    }

    fn draw_with_prompt_kernels(seed: u64) -> Self {
        // These three kinds of schedule depend on particular timing settings, which they choose
        // themselves.
        if direct::has(seed) {
            return direct::draw(seed);
        }
        if aimed::has(seed) {
            return aimed::draw(seed);
        }
        if has_slow_store(seed) {
            return slow::draw(seed);
        }
        let mut schedule = match seed {
            _ if shipped::has(seed) => shipped::draw(seed),
            _ if ports::has(seed) => ports::draw(seed),
            _ if has_neighbours(seed) => neighbours::draw(seed),
            _ if has_scenario(seed) => scenarios::draw(seed),
            _ if has_edits(seed) => edits::draw(seed),
            _ if has_outage(seed) => outages::draw(seed),
            _ if has_reboot(seed) => reboots::draw(seed),
            _ if has_filter(seed) => filters::draw(seed),
            _ if moves::has(seed) => moves::draw(seed),
            _ => return Self::draw_mix(seed),
        };
        // Half of the schedules with the default settings use the timing that `init` writes
        // instead.
        if seed / 64 % 2 == 1 {
            schedule.hosts.iter_mut().for_each(plan::set_up_by_init);
        }
        schedule
    }

    /// Draws hosts with random settings, and random faults. A fifth of these schedules have the
    /// timing that `init` writes.
    fn draw_mix(seed: u64) -> Self {
        let set_up = |hosts: &mut [HostPlan]| {
            if seed / 64 % 5 == 1 {
                hosts.iter_mut().for_each(plan::set_up_by_init);
            }
        };
        let mut draw = Rng::with_seed(seed);
        let count = [2, 3, 3, 3, 3, 3, 3, 4][draw.usize(..8)];
        let mut hosts = plan::hosts(&mut draw, count);
        // Apply the settings of `init` before drawing faults, whose timing depends on the
        // lock-delay.
        set_up(&mut hosts);
        if let [_, _, .., last] = hosts.as_mut_slice()
            && draw.u8(..8) == 0
        {
            last.witness = last.vouches();
        }
        let mut faults = mix::faults(&mut draw, &hosts);
        // Use a separate generator, so that drawing the fences does not change the seed's other
        // choices.
        let mut draw = Rng::with_seed(!seed);
        let all = draw.bool();
        for host in hosts.iter_mut().filter(|host| !host.ignores_voters) {
            host.has_fence = host.kernel_lease && (all || draw.u8(..4) == 0);
            host.direct = direct_lock_delay(seed, host, &mut draw);
        }
        if added::has(seed) {
            added::to(seed, &mut hosts, &mut faults);
        }
        // Apply the settings of `init` again, because drawing the fences overwrote some of them.
        set_up(&mut hosts);
        Self::new(seed, hosts, faults)
    }

    /// Draws the schedule of a seed whose processes have several groups.
    pub fn draw_several(store: StoreKind, seed: u64) -> Self {
        several::draw(seed).complete(store)
    }

    /// Draws a schedule that uses `feature`, with one group in each process or with `several`.
    pub fn draw_with(feature: OperatorFeature, several: bool, store: StoreKind, seed: u64) -> Self {
        let base = match several {
            true => Self {
                only_group: None,
                ..Self::draw_several(store, seed)
            },
            false => Self::draw_mix(seed).complete(store),
        };
        match feature {
            OperatorFeature::Pause if !several && seed % 3 == 2 => pauses::maintenance(store, seed),
            OperatorFeature::Pause => pauses::add(base),
            OperatorFeature::Hooks if seed % 5 == 4 => hooks::add(pauses::add(base)),
            OperatorFeature::Hooks => hooks::add(base),
        }
    }

    /// Adds the features and faults that any kind of schedule may have, and those specific to
    /// `store`.
    fn complete(mut self, store: StoreKind) -> Self {
        // Most other schedules omit these probes, so that a seed that once found a bug still
        // reproduces it.
        self.surroundings.probes_leader |=
            self.seed % 11 == 2 || ports::has(self.seed) || has_scenario(self.seed);
        self.surroundings.delegates_vouching = self.seed % 3 == 1;
        self.surroundings.rebinds_after_freeze = self.seed % 7 == 3 && !self.has_calm_network();
        let cuts_port = |timed: &Timed| matches!(timed.fault, Fault::CutPort { .. });
        // A one-way port may still pass the leader's heartbeats, so only a standby that probes the
        // VIP can detect it.
        if self.surroundings.probes_leader && self.faults.iter().any(cuts_port) {
            self.surroundings.one_way_ports =
                [None, Some(Ways::Out), Some(Ways::In)][(self.seed / 128 % 3) as usize];
        }
        reboots::add_stray_warnings(match store {
            StoreKind::Consul => busy::add(self),
            StoreKind::Etcd => etcd::convert(busy::add(self)),
        })
    }

    /// Returns a schedule of one group on Consul.
    pub fn new(seed: u64, hosts: Vec<HostPlan>, mut faults: Vec<Timed>) -> Self {
        faults.sort_by_key(|timed| timed.at);
        Self {
            seed,
            store: StoreKind::Consul,
            hosts,
            faults,
            is_shipped: false,
            session_classes: vec![0],
            only_group: None,
            has_probes: false,
            surroundings: Surroundings::default(),
        }
    }

    /// Returns how many groups each process has.
    pub const fn groups(&self) -> usize {
        self.session_classes.len()
    }

    /// Returns the group that a fault targets. It is derived from the fault's random start time, so
    /// it stays the same when other faults are removed.
    pub fn group_of(&self, timed: &Timed) -> usize {
        self.only_group
            .unwrap_or(timed.at.subsec_millis() as usize % self.groups())
    }

    /// Draws the schedule of a seed on either store.
    pub fn draw_on(store: StoreKind, seed: u64) -> Self {
        Self::draw_with_prompt_kernels(seed).complete(store)
    }

    /// Returns the same schedule without some of its faults.
    #[must_use]
    pub fn without(&self, faults: &[usize]) -> Self {
        let kept = self.faults.iter().enumerate();
        let kept = kept.filter(|(number, _)| !faults.contains(number));
        Self {
            faults: kept.map(|(_, timed)| *timed).collect(),
            ..self.clone()
        }
    }

    /// Returns whether the schedule has only one fault, whose exact outcome is checked.
    pub const fn is_alone(&self) -> bool {
        self.faults.len() == 1 && !self.is_shipped && self.groups() == 1
    }

    /// Returns whether the network loses and delays nothing by itself.
    pub const fn has_calm_network(&self) -> bool {
        self.is_alone()
            || self.is_shipped
            || self.only_group.is_some()
            || self.surroundings.is_maintenance
    }

    /// Returns whether the network drops all pings for the VIP's holder. Half of all schedules do,
    /// so that the lock protocol is also tested without this second safeguard.
    pub const fn drops_questions(&self) -> bool {
        self.seed / 32 % 2 == 1
    }

    /// Returns whether the hosts can detect that the leader's switch port is dead. They need each
    /// other's addresses for that, and the permission to destroy a session.
    pub fn notices_cut_ports(&self) -> bool {
        self.hosts.iter().all(|host| {
            host.peer_interval.is_some()
                && !host.ignores_voters
                && !matches!(host.denied, Some(Feature::Candidates | Feature::PeerWatch))
        })
    }

    /// Returns how long a host that is not on the voter list waits before it takes the lock.
    pub const fn unlisted_wait(&self) -> Duration {
        match self.is_shipped {
            true => voters::UNLISTED_WAIT,
            false => UNLISTED_WAIT,
        }
    }

    /// Returns how many leaders may be deposed for missed heartbeats, which is known only for some
    /// single-fault schedules. It is 1 if the fault cuts the link between two hosts, or cuts the
    /// leader off from the VIP's network. It is 0 if another host can still confirm that the leader
    /// is alive.
    pub fn deposes(&self) -> Option<u32> {
        let [alone] = self.faults.as_slice() else {
            return None;
        };
        let one = matches!(
            alone.fault,
            Fault::CutPair { .. }
                | Fault::CutPort {
                    whom: Target::Leader
                }
        );
        let none = matches!(
            alone.fault,
            Fault::FlapCheck { .. }
                | Fault::Unfit { .. }
                | Fault::DeleteEntry { .. }
                | Fault::Drain { .. }
                | Fault::CutPeers { .. }
                | Fault::CutPort {
                    whom: Target::Standby
                }
                | Fault::RemoveFence { .. }
        );
        (self.is_alone() && (one || none)).then_some(u32::from(one))
    }

    /// Returns how long a host's daemon may be silent before its liveness check ends its session,
    /// or `None` if it has no such check.
    pub fn silence_of(&self, host: usize) -> Option<Duration> {
        let plan = self.hosts.get(host)?;
        if plan.denied == Some(Feature::Liveness) {
            return None;
        }
        // This is an upper bound: unless a rule is disabled, the shortest TTL that the lease allows
        // is below the default.
        plan.liveness_ttl.map(|ttl| ttl.max(plan::LIVENESS_TTL))
    }

    /// Returns how long a host's daemon may be silent before other hosts end its session, or `None`
    /// if they cannot detect its failure.
    ///
    /// This is the heartbeat timeout, or the time that the host's kernel needs to expire the VIP,
    /// plus one round trip to ask another host. The host's kernel still replies to its neighbours
    /// when the daemon is dead, so it takes two other hosts to establish the failure.
    pub fn watched_silence(&self, host: usize) -> Option<Duration> {
        let plan = self.hosts.get(host)?;
        if matches!(plan.denied, Some(Feature::Candidates | Feature::PeerWatch))
            || self.hosts.len() < 3
        {
            return None;
        }
        // An elector that ignores voters does not talk to witnesses.
        let has = |is: fn(&HostPlan) -> bool| self.hosts.iter().any(is);
        if has(|host| host.witness) && has(|host| host.ignores_voters) {
            return None;
        }
        let interval = plan.peer_interval?;
        // Below `STRICT_LOCK_DELAY`, the VIP is added with a lifetime of one second.
        let kernel = Duration::from_secs(1) + KERNEL_LATENESS + interval;
        let few = interval * MISSED_HEARTBEATS;
        let heartbeat_timeout = few.max(kernel.saturating_sub(plan.lock_delay));
        Some(heartbeat_timeout + 2 * interval)
    }

    /// Returns how long a session may outlive its daemon. This is twice the TTL, because a TTL may
    /// expire that late. It is less if every host has a liveness check, and no fault loses a
    /// session record.
    pub fn silence(&self) -> Duration {
        let loses_records = |fault: &Fault| {
            // A restored snapshot revives unused sessions. After a loss of all data, hosts wait for
            // a leader whose lock-delay they never learnt.
            matches!(
                fault,
                Fault::Crash { .. }
                    | Fault::Reboot { .. }
                    | Fault::Replace { .. }
                    | Fault::NoMemory { .. }
                    | Fault::Restore
                    | Fault::RestoreAsNewCluster
                    | Fault::Restart { .. }
                    | Fault::Move { .. }
                    | Fault::LoseData
            ) || matches!(fault, Fault::Kill { record, .. } if *record != Record::Kept)
        };
        let silences = (0..self.hosts.len()).map(|host| self.silence_of(host));
        let longest = silences.reduce(|a, b| Some(a?.max(b?))).flatten();
        let remembered = !self.faults.iter().any(|timed| loses_records(&timed.fault));
        longest.filter(|_| remembered).unwrap_or(2 * TTL)
    }

    /// Returns the longest lock-delay that any daemon has during the schedule.
    pub fn longest_lock_delay(&self) -> Duration {
        let planned = self.hosts.iter().map(|plan| plan.lock_delay);
        let changed = self.faults.iter().filter_map(|timed| {
            if let Fault::Reconfigure { lock_delay, .. } = timed.fault {
                Some(lock_delay)
            } else {
                None
            }
        });
        planned.chain(changed).max().unwrap_or_default()
    }

    /// Returns when the last fault is over.
    pub fn healed(&self) -> Duration {
        let last = self.faults.iter().map(|timed| timed.until).max();
        last.unwrap_or_default().max(CALM) + Duration::from_millis(500)
    }
}

impl HostPlan {
    /// Returns the trigger key of a group, in the store that the host uses.
    pub const fn key(&self, group: usize) -> &'static str {
        if self.is_moved {
            MOVED_KEY
        } else {
            KEYS[group]
        }
    }

    /// Returns the host's lease parameters.
    pub fn lease_params(&self) -> LeaseParams {
        let mut lease_params = LeaseParams::managed(self.lock_delay, TTL);
        if !self.kernel_lease {
            lease_params = lease_params.without_kernel_lease();
        }
        if self.has_fence {
            lease_params = lease_params.with_fence();
        }
        if let Some(lock_delay) = self.direct {
            lease_params = lease_params.with_direct_lock_delay(lock_delay);
        }
        lease_params
    }

    /// Returns the VIPs that the host lists in its candidate entry.
    pub fn named_addresses(&self) -> Vec<IpAddr> {
        Vec::from_iter(self.shared_address.map(group::virtual_ip))
    }

    /// Returns whether the host acts as a voter, which extends the leader's lease.
    pub const fn vouches(&self) -> bool {
        self.vouch && !self.ignores_voters && self.peer_interval.is_some()
    }

    /// Describes the settings that make the host's takeovers faster, and what the ACL refuses to
    /// it.
    fn extras(&self) -> String {
        let mut words = String::new();
        if self.candidates {
            words += &format!(", candidate of priority {}", self.priority);
        }
        for (what, time) in [
            ("gives way after", self.preempt_after),
            ("liveness", self.liveness_ttl),
            ("heartbeats every", self.peer_interval),
        ] {
            words += &time.map_or(String::new(), |time| format!(", {what} {time:?}"));
        }
        if self.vouches() {
            words += ", vouches";
        }
        if self.address_lifetime > 0 {
            words += &format!(", address-lifetime {}s", self.address_lifetime);
        }
        if let Some(last) = self.shared_address {
            words += &format!(", shared file with .{last}");
        }
        if self.has_check_id {
            words += ", check id";
        }
        if self.witness {
            words += ", witness";
        }
        if self.ignores_voters {
            words += ", ignores voters";
        }
        if let Some(feature) = self.denied {
            words += &format!(", denied {feature:?}");
        }
        words
    }
}

impl fmt::Display for Schedule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (host, plan) in self.hosts.iter().enumerate() {
            if plan.identity != Identity::of(host) {
                writeln!(f, "host{host} is a clone of {}", plan.identity.value())?;
            }
            writeln!(
                f,
                "host{host}: lock-delay {:?}{}{}{}, clock {:+.2} %, starts at {:?}",
                plan.lock_delay,
                if plan.kernel_lease {
                    ""
                } else {
                    ", no kernel lease"
                },
                match (plan.has_fence, plan.direct) {
                    (_, Some(_)) =>
                        format!(", direct {:?}", plan.lease_params().direct().lock_delay()),
                    (true, None) => ", fence".to_owned(),
                    (false, None) => String::new(),
                },
                plan.extras(),
                // The drift is between -5000 and 5000 ppm, so it fits into an `i32`.
                f64::from(i32::try_from(plan.drift_ppm).unwrap_or_default()) / 10_000.0,
                plan.starts
            )?;
        }
        if self.has_probes {
            writeln!(f, "a first leader probes for the address")?;
        }
        if self.surroundings != Surroundings::default() {
            writeln!(f, "{:?}", self.surroundings)?;
        }
        if self.drops_questions() {
            writeln!(f, "the network drops questions for the holder")?;
        }
        if self.groups() > 1 {
            writeln!(
                f,
                "session classes of the groups: {:?}",
                self.session_classes
            )?;
        }
        for timed @ Timed { at, until, fault } in &self.faults {
            let (at, until) = (at.as_secs_f64(), until.as_secs_f64());
            write!(f, "{at:>8.3} to {until:>8.3} s: {fault}")?;
            match self.groups() {
                1 => writeln!(f)?,
                _ => writeln!(f, ", g{}", self.group_of(timed))?,
            }
        }
        Ok(())
    }
}

/// Draws the lock-delay for a host's fast takeover, or `None` to disable that. It is the default,
/// the shortest that the heartbeats allow, or the longest.
fn direct_lock_delay(seed: u64, host: &HostPlan, draw: &mut Rng) -> Option<Duration> {
    let is_direct = host.has_fence && host.vouches() && draw.u8(..4) > 0;
    let lock_delay = match seed / 8 % 3 {
        0 => DIRECT_LOCK_DELAY,
        1 => host.peer_interval? * MIN_HEARTBEATS,
        _ => LONGEST_DIRECT_LOCK_DELAY,
    };
    is_direct.then_some(lock_delay)
}

fn lock_delay(draw: &mut Rng) -> Duration {
    let millis = [
        1_000, 1_000, 1_500, 2_000, 2_400, 2_500, 3_000, 3_000, 5_000, 5_000, 10_000, 10_000,
    ];
    Duration::from_millis(millis[draw.usize(..millis.len())])
}

/// Draws a duration between `from` and `to` milliseconds.
fn millis(draw: &mut Rng, from: u64, to: u64) -> Duration {
    Duration::from_millis(draw.u64(from..=to))
}

/// Draws a duration between `from` and `to` milliseconds. Every order of magnitude is equally
/// likely.
fn spread(draw: &mut Rng, from: f64, to: f64) -> Duration {
    Duration::from_secs_f64(from * (to / from).powf(draw.f64()) / 1000.0)
}
