// SPDX-License-Identifier: Apache-2.0
pragma solidity ^0.8.27;

import {IKanjoToken, OrderStatus} from "../src/IKanjoToken.sol";

/// @title Payment on inspection, in a business zone
/// @notice The payer deploys it, and approves `amount + maxFee` for each attempt to pay. The goods
/// change owner only after the payment has settled.
contract ConditionalPayment {
    enum State {
        Waiting,
        Ordered,
        Paid
    }

    IKanjoToken public immutable token;
    address public immutable payer = msg.sender;
    address public immutable payee;
    address public immutable inspector;
    uint256 public immutable amount;
    uint256 public immutable maxFee;
    State public state;
    /// @notice The id of the latest order.
    bytes16 public order;

    event Confirmed(bytes16 indexed order);
    event Paid(bytes16 indexed order, uint256 fee);
    event Refused(bytes16 indexed order, string code);

    error NotPermitted(address caller);
    error WrongState(State state);
    error OrderInFlight(bytes16 order);

    constructor(
        address token_,
        address payee_,
        address inspector_,
        uint256 amount_,
        uint256 maxFee_
    ) {
        token = IKanjoToken(token_);
        (payee, inspector, amount, maxFee) = (payee_, inspector_, amount_, maxFee_);
    }

    /// @notice Returns the owner of the goods.
    function owner() external view returns (address) {
        return state == State.Paid ? payer : payee;
    }

    /// @notice Confirms the goods and orders the payment. Only the inspector may call it.
    function confirm() external {
        require(msg.sender == inspector, NotPermitted(msg.sender));
        require(state == State.Waiting, WrongState(state));
        state = State.Ordered;
        order = token.orderFrom(payer, payee, amount, maxFee, "conditional payment");
        emit Confirmed(order);
    }

    /// @notice Acts on the order's outcome. Anyone may call it.
    function finish() external {
        require(state == State.Ordered, WrongState(state));
        (OrderStatus status, uint256 fee, string memory code) = token.orderStatus(order);
        if (status == OrderStatus.Settled) {
            state = State.Paid;
            emit Paid(order, fee);
        } else {
            require(status == OrderStatus.Refused, OrderInFlight(order));
            state = State.Waiting;
            emit Refused(order, code);
        }
    }
}
