//! Pure: nodes and their checks.

use std::collections::BTreeMap;

use vip_core::election::call::FailureKind;

/// The state of a check. For sessions, a warning is the same as passing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Health {
    /// Sessions can be bound to the check.
    Passing,
    /// Ends the sessions that are bound to it, and prevents new ones.
    Critical,
}

/// All nodes, each with its checks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Catalog {
    nodes: BTreeMap<String, BTreeMap<String, Health>>,
}

impl Catalog {
    /// Checks whether a session may be bound to these checks of a node.
    pub(super) fn admits(&self, node: &str, checks: &[String]) -> Result<(), FailureKind> {
        let known = self.nodes.get(node).ok_or(FailureKind::CheckMissing)?;
        checks.iter().try_for_each(|check| match known.get(check) {
            Some(Health::Passing) => Ok(()),
            Some(Health::Critical) => Err(FailureKind::CheckCritical),
            None => Err(FailureKind::CheckMissing),
        })
    }

    pub(super) fn check(&self, node: &str, check: &str) -> Option<Health> {
        self.nodes.get(node)?.get(check).copied()
    }

    pub(super) fn register(&mut self, node: &str) {
        self.nodes.entry(node.to_owned()).or_default();
    }

    pub(super) fn deregister(&mut self, node: &str) {
        self.nodes.remove(node);
    }

    pub(super) fn set(&mut self, node: &str, check: &str, health: Health) {
        let checks = self.nodes.entry(node.to_owned()).or_default();
        checks.insert(check.to_owned(), health);
    }

    pub(super) fn remove(&mut self, node: &str, check: &str) {
        if let Some(checks) = self.nodes.get_mut(node) {
            checks.remove(check);
        }
    }
}
