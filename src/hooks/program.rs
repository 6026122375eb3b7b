//! Applier: checks, without running them, whether the hooks that a move depends on are
//! executable. The status uses the result to report whether a failover would work.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use nix::unistd::{AccessFlags, access};
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use vip_base::clock::tick;
use vip_core::election::hook::Hook;

use crate::config::{Config, HookKind, Hooks};
use crate::process::interpreter;
use crate::status::checks::HookProgram;
use crate::status::registry::StatusRegistry;

const CHECK_INTERVAL: Duration = Duration::from_secs(4);

/// Inspects the hook programs periodically, and publishes the results on `registry`. Never returns.
pub(crate) async fn check(registry: StatusRegistry, config: watch::Receiver<Arc<Config>>) {
    loop {
        let groups = config.borrow().groups.clone();
        let (mut found, mut programs) = (BTreeMap::<_, Vec<_>>::new(), BTreeMap::new());
        for group in &groups {
            let Hooks {
                before_leader,
                before_standby,
                on_leader,
                on_address,
                ..
            } = &*group.hooks;
            for (hook, command) in [
                (Hook::BeforeLeader.name(), before_leader),
                (Hook::BeforeStandby.name(), before_standby),
                (HookKind::Leader.hook(), on_leader),
                (Hooks::ON_ADDRESS, on_address),
            ] {
                let Some(command) = command else { continue };
                // Thousands of groups may have the same hook, so inspect each command once.
                if !programs.contains_key(command) {
                    let owned = command.clone();
                    let program = spawn_blocking(move || inspect(owned)).await;
                    programs.insert(command, Arc::new(program.unwrap_or_default()));
                }
                let program = programs
                    .get(command)
                    .map(|program| (hook, Arc::clone(program)));
                found
                    .entry(group.name().to_owned())
                    .or_default()
                    .extend(program);
            }
        }
        registry.update_checks(|checks| checks.hooks = Arc::new(found));
        tick(CHECK_INTERVAL).await;
    }
}

fn inspect(command: String) -> HookProgram {
    let program = command.split_whitespace().next();
    let file = program.filter(|program| program.starts_with('/'));
    // Use ctime, because a copy may preserve mtime, and `chmod` does not update it.
    let changed_at = file.and_then(|file| {
        let file = std::fs::metadata(file).ok()?;
        let (seconds, nanos) = (file.ctime().try_into(), file.ctime_nsec().try_into());
        UNIX_EPOCH.checked_add(Duration::new(seconds.ok()?, nanos.ok()?))
    });
    HookProgram {
        obstacle: obstacle(&command),
        changed_at,
        command,
    }
}

/// Returns why a command cannot start, if it is a single program with a plain, absolute path. For
/// other commands, only the shell knows. The reason is published, so it quotes no part of the
/// command.
fn obstacle(command: &str) -> Option<String> {
    let program = command.split_whitespace().next()?;
    let is_plain = |letter: char| letter.is_alphanumeric() || "/._-+@".contains(letter);
    if !program.starts_with('/')
        || !program.chars().all(is_plain)
        || command.trim().contains(['|', ';', '\n'])
    {
        return None;
    }
    match access(program, AccessFlags::X_OK) {
        Ok(()) => interpreter::obstacle(program.as_ref()).map(str::to_owned),
        Err(error) => Some(error.desc().to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hook_file_timestamp_is_available_only_for_absolute_paths() {
        let script = tempfile::NamedTempFile::new().unwrap();
        let program = inspect(format!("{} start", script.path().display()));
        let age = program.changed_at.unwrap().elapsed().unwrap_or_default();
        assert!(age < Duration::from_secs(600), "{age:?}");
        assert_eq!(inspect("src start".to_owned()).changed_at, None);
    }

    #[test]
    fn hook_with_absolute_path_is_reported_if_it_is_not_executable() {
        for command in [
            "/bin/sh -c true",
            "nothing",
            "/opt/$APP/start",
            "/no/start || true",
            "",
        ] {
            assert_eq!(obstacle(command), None, "{command}");
        }
        assert_eq!(
            obstacle("/no/start secret").unwrap(),
            "No such file or directory"
        );
        assert_eq!(obstacle("/etc/passwd").unwrap(), "Permission denied");
    }
}
