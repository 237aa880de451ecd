//! The terminal's ledger client: reads the bulletin board of netting rounds and submits this bank's
//! operations.
//!
//! Each version of the netting's row is an entry on the board. All readers see the same order and
//! timestamps.

use crate::config::LedgerConfig;
use crate::state_machine::AccountSnapshot;
use kanjo_client::Optional as _;
use kanjo_client::api::interbank::InterbankPosition;
use kanjo_client::api::{RecordView, SubmitOutcome, TokenRef};
use kanjo_client::{BuildError, Client, ClientError, Page, TransactionBuilder, VALID_FOR_DEFAULT};
use kanjo_netting::settlement::{Books, Pair, Payout, SettledPrefix, Settlement};
use kanjo_netting::{Party, Roster};
use kanjo_types::netting::{NettingAccount, NettingRecord};
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::signature::SecretKey;
use kanjo_types::stored::Location;
use kanjo_types::{
    Access, Amount, Hash, NettingId, Operation, ResultCode, TokenId, TransactionId, UserId,
    WalletId, codec,
};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Number of versions of the netting's row to read per request.
const PAGE: usize = 100;

fn location_of(view: &RecordView) -> Location {
    Location { height: view.height, position: view.position }
}

/// An error in a request to the ledger.
#[derive(Debug, thiserror::Error)]
pub enum LedgerError {
    /// The request to the node failed.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The transaction could not be built.
    #[error(transparent)]
    Draft(#[from] BuildError),
    /// The ledger recorded the transaction as failed.
    #[error("{0}")]
    Failed(ResultCode),
    /// The ledger refused the transaction without recording it.
    #[error("{0}")]
    Refused(String),
    /// The arrangement has not been created on the ledger.
    #[error(
        "the arrangement is not on the ledger yet: once every bank's terminal has run, the \
            token's issuer must run 'kanjo netting create arrangement.json'"
    )]
    NettingNotFound,
    /// The node has pruned versions of the netting's row that this terminal has not read.
    #[error("the node no longer has the netting's history")]
    Pruned,
    /// The node's response was not of the expected kind.
    #[error("unexpected response from the node: expected {0}")]
    UnexpectedResponse(&'static str),
}

impl LedgerError {
    /// Returns the result code if the ledger recorded the failure.
    #[must_use]
    pub fn failed(&self) -> Option<ResultCode> {
        match self {
            Self::Failed(code) => Some(*code),
            _ => None,
        }
    }

    /// Returns whether the request needed history that the node has pruned.
    pub(crate) fn is_pruned(&self) -> bool {
        match self {
            Self::Client(error) => error.code() == Some("dropped"),
            other => matches!(other, Self::Pruned),
        }
    }
}

/// An event on the bulletin board.
#[derive(Debug)]
pub enum BoardEvent {
    /// A round was opened.
    Opened,
    /// A member posted a message in the round.
    Posted(Vec<u8>),
    /// A member made a deposit.
    PaidIn(Amount),
    /// A member made a withdrawal.
    PaidOut(Amount),
    /// A settlement was applied.
    Settled(Box<Settlement>),
    /// A member's account was closed after a wind-down.
    Closed,
    /// The token's rules exclude a member from the round.
    Excluded,
}

/// An event on the bulletin board, with its author, time and position.
#[derive(Debug)]
pub struct BoardEntry {
    /// The version of the netting's row. One version can contain several events.
    pub version: u64,
    /// The ledger time, in milliseconds.
    pub time_ms: u64,
    /// The block height and the position within the block.
    pub at: Location,
    /// The member that caused the event, or that it concerns.
    pub author: Party,
    /// The event.
    pub event: BoardEvent,
}

/// A bank's client for the ledger.
pub struct LedgerClient {
    client: Client,
    config: LedgerConfig,
    key: SecretKey,
    /// The id of the arrangement's netting.
    pub netting: NettingId,
    /// This bank.
    pub me: Party,
    /// The ledger user that acts for the bank.
    pub user: UserId,
    /// The bank's wallet, which holds its funds outside the netting.
    pub wallet: WalletId,
    roster: Arc<Roster>,
}

impl LedgerClient {
    /// Creates a ledger client without connecting to the node.
    #[must_use]
    pub fn new(
        client: Client,
        config: LedgerConfig,
        key: SecretKey,
        me: Party,
        roster: Arc<Roster>,
    ) -> Self {
        let user = config.user(&key.public());
        let wallet = WalletId::derive(config.chain, user, 0);
        let netting = NettingId::derive(roster.id(), config.token);
        Self { client, config, key, netting, me, user, wallet, roster }
    }

    fn submit(&self, operations: Vec<Operation>) -> Result<TransactionId, LedgerError> {
        let replay_window = Duration::from_millis(self.client.status()?.replay_window_ms);
        let draft = TransactionBuilder::new(self.config.chain, self.user).operations(operations);
        let draft = draft.valid_for(VALID_FOR_DEFAULT.min(replay_window / 2));
        match self.client.submit_for_outcome(&draft.sign(&self.key)?)? {
            SubmitOutcome::Recorded { id, result: ResultCode::Ok, .. } => Ok(id),
            SubmitOutcome::Recorded { result, .. } => Err(LedgerError::Failed(result)),
            SubmitOutcome::Refused { refusal, field } => {
                Err(LedgerError::Refused(format!("{refusal} ({field})")))
            }
        }
    }

    /// Creates this bank's user and wallet if they do not exist.
    ///
    /// # Errors
    /// [`LedgerError`], for example if the ledger does not allow open registration.
    pub fn register(&self) -> Result<(), LedgerError> {
        let mut operations = Vec::new();
        if self.client.user(self.user).optional()?.is_none() {
            let access = Access::Single(self.key.public());
            operations.push(Operation::CreateUser { access, number: 0 });
        }
        if self.client.wallet(self.wallet).optional()?.is_none() {
            operations.push(Operation::CreateWallet { owner: self.user, number: 0 });
        }
        if operations.is_empty() { Ok(()) } else { self.submit(operations).map(drop) }
    }

    /// Returns the timestamp of the latest final block, in milliseconds.
    ///
    /// # Errors
    /// [`LedgerError::Client`].
    pub fn time_ms(&self) -> Result<u64, LedgerError> {
        Ok(self.client.status()?.time_ms)
    }

    /// Returns the current version of the netting's row.
    ///
    /// # Errors
    /// [`LedgerError::NettingNotFound`] if the netting does not exist.
    pub fn newest(&self) -> Result<NettingRecord, LedgerError> {
        let view = self.client.record(Table::Nettings, RowKey::item(self.netting.0));
        match view {
            Ok(RecordView { record: Record::Netting(record), .. }) => Ok(*record),
            Ok(_) => Err(LedgerError::UnexpectedResponse("a netting")),
            Err(error) if error.is_not_found() => Err(LedgerError::NettingNotFound),
            Err(error) => Err(error.into()),
        }
    }

    /// Returns the versions of a row, newest first, up to and including the first one that `wants`
    /// rejects.
    fn versions(
        &self,
        table: Table,
        key: RowKey,
        limit: usize,
        wants: impl Fn(&RecordView) -> bool,
    ) -> Result<Vec<RecordView>, LedgerError> {
        let first = Page { before: None, limit: Some(limit) };
        let mut page = self.client.record_history(table, key, first)?;
        let mut all: Vec<RecordView> = Vec::new();
        loop {
            for view in page.versions {
                let is_last = !wants(&view);
                // Verify the hash links, since a missing version would hide a balance change.
                let follows = |newer: &RecordView| newer.record.previous() == view.hash;
                if !all.last().is_none_or(follows) {
                    return Err(LedgerError::UnexpectedResponse("consecutive versions"));
                }
                all.push(view);
                if is_last {
                    return Ok(all);
                }
            }
            // A page can be empty if many blocks lie between two versions.
            let Some(cursor) = page.next_cursor else { return Ok(all) };
            page = self.client.record_history_from_cursor(table, key, &cursor, limit)?;
        }
    }

    /// Returns the events after version `seen` of the netting's row, up to `newest`, oldest first.
    /// Messages of finished rounds are omitted.
    ///
    /// # Errors
    /// [`LedgerError`].
    pub fn entries_since(
        &self,
        seen: u64,
        newest: &NettingRecord,
    ) -> Result<Vec<BoardEntry>, LedgerError> {
        let upto = newest.links.version;
        let limit = usize::try_from(upto.saturating_sub(seen)).unwrap_or(PAGE).saturating_add(1);
        let wants = |view: &RecordView| view.record.version() > seen;
        let key = RowKey::item(self.netting.0);
        let versions = self.versions(Table::Nettings, key, limit.min(PAGE), wants)?;
        if versions.last().is_none_or(|oldest| oldest.record.version() > seen + 1) {
            return Err(LedgerError::Pruned);
        }
        let versions: Vec<&RecordView> =
            versions.iter().filter(|view| view.record.version() <= upto).collect();
        let mut items = Vec::new();
        for (index, view) in versions.iter().enumerate().rev().filter(|(_, view)| wants(view)) {
            let before = versions.get(index + 1).map(|view| &view.record);
            let is_old = match (&view.record, before) {
                (Record::Netting(now), Some(Record::Netting(before))) => {
                    let of = |one: &NettingRecord| (one.round, one.held, one.settled);
                    of(now) == of(before) && now.round < newest.round
                }
                _ => false,
            };
            if !is_old {
                self.items(view, &mut items)?;
            }
        }
        Ok(items)
    }

    /// Appends the events that a version's transaction caused in this netting.
    fn items(&self, view: &RecordView, items: &mut Vec<BoardEntry>) -> Result<(), LedgerError> {
        let transaction = self.client.transaction(view.transaction_id)?;
        let entry = |member, event| BoardEntry {
            version: view.record.version(),
            time_ms: view.time_ms,
            at: location_of(view),
            author: Party(member),
            event,
        };
        for operation in transaction.transaction.body.operations {
            let (netting, member, event) = match operation {
                Operation::OpenNettingRound { netting, member } => {
                    (netting, member, BoardEvent::Opened)
                }
                Operation::PostToNetting { netting, member, message, .. } => {
                    (netting, member, BoardEvent::Posted(message))
                }
                Operation::PayIntoNetting { netting, member, amount, .. } => {
                    (netting, member, BoardEvent::PaidIn(amount))
                }
                Operation::PayOutOfNetting { netting, member, amount, .. } => {
                    (netting, member, BoardEvent::PaidOut(amount))
                }
                Operation::SettleNetting { netting, member, settlement } => {
                    let settlement = codec::from_bytes::<Settlement>(&settlement);
                    let settlement =
                        settlement.map_err(|_| LedgerError::UnexpectedResponse("a settlement"))?;
                    (netting, member, BoardEvent::Settled(Box::new(settlement)))
                }
                Operation::CloseNettingAccount { netting, member, .. } => {
                    (netting, member, BoardEvent::Closed)
                }
                _ => continue,
            };
            if netting == self.netting {
                items.push(entry(member, event));
            }
        }
        if let Record::Netting(netting) = &view.record {
            items.extend(netting.excluded.iter().map(|one| entry(*one, BoardEvent::Excluded)));
        }
        Ok(())
    }

    /// Returns the public books as of a transaction.
    ///
    /// # Errors
    /// [`LedgerError`].
    pub fn books(&self, at: Location) -> Result<Arc<Books>, LedgerError> {
        let mut balances = BTreeMap::new();
        let mut settled = BTreeMap::new();
        for party in self.roster.parties() {
            let account = self.account(party, at)?;
            balances.insert(party, account.balance);
            settled.extend(settled_prefixes(&account));
        }
        Ok(Arc::new(Books::from_parts(self.roster.clone(), balances, settled)))
    }

    /// Returns this bank's account as of the version `netting`, from current rows alone, or `None`
    /// if an account has changed since that version.
    ///
    /// # Errors
    /// [`LedgerError`].
    pub fn snapshot(
        &self,
        netting: &NettingRecord,
    ) -> Result<Option<AccountSnapshot>, LedgerError> {
        let mut own = None;
        let mut settled = Vec::new();
        for party in self.roster.parties() {
            let key = RowKey::netting_account(self.netting, party.0);
            let view = self.client.record(Table::NettingAccounts, key)?;
            let Record::NettingAccount(account) = view.record else {
                return Err(LedgerError::UnexpectedResponse("a netting account"));
            };
            let is_own = |(pair, _): &(Pair, _)| pair.0 == self.me || pair.1 == self.me;
            settled.extend(settled_prefixes(&account).filter(is_own));
            if party == self.me {
                own = Some((account.balance, account.opening));
            }
        }
        let is_current = self.newest()? == *netting;
        let round = netting.round;
        let own = own.filter(|_| is_current);
        Ok(own.map(|(balance, opening)| AccountSnapshot { round, balance, opening, settled }))
    }

    fn account(&self, party: Party, at: Location) -> Result<NettingAccount, LedgerError> {
        let key = RowKey::netting_account(self.netting, party.0);
        let is_later = |view: &RecordView| location_of(view) > at;
        let versions = self.versions(Table::NettingAccounts, key, 2, is_later)?;
        match versions.into_iter().last().filter(|view| !is_later(view)).map(|view| view.record) {
            Some(Record::NettingAccount(account)) => Ok(*account),
            _ => Err(LedgerError::UnexpectedResponse("a netting account")),
        }
    }

    /// Returns the agreements of the bank that issues `token`.
    pub(crate) fn interbank_position(
        &self,
        token: &TokenRef,
    ) -> Result<InterbankPosition, LedgerError> {
        Ok(self.client.interbank_position(token)?)
    }

    /// Returns what the bank of `token` had confirmed of all that it has received from `other`,
    /// before the transaction at `at`.
    pub(crate) fn settled_before(
        &self,
        token: TokenId,
        other: TokenId,
        at: Location,
    ) -> Result<Amount, LedgerError> {
        let (table, key) = (Table::InterbankAgreements, RowKey::interbank(token, other));
        let is_later = |view: &RecordView| location_of(view) >= at;
        let oldest = self.versions(table, key, PAGE, is_later)?.pop();
        Ok(match oldest.filter(|view| !is_later(view)).map(|view| view.record) {
            Some(Record::Interbank(side)) => side.received.settled,
            _ => Amount::ZERO,
        })
    }

    pub(crate) fn owner_of(&self, wallet: WalletId) -> Result<UserId, LedgerError> {
        Ok(self.client.wallet(wallet)?.owner)
    }

    /// Confirms that `settled` is paid of all that the bank of `token` has received from `other`.
    pub(crate) fn confirm_settlement(
        &self,
        token: TokenId,
        other: TokenId,
        settled: Amount,
    ) -> Result<(), LedgerError> {
        self.submit(vec![Operation::ConfirmSettlement { token, other, settled }]).map(drop)
    }

    /// Opens a round.
    ///
    /// # Errors
    /// [`LedgerError`].
    pub fn open(&self) -> Result<(), LedgerError> {
        let netting = self.netting;
        let member = self.me.0;
        self.submit(vec![Operation::OpenNettingRound { netting, member }]).map(drop)
    }

    /// Posts a message in a round.
    ///
    /// # Errors
    /// [`LedgerError`].
    pub fn post(&self, round: u64, message: Vec<u8>) -> Result<(), LedgerError> {
        let netting = self.netting;
        let member = self.me.0;
        self.submit(vec![Operation::PostToNetting { netting, member, round, message }]).map(drop)
    }

    /// Submits a settlement.
    ///
    /// # Errors
    /// [`LedgerError`].
    pub fn settle(&self, settlement: &Settlement) -> Result<(), LedgerError> {
        let netting = self.netting;
        let member = self.me.0;
        let settlement = codec::to_bytes(settlement);
        self.submit(vec![Operation::SettleNetting { netting, member, settlement }]).map(drop)
    }

    /// Deposits `amount` from this bank's wallet into the netting.
    ///
    /// # Errors
    /// [`LedgerError`].
    pub fn pay_in(&self, amount: u64) -> Result<(), LedgerError> {
        let netting = self.netting;
        let member = self.me.0;
        let from = self.wallet;
        let amount = Amount(amount.into());
        self.submit(vec![Operation::PayIntoNetting { netting, member, from, amount }]).map(drop)
    }

    /// Withdraws `amount` from the netting to this bank's wallet.
    ///
    /// # Errors
    /// [`LedgerError`].
    pub fn pay_out(&self, amount: u64, payout: &Payout) -> Result<(), LedgerError> {
        let netting = self.netting;
        let member = self.me.0;
        let to = self.wallet;
        let amount = Amount(amount.into());
        let proof = codec::to_bytes(payout);
        let pay = Operation::PayOutOfNetting { netting, member, to, amount, proof };
        self.submit(vec![pay]).map(drop)
    }

    /// Closes this bank's account in a wound-down netting, which pays its whole balance.
    ///
    /// # Errors
    /// [`LedgerError`].
    pub fn close(&self, amount: Amount, blinding: Hash) -> Result<(), LedgerError> {
        let netting = self.netting;
        let member = self.me.0;
        let blinding = Some(blinding);
        let close = Operation::CloseNettingAccount { netting, member, amount, blinding };
        self.submit(vec![close]).map(drop)
    }
}

fn settled_prefixes(account: &NettingAccount) -> impl Iterator<Item = (Pair, SettledPrefix)> {
    account.settled_obligations.iter().map(|owed| {
        let prefix = SettledPrefix { count: owed.count, total: owed.total };
        ((Party(account.number), Party(owed.to)), prefix)
    })
}
