//! Pure: measures how TCP clients reconnected after the VIP moved to another host.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use super::Span;
use crate::observer::{Answer, Contact};

/// The outcome for the clients that were connected to the VIP when it moved.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct Following {
    /// The number of clients that were connected to the old host.
    pub clients: usize,
    /// The number of clients that never reconnected to the new host.
    pub hanging: usize,
    /// The time from the new host's first probe reply until the last client had reconnected; `None`
    /// if some never did.
    pub took: Option<Duration>,
    /// The number of connections that the old host accepted after it had lost the VIP.
    pub misled: usize,
}

/// Returns the clients that are connected to `host` at the end of `contacts`, as far as they know.
pub fn connected(contacts: &[Contact], host: &str) -> Vec<usize> {
    let last: HashMap<usize, &Contact> = contacts.iter().map(|one| (one.client, one)).collect();
    let with_host = last
        .into_values()
        .filter(|last| last.by.as_deref() == Some(host));
    with_host.map(|last| last.client).collect()
}

/// Measures how the clients that were connected to `old` at the time `fault` reconnected to the new
/// host.
///
/// `answer` is the new host's first probe reply, and `tenures` are the periods during which each
/// host had the VIP.
pub fn following(
    contacts: &[Contact],
    tenures: &[Span],
    fault: Instant,
    old: &str,
    answer: &Answer,
) -> Following {
    let (before, after) = contacts.split_at(contacts.partition_point(|one| one.at < fault));
    // Iterate in reverse, so that the map keeps each client's earliest connection to the new host.
    let new: HashMap<usize, Instant> = greeted(after, &answer.by)
        .rev()
        .map(|one| (one.client, one.at))
        .collect();
    let clients = connected(before, old);
    let followed: Vec<Instant> = clients
        .iter()
        .filter_map(|one| new.get(one).copied())
        .collect();
    let hanging = clients.len() - followed.len();
    let last = followed.into_iter().max().filter(|_| hanging == 0);
    let has_it = |at| {
        tenures
            .iter()
            .any(|one| *one.host == *old && one.contains(at))
    };
    Following {
        clients: clients.len(),
        hanging,
        took: last.map(|last| last.saturating_duration_since(answer.at)),
        misled: greeted(after, old).filter(|one| !has_it(one.at)).count(),
    }
}

fn greeted<'a>(
    contacts: &'a [Contact],
    host: &'a str,
) -> impl DoubleEndedIterator<Item = &'a Contact> {
    contacts
        .iter()
        .filter(move |one| one.by.as_deref() == Some(host))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::observer::measure::tests::{Clock, milliseconds};

    /// Builds contacts from a time, a client, and the host that greeted it; `None` means that the
    /// client lost its connection.
    fn contacts(clock: &Clock, contacts: &[(u64, usize, Option<&str>)]) -> Vec<Contact> {
        let contact = |(at, client, by): &(u64, usize, Option<&str>)| Contact {
            at: clock.at(*at),
            client: *client,
            by: by.map(Into::into),
        };
        contacts.iter().map(contact).collect()
    }

    fn follow(clock: &Clock, contacts: &[Contact]) -> Following {
        let tenures = [clock.span("a", 0, Some(20)), clock.span("b", 25, None)];
        let answer = Answer {
            at: clock.at(30),
            by: "b".into(),
            to: 0,
        };
        following(contacts, &tenures, clock.at(10), "a", &answer)
    }

    #[test]
    fn reconnect_time_is_that_of_slowest_client() {
        let clock = Clock(Instant::now());
        let mut contacts = contacts(
            &clock,
            &[
                (1, 0, Some("a")),
                (2, 1, Some("a")),
                (31, 0, None),
                (33, 0, Some("b")),
                (34, 1, None),
                (41, 1, Some("b")),
                (90, 0, None),
                (95, 0, Some("b")),
            ],
        );
        let all = Following {
            clients: 2,
            hanging: 0,
            took: Some(milliseconds(11)),
            misled: 0,
        };
        assert_eq!(follow(&clock, &contacts), all);
        contacts.retain(|one| one.client == 0 || one.at < clock.at(10));
        let one_hangs = Following {
            hanging: 1,
            took: None,
            ..all
        };
        assert_eq!(follow(&clock, &contacts), one_hangs);
        assert_eq!(connected(&contacts, "a"), [1]);
    }

    #[test]
    fn reconnect_measurement_ignores_client_that_disconnected_before_the_fault() {
        let clock = Clock(Instant::now());
        let lost = [(1, 0, Some("a")), (5, 0, None), (40, 0, Some("b"))];
        let lost = follow(&clock, &contacts(&clock, &lost));
        assert_eq!((lost.clients, lost.hanging, lost.took), (0, 0, None));
    }

    #[test]
    fn client_reaching_old_leader_counts_as_error_only_after_vip_has_left_that_host() {
        let clock = Clock(Instant::now());
        let back = |at| [(1, 0, Some("a")), (12, 0, None), (at, 0, Some("a"))];
        let misled = |at| follow(&clock, &contacts(&clock, &back(at))).misled;
        assert_eq!((misled(15), misled(21)), (0, 1));
    }
}
