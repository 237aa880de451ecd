// SPDX-License-Identifier: Apache-2.0
pragma solidity ^0.8.27;

import {ERC223} from "../src/ERC223.sol";

/// @title A pure ERC-223 token, with a fixed supply that the deployer receives
/// @notice It has no allowances, and both transfers call `tokenReceived` on contracts.
contract SampleErc223Token {
    string public name;
    string public symbol;
    uint8 public immutable decimals;
    uint256 public immutable totalSupply;
    mapping(address owner => uint256) public balanceOf;

    error InsufficientBalance(uint256 balance, uint256 needed);

    constructor(string memory name_, string memory symbol_, uint8 decimals_, uint256 supply) {
        name = name_;
        symbol = symbol_;
        decimals = decimals_;
        totalSupply = balanceOf[msg.sender] = supply;
        emit ERC223.Transfer(address(0), msg.sender, supply, "");
    }

    /// @notice Transfers with empty data.
    function transfer(address to, uint256 value) external returns (bool) {
        return transfer(to, value, "");
    }

    /// @notice Transfers, and passes `data` to a receiving contract.
    function transfer(address to, uint256 value, bytes memory data) public returns (bool) {
        uint256 balance = balanceOf[msg.sender];
        require(balance >= value, InsufficientBalance(balance, value));
        balanceOf[msg.sender] = balance - value;
        balanceOf[to] += value;
        ERC223.notify(to, value, data);
        return true;
    }
}
