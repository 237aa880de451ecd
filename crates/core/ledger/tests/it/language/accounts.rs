//! Scenario syntax for labels, closures and refunds.

use super::state::ScenarioState;
use super::words::{Words, amount};
use crate::common::payment_evidence;
use kanjo_types::label::{LabelKind, LabelSubject, LabelTarget};
use kanjo_types::record::RowKey;
use kanjo_types::transaction::Refund;
use kanjo_types::{Operation, PaymentId, Record, Table, codec};
use std::collections::BTreeMap;

impl ScenarioState {
    /// Parses `labels user bob id C1 category retail note x` or `closes bob/1`.
    pub fn account_operation(&mut self, text: &str) -> Operation {
        let mut words = Words::new(text);
        let mut clause = |name| words.clause(name).map(str::to_owned);
        let (external_id, category) = (clause("id"), clause("category"));
        let metadata: BTreeMap<_, _> =
            clause("note").map(|note| ("note".to_owned(), note)).into_iter().collect();
        let target = match words.0[..] {
            ["closes", wallet] => return Operation::CloseWallet { wallet: self.wallet(wallet) },
            ["labels", "user", user] => LabelTarget::User(self.user(user)),
            ["labels", "wallet", wallet] => LabelTarget::Wallet(self.wallet(wallet)),
            ["labels", "operation", number] => {
                LabelTarget::Operation(number.parse::<u32>().unwrap() - 1)
            }
            _ => panic!("{}: '{text}' is not understood", self.location),
        };
        Operation::Label { target, external_id, category, metadata }
    }

    /// Parses `t1` or `t1#2`: the first or second posting of a transaction. `t1+1` is the first
    /// transaction of the block after that of `t1`, which suits system transactions.
    pub fn payment_id(&mut self, text: &str) -> PaymentId {
        let (name, number) = text.split_once('#').unwrap_or((text, "1"));
        let mut transaction = self.transaction(name.trim_end_matches("+1"));
        if name.ends_with("+1") {
            let blocks = self.chain().blocks.iter();
            let mut later = blocks.skip_while(|block| {
                block.entries.iter().all(|entry| entry.record.id != transaction)
            });
            transaction = later.nth(1).expect("a later block").entries[0].record.id;
        }
        PaymentId { transaction, posting: number.parse::<u32>().unwrap() - 1 }
    }

    /// Parses `refunds 5 JPY of t1 to alice`, with valid evidence unless a clause says otherwise.
    pub fn refund(&mut self, who: &str, text: &str) -> Operation {
        let mut words = Words::new(text);
        let from = self.wallet(words.clause("from").unwrap_or(who));
        let (shown, altered) = (words.clause("showing"), words.clause("altering its"));
        let ["refunds", value, symbol, "of", name, "to", to] = words.0[..] else {
            panic!("{}: '{text}' is not understood", self.location)
        };
        let (payment, shown) = (self.payment_id(name), self.payment_id(shown.unwrap_or(name)));
        let evidence = payment_evidence(self.chain(), shown).map(|mut evidence| {
            let journal = &mut evidence.version.journal;
            match altered {
                None => {}
                Some("header") => evidence.header.time_ms += 1,
                Some("height") => evidence.header.height += 1_000,
                Some("transaction") => journal.transaction = payment.transaction,
                Some("amount") => journal.postings[0].posting.amount.0 += 1,
                Some("journal") => {
                    journal.postings[0].posting.amount.0 += 1;
                    evidence.version.state.journal = journal.hash();
                }
                Some(other) => panic!("{}: alter '{other}'", self.location),
            }
            codec::to_bytes(&evidence)
        });
        Operation::Refund(Refund {
            payment,
            token: self.token(symbol),
            from,
            to: self.wallet(to),
            amount: amount(value),
            reference: String::new(),
            evidence: evidence.unwrap_or_default(),
        })
    }

    /// Describes the refunds of a payment, as in `30 of 100`.
    pub fn refund_text(&mut self, name: &str) -> String {
        let key = RowKey::refund(self.payment_id(name));
        match self.auxiliary_record(Table::Refunds, key) {
            Some(Record::Refund(it)) => format!("{} of {}", it.refunded.0, it.paid.0),
            _ => "none".to_owned(),
        }
    }

    /// Describes a user's label, as in `by bank id C1 category retail note x`, after checking that
    /// its external id leads back to the user.
    pub fn label_text(&mut self, name: &str) -> String {
        let subject = LabelSubject::User(self.user(name));
        let Some(Record::Label(label)) =
            self.auxiliary_record(Table::Labels, RowKey::label(subject))
        else {
            return "none".to_owned();
        };
        if let Some(id) = &label.external_id {
            let key = RowKey::external_id(LabelKind::User, id, label.namespace);
            let found = self.auxiliary_record(Table::ExternalIds, key);
            assert!(matches!(found, Some(Record::ExternalId(it)) if it.subject == subject));
        }
        let by = self.people.iter().find(|(_, user)| **user == label.namespace).map(|(by, _)| by);
        let parts = [
            ("by", by),
            ("id", label.external_id.as_ref()),
            ("category", label.category.as_ref()),
            ("note", label.metadata.get("note")),
        ];
        let parts = parts.iter().filter_map(|(name, text)| Some(format!("{name} {}", (*text)?)));
        parts.collect::<Vec<_>>().join(" ")
    }
}
