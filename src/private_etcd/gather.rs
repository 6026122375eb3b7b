//! Applier: collects the facts for diagnosing the local etcd member. Anything that the current user
//! may not read is assumed to be healthy.

use std::fs;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::thread::sleep;
use std::time::{Duration, SystemTime};

use nix::time::ClockId;
use openssl::x509::X509;
use vip_base::file;
use vip_store::access::Tls;
use vip_store::validity::Validity;

use super::diagnosis::{Data, EtcdFacts, Member, RunState, Unit, WrongSource};
use super::exit_cause::{self, ExitCause};
use super::{CA, CERTIFICATE, DATA, ETCD, SETTINGS};
use crate::interfaces::lacks_address;
use crate::system::disk::Disk;
use crate::system::{self, etcd};

const LOG: &str = "member/wal";

pub(super) fn facts(daemon: Option<&str>, members: &[SocketAddr]) -> EtcdFacts {
    let own = own_address();
    EtcdFacts {
        now: SystemTime::now(),
        certificates: [CERTIFICATE, CA].into_iter().filter_map(validity).collect(),
        lost_address: own.filter(|own| lacks_address(*own)),
        wrong_source: own.filter(|_| checks_source()).and_then(|own| {
            members.iter().find_map(|&to| {
                let used = wrong_source(own, to)?;
                Some(WrongSource {
                    own,
                    to: to.ip(),
                    used,
                })
            })
        }),
        member: (Path::new(SETTINGS).exists() || has_log().unwrap_or_default())
            .then(member)
            .flatten(),
        daemon: daemon.and_then(unit),
    }
}

/// Returns whether etcd verifies a peer's source address against its certificate. The operator may
/// have disabled that, with a setting whose prefix differs between etcd versions.
fn checks_source() -> bool {
    let settings = file::read_text(SETTINGS).unwrap_or_default();
    !settings.lines().any(|line| {
        line.starts_with("ETCD_") && line.ends_with("PEER_SKIP_CLIENT_SAN_VERIFICATION=true")
    })
}

fn own_address() -> Option<IpAddr> {
    address_in(&X509::from_pem(&file::read(CERTIFICATE).ok()?).ok()?)
}

/// Returns the source address that this machine would use to reach `to`, if it is not `own`. etcd
/// rejects a peer whose source address is not in its certificate. No packet is sent.
pub(crate) fn wrong_source(own: IpAddr, to: SocketAddr) -> Option<IpAddr> {
    let socket = UdpSocket::bind(if own.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" }).ok()?;
    socket.connect(to).ok()?;
    Some(socket.local_addr().ok()?.ip()).filter(|source| *source != own && to.ip() != own)
}

/// Returns the first IP address among a certificate's subject alternative names.
pub(crate) fn address_in(certificate: &X509) -> Option<IpAddr> {
    certificate.subject_alt_names()?.iter().find_map(|name| {
        let bytes = name.ipaddress()?;
        let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
        v4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from))
            .ok()
    })
}

fn validity(path: &str) -> Option<Validity> {
    Validity::of_ca(&Tls {
        verify: true,
        roots: vec![file::read(path).ok()?],
        identity: None,
        server_name: None,
    })
}

fn member() -> Option<Member> {
    let mut unit = unit(ETCD)?;
    if unit.run == RunState::Crashing && keeps_running(unit.pid) {
        unit.run = RunState::Running;
    }
    let disk = Disk::of(DATA);
    // Read many lines, because a Go panic can print hundreds, but only recent ones, because an old
    // crash may have had a different cause.
    let journal = [
        "journalctl",
        "--boot",
        "--quiet",
        "--all",
        "--output=cat",
        "--reverse",
        "--lines=3000",
        "--since=-2min",
        "--unit",
        ETCD,
    ];
    let exit_cause = (unit.run == RunState::Crashing)
        .then(|| exit_cause::find(&system::output_of(&journal).ok()?))
        .flatten();
    Some(Member {
        has_binary: etcd::binary().is_some(),
        inaccessible_binary: etcd::inaccessible_binary(),
        version: (exit_cause == Some(ExitCause::UnknownEntry))
            .then(etcd::installed_version)
            .and_then(Result::ok),
        exit_cause,
        unit,
        data: data(),
        free_bytes: disk.map(|disk| disk.free_bytes),
        // This flag is used only to explain a crash, and is not reported by itself. A healthy disk
        // also appears read-only if this command runs in a sandbox, such as a monitoring agent's.
        is_read_only: disk.is_some_and(|disk| disk.is_read_only),
    })
}

/// Returns whether the process `pid` keeps running as `etcd` for two seconds. This avoids reporting
/// a member that was just fixed as still crashing.
fn keeps_running(pid: u32) -> bool {
    (0..20).all(|_| {
        sleep(Duration::from_millis(100));
        fs::read(format!("/proc/{pid}/comm")).is_ok_and(|name| name == b"etcd\n")
    })
}

/// Returns whether the etcd member has a WAL file. etcd creates the WAL directory and its first
/// file atomically.
pub(crate) fn has_log() -> io::Result<bool> {
    let is_segment = |file: fs::DirEntry| file.path().extension().is_some_and(|end| end == "wal");
    Ok(fs::read_dir(Path::new(DATA).join(LOG))?
        .flatten()
        .any(is_segment))
}

fn data() -> Data {
    let log = Path::new(DATA).join(LOG);
    let owner = |path: &Path| fs::metadata(path).ok().map(|found| found.uid());
    match has_log() {
        Ok(true) if !Path::new(SETTINGS).exists() => Data::WithoutSettings,
        Ok(false) => Data::Missing,
        Err(error) if error.kind() == ErrorKind::NotFound => Data::Missing,
        Ok(true) if owner(&log) != owner(Path::new(DATA)) => Data::OfAnotherUser,
        Ok(true) | Err(_) => Data::Present,
    }
}

fn unit(name: &str) -> Option<Unit> {
    let shown = system::unit::Unit::named(name)?;
    let now = Duration::from(ClockId::CLOCK_MONOTONIC.now().ok()?);
    Unit::read(name, &shown, now)
}
