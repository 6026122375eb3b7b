//! Applier: serves the daemon's control socket. Commands such as `vip-elector reload` connect to it
//! to request a reload, or to fetch the config files that the daemon has loaded.

use std::io;
use std::os::unix::ffi::OsStrExt;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tracing::warn;

use super::active_config::Newest;
use super::reload::ReloadRequest;
use crate::config::Texts;
use crate::runtime::RuntimeDirectory;
use crate::runtime::control::{self, ControlPath, DONE, FILES, RELOAD_AND_WARN, RELOAD_FORCED};
use crate::runtime::disk::Disk;

/// The maximum number of concurrent connections. Further clients wait in the listen backlog.
const CONNECTIONS: usize = 8;

/// The pause after each accepted connection, so that clients cannot starve the elections on this
/// thread.
const PAUSE: Duration = Duration::from_millis(5);

/// The timeout for reading a client's request, and for writing the response.
const IO_TIMEOUT: Duration = Duration::from_secs(3);

/// The maximum length of a request in bytes.
const MAX_REQUEST: u64 = 256;

/// The control socket of this process.
pub(super) struct ControlSocket {
    listener: UnixListener,
    _path: ControlPath,
}

impl ControlSocket {
    /// Creates the control socket. On failure, logs a warning and returns `None`; the daemon runs
    /// without it.
    pub(super) async fn open(directory: &RuntimeDirectory, disk: &Disk) -> Option<Self> {
        let path = directory.clone();
        let bound = disk.run(move || control::listen(&path)).await?;
        let opened = bound.and_then(|(listener, _path)| {
            let listener = UnixListener::from_std(listener)?;
            Ok(Self { listener, _path })
        });
        let opened = opened.inspect_err(|error| {
            warn!(
                directory = %directory.path().display(),
                %error,
                "cannot create the control socket, so `vip-elector reload` may not be able to \
                 report its result; make the directory writable, or set RUNTIME_DIRECTORY"
            );
        });
        opened.ok()
    }

    /// Serves requests until the future is dropped.
    pub(super) async fn serve(self, reloads: mpsc::Sender<ReloadRequest>, config: Newest) {
        let mut connections = JoinSet::new();
        loop {
            if let Ok((stream, _)) = self.listener.accept().await {
                let texts = Arc::clone(&config.borrow().texts);
                connections.spawn(answer(stream, reloads.clone(), texts));
            }
            if connections.len() >= CONNECTIONS {
                connections.join_next().await;
            }
            sleep(PAUSE).await;
        }
    }
}

/// Handles one connection. An error only means that the client is slow or has disconnected.
async fn answer(
    mut stream: UnixStream,
    reloads: mpsc::Sender<ReloadRequest>,
    texts: Arc<Texts>,
) -> io::Result<()> {
    // Check the client's uid, because the socket's permissions are set only after it has been
    // created.
    if ![0, nix::unistd::geteuid().as_raw()].contains(&stream.peer_cred()?.uid()) {
        return Ok(());
    }
    let mut request = String::new();
    let mut reader = BufReader::new((&mut stream).take(MAX_REQUEST));
    timeout(IO_TIMEOUT, reader.read_line(&mut request)).await??;
    match request.as_str() {
        RELOAD_AND_WARN | RELOAD_FORCED => {
            let (reply_tx, reply_rx) = oneshot::channel();
            let is_forced = request == RELOAD_FORCED;
            reloads
                .send(ReloadRequest {
                    is_forced,
                    reply: reply_tx,
                })
                .await
                .map_err(io::Error::other)?;
            let answer = match reply_rx.await.map_err(io::Error::other)? {
                Ok(warnings) => format!("{DONE}{}", warnings.join("\n")),
                Err(why) => why.join("\n"),
            };
            send(stream, &[answer.as_bytes()]).await
        }
        FILES => {
            let directory = std::env::current_dir().unwrap_or_default();
            let directory = directory.as_os_str().as_bytes();
            send(stream, &[directory, b"\0", texts.as_bytes()]).await
        }
        _ => Ok(()),
    }
}

async fn send(mut stream: UnixStream, parts: &[&[u8]]) -> io::Result<()> {
    let length: usize = parts.iter().map(|part| part.len()).sum();
    stream.write_u64(length as u64).await?;
    for part in parts {
        timeout(IO_TIMEOUT, stream.write_all(part)).await??;
    }
    Ok(())
}
