//! Pure: the table with the results of the demonstration.

use vip_lab::drill::Outcome;
use vip_lab::observer::measure::Following;

use crate::support::table::{align, milliseconds};

const HEADINGS: [&str; 7] = [
    "fault",
    "before",
    "after",
    "takeover",
    "clients again",
    "outage",
    "overlap",
];
/// The columns from this one on hold numbers.
const FIRST_NUMBER: usize = 3;

/// Returns the table's lines, headings first; times are in milliseconds.
pub(super) fn render(outcomes: &[Outcome]) -> Vec<String> {
    let rows: Vec<[String; 7]> = std::iter::once(HEADINGS.map(str::to_owned))
        .chain(outcomes.iter().map(row))
        .collect();
    align(&rows, FIRST_NUMBER)
}

/// Formats how long after the takeover all TCP clients had reconnected, or how many never did.
fn again(following: &Following) -> String {
    match following.took {
        Some(took) => milliseconds(took),
        None => format!("{} of {} hang", following.hanging, following.clients),
    }
}

fn row(outcome: &Outcome) -> [String; 7] {
    let (after, takeover) = match &outcome.after {
        Some((host, takeover)) => (host.clone(), milliseconds(*takeover)),
        None => ("nobody".to_owned(), "-".to_owned()),
    };
    [
        outcome.fault.to_string(),
        outcome.before.clone(),
        after,
        takeover,
        outcome.following.as_ref().map_or("-".to_owned(), again),
        milliseconds(outcome.outage),
        milliseconds(outcome.overlap),
    ]
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use vip_lab::cluster::Fault;

    use super::*;

    #[test]
    fn columns_align_and_short_times_round_up() {
        let following = |hanging, took| Following {
            clients: 3,
            hanging,
            took,
            misled: 0,
        };
        let outcome = |fault, after, following, overlap| Outcome {
            fault,
            before: "web1".to_owned(),
            after,
            following,
            outage: Duration::from_millis(3120),
            overlap,
            settled: Ok("web2".to_owned()),
        };
        let after = || Some(("web2".to_owned(), Duration::from_millis(45)));
        let (hang, follow) = (
            following(2, None),
            following(0, Some(Duration::from_micros(1))),
        );
        let table = render(&[
            outcome(Fault::Stop, after(), Some(follow), Duration::ZERO),
            outcome(Fault::Kill, after(), Some(hang), Duration::ZERO),
            outcome(Fault::Partition, None, None, Duration::from_micros(1)),
        ]);
        assert_eq!(
            table,
            [
                "fault          before  after   takeover  clients again   outage  overlap",
                "graceful stop  web1    web2       45 ms           1 ms  3120 ms     0 ms",
                "SIGKILL        web1    web2       45 ms    2 of 3 hang  3120 ms     0 ms",
                "partition      web1    nobody         -              -  3120 ms     1 ms",
            ]
        );
    }
}
