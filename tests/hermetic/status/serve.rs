//! Tests of requests over real sockets.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream, UnixStream};
use tokio::sync::watch;
use vip_base::clock;
use vip_core::election::lease::Lease;
use vip_core::election::status::Phase;
use vip_elector::config::MetricsDetail;
use vip_elector::status::registry::{GroupSnapshots, StatusRegistry};
use vip_elector::status::serve;
use vip_elector::status::socket::{SocketPath, StatusSocket};

use super::{begin, leader, then};

const LIMIT: Duration = Duration::from_secs(20);

/// A running status server, with a Unix socket and an optional TCP listener.
struct Served {
    directory: tempfile::TempDir,
    listen: watch::Sender<Option<SocketAddr>>,
    socket: StatusSocket,
    first: Arc<SocketPath>,
    _tasks: tokio::task::JoinSet<()>,
}

impl Served {
    fn start() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let mut live = leader("key");
        // The server uses the real clock.
        let lease = Lease::new(live.about.lease_params, clock::now() + LIMIT);
        then(&mut live, |status| status.phase = Phase::Leading(lease));
        let _ = live.record_loop_run(clock::now(), None);
        let groups = GroupSnapshots {
            present: vec![watch::channel(live).1],
            gone: Arc::default(),
        };
        let metrics = watch::channel(MetricsDetail::Groups).1;
        let board = StatusRegistry::new(begin(), metrics, watch::channel(groups).1);
        let (listen, listened) = watch::channel(None);
        let mut tasks = tokio::task::JoinSet::new();
        std::fs::write(directory.path().join("sock"), "left by a crash").unwrap();
        let socket = StatusSocket::new(board.clone());
        let first = socket.serve_at(&directory.path().join("sock")).unwrap();
        tasks.spawn(serve::serve_tcp(listened, board));
        Self {
            directory,
            listen,
            socket,
            first,
            _tasks: tasks,
        }
    }

    fn socket(&self) -> std::path::PathBuf {
        self.directory.path().join("sock")
    }

    /// Moves the server to a port that was free a moment ago.
    async fn moved(&self) -> SocketAddr {
        let free = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = free.local_addr().unwrap();
        drop(free);
        self.listen.send_replace(Some(address));
        address
    }
}

const REQUEST: &[u8] = b"GET /leader HTTP/1.1\r\nHost: a\r\n\r\n";

async fn over_unix(path: &Path, request: &[u8]) -> String {
    let mut stream = UnixStream::connect(path).await.unwrap();
    stream.write_all(request).await.unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.unwrap();
    answer
}

/// Sends a request over TCP, and keeps trying to connect until the server listens.
async fn over_tcp(address: SocketAddr, request: &[u8]) -> String {
    let connect = async {
        loop {
            match TcpStream::connect(address).await {
                Ok(stream) => return stream,
                Err(_) => tokio::task::yield_now().await,
            }
        }
    };
    let mut stream = tokio::time::timeout(LIMIT, connect).await.unwrap();
    stream.write_all(request).await.unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.unwrap();
    answer
}

#[tokio::test]
async fn status_socket_has_mode_660_and_is_removed_on_drop() {
    use std::os::unix::fs::{FileTypeExt, PermissionsExt};
    let served = Served::start();
    let data = std::fs::metadata(served.socket()).unwrap();
    assert!(data.file_type().is_socket());
    assert_eq!(data.permissions().mode() & 0o777, 0o660);
    let answer = over_unix(&served.socket(), REQUEST).await;
    assert!(answer.starts_with("HTTP/1.1 200 OK\r\n"), "{answer}");
    let answer = over_unix(
        &served.socket(),
        b"POST /status HTTP/1.1\r\ncontent-length: 3\r\n\r\nabc",
    )
    .await;
    assert!(answer.starts_with("HTTP/1.1 405 "), "{answer}");
    let path = served.socket();
    drop(served.first);
    assert!(!path.exists());
}

#[tokio::test]
async fn serving_on_1000_unix_socket_paths_does_not_open_1000_file_descriptors() {
    let open = || std::fs::read_dir("/proc/self/fd").unwrap().count();
    let served = Served::start();
    let path = |name: usize| served.directory.path().join(name.to_string());
    let before = open();
    let paths: Vec<_> = (0..1000)
        .map(|name| served.socket.serve_at(&path(name)).unwrap())
        .collect();
    // Other tests of this process may open files, too.
    assert!(open() < before + 500, "{} after {before}", open());
    // The socket must keep working after its original path has been removed.
    drop(served.first);
    for name in [0, 999] {
        let answer = over_unix(&path(name), REQUEST).await;
        assert!(answer.starts_with("HTTP/1.1 200 "), "{answer}");
    }
    drop(paths);
    assert!(!path(0).exists() && !path(999).exists());
}

#[tokio::test]
async fn tcp_listener_moves_when_listen_address_changes() {
    let served = Served::start();
    let first = served.moved().await;
    assert!(over_tcp(first, REQUEST).await.starts_with("HTTP/1.1 200 "));
    let second = served.moved().await;
    assert!(over_tcp(second, REQUEST).await.starts_with("HTTP/1.1 200 "));
    assert!(
        TcpStream::connect(first).await.is_err(),
        "nobody listens there any more"
    );
    served.listen.send_replace(None);
    let closed = async {
        while TcpStream::connect(second).await.is_ok() {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(LIMIT, closed).await.unwrap();
}

#[tokio::test]
async fn bind_is_retried_until_port_becomes_free() {
    let served = Served::start();
    let other = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = other.local_addr().unwrap();
    served.listen.send_replace(Some(address));
    over_unix(&served.socket(), REQUEST).await;
    drop(other);
    assert!(
        over_tcp(address, REQUEST)
            .await
            .starts_with("HTTP/1.1 200 ")
    );
}

#[tokio::test]
async fn idle_connections_do_not_block_other_clients() {
    let served = Served::start();
    let mut silent = Vec::new();
    for _ in 0..100 {
        silent.push(UnixStream::connect(served.socket()).await.unwrap());
    }
    let asked = async { over_unix(&served.socket(), REQUEST).await };
    let answer = tokio::time::timeout(LIMIT, asked).await.unwrap();
    assert!(answer.starts_with("HTTP/1.1 200 "), "{answer}");
    // Each silent connection has been closed, either to make room for another one or after a
    // timeout.
    for stream in &mut silent {
        let mut byte = [0];
        let gone = tokio::time::timeout(LIMIT, stream.read(&mut byte))
            .await
            .unwrap();
        assert!(!matches!(gone, Ok(1..)), "{gone:?}");
    }
}

#[tokio::test]
async fn request_flood_is_rate_limited() {
    let served = Served::start();
    let begun = std::time::Instant::now();
    let mut asking = tokio::task::JoinSet::new();
    for _ in 0..8 {
        let socket = served.socket();
        asking.spawn(async move {
            let mut answered = 0;
            while begun.elapsed() < Duration::from_secs(1) {
                let answer = over_unix(&socket, REQUEST).await;
                assert!(answer.starts_with("HTTP/1.1 200 "), "{answer}");
                answered += 1;
            }
            answered
        });
    }
    let answered: usize = asking.join_all().await.into_iter().sum();
    // The server accepts at most 16 connections per 100 ms window. Partial windows at the start and
    // end also count.
    let windows = begun.elapsed().as_millis() as usize / 100 + 1;
    assert!(answered <= windows * 16, "{answered} in {windows} windows");
}

#[tokio::test]
async fn client_sending_byte_by_byte_is_eventually_disconnected() {
    let served = Served::start();
    let mut stream = UnixStream::connect(served.socket()).await.unwrap();
    let mut sent = 0;
    for byte in REQUEST.iter().cycle() {
        if stream.write_all(&[*byte]).await.is_err() {
            break;
        }
        sent += 1;
        assert!(sent < 1_000_000, "it is read for ever");
        // Let the server read each byte separately.
        tokio::task::yield_now().await;
    }
    let answer = over_unix(&served.socket(), REQUEST).await;
    assert!(answer.starts_with("HTTP/1.1 200 "), "{answer}");
}
