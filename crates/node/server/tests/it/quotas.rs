//! Tests of quotas, suspension, the work budget of a block and wallets with many balances.

use crate::common::money::{
    list, pay, proven, record, schedule, sign_with, signed, start, stop_and_audit, submit_ok,
};
use crate::common::{NOON, VSM, client, get, is_recorded, key, submit_all, succeeded};
use kanjo_api::SubmitOutcome;
use kanjo_client::Client;
use kanjo_proof::Fact;
use kanjo_types::money::{Condition, Reason};
use kanjo_types::quota::{Resource, retry_wait_s};
use kanjo_types::transaction::CreateToken;
use kanjo_types::{Access, Amount, Operation, Record, SignedTransaction, TokenId, UserId};
use std::collections::BTreeMap;
use std::io::Write as _;
use std::net::{SocketAddr, TcpStream};

#[test]
fn a_users_quotas_and_suspension_are_shown_and_proven() {
    let (ledger, _clock, node) = start(3);
    let (client, address, user) = (client(&node), node.address(), ledger.users[1]);
    assert!(client.user(ledger.users[0]).unwrap().quotas.is_none(), "an operator has none");
    assert_eq!(client.user(user).unwrap().quotas.unwrap().limits, ledger.genesis.rules.quotas);
    submit_ok(&client, &signed(&ledger, 1, vec![schedule(&ledger, VSM, 1, 2, NOON + 1_000, 3)]));
    let reason = Reason { code: "FLOODING".to_owned(), reference: String::new() };
    let limit = Operation::SetQuota { user, resource: Resource::Schedules, limit: Some(7) };
    let suspend = Operation::SuspendUser { user, reason: reason.clone() };
    submit_ok(&client, &signed(&ledger, 0, vec![limit, suspend]));

    let view = client.user(user).unwrap();
    let quotas = view.quotas.unwrap();
    assert_eq!((quotas.used.schedules, quotas.limits.schedules), (1, 7));
    assert_eq!(view.suspension.unwrap().reason.as_ref(), Some(&reason));
    for table in ["quotas", "suspensions"] {
        let record: Record = record(address, table, user).record;
        assert_eq!(list(address, table, user, 10), std::slice::from_ref(&record));
        let fact = proven(&ledger, address, &format!("/v1/proofs/records/{table}/{user}"));
        assert_eq!(fact, Fact::State { record });
    }

    // The refusal comes before the signature is looked at.
    let payment = signed(&ledger, 1, vec![ledger.transfer(1, 2, 5)]);
    let mut forged = payment.clone();
    forged.signatures[0].signature[3] ^= 1;
    for transaction in [&payment, &forged] {
        assert_eq!(client.submit(transaction).unwrap_err().code(), Some("signer_suspended"));
    }
    submit_ok(&client, &signed(&ledger, 0, vec![Operation::ResumeUser { user, reason }]));
    assert!(client.user(user).unwrap().suspension.is_none());
    submit_ok(&client, &payment);
    stop_and_audit(&ledger, node);
}

#[test]
fn failures_fill_the_log_only_up_to_the_budget_and_raise_an_alert_that_names_the_user() {
    let (ledger, clock, node) = start(3);
    let (client, user) = (client(&node), ledger.users[1]);
    let limit = Operation::SetQuota { user, resource: Resource::LogBytes, limit: Some(100_000) };
    submit_ok(&client, &signed(&ledger, 0, vec![limit]));
    let failing = || signed(&ledger, 1, vec![ledger.transfer(1, 2, u128::MAX)]);
    let flood: Vec<_> = (0..500).map(|_| failing()).collect();
    let recorded = submit_all(&client, &flood).iter().filter(|it| is_recorded(it)).count();
    assert!((80..90).contains(&recorded), "{recorded}");
    let alerts = client.alerts().unwrap();
    assert_eq!((&alerts[0].client, &*alerts[0].reason), (&user.to_string(), "log_budget"));
    submit_ok(&client, &signed(&ledger, 1, vec![ledger.transfer(1, 2, 5)]));
    stop_and_audit(&ledger, node);

    let node = ledger.start_with_clock(clock);
    let client = crate::common::client(&node);
    assert_eq!(client.submit(&failing()).unwrap_err().code(), Some("log_budget_exceeded"));
    assert!(client.user(user).unwrap().quotas.unwrap().used.log_bytes > 98_000);
    stop_and_audit(&ledger, node);
}

/// Returns the reasons of the current alerts on `user`.
fn alerts_on(client: &Client, user: UserId) -> Vec<String> {
    let alerts = client.alerts().unwrap().into_iter();
    alerts.filter(|alert| alert.client == user.to_string()).map(|alert| alert.reason).collect()
}

#[test]
fn successes_use_a_budget_that_alerts_first_and_spares_retries_and_key_changes() {
    let (ledger, clock, node) = start(3);
    let (client, user) = (client(&node), ledger.users[1]);
    let set_budget = |bytes| {
        let limit = Operation::SetQuota { user, resource: Resource::LogBytes, limit: Some(bytes) };
        submit_ok(&client, &signed(&ledger, 0, vec![limit]));
    };
    set_budget(3 << 20);
    let keyed = || {
        let draft = ledger.draft(1).at(NOON).operations([ledger.transfer(1, 2, 1)]);
        draft.idempotency_key("k").sign(&key(1)).unwrap()
    };
    submit_ok(&client, &keyed());
    let payroll = || signed(&ledger, 1, vec![pay(&ledger, VSM, 1, 2, 1); 1_200]);
    let first = payroll();
    submit_ok(&client, &first);
    submit_all(&client, &vec![first.clone(); 50]);
    assert!(alerts_on(&client, user).is_empty(), "replays use no budget");
    let mut is_warned = false;
    let is_refused = |_| {
        is_warned = alerts_on(&client, user) == ["growth_budget"];
        !is_recorded(&submit_all(&client, &[payroll()])[0])
    };
    let recorded = (1..100).position(is_refused).expect("the budget is used up");
    assert!(recorded > 10 && is_warned, "{recorded}");

    let payment = signed(&ledger, 1, vec![ledger.transfer(1, 2, 5)]);
    let refused = post_json(node.address(), &payment);
    assert!(refused.starts_with("HTTP/1.1 429") && refused.contains("log_bytes"), "{refused}");
    let wait_s = retry_wait_s(&refused).unwrap();
    assert!(refused.contains(&format!("retry-after: {wait_s}\r\n")), "{refused}");
    let singles = [payment.clone(), signed(&ledger, 1, vec![ledger.transfer(1, 0, 5)])];
    assert!(!submit_all(&client, &singles).iter().any(is_recorded));
    for outcome in submit_all(&client, &[first, keyed()]) {
        assert!(matches!(outcome, SubmitOutcome::Recorded { replayed: true, .. }), "{outcome:?}");
    }
    let rotate = Operation::RotateKeys { user, access: Access::Single(key(1).public()) };
    submit_ok(&client, &signed(&ledger, 1, vec![rotate, Operation::RevokeAuthority { user }]));
    submit_ok(&client, &sign_with(&ledger, 1, &[0], vec![ledger.transfer(1, 2, 5)]));
    submit_ok(&client, &signed(&ledger, 2, vec![ledger.transfer(2, 1, 5)]));

    clock.set(NOON + wait_s * 1_000);
    submit_ok(&client, &payment);
    assert!((0..2).any(|_| !is_recorded(&submit_all(&client, &[payroll()])[0])));
    set_budget(1 << 30);
    submit_ok(&client, &payroll());
    stop_and_audit(&ledger, node);
}

#[test]
fn an_alert_precedes_a_full_quota_and_the_failure_names_it() {
    let (ledger, _clock, node) = start(3);
    let (client, user) = (client(&node), ledger.users[1]);
    let limit = Operation::SetQuota { user, resource: Resource::Wallets, limit: Some(5) };
    submit_ok(&client, &signed(&ledger, 0, vec![limit]));
    let open = |number| signed(&ledger, 1, vec![Operation::CreateWallet { owner: user, number }]);
    for number in 1..=5 {
        submit_ok(&client, &open(number));
        assert_eq!(alerts_on(&client, user) == ["quota"], number >= 4, "{number}");
    }
    let failed = post_json(node.address(), &open(6));
    assert!(failed.contains("quota_exceeded") && failed.contains("quota wallets."), "{failed}");
    stop_and_audit(&ledger, node);
}

/// Submits a transaction as JSON, and returns the whole response.
fn post_json(address: SocketAddr, transaction: &SignedTransaction) -> String {
    let body = serde_json::to_string(transaction).unwrap();
    let mut stream = TcpStream::connect(address).unwrap();
    let headers = "content-type: application/json\r\nconnection: close";
    let head = format!("POST /v1/transactions HTTP/1.1\r\nhost: {address}\r\n{headers}");
    write!(stream, "{head}\r\ncontent-length: {}\r\n\r\n{body}", body.len()).unwrap();
    std::io::read_to_string(stream).unwrap()
}

#[test]
fn a_request_that_exceeds_the_work_of_a_block_continues_in_the_next() {
    let (ledger, _clock, node) = start(2);
    let check = Operation::Require { condition: Condition::NotBefore { time_ms: 0 } };
    // Each takes a little less than a tenth of a block's budget.
    let large: Vec<_> = (0..24).map(|_| signed(&ledger, 1, vec![check.clone(); 8_190])).collect();
    let mut per_block: BTreeMap<u64, usize> = BTreeMap::new();
    for outcome in submit_all(&client(&node), &large) {
        assert!(succeeded(&outcome), "{outcome:?}");
        let SubmitOutcome::Recorded { height, .. } = outcome else { unreachable!() };
        *per_block.entry(height).or_default() += 1;
    }
    assert!(per_block.values().all(|count| *count <= 11), "{per_block:?}");
    let metrics = get(node.address(), "/metrics").text();
    assert!(metrics.contains("kanjo_work_units_total 39"), "{metrics}");
    stop_and_audit(&ledger, node);
}

#[test]
fn a_wallet_with_dust_in_4100_tokens_is_read_and_proven_in_pages() {
    let (ledger, _clock, node) = start(2);
    let (client, wallet) = (client(&node), ledger.wallets[1]);
    let dust = |number: u32| {
        let create = Operation::CreateToken(CreateToken {
            symbol: format!("D{number}"),
            name: "Dust".to_owned(),
            decimals: 0,
            issuer: ledger.users[0],
            policy: Box::default(),
            grants: Vec::new(),
        });
        [create, Operation::Issue { token: TokenId(number), to: wallet, amount: Amount(1) }]
    };
    for numbers in [3..2_000, 2_000..4_103] {
        submit_ok(&client, &signed(&ledger, 0, numbers.flat_map(dust).collect()));
    }
    let all: Vec<TokenId> = (1..4_103).map(TokenId).collect();
    let view = client.wallet(wallet).unwrap();
    assert!(view.balances.iter().map(|held| held.token).eq(all.iter().copied()));
    assert_eq!(client.tokens().unwrap().len(), all.len());
    assert_eq!(client.token_by_symbol("D4000").unwrap().unwrap().id, TokenId(4_000));

    let (mut from, mut held) = (Some(TokenId(0)), Vec::new());
    while let Some(first) = from {
        let path = format!("/v1/proofs/wallets/{wallet}?from_token={first}");
        let Fact::Wallet { tokens, states, .. } = proven(&ledger, node.address(), &path) else {
            panic!("a wallet")
        };
        assert!(tokens.first == first && states.len() <= 1_000);
        held.extend(states.iter().map(|state| state.token));
        from = tokens.next();
    }
    assert_eq!(held, all);
    stop_and_audit(&ledger, node);
}

#[test]
fn within_the_disk_reserve_a_repeated_payment_still_gets_its_outcome() {
    let ledger = crate::common::TestLedger::new(3);
    let keyed = || {
        let draft = ledger.draft(1).operations([ledger.transfer(1, 2, 1)]).idempotency_key("k");
        draft.sign(&crate::common::key(1)).unwrap()
    };
    let (node, paid) = (ledger.start(), [ledger.pay(1, 2, 1), keyed()]);
    assert!(submit_all(&client(&node), &paid).iter().all(succeeded));
    node.stop().unwrap();

    let mut config = ledger.config();
    config.disk_reserve_bytes = Some(u64::MAX);
    let node = kanjo_node::start(config).unwrap();
    let is_refused = || !is_recorded(&submit_all(&client(&node), &[ledger.pay(1, 2, 1)])[0]);
    assert!((0..10_000).any(|_| is_refused()), "the reserve is never reached");
    for outcome in submit_all(&client(&node), &[&paid[..], &[keyed()]].concat()) {
        assert!(matches!(outcome, SubmitOutcome::Recorded { replayed: true, .. }), "{outcome:?}");
    }
    node.stop().unwrap();
}
