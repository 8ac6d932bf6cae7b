//! Finds the run among the spans of a trace, and counts its tokens. A span is sent when it ends, so a missing parent
//! is either still running, or was filtered out and never comes.
//!
//! The run is the outermost agent. In a web service the root span is an HTTP request, which has the same name for all runs and
//! hides caught errors.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::facts::Role;

/// Clocks of SDKs round to milliseconds, so a span can seem to reach beyond the span around it.
const SLACK_NANOS: u64 = 1_000_000;
/// How many concurrent calls with the same usage are searched for a second report of one call.
const TWINS_MAX: usize = 64;

/// What is kept of a span. Ordered by its end.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Node {
    pub(super) end: u64,
    pub(super) start: u64,
    pub(super) id: u64,
    pub(super) parent: u64,
    pub(super) has_remote_parent: bool,
    pub(super) role: Role,
    pub(super) usage: Option<[u32; 2]>,
    /// A hash of the library that has made the span.
    pub(super) scope: u64,
    pub(super) name: String,
    /// A hash of the question of an agent, if its span has one.
    pub(super) question: Option<u64>,
    pub(super) error: Option<String>,
}

/// Spans by their ids.
pub(super) type Nodes = BTreeMap<u64, Node>;

/// A run that has ended.
pub(super) struct Ended<'a> {
    pub(super) name: &'a str,
    pub(super) error: Option<&'a str>,
    pub(super) duration_ms: u64,
}

/// A span, and what is above it.
#[derive(Clone, Copy)]
struct Placed<'a> {
    node: &'a Node,
    /// Its outermost ancestor that has arrived, or itself.
    top: &'a Node,
    /// The outermost agent, step or tool among itself and its ancestors.
    outermost: Option<&'a Node>,
}

/// The run is the outermost agents, or else the root. `None` while it goes on.
pub(super) fn ended(nodes: &Nodes) -> Option<Ended<'_>> {
    let placed = place(nodes);
    let is_run = |span: &&Placed<'_>| span.node.role == Role::Agent && span.outermost == Some(span.node);
    let agents: Vec<&Node> = placed.iter().filter(is_run).map(|span| span.node).collect();
    let roots = roots(nodes);
    let run = if agents.is_empty() { &roots } else { &agents };
    let period = Period::of(run)?;

    // A call outside of all agents shows that an outer agent has not ended, unless its missing ancestor must be over.
    let root_period = Period::of(&roots).unwrap_or(period);
    let above_agents: BTreeSet<u64> = placed.iter().filter(is_run).map(|span| span.top.parent).collect();
    let is_waiting = |Placed { node, top, outermost }: &Placed<'_>| {
        let is_outside = node.role != Role::Other && outermost.is_none_or(|outer| outer.role != Role::Agent);
        let lacks_ancestor = top.parent != 0 && !top.has_remote_parent && !above_agents.contains(&top.parent);
        is_outside && lacks_ancestor && !period.contains(node) && !root_period.contains(node)
    };
    if placed.iter().any(is_waiting) {
        return None;
    }

    let mut error = last_error(&last_attempts(&agents)).or_else(|| last_error(&roots));
    if agents.is_empty() && error.is_none() {
        // A handler that calls a model itself can catch the error, too.
        let last_call = nodes.values().filter(|node| node.role == Role::Model).max();
        error = last_call.and_then(|call| call.error.as_deref());
    }
    let first = run.iter().min_by_key(|node| (node.start, node.id))?;
    Some(Ended { name: &first.name, error, duration_ms: period.millis() })
}

/// Without a root, the spans whose parents are in another process, which may never send its spans here.
fn roots(nodes: &Nodes) -> Vec<&Node> {
    let roots: Vec<&Node> = nodes.values().filter(|node| node.parent == 0).collect();
    if !roots.is_empty() {
        return roots;
    }
    nodes.values().filter(|node| node.has_remote_parent && !nodes.contains_key(&node.parent)).collect()
}

/// The agents without those that were retried: an agent with the same name and question has begun after their end.
fn last_attempts<'a>(agents: &[&'a Node]) -> Vec<&'a Node> {
    let mut last_starts = BTreeMap::new();
    for agent in agents {
        // A failed span may lack its question. Then the name decides.
        for question in [agent.question, None] {
            let last_start = last_starts.entry((agent.name.as_str(), question)).or_insert(agent.start);
            *last_start = agent.start.max(*last_start);
        }
    }

    let is_retried = |agent: &Node| {
        let last_start = last_starts[&(agent.name.as_str(), agent.question)];
        last_start > agent.start && last_start.saturating_add(SLACK_NANOS) >= agent.end
    };
    agents.iter().copied().filter(|agent| !is_retried(agent)).collect()
}

fn last_error<'a>(spans: &[&'a Node]) -> Option<&'a str> {
    spans.iter().filter(|node| node.error.is_some()).max()?.error.as_deref()
}

/// Walks down from the spans without a parent, so a cycle of parents is left out.
fn place(nodes: &Nodes) -> Vec<Placed<'_>> {
    let mut by_parent: Vec<&Node> = nodes.values().collect();
    by_parent.sort_by_key(|node| node.parent);
    let as_outermost =
        |node| Some(node).filter(|node: &&Node| matches!(node.role, Role::Agent | Role::Step | Role::Tool));
    let tops = nodes.values().filter(|node| !nodes.contains_key(&node.parent));
    let mut placed: Vec<_> = tops.map(|node| Placed { node, top: node, outermost: as_outermost(node) }).collect();
    let mut next = 0;
    while let Some(&parent) = placed.get(next) {
        let first = by_parent.partition_point(|node| node.parent < parent.node.id);
        for node in by_parent[first..].iter().take_while(|node| node.parent == parent.node.id) {
            placed.push(Placed { node, top: parent.top, outermost: parent.outermost.or(as_outermost(node)) });
        }
        next += 1;
    }
    placed
}

/// Whether a span works for a tool, so that its prompt comes from a model and not from the user.
pub(super) fn is_within_tool(nodes: &Nodes, id: u64) -> bool {
    ancestors(nodes, nodes.get(&id).into_iter(), |_| true).iter().any(|id| nodes[id].role == Role::Tool)
}

/// The tokens of all calls, each counted once. `None` if no span reports any.
pub(super) fn tokens(nodes: &Nodes) -> Option<u64> {
    let with_usage = |role| nodes.values().filter(move |node| node.role == role && node.usage.is_some());
    // A call within a tool or an agent is another call than the one around that tool or agent.
    let wrappers = ancestors(nodes, with_usage(Role::Model), |node| !matches!(node.role, Role::Tool | Role::Agent));
    let calls = without_twins(nodes, with_usage(Role::Model).filter(|node| !wrappers.contains(&node.id)).collect());

    // An agent repeats the tokens of its calls, but a hosted agent has no spans for them.
    let repeating = ancestors(nodes, with_usage(Role::Model).chain(with_usage(Role::Agent)), |_| true);
    let starts: BTreeSet<u64> = calls.iter().map(|call| call.start).collect();
    let has_call = |agent: &Node| starts.range(agent.start..).next().is_some_and(|start| *start < agent.end);
    let hosted = with_usage(Role::Agent).filter(|agent| !repeating.contains(&agent.id) && !has_call(agent));

    let counts = calls.into_iter().chain(hosted).filter_map(|node| node.usage).flatten();
    counts.map(u64::from).reduce(u64::saturating_add)
}

/// The ids of the ancestors of some spans, each up to the first ancestor that is not `included`.
fn ancestors<'a>(nodes: &Nodes, spans: impl Iterator<Item = &'a Node>, included: fn(&Node) -> bool) -> BTreeSet<u64> {
    let mut found = BTreeSet::new();
    for span in spans {
        let mut id = span.parent;
        while let Some(parent) = nodes.get(&id)
            && included(parent)
            && found.insert(id)
        {
            id = parent.parent;
        }
    }
    found
}

/// A framework and a model's client can both report one call, without knowing of each other.
fn without_twins<'a>(nodes: &Nodes, calls: Vec<&'a Node>) -> Vec<&'a Node> {
    // A call within another span of a model has its second report already.
    let is_nested = |call: &&Node| nodes.get(&call.parent).is_some_and(|parent| parent.role == Role::Model);
    let (mut distinct, mut calls): (Vec<_>, Vec<_>) = calls.into_iter().partition(is_nested);
    calls.sort_by_key(|call| (call.usage, call.start, Reverse(call.end)));
    let mut single: Vec<&Node> = Vec::new();
    for call in calls {
        single.retain(|outer| outer.usage == call.usage && outer.end > call.start);
        let is_twin = |outer: &&Node| outer.scope != call.scope && call.end <= outer.end.saturating_add(SLACK_NANOS);
        if let Some(index) = single.iter().position(is_twin) {
            single.remove(index);
            continue;
        }
        distinct.push(call);
        if single.len() < TWINS_MAX {
            let index = single.partition_point(|outer| outer.end < call.end);
            single.insert(index, call);
        }
    }
    distinct
}

/// From the first start to the last end of some spans.
#[derive(Clone, Copy)]
struct Period {
    start: u64,
    end: u64,
}

impl Period {
    fn of(spans: &[&Node]) -> Option<Period> {
        let start = spans.iter().map(|node| node.start).min()?;
        let end = spans.iter().map(|node| node.end).max()?;
        Some(Period { start, end })
    }

    fn contains(self, node: &Node) -> bool {
        self.start <= node.start && node.end <= self.end.saturating_add(SLACK_NANOS)
    }

    /// Rounded; 0 without a start.
    fn millis(self) -> u64 {
        let nanos = if self.start == 0 { 0 } else { self.end.saturating_sub(self.start) };
        nanos.saturating_add(500_000) / 1_000_000
    }
}
