//! Driver: leaves one cluster of each program idle, and checks that the VIP does not move.

use std::path::Path;
use std::time::{Duration, Instant};

use vip_lab::observer::measure;

use super::contender::Contender;
use crate::bench::stack::PROBE_INTERVAL;
use crate::private::{Host, Layout, Service, Site};
use crate::screen::Screen;
use crate::table::{align, milliseconds};

const HEADINGS: [&str; 10] = [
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
];

pub(super) const NOTES: &str =
    "Moves: how often a host lost the VIP, even if it got it back. No program checks a service.
Processor time is the sum of all machines.";

/// Runs the idle test. Returns the result table, and whether all measurements succeeded and
/// vip-elector's VIP never moved.
pub(super) fn run(
    contenders: &[Contender],
    minutes: u32,
    logs: &Path,
    screen: Screen,
) -> (Vec<String>, bool) {
    let rest = &|number, contender: &Contender| {
        let layout = Layout::plain(Service::Datagrams(PROBE_INTERVAL));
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
) -> anyhow::Result<([String; 10], bool)> {
    let raft = || contender.is_ours().then(|| site.raft_leader()).transpose();
    let memory = || site.etcd_peak().map(|mib| format!("{mib} MiB"));
    let (first_raft, first_memory) = (raft()?, memory());
    screen.note(&format!("{} rests for {minutes} min", contender.name()));
    let used = || {
        let each = site.hosts.iter().map(Host::processor_seconds);
        each.fold([0.0; 2], |sum, one| [sum[0] + one[0], sum[1] + one[1]])
    };
    let (start, used_before) = (Instant::now(), used());
    std::thread::sleep(Duration::from_secs(60) * minutes);
    let used_after = used();
    let rate = |at: usize| {
        format!(
            "{:.2}",
            (used_after[at] - used_before[at]) / f64::from(minutes)
        )
    };
    let (window, tenures) = (start..Instant::now(), site.tenures()?);
    let silences = site.probe.silences(window.clone());
    for silence in &silences {
        let length = milliseconds(silence.length);
        screen.change(
            silence.from,
            &format!("{}: no response for {length}", contender.name()),
        );
    }
    let moves = tenures
        .iter()
        .filter(|tenure| tenure.until > Some(start))
        .count();
    let overlap = measure::overlap(&tenures, &[], window);
    site.settle()?;
    let elections = first_raft
        .zip(raft()?)
        .map(|((_, first), (_, last))| (last - first).to_string());
    let row = [
        contender.name().to_owned(),
        minutes.to_string(),
        moves.to_string(),
        milliseconds(measure::longest(&silences)),
        milliseconds(overlap),
        elections.unwrap_or_default(),
        first_memory.unwrap_or_default(),
        memory().unwrap_or_default(),
        rate(0),
        rate(1),
    ];
    Ok((
        row,
        !contender.is_ours() || (moves == 0 && overlap.is_zero()),
    ))
}
