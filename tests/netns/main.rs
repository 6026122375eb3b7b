//! Fault-injection tests of the daemon on virtual hosts (network namespaces) with a real Consul or
//! etcd.
//!
//! The assertions rely on observers that are independent of the daemon: the kernel's address
//! events, a client, and the store's HTTP API.

mod config;
mod daemon;
mod failover;
mod groups;
mod health;
mod network;
mod operate;
mod other_programs;
mod patroni;
mod single_host;
mod status;
mod store;
mod vip;

use std::process::ExitCode;

use vip_lab::cluster::Program;
use vip_lab::parts::Part;
use vip_lab::runner;

/// The daemon under test.
const DAEMON: &str = env!("CARGO_BIN_EXE_vip-elector");

/// `LockFlagValue` of Consul's `api/lock.go`.
const LOCK_FLAG: u64 = 3_304_740_253_564_472_344;

/// Returns the daemon command with the longer timings that `init` configures. Multi-host tests use
/// it unless they test the lease itself.
fn site_daemon() -> Program {
    Program::manager(DAEMON).with_site_times()
}

fn main() -> ExitCode {
    let modules = [
        failover::leader_faults::trials(),
        patroni::real_cluster::trials(),
        patroni::mock_cluster::trials(),
        status::verdict_predictions::trials(),
        groups::many::trials(),
        failover::on_etcd::trials(),
        store::restore_and_migrate::trials(),
        network::arp_inspection::trials(),
        daemon::adoption::trials(),
        status::hidden_defects::trials(),
        config::drift::trials(),
        failover::fast_takeover::trials(),
        failover::handover::trials(),
        operate::pause::trials(),
        failover::lock_delay::trials(),
        store::slow_store::trials(),
        network::cut_off::trials(),
        network::dead_ports::trials(),
        vip::busy_kernel::trials(),
        vip::fence::trials(),
        failover::membership::trials(),
        health::failed_service::trials(),
        health::check_states::trials(),
        health::changed_checks::trials(),
        health::prefer_mode::trials(),
        status::http_endpoints::trials(),
        network::unreachable_vip::trials(),
        vip::untagged_addresses::trials(),
        network::dropped_claims::trials(),
        status::haproxy::trials(),
        network::tcp_clients::trials(),
        network::postgres_clients::trials(),
        operate::drain_and_switchover::trials(),
        failover::forced::trials(),
        other_programs::migration::trials(),
        other_programs::keepalived_import::trials(),
        config::wrong_vip_or_key::trials(),
        network::duplicate_vips::trials(),
        config::new_addresses::trials(),
        config::removed_vips::trials(),
        failover::old_holder_probe::trials(),
        vip::interference::trials(),
        daemon::simultaneous_stops::trials(),
        daemon::shutdown::trials(),
        patroni::simulated_primary::trials(),
        failover::lost_lock::trials(),
        daemon::single_leader::trials(),
        network::carrier_and_conflicts::trials(),
        vip::address_changes::trials(),
        daemon::session_record::trials(),
        daemon::privileges::trials(),
        operate::host_list::trials(),
        vip::routes::trials(),
        health::port_check::trials(),
        operate::history::trials(),
        daemon::hooks::trials(),
        daemon::before_hooks::trials(),
        patroni::hetzner::trials(),
        patroni::moved_store::trials(),
        operate::doctor::trials(),
        store::tokens::trials(),
        store::certificates::trials(),
        config::reload::trials(),
        groups::independence::trials(),
        groups::entries::trials(),
        other_programs::vip_manager::trials(),
        patroni::single_follower::trials(),
    ];
    let trials = modules.into_iter().flatten().collect();
    let parts = [
        Part::Consul,
        Part::Etcd,
        Part::Etcd34,
        Part::Etcdctl,
        Part::VipManager,
        Part::VipManager2,
        Part::Promtool,
        Part::Postgres,
        Part::Patroni,
    ];
    runner::main_with_priority(&parts, trials)
}
