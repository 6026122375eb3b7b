//! How sessions are created, renewed and ended.

use std::time::Duration;

use vip_core::election::call::FailureKind;
use vip_core::election::session::SessionId;
use vip_sim::store::{Command, Health, Session};

use super::{Deeds, LONG, TTL, Verdict, bound_to, holds, same};
use crate::conformance::interface::{Consul, NODE};

/// The extra time allowed for a wait on a busy machine.
const NOISE: Duration = Duration::from_secs(5);

const STEP: Duration = Duration::from_millis(250);

/// Consul guarantees that a session lives for at least its TTL. That it expires within twice the
/// TTL is not guaranteed, but holds for all Consul versions and for the model.
pub(super) async fn session_expires_between_one_and_two_ttls<C: Consul>(consul: &mut C) -> Verdict {
    let left_alone = consul.session(LONG).await;
    let renewed = consul.session(LONG).await;
    same("the lock", consul.lock("k", &left_alone).await, Ok(()))?;
    let start = consul.now();
    consul.pass(TTL / 2).await;
    same("renewing", consul.renew(&renewed).await, Ok(()))?;
    let renewed_at = consul.now();

    let mut died = None;
    while consul.now() < start + 2 * TTL + NOISE {
        let asked = consul.now();
        if died.is_none() && !consul.alive(&left_alone).await {
            let age = consul.now() - start;
            holds(age >= TTL, format_args!("dead after {age:?}"))?;
            same("the key of a dead session", consul.entry("k").await, None)?;
            let delayed = Err(FailureKind::LockDelayed);
            same("its lock", consul.lock("k", &renewed).await, delayed)?;
            died = Some(age);
        }
        if !consul.alive(&renewed).await {
            let since = consul.now() - renewed_at;
            holds(
                since >= TTL,
                format_args!("renewed, and dead after {since:?}"),
            )?;
        }
        if died.is_some() && asked > renewed_at + TTL {
            return Ok(());
        }
        consul.pass(STEP).await;
    }
    Err(format!("alive {:?} after its TTL began", 2 * TTL + NOISE))
}

pub(super) async fn session_ttl_out_of_range_is_refused<C: Consul>(consul: &mut C) -> Verdict {
    for (ttl, expected) in [
        (9_999, Err(FailureKind::Refused)),
        (10_000, Ok(())),
        (86_400_000, Ok(())),
        (86_400_001, Err(FailureKind::Refused)),
    ] {
        let session = Session {
            ttl: Duration::from_millis(ttl),
            ..bound_to(NODE, &["serfHealth"], LONG)
        };
        let made = consul.create(&session).await.map(drop);
        same(&format!("a TTL of {ttl} ms"), made, expected)?;
    }
    Ok(())
}

pub(super) async fn session_creation_requires_node_and_passing_checks<C: Consul>(
    consul: &mut C,
) -> Verdict {
    let node = "away";
    let made = async |consul: &mut C, checks: &[&str]| {
        let made = consul.create(&bound_to(node, checks, LONG)).await;
        made.map(drop)
    };
    let missing = Err(FailureKind::CheckMissing);
    let critical = Err(FailureKind::CheckCritical);
    let set = |health| Command::SetCheck {
        node: node.to_owned(),
        check: "c".to_owned(),
        health,
    };
    same("without a node", made(consul, &[]).await, missing)?;
    consul
        .write(&Command::RegisterNode(node.to_owned()))
        .await
        .unwrap();
    same("with a node", made(consul, &[]).await, Ok(()))?;
    same("without the check", made(consul, &["c"]).await, missing)?;
    consul.write(&set(Health::Critical)).await.unwrap();
    same("with it critical", made(consul, &["c"]).await, critical)?;
    same("first of two", made(consul, &["c", "d"]).await, critical)?;
    same("second of two", made(consul, &["d", "c"]).await, missing)?;
    same("unbound", made(consul, &[]).await, Ok(()))?;
    consul.write(&set(Health::Passing)).await.unwrap();
    same("with it passing", made(consul, &["c"]).await, Ok(()))?;
    // Registering a node again does not remove its checks.
    consul
        .write(&Command::RegisterNode(node.to_owned()))
        .await
        .unwrap();
    same("registered again", made(consul, &["c"]).await, Ok(()))?;
    let gone = Command::DeregisterNode(node.to_owned());
    consul.write(&gone).await.unwrap();
    same("without a node again", made(consul, &[]).await, missing)
}

pub(super) async fn ended_session_cannot_be_renewed<C: Consul>(consul: &mut C) -> Verdict {
    let id = consul.session(LONG).await;
    same("while it lives", consul.renew(&id).await, Ok(()))?;
    consul.destroy(&id).await;
    same("alive", consul.alive(&id).await, false)?;
    let gone = Err(FailureKind::SessionGone);
    same("when it is dead", consul.renew(&id).await, gone)?;
    same("its lock", consul.lock("k", &id).await, gone)
}

pub(super) async fn destroying_unknown_session_succeeds<C: Consul>(consul: &mut C) -> Verdict {
    let id = consul.session(LONG).await;
    consul.destroy(&id).await;
    consul.destroy(&id).await;
    let never = SessionId::new("00000000-0000-4000-8000-000000000000");
    consul.destroy(&never).await;
    let other = consul.session(LONG).await;
    same("locking after it", consul.lock("k", &other).await, Ok(()))
}
