//! Attacks with genuine signatures: replay, cross-ledger replay, expired payments, reordering and
//! double spending.

use super::fixture::{
    DOUBLE_SPEND_AMOUNT, Fixture, LEFT_WALLET, LOOT_WALLET, RIGHT_WALLET, SOURCE_WALLET, VALID_FOR,
    frame, reports_success, transfer,
};
use super::http::{AttackRequest, RawConnection, Reply, hammer, submit};
use super::tally::{StopSignal, Tally, panicked};
use kanjo_cli_kit::error::CliResult;
use kanjo_client::{TransactionBuilder, now_ms};
use kanjo_types::{ChainId, SignedTransaction};
use std::time::Duration;

/// Amount of the victim's genuine payment that the attacker intercepts.
const INTERCEPTED_AMOUNT: u128 = 7;
/// Age and validity period of the expired payment.
const EXPIRED_MS: u64 = 600_000;
const EXPIRED_VALIDITY: Duration = Duration::from_secs(60);

/// Replays the victim's payments: one already executed, one signed for another ledger, and one that
/// has expired. Also sends new payments to all nodes concurrently.
pub fn replay(scene: &Fixture, until: &StopSignal) -> CliResult<Tally> {
    let intercepted = scene.victim_payment(INTERCEPTED_AMOUNT);
    scene.submit_expecting_success(&intercepted)?;
    let shot = |sent, signed: &SignedTransaction| AttackRequest::new(sent, submit(&frame(signed)));
    let requests = [
        shot("a replay of an executed payment", &intercepted),
        shot("a payment signed for another ledger", &for_another_ledger(scene)),
        shot("a payment that expired nine minutes ago", &expired(scene)),
    ];
    let (hammered, concurrent_duplicates) = std::thread::scope(|scope| {
        let concurrent_duplicates = scope.spawn(|| concurrent_duplicates(scene, until));
        let hammered = hammer(&scene.apis(), until, &requests);
        (hammered, concurrent_duplicates.join().unwrap_or_else(|_| Err(panicked())))
    });
    let mut tally = hammered?.expect_no_success().merge(concurrent_duplicates?);
    tally.authorized_amount += INTERCEPTED_AMOUNT;
    Ok(tally)
}

fn for_another_ledger(scene: &Fixture) -> SignedTransaction {
    let mut other = scene.chain.0;
    other.0.iter_mut().for_each(|byte| *byte ^= 0xff);
    by_victim(
        scene,
        TransactionBuilder::new(ChainId(other), scene.victim.user).valid_for(VALID_FOR),
    )
}

fn expired(scene: &Fixture) -> SignedTransaction {
    let draft = TransactionBuilder::new(scene.chain, scene.victim.user);
    by_victim(scene, draft.at(now_ms().saturating_sub(EXPIRED_MS)).valid_for(EXPIRED_VALIDITY))
}

fn by_victim(scene: &Fixture, draft: TransactionBuilder) -> SignedTransaction {
    let operation =
        transfer(scene.victim.wallet(0), scene.attacker.wallet(LOOT_WALLET), INTERCEPTED_AMOUNT);
    draft.operation(operation).body_with_salt(scene.salt()).sign(&scene.victim.key)
}

/// Sends new one-unit payments, each to all nodes concurrently. Each may execute at most once.
fn concurrent_duplicates(scene: &Fixture, until: &StopSignal) -> CliResult<Tally> {
    let (mut tally, mut connections) = (Tally::default(), scene.connections());
    while !until.is_stopped() {
        let payment = scene.victim_payment(1);
        let request = submit(&frame(&payment));
        let replies = send_concurrently(&mut connections, &vec![request; scene.nodes.len()]);
        count(&mut tally, "a new payment, to all nodes at once", &replies);
        let open = replies.first().filter(|_| !replies.iter().any(reports_success));
        let succeeded = open.map_or(Ok(true), |reply| scene.succeeded(&payment, reply))?;
        tally.authorized_amount += u128::from(succeeded);
    }
    Ok(tally)
}

/// Reorders what a man in the middle could: the operations within a transaction, and two payments
/// of which the first funds the second.
pub fn reorder(scene: &Fixture, until: &StopSignal) -> CliResult<Tally> {
    let first = transfer(scene.victim.wallet(0), scene.attacker.wallet(LOOT_WALLET), 1);
    let draft = TransactionBuilder::new(scene.chain, scene.victim.user)
        .valid_for(VALID_FOR)
        .operation(first);
    let mut exchanged = by_victim(scene, draft);
    exchanged.body.operations.reverse();
    let mut tally = Tally::default();
    for mut connection in scene.apis().into_iter().cycle().map(RawConnection::new) {
        let there = scene.attacker_payment(SOURCE_WALLET, LEFT_WALLET, DOUBLE_SPEND_AMOUNT);
        let back = scene.attacker_payment(LEFT_WALLET, SOURCE_WALLET, DOUBLE_SPEND_AMOUNT);
        let mut send = |sent, payment: &SignedTransaction| {
            let reply = connection.send(&submit(&frame(payment)));
            count(&mut tally, sent, std::slice::from_ref(&reply));
            scene.succeeded(payment, &reply)
        };
        let is_exchanged = send("two signed operations, swapped", &exchanged)?;
        let is_early = send("a payment before the one that funds it", &back)?;
        scene.submit_expecting_success(&there)?;
        let is_late = send("the same payment again, after funding", &back)?;
        if is_exchanged || is_early || is_late {
            tally.breaches.push("a reordered payment was executed".to_owned());
            break;
        }
        scene.submit_expecting_success(&scene.attacker_payment(
            LEFT_WALLET,
            SOURCE_WALLET,
            DOUBLE_SPEND_AMOUNT,
        ))?;
        if until.is_stopped() {
            break;
        }
    }
    Ok(tally)
}

/// Sends two payments of a wallet's whole balance to different wallets, concurrently through
/// different nodes. At most one may succeed.
pub fn double_spend(scene: &Fixture, until: &StopSignal) -> CliResult<Tally> {
    let (mut tally, mut connections) = (Tally::default(), scene.connections());
    let mut rounds = [0u64; 3];
    while !until.is_stopped() {
        let payments = [LEFT_WALLET, RIGHT_WALLET]
            .map(|to| (to, scene.attacker_payment(SOURCE_WALLET, to, DOUBLE_SPEND_AMOUNT)));
        let requests: Vec<Vec<u8>> =
            payments.iter().map(|(_, payment)| submit(&frame(payment))).collect();
        let replies = send_concurrently(&mut connections, &requests);
        count(&mut tally, "a wallet's whole balance, to two wallets at once", &replies);
        let mut got = Vec::new();
        for ((to, payment), reply) in payments.iter().zip(&replies) {
            if scene.succeeded(payment, reply)? {
                got.push(*to);
            }
        }
        if let Some(rounds) = rounds.get_mut(got.len()) {
            *rounds += 1;
        }
        // Return the funds for the next round.
        for from in got {
            scene.submit_expecting_success(&scene.attacker_payment(
                from,
                SOURCE_WALLET,
                DOUBLE_SPEND_AMOUNT,
            ))?;
        }
        // Use another pair of nodes next.
        connections.rotate_left(1);
    }
    let [none, one, both] = rounds;
    tally.notes.push(format!(
        "pairs in which one payment succeeded: {one}; both: {both}; neither: {none}"
    ));
    if both > 0 {
        tally.breaches.push(format!("the same money was spent twice, {both} times"));
    }
    Ok(tally)
}

/// Sends one request on each connection concurrently.
fn send_concurrently(connections: &mut [RawConnection], requests: &[Vec<u8>]) -> Vec<Reply> {
    std::thread::scope(|scope| {
        let pairs = connections.iter_mut().zip(requests);
        let handle: Vec<_> = pairs
            .map(|(connection, request)| scope.spawn(move || connection.send(request)))
            .collect();
        handle.into_iter().map(|handle| handle.join().unwrap_or(Reply::Closed)).collect()
    })
}

fn count(tally: &mut Tally, sent: &'static str, replies: &[Reply]) {
    replies.iter().flat_map(Reply::labels).for_each(|response| tally.count(sent, response));
}
