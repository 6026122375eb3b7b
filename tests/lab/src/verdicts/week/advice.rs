//! Pure: the remedies that a sound site may give. Any other counts as a repair of something sound.
//!
//! A remedy consists of clauses between semicolons. `HOST` stands for any machine, `AWAY` for the one that is missed.

/// To wait, or to read more.
const HARMLESS: &[&str] = &[
    "that is normal for some seconds after a move or a start, so ask again",
    "a standby takes over by itself",
    "if none does, its log says why",
    "if that lasts, its log says why",
    "this may pass by itself, so ask again in some seconds",
    "if it stays, vip-elector doctor says what to do",
    "if that lasts, see its log",
    "HOST is this machine: see etcd's log here",
    "vip-elector status on HOST says whom it does not hear",
    "if all its voters are lost, hosts wait for 10 minutes",
    "new connections pass, and the old ones recover within two minutes, so ask again",
    "see vip-elector status on those machines",
    "see its log",
    "see vip-elector status",
    "vip-elector status says why",
    "vip-elector status on HOST says why",
    "vip-elector switchover moves the address",
    "run there: sudo vip-elector doctor",
    "HOST is on, so run there: sudo vip-elector doctor",
    "do not stop any vip-elector meanwhile",
];

/// Right if a daemon was stopped, alone or with its machine.
const IF_STOPPED: &[&str] = &[
    "AWAY is on, so start vip-elector there",
    "if it runs, see vip-elector status there",
    "if it is not to return: vip-elector retire AWAY",
    "if it is gone for good: vip-elector retire AWAY",
];

/// Right on the machine of that daemon.
const IF_STOPPED_HERE: &[&str] = &["start vip-elector on this host, or see its log"];

/// Right on the others if a machine was off or paused.
const IF_OFF: &[&str] = &[
    "switch on AWAY",
    "switch on AWAY, or start vip-elector there",
    "if it is on, check the network to it, or run there: sudo vip-elector doctor",
];

/// A machine whose daemon does not run, or did not a moment ago.
#[derive(Clone, Copy)]
pub(super) struct Away<'a> {
    pub(super) machine: &'a str,
    /// Whether the whole machine was off or paused.
    pub(super) is_off: bool,
}

/// Returns whether every clause of a remedy may be read on the machine `reader`.
pub(super) fn is_harmless(
    remedy: &str,
    reader: &str,
    machines: &[String],
    away: Option<Away<'_>>,
) -> bool {
    let mut allowed = Vec::new();
    for machine in machines {
        allowed.extend(HARMLESS.iter().map(|it| it.replace("HOST", machine)));
    }
    if let Some(Away { machine, is_off }) = away {
        let more = match (machine == reader, is_off) {
            (true, _) => IF_STOPPED_HERE,
            (false, true) => IF_OFF,
            (false, false) => &[],
        };
        let clauses = IF_STOPPED.iter().chain(more);
        allowed.extend(clauses.map(|it| it.replace("AWAY", machine)));
    }
    remedy
        .split_terminator("; ")
        .all(|clause| allowed.iter().any(|it| it == clause))
}
