//! `kanjo zone pay`: orders a payment in a business zone, and waits for its outcome.

use super::order::{Stage, WaitArgs, Zones, add_mirror_names};
use super::{client_record, mirror_record, peer_session};
use crate::accounts::wallet;
use clap::Args;
use kanjo_api::zones::ZoneTokenRole;
use kanjo_api::{SubmitOutcome, TokenView};
use kanjo_cli_kit::args::{LegArg, parse_amount_or_zero, parse_leg};
use kanjo_cli_kit::context::{Context, Session};
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::text::{bold, dim};
use kanjo_cli_kit::parse::parse_amount;
use kanjo_cli_kit::say;
use kanjo_cli_kit::submit::{SendOutcome, SignArgs, operation_number, send_cosigned, with_parties};
use kanjo_client::zones::{OrderRequest, ZonePair};
use kanjo_types::money::Leg;
use kanjo_types::zone::binding::MirrorTokenRecord;
use kanjo_types::zone::order::{Payee, ZoneOperation};
use kanjo_types::{Amount, Operation, OrderId, TokenId, UserId, WalletId};
use serde_json::json;

const GOODS_FORMS: &str =
    "expected goods, such as \"2 TICKET\" or \"depot pays 2 TICKET to alice\"";

/// Options of `kanjo zone pay`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  kanjo zone pay alice bob 500 --token JPY --zone retail\n  \
    kanjo zone pay alice shop 6000 --token JPY --zone retail --goods \"2 TICKET\"\n\n\
    The business zone holds the money and the goods, the financial zone pays under the bank's\n\
    rules, and then both are delivered. Otherwise both are returned, and the exit code is 1. If the\n\
    outcome is not known in time, the exit code is 3: follow it with 'kanjo zone order'.")]
pub struct PayArgs {
    /// The payer: a user of the financial zone, by id or local name.
    from: String,
    /// The payee: a user of the financial zone who is bound to the same business zone, or with
    /// --outside a wallet of the financial zone.
    to: String,
    /// Amount in tokens, such as 12.50.
    amount: String,
    /// The mirror token's symbol or number.
    #[arg(long, value_name = "SYMBOL")]
    token: String,
    /// The business zone, by its local name. Default: the ledger at --node.
    #[arg(long, value_name = "ZONE")]
    zone: Option<String>,
    /// Pay an ordinary wallet of the financial zone, so that the money leaves the business zone.
    #[arg(long)]
    outside: bool,
    /// Goods that move if and only if the money does: "2 TICKET" from the payee to the payer, or
    /// "depot pays 2 TICKET to alice". Their owners sign too. Can be repeated.
    #[arg(long, value_name = "GOODS", value_parser = parse_goods)]
    goods: Vec<GoodsArg>,
    /// The greatest fee that you accept. Default: the token's fee, as the financial zone proves it.
    #[arg(long, value_name = "AMOUNT")]
    max_fee: Option<String>,
    /// Payment reference, at most 64 bytes. It is public and permanent in both zones.
    #[arg(long, value_name = "TEXT", default_value = "")]
    reference: String,
    /// The stage to wait for.
    #[arg(long, value_name = "STAGE", default_value = "delivered")]
    until: Stage,
    #[command(flatten)]
    wait: WaitArgs,
    #[command(flatten)]
    sign: SignArgs,
}

/// Unresolved goods.
#[derive(Debug, Clone)]
enum GoodsArg {
    /// From the payee to the payer.
    Purchase {
        amount: String,
        symbol: String,
    },
    Leg(LegArg),
}

fn parse_goods(text: &str) -> Result<GoodsArg, &'static str> {
    match text.split_whitespace().collect::<Vec<_>>()[..] {
        [amount, symbol] => Ok(GoodsArg::Purchase { amount: amount.into(), symbol: symbol.into() }),
        _ => parse_leg(text).map(GoodsArg::Leg).map_err(|_| GOODS_FORMS),
    }
}

impl GoodsArg {
    fn resolve(&self, session: &Session, from: Option<WalletId>, to: WalletId) -> CliResult<Leg> {
        let (amount, symbol) = match self {
            Self::Leg(leg) => return leg.resolve(session),
            Self::Purchase { amount, symbol } => (amount, symbol),
        };
        let example = format!("--goods \"SELLER pays {amount} {symbol} to BUYER\"");
        let from =
            from.ok_or_else(|| CliError::usage(format!("with --outside, write {example}")))?;
        let token = session.token(symbol)?;
        let amount = parse_amount(amount, token.decimals)?;
        Ok(Leg { token: token.id, from, to, amount, reference: String::new() })
    }
}

fn mirror_token(session: &Session, token: &TokenView) -> CliResult<MirrorTokenRecord> {
    if let Some(mirror) = mirror_record(session, token)? {
        return Ok(mirror);
    }
    let message = format!("{} is not a mirror token in '{}'", token.symbol, session.status.ledger);
    let tokens = session.client.zones()?.into_iter().flat_map(|zone| zone.tokens);
    let mirrors = tokens.filter(|it| it.role == ZoneTokenRole::Mirror).map(|it| it.symbol);
    let advice = match mirrors.take(12).collect::<Vec<_>>().join(", ") {
        symbols if symbols.is_empty() => "select the business zone with --zone ZONE".to_owned(),
        symbols => format!("its mirror tokens are {symbols}"),
    };
    Err(CliError::new("not_mirrored", message)
        .hint(format!("{advice}; for other tokens, use 'kanjo pay'")))
}

/// Returns the fee that the financial zone charges for `amount` now, or soon if that is more.
fn proven_fee(financial: &Session, token: TokenId, amount: Amount) -> CliResult<Amount> {
    let Some(rules) = financial.proven.token(token)?.rules else { return Ok(Amount::ZERO) };
    let now_ms = financial.status.clock.time_ms;
    let policies = [now_ms, now_ms + 60_000].map(|time_ms| rules.at(time_ms));
    let fees = policies.into_iter().filter_map(|policy| policy.fee?.for_amount(amount));
    Ok(fees.max().unwrap_or_default())
}

/// Returns the mirror user `payer`, followed by the owners of the goods.
fn signers(session: &Session, payer: UserId, goods: &[Leg]) -> CliResult<Vec<UserId>> {
    // The buyer may not read the seller's wallet, but a first wallet follows from its owner.
    let owner = |leg: &Leg| {
        let mut users = session.book.users.values().copied();
        let named = users.find(|user| WalletId::derive(session.status.chain, *user, 0) == leg.from);
        named.map_or_else(|| Ok(wallet::find(session, leg.from)?.owner), Ok)
    };
    std::iter::once(Ok(payer)).chain(goods.iter().map(owner)).collect()
}

/// Returns the accepted order that holds the idempotency `key`, if it differs from `request` only
/// in its maximum fee. That follows the bank's fee, which can change before a command is repeated.
fn first_order(
    session: &Session,
    signers: &[UserId],
    key: &str,
    request: OrderRequest,
) -> Option<SendOutcome> {
    let outcome = session.client.outcome_by_key(*signers.first()?, key).ok()?;
    let SubmitOutcome::Recorded { id, height, position, result, .. } = outcome else { return None };
    let first = session.client.transaction(id).ok()?.transaction.body.operations;
    let Operation::Zone { operation } = first.last()? else { return None };
    let ZoneOperation::Order { max_fee, .. } = **operation else { return None };
    let (_, repeat) = with_parties(session, signers, vec![request.max_fee(max_fee).into()]).ok()?;
    let sent = SendOutcome::Recorded { id, height, position, replayed: true };
    (result.is_ok() && repeat == first).then_some(sent)
}

/// Gives a refusal by the business zone the hint that fits an order.
fn explain(error: CliError) -> CliError {
    let hint = match &*error.code {
        "unknown_user" => {
            "the payer and the seller must have bound a wallet to this zone, and your credential \
             must read both: kanjo zone bind --help"
        }
        "insufficient_funds" => {
            "the payer must have charged the amount and the fee, and the seller must hold the \
             goods: kanjo zone charge --help"
        }
        "idempotency_conflict" => {
            "the first order with this key may have been paid; use another key only for another \
             payment. See the newest orders: kanjo zone show ZONE"
        }
        "payee_not_bound" => {
            "the payee must have bound a wallet to this zone; if it has bound several tokens of \
             other banks, pay its wallet with --outside"
        }
        "mirror_token" => "goods must be tokens of the business zone itself",
        _ => return error,
    };
    error.hint(hint)
}

/// Runs `kanjo zone pay`.
pub fn pay(ctx: &Context, args: &PayArgs) -> CliResult {
    let mut session = ctx.zone_session(args.zone.as_deref())?;
    let token = session.token(&args.token)?;
    let mirror = mirror_token(&session, &token)?;
    let client = client_record(&session, mirror.client)?;
    let pair = ZonePair { financial: client.peer, business: session.status.chain };
    let amount = parse_amount(&args.amount, token.decimals)?;
    let financial = peer_session(ctx, pair.financial, args.wait.peer.as_deref());
    let max_fee = match (&args.max_fee, &financial) {
        (Some(text), _) => parse_amount_or_zero(text, token.decimals)?,
        (None, Ok(financial)) => proven_fee(financial, mirror.origin, amount)?,
        (None, Err(error)) => {
            let message = format!("cannot look up the fee: {}", error.message);
            return Err(CliError::new(&error.code, message).hint(
                "state it with --max-fee AMOUNT, or name the financial zone with --peer URL",
            ));
        }
    };
    let names = ctx.home.book(pair.financial)?;
    add_mirror_names(&mut session, pair, &names);
    let payer = names.user(&args.from)?;
    let (payee, seller) = if args.outside {
        (Payee::Wallet(names.wallet(&args.to)?), None)
    } else {
        let payee = names.user(&args.to)?;
        (Payee::User(payee), Some(pair.mirror_wallet(payee)))
    };
    let resolve = |goods: &GoodsArg| goods.resolve(&session, seller, pair.mirror_wallet(payer));
    let goods = args.goods.iter().map(resolve).collect::<CliResult<Vec<_>>>()?;
    let signers = signers(&session, pair.mirror_user(payer), &goods)?;
    let request = OrderRequest::new(token.id, payer, payee, amount).max_fee(max_fee);
    let request = request.reference(&args.reference).goods(goods);
    let sent = send_cosigned(ctx, &session, &signers, vec![request.clone().into()], &args.sign);
    let sent = sent.or_else(|error| {
        let may_repeat = error.code == "idempotency_conflict" && args.max_fee.is_none();
        let key = args.sign.idempotency_key.as_deref().filter(|_| may_repeat);
        key.and_then(|key| first_order(&session, &signers, key, request)).ok_or(explain(error))
    })?;
    let id = OrderId::derive(sent.id(), operation_number(&signers, 0), 0);
    if let SendOutcome::Drafted { .. } = sent {
        return ctx.output(&json!({ "order": id, "sent": sent }), || {
            say!("Drafted order {}.", bold(&id.to_string()));
            say!("  {}", dim(&sent.summary()));
        });
    }
    ctx.progress.await_order(id);
    let zones = Zones { pair, business: Some(session), financial: financial.ok(), names };
    zones.follow(ctx, id, Some((args.until, args.wait.timeout)), Some(&sent))
}
