//! `kanjo ledgers status`: what each ledger reports of itself and of its channels, without proofs.

use super::Peer;
use kanjo_api::channels::ChannelView;
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{ALREADY_REPORTED, CliError, CliResult};
use kanjo_cli_kit::output::text::{Align, Table, green, group_digits, grouped, red};
use kanjo_cli_kit::say;
use kanjo_client::{Client, now_ms};
use kanjo_types::Amount;
use serde::Serialize;
use serde_json::json;

#[derive(Serialize)]
struct Ledger {
    name: String,
    url: String,
    height: u64,
    wallets: u64,
    transactions: u64,
    channels: Vec<ChannelView>,
}

impl Ledger {
    fn read(name: &str, client: &Client) -> CliResult<Self> {
        let (status, channels) = (client.status()?, client.channels(None)?.channels);
        let (name, url, wallets) = (name.to_owned(), client.url().to_owned(), status.rows.wallets);
        Ok(Self {
            name,
            url,
            height: status.height,
            wallets,
            transactions: status.transactions,
            channels,
        })
    }
}

fn print(ledgers: &[Ledger]) {
    let (left, right) = (|title| (title, Align::Left), |title| (title, Align::Right));
    let mut table = Table::new(&[
        left("ledger"),
        left("address"),
        right("height"),
        right("wallets"),
        right("transactions"),
    ]);
    for Ledger { name, url, height, wallets, transactions, .. } in ledgers {
        table.row([
            name.clone(),
            url.clone(),
            grouped(*height),
            grouped(*wallets),
            grouped(*transactions),
        ]);
    }
    table.print();
    say!();
    let mut table = Table::new(&[
        left("from"),
        left("to"),
        left("token"),
        right("in transit"),
        right("daily limit"),
    ]);
    for Ledger { name, channels, .. } in ledgers {
        for it in channels {
            let money = |amount: Amount| group_digits(&amount.to_decimal(it.decimals));
            table.row([
                name.clone(),
                it.ledger.clone(),
                it.symbol.clone(),
                money(it.in_transit),
                money(it.daily_limit),
            ]);
        }
    }
    table.print();
}

/// Runs `kanjo ledgers status`.
pub(super) fn status(ctx: &Context) -> CliResult {
    let client = ctx.client()?;
    let (mut ledgers, mut problems, peers) = match Ledger::read("home", &client) {
        Ok(own) if own.channels.iter().any(|it| it.home == it.peer) => {
            return Err(CliError::new("not_home_ledger", "--node is not the home of its tokens")
                .hint("pass the home as --node"));
        }
        Ok(own) => {
            let peers = Peer::all(&own.channels);
            (vec![own], Vec::new(), peers)
        }
        Err(error) => match Peer::named(ctx)? {
            named if named.is_empty() => return Err(error),
            named => (Vec::new(), vec![format!("home: {}", error.message)], named),
        },
    };
    for peer in peers {
        match peer.client(ctx).and_then(|client| Ledger::read(&peer.name, &client)) {
            Ok(ledger) => ledgers.push(ledger),
            Err(error) => problems.push(format!("{}: {}", peer.name, error.message)),
        }
    }
    let most = ledgers.iter().map(|it| it.channels.len()).max().unwrap_or(0);
    for Ledger { name, channels, .. } in &ledgers {
        if channels.len() < most {
            problems.push(format!("{name} lacks a channel; repeat 'kanjo ledgers add'"));
        }
        let problem = |it: &ChannelView| {
            Some(format!("{} from {name} to {}: {}", it.symbol, it.ledger, it.trouble(now_ms())?))
        };
        problems.extend(channels.iter().filter_map(problem));
    }
    ctx.output(&json!({ "ledgers": ledgers, "problems": problems }), || {
        print(&ledgers);
        problems.iter().for_each(|problem| say!("{} {problem}", red("✗")));
        if problems.is_empty() {
            say!("{} No problems.", green("✓"));
        }
    })?;
    if problems.is_empty() { Ok(()) } else { Err(CliError::new(ALREADY_REPORTED, "")) }
}
