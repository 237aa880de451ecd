//! The interfaces of the contracts in `contracts/`, and the text of their errors.
#![allow(missing_docs, reason = "the Solidity sources document these")]

use alloy_primitives::Bytes;
use alloy_sol_types::sol;

sol! {
    interface IBridge {
        function ledger() view returns (bytes32);
        function anchor() view returns (address);
        function signers() view returns (address[] addresses, uint8 threshold);
        function counters() view returns (uint64 sent, uint64 received, uint64 finished);
        function wrapped(string symbol) view returns (address);
        function epoch() view returns (uint64);
        function listingOf(address token) view returns (uint256 escrow, uint256 unclaimed, uint256 dailyLimit);
        error PayoutPossible();
        function tryPayout(address token, address to, uint256 amount);
        function claim(address token, address to);
        function setAnchor(address anchor);
        function setSigners(address[] addresses, uint8 threshold);
        function listWrapped(string symbol, string name, uint8 decimals, uint128 dailyLimit);
        function listGuest(address token, uint128 dailyLimit);
        function send(address token, uint256 amount, string receiver, uint64 timeoutTimestamp) returns (uint64);
        function relay(bytes batch, bytes signatures);
        // These two return types of another crate, which this macro cannot name.
        function packets(uint64 first, uint64 count) view;
        function acknowledgements(uint64 first, uint64 count) view;
    }

    interface IAnchor {
        struct ReceiptProof {
            uint64 anchorHeight; bytes header; bytes32[] historyPath; bytes receipt; uint32 position; bytes32[] receiptPath;
        }
        function latest() view returns (uint64 height, bytes32 hash);
        function anchor(bytes batch, bytes signatures, bytes header, bytes32[] consistency, bytes32[] inclusion);
        function verifyReceipt(ReceiptProof proof) view returns (bytes32 transactionId, uint8 result);
    }

    interface IErc223 {
        function transfer(address to, uint256 value, bytes data) returns (bool);
    }
}

/// Describes revert data: by its message, by the name of a known error, or else as it is.
#[must_use]
pub fn revert_text(data: &Bytes) -> String {
    let interfaces = [
        include_str!("../../../../contracts/artifacts/Bridge.abi.json"),
        include_str!("../../../../contracts/artifacts/Anchor.abi.json"),
        include_str!("../../../../contracts/artifacts/TokenFacade.abi.json"),
    ];
    let name_in = |json| {
        let abi: alloy_json_abi::JsonAbi = serde_json::from_str(json).ok()?;
        abi.errors().find(|it| data.starts_with(&it.selector().0)).map(|it| it.name.clone())
    };
    // A contract's message must not control the terminal.
    let reason = kanjo_evm_abi::revert_reason(data).map(|reason| format!("{reason:?}"));
    reason.or_else(|| interfaces.into_iter().find_map(name_in)).unwrap_or_else(|| data.to_string())
}
