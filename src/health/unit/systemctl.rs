//! Applier: asks systemd about a unit, through `vip-elector-is-active.socket` or else by running
//! `systemctl`.

use std::io;

use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::UnixStream;
use vip_store::text::{shell_word, shorten};

use crate::process::command::Running;
use crate::system::unit::Unit;

const SOCKET: &str = "/run/vip-elector-is-active.sock";

/// The maximum number of bytes read from one response.
const LONGEST_ANSWER: u64 = 4096;

/// The properties that [`Systemctl::show`] returns. Keep in sync with
/// `vip-elector-is-active@.service`.
const PROPERTIES: &str =
    "LoadState,ActiveState,SubState,ConsistsOf,ExecStart,PIDFile,ActiveEnterTimestampMonotonic";

/// A client for queries about units.
#[derive(Default)]
pub(super) struct Systemctl {
    /// The connection to the helper socket. It is reused, because systemd starts and logs a service
    /// for each new connection.
    connection: Option<UnixStream>,
    on_this_thread: bool,
}

impl Systemctl {
    /// Returns a client that starts `systemctl` from the current thread, because spawning another
    /// thread may fail.
    pub(super) fn on_this_thread() -> Self {
        Self {
            connection: None,
            on_this_thread: true,
        }
    }

    /// Returns a unit's state, such as `activating`, or the reason why the query failed.
    pub(super) async fn state(&mut self, name: &str) -> Result<String, String> {
        let command = format!("exec systemctl is-active -- {}", shell_word(name));
        let line = self.query(name, &command).await?;
        let line = line.trim();
        match is_state(line) {
            true => Ok(line.to_owned()),
            false => Err(format!("printed {:?}", shorten(line.as_bytes()))),
        }
    }

    /// Returns a unit's [`PROPERTIES`], or the reason why the query failed. All properties are empty
    /// if the helper service is from a release before 0.10, or if they exceed [`LONGEST_ANSWER`].
    pub(super) async fn show(&mut self, name: &str) -> Result<Unit, String> {
        let command = format!(
            "systemctl show --property={PROPERTIES} -- {} 2>&1 | \
             while read -r line; do printf '%s;' \"${{line%%;*}}\"; done; echo",
            shell_word(name)
        );
        let line = self.query(&format!("show {name}"), &command).await?;
        // An old helper service takes the request for the name of a unit, and replies with a state.
        if is_state(line.trim()) || !line.ends_with('\n') {
            return Ok(Unit(String::new()));
        }
        let unit = Unit(line.replace(';', "\n"));
        match unit.get("LoadState") {
            "" => Err(format!("printed {:?}", shorten(line.as_bytes()))),
            _ => Ok(unit),
        }
    }

    /// Returns the helper's response to `request`, or else the first line that the equivalent shell
    /// `command` prints.
    async fn query(&mut self, request: &str, command: &str) -> Result<String, String> {
        if let Ok(line) = self.query_socket(request).await {
            return Ok(line);
        }
        // `SYSTEMD_IGNORE_CHROOT` is needed because systemctl mistakes a sandbox that hides PID 1 for
        // a chroot.
        let command = format!("export SYSTEMD_IGNORE_CHROOT=1 SYSTEMD_LOG_LEVEL=err; {command}");
        let (mut running, output) = match self.on_this_thread {
            true => Running::start_here(&command, None)?,
            false => Running::start_with(&command, &[]).await?,
        };
        let line = first_line(output).await;
        running.end().await?;
        line.map_err(|error| format!("did not respond: {error}"))
    }

    async fn query_socket(&mut self, request: &str) -> io::Result<String> {
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => UnixStream::connect(SOCKET).await?,
        };
        let request = format!("{request}\n");
        connection.write_all(request.as_bytes()).await?;
        let line = first_line(&mut connection).await?;
        // Drop the connection after a truncated line, whose rest would be read as the next response.
        self.connection = line.ends_with('\n').then_some(connection);
        Ok(line)
    }
}

async fn first_line(from: impl AsyncRead + Unpin) -> io::Result<String> {
    let mut line = Vec::new();
    match BufReader::new(from.take(LONGEST_ANSWER))
        .read_until(b'\n', &mut line)
        .await?
    {
        0 => Err(io::ErrorKind::UnexpectedEof.into()),
        _ => Ok(String::from_utf8_lossy(&line).into_owned()),
    }
}

/// Returns whether a line is a unit's state, which is one lowercase word, and not an error message.
fn is_state(line: &str) -> bool {
    !line.is_empty() && line.bytes().all(|byte| byte.is_ascii_lowercase())
}

#[cfg(test)]
mod tests {
    #[test]
    fn helper_service_shows_same_properties_as_direct_query() {
        let service = include_str!("../../../systemd/vip-elector-is-active@.service");
        assert!(service.contains(&format!("--property={} ", super::PROPERTIES)));
    }
}
