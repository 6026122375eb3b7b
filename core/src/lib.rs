//! Pure: vip-elector's decisions about locks and virtual IPs (VIPs), without any I/O.
//!
//! Time and randomness are passed in as arguments, and actions are returned as values. The crate is
//! `no_std`, so it cannot read a clock, open a file or a socket, or start a thread.
#![cfg_attr(not(test), no_std)]
#![forbid(unsafe_code)]

extern crate alloc;

pub mod election;
pub mod follow;
pub mod sharing;
pub mod vip;
