// SPDX-License-Identifier: Apache-2.0
pragma solidity ^0.8.27;

import {IERC223Recipient, IKanjoToken} from "../src/IKanjoToken.sol";

/// @title An escrow for one purchase in a Kanjo token
/// @notice The buyer deploys and funds it. `release` awards the money to the seller, and `refund`
/// to the buyer. If the ledger refuses the payout, because of a fee on top, a limit or a freeze,
/// the award stands and the beneficiary calls `withdraw`.
contract Escrow is IERC223Recipient {
    enum State {
        Open,
        Funded,
        Released,
        Refunded
    }

    IKanjoToken public immutable token;
    address public immutable buyer = msg.sender;
    address public immutable seller;
    address public immutable arbiter;
    uint256 public immutable amount;
    /// @notice The time, in seconds, from which the buyer may take the money back.
    uint64 public immutable deadline;
    State public state;

    event Funded();
    event Released();
    event Refunded();
    event PayoutDeferred(bytes reason);

    error NotPermitted(address caller);
    error WrongState(State state);
    error WrongPayment();
    error PaymentFailed();

    constructor(
        address token_,
        address seller_,
        address arbiter_,
        uint256 amount_,
        uint64 deadline_
    ) {
        token = IKanjoToken(token_);
        (seller, arbiter, amount, deadline) = (seller_, arbiter_, amount_, deadline_);
    }

    /// @notice Takes the amount from the buyer, whose allowance must also cover any fee.
    function fund() external {
        _fund(msg.sender);
        require(token.transferFrom(buyer, address(this), amount), PaymentFailed());
    }

    /// @notice Accepts the amount from the buyer by an ERC-223 transfer.
    function tokenReceived(address from, uint256 value, bytes calldata) external returns (bytes4) {
        require(msg.sender == address(token) && value == amount, WrongPayment());
        _fund(from);
        return this.tokenReceived.selector;
    }

    /// @notice Pays the seller. The buyer and the arbiter may call it.
    function release() external {
        require(msg.sender == buyer || msg.sender == arbiter, NotPermitted(msg.sender));
        emit Released();
        _close(State.Released, seller);
    }

    /// @notice Repays the buyer. The seller and the arbiter may call it, and after the deadline
    /// also the buyer.
    function refund() external {
        bool overdue = msg.sender == buyer && block.timestamp >= deadline;
        require(overdue || msg.sender == seller || msg.sender == arbiter, NotPermitted(msg.sender));
        emit Refunded();
        _close(State.Refunded, buyer);
    }

    /// @notice Pays `value` to the beneficiary, who must leave enough for the fee. Before funding,
    /// it lets the buyer recover a plain ERC-20 transfer.
    function withdraw(uint256 value) external {
        require(state != State.Funded, WrongState(state));
        require(msg.sender == (state == State.Released ? seller : buyer), NotPermitted(msg.sender));
        require(token.transfer(msg.sender, value), PaymentFailed());
    }

    function _fund(address from) private {
        require(from == buyer, NotPermitted(from));
        require(state == State.Open, WrongState(state));
        state = State.Funded;
        emit Funded();
    }

    function _close(State outcome, address beneficiary) private {
        require(state == State.Funded, WrongState(state));
        state = outcome;
        try token.transfer(beneficiary, amount) returns (bool paid) {
            require(paid, PaymentFailed());
        } catch (bytes memory reason) {
            // Running out of gas gives no reason. It must revert, or gas estimates are too low.
            require(reason.length > 0, PaymentFailed());
            emit PayoutDeferred(reason);
        }
    }
}
