//! Rows that a customer may not read change none of its lists, cursors, counts and codes.

use crate::access::Bank;
use crate::common::money::{self, EUR, action, pay, signed, sorted};
use crate::common::{admin, request};
use kanjo_auth::{ApiKey, Scope};
use kanjo_types::label::LabelTarget;
use kanjo_types::money::{
    ActionRequest, AdminAction, Direction, FreezeTarget, Grant, Reason, Role,
};
use kanjo_types::record::RowKey;
use kanjo_types::transaction::Reserve;
use kanjo_types::{ActionId, Amount, Operation, PendingId, Policy, Table, TransactionId};
use serde_json::{Value, json};

const SUSPECT: usize = 3;
const GUARDIAN: usize = 4;

/// Starts a ledger in which users 1 and 2 freeze together.
fn start() -> Bank {
    let (ledger, _, node) = money::start(5);
    let bank = Bank { admin: admin(&ledger.data()), ledger, node };
    let ledger = &bank.ledger;
    let freezers = Grant { role: Role::Freezer, holders: sorted(ledger, &[1, 2]), threshold: 2 };
    money::create_token(ledger, &bank.admin, money::policy(ledger), vec![freezers]);
    name_guardian(&bank, SUSPECT, GUARDIAN);
    bank
}

fn run(bank: &Bank, author: usize, operation: Operation) -> TransactionId {
    money::submit_ok(&bank.admin, &signed(&bank.ledger, author, vec![operation]))
}

fn name_guardian(bank: &Bank, ward: usize, guardian: usize) {
    let holders = vec![bank.ledger.users[guardian]];
    let grant = Grant { role: Role::Guardian, holders, threshold: 1 };
    run(bank, ward, Operation::SetGuardians { grant, delay_ms: 0 });
}

fn propose_freeze(bank: &Bank, target: FreezeTarget) -> ActionId {
    let direction = Direction::Both;
    let freeze = AdminAction::Freeze { token: EUR, target, direction, until_ms: None };
    ActionId::derive(run(bank, 1, action(freeze, Vec::new())), 0, 0)
}

/// Returns the first page of one row of every list of the suspect, as the client sees it.
fn lists(bank: &Bank, key: &ApiKey) -> Vec<(String, Value)> {
    let ledger = &bank.ledger;
    let subjects = [ledger.users[SUSPECT].to_string(), ledger.wallets[SUSPECT].to_string()];
    let paths = Table::AUXILIARY.into_iter().flat_map(|table| {
        subjects.iter().map(move |of| format!("/v1/records/{}?of={of}&limit=1", table.name()))
    });
    let page = |path: String| {
        let page = bank.send(Some(key), "GET", &path).json();
        (path, page)
    };
    let counts = bank.send(Some(key), "GET", "/v1/status").json()["rows"].take();
    paths.map(page).chain([("counts".to_owned(), counts)]).collect()
}

#[track_caller]
fn assert_same(before: &[(String, Value)], after: &[(String, Value)]) {
    before.iter().zip(after).for_each(|(before, after)| assert_eq!(before, after));
}

#[test]
fn a_freeze_shows_to_its_target_only_once_it_is_done_and_never_to_a_guardian() {
    let bank = start();
    let (user, wallet) = (bank.ledger.users[SUSPECT], bank.ledger.wallets[SUSPECT]);
    let suspect = bank.key("suspect", &[Scope::ReadOwn], SUSPECT);
    let guardian = bank.key("guardian", &[Scope::ReadOwn], GUARDIAN);
    let guardian_before = lists(&bank, &guardian);
    let actions = |key: &ApiKey, of: &str| {
        let page = bank.send(Some(key), "GET", &format!("/v1/records/actions?of={of}")).json();
        let id = |view: &Value| view["record"]["id"].as_str().unwrap().parse().unwrap();
        page["records"].as_array().unwrap().iter().map(id).collect::<Vec<ActionId>>()
    };
    let all = bank.key("all", &[Scope::ReadAll], 0);
    for (target, of) in [
        (FreezeTarget::Wallet(wallet), wallet.to_string()),
        (FreezeTarget::User(user), user.to_string()),
    ] {
        let before = lists(&bank, &suspect);
        let [rejected, done] = [0, 1].map(|_| propose_freeze(&bank, target));
        run(&bank, 2, Operation::RejectAction { action: rejected });
        assert_same(&before, &lists(&bank, &suspect));
        run(&bank, 2, Operation::ApproveAction { action: done, evidence: Vec::new() });
        assert_eq!(actions(&suspect, &of), []);
        assert_eq!(actions(&all, &of), [done, rejected]);
    }
    assert_same(&guardian_before, &lists(&bank, &guardian));

    // The keys next to its own would name others who are frozen or suspended.
    let status = |key, path: String| bank.send(Some(key), "GET", &path).status;
    let (freeze, own) = (RowKey::freeze(EUR, FreezeTarget::User(user)).0, RowKey::user(user).0);
    for (path, expected) in [
        (format!("/v1/proofs/records/freezes/{freeze}"), 403),
        (format!("/v1/proofs/records/freezes/{freeze}?version=1"), 200),
        (format!("/v1/proofs/records/suspensions/{user}"), 403),
        (format!("/v1/proofs/records/revocations/{user}"), 403),
        (format!("/v1/proofs/ranges?of=attributes.{own}.{own}"), 403),
    ] {
        assert_eq!([status(&suspect, path.clone()), status(&all, path)], [expected, 200]);
    }
    bank.node.stop().unwrap();
}

/// Starts a ledger in which the suspect has put all of its money on hold for user 1.
fn start_with_hold() -> (Bank, PendingId) {
    let (ledger, _, node) = money::start(5);
    let bank = Bank { admin: admin(&ledger.data()), ledger, node };
    let policy = Policy { freezable: true, seizable: true, ..Policy::default() };
    money::create_token(&bank.ledger, &bank.admin, policy, Vec::new());
    let from = bank.ledger.wallets[SUSPECT];
    let balances = bank.admin.wallet(from).unwrap().balances;
    let hold = Reserve {
        token: EUR,
        from,
        to: bank.ledger.wallets[1],
        amount: Amount(balances.iter().find(|it| it.token == EUR).unwrap().balance.gain()),
        expires_ms: bank.admin.status().unwrap().time_ms + 3_600_000,
        agent: None,
        linked: false,
        reference: String::new(),
        tolerance: Amount::ZERO,
    };
    let id = PendingId::derive(run(&bank, SUSPECT, Operation::Reserve(hold)), 0, 0);
    (bank, id)
}

fn seize_one(bank: &Bank) -> AdminAction {
    let wallets = &bank.ledger.wallets;
    AdminAction::Seize {
        token: EUR,
        from: wallets[SUSPECT],
        to: wallets[0],
        amount: Amount(1),
        loss: None,
        value_date: None,
    }
}

#[test]
fn only_officers_read_the_reason_for_a_freeze_a_seizure_or_a_suspension() {
    let (bank, _) = start_with_hold();
    let (user, wallet) = (bank.ledger.users[SUSPECT], bank.ledger.wallets[SUSPECT]);
    let suspect = bank.key("suspect", &[Scope::ReadOwn], SUSPECT);
    let all = bank.key("all", &[Scope::ReadAll], 0);
    let reason = Reason { code: "LAUNDERING".to_owned(), reference: "report 17".to_owned() };
    let order = |action| Operation::Action {
        request: Box::new(ActionRequest { action, reason: reason.clone(), expires_ms: 0 }),
        evidence: Vec::new(),
    };
    let freeze = |target| {
        order(AdminAction::Freeze {
            token: EUR,
            target,
            direction: Direction::Both,
            until_ms: None,
        })
    };
    let mut paths = vec![
        "/v1/events?limit=1000".to_owned(),
        format!("/v1/users/{user}"),
        format!("/v1/records/actions?of={wallet}"),
        format!("/v1/records/suspensions?of={user}"),
        format!("/v1/records/suspensions/{user}/history"),
        format!("/v1/proofs/records/suspensions/{user}?version=1"),
    ];
    for operation in [
        order(seize_one(&bank)),
        freeze(FreezeTarget::Wallet(wallet)),
        freeze(FreezeTarget::Token),
        Operation::SuspendUser { user, reason: reason.clone() },
    ] {
        let is_action = matches!(operation, Operation::Action { .. });
        let id = run(&bank, 0, operation);
        paths.extend([format!("/v1/transactions/{id}"), format!("/v1/proofs/transactions/{id}")]);
        let action = format!("/v1/records/actions/{}", ActionId::derive(id, 0, 0));
        paths.extend(is_action.then_some(action));
    }
    let read = |key, path: &str| bank.send(Some(key), "GET", path).json().to_string();
    let shows =
        |key, path: &str| ["LAUNDERING", "report 17"].map(|it| read(key, path).contains(it));
    for path in &paths {
        assert_eq!([shows(&suspect, path), shows(&all, path)], [[false; 2], [true; 2]], "{path}");
    }
    let key = RowKey::freeze(EUR, FreezeTarget::Wallet(wallet)).0;
    let proof = format!("/v1/proofs/records/freezes/{key}?version=1");
    assert!(read(&suspect, &proof).contains("both") && shows(&suspect, &proof) == [false; 2]);
    let events = read(&suspect, &paths[0]);
    assert!(
        ["funds.seized", "wallet.frozen", "user.suspended"].iter().all(|it| events.contains(it))
    );
    bank.node.stop().unwrap();
}

#[test]
fn a_merchant_sees_that_its_hold_is_reduced_or_disputed() {
    let (bank, hold) = start_with_hold();
    let merchant = bank.key("merchant", &[Scope::ReadOwn], 1);
    let get = |path: &str| bank.send(Some(&merchant), "GET", path).json();
    let status = || {
        let view = get(&format!("/v1/holds/{hold}"));
        json!([view["status"], view["taken_minor"], view["is_disputed"]])
    };
    run(&bank, 0, action(seize_one(&bank), Vec::new()));
    assert_eq!(status(), json!(["held", "1", false]));
    let events = get("/v1/events?limit=1000");
    assert_eq!(events["events"].as_array().unwrap().last().unwrap()["type"], "hold.decreased");
    run(&bank, SUSPECT, Operation::RevokeAuthority { user: bank.ledger.users[SUSPECT] });
    assert_eq!(status(), json!(["held", "1", true]));
    bank.node.stop().unwrap();
}

#[test]
fn reversals_that_name_third_parties_and_former_wards_leave_no_gaps_in_a_list() {
    let bank = start();
    let (ledger, key) = (&bank.ledger, bank.key("suspect", &[Scope::ReadOwn], SUSPECT));
    let all = bank.key("all", &[Scope::ReadAll], 0);
    let payments = [1, 2].map(|from| run(&bank, from, pay(ledger, EUR, from, SUSPECT, 100)));
    // What has gone back of its own payments is the suspect's to see.
    let others = || {
        let mut lists = lists(&bank, &key);
        lists.retain(|(path, _)| !path.starts_with("/v1/records/refunds"));
        lists
    };
    let before = others();
    for original in payments {
        // With its fee, a payment moves money between three wallets.
        let path = format!("/v1/transactions/{original}/reversal-evidence");
        let evidence = serde_json::from_value(bank.send(Some(&all), "GET", &path).json()).unwrap();
        let reverse = crate::common::money::reversal(original, 2);
        run(&bank, 0, action(reverse, vec![evidence]));
    }
    for (ward, guardian) in [(1, SUSPECT), (2, SUSPECT), (1, 0), (2, 0)] {
        name_guardian(&bank, ward, guardian);
    }
    assert_same(&before, &others());
    bank.node.stop().unwrap();
}

#[test]
fn the_cursors_of_a_namespace_name_no_account_of_another() {
    let bank = start();
    let users = &bank.ledger.users;
    for (author, user) in users.iter().enumerate() {
        let (target, category) = (LabelTarget::User(*user), Some("gold".to_owned()));
        let metadata = Default::default();
        run(&bank, author, Operation::Label { target, external_id: None, category, metadata });
    }
    for user in users {
        let path = format!("/v1/users?namespace={user}&category=gold&limit=1");
        let page = request(bank.node.address(), "GET", &path, &[], b"").json();
        assert_eq!((&page["users"][0]["id"], &page["next_cursor"]), (&json!(user), &Value::Null));
    }
    bank.node.stop().unwrap();
}
