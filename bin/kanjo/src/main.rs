//! The `kanjo` binary: the command line, the node and the gateway.

mod memory;

fn main() -> std::process::ExitCode {
    memory::keep();
    kanjo::main()
}
