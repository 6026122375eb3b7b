//! Pure: models the session records that daemons leave in their hosts' runtime directories.

use vip_core::election::session_record::{PreviousSession, SessionRecord};

use super::World;
use crate::fault::Record;
use crate::group::Seat;
use crate::process::previous_session;
use crate::trace::Who;

impl World<'_> {
    /// Replaces the session record, as `runtime::session` does. Returns whether the next process
    /// will find this record, or at least no older one.
    pub(super) fn remember(&mut self, seat: Seat, note: SessionRecord) -> bool {
        let host_state = &mut self.hosts[seat.host];
        let written = host_state.full == 0 || note == SessionRecord::Nothing;
        if host_state.read_only > 0 {
            self.tally.saw("notes that were not kept");
            return false;
        }
        self.trace
            .log(self.now, Who::Seat(seat), || format!("notes {note:?}"));
        host_state.seats[seat.group].saved_record =
            written.then_some((note, host_state.boot, *host_state.running_plan()));
        true
    }

    /// Returns the previous process's session according to its session record, as
    /// `runtime::session` does.
    pub(super) fn before(&self, seat: Seat) -> PreviousSession {
        let host_state = &self.hosts[seat.host];
        let Some((note, boot, plan)) = self.hosts[seat].saved_record.clone() else {
            return PreviousSession::Nothing;
        };
        let same_params = boot == host_state.boot
            && plan.lock_delay == host_state.plan.lock_delay
            && plan.identity == host_state.plan.identity;
        previous_session(note, same_params)
    }

    /// Loses or corrupts the session record that the next process will find, as `record` specifies.
    pub(super) fn spoil_record(&mut self, host: usize, record: Record) {
        let host_state = &mut self.hosts[host];
        for seat in &mut host_state.seats {
            match record {
                Record::Kept => {}
                Record::Lost => (seat.saved_record, host_state.secret) = (None, None),
                // An unreadable record is treated as missing.
                Record::Garbage => seat.saved_record = None,
                Record::OtherBoot => {
                    if let Some((_, boot, _)) = &mut seat.saved_record {
                        *boot = u32::MAX;
                    }
                }
            }
        }
    }
}
