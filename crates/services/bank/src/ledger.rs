//! The ledger as a saga sees it: signatures, and outcomes that are proven against the genesis.
//!
//! # Invariants
//! - No word of a node moves a deposit. An outcome needs the transaction's proof, and its absence
//!   needs the wallet's complete statement for the whole time in which it could be executed.
//! - The issuer's key signs only issues, redemptions and time checks. Money leaves a company's
//!   wallet only with that company's key.

use crate::book::signed_sum;
use crate::request::{Item, Movement};
use crate::saga::Input;
use jiff::tz::TimeZone;
use kanjo_api::SubmitOutcome;
use kanjo_client::{
    BuildError, Client, ClientError, ProveError, Prover, TransactionBuilder, now_ms,
};
use kanjo_custody::{Custodian, CustodyError, Limits, Role, SigningKey};
use kanjo_proof::light_client::VerifiedHeader;
use kanjo_proof::{Fact, Subject, VerifiedStatement};
use kanjo_types::interbank::InterbankRecord;
use kanjo_types::journal::JournalLine;
use kanjo_types::money::Condition;
use kanjo_types::record::{RowKey, Table};
use kanjo_types::zone::order::ZoneOperation;
use kanjo_types::{
    Access, Amount, KeySignature, Operation, Record, Refusal, SignedTransaction, TokenId,
    TransactionId, UserId, WalletId,
};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

/// Maximum number of entries of one statement.
pub(crate) const ENTRIES_MAX: usize = 100_000;

/// The ledger has given no final result yet.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LedgerError {
    #[error("the ledger: {0}")]
    Client(#[from] ClientError),
    #[error("the ledger: {0}")]
    Prove(#[from] ProveError),
    #[error("signing: {0}")]
    Build(#[from] BuildError),
    #[error("signing: {0}")]
    Custody(#[from] CustodyError),
    #[error("the ledger refuses the transaction ({}); waiting until it has expired", .0.code())]
    Refused(Refusal),
    #[error("waiting for a block which proves that the transaction has expired")]
    NotFinal,
    #[error("the node is behind a block that it or another one has reported")]
    Behind,
    #[error("the period has more than {ENTRIES_MAX} entries")]
    TooLong,
}

type Result<T> = std::result::Result<T, LedgerError>;

/// A statement, and the block up to which it is complete.
type Proven = (VerifiedStatement, VerifiedHeader);

fn mismatch() -> ProveError {
    ProveError::Mismatch("the proof is of another kind".to_owned())
}

/// A user and its key.
#[derive(Clone)]
pub(crate) struct Signer {
    /// Its name in the audit log.
    pub name: String,
    pub user: UserId,
    pub key: Arc<SigningKey>,
}

pub(crate) struct Ledger {
    pub client: Client,
    pub prover: Prover,
    pub custodian: Custodian,
    pub issuer: Signer,
    pub validity: Duration,
    pub token: TokenId,
}

/// A token's supply and its bank's agreements with other banks, proven at one block.
pub(crate) struct ProvenSupply {
    pub decimals: u8,
    pub supply: Amount,
    /// By the other bank's token.
    pub agreements: BTreeMap<TokenId, InterbankRecord>,
    pub height: u64,
}

impl ProvenSupply {
    pub(crate) fn fetch(
        client: &Client,
        prover: &Prover,
        token: TokenId,
    ) -> std::result::Result<Self, ProveError> {
        let (table, (from, to)) = (Table::InterbankAgreements, RowKey::range_of_token(token));
        let key = RowKey::token(token);
        let proof = client.proof_of_ranges(&[(Table::Tokens, key, key), (table, from, to)])?;
        let proven = prover.verify(&proof, Subject::Range { table, from, to })?;
        let Fact::Ranges { ranges } = proven.fact else { return Err(mismatch()) };
        // The proof can have further ranges, and the same one twice.
        let (mut own, mut agreements) = (None, BTreeMap::new());
        for record in ranges.into_iter().flat_map(|range| range.records) {
            match record {
                Record::Token(it) if it.id == token => own = Some(it),
                Record::Interbank(it) if it.token == token => _ = agreements.insert(it.other, *it),
                _ => {}
            }
        }
        let own = own.ok_or_else(mismatch)?;
        let supply = own.issued.checked_sub(own.redeemed).ok_or_else(mismatch)?;
        Ok(Self { decimals: own.decimals, supply, agreements, height: proven.at.height })
    }

    /// Returns all that has come from other banks, less all that has gone to them.
    pub(crate) fn net_position(&self) -> i128 {
        signed_sum(self.agreements.values().map(InterbankRecord::net_position))
    }
}

impl Ledger {
    /// Signs for the first signer as the author, and for the second as a party.
    fn sign(&self, signers: &[&Signer], operation: Operation) -> Result<SignedTransaction> {
        let mut users = signers.iter().map(|signer| signer.user);
        let (chain, author) = (self.prover.genesis().chain_id(), users.next().unwrap_or_default());
        let parties = users.next().map(|party| Operation::Parties { users: vec![party] });
        let builder = TransactionBuilder::new(chain, author).valid_for(self.validity);
        let body = builder.operations(parties).operation(operation).body()?;
        let mut signatures = Vec::new();
        for (position, signer) in (0..).zip(signers) {
            let role = Role { name: &signer.name, limits: &Limits::default(), key: &signer.key };
            let (signed, _) = self.custodian.sign(role, body.clone(), &|_| None)?;
            let own = signed.signatures.first().map(|it| KeySignature::new(position, it.signature));
            signatures.extend(own);
        }
        Ok(SignedTransaction { body, signatures })
    }

    /// Returns the refusal that every transaction of `signer` would meet, if there is one. Sending
    /// them anyway would keep each in doubt until it expires, and the node would throttle the link.
    pub(crate) fn obstacle(&self, signer: &Signer) -> Result<Option<Refusal>> {
        let user = match self.client.user(signer.user) {
            Err(error) if error.is_not_found() => return Ok(Some(Refusal::UnknownAuthor)),
            user => user?,
        };
        let own = Access::Single(signer.key.public());
        if !matches!(user.current.record, Record::User(record) if record.access == own) {
            return Ok(Some(Refusal::BadSignature));
        }
        Ok(user.suspension.map(|_| Refusal::SignerSuspended))
    }

    /// Signs the issue of an item's amount into its wallet.
    pub(crate) fn sign_issue(&self, item: &Item) -> Result<SignedTransaction> {
        let issue = Operation::Issue { token: self.token, to: item.wallet, amount: item.amount };
        self.sign(&[&self.issuer], issue)
    }

    /// Signs the transaction of an item.
    pub(crate) fn sign_item(&self, item: &Item, company: &Signer) -> Result<SignedTransaction> {
        let (token, from, amount, owner) = (self.token, item.wallet, item.amount, company.user);
        let zone =
            |operation| self.sign(&[company], Operation::Zone { operation: Box::new(operation) });
        match &item.movement {
            Movement::Issue => self.sign_issue(item),
            Movement::Redeem => {
                let mut signers = vec![company, &self.issuer];
                signers.dedup_by_key(|signer| signer.user);
                self.sign(&signers, Operation::Redeem { token, from, amount })
            }
            Movement::Transfer(it) => {
                let (to, reference) = (it.to, it.ledger_reference());
                self.sign(&[company], Operation::Transfer { token, from, to, amount, reference })
            }
            &Movement::Charge(client) => {
                zone(ZoneOperation::Charge { client, token, owner, amount })
            }
            &Movement::Sweep(client) => {
                zone(ZoneOperation::Recall { client, token, owner, amount: Some(amount) })
            }
        }
    }

    /// Submits a transaction that changes `wallet`, and returns its result once that is proven.
    /// `refusal` is the latest one that it has met.
    pub(crate) fn resolve(
        &self,
        transaction: &SignedTransaction,
        wallet: WalletId,
        refusal: Option<Refusal>,
    ) -> Result<Input> {
        let (id, valid_until_ms) = (transaction.body.id(), transaction.body.valid_until_ms);
        if now_ms() <= valid_until_ms {
            return match self.client.submit_for_outcome(transaction)? {
                SubmitOutcome::Recorded { .. } => self.outcome(id),
                SubmitOutcome::Refused { refusal, .. } => Err(LedgerError::Refused(refusal)),
            };
        }
        match self.outcome(id) {
            // A node without old blocks cannot say that it is unknown, but the statement proves it.
            Err(LedgerError::Client(error))
                if error.is_not_found() || error.code() == Some("dropped") => {}
            other => return other,
        }
        let (statement, _) = self.entries_of(transaction, wallet)?;
        if let Some(line) = statement.lines.first() {
            return Ok(Input::Executed(line.height));
        }
        if statement.is_final {
            let lasting = refusal.filter(|it| *it != Refusal::Expired && !is_passing(*it));
            return Ok(lasting.map_or(Input::Lapsed, |it| Input::Refused(it.code().to_owned())));
        }
        // An idle ledger makes no blocks, so its time would never pass the expiry.
        let condition = Condition::NotBefore { time_ms: valid_until_ms.saturating_add(1) };
        self.client.submit(&self.sign(&[&self.issuer], Operation::Require { condition })?)?;
        Err(LedgerError::NotFinal)
    }

    fn outcome(&self, id: TransactionId) -> Result<Input> {
        let proof = self.client.proof_of_transaction(id)?;
        match self.prover.verify(&proof, Subject::Transaction { id })?.fact {
            Fact::Transaction { record, receipt, .. } if receipt.result.is_ok() => {
                Ok(Input::Executed(record.height))
            }
            Fact::Transaction { receipt, .. } => {
                Ok(Input::Failed(receipt.result.code().to_owned()))
            }
            _ => Err(mismatch().into()),
        }
    }

    /// Returns all of a transaction's entries in the statement of `wallet`.
    fn entries_of(&self, transaction: &SignedTransaction, wallet: WalletId) -> Result<Proven> {
        let (last_ms, rules) = (transaction.body.valid_until_ms, &self.prover.genesis().rules);
        // The block times at which the ledger admits it.
        let lifetime = last_ms.saturating_sub(rules.replay_window_ms)..last_ms.saturating_add(1);
        let id = transaction.body.id();
        self.statement(wallet, lifetime, |line| line.transaction == id)
    }

    /// Returns whether a transaction that changes `wallet` had succeeded by the block at `height`.
    pub(crate) fn had_succeeded(
        &self,
        transaction: &SignedTransaction,
        wallet: WalletId,
        height: u64,
    ) -> Result<bool> {
        let (statement, at) = self.entries_of(transaction, wallet)?;
        if at.height < height {
            return Err(LedgerError::Behind);
        }
        Ok(statement.lines.iter().any(|line| line.height <= height))
    }

    /// Returns the supply, proven at a block that is at least `height`.
    pub(crate) fn supply(&self, height: u64) -> Result<ProvenSupply> {
        self.client.require_height(height);
        let proven = ProvenSupply::fetch(&self.client, &self.prover, self.token)?;
        self.client.require_height(proven.height);
        (proven.height >= height).then_some(proven).ok_or(LedgerError::Behind)
    }

    /// Returns the proven symbol of a token.
    pub(crate) fn symbol(&self, token: TokenId) -> Result<String> {
        Ok(self.prover.token(&token.0.to_string())?.symbol)
    }

    /// Returns the time zone of the token's books, if it has any.
    pub(crate) fn books_zone(&self) -> Result<Option<TimeZone>> {
        Ok(match self.prover.record(Table::Books, RowKey::token(self.token))? {
            Some(Record::Books(books)) => Some(books.zone()),
            _ => None,
        })
    }

    /// Returns the wanted lines of all pages of a statement.
    pub(crate) fn statement(
        &self,
        wallet: WalletId,
        range_ms: Range<u64>,
        is_wanted: impl Fn(&JournalLine) -> bool,
    ) -> Result<Proven> {
        let (token, from_ms, to_ms) = (self.token, range_ms.start, range_ms.end);
        let page = |after| -> Result<_> {
            let proof = self.client.statement_proof(wallet, token, from_ms..to_ms, after)?;
            let subject = Subject::StatementPage { wallet, token, from_ms, to_ms, after };
            let proven = self.prover.verify(&proof, subject)?;
            let Fact::Statement(mut page) = proven.fact else { return Err(mismatch().into()) };
            page.lines.retain(&is_wanted);
            Ok((*page, proven.at))
        };
        let (mut whole, mut at) = page(None)?;
        while let Some(after) = whole.next {
            if whole.lines.len() >= ENTRIES_MAX {
                return Err(LedgerError::TooLong);
            }
            let mut next;
            (next, at) = page(Some(after))?;
            whole.lines.append(&mut next.lines);
            whole = VerifiedStatement { opening: whole.opening, lines: whole.lines, ..next };
        }
        Ok((whole, at))
    }
}

/// Returns whether a refusal is about the node's state, and not about the transaction.
fn is_passing(refusal: Refusal) -> bool {
    use Refusal::{AlreadyUsed, NoLeader, Overloaded, Stopping, StorageFull};
    matches!(refusal, AlreadyUsed | NoLeader | Overloaded | Stopping | StorageFull)
}
