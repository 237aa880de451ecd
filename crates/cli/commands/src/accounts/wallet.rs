//! `kanjo wallet`: open, list, show, history, watch, label, bank, close.

use super::label::{LabelArgs, RelabelArgs, relabel};
use super::list::{self, FilterArgs};
use super::{balance, payee_name};
use crate::lookup;
use clap::{Args, Subcommand};
use kanjo_api::journal::{JournalEntry, booked_balance};
use kanjo_api::payee_name::PayeeNameStatus;
use kanjo_api::{BalanceView, HistoryPage, RecordView, TermsView, TokenView, WalletView};
use kanjo_cli_kit::context::{Context, Session};
use kanjo_cli_kit::describe::Labels;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::home::check_name;
use kanjo_cli_kit::output::text::{Align, Table, bold, dim, group_digits, label_text, short, utc};
use kanjo_cli_kit::roles::holders;
use kanjo_cli_kit::say;
use kanjo_cli_kit::submit::{
    AuthoredOperations, SendOutcome, SignArgs, access_of, pick_signer, print_sent, send,
    send_cosigned,
};
use kanjo_client::Page;
use kanjo_types::journal::{Balances, Side};
use kanjo_types::label::LabelTarget;
use kanjo_types::money::Role;
use kanjo_types::record::{Record, RowKey, Table as LedgerTable, WalletStateRecord};
use kanjo_types::{Amount, Operation, ResultCode, SignedAmount, TokenId, UserId, WalletId};
use serde_json::json;

/// Wallets: open, list, show, history, watch, label, bank, close.
#[derive(Debug, Subcommand)]
pub enum WalletCommand {
    /// Open a wallet for a user.
    #[command(after_help = "Example:\n  kanjo wallet create savings --user alice")]
    Create(CreateArgs),
    /// List wallets, or find one by its external id or that of its owner.
    #[command(
        after_help = "Example:\n  kanjo wallet list --owner alice\n  kanjo wallet list --category revenue"
    )]
    List {
        /// Only those of this user.
        #[arg(long, value_name = "USER")]
        owner: Option<String>,
        /// Which ones to list.
        #[command(flatten)]
        filter: FilterArgs,
    },
    /// Show a wallet's balances.
    #[command(after_help = "Example:\n  kanjo wallet show alice")]
    Show {
        /// Wallet id, local name or external id.
        wallet: String,
    },
    /// Show the registered name of a wallet's owner. It needs no right to read the wallet.
    #[command(after_help = "Example:\n  kanjo wallet payee-name kjw1…")]
    PayeeName {
        /// Wallet id, local name or external id.
        wallet: String,
    },
    /// List the versions of a wallet's balance, newest first.
    #[command(after_help = "Example:\n  kanjo wallet history alice --token JPY --limit 5")]
    History(HistoryArgs),
    /// Print every event of a wallet as it becomes final.
    #[command(after_help = "Example:\n  kanjo wallet watch alice")]
    Watch {
        /// Wallet id, local name or external id.
        wallet: String,
        /// Stop after this many events.
        #[arg(long, value_name = "N")]
        count: Option<u64>,
    },
    /// Set a wallet's external id, and replace its category and metadata.
    #[command(after_help = "Example:\n  kanjo wallet label fees --category revenue")]
    Label {
        /// Wallet id or local name.
        wallet: String,
        /// The changes to the label.
        #[command(flatten)]
        label: RelabelArgs,
    },
    /// Name a wallet's bank, so that payments from other banks arrive in its token.
    #[command(after_help = "Example:\n  kanjo wallet bank carol BJPY\n\n\
        The owner signs, and so does an issuer or approver of each bank that the wallet joins or has\n\
        on record. Without a record, its bank is the first whose token it got, or else its owner's.")]
    Bank {
        /// Wallet id or local name.
        wallet: String,
        /// The bank's token, or one for each currency: symbols or numbers.
        #[arg(required_unless_present = "clear", value_name = "TOKEN")]
        tokens: Vec<String>,
        /// Withdraw the name.
        #[arg(long, conflicts_with = "tokens")]
        clear: bool,
        /// How the transaction is signed.
        #[command(flatten)]
        sign: SignArgs,
    },
    /// Close an empty wallet for good, so that nothing can be paid to it. Its owner signs.
    #[command(after_help = "Example:\n  kanjo wallet close savings")]
    Close {
        /// Wallet id or local name.
        wallet: String,
        /// How the transaction is signed.
        #[command(flatten)]
        sign: SignArgs,
    },
    /// Assign a local name to a wallet id.
    #[command(after_help = "Example:\n  kanjo wallet name bob kjw1…")]
    Name {
        /// Local name.
        name: String,
        /// Wallet id.
        id: WalletId,
    },
}

/// Options of `kanjo wallet create`.
#[derive(Debug, Args)]
pub struct CreateArgs {
    /// Local name of the wallet. Default: the owner's name.
    name: Option<String>,
    /// Owner: user id or local name.
    #[arg(long, value_name = "USER")]
    user: String,
    /// Number of the wallet among the owner's wallets. Default: the first unused number.
    #[arg(long)]
    number: Option<u64>,
    /// Sign as the owner's sponsor instead of the owner.
    #[arg(long = "as", value_name = "USER")]
    author: Option<String>,
    #[command(flatten)]
    label: LabelArgs,
    #[command(flatten)]
    sign: SignArgs,
}

/// Options of `kanjo wallet history`.
#[derive(Debug, Args)]
pub struct HistoryArgs {
    /// Wallet id, local name or external id.
    wallet: String,
    /// Token symbol or number. Required if the wallet holds several tokens.
    #[arg(long, value_name = "SYMBOL")]
    token: Option<String>,
    /// Maximum number of versions.
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u16).range(1..=999))]
    limit: u16,
    /// Only list versions before this one.
    #[arg(long, value_name = "VERSION")]
    before: Option<u64>,
}

/// Runs `kanjo wallet`.
pub fn wallet(ctx: &Context, command: WalletCommand) -> CliResult {
    match command {
        WalletCommand::Create(args) => create(ctx, &args),
        WalletCommand::List { owner, filter } => list::wallets(ctx, owner.as_ref(), &filter),
        WalletCommand::Show { wallet } => show(ctx, &wallet),
        WalletCommand::PayeeName { wallet } => {
            let session = ctx.session()?;
            let name = session.client.payee_name(lookup::wallet(&session, &wallet)?)?;
            ctx.output(&name, || say!("{}", payee_name::describe(&session, Some(&name))))
        }
        WalletCommand::History(args) => history(ctx, &args),
        WalletCommand::Watch { wallet, count } => watch(ctx, &wallet, count),
        WalletCommand::Label { wallet, label } => {
            let session = ctx.session()?;
            let view = find(&session, session.book.wallet(&wallet)?)?;
            relabel(ctx, &session, LabelTarget::Wallet(view.id), view.owner, &label)
        }
        WalletCommand::Bank { wallet, tokens, sign, .. } => set_bank(ctx, &wallet, &tokens, &sign),
        WalletCommand::Close { wallet, sign } => close(ctx, &wallet, &sign),
        WalletCommand::Name { name, id } => {
            check_name(&name)?;
            let session = ctx.session()?;
            find(&session, id)?;
            ctx.home.update_book(session.status.chain, |book| book.add_wallet(&name, id))?;
            ctx.output(&json!({ "name": name, "id": id }), || say!("{name} now refers to {id}."))
        }
    }
}

/// Fetches a wallet. The not-found error includes the wallet's local name.
pub fn find(session: &Session, id: WalletId) -> CliResult<WalletView> {
    session.client.wallet(id).map_err(|error| explain(session, id, error))
}

/// Converts the failure of a request for a wallet.
pub(super) fn explain(
    session: &Session,
    id: WalletId,
    error: kanjo_client::ClientError,
) -> CliError {
    if !error.is_not_found() {
        return error.into();
    }
    let message = format!("there is no wallet {} that you may read", session.wallet_label(id));
    CliError::new("unknown_wallet", message).hint(
        "check the id and your credential, or create a wallet: kanjo wallet create NAME --user USER",
    )
}

fn create(ctx: &Context, args: &CreateArgs) -> CliResult {
    let session = ctx.session()?;
    let owner = session.book.user(&args.user)?;
    let name = args.name.clone().or_else(|| session.book.user_name(owner).map(str::to_owned));
    let name =
        name.ok_or_else(|| CliError::usage("give the wallet a name: kanjo wallet create NAME"))?;
    check_name(&name)?;
    let number = match args.number {
        Some(number) => number,
        None => first_unused_number(&session, owner)?,
    };
    let id = WalletId::derive(session.status.chain, owner, number);
    if session.book.wallets.get(&name).is_some_and(|other| *other != id) {
        return Err(CliError::new("name_taken", format!("'{name}' is the name of another wallet"))
            .hint("choose another name: kanjo wallet create NAME --user USER"));
    }
    let author = args.author.as_ref().map_or(Ok(owner), |author| session.book.user(author))?;
    let access = access_of(&session.client, author)?;
    let mut operations = vec![Operation::CreateWallet { owner, number }];
    operations.extend(args.label.operation(LabelTarget::Wallet(id))?);
    let sent = send(ctx, &session, AuthoredOperations { author, access, operations }, &args.sign)?;
    ctx.home.update_book(session.status.chain, |book| book.add_wallet(&name, id))?;
    ctx.output(
        &json!({ "wallet": id, "name": name, "number": number.to_string(), "sent": sent }),
        || {
            if matches!(sent, SendOutcome::Recorded { .. }) {
                say!("Wallet {} opened.", bold(&name));
            }
            say!("  wallet  {id}");
            say!("  {}", dim(&sent.summary()));
        },
    )
}

fn set_bank(ctx: &Context, wallet: &str, tokens: &[String], sign: &SignArgs) -> CliResult {
    let session = ctx.session()?;
    let wallet = session.book.wallet(wallet)?;
    let tokens = tokens.iter().map(|it| Ok(session.token(it)?.id));
    let tokens = tokens.collect::<CliResult<Vec<_>>>()?;
    let json = json!({ "wallet": wallet, "tokens": tokens });
    let done = match Labels::of(&session).symbols(&tokens) {
        none if none.is_empty() => "no longer names a bank".to_owned(),
        symbols => format!("is now paid in {symbols}"),
    };
    let view = find(&session, wallet)?;
    let mut signers = vec![view.owner];
    for bank in deciding_banks(&session, &view, &tokens)? {
        let bank = session.client.token(bank)?;
        let officers = [Role::Issuer, Role::Approver].map(|it| holders(&bank, it).users).concat();
        // Without such a key the ledger still accepts a wallet that the bank has approved.
        if !officers.iter().any(|user| signers.contains(user)) {
            signers.extend(pick_signer(ctx, &session, &officers, None, sign).ok());
        }
    }
    let operations = vec![Operation::SetBank { wallet, tokens }];
    let sent = send_cosigned(ctx, &session, &signers, operations, sign).map_err(|error| {
        if error.code != ResultCode::BankConsentNeeded.code() {
            return error;
        }
        error.hint("add --draft FILE, and have the bank sign that: kanjo tx sign FILE")
    })?;
    print_sent(ctx, json, &sent, &format!("Wallet {} {done}.", session.wallet_label(wallet)), "")
}

/// Returns the banks that must agree if a wallet names `tokens`.
fn deciding_banks(
    session: &Session,
    wallet: &WalletView,
    tokens: &[TokenId],
) -> CliResult<Vec<TokenId>> {
    let recorded = match session.client.record(LedgerTable::WalletBanks, RowKey::wallet(wallet.id))
    {
        Ok(RecordView { record: Record::WalletBank(it), .. }) if it.tokens != tokens => it.tokens,
        Err(error) if !error.is_not_found() => return Err(error.into()),
        Ok(_) | Err(_) => Vec::new(),
    };
    let joined = tokens.iter().copied().filter(|token| !wallet.banks.contains(token));
    Ok(joined.chain(recorded).collect())
}

fn close(ctx: &Context, wallet: &str, sign: &SignArgs) -> CliResult {
    let session = ctx.session()?;
    let wallet = session.book.wallet(wallet)?;
    let owner = find(&session, wallet)?.owner;
    let sent =
        send_cosigned(ctx, &session, &[owner], vec![Operation::CloseWallet { wallet }], sign)?;
    ctx.output(&json!({ "wallet": wallet, "sent": sent }), || {
        if matches!(sent, SendOutcome::Recorded { .. }) {
            say!("Wallet {} closed.", bold(&session.wallet_label(wallet)));
        }
        say!("  {}", dim(&sent.summary()));
    })
}

/// Maximum number of wallet numbers to probe for an unused one.
const WALLET_NUMBERS_PROBED_MAX: u64 = 1_000;

fn first_unused_number(session: &Session, owner: UserId) -> CliResult<u64> {
    for number in 0..WALLET_NUMBERS_PROBED_MAX {
        let id = WalletId::derive(session.status.chain, owner, number);
        match session.client.wallet(id) {
            Ok(_) => {}
            Err(error) if error.is_not_found() => return Ok(number),
            Err(error) => return Err(error.into()),
        }
    }
    Err(CliError::usage(
        "this user already has 1,000 wallets; choose the next number with --number",
    ))
}

fn show(ctx: &Context, wallet: &str) -> CliResult {
    let session = ctx.session()?;
    let id = lookup::wallet(&session, wallet)?;
    let view = find(&session, id)?;
    let name = payee_name::fetch(&session, id);
    ctx.output(&payee_name::Named { view: &view, payee_name: name.as_ref() }, || {
        say!("Wallet {}", bold(&session.wallet_label(id)));
        say!("  id     {id}");
        say!("  owner  {}", session.user_label(view.owner));
        if name.as_ref().is_some_and(|it| it.status != PayeeNameStatus::Unregistered) {
            say!("  name   {}", payee_name::describe(&session, name.as_ref()));
        }
        if let Some(it) = &view.label {
            say!(
                "  label  {}",
                label_text(it.external_id.as_ref(), it.category.as_ref(), &it.metadata)
            );
        }
        if !view.banks.is_empty() {
            say!("  bank   {}", Labels::of(&session).symbols(&view.banks));
        }
        if view.closed {
            say!("  {}", bold("closed"));
        }
        say!();
        if view.balances.is_empty() {
            say!("  no balances yet");
            return;
        }
        let mut table = Table::new(&[
            ("token", Align::Left),
            ("balance", Align::Right),
            ("version", Align::Right),
            ("state", Align::Left),
        ])
        .indented(2);
        for held in &view.balances {
            table.row([
                held.symbol.clone(),
                balance::balance_text(held, held.balance),
                held.version.to_string(),
                short(&held.state),
            ]);
        }
        table.print();
        for held in &view.balances {
            balance_details(held).iter().for_each(|line| say!("  {}: {line}", held.symbol));
        }
        if let Some(token) = view.next_token {
            say!("  … and more from token {token} on; see: kanjo proof state {wallet} SYMBOL");
        }
    })
}

/// Describes a balance's holds, overdraft, claims, freeze and terms, one line each.
fn balance_details(held: &BalanceView) -> Vec<String> {
    let money = |amount: Amount| {
        format!("{} {}", group_digits(&amount.to_decimal(held.decimals)), held.symbol)
    };
    let mut lines = Vec::new();
    if held.reserved != Amount::ZERO {
        lines.push(format!("{} on hold", money(held.reserved)));
        let booked = balance::balance_text(held, held.booked);
        lines.push(format!("{booked} {} booked, including what is on hold", held.symbol));
    }
    if held.overdraft != Amount::ZERO && !balance::is_debit_normal(held) {
        lines.push(format!("overdrawn by {}", money(held.overdraft)));
    }
    if held.available.0 != held.balance.gain() && !balance::is_debit_normal(held) {
        lines.push(format!("{} available", money(held.available)));
    }
    lines.extend(balance::remarks(held));
    if let Some(terms) = held.terms {
        lines.push(describe_terms(terms, &money));
    }
    lines
}

fn describe_terms(terms: TermsView, money: &dyn Fn(Amount) -> String) -> String {
    let approved = if terms.approved { "approved, " } else { "" };
    let mut words = format!("{approved}class {}", terms.class);
    if terms.credit != Amount::ZERO {
        words.push_str(&format!(", credit {}", money(terms.credit)));
    }
    if terms.floor != Amount::ZERO {
        words.push_str(&format!(", floor {}", money(terms.floor)));
    }
    words
}

fn history(ctx: &Context, args: &HistoryArgs) -> CliResult {
    let session = ctx.session()?;
    let id = lookup::wallet(&session, &args.wallet)?;
    let view = find(&session, id)?;
    let token = match &args.token {
        Some(token) => session.token(token)?,
        None => only_token(&session, &view)?,
    };
    // Fetch one extra version, to compute the change made by the oldest version shown.
    let limit = usize::from(args.limit);
    let page = Page { before: args.before, limit: Some(limit + 1) };
    let mut page = session.client.history(id, token.id, page)?;
    let lines = history_table(&page, &token, limit);
    if page.versions.len() > limit {
        page.versions.truncate(limit);
        page.next_before = page.versions.last().and_then(|view| Some(state(view)?.version));
    }
    ctx.output(&page, || {
        say!("Wallet {}, {}", bold(&session.wallet_label(id)), token.symbol);
        say!();
        lines.print();
        if page.versions.is_empty() {
            say!("  no history yet");
        }
        if let Some(before) = page.next_before {
            say!();
            say!("{}", dim(&format!("Older: add --before {before}")));
        }
    })
}

/// Formats up to `limit` versions of a balance as a table. The change is that of the booked
/// balance. If money was on hold, further columns divide that balance.
pub fn history_table(page: &HistoryPage, token: &TokenView, limit: usize) -> Table {
    let states: Vec<(&RecordView, &WalletStateRecord)> =
        page.versions.iter().filter_map(|view| Some((view, state(view)?))).collect();
    let has_holds = states.iter().any(|(_, state)| state.extra().reserved != Amount::ZERO);
    let titles: &[&'static str] =
        if has_holds { &["booked", "held", "available"] } else { &["balance"] };
    let mut columns =
        vec![("version", Align::Right), ("time", Align::Left), ("change", Align::Right)];
    columns.extend(titles.iter().map(|title| (*title, Align::Right)));
    columns.extend([("block", Align::Right), ("transaction", Align::Left)]);
    let mut table = Table::new(&columns).indented(2);
    let booked = |state: &WalletStateRecord| booked_balance(Balances::of(state));
    let older = states.iter().skip(1).map(|(_, state)| Some(booked(state))).chain([None]);
    for ((view, state), older) in states.iter().zip(older).take(limit) {
        let before = if state.version == 1 { Some(SignedAmount::default()) } else { older };
        let changed = before.map(|before| change(before, booked(state), token.decimals));
        let Balances { balance, reserved } = Balances::of(state);
        let amounts = [booked(state), reserved.into(), balance].into_iter().take(titles.len());
        let cells = [state.version.to_string(), utc(view.time_ms), changed.unwrap_or_default()]
            .into_iter()
            .chain(amounts.map(|amount| group_digits(&amount.to_decimal(token.decimals))));
        table.row(cells.chain([view.height.to_string(), short(&view.transaction_id)]));
    }
    table
}

fn state(view: &RecordView) -> Option<&WalletStateRecord> {
    match &view.record {
        Record::WalletState(state) => Some(state),
        _ => None,
    }
}

fn change(before: SignedAmount, after: SignedAmount, decimals: u8) -> String {
    let Some(change) = after.checked_sub(before) else { return String::new() };
    let sign = if change.gain() > 0 { "+" } else { "" };
    format!("{sign}{}", group_digits(&change.to_decimal(decimals)))
}

/// Returns the wallet's only token, or an error if it has none or several.
fn only_token(session: &Session, view: &WalletView) -> CliResult<TokenView> {
    match view.balances.as_slice() {
        [one] => session.token(&one.symbol),
        [] => Err(CliError::new("no_history", "this wallet has never held anything")),
        several => {
            let symbols: Vec<&str> = several.iter().map(|held| held.symbol.as_str()).collect();
            let list = symbols.join(", ");
            Err(CliError::usage(format!(
                "this wallet holds {list}; choose one with --token SYMBOL"
            )))
        }
    }
}

fn watch(ctx: &Context, wallet: &str, count: Option<u64>) -> CliResult {
    let session = ctx.session()?;
    let id = lookup::wallet(&session, wallet)?;
    find(&session, id)?;
    let stream = session.client.stream_wallet(id, None)?;
    if !ctx.json {
        say!("Watching {}; press Ctrl-C to stop.", bold(&session.wallet_label(id)));
    }
    for (seen, event) in (1..).zip(stream) {
        let event = event?;
        ctx.output(&event, || {
            // A hold or a release has two entries in the same wallet.
            let has_line = |it: &&JournalEntry| it.is_booked || it.direction == Side::Credit;
            let entries = event.entries.iter().filter(has_line);
            if entries.clone().next().is_none() {
                let reason = (!event.result.is_ok()).then(|| format!(": {}", event.result.code()));
                let (time, id) = (utc(event.time_ms), dim(&format!("event {}", event.id)));
                say!("{time}  {}{}  {id}", event.kind, reason.unwrap_or_default());
            }
            for entry in entries {
                let shown = |amount: String| format!("{} {}", group_digits(&amount), entry.symbol);
                say!(
                    "{}  {}  {} {}  {}",
                    utc(event.time_ms),
                    shown(entry.booked.unwrap_or_default().to_decimal(entry.decimals)),
                    if entry.is_booked { entry.direction.name() } else { "not booked:" },
                    shown(entry.amount.to_decimal(entry.decimals)),
                    dim(&format!("{}, event {}", entry.kind.name(), event.id))
                );
            }
        })?;
        if count.is_some_and(|count| seen >= count) {
            break;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_carry_their_sign() {
        assert_eq!(change(Amount(1_000).into(), Amount(2_500).into(), 2), "+15.00");
        assert_eq!(change(Amount(2_500_000).into(), Amount(0).into(), 0), "-2,500,000");
    }
}
