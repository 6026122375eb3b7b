//! Pure: the keys below a trigger key, and the format of their values.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;

use vip_core::election::candidate::{
    Candidate, Contact, GroupRead, Member, Request as Wish, Secret,
};
use vip_core::election::session::SessionId;
use vip_core::election::voters::{Host, ListNumber, MachineId, Voters, VotersRead};
use vip_store::consul::kv::Entry;

use crate::store::{Listing, Store};

/// The folder of the candidate entries, below the trigger key.
const CANDIDATES: &str = "candidates/";

/// The folder of the drained hosts, below the trigger key.
const DRAIN: &str = "drain/";

/// The switchover request, below the trigger key.
const SWITCHOVER: &str = "switchover";

/// The folder of the witnesses, below the trigger key.
const WITNESSES: &str = "witnesses/";

/// The folder of the members, below the trigger key.
const MEMBERS: &str = "members/";

/// The list of voters, below the trigger key.
const VOTERS: &str = "voters";

const PORT: u16 = 8547;

/// Returns the prefix of all keys below a trigger key.
pub fn prefix(key: &str) -> String {
    format!("{key}/")
}

/// Returns the key of a host's candidate entry.
pub fn entry(key: &str, value: &str) -> String {
    format!("{key}/{CANDIDATES}{value}")
}

/// Returns the key of a witness's entry.
pub fn witness_entry(key: &str, value: &str) -> String {
    format!("{key}/{WITNESSES}{value}")
}

/// Returns the key of a member's entry.
pub fn member_entry(key: &str, value: &str) -> String {
    format!("{key}/{MEMBERS}{value}")
}

/// Returns the key with which an operator requests a switchover.
pub fn switchover(key: &str) -> String {
    format!("{key}/{SWITCHOVER}")
}

/// Returns the key with which an operator drains a host.
pub fn drain(key: &str, value: &str) -> String {
    format!("{key}/{DRAIN}{value}")
}

/// Returns the key of the list of voters.
pub fn voters_key(key: &str) -> String {
    format!("{key}/{VOTERS}")
}

/// Returns the value of the list of voters.
pub fn written_voters(voters: &Voters) -> Vec<u8> {
    let Voters {
        number: ListNumber(number),
        lock_delay,
        unlisted_wait,
        hosts,
    } = voters;
    let mut text = format!(
        "{number} {} {}",
        lock_delay.as_millis(),
        unlisted_wait.as_millis()
    );
    for host in hosts {
        text += &format!(" {}={}", host.value, host.machine.0);
        if let Some(address) = host.address {
            text += &format!("={address}");
        }
    }
    text.into_bytes()
}

/// Returns the list of voters that a server has.
pub fn stored_voters(key: &str, store: &Store) -> Option<Voters> {
    let entry = store.read(&voters_key(key)).entry?;
    let text = std::str::from_utf8(entry.value.as_deref()?).ok()?;
    Some(voters(&entry, text)?.voters)
}

fn voters(entry: &Entry, text: &str) -> Option<VotersRead> {
    let mut words = text.split(' ');
    let number = ListNumber(words.next()?.parse().ok()?);
    let lock_delay = Duration::from_millis(words.next()?.parse().ok()?);
    let unlisted_wait = Duration::from_millis(words.next()?.parse().ok()?);
    let host = |word: &str| {
        let mut parts = word.split('=');
        Some(Host {
            value: parts.next()?.to_owned(),
            machine: MachineId(parts.next()?.parse().ok()?),
            address: parts.next().and_then(|address| address.parse().ok()),
        })
    };
    let hosts = words.map(host).collect::<Option<_>>()?;
    Some(VotersRead {
        index: entry.modify_index,
        voters: Voters {
            number,

            lock_delay,
            unlisted_wait,
            hosts,
        },
        since: None,
    })
}

/// What a host calls itself. A clone has the identity of another host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The number in its trigger value.
    pub name: usize,
    /// Its machine id.
    pub machine: MachineId,
}

impl Identity {
    /// Returns the identity that a host is installed with.
    pub const fn of(host: usize) -> Self {
        Self {
            name: host,
            machine: machine(host),
        }
    }

    /// Returns the trigger value.
    pub fn value(&self) -> String {
        crate::request::value(self.name)
    }
}

/// What a candidate writes into its entry.
#[derive(Clone, Copy, Debug)]
pub struct Standing {
    /// Its priority; higher is better.
    pub priority: i32,
    /// The lock-delay of its session.
    pub lock_delay: Duration,
    /// Whether it receives heartbeats.
    pub listens: bool,
    /// The host that it runs on.
    pub host: usize,
    /// Who it says that it is.
    pub identity: Identity,
    /// The number of its secret.
    pub secret: u64,
    /// Whether it vouches for leaders.
    pub vouches: bool,
    /// Whether it only does that, and is no candidate.
    pub witness: bool,
}

impl Standing {
    /// Returns the entry's value.
    pub fn written(&self) -> Vec<u8> {
        let (delay, listens) = (self.lock_delay.as_millis(), u8::from(self.listens));
        let vouches = u8::from(self.vouches);
        let MachineId(machine) = self.identity.machine;
        let Self {
            priority,
            host,
            secret,
            ..
        } = self;
        format!("{priority} {delay} {listens} {host} {secret} {vouches} {machine}").into_bytes()
    }
}

/// Returns what the client reads from the keys below a trigger key. It ignores candidate entries
/// that no session holds or that it cannot parse.
pub fn read(trigger_key: &str, listing: &Listing) -> GroupRead {
    let mut read = GroupRead {
        index: listing.index,
        candidates: Vec::new(),
        request: None,
        drained: Vec::new(),
        voters: None,
        witnesses: Vec::new(),
        members: Vec::new(),
        vips: Default::default(),
    };
    for (key, entry) in &listing.entries {
        let text = entry.value.as_deref().unwrap_or_default();
        let Ok(text) = std::str::from_utf8(text) else {
            continue;
        };
        let name = key
            .strip_prefix(trigger_key)
            .and_then(|name| name.strip_prefix('/'))
            .unwrap_or_default();
        if name == SWITCHOVER {
            read.request = Some(Wish {
                index: entry.modify_index,
                to: (!text.is_empty()).then(|| text.to_owned()),
            });
        } else if name == VOTERS {
            read.voters = voters(entry, text);
        } else if let Some(value) = name.strip_prefix(MEMBERS) {
            read.members.extend(member(value, entry.modify_index, text));
        } else if let Some(value) = name.strip_prefix(DRAIN) {
            read.drained.push(value.to_owned());
        } else if let Some(value) = name.strip_prefix(CANDIDATES)
            && let Some(session) = &entry.session
        {
            read.candidates.extend(candidate(value, session, text));
        } else if let Some(value) = name.strip_prefix(WITNESSES)
            && let Some(session) = &entry.session
        {
            read.witnesses.extend(candidate(value, session, text));
        }
    }
    read
}

/// Returns the address that a host listens on.
pub fn address(host: usize) -> SocketAddr {
    let host = u8::try_from(host).unwrap_or(u8::MAX);
    SocketAddr::from((Ipv4Addr::new(10, 0, 0, host), PORT))
}

/// Returns the host that has an address.
pub fn host_at(address: IpAddr) -> Option<usize> {
    match address {
        IpAddr::V4(address) => Some(address.octets()[3].into()),
        IpAddr::V6(_) => None,
    }
}

/// Returns the host that a contact belongs to, and the number of its secret.
pub fn addressee(contact: &Contact) -> (usize, u64) {
    let host = host_at(contact.address.ip()).unwrap_or(usize::MAX);
    let Secret(secret) = contact.secret;
    let mut number = [0; 8];
    number.copy_from_slice(&secret[..8]);
    (host, u64::from_le_bytes(number))
}

fn member(value: &str, index: u64, text: &str) -> Option<Member> {
    let entry = candidate(value, &SessionId::new(""), text)?;
    Some(Member {
        value: entry.value,
        index,
        contact: entry.contact?,
        machine: entry.machine,
    })
}

fn candidate(value: &str, session: &SessionId, text: &str) -> Option<Candidate> {
    let mut words = text.split(' ');
    let priority = words.next()?.parse().ok()?;
    let lock_delay = Duration::from_millis(words.next()?.parse().ok()?);
    let listens = words.next()? == "1";
    let host = words.next()?.parse().ok()?;
    let secret = words.next()?.parse().ok()?;
    let vouches = words.next()? == "1";
    let machine = MachineId(words.next()?.parse().ok()?);
    Some(Candidate {
        value: value.to_owned(),
        session: session.clone(),
        priority,
        lock_delay,
        contact: listens.then(|| contact(host, secret)),
        machine: (listens && vouches).then_some(machine),
        addresses: None,
    })
}

/// Returns the machine that a host runs on.
pub const fn machine(host: usize) -> MachineId {
    MachineId(host as u64)
}

/// Returns the contact of a process: the address of its host, and its secret, which contains this
/// number.
pub fn contact(host: usize, number: u64) -> Contact {
    let mut secret = [0; 32];
    secret[..8].copy_from_slice(&number.to_le_bytes());
    Contact {
        address: address(host),
        secret: Secret(secret),
    }
}

#[cfg(test)]
mod tests {
    use vip_store::consul::lock::LOCK_FLAG;

    use super::*;

    fn entry(value: &str, session: Option<&str>) -> Entry {
        Entry {
            value: Some(value.as_bytes().to_vec()),
            flags: LOCK_FLAG,
            session: session.map(SessionId::new),
            create_index: 1,
            modify_index: 7,
        }
    }

    #[test]
    fn only_what_is_held_and_can_be_read_is_a_candidate() {
        let below = |name: &str| format!("key/{name}");
        let listing = Listing {
            index: 9,
            entries: vec![
                (below("candidates/a"), entry("3 2500 1 1 42 1 1", Some("s"))),
                (below("candidates/b"), entry("3 2500 1 1 42 1 1", None)),
                (below("candidates/c"), entry("garbage", Some("t"))),
                (below("switchover"), entry("a", None)),
            ],
        };
        let group = read("key", &listing);
        let [candidate] = group.candidates.as_slice() else {
            panic!("{:?}", group.candidates)
        };
        assert_eq!((candidate.value.as_str(), candidate.priority), ("a", 3));
        assert_eq!(candidate.lock_delay, Duration::from_millis(2500));
        assert_eq!(addressee(&candidate.contact.unwrap()), (1, 42));
        let wish = group.request.unwrap();
        assert_eq!((wish.index, wish.to.as_deref()), (7, Some("a")));
    }
}
