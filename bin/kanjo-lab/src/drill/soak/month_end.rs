//! The turn of a month: the clocks jump, and the issuer pays interest and closes its books.
//!
//! # Invariants
//! - No step of a workload is under way during the jump. The books are closed under load.
//! - The interest and the closing balances that the commands must report come from the model.

use super::calendar::BUSY_DAY;
use super::checks::{eventually, require_equal};
use super::deployment::{Deployment, RETAIL, SPAMMER_LOG_BYTES, World, YEN, path};
use super::issuer::field;
use super::model::require_same;
use super::{Run, failure, lock};
use jiff::Timestamp;
use jiff::civil::Date;
use kanjo_cli_kit::error::CliResult;
use kanjo_client::{Client, now_ms};
use kanjo_types::{Amount, Operation, Refusal, ResultCode, WalletId};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::PoisonError;

/// The annual interest on the customers' dollars, in percent.
const RATE_PERCENT: i128 = 2;
/// The number of customers whose statement is compared each month.
const STATEMENTS: usize = 3;

/// The cents of each customer.
type Cents = BTreeMap<WalletId, i128>;

/// Returns a month's interest by ACT/365, rounded down. The balance is `opening` before the busy
/// day, and `closing` from that day on.
fn interest(month: Date, opening: i128, closing: i128) -> i128 {
    let before = i128::from(BUSY_DAY - 1);
    let after = i128::from(month.days_in_month()) - before;
    (opening * before + closing * after) * RATE_PERCENT / (100 * 365)
}

/// Moves to the next month, and closes the one that has ended.
pub fn turn_month(run: &Run, deployment: &mut Deployment, world: &World) -> CliResult {
    let month = deployment.calendar.today;
    let mut closing: Cents = {
        let _paused = run.steps.write().unwrap_or_else(PoisonError::into_inner);
        deployment.calendar.advance()?;
        let members = world.apis.iter().map(|api| world.client(api));
        confirm_clock(deployment, "node-1", &members.collect::<CliResult<Vec<_>>>()?)?;
        confirm_clock(deployment, RETAIL, &[world.retail.client()?])?;
        deployment.renew_certificates()?;
        let number = lock(&world.model).closes + 1;
        renew_api_key(deployment, world, number)?;
        let mut model = lock(&world.model);
        model.expire_holds(world, now_ms())?;
        let cents = |it| model.dollars.wallets.get(it).map_or(0, |it| it.spendable);
        world.issuer.customers.iter().map(|it| (*it, cents(it))).collect()
    };
    use_up_log_budget(world)?;
    pay_interest(deployment, world, month, &mut closing)?;
    close(deployment, month, &closing)?;
    let mut model = lock(&world.model);
    model.opening = closing;
    model.closes += 1;
    Ok(())
}

/// Confirms the jump at the node in `dir` as an operator would, until all `nodes` follow it.
fn confirm_clock(deployment: &Deployment, dir: &str, nodes: &[Client]) -> CliResult {
    eventually(|| {
        let confirm = format!("node confirm-clock {}", Timestamp::now().strftime("%FT%TZ"));
        deployment.run_with(&confirm, &["--data", &path(&deployment.dir, dir)])?;
        for node in nodes {
            if let Some(alert) = node.status()?.clock.alert {
                return Err(failure(format!("{} has the clock alert {alert:?}", node.url())).into());
            }
        }
        Ok(())
    })
}

/// Waits until each process takes the key of `month`, which only the first is given. That of two
/// months ago must have expired.
fn renew_api_key(deployment: &Deployment, world: &World, month: usize) -> CliResult {
    deployment.renew_api_key(world, month)?;
    for url in &world.issuer.urls {
        let is_accepted = |month| {
            let key = deployment.api_key(month)?;
            let post = || world.issuer.post(url, &key, "payments", "-", &json!({}));
            CliResult::Ok(world.retries.run(post)?.0 != 401)
        };
        eventually(|| Ok(require_equal("the new key's acceptance", is_accepted(month)?, true)?))?;
        if let Some(expired) = month.checked_sub(2) {
            require_equal("an expired API key's acceptance", is_accepted(expired)?, false)?;
        }
    }
    Ok(())
}

/// Sends failing payments until the ledger refuses them. The budget must be whole again in every
/// month, and a payment that succeeds must not need it.
fn use_up_log_budget(world: &World) -> CliResult {
    let (spammer, to) = (world.spammer()?, world.operator.wallet);
    let pay = |amount| {
        let (from, amount, reference) = (spammer.wallet, Amount(amount), String::new());
        spammer.draft([Operation::Transfer { token: YEN, from, to, amount, reference }])
    };
    let most = SPAMMER_LOG_BYTES / 1_024;
    let mut recorded = 0;
    while recorded <= most {
        match world.financial.submit(pay(u64::MAX.into())) {
            Err(error) if error.code == Refusal::LogBudgetExceeded.code() => break,
            receipt => receipt?.require(ResultCode::InsufficientFunds)?,
        };
        recorded += 1;
    }
    if !(most / 2..=most).contains(&recorded) {
        return Err(failure(format!("{recorded} failures fit into {SPAMMER_LOG_BYTES} bytes")));
    }
    world.financial.execute(pay(1))?;
    lock(&world.model).yen.pay(spammer.wallet, to, 1);
    Ok(())
}

/// Pays the interest for `month`, and adds it to the model and to the `closing` balances.
fn pay_interest(
    deployment: &Deployment,
    world: &World,
    month: Date,
    closing: &mut Cents,
) -> CliResult {
    let output = deployment.run(&format!(
        "interest pay --category liabilities --token USD --month {} --rate {RATE_PERCENT}% --from bank",
        month.strftime("%Y-%m")
    ))?;
    let mut model = lock(&world.model);
    let mut expected = Vec::new();
    for (wallet, cents) in closing {
        let due = interest(month, model.opening.get(wallet).copied().unwrap_or(0), *cents);
        model.dollars.change(world.issuer.bank, -due, 0);
        model.dollars.change(*wallet, due, 0);
        *cents += due;
        expected.push((*wallet, due.cast_unsigned()));
    }
    let payment = |it: &Value| Ok((field(it, "/wallet")?, field::<Amount>(it, "/amount_minor")?.0));
    let found: Vec<_> =
        field::<Vec<Value>>(&output, "/wallets")?.iter().map(payment).collect::<CliResult<_>>()?;
    require_same("the interest", found.into_iter().filter(|(_, cents)| *cents > 0), expected)
}

/// Has one officer propose the close and the other approve it, and compares some statements.
fn close(deployment: &Deployment, month: Date, closing: &Cents) -> CliResult {
    let (first, last) = (month.first_of_month(), month.last_of_month());
    let proposal = deployment.run(&format!("books close --token USD --through {last} --as ann"))?;
    let lines: Vec<Value> = field(&proposal, "/trial_balance/categories")?;
    let customers = lines.iter().find(|it| it.get("category") == Some(&json!("liabilities")));
    let found: String = field(customers.unwrap_or(&proposal), "/balance_minor")?;
    require_equal("the liabilities", found, closing.values().sum::<i128>().to_string())?;
    for (wallet, cents) in closing.iter().take(STATEMENTS) {
        // A proof would need the wallet's last entry before the month, which may be pruned.
        let command =
            format!("statement {wallet} --token USD --from {first} --to {last} --unverified");
        let found: String = field(&deployment.run(&command)?, "/closing_booked_minor")?;
        require_equal(&format!("the closing balance of {wallet}"), found, cents.to_string())?;
    }
    let action: String = field(&proposal, "/action")?;
    deployment.run(&format!("action approve {action} --as ben")).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn interest_counts_the_busy_day_with_the_closing_balance() {
        // A balance of 18,250 earns 1 a day. February 2028 has 14 days before the 15th, and 15
        // more.
        let february = jiff::civil::date(2028, 2, BUSY_DAY);
        assert_eq!(interest(february, 18_250, 0), 14);
        assert_eq!(interest(february, 0, 18_250), 15);
        assert_eq!(interest(february, 0, 18_249), 14);
    }
}
