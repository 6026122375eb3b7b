//! Pure: parses the JSON of Patroni's REST responses and of its keys in the store.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use serde::Deserialize;
use url::Url;
use vip_core::follow::heartbeat::Times;
use vip_core::follow::patroni::Answer;

use crate::text::{cut, printable};

/// The longest name that is kept, in characters.
const MAX_NAME: usize = 256;

/// Patroni's response to a health check request, such as `/leader`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    pub answer: Answer,
    pub scope: String,
    /// The member's name, which Patroni reports since version 3.2.
    pub name: Option<String>,
}

/// The members of a cluster by name.
pub type Members = BTreeMap<String, Member>;

/// How to reach a Patroni member. A field is `None` if its value is missing or unusable.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Member {
    /// The base URL of the member's REST API.
    pub api: Option<Url>,
    /// The host name or IP address of the member's PostgreSQL server.
    pub database: Option<String>,
}

/// An answer to `/cluster`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Cluster {
    pub members: Members,
    pub leader: Option<String>,
    pub is_paused: bool,
}

/// The relevant settings from Patroni's `config` key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct Settings {
    #[serde(deserialize_with = "boolean")]
    pub pause: bool,
    #[serde(deserialize_with = "boolean")]
    pub failsafe_mode: bool,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Written {
    name: String,
    role: String,
    api_url: String,
    conn_url: String,
    host: Option<String>,
}

impl Written {
    fn member(&self) -> Member {
        let of_url = || Some(Url::parse(&self.conn_url).ok()?.host_str()?.to_owned());
        Member {
            api: api(&self.api_url),
            database: self.host.clone().or_else(of_url),
        }
    }
}

impl Status {
    /// Parses the response to a health check. Returns the status, and whether failsafe mode is
    /// active; `None` if the response is not from Patroni.
    pub(crate) fn parse(status: u16, body: &[u8]) -> Option<(Self, bool)> {
        #[derive(Deserialize)]
        struct Patroni {
            scope: String,
            name: Option<String>,
        }
        #[derive(Deserialize)]
        struct Body {
            patroni: Patroni,
            state: Option<String>,
            role: Option<String>,
            pause: Option<bool>,
            cluster_unlocked: Option<bool>,
            failsafe_mode_is_active: Option<bool>,
            postmaster_start_time: Option<String>,
        }
        let body: Body = serde_json::from_slice(body).ok()?;
        let mut run = DefaultHasher::new();
        body.postmaster_start_time.hash(&mut run);
        let is_running = body.state.as_deref() == Some("running");
        let status = Self {
            answer: Answer {
                status,
                is_primary: is_running && body.role.as_deref().is_some_and(leads),
                is_paused: body.pause.unwrap_or_default(),
                is_unlocked: body.cluster_unlocked.unwrap_or_default(),
                run: run.finish(),
            },
            scope: name(body.patroni.scope.as_bytes()),
            name: body.patroni.name.map(|text| name(text.as_bytes())),
        };
        Some((status, body.failsafe_mode_is_active.unwrap_or_default()))
    }
}

impl Cluster {
    pub(crate) fn parse(body: &[u8]) -> Option<Self> {
        #[derive(Deserialize)]
        struct Body {
            members: Vec<Written>,
            pause: Option<bool>,
        }
        let Body { members, pause } = serde_json::from_slice(body).ok()?;
        let named = |member: &Written| name(member.name.as_bytes());
        Some(Self {
            leader: members.iter().find(|member| leads(&member.role)).map(named),
            members: members
                .iter()
                .map(|member| (named(member), member.member()))
                .collect(),
            is_paused: pause.unwrap_or_default(),
        })
    }
}

impl Settings {
    pub fn parse(value: &[u8]) -> Self {
        serde_json::from_slice(value).unwrap_or_default()
    }
}

/// Parses `ttl` and `loop_wait` from Patroni's `config` key. Like Patroni, accepts quoted numbers.
pub fn times(value: &[u8]) -> Option<Times> {
    let config: BTreeMap<String, serde_json::Value> = serde_json::from_slice(value).ok()?;
    let seconds = |key: &str, default: u16| {
        let written = config
            .get(key)
            .and_then(|value| value.to_string().trim_matches('"').parse().ok());
        Duration::from_secs(written.unwrap_or(default).into())
    };
    Some(Times::of(seconds("ttl", 30), seconds("loop_wait", 10)))
}

/// Parses the value of one of Patroni's `members/` keys.
pub fn member(value: &[u8]) -> Member {
    serde_json::from_slice::<Written>(value)
        .unwrap_or_default()
        .member()
}

/// Parses Patroni's `failsafe` key, which maps member names to API URLs.
pub fn failsafe(value: &[u8]) -> Members {
    let members: BTreeMap<String, String> = serde_json::from_slice(value).unwrap_or_default();
    let member = |url: &str| Member {
        api: api(url),
        database: None,
    };
    members
        .iter()
        .map(|(text, url)| (name(text.as_bytes()), member(url)))
        .collect()
}

/// Sanitizes an untrusted name into one printable line of bounded length.
pub fn name(bytes: &[u8]) -> String {
    cut(&printable(&String::from_utf8_lossy(bytes)), MAX_NAME)
}

fn leads(role: &str) -> bool {
    matches!(role, "leader" | "master" | "primary" | "standby_leader")
}

fn api(api_url: &str) -> Option<Url> {
    let url = Url::parse(api_url.strip_suffix("/patroni")?).ok()?;
    let is_plain = url.username().is_empty() && url.password().is_none() && url.query().is_none();
    (is_plain && matches!(url.scheme(), "http" | "https")).then_some(url)
}

/// Deserializes a boolean that, as in Patroni, may also be written as `on`, `yes` or `1`.
fn boolean<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<bool, D::Error> {
    let value = serde_json::Value::deserialize(deserializer)?.to_string();
    let word = value.trim_matches('"').to_ascii_lowercase();
    Ok(matches!(word.as_str(), "true" | "on" | "yes" | "1"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn status_response_without_patroni_scope_is_rejected() {
        assert_eq!(
            Status::parse(503, b"<html>no server is available</html>"),
            None
        );
        assert_eq!(Status::parse(200, br#"{"state": "running"}"#), None);
        let stopped = br#"{"state": "stopped", "role": "master", "patroni": {"scope": "pg"}}"#;
        let (status, _) = Status::parse(503, stopped).unwrap();
        assert_eq!((status.answer.is_primary, status.name), (false, None));
    }

    #[test]
    fn failsafe_mode_is_active_only_if_patroni_says_so() {
        for (key, is_active) in [("", false), (r#""failsafe_mode_is_active": true,"#, true)] {
            let body = format!(r#"{{{key} "patroni": {{"scope": "pg"}}}}"#);
            let parsed = Status::parse(503, body.as_bytes());
            assert_eq!(parsed.unwrap().1, is_active);
        }
    }

    #[test]
    fn run_id_changes_on_postgres_restart_but_not_on_promotion() {
        let run = |role: &str, start: &str| {
            let body = format!(
                r#"{{"role": "{role}", "postmaster_start_time": "{start}", "patroni": {{"scope": "pg"}}}}"#
            );
            Status::parse(200, body.as_bytes()).unwrap().0.answer.run
        };
        assert_eq!(run("replica", "10:00"), run("primary", "10:00"));
        assert_ne!(run("primary", "10:00"), run("primary", "10:01"));
    }

    /// A member whose API URL is unusable must stay in the list, so that it is treated as not
    /// responding rather than ignored.
    #[test]
    fn member_with_unusable_api_url_stays_listed() {
        let members = failsafe(br#"{"a": "https://a:8008/patroni", "b": "ftp://b/patroni", "c": "http://u:p@c/patroni"}"#);
        let urls: Vec<_> = members
            .values()
            .map(|member| member.api.as_ref().map(Url::as_str))
            .collect();
        assert_eq!(urls, [Some("https://a:8008/"), None, None]);
    }

    #[test]
    fn settings_accept_patroni_boolean_spellings() {
        let settings = Settings::parse(br#"{"ttl": 30, "failsafe_mode": "on", "pause": null}"#);
        assert_eq!((settings.failsafe_mode, settings.pause), (true, false));
    }
}
