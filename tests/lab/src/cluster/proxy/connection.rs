//! Driver: proxies one HTTP/1.1 connection.
//!
//! The proxy splits the client's data into requests (headers plus `content-length` bytes), because
//! it chooses a fault per request. Responses are forwarded as they arrive, since clients do not
//! pipeline requests.

use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::os::fd::AsFd;
use std::sync::atomic::{AtomicU64, Ordering};

use nix::sys::socket::{setsockopt, sockopt};

use super::ProxyFault;
use crate::worker::{Ready, Stop};

/// Forwards data in both directions until one side closes the connection, or until `stop`.
pub(super) fn serve(
    stop: &Stop,
    client: TcpStream,
    agent: SocketAddr,
    trouble: impl Fn() -> ProxyFault,
    requests: &AtomicU64,
) -> io::Result<()> {
    client.set_nonblocking(false)?;
    let agent = TcpStream::connect(agent)?;
    for side in [&client, &agent] {
        side.set_nodelay(true)?;
    }
    let mut connection = Connection {
        stop,
        requests,
        client,
        agent,
        asked: Vec::new(),
        fate: ProxyFault::None,
    };
    let mut block = vec![0; 1 << 16];
    loop {
        let sides = [connection.client.as_fd(), connection.agent.as_fd()];
        let goes_on = match stop.wait_for_either(sides, None) {
            Ready::First => match connection.client.read(&mut block)? {
                0 => false,
                length => {
                    connection.asked.extend_from_slice(&block[..length]);
                    connection.pass_requests(&trouble)?
                }
            },
            Ready::Second => match connection.agent.read(&mut block)? {
                0 => false,
                length => connection.pass_answer(&block[..length], &trouble)?,
            },
            Ready::Neither => true,
            Ready::Stopped => false,
        };
        if !goes_on {
            return Ok(());
        }
    }
}

struct Connection<'a> {
    stop: &'a Stop,
    requests: &'a AtomicU64,
    client: TcpStream,
    agent: TcpStream,
    /// Data that the client has sent and the agent has not yet received.
    asked: Vec<u8>,
    /// The fault to apply to the next response.
    fate: ProxyFault,
}

impl Connection<'_> {
    /// Forwards all complete requests. Returns whether the connection goes on.
    fn pass_requests(&mut self, trouble: &impl Fn() -> ProxyFault) -> io::Result<bool> {
        while let Some(length) = request_length(&self.asked) {
            let request: Vec<u8> = self.asked.drain(..length).collect();
            self.requests.fetch_add(1, Ordering::Relaxed);
            self.fate = trouble();
            match self.fate {
                ProxyFault::LostRequests | ProxyFault::Silence => continue,
                ProxyFault::Refused(status) => {
                    refuse(&mut self.client, status)?;
                    continue;
                }
                ProxyFault::Reset => {
                    reset(&self.client)?;
                    return Ok(false);
                }
                ProxyFault::LateRequests(late) => {
                    if !self.stop.pause(late) {
                        return Ok(false);
                    }
                }
                ProxyFault::None
                | ProxyFault::LateAnswers(_)
                | ProxyFault::LostAnswers
                | ProxyFault::CutAnswers => {}
            }
            self.agent.write_all(&request)?;
        }
        Ok(true)
    }

    /// Forwards a part of an answer. Returns whether the connection goes on.
    fn pass_answer(&mut self, part: &[u8], trouble: &impl Fn() -> ProxyFault) -> io::Result<bool> {
        if trouble() == ProxyFault::Silence {
            return Ok(true);
        }
        match self.fate {
            ProxyFault::LostAnswers => return Ok(true),
            ProxyFault::CutAnswers => {
                self.client.write_all(&part[..part.len() / 2])?;
                self.client.shutdown(Shutdown::Both)?;
                return Ok(false);
            }
            ProxyFault::LateAnswers(late) => {
                if !self.stop.pause(late) {
                    return Ok(false);
                }
                // Only the beginning of an answer is delayed. The rest follows at once.
                self.fate = ProxyFault::None;
            }
            ProxyFault::None
            | ProxyFault::LateRequests(_)
            | ProxyFault::LostRequests
            | ProxyFault::Silence
            | ProxyFault::Reset
            | ProxyFault::Refused(_) => {}
        }
        self.client.write_all(part)?;
        Ok(true)
    }
}

/// Returns the length of the first request, or `None` while it is incomplete.
fn request_length(said: &[u8]) -> Option<usize> {
    let head = said.windows(4).position(|four| four == b"\r\n\r\n")? + 4;
    let text = String::from_utf8_lossy(&said[..head]);
    let body = text
        .lines()
        .filter_map(|line| line.split_once(':'))
        .find(|(name, _)| name.eq_ignore_ascii_case("content-length"))
        .and_then(|(_, value)| value.trim().parse::<usize>().ok())
        .unwrap_or_default();
    (said.len() >= head + body).then_some(head + body)
}

fn refuse(client: &mut TcpStream, status: u16) -> io::Result<()> {
    let body = "refused by the lab";
    let length = body.len();
    let answer = format!("HTTP/1.1 {status} Refused\r\ncontent-length: {length}\r\n\r\n{body}");
    client.write_all(answer.as_bytes())
}

/// Makes the connection close with RST instead of FIN.
pub(super) fn reset(client: &TcpStream) -> io::Result<()> {
    let at_once = libc::linger {
        l_onoff: 1,
        l_linger: 0,
    };
    Ok(setsockopt(client, sockopt::Linger, &at_once)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_is_complete_only_with_entire_body() {
        let request = b"PUT /v1/txn HTTP/1.1\r\nHost: x\r\nContent-Length: 4\r\n\r\nbody";
        for end in 0..request.len() {
            assert_eq!(request_length(&request[..end]), None, "{end}");
        }
        let all = request.len();
        assert_eq!(request_length(request), Some(all));
        let two = [&request[..], b"GET / HTTP/1.1\r\n\r\n"].concat();
        assert_eq!(request_length(&two), Some(all));
        assert_eq!(request_length(&two[all..]), Some(two.len() - all));
    }
}
