//! The netlink socket for dumps and queries. Each request returns a complete response or an error.
//!
//! A dump is only valid once its end marker arrives. Otherwise, a socket that closes halfway would
//! make the host appear to have no addresses.

use std::io;
use std::time::Duration;

use futures_util::StreamExt;
use netlink_packet_core::{NLM_F_DUMP, NLM_F_REQUEST, NetlinkMessage, NetlinkPayload};
use netlink_packet_route::RouteNetlinkMessage;
use rtnetlink::Handle;
use tokio::sync::Mutex;
use tokio::task::JoinSet;

use crate::error::{Error, Operation};

/// How long to wait for the kernel's response to a netlink request. The kernel always responds, so
/// this should expire only if the netlink library drops a response that it cannot decode.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// How often a dump is tried when changes keep interrupting it.
const DUMP_TRIES: u32 = 5;

/// The flag by which the kernel reports that a table changed while it was being dumped
/// (`linux/netlink.h`).
const NLM_F_DUMP_INTR: u16 = 0x10;

/// Sends read requests to the kernel, and returns its responses.
pub(crate) struct Requests {
    handle: Handle,
    // The kernel runs one dump per socket, and refuses a second one with EBUSY. netlink-proto
    // happens to read one dump to its end before it sends the next request, but does not promise
    // it.
    dump: Mutex<()>,
}

impl Requests {
    /// Opens the socket, and spawns the task that reads and writes it onto `tasks`.
    ///
    /// The task ends when `tasks` is dropped, or when the socket fails.
    pub(crate) fn open(tasks: &mut JoinSet<()>) -> io::Result<Self> {
        // This socket subscribes to no notifications, so they cannot crowd out a response. Strict
        // checking makes the kernel apply a dump's filter. Linux before 4.20 lacks it, so callers
        // also filter the results.
        let (mut connection, handle, _unsolicited) = rtnetlink::new_connection_with_strict_check()
            .or_else(|_| rtnetlink::new_connection())?;
        connection.set_forward_done(true);
        tasks.spawn(connection);
        Ok(Self {
            handle,
            dump: Mutex::new(()),
        })
    }

    /// Returns a consistent dump for `message`, retrying if a concurrent change interrupts it.
    pub(crate) async fn dump(
        &self,
        message: &RouteNetlinkMessage,
    ) -> Result<Vec<RouteNetlinkMessage>, Failure> {
        let _one_at_a_time = self.dump.lock().await;
        let mut tries = 1;
        loop {
            match self.send_request(message.clone(), NLM_F_DUMP).await {
                Err(Failure::Refused(error)) if tries < DUMP_TRIES && is_passing(&error) => {
                    tries += 1;
                    tokio::task::yield_now().await;
                }
                answer => return answer,
            }
        }
    }

    /// Sends a request, and returns its single response.
    pub(crate) async fn get(
        &self,
        message: RouteNetlinkMessage,
    ) -> Result<RouteNetlinkMessage, Failure> {
        let answer = self.send_request(message, 0).await?;
        answer.into_iter().next().ok_or(Failure::NoAnswer)
    }

    async fn send_request(
        &self,
        message: RouteNetlinkMessage,
        flags: u16,
    ) -> Result<Vec<RouteNetlinkMessage>, Failure> {
        tokio::time::timeout(ANSWER_TIMEOUT, self.exchange(message, flags))
            .await
            .map_err(|_| Failure::NoAnswer)?
    }

    async fn exchange(
        &self,
        message: RouteNetlinkMessage,
        flags: u16,
    ) -> Result<Vec<RouteNetlinkMessage>, Failure> {
        let mut request = NetlinkMessage::from(message);
        request.header.flags = NLM_F_REQUEST | flags;
        let mut replies = self
            .handle
            .clone()
            .request(request)
            .map_err(|_| Failure::Disconnected)?;
        let mut answer = Vec::new();
        let mut interrupted = false;
        while let Some(reply) = replies.next().await {
            interrupted |= reply.header.flags & NLM_F_DUMP_INTR != 0;
            match reply.payload {
                NetlinkPayload::InnerMessage(message) => {
                    answer.push(message);
                    if flags & NLM_F_DUMP == 0 {
                        return Ok(answer);
                    }
                }
                NetlinkPayload::Error(error) if error.code.is_some() => {
                    return Err(Failure::Refused(error.to_io()));
                }
                NetlinkPayload::Done(done) if done.code != 0 => {
                    return Err(Failure::Refused(io::Error::from_raw_os_error(-done.code)));
                }
                NetlinkPayload::Done(_) if interrupted => {
                    return Err(Failure::Refused(io::Error::from_raw_os_error(libc::EINTR)));
                }
                NetlinkPayload::Error(_) | NetlinkPayload::Done(_) => return Ok(answer),
                NetlinkPayload::Noop | NetlinkPayload::Overrun(_) => {}
                _ => {}
            }
        }
        Err(Failure::Disconnected)
    }
}

/// Returns whether a dump may succeed if it is retried at once: the last one was interrupted by a
/// change, or an abandoned one is still being read.
fn is_passing(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(libc::EINTR | libc::EBUSY))
}

/// Why a netlink request failed. [`Failure::during`] adds which operation it belonged to.
#[derive(Debug)]
pub(crate) enum Failure {
    Refused(io::Error),
    NoAnswer,
    Disconnected,
}

impl From<Failure> for io::Error {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::Refused(error) => error,
            Failure::NoAnswer => io::ErrorKind::TimedOut.into(),
            Failure::Disconnected => io::ErrorKind::NotConnected.into(),
        }
    }
}

impl Failure {
    pub(crate) fn during(self, operation: Operation) -> Error {
        match self {
            Self::Refused(source) => Error::refused(operation, source),
            Self::NoAnswer => Error::NoAnswer(operation),
            Self::Disconnected => Error::Disconnected(operation),
        }
    }

    /// Returns the kernel's error number, if it was the kernel that refused.
    pub(crate) fn errno(&self) -> Option<i32> {
        match self {
            Self::Refused(error) => error.raw_os_error(),
            Self::NoAnswer | Self::Disconnected => None,
        }
    }
}
