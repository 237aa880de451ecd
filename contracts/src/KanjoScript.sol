// SPDX-License-Identifier: Apache-2.0
pragma solidity ^0.8.27;

/// @dev The cheatcodes that this file uses. `rpc` changes nothing, so views may call it.
interface Cheatcodes {
    function etch(address target, bytes calldata code) external;
    function allowCheatcodes(address account) external;
    function toString(address value) external pure returns (string memory);
    function toString(bytes calldata value) external pure returns (string memory);
    function rpc(string calldata method, string calldata params)
        external
        view
        returns (bytes memory);
}

Cheatcodes constant FORGE = Cheatcodes(0x7109709ECfa91a80626fF3989D68f67F5b1DD12D);

/// @title A base for a Foundry script that calls Kanjo's tokens
/// @notice Run the script with `--skip-simulation`, so that the ledger estimates each transaction.
/// @dev `forge script` first runs in its own EVM, which lacks the ledger's precompile.
abstract contract KanjoScript {
    constructor() {
        address ledger = address(bytes20("kjt1"));
        FORGE.etch(ledger, type(LocalLedger).runtimeCode);
        FORGE.allowCheatcodes(ledger);
    }
}

/// @title What tokens need of the precompile while a script runs
/// @dev It asks the ledger for balances and adds the script's own payments. It knows no fees or
/// other rules, which the ledger applies to the broadcast transactions, and no permits or orders.
contract LocalLedger {
    mapping(address token => mapping(address owner => int256)) private _changes;

    function describe() external view returns (string memory, string memory, uint8, uint256) {
        return (
            abi.decode(_ask(abi.encodeWithSignature("name()")), (string)),
            abi.decode(_ask(abi.encodeWithSignature("symbol()")), (string)),
            abi.decode(_ask(abi.encodeWithSignature("decimals()")), (uint8)),
            abi.decode(_ask(abi.encodeWithSignature("totalSupply()")), (uint256))
        );
    }

    function balanceOf(address owner) external view returns (uint256) {
        bytes memory balance = _ask(abi.encodeWithSignature("balanceOf(address)", owner));
        return uint256(abi.decode(balance, (int256)) + _changes[msg.sender][owner]);
    }

    function revocations(address owner) external view returns (uint256) {
        return abi.decode(_ask(abi.encodeWithSignature("nonces(address)", owner)), (uint256)) >> 64;
    }

    function isMirror() external view returns (bool) {
        return abi.decode(_ask(msg.data), (bool));
    }

    /// @dev Returns the fields of `ILedger.Payment` in TokenFacade.sol.
    function pay(address, address from, address to, uint256 amount)
        external
        returns (bool, bool, bool, bool, uint256, address)
    {
        _changes[msg.sender][from] -= int256(amount);
        _changes[msg.sender][to] += int256(amount);
        return (true, from.code.length != 0, to.code.length != 0, false, 0, address(0));
    }

    /// @dev Calls the token that is calling, on the real ledger.
    function _ask(bytes memory data) private view returns (bytes memory) {
        string memory call = string.concat(
            '{"to":"', FORGE.toString(msg.sender), '","data":"', FORGE.toString(data), '"}'
        );
        return FORGE.rpc("eth_call", string.concat("[", call, ',"latest"]'));
    }
}
