//! Applier: carries out one action of a fault.

use super::action::{FaultAction, LockChange};
use super::entries;
use crate::cluster::{Cluster, Error};

/// Carries out `deed` for a fault of `host`, in a cluster with this `leader`.
pub(super) fn act(
    cluster: &mut Cluster,
    deed: FaultAction,
    host: &str,
    leader: &str,
) -> Result<(), Error> {
    match deed {
        FaultAction::Strike => cluster.kill_supervised_daemon(host),
        FaultAction::Kill => cluster.kill_daemon(host),
        FaultAction::Start => cluster.start_daemon(host),
        FaultAction::StartSecond => cluster.start_second_daemon(host),
        FaultAction::Freeze => cluster.freeze_daemon(host),
        FaultAction::Thaw => cluster.thaw_daemon(host),
        FaultAction::Reload => cluster.reload_daemon(host),
        FaultAction::StallLog(time) => cluster.stall_log(host, time),
        FaultAction::ForbidTasks => cluster.forbid_tasks(host),
        FaultAction::AllowTasks => cluster.allow_tasks(host),
        FaultAction::FailCheck => cluster.fail_check(host),
        FaultAction::HealCheck => cluster.heal_check(host),
        FaultAction::DiscardCheckOutput(discards) => cluster.discard_check_output(host, discards),
        FaultAction::DeregisterCheck => cluster.deregister_check(host),
        FaultAction::ReloadConsul => cluster.reload_consul(host),
        FaultAction::Crash => cluster.crash(host),
        FaultAction::Reboot => cluster.reboot(host),
        FaultAction::Partition => cluster.partition(host),
        FaultAction::CutOff(network) => cluster.cut_off(host, network),
        FaultAction::TakeCarrier => cluster.take_carrier(host),
        FaultAction::GiveCarrier => cluster.give_carrier(host),
        FaultAction::FlushAddresses => cluster.flush_addresses(host),
        FaultAction::RestoreAddresses => cluster.restore_addresses(host),
        FaultAction::Degrade(losses) => cluster.degrade(host, losses),
        FaultAction::Reconnect => cluster.reconnect(host),
        FaultAction::StopStore => cluster.stop_store(host),
        FaultAction::DismissConsul => cluster.make_consul_leave(host),
        FaultAction::StartStore => cluster.start_store(host),
        FaultAction::Trouble(trouble) => cluster.set_proxy_fault(host, trouble),
        FaultAction::TroubleForAll(trouble) => {
            for host in cluster.hosts() {
                host.proxy().set(trouble);
            }
            Ok(())
        }
        FaultAction::FillDisk => cluster.fill_disk(host),
        FaultAction::EmptyDisk => cluster.empty_disk(host),
        FaultAction::StepClock(seconds) => cluster.step_clock(host, seconds),
        FaultAction::RestartStore(number) => {
            let host = cluster.hosts()[number].name().to_owned();
            cluster.stop_store(&host)?;
            cluster.start_store(&host)
        }
        FaultAction::KillEveryStore => cluster.kill_every_store(),
        FaultAction::StartEveryStore => cluster.start_every_store(),
        FaultAction::Meddle(LockChange::Delete) => cluster.delete_key(),
        FaultAction::Meddle(LockChange::Erase) => cluster.delete_lock(),
        FaultAction::Meddle(LockChange::Overwrite) => cluster.overwrite_key(),
        FaultAction::Meddle(LockChange::Destroy) => cluster.destroy_session(),
        FaultAction::FailLocalHealth => cluster.fail_local_health(host),
        FaultAction::HealLocalHealth => cluster.heal_local_health(host),
        FaultAction::FailGroupCheck(check) => {
            let (host, group) = entries::resolve(cluster, host, check);
            cluster.fail_group_check(host, group)
        }
        FaultAction::HealGroupCheck(check) => {
            let (host, group) = entries::resolve(cluster, host, check);
            cluster.heal_group_check(host, group)
        }
        FaultAction::AddEntry(places) | FaultAction::RemoveEntry(places) => {
            let host = entries::host_after(cluster, host, places).to_owned();
            cluster.list_spare_entry(&host, matches!(deed, FaultAction::AddEntry(_)))
        }
        FaultAction::Elect => cluster.switch_over(host),
        FaultAction::ElectNobody => cluster.switch_over("nobody"),
        // Without a group's name, the command would move all groups of the shared file.
        FaultAction::SwitchOver if cluster.shared_file().is_some() => {
            let key = cluster.key().to_owned();
            cluster.run_command(host, &["switchover", host, &key])
        }
        FaultAction::SwitchOver => cluster.run_command(host, &["switchover", "--to", host]),
        FaultAction::Drain => cluster.run_command(host, &["drain", host, "--force"]),
        FaultAction::Resume => cluster.run_command(host, &["resume", host]),
        FaultAction::DeleteCandidate => cluster.delete_candidate(host),
        FaultAction::Maintain => cluster.begin_maintenance(host),
        FaultAction::Release => cluster.end_maintenance(host),
        FaultAction::ForgetService => cluster.forget_service(host),
        FaultAction::Deafen => cluster.cut_heartbeats(leader, host),
        FaultAction::Silence => cluster.cut_heartbeats(host, leader),
        FaultAction::Gag => cluster.cut_all_heartbeats(host),
        FaultAction::HealHeartbeats => cluster.heal_heartbeats(),
        FaultAction::Wait
        | FaultAction::ExpectNoAddress
        | FaultAction::ExpectGroupGone(_)
        | FaultAction::ExpectEntryServed => Ok(()),
    }
}
