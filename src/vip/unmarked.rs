//! Applier: recognises a VIP as one that this daemon added, on kernels that cannot tag addresses
//! (`IFA_PROTO` needs Linux 5.18).
//!
//! After adding a VIP, we save its kernel creation timestamp in a file, by which the next process
//! recognises it. But the daemon may crash between the add and the write. The next process would
//! then mistake the VIP for another program's, and hand the lock over while the VIP is still up.
//!
//! So a record without a timestamp is written before the add. With such a record, an address is
//! treated as ours only if its total lifetime is at most 16 s, and began after the record was
//! written.

use std::sync::{Arc, Mutex};
use std::time::SystemTime;

use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tracing::warn;
use vip_base::lock::lock;
use vip_netlink::{Address, Tables, is_covered};

use crate::config::Vip;
use crate::runtime::address::{AddressFile, AddressRecord};

/// What an earlier process has recorded about a VIP since the last boot.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Evidence {
    /// The earlier process added the VIP, which got this creation timestamp.
    Created(u32),
    /// The previous daemon process was prepared to add the VIP at this time, but did not record
    /// whether it did. A VIP that was created later may therefore be ours.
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

    /// Returns the copy of the VIP that the earlier process added, if it is still on the interface.
    pub(crate) fn find<'a>(self, tables: &'a Tables, vip: &Vip) -> Option<&'a Address> {
        let index = tables.link(&vip.interface)?.index;
        // We add VIPs as /32 or /128. But early releases used the subnet's prefix length if the
        // interface had no other address in that subnet, so accept such a leftover too.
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

/// Tells a VIP that this daemon added from the same IP added by another program. Saves the answer
/// in a file for the next daemon process.
pub(super) struct UnmarkedAddress {
    file: AddressFile,
    /// The previous process's record. It is only used for the first read of the interface.
    evidence: Option<Evidence>,
    /// Whether the VIP may have been added since the last read of the interface.
    is_added: bool,
    own: Option<Address>,
    /// The desired content of the record on disk; `None` before the first read and after the group
    /// ends.
    state: watch::Sender<Option<State>>,
    /// Locked while writing the record, so that the newest state is written last.
    writer: Arc<Mutex<watch::Receiver<Option<State>>>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    /// Another program has added the VIP on this host. This daemon will not add it, so the file
    /// that marks the VIP as ours is deleted.
    NotOurs,
    /// We have added the VIP with this creation timestamp, or (`None`) may add it at any time.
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

    /// Returns whether the last read identified this address as ours.
    pub(super) fn is_ours(&self, address: &Address) -> bool {
        let identity = |one: &Address| (one.address, one.prefix, one.created);
        self.own.as_ref().map(identity) == Some(identity(address))
    }

    /// Notes that our request to add the VIP may have succeeded.
    ///
    /// If the next read of the interface shows the VIP as a /32 or /128 with a short lifetime, it
    /// then counts as ours. That works even if the kernel's response or notification was lost.
    pub(super) fn added(&mut self) {
        self.is_added = true;
    }

    /// Determines which address in the kernel's `tables`, if any, is the VIP that this daemon
    /// added. If the answer has changed, saves it to disk for the next daemon process.
    ///
    /// `placed` is the index of the interface to which the VIP was added. If it is `None`, the
    /// configured interface is searched.
    pub(super) fn find_own_copy(&mut self, tables: &Tables, vip: &Vip, placed: Option<u32>) {
        let named = tables.link(&vip.interface).map(|link| link.index);
        let copies = |index: Option<u32>| {
            index
                .into_iter()
                .flat_map(|index| tables.at(index, vip.address))
        };
        let is_added = std::mem::take(&mut self.is_added);
        let is_new = |copy: &Address| is_added && is_single(copy) && !copy.outlasts_leases();
        let left = self
            .evidence
            .take()
            .and_then(|evidence| evidence.find(tables, vip));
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

    /// Writes the record on a blocking thread, because a slow disk must not delay lease renewals.
    fn write(&self, vip: &Vip) {
        let (file, writer) = (self.file.clone(), Arc::clone(&self.writer));
        let (interface, address) = (vip.interface.clone(), vip.address);
        spawn_blocking(move || {
            let writer = lock(&writer);
            let state = *writer.borrow();
            let created = match state {
                Some(State::Ours(created)) => created,
                Some(State::NotOurs) => return file.remove(),
                // The group has stopped since this write was queued. Leave the file alone, because
                // a restarted group may be using it by now.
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
                    "cannot record the VIP on disk, and this kernel (before 5.18) cannot tag it, \
                     so after a crash the next process treats the VIP as another program's \
                     until it expires; check that the directory is writable and not full"
                );
            }
        });
    }
}

/// Deletes the file that marks the VIP as ours, if the group stops without the VIP on this host.
/// This is done synchronously: the group may restart and write a new file, which a late deletion
/// would remove.
impl Drop for UnmarkedAddress {
    fn drop(&mut self) {
        if self.own.is_none() && !self.is_added && self.state.send_replace(None).is_some() {
            // Wait for any write in progress, which would otherwise recreate the record.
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

    /// Returns a tracker for a VIP that is not on the interface, the VIP, and a matching record.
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
    fn vip_ownership_file_is_deleted_on_drop_even_if_a_write_is_in_progress() {
        let directory = tempfile::tempdir().unwrap();
        let (address, _, record) = absent(&directory);
        let (file, writer) = (address.file.clone(), Arc::clone(&address.writer));
        let writing = lock(&writer);
        let dropper = std::thread::spawn(move || drop(address));
        std::thread::sleep(Duration::from_millis(50));
        file.write(&record).unwrap();
        drop(writing);
        dropper.join().unwrap();
        assert_eq!(file.read(), None);
    }

    #[test]
    fn pending_write_from_dropped_writer_does_not_overwrite_newer_file() {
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
