//! Pure: one run of the daemon: what its groups have in common.

use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::time::Duration;

use vip_core::election::check::CheckJudge;
use vip_core::election::health::Health;
use vip_core::election::note::{PreviousSession, SessionRecord};
use vip_core::sharing::{LocalGroupId, Sharing};
use vip_store::Outcome;

use crate::request::Request;
use crate::schedule::HostPlan;

/// How long a stop may take, as in `daemon`.
pub(crate) const STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// A running daemon.
#[derive(Debug)]
pub struct Process {
    /// A number that is unique in a simulation.
    pub number: u64,
    /// A number that tells the secrets apart by which others know this process. One that is started
    /// again keeps the secret.
    pub secret: u64,
    /// The configuration that it was started with.
    pub plan: HostPlan,
    /// Makes requests of all calls but watches.
    pub sharing: Sharing,
    /// Whether that may have requests to send.
    pub may_send: bool,
    /// The group of each id that it has ever used.
    pub groups: BTreeMap<LocalGroupId, usize>,
    /// When groups of it have ended.
    pub departures: Vec<Duration>,
    /// The id of the cluster that has answered it first. It takes no answer from another one.
    pub cluster: Option<u64>,
    /// Requests without an answer.
    pub pending: Vec<Rc<Request>>,
    /// The results that it has not handled yet, one for each part of their request.
    pub inbox: VecDeque<(Rc<Request>, Vec<Outcome>)>,
    /// The judge of the check of `--check-id`, once the agent was asked about it.
    pub judge: Option<CheckJudge>,
    /// What that check says about the health of the host.
    pub checked: Health,
    /// Whether the agent has last shown that check as warning.
    pub has_warning: bool,
    /// Whether it was told to stop.
    pub is_stopping: bool,
    /// When its drivers wake up next, if that is scheduled.
    pub wake: Option<Duration>,
    /// How many active faults freeze it.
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
            judge: None,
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

    /// Stops waiting for the answer to a request. Returns whether it did wait.
    pub fn settle(&mut self, request: &Rc<Request>) -> bool {
        let place = self.pending.iter().position(|it| Rc::ptr_eq(it, request));
        place.map(|place| self.pending.remove(place)).is_some()
    }
}

/// Returns what the previous process left, as `runtime::session` judges its note. `same_terms` says
/// whether that process ran in the same boot and with the same settings.
pub(crate) fn previous_session(note: SessionRecord, same_terms: bool) -> PreviousSession {
    match note {
        SessionRecord::Nothing => PreviousSession::Nothing,
        SessionRecord::Live { name, session } if same_terms => {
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
