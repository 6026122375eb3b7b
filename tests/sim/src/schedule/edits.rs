//! Pure: the one schedule in 32 in which an operator changes the VIP in the config file, host by
//! host, while another server uses the old or the new VIP. The hosts have the default settings, and
//! half of these schedules have other faults too. In every second one, the files lack
//! `machine-file`, so one unanswered probe frees a VIP.

use std::time::Duration;

use fastrand::Rng;

use super::scenarios::{disturbance, lasting};
use super::{CALM, Schedule, Surroundings, Timed, millis, plan};
use crate::fault::{Fault, Target};

/// The last octets of the VIP before and after the change.
const OLD: u8 = 1;
const NEW: u8 = 3;

/// How long the group may take to serve a VIP that all its hosts have configured: the probing
/// period for a new VIP, plus the wait of a host whose VIP differs from the last leader's.
const SETTLING: Duration = Duration::from_secs(26);

/// Returns whether the single-group schedule of this seed changes the VIP in the config files.
pub const fn has_edits(seed: u64) -> bool {
    seed % 32 == 18
}

pub(super) fn draw(seed: u64) -> Schedule {
    let draw = &mut Rng::with_seed(seed);
    let count = [2, 2, 3, 3][draw.usize(..4)];
    let mut hosts = plan::shipped_hosts(draw, count);
    hosts
        .iter_mut()
        .for_each(|plan| plan.shared_address = Some(OLD));
    let mut all = Vec::from_iter(0..count);
    draw.shuffle(&mut all);
    let mut story = Story {
        at: CALM + millis(draw, 2_000, 4_000),
        faults: Vec::new(),
        draw,
    };
    match story.draw.u8(..4) {
        // Another server already uses the new VIP.
        0 => story.with_other_server(NEW, |story| story.edit(&all, NEW)),
        // One host keeps its old config file, and becomes the target of a switchover.
        1 => {
            story.edit(&all[1..], NEW);
            story.at += SETTLING;
            story.step(Fault::Retire { address: OLD });
            story.step(Fault::Switchover { to: Some(all[1]) });
            story.with_other_server(OLD, |story| {
                story.step(Fault::Switchover { to: Some(all[0]) })
            });
            story.edit(&all[..1], NEW);
        }
        // The change is reverted after another server has started to use the old VIP.
        _ => {
            story.edit(&all, NEW);
            story.at += SETTLING;
            story.draw.shuffle(&mut all);
            story.with_other_server(OLD, |story| story.edit(&all, OLD));
        }
    }
    let mut faults = story.faults;
    if draw.bool() {
        let others = (0..draw.usize(1..=3)).map(|_| disturbance(draw, &hosts, &faults));
        faults.extend(Vec::from_iter(others));
    }
    Schedule {
        is_shipped: true,
        surroundings: Surroundings {
            has_plain_files: seed / 32 % 2 == 1,
            ..Surroundings::default()
        },
        ..Schedule::new(seed, hosts, faults)
    }
}

struct Story<'a> {
    draw: &'a mut Rng,
    at: Duration,
    faults: Vec<Timed>,
}

impl Story<'_> {
    fn step(&mut self, fault: Fault) {
        self.faults.push(lasting(self.at, Duration::ZERO, fault));
        self.at += millis(self.draw, 1_000, 3_000);
    }

    /// Edits the config file on each of `hosts` in order, with or without a pause in between.
    fn edit(&mut self, hosts: &[usize], address: u8) {
        for &host in hosts {
            let whom = Target::Host(host);
            self.step(Fault::Edit { whom, address });
            self.at += millis(self.draw, 0, 10_000) * u32::from(self.draw.bool());
        }
    }

    fn with_other_server(&mut self, address: u8, steps: impl FnOnce(&mut Self)) {
        let from = self.at;
        self.at += millis(self.draw, 1_000, 3_000);
        steps(self);
        self.at += millis(self.draw, 0, 14_000);
        let server = Fault::OtherServer { address };
        self.faults.push(lasting(from, self.at - from, server));
    }
}
