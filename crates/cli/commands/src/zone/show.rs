//! `kanjo zone connect`, `list` and `show`.

use super::order::{party_names, reason_suffix, returns, user_name};
use clap::Args;
use kanjo_api::zones::{BindingPage, OrderPage, OrderView, ZoneToken, ZoneTokenRole, ZoneView};
use kanjo_cli_kit::connect::Connection;
use kanjo_cli_kit::context::{Context, Session};
use kanjo_cli_kit::describe::Labels;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::files::read_genesis;
use kanjo_cli_kit::home::{AddressBook, check_name};
use kanjo_cli_kit::output::text::{Align, Table, bold, dim, duration, green, grouped, red, utc};
use kanjo_cli_kit::say;
use kanjo_client::ClientError;
use kanjo_types::Amount;
use kanjo_types::zone::client::ClientStatus;
use serde_json::json;
use std::path::PathBuf;

/// Number of orders that `kanjo zone show` lists.
const ORDERS_SHOWN: usize = 10;

/// Options of `kanjo zone connect`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  \
    kanjo --node https://retail.example:8480 --api-key-file retail.key zone connect retail\n  \
    kanjo --node retail wallet show alice\n\n\
    The home directory keeps the address, the chain id, and the paths that --api-key-file and the\n\
    TLS options give. Zone commands use such names to reach the other ledger.")]
pub struct ConnectArgs {
    /// The local name.
    name: String,
    /// Refuse a node that does not serve the ledger of this genesis file.
    #[arg(long, value_name = "FILE")]
    genesis: Option<PathBuf>,
    /// Take the name away from another ledger or service that has it.
    #[arg(long)]
    replace: bool,
}

/// Runs `kanjo zone connect`.
pub fn connect(ctx: &Context, ConnectArgs { name, genesis, replace }: &ConnectArgs) -> CliResult {
    check_name(name)?;
    let expected = genesis.as_deref().map(read_genesis).transpose()?.map(|it| it.chain_id());
    let (url, files) = (ctx.node_url().to_owned(), ctx.credential_files().absolute()?);
    let mut connection = Connection { chain: None, url, files };
    let status = ctx
        .session_of(connection.client()?, expected)
        .map_err(|error| {
            let hint =
                "a name keeps only files: pass --api-key-file and the TLS options, not variables";
            if matches!(&*error.code, "unauthenticated" | "tls") { error.hint(hint) } else { error }
        })?
        .status;
    connection.chain = Some(status.chain);
    if let Some(old) = ctx.home.connections()?.get(name)
        && old.chain != connection.chain
        && !replace
    {
        let message =
            format!("{name} names what was at {}, which is not '{}'", old.url, status.ledger);
        return Err(CliError::new("name_taken", message)
            .hint("check --node, choose another name, or add --replace"));
    }
    ctx.home.save_connection(name, connection.clone())?;
    ctx.output(&json!({ "name": name, "connection": connection }), || {
        say!("{} now names '{}' at {}.", bold(name), status.ledger, connection.url);
        say!("  chain  {}", status.chain);
    })
}

fn status_text(zone: &ZoneView) -> String {
    let paint = if zone.status == ClientStatus::Active { green } else { red };
    paint(zone.status.name())
}

fn tokens_text(zone: &ZoneView) -> String {
    let text = |ZoneToken { symbol, role, .. }: &ZoneToken| match role {
        ZoneTokenRole::Allowed => format!("{symbol} (allowed)"),
        ZoneTokenRole::Disallowed => format!("{symbol} (recall only)"),
        ZoneTokenRole::Mirror => format!("{symbol} (mirror)"),
    };
    let tokens: Vec<String> = zone.tokens.iter().map(text).collect();
    if tokens.is_empty() { "none".to_owned() } else { tokens.join(", ") }
}

/// Runs `kanjo zone list`.
pub fn list(ctx: &Context) -> CliResult {
    let zones = ctx.client()?.zones()?;
    ctx.output(&json!({ "zones": zones }), || {
        if zones.is_empty() {
            say!("This ledger has registered no zone. To try zones out, run 'kanjo zone dev'.");
            return;
        }
        let mut table = Table::new(&[
            ("zone", Align::Left),
            ("status", Align::Left),
            ("height", Align::Right),
            ("sent", Align::Right),
            ("in flight", Align::Right),
            ("received", Align::Right),
            ("tokens", Align::Left),
        ]);
        for zone in &zones {
            let counts =
                [zone.height, zone.sent, zone.in_flight.into(), zone.received].map(grouped);
            let start = [zone.name.clone(), zone.status.name().to_owned()];
            table.row(start.into_iter().chain(counts).chain([tokens_text(zone)]));
        }
        table.print();
    })
}

/// Options of `kanjo zone show`.
#[derive(Debug, Args)]
#[command(
    after_help = "Example:\n  kanjo zone show retail\n  kanjo zone show retail --user alice\n  \
    kanjo --node retail zone show financial"
)]
pub struct ShowArgs {
    /// The zone, by this ledger's name for it or by its client id.
    zone: String,
    /// Show only the bindings of this user of the financial zone.
    #[arg(long, value_name = "USER")]
    user: Option<String>,
    /// Maximum number of bindings.
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u16).range(1..=1_000))]
    limit: u16,
    /// Cursor printed by the previous page.
    #[arg(long, value_name = "CURSOR", conflicts_with = "user")]
    cursor: Option<String>,
}

/// Turns the refusal of a credential that reads only its own users into `None`.
fn unless_forbidden<T>(response: Result<T, ClientError>) -> CliResult<Option<T>> {
    match response {
        Err(error) if error.code() == Some("forbidden") => Ok(None),
        response => response.map(Some).map_err(CliError::from),
    }
}

/// Runs `kanjo zone show`.
pub fn show(ctx: &Context, args: &ShowArgs) -> CliResult {
    let session = ctx.session()?;
    let zone = session.client.zone(&args.zone).map_err(|error| match error.is_not_found() {
        true => CliError::from(error).hint("list the zones: kanjo zone list"),
        false => error.into(),
    })?;
    let is_business = zone.tokens.iter().any(|token| token.role == ZoneTokenRole::Mirror);
    let mut names = ctx.home.book(if is_business { zone.peer } else { session.status.chain })?;
    let owner = args.user.as_deref().map(|user| names.user(user)).transpose()?;
    let (client, cursor) = (&session.client, args.cursor.as_deref());
    let bindings = unless_forbidden(client.bindings(zone.id, owner, cursor, args.limit.into()))?;
    let listed = bindings.iter().flat_map(|page| &page.bindings);
    names.users.extend(listed.filter_map(|it| Some((it.contract?.to_string(), it.owner))));
    let orders = match owner.is_some() || cursor.is_some() {
        true => None,
        false => unless_forbidden(client.orders(zone.id, None, ORDERS_SHOWN))?,
    };
    let json = json!({
        "zone": zone, "bindings": bindings.as_ref().map(|page| &page.bindings),
        "next_cursor": bindings.as_ref().map(|page| &page.next_cursor),
        "orders": orders.as_ref().map(|page| &page.orders),
        "orders_next_cursor": orders.as_ref().map(|page| &page.next_cursor),
    });
    ctx.output(&json, || {
        print_zone(&zone);
        match &bindings {
            Some(page) => print_bindings(&session, &names, page),
            None => say!("{}", dim("This credential lists only its own bindings: add --user USER")),
        }
        orders.iter().for_each(|page| print_orders(&session, &names, page));
    })
}

fn print_zone(zone: &ZoneView) {
    let (trust, period) = (zone.trust, duration(zone.trust.trusting_period_ms));
    say!("Zone {} is {}.", bold(&zone.name), status_text(zone));
    say!("  client    {}", zone.id);
    say!("  chain     {}", zone.peer);
    say!("  verified  block {}, epoch {}", grouped(zone.height), trust.epoch);
    say!(
        "  signers   at least {}, and {} of them must execute",
        trust.required.signers,
        trust.required.executors
    );
    match zone.frozen_height {
        Some(height) => say!("  frozen    it certified two blocks at height {height}"),
        None => say!("  expiry    {}, after {period} without a newer header", utc(zone.expires_ms)),
    }
    let [sent, open, received] = [zone.sent, zone.in_flight.into(), zone.received].map(grouped);
    say!("  packets   {sent} sent, {open} of them in flight; {received} received");
    say!("  tokens    {}", tokens_text(zone));
    for ZoneToken { symbol, custodian, contracts_left, .. } in &zone.tokens {
        let Some(custodian) = custodian else { continue };
        say!("  contracts {contracts_left} more can hold {symbol}; their custodian is {custodian}");
    }
    if zone.status != ClientStatus::Active {
        say!("{}", dim("No packet passes until the governors revive it: kanjo zone revive --help"));
    }
}

fn print_bindings(session: &Session, names: &AddressBook, page: &BindingPage) {
    let labels = Labels::of(session);
    let columns = [("owner", Align::Left), ("wallet", Align::Left), ("balance", Align::Right)];
    let mut table = Table::new(&[&columns[..], &[("state", Align::Left)]].concat());
    let mut rows: Vec<_> =
        page.bindings.iter().map(|it| (user_name(names, it.owner), it)).collect();
    rows.sort_by(|(a, _), (b, _)| a.cmp(b));
    for (owner, binding) in rows {
        let money = |amount| labels.money(binding.token, amount);
        let held = [(binding.reserved, "on hold"), (binding.shortfall, "short")];
        let held = held.into_iter().filter(|(amount, _)| *amount != Amount::ZERO);
        let mut state: Vec<_> =
            held.map(|(amount, what)| format!("{} {what}", money(amount))).collect();
        state.extend((!binding.is_bound).then(|| "unbound".to_owned()));
        state.extend(
            binding.synced.map(|it| if it { "synced" } else { "not synced yet" }.to_owned()),
        );
        state.extend(binding.sync_error.map(|code| code.code().to_owned()));
        table.row([
            owner,
            labels.wallet_short(binding.wallet),
            money(binding.balance),
            state.join(", "),
        ]);
    }
    say!();
    if page.bindings.is_empty() {
        say!("No bindings.")
    } else {
        table.print()
    }
    page.next_cursor
        .iter()
        .for_each(|cursor| say!("{}", dim(&format!("More: add --cursor {cursor}"))));
}

fn print_orders(session: &Session, names: &AddressBook, page: &OrderPage) {
    let labels = Labels::of(session);
    let columns = ["order", "payer", "payee", "amount", "status"];
    let align = |name| (name, if name == "amount" { Align::Right } else { Align::Left });
    let mut table = Table::new(&columns.map(align));
    for view @ OrderView { order, .. } in &page.orders {
        let [payer, payee] = party_names(view, names);
        let returned =
            returns(view).map(|(name, sum)| format!(", {} {name}", labels.money(order.token, sum)));
        let status = format!(
            "{}{}{}",
            order.status.name(),
            reason_suffix(order),
            String::from_iter(returned)
        );
        let money = labels.money(order.token, order.amount);
        table.row([order.id.to_string(), payer, payee, money, status]);
    }
    if !page.orders.is_empty() {
        say!();
        table.print();
    }
    if page.orders.iter().flat_map(returns).any(|(name, _)| name == "reversed") {
        say!("{}", dim("A reversed sum includes anything that is still owed as a claim."));
    }
    if page.orders.len() < ORDERS_SHOWN && page.next_cursor.is_some() {
        say!("{}", dim("There may be earlier orders, in blocks that this node does not hold."));
    }
}
