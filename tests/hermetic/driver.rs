//! Tests the election driver against an in-memory Consul, with Tokio's clock paused.

pub(crate) mod memory;

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Semaphore, oneshot, watch};
use tokio::task::JoinHandle;
use vip_base::clock::Clock;
use vip_core::election::health::Health;
use vip_core::election::lease::LeaseParams;
use vip_core::election::machine::{Options, Params};
use vip_core::election::pacing::Pacing;
use vip_core::election::peer::GroupId;
use vip_core::election::session_record::PreviousSession;
use vip_core::election::status::Outcome;
use vip_core::election::store_nouns::StoreNouns;
use vip_core::election::target::{DesiredVipState, VipReport, VipTarget};
use vip_elector::driver::{self, Environment, Link, SessionRecorder};
use vip_elector::hooks::before::BeforeHooks;
use vip_elector::status::Role;
use vip_elector::status::change::Cause;
use vip_elector::status::snapshot::{About, MAX_LOOP_INTERVAL, Snapshot};
use vip_elector::status::takeover::Obstacles;

use self::memory::{Forgetful, Freezing, MemoryConsul, Nobody, PausedClock};
use crate::lines::{self, Lines};

const D: Duration = Duration::from_secs(3);
const T: Duration = Duration::from_secs(10);

/// The timeout for waits in these tests, measured on Tokio's paused clock.
const LIMIT: Duration = Duration::from_secs(3600);

/// A running election driver. The test stands in for its VIP task, by reading the desired VIP state
/// and sending reports.
struct Host {
    driver: JoinHandle<Outcome>,
    desired_states: watch::Receiver<DesiredVipState>,
    reports: watch::Sender<Option<VipReport>>,
    stop: Option<oneshot::Sender<()>>,
    told: watch::Receiver<Snapshot>,
}

impl Host {
    fn start(name: &'static str, consul: &Arc<MemoryConsul>) -> Self {
        Self::remembering(name, consul, Forgetful)
    }

    fn remembering(
        name: &'static str,
        consul: &Arc<MemoryConsul>,
        memory: impl SessionRecorder + 'static,
    ) -> Self {
        let turns = Arc::new(Semaphore::new(0));
        let peers = Nobody::default();
        Self::with(
            name,
            consul,
            memory,
            (Options::default(), Pacing::SINGLE),
            &turns,
            peers,
        )
    }

    fn with(
        name: &'static str,
        consul: &Arc<MemoryConsul>,
        memory: impl SessionRecorder + 'static,
        (options, pacing): (Options, Pacing),
        turns: &Arc<Semaphore>,
        peers: Nobody,
    ) -> Self {
        let (desired_states, desired_rx) =
            watch::channel(DesiredVipState::first(VipTarget::Absent));
        let (reports, reports_seen) = watch::channel(None);
        let (stop, stopping) = oneshot::channel();
        let terms = LeaseParams::managed(D, T);
        let (told, seen) = watch::channel(not_begun(name, terms));
        let params = Params {
            lease_params: terms,
            value: name.into(),
            session_name: name.into(),
            group: GroupId(1),
            previous_session: PreviousSession::Nothing,
            confirmed_lock: None,
            options,
            pacing: pacing.into(),
            nouns: &StoreNouns::CONSUL,
        };
        let turns = Arc::clone(turns);
        let consul = Arc::clone(consul);
        let driver = tokio::spawn(async move {
            let link = Some(Link {
                desired_tx: desired_states,
                reports: reports_seen,
            });
            let world = Environment {
                store: consul,
                clock: PausedClock::new(),
                memory,
                link,
                peers,
                health: watch::channel(Health::Good).1,
                hooks: BeforeHooks::default(),
                stop: stopping,
                snapshot_tx: told,
                handover_permits: turns,
            };
            driver::run("key", params, 1, world, None).await
        });
        let host = Self {
            driver,
            desired_states: desired_rx,
            reports,
            stop: Some(stop),
            told: seen,
        };
        host.report(false);
        host
    }

    fn report(&self, held: bool) {
        let version = self.desired_states.borrow().version;
        self.reports.send_replace(Some(VipReport {
            version,
            held,
            is_fenced: false,
            is_bypassed: false,
            blocker: None,
        }));
    }

    fn stop(&mut self) {
        self.stop.take().unwrap().send(()).unwrap();
    }

    async fn until_held(&mut self) {
        let held = |order: &DesiredVipState| matches!(order.target, VipTarget::HeldUntil(_));
        let waited = tokio::time::timeout(LIMIT, self.desired_states.wait_for(held)).await;
        waited.expect("never led").unwrap();
        self.report(true);
    }

    async fn until_absent(&mut self) {
        let absent = |order: &DesiredVipState| matches!(order.target, VipTarget::Absent);
        let waited = tokio::time::timeout(LIMIT, self.desired_states.wait_for(absent)).await;
        waited.expect("led for ever").unwrap();
    }
}

fn not_begun(value: &str, terms: LeaseParams) -> Snapshot {
    let clock = PausedClock::new();
    let about = About {
        group: "key".into(),
        is_witness: false,
        value: value.into(),
        priority: 0,
        lease_params: terms,
        vips: Vec::new(),
        address_counters: Arc::default(),
        hooks: Arc::default(),
        obstacles: Obstacles::default(),
    };
    Snapshot::new(about, clock.time_of_day(), clock.now())
}

fn elapsed(since: tokio::time::Instant) -> Duration {
    since.elapsed()
}

#[tokio::test(start_paused = true)]
async fn shutdown_removes_vip_before_releasing_lock() {
    let consul = MemoryConsul::with_released_key();
    let mut host = Host::start("web1", &consul);
    host.until_held().await;
    assert_eq!(consul.holder().as_deref(), Some("web1"));

    host.stop();
    host.until_absent().await;
    tokio::time::sleep(Duration::from_millis(500)).await;
    assert_eq!(
        consul.holder().as_deref(),
        Some("web1"),
        "given up with the address up"
    );
    host.report(false);
    assert_eq!(host.driver.await.unwrap(), Outcome::Stopped);
    assert_eq!(consul.holder(), None);
    assert!(
        consul.is_released(),
        "key in place, with the flag, empty, without a session"
    );
    assert_eq!(consul.sessions(), 0);
}

/// A stopping group keeps the VIP and renews its lease until it gets a handover permit from the
/// semaphore.
#[tokio::test(start_paused = true)]
async fn stopping_leader_keeps_leading_while_concurrent_handover_limit_is_reached() {
    let consul = Arc::new(MemoryConsul::default());
    let turns = Arc::new(Semaphore::new(1));
    let options = (Options::default(), Pacing::SEVERAL);
    let mut host = Host::with(
        "web1",
        &consul,
        Forgetful,
        options,
        &turns,
        Nobody::default(),
    );
    host.until_held().await;
    let taken = turns.acquire().await.unwrap();
    host.stop();
    tokio::time::sleep(10 * D).await;
    let order = *host.desired_states.borrow();
    assert!(
        matches!(order.target, VipTarget::HeldUntil(lease) if lease.end() > PausedClock::new().now())
    );

    drop(taken);
    host.until_absent().await;
    tokio::time::sleep(Duration::from_millis(500)).await;
    assert!(turns.try_acquire().is_err());
    host.report(false);
    let returned = tokio::time::timeout(LIMIT, turns.acquire()).await;
    returned.unwrap().unwrap().forget();
    assert!(consul.is_released());
    assert!(!host.driver.is_finished());
    assert_eq!(host.driver.await.unwrap(), Outcome::Stopped);
}

#[tokio::test(start_paused = true)]
async fn host_does_not_take_lock_during_its_promise_to_current_leader() {
    let (consul, turns) = (Arc::default(), Arc::new(Semaphore::new(0)));
    let start = tokio::time::Instant::now();
    let vouches_until = Some(start + 10 * D);
    let (options, peers) = (Options::default(), Nobody { vouches_until });
    let mut host = Host::with(
        "web1",
        &consul,
        Forgetful,
        (options, Pacing::SINGLE),
        &turns,
        peers,
    );
    host.until_held().await;
    let waited = elapsed(start);
    assert!(waited >= 11 * D - MAX_LOOP_INTERVAL, "{waited:?}");
}

#[tokio::test(start_paused = true)]
async fn vip_is_removed_at_lease_end_if_consul_is_unreachable() {
    let consul = MemoryConsul::with_released_key();
    let mut host = Host::start("web1", &consul);
    host.until_held().await;
    tokio::time::sleep(Duration::from_secs(7)).await;
    let last_confirm = consul.last_read_at();
    consul.stop_responding();
    host.until_absent().await;
    let held_for = elapsed(last_confirm);
    assert!(
        held_for <= D - Duration::from_millis(80),
        "{held_for:?} after the last confirm"
    );
    assert!(
        held_for >= D - Duration::from_millis(82),
        "{held_for:?}: the lease was not used"
    );
}

#[tokio::test(start_paused = true)]
async fn host_leads_again_after_consul_recovers() {
    let consul = MemoryConsul::with_released_key();
    let mut host = Host::start("web1", &consul);
    host.until_held().await;
    consul.stop_responding();
    host.until_absent().await;
    host.report(false);
    tokio::time::sleep(Duration::from_secs(600)).await;
    consul.resume_responding();
    let asked = tokio::time::Instant::now();
    host.until_held().await;
    // The 14 s limit covers the maximum retry delay plus the maximum request timeout.
    assert!(
        elapsed(asked) < Duration::from_secs(14),
        "{:?}",
        elapsed(asked)
    );
}

#[tokio::test(start_paused = true)]
async fn standby_takes_over_immediately_when_leader_stops() {
    let consul = MemoryConsul::with_released_key();
    let mut first = Host::start("web1", &consul);
    first.until_held().await;
    let mut second = Host::start("web2", &consul);
    tokio::time::sleep(Duration::from_secs(30)).await;
    assert!(matches!(
        second.desired_states.borrow().target,
        VipTarget::Absent
    ));

    let stopped = tokio::time::Instant::now();
    first.stop();
    first.until_absent().await;
    first.report(false);
    second.until_held().await;
    assert!(
        elapsed(stopped) < Duration::from_millis(100),
        "{:?}",
        elapsed(stopped)
    );
}

#[tokio::test(start_paused = true)]
async fn standby_waits_for_lock_delay_after_leader_session_ends() {
    let consul = MemoryConsul::with_released_key();
    let mut first = Host::start("web1", &consul);
    first.until_held().await;
    let mut second = Host::start("web2", &consul);
    tokio::time::sleep(Duration::from_secs(30)).await;

    let died = tokio::time::Instant::now();
    consul.destroy_holder(D);
    first.until_absent().await;
    first.report(false);
    tokio::select! {
        // The first host may return with a new session, but it has to wait just as long.
        () = first.until_held() => {}
        () = second.until_held() => {}
    }
    assert!(elapsed(died) >= D, "{:?}", elapsed(died));
    assert!(
        elapsed(died) < D + Duration::from_millis(500),
        "{:?}",
        elapsed(died)
    );
}

#[tokio::test(start_paused = true)]
async fn transitions_are_logged_once_and_steady_state_logs_nothing() {
    let log = Lines::default();
    let guard = lines::capture(&log);
    let consul = MemoryConsul::with_released_key();
    let mut first = Host::start("web1", &consul);
    first.until_held().await;
    let second = Host::start("web2", &consul);
    tokio::time::sleep(Duration::from_secs(1)).await;
    let before = log.all().len();
    tokio::time::sleep(Duration::from_secs(120)).await;
    assert_eq!(
        log.all().len(),
        before,
        "a leader and a standby had something to say"
    );
    consul.stop_responding();
    tokio::time::sleep(Duration::from_secs(120)).await;
    consul.resume_responding();
    tokio::time::sleep(Duration::from_secs(120)).await;
    drop(guard);
    drop((first, second));
    insta::assert_snapshot!(log.all().join("\n"));
}

#[tokio::test(start_paused = true)]
async fn status_snapshot_tracks_role_term_and_counters() {
    let consul = MemoryConsul::with_released_key();
    let mut first = Host::start("web1", &consul);
    first.until_held().await;
    let mut second = Host::start("web2", &consul);
    tokio::time::sleep(Duration::from_secs(30)).await;
    let now = PausedClock::new().now();

    let (leader, standby) = (first.told.borrow().clone(), second.told.borrow().clone());
    assert!(leader.leads(now) && !standby.leads(now));
    assert_eq!((leader.role, standby.role), (Role::Leader, Role::Standby));
    assert_eq!(
        (leader.leader(), standby.leader()),
        (Some("web1"), Some("web1"))
    );
    assert_eq!(leader.why(), None);
    assert_eq!(standby.why().as_deref(), Some("web1 is the leader"));
    assert!(leader.held && !standby.held);
    // The term is the lock's Consul index: the released key has index 5, the session 6, and the
    // acquired lock 7.
    assert_eq!((leader.term, standby.term), (Some(7), None));
    let confirms = leader.counters.confirms.cumulative().last();
    assert!(
        confirms > Some(30),
        "{confirms:?} in 30 s, one in 0.67 s at least"
    );
    assert_eq!(
        leader.counters.confirms.sum(),
        Duration::from_millis(confirms.unwrap())
    );
    assert!(standby.counters.confirms.cumulative().last() == Some(0));
    assert!(standby.counters.renewals.cumulative().last() > Some(0));
    // No request has failed.
    assert!(standby.counters.errors.named().all(|(_, count)| count == 0));

    consul.destroy_holder(D);
    first.until_absent().await;
    first.report(false);
    second.until_held().await;
    let term = |told: &Snapshot| told.term.is_some();
    let new = second.told.wait_for(term).await.unwrap().clone();
    assert!(new.term > leader.term);
    tokio::time::sleep(Duration::from_secs(1)).await;
    let old = first.told.borrow().clone();
    let roles = Vec::from_iter(old.transitions.iter().map(|change| change.to));
    assert_eq!(roles[..2], [Role::Standby, Role::Leader]);
    let changes = &old.counters.transitions;
    assert!(changes.contains_key(&(Role::Standby, Cause::Joined)));
    assert!(changes.contains_key(&(Role::Leader, Cause::Acquired)));
    let is_loss = |(_, cause): &(_, _)| [Cause::KeyDeleted, Cause::SessionGone].contains(cause);
    assert!(changes.keys().any(is_loss));
    assert_eq!(old.term, None);
}

#[tokio::test(start_paused = true)]
async fn driver_loop_publishes_status_only_when_it_changes() {
    let consul = MemoryConsul::with_released_key();
    let mut host = Host::start("web1", &consul);
    host.until_held().await;
    tokio::time::sleep(Duration::from_secs(5)).await;
    host.told.borrow_and_update();
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert!(!host.told.has_changed().unwrap(), "confirms are no news");
    let still = |host: &Host| PausedClock::new().now() - host.told.borrow().loop_ran_at;
    assert!(still(&host) <= MAX_LOOP_INTERVAL, "{:?}", still(&host));

    // Even a driver that is idle, waiting for the VIP task's first report, must keep running its
    // loop.
    let idle = Host::start("web2", &consul);
    idle.reports.send_replace(None);
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert!(still(&idle) <= MAX_LOOP_INTERVAL, "{:?}", still(&idle));

    host.driver.abort();
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert!(
        still(&host) >= Duration::from_secs(60),
        "who is gone is seen to be"
    );
}

#[tokio::test(start_paused = true)]
async fn stalled_disk_does_not_prevent_leading() {
    let consul = MemoryConsul::with_released_key();
    let disk = Freezing::default();
    disk.freeze();
    let mut host = Host::remembering("web1", &consul, disk.clone());
    tokio::time::sleep(Duration::from_millis(1900)).await;
    assert_eq!(
        consul.sessions(),
        0,
        "made before its name was written down"
    );
    host.until_held().await;
    let held = *host.desired_states.borrow();
    tokio::time::sleep(10 * D).await;
    assert!(matches!(
        host.desired_states.borrow().target,
        VipTarget::HeldUntil(_)
    ));
    assert_ne!(
        *host.desired_states.borrow(),
        held,
        "the lease was prolonged"
    );
    assert_eq!(host.told.borrow().transitions.len(), 2, "joined, acquired");
}

#[tokio::test(start_paused = true)]
async fn lock_release_is_recorded_on_disk_before_being_sent() {
    for thaws in [true, false] {
        let consul = MemoryConsul::with_released_key();
        let disk = Freezing::default();
        let mut host = Host::remembering("web1", &consul, disk.clone());
        host.until_held().await;
        disk.freeze();
        host.stop();
        host.until_absent().await;
        host.report(false);
        tokio::time::sleep(Duration::from_millis(1900)).await;
        assert_eq!(consul.holder().as_deref(), Some("web1"));
        if thaws {
            disk.thaw();
        }
        assert_eq!(host.driver.await.unwrap(), Outcome::Stopped);
        assert_eq!(consul.sessions(), 0);
        // If the release could not be recorded on disk, the lock is not released. The other hosts
        // then wait for the lock-delay after the session ends.
        assert_eq!(consul.is_released(), thaws);
    }
}
