//! Driver: reads from Consul what the hosts say about themselves, while somebody looks at the page.

use std::time::Duration;

use tokio::time::sleep;
use tracing::debug;
use vip_store::consul::service::Instance;
use vip_store::consul::{Client, LIVENESS_SERVICE};

use crate::status::words::{HostWord, Words};

/// How long it waits after each read, and how much longer for each service that it has read: to read
/// thousands keeps the elections waiting for milliseconds.
const PACE: Duration = Duration::from_secs(5);
const PACE_PER_SERVICE: Duration = Duration::from_millis(10);

const CALL_TIMEOUT: Duration = Duration::from_secs(2);

/// Reads for as long as it is polled.
pub(super) async fn run(words: Words, client: Client) {
    loop {
        words.wanted().await;
        let mut services = 0;
        let read = client.instances(LIVENESS_SERVICE, CALL_TIMEOUT).await;
        words.hear(match read {
            Ok(instances) => {
                services = u32::try_from(instances.len()).unwrap_or(u32::MAX);
                Some(instances.into_iter().filter_map(word).collect())
            }
            Err(error) => {
                debug!(error = error.message, "cannot read what other hosts say");
                None
            }
        });
        sleep(PACE + PACE_PER_SERVICE.saturating_mul(services)).await;
    }
}

fn word(instance: Instance) -> Option<HostWord> {
    let (group, host) = place(&instance.id)?;
    Some(HostWord {
        host: host.to_owned(),
        group: group.to_owned(),
        is_alive: instance.alive,
        why: instance.not_leading.map(|said| said.why),
    })
}

/// Returns the group and the host that the id of a service names.
fn place(id: &str) -> Option<(&str, &str)> {
    let rest = id.strip_prefix(LIVENESS_SERVICE)?.strip_prefix('/')?;
    let (group, host) = rest.rsplit_once('/')?;
    let is_number = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    let numbered = group.rsplit_once('#').filter(|(_, end)| is_number(end));
    Some((numbered.map_or(group, |(group, _)| group), host))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_service_names_its_group_and_its_host() {
        assert_eq!(place("vip-elector/a/b/web1"), Some(("a/b", "web1")));
        assert_eq!(place("vip-elector/a/b#2/web1"), Some(("a/b", "web1")));
        assert_eq!(place("vip-elector/a#b/web1"), Some(("a#b", "web1")));
        assert_eq!(place("postgres"), None);
    }
}
