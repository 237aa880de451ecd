// SPDX-License-Identifier: Apache-2.0
pragma solidity ^0.8.27;

import {IERC223Recipient, IKanjoToken, OrderStatus} from "../src/IKanjoToken.sol";

/// @title An escrow for one purchase in a Kanjo token
/// @notice The buyer deploys and funds it. `release` awards the money to the seller, and `refund`
/// to the buyer. If the ledger refuses the payout, because of a limit or a freeze, the award stands
/// and the beneficiary calls `withdraw`. In a business zone, the bank settles each payment a moment
/// later, and a payout that it refuses is repeated with the token's `retryPayout`.
contract Escrow is IERC223Recipient {
    enum State {
        Open,
        Funded,
        Released,
        Refunded,
        Ordered
    }

    IKanjoToken public immutable token;
    address public immutable buyer = msg.sender;
    address public immutable seller;
    address public immutable arbiter;
    uint256 public immutable amount;
    /// @notice The time, in seconds, from which the buyer may take the money back.
    uint64 public immutable deadline;
    State private _state;
    /// @notice In a business zone, the latest order with which the buyer has funded it.
    bytes16 public order;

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

    /// @notice Returns the state. It is `Ordered` while the bank has not decided on the funding.
    function state() public view returns (State) {
        if (_state != State.Ordered) return _state;
        (OrderStatus status,,) = token.orderStatus(order);
        if (status == OrderStatus.InFlight) return State.Ordered;
        return status == OrderStatus.Settled ? State.Funded : State.Open;
    }

    /// @notice Takes the amount from the buyer, who pays any fee on top.
    function fund() external {
        _checkUnfunded(msg.sender);
        if (token.isMirror()) {
            _state = State.Ordered;
            order = token.orderFrom(buyer, address(this), amount, _feeCovered(), "escrow");
        } else {
            _fund();
            require(token.transferFrom(buyer, address(this), amount), PaymentFailed());
        }
    }

    /// @notice Accepts the amount from the buyer by an ERC-223 transfer.
    function tokenReceived(address from, uint256 value, bytes calldata) external returns (bytes4) {
        require(msg.sender == address(token) && value == amount, WrongPayment());
        _checkUnfunded(from);
        _fund();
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

    /// @notice Pays `value` to the beneficiary. Before funding, it lets the buyer recover a plain
    /// ERC-20 transfer.
    function withdraw(uint256 value) external {
        State current = state();
        require(current != State.Funded && current != State.Ordered, WrongState(current));
        address beneficiary = current == State.Released ? seller : buyer;
        require(msg.sender == beneficiary, NotPermitted(msg.sender));
        if (msg.sender.code.length > 0 && token.isMirror()) {
            token.orderFrom(address(this), msg.sender, value, 0, "escrow");
        } else {
            require(token.transfer(msg.sender, value), PaymentFailed());
        }
    }

    function _checkUnfunded(address from) private view {
        require(from == buyer, NotPermitted(from));
        require(state() == State.Open, WrongState(state()));
    }

    function _fund() private {
        _state = State.Funded;
        emit Funded();
    }

    /// @dev Returns how far the buyer's allowance exceeds the amount. An exact or unlimited one
    /// says nothing about the fee, which may then be as large as the amount.
    function _feeCovered() private view returns (uint256) {
        uint256 covered = token.allowance(buyer, address(this));
        uint256 balance = token.balanceOf(buyer);
        if (covered == amount || covered > balance) {
            covered = balance < 2 * amount ? balance : 2 * amount;
        }
        return covered > amount ? covered - amount : 0;
    }

    function _close(State outcome, address beneficiary) private {
        require(state() == State.Funded, WrongState(state()));
        _state = outcome;
        try token.transfer(beneficiary, amount) returns (bool paid) {
            require(paid, PaymentFailed());
        } catch (bytes memory reason) {
            // Running out of gas gives no reason. It must revert, or gas estimates are too low.
            require(reason.length > 0, PaymentFailed());
            emit PayoutDeferred(reason);
        }
    }
}
