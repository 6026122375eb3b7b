//! Conformance tests: the model of Consul that the simulation uses must behave like the real
//! Consul.
//!
//! Each expected behaviour is written once ([`behaviours`]) and run against both. Random operations
//! ([`random`]) find differences that no written test anticipates. Tests that need more than one
//! server are in [`servers`], and those that need concurrent requests are in [`overtaking`].

mod behaviours;
mod broken;
mod interface;
mod model;
mod overtaking;
mod random;
mod real;
mod servers;

use behaviours::Behaviour;
use broken::{Broken, Flaw};
use libtest_mimic::Trial;
use model::Model;
use real::Real;

use crate::trial;

pub(crate) fn trials() -> Vec<Trial> {
    let behaviours = Behaviour::ALL.iter().copied().map(|behaviour| {
        trial(&format!("conformance::{behaviour:?}"), move || {
            both_show(behaviour)
        })
    });
    let others = [
        trial(
            "conformance::suite_detects_flawed_model",
            suite_detects_flawed_model,
        ),
        trial("conformance::random_operations", random::operations),
    ];
    behaviours
        .chain(others)
        .chain(overtaking::trials())
        .chain(servers::trials())
        .collect()
}

async fn both_show(behaviour: Behaviour) {
    if let Err(why) = behaviour.put_to(&mut Model::new()).await {
        panic!("the model: {why}");
    }
    if let Err(why) = behaviour.put_to(&mut Real::start()).await {
        panic!("the real consul: {why}");
    }
}

/// Tests the conformance suite itself: it must detect each deliberately flawed model.
async fn suite_detects_flawed_model() {
    for (flaw, behaviour) in Flaw::ALL {
        let verdict = behaviour.put_to(&mut Broken::new(flaw)).await;
        assert!(verdict.is_err(), "{behaviour:?} does not notice {flaw:?}");
        if !Flaw::SLOW.contains(&flaw) {
            let mut noticed = false;
            for seed in random::SEEDS {
                let (sound, broken) = (&mut Model::new(), &mut Broken::new(flaw));
                noticed |= random::compare(sound, broken, seed).await.is_err();
            }
            assert!(noticed, "random operations do not notice {flaw:?}");
        }
    }
}
