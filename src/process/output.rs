//! Applier: reads a command's output line by line, and keeps the last line for error messages.

use std::convert::Infallible;
use std::future;
use std::process::ExitStatus;

use tokio::net::unix::pipe::Receiver;
use tracing::warn;
use vip_store::explanation::Explanation;
use vip_store::text::printable;
use vip_store::urls::cut_urls;

use super::command::{Running, check_exit_status};
use super::shell;

/// How many characters of the last line a message quotes.
const QUOTED: usize = 160;

/// The length at which a line is cut, in bytes.
const LONGEST_LINE: usize = 1000;

/// A command's output is read in chunks of `CHUNK` bytes.
///
/// Once the command has exited, at most `LAST_CHUNKS` more chunks are read. Without that limit, a
/// background process that has inherited the pipe could keep us reading forever.
const CHUNK: usize = 4096;
const LAST_CHUNKS: usize = 32;

/// How a command has failed.
#[derive(Debug, Default)]
pub(crate) struct Failed {
    pub(crate) why: String,
    /// The command's exit code; `None` if it was killed or never started.
    pub(crate) code: Option<i32>,
    /// The last non-empty line that the command printed; empty if there is none.
    pub(crate) last_line: String,
    /// The likely cause, if the command names a script that could not start.
    pub(crate) hint: Option<&'static str>,
}

impl From<String> for Failed {
    fn from(why: String) -> Self {
        Self {
            why,
            ..Self::default()
        }
    }
}

impl From<Failed> for Explanation {
    fn from(failed: Failed) -> Self {
        let why = match failed.hint {
            Some(hint) => format!("{} ({hint})", failed.why),
            None => failed.why,
        };
        match failed.last_line.as_str() {
            "" => why.into(),
            last_line => Self::quoting_output(format!("{why}, and said \"{last_line}\""), why),
        }
    }
}

/// The output of one run of a command. `show` gets each line, with its URLs cut.
pub(crate) struct Output<F> {
    pipe: Receiver,
    show: F,
    line: Vec<u8>,
    /// Whether the current line has exceeded `LONGEST_LINE`.
    is_truncated: bool,
    /// The last line that was not empty.
    last: String,
}

impl<F: FnMut(&str)> Output<F> {
    pub(crate) const fn new(pipe: Receiver, show: F) -> Self {
        Self {
            pipe,
            show,
            line: Vec::new(),
            is_truncated: false,
            last: String::new(),
        }
    }

    /// Reads lines as they come. Cancel safe.
    pub(crate) async fn follow(&mut self) -> Infallible {
        while self.pipe.readable().await.is_ok() {
            match self.read(false) {
                // Yield, so that a command with endless output cannot starve the election on this
                // thread.
                Read::Some => tokio::task::yield_now().await,
                Read::NothingYet => {}
                Read::End => break,
            }
        }
        future::pending().await
    }

    /// Reads the remaining output of a command that has ended. If the command failed, returns an
    /// error that includes its last line of output.
    ///
    /// The command may have left background processes running. Whatever they print from now on is
    /// discarded.
    pub(crate) async fn finish(
        mut self,
        command: &Running,
        ended: Result<ExitStatus, String>,
    ) -> Result<(), Failed> {
        let mut reads = (0..LAST_CHUNKS).map(|_| self.read(true));
        let has_writers = reads.find(|read| *read != Read::Some) != Some(Read::End);
        if !self.line.is_empty() {
            self.end_line();
        }
        if has_writers && let Err(error) = command.release(self.pipe).await {
            warn!(
                %error,
                "cannot start a reader for the output of a command's background process, which \
                 may die when it prints; redirect that process's output"
            );
        }
        let last_line = printable(self.last.trim()).chars().take(QUOTED).collect();
        let code = ended.as_ref().ok().and_then(ExitStatus::code);
        let result = ended.and_then(check_exit_status);
        result.map_err(|why| Failed {
            why,
            code,
            last_line,
            hint: None,
        })
    }

    fn read(&mut self, is_last: bool) -> Read {
        let mut chunk = [0; CHUNK];
        let read = match is_last {
            // Read the pipe directly, because tokio may not have seen it become readable just
            // before the exit.
            true => nix::unistd::read(&self.pipe, &mut chunk).map_err(std::io::Error::from),
            false => self.pipe.try_read(&mut chunk),
        };
        match read {
            Ok(0) => Read::End,
            Ok(count) => {
                self.take(&chunk[..count]);
                Read::Some
            }
            Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => Read::NothingYet,
            Err(_) => Read::End,
        }
    }

    fn take(&mut self, bytes: &[u8]) {
        for &byte in bytes {
            if byte == b'\n' {
                self.end_line();
            } else if self.line.len() < LONGEST_LINE {
                self.line.push(byte);
            } else {
                self.is_truncated = true;
            }
        }
    }

    fn end_line(&mut self) {
        // The ellipsis keeps `cut_urls` from taking the start of a password for a host.
        if std::mem::take(&mut self.is_truncated) {
            self.line.extend("…".bytes());
        }
        shell::mask_command(&mut self.line);
        let line = cut_urls(&String::from_utf8_lossy(&self.line));
        (self.show)(line.trim_end());
        if !line.trim_ascii().is_empty() {
            self.last = line;
        }
        self.line.clear();
    }
}

/// The result of one read.
#[derive(PartialEq, Eq)]
enum Read {
    Some,
    NothingYet,
    End,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn urls_are_cut_in_every_line_even_if_truncated_or_split_between_reads() {
        let (_sender, pipe) = tokio::net::unix::pipe::pipe().unwrap();
        let mut lines = Vec::new();
        let mut output = Output::new(pipe, |line: &str| lines.push(line.trim().to_owned()));
        let padding = " ".repeat(LONGEST_LINE - "http://u:12".len());
        output.take(format!("{padding}http://u:1234@web/\nGET http://u:p").as_bytes());
        output.take(b"w@web/up?t=1 failed\n");
        assert_eq!(output.last, "GET http://web failed");
        assert_eq!(lines, ["http://***", "GET http://web failed"]);
    }
}
