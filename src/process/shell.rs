//! Applier: passes a command to a shell without showing it in the shell's command line.
//!
//! Otherwise `pgrep -f webd` would match its own `sh -c 'pgrep -f webd'`, and never fail.

use std::path::Path;
use std::process::Command;

pub(super) const PATH: &str = "/bin/sh";

/// Shell arguments that reset `oom_score_adj` to 0, so that commands do not inherit the daemon's
/// protection from the OOM killer. The shell then execs a second one with the remaining arguments.
pub(super) const EXPOSE: [&str; 3] = [
    "-c",
    r#"echo 0 2>/dev/null >/proc/self/oom_score_adj; exec "$0" "$@""#,
    PATH,
];

/// The environment variable that carries the command to the shell. Its name appears in the process
/// list, so it contains no word that a health check might grep for.
const VARIABLE: &str = "_0";

/// Adds the arguments that make `shell` run `command`. This may block on the disk.
pub(super) fn pass(shell: &mut Command, command: &str) {
    shell.arg("-c");
    if is_one_program(command) && replaces_itself(Path::new(shell.get_program())) {
        // Pass the command as a plain `-c` argument. The shell replaces itself with the program, so
        // no shell process remains whose command line `pgrep -f` could match.
        //
        // Hiding the command behind `eval`, as below, would do harm here. The shell would stay
        // alive, so the program would not be the leader of its process group.
        shell.arg(command);
    } else {
        shell.arg(format!("eval \"unset {VARIABLE}; ${VARIABLE}\""));
        shell.env(VARIABLE, command);
    }
}

/// Replaces the command's text with `***` in a line of output, since it may contain a secret. Only
/// the two messages in which bash repeats its command are affected: that for a syntax error, and
/// that for a child killed by a signal.
pub(super) fn mask_command(line: &mut Vec<u8>) {
    let text = String::from_utf8_lossy(line);
    let diagnostic = text
        .strip_prefix(PATH)
        .and_then(|rest| rest.strip_prefix(": "));
    let Some((_, message)) = diagnostic
        .and_then(|rest| rest.split_once("line "))
        .and_then(|(_, numbered)| numbered.split_once(": "))
    else {
        return;
    };
    // A killed child is reported as its pid, the signal's description padded with spaces, and the
    // command.
    let killed = message.trim_start().split_once(' ');
    let kept = match killed.filter(|(pid, _)| pid.parse::<u32>().is_ok()) {
        Some((_, rest)) => rest.split_once("  ").map_or("killed", |(signal, _)| signal),
        None if message.starts_with('`') => "syntax error in",
        None => return,
    };
    *line = format!("{PATH}: {kept} ***").into_bytes();
}

/// Returns whether the shell is known to exec a single `-c` command instead of forking. Debian's
/// dash forks.
fn replaces_itself(shell: &Path) -> bool {
    let target = shell.canonicalize();
    target.is_ok_and(|target| target.ends_with("bash") || target.ends_with("busybox"))
}

fn is_one_program(command: &str) -> bool {
    let runs_more = |word| [".", "command", "eval", "source", "time"].contains(&word);
    !command.contains([';', '&', '|', '<', '>', '(', '`', '!', '#', '\n'])
        && !command.split_whitespace().any(runs_more)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Calls `test` with each installed shell, under the name `sh`.
    fn with_each_shell(test: impl Fn(&Path)) {
        for program in [PATH, "/bin/dash", "/bin/bash", "/bin/busybox"] {
            let directory = tempfile::tempdir().unwrap();
            let link = directory.path().join("sh");
            std::os::unix::fs::symlink(program, &link).unwrap();
            if link.exists() {
                test(&link);
            }
        }
    }

    fn run(path: &Path, command: &str) -> std::process::Output {
        let mut shell = Command::new(path);
        pass(&mut shell, command);
        shell.output().unwrap()
    }

    /// The test starts from a positive `oom_score_adj`, because setting a negative one needs
    /// privileges.
    #[test]
    fn command_starts_with_default_oom_score() {
        let mut shell = Command::new(PATH);
        shell.args([
            "-c",
            r#"echo 900 >/proc/self/oom_score_adj; exec "$0" "$@""#,
            PATH,
        ]);
        pass(
            shell.args(EXPOSE),
            "cat /proc/self/oom_score_adj; echo \"$0\" $# 'a  b'",
        );
        let stdout = shell.output().unwrap().stdout;
        assert_eq!(String::from_utf8_lossy(&stdout), "0\n/bin/sh 0 a  b\n");
    }

    #[test]
    fn secret_command_arguments_are_masked_in_bash_error_messages() {
        for (command, expected) in [
            ("true -pSECRET (", "/bin/sh: syntax error in ***"),
            ("sh -c 'kill -9 $$' -pSECRET; :", "/bin/sh: Killed ***"),
            ("missing -pSECRET; :", "missing: command not found"),
        ] {
            let mut shell = Command::new("/bin/bash");
            pass(shell.env("LC_ALL", "C"), command);
            // Sets only `$0`, because bash 5.2 in POSIX mode does not report killed children.
            shell.arg(PATH);
            let printed = String::from_utf8(shell.output().unwrap().stderr).unwrap();
            let masked = Vec::from_iter(printed.lines().map(|line| {
                let mut line = Vec::from(line);
                mask_command(&mut line);
                String::from_utf8(line).unwrap()
            }));
            assert!(masked.last().unwrap().ends_with(expected), "{masked:?}");
            assert!(!masked.concat().contains("SECRET"), "{masked:?}");
        }
    }

    #[test]
    fn command_arguments_are_not_visible_in_proc_cmdline_of_the_parent_shell() {
        // The program prints the command line of its parent, which is the shell or this test.
        const SHOW: &str = "/bin/sh -c 'cat /proc/$PPID/cmdline' webd";
        with_each_shell(|path| {
            for form in [
                "@",
                "@ ",
                "@\n",
                "A=b @",
                "@ 2>&1",
                "@ && true",
                "@ | cat",
                "! @",
                "command @",
                "echo $(@)",
                "@ # why",
            ] {
                let shown = run(path, &form.replace('@', SHOW)).stdout;
                let shown = String::from_utf8_lossy(&shown);
                assert!(
                    shown.len() > 1 && !shown.contains("webd"),
                    "{:?}, {form}: {shown}",
                    path.read_link()
                );
            }
        });
    }

    #[test]
    fn command_hidden_from_process_list_behaves_like_sh_c() {
        with_each_shell(|path| {
            for command in [
                "exit 3",
                "no-such-program",
                "if;",
                "# nothing",
                "echo $0 $# $? 'a  \"b' \\$c; cat",
                "env | sort",
                "cat <<END\n*\nEND",
                "set -e; false; echo on",
                "trap 'echo end' EXIT; false",
                "true; kill $$",
                "/bin/sh -c 'kill $$'",
            ] {
                let plain = Command::new(path).args(["-c", command]).output().unwrap();
                let ours = run(path, command);
                let is_same = (ours.status, ours.stdout) == (plain.status, plain.stdout);
                assert!(is_same, "{:?}: {command}", path.read_link());
            }
        });
    }
}
