//! Driver: the open reads of a folder.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep};
use vip_base::lock::lock;
use vip_core::election::call::{Failure, FailureKind};

use super::{Folder, POLL_PAUSE};
use crate::consul::blocking::WATCH_TIMEOUT;
use crate::consul::client::Client;
use crate::consul::kv::Consistency;
use crate::folder::Source;

/// The shortest time from the start of an open read to the next one, if it returns without news.
const PACE: Duration = Duration::from_millis(200);

/// The pause after an open read that returns with news. The requests that follow from the news go
/// first.
const PAUSE_AFTER_NEWS: Duration = Duration::from_millis(10);

/// The pause is at least this long for each KiB of the answer, because Consul sends the whole
/// folder each time, to each host.
const PER_KIB: Duration = Duration::from_micros(250);

/// Each host lists the folder, so the pause also grows with their number, within this range. Beyond it, they
/// would learn too late that a lock is free.
const FEW_HOSTS: u32 = 5;
const MANY_HOSTS: u32 = 20;

/// A folder counts as long if the pause after its listing is longer than this.
const PAUSE_IF_LONG: Duration = Duration::from_millis(250);

/// How many times longer the pause may get if Consul is slow to list a long folder. A leader still has to
/// see a switchover request before the command gives up.
const IF_SLOW: u32 = 2;

/// The pause after a failure.
const PAUSE: Duration = Duration::from_millis(500);

/// An open read of a folder that is repeated until the task is aborted.
pub(super) struct Stream {
    pub(super) client: Client,
    pub(super) folder: Arc<Folder>,
    pub(super) source: Source,
    pub(super) open: Arc<Semaphore>,
    pub(super) polls: Arc<Semaphore>,
}

/// The permit for a read: either to stay open, or to poll in turn.
struct ReadPermit {
    room: Option<OwnedSemaphorePermit>,
    turn: Option<OwnedSemaphorePermit>,
}

impl Stream {
    pub(super) async fn run(self) {
        self.folder.is_watched.wait().await;
        // The groups that begin have the folder listed anyway. If that fails, the reads below say why.
        if self.folder.first_listing(&self.client).await.is_ok() {
            let pause = *lock(&self.folder.pause);
            sleep(pause).await;
        }
        let mut index = 0;
        loop {
            let begun = Instant::now();
            let read = match self.source {
                Source::Any => self.list(&mut index, begun).await,
                Source::Leader => self.compare(&mut index, begun).await,
            };
            let pause = match read {
                Ok(pause) => pause,
                Err(failure) => {
                    let denied = failure.kind == FailureKind::Denied;
                    self.folder.fail(self.source, failure);
                    if denied {
                        self.folder.refused.store(true, Ordering::Relaxed);
                        return;
                    }
                    PAUSE.max(*lock(&self.folder.pause))
                }
            };
            sleep(pause).await;
        }
    }

    /// Lists the folder as soon as it is newer than the known state. Returns the pause until the
    /// next read.
    async fn list(&self, index: &mut u64, begun: Instant) -> Result<Duration, Failure> {
        let place = self.place().await;
        // What the raft leader has already shown is not news.
        let waits_on = place.waits_on((*index).max(lock(&self.folder.keys).index()));
        // Only a listing that does not wait for a change shows how slow Consul is.
        let mut is_answered_at_once = false;
        if waits_on > 0 && *lock(&self.folder.pause) > PAUSE_IF_LONG {
            // A read whose time is over returns the whole folder, although nothing has changed. The names
            // alone are much shorter.
            let (name, room) = (&self.folder.name, self.folder.room());
            let names =
                self.client
                    .watch_names(name, waits_on, Consistency::Stale, room, WATCH_TIMEOUT);
            let newest = names.await?;
            if newest == waits_on {
                return Ok(PACE.saturating_sub(begun.elapsed()));
            }
            is_answered_at_once = newest > waits_on;
        }
        let asked = Instant::now();
        let listing = self
            .client
            .watch_folder(
                &self.folder.name,
                waits_on,
                Consistency::Stale,
                self.folder.room(),
                WATCH_TIMEOUT,
            )
            .await?;
        drop(place.turn);
        let answered = Instant::now();
        *index = listing.index;
        let length = listing.length();
        let news = self.folder.take(listing, Source::Any).await?;
        let took = is_answered_at_once.then(|| answered - asked);
        let hosts = lock(&self.folder.keys).hosts();
        // Many groups make a listing long. The pause grows with it, so that listings never take
        // more than a part of our time and of Consul's.
        let gives_way = PAUSE_AFTER_NEWS
            .max(answered.elapsed() * 2)
            .max(pause_after(length, hosts, took.unwrap_or_default()));
        *lock(&self.folder.pause) = gives_way;
        Ok(match (place.room, news) {
            (Some(_), true) => gives_way,
            (Some(_), false) => gives_way.max(PACE.saturating_sub(begun.elapsed())),
            (None, _) => POLL_PAUSE,
        })
    }

    /// Waits until the raft leader reports a change of the folder. If no other server shows the
    /// change soon, has the raft leader list the folder. Returns the pause until the next read.
    async fn compare(&self, index: &mut u64, begun: Instant) -> Result<Duration, Failure> {
        let place = self.place().await;
        let (name, room) = (&self.folder.name, self.folder.room());
        let said = self
            .client
            .watch_names(
                name,
                place.waits_on(*index),
                Consistency::Default,
                room,
                WATCH_TIMEOUT,
            )
            .await?;
        drop(place.turn);
        let fell = said < std::mem::replace(index, said);
        if fell || !self.folder.shows(said).await {
            let listing = self
                .client
                .watch_folder(name, 0, Consistency::Default, room, WATCH_TIMEOUT)
                .await?;
            self.folder.take(listing, Source::Leader).await?;
        }
        let pace = PACE.max(*lock(&self.folder.pause));
        Ok(match place.room {
            Some(_) => pace.saturating_sub(begun.elapsed()).max(PAUSE_AFTER_NEWS),
            None => POLL_PAUSE,
        })
    }

    async fn place(&self) -> ReadPermit {
        match Arc::clone(&self.open).try_acquire_owned() {
            Ok(room) => ReadPermit {
                room: Some(room),
                turn: None,
            },
            Err(_) => ReadPermit {
                room: None,
                turn: Arc::clone(&self.polls).acquire_owned().await.ok(),
            },
        }
    }
}

impl Folder {
    /// Makes the pause at least as long as after a listing of so many bytes.
    pub(super) fn lengthen_pause(&self, length: usize) {
        let least = pause_after(length, lock(&self.keys).hosts(), Duration::ZERO);
        let mut pause = lock(&self.pause);
        *pause = least.max(*pause);
    }
}

impl ReadPermit {
    /// Returns the index to wait on; 0 if the read is not held open and must return at once.
    fn waits_on(&self, index: u64) -> u64 {
        match self.room {
            Some(_) => index,
            None => 0,
        }
    }
}

/// Returns the pause after a listing of so many bytes, which so many hosts ask for, and for which Consul `took`
/// so long.
fn pause_after(length: usize, hosts: usize, took: Duration) -> Duration {
    let [kib, hosts] = [length / 1024, hosts].map(|it| u32::try_from(it).unwrap_or(u32::MAX));
    let alone = PER_KIB * kib;
    let shared = alone * hosts.clamp(FEW_HOSTS, MANY_HOSTS) / FEW_HOSTS;
    // A folder that is listed rarely anyway is not delayed any further.
    let usual = shared.min(POLL_PAUSE).max(alone);
    (took * 2).clamp(usual, usual * IF_SLOW)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn more_hosts_list_a_folder_more_rarely() {
        let pauses = |kib: usize| {
            [3, 5, 10, 100].map(|hosts| pause_after(kib * 1024, hosts, Duration::ZERO).as_millis())
        };
        assert_eq!(pauses(400), [100, 100, 200, 400]);
        assert_eq!(pauses(8_000), [2_000; 4]);
    }

    #[test]
    fn a_slow_consul_is_asked_more_rarely_but_not_for_ever() {
        let pause = |took| pause_after(8_000 * 1024, 3, Duration::from_millis(took)).as_secs();
        assert_eq!([0, 1000, 1500, 2000, 60_000].map(pause), [2, 2, 3, 4, 4]);
    }
}
