//! Pure: chooses the next fault, determined by a seed.

use super::kind::{Kind, Victim};
use crate::cluster::Store;
use crate::random::Random;

/// The probability that two faults come at the same time, in percent.
const PAIRS: u8 = 25;

/// How many times as often a fault that needs entries is dealt. These faults then make up a third
/// of the deck.
const ENTRY_WEIGHT: usize = 8;

/// A shuffled deck with one card per kind of fault and target (leader or non-leader). It is
/// reshuffled only when empty, so all faults occur equally often, give or take one.
#[derive(Clone, Debug)]
pub struct Deck {
    random: Random,
    kinds: Vec<Kind>,
    cards: Vec<Card>,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
struct Card {
    kind: Kind,
    /// Whether the fault targets a host other than the leader.
    aside: bool,
}

/// A fault to inject.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Fault {
    /// What happens.
    pub kind: Kind,
    /// The host that it affects.
    pub target: Target,
    /// When it begins, in milliseconds after the beginning of the round.
    pub after: u64,
    /// The duration of the fault's [script](Kind::script), in percent of the nominal duration. It
    /// is randomized to vary the fault's timing relative to the daemons' timers.
    pub pace: u64,
}

/// A host by its role, because the leader is not known in advance.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Target {
    /// The leader.
    Leader,
    /// One of the other hosts, by its index among them.
    Other(usize),
}

impl Deck {
    /// Returns a deck with all kinds of faults.
    pub fn new(seed: u64) -> Self {
        Self {
            random: Random::new(seed),
            kinds: Kind::ALL.to_vec(),
            cards: Vec::new(),
        }
    }

    /// Removes all kinds except these. If `kinds` is empty, nothing is removed.
    pub fn only(mut self, kinds: &[Kind]) -> Self {
        if !kinds.is_empty() {
            self.kinds = kinds.to_vec();
        }
        self
    }

    /// Removes the kinds of faults that cannot be injected on `store`.
    pub fn on(mut self, store: Store) -> Self {
        self.kinds
            .retain(|kind| kind.skip_reason_on(store).is_none());
        self
    }

    /// Deals the faults that need entries more often than the others if the cluster `has_entries`,
    /// and otherwise removes them.
    pub fn with_entries(mut self, has_entries: bool) -> Self {
        let copies = |kind: &Kind| match (kind.needs_entries(), has_entries) {
            (false, _) => vec![*kind],
            (true, true) => vec![*kind; ENTRY_WEIGHT],
            (true, false) => Vec::new(),
        };
        self.kinds = self.kinds.iter().flat_map(copies).collect();
        self
    }

    /// Deals one fault, or two that begin at about the same time.
    pub fn deal(&mut self) -> Vec<Fault> {
        let first = self.card();
        let mut faults = vec![self.fault(first, 0)];
        if self.random.chance(PAIRS)
            && let Some(at) = self
                .cards
                .iter()
                .rposition(|card| goes_with(card.kind, first.kind))
        {
            let second = self.cards.remove(at);
            let after = self.random.below(3_000);
            faults.push(self.fault(second, after));
        }
        faults
    }

    fn card(&mut self) -> Card {
        if self.cards.is_empty() {
            self.cards = self.kinds.iter().copied().flat_map(cards).collect();
            self.random.shuffle(&mut self.cards);
        }
        // There is always a card here, so the default is never used.
        self.cards.pop().unwrap_or(Card {
            kind: Kind::KillSupervised,
            aside: false,
        })
    }

    fn fault(&mut self, card: Card, after: u64) -> Fault {
        let other = self.random.below(2) as usize;
        Fault {
            kind: card.kind,
            target: if card.aside {
                Target::Other(other)
            } else {
                Target::Leader
            },
            after,
            pace: 80 + self.random.below(41),
        }
    }
}

/// Returns the cards of a kind: one for each role of a host that it can affect.
fn cards(kind: Kind) -> Vec<Card> {
    let places: &[bool] = match kind.victim() {
        Victim::Anybody => &[false, true],
        Victim::Leader | Victim::Everybody => &[false],
        Victim::Other => &[true],
    };
    let card = |aside: &bool| Card {
        kind,
        aside: *aside,
    };
    places.iter().map(card).collect()
}

fn goes_with(one: Kind, other: Kind) -> bool {
    let parts = other.meddles_with();
    one.meddles_with().iter().all(|part| !parts.contains(part))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn random_fault_generator_picks_every_fault_equally_often() {
        let all: Vec<Card> = Kind::ALL.into_iter().flat_map(cards).collect();
        for seed in 0..50 {
            let mut deck = Deck::new(seed);
            let mut dealt: Vec<Card> = Vec::new();
            while dealt.len() < 3 * all.len() {
                dealt.extend(deck.deal().iter().map(|fault| Card {
                    kind: fault.kind,
                    aside: fault.target != Target::Leader,
                }));
            }
            for card in &all {
                let times = dealt.iter().filter(|one| *one == card).count();
                assert!(
                    (3..=4).contains(&times),
                    "seed {seed}: {card:?} {times} times"
                );
            }
        }
    }

    #[test]
    fn only_selected_fault_kinds_are_drawn() {
        let mut deck = Deck::new(1).only(&[Kind::ClockSteps, Kind::Drain]);
        let kinds: Vec<Kind> = (0..20)
            .flat_map(|_| deck.deal())
            .map(|fault| fault.kind)
            .collect();
        assert!(kinds.contains(&Kind::ClockSteps) && kinds.contains(&Kind::Drain));
        assert!(!kinds.contains(&Kind::Kill), "{kinds:?}");
    }

    #[test]
    fn random_fault_generator_produces_all_supported_fault_kinds_and_no_others() {
        for store in [Store::Consul, Store::Etcd] {
            let mut deck = Deck::new(1).on(store);
            let dealt: Vec<Fault> = (0..200).flat_map(|_| deck.deal()).collect();
            for kind in Kind::ALL {
                let has_come = dealt.iter().any(|fault| fault.kind == kind);
                assert_eq!(has_come, kind.skip_reason_on(store).is_none(), "{kind}");
            }
        }
    }

    #[test]
    fn random_fault_generator_often_combines_two_faults_but_never_conflicting_ones() {
        let mut deck = Deck::new(1);
        let rounds: Vec<Vec<Fault>> = (0..400).map(|_| deck.deal()).collect();
        let pairs = rounds.iter().filter(|round| round.len() == 2);
        assert!(pairs.clone().count() > 50, "{}", pairs.count());
        for pair in pairs {
            assert!(goes_with(pair[0].kind, pair[1].kind), "{pair:?}");
        }
    }

    #[test]
    fn faults_of_entries_are_dealt_often_with_entries_and_never_without() {
        let rounds = |has_entries| {
            let mut deck = Deck::new(1).with_entries(has_entries);
            let rounds = (0..300).map(|_| deck.deal());
            Vec::from_iter(
                rounds.filter(|round| round.iter().any(|fault| fault.kind.needs_entries())),
            )
        };
        assert!(rounds(false).is_empty());
        let rounds = rounds(true);
        assert!(rounds.len() > 100, "{}", rounds.len());
        assert!(
            rounds
                .iter()
                .flatten()
                .any(|fault| !fault.kind.needs_entries())
        );
    }

    #[test]
    fn same_seed_gives_same_sequence() {
        let rounds = |seed| {
            let mut deck = Deck::new(seed);
            (0..100).map(|_| deck.deal()).collect::<Vec<_>>()
        };
        assert_eq!(rounds(5), rounds(5));
        assert_ne!(rounds(5), rounds(6));
    }

    #[test]
    fn faults_target_only_applicable_hosts() {
        let mut deck = Deck::new(2);
        for fault in (0..400).flat_map(|_| deck.deal()) {
            match (fault.kind.victim(), fault.target) {
                (Victim::Leader | Victim::Everybody, Target::Other(_))
                | (Victim::Other, Target::Leader) => panic!("{fault:?}"),
                (Victim::Leader | Victim::Everybody | Victim::Anybody, Target::Leader)
                | (Victim::Other | Victim::Anybody, Target::Other(_)) => {}
            }
        }
    }

    #[test]
    fn steps_of_every_fault_script_are_in_time_order_starting_at_time_zero() {
        for kind in Kind::ALL {
            let script = kind.script();
            assert_eq!(script[0].0, 0, "{kind}");
            assert!(script.is_sorted_by_key(|(at, _)| *at), "{kind}");
        }
    }
}
