//! Records what changes between two checks, with `ip monitor`.

use std::io::{BufRead, BufReader};
use std::process::{Child, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::Duration;

use vip_lab::netns::Namespace;

use crate::world::Anything;

/// A running `ip monitor address` in a namespace.
pub(crate) struct Monitor {
    child: Child,
    lines: Receiver<String>,
    namespace: Namespace,
    marks: u8,
}

impl Monitor {
    /// Starts `ip monitor`, and returns when it is listening.
    pub(crate) fn start(namespace: &Namespace) -> Result<Self, Anything> {
        let mut child = namespace
            .command("ip")
            .args(["-o", "monitor", "address"])
            .stdout(Stdio::piped())
            .spawn()?;
        let stdout = child.stdout.take().ok_or("no output")?;
        let (send, lines) = channel();
        std::thread::spawn(move || {
            for line in BufReader::new(stdout).lines().map_while(Result::ok) {
                if send.send(line).is_err() {
                    return;
                }
            }
        });
        let mut monitor = Self {
            child,
            lines,
            namespace: namespace.clone(),
            marks: 0,
        };
        for _ in 0..200 {
            let mark = monitor.mark()?;
            match monitor.until(&mark, Duration::from_millis(50)) {
                Ok(_) => return Ok(monitor),
                Err(RecvTimeoutError::Timeout) => {}
                Err(error @ RecvTimeoutError::Disconnected) => return Err(error.into()),
            }
        }
        Err("ip monitor heard nothing".into())
    }

    /// Returns everything that was reported until now.
    pub(crate) fn so_far(&mut self) -> Result<Vec<String>, Anything> {
        let mark = self.mark()?;
        Ok(self.until(&mark, Duration::from_secs(10))?)
    }

    /// Waits for a line with all of `words`.
    pub(crate) fn wait_for(&self, words: &[&str]) -> Result<String, Anything> {
        loop {
            // This loop ends: if the address never goes, no further lines come, and the read times
            // out.
            let line = self.lines.recv_timeout(Duration::from_secs(10))?;
            if words.iter().all(|word| line.contains(word)) {
                return Ok(line);
            }
        }
    }

    /// Adds a unique address to `lo`, as a marker in the output of `ip monitor`, and returns it.
    fn mark(&mut self) -> Result<String, Anything> {
        self.marks += 1;
        let mark = format!("127.9.9.{}/32", self.marks);
        self.namespace.ip(&["address", "add", &mark, "dev", "lo"])?;
        Ok(mark)
    }

    fn until(&self, mark: &str, timeout: Duration) -> Result<Vec<String>, RecvTimeoutError> {
        let mut told = Vec::new();
        loop {
            let line = self.lines.recv_timeout(timeout)?;
            if line.contains(mark) {
                return Ok(told);
            }
            told.push(line);
        }
    }
}

impl Drop for Monitor {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
