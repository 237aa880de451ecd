//! The objects of a backup and their authenticated encryption (XChaCha20-Poly1305).
//!
//! ```text
//! object    := "KANJOBAK" version:u16 key id:16 length:u64 nonce:24 ciphertext
//! plaintext := chain id, the object's name, content
//! ```

use crate::key::{Secret, derive};
use crate::{BackupError, Damage};
use borsh::{BorshDeserialize, BorshSerialize};
use chacha20poly1305::aead::{Aead as _, Payload};
use chacha20poly1305::{KeyInit as _, XChaCha20Poly1305};
use kanjo_types::{ChainId, Hash, codec};
use zeroize::Zeroizing;

const MAGIC: [u8; 8] = *b"KANJOBAK";
const VERSION: u16 = 1;
const HEADER_BYTES: usize = 8 + 2 + 16 + 8 + 24;
const TAG_BYTES: usize = 16;

pub(crate) const LEDGER: &str = "ledger";
pub(crate) const BLOCKS: &str = "blocks";
pub(crate) const START: &str = "start";
pub(crate) const BASES: &str = "bases";
pub(crate) const SNAPSHOTS: &str = "snapshots";
pub(crate) const NODES: &str = "nodes";

pub(crate) fn numbered(dir: &str, number: u64) -> String {
    format!("{dir}/{number:020}")
}

pub(crate) fn manifests_dir(node: &str) -> String {
    format!("{NODES}/{node}/manifests")
}

pub(crate) fn purged_dir(node: &str) -> String {
    format!("{NODES}/{node}/purged")
}

pub(crate) fn chunk_name(node: &str, chunk: &Hash) -> String {
    format!("{NODES}/{node}/chunks/{}", hex::encode(chunk.0))
}

/// The ledger that a backup belongs to.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Ledger {
    /// Its chain id.
    pub chain: ChainId,
    /// Its genesis file.
    pub genesis: Vec<u8>,
}

/// One final height, as a node's logs store it.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Record {
    /// The height, its header hash and its time.
    pub tip: Tip,
    /// The hash of the previous header; zeros at height 0.
    pub parent: Hash,
    /// The block of a standalone node, or the Raft entry of a cluster.
    pub entry: Vec<u8>,
    /// In a cluster, the header with its certificate.
    pub certificate: Option<Vec<u8>>,
}

/// The position of a block in the history.
#[derive(Debug, Clone, Copy, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Tip {
    /// The block's height.
    pub height: u64,
    /// The hash of its header.
    pub header_hash: Hash,
    /// Its time, in milliseconds since 1970-01-01 UTC.
    pub time_ms: u64,
}

/// The part of a manifest that the backup key can read.
#[derive(BorshSerialize, BorshDeserialize)]
pub(crate) struct Manifest {
    pub name: String,
    pub time_ms: u64,
    /// The backup held all blocks below this height, so deleting its newest ones shows.
    pub next_height: u64,
    pub wrapped_key: Vec<u8>,
    /// A list of [`FileEntry`], sealed with the node key under the manifest's name.
    pub files: Vec<u8>,
}

#[derive(Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(crate) struct FileEntry {
    pub path: String,
    pub chunks: Vec<Hash>,
}

#[derive(BorshSerialize, BorshDeserialize)]
struct Header {
    magic: [u8; 8],
    version: u16,
    key_id: [u8; 16],
    length: u64,
    nonce: [u8; 24],
}

/// Seals and opens the objects of one key.
pub(crate) struct Cipher {
    aead: XChaCha20Poly1305,
    key_id: [u8; 16],
    chunk_key: Secret,
    /// The ledger that every object must belong to; zeros for the object that names it.
    chain: Hash,
}

impl Cipher {
    pub(crate) fn new(key: &Secret, chain: Hash) -> Self {
        let id = derive("id", key.as_slice());
        Self {
            aead: XChaCha20Poly1305::new((&*derive("encryption", key.as_slice())).into()),
            key_id: std::array::from_fn(|at| id.get(at).copied().unwrap_or_default()),
            chunk_key: derive("chunk", key.as_slice()),
            chain,
        }
    }

    pub(crate) fn id(&self) -> String {
        hex::encode(self.key_id)
    }

    /// Returns a keyed hash, so that a name does not confirm a guess of the content.
    pub(crate) fn chunk_id(&self, content: &[u8]) -> Hash {
        Hash(*blake3::keyed_hash(&self.chunk_key, content).as_bytes())
    }

    pub(crate) fn seal(
        &self,
        name: &str,
        content: &impl BorshSerialize,
    ) -> Result<Vec<u8>, BackupError> {
        let plaintext = Zeroizing::new(codec::to_bytes(&(self.chain, name, content)));
        let mut nonce = [0; 24];
        getrandom::fill(&mut nonce).map_err(|_| BackupError::Encryption)?;
        let length = (plaintext.len() + TAG_BYTES) as u64;
        let header = Header { magic: MAGIC, version: VERSION, key_id: self.key_id, length, nonce };
        let mut object = codec::to_bytes(&header);
        let sealed = self.aead.encrypt((&nonce).into(), Payload { msg: &plaintext, aad: &object });
        object.extend_from_slice(&sealed.map_err(|_| BackupError::Encryption)?);
        Ok(object)
    }

    pub(crate) fn open<T: BorshDeserialize>(
        &self,
        name: &str,
        object: &[u8],
    ) -> Result<T, BackupError> {
        self.try_open(name, object).map_err(|damage| damage.of(name))
    }

    fn try_open<T: BorshDeserialize>(&self, name: &str, object: &[u8]) -> Result<T, Damage> {
        let (aad, msg) = object.split_at_checked(HEADER_BYTES).ok_or(Damage::Length)?;
        let header: Header = codec::from_bytes(aad).map_err(|_| Damage::Malformed)?;
        if header.magic != MAGIC {
            return Err(Damage::Malformed);
        } else if header.version != VERSION {
            return Err(Damage::Version(header.version));
        } else if header.length != msg.len() as u64 {
            return Err(Damage::Length);
        } else if header.key_id != self.key_id {
            return Err(Damage::OtherKey);
        }
        let opened = self.aead.decrypt((&header.nonce).into(), Payload { msg, aad });
        let plaintext = Zeroizing::new(opened.map_err(|_| Damage::Modified)?);
        let mut rest = plaintext.as_slice();
        let (chain, written_as) =
            <(Hash, String)>::deserialize(&mut rest).map_err(|_| Damage::Malformed)?;
        if chain != self.chain {
            return Err(Damage::OtherLedger);
        } else if written_as != name {
            return Err(Damage::Renamed(written_as));
        }
        codec::from_bytes(rest).map_err(|_| Damage::Malformed)
    }
}
