//! Pure: evaluates Consul for `doctor`: endpoints, servers, the ACL token and its permissions, the
//! agent, and health checks.

use std::collections::BTreeSet;
use std::time::Duration;

use vip_core::election::call::{Failure, FailureKind};
use vip_core::election::cause::Cause;
use vip_core::election::health::Health;
use vip_store::admin::{Check, CheckState};
use vip_store::consul::probe::{AgentSettings, CheckSettings, Token, Verdict};
use vip_store::consul::{GOES_WITHOUT_TOKEN, refused_check};

use super::agent;
use super::report::{Findings, Subject};
use crate::config::duration::{self, Go};
use crate::health::{Warning, is_of_check};
use crate::status::GroupReport;

/// The facts gathered from Consul.
#[derive(Clone, Debug)]
pub(crate) struct ConsulFacts {
    /// The endpoints in the order of the configuration.
    pub endpoints: Vec<Endpoint>,
    /// The number of Consul servers that vote in Raft; `None` if the request failed.
    pub peers: Option<usize>,
    /// The ACL token as Consul describes it; `Ok(None)` if ACLs are disabled.
    pub token: Result<Option<Token>, Failure>,
    /// Whether the token is read from a file, and so can be replaced while the daemon runs.
    pub token_from_file: bool,
    /// True if `doctor` was run without an ACL token while a daemon may be running on this host. A
    /// denied request then says nothing about the daemon's own token.
    pub lacks_daemons_token: bool,
    /// The ACL rules that the daemon needs, each with whether the token has it.
    pub rights: Vec<RuleCheck>,
    /// The settings of the Consul agent.
    pub agent: Result<AgentSettings, Failure>,
    /// The minimum and maximum session TTL that the Consul servers accept, as Go duration strings.
    pub ttl_bounds: Option<(String, String)>,
    /// Each configured `--check-id` with its Consul health check; `Ok(None)` if the agent shows no
    /// such check.
    pub checks: Vec<(String, Result<Option<Check>, Failure>)>,
    /// Whether Consul's maintenance mode, on this node or on the health check's service, prevents
    /// this host from leading.
    pub maintenance: Result<Health, Failure>,
    /// The IDs of Consul's script checks. Empty unless a configured check is in the `warning`
    /// state.
    pub scripts: BTreeSet<String>,
    /// The local Consul agent's command line and config files; `None` if no agent process was
    /// found.
    pub agent_startup: Option<agent::AgentFacts>,
    /// True if vip-manager's config file has an ACL token, but the client does not send it. A test
    /// has shown that this token lacks the permissions for an election, while requests without a
    /// token have them.
    pub omits_token: bool,
}

impl ConsulFacts {
    /// Returns whether denied requests and hidden results can be blamed on the ACL token.
    ///
    /// They cannot while the Consul servers are unavailable, because the agent is then unable to
    /// resolve the token and may deny everything.
    fn is_token_checked(&self) -> bool {
        let is_unanswered = |failure: &Failure| failure.kind != FailureKind::Denied;
        has_leader(&self.endpoints) && !self.token.as_ref().is_err_and(is_unanswered)
    }

    /// Infers the state of the Consul health check `known` from the daemon's report, when our ACL
    /// token may not read the check.
    ///
    /// A daemon can become a candidate only if the check exists. If the check is critical, Consul
    /// says so when it refuses to create the daemon's session. A daemon that cannot lead for
    /// another reason, such as a drain, has no evidence either way.
    pub(super) fn infer_check_from_daemon(&mut self, known: &str, daemon: &GroupReport) {
        let has_acl = !matches!(self.token, Ok(None)) && !self.lacks_daemons_token;
        // The daemon's report quotes the error with which Consul refused to create a session.
        let refusal = daemon.trouble.as_deref().and_then(refused_check);
        let is_critical = refusal == Some(Cause::CriticalCheck(known.to_owned()));
        for (id, check) in &mut self.checks {
            if !(has_acl && id == known && matches!(check, Ok(None))) {
                continue;
            }
            if is_critical {
                *check = Ok(Some(Check {
                    id: id.clone(),
                    node: String::new(),
                    service: None,
                    state: CheckState::Critical,
                    output: "the token may not read the check's output".to_owned(),
                    notes: String::new(),
                }));
            } else if daemon.candidate {
                let message = format!("check '{id}' exists, but the token may not read it");
                *check = Err(Failure::new(FailureKind::Denied, message));
            } else if refusal.is_none() && !is_of_check(&daemon.health) {
                let message = format!(
                    "cannot tell whether check '{id}' exists, because the token may not be allowed to read it"
                );
                *check = Err(Failure::new(FailureKind::Denied, message));
            }
        }
    }
}

/// A Consul endpoint, with its response to a request for the Raft leader.
#[derive(Clone, Debug)]
pub(crate) struct Endpoint {
    /// The endpoint as it is configured.
    pub label: String,
    /// Whether the endpoint is on this host; `None` if that is unknown, as for a DNS name.
    pub local: Option<bool>,
    /// The Raft leader that the endpoint reports, `Ok(None)` if it knows none, or the request's
    /// error.
    pub answer: Result<Option<String>, Failure>,
    /// The duration of the request.
    pub took: Duration,
}

/// Returns whether an endpoint knows a raft leader.
pub(super) fn has_leader(endpoints: &[Endpoint]) -> bool {
    let mut answers = endpoints.iter().map(|endpoint| &endpoint.answer);
    answers.any(|answer| matches!(answer, Ok(Some(_))))
}

/// An ACL rule that the token needs.
#[derive(Clone, Debug)]
pub(crate) struct RuleCheck {
    /// The rule as it is written in a policy.
    pub rule: String,
    /// A sentence that describes what happens if the token lacks the rule.
    pub without: String,
    /// The result of testing whether the token has the rule.
    pub verdict: Verdict,
    /// True if no host can become leader without the rule.
    pub vital: bool,
}

/// What the configuration requires of Consul.
#[derive(Clone, Debug)]
pub(crate) struct Requirements {
    /// The TTLs of the sessions.
    pub ttls: BTreeSet<Duration>,
    /// The limit on Consul's response time. If Consul is slower, a leader cannot renew its lease in
    /// time.
    pub max_response_time: Duration,
}

/// `doctor` warns if a Consul health check can take longer than this to detect a failure. A failed
/// service would then be replaced more slowly than a dead host, which is unlikely to be intended.
const SLOW_CHECK: Duration = Duration::from_secs(15);

/// Consul's default timeout for a check that sets none, unless the check is a script.
const CHECK_TIMEOUT: Duration = Duration::from_secs(10);

/// Consul's default timeout for a script check.
const SCRIPT_TIMEOUT: Duration = Duration::from_secs(30);

const RERUN_ADVICE: &str = "rerun doctor once Consul's servers respond";

/// The advice to print when `doctor` was run without the daemon's token.
const PASS_TOKEN_ADVICE: &str = crate::wording::CONSUL.give_credentials;

/// Adds the findings about Consul.
pub(super) fn evaluate(facts: &ConsulFacts, wanted: &Requirements, findings: &mut Findings) {
    if facts.omits_token {
        let (what, remedy) = GOES_WITHOUT_TOKEN;
        findings.warning(Subject::Token, what, remedy);
    }
    let reached = facts.endpoints.iter().any(|one| one.answer.is_ok());
    for endpoint in &facts.endpoints {
        evaluate_endpoint(endpoint, reached, wanted, findings);
    }
    if !reached {
        return;
    }
    if let Some(count @ 3..) = facts.peers {
        findings.ok(Subject::Servers, format!("Consul has {count} servers"));
    }
    evaluate_token(facts, findings);
    for ttl in &wanted.ttls {
        evaluate_ttl(facts.ttl_bounds.as_ref(), *ttl, findings);
    }
    evaluate_agent(&facts.agent, findings);
    for (id, check) in &facts.checks {
        evaluate_check(id, check, facts, findings);
    }
    evaluate_maintenance(&facts.maintenance, findings);
}

fn evaluate_endpoint(
    one: &Endpoint,
    reached: bool,
    wanted: &Requirements,
    findings: &mut Findings,
) {
    let (label, took) = (&one.label, one.took);
    match &one.answer {
        Err(why) if why.has(&Cause::OtherCluster) => findings.problem(
            Subject::Consul,
            why,
            "list the agents of only one Consul cluster; each cluster would elect its own leader (split brain)",
        ),
        Err(why) if reached => findings.warning(
            Subject::Consul,
            why,
            format!("check that {label} is running and reachable, or remove it from the endpoints"),
        ),
        Err(why) if why.causes.iter().any(Cause::may_be_tls) => findings.problem(Subject::Consul, why, "fix the TLS settings; the Consul agent itself is reachable"),
        Err(why) => findings.problem(
            Subject::Consul,
            why,
            "check that the Consul agent is running and can reach its servers, or correct --addr or dcs-endpoints",
        ),
        Ok(None) => findings.problem(
            Subject::Consul,
            format!("{label} responds, but reports no raft leader"),
            "check the servers with `consul operator raft list-peers`. Do not stop or restart any vip-elector, \
             because no failover is possible until Consul has a raft leader",
        ),
        Ok(Some(leader)) if took > wanted.max_response_time / 2 => findings.warning(
            Subject::Consul,
            format!(
                "{label} took {} ms to respond, and at {} ms the leader loses the VIP; the raft leader is {leader}",
                took.as_millis(),
                wanted.max_response_time.as_millis()
            ),
            "find out why Consul is slow, or raise --lock-delay",
        ),
        Ok(Some(leader)) => findings.ok(
            Subject::Consul,
            format!(
                "{label} responds within {} ms; the raft leader is {leader}",
                took.as_millis() + 1
            ),
        ),
    }
    if one.local == Some(false) && one.answer.is_ok() {
        findings.warning(
            Subject::Consul,
            format!("the Consul agent at {label} is not on this host"),
            "run a Consul agent on each host and use the local agent, because sessions and checks belong to \
             the agent's node",
        );
    }
}

/// Adds the findings about the ACL token and, if Consul recognises the token, about its
/// permissions.
fn evaluate_token(facts: &ConsulFacts, findings: &mut Findings) {
    let token = match &facts.token {
        Ok(None) => {
            let what = "Consul's ACLs are disabled, so no token is needed";
            return findings.ok(Subject::Token, what);
        }
        token if !facts.is_token_checked() => {
            let why = token.as_ref().err().map(|failure| failure.message.as_str());
            let why = why.unwrap_or("Consul has no raft leader");
            let what = format!("cannot check the token or its permissions: {why}");
            return findings.unknown(Subject::Token, what, RERUN_ADVICE);
        }
        Err(_) | Ok(Some(_)) if facts.lacks_daemons_token => {
            let what = "cannot check the daemon's permissions, because Consul requires a token and doctor has none";
            return findings.unknown(Subject::Token, what, PASS_TOKEN_ADVICE);
        }
        Err(failure) => {
            let remedy = "pass a valid token for this Consul cluster with --token-file";
            return findings.problem(Subject::Token, failure, remedy);
        }
        Ok(Some(token)) => token,
    };
    match &token.expiration_time {
        None => findings.ok(Subject::Token, "the token is valid"),
        Some(end) if facts.token_from_file => findings.ok(
            Subject::Token,
            format!("the token is valid until {end}; the token file is reread when it changes"),
        ),
        Some(end) => findings.warning(
            Subject::Token,
            format!("the token expires at {end}"),
            "use --token-file, so that the daemon picks up a renewed token automatically",
        ),
    }
    for right in &facts.rights {
        evaluate_right(right, findings);
    }
}

fn evaluate_right(right: &RuleCheck, findings: &mut Findings) {
    let (rule, without) = (&right.rule, &right.without);
    match &right.verdict {
        Verdict::Allowed => findings.ok(Subject::Acl, rule),
        Verdict::Unknown(why) => findings.unknown(
            Subject::Acl,
            format!("cannot check {rule}: {why}"),
            "compare the token's policy with the output of `vip-elector acl-policy`",
        ),
        Verdict::Denied(_) => {
            let what = format!("the token lacks {rule}. {without}");
            let remedy = "add the rule to the token's policy; `vip-elector acl-policy` prints all required rules";
            if right.vital {
                findings.problem(Subject::Acl, what, remedy);
            } else {
                findings.warning(Subject::Acl, what, remedy);
            }
        }
    }
}

fn evaluate_ttl(bounds: Option<&(String, String)>, ttl: Duration, findings: &mut Findings) {
    let read = bounds
        .and_then(|(min, max)| Some((duration::parse(min).ok()?, duration::parse(max).ok()?)));
    let Some((min, max)) = read else {
        findings.unknown(
            Subject::Ttl,
            "cannot determine which session TTLs Consul's servers accept",
            "check that --ttl is at least session_ttl_min in the servers' configuration",
        );
        return;
    };
    let (shown, min_shown, max_shown) = (Go(ttl), Go(min), Go(max));
    if (min..=max).contains(&ttl) {
        let taken = format!("--ttl={shown} is within Consul's range of {min_shown} to {max_shown}");
        findings.ok(Subject::Ttl, taken);
    } else {
        findings.problem(
            Subject::Ttl,
            format!("Consul rejects --ttl={shown}; the allowed range is {min_shown} to {max_shown}"),
            match ttl < min {
                true => {
                    format!("set --ttl={min_shown} or more, or lower session_ttl_min on all Consul servers")
                }
                false => format!("set --ttl={max_shown} or less"),
            },
        );
    }
}

fn evaluate_agent(agent: &Result<AgentSettings, Failure>, findings: &mut Findings) {
    let agent = match agent {
        Ok(agent) => agent,
        Err(failure) => {
            let remedy = "check manually that leave_on_terminate is false in the Consul agent's configuration";
            let note = match failure.kind == FailureKind::Denied {
                true => ", or add the rule so that doctor can check it",
                false => "",
            };
            return findings.unknown(Subject::Agent, failure, format!("{remedy}{note}"));
        }
    };
    let AgentSettings { node, version, .. } = agent;
    findings.ok(Subject::Agent, format!("node {node}, Consul {version}"));
    match agent.leaves_on_terminate {
        Some(true) => findings.warning(
            Subject::Agent,
            "the Consul agent leaves the cluster when it is stopped, which ends its sessions; restarting the agent causes a failover",
            "set leave_on_terminate = false in the agent's configuration",
        ),
        Some(false) => findings.ok(Subject::Agent, "leave_on_terminate is false"),
        None => findings.unknown(
            Subject::Agent,
            "the Consul agent does not report its leave_on_terminate setting",
            "check that leave_on_terminate is false in the agent's configuration",
        ),
    }
    if agent.server {
        findings.ok(
            Subject::Agent,
            "the agent is a Consul server, so a failover from this host may have to wait for a Consul leader election",
        );
    }
}

fn evaluate_check(
    id: &str,
    check: &Result<Option<Check>, Failure>,
    facts: &ConsulFacts,
    findings: &mut Findings,
) {
    let check = match check {
        Ok(Some(check)) => check,
        Ok(None) if matches!(facts.token, Ok(None)) => {
            return findings.problem(
                Subject::Check,
                format!("the Consul agent has no check with the id '{id}'"),
                "register the check, or correct --check-id (the check's id, not its name); list the checks with \
                 `curl localhost:8500/v1/agent/checks`",
            );
        }
        Ok(None) if !facts.is_token_checked() => {
            let what = format!("check '{id}' is not visible, and the token could not be verified");
            return findings.unknown(Subject::Check, what, RERUN_ADVICE);
        }
        Ok(None) if facts.lacks_daemons_token => {
            let what = format!("check '{id}' is not visible without a token");
            return findings.unknown(Subject::Check, what, PASS_TOKEN_ADVICE);
        }
        Ok(None) => {
            return findings.problem(
                Subject::Check,
                format!("the Consul agent has no check with the id '{id}', or the token may not read it"),
                "correct --check-id (the check's id, not its name), or let the token read the check's service; list \
                 the checks with `curl localhost:8500/v1/agent/checks`",
            );
        }
        Err(failure) => {
            let remedy = match failure.kind == FailureKind::Denied {
                true => "to see the check's state, let the token read the check's service",
                false => "see the Consul findings above",
            };
            return findings.unknown(Subject::Check, failure, remedy);
        }
    };
    match check.state {
        CheckState::Passing => findings.ok(Subject::Check, format!("check '{id}' passes")),
        CheckState::Warning => {
            let warning = Warning::of(check, facts.scripts.contains(id));
            let what = &warning.what;
            match warning.is_failure {
                true => findings.problem(
                    Subject::Check,
                    format!("{what}; this host can be the leader only while no other host is healthy"),
                    "fix the service that the script checks; if the service is healthy, make the script exit with 0",
                ),
                false => findings.ok(Subject::Check, format!("{what}; this does not move the VIP")),
            }
        }
        CheckState::Critical => findings.problem(
            Subject::Check,
            match check.output.trim() {
                "" => format!("check '{id}' is critical, with no output"),
                output => format!("check '{id}' is critical: {output}"),
            },
            "fix the service; this host cannot become the leader until the check passes",
        ),
    }
    let settings = facts.agent.as_ref().ok();
    let settings = settings.and_then(|agent| agent.checks.iter().find(|check| check.id == *id));
    match settings {
        Some(settings) => evaluate_definition(id, settings, findings),
        None => findings.unknown(
            Subject::Check,
            format!("cannot determine the interval of check '{id}'"),
            "check its definition: detecting a failure takes up to interval plus timeout (recommended: 2s and 1s), times failures_before_critical",
        ),
    }
}

fn evaluate_maintenance(health: &Result<Health, Failure>, findings: &mut Findings) {
    match health {
        Ok(Health::Good | Health::Unknown | Health::Stale | Health::Drained) => {
            findings.ok(Subject::Maintenance, "Consul's maintenance mode is off")
        }
        Ok(Health::Bad(why) | Health::Failing { reason: why, .. }) => findings.warning(
            Subject::Maintenance,
            format!("{why}; this host cannot become the leader"),
            "run `consul maint` for details, and `consul maint -disable` to end the maintenance",
        ),
        Err(failure) => findings.unknown(
            Subject::Maintenance,
            failure,
            "run `consul maint` to see whether this host is in maintenance",
        ),
    }
}

fn evaluate_definition(id: &str, settings: &CheckSettings, findings: &mut Findings) {
    let read = |text: &str| duration::parse(text).ok().filter(|time| !time.is_zero());
    let Some(interval) = read(&settings.interval) else {
        return findings.ok(
            Subject::Check,
            format!("check '{id}' has no interval, so Consul does not run it periodically"),
        );
    };
    let timeout = read(&settings.timeout).unwrap_or(match settings.is_script {
        true => SCRIPT_TIMEOUT,
        false => CHECK_TIMEOUT,
    });
    let failures = settings.failures_before_critical.max(1);
    let within = interval.saturating_add(timeout).saturating_mul(failures);
    let repeats = match failures {
        1 => String::new(),
        _ => format!(" and must fail {failures} times"),
    };
    let noticed = format!(
        "check '{id}' runs every {}{repeats}, so a failure is detected within {}",
        Go(interval),
        Go(within)
    );
    if within > SLOW_CHECK {
        let remedy = match failures {
            1 => "lower interval and timeout in the check's definition (recommended: 2s and 1s)",
            _ => "lower failures_before_critical, interval or timeout in the check's definition",
        };
        findings.warning(Subject::Check, noticed, remedy);
    } else {
        findings.ok(Subject::Check, noticed);
    }
    if settings.status != "passing" {
        findings.warning(
            Subject::Check,
            format!(
                "check '{id}' starts as critical, so restarting the Consul agent causes a failover"
            ),
            "add status = \"passing\" to the check's definition",
        );
    }
}

#[cfg(test)]
mod tests;
