//! Pure: a hash of what the simulated daemons do and when, for checking that a refactoring has not
//! changed their behaviour.
//!
//! The digest covers store requests, datagrams, probes, session records, desired VIP states and
//! deadlines. Each variant is hashed as a fixed number, so renaming or reordering Rust items and
//! rewording messages leave the digest unchanged. Digests are comparable only between builds of the
//! same Rust version, because fields are hashed with [`Hash`].

use std::fmt;
use std::hash::{Hash, Hasher};
use std::time::Duration;

use vip_core::election::call::{Call, Change, VotersChange};
use vip_core::election::hook::Hook;
use vip_core::election::lock::LockState;
use vip_core::election::machine::Action;
use vip_core::election::peer::Message;
use vip_core::election::session_record::SessionRecord;
use vip_core::election::target::{DesiredVipState, VipTarget};
use vip_core::election::time::Timestamp;
use vip_core::follow::{self, heartbeat::Claim};

use crate::group::Seat;

/// The digest of one schedule, or the sum of the digests of several.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Digest(u64);

impl Digest {
    /// Adds the digest of another schedule. The order in which schedules finish does not matter.
    pub(crate) const fn add(&mut self, other: Self) {
        self.0 = self.0.wrapping_add(other.0);
    }

    /// Records the outputs of one step of an election.
    pub(crate) fn election_step(
        &mut self,
        now: Duration,
        seat: Seat,
        actions: &[Action],
        desired_state: Option<DesiredVipState>,
        deadline: Option<Timestamp>,
    ) {
        self.put((now, seat.host, seat.group, deadline, actions.len()));
        actions.iter().for_each(|action| self.action(action));
        desired_state
            .into_iter()
            .for_each(|desired_state| self.desired_state(desired_state));
    }

    /// Records the outputs of one step of a follower.
    pub(crate) fn follower_step(
        &mut self,
        now: Duration,
        host: usize,
        actions: &[follow::Action],
        desired_state: DesiredVipState,
        deadline: Option<Timestamp>,
    ) {
        self.put((now, host, deadline, actions.len()));
        for action in actions {
            self.follower_action(*action);
        }
        self.desired_state(desired_state);
    }

    fn put(&mut self, value: impl Hash) {
        value.hash(self);
    }

    fn desired_state(&mut self, desired_state: DesiredVipState) {
        self.put(desired_state.version);
        match desired_state.target {
            VipTarget::Absent => self.put(1),
            VipTarget::Kept => self.put(2),
            VipTarget::HeldUntil(lease) => {
                let lease_params = lease.params();
                self.put((3, lease.confirmed_at(), lease.end()));
                self.put((lease_params.lock_delay(), lease_params.is_fenced()));
            }
        }
    }

    fn action(&mut self, action: &Action) {
        match action {
            Action::Call { op, call, timeout } => {
                self.put((1, op.0, timeout));
                self.call(call);
            }
            Action::Remember { op, record: note } => {
                self.put((2, op.0));
                match note {
                    SessionRecord::Creating { name } => self.put((1, name)),
                    SessionRecord::Live { name, session } => self.put((2, name, session)),
                    SessionRecord::Spent { name, session } => self.put((3, name, session)),
                    SessionRecord::Nothing => self.put(4),
                }
            }
            Action::Send { contact, datagram } => {
                self.put((3, contact.address, contact.secret.0));
                self.put((&datagram.from, &datagram.leader, datagram.sequence));
                match datagram.message {
                    Message::Heartbeat {
                        heartbeat_timeout,
                        vouch_request,
                    } => self.put((1, heartbeat_timeout, vouch_request)),
                    Message::LeaderQuery => self.put(2),
                    Message::LeaderHeard { query, ago } => self.put((3, query, ago)),
                    Message::HandedOver { group } => self.put((4, group.0)),
                    Message::SteppingDown { group } => self.put((5, group.0)),
                    Message::ProbeReport { group, silence } => self.put((6, group.0, silence)),
                    Message::VipLost { group } => self.put((7, group.0)),
                }
            }
            Action::Vouch { to, vouch_request } => self.put((4, to, vouch_request)),
            Action::ProbeNeighbours { leader, within } => self.put((5, leader, within)),
            Action::Probe { is_urgent } => self.put((6, is_urgent)),
            Action::ProbeForHolder { hosts, last } => self.put((7, hosts, last.is_some())),
            Action::CheckAddress => self.put(8),
            Action::RunHook { op, hook } => self.put((10, op.0, *hook == Hook::BeforeLeader)),
            Action::KillHook => self.put(11),
            Action::ProbeNewAddresses {
                addresses,
                is_urgent,
            } => self.put((9, addresses, is_urgent)),
        }
    }

    fn call(&mut self, call: &Call) {
        match call {
            Call::CreateSession { name, liveness } => self.put((1, name, liveness)),
            Call::FindSession { name, id } => self.put((2, name, id)),
            Call::RenewSession(session) => self.put((3, session)),
            Call::DestroySession(session) => self.put((4, session)),
            Call::Depose(session) => self.put((5, session)),
            Call::SessionLockDelay(session) => self.put((6, session)),
            Call::Read => self.put(7),
            Call::Watch { index } => self.put((8, index)),
            Call::WatchThroughLeader { index } => self.put((9, index)),
            Call::WatchGroup { index } => self.put((10, index)),
            Call::RegisterLivenessCheck { leads } => self.put((11, leads)),
            Call::PassLivenessCheck => self.put(12),
            Call::DeregisterLivenessCheck => self.put(13),
            Call::Change(change) => {
                self.put(14);
                self.change(change);
            }
        }
    }

    fn change(&mut self, change: &Change) {
        match change {
            Change::MarkAbandoned { index, voters } => {
                self.put((1, index));
                self.voters_change(*voters);
            }
            Change::Acquire {
                session,
                index,
                voters,
            } => {
                self.put((2, session, index));
                self.voters_change(*voters);
            }
            Change::TakeOver {
                holder,
                entry,
                index,
                session,
            } => self.put((3, holder, entry, index, session)),
            Change::SetVoters {
                session,
                index,
                voters,
            } => {
                self.put((4, session, index));
                if let Some(list) = voters {
                    self.put((list.number.0, list.is_direct));
                    self.put((list.lock_delay, list.unlisted_wait));
                    for host in &list.hosts {
                        self.put((&host.value, host.machine.0, host.address));
                    }
                }
            }
            Change::Free { index } => self.put((5, index)),
            Change::Restore(session) => self.put((6, session)),
            Change::Vacate(session) => self.put((7, session)),
            Change::Release {
                session,
                registered,
            } => self.put((8, session, registered)),
            Change::HandOver {
                session,
                registered,
                successor,
                requested,
            } => {
                self.put((9, session, registered, requested));
                self.put((&successor.session, &successor.value));
            }
            Change::RegisterCandidate(session) => self.put((10, session)),
            Change::RegisterDemoted(session, demotion) => {
                self.put((11, session, demotion.amount()))
            }
            Change::UnregisterCandidate(session) => self.put((12, session)),
            Change::RegisterMember => self.put(13),
            Change::UnregisterMember { value, index } => self.put((14, value, index)),
            Change::DropSwitchover { index } => self.put((15, index)),
            Change::RecordPausedLeader {
                pause,
                leader,
                session,
            } => self.put((17, pause.index, &leader.value, leader.is_drained, session)),
            Change::DetachSession {
                session,
                seen,
                bumps_index,
                registered,
            } => {
                self.put((16, session, bumps_index, registered));
                match seen {
                    LockState::Missing => self.put(1),
                    LockState::Held { by, index, .. } => self.put((2, by, index)),
                    LockState::Released { index } => self.put((3, index)),
                    LockState::Abandoned { index, .. } => self.put((4, index)),
                    LockState::NotALock { index, .. } => self.put((5, index)),
                }
            }
        }
    }

    fn voters_change(&mut self, voters: VotersChange) {
        match voters {
            VotersChange::Ignored => self.put(1),
            VotersChange::Missing => self.put(2),
            VotersChange::Deleted => self.put(3),
            VotersChange::Kept { number, index } => self.put((4, number.0, index)),
        }
    }

    fn follower_action(&mut self, action: follow::Action) {
        use follow::Action;
        match action {
            Action::Read => self.put(1),
            Action::QueryPatroni => self.put(2),
            Action::QueryMember(peer) => self.put((3, peer.0)),
            Action::PingVip { members_only } => self.put((4, members_only)),
            Action::Send(peer, beat) => {
                self.put((5, peer.0, beat.stamp, beat.echo, beat.is_reply, beat.leads));
                self.put((beat.promise, beat.short_for));
                match beat.claim {
                    Claim::Idle(since) => self.put((1, since)),
                    Claim::Pending => self.put(2),
                    Claim::Lease => self.put(3),
                }
            }
            Action::RequestHandover(request) => self.put((6, request)),
            Action::Give(asker) => self.put((7, asker.address, asker.request_id)),
            Action::Notify => self.put(8),
        }
    }
}

/// Mixes in one word at a time with a single multiplication, because every step of every schedule
/// is hashed.
impl Hasher for Digest {
    fn write(&mut self, bytes: &[u8]) {
        for chunk in bytes.chunks(8) {
            let mut word = [0; 8];
            word[..chunk.len()].copy_from_slice(chunk);
            let mixed = self.0.rotate_left(23) ^ u64::from_le_bytes(word);
            self.0 = mixed.wrapping_add(1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        }
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}
