//! The journal, the trial balance and the tables of labels, against a history that uses every
//! common rule of money.

mod mirrored;

use crate::common::node::{Node, USERS, key};
use crate::common::text::{code, lines, one};
use kanjo_api::books::{AccrualPage, TrialBalanceQuery};
use kanjo_api::{RecordView, SubmitOutcome, TokenRef};
use kanjo_client::{Client, Page, TransactionBuilder, now_ms};
use kanjo_types::interbank::{InterbankTerms, SettlementMode};
use kanjo_types::journal::Side;
use kanjo_types::label::LabelTarget;
use kanjo_types::money::{
    ActionRequest, AdminAction, Grant, Leg, OnInsufficientFunds, Reason, ReversalEvidence, Role,
};
use kanjo_types::policy::{ClawbackPolicy, Fee, Policy, ReversalRule};
use kanjo_types::record::{RowKey, Table};
use kanjo_types::split::{Portion, SplitPart};
use kanjo_types::transaction::{
    CreateToken, PayInterest, PayRequest, Refund, RequestPayment, Reserve, Schedule, Split,
};
use kanjo_types::{
    Amount, BundleId, Operation, PaymentRequestId, PendingId, ResultCode, TokenId, TransactionId,
    UserId, WalletId,
};
use serde_json::json;
use tokio_postgres::Client as Postgres;

pub const GBP: TokenId = TokenId(3);
pub const ALICE: usize = 0;
pub const BOB: usize = 1;
pub const CAROL: usize = 2;

pub struct History {
    pub node: Node,
    pub client: Client,
    pub users: [UserId; 3],
    pub wallets: [WalletId; 3],
}

pub fn label(target: LabelTarget, external_id: &str, category: &str) -> Operation {
    let (external_id, category) = (Some(external_id.to_owned()), Some(category.to_owned()));
    Operation::Label {
        target,
        external_id,
        category,
        metadata: [("till".into(), "\"7\"".into())].into(),
    }
}

pub fn action(action: AdminAction, evidence: Vec<ReversalEvidence>) -> Operation {
    let reason = Reason { code: "TEST".to_owned(), reference: String::new() };
    let request = Box::new(ActionRequest { action, reason, expires_ms: now_ms() + 600_000 });
    Operation::Action { request, evidence }
}

impl History {
    pub fn draft(&self, author: usize) -> TransactionBuilder {
        TransactionBuilder::new(self.node.genesis().chain_id(), self.users[author])
    }

    pub fn try_submit(
        &self,
        author: usize,
        draft: TransactionBuilder,
    ) -> Result<TransactionId, String> {
        match self.client.submit(&draft.sign(&key(author as u8 + 1)).unwrap()).unwrap() {
            SubmitOutcome::Recorded { id, result, .. } if result.is_ok() => Ok(id),
            outcome => Err(format!("{outcome:?}")),
        }
    }

    pub fn run(
        &self,
        author: usize,
        operations: impl IntoIterator<Item = Operation>,
    ) -> TransactionId {
        self.try_submit(author, self.draft(author).operations(operations)).unwrap()
    }

    pub fn pay(&self, from: usize, to: usize, amount: u128) -> Operation {
        let (from, to) = (self.wallets[from], self.wallets[to]);
        Operation::Transfer {
            token: GBP,
            from,
            to,
            amount: Amount(amount),
            reference: "tea".into(),
        }
    }

    /// Starts a ledger on which alice issues GBP and collects a fee of 0.01, and bob has 100.00.
    pub fn start() -> Self {
        let node = Node::start();
        let client = Client::new(&node.url()).unwrap();
        let users = USERS.map(|name| node.genesis().user_id(name).unwrap());
        let it = Self { client, users, wallets: USERS.map(|name| node.wallet(name)), node };
        let policy = Box::new(Policy {
            reversal: Some(ReversalRule { window_ms: 600_000, clawback: ClawbackPolicy::Claim }),
            fee: Some(Fee::new(Amount(1), 0, it.wallets[ALICE])),
            credit: true,
            ..Policy::default()
        });
        let (symbol, name, issuer) = ("GBP".to_owned(), "Pound".to_owned(), users[ALICE]);
        let create = Operation::CreateToken(CreateToken {
            symbol,
            name,
            decimals: 2,
            issuer,
            policy,
            grants: Vec::new(),
        });
        let issue =
            |to: usize| Operation::Issue { token: GBP, to: it.wallets[to], amount: Amount(10_000) };
        it.run(ALICE, [create, issue(ALICE), issue(BOB)]);
        it
    }

    pub fn hold_and_schedule(&self) {
        let ([_, from, to], token, reference) = (self.wallets, GBP, String::new);
        let (amount, expires_ms) = (Amount(500), now_ms() + 600_000);
        let hold = || {
            Operation::Reserve(Reserve {
                token,
                from,
                to,
                amount,
                expires_ms,
                agent: None,
                linked: false,
                reference: reference(),
                tolerance: Amount::ZERO,
            })
        };
        let holds = self.run(BOB, [hold(), hold()]);
        self.run(
            CAROL,
            [Operation::Post {
                pending: PendingId::derive(holds, 0, 0),
                amount: Some(Amount(300)),
                keep_rest: false,
            }],
        );
        // The time must still lie ahead when the ledger sees it, however slow the machine is.
        let schedule = |ahead_ms: u64| {
            let (first_ms, reference) = (now_ms() + ahead_ms, reference());
            let (every, times, on_insufficient_funds) = (None, None, OnInsufficientFunds::Skip);
            let operation = Operation::Schedule(Schedule {
                token,
                from,
                to,
                amount,
                first_ms,
                every,
                times,
                on_insufficient_funds,
                reference,
            });
            let labelled = label(LabelTarget::Operation(0), "rent-1", "housing");
            self.try_submit(BOB, self.draft(BOB).operation(operation).operation(labelled))
        };
        assert!([300, 3_000, 30_000].into_iter().any(|ahead_ms| schedule(ahead_ms).is_ok()));
        let is_paid =
            || self.client.journal(to, &TokenRef::Number(GBP), None, 9).unwrap().entries.len() == 2;
        assert!((0..1_200).any(|_| is_paid() || {
            std::thread::sleep(std::time::Duration::from_millis(50));
            false
        }));
    }

    /// Opens the books, and has alice pay the interest on an issuance to bob of long ago.
    fn pay_interest(&self) {
        let [counterparty, wallet, _] = self.wallets;
        let (time_zone, default_category) = ("<+14>-14".to_owned(), "deposits".to_owned());
        let issue = Operation::Issue { token: GBP, to: wallet, amount: Amount(3_650) };
        let dated = |date: &str| Operation::ValueDate { date: date.parse().unwrap() };
        let open = Operation::OpenBooks { token: GBP, time_zone, default_category };
        self.run(ALICE, [open, dated("2024-02-20"), issue]);
        let query = json!({
            "token": "GBP", "wallets": wallet, "from": "2024-02-01", "to": "2024-02-29",
            "rate_ppm": 100_000, "day_count": "act_365", "rounding": "down",
        });
        let page = self.client.accruals(&serde_json::from_value(query).unwrap()).unwrap();
        let AccrualPage { token, side, terms, height, .. } = page;
        let amount = page.accruals[0].amount;
        let paying = Operation::PayInterest(PayInterest {
            token,
            wallet,
            side,
            counterparty,
            terms,
            amount,
            height,
        });
        self.run(ALICE, [dated("2024-02-29"), paying]);
    }

    /// Checks that a relation has the lines that the node gives for `query`.
    async fn assert_trial_balance(&self, sql: &Postgres, relation: &str, query: TrialBalanceQuery) {
        let query = TrialBalanceQuery { token: TokenRef::Number(GBP), ..query };
        let served = self.client.trial_balance(&query).unwrap().lines.into_iter().map(|it| {
            let [category, label] = [it.category, it.label].map(Option::unwrap_or_default);
            let (account, accounts) = (it.account.name(), it.accounts);
            format!("{account}|{category}|{label}|{accounts}|{}|{}", it.debit, it.credit)
        });
        let columns = "account, category, label, accounts, debit_minor, credit_minor";
        let found =
            lines(sql, &format!("SELECT {columns} FROM {relation} WHERE symbol = 'GBP'")).await;
        assert_eq!(found, served.collect::<Vec<_>>(), "{query:?}");
    }

    /// Checks that SQL lists the versions of a wallet's state that the node does.
    async fn assert_history(&self, sql: &Postgres, wallet: WalletId) {
        let key = RowKey::wallet_state(wallet, GBP);
        let page = self.client.record_history(Table::WalletStates, key, Page::default()).unwrap();
        assert!(page.versions.len() > 1 && page.next_cursor.is_none());
        let served = page.versions.iter().map(|it| {
            let RecordView { hash, record, height, position, transaction_id, .. } = it;
            format!("{}|{height}|{position}|{transaction_id}|{hash}", record.version())
        });
        let served: Vec<String> = served.collect();
        // The first condition follows the row's links, and the second scans the log.
        let by_key = format!("wallet = '{wallet}' AND token = 3");
        for filter in [by_key.clone(), format!("coalesce({by_key}, false)")] {
            let query = format!(
                "SELECT version, height, position, transaction_id, record_hash
                FROM kanjo_history.wallet_states WHERE {filter} ORDER BY version DESC"
            );
            assert_eq!(lines(sql, &query).await, served, "{filter}");
        }
    }

    pub fn swap_reverse_and_overdraw(&self) {
        let ([bank, from, to], token, reference) = (self.wallets, GBP, String::new);
        let (amount, expires_ms) = (Amount(500), now_ms() + 600_000);
        let leg = |token, from, to| Leg { token, from, to, amount, reference: reference() };
        let parties = vec![self.users[CAROL]];
        let legs = vec![leg(GBP, from, to), leg(TokenId(1), to, from)];
        let proposal = self.run(
            BOB,
            [Operation::ProposeBundle { parties, conditions: Vec::new(), legs, expires_ms }],
        );
        self.run(CAROL, [Operation::AgreeBundle { bundle: BundleId::derive(proposal, 0, 0) }]);
        self.pay_interest();
        let mistake = self.run(BOB, [self.pay(BOB, CAROL, 70)]);
        let evidence = self.client.evidence(mistake).unwrap();
        let payments = evidence.reversible(token).iter().map(|it| it.0.into()).collect();
        let reverse = AdminAction::reversal(token, payments);
        self.run(ALICE, [action(reverse, vec![evidence])]);
        let terms = AdminAction::SetTerms {
            token,
            wallet: to,
            approved: false,
            class: 0,
            credit: Amount(5_000),
            floor: Amount(0),
        };
        self.run(
            ALICE,
            [action(terms, Vec::new()), Operation::Redeem { token, from: bank, amount }],
        );
        self.run(
            CAROL,
            [
                self.pay(CAROL, BOB, 2_000),
                label(LabelTarget::User(self.users[CAROL]), "c", "merchant"),
            ],
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_journal_reconciles_with_every_wallet_by_every_access_path() {
    let history = History::start();
    history.hold_and_schedule();
    history.swap_reverse_and_overdraw();
    let sql = history.node.connect("alice").await;
    let kinds = one(&sql, "SELECT string_agg(DISTINCT kind, ' ' ORDER BY kind) FROM journal").await;
    assert_eq!(
        kinds,
        "bundle capture fee hold interest issue payment redeem release reversal schedule"
    );
    let scheduled = "SELECT external_id FROM payment_statuses WHERE kind = 'schedule'";
    assert_eq!(one(&sql, scheduled).await, "rent-1");
    let states = "SELECT wallet, token, balance_minor - overdraft_minor, reserved_minor
        FROM wallet_states ORDER BY 1, 2";
    let sums = "SELECT wallet, token, sum(change_minor) FILTER (WHERE account = 'balance'),
            coalesce(sum(change_minor) FILTER (WHERE account = 'reserved'), 0)
        FROM journal WHERE wallet IS NOT NULL GROUP BY 1, 2 ORDER BY 1, 2";
    let last = "SELECT DISTINCT ON (wallet, token) wallet, token, balance_minor, reserved_minor
        FROM journal
        WHERE wallet IS NOT NULL ORDER BY 1, 2, height DESC, position DESC, posting DESC, direction";
    let expected = lines(&sql, states).await;
    assert_eq!(
        (expected.len(), &lines(&sql, sums).await, &lines(&sql, last).await),
        (6, &expected, &expected)
    );
    let misbooked =
        "SELECT 1 FROM (SELECT booked_minor, sum(CASE WHEN is_booked THEN change_minor ELSE 0 END)
            OVER (PARTITION BY wallet, token
                ORDER BY height, position, posting, direction DESC) AS total
        FROM journal WHERE wallet IS NOT NULL) j WHERE booked_minor <> total
        UNION ALL SELECT 2 FROM journal WHERE is_booked = (kind IN ('hold', 'release'))
        UNION ALL SELECT 3 FROM balances WHERE booked <> amount + reserved - overdraft";
    assert_eq!(lines(&sql, misbooked).await, [""; 0]);
    let unbalanced =
        "SELECT 1 FROM journal GROUP BY transaction_id, token HAVING sum(change_minor) <> 0";
    assert_eq!(lines(&sql, unbalanced).await, [""; 0]);

    let bundle = one(&sql, "SELECT min(transaction_id) FROM journal WHERE kind = 'bundle'").await;
    let [_, bob, carol] = history.wallets;
    for (index, as_of, filter) in [
        ("journal_wallet_idx", "", format!("wallet = '{bob}'")),
        ("journal_wallet_idx", "", format!("wallet IN ('{bob}', '{carol}', 'x') AND token = 3")),
        ("journal_wallet_idx", "FOR SYSTEM_TIME AS OF 3", format!("wallet = '{carol}'")),
        ("journal_transaction_id_idx", "", format!("transaction_id = '{bundle}'")),
        ("journal_height_idx", "", "height BETWEEN 2 AND 3".to_owned()),
    ] {
        let query = |filter: &str| {
            format!("SELECT * FROM journal {as_of} WHERE {filter} ORDER BY 1, 2, 3, 4")
        };
        let (indexed, scanned) = (query(&filter), query(&format!("coalesce({filter}, false)")));
        let plan = async |query: &str| lines(&sql, &format!("EXPLAIN {query}")).await.concat();
        assert!(plan(&indexed).await.contains(index), "{filter}");
        let plan = plan(&scanned).await;
        assert!(!plan.contains("wallet_") && !plan.contains("id_idx"), "{plan}");
        let found = lines(&sql, &indexed).await;
        assert!(!found.is_empty() && found == lines(&sql, &scanned).await, "{filter}: {found:#?}");
    }

    history.assert_history(&sql, bob).await;
    history.assert_history(&sql, carol).await;
    history.assert_trial_balance(&sql, "trial_balance", TrialBalanceQuery::default()).await;
    let overdrawn =
        "SELECT display_debit FROM trial_balance WHERE token = 3 AND label = 'merchant'";
    assert_eq!(one(&sql, overdrawn).await, "7.01");
    let first = "SELECT sum(display_debit), sum(display_credit) FROM trial_balance FOR SYSTEM_TIME AS OF 1 WHERE token = 3";
    assert_eq!(lines(&sql, first).await, ["200.00|200.00"]);
    assert_eq!(code(&sql, "DELETE FROM journal").await, "42501");
}

#[tokio::test(flavor = "multi_thread")]
async fn labels_refunds_closures_and_idempotency_keys_are_rows() {
    let history = History::start();
    let (bob, [_, from, to]) = (history.users[BOB], history.wallets);
    let operations = [
        history.pay(BOB, CAROL, 250),
        label(LabelTarget::Operation(0), "order-1", "food"),
        label(LabelTarget::Wallet(from), "purse", "customer"),
    ];
    let paid = history
        .try_submit(BOB, history.draft(BOB).operations(operations).idempotency_key("k1"))
        .unwrap();
    let payment = history.client.payment(paid).unwrap();
    let (evidence, amount) = (hex::decode(payment.evidence.unwrap()).unwrap(), Amount(100));
    let (height, payment, reference) = (payment.height, payment.id, String::new());
    let too_much = history.draft(BOB).operations([history.pay(BOB, CAROL, 987_654_321)]);
    assert!(history.try_submit(BOB, too_much).is_err());
    history.run(
        CAROL,
        [Operation::Refund(Refund {
            payment,
            token: GBP,
            from: to,
            to: from,
            amount,
            reference,
            evidence,
        })],
    );
    let wallet = WalletId::derive(history.node.genesis().chain_id(), bob, 1);
    history.run(
        BOB,
        [Operation::CreateWallet { owner: bob, number: 1 }, Operation::CloseWallet { wallet }],
    );

    let sql = history.node.connect("alice").await;
    for (query, expected) in [
        (
            format!(
                "SELECT display_change, display_balance, counterparty, external_id, category, metadata ->> 'till',
                    value_date = (time AT TIME ZONE 'UTC')::date FROM journal WHERE payment_id = '{payment}' AND wallet = '{from}'"
            ),
            format!("-2.50|97.50|{to}|order-1|food|\"7\"|t"),
        ),
        (
            format!("SELECT sum(amount_minor), count(metadata)
                FROM journal WHERE refunded_payment = '{payment}' AND direction = 'credit'"),
            "100|1".to_owned(),
        ),
        (
            format!("SELECT id, status, refunded_minor, reversed_minor, external_id
                FROM payment_statuses WHERE transaction_id = '{paid}'"),
            format!("{payment}|partly_refunded|100|0|order-1"),
        ),
        (
            "SELECT string_agg(concat_ws(' ', kind, status, amount, refunded), ', ' ORDER BY height)
                FROM movements WHERE external_id = 'order-1'".to_owned(),
            "payment partly_refunded 2.50 1.00, refund paid 1.00 0.00".to_owned(),
        ),
        (
            format!("SELECT status FROM payment_statuses FOR SYSTEM_TIME AS OF {height} WHERE height = {height}"),
            "paid".to_owned(),
        ),
        (
            "SELECT failure, amount_minor FROM payment_statuses WHERE status = 'failed' AND amount_minor = 987654321".to_owned(),
            "insufficient_funds|987654321".to_owned(),
        ),
        (
            format!("SELECT kind, namespace, external_id, metadata FROM labels WHERE subject = '{from}'"),
            format!(r#"wallet|{bob}|purse|{{"till": "\"7\""}}"#),
        ),
        ("SELECT kind, subject, operation FROM external_ids WHERE external_id = 'order-1'".to_owned(), format!("payment|{paid}|0")),
        (format!("SELECT payer, paid_minor, refunded_minor FROM refunds WHERE payment_id = '{payment}'"), format!("{from}|250|100")),
        (format!("SELECT closed FROM closures WHERE wallet = '{wallet}'"), "t".to_owned()),
        ("SELECT id, idempotency_key FROM transactions WHERE idempotency_key IS NOT NULL".to_owned(), format!("{paid}|k1")),
    ] {
        assert_eq!(lines(&sql, &query).await, [expected], "{query}");
    }
}

/// Captures a hold twice, splits a payment and pays a request.
pub fn capture_split_and_request(history: &History) {
    let ([bank, from, to], token, expires_ms) = (history.wallets, GBP, now_ms() + 600_000);
    let (amount, reference) = (Amount(500), || "bill".to_owned());
    let hold = Operation::Reserve(Reserve {
        token,
        from,
        to,
        amount,
        expires_ms,
        agent: None,
        linked: false,
        reference: reference(),
        tolerance: Amount(50),
    });
    let held = history.run(BOB, [hold, label(LabelTarget::Operation(0), "stay", "hotel")]);
    let pending = PendingId::derive(held, 0, 0);
    let capture = |part| Operation::Post { pending, amount: Some(Amount(part)), keep_rest: true };
    history.run(CAROL, [capture(100)]);
    history.run(CAROL, [capture(150)]);
    let third = Portion::Share { numerator: 1, denominator: 3 };
    let parts =
        vec![SplitPart { to: bank, portion: third }, SplitPart { to, portion: Portion::Remainder }];
    let split = Operation::Split(Split {
        token,
        from,
        amount: Some(amount),
        parts,
        reference: reference(),
    });
    history.run(BOB, [split, label(LabelTarget::Operation(0), "basket", "shop")]);
    let request = Operation::RequestPayment(RequestPayment {
        token,
        to,
        amount,
        expires_ms,
        reference: reference(),
    });
    let request = PaymentRequestId::derive(history.run(CAROL, [request.clone(), request]), 0, 0);
    history.run(BOB, [Operation::PayRequest(PayRequest { request, token, from, to, amount })]);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_order_number_finds_the_repayment_of_its_reversal() {
    let (history, token) = (History::start(), GBP);
    let order = label(LabelTarget::Operation(0), "order-1", "food");
    let paid = history.run(BOB, [history.pay(BOB, CAROL, 9_000), order]);
    history.run(CAROL, [history.pay(CAROL, ALICE, 8_000)]);
    let evidence = history.client.evidence(paid).unwrap();
    let payments = evidence.reversible(token).iter().map(|it| it.0.into()).collect();
    history.run(ALICE, [action(AdminAction::reversal(token, payments), vec![evidence])]);
    let to = history.wallets[CAROL];
    history.run(ALICE, [Operation::Issue { token, to, amount: Amount(1_000) }]);
    let sql = history.node.connect("alice").await;
    let claim = one(&sql, "SELECT id FROM claims").await.parse().unwrap();
    history.run(CAROL, [Operation::SettleClaim { claim }]);
    let sql = history.node.connect("alice").await;
    let kinds = "SELECT kind FROM movements WHERE external_id = 'order-1' AND kind IN ('payment', 'claim') ORDER BY height";
    assert_eq!(lines(&sql, kinds).await, ["payment", "claim"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn captures_parts_of_splits_and_paid_requests_are_payments() {
    let history = History::start();
    capture_split_and_request(&history);
    let (sql, bob) = (history.node.connect("alice").await, history.wallets[BOB]);
    let payments = "SELECT kind, status, amount_minor, fee_minor, external_id FROM payment_statuses
        WHERE token = 3 AND from_wallet IS NOT NULL ORDER BY height, amount_minor";
    let expected = [
        "capture|captured|100|1|stay",
        "capture|captured|150|0|stay",
        "split|paid|166|1|basket",
        "split|paid|334|1|basket",
        "payment|paid|500|1|",
    ];
    assert_eq!(lines(&sql, payments).await, expected);
    let holds = "SELECT status, amount_minor, captured_minor, remaining_minor, tolerance_minor
        FROM pending_payments";
    assert_eq!(lines(&sql, holds).await, ["open|500|250|250|50"]);
    let requests = "SELECT r.status, r.from_wallet = p.from_wallet, p.item = r.id, p.reference
        FROM payment_requests r LEFT JOIN payment_statuses p ON p.id = r.payment_id ORDER BY 1";
    assert_eq!(lines(&sql, requests).await, ["open|||", "paid|t|t|bill"]);
    let of_bob = format!("WHERE wallet = '{bob}' AND token = 3");
    let booked = format!("SELECT sum(change_minor) FROM journal {of_bob} AND is_booked");
    assert_eq!(one(&sql, &booked).await, "8746");
    assert_eq!(one(&sql, &format!("SELECT booked FROM balances {of_bob}")).await, "87.46");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_books_are_rows_and_their_trial_balance_is_the_nodes_for_every_date_and_height() {
    let history = History::start();
    let ([bank, bob, carol], token) = (history.wallets, GBP);
    history.run(BOB, [label(LabelTarget::Wallet(bob), "b", "retail")]);
    history.pay_interest();
    history.run(BOB, [label(LabelTarget::Wallet(bob), "b", "private")]);
    let define = |category: &str| Operation::DefineCategory {
        token,
        category: category.into(),
        normal_side: Side::Debit,
    };
    let classify = |category: &str, since: &str| Operation::Classify {
        token,
        wallet: bank,
        category: category.into(),
        since: since.parse().ok(),
    };
    history.run(ALICE, [define("costs"), define("costs:gifts"), classify("costs", "2024-02-29")]);
    history.run(ALICE, [classify("costs:gifts", "2024-03-02")]);
    let sql = history.node.connect("alice").await;
    let pay =
        |to, date| format!("SELECT kanjo.pay_dated('{bank}', '{to}', 'GBP', 2, '{date}', 'gift')");
    let undated = format!("SELECT kanjo.pay('{bank}', '{carol}', 'GBP', 1)");
    let script = ["BEGIN", &undated, &pay(carol, "2024-03-01"), &pay(bob, "2024-03-02"), "COMMIT"];
    sql.batch_execute(&script.join(";")).await.unwrap();

    let trial = TrialBalanceQuery {
        token: TokenRef::Number(GBP),
        date: "2024-02-29".parse().ok(),
        ..Default::default()
    };
    let trial = history.client.trial_balance(&trial).unwrap();
    let (through, height, trial_balance) =
        (trial.date.unwrap(), trial.height, trial.digest.unwrap());
    let closed = kanjo_api::books::closing_balances(&trial.lines).unwrap().lines();
    let close = AdminAction::ClosePeriod { token, through, height, trial_balance, lines: closed };
    history.run(ALICE, [action(close, Vec::new())]);
    for (query, expected) in [
        ("SELECT time_zone, categories, closed_through FROM token_books WHERE token = 3".to_owned(), "<+14>-14|3|2024-02-29".to_owned()),
        ("SELECT category, normal_side FROM chart_categories WHERE token = 3 AND parent = 'costs'".into(), "costs:gifts|debit".into()),
        ("SELECT count(*) FROM chart_categories WHERE token = 3".into(), "3".into()),
        (format!("SELECT category, since FROM classifications WHERE wallet = '{bank}'"), "costs:gifts|2024-03-02".into()),
        ("SELECT wallet, paid_through, charged_through FROM accruals WHERE paid_through IS NOT NULL".into(), format!("{bob}|2024-02-29|")),
        ("SELECT through, trial_balance FROM closed_periods WHERE token = 3".into(), format!("2024-02-29|{trial_balance}")),
        ("SELECT value_date, amount_minor FROM journal WHERE kind = 'interest' AND change_minor > 0".into(), "2024-02-29|10".into()),
        ("SELECT string_agg(value_date::text, ' ') FROM payment_statuses WHERE reference = 'gift'".into(), "2024-03-01 2024-03-02".into()),
        ("SELECT value_date = ((time AT TIME ZONE 'UTC') + interval '14 hours')::date
            FROM payment_statuses WHERE amount_minor = 100".into(), "t".into()),
    ] {
        assert_eq!(lines(&sql, &query).await, [expected], "{query}");
    }
    let state = |result: ResultCode| result.sqlstate();
    assert_eq!(code(&sql, &pay(carol, "2024-02-29")).await, state(ResultCode::PeriodClosed));
    assert_eq!(code(&sql, &pay(carol, "2999-01-01")).await, state(ResultCode::FutureDate));
    assert_eq!(code(&sql, &pay(carol, "infinity")).await, "22008");
    assert_eq!(code(&sql, &format!("{}; {undated}", pay(carol, "2024-03-01"))).await, "0A000");

    for height in 1..=height {
        sql.batch_execute(&format!("SET kanjo.as_of = {height}")).await.unwrap();
        let at = TrialBalanceQuery { height: Some(height), ..Default::default() };
        history.assert_trial_balance(&sql, "trial_balance", at.clone()).await;
        for date in ["2020-01-01", "2024-02-28", "2024-03-01", "2024-03-02"] {
            let query = TrialBalanceQuery { date: date.parse().ok(), ..at.clone() };
            history
                .assert_trial_balance(&sql, &format!("kanjo.trial_balance('{date}')"), query)
                .await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_payment_between_banks_is_one_payment_with_an_entry_in_each_token() {
    let history = History::start();
    let ([bank, bob, carol], issuer) = (history.wallets, history.users[ALICE]);
    let (symbol, name, policy, grants) = ("RES".into(), "R".into(), Box::default(), Vec::new());
    let terms = |token, other, wallet| {
        let (limit, settlement_token, mode) = (Amount(900), TokenId(4), SettlementMode::Netting);
        let terms = InterbankTerms { enabled: true, limit, settlement_token, wallet, mode };
        Operation::SetInterbankTerms { token, other, terms }
    };
    let second = WalletId::derive(history.node.genesis().chain_id(), issuer, 1);
    history.run(
        ALICE,
        [
            Operation::CreateToken(CreateToken {
                symbol,
                name,
                decimals: 2,
                issuer,
                policy,
                grants,
            }),
            Operation::CreateWallet { owner: issuer, number: 1 },
            terms(GBP, TokenId(2), bank),
            terms(TokenId(2), GBP, second),
        ],
    );
    // As an approver of the second bank, Carol gives its consent herself.
    let grant = Grant { role: Role::Approver, holders: vec![history.users[CAROL]], threshold: 1 };
    let (action, reason) = (
        AdminAction::SetRole { token: TokenId(2), grant },
        Reason { code: "TEST".into(), reference: String::new() },
    );
    let request =
        Box::new(ActionRequest { action, reason, expires_ms: kanjo_client::now_ms() + 60_000 });
    history.run(ALICE, [Operation::Action { request, evidence: Vec::new() }]);
    history.run(CAROL, [Operation::SetBank { wallet: carol, tokens: vec![TokenId(2)] }]);
    let sql = history.node.connect("bob").await;
    let pay = format!("SELECT kanjo.pay('{bob}', '{carol}', 'GBP', 5)");
    assert_eq!(one(&sql, &pay).await, "1");
    assert_eq!(code(&sql, &pay).await, ResultCode::InterbankLimit.sqlstate());
    assert_eq!(
        lines(&sql, "SELECT wallet, tokens FROM wallet_banks").await,
        [format!("{carol}|[2]")]
    );
    let payments =
        "SELECT status, from_wallet, to_wallet, token, payer_token, payee_token, fee_minor
        FROM payment_statuses";
    let expected = [format!("paid|{bob}|{carol}|2|3||1"), format!("failed|{bob}|{carol}|3|||0")];
    assert_eq!(lines(&sql, payments).await, expected);
    let by_wallets = format!("{payments} WHERE from_wallet = '{bob}' AND to_wallet = '{carol}'");
    assert_eq!(lines(&sql, &by_wallets).await, expected);
    let entries = "SELECT symbol, change_minor, counterparty, counterparty_token FROM journal
        WHERE kind = 'payment' AND wallet IS NOT NULL";
    assert_eq!(
        lines(&sql, entries).await,
        [format!("EUR|500|{bob}|3"), format!("GBP|-500|{carol}|2")]
    );
    let owed = "SELECT other_token, mode, sent_minor, unsettled_minor
        FROM interbank_agreements WHERE token = 3";
    assert_eq!(lines(&sql, owed).await, ["2|netting|500|-500"]);
    let query = TrialBalanceQuery { date: "2024-01-01".parse().ok(), ..Default::default() };
    history.assert_trial_balance(&sql, "kanjo.trial_balance('2024-01-01')", query).await;
}
