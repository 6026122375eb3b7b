//! Pure: the state of one simulated daemon process that its groups share.

use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::time::Duration;

use vip_core::election::check::CheckTracker;
use vip_core::election::health::Health;
use vip_core::election::session_record::{PreviousSession, SessionRecord};
use vip_core::sharing::{LocalGroupId, Sharing};
use vip_store::Outcome;

use crate::request::Request;
use crate::schedule::HostPlan;

/// How long a stop may take, as in `daemon`.
pub(crate) const STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// A running daemon.
#[derive(Debug)]
pub struct Process {
    /// Identifies the process; unique within a simulation.
    pub number: u64,
    /// The number of the secret that authenticates datagrams to this process. A restarted daemon
    /// keeps the secret.
    pub secret: u64,
    /// The configuration that the process was started with.
    pub plan: HostPlan,
    /// Batches all store calls of the process's groups, except watches, into requests.
    pub sharing: Sharing,
    /// Whether `sharing` may have requests ready to send.
    pub may_send: bool,
    /// Maps each local group id that the process has ever used to the group's number.
    pub groups: BTreeMap<LocalGroupId, usize>,
    /// The times at which groups of this process ended.
    pub departures: Vec<Duration>,
    /// The id of the first store cluster that responded. The process rejects responses from any
    /// other cluster.
    pub cluster: Option<u64>,
    /// The store requests that are awaiting a response.
    pub pending: Vec<Rc<Request>>,
    /// Responses that the process has not handled yet, with one result for each part of the
    /// request.
    pub inbox: VecDeque<(Rc<Request>, Vec<Outcome>)>,
    /// Evaluates the Consul check of `--check-id`; `None` until the agent is first queried.
    pub check_tracker: Option<CheckTracker>,
    /// The host's health according to the check of `--check-id`.
    pub checked: Health,
    /// Whether the agent last reported the check of `--check-id` in the warning state.
    pub has_warning: bool,
    /// Whether the process has been asked to stop.
    pub is_stopping: bool,
    /// When the process's drivers wake up next, if a wake-up is scheduled.
    pub wake: Option<Duration>,
    /// The number of active faults that keep the process frozen.
    pub frozen: u32,
}

impl Process {
    /// Returns a process that has no groups yet.
    pub fn new(number: u64, secret: u64, plan: HostPlan, sharing: Sharing) -> Self {
        Self {
            number,
            secret,
            plan,
            sharing,
            may_send: false,
            groups: BTreeMap::new(),
            departures: Vec::new(),
            cluster: None,
            pending: Vec::new(),
            inbox: VecDeque::new(),
            check_tracker: None,
            has_warning: false,
            checked: match plan.has_check_id {
                true => Health::Unknown,
                false => Health::Good,
            },
            is_stopping: false,
            wake: None,
            frozen: 0,
        }
    }

    /// Removes `request` from the pending requests, and returns whether it was pending.
    pub fn settle(&mut self, request: &Rc<Request>) -> bool {
        let place = self
            .pending
            .iter()
            .position(|pending| Rc::ptr_eq(pending, request));
        place.map(|place| self.pending.remove(place)).is_some()
    }
}

/// Converts the previous process's session record into a `PreviousSession`, as `runtime::session`
/// does. `same_params` is whether that process ran in the same boot and with the same settings.
pub(crate) fn previous_session(note: SessionRecord, same_params: bool) -> PreviousSession {
    match note {
        SessionRecord::Nothing => PreviousSession::Nothing,
        SessionRecord::Live { name, session } if same_params => {
            PreviousSession::Adoptable { name, session }
        }
        SessionRecord::Creating { name } => PreviousSession::Leftover {
            name,
            session: None,
        },
        SessionRecord::Live { name, session } | SessionRecord::Spent { name, session } => {
            PreviousSession::Leftover {
                name,
                session: Some(session),
            }
        }
    }
}
