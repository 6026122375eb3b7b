//! Pure: decides whether the services behind a wrapper unit run.
//!
//! A wrapper, such as Debian's `postgresql.service`, runs nothing itself. It only starts and stops
//! its parts, the units that name it in `PartOf=`, and stays active when they die.

use vip_core::election::cause::Cause;
use vip_store::explanation::Explanation;

use crate::system::unit::Unit;

/// Returns the names of a wrapper's parts, or nothing if `unit` is not a wrapper.
///
/// A oneshot service that does real work is not a wrapper. For example, `nfs-server.service` keeps
/// serving although an optional part has failed.
pub(crate) fn parts(unit: &Unit) -> Vec<String> {
    let does_nothing = |program: &str| matches!(program.rsplit('/').next(), Some("true" | "echo"));
    if unit.get("SubState") != "exited" || !unit.programs().all(does_nothing) {
        return Vec::new();
    }
    // systemctl quotes a name that contains a backslash.
    let names = unit.get("ConsistsOf").split_whitespace();
    let names = names.map(|name| name.trim_matches('"').replace(r"\\", r"\"));
    // Other kinds of units, such as timers, stay active without the service.
    let mut names = Vec::from_iter(
        names.filter(|name| name.ends_with(".service") || name.ends_with(".socket")),
    );
    names.sort();
    names
}

/// Returns whether a part has failed, or has been active since boot. If not, the host does not use
/// the part, as when Patroni runs the database.
pub(crate) fn is_in_use(part: &Unit) -> bool {
    part.get("ActiveState") == "failed"
        || !matches!(part.get("ActiveEnterTimestampMonotonic"), "" | "0")
}

/// Returns the result of the check of a wrapper, given its `parts` if none of them runs.
/// `last_running` names the part that an earlier run of the check has last seen running.
pub(super) fn without_running_part(
    parts: &[(String, Unit)],
    last_running: Option<&str>,
) -> Result<(), Explanation> {
    let mut used =
        (parts.iter()).filter(|(name, part)| is_in_use(part) || last_running == Some(name));
    let Some((name, part)) = used.next() else {
        return Ok(());
    };
    let state = part.get("ActiveState");
    Err(Explanation::new(
        format!("is only a wrapper, and its service {name} is not running ({state})"),
        Vec::from_iter((state == "activating").then_some(Cause::UnitStarting)),
    )
    .with(Cause::StoppedPart(name.clone())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unit_that_runs_nothing_has_parts() {
        let parts_of = |state, program| {
            parts(&Unit(format!(
                "ExecStart={{ path={program} \nSubState={state}\n\
                 ConsistsOf=dump.timer \"db@a\\\\x2db.service\" db@1.service"
            )))
        };
        let expected = ["db@1.service", r"db@a\x2db.service"];
        assert_eq!(parts_of("exited", "/bin/true"), expected);
        assert_eq!(parts_of("exited", "/usr/sbin/rpc.nfsd"), [""; 0]);
        assert_eq!(parts_of("running", "/bin/true"), [""; 0]);
    }

    #[test]
    fn wrapper_fails_only_if_a_part_has_failed_or_was_active() {
        let passes = |state, since| {
            let shown = format!("ActiveState={state}\nActiveEnterTimestampMonotonic={since}");
            without_running_part(&[("db@1.service".to_owned(), Unit(shown))], None).is_ok()
        };
        assert!(passes("inactive", 0) && without_running_part(&[], None).is_ok());
        assert!(!passes("inactive", 7) && !passes("failed", 0) && !passes("activating", 7));
    }

    #[test]
    fn wrapper_fails_if_systemd_has_forgotten_that_its_part_was_active() {
        let shown = "ActiveState=inactive\nActiveEnterTimestampMonotonic=0";
        let parts = [("db@1.service".to_owned(), Unit(shown.to_owned()))];
        assert!(without_running_part(&parts, Some("db@1.service")).is_err());
    }
}
