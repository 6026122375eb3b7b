//! Pure: the names of the host-wide locks, and the byte range that each name locks.
//!
//! Processes exclude each other only if they compute the same range, so these names must stay the
//! same in every version, byte for byte. They are hashed and never shown.

use std::net::IpAddr;
use std::path::Path;

use url::Host;
use vip_store::access::Endpoint;

use crate::runtime::checksum;

/// The number of bytes of the lock file that are reserved for each lock name.
///
/// The length of a lock identifies its owner: the daemon that listens on the Unix socket
/// `vip-elector/N` locks N bytes. So this size also limits the number of daemons on a host.
pub(super) const RANGE_SIZE: i64 = 1 << 16;

/// Returns the offset at which the range of `name` starts.
pub(super) fn range_start(name: &str) -> i64 {
    // Keep 46 bits of the hash, so that multiplying by `RANGE_SIZE` cannot overflow a file offset.
    let number = checksum(name) >> 18;
    i64::try_from(number).unwrap_or_default() * RANGE_SIZE
}

/// Names a VIP. The same link-local address on two interfaces counts as two VIPs.
pub(super) fn vip(address: IpAddr, interface: &str) -> String {
    match address {
        IpAddr::V6(v6) if v6.is_unicast_link_local() => format!("{v6}%{interface}"),
        IpAddr::V4(_) | IpAddr::V6(_) => address.to_string(),
    }
}

/// Returns the name of the lock that stops two local processes from joining the same election with
/// the same host name.
pub(super) fn candidate(trigger_value: &str, trigger_key: &str, store: &[Endpoint]) -> String {
    format!("{trigger_value} {trigger_key} {}", endpoints(store))
}

/// Returns the part of a configuration directory's lock name that distinguishes the daemons using
/// that directory: the configured host name and the store's endpoints.
pub(super) fn participant(trigger_value: &str, store: &[Endpoint]) -> String {
    format!("{trigger_value} {}", endpoints(store))
}

/// Returns the lock name for a configuration directory, as used by the host `participant`.
///
/// The name includes both the path and the inode. The same path may be different directories in
/// different containers, and the inode of a deleted directory is reused.
pub(super) fn directory(path: &Path, device: u64, inode: u64, participant: &str) -> String {
    format!("{path:?} {device}:{inode} {participant}")
}

fn endpoints(endpoints: &[Endpoint]) -> String {
    let names = Vec::from_iter(endpoints.iter().map(endpoint));
    format!("[{}]", names.join(", "))
}

fn endpoint(endpoint: &Endpoint) -> String {
    let url = match endpoint {
        Endpoint::Http(url) => url,
        Endpoint::Unix(path) => return format!("Unix({path:?})"),
    };
    let host = match url.host() {
        Some(Host::Domain(name)) => format!("Some(Domain({name:?}))"),
        Some(Host::Ipv4(address)) => format!("Some(Ipv4({address}))"),
        Some(Host::Ipv6(address)) => format!("Some(Ipv6({address}))"),
        None => "None".to_owned(),
    };
    format!(
        "Http(Url {{ scheme: {:?}, cannot_be_a_base: {}, username: {:?}, password: {:?}, \
         host: {host}, port: {:?}, path: {:?}, query: {:?}, fragment: {:?} }})",
        url.scheme(),
        url.cannot_be_a_base(),
        url.username(),
        url.password(),
        url.port(),
        url.path(),
        url.query(),
        url.fragment(),
    )
}

/// These tests check that each lock name still maps to the same file offset as in version 0.9.0.
/// The expected values were read from `/proc/locks` while that version was running.
#[cfg(test)]
mod tests {
    use super::*;

    fn http(url: &str) -> Endpoint {
        Endpoint::Http(url.parse().unwrap())
    }

    #[test]
    fn host_name_lock_uses_same_byte_range_as_version_0_9() {
        for (endpoint, offset) in [
            (http("http://127.0.0.1:8500"), 1_762_857_330_739_052_544),
            (http("https://localhost/consul"), 4_474_704_116_073_168_896),
            (http("http://[::1]:8500"), 1_849_946_566_099_402_752),
            (
                Endpoint::Unix("/run/consul.sock".into()),
                1_303_295_378_753_716_224,
            ),
        ] {
            let name = candidate("web2", "service/db/leader", &[endpoint]);
            assert_eq!(range_start(&name), offset, "{name}");
        }
        let members = ["http://127.0.0.1:2379", "http://127.0.0.2:2379"].map(http);
        let name = candidate("web2", "service/db/leader", &members);
        assert_eq!(range_start(&name), 2_057_431_051_701_977_088);
    }

    #[test]
    fn vip_lock_uses_same_byte_range_as_version_0_9() {
        for (address, offset) in [
            ("10.77.0.100", 3_584_931_755_981_275_136),
            ("fe80::100", 4_011_370_173_508_026_368),
        ] {
            let name = vip(address.parse().unwrap(), "eth0");
            assert_eq!(range_start(&name), offset, "{name}");
        }
    }

    #[test]
    fn directory_lock_uses_same_byte_range_as_version_0_9() {
        let host = participant("web2", &[http("http://127.0.0.1:8500")]);
        let name = directory(Path::new("/run/groups"), 41, 2, &host);
        assert_eq!(range_start(&name), 979_752_865_389_871_104);
    }
}
