//! Applier: reads and changes one VIP on one interface, through `vip-netlink`.

mod lifetime;

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tracing::warn;
use vip_base::clock;
use vip_base::error_chain::Chain;
use vip_base::lock::lock;
use vip_core::election::lease::KernelLifetime;
use vip_core::election::time::Timestamp;
use vip_core::vip::announce::is_routine;
use vip_core::vip::carrier::Carrier;
use vip_core::vip::reconcile::{Observed, ObservedLink, ObservedVip, OwnAddress, Step, VipState};
use vip_netlink::{
    Address, Changes, Error, Ipv6Options, Label, Link, Route, Tables, Vip, ipv6_disabled,
    is_covered,
};

use self::lifetime::{AppliedLifetime, Request};
use crate::config;
use crate::runtime::address::AddressFile;
use crate::vip::announcement_queue::Urgency;
use crate::vip::conflict_monitor::MonitoredGroup;
use crate::vip::fence::leftovers;
use crate::vip::own_routes::OwnRoutes;
use crate::vip::route::needs_route;
use crate::vip::shared_kernel::SharedKernel;
use crate::vip::task::Kernel;
use crate::vip::unmarked::UnmarkedAddress;

/// A virtual IP, the interface that it belongs on, and what is known of both.
pub(crate) struct LinkKernel {
    vip: config::Vip,
    shared: Arc<SharedKernel>,
    changes: Changes,
    /// The reason why the fence is currently unavailable, if it is.
    no_fence: watch::Receiver<Option<String>>,
    /// Tracks which copy of the VIP this daemon added, on kernels that cannot tag addresses
    /// (`IFA_PROTO`). `None` on Linux 5.18 and later.
    unmarked: Option<Box<UnmarkedAddress>>,
    link: Option<Link>,
    /// The index of the interface to which the VIP was added. That interface may have been renamed
    /// since, and another may have taken its name.
    placed: Option<u32>,
    /// Whether the other interfaces have been searched for a VIP that an earlier process left
    /// there. It starts as true on kernels that cannot tag our addresses, where no search is
    /// possible.
    searched: bool,
    /// The priority of the next announcement: high while neighbours may still have the VIP's old
    /// MAC address.
    urgency: Urgency,
    announced_at: Timestamp,
    carrier: Carrier,
    /// Whether the interface had one of the host's own addresses at the last read.
    has_own_address: bool,
    /// Whether this daemon's VIP was on this host at the last read or change.
    is_here: bool,
    /// Whether the VIP was last added or refreshed with a finite lifetime.
    is_lent: bool,
    /// The interface index and the lifetime from the last add or refresh; `None` if the VIP is gone
    /// or was modified.
    kept: Option<(u32, AppliedLifetime)>,
    /// The value of `address-lifetime`.
    chosen_lifetime: Option<Duration>,
    /// Whether this host needs us to add a route in order to reach the VIP's subnet.
    needs_route: bool,
    /// Whether our route to the VIP's subnet may exist. It starts as true, since an earlier process
    /// may have left one.
    has_route: bool,
    own_routes: OwnRoutes,
    group: MonitoredGroup,
    /// The index of the interface on which the VIP is monitored for conflicts, if it is.
    monitored_on: Option<u32>,
}

impl LinkKernel {
    /// Subscribes to changes of the VIP and its interface, without modifying either.
    pub(crate) fn new(
        vip: config::Vip,
        hands: Arc<SharedKernel>,
        record: AddressFile,
        group: MonitoredGroup,
    ) -> Self {
        let has_protocol_id = supports_protocol_id();
        let unmarked = (!has_protocol_id).then(|| Box::new(UnmarkedAddress::new(record, &vip)));
        let changes = hands.netlink.changes(&vip.interface, vip.address);
        let carrier = Carrier::new(hands.options.carrier_delay);
        let no_fence = hands.no_fence.clone();
        Self {
            vip,
            shared: hands,
            changes,
            no_fence,
            unmarked,
            link: None,
            placed: None,
            searched: !has_protocol_id,
            urgency: Urgency::Initial,
            announced_at: Timestamp::ZERO,
            carrier,
            has_own_address: false,
            is_here: false,
            is_lent: true,
            kept: None,
            chosen_lifetime: None,
            needs_route: false,
            has_route: true,
            own_routes: OwnRoutes::default(),
            group,
            monitored_on: None,
        }
    }

    /// Sets the configured routes, which are added while this host holds the VIP.
    pub(crate) fn with_routes(mut self, routes: impl Iterator<Item = Route>) -> Self {
        self.own_routes = OwnRoutes::new(routes);
        self
    }

    /// Sets the option `address-lifetime`, which is a minimum for the VIP's `valid_lft`.
    ///
    /// A long `valid_lft` can keep the VIP on the interface after the leader's lease has expired.
    /// So the minimum applies only while our nftables rules are working, since they drop the
    /// packets of such a VIP.
    pub(crate) fn with_lifetime(mut self, lifetime: Option<Duration>) -> Self {
        self.chosen_lifetime = lifetime;
        self
    }

    /// Returns whether the interface has an address of the host itself, in the VIP's family. An
    /// address with a short lifetime does not count: it may be another daemon's VIP, which old
    /// kernels cannot tag as such.
    fn finds_own_address(&self, tables: &Tables) -> bool {
        let vip = self.vip.address;
        let link = tables.link(&self.vip.interface);
        let mut all = link
            .into_iter()
            .flat_map(|link| tables.foreign_addresses(link.index));
        all.any(|own| {
            let is_sibling = own.address != vip && own.address.is_ipv4() == vip.is_ipv4();
            is_sibling && own.outlasts_leases()
        })
    }

    /// Returns the name of an interface on which another program has added the VIP, if the network
    /// can reach that copy.
    ///
    /// All interfaces are searched, because Linux answers ARP on one interface for the addresses of
    /// another. Copies on `lo` or a dummy interface are ignored, since load balancer setups put
    /// them on every host.
    fn bypass(&self, tables: &Tables) -> Option<Arc<str>> {
        let address = self.vip.address;
        let named = tables.link(&self.vip.interface).map(|link| link.index);
        let is_local = matches!(address, IpAddr::V6(v6) if v6.is_unicast_link_local());
        let answers =
            |link: &&Link| Some(link.index) == named || link.arp && link.name != "lo" && !is_local;
        let has_copy = |link: &&Link| {
            tables
                .at(link.index, address)
                .any(|copy| !self.is_ours(copy))
        };
        let link = tables.links().filter(answers).find(has_copy)?;
        Some(link.name.as_str().into())
    }

    /// Returns whether this daemon, or an earlier process of it, added `address`.
    fn is_ours(&self, address: &Address) -> bool {
        address.is_ours()
            || self
                .unmarked
                .as_ref()
                .is_some_and(|unmarked| unmarked.is_ours(address))
    }

    fn state(&self, tables: &Tables, index: u32, vip: &Address) -> VipState {
        let address = vip.address;
        // We add VIPs as /32 or /128, but an early release may have left one with a subnet prefix,
        // such as /24. Correcting that means removing the VIP and adding it again. The removal
        // could make the kernel delete the interface's other addresses in that subnet too. So
        // report the prefix as wrong only if there are no such addresses.
        let is_wide = vip.prefix < Vip::host(address).prefix();
        let stands_free = || !is_covered(address, tables.networks(index));
        let has_lost_fence = self.kept.is_some_and(|(_, given)| given.needs_fence)
            && self.no_fence.borrow().is_some();
        if vip.dad_failed {
            VipState::Duplicate
        } else if vip.tentative {
            VipState::Tentative
        } else if self.is_lent && vip.outlasts_leases() || has_lost_fence {
            VipState::Changed
        } else if is_wide && stands_free() || tables.comes_first(index, address) {
            VipState::Misplaced
        } else {
            VipState::Usable
        }
    }

    /// Reads the state of the configured interface. If our VIP is on another interface, reads that
    /// one instead.
    fn read(&self, tables: &Tables) -> KernelView {
        let address = self.vip.address;
        let named = tables.link(&self.vip.interface);
        let elsewhere = |index: u32| named.is_none_or(|named| named.index != index);
        let carriers = || tables.carriers_of(address).map(|link| link.index);
        let placed = match self.searched {
            true => self.placed,
            false => carriers().find(|index| elsewhere(*index)),
        };
        let single = Vip::host(address).prefix();
        let seen_at = |index| {
            let vips = tables.at(index, address).map(|vip| ObservedVip {
                prefix: vip.prefix,
                ours: self.is_ours(vip),
                state: self.state(tables, index, vip),
            });
            vips.collect::<Vec<_>>()
        };
        if let Some(index) = placed.filter(|index| elsewhere(*index)) {
            let mut vips = seen_at(index);
            vips.retain(|vip| vip.ours);
            if !vips.is_empty() {
                // Our VIP is on an interface other than the configured one. Report only that copy,
                // so that removing it is the next step.
                return KernelView {
                    placed,
                    link: tables.link_at(index).cloned(),
                    has_carrier: false,
                    needs_route: false,
                    observed: Observed {
                        vips,
                        prefix: single,
                        ..Observed::default()
                    },
                };
            }
        }
        let observed = match named {
            None => Observed {
                bypass: self.bypass(tables),
                ..Observed::default()
            },
            Some(link) => Observed {
                link: Some(ObservedLink {
                    up: link.up,
                    mac: link.mac.map(|mac| mac.0),
                    moves: link.notify_peers_count,
                }),
                vips: seen_at(link.index),
                prefix: single,
                probes_first: self.shared.options.probe.is_some(),
                detects: address.is_ipv6() && self.shared.options.ipv6_dad,
                lacks_ipv6: address.is_ipv6()
                    && tables.at(link.index, address).next().is_none()
                    && ipv6_disabled(&link.name) == Some(true),
                duplicates: tables.duplicates(address),
                lacks_fence: self.no_fence.borrow().is_some(),
                bypass: self.bypass(tables),
            },
        };
        KernelView {
            placed,
            has_carrier: named.is_some_and(|link| link.carrier),
            needs_route: named
                .is_some_and(|link| needs_route(tables, link, &self.vip, |own| self.is_ours(own))),
            link: named.cloned(),
            observed,
        }
    }
}

/// The result of one read of the kernel's state for a VIP.
struct KernelView {
    placed: Option<u32>,
    /// The interface to act on.
    link: Option<Link>,
    has_carrier: bool,
    needs_route: bool,
    observed: Observed,
}

impl Kernel for LinkKernel {
    async fn observe(&mut self) -> Result<Observed, String> {
        let netlink = Arc::clone(&self.shared.netlink);
        let sight = netlink.read_fresh(|tables| {
            if let Some(unmarked) = &mut self.unmarked {
                unmarked.find_own_copy(tables, &self.vip, self.placed);
            }
            self.has_own_address = self.finds_own_address(tables);
            (
                self.read(tables),
                leftovers::is_gone(tables, self.vip.address),
            )
        });
        let (view, is_gone) = sight.await.map_err(describe)?;
        let KernelView {
            placed,
            link,
            has_carrier,
            needs_route,
            mut observed,
        } = view;
        let mut revivals = 0;
        if let Some(fence) = &self.shared.fence {
            match (observed.is_held(), &link) {
                (true, Some(link)) if !self.is_here => fence.inherit(link, self.vip.address),
                // Our VIP is gone, but another program has added the same IP on this host, and our
                // nftables rules may be dropping its packets. Wait until they have stopped. The
                // lock may be released right after this read. The next leader then pings the IP to
                // avoid a split brain, and must get a reply if this host still has it.
                (false, _) if is_gone && observed.bypass.is_some() => {
                    fence.unmute(self.vip.address).await
                }
                (false, _) if is_gone => fence.exempt(self.vip.address),
                (_, _) => {}
            }
            revivals = fence.revivals(self.vip.address);
        }
        // Ignore a brief loss of carrier only while this host has the VIP, to avoid a needless
        // failover. A host without the VIP reports the loss at once, since that interrupts nothing.
        let bears = self.carrier.seen(clock::now(), has_carrier) && observed.is_held();
        if let Some(link) = &mut observed.link {
            link.up &= has_carrier || bears;
            link.moves = link
                .moves
                .wrapping_add(self.carrier.returns())
                .wrapping_add(revivals);
        }
        if self.link != link {
            self.urgency = Urgency::Initial;
        }
        self.searched = true;
        self.placed = placed;
        self.link = link;
        self.needs_route = needs_route;
        self.keep_routes(observed.is_held());
        self.set_here(observed.is_held());
        let copy = observed.vips.iter().find(|vip| !vip.ours && self.is_here);
        let copies = &self.group.counters.copies;
        match copy {
            Some(copy) => lock(copies).insert(self.vip.address, copy.prefix),
            None => lock(copies).remove(&self.vip.address),
        };
        let is_altered = |vip: &ObservedVip| vip.state == VipState::Changed;
        if !observed.is_held() || observed.vips.iter().any(is_altered) {
            self.kept = None;
        }
        Ok(observed)
    }

    fn own_address(&self) -> OwnAddress {
        OwnAddress {
            is_there: self.has_own_address,
            carrier_delay: self.shared.options.carrier_delay,
        }
    }

    async fn apply(&mut self, step: Step) -> Result<(), String> {
        if matches!(step, Step::Add { .. }) {
            // Record this before the request, because the add may succeed even if its response is
            // lost.
            self.placed = self.link.as_ref().map(|link| link.index);
            self.urgency = Urgency::Initial;
        }
        if let Step::Add { lifetime, .. } | Step::Refresh { lifetime, .. } = step {
            self.is_lent = lifetime != KernelLifetime::Unlimited;
        }
        let Some(link) = self.link.clone() else {
            return Err(format!(
                "the interface {} does not exist",
                self.vip.interface
            ));
        };
        let muted_at = self.muted_at(step);
        let done = self.carry_out(step, &link, muted_at).await;
        if done.is_ok() && matches!(step, Step::Add { .. }) {
            self.keep_routes(true);
        }
        match (step, &done) {
            (Step::Add { .. } | Step::Refresh { .. }, Ok(())) => {
                // If nftables has no lease expiry to enforce for this VIP, delete the VIP's entry
                // from our rules, so that they do not drop its packets.
                //
                // If there was no expiry before the step, check again. The rules may have been
                // missing then, and have been restored while the step was running.
                match (&self.shared.fence, muted_at.or(self.muted_at(step))) {
                    (Some(fence), None) => fence.exempt(self.vip.address),
                    // This process does not use the nftables fence, but an earlier one may have
                    // left an entry that drops the VIP's packets. Delete it. An error means that
                    // the kernel has no such rules.
                    (None, _) if self.monitored_on.is_none() => {
                        drop(leftovers::remove(self.vip.address))
                    }
                    (_, _) => {}
                }
                self.set_here(true);
                self.guard(link.index);
            }
            (Step::Remove { .. }, Ok(())) => {
                self.set_here(false);
                self.leave();
            }
            (Step::Announce | Step::Probe, Ok(())) | (_, Err(_)) => {}
        }
        done
    }

    async fn changed(&mut self) {
        let now = clock::now();
        let deadline = self.carrier.deadline(now);
        let changes = &mut self.changes;
        let changed = async {
            match deadline {
                None => changes.next().await,
                // Boxed to keep the future small, because this case is rare.
                Some(deadline) => {
                    let borne = tokio::time::timeout(deadline.since(now), changes.next());
                    Box::pin(borne).await.unwrap_or(Ok(()))
                }
            }
        };
        let changed = tokio::select! {
            changed = changed => changed,
            // Without a fence, this channel is closed, and the error disables the branch.
            Ok(()) = self.no_fence.changed() => Ok(()),
        };
        if changed.is_err() {
            // The netlink connection is lost. Sleep to avoid spinning; the next read reports the
            // error.
            Box::pin(tokio::time::sleep(Duration::from_millis(200))).await;
        }
    }
}

impl LinkKernel {
    /// Records whether this host has the VIP. When the VIP goes away, notifies the thread that
    /// cleans up client connections, because those connections are now dead.
    fn set_here(&mut self, is_here: bool) {
        let was_here = std::mem::replace(&mut self.is_here, is_here);
        if let (true, false, Some(clients)) = (was_here, is_here, &self.shared.clients) {
            clients.left(self.vip.address);
        }
    }

    fn keep_routes(&mut self, is_held: bool) {
        self.keep_route(is_held);
        let netlink = &self.shared.netlink;
        match Vip::new(self.vip.address, self.vip.prefix).filter(|_| is_held) {
            Some(network) => self.own_routes.add(netlink, network, self.needs_route),
            None => self.own_routes.remove(netlink, self.vip.address),
        }
        let mut refused = lock(&self.group.counters.refused_routes);
        match self.own_routes.refused() {
            Some(route) => refused.insert(
                self.vip.address,
                format!("the kernel refuses the route {route}"),
            ),
            None => refused.remove(&self.vip.address),
        };
    }

    /// Adds the route to the VIP's subnet while this host has the VIP and no other address provides
    /// that route. Removes it otherwise.
    fn keep_route(&mut self, is_held: bool) {
        let wanted = is_held && self.needs_route;
        let network = Vip::new(self.vip.address, self.vip.prefix);
        let (Some(link), Some(network)) = (&self.link, network) else {
            return;
        };
        let netlink = &self.shared.netlink;
        let done = match (wanted, self.has_route) {
            // Add the route every time, because another program may have removed it.
            (true, _) => netlink.add_route(link, network),
            (false, true) => netlink.remove_route(link, network),
            (false, false) => return,
        };
        self.has_route = wanted;
        match done {
            // A missing VIP is handled at the next read.
            Ok(()) | Err(Error::NotThere(_)) => {}
            Err(error) => warn!(
                address = %self.vip.address,
                error = %Chain(&error),
                "clients in the VIP's network may get no response; give {} its own address in \
                 that network",
                link.name
            ),
        }
    }

    /// Returns the lease expiry that nftables must enforce for the VIP that `step` adds or
    /// refreshes. From that time on, nftables drops the VIP's packets. Returns `None` for other
    /// steps, and for a VIP with an unlimited lifetime.
    ///
    /// `KernelLifetime::Seconds` requests a `valid_lft` that ends within the lease, so the kernel
    /// removes the VIP by itself. nftables is then only a backup, in case a busy kernel is late. So
    /// if our nftables rules are unavailable, this returns `None`, and the step goes ahead without
    /// them.
    fn muted_at(&self, step: Step) -> Option<Timestamp> {
        let (Step::Add { lifetime, .. } | Step::Refresh { lifetime, .. }) = step else {
            return None;
        };
        match lifetime {
            KernelLifetime::MutedAt(end) => Some(end),
            KernelLifetime::Seconds(_) => self
                .shared
                .fence
                .as_ref()?
                .election_deadline(self.vip.address),
            KernelLifetime::Unlimited => None,
        }
    }

    async fn carry_out(
        &mut self,
        step: Step,
        link: &Link,
        muted_at: Option<Timestamp>,
    ) -> Result<(), String> {
        let options = self.shared.options;
        let ipv6_options = Ipv6Options {
            detects: options.ipv6_dad,
            is_source: options.is_source,
        };
        let vip = |prefix| {
            Vip::new(self.vip.address, prefix)
                .map(|vip| vip.labelled(self.vip.label.as_deref().and_then(Label::new)))
                .map(|vip| vip.with_ipv6_options(ipv6_options))
                .ok_or_else(|| {
                    format!(
                        "{} cannot have the prefix length {prefix}",
                        self.vip.address
                    )
                })
        };
        let is_refresh = matches!(step, Step::Refresh { .. });
        if let (Some(end), Some(fence)) = (muted_at, &self.shared.fence) {
            let muted = if is_refresh {
                fence.extend_lease(link, self.vip.address, end)
            } else {
                fence.mute_at(link, self.vip.address, end).await
            };
            muted.map_err(describe)?;
        }
        let now = clock::now();
        let is_pinned = self
            .shared
            .fence
            .as_ref()
            .is_some_and(|fence| fence.is_pinned(self.vip.address));
        let request = |lifetime| Request {
            lifetime,
            now,
            chosen: self.chosen_lifetime.filter(|_| is_pinned),
            has_fence: muted_at.is_some() && self.no_fence.borrow().is_none(),
        };
        let netlink = &self.shared.netlink;
        match step {
            Step::Add { prefix, lifetime } => {
                let request = request(lifetime);
                let given = request.grant()?;
                let added = netlink.add(link, vip(prefix)?, given.lifetime);
                if let (Ok(()) | Err(Error::NoAnswer(_)), Some(unmarked)) =
                    (&added, &mut self.unmarked)
                {
                    unmarked.added();
                }
                added.map_err(describe)?;
                self.keep(link, request, given);
                Ok(())
            }
            Step::Refresh { prefix, lifetime } => {
                let request = request(lifetime);
                if let Some((on, given)) = self.kept
                    && on == link.index
                    && request.is_met_by(given)
                {
                    self.keep(link, request, given);
                    return Ok(());
                }
                let given = request.grant()?;
                netlink
                    .refresh(link, vip(prefix)?, given.lifetime)
                    .map_err(describe)?;
                self.keep(link, request, given);
                Ok(())
            }
            Step::Remove { prefix } => netlink
                .remove(link, vip(prefix)?)
                .map(|_| ())
                .map_err(describe),
            Step::Announce => {
                let urgency = std::mem::replace(&mut self.urgency, Urgency::Again);
                let pause = now.since(std::mem::replace(&mut self.announced_at, now));
                let announcements = &self.shared.announcements;
                if urgency == Urgency::Again && is_routine(self.vip.address, pause) {
                    announcements.announce_routinely(link.index, self.vip.address);
                    return Ok(());
                }
                let sent = announcements.announce(link.index, self.vip.address, urgency);
                sent.await.map_err(describe)
            }
            Step::Probe => {
                self.probe_duplicate(link, options.probe.unwrap_or_default())
                    .await
            }
        }
    }

    fn keep(&mut self, link: &Link, request: Request, given: AppliedLifetime) {
        self.kept = Some((link.index, given));
        if let Some(fence) = &self.shared.fence {
            fence.cover(self.vip.address, request.covered_until(given));
        }
    }

    /// Probes whether another machine has the VIP, and fails only if one replies. If the probe
    /// cannot be sent, this host takes the VIP anyway.
    async fn probe_duplicate(&self, link: &Link, within: Duration) -> Result<(), String> {
        let address = self.vip.address;
        let asker = &self.shared.announcements.prober;
        let claims = asker
            .find_responders(link, None, address, within, |_| true)
            .await;
        match claims.map(|claims| claims.first().map(|claim| claim.mac)) {
            Ok(None) => Ok(()),
            Ok(Some(mac)) => Err(format!(
                "another machine ({mac}) responds for {address} on {}; find that machine, and \
                 remove the VIP from it",
                link.name
            )),
            Err(error) => {
                warn!(
                    %address,
                    error = %Chain(&error),
                    "cannot probe whether another machine has the VIP; continuing without the \
                     check; check that the interface is Ethernet, and that this process may \
                     open packet sockets"
                );
                Ok(())
            }
        }
    }

    fn guard(&mut self, interface: u32) {
        if self.monitored_on == Some(interface) {
            return;
        }
        self.leave();
        let conflicts = &self.shared.conflicts;
        conflicts.watch_address(interface, self.vip.address, self.group.clone());
        self.monitored_on = Some(interface);
    }

    fn leave(&mut self) {
        if let Some(interface) = self.monitored_on.take() {
            self.shared
                .conflicts
                .forget_address(interface, self.vip.address);
        }
    }
}

impl Drop for LinkKernel {
    fn drop(&mut self) {
        self.leave();
    }
}

/// Returns whether the kernel stores `IFA_PROTO` with an address (Linux 5.18). If it does, the
/// ownership records on disk are ignored.
pub(crate) fn supports_protocol_id() -> bool {
    is_at_least((5, 18))
}

/// Returns whether the kernel has this major and minor version, or a later one.
pub(crate) fn is_at_least(version: (u32, u32)) -> bool {
    let Ok(kernel) = nix::sys::utsname::uname() else {
        return false;
    };
    let release = kernel.release().to_string_lossy();
    let mut numbers = release
        .split(|c: char| !c.is_ascii_digit())
        .map(str::parse::<u32>);
    match (numbers.next(), numbers.next()) {
        (Some(Ok(major)), Some(Ok(minor))) => (major, minor) >= version,
        (_, _) => false,
    }
}

fn describe(error: Error) -> String {
    Chain(&error).to_string()
}
