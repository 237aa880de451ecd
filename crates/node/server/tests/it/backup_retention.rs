//! A backup whose oldest blocks have expired, on a ledger with a manual clock.

use crate::common::{ManualClock, TestLedger, as_replayed, client, get, key, succeeded};
use crate::external_ids::{key_of, numbers, payments};
use kanjo_api::SubmitOutcome;
use kanjo_backup::{Backup, RestoreKey, Target};
use kanjo_node::backup::{self, Destination, Error, RestoreOptions, RestorePoint};
use kanjo_proof::{Fact, ProofFile};
use kanjo_types::ResultCode;
use std::time::Duration;

const DAY_MS: u64 = 86_400_000;

#[test]
fn a_node_that_is_restored_from_a_base_proves_old_rows_and_pays_nothing_twice() {
    let (ledger, restore_key) = (TestLedger::new(4), RestoreKey::generate().unwrap());
    let (dir, backup_key) = (ledger.data(), restore_key.backup_key());
    let target = Target::Directory(ledger.dir.path().join("backup"));
    let start_ms = ledger.genesis.time_ms + DAY_MS;
    let clock = ManualClock::at(start_ms);
    let (node, mut paid, mut firsts) =
        (ledger.start_with_clock(clock.clone()), Vec::new(), Vec::new());
    let orders = |numbers: &[String], now_ms: u64| {
        let mut body = ledger.sign(0, payments(ledger.wallets[0], ledger.wallets[1], numbers)).body;
        body.valid_until_ms = now_ms + 60_000;
        body.sign(&key(0))
    };
    // The last base is taken in the middle of a merge of the order numbers' runs.
    let numbers = numbers(5 * 130 + 1);
    for (round, numbers) in (0..5).zip(numbers.chunks(130)) {
        let now_ms = start_ms + round * 3 * DAY_MS;
        clock.set(now_ms);
        let signed = orders(numbers, now_ms);
        paid.push((client(&node).submit(&signed).unwrap(), signed));
        backup::create(&dir, &target, &backup_key, true, None, &mut |_, _| {}).unwrap();
        let keep = Duration::from_millis(DAY_MS);
        firsts.push(backup::expire(&dir, &target, &backup_key, keep, Duration::ZERO).unwrap());
    }
    assert!(paid.iter().all(|it| succeeded(&it.0)), "{paid:?}");
    assert_eq!(firsts, [0, 0, 0, 2, 3]);
    let balances = ledger.balances(&client(&node));
    node.stop().unwrap();

    std::fs::remove_dir_all(&dir).unwrap();
    let backup = Backup::open(&target, &backup_key, None).unwrap();
    let restore = |point| {
        let options =
            RestoreOptions { destination: Destination::Node(None, &dir), point, audits: true };
        backup::restore(&backup, &restore_key, &options, &mut |_| {})
    };
    for point in [RestorePoint::Height(2), RestorePoint::Height(3), RestorePoint::Time(start_ms)] {
        assert!(matches!(restore(point), Err(Error::Expired(_))), "{point:?}");
    }
    restore(RestorePoint::Latest).unwrap();
    backup::confirm(&dir, Some(5)).unwrap();
    let node = ledger.start_with_clock(clock);
    assert_eq!(client(&node).submit(&paid[4].1).unwrap(), as_replayed(&paid[4].0));
    assert_eq!(ledger.balances(&client(&node)), balances);
    let proven = |path: String| {
        let proof = get(node.address(), &format!("/v1/proofs/{path}")).text();
        ProofFile::from_json(&proof).expect(&proof).check(&ledger.genesis).unwrap().fact
    };
    assert!(matches!(proven(format!("users/{}", ledger.users[3])), Fact::State { .. }));
    for (at, is_taken) in [(0, true), (649, true), (650, false)] {
        let row = key_of(&numbers[at], ledger.users[0]);
        let fact = proven(format!("records/external_ids/{}", row.0));
        assert_eq!(matches!(fact, Fact::State { .. }), is_taken, "{at}");
        let again = client(&node).submit(&orders(&numbers[at..=at], start_ms + 12 * DAY_MS));
        let expected = if is_taken { ResultCode::ExternalIdTaken } else { ResultCode::Ok };
        assert!(matches!(again, Ok(SubmitOutcome::Recorded { result, .. }) if result == expected));
    }
    assert_eq!(get(node.address(), "/v1/blocks/2").code(), "dropped");
    node.stop().unwrap();
}
