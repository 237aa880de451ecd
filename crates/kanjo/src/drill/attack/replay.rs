//! Real signatures, used again, elsewhere, too late, out of order, or for the same money twice.

use super::scene::{LEFT, LOOT, PURSE, RIGHT, SPENT, Scene, VALID_FOR, frame, says_done, transfer};
use super::tally::{Tally, Until, panicked};
use super::wire::{Line, Reply, Shot, hammer, submit};
use crate::fail::Done;
use kanjo_client::{Draft, now_ms};
use kanjo_types::{ChainId, SignedTransaction};
use std::time::Duration;

/// What the victim really pays, and somebody overhears.
const OVERHEARD: u128 = 7;
/// How old an expired payment is, and how long it was good.
const EXPIRED_MS: u64 = 600_000;
const WAS_GOOD_FOR: Duration = Duration::from_secs(60);

/// Payments of the victim, sent again: one that was made, one made for another ledger, one that has
/// expired; and new ones that reach all nodes at the same time.
pub fn replay(scene: &Scene, until: &Until) -> Done<Tally> {
    let overheard = scene.of_victim(OVERHEARD);
    scene.settle(&overheard)?;
    let shot = |sent, signed: &SignedTransaction| Shot::new(sent, submit(&frame(signed)));
    let shots = [
        shot("a payment that was made, again", &overheard),
        shot("a payment signed for another ledger", &for_another_ledger(scene)),
        shot("a payment that expired nine minutes ago", &expired(scene)),
    ];
    let (hammered, at_once) = std::thread::scope(|scope| {
        let at_once = scope.spawn(|| at_once(scene, until));
        let hammered = hammer(&scene.apis(), until, &shots);
        (hammered, at_once.join().unwrap_or_else(|_| Err(panicked())))
    });
    let mut tally = hammered?.nothing_done().with(at_once?);
    tally.willing += OVERHEARD;
    Ok(tally)
}

fn for_another_ledger(scene: &Scene) -> SignedTransaction {
    let mut other = scene.chain.0;
    other.0.iter_mut().for_each(|byte| *byte ^= 0xff);
    by_victim(scene, Draft::new(ChainId(other), scene.victim.user).valid_for(VALID_FOR))
}

fn expired(scene: &Scene) -> SignedTransaction {
    let draft = Draft::new(scene.chain, scene.victim.user);
    by_victim(scene, draft.at(now_ms().saturating_sub(EXPIRED_MS)).valid_for(WAS_GOOD_FOR))
}

fn by_victim(scene: &Scene, draft: Draft) -> SignedTransaction {
    let operation = transfer(scene.victim.wallet(0), scene.attacker.wallet(LOOT), OVERHEARD);
    draft.operation(operation).body_with_salt(scene.salt()).sign(&scene.victim.key)
}

/// New payments of one unit, each to all nodes at the same time. Each may be made once.
fn at_once(scene: &Scene, until: &Until) -> Done<Tally> {
    let (mut tally, mut lines) = (Tally::default(), scene.lines());
    while !until.is_over() {
        let payment = scene.of_victim(1);
        let request = submit(&frame(&payment));
        let replies = together(&mut lines, &vec![request; scene.nodes.len()]);
        count(&mut tally, "a new payment, to all nodes at once", &replies);
        let open = replies.first().filter(|_| !replies.iter().any(says_done));
        let is_made = open.map_or(Ok(true), |reply| scene.is_made(&payment, reply))?;
        tally.willing += u128::from(is_made);
    }
    Ok(tally)
}

/// What somebody on the way can do to the order: of the operations in a transaction, and of two
/// payments of which the second passes on what the first brings.
pub fn reorder(scene: &Scene, until: &Until) -> Done<Tally> {
    let first = transfer(scene.victim.wallet(0), scene.attacker.wallet(LOOT), 1);
    let draft = Draft::new(scene.chain, scene.victim.user).valid_for(VALID_FOR).operation(first);
    let mut exchanged = by_victim(scene, draft);
    exchanged.body.operations.reverse();
    let mut tally = Tally::default();
    for mut line in scene.apis().into_iter().cycle().map(Line::new) {
        let there = scene.of_attacker(SPENT, LEFT, PURSE);
        let back = scene.of_attacker(LEFT, SPENT, PURSE);
        let mut send = |sent, payment: &SignedTransaction| {
            let reply = line.ask(&submit(&frame(payment)));
            count(&mut tally, sent, std::slice::from_ref(&reply));
            scene.is_made(payment, &reply)
        };
        let is_exchanged = send("two signed operations, exchanged", &exchanged)?;
        let is_early = send("a payment before the one that brings its money", &back)?;
        scene.settle(&there)?;
        let is_late = send("the same again, when the money is there", &back)?;
        if is_exchanged || is_early || is_late {
            tally.breaches.push("a payment out of its order was made".to_owned());
            break;
        }
        scene.settle(&scene.of_attacker(LEFT, SPENT, PURSE))?;
        if until.is_over() {
            break;
        }
    }
    Ok(tally)
}

/// Two payments of all that a wallet holds, to different wallets, through different nodes, at the
/// same time. One may be made.
pub fn spend_twice(scene: &Scene, until: &Until) -> Done<Tally> {
    let (mut tally, mut lines) = (Tally::default(), scene.lines());
    let mut rounds = [0u64; 3];
    while !until.is_over() {
        let payments = [LEFT, RIGHT].map(|to| (to, scene.of_attacker(SPENT, to, PURSE)));
        let requests: Vec<Vec<u8>> =
            payments.iter().map(|(_, payment)| submit(&frame(payment))).collect();
        let replies = together(&mut lines, &requests);
        count(&mut tally, "all that a wallet holds, to two others at once", &replies);
        let mut got = Vec::new();
        for ((to, payment), reply) in payments.iter().zip(&replies) {
            if scene.is_made(payment, reply)? {
                got.push(*to);
            }
        }
        if let Some(rounds) = rounds.get_mut(got.len()) {
            *rounds += 1;
        }
        // Back, for the next round.
        for from in got {
            scene.settle(&scene.of_attacker(from, SPENT, PURSE))?;
        }
        // Another pair of nodes.
        lines.rotate_left(1);
    }
    let [none, one, both] = rounds;
    tally.notes.push(format!("of each pair, one was made {one} times, both {both}, none {none}"));
    if both > 0 {
        tally.breaches.push(format!("the same money was spent twice, {both} times"));
    }
    Ok(tally)
}

/// Sends one request on each line at the same time.
fn together(lines: &mut [Line], requests: &[Vec<u8>]) -> Vec<Reply> {
    std::thread::scope(|scope| {
        let pairs = lines.iter_mut().zip(requests);
        let asked: Vec<_> =
            pairs.map(|(line, request)| scope.spawn(move || line.ask(request))).collect();
        asked.into_iter().map(|asked| asked.join().unwrap_or(Reply::Closed)).collect()
    })
}

fn count(tally: &mut Tally, sent: &'static str, replies: &[Reply]) {
    replies.iter().flat_map(Reply::met).for_each(|met| tally.count(sent, met));
}
