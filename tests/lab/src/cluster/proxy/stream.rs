//! Driver: proxies one HTTP/2 connection as two byte streams.
//!
//! HTTP/2 multiplexes requests, and cannot recover from missing bytes. So once a direction has
//! dropped bytes, it forwards nothing more, and the connection is reset when the fault ends, as by
//! a firewall that has lost its state.

use std::collections::VecDeque;
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::os::fd::AsFd;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use super::ProxyFault;
use super::connection::reset;
use crate::worker::{Ready, Stop};

/// How long the server may take to accept a connection. Its host may be gone.
const CONNECT_LIMIT: Duration = Duration::from_secs(2);

/// How often a connection that has dropped bytes checks whether the fault has ended.
const LOOK: Duration = Duration::from_millis(20);

/// Forwards data in both directions until one side closes the connection, or until `stop`.
pub(super) fn serve(
    stop: &Stop,
    mut client: TcpStream,
    server: SocketAddr,
    trouble: impl Fn() -> ProxyFault,
    count: &AtomicU64,
) -> io::Result<()> {
    client.set_nonblocking(false)?;
    let mut server = TcpStream::connect_timeout(&server, CONNECT_LIMIT)?;
    for side in [&client, &server] {
        side.set_nodelay(true)?;
    }
    let (mut requests, mut answers) = (Direction::default(), Direction::default());
    let (mut block, mut frames) = (vec![0; 1 << 16], Frames::default());
    loop {
        let limit = [&requests, &answers]
            .into_iter()
            .filter_map(Direction::rest);
        let ready = stop.wait_for_either([client.as_fd(), server.as_fd()], limit.min());
        let (of_requests, of_answers) = fates(trouble());
        let (length, direction, fate, to) = match ready {
            Ready::First => {
                let length = client.read(&mut block).unwrap_or(0);
                count.fetch_add(frames.requests(&block[..length]), Ordering::Relaxed);
                (Some(length), &mut requests, of_requests, &mut server)
            }
            Ready::Second => {
                let length = server.read(&mut block).unwrap_or(0);
                (Some(length), &mut answers, of_answers, &mut client)
            }
            Ready::Neither => (None, &mut answers, of_answers, &mut client),
            Ready::Stopped => return Ok(()),
        };
        match (length, fate) {
            (None, _) => {}
            (Some(0), _) => return direction.finish(stop, to),
            (Some(_), Fate::Reset) => return reset(&client),
            (Some(length), Fate::Cut) => return to.write_all(&block[..length / 2]),
            (Some(_), Fate::Lost) => direction.has_gap = true,
            (Some(length), Fate::After(delay)) => direction.push(delay, &block[..length]),
        }
        if of_answers == Fate::Lost && !answers.queue.is_empty() {
            answers.queue.clear();
            answers.has_gap = true;
        }
        requests.deliver(&mut server)?;
        answers.deliver(&mut client)?;
        let is_over = |direction: &Direction, fate| direction.has_gap && fate != Fate::Lost;
        if is_over(&requests, of_requests) || is_over(&answers, of_answers) {
            return reset(&client);
        }
    }
}

/// An incremental parser of a client's cleartext HTTP/2 frames, used to count requests.
struct Frames {
    /// The number of bytes to skip before the next frame header.
    skips: usize,
    head: Vec<u8>,
}

impl Default for Frames {
    fn default() -> Self {
        let preface = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
        Self {
            skips: preface.len(),
            head: Vec::new(),
        }
    }
}

impl Frames {
    /// Consumes `bytes`, and returns the number of requests (HEADERS frames) that begin in them.
    fn requests(&mut self, bytes: &[u8]) -> u64 {
        const HEADERS: u8 = 1;
        let mut requests = 0;
        for byte in bytes {
            match self.skips.checked_sub(1) {
                Some(rest) => self.skips = rest,
                None => self.head.push(*byte),
            }
            if let [high, middle, low, kind, _, _, _, _, _] = self.head[..] {
                self.skips = usize::from(high) << 16 | usize::from(middle) << 8 | usize::from(low);
                requests += u64::from(kind == HEADERS);
                self.head.clear();
            }
        }
        requests
    }
}

/// What happens to the bytes of one direction.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Fate {
    After(Duration),
    Lost,
    Cut,
    Reset,
}

/// Returns the effect of a fault on the request stream and on the response stream.
fn fates(trouble: ProxyFault) -> (Fate, Fate) {
    let pass = Fate::After(Duration::ZERO);
    match trouble {
        ProxyFault::None => (pass, pass),
        ProxyFault::LateRequests(late) => (Fate::After(late), pass),
        ProxyFault::LateAnswers(late) => (pass, Fate::After(late)),
        ProxyFault::LostRequests => (Fate::Lost, pass),
        ProxyFault::LostAnswers => (pass, Fate::Lost),
        ProxyFault::CutAnswers => (pass, Fate::Cut),
        ProxyFault::Silence => (Fate::Lost, Fate::Lost),
        ProxyFault::Reset | ProxyFault::Refused(_) => (Fate::Reset, pass),
    }
}

/// The bytes queued in one direction, each chunk with its delivery time.
#[derive(Debug, Default)]
struct Direction {
    queue: VecDeque<(Instant, Vec<u8>)>,
    has_gap: bool,
}

impl Direction {
    fn push(&mut self, delay: Duration, bytes: &[u8]) {
        if !self.has_gap {
            let due = Instant::now() + delay;
            self.queue.push_back((due, bytes.to_vec()));
        }
    }

    /// Returns the time until this direction next needs attention, or `None` if it is idle.
    fn rest(&self) -> Option<Duration> {
        let next = self.queue.front();
        let next = next.map(|(due, _)| due.saturating_duration_since(Instant::now()));
        next.into_iter().chain(self.has_gap.then_some(LOOK)).min()
    }

    fn deliver(&mut self, to: &mut TcpStream) -> io::Result<()> {
        while let Some((due, bytes)) = self.queue.front()
            && *due <= Instant::now()
        {
            to.write_all(bytes)?;
            self.queue.pop_front();
        }
        Ok(())
    }

    /// Delivers the queued bytes after the sender has closed the connection.
    fn finish(&mut self, stop: &Stop, to: &mut TcpStream) -> io::Result<()> {
        for (due, bytes) in self.queue.drain(..) {
            if !stop.pause(due.saturating_duration_since(Instant::now())) {
                break;
            }
            to.write_all(&bytes)?;
        }
        Ok(())
    }
}
