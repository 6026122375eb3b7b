//! Driver: keeps one group's key from failing the transaction that several groups share.
//!
//! Consul 2 validates the names of keys. It refuses a whole transaction for one invalid name, and
//! does not say which operation has it.

use std::mem::take;

use futures_util::future::join_all;
use vip_core::election::call::{Failure, FailureKind};

/// Sends `items` together, and returns one result for each, in order. `send` must return one value
/// for each item that it is given.
///
/// If Consul refuses the request, the two halves of `items` are sent separately, and so on, until
/// each refusal concerns a single item. That is safe, because a refused request has no effect.
pub(in crate::consul) async fn splitting_if_refused<'a, T, R, F>(
    items: &'a [T],
    send: impl Fn(&'a [T]) -> F,
) -> Vec<Result<R, Failure>>
where
    F: Future<Output = Result<Vec<R>, Failure>>,
{
    let (mut open, mut settled) = (vec![(0, items)], Vec::new());
    while !open.is_empty() {
        let mut requests = Vec::new();
        for (_, some) in &open {
            requests.push(send(some));
        }
        let outcomes = join_all(requests).await;
        for ((start, some), outcome) in take(&mut open).into_iter().zip(outcomes) {
            match outcome {
                Ok(values) => settled.extend((start..).zip(values.into_iter().map(Ok))),
                Err(failure) if is_refusal(&failure) && some.len() > 1 => {
                    let (first, second) = some.split_at(some.len() / 2);
                    open.extend([(start, first), (start + first.len(), second)]);
                }
                Err(failure) => {
                    let places = start..start + some.len();
                    settled.extend(places.map(|place| (place, Err(failure.clone()))));
                }
            }
        }
    }
    settled.sort_by_key(|(place, _)| *place);
    settled.into_iter().map(|(_, result)| result).collect()
}

/// Returns whether Consul has rejected a request as invalid.
pub(in crate::consul) fn is_refusal(failure: &Failure) -> bool {
    failure.kind == FailureKind::Refused
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use serde_json::{Value, json};

    use super::*;
    use crate::admin::{Admin, Edit};
    use crate::consul::Client;
    use crate::consul::tests::scripted::{Behavior, Server, access, answer};
    use crate::consul::txn::KeyLookup;

    const GENEROUS: Duration = Duration::from_secs(10);
    const KEYS: [&str; 5] = ["a/leader", "b/leader", "my%20db/leader", "c", "d"];

    /// Starts a Consul 2 in which every valid key exists.
    fn consul() -> (Server, Client) {
        let script = |_: &str, body: &[u8]| {
            let operations: Vec<Value> = serde_json::from_slice(body).unwrap();
            let keys = Vec::from_iter(operations.iter().map(|one| &one["KV"]["Key"]));
            if keys.iter().any(|key| key.to_string().contains("%20")) {
                return answer(400, "invalid key");
            }
            let entry = |key| json!({"KV": {"Key": key, "Flags": 0, "ModifyIndex": 8}});
            let results = Vec::from_iter(keys.into_iter().map(entry));
            answer(200, &json!({ "Results": results }).to_string())
        };
        let server = Server::start(Behavior::By(Arc::new(script)));
        let client = Client::new(&access(&[server.url()])).unwrap();
        (server, client)
    }

    #[tokio::test]
    async fn invalid_key_fails_only_its_own_read_and_is_named() {
        let (_server, client) = consul();
        let found = client.read_together(&KEYS, GENEROUS).await.unwrap();
        assert_eq!(found.len(), KEYS.len());
        for (key, found) in KEYS.iter().zip(found) {
            match found {
                KeyLookup::Refused(failure) => {
                    assert!(key.contains('%') && failure.message.contains(key));
                }
                KeyLookup::Key(_) => assert!(!key.contains('%')),
                KeyLookup::Missing | KeyLookup::Hidden => panic!("{key} was not read"),
            }
        }
        let are_patronis = client.patroni_keys(&KEYS, GENEROUS).await.unwrap();
        assert_eq!(
            Vec::from_iter(are_patronis.into_iter().map(Result::ok)),
            [Some(true), Some(true), None, Some(false), Some(false)]
        );
    }

    #[tokio::test]
    async fn invalid_host_name_fails_only_its_own_write() {
        let (_server, client) = consul();
        let hosts = [("a", "web1"), ("b", "web%201"), ("c", "web1")];
        let edits =
            hosts.map(|(group, host)| Edit::put(group, format!("{group}/hosts/{host}"), ""));
        let results = client.edit("write", &edits, GENEROUS).await;
        let kinds = results
            .into_iter()
            .map(|result| result.map_err(|why| why.kind));
        assert_eq!(
            Vec::from_iter(kinds),
            [Ok(8), Err(FailureKind::Refused), Ok(8)]
        );
    }

    /// The outcome of such a request is unknown, so repeating it could apply it twice.
    #[tokio::test]
    async fn transaction_that_fails_with_server_error_is_not_split() {
        let server = Server::start(Behavior::KeepAlive(answer(500, "leadership lost")));
        let client = Client::new(&access(&[server.url()])).unwrap();
        let edits = KEYS.map(|key| Edit::put(key, key.to_owned(), ""));
        let results = client.edit("write", &edits, GENEROUS).await;
        assert!(results.len() == KEYS.len() && results.iter().all(Result::is_err));
        assert_eq!(server.requests(), 1);
    }
}
