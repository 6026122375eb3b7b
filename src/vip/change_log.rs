//! Applier: logs the changes to one VIP, without repeating the same event.

use std::net::IpAddr;

use tracing::{debug, error, info, warn};
use vip_core::election::lease::KernelLifetime;
use vip_core::election::target::Blocker;
use vip_core::vip::reconcile::{Observed, Step};

use crate::logging::TRANSITION;

/// The last logged state of a VIP, used to suppress repeated messages.
#[derive(Debug)]
pub(super) struct ChangeLog {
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
    read_failure: Option<String>,
}

impl ChangeLog {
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
            read_failure: None,
        }
    }

    /// Logs external changes found by a read of the interface. In particular, it warns if the VIP
    /// has vanished, which explains why it is added again next.
    pub(super) fn log_read(&mut self, seen: &Observed) {
        self.read_failure = None;
        self.found_copy(seen);
        self.found_copy_elsewhere(seen);
        if self.up && !seen.is_held() {
            self.up = false;
            let Self { group, address, .. } = self;
            warn!(
                target: TRANSITION,
                group,
                %address,
                "the VIP disappeared from the interface: either its lifetime expired because the \
                 lock was not confirmed in time, or another program removed it"
            );
        }
    }

    /// Warns if this daemon holds the VIP and another program has added the same IP to the
    /// interface.
    ///
    /// That is harmless while this host leads. But the other program's address stays here when the
    /// VIP moves, so two hosts would answer. The other hosts cannot see the cause, so it is logged
    /// here.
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
                "another program also added the VIP on this host; that copy will stay when this \
                 host steps down, and block a takeover or cause a split brain; remove it with \
                 `ip address del {address}/{prefix} dev INTERFACE`"
            );
        }
        self.copy = copy;
    }

    /// Warns when another program has added the VIP to a different interface of this host.
    ///
    /// This host can still lead. But it will not hand over to another host, because it would keep
    /// answering for the VIP through that other interface. No other message would tell the operator
    /// why.
    fn found_copy_elsewhere(&mut self, seen: &Observed) {
        let has_foreign_copy = seen.vips.iter().any(|vip| !vip.ours);
        let other = seen.bypass.as_deref().filter(|_| !has_foreign_copy);
        let is_known = std::mem::replace(&mut self.has_copy_elsewhere, other.is_some());
        if let (Some(interface), false) = (other, is_known) {
            warn!(
                target: TRANSITION,
                group = self.group,
                address = %self.address,
                interface,
                "another program added the VIP to another interface, so this host will not hand \
                 over, and the next leader waits while the VIP responds; remove the VIP from \
                 that interface"
            );
        }
    }

    pub(super) fn log_read_failure(&mut self, error: &String) {
        if self.read_failure.as_ref() != Some(error) {
            self.read_failure = Some(error.clone());
            error!(
                group = self.group,
                address = %self.address,
                error,
                "cannot read the interface's state; retrying, and restarting this group if that \
                 fails for 5 s"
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
                debug!(group, %address, ?step, "VIP refreshed or announced");
            }
            (Step::Probe, None) => debug!(group, %address, "no other machine responds for the VIP"),
            (Step::Probe, Some(error)) => {
                warn!(
                    group,
                    %address,
                    error,
                    "another machine responds for the VIP, so this host will not claim it for 5 \
                     s; find the machine with this MAC, and remove the VIP from it"
                );
            }
            (Step::Add { .. }, Some(error)) => {
                warn!(
                    group,
                    %address,
                    error,
                    "cannot add the VIP; retrying, and letting another host take over after three \
                     failures; grant CAP_NET_ADMIN, and check that the interface accepts this \
                     address and that no other program adds it"
                );
            }
            (Step::Refresh { .. }, Some(error)) => {
                warn!(
                    group,
                    %address,
                    error,
                    "cannot refresh the VIP's lifetime; retrying until it expires; check that no \
                     other program removes or replaces the VIP"
                );
            }
            (Step::Remove { .. }, Some(error)) => {
                error!(
                    group,
                    %address,
                    error,
                    "cannot remove the VIP; retrying; if the VIP stays, remove it with `ip \
                     address del`"
                );
            }
            (Step::Announce, Some(error)) => {
                warn!(
                    group,
                    %address,
                    error,
                    "cannot announce the VIP, so clients may still send to its previous host; \
                     retrying; grant CAP_NET_RAW, and check that the interface is up"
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
                    "this host cannot hold the VIP, and cannot be the leader until that is fixed"
                );
            }
            None => info!(group, %address, "this host can hold the VIP"),
        }
        self.blocker = blocker.cloned();
    }
}
