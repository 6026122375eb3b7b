//! Driver: detects split brain, that is, more than one host answering for the same VIP.
//!
//! A group's additional `addresses` are not watched.

use std::net::IpAddr;
use std::ops::Range;
use std::time::{Duration, Instant};

use super::{Cluster, Error, Group, GroupClient, Host};
use crate::observer::RollCall;
use crate::observer::measure::{self, Span};
use crate::time::since_start;

/// The number of pings per round for the VIPs of groups without a probing client. More would
/// disturb the measurement.
const QUESTIONS: usize = 48;

/// The largest number of groups for which a daemon mutes an expired VIP. With more groups, a VIP
/// answers until it is removed.
const MOST_MUTED: usize = 100;

/// Starts pinging each host separately, for the VIPs that have a probing client and for those of
/// the first few groups.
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
    /// Returns the observer that pings the VIPs on each host separately.
    pub fn roll_call(&self) -> &RollCall {
        &self.roll_call
    }

    /// Starts pinging `host` for every VIP that its kernel may mute.
    ///
    /// Call this before the host's daemon dies or hangs, because a VIP that is not pinged is
    /// assumed to answer.
    pub fn ask_for_all(&self, host: &str) {
        if self.groups.len() <= MOST_MUTED {
            self.roll_call.ask_also(host, self.watched_vips());
            // A host is only recognized as muted if it has replied before, so wait for some
            // replies.
            std::thread::sleep(10 * RollCall::INTERVAL);
        }
    }

    /// Returns the longest time within `window` for which a VIP was on no host.
    pub fn gap(&self, window: Range<Instant>) -> Result<Duration, Error> {
        let mut gaps = self.for_each_group(|_, tenures| measure::gap(tenures, window.clone()))?;
        let spare = self.spare_entry().map(|spare| spare.address());
        gaps.retain(|(address, _)| Some(*address) != spare);
        Ok(longest(&gaps))
    }

    /// Returns the duration of split brain within `window`: the time for which more than one
    /// running host answered for the same VIP. With several groups, the result is the maximum.
    ///
    /// A host that has the VIP is assumed to answer, unless pings show that it was
    /// [mute](RollCall::mute). So the result includes overlaps that are shorter than the ping
    /// interval, and VIPs that are not pinged because there are too many. It also includes a host
    /// that answers without having the VIP.
    pub fn breach(&self, window: Range<Instant>) -> Result<Duration, Error> {
        Ok(longest(&self.breaches(window)?))
    }

    /// Returns each VIP that had a split brain within `window`, with the duration.
    pub fn breaches(&self, window: Range<Instant>) -> Result<Vec<(IpAddr, Duration)>, Error> {
        self.for_each_group(|address, tenures| {
            let provoked = self.provoked.iter().filter(|(its, _)| *its == address);
            let mut left_out = self.dead.clone();
            left_out.extend(provoked.map(|(_, span)| span.clone()));
            self.roll_call
                .breach(address, tenures, left_out, window.clone())
        })
    }

    /// Declares that the test deliberately puts or leaves the VIP of [the selected
    /// group](Self::group) on `host`, in addition to the leader.
    ///
    /// From now on, [breach](Self::breach) ignores `host` for that VIP. It still detects a split
    /// brain between any other two hosts.
    pub fn provoke_overlap(&mut self, host: &str) {
        let span = Span {
            host: host.into(),
            from: Instant::now(),
            until: None,
        };
        self.provoked.push((self.vip(), span));
    }

    /// Fails if there was a [split brain](Self::breach) within `window`, or if an observer has
    /// missed events.
    pub(super) fn check_promise(&self, window: Range<Instant>) -> Result<(), Error> {
        let Some(&(address, time)) = self.breaches(window)?.first() else {
            return Ok(());
        };
        let tenures = measure::tenures(&self.addresses.events()?, address);
        Err(Error::two_holders(address, time, &tenures))
    }

    /// Returns how long, within `window`, ping replies prove that more than one running host
    /// answered for the same VIP: see [`RollCall::answering`]. The result is the maximum over all
    /// pinged VIPs.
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

    /// Returns how long, within `window`, more than one running host had the same VIP on its
    /// interface, even if muted. The result is the maximum over all groups.
    pub fn overlap(&self, window: Range<Instant>) -> Result<Duration, Error> {
        let overlaps = self
            .for_each_group(|_, tenures| measure::overlap(tenures, &self.dead, window.clone()))?;
        Ok(longest(&overlaps))
    }

    /// Returns how long, within `window`, more than one running host had the same VIP or answered
    /// for it. Unlike [`breach`](Self::breach), this includes a muted VIP.
    pub fn two_holders(&self, window: Range<Instant>) -> Result<Duration, Error> {
        Ok(self
            .overlap(window.clone())?
            .max(self.answering_overlap(window)))
    }

    fn watched_vips(&self) -> impl Iterator<Item = IpAddr> {
        let spare = self.spare_entry().map(|spare| spare.address());
        self.groups.iter().map(Group::address).chain(spare)
    }

    /// Calls `judge` for each VIP, with the periods during which each host had it. Returns the
    /// nonzero results.
    fn for_each_group(
        &self,
        judge: impl Fn(IpAddr, &[Span]) -> Duration,
    ) -> Result<Vec<(IpAddr, Duration)>, Error> {
        let events = measure::by_address(&self.addresses.events()?);
        let judged = self.watched_vips().map(|address| {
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
