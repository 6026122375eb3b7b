//! Consul's behaviour when a session is invalidated: the keys it holds are deleted, and a
//! lock-delay begins.

use std::time::Duration;

use vip_core::election::call::FailureKind;
use vip_sim::store::{Command, Health};

use super::{Deeds, LONG, Verdict, bound_to, holds, same};
use crate::conformance::interface::Consul;

const DELAYED: Result<(), FailureKind> = Err(FailureKind::LockDelayed);

/// The name of a catalog node that has no agent, so that no agent undoes a test's changes to it.
const AWAY: &str = "away";

/// The extra time allowed for a wait on a busy machine.
const NOISE: Duration = Duration::from_secs(5);

fn set(check: &str, health: Health) -> Command {
    Command::SetCheck {
        node: AWAY.to_owned(),
        check: check.to_owned(),
        health,
    }
}

pub(super) async fn every_session_end_deletes_key_and_starts_lock_delay<C: Consul>(
    consul: &mut C,
) -> Verdict {
    let deaths = [
        ("a critical check", Some(set("c", Health::Critical))),
        (
            "a check that goes",
            Some(Command::DeregisterCheck {
                node: AWAY.to_owned(),
                check: "c".to_owned(),
            }),
        ),
        (
            "a node that goes",
            Some(Command::DeregisterNode(AWAY.to_owned())),
        ),
        ("to be destroyed", None),
    ];
    let other = consul.session(LONG).await;
    for (number, (name, death)) in deaths.into_iter().enumerate() {
        let key = format!("k{number}");
        consul.write(&set("c", Health::Passing)).await.unwrap();
        let id = consul.create(&bound_to(AWAY, &["c"], LONG)).await;
        let id = id.map_err(|kind| format!("{name}: no session, {kind:?}"))?;
        same(name, consul.lock(&key, &id).await, Ok(()))?;

        let death = death.unwrap_or_else(|| Command::DestroySession(id.clone()));
        consul.write(&death).await.unwrap();
        same(name, consul.alive(&id).await, false)?;
        same(name, consul.entry(&key).await, None)?;
        same(name, consul.lock(&key, &other).await, DELAYED)?;
        // The session stays dead when its check passes again, and a new session on the same node is
        // also subject to the lock-delay.
        consul.write(&set("c", Health::Passing)).await.unwrap();
        same(name, consul.alive(&id).await, false)?;
        let again = consul.create(&bound_to(AWAY, &["c"], LONG)).await.unwrap();
        same(name, consul.lock(&key, &again).await, DELAYED)?;
        consul.put(&key, "written").await;
        same(name, consul.lock(&key, &other).await, DELAYED)?;
        consul.delete(&key).await;
        same(name, consul.lock(&key, &other).await, DELAYED)?;
    }
    Ok(())
}

pub(super) async fn unrelated_check_does_not_end_session<C: Consul>(consul: &mut C) -> Verdict {
    consul.write(&set("c", Health::Passing)).await.unwrap();
    consul.write(&set("d", Health::Passing)).await.unwrap();
    let id = consul.create(&bound_to(AWAY, &["c"], LONG)).await.unwrap();
    same("the lock", consul.lock("k", &id).await, Ok(()))?;
    consul.write(&set("d", Health::Critical)).await.unwrap();
    consul.write(&set("c", Health::Passing)).await.unwrap();
    same("alive", consul.alive(&id).await, true)?;
    same("the holder", consul.holder("k").await, Some(id))
}

pub(super) async fn lock_delay_applies_only_to_keys_held_by_ended_session<C: Consul>(
    consul: &mut C,
) -> Verdict {
    let (dies, other) = (consul.session(LONG).await, consul.session(LONG).await);
    same("a", consul.lock("a", &dies).await, Ok(()))?;
    same("b", consul.lock("b", &dies).await, Ok(()))?;
    same("b", consul.unlock("b", &dies).await, Ok(()))?;
    same("c", consul.lock("c", &other).await, Ok(()))?;
    consul.destroy(&dies).await;
    same("held", consul.lock("a", &other).await, DELAYED)?;
    same("released before", consul.lock("b", &other).await, Ok(()))?;
    same("never touched", consul.lock("d", &other).await, Ok(()))?;
    same("another's", consul.holder("c").await, Some(other))
}

pub(super) async fn zero_lock_delay_frees_key_immediately<C: Consul>(consul: &mut C) -> Verdict {
    let dies = consul.session(Duration::ZERO).await;
    let other = consul.session(LONG).await;
    same("the lock", consul.lock("k", &dies).await, Ok(()))?;
    consul.destroy(&dies).await;
    same("the key", consul.entry("k").await, None)?;
    same("another's lock", consul.lock("k", &other).await, Ok(()))
}

pub(super) async fn lock_delay_is_taken_from_ended_session<C: Consul>(consul: &mut C) -> Verdict {
    let dies = consul.session(LONG).await;
    let other = consul.session(Duration::ZERO).await;
    same("the lock", consul.lock("k", &dies).await, Ok(()))?;
    consul.destroy(&dies).await;
    same("another's lock", consul.lock("k", &other).await, DELAYED)
}

/// Measures from before the session is destroyed until after the lock is acquired, so that a slow
/// machine can only make the lock-delay look longer.
pub(super) async fn lock_delay_lasts_for_configured_time<C: Consul>(consul: &mut C) -> Verdict {
    let lock_delay = Duration::from_millis(1_500);
    let dies = consul.session(lock_delay).await;
    let other = consul.session(LONG).await;
    same("the lock", consul.lock("k", &dies).await, Ok(()))?;
    let asked = consul.now();
    consul.destroy(&dies).await;
    consul.put("k", "seen by nobody as a lock").await;
    loop {
        let lock = consul.lock("k", &other).await;
        let after = consul.now() - asked;
        match lock {
            Ok(()) => {
                return holds(
                    after >= lock_delay,
                    format_args!("given {after:?} after the death"),
                );
            }
            Err(FailureKind::LockDelayed) => holds(
                after < lock_delay + NOISE,
                format_args!("still refused {after:?} after the death"),
            )?,
            Err(kind) => return Err(format!("refused because of {kind:?}")),
        }
        consul.pass(Duration::from_millis(20)).await;
    }
}
