//! The system transaction that ends a block with messages for other ledgers.

use crate::execute::Ledger;
use crate::ops::crossing::send::{due_messages, send_packets};
use crate::state::BlockContext;
use crate::transaction::Transaction;
use kanjo_types::stored::Entry;
use kanjo_types::{Operation, Table};

impl Ledger {
    /// Puts the messages of `block` into packets, as its transaction at `position`. Call it after
    /// all others, also if the block is full. Returns `None` if there is nothing to send.
    pub fn send_packets(&mut self, block: BlockContext, position: u32) -> Option<Entry> {
        if self.committed().is_empty(Table::Channels) {
            return None;
        }
        // The rules come first, because a new channel carries nothing without them.
        let due = self.read_in(block, due_messages);
        let mut outgoing = due.into_iter().chain(self.state.take_outbox()).peekable();
        outgoing.peek()?;
        let operation = Operation::SendPackets { height: block.height };
        let transaction = self.system_transaction(block, 0, operation);
        let rule = |tx: &mut Transaction<'_>| send_packets(tx, outgoing);
        Some(self.run_system_transaction(block, position, &transaction, rule))
    }
}
