//! Pure: the results of all rounds, by kind of fault.

use std::time::Duration;

use super::kind::Kind;
use super::record::{Done, Record};

/// The results for one kind of fault. The split brain, unavailability and failure of a round are
/// attributed to each of its faults.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Row {
    /// The kind.
    pub kind: Kind,
    /// The outages when it affected the leader, or all hosts.
    pub of_leader: Cost,
    /// The outages when it affected a host that did not lead.
    pub of_standby: Cost,
    /// How many clients that had a connection were not connected to the leader at the end, in all
    /// its rounds.
    pub hanging: usize,
    /// How long no host answered although the leader was healthy, in all its rounds.
    pub unavailable: Duration,
    /// How long more than one running host answered for the VIP, summed over all rounds with this
    /// fault.
    pub overlap: Duration,
    /// How many of its rounds failed.
    pub failed: usize,
    /// Why it could not be injected, if that ever happened.
    pub impossible: Option<String>,
}

/// How long clients got no answer.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Cost {
    /// The number of rounds.
    pub times: usize,
    /// The longest outage among the rounds with only this fault, or among all rounds if it never
    /// occurred alone; `None` if there were no rounds.
    pub longest: Option<Duration>,
    /// The median of the same outages.
    pub median: Option<Duration>,
    /// Whether `longest` and `median` come from rounds with only this fault.
    pub alone: bool,
}

/// Returns a row for every kind, whether it has come up or not.
pub fn tally(records: &[Record]) -> Vec<Row> {
    let row = |kind| row(records, kind);
    Kind::ALL.into_iter().map(row).collect()
}

fn row(records: &[Record], kind: Kind) -> Row {
    let dealt = || {
        records.iter().flat_map(move |record| {
            let faults = record.faults.iter().filter(move |done| done.kind == kind);
            faults.map(move |done| (record, done))
        })
    };
    let done: Vec<(&Record, &Done)> = dealt()
        .filter(|(_, done)| done.impossible.is_none())
        .collect();
    let cost = |of_standby: bool| {
        let ours = done
            .iter()
            .filter(|(_, done)| done.of_standby == of_standby);
        cost(&ours.map(|(record, _)| *record).collect::<Vec<_>>())
    };
    Row {
        kind,
        of_leader: cost(false),
        of_standby: cost(true),
        hanging: done.iter().filter_map(|(record, _)| record.hanging).sum(),
        unavailable: done.iter().map(|(record, _)| record.unavailable()).sum(),
        overlap: done.iter().map(|(record, _)| record.overlap()).sum(),
        failed: dealt().filter(|(record, _)| record.failed).count(),
        impossible: dealt().find_map(|(_, done)| done.impossible.clone()),
    }
}

fn cost(records: &[&Record]) -> Cost {
    let is_alone = |record: &&&Record| record.faults.len() == 1;
    let alone = records.iter().any(|record| is_alone(&record));
    let counted = records.iter().filter(|record| is_alone(record) == alone);
    let mut outages: Vec<Duration> = counted.map(|record| record.outage()).collect();
    outages.sort_unstable();
    Cost {
        times: records.len(),
        longest: outages.last().copied(),
        median: outages.get(outages.len() / 2).copied(),
        alone,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn round(faults: &[(Kind, bool)], outage: u64, overlap: u64) -> Record {
        let done = |(kind, of_standby): &(Kind, bool)| Done {
            kind: *kind,
            of_standby: *of_standby,
            impossible: None,
        };
        let text = serde_json::json!({
            "build": "1", "seed": 1, "groups": 1, "networks": 2, "round": 1,
            "faults": faults.iter().map(done).collect::<Vec<_>>(),
            "outage": outage, "hanging": 2, "overlap": overlap, "unavailable": overlap, "deaths": 0, "failed": overlap > 0,
        });
        serde_json::from_value(text).unwrap()
    }

    fn of(rows: &[Row], kind: Kind) -> Row {
        rows.iter().find(|row| row.kind == kind).unwrap().clone()
    }

    #[test]
    fn outage_statistics_prefer_measurements_taken_with_only_one_fault_injected() {
        let rows = tally(&[
            round(&[(Kind::Kill, false)], 10, 0),
            round(&[(Kind::Kill, false), (Kind::Crash, true)], 30, 2),
            round(&[(Kind::Kill, false)], 20, 0),
            round(&[(Kind::Kill, true)], 90, 0),
        ]);
        assert_eq!(rows.len(), Kind::ALL.len());
        let microseconds = |number| Some(Duration::from_micros(number));
        let kill = of(&rows, Kind::Kill);
        assert_eq!((kill.of_leader.times, kill.failed), (3, 1));
        let both = |time| (microseconds(time), microseconds(time));
        assert_eq!((kill.of_leader.longest, kill.of_leader.median), both(20));
        assert_eq!((kill.of_standby.longest, kill.of_standby.median), both(90));
        assert_eq!(Some(kill.overlap), microseconds(2));
        assert_eq!(kill.hanging, 8);
        let crash = of(&rows, Kind::Crash);
        assert_eq!(Some(crash.unavailable), microseconds(2));
        let crash = crash.of_standby;
        assert_eq!((crash.longest, crash.alone), (microseconds(30), false));
        assert_eq!(of(&rows, Kind::Mute).of_leader, Cost::default());
    }

    #[test]
    fn fault_that_could_not_be_injected_is_reported_but_excluded_from_statistics() {
        let mut record = round(&[(Kind::ClockSteps, false), (Kind::Kill, false)], 10, 0);
        record.faults[0].impossible = Some("no library".to_owned());
        let rows = tally(&[record]);
        let clock = of(&rows, Kind::ClockSteps);
        assert_eq!(clock.of_leader, Cost::default());
        assert_eq!(clock.impossible.as_deref(), Some("no library"));
        assert_eq!(of(&rows, Kind::Kill).of_leader.times, 1);
    }
}
