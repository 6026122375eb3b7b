//! Tests that `vip-elector-renew` does not cause a failover, even with a standby that would take
//! over after the shortest lock-delay. Its refusals and the other units are tested in
//! `tests/install`.

use libtest_mimic::Trial;
use vip_lab::runner::ALONE;

use crate::hosts::Hosts;
use crate::recipes::trial_of;
use crate::site::Outcome;

pub(crate) fn trials() -> Vec<Trial> {
    let name = "clients_stay_connected_to_leader_during_credential_renewal";
    vec![trial_of(("security.md", ["web1", "web2"]), name, None, vouched_for).with_kind(ALONE)]
}

const START: &str = "cat >/etc/vip-elector/vip.yml <<EOF
ip: 192.168.227.200
netmask: 24
interface: eth0
trigger-key: service/web/leader
dcs-type: consul
vip-elector: {manage-vip: true}
EOF
echo old >/etc/vip-elector/consul-token
install -D /opt/systemd/vip-elector.service.d/token.conf /etc/systemd/system/vip-elector@.service.d/token.conf
systemctl daemon-reload
systemctl start vip-elector@vip";

fn vouched_for(hosts: &Hosts) -> Outcome {
    hosts.run("web1", START)?;
    hosts.shows("web1", "consul kv get service/web/leader", "web1")?;
    hosts.run("web2", START)?;
    let is_vouched_for = || {
        hosts.shows(
            "web1",
            "vip-elector status",
            "... takes over 0.85 s later...",
        )
    };
    is_vouched_for()?;
    hosts.stay_connected_during(|| {
        hosts.everywhere(
            "echo new >/etc/vip-elector/consul-token
             /opt/systemd/vip-elector-renew
             grep new /run/credentials/vip-elector@vip.service/consul-token",
        )?;
        is_vouched_for()
    })
}
