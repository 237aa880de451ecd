//! Targets for Ethereum's encodings: signed transactions, and the batches of a bridge.

use kanjo_evm::EthereumTransaction;
use kanjo_evm_abi::bridge::Batch;
use kanjo_types::contract::ContractRules;

/// Decodes and checks an EIP-2718 transaction. The decoder itself refuses non-canonical bytes.
pub fn ethereum_transaction(data: &[u8]) {
    let Ok(transaction) = EthereumTransaction::decode(data) else { return };
    let _ = transaction.check(&ContractRules::open(1));
    if let Ok(sender) = transaction.sender() {
        assert!(transaction.message(sender).input.len() < data.len());
    }
}

/// Decodes a batch and its items. Signers sign the bytes, so the encoding need not be canonical.
pub fn bridge_batch(data: &[u8]) {
    let Some(batch) = Batch::decode(data) else { return };
    for packet in &batch.packets {
        let _ = packet.inbound_data();
    }
    for acknowledgement in &batch.acknowledgements {
        let _ = acknowledgement.result();
    }
    assert!(Batch::decode(&batch.encode()).is_none_or(|again| again == batch));
}
