//! Driver: a cable that loses packets, in one direction or both.
//!
//! Not every kernel has a queueing discipline that drops packets, and not every machine has the
//! tools for packet filters. So while a cable is degraded, the lab itself copies the frames between
//! two network devices, and drops some of them. Frames keep the kernel's metadata
//! (`PACKET_VNET_HDR`, packet(7)): between virtual hosts, checksums are left to the hardware and
//! never computed, and one "frame" may hold many segments.

use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::sync::Arc;

use nix::sys::socket::{MsgFlags, recv, send};

use super::frames::{self, Received};
use crate::random::Random;
use crate::worker::{Stop, Wake, Worker, raise_priority};

/// The percentage of packets that are lost in each direction, as seen from the host.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Losses {
    /// The loss of packets to the host.
    pub incoming: u8,
    /// The loss of packets from the host.
    pub outgoing: u8,
}

impl Losses {
    /// The host receives nothing, but others receive what it sends.
    pub const DEAF: Self = Self {
        incoming: 100,
        outgoing: 0,
    };
    /// Others receive nothing from the host, but it receives what they send.
    pub const MUTE: Self = Self {
        incoming: 0,
        outgoing: 100,
    };
    /// Drops 30 % of packets in each direction, so that about half of all round trips fail.
    pub const HEAVY: Self = Self {
        incoming: 30,
        outgoing: 30,
    };
}

/// Threads that copy frames between two devices.
#[derive(Debug)]
pub(super) struct FrameCopiers {
    _both: [Worker; 2],
}

impl FrameCopiers {
    /// Starts copying frames between `host_side` and `network_side`. Must be called on a thread
    /// inside the namespace of both devices.
    pub(super) fn start(host_side: &str, network_side: &str, losses: Losses) -> io::Result<Self> {
        let host = Arc::new(frames::open(host_side, Received::WithMetadata)?);
        let network = Arc::new(frames::open(network_side, Received::WithMetadata)?);
        let carry = |name, from: &Arc<OwnedFd>, to: &Arc<OwnedFd>, lost| {
            let (from, to) = (Arc::clone(from), Arc::clone(to));
            Worker::start(name, move |stop| carry_until(&stop, &from, &to, lost))
        };
        Ok(Self {
            _both: [
                carry("incoming", &network, &host, losses.incoming)?,
                carry("outgoing", &host, &network, losses.outgoing)?,
            ],
        })
    }
}

fn carry_until(stop: &Stop, from: &OwnedFd, to: &OwnedFd, lost: u8) {
    raise_priority();
    // A fixed seed is random enough, because the timing of the traffic decides which frame gets
    // which random number.
    let mut random = Random::new(u64::from(lost));
    let mut frame = vec![0; 1 << 17];
    while stop.wait(from, None) == Wake::Readable {
        match recv(from.as_raw_fd(), &mut frame, MsgFlags::MSG_DONTWAIT) {
            Ok(length) if !random.chance(lost) => {
                // A frame that the device does not accept is lost, as on any cable.
                let _ = send(to.as_raw_fd(), &frame[..length], MsgFlags::MSG_DONTWAIT);
            }
            // The frame is lost on purpose, or the device is down, which the kernel reports once.
            Ok(_) | Err(_) => {}
        }
    }
}
