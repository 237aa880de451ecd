//! Integration tests of `kanjo-lab`. They run it through `kanjo`, as users do.
#![allow(missing_docs, reason = "tests")]
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing, clippy::panic)]

mod bench;
mod cluster_join;
mod drill_attack;
mod drill_memory;
mod drill_regions;
mod drill_sakura;
mod drill_shards;
mod drill_soak;
mod drill_tamper;

use kanjo_testing::binaries;
use std::path::Path;
use std::process::{Command, Stdio};

/// Returns the command `kanjo --json ARGS --allow-debug-build`, run in `dir`.
fn kanjo(dir: &Path, args: &[&str]) -> Command {
    let mut command = Command::new(binaries::kanjo());
    command.args(["--json", "--home", "home"]).args(args).current_dir(dir).stdin(Stdio::null());
    command.arg("--allow-debug-build");
    command
}
