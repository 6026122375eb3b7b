//! Fuzz targets for every part of the daemon that reads untrusted bytes.
//!
//! Each [`Target`] passes its input to the same functions that the daemon calls, and panics if an
//! invariant is violated. `fuzz/run` starts a fuzzer that searches for such inputs. The inputs that
//! it has found are kept in `corpus/`, and `cargo test` runs all of them.
#![forbid(unsafe_code)]

pub mod etcd;
pub mod memory;

mod configuration;
mod consul;
mod datagram;
mod election;
mod frames;
mod http;
mod keepalived;
mod kernel;
mod operate;
mod question;
mod runtime;
mod text;

/// A fuzz target: one part of the daemon that reads untrusted bytes.
#[derive(Clone, Copy, Debug)]
pub struct Target {
    /// The target's name, which is also its directory in `corpus/`.
    pub name: &'static str,
    /// Runs one input, and panics if an invariant is violated.
    pub take: fn(&[u8]),
    /// The limit for the peak memory that one input may allocate, in bytes.
    pub memory: usize,
}

const MIB: usize = 1024 * 1024;

/// All targets.
pub const TARGETS: [Target; 11] = [
    Target {
        name: "configuration",
        take: configuration::take,
        memory: 16 * MIB,
    },
    Target {
        name: "consul",
        take: consul::take,
        memory: 8 * MIB,
    },
    Target {
        name: "etcd",
        take: etcd::take,
        memory: 8 * MIB,
    },
    Target {
        name: "http",
        take: http::take,
        memory: 8 * MIB,
    },
    Target {
        name: "datagram",
        take: datagram::take,
        memory: MIB,
    },
    Target {
        name: "frames",
        take: frames::take,
        memory: MIB,
    },
    Target {
        name: "keepalived",
        take: keepalived::take,
        memory: 64 * MIB,
    },
    Target {
        name: "kernel",
        take: kernel::take,
        memory: 4 * MIB,
    },
    Target {
        name: "operate",
        take: operate::take,
        memory: 8 * MIB,
    },
    Target {
        name: "question",
        take: question::take,
        memory: MIB,
    },
    Target {
        name: "runtime",
        take: runtime::take,
        memory: 4 * MIB,
    },
];

impl Target {
    /// Finds a target by its name.
    pub fn named(name: &str) -> Option<Self> {
        TARGETS.into_iter().find(|target| target.name == name)
    }

    /// Runs one input, and panics if it exceeds the target's memory limit. Memory is only measured
    /// if the global allocator is [`memory::Allocator`].
    pub fn check(&self, input: &[u8]) {
        let taken = memory::taken_by(|| (self.take)(input));
        assert!(
            taken <= self.memory,
            "{} bytes of input took {taken} bytes of memory, and may take {}",
            input.len(),
            self.memory
        );
    }
}
