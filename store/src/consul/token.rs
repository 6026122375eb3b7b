//! Driver: reloads a client's Consul token when the token file changes.
//!
//! The file is checked once a second, and immediately after Consul has denied a request. While the
//! file is unusable, the last token stays in use.

use std::fs::File;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use secrecy::zeroize::Zeroizing;
use secrecy::{ExposeSecret, SecretString};
use tokio::time::sleep;
use tracing::{info, warn};
use vip_base::clock::tick;
use vip_base::error_chain::Chain;
use vip_base::file::read_opened;

use crate::consul::client::Client;
use crate::consul::reload::RELOAD_PAUSE;
use crate::secret::{TokenFileError, parse};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// How many checks in a row must fail in the same way before there is a warning. A program that
/// writes a file in place empties it first, and a check may see the empty file.
const FAILURES_BEFORE_WARNING: u32 = 2;

/// Polls the token file forever, and updates the client's token. It also runs while no token file
/// is configured, because a reload may add one. It can be aborted at any point without losing
/// anything.
pub(crate) async fn follow(client: Client) {
    let mut seen = TokenFileState::default();
    let mut denied = false;
    loop {
        if let Some(file) = client.token_file() {
            seen.check_file(file, denied, &client).await;
        }
        client.token_reloads().done.send_replace(());
        if denied {
            sleep(RELOAD_PAUSE).await;
        }
        denied = tokio::select! {
            () = client.token_reloads().wanted.notified() => true,
            () = tick(CHECK_INTERVAL) => false,
        };
    }
}

/// The token file's path, its metadata at the last read, and its latest error.
#[derive(Default)]
struct TokenFileState {
    file: PathBuf,
    stamp: Option<Stamp>,
    problem: Option<(String, u32)>,
}

impl TokenFileState {
    /// Checks the file, and replaces the token if it has changed. The file is read on a blocking
    /// thread, so that a slow disk cannot delay the renewal of the leader's lease.
    async fn check_file(&mut self, file: PathBuf, denied: bool, client: &Client) {
        if self.file != file {
            *self = Self::default();
            self.file.clone_from(&file);
        }
        // Two writes within one clock tick may leave the same metadata, so always read the file
        // after a denied request.
        let known = self.stamp.clone().filter(|_| !denied);
        let reading = tokio::task::spawn_blocking(move || read(&file, known));
        // The thread cannot panic, and nothing aborts it.
        let Ok(read) = reading.await else { return };
        match read {
            Ok(None) => {}
            Ok(Some((_, token)))
                if client
                    .token()
                    .is_some_and(|old| is_cut_off(&token, old.len())) =>
            {
                self.record_failure("contains an incomplete token");
            }
            Ok(Some((stamp, token))) => {
                (self.stamp, self.problem) = (Some(stamp), None);
                match client.replace_token(&self.file, &token) {
                    Ok(true) => {
                        info!(file = %self.file.display(), "using the new Consul token")
                    }
                    Ok(false) => {}
                    Err(error) => self.record_failure(&Chain(&error).to_string()),
                }
            }
            Err(error) => {
                self.stamp = None;
                self.record_failure(&Chain(&error).to_string());
            }
        }
    }

    fn record_failure(&mut self, error: &str) {
        let times = match &self.problem {
            Some((before, times)) if before == error => times.saturating_add(1),
            Some(_) | None => 1,
        };
        self.problem = Some((error.to_owned(), times));
        if times == FAILURES_BEFORE_WARNING {
            let file = self.file.display();
            warn!(%file, "keeping the previous Consul token: the file {error}");
        }
    }
}

/// Returns whether `token` seems to come from a half-written file: it is only the beginning of a
/// UUID, while the previous token had the length of a full UUID. Truncation cannot be detected in
/// other token formats.
fn is_cut_off(token: &SecretString, old_length: usize) -> bool {
    const UUID: &str = "00000000-0000-0000-0000-000000000000";
    let shape = token
        .expose_secret()
        .replace(|letter: char| letter.is_ascii_hexdigit(), "0");
    old_length == UUID.len() && shape != UUID && UUID.starts_with(&shape)
}

/// The metadata that changes when a file is replaced or written to.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Stamp {
    file: (u64, u64),
    size: u64,
    written: (i64, i64),
    changed: (i64, i64),
}

/// Reads the token file; `None` if its metadata still equals `known`.
fn read(
    path: &Path,
    known: Option<Stamp>,
) -> Result<Option<(Stamp, SecretString)>, TokenFileError> {
    let file = File::open(path).map_err(TokenFileError::Unreadable)?;
    // The metadata is read before the content, so that the next check notices a write in between.
    let about = file.metadata().map_err(TokenFileError::Unreadable)?;
    let stamp = Stamp {
        file: (about.dev(), about.ino()),
        size: about.size(),
        written: (about.mtime(), about.mtime_nsec()),
        changed: (about.ctime(), about.ctime_nsec()),
    };
    if known.as_ref() == Some(&stamp) {
        return Ok(None);
    }
    let bytes = Zeroizing::new(read_opened(&file).map_err(TokenFileError::Unreadable)?);
    Ok(Some((stamp, parse(&bytes)?)))
}

#[cfg(test)]
mod tests;
