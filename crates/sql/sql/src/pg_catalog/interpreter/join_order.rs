//! Join ordering: chooses the order in which the sources of a `SELECT` are read.

use super::plan::{Comparison, JoinStep, Node, Source};

/// A source that has no position in the join order yet.
pub(crate) struct UnplacedSource {
    pub source: Source,
    /// Bitmask of the sources that it references laterally.
    pub dependencies: u64,
    /// The `ON` conditions, if this is the right side of a `LEFT JOIN`.
    pub left_join_on: Option<Vec<Condition>>,
}

/// A predicate with bitmasks of the sources that it references. For an equality, `left` and `right`
/// describe its two sides.
pub(crate) struct Condition {
    pub node: Node,
    pub left: u64,
    pub right: u64,
}

impl Condition {
    fn uses(&self) -> u64 {
        self.left | self.right
    }
}

/// Orders the sources so that as many as possible can be looked up by a value from earlier ones.
/// Also returns the conditions that reference no source.
pub(crate) fn order_joins(
    unplaced: Vec<UnplacedSource>,
    conditions: Vec<Condition>,
    slots: &[Option<(usize, usize)>],
) -> (Vec<Node>, Vec<JoinStep>) {
    let (free, mut conditions): (Vec<_>, Vec<_>) =
        conditions.into_iter().partition(|condition| condition.uses() == 0);
    let mut unplaced: Vec<Option<UnplacedSource>> = unplaced.into_iter().map(Some).collect();
    let (mut placed, mut steps) = (0u64, Vec::with_capacity(unplaced.len()));
    while steps.len() < unplaced.len() {
        let ranks = unplaced.iter().enumerate().filter_map(|(at, source)| {
            let source = source.as_ref()?;
            let on = source.left_join_on.as_ref().unwrap_or(&conditions);
            let needed = source
                .left_join_on
                .iter()
                .flatten()
                .fold(source.dependencies, |all, of| all | of.uses());
            let is_ready = (needed & !(1 << at)) & !placed == 0;
            let has_lookup = on.iter().any(|of| lookup_column(of, at, placed, slots).is_some());
            let is_series = matches!(source.source, Source::Series(..));
            let rank = match (has_lookup, source.left_join_on.is_some()) {
                _ if !is_ready => return None,
                (true, false) => 0,
                (true, true) => 1,
                (false, false) if is_series => 2,
                (false, false) => 3,
                (false, true) => 4,
            };
            Some((rank, at))
        });
        // The first unplaced source depends only on placed ones, so there is always a candidate.
        let Some((_, at)) = ranks.min() else { break };
        let Some(UnplacedSource { source, left_join_on: joined, .. }) =
            unplaced.get_mut(at).and_then(Option::take)
        else {
            break;
        };
        let is_left = joined.is_some();
        let mut on = joined.unwrap_or_default();
        let before = placed;
        placed |= 1 << at;
        let (ready, rest): (Vec<_>, Vec<_>) =
            conditions.into_iter().partition(|condition| condition.uses() & !placed == 0);
        conditions = rest;
        let mut then = ready;
        let by = if is_left { &mut on } else { &mut then };
        let found = by.iter().position(|of| lookup_column(of, at, before, slots).is_some());
        let found = found.map(|index| by.remove(index)).and_then(|condition| {
            let (column, is_left_side) = lookup_column(&condition, at, before, slots)?;
            match condition.node {
                Node::Compare(_, left, right) => {
                    Some((column, if is_left_side { *right } else { *left }))
                }
                _ => None,
            }
        });
        let nodes = |of: Vec<Condition>| of.into_iter().map(|condition| condition.node).collect();
        let own = slots.iter().enumerate().filter_map(|(slot, of)| match of {
            Some((source, column)) if *source == at => Some((slot, *column)),
            _ => None,
        });
        steps.push(JoinStep {
            source,
            slots: own.collect(),
            lookup: found,
            left_join_on: is_left.then(|| nodes(on)),
            conditions: nodes(then),
        });
    }
    (free.into_iter().map(|condition| condition.node).collect(), steps)
}

/// Returns the column of `source` that `condition` equates with a value from the `placed` sources,
/// and whether that column is on the left side.
fn lookup_column(
    condition: &Condition,
    source: usize,
    placed: u64,
    slots: &[Option<(usize, usize)>],
) -> Option<(usize, bool)> {
    let Node::Compare(Comparison::Equal, left, right) = &condition.node else { return None };
    let column = |node: &Node| match node {
        Node::Slot(0, slot) => match slots.get(*slot) {
            Some(Some((of, column))) if *of == source => Some(*column),
            _ => None,
        },
        _ => None,
    };
    if condition.right & !placed == 0
        && let Some(column) = column(left)
    {
        return Some((column, true));
    }
    if condition.left & !placed == 0 { column(right).map(|column| (column, false)) } else { None }
}
