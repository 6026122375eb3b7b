//! Applier: the part of `join` that takes the addresses over from a running keepalived.

use anyhow::{anyhow, ensure};

use super::etcd::Etcd;
use super::group::Group;
use super::retry::retry;
use super::site::JoinFile;
use super::{checks, say, system};

/// Names this host as the first leader. Each other host must run the group, because its `join` has then seen that keepalived is off there.
pub(super) async fn prepare(
    join: &JoinFile,
    etcd: &Etcd<'_>,
    groups: &[&Group],
) -> anyhow::Result<()> {
    for group in groups {
        for host in join.neighbours().filter(|machine| !machine.is_witness) {
            let runs = retry(async || {
                let hosts = etcd
                    .running()
                    .await?
                    .remove(&group.name)
                    .unwrap_or_default();
                ensure!(
                    hosts.contains(&host.name),
                    "{} does not run {}",
                    host.name,
                    group.trigger_key()
                );
                Ok(())
            })
            .await;
            runs.map_err(|why| anyhow!("{why}; leave keepalived running here, join {} with its newest file, and repeat this command", host.name))?;
        }
    }
    say("all machines have joined; preparing to take over from keepalived");
    let program = std::env::current_exe()?;
    for group in groups {
        let arguments = [
            "switchover",
            &join.machine.name,
            "--daemon",
            &group.trigger_key(),
        ];
        let asked = retry(async || system::run(&program.to_string_lossy(), &arguments)).await;
        asked.map_err(|error| {
            anyhow!("{error:#}\nleave keepalived running, mend that, and run join again")
        })?;
    }
    let scripts = checks::stop_scripts().join("\n  ");
    if !scripts.is_empty() {
        say(format!(
            "FIRST take these lines out, or keepalived's stop runs them and may end your service:\n  {scripts}\nThen: sudo systemctl reload keepalived\n"
        ));
    }
    say(
        "keepalived still has the address. If it is off on all other machines, stop it here: sudo systemctl disable --now keepalived\n\
         Then take the address out of keepalived.conf on all machines, or put that file aside.",
    );
    Ok(())
}
