//! Pure: takes the cause of a move apart, and puts it together again.
//!
//! Between two hosts that have the VIP, the lock may pass through hosts that never add it. A move
//! names such an *interim holder* only in its cause:
//!
//! > a was drained; b got the lock but is not known to have had the VIP; b fell silent
//!
//! The structure is kept in the text, because hosts of version 0.9 show only the text, and drop any
//! other field when they rewrite the history.

use super::line;

const SEPARATOR: &str = "; ";

/// The words that follow the name of an interim holder.
const INTERIM: &str = " got the lock but is not known to have had the VIP";

/// Why each host that held the lock between two moves lost it.
#[derive(Debug, Default)]
pub(super) struct Reasons {
    /// Why the host that had the VIP stopped leading.
    pub(super) leader: Option<String>,
    /// The name of each interim holder, and why it lost the lock.
    pub(super) interim: Vec<(String, Option<String>)>,
}

impl Reasons {
    pub(super) fn parse(cause: Option<&str>) -> Self {
        let mut reasons = Self::default();
        for part in cause.into_iter().flat_map(|cause| cause.split(SEPARATOR)) {
            if let Some(host) = part.strip_suffix(INTERIM) {
                reasons.interim.push((host.to_owned(), None));
                continue;
            }
            let last = reasons.interim.last_mut();
            match last.map_or(&mut reasons.leader, |(_, why)| why) {
                Some(known) => known.extend([SEPARATOR, part]),
                unknown => *unknown = Some(part.to_owned()),
            }
        }
        reasons
    }

    /// Applies `change` to the reasons in `cause`, and returns its result.
    pub(super) fn edit<T>(cause: &mut Option<String>, change: impl FnOnce(&mut Self) -> T) -> T {
        let mut reasons = Self::parse(cause.as_deref());
        let result = change(&mut reasons);
        let mut parts = Vec::from_iter(reasons.leader);
        for (host, why) in reasons.interim {
            parts.push(format!("{host}{INTERIM}"));
            parts.extend(why);
        }
        *cause = (!parts.is_empty()).then(|| line(&parts.join(SEPARATOR)));
        result
    }

    pub(super) fn has_interim(&self, host: &str) -> bool {
        self.position(host).is_some()
    }

    /// Adds `why` to the reasons of the `interim` holder, which is listed even without a reason. If
    /// `interim` is `None`, adds `why` to the leader's reasons. A reason is never repeated.
    pub(super) fn add(&mut self, interim: Option<&str>, why: Option<&str>) {
        let known = match interim {
            None => &mut self.leader,
            Some(host) => {
                let position = self.position(host).unwrap_or_else(|| {
                    self.interim.push((line(host), None));
                    self.interim.len() - 1
                });
                &mut self.interim[position].1
            }
        };
        match (known, why.map(line)) {
            (Some(known), Some(why)) if !known.contains(&why) => known.extend([SEPARATOR, &why]),
            (unknown @ None, why) => *unknown = why,
            (Some(_), _) => {}
        }
    }

    pub(super) fn merge(&mut self, other: &Self) {
        self.add(None, other.leader.as_deref());
        for (host, why) in &other.interim {
            self.add(Some(host), why.as_deref());
        }
    }

    /// Makes `host` the leader, because it has turned out to have had the VIP. Removes and returns
    /// the reasons of the hosts that held the lock before it.
    pub(super) fn split_at(&mut self, host: &str) -> Self {
        let count = self.position(host).map_or(0, |position| position + 1);
        let mut interim = Vec::from_iter(self.interim.drain(..count));
        let own = interim.pop().and_then(|(_, why)| why);
        let leader = std::mem::replace(&mut self.leader, own);
        Self { leader, interim }
    }

    /// Makes the leader, whose name is `host`, the first interim holder.
    pub(super) fn demote(&mut self, host: &str) {
        self.interim
            .insert(0, (host.to_owned(), self.leader.take()));
    }

    fn position(&self, host: &str) -> Option<usize> {
        let host = line(host);
        self.interim.iter().position(|(name, _)| *name == host)
    }
}
