//! Pure: whether etcd's followers hear one another. Raft sends nothing between them until their leader is lost.
//!
//! A member's list of active peers does not tell: 3.5 keeps a silent peer in it until TCP gives up. Nor would a new connection,
//! because the old ones stay stuck after a link is mended, until TCP sends again. But each member sends link heartbeats to every
//! other one, on the connections that would carry its vote, and the metrics count them.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use tokio::time::Instant;

use super::metrics::Metrics;

/// The seconds between two link heartbeats, and their bytes on both streams together, in these versions.
const PERIOD: f64 = 5.0 / 3.0;
const BYTES: f64 = 60.0;
const VERSIONS: [&str; 2] = ["3.4.", "3.5."];

/// How late a heartbeat may be, in seconds.
const LATE: f64 = 1.0;

/// Between pages that are closer, rounding could hide one silent peer of six. Those that are further apart are too old.
const WINDOW: Range<Duration> = Duration::from_secs(13)..Duration::from_secs(40);

/// The metrics of the members that are up, by their ids.
pub(super) type Pages = BTreeMap<u64, Metrics>;

#[derive(Default)]
pub(super) struct Links {
    /// The pages with which the present window has begun, and when they had arrived.
    earlier: Option<(Instant, Pages)>,
    /// The result of the last window.
    deaf: Option<Vec<u64>>,
}

impl Links {
    /// Returns the followers that miss heartbeats, or why that is not known. The pages were read during `read`.
    pub(super) fn deaf(&mut self, pages: Pages, read: Range<Instant>) -> Result<Vec<u64>, String> {
        let is_known =
            |page: &&Metrics| VERSIONS.iter().any(|known| page.version.starts_with(known));
        if let Some(page) = pages.values().find(|page| !is_known(page)) {
            return Err(format!(
                "the heartbeats of etcd {} are not known",
                page.version
            ));
        }
        let earlier = self
            .earlier
            .as_ref()
            .map(|(at, earlier)| (read.start.duration_since(*at), earlier));
        let earlier = earlier
            .filter(|(age, earlier)| *age < WINDOW.end && processes(earlier).eq(processes(&pages)));
        let deaf = earlier.map(|(age, earlier)| {
            followers(&pages, |page| misses_heartbeats(page, &pages, earlier, age))
        });
        if earlier.is_none_or(|(age, _)| age >= WINDOW.start) {
            (self.deaf, self.earlier) = (deaf, Some((read.end, pages)));
        } else if deaf.iter().flatten().count() > self.deaf.iter().flatten().count() {
            // A part of a window can show a loss, but not that there is none.
            self.deaf = deaf;
        }
        self.deaf
            .clone()
            .ok_or_else(|| "a daemon on this host has to watch them for 15 s".to_owned())
    }
}

/// Returns the followers that say themselves that they have lost a peer.
pub(super) fn disconnected(pages: &Pages) -> Vec<u64> {
    followers(pages, |page| {
        pages
            .keys()
            .any(|peer| *peer != page.id && !page.peers.contains(peer))
    })
}

/// The leader's links are in use, and are proven by a commit through each follower.
fn followers(pages: &Pages, is_deaf: impl Fn(&Metrics) -> bool) -> Vec<u64> {
    let deaf = pages
        .values()
        .filter(|page| !page.is_leader && is_deaf(page));
    deaf.map(|page| page.id).collect()
}

fn processes(pages: &Pages) -> impl Iterator<Item = (u64, &str)> {
    pages.values().map(|page| (page.id, page.started.as_str()))
}

fn misses_heartbeats(member: &Metrics, pages: &Pages, earlier: &Pages, window: Duration) -> bool {
    let due = ((window.as_secs_f64() - LATE) / PERIOD).floor() * BYTES;
    let sent = |peer: &Metrics| peer.sent.get(&member.id).copied().unwrap_or_default();
    let peers = pages.values().filter(|peer| peer.id != member.id);
    let expected = peers.map(|peer| match member.peers.contains(&peer.id) {
        // After a loss of power, a peer has no stream until this member opens it anew. It sends its vote another way then.
        true => due.min(sent(peer) - earlier.get(&peer.id).map_or(0.0, sent) - BYTES),
        false => due,
    });
    member.heard - earlier.get(&member.id).map_or(0.0, |page| page.heard) < expected.sum()
}
