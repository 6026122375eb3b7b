//! Applier: logs the changes to one VIP, without repeating the same event.

use std::net::IpAddr;

use tracing::{debug, error, info, warn};
use vip_core::election::lease::KernelLifetime;
use vip_core::election::target::Blocker;
use vip_core::vip::reconcile::{Observed, Step};

use crate::logging::TRANSITION;

/// The last logged state of a VIP, used to suppress repeated messages.
#[derive(Debug)]
pub(super) struct Journal {
    group: String,
    address: IpAddr,
    blocker: Option<Blocker>,
    /// Whether this daemon has added the VIP, and has not seen it go since.
    up: bool,
    /// The prefix length of another program's copy of the VIP on the same interface, if any.
    copy: Option<u8>,
    /// Whether another program has the VIP on a different interface, and not on this one.
    has_copy_elsewhere: bool,
    /// The last failure; `None` after a step that succeeded.
    failure: Option<String>,
    /// The last logged error from reading the interface; `None` after a successful read.
    look_failure: Option<String>,
}

impl Journal {
    /// Creates the log state for a VIP that has not been touched yet.
    pub(super) fn of(group: &str, address: IpAddr) -> Self {
        Self {
            group: group.to_owned(),
            address,
            blocker: None,
            up: false,
            copy: None,
            has_copy_elsewhere: false,
            failure: None,
            look_failure: None,
        }
    }

    /// Logs external changes found by a read of the interface. In particular, it warns if the VIP
    /// has vanished, which explains why it is added again next.
    pub(super) fn looked(&mut self, seen: &Observed) {
        self.look_failure = None;
        self.found_copy(seen);
        self.found_copy_elsewhere(seen);
        if self.up && !seen.is_held() {
            self.up = false;
            let Self { group, address, .. } = self;
            warn!(
                target: TRANSITION,
                group,
                %address,
                "the address is gone: the kernel ended its lifetime because no confirm came in time, \
                 or somebody removed it"
            );
        }
    }

    /// Warns when another program has added a second copy of the VIP. That is harmless while this
    /// host leads, but causes split brain after a move, and the new leader cannot log the cause.
    fn found_copy(&mut self, seen: &Observed) {
        let foreign = seen.vips.iter().find(|vip| !vip.ours && seen.is_held());
        let copy = foreign.map(|vip| vip.prefix);
        let Self { group, address, .. } = self;
        if let Some(prefix) = copy.filter(|_| self.copy != copy) {
            warn!(
                target: TRANSITION,
                group,
                %address,
                prefix,
                "somebody else has put the address here as well, and it will stay when this host stops leading, so that no \
                 other host can take over or two have it: take it off with `ip address del {address}/{prefix}` and the interface"
            );
        }
        self.copy = copy;
    }

    /// Warns when another program has the VIP on a different interface. This host can still lead
    /// then, so no other message would explain why it does not hand over.
    fn found_copy_elsewhere(&mut self, seen: &Observed) {
        let is_beside = seen.vips.iter().any(|vip| !vip.ours);
        let other = seen.bypass.as_deref().filter(|_| !is_beside);
        let is_known = std::mem::replace(&mut self.has_copy_elsewhere, other.is_some());
        if let (Some(interface), false) = (other, is_known) {
            warn!(
                target: TRANSITION,
                group = self.group,
                address = %self.address,
                interface,
                "somebody else has put the address on another interface, so this host hands nothing over, and the next \
                 leader waits if the address answers; remove it there"
            );
        }
    }

    pub(super) fn blind(&mut self, error: &String) {
        if self.look_failure.as_ref() != Some(error) {
            self.look_failure = Some(error.clone());
            error!(
                group = self.group,
                address = %self.address,
                error,
                "looking at the interface failed, trying again; should that last for 5 s, this group starts over"
            );
        }
    }

    /// Records the result of a step, and returns whether it is a new failure. The same
    /// failure repeats many times a second, and is logged once.
    fn is_new_failure(&mut self, failure: Option<&String>) -> bool {
        let new = failure.is_some() && self.failure.as_ref() != failure;
        self.failure = failure.cloned();
        new
    }

    pub(super) fn done(&mut self, step: Step, error: Option<&String>) {
        if !self.is_new_failure(error) && error.is_some() {
            return;
        }
        match (step, error) {
            (Step::Add { .. }, None) => self.up = true,
            (Step::Remove { .. }, None) => self.up = false,
            (_, _) => {}
        }
        let Self { group, address, .. } = self;
        match (step, error) {
            (Step::Add { prefix, lifetime }, None) => {
                let lifetime_s = match lifetime {
                    KernelLifetime::Seconds(seconds) => Some(seconds),
                    KernelLifetime::MutedAt(_) | KernelLifetime::Unlimited => None,
                };
                info!(group, %address, prefix, lifetime_s, "address added");
            }
            (Step::Remove { prefix }, None) => info!(group, %address, prefix, "address removed"),
            (Step::Refresh { .. } | Step::Announce, None) => {
                debug!(group, %address, ?step, "address kept up");
            }
            (Step::Ask, None) => debug!(group, %address, "nobody else answers for the address"),
            (Step::Ask, Some(error)) => {
                warn!(
                    group,
                    %address,
                    error,
                    "somebody else answers for the address, leaving it to others for 5 s; find the one with this MAC, \
                     and take the address off there"
                );
            }
            (Step::Add { .. }, Some(error)) => {
                warn!(
                    group,
                    %address,
                    error,
                    "adding the address failed, trying again; should it fail three times, another host gets its turn: \
                     grant CAP_NET_ADMIN, and see that the interface takes such an address and that nobody else adds it"
                );
            }
            (Step::Refresh { .. }, Some(error)) => {
                warn!(
                    group,
                    %address,
                    error,
                    "prolonging the address failed, trying again until the kernel takes it off; see that nobody else \
                     removes or replaces it"
                );
            }
            (Step::Remove { .. }, Some(error)) => {
                error!(
                    group,
                    %address,
                    error,
                    "removing the address failed, trying again; if it stays, take it off with `ip address del`"
                );
            }
            (Step::Announce, Some(error)) => {
                warn!(
                    group,
                    %address,
                    error,
                    "announcing the address failed, trying again; others may look for it where it was until then: \
                     grant CAP_NET_RAW, and see that the interface is up"
                );
            }
        }
    }

    pub(super) fn blocked(&mut self, blocker: Option<&Blocker>) {
        if self.blocker.as_ref() == blocker {
            return;
        }
        let Self { group, address, .. } = self;
        match blocker {
            Some(blocker) => {
                warn!(
                    target: TRANSITION,
                    group,
                    %address,
                    reason = %blocker,
                    "this host cannot hold the address, and leaves it to others until it can"
                );
            }
            None => info!(group, %address, "this host can hold the address"),
        }
        self.blocker = blocker.cloned();
    }
}
