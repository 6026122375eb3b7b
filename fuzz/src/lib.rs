//! Checks that bytes from outside cannot make the program do anything that it must not do.
//!
//! Each [`Target`] takes bytes that an attacker might choose. It passes them to the product through
//! the same functions that the daemon calls, and asserts what must hold for any input. If an
//! assertion fails, it panics. `fuzz/run` starts a fuzzer that searches for such bytes. The inputs
//! that it has found are kept in `corpus/`, and `cargo test` runs all of them.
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

/// A part of the program that takes bytes from outside.
#[derive(Clone, Copy, Debug)]
pub struct Target {
    /// The target's name, which is also its directory in `corpus/`.
    pub name: &'static str,
    /// Takes the bytes, and panics if an assertion fails.
    pub take: fn(&[u8]),
    /// How many bytes of memory may be allocated at once for an input.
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

    /// Runs an input, and panics if it takes more memory than it may. The memory is measured only
    /// in a program whose allocator is [`memory::Allocator`].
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
