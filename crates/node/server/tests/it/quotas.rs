//! Tests of quotas, suspension, the work budget of a block and wallets with many balances.

use crate::common::money::{
    list, proven, record, schedule, signed, start, stop_and_audit, submit_ok,
};
use crate::common::{NOON, VSM, client, get, is_recorded, submit_all, succeeded};
use kanjo_api::SubmitOutcome;
use kanjo_proof::Fact;
use kanjo_types::money::{Condition, Reason};
use kanjo_types::quota::{Quotas, Resource};
use kanjo_types::transaction::CreateToken;
use kanjo_types::{Amount, Operation, Record, TokenId};
use std::collections::BTreeMap;

#[test]
fn a_users_quotas_and_suspension_are_shown_and_proven() {
    let (ledger, _clock, node) = start(3);
    let (client, address, user) = (client(&node), node.address(), ledger.users[1]);
    assert!(client.user(ledger.users[0]).unwrap().quotas.is_none(), "an operator has none");
    assert_eq!(client.user(user).unwrap().quotas.unwrap().limits, Quotas::DEFAULT);
    submit_ok(&client, &signed(&ledger, 1, vec![schedule(&ledger, VSM, 1, 2, NOON + 1_000, 3)]));
    let reason = Reason { code: "FLOODING".to_owned(), reference: String::new() };
    let limit = Operation::SetQuota { user, resource: Resource::Schedules, limit: Some(7) };
    let suspend = Operation::SuspendUser { user, reason: reason.clone() };
    submit_ok(&client, &signed(&ledger, 0, vec![limit, suspend]));

    let view = client.user(user).unwrap();
    let quotas = view.quotas.unwrap();
    assert_eq!((quotas.used.schedules, quotas.limits.schedules), (1, 7));
    assert_eq!(view.suspension.unwrap().reason, reason);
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
