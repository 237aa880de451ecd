//! The options with which a node registers the passkeys of strangers.

use clap::Args;
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::CliResult;
use kanjo_cli_kit::home::OPERATOR;
use kanjo_node::Sponsor;
use kanjo_types::{Amount, TokenId};
use std::sync::Arc;

/// What a new wallet gets on a development ledger: 100 VSM and 10,000 JPY.
const SAMPLE_MONEY: [(TokenId, Amount); 2] =
    [(TokenId(1), Amount(100_000_000)), (TokenId(2), Amount(10_000))];
const DEVELOPMENT_SIGN_UPS_PER_HOUR: u32 = 10_000;

/// Options of sign-up.
#[derive(Debug, Args)]
pub struct SignUpArgs {
    /// Let strangers create an account in the phone wallet. This key, of a user who may register
    /// others, signs for it. Phones also need --passkeys, here or at a gateway.
    #[arg(long, value_name = "KEY")]
    sign_up_key: Option<String>,
    /// Most sign-ups in an hour at this node. One address gets a tenth of them.
    #[arg(long, value_name = "N", default_value_t = 100, requires = "sign_up_key",
        value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    sign_ups_per_hour: u32,
}

impl SignUpArgs {
    /// Unlocks the sponsor's key, if one is named.
    pub fn sponsor(&self, ctx: &Context) -> CliResult<Option<Sponsor>> {
        let Some(name) = &self.sign_up_key else { return Ok(None) };
        let key = Arc::new(ctx.unlock(&ctx.key(name)?)?);
        Ok(Some(Sponsor { key, sign_ups_per_hour: self.sign_ups_per_hour, sample_money: vec![] }))
    }
}

/// Returns the sponsor of `kanjo dev`: the operator, if its key is at hand and unencrypted.
pub fn development_sponsor(ctx: &Context) -> Option<Sponsor> {
    Some(Sponsor {
        key: Arc::new(ctx.home.keys().load(OPERATOR).ok()?.unlock(None).ok()?),
        sign_ups_per_hour: DEVELOPMENT_SIGN_UPS_PER_HOUR,
        sample_money: SAMPLE_MONEY.to_vec(),
    })
}
