//! Deliberate forgery of the block log with all checksums recomputed.
//!
//! Produces two result tables: meaningful forgeries, and single-bit flips in each part of a block.

use super::TamperContext;
use super::fields::{Field, Fields};
use super::history::{BlockHistory, EncodedBlock, Forger, genesis_and_key, vote_key, write_log};
use super::image::{BitFlip, Image, remove};
use super::operator;
use super::parts::{HEADER, block_parts, header_parts};
use crate::bench::bar;
use kanjo_cli_devnet::load::on_all_cores;
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_node::audit::Finding;
use kanjo_types::signature::SecretKey;
use kanjo_types::stored::{decode_head, decode_signed, encode_block};
use kanjo_types::{Amount, Operation, Record, ResultCode, SupplyChange, TokenId};
use std::path::Path;

/// An amount larger than any balance.
const LARGE_AMOUNT: Amount = Amount(1_000_000_000_000);

/// Modifies the history. Returns `None` if it contains nothing that this change applies to.
type Change = fn(&mut BlockHistory, &SecretKey) -> Option<()>;

/// The forgeries, each with its description.
const CHANGES: [(&str, Change); 14] = [
    ("a balance raised", balance),
    ("the amount of a payment changed", amount),
    ("payer and receiver of a payment swapped", receiver),
    ("a payment put in another user's name", author),
    ("a payment signed with another key", theft),
    ("a signature changed", signature),
    ("a payment removed", remove_payment),
    ("two payments swapped", swap_payments),
    ("a failed payment marked as successful", mark_successful),
    ("the time of a block changed", time),
    ("the state root changed", state_root),
    ("an issuance added to the block header", supply),
    ("a whole block removed", remove_block),
    ("a fabricated block appended", append_fake_block),
];

fn balance(history: &mut BlockHistory, _: &SecretKey) -> Option<()> {
    let Record::WalletState(state) = &mut history.entry(1)?.rows.last_mut()?.record else {
        return None;
    };
    state.balance = state.balance.checked_add(LARGE_AMOUNT)?;
    Some(())
}

fn amount(history: &mut BlockHistory, _: &SecretKey) -> Option<()> {
    history.modify_transaction(1, |mut signed| {
        let Operation::Transfer { amount, .. } = signed.body.operations.first_mut()? else {
            return None;
        };
        *amount = amount.checked_add(Amount(1))?;
        Some(signed)
    })
}

fn receiver(history: &mut BlockHistory, _: &SecretKey) -> Option<()> {
    history.modify_transaction(1, |mut signed| {
        let Operation::Transfer { from, to, .. } = signed.body.operations.first_mut()? else {
            return None;
        };
        std::mem::swap(from, to);
        Some(signed)
    })
}

fn author(history: &mut BlockHistory, _: &SecretKey) -> Option<()> {
    let (other, _) = decode_signed(&history.entry(0)?.raw).ok()?;
    history.modify_transaction(1, |mut signed| {
        signed.body.author = other.body.author;
        Some(signed)
    })
}

fn theft(history: &mut BlockHistory, key: &SecretKey) -> Option<()> {
    history.modify_transaction(1, |signed| Some(signed.body.sign(key)))
}

fn signature(history: &mut BlockHistory, _: &SecretKey) -> Option<()> {
    history.modify_transaction(1, |mut signed| {
        *signed.signatures.first_mut()?.signature.first_mut()? ^= 1;
        Some(signed)
    })
}

fn remove_payment(history: &mut BlockHistory, _: &SecretKey) -> Option<()> {
    let entries = &mut history.block()?.entries;
    (entries.len() > 1).then(|| entries.remove(1)).map(|_| ())
}

fn swap_payments(history: &mut BlockHistory, _: &SecretKey) -> Option<()> {
    let entries = &mut history.block()?.entries;
    (entries.len() > 2).then(|| entries.swap(0, 2))
}

fn mark_successful(history: &mut BlockHistory, _: &SecretKey) -> Option<()> {
    let last = history.block()?.entries.last_mut()?;
    (last.result, last.failed_operation) = (ResultCode::Ok, None);
    Some(())
}

fn time(history: &mut BlockHistory, _: &SecretKey) -> Option<()> {
    history.block()?.header.time_ms += 1;
    Some(())
}

fn state_root(history: &mut BlockHistory, _: &SecretKey) -> Option<()> {
    *history.block()?.header.state_root.0.first_mut()? ^= 1;
    Some(())
}

fn supply(history: &mut BlockHistory, _: &SecretKey) -> Option<()> {
    let change = SupplyChange { token: TokenId(1), issued: LARGE_AMOUNT, redeemed: Amount::ZERO };
    history.block()?.header.supply.push(change);
    Some(())
}

fn remove_block(history: &mut BlockHistory, _: &SecretKey) -> Option<()> {
    (history.blocks.len() > history.target + 1)
        .then(|| history.blocks.remove(history.target))
        .map(|_| ())
}

fn append_fake_block(history: &mut BlockHistory, _: &SecretKey) -> Option<()> {
    let mut block = history.blocks.get(history.target)?.clone();
    let last = &history.blocks.last()?.header;
    (block.header.height, block.header.time_ms) = (last.height + 1, last.time_ms);
    block.header.parents = vec![last.hash()];
    history.blocks.push(block);
    Some(())
}

/// The result of one forgery.
pub struct ForgeryResult {
    /// Description of the change.
    pub what: &'static str,
    /// The detection result for each forger capability, weakest first.
    pub detections: Vec<Detection>,
    /// Whether a node starts on the strongest forger's files. Start-up does not re-execute
    /// transactions.
    pub starts: bool,
}

/// How one forger's attempt was detected.
pub struct Detection {
    /// The forger's capability.
    pub forger: Forger,
    /// The check that failed and the message from `kanjo verify`, or `None` if the forgery went
    /// undetected.
    pub found: Option<(&'static str, String)>,
}

/// Results of the bit flips in one part of a block.
pub struct PartResult {
    /// Name of the part.
    pub name: String,
    /// Number of bits flipped.
    pub flips: u64,
    /// Number of flips that `kanjo verify` detected.
    pub found: u64,
    /// The message for the first detected flip.
    pub example: Option<String>,
}

/// Results of all forgery tests.
pub struct ForgeryResults {
    /// Deliberate changes.
    pub changes: Vec<ForgeryResult>,
    /// Single-bit flips.
    pub parts: Vec<PartResult>,
}

/// Tries every forgery, and flips `count` bits in each part of one block.
pub fn run(ctx: &Context, drill: &TamperContext, count: u64) -> CliResult<ForgeryResults> {
    let world = &drill.ledger;
    let history = BlockHistory::read(&world.image, &drill.scratch.join("past"), world.chain)?;
    let key = vote_key(&world.image)?;
    // The forger deletes all derived files that a node could compare the log with.
    let bare = genesis_and_key(&world.image);
    let changes = changes(ctx, drill, &history, &key, &bare)?;
    let parts = parts(ctx, drill, &history, &bare, count)?;
    Ok(ForgeryResults { changes, parts })
}

fn changes(
    ctx: &Context,
    drill: &TamperContext,
    history: &BlockHistory,
    key: &SecretKey,
    bare: &Image,
) -> CliResult<Vec<ForgeryResult>> {
    let each = Forger::ALL.len();
    let progress = bar(ctx, "Forgeries", (CHANGES.len() * each) as u64);
    let caught = on_all_cores(CHANGES.len() * each, |number| {
        let forger = Forger::ALL.get(number % each).copied();
        let change = CHANGES.get(number / each).copied().zip(forger);
        let ((what, change), forger) =
            change.ok_or_else(|| CliError::new("drill", "no such change"))?;
        let mut history = history.clone();
        let nothing =
            || CliError::new("drill", format!("the ledger has no suitable data for: {what}"));
        change(&mut history, key).ok_or_else(nothing)?;
        history.seal(forger, key);
        let dir = drill.scratch.join(format!("forged-{number}"));
        let finding = verify(&dir, drill, bare, &history.encoded())?;
        let is_strongest = forger == Forger::Key;
        let starts = is_strongest && operator::run_node(&dir, &[])?.start_error.is_none();
        remove(&dir)?;
        progress.inc(1);
        let found = finding
            .map(|finding| (detected_by(&finding), operator::format_finding(&finding, &dir)));
        Ok((Detection { forger, found }, starts))
    });
    progress.finish_and_clear();
    let mut caught = caught?.into_iter();
    let forged = |(what, _): (&'static str, Change)| {
        let (by, starts): (Vec<Detection>, Vec<bool>) = caught.by_ref().take(each).unzip();
        ForgeryResult { what, detections: by, starts: starts.contains(&true) }
    };
    Ok(CHANGES.into_iter().map(forged).collect())
}

/// Writes a data directory with `blocks` and verifies it. The directory is left in place.
fn verify(
    dir: &Path,
    drill: &TamperContext,
    bare: &Image,
    blocks: &[EncodedBlock],
) -> CliResult<Option<Finding>> {
    bare.write(dir, None)?;
    write_log(dir, drill.ledger.chain, blocks)?;
    Ok(operator::verify(dir))
}

/// Returns a short name for the check that detected a forgery.
fn detected_by(finding: &Finding) -> &'static str {
    let record = finding.record.as_str();
    match record {
        "signature" => "the payer's signature",
        "header or certificate" => "the node's block signature",
        "header.parents" => "the parent hash",
        "header.history_root" => "the history root",
        "header.membership_hash" => "the membership hash",
        "header.state_root" => "the state root",
        "header.transactions_root" | "header.receipts_root" => "the transactions or receipts root",
        "header hash in the log" | "header hash in the log's sidecar" => "the block hash",
        "block" => "block decoding",
        _ if record.starts_with("header.") => "the recomputed block header",
        _ => "re-execution of the payment",
    }
}

fn parts(
    ctx: &Context,
    drill: &TamperContext,
    history: &BlockHistory,
    bare: &Image,
    count: u64,
) -> CliResult<Vec<PartResult>> {
    let none = || CliError::new("drill", "there is no block to modify");
    let block = history.blocks.get(history.target).ok_or_else(none)?;
    let (blocks, bytes) = (history.encoded(), encode_block(block));
    // The same field in all transactions of the block counts as one part.
    let mut fields = Fields::default();
    let others = block_parts(&bytes, drill.ledger.chain).into_iter();
    let others = others.filter(|(name, _)| *name != HEADER);
    for (name, range) in header_parts(&block.header).into_iter().chain(others) {
        fields.add("block", name, 0, range);
    }
    let flips: Vec<Vec<BitFlip>> = fields.0.iter().map(|field| field.flips(count)).collect();
    let all: Vec<BitFlip> = flips.iter().flatten().copied().collect();
    let progress = bar(ctx, "Blocks", all.len() as u64);
    let found = on_all_cores(all.len(), |number| {
        let mut blocks = blocks.clone();
        let flip = all.get(number).ok_or_else(none)?;
        let (hash, bytes) = blocks.get_mut(history.target).ok_or_else(none)?;
        let byte = usize::try_from(flip.offset).ok().and_then(|at| bytes.get_mut(at));
        *byte.ok_or_else(none)? ^= flip.mask;
        // The log stores the header hash next to the block, so update that too.
        if let Ok((header, _)) = decode_head(bytes) {
            *hash = header.hash().0;
        }
        let dir = drill.scratch.join(format!("block-{number}"));
        let finding = verify(&dir, drill, bare, &blocks)?;
        remove(&dir)?;
        progress.inc(1);
        Ok(finding.map(|finding| operator::format_finding(&finding, &dir)))
    });
    progress.finish_and_clear();
    let mut found = found?.into_iter();
    let result = |(field, flips): (Field, Vec<BitFlip>)| {
        let messages: Vec<String> = found.by_ref().take(flips.len()).flatten().collect();
        PartResult {
            name: field.name,
            flips: flips.len() as u64,
            found: messages.len() as u64,
            example: messages.into_iter().next(),
        }
    };
    Ok(fields.0.into_iter().zip(flips).map(result).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_finding_maps_to_the_check_that_failed() {
        let finding = |record: &str| Finding {
            height: Some(3),
            position: None,
            record: record.to_owned(),
            problem: "differs".to_owned(),
        };
        assert_eq!(detected_by(&finding("signature")), "the payer's signature");
        assert_eq!(detected_by(&finding("header.time_ms")), "the recomputed block header");
        assert_eq!(detected_by(&finding("row 2")), "re-execution of the payment");
    }
}
