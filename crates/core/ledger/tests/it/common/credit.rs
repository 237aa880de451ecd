//! An independent check that spendable money grows only by the issuer's threshold, and never
//! beyond the supply cap.

use kanjo_types::journal::{Account, Posting, PostingKind};
use kanjo_types::money::{Role, Scope};
use kanjo_types::record::TokenRecord;
use kanjo_types::stored::{Entry, Row};
use kanjo_types::{Record, TokenId, TransactionBody, UserId, WalletId};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Copy, Default)]
struct Funds {
    /// The balance and the held funds.
    own: u128,
    overdraft: u128,
    limit: u128,
}

impl Funds {
    fn spendable(self) -> u128 {
        self.own.saturating_add(self.limit.saturating_sub(self.overdraft))
    }
}

/// The funds, tokens and issuers, kept from the rows of the blocks.
#[derive(Default)]
pub struct Credit {
    funds: BTreeMap<TokenId, BTreeMap<WalletId, Funds>>,
    tokens: BTreeMap<TokenId, TokenRecord>,
    issuers: BTreeMap<TokenId, (Vec<UserId>, usize)>,
}

/// Returns whether a posting brings money that a netting held, or that the issuer's standing terms
/// for another bank, chain or zone admit.
fn arrives(posting: &Posting) -> bool {
    matches!(posting.from, Account::Netting(_) | Account::Interbank { .. })
        || matches!(posting.kind, PostingKind::Bridge | PostingKind::Sync | PostingKind::Order)
}

impl Credit {
    fn sum(&self, token: TokenId, part: fn(Funds) -> u128) -> u128 {
        let wallets = self.funds.get(&token).into_iter().flat_map(BTreeMap::values);
        wallets.fold(0, |sum, funds| sum.saturating_add(part(*funds)))
    }

    fn has_issuers(&self, token: &TokenRecord, approvers: &BTreeSet<UserId>) -> bool {
        let alone = (vec![token.issuer], 1);
        let (holders, threshold) = self.issuers.get(&token.id).unwrap_or(&alone);
        holders.iter().filter(|user| approvers.contains(user)).count() >= *threshold
    }

    /// Checks a successful transaction, and takes note of its rows.
    pub fn check(&mut self, body: &TransactionBody, entry: &Entry) {
        let mut approvers: BTreeSet<_> = body.parties().iter().copied().collect();
        approvers.insert(body.author);
        for row in &entry.rows {
            if let Record::Action(action) = &row.record {
                approvers.extend(&action.approved_by);
            }
        }
        let before = |token: &TokenRecord| {
            let is_approved = self.has_issuers(token, &approvers);
            (token.clone(), self.sum(token.id, Funds::spendable), is_approved)
        };
        let before: Vec<_> = self.tokens.values().map(before).collect();
        self.note(&entry.rows);
        let postings = entry.postings().unwrap();
        for (token, spendable_before, is_approved) in before {
            let record = &self.tokens[&token.id];
            let credit = record.rules.as_ref().map_or(0, |rules| rules.credit.0);
            assert_eq!(credit, self.sum(token.id, |it| it.limit.max(it.overdraft)), "the credit");
            let spendable = self.sum(token.id, Funds::spendable);
            let has_arrival = postings.iter().any(|it| it.token == token.id && arrives(it));
            if spendable <= spendable_before || has_arrival {
                continue;
            }
            assert!(is_approved, "money was created without the issuer: {body:?}");
            let cap = token.rules.and_then(|rules| rules.at(entry.record.time_ms).supply_cap);
            assert!(cap.is_none_or(|cap| spendable <= cap.0), "{spendable} is above the cap");
        }
    }

    pub fn note(&mut self, rows: &[Row]) {
        for row in rows {
            match &row.record {
                Record::WalletState(it) => {
                    let funds = self.funds.entry(it.token).or_default().entry(it.wallet);
                    let funds = funds.or_default();
                    funds.own = it.balance.0 + it.extra().reserved.0;
                    funds.overdraft = it.extra().overdraft.0;
                }
                Record::Terms(it) => {
                    let funds = self.funds.entry(it.token).or_default().entry(it.wallet);
                    funds.or_default().limit = it.credit.0;
                }
                Record::Token(it) => drop(self.tokens.insert(it.id, (**it).clone())),
                Record::Authority(it) if it.role == Role::Issuer => {
                    let Scope::Token(token) = it.scope else { continue };
                    self.issuers.insert(token, (it.holders.clone(), it.threshold.into()));
                }
                _ => {}
            }
        }
    }
}
