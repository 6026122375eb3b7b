//! Driver: a client that tries whether its token is good for an election.

use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::join;
use vip_base::runtime_thread::RuntimeThread;

use crate::consul::client::Client;
use crate::consul::client::borrowed_token::KEYS;
use crate::consul::probe::Verdict;
use crate::consul::transport::Transport;

/// How long Consul may take to say whether it allows something.
const TIMEOUT: Duration = Duration::from_secs(3);

impl Client {
    /// Prepares the client for a transport. It leaves out vip-manager's token if only that works.
    pub fn of(way: Transport, thread: Option<RuntimeThread>) -> Self {
        Self::over(way, thread, Some(|way, keys| may_elect(way, keys).boxed()))
    }
}

/// Returns whether Consul allows a session and these keys; `None` if it does not answer. Changes nothing.
async fn may_elect(way: Transport, keys: &[String]) -> Option<bool> {
    let client = Client::over(way, None, None);
    let keys = async {
        for some in keys.chunks(KEYS) {
            let verdict = client.may_write_keys(some, TIMEOUT).await;
            if verdict != Verdict::Allowed {
                return verdict;
            }
        }
        Verdict::Allowed
    };
    let (keys, (session, _)) = join(keys, client.try_session(None, TIMEOUT)).await;
    match (keys, session) {
        (Verdict::Denied(_), _) | (_, Verdict::Denied(_)) => Some(false),
        (Verdict::Unknown(_), _) => None,
        // Another version of Consul may refuse the impossible session in words that we do not know.
        (Verdict::Allowed, Verdict::Allowed | Verdict::Unknown(_)) => Some(true),
    }
}
