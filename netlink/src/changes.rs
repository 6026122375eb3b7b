//! Notifies subscribers of the link and address changes that affect them.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio::sync::Notify;

use crate::address::{Vip, address_bits};
use crate::error::{Error, Operation};
use crate::prefix::covers;
use crate::tables::Touched;

/// A subscription that wakes its owner when a given interface or IP address may have changed.
///
/// A wake-up carries no details and may stand for several changes, so the subscriber must read the
/// state again. Refreshing an address's lifetime causes no wake-up.
#[derive(Debug)]
pub struct Changes(Arc<WakeUp>);

/// The notification state of one subscriber. There is one per VIP, and a channel would take ten
/// times the memory.
#[derive(Debug, Default)]
struct WakeUp {
    notify: Notify,
    /// Set when the sending side has been dropped, so no more notifications will arrive.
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

/// All subscribers to link and address changes.
#[derive(Debug, Default)]
pub(crate) struct Readers {
    /// The subscribers, keyed by the IP address that they watch and a sequence number.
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
    /// Subscribes to changes of the named interface, and of `address` on any interface.
    pub(crate) fn add(&mut self, interface: &str, address: IpAddr) -> Changes {
        // Prune dropped subscribers only occasionally, since there may be thousands to scan.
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

    /// Wakes the subscribers that the change affects.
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

    /// Wakes all subscribers, for when it is unknown what has changed.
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
    /// Returns whether a change affects this subscriber's interface, its address, or another
    /// address whose subnet contains its address.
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
    fn change_wakes_only_affected_subscribers() {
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
    fn subscriber_gets_error_after_sender_is_dropped() {
        let mut readers = Readers::default();
        let mut changes = readers.add("eth0", "192.0.2.9".parse().unwrap());
        assert!(changes.next().now_or_never().is_none());
        drop(readers);
        for _ in 0..2 {
            assert!(changes.next().now_or_never().unwrap().is_err());
        }
    }

    #[test]
    fn dropped_subscribers_are_pruned() {
        let mut readers = Readers::default();
        for _ in 0..1000 {
            readers.add("eth0", "192.0.2.9".parse().unwrap());
        }
        assert!(readers.all.len() < 10, "{}", readers.all.len());
    }
}
