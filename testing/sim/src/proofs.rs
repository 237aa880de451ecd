//! Builds wallet proofs from a replica as a node does, and verifies them as a client does.

use crate::error::WalletProofError::{self, Missing};
use crate::fixtures;
use kanjo_ledger::Ledger;
use kanjo_ledger::state::table::PlacedLeaf;
use kanjo_proof::light_client::SignedHeader;
use kanjo_proof::proof::{MembershipProof, Proof, ProvenLeaf, ProvenRow, WalletProof};
use kanjo_proof::state::StateTree;
use kanjo_proof::{ProofFile, TrustPolicy};
use kanjo_types::record::RowKey;
use kanjo_types::{Genesis, Hash, Record, Table, TokenId};
use std::collections::BTreeMap;

struct ProofBuilder<'a> {
    trees: &'a StateTree,
    records: &'a BTreeMap<Hash, Record>,
}

impl ProofBuilder<'_> {
    fn leaf(&self, table: Table, placed: &PlacedLeaf) -> Result<ProvenLeaf, WalletProofError> {
        let path = self.trees.path(table, placed.slot.partition, placed.slot.slot);
        let path = path.ok_or(Missing("the path of a leaf"))?;
        Ok(ProvenLeaf { leaf: placed.leaf.blind(), path })
    }

    fn row(&self, table: Table, placed: &PlacedLeaf) -> Result<ProvenRow, WalletProofError> {
        let ProvenLeaf { leaf, path } = self.leaf(table, placed)?;
        let record = self.records.get(&placed.leaf.row);
        let record = record.ok_or(Missing("a final block that created a row version"))?;
        Ok(ProvenRow { record: record.clone(), next: leaf.next, path })
    }
}

/// Builds the proof of an account's wallet and verifies it from the genesis.
///
/// # Errors
/// Fails if the proof cannot be built or verified.
pub fn check_wallet(
    genesis: &Genesis,
    policy: &TrustPolicy,
    ledger: &Ledger,
    trees: &StateTree,
    at: &SignedHeader,
    memberships: &[MembershipProof],
    records: &BTreeMap<Hash, Record>,
    account: u64,
) -> Result<(), WalletProofError> {
    use Table::{WalletStates, Wallets};
    let builder = ProofBuilder { trees, records };
    let id = fixtures::wallet(genesis, account).ok_or(Missing("the account"))?;
    let wallet = ledger.leaves_of(Wallets).find(RowKey::wallet(id)).ok_or(Missing("the wallet"))?;
    let (table, first) = (ledger.leaves_of(WalletStates), RowKey::wallet_state(id, TokenId(0)));
    let low = table.floor(first.partition(), first);
    let states = table
        .between(first.partition(), first, RowKey::wallet_state(id, TokenId(u32::MAX)))
        .map(|leaf| builder.row(WalletStates, &leaf))
        .collect::<Result<_, _>>()?;
    let proof = WalletProof {
        at: at.clone(),
        wallet: builder.row(Wallets, &wallet)?,
        tokens: kanjo_proof::proof::TokenRange::ALL,
        low: builder.leaf(WalletStates, &low)?,
        states,
    };
    let file = ProofFile::new(genesis.chain_id(), Proof::Wallet(proof));
    file.with_memberships(memberships.to_vec())
        .check_with_policy(genesis, policy)
        .map(drop)
        .map_err(|error| WalletProofError::Rejected(error.into()))
}
