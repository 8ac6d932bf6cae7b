//! Distributes items over holders. In the order of priority: the holders of an item are distinct and spread over failure
//! domains, the loads of the holders are as even as possible, and as few items as possible move.
//!
//! The algorithm is minimum-cost flow with successive shortest paths (Ford and Fulkerson; Busacker and Gowen). An edge
//! from an item to a holder costs 0 if the holder has the item now, otherwise 1. Each holder has an edge to the sink
//! with the even share as capacity, and an edge with capacity 1 to a shared vertex, whose edge to the sink has the
//! remainder as capacity. So a full flow is a balanced assignment.
//!
//! An item reaches the holders of a domain through one edge, whose capacity is the limit of the domain. If that leaves no
//! full flow, each further item of a holder costs more than the one before, by more than all moves together. The cheapest
//! flow then has the least sum of squared loads.

use std::collections::{BTreeMap, VecDeque};

use super::spread::Domains;

/// A directed edge. The edge with the paired number (`number ^ 1`) is its reverse.
struct Edge {
    to: usize,
    room: usize,
    cost: i64,
}

#[derive(Default)]
struct Network {
    edges: Vec<Edge>,
    /// The numbers of the edges that leave each vertex.
    from: Vec<Vec<usize>>,
}

impl Network {
    fn vertex(&mut self) -> usize {
        self.from.push(Vec::new());
        self.from.len() - 1
    }

    fn edge(&mut self, from: usize, to: usize, room: usize, cost: i64) -> usize {
        let number = self.edges.len();
        self.edges.push(Edge { to, room, cost });
        self.edges.push(Edge { to: from, room: 0, cost: -cost });
        self.from[from].push(number);
        self.from[to].push(number + 1);
        number
    }

    /// Sends one unit along the cheapest path. Returns whether a path exists.
    fn push(&mut self, source: usize, sink: usize) -> bool {
        let mut cost = vec![i64::MAX; self.from.len()];
        let mut came_by = vec![usize::MAX; self.from.len()];
        let mut queued = vec![false; self.from.len()];
        let mut queue = VecDeque::from([source]);
        cost[source] = 0;
        while let Some(at) = queue.pop_front() {
            queued[at] = false;
            for &number in &self.from[at] {
                let edge = &self.edges[number];
                if edge.room > 0 && cost[at] + edge.cost < cost[edge.to] {
                    (cost[edge.to], came_by[edge.to]) = (cost[at] + edge.cost, number);
                    if !std::mem::replace(&mut queued[edge.to], true) {
                        queue.push_back(edge.to);
                    }
                }
            }
        }
        let mut at = sink;
        while at != source && cost[sink] < i64::MAX {
            let number = came_by[at];
            self.edges[number].room -= 1;
            self.edges[number ^ 1].room += 1;
            at = self.edges[number ^ 1].to;
        }
        cost[sink] < i64::MAX
    }
}

/// The loads that holders may get.
#[derive(Clone, Copy)]
enum Loads {
    /// Any two differ by at most 1.
    Even,
    /// As even as the options and the domains allow.
    Uneven,
}

/// Chooses `each` holders for every item. An option is a holder (a node of `domains`), and whether it has the item now.
pub(super) fn share_out(options: &[Vec<(usize, bool)>], domains: &Domains, each: usize) -> Vec<Vec<usize>> {
    let even = assign(options, domains, each, Loads::Even);
    if even.iter().all(|holders| holders.len() == each) { even } else { assign(options, domains, each, Loads::Uneven) }
}

/// Chooses up to `each` holders for every item.
fn assign(options: &[Vec<(usize, bool)>], domains: &Domains, each: usize, loads: Loads) -> Vec<Vec<usize>> {
    let (all, holders, limit) = (options.len() * each, domains.nodes(), domains.replicas_in_one(each));
    let mut network = Network::default();
    let [source, sink, door] = [(); 3].map(|()| network.vertex());
    let vertices: Vec<usize> = (0..holders).map(|_| network.vertex()).collect();
    let is_limited: Vec<bool> = (0..holders).map(|holder| domains.size(domains.of(holder)).min(each) > limit).collect();
    let mut chosen = Vec::with_capacity(options.len());
    for options in options {
        let item = network.vertex();
        network.edge(source, item, each, 0);
        let mut gates = BTreeMap::new();
        let edge = |&(holder, now): &(usize, bool)| {
            let gate = || {
                let gate = network.vertex();
                network.edge(item, gate, limit, 0);
                gate
            };
            let from = if is_limited[holder] { *gates.entry(domains.of(holder)).or_insert_with(gate) } else { item };
            (holder, network.edge(from, vertices[holder], 1, i64::from(!now)))
        };
        chosen.push(options.iter().map(edge).collect::<Vec<_>>());
    }
    for holder in vertices {
        match loads {
            Loads::Even => {
                network.edge(holder, sink, all / holders, 0);
                network.edge(holder, door, 1, 0);
            }
            Loads::Uneven => {
                for load in 0..options.len() {
                    network.edge(holder, sink, 1, (load * (all + 1)) as i64);
                }
            }
        }
    }
    network.edge(door, sink, all % holders, 0);
    while network.push(source, sink) {}
    let is_chosen = |(holder, edge): (usize, usize)| (network.edges[edge].room == 0).then_some(holder);
    chosen.into_iter().map(|edges| edges.into_iter().filter_map(is_chosen).collect()).collect()
}
