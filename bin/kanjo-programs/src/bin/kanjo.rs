//! The `kanjo` binary: the command line, the node and the gateway.

use kanjo_cli_kit::allocator::{self, Allocator};

#[global_allocator]
static ALLOCATOR: Allocator = Allocator;

fn main() -> std::process::ExitCode {
    allocator::configure();
    kanjo_cli::main()
}
