//! The commands that set a bridge up. Each changes one side, because different people sign for the
//! ledger and for the contract.

use super::{AccountArgs, bridge_error, bridged, connect, ethereum_key, find};
use clap::Args;
use kanjo_bridge::contracts;
use kanjo_bridge::{Adapter as _, EthereumAdapter};
use kanjo_cli_commands::ethereum::{RpcArgs, ethereum_error};
use kanjo_cli_commands::money::token::issuers;
use kanjo_cli_kit::args::{GrantArg, parse_amount_or_zero, parse_grant, resolve_grants};
use kanjo_cli_kit::context::{Context, Session};
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::governors::{GovernArgs, governors_or_operators};
use kanjo_cli_kit::output::text::bold;
use kanjo_cli_kit::policy::CharterArgs;
use kanjo_cli_kit::say;
use kanjo_cli_kit::submit::{ApprovalRule, print_sent};
use kanjo_ethereum::contracts::IBridge;
use kanjo_evm_abi::IKanjoToken;
use kanjo_evm_abi::bridge::Domain;
use kanjo_evm_abi::to_alloy;
use kanjo_types::bridge::{BridgeLimits, BridgeOperation, BridgeSigners};
use kanjo_types::money::{Grant, Role};
use kanjo_types::{Address, Policy};
use serde_json::json;

const LIST_NEXT: &str = "The contract's owner must list it too: kanjo bridge list-token --help";

#[derive(Debug, Args)]
struct SignerArgs {
    /// The addresses of 1 to 16 signers, separated by commas.
    #[arg(long = "signers", value_name = "ADDRESSES", required = true, value_delimiter = ',')]
    addresses: Vec<Address>,
    /// How many of them must sign: more than half. That many can take all that the limits allow.
    #[arg(long, value_name = "M")]
    threshold: u8,
}

impl SignerArgs {
    fn resolve(&self) -> CliResult<BridgeSigners> {
        let mut signers =
            BridgeSigners { addresses: self.addresses.clone(), threshold: self.threshold };
        signers.addresses.sort_unstable();
        let rule = "name 1 to 16 distinct signers, and a threshold of more than half of them";
        signers.is_valid().then_some(signers).ok_or_else(|| CliError::usage(rule))
    }
}

#[derive(Debug, Args)]
struct LimitArgs {
    /// Rate limit per day and direction, and its burst size, in tokens. 0 pauses the token.
    #[arg(long, value_name = "AMOUNT")]
    daily: String,
    /// The smallest transfer to the foreign chain, in tokens. Each one costs a relayer gas.
    #[arg(long, value_name = "AMOUNT", default_value = "0")]
    minimum: String,
}

impl LimitArgs {
    fn resolve(&self, decimals: u8) -> CliResult<BridgeLimits> {
        let amount = |text| parse_amount_or_zero(text, decimals);
        Ok(BridgeLimits { daily: amount(&self.daily)?, minimum: amount(&self.minimum)? })
    }
}

/// Options of `kanjo bridge deploy`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  \
    kanjo bridge deploy --signers 0xA…,0xB…,0xC… --threshold 2 --foreign-key owner --rpc URL\n\n\
    The key becomes the contract's owner, who can replace the signers and so take its escrow. Hand\n\
    that role to a multi-signature wallet with transferOwnership.")]
pub struct DeployArgs {
    #[command(flatten)]
    signers: SignerArgs,
    #[command(flatten)]
    account: AccountArgs,
}

pub(super) fn deploy(ctx: &Context, args: &DeployArgs) -> CliResult {
    let (signers, chain) = (args.signers.resolve()?, ctx.session()?.status.chain);
    let owner = args.account.open(ctx)?;
    let [contract, anchor] = contracts::deploy(&owner, chain, &signers).map_err(bridge_error)?;
    ctx.output(&json!({ "contract": contract, "anchor": anchor, "owner": owner.address() }), || {
        say!("{}", bold("Deployed."));
        say!("  bridge  {contract}");
        say!("  anchor  {anchor}");
        say!("  owner   {}", owner.address());
        ctx.suggest("bridge register --help");
    })
}

/// Options of `kanjo bridge register`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  \
    kanjo bridge register ethereum 0x5Fb… --signers 0xA…,0xB…,0xC… --threshold 2 --rpc URL\n\n\
    A registration is permanent. Check the contract's code and owner first.")]
pub struct RegisterArgs {
    /// The bridge's name: 1 to 32 of a-z, 0-9 and '-', starting with a letter.
    name: String,
    /// The address of its contract.
    contract: Address,
    #[command(flatten)]
    trusted: SignerArgs,
    #[command(flatten)]
    rpc: RpcArgs,
    #[command(flatten)]
    govern: GovernArgs,
}

pub(super) fn register(ctx: &Context, args: &RegisterArgs) -> CliResult {
    let (signers, session, client) = (args.trusted.resolve()?, ctx.session()?, args.rpc.client()?);
    let (name, contract, chain_id) =
        (args.name.clone(), args.contract, client.chain_id().map_err(ethereum_error)?);
    let domain = Domain { ledger: session.status.chain, chain_id, contract };
    if EthereumAdapter::connect(client, domain)
        .and_then(EthereumAdapter::check_history)
        .map_err(bridge_error)?
        .state()
        .map_err(bridge_error)?
        .signers
        != signers
    {
        return Err(CliError::new(
            "wrong_signers",
            "the contract has other signers or another threshold",
        ));
    }
    let done = format!("Registered the bridge {name} to chain {chain_id}.");
    let json = json!({ "bridge": name, "chain_id": chain_id, "contract": contract });
    let operation = BridgeOperation::Register { name, chain_id, contract, signers };
    let sent = args.govern.send_as_governors(ctx, &session, operation.into())?;
    print_sent(ctx, json, &sent, &done, "No token may cross yet: kanjo bridge allow --help")
}

/// Options of `kanjo bridge allow`.
#[derive(Debug, Args)]
#[command(
    after_help = "Example:\n  kanjo bridge allow ethereum JPY --daily 10000000 --minimum 1000\n\n\
    The issuer signs, or for a guest token the governors. With --as, the governors can also pause\n\
    any token. Freezes, limits, reversals and the allow list do not reach wrapped tokens."
)]
pub struct AllowArgs {
    /// The bridge.
    bridge: String,
    /// Token symbol or number.
    token: String,
    #[command(flatten)]
    limits: LimitArgs,
    #[command(flatten)]
    govern: GovernArgs,
}

pub(super) fn allow(ctx: &Context, args: &AllowArgs) -> CliResult {
    let (session, bridge) = find(ctx, &args.bridge)?;
    let token = session.token(&args.token)?;
    let limits = args.limits.resolve(token.decimals)?;
    let operation = BridgeOperation::Allow { bridge: bridge.id, token: token.id, limits }.into();
    let sent = match bridge.guests.contains(&token.id) {
        true => args.govern.send_as_governors(ctx, &session, operation)?,
        false => args.govern.send_as(ctx, &session, issuers(&token), operation)?,
    };
    let done = format!("{} {} a day may cross {}.", args.limits.daily, token.symbol, bridge.name);
    print_sent(ctx, json!({ "token": token.id, "limits": limits }), &sent, &done, LIST_NEXT)
}

/// Options of `kanjo bridge guest`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  \
    kanjo bridge guest ethereum 0xA0b… --symbol USDC --name \"USD Coin\" --daily 100000 \\\n    \
    --charter regulated --rpc URL\n  \
    kanjo bridge guest ethereum 0x1aB… --symbol EURC --daily 100000 --freezable \\\n    \
    --grant freezer=alice,bob:2 --rpc URL\n\n\
    The policy is the token's charter: powers that it does not grant now can never be enabled.\n\
    Only the bridge issues and redeems the token, so it has no issuer, --credit or --cap.")]
pub struct GuestArgs {
    /// The bridge.
    bridge: String,
    /// The token's contract on the foreign chain, which gives the decimal places.
    contract: Address,
    /// Its symbol on this ledger.
    #[arg(long)]
    symbol: String,
    /// Its name on this ledger [default: the symbol].
    #[arg(long)]
    name: Option<String>,
    #[command(flatten)]
    limits: LimitArgs,
    #[command(flatten)]
    rpc: RpcArgs,
    #[command(flatten)]
    govern: GovernArgs,
    #[command(flatten)]
    charter: CharterArgs,
    /// Holders of a role and the approvals required, as ROLE=USER,USER:THRESHOLD. Can be repeated.
    /// If there is a policy, the ledger's governors hold all other roles.
    #[arg(long = "grant", value_name = "GRANT", value_parser = parse_grant, help_heading = "Policy")]
    grants: Vec<GrantArg>,
}

impl GuestArgs {
    fn charter(&self, session: &Session, decimals: u8) -> CliResult<(Box<Policy>, Vec<Grant>)> {
        let regulated = Policy { credit: false, ..Policy::regulated() };
        let policy = self.charter.charter(session, decimals, regulated)?;
        let mut grants = resolve_grants(session, &self.grants)?;
        let has_issuer = grants.iter().any(|grant| grant.role == Role::Issuer);
        if has_issuer || policy.credit || policy.supply_cap.is_some() {
            let message = "a guest token cannot have an issuer, credit or a supply cap";
            return Err(CliError::new("policy_forbids", message));
        }
        if !policy.is_plain() {
            let ApprovalRule { users: mut holders, threshold } = governors_or_operators(session)?;
            holders.sort_unstable();
            for role in Role::TOKEN_ROLES.into_iter().filter(|role| *role != Role::Issuer) {
                if grants.iter().all(|grant| grant.role != role) {
                    grants.push(Grant { role, holders: holders.clone(), threshold });
                }
            }
            grants.sort_by_key(|grant| grant.role);
        }
        Ok((Box::new(policy), grants))
    }
}

pub(super) fn guest(ctx: &Context, args: &GuestArgs) -> CliResult {
    let (session, bridge) = find(ctx, &args.bridge)?;
    connect(&args.rpc, &session, &bridge)?;
    let (contract, symbol) = (args.contract, args.symbol.clone());
    let decimals =
        args.rpc.client()?.call(contract, &IKanjoToken::decimalsCall).map_err(ethereum_error)?;
    let (limits, name) =
        (args.limits.resolve(decimals)?, args.name.clone().unwrap_or(symbol.clone()));
    let done = format!("{symbol} stands for {contract}, with {decimals} decimal places.");
    let (policy, grants) = args.charter(&session, decimals)?;
    let json =
        json!({ "symbol": symbol, "decimals": decimals, "limits": limits, "policy": policy });
    let operation = BridgeOperation::ListGuest {
        bridge: bridge.id,
        contract,
        symbol,
        name,
        decimals,
        limits,
        policy,
        grants,
    };
    let sent = args.govern.send_as_governors(ctx, &session, operation.into())?;
    print_sent(ctx, json, &sent, &done, LIST_NEXT)
}

/// Options of `kanjo bridge list-token`.
#[derive(Debug, Args)]
#[command(
    after_help = "Example:\n  kanjo bridge list-token ethereum JPY --foreign-key owner --rpc URL"
)]
pub struct ListTokenArgs {
    /// The bridge.
    bridge: String,
    /// The token's symbol or number on this ledger.
    token: String,
    /// The contract's daily limit, in tokens; 0 pauses the token [default: the ledger's].
    #[arg(long, value_name = "AMOUNT")]
    daily: Option<String>,
    #[command(flatten)]
    account: AccountArgs,
}

pub(super) fn list_token(ctx: &Context, args: &ListTokenArgs) -> CliResult {
    let (session, bridge) = find(ctx, &args.bridge)?;
    let token = session.proven.token(session.token(&args.token)?.id)?;
    let (bridged, foreign) =
        (bridged(&session, &bridge, token.id)?, connect(&args.account.rpc, &session, &bridge)?);
    let daily = args.daily.as_ref().map(|text| parse_amount_or_zero(text, token.decimals));
    let (daily, owner) = (daily.unwrap_or(Ok(bridged.limits.daily))?, args.account.open(ctx)?);
    let (symbol, name, decimals) = (token.symbol.clone(), token.name, token.decimals);
    let transaction = match bridged.guest.map(to_alloy) {
        Some(token) => owner
            .send(bridge.contract, &IBridge::listGuestCall { token, dailyLimit: daily.0 })
            .map_err(bridge_error)?,
        None => owner
            .send(
                bridge.contract,
                &IBridge::listWrappedCall { symbol, name, decimals, dailyLimit: daily.0 },
            )
            .map_err(bridge_error)?,
    };
    let contract = bridged.guest.or(foreign.wrapped(&token.symbol).map_err(bridge_error)?);
    ctx.output(
        &json!({ "contract": contract, "daily_minor": daily, "transaction": transaction }),
        || {
            say!("Listed {}, with {} a day.", bold(&token.symbol), daily.to_decimal(decimals));
            contract.iter().for_each(|contract| say!("  contract     {contract}"));
            say!("  transaction  {transaction}");
        },
    )
}

/// Options of `kanjo bridge rotate`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  \
    kanjo bridge rotate ethereum --signers 0xB…,0xC…,0xD… --threshold 2\n  \
    kanjo bridge rotate ethereum --signers 0xB…,0xC…,0xD… --threshold 2 --foreign-key owner --rpc URL\n\n\
    Run both: the governors sign for the ledger, and the owner for the contract. The old signers\n\
    are not needed, and transfers in flight are unaffected.")]
pub struct RotateArgs {
    /// The bridge.
    bridge: String,
    #[command(flatten)]
    trusted: SignerArgs,
    /// Change the contract instead of the ledger, with its owner's key.
    #[arg(long, value_name = "KEY")]
    #[arg(conflicts_with_all = ["draft", "keys", "signers", "idempotency_key", "valid_for"])]
    foreign_key: Option<String>,
    #[command(flatten)]
    rpc: RpcArgs,
    #[command(flatten)]
    govern: GovernArgs,
}

pub(super) fn rotate(ctx: &Context, args: &RotateArgs) -> CliResult {
    let (signers, (session, bridge)) = (args.trusted.resolve()?, find(ctx, &args.bridge)?);
    let Some(key) = &args.foreign_key else {
        let json = json!({ "signers": signers });
        let operation = BridgeOperation::SetSigners { bridge: bridge.id, signers };
        let sent = args.govern.send_as_governors(ctx, &session, operation.into())?;
        let next = "The contract is unchanged: its owner repeats this with --foreign-key.";
        return print_sent(ctx, json, &sent, "The ledger trusts the new signers.", next);
    };
    let owner = connect(&args.rpc, &session, &bridge)?.account_of(ethereum_key(ctx, key)?);
    let transaction =
        owner.send(bridge.contract, &contracts::set_signers(&signers)).map_err(bridge_error)?;
    ctx.output(&json!({ "signers": signers, "transaction": transaction }), || {
        say!("{} Transaction {transaction}.", bold("The contract trusts the new signers."));
        if bridge.signers != signers {
            say!("The ledger does not: its governors repeat this without --foreign-key.");
        }
    })
}
