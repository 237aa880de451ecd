// SPDX-License-Identifier: Apache-2.0
pragma solidity ^0.8.27;

import {ERC20} from "@openzeppelin/contracts/token/ERC20/ERC20.sol";
import {ECDSA} from "@openzeppelin/contracts/utils/cryptography/ECDSA.sol";
import {ERC223} from "./ERC223.sol";
import {IKanjoToken, OrderStatus} from "./IKanjoToken.sol";

/// @title The ledger precompile, as spec/format-contracts.md specifies it
/// @dev Every function returns data, so Solidity does not demand code at its address.
/// `LocalLedger` in KanjoScript.sol implements a part of it, and must change with it.
interface ILedger {
    enum OrderKind {
        Payment,
        Prepayment,
        Payout,
        HeldPayout
    }

    struct Order {
        OrderKind kind;
        address caller;
        address spender;
        address from;
        address to;
        uint256 amount;
        uint256 maxFee;
        string memo;
    }

    struct Payment {
        bool isPaid;
        bool fromContract;
        bool toContract;
        bool toOtherBank;
        uint256 fee;
        address feeReceiver;
    }

    function describe() external view returns (string memory, string memory, uint8, uint256);
    function balanceOf(address owner) external view returns (uint256);
    function revocations(address owner) external view returns (uint256);
    function checkPermit(address owner, address spender, address signer)
        external
        view
        returns (bool isSigner);
    function pay(address spender, address from, address to, uint256 amount)
        external
        returns (Payment memory);
    function isMirror() external view returns (bool);
    function order(Order calldata request) external returns (bytes16);
    function orderStatus(bytes16 id) external view returns (OrderStatus, uint256, string memory);
    function release(address spender, address from, address to, uint256 amount, bytes16 id)
        external
        returns (bool);
}

/// @title The code at every Kanjo token's address
/// @notice Implements `IKanjoToken`. The ledger has the balances.
/// @dev No constructor runs. The compiled code is part of the ledger's format.
///
/// Invariant, on which the ledger relies: in a mirror token, a contract's funds on hold are the sum
/// of its orders in flight, its refused payouts, and the settled prepayments to it.
contract TokenFacade is ERC20("", "") {
    /// @dev What a payer has paid to a contract, which has not taken it yet.
    struct Prepayment {
        /// @dev The latest order, and its amount until its outcome is counted.
        bytes16 order;
        uint128 ordered;
        uint256 settled;
    }

    /// @dev What is needed to order a payout again.
    struct Payout {
        address caller;
        address spender;
        address from;
        address to;
        uint256 amount;
    }

    ILedger private constant LEDGER = ILedger(address(bytes20("kjt1")));
    address private constant MULTICALL = 0xcA11bde05977b3631167028862bE2a173976CA11;
    address private constant CREATE2_DEPLOYER = 0x4e59b44847b379578588920cA78FbF26c0B4956C;
    bytes32 private constant DOMAIN_TYPE = keccak256(
        "EIP712Domain(string name,string version,uint256 chainId,address verifyingContract)"
    );
    bytes32 private constant PERMIT_TYPE = keccak256(
        "Permit(address owner,address spender,uint256 value,uint256 nonce,uint256 deadline)"
    );

    /// @dev Allowances are kept under the number of their owner's revocations. An owner who revokes
    /// its standing authority thus ends all of them, in every token, without having to list them.
    mapping(address owner => mapping(uint256 revocations => mapping(address spender => uint256)))
        private _approved;
    mapping(address owner => uint256) private _permits;
    mapping(address from => mapping(address to => Prepayment)) private _prepayments;
    mapping(bytes16 order => Payout) private _payouts;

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
        (ILedger.Payment memory it,,) = _pay(from, to, value);
        _spendFee(from, it.fromContract ? 0 : it.fee, it.toContract);
        return true;
    }

    function transfer(address to, uint256 value) public override returns (bool) {
        _pay(msg.sender, to, value);
        return true;
    }

    /// @notice Pays, and then calls `tokenReceived` if `to` is a contract (ERC-223).
    function transfer(address to, uint256 value, bytes calldata data) external returns (bool) {
        (ILedger.Payment memory it, address receiver, uint256 received) =
            _pay(msg.sender, to, value);
        // A payout is only ordered here. The ledger logs it once the bank has paid.
        if (it.isPaid || it.toContract) ERC223.notify(receiver, received, data);
        return true;
    }

    function permit(
        address owner,
        address spender,
        uint256 value,
        uint256 deadline,
        uint8 v,
        bytes32 r,
        bytes32 s
    ) external {
        require(block.timestamp <= deadline, IKanjoToken.ERC2612ExpiredSignature(deadline));
        bytes32 digest =
            keccak256(abi.encode(PERMIT_TYPE, owner, spender, value, nonces(owner), deadline));
        digest = keccak256(abi.encodePacked(hex"1901", DOMAIN_SEPARATOR(), digest));
        address signer = ECDSA.recover(digest, v, r, s);
        require(
            LEDGER.checkPermit(owner, spender, signer),
            IKanjoToken.ERC2612InvalidSigner(signer, owner)
        );
        ++_permits[owner];
        _approve(owner, spender, value);
    }

    /// @dev A revocation skips every nonce for which a permit can have been signed in sequence.
    function nonces(address owner) public view returns (uint256) {
        return (LEDGER.revocations(owner) << 64) + _permits[owner];
    }

    function DOMAIN_SEPARATOR() public view returns (bytes32) {
        bytes32 nameHash = keccak256(bytes(name()));
        return keccak256(abi.encode(DOMAIN_TYPE, nameHash, keccak256("1"), block.chainid, this));
    }

    function eip712Domain()
        external
        view
        returns (bytes1, string memory, string memory, uint256, address, bytes32, uint256[] memory)
    {
        return (0x0f, name(), "1", block.chainid, address(this), 0, new uint256[](0));
    }

    function isMirror() external view returns (bool) {
        return LEDGER.isMirror();
    }

    function orderFrom(
        address from,
        address to,
        uint256 amount,
        uint256 maxFee,
        string calldata memo
    ) external returns (bytes16) {
        if (from != msg.sender) {
            _spendAllowance(from, msg.sender, amount);
            // The greatest fee goes on hold, so a small allowance must not permit a large one.
            _spendFee(from, maxFee, to.code.length > 0 && maxFee <= amount);
        }
        return _order(
            ILedger.Order(
                ILedger.OrderKind.Payment, tx.origin, msg.sender, from, to, amount, maxFee, memo
            )
        );
    }

    function orderStatus(bytes16 id) public view returns (OrderStatus, uint256, string memory) {
        return LEDGER.orderStatus(id);
    }

    function prepay(address to, uint256 amount, uint256 maxFee) external returns (bytes16 id) {
        Prepayment storage prepayment = _settle(msg.sender, to);
        require(prepayment.ordered == 0, "the last prepayment is still in flight");
        ILedger.OrderKind kind = ILedger.OrderKind.Prepayment;
        id = _order(ILedger.Order(kind, tx.origin, address(0), msg.sender, to, amount, maxFee, ""));
        // The ledger has refused an amount above 128 bits.
        (prepayment.order, prepayment.ordered) = (id, uint128(amount));
    }

    function prepaid(address from, address to) external view returns (uint256) {
        Prepayment storage it = _prepayments[from][to];
        return it.settled + (_status(it.order) == OrderStatus.Settled ? it.ordered : 0);
    }

    function reclaim(address to) external returns (bytes16) {
        Prepayment storage prepayment = _settle(msg.sender, to);
        uint256 amount = prepayment.settled;
        require(amount != 0, "nothing is prepaid");
        prepayment.settled = 0;
        Payout memory payout = Payout(tx.origin, address(0), to, msg.sender, amount);
        return _payOut(ILedger.OrderKind.HeldPayout, payout);
    }

    function retryPayout(bytes16 id) external returns (bytes16) {
        return _retry(id, _payouts[id].amount);
    }

    /// @dev Each part can cost a fee, so nobody else may split a payout.
    function claimPayout(bytes16 id, uint256 amount) external returns (bytes16) {
        require(msg.sender == _payouts[id].to, "only the payee can claim a payout");
        return _retry(id, amount);
    }

    function _approve(address owner, address spender, uint256 value, bool emitEvent)
        internal
        override
    {
        require(owner != address(0), ERC20InvalidApprover(owner));
        require(
            spender != address(0) && spender != MULTICALL && spender != CREATE2_DEPLOYER,
            ERC20InvalidSpender(spender)
        );
        _approved[owner][LEDGER.revocations(owner)][spender] = value;
        if (emitEvent) emit Approval(owner, spender, value);
    }

    function _describe() private view returns (string memory, string memory, uint8, uint256) {
        return LEDGER.describe();
    }

    /// @dev Applications approve exactly what they deposit. A deposit's fee that the rest does not
    /// cover ends the allowance, so the owner loses at most one fee more than it approved.
    function _spendFee(address from, uint256 fee, bool isDeposit) private {
        if (fee == 0) return;
        uint256 left = isDeposit ? allowance(from, msg.sender) : fee;
        _spendAllowance(from, msg.sender, fee < left ? fee : left);
    }

    /// @dev Also returns who receives how much of this token. A contract's fee comes out of `value`.
    function _pay(address from, address to, uint256 value)
        private
        returns (ILedger.Payment memory it, address receiver, uint256 received)
    {
        _checkParties(from, to);
        it = LEDGER.pay(msg.sender, from, to, value);
        // A payee at another bank gets that bank's token, so in this one it is a redemption.
        receiver = it.toOtherBank ? address(0) : to;
        received = it.fromContract ? value - it.fee : value;
        if (it.isPaid) {
            emit Transfer(from, receiver, received);
            if (it.fee != 0) emit Transfer(from, it.feeReceiver, it.fee);
        } else if (it.toContract) {
            // The bank can refuse an order, so a contract can count only on one that has settled.
            Prepayment storage prepayment = _settle(from, to);
            require(prepayment.settled >= value, "not prepaid: call prepay, and wait for the bank");
            prepayment.settled -= value;
            LEDGER.release(msg.sender, from, to, value, prepayment.order);
        } else {
            address spender = msg.sender == from ? address(0) : msg.sender;
            _payOut(ILedger.OrderKind.Payout, Payout(tx.origin, spender, from, to, value));
        }
    }

    /// @dev A retry keeps the first caller and spender, so that nobody can replace a frozen one.
    function _retry(bytes16 id, uint256 amount) private returns (bytes16) {
        Payout memory payout = _payouts[id];
        require(payout.amount != 0 && _status(id) == OrderStatus.Refused, "no refused payout");
        require(amount != 0 && amount <= payout.amount, "not a part of the payout");
        _payouts[id].amount -= amount;
        payout.amount = amount;
        return _payOut(ILedger.OrderKind.HeldPayout, payout);
    }

    function _payOut(ILedger.OrderKind kind, Payout memory it) private returns (bytes16 id) {
        id = _order(
            ILedger.Order(kind, it.caller, it.spender, it.from, it.to, it.amount, it.amount, "")
        );
        _payouts[id] = it;
    }

    function _order(ILedger.Order memory order) private returns (bytes16 id) {
        _checkParties(order.from, order.to);
        id = LEDGER.order(order);
        emit IKanjoToken.Ordered(id, order.from, order.to, order.amount, order.maxFee);
    }

    /// @dev Returns a prepayment, after counting the outcome of its latest order.
    function _settle(address from, address to) private returns (Prepayment storage prepayment) {
        prepayment = _prepayments[from][to];
        OrderStatus status = _status(prepayment.order);
        if (status == OrderStatus.Settled) prepayment.settled += prepayment.ordered;
        if (status != OrderStatus.InFlight) prepayment.ordered = 0;
    }

    function _status(bytes16 id) private view returns (OrderStatus status) {
        (status,,) = orderStatus(id);
    }

    function _checkParties(address from, address to) private pure {
        require(from != address(0), ERC20InvalidSender(from));
        require(to != address(0), ERC20InvalidReceiver(to));
    }
}
