//! Tests of the verdict when vip-manager has left the VIP on a host that does not lead.

use super::*;
use crate::status::verdict::stray_vip::reason;

/// Returns the verdict at second 1000 if `host` has reported a stray VIP at `reported_at`.
fn verdict(host: &str, has_entry: bool, reported_at: u64) -> Verdict {
    after(|site| {
        site.says("b", "server", Value::Null);
        site.says(host, "reasons", json!([reason([192, 0, 2, 10].into())]));
        site.says(host, "leads", json!(false));
        site.says(host, "at", json!(reported_at));
        if !has_entry {
            site.stop(host);
        }
    })
}

#[test]
fn stray_vip_makes_verdict_down_even_if_host_is_not_candidate() {
    for has_entry in [true, false] {
        assert_only(&verdict("c", has_entry, 990), Down, Kind::TwoHolders, None);
    }
}

#[test]
fn stray_vip_report_of_non_candidate_expires() {
    assert_eq!(verdict("c", false, 930).state, Ready);
}

#[test]
fn stray_vip_report_is_ignored_once_its_host_leads() {
    assert_eq!(verdict("a", true, 990).state, Ready);
}
