//! Tests of the record endpoints for every table: reads, history, lists by subject, and proofs.
#![allow(missing_docs)]
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing, clippy::panic)]

use crate::common;
use kanjo_types::transaction::Reserve;

use common::money::{
    EUR, FUNDS, LATER, action, assert_code, create_token, evidence, hex, list, pay, policy, proven,
    read, record, reserve, schedule, sign_with, signed, sorted, start, stop_and_audit, submit_ok,
};
use common::{NOON, TestLedger, VSM, client, get};
use kanjo_api::{HistoryPage, RecordPage};
use kanjo_client::Client;
use kanjo_proof::Fact;
use kanjo_types::money::{
    AdminAction, Direction, FreezeTarget, Grant, Leg, Role, Scope, attribute_commitment,
};
use kanjo_types::record::RowKey;
use kanjo_types::record::auxiliary::{BundleStatus, PendingStatus};
use kanjo_types::{
    ActionId, Amount, BundleId, ClaimId, Hash, Operation, PendingId, Record, ScheduleId,
    SignedTransaction, Table, TransactionId, UserId, WalletId,
};
use std::net::SocketAddr;

#[test]
fn lists_hold_the_rows_of_a_subject_newest_first() {
    let (ledger, clock, node) = start(4);
    let (client, address) = (client(&node), node.address());
    create_token(&ledger, &client, policy(&ledger), Vec::new());
    let [w0, w1, w2, w3] = ledger.wallets[..] else { panic!("four wallets") };
    let agent = ledger.users[3];
    let mut with_agent = reserve(&ledger, EUR, 1, 2, 5, NOON + 9_000);
    if let Operation::Reserve(Reserve { agent: agent_field, .. }) = &mut with_agent {
        *agent_field = Some(agent);
    }
    let three = vec![
        reserve(&ledger, EUR, 1, 2, 10, NOON + 5_000),
        reserve(&ledger, EUR, 2, 1, 20, NOON + 5_000),
        with_agent,
    ];
    let id = submit_ok(&client, &signed_by_two(&ledger, three));
    let ids: Vec<PendingId> = (1..4).map(|n| PendingId::derive(id, n, 0)).collect();
    let last = submit_ok(&client, &signed(&ledger, 2, vec![reserve(&ledger, EUR, 2, 3, 7, LATER)]));
    let last = PendingId::derive(last, 0, 0);
    // A row keeps the list position of its first version.
    submit_ok(
        &client,
        &signed(
            &ledger,
            2,
            vec![Operation::Post { pending: ids[0], amount: None, keep_rest: false }],
        ),
    );
    let listed = |of: &dyn std::fmt::Display, limit| {
        let pending_payments = list(address, "pending_payments", of, limit).into_iter();
        let pending_payments = pending_payments.map(|record| match record {
            Record::Pending(pending) => (pending.id, pending.status),
            other => panic!("{other:?}"),
        });
        pending_payments.collect::<Vec<_>>()
    };
    let open = PendingStatus::Open;
    let posted = PendingStatus::Posted { amount: Amount(10) };
    for limit in [1, 2, 3, 1_000] {
        let all = [(last, open), (ids[2], open), (ids[1], open), (ids[0], posted)];
        assert_eq!(listed(&w2, limit), all);
        assert_eq!(listed(&EUR, limit), all);
        assert_eq!(listed(&w1, limit), all[1..]);
        assert_eq!(listed(&w3, limit), [(last, open)]);
        assert_eq!(listed(&agent, limit), [(ids[2], open)]);
        assert_eq!(listed(&w0, limit), []);
        assert_eq!(listed(&VSM, limit), []);
        assert_eq!(listed(&ledger.users[1], limit), []);
    }
    clock.set(NOON + 5_001);
    common::wait_until("one expires", || listed(&w1, 9)[1].1 == PendingStatus::Expired);
    // A lost index is rebuilt from the log and gives the same results.
    let before = listed(&w2, 2);
    stop_and_audit(&ledger, node);
    std::fs::remove_dir_all(ledger.data().join("index")).expect("removed");
    let node = ledger.start_with_clock(clock);
    let again = list(node.address(), "pending_payments", w2, 3);
    let again = again.iter().map(|record| match record {
        Record::Pending(pending) => (pending.id, pending.status),
        other => panic!("{other:?}"),
    });
    assert_eq!(again.collect::<Vec<_>>(), before);
    stop_and_audit(&ledger, node);
}

fn signed_by_two(ledger: &TestLedger, operations: Vec<Operation>) -> SignedTransaction {
    sign_with(ledger, 1, &[2], operations)
}

/// The ids of one row in each auxiliary table.
struct SampleRows {
    pending: PendingId,
    bundle: BundleId,
    schedule: ScheduleId,
    action: ActionId,
    claim: ClaimId,
    reversed: TransactionId,
}

fn make_rows(ledger: &TestLedger, address: SocketAddr, client: &Client) -> SampleRows {
    let freezers = Grant { role: Role::Freezer, holders: sorted(ledger, &[1, 2]), threshold: 2 };
    create_token(ledger, client, policy(ledger), vec![freezers]);
    let id = submit_ok(client, &signed(ledger, 1, vec![reserve(ledger, EUR, 1, 2, 10, LATER)]));
    let pending = PendingId::derive(id, 0, 0);
    let leg = Leg {
        token: EUR,
        from: ledger.wallets[1],
        to: ledger.wallets[2],
        amount: Amount(1),
        reference: String::new(),
    };
    let bundle = Operation::ProposeBundle {
        parties: vec![ledger.users[2]],
        conditions: Vec::new(),
        legs: vec![leg],
        expires_ms: LATER,
    };
    let bundle = BundleId::derive(submit_ok(client, &signed(ledger, 1, vec![bundle])), 0, 0);
    let scheduled = schedule(ledger, EUR, 1, 3, LATER, 2);
    let schedule = ScheduleId::derive(submit_ok(client, &signed(ledger, 1, vec![scheduled])), 0, 0);
    let freeze = AdminAction::Freeze {
        token: EUR,
        target: FreezeTarget::Wallet(ledger.wallets[3]),
        direction: Direction::Incoming,
        until_ms: None,
    };
    let id = submit_ok(client, &signed(ledger, 1, vec![action(freeze, Vec::new())]));
    let order = ActionId::derive(id, 0, 0);
    let agree = Operation::ApproveAction { action: order, evidence: Vec::new() };
    submit_ok(client, &signed(ledger, 2, vec![agree]));
    let terms = AdminAction::SetTerms {
        token: EUR,
        wallet: ledger.wallets[1],
        approved: false,
        class: 0,
        credit: Amount(0),
        floor: Amount(500),
    };
    submit_ok(client, &signed(ledger, 0, vec![action(terms, Vec::new())]));
    let attribute = Operation::SetAttribute {
        user: ledger.users[1],
        name: "legal_name".to_owned(),
        commitment: attribute_commitment(&[7; 32], "legal_name", "Ann"),
    };
    submit_ok(client, &signed(ledger, 1, vec![attribute]));
    // Wallet 4 receives a payment, spends nearly everything, and owes the shortfall after the
    // reversal.
    let reversed = submit_ok(client, &signed(ledger, 2, vec![pay(ledger, EUR, 2, 4, 1_000)]));
    let all = pay(ledger, EUR, 4, 1, FUNDS + 500);
    submit_ok(client, &signed(ledger, 4, vec![all]));
    let proof = evidence(address, reversed);
    let reverse = crate::common::money::reversal(reversed, 2);
    submit_ok(client, &signed(ledger, 0, vec![action(reverse, vec![proof])]));
    let claims = list(address, "claims", ledger.wallets[4], 10);
    let [Record::Claim(claim)] = &claims[..] else { panic!("one claim: {claims:?}") };
    SampleRows { pending, bundle, schedule, action: order, claim: claim.id, reversed }
}

/// Returns the table, the key as written in URL paths, and the row key of one row in each table.
fn sample_keys(ledger: &TestLedger, rows: &SampleRows) -> Vec<(Table, String, RowKey)> {
    let state = RowKey::wallet_state(ledger.wallets[1], EUR);
    let authority = RowKey::authority(Scope::Token(EUR), Role::Freezer);
    let freeze = RowKey::freeze(EUR, FreezeTarget::Wallet(ledger.wallets[3]));
    let reversal = RowKey::reversal(rows.reversed, EUR);
    let attribute = RowKey::attribute(ledger.users[1], "legal_name");
    vec![
        (Table::Users, ledger.users[1].to_string(), RowKey::user(ledger.users[1])),
        (Table::Wallets, ledger.wallets[1].to_string(), RowKey::wallet(ledger.wallets[1])),
        (Table::Tokens, EUR.to_string(), RowKey::token(EUR)),
        (Table::WalletStates, hex(state), state),
        (Table::PendingPayments, rows.pending.to_string(), RowKey::item(rows.pending.0)),
        (Table::Bundles, rows.bundle.to_string(), RowKey::item(rows.bundle.0)),
        (Table::Schedules, rows.schedule.to_string(), RowKey::item(rows.schedule.0)),
        (Table::Authorities, hex(authority), authority),
        (Table::Actions, rows.action.to_string(), RowKey::item(rows.action.0)),
        (Table::Terms, hex(state), state),
        (Table::Freezes, hex(freeze), freeze),
        (Table::Reversals, hex(reversal), reversal),
        (Table::Claims, rows.claim.to_string(), RowKey::item(rows.claim.0)),
        (Table::Attributes, hex(attribute), attribute),
    ]
}

fn name(table: Table) -> String {
    serde_json::to_value(table).expect("json").as_str().expect("a name").to_owned()
}

#[test]
fn rows_of_every_table_can_be_read_traced_listed_and_proven() {
    let (ledger, _, node) = start(5);
    let (client, address) = (client(&node), node.address());
    let rows = make_rows(&ledger, address, &client);
    let sample_keys = sample_keys(&ledger, &rows);
    // The remaining tables are tested elsewhere: memberships in `cluster_api`, user tables and
    // netting limits in the ledger's tests, nettings in the terminal's, quotas and suspensions in
    // `quotas`, and the next four in `accounts` and `idempotency`. The zone tables are read, traced
    // and proven in `zones`, and those of contracts and bridges in the SDKs' tests and the guides.
    let mut tables: Vec<_> = sample_keys.iter().map(|(table, _, _)| *table).collect();
    tables.extend([Table::Memberships, Table::Relations, Table::Rows]);
    tables.extend([Table::Nettings, Table::NettingAccounts, Table::NettingLimits]);
    tables.extend([Table::Quotas, Table::Suspensions]);
    tables.extend([Table::Labels, Table::ExternalIds, Table::Refunds, Table::Closures]);
    tables.extend([Table::ZoneClients, Table::ZonePackets, Table::ZoneReceipts]);
    tables.extend([Table::ZonePermits, Table::Bindings, Table::MirrorTokens, Table::Mirrors]);
    tables.extend([Table::EvmAccounts, Table::EvmCode, Table::EvmStorage, Table::EvmReceipts]);
    tables.extend([Table::Bridges, Table::BridgeTokens, Table::BridgeTransfers]);
    // The guide to key recovery reads the first of these, and `payment_requests` the second.
    tables.extend([Table::Revocations, Table::PaymentRequests]);
    // These are read in `books` and `interbank`.
    tables.extend([Table::Books, Table::Categories, Table::Classifications, Table::Accruals]);
    tables.extend([Table::Closes, Table::InterbankAgreements, Table::WalletBanks]);
    // `kanjo import` reads this one.
    tables.push(Table::Origins);
    // Relayers and the check of the supply read these.
    tables.extend([Table::Channels, Table::ChannelPackets, Table::Routes]);
    assert_eq!(tables, Table::ALL);
    for (table, text, key) in &sample_keys {
        let table_name = name(*table);
        let view = record(address, &table_name, text);
        assert_eq!(view.record.table_and_key(), Some((*table, *key)), "{table_name}");
        assert_eq!(view.hash, view.record.hash());
        assert_eq!(record(address, &table_name, hex(*key)), view, "by its key too");
        let proof = format!("/v1/proofs/records/{table_name}/{text}");
        let fact = proven(&ledger, address, &proof);
        assert_eq!(fact, Fact::State { record: view.record.clone() }, "{table_name}");
        check_history(address, &table_name, text, &view.record);
        // Absent keys: one adjacent to this row, and one far from it.
        let mut adjacent = *key;
        adjacent.0.0[31] ^= 1;
        for key in [adjacent, RowKey(Hash([0x55; 32]))] {
            let answer = get(address, &format!("/v1/records/{table_name}/{}", hex(key)));
            assert_eq!(answer.status, 404, "{table_name}");
            let proof = format!("/v1/proofs/records/{table_name}/{}", hex(key));
            assert_eq!(proven(&ledger, address, &proof), Fact::Absence { table: *table, key });
        }
    }
    check_lists(&ledger, address, &rows);
    stop_and_audit(&ledger, node);
}

fn check_history(address: SocketAddr, table: &str, key: &str, newest: &Record) {
    let path = format!("/v1/records/{table}/{key}/history?limit=2");
    let (mut cursor, mut next) = (String::new(), newest.clone());
    loop {
        let page: HistoryPage = read(address, &format!("{path}{cursor}"));
        for view in &page.versions {
            assert_eq!(view.record.hash(), next.hash(), "{table}: linked back");
            if next.version() == 1 {
                assert_eq!(page.next_cursor, None);
                return;
            }
            let below =
                format!("/v1/records/{table}/{key}/history?before={}&limit=1", next.version());
            let below: HistoryPage = read(address, &below);
            next = below.versions[0].record.clone();
        }
        cursor = format!("&cursor={}", page.next_cursor.expect("earlier versions"));
    }
}

fn check_lists(ledger: &TestLedger, address: SocketAddr, rows: &SampleRows) {
    let [u0, u1, u2, ..] = ledger.users[..] else { panic!("users") };
    let count = |table: &str, of: &dyn std::fmt::Display| list(address, table, of, 2).len();
    assert_eq!(count("bundles", &u1), 1);
    assert_eq!(count("bundles", &u2), 1);
    assert_eq!(count("bundles", &u0), 0);
    assert_eq!(count("schedules", &ledger.wallets[3]), 1);
    assert_eq!(count("schedules", &EUR), 1);
    assert_eq!((count("authorities", &u1), count("authorities", &EUR)), (1, 1));
    assert_eq!(count("actions", &EUR), 3);
    assert_eq!((count("actions", &u0), count("actions", &u1), count("actions", &u2)), (2, 1, 0));
    assert_eq!(
        (count("actions", &ledger.wallets[3]), count("actions", &ledger.wallets[1])),
        (1, 1)
    );
    assert_eq!((count("terms", &ledger.wallets[1]), count("terms", &EUR)), (1, 1));
    assert_eq!((count("freezes", &ledger.wallets[3]), count("freezes", &EUR)), (1, 1));
    assert_eq!((count("claims", &ledger.wallets[2]), count("claims", &EUR)), (1, 1));
    assert_eq!((count("attributes", &u1), count("attributes", &u0)), (1, 0));
    let Record::Bundle(bundle) = record(address, "bundles", rows.bundle).record else {
        panic!("a bundle")
    };
    assert_eq!(bundle.status, BundleStatus::Open);
}

#[test]
fn new_holders_find_the_row_and_none_sees_it_twice() {
    let (ledger, _, node) = start(4);
    let (client, address) = (client(&node), node.address());
    create_token(&ledger, &client, policy(&ledger), Vec::new());
    let hold = |holders: &[usize]| {
        let grant = Grant { role: Role::Freezer, holders: sorted(&ledger, holders), threshold: 1 };
        submit_ok(
            &client,
            &signed(&ledger, 0, vec![action(AdminAction::SetRole { token: EUR, grant }, vec![])]),
        );
    };
    hold(&[1]);
    hold(&[2]);
    hold(&[1, 3]);
    for user in 1..4 {
        let found = list(address, "authorities", ledger.users[user], 1);
        let [Record::Authority(authority)] = &found[..] else { panic!("one: {found:?}") };
        assert_eq!(authority.links.version, 3);
        assert_eq!(authority.holders, sorted(&ledger, &[1, 3]));
    }
    assert_eq!(list(address, "authorities", EUR, 1).len(), 1);
    let token = client.token(EUR).expect("a token");
    let roles: Vec<Role> = token.authorities.iter().map(|authority| authority.role).collect();
    assert_eq!(roles, Role::TOKEN_ROLES);
    for authority in token.authorities {
        let freezer = authority.role == Role::Freezer;
        let holders = if freezer { sorted(&ledger, &[1, 3]) } else { vec![ledger.users[0]] };
        assert_eq!((authority.holders, authority.threshold), (holders, 1));
    }
    stop_and_audit(&ledger, node);
}

#[test]
fn missing_rows_and_invalid_requests_get_specific_error_codes() {
    let (ledger, _, node) = start(2);
    let address = node.address();
    let absent = "11".repeat(32);
    let item = [7u8; 16];
    let cases = [
        ("users", UserId(item).to_string(), "unknown_user"),
        ("wallets", WalletId(item).to_string(), "unknown_wallet"),
        ("tokens", "77".to_owned(), "unknown_token"),
        ("wallet_states", absent.clone(), "unknown_state"),
        ("pending_payments", PendingId(item).to_string(), "unknown_pending"),
        ("bundles", BundleId(item).to_string(), "unknown_bundle"),
        ("schedules", ScheduleId(item).to_string(), "unknown_schedule"),
        ("authorities", absent.clone(), "unknown_record"),
        ("actions", ActionId(item).to_string(), "unknown_action"),
        ("terms", absent.clone(), "unknown_record"),
        ("freezes", absent.clone(), "unknown_record"),
        ("reversals", absent.clone(), "unknown_record"),
        ("claims", ClaimId(item).to_string(), "unknown_claim"),
        ("attributes", absent.clone(), "unknown_attribute"),
    ];
    for (table, key, code) in &cases {
        for end in ["", "/history"] {
            let answer = get(address, &format!("/v1/records/{table}/{key}{end}"));
            assert_code(&answer, 404, code);
            assert!(!answer.field().is_empty());
        }
        // Invalid keys: garbage, a malformed id and a truncated key.
        for wrong in ["zz", "kju1xyz", &absent[..62]] {
            for path in ["records", "proofs/records"] {
                let answer = get(address, &format!("/v1/{path}/{table}/{wrong}"));
                assert_code(&answer, 400, "bad_request");
                assert_eq!(answer.field(), "key");
            }
        }
        for bound in ["00", "ff"] {
            let proof = format!("/v1/proofs/records/{table}/{}", bound.repeat(32));
            assert_code(&get(address, &proof), 400, "bad_request");
        }
    }
    let user = ledger.users[0];
    let bad = [
        (format!("/v1/records/nothing?of={user}"), "table"),
        (format!("/v1/records/transactions?of={user}"), "table"),
        (format!("/v1/records/wallets?of={user}"), "table"),
        (format!("/v1/records/nothing/{absent}"), "table"),
        (format!("/v1/proofs/records/nothing/{absent}"), "table"),
        ("/v1/records/actions".to_owned(), "of"),
        ("/v1/records/actions?of=".to_owned(), "of"),
        ("/v1/records/actions?of=me".to_owned(), "of"),
        ("/v1/records/actions?of=-1".to_owned(), "of"),
        ("/v1/records/actions?of=kju1xyz".to_owned(), "of"),
        ("/v1/records/actions?of=kjw1xyz".to_owned(), "of"),
        (format!("/v1/records/actions?of={user}&limit=x"), "limit"),
        (format!("/v1/records/actions?of={user}&cursor=x"), "cursor"),
        (format!("/v1/records/actions?of={user}&cursor=1.2"), "cursor"),
        (format!("/v1/records/actions?of={user}&cursor=1.2.3.4"), "cursor"),
        (format!("/v1/records/users/{user}/history?cursor=9.9"), "cursor"),
        (format!("/v1/records/users/{user}/history?cursor=x"), "cursor"),
        ("/v1/transactions/00/reversal-evidence".to_owned(), "id"),
    ];
    for (path, field) in bad {
        let answer = get(address, &path);
        assert_code(&answer, 400, "bad_request");
        assert_eq!(answer.field(), field, "{path}");
    }
    let unknown = get(address, &format!("/v1/transactions/{absent}/reversal-evidence"));
    assert_code(&unknown, 404, "unknown_transaction");
    assert_code(&get(address, "/v1/records/actions?of=1&limit=0"), 400, "bad_request");
    for limit in ["1", "1000000"] {
        let page: RecordPage = read(address, &format!("/v1/records/actions?of=1&limit={limit}"));
        assert_eq!(page.records, []);
    }
    let page: RecordPage = read(address, "/v1/records/actions?of=1&cursor=0.0.0");
    assert_eq!((page.records.len(), page.next_cursor), (0, None));
    stop_and_audit(&ledger, node);
}
