//! Fuzzes the etcd client, by giving arbitrary responses to the election's calls, to watches, and
//! to the requests of operator commands.
//!
//! The first byte of an input selects the call. The responses follow, in the format that `member`
//! describes.

mod member;

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use tokio::runtime::Builder;
use tokio::time::timeout;
use vip_core::election::call::{Answer, Failure};
use vip_core::election::session_record::PreviousSession;
use vip_store::Store;
use vip_store::access::{Access, Endpoint};
use vip_store::admin::Admin;
use vip_store::connection::{BindingSettings, Connection, Published};
use vip_store::etcd::lock::{last_index_at, session_of};
use vip_store::etcd::{Client, EtcdConnection, Transport};
use vip_store::renewal::Renewal;

use crate::election::{assert_answer, binding_settings, calls};
use crate::text::assert_line;

/// The trigger key. It does not look like another program's key, so the client sends no extra
/// request before the call under test.
const KEY: &str = "vip";

/// The timeout of a call. The fake member responds at once, and a watch with no more time than this
/// returns without waiting.
const TIMEOUT: Duration = Duration::from_secs(1);

pub(crate) fn take(input: &[u8]) {
    if let Some((&choice, answers)) = input.split_first()
        && let Err(failure) = run(choice, answers)
    {
        assert_line(&failure.message, 1100);
    }
}

/// Makes one call against a fake etcd member. Each input gets a new client, because a client
/// remembers its cluster's ID.
#[expect(
    clippy::unwrap_in_result,
    reason = "only a failure of the client is a result"
)]
pub fn run(choice: u8, answers: &[u8]) -> Result<(), Failure> {
    let runtime = Builder::new_current_thread().enable_all().build();
    runtime.expect("a runtime").block_on(async {
        let url = format!("http://{}", member::start(answers).await);
        let mut access = Access::plain(vec![Endpoint::Http(url.parse().expect("a URL"))]);
        access.http_auth = (choice == b'L').then(|| "user:password".into());
        let client = Client::new(
            Transport::new(&access, &Renewal::default()).expect("a transport"),
            None,
        );
        timeout(TIMEOUT * 8, send_request(client, choice))
            .await
            .expect("an end")
    })
}

async fn send_request(client: Client, choice: u8) -> Result<(), Failure> {
    match choice {
        b'D' => {
            for daemon in client.list_daemons(TIMEOUT).await? {
                assert_line(&format!("host {}", daemon.node), 600);
            }
        }
        b'L' | b'S' => {
            for asked in client.statuses(TIMEOUT).await {
                let status = asked.status?;
                for text in status.errors.iter().chain([&status.version]) {
                    assert_line(&format!("etcd says {text}"), 1100);
                }
            }
        }
        b'M' => drop(EtcdConnection::new(client).store_leader(TIMEOUT).await?),
        b'W' => {
            let wait = Duration::from_millis(10);
            let read = client.watch_lock(KEY, last_index_at(1), wait, TIMEOUT * 2);
            assert_answer(&Answer::Lock(read.await?));
        }
        _ => {
            let settings = BindingSettings {
                key: KEY.to_owned(),
                ..binding_settings()
            };
            let published = Published {
                addresses: None,
                vips: Arc::new([]),
                reason: Arc::new(|| None),
                since: Box::new(SystemTime::now),
            };
            let group =
                EtcdConnection::new(client).bind(settings, published, &PreviousSession::Nothing);
            let call = calls(choice, [1, 2].map(session_of));
            assert_answer(&group.call(call, TIMEOUT).await?);
        }
    }
    Ok(())
}
