//! Driver: lets a drained host lead again.

use vip_core::election::call::Failure;
use vip_store::admin::Admin;
use vip_store::entries;

use super::group::inspect::REQUEST_TIMEOUT;
use super::group::view::{HostRole, HostView, groups_where};
use super::handovers::succession::is_leader_or_candidate;
use super::render::reasons::{Quoted, Reasons};
use super::wait::{self, READY_TIMEOUT, interruptible};
use super::{Error, Operator, refuse, text};
use crate::status::why::cannot_lead;
use crate::wording;

impl<S: Admin> Operator<'_, S> {
    /// Allows a drained host to lead again. Then waits briefly for the host to rejoin the
    /// elections, and prints its state. It is not an error if the host does not rejoin, for example
    /// because it is unhealthy.
    pub(super) async fn resume(&self, host: &str) -> Result<(), Error> {
        let (views, host_drains) =
            wait::read(async || self.inspector.read_views(self.groups).await).await?;
        let views = self.without_foreign(views)?;
        let only = self.single_view(&views);
        if let Some(attribution) = only.and_then(|view| view.host_drains.get(host)) {
            return Err(Error::Refused(format!(
                "{host} is drained in all its groups, by {}; to resume it, rerun with --config-dir set to the directory of those groups{}",
                text::one_line(&attribution.by),
                wording::store().delete(", or", &entries::host_drain_key(host))
            )));
        }
        let who = only.map_or(host.to_owned(), |view| format!("{}: {host}", view.group));
        let drained = groups_where(&views, |view| {
            view.host(host).is_some_and(|shown| shown.drained)
        });
        if host_drains.contains_key(host) {
            self.store()
                .resume_everywhere(host, REQUEST_TIMEOUT)
                .await?;
        } else if drained.is_empty() {
            refuse::resume(&views, host).map_err(Error::Refused)?;
            let hint = match views.iter().any(|view| view.pause.is_some()) {
                true => "; to end a pause, run `vip-elector unpause`",
                false => "",
            };
            self.print_line(&format!("{who} is not drained{hint}"));
            return Ok(());
        }
        self.store()
            .resume_each(&drained, host, REQUEST_TIMEOUT)
            .await?;
        let is_off = |shown: &HostView| {
            shown.role == HostRole::Missing
                || shown.role == HostRole::Absent && shown.node.is_none()
        };
        let state = match views.iter().filter_map(|view| view.host(host)).all(is_off) {
            true => Ok(", but its daemon is not running or is unreachable".to_owned()),
            false => {
                interruptible(async { Ok(self.state_after_resume(host, &drained).await) }).await?
            }
        };
        // A read error is not a failure of the command, because the drain has already been removed.
        let state = state.unwrap_or_else(|failure| {
            format!("; cannot check whether it can lead: {}", failure.message)
        });
        self.print_line(&format!("{who} is no longer drained{state}"));
        Ok(())
    }

    /// Waits briefly until `host` takes part in the elections of the groups in `resumed` again.
    ///
    /// Returns the end of the message "HOST is no longer drained", for example ", and is a
    /// standby".
    async fn state_after_resume(&self, host: &str, resumed: &[&str]) -> Result<String, Failure> {
        let mut witnessed = 0;
        let back = self.settle(READY_TIMEOUT, resumed.to_vec(), |_, now| {
            let witnesses = &now.entries.read.witnesses;
            let is_witness = witnesses.iter().any(|witness| witness.value == host);
            witnessed += usize::from(is_witness);
            !is_witness && !is_leader_or_candidate(host, now)
        });
        let missing = back.await?;
        let now = match missing.is_empty() {
            true if witnessed > 0 && witnessed == resumed.len() => {
                return Ok(", and is a witness".to_owned());
            }
            true => Vec::new(),
            false => self.views(self.groups).await?,
        };
        let unfit = now
            .iter()
            .filter(|view| missing.contains(&view.group.as_str()));
        let mut unfit = unfit.filter_map(|view| Some((view, refuse::why_not_ready(view, host)?)));
        if self.groups.len() == 1 {
            return Ok(match unfit.next() {
                None => ", and is a standby".to_owned(),
                Some((_, why)) => format!(", but {}", cannot_lead(&why)),
            });
        }
        let mut reasons = Reasons::new();
        unfit.for_each(|(view, why)| reasons.add(&view.group, Quoted(why)));
        let back = text::groups(resumed.len() - witnessed - reasons.groups());
        let mut state = format!(", and can lead {back}");
        if witnessed > 0 {
            state += &format!("; it is a witness in {}", text::groups(witnessed));
        }
        if !reasons.is_empty() {
            let (missing, why) = (text::groups(reasons.groups()), reasons.show());
            state += &format!("\n{host} cannot lead {missing}:\n{}", why.trim_end());
        }
        Ok(state)
    }
}
