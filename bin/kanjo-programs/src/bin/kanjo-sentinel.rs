//! The `kanjo-sentinel` binary, which holds the vote key of a member.

fn main() -> std::process::ExitCode {
    kanjo_sentinel::main()
}
