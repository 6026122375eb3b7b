//! Pure: adds the troubles that a command has found on its own machine to a verdict, and removes their symptoms.

use super::leader::is_long_wait;
use super::value::{State, Verdict, code};
use crate::private_etcd::{Effect, Trouble};

impl Verdict {
    /// Returns whether a trouble fits what else is known. A member that has crashed a moment ago may be back, and a daemon may
    /// run without its unit.
    pub(crate) fn agrees_with(&self, trouble: &Trouble, has_daemon: bool) -> bool {
        let of_store = [code::STORE_QUORUM, code::STORE_SILENT, code::STORE_TROUBLE];
        let mut all = self.reasons.iter().chain(&self.notes);
        match trouble.effect {
            Effect::MemberDown => {
                matches!(self.state, State::Down | State::Unknown)
                    || all.any(|reason| of_store.contains(&&*reason.code))
            }
            Effect::DaemonDown => !has_daemon,
            Effect::LockedOut | Effect::Later => true,
        }
    }

    /// Puts this machine's troubles before what follows from them.
    pub(crate) fn explain_by(&mut self, troubles: &[Trouble], is_store_silent: bool) {
        // `AtRisk` would imply that the address is served.
        let risk = if self.state == State::Unknown {
            State::Unknown
        } else {
            State::AtRisk
        };
        let state = if is_store_silent {
            self.state.max(risk)
        } else {
            risk
        };
        let (mut causes, mut later) = (Vec::new(), Vec::new());
        for Trouble {
            effect,
            what,
            remedy,
        } in troubles
        {
            // Drop the daemon's reason for the same trouble, which has less detail.
            self.reasons.retain(|reason| reason.remedy != *remedy);
            let (code, symptoms): (_, &[&str]) = match effect {
                Effect::LockedOut => (
                    code::CERTIFICATE,
                    &[
                        code::CERTIFICATE,
                        code::STORE_SILENT,
                        code::STORE_TROUBLE,
                        code::STORE_QUORUM,
                    ],
                ),
                Effect::MemberDown => (code::STORE_QUORUM, &[code::STORE_QUORUM]),
                Effect::DaemonDown => (code::NO_STANDBY, &[]),
                Effect::Later => {
                    later.push(risk.because(code::STORE_TROUBLE, what, remedy));
                    continue;
                }
            };
            let replaced = self.reasons.iter().find(|reason| reason.code == code);
            causes.push(
                state
                    .because(code, what, remedy)
                    .if_lost(replaced.and_then(|reason| reason.machine.as_deref())),
            );
            for reasons in [&mut self.reasons, &mut self.notes] {
                reasons.retain(|reason| !symptoms.contains(&&*reason.code));
            }
        }
        self.reasons.splice(..0, causes);
        self.reasons.extend(later);
        self.rank();
    }

    /// Says that this host has an address that no daemon has added. `leader` is another host that has it, too.
    pub(crate) fn add_hand_made(
        &mut self,
        addresses: &str,
        leader: Option<&str>,
        is_healthy: bool,
    ) {
        let wait = self
            .reasons
            .iter()
            .find(|reason| is_long_wait(reason))
            .cloned();
        let symptoms = [
            code::NO_ADDRESS,
            code::NO_LEADER,
            code::CUT_OFF,
            code::CLOSED_PORT,
            code::STORE_QUORUM,
            code::STORE_SILENT,
        ];
        self.reasons
            .retain(|reason| !symptoms.contains(&&*reason.code));
        let what = format!("{addresses} was added by hand on this host");
        let remedy =
            |when| format!("remove it {when}; sudo vip-elector status prints the commands");
        let in_time = remedy("BEFORE another host is switched on")
            + &String::from_iter(wait.map(|wait| {
                format!(
                    "; nobody serves then while the hosts wait for the lost leader: {}",
                    wait.remedy
                )
            }));
        let reason = match leader {
            Some(leader) => State::Down.because(
                code::TWO_HOLDERS,
                format!("{what}, and {leader} leads"),
                remedy("now"),
            ),
            None if is_healthy => State::AtRisk.because(
                code::BY_HAND,
                format!("{what}, and nothing moves or removes it"),
                in_time,
            ),
            None => State::Down.because(
                code::BY_HAND,
                format!("{what}, whose health check fails"),
                in_time,
            ),
        };
        self.reasons.insert(0, reason);
        self.rank();
    }

    fn rank(&mut self) {
        self.reasons
            .sort_by_key(|reason| std::cmp::Reverse(reason.state));
        if let Some(worst) = self.reasons.first() {
            (self.state, self.within_ms) = (worst.state, None);
        }
    }
}
