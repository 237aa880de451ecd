// SPDX-License-Identifier: Apache-2.0
pragma solidity ^0.8.27;

import {ERC20} from "@openzeppelin/contracts/token/ERC20/ERC20.sol";
import {ERC223} from "./ERC223.sol";

/// @title A ledger's token on the foreign chain
/// @notice An ERC-20 with the three-argument transfer of ERC-223.
contract WrappedToken is ERC20 {
    bytes4 private constant ERC223_TRANSFER = bytes4(keccak256("transfer(address,uint256,bytes)"));

    /// @notice The only account that can mint and burn.
    address public immutable bridge = msg.sender;
    uint8 private immutable _decimals;

    error NotBridge();

    constructor(string memory name_, string memory symbol_, uint8 decimals_) ERC20(name_, symbol_) {
        _decimals = decimals_;
    }

    function decimals() public view override returns (uint8) {
        return _decimals;
    }

    /// @notice Transfers, and then calls `tokenReceived` if `to` is a contract (ERC-223).
    function transfer(address to, uint256 value, bytes calldata data) external returns (bool) {
        _transfer(msg.sender, to, value);
        ERC223.notify(to, value, data);
        return true;
    }

    /// @notice Creates tokens that the ledger has escrowed.
    function mint(address to, uint256 value) external {
        require(msg.sender == bridge, NotBridge());
        _mint(to, value);
    }

    /// @notice Destroys tokens that return to the ledger.
    function burn(address from, uint256 value) external {
        require(msg.sender == bridge, NotBridge());
        _burn(from, value);
    }

    /// @dev Refuses ERC-20 transfers to the bridge, which would not notice them, and all transfers to
    /// the token itself, from which nothing could take them.
    function _update(address from, address to, uint256 value) internal override {
        require(to != address(this), ERC20InvalidReceiver(to));
        require(to != bridge || msg.sig == ERC223_TRANSFER, ERC20InvalidReceiver(to));
        super._update(from, to, value);
    }
}
