//! Property tests of the VIP reconciler under random sequences of events.

use proptest::prelude::*;

use super::world::{UP, World};
use super::*;

#[derive(Clone, Debug)]
enum Happening {
    Confirm,
    LetGo,
    Pass(u16),
    Freeze(u16),
    Removed,
    Link(bool),
    Foreign(Option<u8>),
    Refuse(bool),
    State(VipState),
    Duplicate,
    Answer(bool),
    LastsForEver,
    Misplaced,
}

fn happenings() -> impl Strategy<Value = Vec<Happening>> {
    let happening = prop_oneof![
        8 => Just(Happening::Confirm),
        2 => Just(Happening::LetGo),
        8 => (0u16..3000).prop_map(Happening::Pass),
        1 => (0u16..20_000).prop_map(Happening::Freeze),
        1 => Just(Happening::Removed),
        1 => any::<bool>().prop_map(Happening::Link),
        1 => prop_oneof![Just(None), Just(Some(24)), Just(Some(32))].prop_map(Happening::Foreign),
        1 => any::<bool>().prop_map(Happening::Refuse),
        1 => Just(Happening::State(VipState::Usable)),
        1 => Just(Happening::State(VipState::Tentative)),
        1 => Just(Happening::State(VipState::Duplicate)),
        1 => Just(Happening::Duplicate),
        1 => any::<bool>().prop_map(Happening::Answer),
        1 => Just(Happening::LastsForEver),
        1 => Just(Happening::Misplaced),
    ];
    prop::collection::vec(happening, 1..100)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 2000, ..ProptestConfig::default() })]

    /// Checks both safeguards independently: the kernel removes the VIP before another host can get
    /// the lock, and a running daemon never has the VIP up without a valid lease.
    #[test]
    fn vip_never_outlives_its_lease(
        happenings in happenings(),
        asking_takes in prop_oneof![Just(None), (0u64..2500).prop_map(Some)],
        detects: bool,
        lock_delay in prop_oneof![Just(2500u64), Just(3000), Just(5000), Just(10_000), Just(20_000)],
    ) {
        let lease_params = LeaseParams::managed(ms(lock_delay), ms(10_000));
        let mut world = World::new();
        world.probes = asking_takes.is_some();
        world.probe_duration = ms(asking_takes.unwrap_or_default());
        world.detects = detects;
        let mut span_ends = world.now;
        for happening in happenings {
            match happening {
                Happening::Confirm => {
                    span_ends = world.now + lease_params.span();
                    world.hold(lease_params);
                }
                Happening::LetGo => world.let_go(),
                Happening::Pass(millis) => world.advance(ms(u64::from(millis))),
                Happening::Freeze(millis) => world.now = world.now + ms(u64::from(millis)),
                Happening::Removed => world.ours_until = None,
                Happening::Link(up) => world.link = UP.filter(|_| up),
                Happening::Foreign(prefix) => world.foreign = prefix,
                Happening::Refuse(refuses) => world.refuses = refuses,
                Happening::State(state) if detects => world.state = state,
                Happening::State(_) => {}
                Happening::Duplicate => {
                    world.ours_until = None;
                    world.duplicates += 1;
                }
                Happening::Answer(answered) => world.answered = answered,
                Happening::LastsForEver => {
                    world.last_for_ever();
                    // The kernel notifies the task of a changed lifetime at once.
                    world.settle();
                }
                Happening::Misplaced if world.state == VipState::Usable => {
                    world.state = VipState::Misplaced;
                }
                Happening::Misplaced => {}
            }
            if let Some(until) = world.ours_until {
                prop_assert!(until <= span_ends, "the kernel has it until {until:?}, past {span_ends:?}");
            }
            // The kernel notifies the task at once when an address changes. After a freeze or a
            // change of the link, the task may run only later.
            if !matches!(happening, Happening::Freeze(_) | Happening::Link(_)) {
                world.settle();
                let live = match world.desired.target {
                    VipTarget::HeldUntil(lease) => lease.is_live(world.now),
                    VipTarget::Kept | VipTarget::Absent => false,
                };
                prop_assert!(live || world.ours_until.is_none(), "up without a live lease");
            }
        }
    }
}
