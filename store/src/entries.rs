//! Pure: the names and formats of the keys below a trigger key, and of the host-wide drain key.
//!
//! ```text
//! <trigger key>/candidates/<trigger value>   a host that can lead, as JSON; held by its session
//! <trigger key>/drain/<trigger value>        the host must not lead; any content
//! <trigger key>/held/<IP address>            a leader has held this VIP, unless the key is empty
//! <trigger key>/history                      the recent changes of leader; see `history.rs`
//! <trigger key>/hosts/<trigger value>        the host belongs to the group; has the write time
//! <trigger key>/members/<trigger value>      a host that cannot lead now, as JSON; no session
//! <trigger key>/pause                        the group is paused; see `entries/pause.rs`
//! <trigger key>/removed/<IP address>         tombstone: no host may add this VIP; any content
//! <trigger key>/reports/<trigger value>      the host's input to the failover verdict, as JSON
//! <trigger key>/switchover                   the trigger value of the host that should lead;
//!                                            empty for the best candidate; or `store/quorum-ends`
//! <trigger key>/switchover-by                who wrote the last switchover request, as JSON
//! <trigger key>/witnesses/<trigger value>    a host that never leads; same format as a candidate
//! <trigger key>/voters                       the hosts that extend the leader's lease, as JSON
//! vip-elector/drain/<trigger value>          the host must not lead in any group
//! ```
//!
//! `switchover-by` applies only to a request that was written in the same transaction. It is
//! omitted if the operator may not write it. The history can also lack the name if another request
//! overwrites the key within about a second.

pub mod pause;

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::num::NonZero;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use serde::{Deserialize, Serialize};
use vip_base::calendar::rfc3339;
use vip_core::election::candidate::{
    AddressesId, Candidate, Contact, GroupRead, KnownHost, Member, NamedVips, Request, Secret,
    VipKeys,
};
use vip_core::election::lease::MAX_LOCK_DELAY;
use vip_core::election::machine::new_addresses::HELD;
use vip_core::election::machine::removed::REMOVED;
use vip_core::election::pause::PauseKeys;
use vip_core::election::session::SessionId;
use vip_core::election::voters::{Host, ListNumber, MachineId, UNLISTED_WAIT, Voters, VotersRead};

use crate::text::json;
use crate::text::{is_name, shorten};

/// The maximum number of candidates that are read for a group. Further candidates, in name order,
/// are ignored.
pub(crate) const MAX_CANDIDATES: usize = GroupRead::MAX_CANDIDATES;

/// The maximum number of host records (keys below `hosts/`) that are read for a group.
pub const MAX_KNOWN: usize = 2 * MAX_CANDIDATES;

/// The maximum size of a candidate entry that is read, in bytes. An entry without its VIPs takes
/// less than 400 bytes.
const MAX_ENTRY: usize = 1024;

/// How many bytes of an entry the VIPs may take. Every reader, including 0.9, ignores a candidate
/// whose entry is longer than [`MAX_ENTRY`].
///
/// That is always enough for 33 IPv4 or 14 IPv6 VIPs. In a larger group, a standby may be unable to
/// compare its VIPs with the leader's. It may then overlook that a VIP is new, and a standby with
/// the old VIPs is not certain to take over first.
const MAX_VIPS: usize = 600;

/// The maximum size of the `voters` key that is read, in bytes. It fits [`MAX_CANDIDATES`] hosts
/// with names of the maximum length.
const MAX_VOTERS: usize = 160 * 1024;

/// The longest report of a host that is read, in bytes.
pub const MAX_REPORT: usize = 4096;

/// The longest `unlisted_wait` that is accepted from a group's `voters` key; larger values are
/// capped.
///
/// That key lists the peers that can extend the leader's lease. If the leader is lost, a host that
/// is not listed must wait for `unlisted_wait` before it takes over.
const MAX_UNLISTED_WAIT: Duration = Duration::from_secs(24 * 60 * 60);

/// The maximum length of the `since` timestamp in a voter list, in bytes.
const MAX_TIME: usize = 32;

/// The longest trigger value, in bytes.
const MAX_VALUE: usize = 256;

/// Returns the prefix of all keys below the trigger key.
pub fn prefix(trigger_key: &str) -> String {
    format!("{trigger_key}/")
}

/// Returns the key of a host's candidate entry.
pub fn candidate_key(trigger_key: &str, value: &str) -> String {
    format!("{trigger_key}/{CANDIDATES}{value}")
}

/// Returns the key of a witness's entry.
pub(crate) fn witness_key(trigger_key: &str, value: &str) -> String {
    format!("{trigger_key}/{WITNESSES}{value}")
}

/// Returns the key of the entry that a host writes while it runs but cannot lead.
pub(crate) fn member_key(trigger_key: &str, value: &str) -> String {
    format!("{trigger_key}/{MEMBERS}{value}")
}

/// Returns the key that records that a host belongs to a group.
pub(crate) fn known_key(trigger_key: &str, value: &str) -> String {
    format!("{trigger_key}/{HOSTS}{value}")
}

/// Returns the content for a `hosts/` key: the current time. The content must vary, because Consul
/// does not treat a write of identical content as a change.
pub(crate) fn describe_known() -> Vec<u8> {
    rfc3339(SystemTime::now()).into_bytes()
}

/// Returns the key of a host's report, from which other hosts assess whether a failover would work.
pub(crate) fn report_key(trigger_key: &str, value: &str) -> String {
    format!("{trigger_key}/{REPORTS}{value}")
}

/// Returns the key that records whether a group has held this VIP.
pub fn held_key(trigger_key: &str, address: IpAddr) -> String {
    format!("{trigger_key}/{HELD}{address}")
}

/// Returns the key of a VIP's tombstone, which exists if the VIP has been removed from the group.
pub fn removed_key(trigger_key: &str, address: IpAddr) -> String {
    format!("{trigger_key}/{REMOVED}{address}")
}

/// Returns the key of the list of voters.
pub fn voters_key(trigger_key: &str) -> String {
    format!("{trigger_key}/{VOTERS}")
}

/// Returns the key of the switchover request.
pub fn request_key(trigger_key: &str) -> String {
    format!("{trigger_key}/{SWITCHOVER}")
}

/// Returns the key that records who requested a switchover. It is written in the same transaction
/// as the request, so both keys have the same modification index. If the indexes differ, the record
/// belongs to an older request.
pub(crate) fn requester_key(trigger_key: &str) -> String {
    format!("{trigger_key}/{SWITCHOVER}-by")
}

/// Returns the key whose existence pauses a group.
pub fn pause_key(trigger_key: &str) -> String {
    format!("{trigger_key}/{PAUSE}")
}

/// Returns the key whose existence drains a host.
pub fn drain_key(trigger_key: &str, value: &str) -> String {
    format!("{trigger_key}/{DRAIN}{value}")
}

/// The prefix of the keys that drain a host in all its groups. It is at the top of Consul's KV, and not
/// below a trigger key.
pub const HOST_DRAINS: &str = "vip-elector/drain/";

/// Returns the key whose existence drains a host in all its groups.
pub fn host_drain_key(value: &str) -> String {
    format!("{HOST_DRAINS}{value}")
}

/// A key below the trigger key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The content of the key.
    pub value: Vec<u8>,
    /// The session that holds the key.
    pub session: Option<SessionId>,
    /// The store index of the key's last modification.
    pub index: u64,
}

/// Returns the content of a candidate's entry. `since` is when the host became a candidate.
pub(crate) fn describe(candidate: &Candidate, vips: &[IpAddr], since: SystemTime) -> Vec<u8> {
    let contact = candidate.contact;
    json(&WireCandidate {
        session: candidate.session.as_str(),
        priority: candidate.priority,
        lock_delay_ms: milliseconds(candidate.lock_delay),
        version: env!("CARGO_PKG_VERSION"),
        since: rfc3339(since),
        peer: contact.map(|contact| contact.address),
        secret: contact.map(|contact| hex(&contact.secret)),
        machine: candidate.machine.map(|id| id.to_string()),
        addresses: candidate.addresses.map(|id| format!("{:016x}", id.0)),
        vips: named(vips),
        pause: true,
    })
}

/// Returns `vips` if their JSON fits into `MAX_VIPS` bytes, and otherwise an empty list. A
/// truncated list could make hosts appear to have different VIPs.
fn named(vips: &[IpAddr]) -> &[IpAddr] {
    let fits = json(&vips).len() <= MAX_VIPS;
    if fits { vips } else { &[] }
}

/// Returns the content of a `members/` entry, which a host writes while it cannot lead.
pub(crate) fn describe_member(contact: Contact, machine: Option<MachineId>) -> Vec<u8> {
    json(&WireMember {
        peer: contact.address,
        secret: hex(&contact.secret),
        machine: machine.map(|id| id.to_string()),
        pause: true,
    })
}

/// Serializes the `voters` key, in which the leader names the peers that can extend its lease.
/// `since` is when that leader began to lead.
pub(crate) fn describe_voters(
    voters: &Voters,
    vips: &[IpAddr],
    since: Option<SystemTime>,
) -> Vec<u8> {
    let hosts = voters.hosts.iter();
    json(&WireVoters {
        number: voters.number.0.get(),
        lock_delay_ms: milliseconds(voters.lock_delay),
        direct: voters.is_direct,
        since: since.map(rfc3339),
        vips: named(vips).to_vec(),
        unlisted_wait_ms: Some(milliseconds(voters.unlisted_wait)),
        peers: hosts
            .clone()
            .filter_map(|host| Some((host.value.clone(), host.address?)))
            .collect(),
        hosts: hosts
            .map(|host| (host.value.clone(), host.machine.to_string()))
            .collect(),
    })
}

/// Parses the keys below the trigger key. Also returns a message for each ignored key, with its
/// name and the reason.
pub fn read(
    trigger_key: &str,
    index: u64,
    entries: impl IntoIterator<Item = (String, Entry)>,
) -> (GroupRead, Vec<String>) {
    let mut group = GroupRead {
        index,
        candidates: Vec::new(),
        witnesses: Vec::new(),
        versions: Vec::new(),
        reports: Vec::new(),
        vip_keys: VipKeys::default(),
        pause: PauseKeys::default(),
        known: Vec::new(),
        members: Vec::new(),
        request: None,
        drained: Vec::new(),
        voters: None,
        vips: NamedVips::default(),
    };
    let (prefix, mut ignored) = (prefix(trigger_key), Vec::new());
    for (key, entry) in entries {
        let Some(name) = key.strip_prefix(&prefix) else {
            continue;
        };
        if let Err(why) = add(&mut group, name, entry) {
            ignored.push(format!("'{}': {why}", shorten(key.as_bytes())));
        }
    }
    (group, ignored)
}

/// Parses one key into `group`; `name` is relative to the trigger key. Returns an error if the key
/// is malformed, or if there are too many keys of its kind.
fn add(group: &mut GroupRead, name: &str, entry: Entry) -> Result<(), String> {
    let vip = |text: &str| text.parse::<IpAddr>().map_err(|why| why.to_string());
    if name == SWITCHOVER {
        group.request = Some(request(&entry)?);
    } else if name == PAUSE {
        group.pause.current = Some(pause::read(entry));
    } else if name == VOTERS {
        let (read, vips, problem) = voters(&entry);
        group.vips.of_list = named(&vips).into();
        group.voters = Some(read);
        return problem.map_or(Ok(()), Err);
    } else if let Some((value, session)) = name.strip_prefix(CANDIDATES).zip(entry.session.clone())
    {
        // This branch and the next require a session. A key below `candidates/` or `witnesses/`
        // that no session holds is ignored.
        check_capacity(&group.candidates, MAX_CANDIDATES)?;
        let read = candidate(value, session.clone(), &entry)?;
        group.versions.extend(read.version);
        record_pause_support(group, value, read.respects_pause);
        if !read.vips.is_empty() {
            group.vips.of_candidates.push((session, read.vips.into()));
        }
        group.candidates.push(read.candidate);
    } else if let Some((value, session)) = name.strip_prefix(WITNESSES).zip(entry.session.clone()) {
        check_capacity(&group.witnesses, MAX_CANDIDATES)?;
        let read = candidate(value, session, &entry)?;
        group.versions.extend(read.version);
        record_pause_support(group, value, read.respects_pause);
        group.witnesses.push(read.candidate);
    } else if let Some(value) = name.strip_prefix(MEMBERS) {
        check_capacity(&group.members, MAX_CANDIDATES)?;
        let wire: WireMember = parse(&entry, MAX_ENTRY)?;
        group.members.push(member(value, entry.index, &wire)?);
        record_pause_support(group, value, wire.pause);
    } else if let Some(value) = name.strip_prefix(HOSTS) {
        check_capacity(&group.known, MAX_KNOWN)?;
        let (value, index) = (trigger_value(value)?.to_owned(), entry.index);
        group.known.push(KnownHost { value, index });
    } else if let Some(value) = name.strip_prefix(REPORTS) {
        // Skip invalid reports silently: the failover verdict already names any host whose report
        // is missing.
        if is_trigger_value(value)
            && entry.value.len() <= MAX_REPORT
            && group.reports.len() < MAX_KNOWN
        {
            group.reports.push((value.to_owned(), entry.value.into()));
        }
    } else if let Some(address) = name.strip_prefix(HELD) {
        // Ignoring a VIP record or a tombstone could let a host add a VIP that it must not add. So
        // their number has no limit, except for the size of the response.
        let is_held = !entry.value.is_empty();
        group.vip_keys.records.insert(vip(address)?, is_held);
    } else if let Some(address) = name.strip_prefix(REMOVED) {
        group.vip_keys.tombstones.insert(vip(address)?);
    } else if let Some(value) = name.strip_prefix(DRAIN) {
        group.drained.push(trigger_value(value)?.to_owned());
    }
    Ok(())
}

fn record_pause_support(group: &mut GroupRead, value: &str, respects_pause: bool) {
    let hosts = &mut group.pause.ignored_by;
    if !respects_pause && !hosts.iter().any(|host| host == value) {
        hosts.push(value.to_owned());
    }
}

fn check_capacity<T>(entries: &[T], capacity: usize) -> Result<(), String> {
    match entries.len() < capacity {
        true => Ok(()),
        false => Err(format!("the limit of {capacity} entries is reached")),
    }
}

/// Returns whether a text is a valid trigger value.
pub fn is_trigger_value(text: &str) -> bool {
    !text.contains('/') && is_name(text, MAX_VALUE)
}

const CANDIDATES: &str = "candidates/";
const DRAIN: &str = "drain/";
const HOSTS: &str = "hosts/";
const MEMBERS: &str = "members/";
const PAUSE: &str = "pause";
const REPORTS: &str = "reports/";
const SWITCHOVER: &str = "switchover";
const VOTERS: &str = "voters";
const WITNESSES: &str = "witnesses/";

fn parse<'a, T: Deserialize<'a>>(entry: &'a Entry, longest: usize) -> Result<T, String> {
    if entry.value.len() > longest {
        return Err(format!("longer than {longest} bytes"));
    }
    serde_json::from_slice(&entry.value).map_err(|error| shorten(error.to_string().as_bytes()))
}

fn contact(address: SocketAddr, secret: &str) -> Result<Contact, String> {
    let secret = unhex(secret).ok_or("the secret is not 64 hexadecimal digits")?;
    Ok(Contact { address, secret })
}

fn member(value: &str, index: u64, wire: &WireMember) -> Result<Member, String> {
    Ok(Member {
        value: trigger_value(value)?.to_owned(),
        index,
        contact: contact(wire.peer, &wire.secret)?,
        machine: wire.machine.as_deref().and_then(machine),
    })
}

/// The parsed key by which a host registers in a group: either as a candidate for leader, or as a
/// witness, which only extends the leader's lease. Both have the same format.
struct CandidateRead {
    candidate: Candidate,
    vips: Vec<IpAddr>,
    /// The host's session and its vip-elector version, for [`GroupRead::versions`]; `None` if the
    /// entry names no version.
    version: Option<(SessionId, String)>,
    respects_pause: bool,
}

fn candidate(value: &str, session: SessionId, entry: &Entry) -> Result<CandidateRead, String> {
    let value = trigger_value(value)?;
    let wire: WireCandidateRead = parse(entry, MAX_ENTRY)?;
    let contact = match (wire.peer, wire.secret) {
        (None, None) => None,
        (Some(address), Some(secret)) => Some(contact(address, &secret)?),
        (Some(_), None) | (None, Some(_)) => {
            return Err("peer and secret must be set together".to_owned());
        }
    };
    let version = wire.version.as_str();
    let version = version.map(|version| (session.clone(), version.to_owned()));
    let candidate = Candidate {
        value: value.to_owned(),
        session,
        priority: wire.priority,
        lock_delay: Duration::from_millis(wire.lock_delay_ms).min(MAX_LOCK_DELAY),
        contact,
        machine: wire.machine.as_deref().and_then(machine),
        addresses: wire.addresses.as_deref().and_then(addresses),
    };
    Ok(CandidateRead {
        candidate,
        vips: wire.vips,
        version,
        respects_pause: wire.pause,
    })
}

/// Parses the `voters` key, in which the leader lists the peers that can extend its lease. Returns
/// the list, the VIPs that the leader has recorded in the key, and the parse error, if any.
///
/// A malformed key yields an empty list. That is safe, because a host that is not listed waits
/// longest before a takeover: until the last leader has certainly given up the VIP.
fn voters(entry: &Entry) -> (VotersRead, Vec<IpAddr>, Option<String>) {
    let (wire, problem) = match parse::<WireVoters>(entry, MAX_VOTERS) {
        Ok(wire) => (wire, None),
        Err(problem) => (WireVoters::default(), Some(problem)),
    };
    let host = |(value, text): (String, String)| {
        let machine = machine(&text)?;
        let address = wire.peers.get(&value).copied();
        Some(Host {
            value,
            machine,
            address,
        })
    };
    let voters = Voters {
        number: ListNumber(NonZero::new(wire.number).unwrap_or(NonZero::<u32>::MIN)),
        lock_delay: Duration::from_millis(wire.lock_delay_ms).min(MAX_LOCK_DELAY),
        is_direct: wire.direct,
        unlisted_wait: wire
            .unlisted_wait_ms
            .map_or(UNLISTED_WAIT, Duration::from_millis)
            .min(MAX_UNLISTED_WAIT),
        hosts: wire.hosts.into_iter().filter_map(host).collect(),
    };
    let index = entry.index;
    let since = wire.since.filter(|since| since.len() <= MAX_TIME);
    let since = since.map(Arc::new);
    let read = VotersRead {
        index,
        voters,
        since,
    };
    (read, wire.vips, problem)
}

fn machine(text: &str) -> Option<MachineId> {
    number(text).map(MachineId)
}

fn addresses(text: &str) -> Option<AddressesId> {
    number(text).map(AddressesId)
}

fn number(text: &str) -> Option<u64> {
    let is_whole = text.len() == 16 && text.bytes().all(|digit| digit.is_ascii_hexdigit());
    let number = u64::from_str_radix(text, 16).ok();
    number.filter(|_| is_whole)
}

fn milliseconds(time: Duration) -> u64 {
    time.as_nanos()
        .div_ceil(1_000_000)
        .try_into()
        .unwrap_or(u64::MAX)
}

fn trigger_value(text: &str) -> Result<&str, String> {
    if is_trigger_value(text) {
        Ok(text)
    } else {
        Err("no trigger value".to_owned())
    }
}

fn request(entry: &Entry) -> Result<Request, String> {
    let text = entry.value.as_slice();
    if text.len() > MAX_VALUE {
        return Err(format!("longer than {MAX_VALUE} bytes"));
    }
    let to = std::str::from_utf8(text)
        .map_err(|error| error.to_string())?
        .trim();
    if !to.is_empty() && !is_name(to, MAX_VALUE) {
        return Err("no trigger value".to_owned());
    }
    Ok(Request {
        index: entry.index,
        to: (!to.is_empty()).then(|| to.to_owned()),
    })
}

#[derive(Serialize)]
struct WireCandidate<'a> {
    session: &'a str,
    priority: i32,
    lock_delay_ms: u64,
    version: &'static str,
    since: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    peer: Option<SocketAddr>,
    #[serde(skip_serializing_if = "Option::is_none")]
    secret: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    machine: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    addresses: Option<String>,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    vips: &'a [IpAddr],
    /// Whether the host respects a pause. Version 0.9 does not, and omits this field.
    pause: bool,
}

#[derive(Deserialize, Serialize)]
struct WireMember {
    peer: SocketAddr,
    secret: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    machine: Option<String>,
    /// Whether the host respects a pause. Version 0.9 does not, and omits this field.
    #[serde(default)]
    pause: bool,
}

/// The JSON format of the voter list: its number, the times that other hosts must wait, and each
/// voter's machine ID (`hosts`) and heartbeat address (`peers`). `since`, the time at which the
/// leader began to lead, is only for display.
#[derive(Default, Deserialize, Serialize)]
struct WireVoters {
    number: u32,
    lock_delay_ms: u64,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    direct: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    since: Option<String>,
    hosts: BTreeMap<String, String>,
    #[serde(default)]
    peers: BTreeMap<String, SocketAddr>,
    unlisted_wait_ms: Option<u64>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    vips: Vec<IpAddr>,
}

/// The fields of a candidate entry that the election reads. `session` is omitted, because the store
/// reports more reliably which session holds the entry. `since` is omitted, because it is only for
/// display.
#[derive(Deserialize)]
struct WireCandidateRead {
    priority: i32,
    lock_delay_ms: u64,
    /// Accepts any JSON value, so that a malformed version cannot exclude a host from the election.
    #[serde(default)]
    version: serde_json::Value,
    peer: Option<SocketAddr>,
    secret: Option<String>,
    machine: Option<String>,
    addresses: Option<String>,
    #[serde(default)]
    vips: Vec<IpAddr>,
    #[serde(default)]
    pause: bool,
}

fn hex(secret: &Secret) -> String {
    secret.0.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn unhex(text: &str) -> Option<Secret> {
    let mut secret = [0; 32];
    if text.len() != 2 * secret.len() {
        return None;
    }
    for (byte, digits) in secret.iter_mut().zip(text.as_bytes().chunks(2)) {
        for digit in digits {
            *byte = *byte * 16 + u8::try_from(char::from(*digit).to_digit(16)?).ok()?;
        }
    }
    Some(Secret(secret))
}

#[cfg(test)]
mod tests;
