//! Pure: reports an operator's pause, which rules out a failover.

use vip_core::election::lock::LockState;
use vip_store::text::cut;

use super::facts::{Election, VerdictFacts};
use super::kind::Kind;
use super::leader::no_leader;
use super::value::Reason;
use super::value::State::{AtRisk, Down, Ready, Unknown};
use crate::status::pause::PauseReport;
use crate::status::why::cannot_lead;

const UNPAUSE: &str = "when the work is done, run `vip-elector unpause`";

/// The most characters that say why the paused leader cannot lead. The description of the pause
/// follows them, and must not be cut off.
const MAX_SITUATION: usize = 160;

/// Returns the group's pause according to the store or, if that cannot be read, the local daemon.
fn report(facts: &VerdictFacts<'_>) -> Option<PauseReport> {
    match facts.election {
        Some(election) => PauseReport::of(election.entries, election.lock),
        None => facts.daemon?.pause.clone(),
    }
}

/// Returns the risks of a pause, or nothing if the group is not paused.
pub(super) fn risks(facts: &VerdictFacts<'_>) -> Vec<Reason> {
    let Some(pause) = report(facts) else {
        return Vec::new();
    };
    let what = match &pause.leader {
        Some(leader) => format!("no host takes over if {leader} fails; {}", pause.describe()),
        None => format!("the next leader will not fail over; {}", pause.describe()),
    };
    let paused = AtRisk.because(Kind::Paused, what, UNPAUSE);
    let ignoring = facts.election.into_iter().flat_map(|election| {
        election.entries.pause.ignored_by.iter().map(|host| {
            let what = format!("{host} ignores the pause, because its vip-elector is too old");
            AtRisk.because(
                Kind::Paused,
                what,
                format!("upgrade or stop vip-elector on {host}"),
            )
        })
    });
    let paused = paused.if_lost(pause.leader.as_deref());
    Vec::from_iter([paused].into_iter().chain(ignoring))
}

/// Returns the problem of a group that has no leader because it waits for its paused leader.
/// Returns `None` if the group is not paused, or if the end of the pause would not give it a leader.
pub(super) fn without_leader(facts: &VerdictFacts<'_>, election: Election<'_>) -> Option<Reason> {
    let pause = report(facts)?;
    let leader = pause.leader.as_deref()?;
    let usual = no_leader(facts, election);
    let state = match usual.state {
        // Only a daemon can tell whether another host's voters still extend its lease.
        Unknown if usual.is(Kind::LongWait) => {
            match facts.daemon.is_some() || facts.own == Some(leader) {
                true => Down,
                false => Unknown,
            }
        }
        Down if !matches!(election.lock, LockState::NotALock { .. }) => Down,
        Down | Unknown | AtRisk | Ready => return None,
    };
    let is_back = election.live().any(|entry| entry.value == leader);
    let (situation, remedy) = match election.unfit.get(leader) {
        _ if is_back => ("is about to lead again".to_owned(), "wait for"),
        Some(why) => (cannot_lead(&why.text), "fix the problem on"),
        None => ("is down, or cannot lead".to_owned(), "bring back"),
    };
    let what = format!(
        "no host leads, because the group is paused and {leader} {}; {}",
        cut(&situation, MAX_SITUATION),
        pause.describe()
    );
    let remedy = format!(
        "{remedy} {leader}, or let another host lead: `vip-elector unpause` ends the pause, and \
         `vip-elector switchover` keeps it"
    );
    Some(state.because(Kind::Paused, what, remedy))
}
