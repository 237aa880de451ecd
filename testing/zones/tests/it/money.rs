//! Bindings, charges, recalls and syncs, and that no other rule gets at zone money.

use crate::economy::{
    Business, Economy, FEE, FUNDS, Financial, GOODS, MAKER, PLAIN, YEN, action, create_token,
    freeze, import, interest, keys_of, leg, mirror_of, open_books, partial_reversal, policy,
    reason, refund, reversal, rows, state, terms, transfer, unfreeze, zone,
};
use kanjo_ledger::{BlockContext, prepare_value, verify};
use kanjo_types::ResultCode::{self, *};
use kanjo_types::journal::Side::Credit;
use kanjo_types::money::{AdminAction, Direction, FreezeTarget, Grant, OnInsufficientFunds, Role};
use kanjo_types::netting::{NettingMember, NettingTimeouts};
use kanjo_types::outcome::Refusal;
use kanjo_types::split::{Portion, SplitPart};
use kanjo_types::transaction::{RequestPayment, Reserve, Schedule, Split};
use kanjo_types::zone::binding::{BINDINGS_MAX, SyncStatus, zone_wallet_number};
use kanjo_types::zone::order::{Payee, ZoneOperation};
use kanjo_types::{
    Amount, Hash, Operation, Policy, Record, Table, TokenId, TransactionBody, UserId, WalletId,
};
use kanjo_zone_sim::fixtures::{GOVERNOR, RELAYER, START_MS, key};

#[test]
fn charges_and_recalls_are_free_and_reach_the_mirror() {
    let mut zones = Economy::charged();
    assert_eq!(zones.balances("ann", YEN), [FUNDS - 1_000, 1_000, 1_000]);
    zones.ok(Financial, &["ann"], zones.recall("ann", YEN, Some(300)));
    zones.ok(Financial, &["ann"], zones.charge("ann", YEN, 50));
    assert_eq!(zones.balances("ann", YEN), [FUNDS - 750, 750, 1_000]);
    zones.sync();
    assert_eq!(zones.balances("ann", YEN), [FUNDS - 750, 750, 750]);
    assert_eq!(zones.bz.ledger.circulating(mirror_of(YEN)), 750);
    zones.ok(Financial, &["ann"], zones.recall("ann", YEN, None));
    zones.sync();
    assert_eq!(zones.balances("ann", YEN), [FUNDS, 0, 0]);
}

#[test]
fn each_step_needs_its_signer_and_the_step_before() {
    let mut zones = Economy::charged();
    for (side, name, operation, code) in [
        (Financial, "ann", zones.allow(YEN, false), NotIssuer),
        (Financial, "ann", zones.bind("cat", YEN), NotWalletOwner),
        (Financial, "ann", zones.bind("ann", YEN), AlreadyBound),
        (Financial, "ann", zones.bind("ann", TokenId(9)), UnknownToken),
        (Financial, "cat", zones.charge("cat", YEN, 1), NotBound),
        (Financial, "bob", zones.charge("ann", YEN, 1), NotWalletOwner),
        (Financial, "bob", zones.recall("ann", YEN, None), NotWalletOwner),
        (Financial, "ann", zones.charge("ann", YEN, FUNDS), InsufficientFunds),
        (Financial, "ann", zones.recall("ann", YEN, Some(1_001)), InsufficientFunds),
        (Financial, "bob", zones.recall("bob", YEN, None), InsufficientFunds),
        (Business, MAKER, zones.mirror_token(TokenId(7), "NEW", 0, 1), NotPermitted),
        (Business, GOVERNOR, zones.mirror_token(TokenId(7), "GOODS", 0, 1), SymbolTaken),
        (Business, GOVERNOR, zones.mirror_token(YEN, "YEN", 2, 1), MirrorDiffers),
        (Business, "ann", zones.bind("ann", YEN), UnknownZone),
    ] {
        assert_eq!(zones.code(side, &[name], operation.clone()), code, "{operation:?}");
    }
}

#[test]
fn malformed_operations_are_refused() {
    let mut zones = Economy::charged();
    let (client, ann) = (zones.client(Financial), Payee::User(zones.fz.user("ann")));
    let legs = |count, to| vec![leg(GOODS, zones.bz.wallet(MAKER), to, 1); count];
    for (operation, refusal) in [
        (zones.charge("ann", YEN, 0), Refusal::ZeroAmount),
        (zones.recall("ann", YEN, Some(0)), Refusal::ZeroAmount),
        (zones.purchase(0, Vec::new()), Refusal::ZeroAmount),
        (zones.order(("ann", ann), YEN, (1, 0), Vec::new()), Refusal::SameWallet),
        (zones.purchase(1, legs(1, zones.bz.wallet(MAKER))), Refusal::SameWallet),
        (zones.purchase(1, legs(17, zones.mirror_wallet("ann"))), Refusal::InvalidZoneMoney),
        (zone(ZoneOperation::Sync { client, bindings: Vec::new() }), Refusal::InvalidZoneMoney),
    ] {
        assert_eq!(zones.run(Financial, &["ann"], operation).unwrap_err().refusal, refusal);
    }
}

#[test]
fn a_user_has_a_bounded_number_of_bindings() {
    let mut zones = Economy::charged();
    let mut binds = Vec::new();
    for number in 1..BINDINGS_MAX {
        let token = create_token(&mut zones.fz, &format!("T{number}"), Policy::default(), &[]);
        binds.extend([zones.allow(token, true), zones.bind("ann", token)]);
    }
    let mut run = |operations: &[Operation]| {
        zones.fz.run(&["ann", GOVERNOR], operations.to_vec()).unwrap().result
    };
    let (fitting, last) = binds.split_at(binds.len() - 2);
    assert_eq!([run(&binds), run(fitting), run(last)], [TooManyBindings, Ok, TooManyBindings]);
    zones.ok(Financial, &["ann"], zones.rotation("ann"));
    assert_eq!(zones.fz.ledger.due_syncs(zones.client(Financial), 0).count(), BINDINGS_MAX);
}

#[test]
fn a_recall_needs_no_permit_slot_or_active_client() {
    let mut zones = Economy::new(1, 1);
    for name in ["ann", "bob"] {
        zones.ok(Financial, &[name], zones.bind(name, YEN));
        zones.ok(Financial, &[name], zones.charge(name, YEN, 100));
    }
    zones.ok(Financial, &[RELAYER], zones.due_syncs().unwrap());
    assert_eq!(zones.code(Financial, &[RELAYER], zones.due_syncs().unwrap()), ZoneBusy);
    zones.ok(Financial, &[GOVERNOR], zones.allow(YEN, false));
    zones.advance(15 * 86_400_000);
    assert_eq!(zones.code(Financial, &[RELAYER], zones.due_syncs().unwrap()), ZoneExpired);
    assert_eq!(zones.code(Financial, &["ann"], zones.charge("ann", YEN, 1)), ZoneNotAllowed);
    assert_eq!(zones.code(Financial, &["cat"], zones.bind("cat", YEN)), ZoneNotAllowed);
    zones.ok(Financial, &["ann"], zones.recall("ann", YEN, None));
    assert_eq!(zones.balances("ann", YEN), [FUNDS, 0, 0]);
}

#[test]
fn a_recall_fills_the_home_wallet_up_to_its_balance_limit() {
    let mut zones = Economy::charged();
    let home = zones.fz.wallet("ann");
    zones.ok(Financial, &[GOVERNOR], terms(YEN, home, false, 1));
    zones.ok(Financial, &["cat"], transfer(YEN, zones.fz.wallet("cat"), home, 2_900));
    assert_eq!(zones.code(Financial, &["ann"], zones.recall("ann", YEN, None)), BalanceLimit);
    zones.ok(Financial, &["ann"], zones.recall("ann", YEN, Some(100)));
    assert_eq!(zones.balances("ann", YEN)[..2], [12_000, 900]);
}

#[test]
fn a_freeze_stops_charges_and_recalls_in_its_direction() {
    use Direction::{Incoming, Outgoing};
    let mut zones = Economy::charged();
    let (home, bound) = (zones.fz.wallet("ann"), zones.zone_wallet("ann"));
    for (target, direction, charge, recall) in [
        (FreezeTarget::Wallet(home), Outgoing, SourceFrozen, Ok),
        (FreezeTarget::Wallet(home), Incoming, Ok, TargetFrozen),
        (FreezeTarget::Wallet(bound), Outgoing, Ok, SourceFrozen),
        (FreezeTarget::Wallet(bound), Incoming, TargetFrozen, Ok),
        (FreezeTarget::User(zones.fz.user("ann")), Outgoing, SourceFrozen, SourceFrozen),
        (FreezeTarget::Token, Incoming, TokenFrozen, TokenFrozen),
    ] {
        zones.ok(Financial, &[GOVERNOR], freeze(YEN, target, direction));
        assert_eq!(zones.code(Financial, &["ann"], zones.charge("ann", YEN, 1)), charge);
        assert_eq!(zones.code(Financial, &["ann"], zones.recall("ann", YEN, Some(1))), recall);
        zones.ok(Financial, &[GOVERNOR], unfreeze(&zones.fz, YEN, target));
    }
}

/// Returns every operation in which a user pays, for one payment.
fn payments(token: TokenId, from: WalletId, to: WalletId, party: UserId) -> Vec<Operation> {
    let (amount, reference, later_ms) = (Amount(1), String::new, START_MS + 60_000);
    let schedule = |on_insufficient_funds| {
        Operation::Schedule(Schedule {
            token,
            from,
            to,
            amount,
            first_ms: later_ms,
            every: None,
            times: None,
            on_insufficient_funds,
            reference: reference(),
        })
    };
    let (expires_ms, legs) = (later_ms, vec![leg(token, from, to, 1)]);
    let (agent, linked) = (None, false);
    vec![
        transfer(token, from, to, 1),
        Operation::Reserve(Reserve {
            token,
            from,
            to,
            amount,
            expires_ms,
            agent,
            linked,
            reference: reference(),
            tolerance: Amount::ZERO,
        }),
        Operation::Split(Split {
            token,
            from,
            amount: Some(amount),
            parts: vec![SplitPart { to, portion: Portion::Remainder }],
            reference: reference(),
        }),
        schedule(OnInsufficientFunds::Skip),
        schedule(OnInsufficientFunds::Wait { priority: 0 }),
        Operation::ProposeBundle { parties: vec![party], conditions: Vec::new(), legs, expires_ms },
    ]
}

/// Returns every operation in which an issuer changes the supply of a token without books.
fn issuer_operations(token: TokenId, wallet: WalletId) -> Vec<Operation> {
    let amount = Amount(1);
    vec![
        Operation::Issue { token, to: wallet, amount },
        Operation::Redeem { token, from: wallet, amount },
        action(AdminAction::Issue { token, to: wallet, amount }),
    ]
}

#[test]
fn no_ordinary_operation_takes_a_zone_wallet() {
    let mut zones = Economy::charged();
    let (bank, owner) = (zones.fz.user(GOVERNOR), zones.fz.user("ann"));
    let (home, wallet) = (zones.fz.wallet("ann"), zones.zone_wallet("ann"));
    let mut with_fee = policy(&zones.fz);
    with_fee.fee.as_mut().unwrap().receiver = wallet;
    let mut operations = vec![
        Operation::CloseWallet { wallet: zones.zone_wallet("ann") },
        Operation::CreateWallet { owner, number: zone_wallet_number(zones.client(Business)) },
        terms(YEN, wallet, false, 1),
        action(AdminAction::SetPolicy { token: YEN, policy: Box::new(with_fee) }),
    ];
    let unbound = create_token(&mut zones.fz, "OTHER", Policy::default(), &["ann"]);
    for token in [PLAIN, YEN, unbound] {
        operations.extend(payments(token, home, wallet, bank));
        operations.extend(payments(token, wallet, home, bank));
        zones.ok(Financial, &[GOVERNOR], open_books(token));
        operations.extend(issuer_operations(token, wallet));
        operations.push(interest(&zones.fz, token, (home, Credit), wallet, 1));
        operations.push(import(&zones.fz, token, wallet, &[Credit], 1));
        operations.push(payment_request(token, wallet));
    }
    for operation in operations {
        let code = zones.code(Financial, &["ann", GOVERNOR], operation.clone());
        assert_eq!(code, ZoneWallet, "{operation:?}");
    }
    let transaction = zones.sign(
        Financial,
        &["cat"],
        vec![
            zones.bind("cat", YEN),
            transfer(YEN, zones.fz.wallet("cat"), zones.zone_wallet("cat"), 1),
        ],
    );
    assert_eq!(zones.fz.block(&[transaction])[0].as_ref().unwrap().result, ZoneWallet);
}

fn payment_request(token: TokenId, to: WalletId) -> Operation {
    let (amount, expires_ms, reference) = (Amount(1), START_MS + 60_000, String::new());
    Operation::RequestPayment(RequestPayment { token, to, amount, expires_ms, reference })
}

#[test]
fn a_restricted_dry_run_refuses_another_users_zone_wallet() {
    let zones = Economy::charged();
    let (chain, from, to) = (&zones.fz, zones.fz.wallet("bob"), zones.zone_wallet("ann"));
    let block = BlockContext { height: chain.blocks.len() as u64, time_ms: chain.time_ms };
    let body = TransactionBody {
        version: 1,
        chain: chain.id(),
        author: chain.user("bob"),
        valid_until_ms: chain.time_ms,
        salt: 0,
        operations: vec![transfer(YEN, from, to, 1)],
        idempotency_key: None,
    };
    let outcome = chain.ledger.dry_run(block, &body, &[], true).unwrap();
    assert_eq!(outcome.failure, Some((ZoneWallet, 0)));
}

#[test]
fn no_ordinary_operation_moves_mirror_money() {
    let mut zones = Economy::charged();
    let (token, from, to) =
        (mirror_of(YEN), zones.mirror_wallet("ann"), zones.mirror_wallet("bob"));
    let payments = payments(token, from, to, zones.bz.user(GOVERNOR));
    for operation in [
        payments,
        issuer_operations(token, from),
        vec![payment_request(token, from), open_books(token)],
    ]
    .concat()
    {
        let code = zones.code(Business, &["ann", GOVERNOR], operation.clone());
        assert_eq!(code, MirrorToken, "{operation:?}");
    }
    let as_goods = zones.purchase(1, vec![leg(mirror_of(PLAIN), from, to, 1)]);
    assert_eq!(zones.code(Business, &["ann"], as_goods), MirrorToken);
    let frozen = freeze(token, FreezeTarget::Token, Direction::Both);
    assert_eq!(zones.code(Business, &[GOVERNOR], frozen), PolicyForbids);
    zones.ok(Business, &[MAKER], transfer(GOODS, zones.bz.wallet(MAKER), from, 1));
    zones.ok(Business, &["ann"], transfer(GOODS, from, to, 1));
}

#[test]
fn no_netting_takes_zone_money() {
    let mut zones = Economy::charged();
    for (side, token, from, code) in [
        (Financial, PLAIN, zones.zone_wallet("ann"), NotMemberWallet),
        (Business, mirror_of(PLAIN), zones.mirror_wallet("ann"), MirrorToken),
    ] {
        let member = |name| NettingMember {
            user: zones.user(side, name),
            key: key(name).public(),
            agreement_key: [9; 32],
        };
        let members = vec![member("ann"), member("bob")];
        let timeouts = NettingTimeouts { gathering_ms: 100, proving_ms: 100, round_ms: 1_000 };
        let create = Operation::CreateNetting { token, context: Hash::ZERO, members, timeouts };
        zones.ok(side, &[GOVERNOR], create);
        let Some(Record::Netting(netting)) = rows(&zones[side], Table::Nettings).next() else {
            panic!("no netting")
        };
        let (netting, amount) = (netting.id, Amount(1));
        let pay_in = Operation::PayIntoNetting { netting, member: 0, from, amount };
        assert_eq!(zones.code(side, &["ann"], pay_in), code);
    }
}

#[test]
fn an_order_is_refunded_only_in_the_financial_zone_and_the_mirrors_follow() {
    let mut zones = Economy::charged();
    for (name, payee) in
        [("cat", Payee::Wallet(zones.fz.wallet("cat"))), ("bob", Payee::User(zones.fz.user("bob")))]
    {
        zones.ok(Business, &["ann"], zones.order(("ann", payee), PLAIN, (9, 0), Vec::new()));
        let settlement = zones.fz.relay_from(&zones.bz);
        for (amount, code) in [(4, Ok), (6, RefundExceedsPayment)] {
            assert_eq!(
                zones.code(Financial, &[name], refund(&zones.fz, &settlement, 0, amount)),
                code
            );
        }
        let delivery = zones.bz.relay_from(&zones.fz);
        if name == "bob" {
            assert_eq!(
                zones.code(Business, &[name], refund(&zones.bz, &delivery, 0, 1)),
                MirrorToken
            );
        }
    }
    zones.sync();
    assert_eq!(zones.balances("ann", PLAIN)[1..], [990; 2]);
    assert_eq!(zones.balances("bob", PLAIN)[1..], [5; 2]);
    assert_eq!(zones.balances("cat", PLAIN)[0], FUNDS + 5);
}

#[test]
fn a_batch_of_simple_transfers_takes_no_zone_money() {
    let mut zones = Economy::charged();
    zones.ok(Financial, &["bob"], zones.charge("bob", PLAIN, 5));
    let transfers = [
        ("ann", zones.zone_wallet("ann"), zones.fz.wallet("ann")),
        ("bob", zones.fz.wallet("bob"), zones.zone_wallet("bob")),
        ("cat", zones.fz.wallet("cat"), zones.fz.wallet("dan")),
    ];
    let mut batch = Vec::new();
    for (name, from, to) in transfers {
        let signed = zones.sign(Financial, &[name], vec![transfer(PLAIN, from, to, 1)]);
        batch.push((prepare_value(&signed, zones.fz.id()).unwrap(), None));
    }
    let block = BlockContext { height: zones.fz.blocks.len() as u64, time_ms: zones.fz.time_ms };
    let ledger = &mut zones.fz.ledger;
    ledger.look_up(&mut batch);
    let verified: Vec<_> = verify(batch).into_iter().flatten().collect();
    ledger.state_mut().begin_block(block);
    // A failure ends its batch.
    for (position, rest) in [(0, &verified[..]), (1, &verified[1..])] {
        let entries = ledger.execute_batch(block, position, rest.iter()).into_iter().flatten();
        assert_eq!(entries.map(|entry| entry.result).collect::<Vec<_>>(), [ZoneWallet]);
    }
}

#[test]
fn reversals_claims_and_interest_reach_the_mirror() {
    let mut zones = Economy::charged();
    zones.ok(Business, &["ann"], zones.purchase(600, Vec::new()));
    let settlement = zones.fz.relay_from(&zones.bz);
    zones.finish();
    zones.ok(Financial, &["bob"], zones.recall("bob", YEN, Some(200)));
    zones.ok(Financial, &[GOVERNOR], reversal(&zones.fz, YEN, &settlement));
    zones.sync();
    // What Bob had recalled comes from his home wallet.
    assert_eq!(zones.balances("ann", YEN)[1..], [1_000, 1_000]);
    assert_eq!(zones.balances("bob", YEN)[1..], [0, 0]);
    assert!(rows(&zones.fz, Table::Claims).next().is_none());

    // What that lacks too is a claim against it, which stops a charge.
    zones.ok(Business, &["ann"], zones.purchase(600, Vec::new()));
    let settlement = zones.fz.relay_from(&zones.bz);
    zones.finish();
    zones.ok(Financial, &["bob"], zones.recall("bob", YEN, Some(200)));
    let (from, to) = (zones.fz.wallet("bob"), zones.fz.wallet("ann"));
    let amount = Amount(zones.balances("bob", YEN)[0] - FEE);
    let transfer =
        |from, to| Operation::Transfer { token: YEN, from, to, amount, reference: String::new() };
    zones.ok(Financial, &["bob"], transfer(from, to));
    zones.ok(Financial, &[GOVERNOR], reversal(&zones.fz, YEN, &settlement));
    zones.sync();
    assert_eq!(zones.balances("ann", YEN)[1..], [800, 800]);
    zones.ok(Financial, &["ann"], transfer(to, from));
    assert_eq!(zones.code(Financial, &["bob"], zones.charge("bob", YEN, 1)), ClaimOpen);
    let Some(Record::Claim(claim)) = rows(&zones.fz, Table::Claims).next() else {
        panic!("no claim")
    };
    assert_eq!((claim.debtor, claim.amount), (from, Amount(200)));
    zones.ok(Financial, &[RELAYER], Operation::SettleClaim { claim: claim.id });
    let (to, amount) = (zones.fz.wallet(GOVERNOR), Amount(10));
    zones.ok(Financial, &[GOVERNOR], Operation::Issue { token: YEN, to, amount });
    zones.ok(Financial, &[GOVERNOR], open_books(YEN));
    let earner = (zones.zone_wallet("ann"), Credit);
    zones.ok(Financial, &[GOVERNOR], interest(&zones.fz, YEN, earner, to, 10));
    zones.sync();
    assert_eq!(zones.balances("ann", YEN)[1..], [1_010, 1_010]);
}

#[test]
fn an_older_sync_undoes_neither_totals_nor_keys() {
    let mut zones = Economy::charged();
    let mut evidence = Vec::new();
    for change in [zones.charge("ann", PLAIN, 5), zones.recall("ann", YEN, Some(7))] {
        zones.ok(Financial, &["ann"], change);
        zones.ok(Financial, &["ann"], zones.rotation("ann"));
        zones.ok(Financial, &[RELAYER], zones.due_syncs().unwrap());
        evidence.push(zones.fz.evidence_for(&zones.bz, &[Table::ZonePackets]));
    }
    // Slots 4 and 5 hold the first two syncs, and slot 7 the second one in yen.
    let slot = kanjo_types::record::RowKey::slot(zones.client(Financial), 7);
    evidence[1].proof = zones.fz.prove(&[(Table::ZonePackets, slot, slot)]);
    for evidence in evidence.iter().rev() {
        assert_eq!(zones.bz.submit(&zones.fz, evidence).unwrap().result, Ok);
    }
    assert_eq!([PLAIN, YEN].map(|token| zones.balances("ann", token)[2]), [1_005, 993]);
    let user = zones.bz.ledger.users().get(&zones.user(Business, "ann")).unwrap();
    assert_eq!(user.access, keys_of("ann", 2).0);
}

#[test]
fn a_refused_sync_is_sent_again_ever_more_slowly() {
    let mut zones = Economy::charged();
    let [unmirrored, coarse] =
        ["A", "B"].map(|symbol| create_token(&mut zones.fz, symbol, Policy::default(), &["ann"]));
    zones.ok(Business, &[GOVERNOR], zones.mirror_token(coarse, "B", 2, 100));
    zones.ok(Business, &[GOVERNOR], zones.mirror_token(YEN, "YEN", 0, 2));
    let wanted = [
        ("ann", unmirrored, NotMirrored),
        ("ann", coarse, MirrorDiffers),
        ("cat", YEN, MirrorLimit),
    ];
    for (name, token, _) in wanted {
        zones.ok(Financial, &[GOVERNOR], zones.allow(token, true));
        zones.ok(Financial, &[name], zones.bind(name, token));
    }
    let status = |zones: &Economy, name, token| -> (SyncStatus, Option<ResultCode>) {
        zones.binding(zones.fz.user(name), token).map(|it| (it.status, it.error)).unwrap()
    };
    for delay_ms in [1_000, 2_000, 4_000] {
        zones.sync();
        let due = SyncStatus::Due(zones.fz.time_ms + delay_ms);
        for (name, token, code) in wanted {
            assert_eq!(status(&zones, name, token), (due, Some(code)));
        }
        zones.advance(delay_ms);
    }
    assert!(zones.bz.ledger.users().get(&zones.user(Business, "cat")).is_none());
    zones.ok(Business, &[GOVERNOR], zones.mirror_token(YEN, "YEN", 0, 3));
    zones.sync();
    assert_eq!(status(&zones, "cat", YEN), (SyncStatus::Synced, None));
}

#[test]
fn a_mirror_users_keys_follow_the_financial_zone_only() {
    let mut zones = Economy::charged();
    let (owner, mirror) = (zones.fz.user("ann"), zones.user(Business, "ann"));
    let guardians = |guardian| Operation::SetGuardians {
        grant: Grant { role: Role::Guardian, holders: vec![guardian], threshold: 1 },
        delay_ms: 0,
    };
    let rotation = Operation::RotateKeys { user: mirror, access: keys_of("ann", 1).0 };
    assert_eq!(zones.code(Business, &["ann"], rotation), MirrorUser);
    assert_eq!(zones.code(Business, &["ann"], guardians(zones.bz.user(MAKER))), MirrorUser);

    zones.ok(Financial, &["ann"], guardians(zones.fz.user("bob")));
    let access = Box::new(keys_of("ann", 1).0);
    let recovery =
        zones.ok(Financial, &["bob"], action(AdminAction::Recover { user: owner, access }));
    if zones.due_syncs().is_none() {
        let action = kanjo_types::ActionId::derive(recovery.record.id, 0, 0);
        zones.advance(1);
        zones.ok(Financial, &["bob"], Operation::FinishAction { action });
    }
    // Until the sync arrives, the business zone takes the old keys, but the bank does not.
    zones.ok(Business, &["ann"], zones.purchase(10, Vec::new()));
    assert_eq!(zones.settle(), KeysChanged);
    zones.sync();
    assert_eq!(zones.bz.ledger.users().get(&mirror).unwrap().access, keys_of("ann", 1).0);
    zones.ok(Business, &["ann"], zones.purchase(10, Vec::new()));
    assert_eq!(zones.settle(), Ok);
}

#[test]
fn each_zone_lifts_only_its_own_suspension() {
    let mut zones = Economy::charged();
    let set = |zones: &mut Economy, side, suspended| {
        let (user, reason) = (zones.user(side, "ann"), reason());
        let operation = match suspended {
            true => Operation::SuspendUser { user, reason },
            false => Operation::ResumeUser { user, reason },
        };
        let code = zones.code(side, &[GOVERNOR], operation);
        zones.sync();
        (code, zones.run(Business, &["ann"], zones.purchase(1, Vec::new())).is_ok())
    };
    assert_eq!(set(&mut zones, Financial, true), (Ok, false));
    assert_eq!(set(&mut zones, Business, false), (MirrorUser, false));
    assert_eq!(set(&mut zones, Financial, false), (Ok, true));
    assert_eq!(set(&mut zones, Business, true), (Ok, false));
    assert_eq!(set(&mut zones, Financial, true), (Ok, false));
    assert_eq!(set(&mut zones, Financial, false), (Ok, false));
    assert_eq!(set(&mut zones, Business, false), (Ok, true));
}

#[test]
fn recalls_and_syncs_reopen_closed_wallets() {
    let mut zones = Economy::new(1, 8);
    let token = create_token(&mut zones.fz, "ONLY", Policy::default(), &[RELAYER]);
    let home = zones.fz.wallet(RELAYER);
    zones.ok(Financial, &[GOVERNOR], zones.allow(token, true));
    zones.ok(Financial, &[RELAYER], zones.bind(RELAYER, token));
    zones.ok(Financial, &[RELAYER], zones.charge(RELAYER, token, FUNDS));
    zones.ok(Financial, &[RELAYER], Operation::CloseWallet { wallet: home });
    zones.ok(Financial, &[RELAYER], zones.recall(RELAYER, token, None));
    assert_eq!((state(&zones.fz, home, token).0, zones.fz.ledger.is_closed(home)), (FUNDS, false));

    let wallet = zones.mirror_wallet("ann");
    zones.ok(Financial, &["ann"], zones.bind("ann", YEN));
    zones.sync();
    zones.ok(Business, &["ann"], Operation::CloseWallet { wallet });
    zones.ok(Financial, &["ann"], zones.charge("ann", YEN, 5));
    zones.sync();
    assert_eq!((zones.balances("ann", YEN)[2], zones.bz.ledger.is_closed(wallet)), (5, false));
}

#[test]
fn each_order_of_a_batch_is_reversed_on_its_own() {
    let mut zones = Economy::charged();
    zones.ok(Business, &["ann"], zones.purchase(100, Vec::new()));
    zones.ok(Business, &["ann"], zones.purchase(200, Vec::new()));
    let batch = zones.fz.relay_from(&zones.bz);
    assert_eq!(zones.balances("bob", YEN)[1], 300);
    // Each order's posting is followed by that of its fee.
    let exceeds = ReversalExceedsPayment;
    for (posting, amount, code) in [(0, 101, exceeds), (2, 200, Ok), (2, 1, exceeds), (0, 1, Ok)] {
        let part = partial_reversal(&zones.fz, &batch, posting, amount);
        assert_eq!(zones.code(Financial, &[GOVERNOR], part), code);
    }
    assert_eq!(zones.balances("bob", YEN)[1], 99);
}
