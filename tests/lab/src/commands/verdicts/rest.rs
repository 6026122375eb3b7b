//! Driver: `cargo lab verdicts --rest`, which leaves two healthy clusters idle, and reports every
//! verdict other than `ready`.

use std::path::Path;
use std::thread::sleep;
use std::time::{Duration, Instant};

use vip_lab::observer::Stalls;
use vip_lab::{parts, runner, sandbox};

use super::query::{self, Source};
use crate::support::init_cluster::{Layout, Networks, Service, Site, Software};
use crate::support::logs;
use crate::support::screen::Screen;
use crate::support::table::milliseconds;

/// The interval between queries of all daemons. Each time, one machine in turn also runs
/// `status --check`.
const PAUSE: Duration = Duration::from_secs(2);

/// Runs the idle test for `minutes`. Returns `true` if every verdict was `ready`, and no VIP moved.
pub(super) fn run(minutes: u32, daemon: &Path) -> anyhow::Result<bool> {
    let software = Software::Ours {
        daemon: daemon.to_owned(),
        etcd: parts::etcd()?,
    };
    let (screen, logs) = (Screen::new(), logs::fresh("verdicts", "rest-")?);
    screen.note(&format!("logs: {}", logs.display()));
    sandbox::enter()?;
    runner::take_priority_of_units();
    let stalls = Stalls::watch()?;
    let plain = Layout::plain(Service::Checked);
    let layouts = [
        (
            "a",
            Layout {
                has_gateway: true,
                ..plain
            },
        ),
        (
            "b",
            Layout {
                networks: Networks::Two,
                drops_icmp: true,
                ..plain
            },
        ),
    ];
    let rest = &|suffix, layout| {
        let title = format!("site {suffix} ({layout})");
        Site::start(suffix, &software, layout, &logs, &logs)
            .and_then(|site| watch(&site, &title, daemon, minutes, screen))
            .inspect_err(|error| screen.bad(&format!("{title}: {error:#}")))
            .unwrap_or(false)
    };
    let passed = std::thread::scope(|scope| {
        let threads = layouts.map(|(suffix, layout)| scope.spawn(move || rest(suffix, layout)));
        let mut reported = 0;
        while !threads.iter().all(|thread| thread.is_finished()) {
            sleep(PAUSE / 4);
            for stall in stalls.lengths().split_off(reported) {
                screen.note(&format!("a processor stalled for {}", milliseconds(stall)));
                reported += 1;
            }
        }
        threads.map(|thread| thread.join().unwrap_or(false)) == [true; 2]
    });
    screen.verdict(
        passed,
        if passed {
            "READY throughout"
        } else {
            "failed: an alarm, a move, or the error above"
        },
    );
    Ok(passed)
}

fn watch(
    site: &Site,
    title: &str,
    daemon: &Path,
    minutes: u32,
    screen: Screen,
) -> anyhow::Result<bool> {
    query::until_ready(site)?;
    screen.note(&format!("{title} is READY, and rests for {minutes} min"));
    let (start, earlier_moves) = (Instant::now(), site.moves()?.len());
    let end = start + Duration::from_secs(60) * minutes;
    let (mut verdicts, mut alarms, mut moves) = (0, 0, 0);
    for host in site
        .hosts
        .iter()
        .cycle()
        .take_while(|_| Instant::now() < end)
    {
        sleep(PAUSE);
        let mut statements = query::everybody(site, &[Source::Daemon]);
        statements.push(Source::Check(daemon).ask(&host.console()));
        verdicts += statements.len();
        for alarm in statements.iter().filter(|statement| !statement.is_ready()) {
            screen.change(alarm.during.end, &alarm.to_string());
            alarms += 1;
        }
        for (at, change) in site.moves()?.split_off(earlier_moves + moves) {
            screen.change(at, &change);
            moves += 1;
        }
    }
    let outage = milliseconds(site.outage(start));
    screen.note(&format!("{title}: {verdicts} verdicts, {alarms} not READY, {moves} VIP changes, longest outage {outage}"));
    Ok(alarms == 0 && moves == 0)
}
