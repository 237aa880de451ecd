//! The roots of all tables at one exact height, for comparing replicas.
//!
//! A query passes through the pipeline like a proof query. The trees hold only the current state,
//! so the sealer keeps a query until its height is reached, and reports it if the height has
//! passed.

use kanjo_api::cluster::{TableRoot, TableRoots, TablesResponse};
use kanjo_proof::state::StateTree;
use kanjo_types::Header;
use kanjo_types::record::{PARTITIONS, Table};
use tokio::sync::oneshot;

/// Maximum number of queries waiting for their height.
const WAITING_MAX: usize = 64;

/// A query for the roots at a height.
#[expect(missing_docs, reason = "names and types describe the rest")]
pub struct TableQuery {
    pub height: u64,
    pub reply: oneshot::Sender<TablesResponse>,
}

/// The queries waiting in the sealer.
#[derive(Default)]
pub struct TableQueryQueue(Vec<TableQuery>);

/// Roots that are waiting for their header to become final.
pub struct PendingTables {
    roots: TableRoots,
    reply: oneshot::Sender<TablesResponse>,
}

impl PendingTables {
    /// Sends the roots, whose block must be final by now.
    pub fn send(self) {
        // The requester may have gone.
        let _ = self.reply.send(TablesResponse::Roots(self.roots));
    }
}

impl TableQueryQueue {
    /// Adds new queries and answers those whose height has been reached. `header` is the newest
    /// sealed header, and `trees` is the state after it.
    pub fn poll(
        &mut self,
        new: Vec<TableQuery>,
        header: &Header,
        trees: &StateTree,
    ) -> Vec<PendingTables> {
        self.0.extend(new);
        self.0.retain(|query| !query.reply.is_closed());
        // A dropped query closes its channel, and the client gets a retryable error.
        self.0.truncate(WAITING_MAX);
        let mut ready = Vec::new();
        for query in std::mem::take(&mut self.0) {
            if query.height > header.height {
                self.0.push(query);
            } else if query.height == header.height {
                ready.push(PendingTables { roots: roots(header, trees), reply: query.reply });
            } else {
                let _ = query.reply.send(TablesResponse::Passed { height: header.height });
            }
        }
        ready
    }
}

fn roots(header: &Header, trees: &StateTree) -> TableRoots {
    let tables = Table::ALL.into_iter().map(|table| {
        let numbers = || (0u16..).take(PARTITIONS);
        // Each partition has a bound leaf that is not a row.
        let rows = numbers().map(|number| trees.leaves(table, number).saturating_sub(1)).sum();
        TableRoot {
            table,
            rows,
            root: trees.table_root(table),
            partitions: numbers()
                .filter_map(|number| trees.partition_root(table, number))
                .collect(),
        }
    });
    TableRoots {
        height: header.height,
        header: header.hash(),
        state_root: trees.root(),
        tables: tables.collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kanjo_proof::state::{Leaf, LeafUpdate};
    use kanjo_types::record::RowKey;
    use kanjo_types::{ChainId, Hash};

    fn header(height: u64) -> Header {
        let first = Header {
            version: 1,
            chain: ChainId::default(),
            height: height.saturating_sub(1),
            parents: vec![],
            time_ms: 0,
            producer: 0,
            transactions: 0,
            transactions_root: Hash::ZERO,
            receipts_root: Hash::ZERO,
            state_root: Hash::ZERO,
            history_root: Hash::ZERO,
            membership_hash: Hash::ZERO,
            fees: vec![],
            supply: vec![],
            sub_blocks: Vec::new(),
        };
        Header { height, ..first }
    }

    fn new_query(height: u64) -> (TableQuery, oneshot::Receiver<TablesResponse>) {
        let (reply, answer) = oneshot::channel();
        (TableQuery { height, reply }, answer)
    }

    #[test]
    fn a_query_is_answered_at_exactly_its_height() {
        let (trees, mut waiting) = (StateTree::new(), TableQueryQueue::default());
        let (now, mut now_answer) = new_query(7);
        let (later, mut later_answer) = new_query(9);
        let (past, mut past_answer) = new_query(6);
        for ready in waiting.poll(vec![now, later, past], &header(7), &trees) {
            ready.send();
        }
        let roots = |answer| match answer {
            Ok(TablesResponse::Roots(roots)) => roots,
            other => panic!("no roots: {other:?}"),
        };
        assert_eq!(roots(now_answer.try_recv()).height, 7);
        assert_eq!(past_answer.try_recv(), Ok(TablesResponse::Passed { height: 7 }));
        assert!(waiting.poll(Vec::new(), &header(8), &trees).is_empty());
        assert!(later_answer.try_recv().is_err());
        for ready in waiting.poll(Vec::new(), &header(9), &trees) {
            ready.send();
        }
        assert_eq!(roots(later_answer.try_recv()).tables.len(), Table::ALL.len());
    }

    #[test]
    fn a_row_changes_the_roots_of_its_table_and_partition_alone() {
        let mut trees = StateTree::new();
        let before = roots(&header(1), &trees);
        let leaf = |key: RowKey, next| Leaf { key, next, row: Hash([5; 32]) };
        let key = RowKey(Hash([0x44; 32]));
        let partition = key.partition();
        let update = |slot, leaf| LeafUpdate { table: Table::Wallets, partition, slot, leaf };
        trees.update(&[update(0, Leaf::bound(key)), update(1, leaf(key, RowKey::MAX))]);
        let after = roots(&header(1), &trees);
        assert_ne!(before.state_root, after.state_root);
        for (before, after) in before.tables.iter().zip(&after.tables) {
            let changed: Vec<usize> = (0..PARTITIONS)
                .filter(|at| before.partitions[*at] != after.partitions[*at])
                .collect();
            if after.table == Table::Wallets {
                assert_ne!(before.root, after.root);
                assert_eq!((after.rows, changed), (1, vec![usize::from(partition)]));
            } else {
                assert_eq!((before, changed), (after, Vec::new()));
            }
        }
    }

    #[test]
    fn abandoned_queries_are_dropped() {
        let (trees, mut waiting) = (StateTree::new(), TableQueryQueue::default());
        let gone: Vec<TableQuery> = (0..100).map(|_| new_query(50).0).collect();
        waiting.poll(gone, &header(1), &trees);
        let (late, answer) = new_query(50);
        waiting.poll(vec![late], &header(2), &trees);
        assert_eq!(waiting.0.len(), 1);
        drop(answer);
    }
}
