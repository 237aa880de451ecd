//! The bank link under crashes of real processes, and its rules for zone wallets.

use crate::bank_rig::{ACCOUNT, DEPOSIT, Fate, Part, Rig, pain_001, yen};
use kanjo_bank::BankClient;
use kanjo_bank::api::{RequestKind, State};
use kanjo_client::{ApiKey, ClientAuth};
use kanjo_harness::{WAIT_TIMEOUT, binaries, wait};
use kanjo_lab::zone_network::{ZoneNetwork, ZonePlan};
use serde_json::{Value, json};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// A path through the saga.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Story {
    Issue,
    FrozenIssue,
    Redemption,
    ClosedAccount,
    File,
}

impl Story {
    /// Returns the number of its calls, its outcome, and its change of [`Rig::balances`].
    fn expected(self) -> (usize, State, [i64; 4]) {
        match self {
            Self::Issue => (3, State::Completed, [-7, 7, 7, 7]),
            Self::FrozenIssue => (4, State::Failed, [0; 4]),
            Self::Redemption => (3, State::Completed, [7, -7, -7, -7]),
            Self::ClosedAccount => (5, State::Failed, [0; 4]),
            Self::File => (4, State::Completed, [0, 0, 0, -2_400]),
        }
    }

    fn request(self, client: &BankClient, key: &str) -> String {
        let request = match self {
            Self::Issue | Self::FrozenIssue => client.issue("asa", key, &yen(7)),
            Self::Redemption | Self::ClosedAccount => client.redeem("asa", key, &yen(7)),
            Self::File => {
                let file = pain_001(0).replace("M-7", key).replace(">E-", &format!(">{key}-"));
                client
                    .import("asa", key, file.as_bytes(), Default::default())
                    .map(|it| it.request.unwrap())
            }
        };
        request.unwrap().id
    }
}

/// Disturbs each call of a story in turn, and kills each of `victims` at that moment.
fn crash_at_every_call(rig: &mut Rig, story: Story, victims: &[Option<Part>]) {
    let (calls, state, change) = story.expected();
    let cases =
        (0..calls).flat_map(|call| [Fate::Hold, Fate::LoseResponse].map(|fate| (call, fate)));
    for (number, ((call, fate), victim)) in
        cases.flat_map(|it| victims.iter().map(move |victim| (it, *victim))).enumerate()
    {
        let (case, before) =
            (format!("{story:?}, call {call}, {fate:?}, {victim:?}"), rig.balances());
        let (guards, mut seen) = (rig.observe(), 0);
        rig.disturb(move |line| {
            let is_call =
                line.starts_with("POST") || line.starts_with("GET /v1/proofs/transactions");
            seen += usize::from(is_call);
            if is_call && seen == call + 1 { fate } else { Fate::Pass }
        });
        let key = format!("{story:?}-{number}");
        let id = story.request(&rig.client("aiko"), &key);
        let guard = guards.recv_timeout(WAIT_TIMEOUT).expect(&case);
        victim.inspect(|victim| rig.kill(*victim));
        drop((guard, guards));
        victim.inspect(|victim| rig.restart(*victim));
        rig.assert_reconciled();
        assert_eq!(story.request(&rig.client("aiko"), &key), id, "{case}");
        assert_eq!(rig.outcome(&id).state, state, "{case}");
        rig.deliver_held();
        assert_eq!(rig.balances(), std::array::from_fn(|it| before[it] + change[it]), "{case}");
    }
}

#[test]
fn an_issue_happens_once_if_the_link_is_killed_at_any_call() {
    crash_at_every_call(&mut Rig::start(""), Story::Issue, &[Some(Part::Link)]);
}

#[test]
#[ignore = "slow: cargo xtask e2e zones"]
fn money_moves_once_whichever_process_is_killed_at_any_call() {
    let (mut rig, victims) =
        (Rig::start(""), [None, Some(Part::Link), Some(Part::Core), Some(Part::Node)]);
    rig.bank("aiko", "issue 1000000");
    for story in [Story::Issue, Story::Redemption, Story::File] {
        crash_at_every_call(&mut rig, story, &victims);
    }
    rig.ok("freeze asa --token DJPY --reason FRAUD --as bank");
    crash_at_every_call(&mut rig, Story::FrozenIssue, &victims);
    rig.ok("unfreeze asa --token DJPY --as bank");
    rig.ok(&format!("bank core account {ACCOUNT} --close --api-key-file core/admin.key"));
    crash_at_every_call(&mut rig, Story::ClosedAccount, &victims);
}

#[test]
#[ignore = "slow: cargo xtask e2e zones"]
fn every_reconciliation_balances_while_processes_are_killed_under_load() {
    let mut rig = Rig::start("");
    rig.edit("bank.json", |it| {
        (it["validity_seconds"], it["core"]["debit_timeout_seconds"]) = (json!(1), json!(1))
    });
    let (maker, operator, is_over) =
        (rig.client("aiko"), rig.client("ops"), AtomicBool::new(false));
    let (ids, reports) = std::thread::scope(|scope| {
        let running = || (0u64..).take_while(|_| !is_over.load(Ordering::Relaxed));
        let request = |number: u64| {
            let send = if number % 3 == 2 { BankClient::redeem } else { BankClient::issue };
            let mut id = None;
            wait("the link accepts", || {
                id = send(&maker, "asa", &number.to_string(), &yen(1 + number % 97))
                    .ok()
                    .map(|it| it.id);
                id.is_some()
            });
            let open = || maker.requests("asa", true, None);
            wait("a short queue", || open().is_ok_and(|page| page.requests.len() < 20));
            id.unwrap()
        };
        let ids = scope.spawn(move || running().map(request).collect::<Vec<_>>());
        let reconcile = |_| {
            std::thread::sleep(Duration::from_millis(100));
            operator.reconciliation(None).ok()
        };
        let reports = scope.spawn(move || running().filter_map(reconcile).collect::<Vec<_>>());
        for (round, part) in (0..30).zip([Part::Link, Part::Core, Part::Node].into_iter().cycle()) {
            rig.kill(part);
            std::thread::sleep(Duration::from_millis(round * 389 % 1_300));
            rig.restart(part);
            std::thread::sleep(Duration::from_millis(round * 211 % 700));
        }
        is_over.store(true, Ordering::Relaxed);
        (ids.join().unwrap(), reports.join().unwrap())
    });
    let completed = ids.iter().map(|id| rig.outcome(id)).filter(|it| it.state == State::Completed);
    let signed = |kind, amount: i64| if kind == RequestKind::Issue { amount } else { -amount };
    let net: i64 = completed.map(|it| signed(it.kind, it.amount.parse().unwrap())).sum();
    assert!(net > 0 && reports.iter().any(|report| !report.open_items.is_empty()));
    assert_eq!(rig.balances(), [DEPOSIT - net, net, net, net]);
    reports.iter().for_each(|it| assert!(it.balanced && it.unexplained_in_core == "0", "{it}"));
}

#[test]
#[ignore = "slow: cargo xtask e2e zones"]
fn rules_charge_up_to_their_daily_maximum_and_sweep_the_excess() {
    let dir = tempfile::tempdir().unwrap();
    let mut network =
        ZoneNetwork::start(&ZonePlan { relayers: 1, ..ZonePlan::new(dir.path(), &binaries()) })
            .unwrap();
    let path = dir.path().join("bank/companies/alice.json");
    let mut alice: Value = serde_json::from_slice(&std::fs::read(&path).unwrap()).unwrap();
    // The sample has charged 20,000 into each zone.
    alice["zones"] = json!([
        { "zone": "retail", "target": "50000", "charge_below": "40000", "daily_charge_max": "7000" },
        { "zone": "energy", "target": "500", "sweep_above": "1000" },
        { "zone": "nowhere", "target": "0", "sweep_above": "0" },
    ]);
    std::fs::write(&path, alice.to_string()).unwrap();
    let auth = ClientAuth {
        api_key: Some(ApiKey::read(&network.api_key_file("clerk")).unwrap()),
        ..Default::default()
    };
    let link = BankClient::new(&format!("http://{}", network.bank.unwrap().link), &auth).unwrap();
    let (ledger, owner) =
        (network.financial.client().unwrap(), alice["user"].as_str().unwrap().parse().unwrap());
    let balance =
        |zone: &str| ledger.bindings(zone, Some(owner), None, 1).unwrap().bindings[0].balance.0;
    let problems =
        ["nowhere: the ledger has no zone of this name", "retail: daily_charge_max is used up"];
    // The second start must remember what was charged.
    for _ in 0..2 {
        network.kill("bank").unwrap();
        network.restart("bank").unwrap();
        wait("the rules have run", || {
            link.status().unwrap().companies[0].zone_problems == problems
                && balance("energy") == 500
        });
        assert_eq!(balance("retail"), 27_000);
    }
    assert_eq!(link.requests("alice", false, None).unwrap().requests.len(), 2);
}
