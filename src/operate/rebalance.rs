//! Driver: implements `rebalance`, which moves leaders until the groups are spread evenly over the
//! hosts.

use std::collections::BTreeMap;

use tokio::time::Instant;
use vip_store::admin::Admin;

use super::group::balance;
use super::handovers::succession::Succession;
use super::{Error, GroupView, Operator, text};

impl<S: Admin> Operator<'_, S> {
    /// Spreads the groups, whose current state is `views`, evenly over their hosts, and prints what
    /// was moved. Returns whether all moves have worked.
    pub(super) async fn rebalance(&self, views: &[GroupView]) -> Result<bool, Error> {
        let began = Instant::now();
        let unled = views.iter().filter(|view| view.leader.is_none()).count();
        if unled > 0 {
            let unled = text::groups(unled);
            self.print_line(&format!(
                "skipped {unled} without a leader; run `vip-elector status` to see why"
            ));
        }
        let paused = views.iter().filter(|view| view.pause.is_some()).count();
        if paused > 0 {
            self.print_line(&format!("skipped {} during a pause", text::groups(paused)));
        }
        let moves = balance::moves(views);
        if moves.is_empty() {
            self.print_line("nothing to move: the groups are already spread as evenly as possible");
            return Ok(true);
        }
        let views: BTreeMap<&str, &GroupView> = views
            .iter()
            .map(|view| (view.group.as_str(), view))
            .collect();
        let requests = moves.iter().filter_map(|one| {
            let view = views.get(one.group.as_str())?;
            Some(Succession::new(view, Some(&one.to)))
        });
        let outcomes = self.hand_over(requests.collect(), None).await?;
        Ok(self.finish(&outcomes, began).await)
    }
}
