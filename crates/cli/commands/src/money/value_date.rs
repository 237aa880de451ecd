//! The option `--value-date`, and the accountant's signature that a date in the past needs.

use clap::Args;
use kanjo_api::{TokenRef, TokenView};
use kanjo_cli_kit::context::{Context, Session};
use kanjo_cli_kit::dry_run::DryRunArgs;
use kanjo_cli_kit::error::CliResult;
use kanjo_cli_kit::roles::{add_holders, holders};
use kanjo_cli_kit::submit::SignArgs;
use kanjo_types::money::Role;
use kanjo_types::{Date, Operation, UserId};

/// The value date of a payment.
#[derive(Debug, Args)]
pub(super) struct ValueDateArgs {
    /// The date for which it counts in the token's books, such as 2026-03-31. Before today, the
    /// accountant signs too. Default: today.
    #[arg(long, value_name = "DATE")]
    pub value_date: Option<Date>,
}

impl ValueDateArgs {
    /// Returns the operation that dates those after it.
    pub(super) fn operation(&self) -> Option<Operation> {
        self.value_date.map(|date| Operation::ValueDate { date })
    }

    /// Adds the token's accountant to `signers`, if the date is in the past.
    pub(super) fn signers(
        &self,
        ctx: &Context,
        session: &Session,
        token: &TokenView,
        mut signers: Vec<UserId>,
        sign: &SignArgs,
        mode: &DryRunArgs,
    ) -> CliResult<Vec<UserId>> {
        let Some(date) = self.value_date else { return Ok(signers) };
        if date >= session.client.books(&TokenRef::Number(token.id))?.today {
            return Ok(signers);
        }
        if mode.dry_run {
            let rule = holders(token, Role::Accountant);
            signers.extend(rule.users.into_iter().take(rule.threshold.into()));
        } else {
            add_holders(ctx, session, token, &[Role::Accountant], &mut signers, sign)?;
        }
        Ok(signers)
    }

    /// Returns the words that report the date after those of a payment.
    pub(super) fn text(&self) -> String {
        self.value_date.map(|date| format!(" with the value date {date}")).unwrap_or_default()
    }
}
