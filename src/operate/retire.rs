//! Driver: implements `retire`, which removes a decommissioned host from its groups.

use vip_store::admin::Admin;
use vip_store::entries::host_drain_key;
use vip_store::text::shell_word;

use super::group::inspect::REQUEST_TIMEOUT;
use super::group::view::{GroupView, HostRole, groups_where};
use super::{Error, Operator, refuse, text};
use crate::wording;

impl<S: Admin> Operator<'_, S> {
    /// Removes `host` and its drain key from each group in which the host is known but offline.
    pub(super) async fn retire(&self, host: &str) -> Result<(), Error> {
        let (views, _) = self.inspector.read_views(self.groups).await?;
        let now = match self.remove_leftover_records(host, &views).await {
            true => self.views(self.groups).await?,
            false => Vec::new(),
        };
        let is_missing = |view: &GroupView| role(view, host) == Some(HostRole::Missing);
        let missed = groups_where(&views, |view| {
            is_missing(view)
                || now
                    .iter()
                    .any(|now| now.group == view.group && is_missing(now))
        });
        if missed.is_empty() {
            let known = refuse::resume(&views, host);
            return Err(Error::Refused(known.err().unwrap_or_else(|| {
                format!("{host} still appears to be running; stop and disable vip-elector there first. If {host} died while it was unfit, try again in 10 minutes")
            })));
        }
        self.store()
            .resume_each(&missed, host, REQUEST_TIMEOUT)
            .await?;
        self.store().retire(&missed, host, REQUEST_TIMEOUT).await?;
        self.print_line(&match missed.as_slice() {
            [group] => format!("{group}: {host} is retired"),
            groups => format!("{host} is retired from {}", text::groups(groups.len())),
        });
        // Keep a host-wide drain, because it may also apply to groups that this command does not
        // know about.
        if views.iter().any(|view| view.host_drains.contains_key(host)) {
            let delete = wording::store().delete(
                "; if it is in no other group, remove the drain",
                &shell_word(&host_drain_key(host)),
            );
            self.print_line(&format!("{host} stays drained for all groups{delete}"));
        }
        Ok(())
    }

    /// Removes the status records that the daemon of `host` has left in the store, as it does if
    /// its Consul agent has no token. Returns whether one of them showed the daemon as alive.
    ///
    /// Such a record is left over if the daemon [seems stopped](seems_stopped), and the record gives
    /// no reason why the host has no session, as a running daemon would. Failures are ignored,
    /// because an operator's token need not allow the removal.
    async fn remove_leftover_records(&self, host: &str, views: &[GroupView]) -> bool {
        let groups = groups_where(views, |view| seems_stopped(view, host));
        let records = self.store().list_daemons(REQUEST_TIMEOUT).await;
        let mut was_alive = false;
        for record in records.unwrap_or_default() {
            let is_named = |group: &&str| record.host_of(group).is_some_and(|(of, _)| of == host);
            if groups.iter().any(is_named) && (!record.alive || record.not_leading.is_none()) {
                let removed = self.store().remove_daemon(&record, REQUEST_TIMEOUT).await;
                was_alive |= record.alive && removed.is_ok();
            }
        }
        was_alive
    }
}

/// Returns whether `host` has no session, and does not reply to the leader's heartbeats either. A
/// daemon that is only cut off from the store loses its session, but stays a voter.
fn seems_stopped(view: &GroupView, host: &str) -> bool {
    let has_no_session = matches!(
        role(view, host),
        None | Some(HostRole::Absent | HostRole::Missing)
    );
    has_no_session && !view.voters.iter().any(|voter| voter == host)
}

fn role(view: &GroupView, host: &str) -> Option<HostRole> {
    view.host(host).map(|shown| shown.role)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_without_session_is_running_while_it_is_a_voter() {
        let view = GroupView {
            voters: vec!["b".into()],
            ..GroupView::default()
        };
        assert!(!seems_stopped(&view, "b"));
        assert!(seems_stopped(&view, "c"));
    }
}
