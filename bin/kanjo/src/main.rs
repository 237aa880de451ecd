//! `kanjo` under another name, for `cargo run`.
//!
//! Cargo builds all dependencies of a package for any of its binaries. So the `kanjo` of
//! `bin/kanjo-programs` waits for the SQL engine, the services and the lab, and this one does not.

use kanjo_cli_kit::allocator::{self, Allocator};

#[global_allocator]
static ALLOCATOR: Allocator = Allocator;

fn main() -> std::process::ExitCode {
    allocator::configure();
    kanjo_cli::main()
}
