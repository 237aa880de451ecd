//! A ledger with fees, whose events a test checks in a short notation.

use crate::access::Bank;
use crate::common::money::{
    EUR, action, create_token, evidence, pay, policy, send, signed, start, submit_ok,
};
use crate::common::{ManualClock, admin, wait_until};
use crate::events::poll;
use kanjo_api::TokenRef;
use kanjo_api::events::{Event, EventId};
use kanjo_api::journal::{JournalEntry, PaymentLabel, PaymentView, Statement, StatementQuery};
use kanjo_auth::Scope;
use kanjo_client::Client;
use kanjo_types::label::LabelTarget;
use kanjo_types::money::AdminAction;
use kanjo_types::policy::Policy;
use kanjo_types::transaction::Refund;
use kanjo_types::{Amount, Operation, PaymentId, PendingId, TransactionId, WalletId};
use std::sync::Arc;

/// A ledger of four users with the token `EUR`. Wallet 0 receives its fees.
pub struct Scene {
    pub bank: Bank,
    pub clock: Arc<ManualClock>,
    /// The end of the events that the test has checked.
    pub after: EventId,
}

impl Scene {
    pub fn start(change: impl FnOnce(&mut Policy)) -> Self {
        let (ledger, clock, node) = start(4);
        let (admin, mut policy) = (admin(&ledger.data()), policy(&ledger));
        change(&mut policy);
        create_token(&ledger, &admin, policy, Vec::new());
        let after = EventId::end_of_block(node.height());
        Self { bank: Bank { ledger, node, admin }, clock, after }
    }

    pub fn send(&self, author: usize, operations: impl Into<Vec<Operation>>) -> TransactionId {
        send(&self.bank.admin, &signed(&self.bank.ledger, author, operations.into())).1
    }

    /// Sends a transaction that must succeed.
    pub fn run(&self, author: usize, operations: impl Into<Vec<Operation>>) -> TransactionId {
        submit_ok(&self.bank.admin, &signed(&self.bank.ledger, author, operations.into()))
    }

    pub fn pay(&self, from: usize, to: usize, amount: u128) -> Operation {
        pay(&self.bank.ledger, EUR, from, to, amount)
    }

    pub fn customer(&self, user: usize) -> Client {
        self.bank.client(Some(&self.bank.key(&format!("u{user}"), &[Scope::ReadOwn], user)))
    }

    /// Returns the type, a failure, the external id, the amount, and the numbers of the wallets.
    pub fn describe(&self, event: &Event) -> String {
        let amount = (event.movement.as_ref().map(|it| it.amount))
            .or(event.hold.as_ref().map(|it| it.amount))
            .or(event.schedule.as_ref().map(|it| it.amount))
            .or(event.payment_request.as_ref().map(|it| it.amount))
            .or(event.payment.as_ref().map(|it| it.amount));
        let number =
            |wallet: &WalletId| self.bank.ledger.wallets.iter().position(|it| it == wallet);
        let words = [
            Some(event.kind.to_string()),
            (!event.result.is_ok()).then(|| event.result.code().to_owned()),
            event.external_id.clone(),
            amount.map(|it| it.to_string()),
            event.payment.as_ref().and_then(|it| Some(format!("returned={}", it.returned?))),
        ];
        let wallets = event.wallets.iter().filter_map(|it| Some(format!("w{}", number(it)?)));
        words.into_iter().flatten().chain(wallets).collect::<Vec<_>>().join(" ")
    }

    pub fn seen(&self, client: &Client, wallet: Option<usize>) -> Vec<String> {
        let events = poll(client, self.after, wallet.map(|it| self.bank.ledger.wallets[it]), 2);
        events.iter().map(|it| self.describe(it)).collect()
    }

    /// Checks the events since the last check, and that each is in the streams of its wallets.
    #[track_caller]
    pub fn check(&mut self, expected: &[&str]) -> Vec<Event> {
        let admin = &self.bank.admin;
        let events = poll(admin, self.after, None, 100);
        assert_eq!(events.iter().map(|it| self.describe(it)).collect::<Vec<_>>(), expected);
        for (wallet, user) in self.bank.ledger.wallets.iter().zip(&self.bank.ledger.users) {
            let own =
                events.iter().filter(|it| it.wallets.contains(wallet) || it.user == Some(*user));
            let streamed = poll(admin, self.after, Some(*wallet), 100).into_iter().map(|it| it.id);
            assert_eq!(streamed.collect::<Vec<_>>(), own.map(|it| it.id).collect::<Vec<_>>());
        }
        for events in events.chunk_by(|a, b| a.transaction_id == b.transaction_id) {
            let entries: Vec<_> = events.iter().flat_map(|it| it.entries.clone()).collect();
            assert_eq!(entries, admin.transaction(events[0].transaction_id).unwrap().entries);
        }
        self.after = events.last().unwrap().id;
        events
    }

    /// Sets the clock, and waits for an event of this type.
    pub fn advance(&self, now_ms: u64, kind: &str) {
        self.clock.set(now_ms);
        wait_until(kind, || {
            self.seen(&self.bank.admin, None).iter().any(|it| it.starts_with(kind))
        });
    }

    /// Returns the operation with which the payee returns a part of a payment.
    pub fn refund(&self, payment: PaymentId, amount: u128) -> Operation {
        let PaymentView { token, from: to, to: from, evidence, .. } =
            self.bank.admin.payment(payment).unwrap();
        let (amount, evidence) = (Amount(amount), hex::decode(evidence.unwrap()).unwrap());
        Operation::Refund(Refund {
            payment,
            token,
            from,
            to,
            amount,
            reference: String::new(),
            evidence,
        })
    }

    /// Returns a wallet's statement of all time.
    pub fn statement(&self, client: &Client, wallet: usize) -> Statement {
        let query = StatementQuery { token: TokenRef::Number(EUR), ..StatementQuery::default() };
        client.statement(self.bank.ledger.wallets[wallet], &query, None).unwrap()
    }

    pub fn reverse(&self, order: AdminAction) {
        let proofs = order.reversed_transactions().into_iter();
        let proofs = proofs.map(|id| evidence(self.bank.node.address(), id)).collect();
        self.send(0, [action(order, proofs)]);
    }
}

pub fn label(target: LabelTarget, external_id: &str) -> Operation {
    let external_id = Some(external_id.to_owned());
    Operation::Label { target, external_id, category: None, metadata: [].into() }
}

/// Returns a label with an external id and one pair of metadata.
pub fn order(operation: u32, external_id: &str) -> Operation {
    let (target, external_id) = (LabelTarget::Operation(operation), Some(external_id.to_owned()));
    let metadata = [("a".into(), "b".into())].into();
    Operation::Label { target, external_id, category: None, metadata }
}

/// Returns the external id of a label, after checking that it has the metadata of [`order`].
pub fn order_of(label: Option<&PaymentLabel>) -> Option<&str> {
    assert_eq!(label?.metadata["a"], "b");
    label?.external_id.as_deref()
}

pub fn capture(pending: PendingId, amount: u128, keep_rest: bool) -> Operation {
    Operation::Post { pending, amount: Some(Amount(amount)), keep_rest }
}

/// Returns the kind, the amount and the resulting booked balance of each booked entry.
pub fn booked(statement: &Statement) -> Vec<String> {
    let line =
        |it: &JournalEntry| format!("{} {} {}", it.kind.name(), it.amount, it.booked.unwrap());
    statement.entries.iter().map(line).collect()
}
