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
/// @notice An ERC-20 with ERC-6093 errors and EIP-2612 permits. If the ledger refuses a payment for
/// another reason, the call reverts with `Error(code)`, where `code` is a result code. A fee has
/// its own `Transfer` event. A contract never pays one on top of what it sends; other payers do.
interface IKanjoToken {
    event Transfer(address indexed from, address indexed to, uint256 value);
    event Transfer(address indexed from, address indexed to, uint256 value, bytes data);
    event Approval(address indexed owner, address indexed spender, uint256 value);
    event Ordered(
        bytes16 indexed id, address indexed from, address indexed to, uint256 amount, uint256 maxFee
    );

    error ERC2612ExpiredSignature(uint256 deadline);
    error ERC2612InvalidSigner(address signer, address owner);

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

    /// @notice Sets an allowance with the owner's signature (EIP-2612).
    function permit(
        address owner,
        address spender,
        uint256 value,
        uint256 deadline,
        uint8 v,
        bytes32 r,
        bytes32 s
    ) external;

    function nonces(address owner) external view returns (uint256);
    function DOMAIN_SEPARATOR() external view returns (bytes32);

    /// @notice Describes the domain of permits (EIP-5267).
    function eip712Domain()
        external
        view
        returns (bytes1, string memory, string memory, uint256, address, bytes32, uint256[] memory);

    /// @notice Returns whether this is deposit money in a business zone, which moves by orders.
    /// The remaining functions are for such a token.
    function isMirror() external view returns (bool);

    /// @notice Orders a payment. Unless the caller is `from`, it spends `amount + maxFee` of its
    /// allowance, which a refusal does not restore. A refusal returns the money to `from`. If `to`
    /// is a contract and `maxFee` is at most `amount`, the allowance needs to cover only `amount`.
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

    /// @notice Orders a payment to the contract `to`, which stays on hold until a `transfer` or
    /// `transferFrom` from the caller to that contract takes it.
    function prepay(address to, uint256 amount, uint256 maxFee) external returns (bytes16 id);

    /// @notice Returns what the bank has settled of such payments, and `to` has not taken.
    function prepaid(address from, address to) external view returns (uint256);

    /// @notice Orders all of that back to the caller, as a payout of `to`.
    function reclaim(address to) external returns (bytes16 id);

    /// @notice Orders a payout again that the bank has refused. Anyone may call it. A payout is the
    /// order that a contract's `transfer` makes; its money stays on hold for the payee.
    function retryPayout(bytes16 id) external returns (bytes16 retry);

    /// @notice Orders a part of a refused payout again, such as one that exceeds a limit. Only its
    /// payee may call it. The rest stays under `id`.
    function claimPayout(bytes16 id, uint256 amount) external returns (bytes16 part);
}
