//! Pure: derives this host's health from its checks in Consul.
//!
//! If a script check warns on all hosts, the VIP stays in place. Before Consul 1.11, that needs a
//! script interval of 1 s. If the token may not read the check, a critical state still ends the
//! session, but a warning goes unnoticed; with `check-mode: watch`, the host cannot lead.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use vip_core::election::cause::Cause;
use vip_core::election::check::Seen;
use vip_core::election::health::Health;
use vip_store::admin::{Check, CheckState};
use vip_store::consul::agent::Scripts;
use vip_store::consul::rule::Rule;
use vip_store::explanation::Explanation;
use vip_store::text::is_unprintable;

use crate::config::{CheckMode, duration};

/// The IDs of the groups' Consul checks, and whether they are polled or bound to the sessions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Wanted {
    pub(super) check_ids: BTreeSet<String>,
    pub(super) mode: CheckMode,
}

/// The checks of this host's node, by check ID.
pub(super) type NodeChecks<'a> = BTreeMap<&'a str, &'a Check>;

pub(super) fn by_id(checks: &[Check]) -> NodeChecks<'_> {
    checks
        .iter()
        .map(|check| (check.id.as_str(), check))
        .collect()
}

/// What Consul's catalog says about this host.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Catalog {
    /// This host's health, judged only by maintenance mode on its node.
    pub(super) node: Health,
    checks: BTreeMap<String, Listed>,
}

/// The state of one configured health check according to Consul's catalog.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Listed {
    /// This host's health, judged only by maintenance mode on its node and on the check's service.
    pub(super) maintenance: Health,
    /// This host's health according to the catalog alone.
    pub(super) health: Health,
    /// The check's state. `None` if the node is not in Consul's catalog, for example because its
    /// agent has left the cluster.
    pub(super) seen: Option<Seen>,
}

impl Catalog {
    /// Derives the configured checks' states from the catalog's list of this node's checks.
    pub(super) fn of(of_node: &NodeChecks<'_>, wanted: &Wanted) -> Self {
        let listed = |id: &String| Listed {
            maintenance: checks(of_node, Some(id), CheckMode::Session),
            health: checks(of_node, Some(id), wanted.mode),
            seen: (!of_node.is_empty()).then(|| {
                of_node
                    .get(id.as_str())
                    .map_or(Seen::Missing, |check| state(check))
            }),
        };
        Self {
            node: checks(of_node, None, wanted.mode),
            checks: wanted
                .check_ids
                .iter()
                .map(|id| (id.clone(), listed(id)))
                .collect(),
        }
    }

    /// Returns the state to assume when Consul denies access to the checks.
    pub(super) fn hidden(wanted: &Wanted) -> Self {
        let listed = |id| Listed {
            maintenance: Health::Good,
            health: hidden(id, wanted.mode),
            seen: None,
        };
        Self {
            node: Health::Good,
            checks: wanted
                .check_ids
                .iter()
                .map(|id| (id.clone(), listed(id)))
                .collect(),
        }
    }

    /// Returns the state of a host that does not use Consul's checks.
    pub(super) const fn without_checks() -> Self {
        Self {
            node: Health::Good,
            checks: BTreeMap::new(),
        }
    }

    /// Returns the state of the check `id`, which is unknown until the catalog has been read for it.
    pub(super) fn of_check(&self, id: &str) -> &Listed {
        const UNKNOWN: &Listed = &Listed {
            maintenance: Health::Unknown,
            health: Health::Unknown,
            seen: None,
        };
        self.checks.get(id).unwrap_or(UNKNOWN)
    }

    /// Returns how maintenance mode affects a group that uses the check `id`.
    pub(super) fn maintenance(&self, id: Option<&str>) -> Health {
        let listed = id.and_then(|id| self.checks.get(id));
        listed
            .map_or(&self.node, |listed| &listed.maintenance)
            .clone()
    }
}

/// The health checks reported by the local Consul agent.
pub(super) struct Shown {
    /// The state of each check, by check ID.
    pub(super) states: BTreeMap<String, Seen>,
    /// The checks in Consul's `warning` state, by check ID. They appear as passing in `states`.
    pub(super) warnings: BTreeMap<String, Warning>,
}

impl Shown {
    pub(super) fn of(checks: &[Check], scripts: &Scripts) -> Self {
        let states = checks.iter().map(|check| (check.id.clone(), state(check)));
        let warning_checks = checks
            .iter()
            .filter(|check| check.state == CheckState::Warning);
        let warnings = warning_checks.map(|check| {
            let interval = scripts.get(&check.id);
            let warning = Warning {
                interval: interval.and_then(|text| duration::parse(text).ok()),
                ..Warning::of(check, interval.is_some())
            };
            (check.id.clone(), warning)
        });
        Self {
            states: states.collect(),
            warnings: warnings.collect(),
        }
    }
}

/// A Consul check in the state `warning`, which does not invalidate a session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Warning {
    pub(crate) what: Explanation,
    /// Whether this warning counts as a failed health check. Whatever `health-mode` is set to, it
    /// then has the same effect as a failure under `health-mode: prefer`.
    ///
    /// This is true only for script checks. Consul reports `warning` for a script that exits with
    /// 1, which is how most programs fail. Other checks use `warning` for overload, such as HTTP
    /// 429, and moving the VIP would only move the load.
    pub(crate) is_failure: bool,
    /// The time between two runs of a script, if the agent reports it.
    pub(crate) interval: Option<Duration>,
}

impl Warning {
    pub(crate) fn of(check: &Check, is_script: bool) -> Self {
        // Do not name a script's exit status: with `failures_before_warning`, it may also be 2.
        Self {
            what: with_output(about_check(&check.id, "warns"), &check.output),
            is_failure: is_script,
            interval: None,
        }
    }
}

// The IDs of Consul's gossip check and of the checks that `consul maint` creates; see
// <https://developer.hashicorp.com/consul/api-docs/agent>.
pub(super) const SERF_HEALTH: &str = "serfHealth";
const NODE_MAINTENANCE: &str = "_node_maintenance";
const SERVICE_MAINTENANCE: &str = "_service_maintenance:";

/// How many characters of a check's output or notes are copied into a reason.
const SHOWN: usize = 200;

/// Combines several results. All must be good; the reason is that of the first bad one.
pub(super) fn sum(parts: impl IntoIterator<Item = Health>) -> Health {
    let mut sum = Health::Good;
    for part in parts {
        match part {
            Health::Failing { .. } if sum == Health::Good => sum = part,
            Health::Good | Health::Failing { .. } => {}
            Health::Unknown if sum == Health::Stale => {}
            Health::Unknown | Health::Stale => sum = part,
            Health::Bad(_) | Health::Drained => return part,
        }
    }
    sum
}

/// Combines the results of a group's checks with this host's drain in all groups.
///
/// Neither hides the other. A paused leader ignores a failing check but must obey the drain, and a
/// drained leader whose check fails must not cancel its handover.
pub(super) fn with_drain(checks: impl IntoIterator<Item = Health>, drain: &Health) -> Health {
    match (sum(checks), drain) {
        (Health::Bad(why), Health::Drained) => Health::Bad(why.with(Cause::HostDrained)),
        (checks, _) => sum([checks, drain.clone()]),
    }
}

/// Derives this host's health from its node's Consul checks.
///
/// A check in the state `warning` is treated as passing, as Consul does for sessions. A [`Warning`]
/// is evaluated separately, from the agent's responses.
pub(super) fn checks(checks: &NodeChecks<'_>, id: Option<&str>, mode: CheckMode) -> Health {
    let find = |id: &str| checks.get(id);
    if let Some(node) = find(NODE_MAINTENANCE) {
        return bad("node maintenance is on", &node.notes);
    }
    let Some(id) = id else {
        return Health::Good;
    };
    let check = find(id);
    let owner = check.and_then(|check| check.service.as_deref());
    if let Some(owner) = owner
        && let Some(service) = find(&format!("{SERVICE_MAINTENANCE}{owner}"))
    {
        let what = format!("maintenance of service '{owner}' is on");
        return bad(&what, &service.notes);
    }
    match (mode, check.map(|check| check.state)) {
        (CheckMode::Session, _)
        | (CheckMode::Watch, Some(CheckState::Passing | CheckState::Warning)) => Health::Good,
        (CheckMode::Watch, Some(CheckState::Critical)) => {
            let output = check.map_or("", |check| &check.output);
            critical(id, output)
        }
        (CheckMode::Watch, None) => missing(id),
    }
}

fn state(check: &Check) -> Seen {
    match check.state {
        CheckState::Passing | CheckState::Warning => Seen::Passing,
        CheckState::Critical => Seen::Critical {
            output: check.output.clone(),
        },
    }
}

/// Returns the health of a host whose check fails.
pub(super) fn critical(id: &str, output: &str) -> Health {
    Health::Bad(with_output(about_check(id, "is critical"), output))
}

/// The prefix of every health message about a Consul check. Do not change it: daemons of version
/// 0.9 write and parse the same prefix.
const CHECK_PREFIX: &str = "check '";

/// Formats a reason that is about the check with this ID.
fn about_check(id: &str, state: &str) -> String {
    format!("{CHECK_PREFIX}{id}' {state}")
}

/// Returns whether the `health` text in a daemon's status report concerns a Consul check. The
/// report has no structured field for this.
pub(crate) fn is_of_check(health: &str) -> bool {
    health.starts_with(CHECK_PREFIX)
}

/// Returns the unhealthy status for a Consul check that cannot be found. Its message says how to
/// fix that.
pub(super) fn missing(id: &str) -> Health {
    let state = format!(
        "is not visible: register it with this host's agent; if it is registered, the token needs \
         {} and {}",
        Rule::read("node_prefix", ""),
        Rule::read("service_prefix", "")
    );
    Health::Bad(about_check(id, &state).into())
}

/// Returns the health of a host whose agent has removed a check that the catalog still shows.
pub(super) fn removed(id: &str) -> Health {
    let state = "is missing on this host's Consul agent, although the catalog still shows it; \
                 register the check again";
    Health::Bad(about_check(id, state).into())
}

/// Returns a warning if Consul seems to hide some of this node's checks. Before 1.11, it silently
/// omits those that the token may not read.
///
/// We look for two checks that must exist: `serfHealth`, which every agent has, and the check that
/// our session depends on. If a check that we only poll is missing, [`checks`] reports the host as
/// unhealthy instead.
pub(super) fn unseen(checks: &NodeChecks<'_>, wanted: &Wanted) -> Option<String> {
    let sees = |id: &str| checks.contains_key(id);
    if !sees(SERF_HEALTH) {
        return Some(format!(
            "check '{SERF_HEALTH}' of this host's node is not visible: the token needs {}, unless the node \
             is new",
            Rule::read("node_prefix", "")
        ));
    }
    let id = wanted.check_ids.iter().find(|id| !sees(id))?;
    (wanted.mode == CheckMode::Session).then(|| {
        format!(
            "check '{id}' is not visible: register it with this host's agent; if it is \
         registered, the token needs {}",
            Rule::read("service_prefix", "")
        )
    })
}

/// Returns this host's health when Consul does not let us read the health checks.
///
/// If the check is attached to our session, the host counts as healthy: Consul ends the session
/// itself when the check fails. We only lose sight of maintenance mode. If we have to poll the
/// check, nothing else enforces it, so this host must not lead.
fn hidden(id: &str, mode: CheckMode) -> Health {
    match mode {
        CheckMode::Session => Health::Good,
        CheckMode::Watch => {
            Health::Bad(about_check(id, "cannot be read: Consul denies access").into())
        }
    }
}

fn bad(what: &str, why: &str) -> Health {
    Health::Bad(quoting(what, why).into())
}

fn with_output(what: String, output: &str) -> Explanation {
    Explanation::quoting_local_output(quoting(&what, output), what)
}

fn quoting(what: &str, why: &str) -> String {
    let mut line = why.split_whitespace().collect::<Vec<_>>().join(" ");
    line.retain(|c| !is_unprintable(c));
    if let Some((end, _)) = line.char_indices().nth(SHOWN) {
        line.truncate(end);
        line.push('…');
    }
    match line.as_str() {
        "" => what.to_owned(),
        line => format!("{what}: {line}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(id: &str, service: Option<&str>, state: CheckState) -> Check {
        Check {
            id: id.to_owned(),
            node: "n".to_owned(),
            service: service.map(str::to_owned),
            state,
            output: "HTTP 503\n  <html>\u{7}".to_owned(),
            notes: "new disks".to_owned(),
        }
    }

    fn wanted(mode: CheckMode, id: &str) -> Wanted {
        let check_id = Some(id.to_owned()).filter(|id| !id.is_empty());
        Wanted {
            check_ids: check_id.into_iter().collect(),
            mode,
        }
    }

    #[test]
    fn consul_check_warning_includes_script_interval_reported_by_agent() {
        let check = |id: &str| Check {
            id: id.to_owned(),
            node: "web1".to_owned(),
            service: None,
            state: CheckState::Warning,
            output: String::new(),
            notes: String::new(),
        };
        let scripts = [("new", "1m30s"), ("old", "")];
        let scripts = scripts.map(|(id, interval)| (id.to_owned(), interval.to_owned()));
        let shown = Shown::of(&["new", "old", "http"].map(check), &scripts.into());
        let read = |id: &str| (shown.warnings[id].is_failure, shown.warnings[id].interval);
        assert_eq!(read("new"), (true, Some(Duration::from_secs(90))));
        assert_eq!(read("old"), (true, None));
        assert_eq!(read("http"), (false, None));
        assert_eq!(shown.warnings["new"].what.text, "check 'new' warns");
    }

    #[test]
    fn combined_health_is_good_only_if_all_parts_are() {
        let (good, unknown) = (Health::Good, Health::Unknown);
        let bad = |why: &str| Health::Bad(why.into());
        for (parts, expected) in [
            ([good.clone(), good.clone()], good.clone()),
            ([good.clone(), unknown.clone()], unknown.clone()),
            ([unknown.clone(), good.clone()], unknown.clone()),
            ([unknown.clone(), bad("b")], bad("b")),
            ([bad("a"), unknown], bad("a")),
            ([bad("a"), bad("b")], bad("a")),
            ([good, bad("b")], bad("b")),
        ] {
            assert_eq!(sum(parts.clone()), expected, "{parts:?}");
        }
    }

    #[test]
    fn health_reflects_check_state_and_maintenance() {
        use CheckMode::{Session, Watch};
        use CheckState::{Critical, Passing, Warning};
        let serf = || check("serfHealth", None, Critical);
        let web = |state| check("web-http", Some("web"), state);
        let node = || check("_node_maintenance", None, Critical);
        let service = |of: &str| {
            let id = format!("_service_maintenance:{of}");
            check(&id, Some(of), Critical)
        };
        for (mode, id, seen, expected) in [
            (Session, "", vec![], ""),
            (Session, "", vec![serf(), service("web")], ""),
            (
                Session,
                "",
                vec![node()],
                "node maintenance is on: new disks",
            ),
            (Session, "web-http", vec![], ""),
            (Session, "web-http", vec![web(Critical)], ""),
            (
                Session,
                "web-http",
                vec![web(Passing), service("web")],
                "maintenance of service 'web' is on: new disks",
            ),
            (Session, "web-http", vec![web(Passing), service("db")], ""),
            (Session, "serfHealth", vec![serf(), service("web")], ""),
            (Watch, "web-http", vec![serf(), web(Passing)], ""),
            (Watch, "web-http", vec![web(Warning)], ""),
            (
                Watch,
                "web-http",
                vec![web(Critical)],
                "check 'web-http' is critical: HTTP 503 <html>",
            ),
            (
                Watch,
                "web-http",
                vec![serf()],
                "check 'web-http' is not visible: register it with this host's agent; if it is registered, the token \
                 needs node_prefix \"\" { policy = \"read\" } and service_prefix \"\" { policy = \"read\" }",
            ),
            (
                Watch,
                "web-http",
                vec![web(Critical), node()],
                "node maintenance is on: new disks",
            ),
        ] {
            let found = match checks(&by_id(&seen), Some(id).filter(|id| !id.is_empty()), mode) {
                Health::Good => String::new(),
                Health::Bad(reason) => reason.text,
                Health::Unknown | Health::Stale | Health::Drained | Health::Failing { .. } => {
                    panic!("the checks were seen")
                }
            };
            assert_eq!(found, expected, "{mode:?} {id}: {seen:?}");
        }
    }

    #[test]
    fn message_for_check_hidden_by_acl_names_the_missing_rule() {
        use CheckMode::{Session, Watch};
        let serf = || check("serfHealth", None, CheckState::Passing);
        let web = || check("web-http", Some("web"), CheckState::Passing);
        let nodes = r#"the token needs node_prefix "" { policy = "read" }"#;
        let services = r#"the token needs service_prefix "" { policy = "read" }"#;
        for (mode, id, seen, expected) in [
            (Session, "", vec![], nodes),
            (Session, "", vec![web()], nodes),
            (Session, "", vec![serf()], ""),
            (Session, "web-http", vec![web()], nodes),
            (Session, "web-http", vec![serf()], services),
            (Session, "web-http", vec![serf(), web()], ""),
            (Session, "serfHealth", vec![serf()], ""),
            (Watch, "web-http", vec![], nodes),
            // No message is needed here, because `checks` already makes this host unhealthy.
            (Watch, "web-http", vec![serf()], ""),
        ] {
            let message = unseen(&by_id(&seen), &wanted(mode, id)).unwrap_or_default();
            let as_expected = if expected.is_empty() {
                message.is_empty()
            } else {
                message.contains(expected)
            };
            assert!(as_expected, "{mode:?} {id} {seen:?}: {message}");
        }
    }

    #[test]
    fn unreadable_consul_check_counts_as_failed_only_if_daemon_must_monitor_it() {
        let session = hidden("web", CheckMode::Session);
        assert_eq!(session, Health::Good);
        let watch = hidden("web", CheckMode::Watch);
        assert!(matches!(watch, Health::Bad(_)), "{watch:?}");
    }

    #[test]
    fn service_maintenance_affects_only_groups_that_use_its_check() {
        let of_node = [
            check("web-http", Some("web"), CheckState::Passing),
            check("db-tcp", Some("db"), CheckState::Passing),
            check("_service_maintenance:db", Some("db"), CheckState::Critical),
        ];
        let check_ids = ["web-http", "db-tcp"].map(str::to_owned).into();
        let catalog = Catalog::of(
            &by_id(&of_node),
            &Wanted {
                check_ids,
                mode: CheckMode::Session,
            },
        );
        assert!(matches!(
            catalog.maintenance(Some("db-tcp")),
            Health::Bad(_)
        ));
        assert_eq!(catalog.maintenance(Some("web-http")), Health::Good);
        assert_eq!(catalog.maintenance(None), Health::Good);
    }

    #[test]
    fn drain_of_all_groups_and_failing_check_are_both_reported() {
        let health = with_drain([Health::Good, critical("db", "down")], &Health::Drained);
        assert!(matches!(health, Health::Bad(why) if why.causes.contains(&Cause::HostDrained)));
        assert_eq!(
            with_drain([Health::Good], &Health::Drained),
            Health::Drained
        );
    }

    #[test]
    fn long_check_output_is_truncated() {
        let mut long = check("x", None, CheckState::Critical);
        long.output = "ä".repeat(1000);
        let Health::Bad(reason) = checks(&by_id(&[long]), Some("x"), CheckMode::Watch) else {
            panic!("it is critical");
        };
        let expected = format!("check 'x' is critical: {}…", "ä".repeat(SHOWN));
        assert_eq!(reason.text, expected);
    }
}
