//! Transaction outcomes: result codes, which the ledger records, and refusals, which it does not.
//!
//! - A **refusal** means that the ledger never accepted the transaction. Nothing is recorded, and
//!   the id remains unused.
//! - A **result** is recorded permanently in a block under the transaction's id. A failed id can
//!   never succeed later.
//!
//! If several refusals apply, the first in `spec/codes.md` is returned. Within a transaction, the
//! first failing operation determines the result. Within an operation, the order of checks is:
//! existence of the referenced objects, authorization, policy, times and states, freezes, approval,
//! claims, limits, funds, and the receiver's balance limit (`docs/concepts/transactions.md`). The
//! balance limit of a user who did not sign, and `wallet_unavailable`, are reported only if nothing
//! else fails.

use borsh::{BorshDeserialize, BorshSerialize};
use serde::{Deserialize, Serialize};
use std::fmt;

macro_rules! codes {
    ($(#[$doc:meta])* $name:ident { $($(#[$attribute:meta])* $variant:ident = $number:literal, $code:literal, $message:literal;)* }) => {
        $(#[$doc])*
        #[derive(
            Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash,
            BorshSerialize, BorshDeserialize, Serialize, Deserialize,
        )]
        #[borsh(use_discriminant = true)]
        #[serde(remote = "Self", rename_all = "snake_case")]
        #[repr(u8)]
        pub enum $name {
            $(#[doc = $message] $(#[$attribute])* $variant = $number,)*
        }

        crate::compiled_once!($name);

        impl $name {
            /// All codes, in numeric order.
            pub const ALL: &'static [Self] = &[$(Self::$variant,)*];

            /// Returns the stable name, as it appears in JSON.
            #[must_use]
            pub fn code(self) -> &'static str {
                match self { $(Self::$variant => $code,)* }
            }

            /// Returns the human-readable message.
            #[must_use]
            pub fn message(self) -> &'static str {
                match self { $(Self::$variant => $message,)* }
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{}: {}", self.code(), self.message())
            }
        }
    };
}

codes! {
    /// Result of a recorded transaction.
    ResultCode {
        Ok = 0, "ok", "Done.";
        NotPermitted = 1, "not_permitted", "The author is not permitted to perform this operation on this ledger.";
        UserExists = 2, "user_exists", "A user with these keys and this number already exists.";
        UnknownUser = 3, "unknown_user", "There is no such user; create it first.";
        NotYourUser = 4, "not_your_user", "Only the user itself may change its keys.";
        WalletExists = 5, "wallet_exists", "This user already has a wallet with this number.";
        SymbolTaken = 6, "symbol_taken", "A token with this symbol already exists.";
        UnknownToken = 7, "unknown_token", "There is no such token; list the tokens to see their ids.";
        UnknownSourceWallet = 8, "unknown_source_wallet", "The paying wallet does not exist.";
        UnknownTargetWallet = 9, "unknown_target_wallet", "The receiving wallet does not exist.";
        NotIssuer = 10, "not_issuer", "Only the token's issuer may issue or redeem it.";
        NotWalletOwner = 11, "not_wallet_owner", "Only the owner of the paying wallet may spend from it.";
        InsufficientFunds = 12, "insufficient_funds", "The paying wallet has insufficient funds.";
        BalanceOverflow = 13, "balance_overflow", "The receiving balance would exceed 2^128 - 1.";
        SupplyOverflow = 14, "supply_overflow", "The token's issued total would exceed 2^128 - 1.";
        TokensExhausted = 15, "tokens_exhausted", "The ledger has run out of token ids.";
        UnknownWallet = 16, "unknown_wallet", "There is no such wallet.";
        UnknownPending = 17, "unknown_pending", "There is no such hold; for a chain, use the id of its first hold.";
        UnknownBundle = 18, "unknown_bundle", "There is no such bundle on the ledger.";
        UnknownSchedule = 19, "unknown_schedule", "There is no such scheduled payment.";
        UnknownAction = 20, "unknown_action", "There is no such administrative action.";
        UnknownClaim = 21, "unknown_claim", "There is no such claim.";
        UnknownAttribute = 22, "unknown_attribute", "This user has no such attribute.";
        NotHolder = 23, "not_holder", "No signer has the role that this action requires.";
        NotAgent = 24, "not_agent", "Only the agent of the hold (by default the receiver's owner) may do this.";
        NotParty = 25, "not_party", "Only a party to the bundle may do this.";
        NotScheduleOwner = 26, "not_schedule_owner", "Only the payer, the payee or an operator may cancel a scheduled payment.";
        NotCustodian = 27, "not_custodian", "Only the user, its sponsor or the attribute's custodian may do this.";
        ApprovalNeeded = 28, "approval_needed", "This role requires several holders: have them sign together, or \
            propose an action for them to approve.";
        PolicyForbids = 29, "policy_forbids", "The token's policy does not permit this.";
        AgainstCharter = 30, "against_charter", "The change is stricter for holders than the token's charter allows.";
        InvalidTime = 31, "invalid_time", "The time is in the past or too far in the future.";
        InvalidChain = 32, "invalid_chain", "A linked hold must follow another in the same transaction with the same \
            expiry; a chain has at most 64, and no tolerance.";
        AlreadySettled = 33, "already_settled", "The hold was already captured or released, or has expired.";
        PendingExpired = 34, "pending_expired", "The hold has expired; the funds return to the payer.";
        ExceedsReserved = 35, "exceeds_reserved", "The amount exceeds what is on hold, plus the tolerance for a capture.";
        PartOfChain = 36, "part_of_chain", "A chain of holds can only be captured in full, and its amounts cannot change. \
            If a seizure or reversal has reduced one of them, its payee must sign the capture.";
        BundleClosed = 37, "bundle_closed", "The bundle was already paid or declined.";
        BundleExpired = 38, "bundle_expired", "The deadline to agree to the bundle has passed.";
        AlreadyAgreed = 39, "already_agreed", "The signer has already agreed.";
        ScheduleEnded = 40, "schedule_ended", "The scheduled payment has already ended.";
        ActionClosed = 41, "action_closed", "The action was already executed or rejected.";
        ActionExpired = 42, "action_expired", "The deadline to approve the action has passed.";
        ActionWaiting = 43, "action_waiting", "The action has enough approvals and is waiting for its delay to pass.";
        ActionNotReady = 44, "action_not_ready", "The action cannot be executed yet: it needs more approvals, or its delay has not \
            passed.";
        AlreadyFrozen = 45, "already_frozen", "The target already has this freeze, with the same reason; give another case \
            its own reference.";
        NotFrozen = 46, "not_frozen", "This freeze is not in force on the target.";
        ReversalTooLate = 47, "reversal_too_late", "The token's reversal window has passed for one of the transactions.";
        AlreadyReversed = 48, "already_reversed", "Nothing is left of the payments: all was already reversed, \
            refunded or seized.";
        BadEvidence = 49, "bad_evidence", "The supplied proofs do not prove the listed payments on this ledger, in the \
            order of their transactions.";
        NotReversible = 50, "not_reversible", "Only a payment to a wallet in this token can go back: not an issue, a \
            redemption, a hold, a reversal, a bridge transfer or a payment to another bank. One from another bank has no \
            trail or value date, and is not seized for or reinstated. \
            Interest that was wholly reversed must be paid anew.";
        FundsMoved = 51, "funds_moved", "The funds were already spent, and the token's policy does not allow recovering \
            the shortfall.";
        ClaimSettled = 52, "claim_settled", "The claim was already paid or cancelled.";
        AttributeErased = 53, "attribute_erased", "The attribute was already erased.";
        TokenFrozen = 54, "token_frozen", "All payments in the token are frozen.";
        SourceFrozen = 55, "source_frozen", "Payments from the paying wallet are frozen.";
        TargetFrozen = 56, "target_frozen", "Payments to the receiving wallet are frozen.";
        NotApproved = 57, "not_approved", "The receiving wallet is not approved for this token.";
        ClaimOpen = 58, "claim_open", "The paying wallet owes a claim from a reversal; settle it first.";
        PaymentLimit = 59, "payment_limit", "The amount exceeds the per-payment limit of the wallet's class.";
        DayLimit = 60, "day_limit", "The payment would exceed the daily limit of the wallet's class.";
        BelowFloor = 61, "below_floor", "The paying wallet would fall below its floor.";
        BalanceLimit = 62, "balance_limit", "A receiving wallet would exceed the balance limit of its class. If several \
            operations pay other users, the first of them is named.";
        SupplyCap = 63, "supply_cap", "The supply and the credit outstanding together would exceed the token's supply cap.";
        NothingIssued = 64, "nothing_issued", "The total redeemed would exceed the total issued.";
        NothingToPay = 65, "nothing_to_pay", "There is nothing to pay, because the debtor has no funds.";
        BalanceTooLow = 66, "balance_too_low", "Condition not met: the wallet's balance is too low.";
        BalanceTooHigh = 67, "balance_too_high", "Condition not met: the wallet's balance is too high.";
        StateChanged = 68, "state_changed", "Condition not met: the wallet's state has changed.";
        WalletNotApproved = 69, "wallet_not_approved", "Condition not met: the wallet is not approved for the token.";
        TooEarly = 70, "too_early", "Condition not met: the earliest allowed time has not been reached.";
        TooLate = 71, "too_late", "Condition not met: the latest allowed time has passed.";
        WorkLimit = 72, "work_limit", "The operations up to this one exceed the work limit of one transaction; split it, \
            or read fewer rows.";
        UnknownMember = 73, "unknown_member", "The cluster has no member with this number.";
        MemberExists = 74, "member_exists", "A current or former member already has this name, vote key or transport key.";
        WrongMemberStatus = 75, "wrong_member_status", "The member's current status does not allow this change.";
        LastVoter = 76, "last_voter", "The cluster would be left without a voting executor.";
        TooManyMembers = 77, "too_many_members", "A cluster has at most 1,024 members, including former members.";
        UnknownMeasurement = 78, "unknown_measurement", "This binary is not on the allow-list.";
        MeasurementExists = 79, "measurement_exists", "This binary is already on the allow-list.";
        TooManyMeasurements = 80, "too_many_measurements", "At most 16 binaries can be allowed at the same time.";
        LastMeasurement = 81, "last_measurement", "This is the only allowed binary, and removing it would disable the check; allow \
            another first.";
        GovernorsNeeded = 82, "governors_needed", "More governors must sign this transaction; add them as parties.";
        MembershipChanged = 83, "membership_changed", "The membership already changed in this block; submit the change again.";
        NoSuchRelation = 84, "no_such_relation", "There is no such table or view, or it was dropped.";
        RelationExists = 85, "relation_exists", "A table or view with this name already exists.";
        NotATable = 86, "not_a_table", "This relation is not a table.";
        DefinitionChanged = 87, "definition_changed", "The table's definition changed concurrently; retry the transaction.";
        BadDefinition = 88, "bad_definition", "The definition has an invalid name, type, key or expression.";
        RelationInUse = 89, "relation_in_use", "A foreign key of another table depends on this object; drop the foreign key first.";
        TableLocked = 90, "table_locked", "A large transaction holds a lease on the table; retry when it has ended.";
        RowChanged = 91, "row_changed", "The row or range changed concurrently; retry the transaction.";
        RowExists = 92, "row_exists", "A row with this primary key already exists.";
        NotUnique = 93, "not_unique", "A row violates a unique constraint.";
        NullValue = 94, "null_value", "A NOT NULL column has a null value.";
        WrongType = 95, "wrong_type", "A value does not match its column's type, or the number of values differs from \
            the number of columns.";
        OutOfRange = 96, "out_of_range", "A number does not fit its column's type.";
        TextTooLong = 97, "text_too_long", "A text value is too long for its column's type.";
        BadText = 98, "bad_text", "A text value contains the NUL character, or a value is not in the form that its type requires.";
        CheckFailed = 99, "check_failed", "A row violates a CHECK constraint.";
        ForeignKeyViolation = 100, "foreign_key_violation", "A row references a row that does not exist.";
        StillReferenced = 101, "still_referenced", "A deleted or updated row is still referenced by a foreign key.";
        ArithmeticOverflow = 102, "arithmetic_overflow", "An arithmetic operation in a constraint overflowed.";
        DivisionByZero = 103, "division_by_zero", "A constraint divides by zero.";
        KeyChanged = 104, "key_changed", "An update changes the primary key; delete the row and insert a new one instead.";
        RowTooLarge = 105, "row_too_large", "A row exceeds 65,536 bytes, or its primary key exceeds 1,024 bytes.";
        LimitExceeded = 106, "limit_exceeded", "The limit on relations, columns, constraints, grants or sizes is exceeded.";
        UnknownNetting = 107, "unknown_netting", "There is no such netting, or no such member in it.";
        NettingExists = 108, "netting_exists", "These members already have a netting in this token.";
        NotMember = 109, "not_member", "Only the member itself may do this.";
        RoundOpen = 110, "round_open", "The previous round can still settle; the next one can open after its deadline.";
        NoSuchRound = 111, "no_such_round", "This is not the latest round, or its deadline has passed.";
        TooManyMessages = 112, "too_many_messages", "A member may post at most 200 messages per round.";
        NettingBalanceChanged = 113, "netting_balance_changed", "The operation is based on \
            netting balances or settlements that have since changed.";
        NoConsent = 114, "no_consent", "A member has not signed its part of the settlement.";
        TooManyDecimals = 115, "too_many_decimals", "A token with more than 8 decimal places can't be netted.";
        NothingSettles = 116, "nothing_settles", "Nothing that is queued or owed here can settle within the payers' funds and \
            netting limits.";
        QuorumFloor = 117, "quorum_floor", "The voters would be fewer than the quorum floor; add a member or lower the floor.";
        FloorTooLow = 118, "floor_too_low", "Byzantine finality needs a floor of more than two thirds of the executors.";
        QuotaExceeded = 119, "quota_exceeded", "The operation would exceed storage_bytes, or the quota that counts what it \
            creates: users, wallets, tokens, attributes, schedules, pending_payments, bundles, proposals or relations. Finish \
            or delete something, or ask an operator to raise that quota.";
        UserSuspended = 120, "user_suspended", "The user is suspended; an operator must resume it first.";
        NotSuspended = 121, "not_suspended", "The user is not suspended.";
        ProtectedUser = 122, "protected_user", "Operators have no quotas, and neither operators nor governors can be suspended.";
        NoSuchLease = 123, "no_such_lease", "The lease has expired or ended, or does not cover this relation.";
        WrongLeaseState = 124, "wrong_lease_state", "Rows must be staged before validation, and validated before they are published.";
        NothingToValidate = 125, "nothing_to_validate", "All rows of the lease are validated; publish it.";
        NotComputable = 126, "not_computable", "The ledger cannot evaluate a constraint's expression for these values.";
        NotLabeller = 127, "not_labeller", "Only the user or its sponsor may label a user or its wallets, and the user may not \
            replace its sponsor's label.";
        ExternalIdTaken = 128, "external_id_taken", "The author has already given this external id to something else of this kind.";
        ExternalIdPermanent = 129, "external_id_permanent", "The user or wallet already has another external id, which cannot be \
            changed.";
        WalletNotEmpty = 130, "wallet_not_empty", "The wallet still has a balance, a hold, an overdraft or a claim in some token.";
        WalletClosed = 131, "wallet_closed", "The paying or the receiving wallet, or the one that the operation names, is closed.";
        NotRefundable = 132, "not_refundable", "Only a payment between two wallets can be refunded; a refund, fee, issue or \
            reversal cannot.";
        RefundMismatch = 133, "refund_mismatch", "A refund must be in the payment's token, from the wallet that received it to \
            the one that paid. A seizure must pay the wallet whose loss it makes good.";
        RefundExceedsPayment = 134, "refund_exceeds_payment", "The refunds of this payment would add up to more than its amount.";
        ZoneNotAllowed = 135, "zone_not_allowed", "The issuer has not allowed this token in this zone; holders can only recall.";
        AlreadyBound = 136, "already_bound", "The wallet's owner already has a binding to this zone in this token.";
        NotBound = 137, "not_bound", "The user has no binding to this zone in this token, or its first sync has not arrived; bind a \
            wallet first.";
        PayeeNotBound = 138, "payee_not_bound", "The payee has no binding to this zone in this token; it must bind a wallet, or be \
            paid to an ordinary wallet.";
        TooManyBindings = 139, "too_many_bindings", "A user has at most 256 bindings.";
        ZoneWallet = 140, "zone_wallet", "A zone wallet is opened by binding and used only by charging, recalling and orders; use \
            the home wallet.";
        MirrorToken = 141, "mirror_token", "A mirror token cannot be transferred, issued or redeemed directly; pay with an order.";
        NotMirrored = 142, "not_mirrored", "The business zone has no mirror of this token; its governors must create one.";
        MirrorDiffers = 143, "mirror_differs", "The mirror token has other decimal places than the original, or already exists \
            under another name.";
        MirrorLimit = 144, "mirror_limit", "The business zone has reached its limit of mirror tokens, or of mirror wallets in this \
            token.";
        MirrorUser = 145, "mirror_user", "A mirror user's keys and suspension follow the financial zone; change them there.";
        KeysChanged = 146, "keys_changed", "The order was signed with keys that the payer has since replaced.";
        FeeTooHigh = 147, "fee_too_high", "The token's fee is higher than the maximum that the payer has signed.";
        InvalidGoods = 148, "invalid_goods", "A token whose charter allows credit cannot be delivered as goods.";
        UnknownZone = 149, "unknown_zone", "There is no such zone; its client must be registered first.";
        ZoneExists = 150, "zone_exists", "The chain is this ledger or already has a client, or the name or the start of the \
            client id is taken.";
        TooManyZones = 151, "too_many_zones", "A ledger has at most 1,024 clients of other zones.";
        ZoneFrozen = 152, "zone_frozen", "The zone certified two headers of one height, so its client is frozen until the \
            governors revive it.";
        ZoneExpired = 153, "zone_expired", "The zone's client was not updated within its trusting period; the governors must \
            revive it.";
        ZoneBusy = 154, "zone_busy", "All slots for packets to this zone are in use; try again when a relayer has finished some.";
        WrongZone = 155, "wrong_zone", "The evidence is from another chain, or is not about that chain's packets and receipts for \
            this ledger.";
        RetiredEpoch = 156, "retired_epoch", "The header was signed by an epoch that the zone's client has left behind; prove a \
            newer header.";
        UntrustedMembership = 157, "untrusted_membership", "The evidence does not start from the membership that the zone's \
            client trusts.";
        WeakCertificate = 158, "weak_certificate", "A certificate in the evidence has fewer signers or executors than the zone's \
            client requires.";
        StaleHeader = 159, "stale_header", "The header is older than the trusting period or not above the client's trusted \
            height, or a revival's height is below the conflict.";
        FutureHeader = 160, "future_header", "The header's time is more than a minute ahead of this ledger's; check the clocks of \
            both zones.";
        InvalidPacket = 161, "invalid_packet", "The packet is malformed or does not match its commitment.";
        UnknownPort = 162, "unknown_port", "No application of the receiving zone has this packet's port, version and encoding.";
        PacketTimedOut = 163, "packet_timed_out", "The other zone or chain did not receive the packet before its timeout, and \
            never will.";
        ContractsDisabled = 164, "contracts_disabled", "This ledger's genesis does not enable contracts.";
        UnknownContract = 165, "unknown_contract", "There is no contract at this address.";
        Reverted = 166, "reverted", "The contract reverted; the output in the transaction's EVM receipt says why.";
        OutOfGas = 167, "out_of_gas", "The call ran out of gas, or its cryptographic precompiles used more than an eighth of the \
            ledger's gas limit.";
        ContractHalted = 168, "contract_halted", "The contract executed an invalid instruction or jump, overflowed its stack, or \
            deployed invalid or oversized code.";
        AddressCollision = 169, "address_collision", "An address or storage slot is reserved or has the same id as another; use a \
            different one.";
        UnknownBridge = 170, "unknown_bridge", "There is no such bridge.";
        BridgeExists = 171, "bridge_exists", "A bridge with this name or this contract exists, or the bridge already has this guest \
            token.";
        TooManyBridges = 172, "too_many_bridges", "A ledger can have 64 bridges, with 256 guest tokens each.";
        NotBridged = 173, "not_bridged", "The token is not allowed on this bridge; ask its issuer.";
        BridgeLimit = 174, "bridge_limit", "The amount is below the bridge's minimum or above what its daily limit now allows, or \
            the token is paused.";
        BadAttestation = 175, "bad_attestation", "The batch is not signed by enough of the bridge's current signers, for this \
            ledger, chain and contract.";
        BridgeSequence = 176, "bridge_sequence", "The batch skips a packet or acknowledgement, or acknowledges a packet that was not \
            sent, or was attested before the bridge's newest block or epoch; or the rewind is out of range.";
        ForeignFork = 177, "foreign_fork", "The two chains disagree about this transfer: a fork has erased it, or another packet \
            has its number.";
        EscrowExceeded = 178, "escrow_exceeded", "The bridge's escrow does not hold enough to pay this packet or refund.";
        ForeignRefusal = 179, "foreign_refusal", "The foreign chain refused the transfer: the token is not listed there, is over its \
            limit, or did not pay.";
        DelegateFrozen = 180, "delegate_frozen", "The agent or spender who moves the payer's money is frozen.";
        CallerFrozen = 181, "caller_frozen", "The contract would move a token in which its caller is frozen.";
        SharedKey = 182, "shared_key", "Two of the users who must approve separately have a key in common; name another \
            user, or give one of them new keys.";
        AuthorityRevoked = 183, "authority_revoked", "The payer has revoked what its earlier keys authorised. Such a hold is \
            captured only if the payer or an operator signs too.";
        SecondSignerNeeded = 184, "second_signer_needed", "The user holds a role in a token or is a member of a netting; another \
            operator, a governor, or a colleague in each of its roles and nettings must sign too.";
        ReversalExceedsPayment = 185, "reversal_exceeds_payment", "The amount is more than is left of the payment or claim, \
            than passed along the trail or, to reinstate it, than was reversed.";
        BridgeHalted = 186, "bridge_halted", "The bridge is halted until its governors resume it.";
        BridgeNotHalted = 187, "bridge_not_halted", "The bridge is not halted.";
        NothingOwed = 188, "nothing_owed", "The transfer has no unclaimed refund, or the amount exceeds the token's shortfall.";
        EscrowWallet = 189, "escrow_wallet", "The escrow of a bridge holds other people's money; pause the token on the bridge \
            instead.";
        NotMemberWallet = 190, "not_member_wallet", "A member of a netting pays in and out only through the wallet of its account.";
        NettingWoundDown = 191, "netting_wound_down", "The netting is wound down; its accounts can only be closed.";
        NettingActive = 192, "netting_active", "An account can be closed only after the issuer has wound the netting down.";
        BalanceNotProven = 193, "balance_not_proven", "The amount is not proven to be the member's balance; give its blinding \
            factor, or close the other accounts first.";
        ReasonWithheld = 194, "reason_withheld", "This operation depends on the funds of a user who did not sign, and it or a \
            later one failed; submit each alone to learn why.";
        UserChanged = 195, "user_changed", "Condition not met: the user's keys have changed since they were read; read them again.";
        HoldTokenMismatch = 196, "hold_token_mismatch", "The hold is in another token.";
        HoldChangeLimit = 197, "hold_change_limit", "The hold was changed or partly captured 64 times; capture or release the rest.";
        ExcessDeclined = 198, "excess_declined", "The capture above the hold was declined, or a later operation failed. The reason \
            would reveal the payer's funds; capture at most what is on hold.";
        UnknownPaymentRequest = 199, "unknown_payment_request", "There is no such payment request, or it ended long ago.";
        PaymentRequestMismatch = 200, "payment_request_mismatch", "The payee or amount is not that of the payment request, or the token is \
            neither the request's nor that of a bank with terms for it.";
        PaymentRequestPaid = 201, "payment_request_paid", "The payment request was already paid.";
        PaymentRequestCancelled = 202, "payment_request_cancelled", "The payee has cancelled the payment request.";
        PaymentRequestExpired = 203, "payment_request_expired", "The payment request has expired; ask the payee for a new one.";
        NotPayee = 204, "not_payee", "Only the owner of the receiving wallet may create or cancel a payment request.";
        NoBooks = 205, "no_books", "The token has no books; its accountant must open them first.";
        BooksExist = 206, "books_exist", "The token's books are already open.";
        NotAccountant = 207, "not_accountant", "The token's accountant must sign.";
        InterestTooHigh = 208, "interest_too_high", "The rate is above the token's maximum, or the amount is more than that rate \
            can yield.";
        UnknownCategory = 209, "unknown_category", "The token's chart lacks this category, or its parent; define it first.";
        CategoryExists = 210, "category_exists", "The token's chart already has this category, which cannot be changed.";
        ChartFull = 211, "chart_full", "A chart has at most 10,000 categories.";
        FutureDate = 212, "future_date", "The date is after today in the time zone of the token's books.";
        PeriodClosed = 213, "period_closed", "The date is in a closed period; book a correction with a later date.";
        PeriodNotOver = 214, "period_not_over", "The period's last day has not ended in the time zone of the token's books.";
        BooksChanged = 215, "books_changed", "Something was back-dated after the height at which this was computed; compute it again.";
        InterestAccrued = 216, "interest_accrued", "Interest was already paid on the wallet for this date or a later one; use a \
            later date, or reverse that interest first.";
        DateTooEarly = 217, "date_too_early", "Interest cannot be dated before the last day of its period, nor a reversal \
            before its payments.";
        NoInterbankAgreement = 218, "no_interbank_agreement", "The payee is at another bank, and the two have no agreement in force: both \
            must enable terms with the same settlement token and mode, under which they can still settle.";
        InterbankLimit = 219, "interbank_limit", "The payer's bank would owe the payee's bank more than their limit; try again \
            after they have settled.";
        SettlementFailed = 220, "settlement_failed", "The payer's bank cannot settle with the payee's bank at present.";
        InterbankMismatch = 221, "interbank_mismatch", "Both banks' tokens and the settlement token must have the same decimal \
            places, and a confidential netting must be in that token and have the bank as a member.";
        InterbankOutstanding = 222, "interbank_outstanding", "The banks must settle what they owe each other before either \
            changes the settlement token or mode, or withdraws the prefunding of a debt.";
        InvalidSettlement = 223, "invalid_settlement", "The settled total must be above the last confirmed one, and at most the \
            total received.";
        ZoneWalletNotEmpty = 224, "zone_wallet_not_empty", "The zone wallet holds money; recall it before binding another home \
            wallet.";
        InterbankUnfunded = 225, "interbank_unfunded", "The payer's bank has lent out its token, and its supply does not cover the \
            payment. The bank must first issue against its own or borrowed funds.";
        FeeRefusesContracts = 226, "fee_refuses_contracts", "The token has a fee, and cannot be paid to a contract until its \
            governor chooses how the fee treats contracts.";
        ZoneContractLimit = 227, "zone_contract_limit", "The token's issuer lets no further contract of this zone hold it.";
        ZoneInUse = 228, "zone_in_use", "A contract's money can be recalled only while its zone is frozen, expired or disallowed.";
        UpgradeInProgress = 229, "upgrade_in_progress", "An upgrade holds the lock; it must be finished, rolled back or unlocked \
            first.";
        UnknownUpgrade = 230, "unknown_upgrade", "This upgrade does not hold the lock.";
        ProtocolUnavailable = 231, "protocol_unavailable", "The protocol version must be newer than the active one, and every member \
            must support it.";
        WalletUnavailable = 232, "wallet_unavailable", "The wallet of another user cannot make or receive this payment; ask its \
            owner. If there are several payments, the first is named.";
        TooManyFreezes = 233, "too_many_freezes", "A target has at most 32 freezes, and the last must be indefinite and block both \
            directions. This one was not imposed; lift another first.";
        ChangeConflict = 234, "change_conflict", "This would overwrite a change made since it was proposed, or an announced policy. \
            Propose it again; to withdraw an announcement, set the policy that is in force.";
        AlreadyImported = 235, "already_imported", "Another import has covered some of these days of the wallet; leave them out.";
        /// A duplicate: a capture has ended the hold.
        AlreadyCaptured = 236, "already_captured", "The hold was already captured, and that payment stands.";
        DatedInterbank = 237, "dated_interbank", "A payment to a customer of another bank cannot have a value date.";
        NotPrefundable = 238, "not_prefundable", "Prefunding needs the mode netting, and a settlement token that cannot be \
            seized.";
        BankConsentNeeded = 239, "bank_consent_needed", "A wallet's new bank must agree, and so must the bank that it has on \
            record. An issuer or approver of each token must sign too.";
        RecoveryWaiting = 240, "recovery_waiting", "The guardians have approved a recovery, so they cannot be changed. Veto it \
            first, or have them sign the change.";
        LedgerNotEmpty = 241, "ledger_not_empty", "Only a new ledger without tokens, tables and further users can take over \
            another. Create one with `kanjo init --empty`.";
        CarryMismatch = 242, "carry_mismatch", "A balance differs from that on the other ledger, a token or table does not \
            have the next number, or a time is before the last one or in the future.";
        NoChannel = 243, "no_channel", "The token has no channel to that ledger, or its rules have not arrived from its home \
            ledger; add the ledger, and run its relayer.";
        ChannelHalted = 244, "channel_halted", "The channel to the payee's ledger has halted; `kanjo ledgers status` says why.";
        ChannelLimit = 245, "channel_limit", "The amount exceeds the daily limit of the channel between the two ledgers, or ten \
            million of its messages are in transit.";
        OtherLedger = 246, "other_ledger", "The payee is on another ledger, and two ledgers do nothing atomically. That rules out \
            bundles, linked or agentless holds, queued payments, value dates, and a second payer in the transaction.";
        NotHomeLedger = 247, "not_home_ledger", "Only the token's home ledger issues it, changes its policy and roles, lifts its \
            own freezes, changes its officers' keys and, under a supply cap, grants credit.";
        NotShareable = 248, "not_shareable", "A token with channels cannot be a bank's deposit token, a mirror or a bridge's \
            guest. A ledger has at most 256 channels, and joins a token once.";
    }
}

codes! {
    /// The reason why a transaction was refused. Nothing was recorded, and a corrected transaction
    /// may be submitted.
    Refusal {
        Malformed = 0, "malformed", "The request is not a valid binary or JSON encoding of a signed transaction.";
        UnsupportedVersion = 1, "unsupported_version", "The transaction's version is unknown, or needs a protocol version \
            that is not active.";
        WrongChain = 2, "wrong_chain", "The transaction was signed for another ledger (chain id differs).";
        TooLarge = 3, "too_large", "The transaction or request exceeds the size limit; split it.";
        NoOperations = 4, "no_operations", "A transaction must have 1 to 8,190 operations.";
        TooManyOperations = 5, "too_many_operations", "A transaction must have 1 to 8,190 operations; split it.";
        ZeroAmount = 6, "zero_amount", "The amount is zero; it must be at least one smallest unit.";
        SameWallet = 7, "same_wallet", "A wallet can't pay itself.";
        InvalidKeys = 8, "invalid_keys", "The keys or their threshold are invalid.";
        InvalidSymbol = 9, "invalid_symbol", "A token symbol must have 1 to 12 characters of A-Z and 0-9, starting with a letter.";
        InvalidName = 10, "invalid_name", "A token name must have 1 to 64 bytes without control characters.";
        InvalidDecimals = 11, "invalid_decimals", "A token must have 0 to 30 decimal places.";
        InvalidReference = 12, "invalid_reference", "A reference must have at most 64 bytes without control characters.";
        InvalidPolicy = 13, "invalid_policy", "A field of the token's policy is out of range.";
        InvalidRole = 14, "invalid_role", "A role must have 1 to 16 distinct holders in ascending order, and a threshold \
            from 1 to the number of holders.";
        InvalidParties = 15, "invalid_parties", "'parties' must be the first operation, appear once, and list 1 to 15 distinct \
            users in ascending order, excluding the author.";
        InvalidBundle = 16, "invalid_bundle", "A bundle must have 1 to 64 legs and at most 64 conditions.";
        InvalidSchedule = 17, "invalid_schedule", "An interval must be at least one minute, 1 to 3,660 days, or 1 to 120 months; \
            'times' requires 'every'.";
        InvalidReason = 18, "invalid_reason", "A reason code must have 1 to 16 characters of A-Z, 0-9 and _.";
        InvalidTerms = 19, "invalid_terms", "The class must be 0 to 7, and a wallet may have a credit limit or a floor, but \
            not both.";
        InvalidReversal = 20, "invalid_reversal", "A reversal must list 1 to 4,096 distinct payments of at most 256 transactions, \
            with a proof for each transaction, and overdraw at most 256 wallets.";
        InvalidAttribute = 21, "invalid_attribute", "An attribute name must have 1 to 32 characters of a-z, 0-9 and _.";
        InvalidInterest = 22, "invalid_interest", "Interest needs a rate above zero, and a period of 1 to 3,660 days.";
        InvalidMember = 23, "invalid_member", "Name, address and API URL must have 1 to 128 bytes without control characters, \
            and all keys must be valid.";
        InvalidNetting = 24, "invalid_netting", "The members, times, payments or proofs of the netting are invalid; see the field.";
        SystemOnly = 25, "system_only", "This is a system operation, which the ledger runs when it is due; it cannot be \
            submitted.";
        Expired = 26, "expired", "valid_until has passed; sign again with a later time.";
        ValidTooLong = 27, "valid_too_long", "valid_until is further in the future than this ledger's replay window.";
        AlreadyUsed = 28, "already_used", "This transaction id is already in the ledger; see its receipt.";
        UnknownAuthor = 29, "unknown_author", "The author is not a user of this ledger.";
        SignatureCount = 30, "signature_count", "The number of signatures must equal the author's threshold.";
        SignatureOrder = 31, "signature_order", "Signatures must be by distinct keys in ascending key position.";
        UnknownKey = 32, "unknown_key", "A signature refers to a key position that the author does not have.";
        BadSignature = 33, "bad_signature", "A signature does not verify: wrong key, or the content was changed.";
        Overloaded = 34, "overloaded", "The node is overloaded; try again shortly.";
        StorageFull = 35, "storage_full", "The node's disk is full, or the rest is reserved for operators; nothing was lost; \
            try again when space has been freed.";
        Stopping = 36, "stopping", "The node is stopping or has stopped after a disk error.";
        NoLeader = 37, "no_leader", "The cluster currently has no leader; resend the same transaction shortly.";
        NumberTooLarge = 38, "number_too_large", "A time, duration or counter exceeds 253,402,300,799,999. Times are in \
            milliseconds, up to the end of the year 9999.";
        SignerSuspended = 39, "signer_suspended", "An operator has suspended the author or a party; ask the ledger's operators.";
        InvalidIdempotencyKey = 40, "invalid_idempotency_key", "An idempotency key must have 1 to 128 visible ASCII characters.";
        IdempotencyConflict = 41, "idempotency_conflict", "The author has used this idempotency key for other operations; \
            use a new key.";
        GrowthBudgetExceeded = 42, "growth_budget_exceeded", "The author has added more to the ledger than its quota log_bytes \
            allows in an hour; the field says when to retry. An operator can raise that quota.";
        InvalidLabel = 43, "invalid_label", "A label may have an external id of 1 to 128 bytes, a category of 1 to 64, and 16 \
            metadata keys of 1 to 64 with values of at most 256, without control characters; an operation that it names \
            must be an earlier payment without another label.";
        InvalidTimeZone = 44, "invalid_time_zone", "The time zone must be a POSIX TZ rule of at most 64 bytes, such as JST-9; \
            GET /v1/time-zones returns the rule for a name.";
        InvalidZoneMoney = 45, "invalid_zone_money", "A sync must list 1 to 1,024 bindings, and an order may have at most 16 legs \
            of goods.";
        InvalidZone = 46, "invalid_zone", "A zone needs a name of 1 to 32 characters of a-z, 0-9 and -, starting with a letter; 1 \
            to 65,536 slots; a quorum with an executor; and a trusting period of one second to 366 days.";
        InvalidEvidence = 47, "invalid_evidence", "The evidence about another zone is malformed, forged or too large, or is not \
            in the first operation; see the field.";
        InvalidContract = 48, "invalid_contract", "Creation code must have 1 to 49,152 bytes and input at most 131,072, and the \
            address must not be zero or that of a wallet or token.";
        InvalidEthereum = 49, "invalid_ethereum", "This ledger does not accept this Ethereum transaction; see the field.";
        NonceTooLow = 50, "nonce_too_low", "The sender has already used this nonce.";
        NonceTooHigh = 51, "nonce_too_high", "The sender's earlier nonces are not used yet; send those transactions first.";
        InvalidBridge = 52, "invalid_bridge", "A bridge needs a name like a zone's, and 1 to 16 signers in ascending order of whom a \
            majority must sign; a minimum cannot exceed the daily limit; a transfer needs a foreign address and a timeout of 1 \
            second to 7 days; a send or a relay must be the only operation, and the others can be combined only with \
            operations on bridges.";
        LogBudgetExceeded = 53, "log_budget_exceeded", "The author's log budget does not cover this transaction; the field says \
            when it will. An operator can raise the author's quota log_bytes.";
        EvidenceTooLarge = 54, "evidence_too_large", "Only an operator, a reverser of the token, or a user whose own quota \
            log_bytes covers it may send a transaction of more than 2 MiB.";
        InvalidSplit = 55, "invalid_split", "A split needs 1 to 64 parts with at most one remainder. They must not exceed its amount, \
            and without a remainder must add up to it exactly.";
        NoDryRun = 56, "no_dry_run", "A dry run takes only transfers, splits, payments of requests, refunds, operations on holds, \
            issuance and redemption, with their parties, conditions and labels.";
        InvalidCategory = 57, "invalid_category", "A category has 1 to 8 names joined by `:`, in at most 128 bytes. A name is not empty, \
            and has no control characters and no spaces at its ends.";
        NoValueDate = 58, "no_value_date", "A value date must be followed by transfers, splits, issuances, redemptions or interest \
            payments, and by nothing else but their labels and conditions.";
        InvalidImport = 59, "invalid_import", "An import needs 1 to 20,000 entries.";
        InvalidInterbank = 60, "invalid_interbank", "The two banks' tokens and the settlement token must all differ, and a \
            limit is at most 2^106. A wallet names at most 8 different tokens as its bank's.";
        HiddenBalance = 61, "hidden_balance", "A contract read another customer's balance or allowance, or made a payment that \
            depends on one and did not complete. Without the scope read-all, such a call has no outcome.";
        InvalidTrialBalance = 62, "invalid_trial_balance", "A close needs the lines of its trial balance and their digest: in \
            order, none twice or zero, and with equal debits and credits.";
        TooFewVoters = 63, "too_few_voters", "After this change, too few voters would be up with an allowed binary, and nothing \
            could become final again. The field names the others. Bring them up, or allow their binary, first.";
        InvalidCarry = 64, "invalid_carry", "A step that carries another ledger must stand alone, have its postings and labels in \
            order, and have only valid rows of the tables that can be carried.";
        LedgerLoading = 65, "ledger_loading", "This ledger is still being imported from another, and takes no transactions \
            until `kanjo import` has finished. If that has stopped, repeat it.";
        CarryOutOfOrder = 66, "carry_out_of_order", "The step does not have the next number, or the ledger is not loading. Only \
            one `kanjo import` can run at a time.";
        InvalidChannel = 67, "invalid_channel", "A channel's daily limit is at most 2^90, and its transaction can otherwise only \
            register zones and open channels.";
    }
}

impl ResultCode {
    /// Returns `true` for [`ResultCode::Ok`].
    #[must_use]
    pub fn is_ok(self) -> bool {
        self == Self::Ok
    }
}

impl Refusal {
    /// Returns whether the same transaction may be retried later without changes.
    #[must_use]
    pub fn is_temporary(self) -> bool {
        matches!(
            self,
            Self::Overloaded
                | Self::StorageFull
                | Self::Stopping
                | Self::UnknownAuthor
                | Self::GrowthBudgetExceeded
                | Self::NoLeader
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_are_their_json_names_and_numbered_in_order() {
        for (position, code) in ResultCode::ALL.iter().enumerate() {
            assert_eq!(serde_json::to_string(code).expect("json"), format!("\"{}\"", code.code()));
            assert_eq!(usize::from(*code as u8), position);
        }
        for (position, code) in Refusal::ALL.iter().enumerate() {
            assert_eq!(serde_json::to_string(code).expect("json"), format!("\"{}\"", code.code()));
            assert_eq!(usize::from(*code as u8), position);
        }
    }
}
