//! Driver: tests that the proxy between a daemon and the store injects exactly the configured
//! fault.

use std::error::Error;
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::process::ExitCode;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use libtest_mimic::{Failed, Trial};
use vip_lab::cluster::{Proxy, ProxyFault};
use vip_lab::netns::Namespace;
use vip_lab::runner;
use vip_lab::time::until;

/// A timeout that is longer than any step takes on a busy machine.
const LIMIT: Duration = Duration::from_secs(10);
/// The delay of late requests and answers, and how long the tests wait for something that must not
/// come.
const LATE: Duration = Duration::from_millis(300);

const REQUEST: &[u8] = b"PUT /x HTTP/1.1\r\ncontent-length: 4\r\n\r\nbody";
/// A request that the agent answers in pieces. It must be as long as `REQUEST`.
const PIECEMEAL: &[u8] = b"GET /x HTTP/1.1\r\ncontent-length: 4\r\n\r\nbody";
const ANSWER: &[u8] = b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nok";

/// The size of each fragment of the response to `PIECEMEAL`, in bytes.
const PIECE: usize = 4;

type Test = fn(&Stage) -> Result<(), Box<dyn Error>>;

fn main() -> ExitCode {
    let tests: [(&str, Test); 10] = [
        ("proxy_forwards_responses_without_fault", untroubled),
        (
            "delayed_request_arrives_after_client_disconnects",
            late_request,
        ),
        ("delayed_response_arrives_after_delay", late_answer),
        ("fragmented_response_is_delayed_only_once", late_pieces),
        ("dropped_request_does_not_reach_server", lost_request),
        (
            "request_reaches_server_when_response_is_dropped",
            lost_answer,
        ),
        ("truncated_response_delivers_first_half", cut_answer),
        ("outage_also_drops_responses_to_earlier_requests", silence),
        ("reset_fault_sends_rst_instead_of_fin", reset),
        (
            "refusal_returns_status_and_keeps_connection_usable",
            refused,
        ),
    ];
    let of_streams: [(&str, Test); 9] = [
        ("stream_proxy_forwards_responses_without_fault", untroubled),
        (
            "stream_proxy_delivers_delayed_request_after_client_disconnects",
            late_request,
        ),
        (
            "stream_proxy_delays_fragmented_response_only_once",
            late_pieces,
        ),
        (
            "stream_proxy_drops_request_then_resets_connection",
            |stage| gap(stage, ProxyFault::LostRequests, 0),
        ),
        (
            "stream_proxy_drops_response_then_resets_connection",
            |stage| gap(stage, ProxyFault::LostAnswers, 1),
        ),
        ("stream_proxy_truncates_response_to_first_half", cut_answer),
        (
            "stream_proxy_outage_drops_responses_to_earlier_requests",
            silence,
        ),
        ("stream_proxy_reset_sends_rst_instead_of_fin", reset),
        ("stream_proxy_delivers_delayed_response", late_answer),
    ];
    let requests = tests.map(|(name, test)| Trial::test(name, move || run(test, false)));
    let streams = of_streams.map(|(name, test)| Trial::test(name, move || run(test, true)));
    runner::main(&[], requests.into_iter().chain(streams).collect())
}

fn run(test: Test, of_streams: bool) -> Result<(), Failed> {
    let stage = Stage::new(of_streams).map_err(Failed::from)?;
    test(&stage).map_err(Failed::from)
}

fn untroubled(stage: &Stage) -> Result<(), Box<dyn Error>> {
    let mut client = stage.connect()?;
    // One connection serves many requests, even if they arrive in pieces.
    for _ in 0..3 {
        client.write_all(&REQUEST[..9])?;
        client.write_all(&REQUEST[9..])?;
        assert_eq!(answer(&mut client)?, ANSWER);
    }
    assert_eq!(stage.arrived(), 3);
    Ok(())
}

fn late_request(stage: &Stage) -> Result<(), Box<dyn Error>> {
    stage.proxy.set(ProxyFault::LateRequests(LATE));
    let mut client = stage.connect()?;
    client.write_all(REQUEST)?;
    drop(client);
    let sent = Instant::now();
    stage.until_arrived(1)?;
    assert!(sent.elapsed() >= LATE / 2, "{:?}", sent.elapsed());
    Ok(())
}

fn late_answer(stage: &Stage) -> Result<(), Box<dyn Error>> {
    stage.proxy.set(ProxyFault::LateAnswers(LATE));
    let mut client = stage.connect()?;
    let sent = Instant::now();
    client.write_all(REQUEST)?;
    assert_eq!(answer(&mut client)?, ANSWER);
    assert!(sent.elapsed() >= LATE, "{:?}", sent.elapsed());
    Ok(())
}

/// An answer in pieces is delayed once, not once for each piece.
fn late_pieces(stage: &Stage) -> Result<(), Box<dyn Error>> {
    stage.proxy.set(ProxyFault::LateAnswers(LATE));
    let mut client = stage.connect()?;
    let sent = Instant::now();
    client.write_all(PIECEMEAL)?;
    let mut heard = vec![0; ANSWER.len()];
    client.read_exact(&mut heard)?;
    assert_eq!(heard, ANSWER);
    let all = LATE * ANSWER.chunks(PIECE).count() as u32;
    assert!(
        (LATE..all).contains(&sent.elapsed()),
        "{:?}",
        sent.elapsed()
    );
    Ok(())
}

fn lost_request(stage: &Stage) -> Result<(), Box<dyn Error>> {
    stage.proxy.set(ProxyFault::LostRequests);
    let mut client = stage.connect()?;
    client.write_all(REQUEST)?;
    is_silent(&mut client)?;
    assert_eq!(stage.arrived(), 0);
    Ok(())
}

fn lost_answer(stage: &Stage) -> Result<(), Box<dyn Error>> {
    stage.proxy.set(ProxyFault::LostAnswers);
    let mut client = stage.connect()?;
    client.write_all(REQUEST)?;
    stage.until_arrived(1)?;
    is_silent(&mut client)
}

fn cut_answer(stage: &Stage) -> Result<(), Box<dyn Error>> {
    stage.proxy.set(ProxyFault::CutAnswers);
    let mut client = stage.connect()?;
    client.write_all(REQUEST)?;
    let mut heard = Vec::new();
    client.read_to_end(&mut heard)?;
    assert_eq!(heard, &ANSWER[..ANSWER.len() / 2]);
    Ok(())
}

fn silence(stage: &Stage) -> Result<(), Box<dyn Error>> {
    stage.proxy.set(ProxyFault::LateRequests(LATE));
    let mut before = stage.connect()?;
    before.write_all(REQUEST)?;
    // Wait until the proxy has received the request, but not yet forwarded it.
    std::thread::sleep(LATE / 3);
    stage.proxy.set(ProxyFault::Silence);
    let mut during = stage.connect()?;
    during.write_all(REQUEST)?;
    stage.until_arrived(1)?;
    is_silent(&mut before)?;
    is_silent(&mut during)?;
    assert_eq!(stage.arrived(), 1);
    Ok(())
}

fn reset(stage: &Stage) -> Result<(), Box<dyn Error>> {
    stage.proxy.set(ProxyFault::Reset);
    let mut client = stage.connect()?;
    client.write_all(REQUEST)?;
    let error = client.read(&mut [0; 1]).err().map(|error| error.kind());
    assert_eq!(error, Some(io::ErrorKind::ConnectionReset));
    assert_eq!(stage.arrived(), 0);
    Ok(())
}

fn refused(stage: &Stage) -> Result<(), Box<dyn Error>> {
    let mut client = stage.connect()?;
    stage.proxy.set(ProxyFault::Refused(429));
    client.write_all(REQUEST)?;
    let heard = String::from_utf8(answer(&mut client)?)?;
    assert!(heard.starts_with("HTTP/1.1 429 "), "{heard}");
    assert_eq!(stage.arrived(), 0);
    stage.proxy.set(ProxyFault::None);
    client.write_all(REQUEST)?;
    assert_eq!(answer(&mut client)?, ANSWER);
    Ok(())
}

/// Checks that a stream that has dropped bytes forwards nothing while the fault lasts, and is reset
/// afterwards.
fn gap(stage: &Stage, trouble: ProxyFault, arriving: u32) -> Result<(), Box<dyn Error>> {
    stage.proxy.set(trouble);
    let mut client = stage.connect()?;
    client.write_all(REQUEST)?;
    stage.until_arrived(arriving)?;
    is_silent(&mut client)?;
    assert_eq!(stage.arrived(), arriving);
    stage.proxy.set(ProxyFault::None);
    client.set_read_timeout(Some(LIMIT))?;
    let error = client.read(&mut [0; 1]).err().map(|error| error.kind());
    assert_eq!(error, Some(io::ErrorKind::ConnectionReset));
    Ok(())
}

/// A host with an agent that always gives the same answer, and a proxy in front of it.
struct Stage {
    host: Namespace,
    proxy: Proxy,
    arrived: Arc<AtomicU32>,
}

impl Stage {
    fn new(of_streams: bool) -> Result<Self, Box<dyn Error>> {
        static NUMBER: LazyLock<AtomicU32> = LazyLock::new(AtomicU32::default);
        let host = Namespace::new(&format!("host{}", NUMBER.fetch_add(1, Ordering::Relaxed)))?;
        let listener = host.enter(|| TcpListener::bind((Ipv4Addr::LOCALHOST, 8500)))??;
        let proxy = match of_streams {
            true => Proxy::of_streams(&host, 8501, &[listener.local_addr()?])?,
            false => Proxy::start(&host, 8501, 8500)?,
        };
        let arrived = Arc::new(AtomicU32::new(0));
        let counter = Arc::clone(&arrived);
        // This thread ends with the test's process.
        std::thread::spawn(move || {
            for client in listener.incoming().filter_map(Result::ok) {
                let counter = Arc::clone(&counter);
                std::thread::spawn(move || agent(client, &counter));
            }
        });
        Ok(Self {
            host,
            proxy,
            arrived,
        })
    }

    fn connect(&self) -> Result<TcpStream, Box<dyn Error>> {
        let client = self
            .host
            .enter(|| TcpStream::connect((Ipv4Addr::LOCALHOST, 8501)))??;
        client.set_read_timeout(Some(LIMIT))?;
        client.set_nodelay(true)?;
        Ok(client)
    }

    fn arrived(&self) -> u32 {
        self.arrived.load(Ordering::Relaxed)
    }

    fn until_arrived(&self, number: u32) -> Result<(), Box<dyn Error>> {
        Ok(until("the request to arrive", LIMIT, || {
            match self.arrived() {
                found if found == number => Ok(()),
                found => Err(format!("{found} have arrived")),
            }
        })?)
    }
}

/// Gives the same answer to every request, and in pieces to `PIECEMEAL`.
fn agent(mut client: TcpStream, arrived: &AtomicU32) -> io::Result<()> {
    let mut request = [0; REQUEST.len()];
    loop {
        client.read_exact(&mut request)?;
        arrived.fetch_add(1, Ordering::Relaxed);
        let piece = if request == PIECEMEAL {
            PIECE
        } else {
            ANSWER.len()
        };
        for piece in ANSWER.chunks(piece) {
            client.write_all(piece)?;
            std::thread::sleep(Duration::from_millis(10));
        }
    }
}

fn answer(client: &mut TcpStream) -> io::Result<Vec<u8>> {
    let mut heard = vec![0; 1024];
    let length = client.read(&mut heard)?;
    heard.truncate(length);
    Ok(heard)
}

fn is_silent(client: &mut TcpStream) -> Result<(), Box<dyn Error>> {
    client.set_read_timeout(Some(LATE))?;
    match client.read(&mut [0; 1]) {
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(()),
        heard => Err(format!("heard {heard:?}").into()),
    }
}
