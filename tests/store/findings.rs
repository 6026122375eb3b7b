//! Tests of the `doctor` findings that apply to both Consul and etcd.

use std::time::Duration;

use crate::daemon::Site;
use crate::relay::Relay;

pub(crate) fn doctor_reports_slow_store_and_suggests_lock_delay(url: &str) {
    // This delay is more than half of the store latency that the default lock-delay tolerates when
    // the VIP is fenced.
    let slow = Relay::start(url, Duration::from_millis(750));
    let site = site(&slow.url)
        .more("ip: 192.0.2.10\nnetmask: 32\ninterface: lo\n")
        .flag("--manage-vip");
    let printed = doctor(&site);
    assert!(
        printed.contains("too slow for a lock-delay of 3s"),
        "{printed}"
    );
    let fitting = printed
        .split(' ')
        .find(|word| word.starts_with("--lock-delay="));
    let printed = doctor(&site.flag(fitting.expect(&printed)));
    // Other findings say that a failover is "slower", which is not about the store.
    assert!(
        printed.contains("confirms lock ownership within")
            && !printed.replace("slower", "").contains("slow"),
        "{printed}"
    );
}

/// Connects with `https://` to the store at `url`, which must not use TLS.
pub(crate) fn doctor_explains_tls_error_only_once(url: &str) {
    let (_, port) = url.rsplit_once(':').unwrap();
    let printed = doctor(&site(&format!(
        "https://127.0.0.1:{port}, https://localhost:{port}"
    )));
    assert_eq!(
        printed.matches("start the URL with http://").count(),
        1,
        "{printed}"
    );
    assert!(
        printed.contains("https://localhost") && !printed.contains("or correct --"),
        "{printed}"
    );
}

fn site(endpoints: &str) -> Site {
    Site::new("service/web/vip", "web1").more(&format!("dcs-endpoints: [{endpoints}]\n"))
}

fn doctor(site: &Site) -> String {
    let output = site.output(&["doctor", "--verbose"]);
    String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
}
