//! Decides through Consul or etcd which Linux host holds a virtual IP (VIP), and moves the VIP
//! there.
//!
//! This crate contains the daemon and its commands. [`vip_core`] has the decision logic,
//! [`vip_store`] talks to Consul or etcd, and [`vip_netlink`] talks to the kernel. See
//! `ARCHITECTURE.md` for an overview.
#![forbid(unsafe_code)]

pub mod cli;
pub mod clients;
pub mod commands;
pub mod config;
pub mod daemon;
pub mod doctor;
pub mod driver;
mod follow;
pub mod health;
mod history;
pub mod hooks;
mod interfaces;
pub mod logging;
pub mod operate;
pub mod peers;
mod private_etcd;
pub mod process;
pub mod runtime;
pub mod setup;
pub mod status;
mod system;
pub mod systemd;
pub mod vip;
mod wording;
