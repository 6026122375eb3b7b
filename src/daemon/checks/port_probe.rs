//! Applier: checks whether a TCP port is reachable, without completing a connection to the server.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::future::select_all;
use socket2::SockRef;
use tokio::net::TcpSocket;
use tokio::time::{sleep, timeout};

/// How long to wait for the other machine's reply.
pub(super) const REPLY_TIMEOUT: Duration = Duration::from_millis(1200);

/// The number of connection attempts, spread over `REPLY_TIMEOUT`. TCP itself would retransmit a
/// lost SYN only after a second.
const TRIES: u32 = 4;

/// Probes a TCP port by starting a handshake and sending RST instead of the final ACK.
///
/// The server normally accepts no connection. That matters because MySQL blocks a host after 100
/// connections without a login, and etcd logs each one.
pub(super) async fn probe_port(
    server: SocketAddr,
    open: impl Fn() -> io::Result<TcpSocket>,
) -> Result<(), ErrorKind> {
    let open = &open;
    let once = |attempt| async move {
        sleep(REPLY_TIMEOUT * attempt / TRIES).await;
        let socket = open()?;
        SockRef::from(&socket).set_tcp_quickack(false)?;
        SockRef::from(&socket).set_linger(Some(Duration::ZERO))?;
        socket.connect(server).await.map(drop)
    };
    let first = select_all((0..TRIES).map(|attempt| Box::pin(once(attempt))));
    let (result, ..) = timeout(REPLY_TIMEOUT, first)
        .await
        .or(Err(ErrorKind::TimedOut))?;
    result.map_err(|error| error.kind())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn port_probe_does_not_complete_tcp_connection() {
        let service = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        service.set_nonblocking(true).unwrap();
        for _ in 0..20 {
            probe_port(service.local_addr().unwrap(), TcpSocket::new_v4)
                .await
                .unwrap();
        }
        // Tolerate a few accepted connections: if this thread stalls for 200 ms, the kernel sends
        // the ACK after all.
        assert!(service.incoming().map_while(Result::ok).count() < 3);
    }
}
