//! Lists of payments and holds, newest first.
//!
//! A successful payment adds nothing to the index. A list reads the narrowest source that exists
//! anyway, and filters it:
//!
//! | list | source |
//! |---|---|
//! | failed, refunded or reversed payments; holds | the index, which has only these |
//! | the payments of a wallet | the version chains of its states |
//! | the payments of a schedule | its versions |
//! | the failed payments with an external id; movements of a rare kind | the inverted index |
//! | all payments | the blocks |
//!
//! # Invariants
//! - A page examines at most [`EXAMINED_MAX`] items and about [`READ_BYTES_MAX`], whatever the size
//!   of the ledger. Its start is found by binary search.
//! - A cursor names only a place that the client may know of.
//! - A list that may continue in pruned blocks ends with an error, not silently.

use crate::persist::blocks::HistoryError;
use crate::persist::index_keys::{self, VERSION_STRIDE, find_state_version};
use crate::persist::terms;
use crate::query::payments::MovementDraft;
use crate::query::reader::Reader;
use crate::query::state_history::ScanError;
use crate::query::transactions::TransactionReader;
use kanjo_api::feed::Term;
use kanjo_api::history::VersionLink;
use kanjo_api::payments::{
    Accounts as _, History as _, Movement, MovementKind, PaymentStatus, StoredTransaction,
    treasury_of,
};
use kanjo_ledger::state::table::Row as _;
use kanjo_store::index::{RowLocation, Subject};
use kanjo_store::log::ReadError;
use kanjo_types::journal::{Item, PostingKind};
use kanjo_types::record::RowKey;
use kanjo_types::record::auxiliary::{PendingRecord, PendingStatus};
use kanjo_types::stored::Location;
use kanjo_types::{Amount, Hash, PaymentId, Record, Table, TokenId, UserId, WalletId, protocol};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

/// Number of transactions, payments or holds after which a page ends.
const EXAMINED_MAX: usize = 4_096;
/// Bytes of blocks after which a page ends.
const READ_BYTES_MAX: usize = 64 << 20;
/// Number of index entries that are fetched at once.
const INDEX_BATCH: usize = 128;

/// A place in a list: an item of its source, and a posting of that item's transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[expect(missing_docs, reason = "names and types describe the rest")]
pub struct Place {
    pub item: RowLocation,
    pub posting: u32,
}

/// What the listed payments or holds have in common.
#[derive(Clone)]
#[expect(missing_docs, reason = "names and types describe the rest")]
pub struct Filter {
    pub wallet: Option<WalletId>,
    pub token: Option<TokenId>,
    pub status: Option<PaymentStatus>,
    pub kind: Option<MovementKind>,
    /// Whether all movements of money are listed, or only payments.
    pub has_all_movements: bool,
    pub time_ms: Range<u64>,
    pub amount: RangeInclusive<u128>,
    /// The author of a failed payment or, with `external_id`, the user who gave that.
    pub author: Option<UserId>,
    pub external_id: Option<String>,
    /// The payments with that id. Their refunds match too, even with an id of their own.
    pub refunded: Vec<Item>,
    /// The hold, bundle, request or schedule that made it.
    pub item: Option<Item>,
    /// Whether the client reads the list only as an officer of `token`. It must then not page
    /// through an index with other tokens' rows, whose places its cursors would show.
    pub is_by_role: bool,
}

/// The filter that every payment passes, unless it has failed.
impl Default for Filter {
    fn default() -> Self {
        Self {
            wallet: None,
            token: None,
            status: None,
            kind: None,
            has_all_movements: false,
            time_ms: 0..u64::MAX,
            amount: 0..=u128::MAX,
            author: None,
            external_id: None,
            refunded: Vec::new(),
            item: None,
            is_by_role: false,
        }
    }
}

impl Filter {
    /// Returns whether the wallets, token, amount and time of a payment or hold pass the filter.
    pub fn has_terms(
        &self,
        wallets: [Option<WalletId>; 2],
        token: TokenId,
        amount: Amount,
        time_ms: u64,
    ) -> bool {
        (self.wallet.is_none() || wallets.contains(&self.wallet))
            && self.token.is_none_or(|it| it == token)
            && self.amount.contains(&amount.0)
            && self.time_ms.contains(&time_ms)
    }

    /// Returns the movements of a transaction that a list examines.
    pub fn candidates<'a>(&self, transaction: &'a StoredTransaction) -> Vec<Movement<'a>> {
        transaction.movements().filter(|it| self.has_all_movements || it.is_payment()).collect()
    }

    /// Returns whether a hold can match. Its refunds and reversals are not known yet.
    fn admits(&self, hold: &PendingRecord) -> bool {
        let is_unpaid = hold.captured == Amount::ZERO;
        let has_status = match (self.status, hold.status) {
            (None, _) => true,
            (Some(status), PendingStatus::Open) => status == PaymentStatus::Held,
            (Some(PaymentStatus::Held), _) => false,
            (Some(PaymentStatus::Released), status) => status == PendingStatus::Voided && is_unpaid,
            (Some(PaymentStatus::Expired), status) => status == PendingStatus::Expired && is_unpaid,
            _ => !is_unpaid,
        };
        let wallets = [hold.from, hold.to].map(Some);
        has_status && self.has_terms(wallets, hold.token, hold.amount, hold.created_ms)
    }
}

fn item_at(Location { height, position }: Location) -> RowLocation {
    RowLocation { height, position, row: 0 }
}

/// Returns the first height whose block has at least this time, and whether the block before it is
/// held. If not, earlier blocks may have that time too.
pub fn first_height_from(reader: &Reader, time_ms: u64) -> Result<(u64, bool), HistoryError> {
    let (mut low, mut high, mut is_exact, mut step) = (0, reader.tip().height + 1, true, 1_u64);
    while low < high {
        // Galloping back from the newest block reads none that is much older, and may be archived.
        let middle = low.midpoint(high).max(high.saturating_sub(step));
        match reader.store.log.signed_header(middle) {
            Ok(signed) if signed.header.time_ms >= time_ms => {
                (high, step) = (middle, step.saturating_mul(4))
            }
            Ok(_) => (low, is_exact) = (middle + 1, true),
            Err(HistoryError::Read(ReadError::Dropped { .. })) => {
                (low, is_exact) = (middle + 1, false)
            }
            Err(error) => return Err(error),
        }
    }
    Ok((low, is_exact))
}

/// Returns the height after the last carried transaction, or 0. Below it, a transaction can be
/// older than its block.
#[must_use]
pub fn carried_until(reader: &Reader) -> u64 {
    let ledger = reader.ledger.read();
    let origin = ledger.auxiliary(Table::Origins).get(&RowKey::origin());
    origin.map_or(0, |row| row.location().height + 1)
}

/// Returns the first height under a protocol version, or `u64::MAX` if that is not active.
fn first_height_of(reader: &Reader, version: u8) -> u64 {
    let ledger = reader.ledger.read();
    let epochs = (0..=ledger.membership().epoch).filter_map(|epoch| ledger.membership_of(epoch));
    epochs.filter(|it| it.protocol >= version).map(|it| it.height + 1).next().unwrap_or(u64::MAX)
}

/// The part of a source that a page reads.
#[derive(Clone, Copy)]
pub struct Bounds {
    /// The items are before this.
    before: RowLocation,
    /// They have at least this height.
    floor: u64,
}

impl Bounds {
    /// Returns the bounds of the items that are after `cursor` and were written within `time_ms`.
    pub fn new(
        reader: &Reader,
        time_ms: &Range<u64>,
        cursor: Option<Place>,
    ) -> Result<Self, HistoryError> {
        let end = match time_ms.end {
            u64::MAX => reader.tip().height + 1,
            to_ms => first_height_from(reader, to_ms)?.0.max(carried_until(reader)),
        };
        let floor = match time_ms.start {
            0 => 0,
            from_ms => {
                Some(first_height_from(reader, from_ms)?).filter(|it| it.1).map_or(0, |it| it.0)
            }
        };
        let end = item_at(Location { height: end, position: 0 });
        // An item is read again if earlier postings of it remain.
        let resumed = cursor.map(|Place { item, posting }| RowLocation {
            row: item.row.saturating_add((posting > 0).into()),
            ..item
        });
        Ok(Self { before: resumed.map_or(end, |it| it.min(end)), floor })
    }
}

/// A scan of lists of the index, merged.
pub struct IndexScan {
    subjects: Vec<Subject>,
    table: u8,
    bounds: Bounds,
    /// The height from which the list is complete.
    complete_from: u64,
    /// The next entries, last first.
    ahead: Vec<(RowLocation, [u8; 32])>,
}

impl IndexScan {
    /// Begins a scan of one of a subject's lists.
    pub fn new(subject: Subject, table: u8, bounds: Bounds, complete_from: u64) -> Self {
        Self { subjects: vec![subject], table, bounds, complete_from, ahead: Vec::new() }
    }

    fn next(&mut self, reader: &Reader) -> Result<Option<(RowLocation, [u8; 32])>, ScanError> {
        let Self { table, bounds: Bounds { before, floor }, .. } = *self;
        if self.ahead.is_empty() {
            let mut found = BTreeMap::new();
            for subject in &self.subjects {
                found.extend(reader.store.index.rows_of(
                    subject,
                    table,
                    INDEX_BATCH,
                    Some(before),
                )?);
            }
            let older = found.len().saturating_sub(INDEX_BATCH);
            self.ahead = found.into_iter().skip(older).collect();
        }
        match self.ahead.pop().filter(|(item, _)| item.height >= floor) {
            Some(entry) => {
                self.bounds.before = entry.0;
                Ok(Some(entry))
            }
            None if self.complete_from > floor => {
                Err(HistoryError::Read(ReadError::Dropped { height: self.complete_from - 1 })
                    .into())
            }
            None => Ok(None),
        }
    }
}

/// The version chains of a wallet's states, merged.
pub struct WalletScan {
    wallet: WalletId,
    /// The next version of each state.
    heads: BTreeSet<(Location, TokenId)>,
    bounds: Bounds,
}

impl WalletScan {
    /// Starts at the last indexed version of each state that is not within `bounds` yet, or else at
    /// its newest, whose number and location `states` has.
    fn new(
        reader: &Reader,
        wallet: WalletId,
        states: &[(TokenId, u64, Location)],
        bounds: Bounds,
    ) -> Result<Self, ScanError> {
        let mut heads = BTreeSet::new();
        for &(token, newest, mut at) in states {
            let (mut low, mut high) = (1, newest.div_ceil(VERSION_STRIDE));
            while low < high && item_at(at) >= bounds.before {
                let middle = low.midpoint(high);
                match find_state_version(
                    &reader.store.index,
                    (wallet, token),
                    middle * VERSION_STRIDE,
                )? {
                    Some((found, _)) if item_at(found) >= bounds.before => {
                        (high, at) = (middle, found)
                    }
                    None if reader.store.index_lacks_available_blocks() => {
                        return Err(ScanError::NotIndexedYet);
                    }
                    // Only the oldest blocks can be missing from the index.
                    _ => low = middle + 1,
                }
            }
            heads.insert((at, token));
        }
        Ok(Self { wallet, heads, bounds })
    }

    fn next(
        &mut self,
        history: &mut TransactionReader<'_>,
    ) -> Result<Option<Arc<StoredTransaction>>, ScanError> {
        // Each state starts at most one stride before the bounds, or before a gap of the index.
        for _ in 0..=self.heads.len() as u64 * 2 * VERSION_STRIDE {
            // The genesis has no payments.
            let next = self.heads.last().filter(|(at, _)| at.height >= self.bounds.floor.max(1));
            let Some(&(at, _)) = next else { return Ok(None) };
            let transaction = history.read(at)?;
            for (_, token) in self.heads.split_off(&(at, TokenId(0))) {
                let key = RowKey::wallet_state(self.wallet, token);
                let row =
                    VersionLink::new(Table::WalletStates, key, at).find(&transaction.entry.rows);
                let row = row.ok_or(HistoryError::NoSuchVersion { height: at.height })?;
                self.heads.extend(VersionLink::before(row).map(|it| (it.at, token)));
            }
            if item_at(at) < self.bounds.before {
                return Ok(Some(transaction));
            }
        }
        Err(ScanError::NotIndexedYet)
    }
}

/// The transactions that wrote a row, newest first.
pub struct VersionScan {
    next: Option<VersionLink>,
}

impl VersionScan {
    /// Starts at the row's `newest` version, or resumes at `cursor`. Returns `None` if that names
    /// no version of the row.
    pub fn new(
        history: &mut TransactionReader<'_>,
        newest: VersionLink,
        cursor: Option<Place>,
    ) -> Result<Option<Self>, HistoryError> {
        let Some(Place { item, posting }) = cursor else {
            return Ok(Some(Self { next: Some(newest) }));
        };
        let at = Location { height: item.height, position: item.position };
        if at > newest.at || at.position >= history.block(at.height)?.header.transactions {
            return Ok(None);
        }
        let next = Some(VersionLink::new(newest.table, newest.key, at));
        let mut scan = Self { next };
        match scan.next(history) {
            Err(HistoryError::NoSuchVersion { .. }) => Ok(None),
            // A transaction is read again if earlier postings of it remain.
            read => read.map(|_| Some(if posting > 0 { Self { next } } else { scan })),
        }
    }

    /// Returns the transaction that wrote the next version, or `None` at the end.
    pub fn next(
        &mut self,
        history: &mut TransactionReader<'_>,
    ) -> Result<Option<Arc<StoredTransaction>>, HistoryError> {
        let Some(link) = self.next else { return Ok(None) };
        let transaction = history.read(link.at)?;
        let row = link.find(&transaction.entry.rows);
        let row = row.ok_or(HistoryError::NoSuchVersion { height: link.at.height })?;
        self.next = VersionLink::before(row);
        Ok(Some(transaction))
    }
}

/// The transactions that the inverted index lists under any of some terms, newest first.
pub struct TermScan {
    terms: Vec<u64>,
    before: RowLocation,
    /// The blocks that have not been searched yet.
    heights: RangeInclusive<u64>,
    /// The next transactions, last first.
    ahead: Vec<(u64, u32)>,
}

impl TermScan {
    /// Begins a scan of the blocks that the index has.
    pub fn new(reader: &Reader, terms: &[Term<'_>], Bounds { before, floor }: Bounds) -> Self {
        let indexed = reader.store.index.indexed_height().unwrap_or(0);
        let last = before.height.saturating_sub((before.position == 0 && before.row == 0).into());
        let heights = floor.max(1)..=last.min(indexed).min(reader.tip().height);
        let terms = terms.iter().map(|term| term.digest()).collect();
        Self { terms, before, heights, ahead: Vec::new() }
    }

    fn next(
        &mut self,
        history: &mut TransactionReader<'_>,
    ) -> Result<Option<Candidate>, ScanError> {
        loop {
            if let Some((height, position)) = self.ahead.pop() {
                let at = Location { height, position };
                if item_at(at) < self.before {
                    return Ok(Some((item_at(at), history.transaction(at)?)));
                }
                continue;
            }
            let (from, to) = self.heights.clone().into_inner();
            if from > to {
                return Ok(None);
            }
            let page = terms::search(&history.reader.store, &self.terms, from, to, true)?;
            let Some(locations) = page.locations else { return Ok(None) };
            let first = page.heights.0;
            (self.heights, self.ahead) = (from..=first - 1, locations);
            if self.ahead.is_empty() {
                return Ok(Some((item_at(Location { height: first, position: 0 }), None)));
            }
        }
    }
}

/// The transactions among which a list's payments are.
#[expect(missing_docs, reason = "names and types describe the rest")]
pub enum Source {
    Failures(IndexScan),
    Returns(IndexScan),
    Wallet(WalletScan),
    Versions(VersionScan),
    Terms(TermScan),
    Blocks(Bounds),
    /// The newer part of a list, and the source of the older one.
    TermsThen(TermScan, Box<Source>),
}

/// An item of a source, with its transaction unless there is none to examine.
type Candidate = (RowLocation, Option<Arc<StoredTransaction>>);

impl Source {
    /// Chooses the source for a filter. `states` are the final states of its wallet, and the index
    /// is complete from the height `complete_from`.
    pub fn new(
        history: &mut TransactionReader<'_>,
        filter: &Filter,
        cursor: Option<Place>,
        states: &[(TokenId, u64, Location)],
        complete_from: u64,
    ) -> Result<Self, ScanError> {
        let reader = history.reader;
        if filter.status.is_some_and(PaymentStatus::is_returned) && !filter.is_by_role {
            // Money can go back long after the period.
            let bounds = Bounds::new(reader, &(filter.time_ms.start..u64::MAX), cursor)?;
            let subject = index_keys::returns(filter.wallet);
            return Ok(Self::Returns(IndexScan::new(subject, 0, bounds, complete_from)));
        }
        let bounds = Bounds::new(reader, &filter.time_ms, cursor)?;
        // Anyone can add to these terms and lists, so only a reader of the whole ledger uses them.
        let reads_ledger = history.viewer.reads_ledger();
        if filter.status == Some(PaymentStatus::Failed) {
            let owner = filter.wallet.and_then(|wallet| history.owner(wallet));
            let subject = index_keys::failures(owner.or(filter.author));
            let mut scan = IndexScan::new(subject, 0, bounds, complete_from);
            let payee = filter.wallet.filter(|_| reads_ledger && filter.has_all_movements);
            scan.subjects.extend(payee.map(index_keys::failed_top_ups));
            return Ok(Self::Failures(scan));
        }
        let Some(kind) = filter.kind.filter(|it| reads_ledger && !it.is_common()) else {
            return Self::of_all_kinds(history, filter, states, bounds, complete_from);
        };
        // A release that knows only the first protocol version may have indexed the older blocks.
        let floor = first_height_of(reader, protocol::SECOND).max(complete_from);
        let newer = Bounds { floor: floor.max(bounds.floor), ..bounds };
        let newer = TermScan::new(reader, &[Term::Kind(kind, filter.wallet)], newer);
        if floor <= bounds.floor.max(1) {
            return Ok(Self::Terms(newer));
        }
        let before = bounds.before.min(item_at(Location { height: floor, position: 0 }));
        let older = Bounds { before, ..bounds };
        let older = Self::of_all_kinds(history, filter, states, older, complete_from)?;
        Ok(Self::TermsThen(newer, Box::new(older)))
    }

    /// Chooses the source of successful movements in blocks that are not indexed by kind.
    fn of_all_kinds(
        history: &mut TransactionReader<'_>,
        filter: &Filter,
        states: &[(TokenId, u64, Location)],
        bounds: Bounds,
        complete_from: u64,
    ) -> Result<Self, ScanError> {
        let reader = history.reader;
        // A merchant is paid far more often than it pays.
        if let (Some(wallet), Some(MovementKind::Withdrawal)) = (filter.wallet, filter.kind)
            && history.viewer.reads_ledger()
            && complete_from <= 1
            && treasury_of(history, reader.chain(), wallet)?.is_some()
        {
            return Ok(Self::Terms(TermScan::new(reader, &[Term::Payer(wallet)], bounds)));
        }
        Ok(match filter.wallet {
            Some(wallet) => Self::Wallet(WalletScan::new(reader, wallet, states, bounds)?),
            None => Self::Blocks(bounds),
        })
    }

    fn next(
        &mut self,
        history: &mut TransactionReader<'_>,
    ) -> Result<Option<Candidate>, ScanError> {
        match self {
            Self::Failures(scan) => {
                let Some((item, _)) = scan.next(history.reader)? else { return Ok(None) };
                let at = Location { height: item.height, position: item.position };
                Ok(Some((item, Some(history.read(at)?))))
            }
            Self::Returns(scan) => {
                let Some((item, id)) = scan.next(history.reader)? else { return Ok(None) };
                let at = history.reader.store.index.find_transaction(&id)?;
                match at.map(|(height, position)| history.read(Location { height, position })) {
                    // The end of the list reports these.
                    None | Some(Err(HistoryError::Read(ReadError::Dropped { .. }))) => {
                        Ok(Some((item, None)))
                    }
                    Some(read) => Ok(Some((item, Some(read?)))),
                }
            }
            Self::Wallet(scan) => Ok(scan.next(history)?.map(|it| (item_at(it.at()), Some(it)))),
            Self::Versions(scan) => Ok(scan.next(history)?.map(|it| (item_at(it.at()), Some(it)))),
            Self::Terms(scan) => scan.next(history),
            Self::TermsThen(newer, older) => match newer.next(history)? {
                None => older.next(history),
                found => Ok(found),
            },
            Self::Blocks(Bounds { before, floor }) => {
                let (height, end) = match before.position.saturating_add(before.row.min(1)) {
                    0 => (before.height.saturating_sub(1), u32::MAX),
                    end => (before.height, end),
                };
                if height < (*floor).max(1) {
                    return Ok(None);
                }
                let last = end.min(history.block(height)?.header.transactions).checked_sub(1);
                let at = Location { height, position: last.unwrap_or(0) };
                *before = item_at(at);
                Ok(Some((*before, last.map(|_| history.read(at)).transpose()?)))
            }
        }
    }
}

impl TransactionReader<'_> {
    /// Returns the draft of a movement of `transaction` if it matches.
    pub fn matching_draft(
        &mut self,
        filter: &Filter,
        transaction: &Arc<StoredTransaction>,
        movement: Movement<'_>,
    ) -> Result<Option<MovementDraft>, HistoryError> {
        let has_terms = |Movement { posting: it, .. }: Movement<'_>| {
            let wallets = [it.from.wallet(), it.to.wallet()];
            filter.has_terms(wallets, it.token, it.amount, transaction.entry.record.time_ms)
        };
        // A fee is a part of its payment, so only a list of fees has it.
        if (filter.kind.is_none() && movement.posting.kind == PostingKind::Fee)
            || !has_terms(movement)
            || self.yields_to_other_leg(movement, has_terms)
            || transaction.failure.is_some() != (filter.status == Some(PaymentStatus::Failed))
            || filter.external_id.is_none()
                && filter.author.is_some_and(|it| it != movement.author())
            || filter.item.is_some_and(|it| Some(it) != movement.posting.item)
            || (filter.kind.is_some() && filter.kind != Some(movement.kind(self)?))
        {
            return Ok(None);
        }
        if filter.external_id.is_some() {
            let label = movement.label(self)?.label;
            let is_named = label.is_some_and(|label| {
                label.external_id == filter.external_id
                    && filter.author.is_none_or(|author| author == label.namespace)
            });
            let refunded = movement.item().filter(|it| filter.refunded.contains(it));
            if !is_named && refunded.is_none() {
                return Ok(None);
            }
        }
        let draft = self.draft(transaction, movement)?;
        Ok(draft.filter(|it| filter.status.is_none_or(|status| status == it.view.status)))
    }

    /// Returns up to `limit` payments after `cursor`, and the cursor of the next page.
    pub fn payment_page(
        &mut self,
        mut source: Source,
        filter: &Filter,
        cursor: Option<Place>,
        limit: usize,
    ) -> Result<(Vec<MovementDraft>, Option<Place>), ScanError> {
        let (mut drafts, mut last, mut examined) = (Vec::new(), None, 0);
        while last.is_none() || (examined < EXAMINED_MAX && self.read_bytes < READ_BYTES_MAX) {
            let (item, transaction) = match source.next(self) {
                Ok(Some(candidate)) => candidate,
                Ok(None) => return Ok((drafts, None)),
                // The next page starts here, and reports the error.
                Err(_) if last.is_some() => break,
                Err(error) => return Err(error),
            };
            examined += 1;
            if let Some(transaction) = &transaction {
                let is_due = |it: &Movement<'_>| {
                    cursor.is_none_or(|cursor| Place { item, posting: it.number } < cursor)
                        && self.may_read_movement(*it)
                };
                let mut movements = filter.candidates(transaction);
                movements.retain(is_due);
                examined += movements.len().saturating_sub(1);
                for movement in movements.into_iter().rev() {
                    if let Some(draft) = self.matching_draft(filter, transaction, movement)? {
                        if drafts.len() == limit {
                            return Ok((drafts, last));
                        }
                        drafts.push(draft);
                    }
                    last = Some(Place { item, posting: movement.number });
                }
            }
            last = Some(Place { item, posting: 0 });
        }
        Ok((drafts, last))
    }
}

impl TransactionReader<'_> {
    /// Returns the credit whose debit on another ledger has the id `origin`, if it has arrived.
    pub fn credit_of(&mut self, origin: PaymentId) -> Result<Option<MovementDraft>, ScanError> {
        let bounds = Bounds::new(self.reader, &(0..u64::MAX), None)?;
        let mut scan = TermScan::new(self.reader, &[Term::Original(origin.transaction)], bounds);
        let is_it = |it: &Movement<'_>| it.posting.arrival().is_some_and(|it| it.origin == origin);
        while let Some((_, transaction)) = scan.next(self)? {
            let Some(transaction) = transaction else { continue };
            if let Some(movement) = transaction.movements().find(is_it) {
                return Ok(self.draft(&transaction, movement)?);
            }
        }
        Ok(None)
    }
}

/// Returns the keys of up to `limit` holds that can match, and the cursor of the next page. Holds
/// in the state are filtered without a read of their blocks.
pub fn hold_keys(
    reader: &Reader,
    mut scan: IndexScan,
    filter: &Filter,
    limit: usize,
) -> Result<(Vec<RowKey>, Option<Place>), ScanError> {
    let (mut keys, mut last) = (Vec::new(), None);
    for _ in 0..EXAMINED_MAX {
        let (item, key) = match scan.next(reader) {
            Ok(Some((item, key))) => (item, RowKey(Hash(key))),
            Ok(None) => return Ok((keys, None)),
            Err(_) if last.is_some() => break,
            Err(error) => return Err(error),
        };
        let can_match = match reader.ledger.read().auxiliary(Table::PendingPayments).get(&key) {
            // A version that is not final yet decides nothing.
            Some(row) if row.location().height > reader.tip().height => true,
            Some(row) => matches!(&row.record, Record::Pending(hold) if filter.admits(hold)),
            None => filter.status != Some(PaymentStatus::Held),
        };
        if can_match && keys.len() == limit {
            break;
        }
        keys.extend(can_match.then_some(key));
        last = Some(Place { item, posting: 0 });
    }
    Ok((keys, last))
}
