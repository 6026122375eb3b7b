//! Driver: finds out whether a trigger key belongs to another program.

mod batching;

use std::time::Duration;

use vip_core::election::call::{Failure, FailureKind};
use vip_core::election::cause::Cause;
use vip_core::election::lock::LockState;
use vip_core::election::session::SessionId;
use vip_core::sharing::OPERATIONS;

pub(crate) use self::batching::SharedChecks;
use crate::consul::client::Client;
use crate::consul::kv::Consistency;
use crate::consul::lock::is_lock;
use crate::consul::txn::KeyLookup;
use crate::deadline::Deadline;
use crate::entries;
use crate::owner::{Owner, patroni_siblings, unmarked_holder};
use crate::text::shorten;

/// The session name prefixes of this program and of its Go predecessor. The second prefix is the
/// default of Consul's Go client, whose locks have the same flag as ours.
const OUR_SESSIONS: [&str; 2] = ["vip-elector", "Consul API Lock"];

impl Client {
    /// Returns the other program that each key belongs to, if any.
    pub(crate) async fn owners(
        &self,
        locks: &[(&str, &LockState)],
        timeout: Duration,
    ) -> Result<Vec<Option<Owner>>, Failure> {
        let keys: Vec<&str> = locks.iter().map(|(key, _)| *key).collect();
        let patronis = self.patroni_keys(&keys, timeout).await?;
        let mut owners = Vec::new();
        for ((key, state), is_patronis) in locks.iter().zip(patronis) {
            let is_patronis = match is_patronis {
                // Commands skip this key in any case.
                Err(_) if matches!(state, LockState::NotALock { .. }) => false,
                known => known?,
            };
            owners.push(match unmarked_holder(state) {
                _ if is_patronis => Some(Owner::Patroni),
                Some(holder) => self.foreign_holder(key, holder, timeout).await?,
                None => None,
            });
        }
        Ok(owners)
    }

    /// Returns whether each of `keys` belongs to Patroni, as far as the token can see, or else that
    /// Consul refuses requests for the key. Only keys that end with `/leader` cause a request.
    ///
    /// Uses a transaction, which omits keys that the token may not read. A plain read would be
    /// denied, and the agent would log an error each time.
    pub(super) async fn patroni_keys(
        &self,
        keys: &[&str],
        timeout: Duration,
    ) -> Result<Vec<Result<bool, Failure>>, Failure> {
        let deadline = Deadline::within(timeout);
        let mut results = vec![Ok(false); keys.len()];
        let mut suspects: Vec<(&mut Result<bool, Failure>, [String; 2])> = results
            .iter_mut()
            .zip(keys)
            .filter_map(|(result, key)| Some((result, patroni_siblings(key)?)))
            .collect();
        // Patroni's leader key is recognised by two sibling keys, `initialize` and `config`. Read
        // `initialize` first, and `config` only where that exists, because many programs have a
        // `config` key, and it may be large.
        for sibling in 0..2 {
            let mut found = Vec::new();
            for some in suspects.chunks(OPERATIONS) {
                let names: Vec<&str> = some.iter().map(|(_, both)| &*both[sibling]).collect();
                found.extend(match self.read_together(&names, deadline.left()).await {
                    Ok(read) => read,
                    Err(failure) if is_hidden(&failure) => vec![KeyLookup::Hidden; names.len()],
                    Err(failure) => return Err(failure),
                });
            }
            let mut found = found.into_iter();
            suspects.retain_mut(|(result, _)| {
                **result = match found.next() {
                    Some(KeyLookup::Key(_)) => Ok(true),
                    Some(KeyLookup::Refused(failure)) => Err(failure),
                    Some(KeyLookup::Missing | KeyLookup::Hidden) | None => Ok(false),
                };
                **result == Ok(true)
            });
        }
        Ok(results)
    }

    /// Returns the program that the session `holder` belongs to, or `None` if it may be
    /// vip-elector's.
    ///
    /// Call this when `holder` holds `key`, but the key's `Flags` field lacks the value that
    /// vip-elector sets on its locks. That suggests another program, but is no proof: a plain
    /// `consul kv put` also resets the flags of our own lock.
    async fn foreign_holder(
        &self,
        key: &str,
        holder: &SessionId,
        timeout: Duration,
    ) -> Result<Option<Owner>, Failure> {
        let deadline = Deadline::within(timeout);
        let name = match self.session(holder, timeout).await {
            Ok(session) => session.map(|session| session.name).unwrap_or_default(),
            Err(failure) if is_hidden(&failure) => String::new(),
            Err(failure) => return Err(failure),
        };
        if OUR_SESSIONS.iter().any(|ours| name.starts_with(ours)) {
            return Ok(None);
        }
        // The session's name is not one of ours, or the token was not allowed to read it. The
        // session may still be ours, so check for another sign: the session of a vip-elector leader
        // always holds a key under `<key>/` too.
        let (prefix, fresh) = (entries::prefix(key), Consistency::Consistent);
        let below = self.watch_prefix(&prefix, 0, Duration::ZERO, fresh, deadline.left());
        let below = match below.await {
            Ok(below) => below.entries,
            Err(failure) if is_hidden(&failure) => Vec::new(),
            Err(failure) => return Err(failure),
        };
        if below
            .iter()
            .any(|(_, entry)| entry.session.as_ref() == Some(holder))
        {
            return Ok(None);
        }
        // Before blaming another program, confirm that `holder` still holds the key without
        // vip-elector's `Flags` value. During the requests above, the session may have ended, or a
        // vip-elector leader may have restored the flags.
        let entry = self.read(key, fresh, deadline.left()).await?.entry;
        let holds = entry
            .is_some_and(|entry| entry.session.as_ref() == Some(holder) && !is_lock(entry.flags));
        let name = if name.is_empty() {
            holder.as_str()
        } else {
            &name
        };
        Ok(holds.then(|| Owner::Session(shorten(name.as_bytes()))))
    }
}

/// Returns whether the request was denied because the token lacks a permission. An unknown token is
/// excluded, since its replacement may have the permission.
fn is_hidden(failure: &Failure) -> bool {
    failure.kind == FailureKind::Denied && !failure.has(&Cause::UnknownToken)
}
