//! Pure: builds the messages that create one of the fence's nftables chains, and verifies its
//! rules.

use netlink_packet_core::{NLM_F_APPEND, NLM_F_CREATE};

use super::attribute as at;
use super::message::{Attribute, Message, are_shown, is_text, values};

/// The expressions of a rule.
pub(super) type Rule = Vec<Attribute>;

/// A chain with its rules.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Chain {
    pub(super) name: &'static str,
    pub(super) family: i32,
    /// The netfilter hook and priority of a base chain. `None` for a chain that is only reached
    /// from other chains.
    pub(super) hook: Option<(i32, i32)>,
    pub(super) rules: Vec<Rule>,
}

impl Chain {
    /// Returns the messages that create the chain if it is missing, and replace its rules.
    pub(super) fn make(&self) -> Vec<Message> {
        let hooked = self.hook.iter().flat_map(|_| {
            [
                Attribute::number(at::CHAIN_POLICY, libc::NF_ACCEPT as u32),
                Attribute::text(at::CHAIN_TYPE, "filter"),
            ]
        });
        let mut add = self.message(libc::NFT_MSG_NEWCHAIN, NLM_F_CREATE);
        add.attributes.extend(self.hook().chain(hooked));
        let rules = self.rules.iter().map(|rule| {
            let expressions = Attribute::nested(at::RULE_EXPRESSIONS, rule.clone());
            let more = vec![Attribute::text(at::RULE_CHAIN, self.name), expressions];
            let flags = NLM_F_CREATE | NLM_F_APPEND;
            Message::new(self.family, libc::NFT_MSG_NEWRULE, flags, more)
        });
        [add, self.flush()].into_iter().chain(rules).collect()
    }

    pub(super) fn get_request(&self) -> Message {
        self.message(libc::NFT_MSG_GETCHAIN, 0)
    }

    /// Returns the messages that delete the chain. They succeed even if the chain is already gone.
    pub(super) fn delete(&self) -> [Message; 3] {
        [
            self.message(libc::NFT_MSG_NEWCHAIN, NLM_F_CREATE),
            self.flush(),
            self.message(libc::NFT_MSG_DELCHAIN, 0),
        ]
    }

    fn message(&self, kind: i32, flags: u16) -> Message {
        let name = Attribute::text(at::CHAIN_NAME, self.name);
        Message::new(self.family, kind, flags, vec![name])
    }

    fn flush(&self) -> Message {
        let name = Attribute::text(at::RULE_CHAIN, self.name);
        Message::new(self.family, libc::NFT_MSG_DELRULE, 0, vec![name])
    }

    /// Returns whether `listed`, a dump of the table's rules, has exactly the expected rules for
    /// this chain.
    pub(super) fn is_among(&self, listed: &[Vec<u8>]) -> bool {
        let mut found = listed
            .iter()
            .filter(|rule| is_text(rule, at::RULE_CHAIN, self.name));
        let same = self.rules.iter().all(|rule| {
            let shown = found.next();
            let shown = shown.and_then(|shown| values(shown, at::RULE_EXPRESSIONS).next());
            shown.is_some_and(|shown| are_shown(rule, shown))
        });
        same && found.next().is_none()
    }

    fn hook(&self) -> impl Iterator<Item = Attribute> {
        self.hook.iter().map(|(hook, priority)| {
            let hook = vec![
                Attribute::number(at::HOOK_HOOKNUM, *hook as u32),
                Attribute::number(at::HOOK_PRIORITY, *priority as u32),
            ];
            Attribute::nested(at::CHAIN_HOOK, hook)
        })
    }
}

/// Returns the request for a listing of all rules of the table.
pub(super) fn listing(family: i32) -> Message {
    Message::new(family, libc::NFT_MSG_GETRULE, 0, Vec::new())
}
