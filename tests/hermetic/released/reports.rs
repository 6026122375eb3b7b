//! Tests of the hosts' reports, which stay in the store after their writers have stopped.

use serde_json::{Value, json};
use vip_elector::status::verdict::HostReport;

use super::assert_read_whole;
use super::release::{EARLY_V0_7, V0_4, V0_5, V0_6, V0_7, V0_8, V0_9, V0_10};
use super::stores::Keys;

/// Each row has a sample, its number of reports, and a field that shows what the sample is for.
#[test]
fn reports_of_every_release_keep_all_fields() {
    let failing = json!("health-command 'false' exited with status 1");
    let exited = json!("health-command exited with status 1");
    let duplicate = json!([["10.77.0.101", [2, 0, 0, 0, 1, 1]]]);
    #[rustfmt::skip]
    let samples = [
        (V0_4, "consul.json", 6, "/web7/failing", failing.clone()),
        (V0_4, "etcd.json", 6, "/web7/failing", failing.clone()),
        (V0_5, "etcd-withheld.json", 3, "/lb1/network/duplicates", duplicate),
        (V0_5, "consul-defects.json", 2, "/web2/network/is-closed", json!(true)),
        (V0_5, "consul-anybody.json", 2, "/web2/network/answered-by", json!("anybody")),
        (V0_6, "etcd-ready.json", 3, "/a/links/b", json!("open")),
        (V0_6, "etcd-closed.json", 3, "/a/links/b", json!("closed")),
        (V0_6, "etcd-unreached.json", 3, "/a/links/c", json!("unreached")),
        (EARLY_V0_7, "etcd.json", 3, "/a/settings/checks", json!(["health-unit"])),
        (V0_7, "consul-mistakes.json", 2, "/web2/reasons/1/code", json!("broken-file")),
        (V0_8, "consul.json", 6, "/web7/failing", failing.clone()),
        (V0_8, "etcd.json", 6, "/web7/failing", failing),
        (V0_8, "etcd-site.json", 4, "/lb1/links/lb2", json!("open")),
        (V0_8, "consul-notes.json", 2, "/web2/notes/0/code", json!("unread-file")),
        (V0_9, "consul.json", 6, "/web7/failing", exited.clone()),
        (V0_9, "etcd.json", 6, "/web1/waits-for-new-addresses", json!(true)),
        (V0_9, "etcd-site.json", 4, "/lb1/links/lb2", json!("open")),
        (V0_9, "consul-notes.json", 2, "/web2/notes/0/code", json!("unread-file")),
        (V0_10, "consul.json", 7, "/web6/not-leading/why", exited.clone()),
        (V0_10, "etcd.json", 7, "/web7/failing", exited),
        (V0_10, "etcd-site.json", 4, "/lb1/settings/reclaims", json!(true)),
        (V0_10, "etcd-groups.json", 3, "/lb1/settings/file/groups", json!(1_264_474_102)),
        (V0_10, "consul-notes.json", 2, "/web2/notes/0/code", json!("unread-file")),
        (V0_10, "consul-pause.json", 2, "/web1/settings/respects-pause", json!(true)),
        (V0_10, "etcd-pause.json", 2, "/web1/hooks/timeouts-ms/before-standby", json!(10_000)),
        (V0_10, "consul-hooks.json", 2, "/web2/hooks/cannot-take-over", json!(true)),
        (V0_10, "consul-no-vip-manager.json", 1, "/web2/companion/vip", json!("10.77.0.102")),
    ];
    for (release, file, count, pointer, expected) in samples {
        let keys = Keys::load(release, file);
        let stored = keys.group().reports;
        assert_eq!(stored.len(), count, "{release:?} {file}");
        let reports = stored.iter().map(|(host, bytes)| {
            let report: HostReport = assert_read_whole(&serde_json::from_slice(bytes).unwrap());
            (host.clone(), serde_json::to_value(report).unwrap())
        });
        let reports = Value::from_iter(reports);
        assert_eq!(
            reports.pointer(pointer),
            Some(&expected),
            "{release:?} {file}"
        );
    }
}
