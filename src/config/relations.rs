//! Pure: cross-checks settings. Each group's durations are checked against the limits of the store
//! and of the leader's lease, and the groups are checked for conflicts with one another.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use vip_core::election::lease::{self, MAX_LOCK_DELAY};
use vip_store::access::StoreKind;

use super::duration::Go;
use super::file::File;
use super::group::Draft;
use super::layers::Reader;
use super::options::{CHECK_MODE, KERNEL_LEASE, LIVENESS_TTL, LOCK_DELAY, TTL};
use super::origin::Origin;
use super::process::Process;
use super::report::{Fault, Findings, WarningKind};
use super::scale::{LongTimes, MANY_GROUPS, MANY_IPV6_ADDRESSES};
use super::session::{MAX_TTL, MIN_LOCK_DELAY_WITHOUT_VOTERS, MIN_TTL};
use super::{CheckMode, KernelLease, Peers};

/// With a shorter TTL, a busy agent or host would be mistaken for a dead daemon.
const MIN_LIVENESS_TTL: Duration = Duration::from_secs(1);

/// The usual minimum of the lock-delay with `manage-vip`. A shorter one would span too few
/// heartbeats at the default interval.
const MIN_LOCK_DELAY_MANAGED: Duration = Duration::from_millis(250);

/// The minimum lock-delay with frequent heartbeats. The lease's safety margin takes 52 ms of it, and
/// the fence rounds the rest down to 80 ms. If a standby dies, the leader needs four heartbeats to
/// notice, and must then get a longer lease from the store within those 80 ms.
const MIN_LOCK_DELAY_WITH_FREQUENT_HEARTBEATS: Duration = Duration::from_millis(150);

/// How many heartbeats must fit into a lock-delay below [`MIN_LOCK_DELAY_MANAGED`].
const FREQUENT_HEARTBEATS: u32 = 10;

/// A warning is given if the groups' trigger keys have more than this many different parent
/// prefixes, such as `vips` in `vips/web`. Watching each prefix takes two connections to the Consul
/// agent. The agent accepts 200 from one address, which all programs on the host must share.
const MANY_KEY_PREFIXES: usize = 8;

/// Runs all cross-checks. Returns longer default timeouts if the number of groups or IPv6 VIPs
/// requires them.
pub(super) fn check(
    reader: &mut Reader<'_>,
    process: &Process,
    groups: &[Draft<'_>],
    peers: Option<Peers>,
) -> Option<LongTimes> {
    let (store, manage_vip, findings) = (reader.store, reader.manage_vip, &mut reader.findings);
    let lease = process.kernel_lease.as_ref().filter(|_| manage_vip);
    if let Some(lease) = lease.filter(|lease| lease.value == KernelLease::Off) {
        let written = lease.with_value(lease.value.name());
        findings.warning(KERNEL_LEASE.name, &written, WarningKind::NoKernelLease);
    }
    let min_lock_delay = match lease.map(|lease| lease.value) {
        _ if !manage_vip => Duration::ZERO,
        Some(KernelLease::Off) => MIN_LOCK_DELAY_WITHOUT_VOTERS,
        Some(KernelLease::Auto) | None => peers.map_or(MIN_LOCK_DELAY_MANAGED, |peers| {
            (peers.interval * FREQUENT_HEARTBEATS).clamp(
                MIN_LOCK_DELAY_WITH_FREQUENT_HEARTBEATS,
                MIN_LOCK_DELAY_MANAGED,
            )
        }),
    };
    let by_kernel = lease.is_some_and(|lease| lease.value == KernelLease::Auto);
    let mut earlier = Earlier::default();
    for group in groups {
        check_session(store, min_lock_delay, group, findings);
        check_liveness(by_kernel, group, findings);
        check_unique(group, &mut earlier, findings);
    }
    check_watched(process, groups, findings);
    if store == StoreKind::Etcd {
        check_lock_keys(groups, &earlier, findings);
    }
    check_key_prefixes(groups, findings);
    let ipv6 = earlier.addresses.keys().filter(|address| address.is_ipv6());
    let ipv6 = if manage_vip { ipv6.count() } else { 0 };
    check_counts(store, groups.len(), ipv6, findings).filter(|_| manage_vip)
}

/// Returns longer default timeouts if the process has too many `groups` or IPv6 VIPs (`addresses`)
/// for the normal ones, and `None` otherwise. Adds a warning if the counts are so high that
/// failover becomes much slower.
fn check_counts(
    store: StoreKind,
    groups: usize,
    addresses: usize,
    findings: &mut Findings,
) -> Option<LongTimes> {
    let times = LongTimes::of_counts(groups, addresses)?;
    let lock_delay = Go(times.lock_delay);
    if groups > MANY_GROUPS {
        let caution = WarningKind::ManyGroups {
            groups,
            max: MANY_GROUPS,
            store: match store {
                StoreKind::Consul => "Consul",
                StoreKind::Etcd => "etcd",
            },
            lock_delay,
        };
        findings.warning_at("trigger-key", &Origin::Default, caution);
    }
    if addresses > MANY_IPV6_ADDRESSES {
        let caution = WarningKind::ManyIpv6Addresses {
            addresses,
            max: MANY_IPV6_ADDRESSES,
            lock_delay,
        };
        findings.warning_at("ip", &Origin::Default, caution);
    }
    Some(times)
}

/// The trigger keys and VIPs of the groups checked so far, for detecting conflicts.
#[derive(Default)]
struct Earlier<'a> {
    /// The config file that first used each trigger key and, in `addresses`, each VIP.
    keys: BTreeMap<&'a str, &'a File>,
    addresses: BTreeMap<IpAddr, &'a File>,
}

/// Checks the TTL and the lock-delay. `least` is the shortest lock-delay that the lease allows.
fn check_session(store: StoreKind, least: Duration, group: &Draft<'_>, findings: &mut Findings) {
    let out_of_range = |of_consul, range| match store {
        StoreKind::Consul => of_consul,
        StoreKind::Etcd => Fault::OutOfRange { range },
    };
    if let Some(ttl) = &group.session_options.ttl
        && !(MIN_TTL..=MAX_TTL).contains(&ttl.value.duration)
    {
        findings.problem(TTL.name, ttl, out_of_range(Fault::Ttl, "10s to 24h"));
    }
    if let Some(lock_delay) = &group.session_options.lock_delay {
        if lock_delay.value.duration > MAX_LOCK_DELAY {
            let fault = out_of_range(Fault::LockDelay, "60s or less");
            findings.problem(LOCK_DELAY.name, lock_delay, fault);
        } else if lock_delay.value.duration < least {
            findings.problem(LOCK_DELAY.name, lock_delay, Fault::LockDelayBelowLease);
        }
    }
}

/// Validates `liveness-ttl` against the session's TTL and the lock-delay. `by_kernel` is whether
/// the kernel removes a dead daemon's VIP.
fn check_liveness(by_kernel: bool, draft: &Draft<'_>, findings: &mut Findings) {
    let (Some(liveness), Some(group)) = (&draft.session_options.liveness_ttl, &draft.group) else {
        return;
    };
    let Some(value) = group.liveness_ttl else {
        return;
    };
    let (ttl, lock_delay) = (group.session.ttl, group.session.lock_delay);
    let least = lease::LeaseParams::managed(lock_delay, ttl).min_liveness_ttl();
    if value < MIN_LIVENESS_TTL {
        findings.problem(LIVENESS_TTL.name, liveness, Fault::LivenessTtl);
    } else if by_kernel && value < least {
        let fault = Fault::LivenessBelowKernel { min: Go(least) };
        findings.problem(LIVENESS_TTL.name, liveness, fault);
    } else if value >= ttl / 2 {
        let caution = WarningKind::LivenessTooLong { half: Go(ttl / 2) };
        findings.warning(LIVENESS_TTL.name, liveness, caution);
    }
}

/// Checks that `check-mode: watch` has a check to watch in at least one group.
fn check_watched(process: &Process, groups: &[Draft<'_>], findings: &mut Findings) {
    let has_check = |group: &Draft<'_>| group.session_options.check_id.is_some();
    if let Some(mode) = &process.check_mode
        && mode.value == CheckMode::Watch
        && !groups.is_empty()
        && !groups.iter().any(has_check)
    {
        let written = mode.with_value(mode.value.name());
        findings.problem(CHECK_MODE.name, &written, Fault::NothingToWatch);
    }
}

/// Checks that no earlier group has the same trigger key or VIP.
fn check_unique<'a>(group: &'a Draft<'_>, earlier: &mut Earlier<'a>, findings: &mut Findings) {
    if let Some(key) = &group.key {
        if let Some(other) = earlier.keys.get(&*key.value).map(|file| file.origin()) {
            findings.problem("trigger-key", key, Fault::SameKey { other });
        }
        earlier.keys.entry(&key.value).or_insert(group.file);
    }
    for ip in group.addresses.iter().flat_map(|draft| &draft.address) {
        if let Some(other) = earlier.addresses.get(&ip.value).map(|file| file.origin()) {
            findings.problem("ip", ip, Fault::SameAddress { other });
        }
        earlier.addresses.entry(ip.value).or_insert(group.file);
    }
}

/// Rejects a trigger key that collides with another group's lock. On etcd, the lock for `KEY` also
/// uses `KEY/lock` and `KEY/holder`.
fn check_lock_keys(groups: &[Draft<'_>], all: &Earlier<'_>, findings: &mut Findings) {
    for key in groups.iter().filter_map(|group| group.key.as_ref()) {
        if let Some((above, "lock" | "holder")) = key.value.rsplit_once('/')
            && let Some(other) = all.keys.get(above)
        {
            let other = other.origin();
            findings.problem("trigger-key", key, Fault::KeyOfALock { other });
        }
    }
}

fn check_key_prefixes(groups: &[Draft<'_>], findings: &mut Findings) {
    let keys = groups.iter().filter_map(|group| group.key.as_ref());
    let prefixes = keys.map(|key| key.value.rsplit_once('/').map_or("", |(prefix, _)| prefix));
    let prefixes = prefixes.collect::<BTreeSet<_>>().len();
    if prefixes > MANY_KEY_PREFIXES {
        let caution = WarningKind::ManyKeyPrefixes { prefixes };
        findings.warning_at("trigger-key", &Origin::Default, caution);
    }
}
