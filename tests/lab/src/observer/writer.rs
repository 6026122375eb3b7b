//! Driver: a client that keeps writing to PostgreSQL through an address, and records which host
//! accepted each write.
//!
//! It implements the wire protocol itself ("Frontend/Backend Protocol" in PostgreSQL's manual),
//! because starting `psql` takes longer than the times being measured.

use std::io::{self, Read, Write};
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use super::probe::intern;
use super::{Answer, Error};
use crate::history::History;
use crate::netns::Namespace;
use crate::time::Timeout;
use crate::worker::{Stop, Worker, raise_priority};

/// The connect timeout and the response timeout. After either, the client reconnects.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(20);
const TIMEOUT: Duration = Duration::from_millis(500);

/// PostgreSQL's startup message: protocol version 3.0, and the passwordless user `postgres`.
const STARTUP: &[u8] = b"\0\x03\0\0user\0postgres\0\0";

/// An `INSERT` that returns the host name of the server.
const WRITE: &[u8] =
    b"insert into writes default values returning pg_read_file('/proc/sys/kernel/hostname')\0";

/// A running client. It stays connected even if the server rejects its writes, as a replica does.
#[derive(Debug)]
pub struct Writer {
    writes: History<Answer>,
    _worker: Worker,
}

impl Writer {
    /// The time between two writes, or attempts to connect.
    pub const INTERVAL: Duration = Duration::from_millis(10);
    /// PostgreSQL's port.
    pub(crate) const PORT: u16 = 5432;
    /// The statement that makes the table for the writes.
    pub(crate) const TABLE: &str = "create table writes ()";

    /// Starts writing from `client` to `address`.
    pub fn start(client: &Namespace, address: impl Into<IpAddr>) -> Result<Self, Error> {
        let address = SocketAddr::new(address.into(), Self::PORT);
        let writes = History::default();
        let (client, record) = (client.clone(), writes.clone());
        let work = move |stop: Stop| drop(client.enter(|| write_until(&stop, address, &record)));
        let worker = Worker::start("writer", work)
            .map_err(|cause| Error::Socket("start a thread for", cause))?;
        Ok(Self {
            writes,
            _worker: worker,
        })
    }

    /// Waits for the first write that `host` accepted after `from`, and returns it.
    pub fn wait_for(&self, host: &str, from: Instant, limit: Duration) -> Result<Answer, Timeout> {
        let what = format!("{host} to take a write");
        self.writes.wait(&what, limit, |writes| {
            let new = &writes[writes.partition_point(|write| write.at < from)..];
            new.iter().find(|write| *write.by == *host).cloned()
        })
    }
}

fn write_until(stop: &Stop, address: SocketAddr, writes: &History<Answer>) {
    raise_priority();
    let (mut kept, mut names, mut to) = (None, Vec::new(), 0);
    while stop.pause(Writer::INTERVAL) {
        let Ok(mut connection) = kept.take().map_or_else(|| connect(address), Ok) else {
            continue;
        };
        let Ok(row) = exchange(&mut connection, b"Q", WRITE) else {
            continue;
        };
        kept = Some(connection);
        if let Some(name) = row {
            let (at, by) = (Instant::now(), intern(&mut names, name.trim_end()));
            writes.push(Answer { at, by, to });
        }
        to += 1;
    }
}

fn connect(address: SocketAddr) -> io::Result<TcpStream> {
    let mut connection = TcpStream::connect_timeout(&address, CONNECT_TIMEOUT)?;
    connection.set_read_timeout(Some(TIMEOUT))?;
    exchange(&mut connection, b"", STARTUP)?;
    Ok(connection)
}

/// Sends a message, and reads until the server is ready for the next. Returns the single column of
/// the result row, or `None` if there was no row or the server reported an error.
fn exchange(connection: &mut TcpStream, kind: &[u8], body: &[u8]) -> io::Result<Option<String>> {
    let length = (body.len() as u32 + 4).to_be_bytes();
    connection.write_all(&[kind, &length, body].concat())?;
    let mut row = None;
    loop {
        let mut head = [0; 5];
        connection.read_exact(&mut head)?;
        let [kind, length @ ..] = head;
        let mut body = vec![0; u32::from_be_bytes(length).saturating_sub(4) as usize];
        connection.read_exact(&mut body)?;
        match kind {
            // The number of columns and the length of the first come before its text.
            b'D' => {
                row = body
                    .get(6..)
                    .map(|bytes| String::from_utf8_lossy(bytes).into())
            }
            b'E' => row = None,
            b'Z' => return Ok(row),
            _ => {}
        }
    }
}
