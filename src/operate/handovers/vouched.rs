//! Driver: after a command has moved leaders, waits until each new leader has voters (peers that
//! extend its lease).
//!
//! An operator may stop Consul on a host as soon as its groups have moved. If that was Consul's
//! Raft leader, the store is unavailable for seconds, and only leaders with voters keep their VIPs.

use std::sync::Arc;

use vip_store::admin::Admin;

use crate::config::Group;
use crate::operate::wait::READY_TIMEOUT;
use crate::operate::{Error, GroupView, HostRole, Operator};

impl<S: Admin> Operator<'_, S> {
    /// Reads the state of `groups`, and passes it to `command`, which moves their leaders. Then, in
    /// each group whose old leader had voters (peers that extend its lease), waits until the new
    /// leader has some too.
    pub(crate) async fn moving_leaders<T>(
        &self,
        groups: &[Arc<Group>],
        command: impl AsyncFnOnce(Vec<GroupView>) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let before = self.views(groups).await?;
        let groups = groups.iter().zip(&before);
        let vouched = groups.filter(|(_, view)| !view.voters.is_empty());
        let vouched = Vec::from_iter(vouched.map(|(group, _)| Arc::clone(group)));
        let done = command(before).await?;
        let open = |views: &[GroupView]| views.iter().filter(|view| lacks_voters(view)).count();
        if !vouched.is_empty() {
            let _ = self.views_when(&vouched, None, READY_TIMEOUT, open).await;
        }
        Ok(done)
    }
}

/// Returns whether a group has no voters (peers that extend the leader's lease), although it has a
/// host that could become one.
///
/// The group need not show a leader. Right after a handover, the new leader may not have noticed
/// its role yet.
fn lacks_voters(view: &GroupView) -> bool {
    let vouches = |role| matches!(role, HostRole::Candidate | HostRole::Witness);
    let has_others = view.hosts.iter().any(|host| vouches(host.role));
    view.voters.is_empty() && (has_others || !view.members.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::operate::HostView;
    use crate::operate::group::local_only;

    #[test]
    fn handover_waits_until_an_available_peer_extends_new_leaders_lease() {
        let lacks_with = |leader: Option<&str>, role: HostRole, voters: &[&str]| {
            let host = |host: &str, role| HostView {
                host: host.to_owned(),
                role,
                since: None,
                node: None,
                priority: Some(0),
                fit: true,
                health: String::new(),
                states: Vec::new(),
                drained: false,
                here: false,
            };
            let mut view = local_only::view("vip/web", "", None);
            view.leader = leader.map(str::to_owned);
            view.voters = voters.iter().map(ToString::to_string).collect();
            view.hosts = vec![host("web1", HostRole::Leader), host("web2", role)];
            lacks_voters(&view)
        };
        let lacks = |role, voters: &[&str]| lacks_with(Some("web1"), role, voters);
        assert!(lacks(HostRole::Candidate, &[]));
        assert!(lacks(HostRole::Witness, &[]));
        assert!(!lacks(HostRole::Candidate, &["web2"]));
        assert!(!lacks(HostRole::Standby, &[]), "it is no member");
        let mut view = local_only::view("vip/web", "", None);
        view.members = vec!["web2".to_owned()];
        assert!(lacks_voters(&view), "a drained host vouches, too");
        let next = lacks_with(None, HostRole::Candidate, &[]);
        assert!(next, "it is about to lead");
    }
}
