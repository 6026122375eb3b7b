//! Driver: after a command has moved leaders, waits until each new leader has voters (peers that
//! extend its lease).
//!
//! An operator may stop Consul on a host as soon as its groups have moved. If that was Consul's
//! Raft leader, the store is unavailable for seconds, and only leaders with voters keep their VIPs.

use vip_store::admin::Admin;

use super::succession::{Succession, lacks_voters};
use crate::operate::Operator;
use crate::operate::wait::READY_TIMEOUT;

impl<S: Admin> Operator<'_, S> {
    /// In each of the `moved` groups whose old leader had voters (peers that extend its lease),
    /// waits briefly until the new leader has some too. Groups that were already seen with voters
    /// are not read again.
    pub(crate) async fn wait_for_voters(&self, moved: impl IntoIterator<Item = &Succession>) {
        let open = Vec::from_iter(moved.into_iter().filter(|one| one.awaits_voters));
        let _ = self
            .settle(READY_TIMEOUT, open, |_, now| lacks_voters(now))
            .await;
    }
}

#[cfg(test)]
mod tests {
    use vip_core::election::lock::LockState;
    use vip_core::election::session::SessionId;
    use vip_store::admin::GroupState;
    use vip_store::entries::{self, Entry};

    use super::*;
    use crate::operate::handovers::succession::tests::held_by_web2;

    /// Returns a group that web2 leads with voter list 1, and that has these further keys.
    fn group(keys: &[(&str, &str)]) -> GroupState {
        let keys = keys
            .iter()
            .chain(&[("candidates/web2", LIVE)])
            .map(|(name, value)| {
                let entry = Entry {
                    value: value.as_bytes().to_vec(),
                    session: Some(SessionId::new(*name)),
                    index: 1,
                };
                (format!("g/{name}"), entry)
            });
        let (read, ignored) = entries::read("g", 1, keys);
        assert_eq!(ignored, [""; 0]);
        let mut now = held_by_web2(true, None);
        now.entries.read = read;
        now
    }

    const LIVE: &str = r#"{"priority":0,"lock_delay_ms":1}"#;

    #[test]
    fn handover_waits_until_an_available_peer_extends_new_leaders_lease() {
        let standby = ("candidates/web1", LIVE);
        let lacks_with_list = |number: u32, host: &str| {
            let hosts = format!(r#"{{"{host}":"{:016}"}}"#, 1);
            let list = format!(r#"{{"number":{number},"lock_delay_ms":1,"hosts":{hosts}}}"#);
            lacks_voters(&group(&[standby, ("voters", &list)]))
        };
        assert!(lacks_voters(&group(&[standby])));
        assert!(lacks_voters(&group(&[("witnesses/web1", LIVE)])));
        assert!(!lacks_with_list(1, "web1"));
        assert!(lacks_with_list(1, "web2"), "the list has only the leader");
        assert!(
            lacks_with_list(2, "web1"),
            "the list is an earlier leader's"
        );
        assert!(!lacks_voters(&group(&[])), "no host could vouch");
        let member = format!(
            r#"{{"peer":"192.0.2.1:1","secret":"{:064}","machine":"{:016}"}}"#,
            1, 1
        );
        let drained = group(&[("members/web1", &member)]);
        assert!(lacks_voters(&drained), "a drained host vouches, too");
        let mut released = group(&[]);
        released.lock = LockState::Released { index: 9 };
        assert!(lacks_voters(&released), "web2 is about to lead");
    }
}
