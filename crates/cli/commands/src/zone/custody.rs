//! `kanjo zone allow-contracts` and `recall-contract`: the custody of contracts' money in the
//! financial zone.

use super::{find_zone, refuse_mirror};
use crate::accounts::wallet;
use crate::money::token::issuers;
use clap::Args;
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::submit::{SignArgs, pick_signers, print_sent, send_cosigned};
use kanjo_client::zones::{CONTRACTS_DEFAULT, ZonePair};
use kanjo_types::record::{RowKey, Table};
use kanjo_types::{Address, Record};
use serde_json::json;

/// Options of `kanjo zone allow-contracts`.
#[derive(Debug, Args)]
#[command(
    after_help = "Example:\n  kanjo zone allow-contracts retail --token JPY --custodian bank\n\n\
    Each contract gets a zone wallet when it is first paid. Run it again to change either option."
)]
pub struct AllowContractsArgs {
    /// The business zone.
    zone: String,
    /// Token symbol or number.
    #[arg(long, value_name = "SYMBOL")]
    token: String,
    /// The wallet whose freezes, approval and limits apply to the contracts, and which gets their
    /// money if the zone fails. Its owner signs too.
    #[arg(long, value_name = "WALLET")]
    custodian: String,
    /// Maximum number of contracts. With 0, only those that already hold the token continue.
    #[arg(long, value_name = "N", default_value_t = CONTRACTS_DEFAULT)]
    contracts_max: u32,
    /// A holder of the issuer role who signs; repeat if several must. Default: those with local
    /// keys.
    #[arg(long = "as", value_name = "USER")]
    signers: Vec<String>,
    #[command(flatten)]
    sign: SignArgs,
}

/// Runs `kanjo zone allow-contracts`.
pub fn allow(ctx: &Context, args: &AllowContractsArgs) -> CliResult {
    let session = ctx.session()?;
    let (token, client) = (session.token(&args.token)?, find_zone(&session, &args.zone)?);
    refuse_mirror(&session, &token)?;
    let custodian = session.book.wallet(&args.custodian)?;
    let owner = wallet::find(&session, custodian)?.owner;
    let mut signers = pick_signers(ctx, &session, issuers(&token), &args.signers, &args.sign)?;
    if !signers.contains(&owner) {
        signers.push(owner);
    }
    let zones = ZonePair { financial: session.status.chain, business: client.peer };
    let operation = zones.allow_contracts(token.id, custodian, args.contracts_max);
    let sent = send_cosigned(ctx, &session, &signers, vec![operation], &args.sign)?;
    let (symbol, zone, most) = (&token.symbol, &client.name, args.contracts_max);
    let json = json!({
        "zone": zone, "client": client.id, "token": token.id, "custodian": custodian,
        "contracts_max": most,
    });
    print_sent(
        ctx,
        json,
        &sent,
        &format!("Up to {most} contracts of {zone} can hold {symbol}."),
        "",
    )
}

/// Options of `kanjo zone recall-contract`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  \
    kanjo zone recall-contract 0x5fbdb2315678afecb367f032d93f642f64180aa3 retail --token JPY\n\n\
    Moves all of it to the custodian's wallet. The zone must be frozen, expired or disallowed.\n\
    'kanjo zone show retail' lists the contracts.")]
pub struct RecallContractArgs {
    /// The contract's address in the business zone.
    contract: Address,
    /// The business zone.
    zone: String,
    /// Token symbol or number.
    #[arg(long, value_name = "SYMBOL")]
    token: String,
    #[command(flatten)]
    sign: SignArgs,
}

/// Runs `kanjo zone recall-contract`.
pub fn recall(ctx: &Context, args: &RecallContractArgs) -> CliResult {
    let session = ctx.session()?;
    let (token, client) = (session.token(&args.token)?, find_zone(&session, &args.zone)?);
    refuse_mirror(&session, &token)?;
    let (symbol, zone, contract) = (&token.symbol, &client.name, args.contract);
    let permit =
        session.proven.record(Table::ZonePermits, RowKey::zone_permit(client.id, token.id))?;
    let custodian = if let Some(Record::ZonePermit(it)) = permit { it.custodian } else { None };
    let none = || CliError::new("not_bound", format!("no contract of {zone} holds {symbol}"));
    let custodian = custodian.ok_or_else(none)?;
    let zones = ZonePair { financial: session.status.chain, business: client.peer };
    let operation = zones.recall(token.id, zones.contract_user(contract), None);
    let signer = wallet::find(&session, custodian)?.owner;
    let sent = send_cosigned(ctx, &session, &[signer], vec![operation], &args.sign)?;
    let json = json!({
        "zone": zone, "client": client.id, "token": token.id, "contract": contract,
        "custodian": custodian,
    });
    let done =
        format!("Recalled all {symbol} of {contract} to {}.", session.wallet_label(custodian));
    print_sent(ctx, json, &sent, &done, "The custodian now owes it to the contract's users.")
}
