//! Pure: the table of all kinds of faults.

use vip_lab::chaos::{Cost, Row};

use crate::support::table::{align, milliseconds};

const HEADINGS: [&str; 10] = [
    "fault",
    "times",
    "longest outage",
    "median outage",
    "of a standby",
    "its longest",
    "hanging",
    "unavailable",
    "overlap",
    "failed",
];
/// The columns from this one on hold numbers.
const FIRST_NUMBER: usize = 1;

/// The notes below the table.
pub(super) const NOTES: [&str; 5] = [
    "outages are measured for single faults; *: only injected together with another fault, which may be the cause",
    "hanging: clients with a long-lived connection that were not connected to the leader at the end; this fails no round",
    "unavailable: no host answered although the leader was healthy, meaning that no fault affected its host, network, agent or",
    "lock, no switchover was requested, and it could reach the store",
    "hanging, unavailable, overlap and failed count for each fault of a round",
];

/// Returns the table's lines, headings first, and below them which faults could not be injected,
/// and why.
pub(super) fn render(rows: &[Row]) -> Vec<String> {
    let cells: Vec<[String; 10]> = std::iter::once(HEADINGS.map(str::to_owned))
        .chain(rows.iter().map(cells))
        .collect();
    let reasons = rows.iter().filter_map(|row| {
        let reason = row.impossible.as_ref()?;
        Some(format!("{}: skipped: {reason}", row.kind))
    });
    align(&cells, FIRST_NUMBER)
        .into_iter()
        .chain(reasons)
        .collect()
}

fn cells(row: &Row) -> [String; 10] {
    let time = |cost: &Cost, time: Option<_>| match (time, cost.alone) {
        (None, _) => "-".to_owned(),
        (Some(time), true) => milliseconds(time),
        (Some(time), false) => format!("* {}", milliseconds(time)),
    };
    let (leader, standby) = (&row.of_leader, &row.of_standby);
    [
        row.kind.to_string(),
        leader.times.to_string(),
        time(leader, leader.longest),
        time(leader, leader.median),
        standby.times.to_string(),
        time(standby, standby.longest),
        row.hanging.to_string(),
        milliseconds(row.unavailable),
        milliseconds(row.overlap),
        row.failed.to_string(),
    ]
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use vip_lab::chaos::Kind;

    use super::*;

    #[test]
    fn fault_report_marks_combined_faults_with_asterisk_and_lists_skipped_faults() {
        let cost = |times, outage: u64, alone| Cost {
            times,
            longest: Some(Duration::from_millis(outage)),
            median: Some(Duration::from_millis(outage / 2)),
            alone,
        };
        let row = |kind, of_leader, of_standby| Row {
            kind,
            of_leader,
            of_standby,
            hanging: 2,
            unavailable: Duration::from_micros(1),
            overlap: Duration::ZERO,
            failed: 1,
            impossible: (kind == Kind::ClockSteps).then(|| "there is no library".to_owned()),
        };
        let table = render(&[
            row(Kind::Crash, cost(12, 8_120, true), cost(3, 0, true)),
            row(Kind::Mute, cost(1, 9, false), Cost::default()),
            row(Kind::ClockSteps, Cost::default(), Cost::default()),
        ]);
        assert_eq!(
            table,
            [
                "fault            times  longest outage  median outage  of a standby  its longest  hanging  unavailable  overlap  failed",
                "host crash          12         8120 ms        4060 ms             3         0 ms        2         1 ms     0 ms       1",
                "nobody hears it      1          * 9 ms         * 4 ms             0            -        2         1 ms     0 ms       1",
                "clock steps          0               -              -             0            -        2         1 ms     0 ms       1",
                "clock steps: skipped: there is no library",
            ]
        );
    }
}
