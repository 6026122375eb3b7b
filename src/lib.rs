//! Decides through Consul which Linux host holds a virtual IP, and moves the address there.
//!
//! Each file belongs to one of three kinds of code, which `ARCHITECTURE.md` explains: **pure** (the
//! module [`election`], parts of [`vip`] and [`config`]), **driver** ([`driver`]) and **applier**
//! ([`vip::task`]).
#![forbid(unsafe_code)]

pub mod acl;
pub mod calendar;
pub mod cli;
pub mod clients;
pub mod clock;
mod command;
pub mod config;
pub mod consul;
pub mod crash;
pub mod daemon;
pub mod doctor;
pub mod driver;
pub mod election;
mod error_chain;
pub mod health;
pub mod hooks;
mod lock;
pub mod logging;
pub mod operate;
pub mod orphans;
pub mod output;
pub mod peers;
pub mod privileges;
pub mod runtime;
pub mod runtime_thread;
mod similar;
pub mod status;
pub mod store;
pub mod style;
pub mod systemd;
pub mod vip;
