//! Property tests over random histories with many kinds of operations and several policies.
//!
//! There is no reference model here. [`common::Chain`] checks the invariants of every state, and
//! each history is replayed in several ways that must give bit-identical results. The basic
//! operations have a model in `properties.rs`, and the rules have tables in `scenarios`.
#![allow(missing_docs, reason = "tests")]
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::indexing_slicing)]

use crate::common;
use crate::random;

use common::all_rows;
use kanjo_ledger::Ledger;
use kanjo_ledger::block::build_trees;
use kanjo_types::Table;
use kanjo_types::outcome::ResultCode;
use proptest::test_runner::{Config, RngSeed, TestRunner};
use random::{History, Kind, Run, histories, run};
use std::cell::RefCell;
use std::collections::BTreeMap;

/// Default number of cases. To run more or other ones: `KANJO_CASES=20000 KANJO_SEED=7 cargo test
/// --release --workspace --test ledger rules`.
const CASES: u64 = crate::common::cases(400) as u64;

/// Returns the ledger right after the genesis.
fn fresh(run: &Run) -> Ledger {
    let mut ledger = Ledger::new(&run.chain.genesis);
    ledger.state_mut().redo(&run.chain.blocks[0]);
    ledger
}

/// Re-executes the blocks from `first` onwards and asserts that every entry is identical.
fn play_again(run: &Run, ledger: &mut Ledger, first: usize) {
    for executed in run.executed.iter().skip(first) {
        ledger.state_mut().begin_block(executed.context);
        let due = ledger.run_timers(executed.context);
        assert!(due == executed.due, "the same timers fire");
        let mut position = u32::try_from(due.len()).unwrap();
        for (verified, before) in &executed.items {
            let outcome = ledger.execute(executed.context, position, verified);
            assert!(outcome == *before, "the same transaction, the same entry");
            position += u32::from(outcome.is_ok());
        }
        assert_eq!(ledger.block_work(), executed.work, "the same work with and without batching");
        ledger.state_mut().end_block();
        assert_eq!(ledger.next_due_ms(), executed.next_due_ms);
    }
    assert!(all_rows(ledger) == all_rows(&run.chain.ledger), "the same rows at the end");
}

/// Asserts that omitting failed and refused transactions does not change the other results.
fn play_without_failures(run: &Run) {
    let mut ledger = fresh(run);
    for (executed, block) in run.executed.iter().zip(run.chain.blocks.iter().skip(1)) {
        ledger.state_mut().begin_block(executed.context);
        assert!(ledger.run_timers(executed.context) == executed.due);
        for (verified, before) in &executed.items {
            let Ok(entry) = before else { continue };
            // A failure can leave a charge to the log budget, and a contract call's receipt.
            if entry.result.is_ok() || !entry.rows.is_empty() {
                let again = ledger.execute(executed.context, entry.record.position, verified);
                assert_eq!(again.as_ref().ok(), Some(entry));
            }
        }
        let effects = ledger.state_mut().end_block();
        assert_eq!(effects.fees, block.header.fees);
        assert_eq!(effects.supply, block.header.supply);
    }
    let last = run.chain.blocks.last().unwrap();
    assert_eq!(build_trees(&ledger).root(), last.header.state_root);
}

/// Recovers from an earlier flush and the log, then re-executes the remaining blocks.
fn restart(run: &Run, history: &History) {
    let cut = usize::from(history.restart_after) % run.chain.blocks.len();
    let mut restored = run.chain.restart(cut);
    assert_eq!(build_trees(&restored).root(), run.chain.blocks[cut].header.state_root);
    restored.audit_supply().expect("balances add up after a restart");
    let next_due_ms = cut.checked_sub(1).map(|last| run.executed[last].next_due_ms);
    assert_eq!(restored.next_due_ms(), next_due_ms.flatten(), "timer queue after a restart");
    play_again(run, &mut restored, cut);
}

/// Re-executes all blocks, and rolls back those above one of them.
fn play_and_roll_back(run: &Run, history: &History) {
    let mut ledger = fresh(run);
    ledger.state_mut().enable_undo(0);
    play_again(run, &mut ledger, 0);
    let cut = usize::from(history.restart_after) % run.chain.blocks.len();
    ledger.state_mut().rollback(cut as u64).expect("in the undo log");
    assert_eq!(build_trees(&ledger).root(), run.chain.blocks[cut].header.state_root);
    let next_due_ms = cut.checked_sub(1).map(|last| run.executed[last].next_due_ms);
    assert_eq!(ledger.next_due_ms(), next_due_ms.flatten(), "timer queue after a rollback");
}

/// Re-executes all blocks with late flushes, rollbacks and restarts.
fn play_with_failovers(run: &Run, history: &History) {
    let inputs: Vec<_> = run.executed.iter().map(|executed| &executed.items[..]).collect();
    let bytes = [0, 0, 30_000, usize::MAX][usize::from(history.restart_after) % 4];
    common::failover::replay(&run.chain, &inputs, &history.events, bytes);
}

/// Coverage statistics, which reveal a generator that exercises too little.
#[derive(Default)]
struct Coverage {
    done: BTreeMap<Kind, u32>,
    codes: BTreeMap<ResultCode, u32>,
    postings: std::collections::BTreeSet<&'static str>,
    retired: BTreeMap<Table, u32>,
    due: usize,
    recorded: usize,
    loss_checks: usize,
    predicted: usize,
    taken_from_frozen: usize,
    backdated_after_close: usize,
    returns: std::collections::BTreeSet<&'static str>,
    reinstated: usize,
}

impl Coverage {
    fn add(&mut self, run: &Run) {
        for (kind, count) in &run.done {
            *self.done.entry(*kind).or_default() += count;
        }
        for entry in run
            .executed
            .iter()
            .flat_map(|executed| &executed.items)
            .filter_map(|(_, one)| one.as_ref().ok())
        {
            *self.codes.entry(entry.result).or_default() += 1;
            self.recorded += 1;
            for row in entry.rows.iter().filter(|row| row.retired.is_some()) {
                *self.retired.entry(row.record.table_and_key().unwrap().0).or_default() += 1;
            }
        }
        self.predicted += run.chain.predicted;
        self.taken_from_frozen += run.chain.freezes.taken;
        self.backdated_after_close += run.chain.dates.backdated_after_close;
        self.returns.extend(&run.chain.returns.ways);
        self.reinstated += run.chain.returns.reinstated;
        self.postings.extend(&run.chain.books.kinds);
        self.due += run.executed.iter().map(|executed| executed.due.len()).sum::<usize>();
    }
}

#[test]
fn random_histories_keep_all_invariants() {
    let number = |name: &str, usual: u64| {
        std::env::var(name).map_or(usual, |text| text.parse().expect("a number"))
    };
    let cases = number("KANJO_CASES", CASES);
    let config = Config {
        cases: u32::try_from(cases).unwrap(),
        failure_persistence: None,
        rng_seed: RngSeed::Fixed(number("KANJO_SEED", 20_261_122)),
        max_shrink_iters: 2_000,
        ..Config::default()
    };
    let coverage = RefCell::new(Coverage::default());
    let mut runner = TestRunner::new(config);
    let result = runner.run(&histories(), |history| {
        let run = run(&history);
        coverage.borrow_mut().add(&run);
        coverage.borrow_mut().loss_checks += run.check_losses();
        play_and_roll_back(&run, &history);
        play_with_failovers(&run, &history);
        play_without_failures(&run);
        restart(&run, &history);
        Ok(())
    });
    let coverage = coverage.into_inner();
    println!(
        "{cases} histories, {} transactions, {} by the ledger",
        coverage.recorded, coverage.due
    );
    println!("{:?}\n{:?}\nretired: {:?}", coverage.done, coverage.codes, coverage.retired);
    result.unwrap_or_else(|error| panic!("{error}"));
    assert_eq!(coverage.done.len(), 62, "every kind of operation succeeded: {:?}", coverage.done);
    assert!(coverage.postings.len() >= 13, "most rules moved money: {:?}", coverage.postings);
    let rare = ["pay_in", "bridge", "seizure", "import", "interest", "settlement", "booking"];
    assert!(rare.iter().all(|kind| coverage.postings.contains(kind)));
    assert!(coverage.codes.len() > 40, "many ways to fail: {:?}", coverage.codes);
    assert!(coverage.predicted > 500, "enough outcomes were compared with a dry run");
    assert!(coverage.loss_checks > 1_000, "enough entries were checked for losses");
    assert!(
        coverage.retired.len() >= 4,
        "most tables of items retired rows: {:?}",
        coverage.retired
    );
    assert_eq!(coverage.returns.len(), 4, "money went back in every way: {:?}", coverage.returns);
    assert!(coverage.reinstated > 0, "reversals were paid back");
    assert!(coverage.taken_from_frozen > 0, "the issuer took money from frozen wallets");
    assert!(coverage.backdated_after_close > 0, "entries were dated after a closed period");
    assert!(coverage.codes.contains_key(&ResultCode::PeriodClosed), "and into one");
    assert!(coverage.due as u64 > cases, "enough timers fired");
}
