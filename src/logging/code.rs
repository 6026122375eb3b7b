//! Pure: the codes that identify log events for translation to the log format of vip-elector's Go
//! implementation.
//!
//! A code is the `name:` of an event, as in `info!(name: code::STOPPING, ...)`. It is not a field,
//! so no format prints it, and the event's message can be reworded freely.

/// A group starts.
pub(crate) const GROUP_STARTED: &str = "group-started";
/// A signal asks the process to end.
pub(crate) const STOPPING: &str = "stopping";
/// A group has a new session.
pub(crate) const SESSION_CREATED: &str = "session-created";
/// The store has ended the session of a standby.
pub(crate) const STANDBY_SESSION_LOST: &str = "standby-session-lost";
/// This host begins to lead.
pub(crate) const LOCK_ACQUIRED: &str = "lock-acquired";
/// This host no longer leads, because its group stops.
pub(crate) const LEADER_STOPPING: &str = "leader-stopping";
/// This host no longer leads, because the store has ended its session.
pub(crate) const LEADER_SESSION_LOST: &str = "leader-session-lost";
/// This host no longer leads, for any other reason.
pub(crate) const LOCK_LOST: &str = "lock-lost";
/// The health check is not registered.
pub(crate) const CHECK_MISSING: &str = "check-missing";
/// The health check does not pass.
pub(crate) const CHECK_FAILING: &str = "check-failing";
/// A request that keeps the session alive has failed.
pub(crate) const RENEW_FAILED: &str = "renew-failed";
/// The request that ends our session has failed.
pub(crate) const DESTROY_FAILED: &str = "destroy-failed";
/// A store request has failed, other than one that creates, renews or destroys a session.
pub(crate) const REQUEST_FAILED: &str = "request-failed";

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    fn sources(path: &Path) -> String {
        match fs::read_dir(path) {
            Ok(directory) => directory
                .map(|entry| sources(&entry.unwrap().path()))
                .collect(),
            Err(_) if path.ends_with("logging/code.rs") => String::new(),
            Err(_) => fs::read_to_string(path).unwrap_or_default(),
        }
    }

    /// The compiler does not notice if an event loses its code, which would stop its translation to
    /// the Go log format.
    #[test]
    fn every_defined_log_code_is_used_by_some_log_statement() {
        let sources = sources(&Path::new(env!("CARGO_MANIFEST_DIR")).join("src"));
        let lines = include_str!("code.rs").lines();
        let codes: Vec<_> = lines
            .filter_map(|line| line.strip_prefix("pub(crate) const ")?.split(':').next())
            .collect();
        assert!(codes.len() > 8, "{codes:?}");
        for code in codes {
            assert!(sources.contains(&format!("name: code::{code},")), "{code}");
        }
    }
}
