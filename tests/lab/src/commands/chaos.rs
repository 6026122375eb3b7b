//! Driver: `cargo lab chaos`: runs rounds of faults until the time is up, and prints a line for
//! each, and a table.

pub(crate) mod patroni;
mod results;
mod table;

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context, bail};
use sha2::{Digest, Sha256};
use vip_lab::chaos::{self, Deck, Kind, Outcome, Record, Series, Verdicts, tally};
use vip_lab::clock::Clock;
use vip_lab::cluster::{
    CHECK_ID, Cluster, LOCAL_URL, Program, SETTLE_LIMIT, Setup, SharedFile, Store,
};
use vip_lab::drill::CLIENTS;
use vip_lab::process::Disk;
use vip_lab::random::Random;

use self::results::Results;
use crate::support::logs;
use crate::support::screen::Screen;
use crate::support::table::milliseconds;

/// How long after its death a daemon is started again, as by a slow supervisor.
const RESTART: Duration = Duration::from_millis(200);

/// The time between two requests of a client if there are many groups.
const PROBE_INTERVAL: Duration = Duration::from_millis(20);

/// The arguments of `cargo lab chaos`.
#[derive(clap::Args, Debug)]
pub(super) struct Arguments {
    /// Seed for the order, the affected hosts and the times [default: that of the result file, else
    /// the clock]
    #[arg(long)]
    seed: Option<u64>,
    /// Begin with this round of the seed [default: the one after the last in the result file, else
    /// the first]
    #[arg(long, value_name = "NUMBER")]
    round: Option<usize>,
    /// Inject only faults of these kinds, by name; a wrong name lists them all
    #[arg(long, value_name = "KIND,KIND", value_delimiter = ',', value_parser = kind)]
    only: Vec<Kind>,
    /// How many minutes to inject new faults
    #[arg(long, default_value_t = 10)]
    minutes: u64,
    /// Number of groups on each host, IPv4 and IPv6; a fault of a single group affects one of the
    /// ten groups that have clients
    #[arg(long, value_name = "N", default_value_t = 1, default_value_if("entries", "true", "4"), value_parser = clap::value_parser!(u16).range(1..=4000))]
    groups: u16,
    /// List the groups in one file, each with its own health check, and add faults of single checks
    /// and reloads that add and remove an entry [default then: --groups 4]
    #[arg(long)]
    entries: bool,
    /// The store to run on; the table lists the faults that do not apply to this store
    #[arg(long, value_enum, default_value_t)]
    pub(super) store: Store,
    /// Use the same network for the store and clients, instead of one for each
    #[arg(long)]
    one_network: bool,
    /// Do not read the verdict before each single fault; use this if --daemon reports no verdict
    #[arg(long, requires = "daemon")]
    no_verdict: bool,
    /// Append each round to this file, continue where it ends, and print the table of all its
    /// rounds with this build of the daemon on this store. With --minutes=0, only print the table
    #[arg(long, value_name = "FILE")]
    results: Option<PathBuf>,
    /// Run `vip-elector follow` alongside a real Patroni and PostgreSQL instead, with faults of the
    /// followers, Patroni, the hosts and the store; stop at the first round that fails
    #[arg(long, conflicts_with_all = ["round", "only", "groups", "entries", "one_network", "results"])]
    pub(super) patroni: bool,
    /// Run this executable instead of building the daemon
    #[arg(long, value_name = "PATH")]
    daemon: Option<PathBuf>,
}

impl Arguments {
    pub(super) fn daemon(&self) -> Option<PathBuf> {
        self.daemon.clone()
    }

    /// Opens the result file. This must happen before the sandbox, where the file may be out of
    /// reach.
    pub(super) fn open_results(&self) -> anyhow::Result<Results> {
        let results = self.results.as_deref().map(Results::open).transpose()?;
        Ok(results.unwrap_or_default())
    }

    /// Returns the parameters of the series, and the number of the first round.
    fn begin(&self, daemon: &Path, results: &Results) -> anyhow::Result<(Series, usize)> {
        if self.entries && self.groups < 2 {
            bail!("--entries needs at least two groups; raise --groups");
        }
        let mut series = Series {
            build: build(daemon)?,
            seed: self.seed.unwrap_or_else(clock),
            groups: self.groups,
            entries: self.entries,
            networks: if self.one_network { 1 } else { 2 },
            store: self.store,
            only: self.only.clone(),
        };
        for kind in &self.only {
            if let Some(reason) = series.skip_reason(*kind) {
                bail!("{kind:?} cannot be injected on {}: {reason}", self.store);
            }
        }
        let so_far = results.so_far(&series, self.seed.is_some());
        let (seed, done) = so_far.unwrap_or((series.seed, 0));
        series.seed = seed;
        Ok((series, self.round.unwrap_or(done + 1).max(1)))
    }
}

/// Returns a seed from the clock.
fn clock() -> u64 {
    let clock = SystemTime::now().duration_since(UNIX_EPOCH);
    clock.map_or(0, |since| since.as_secs())
}

fn kind(name: &str) -> Result<Kind, String> {
    let named = |kind: &Kind| format!("{kind:?}") == name;
    Kind::ALL.into_iter().find(named).ok_or_else(|| {
        let names = Kind::ALL.map(|kind| format!("{kind:?}"));
        format!("one of {}", names.join(", "))
    })
}

/// Returns an identifier of a build of the daemon: the beginning of its hash.
fn build(daemon: &Path) -> anyhow::Result<String> {
    let program = std::fs::read(daemon).context("cannot read the daemon's executable")?;
    let hash = Sha256::digest(program);
    Ok(hash[..6].iter().map(|byte| format!("{byte:02x}")).collect())
}

/// Runs rounds of random faults until the time is up, and prints the results of all runs with this
/// build.
///
/// Returns `true` if there was no split brain, no outage while the leader was healthy, a timely
/// recovery from each fault, and no daemon crash.
pub(super) fn run(
    daemon: &Path,
    arguments: &Arguments,
    mut results: Results,
) -> anyhow::Result<bool> {
    let screen = Screen::new();
    let (series, first) = arguments.begin(daemon, &results)?;
    let time = Duration::from_secs(60 * arguments.minutes);
    let verdicts = if arguments.no_verdict {
        Verdicts::Unread
    } else {
        Verdicts::Checked
    };
    let well =
        time.is_zero() || run_series(daemon, screen, &series, first, time, verdicts, &mut results)?;
    let (records, elsewhere): (Vec<Record>, Vec<Record>) = results
        .of(&series.build)
        .into_iter()
        .partition(|record| record.series.store == series.store);
    let mut rows = tally(&records);
    for row in &mut rows {
        let was_dealt = row.of_leader.times + row.of_standby.times > 0;
        if let Some(reason) = series.skip_reason(row.kind).filter(|_| !was_dealt) {
            row.impossible = Some(reason.to_owned());
        }
    }
    screen.table(&table::render(&rows));
    screen.plain("");
    for line in table::NOTES {
        screen.plain(line);
    }
    let failed = records.iter().filter(|record| record.failed).count();
    let good = well && failed == 0;
    let sum = |time: fn(&Record) -> Duration| milliseconds(records.iter().map(time).sum());
    screen.verdict(
        good,
        &format!(
            "build {} on {}: {} rounds, {failed} failed; overlap {}, unavailable {}; unexpected daemon exits: {}",
            series.build,
series.store,
            records.len(),
            sum(Record::overlap),
            sum(Record::unavailable),
            records.iter().map(|record| record.deaths).sum::<usize>()
        ),
    );
    if !elsewhere.is_empty() {
        let rounds = elsewhere.len();
        screen.plain(&format!(
            "not in the table: {rounds} rounds on another store"
        ));
    }
    for (build, rounds, failed) in results.others(&series.build) {
        screen.plain(&format!(
            "not in the table: build {build}, {rounds} rounds, {failed} failed"
        ));
    }
    Ok(good)
}

/// Runs rounds in a new cluster until `time` is up, and returns whether all of them passed.
fn run_series(
    daemon: &Path,
    screen: Screen,
    series: &Series,
    first: usize,
    time: Duration,
    verdicts: Verdicts,
    results: &mut Results,
) -> anyhow::Result<bool> {
    let Series {
        seed,
        groups,
        networks,
        store,
        only,
        ..
    } = series;
    screen.note(&format!(
        "seed {seed}, from round {first}: three hosts with {} and the daemon on each, which carries \
         {groups} {}",
        store.server(),
        if *groups == 1 { "group" } else { "groups" }
    ));
    let mut cluster = setup(daemon, series, screen)?
        .start()
        .context("the cluster did not start")?;
    for host in cluster.hosts() {
        cluster.ask_for_all(host.name());
    }
    let (start, before) = (Instant::now(), results.all().len());
    let ended = rounds(
        &mut cluster,
        screen,
        series,
        first,
        start + time,
        verdicts,
        results,
    );
    let breaches = cluster.breaches(start..Instant::now())?;
    for (address, time) in &breaches {
        screen.bad(&format!(
            "two hosts answered for {address} at the same time, for {}",
            milliseconds(*time)
        ));
    }
    if let Err(error) = &ended {
        screen.bad(&format!("{error:#}"));
    }
    let failed = results.all()[before..].iter().find(|round| round.failed);
    let well = ended.is_ok() && breaches.is_empty() && failed.is_none();
    if !well {
        let round = failed.map_or(first, |record| record.round);
        let kept = logs::keep(&cluster, &format!("chaos-{seed}-{round}"))
            .context("the logs could not be kept")?;
        screen.plain(&format!("logs and observations: {}", kept.display()));
        let only = only.iter().map(|kind| format!(" --only={kind:?}"));
        screen.plain(&format!(
            "to rerun: cargo lab chaos --store={} --seed={seed} --round={round} --groups={groups}{}{}{}",
            store.name(),
            if series.entries { " --entries" } else { "" },
            if *networks == 1 { " --one-network" } else { "" },
            only.collect::<String>()
        ));
    }
    Ok(well)
}

fn setup(daemon: &Path, series: &Series, screen: Screen) -> anyhow::Result<Setup> {
    // With many groups, the debug log would be too large to be useful.
    let level = if series.groups == 1 { "debug" } else { "info" };
    let mut program = Program::manager(daemon)
        .proxied()
        .args([format!("--log-level={level}")]);
    if !series.entries {
        program = program.args([
            format!("--health-url={LOCAL_URL}"),
            "--health-interval=100ms".to_owned(),
        ]);
    }
    let place = Path::new("/run/vip-lab-clock");
    std::fs::create_dir_all(place).context("cannot make a directory in the sandbox")?;
    match Clock::build(place) {
        Ok(clock) => {
            for (name, value) in clock.environment("{directory}/clock") {
                program = program.env(name, value);
            }
        }
        Err(error) => screen.bad(&format!("skipping clock steps: {error}")),
    }
    match Disk::open(&place.join("disk"), std::io::sink()) {
        Ok(_) => program = program.logging_to_disk(),
        Err(error) => screen.bad(&format!("skipping disk stalls: {error}")),
    }
    let mut setup = Setup::new()
        .store(series.store)
        .daemon(program)
        .supervised(RESTART);
    if series.networks == 2 {
        setup = setup.store_apart();
    }
    Ok(if series.groups == 1 {
        setup
    } else if series.entries {
        let mut file = SharedFile::new(series.groups);
        if series.store == Store::Consul {
            file = file.set_all("check-id", CHECK_ID);
        }
        setup
            .entries(series.groups, file)
            .probe_every(PROBE_INTERVAL)
    } else {
        setup.groups(series.groups).probe_every(PROBE_INTERVAL)
    })
}

/// Runs rounds until `end`. Stops with an error after a round that leaves the cluster unhealthy.
fn rounds(
    cluster: &mut Cluster,
    screen: Screen,
    series: &Series,
    first: usize,
    end: Instant,
    verdicts: Verdicts,
    results: &mut Results,
) -> anyhow::Result<()> {
    let mut leader = cluster.settle(SETTLE_LIMIT)?;
    screen.good(&format!("{leader} leads"));
    let (mut deck, mut groups) = (
        Deck::new(series.seed)
            .only(&series.only)
            .on(series.store)
            .with_entries(series.entries),
        Random::new(!series.seed),
    );
    for round in 1.. {
        let (faults, group) = (deck.deal(), groups.below(u64::from(u16::MAX)) as usize);
        if round < first {
            continue;
        }
        if Instant::now() >= end {
            break;
        }
        if cluster.groups().len() > 1 {
            cluster.select_group(group);
            leader = cluster.settle(SETTLE_LIMIT)?;
            screen.note(&format!(
                "faults of a single group affect {}",
                cluster.group()
            ));
        }
        let outcome = chaos::run(cluster, &faults, &leader, verdicts, |faults, leader| {
            screen.fault(&format!("{round}: {}", describe(faults, leader)));
        });
        let outcome = match outcome {
            Ok(outcome) => outcome,
            Err(error) => {
                let reason = vip_lab::chain(&error);
                results.add(Record::abandoned(series.clone(), round, &faults, &reason))?;
                return Err(error.into());
            }
        };
        report(screen, &outcome);
        results.add(Record::new(series.clone(), round, &outcome))?;
        leader = outcome.settled?;
    }
    Ok(())
}

fn describe(faults: &[(Kind, String)], leader: &str) -> String {
    let one = |(kind, host): &(Kind, String)| match (kind.is_of_one_host(), host == leader) {
        (false, _) => kind.to_string(),
        (true, true) => format!("{kind}: {host} (the leader)"),
        (true, false) => format!("{kind}: {host}"),
    };
    faults.iter().map(one).collect::<Vec<_>>().join(" + ")
}

fn report(screen: Screen, outcome: &Outcome) {
    for (kind, reason) in &outcome.impossible {
        screen.bad(&format!("{kind}: {reason}"));
    }
    for said in &outcome.refused {
        screen.plain(&format!("a command printed: {said}"));
    }
    if let Some(wrong) = &outcome.wrong_verdict {
        screen.bad(wrong);
    } else if let Some(promised) = outcome.promised {
        screen.note(&format!(
            "the verdict was ready within {}",
            milliseconds(promised)
        ));
    }
    if outcome.moved {
        screen.bad("a VIP left its host without a reason");
    }
    if outcome.stayed {
        screen.bad("a VIP stayed on a host whose service was dead");
    }
    for damage in &outcome.damage {
        screen.bad(damage);
    }
    if outcome.outage > outcome.limit {
        let limit = milliseconds(outcome.limit);
        screen.bad(&format!("the outage may be {limit} at most"));
    }
    if !outcome.store_silent.is_zero() {
        screen.note(&format!(
            "no host answered for {}, because the store was unreachable for longer than a leader tolerates",
            milliseconds(outcome.store_silent)
        ));
    }
    let figures = format!(
        "outage {}, {} of {CLIENTS} clients hang, unavailable {}, overlap {}, recovered after {:.1} s",
        milliseconds(outcome.outage),
        outcome.hanging,
        milliseconds(outcome.unavailable),
        milliseconds(outcome.overlap),
        outcome.took.as_secs_f64()
    );
    match &outcome.settled {
        Ok(leader) if outcome.is_good() => screen.good(&format!("{leader} leads; {figures}")),
        Ok(leader) => screen.bad(&format!("{leader} leads; {figures}")),
        Err(trouble) => screen.bad(&format!("{trouble}; {figures}")),
    }
}
