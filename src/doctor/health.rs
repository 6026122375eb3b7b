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

const IF_UNIT_MISSING: &str = "install the unit, or correct health-unit and reload";

/// What is known about this host's health in the groups that have one health check.
#[derive(Clone, Debug)]
pub(crate) struct HealthFacts {
    /// The group's name, if the check applies to just one of several groups.
    pub group: Option<String>,
    /// The configured health probe, and the result of running it once.
    pub probe: Option<(Probe, ProbeResult)>,
    /// Whether `doctor` runs as root or as the daemon's user, so that a failing health command is
    /// meaningful.
    pub is_daemons_user: bool,
    /// Whether a daemon is running.
    pub runs: bool,
    /// Whether the running daemon considers this host healthy, with its explanation; `None` if it
    /// reports no health state.
    pub daemon: Option<(bool, String)>,
    /// Whether the daemon's explanation of its health state refers to a Consul check.
    pub is_about_check: bool,
}

/// Reports a daemon that is running, but does not answer.
pub(super) fn report_unresponsive(findings: &mut Findings) {
    findings.problem(
        Subject::Daemon,
        "the daemon on this host is running, but does not respond".to_owned(),
        "restart the daemon's service, unless it has only just started",
    );
}

/// Adds the findings about this host's health.
pub(crate) fn evaluate(facts: &HealthFacts, all: &mut Findings) {
    // Do not report a failing Consul check again if the Consul findings already cover it.
    let check_fails = all.has(|one| (one.level, one.about) == (Level::Problem, Subject::Check));
    let mut findings = Findings::of(facts.group.as_deref());
    if let Some((probe, tried)) = &facts.probe {
        evaluate_probe(probe, tried, facts, &mut findings);
    } else if let Some((false, health)) = &facts.daemon
        && !(check_fails && facts.is_about_check)
    {
        findings.problem(
            Subject::Health,
            format!("the daemon reports this host as unhealthy: {health}"),
            "fix the failing check; until then, this host cannot become the leader",
        );
    }
    all.append(findings);
}

fn evaluate_probe(
    probe: &Probe,
    tried: &ProbeResult,
    facts: &HealthFacts,
    findings: &mut Findings,
) {
    let (target, what) = (&probe.what, probe.what.with_value());
    let is_command = target.has_command();
    match (tried, &facts.daemon) {
        (ProbeResult::NotRun(why), _) => findings.unknown(
            Subject::Health,
            format!("{what} {why}"),
            match matches!(target, ProbeTarget::Unit(_)) {
                true => UNIT_ADVICE,
                false => "check the process limit (ulimit -u), then rerun doctor",
            },
        ),
        (ProbeResult::Answered(Ok(())), Some((false, health))) => findings.warning(
            Subject::Health,
            format!("{what} passes now, but the daemon reports this host as unhealthy: {health}"),
            format!(
                "rerun doctor, because the daemon waits for consecutive passes ({} needed); {}",
                probe.rise,
                disagreement_advice(target)
            ),
        ),
        (ProbeResult::Answered(Ok(())), Some((true, _)) | None) => {
            let outside = match is_command && !facts.runs {
                true => " in this shell; rerun doctor while the daemon is running, to test it in the daemon's sandbox",
                false => "",
            };
            findings.ok(Subject::Health, format!("{what} passes{outside}"));
        }
        (ProbeResult::Answered(Err(why)), _) if is_command && !facts.is_daemons_user => findings
            .unknown(
                Subject::Health,
                why.map(|why| format!("{what} {why} (run as the current user, not as the daemon's user)")),
                AS_ROOT,
            ),
        // A failure may be transient, unless the unit does not exist.
        (ProbeResult::Answered(Err(why)), Some((true, _))) if !why.causes.contains(&Cause::UnitMissing) => findings.warning(
            Subject::Health,
            why.map(|why| format!("{what} {why}, but the daemon still reports this host as healthy")),
            format!(
                "rerun doctor, because the daemon waits for consecutive failures ({} needed); {}",
                probe.fall,
                disagreement_advice(target)
            ),
        ),
        (ProbeResult::Answered(Err(why)), _) => findings.problem(
            Subject::Health,
            why.map(|why| {
                if facts.runs && facts.daemon.is_none() {
                    format!("{what} {why}; the running daemon's own result is unknown")
                } else if probe.only_prefers {
                    format!("{what} {why}; this host can be the leader only while no other host is healthy")
                } else {
                    format!("{what} {why}; this host cannot become the leader")
                }
            }),
            remedy(target, why),
        ),
    }
}

/// Reports a systemd unit in the health check that does not exist, or that stays active even if its
/// service dies.
pub(super) fn evaluate_unit(name: &str, unit: &Unit, findings: &mut Findings) {
    if unit.get("LoadState") == "not-found" {
        // The result of the health check may already name this unit.
        let is_about_unit = |what: &str| what.contains(&format!(" {name} "));
        if !findings.has(|one| one.causes.contains(&Cause::UnitMissing) && is_about_unit(&one.what))
        {
            let what = format!("the health check's unit {name} does not exist");
            findings.problem(Subject::Health, what, IF_UNIT_MISSING);
        }
    } else if unit.get("SubState") == "exited" {
        let real = match unit.get("ConsistsOf") {
            "" => "the unit that runs the service".to_owned(),
            parts => parts.replace(' ', " or "),
        };
        findings.warning(
            Subject::Health,
            format!("{name} is active without a process that systemd watches, so the health check may pass even if the service dies"),
            format!("set health-unit to {real}, or add health-port; then reload"),
        );
    }
}

/// Reports each script line in the health command that stops keepalived instead of exiting with a
/// failure.
pub(super) fn evaluate_keepalived_stops(stops: &[String], findings: &mut Findings) {
    for stop in stops {
        findings.problem(Subject::Health, stop, script::ADVICE);
    }
}

/// Warns that no health check is configured.
pub(super) fn warn_of_missing_check(store: &Wording, findings: &mut Findings) {
    findings.warning(
        Subject::Health,
        "no health check is configured, so the VIP stays on this host even if its service stops"
            .to_owned(),
        format!("set {}", store.health_checks),
    );
}

fn remedy(what: &ProbeTarget, why: &Explanation) -> String {
    if let Some(Cause::Tls { remedy }) = why.causes.iter().find(|cause| cause.is_tls()) {
        return remedy.clone();
    }
    let part = why.causes.iter().find_map(|cause| {
        let Cause::StoppedPart(name) = cause else {
            return None;
        };
        Some(ProbeTarget::Unit(name.clone()))
    });
    // Starting a wrapper unit that is already active may not start the service behind it.
    let what = part.as_ref().unwrap_or(what);
    let option = what.option();
    match what {
        ProbeTarget::Url(_)
        | ProbeTarget::Port(_)
        | ProbeTarget::LocalPort(_)
        | ProbeTarget::All(_) => {
            format!("start the service that is being checked, or correct --{option}")
        }
        ProbeTarget::Unit(_) if why.causes.contains(&Cause::UnitMissing) => {
            IF_UNIT_MISSING.to_owned()
        }
        ProbeTarget::Unit(unit) if why.causes.contains(&Cause::UnitStarting) => {
            format!(
                "wait for the unit to finish starting; if it hangs, check `systemctl status {}`",
                shell_word(unit)
            )
        }
        ProbeTarget::Unit(unit) if part.is_some() => format!(
            "run `systemctl start {0}` and check `systemctl status {0}`; if another program, such \
             as Patroni, runs the service, replace health-unit with health-port instead",
            shell_word(unit)
        ),
        ProbeTarget::Unit(unit) => format!(
            "run `systemctl start {0}` and check `systemctl status {0}`, or correct --{option}",
            shell_word(unit)
        ),
        ProbeTarget::Interface(name) => format!(
            "check `ip link show {}`, or correct --{option}",
            shell_word(name)
        ),
        ProbeTarget::Command(_) => {
            format!("fix the service, or correct --{option}; {SCRIPTS_DROP_IN}")
        }
    }
}

/// Returns the advice to print when `doctor`'s run of the health check disagrees with the daemon's
/// result.
fn disagreement_advice(what: &ProbeTarget) -> &'static str {
    let is_unit = |part: &ProbeTarget| matches!(part, ProbeTarget::Unit(_));
    if what.has_command() {
        "if the results still differ, reload the daemon in case its settings are outdated, and check Environment= in its unit"
    } else if what.parts().iter().any(is_unit) {
        "if the results still differ, reload the daemon in case its settings are outdated, and check that vip-elector-is-active.socket is active"
    } else {
        "if the results still differ, reload the daemon in case its settings are outdated"
    }
}

#[cfg(test)]
mod tests;
