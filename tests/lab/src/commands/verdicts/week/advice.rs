//! Pure: the remedies that a verdict may suggest on a healthy cluster. Any other remedy is treated
//! as wrong advice.
//!
//! A remedy consists of clauses that are separated by semicolons. `HOST` stands for any machine,
//! and `AWAY` for the one that is down.

/// Clauses that are always acceptable, mostly because they only advise waiting or looking up
/// details.
const HARMLESS: &[&str] = &[
    "this is normal just after a start or a leader change",
    "check again in a few seconds",
    "wait for a standby to take over",
    "if none does, check the standbys' logs",
    "check the leader's log, or move the VIP with `vip-elector switchover`",
    "this may be temporary",
    "check again in a few seconds, and run `vip-elector doctor` if it persists",
    "check the daemon's log if this persists",
    "HOST is this machine, so check the etcd log here",
    "run `vip-elector status` on HOST to see which hosts do not respond",
    "if all its voters are down, the other hosts wait 10 minutes",
    "the port is open again, and existing connections recover within two minutes",
    "check again then",
    "run `vip-elector status` on those machines",
    "run `vip-elector status`",
    "run `vip-elector status` to see why",
    "run `vip-elector status` on HOST to see why",
    "run `sudo vip-elector doctor` there",
    "HOST is up, so run `sudo vip-elector doctor` there",
    "do not stop any vip-elector meanwhile",
];

/// Clauses that are acceptable if a daemon was stopped, alone or with its machine.
const IF_STOPPED: &[&str] = &[
    "AWAY is up, so start vip-elector there, or run `vip-elector status` there if it is already \
     running",
    "if the host has left permanently, run `vip-elector retire AWAY`",
    "if the host is gone permanently, run `vip-elector retire AWAY`",
];

/// Clauses that are acceptable only on the machine whose daemon was stopped.
const IF_STOPPED_HERE: &[&str] = &["start vip-elector on this host, or check its log"];

/// Clauses that are acceptable on the other machines if a machine was off or paused.
const IF_OFF: &[&str] = &[
    "power on AWAY",
    "power on AWAY, or start vip-elector there",
    "start etcd on AWAY (service vip-elector-etcd), or power on the machine if it is off",
    "if etcd is already running, check the network, or run `sudo vip-elector doctor` there",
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
        allowed.extend(
            HARMLESS
                .iter()
                .map(|clause| clause.replace("HOST", machine)),
        );
    }
    if let Some(Away { machine, is_off }) = away {
        let more = match (machine == reader, is_off) {
            (true, _) => IF_STOPPED_HERE,
            (false, true) => IF_OFF,
            (false, false) => &[],
        };
        let clauses = IF_STOPPED.iter().chain(more);
        allowed.extend(clauses.map(|clause| clause.replace("AWAY", machine)));
    }
    remedy
        .split_terminator("; ")
        .all(|clause| allowed.iter().any(|harmless| harmless == clause))
}
