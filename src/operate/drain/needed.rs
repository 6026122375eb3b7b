//! Driver: determines which other hosts must stay available during a drain, either to lead or to
//! keep the store's quorum.

use std::collections::BTreeSet;

use vip_store::admin::Admin;
use vip_store::text::shell_word;

use crate::operate::consent::Consent;
use crate::operate::group::inspect::REQUEST_TIMEOUT;
use crate::operate::group::view::GroupView;
use crate::operate::{Error, Operator, refuse, wait};
use crate::status::verdict::{Kind, State, shutdown};
use crate::wording;

impl<S: Admin> Operator<'_, S> {
    /// Returns a warning if the store would lose its quorum without `host`, since hosts are often
    /// drained in order to be shut down.
    pub(super) async fn quorum_warning(&self, host: &str) -> Option<String> {
        // With `--unless-last`, the quorum was already checked before the drain.
        if self.context.consent == Consent::Refused {
            return None;
        }
        let views = self.views(self.groups.get(..1)?).await.ok()?;
        self.quorum_without(host, &views).await.ok()?.err()
    }

    /// Returns the other hosts that this drain relies on, to take over as leader or to keep the
    /// store's quorum. The drain is written only if none of them has been drained in the meantime.
    pub(in crate::operate) async fn needed_hosts<'a>(
        &self,
        host: &str,
        views: &'a [GroupView],
    ) -> Result<Vec<&'a str>, Error> {
        let mut hosts = BTreeSet::from_iter(self.expected_successors(host, views));
        if self.context.consent == Consent::Refused {
            let state = match views.iter().all(|view| refuse::is_drained(view, host)) {
                true => format!(
                    "is already drained; to undo: vip-elector resume {}",
                    shell_word(host)
                ),
                false => "was not drained: omit --unless-last to drain it anyway".to_owned(),
            };
            let refusal = |why| Error::Refused(format!("{why}; {host} {state}"));
            // Refuse the drain if the handover would not work: the standby would take the VIP but
            // serve no clients, or a manually added copy of the VIP would block it.
            let mut led = views
                .iter()
                .filter(|view| view.leader.as_deref() == Some(host));
            let defect = led.find_map(|view| {
                view.verdict.reasons.iter().find(|reason| {
                    // The leader's stopped vip-manager may have left a VIP that its daemon cannot
                    // see, as when the file has no `ip`.
                    let may_leave_vip = reason.is(Kind::NoVipManager)
                        && reason.what.starts_with(&format!("{host}: "))
                        && !refuse::is_down(view);
                    reason.state == State::AtRisk
                        && (may_leave_vip
                            || reason.is_any(&[Kind::Firewall, Kind::Hook, Kind::ByHand]))
                })
            });
            if let Some(defect) = defect {
                return Err(refusal(defect.to_string()));
            }
            hosts.extend(self.quorum_without(host, views).await?.map_err(refusal)?);
        }
        Ok(Vec::from_iter(hosts))
    }

    /// Checks whether the store keeps its quorum while `host` is off.
    ///
    /// If it does, returns `Ok(Ok(hosts))` with the other hosts whose store servers must stay up
    /// meanwhile. If the quorum would be lost, or that cannot be determined, returns
    /// `Ok(Err(warning))`.
    async fn quorum_without<'a>(
        &self,
        host: &str,
        views: &'a [GroupView],
    ) -> Result<Result<Vec<&'a str>, String>, Error> {
        let Some(view) = views
            .iter()
            .find(|view| view.host(host).is_some())
            .or(views.first())
        else {
            return Ok(Ok(Vec::new()));
        };
        let entries = wait::read(async || {
            self.store()
                .read_entries(&view.group, REQUEST_TIMEOUT)
                .await
        })
        .await?;
        let all = views.iter().flat_map(|view| &view.hosts);
        let mut others = BTreeSet::from_iter(all.map(|other| other.host.as_str()));
        others.remove(host);
        let is_drained = |other| views.iter().any(|view| refuse::is_drained(view, other));
        let others = Vec::from_iter(others.into_iter().map(|other| (other, is_drained(other))));
        let daemon = view
            .daemon
            .as_ref()
            .and_then(|daemon| daemon.host_report.as_ref());
        let health = self.inspector.servers().await;
        Ok(shutdown::relies_on(
            wording::store(),
            &health,
            daemon,
            &entries.read,
            host,
            &others,
        ))
    }
}
