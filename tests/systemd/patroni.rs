//! Runs the recipes of docs/patroni.md on hosts with a real systemd, Patroni, PostgreSQL and vip-manager.

use libtest_mimic::Trial;
use vip_lab::parts;

use crate::hosts::{Hosts, copy};
use crate::recipes::trial_of;
use crate::site::Outcome;

pub(crate) fn trials() -> Vec<Trial> {
    vec![
        trial(
            "new_vip_follows_patroni_through_switchover_and_stop",
            new_address,
        ),
        trial(
            "follower_replaces_vip_manager_without_breaking_connections",
            |hosts| replace(hosts, ""),
        ),
        trial(
            "follower_replaces_vip_manager_whose_unit_deletes_vip_on_stop",
            |hosts| {
                replace(
                    hosts,
                    "ExecStopPost=-/bin/ip address del 192.168.227.200/24 dev eth0",
                )
            },
        ),
    ]
}

fn trial(name: &str, test: fn(&Hosts) -> Outcome) -> Trial {
    let test = move |hosts: &Hosts| start_patroni(hosts).and_then(|()| test(hosts));
    trial_of(
        ("patroni.md", ["db1", "db2"]),
        name,
        Some("/usr/bin/pg_createcluster"),
        test,
    )
}

/// Makes db1 the primary, and db2 its replica.
fn start_patroni(hosts: &Hosts) -> Outcome {
    let patroni = parts::patroni()?;
    for (machine, role) in hosts.machines.iter().zip(["primary", "replica"]) {
        let (name, directory) = (
            machine.network().name(),
            patroni.ancestors().nth(2).ok_or("no folder")?,
        );
        copy(directory, &machine.path("/opt/patroni"))?;
        hosts.run(name, PATRONI)?;
        hosts.shows(
            name,
            &format!("curl -sfo /dev/null http://127.0.0.1:8008/{role}"),
            "",
        )?;
    }
    Ok(())
}

const PATRONI: &str = "address=192.168.227.1${HOSTNAME#db}
install --directory --owner=postgres --mode=700 /var/lib/postgresql
cat >/etc/patroni.yml <<EOF
scope: pg
name: $HOSTNAME
consul: {host: '127.0.0.1:8500'}
watchdog: {mode: 'off'}
restapi: {listen: '0.0.0.0:8008', connect_address: '$address:8008'}
bootstrap:
  initdb: [no-sync, {locale: C}, {wal-segsize: '1'}]
  dcs: {ttl: 20, loop_wait: 2, retry_timeout: 3, failsafe_mode: true}
postgresql:
  listen: 0.0.0.0:5432
  connect_address: $address:5432
  bin_dir: $(ls -d /usr/lib/postgresql/*/bin | tail -n 1)
  data_dir: /var/lib/postgresql/data
  pgpass: /var/lib/postgresql/pgpass
  basebackup: [{checkpoint: fast}, no-sync]
  authentication: {superuser: {username: postgres}, replication: {username: postgres}}
  pg_hba: [local all all trust, host all all all trust, host replication all all trust]
  parameters: {test.host: $HOSTNAME, unix_socket_directories: /tmp, shared_buffers: 16MB, fsync: 'off'}
EOF
cat >/etc/systemd/system/patroni.service <<EOF
[Service]
User=postgres
KillMode=process
ExecStart=/opt/patroni/bin/patroni /etc/patroni.yml
EOF
systemctl daemon-reload
systemctl start patroni";

/// A script that sets up vip-manager as the recipe expects to find it, with a config file that only
/// postgres can read. `STOP` is a placeholder for an extra line in its unit.
const VIP_MANAGER: &str = "mkdir -p /etc/default
install --owner=postgres --mode=600 /dev/stdin /etc/default/vip-manager.yml <<EOF
ip: 192.168.227.200
netmask: 24
interface: eth0
trigger-key: /service/pg/leader
trigger-value: $HOSTNAME
dcs-type: consul
dcs-endpoints: [http://127.0.0.1:8500]
EOF
cat >/etc/systemd/system/vip-manager.service <<EOF
[Service]
ExecStart=/usr/local/bin/vip-manager --config=/etc/default/vip-manager.yml
STOP
[Install]
WantedBy=multi-user.target
EOF
systemctl daemon-reload
systemctl enable --now vip-manager";

/// Waits until a client that connects to the VIP reaches a writable PostgreSQL on `host`.
fn writes_to(hosts: &Hosts, host: &str) -> Outcome {
    let server =
        "host=192.168.227.200 user=postgres connect_timeout=2 target_session_attrs=read-write";
    hosts.shows(
        "client",
        &format!("psql '{server}' -XAtc 'show test.host'"),
        host,
    )
}

fn switch_over(hosts: &Hosts, from: &str, to: &str) -> Outcome {
    let order = format!(r#"{{"leader": "{from}", "candidate": "{to}"}}"#);
    hosts.shows(
        from,
        &format!("curl -s -d '{order}' http://127.0.0.1:8008/switchover"),
        "Successfully ...",
    )?;
    writes_to(hosts, to)?;
    hosts.shows(from, "ip -brief address show to 192.168.227.200", "")
}

fn new_address(hosts: &Hosts) -> Outcome {
    hosts.follow("A new VIP")?;
    writes_to(hosts, "db1")?;
    // Connections must survive both a reload and a kill with restart, which is what an upgrade
    // does.
    hosts.stay_connected_during(|| {
        hosts.run("db1", "systemctl reload vip-elector-follow@pg; systemctl kill -s KILL vip-elector-follow@pg; sleep 5")?;
        hosts.shows("db1", "systemctl show -P NRestarts vip-elector-follow@pg", "1")
    })?;
    switch_over(hosts, "db1", "db2")?;
    hosts.shows(
        "db2",
        "curl -s http://127.0.0.1:8008/cluster",
        "... \"streaming\"...",
    )?;
    // Stop both services together, as a system shutdown does.
    hosts.run("db2", "systemctl stop patroni vip-elector-follow@pg")?;
    writes_to(hosts, "db1")?;
    // With an invalid config file, the unit must fail instead of restarting in a loop.
    hosts.run("db2", "echo 'interval: soon' >>/etc/vip-elector/follow/pg.yml; ! systemctl start vip-elector-follow@pg")?;
    hosts.shows(
        "db2",
        "systemctl show -P ActiveState vip-elector-follow@pg",
        "failed",
    )
}

/// Runs the recipe with a wrong trigger key in the config file, without `set -e`, as if pasted into
/// a shell. The running vip-manager still has the right key, and the recipe must not stop it.
fn ends_at_a_wrong_file(hosts: &Hosts) -> Outcome {
    let blocks = hosts.blocks("Replace vip-manager")?;
    let recipe = blocks
        .iter()
        .find_map(|block| block.strip_prefix("sh\n"))
        .ok_or("no recipe")?;
    hosts.everywhere(&format!(
        "sed -i s,/service/,/other/, /etc/default/vip-manager.yml
        set +e\n{recipe}\nset -e
        systemctl is-active vip-manager
        sed -i s,/other/,/service/, /etc/default/vip-manager.yml"
    ))
}

fn replace(hosts: &Hosts, stop: &str) -> Outcome {
    hosts.everywhere(&VIP_MANAGER.replace("STOP", stop))?;
    writes_to(hosts, "db1")?;
    hosts.stay_connected_during(|| {
        ends_at_a_wrong_file(hosts)?;
        hosts.follow("Replace vip-manager")?;
        // Wait longer than the lifetime that the daemon sets on the VIP when it takes it over.
        hosts
            .run("db1", "systemctl reload vip-elector-follow@pg; sleep 6")
            .map(drop)
    })?;
    switch_over(hosts, "db1", "db2")
}
