//! The details of the tamper report, for readers who do not know the system.

use super::history::Forger;
use super::outcome::{Outcome, Tally};
use super::proofs::Verdict;
use super::report::Report;
use crate::drill::common::setup_section;
use crate::report::{Section, Table, optional};
use kanjo_cli_kit::output::text::{clipped, grouped};

/// Maximum length of an example in a table cell, in characters.
const EXAMPLE_MAX: usize = 150;

const OUTCOME_LEGEND: &str = "\
| outcome | meaning |
|---|---|
| refused at start | the node reports the damage and does not start |
| found by verify | the node starts, since it reads only what it needs; `kanjo verify` finds it |
| refused when read | the node starts; a request for the damaged data returns an error |
| healed | the node rebuilt the file from the log, and all responses were unchanged |
| no effect | all responses were unchanged: the byte is blank, reserved or encodes the same |
| missed | a response changed, and the node did not detect it |";

const LIMITATIONS: &str = "\
- **One bit at a time.** A sample of bits was flipped in each kind of field. Combinations were
  tested only in the deliberate forgeries.
- **Files alone cannot reveal a rollback.** If a complete older copy is restored, or all blocks are
  re-signed with the node's own key, only a proof or block hash kept elsewhere detects it. Keep
  them: `kanjo proof`, `kanjo status`.
- **This ledger had one node**, whose secret key is stored with its data, so whoever has the files
  has the key. In a cluster, sentinels hold the keys, a block needs a majority of votes, and the
  other nodes have replicas.
- **Not tested here**: the additional files of cluster members (certificates, the sentinel's signing
  history) and archived log segments. They have the same kind of checksums, and their own tests.
- **A disk that loses the very last write** after acknowledging it is indistinguishable from a torn
  write, which is truncated. spec/format-storage.md lists what else the log
  cannot detect.
- **The binaries**: an attacker who can replace the verifier can make it report anything.";

/// Formats a message for a table cell, or returns `absent` if there is none.
fn message(message: &Option<String>, absent: &str) -> String {
    clipped(message.as_deref().unwrap_or(absent), EXAMPLE_MAX)
}

/// Formats a count so that the few that are not zero stand out.
fn sparse(count: u64) -> String {
    optional((count > 0).then(|| grouped(count)))
}

/// Adds the number of changes, and a column for each outcome.
pub fn with_outcomes<T>(table: Table<'_, T>, tally: fn(&T) -> &Tally) -> Table<'_, T> {
    let mut table = table.count("changes", |row| tally(row).total());
    for outcome in Outcome::ALL {
        table = table.number(outcome.title(), |row| sparse(tally(row).count_at(outcome as usize)));
    }
    table
}

/// Returns the sections that follow the summary.
pub fn sections(report: &Report) -> Vec<Section> {
    let Report { flips, payments, files, .. } = *report;
    let setup = setup_section(&format!("tamper --flips {flips} --payments {payments}"));
    let setup = setup.paragraph(format!(
        "The drill created a ledger with {} payments, a reservation, a scheduled payment, a\n\
         frozen wallet and a user-defined table, and stopped its node cleanly. All tests\n\
         used copies of the node's {} files.",
        grouped(payments),
        grouped(files)
    ));
    let limitations = Section::new("Limitations").paragraph(LIMITATIONS);
    vec![setup, data(report), forger(report), rollback(report), proofs(report), limitations]
}

fn data(report: &Report) -> Section {
    let refused: u64 =
        report.data.iter().map(|it| it.tally.count_at(Outcome::RefusedAtStart as usize)).sum();
    let also_found: u64 = report.data.iter().map(|it| it.also_found).sum();
    let fields = Table::new(&report.data)
        .text("file", |it| &it.file)
        .text("field", |it| &it.name)
        .count("bytes", |it| it.bytes);
    let fields = with_outcomes(fields, |it| &it.tally)
        .text("example message", |it| message(&it.example, ""));
    Section::new("Bit flips in the files of a stopped node")
        .paragraph(format!(
            "Up to {} bits were flipped in every kind of field of every kind of file, one at a\n\
             time and each in a fresh copy. The drill then did what an operator would: it ran\n\
             `kanjo verify`, which re-executes the ledger from genesis, started the node, and\n\
             queried balances, payments and history.",
            grouped(report.flips)
        ))
        .paragraph(OUTCOME_LEGEND)
        .paragraph(format!(
            "Of the {} changes that prevented the node from starting, `kanjo verify` also\n\
             found {}. It does not need the node's secret key, and so does not check it.",
            grouped(refused),
            grouped(also_found)
        ))
        .table(fields)
}

fn forger(report: &Report) -> Section {
    let mut changes = Table::new(&report.forged.changes).text("change", |it| it.what);
    for forger in Forger::ALL {
        let title = match forger {
            Forger::Checksums => "checksums recomputed",
            Forger::Hashes => "hashes also recomputed",
            Forger::Key => "also re-signed with the node's key",
        };
        changes = changes.text(title, |change| {
            let detection = change.detections.iter().find(|it| it.forger == forger);
            detection.and_then(|it| it.found.as_ref()).map_or("**missed**", |(how, _)| *how)
        });
    }
    let parts = Table::new(&report.forged.parts)
        .text("part", |it| &it.name)
        .count("changes", |it| it.flips)
        .number("found by verify", |it| sparse(it.found))
        .number("missed", |it| sparse(it.flips.saturating_sub(it.found)))
        .text("example message", |it| message(&it.example, ""));
    Section::new("Forgeries with valid checksums")
        .paragraph(
            "Checksums are not keyed, so an attacker who changes a file can recompute them.\n\
             Blocks were therefore modified and written to a new log with valid checksums, by\n\
             three forgers: one who does only that, one who also recomputes all dependent hashes,\n\
             and one who also has the node's secret key and re-signs the blocks. The table shows\n\
             which check of `kanjo verify` detected each, and whether a node starts on the last\n\
             forger's files.",
        )
        .table(changes.text("a node starts", |it| if it.starts { "yes" } else { "no" }))
        .paragraph(
            "At start-up, a node checks its state against the last block but does not re-execute\n\
             transactions. If the files are suspect, run `kanjo verify` before starting the node.",
        )
        .paragraph("Single-bit flips in every part of a block, with checksums recomputed:")
        .table(parts)
}

fn rollback(report: &Report) -> Section {
    let undetected = "**not detected**";
    let table = Table::new(&report.rollbacks)
        .text("change", |it| it.what)
        .text("`kanjo verify`", |it| message(&it.verify, undetected))
        .text("node start-up", |it| message(&it.start, undetected))
        .text("a proof kept elsewhere", |it| message(&it.retained, undetected));
    Section::new("Rollback to older copies")
        .paragraph(
            "In these cases every file is valid by itself. The last column shows whether a\n\
             balance proof obtained from the node earlier contradicts the files.",
        )
        .table(table)
}

fn proofs(report: &Report) -> Section {
    let mut flips = Table::new(&report.proofs.bytes)
        .text("proof of", |it| it.name)
        .count("bytes", |it| it.bytes)
        .count("changes", |it| it.verdicts.total());
    for verdict in Verdict::ALL {
        flips = flips.number(verdict.title(), |it| sparse(it.verdicts.count_at(verdict as usize)));
    }
    let forgeries = Table::new(&report.proofs.forged)
        .text("deliberate forgery", |it| it.what)
        .text("reason for rejection", |it| message(&it.refused, "**accepted**"));
    Section::new("Modified proofs")
        .paragraph(format!(
            "A proof is a file that anyone can verify with only the ledger's genesis. In every\n\
             byte of each file, {} of the 8 bits were flipped, one at a time.",
            report.flips.min(8)
        ))
        .table(flips)
        .paragraph(
            "*Same statement*: only the encoding differs, such as an upper-case digit in a hash.\n\
             *Different query*: a proof of absence or completeness names the keys it covers. With\n\
             a different key it is a valid proof about that key, so check what a proof states,\n\
             not only whether it verifies.",
        )
        .table(forgeries)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_messages_are_clipped_and_zeros_are_dashes() {
        assert!(message(&Some("long ".repeat(100)), "").chars().count() <= EXAMPLE_MAX);
        assert_eq!([0, 1].map(sparse), ["–", "1"]);
    }
}
