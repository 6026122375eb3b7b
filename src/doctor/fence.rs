//! Pure: judges what is left in the fence.

use super::report::Findings;
use crate::vip::fence::leftovers::Leftover;

pub(super) fn judge(leftovers: &[Leftover], findings: &mut Findings) {
    for Leftover { address, is_up } in leftovers {
        let delete = |family| format!("delete element {family} vip-elector held {{ {address} }}");
        let commands = match address.is_ipv4() {
            true => format!("{}; {}", delete("ip"), delete("arp")),
            false => delete("ip6"),
        };
        let remedy = format!(
            "start its daemon, or run: nft '{commands}'; also keep the tables vip-elector out of saved rulesets"
        );
        let left = format!(
            "a daemon that was killed, or a saved ruleset, has left {address} in the fence"
        );
        match is_up {
            true => findings.problem(
                "fence",
                format!("{left}: another program has added it here, and it answers nobody"),
                remedy,
            ),
            false => findings.warning(
                "fence",
                format!("{left}: if another program adds it here, it will answer nobody"),
                remedy,
            ),
        }
    }
}
