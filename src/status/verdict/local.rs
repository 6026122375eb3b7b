//! Pure: adds the problems that a command has found on its own machine to a verdict, and removes
//! the reasons that are only their symptoms.

use super::kind::Kind;
use super::value::State::{AtRisk, Down, Unknown};
use super::value::{Reason, Verdict};
use crate::private_etcd::{Effect, EtcdProblem};

const IF_REFUSED: &str =
    "give this command the daemon's credentials; `sudo vip-elector doctor` shows what is missing";

impl From<Effect> for Kind {
    fn from(effect: Effect) -> Self {
        match effect {
            Effect::LockedOut => Self::LockedOut,
            Effect::MemberDown => Self::MemberDown,
            Effect::DaemonDown => Self::DaemonDown,
            Effect::DiskFills => Self::DiskFills,
            Effect::Refused | Effect::Latent => Self::FailsLater,
        }
    }
}

impl Verdict {
    /// Returns whether the group's state, as this verdict describes it, confirms a `problem` that a
    /// CLI command has found on its own machine. For example, if the local etcd member is down, the
    /// verdict should show trouble with the store.
    ///
    /// The local finding alone can be wrong. An etcd member that has just crashed may be running
    /// again, or the daemon may run outside its systemd unit.
    pub(crate) fn agrees_with(&self, problem: &EtcdProblem, has_daemon: bool) -> bool {
        let of_store = [Kind::StoreQuorum, Kind::StoreSilent, Kind::StoreTrouble];
        let mut all = self.reasons_and_notes();
        match problem.effect {
            Effect::MemberDown => {
                matches!(self.state, Down | Unknown) || all.any(|reason| reason.is_any(&of_store))
            }
            Effect::DaemonDown => !has_daemon,
            Effect::LockedOut | Effect::Refused | Effect::DiskFills | Effect::Latent => true,
        }
    }

    /// Adds the `problems` found on this machine to the verdict, as root causes, and removes the
    /// reasons that are merely their symptoms.
    ///
    /// A problem that already has an effect is inserted ahead of the existing reasons. One that
    /// will only cause trouble later is appended.
    pub(crate) fn explain_by(&mut self, problems: &[EtcdProblem], is_store_unreachable: bool) {
        // If the verdict is `Unknown`, give the added problems that severity too. `AtRisk` would
        // imply that the VIP is served.
        let is_unknown = self.state == Unknown;
        let risk = if is_unknown { Unknown } else { AtRisk };
        let state = match is_store_unreachable {
            true => self.state.max(risk),
            false => risk,
        };
        let (mut causes, mut later) = (Vec::new(), Vec::new());
        for problem in problems {
            let (kind, what, remedy) = (Kind::from(problem.effect), &problem.what, &problem.remedy);
            if problem.effect.is_latent() {
                later.push(risk.because(kind, what, remedy));
            } else {
                let replaced = self
                    .reasons
                    .iter()
                    .find(|reason| reason.code == kind.code());
                let machine = replaced.and_then(|reason| reason.machine.as_deref());
                causes.push(state.because(kind, what, remedy).if_lost(machine));
            }
            self.hide_symptoms(kind);
            self.notes.retain(|note| !note.is_any(kind.rules().hides));
        }
        self.reasons.splice(..0, causes);
        self.reasons.extend(later);
        self.rank();
    }

    /// Adds the finding that `addresses` were added on this host manually. `leader` is the other
    /// host, if any, that holds them as leader.
    pub(crate) fn add_manual_vip(
        &mut self,
        addresses: &str,
        leader: Option<&str>,
        is_healthy: bool,
    ) {
        let remedy =
            |when| format!("remove the VIP {when}; `sudo vip-elector status` prints the commands");
        let mut in_time = remedy("BEFORE another host is powered on");
        if let Some(wait) = self.find(Kind::LongWait) {
            in_time += "; the VIP is then down while the hosts wait for the lost leader; ";
            in_time += &wait.remedy;
        }
        self.hide_symptoms(Kind::ServedByHand);
        let what = |rest: &str| format!("{addresses} was added manually on this host, {rest}");
        let reason = match leader {
            Some(leader) => {
                let what = what(&format!("but {leader} is the leader"));
                Down.because(Kind::TwoHolders, what, remedy("now"))
            }
            None if is_healthy => {
                let what = what("so it will not fail over or be removed automatically");
                AtRisk.because(Kind::ServedByHand, what, in_time)
            }
            None => Down.because(
                Kind::ServedByHand,
                what("whose health check fails"),
                in_time,
            ),
        };
        self.reasons.insert(0, reason);
        self.rank();
    }

    /// Replaces the advice "check again in a few seconds" with advice about credentials. Call this
    /// if the store has denied access to this CLI command.
    ///
    /// "Check again" is a placeholder that lasts until the daemon has seen the same problem for a
    /// while. If only the command lacks access, the daemon never sees the problem, so the
    /// placeholder would stay forever.
    pub(crate) fn explain_refusal(&mut self) {
        for reason in &mut self.reasons {
            if reason.is(Kind::StoreSilent) && reason.postponed.take().is_some() {
                reason.remedy = IF_REFUSED.to_owned();
            }
        }
    }

    /// Adds a risk that a command has found, unless the verdict already has a reason with the same
    /// code.
    pub(crate) fn add_risk(&mut self, risk: &Reason) {
        if self.reasons.iter().all(|reason| reason.code != risk.code) {
            self.reasons.push(risk.clone());
            if self.state == Unknown {
                self.drop_risks();
            }
            self.rank();
        }
    }

    fn rank(&mut self) {
        self.reasons
            .sort_by_key(|reason| std::cmp::Reverse(reason.state));
        if let Some(worst) = self.reasons.first() {
            (self.state, self.within_ms) = (worst.state, None);
        }
    }
}
