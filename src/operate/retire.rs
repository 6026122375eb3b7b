//! Driver: implements `retire`, which removes a decommissioned host from its groups.

use vip_store::admin::Admin;
use vip_store::entries::host_drain_key;
use vip_store::text::shell_word;

use super::group::inspect::REQUEST_TIMEOUT;
use super::group::view::{HostRole, groups_where};
use super::{Error, Operator, refuse, text};
use crate::wording;

impl<S: Admin> Operator<'_, S> {
    /// Removes `host` and its drain key from each group in which the host is known but offline.
    pub(super) async fn retire(&self, host: &str) -> Result<(), Error> {
        let (views, _) = self.inspector.read_views(self.groups).await?;
        let missed = groups_where(&views, |view| {
            view.host(host)
                .is_some_and(|shown| shown.role == HostRole::Missing)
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
}
