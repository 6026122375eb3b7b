//! Pure: the kinds of problems that a failover verdict can report, and how each is handled. Code
//! must match on these kinds, never on message text.

/// How one kind of problem is reported: its code, whether its repair advice is delayed, and which
/// symptoms it hides.
#[derive(Clone, Copy)]
pub(super) struct Rules {
    /// The kind's code in JSON. Programs depend on it, so it must not change.
    pub(super) code: &'static str,
    /// Whether the repair advice is always [delayed](super::repair_delay) until the problem has
    /// persisted. True for kinds that are always inferred from missing replies, and so may be
    /// transient. For other kinds, the code that reports a problem may still delay its advice.
    pub(super) waits: bool,
    /// Makes this kind use another kind's timer, which measures how long a problem has lasted.
    ///
    /// Repair advice is shown only after a problem has lasted for a while. One fault may show up
    /// first as `StoreSilent` and then as `StoreQuorum`, for example, and that must not restart the
    /// timer.
    pub(super) shares_timer_with: Option<Kind>,
    /// The kinds that are mere symptoms of this one, and are hidden while it is present.
    pub(super) hides: &'static [Kind],
}

/// Generates the enum `Kind`, `Kind::ALL` and `Kind::rules` from one table, so that they cannot get
/// out of sync.
macro_rules! kinds {
    ($($(#[$doc:meta])* $kind:ident => $rules:expr,)*) => {
        /// Why a group is not ready. Several kinds may share one code in JSON.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(crate) enum Kind {
            $($(#[$doc])* $kind,)*
        }

        impl Kind {
            pub(crate) const ALL: &[Self] = &[$(Self::$kind,)*];

            pub(super) fn rules(self) -> Rules {
                use Kind::{$($kind,)*};
                match self {
                    $($kind => $rules,)*
                }
            }
        }
    };
}

kinds! {
    BrokenFile => code("broken-file"),
    ByHand => code("by-hand"),
    Certificate => code("certificate"),
    CheckFails => code("check-fails"),
    CheckWarns => code("check-warns"),
    ChecksAddress => code("checks-address"),
    ClosedPort => code("closed-port").waits(),
    CutOff => code("cut-off").waits(),
    DiskFull => code("disk-full"),
    EditedFile => code("edited-file"),
    Firewall => code("firewall").waits(),
    Hook => code("hook"),
    KeyOverwritten => code("key-overwritten"),
    LacksCheck => code("lacks-check"),
    NewAddress => code("new-address").hides(&[OtherAddress]),
    NoAddress => code("no-address").shares_timer_with(StoreQuorum),
    NoFollower => code("no-follower"),
    NoLeader => code("no-leader").shares_timer_with(NoStandby).hides(&[Unanswered]),
    NoStandby => code("no-standby"),
    NoVipManager => code("no-vip-manager"),
    NoWitness => code("no-witness").shares_timer_with(NoStandby),
    NotChecked => code("not-checked"),
    OneEndpoint => code("one-endpoint").waits(),
    OtherAddress => code("other-address"),
    OtherFile => code("other-file"),
    OtherLockDelay => code("other-lock-delay"),
    PatroniPaused => code("patroni-paused"),
    PatroniPort => code("patroni-port"),
    Paused => code("paused"),
    Removed => code("removed-address"),
    Route => code("route"),
    SameName => code("same-name"),
    StoreFull => code("store-full"),
    StoreQuorum => code("store-quorum"),
    StoreSilent => code("store-silent").waits().shares_timer_with(StoreQuorum),
    StoreTrouble => code("store-trouble"),
    TwoHolders => code("two-holders"),
    UnreadFile => code("unread-file"),
    UnsupportedVersion => code("unsupported-version"),

    // The following kinds are special cases of those above, and have no JSON codes of their own.
    // For example, `NotUp` is serialized as `no-address`, so a process that parses the JSON gets
    // the general kind `NoAddress`.

    /// The leader has not added the VIP.
    NotUp => NoAddress.rules(),
    /// The VIP does not reply to the standbys' probes.
    Unanswered => NoAddress.rules(),
    /// The VIP does not reply to probes, and the store is unreachable, so no host can take over.
    Stranded => NoAddress.rules().hides(&[ClosedPort, NoAddress, StoreSilent]),
    /// This host's own link is down, so the silence of the other machines says nothing about them.
    DeadLink => code("cut-off").hides(&[ClosedPort, CutOff, Firewall, NoAddress, StoreQuorum, StoreSilent]),
    /// vip-manager has left the VIP on a host that does not lead.
    StrayVip => TwoHolders.rules(),
    /// The leader was lost, and the other hosts must wait for up to 10 minutes before they may take
    /// over.
    LongWait => NoLeader.rules(),
    /// The group has never had a leader, and keepalived still holds the VIP on one of its hosts.
    BesideKeepalived => NoLeader.rules(),
    /// The group has never had a leader, and does not run on all of its machines yet.
    HalfSetUp => NoLeader.rules(),
    /// The store is unreachable because most of its servers are failing. Their machines are
    /// probably also the reason why heartbeats go unanswered, so this hides `ClosedPort`, which
    /// would blame a blocked UDP port.
    MostServersFail => StoreSilent.rules().hides(&[ClosedPort]),
    /// The VIP was added on this host manually, not by a daemon.
    ServedByHand => ByHand.rules().hides(&[NoAddress, NoLeader, CutOff, ClosedPort, StoreQuorum, StoreSilent]),

    // The daemon never reports the following kinds. A CLI command finds them by inspecting the
    // local etcd member and services, on a machine that was set up with `vip-elector join`.

    LockedOut => Certificate.rules().hides(&[Certificate, StoreSilent, StoreTrouble, StoreQuorum]),
    MemberDown => StoreQuorum.rules().hides(&[StoreQuorum]),
    DaemonDown => NoStandby.rules(),
    /// The disk of this machine's etcd member is nearly full. This replaces `DiskFull`, the
    /// daemon's less detailed report of the same problem.
    DiskFills => StoreTrouble.rules().hides(&[DiskFull]),
    FailsLater => StoreTrouble.rules(),
}

impl Kind {
    /// Returns the kind with this JSON code. If several share the code, returns the general one
    /// rather than a special case. `None` for an unknown code, such as one from a later version.
    pub(super) fn of_code(code: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|kind| kind.code() == code)
    }

    pub(crate) fn code(self) -> &'static str {
        self.rules().code
    }
}

const fn code(code: &'static str) -> Rules {
    Rules {
        code,
        waits: false,
        shares_timer_with: None,
        hides: &[],
    }
}

impl Rules {
    const fn waits(mut self) -> Self {
        self.waits = true;
        self
    }

    const fn shares_timer_with(mut self, kind: Kind) -> Self {
        self.shares_timer_with = Some(kind);
        self
    }

    const fn hides(mut self, symptoms: &'static [Kind]) -> Self {
        self.hides = symptoms;
        self
    }
}
