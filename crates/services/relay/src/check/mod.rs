//! Reconciliation of a business zone's mirrors with the financial zone's zone wallets, from the two
//! genesis files and verified proofs alone. For every binding:
//!
//! ```text
//!  zone wallet = mirror + changes not yet synced + orders settled but not yet delivered
//! ```
//! Both ledgers move on during a check, and each proof holds only some bindings. So a mirror is
//! read first and its zone wallet later, each at whatever height its ledger has then. An order
//! counts if it was settled by the one height and not delivered by the other, as its rows record.

mod orders;
mod reader;
mod supply;

pub use supply::{SupplyReport, TokenSupply, check_supply};

use kanjo_client::{Client, ClientError};
use kanjo_proof::{ProofError, TrustPolicy};
use kanjo_types::record::RowKey;
use kanjo_types::zone::binding::{BindingRecord, SyncStatus, mirror_user};
use kanjo_types::zone::client::ClientStatus;
use kanjo_types::{ChainId, Genesis, Record, SignedAmount, Table, TokenId, UserId, WalletId};
use orders::Window;
use reader::{Reader, Snapshot, single, whole};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};

/// Number of bindings in one proof. Each takes two of its 256 ranges.
const BINDINGS_PER_PROOF: usize = 100;
/// Number of bindings after which the orders are collected, before their slots are reused.
const BINDINGS_PER_WINDOW: usize = 20 * BINDINGS_PER_PROOF;

/// A node, which need not be trusted, and the genesis of its ledger, which must be.
pub type Source<'a> = (&'a Client, &'a Genesis);

/// A check could not be completed. It says nothing about the money.
#[derive(Debug, thiserror::Error)]
pub enum CheckError {
    /// A request failed.
    #[error("cannot read '{ledger}': {source}")]
    Node {
        /// The ledger's name.
        ledger: String,
        /// The cause.
        source: Box<ClientError>,
    },
    /// A proof is invalid, or does not meet the trust policy.
    #[error("a proof of '{ledger}' is refused: {source}")]
    Proof {
        /// The ledger's name.
        ledger: String,
        /// The cause.
        source: Box<ProofError>,
    },
    /// A response is stale, incomplete or about something else.
    #[error("the node of '{ledger}' cannot be trusted: {problem}")]
    Untrusted {
        /// The ledger's name.
        ledger: String,
        /// What is wrong.
        problem: String,
    },
    /// A ledger has no client of the other one.
    #[error("'{ledger}' has not registered the other ledger as a zone")]
    NotRegistered {
        /// The ledger's name.
        ledger: String,
    },
}

impl CheckError {
    fn is_bad_request(&self) -> bool {
        let Self::Node { source, .. } = self else { return false };
        matches!(**source, ClientError::Refused { status: 400, .. })
    }
}

/// A ledger at the end of a check.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct LedgerSummary {
    /// The name in its genesis.
    pub name: String,
    /// Its chain id.
    pub chain: ChainId,
    /// The height of its last proof.
    pub height: u64,
    /// The time of that block, in milliseconds since 1970-01-01 UTC.
    pub time_ms: u64,
    /// The status of its client of the other ledger at that time.
    pub client_status: ClientStatus,
    /// The packets that it has sent and not finished.
    pub in_flight: u32,
}

/// The terms of the equation, for one binding or summed over a token.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub struct Balances {
    /// What the zone wallet holds.
    #[serde(rename = "zone_wallet_minor")]
    pub zone_wallet: SignedAmount,
    /// What the mirror wallet holds, with its reservations and less its shortfall.
    #[serde(rename = "mirror_minor")]
    pub mirror: SignedAmount,
    /// Charges, recalls, refunds, orders from other banks and other changes that the business zone
    /// has not applied.
    #[serde(rename = "unsynced_minor")]
    pub unsynced: SignedAmount,
    /// Orders that are settled and not delivered, with their fees.
    #[serde(rename = "undelivered_minor")]
    pub undelivered: SignedAmount,
}

impl Balances {
    fn checked_add(self, other: Self) -> Option<Self> {
        Some(Self {
            zone_wallet: self.zone_wallet.checked_add(other.zone_wallet)?,
            mirror: self.mirror.checked_add(other.mirror)?,
            unsynced: self.unsynced.checked_add(other.unsynced)?,
            undelivered: self.undelivered.checked_add(other.undelivered)?,
        })
    }

    fn is_explained(&self) -> bool {
        let under_way = self.unsynced.checked_add(self.undelivered);
        under_way.and_then(|it| it.checked_add(self.mirror)) == Some(self.zone_wallet)
    }
}

/// The way in which a mirror is wrong.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Discrepancy {
    /// Syncs and orders do not explain the difference.
    Unexplained,
    /// The business zone has acknowledged a sync that its mirror does not reflect.
    SyncLost,
    /// The financial zone has no such binding.
    Unbound,
}

/// A binding whose mirror differs from its zone wallet, or has something in flight.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Difference {
    /// The owner, by its id in the financial zone.
    pub owner: UserId,
    /// The token, by its id in the financial zone.
    pub token: TokenId,
    /// The amounts.
    #[serde(flatten)]
    pub balances: Balances,
    /// What is wrong, unless the difference is explained.
    pub discrepancy: Option<Discrepancy>,
}

/// The result of a check.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Report {
    /// Whether every mirror equals its zone wallet or is explained exactly.
    pub ok: bool,
    /// The financial zone.
    pub financial: LedgerSummary,
    /// The business zone.
    pub business: LedgerSummary,
    /// Number of bindings that were checked: at least all that existed at the start.
    pub bindings: usize,
    /// The sums by the financial zone's token. Under load they span several heights.
    pub tokens: BTreeMap<TokenId, Balances>,
    /// The bindings that are not simply equal, with those that are wrong first.
    pub differences: Vec<Difference>,
}

/// Checks the mirrors of a business zone. If only the second ledger has bindings to the other one,
/// it is taken as the financial zone.
///
/// # Errors
/// Returns [`CheckError`] if a node does not prove what is asked. A mirror that is provably wrong
/// is reported in [`Report::differences`] instead.
pub fn check(
    financial: Source<'_>,
    business: Source<'_>,
    policy: &TrustPolicy,
) -> Result<Report, CheckError> {
    let mut check = Check {
        financial: Reader::new(financial, business.1.chain_id(), policy)?,
        business: Reader::new(business, financial.1.chain_id(), policy)?,
    };
    check.business.require(&check.financial.client_record()?.0)?;
    check.financial.require(&check.business.client_record()?.0)?;
    if !has_bindings(&mut check.financial)? && has_bindings(&mut check.business)? {
        std::mem::swap(&mut check.financial, &mut check.business);
    }
    check.run()
}

fn all_bindings(ledger: &Reader<'_>) -> reader::KeyRange {
    let key = |owner, token| RowKey::binding(ledger.client, UserId([owner; 16]), TokenId(token));
    (Table::Bindings, key(0, 0), key(u8::MAX, u32::MAX))
}

fn has_bindings(ledger: &mut Reader<'_>) -> Result<bool, CheckError> {
    match ledger.snapshot(&[all_bindings(ledger)]) {
        Err(error) if error.is_bad_request() => Ok(true),
        other => Ok(!other?.rows.is_empty()),
    }
}

/// Returns what a wallet holds in a token, including its reservations.
fn held(snapshot: &Snapshot, wallet: WalletId, token: TokenId, debt: u128) -> SignedAmount {
    let key = (Table::WalletStates, RowKey::wallet_state(wallet, token));
    let (balance, extra) = match snapshot.rows.get(&key) {
        Some(Record::WalletState(state)) => (state.balance, state.extra()),
        _ => Default::default(),
    };
    let debt = debt.saturating_add(extra.overdraft.0);
    SignedAmount::between(debt, balance.0.saturating_add(extra.reserved.0))
}

/// One binding, before its orders are counted.
struct Comparison {
    difference: Difference,
    financial_height: u64,
    business_height: u64,
}

struct Check<'a> {
    financial: Reader<'a>,
    business: Reader<'a>,
}

impl Check<'_> {
    fn run(mut self) -> Result<Report, CheckError> {
        // Mirrors come first, because a binding is older than its mirror.
        let mut unbound = self.mirrors()?;
        self.financial.require(&self.business.client_record()?.0)?;
        let rows = self.financial.list(&[all_bindings(&self.financial)])?.into_iter();
        let bindings: Vec<BindingRecord> = rows
            .filter_map(|row| if let Record::Binding(it) = row { Some(*it) } else { None })
            .collect();
        self.business.require(&self.financial.client_record()?.0)?;
        let mut differences = Vec::new();
        for group in bindings.chunks(BINDINGS_PER_WINDOW) {
            differences.extend(self.compare_window(group)?);
        }
        let mut tokens: BTreeMap<TokenId, Balances> = BTreeMap::new();
        for Difference { owner, token, balances, .. } in &differences {
            unbound.remove(&(*owner, *token));
            let sum = tokens.entry(*token).or_default();
            // Only absurd amounts overflow, and the sums do not decide the result.
            *sum = sum.checked_add(*balances).unwrap_or(*sum);
        }
        differences.retain(|Difference { balances, discrepancy, .. }| {
            discrepancy.is_some() || !balances.unsynced.is_zero() || !balances.undelivered.is_zero()
        });
        differences.extend(unbound.into_iter().map(|(owner, token)| {
            let discrepancy = Some(Discrepancy::Unbound);
            Difference { owner, token, balances: Balances::default(), discrepancy }
        }));
        differences.sort_by_key(|difference| difference.discrepancy.is_none());
        let summary =
            |ledger: &mut Reader<'_>| ledger.client_record().map(|it| ledger.summary(&it.0));
        Ok(Report {
            ok: differences.iter().all(|difference| difference.discrepancy.is_none()),
            financial: summary(&mut self.financial)?,
            business: summary(&mut self.business)?,
            bindings: bindings.len(),
            tokens,
            differences,
        })
    }

    /// Lists the owner and the original token of every mirror of the financial zone.
    fn mirrors(&mut self) -> Result<BTreeSet<(UserId, TokenId)>, CheckError> {
        let mut mirrors = BTreeSet::new();
        for row in self.business.list(&whole(Table::Mirrors))? {
            if let Record::Mirror(mirror) = row
                && mirror.client == self.business.client
            {
                mirrors.extend(mirror.balances.iter().map(|it| (mirror.owner, it.origin)));
            }
        }
        Ok(mirrors)
    }

    /// Returns the mirror token of each of the financial zone's tokens that has one.
    fn mirror_tokens(&mut self) -> Result<BTreeMap<TokenId, TokenId>, CheckError> {
        let rows = self.business.list(&whole(Table::MirrorTokens))?.into_iter();
        let tokens = rows.filter_map(|row| match row {
            Record::MirrorToken(it) if it.client == self.business.client => {
                Some((it.origin, it.token))
            }
            _ => None,
        });
        Ok(tokens.collect())
    }

    fn compare_window(
        &mut self,
        bindings: &[BindingRecord],
    ) -> Result<Vec<Difference>, CheckError> {
        let (window, height) = Window::open(&mut self.business)?;
        let tokens = self.mirror_tokens()?;
        let mut comparisons = BTreeMap::new();
        for page in bindings.chunks(BINDINGS_PER_PROOF) {
            let (mirrors, wallets) = self.read_page(page, &tokens)?;
            // A token that had no mirror is compared with the start of the window.
            let nothing = Snapshot { height, rows: BTreeMap::new() };
            for listed in page {
                let token = tokens.get(&listed.token).copied();
                let mirrors = if token.is_some() { &mirrors } else { &nothing };
                let comparison =
                    self.compare(listed, token.unwrap_or(TokenId(0)), mirrors, &wallets)?;
                comparisons.insert((listed.owner, listed.token), comparison);
            }
        }
        for order in window.close(&mut self.financial, &mut self.business)? {
            if let Some(it) = comparisons.get_mut(&(order.binding.owner, order.binding.token))
                && order.settled_height <= it.financial_height
                && order.delivered_height.is_none_or(|height| height > it.business_height)
            {
                let sum = &mut it.difference.balances.undelivered;
                // After an overflow the equation fails.
                *sum = sum.checked_add(order.change).unwrap_or(*sum);
            }
        }
        let judge = |Comparison { mut difference, .. }| {
            if !difference.balances.is_explained() {
                difference.discrepancy = Some(Discrepancy::Unexplained);
            }
            difference
        };
        Ok(comparisons.into_values().map(judge).collect())
    }

    /// Reads the mirrors of some bindings at one height, and then their zone wallets at one height.
    fn read_page(
        &mut self,
        page: &[BindingRecord],
        tokens: &BTreeMap<TokenId, TokenId>,
    ) -> Result<(Snapshot, Snapshot), CheckError> {
        let (financial, business) = (self.financial.chain(), self.business.chain());
        let client = (Table::ZoneClients, RowKey::item(self.business.client.0));
        let state = |wallet, token| (Table::WalletStates, RowKey::wallet_state(wallet, token));
        let (mut mirrors, mut wallets) = (BTreeSet::from([client]), BTreeSet::new());
        for binding @ BindingRecord { client, owner, token, wallet, .. } in page {
            wallets.insert((Table::Bindings, RowKey::binding(*client, *owner, *token)));
            wallets.insert(state(*wallet, *token));
            if let Some(token) = tokens.get(token) {
                mirrors.insert((Table::Mirrors, RowKey::user(mirror_user(financial, *owner))));
                mirrors.insert(state(binding.mirror_wallet(financial, business), *token));
            }
        }
        let ranges = |keys: BTreeSet<_>| -> Vec<_> {
            keys.into_iter().map(|(table, key)| single(table, key)).collect()
        };
        let mirrors = self.business.snapshot(&ranges(mirrors))?;
        if let Some(Record::ZoneClient(client)) = mirrors.rows.get(&client) {
            self.financial.require(client)?;
        }
        Ok((mirrors, self.financial.snapshot(&ranges(wallets))?))
    }

    /// Compares a binding, which was `listed` before either snapshot, with its mirror in `token`.
    fn compare(
        &self,
        listed: &BindingRecord,
        token: TokenId,
        mirrors: &Snapshot,
        wallets: &Snapshot,
    ) -> Result<Comparison, CheckError> {
        let (financial, business, owner) =
            (self.financial.chain(), self.business.chain(), listed.owner);
        let key = (Table::Bindings, RowKey::binding(listed.client, owner, listed.token));
        let Some(Record::Binding(binding)) = wallets.rows.get(&key) else {
            return Err(self.financial.untrusted("a binding has disappeared"));
        };
        let key = (Table::Mirrors, RowKey::user(mirror_user(financial, owner)));
        let mirror = match mirrors.rows.get(&key) {
            Some(Record::Mirror(mirror)) => mirror.balance(token),
            _ => None,
        };
        let (totals, shortfall) = mirror.map(|it| (it.totals, it.shortfall.0)).unwrap_or_default();
        let balances = Balances {
            zone_wallet: held(wallets, binding.wallet, binding.token, 0),
            mirror: held(mirrors, binding.mirror_wallet(financial, business), token, shortfall),
            unsynced: binding.totals.since(totals),
            undelivered: SignedAmount::default(),
        };
        let was_synced = listed.status == SyncStatus::Synced && listed.totals == binding.totals;
        let is_lost = was_synced && mirror.is_none_or(|mirror| mirror.totals != binding.totals);
        let is_unchanged = was_synced && listed.links.version == binding.links.version;
        let is_lost =
            is_lost || is_unchanged && mirror.is_some_and(|it| it.is_bound != binding.is_bound);
        let discrepancy = is_lost.then_some(Discrepancy::SyncLost);
        Ok(Comparison {
            difference: Difference { owner, token: binding.token, balances, discrepancy },
            financial_height: wallets.height,
            business_height: mirrors.height,
        })
    }
}
