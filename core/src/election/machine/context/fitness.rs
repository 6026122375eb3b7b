//! Pure: rules that decide whether this host may lead, and whether it should be a candidate.

use super::MachineContext;
use crate::election::target::Blocker;

impl MachineContext {
    /// Returns why the address cannot be held here, if it was removed or a report about the newest order says so.
    pub(crate) fn blocker(&self) -> Option<&Blocker> {
        self.blocker_of_marks().or_else(|| self.vip.blocker())
    }
}
