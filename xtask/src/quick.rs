//! The quick tier, `cargo xtask test`: the main tests of each part of Kanjo.
//!
//! # Invariants
//! - It installs nothing, and needs only Rust and a C compiler.
//! - It reuses what `cargo run` has built.

use crate::compile;
use crate::report::{Report, Results};
use crate::runner;
use crate::selection::{self, TestSet};
use crate::tools::table::CURL;
use crate::workspace::Workspace;

/// The README's requests are made with `curl`, as its reader would make them.
const README: &str = "sql docs::pages::readme";

/// The [tests](crate::selection), in the order in which they start: those that take long first.
/// Each program costs its compilation, and a test belongs here only if it takes a few seconds.
const RULES: &[&str] = &[
    "ledger scenarios::",
    README,
    "sim seeds::two_seeds",
    "node cluster::three_nodes_pay cluster::the_cluster_fails_over cluster::a_full_cluster_restart",
    "wallets",
    "ledger -retirement:: -rules:: -work::",
    "sql_server dialect:: money:: privileges:: proofs:: protocol:: serializable:: temporal:: writes::",
    "node access:: accounts:: api:: events:: idempotency:: journal:: money:: payments:: returns::",
    "proof",
    "store -state:: -truncation_crash::",
    "consensus -cluster::",
    "types validate:: json:: passkey::",
    "client",
    "programs",
    "kanjo_replica",
];

/// Returns the tests of the quick tier.
pub fn tests() -> TestSet<'static> {
    TestSet::new(RULES.iter().copied())
}

/// Builds the quick tier, and runs those of its tests whose name contains `text`.
pub fn run(text: &str, report: &mut Report) {
    let (set, mut programs) = (tests(), Vec::new());
    report.run("build", |_| {
        programs = compile::build_programs(&Workspace::load()?, &Vec::from_iter(set.programs()))?;
        Ok(())
    });
    if report.has_failed() {
        return;
    }
    report.run("quick tests", |results: &mut Results| {
        let all = selection::list(&programs)?;
        set.check(&all)?;
        let mut tests = Vec::from_iter(all.iter().filter(|it| !it.is_ignored && set.contains(it)));
        tests.retain(|test| test.name.contains(text));
        if CURL.check_machine_copy().is_err() {
            let (readme, count) = (TestSet::new([README]), tests.len());
            tests.retain(|test| !readme.contains(test));
            results.skip(count - tests.len(), "the README's requests need curl");
        }
        tests.sort_by_key(|test| set.position(test));
        results.notes.push("`cargo xtask test --full` runs all regular tests".to_owned());
        runner::run(&tests, results)
    });
}
