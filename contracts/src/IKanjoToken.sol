// SPDX-License-Identifier: Apache-2.0
pragma solidity ^0.8.27;

/// @notice The progress of a business zone's payment order.
enum OrderStatus {
    Unknown,
    InFlight,
    Settled,
    Refused
}

/// @title A contract that accepts ERC-223 transfers
interface IERC223Recipient {
    /// @notice Handles `value` of the calling token, which has already arrived.
    /// @return This function's selector, `0x8943ec02`, to accept the transfer.
    function tokenReceived(address from, uint256 value, bytes calldata data)
        external
        returns (bytes4);
}

/// @title A Kanjo token, as contracts see it
/// @notice An ERC-20 with ERC-6093 errors. If the ledger refuses a payment for another reason, the
/// call reverts with `Error(code)`, where `code` is a result code. The payer pays a fee on top of
/// the amount; it counts against the allowance and has its own `Transfer` event.
interface IKanjoToken {
    event Transfer(address indexed from, address indexed to, uint256 value);
    event Transfer(address indexed from, address indexed to, uint256 value, bytes data);
    event Approval(address indexed owner, address indexed spender, uint256 value);
    event Ordered(
        bytes16 indexed id, address indexed from, address indexed to, uint256 amount, uint256 maxFee
    );

    function name() external view returns (string memory);
    function symbol() external view returns (string memory);
    function decimals() external view returns (uint8);
    function totalSupply() external view returns (uint256);
    function balanceOf(address owner) external view returns (uint256);
    function allowance(address owner, address spender) external view returns (uint256);
    function approve(address spender, uint256 value) external returns (bool);
    function transfer(address to, uint256 value) external returns (bool);
    function transferFrom(address from, address to, uint256 value) external returns (bool);

    /// @notice Pays, and then calls `tokenReceived` if `to` is a contract (ERC-223).
    function transfer(address to, uint256 value, bytes calldata data) external returns (bool);

    /// @notice Orders a payment of a mirror token in a business zone. Unless the caller is `from`,
    /// it spends `amount + maxFee` of its allowance, which a refusal does not restore.
    function orderFrom(
        address from,
        address to,
        uint256 amount,
        uint256 maxFee,
        string calldata memo
    ) external returns (bytes16 id);

    /// @notice Returns an order's status, its fee if it settled, and its result code.
    function orderStatus(bytes16 id)
        external
        view
        returns (OrderStatus status, uint256 fee, string memory code);
}
