//! Pure: says what the agent's own token needs to remove the service of the liveness check.

use super::acl;
use super::consul::Facts;
use super::report::{Findings, Subject};

/// Adds a finding where Consul has ACLs and may be new enough. No request shows the rights of that token.
pub(super) fn judge(facts: &Facts, findings: &mut Findings) {
    let agent = facts.agent.as_ref().ok();
    if !matches!(facts.token, Ok(Some(_))) || agent.is_some_and(|it| is_older(&it.version)) {
        return;
    }
    let rule = acl::agent_rule(agent.map_or("NODE", |agent| &agent.node));
    findings.unknown(
        Subject::Agent,
        "from consul 1.15 on, the agent deregisters the service vip-elector with its own token, whose rights cannot be seen here",
        format!("see that acl.tokens.agent has {rule}, or a daemon that has stopped stays in the catalog"),
    );
}

fn is_older(version: &str) -> bool {
    let mut numbers = version.split('.').map(str::parse::<u32>);
    matches!(
        (numbers.next(), numbers.next()),
        (Some(Ok(1)), Some(Ok(..15)))
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_versions_before_1_15_deregister_with_the_token_of_the_service() {
        assert!(["1.8.7", "1.14.11+ent"].into_iter().all(is_older));
        assert!(!["1.15.0", "1.22.1", "2.0.0", ""].into_iter().any(is_older));
    }
}
