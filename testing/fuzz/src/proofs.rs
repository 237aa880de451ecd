//! Fuzz targets for proof verification against a fixed ledger. They assert soundness: every
//! statement that verifies must be true of that ledger.

use crate::binary::decode;
use crate::sample::{Sample, sample};
use kanjo_ledger::block::rows_root;
use kanjo_proof::light_client::VerifiedHeader;
use kanjo_proof::{Fact, ProofBundle, ProofFile, Statement, VerifiedStatement, check_bytes};
use kanjo_types::journal::block_lines;
use kanjo_types::record::RowKey;
use kanjo_types::stored::{Block, genesis_receipt};
use kanjo_types::{Receipt, Record, Table, codec};

/// Fuzzes the binary form of a proof.
pub fn proof_bytes(data: &[u8]) {
    let proof = decode::<ProofBundle>(data);
    match check_bytes(data, &sample().genesis) {
        Ok(statement) => {
            assert!(proof.is_some(), "the proof verified but is not canonically encoded");
            assert_true(&statement);
        }
        Err(error) => assert!(!error.to_string().is_empty()),
    }
}

/// Fuzzes a JSON proof file.
pub fn proof_json(data: &[u8]) {
    let Ok(text) = std::str::from_utf8(data) else { return };
    let Ok(file) = ProofFile::from_json(text) else { return };
    let own = file.to_json();
    assert!(own.is_ok(), "a decoded proof cannot be serialised");
    assert!(ProofFile::from_json(&own.unwrap_or_default()).as_ref() == Ok(&file));
    let genesis = &sample().genesis;
    match file.check(genesis) {
        Ok(statement) => {
            let binary = check_bytes(&codec::to_bytes(&(&file.memberships, &file.proof)), genesis);
            assert!(
                binary.is_ok_and(|same| same == statement),
                "the JSON and binary forms disagree"
            );
            assert_true(&statement);
        }
        Err(error) => assert!(!error.to_string().is_empty()),
    }
}

fn assert_true(statement: &Statement) {
    let sample = sample();
    assert!(statement.chain == sample.genesis.chain_id(), "the statement is about another ledger");
    assert!(is_header(sample, &statement.at), "no such header: {:?}", statement.at);
    assert!(is_true(sample, statement) == Some(true), "a false statement was proven: {statement}");
    assert!(!statement.to_string().is_empty());
}

fn block_at<'a>(sample: &'a Sample, at: &VerifiedHeader) -> Option<&'a Block> {
    sample.blocks.get(usize::try_from(at.height).ok()?)
}

fn is_header(sample: &Sample, at: &VerifiedHeader) -> bool {
    block_at(sample, at).is_some_and(|block| {
        block.header.hash() == at.header
            && block.header.time_ms == at.time_ms
            && at.signers.signed_by == ["voter"]
            && (at.signers.executors, at.signers.voters) == (1, 1)
    })
}

/// Returns every record version created in a block, with its receipt.
fn versions(block: &Block) -> Vec<(&Record, Receipt)> {
    let rows = &block.genesis_rows;
    let receipt = genesis_receipt(block.header.chain, rows.len(), rows_root(rows));
    let mut versions: Vec<_> = rows.iter().map(|row| (&row.record, receipt.clone())).collect();
    for entry in &block.entries {
        let receipt = entry.receipt(rows_root(&entry.rows));
        versions.extend(entry.rows.iter().map(|row| (&row.record, receipt.clone())));
    }
    versions
}

fn is_true(sample: &Sample, statement: &Statement) -> Option<bool> {
    let block = block_at(sample, &statement.at)?;
    let rows = sample.rows.get(usize::try_from(statement.at.height).ok()?)?;
    let listed = |table: Table, from: RowKey, to: RowKey| {
        let all =
            rows.iter().filter(move |((of, key), _)| *of == table && from <= *key && *key <= to);
        all.map(|(_, record)| record.clone()).collect::<Vec<_>>()
    };
    Some(match &statement.fact {
        Fact::State { record } => rows.get(&record.table_and_key()?) == Some(record),
        Fact::Absence { table, key } => !rows.contains_key(&(*table, *key)),
        Fact::Range { rows: table, from, to, records } => listed(*table, *from, *to) == *records,
        Fact::Ranges { ranges } => {
            ranges.iter().all(|list| listed(list.table, list.from, list.to) == list.records)
        }
        Fact::Wallet { wallet, tokens, states } => {
            let from = RowKey::wallet_state(wallet.id, tokens.first);
            let to = RowKey::wallet_state(wallet.id, tokens.last);
            let states: Vec<Record> = states.iter().cloned().map(Record::WalletState).collect();
            let row = rows.get(&(Table::Wallets, RowKey::wallet(wallet.id)));
            row == Some(&Record::Wallet(wallet.clone()))
                && listed(Table::WalletStates, from, to) == states
        }
        Fact::Version { record, receipt, transaction } => {
            let made = versions(block).iter().any(|(made, of)| *made == record && of == receipt);
            let by = transaction.as_ref().is_none_or(|signed| {
                let raw = codec::to_bytes(signed);
                block.entries.iter().any(|entry| entry.raw == raw && entry.record.id == receipt.id)
            });
            made && by
        }
        Fact::Transaction { transaction, hash, record, receipt } => {
            let raw = codec::to_bytes(transaction);
            block.entries.iter().any(|entry| {
                entry.raw == raw
                    && entry.hash == *hash
                    && entry.record == *record
                    && entry.receipt(rows_root(&entry.rows)) == *receipt
            })
        }
        Fact::Block { block, within } => {
            let known = sample.blocks.iter().any(|held| held.header == *block);
            known && within.as_ref().is_none_or(|within| is_header(sample, within))
        }
        Fact::Extends { earlier } => {
            is_header(sample, earlier) && earlier.height < statement.at.height
        }
        Fact::Reversal { original_at, transaction, receipt, reversal, action } => {
            let made = block_at(sample, original_at)?;
            let raw = codec::to_bytes(transaction);
            let is_made = made.entries.iter().any(|entry| {
                entry.raw == raw
                    && entry.hash == reversal.original_record
                    && entry.receipt(rows_root(&entry.rows)) == *receipt
            });
            let is_row = |record: Record| {
                record.table_and_key().is_some_and(|place| rows.get(&place) == Some(&record))
            };
            is_made
                && is_header(sample, original_at)
                && is_row(Record::Reversal(Box::new(reversal.clone())))
                && is_row(Record::Action(Box::new(action.clone())))
                && (reversal.original, reversal.action) == (receipt.id, action.id)
        }
        Fact::Statement(proven) => is_statement(sample, proven, statement.at.height)?,
    })
}

/// Returns whether a statement has the wallet's lines up to `height`, or a page consecutive ones.
fn is_statement(sample: &Sample, proven: &VerifiedStatement, height: u64) -> Option<bool> {
    let mut lines = Vec::new();
    for block in
        sample.blocks.iter().filter(|block| proven.is_final || block.header.height <= height)
    {
        lines.extend(block_lines(block).ok()?.into_iter().filter(|line| {
            (line.account().wallet(), line.posting.token) == (Some(proven.wallet), proven.token)
                && (proven.from_ms..proven.to_ms).contains(&line.time_ms)
        }));
    }
    Some(match (proven.after, proven.next, proven.lines.len()) {
        (None, None, _) => lines == proven.lines,
        (_, _, 0) => true,
        (_, _, count) => lines.windows(count).any(|page| page == proven.lines),
    })
}
