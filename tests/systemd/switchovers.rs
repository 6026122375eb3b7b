//! Tests the PostgreSQL recipe with a client that writes throughout a series of switchovers.

use std::collections::BTreeSet;

use libtest_mimic::Trial;

use crate::hosts::Hosts;
use crate::recipes::{POSTGRES, trial};
use crate::site::Outcome;

const SWITCHOVERS: usize = 20;

const SCHEMA: &str = "sudo -u postgres psql --quiet <<'EOF'
create role app login password 'secret';
create table writes (id uuid default gen_random_uuid());
alter table writes owner to app;
EOF";

/// A script that writes through the VIP for as long as the file `writing` exists. It reconnects
/// after 100 rows or an error, and appends the ID of each acknowledged row to `acknowledged`.
const WRITER: &str = "touch writing; rm -f stopped acknowledged errors
server='host=192.168.227.200 user=app password=secret dbname=postgres sslmode=disable'
server=\"$server connect_timeout=2 tcp_user_timeout=1000 keepalives_idle=1 keepalives_interval=1\"
{
    while [ -e writing ]; do
        yes 'insert into writes default values returning id;' | head -n 100 |
            psql --no-psqlrc -qAt --set=ON_ERROR_STOP=1 \"$server\" || sleep 0.01
    done
    touch stopped
} >>acknowledged 2>>errors </dev/null &";

/// A script that waits until the client has written more rows.
const WRITES_AGAIN: &str = "rows=$(wc -l <acknowledged); sleep 0.3
[ $(wc -l <acknowledged) -gt $rows ] && echo yes";

/// A script that stops the local standby from receiving writes for two seconds.
const LAG: &str =
    "receiver=$(sudo -u postgres psql -Atc 'select pid from pg_stat_wal_receiver' 2>/dev/null)
kill -STOP $receiver
(sleep 2; kill -CONT $receiver) >/dev/null 2>&1 &";

pub(crate) fn trials() -> Vec<Trial> {
    vec![trial(
        "postgres_switchovers_lose_no_write_and_expose_no_read_only_server",
        Some("/usr/bin/pg_createcluster"),
        postgres,
    )]
}

fn postgres(hosts: &Hosts) -> Outcome {
    hosts.everywhere(POSTGRES)?;
    let blocks = hosts.blocks("PostgreSQL that is promoted with the VIP")?;
    let until_switchover = blocks
        .iter()
        .take_while(|block| !block.contains("switchover"));
    hosts.run_blocks(&Vec::from_iter(until_switchover.cloned()))?;
    hosts.run("web1", SCHEMA)?;
    hosts.run("client", WRITER)?;
    let switched = switch_over(hosts);
    hosts.run("client", "rm writing")?;
    let primary = switched?;
    hosts.shows("client", "ls stopped", "stopped")?;

    let errors = hosts.run("client", "cat errors")?;
    assert!(!errors.contains("read-only"), "{errors}");
    let stored = hosts.run(
        primary,
        "cd /; sudo -u postgres psql -Atc 'select id from writes'",
    )?;
    let acknowledged = hosts.run("client", "cat acknowledged")?;
    let [stored, acknowledged] =
        [&stored, &acknowledged].map(|ids| BTreeSet::from_iter(ids.lines()));
    let lost = acknowledged.difference(&stored).count();
    assert_eq!(lost, 0, "of {} acknowledged rows", acknowledged.len());
    Ok(())
}

/// Moves the VIP back and forth as the recipe describes, and returns the last primary. Before every
/// second switchover, the standby falls behind.
fn switch_over(hosts: &Hosts) -> Result<&'static str, Box<dyn std::error::Error>> {
    let (mut old, mut new) = ("web1", "web2");
    for round in 0..SWITCHOVERS {
        let status = format!("... {old} leads for ... {new} (this host) standby ...");
        hosts.shows(new, "vip-elector status", &status)?;
        let replication =
            "cd /; sudo -u postgres psql -Atc 'select state from pg_stat_replication'";
        hosts.shows(old, replication, "streaming")?;
        hosts.shows("client", WRITES_AGAIN, "yes")?;
        if round % 2 == 1 {
            hosts.run(new, LAG)?;
        }
        hosts.run(old, &format!("vip-elector switchover {new}"))?;
        hosts.shows("client", WRITES_AGAIN, "yes")?;
        hosts.shows(old, "pg_lsclusters --no-header", "... main 5432 down ...")?;
        hosts.run(old, "pg-copy; rm -r /var/lib/postgresql/*/main.old-*")?;
        (old, new) = (new, old);
    }
    Ok(old)
}
