// SPDX-License-Identifier: Apache-2.0
pragma solidity ^0.8.27;

import {ERC20} from "@openzeppelin/contracts/token/ERC20/ERC20.sol";
import {ERC223} from "./ERC223.sol";
import {IKanjoToken} from "./IKanjoToken.sol";

/// @title The ledger precompile, as spec/format-contracts.md specifies it
/// @dev Every function returns data, so Solidity does not demand code at its address.
interface ILedger {
    function describe() external view returns (string memory, string memory, uint8, uint256);
    function balanceOf(address owner) external view returns (uint256);
    function revocations(address owner) external view returns (uint256);
    function pay(address spender, address from, address to, uint256 amount)
        external
        returns (uint256, address);
    function order(
        address spender,
        address from,
        address to,
        uint256 amount,
        uint256 maxFee,
        string calldata memo
    ) external returns (bytes16);
    function orderStatus(bytes16 id) external view returns (uint8, uint256, string memory);
}

/// @title The code at every Kanjo token's address
/// @notice Implements `IKanjoToken`. It stores only allowances; the ledger has the balances.
/// @dev No constructor runs. The compiled code is part of the ledger's format.
contract TokenFacade is ERC20("", "") {
    ILedger private constant LEDGER = ILedger(address(bytes20("kjt1")));

    /// @dev Allowances are kept under the number of their owner's revocations. An owner who revokes
    /// its standing authority thus ends all of them, in every token, without having to list them.
    mapping(address owner => mapping(uint256 revocations => mapping(address spender => uint256)))
        private _approved;

    function name() public view override returns (string memory value) {
        (value,,,) = _describe();
    }

    function symbol() public view override returns (string memory value) {
        (, value,,) = _describe();
    }

    function decimals() public view override returns (uint8 value) {
        (,, value,) = _describe();
    }

    function totalSupply() public view override returns (uint256 value) {
        (,,, value) = _describe();
    }

    function balanceOf(address account) public view override returns (uint256) {
        return LEDGER.balanceOf(account);
    }

    function allowance(address owner, address spender) public view override returns (uint256) {
        return _approved[owner][LEDGER.revocations(owner)][spender];
    }

    /// @notice Spends the allowance for `value` before the payment, and for the fee after it.
    function transferFrom(address from, address to, uint256 value) public override returns (bool) {
        _spendAllowance(from, msg.sender, value);
        uint256 fee = _pay(from, to, value);
        if (fee != 0) _spendAllowance(from, msg.sender, fee);
        return true;
    }

    function transfer(address to, uint256 value) public override returns (bool) {
        _pay(msg.sender, to, value);
        return true;
    }

    /// @notice Pays, and then calls `tokenReceived` if `to` is a contract (ERC-223).
    function transfer(address to, uint256 value, bytes calldata data) external returns (bool) {
        _pay(msg.sender, to, value);
        ERC223.notify(to, value, data);
        return true;
    }

    /// @notice Orders a payment of a mirror token. See `IKanjoToken.orderFrom`.
    function orderFrom(
        address from,
        address to,
        uint256 amount,
        uint256 maxFee,
        string calldata memo
    ) external returns (bytes16 id) {
        if (from != msg.sender) _spendAllowance(from, msg.sender, amount + maxFee);
        _checkParties(from, to);
        id = LEDGER.order(msg.sender, from, to, amount, maxFee, memo);
        emit IKanjoToken.Ordered(id, from, to, amount, maxFee);
    }

    /// @notice Returns an order's outcome. See `IKanjoToken.orderStatus`.
    function orderStatus(bytes16 id)
        external
        view
        returns (uint8 status, uint256 fee, string memory code)
    {
        return LEDGER.orderStatus(id);
    }

    function _approve(address owner, address spender, uint256 value, bool emitEvent)
        internal
        override
    {
        require(owner != address(0), ERC20InvalidApprover(owner));
        require(spender != address(0), ERC20InvalidSpender(spender));
        _approved[owner][LEDGER.revocations(owner)][spender] = value;
        if (emitEvent) emit Approval(owner, spender, value);
    }

    function _describe() private view returns (string memory, string memory, uint8, uint256) {
        return LEDGER.describe();
    }

    function _pay(address from, address to, uint256 value) private returns (uint256) {
        _checkParties(from, to);
        (uint256 fee, address feeReceiver) = LEDGER.pay(msg.sender, from, to, value);
        emit Transfer(from, to, value);
        if (fee != 0) emit Transfer(from, feeReceiver, fee);
        return fee;
    }

    function _checkParties(address from, address to) private pure {
        require(from != address(0), ERC20InvalidSender(from));
        require(to != address(0), ERC20InvalidReceiver(to));
    }
}
