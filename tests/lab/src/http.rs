//! An HTTP server for tests, which answers each request by calling a handler function.
//!
//! Handlers return raw text, so they can also send malformed responses. The server needs no
//! sandbox; `tests/hermetic` and the unit tests in `store/` use it.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

/// The first byte that a client sends when it uses TLS.
const TLS_HANDSHAKE: u8 = 0x16;

/// A server on a free port of this host. Its threads end with the process, or with the client's
/// connections.
pub struct Server {
    pub address: SocketAddr,
    connections: Arc<AtomicUsize>,
}

/// What a client has sent.
#[derive(Default)]
pub struct Request {
    /// The request line and the headers, including the terminating empty line.
    pub head: String,
    pub body: Vec<u8>,
    /// Whether the client has begun a TLS handshake instead. Head and body are empty then.
    pub is_tls: bool,
}

/// What the server does after a request.
pub enum Answer {
    /// Sends this text, which may be empty, and waits for the next request.
    Text(String),
    /// Sends this text, and closes the connection.
    Last(String),
    /// Lets the function write the response, possibly without end, and then waits for the next
    /// request.
    Stream(Box<Writer>),
}

type Writer = dyn FnOnce(&mut TcpStream) -> io::Result<()>;

impl Server {
    /// Starts a server. Each connection has a thread of its own, so `respond` may block.
    #[expect(clippy::unwrap_used, reason = "a test cannot go on without its server")]
    pub fn start(respond: impl Fn(Request) -> Answer + Send + Sync + 'static) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let connections = Arc::new(AtomicUsize::new(0));
        let (respond, opened) = (Arc::new(respond), Arc::clone(&connections));
        thread::spawn(move || {
            for stream in listener.incoming() {
                opened.fetch_add(1, Ordering::SeqCst);
                let respond = Arc::clone(&respond);
                // An error only means that the client has gone away, which is how many tests end.
                thread::spawn(move || serve(stream?, &*respond));
            }
        });
        Self {
            address,
            connections,
        }
    }

    pub fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    /// Returns how many connections were opened so far.
    pub fn connections(&self) -> usize {
        self.connections.load(Ordering::SeqCst)
    }
}

impl Request {
    /// Returns the path and the query.
    pub fn target(&self) -> &str {
        self.head.split(' ').nth(1).unwrap_or_default()
    }

    /// Returns the path without the query.
    pub fn path(&self) -> &str {
        self.target().split('?').next().unwrap_or_default()
    }
}

impl Answer {
    /// Sends nothing, and closes the connection.
    pub const CLOSE: Self = Self::Last(String::new());
}

/// Returns a complete HTTP response. Each of `headers` is a header line without its CRLF.
pub fn response(status: u16, headers: &[&str], body: &str) -> String {
    let headers: String = headers.iter().flat_map(|line| [line, "\r\n"]).collect();
    let length = body.len();
    format!("HTTP/1.1 {status} x\r\n{headers}Content-Length: {length}\r\n\r\n{body}")
}

fn serve(stream: TcpStream, respond: &impl Fn(Request) -> Answer) -> io::Result<()> {
    let mut reader = BufReader::new(stream);
    loop {
        let answer = respond(read_request(&mut reader)?);
        let stream = reader.get_mut();
        match answer {
            Answer::Text(text) => stream.write_all(text.as_bytes())?,
            Answer::Last(text) => return stream.write_all(text.as_bytes()),
            Answer::Stream(write) => write(stream)?,
        }
    }
}

/// Reads the next request. Fails if the client has closed the connection.
fn read_request(reader: &mut BufReader<TcpStream>) -> io::Result<Request> {
    let mut request = Request::default();
    if reader.fill_buf()?.first() == Some(&TLS_HANDSHAKE) {
        reader.consume(reader.buffer().len());
        request.is_tls = true;
        return Ok(request);
    }
    while !request.head.ends_with("\r\n\r\n") {
        if reader.read_line(&mut request.head)? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    let head = request.head.to_ascii_lowercase();
    let mut headers = head.lines();
    let length = headers.find_map(|line| line.strip_prefix("content-length:")?.trim().parse().ok());
    request.body = vec![0; length.unwrap_or(0)];
    reader.read_exact(&mut request.body)?;
    Ok(request)
}
