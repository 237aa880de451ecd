//! `kanjo ledgers prove` and `verify`: a payment between two ledgers, as three ordinary proofs.
//!
//! The transaction that credits it carries other people's payments too. So each side is proven by
//! its wallet's statement for the millisecond of the block.

use super::Peer;
use clap::Args;
use kanjo_api::payments::MovementView;
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::files::{DOCUMENT_BYTES_MAX, read_genesis, read_text};
use kanjo_cli_kit::output::text::{bold, green, group_digits, grouped};
use kanjo_cli_kit::say;
use kanjo_cli_kit::trust::{TrustArgs, proof_error};
use kanjo_client::Client;
use kanjo_proof::{Fact, ProofFile, TrustPolicy, VerifiedStatement};
use kanjo_types::journal::{Account, JournalLine};
use kanjo_types::{ClientId, Genesis, PaymentId, Record, WalletId};
use serde_json::json;
use std::path::{Path, PathBuf};

const DEBIT: &str = "debit.proof";
const CREDIT: &str = "credit.proof";
const TOKEN: &str = "token.proof";

/// Options of `kanjo ledgers prove`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  kanjo ledgers prove 9f3c…-0 --out order-7\n\n\
    The proofs also show both wallets' balances, and their other entries in those two blocks.")]
pub struct ProveArgs {
    /// The id of the payment.
    payment: PaymentId,
    /// The directory for the proofs.
    #[arg(long, value_name = "DIR")]
    out: PathBuf,
}

/// Options of `kanjo ledgers verify`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  \
    kanjo ledgers verify 9f3c…-0 order-7 --genesis home/genesis.json --genesis west/genesis.json\n\n\
    Needs no node. It does not say whether the payment was refunded or reversed later.")]
#[command(mut_arg("trusted_header", |arg| arg.hide(true)))]
pub struct VerifyArgs {
    /// The id of the payment.
    payment: PaymentId,
    /// The directory that 'kanjo ledgers prove' has written.
    dir: PathBuf,
    /// The genesis file of each of the two ledgers, from a source that you trust.
    #[arg(long, value_name = "FILE", required = true)]
    genesis: Vec<PathBuf>,
    #[command(flatten)]
    trust: TrustArgs,
}

fn is_line_of(line: &JournalLine, id: PaymentId) -> bool {
    (line.transaction, line.number) == (id.transaction, id.posting)
}

fn mismatch(what: &str) -> CliError {
    CliError::new("wrong_subject", format!("the proofs do not show {what}"))
}

/// Verifies a proof against the genesis of its ledger, and returns that with its fact.
fn verified<'g>(
    text: &str,
    ledgers: &'g [Genesis],
    policy: &TrustPolicy,
) -> CliResult<(&'g Genesis, Fact)> {
    let file = ProofFile::from_json(text).map_err(|it| CliError::new("invalid_proof", it))?;
    let genesis = ledgers.iter().find(|it| it.chain_id() == file.chain).ok_or_else(|| {
        CliError::new("wrong_chain", format!("a proof is of the ledger {}", file.chain))
            .hint("pass the genesis file of each of the two ledgers")
    })?;
    let statement = file.check_with_policy(genesis, policy).map_err(|it| proof_error(&it))?;
    Ok((genesis, statement.fact))
}

fn statement_of(fact: Fact) -> CliResult<VerifiedStatement> {
    if let Fact::Statement(it) = fact { Ok(*it) } else { Err(mismatch("a statement")) }
}

/// Returns the proof of the page of `wallet`'s statement that has the line of `movement`.
fn page_with(client: &Client, wallet: WalletId, movement: &MovementView) -> CliResult<String> {
    let (genesis, mut after) = ([client.genesis()?], None);
    loop {
        let MovementView { id, token, time_ms, .. } = *movement;
        let text = client.statement_proof(wallet, token, time_ms..time_ms + 1, after)?;
        let page = statement_of(verified(&text, &genesis, &TrustPolicy::default())?.1)?;
        if page.lines.iter().any(|line| is_line_of(line, id)) {
            return Ok(text);
        }
        after = Some(page.next.filter(|it| Some(*it) > after).ok_or_else(|| mismatch("it"))?);
    }
}

/// Returns the clients of the payer's and the payee's ledger, each with its side of the payment.
fn sides(ctx: &Context, id: PaymentId) -> CliResult<[(Client, MovementView); 2]> {
    let mut clients = vec![Ok(ctx.client()?)];
    let peers = Peer::all(&ctx.client()?.channels(None)?.channels);
    clients.extend(peers.iter().map(|peer| peer.client(ctx)));
    let (mut debit, mut credit, mut failure) = (None, None, None);
    for client in clients {
        let read = |client: Client| {
            debit = debit.take().or(client.debits(&[id])?.pop().map(|it| (client.clone(), it)));
            credit = credit.take().or(client.credits(&[id])?.pop().map(|it| (client, it)));
            Ok(())
        };
        failure = failure.or(client.and_then(read).err());
    }
    match (debit, credit, failure) {
        (Some(debit), Some(credit), _) => Ok([debit, credit]),
        (.., Some(failure)) => Err(failure),
        (Some((_, debit)), ..) => {
            Err(CliError::new("not_credited", format!("the payment is {}", debit.status.name())))
        }
        (None, ..) => Err(CliError::new("unknown_payment", "no such payment has left a ledger")
            .hint("for one within a ledger, see: kanjo proof tx --help")),
    }
}

/// Runs `kanjo ledgers prove`.
pub(super) fn prove(ctx: &Context, ProveArgs { payment, out }: &ProveArgs) -> CliResult {
    let [(payer, debit), (payee, credit)] = sides(ctx, *payment)?;
    let (from, to) = debit.from.zip(credit.to).ok_or_else(|| {
        CliError::new("not_a_payment", "this movement is not from one wallet to another")
            .hint("prove its wallet's statement: kanjo statement --help")
    })?;
    let files = [
        (DEBIT, page_with(&payer, from, &debit)?),
        (CREDIT, page_with(&payee, to, &credit)?),
        (TOKEN, payer.proof_of_token(debit.token)?),
    ];
    std::fs::create_dir_all(out).map_err(|error| CliError::file(out, error))?;
    for (path, text) in files.map(|(name, text)| (out.join(name), text)) {
        std::fs::write(&path, text).map_err(|error| CliError::file(&path, error))?;
    }
    ctx.output(&json!({ "payment": payment, "dir": out }), || {
        say!("Proofs written to {}.", bold(&out.display().to_string()));
        ctx.suggest(&format!("ledgers verify {payment} {} --genesis FILE…", out.display()));
    })
}

/// Runs `kanjo ledgers verify`.
pub(super) fn verify(ctx: &Context, args: &VerifyArgs) -> CliResult {
    super::refuse_trusted_header(&args.trust)?;
    let ledgers = args.genesis.iter().map(|it| read_genesis(it)).collect::<CliResult<Vec<_>>>()?;
    let (id, policy) = (args.payment, args.trust.policy());
    let read = |path: &Path| verified(&read_text(path, DOCUMENT_BYTES_MAX)?, &ledgers, &policy);
    let [debit, credit, token] = [DEBIT, CREDIT, TOKEN].map(|name| read(&args.dir.join(name)));
    let ((source, debit), (target, credit), (issuing, token)) = (debit?, credit?, token?);
    let (source_id, target_id) = (source.chain_id(), target.chain_id());

    let debit = statement_of(debit)?.lines.into_iter().find(|it| is_line_of(it, id));
    let debit = debit.ok_or_else(|| mismatch("the debit of this payment"))?;
    let (sent, from) = (&debit.posting, debit.posting.from.wallet());
    // Any ledger can certify a credit that names this payment. Only the one that it went to counts.
    let is_its_credit = |it: &JournalLine| {
        let remote =
            |own, peer, wallet| Account::Remote { ledger: ClientId::derive(own, peer), wallet };
        it.posting.arrival().is_some_and(|it| it.origin == id)
            && sent.to == remote(source_id, target_id, it.posting.to.wallet())
            && it.posting.from == remote(target_id, source_id, from)
            && it.posting.amount == sent.amount
    };
    let credit = statement_of(credit)?.lines.into_iter().find(is_its_credit);
    let credit = credit.ok_or_else(|| mismatch("the credit of this payment"))?;
    let token = match token {
        Fact::State { record: Record::Token(it) }
            if (issuing.chain_id(), it.id) == (source_id, sent.token) =>
        {
            it
        }
        _ => return Err(mismatch("the token of this payment")),
    };

    let to = credit.posting.to.wallet();
    let side = |genesis: &Genesis, wallet, line: &JournalLine| {
        let (chain, JournalLine { height, time_ms, .. }) = (genesis.chain_id(), line);
        json!({ "chain": chain, "wallet": wallet, "height": height, "time_ms": time_ms })
    };
    let json = json!({
        "ok": true, "payment": id, "amount_minor": sent.amount, "symbol": token.symbol,
        "decimals": token.decimals, "debit": side(source, from, &debit), "credit": side(target, to, &credit),
    });
    ctx.output(&json, || {
        let amount = group_digits(&sent.amount.to_decimal(token.decimals));
        say!("{} Verified: {amount} {} were paid.", green("✓"), token.symbol);
        for (verb, genesis, wallet, line) in
            [("debited ", source, from, &debit), ("credited", target, to, &credit)]
        {
            let wallet = wallet.map_or_else(|| "the supply".to_owned(), |it| it.to_string());
            say!("  {verb}  {wallet} on '{}' in block {}", genesis.name, grouped(line.height));
        }
    })
}
