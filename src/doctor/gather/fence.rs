//! Applier: collects the facts about the fence, and about the lifetime behind it.

use super::host::processes;
use crate::config::{Config, KernelLease};
use crate::doctor::fence::Facts;
use crate::vip::fence::leftovers;

pub(in crate::doctor) async fn look(config: &Config) -> Facts {
    let renews = config.manage_vip
        && config.kernel_lease == KernelLease::Auto
        && !config.address_options.is_witness;
    Facts {
        // If this user may not read the fence, the finding about the takeover says so.
        leftovers: leftovers::find().await.unwrap_or_default(),
        disturbs_ntpd: renews
            && processes()
                .iter()
                .any(|process| process.shown.name == "ntpd"),
        lifetime: config.address_lifetime,
    }
}
