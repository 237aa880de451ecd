//! The `kanjo-sql` binary, which `kanjo` executes for the SQL server, shell and mirror.

fn main() -> std::process::ExitCode {
    kanjo_sql::main()
}
