//! The `kanjo-lab` binary, which `kanjo` executes for benchmarks, drills and some demos.

use kanjo_cli_kit::allocator::{self, Allocator};

#[global_allocator]
static ALLOCATOR: Allocator = Allocator;

fn main() -> std::process::ExitCode {
    allocator::configure();
    kanjo_lab::main()
}
