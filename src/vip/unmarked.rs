//! Applier: tells our address from somebody else's where the kernel marks none (before Linux 5.18).
//!
//! The kernel stamps each address with its time of creation, and a record keeps that stamp for the next process. But
//! the stamp is only known after the add, and a process that took its own leftover for somebody else's would hand the
//! lock over while the address is up. So there is a record without a stamp before.
//!
//! By such a record, an address counts as ours only if its whole lifetime is at most 16 s, and began after the record
//! was written.

use std::sync::{Arc, Mutex};
use std::time::SystemTime;

use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tracing::warn;
use vip_base::lock::lock;
use vip_netlink::{Address, Tables, is_covered};

use crate::config::Vip;
use crate::runtime::address::{AddressFile, AddressRecord};

/// What another process of this boot has recorded of an address.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Evidence {
    /// It has added the address with this stamp.
    Created(u32),
    /// It may have added the address after this time.
    MayAddSince(SystemTime),
}

impl Evidence {
    pub(crate) fn read(file: &AddressFile, vip: &Vip) -> Option<Self> {
        let mut record = file.read()?;
        let created = record.created.take();
        if record != AddressRecord::now(&vip.interface, vip.address).ok()? {
            return None;
        }
        match created {
            Some(stamp) => Some(Self::Created(stamp)),
            None => file.written_at().map(Self::MayAddSince),
        }
    }

    /// Returns the address that the process has added, if it is there.
    pub(crate) fn find<'a>(self, tables: &'a Tables, vip: &Vip) -> Option<&'a Address> {
        let index = tables.link(&vip.interface)?.index;
        // A killed daemon of an early release may have left the VIP with the prefix length of its
        // network, unless the interface already had that network.
        let may_be_wide = !is_covered(vip.address, tables.networks(index));
        let copies = tables.at(index, vip.address);
        copies
            .filter(|copy| is_single(copy) || may_be_wide)
            .find(|copy| match self {
                Self::Created(stamp) => copy.created == Some(stamp) && !copy.outlasts_leases(),
                Self::MayAddSince(since) => tables.leased_at(index, copy) > Some(since),
            })
    }
}

/// Knows which copy of one virtual IP is ours, and keeps the record of it.
pub(super) struct UnmarkedAddress {
    file: AddressFile,
    /// What the previous process has left. It counts for the first look only.
    evidence: Option<Evidence>,
    /// Whether an add may have been carried out since the last look.
    is_added: bool,
    own: Option<Address>,
    /// What the record has to say; `None` before the first look.
    state: watch::Sender<Option<State>>,
    /// Who writes holds this, so that the newest state is written last.
    writer: Arc<Mutex<watch::Receiver<Option<State>>>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    /// We have not added the address, and will not: there is no record.
    NotOurs,
    /// We may add it at any time, or have done so with this stamp.
    Ours(Option<u32>),
}

impl UnmarkedAddress {
    pub(super) fn new(file: AddressFile, vip: &Vip) -> Self {
        let (state, writer) = watch::channel(None);
        Self {
            evidence: Evidence::read(&file, vip),
            file,
            is_added: false,
            own: None,
            state,
            writer: Arc::new(Mutex::new(writer)),
        }
    }

    /// Returns whether the last look has shown this address to be ours.
    pub(super) fn is_ours(&self, address: &Address) -> bool {
        let identity = |one: &Address| (one.address, one.prefix, one.created);
        self.own.as_ref().map(identity) == Some(identity(address))
    }

    /// Records an add that the kernel has not refused. The tables do not know of it if its answer or its
    /// notification was lost.
    pub(super) fn added(&mut self) {
        self.is_added = true;
    }

    /// Finds our address, on the interface where it was `placed` or else on the named one, and updates the record.
    pub(super) fn look(&mut self, tables: &Tables, vip: &Vip, placed: Option<u32>) {
        let named = tables.link(&vip.interface).map(|link| link.index);
        let copies = |index: Option<u32>| {
            index
                .into_iter()
                .flat_map(|index| tables.at(index, vip.address))
        };
        let is_added = std::mem::take(&mut self.is_added);
        let is_new = |copy: &Address| is_added && is_single(copy) && !copy.outlasts_leases();
        let left = self.evidence.take().and_then(|it| it.find(tables, vip));
        let known = copies(placed.or(named))
            .find(|copy| copy.is_ours() || self.is_ours(copy) || is_new(copy));
        self.own = known.or(left).cloned();
        let state = Some(match &self.own {
            Some(own) => State::Ours(own.created),
            None if copies(named).next().is_some() => State::NotOurs,
            None => State::Ours(None),
        });
        if self.state.send_replace(state) != state {
            self.write(vip);
        }
    }

    /// Writes on another thread, because a disk may be slow and a lease does not wait.
    fn write(&self, vip: &Vip) {
        let (file, writer) = (self.file.clone(), Arc::clone(&self.writer));
        let (interface, address) = (vip.interface.clone(), vip.address);
        spawn_blocking(move || {
            let writer = lock(&writer);
            let state = *writer.borrow();
            let created = match state {
                Some(State::Ours(created)) => created,
                Some(State::NotOurs) => return file.remove(),
                // The group has ended, and the record may be that of its next start.
                None => return,
            };
            let written = AddressRecord::now(&interface, address).and_then(|mut record| {
                record.created = created;
                file.write(&record)
            });
            if let Err(error) = written {
                warn!(
                    path = %file.path().display(),
                    %error,
                    "recording the address failed, and this kernel (before 5.18) does not mark it: after \
                     a crash, the next process will take it for somebody else's until it expires; make the \
                     directory writable, and see that it is not full"
                );
            }
        });
    }
}

/// A group that leaves no address leaves no record. On another thread, this could hit the record of its next start.
impl Drop for UnmarkedAddress {
    fn drop(&mut self) {
        if self.own.is_none() && !self.is_added && self.state.send_replace(None).is_some() {
            // A write that has begun would bring the record back.
            let _writer = lock(&self.writer);
            self.file.remove();
        }
    }
}

fn is_single(address: &Address) -> bool {
    address.is(vip_netlink::Vip::host(address.address))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use vip_core::vip::announce::Announcing;

    use super::*;
    use crate::runtime::RuntimeDirectory;

    /// Returns an address that has a record and is not up, and that record.
    fn absent(directory: &tempfile::TempDir) -> (UnmarkedAddress, Vip, AddressRecord) {
        let address = "192.0.2.1".parse().unwrap();
        let vip = Vip {
            address,
            prefix: 24,
            interface: "eth0".to_owned(),
            label: None,
            announcing: Announcing::of(address),
        };
        let directory = RuntimeDirectory::of(directory.path().to_str());
        let unmarked = UnmarkedAddress::new(AddressFile::of(&directory, "key", address), &vip);
        unmarked.state.send_replace(Some(State::Ours(None)));
        (unmarked, vip, AddressRecord::now("eth0", address).unwrap())
    }

    #[test]
    fn a_write_that_has_begun_leaves_no_record_behind_a_group_that_ends() {
        let directory = tempfile::tempdir().unwrap();
        let (address, _, record) = absent(&directory);
        let (file, writer) = (address.file.clone(), Arc::clone(&address.writer));
        let writing = lock(&writer);
        let ending = std::thread::spawn(move || drop(address));
        std::thread::sleep(Duration::from_millis(50));
        file.write(&record).unwrap();
        drop(writing);
        ending.join().unwrap();
        assert_eq!(file.read(), None);
    }

    #[test]
    fn a_write_that_has_not_begun_leaves_the_record_of_the_next_start_alone() {
        let directory = tempfile::tempdir().unwrap();
        let (address, vip, record) = absent(&directory);
        let file = address.file.clone();
        let runtime = tokio::runtime::Builder::new_current_thread()
            .max_blocking_threads(1)
            .build()
            .unwrap();
        let _inside = runtime.enter();
        let (go_on, held_up) = std::sync::mpsc::channel::<()>();
        spawn_blocking(move || held_up.recv());
        address.write(&vip);
        drop(address);
        file.write(&record).unwrap();
        drop(go_on);
        runtime.block_on(spawn_blocking(|| ())).unwrap();
        assert_eq!(file.read(), Some(record));
    }
}
