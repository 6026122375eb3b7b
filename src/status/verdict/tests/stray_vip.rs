//! Tests of the verdict when vip-manager has left the VIP on a host that does not lead.

use super::*;
use crate::status::verdict::stray_vip::reason;

/// Returns the verdict at second 1000 if `host` has reported a stray VIP at `reported_at`.
fn verdict(host: &str, has_entry: bool, reported_at: u64) -> Verdict {
    after(|site| {
        site.set_reported("b", "server", Value::Null);
        site.set_reported(host, "reasons", json!([reason([192, 0, 2, 10].into())]));
        site.set_reported(host, "leads", json!(false));
        site.set_reported(host, "at", json!(reported_at));
        if !has_entry {
            site.stop(host);
        }
    })
}

#[test]
fn vip_left_on_non_leader_marks_group_down_even_if_that_host_cannot_lead() {
    for has_entry in [true, false] {
        assert_only(&verdict("c", has_entry, 990), Down, Kind::TwoHolders, None);
    }
}

#[test]
fn old_warning_about_leftover_vip_on_an_inactive_host_is_ignored() {
    assert_eq!(verdict("c", false, 930).state, Ready);
}

#[test]
fn warning_about_leftover_vip_on_a_host_is_dropped_when_the_host_becomes_leader() {
    assert_eq!(verdict("a", true, 990).state, Ready);
}
