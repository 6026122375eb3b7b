//! An HTTP proxy in front of a Consul agent. It either requires basic authentication, or imitates
//! Consul Enterprise by stripping namespaces and partitions from requests.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex, PoisonError};

use serde_json::Value;

use crate::agent::GENEROUS;

/// What the proxy does with a request.
#[derive(Clone, Copy)]
enum Rule {
    /// Rejects requests whose `Authorization` header does not have this value.
    Wants(&'static str),
    /// Strips the namespace and the partition, which the real agent would reject.
    IsEnterprise,
}

/// A proxy in front of an agent. Its threads end with the process.
pub(super) struct Proxy {
    pub(super) port: u16,
    requests: Arc<Mutex<Vec<Request>>>,
}

/// A request as the proxy received it.
#[derive(Clone, Debug)]
pub(super) struct Request {
    /// The path and the query.
    pub(super) target: String,
    pub(super) body: String,
}

impl Proxy {
    /// Starts a proxy to the agent's port that forwards requests with this `Authorization` header,
    /// and responds to all others with status 401.
    pub(super) fn that_wants(agent: u16, authorization: &'static str) -> Self {
        Self::start(agent, Rule::Wants(authorization))
    }

    /// Starts a proxy to the agent's port that strips namespaces and partitions, which only Consul
    /// Enterprise supports.
    pub(super) fn to_enterprise(agent: u16) -> Self {
        Self::start(agent, Rule::IsEnterprise)
    }

    /// Returns all requests that the proxy has received so far.
    pub(super) fn requests(&self) -> Vec<Request> {
        self.requests.lock().unwrap().clone()
    }

    fn start(agent: u16, rule: Rule) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let requests = Arc::default();
        let seen = Arc::clone(&requests);
        std::thread::spawn(move || {
            for client in listener.incoming() {
                let seen = Arc::clone(&seen);
                // Ignore errors: they only mean that the client has disconnected, as it does at the
                // end of every test.
                std::thread::spawn(move || pass(client?, agent, rule, &seen));
            }
        });
        Self { port, requests }
    }
}

/// Forwards one request to the agent and relays the response, after which the agent closes the
/// connection.
fn pass(
    mut client: TcpStream,
    agent: u16,
    rule: Rule,
    seen: &Mutex<Vec<Request>>,
) -> io::Result<()> {
    client.set_read_timeout(Some(GENEROUS))?;
    let mut from = BufReader::new(client.try_clone()?);
    let mut head = Vec::new();
    loop {
        let mut line = String::new();
        if from.read_line(&mut line)? == 0 {
            return Ok(());
        }
        if line == "\r\n" {
            break;
        }
        head.push(line);
    }
    let mut words = head[0].split(' ');
    let (Some(method), Some(target)) = (words.next(), words.next()) else {
        return Ok(());
    };
    let field = |name: &str| {
        let mut fields = head.iter().filter_map(|line| line.split_once(':'));
        let field = fields.find(|(field, _)| field.eq_ignore_ascii_case(name));
        field.map(|(_, value)| value.trim())
    };
    let length = field("content-length").and_then(|length| length.parse().ok());
    let mut body = vec![0; length.unwrap_or(0)];
    from.read_exact(&mut body)?;
    seen.lock()
        .unwrap_or_else(PoisonError::into_inner)
        .push(Request {
            target: target.to_owned(),
            body: String::from_utf8_lossy(&body).into_owned(),
        });

    let target = match rule {
        Rule::Wants(authorization) if field("authorization") != Some(authorization) => {
            return client.write_all(
                b"HTTP/1.1 401 Unauthorized\r\nWWW-Authenticate: Basic realm=\"consul\"\r\n\
                  Content-Length: 0\r\nConnection: close\r\n\r\n",
            );
        }
        Rule::Wants(_) => target.to_owned(),
        Rule::IsEnterprise => {
            if let Ok(mut sent) = serde_json::from_slice(&body) {
                forget(&mut sent);
                body = sent.to_string().into_bytes();
            }
            without(target, &["ns", "partition"])
        }
    };
    let mut agent = TcpStream::connect(("127.0.0.1", agent))?;
    let length = body.len();
    write!(
        agent,
        "{method} {target} HTTP/1.1\r\nConnection: close\r\nContent-Length: {length}\r\n"
    )?;
    let is_length = |line: &str| line.to_ascii_lowercase().starts_with("content-length:");
    for line in head[1..].iter().filter(|line| !is_length(line)) {
        agent.write_all(line.as_bytes())?;
    }
    agent.write_all(b"\r\n")?;
    agent.write_all(&body)?;
    io::copy(&mut agent, &mut client)?;
    Ok(())
}

/// Recursively removes the `Namespace` and `Partition` fields from a JSON request body.
fn forget(value: &mut Value) {
    if let Some(fields) = value.as_object_mut() {
        fields.retain(|name, _| name != "Namespace" && name != "Partition");
        fields.values_mut().for_each(forget);
    }
    value.as_array_mut().into_iter().flatten().for_each(forget);
}

fn without(target: &str, parameters: &[&str]) -> String {
    let Some((path, query)) = target.split_once('?') else {
        return target.to_owned();
    };
    let left: Vec<&str> = query
        .split('&')
        .filter(|pair| !parameters.contains(&pair.split('=').next().unwrap_or_default()))
        .collect();
    format!("{path}?{}", left.join("&"))
}
