//! Pure: events that only the status shows. Like the actions, they are an output of a step: no
//! decision of the election reads them.

use alloc::string::String;
use core::time::Duration;

use crate::election::status::{Holder, StepDownReason};

/// Each field becomes the field of `Status` with the same name.
#[derive(Debug, Default)]
pub(crate) struct StatusNotes {
    pub(crate) overwritten: u64,
    // The remaining fields describe only the current step, and are cleared when the next one
    // begins.
    pub(crate) handed_to: Option<String>,
    pub(crate) refused_request: Option<String>,
    pub(crate) refused_move: Option<StepDownReason>,
    pub(crate) deposed: Option<(Holder, Duration)>,
}

impl StatusNotes {
    pub(crate) fn begin_step(&mut self) {
        (self.handed_to, self.refused_request) = (None, None);
        (self.refused_move, self.deposed) = (None, None);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn next_state_machine_step_clears_handover_target_but_keeps_overwrite_counter() {
        let mut notes = StatusNotes {
            overwritten: 1,
            handed_to: Some("web2".into()),
            ..StatusNotes::default()
        };
        notes.begin_step();
        assert_eq!((notes.handed_to, notes.overwritten), (None, 1));
    }
}
