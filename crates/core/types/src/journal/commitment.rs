//! The commitment of a wallet state to the postings that led to it.

use super::{Account, AccountPair, NumberedPosting, Posting, PostingKind};
use crate::amount::Amount;
use crate::hash::{self, Hash, TAG_JOURNAL};
use crate::id::{ChainId, TokenId, TransactionId, WalletId};
use crate::invariant::{guaranteed, narrow};
use crate::record::{Record, TransactionRecord};
use crate::stored::{Entry, Row};
use borsh::io::{Result as IoResult, Write};
use borsh::{BorshDeserialize, BorshSerialize};
use serde::{Deserialize, Serialize};
use smallvec::SmallVec;

type StateKey = (WalletId, TokenId);

/// With more rows than this, a transaction's journals are hashed in SIMD lanes.
const SEQUENTIAL_ROWS_MAX: usize = 8;

/// The postings of one transaction that touch one wallet state. The state's new version holds the
/// hash of this value.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct StateJournal {
    /// Transaction id; the chain id for a balance of the genesis.
    pub transaction: TransactionId,
    /// Block height.
    pub height: u64,
    /// Zero-based position in the block.
    pub position: u32,
    /// Block time, in milliseconds since 1970-01-01 UTC.
    pub time_ms: u64,
    /// The postings in ascending order. Empty if no money moved, as when only a claim was added.
    pub postings: Vec<NumberedPosting>,
}

impl StateJournal {
    /// Returns the journal of a state, given all postings of the transaction that wrote it.
    #[must_use]
    pub fn new(record: &TransactionRecord, index: &PostingIndex<'_>, state: StateKey) -> Self {
        let numbered = |(number, posting): (u32, &Posting)| NumberedPosting {
            number,
            posting: posting.clone(),
        };
        Self {
            transaction: record.id,
            height: record.height,
            position: record.position,
            time_ms: record.time_ms,
            postings: index.of(state).map(numbered).collect(),
        }
    }

    /// Returns the journal of a balance of the genesis: one issuance, whose number is the index of
    /// the state among the genesis rows.
    #[must_use]
    pub fn of_genesis(
        chain: ChainId,
        time_ms: u64,
        row: usize,
        (wallet, token): StateKey,
        balance: Amount,
    ) -> Self {
        let accounts = AccountPair { from: Account::Issuance, to: Account::Balance(wallet) };
        let posting = Posting::new(PostingKind::Issue, token, accounts, balance);
        let number = narrow(row, "a genesis has fewer than 2^32 rows");
        let postings = vec![NumberedPosting { number, posting }];
        Self { transaction: TransactionId(chain.0), height: 0, position: 0, time_ms, postings }
    }

    /// Returns `SHA-256("kanjo/journal/1" ‖ canonical bytes)`.
    #[must_use]
    pub fn hash(&self) -> Hash {
        hash::digest_of(TAG_JOURNAL, self)
    }

    /// Returns the posting with this number, if it touches the state.
    #[must_use]
    pub fn posting(&self, number: u32) -> Option<&Posting> {
        self.postings.iter().find(|it| it.number == number).map(|it| &it.posting)
    }
}

/// The postings of a transaction, indexed by the wallet states that they touch.
pub struct PostingIndex<'a> {
    postings: &'a [Posting],
    /// Each state with the number of each of its postings, in ascending order.
    numbers: SmallVec<[(StateKey, u32); 4]>,
}

impl<'a> PostingIndex<'a> {
    /// Indexes all postings of a transaction.
    #[must_use]
    pub fn new(postings: &'a [Posting]) -> Self {
        let mut numbers = SmallVec::new();
        for (number, posting) in (0u32..).zip(postings) {
            numbers.extend(posting.states().map(|state| (state, number)));
        }
        numbers.sort_unstable();
        Self { postings, numbers }
    }

    /// Returns the postings that touch `state`, with their numbers, in order.
    pub fn of(&self, state: StateKey) -> impl ExactSizeIterator<Item = (u32, &'a Posting)> + Clone {
        let (_, rest) = self.numbers.split_at(self.numbers.partition_point(|it| it.0 < state));
        let (own, _) = rest.split_at(rest.partition_point(|it| it.0 == state));
        let postings = self.postings;
        own.iter().map(move |(_, number)| {
            (*number, guaranteed(postings.get(*number as usize), "the index holds its numbers"))
        })
    }
}

/// A [`StateJournal`] that borrows its parts and has the same encoding.
struct BorrowedJournal<'a, I>(&'a TransactionRecord, I);

impl<'a, I> BorshSerialize for BorrowedJournal<'_, I>
where
    I: ExactSizeIterator<Item = (u32, &'a Posting)> + Clone,
{
    fn serialize<W: Write>(&self, writer: &mut W) -> IoResult<()> {
        let Self(record, postings) = self;
        let count: u32 = narrow(postings.len(), "a transaction has fewer than 2^32 postings");
        let head = (record.id, record.height, record.position, record.time_ms, count);
        BorshSerialize::serialize(&head, writer)?;
        postings.clone().try_for_each(|posting| BorshSerialize::serialize(&posting, writer))
    }
}

/// Sets `journal` in every wallet state among the `rows` of a transaction.
pub fn hash_journals(record: &TransactionRecord, postings: &[Posting], rows: &mut [Row]) {
    let is_sequential = rows.len() <= SEQUENTIAL_ROWS_MAX;
    if let Some(posting) = Posting::shared_by(postings, rows) {
        let journal = BorrowedJournal(record, std::iter::once((0, posting)));
        let hash = hash::digest_of(TAG_JOURNAL, &journal);
        return rows.iter_mut().for_each(|row| row.set_journal(hash));
    }
    let index = PostingIndex::new(postings);
    let journal = |row: &Row| Some(BorrowedJournal(record, index.of(row.state()?.key())));
    let hashes: SmallVec<[Hash; SEQUENTIAL_ROWS_MAX]> = if is_sequential {
        rows.iter().filter_map(journal).map(|it| hash::digest_of(TAG_JOURNAL, &it)).collect()
    } else {
        hash::digests_of(TAG_JOURNAL, rows.iter().filter_map(journal)).into()
    };
    let states = rows.iter_mut().filter(|row| matches!(row.record, Record::WalletState(_)));
    states.zip(hashes).for_each(|(row, hash)| row.set_journal(hash));
}

/// Works like [`hash_journals`] for many entries, each with its `postings`, and computes several
/// hashes at a time.
pub fn hash_all_journals<'a>(
    entries: &mut [Entry],
    postings: impl Iterator<Item = &'a [Posting]> + Clone,
) {
    let mut journals = Vec::with_capacity(entries.len());
    for (Entry { record, rows, .. }, postings) in entries.iter().zip(postings.clone()) {
        let journal = |own: SmallVec<[_; 2]>| BorrowedJournal(record, own.into_iter());
        if let Some(posting) = Posting::shared_by(postings, rows) {
            journals.push(journal(smallvec::smallvec![(0, posting)]));
        } else {
            let (index, states) = (PostingIndex::new(postings), rows.iter().filter_map(Row::state));
            journals.extend(states.map(|state| journal(index.of(state.key()).collect())));
        }
    }
    let mut hashes = hash::digests_of(TAG_JOURNAL, journals.into_iter()).into_iter();
    let mut next = || guaranteed(hashes.next(), "every journal was hashed");
    for (Entry { rows, .. }, postings) in entries.iter_mut().zip(postings) {
        let shared = Posting::shared_by(postings, rows).map(|_| next());
        let states = rows.iter_mut().filter(|row| row.state().is_some());
        states.for_each(|row| row.set_journal(shared.unwrap_or_else(&mut next)));
    }
}

impl Posting {
    /// Returns the only posting of a transaction if it touches all wallet states among `rows`.
    /// These then have the same journal, which is hashed once.
    #[must_use]
    fn shared_by<'a>(postings: &'a [Self], rows: &[Row]) -> Option<&'a Self> {
        let [posting] = postings else { return None };
        let mut states = rows.iter().filter_map(Row::state);
        states.all(|state| posting.states().any(|key| key == state.key())).then_some(posting)
    }
}
