//! Builds wallet proofs from a replica as a node does, and verifies them as a client does.

use crate::error::WalletProofError::{self, Missing};
use crate::fixtures;
use kanjo_ledger::Ledger;
use kanjo_ledger::state::table::{Row, Slot, Table};
use kanjo_proof::light_client::SignedHeader;
use kanjo_proof::proof::{MembershipProof, Proof, ProvenLeaf, ProvenRow, WalletProof};
use kanjo_proof::state::StateTree;
use kanjo_proof::{ProofFile, TrustPolicy};
use kanjo_types::record::RowKey;
use kanjo_types::{Genesis, Hash, Record, TokenId, record};
use std::collections::BTreeMap;

struct ProofBuilder<'a> {
    trees: &'a StateTree,
    records: &'a BTreeMap<Hash, Record>,
}

impl ProofBuilder<'_> {
    fn leaf<R: Row>(
        &self,
        kind: record::Table,
        table: &Table<R>,
        slot: Slot,
    ) -> Result<ProvenLeaf, WalletProofError> {
        let leaf = table.leaf(slot).ok_or(Missing("the leaf of a slot"))?;
        let path = self.trees.path(kind, slot.partition, slot.slot, &table.leaf_group(slot));
        let path = path.ok_or(Missing("the path of a leaf"))?;
        Ok(ProvenLeaf { leaf: leaf.blind(), path })
    }

    fn row<R: Row>(
        &self,
        kind: record::Table,
        table: &Table<R>,
        slot: Slot,
    ) -> Result<ProvenRow, WalletProofError> {
        let ProvenLeaf { leaf, path } = self.leaf(kind, table, slot)?;
        let record = table
            .leaf(slot)
            .and_then(|leaf| self.records.get(&leaf.row))
            .ok_or(Missing("a final block that created a row version"))?;
        Ok(ProvenRow { record: record.clone(), next: leaf.next, path })
    }
}

/// Builds the proof of an account's wallet and verifies it from the genesis.
///
/// # Errors
/// Fails if the proof cannot be built or verified.
pub fn check_wallet(
    (genesis, policy): (&Genesis, &TrustPolicy),
    (ledger, trees): (&Ledger, &StateTree),
    at: &SignedHeader,
    memberships: &[MembershipProof],
    records: &BTreeMap<Hash, Record>,
    account: u64,
) -> Result<(), WalletProofError> {
    use record::Table::{WalletStates, Wallets};
    let builder = ProofBuilder { trees, records };
    let id = fixtures::wallet(genesis, account).ok_or(Missing("the account"))?;
    let slot = ledger.wallets().find(&id).ok_or(Missing("the wallet"))?;
    let table = ledger.states();
    let low = table.floor(RowKey::wallet_state(id, TokenId(0)).partition(), &(id, TokenId(0)));
    let mut states = Vec::new();
    let mut next = table.successor(low);
    while let Some(slot) = next.filter(|slot| table.at(*slot).is_some_and(|row| row.wallet == id)) {
        states.push(builder.row(WalletStates, table, slot)?);
        next = table.successor(slot);
    }
    let proof = WalletProof {
        at: at.clone(),
        wallet: builder.row(Wallets, ledger.wallets(), slot)?,
        tokens: kanjo_proof::proof::TokenRange::ALL,
        low: builder.leaf(WalletStates, table, low)?,
        states,
    };
    let file = ProofFile::new(genesis.chain_id(), Proof::Wallet(proof));
    file.with_memberships(memberships.to_vec())
        .check_with_policy(genesis, policy)
        .map(drop)
        .map_err(|error| WalletProofError::Rejected(error.into()))
}
