//! Pure: computes the key names and contents that a host writes for a `Change`. They are the same
//! for Consul and etcd.

use std::net::IpAddr;
use std::time::{Duration, SystemTime};

use vip_core::election::call::{Change, Failure};
use vip_core::election::candidate::{AddressesId, Candidate, Contact, Demotion};
use vip_core::election::lock::LEAVING;
use vip_core::election::session::SessionId;
use vip_core::election::voters::MachineId;

use crate::connection::{BindingSettings, Published};
use crate::entries;
use crate::explanation::unavailable;

/// This host's settings and state, as needed to build the keys and values that it writes to the
/// store.
#[derive(Clone, Copy, Debug)]
pub struct Writer<'a> {
    /// The trigger key, without a leading slash.
    pub key: &'a str,
    /// The trigger value: the host's name in the group.
    pub value: &'a str,
    /// The priority as a candidate; higher is better.
    pub priority: i32,
    /// The lock-delay to publish in the host's candidate entry.
    pub lock_delay: Duration,
    /// Where the host listens for heartbeats; `None` if it does not listen.
    pub contact: Option<Contact>,
    /// The host's machine ID; set only if the host takes part in vouching, by which peers keep a
    /// leader in place while the store is unreachable.
    pub machine: Option<MachineId>,
    /// Whether the host is a witness, which only extends the leader's lease and never leads.
    pub witness: bool,
    /// The checksum of the VIPs that the host would hold as leader.
    pub addresses: Option<AddressesId>,
    /// The host's VIPs, which it publishes when it registers as a candidate and, as leader, in the
    /// `voters` key.
    pub vips: &'a [IpAddr],
    /// When the host became the leader. Set only for a change that writes the `voters` key, which
    /// records this time.
    pub leads_since: Option<SystemTime>,
}

impl<'a> Writer<'a> {
    /// Collects the data about this host that is needed to write `change` to the store, such as its
    /// name, its priority and its current heartbeat address.
    pub(crate) fn of(
        settings: &'a BindingSettings,
        published: &'a Published,
        change: &Change,
    ) -> Self {
        let writes_list = matches!(change, Change::SetVoters { voters, .. } if voters.is_some());
        // Copy the value first, so that the watch channel is not locked while the `since` callback
        // runs.
        let contact = *settings.contact.borrow();
        Self {
            key: &settings.key,
            value: &settings.value,
            priority: settings.priority,
            lock_delay: settings.lock_delay,
            contact,
            machine: settings.machine,
            witness: settings.witness,
            addresses: published.addresses,
            vips: &published.vips,
            leads_since: writes_list.then(&published.since),
        }
    }

    /// Returns this host's candidate entry, with its priority lowered by `demotion`.
    fn candidate(&self, session: &SessionId, demotion: Demotion) -> Candidate {
        Candidate {
            value: self.value.to_owned(),
            session: session.clone(),
            priority: self.priority.saturating_sub(demotion.amount()),
            lock_delay: self.lock_delay,
            contact: self.contact,
            machine: self.machine,
            addresses: self.addresses,
        }
    }
}

/// The key names and the value that are needed to carry out one `Change`, a write to the store that
/// the election has requested.
pub(crate) struct Texts {
    /// A description of the change for error messages, which show it as "cannot {activity}".
    pub(crate) activity: String,
    /// The key of this host's entry as a candidate or a witness.
    pub(crate) entry_key: String,
    pub(crate) request_key: String,
    pub(crate) voters_key: String,
    /// Another key that the change affects, if there is one; otherwise empty.
    ///
    /// - In a handover: the successor's key under `candidates/`.
    /// - In a takeover: the old leader's key under `candidates/`.
    /// - When a member is registered or removed: that host's key under `members/`.
    /// - When the paused leader is recorded: the pause's key.
    pub(crate) other_key: String,
    /// The content to write: an entry, a voter list or the trigger key's value. Empty if the change
    /// needs none.
    pub(crate) content: Vec<u8>,
}

impl Texts {
    /// Computes the key names and the content for `change`. If the change registers this host as a
    /// candidate, `now` is recorded as the registration time.
    ///
    /// Fails if the change is `RegisterMember`, which publishes the host's heartbeat address, and
    /// the host has none.
    pub(crate) fn new(
        writer: &Writer<'_>,
        change: &Change,
        now: SystemTime,
    ) -> Result<Self, Failure> {
        let key = writer.key;
        let locking = |what: &str, session: &SessionId| {
            format!("{what} of key '{key}' with session {session}")
        };
        let (mut other_key, mut content) = (String::new(), Vec::new());
        let activity = match change {
            Change::MarkAbandoned { .. } => format!("mark key '{key}' as vacant"),
            Change::Acquire { session, .. } => locking("acquire the lock", session),
            Change::TakeOver { holder, entry, .. } => {
                if let Some(value) = entry {
                    other_key = entries::candidate_key(key, value);
                }
                format!("take the lock of key '{key}' from session {holder}")
            }
            Change::SetVoters {
                session, voters, ..
            } => {
                if let Some(voters) = voters {
                    content = entries::describe_voters(voters, writer.vips, writer.leads_since);
                }
                locking("update the voter list for the lock", session)
            }
            Change::Free { .. } => format!("free the lock of key '{key}'"),
            Change::Restore(session) => locking("restore the value", session),
            Change::Vacate(session) => {
                content = format!("{}{LEAVING}", writer.value).into_bytes();
                locking("change the value", session)
            }
            Change::Release { session, .. } => {
                format!("release the lock of key '{key}' with session {session}")
            }
            Change::HandOver {
                session, successor, ..
            } => {
                other_key = entries::candidate_key(key, &successor.value);
                format!(
                    "hand the lock of key '{key}' from session {session} to {} with session {}",
                    successor.value, successor.session
                )
            }
            Change::RegisterCandidate(session) | Change::RegisterDemoted(session, _) => {
                let demotion = if let Change::RegisterDemoted(_, demotion) = change {
                    *demotion
                } else {
                    Demotion::default()
                };
                content = entries::describe(&writer.candidate(session, demotion), writer.vips, now);
                format!("register as a standby with session {session}")
            }
            Change::UnregisterCandidate(session) => {
                format!("deregister as a standby with session {session}")
            }
            Change::RegisterMember => {
                let activity = "register as a member";
                other_key = entries::member_key(key, writer.value);
                let lost = || unavailable(activity, "this host has no IP address for heartbeats");
                content =
                    entries::describe_member(writer.contact.ok_or_else(lost)?, writer.machine);
                activity.to_owned()
            }
            Change::UnregisterMember { value, .. } => {
                other_key = entries::member_key(key, value);
                format!("delete the entry of member {value}")
            }
            Change::DropSwitchover { .. } => "delete the switchover request".to_owned(),
            Change::RecordPausedLeader { pause, leader, .. } => {
                other_key = entries::pause_key(key);
                content = entries::pause::with_leader(&pause.content, leader);
                format!("record the paused leader of key '{key}'")
            }
            Change::DetachSession { session, .. } => {
                format!("detach key '{key}' from session {session}")
            }
        };
        Ok(Self {
            activity,
            entry_key: match writer.witness {
                true => entries::witness_key(key, writer.value),
                false => entries::candidate_key(key, writer.value),
            },
            request_key: entries::request_key(key),
            voters_key: entries::voters_key(key),
            other_key,
            content,
        })
    }
}
