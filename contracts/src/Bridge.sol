// SPDX-License-Identifier: Apache-2.0
pragma solidity ^0.8.27;

import {Ownable} from "@openzeppelin/contracts/access/Ownable.sol";
import {IERC20, SafeERC20} from "@openzeppelin/contracts/token/ERC20/utils/SafeERC20.sol";
import {RateLimiter} from "@openzeppelin/contracts/utils/RateLimiter.sol";
import {ReentrancyGuardTransient} from "@openzeppelin/contracts/utils/ReentrancyGuardTransient.sol";
import {Strings} from "@openzeppelin/contracts/utils/Strings.sol";
import {IERC223Recipient} from "./IKanjoToken.sol";
import {Acknowledgement, Batch, FungibleTokenPacketData, Packet, Payload} from "./Messages.sol";
import {SignerSet} from "./SignerSet.sol";
import {WrappedToken} from "./WrappedToken.sol";

/// @title The foreign chain's end of a bridge to a Kanjo ledger
/// @notice Trusts a threshold of the signers, and the owner, who can replace them.
/// @dev The channel is ordered, so no packet, token or receiver may make `relay` revert. Each
/// delivery and refund therefore runs in its own call, with a fixed amount of gas.
contract Bridge is SignerSet, ReentrancyGuardTransient, IERC223Recipient {
    using RateLimiter for RateLimiter.RefillingBucket;
    using SafeERC20 for IERC20;

    enum Kind {
        Unlisted,
        Wrapped,
        Guest
    }

    enum Outcome {
        Delivered,
        Refused,
        TimedOut
    }

    struct Listing {
        Kind kind;
        /// The token's name in the packets that this contract sends.
        string denom;
        /// Of a guest: deposits less payouts. It includes `unclaimed`.
        uint256 escrow;
        /// The sum of the token's `claimable` amounts.
        uint256 unclaimed;
        RateLimiter.RefillingBucket limiter;
    }

    struct Transfer {
        address token;
        uint64 timeoutTimestamp;
        address sender;
        uint256 amount;
        string receiver;
    }

    /// @notice The gas for one delivery or refund.
    uint256 public constant TRANSFER_GAS = 400_000;
    uint256 private constant BATCH_ITEMS_MAX = 16;
    uint256 private constant RECEIVER_BYTES_MAX = 64;
    uint256 private constant TIMEOUT_MAX = 7 days;
    bytes private constant SUCCESS = '{"result":"AQ=="}';
    bytes32 private constant INBOUND = "inbound";
    bytes32 private constant OUTBOUND = "outbound";

    /// @notice The ledger's `Anchor` contract, or zero.
    address public anchor;
    /// @notice The number of the ledger's halts and resumptions. It is odd during a halt.
    uint64 public epoch;
    /// @notice The contract of each of the ledger's tokens, or zero.
    mapping(string symbol => address) public wrapped;
    /// @notice Refunds that failed, and that `claim` pays.
    mapping(address token => mapping(address account => uint256)) public claimable;

    uint64 private _sent;
    uint64 private _received;
    uint64 private _finished;
    mapping(string denom => address) private _guests;
    mapping(address token => Listing) private _listings;
    mapping(uint64 sequence => Transfer) private _transfers;
    /// @dev A delivery, the usual outcome, leaves its slot empty.
    mapping(uint64 sequence => Outcome) private _outcomes;
    mapping(uint64 sequence => bytes32) private _receivedHashes;

    event AnchorSet(address anchor);
    event EpochChanged(uint64 epoch);
    event TokenListed(address indexed token, Kind kind, uint128 dailyLimit);
    event PacketSent(
        uint64 indexed sequence,
        address indexed token,
        address indexed sender,
        uint256 amount,
        string receiver
    );
    /// @param reason The selector of the error that refused the packet, if there is one.
    event PacketReceived(uint64 indexed sequence, Outcome outcome, bytes4 reason);
    event PacketFinished(uint64 indexed sequence, bool delivered);
    event RefundDeferred(uint64 indexed sequence, bytes4 reason);
    event RefundClaimed(address indexed token, address indexed account, address to, uint256 amount);

    error AnchorAlreadySet();
    /// @notice The token's balances did not change by exactly the amount.
    error BalanceMismatch(address token);
    error BatchTooLarge();
    /// @notice The ledger has halted the bridge, and accepts no deposit.
    error Halted();
    error InsufficientEscrow(address token);
    /// @notice The caller of `relay` left less than `TRANSFER_GAS` for a delivery or refund.
    error InsufficientGas();
    error InvalidAmount(uint256 amount);
    error InvalidContract(address account);
    error InvalidReceiver();
    error InvalidTimeout(uint64 timeoutTimestamp);
    error MalformedPacket();
    error NothingToClaim();
    error NotSelf();
    error PayoutPossible();
    error SequenceGap(uint64 expected, uint64 found);
    /// @notice The batch was attested before the ledger's last halt or resumption.
    error StaleEpoch(uint64 current);
    error UnknownSequence();
    error UnlistedToken();
    /// @notice The ledger has acknowledged another packet than the one with this sequence.
    error WrongPacket(uint64 sequence);

    constructor(bytes32 ledger_, address owner_, address[] memory signers_, uint8 threshold)
        Ownable(owner_)
        SignerSet(ledger_, signers_, threshold)
    {}

    /// @notice Publishes the address of the `Anchor` contract, once.
    function setAnchor(address anchor_) external onlyOwner {
        require(anchor == address(0), AnchorAlreadySet());
        require(anchor_.code.length > 0, InvalidContract(anchor_));
        anchor = anchor_;
        emit AnchorSet(anchor_);
    }

    /// @notice Corrects an epoch that stolen signer keys have raised, or that the ledger has lost.
    function setEpoch(uint64 epoch_) external onlyOwner {
        _setEpoch(epoch_);
    }

    /// @notice Deploys a wrapped token. A repeat only sets the limit; a limit of 0 pauses.
    function listWrapped(
        string memory symbol,
        string memory name,
        uint8 decimals,
        uint128 dailyLimit
    ) external onlyOwner {
        if (wrapped[symbol] == address(0)) {
            wrapped[symbol] = address(new WrappedToken(name, symbol, decimals));
        }
        string memory denom = string.concat("transfer/kanjo-0/", symbol);
        _list(wrapped[symbol], Kind.Wrapped, denom, dailyLimit);
    }

    /// @notice Admits a token of this chain. A repeat only sets the limit; a limit of 0 pauses.
    function listGuest(address token, uint128 dailyLimit) external onlyOwner {
        require(
            token.code.length > 0 && token != address(this) && !_isWrapped(token),
            InvalidContract(token)
        );
        string memory denom = Strings.toHexString(token);
        _guests[string.concat("transfer/evm-0/", denom)] = token;
        _list(token, Kind.Guest, denom, dailyLimit);
    }

    /// @notice Sends tokens to the ledger. Guest tokens need an allowance; wrapped ones do not.
    /// @param receiver A wallet id or an address: 1 to 64 visible ASCII characters.
    /// @param timeoutTimestamp A time in seconds within the next 7 days.
    function send(address token, uint256 amount, string calldata receiver, uint64 timeoutTimestamp)
        external
        nonReentrant
        returns (uint64 sequence)
    {
        sequence = _enqueue(Transfer(token, timeoutTimestamp, msg.sender, amount, receiver));
        if (_isWrapped(token)) {
            WrappedToken(token).burn(msg.sender, amount);
        } else {
            uint256 expected = _balance(token, address(this)) + amount;
            IERC20(token).safeTransferFrom(msg.sender, address(this), amount);
            require(_balance(token, address(this)) == expected, BalanceMismatch(token));
            _listings[token].escrow += amount;
        }
    }

    /// @notice Sends the tokens of an ERC-223 transfer to the ledger.
    /// @param data `abi.encode(string receiver, uint64 timeoutTimestamp)`, as for `send`.
    function tokenReceived(address from, uint256 amount, bytes calldata data)
        external
        nonReentrant
        returns (bytes4)
    {
        require(data.length >= 96, InvalidReceiver());
        (string memory receiver, uint64 timeoutTimestamp) = abi.decode(data, (string, uint64));
        address token = msg.sender;
        _enqueue(Transfer(token, timeoutTimestamp, from, amount, receiver));
        if (_isWrapped(token)) {
            WrappedToken(token).burn(address(this), amount);
        } else {
            // The earlier balance is unknown, so the new one must cover the whole escrow.
            uint256 escrow = _listings[token].escrow += amount;
            require(_balance(token, address(this)) >= escrow, BalanceMismatch(token));
        }
        return this.tokenReceived.selector;
    }

    /// @notice Handles an attested batch, and skips what was handled before. Anyone may call it.
    function relay(bytes calldata batch, bytes calldata signatures) external nonReentrant {
        verify(batch, signatures);
        Batch memory b = abi.decode(batch, (Batch));
        require(
            b.packets.length <= BATCH_ITEMS_MAX && b.acknowledgements.length <= BATCH_ITEMS_MAX,
            BatchTooLarge()
        );
        require(b.epoch >= epoch, StaleEpoch(epoch));
        if (b.epoch > epoch) _setEpoch(b.epoch);
        for (uint256 i; i < b.acknowledgements.length; ++i) _finish(b.acknowledgements[i]);
        for (uint256 i; i < b.packets.length; ++i) _receive(b.packets[i]);
    }

    /// @notice Pays the caller's failed refunds to `to`, less any fee that the token deducts.
    function claim(address token, address to) external nonReentrant {
        uint256 amount = claimable[token][msg.sender];
        require(amount > 0, NothingToClaim());
        delete claimable[token][msg.sender];
        _listings[token].unclaimed -= amount;
        _pay(token, to, amount);
        emit RefundClaimed(token, msg.sender, to, amount);
    }

    /// @notice Makes a packet's transfer. Only `relay` can call it.
    function deliver(Packet memory packet) external {
        require(msg.sender == address(this), NotSelf());
        require(packet.payloads.length == 1, MalformedPacket());
        FungibleTokenPacketData memory data =
            abi.decode(packet.payloads[0].value, (FungibleTokenPacketData));
        data.memo = "";
        Packet memory canonical =
            Packet(packet.sequence, "evm-0", "kanjo-0", packet.timeoutTimestamp, _payloads(data));
        require(
            keccak256(abi.encode(packet)) == keccak256(abi.encode(canonical)), MalformedPacket()
        );
        (bool parsed, address to) = Strings.tryParseAddress(data.receiver);
        require(parsed && bytes(data.receiver).length == 42, InvalidReceiver());
        address token = _guests[data.denom];
        if (token == address(0)) token = wrapped[data.denom];
        _admit(token, data.amount, OUTBOUND);
        _payInFull(token, to, data.amount);
    }

    /// @notice Pays a refund. Only `relay` can call it.
    function pay(address token, address to, uint256 amount) external {
        require(msg.sender == address(this), NotSelf());
        _payInFull(token, to, amount);
    }

    /// @notice Shows, in an `eth_call`, whether a token would pay. It always reverts: with
    /// `PayoutPossible` if the token has paid, and otherwise with the reason.
    function tryPayout(address token, address to, uint256 amount) external {
        try this.pay{gas: TRANSFER_GAS}(token, to, amount) {
            revert PayoutPossible();
        } catch (bytes memory reason) {
            // A token must not be able to pass its refusal off as a success.
            require(bytes4(reason) != PayoutPossible.selector, BalanceMismatch(token));
            assembly ("memory-safe") {
                revert(add(reason, 32), mload(reason))
            }
        }
    }

    /// @notice Returns how many packets were sent, received, and acknowledged by the ledger.
    function counters() external view returns (uint64 sent, uint64 received, uint64 finished) {
        return (_sent, _received, _finished);
    }

    /// @notice Returns sent packets, from the sequence `first` on.
    function packets(uint64 first, uint64 count) external view returns (Packet[] memory list) {
        _checkRange(first, count, _sent);
        list = new Packet[](count);
        for (uint64 i; i < count; ++i) list[i] = _sentPacket(first + i);
    }

    /// @notice Returns the acknowledgements of received packets, from the sequence `first` on.
    function acknowledgements(uint64 first, uint64 count)
        external
        view
        returns (Acknowledgement[] memory list)
    {
        _checkRange(first, count, _received);
        list = new Acknowledgement[](count);
        bytes memory failure = abi.encode(sha256("UNIVERSAL_ERROR_ACKNOWLEDGEMENT"));
        for (uint64 i; i < count; ++i) {
            Outcome outcome = _outcomes[first + i];
            bytes memory value = outcome == Outcome.Delivered ? SUCCESS : failure;
            bytes32 packetHash = _receivedHashes[first + i];
            list[i] = Acknowledgement(first + i, value, outcome == Outcome.TimedOut, packetHash);
        }
    }

    /// @notice Returns what this contract owes in a token, and its limit, which is 0 if unlisted.
    /// @return escrow Of a guest: deposits less payouts. It includes `unclaimed`.
    function listingOf(address token)
        external
        view
        returns (uint256 escrow, uint256 unclaimed, uint256 dailyLimit)
    {
        Listing storage listing = _listings[token];
        return (listing.escrow, listing.unclaimed, listing.limiter._capacity);
    }

    /// @notice Returns the amounts that the rate limit now admits to and from the ledger.
    function available(address token) external view returns (uint256 inbound, uint256 outbound) {
        RateLimiter.RefillingBucket storage limiter = _listings[token].limiter;
        return (limiter.available(INBOUND), limiter.available(OUTBOUND));
    }

    function _setEpoch(uint64 epoch_) private {
        epoch = epoch_;
        emit EpochChanged(epoch_);
    }

    function _list(address token, Kind kind, string memory denom, uint128 dailyLimit) private {
        Listing storage listing = _listings[token];
        listing.kind = kind;
        listing.denom = denom;
        listing.limiter.sync(INBOUND);
        listing.limiter.sync(OUTBOUND);
        listing.limiter.updateSettings(1 days, dailyLimit);
        emit TokenListed(token, kind, dailyLimit);
    }

    function _admit(address token, uint256 amount, bytes32 direction) private {
        require(_listings[token].kind != Kind.Unlisted, UnlistedToken());
        require(amount > 0 && amount <= type(uint128).max, InvalidAmount(amount));
        _listings[token].limiter.consume(direction, amount);
    }

    function _enqueue(Transfer memory t) private returns (uint64 sequence) {
        require(epoch % 2 == 0, Halted());
        _admit(t.token, t.amount, INBOUND);
        bytes memory receiver = bytes(t.receiver);
        require(receiver.length > 0 && receiver.length <= RECEIVER_BYTES_MAX, InvalidReceiver());
        for (uint256 i; i < receiver.length; ++i) {
            require(receiver[i] >= "!" && receiver[i] <= "~", InvalidReceiver());
        }
        uint64 timeout = t.timeoutTimestamp;
        require(
            timeout > block.timestamp && timeout <= block.timestamp + TIMEOUT_MAX,
            InvalidTimeout(timeout)
        );
        sequence = ++_sent;
        _transfers[sequence] = t;
        emit PacketSent(sequence, t.token, t.sender, t.amount, t.receiver);
    }

    function _finish(Acknowledgement memory acknowledgement) private {
        uint64 sequence = acknowledgement.sequence;
        if (!_isNext(sequence, _finished)) return;
        require(sequence <= _sent, UnknownSequence());
        bytes32 packetHash = keccak256(abi.encode(_sentPacket(sequence)));
        require(acknowledgement.packetHash == packetHash, WrongPacket(sequence));
        _finished = sequence;
        bool delivered = keccak256(acknowledgement.value) == keccak256(SUCCESS);
        emit PacketFinished(sequence, delivered);
        if (delivered) return;
        Transfer storage t = _transfers[sequence];
        (bool ok, bytes4 reason) =
            _isolate(abi.encodeCall(this.pay, (t.token, t.sender, t.amount)));
        if (ok) return;
        claimable[t.token][t.sender] += t.amount;
        _listings[t.token].unclaimed += t.amount;
        emit RefundDeferred(sequence, reason);
    }

    function _receive(Packet memory packet) private {
        if (!_isNext(packet.sequence, _received)) return;
        Outcome outcome = Outcome.TimedOut;
        bytes4 reason;
        if (block.timestamp < packet.timeoutTimestamp) {
            bool ok;
            (ok, reason) = _isolate(abi.encodeCall(this.deliver, (packet)));
            outcome = ok ? Outcome.Delivered : Outcome.Refused;
        }
        _received = packet.sequence;
        _receivedHashes[packet.sequence] = keccak256(abi.encode(packet));
        if (outcome != Outcome.Delivered) _outcomes[packet.sequence] = outcome;
        emit PacketReceived(packet.sequence, outcome, reason);
    }

    function _sentPacket(uint64 sequence) private view returns (Packet memory) {
        Transfer storage t = _transfers[sequence];
        FungibleTokenPacketData memory data = FungibleTokenPacketData(
            _listings[t.token].denom, Strings.toHexString(t.sender), t.receiver, t.amount, ""
        );
        return Packet(sequence, "kanjo-0", "evm-0", t.timeoutTimestamp, _payloads(data));
    }

    /// @dev Calls this contract with exactly `TRANSFER_GAS`, and copies only an error's selector.
    function _isolate(bytes memory input) private returns (bool ok, bytes4 reason) {
        // A call forwards at most 63/64 of the gas (EIP-150); the margin pays for the call itself.
        require(gasleft() >= (TRANSFER_GAS * 64) / 63 + 10_000, InsufficientGas());
        assembly ("memory-safe") {
            mstore(0, 0)
            ok := call(TRANSFER_GAS, address(), 0, add(input, 32), mload(input), 0, 4)
            reason := mload(0)
        }
    }

    function _payInFull(address token, address to, uint256 amount) private {
        uint256 expected = _balance(token, to) + amount;
        _pay(token, to, amount);
        require(_balance(token, to) == expected, BalanceMismatch(token));
    }

    function _pay(address token, address to, uint256 amount) private {
        // Money that is paid to a token's contract is lost.
        bool isToken = _listings[to].kind != Kind.Unlisted;
        require(to != address(0) && to != address(this) && !isToken, InvalidReceiver());
        if (_isWrapped(token)) return WrappedToken(token).mint(to, amount);
        Listing storage listing = _listings[token];
        require(listing.escrow >= listing.unclaimed + amount, InsufficientEscrow(token));
        listing.escrow -= amount;
        uint256 before = _balance(token, address(this));
        IERC20(token).safeTransfer(to, amount);
        require(_balance(token, address(this)) + amount == before, BalanceMismatch(token));
    }

    function _balance(address token, address account) private view returns (uint256) {
        return IERC20(token).balanceOf(account);
    }

    function _isWrapped(address token) private view returns (bool) {
        return _listings[token].kind == Kind.Wrapped;
    }

    /// @dev Returns false for a sequence that was handled before, and reverts on a gap.
    function _isNext(uint64 sequence, uint64 last) private pure returns (bool) {
        require(sequence <= last + 1, SequenceGap(last + 1, sequence));
        return sequence > last;
    }

    function _checkRange(uint256 first, uint256 count, uint256 last) private pure {
        require(count == 0 || (first > 0 && first + count <= last + 1), UnknownSequence());
    }

    function _payloads(FungibleTokenPacketData memory data)
        private
        pure
        returns (Payload[] memory list)
    {
        list = new Payload[](1);
        list[0] = Payload(
            "transfer", "transfer", "ics20-1", "application/x-solidity-abi", abi.encode(data)
        );
    }
}
