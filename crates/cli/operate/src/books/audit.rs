//! The audit of a token's books: a forward fold of the journal, from block 0.
//!
//! A node computes trial balances and accruals backwards from its current state. This module shares
//! only the digest and the interest formula with it.

use jiff::tz::TimeZone;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::proven::untrusted;
use kanjo_types::books::{CloseRecord, ClosingBalances};
use kanjo_types::interest::{InterestPeriod, InterestTerms};
use kanjo_types::journal::{Account, JournalLine, PostingKind, Side, block_lines};
use kanjo_types::stored::{Block, Entry, decode_signed};
use kanjo_types::transaction::PayInterest;
use kanjo_types::{
    Amount, ClientId, Date, Hash, NettingId, Operation, Record, SignedAmount, TokenId,
    TransactionId, WalletId,
};
use serde::Serialize;
use std::collections::BTreeMap;

/// Something that was signed, but does not follow from the journal.
#[derive(Serialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub(super) enum Discrepancy {
    Close {
        transaction: TransactionId,
        through: Date,
        signed: Hash,
        computed: Hash,
    },
    Interest {
        transaction: TransactionId,
        wallet: WalletId,
        period: InterestPeriod,
        #[serde(rename = "paid_minor")]
        paid: Amount,
        #[serde(rename = "computed_minor")]
        computed: Option<Amount>,
    },
}

/// What an audit has checked and found.
#[derive(Default)]
pub(super) struct Report {
    pub closes: Vec<Date>,
    pub interest_payments: u64,
    pub discrepancies: Vec<Discrepancy>,
}

/// The net change of an account on each date.
#[derive(Default)]
struct Changes(BTreeMap<Date, SignedAmount>);

impl Changes {
    fn add(&mut self, date: Date, change: SignedAmount) -> Option<()> {
        let sum = self.0.entry(date).or_default();
        sum.checked_add(change).map(|new| *sum = new)
    }

    /// Returns the debit and the credit balance at the end of the closed `date`, of which one is
    /// zero. Merges the changes up to it, so that no later close adds them up again.
    fn close(&mut self, date: Date) -> Option<(Amount, Amount)> {
        let mut closed = self.0.extract_if(..=date, |_, _| true).map(|(_, change)| change);
        let sum = closed.try_fold(SignedAmount::default(), SignedAmount::checked_add)?;
        drop(closed);
        self.0.insert(date, sum);
        Some((Amount(sum.loss()), Amount(sum.gain())))
    }
}

#[derive(Default)]
struct WalletHistory {
    balance: Changes,
    reserved: Changes,
    /// Both accounts, by the first day on which a change bears interest.
    interest_base: Changes,
    /// Each category with its first date, oldest version first. The newest that has started counts.
    categories: Vec<(Date, String)>,
}

/// The accounts of one token, by value date.
pub(super) struct BooksAudit {
    token: TokenId,
    /// Entries can precede the books, so the node names their time zone in advance.
    claimed_zone: (String, TimeZone),
    /// Known once the books are open, which also confirms the time zone.
    default_category: Option<String>,
    wallets: BTreeMap<WalletId, WalletHistory>,
    issuance: Changes,
    nettings: BTreeMap<NettingId, Changes>,
    ledgers: BTreeMap<ClientId, Changes>,
    report: Report,
}

fn too_large() -> CliError {
    CliError::new("total_too_large", "a sum exceeds 2^128 - 1 smallest units")
}

impl BooksAudit {
    pub(super) fn new(token: TokenId, rule: String) -> CliResult<Self> {
        let zone = TimeZone::posix(&rule).map_err(untrusted)?;
        let (wallets, issuance, nettings, ledgers, report) = Default::default();
        let claimed_zone = (rule, zone);
        Ok(Self {
            token,
            claimed_zone,
            default_category: None,
            wallets,
            issuance,
            nettings,
            ledgers,
            report,
        })
    }

    /// Adds the next block, which must be verified, and checks its closes and interest payments.
    /// Interest is computed before its block, in which a correction can follow it. Nothing is dated
    /// into a closed period, so for a close the end of the block will do.
    pub(super) fn apply(&mut self, block: &Block) -> CliResult {
        let mut lines = block_lines(block).map_err(untrusted)?;
        lines.retain(|line| line.posting.token == self.token);
        let interest = lines.iter().filter(|line| line.posting.kind == PostingKind::Interest);
        let paying: Vec<_> = interest.map(|line| line.position).collect();
        let is_paying = |entry: &&Entry| paying.binary_search(&entry.record.position).is_ok();
        block.entries.iter().filter(is_paying).try_for_each(|entry| self.check_interest(entry))?;
        lines.iter().try_for_each(|line| self.post(line)).ok_or_else(too_large)?;
        for entry in &block.entries {
            entry.rows.iter().try_for_each(|row| self.update_chart(&row.record))?;
            for row in &entry.rows {
                if let Record::Close(close) = &row.record
                    && close.token == self.token
                {
                    self.check_close(entry.record.id, close).ok_or_else(too_large)?;
                }
            }
        }
        Ok(())
    }

    pub(super) fn finish(self) -> CliResult<Report> {
        let missing = || untrusted("the node reports books that its blocks do not open");
        self.default_category.map(|_| self.report).ok_or_else(missing)
    }

    fn post(&mut self, line: &JournalLine) -> Option<()> {
        let (date, change) = (line.value_date(&self.claimed_zone.1), line.change());
        match line.account() {
            account @ (Account::Balance(id) | Account::Reserved(id)) => {
                let it = self.wallets.entry(id).or_default();
                it.interest_base.add(line.posting.bears_interest_from(date), change)?;
                let is_held = account == Account::Reserved(id);
                if is_held { &mut it.reserved } else { &mut it.balance }.add(date, change)
            }
            Account::Issuance | Account::Interbank { .. } => self.issuance.add(date, change),
            Account::Netting(id) => self.nettings.entry(id).or_default().add(date, change),
            Account::Remote { ledger, .. } => {
                self.ledgers.entry(ledger).or_default().add(date, change)
            }
            Account::Clearing => Some(()),
        }
    }

    fn update_chart(&mut self, record: &Record) -> CliResult {
        match record {
            Record::Books(it) if it.token == self.token => {
                if it.time_zone != self.claimed_zone.0 {
                    return Err(untrusted(
                        "the node reports another time zone than the books have",
                    ));
                }
                self.default_category = Some(it.default_category.clone());
            }
            Record::Classification(it) if it.token == self.token => {
                let wallet = self.wallets.entry(it.wallet).or_default();
                wallet.categories.push((it.since, it.category.clone()));
            }
            _ => {}
        }
        Ok(())
    }

    fn check_close(&mut self, transaction: TransactionId, close: &CloseRecord) -> Option<()> {
        let (through, mut balances) = (close.through, ClosingBalances::default());
        for (id, wallet) in &mut self.wallets {
            let own = wallet.categories.iter().rfind(|(since, _)| *since <= through);
            let category = own.map(|(_, it)| it).or(self.default_category.as_ref())?;
            let accounts = [
                (Account::Balance(*id), &mut wallet.balance),
                (Account::Reserved(*id), &mut wallet.reserved),
            ];
            for (account, changes) in accounts {
                balances.add((account.name(), category), changes.close(through)?)?;
            }
        }
        let nettings =
            self.nettings.iter_mut().map(|(id, changes)| (Account::Netting(*id), changes));
        let ledgers = self.ledgers.iter_mut();
        let ledgers = ledgers.map(|(id, it)| (Account::Remote { ledger: *id, wallet: None }, it));
        for (account, changes) in
            nettings.chain(ledgers).chain([(Account::Issuance, &mut self.issuance)])
        {
            balances.add((account.name(), ""), changes.close(through)?)?;
        }
        let (signed, computed) = (close.trial_balance, balances.digest(self.token, through));
        self.report.closes.push(through);
        if signed != computed {
            let wrong = Discrepancy::Close { transaction, through, signed, computed };
            self.report.discrepancies.push(wrong);
        }
        Some(())
    }

    fn interest(&self, wallet: WalletId, side: Side, terms: InterestTerms) -> Option<Amount> {
        let changes = self.wallets.get(&wallet)?.interest_base.0.range(..=terms.period.last);
        let on_side = |it: SignedAmount| if side == Side::Debit { it.negated() } else { it };
        let changes = changes.map(|(date, change)| (*date, on_side(*change))).collect();
        terms.interest(SignedAmount::default(), &changes)
    }

    fn check_interest(&mut self, entry: &Entry) -> CliResult {
        let (signed, transaction) = decode_signed(&entry.raw).map_err(untrusted)?;
        for operation in signed.body.operations {
            if let Operation::PayInterest(PayInterest {
                token,
                wallet,
                side,
                terms,
                amount: paid,
                ..
            }) = operation
                && token == self.token
            {
                self.report.interest_payments += 1;
                let (period, computed) = (terms.period, self.interest(wallet, side, terms));
                if computed != Some(paid) {
                    let wrong =
                        Discrepancy::Interest { transaction, wallet, period, paid, computed };
                    self.report.discrepancies.push(wrong);
                }
            }
        }
        Ok(())
    }
}
