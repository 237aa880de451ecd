//! Block validation by re-execution.
//!
//! The leader executed the block and stored the results in it. A replica takes only the
//! transactions, verifies every signature, executes them and encodes the block again. The bytes
//! must equal the leader's, including the header, so none of the leader's results is trusted.

use crate::admission::{
    AuthorKeys, DecodedTransaction, PreparedTransaction, SignatureMismatch, Undecoded,
    VerificationBatch, VerifiedTransaction, decode_light, prepare, verify_lists, verify_one,
};
use crate::execute::Ledger;
use crate::execute::parallel::Parallelism;
use crate::state::BlockContext;
use bytes::Bytes;
use kanjo_types::invariant::{guaranteed, narrow};
use kanjo_types::membership::{Notice, NoticeSignature};
use kanjo_types::stored::Entry;
use kanjo_types::transaction::{LEDGER, Operation, SignedTransaction};
use kanjo_types::{ChainId, Hash, TransactionId};
use std::collections::VecDeque;

/// Byte range of the author in an encoded transaction, after the version and the chain id.
const AUTHOR_RANGE: std::ops::Range<usize> = 33..49;
/// Number of transactions that are decoded and looked up at a time, so that they stay in the CPU
/// cache.
const CHUNK_LEN: usize = 384;

/// A difference between the leader's block and this replica's re-execution of it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BlockMismatch {
    /// The block contains an invalid transaction.
    #[error("transaction {position}: {why}")]
    Transaction {
        /// The transaction's position in the block.
        position: u32,
        /// The reason why it is invalid.
        why: String,
    },
    /// A system transaction that is due is missing, or another transaction is in its position.
    #[error(
        "transaction {position} is not the system transaction that is due: expected {expected}"
    )]
    Due {
        /// The position in the block.
        position: u32,
        /// The id of the system transaction that is due.
        expected: TransactionId,
    },
    /// Re-execution gave a different result.
    #[error("{what} is {found}, but this replica computed {computed}")]
    Result {
        /// The part that differs: a header field or the encoded block.
        what: &'static str,
        /// The leader's value.
        found: Hash,
        /// This replica's value.
        computed: Hash,
    },
}

/// A transaction of a block after signature verification, which runs ahead of execution.
pub enum CheckedTransaction {
    /// A system transaction, which has no signatures.
    System(Bytes),
    /// Valid for the keys that the signers had at the time of the look-up.
    Verified(VerifiedTransaction),
    /// Must be verified again just before execution, because an earlier transaction may create the
    /// author or change its keys.
    NeedsRecheck(PreparedTransaction),
    /// Decoded and verified just before execution, so that the blocks that wait for it take memory
    /// only in proportion to their size.
    Heavy(Bytes),
}

impl CheckedTransaction {
    fn as_verified(&self) -> Option<&VerifiedTransaction> {
        match self {
            Self::Verified(verified) => Some(verified),
            _ => None,
        }
    }
}

/// The transactions of a block in order, after signature verification. They are large, so they are
/// stored in chunks: appending moves none of them, and each chunk is freed once it has been
/// executed.
#[derive(Default)]
pub struct CheckedBlock {
    /// No chunk is empty.
    chunks: VecDeque<std::vec::IntoIter<CheckedTransaction>>,
}

impl CheckedBlock {
    /// Returns the number of transactions.
    #[must_use]
    pub fn count(&self) -> usize {
        self.chunks.iter().map(ExactSizeIterator::len).sum()
    }

    /// Iterates over the transactions in block order.
    pub fn iter(&self) -> impl Iterator<Item = &CheckedTransaction> {
        self.chunks.iter().flat_map(std::vec::IntoIter::as_slice)
    }

    /// Appends a later part of the same block.
    pub fn append(&mut self, later: Self) {
        self.chunks.extend(later.chunks);
    }

    /// Returns the remaining transactions of the first chunk.
    fn first(&self) -> &[CheckedTransaction] {
        self.chunks.front().map_or(&[], std::vec::IntoIter::as_slice)
    }

    /// Removes and returns the transaction at index `number`, dropping those before it in place.
    fn take(&mut self, mut number: usize) -> Option<CheckedTransaction> {
        while number >= self.first().len() {
            number -= self.chunks.pop_front()?.len();
        }
        let taken = self.chunks.front_mut()?.nth(number);
        if self.first().is_empty() {
            self.chunks.pop_front();
        }
        taken
    }
}

/// The decoded transactions of a block, with the keys that must have signed them.
pub struct DecodedBlock {
    /// For each position, the bytes of a system transaction or a heavy one, or `None` for the next
    /// of `submitted`.
    system: Vec<Option<Bytes>>,
    /// The transactions submitted by clients, in chunks.
    submitted: Vec<VerificationBatch>,
}

impl DecodedBlock {
    /// Decodes the transactions and finds their signers' keys with `look_up`
    /// ([`crate::State::look_up`]). This can run on any thread, ahead of the block's execution.
    ///
    /// # Errors
    /// [`BlockMismatch::Transaction`] for bytes that are not a valid transaction of this ledger.
    pub fn new(
        chain: ChainId,
        raws: Vec<Bytes>,
        look_up: impl Fn(&mut [(PreparedTransaction, Option<AuthorKeys>)]),
    ) -> Result<Self, BlockMismatch> {
        let mut system: Vec<Option<Bytes>> =
            raws.iter().map(|raw| is_system(raw).then(|| raw.clone())).collect();
        let mut rest = (0u32..).zip(raws).filter(|(_, raw)| !is_system(raw)).peekable();
        let mut submitted = Vec::new();
        while rest.peek().is_some() {
            let (positions, raws): (Vec<u32>, Vec<Bytes>) = rest.by_ref().take(CHUNK_LEN).unzip();
            let (mut chunk, mut light) = (Vec::with_capacity(raws.len()), Vec::new());
            let decoded = positions.into_iter().zip(decode_light(raws, chain));
            let decoded = decoded.filter_map(|(position, decoded)| {
                let decoded = match decoded {
                    Ok(decoded) => Ok(decoded),
                    Err(Undecoded::Refused(refused)) => Err(refused),
                    Err(Undecoded::Heavy(raw)) => {
                        let slot = system.get_mut(position as usize);
                        *guaranteed(slot, "each transaction has a position") = Some(raw);
                        return None;
                    }
                };
                light.push(position);
                Some(decoded)
            });
            for (prepared, position) in
                DecodedTransaction::check_all(decoded).into_iter().zip(light)
            {
                chunk.push((prepared.map_err(|refused| invalid(position, refused))?, None));
            }
            look_up(&mut chunk);
            submitted.push(chunk);
        }
        Ok(Self { system, submitted })
    }
}

/// Verifies the signatures of several blocks as one batch, against the keys that were looked up. It
/// does not access the ledger, so it blocks nobody who does.
///
/// # Errors
/// [`BlockMismatch::Transaction`] for an invalid transaction.
pub fn check_all(blocks: Vec<DecodedBlock>) -> Result<Vec<CheckedBlock>, BlockMismatch> {
    let (systems, submitted): (Vec<_>, Vec<_>) =
        blocks.into_iter().map(|it| (it.system, it.submitted)).unzip();
    let mut verified = verify_lists(submitted.into_iter().flatten().collect());
    systems.into_iter().map(|system| merge_in_block_order(&system, &mut verified)).collect()
}

/// Runs [`DecodedBlock::new`] and [`check_all`] for one block.
///
/// # Errors
/// [`BlockMismatch::Transaction`] for an invalid transaction.
pub fn check_block(
    chain: ChainId,
    raws: Vec<Bytes>,
    look_up: impl Fn(&mut [(PreparedTransaction, Option<AuthorKeys>)]),
) -> Result<CheckedBlock, BlockMismatch> {
    let DecodedBlock { system, submitted } = DecodedBlock::new(chain, raws, look_up)?;
    merge_in_block_order(&system, &mut verify_lists(submitted))
}

/// Merges the system transactions and the verification results back into block order.
fn merge_in_block_order(
    system: &[Option<Bytes>],
    verified: &mut impl Iterator<Item = Result<VerifiedTransaction, Box<SignatureMismatch>>>,
) -> Result<CheckedBlock, BlockMismatch> {
    let mut block = CheckedBlock::default();
    for (first, system) in (0u32..).step_by(CHUNK_LEN).zip(system.chunks(CHUNK_LEN)) {
        let mut chunk = Vec::with_capacity(system.len());
        for (position, system) in (first..).zip(system) {
            chunk.push(match system {
                Some(raw) if is_system(raw) => CheckedTransaction::System(raw.clone()),
                Some(raw) => CheckedTransaction::Heavy(raw.clone()),
                None => match verified.next() {
                    Some(Ok(verified)) => CheckedTransaction::Verified(verified),
                    Some(Err(mismatch)) => {
                        let checked = mismatch.prepared.check_proofs();
                        CheckedTransaction::NeedsRecheck(
                            checked.map_err(|refused| invalid(position, refused))?,
                        )
                    }
                    None => return Err(invalid(position, "has no verification result")),
                },
            });
        }
        block.chunks.push_back(chunk.into_iter());
    }
    Ok(block)
}

fn is_system(raw: &Bytes) -> bool {
    raw.get(AUTHOR_RANGE) == Some(&LEDGER.0)
}

fn invalid(position: u32, why: impl ToString) -> BlockMismatch {
    BlockMismatch::Transaction { position, why: why.to_string() }
}

/// Re-executes the transactions of a block. The caller must then call [`crate::State::end_block`]
/// and compare the header.
///
/// After an error the ledger holds part of the block and must be rolled back.
///
/// # Errors
/// The first [`BlockMismatch`].
pub fn reexecute(
    ledger: &mut Ledger,
    block: BlockContext,
    transactions: CheckedBlock,
    headers: &mut dyn FnMut(&VerifiedTransaction) -> Vec<(u64, Hash)>,
) -> Result<Vec<Entry>, BlockMismatch> {
    let mut entries = Vec::with_capacity(transactions.count());
    let mut work = Reexecution::begin(ledger, block, transactions, &mut entries)?;
    while work.step::<BlockMismatch>(ledger, usize::MAX, None, &mut |it| Ok(headers(it)))? {}
    Ok(entries)
}

/// Looks up the argument of [`VerifiedTransaction::set_headers`].
type HeaderSource<'a, E> = dyn FnMut(&VerifiedTransaction) -> Result<Vec<(u64, Hash)>, E> + 'a;

/// Incremental form of [`reexecute`], so that others can read the ledger between steps.
pub struct Reexecution<'a> {
    block: BlockContext,
    transactions: CheckedBlock,
    /// The entries executed so far.
    entries: &'a mut Vec<Entry>,
}

impl<'a> Reexecution<'a> {
    /// Begins a block and runs its due timers. Clears `entries` and collects the results there.
    ///
    /// # Errors
    /// See [`reexecute`].
    pub fn begin(
        ledger: &mut Ledger,
        block: BlockContext,
        mut transactions: CheckedBlock,
        entries: &'a mut Vec<Entry>,
    ) -> Result<Self, BlockMismatch> {
        ledger.state_mut().begin_block(block);
        entries.clear();
        entries.extend(ledger.run_timers(block));
        for (position, due) in (0u32..).zip(&*entries) {
            let expected = due.record.id;
            match transactions.take(0) {
                Some(CheckedTransaction::System(raw)) if raw == due.raw => {}
                _ => return Err(BlockMismatch::Due { position, expected }),
            }
        }
        Ok(Self { block, transactions, entries })
    }

    /// Executes up to `count` more transactions, or a run of transfers in parallel. Returns `false`
    /// when none are left.
    ///
    /// # Errors
    /// The first [`BlockMismatch`], or the error of `headers`, which says nothing about the block.
    pub fn step<E: From<BlockMismatch>>(
        &mut self,
        ledger: &mut Ledger,
        count: usize,
        parallelism: Option<Parallelism<'_>>,
        headers: &mut HeaderSource<'_, E>,
    ) -> Result<bool, E> {
        let mut left = count;
        while left > 0 {
            let position: u32 =
                narrow(self.entries.len(), "a header counts transactions in 32 bits");
            let next = || self.transactions.iter().map_while(CheckedTransaction::as_verified);
            let in_parallel = |it| ledger.execute_parallel(self.block, position, next(), it);
            // Only at the start of a step, so that a short run is not scanned again and again.
            let mut batch =
                parallelism.filter(|_| left == count).map_or_else(Vec::new, in_parallel);
            if batch.is_empty() {
                batch = ledger.execute_batch(self.block, position, next().take(left));
            }
            if !batch.is_empty() {
                left = left.saturating_sub(batch.len());
                self.transactions.take(batch.len() - 1);
                for (position, entry) in (position..).zip(batch) {
                    self.entries.push(entry.map_err(|refused| invalid(position, refused))?);
                }
                continue;
            }
            left -= 1;
            let Some(transaction) = self.transactions.take(0) else { break };
            let entry = self.execute(ledger, position, transaction, headers)?;
            self.entries.push(entry);
        }
        let has_more = !self.transactions.first().is_empty();
        let position = narrow(self.entries.len(), "a header counts transactions in 32 bits");
        match (!has_more).then(|| ledger.send_packets(self.block, position)).flatten() {
            Some(missing) => {
                Err(BlockMismatch::Due { position, expected: missing.record.id }.into())
            }
            None => Ok(has_more),
        }
    }

    fn execute<E: From<BlockMismatch>>(
        &self,
        ledger: &mut Ledger,
        position: u32,
        transaction: CheckedTransaction,
        headers: &mut HeaderSource<'_, E>,
    ) -> Result<Entry, E> {
        let verify = |ledger: &Ledger, prepared: PreparedTransaction| {
            let keys: Option<AuthorKeys> = ledger.author_keys(prepared.transaction());
            verify_one(prepared, keys)
        };
        let verified = match transaction {
            CheckedTransaction::System(raw) => {
                let may_send = self.transactions.first().is_empty() && notice_of(&raw).is_none();
                return Ok(match may_send.then(|| ledger.send_packets(self.block, position)) {
                    Some(Some(sent)) if sent.raw == raw => sent,
                    _ => apply_notice(ledger, self.block, position, &raw)?,
                });
            }
            CheckedTransaction::Verified(verified) => Ok(verified),
            CheckedTransaction::NeedsRecheck(prepared) => verify(ledger, prepared),
            CheckedTransaction::Heavy(raw) => {
                prepare(raw, ledger.chain()).and_then(|prepared| verify(ledger, prepared))
            }
        };
        let mut verified = verified.map_err(|refused| invalid(position, refused))?;
        if !verified.required_header_heights().is_empty() {
            let known = headers(&verified)?;
            verified.set_headers(known);
        }
        let entry = ledger.execute(self.block, position, &verified);
        Ok(entry.map_err(|refused| invalid(position, refused))?)
    }
}

fn apply_notice(
    ledger: &mut Ledger,
    block: BlockContext,
    position: u32,
    raw: &Bytes,
) -> Result<Entry, BlockMismatch> {
    let (notice, statements) =
        notice_of(raw).ok_or_else(|| invalid(position, "unexpected system transaction"))?;
    let entry = ledger.apply_notice(block, position, notice, statements);
    let entry = entry.map_err(|error| invalid(position, error))?;
    if entry.raw != *raw {
        return Err(invalid(
            position,
            "differs from the system transaction that the ledger produces",
        ));
    }
    Ok(entry)
}

fn notice_of(raw: &[u8]) -> Option<(Notice, Vec<NoticeSignature>)> {
    let transaction = SignedTransaction::decode(raw).ok()?;
    let mut operations = transaction.body.operations.into_iter();
    match (operations.next(), operations.next()) {
        (Some(Operation::ApplyNotice { notice, signatures }), None) => Some((*notice, signatures)),
        _ => None,
    }
}
