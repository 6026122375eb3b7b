//! Pure: everything that vip-elector decides about locks and addresses.
//!
//! Time and randomness are arguments, and what is to be done is a result. The crate has no standard library, so it
//! cannot read a clock, open a file or a socket, or start a thread.
#![cfg_attr(not(test), no_std)]
#![forbid(unsafe_code)]

extern crate alloc;

pub mod election;
pub mod follow;
pub mod sharing;
pub mod vip;
