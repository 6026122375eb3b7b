//! Pure: the kinds of reasons, and what follows from each. The verdict decides by these, and never by a sentence.

/// What follows from a kind.
#[derive(Clone, Copy)]
pub(super) struct Rules {
    /// Programs read these words, so they stay.
    pub(super) code: &'static str,
    /// Whether it always rests on a silence, whichever host has found it. Its advice then [waits](super::patience).
    pub(super) waits: bool,
    /// The kind under which it counts as having lasted, because one fault may show under several codes in turn.
    pub(super) lasts_as: Option<Kind>,
    /// Its symptoms, which are left out beside it.
    pub(super) hides: &'static [Kind],
}

/// Makes the enum, its list and its match from one table, so that none can lack a kind.
macro_rules! kinds {
    ($($(#[$doc:meta])* $kind:ident => $rules:expr,)*) => {
        /// Why a group is not ready, more finely than the code says.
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
    NoAddress => code("no-address").lasts_as(StoreQuorum),
    NoFollower => code("no-follower"),
    NoLeader => code("no-leader").lasts_as(NoStandby).hides(&[Unanswered]),
    NoStandby => code("no-standby"),
    NoVipManager => code("no-vip-manager"),
    NoWitness => code("no-witness").lasts_as(NoStandby),
    NotChecked => code("not-checked"),
    OneEndpoint => code("one-endpoint").waits(),
    OtherAddress => code("other-address"),
    OtherLockDelay => code("other-lock-delay"),
    PatroniPaused => code("patroni-paused"),
    PatroniPort => code("patroni-port"),
    Removed => code("removed-address"),
    Route => code("route"),
    SameName => code("same-name"),
    StoreFull => code("store-full"),
    StoreQuorum => code("store-quorum"),
    StoreSilent => code("store-silent").waits().lasts_as(StoreQuorum),
    StoreTrouble => code("store-trouble"),
    TwoHolders => code("two-holders"),
    UnreadFile => code("unread-file"),
    UnsupportedVersion => code("unsupported-version"),

    // The finer kinds. JSON has only the code, so another process reads each as the kind above that it is a case of.

    /// The leader has not added the address.
    NotUp => NoAddress.rules(),
    /// Standbys get no answer from the address.
    Unanswered => NoAddress.rules(),
    /// The address does not answer, and neither does the store.
    Stranded => NoAddress.rules().hides(&[ClosedPort, NoAddress, StoreSilent]),
    /// vip-manager has left the VIP on a host that does not lead.
    StrayVip => TwoHolders.rules(),
    /// The hosts wait for a lost leader.
    LongWait => NoLeader.rules(),
    /// Nobody has led yet, and keepalived still has the address on a host of the group.
    BesideKeepalived => NoLeader.rules(),
    /// Nobody has led yet, and not all machines take part.
    HalfSetUp => NoLeader.rules(),
    /// The store is silent, because most of its servers fail. Machines that are off send no heartbeats either.
    MostServersFail => StoreSilent.rules().hides(&[ClosedPort]),
    /// This host has an address that no daemon has added.
    ServedByHand => ByHand.rules().hides(&[NoAddress, NoLeader, CutOff, ClosedPort, StoreQuorum, StoreSilent]),

    // The troubles that a command finds on its own machine of the private etcd.

    LockedOut => Certificate.rules().hides(&[Certificate, StoreSilent, StoreTrouble, StoreQuorum]),
    MemberDown => StoreQuorum.rules().hides(&[StoreQuorum]),
    DaemonDown => NoStandby.rules(),
    /// It has more detail than the daemon's reason for the same disk.
    DiskFills => StoreTrouble.rules().hides(&[DiskFull]),
    FailsLater => StoreTrouble.rules(),
}

impl Kind {
    /// Returns the first kind with this code; `None` for the code of a later version.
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
        lasts_as: None,
        hides: &[],
    }
}

impl Rules {
    const fn waits(mut self) -> Self {
        self.waits = true;
        self
    }

    const fn lasts_as(mut self, kind: Kind) -> Self {
        self.lasts_as = Some(kind);
        self
    }

    const fn hides(mut self, symptoms: &'static [Kind]) -> Self {
        self.hides = symptoms;
        self
    }
}
