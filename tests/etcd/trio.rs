//! A cluster of three members, on 127.0.0.1 to 127.0.0.3.

use std::time::Duration;

use vip_lab::parts::Part;

use crate::member::{Member, free_url};
use crate::relay::Relay;

pub(crate) struct Trio {
    pub(crate) members: [Member; 3],
    /// One TCP relay in front of each member's peer port, through which the other members connect.
    lines: [Relay; 3],
}

impl Trio {
    pub(crate) fn start(part: Part) -> Self {
        let peers = [1, 2, 3].map(|host| free_url("http", host));
        let lines = peers
            .each_ref()
            .map(|peer| Relay::start(peer, Duration::ZERO));
        let all = [0, 1, 2]
            .map(|number| format!("m{number}={}", lines[number].url))
            .join(",");
        let members = [0, 1, 2].map(|number| {
            let identity = vec![
                format!("--name=m{number}"),
                format!("--initial-cluster={all}"),
                format!("--initial-advertise-peer-urls={}", lines[number].url),
            ];
            let flags = ["--heartbeat-interval=100", "--election-timeout=1000"];
            Member::launch(
                part,
                free_url("http", number + 1),
                &peers[number],
                identity,
                &flags,
            )
        });
        members.iter().for_each(Member::wait_until_ready);
        Self { members, lines }
    }

    /// Drops all further traffic on the connections that member `from` opens to member `to`.
    pub(crate) fn block(&self, from: usize, to: usize) {
        self.lines[to].lose_those_that_name(&self.lines[from].url);
    }

    pub(crate) fn unblock(&self, to: usize) {
        self.lines[to].lose_those_that_name("no member");
    }

    /// Partitions a member from the other members, but not from its clients. The relays recognize
    /// its traffic because every request between members contains both peer URLs.
    pub(crate) fn cut_off(&self, number: usize) {
        for line in &self.lines {
            line.lose_those_that_name(&self.lines[number].url);
        }
    }
}
