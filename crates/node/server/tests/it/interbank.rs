//! Payments between banks over HTTP: each is one payment, which each party sees in its own token.

use crate::common::money::{EUR, action, assert_code, evidence, sign_with, submit_ok};
use crate::events::poll;
use crate::scene::{Scene, order, order_of};
use kanjo_api::TokenRef;
use kanjo_api::dry_run::DryRunRequest;
use kanjo_api::events::{Event, EventId};
use kanjo_api::journal::{JournalPage, PaymentView};
use kanjo_api::payments::{PaymentQuery, PaymentStatus};
use kanjo_auth::Scope;
use kanjo_client::Client;
use kanjo_proof::{Fact, ProofFile};
use kanjo_types::interbank::{InterbankTerms, SettlementMode};
use kanjo_types::money::{AdminAction, Direction, FreezeTarget};
use kanjo_types::policy::Policy;
use kanjo_types::record::RowKey;
use kanjo_types::transaction::{CreateToken, Reserve};
use kanjo_types::{Amount, Operation, PaymentId, PendingId, ResultCode, SignedAmount, TokenId};

/// The payee's token, and the one in which wallets 0 and 3 settle. The payer's is `EUR`.
const OTHER: TokenId = TokenId(4);
const RESERVES: TokenId = TokenId(5);
const PAYER: usize = 1;
const PAYEE: usize = 2;

fn start(mode: SettlementMode) -> Scene {
    let mut it = Scene::start(|_| {});
    let ledger = &it.bank.ledger;
    let create = |symbol: &str, policy| {
        Operation::CreateToken(CreateToken {
            symbol: symbol.to_owned(),
            name: symbol.to_owned(),
            decimals: 2,
            issuer: ledger.users[0],
            policy: Box::new(policy),
            grants: Vec::new(),
        })
    };
    let terms = |token, other, wallet: usize| {
        let (limit, wallet) = (Amount(2_000), ledger.wallets[wallet]);
        let terms =
            InterbankTerms { enabled: true, limit, settlement_token: RESERVES, wallet, mode };
        Operation::SetInterbankTerms { token, other, terms }
    };
    let operations = vec![
        create("OTHER", Policy { fee: None, ..crate::common::money::policy(ledger) }),
        create("RES", Policy::default()),
        Operation::Issue { token: RESERVES, to: ledger.wallets[0], amount: Amount(5_000) },
        terms(EUR, OTHER, 0),
        terms(OTHER, EUR, 3),
    ];
    submit_ok(&it.bank.admin, &sign_with(ledger, 0, &[3], operations));
    let named = vec![Operation::SetBank { wallet: ledger.wallets[PAYEE], tokens: vec![OTHER] }];
    submit_ok(&it.bank.admin, &sign_with(ledger, PAYEE, &[0], named));
    it.after = EventId::end_of_block(it.bank.node.height());
    it
}

fn transfer(it: &Scene, amount: u128) -> Operation {
    let [from, to] = [PAYER, PAYEE].map(|user| it.bank.ledger.wallets[user]);
    let (amount, reference) = (Amount(amount), "invoice 7".to_owned());
    Operation::Transfer { token: EUR, from, to, amount, reference }
}

/// Pays 1,000, of which 100 are then refunded and 50 reversed. Returns the id of the payee's leg.
fn pay_and_return(it: &Scene) -> PaymentId {
    let transaction = it.run(PAYER, [transfer(it, 1_000), order(0, "o7")]);
    let payment = PaymentId { transaction, posting: 0 };
    it.run(PAYEE, [it.refund(payment, 100)]);
    it.reverse(crate::common::money::partial_reversal(OTHER, payment, 50));
    payment
}

/// A posting's number, its token, and the tokens of the payer's and the payee's bank.
type Leg = (u32, TokenId, Option<TokenId>, Option<TokenId>);
const PAYEES_LEG: Leg = (0, OTHER, Some(EUR), None);
const PAYERS_LEG: Leg = (1, EUR, None, Some(OTHER));

fn leg(view: &PaymentView) -> Leg {
    (view.id.posting, view.token, view.payer_token, view.payee_token)
}

#[test]
fn every_list_has_a_payment_between_banks_once_with_its_returns() {
    let it = start(SettlementMode::Immediate);
    let payment = pay_and_return(&it);
    let (admin, payer, payee) = (&it.bank.admin, &it.customer(PAYER), &it.customer(PAYEE));
    let wallets = &it.bank.ledger.wallets;
    for (client, expected) in [(admin, PAYEES_LEG), (payer, PAYERS_LEG), (payee, PAYEES_LEG)] {
        let view = client.payment(payment.transaction).unwrap();
        assert_eq!((leg(&view), view.from, view.to), (expected, wallets[PAYER], wallets[PAYEE]));
        let sums = [view.fee, view.refunded, view.reversed, view.refundable].map(|it| it.0);
        assert_eq!((view.status, sums), (PaymentStatus::PartlyReversed, [11, 100, 50, 850]));
        let steps = view.timeline.iter().map(|it| (it.kind.name(), it.amount.0));
        assert_eq!(Vec::from_iter(steps), [("paid", 1_000), ("refunded", 100), ("reversed", 50)]);
        assert_eq!(view.evidence.is_some(), expected == PAYEES_LEG);
        assert_eq!(client.payment(view.timeline[1].transaction_id).unwrap().amount.0, 100);
    }
    assert_eq!(admin.payment(PaymentId { posting: 1, ..payment }).unwrap().evidence, None);
    assert_eq!(payer.payment(payment).unwrap().evidence, None);
    for status in [None, Some(PaymentStatus::PartlyReversed)] {
        let listed = |client: &Client, wallet: Option<usize>, token: Option<TokenId>| {
            let (wallet, token) = (wallet.map(|it| wallets[it]), token.map(TokenRef::Number));
            let query = PaymentQuery { wallet, token, status, ..PaymentQuery::default() };
            client.payments(&query).unwrap().payments.iter().map(leg).collect::<Vec<_>>()
        };
        assert_eq!(listed(admin, None, None), [PAYEES_LEG]);
        assert_eq!(listed(admin, None, Some(EUR)), [PAYERS_LEG]);
        assert_eq!(listed(admin, Some(PAYER), None), [PAYERS_LEG]);
        assert_eq!(listed(payer, Some(PAYER), None), [PAYERS_LEG]);
        assert_eq!(listed(payee, Some(PAYEE), None), [PAYEES_LEG]);
        assert_eq!(listed(admin, None, Some(RESERVES)), []);
    }
    let found = payer.find_payment(it.bank.ledger.users[PAYER], "o7").unwrap().payments;
    assert_eq!(found.iter().map(leg).collect::<Vec<_>>(), [PAYERS_LEG]);
    let entries = it.statement(payer, PAYER).entries;
    let labels = entries.iter().skip(1).map(|it| (it.kind.name(), order_of(it.label.as_ref())));
    let kinds = ["payment", "fee", "refund", "reversal"];
    assert_eq!(Vec::from_iter(labels), kinds.map(|kind| (kind, Some("o7"))));
    let auditor = it.bank.key("auditor", &[Scope::ReadAll], 0);
    let found = it.bank.send(Some(&auditor), "GET", "/v1/journal?reference=invoice%207");
    let found: JournalPage = serde_json::from_value(found.json()).unwrap();
    assert_eq!(Vec::from_iter(found.entries.iter().map(|it| it.wallet)), [Some(wallets[PAYER])]);
    let position = admin.interbank_position(&TokenRef::Number(OTHER)).unwrap();
    assert_eq!((position.supply.0, position.net_position), (850, Amount(850).into()));
}

#[test]
fn a_reversal_between_banks_is_proven_whichever_token_is_named() {
    let it = start(SettlementMode::Netting);
    let id = pay_and_return(&it).transaction;
    for token in [EUR, OTHER] {
        let text = it.bank.admin.proof_of_reversal(id, token).unwrap();
        let checked = ProofFile::from_json(&text).unwrap().check(&it.bank.ledger.genesis);
        let Fact::Reversal { reversal, .. } = checked.unwrap().fact else { panic!("a reversal") };
        let taken = Vec::from_iter(reversal.moves.iter().map(|it| it.taken.0));
        assert_eq!((reversal.original, reversal.token, taken), (id, OTHER, vec![50]));
    }
}

/// `kanjo reverse` sends only the payee's wallet state, which does not show the payer's leg.
#[test]
fn a_reversal_has_its_order_number_at_both_banks_whichever_states_its_evidence_has() {
    for is_trimmed in [false, true] {
        let it = start(SettlementMode::Netting);
        let orders = [transfer(&it, 100), order(0, "o7"), transfer(&it, 200), order(2, "o8")];
        let transaction = it.run(PAYER, orders);
        let whole = evidence(it.bank.node.address(), transaction);
        let payer = it.customer(PAYER);
        let paid = payer.find_payment(it.bank.ledger.users[PAYER], "o8").unwrap().payments[0].id;
        let payees_leg = PaymentId { posting: paid.posting - 1, ..paid };
        let evidence = if is_trimmed { whole.trimmed(&[payees_leg]) } else { whole };
        let reversal = crate::common::money::partial_reversal(OTHER, payees_leg, 50);
        it.run(0, [action(reversal, vec![evidence])]);
        let entry = it.statement(&payer, PAYER).entries.pop().unwrap();
        assert_eq!((entry.kind.name(), order_of(entry.label.as_ref())), ("reversal", Some("o8")));
    }
}

#[test]
fn each_party_gets_one_event_in_its_own_token_and_nothing_of_the_banks() {
    let mut it = start(SettlementMode::Immediate);
    let payment = pay_and_return(&it);
    let tokens = |event: &Event| {
        let of_payment = event.payment.as_ref().map(|it| it.token);
        Vec::from_iter(of_payment.into_iter().chain(event.movement.as_ref().map(|it| it.token)))
    };
    for (user, token, (posting, ..)) in [(PAYER, EUR, PAYERS_LEG), (PAYEE, OTHER, PAYEES_LEG)] {
        let (client, wallet) = (it.customer(user), it.bank.ledger.wallets[user]);
        let filtered = poll(&it.bank.admin, it.after, Some(wallet), 9);
        let own = poll(&client, it.after, None, 9);
        assert_eq!(own.len(), if user == PAYER { 5 } else { 4 });
        assert!(user == PAYEE || own.iter().all(|it| it.external_id.as_deref() == Some("o7")));
        for event in own.iter().chain(&filtered) {
            assert!(tokens(event).iter().all(|it| *it == token), "{event:?}");
            assert!(event.payment.iter().all(|it| it.id == Some(PaymentId { posting, ..payment })));
            assert!(event.entries.iter().all(|it| it.wallet == Some(wallet)));
        }
        let key = it.bank.key(&format!("raw{user}"), &[Scope::ReadOwn], user);
        let send = |path: String| it.bank.send(Some(&key), "GET", &format!("/v1/{path}"));
        for event in &own {
            let text = send(format!("transactions/{}", event.transaction_id)).text();
            let secrets = ["settlement", &it.bank.ledger.wallets[3].to_string()];
            assert!(
                text.contains("entries") && !secrets.iter().any(|it| text.contains(it)),
                "{text}"
            );
        }
        let row = format!("records/interbank_agreements/{}", RowKey::interbank(EUR, OTHER).0);
        assert_eq!(send(row.clone()).status, 404);
        assert_code(&send(format!("proofs/{row}")), 403, "forbidden");
        assert!(!send("records/interbank_agreements?of=EUR".into()).text().contains("terms"));
    }
    it.send(PAYER, [transfer(&it, 2_001)]);
    it.check(&[
        "payment.succeeded o7 1000 w1 w2",
        "fee.charged o7 11 w1 w0",
        "interbank.settled o7 1000 w0 w3",
        "payment.refunded o7 100 returned=100 w2 w1",
        "interbank.settled 100 w3 w0",
        "funds.reversed o7 50 w2 w1",
        "interbank.settled 50 w3 w0",
        "payment.reversed o7 1000 returned=150 w1 w2",
        "payment.declined interbank_limit 2001 w1",
    ]);
}

#[test]
fn a_position_is_read_by_the_issuer_and_by_the_owner_of_the_settlement_wallets() {
    let it = start(SettlementMode::Netting);
    for (user, statuses) in [(0, [200, 200, 200]), (3, [403, 200, 403]), (PAYER, [403, 403, 403])] {
        let key = it.bank.key(&format!("u{user}"), &[Scope::ReadOwn], user);
        let get = |token| it.bank.send(Some(&key), "GET", &format!("/v1/interbank?token={token}"));
        assert_eq!(["EUR", "OTHER", "RES"].map(|token| get(token).status), statuses, "{user}");
    }
}

#[test]
fn a_dry_run_has_one_movement_and_hides_the_banks_limit_from_a_customer() {
    let it = start(SettlementMode::Netting);
    let (admin, payer) = (&it.bank.admin, &it.customer(PAYER));
    let [from, to] = [PAYER, PAYEE].map(|user| it.bank.ledger.wallets[user]);
    let tried = |client: &Client, amount| {
        let (author, operations) = (it.bank.ledger.users[PAYER], vec![transfer(&it, amount); 2]);
        let run = client.dry_run(&DryRunRequest { author, operations }).unwrap();
        for it in &run.movements {
            assert_eq!(
                (it.token, it.payee_token, it.from, it.to),
                (EUR, Some(OTHER), Some(from), Some(to))
            );
        }
        (run.result, run.is_complete, Vec::from_iter(run.movements.iter().map(|it| it.fee.0)))
    };
    assert_eq!(tried(admin, 1_000), (ResultCode::Ok, true, vec![11, 11]));
    assert_eq!(tried(admin, 1_100), (ResultCode::InterbankLimit, true, vec![12, 12]));
    assert_eq!(tried(payer, 1_100), (ResultCode::Ok, false, vec![12, 12]));

    it.run(PAYER, [transfer(&it, 700)]);
    let owed =
        || admin.interbank_position(&TokenRef::Number(OTHER)).unwrap().agreements[0].unsettled;
    assert_eq!(owed(), Amount(700).into());
    it.run(0, [Operation::NetInterbank { token: EUR, settlement_token: RESERVES }]);
    assert_eq!(owed(), SignedAmount::default());

    let (target, direction) = (FreezeTarget::Wallet(to), Direction::Both);
    let freeze = AdminAction::Freeze { token: OTHER, target, direction, until_ms: None };
    it.run(0, [action(freeze, Vec::new())]);
    assert_eq!(tried(admin, 100), (ResultCode::WalletUnavailable, true, vec![2, 2]));
    assert_eq!(tried(payer, 100), (ResultCode::Ok, false, vec![2, 2]));
}

#[test]
fn a_capture_at_another_bank_counts_once_and_is_shown_in_each_partys_token() {
    let it = start(SettlementMode::Netting);
    let [from, to] = [PAYER, PAYEE].map(|user| it.bank.ledger.wallets[user]);
    let hold = Operation::Reserve(Reserve {
        token: EUR,
        from,
        to,
        amount: Amount(1_000),
        expires_ms: crate::common::NOON + 3_600_000,
        agent: None,
        linked: false,
        reference: String::new(),
        tolerance: Amount::ZERO,
    });
    let pending = PendingId::derive(it.run(PAYER, [hold]), 0, 0);
    it.run(PAYEE, [Operation::Post { pending, amount: Some(Amount(400)), keep_rest: true }]);
    for (client, token) in [(it.customer(PAYER), EUR), (it.customer(PAYEE), OTHER)] {
        let view = client.hold(pending).unwrap();
        let steps = view.timeline.iter().map(|it| (it.kind.name(), it.amount.0));
        assert_eq!(Vec::from_iter(steps), [("held", 1_000), ("captured", 400)]);
        let tokens = view.payments.iter().map(|id| client.payment(*id).unwrap().token);
        assert_eq!(Vec::from_iter(tokens), [token]);
    }
}
