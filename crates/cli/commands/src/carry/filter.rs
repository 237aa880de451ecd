//! Turns the transactions of a ledger into the steps that carry it.

use super::files::{Counts, LineWriter};
use super::left_behind::{Kind, LeftBehind, Thing};
use super::source::Recorded;
use super::user_tables::UserTables;
use kanjo_api::journal::PaymentLabel;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_types::carry::{CarriedBalance, CarriedLabel, CarriedTransaction, CarryStep};
use kanjo_types::invariant::{guaranteed, narrow};
use kanjo_types::journal::{Account, AccountPair, Balances, Posting, PostingKind};
use kanjo_types::label::LabelSubject;
use kanjo_types::money::{AdminAction, Direction, FreezeTarget, Reason};
use kanjo_types::policy::{Policy, TokenRules};
use kanjo_types::quota::QuotaOverride;
use kanjo_types::record::TokenRecord;
use kanjo_types::record::auxiliary::{ActionRecord, ActionStatus, Freeze, FreezeRecord, Links};
use kanjo_types::transaction::LEDGER;
use kanjo_types::zone::binding::is_zone_wallet_number;
use kanjo_types::{
    ActionId, Amount, Hash, Record, Table, TokenId, TransactionId, UserId, WalletId,
};
use std::collections::{BTreeMap, HashMap};

/// A transaction with more rows and postings is carried in parts. Its operations implied much that
/// a step must spell out, so it could exceed the limits of a transaction.
const PART_SIZE: usize = 2_048;

/// The reference of the postings that release what was on hold, and the reason for freezing a token
/// whose backing stays behind.
const RELEASE_REFERENCE: &str = "left behind";
const FREEZE_REASON: &str = "LEFT_BEHIND";

/// The state of an export. It grows with the accounts, the open items and the user tables.
pub(super) struct Filter {
    steps: LineWriter,
    pub counts: Counts,
    time_ms: u64,
    tokens: BTreeMap<TokenId, TokenRecord>,
    quotas: HashMap<UserId, Vec<QuotaOverride>>,
    balances: BTreeMap<(WalletId, TokenId), Balances>,
    tables: UserTables,
    left_behind: LeftBehind,
}

/// What an export has at its end.
pub(super) struct Outcome {
    /// The SHA-256 of the steps.
    pub digest: Hash,
    pub counts: Counts,
    pub left_behind: Vec<Thing>,
}

impl Filter {
    pub(super) fn new(steps: LineWriter) -> Self {
        let (counts, time_ms, tokens, quotas, balances, tables, left_behind) = Default::default();
        Self { steps, counts, time_ms, tokens, quotas, balances, tables, left_behind }
    }

    pub(super) fn add(&mut self, recorded: Recorded) -> CliResult {
        let Recorded { id, time_ms, author, rows, standing, postings, labels, .. } = recorded;
        self.time_ms = time_ms;
        // Its balances do not add up to its supply, and the others would go on trusting the old
        // one.
        if standing.iter().any(|(table, _)| *table == Table::Channels) {
            let message = "the ledger shares a token with others, so it cannot be carried alone";
            return Err(CliError::new("cannot_carry", message)
                .hint("to change its machines, restore a backup or replace its members"));
        }
        standing.into_iter().for_each(|row| self.left_behind.update(row));
        let rows: Vec<_> = rows.into_iter().filter_map(|row| self.carried_row(row)).collect();
        self.counts.transactions += u64::from(!rows.is_empty() || !postings.is_empty());
        self.write(Some(id), author, rows, postings, labels)
    }

    fn is_backed(&self, token: TokenId) -> bool {
        self.left_behind.has(Kind::BackedToken, token.0.to_string())
    }

    /// Returns a row as it is carried, unless it is not, or says nothing new.
    fn carried_row(&mut self, mut row: Record) -> Option<Record> {
        match &mut row {
            Record::WalletState(it) => {
                self.balances.insert(it.key(), Balances::of(it));
                return None;
            }
            Record::Relation(it) => {
                self.tables.define((**it).clone());
                return None;
            }
            Record::Row(it) => {
                self.tables.write((**it).clone());
                return None;
            }
            Record::User(it) => self.counts.users += u64::from(it.version == 1),
            Record::Wallet(it) => {
                self.counts.wallets += 1;
                if is_zone_wallet_number(it.number) {
                    it.number ^= 1 << 63;
                }
            }
            Record::Token(it) => {
                if self.is_backed(it.id) {
                    it.rules = Some(freezable(it.rules.take()));
                }
                let policies = |it: &TokenRecord| {
                    it.rules.as_ref().map(|it| (it.policy.clone(), it.scheduled_policy.clone()))
                };
                let before = self.tokens.insert(it.id, (**it).clone());
                return before
                    .is_none_or(|before| policies(&before) != policies(it))
                    .then_some(row);
            }
            Record::Quota(it) => {
                let before = match it.overrides.is_empty() {
                    true => self.quotas.remove(&it.user),
                    false => self.quotas.insert(it.user, it.overrides.clone()),
                };
                return (before.unwrap_or_default() != it.overrides).then_some(row);
            }
            Record::Action(it) => {
                let is_open =
                    matches!(it.status, ActionStatus::Proposed | ActionStatus::Waiting(_));
                return (!is_open).then_some(row);
            }
            Record::Refund(it) => it.claims.clear(),
            _ => {}
        }
        Some(row)
    }

    /// Writes a transaction, in parts if it is large. A part has whole operations.
    fn write(
        &mut self,
        original: Option<TransactionId>,
        author: UserId,
        mut rows: Vec<Record>,
        postings: Vec<Posting>,
        mut labels: BTreeMap<u32, PaymentLabel>,
    ) -> CliResult {
        let time_ms = self.time_ms;
        let mut write = |rows: Vec<Record>, postings: Vec<Posting>, labels| {
            let is_empty = rows.is_empty() && postings.is_empty();
            let part = CarriedTransaction { original, time_ms, author, rows, postings, labels };
            if is_empty { Ok(()) } else { self.steps.write(&CarryStep::Transaction(part)) }
        };
        if rows.len() + postings.len() <= PART_SIZE {
            return write(rows, postings, runs(labels, 0));
        }
        let early: Vec<_> = rows.extract_if(.., |row| operation_of(row).is_none()).collect();
        early.chunks(PART_SIZE).try_for_each(|it| write(it.to_vec(), Vec::new(), Vec::new()))?;
        let (mut part, mut first) = (Vec::new(), 0);
        for operation in postings.chunk_by(|a, b| a.operation == b.operation) {
            if !part.is_empty() && part.len() + operation.len() > PART_SIZE {
                let end = first + narrow::<u32, _>(part.len(), "postings have 32-bit numbers");
                let next = operation.first().map(|it| it.operation);
                let own = rows.extract_if(.., |row| operation_of(row) < next).collect();
                let later = labels.split_off(&end);
                let labels = runs(std::mem::replace(&mut labels, later), first);
                write(own, std::mem::take(&mut part), labels)?;
                first = end;
            }
            part.extend_from_slice(operation);
        }
        let rest = rows.split_off(rows.len().min(2 * PART_SIZE));
        write(rows, part, runs(labels, first))?;
        rest.chunks(PART_SIZE).try_for_each(|it| write(it.to_vec(), Vec::new(), Vec::new()))
    }

    /// Writes the steps that end what is left behind, the user tables, and the balances.
    pub(super) fn finish(mut self) -> CliResult<Outcome> {
        let held = self.balances.iter().filter(|(_, it)| it.reserved > Amount::ZERO);
        let releases = (0..).zip(held).map(|(operation, (&(wallet, token), it))| {
            let (from, to) = (Account::Reserved(wallet), Account::Balance(wallet));
            let posting =
                Posting::new(PostingKind::Release, token, AccountPair { from, to }, it.reserved);
            Posting { operation, ..posting.with_reference(RELEASE_REFERENCE) }
        });
        let releases = releases.collect();
        let backed = self.tokens.values().filter(|it| self.is_backed(it.id));
        let freezes = backed.flat_map(|token| frozen(token, self.time_ms)).collect();
        self.write(None, LEDGER, freezes, releases, BTreeMap::new())?;
        for relation in self.tables.definitions(&mut self.left_behind) {
            self.write(None, relation.creator, vec![relation.into()], Vec::new(), BTreeMap::new())?;
        }
        let Self { mut steps, mut counts, tables, .. } = self;
        tables.each_step(|step| {
            counts.table_rows += step.size() as u64;
            steps.write(&step)
        })?;
        let released = |((wallet, token), it): (_, Balances)| {
            let booked = guaranteed(it.balance.checked_add(it.reserved.into()), "a balance fits");
            let (balance, overdraft) = (Amount(booked.gain()), Amount(booked.loss()));
            CarriedBalance { wallet, token, balance, overdraft }
        };
        counts.balances = self.balances.len() as u64;
        let mut balances = self.balances.into_iter().map(released).peekable();
        while balances.peek().is_some() {
            steps.write(&CarryStep::Balances(balances.by_ref().take(PART_SIZE).collect()))?;
        }
        Ok(Outcome {
            digest: steps.finish()?,
            counts: Counts { tokens: self.tokens.len() as u64, tables: tables.count(), ..counts },
            left_behind: self.left_behind.at(self.time_ms),
        })
    }
}

/// Returns the operation with or after whose postings a row must be carried, if it must.
fn operation_of(row: &Record) -> Option<u32> {
    match row {
        Record::ExternalId(it) => match it.subject {
            LabelSubject::Payment { operation, .. } => Some(operation),
            LabelSubject::User(_) | LabelSubject::Wallet(_) => None,
        },
        Record::Refund(_) | Record::Reversal(_) | Record::Accrual(_) | Record::Closure(_) => {
            Some(u32::MAX)
        }
        _ => None,
    }
}

/// Joins the equal labels of consecutive postings, whose numbers then count from `first`.
fn runs(labels: BTreeMap<u32, PaymentLabel>, first: u32) -> Vec<CarriedLabel> {
    let mut runs: Vec<CarriedLabel> = Vec::new();
    for (number, PaymentLabel { namespace, external_id, category, metadata }) in labels {
        let first = number - first;
        let next = CarriedLabel { first, count: 1, namespace, external_id, category, metadata };
        let is_continued = |it: &&mut CarriedLabel| {
            (it.first + it.count, it.namespace, it.label()) == (first, namespace, next.label())
        };
        match runs.last_mut().filter(is_continued) {
            Some(run) => run.count += 1,
            None => runs.push(next),
        }
    }
    runs
}

fn freezable(rules: Option<Box<TokenRules>>) -> Box<TokenRules> {
    let least = || TokenRules::new(&Policy { freezable: true, ..Policy::default() });
    let mut rules = guaranteed(rules.or_else(least), "a freezable token has rules");
    (rules.charter.freezable, rules.policy.freezable) = (true, true);
    rules
}

/// Returns the rows that freeze a whole token.
fn frozen(token: &TokenRecord, time_ms: u64) -> [Record; 2] {
    let id = ActionId::derive(TransactionId::default(), token.id.0, 0);
    let (target, direction, links) = (FreezeTarget::Token, Direction::Both, Links::default());
    let action = ActionRecord {
        id,
        links,
        action: AdminAction::Freeze { token: token.id, target, direction, until_ms: None },
        reason: Reason { code: FREEZE_REASON.to_owned(), reference: String::new() },
        maker: token.issuer,
        approved_by: Vec::new(),
        rejected_by: None,
        expires_ms: time_ms,
        authority: Hash::ZERO,
        token_record: Hash::ZERO,
        replaces: Hash::ZERO,
        status: ActionStatus::Done,
    };
    let freezes = vec![Freeze { action: id, direction, until_ms: None }];
    [action.into(), FreezeRecord { token: token.id, target, links, freezes, action: id }.into()]
}
