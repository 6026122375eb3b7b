//! A mock web server and Consul agent whose responses tests can change or delay.

use std::future::Future;
use std::net::SocketAddr;
use std::sync::mpsc;
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::watch;
use vip_lab::http::{self, Answer, response};
use vip_store::access::{Access, Endpoint};
use vip_store::consul::Client;

/// The status that makes [`Server::agent`] close the connection instead of answering.
pub(super) const BREAK: u16 = 0;

/// The status that makes [`Server::busy_agent`] hold requests for its checks.
pub(super) const BUSY: u16 = 1;

/// The response that the server currently gives. `index` is the `X-Consul-Index` for blocking
/// queries.
#[derive(Clone)]
pub(super) struct Page {
    pub(super) status: u16,
    pub(super) body: String,
    index: u64,
}

impl Page {
    const fn ok(body: String) -> Self {
        Self {
            status: 200,
            body,
            index: 1,
        }
    }

    fn answer(&self) -> Answer {
        let index = format!("X-Consul-Index: {}", self.index);
        Answer::Text(response(self.status, &[&index, "Location: /"], &self.body))
    }
}

pub(super) struct Server {
    pub(super) address: SocketAddr,
    page: watch::Sender<Page>,
    server: http::Server,
    requests: watch::Receiver<usize>,
}

impl Server {
    /// Starts a server that answers every request with the current page.
    pub(super) fn of_one_page() -> Self {
        Self::start(|_, page| async move { Some(page.borrow().clone()) })
    }

    /// Starts a server that never answers.
    pub(super) fn silent() -> Self {
        Self::start(|_, _| std::future::pending())
    }

    /// Starts a mock Consul for the node `n`. The body set with `show` is served as that node's
    /// health checks.
    pub(super) fn consul() -> Self {
        let server = Self::start(|path, mut page| async move {
            if path.starts_with("/v1/agent/checks") {
                let checks = format!(r#"{{"x":{}}}"#, check("x", "", "passing", ""));
                return Some(Page {
                    body: checks,
                    ..page.borrow().clone()
                });
            }
            if !path.starts_with("/v1/health/node/n?") {
                return None;
            }
            let seen = path
                .split(['?', '&'])
                .find_map(|part| part.strip_prefix("index="));
            let seen: u64 = seen.map_or(0, |index| index.parse().unwrap());
            let newer = page.wait_for(|page| page.index > seen).await;
            Some(newer.ok()?.clone())
        });
        server.show(200, "[]");
        server
    }

    /// Starts a mock Consul agent that serves the body set with `show` as its local checks, after
    /// `delay`. Its catalog always shows the check `web` as passing.
    pub(super) fn agent(delay: Duration) -> Self {
        Self::start(move |path, page| async move {
            if path.starts_with("/v1/agent/checks") {
                tokio::time::sleep(delay).await;
                return Some(page.borrow().clone()).filter(|page| page.status != BREAK);
            }
            Some(catalog(&path).await)
        })
    }

    /// Starts a mock Consul agent like [`agent`](Self::agent). While the status is [`BUSY`], it holds
    /// requests for its checks, as an agent does while it tries to report to servers that have no
    /// leader. It answers a request for the raft leader with `leader`.
    pub(super) fn busy_agent(leader: &'static str) -> Self {
        Self::start(move |path, mut page| async move {
            if path.starts_with("/v1/agent/checks") {
                let free = page.wait_for(|page| page.status != BUSY).await;
                return Some(free.ok()?.clone());
            }
            if path.starts_with("/v1/status/leader") {
                return Some(Page::ok(format!("{leader:?}")));
            }
            Some(catalog(&path).await)
        })
    }

    fn start<F, R>(respond: F) -> Self
    where
        F: Fn(String, watch::Receiver<Page>) -> R + Clone + Send + Sync + 'static,
        R: Future<Output = Option<Page>> + Send,
    {
        let (page, seen) = watch::channel(Page {
            status: 200,
            body: String::new(),
            index: 0,
        });
        let (counted, requests) = watch::channel(0);
        let runtime = Handle::current();
        let server = http::Server::start(move |request| {
            if request.is_tls {
                return Answer::Text("HTTP/1.1 400 x\r\n\r\n".to_owned());
            }
            // Run on the test's own runtime, so that the test cannot change the response between
            // counting and answering a request.
            let (respond, seen, counted) = (respond.clone(), seen.clone(), counted.clone());
            let (answered, answer) = mpsc::channel();
            runtime.spawn(async move {
                counted.send_modify(|count| *count += 1);
                answered.send(respond(request.target().to_owned(), seen).await)
            });
            let page = answer.recv().ok().flatten();
            page.map_or(Answer::CLOSE, |page| page.answer())
        });
        Self {
            address: server.address,
            page,
            server,
            requests,
        }
    }

    /// Sets the status and body of future responses, and wakes any blocking queries.
    pub(super) fn show(&self, status: u16, body: &str) {
        self.page.send_modify(|page| {
            *page = Page {
                status,
                body: body.to_owned(),
                index: page.index + 1,
            };
        });
    }

    pub(super) fn connections(&self) -> usize {
        self.server.connections()
    }

    /// Waits until this many more requests have arrived.
    pub(super) async fn wait_for_requests(&self, times: usize) {
        let mut requests = self.requests.clone();
        let enough = *requests.borrow() + times;
        requests.wait_for(|count| *count >= enough).await.unwrap();
    }

    /// Returns a client that uses this server as its Consul.
    pub(super) fn client(&self) -> Client {
        let url = self.server.url();
        Client::new(&Access::plain(vec![Endpoint::Http(url.parse().unwrap())])).unwrap()
    }
}

/// Answers a request for a catalog in which the check `web` always passes.
async fn catalog(path: &str) -> Page {
    if path.contains("index=1") {
        return std::future::pending().await;
    }
    let checks = ["serfHealth", "web"].map(|id| check(id, "", "passing", ""));
    Page::ok(format!("[{}]", checks.join(",")))
}

/// Returns the JSON of a Consul health check on the node `n`.
pub(super) fn check(id: &str, service: &str, status: &str, output: &str) -> String {
    format!(
        r#"{{"Node":"n","CheckID":"{id}","Status":"{status}","Notes":"{output}","Output":"{output}","ServiceID":"{service}"}}"#
    )
}
