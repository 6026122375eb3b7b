//! Pure: evaluates this host's health, from one run of the health check and from the running
//! daemon's report.

use vip_core::election::cause::Cause;
use vip_store::explanation::Explanation;
use vip_store::text::shell_word;

use super::AS_ROOT;
use super::report::{Findings, Level, Subject};
use crate::config::{Probe, ProbeTarget};
use crate::health::{ProbeResult, UNIT_ADVICE, script};
use crate::process::command::SCRIPTS_DROP_IN;
use crate::system::unit::Unit;
use crate::wording::Wording;

/// What is known about this host's health.
#[derive(Clone, Debug)]
pub(crate) struct Facts {
    /// The configured health probe, and the result of running it once.
    pub probe: Option<(Probe, ProbeResult)>,
    /// Whether `doctor` runs as root or as the daemon's user, so that a failing health command is
    /// meaningful.
    pub is_daemons_user: bool,
    /// Whether a daemon is running.
    pub runs: bool,
    /// Whether a daemon is running and does not answer.
    pub is_silent: bool,
    /// Whether the running daemon considers this host healthy, with its explanation; `None` if it
    /// reports no health state.
    pub daemon: Option<(bool, String)>,
    /// Whether the daemon's explanation of its health state refers to a Consul check.
    pub is_about_check: bool,
}

/// Adds the findings about this host's health.
pub(crate) fn judge(facts: &Facts, findings: &mut Findings) {
    if facts.is_silent {
        findings.problem(
            Subject::Daemon,
            "the daemon of this host runs, and does not answer".to_owned(),
            "if it was not started a moment ago, restart its unit",
        );
    }
    // Do not report a failing Consul check again if the Consul findings already cover it.
    let check_fails =
        findings.has(|one| (one.level, one.about) == (Level::Problem, Subject::Check));
    if let Some((probe, tried)) = &facts.probe {
        judge_probe(probe, tried, facts, findings);
    } else if let Some((false, health)) = &facts.daemon
        && !(check_fails && facts.is_about_check)
    {
        findings.problem(
            Subject::Health,
            format!("the daemon finds this host not healthy: {health}"),
            "this host does not lead until that is corrected",
        );
    }
}

fn judge_probe(probe: &Probe, tried: &ProbeResult, facts: &Facts, findings: &mut Findings) {
    let (target, what) = (&probe.what, probe.what.with_value());
    let is_command = target.has_command();
    match (tried, &facts.daemon) {
        (ProbeResult::NotAsked(why), _) => findings.unknown(
            Subject::Health,
            format!("{what} {why}"),
            match matches!(target, ProbeTarget::Unit(_)) {
                true => UNIT_ADVICE,
                false => "see that processes can be started (ulimit -u), and look again",
            },
        ),
        (ProbeResult::Answered(Ok(())), Some((false, health))) => findings.warning(
            Subject::Health,
            format!("{what} passes now, but the daemon finds this host not healthy: {health}"),
            format!(
                "look again: the daemon believes {} good answers in a row; {}",
                probe.rise,
                differs(target)
            ),
        ),
        (ProbeResult::Answered(Ok(())), Some((true, _)) | None) => {
            let outside = match is_command && !facts.runs {
                true => " here; ask again while the daemon runs, to try it in the daemon's sandbox",
                false => "",
            };
            findings.ok(Subject::Health, format!("{what} passes{outside}"));
        }
        (ProbeResult::Answered(Err(why)), _) if is_command && !facts.is_daemons_user => findings
            .unknown(
                Subject::Health,
                why.map(|why| format!("{what} {why}, run by this user, who is not the daemon's")),
                AS_ROOT,
            ),
        (ProbeResult::Answered(Err(why)), Some((true, _))) => findings.warning(
            Subject::Health,
            why.map(|why| format!("{what} {why}, and the daemon still finds this host healthy")),
            format!(
                "look again: the daemon believes {} failures in a row; {}",
                probe.fall,
                differs(target)
            ),
        ),
        (ProbeResult::Answered(Err(why)), Some((false, _)) | None) => findings.problem(
            Subject::Health,
            why.map(|why| {
                if facts.runs && facts.daemon.is_none() {
                    format!("{what} {why}; what the running daemon finds is not known")
                } else if probe.only_prefers {
                    format!("{what} {why}: this host leads only while no other passes")
                } else {
                    format!("{what} {why}: this host does not lead")
                }
            }),
            remedy(target, why),
        ),
    }
}

/// Reports a systemd unit in the health check that does not exist, or that stays active even if its
/// service dies.
pub(super) fn judge_unit(name: &str, unit: &Unit, findings: &mut Findings) {
    if unit.get("LoadState") == "not-found" {
        findings.problem(
            Subject::Health,
            format!("there is no unit {name} for the health check"),
            "install it, or correct health-unit and reload",
        );
    } else if unit.get("SubState") == "exited" {
        let real = match unit.get("ConsistsOf") {
            "" => "the unit that runs the service".to_owned(),
            parts => parts.replace(' ', " or "),
        };
        findings.warning(
            Subject::Health,
            format!("{name} is active without a process that systemd watches, so the health check passes even if the service dies"),
            format!("set health-unit to {real}, or add health-port; then reload"),
        );
    }
}

/// Reports each script line in the health command that stops keepalived instead of exiting with a
/// failure.
pub(super) fn judge_stops(stops: &[String], findings: &mut Findings) {
    for stop in stops {
        findings.problem(Subject::Health, stop, script::ADVICE);
    }
}

/// Warns that no health check is configured.
pub(super) fn judge_lack(store: &Wording, findings: &mut Findings) {
    findings.warning(
        Subject::Health,
        "there is no health check: this host leads even if its service stops".to_owned(),
        format!("set {}", store.health_checks),
    );
}

fn remedy(what: &ProbeTarget, why: &Explanation) -> String {
    if let Some(Cause::Tls { remedy }) = why.causes.iter().find(|cause| cause.is_tls()) {
        return remedy.clone();
    }
    let option = what.option();
    match what {
        ProbeTarget::Url(_)
        | ProbeTarget::Port(_)
        | ProbeTarget::LocalPort(_)
        | ProbeTarget::All(_) => {
            format!("start what should answer there, or correct --{option}")
        }
        ProbeTarget::Unit(unit) if why.causes.contains(&Cause::UnitStarting) => {
            format!(
                "it is starting; if that does not end, see `systemctl status {}`",
                shell_word(unit)
            )
        }
        ProbeTarget::Unit(unit) => format!(
            "systemctl start {0}, and see `systemctl status {0}`; or correct --{option}",
            shell_word(unit)
        ),
        ProbeTarget::Interface(name) => format!(
            "see `ip link show {}`, or correct --{option}",
            shell_word(name)
        ),
        ProbeTarget::Command(_) => format!("correct the service or --{option}; {SCRIPTS_DROP_IN}"),
    }
}

/// Returns the advice to print when `doctor`'s run of the health check disagrees with the daemon's
/// result.
fn differs(what: &ProbeTarget) -> &'static str {
    let is_unit = |part: &ProbeTarget| matches!(part, ProbeTarget::Unit(_));
    if what.has_command() {
        "if that stays so, reload it in case it runs other settings, and see what its unit has for Environment="
    } else if what.parts().iter().any(is_unit) {
        "if that stays so, reload it in case it runs other settings, and see that vip-elector-is-active.socket is active"
    } else {
        "if that stays so, reload it in case it runs other settings"
    }
}

#[cfg(test)]
mod tests;
