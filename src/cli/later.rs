//! Pure: the flags that are newer than version 0.4. A new field of `Flags` would break the programs that build it.

use clap::{Args, ValueEnum};

// Each flag names its `help_heading`, or it would be listed with those of a follower.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct LaterFlags {
    /// Lifetime of the address behind the fence, in whole seconds up to 15s. It is renewed at half of that, and
    /// outlasts a dead daemon for as long [default: as short as possible]
    #[arg(long, value_name = "DURATION", help_heading = "Address")]
    pub(crate) address_lifetime: Option<String>,

    /// As a standby, take over from a leader of lower priority after this time [default: never]
    #[arg(long, value_name = "DURATION", help_heading = "Election")]
    pub(crate) reclaim_after: Option<String>,

    /// For vip-elector-renew: doctor exits with 65 if the unit must not get a new process, and shows why
    #[arg(long, hide = true, help_heading = "Operation")]
    pub(crate) before: Option<Restart>,
}

/// Why a unit is to get a new process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Restart {
    Renewal,
    Upgrade,
}
