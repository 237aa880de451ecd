//! Node directory: tracks the leader and the nodes that can serve queries.

use parking_lot::RwLock;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

/// Source of routing information: the current leader and the nodes that can serve queries.
pub trait Directory: Send + Sync + 'static {
    /// Returns the API base URL of the leader, if one is known.
    fn leader(&self) -> Option<Arc<str>>;

    /// Returns the nodes that hold the ledger state, in the order in which to try them.
    fn readers(&self) -> Vec<Arc<str>>;

    /// Reports that `node` did not respond or no longer acts as the leader.
    fn suspect(&self, node: &str);
}

/// The result of polling one node for its status.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NodeHealth {
    /// Whether the node responded.
    pub is_up: bool,
    /// Whether the node reports that it serves current data.
    pub is_ready: bool,
    /// Whether the node is an executor and so holds the ledger state.
    pub executes: bool,
    /// The node's member number.
    pub number: Option<u16>,
    /// The node's current Raft term.
    pub term: u64,
    /// The leader according to this node.
    pub leader: Option<Leader>,
}

/// The identity and address of the leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Leader {
    /// The leader's member number.
    pub number: u16,
    /// The leader's API base URL, as recorded in the membership.
    pub api: Arc<str>,
}

struct DirectoryState {
    nodes: Vec<(Arc<str>, NodeHealth)>,
    leader: Option<Arc<str>>,
    /// The most recent known leader, kept while `leader` is `None`.
    last_leader: Option<Arc<str>>,
}

/// The nodes that the gateway is configured with, and the latest status of each.
pub struct Nodes {
    known: RwLock<DirectoryState>,
    round_robin: AtomicUsize,
    /// Number of leader changes observed.
    pub(crate) leader_changes: AtomicU64,
}

impl Nodes {
    /// Creates a directory from base URLs. Nodes count as healthy until they are first polled.
    #[must_use]
    pub fn new(urls: &[String]) -> Self {
        let fresh =
            NodeHealth { is_up: true, is_ready: true, executes: true, ..NodeHealth::default() };
        let nodes = urls.iter().map(|url| (Arc::from(url.as_str()), fresh.clone())).collect();
        Self {
            known: RwLock::new(DirectoryState { nodes, leader: None, last_leader: None }),
            round_robin: AtomicUsize::new(0),
            leader_changes: AtomicU64::new(0),
        }
    }

    pub(crate) fn urls(&self) -> Vec<Arc<str>> {
        self.known.read().nodes.iter().map(|(url, _)| url.clone()).collect()
    }

    /// Returns the number of nodes that can serve queries.
    pub(crate) fn healthy(&self) -> usize {
        self.known.read().nodes.iter().filter(|(_, health)| is_reader(health)).count()
    }

    /// Returns whether `node` failed its last poll while another node can serve queries.
    pub(crate) fn has_better_than(&self, node: &str) -> bool {
        let known = self.known.read();
        known.nodes.iter().any(|(url, health)| &**url == node && !health.is_up)
            && known.nodes.iter().any(|(_, health)| is_reader(health))
    }

    /// Applies poll results. The node with the highest term determines the leader.
    pub fn update(&self, round: Vec<(Arc<str>, NodeHealth)>) {
        let mut known = self.known.write();
        for (url, health) in round {
            if let Some(entry) = known.nodes.iter_mut().find(|(known, _)| *known == url) {
                entry.1 = health;
            }
        }
        let named =
            known.nodes.iter().filter(|(_, health)| health.is_up && health.leader.is_some());
        let newest = named.max_by_key(|(_, health)| health.term);
        // Prefer the configured address: it may differ from the one in the membership.
        let leader = newest.and_then(|(_, health)| health.leader.as_ref()).map(|leader| {
            let is_leader =
                |health: &NodeHealth| health.is_up && health.number == Some(leader.number);
            let configured = known.nodes.iter().find(|(_, health)| is_leader(health));
            configured.map_or_else(|| leader.api.clone(), |(url, _)| url.clone())
        });
        // A suspected leader that is reported again does not count as a leader change.
        if leader.is_some() && leader != known.last_leader {
            tracing::info!(leader = leader.as_deref(), "leader");
            self.leader_changes.fetch_add(1, Ordering::Relaxed);
            known.last_leader.clone_from(&leader);
        }
        known.leader = leader;
    }
}

fn is_reader(health: &NodeHealth) -> bool {
    health.is_up && health.is_ready && health.executes
}

impl Directory for Nodes {
    fn leader(&self) -> Option<Arc<str>> {
        self.known.read().leader.clone()
    }

    /// Rotates round-robin. Unhealthy nodes come last but are included, as their status may be
    /// stale.
    fn readers(&self) -> Vec<Arc<str>> {
        let round_robin = self.round_robin.fetch_add(1, Ordering::Relaxed);
        let known = self.known.read();
        let executing = || known.nodes.iter().filter(|(_, health)| health.executes);
        let mut ordered: Vec<Arc<str>> = executing()
            .filter(|(_, health)| is_reader(health))
            .map(|(url, _)| url.clone())
            .collect();
        if !ordered.is_empty() {
            let start = round_robin % ordered.len();
            ordered.rotate_left(start);
        }
        let rest = executing().filter(|(_, health)| !is_reader(health)).map(|(url, _)| url.clone());
        ordered.extend(rest);
        ordered
    }

    fn suspect(&self, node: &str) {
        let mut known = self.known.write();
        if known.leader.as_deref() == Some(node) {
            known.leader = None;
        }
        // This lasts until the next poll, which restores the leader if the nodes still report it.
        for (url, health) in &mut known.nodes {
            if &**url == node {
                health.is_ready = false;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn health(term: u64, leader: &str) -> NodeHealth {
        let leader = Leader { number: 7, api: Arc::from(leader) };
        let number = None;
        NodeHealth {
            is_up: true,
            is_ready: true,
            executes: true,
            number,
            term,
            leader: Some(leader),
        }
    }

    #[test]
    fn highest_term_determines_the_leader_until_it_is_suspected() {
        let nodes = Nodes::new(&["a".to_owned(), "b".to_owned()]);
        assert_eq!(nodes.leader(), None);
        nodes.update(vec![("a".into(), health(3, "a")), ("b".into(), health(4, "b"))]);
        assert_eq!(nodes.leader().as_deref(), Some("b"));
        nodes.suspect("a");
        assert_eq!(nodes.leader().as_deref(), Some("b"));
        nodes.suspect("b");
        assert_eq!(nodes.leader(), None);
        nodes.update(vec![("a".into(), health(4, "b"))]);
        assert_eq!(nodes.leader().as_deref(), Some("b"));
        let changes = || nodes.leader_changes.load(Ordering::Relaxed);
        assert_eq!(changes(), 1, "the same leader was reported again");
        nodes.update(vec![("a".into(), health(5, "a"))]);
        assert_eq!((nodes.leader().as_deref(), changes()), (Some("a"), 2));
    }

    #[test]
    fn readers_rotate_and_unhealthy_nodes_come_last() {
        let nodes = Nodes::new(&["a".to_owned(), "b".to_owned(), "c".to_owned()]);
        let first: Vec<_> = (0..3).map(|_| nodes.readers()[0].clone()).collect();
        assert_eq!(first.iter().map(|url| &**url).collect::<Vec<_>>(), ["a", "b", "c"]);
        nodes.suspect("b");
        for _ in 0..4 {
            assert_eq!(nodes.readers().last().map(|url| &**url), Some("b"));
        }
        let witness = NodeHealth { executes: false, ..health(1, "a") };
        nodes.update(vec![("c".into(), witness)]);
        assert!(nodes.readers().iter().all(|url| &**url != "c"));
    }

    #[test]
    fn configured_address_overrides_membership_address() {
        let nodes = Nodes::new(&["a".to_owned()]);
        let own = NodeHealth { number: Some(7), ..health(1, "http://inside") };
        nodes.update(vec![("a".into(), own)]);
        assert_eq!(nodes.leader().as_deref(), Some("a"));
    }
}
