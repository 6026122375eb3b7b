//! Pure: the remedies that a verdict may suggest on a healthy cluster. Any other remedy is treated
//! as wrong advice.
//!
//! A remedy consists of clauses that are separated by semicolons. `HOST` stands for any machine,
//! and `AWAY` for the one that is down.

/// Clauses that are always acceptable, mostly because they only advise waiting or looking up
/// details.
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

/// Clauses that are acceptable if a daemon was stopped, alone or with its machine.
const IF_STOPPED: &[&str] = &[
    "AWAY is on, so start vip-elector there",
    "if it runs, see vip-elector status there",
    "if it is not to return: vip-elector retire AWAY",
    "if it is gone for good: vip-elector retire AWAY",
];

/// Clauses that are acceptable only on the machine whose daemon was stopped.
const IF_STOPPED_HERE: &[&str] = &["start vip-elector on this host, or see its log"];

/// Clauses that are acceptable on the other machines if a machine was off or paused.
const IF_OFF: &[&str] = &[
    "switch on AWAY",
    "switch on AWAY, or start vip-elector there",
    "if it is on, check the network to it, or run there: sudo vip-elector doctor",
];

/// A machine whose daemon is down, or was down a moment ago.
#[derive(Clone, Copy)]
pub(super) struct Away<'a> {
    pub(super) machine: &'a str,
    /// Whether the whole machine was off or paused.
    pub(super) is_off: bool,
}

/// Returns whether every clause of `remedy` is acceptable advice on the machine `reader`.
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
