//! Applier: explains why a script that exists cannot start, by reading its `#!` line.
//!
//! The shell reports a missing interpreter as if the script itself were missing. The explanations
//! are published, so they quote no part of the command or the script.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::task::spawn_blocking;
use tokio::time::timeout;

use super::output::Failed;

const WINDOWS: &str = "the script has Windows line ends; convert it with dos2unix";
const NO_INTERPRETER: &str = "the interpreter in the script's #! line does not exist";
const UNKNOWN: &str = "the script exists, so check its #! line and the programs that it runs";

/// How much of a `#!` line the kernel reads (`BINPRM_BUF_SIZE`), in bytes.
const LONGEST_LINE: usize = 256;

/// The most words of a command that are examined.
const MAX_WORDS: usize = 16;

/// How long a failed command's result waits for the explanation, in case the disk hangs.
const READ_TIMEOUT: Duration = Duration::from_secs(1);

/// Adds a hint to the failure of `command` if a script in it may have been unable to start. Reads
/// the scripts on another thread.
pub(crate) async fn explain(command: &str, failed: Failed) -> Failed {
    let Some(code) = failed.code.filter(|code| matches!(code, 126 | 127)) else {
        return failed;
    };
    let command = command.to_owned();
    let found = timeout(READ_TIMEOUT, spawn_blocking(move || hint(&command, code))).await;
    Failed {
        hint: found.ok().and_then(Result::ok).flatten(),
        ..failed
    }
}

/// Like [`explain`], but reads the scripts on the current thread.
pub(crate) fn explain_here(command: &str, failed: Failed) -> Failed {
    Failed {
        hint: failed.code.and_then(|code| hint(command, code)),
        ..failed
    }
}

/// Returns why the kernel cannot start the script `file`, if its interpreter does not exist. May
/// block.
pub(crate) fn obstacle(file: &Path) -> Option<&'static str> {
    let line = first_line(file)?;
    let interpreter = line.split([' ', '\t']).find(|word| !word.is_empty())?;
    match Path::new(interpreter).try_exists() {
        Ok(false) if interpreter.ends_with('\r') => Some(WINDOWS),
        Ok(false) => Some(NO_INTERPRETER),
        Ok(true) | Err(_) => None,
    }
}

/// Returns a hint for a `command` that has exited with `code`. Shells exit with 127 for a missing
/// interpreter, except that bash before 5.2 exits with 126.
fn hint(command: &str, code: i32) -> Option<&'static str> {
    if !matches!(code, 126 | 127) {
        return None;
    }
    let quoted = command.split(['\'', '"']).skip(1).step_by(2);
    let words = command.split(|letter: char| letter.is_whitespace() || "'\";&|()".contains(letter));
    let words = words.filter(|word| !word.is_empty()).chain(quoted);
    let files = Vec::from_iter(words.take(MAX_WORDS).map(locate));
    let definite = files.iter().flatten().find_map(|file| {
        let has_return = first_line(file)?.ends_with('\r');
        obstacle(file).or(has_return.then_some(WINDOWS))
    });
    definite.or_else(|| {
        first_line(files.first()?.as_ref()?)?;
        (code == 127).then_some(UNKNOWN)
    })
}

/// Returns the file that the shell would run for `word`.
fn locate(word: &str) -> Option<PathBuf> {
    if word.contains('/') {
        return Some(word.into());
    }
    let path = std::env::var_os("PATH")?;
    let mut files = std::env::split_paths(&path).map(|directory| directory.join(word));
    files.find(|file| file.is_file())
}

/// Returns the rest of the `#!` line of `file`, or `None` if it is not a script.
fn first_line(file: &Path) -> Option<String> {
    // Read only a non-empty regular file, since reading a pipe, device or `/proc` file may never end.
    let about = file.metadata().ok()?;
    let file = (about.is_file() && about.len() > 0).then(|| File::open(file))?;
    let start = vip_base::file::read_start(&file.ok()?, LONGEST_LINE).ok()?;
    let line = start
        .strip_prefix(b"#!")?
        .split(|byte| *byte == b'\n')
        .next()?;
    String::from_utf8(line.to_vec()).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn script_that_cannot_start_gets_hint_about_its_first_line() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("check");
        let command = format!("{} --password=x", file.display());
        assert_eq!(hint(&command, 127), None, "the script does not exist");
        for (text, code, expected, is_certain) in [
            ("#!/bin/sh\r\nexit 0\r\n", 127, Some(WINDOWS), true),
            ("#!/bin/sh\r\nexit 0\r\n", 126, Some(WINDOWS), true),
            ("#!/usr/bin/env sh\r\n", 127, Some(WINDOWS), false),
            ("#! /no/sh -e\n", 127, Some(NO_INTERPRETER), true),
            ("#!/bin/sh\nnothing\n", 127, Some(UNKNOWN), false),
            ("#!/bin/sh\n", 126, None, false),
            ("#!/usr/bin/env perl -w\r\n", 1, None, false),
            ("\x7fELF", 127, None, false),
        ] {
            std::fs::write(&file, text).unwrap();
            assert_eq!(hint(&command, code), expected, "{text:?}");
            assert_eq!(obstacle(&file), expected.filter(|_| is_certain), "{text:?}");
        }
    }
}
