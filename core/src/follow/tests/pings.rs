//! Tests of the ping with which a follower checks, at the end of its wait, that no other machine
//! has the VIP.

use super::{Bench, OWN, patroni_answer};
use crate::follow::Machine;
use crate::follow::{Abilities, Event, Seen, Source};

impl Bench {
    /// Returns a follower that has completed its wait, and now only needs an unanswered ping of the
    /// VIP.
    fn about_to_ping() -> Self {
        let mut bench = Self::new(Source::Patroni);
        bench.machine = Machine::new(
            *bench.machine.params(),
            Abilities {
                probes_network: true,
                ..Abilities::default()
            },
            0,
        );
        bench.run(4500, Some(OWN), patroni_answer(200, true));
        assert!(!bench.holds());
        bench
    }

    fn ping(&mut self, is_taken: bool) {
        self.run(250, Some(OWN), patroni_answer(200, true));
        let sent = self.now;
        self.step(Event::Network { sent, is_taken });
    }

    /// Returns how many unanswered pings it takes until this host holds the VIP.
    fn silent_pings(&mut self) -> Option<u32> {
        (1..100).find(|_| {
            self.ping(false);
            self.holds()
        })
    }
}

#[test]
fn new_leader_needs_only_one_ping_to_conclude_that_vip_is_unused() {
    assert_eq!(Bench::about_to_ping().silent_pings(), Some(1));
}

#[test]
fn vip_that_answered_a_ping_is_taken_only_after_eight_unanswered_pings_in_a_row() {
    let mut bench = Bench::about_to_ping();
    for is_taken in [true, false, false, true] {
        bench.ping(is_taken);
        assert!(!bench.holds());
    }
    assert_eq!(bench.silent_pings(), Some(8));
}

/// A replica's wait restarts whenever the replica lags, while the host that answered the ping still
/// has the VIP.
#[test]
fn restarting_takeover_delay_does_not_forget_earlier_ping_replies_from_vip() {
    let mut bench = Bench::about_to_ping();
    bench.ping(true);
    bench.run(250, Some(Seen::Other(None)), patroni_answer(503, false));
    bench.run(4500, Some(OWN), patroni_answer(200, true));
    assert_eq!(bench.silent_pings(), Some(8));
}

#[test]
fn host_that_gave_up_vip_retakes_it_only_after_eight_unanswered_pings() {
    let mut bench = Bench::about_to_ping();
    bench.ping(false);
    bench.step(Event::GiveUp);
    bench.run(4500, Some(OWN), patroni_answer(200, true));
    assert_eq!(bench.silent_pings(), Some(8));
}
