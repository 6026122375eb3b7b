//! Applier: implements `vip-elector doctor`, which checks everything that the daemon depends on and
//! reports each problem with its remedy.
//!
//! `gather` collects the facts without changing anything, and `examine` runs the checks in order.
//! The other modules are pure: each one evaluates the facts about one subject, and [`report`]
//! formats the findings. The command works with or without a running daemon.

pub mod acl;
pub mod address;
pub mod agent;
mod arrange;
mod configuration;
pub mod consul;
mod election;
mod etcd;
mod etcd_version;
mod examine;
mod fence;
mod finding;
mod follow;
mod gather;
pub mod health;
pub mod host;
mod machine;
mod open_store;
mod owner;
mod repeats;
pub mod report;
pub(crate) mod restart;
mod service;
mod speed;
mod stalls;
mod subject;
mod verdict;

use std::{io, thread};

use thiserror::Error;
use vip_store::access::{Endpoint, StoreKind};

pub(crate) use self::examine::Examination;
use self::report::{Findings, Report, Subject};
pub(crate) use self::service::private_file_advice;
use crate::config::{Config, ProbeTarget, Problems};
use crate::daemon::store::{AccessError, AdminClient};
use crate::follow::Source;
use crate::private_etcd;

/// The process id of the daemon that runs for a group, `None` if none runs, or the reason why that
/// cannot be determined.
pub(crate) type DaemonProcess = Result<Option<u32>, String>;

/// The advice to print when the current user lacks the permission to run a check.
pub(crate) const AS_ROOT: &str = "rerun as root, with the same flags: sudo vip-elector doctor";

/// Why the doctor could not start its checks.
#[derive(Debug, Error)]
pub(crate) enum Error {
    /// The store's client could not be created from the configuration.
    #[error("cannot set up the connection to {}", crate::wording::store().title)]
    Client(#[from] AccessError),
    /// No thread could be started to look up host names.
    #[error(
        "cannot start a thread for DNS lookups; raise this user's process limit (ulimit -u), or use \
         IP addresses instead of host names"
    )]
    Thread(#[source] io::Error),
    /// The async runtime could not be created.
    #[error("cannot start the checks")]
    Runtime(#[source] io::Error),
}

/// Runs the first phase of `doctor` for one daemon's `config`, including the checks that read files
/// as the daemon's user.
///
/// Acting as that user changes the Unix groups of the whole process. So call this for every daemon
/// before any call to [`run`]. The parameters are described at the fields of [`Examination`].
///
/// # Errors
///
/// Fails if the checks cannot be started at all.
pub(crate) fn prepare(
    config: Config,
    mistakes: Option<Problems>,
    rejected: Option<Config>,
    user: Option<(u32, u32)>,
) -> Result<Examination, Error> {
    let stops = gather::health::stops_of_keepalived(&config, user).map_err(Error::Runtime)?;
    check_dns_thread(&config)?;
    let host = gather::host::gather(&config);
    Ok(Examination {
        service: gather::service::gather(&config, &host),
        config,
        mistakes,
        rejected,
        user,
        stops,
        host,
    })
}

/// Runs the remaining checks, which wait for the store, the network and the health check. Several
/// daemons can be examined at once, each on its own thread.
///
/// # Errors
///
/// Fails if the checks cannot be started at all.
pub(crate) fn run(
    examination: &Examination,
    store: Result<AdminClient, AccessError>,
    host_name: &str,
) -> Result<Report, Error> {
    let config = &examination.config;
    crate::wording::choose(config.wording());
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(Error::Runtime)?;
    let client = store?;
    let findings = match Source::of(config, client.clone()) {
        Some(source) => examine::follower::run(examination, runtime, &source),
        None => examine::elector::run(examination, runtime, &client, host_name),
    };
    let managed = config.groups.iter().filter(|group| !group.is_witness);
    Ok(Report {
        version: env!("CARGO_PKG_VERSION"),
        groups: config.groups.len(),
        addresses: managed.map(|group| group.vips.len()).sum(),
        findings: findings.map_err(Error::Runtime)?.done(),
    })
}

/// Returns a problem finding for each vip-elector service that failed to start.
///
/// The other checks may not reveal the cause, because root can read files that a service cannot.
pub(crate) fn failed_start_findings(failures: &[String]) -> Vec<report::Finding> {
    let mut findings = Findings::of(None);
    for failure in failures {
        let starts = "fix this error, and systemd will start the service again";
        let remedy = if failure.contains(private_etcd::KEY) {
            format!(
                "{starts}; to let the service read the key, {}",
                service::private_key_advice()
            )
        } else if crate::wording::store().is_private {
            starts.to_owned()
        } else {
            format!(
                "{starts}; if it cannot read a password or key file, install the drop-in secrets.conf"
            )
        };
        findings.problem(Subject::Service, failure, remedy);
    }
    findings.done()
}

/// Returns a problem finding for each other vip-elector service on this host that is enabled but
/// not running.
pub(crate) fn stopped_service_findings(
    services: &[crate::status::verdict::Reason],
) -> Vec<report::Finding> {
    let mut findings = Findings::of(None);
    for service in services {
        findings.problem(Subject::Service, &service.what, &service.remedy);
    }
    findings.done()
}

/// Checks that a thread can be spawned for DNS lookups, if any store endpoint or health check URL
/// contains a host name. Tokio would panic if it could not spawn that thread.
fn check_dns_thread(config: &Config) -> Result<(), Error> {
    let has_name = |url: &url::Url| url.domain().is_some();
    let mut endpoints = config.access.endpoints.iter();
    let mut probed = config.checks().into_iter();
    if endpoints.any(|endpoint| matches!(endpoint, Endpoint::Http(url) if has_name(url)))
        || probed.any(|part| matches!(part, ProbeTarget::Url(url) if has_name(url)))
    {
        let thread = thread::Builder::new().spawn(|| {}).map_err(Error::Thread)?;
        let _ = thread.join();
    }
    Ok(())
}

/// Returns the store's name as it is written in a sentence.
const fn store_title(store: StoreKind) -> &'static str {
    match store {
        StoreKind::Consul => "Consul",
        StoreKind::Etcd => "etcd",
    }
}

#[cfg(test)]
mod tests;
