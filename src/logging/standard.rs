//! Applier: writes log lines to standard output and standard error from a dedicated thread.
//!
//! A log file's disk or a pipe's reader may hang, and must not block the threads that log. So lines
//! go into a bounded queue, and are dropped and counted when it is full. The next line that fits is
//! preceded by a report of how many were lost.

use std::io;
use std::os::fd::AsFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;
use std::time::Duration;

use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::unistd::write;
use vip_store::text::escape_json;

use crate::process::privileges;

/// The size of the queue, in bytes.
const QUEUE_SIZE: usize = 1024 * 1024;

/// How long the process waits for its last lines before it exits.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// A handle to the thread that writes log lines. Clones share the thread.
#[derive(Clone, Debug)]
pub(super) struct Writer {
    jobs: Sender<Job>,
    account: Arc<Account>,
}

#[derive(Debug, Default)]
struct Account {
    /// Bytes in the queue.
    waiting: AtomicUsize,
    /// Lines that were lost, and not yet reported as lost.
    lost: AtomicU64,
}

enum Job {
    Write {
        stream: Arc<dyn AsFd + Send + Sync>,
        text: Vec<u8>,
        /// How many log lines to count as lost if this write fails. That is more than one if the
        /// write includes a notice about lines that were lost earlier.
        lines: u64,
    },
    /// A flush request, which is acknowledged once all earlier jobs are done.
    Settle(Sender<()>),
}

impl Writer {
    /// Starts the thread. It ends when the last clone is dropped.
    pub(super) fn start() -> io::Result<Self> {
        let (jobs, todo) = channel();
        let account = Arc::new(Account::default());
        let ours = Arc::clone(&account);
        thread::Builder::new()
            .name("log".to_owned())
            .spawn(move || {
                privileges::drop_thread_capabilities();
                write_all(&todo, &ours);
            })?;
        Ok(Self { jobs, account })
    }

    /// Waits until all earlier lines are written, but at most for [`FLUSH_TIMEOUT`], because a stream
    /// may hang.
    pub(super) fn settle(&self) {
        let (settled, answer) = channel();
        let _ = self.jobs.send(Job::Settle(settled));
        let _ = answer.recv_timeout(FLUSH_TIMEOUT);
    }
}

/// Processes write jobs until all senders are dropped.
fn write_all(todo: &Receiver<Job>, account: &Account) {
    for job in todo {
        match job {
            Job::Write {
                stream,
                text,
                lines,
            } => {
                if put(stream.as_ref(), &text).is_err() {
                    account.lost.fetch_add(lines, Ordering::Relaxed);
                }
                account.waiting.fetch_sub(text.len(), Ordering::Relaxed);
            }
            Job::Settle(settled) => {
                let _ = settled.send(());
            }
        }
    }
}

/// Writes the whole text, however long that takes.
fn put(stream: &dyn AsFd, mut rest: &[u8]) -> Result<(), Errno> {
    while !rest.is_empty() {
        match write(stream, rest) {
            Ok(written) => rest = rest.get(written..).unwrap_or_default(),
            Err(Errno::EINTR) => {}
            // Another process that shares the stream has made it non-blocking (`O_NONBLOCK`).
            Err(Errno::EAGAIN) => {
                let mut poll_fds = [PollFd::new(stream.as_fd(), PollFlags::POLLOUT)];
                poll(&mut poll_fds, PollTimeout::NONE)?;
            }
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// A stream for log lines.
pub(super) struct Standard {
    stream: Arc<dyn AsFd + Send + Sync>,
    /// Returns a line that says how many lines were lost.
    notice: fn(u64) -> String,
    writer: Writer,
}

impl Standard {
    /// Creates a log output for the file descriptor `stream`, with `writer` doing the actual
    /// writes. `notice` formats the message that says how many lines were lost.
    pub(super) fn new(
        writer: &Writer,
        stream: impl AsFd + Send + Sync + 'static,
        notice: fn(u64) -> String,
    ) -> Self {
        Self {
            stream: Arc::new(stream),
            notice,
            writer: writer.clone(),
        }
    }

    fn line(&self, line: &[u8]) {
        let Writer { jobs, account } = &self.writer;
        let lost = account.lost.swap(0, Ordering::Relaxed);
        let mut text = match lost {
            0 => Vec::new(),
            lost => (self.notice)(lost).into_bytes(),
        };
        text.extend_from_slice(line);
        let (length, lines) = (text.len(), lost + 1);
        let before = account.waiting.fetch_add(length, Ordering::Relaxed);
        let stream = Arc::clone(&self.stream);
        let job = Job::Write {
            stream,
            text,
            lines,
        };
        // A line that is longer than the queue is accepted when the queue is empty.
        let has_capacity = before == 0 || before + length <= QUEUE_SIZE;
        if !has_capacity || jobs.send(job).is_err() {
            account.waiting.fetch_sub(length, Ordering::Relaxed);
            account.lost.fetch_add(lines, Ordering::Relaxed);
        }
    }
}

impl io::Write for &Standard {
    /// Queues one whole line. Never fails, and never waits.
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.line(line);
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A stream for log lines in JSON, which escapes their unprintable characters.
pub(super) struct Json(pub(super) Standard);

impl io::Write for &Json {
    /// Queues one whole line. Never fails, and never waits.
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let escaped = escape_json(&String::from_utf8_lossy(line));
        self.0.line(escaped.as_bytes());
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::fs::File;
    use std::io::{Read, Write, pipe};
    use std::time::Instant;

    use super::*;

    fn notice(lost: u64) -> String {
        format!("{lost} lost\n")
    }

    #[test]
    fn blocked_stream_does_not_block_logging_and_lost_lines_are_counted() {
        let (mut reader, stream) = pipe().unwrap();
        let writer = Writer::start().unwrap();
        let standard = Standard::new(&writer, stream, notice);
        let line = format!("{:>1023}\n", "x");
        let mut longest = Duration::ZERO;
        for _ in 0..3000 {
            let started = Instant::now();
            (&standard).write_all(line.as_bytes()).unwrap();
            longest = longest.max(started.elapsed());
        }
        assert!(longest < FLUSH_TIMEOUT, "{longest:?}");

        // Start draining the pipe, which unblocks the writer thread.
        let reading = thread::spawn(move || {
            let mut taken = String::new();
            reader.read_to_string(&mut taken).unwrap();
            taken
        });
        writer.settle();
        (&standard).write_all(b"after\n").unwrap();
        drop((standard, writer));
        let taken = reading.join().unwrap();
        let whole = taken.lines().filter(|line| line.len() == 1023).count();
        assert!((1024..1200).contains(&whole), "{whole}");
        // The loss is reported once, or twice if the pipe accepted some lines after the queue was
        // full.
        let counts = taken.lines().filter_map(|line| line.strip_suffix(" lost"));
        let lost: usize = counts.map(|count| count.parse::<usize>().unwrap()).sum();
        assert_eq!(whole + lost, 3000);
        assert!(taken.ends_with(" lost\nafter\n") || taken.ends_with("x\nafter\n"));
    }

    #[test]
    fn failed_writes_are_reported_as_lost_lines() {
        let writer = Writer::start().unwrap();
        let full = File::options().write(true).open("/dev/full").unwrap();
        let full = Standard::new(&writer, full, notice);
        for _ in 0..3 {
            (&full).write_all(b"line\n").unwrap();
            writer.settle();
        }
        let file = tempfile::NamedTempFile::new().unwrap();
        let open = File::create(file.path()).unwrap();
        let standard = Standard::new(&writer, open, notice);
        let line = format!("{}\n", "x".repeat(2 * QUEUE_SIZE));
        (&standard).write_all(line.as_bytes()).unwrap();
        writer.settle();
        let written = std::fs::read_to_string(file.path()).unwrap();
        assert!(
            written == format!("3 lost\n{line}"),
            "{} bytes",
            written.len()
        );
    }
}
