//! Scenario syntax for splits and payment requests.

use super::state::ScenarioState;
use super::words::{Words, amount, ledger_time};
use kanjo_types::record::RowKey;
use kanjo_types::split::{Portion, SplitPart};
use kanjo_types::transaction::{PayRequest, RequestPayment, Split};
use kanjo_types::{Operation, PaymentRequestId, Record, Table};

impl ScenarioState {
    /// Parses `splits 100 JPY into 5 to bob & 1/3 to carol & rest to dave`, or `splits all JPY …`.
    pub fn split(&mut self, who: &str, text: &str) -> Operation {
        let (head, parts) = text.split_once(" into ").expect("into which parts");
        let mut words = Words::new(head);
        let from = self.wallet(words.clause("from").unwrap_or(who));
        let ["splits", total, symbol] = words.0[..] else {
            panic!("{}: '{text}' is not understood", self.location)
        };
        let parts = parts.split(" & ").map(|part| {
            let (portion, to) = part.split_once(" to ").expect("to whom");
            let portion = match portion.split_once('/') {
                Some((numerator, denominator)) => Portion::Share {
                    numerator: numerator.parse().unwrap(),
                    denominator: denominator.parse().unwrap(),
                },
                None if portion == "rest" => Portion::Remainder,
                None => Portion::Amount(amount(portion)),
            };
            SplitPart { to: self.wallet(to), portion }
        });
        let (parts, amount) = (parts.collect(), (total != "all").then(|| amount(total)));
        Operation::Split(Split {
            token: self.token(symbol),
            from,
            amount,
            parts,
            reference: String::new(),
        })
    }

    fn request_id(&self, text: &str) -> PaymentRequestId {
        let makes = |one: &Operation| matches!(one, Operation::RequestPayment(_));
        let (id, operation) = self.created_by(text, makes);
        PaymentRequestId::derive(id, operation, 0)
    }

    /// Parses `requests 5 JPY until 30`, `pays request q with 5 JPY to shop`, `cancels request q`
    /// or `expires request q`.
    pub fn payment_request(&mut self, who: &str, text: &str) -> Operation {
        let mut words = Words::new(text);
        let from = self.wallet(words.clause("from").unwrap_or(who));
        let to = self.wallet(words.clause("to").unwrap_or(who));
        match words.0[..] {
            ["requests", value, symbol, "until", until] => {
                Operation::RequestPayment(RequestPayment {
                    token: self.token(symbol),
                    to,
                    amount: amount(value),
                    expires_ms: ledger_time(until),
                    reference: "invoice".to_owned(),
                })
            }
            ["pays", _, name, "with", value, symbol] => {
                let (request, token) = (self.request_id(name), self.token(symbol));
                Operation::PayRequest(PayRequest {
                    request,
                    token,
                    from,
                    to,
                    amount: amount(value),
                })
            }
            ["cancels", _, name] => Operation::CancelRequest { request: self.request_id(name) },
            ["expires", _, name] => Operation::ExpireRequest { request: self.request_id(name) },
            _ => panic!("{}: '{text}' is not understood", self.location),
        }
    }

    /// Describes a payment request, as in `open` or `paid by t1#3`.
    pub fn request_text(&mut self, name: &str) -> String {
        let key = RowKey::item(self.request_id(name).0);
        let Some(Record::PaymentRequest(it)) = self.auxiliary_record(Table::PaymentRequests, key)
        else {
            return "unknown".to_owned();
        };
        let Some(payment) = it.payment else { return format!("{:?}", it.status).to_lowercase() };
        let mut names = self.named.keys();
        let by = names.find(|name| self.transaction(name) == payment.transaction).expect("a name");
        format!("paid by {by}#{}", payment.posting + 1)
    }
}
