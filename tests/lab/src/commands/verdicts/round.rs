//! Driver: runs one round: injects a defect into a healthy cluster, reads the verdicts, powers off
//! a machine, and measures the outage.

use std::ops::Range;
use std::path::Path;
use std::thread::sleep;
use std::time::{Duration, Instant};

use vip_lab::observer::measure::{self, NOTICED, Span};
use vip_lab::time::since_start;

use super::defect::DefectInjector;
use super::judge::{EVIDENT, Record, Statement};
use super::plan::{Defect, Plan};
use super::query::{self, Source};
use super::tally::Outcome;
use crate::support::init_cluster::{Role, Site};

/// How long the daemons have to notice a defect.
const NOTICE: Duration = Duration::from_secs(25);

/// How long a non-`ready` verdict, or the service after a power failure, must last before it is
/// considered stable.
const STEADY: Duration = Duration::from_secs(4);

/// The minimum and maximum observation time after the power failure. An outage may begin late, when
/// a lease expires.
const WATCH: Range<Duration> = Duration::from_secs(12)..Duration::from_secs(60);

/// The interval between queries of the daemons.
const PAUSE: Duration = Duration::from_secs(1);

struct Round<'a> {
    site: Site,
    daemon: &'a Path,
    start: Instant,
    record: Record,
}

/// Runs `plan` on a cluster with the plan's layout. A wrong verdict is not an error, but part of
/// the outcome.
pub(super) fn play(plan: Plan, mut site: Site, daemon: &Path) -> anyhow::Result<Outcome> {
    let mut sabotage = DefectInjector::assign_roles(plan.defect, &site)?;
    site.move_raft_leader(sabotage.machine(plan.raft_leader))?;
    sleep(PAUSE);
    query::until_ready(&site)?;
    let start = Instant::now();
    sabotage.apply(&mut site, daemon)?;
    let record = Record {
        is_sound: plan.defect == Defect::None,
        ..Record::default()
    };
    let mut round = Round {
        site,
        daemon,
        start,
        record,
    };
    round.collect_forecasts();

    let loss = Instant::now();
    round.site.hosts[sabotage.machine(plan.victim)].crash()?;
    let is_served = round.watch(loss);
    round.record.outages = round.outages(start..Instant::now());

    let Round {
        site, mut record, ..
    } = round;
    let name = |role| site.hosts[sabotage.machine(role)].name();
    let death = |role, from| Span {
        host: name(role).into(),
        from,
        until: None,
    };
    let mut dead = vec![death(plan.victim, loss)];
    if let Defect::Off(role) = plan.defect {
        dead.push(death(role, start));
    }
    let tenures = site.tenures()?;
    let first = tenures.first().map_or(start, |tenure| tenure.from);
    record.overlap = measure::overlap(&tenures, &dead, first..Instant::now());

    let leader = format!("the leader is {}", name(Role::Leader));
    let deeds = vec![
        (start, format!("{plan}; {leader}")),
        (loss, format!("{} dies", name(plan.victim))),
    ];
    std::fs::write(
        site.logs.join("round.log"),
        timeline([deeds, site.moves()?].concat(), &record),
    )?;
    let mut outcome = Outcome::new(&record, start..loss, is_served);
    outcome.notes.push(leader);
    match sabotage.effect(&site) {
        Ok(effect) => outcome.notes.extend(effect),
        Err(error) => outcome.mistakes.push(format!("{error:#}")),
    }
    Ok(outcome)
}

impl Round<'_> {
    /// Waits until no machine reports `ready`, or `NOTICE` has passed, and records the verdicts at
    /// that time.
    fn collect_forecasts(&mut self) {
        let (mut last_ready, mut asked_in_outage) = (self.start, false);
        while self.start.elapsed() < NOTICE {
            let outage = self.present_outage(self.start);
            let is_evident = outage >= EVIDENT;
            // During an outage, continue until it ends or is long enough that the verdict must
            // report it.
            let may_end = last_ready.elapsed() >= STEADY && (outage < NOTICED || is_evident);
            let statements = match may_end || (is_evident && !asked_in_outage) {
                true => self.query_all_sources(),
                false => query::everybody(&self.site, &[Source::Daemon]),
            };
            asked_in_outage = is_evident;
            if statements.iter().any(Statement::is_ready) {
                last_ready = Instant::now();
            } else if may_end {
                self.record.forecasts = statements;
                return;
            }
            self.record.early.extend(statements);
            sleep(PAUSE);
        }
        self.record.forecasts = self.query_all_sources();
    }

    /// Observes the cluster until the client is steadily served, or an outage has exceeded both
    /// `EVIDENT` and the predicted time. Returns whether the client is served.
    fn watch(&mut self, loss: Instant) -> bool {
        let promises = self.record.forecasts.iter().filter_map(Statement::promised);
        let promised = promises.min().unwrap_or_default();
        while loss.elapsed() < WATCH.end + promised {
            sleep(PAUSE / 4);
            let (now, outage) = (Instant::now(), self.present_outage(loss));
            if outage >= EVIDENT {
                self.record.late.extend(self.query_all_sources());
                if outage > promised {
                    break;
                }
                sleep(STEADY);
            } else if now >= loss + WATCH.start && self.site.outage(now - STEADY) < NOTICED {
                break;
            }
        }
        self.present_outage(loss) < NOTICED
    }

    fn query_all_sources(&self) -> Vec<Statement> {
        query::everybody(
            &self.site,
            &[
                Source::Daemon,
                Source::Json(self.daemon),
                Source::Check(self.daemon),
            ],
        )
    }

    /// Returns the duration of the ongoing outage, counted from `start` at the earliest, or zero if
    /// there is none.
    fn present_outage(&self, start: Instant) -> Duration {
        let now = Instant::now();
        let lasting = self
            .outages(start..now)
            .pop()
            .filter(|outage| outage.end == now);
        lasting.map_or(Duration::ZERO, |outage| now - outage.start)
    }

    fn outages(&self, window: Range<Instant>) -> Vec<Range<Instant>> {
        let silences = self.site.probe.silences(window).into_iter();
        silences
            .map(|silence| silence.from..silence.from + silence.length)
            .collect()
    }
}

/// Formats the round's events, verdicts and outages in chronological order, with the same
/// timestamps as the programs' logs.
fn timeline(mut events: Vec<(Instant, String)>, record: &Record) -> String {
    events.extend(
        record
            .statements()
            .map(|statement| (statement.during.end, statement.to_string())),
    );
    for Range { start, end } in &record.outages {
        events.push((*start, format!("no service for {:.3?}", *end - *start)));
    }
    events.sort();
    let line = |(at, event)| format!("{:9.3} {event}\n", since_start(at).as_secs_f64());
    events.into_iter().map(line).collect()
}
