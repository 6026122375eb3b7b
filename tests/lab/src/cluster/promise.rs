//! Driver: finds out whether the promise was kept that at most one host answers for a virtual IP.

use std::net::IpAddr;
use std::ops::Range;
use std::time::{Duration, Instant};

use super::{Cluster, Error, Group, GroupClient, Host};
use crate::observer::RollCall;
use crate::observer::measure::{self, Span};
use crate::time::since_start;

/// How many questions in each round are about groups without a client. More would disturb what is measured.
const QUESTIONS: usize = 48;

/// In a process with more groups, no address is mute before it is removed.
const MOST_MUTED: usize = 100;

/// Starts asking each host whether it answers for the virtual IPs that clients ask for, and for those
/// of the first groups.
pub(super) fn call(
    hosts: &[Host],
    groups: &[Group],
    clients: &[GroupClient],
) -> Result<RollCall, Error> {
    let first = QUESTIONS / hosts.len().max(1);
    let hosts = hosts.iter();
    let hosts = hosts.map(|host| (host.namespace().clone(), host.port().clone()));
    let asked = clients.iter().map(|asked| &groups[asked.group]);
    let addresses = asked.chain(groups.iter().take(first)).map(Group::address);
    Ok(RollCall::start(&hosts.collect::<Vec<_>>(), addresses)?)
}

impl Cluster {
    /// Returns the observer that asks each host whether it answers for the virtual IPs.
    pub fn roll_call(&self) -> &RollCall {
        &self.roll_call
    }

    /// Asks a host from now on for every address that its kernel may mute. Call it before the host's
    /// daemon dies or hangs: an address that nobody asks for counts as answering.
    pub fn ask_for_all(&self, host: &str) {
        if self.groups.len() <= MOST_MUTED {
            self.roll_call
                .ask_also(host, self.groups.iter().map(Group::address));
            // Only who has answered can fall mute.
            std::thread::sleep(10 * RollCall::INTERVAL);
        }
    }

    /// Returns the longest time, within `window`, during which a virtual IP was on no host.
    pub fn gap(&self, window: Range<Instant>) -> Result<Duration, Error> {
        let gaps = self.for_each_group(|_, tenures| measure::gap(tenures, window.clone()))?;
        Ok(longest(&gaps))
    }

    /// Returns for how long, within `window`, the promise was broken: more than one living host had
    /// the same virtual IP and answered for it. Of all groups, the longest time counts.
    ///
    /// A host that has the virtual IP counts as answering, unless it was asked and is known to have
    /// been [mute](RollCall::mute). So nothing is excused that was too short to be asked for, nor an
    /// address that no host is asked for, because there are too many. A host that answers without
    /// having the address counts, too.
    pub fn breach(&self, window: Range<Instant>) -> Result<Duration, Error> {
        Ok(longest(&self.breaches(window)?))
    }

    /// Returns that time for each virtual IP for which the promise was broken.
    pub fn breaches(&self, window: Range<Instant>) -> Result<Vec<(IpAddr, Duration)>, Error> {
        self.for_each_group(|address, tenures| {
            let provoked = self.provoked.iter().filter(|(its, _)| *its == address);
            let mut left_out = self.dead.clone();
            left_out.extend(provoked.map(|(_, span)| span.clone()));
            self.roll_call
                .breach(address, tenures, left_out, window.clone())
        })
    }

    /// Says that the test itself gives or leaves `host` the address of [the selected group](Self::group), beside
    /// its leader. From now on, that host is no [breach](Self::breach) for that address. Any other two still are.
    pub fn provoke_overlap(&mut self, host: &str) {
        let span = Span {
            host: host.into(),
            from: Instant::now(),
            until: None,
        };
        self.provoked.push((self.vip(), span));
    }

    /// Fails if there was a [breach](Self::breach) within `window`, or if an observer cannot tell.
    pub(super) fn check_promise(&self, window: Range<Instant>) -> Result<(), Error> {
        let Some(&(address, time)) = self.breaches(window)?.first() else {
            return Ok(());
        };
        let tenures = measure::tenures(&self.addresses.events()?, address);
        Err(Error::two_holders(address, time, &tenures))
    }

    /// Returns for how long, within `window`, more than one living host answered for the same
    /// virtual IP at the same time, as far as the answers prove it: see [`RollCall::answering`]. Of
    /// all groups whose address the hosts are asked for, the longest time counts.
    pub fn answering_overlap(&self, window: Range<Instant>) -> Duration {
        let addresses = self.groups.iter().map(Group::address);
        let overlaps = addresses.map(|address| {
            measure::overlap(
                &self.roll_call.answering(address),
                &self.dead,
                window.clone(),
            )
        });
        overlaps.max().unwrap_or_default()
    }

    /// Returns for how long, within `window`, more than one living host had the same virtual IP,
    /// whether they answered for it or not. Of all groups, the longest time counts.
    pub fn overlap(&self, window: Range<Instant>) -> Result<Duration, Error> {
        let overlaps = self
            .for_each_group(|_, tenures| measure::overlap(tenures, &self.dead, window.clone()))?;
        Ok(longest(&overlaps))
    }

    /// Returns for how long, within `window`, more than one living host had the same virtual IP or
    /// answered for it. Unlike [`breach`](Self::breach), this does not excuse a muted address.
    pub fn two_holders(&self, window: Range<Instant>) -> Result<Duration, Error> {
        Ok(self
            .overlap(window.clone())?
            .max(self.answering_overlap(window)))
    }

    /// Calls `judge` for each virtual IP, with the times during which each host had it. Returns the
    /// results that are not 0.
    fn for_each_group(
        &self,
        judge: impl Fn(IpAddr, &[Span]) -> Duration,
    ) -> Result<Vec<(IpAddr, Duration)>, Error> {
        let events = measure::by_address(&self.addresses.events()?);
        let judged = self.groups.iter().map(|group| {
            let address = group.address();
            let events = events.get(&address).map_or(&[][..], Vec::as_slice);
            (address, judge(address, &measure::tenures(events, address)))
        });
        Ok(judged.filter(|(_, time)| !time.is_zero()).collect())
    }
}

impl Error {
    pub(crate) fn two_holders(address: IpAddr, time: Duration, tenures: &[Span]) -> Self {
        let seconds = |at| format!("{:.3}", since_start(at).as_secs_f64());
        let line = |tenure: &Span| {
            let until = tenure.until.map_or_else(|| "the end".to_owned(), seconds);
            format!(
                "\n  {} from {} to {until}",
                tenure.host,
                seconds(tenure.from)
            )
        };
        Self::TwoHolders {
            address,
            time,
            tenures: tenures.iter().map(line).collect(),
        }
    }
}

fn longest(times: &[(IpAddr, Duration)]) -> Duration {
    times
        .iter()
        .map(|(_, time)| *time)
        .max()
        .unwrap_or_default()
}
