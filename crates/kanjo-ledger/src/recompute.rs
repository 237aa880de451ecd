//! A replica's half of a block: the same transactions again, and the same result or none.
//!
//! A leader executed the block and wrote down what came of it. A replica takes only the
//! transactions from it, checks every signature, executes, and encodes the block anew: its bytes
//! must be the leader's, header included. So nothing of what the leader wrote is taken on trust
//! (mission M19-5).

use crate::admission::{
    AuthorKeys, Decoded, Prepared, ToVerify, Unfit, Verified, decode_all, signers_record, taken,
    verify_lists, verify_one,
};
use crate::ledger::{BlockContext, Ledger};
use bytes::Bytes;
use kanjo_types::Hash;
use kanjo_types::hash::{TAG_CHECKED, digest};
use kanjo_types::membership::{Notice, Statement};
use kanjo_types::stored::Entry;
use kanjo_types::transaction::{LEDGER, Operation, SignedTransaction};
use kanjo_types::{ChainId, TransactionId, codec};
use std::collections::VecDeque;

/// Where the author stands in the bytes of a transaction: behind the version and the chain id.
const AUTHOR_AT: std::ops::Range<usize> = 33..49;
/// Transactions that are decoded and looked up at a time: they stay in the processor's cache.
const PIECE: usize = 384;

/// A block that this replica does not compute as its leader did.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Difference {
    /// A transaction that can't be in a block.
    #[error("transaction {position}: {why}")]
    Transaction {
        /// Which.
        position: u32,
        /// Why not.
        why: String,
    },
    /// What the ledger has to do by itself is left out, or something else stands there.
    #[error("transaction {position} is not what is due: expected {expected}")]
    Due {
        /// Which.
        position: u32,
        /// What is due.
        expected: TransactionId,
    },
    /// The results differ.
    #[error("{what} is {found}, computed here {computed}")]
    Result {
        /// Which part of the header, or its bytes.
        what: &'static str,
        /// The leader's.
        found: Hash,
        /// Ours.
        computed: Hash,
    },
}

/// A transaction of a block whose signatures were checked ahead of its turn.
pub enum Ready {
    /// Of the ledger itself.
    Own(Bytes),
    /// Good against the signers' keys of that moment.
    Good(Verified),
    /// To be looked at again at its turn: a transaction before it may bring the author or his keys.
    Later(Prepared),
}

impl Ready {
    fn good(&self) -> Option<&Verified> {
        match self {
            Self::Good(verified) => Some(verified),
            _ => None,
        }
    }
}

/// The transactions of a block in order, their signatures checked. They are large, so they are in
/// pieces: none is moved when parts are joined, and each piece is freed when it is executed.
#[derive(Default)]
pub struct ReadyBlock {
    /// None is empty.
    pieces: VecDeque<std::vec::IntoIter<Ready>>,
}

impl ReadyBlock {
    /// How many transactions there are.
    #[must_use]
    pub fn count(&self) -> usize {
        self.pieces.iter().map(ExactSizeIterator::len).sum()
    }

    /// In order.
    pub fn iter(&self) -> impl Iterator<Item = &Ready> {
        self.pieces.iter().flat_map(std::vec::IntoIter::as_slice)
    }

    /// Appends a later part of the same block.
    pub fn append(&mut self, later: Self) {
        self.pieces.extend(later.pieces);
    }

    /// Those of the first piece.
    fn first(&self) -> &[Ready] {
        self.pieces.front().map_or(&[], std::vec::IntoIter::as_slice)
    }

    /// Takes one of the [first](Self::first) out, and drops those before it where they are.
    fn take(&mut self, number: usize) -> Option<Ready> {
        let taken = self.pieces.front_mut()?.nth(number);
        if self.first().is_empty() {
            self.pieces.pop_front();
        }
        taken
    }
}

/// The transactions of a block, decoded, with the keys that must have signed them.
pub struct Looked {
    /// Of the ledger itself; nothing where the next of `sent` stands.
    own: Vec<Option<Bytes>>,
    /// In pieces.
    sent: Vec<ToVerify>,
}

impl Looked {
    /// Decodes transactions and finds the keys with `look_up` ([`Ledger::look_up`]). Any thread may
    /// do it before the block's turn.
    ///
    /// # Errors
    /// [`Difference::Transaction`] for bytes that can't be a transaction of this ledger.
    pub fn new(
        chain: ChainId,
        raws: Vec<Bytes>,
        look_up: impl Fn(&mut [(Prepared, Option<AuthorKeys>)]),
    ) -> Result<Self, Difference> {
        let is_own = |raw: &Bytes| raw.get(AUTHOR_AT) == Some(&LEDGER.0);
        let own: Vec<Option<Bytes>> =
            raws.iter().map(|raw| is_own(raw).then(|| raw.clone())).collect();
        let mut rest = (0u32..).zip(raws).filter(|(_, raw)| !is_own(raw)).peekable();
        let mut sent = Vec::new();
        while rest.peek().is_some() {
            let (positions, raws): (Vec<u32>, Vec<Bytes>) = rest.by_ref().take(PIECE).unzip();
            let mut piece = Vec::with_capacity(raws.len());
            for (position, decoded) in positions.into_iter().zip(decode_all(raws, chain)) {
                let prepared = decoded.and_then(Decoded::check);
                piece.push((prepared.map_err(|refused| other(position, refused))?, None));
            }
            look_up(&mut piece);
            sent.push(piece);
        }
        Ok(Self { own, sent })
    }

    /// How many transactions there are.
    #[must_use]
    pub fn count(&self) -> usize {
        self.own.len()
    }

    /// Says what is to be checked: what was signed, the signatures, and the records whose keys must
    /// have made them. Whoever finds the same has the same signatures to check against the same
    /// keys. `None` as long as a signer is not known.
    #[must_use]
    pub fn digest(&self) -> Option<Hash> {
        let sent = self.sent.iter().flatten();
        digest_of(sent.map(|(prepared, keys)| Some((prepared, keys.as_ref()?.record()))))
    }

    /// Takes the word of others for the signatures: they have checked what has this
    /// [digest](Self::digest).
    ///
    /// # Errors
    /// As for [`check_all`].
    pub fn take(self) -> Result<ReadyBlock, Difference> {
        let Self { own, sent } = self;
        in_order(&own, &mut taken(sent))
    }
}

/// Checks the signatures of several blocks as one batch, against the keys that were found. The
/// ledger is needed for the keys alone, so nobody waits for it while signatures are checked.
///
/// # Errors
/// [`Difference::Transaction`] for a transaction that can't be in a block.
pub fn check_all(blocks: Vec<Looked>) -> Result<Vec<ReadyBlock>, Difference> {
    let (places, sent): (Vec<_>, Vec<_>) = blocks.into_iter().map(|it| (it.own, it.sent)).unzip();
    let mut verified = verify_lists(sent.into_iter().flatten().collect());
    places.into_iter().map(|own| in_order(&own, &mut verified)).collect()
}

/// The [`Looked::digest`] of a block whose signatures were checked; `None` when one of them is to
/// be looked at again at its turn.
#[must_use]
pub fn digest_of_checked(block: &ReadyBlock) -> Option<Hash> {
    let sent = block.iter().filter(|it| !matches!(it, Ready::Own(_)));
    digest_of(sent.map(|it| it.good().map(|it| (it.prepared(), signers_record(it.signers())))))
}

fn digest_of<'a>(signed: impl Iterator<Item = Option<(&'a Prepared, Hash)>>) -> Option<Hash> {
    let mut bytes = Vec::with_capacity(signed.size_hint().0 * 96);
    for signed in signed {
        let (prepared, record) = signed?;
        [prepared.id().0, prepared.witness(), record].iter().for_each(|hash| bytes.extend(hash.0));
    }
    Some(digest(TAG_CHECKED, &[&bytes]))
}

/// [`Looked::new`] and [`check_all`] for one block.
///
/// # Errors
/// [`Difference::Transaction`] for a transaction that can't be in a block.
pub fn ready(
    chain: ChainId,
    raws: Vec<Bytes>,
    look_up: impl Fn(&mut [(Prepared, Option<AuthorKeys>)]),
) -> Result<ReadyBlock, Difference> {
    let Looked { own, sent } = Looked::new(chain, raws, look_up)?;
    in_order(&own, &mut verify_lists(sent))
}

/// The transactions of a block as they stand in it.
fn in_order(
    own: &[Option<Bytes>],
    verified: &mut impl Iterator<Item = Result<Verified, Box<Unfit>>>,
) -> Result<ReadyBlock, Difference> {
    let mut block = ReadyBlock::default();
    for (first, own) in (0u32..).step_by(PIECE).zip(own.chunks(PIECE)) {
        let mut piece = Vec::with_capacity(own.len());
        for (position, own) in (first..).zip(own) {
            piece.push(match own {
                Some(raw) => Ready::Own(raw.clone()),
                None => match verified.next() {
                    Some(Ok(verified)) => Ready::Good(verified),
                    Some(Err(unfit)) => {
                        let checked = unfit.prepared.check_proofs();
                        Ready::Later(checked.map_err(|refused| other(position, refused))?)
                    }
                    None => return Err(other(position, "has no outcome")),
                },
            });
        }
        block.pieces.push_back(piece.into_iter());
    }
    Ok(block)
}

fn other(position: u32, why: impl ToString) -> Difference {
    Difference::Transaction { position, why: why.to_string() }
}

/// Executes the transactions of a block. The block is to be ended by the caller
/// ([`Ledger::end_block`]), and its header compared.
///
/// After an error the ledger holds part of the block, which must be taken back.
///
/// # Errors
/// The first [`Difference`].
pub fn recompute(
    ledger: &mut Ledger,
    block: BlockContext,
    transactions: ReadyBlock,
    headers: &mut dyn FnMut(&Verified) -> Vec<(u64, Hash)>,
) -> Result<Vec<Entry>, Difference> {
    let mut entries = Vec::with_capacity(transactions.count());
    let mut work = Recomputing::begin(ledger, block, transactions, &mut entries)?;
    while work.go_on(ledger, usize::MAX, headers)? {}
    Ok(entries)
}

/// [`recompute`] in steps, between which others may read the ledger.
pub struct Recomputing<'a> {
    block: BlockContext,
    transactions: ReadyBlock,
    /// What was executed so far.
    entries: &'a mut Vec<Entry>,
}

impl<'a> Recomputing<'a> {
    /// Begins a block with what the ledger has to do by itself. What is executed goes into
    /// `entries`, in place of what is there.
    ///
    /// # Errors
    /// As for [`recompute`].
    pub fn begin(
        ledger: &mut Ledger,
        block: BlockContext,
        mut transactions: ReadyBlock,
        entries: &'a mut Vec<Entry>,
    ) -> Result<Self, Difference> {
        ledger.begin_block(block);
        entries.clear();
        entries.extend(ledger.run_due(block).map_err(|refused| other(0, refused))?);
        for (position, due) in (0u32..).zip(&*entries) {
            let expected = due.record.id;
            match transactions.take(0) {
                Some(Ready::Own(raw)) if raw == due.raw => {}
                _ => return Err(Difference::Due { position, expected }),
            }
        }
        Ok(Self { block, transactions, entries })
    }

    /// Executes the next `count` transactions; false when there are no more.
    ///
    /// # Errors
    /// As for [`recompute`].
    pub fn go_on(
        &mut self,
        ledger: &mut Ledger,
        count: usize,
        headers: &mut dyn FnMut(&Verified) -> Vec<(u64, Hash)>,
    ) -> Result<bool, Difference> {
        let mut left = count;
        while left > 0 {
            let position = u32::try_from(self.entries.len()).unwrap_or(u32::MAX);
            let next = self.transactions.first().iter().take(left).map_while(Ready::good);
            let together = ledger.execute_together(self.block, position, next);
            if !together.is_empty() {
                left -= together.len();
                self.transactions.take(together.len() - 1);
                for (position, entry) in (position..).zip(together) {
                    self.entries.push(entry.map_err(|refused| other(position, refused))?);
                }
                continue;
            }
            left -= 1;
            let Some(transaction) = self.transactions.take(0) else { break };
            let entry = self.execute(ledger, position, transaction, headers)?;
            self.entries.push(entry);
        }
        Ok(!self.transactions.first().is_empty())
    }

    fn execute(
        &self,
        ledger: &mut Ledger,
        position: u32,
        transaction: Ready,
        headers: &mut dyn FnMut(&Verified) -> Vec<(u64, Hash)>,
    ) -> Result<Entry, Difference> {
        let mut verified = match transaction {
            Ready::Own(raw) => return take_notice(ledger, self.block, position, &raw),
            Ready::Good(verified) => verified,
            Ready::Later(prepared) => {
                let keys: Option<AuthorKeys> = ledger.author_keys(prepared.transaction());
                verify_one(prepared, keys).map_err(|refused| other(position, refused))?
            }
        };
        if !verified.wanted_headers().is_empty() {
            let known = headers(&verified);
            verified.set_headers(known);
        }
        let entry = ledger.execute(self.block, position, &verified);
        entry.map_err(|refused| other(position, refused))
    }
}

fn take_notice(
    ledger: &mut Ledger,
    block: BlockContext,
    position: u32,
    raw: &Bytes,
) -> Result<Entry, Difference> {
    let (notice, statements) = notice_of(raw).ok_or_else(|| other(position, "not due here"))?;
    let entry = ledger.take_notice(block, position, notice, statements);
    let entry = entry.map_err(|error| other(position, error))?;
    if entry.raw != *raw {
        return Err(other(position, "is not as the ledger itself writes it"));
    }
    Ok(entry)
}

fn notice_of(raw: &[u8]) -> Option<(Notice, Vec<Statement>)> {
    let transaction: SignedTransaction = codec::from_bytes(raw).ok()?;
    let mut operations = transaction.body.operations.into_iter();
    match (operations.next(), operations.next()) {
        (Some(Operation::TakeNotice { notice, statements }), None) => Some((*notice, statements)),
        _ => None,
    }
}
