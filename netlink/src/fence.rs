//! Mutes an address on this host as soon as its lease is over, whatever has happened to the process.
//!
//! The kernel counts the lifetime of an address in whole seconds, and removes it up to 1.3 s late. An
//! element of an nftables set has a timeout in milliseconds. So each address is in a set for as long
//! as its lease lasts, and rules drop the packets to and from an address that is not there any more.
//!
//! A lease is given and renewed by a packet that a rule sees, not by a change to nftables: programs that list the
//! rules begin anew at every change.

mod attribute;
mod chain;
mod commit;
mod elements;
mod expression;
pub(crate) mod message;
mod renewal;
mod rules;
mod steps;
mod trial;
mod watch;

use std::io;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use commit::{Commits, Refusal};
use elements::Elements;
use message::{Message, are_shown};
use renewal::Renewals;
use rules::Table;
use steps::Purpose;
use tokio::time::{sleep, timeout};
use watch::{Change, Watch};

use crate::error::{Error, Operation};
use crate::link::Link;

/// How often a change is tried when elements end while it is being made.
const TRIES: usize = 4;

/// How often the fence is looked at for what no notification tells.
const PAUSE: Duration = Duration::from_secs(1);

/// The fence of the network namespace of the thread that opened it.
///
/// It mutes an address towards the network, on every interface. This host itself can go on using the
/// address, and packet sockets get past it.
///
/// Several processes may use it. What they have in common are the rules, which are the same for all;
/// each one puts in and takes out its own addresses.
///
/// All methods may be called concurrently. [`Fence::renew`] never waits, and needs no capability. All
/// others need `CAP_NET_ADMIN` in the thread that calls them, or that polls [`Fence::broken`]; they
/// wait while another program changes nftables, which may take some 100 ms.
#[derive(Debug)]
pub struct Fence {
    commits: Commits,
    renewals: Renewals,
    watch: Watch,
}

impl Fence {
    /// Creates the fence, or joins the one that is there: rules that are missing are made anew, and the
    /// addresses in it stay. Then tries it. Must be called on a tokio runtime with I/O enabled.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Permission`] without `CAP_NET_ADMIN` or `CAP_NET_RAW`, [`Error::Unsupported`]
    /// if the kernel lacks something, or [`Error::InterfaceDown`] if `lo` is down.
    pub fn open() -> Result<Self, Error> {
        let fence = Self {
            watch: Watch::open().map_err(no_socket)?,
            commits: Commits::open().map_err(no_socket)?,
            renewals: open_renewals()?,
        };
        // Who joins disturbs nobody.
        if !matches!(fence.is_intact(), Ok(true)) {
            fence.commit(&tables(&fence.commits), || Operation::OpenFence)?;
        }
        try_element(&fence.commits, &fence.renewals)?;
        Ok(fence)
    }

    /// Returns whether [`Fence::open`] would succeed. It changes nothing: the fence is tried in a
    /// network namespace of its own. Without the right to make one, the kernel only checks the rules.
    ///
    /// # Errors
    ///
    /// The same as for [`Fence::open`], but it does not notice that `lo` is down.
    pub fn check() -> Result<(), Error> {
        let check = |is_apart| {
            let commits = Commits::open().map_err(no_socket)?;
            let messages = tables(&commits);
            let sent = if is_apart {
                commits.carry_out(&messages)
            } else {
                commits.try_out(&messages)
            };
            sent.map_err(|refusal| explain(&messages, refusal, Operation::OpenFence))?;
            let renewals = open_renewals()?;
            if is_apart {
                try_element(&commits, &renewals)
            } else {
                Ok(())
            }
        };
        trial::apart(|| check(true)).unwrap_or_else(|| check(false))
    }

    /// Fences an address that is about to be added to an interface. Until its lease is over, which
    /// is when `left` has passed, it can be used.
    ///
    /// An address that is fenced already gets
    /// the new lease, even if it was mute. The address must be off the interface 3 s after the end of
    /// its lease: then the fence forgets it.
    ///
    /// # Errors
    ///
    /// Returns [`Error::NoFence`] if somebody has removed the fence ([`Fence::restore`] brings it
    /// back), [`Error::Permission`] or [`Error::Refused`].
    pub fn hold(
        &self,
        link: &Link,
        address: IpAddr,
        left: impl Fn() -> Duration,
    ) -> Result<(), Error> {
        let operation = || Operation::Fence(address, link.name.clone());
        let refused = |source| Error::refused(operation(), source);
        let is_given = self
            .renewals
            .give(address, Purpose::Hold, left)
            .map_err(refused)?;
        if !is_given || !self.finds(Elements::of(address).take(1), |[held, live]| held && live)? {
            let is_lost = is_given && self.renewals.lasts(address, Duration::ZERO);
            self.renewals.forget(address);
            self.commit(
                &Vec::from_iter(Elements::of(address).flat_map(Elements::mute)),
                operation,
            )?;
            if is_lost {
                return Err(refused(io::Error::other(
                    "a chain with a priority below -500 drops IP protocol 254 on lo; let 253 and 254 pass",
                )));
            }
        }
        // Only now, so that the address is never outside of both.
        self.leave_earlier_table(address)
    }

    /// The table stays: a process of an earlier version may still use it for other addresses.
    fn leave_earlier_table(&self, address: IpAddr) -> Result<(), Error> {
        let earlier = Elements::earlier(address);
        match self.look(earlier)? {
            [true, _] => self.commit(&earlier.remove(), || Operation::Unfence(address)),
            [false, _] => Ok(()),
        }
    }

    /// Returns whether an address is held, and whether it is live.
    fn look(&self, elements: Elements) -> Result<[bool; 2], Error> {
        let [held, live] = elements
            .ask()
            .map(|it| self.commits.get(&it).map_err(unchecked));
        Ok([held?.is_some(), live?.is_some()])
    }

    /// Returns whether that is as `wanted` in one of these tables.
    fn finds(
        &self,
        mut tables: impl Iterator<Item = Elements>,
        wanted: fn([bool; 2]) -> bool,
    ) -> Result<bool, Error> {
        tables.try_fold(false, |is_found, it| Ok(is_found || wanted(self.look(it)?)))
    }

    /// Returns whether the fence has this address, whoever has put it there.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Refused`].
    pub fn has(&self, address: IpAddr) -> Result<bool, Error> {
        self.finds(
            Elements::of(address).chain([Elements::earlier(address)]),
            |[held, _]| held,
        )
    }

    /// Returns whether the fence has this address, and its lease is over.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Refused`].
    #[doc(hidden)]
    pub fn mutes(&self, address: IpAddr) -> Result<bool, Error> {
        self.finds(
            Elements::of(address).chain([Elements::earlier(address)]),
            |[held, live]| held && !live,
        )
    }

    /// Lets an address stay usable until at most `left` has passed. Returns false if it may be mute: only
    /// [`Fence::hold`] makes it usable again.
    ///
    /// `left` is called right before the kernel is asked, and after it. A lease is prolonged by 3 s at
    /// most, and with less than 20 ms left the address is muted within 20 ms.
    ///
    /// # Errors
    ///
    /// Returns [`Error::InterfaceDown`] if `lo` is down, or [`Error::Refused`]. The lease then ends
    /// when it would have ended before.
    pub fn renew(&self, address: IpAddr, left: impl Fn() -> Duration) -> Result<bool, Error> {
        self.renewals
            .give(address, Purpose::Renew, left)
            .map_err(|source| Error::refused(Operation::Renew(address), source))
    }

    /// Takes an address out of the fence. Only call it when the address is off its interface: from
    /// now on, nothing mutes it.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Permission`] or [`Error::Refused`].
    pub fn release(&self, address: IpAddr) -> Result<(), Error> {
        self.renewals.forget(address);
        self.leave_earlier_table(address)?;
        let messages = Vec::from_iter(Elements::of(address).flat_map(Elements::remove));
        match self.commit(&messages, || Operation::Unfence(address)) {
            Err(Error::NoFence { .. }) => Ok(()),
            done => done,
        }
    }

    /// Returns whether the tables are in force, with all their chains and rules as they were made.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Refused`], also if other programs keep changing nftables.
    pub fn is_intact(&self) -> Result<bool, Error> {
        for table in Table::ALL {
            let shown = self.commits.get(&table.ask()).map_err(unchecked)?;
            let listed = self
                .commits
                .list(&chain::listing(table.family()))
                .map_err(unchecked)?;
            if !(shown.is_some_and(|it| are_shown(&[Table::awake()], &it))
                && table.chains().iter().all(|it| it.is_among(&listed)))
            {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Completes when somebody has changed or removed the fence, so that it has to be put back with
    /// [`Fence::restore`]. Until then, nothing mutes the addresses, and [`Fence::renew`] may take one for
    /// live. Only one task may wait for this.
    ///
    /// Cancel safe.
    pub async fn broken(&self) {
        loop {
            let change = timeout(PAUSE, self.watch.next(self.commits.port)).await;
            match change {
                Ok(Ok(Change::Removed)) => return,
                _ if self.has_lost_an_element() => return,
                Ok(Ok(Change::Touched)) => {}
                Ok(Err(_)) => sleep(PAUSE).await,
                Err(_) => continue,
            }
            // Another process may have put the rules back.
            if !matches!(self.is_intact(), Ok(true)) {
                return;
            }
        }
    }

    fn has_lost_an_element(&self) -> bool {
        self.renewals.live().into_iter().any(|address| {
            let lacks = self.finds(Elements::of(address), |[held, live]| !(held && live));
            // The lease may have ended during the look.
            matches!(lacks, Ok(true)) && self.renewals.lasts(address, Duration::ZERO)
        })
    }

    /// Puts everything back, with all addresses that this process holds and what is left of their
    /// leases.
    ///
    /// # Errors
    ///
    /// The same as for [`Fence::open`] and [`Fence::hold`].
    pub fn restore(&self, held: &[(Link, IpAddr, Duration)]) -> Result<(), Error> {
        let start = Instant::now();
        self.commit(&tables(&self.commits), || Operation::RestoreFence)?;
        held.iter().try_for_each(|(link, address, left)| {
            self.hold(link, *address, || left.saturating_sub(start.elapsed()))
        })
    }

    fn commit(&self, messages: &[Message], operation: impl Fn() -> Operation) -> Result<(), Error> {
        let first = messages.first().map(|message| message.kind);
        let makes_table = first == Some(libc::NFT_MSG_NEWTABLE);
        let mut tries = 1;
        loop {
            let Err(refusal) = self.commits.carry_out(messages) else {
                return Ok(());
            };
            let is_missing = refusal.source.raw_os_error() == Some(libc::ENOENT);
            let kind = refusal.of(messages);
            // Linux before 6.8 may find that an element has ended since the message before.
            if is_missing && kind == Some(libc::NFT_MSG_DELSETELEM) && tries < TRIES {
                tries += 1;
            } else if is_missing && !makes_table && !matches!(self.is_intact(), Ok(true)) {
                let operation = operation();
                return Err(Error::NoFence { operation });
            } else {
                return Err(explain(messages, refusal, operation()));
            }
        }
    }
}

fn open_renewals() -> Result<Renewals, Error> {
    Renewals::open().map_err(|source| Error::refused(Operation::OpenRenewals, source))
}

fn no_socket(source: io::Error) -> Error {
    match source.raw_os_error() {
        Some(libc::EPROTONOSUPPORT | libc::EAFNOSUPPORT) => lacks(Operation::OpenFence, NF_TABLES),
        _ => Error::refused(Operation::OpenFence, source),
    }
}

/// Returns the messages that make the tables, or put their rules back. The elements of their sets stay.
fn tables(commits: &Commits) -> Vec<Message> {
    let is_there = |request: &Message| matches!(commits.get(request), Ok(Some(_)));
    Table::ALL.map(|table| table.make(is_there)).concat()
}

fn try_element(commits: &Commits, renewals: &Renewals) -> Result<(), Error> {
    let passes = trial::passes(commits, renewals).map_err(unchecked)?;
    passes
        .then_some(())
        .ok_or_else(|| lacks(Operation::OpenFence, TIMEOUTS))
}

fn unchecked(source: io::Error) -> Error {
    Error::refused(Operation::CheckFence, source)
}

/// Returns the error for a batch that was refused.
fn explain(messages: &[Message], refusal: Refusal, operation: Operation) -> Error {
    let is_unknown = matches!(
        refusal.source.raw_os_error(),
        Some(libc::EOPNOTSUPP | libc::EAFNOSUPPORT | libc::ENOENT)
    );
    match refusal.of(messages) {
        None if is_unknown => lacks(operation, NF_TABLES),
        Some(libc::NFT_MSG_NEWTABLE | libc::NFT_MSG_NEWCHAIN) if is_unknown => {
            lacks(operation, FAMILIES)
        }
        Some(libc::NFT_MSG_NEWSET | libc::NFT_MSG_NEWRULE) if is_unknown => {
            lacks(operation, TIMEOUTS)
        }
        _ => Error::refused(operation, refusal.source),
    }
}

const NF_TABLES: &str = "nf_tables (CONFIG_NF_TABLES)";
const FAMILIES: &str = "nf_tables for IPv4, IPv6 or ARP (CONFIG_NF_TABLES_IPV4, _IPV6, _ARP)";
const TIMEOUTS: &str =
    "sets of nf_tables whose timeouts a rule can renew (Linux 4.18, CONFIG_NF_TABLES_SET)";

fn lacks(operation: Operation, missing: &'static str) -> Error {
    Error::Unsupported { operation, missing }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_the_kernel_lacks_is_named() {
        let messages = Table::Arp.make(|_| false);
        let first = |kind| messages.iter().position(|it| it.kind == kind);
        for (message, errno, expected) in [
            (None, libc::EOPNOTSUPP, NF_TABLES),
            (first(libc::NFT_MSG_NEWCHAIN), libc::ENOENT, FAMILIES),
            (first(libc::NFT_MSG_NEWRULE), libc::EOPNOTSUPP, TIMEOUTS),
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
            "making the nftables table vip-elector: the kernel has no nf_tables (CONFIG_NF_TABLES); \
             without it, an address may answer for up to 1.3 s after its lifetime"
        );
    }
}
