//! Tests of when and how another host takes over from the leader.

pub(crate) mod fast_takeover;
pub(crate) mod forced;
pub(crate) mod handover;
pub(crate) mod leader_faults;
pub(crate) mod lock_delay;
pub(crate) mod lost_lock;
pub(crate) mod membership;
pub(crate) mod old_holder_probe;
pub(crate) mod on_etcd;
