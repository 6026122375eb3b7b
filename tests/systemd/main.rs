//! Tests of the shipped systemd units, in containers that run a real systemd as PID 1 and a real
//! Consul.
//!
//! The assertions rely on what systemd, the journal, Consul and the kernel report.

mod advice;
mod ansible;
mod boot;
mod changes;
mod companion;
mod diagnosis;
mod etcd_series;
mod etcd_unit;
mod further_host;
mod go_tool;
mod health_unit;
mod hosts;
mod joined_entries;
mod journal;
mod keepalived;
mod kept_etcd;
mod kubeadm;
mod memory;
mod no_root;
mod patroni;
mod permissions;
mod promise;
mod reboot;
mod recipes;
mod removed;
mod renewal;
mod repair;
mod scripts;
mod service;
mod setup;
mod shared;
mod site;
mod switchovers;
mod template;
mod trouble;
mod upgrade;
mod walls;

use std::process::ExitCode;

use vip_lab::parts::Part;
use vip_lab::runner;

/// The daemon under test.
const DAEMON: &str = env!("CARGO_BIN_EXE_vip-elector");

fn main() -> ExitCode {
    // Start the slowest tests first, so that the run does not end with one of them running alone.
    let trials = repair::trials()
        .into_iter()
        .chain(switchovers::trials())
        .chain(go_tool::trials())
        .chain(further_host::trials())
        .chain(reboot::trials())
        .chain(setup::trials())
        .chain(shared::trials())
        .chain(joined_entries::trials())
        .chain(changes::trials())
        .chain(removed::trials())
        .chain(ansible::trials())
        .chain(permissions::trials())
        .chain(promise::trials())
        .chain(service::trials())
        .chain(etcd_series::trials())
        .chain(etcd_unit::trials())
        .chain(trouble::trials())
        .chain(diagnosis::trials())
        .chain(walls::trials())
        .chain(boot::trials())
        .chain(kept_etcd::trials())
        .chain(memory::trials())
        .chain(no_root::trials())
        .chain(health_unit::trials())
        .chain(journal::trials())
        .chain(template::trials())
        .chain(companion::trials())
        .chain(recipes::trials())
        .chain(advice::trials())
        .chain(kubeadm::trials())
        .chain(renewal::trials())
        .chain(keepalived::trials())
        .chain(scripts::trials())
        .chain(patroni::trials())
        .collect();
    runner::main(
        &[
            Part::Nspawn,
            Part::Consul,
            Part::Etcd,
            Part::Etcd34,
            Part::Etcd35,
            Part::Etcdctl,
            Part::VipManager,
            Part::Patroni,
            Part::Ansible,
        ],
        trials,
    )
}
