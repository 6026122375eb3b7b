//! Pure: a request to Consul, and its URL.

use url::Url;

use crate::admin::LIVENESS_SERVICE;
use crate::consul::rule::Rule;
use crate::consul::tenancy::Tenancy;

/// The kind of a request. It decides how the response is classified, and which ACL permission an
/// error message names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Operation {
    CreateSession,
    RenewSession,
    DestroySession,
    DeposeSession,
    ReadSession,
    ReadKey,
    Transact,
    ReadGroup,
    TransactGroup,
    ReadAgent,
    ReadChecks,
    WriteService,
    PassCheck,
    RemoveService,
}

impl Operation {
    /// Returns, for error messages, the ACL rules that this operation needs. `about` is the trigger
    /// key or the node to name in the rules. If it is `None`, a placeholder such as `<trigger key>`
    /// is used. Some operations ignore `about`, because their rules are always the same.
    fn right(self, about: Option<&str>) -> String {
        let key = about.unwrap_or("<trigger key>");
        let rule = match self {
            Self::CreateSession | Self::RenewSession | Self::DestroySession => {
                Rule::write("session", about.unwrap_or("<this node>"))
            }
            Self::DeposeSession => Rule::write("session_prefix", ""),
            Self::ReadSession => Rule::read("session_prefix", ""),
            Self::ReadKey | Self::Transact => Rule::write("key", key),
            Self::ReadGroup | Self::TransactGroup => Rule::write("key_prefix", format!("{key}/")),
            Self::ReadAgent => Rule::read("agent_prefix", ""),
            Self::ReadChecks => {
                let (nodes, services) = (
                    Rule::read("node_prefix", ""),
                    Rule::read("service_prefix", ""),
                );
                return format!("{nodes} and {services}");
            }
            Self::WriteService | Self::PassCheck | Self::RemoveService => {
                Rule::write("service", LIVENESS_SERVICE)
            }
        };
        rule.to_string()
    }
}

/// The HTTP method. Only these two are needed here.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Method {
    Get,
    /// With a JSON body, or an empty one.
    Put(Option<Vec<u8>>),
}

/// A request that can be sent to any endpoint.
#[derive(Clone, Debug)]
pub(super) struct Request {
    pub(super) operation: Operation,
    /// A description of the request for error messages, such as `read key 'x'`, which is shown as
    /// "cannot read key 'x'".
    pub(super) activity: String,
    pub(super) method: Method,
    about: Option<String>,
    segments: Vec<String>,
    query: Vec<(&'static str, String)>,
    /// How many bytes the response may exceed the default size limit by.
    pub(super) extra_bytes: usize,
    /// Whether the response may legitimately be slow, as for a blocking query. The delay then does
    /// not make the client switch endpoints.
    pub(super) waits: bool,
}

impl Request {
    /// Returns a GET request for `/v1/<path>`.
    pub(super) fn get(operation: Operation, path: &str, activity: String) -> Self {
        Self::new(operation, Method::Get, path, activity)
    }

    /// Returns a PUT request to `/v1/<path>`.
    pub(super) fn put(
        operation: Operation,
        path: &str,
        body: Option<Vec<u8>>,
        activity: String,
    ) -> Self {
        Self::new(operation, Method::Put(body), path, activity)
    }

    fn new(operation: Operation, method: Method, path: &str, activity: String) -> Self {
        let segments = path.split('/').map(String::from).collect();
        Self {
            operation,
            activity,
            method,
            about: None,
            segments,
            query: Vec::new(),
            extra_bytes: 0,
            waits: false,
        }
    }

    /// Raises the response size limit by `bytes`.
    pub(super) fn with_capacity(mut self, bytes: usize) -> Self {
        self.extra_bytes = bytes;
        self
    }

    /// Sets the name of the Consul key or node that this request accesses. If Consul denies the
    /// request, the error message uses the name to show which ACL rule is missing.
    pub(super) fn about(mut self, name: Option<&str>) -> Self {
        self.about = name.map(String::from);
        self
    }

    /// Returns the ACL rules that this request needs, for error messages.
    pub(super) fn right(&self) -> String {
        self.operation.right(self.about.as_deref())
    }

    /// Returns the trigger key or the node that this request concerns.
    pub(super) fn subject(&self) -> Option<&str> {
        self.about.as_deref()
    }

    /// Returns whether the answer depends on the token.
    pub(super) fn needs_rights(&self) -> bool {
        self.segments.first().is_none_or(|first| first != "status")
    }

    /// Returns whether this request may need a permission that the election depends on: the one for
    /// this host's session, or for a trigger key.
    pub(super) const fn is_vital(&self) -> bool {
        matches!(
            self.operation,
            Operation::CreateSession
                | Operation::RenewSession
                | Operation::ReadKey
                | Operation::Transact
                | Operation::TransactGroup
        )
    }

    /// Appends untrusted text to the URL path. Slashes separate segments; all other special
    /// characters are percent-encoded.
    pub(super) fn path(mut self, rest: &str) -> Self {
        self.segments.extend(rest.split('/').map(String::from));
        self
    }

    /// Appends untrusted text to the URL path as a single segment, percent-encoding slashes too.
    pub(super) fn segment(mut self, one: &str) -> Self {
        self.segments.push(one.to_owned());
        self
    }

    /// Appends a query parameter. With an empty value only the name is written, which is how
    /// Consul's switches (`consistent`, `stale`) look.
    pub(super) fn query(mut self, name: &'static str, value: impl Into<String>) -> Self {
        self.query.push((name, value.into()));
        self
    }

    /// Returns whether only a raft leader that a majority has confirmed may answer this request.
    pub(super) fn is_consistent(&self) -> bool {
        self.query.iter().any(|(name, _)| *name == "consistent")
    }

    /// Returns whether Consul needs a raft leader to answer this request, and should answer
    /// promptly. Such requests show whether the agent can reach the leader. Blocking queries, stale
    /// reads and agent-local requests do not.
    pub(super) fn needs_majority(&self) -> bool {
        let is_local = self
            .segments
            .first()
            .is_some_and(|segment| segment == "agent" || segment == "status");
        !self.waits && !is_local && self.query.iter().all(|(name, _)| *name != "stale")
    }

    /// Returns whether this is a recursive listing of a key prefix that contains several groups.
    pub(super) fn lists_shared_prefix(&self) -> bool {
        self.extra_bytes > 0 && self.query.iter().any(|(name, _)| *name == "recurse")
    }

    /// Returns the URL of this request at an endpoint.
    pub(super) fn url(&self, base: &Url, tenancy: &Tenancy) -> Url {
        let mut url = base.clone();
        // Only a URL without a host has no path segments, and an endpoint always has a host.
        if let Ok(mut path) = url.path_segments_mut() {
            path.pop_if_empty().push("v1").extend(&self.segments);
        }
        let query = self.query.iter().map(|(name, value)| (*name, &**value));
        let mut query = query.chain(tenancy.query()).peekable();
        if query.peek().is_some() {
            let mut pairs = url.query_pairs_mut();
            for (name, value) in query {
                if value.is_empty() {
                    pairs.append_key_only(name);
                } else {
                    pairs.append_pair(name, value);
                }
            }
        }
        url
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_is_percent_encoded_except_for_slashes() {
        let request = Request::get(Operation::ReadKey, "kv", String::new())
            .path("service/my cluster/a?b#c%d/lock")
            .query("consistent", "");
        assert_eq!(
            url_of(&request, "http://127.0.0.1:8500"),
            "http://127.0.0.1:8500/v1/kv/service/my%20cluster/a%3Fb%23c%25d/lock?consistent"
        );
    }

    #[test]
    fn url_segment_cannot_cause_path_traversal() {
        let request =
            Request::get(Operation::ReadSession, "session/info", String::new()).segment("a/../b");
        assert_eq!(
            url_of(&request, "http://h"),
            "http://h/v1/session/info/a%2F..%2Fb"
        );
    }

    #[test]
    fn endpoint_path_prefix_is_kept_in_url() {
        let request = Request::get(Operation::ReadAgent, "agent/self", String::new());
        assert_eq!(
            url_of(&request, "https://h/consul/"),
            "https://h/consul/v1/agent/self"
        );
        assert_eq!(
            url_of(&request, "https://h/consul"),
            "https://h/consul/v1/agent/self"
        );
    }

    #[test]
    fn namespace_and_partition_are_appended_to_query() {
        let request = Request::get(Operation::ReadKey, "kv", String::new())
            .path("k")
            .query("index", "7")
            .query("stale", "");
        let tenancy = Tenancy {
            namespace: Some("team a".to_owned()),
            partition: Some("p".to_owned()),
        };
        let url = request.url(&"http://h".parse().unwrap(), &tenancy);
        assert_eq!(
            url.as_str(),
            "http://h/v1/kv/k?index=7&stale&ns=team+a&partition=p"
        );
    }

    fn url_of(request: &Request, base: &str) -> String {
        request
            .url(&base.parse().unwrap(), &Tenancy::default())
            .into()
    }
}
