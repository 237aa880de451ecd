//! The description of a token's policy within an operation.

use super::Labels;
use crate::output::text::group_digits;
use crate::policy::policy_lines;
use kanjo_types::Amount;
use kanjo_types::policy::Policy;

/// Describes a policy on one line, for its signer. `decimals` holds the token's decimals and
/// symbol, if known.
pub fn policy_text(policy: &Policy, decimals: Option<(u8, &str)>, labels: &Labels<'_>) -> String {
    let money = |amount: Amount| match decimals {
        Some((decimals, symbol)) => {
            format!("{} {symbol}", group_digits(&amount.to_decimal(decimals)))
        }
        None => format!("{} smallest units", group_digits(&amount.to_string())),
    };
    let lines = policy_lines(policy, &money, &|id| labels.wallet_short(id));
    if lines.is_empty() { "plain".to_owned() } else { lines.join("; ") }
}
