//! `kanjo block`: lists recent blocks and shows single blocks.

use super::chain_graph::{ChainGraph, starts};
use clap::Subcommand;
use kanjo_api::{BlockPage, BlockSummary, TokenView};
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::text::{Align, Table, bold, dim, group_digits, grouped, utc};
use kanjo_cli_kit::say;
use kanjo_client::{Client, Page};
use kanjo_types::block::TokenAmount;

/// Blocks: list, show.
#[derive(Debug, Subcommand)]
pub enum BlockCommand {
    /// List the newest blocks with their height, time, producer, transaction count and fees, and
    /// draw where the chain splits and joins.
    #[command(after_help = "Example:\n  kanjo block list --limit 5\n  kanjo block list --splits")]
    List {
        /// Maximum number of blocks to list.
        #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u16).range(1..=1000))]
        limit: u16,
        /// Only list blocks below this height.
        #[arg(long, value_name = "HEIGHT")]
        before: Option<u64>,
        /// Only list the blocks at which the chain splits or joins. Searches 10,000 heights.
        #[arg(long)]
        splits: bool,
    },
    /// Show a block's header, certificate and transactions.
    #[command(after_help = "Example:\n  kanjo block show 7")]
    Show {
        /// Block height.
        height: u64,
    },
}

/// Runs `kanjo block`.
pub fn block(ctx: &Context, command: &BlockCommand) -> CliResult {
    match command {
        BlockCommand::List { limit, before, splits } => {
            list(ctx, usize::from(*limit), *before, *splits)
        }
        BlockCommand::Show { height } => show(ctx, *height),
    }
}

fn list(ctx: &Context, limit: usize, before: Option<u64>, splits: bool) -> CliResult {
    let client = ctx.client()?;
    let page = if splits {
        splits_and_joins(&client, limit, before)?
    } else {
        client.blocks(Page { before, limit: Some(limit) })?
    };
    let with_fees = page.blocks.iter().any(|block| !block.fees.is_empty());
    let tokens = if with_fees { client.tokens()? } else { Vec::new() };
    ctx.output(&page, || {
        if splits && page.blocks.is_empty() {
            say!("The chain does not split or join in these blocks.");
        } else {
            table(&page.blocks, &tokens).print();
        }
        if let Some(before) = page.next_before {
            say!();
            say!("{}", dim(&format!("Older: add --before {before}")));
        }
    })
}

/// Number of heights that one `block list --splits` searches.
const SEARCHED_MAX: usize = 10_000;

/// Returns the blocks whose sub-chains differ from their parent's. The parent of the oldest follows
/// if the limit allows it, to show where that one came from.
fn splits_and_joins(client: &Client, limit: usize, before: Option<u64>) -> CliResult<BlockPage> {
    let mut found = BlockPage { blocks: Vec::new(), next_before: before };
    let (mut searched, mut child, mut origin) = (0, None::<BlockSummary>, None);
    loop {
        let page = match client.blocks(Page { before: found.next_before, limit: Some(500) }) {
            Err(error)
                if searched > 0
                    && matches!(error.code(), Some("dropped" | "archive_unavailable")) =>
            {
                found.blocks.extend(origin);
                return Ok(found);
            }
            page => page?,
        };
        for block in page.blocks {
            let newer = child.replace(block.clone());
            let is_change = newer.as_ref().is_some_and(|newer| starts(newer) != starts(&block));
            found.next_before = Some(block.height + 1);
            if is_change {
                found.blocks.extend(newer);
                origin = Some(block);
            }
            if found.blocks.len() == limit {
                return Ok(found);
            }
            searched += 1;
        }
        if page.next_before.is_none() || searched >= SEARCHED_MAX {
            found.blocks.extend(origin);
            return Ok(BlockPage { next_before: page.next_before.and(found.next_before), ..found });
        }
    }
}

fn table(blocks: &[BlockSummary], tokens: &[TokenView]) -> Table {
    let graph = ChainGraph::new(blocks);
    let mut columns = vec![
        ("height", Align::Right),
        ("time", Align::Left),
        ("producer", Align::Left),
        ("transactions", Align::Right),
        ("fees", Align::Right),
    ];
    let plain_columns = columns.len();
    if graph.is_some() {
        columns.extend([("chain", Align::Left), ("sub-chains", Align::Left)]);
    }
    let mut table = Table::new(&columns);
    for (index, block) in blocks.iter().enumerate() {
        let mut cells = vec![
            grouped(block.height),
            utc(block.time_ms),
            block.producer_name.clone(),
            grouped(block.transactions),
            fees(&block.fees, tokens),
        ];
        cells.extend(graph.iter().flat_map(|graph| [graph.nodes(block), sub_chains(block)]));
        table.row(cells);
        if let Some(edges) = graph.as_ref().and_then(|it| it.edges(block, blocks.get(index + 1)?)) {
            table.row([vec![String::new(); plain_columns], vec![edges, String::new()]].concat());
        }
    }
    table
}

/// Describes a join, or gives the number of transactions of each sub-chain.
fn sub_chains(block: &BlockSummary) -> String {
    if block.parents.len() > 1 {
        return format!("joins {}", block.parents.len() - 1);
    }
    let counts: Vec<_> = block.sub_blocks.iter().map(|it| grouped(it.transactions)).collect();
    counts.join(" + ")
}

fn fees(fees: &[TokenAmount], tokens: &[TokenView]) -> String {
    if fees.is_empty() {
        return "0".to_owned();
    }
    let shown = fees.iter().map(|fee| match tokens.iter().find(|token| token.id == fee.token) {
        Some(token) => {
            format!("{} {}", group_digits(&fee.amount.to_decimal(token.decimals)), token.symbol)
        }
        None => format!("{} smallest units of token {}", grouped(fee.amount.0), fee.token),
    });
    shown.collect::<Vec<_>>().join(", ")
}

/// Maximum number of transaction ids that `block show` prints.
const TRANSACTIONS_SHOWN_MAX: usize = 20;

fn show(ctx: &Context, height: u64) -> CliResult {
    let client = ctx.client()?;
    let view = client.block(height).map_err(|error| {
        if error.is_not_found() {
            CliError::new("unknown_block", format!("there is no block {height} yet"))
                .hint("show the latest block: kanjo block list --limit 1")
        } else {
            error.into()
        }
    })?;
    ctx.output(&view, || {
        let header = &view.header;
        say!("Block {}", bold(&grouped(header.height)));
        say!("  hash          {}", view.hash);
        for (index, parent) in header.parents.iter().enumerate() {
            let kind = if index > 0 { "  (a sub-block that this block joins)" } else { "" };
            say!("  parent        {parent}{kind}");
        }
        for block in &header.sub_blocks {
            say!("  sub-block     {}", block.hash());
            say!("    partitions  {} to {}", block.first_partition, block.last_partition);
            say!("    size        {} of the transactions", grouped(block.transactions));
            block.parents.iter().for_each(|parent| say!("    parent      {parent}"));
        }
        say!("  time          {}", utc(header.time_ms));
        say!("  producer      voter {}", header.producer);
        say!("  state root    {}", header.state_root);
        let votes = view.certificate.votes.len();
        let by = if view.certificate.is_recovery() {
            " by governors, in a disaster recovery"
        } else {
            ""
        };
        say!("  certificate   {votes} {}{by}", if votes == 1 { "vote" } else { "votes" });
        say!("  transactions  {}", grouped(header.transactions));
        for id in view.transactions.iter().take(TRANSACTIONS_SHOWN_MAX) {
            say!("    {id}");
        }
        match view.transactions.len().saturating_sub(TRANSACTIONS_SHOWN_MAX) {
            0 => {}
            more => say!("    … and {} more", grouped(more as u64)),
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use kanjo_types::{Amount, Hash, TokenId};

    fn block(height: u64, transactions: u32, fees: Vec<TokenAmount>) -> BlockSummary {
        BlockSummary {
            height,
            time_ms: 1_795_257_909_123,
            producer: 0,
            producer_name: "node-1".to_owned(),
            transactions,
            fees,
            hash: Hash::ZERO,
            parents: vec![Hash::ZERO],
            sub_blocks: Vec::new(),
        }
    }

    #[test]
    fn splits_and_joins_are_drawn() {
        let sub_block = |first: &u16| kanjo_types::sub_chain::SubBlock {
            first_partition: *first,
            last_partition: 63,
            parents: Vec::new(),
            transactions: 2,
            transactions_root: Hash::ZERO,
        };
        let split = |starts: &[u16]| BlockSummary {
            sub_blocks: starts.iter().map(sub_block).collect(),
            ..block(1, 6, Vec::new())
        };
        let join = BlockSummary { parents: vec![Hash::ZERO; 4], ..split(&[]) };
        let blocks = [join, split(&[0, 16, 32]), split(&[0, 32]), split(&[0, 32]), split(&[])];
        let lines = table(&blocks, &[]).lines();
        let start = lines[0].find("chain").unwrap();
        let drawn: Vec<&str> = lines[1..].iter().map(|line| &line[start..]).collect();
        let expected = [
            "●      joins 3",
            "├─┬─╮",
            "● ● ●  2 + 2 + 2",
            "├─╯ │",
            "●   ●  2 + 2",
            "●   ●  2 + 2",
            "├───╯",
            "●",
        ];
        assert_eq!(drawn, expected);
    }

    #[test]
    fn the_table_has_the_columns_of_the_explorer() {
        let fees = vec![TokenAmount { token: TokenId(7), amount: Amount(1500) }];
        let lines = table(&[block(1_002, 8_192, fees), block(7, 1, Vec::new())], &[]).lines();
        let row = |start: &str, fees: &str| format!("{start}  {fees:>31}");
        let unknown_token = "1,500 smallest units of token 7";
        assert_eq!(
            lines,
            [
                row("height  time                      producer  transactions", "fees"),
                row(" 1,002  2026-11-21T10:45:09.123Z  node-1           8,192", unknown_token),
                row("     7  2026-11-21T10:45:09.123Z  node-1               1", "0"),
            ]
        );
    }
}
