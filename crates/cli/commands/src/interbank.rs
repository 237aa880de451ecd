//! `kanjo interbank`: a bank's agreements with other banks, and the settlement of what they owe.

use crate::accounts::wallet;
use crate::listing::unexpected_record;
use crate::money::token::issuers;
use clap::{Args, Subcommand, ValueEnum};
use kanjo_api::interbank::{AgreementView, InterbankPosition};
use kanjo_api::{TokenRef, TokenView};
use kanjo_cli_kit::args::parse_amount_or_zero;
use kanjo_cli_kit::context::{Context, Session};
use kanjo_cli_kit::describe::Labels;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::text::{Align, Table, bold, group_digits};
use kanjo_cli_kit::parse::parse_amount;
use kanjo_cli_kit::say;
use kanjo_cli_kit::submit::{SendOutcome, SignArgs, pick_signers, print_sent, send_cosigned};
use kanjo_types::interbank::{InterbankTerms, SettlementMode};
use kanjo_types::record::{RowKey, Table as LedgerTable};
use kanjo_types::{Amount, NettingId, Operation, Record, SignedAmount, TokenId, UserId};
use serde_json::json;
use std::collections::BTreeSet;

/// Commands for banks whose customers pay each other.
#[derive(Debug, Subcommand)]
pub enum InterbankCommand {
    /// Set this bank's terms for payments to and from another. Omitted settings stay unchanged.
    #[command(after_help = "Example:\n  \
        kanjo interbank agree AJPY BJPY --limit 100000 --mode netting \\\n      \
        --settlement-token CBJPY --wallet bank-a\n  \
        kanjo interbank agree AJPY BJPY --disable\n\n\
        Each bank sets its own terms, and both must name the same settlement token and mode. The\n\
        token's issuer and the owner of the wallet sign.")]
    Agree(AgreeArgs),
    /// Put settlement money on hold for another bank, so that owing it is no credit.
    #[command(after_help = "Example:\n  kanjo interbank prefund AJPY BJPY 50000\n\n\
        The amount is the new total; 0 withdraws it. This bank may then owe that much more than\n\
        the other's limit, and a round draws on it if this bank does not pay. The owner of the\n\
        settlement wallet signs.")]
    Prefund(PrefundArgs),
    /// Show a bank's agreements, and what is owed under them.
    #[command(after_help = "Example:\n  kanjo interbank show AJPY")]
    Show {
        /// The bank's token: symbol or number.
        token: String,
    },
    /// Run a netting round among a bank and all that netting agreements connect to it.
    #[command(after_help = "Example:\n  kanjo interbank net AJPY\n\n\
        The owner of the bank's settlement wallet signs. What a debtor cannot fund stays open\n\
        for the next round.")]
    Net(NetArgs),
    /// As the creditor, confirm that another bank has settled elsewhere.
    #[command(after_help = "Example:\n  kanjo interbank confirm BJPY AJPY --total 6000\n\n\
        This moves no money, and cannot be undone. The owner of the creditor's settlement wallet\n\
        signs. So does its issuer, unless the agreement is confidential and active. If they are\n\
        on several machines, pass --draft FILE.")]
    Confirm(ConfirmArgs),
}

/// How banks settle.
#[derive(Debug, Clone, Copy, ValueEnum)]
enum Mode {
    /// With each payment.
    Immediate,
    /// In rounds on the ledger: kanjo interbank net.
    Netting,
    /// In the confidential netting of --netting, through the banks' terminals.
    Confidential,
}

/// Options of `kanjo interbank agree`.
#[derive(Debug, Args)]
pub struct AgreeArgs {
    /// This bank's token: symbol or number.
    token: String,
    /// The other bank's token.
    other: String,
    /// The most that the other bank may owe this one, net, beyond what it has prefunded. With
    /// immediate settlement, it limits each payment.
    #[arg(long, value_name = "AMOUNT")]
    limit: Option<String>,
    /// The token in which the banks settle, such as central bank money.
    #[arg(long, value_name = "SYMBOL")]
    settlement_token: Option<String>,
    /// The wallet from and to which this bank settles.
    #[arg(long, value_name = "WALLET")]
    wallet: Option<String>,
    /// How the banks settle.
    #[arg(long)]
    mode: Option<Mode>,
    /// The id of the netting, for the mode confidential.
    #[arg(long, value_name = "ID")]
    netting: Option<NettingId>,
    /// Stop the payments in both directions. Reversals and settlement remain possible.
    #[arg(long, conflicts_with = "enable")]
    disable: bool,
    /// Allow the payments again.
    #[arg(long)]
    enable: bool,
    /// An issuer of the token; repeat for issuers who sign together. Default: those with a local
    /// key.
    #[arg(long = "as", value_name = "USER")]
    signers: Vec<String>,
    #[command(flatten)]
    sign: SignArgs,
}

/// Options of `kanjo interbank prefund`.
#[derive(Debug, Args)]
pub struct PrefundArgs {
    /// This bank's token: symbol or number.
    token: String,
    /// The other bank's token.
    other: String,
    /// The total to keep on hold, in the settlement token.
    amount: String,
    #[command(flatten)]
    sign: SignArgs,
}

/// Options of `kanjo interbank net`.
#[derive(Debug, Args)]
pub struct NetArgs {
    /// The bank's token: symbol or number.
    token: String,
    /// The settlement token, if the bank nets in several.
    #[arg(long, value_name = "SYMBOL")]
    settlement_token: Option<String>,
    #[command(flatten)]
    sign: SignArgs,
}

/// Options of `kanjo interbank confirm`.
#[derive(Debug, Args)]
pub struct ConfirmArgs {
    /// The creditor's token: symbol or number.
    token: String,
    /// The debtor's token.
    other: String,
    /// The settled part of all that the creditor has ever received from the debtor. It is a running
    /// total, so a repeat cannot count twice.
    #[arg(long, value_name = "AMOUNT")]
    total: String,
    /// A holder of the issuer role who signs; can be repeated. Default: those who have a local
    /// key, if the issuer must sign.
    #[arg(long = "as", value_name = "USER")]
    signers: Vec<String>,
    #[command(flatten)]
    sign: SignArgs,
}

/// Runs `kanjo interbank`.
pub fn interbank(ctx: &Context, command: &InterbankCommand) -> CliResult {
    let session = ctx.session()?;
    match command {
        InterbankCommand::Agree(args) => agree(ctx, &session, args),
        InterbankCommand::Show { token } => {
            let position = position_of(&session, session.token(token)?.id)?;
            ctx.output(&position, || print_position(&session, &position))
        }
        InterbankCommand::Prefund(args) => prefund(ctx, &session, args),
        InterbankCommand::Net(args) => net(ctx, &session, args),
        InterbankCommand::Confirm(args) => confirm(ctx, &session, args),
    }
}

fn position_of(session: &Session, token: TokenId) -> CliResult<InterbankPosition> {
    Ok(session.client.interbank_position(&TokenRef::Number(token))?)
}

/// Returns the proven terms that the bank of `token` has set for `other`. Without the scope
/// `read-all`, only the token's officers and the owner of their settlement wallet find them.
fn terms_of(
    session: &Session,
    token: TokenId,
    other: TokenId,
) -> CliResult<Option<InterbankTerms>> {
    let key = RowKey::interbank(token, other);
    match session.proven.own_record(LedgerTable::InterbankAgreements, key)? {
        Some(Record::Interbank(record)) => Ok(Some(record.terms)),
        Some(_) => Err(unexpected_record()),
        None => Ok(None),
    }
}

impl AgreeArgs {
    /// Returns the terms `before`, changed by the options.
    fn terms(
        &self,
        session: &Session,
        token: &TokenView,
        before: Option<InterbankTerms>,
    ) -> CliResult<InterbankTerms> {
        let missing = |option| CliError::usage(format!("new terms need {option}"));
        let limit = self.limit.as_ref().map(|it| parse_amount_or_zero(it, token.decimals));
        let settlement = self.settlement_token.as_ref().map(|it| session.token(it).map(|it| it.id));
        let wallet = self.wallet.as_ref().map(|it| session.book.wallet(it));
        let mode = match (self.mode, self.netting) {
            (None, None) => before.map(|it| it.mode),
            (Some(Mode::Immediate), None) => Some(SettlementMode::Immediate),
            (Some(Mode::Netting), None) => Some(SettlementMode::Netting),
            (Some(Mode::Confidential), Some(id)) => Some(SettlementMode::Confidential(id)),
            _ => return Err(CliError::usage("--mode confidential and --netting go together")),
        };
        let limit = limit.transpose()?.or(before.map(|it| it.limit));
        let settlement = settlement.transpose()?.or(before.map(|it| it.settlement_token));
        let wallet = wallet.transpose()?.or(before.map(|it| it.wallet));
        Ok(InterbankTerms {
            enabled: self.enable || (!self.disable && before.is_none_or(|it| it.enabled)),
            limit: limit.ok_or_else(|| missing("--limit AMOUNT"))?,
            settlement_token: settlement.ok_or_else(|| missing("--settlement-token SYMBOL"))?,
            wallet: wallet.ok_or_else(|| missing("--wallet WALLET"))?,
            mode: mode.ok_or_else(|| missing("--mode MODE"))?,
        })
    }
}

/// Returns the position after a transaction. That is final, so a failure to read the position is
/// not the command's failure.
fn position_after(
    session: &Session,
    token: TokenId,
    sent: &SendOutcome,
) -> Option<InterbankPosition> {
    matches!(sent, SendOutcome::Recorded { .. }).then(|| position_of(session, token).ok())?
}

fn agree(ctx: &Context, session: &Session, args: &AgreeArgs) -> CliResult {
    let (token, other) = (session.token(&args.token)?, session.token(&args.other)?);
    let before = terms_of(session, token.id, other.id)?;
    // The position is unproven, so nothing is taken from it into the terms that are signed.
    let has_terms = |it: InterbankPosition| it.agreements.iter().any(|it| it.other == other.id);
    let is_explicit = args.enable || args.disable;
    if before.is_none() && !is_explicit && position_of(session, token.id).is_ok_and(has_terms) {
        return Err(CliError::usage(
            "this credential cannot prove the present terms, because it does not read their \
             settlement wallet; pass every setting, with --enable or --disable",
        ));
    }
    let terms = args.terms(session, &token, before)?;
    let mut signers = pick_signers(ctx, session, issuers(&token), &args.signers, &args.sign)?;
    signers.push(wallet::find(session, terms.wallet)?.owner);
    let operation = Operation::SetInterbankTerms { token: token.id, other: other.id, terms };
    let sent = send_cosigned(ctx, session, &signers, vec![operation], &args.sign)?;
    let agreement = position_after(session, token.id, &sent)
        .and_then(|it| it.agreements.into_iter().find(|it| it.other == other.id));
    let state = agreement.as_ref().map(|it| format!("The agreement is {}.", status_text(it)));
    let mut done = format!("Set the terms of {} for {}.", token.symbol, other.symbol);
    if before.is_some_and(|it| it.wallet != terms.wallet || !it.settle_like(&terms)) {
        done += " Any prefunding that covers no debt was released.";
    }
    let json =
        json!({ "token": token.id, "other": other.id, "terms": terms, "agreement": agreement });
    print_sent(ctx, json, &sent, &done, &state.unwrap_or_default())
}

fn net(ctx: &Context, session: &Session, args: &NetArgs) -> CliResult {
    let token = session.token(&args.token)?;
    let named = args.settlement_token.as_ref().map(|it| session.token(it)).transpose()?;
    let mut terms: Vec<_> =
        position_of(session, token.id)?.agreements.into_iter().map(|it| it.terms).collect();
    terms.retain(|it| {
        it.mode == SettlementMode::Netting
            && named.as_ref().is_none_or(|named| named.id == it.settlement_token)
    });
    let Some(settlement_token) = terms.first().map(|it| it.settlement_token) else {
        let within = named.map(|it| format!(" in {}", it.symbol)).unwrap_or_default();
        return Err(no_agreement(&token, &format!("nets with no other{within}")));
    };
    if terms.iter().any(|it| it.settlement_token != settlement_token) {
        return Err(CliError::usage("the bank nets in several tokens; pass --settlement-token"));
    }
    let wallets: BTreeSet<_> = terms.iter().map(|it| it.wallet).collect();
    let owners = wallets.into_iter().map(|it| Ok(wallet::find(session, it)?.owner));
    let signers = owners.collect::<CliResult<Vec<_>>>()?;
    let operation = Operation::NetInterbank { token: token.id, settlement_token };
    let sent = send_cosigned(ctx, session, &signers, vec![operation], &args.sign)?;
    let done = format!("Ran a netting round in {}.", Labels::of(session).symbol(settlement_token));
    report(ctx, session, token.id, &sent, &done)
}

/// Returns the owner of the wallet from which the bank of `token` settles with that of `other`.
fn settler(session: &Session, token: &TokenView, other: &TokenView) -> CliResult<UserId> {
    let terms = terms_of(session, token.id, other.id)?
        .ok_or_else(|| no_agreement(token, &format!("has set no terms for {}", other.symbol)))?;
    Ok(wallet::find(session, terms.wallet)?.owner)
}

fn prefund(ctx: &Context, session: &Session, args: &PrefundArgs) -> CliResult {
    let (token, other) = (session.token(&args.token)?, session.token(&args.other)?);
    let amount = parse_amount_or_zero(&args.amount, token.decimals)?;
    let operation = Operation::PrefundInterbank { token: token.id, other: other.id, amount };
    let signers = [settler(session, &token, &other)?];
    let sent = send_cosigned(ctx, session, &signers, vec![operation], &args.sign)?;
    let total = group_digits(&amount.to_decimal(token.decimals));
    let done = format!("{total} is on hold for the bank of {}.", other.symbol);
    report(ctx, session, token.id, &sent, &done)
}

/// Returns whether the ledger takes a confirmation without the issuer. It does in a confidential
/// netting while the terms keep their signers' authority, as those of an active agreement do.
fn owner_confirms_alone(session: &Session, token: TokenId, other: TokenId) -> bool {
    position_of(session, token).is_ok_and(|position| {
        let agreement = position.agreements.iter().find(|it| it.other == other);
        agreement.is_some_and(|it| {
            it.is_active && matches!(it.terms.mode, SettlementMode::Confidential(_))
        })
    })
}

fn confirm(ctx: &Context, session: &Session, args: &ConfirmArgs) -> CliResult {
    let (token, other) = (session.token(&args.token)?, session.token(&args.other)?);
    let settled = parse_amount(&args.total, token.decimals)?;
    let operation = Operation::ConfirmSettlement { token: token.id, other: other.id, settled };
    let owner = settler(session, &token, &other)?;
    let mut signers = Vec::new();
    if !args.signers.is_empty() || !owner_confirms_alone(session, token.id, other.id) {
        signers = pick_signers(ctx, session, issuers(&token), &args.signers, &args.sign)?;
    }
    signers.push(owner);
    let sent = send_cosigned(ctx, session, &signers, vec![operation], &args.sign)?;
    let money = Labels::of(session).money(token.id, settled);
    let done = format!("Confirmed that the bank of {} has settled {money} in all.", other.symbol);
    report(ctx, session, token.id, &sent, &done)
}

fn no_agreement(TokenView { symbol, .. }: &TokenView, problem: &str) -> CliError {
    CliError::new("no_interbank_agreement", format!("the bank of {symbol} {problem}"))
        .hint(format!("see its agreements: kanjo interbank show {symbol}"))
}

/// Prints the outcome of a settlement, and the position that it leaves.
fn report(
    ctx: &Context,
    session: &Session,
    token: TokenId,
    sent: &SendOutcome,
    done: &str,
) -> CliResult {
    let position = position_after(session, token, sent);
    print_sent(ctx, json!({ "token": token, "position": position }), sent, done, "")?;
    position.iter().filter(|_| !ctx.json).for_each(|it| print_position(session, it));
    Ok(())
}

fn status_text(agreement: &AgreementView) -> &'static str {
    let AgreementView { is_active, terms, other_terms, .. } = agreement;
    match other_terms {
        _ if *is_active => "active",
        _ if !terms.enabled => "disabled",
        None => "waiting for the other bank's terms",
        Some(other) if !other.enabled => "disabled by the other bank",
        Some(other) if !other.settle_like(terms) => {
            "inactive: the banks name different settlement tokens or modes"
        }
        Some(other) if other.wallet == terms.wallet => "inactive: both banks name the same wallet",
        Some(_) => match terms.mode {
            SettlementMode::Immediate => {
                "inactive: a settlement wallet is closed, or a bank has revoked its authority and \
                 must set its terms again"
            }
            SettlementMode::Netting => {
                "inactive: a settlement wallet is closed, the settlement token has a fee or \
                 limits, or a bank has revoked its authority and must set its terms again"
            }
            SettlementMode::Confidential(_) => {
                "inactive: a settlement wallet is closed, the netting is wound down, or a bank \
                 has revoked its authority and must set its terms again"
            }
        },
    }
}

fn print_position(session: &Session, position: &InterbankPosition) {
    let InterbankPosition { symbol, decimals, supply, net_position, .. } = position;
    let signed = |amount: SignedAmount| group_digits(&amount.to_decimal(*decimals));
    let plain = |amount: Amount| signed(amount.into());
    let deposits = SignedAmount::from(*supply).checked_sub(*net_position).unwrap_or_default();
    say!(
        "{}: supply {} = deposits {} + net position {}",
        bold(symbol),
        plain(*supply),
        signed(deposits),
        signed(*net_position)
    );
    if position.agreements.is_empty() {
        say!("Its bank has no agreement with another: kanjo interbank agree --help");
    }
    for agreement in &position.agreements {
        let AgreementView { other_symbol: other, terms, sent, received, unsettled, .. } = agreement;
        let mode = match terms.mode {
            SettlementMode::Immediate => "with each payment".to_owned(),
            SettlementMode::Netting => "by netting".to_owned(),
            SettlementMode::Confidential(id) => format!("in the confidential netting {id}"),
        };
        let token = Labels::of(session).symbol(terms.settlement_token);
        say!();
        say!("The agreement with {} is {}.", bold(other), status_text(agreement));
        say!("  It settles {mode}, in {token} from {}.", session.wallet_label(terms.wallet));
        let columns = ["payments", "total", "settled", "limit", "prefunded"];
        let align = |name| (name, if name == "payments" { Align::Left } else { Align::Right });
        let mut table = Table::new(&columns.map(align)).indented(2);
        for (direction, flow, limit, prefunded) in [
            ("to", sent, agreement.other_terms.map(|it| it.limit), agreement.prefunded),
            ("from", received, Some(terms.limit), agreement.other_prefunded),
        ] {
            let limit = limit.map(plain).unwrap_or_default();
            table.row([
                format!("{direction} {other}"),
                plain(flow.total),
                plain(flow.settled),
                limit,
                plain(prefunded),
            ]);
        }
        table.print();
        match (unsettled.gain(), unsettled.loss()) {
            (0, 0) => say!("  Neither bank owes the other."),
            (0, debt) => say!("  {symbol} owes {other} {}.", plain(Amount(debt))),
            (claim, _) => say!("  {other} owes {symbol} {}.", plain(Amount(claim))),
        }
    }
}
