//! The `kanjo-services` binary, which `kanjo` executes for the commands of the services.

use kanjo_cli_kit::allocator::{self, Allocator};

#[global_allocator]
static ALLOCATOR: Allocator = Allocator;

fn main() -> std::process::ExitCode {
    allocator::configure();
    kanjo_services::main()
}
