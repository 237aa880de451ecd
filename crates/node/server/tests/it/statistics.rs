//! What the explorer reads: the search by reference, a token's holders, and recent activity.

use crate::access::Bank;
use crate::common::money::read;
use crate::common::{GENESIS_BALANCE, VSM, wait_until};
use kanjo_api::journal::JournalPage;
use kanjo_api::statistics::{Activity, HolderPage};
use kanjo_auth::Scope;
use kanjo_types::{Amount, Operation};

fn transfer(bank: &Bank, from: usize, to: usize, amount: u128, reference: &str) -> Operation {
    let (from, to) = (bank.ledger.wallets[from], bank.ledger.wallets[to]);
    Operation::Transfer {
        token: VSM,
        from,
        to,
        amount: Amount(amount),
        reference: reference.into(),
    }
}

/// Returns the amounts of each page of a search.
fn search(bank: &Bank, query: &str) -> Vec<Vec<u128>> {
    let page = |cursor: String| -> JournalPage {
        read(bank.node.address(), &format!("/v1/journal?{query}{cursor}"))
    };
    let next =
        |last: &JournalPage| last.next_cursor.as_ref().map(|it| page(format!("&cursor={it}")));
    let pages = std::iter::successors(Some(page(String::new())), next);
    pages.map(|page| page.entries.iter().map(|entry| entry.amount.0).collect()).collect()
}

#[test]
fn a_reference_finds_its_postings_also_from_a_rebuilt_index() {
    let mut bank = Bank::start();
    let pay = |amount, reference| transfer(&bank, 0, 1, amount, reference);
    bank.run(0, vec![pay(1, "rent"), pay(2, "Rent"), pay(3, "rent"), pay(4, ""), pay(5, "rent")]);
    let failed = bank.ledger.sign(0, vec![pay(6, "rent"), pay(u128::MAX, "rent")]);
    bank.admin.submit(&failed).unwrap();
    let hold = serde_json::json!({
        "type": "reserve", "token": 1, "from": bank.ledger.wallets[0], "to": bank.ledger.wallets[1],
        "amount_minor": "7", "expires_ms": bank.admin.status().unwrap().clock.time_ms + 3_600_000, "reference": "rent",
    });
    bank.run(0, vec![serde_json::from_value(hold).unwrap()]);
    assert_eq!(search(&bank, "reference=rent&limit=2"), [[7, 5], [3, 1]]);
    assert_eq!(search(&bank, "reference=ren"), [[0; 0]]);

    bank.node.stop().unwrap();
    std::fs::remove_dir_all(bank.ledger.data().join("index")).unwrap();
    bank.node = bank.ledger.start();
    assert_eq!(search(&bank, "reference=rent"), [[7, 5, 3, 1]]);
    let key = bank.key("payee", &[Scope::ReadOwn], 1);
    for path in ["/v1/journal?reference=rent", "/v1/tokens/1/holders"] {
        assert_eq!(bank.send(Some(&key), "GET", path).status, 403, "{path}");
    }
    bank.node.stop().unwrap();
}

#[test]
fn holders_are_ranked_across_pages_without_empty_wallets() {
    let bank = Bank::start();
    bank.run(0, vec![transfer(&bank, 0, 2, GENESIS_BALANCE, "")]);
    let (address, wallets) = (bank.node.address(), &bank.ledger.wallets);
    let first: HolderPage = read(address, "/v1/tokens/VSM/holders?limit=2");
    let cursor = first.next_cursor.unwrap();
    let second: HolderPage =
        read(address, &format!("/v1/tokens/1/holders?limit=1&cursor={cursor}"));
    let ranked = [first.holders, second.holders].concat();
    let expected = [
        (wallets[2], 2 * GENESIS_BALANCE),
        (wallets[1].min(wallets[3]), GENESIS_BALANCE),
        (wallets[1].max(wallets[3]), GENESIS_BALANCE),
    ];
    assert_eq!(ranked.iter().map(|it| (it.wallet, it.amount.0)).collect::<Vec<_>>(), expected);
    assert_eq!((first.total, second.total, second.next_cursor), (3, 3, None));
    assert_eq!(bank.send(None, "GET", "/v1/tokens/9/holders").code(), "unknown_token");
    bank.node.stop().unwrap();
}

#[test]
fn activity_counts_payments_that_were_made_and_requests_that_recorded_something() {
    let bank = Bank::start();
    let pay = |amount| transfer(&bank, 0, 1, amount, "");
    let three = bank.ledger.sign(0, vec![pay(1), pay(2), pay(3)]);
    for signed in [&three, &three, &bank.ledger.sign(0, vec![pay(u128::MAX)])] {
        bank.admin.submit(signed).unwrap();
    }
    let totals = || {
        let Activity { samples, .. } = read(bank.node.address(), "/v1/activity");
        assert!(samples.iter().all(|it| it.finality_mean_us.is_some() == (it.submissions > 0)));
        let add = |(a, b, c), it: &kanjo_api::statistics::ActivitySample| {
            (a + it.transactions, b + it.payments, c + it.submissions)
        };
        samples.iter().fold((0, 0, 0), add)
    };
    wait_until("the interval is complete", || totals().2 >= 2);
    assert_eq!(totals(), (2, 3, 2));
    assert_eq!(bank.send(None, "GET", "/v1/activity?interval_s=0").field(), "interval_s");
    bank.node.stop().unwrap();
}
