//! Applier: makes Hetzner route a failover IP to this host while it leads, and records the result.
//!
//! Hetzner blocks a host after three failed logins, so `hetzner.sh` waits for 10 minutes after a
//! failed one. If the credentials are corrected during that time, it tries them immediately, but
//! only once. The environment variables `HETZNER_CREDENTIALS` and `HETZNER_URL` select another
//! credentials file and another API server.

use std::net::IpAddr;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tracing::{info, warn};
use vip_base::lock::lock;

use crate::hooks::run_one;
use crate::peers::own;
use crate::process::output::Failed;
use crate::runtime::RuntimeDirectory;
use crate::status::Role;
use crate::status::snapshot::{About, Snapshot};

const HOOK: &str = include_str!("hetzner.sh");

/// Exit codes of `hetzner.sh`.
///
/// - `ELSEWHERE`: the IP is routed to another server.
/// - `NOT_RECORDED`: Hetzner rejected the login, and the script could not save that fact to disk.
///   Its next run would try the same login again, and three rejected logins make Hetzner block this
///   host for ten minutes.
const ELSEWHERE: i32 = 10;
const NOT_RECORDED: i32 = 11;

/// The timeout for rerouting the IP. Hetzner responds only once the change is complete, which takes
/// up to a minute or two.
const MOVE_TIMEOUT: Duration = Duration::from_secs(180);

/// The initial and maximum retry delay; the delay doubles after each failure. Hetzner allows 100
/// reads an hour.
const FIRST_PAUSE: Duration = Duration::from_secs(2);
const LONGEST_PAUSE: Duration = Duration::from_secs(120);

/// The maximum interval between checks while the previous leader's rerouting may still be in
/// flight. Hetzner shows the old route until a change completes.
const EARLY_PAUSE: Duration = Duration::from_secs(20);

/// The interval between route checks once this host has led for `MOVE_TIMEOUT`.
const CHECK_INTERVAL: Duration = Duration::from_secs(10 * 60);

/// Keeps `addresses` routed to this host whenever it leads. Returns when the status channel closes.
pub(crate) async fn run(addresses: Vec<IpAddr>, mut snapshot: watch::Receiver<Snapshot>) {
    let about = snapshot.borrow().about.clone();
    loop {
        let unknown = |address: &IpAddr| (*address, Err("no response from Hetzner yet".to_owned()));
        *lock(&about.address_counters.routes) = addresses.iter().map(unknown).collect();
        let leading = snapshot.wait_for(|snapshot| snapshot.role == Role::Leader);
        if leading.await.is_err() {
            return;
        }
        tokio::select! {
            () = keep_routed(&about, &addresses) => {}
            ended = snapshot.wait_for(|snapshot| snapshot.role != Role::Leader) => if ended.is_err() { return },
        }
    }
}

async fn keep_routed(about: &About, addresses: &[IpAddr]) {
    let (since, mut retry) = (Instant::now(), FIRST_PAUSE);
    loop {
        let longest = match since.elapsed() < MOVE_TIMEOUT {
            true => EARLY_PAUSE,
            false => CHECK_INTERVAL,
        };
        let Err(failed) = route(about, addresses).await else {
            retry = FIRST_PAUSE;
            sleep(longest).await;
            continue;
        };
        let pause = match failed.code == Some(NOT_RECORDED) {
            true => CHECK_INTERVAL,
            false => retry.min(longest),
        };
        warn!(
            group = about.group,
            error = sentence(&failed),
            again_in_s = pause.as_secs(),
            "the request to Hetzner to route the VIP to this host failed; retrying; check the \
             hook's output"
        );
        sleep(pause).await;
        retry = (retry * 2).min(LONGEST_PAUSE);
    }
}

async fn route(about: &About, addresses: &[IpAddr]) -> Result<(), Failed> {
    let host = own::sources(&[])
        .into_iter()
        .find(|source| source.is_ipv4() && !addresses.contains(source));
    for &address in addresses {
        match run_step(about, "look", address, host).await {
            Err(failed) if failed.code == Some(ELSEWHERE) => {
                run_step(about, "move", address, host).await?
            }
            result => result?,
        }
    }
    Ok(())
}

/// Runs `hetzner.sh` with the step `look` or `move`, and records whether `address` is then routed
/// to `host`.
async fn run_step(
    about: &About,
    step: &str,
    address: IpAddr,
    host: Option<IpAddr>,
) -> Result<(), Failed> {
    let directory = RuntimeDirectory::of(RuntimeDirectory::variable().as_deref());
    let refusal = directory.path().join("hetzner-refused");
    let environment = [
        ("VIP_ELECTOR_STEP", step.to_owned()),
        ("VIP_ELECTOR_ADDRESS", address.to_string()),
        (
            "VIP_ELECTOR_SERVER",
            host.map(|host| host.to_string()).unwrap_or_default(),
        ),
        ("VIP_ELECTOR_REFUSAL", refusal.display().to_string()),
    ];
    let result = run_one(&about.group, "hetzner", HOOK, &environment, MOVE_TIMEOUT).await;
    let routed = result.as_ref().copied().map_err(sentence);
    let before = lock(&about.address_counters.routes).insert(address, routed);
    if result.is_ok() && before != Some(Ok(())) {
        info!(group = about.group, %address, "Hetzner routes the VIP to this host");
    }
    result
}

fn sentence(failed: &Failed) -> String {
    match failed.last_line.as_str() {
        "" => format!("the request to Hetzner {}", failed.why),
        output => output.trim_matches('"').to_owned(),
    }
}
