//! Mutes an address on this host as soon as its lease is over, whatever has happened to the process.
//!
//! The kernel counts the lifetime of an address in whole seconds, and removes it up to 1.3 s late. An
//! element of an nftables set has a timeout in milliseconds. So each address is in a set for as long
//! as its lease lasts, and rules drop the packets to and from an address that is not there any more.
//!
//! A lease is renewed by a frame that a rule sees, not by a change to nftables: programs that list the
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
mod watch;

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use commit::{Commits, Refusal};
use message::Message;
use renewal::Renewals;
use tokio::time::sleep;
use watch::{Change, Watch};

use crate::error::{Error, Operation};
use crate::link::Link;

/// How often a change is tried when elements end while it is being made.
const TRIES: usize = 4;

/// How often the fence is looked at if its notifications cannot be read.
const PAUSE: Duration = Duration::from_secs(1);

/// The fence of the network namespace of the thread that opened it.
///
/// It mutes an address towards the network, on the interface that has it. This host itself can go on
/// using the address, and other interfaces are not looked at.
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
    /// The interfaces that have addresses of ours.
    interfaces: Mutex<BTreeSet<String>>,
}

impl Fence {
    /// Creates the fence, or joins the one that is there: rules that are missing are made anew, and the
    /// addresses in it stay. Must be called on a tokio runtime with I/O enabled.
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
            interfaces: Mutex::default(),
        };
        // Who joins disturbs nobody.
        if !matches!(fence.is_intact(), Ok(true)) {
            fence.commit(&rules::table(), || Operation::OpenFence)?;
            if !fence.renews()? {
                return Err(lacks(Operation::OpenFence, EGRESS));
            }
        }
        Ok(fence)
    }

    /// Returns whether [`Fence::open`] would succeed. It changes nothing.
    ///
    /// # Errors
    ///
    /// The same as for [`Fence::open`], but it does not notice that `lo` is down.
    pub fn check() -> Result<(), Error> {
        let messages = rules::table();
        let tried = Commits::open().map_err(no_socket)?.try_out(&messages);
        tried.map_err(|refusal| explain(&messages, refusal, Operation::OpenFence))?;
        open_renewals().map(drop)
    }

    /// Fences an address that is about to be added to an interface. Until its lease is over, which
    /// is when `left` has passed, it can be used.
    ///
    /// Call it again if the interface is made anew or renamed. An address that is fenced already gets
    /// the new lease, even if it was mute. The address must be off the interface 3 s after the end of
    /// its lease: then the fence forgets it.
    ///
    /// # Errors
    ///
    /// Returns [`Error::NoFence`] if somebody has removed the fence ([`Fence::restore`] brings it
    /// back), [`Error::NoInterface`], [`Error::Permission`] or [`Error::Refused`].
    pub fn hold(
        &self,
        link: &Link,
        address: IpAddr,
        left: impl Fn() -> Duration,
    ) -> Result<(), Error> {
        let operation = || Operation::Fence(address, link.name.clone());
        let refused = |source| Error::refused(operation(), source);
        let mut messages = Vec::new();
        for chain in rules::muting(&link.name) {
            match self.commits.get(&chain.ask()).map_err(refused)? {
                Some(shown) if chain.has_its_hook(&shown) => {}
                Some(_) => messages.extend(chain.remove().into_iter().chain(chain.make())),
                None => messages.extend(chain.make()),
            }
        }
        messages.extend(elements::put(&[(address, left())]));
        self.commit(&messages, operation)?;
        self.interfaces().insert(link.name.clone());
        // The kernel has counted from some moment during the call.
        self.renewals.renew(address, left).map_err(refused)?;
        Ok(())
    }

    /// Returns whether the fence has this address, whoever has put it there.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Refused`].
    pub fn has(&self, address: IpAddr) -> Result<bool, Error> {
        let found = self.commits.get(&elements::ask(address));
        let found = found.map_err(|source| Error::refused(Operation::CheckFence, source))?;
        Ok(found.is_some())
    }

    /// Returns whether the fence has this address, and its lease is over.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Refused`].
    #[doc(hidden)]
    pub fn mutes(&self, address: IpAddr) -> Result<bool, Error> {
        let live = self.commits.get(&elements::ask_live(address));
        let live = live.map_err(|source| Error::refused(Operation::CheckFence, source))?;
        Ok(live.is_none() && self.has(address)?)
    }

    /// Lets an address stay usable until at most `left` has passed. Returns false if it is mute: only
    /// [`Fence::hold`] makes it usable again.
    ///
    /// `left` is called right before the kernel is asked, and after it. A lease is prolonged by 3 s at
    /// most, and with less than 20 ms left the address is muted at once.
    ///
    /// # Errors
    ///
    /// Returns [`Error::InterfaceDown`] if `lo` is down, or [`Error::Refused`]. The lease then ends
    /// when it would have ended before.
    pub fn renew(&self, address: IpAddr, left: impl Fn() -> Duration) -> Result<bool, Error> {
        self.renewals
            .renew(address, left)
            .map_err(|source| Error::refused(Operation::Renew(address), source))
    }

    /// Takes an address out of the fence. Only call it when the address is off its interface: from
    /// now on, nothing mutes it.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Permission`] or [`Error::Refused`].
    pub fn release(&self, address: IpAddr) -> Result<(), Error> {
        match self.commit(&elements::remove(address), || Operation::Unfence(address)) {
            Err(Error::NoFence { .. }) => Ok(()),
            done => done,
        }
    }

    /// Returns whether the table has all its chains and rules, as they were made, and renews leases.
    ///
    /// # Errors
    ///
    /// Returns [`Error::InterfaceDown`] if `lo` is down, or [`Error::Refused`], also if other
    /// programs keep changing nftables.
    pub fn is_intact(&self) -> Result<bool, Error> {
        let listed = self
            .commits
            .list(&chain::listing())
            .map_err(|source| Error::refused(Operation::CheckFence, source))?;
        let interfaces = self.interfaces();
        let muting = interfaces.iter().flat_map(|name| rules::muting(name));
        let mut chains = rules::renewing().into_iter().chain(muting);
        Ok(chains.all(|chain| chain.is_among(&listed)) && self.renews()?)
    }

    /// Returns whether the rules see our frames: then they drop this one, because nobody has the
    /// address.
    fn renews(&self) -> Result<bool, Error> {
        let nobody = IpAddr::V4(Ipv4Addr::UNSPECIFIED);
        let live = self.renewals.renew(nobody, || Duration::MAX);
        live.map(|live| !live)
            .map_err(|source| Error::refused(Operation::CheckFence, source))
    }

    /// Completes when somebody has changed or removed the fence, so that it has to be put back with
    /// [`Fence::restore`]. Until then, nothing mutes the addresses, and [`Fence::renew`] may take one for
    /// live. Only one task may wait for this.
    ///
    /// Cancel safe.
    pub async fn broken(&self) {
        loop {
            match self.watch.next(self.commits.port).await {
                Ok(Change::Removed) => return,
                Ok(Change::Touched) => {}
                Err(_) => sleep(PAUSE).await,
            }
            // Another process that joins adds chains.
            if !matches!(self.is_intact(), Ok(true)) {
                return;
            }
        }
    }

    /// Puts everything back, with all addresses that this process holds and what is left of their
    /// leases.
    ///
    /// # Errors
    ///
    /// The same as for [`Fence::open`] and [`Fence::hold`].
    pub fn restore(&self, held: &[(Link, IpAddr, Duration)]) -> Result<(), Error> {
        let start = Instant::now();
        let interfaces: BTreeSet<_> = held.iter().map(|(link, ..)| link.name.clone()).collect();
        let muting = interfaces.iter().flat_map(|name| rules::muting(name));
        let muting: Vec<_> = muting.flat_map(|chain| chain.make()).collect();
        let leases: Vec<_> = held
            .iter()
            .map(|&(_, address, left)| (address, left))
            .collect();
        let messages = [rules::table(), muting, elements::put(&leases)].concat();
        self.commit(&messages, || Operation::RestoreFence)?;
        *self.interfaces() = interfaces;
        for (address, left) in leases {
            self.renew(address, || left.saturating_sub(start.elapsed()))?;
        }
        Ok(())
    }

    fn interfaces(&self) -> std::sync::MutexGuard<'_, BTreeSet<String>> {
        self.interfaces
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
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

/// Returns the error for a batch that was refused.
fn explain(messages: &[Message], refusal: Refusal, operation: Operation) -> Error {
    match (refusal.source.raw_os_error(), refusal.of(messages)) {
        (Some(libc::EOPNOTSUPP), None) => lacks(operation, NF_TABLES),
        (Some(libc::EOPNOTSUPP), Some(libc::NFT_MSG_NEWCHAIN)) => lacks(operation, EGRESS),
        // There is no such interface, or no such kind of chain.
        (Some(libc::ENOENT), Some(libc::NFT_MSG_NEWCHAIN)) => {
            if matches!(operation, Operation::Fence(..)) {
                Error::NoInterface { operation }
            } else {
                lacks(operation, NETDEV)
            }
        }
        _ => Error::refused(operation, refusal.source),
    }
}

const NF_TABLES: &str = "nf_tables (CONFIG_NF_TABLES)";
const NETDEV: &str = "nf_tables for network devices (CONFIG_NF_TABLES_NETDEV)";
const EGRESS: &str = "egress hook of network devices (Linux 5.16, CONFIG_NETFILTER_EGRESS)";

fn lacks(operation: Operation, missing: &'static str) -> Error {
    Error::Unsupported { operation, missing }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_the_kernel_lacks_is_named() {
        let messages = rules::table();
        let egress = messages
            .iter()
            .rposition(|it| it.kind == libc::NFT_MSG_NEWCHAIN);
        let fence = || Operation::Fence("192.0.2.9".parse().unwrap(), "eth0".to_owned());
        let cases = [
            (
                None,
                libc::EOPNOTSUPP,
                Operation::OpenFence,
                "the kernel has no nf_tables (CONFIG_NF",
            ),
            (
                egress,
                libc::ENOENT,
                Operation::OpenFence,
                "no nf_tables for network devices",
            ),
            (
                egress,
                libc::EOPNOTSUPP,
                Operation::OpenFence,
                "no egress hook of network devices",
            ),
            (
                egress,
                libc::ENOENT,
                fence(),
                "on eth0: the interface does not exist any more",
            ),
            (
                None,
                libc::EPERM,
                Operation::OpenFence,
                "CAP_NET_ADMIN is missing",
            ),
        ];
        for (message, errno, operation, expected) in cases {
            let source = io::Error::from_raw_os_error(errno);
            let text = explain(&messages, Refusal { message, source }, operation).to_string();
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
