//! Applier: looks for the verdict whether the hooks of a takeover could start. It never runs them.

use std::time::Duration;

use nix::unistd::{AccessFlags, access};
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use vip_base::clock::tick;

use crate::config::{HookKind, Hooks};
use crate::status::board::Board;

const CHECK_INTERVAL: Duration = Duration::from_secs(4);

/// Looks again and again, for as long as it is polled.
pub(crate) async fn check(board: Board, hooks: watch::Receiver<Hooks>) {
    loop {
        let Hooks {
            on_leader,
            on_address,
            ..
        } = hooks.borrow().clone();
        let mut found = Vec::new();
        for (hook, command) in [
            (HookKind::Leader.hook(), on_leader),
            (Hooks::ON_ADDRESS, on_address),
        ] {
            if let Some(command) = command {
                let obstacle = spawn_blocking(move || obstacle(&command)).await;
                found.push((hook, obstacle.ok().flatten()));
            }
        }
        board.update_checks(|checks| checks.hooks = found);
        tick(CHECK_INTERVAL).await;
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
    let error = access(program, AccessFlags::X_OK).err()?;
    Some(error.desc().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_program_that_is_sure_to_fail_is_named() {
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
