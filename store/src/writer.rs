//! Pure: what a host writes with a change, and where. It is the same in every store.

use std::net::IpAddr;
use std::time::{Duration, SystemTime};

use vip_core::election::call::{Change, Failure};
use vip_core::election::candidate::{AddressesId, Candidate, Contact, DEMOTION};
use vip_core::election::lock::LEAVING;
use vip_core::election::session::SessionId;
use vip_core::election::voters::MachineId;

use crate::connection::{BindingSettings, Published};
use crate::entries;
use crate::explanation::unavailable;

/// The host that makes a change to a group: what it writes about itself, and where.
#[derive(Clone, Copy, Debug)]
pub struct Writer<'a> {
    /// The trigger key, without a leading slash.
    pub key: &'a str,
    /// The trigger value.
    pub value: &'a str,
    /// The priority as a candidate; higher is better.
    pub priority: i32,
    /// The lock-delay that its entry says.
    pub lock_delay: Duration,
    /// Where it listens for heartbeats, if it does.
    pub contact: Option<Contact>,
    /// The machine that it runs on, if it vouches for leaders.
    pub machine: Option<MachineId>,
    /// Whether it only vouches, and is no candidate.
    pub witness: bool,
    /// The id of the virtual IPs that it would hold.
    pub addresses: Option<AddressesId>,
    /// The virtual IPs that its entry and its lists of voters name.
    pub vips: &'a [IpAddr],
    /// Since when it leads. Only a list of voters says that.
    pub leads_since: Option<SystemTime>,
}

impl<'a> Writer<'a> {
    /// Returns what this host says about itself at this moment.
    pub(crate) fn of(
        settings: &'a BindingSettings,
        published: &'a Published,
        change: &Change,
    ) -> Self {
        let writes_list = matches!(change, Change::SetVoters { voters, .. } if voters.is_some());
        // Copied first, so that the channel is not locked while `since` runs.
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

    /// Returns this host's candidate entry. A demoted host announces a lower priority.
    fn candidate(&self, session: &SessionId, is_demoted: bool) -> Candidate {
        Candidate {
            value: self.value.to_owned(),
            session: session.clone(),
            priority: match is_demoted {
                true => self.priority.saturating_sub(DEMOTION),
                false => self.priority,
            },
            lock_delay: self.lock_delay,
            contact: self.contact,
            machine: self.machine,
            addresses: self.addresses,
        }
    }
}

/// The keys and the content of one change.
pub(crate) struct Texts {
    /// What the change does, as it follows "cannot" in messages.
    pub(crate) doing: String,
    /// The key of this host's entry as a candidate or a witness.
    pub(crate) entry_key: String,
    pub(crate) request_key: String,
    pub(crate) voters_key: String,
    /// The key of the entry that a handover checks or a takeover deletes, or of a member's entry. Otherwise empty.
    pub(crate) other_key: String,
    /// The content of the entry, the list or the value that is written. Otherwise empty.
    pub(crate) content: Vec<u8>,
}

impl Texts {
    /// A candidate's entry says `now` as the time of its registration. Fails if the host is to register as a
    /// member, and has no contact.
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
        let doing = match change {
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
                locking("change the voters beside the lock", session)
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
            Change::RegisterCandidate(session) | Change::RegisterDemoted(session) => {
                let is_demoted = matches!(change, Change::RegisterDemoted(_));
                content =
                    entries::describe(&writer.candidate(session, is_demoted), writer.vips, now);
                format!("register as a standby with session {session}")
            }
            Change::UnregisterCandidate(session) => {
                format!("leave the standbys with session {session}")
            }
            Change::RegisterMember => {
                let doing = "register as a member";
                other_key = entries::member_key(key, writer.value);
                let lost = || unavailable(doing, "this host has lost its address");
                content =
                    entries::describe_member(writer.contact.ok_or_else(lost)?, writer.machine);
                doing.to_owned()
            }
            Change::UnregisterMember { value, .. } => {
                other_key = entries::member_key(key, value);
                format!("delete the entry of member {value}")
            }
            Change::DropSwitchover { .. } => "delete the switchover request".to_owned(),
            Change::DetachSession { session, .. } => {
                format!("leave session {session} without key '{key}'")
            }
        };
        Ok(Self {
            doing,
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
