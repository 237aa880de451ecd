//! A decoded copy of the block log that can be modified and written back with valid checksums.

use super::image::Image;
use super::world::SEGMENT_BYTES;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_proof::Subtrees as _;
use kanjo_proof::{AppendTree, merkle};
use kanjo_store::BlockRef;
use kanjo_store::disk::RealDisk;
use kanjo_store::log::{BlockLog, LogOptions};
use kanjo_types::block::vote_digest;
use kanjo_types::invariant::narrow;
use kanjo_types::signature::{KeyKind, SecretKey};
use kanjo_types::stored::{Block, Entry, decode_block, decode_signed, encode_block};
use kanjo_types::{ChainId, Hash, SignedTransaction, codec};
use std::path::Path;
use std::sync::Arc;

/// The capability of a forger.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Forger {
    /// Recomputes all file checksums.
    Checksums,
    /// Also recomputes all hashes and roots derived from transactions and blocks.
    Hashes,
    /// Also holds the node's secret key and re-signs the blocks.
    Key,
}

impl Forger {
    /// All capabilities, weakest first.
    pub const ALL: [Self; 3] = [Self::Checksums, Self::Hashes, Self::Key];

    /// Returns the key used in JSON output.
    pub fn key(self) -> &'static str {
        match self {
            Self::Checksums => "checksums",
            Self::Hashes => "hashes",
            Self::Key => "vote_key",
        }
    }
}

/// A block as stored in the log: its header hash and its encoding.
pub type EncodedBlock = ([u8; 32], Vec<u8>);

/// The decoded blocks of a log, with the one selected for modification.
#[derive(Clone)]
pub struct BlockHistory {
    /// All blocks, indexed by height.
    pub blocks: Vec<Block>,
    /// Index of the block to modify.
    pub target: usize,
    chain: ChainId,
}

fn options() -> LogOptions {
    LogOptions { segment_bytes: SEGMENT_BYTES, first_height: 0 }
}

fn log_error(error: impl std::fmt::Display) -> CliError {
    CliError::new("log", error)
}

impl BlockHistory {
    /// Reads the log of `image` through a temporary copy in `dir`. Selects the first block with
    /// more than three transactions whose last one failed.
    pub fn read(image: &Image, dir: &Path, chain: ChainId) -> CliResult<Self> {
        image.write(dir, None)?;
        let log = BlockLog::open(Arc::new(RealDisk), &dir.join("log"), chain.0.0, options());
        let (log, _) = log.map_err(log_error)?;
        let mut blocks = Vec::new();
        for block in log.iter_from(0) {
            let block = block.map_err(log_error)?;
            blocks.push(decode_block(&block.bytes, chain).map_err(log_error)?);
        }
        drop(log);
        super::image::remove(dir)?;
        let fits = |block: &Block| {
            block.entries.len() > 3 && block.entries.last().is_some_and(|last| !last.result.is_ok())
        };
        let at = blocks.iter().position(fits);
        let at = at.ok_or_else(|| CliError::new("drill", "no block contains a failed payment"))?;
        Ok(Self { blocks, target: at, chain })
    }

    /// Returns the selected block.
    pub fn block(&mut self) -> Option<&mut Block> {
        self.blocks.get_mut(self.target)
    }

    /// Returns the entry at `position` in the selected block.
    pub fn entry(&mut self, position: usize) -> Option<&mut Entry> {
        self.block()?.entries.get_mut(position)
    }

    /// Applies `change` to a signed transaction in the selected block.
    pub fn modify_transaction(
        &mut self,
        position: usize,
        change: impl FnOnce(SignedTransaction) -> Option<SignedTransaction>,
    ) -> Option<()> {
        let entry = self.entry(position)?;
        let (signed, _) = decode_signed(&entry.raw).ok()?;
        entry.raw = codec::to_bytes(&change(signed)?).into();
        Some(())
    }

    /// Recomputes hashes and signatures from the selected block onwards, as far as `forger` is able
    /// to.
    pub fn seal(&mut self, forger: Forger, key: &SecretKey) {
        if forger == Forger::Checksums {
            return;
        }
        let (mut history, mut parent) = (AppendTree::new(), Hash::ZERO);
        for (height, block) in self.blocks.iter_mut().enumerate() {
            if height >= self.target {
                block.header.height = height as u64;
                block.header.transactions =
                    narrow(block.entries.len(), "a block holds a bounded number of transactions");
                // Decoding recomputes the ids, positions and hash links that derive from the
                // content.
                if let Ok(read) = decode_block(&encode_block(block), self.chain) {
                    block.entries = read.entries;
                }
                (block.header.transactions_root, block.header.receipts_root) =
                    roots(&block.entries);
                block.header.parents = vec![parent];
                block.header.history_root = history.root();
            }
            parent = block.header.hash();
            history.push(parent);
            if height >= self.target && forger == Forger::Key {
                vote(block, &parent, key);
            }
        }
    }

    /// Encodes the blocks as the log stores them.
    pub fn encoded(&self) -> Vec<EncodedBlock> {
        let encoded = |block: &Block| (block.header.hash().0, encode_block(block));
        self.blocks.iter().map(encoded).collect()
    }
}

/// Returns the transactions root and the receipts root of a block.
fn roots(entries: &[Entry]) -> (Hash, Hash) {
    let receipt = |entry: &Entry| {
        let rows: Vec<Hash> = entry.rows.iter().map(|row| row.hash).collect();
        entry.receipt(merkle::root(&rows)).hash()
    };
    let transactions: Vec<Hash> = entries.iter().map(|entry| entry.hash).collect();
    let receipts: Vec<Hash> = entries.iter().map(receipt).collect();
    (merkle::root(&transactions), merkle::root(&receipts))
}

fn vote(block: &mut Block, header: &Hash, key: &SecretKey) {
    let (epoch, height) = (block.certificate.epoch, block.header.height);
    for vote in &mut block.certificate.votes {
        vote.signature = key.sign(&vote_digest(epoch, height, header, &vote.answer));
    }
}

/// Returns an image with only the genesis and the key. A node rebuilds everything else from its
/// log.
pub fn genesis_and_key(image: &Image) -> Image {
    image.filtered(|path| path.ends_with("genesis.json") || path.ends_with("vote.key"))
}

/// Reads the node's secret key from its files, as anyone with access to them could.
pub fn vote_key(image: &Image) -> CliResult<SecretKey> {
    let stored = image.files.iter().find(|stored| stored.path.ends_with("vote.key"));
    let mut secret = [0u8; 32];
    let decoded = stored.map(|stored| hex::decode_to_slice(&stored.bytes, &mut secret));
    if !matches!(decoded, Some(Ok(()))) {
        return Err(CliError::new("drill", "cannot read the node's secret key"));
    }
    SecretKey::from_seed(KeyKind::Ed25519, secret).map_err(|error| CliError::new("key", error))
}

/// Writes a log of `blocks` under `dir`, with valid checksums.
pub fn write_log(dir: &Path, chain: ChainId, blocks: &[EncodedBlock]) -> CliResult {
    let log = BlockLog::open(Arc::new(RealDisk), &dir.join("log"), chain.0.0, options());
    let (mut log, _) = log.map_err(log_error)?;
    for (height, (header_hash, bytes)) in (0..).zip(blocks) {
        let block = BlockRef { height, header_hash: *header_hash, bytes };
        log.append(&[block]).map_err(log_error)?;
    }
    Ok(())
}
