//! Wakes the readers that a change concerns, and no others.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio::sync::Notify;

use crate::address::{Vip, address_bits};
use crate::error::{Error, Operation};
use crate::prefix::covers;
use crate::tables::Touched;

/// Wakes a reconciler whenever something about its interface or its address may have changed.
///
/// It does not say what has changed, and several changes may cause a single wake-up, so the reader
/// has to look again. Refreshing an address does not count as a change.
#[derive(Debug)]
pub struct Changes(Arc<WakeUp>);

/// The wake-up of one reader. There is one for each address, and a channel would be ten times as
/// large.
#[derive(Debug, Default)]
struct WakeUp {
    notify: Notify,
    /// Whether no further wake-up can come.
    closed: AtomicBool,
}

impl Changes {
    /// Waits until something may have changed since the last call, or since this value was created.
    ///
    /// Cancel safe.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Disconnected`] if the socket failed or its [`crate::Netlink`] was dropped.
    pub async fn next(&mut self) -> Result<(), Error> {
        if !self.0.closed.load(Ordering::Acquire) {
            self.0.notify.notified().await;
        }
        if self.0.closed.load(Ordering::Acquire) {
            return Err(Error::Disconnected(Operation::Watch));
        }
        Ok(())
    }
}

/// All readers that want to be woken.
#[derive(Debug, Default)]
pub(crate) struct Readers {
    /// By their addresses, and by the order in which they were added.
    all: BTreeMap<(IpAddr, u64), Reader>,
    added: u64,
}

#[derive(Debug)]
struct Reader {
    interface: String,
    address: IpAddr,
    wake_up: Arc<WakeUp>,
}

impl Readers {
    /// Adds a reader for an interface, given by name, and for an address, on whichever interface it
    /// is.
    pub(crate) fn add(&mut self, interface: &str, address: IpAddr) -> Changes {
        // Looking through all readers each time would take long if there are thousands.
        if self.all.len().is_power_of_two() {
            self.all
                .retain(|_, reader| Arc::strong_count(&reader.wake_up) > 1);
        }
        let bell = Arc::<WakeUp>::default();
        self.added += 1;
        self.all.insert(
            (address, self.added),
            Reader {
                interface: interface.to_owned(),
                address,
                wake_up: Arc::clone(&bell),
            },
        );
        Changes(bell)
    }

    /// Wakes the readers that the change concerns.
    pub(crate) fn wake(&self, touched: &Touched) {
        let readers = match touched {
            Touched::Address(place) if place.prefix == address_bits(place.address) => self
                .all
                .range((place.address, 0)..=(place.address, u64::MAX)),
            Touched::Address(_) | Touched::Interface(_) => self.all.range(..),
        };
        for (_, reader) in readers {
            if reader.cares_for(touched) {
                reader.wake_up.notify.notify_one();
            }
        }
    }

    /// Wakes all readers, because it is not known what has changed.
    pub(crate) fn wake_all(&self) {
        for reader in self.all.values() {
            reader.wake_up.notify.notify_one();
        }
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        self.wake_up.closed.store(true, Ordering::Release);
        self.wake_up.notify.notify_one();
    }
}

impl Reader {
    /// Returns whether a change concerns this reader. Another address concerns it if that address
    /// provides the network that the reader's address is in.
    fn cares_for(&self, touched: &Touched) -> bool {
        match touched {
            Touched::Interface(names) => names.contains(&self.interface),
            Touched::Address(place) => {
                place.address == self.address
                    || Vip::new(place.address, place.prefix)
                        .is_some_and(|network| covers(network, self.address))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;
    use crate::tables::AddressKey;

    #[test]
    fn a_change_wakes_whom_it_concerns() {
        let interface = |name: &str| Touched::Interface(vec!["x".to_owned(), name.to_owned()]);
        let address = |text: &str, prefix| {
            let vip = Vip::new(text.parse().unwrap(), prefix).unwrap();
            Touched::Address(AddressKey::exact(3, vip))
        };
        let cases = [
            (interface("eth0"), true),
            (interface("eth1"), false),
            (address("192.0.2.9", 32), true),
            (address("192.0.2.9", 24), true),
            (address("192.0.2.10", 32), false),
            (address("192.0.2.10", 24), true),
            (address("192.0.2.1", 29), false),
            (address("2001:db8::9", 1), false),
        ];
        for (touched, expected) in cases {
            let mut readers = Readers::default();
            let mut changes = readers.add("eth0", "192.0.2.9".parse().unwrap());
            readers.wake(&touched);
            let woken = changes.next().now_or_never().is_some();
            assert_eq!(woken, expected, "{touched:?}");
        }
    }

    #[test]
    fn who_waits_hears_of_the_end() {
        let mut readers = Readers::default();
        let mut changes = readers.add("eth0", "192.0.2.9".parse().unwrap());
        assert!(changes.next().now_or_never().is_none());
        drop(readers);
        for _ in 0..2 {
            assert!(changes.next().now_or_never().unwrap().is_err());
        }
    }

    #[test]
    fn who_is_gone_is_forgotten() {
        let mut readers = Readers::default();
        for _ in 0..1000 {
            readers.add("eth0", "192.0.2.9".parse().unwrap());
        }
        assert!(readers.all.len() < 10, "{}", readers.all.len());
    }
}
