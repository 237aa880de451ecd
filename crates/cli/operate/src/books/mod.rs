//! `kanjo books`. Its command `verify` executes the ledger, which the client commands cannot.

mod audit;

use crate::audit::{bar, location, unsupported_protocol};
use audit::{BooksAudit, Discrepancy};
use clap::{Args, Subcommand};
use indicatif::ProgressBar;
use kanjo_api::TokenRef;
use kanjo_api::feed::{BATCH_BLOCKS_MAX, BlockBatch};
use kanjo_cli_commands::books::BookkeepingCommand;
use kanjo_cli_kit::context::{Context, Session};
use kanjo_cli_kit::describe::Labels;
use kanjo_cli_kit::error::{ALREADY_REPORTED, CliError, CliResult};
use kanjo_cli_kit::files::read_genesis;
use kanjo_cli_kit::output::text::{bold, dim, green, grouped, red, utc};
use kanjo_cli_kit::proven::untrusted;
use kanjo_cli_kit::say;
use kanjo_node::audit::stream::BlockVerifier;
use kanjo_types::{Genesis, Header, TokenId};
use serde_json::json;
use std::path::PathBuf;

/// A token's books.
#[derive(Debug, Subcommand)]
pub enum BooksCommand {
    /// The accountant's commands.
    #[command(flatten)]
    Bookkeeping(BookkeepingCommand),
    /// Recompute every close and every interest payment from the genesis file.
    Verify(VerifyArgs),
}

/// Options of `kanjo books verify`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  kanjo books verify --token JPY --genesis genesis.json\n\n\
    The node is not trusted: it only supplies the blocks, so it must have them all, and a\n\
    credential needs the scope 'replicate'. Each block is verified and executed again. Exits\n\
    with 1 if a block, a close or an interest payment is wrong.")]
pub struct VerifyArgs {
    /// Token symbol or number.
    #[arg(long, value_name = "SYMBOL")]
    token: String,
    /// The genesis file, from a source that you trust.
    #[arg(long, value_name = "FILE")]
    genesis: PathBuf,
}

/// Runs `kanjo books`.
pub fn books(ctx: &Context, command: &BooksCommand) -> CliResult {
    match command {
        BooksCommand::Bookkeeping(command) => kanjo_cli_commands::books::books(ctx, command),
        BooksCommand::Verify(args) => verify(ctx, args),
    }
}

/// Passes every block to `audit` once it is verified, and returns the last header.
fn audit_blocks(
    session: &Session,
    genesis: &Genesis,
    audit: &mut BooksAudit,
    bar: &ProgressBar,
) -> CliResult<Header> {
    let invalid = |finding| untrusted(location(&finding));
    let mut verifier = BlockVerifier::new(genesis).map_err(invalid)?;
    let last = session.status.height;
    bar.set_length(last.saturating_add(1));
    loop {
        let from = verifier.next_height();
        let batch = session.client.feed_blocks(from, BATCH_BLOCKS_MAX).map_err(CliError::from);
        let hint = "use a node that has all blocks, and an API key with the scope 'replicate'";
        let BlockBatch { protocol, blocks, .. } = batch.map_err(|error| error.hint(hint))?;
        kanjo_types::protocol::check(protocol).map_err(unsupported_protocol)?;
        if blocks.is_empty() {
            return Err(untrusted(format!("the node withholds block {from}")));
        }
        for bytes in blocks {
            let block = verifier.verify(&bytes).map_err(invalid)?;
            audit.apply(&block)?;
            bar.inc(1);
            if block.header.height == last {
                return Ok(block.header);
            }
        }
    }
}

fn verify(ctx: &Context, args: &VerifyArgs) -> CliResult {
    let genesis = read_genesis(&args.genesis)?;
    let session = ctx.session_of(ctx.client()?, Some(genesis.chain_id()))?;
    let token = session.token(&args.token)?;
    let time_zone = session.client.books(&TokenRef::Number(token.id))?.time_zone;
    let mut audit = BooksAudit::new(token.id, time_zone)?;
    let bar = if ctx.json { ProgressBar::hidden() } else { bar() };
    let header = audit_blocks(&session, &genesis, &mut audit, &bar);
    bar.finish_and_clear();
    let (header, report) = (header?, audit.finish()?);
    let is_ok = report.discrepancies.is_empty();
    let json = json!({
        "ok": is_ok, "token": token.id, "height": header.height, "time_ms": header.time_ms,
        "header_hash": header.hash(), "closes": report.closes,
        "interest_payments": report.interest_payments, "discrepancies": report.discrepancies,
    });
    ctx.output(&json, || {
        let (mark, verdict) =
            if is_ok { (green("✓"), "are verified") } else { (red("✗"), "are wrong") };
        say!("{mark} {}", bold(&format!("The books of {} {verdict}.", token.symbol)));
        for it in &report.discrepancies {
            say!("  {}", describe(&session, token.id, it));
        }
        let last = report.closes.last().map(|date| format!(", through {date}"));
        say!("  closes             {}{}", report.closes.len(), last.unwrap_or_default());
        say!("  interest payments  {}", grouped(report.interest_payments));
        say!("  blocks             0 to {} ({})", header.height, utc(header.time_ms));
        say!("  header             {}", header.hash());
        say!("  {}", dim("A node can hide later blocks; compare the header with another node's."));
    })?;
    let code = if ctx.json { ALREADY_REPORTED } else { "books_wrong" };
    let error = CliError::new(code, "what was signed does not follow from the journal");
    if is_ok { Ok(()) } else { Err(error) }
}

fn describe(session: &Session, token: TokenId, discrepancy: &Discrepancy) -> String {
    let money = |amount| Labels::of(session).money(token, amount);
    match *discrepancy {
        Discrepancy::Close { transaction, through, signed, computed } => format!(
            "the close through {through} commits to {signed}, but the trial balance is \
             {computed}; transaction {transaction}"
        ),
        Discrepancy::Interest { transaction, wallet, period, paid, computed } => format!(
            "the interest on {} for {period} is {}, but {} was paid; transaction {transaction}",
            session.wallet_label(wallet),
            computed.map_or_else(|| "out of range".to_owned(), money),
            money(paid)
        ),
    }
}
