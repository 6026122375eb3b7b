//! Runs the recipe for kubeadm with a real etcd. `kubeadm.sh` stands in for kubeadm and the API server.

use libtest_mimic::Trial;
use vip_lab::parts;

use crate::hosts::Hosts;
use crate::recipes::trial_of;
use crate::site::Outcome;

pub(crate) fn trials() -> Vec<Trial> {
    vec![trial_of(
        ("recipes.md", ["web1", "web2"]),
        "vip_is_up_during_kubeadm_init_and_leaves_unready_api_server",
        Some("/usr/bin/python3"),
        control_plane,
    )]
}

const INSTALL: &str = "systemctl stop consul
rm /etc/systemd/system/consul.service
install /opt/kubeadm /opt/systemd/vip-elector-renew /usr/local/sbin";

const IS_RENEWED: &str = "cmp /etc/kubernetes/pki/etcd/healthcheck-client.crt \
                          /run/credentials/vip-elector@kubernetes.service/etcd-cert.pem";

const WHO: &str = "curl --silent --max-time 2 --cacert /etc/kubernetes/pki/ca.crt \
                   https://192.168.227.200:6443/name";

/// A script that uses the daemon's client certificate to write and read the etcd key of a
/// Kubernetes Secret.
const SECRET: &str = r#"cd /run/credentials/vip-elector@kubernetes.service
key=$(printf /registry/secrets/default/test | base64)
kv() { curl -sSf -m 5 --cacert etcd-ca.pem --cert etcd-cert.pem --key etcd-key.pem https://127.0.0.1:2379/v3/kv/$1 -d "$2"; }
kv put "{\"key\": \"$key\", \"value\": \"c2VjcmV0\"}"
kv range "{\"key\": \"$key\"}""#;

fn control_plane(hosts: &Hosts) -> Outcome {
    for machine in &hosts.machines {
        std::fs::copy(parts::etcd()?, machine.path("/opt/etcd"))?;
        machine.write("/opt/kubeadm", include_str!("kubeadm.sh"))?;
    }
    hosts.everywhere(INSTALL)?;
    hosts.follow("The control plane of kubeadm")?;
    hosts.everywhere(IS_RENEWED)?;
    hosts.shows("web1", SECRET, "...c2VjcmV0...")?;
    for (unready, other) in [("web1", "web2"), ("web2", "web1")] {
        hosts.run(unready, "rm /srv/api/readyz")?;
        hosts.shows(unready, WHO, other)?;
        hosts.run(unready, "echo ok >/srv/api/readyz")?;
    }
    Ok(())
}
