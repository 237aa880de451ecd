//! Hashing changed leaves up to the roots of their partitions. Partitions have nothing in common
//! below their roots, so each run of them is a [`Share`] that a thread can do alone.

use crate::state::{LeafUpdate, tree_index};
use crate::tree::{
    Digest, GROUP, GROUPS, LEVELS_MAX, STEP, Tree, above_groups, leaf_digests, lowest_kept, raised,
};

/// A node of some tree: the tree above 32 bits of position. Sorts by (tree, position).
fn node_id(tree: usize, node: u64) -> u64 {
    (tree as u64) << 32 | node
}

fn tree_and_node(id: u64) -> (usize, u64) {
    ((id >> 32) as usize, id & 0xffff_ffff)
}

/// The node three levels above, which is also the group that the node is in.
fn above(id: u64) -> u64 {
    let (tree, node) = tree_and_node(id);
    node_id(tree, node / GROUP as u64)
}

/// An update, and the [node](node_id) that its leaf is.
type Placed<'a> = (u64, &'a LeafUpdate);

fn tree_of((id, _): &Placed<'_>) -> usize {
    tree_and_node(*id).0
}

/// Updates by tree and slot.
pub(crate) fn in_order(updates: &[LeafUpdate]) -> Vec<Placed<'_>> {
    let mut order = Vec::with_capacity(updates.len());
    for update in updates {
        let tree = tree_index(update.table, update.partition);
        assert!(tree.is_some(), "partition {} is above 63", update.partition);
        order.push((node_id(tree.unwrap_or(0), u64::from(update.slot)), update));
    }
    order.sort_unstable_by_key(|(id, _)| *id);
    assert!(order.is_sorted_by(|(a, _), (b, _)| a < b), "a slot is updated once in a block");
    order
}

/// The trees that these are in, ascending.
pub(crate) fn trees_of(order: &[Placed<'_>]) -> Vec<usize> {
    let of_trees = order.chunk_by(|a, b| tree_of(a) == tree_of(b));
    of_trees.filter_map(<[_]>::first).map(tree_of).collect()
}

/// Neighbouring partitions, and what a block changes in them: see
/// [`StateTree::update_in_shares`](crate::StateTree::update_in_shares).
pub struct Share<'a> {
    /// Position of the first of `trees` among all.
    first: usize,
    trees: &'a mut [Tree],
    /// What is still to be done.
    order: &'a [Placed<'a>],
}

impl<'a> Share<'a> {
    /// Up to `most` shares. Each ends with the tree in which it has got enough leaves.
    pub(crate) fn split(
        mut trees: &'a mut [Tree],
        mut order: &'a [Placed<'a>],
        most: usize,
    ) -> Vec<Self> {
        let enough = order.len().div_ceil(most.max(1)).max(1);
        let (mut shares, mut first) = (Vec::new(), 0);
        while let Some(last) = order.get(enough - 1).or(order.last()) {
            let end = tree_of(last) + 1;
            let (own_order, own_trees);
            (own_order, order) = order.split_at(order.partition_point(|it| tree_of(it) < end));
            (own_trees, trees) = trees.split_at_mut(end - first);
            shares.push(Self { first, trees: own_trees, order: own_order });
            first = end;
        }
        shares
    }

    /// Takes away the leaves of one of all `trees` from the slot `leaves` on. What is above them
    /// becomes empty on every level that is kept, also on those that so few leaves don't need: they
    /// are read again when the tree grows.
    pub(crate) fn cut(trees: &'a mut [Tree], tree: usize, leaves: u64) {
        let mut all = Self { first: 0, trees, order: &[] };
        let Some(partition) = all.tree_mut(tree) else { return };
        let mut dirty: Vec<u64> = partition.cut(leaves).map(|node| node_id(tree, node)).collect();
        for kept in 1..partition.levels() {
            all.go_up(kept, &mut dirty);
        }
    }

    /// Brings the roots of these partitions up to date. A second call does nothing.
    ///
    /// # Panics
    /// As for [`StateTree::update`](crate::StateTree::update).
    pub fn update(&mut self) {
        let order = std::mem::take(&mut self.order);
        let mut dirty = self.set_leaves(order);
        for kept in 1..=(LEVELS_MAX - 1) / STEP {
            let is_so_high = |tree: &Tree| tree.kept_above() >= kept;
            dirty.retain(|id| self.tree(tree_and_node(*id).0).is_some_and(is_so_high));
            self.go_up(kept, &mut dirty);
        }
    }

    fn tree(&self, tree: usize) -> Option<&Tree> {
        self.trees.get(tree - self.first)
    }

    fn tree_mut(&mut self, tree: usize) -> Option<&mut Tree> {
        self.trees.get_mut(tree - self.first)
    }

    /// Replaces nodes by those above them on the level `kept`, and recomputes these.
    fn go_up(&mut self, kept: usize, dirty: &mut Vec<u64>) {
        dirty.iter_mut().for_each(|id| *id = above(*id));
        dirty.dedup();
        dirty.chunks(GROUPS).for_each(|nodes| self.refresh_nodes(kept, nodes));
    }

    /// Hashes leaves and what is above them up to the lowest kept level. Gives back the nodes
    /// there, ascending.
    fn set_leaves(&mut self, order: &[Placed<'_>]) -> Vec<u64> {
        let leaves = order.iter().map(|(_, update)| (&update.leaf, update.table, update.partition));
        let mut digests = &leaf_digests(leaves)[..];
        let mut nodes = Vec::with_capacity(order.len());
        let lowest = |update: &LeafUpdate| lowest_kept(update.table);
        for alike in order.chunk_by(|(_, a), (_, b)| lowest(a) == lowest(b)) {
            let (own, others) = digests.split_at(alike.len());
            let ids = alike.iter().map(|(id, _)| *id);
            let lowest = alike.first().map_or(0, |(_, update)| lowest(update));
            nodes.extend(self.set_lowest(lowest, &ids.collect::<Vec<_>>(), own));
            digests = others;
        }
        nodes
    }

    /// The same for leaves of trees with the same lowest kept level, once they are hashed.
    fn set_lowest(&mut self, lowest: usize, ids: &[u64], mut digests: &[Digest]) -> Vec<u64> {
        let mut nodes = Vec::with_capacity(ids.len() >> lowest);
        let mut all = Vec::with_capacity(digests.len());
        for together in ids.chunk_by(|a, b| a >> lowest == b >> lowest) {
            let (own, others) = digests.split_at(together.len());
            digests = others;
            let (Some(first), Some(last)) = (together.first(), together.last()) else { continue };
            let (tree, slot) = tree_and_node(*first);
            assert!(last - first == own.len() as u64 - 1, "leaves beside changed ones are given");
            if let Some(partition) = self.tree_mut(tree) {
                partition.note(slot, own);
            }
            all.extend_from_slice(own);
            all.resize(all.len().next_multiple_of(1 << lowest), [0; 32]);
            nodes.push(node_id(tree, slot >> lowest));
        }
        for (id, digest) in nodes.iter().zip(raised(all, lowest)) {
            let (tree, node) = tree_and_node(*id);
            if let Some(partition) = self.tree_mut(tree) {
                partition.set(0, node, digest);
            }
        }
        nodes
    }

    /// Recomputes nodes of a kept level, at most [`GROUPS`], from the groups below them.
    fn refresh_nodes(&mut self, kept: usize, nodes: &[u64]) {
        let pairs = nodes.iter().flat_map(|id| {
            let (tree, node) = tree_and_node(*id);
            self.tree(tree).into_iter().flat_map(move |tree| tree.group(kept - 1, node))
        });
        let digests = above_groups(pairs, nodes.len());
        for (id, digest) in nodes.iter().zip(digests) {
            let (tree, node) = tree_and_node(*id);
            if let Some(partition) = self.tree_mut(tree) {
                partition.set(kept, node, digest);
            }
        }
    }
}
