//! Tests of `health-port` with a service that listens on only IPv4 or only IPv6.

use std::error::Error;
use std::net::TcpListener;

use libtest_mimic::Trial;
use vip_lab::cluster::{Cluster, Host};

use crate::single_host::{lead, run, until_up};

pub(crate) fn trials() -> Vec<Trial> {
    vec![Trial::test(
        "health_port_on_localhost_works_with_ipv4_or_ipv6",
        || run(localhost),
    )]
}

fn localhost(_: &Cluster, host: &Host) -> Result<(), Box<dyn Error>> {
    let service = host
        .namespace()
        .enter(|| TcpListener::bind("[::1]:5432"))??;
    let _daemon = lead(
        host,
        &["--health-port=localhost:5432", "--health-interval=200ms"],
    )?;
    drop(service);
    until_up(host, false)?;
    let _service = host
        .namespace()
        .enter(|| TcpListener::bind("127.0.0.1:5432"))??;
    until_up(host, true)
}
