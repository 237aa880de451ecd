//! The scan of the ledger's rows and blocks from which [`TrialSums`] derives a trial balance.
//!
//! Holding the ledger's lock over millions of rows would stall payments, so the scan is fuzzy: it
//! takes the lock for one chunk at a time. If very many accounts have changed since the cutoff, it
//! goes in several passes, each of which reads the blocks since.

use crate::persist::blocks::HistoryError;
use crate::query::reader::Reader;
use crate::query::rows::LedgerRows;
use crate::query::state_history::{Cancellation, ScanError};
use kanjo_api::books::{Categories, Cutoff, Lookup, TrialSums};
use kanjo_auth::policy::Viewer;
use kanjo_ledger::state::rows::WalletRow;
use kanjo_ledger::state::table::{Row, Table as RowTable};
use kanjo_ledger::{Ledger, State};
use kanjo_types::invariant::guaranteed;
use kanjo_types::journal::{Balances, JournalLine, block_lines};
use kanjo_types::record::RowKey;
use kanjo_types::{Record, Table, TokenId, UserId, WalletId};
use std::borrow::Cow;
use std::convert::Infallible;
use std::ops::RangeInclusive;

/// Number of rows that are read under one lock.
const CHUNK_ROWS: usize = 512;
/// Number of wallets that a scan passes over rather than seek.
const SKIPPED_WALLETS_MAX: usize = 256;
/// The memory of a wallet that is set aside, in bytes.
const CHANGED_WALLET_BYTES: usize = 256;

/// A trial balance in progress.
pub struct TrialScan {
    token: TokenId,
    /// The result, once the last pass is rolled back.
    pub sums: TrialSums,
    /// The number of changed wallets above which a pass ends.
    changed_max: usize,
    /// The first wallet state that no pass has seen.
    next: Option<RowKey>,
}

/// Looks up the category of a wallet in the ledger's current rows. A label that `viewer` may not
/// read counts as absent.
pub fn look_up(
    categories: &mut Categories,
    ledger: &Ledger,
    viewer: Viewer<'_>,
    wallet: WalletId,
    owner: UserId,
) -> Lookup {
    let Ok(lookup) = categories.look_up(wallet, Some(owner), |table, key| {
        let rows = Some(ledger.auxiliary(table)).filter(|rows| !rows.is_empty());
        let row = rows.and_then(|rows| rows.get(&key));
        let row = row.filter(|it| {
            table != Table::Labels || viewer.may_read(&LedgerRows(ledger), &it.record)
        });
        Ok::<_, Infallible>(row.map(|row| (&row.record, row.location())))
    });
    lookup
}

/// Calls `visit` with the rows of a table from `first` on, a chunk at a time and in key order,
/// until it returns `false`. Releases the lock between chunks. Returns the key to continue with.
pub(super) fn scan<R: Row>(
    reader: &Reader,
    table: impl Fn(&State) -> &RowTable<R>,
    mut first: RowKey,
    mut visit: impl FnMut(&Ledger, &[Cow<'_, R>]) -> bool,
) -> Option<RowKey> {
    loop {
        let ledger = reader.ledger.read();
        let mut rows = table(&ledger).scan(first);
        let goes_on = visit(&ledger, &rows.by_ref().take(CHUNK_ROWS).collect::<Vec<_>>());
        first = R::row_key(&rows.next()?.key());
        if !goes_on {
            return Some(first);
        }
    }
}

/// Returns the owners of wallets, which must be asked for in ascending order. It reads neighbouring
/// wallets together.
fn owners(ledger: &Ledger) -> impl FnMut(WalletId) -> Option<UserId> {
    let mut rows = None;
    move |id| {
        let mut near = rows.iter_mut().flatten().take(SKIPPED_WALLETS_MAX);
        let is_it = |row: &Cow<'_, WalletRow>| row.id == id;
        let found = near.find(is_it);
        let found = found.or_else(|| rows.insert(ledger.wallets().scan(RowKey::wallet(id))).next());
        found.filter(is_it).map(|row| row.owner)
    }
}

/// Calls `visit` for the journal lines of a token in the final blocks at `heights`, in order. It
/// returns `None` if a line is inconsistent.
pub(super) fn visit_lines(
    reader: &Reader,
    token: TokenId,
    heights: RangeInclusive<u64>,
    mut visit: impl FnMut(&JournalLine) -> Option<()>,
) -> Result<(), HistoryError> {
    for height in heights {
        let lines = block_lines(&reader.store.log.read(height)?).ok();
        let visit_all = |lines: Vec<JournalLine>| {
            lines.iter().filter(|it| it.posting.token == token).try_for_each(&mut visit)
        };
        lines.and_then(visit_all).ok_or(HistoryError::NoSuchVersion { height })?;
    }
    Ok(())
}

/// Returns the balances of a line's wallet before the line.
pub(super) fn balances_before(line: &JournalLine) -> Option<Balances> {
    line.after?.apply(line.account(), line.side.opposite(), line.posting.amount)
}

impl TrialScan {
    /// Makes the first pass over the current rows. Wait until the newest height of the sums is
    /// final, and then call [`TrialScan::roll_back`]. A pass sets aside about `memory_bytes`.
    pub fn new(
        reader: &Reader,
        viewer: Viewer<'_>,
        token: TokenId,
        cutoff: Cutoff,
        default_category: Option<String>,
        memory_bytes: usize,
    ) -> Self {
        let mut sums = TrialSums::new(token, cutoff, default_category);
        if let Some(row) = reader.ledger.read().tokens().get(&token) {
            sums.add_supply(&row.record, row.location());
        }
        let positions = reader.ledger.read().positions(token);
        positions.into_iter().for_each(|(ledger, it, at)| sums.add_channel(ledger, it, at));
        scan(
            reader,
            |ledger| ledger.auxiliary(Table::Nettings),
            RowKey::MIN,
            |_, rows| {
                for row in rows {
                    if let Record::Netting(netting) = &row.record
                        && netting.token == token
                    {
                        sums.add_netting(netting, row.location());
                    }
                }
                true
            },
        );
        let changed_max = memory_bytes / CHANGED_WALLET_BYTES;
        let mut it = Self { token, sums, changed_max, next: Some(RowKey::MIN) };
        it.next_pass(reader, viewer);
        it
    }

    /// Makes the next pass, after the last was rolled back. Returns `false` if none was left.
    pub fn next_pass(&mut self, reader: &Reader, viewer: Viewer<'_>) -> bool {
        let Some(first) = self.next else { return false };
        self.next = scan(reader, State::states, first, |ledger, states| {
            let mut owner_of = owners(ledger);
            for state in states.iter().filter(|state| state.token == self.token) {
                let owner = guaranteed(owner_of(state.wallet), "the wallet of a state exists");
                let category =
                    look_up(&mut self.sums.categories, ledger, viewer, state.wallet, owner);
                let balances = Balances::new(state.balance, &state.extra());
                self.sums.add_wallet(state.wallet, balances, category, state.location());
            }
            self.sums.changed_wallets() <= self.changed_max
        });
        true
    }

    /// Undoes what does not count, as far as the scan has seen it.
    pub fn roll_back(
        &mut self,
        reader: &Reader,
        cancellation: &Cancellation,
    ) -> Result<(), ScanError> {
        for height in self.sums.first_undone()..=self.sums.newest_height() {
            cancellation.check()?;
            visit_lines(reader, self.token, height..=height, |line| {
                self.sums.undo(line);
                Some(())
            })?;
        }
        let mut cursor = reader.cursor();
        self.sums.settle(|link| {
            cancellation.check()?;
            Ok(cursor.version(link)?)
        })
    }
}
