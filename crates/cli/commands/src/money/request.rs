//! `kanjo request`: payment requests, which expire and can be paid once.
//!
//! A payer may not read a request's row, so its terms are as the node reports them. The payment
//! repeats them, and the ledger fails it unless they are those of the request.

use super::pay::{ConditionArgs, fee};
use super::payment::{status_text, status_words};
use crate::accounts::label::LabelArgs;
use crate::accounts::{payee_name, wallet};
use crate::listing::{self, ListArgs};
use clap::{Args, Subcommand};
use kanjo_api::payee_name::PayeeName;
use kanjo_api::payments::PaymentRequestView;
use kanjo_cli_kit::context::{Context, Session};
use kanjo_cli_kit::describe::Labels;
use kanjo_cli_kit::dry_run::DryRunArgs;
use kanjo_cli_kit::error::CliResult;
use kanjo_cli_kit::output::text::{Align, Table, bold, dim, label_text, parse_duration, utc};
use kanjo_cli_kit::parse::{millis, parse_amount};
use kanjo_cli_kit::say;
use kanjo_cli_kit::submit::{SendOutcome, SignArgs, print_sent, send_cosigned};
use kanjo_client::now_ms;
use kanjo_types::record::auxiliary::PaymentRequestStatus;
use kanjo_types::record::{Record, Table as LedgerTable};
use kanjo_types::transaction::{PayRequest, RequestPayment};
use kanjo_types::{Operation, PaymentRequestId};
use serde_json::json;
use std::collections::BTreeMap;
use std::time::Duration;

/// Payment requests.
#[derive(Debug, Subcommand)]
pub enum RequestCommand {
    /// Ask for a payment, such as an invoice. The owner of the receiving wallet signs.
    #[command(after_help = "Example:\n  \
        kanjo request create shop 12.50 --token EUR --reference \"invoice 7\" --expires-in 30d\n\n\
        Anyone who knows the request's id can read it, and pay it once.")]
    Create(CreateArgs),
    /// Pay a request. The owner of the paying wallet signs.
    #[command(after_help = "Example:\n  kanjo request pay kjr1… --from alice\n  \
        kanjo request pay kjr1… --from alice --amount 12.50 --token EUR")]
    Pay(Box<PayArgs>),
    /// Cancel an open request. The owner of the receiving wallet signs.
    #[command(after_help = "Example:\n  kanjo request cancel kjr1…")]
    Cancel {
        /// Request id.
        request: PaymentRequestId,
        /// How the transaction is signed.
        #[command(flatten)]
        sign: SignArgs,
    },
    /// Show a request, the registered name of its payee, and its payment.
    #[command(after_help = "Example:\n  kanjo request show kjr1…")]
    Show {
        /// Request id.
        request: PaymentRequestId,
    },
    /// List the requests of a receiving wallet or a token, newest first. A paid one has the present
    /// status of its payment.
    #[command(after_help = "Example:\n  kanjo request list shop")]
    List(ListArgs),
}

/// Options of `kanjo request create`.
#[derive(Debug, Args)]
pub struct CreateArgs {
    /// Receiving wallet: id or local name.
    to: String,
    /// Amount in tokens, such as 12.50.
    amount: String,
    /// Token symbol or number.
    #[arg(long, value_name = "SYMBOL")]
    token: String,
    /// How long it can be paid.
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, default_value = "7d")]
    expires_in: Duration,
    /// The reference of its payment, at most 64 bytes. It is public and permanent: do not include
    /// personal data.
    #[arg(long, value_name = "TEXT", default_value = "")]
    reference: String,
    #[command(flatten)]
    label: LabelArgs,
    #[command(flatten)]
    sign: SignArgs,
}

/// Options of `kanjo request pay`.
#[derive(Debug, Args)]
pub struct PayArgs {
    /// Request id.
    request: PaymentRequestId,
    /// Paying wallet: id or local name.
    #[arg(long, value_name = "WALLET")]
    from: String,
    /// Pay only if the request is for this amount, in tokens. Default: what it asks for.
    #[arg(long, value_name = "AMOUNT", requires = "token")]
    amount: Option<String>,
    /// Pay in this token, which must be the request's or another bank's at par. Default: the
    /// request's, or that of the payer's bank if the wallet has never held it.
    #[arg(long, value_name = "SYMBOL")]
    token: Option<String>,
    #[command(flatten)]
    conditions: ConditionArgs,
    #[command(flatten)]
    label: LabelArgs,
    #[command(flatten)]
    sign: SignArgs,
    #[command(flatten)]
    mode: DryRunArgs,
}

/// Runs `kanjo request`.
pub fn request(ctx: &Context, command: RequestCommand) -> CliResult {
    match command {
        RequestCommand::Create(args) => create(ctx, &args),
        RequestCommand::Pay(args) => pay(ctx, &args),
        RequestCommand::Cancel { request, sign } => {
            let session = ctx.session()?;
            let payee = wallet::find(&session, session.client.payment_request(request)?.to)?.owner;
            let operations = vec![Operation::CancelRequest { request }];
            let sent = send_cosigned(ctx, &session, &[payee], operations, &sign)?;
            print_sent(ctx, json!({ "request": request }), &sent, "Cancelled.", "")
        }
        RequestCommand::Show { request } => show(ctx, request),
        RequestCommand::List(args) => list(ctx, &args),
    }
}

fn create(ctx: &Context, args: &CreateArgs) -> CliResult {
    let session = ctx.session()?;
    let view = session.token(&args.token)?;
    let token = view.id;
    let to = session.book.wallet(&args.to)?;
    let amount = parse_amount(&args.amount, view.decimals)?;
    let reference = args.reference.clone();
    let expires_ms = now_ms().saturating_add(millis(args.expires_in));
    let signers = [wallet::find(&session, to)?.owner];
    let request =
        Operation::RequestPayment(RequestPayment { token, to, amount, expires_ms, reference });
    let operations = args.label.after_payment(vec![request], 0, &signers)?;
    let sent = send_cosigned(ctx, &session, &signers, operations, &args.sign)?;
    let id = PaymentRequestId::derive(sent.id(), 0, 0);
    let expires_ms = match sent {
        SendOutcome::Recorded { replayed: true, .. } => {
            session.client.payment_request(id)?.expires_ms
        }
        _ => expires_ms,
    };
    let json = json!({
        "request": id, "token": token, "to": to, "amount_minor": amount, "expires_ms": expires_ms,
        "sent": sent,
    });
    ctx.output(&json, || {
        if matches!(sent, SendOutcome::Recorded { .. }) {
            let money = bold(&Labels::of(&session).money(token, amount));
            say!("Requested {money} for {}.", session.wallet_label(to));
            say!("  request  {id}");
            say!("  until    {}", utc(expires_ms));
        }
        say!("  {}", dim(&sent.summary()));
    })
}

fn pay(ctx: &Context, args: &PayArgs) -> CliResult {
    let session = ctx.session()?;
    let request = args.request;
    let from = session.book.wallet(&args.from)?;
    let asked = session.client.payment_request(request)?;
    let payer = wallet::find(&session, from)?;
    let usual = payer.token_to_pay(asked.token, asked.decimals).to_string();
    let view = session.token(args.token.as_ref().unwrap_or(&usual))?;
    let amount = args.amount.as_ref().map(|text| parse_amount(text, view.decimals)).transpose()?;
    let token = view.id;
    let to = asked.to;
    let amount = amount.unwrap_or(asked.amount);
    let name = payee_name::fetch(&session, to);
    if !ctx.json {
        // The payer sees this before it enters its passphrase.
        print_terms(&session, &asked, name.as_ref());
    }
    let author = payer.owner;
    let signers = [author];
    let mut operations =
        args.conditions.operations(&session, from, &view, amount, author, &args.sign)?;
    let position = u32::try_from(operations.len()).unwrap_or(u32::MAX);
    operations.push(Operation::PayRequest(PayRequest { request, token, from, to, amount }));
    let operations = args.label.after_payment(operations, position, &signers)?;
    let Some(sent) = args.mode.send(ctx, &session, &signers, operations, &args.sign)? else {
        return Ok(());
    };
    let labels = Labels::of(&session);
    let fee = fee(&view, from, amount);
    let json = json!({
        "request": request, "token": token, "symbol": view.symbol, "from": from, "to": to,
        "payee_name": name, "amount_minor": amount, "fee_minor": fee,
    });
    let fee =
        fee.map(|it| format!(", and a fee of {}", labels.money(token, it))).unwrap_or_default();
    let [from, to] = [from, to].map(|wallet| session.wallet_label(wallet));
    let done = format!("Paid {} from {from} to {to}{fee}.", labels.money(token, amount));
    print_sent(ctx, json, &sent, &done, "")
}

fn status_name(status: PaymentRequestStatus) -> &'static str {
    match status {
        PaymentRequestStatus::Open => "open",
        PaymentRequestStatus::Paid => "paid",
        PaymentRequestStatus::Cancelled => "cancelled",
        PaymentRequestStatus::Expired => "expired",
    }
}

fn print_terms(session: &Session, request: &PaymentRequestView, name: Option<&PayeeName>) {
    say!("Request {}", bold(&request.id.to_string()));
    say!("  to       {}", session.wallet_label(request.to));
    say!("  name     {}", payee_name::describe(session, name));
    say!("  amount   {}", Labels::of(session).money(request.token, request.amount));
    if !request.reference.is_empty() {
        say!("  for      {}", request.reference.escape_debug());
    }
}

fn show(ctx: &Context, id: PaymentRequestId) -> CliResult {
    let session = ctx.session()?;
    let mut request = session.client.payment_request(id)?;
    request.payment.iter_mut().for_each(|payment| payment.evidence = None);
    let name = payee_name::fetch(&session, request.to);
    ctx.output(&payee_name::Named { view: &request, payee_name: name.as_ref() }, || {
        print_terms(&session, &request, name.as_ref());
        say!("  status   {}", status_name(request.status));
        say!("  until    {}", utc(request.expires_ms));
        if let Some(it) = &request.label {
            let label = label_text(it.external_id.as_ref(), it.category.as_ref(), &it.metadata);
            say!("  label    {label}");
        }
        if let Some(payment) = &request.payment {
            say!("  from     {}", session.wallet_label(payment.from));
            say!("  payment  {}: {}", payment.id, status_text(payment));
        }
    })
}

fn list(ctx: &Context, args: &ListArgs) -> CliResult {
    let session = ctx.session()?;
    let labels = Labels::of(&session);
    let page = listing::page(&session, LedgerTable::PaymentRequests, args)?;
    let mut statuses = BTreeMap::new();
    for view in &page.records {
        if let Record::PaymentRequest(it) = &view.record
            && it.status == PaymentRequestStatus::Paid
        {
            let payment = match session.client.payment_request(it.id) {
                Err(error) if error.code() == Some("dropped") => None,
                request => request?.payment,
            };
            statuses.insert(it.id.to_string(), payment.map(|payment| payment.status));
        }
    }
    if ctx.json {
        let json = json!({
            "records": page.records, "next_cursor": page.next_cursor, "payment_statuses": statuses,
        });
        return ctx.output(&json, || {});
    }
    let titles = ["request", "status", "to", "amount", "until", "for"];
    let columns = titles.map(|it| (it, if it == "amount" { Align::Right } else { Align::Left }));
    listing::print_page(ctx, &page, Table::new(&columns), |record| match record {
        Record::PaymentRequest(it) => Some(vec![
            it.id.to_string(),
            match statuses.get(&it.id.to_string()) {
                Some(Some(status)) => status_words(*status),
                Some(None) => "paid, present status unknown".to_owned(),
                None => status_name(it.status).to_owned(),
            },
            session.wallet_label(it.to),
            labels.money(it.token, it.amount),
            utc(it.expires_ms),
            it.reference.escape_debug().to_string(),
        ]),
        _ => None,
    })
}
