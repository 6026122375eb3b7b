//! Pure: parses Consul's refusal of a session because of a check.

use vip_core::election::cause::Cause;

use crate::text::shorten;

/// The check that shows whether Consul's gossip still reaches the node.
pub(super) const SERF_HEALTH: &str = "serfHealth";

/// Returns [`Cause::CriticalCheck`] or [`Cause::MissingCheck`] if `text` contains Consul's error
/// for a session refused because of such a check.
pub fn refused_check(text: &str) -> Option<Cause> {
    let id = |before: &str, after: &str| {
        let (id, _) = text.split_once(before)?.1.split_once(after)?;
        Some(id.to_owned())
    };
    id("Check '", "' is in critical state")
        .map(Cause::CriticalCheck)
        .or_else(|| id("Missing check '", "' registration").map(Cause::MissingCheck))
}

/// Summarises why Consul refused to create a session, for example `check 'db' is critical`. The
/// wording matches what a host reports when it polls the check directly.
pub(super) fn summary(refusal: &Cause, hint: Option<&str>) -> Option<Cause> {
    let (id, state) = if let Cause::CriticalCheck(id) = refusal {
        (id, "critical")
    } else if let Cause::MissingCheck(id) = refusal {
        (id, "missing")
    } else {
        return None;
    };
    let hint = hint.map(|hint| format!("; {hint}")).unwrap_or_default();
    Some(Cause::RefusedCheck {
        summary: format!("check '{}' is {state}{hint}", shorten(id.as_bytes())),
        output: String::new(),
    })
}
