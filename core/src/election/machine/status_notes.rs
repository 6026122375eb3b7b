//! Pure: facts that only the status shows.
//!
//! Invariant: no decision of the election reads them. The fields that describe one step are cleared
//! when the next step begins.

use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use crate::election::status::{Ending, Holder, VoterSupport as ShownSupport};

#[derive(Debug, Default)]
pub(crate) struct StatusNotes(Notes);

/// A read-only view of [`StatusNotes`]. Each field becomes a field of `Status`.
#[derive(Clone, Debug, Default)]
pub(crate) struct Notes {
    pub(crate) backing: Option<ShownSupport>,
    pub(crate) silent_hosts: Vec<String>,
    pub(crate) overwritten: u64,
    // The remaining fields describe one step.
    pub(crate) handed_to: Option<String>,
    pub(crate) refused_request: Option<String>,
    pub(crate) refused_move: Option<Ending>,
    pub(crate) deposed: Option<(Holder, Duration)>,
}

impl StatusNotes {
    pub(crate) const fn get(&self) -> &Notes {
        &self.0
    }

    pub(crate) fn begin_step(&mut self) {
        (self.0.handed_to, self.0.refused_request, self.0.deposed) = (None, None, None);
        self.0.refused_move = None;
    }

    pub(crate) fn record_voters(&mut self, backing: Option<ShownSupport>, silent: Vec<String>) {
        (self.0.backing, self.0.silent_hosts) = (backing, silent);
    }

    pub(crate) const fn record_overwrite(&mut self) {
        self.0.overwritten += 1;
    }

    pub(crate) fn record_handover(&mut self, to: String) {
        self.0.handed_to = Some(to);
    }

    pub(crate) fn record_refused_request(&mut self, reason: String) {
        self.0.refused_request = Some(reason);
    }

    pub(crate) fn record_refused_move(&mut self, planned: Ending) {
        self.0.refused_move = Some(planned);
    }

    pub(crate) fn record_deposed(&mut self, leader: Holder, silence: Duration) {
        self.0.deposed = Some((leader, silence));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn next_step_clears_events_and_keeps_counters() {
        let mut notes = StatusNotes::default();
        notes.record_handover("web2".into());
        notes.record_overwrite();
        assert!(notes.get().handed_to.is_some());
        notes.begin_step();
        assert!(notes.get().handed_to.is_none());
        assert_eq!(notes.get().overwritten, 1);
    }
}
