//! Pure: checks values against each other: the times of each group against the limits of the store and
//! of the lease, and the groups against one another.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use url::Host;
use vip_core::election::lease::{self, MAX_LOCK_DELAY};
use vip_store::access::StoreKind;

use super::duration::Go;
use super::group::Draft;
use super::options::{CHECK_ID, CHECK_MODE, KERNEL_LEASE, LIVENESS_TTL, LOCK_DELAY, TTL};
use super::origin::{Origin, Sourced, Written};
use super::process::Process;
use super::report::{Fault, Findings, WarningKind};
use super::resolver::Time;
use super::scale::{LongTimes, MANY_GROUPS, MANY_IPV6_ADDRESSES};
use super::session::{LEAST_WITHOUT_VOTERS, MAX_TTL, MIN_TTL, SessionOptions};
use super::{KernelLease, Probe, ProbeTarget};

/// With a shorter TTL, a busy agent or host would be mistaken for a dead daemon.
const MIN_LIVENESS_TTL: Duration = Duration::from_secs(1);

/// The shortest lock-delay into which enough of the default heartbeats fit.
const MIN_LOCK_DELAY_MANAGED: Duration = Duration::from_millis(250);

/// The highest number of folders without a warning. Each folder needs two blocking queries, and an
/// agent accepts 200 of those.
const MANY_FOLDERS: usize = 8;

/// Checks all relations between values. Returns the longer times that so many groups need, if they do.
pub(super) fn check(
    process: &Process,
    groups: &[Draft],
    probe: Option<&Sourced<Probe>>,
    findings: &mut Findings,
) -> Option<LongTimes> {
    if let Some(lease) = process.kernel_lease.as_ref().filter(|_| process.manages())
        && lease.value == KernelLease::Off
    {
        let written = lease.with_value(lease.value.name().to_owned());
        findings.warning(KERNEL_LEASE.name, &written, WarningKind::NoKernelLease);
    }
    let mut earlier = Earlier::default();
    for group in groups {
        check_terms(process, &group.terms, findings);
        check_check(process, group, &mut earlier, findings);
        check_key(group, &mut earlier, findings);
        check_addresses(group, &mut earlier, findings);
    }
    if let Some(probe) = probe.filter(|_| process.manages()) {
        check_probe(probe, &earlier, findings);
    }
    if process.store == StoreKind::Etcd {
        check_lock_keys(groups, &earlier, findings);
    }
    check_folders(groups, findings);
    let ipv6 = earlier.addresses.keys().filter(|address| address.is_ipv6());
    let ipv6 = if process.manages() { ipv6.count() } else { 0 };
    check_counts(process.store, groups.len(), ipv6, findings)
}

/// Warns of so many groups or IPv6 addresses that a dead leader is replaced much later, and returns their times.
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
            most: MANY_GROUPS,
            store: store.name(),
            lock_delay,
        };
        findings.warning_at("trigger-key", &Origin::Default, caution);
    }
    if addresses > MANY_IPV6_ADDRESSES {
        let caution = WarningKind::ManyIpv6Addresses {
            addresses,
            most: MANY_IPV6_ADDRESSES,
            lock_delay,
        };
        findings.warning_at("ip", &Origin::Default, caution);
    }
    Some(times)
}

/// What the groups have that were checked before.
#[derive(Default)]
struct Earlier<'a> {
    /// The files of their keys and addresses.
    keys: BTreeMap<&'a str, &'a Origin>,
    addresses: BTreeMap<IpAddr, &'a Origin>,
    /// The first check ID, and the first one that is another.
    check_ids: [Option<&'a Sourced<String>>; 2],
}

fn check_terms(process: &Process, terms: &SessionOptions, findings: &mut Findings) {
    if let Some(ttl) = &terms.ttl
        && !(MIN_TTL..=MAX_TTL).contains(&ttl.value.duration)
    {
        let fault = match process.store {
            StoreKind::Consul => Fault::Ttl,
            StoreKind::Etcd => Fault::OutOfRange {
                range: "10s to 24h",
            },
        };
        findings.problem(TTL.name, &shown(ttl), fault);
    }
    if let Some(lock_delay) = &terms.lock_delay {
        check_lock_delay(lock_delay, process, findings);
    }
    check_liveness(process, terms, findings);
}

fn check_lock_delay(lock_delay: &Sourced<Time>, process: &Process, findings: &mut Findings) {
    let (value, manage_vip) = (lock_delay.value.duration, process.manages());
    let least = match process.kernel_lease.as_ref().map(|lease| lease.value) {
        Some(KernelLease::Off) => LEAST_WITHOUT_VOTERS,
        Some(KernelLease::Auto) | None => MIN_LOCK_DELAY_MANAGED,
    };
    if value > MAX_LOCK_DELAY {
        let fault = match process.store {
            StoreKind::Consul => Fault::LockDelay,
            StoreKind::Etcd => Fault::OutOfRange {
                range: "60s or less",
            },
        };
        findings.problem(LOCK_DELAY.name, &shown(lock_delay), fault);
    } else if manage_vip && value < least {
        findings.problem(
            LOCK_DELAY.name,
            &shown(lock_delay),
            Fault::LockDelayBelowLease,
        );
    }
}

fn check_liveness(process: &Process, terms: &SessionOptions, findings: &mut Findings) {
    let (Some(liveness), Some(session)) = (&terms.liveness_ttl, terms.session()) else {
        return;
    };
    let value = liveness.value.duration;
    let (ttl, lock_delay) = (session.ttl, session.lock_delay);
    let lease = process.kernel_lease.as_ref().map(|lease| lease.value);
    let by_kernel = process.manages() && lease == Some(KernelLease::Auto);
    let least = lease::LeaseTerms::managed(lock_delay, ttl).least_liveness_ttl();
    let half = Go(ttl / 2);
    if value.is_zero() {
        return;
    }
    if value < MIN_LIVENESS_TTL {
        findings.problem(LIVENESS_TTL.name, &shown(liveness), Fault::LivenessTtl);
    } else if by_kernel && value < least {
        let fault = Fault::LivenessBelowKernel { least: Go(least) };
        findings.problem(LIVENESS_TTL.name, &shown(liveness), fault);
    } else if value >= half.0 {
        let caution = WarningKind::LivenessTooLong { half };
        findings.warning(LIVENESS_TTL.name, &shown(liveness), caution);
    }
}

/// Checks the groups' check IDs against each other.
///
/// With `check-mode: watch`, a process can only watch one check. In the other mode, Consul follows
/// a check for each session. If these checks differ, the daemon does not notice the maintenance of
/// the services that own them.
fn check_check<'a>(
    process: &Process,
    group: &'a Draft,
    earlier: &mut Earlier<'a>,
    findings: &mut Findings,
) {
    let watched = process.watched();
    let Some(check_id) = &group.terms.check_id else {
        if let Some(mode) = watched {
            let written = mode.with_value(mode.value.name().to_owned());
            findings.problem(CHECK_MODE.name, &written, Fault::NothingToWatch);
        }
        return;
    };
    let mut known = earlier.check_ids.iter().flatten();
    let other = known.find(|other| other.value != check_id.value);
    if let Some(other) = other {
        let other = other.origin.clone();
        match watched {
            Some(_) => {
                findings.problem(CHECK_ID.name, check_id, Fault::ChecksToWatch { other });
            }
            None => findings.warning(
                CHECK_ID.name,
                check_id,
                WarningKind::SeveralChecks { other },
            ),
        }
    }
    match &mut earlier.check_ids {
        [first @ None, _] => *first = Some(check_id),
        [Some(first), another @ None] if first.value != check_id.value => *another = Some(check_id),
        [Some(_), _] => {}
    }
}

fn check_key<'a>(group: &'a Draft, earlier: &mut Earlier<'a>, findings: &mut Findings) {
    let Some(key) = &group.key else { return };
    let first = *earlier.keys.entry(&key.value).or_insert(&group.file);
    if !std::ptr::eq(first, &group.file) {
        let other = first.clone();
        findings.problem("trigger-key", key, Fault::SameKey { other });
    }
}

/// On etcd, a lock has two more keys below its trigger key. Neither can be the trigger key of another group.
fn check_lock_keys(groups: &[Draft], all: &Earlier<'_>, findings: &mut Findings) {
    for key in groups.iter().filter_map(|group| group.key.as_ref()) {
        if let Some((above, "lock" | "holder")) = key.value.rsplit_once('/')
            && let Some(other) = all.keys.get(above)
        {
            let other = (*other).clone();
            findings.problem("trigger-key", key, Fault::KeyOfALock { other });
        }
    }
}

fn check_addresses<'a>(group: &'a Draft, earlier: &mut Earlier<'a>, findings: &mut Findings) {
    for address in group.addresses.iter().flat_map(|draft| &draft.address) {
        match earlier.addresses.entry(address.value) {
            Entry::Vacant(free) => {
                free.insert(&group.file);
            }
            Entry::Occupied(first) => {
                let (other, written) = (
                    (*first.get()).clone(),
                    address.with_value(address.value.to_string()),
                );
                findings.problem("ip", &written, Fault::SameAddress { other });
            }
        }
    }
}

fn check_probe(probe: &Sourced<Probe>, groups: &Earlier<'_>, findings: &mut Findings) {
    for part in probe.value.what.parts() {
        // The warning is logged and published, so it quotes only the IP and port of a URL.
        let address = match part {
            ProbeTarget::Url(url) => match (url.host(), url.port_or_known_default()) {
                (Some(Host::Ipv4(host)), Some(port)) => (host, port).into(),
                (Some(Host::Ipv6(host)), Some(port)) => (host, port).into(),
                (Some(Host::Domain(_)) | None, _) | (_, None) => continue,
            },
            ProbeTarget::Port(address) => *address,
            ProbeTarget::Command(_)
            | ProbeTarget::Unit(_)
            | ProbeTarget::LocalPort(_)
            | ProbeTarget::Interface(_)
            | ProbeTarget::All(_) => continue,
        };
        if groups.addresses.contains_key(&address.ip()) {
            findings.warning(
                part.option(),
                &probe.with_value(address.to_string()),
                WarningKind::ProbesVirtualIp,
            );
        }
    }
}

fn check_folders(groups: &[Draft], findings: &mut Findings) {
    let keys = groups.iter().filter_map(|group| group.key.as_ref());
    let folders = keys.map(|key| key.value.rsplit_once('/').map_or("", |(folder, _)| folder));
    let folders = folders.collect::<BTreeSet<_>>().len();
    if folders > MANY_FOLDERS {
        let caution = WarningKind::ManyFolders { folders };
        findings.warning_at("trigger-key", &Origin::Default, caution);
    }
}

fn shown(time: &Sourced<Time>) -> Written {
    time.with_value(time.value.text.clone())
}
