//! The link to the nodes' store: encrypts and signs entries, and follows the changes of each node.
//!
//! # Invariant
//! An entry is passed on only if one of the manager's keys has sealed it with its name and version.

use super::{Result, SharingError};
use crate::keyring::Snapshot;
use chacha20poly1305::aead::{Aead as _, Payload};
use chacha20poly1305::{KeyInit as _, XChaCha20Poly1305};
use kanjo_auth::AuthError;
use kanjo_auth::shared_settings::{Entry, POSITIONS_MAX, Position, Revocation, Update};
use kanjo_client::Client;
use kanjo_custody::SigningKey;
use kanjo_types::invariant::guaranteed;
use kanjo_types::{ChainId, PublicKey, UserId, codec};
use std::sync::Arc;

const NONCE_BYTES: usize = 24;

/// One page of a node's changes.
#[derive(Default)]
pub(super) struct Received {
    /// The entries, decrypted.
    pub entries: Vec<Entry>,
    /// Those that none of the keys opens: they are from before a rotation, or are forged.
    pub unreadable: Vec<Entry>,
    pub revocations: Vec<Revocation>,
    /// Whether it is the first from this run of the node, which may lack anything.
    pub is_first: bool,
    pub has_more: bool,
}

pub(super) struct Link {
    client: Client,
    chain: ChainId,
    pub owner: UserId,
    prefix: &'static str,
    /// The most recently used come first.
    positions: Vec<Position>,
    /// The key that the manager has on the ledger, according to the latest page.
    pub key: Option<PublicKey>,
}

fn cipher(key: &SigningKey) -> Result<XChaCha20Poly1305> {
    Ok(XChaCha20Poly1305::new(key.sealing_key()?.into()))
}

impl Link {
    /// Returns a link for the entries whose names start with `prefix`.
    pub(super) fn new(
        client: &Client,
        chain: ChainId,
        owner: UserId,
        prefix: &'static str,
    ) -> Self {
        Self { client: client.clone(), chain, owner, prefix, positions: Vec::new(), key: None }
    }

    fn associated_data(&self, entry: &Entry) -> Vec<u8> {
        let Entry { name, version, expires_ms, is_volatile, value: _ } = entry;
        codec::to_bytes(&(self.chain, self.owner, name, version, expires_ms, is_volatile))
    }

    fn seal(&self, snapshot: &Snapshot, entries: &[Arc<Entry>]) -> Result<Update> {
        let key = self.key.and_then(|key| snapshot.key(key)).ok_or(SharingError::WrongKey)?;
        let (cipher, mut sealed) = (cipher(key)?, Vec::new());
        for entry in entries {
            let mut nonce = [0; NONCE_BYTES];
            getrandom::fill(&mut nonce).map_err(|_| AuthError::Randomness)?;
            let payload = Payload { msg: &entry.value, aad: &self.associated_data(entry) };
            let ciphertext = cipher.encrypt((&nonce).into(), payload).ok();
            let value = [&nonce, &guaranteed(ciphertext, "an entry is short")[..]].concat();
            sealed.push(Entry { name: entry.name.clone(), value, ..**entry });
        }
        Ok(key.sign_settings(self.chain, self.owner, sealed)?)
    }

    fn open(&self, ciphers: &[XChaCha20Poly1305], entry: &Entry) -> Option<Vec<u8>> {
        let (nonce, msg) = entry.value.split_first_chunk::<NONCE_BYTES>()?;
        let aad = &self.associated_data(entry);
        ciphers.iter().find_map(|it| it.decrypt(nonce.into(), Payload { msg, aad }).ok())
    }

    /// Stores `entries`, if there are any, and returns the next page. A list, even an empty one,
    /// makes the node consult a majority.
    pub(super) fn exchange(
        &mut self,
        snapshot: &Snapshot,
        entries: Option<&[Arc<Entry>]>,
    ) -> Result<Received> {
        let update = entries.map(|it| self.seal(snapshot, it)).transpose()?;
        // The settings outlast a restore, and need no particular block.
        let client = self.client.on_timeline(None);
        let page =
            client.shared_settings(self.owner, self.prefix, &self.positions, update.as_ref())?;
        self.key = page.key;
        // The position stays, so that the entries are read once the key has been added.
        page.key.and_then(|key| snapshot.key(key)).ok_or(SharingError::WrongKey)?;
        let ciphers = snapshot.keys.iter().map(|it| cipher(it)).collect::<Result<Vec<_>>>()?;
        let known = self.positions.extract_if(.., |it| it.run == page.position.run).count();
        self.positions.truncate(POSITIONS_MAX - 1);
        self.positions.insert(0, page.position);
        let mut received = Received {
            revocations: page.revocations,
            is_first: known == 0,
            has_more: page.has_more,
            ..Received::default()
        };
        for entry in page.entries.into_iter().filter(|it| it.name.starts_with(self.prefix)) {
            match self.open(&ciphers, &entry) {
                Some(value) => received.entries.push(Entry { value, ..entry }),
                None => received.unreadable.push(entry),
            }
        }
        Ok(received)
    }
}
