//! Driver: a command that moves leaders ends when others vouch for the new ones.
//!
//! An operator may stop Consul on a host as soon as its groups have been moved. If that is Consul's own leader,
//! the store is silent for seconds, and only leaders that others vouch for keep their addresses.

use std::sync::Arc;

use vip_store::admin::Admin;

use crate::operate::wait::UNTIL_READY;
use crate::operate::{Error, GroupView, HostRole, Operator};

impl<S: Admin> Operator<'_, S> {
    /// Runs a command that moves leaders. Then waits until the groups that had voters before have
    /// them again. Fails beforehand if the store is unreachable, to spare the command the same wait.
    pub(crate) async fn moving_leaders<T>(
        &self,
        command: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        let before = match self.views(self.groups).await.map_err(Error::from) {
            Err(silent @ Error::Silent(_)) => return Err(silent),
            views => views.unwrap_or_default(),
        };
        let groups = self.groups.iter().zip(&before);
        let vouched = groups.filter(|(_, view)| !view.voters.is_empty());
        let vouched = Vec::from_iter(vouched.map(|(group, _)| Arc::clone(group)));
        let done = command.await?;
        let open = |views: &[GroupView]| views.iter().filter(|view| lacks_voters(view)).count();
        if !vouched.is_empty() {
            let _ = self.views_when(&vouched, UNTIL_READY, open).await;
        }
        Ok(done)
    }
}

/// Returns whether nobody vouches for a leader yet, although a host could.
/// The next leader may not know that it leads yet, so none is no reason to stop.
fn lacks_voters(view: &GroupView) -> bool {
    let vouches = |role| matches!(role, HostRole::Candidate | HostRole::Witness);
    let has_others = view.hosts.iter().any(|host| vouches(host.role));
    view.voters.is_empty() && (has_others || !view.members.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::operate::HostView;
    use crate::operate::group::alone;

    #[test]
    fn who_leads_alone_is_not_waited_for() {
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
            let mut view = alone::view("vip/web", "", None);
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
        let mut view = alone::view("vip/web", "", None);
        view.members = vec!["web2".to_owned()];
        assert!(lacks_voters(&view), "a drained host vouches, too");
        let next = lacks_with(None, HostRole::Candidate, &[]);
        assert!(next, "it is about to lead");
    }
}
