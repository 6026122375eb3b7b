//! Pure: which nodes can reach each other, and how fast.

use std::ops::RangeInclusive;
use std::time::Duration;

use fastrand::Rng;

use crate::fault::{NetworkConditions, Ways};

/// The largest number of nodes in any schedule.
pub const NODES: usize = 4;

/// The usual network conditions: now and then a message is lost, late or duplicated.
const FINE: NetworkConditions = NetworkConditions {
    loss: 0.001,
    twice: 0.002,
    late: 0.003,
    by: LATEST,
};

/// The longest delay of a message.
pub const LATEST: Duration = Duration::from_secs(8);

/// The links between nodes and between each node's daemon and its agent, and the network conditions
/// on all of them.
#[derive(Debug, Default)]
pub struct Network {
    cuts: [[u32; NODES]; NODES],
    /// For each pair of daemons: how many active faults block only their datagrams.
    peers: [[u32; NODES]; NODES],
    /// For each node: how many active faults have disconnected its port on the VIP's network. The
    /// store has a separate network.
    ports: [u32; NODES],
    /// How many active faults cut each node off from all other machines, in one direction or both.
    isolated: [u32; NODES],
    /// How many active faults replay old datagrams.
    pub replays: u32,
    /// How many active faults lose or delay transactions.
    pub slow_writes: u32,
    /// The delay ranges for store requests and for responses, while a fault slows the store down.
    pub slow_store: Option<[RangeInclusive<Duration>; 2]>,
    /// For each node: how many active faults block messages from the daemon to its agent, and from
    /// the agent to the daemon.
    local: [[u32; 2]; NODES],
    fault_conditions: Vec<(usize, NetworkConditions)>,
    /// Whether messages are lost, late or duplicated only by faults.
    calm: bool,
    /// Whether datagrams travel over the store's network instead of the VIP's.
    pub has_heartbeat_network: bool,
    /// The direction in which a failed switch port drops frames; `None` means both.
    pub one_way_ports: Option<Ways>,
}

impl Network {
    /// Returns a network on which messages are never lost, late or duplicated, except by faults.
    pub fn calm() -> Self {
        Self {
            calm: true,
            ..Self::default()
        }
    }

    /// From now on, messages are lost, late or duplicated only by faults.
    pub const fn calm_down(&mut self) {
        self.calm = true;
    }

    /// Returns whether no fault loses or delays messages, except on links that are cut.
    pub fn is_calm(&self) -> bool {
        self.fault_conditions.is_empty() && self.slow_writes == 0 && self.slow_store.is_none()
    }

    /// Draws the delay that a slow store adds to a request, or with `is_answer` to a response.
    pub fn store_delay(&self, is_answer: bool, draw: &mut Rng) -> Duration {
        self.slow_store.as_ref().map_or(Duration::ZERO, |ways| {
            let (least, most) = ways[usize::from(is_answer)].clone().into_inner();
            least + (most - least).mul_f64(draw.f64())
        })
    }

    /// Returns whether a node and the clients reach each other.
    pub const fn has_clients(&self, node: usize) -> bool {
        self.ports[node] + self.isolated[node] == 0
    }

    /// Returns whether messages from one node reach another.
    pub fn passes(&self, from: usize, to: usize) -> bool {
        from == to || self.cuts[from][to] == 0
    }

    /// Returns whether two nodes reach each other in both directions.
    pub fn joined(&self, a: usize, b: usize) -> bool {
        self.passes(a, b) && self.passes(b, a)
    }

    /// Returns whether a daemon's requests reach its agent.
    pub const fn reaches_agent(&self, node: usize) -> bool {
        self.local[node][0] == 0
    }

    /// Returns whether an agent's answers reach its daemon.
    pub const fn receives_from_agent(&self, node: usize) -> bool {
        self.local[node][1] == 0
    }

    /// Returns whether datagrams from one node's daemon reach another's.
    pub fn talks(&self, from: usize, to: usize) -> bool {
        self.passes(from, to)
            && self.peers[from][to] == 0
            && (self.has_heartbeat_network || self.ports_pass(from, to))
    }

    /// Returns whether two nodes reach each other on the VIP's network.
    pub fn sees(&self, a: usize, b: usize) -> bool {
        self.overhears(a, b) && self.overhears(b, a)
    }

    /// Returns whether `node` receives the frames of `other` on the VIP's network.
    pub fn overhears(&self, node: usize, other: usize) -> bool {
        self.passes(other, node) && self.ports_pass(other, node)
    }

    fn ports_pass(&self, from: usize, to: usize) -> bool {
        let (out, into) = directions(self.one_way_ports.unwrap_or(Ways::Both));
        from == to || !(out && self.ports[from] > 0 || into && self.ports[to] > 0)
    }

    /// Cuts the links between two nodes, or with `heal` restores them. `ways` is as seen from the
    /// first node.
    pub fn cut(&mut self, a: usize, b: usize, ways: Ways, heal: bool) {
        cut(&mut self.cuts, a, b, ways, heal);
    }

    /// Blocks only the datagrams between the daemons of two nodes, or with `heal` unblocks them.
    pub fn cut_peers(&mut self, a: usize, b: usize, ways: Ways, heal: bool) {
        cut(&mut self.peers, a, b, ways, heal);
    }

    /// Cuts a node off from all other nodes and from the clients, or with `heal` reconnects it.
    pub fn isolate(&mut self, node: usize, ways: Ways, heal: bool) {
        count(&mut self.isolated[node], true, heal);
        (0..NODES).for_each(|other| self.cut(node, other, ways, heal));
    }

    /// Disconnects a node from the VIP's network, or with `heal` reconnects it.
    pub const fn cut_port(&mut self, node: usize, heal: bool) {
        count(&mut self.ports[node], true, heal);
    }

    /// Cuts the link between a daemon and its agent, or with `heal` restores it. `ways` is as seen
    /// from the daemon.
    pub fn cut_local(&mut self, node: usize, ways: Ways, heal: bool) {
        let (out, into) = directions(ways);
        count(&mut self.local[node][0], out, heal);
        count(&mut self.local[node][1], into, heal);
    }

    /// Applies the network conditions of a fault, or with `None` removes them.
    pub fn set_conditions(&mut self, fault: usize, conditions: Option<NetworkConditions>) {
        match conditions {
            Some(conditions) => self.fault_conditions.push((fault, conditions)),
            None => self.fault_conditions.retain(|(of, _)| *of != fault),
        }
    }

    /// Draws how long a message takes to arrive, or `None` if it is lost.
    pub fn transit(&self, draw: &mut Rng) -> Option<Duration> {
        let conditions = self.now();
        let fate = draw.f64();
        if fate < conditions.loss {
            return None;
        }
        if fate < conditions.loss + conditions.late {
            let share = draw.f64();
            return Some(conditions.by.mul_f64(share * share));
        }
        Some(Duration::from_micros(draw.u64(60..900)))
    }

    /// Draws whether a message is delivered twice.
    pub fn doubled(&self, draw: &mut Rng) -> bool {
        draw.f64() < self.now().twice
    }

    fn now(&self) -> NetworkConditions {
        let usual = if self.calm {
            NetworkConditions::default()
        } else {
            FINE
        };
        self.fault_conditions
            .last()
            .map_or(usual, |(_, conditions)| *conditions)
    }
}

fn cut(cuts: &mut [[u32; NODES]; NODES], a: usize, b: usize, ways: Ways, heal: bool) {
    if a == b {
        return;
    }
    let (out, into) = directions(ways);
    count(&mut cuts[a][b], out, heal);
    count(&mut cuts[b][a], into, heal);
}

const fn directions(ways: Ways) -> (bool, bool) {
    match ways {
        Ways::Both => (true, true),
        Ways::Out => (true, false),
        Ways::In => (false, true),
    }
}

const fn count(cuts: &mut u32, hit: bool, heal: bool) {
    if hit {
        *cuts = if heal {
            cuts.saturating_sub(1)
        } else {
            *cuts + 1
        };
    }
}
