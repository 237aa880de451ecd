//! Measures how well the simulator finds bugs in the code that ships: `cargo xtask planted-bugs`.
//!
//! The task copies the sources, replaces one expression per bug with a choice between the original
//! and a wrong one, and builds the simulator once. An environment variable then enables one bug at
//! a time. The scenarios are the ordinary ones: the simulator does not know which bug is enabled.
//!
//! # Invariants
//! - The checkout is never modified, and no binary with a bug replaces one of its own.
//!   The copy shares only the compiled dependencies.
//! - A control run with no bug enabled must find nothing, or the counts would mean nothing.

use crate::compile::Profile;
use crate::process::{output, run, target_dir};
use anyhow::{Context, Result, ensure};
use clap::Args;
use serde::Deserialize;
use std::fs;
use std::path::Path;
use std::process::Command;

const COPY: &str = "target/planted-bugs";
const VARIABLE: &str = "KANJO_PLANTED_BUG";

/// Arguments of the task.
#[derive(Args)]
pub struct Arguments {
    /// Number of seeds for each bug.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u64).range(1..))]
    seeds: u64,
    /// Run all seeds and count those that find a bug, instead of stopping at the first.
    #[arg(long)]
    count: bool,
    /// Plant only these bugs.
    #[arg(value_parser = BUGS.map(|bug| bug.name))]
    bugs: Vec<String>,
}

struct Bug {
    name: &'static str,
    file: &'static str,
    /// An expression that occurs exactly once in the file.
    original: &'static str,
    wrong: &'static str,
}

/// The bugs that `docs/internals/simulation.md` describes.
const BUGS: [Bug; 18] = [
    Bug {
        name: "early-refusal",
        file: "crates/cluster/replica/src/finality/mod.rs",
        original: "self.waiting.push_back(WaitingBatch { needs, has_block: false, batch })",
        wrong: "self.emit(Action::Release { batch, is_newest: false })",
    },
    Bug {
        name: "mistaken-block",
        file: "crates/cluster/replica/src/finality/committed.rs",
        original: "*made == assigned.hash",
        wrong: "true",
    },
    Bug {
        name: "half-quorum",
        file: "crates/cluster/consensus/src/aggregator.rs",
        original: "membership.is_quorum(|voter| votes.contains_key(&voter))",
        wrong: "votes.len() * 2 >= membership.voters().count()",
    },
    Bug {
        name: "unverified-vote",
        file: "crates/cluster/consensus/src/aggregator.rs",
        original: "verify_vote(self.chain, expected, vote)",
        wrong: "Ok(())",
    },
    Bug {
        name: "no-fsync",
        file: "crates/storage/store/src/log/append.rs",
        original: " file.sync_data()",
        wrong: "Ok(())",
    },
    Bug {
        name: "undetected-disk-loss",
        file: "crates/cluster/replica/src/recovery/mod.rs",
        original: "it.detect_loss(is_copy, local)",
        wrong: "it.loss",
    },
    Bug {
        name: "redo-off-by-one",
        file: "crates/cluster/replica/src/storage/load.rs",
        original: "tip.height + 1..self.blocks.next_height()",
        wrong: "tip.height + 2..self.blocks.next_height()",
    },
    Bug {
        name: "unwritten-flush",
        file: "crates/core/cache/src/cache.rs",
        original: "flush.is_durable.clone()",
        wrong: "Arc::new(AtomicBool::new(true))",
    },
    Bug {
        name: "incomplete-rollback",
        file: "crates/core/ledger/src/state/windows.rs",
        original: "ids.iter().for_each(|id| self.ids.set(id, None))",
        wrong: "",
    },
    Bug {
        name: "future-block",
        file: "crates/cluster/replica/src/clock.rs",
        original: "is_committed && !self.is_corroborated()",
        wrong: "true",
    },
    Bug {
        name: "certificate-before-entry",
        file: "crates/cluster/replica/src/control/certificate_writer.rs",
        original: "last.header.height >= entries.next_height()",
        wrong: "false",
    },
    Bug {
        name: "hung-leader",
        file: "crates/cluster/replica/src/watchdog.rs",
        original: "*own > DISK_STALL_MS",
        wrong: "false",
    },
    Bug {
        name: "uncounted-release",
        file: "crates/cluster/replica/src/history/keeper.rs",
        original: "needed.without(&kept)",
        wrong: "Heights::default()",
    },
    Bug {
        name: "release-before-backup",
        file: "crates/cluster/replica/src/history/keeper.rs",
        original: "self.backed_up_to(round).min(own.status.next_height)",
        wrong: "own.status.next_height",
    },
    Bug {
        name: "dead-member-counted",
        file: "crates/cluster/replica/src/history/keeper.rs",
        original: "round.now >= since + SILENT_AFTER",
        wrong: "false",
    },
    Bug {
        name: "unverified-block",
        file: "crates/cluster/replica/src/history/protocol.rs",
        original: "block.verify(&known.light_client)",
        wrong: "Ok(())",
    },
    Bug {
        name: "revived-entry",
        file: "crates/cluster/replica/src/history/salvage.rs",
        original: "!is_confirmed(it)",
        wrong: "false",
    },
    Bug {
        name: "unscrubbed-ranges",
        file: "crates/cluster/replica/src/history/scrubber.rs",
        original: "file.is_archived()",
        wrong: "true",
    },
];

impl Bug {
    /// Returns `source` with this bug, which is enabled if the variable holds its name.
    fn plant(&self, source: &str) -> Result<String> {
        let Self { name, file, original, wrong } = self;
        let found = source.matches(original).count();
        ensure!(found == 1, "bug {name}: `{original}` occurs {found} times in {file}; update it");
        let is_enabled = format!("std::env::var_os({VARIABLE:?}).is_some_and(|it| it == {name:?})");
        let choice = format!(" (if {is_enabled} {{ {wrong} }} else {{ {original} }})");
        Ok(source.replace(original, &choice))
    }
}

/// A line of `kanjo-sim --json`.
#[derive(Deserialize)]
struct SeedReport {
    seed: u64,
    violations: Vec<String>,
}

/// Copies the tracked files and plants the bugs. Unchanged files keep their modification times.
fn copy_sources() -> Result<()> {
    let files = output(Command::new("git").args(["ls-files", "-z", "-co", "--exclude-standard"]))?;
    for file in files.split('\0').filter(|file| Path::new(file).is_file()) {
        let mut content = fs::read(file).with_context(|| format!("cannot read {file}"))?;
        for bug in BUGS.iter().filter(|bug| bug.file == file) {
            content = bug.plant(str::from_utf8(&content)?)?.into_bytes();
        }
        if file == "Cargo.toml" {
            // With the same version, cargo would take the copy's crates for those of the checkout.
            let version = concat!("\nversion = \"", env!("CARGO_PKG_VERSION"));
            let manifest = str::from_utf8(&content)?;
            ensure!(manifest.contains(version), "cannot find the workspace's version");
            content = manifest.replace(version, &format!("{version}-planted")).into_bytes();
        }
        let copy = Path::new(COPY).join(file);
        if !fs::read(&copy).is_ok_and(|copied| copied == content) {
            copy.parent().map_or(Ok(()), fs::create_dir_all)?;
            fs::write(copy, content)?;
        }
    }
    Ok(())
}

/// Runs the seeds with the named bug enabled, and returns the reports that have a violation.
fn failing_seeds(bug: &str, arguments: &Arguments, is_history: bool) -> Result<Vec<SeedReport>> {
    let (seeds, fails_fast) = (arguments.seeds, !arguments.count);
    let mut simulator = Command::new(Path::new(COPY).join("target/release/kanjo-sim"));
    simulator.args(["--json", "--seeds", &seeds.to_string()]).env(VARIABLE, bug);
    simulator.args(is_history.then_some("--history")).args(fails_fast.then_some("--fail-fast"));
    // The simulator exits with an error after a violation, so its output decides.
    let finished = simulator.output().context("cannot start the simulator")?;
    let reports = serde_json::Deserializer::from_slice(&finished.stdout).into_iter();
    let mut reports: Vec<SeedReport> = reports.collect::<Result<_, _>>()?;
    let (count, status) = (reports.len() as u64, finished.status);
    reports.retain(|report| !report.violations.is_empty());
    let is_complete = count == seeds || (fails_fast && !reports.is_empty());
    ensure!(is_complete, "with bug {bug}, the simulator ended after {count} seeds: {status}");
    Ok(reports)
}

/// Prints for each bug the first seed that finds it. Fails if none does.
pub fn measure(arguments: Arguments) -> Result<()> {
    let Arguments { seeds, count, bugs } = &arguments;
    copy_sources()?;
    let build = ["build", "--workspace", "--bin=kanjo-sim", "--target-dir=target"];
    run(Profile::Release
        .cargo(&build)
        .env("CARGO_BUILD_BUILD_DIR", target_dir()?)
        .current_dir(COPY))?;
    eprintln!("\n▸ {seeds} seeds without a bug, then with each bug");
    for is_history in [false, true] {
        if let Some(SeedReport { seed, violations }) =
            failing_seeds("none", &arguments, is_history)?.first()
        {
            anyhow::bail!("seed {seed} fails without a planted bug: {violations:?}");
        }
    }
    let mut missed = Vec::new();
    for Bug { name, file, .. } in BUGS {
        if !bugs.is_empty() && !bugs.iter().any(|wanted| wanted == name) {
            continue;
        }
        let failing = failing_seeds(name, &arguments, file.contains("/history/"))?;
        print!("{name:<24}");
        if *count || failing.is_empty() {
            print!(" {:>4} of {seeds}", failing.len());
        }
        match failing.first() {
            Some(SeedReport { seed, violations }) => {
                let first = violations.iter().flat_map(|text| text.lines()).next();
                println!("  seed {seed}: {}", first.unwrap_or_default());
            }
            None => {
                println!();
                missed.push(name);
            }
        }
    }
    ensure!(missed.is_empty(), "no seed found {}", missed.join(", "));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::process::workspace_root;

    #[test]
    fn every_bug_can_be_planted_and_is_documented() {
        let read = |file| fs::read_to_string(workspace_root().join(file)).unwrap();
        let page = read("docs/internals/simulation.md");
        for bug in BUGS {
            syn::parse_file(&bug.plant(&read(bug.file)).unwrap()).unwrap();
            assert!(page.contains(&format!("| `{}` |", bug.name)), "{}", bug.name);
        }
    }
}
