//! Driver: leaves one cluster of each program idle, and checks that the VIP does not move.

use std::path::Path;
use std::time::{Duration, Instant};

use vip_lab::observer::measure;
use vip_lab::usage::{Usage, usage};

use super::contender::Contender;
use crate::support::init_cluster::{Host, Layout, Service, Site};
use crate::support::screen::Screen;
use crate::support::table::{align, milliseconds};

const HEADINGS: [&str; 11] = [
    "program",
    "minutes",
    "moves",
    "longest silence",
    "two holders",
    "etcd's elections",
    "etcd at first",
    "at the end",
    "daemons' s/min",
    "etcd's s/min",
    "daemons' KiB",
];

pub(super) const NOTES: &str =
    "Moves: how often a host lost the VIP, even if it got it back. Only with --groups does vip-elector check a service: one port for each group.
Processor time and the daemons' private memory (RssAnon) are the sums of all machines.";

/// Runs the idle test. Returns the result table, and whether all measurements succeeded and
/// vip-elector's VIP never moved.
pub(super) fn run(
    contenders: &[Contender],
    service: Service,
    minutes: u32,
    logs: &Path,
    screen: Screen,
) -> (Vec<String>, bool) {
    let rest = &|number, contender: &Contender| {
        let layout = Layout::plain(service);
        contender
            .start(number, None, layout, logs)
            .and_then(|site| watch(contender, &site, minutes, screen))
            .inspect_err(|error| screen.bad(&format!("{}: {error:#}", contender.name())))
    };
    let (mut rows, mut good) = (vec![HEADINGS.map(str::to_owned)], true);
    std::thread::scope(|scope| {
        let start = |(number, contender)| scope.spawn(move || rest(number, contender));
        for thread in Vec::from_iter(contenders.iter().enumerate().map(start)) {
            let (row, passed) = thread.join().ok().and_then(Result::ok).unzip();
            rows.extend(row);
            good &= passed == Some(true);
        }
    });
    (align(&rows, 1), good)
}

/// Observes an idle cluster for `minutes`, and checks that it is still healthy afterwards. Returns
/// its table row, and whether it passed.
fn watch(
    contender: &Contender,
    site: &Site,
    minutes: u32,
    screen: Screen,
) -> anyhow::Result<([String; 11], bool)> {
    let raft = || contender.is_ours().then(|| site.raft_leader()).transpose();
    let memory = || site.etcd_peak().map(|mib| format!("{mib} MiB"));
    let (first_raft, first_memory) = (raft()?, memory());
    screen.note(&format!("{} rests for {minutes} min", contender.name()));
    let used = || -> [Usage; 2] {
        let daemons = Vec::from_iter(site.hosts.iter().flat_map(Host::daemon_ids));
        let members = Vec::from_iter(site.hosts.iter().filter_map(Host::etcd_id));
        // keepalived has no etcd.
        [daemons, members].map(|ids| usage(&ids).unwrap_or_default())
    };
    let (start, used_before) = (Instant::now(), used());
    std::thread::sleep(Duration::from_secs(60) * minutes);
    let used_after = used();
    let rate = |at: usize| {
        format!(
            "{:.2}",
            (used_after[at].own_seconds - used_before[at].own_seconds) / f64::from(minutes)
        )
    };
    let window = start..Instant::now();
    let (mut silences, mut moves, mut overlap) = (Vec::new(), 0, Duration::ZERO);
    for (vip, probe) in site.groups() {
        let tenures = site.tenures_of(vip)?;
        silences.extend(probe.silences(window.clone()));
        moves += tenures
            .iter()
            .filter(|tenure| tenure.until > Some(start))
            .count();
        overlap = overlap.max(measure::overlap(&tenures, &[], window.clone()));
    }
    for silence in &silences {
        let length = milliseconds(silence.length);
        screen.change(
            silence.from,
            &format!("{}: no response for {length}", contender.name()),
        );
    }
    site.settle()?;
    let elections = first_raft
        .zip(raft()?)
        .map(|((_, first), (_, last))| (last - first).to_string());
    let row = [
        contender.name(),
        minutes.to_string(),
        moves.to_string(),
        milliseconds(measure::longest(&silences)),
        milliseconds(overlap),
        elections.unwrap_or_default(),
        first_memory.unwrap_or_default(),
        memory().unwrap_or_default(),
        rate(0),
        rate(1),
        used_after[0].private_kib.to_string(),
    ];
    Ok((
        row,
        !contender.is_ours() || (moves == 0 && overlap.is_zero()),
    ))
}
