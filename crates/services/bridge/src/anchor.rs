//! Anchors: the ledger's headers on an EVM chain, each proven to extend the last.

use crate::ledger::wrong_proof;
use crate::{
    Adapter as _, AttestationRequest, BridgeError, EthereumAdapter, LedgerAdapter, Relayer, Result,
    Selection,
};
use alloy_primitives::B256;
use kanjo_ethereum::anchor::latest;
use kanjo_ethereum::contracts::{IAnchor, IBridge};
use kanjo_evm_abi::from_alloy;
use kanjo_proof::Subject;
use kanjo_proof::proof::Proof;
use kanjo_types::bridge::BridgeDirection;
use kanjo_types::{Address, Hash, TransactionId, codec};

/// Returns the anchor contract of a bridge.
///
/// # Errors
/// The node cannot be read.
pub fn address(foreign: &EthereumAdapter) -> Result<Address> {
    Ok(from_alloy(foreign.client.call(foreign.domain.contract, &IBridge::anchorCall)?))
}

fn words(path: &[Hash]) -> Vec<B256> {
    path.iter().map(|hash| hash.0.into()).collect()
}

/// Returns the RFC 6962 consistency and inclusion paths from one header to a later one.
fn paths(ledger: &LedgerAdapter, from: u64, to: u64) -> Result<(Vec<B256>, Vec<B256>)> {
    if from == to {
        return Ok(Default::default());
    }
    let text = ledger.client.proof_of_extension(from, to)?;
    match ledger.verified(&text, Subject::Extends { from, to })? {
        Proof::Extends(proof) => Ok((words(&proof.consistency), words(&proof.later.path))),
        _ => Err(wrong_proof()),
    }
}

/// Anchors the ledger's newest header, unless that is done, and returns its height.
///
/// # Errors
/// As [`Relayer::relay`]. The contract reverts if the ledger does not extend the anchored header.
pub fn publish(
    relayer: &Relayer,
    ledger: &LedgerAdapter,
    foreign: &EthereumAdapter,
) -> Result<u64> {
    let anchor = address(foreign)?;
    let (last, height) = (latest(&foreign.client, anchor)?, ledger.client.status()?.height);
    let header = ledger.header(height)?;
    let (consistency, inclusion) = match last {
        Some(last) if last.header == header.hash() => return Ok(height),
        Some(last) if last.height > height => return Err(BridgeError::NotFinal),
        _ => paths(ledger, last.map_or(height, |last| last.height), height)?,
    };
    let selection = Selection { epoch: ledger.bridge()?.epoch, ..Selection::head(height) };
    let request = AttestationRequest { direction: BridgeDirection::Outbound, selection };
    let (batch, signatures) = relayer.attested(&request, &foreign.state()?.signers)?;
    let [batch, signatures, header] = [batch, signatures, codec::to_bytes(&header)].map(Into::into);
    let call = IAnchor::anchorCall { batch, signatures, header, consistency, inclusion };
    foreign.account()?.send(anchor, &call)?;
    tracing::info!(height, "anchored");
    Ok(height)
}

/// Returns the call with which the anchor contract verifies a transaction's receipt.
///
/// # Errors
/// [`BridgeError::NotFinal`] if its block is not anchored yet, or a node cannot be read.
pub fn receipt_call(
    ledger: &LedgerAdapter,
    foreign: &EthereumAdapter,
    id: TransactionId,
) -> Result<IAnchor::verifyReceiptCall> {
    let text = ledger.client.proof_of_transaction(id)?;
    let Proof::Transaction(proof) = ledger.verified(&text, Subject::Transaction { id })? else {
        return Err(wrong_proof());
    };
    let (header, anchored) = (&proof.at.header, latest(&foreign.client, address(foreign)?)?);
    let anchored = anchored.filter(|it| it.height >= header.height).ok_or(BridgeError::NotFinal)?;
    let proof = IAnchor::ReceiptProof {
        anchorHeight: anchored.height,
        header: codec::to_bytes(header).into(),
        historyPath: paths(ledger, header.height, anchored.height)?.1,
        receipt: codec::to_bytes(&proof.receipt.receipt).into(),
        position: proof.receipt.position,
        receiptPath: words(&proof.receipt.path),
    };
    Ok(IAnchor::verifyReceiptCall { proof })
}
