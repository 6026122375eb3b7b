//! Driver: lets a drained host lead again.

use vip_store::admin::Admin;
use vip_store::entries;

use super::group::inspect::PATIENCE;
use super::group::view::{HostRole, HostView, groups_where};
use super::handovers::succession::takes_part;
use super::render::reasons::{Quoted, Reasons};
use super::wait::{self, UNTIL_READY, interruptible};
use super::{Error, Operator, refuse, text};
use crate::wording;

impl<S: Admin> Operator<'_, S> {
    /// Ends the drains of a host, and waits until it is a candidate again, where it can be one.
    pub(super) async fn resume(&self, host: &str) -> Result<(), Error> {
        let (views, host_drains) =
            wait::read(async || self.inspector.look_at_all(self.groups).await).await?;
        let views = self.without_foreign(views)?;
        let only = self.only(&views);
        if let Some(note) = only.and_then(|view| view.host_drains.get(host)) {
            return Err(Error::Refused(format!(
                "{host} is drained in all its groups, by {}; to end that, name the folder of these groups with \
                 --config-dir{}",
                text::one_line(&note.by),
                wording::store().delete(", or", &entries::host_drain_key(host))
            )));
        }
        let who = only.map_or(host.to_owned(), |view| format!("{}: {host}", view.group));
        let drained = groups_where(&views, |view| view.host(host).is_some_and(|it| it.drained));
        if host_drains.contains_key(host) {
            self.store().resume_everywhere(host, PATIENCE).await?;
        } else if drained.is_empty() {
            refuse::resume(&views, host).map_err(Error::Refused)?;
            self.say(&format!("{who} is not drained"));
            return Ok(());
        }
        self.store().resume_each(&drained, host, PATIENCE).await?;
        let is_off = |it: &HostView| {
            it.role == HostRole::Missing || it.role == HostRole::Absent && it.node.is_none()
        };
        if views.iter().filter_map(|view| view.host(host)).all(is_off) {
            self.say(&format!("{who} is drained no more; it takes no part now"));
            return Ok(());
        }
        let mut is_witness = false;
        let back = self.settle(UNTIL_READY, drained.clone(), |_, now| {
            is_witness = now.entries.read.witnesses.iter().any(|it| it.value == host);
            !is_witness && !takes_part(host, now)
        });
        let missing = interruptible(async { Ok(back.await?) }).await?;
        if is_witness && missing.is_empty() {
            self.say(&format!("{who} is drained no more, and is a witness"));
            return Ok(());
        }
        let now = match missing.is_empty() {
            true => Vec::new(),
            false => self.views(self.groups).await?,
        };
        let unfit = now
            .iter()
            .filter(|view| missing.contains(&view.group.as_str()));
        let mut unfit = unfit.filter_map(|view| Some((view, refuse::why_not_ready(view, host)?)));
        if only.is_some() {
            self.say(&match unfit.next() {
                None => format!("{who} is drained no more, and is a standby"),
                Some((_, why)) => format!("{who} is drained no more, but cannot lead: {why}"),
            });
            return Ok(());
        }
        let mut reasons = Reasons::new();
        unfit.for_each(|(view, why)| reasons.add(&view.group, Quoted(why)));
        let back = text::groups(drained.len() - reasons.groups());
        self.say(&format!("{who} is drained no more, and can lead {back}"));
        if !reasons.is_empty() {
            let (missing, why) = (text::groups(reasons.groups()), reasons.show());
            self.say(&format!("it cannot lead {missing}:\n{}", why.trim_end()));
        }
        Ok(())
    }
}
