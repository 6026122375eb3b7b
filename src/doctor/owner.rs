//! Pure: reports when another program, such as Patroni, owns the store key in which vip-elector
//! would name the group's leader (the trigger key).

use vip_core::election::call::Failure;
use vip_store::admin::Ownership;

use super::report::{Findings, Subject};
use crate::wording::Wording;

/// The program that owns a trigger key, or the error from querying the store.
pub(super) type OwnerFacts = Result<Ownership, Failure>;

/// Adds a finding if the trigger key `key` belongs to another program, or if its owner could not be
/// determined.
pub(super) fn evaluate(key: &str, facts: &OwnerFacts, store: &Wording, findings: &mut Findings) {
    match facts {
        Ok(Ownership::Ours) => {}
        Ok(Ownership::Foreign { foreign_owner: whose, instead }) => findings.problem(Subject::Lock, whose, format!("if this config file is for Patroni mode, add --follow to this command; {instead}")),
        Ok(Ownership::Hidden { rights }) => findings.unknown(
            Subject::Lock,
            format!(
                "cannot check whether {key} belongs to Patroni, because the {} may not read the sibling keys `initialize` and `config`", store.account
            ),
            format!("check that Patroni does not use this key, or add {}", rights.join(" and ")),
        ),
        Err(Failure { message, .. }) => findings.unknown(
            Subject::Lock,
            format!("cannot check whether {key} belongs to another program: {message}"),
            format!("see the {} findings above", store.title),
        ),
    }
}
