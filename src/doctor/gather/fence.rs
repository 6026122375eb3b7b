//! Applier: checks for two side effects of the way in which vip-elector makes the kernel disable a
//! dead daemon's VIP.
//!
//! - Our nftables rules (the fence) may still block an IP address that is no longer used as a VIP.
//! - The daemon constantly refreshes each VIP's lifetime, which disturbs ntpd if that is running.

use super::host::processes;
use crate::config::{Config, KernelLease};
use crate::doctor::fence::FenceFacts;
use crate::vip::fence::leftovers;

pub(in crate::doctor) async fn gather(config: &Config) -> FenceFacts {
    let renews = config.manage_vip
        && config.kernel_lease == KernelLease::Auto
        && !config.address_options.is_witness;
    FenceFacts {
        // Ignore errors: a lack of permission to read nftables is reported by the `takeover` check.
        leftovers: leftovers::find().await.unwrap_or_default(),
        disturbs_ntpd: renews
            && processes()
                .iter()
                .any(|process| process.shown.name == "ntpd"),
        lifetime: config.address_lifetime,
    }
}
