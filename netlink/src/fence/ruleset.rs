//! Applier: reads and changes the fence's nftables tables. Changes block while another program is
//! changing nftables; reads do not.

use std::collections::BTreeSet;
use std::io;
use std::net::IpAddr;

use super::chain;
use super::commit::{Commits, Refusal};
use super::elements::{self, Elements};
use super::message::{Message, are_shown};
use super::rules::Table;
use crate::error::{Error, KernelFeature, Operation};

/// The maximum number of attempts at a change while set elements are concurrently added or expire.
const TRIES: usize = 4;

/// A handle to the fence's nftables tables, regardless of which process created them. Reading and
/// changing them needs `CAP_NET_ADMIN`.
#[derive(Debug)]
pub struct Ruleset {
    pub(super) commits: Commits,
    /// A second netlink socket, used only for reads. A write on `commits` can block while another
    /// program changes nftables, and reads must not wait behind it.
    reads: Commits,
}

/// A VIP's membership in the sets `held` and `live` of one nftables table.
#[derive(Clone, Copy)]
pub(super) struct Entry {
    pub(super) is_held: bool,
    /// Whether the VIP is in the set `held` without a timeout.
    pub(super) is_pinned: bool,
    pub(super) is_live: bool,
}

impl Ruleset {
    /// Opens a socket, and changes nothing.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Unsupported`] or [`Error::Refused`].
    pub fn open() -> Result<Self, Error> {
        let commits = Commits::open().map_err(no_socket)?;
        let reads = Commits::open().map_err(no_socket)?;
        Ok(Self { commits, reads })
    }

    /// Returns the VIPs whose lease has expired, so that nftables drops their packets. Only VIPs
    /// that stay blocked until they are explicitly released are included.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Permission`] or [`Error::Refused`].
    pub fn muted(&self) -> Result<BTreeSet<IpAddr>, Error> {
        let mut muted = BTreeSet::new();
        for address in self.held()? {
            if self.finds(Elements::of(address), |entry| {
                entry.is_pinned && !entry.is_live
            })? {
                muted.insert(address);
            }
        }
        Ok(muted)
    }

    fn held(&self) -> Result<BTreeSet<IpAddr>, Error> {
        let mut held = BTreeSet::new();
        for table in Table::ALL {
            let parts = match self.reads.list(&elements::listing(table)) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                listed => listed.map_err(unchecked)?,
            };
            held.extend(parts.iter().flat_map(|part| elements::listed(part)));
        }
        Ok(held)
    }

    /// Removes a VIP from the sets of every fence table.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Permission`] or [`Error::Refused`].
    pub fn release(&self, address: IpAddr) -> Result<(), Error> {
        self.remove(Elements::anywhere(address), address)
    }

    pub(super) fn remove(
        &self,
        tables: impl Iterator<Item = Elements> + Clone,
        address: IpAddr,
    ) -> Result<(), Error> {
        let is_there = |entry: Entry| entry.is_held || entry.is_live;
        match self.change_while(tables, is_there, Elements::remove, || {
            Operation::Unfence(address)
        }) {
            Err(Error::NoFence(_)) => Ok(()),
            done => done,
        }
    }

    /// Applies `change` to the VIP's set elements in each table where `is_needed` is true, then
    /// reads them again and repeats if necessary. One pass may not be enough, because a concurrent
    /// lease renewal can add a second element for the same VIP.
    pub(super) fn change_while(
        &self,
        tables: impl Iterator<Item = Elements> + Clone,
        is_needed: fn(Entry) -> bool,
        change: fn(Elements) -> Vec<Message>,
        operation: impl Fn() -> Operation,
    ) -> Result<(), Error> {
        for _ in 0..TRIES {
            let mut messages = Vec::new();
            for elements in tables.clone() {
                if is_needed(self.read_entry(elements)?) {
                    messages.extend(change(elements));
                }
            }
            if messages.is_empty() {
                return Ok(());
            }
            self.commit(&messages, &operation)?;
        }
        let source = io::Error::other(
            "the kernel accepted the change, but the nftables table does not show it",
        );
        Err(Error::refused(operation(), source))
    }

    /// Returns whether the VIP's entry satisfies `wanted` in any of these tables.
    pub(super) fn finds(
        &self,
        mut tables: impl Iterator<Item = Elements>,
        wanted: fn(Entry) -> bool,
    ) -> Result<bool, Error> {
        tables.try_fold(false, |is_found, elements| {
            Ok(is_found || wanted(self.read_entry(elements)?))
        })
    }

    fn read_entry(&self, elements: Elements) -> Result<Entry, Error> {
        let [held, live] = elements
            .get_requests()
            .map(|request| self.reads.get(&request).map_err(unchecked));
        let expiry = held?.map(|shown| elements::expiry(&shown));
        Ok(Entry {
            is_held: expiry.is_some(),
            is_pinned: expiry == Some(None),
            is_live: live?.is_some(),
        })
    }

    pub(super) fn is_intact(&self) -> Result<bool, Error> {
        for table in Table::ALL {
            let shown = self.reads.get(&table.get_request()).map_err(unchecked)?;
            let listed = self
                .reads
                .list(&chain::listing(table.family()))
                .map_err(unchecked)?;
            if !(shown.is_some_and(|tables| are_shown(&[Table::awake()], &tables))
                && table.chains().iter().all(|chain| chain.is_among(&listed)))
            {
                return Ok(false);
            }
        }
        Ok(true)
    }

    pub(super) fn has_earlier_chains(&self) -> bool {
        let mut chains = Table::ALL.into_iter().flat_map(Table::earlier_chains);
        chains.any(|chain| self.shows(&chain.get_request()))
    }

    /// Creates the tables, or restores their rules. Existing set elements are kept.
    pub(super) fn make(&self, operation: impl Fn() -> Operation) -> Result<(), Error> {
        self.commit(&self.tables(), operation)
    }

    /// Does a dry run of creating the tables.
    pub(super) fn try_out(&self) -> Result<(), Error> {
        let messages = self.tables();
        let tried = self.commits.try_out(&messages);
        tried.map_err(|refusal| explain(&messages, refusal, Operation::OpenFence))
    }

    fn tables(&self) -> Vec<Message> {
        Table::ALL
            .map(|table| table.make(|request| self.shows(request)))
            .concat()
    }

    fn shows(&self, request: &Message) -> bool {
        matches!(self.reads.get(request), Ok(Some(_)))
    }

    pub(super) fn commit(
        &self,
        messages: &[Message],
        operation: impl Fn() -> Operation,
    ) -> Result<(), Error> {
        let first = messages.first().map(|message| message.kind);
        let makes_table = first == Some(libc::NFT_MSG_NEWTABLE);
        let mut tries = 1;
        loop {
            let Err(refusal) = self.commits.execute(messages) else {
                return Ok(());
            };
            let is_missing = refusal.source.raw_os_error() == Some(libc::ENOENT);
            let kind = refusal.of(messages);
            // Retry if deleting a set element failed because it was missing. We add each element
            // just before deleting it, but before Linux 6.8 it can still expire between those two
            // messages of a batch.
            if is_missing && kind == Some(libc::NFT_MSG_DELSETELEM) && tries < TRIES {
                tries += 1;
            } else if is_missing && !makes_table && !matches!(self.is_intact(), Ok(true)) {
                let operation = operation();
                return Err(Error::NoFence(operation));
            } else {
                return Err(explain(messages, refusal, operation()));
            }
        }
    }
}

/// Returns all VIPs that vip-elector's nftables rules manage on this host (the set `held`). This
/// includes VIPs whose lease has expired, and whose packets are therefore being dropped.
///
/// # Errors
///
/// Returns [`Error::Permission`] or [`Error::Refused`].
pub fn fenced_addresses(ruleset: &Ruleset) -> Result<BTreeSet<IpAddr>, Error> {
    let mut held = ruleset.held()?;
    // Skip the addresses in 0.0.0.0/8 that a daemon's start-up self-test leaves for a few seconds.
    let is_stand_in = |address: &IpAddr| matches!(address, IpAddr::V4(v4) if v4.octets()[0] == 0);
    held.retain(|address| !is_stand_in(address));
    Ok(held)
}

/// Deletes the fence's tables, unless they contain a VIP. Returns whether they are gone.
///
/// Call this only while no daemon runs. A daemon that fences a VIP between the check and the
/// deletion would lose its rules, as after `nft flush ruleset`.
///
/// # Errors
///
/// Returns [`Error::Permission`] or [`Error::Refused`].
pub fn delete_empty_fence(ruleset: &Ruleset) -> Result<bool, Error> {
    let requests = Table::ALL.into_iter().map(Table::get_request);
    let deletions = requests
        .filter(|request| ruleset.shows(request))
        .map(|request| Message {
            kind: libc::NFT_MSG_DELTABLE,
            ..request
        });
    let deletions = Vec::from_iter(deletions);
    if deletions.is_empty() {
        return Ok(true);
    }
    if !fenced_addresses(ruleset)?.is_empty() {
        return Ok(false);
    }
    ruleset
        .commit(&deletions, || Operation::CheckFence)
        .map(|()| true)
}

pub(super) fn no_socket(source: io::Error) -> Error {
    match source.raw_os_error() {
        Some(libc::EPROTONOSUPPORT | libc::EAFNOSUPPORT) => {
            lacks(Operation::OpenFence, KernelFeature::NfTables)
        }
        _ => Error::refused(Operation::OpenFence, source),
    }
}

pub(super) fn unchecked(source: io::Error) -> Error {
    Error::refused(Operation::CheckFence, source)
}

/// Converts a rejected batch into an error, naming the missing kernel feature if that is the cause.
fn explain(messages: &[Message], refusal: Refusal, operation: Operation) -> Error {
    let is_unknown = matches!(
        refusal.source.raw_os_error(),
        Some(libc::EOPNOTSUPP | libc::EAFNOSUPPORT | libc::ENOENT)
    );
    match refusal.of(messages) {
        None if is_unknown => lacks(operation, KernelFeature::NfTables),
        Some(libc::NFT_MSG_NEWTABLE | libc::NFT_MSG_NEWCHAIN) if is_unknown => {
            lacks(operation, KernelFeature::Families)
        }
        Some(libc::NFT_MSG_NEWSET | libc::NFT_MSG_NEWRULE) if is_unknown => {
            lacks(operation, KernelFeature::SetTimeouts)
        }
        _ => Error::refused(operation, refusal.source),
    }
}

pub(super) fn lacks(operation: Operation, missing: KernelFeature) -> Error {
    Error::Unsupported { operation, missing }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_names_missing_kernel_feature() {
        let messages = Table::Arp.make(|_| false);
        let first = |kind| messages.iter().position(|message| message.kind == kind);
        for (message, errno, expected) in [
            (None, libc::EOPNOTSUPP, "(CONFIG_NF_TABLES)"),
            (
                first(libc::NFT_MSG_NEWCHAIN),
                libc::ENOENT,
                "CONFIG_NF_TABLES_IPV4",
            ),
            (
                first(libc::NFT_MSG_NEWRULE),
                libc::EOPNOTSUPP,
                "CONFIG_NF_TABLES_SET",
            ),
            (None, libc::EPERM, "CAP_NET_ADMIN is missing"),
        ] {
            let source = io::Error::from_raw_os_error(errno);
            let text =
                explain(&messages, Refusal { message, source }, Operation::OpenFence).to_string();
            assert!(text.contains(expected), "{text}");
        }
        let text = no_socket(io::Error::from_raw_os_error(libc::EPROTONOSUPPORT)).to_string();
        assert_eq!(
            text,
            "creating the nftables table vip-elector: the kernel lacks nf_tables \
             (CONFIG_NF_TABLES), so a VIP may respond for up to 1.3 s after its lifetime ends"
        );
    }
}
