//! Applier: checks whether a TCP port can be reached, without its server noticing.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::future::select_all;
use socket2::SockRef;
use tokio::net::TcpSocket;
use tokio::time::{sleep, timeout};

/// How long another machine gets to answer.
pub(super) const ANSWER_TIMEOUT: Duration = Duration::from_millis(1200);

/// How many connections are attempted in that time, until one is answered. TCP itself repeats a lost SYN only after a second.
const TRIES: u32 = 4;

/// Begins a connection, and resets it in place of the handshake's last ACK. The server never sees it: MySQL would block a host
/// after 100 connections without a login, and etcd would log each one.
pub(super) async fn knock(
    server: SocketAddr,
    open: impl Fn() -> io::Result<TcpSocket>,
) -> Result<(), ErrorKind> {
    let open = &open;
    let once = |turn| async move {
        sleep(ANSWER_TIMEOUT * turn / TRIES).await;
        let socket = open()?;
        SockRef::from(&socket).set_tcp_quickack(false)?;
        SockRef::from(&socket).set_linger(Some(Duration::ZERO))?;
        socket.connect(server).await.map(drop)
    };
    let first = select_all((0..TRIES).map(|turn| Box::pin(once(turn))));
    let (result, ..) = timeout(ANSWER_TIMEOUT, first)
        .await
        .or(Err(ErrorKind::TimedOut))?;
    result.map_err(|error| error.kind())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_service_does_not_see_a_knock() {
        let service = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        service.set_nonblocking(true).unwrap();
        for _ in 0..20 {
            knock(service.local_addr().unwrap(), TcpSocket::new_v4)
                .await
                .unwrap();
        }
        // The kernel does send the ACK if this thread stands still for 200 ms.
        assert!(service.incoming().map_while(Result::ok).count() < 3);
    }
}
