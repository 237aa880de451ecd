//! The long tests, `cargo xtask test --long`: the regular tests that `.ci/run` leaves out, so that
//! it takes about an hour on two cores. `--full`, `check` and `--changed` do not leave them out.
//!
//! These are tests of about 20 seconds or more, and modules that consist largely of such tests.
//! Not all that they cover has a shorter test, so run them after a change in their area.

use crate::selection::TestSet;

/// The [tests](crate::selection).
const RULES: &[&str] = &[
    "apps contracts::ethereum_tools openapi::schemathesis java::the_spring_example",
    "apps zones::each_program wallets::operation::a_running wallets::rotation::two_processes",
    "cli attestor::a_member_with_a_tpm bank::a_delayed_debit bank_interbank::the_net_position",
    "cli clock::a_cluster_outlives clock::a_single_node_follows lying_node::the_pages",
    "cli cluster_disk_loss::a_member_reset cluster_disk_loss::the_original",
    "cli message_queue::a_cluster_uses monitoring::metrics_and_logs moving::a_killed_import",
    "cli upgrade::a_member_is_ready upgrade::an_installation zone_bank::an_issue_happens_once",
    "consensus cluster::random_faults",
    "events amqp::an_existing_quorum_queue amqp::nothing_is_lost",
    "fuzz bounded::mutated_inputs bounded::valid_inputs",
    "kanjo_lab bridge::tests::relayers_and_signers",
    "lab bench::single_payments",
    "memory a_bogus_length",
    "node cluster_faults::a_member_that_is_far cluster_snapshots:: -cluster_snapshots::wiped",
    "node cluster_history::a_member_with_a_partial cluster_history::three_members",
    "node faults::a_flipped_bit faults::a_full_disk faults::a_lost_or_damaged",
    "relay check::zones_agree_under_load",
    "sim seeds:: stress:: -seeds::two_seeds",
    "sql clients::jdbc process::a_server_that_loads process::the_rows_may_exceed",
    "sql docs::released::guides_bridge docs::released::sources docs::released::start",
    "sql_server differential::sql_fuzz:: mirror::nothing_that_blocks mirror::user_tables_follow",
];

/// Returns the long tests.
pub fn tests() -> TestSet<'static> {
    TestSet::new(RULES.iter().copied())
}
