//! Pure: judges whether a trigger key belongs to another program.

use vip_store::consul::owner::{Owner, patroni_siblings};
use vip_store::consul::rule::Rule;

use super::report::Findings;

/// Whose a trigger key is.
#[derive(Clone, Debug)]
pub(super) enum Facts {
    /// Nothing shows another program.
    Ours,
    Foreign(Owner),
    /// The token may not read the keys beside it.
    Hidden,
    /// Consul has not answered. Contains the reason.
    Unanswered(String),
}

/// Adds the findings that follow from the facts.
pub(super) fn judge(key: &str, facts: &Facts, findings: &mut Findings) {
    match facts {
        Facts::Ours => {}
        Facts::Foreign(owner) => {
            let (whose, instead) = owner.words(key);
            findings.problem("lock", whose, instead);
        }
        Facts::Hidden => {
            let siblings = patroni_siblings(key).into_iter().flatten();
            let rules: Vec<_> = siblings
                .map(|it| Rule::read("key", it).to_string())
                .collect();
            findings.unknown(
                "lock",
                format!(
                    "could not look whether {key} is Patroni's: the token may not read `initialize` and `config` beside it"
                ),
                format!("make sure that it is not, or add {}", rules.join(" and ")),
            );
        }
        Facts::Unanswered(why) => findings.unknown(
            "lock",
            format!("could not look whether {key} is another program's: {why}"),
            "see what is said of consul above",
        ),
    }
}
