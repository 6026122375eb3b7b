//! Pure: merges the events that the hosts report into a group's history.
//!
//! Only a host itself knows whether it has added the VIP, so a move to a host is recorded only on
//! that host's word. The lock is no evidence, because it can be handed to a dead host.
//!
//! Invariant: every move but the oldest is from the host that the move before it went to.
//!
//! A *slot* is a position in the list of moves. The slot after the last move stands for the move
//! that is yet to be recorded, whose cause is collected in `History::ended`.

use std::time::SystemTime;

use vip_base::calendar::rfc3339;

use super::reasons::Reasons;
use super::{Event, History, Move, PreviousEnd, Requesters, Takeover, line, unreachable_cause};

const FIRST_LEADER: &str = "first leader on record";

impl History {
    /// Adds the events of a host, oldest first.
    pub(crate) fn add(&mut self, host: &str, events: &[Event], requesters: &Requesters) {
        // Skip the events that are already recorded: an earlier write may have succeeded although
        // its response was lost.
        let written = events
            .iter()
            .rposition(|event| self.move_of(host, event).is_some());
        let mut events = events
            .iter()
            .skip(written.map_or(0, |position| position + 1))
            .peekable();
        while let Some(event) = events.next() {
            match event {
                Event::Began(takeover) => {
                    // A host that still leads belongs at the end, whatever the clocks say.
                    let has_ended = |slot: &usize| {
                        events.peek().is_some() || self.moves[*slot].reasons().has_interim(host)
                    };
                    let successor = self.successor(host, takeover.at).filter(has_ended);
                    self.begin(successor.unwrap_or(self.moves.len()), host, takeover);
                }
                Event::NeverBegan(takeover, why) => {
                    let slot = self.successor(host, takeover.at);
                    let slot = slot.unwrap_or(self.moves.len());
                    self.explain_takeover(slot, takeover);
                    self.explain(slot, Some(host), why.as_deref());
                }
                Event::Ended(why) => self.end(host, why),
                Event::Drained => {
                    let by = requesters.drain.iter().map(|by| format!(" by {by}"));
                    self.end_as_planned(
                        host,
                        &format!("{host} was drained{}", String::from_iter(by)),
                    );
                }
                Event::Switchover(request) => {
                    let requester = requesters.switchover.iter();
                    let requester = requester.filter(|(index, _)| Some(*index) == *request);
                    let by = String::from_iter(requester.map(|(_, by)| format!(" by {by}")));
                    self.end_as_planned(host, &format!("a switchover was requested{by}"));
                }
                Event::Deposed {
                    leader,
                    unreachable_since,
                } => self.depose(leader, &rfc3339(*unreachable_since)),
                Event::Pause(event) => {
                    let event = event.sanitized();
                    if !self.pauses.contains(&event) {
                        self.pauses.push(event);
                    }
                }
            }
        }
    }

    /// Restores the invariant in moves that a host of version 0.9 or earlier has written. Such a
    /// host names the lock's last holder as the previous leader.
    pub(super) fn link_moves(&mut self) {
        for slot in 1..self.moves.len() {
            let (leader, moved) = (self.moves[slot - 1].to.clone(), &mut self.moves[slot]);
            if moved.from.as_ref() == Some(&leader) {
                continue;
            }
            if moved.reasons().has_interim(&leader) {
                // The leader's move was inserted late.
                self.split_cause(slot);
            } else if let Some(holder) = moved.from.replace(leader) {
                Reasons::edit(&mut moved.cause, |reasons| reasons.demote(&holder));
            }
        }
    }

    /// Finds where to insert a change of leader that is reported late: `host` became the leader at
    /// time `at`. Returns the position of the first newer entry, or `None` if the change belongs at
    /// the end.
    ///
    /// The change is never placed before an entry in which the same host became the leader.
    fn successor(&self, host: &str, at: SystemTime) -> Option<usize> {
        let at = rfc3339(at);
        let moves = self.moves.iter().enumerate().rev();
        let later = moves.take_while(|(_, moved)| moved.to != host && moved.at > at);
        later.last().map(|(slot, _)| slot)
    }

    /// Inserts the move to `host` at `slot`.
    fn begin(&mut self, slot: usize, host: &str, takeover: &Takeover) {
        let last = self.moves[..slot].last();
        if takeover.previous_end == PreviousEnd::Adopted
            && last.is_none_or(|moved| moved.to == host)
        {
            return;
        }
        let seen = takeover.after.as_ref();
        // If the oldest move is from this host, it does not show who led before this host.
        let is_oldest = slot == 0 && !self.moves.is_empty();
        let from = self
            .leader_before(slot)
            .filter(|from| !is_oldest || *from != host);
        let from = from.or(seen.filter(|seen| seen.had_vip).map(|seen| &*seen.name));
        let moved = Move {
            at: rfc3339(takeover.at),
            from: from.map(line),
            to: host.to_owned(),
            cause: from.is_none().then(|| FIRST_LEADER.to_owned()),
        };
        self.moves.insert(slot, moved);
        self.explain_takeover(slot, takeover);
        if slot + 1 < self.moves.len() {
            self.split_cause(slot + 1);
        } else if let Some((leader, cause)) = self.ended.take() {
            let (moved, mut collected) = (&mut self.moves[slot], Reasons::parse(cause.as_deref()));
            if let Some(from) = moved.from.as_ref().filter(|_| leader.is_empty()) {
                collected.split_at(from);
            } else if moved.from.as_deref().unwrap_or_default() != leader {
                // Version 0.9 collects the cause under the name of an interim holder.
                match seen.is_some_and(|seen| seen.name == leader) {
                    true => collected.demote(&leader),
                    false => return,
                }
            }
            Reasons::edit(&mut moved.cause, |reasons| reasons.merge(&collected));
        }
    }

    /// Returns the last host that is known to have had the VIP before the move at `slot`.
    fn leader_before(&self, slot: usize) -> Option<&str> {
        match (self.moves[..slot].last(), self.moves.first()) {
            (Some(last), _) => Some(&last.to),
            (None, Some(first)) => first.from.as_deref(),
            (None, None) => Some(&*self.ended.as_ref()?.0).filter(|name| !name.is_empty()),
        }
    }

    /// Adds what a host saw before it got the lock to the cause of the move at `slot`.
    fn explain_takeover(&mut self, slot: usize, takeover: &Takeover) {
        // A partitioned host misses changes of leader, so the holder that it saw may be outdated.
        let last = self.moves[..slot].last();
        let seen = takeover.after.as_ref();
        let seen = seen.filter(|seen| last.is_none_or(|moved| moved.at <= rfc3339(seen.since)));
        let holder = seen.map(|seen| &*seen.name).or(self.leader_before(slot));
        let holder = holder.map(line);
        let why = takeover.previous_end.cause(holder.as_deref());
        self.explain(slot, holder.as_deref(), why.as_deref());
    }

    /// Adds `why` the lock's `holder` lost it to the cause of the move at `slot`. If the holder is
    /// not the last host that had the VIP, the cause also says so.
    fn explain(&mut self, slot: usize, holder: Option<&str>, why: Option<&str>) {
        let leader = self.leader_before(slot).unwrap_or_default().to_owned();
        let interim = holder.filter(|holder| line(holder) != leader);
        let cause = match self.moves.get_mut(slot) {
            Some(moved) => &mut moved.cause,
            None => self.next_cause(&leader),
        };
        Reasons::edit(cause, |reasons| reasons.add(interim, why));
    }

    /// Returns the cause of the next move, which is from `leader`. Discards a cause that was
    /// collected for another host.
    fn next_cause(&mut self, leader: &str) -> &mut Option<String> {
        self.ended.take_if(|(other, _)| other != leader);
        &mut self.ended.get_or_insert((leader.to_owned(), None)).1
    }

    /// Corrects the move at `slot` after another move has been inserted before it. The inserted move
    /// gets the part of the cause that concerns the time before its host had the VIP.
    fn split_cause(&mut self, slot: usize) {
        let host = self.moves[slot - 1].to.clone();
        let earlier = self.promote(slot, &host);
        Reasons::edit(&mut self.moves[slot - 1].cause, |own| own.merge(&earlier));
    }

    /// Makes `host` the previous leader in the move at `slot`. Removes the reasons of earlier holders
    /// from the move's cause, and returns them.
    fn promote(&mut self, slot: usize, host: &str) -> Reasons {
        let moved = &mut self.moves[slot];
        match moved.from.replace(line(host)) {
            Some(from) if from == line(host) => Reasons::default(),
            Some(_) | None => Reasons::edit(&mut moved.cause, |reasons| reasons.split_at(host)),
        }
    }

    /// Records that `holder` lost the lock because it stopped responding at time `since`.
    ///
    /// This is added to the cause of the first move after `since` that names this host as the
    /// previous leader or as an interim holder. That need not be the latest move, since the host
    /// may lead again by now.
    fn depose(&mut self, holder: &str, since: &str) {
        let names_holder = |moved: &Move| {
            moved.from.as_deref() == Some(holder) || moved.reasons().has_interim(holder)
        };
        let is_later = |moved: &Move| *moved.at > *since;
        let mut moves = self.moves.iter();
        let slot = moves.position(|moved| is_later(moved) && names_holder(moved));
        let is_replaced = |last: &Move| is_later(last) && last.to != holder;
        if slot.is_some() || !self.moves.last().is_some_and(is_replaced) {
            let why = unreachable_cause(holder);
            self.explain(slot.unwrap_or(self.moves.len()), Some(holder), Some(&why));
        }
    }

    /// Records that `host` handed over because of a drain or a switchover.
    ///
    /// First discards any reason that `self.ended` holds for this host. Such a reason is stale: it
    /// dates from a time when the host was unresponsive, but remained the leader after all.
    fn end_as_planned(&mut self, host: &str, why: &str) {
        self.ended.take_if(|(leader, _)| leader == host);
        self.end(host, why);
    }

    /// Records why `host`, which had the VIP, stopped leading.
    fn end(&mut self, host: &str, why: &str) {
        let began = self.moves.iter().rposition(|moved| moved.to == host);
        let slot = began.map_or(0, |position| position + 1);
        // If the history was deleted while the host led, only this event shows that it had the VIP.
        let is_unrecorded =
            |first: &Move| first.from.is_none() && first.reasons().has_interim(host);
        if self.moves.get(slot).is_some_and(is_unrecorded) {
            self.promote(slot, host);
        }
        let next = self.moves.get_mut(slot);
        let cause = match next.filter(|moved| moved.from.as_deref() == Some(host)) {
            Some(moved) => &mut moved.cause,
            None => self.next_cause(host),
        };
        Reasons::edit(cause, |reasons| reasons.add(None, Some(why)));
    }
}
