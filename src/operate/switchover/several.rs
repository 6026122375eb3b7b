//! Driver: a switchover of many groups.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::time::Instant;
use vip_store::admin::Admin;

use super::UNTIL_READY;
use crate::config::Group;
use crate::operate::handovers::{NoHandover, Order, Outcome};
use crate::operate::pick::listed;
use crate::operate::render::reasons::Reasons;
use crate::operate::{Error, NAMED, Operator, refuse, text};

impl<S: Admin> Operator<'_, S> {
    /// Asks the leaders of several groups to hand over, and prints what has come of it. Returns whether it
    /// has worked in each group.
    pub(crate) async fn switch_over_each(
        &self,
        groups: &[Arc<Group>],
        to: Option<&str>,
    ) -> Result<bool, Error> {
        let began = Instant::now();
        let mut groups = groups.to_vec();
        let mut outcomes = Vec::new();
        let mut led = 0;
        loop {
            let (views, _) = self.inspector.look_at_all(&groups).await?;
            self.end_pause(&views, to).await?;
            let may_wait = began.elapsed() < UNTIL_READY;
            // A process has one session for several groups, and Consul shows its host only in those where
            // it is a candidate.
            let is_there = to.is_none_or(|to| views.iter().any(|view| view.host(to).is_some()));
            let mut orders = Vec::new();
            for (view, group) in views.iter().zip(std::mem::take(&mut groups)) {
                let order = Order::new(view, to);
                let is_hidden = is_there && to.is_some_and(|to| view.host(to).is_none());
                let may_pass = may_wait && (is_hidden || refuse::is_passing(view, to));
                match refuse::switchover(view, to) {
                    Ok(()) => orders.push(order),
                    Err(_) if to.is_some() && view.leader.as_deref() == to => led += 1,
                    Err(_) if may_pass => groups.push(group),
                    Err(why) => outcomes.push((order, Err(NoHandover::Refused(why)))),
                }
            }
            outcomes.extend(self.hand_over(orders).await?);
            if groups.is_empty() {
                break;
            }
            tokio::time::sleep(crate::operate::PACE).await;
        }
        if let Some(to) = to.filter(|_| led > 0) {
            self.say(&format!("{to} leads {} already", text::groups(led)));
        }
        Ok(self.report(&outcomes, began))
    }

    /// Prints how many groups have gone from which host to which, and where that has not worked. Returns
    /// whether it has worked everywhere.
    pub(crate) fn report(&self, outcomes: &[Outcome], began: Instant) -> bool {
        let mut moved: BTreeMap<(&str, &str), Vec<&str>> = BTreeMap::new();
        let mut failed = Reasons::new();
        for (order, outcome) in outcomes {
            match outcome {
                Ok(new) => moved
                    .entry((&order.from, new))
                    .or_default()
                    .push(&order.group),
                Err(why) => failed.add(&order.group, why.clone()),
            }
        }
        let count: usize = moved.values().map(Vec::len).sum();
        if count > 0 {
            let (groups, time) = (text::groups(count), began.elapsed().as_secs_f64());
            self.say(&format!("{groups} with a new leader, after {time:.2} s"));
        }
        for ((from, to), groups) in &moved {
            let (count, named) = (text::groups(groups.len()), listed(groups, NAMED));
            self.say(&format!("  {from} -> {to}  {count}: {named}"));
        }
        if !failed.is_empty() {
            let kept = text::groups(outcomes.len() - count);
            let why = failed.show();
            self.say(&format!(
                "{kept} where it did not work:\n{}",
                why.trim_end()
            ));
        }
        failed.is_empty()
    }
}
