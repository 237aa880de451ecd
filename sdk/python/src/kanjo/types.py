"""The values of the ledger and of the HTTP API. `kanjo.codec` encodes them.

Generated from spec/types.json by `cargo xtask types`; do not edit.

Amounts are integers in smallest units. Hashes, ids and keys are strings in their text forms. A
variant of an enum is a string if it has no content, and otherwise a class.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping
from collections.abc import Sequence as List
from dataclasses import dataclass
from typing import Literal, TypeAlias

ResultCode: TypeAlias = Literal["ok", "not_permitted", "user_exists", "unknown_user", "not_your_user", "wallet_exists", "symbol_taken", "unknown_token", "unknown_source_wallet", "unknown_target_wallet", "not_issuer", "not_wallet_owner", "insufficient_funds", "balance_overflow", "supply_overflow", "tokens_exhausted", "unknown_wallet", "unknown_pending", "unknown_bundle", "unknown_schedule", "unknown_action", "unknown_claim", "unknown_attribute", "not_holder", "not_agent", "not_party", "not_schedule_owner", "not_custodian", "approval_needed", "policy_forbids", "against_charter", "invalid_time", "invalid_chain", "already_settled", "pending_expired", "exceeds_reserved", "part_of_chain", "bundle_closed", "bundle_expired", "already_agreed", "schedule_ended", "action_closed", "action_expired", "action_waiting", "action_not_ready", "already_frozen", "not_frozen", "reversal_too_late", "already_reversed", "bad_evidence", "not_reversible", "funds_moved", "claim_settled", "attribute_erased", "token_frozen", "source_frozen", "target_frozen", "not_approved", "claim_open", "payment_limit", "day_limit", "below_floor", "balance_limit", "supply_cap", "nothing_issued", "nothing_to_pay", "balance_too_low", "balance_too_high", "state_changed", "wallet_not_approved", "too_early", "too_late", "work_limit", "unknown_member", "member_exists", "wrong_member_status", "last_voter", "too_many_members", "unknown_measurement", "measurement_exists", "too_many_measurements", "last_measurement", "governors_needed", "membership_changed", "no_such_relation", "relation_exists", "not_a_table", "definition_changed", "bad_definition", "relation_in_use", "table_locked", "row_changed", "row_exists", "not_unique", "null_value", "wrong_type", "out_of_range", "text_too_long", "bad_text", "check_failed", "foreign_key_violation", "still_referenced", "arithmetic_overflow", "division_by_zero", "key_changed", "row_too_large", "limit_exceeded", "unknown_netting", "netting_exists", "not_member", "round_open", "no_such_round", "too_many_messages", "netting_balance_changed", "no_consent", "too_many_decimals", "nothing_settles", "quorum_floor", "floor_too_low", "quota_exceeded", "user_suspended", "not_suspended", "protected_user", "no_such_lease", "wrong_lease_state", "nothing_to_validate", "not_computable", "not_labeller", "external_id_taken", "external_id_permanent", "wallet_not_empty", "wallet_closed", "not_refundable", "refund_mismatch", "refund_exceeds_payment", "zone_not_allowed", "already_bound", "not_bound", "payee_not_bound", "too_many_bindings", "zone_wallet", "mirror_token", "not_mirrored", "mirror_differs", "mirror_limit", "mirror_user", "keys_changed", "fee_too_high", "invalid_goods", "unknown_zone", "zone_exists", "too_many_zones", "zone_frozen", "zone_expired", "zone_busy", "wrong_zone", "retired_epoch", "untrusted_membership", "weak_certificate", "stale_header", "future_header", "invalid_packet", "unknown_port", "packet_timed_out", "contracts_disabled", "unknown_contract", "reverted", "out_of_gas", "contract_halted", "address_collision", "unknown_bridge", "bridge_exists", "too_many_bridges", "not_bridged", "bridge_limit", "bad_attestation", "bridge_sequence", "foreign_fork", "escrow_exceeded", "foreign_refusal", "delegate_frozen", "caller_frozen", "shared_key", "authority_revoked", "second_signer_needed", "reversal_exceeds_payment", "bridge_halted", "bridge_not_halted", "nothing_owed", "escrow_wallet", "not_member_wallet", "netting_wound_down", "netting_active", "balance_not_proven", "reason_withheld", "user_changed", "hold_token_mismatch", "hold_change_limit", "excess_declined", "unknown_payment_request", "payment_request_mismatch", "payment_request_paid", "payment_request_cancelled", "payment_request_expired", "not_payee", "no_books", "books_exist", "not_accountant", "interest_too_high", "unknown_category", "category_exists", "chart_full", "future_date", "period_closed", "period_not_over", "books_changed", "interest_accrued", "date_too_early", "no_interbank_agreement", "interbank_limit", "settlement_failed", "interbank_mismatch", "interbank_outstanding", "invalid_settlement", "zone_wallet_not_empty", "interbank_unfunded", "fee_refuses_contracts", "zone_contract_limit", "zone_in_use", "upgrade_in_progress", "unknown_upgrade", "protocol_unavailable", "wallet_unavailable", "too_many_freezes", "change_conflict", "already_imported", "already_captured", "dated_interbank", "not_prefundable", "bank_consent_needed", "recovery_waiting", "ledger_not_empty", "carry_mismatch", "no_channel", "channel_halted", "channel_limit", "other_ledger", "not_home_ledger", "not_shareable"]  # Result of a recorded transaction.

Refusal: TypeAlias = Literal["malformed", "unsupported_version", "wrong_chain", "too_large", "no_operations", "too_many_operations", "zero_amount", "same_wallet", "invalid_keys", "invalid_symbol", "invalid_name", "invalid_decimals", "invalid_reference", "invalid_policy", "invalid_role", "invalid_parties", "invalid_bundle", "invalid_schedule", "invalid_reason", "invalid_terms", "invalid_reversal", "invalid_attribute", "invalid_interest", "invalid_member", "invalid_netting", "system_only", "expired", "valid_too_long", "already_used", "unknown_author", "signature_count", "signature_order", "unknown_key", "bad_signature", "overloaded", "storage_full", "stopping", "no_leader", "number_too_large", "signer_suspended", "invalid_idempotency_key", "idempotency_conflict", "growth_budget_exceeded", "invalid_label", "invalid_time_zone", "invalid_zone_money", "invalid_zone", "invalid_evidence", "invalid_contract", "invalid_ethereum", "nonce_too_low", "nonce_too_high", "invalid_bridge", "log_budget_exceeded", "evidence_too_large", "invalid_split", "no_dry_run", "invalid_category", "no_value_date", "invalid_import", "invalid_interbank", "hidden_balance", "invalid_trial_balance", "too_few_voters", "invalid_carry", "ledger_loading", "carry_out_of_order", "invalid_channel"]  # The reason why a transaction was refused. Nothing was recorded, and a corrected transaction may be submitted.
Hash: TypeAlias = str  # A 32-byte SHA-256 or BLAKE3 digest. Text form: 64 lower-case hexadecimal digits.
ChainId: TypeAlias = Hash  # The digest of a genesis. It binds everything that is signed to one ledger.
UserId: TypeAlias = str  # The id of a user: a person or company with keys and roles. Text form `kju1…`.
PublicKey: TypeAlias = str  # A public key of an account. Text form: `ed25519:<hex>`, `p256:<hex>`, `secp256k1:<hex>`, `passkey:<hex>`, `address:<hex>`.

@dataclass(frozen=True, kw_only=True, slots=True)
class AccessSingle:
    "A single key."
    value: PublicKey

@dataclass(frozen=True, kw_only=True, slots=True)
class AccessShared:
    "A multisignature: `threshold` of `keys` must sign."
    threshold: int  # Number of required signatures: 1 … `keys.len()`.
    keys: List[PublicKey]  # 2 … `KEYS_MAX` distinct keys, in ascending order.

Access: TypeAlias = AccessSingle | AccessShared  # The keys of a user and how many of them must sign. A single key must use `Access::Single`, so that the encoding is canonical.
Amount: TypeAlias = int  # An amount in a token's smallest unit (0 … 2¹²⁸ − 1). The JSON form is a string of decimal digits, because JSON numbers lose precision above 2⁵³.

ClawbackPolicy: TypeAlias = Literal["refuse", "claim", "follow"]  # The handling of funds that a reversal should recover but that were already spent. Variants are ordered from most lenient to strictest for recipients.

@dataclass(frozen=True, kw_only=True, slots=True)
class ReversalRule:
    "The conditions under which payments can be reversed."
    window_ms: int  # How long a payment stays reversible, in milliseconds of ledger time.
    clawback: ClawbackPolicy  # The handling of funds that were already spent.
WalletId: TypeAlias = str  # The id of a wallet, which holds one balance per token. Text form `kjw1…`.

ContractFeePolicy: TypeAlias = Literal["exempt", "deduct", "refuse"]  # How a token's fee treats contracts. A contract never pays a fee on top of what it sends, and none is due between two contracts. Variants are ordered from most lenient to strictest.

@dataclass(frozen=True, kw_only=True, slots=True)
class Fee:
    "The fee that the payer pays on top of the amount."
    flat_minor: Amount  # Fixed part, in the token's smallest unit.
    basis_points: int  # Proportional part, in 1/10,000 of the amount, rounded down to the smallest unit.
    receiver: WalletId  # The wallet that receives the fee.
    contracts: ContractFeePolicy = 'refuse'  # How the fee treats contracts.
    treasury: WalletId | None = None  # The wallet from which customers are topped up, and to which they withdraw. A transfer from or to it has no fee if its owner is the author of the transaction.

@dataclass(frozen=True, kw_only=True, slots=True)
class ClassLimits:
    "The limits of one wallet class. `None` means no limit."
    max_balance_minor: Amount | None = None  # Maximum balance, including held funds.
    max_payment_minor: Amount | None = None  # Maximum amount of one payment, excluding its fee.
    max_day_minor: Amount | None = None  # Maximum total of all payments in one UTC day, excluding fees.

Amendments: TypeAlias = Literal["limits", "controls", "nothing"]  # The parts in which a later policy may be stricter than the charter, always after notice.

@dataclass(frozen=True, kw_only=True, slots=True)
class Policy:
    "The features and limits of a token. The default permits only issuing, redeeming and paying."
    supply_cap_minor: Amount | None = None  # Maximum of the supply (issued − redeemed) and the credit together.
    freezable: bool = False  # Whether the freezer may freeze wallets, users and the token.
    reversal: ReversalRule | None = None  # The rule for reversals; `None` if payments are irreversible.
    fee: Fee | None = None  # The fee per payment.
    allow_list: bool = False  # Whether a wallet must be approved before it can receive payments.
    credit: bool = False  # Whether the issuer may lend: with credit limits, and with bookings that overdraw a wallet.
    floors: bool = False  # Whether the approver may set minimum balances.
    classes: List[ClassLimits] = ()  # Limits by wallet class. A wallet is in class 0 unless the approver assigns another. A class without an entry has no limits.
    notice_ms: int = 0  # Notice period before a stricter policy takes effect, in milliseconds. Fixed at creation.
    seizable: bool = False  # Whether the reverser may seize an amount from any wallet, without naming a payment.
    limits_per_user: bool = False  # Whether the balance limit and the daily limit of a wallet's class count all wallets of its owner together. Requires `classes`.
    max_interest_ppm: int | None = None  # Highest annual rate of interest, paid or charged, in parts per million. If absent, 100 %.
    amendments: Amendments = 'limits'  # What a later policy may add to the charter. Fixed at creation. A token whose charter has only defaults can never have another policy.

Role: TypeAlias = Literal["issuer", "freezer", "reverser", "approver", "auditor", "governor", "guardian", "accountant"]  # A set of permissions over a token or over another user.

@dataclass(frozen=True, kw_only=True, slots=True)
class Grant:
    "The holders of a role and its approval threshold."
    role: Role  # The role.
    holders: List[UserId]  # 1 … `HOLDERS_MAX` users, in ascending order.
    threshold: int  # Number of holders who must approve an action: from 1 to the number of holders. Two or more gives maker-checker approval.
TokenId: TypeAlias = int  # The id of a currency or asset, assigned in order of creation. The first token of the genesis is 1.
RelationId: TypeAlias = int  # The id of a user-defined table or view, assigned in order of creation from 1.
RowKey: TypeAlias = Hash  # The key of a row in its table's tree: the row's natural key, right-padded with zeros. The byte order equals the key order.

Table: TypeAlias = Literal["users", "wallets", "tokens", "wallet_states", "pending_payments", "bundles", "schedules", "authorities", "actions", "terms", "freezes", "reversals", "claims", "attributes", "memberships", "relations", "rows", "nettings", "netting_accounts", "netting_limits", "quotas", "suspensions", "labels", "external_ids", "refunds", "closures", "zone_clients", "zone_packets", "zone_receipts", "zone_permits", "bindings", "mirror_tokens", "mirrors", "evm_accounts", "evm_code", "evm_storage", "evm_receipts", "bridges", "bridge_tokens", "bridge_transfers", "revocations", "payment_requests", "books", "categories", "classifications", "accruals", "closes", "interbank_agreements", "wallet_banks", "origins", "channels", "channel_packets", "routes"]  # A table of the ledger that has a state tree.

@dataclass(frozen=True, kw_only=True, slots=True)
class ConditionBalanceAtLeast:
    "The wallet's balance is at least `amount`. Held funds do not count, and an overdrawn wallet has a balance of zero."
    wallet: WalletId  # The wallet.
    token: TokenId  # The token.
    amount_minor: Amount  # The minimum balance.

@dataclass(frozen=True, kw_only=True, slots=True)
class ConditionBalanceAtMost:
    "The wallet's balance, excluding held funds, is at most `amount`."
    wallet: WalletId  # The wallet.
    token: TokenId  # The token.
    amount_minor: Amount  # The maximum balance.

@dataclass(frozen=True, kw_only=True, slots=True)
class ConditionStateIs:
    "Before this transaction, the wallet's latest state had this hash (zero if it had no state)."
    wallet: WalletId  # The wallet.
    token: TokenId  # The token.
    state: Hash  # Hash of the wallet state.

@dataclass(frozen=True, kw_only=True, slots=True)
class ConditionApproved:
    "The wallet is approved for the token."
    wallet: WalletId  # The wallet.
    token: TokenId  # The token.

@dataclass(frozen=True, kw_only=True, slots=True)
class ConditionNotBefore:
    "The block's time is at or after `time_ms`."
    time_ms: int  # Ledger time, milliseconds since 1970-01-01 UTC.

@dataclass(frozen=True, kw_only=True, slots=True)
class ConditionNotAfter:
    "The block's time is at or before `time_ms`."
    time_ms: int  # Ledger time, milliseconds since 1970-01-01 UTC.

@dataclass(frozen=True, kw_only=True, slots=True)
class ConditionRowIs:
    "Before this transaction, the row's record had this hash (zero if it was absent or deleted)."
    relation: RelationId  # The table.
    key: RowKey  # Key of the row.
    hash: Hash  # Hash of the row's record.

@dataclass(frozen=True, kw_only=True, slots=True)
class ConditionRelationIs:
    "Before this transaction, the relation's record had this hash (zero if it was absent or dropped)."
    relation: RelationId  # The table or view.
    hash: Hash  # Hash of the relation's record.

@dataclass(frozen=True, kw_only=True, slots=True)
class ConditionFeeAtMost:
    "The fee for paying or holding `amount` from the wallet is at most `max_fee`. A token's fee cannot rise within a transaction."
    wallet: WalletId  # The paying wallet.
    token: TokenId  # The token.
    amount_minor: Amount  # The amount of the payment.
    max_fee_minor: Amount  # The maximum fee.

@dataclass(frozen=True, kw_only=True, slots=True)
class ConditionUserIs:
    "Before this transaction, the user's record had this version. It rises with every change of the user's keys."
    user: UserId  # The user.
    version: int  # Version of the user's record.

@dataclass(frozen=True, kw_only=True, slots=True)
class ConditionUnchanged:
    "Before this transaction, no row of a built-in table with a key in this range had been written above `height`. It also fails if the range has more than 1,024 rows."
    table: Table  # The table. Those of user-defined tables, `rows` and `relations`, are refused.
    from_: RowKey  # The first key.
    to: RowKey  # The last key, which must not be below the first.
    height: int  # Height of the block whose state was read.

@dataclass(frozen=True, kw_only=True, slots=True)
class ConditionPolicyIs:
    "Without this transaction's changes, the token's policy in force has this digest."
    token: TokenId  # The token.
    digest: Hash  # The digest of the policy.

Condition: TypeAlias = ConditionBalanceAtLeast | ConditionBalanceAtMost | ConditionStateIs | ConditionApproved | ConditionNotBefore | ConditionNotAfter | ConditionRowIs | ConditionRelationIs | ConditionFeeAtMost | ConditionUserIs | ConditionUnchanged | ConditionPolicyIs  # A precondition, evaluated at its position in the transaction. If it does not hold, the whole transaction fails.
PendingId: TypeAlias = str  # The id of a hold. Text form `kjp1…`.

@dataclass(frozen=True, kw_only=True, slots=True)
class Leg:
    "A payment inside a bundle."
    token: TokenId  # The token.
    from_: WalletId  # Paying wallet; its owner must be a party.
    to: WalletId  # Receiving wallet.
    amount_minor: Amount  # The amount.
    reference: str = ''  # Payment reference of at most 64 bytes. It is public and permanent.
BundleId: TypeAlias = str  # The id of a bundle whose approvals are collected on the ledger. Text form `kjb1…`.

CalendarUnit: TypeAlias = Literal["days", "months"]  # A unit of the calendar.

@dataclass(frozen=True, kw_only=True, slots=True)
class RecurrenceMilliseconds:
    "A fixed interval in milliseconds."
    value: int

@dataclass(frozen=True, kw_only=True, slots=True)
class RecurrenceMonths:
    "An interval in calendar months (UTC), on the day of the month of the first date, or on the last day of a shorter month."
    value: int

@dataclass(frozen=True, kw_only=True, slots=True)
class RecurrenceLocal:
    "An interval in the calendar of a time zone, at the local time of the first date."
    unit: CalendarUnit  # The unit.
    count: int  # 1 … 3,660 days, or 1 … 120 months.
    time_zone: str  # A POSIX TZ rule, such as `JST-9`.

Recurrence: TypeAlias = RecurrenceMilliseconds | RecurrenceMonths | RecurrenceLocal  # The period of a recurring payment.

@dataclass(frozen=True, kw_only=True, slots=True)
class OnInsufficientFundsRetry:
    "Retries after `after_ms`, at most `times` times per due date, then skips that date."
    after_ms: int  # Delay before the next attempt, in milliseconds.
    times: int  # Maximum number of retries.

@dataclass(frozen=True, kw_only=True, slots=True)
class OnInsufficientFundsWait:
    "Queues the payment for netting (`Operation::NetPayments`). Allowed only for one-off payments of at most `WAITING_MAX`."
    priority: int  # If not all queued payments can settle, those with a higher priority are dropped last.

OnInsufficientFunds: TypeAlias = Literal["skip", "stop"] | OnInsufficientFundsRetry | OnInsufficientFundsWait  # The behaviour of a scheduled payment that cannot be paid when it is due.
ScheduleId: TypeAlias = str  # The id of a scheduled or recurring payment. Text form `kjs1…`.

@dataclass(frozen=True, kw_only=True, slots=True)
class FreezeTargetWallet:
    "One wallet."
    value: WalletId

@dataclass(frozen=True, kw_only=True, slots=True)
class FreezeTargetUser:
    "All wallets of a user."
    value: UserId

FreezeTarget: TypeAlias = Literal["token"] | FreezeTargetWallet | FreezeTargetUser  # The target of a freeze.

Direction: TypeAlias = Literal["incoming", "outgoing", "both"]  # The direction of the payments that a freeze blocks.
ActionId: TypeAlias = str  # The id of an administrative action. Text form `kja1…`.
PaymentId: TypeAlias = str  # The id of a payment: a posting of a transaction. Text form `<64 hexadecimal digits>-<number>`.

@dataclass(frozen=True, kw_only=True, slots=True)
class PaymentPart:
    "An amount of a payment, or of another reversible posting."
    payment: PaymentId  # The transaction and the number of the posting.
    amount_minor: Amount | None = None  # The amount. If absent, the ledger determines it when the action executes, so that a party cannot void a proposal by refunding a cent.
Date: TypeAlias = str  # A day without a time zone. Its text is `YYYY-MM-DD`, and its binary form the `u32` `YYYYMMDD`.
ClaimId: TypeAlias = str  # The id of a claim that a reversal left on a wallet. Text form `kjc1…`.

@dataclass(frozen=True, kw_only=True, slots=True)
class LossPayment:
    "A payment: first its open claims, and then what has not gone back. The operation must carry the inclusion proof of its transaction."
    value: PaymentId

@dataclass(frozen=True, kw_only=True, slots=True)
class LossClaim:
    "An open claim."
    value: ClaimId

Loss: TypeAlias = LossPayment | LossClaim  # What a seizure makes good.

@dataclass(frozen=True, kw_only=True, slots=True)
class ClosingLine:
    "A line of a closed trial balance: the accounts of one kind and category."
    account: str  # The kind of the accounts: `balance`, `reserved`, `issuance`, `netting` or `remote`.
    category: str  # The wallets' category; empty for accounts that belong to no wallet.
    debit_minor: Amount  # The sum of the debit balances.
    credit_minor: Amount  # The sum of the credit balances.

@dataclass(frozen=True, kw_only=True, slots=True)
class AdminActionIssue:
    "Mints new money. Requires the issuer role."
    token: TokenId  # The token.
    to: WalletId  # The receiving wallet.
    amount_minor: Amount  # The amount.

@dataclass(frozen=True, kw_only=True, slots=True)
class AdminActionRedeem:
    "Burns money. Requires the issuer role, and the approval of the wallet's owner."
    token: TokenId  # The token.
    from_: WalletId  # The paying wallet.
    amount_minor: Amount  # The amount.

@dataclass(frozen=True, kw_only=True, slots=True)
class AdminActionFreeze:
    "Freezes a wallet, a user or the token, beside its other freezes. Requires the freezer role."
    token: TokenId  # The token.
    target: FreezeTarget  # The target to freeze.
    direction: Direction  # The payments to block.
    until_ms: int | None = None  # Last ledger time at which the freeze applies; indefinite if absent.

@dataclass(frozen=True, kw_only=True, slots=True)
class AdminActionUnfreeze:
    "Lifts one freeze, and leaves the others of its target in force. Requires the freezer role."
    token: TokenId  # The token.
    target: FreezeTarget  # The target to unfreeze.
    freeze: ActionId  # The action that imposed the freeze.

@dataclass(frozen=True, kw_only=True, slots=True)
class AdminActionSetTerms:
    "Replaces all terms of one wallet. Requires the approver role, and to raise the credit limit also the issuer role."
    token: TokenId  # The token.
    wallet: WalletId  # The wallet.
    approved: bool  # Whether the wallet may receive payments if the token has an allow-list.
    class_: int  # The wallet's class, below `CLASSES_MAX`.
    credit_minor: Amount  # Credit limit: the maximum overdraft.
    floor_minor: Amount  # Minimum balance that must remain in the wallet.

@dataclass(frozen=True, kw_only=True, slots=True)
class AdminActionReverse:
    "Returns payments to their payers. The operation must carry the inclusion proofs of their transactions. Requires the reverser role."
    token: TokenId  # The token.
    payments: List[PaymentPart]  # The payments and fees to return; by default all that is left of each.
    trail: List[PaymentPart] = ()  # Later payments that passed the money on, if the policy follows spent funds. Each payee returns the amount in place of its payer; by default as much as that payer lacks.
    value_date: Date | None = None  # The date for which it counts in the books, not before that of any of the payments. It also requires the accountant role. If absent, it is the date of the block.
    overdraw: List[WalletId] = ()  # The wallets whose shortfall becomes an overdraft, such as a loan. They require a policy with credit, and the issuer role.

@dataclass(frozen=True, kw_only=True, slots=True)
class AdminActionSetPolicy:
    "Changes the policy within the limits of the charter. Requires the governor role, and to raise the supply cap or enable credit also the issuer role."
    token: TokenId  # The token.
    policy: Policy  # The complete new policy.

@dataclass(frozen=True, kw_only=True, slots=True)
class AdminActionSetRole:
    "Reassigns a role. Requires the governor role."
    token: TokenId  # The token.
    grant: Grant  # The role with its new holders and threshold.

@dataclass(frozen=True, kw_only=True, slots=True)
class AdminActionRecover:
    "Replaces a user's keys after a delay in which the user can veto. Requires that user's guardians."
    user: UserId  # The user.
    access: Access  # The new keys.

@dataclass(frozen=True, kw_only=True, slots=True)
class AdminActionAudit:
    "Records that a block was audited. Requires the auditor role."
    token: TokenId  # The token whose auditor signs.
    height: int  # Height of the block.
    header: Hash  # The header hash that the auditor found.

@dataclass(frozen=True, kw_only=True, slots=True)
class AdminActionSeize:
    "Takes an amount from a wallet, and from its holds as far as its balance is too small. Requires the reverser role and a seizable token."
    token: TokenId  # The token.
    from_: WalletId  # The wallet that the money is taken from.
    to: WalletId  # The receiving wallet.
    amount_minor: Amount  # The amount.
    loss: Loss | None = None  # The payment or claim that it makes good, and against which it counts. The receiving wallet must be its payer or creditor.
    value_date: Date | None = None  # The date for which it counts in the books, not before that of a payment that it makes good. It also requires the accountant role. If absent, it is the date of the block.

@dataclass(frozen=True, kw_only=True, slots=True)
class AdminActionReinstate:
    "Pays back what reversals took of payments, as after a dispute that the payee has won. What the payee only owes is cancelled instead. The operation must carry the inclusion proofs of the payments' transactions. Requires the reverser role."
    token: TokenId  # The token.
    payments: List[PaymentPart]  # The payments and fees that stand again; by default all that was reversed of each.
    value_date: Date | None = None  # The date for which it counts in the books, not before that of any of the payments. It also requires the accountant role. If absent, it is the date of the block.
    overdraw: List[WalletId] = ()  # The wallets whose shortfall becomes an overdraft, such as a loan. They require a policy with credit, and the issuer role.

@dataclass(frozen=True, kw_only=True, slots=True)
class AdminActionClosePeriod:
    "Closes the books up to a date that is over, for good, and records their trial balance. Requires the accountant role."
    token: TokenId  # The token.
    through: Date  # The last date of the period.
    height: int  # The height at which the trial balance was computed. The action fails if something was back-dated since.
    trial_balance: Hash  # The digest of the trial balance as of that date.
    lines: List[ClosingLine]  # Its lines, by account and then by category, without those that are zero.

@dataclass(frozen=True, kw_only=True, slots=True)
class AdminActionCancelClaim:
    "Cancels what is still owed on a claim. That amount stays reversed, so that it cannot go back a second time. Requires the reverser role."
    token: TokenId  # The token.
    claim: ClaimId  # The claim.

@dataclass(frozen=True, kw_only=True, slots=True)
class AdminActionBook:
    "Makes an entry of the bank's own, such as a loan, a write-off or a correction. It has no fee or limits, and can overdraw the debited wallet if the policy permits credit. Requires the issuer role, the approval of that wallet's owner, and for a value date the accountant role."
    token: TokenId  # The token.
    from_: WalletId  # The wallet that is debited.
    to: WalletId  # The wallet that is credited.
    amount_minor: Amount  # The amount.
    value_date: Date | None = None  # The date for which it counts in the books. If absent, the day on which it is executed.

@dataclass(frozen=True, kw_only=True, slots=True)
class AdminActionSetGuardians:
    "Replaces a user's guardians after their delay, in which each of them can veto. Only the operation `set_guardians` starts it."
    user: UserId  # The user.
    grant: Grant  # The new guardians. There are none if the user removes them.
    delay_ms: int  # Their delay, in milliseconds.

AdminAction: TypeAlias = AdminActionIssue | AdminActionRedeem | AdminActionFreeze | AdminActionUnfreeze | AdminActionSetTerms | AdminActionReverse | AdminActionSetPolicy | AdminActionSetRole | AdminActionRecover | AdminActionAudit | AdminActionSeize | AdminActionReinstate | AdminActionClosePeriod | AdminActionCancelClaim | AdminActionBook | AdminActionSetGuardians  # An administrative action, which requires a role.

@dataclass(frozen=True, kw_only=True, slots=True)
class Reason:
    "The justification of an administrative action."
    code: str  # 1 to 16 characters of `A`-`Z`, `0`-`9`, `_`, such as `COURT_ORDER`.
    reference: str = ''  # A case number or similar, of at most 64 bytes. It is permanent, so it must not contain personal data.

@dataclass(frozen=True, kw_only=True, slots=True)
class ActionRequest:
    "A request to perform an administrative action."
    action: AdminAction  # The action.
    reason: Reason  # The justification.
    expires_ms: int  # Deadline for further approvals, if the role requires them.

@dataclass(frozen=True, kw_only=True, slots=True)
class TokenAmount:
    "An amount of a token."
    token: TokenId  # The token.
    amount_minor: Amount  # The amount, in the token's smallest unit.

@dataclass(frozen=True, kw_only=True, slots=True)
class SupplyChange:
    "The supply of a token after a block that changed it."
    token: TokenId  # The token.
    issued_minor: Amount  # Total ever issued.
    redeemed_minor: Amount  # Total ever redeemed.

@dataclass(frozen=True, kw_only=True, slots=True)
class SubBlock:
    "The block of one sub-chain at one height."
    first_partition: int  # First partition of the sub-chain, from 0.
    last_partition: int  # Last partition of the sub-chain, at most 63.
    parents: List[Hash]  # Hashes of the previous height's sub-blocks that share a partition with this one, or of its header if the chain was not split.
    transactions: int  # Number of the block's transactions that belong to these partitions.
    transactions_root: Hash  # RFC 6962 root over the hashes of their transaction records, in block order.

@dataclass(frozen=True, kw_only=True, slots=True)
class Header:
    "A block header. Voters sign its hash."
    version: int  # `HEADER_VERSION`.
    chain: ChainId  # Chain id of the ledger.
    height: int  # Block height; 0 for the genesis block.
    parents: List[Hash]  # Hash of the previous header, followed by the hashes of its sub-blocks if this block joins them. Empty for the genesis.
    time_ms: int  # Ledger time, in milliseconds since 1970-01-01 UTC. Never earlier than a parent's time.
    producer: int  # Member number of the block's proposer.
    transactions: int  # Number of transactions, including failed ones.
    transactions_root: Hash  # RFC 6962 root over the hashes of the transaction records.
    receipts_root: Hash  # RFC 6962 root over the hashes of the receipts.
    state_root: Hash  # State root over all tables and partitions after the block.
    history_root: Hash  # RFC 6962 root over the hashes of all earlier headers, heights 0 … height − 1.
    membership_hash: Hash  # Hash of the membership that certifies the next block. It lets a light client start from this header instead of the genesis.
    fees: List[TokenAmount]  # Fees collected in the block. From protocol version 2, it omits banks' deposit tokens.
    supply: List[SupplyChange]  # The token supplies that the block changed, in ascending order of token id. From protocol version 2, it omits banks' deposit tokens.
    sub_blocks: List[SubBlock]  # The blocks of the sub-chains in order of their partitions; none unless the chain is split.
TransactionId: TypeAlias = Hash  # The digest of a transaction's body, which its author signs.

@dataclass(frozen=True, kw_only=True, slots=True)
class SpentState:
    "Hash links to a wallet state that a transaction spends and to the transaction that created that state."
    state: Hash  # Hash of the spent state. From protocol version 2, the `kanjo/spent/1` digest of that hash.
    transaction: Hash  # Hash of the record of the transaction that created the state.

@dataclass(frozen=True, kw_only=True, slots=True)
class TransactionRecord:
    "The ledger's record of a transaction. The records that the transaction creates refer to its hash."
    id: TransactionId  # Transaction id: the digest of the signed body.
    witness: Hash  # Digest of the signatures.
    height: int  # Block height.
    position: int  # Zero-based position in the block.
    time_ms: int  # Ledger time, milliseconds since 1970-01-01 UTC. It is that of the block, except that a transaction which was carried from another ledger keeps its earlier time.
    author_record: Hash  # Hash of the author's record, whose keys the signatures were verified against. Zero for self-registration and for system transactions. With several signers, it is the `hash::TAG_SIGNERS` digest of all their record hashes, the author's first.
    spent: List[SpentState]  # The spent states: first those that the operations pay from, in order of first payment, then the other changed states in row order (`stored::spent_states`). Empty for a failed transaction.

@dataclass(frozen=True, kw_only=True, slots=True)
class Receipt:
    "The result of a transaction, as committed in the receipts tree."
    id: TransactionId  # Transaction id: the digest of the signed body.
    transaction: Hash  # Hash of the transaction record.
    result: ResultCode  # The result code.
    failed_operation: int | None = None  # Zero-based index of the operation that failed.
    rows_root: Hash  # RFC 6962 root over the hashes of the new record versions.
    rows: int  # Number of new record versions.

@dataclass(frozen=True, kw_only=True, slots=True)
class StateExtra:
    "The optional amounts of a wallet state besides its balance. Omitted if all are zero."
    reserved_minor: Amount  # Amount on hold; not included in the balance.
    overdraft_minor: Amount  # Amount by which the wallet is overdrawn. If this is positive, the balance is zero.
    claims_minor: Amount  # Sum of the open claims that the wallet owes.
    day: int  # The UTC day (days since 1970-01-01) that `paid_today` refers to; zero if that amount is zero.
    paid_today_minor: Amount  # Amount paid and held on that day. Tracked only if the token has a daily limit.

@dataclass(frozen=True, kw_only=True, slots=True)
class WalletStateRecord:
    "A version of a wallet's balance in one token."
    wallet: WalletId  # The wallet.
    token: TokenId  # The token.
    version: int  # Version number, starting at 1.
    balance_minor: Amount  # The balance, excluding held funds.
    extra: StateExtra | None = None  # Held funds, overdraft, claims and daily total; `None` if all are zero.
    previous: Hash  # Hash of the previous version, or zero.
    transaction: Hash  # Hash of the record of the transaction that created this version.
    wallet_record: Hash  # Hash of the wallet's record when this version was created.
    journal: Hash  # Hash of the `StateJournal`: the postings that led to this version.

PostingKind: TypeAlias = Literal["issue", "redeem", "payment", "fee", "hold", "capture", "release", "expiry", "interest", "schedule", "bundle", "reversal", "claim", "refund", "netting", "pay_in", "pay_out", "charge", "recall", "order", "sync", "bridge", "seizure", "split", "import", "settlement", "booking", "return"]  # The rule by which money moved.
NettingId: TypeAlias = str  # The id of a netting among a set of members in one token. Text form `kjn1…`.
ClientId: TypeAlias = str  # The id of the light client that one zone keeps of another. Text form `kjz1…`.

@dataclass(frozen=True, kw_only=True, slots=True)
class AccountBalance:
    "A wallet's balance less its overdraft."
    value: WalletId

@dataclass(frozen=True, kw_only=True, slots=True)
class AccountReserved:
    "A wallet's held funds."
    value: WalletId

@dataclass(frozen=True, kw_only=True, slots=True)
class AccountNetting:
    "The funds that a netting holds for its members."
    value: NettingId

@dataclass(frozen=True, kw_only=True, slots=True)
class AccountInterbank:
    "A wallet at another bank. Money that goes there is redeemed, and money that comes from there is issued, so this is part of the issuance account."
    token: TokenId  # The other bank's token.
    wallet: WalletId  # The wallet that pays or is paid in that token.

@dataclass(frozen=True, kw_only=True, slots=True)
class AccountRemote:
    "A wallet on another ledger that has the same token. Its balance is the ledger's position towards that one."
    ledger: ClientId  # This ledger's client of the other one.
    wallet: WalletId | None = None  # The wallet. It is absent if the money is issued or redeemed there.

Account: TypeAlias = Literal["issuance", "clearing"] | AccountBalance | AccountReserved | AccountNetting | AccountInterbank | AccountRemote  # An account of the journal, in one token.
OrderId: TypeAlias = str  # The id of a payment order in a business zone. Text form `kjo1…`.
Address: TypeAlias = str  # An EVM address. Text form: `0x` and 40 hexadecimal digits. Mixed case must follow EIP-55.
BridgeId: TypeAlias = str  # The id of a bridge to an EVM chain. Text form `kjg1…`.
PaymentRequestId: TypeAlias = str  # The id of a payment request. Text form `kjr1…`.

@dataclass(frozen=True, kw_only=True, slots=True)
class InterestPeriod:
    "The days for which interest accrues. Both are included."
    first: Date  # The first day.
    last: Date  # The last day.

Side: TypeAlias = Literal["debit", "credit"]  # The side of a posting that an account is on.

@dataclass(frozen=True, kw_only=True, slots=True)
class AccruedPeriod:
    "The days for which a posting books interest, with what its reversal needs to free them again."
    period: InterestPeriod  # The days.
    side: Side  # The side whose balances bore the interest: the payee's credit, or the payer's debit.
    previous: Date | None = None  # The last day for which interest had accrued on that side before.

@dataclass(frozen=True, kw_only=True, slots=True)
class Arrival:
    "Where money from another ledger was debited."
    origin: PaymentId  # The posting on that ledger.
    refund_of: PaymentId | None = None  # For a refund, the payment on this ledger that it refunds.

@dataclass(frozen=True, kw_only=True, slots=True)
class ItemPending:
    "A hold."
    value: PendingId

@dataclass(frozen=True, kw_only=True, slots=True)
class ItemBundle:
    "A bundle."
    value: BundleId

@dataclass(frozen=True, kw_only=True, slots=True)
class ItemSchedule:
    "A schedule."
    value: ScheduleId

@dataclass(frozen=True, kw_only=True, slots=True)
class ItemAction:
    "An administrative action."
    value: ActionId

@dataclass(frozen=True, kw_only=True, slots=True)
class ItemClaim:
    "A claim."
    value: ClaimId

@dataclass(frozen=True, kw_only=True, slots=True)
class ItemPayment:
    "The payment that is refunded or returned, or that a seizure makes good."
    value: PaymentId

@dataclass(frozen=True, kw_only=True, slots=True)
class ItemOrder:
    "An order."
    value: OrderId

@dataclass(frozen=True, kw_only=True, slots=True)
class ItemContract:
    "The contract that the operation called or deployed."
    value: Address

@dataclass(frozen=True, kw_only=True, slots=True)
class ItemBridge:
    "A bridge."
    value: BridgeId

@dataclass(frozen=True, kw_only=True, slots=True)
class ItemRequest:
    "A payment request."
    value: PaymentRequestId

@dataclass(frozen=True, kw_only=True, slots=True)
class ItemPeriod:
    "The period whose interest is paid or reversed."
    value: AccruedPeriod

@dataclass(frozen=True, kw_only=True, slots=True)
class ItemArrival:
    "A debit on another ledger."
    value: Arrival

Item: TypeAlias = ItemPending | ItemBundle | ItemSchedule | ItemAction | ItemClaim | ItemPayment | ItemOrder | ItemContract | ItemBridge | ItemRequest | ItemPeriod | ItemArrival  # The object that caused a posting.

@dataclass(frozen=True, kw_only=True, slots=True)
class Posting:
    "A movement of money from one account to another. A transaction numbers its postings from 0, in order of execution."
    operation: int  # Zero-based index of the operation that caused the posting.
    kind: PostingKind  # The rule that moved the money.
    token: TokenId  # The token.
    from_: Account  # The account that is debited.
    to: Account  # The account that is credited.
    amount_minor: Amount  # The amount; never zero.
    reference: str  # The payment's reference, or empty.
    item: Item | None = None  # The object that caused the posting, if any.
    value_date: Date | None = None  # The date for which it counts in the books. If absent, that is the date of its block.

@dataclass(frozen=True, kw_only=True, slots=True)
class NumberedPosting:
    "A posting with its number in its transaction."
    number: int  # Zero-based index among all postings of the transaction.
    posting: Posting  # The posting.

@dataclass(frozen=True, kw_only=True, slots=True)
class StateEvidence:
    "Inclusion proof of a wallet state that a transaction wrote, and so of its postings."
    index: int  # Zero-based index of the state among the receipt's rows.
    path: List[Hash]  # RFC 6962 path from the state to the receipt's rows root, lowest first.
    state: WalletStateRecord  # The state after the transaction.
    postings: List[NumberedPosting]  # All postings of the transaction that touch the state, which commits to them.

@dataclass(frozen=True, kw_only=True, slots=True)
class ReversalEvidence:
    "Inclusion proof of postings of a transaction, verifiable against its block's header hash. A reversal carries one for each transaction."
    header: Header  # Header of the block.
    record: TransactionRecord  # The transaction record, which contains the position in the block.
    receipt: Receipt  # The transaction's receipt.
    path: List[Hash]  # RFC 6962 path of the receipt, lowest first. The tree has one leaf per transaction of the block.
    states: List[StateEvidence]  # Wallet states that the transaction wrote. The payer's or the payee's proves a posting, and the others can be left out.

DayCount: TypeAlias = Literal["act_365", "act_360", "act_act", "thirty_e_360"]  # The fraction of a year that a day counts for.

Rounding: TypeAlias = Literal["down", "half_up", "half_even", "up"]  # How interest is rounded to the token's smallest unit.

@dataclass(frozen=True, kw_only=True, slots=True)
class InterestTerms:
    "What determines the interest on a series of balances."
    period: InterestPeriod  # The period, of 1 … `PERIOD_DAYS_MAX` days.
    rate_ppm: int  # Annual rate, in parts per million.
    day_count: DayCount  # The day count.
    rounding: Rounding  # The rounding rule.

MemberKind: TypeAlias = Literal["executor", "witness"]  # The kind of a member.

@dataclass(frozen=True, kw_only=True, slots=True)
class Register:
    "A register of a TPM (PCR) and its value."
    number: int  # Register number: 0 … 23.
    value: Hash  # Value in the SHA-256 bank.

@dataclass(frozen=True, kw_only=True, slots=True)
class AttestorSoftware:
    "A key stored in a file, which gives no protection against the machine's owner."
    key: bytes  # Ed25519 attestation key.

@dataclass(frozen=True, kw_only=True, slots=True)
class AttestorTpm2:
    "A TPM 2.0."
    key: bytes  # P-256 attestation key: x, then y.
    registers: List[Register]  # The expected PCR values, in ascending order of register number.

Attestor: TypeAlias = AttestorSoftware | AttestorTpm2  # The public identity of a sentinel's attestor, pinned when the node was admitted. Attestation reports are verified against it.

@dataclass(frozen=True, kw_only=True, slots=True)
class NodeCertificate:
    "The identity of a node in the cluster: its name, keys and addresses."
    name: str  # Unique human-readable name.
    kind: MemberKind = 'executor'  # Executor or witness.
    vote_key: bytes  # Ed25519 key of the node's sentinel.
    transport_key: bytes  # X25519 key for connections to other nodes.
    address: str  # `host:port` for connections from other nodes.
    api: str  # URL of the node's HTTP API.
    attestor: Attestor | None = None  # The attestor of the node's sentinel. Without it, attestation reports cannot be attributed to the node.

@dataclass(frozen=True, kw_only=True, slots=True)
class Measurement:
    "A binary that nodes may run."
    binary_hash: Hash  # SHA-256 of the executable file.
    note: str  # Free-form description, such as the version and who built it.

@dataclass(frozen=True, kw_only=True, slots=True)
class Quorum:
    "A number of members and of the executors among them: those that must sign, or that did."
    signers: int  # Number of members of either kind.
    executors: int  # Number of executors among them.

@dataclass(frozen=True, kw_only=True, slots=True)
class UpgradeLock:
    "The lock of an upgrade in progress. While it is held, no other upgrade can begin, and neither the allowed binaries nor the protocol version can change."
    binary_hash: Hash  # SHA-256 of the executable file that is being rolled out, or rolled back.
    holder: str  # Who restarts the members, such as the name of the operator's machine.

@dataclass(frozen=True, kw_only=True, slots=True)
class MembershipChangeAdmit:
    "Admits a node, which stays on standby until it requests its vote."
    certificate: NodeCertificate  # Keys and addresses.

@dataclass(frozen=True, kw_only=True, slots=True)
class MembershipChangeRemove:
    "Removes a member permanently."
    member: int  # Member number.
    reason: str  # The reason for the removal.

@dataclass(frozen=True, kw_only=True, slots=True)
class MembershipChangeReadmit:
    "Returns a quarantined member to standby."
    member: int  # Member number.
    reason: str  # The cause that was found and fixed.

@dataclass(frozen=True, kw_only=True, slots=True)
class MembershipChangeAllow:
    "Adds a binary to the allow-list."
    measurement: Measurement  # The binary.

@dataclass(frozen=True, kw_only=True, slots=True)
class MembershipChangeDisallow:
    "Removes a binary from the allow-list."
    binary_hash: Hash  # SHA-256 of the executable file.

@dataclass(frozen=True, kw_only=True, slots=True)
class MembershipChangeSetFloor:
    "Sets the quorum floor."
    floor: Quorum | None = None  # The new floor. `None` restores the rule of the genesis.
    reason: str  # The reason for the change.

@dataclass(frozen=True, kw_only=True, slots=True)
class MembershipChangeBeginUpgrade:
    "Takes the upgrade lock."
    lock: UpgradeLock  # The lock.

@dataclass(frozen=True, kw_only=True, slots=True)
class MembershipChangeEndUpgrade:
    "Releases the upgrade lock."
    lock: UpgradeLock  # The lock that must be held, so that a late transaction cannot end another upgrade.

@dataclass(frozen=True, kw_only=True, slots=True)
class MembershipChangeActivateProtocol:
    "Activates a newer protocol version, which every member must support. It cannot be undone."
    version: int  # The version.

MembershipChange: TypeAlias = MembershipChangeAdmit | MembershipChangeRemove | MembershipChangeReadmit | MembershipChangeAllow | MembershipChangeDisallow | MembershipChangeSetFloor | MembershipChangeBeginUpgrade | MembershipChangeEndUpgrade | MembershipChangeActivateProtocol  # A membership change that the governors order.

@dataclass(frozen=True, kw_only=True, slots=True)
class Vote:
    "A voter's signature over a header, with its response to the block's integrity challenge."
    voter: int  # Member number of the voter.
    answer: Hash  # The response of the voter's sentinel to the block's challenge (`integrity_answer`).
    signature: bytes  # Ed25519 signature over `vote_digest`.

@dataclass(frozen=True, kw_only=True, slots=True)
class Certificate:
    "A quorum certificate: enough votes for one header to make its block final."
    epoch: int  # Epoch of the membership that voted; 0 is the genesis membership.
    votes: List[Vote]  # The votes, in ascending order of voter.

@dataclass(frozen=True, kw_only=True, slots=True)
class NoticeLeave:
    "A voter shuts down gracefully. Signed by that voter."
    member: int  # Member number.

@dataclass(frozen=True, kw_only=True, slots=True)
class NoticeRejoin:
    "A member that is on standby, left or was ejected has caught up and votes again. Signed by that member."
    member: int  # Member number.

@dataclass(frozen=True, kw_only=True, slots=True)
class NoticeEject:
    "Ejects voters that were unreachable for the configured time. Signed by a quorum of the voters, which must not include the ejected ones."
    members: List[int]  # Member numbers, in ascending order.

@dataclass(frozen=True, kw_only=True, slots=True)
class NoticeQuarantine:
    "Quarantines a voter that signed a header other than the certified one at a height of this epoch. Its own vote is the proof, so no other signature is needed."
    height: int  # The height.
    voted: Hash  # Hash of the header that the voter signed.
    vote: Vote  # The conflicting vote.
    certified: Hash  # Hash of the certified header.
    certificate: Certificate  # The certificate of that header.

@dataclass(frozen=True, kw_only=True, slots=True)
class NoticeRecover:
    "Replaces the voters after a quorum was lost for good. It has no signatures: its block is valid only with a recovery certificate, which the governors sign."
    keep: List[int]  # Numbers of the members that remain and vote, in ascending order. All others are removed.
    admit: List[NodeCertificate]  # New members, which vote at once.
    floor: Quorum | None = None  # The new quorum floor. Without it, the floor follows the size of the cluster.
    reason: str  # The reason for the recovery.
    binary: Hash | None = None  # SHA-256 of a binary to allow, because no member may be able to run an allowed one.

@dataclass(frozen=True, kw_only=True, slots=True)
class NoticeSupport:
    "A member was upgraded or rolled back, and supports other protocol versions than before. Signed by that member."
    member: int  # Member number.
    protocol: int  # The newest version that its binary supports.

Notice: TypeAlias = NoticeLeave | NoticeRejoin | NoticeEject | NoticeQuarantine | NoticeRecover | NoticeSupport  # A status change that members request for themselves or for others. The ledger verifies their signatures.

@dataclass(frozen=True, kw_only=True, slots=True)
class NoticeSignature:
    "A member's signature on a notice."
    member: int  # Member number of the signer.
    signature: bytes  # Ed25519 signature of the member's sentinel over `notice_digest`.

@dataclass(frozen=True, kw_only=True, slots=True)
class NumericBounds:
    "The declared precision and scale of a `numeric`."
    precision: int  # Total number of digits: 1 … `PRECISION_MAX`.
    scale: int  # Number of digits after the decimal point. If negative, values are multiples of a power of ten.

@dataclass(frozen=True, kw_only=True, slots=True)
class ColumnTypeNumeric:
    "`Value::Numeric`. With bounds, it is NaN or has exactly the declared decimal places."
    value: NumericBounds | None

@dataclass(frozen=True, kw_only=True, slots=True)
class ColumnTypeVarchar:
    "`Value::Text`, with an optional maximum length in code points."
    value: int | None

@dataclass(frozen=True, kw_only=True, slots=True)
class ColumnTypeChar:
    "`Value::Text` of at most this many code points, stored **without** trailing spaces."
    value: int

@dataclass(frozen=True, kw_only=True, slots=True)
class ColumnTypeTime:
    "`Value::Time`."
    value: int | None

@dataclass(frozen=True, kw_only=True, slots=True)
class ColumnTypeTimestamp:
    "`Value::Timestamp`, without a time zone."
    value: int | None

@dataclass(frozen=True, kw_only=True, slots=True)
class ColumnTypeTimestamptz:
    "`Value::Timestamp`, in UTC."
    value: int | None

@dataclass(frozen=True, kw_only=True, slots=True)
class ColumnTypeInterval:
    "`Value::Interval`."
    value: int | None

ColumnType: TypeAlias = Literal["boolean", "smallint", "integer", "bigint", "real", "double", "text", "bytea", "uuid", "date", "json", "jsonb"] | ColumnTypeNumeric | ColumnTypeVarchar | ColumnTypeChar | ColumnTypeTime | ColumnTypeTimestamp | ColumnTypeTimestamptz | ColumnTypeInterval  # The type of a column, or of the elements of an array column. The time types have an optional number of fractional digits of a second, 0 … 6.

@dataclass(frozen=True, kw_only=True, slots=True)
class ColumnDefaultExpression:
    "This SQL text, if a statement gives no value."
    value: str

@dataclass(frozen=True, kw_only=True, slots=True)
class ColumnDefaultIdentity:
    "The next value of the sequence that the column owns."
    always: bool  # `GENERATED ALWAYS`, rather than `BY DEFAULT`.

@dataclass(frozen=True, kw_only=True, slots=True)
class ColumnDefaultGenerated:
    "Always this SQL text, over the other columns."
    value: str

ColumnDefault: TypeAlias = Literal["none"] | ColumnDefaultExpression | ColumnDefaultIdentity | ColumnDefaultGenerated  # How a planner produces a column's value. The ledger generates none.
Array: TypeAlias = List["Value"]  # The elements of an array. None of them is an array, so decoding never recurses deeply.

@dataclass(frozen=True, kw_only=True, slots=True)
class ValueBoolean:
    "A boolean."
    value: bool

@dataclass(frozen=True, kw_only=True, slots=True)
class ValueInteger:
    "A smallint, integer or bigint."
    value: int

@dataclass(frozen=True, kw_only=True, slots=True)
class ValueNumeric:
    "A numeric as PostgreSQL prints it (`Decimal`), such as `-1.50` or `NaN`."
    value: str

@dataclass(frozen=True, kw_only=True, slots=True)
class ValueText:
    "Unicode text without NUL. Text is compared by its UTF-8 bytes."
    value: str

@dataclass(frozen=True, kw_only=True, slots=True)
class ValueBytes:
    "A bytea. JSON form: hexadecimal digits."
    value: bytes

@dataclass(frozen=True, kw_only=True, slots=True)
class ValueUuid:
    "A uuid. JSON form: 32 hexadecimal digits."
    value: bytes

@dataclass(frozen=True, kw_only=True, slots=True)
class ValueDate:
    "Days since 1970-01-01, proleptic Gregorian. The extremes are −infinity and infinity."
    value: int

@dataclass(frozen=True, kw_only=True, slots=True)
class ValueTimestamp:
    "Microseconds since 1970-01-01 00:00. The extremes are −infinity and infinity."
    value: int

@dataclass(frozen=True, kw_only=True, slots=True)
class ValueJson:
    "Well-formed JSON, stored verbatim."
    value: str

@dataclass(frozen=True, kw_only=True, slots=True)
class ValueFloat:
    "The bits of an IEEE 754 double-precision number. A `real` is converted exactly."
    value: int

@dataclass(frozen=True, kw_only=True, slots=True)
class ValueTime:
    "A time of day, in microseconds since midnight, up to and including 24:00."
    value: int

@dataclass(frozen=True, kw_only=True, slots=True)
class ValueInterval:
    "An interval. In comparisons a month has 30 days, and a day 24 hours."
    months: int  # Months.
    days: int  # Days.
    micros: int  # Microseconds.

@dataclass(frozen=True, kw_only=True, slots=True)
class ValueArray:
    "A one-dimensional array whose first index is 1."
    value: Array

Value: TypeAlias = Literal["null"] | ValueBoolean | ValueInteger | ValueNumeric | ValueText | ValueBytes | ValueUuid | ValueDate | ValueTimestamp | ValueJson | ValueFloat | ValueTime | ValueInterval | ValueArray  # A value of a column. `==` compares representations; SQL's equality is that of `sort_key`. JSON form of 64-bit numbers: strings.

ColumnState: TypeAlias = Literal["visible", "hidden", "dropped"]  # Whether a column is shown.

@dataclass(frozen=True, kw_only=True, slots=True)
class Column:
    "A column of a table."
    name: str  # The column name, unique among the visible columns.
    type: ColumnType  # The type of the column, or of its elements.
    is_array: bool = False  # Whether values are one-dimensional arrays.
    not_null: bool = False  # Whether the column is `NOT NULL`. The columns of the row key always are.
    default: ColumnDefault = 'none'  # The default.
    added: Value | None = None  # For a column added later, its value in rows written before that; null if absent.
    state: ColumnState = 'visible'  # Visible, hidden or dropped.
    comment: str | None = None  # The comment.

UniqueKind: TypeAlias = Literal["constraint", "primary", "index"]  # How a unique key was declared.

DateField: TypeAlias = Literal["year", "month", "day", "day_of_week"]  # A field of a date.

@dataclass(frozen=True, kw_only=True, slots=True)
class StepColumn:
    "Pushes the row's value of a column. That of a `char(n)` has no trailing spaces."
    value: int

@dataclass(frozen=True, kw_only=True, slots=True)
class StepConstant:
    "Pushes a constant."
    value: Value

@dataclass(frozen=True, kw_only=True, slots=True)
class StepCast:
    "Converts a number to an integer type, to `numeric` or to text; a boolean to `integer`; text to a text type, truncating it; a date to `timestamp`; or a `timestamp` to `date`."
    value: ColumnType

@dataclass(frozen=True, kw_only=True, slots=True)
class StepIn:
    "a IN (these constants), in three-valued logic."
    value: List[Value]

@dataclass(frozen=True, kw_only=True, slots=True)
class StepMatches:
    "Whether a regular expression matches any part of the text a."
    pattern: str  # Characters, `.`, bracket expressions, `\d`, `\s`, `\w`, `^`, `$`, groups, `|` and quantifiers, as in PostgreSQL.
    ignore_case: bool  # Whether letters match in either case.

@dataclass(frozen=True, kw_only=True, slots=True)
class StepPad:
    "The text a padded with spaces to this many characters, as pattern matching sees a `char(n)`."
    value: int

@dataclass(frozen=True, kw_only=True, slots=True)
class StepExtract:
    "A field of a date or a `timestamp`, as an integer."
    value: DateField

Step: TypeAlias = Literal["add", "subtract", "multiply", "divide", "remainder", "negate", "abs", "round", "truncate", "floor", "ceiling", "scale", "equal", "not_equal", "less", "less_equal", "greater", "greater_equal", "is_distinct", "is_null", "and", "or", "not", "case", "coalesce", "like", "char_length", "octet_length", "lower", "upper", "trim_start", "trim_end", "concatenate", "substring", "position", "cardinality", "json_type"] | StepColumn | StepConstant | StepCast | StepIn | StepMatches | StepPad | StepExtract  # One instruction of an expression. The operands are named a, b and c in the order pushed. A number is an integer or a numeric; the result is a numeric if any operand is one.
Expression: TypeAlias = List[Step]  # An expression: its steps in postfix order.

@dataclass(frozen=True, kw_only=True, slots=True)
class UniqueKey:
    "A key that no two live rows share."
    columns: List[int]  # The columns of the key.
    kind: UniqueKind = 'constraint'  # How it was declared.
    nulls_equal: bool = False  # `NULLS NOT DISTINCT`. Otherwise a key that contains a null differs from all others.
    computed: List[Expression] = ()  # Further parts of the key, which are computed from the row.
    filter: Expression | None = None  # If present, only rows for which it is true have a key.

LedgerTable: TypeAlias = Literal["users", "wallets", "tokens", "pending_payments", "bundles", "schedules", "actions", "claims"]  # A built-in ledger table that rows can reference by id. Referenced rows are kept, so such a reference cannot dangle.

@dataclass(frozen=True, kw_only=True, slots=True)
class ForeignKeyTargetRows:
    "Rows of a user-defined table."
    relation: RelationId  # The referenced table. In an operation, 0 means the table itself.
    columns: List[int]  # The columns of its row key or of a plain unique key, in that key's order.

@dataclass(frozen=True, kw_only=True, slots=True)
class ForeignKeyTargetLedger:
    "Rows of a built-in ledger table."
    value: LedgerTable

ForeignKeyTarget: TypeAlias = ForeignKeyTargetRows | ForeignKeyTargetLedger  # The target of a foreign key.

ReferentialAction: TypeAlias = Literal["no_action", "restrict", "cascade", "set_null", "set_default"]  # A referential action, which the SQL planner performs. The ledger sees only the resulting row changes and rejects any that leave a dangling reference.

@dataclass(frozen=True, kw_only=True, slots=True)
class ForeignKey:
    "A foreign key."
    columns: List[int]  # The referencing columns.
    target: ForeignKeyTarget  # The referenced table and columns.
    on_delete: ReferentialAction = 'no_action'  # What the planner does when the target is deleted.
    on_update: ReferentialAction = 'no_action'  # What the planner does when the target's key changes.

@dataclass(frozen=True, kw_only=True, slots=True)
class RuleUnique:
    "No two live rows have the same key."
    value: UniqueKey

@dataclass(frozen=True, kw_only=True, slots=True)
class RuleCheck:
    "The expression is true or null for every live row."
    expression: Expression  # A boolean expression.
    sql: str = ''  # The same as SQL text, for display.

@dataclass(frozen=True, kw_only=True, slots=True)
class RuleForeign:
    "The target of every live row exists, unless one of the columns is null."
    value: ForeignKey

Rule: TypeAlias = RuleUnique | RuleCheck | RuleForeign  # The condition of a `Constraint`.

Deferral: TypeAlias = Literal["not_deferrable", "immediate", "deferred"]  # When an SQL planner checks a constraint.

@dataclass(frozen=True, kw_only=True, slots=True)
class Constraint:
    "A table constraint other than column types and `NOT NULL`."
    name: str  # The name, unique among the table's constraints.
    rule: Rule  # What must hold.
    deferral: Deferral = 'not_deferrable'  # When planners check it. The ledger checks keys at the end of each transaction.
    comment: str | None = None  # The comment.

@dataclass(frozen=True, kw_only=True, slots=True)
class IndexKey:
    "A part of an index key: a column or an expression."
    column: int | None = None  # The column, unless this is an expression.
    expression: str | None = None  # The expression as SQL text, unless this is a column.
    descending: bool = False  # `DESC`.
    nulls_first: bool = False  # Whether nulls sort first.
    operator_class: str | None = None  # The operator class, if it is not the default one.

@dataclass(frozen=True, kw_only=True, slots=True)
class Index:
    "An index declaration for SQL planners. It enforces nothing, and the ledger stores no data for it."
    name: str  # The name, unique among the table's indexes.
    keys: List[IndexKey]  # The parts of the key.
    included: List[int] = ()  # The columns of `INCLUDE`.
    method: str | None = None  # The access method, if it is not `btree`.
    predicate: str | None = None  # The condition of a partial index, as SQL text.
    comment: str | None = None  # The comment.

@dataclass(frozen=True, kw_only=True, slots=True)
class Definition:
    "The schema of a table."
    columns: List[Column]  # Columns, 1 … `COLUMNS_MAX`.
    key: List[int]  # The columns from which `row_key` derives a row's key: those of the primary key, or a row id.
    constraints: List[Constraint] = ()  # Constraints, at most `CONSTRAINTS_MAX`.
    indexes: List[Index] = ()  # Indexes, at most `CONSTRAINTS_MAX`.

@dataclass(frozen=True, kw_only=True, slots=True)
class ViewColumn:
    "A column of a view."
    name: str  # The column name.
    comment: str | None = None  # The comment.

@dataclass(frozen=True, kw_only=True, slots=True)
class Dependency:
    "A relation that a view reads."
    relation: RelationId  # The relation.
    schema: str  # The schema by which the query names it.
    name: str  # The name by which the query names it.
    column_names: List[str] = ()  # The names by which the query knows its columns, by position; empty for those it cannot see.
    columns: List[int] = ()  # The columns read.

@dataclass(frozen=True, kw_only=True, slots=True)
class View:
    "A view. The ledger interprets none of it."
    query: str  # The query, as SQL text.
    columns: List[ViewColumn] = ()  # The columns.
    dependencies: List[Dependency] = ()  # What the query reads.

@dataclass(frozen=True, kw_only=True, slots=True)
class SequenceOwner:
    "The column that owns a sequence."
    relation: RelationId  # The table.
    column: int  # The column.

@dataclass(frozen=True, kw_only=True, slots=True)
class Sequence:
    "The options of a sequence, as in SQL's `CREATE SEQUENCE`. Planners generate the values. JSON form of the numbers: strings."
    type: ColumnType  # One of the integer types.
    start: int  # The first value.
    increment: int  # The step, which is not zero.
    min: int  # The smallest value.
    max: int  # The largest value.
    cache: int  # The declared number of values to reserve at once.
    cycle: bool = False  # Whether the sequence wraps around.
    owned_by: SequenceOwner | None = None  # The owning column. Whoever may insert into its table may advance the counter.

@dataclass(frozen=True, kw_only=True, slots=True)
class RelationKindTable:
    "A table."
    value: Definition

@dataclass(frozen=True, kw_only=True, slots=True)
class RelationKindView:
    "A view."
    value: View

@dataclass(frozen=True, kw_only=True, slots=True)
class RelationKindSequence:
    "A sequence."
    value: Sequence

RelationKind: TypeAlias = Literal["schema"] | RelationKindTable | RelationKindView | RelationKindSequence  # The kind and definition of a relation.

@dataclass(frozen=True, kw_only=True, slots=True)
class TableGrant:
    "The permissions granted on a relation."
    to: UserId | None = None  # The grantee; all users if absent.
    rights: int  # Non-zero bit set of `RIGHT_…` flags.

@dataclass(frozen=True, kw_only=True, slots=True)
class RelationChangeCreate:
    "Creates a relation owned by the author."
    schema: str  # The SQL schema.
    name: str  # The relation name.
    kind: RelationKind  # The kind and definition.

@dataclass(frozen=True, kw_only=True, slots=True)
class RelationChangeRedefine:
    "Replaces the definition. All rows must satisfy the new one when the transaction ends."
    kind: RelationKind  # The new definition (`RelationKind::check_replaces`).

@dataclass(frozen=True, kw_only=True, slots=True)
class RelationChangeSetGrants:
    "Replaces all grants."
    grants: List[TableGrant]  # At most `TABLE_GRANTS_MAX` grants in ascending order of user, with the grant to all users first.

@dataclass(frozen=True, kw_only=True, slots=True)
class RelationChangeRename:
    "Renames the relation."
    schema: str  # The new SQL schema.
    name: str  # The new name.

@dataclass(frozen=True, kw_only=True, slots=True)
class RelationChangeSetOwner:
    "Transfers ownership. A view loses its grants."
    owner: UserId  # The new owner.

@dataclass(frozen=True, kw_only=True, slots=True)
class RelationChangeSetComment:
    "Sets or removes the comment."
    comment: str | None = None  # At most `COMMENT_BYTES_MAX` bytes.

RelationChange: TypeAlias = Literal["drop"] | RelationChangeCreate | RelationChangeRedefine | RelationChangeSetGrants | RelationChangeRename | RelationChangeSetOwner | RelationChangeSetComment  # The schema change of a `define` operation.

@dataclass(frozen=True, kw_only=True, slots=True)
class RowChangeInsert:
    "Inserts a row."
    values: List[Value]  # One value for each column.

@dataclass(frozen=True, kw_only=True, slots=True)
class RowChangeUpdate:
    "Replaces a row's values. The row key must not change."
    key: RowKey  # Key of the row.
    expected: Hash  # Hash of the row's record before the transaction.
    values: List[Value]  # One value for each column.

@dataclass(frozen=True, kw_only=True, slots=True)
class RowChangeDelete:
    "Deletes a row."
    key: RowKey  # Key of the row.
    expected: Hash  # Hash of the row's record before the transaction.

RowChange: TypeAlias = RowChangeInsert | RowChangeUpdate | RowChangeDelete  # A change to one row. For optimistic concurrency control, `expected` is the hash of the row's record before the transaction, or zero if the row was absent or deleted.

@dataclass(frozen=True, kw_only=True, slots=True)
class NettingMember:
    "A member of a netting. Its index in the member list is its number."
    user: UserId  # The ledger user who posts messages, deposits and withdraws for this member.
    key: PublicKey  # Ed25519 key that signs the member's obligations.
    agreement_key: bytes  # X25519 key for key agreement with other members. JSON form: 64 hexadecimal digits.

@dataclass(frozen=True, kw_only=True, slots=True)
class NettingTimeouts:
    "The time limits of a round's phases, in milliseconds."
    gathering_ms: int  # Time limit for posting tallies.
    proving_ms: int  # Time limit for posting proofs, counted from the last change to the statement to prove.
    round_ms: int  # Time from the opening of a round to its settlement deadline, after which the next round can open.

Resource: TypeAlias = Literal["users", "wallets", "tokens", "attributes", "schedules", "pending_payments", "bundles", "proposals", "relations", "storage_bytes", "log_bytes"]  # Something of which a user may hold only a limited amount.

@dataclass(frozen=True, kw_only=True, slots=True)
class ByteRange:
    "An inclusive range of byte strings. JSON form of the bounds: hexadecimal digits."
    from_: bytes  # The lower bound.
    to: bytes  # The upper bound.

@dataclass(frozen=True, kw_only=True, slots=True)
class RowSelection:
    "A set of rows of one table, given by ranges of their keys or of their values."
    columns: List[int] = ()  # The columns whose `sort_key` the ranges refer to. If there are none, they refer to the row key.
    ranges: List[ByteRange]  # Disjoint ranges in ascending order.

@dataclass(frozen=True, kw_only=True, slots=True)
class LeaseRequest:
    "A relation to lease, or to create under a lease."
    relation: RelationId  # The relation. For a new one, the number that it must be assigned.
    expected: Hash  # Hash of the relation's record; zero for a new one.
    name: tuple[str, str] | None = None  # For a new relation, its schema and name.
    kind: RelationKind | None = None  # The definition, if the relation is new or is to be redefined.

@dataclass(frozen=True, kw_only=True, slots=True)
class StagingStepBegin:
    "Takes a lease."
    relations: List[LeaseRequest]  # The relations, in ascending order.

@dataclass(frozen=True, kw_only=True, slots=True)
class StagingStepWrite:
    "Stages row changes. Each row can be staged once."
    lease: TransactionId  # The lease.
    relation: RelationId  # The table.
    changes: List[RowChange]  # The changes.

@dataclass(frozen=True, kw_only=True, slots=True)
class StagingStepValidate:
    "Checks the next rows of all relations of the lease. Fails with `nothing_to_validate` once all are checked."
    lease: TransactionId  # The lease.
    relation: RelationId  # One of its relations.

@dataclass(frozen=True, kw_only=True, slots=True)
class StagingStepPublish:
    "Makes all staged changes visible. Later operations of the transaction name the lease's relations with a zero hash."
    lease: TransactionId  # The lease.
    relation: RelationId  # One of its relations.

@dataclass(frozen=True, kw_only=True, slots=True)
class StagingStepAbort:
    "Discards all staged changes. The owner of `relation` and operators may also do this."
    lease: TransactionId  # The lease.
    relation: RelationId  # One of its relations.

StagingStep: TypeAlias = StagingStepBegin | StagingStepWrite | StagingStepValidate | StagingStepPublish | StagingStepAbort  # The step of a `stage` operation. After the first, `lease` is the id of the transaction that began the lease, and `relation` is one of its relations.

@dataclass(frozen=True, kw_only=True, slots=True)
class LabelTargetUser:
    "A user."
    value: UserId

@dataclass(frozen=True, kw_only=True, slots=True)
class LabelTargetWallet:
    "A wallet."
    value: WalletId

@dataclass(frozen=True, kw_only=True, slots=True)
class LabelTargetOperation:
    "The payments of the earlier operation of the same transaction that has this index."
    value: int

LabelTarget: TypeAlias = LabelTargetUser | LabelTargetWallet | LabelTargetOperation  # The target of a `label` operation.

@dataclass(frozen=True, kw_only=True, slots=True)
class ClientTrust:
    "The point from which a client follows its peer, and what it demands of each certificate."
    epoch: int  # The peer's epoch.
    membership: Hash  # Hash of the record of that epoch's membership, as in a header's `membership_hash`.
    height: int  # Only headers above this height count, whether to prove rows or to freeze the client.
    required: Quorum  # The signers that every certificate needs, even if the peer lowers its own floor.
    trusting_period_ms: int  # The client expires if its newest header is older than this, in milliseconds.

@dataclass(frozen=True, kw_only=True, slots=True)
class BindingId:
    "Identifies a binding within its zone."
    owner: UserId  # The owner of the zone wallet.
    token: TokenId  # The token.

@dataclass(frozen=True, kw_only=True, slots=True)
class PayeeUser:
    "The zone wallet of this user in the same zone. The money stays in the zone."
    value: UserId

@dataclass(frozen=True, kw_only=True, slots=True)
class PayeeWallet:
    "An ordinary wallet. The money leaves the zone."
    value: WalletId

Payee: TypeAlias = PayeeUser | PayeeWallet  # The receiver of an order, by its id in the financial zone.

@dataclass(frozen=True, kw_only=True, slots=True)
class ZoneOperationAllow:
    "Allows or disallows a token in a business zone. Signed by the issuer."
    client: ClientId  # The client of the business zone.
    token: TokenId  # The token.
    allowed: bool  # If false, holders can only recall.

@dataclass(frozen=True, kw_only=True, slots=True)
class ZoneOperationBind:
    "Binds a wallet to a zone, and opens its owner's zone wallet if necessary. Signed by the owner, who thereby lets that zone spend whatever the zone wallet holds in this token."
    client: ClientId  # The client of the business zone.
    token: TokenId  # The token.
    home: WalletId  # The wallet that charges will come from and recalls will go to, until it is unbound.

@dataclass(frozen=True, kw_only=True, slots=True)
class ZoneOperationCharge:
    "Moves money from the home wallet to the zone wallet, without a fee. Signed by the owner."
    client: ClientId  # The client of the business zone.
    token: TokenId  # The token.
    owner: UserId  # The owner of both wallets.
    amount_minor: Amount  # The amount.

@dataclass(frozen=True, kw_only=True, slots=True)
class ZoneOperationRecall:
    "Moves money back to the home wallet, without a fee or the business zone's consent. Signed by the owner. A contract's money is recalled by its custodian, once the zone is out of use."
    client: ClientId  # The client of the business zone.
    token: TokenId  # The token.
    owner: UserId  # The owner of both wallets.
    amount_minor: Amount | None = None  # The amount; the whole balance if absent.

@dataclass(frozen=True, kw_only=True, slots=True)
class ZoneOperationSync:
    "Sends a sync for each of these bindings that is due, while there are free slots. Anyone may submit this."
    client: ClientId  # The client of the business zone.
    bindings: List[BindingId]  # 1 … `SYNCS_MAX` bindings.

@dataclass(frozen=True, kw_only=True, slots=True)
class ZoneOperationMirrorToken:
    "Creates the mirror of a financial zone's token. If it exists with this symbol, name and number of decimals, only sets `wallets_max`. Signed by those who register clients."
    client: ClientId  # The client of the financial zone.
    origin: TokenId  # The token's id in the financial zone.
    symbol: str  # Short name that is unique in this ledger.
    name: str  # Long name.
    decimals: int  # Decimal places, which must be those of the original.
    wallets_max: int  # Maximum number of mirror wallets in this token.

@dataclass(frozen=True, kw_only=True, slots=True)
class ZoneOperationOrder:
    "Holds mirror money and goods, and orders the financial zone to pay. Signed by the payer's mirror user and by the owners of the goods. The order's id is derived from the transaction and this operation."
    token: TokenId  # The mirror token.
    payer: UserId  # The payer, by its id in the financial zone.
    payee: Payee  # The receiver.
    amount_minor: Amount  # The amount.
    max_fee_minor: Amount = 0  # The greatest fee that the payer accepts. It is held with the amount.
    reference: str = ''  # Payment reference of at most 64 bytes. It is public and permanent in both zones.
    goods: List[Leg] = ()  # At most `GOODS_MAX` payments in this ledger's own tokens, which are made if and only if the financial zone pays.

@dataclass(frozen=True, kw_only=True, slots=True)
class ZoneOperationUnbind:
    "Recalls all that the zone wallet holds, and ends the zone's right to spend from it or pay to it. Signed by the owner, who can bind it again."
    client: ClientId  # The client of the business zone.
    token: TokenId  # The token.
    owner: UserId  # The owner of both wallets.

@dataclass(frozen=True, kw_only=True, slots=True)
class ZoneOperationAllowContracts:
    "Lets the contracts of a business zone hold a token that was allowed there. Signed by the issuer and by the owner of the custodian wallet."
    client: ClientId  # The client of the business zone.
    token: TokenId  # The token.
    custodian: WalletId  # The home wallet of all those contracts. Its freezes, approval and limits apply to them, and their money is recalled to it if the zone fails.
    contracts_max: int  # Maximum number of contracts. Those that hold the token already are not affected.

ZoneOperation: TypeAlias = ZoneOperationAllow | ZoneOperationBind | ZoneOperationCharge | ZoneOperationRecall | ZoneOperationSync | ZoneOperationMirrorToken | ZoneOperationOrder | ZoneOperationUnbind | ZoneOperationAllowContracts  # An operation on zone money. `mirror_token` and `order` are for a business zone, the others for the financial zone.

@dataclass(frozen=True, kw_only=True, slots=True)
class ContractOperationDeploy:
    "Deploys a contract. Signed by the owner of the wallet."
    from_: WalletId  # The wallet whose address is `msg.sender`.
    code: bytes  # The creation code with its arguments. JSON form: hexadecimal digits.

@dataclass(frozen=True, kw_only=True, slots=True)
class ContractOperationCall:
    "Calls a contract. A revert fails the whole transaction. Signed by the owner of the wallet."
    from_: WalletId  # The wallet whose address is `msg.sender`.
    to: Address  # The contract, or a token's facade.
    input: bytes  # The call data. JSON form: hexadecimal digits.

@dataclass(frozen=True, kw_only=True, slots=True)
class ContractOperationRegister:
    "Creates the user and the wallet of an address, unless they exist. Anyone may do so for a contract, and those who may register users for any address."
    address: Address  # The address of an Ethereum key or a contract.

@dataclass(frozen=True, kw_only=True, slots=True)
class ContractOperationEthereum:
    "A signed Ethereum transaction, as the only operation of its envelope."
    sender: Address  # The address that signed it.
    raw: bytes  # Its EIP-2718 encoding. JSON form: hexadecimal digits.

ContractOperation: TypeAlias = ContractOperationDeploy | ContractOperationCall | ContractOperationRegister | ContractOperationEthereum  # An operation on contracts.

@dataclass(frozen=True, kw_only=True, slots=True)
class BridgeSigners:
    "Those whom a bridge trusts to say what happened on the other side."
    addresses: List[Address]  # The Ethereum addresses of 1 to 16 keys, in ascending order.
    threshold: int  # How many must sign: more than half.

@dataclass(frozen=True, kw_only=True, slots=True)
class BridgeLimits:
    "The limits of one token on one bridge."
    daily_minor: Amount  # What may cross in each direction at once, and then per day. Zero pauses the token.
    minimum_minor: Amount = 0  # The smallest outbound transfer. Each one costs a relayer gas.

@dataclass(frozen=True, kw_only=True, slots=True)
class ForeignBlock:
    "A final block of a foreign chain."
    number: int  # The block number.
    hash: Hash  # The block hash.
    state_root: Hash  # The state root.
    time_s: int  # The block's time, in seconds since 1970-01-01 UTC.

@dataclass(frozen=True, kw_only=True, slots=True)
class BridgeOperationRegister:
    "Creates a bridge. Signed by as many governors as the genesis requires, or by an operator if there are no governors."
    name: str  # A unique name of 1 to 32 characters of `a`-`z`, `0`-`9` and `-`, starting with a letter.
    chain_id: int  # The EIP-155 id of the foreign chain.
    contract: Address  # The bridge contract there.
    signers: BridgeSigners  # The signers.

@dataclass(frozen=True, kw_only=True, slots=True)
class BridgeOperationSetSigners:
    "Replaces the signers. Signed like `register`."
    bridge: BridgeId  # The bridge.
    signers: BridgeSigners  # The new signers.

@dataclass(frozen=True, kw_only=True, slots=True)
class BridgeOperationAllow:
    "Lets a token cross, or changes its limits. Signed by its issuer; for a guest token, like `register`."
    bridge: BridgeId  # The bridge.
    token: TokenId  # The token.
    limits: BridgeLimits  # The limits.

@dataclass(frozen=True, kw_only=True, slots=True)
class BridgeOperationListGuest:
    "Creates the token that stands for a foreign ERC-20 or ERC-223 token. Only the bridge issues and redeems it. Signed like `register`."
    bridge: BridgeId  # The bridge.
    contract: Address  # The token's contract on the foreign chain.
    symbol: str  # Short name that is unique in this ledger.
    name: str  # Long name.
    decimals: int  # Decimal places, which must be those of the original.
    limits: BridgeLimits  # The limits.
    policy: Policy  # The token's charter, which is permanent. It can have neither credit nor a supply cap.
    grants: List[Grant] = ()  # The holders of roles other than issuer, in ascending order of role. Nobody holds a role that is not granted.

@dataclass(frozen=True, kw_only=True, slots=True)
class BridgeOperationSend:
    "Moves money into the escrow and sends it to the foreign chain. Signed by the owner of the wallet."
    bridge: BridgeId  # The bridge.
    token: TokenId  # The token.
    from_: WalletId  # Paying wallet, which also gets any refund.
    to: Address  # The receiver on the foreign chain.
    amount_minor: Amount  # The amount.
    timeout_s: int  # The transfer is refunded unless it arrives within this many seconds: 1 … 604,800.

@dataclass(frozen=True, kw_only=True, slots=True)
class BridgeOperationRelay:
    "Records a final block of the foreign chain, and handles its packets and acknowledgements. Anyone may submit this, as the only operation of a transaction."
    bridge: BridgeId  # The bridge.
    batch: bytes  # The ABI-encoded batch. JSON form: hexadecimal digits.
    signatures: bytes  # The signers' attestations, concatenated. JSON form: hexadecimal digits.

@dataclass(frozen=True, kw_only=True, slots=True)
class BridgeOperationHalt:
    "Stops all transfers, as a fork of the foreign chain does. Signed like `register`."
    bridge: BridgeId  # The bridge.

@dataclass(frozen=True, kw_only=True, slots=True)
class BridgeOperationRewind:
    "Lowers the counters of a halted bridge to the history that both sides share, by at most 128 each. Later deposits count as erased, and later acknowledgements are awaited again. Signed like `register`."
    bridge: BridgeId  # The bridge.
    received: int  # The number of inbound packets that stay received.
    finished: int  # The number of outbound packets that stay finished.

@dataclass(frozen=True, kw_only=True, slots=True)
class BridgeOperationResume:
    "Ends a halt. Signed like `register`."
    bridge: BridgeId  # The bridge.
    head: ForeignBlock  # The final block of the foreign chain from which all later ones must descend.

@dataclass(frozen=True, kw_only=True, slots=True)
class BridgeOperationCover:
    "Makes good a shortfall: pays into the escrow, or redeems a guest token. Signed by the owner of the wallet, who gets nothing in return."
    bridge: BridgeId  # The bridge.
    token: TokenId  # The token.
    from_: WalletId  # Paying wallet.
    amount_minor: Amount  # The amount, which is at most the shortfall.

@dataclass(frozen=True, kw_only=True, slots=True)
class BridgeOperationClaim:
    "Pays the unclaimed refund of an outbound transfer to its sender. Anyone may submit this."
    bridge: BridgeId  # The bridge.
    sequence: int  # The number of the transfer.

BridgeOperation: TypeAlias = BridgeOperationRegister | BridgeOperationSetSigners | BridgeOperationAllow | BridgeOperationListGuest | BridgeOperationSend | BridgeOperationRelay | BridgeOperationHalt | BridgeOperationRewind | BridgeOperationResume | BridgeOperationCover | BridgeOperationClaim  # An operation on a bridge.

@dataclass(frozen=True, kw_only=True, slots=True)
class PortionAmountMinor:
    "Exactly this amount."
    value: Amount

@dataclass(frozen=True, kw_only=True, slots=True)
class PortionShare:
    "A fraction of the total, such as 1/3, or 25/1000 for 2.5 %."
    numerator: int  # At least 1.
    denominator: int  # At least the numerator. The shares of a split need a common denominator below 2^32.

Portion: TypeAlias = Literal["remainder"] | PortionAmountMinor | PortionShare  # How much of a split one payee receives.

@dataclass(frozen=True, kw_only=True, slots=True)
class SplitPart:
    "A payee of a split."
    to: WalletId  # Receiving wallet.
    portion: Portion  # How much it receives.

@dataclass(frozen=True, kw_only=True, slots=True)
class ImportedEntry:
    "An entry of a wallet in the ledger from which it is moved in."
    date: Date  # The value date.
    side: Side  # `credit` if money arrived in the wallet, `debit` if it left.
    amount_minor: Amount  # The amount.
    reference: str = ''  # Reference of at most 64 bytes. It is public and permanent.

@dataclass(frozen=True, kw_only=True, slots=True)
class SettlementModeConfidential:
    "In this confidential netting. The banks' terminals record the obligations, and the creditor confirms what a round has settled."
    value: NettingId

SettlementMode: TypeAlias = Literal["immediate", "netting"] | SettlementModeConfidential  # How one bank pays what it owes another.

@dataclass(frozen=True, kw_only=True, slots=True)
class InterbankTerms:
    "What a bank has agreed to with another. Payments need both banks' terms, with the same settlement token and mode."
    enabled: bool  # If false, only reversals pass, in either direction. What is owed can still be settled.
    limit_minor: Amount  # The most that the other bank may owe this one, net, beyond what it has prefunded; at most 2¹⁰⁶. With immediate settlement, it limits each payment. In a confidential netting, nothing is offset against it. Reversals can use twice this amount.
    settlement_token: TokenId  # The token in which the banks settle.
    wallet: WalletId  # The wallet from and to which this bank settles.
    mode: SettlementMode  # How the banks settle.

@dataclass(frozen=True, kw_only=True, slots=True)
class Origin:
    "The ledger from which another was carried."
    chain: ChainId  # Its chain id.
    height: int  # The height of its last block that was carried.
    header: Hash  # The hash of that block's header.
    export: Hash  # The SHA-256 of the export's `ledger.jsonl`.

@dataclass(frozen=True, kw_only=True, slots=True)
class UserRecord:
    "A version of a user."
    id: UserId  # The user id.
    version: int  # Version number, starting at 1.
    access: Access  # The user's keys.
    sponsor: UserId  # The user who registered this one; the user itself if self-registered or created by the genesis.
    previous: Hash  # Hash of the previous version, or zero.
    transaction: Hash  # Hash of the record of the transaction that created this version.

@dataclass(frozen=True, kw_only=True, slots=True)
class WalletRecord:
    "A version of a wallet."
    id: WalletId  # The wallet id.
    version: int  # Version number, starting at 1.
    owner: UserId  # The user who owns the wallet.
    number: int  # Wallet number among the owner's wallets.
    previous: Hash  # Hash of the previous version, or zero.
    transaction: Hash  # Hash of the record of the transaction that created this version.
    owner_record: Hash  # Hash of the owner's record when this version was created.

@dataclass(frozen=True, kw_only=True, slots=True)
class ScheduledPolicy:
    "A policy change that has been announced but is not in force yet."
    policy: Policy  # The new policy.
    from_ms: int  # Ledger time at which it takes effect.

@dataclass(frozen=True, kw_only=True, slots=True)
class TokenRules:
    "The policies of a token. A token with the default charter has none."
    charter: Policy  # The policy at creation, which bounds every later policy.
    policy: Policy  # The policy in force, unless `coming` has taken effect.
    scheduled_policy: ScheduledPolicy | None = None  # An announced policy change.
    credit_minor: Amount  # The credit outstanding: for each wallet, the greater of its credit limit and its overdraft.
    credit_peak_minor: Amount  # The highest that `credit` has been.

@dataclass(frozen=True, kw_only=True, slots=True)
class TokenRecord:
    "A version of a token."
    id: TokenId  # The token id.
    version: int  # Version number, starting at 1.
    symbol: str  # Short unique name.
    name: str  # Long name.
    decimals: int  # Decimal places.
    issuer: UserId  # The user who issues and redeems the token.
    issued_minor: Amount  # Total ever issued.
    redeemed_minor: Amount  # Total ever redeemed.
    rules: TokenRules | None = None  # Charter and policy; absent if the charter is the default policy.
    previous: Hash  # Hash of the previous version, or zero.
    transaction: Hash  # Hash of the record of the transaction that created this version.
    issuer_record: Hash  # Hash of the issuer's record when this version was created.

@dataclass(frozen=True, kw_only=True, slots=True)
class Links:
    "Version and hash links of a record."
    version: int  # Version number, starting at 1.
    previous: Hash  # Hash of the previous version, or zero.
    transaction: Hash  # Hash of the record of the transaction that created this version.

@dataclass(frozen=True, kw_only=True, slots=True)
class PendingStatusPosted:
    "It ended with a capture. This amount was paid in all, and the rest was released."
    amount_minor: Amount  # The sum of all captures.

PendingStatus: TypeAlias = Literal["open", "voided", "expired"] | PendingStatusPosted  # The status of a hold.

@dataclass(frozen=True, kw_only=True, slots=True)
class PendingRecord:
    "A hold: money that is set aside for a later payment."
    id: PendingId  # The id of the hold.
    links: Links  # Version and hash links.
    token: TokenId  # The token.
    from_: WalletId  # Paying wallet.
    to: WalletId  # Receiving wallet.
    amount_minor: Amount  # The amount after all increases and decreases, including what has been captured.
    fee_minor: Amount  # The additional amount for the fee, including what has been paid.
    created_ms: int  # Ledger time of creation.
    expires_ms: int  # Last ledger time at which the payment can be captured.
    agent: UserId | None = None  # The user who may capture or release the hold; the receiving wallet's owner if absent.
    chain: PendingId  # The first payment of its chain; its own id if it is not linked.
    members: List[PendingId]  # The other payments of the chain. Set only in the first payment.
    reference: str  # Payment reference.
    status: PendingStatus  # The current status.
    tolerance_minor: Amount  # How much the last capture may exceed what is on hold.
    captured_minor: Amount  # The part of `amount` that has been captured.
    fee_paid_minor: Amount  # The part of `fee` that has been paid.
    counted_minor: Amount  # The part of `amount` that was set aside on the day of `counted_ms`, and so counts towards the payer's limit for that day.
    counted_ms: int  # Ledger time at which money was last set aside.
    changes: int  # Number of changes after which it stayed open.
    disputed: bool  # Whether the payer revoked its standing authority between the first version and this one.
    taken_minor: Amount  # How much seizures and reversals have taken of what was on hold, without its fee.

@dataclass(frozen=True, kw_only=True, slots=True)
class BundleParty:
    "A party to an on-ledger bundle."
    user: UserId  # The user.
    agreed: bool  # Whether the party has agreed.

BundleStatus: TypeAlias = Literal["open", "done", "declined", "expired"]  # The status of a bundle.

@dataclass(frozen=True, kw_only=True, slots=True)
class BundleRecord:
    "An atomic multi-party payment whose approvals are collected on the ledger."
    id: BundleId  # The bundle id.
    links: Links  # Version and hash links.
    proposer: UserId  # The user who proposed the bundle.
    parties: List[BundleParty]  # All parties, including the proposer, in ascending order of id.
    conditions: List[Condition]  # The conditions that must hold when the last party agrees.
    legs: List[Leg]  # The payments, in execution order.
    expires_ms: int  # Last ledger time at which a party can agree.
    status: BundleStatus  # The current status.

@dataclass(frozen=True, kw_only=True, slots=True)
class ScheduleAttempt:
    "One attempt to make a scheduled payment."
    due_ms: int  # The due date, as ledger time.
    at_ms: int  # Ledger time of the attempt.
    result: ResultCode  # The result of the attempt.

ScheduleStatus: TypeAlias = Literal["active", "ended", "stopped", "cancelled", "waiting"]  # The status of a scheduled payment.

@dataclass(frozen=True, kw_only=True, slots=True)
class ScheduleRecord:
    "A one-off or recurring scheduled payment."
    id: ScheduleId  # The schedule id.
    links: Links  # Version and hash links.
    payer: UserId  # The owner of the paying wallet.
    token: TokenId  # The token.
    from_: WalletId  # Paying wallet.
    to: WalletId  # Receiving wallet.
    amount_minor: Amount  # Amount of each payment.
    first_ms: int  # First due date, as ledger time.
    every: Recurrence | None = None  # The period; absent for a one-off payment.
    times: int | None = None  # Total number of due dates; unlimited if absent.
    on_insufficient_funds: OnInsufficientFunds  # The behaviour when a payment cannot be made.
    reference: str  # Payment reference.
    date: int  # Zero-based index of the current due date.
    tries: int  # Number of attempts made for the current due date.
    failures: int  # Number of failed attempts since the last successful payment.
    next_ms: int  # Ledger time of the next attempt.
    paid: int  # Number of successful payments.
    last_attempt: ScheduleAttempt | None = None  # The latest attempt.
    status: ScheduleStatus  # The current status.

@dataclass(frozen=True, kw_only=True, slots=True)
class ScopeToken:
    "A token."
    value: TokenId

@dataclass(frozen=True, kw_only=True, slots=True)
class ScopeUser:
    "A user, for the guardian role."
    value: UserId

Scope: TypeAlias = ScopeToken | ScopeUser  # The object that a role applies to.

@dataclass(frozen=True, kw_only=True, slots=True)
class AuthorityRecord:
    "The holders of a role."
    scope: Scope  # The token or user that the role applies to.
    role: Role  # The role.
    links: Links  # Version and hash links.
    holders: List[UserId]  # The holders, in ascending order.
    threshold: int  # Number of holders who must approve an action.
    delay_ms: int  # Delay between approval and execution of an action, in milliseconds. Zero except for guardians.

@dataclass(frozen=True, kw_only=True, slots=True)
class ActionStatusWaiting:
    "Approved; `finish_action` can execute it from this ledger time on."
    value: int

ActionStatus: TypeAlias = Literal["proposed", "done", "rejected", "expired"] | ActionStatusWaiting  # The status of an administrative action.

@dataclass(frozen=True, kw_only=True, slots=True)
class ActionRecord:
    "An administrative action with its approvals and outcome, which serves as the audit trail."
    id: ActionId  # The action id.
    links: Links  # Version and hash links.
    action: AdminAction  # The action.
    reason: Reason  # The justification.
    maker: UserId  # The user who proposed the action.
    approved_by: List[UserId]  # The holders who approved, in order of approval, including the maker.
    rejected_by: UserId | None = None  # The user who rejected the action, if any.
    expires_ms: int  # Last ledger time at which holders can approve.
    authority: Hash  # Hash of the authority record before the action's latest change. Zero if the issuer holds the role by default, or if the token was created in the same transaction.
    token_record: Hash  # Hash of the token record, with its policy, before the action's latest change. Zero for actions on users.
    replaces: Hash  # Digest of the terms, policy or role that the action replaces, as they were when it was proposed. It cannot be approved once they have changed. Zero for other actions.
    status: ActionStatus  # The current status.

@dataclass(frozen=True, kw_only=True, slots=True)
class TermsRecord:
    "The terms that the approver set for a wallet in one token."
    wallet: WalletId  # The wallet.
    token: TokenId  # The token.
    links: Links  # Version and hash links.
    approved: bool  # Whether the wallet may receive payments if the token has an allow-list.
    class_: int  # The wallet's class.
    credit_minor: Amount  # Credit limit: the maximum overdraft.
    floor_minor: Amount  # Minimum balance that must remain in the wallet.
    action: ActionId  # The action that set these terms.

@dataclass(frozen=True, kw_only=True, slots=True)
class Freeze:
    "One freeze. It ends only when it is lifted or expires."
    action: ActionId  # The action that imposed it, which identifies it and holds its reason.
    direction: Direction  # The payments that are blocked.
    until_ms: int | None = None  # Last ledger time at which the freeze applies; indefinite if absent.

@dataclass(frozen=True, kw_only=True, slots=True)
class FreezeRecord:
    "The freezes of a target. The target can read and prove this row, so it holds no reason."
    token: TokenId  # The token.
    target: FreezeTarget  # The target.
    links: Links  # Version and hash links.
    freezes: List[Freeze]  # The freezes that have not been lifted, oldest first. Some may have expired.
    action: ActionId  # The action that created this version.

@dataclass(frozen=True, kw_only=True, slots=True)
class ReversalMove:
    "The effect on one wallet of reversing one transaction."
    wallet: WalletId  # The wallet.
    taken_minor: Amount  # Amount that the transaction had credited to the wallet and that is clawed back.
    given_minor: Amount  # Amount that the transaction had debited from the wallet and that is refunded.

@dataclass(frozen=True, kw_only=True, slots=True)
class ReversalRecord:
    "The link from a transaction to the action that reversed payments of it in one token, for proofs. No rule reads it: what has gone back of a payment is in its `RefundRecord`."
    original: TransactionId  # The original transaction.
    token: TokenId  # The token.
    links: Links  # Version and hash links.
    original_record: Hash  # Hash of the original transaction's record; zero in a version carried from another ledger.
    token_record: Hash  # Hash of the token record, with its policy, before the reversal.
    action: ActionId  # The action that ordered the latest reversal, which records the authority and the reason.
    moves: List[ReversalMove]  # The effect of all reversals on each wallet, less what was reinstated.

@dataclass(frozen=True, kw_only=True, slots=True)
class ClaimRecord:
    "A debt that a wallet owes after a reversal."
    id: ClaimId  # The claim id.
    links: Links  # Version and hash links.
    token: TokenId  # The token.
    debtor: WalletId  # The wallet that owes.
    creditor: WalletId  # The wallet that is owed.
    amount_minor: Amount  # The original amount.
    paid_minor: Amount  # Amount repaid so far.
    action: ActionId  # The reversal action that created the claim.
    cancelled_minor: Amount  # The amount that is no longer owed, because it was cancelled, seized or reinstated.
    payment: PaymentId | None = None  # The payment that the debtor must return. It is absent if the debtor got the money through other payments of the same reversal.

@dataclass(frozen=True, kw_only=True, slots=True)
class AttributeRecord:
    "A salted commitment to a personal attribute of a user. The attribute itself is stored off the ledger."
    user: UserId  # The user.
    name: str  # Name, such as `legal_name`.
    links: Links  # Version and hash links.
    commitment: Hash  # `money::attribute_commitment`.
    custodian: UserId  # The user who stores the attribute and reports its erasure.
    erased_ms: int | None = None  # Ledger time at which the custodian declared the attribute erased.

MemberStatus: TypeAlias = Literal["voting", "standby", "left", "ejected", "quarantined", "removed"]  # The status of a member.

@dataclass(frozen=True, kw_only=True, slots=True)
class Member:
    "A member and its status."
    certificate: NodeCertificate  # Keys and addresses.
    status: MemberStatus  # The member's status.
    since_epoch: int  # The epoch since which the member has had this status.
    reason: str  # The reason for the status; may be empty.
    protocol: int  # The newest protocol version that the member supports, as it last announced.

FinalityMode: TypeAlias = Literal["majority", "byzantine"]  # The fault model of certificates. The genesis fixes it for the life of the ledger.

@dataclass(frozen=True, kw_only=True, slots=True)
class QuorumRules:
    "The quorum rules of one epoch. `Membership::quorum` applies them."
    finality: FinalityMode  # The finality mode of the genesis.
    floor: Quorum  # The minimum for every certificate of this epoch.
    base: Quorum | None = None  # The value at which the floor was last set, if it follows the size of the cluster; removals do not take it lower. `None` for a fixed floor.

@dataclass(frozen=True, kw_only=True, slots=True)
class Membership:
    "The membership of one epoch."
    epoch: int  # The epoch; 0 is the genesis membership.
    links: Links  # Hash links. Each epoch has its own row, so this is version 1 with no previous version.
    height: int  # Height of the block that created this membership. It applies to the blocks above.
    members: List[Member]  # All current and former members, indexed by member number.
    measurements: List[Measurement]  # The binaries that nodes may run. If empty, binaries are not checked.
    rules: QuorumRules  # The finality mode and the quorum floor.
    protocol: int  # The protocol version of the blocks above.
    upgrade: UpgradeLock | None = None  # The upgrade in progress, if there is one.

@dataclass(frozen=True, kw_only=True, slots=True)
class LeaseStateIndexing:
    "The rows from this key on are still to be indexed for new constraints."
    value: RowKey

@dataclass(frozen=True, kw_only=True, slots=True)
class LeaseStateChecking:
    "The rows from this key on are still to be checked."
    value: RowKey

LeaseState: TypeAlias = Literal["writing", "checked", "published", "aborted"] | LeaseStateIndexing | LeaseStateChecking  # The progress of a lease in one relation.

@dataclass(frozen=True, kw_only=True, slots=True)
class Lease:
    "One relation's part of a lease. While it exists, nobody else changes the relation's rows."
    id: TransactionId  # The transaction that began the lease.
    holder: UserId  # The author of that transaction, who must sign all further steps.
    tag: int  # The tag of the staged rows: the version of the relation's record that began the lease.
    relations: List[RelationId]  # All relations of the lease, in ascending order. They are published or aborted together.
    expires_ms: int | None = None  # In the first of those, the ledger time at which the lease is aborted.
    kind: RelationKind  # While the lease is open, the definition that the relation has once it is published.
    checks_all: bool  # Whether the rows that are not staged must be validated against that definition.
    has_rows: bool  # Whether any row was staged.
    has_replaced: bool  # Whether any staged row replaces a live one.
    state: LeaseState  # The progress.

@dataclass(frozen=True, kw_only=True, slots=True)
class Purge:
    "The progress of cleaning up a table's rows, which the ledger does in steps."
    from_: RowKey  # All rows below this key are done.
    due_ms: int  # Ledger time from which the next step is due.

@dataclass(frozen=True, kw_only=True, slots=True)
class RelationRecord:
    "A version of a relation."
    number: RelationId  # The relation id, assigned in order of creation from 1.
    links: Links  # Version and hash links.
    schema: str  # The SQL schema that contains the relation.
    name: str  # Name, unique in its schema among relations that are not dropped.
    owner: UserId  # The owner, who may alter the relation and has all permissions.
    creator: UserId  # The user who created the relation, whose quota holds it.
    kind: RelationKind  # The kind and definition.
    grants: List[TableGrant]  # Grants in ascending order of user, with the grant to all users first.
    comment: str | None = None  # The comment.
    dropped: bool  # Whether the relation does not exist: it was dropped, or the lease that creates it has not been published. Its definition is then empty.
    lease: Lease | None = None  # The lease under which changes are staged.
    purge: Purge | None = None  # The progress of cleaning up the rows after a drop or a lease.

@dataclass(frozen=True, kw_only=True, slots=True)
class ReplacedRow:
    "The live row that a staged version replaces."
    writer: UserId  # The author of the values.
    values: List[Value]  # The values.
    references: List[Hash]  # The hash links.

@dataclass(frozen=True, kw_only=True, slots=True)
class RowOriginStaged:
    "Under a lease. It takes effect if and when that is published."
    tag: int  # The lease's tag.
    replaced: ReplacedRow | None = None  # The live row that it replaces.

RowOrigin: TypeAlias = Literal["direct", "confirmed", "restored"] | RowOriginStaged  # How a row version came about.

@dataclass(frozen=True, kw_only=True, slots=True)
class RowRecord:
    "A version of a row."
    relation: RelationId  # The table.
    key: RowKey  # The `row_key`.
    links: Links  # Version and hash links.
    writer: UserId  # The author of the values, whose storage quota holds them.
    values: List[Value] | None = None  # Values by column, without the columns that were added later. `None` marks a deleted row. Readers use `RowRecord::visible`, because these may be unpublished.
    references: List[Hash]  # Hash links: the table's record, then the row that each foreign key references, in constraint order (zero if none).
    origin: RowOrigin  # How this version came about.

@dataclass(frozen=True, kw_only=True, slots=True)
class NettingRecord:
    "A netting and its latest round."
    id: NettingId  # The netting id.
    links: Links  # Version and hash links.
    token: TokenId  # The token.
    roster: Hash  # Digest of the context and the members. Signatures between members are bound to it.
    context: Hash  # Digest of the members' off-ledger agreement.
    members: int  # Number of members.
    timeouts: NettingTimeouts  # Time limits of each round.
    held_minor: Amount  # Total funds of all members.
    round: int  # Number of rounds opened so far.
    opened_ms: int  # Ledger time at which the latest round opened.
    message_counts: List[int]  # Number of messages that each member has posted in the latest round.
    settled: int  # Number of settlements so far.
    settlement: Hash  # Root over the content of the latest settlement; zero if there is none.
    excluded: List[int]  # The members that the token's rules have excluded from the latest round, in ascending order.
    wound_down_ms: int | None = None  # Ledger time at which the issuer wound the netting down, if it has.
Commitment: TypeAlias = bytes  # A hidden amount: a Pedersen commitment on ristretto255. JSON form: 64 hexadecimal digits.

@dataclass(frozen=True, kw_only=True, slots=True)
class SettledObligations:
    "The settled part of one member's obligations to another."
    to: int  # Number of the creditor member.
    count: int  # Number of settled obligations.
    total: Commitment  # Commitment to their sum.

@dataclass(frozen=True, kw_only=True, slots=True)
class EncryptedOpening:
    "The amount and blinding factor of a member's balance, encrypted with the member's own key, so that it can recover them from the ledger."
    nonce: Commitment  # The balance after the member's latest settlement. Zero before the first one, when nothing is encrypted.
    amount: int  # The amount plus a key stream, modulo 2⁶⁴. The ledger adds deposits and subtracts withdrawals.
    blinding: bytes  # The blinding factor XOR a key stream. JSON form: 64 hexadecimal digits.

@dataclass(frozen=True, kw_only=True, slots=True)
class NettingAccount:
    "A member's account in a netting."
    netting: NettingId  # The netting.
    number: int  # The member's number.
    links: Links  # Version and hash links.
    member: NettingMember  # The member's user and keys.
    balance: Commitment  # Commitment to the member's balance.
    settled_obligations: List[SettledObligations]  # The member's settled obligations, in ascending order of creditor.
    wallet: WalletId  # The only wallet that the member pays in from and out to: its user's wallet number 0. The token's rules for this wallet apply to the hidden balance too.
    opening: EncryptedOpening  # The opening of `balance`, which only the member can decrypt.

@dataclass(frozen=True, kw_only=True, slots=True)
class NettingLimit:
    "A cap on a wallet's net outflow through the netting of queued payments, cumulative since it was set."
    token: TokenId  # The token.
    from_: WalletId  # The wallet that the limit applies to.
    to: WalletId | None = None  # The counterparty of a bilateral limit; absent for a multilateral limit.
    links: Links  # Version and hash links.
    max_amount_minor: Amount | None = None  # The limit as set; `None` if it was lifted.
    remaining_minor: Amount  # The remaining allowance: the limit minus payments made since, plus payments received.

@dataclass(frozen=True, kw_only=True, slots=True)
class Quotas:
    "One amount for each `Resource`: either limits or usage."
    users: int  # Other users that the user has registered.
    wallets: int  # Wallets opened and not closed, not counting any user's wallet number 0.
    tokens: int  # Tokens created.
    attributes: int  # Attributes in the user's custody that are not erased.
    schedules: int  # Active schedules that pay from the user's wallets.
    pending_payments: int  # Open holds from the user's wallets.
    bundles: int  # Open bundles that the user proposed.
    proposals: int  # Undecided administrative actions that the user proposed.
    relations: int  # Tables and views that the user created and that are not dropped.
    storage_bytes: int  # Estimated memory, in bytes, of the user's open items, attributes and table rows.
    log_bytes: int  # Bytes that the user's failed and other chargeable transactions have added to the log. Usage falls by the limit in every hour.

@dataclass(frozen=True, kw_only=True, slots=True)
class QuotaOverride:
    "A limit that an operator set for one user in place of the genesis default."
    resource: Resource  # The resource.
    limit: int  # The limit, at most `QUOTA_MAX`.

@dataclass(frozen=True, kw_only=True, slots=True)
class QuotaRecord:
    "A user's usage and individual limits. A user who never had either has no such record."
    user: UserId  # The user.
    links: Links  # Version and hash links.
    used: Quotas  # The current usage.
    overrides: List[QuotaOverride]  # The individual limits, in ascending order of resource.
    log_charged_ms: int  # The ledger time as of which the usage of `log_bytes` is stated; 0 if there was none yet.

@dataclass(frozen=True, kw_only=True, slots=True)
class SuspensionRecord:
    "The latest suspension or resumption of a user."
    user: UserId  # The user.
    links: Links  # Version and hash links.
    suspended: bool  # Whether the user is suspended; `false` after it was resumed.
    since_ms: int  # Ledger time of the change.
    operator: UserId  # The operator who made the change.
    reason: Reason  # The justification.

@dataclass(frozen=True, kw_only=True, slots=True)
class LabelSubjectUser:
    "A user."
    value: UserId

@dataclass(frozen=True, kw_only=True, slots=True)
class LabelSubjectWallet:
    "A wallet."
    value: WalletId

@dataclass(frozen=True, kw_only=True, slots=True)
class LabelSubjectPayment:
    "The payments of one operation."
    transaction: TransactionId  # The transaction.
    operation: int  # Zero-based index of the operation.

LabelSubject: TypeAlias = LabelSubjectUser | LabelSubjectWallet | LabelSubjectPayment  # A user, wallet or payment that has a label.

@dataclass(frozen=True, kw_only=True, slots=True)
class LabelRecord:
    "The label of a user or wallet. The label of a payment stays in its transaction."
    subject: LabelSubject  # The user or wallet.
    links: Links  # Version and hash links.
    namespace: UserId  # The user who set the label.
    external_id: str | None = None  # The subject's id in that user's own systems.
    category: str | None = None  # The category, such as `merchant`.
    metadata: Mapping[str, str]  # Free-form pairs.

@dataclass(frozen=True, kw_only=True, slots=True)
class ExternalIdRecord:
    "The permanent assignment of an external id."
    namespace: UserId  # The user who assigned the id.
    external_id: str  # The external id.
    links: Links  # Version and hash links.
    subject: LabelSubject  # What the id names.

@dataclass(frozen=True, kw_only=True, slots=True)
class RefundRecord:
    "All that has gone back of one payment, or of another posting such as a fee. One of which nothing ever went back has no such record."
    payment: PaymentId  # The payment.
    links: Links  # Version and hash links.
    token: TokenId  # The token.
    payer: WalletId  # The wallet that made the payment.
    payee: WalletId  # The wallet that received the payment.
    paid_minor: Amount  # The amount of the payment, without its fee. It is zero if the payee's ledger returned it.
    refunded_minor: Amount  # The sum of its refunds, without those that were reversed.
    reversed_minor: Amount  # The sum of its reversals, also along a trail, without what was reinstated.
    seized_minor: Amount  # The sum of the seizures that made it good. With `refunded` and `reversed`, at most `paid`.
    unrecovered_minor: Amount  # The part of `reversed` that the payee has not paid: its open claims, and cancelled ones.
    claims: List[ClaimId]  # Its open claims, oldest first.

@dataclass(frozen=True, kw_only=True, slots=True)
class ClosureRecord:
    "The closure of a wallet. A wallet that was never closed has no such record."
    wallet: WalletId  # The wallet.
    links: Links  # Version and hash links.
    closed: bool  # Whether the wallet is closed; `false` after a reversal has returned money to it.
    since_ms: int  # Ledger time of the change.

@dataclass(frozen=True, kw_only=True, slots=True)
class ClientRecord:
    "The light client of another zone, with the counters of the packets sent to it."
    id: ClientId  # The client id.
    links: Links  # Version and hash links.
    name: str  # This ledger's unique name for the peer, such as `retail`.
    peer: ChainId  # Chain id of the peer.
    counterparty: ClientId  # The id of the peer's client of this ledger.
    trust: ClientTrust  # What is trusted. Its epoch and membership advance with the peer's.
    height: int  # Height of the newest verified header; the trusted height before the first.
    header: Hash  # Hash of that header; zero before the first.
    updated_ms: int  # The start of the trusting period: the time of that header, or of the registration or revival if that is later.
    frozen_height: int | None = None  # The height at which the peer certified two headers, if the client is frozen.
    slots: int  # Maximum number of packets in flight to the peer.
    slots_used: int  # All slots that have ever held a packet are below this number.
    next_slot: int  # The slot that the next packet tries first.
    next_sequence: int  # The sequence of the next packet, starting at 1.
    in_flight: int  # Number of packets sent and neither acknowledged nor timed out.
    received: int  # Number of packets received from the peer.

@dataclass(frozen=True, kw_only=True, slots=True)
class Payload:
    "What one application sends to another."
    source_port: str  # The sending application.
    destination_port: str  # The receiving application.
    version: str  # The version of the application's protocol.
    encoding: str  # The encoding of `value`, as a media type.
    value: bytes  # The application's data. JSON form: hexadecimal digits.

@dataclass(frozen=True, kw_only=True, slots=True)
class Packet:
    "An IBC v2 packet with one payload."
    sequence: int  # The packet's number among those of its source client, starting at 1.
    source_client: ClientId  # The sender's client of the receiver.
    destination_client: ClientId  # The receiver's client of the sender.
    timeout_s: int  # The receiver's ledger time from which the packet can no longer be received, in seconds since 1970-01-01 UTC.
    payload: Payload  # The content.

@dataclass(frozen=True, kw_only=True, slots=True)
class Acknowledgement:
    "The receiving application's answer to a packet."
    result: ResultCode  # `ok`, or the reason why the packet was refused and had no effect.
    value: bytes  # The application's data, or the universal error acknowledgement if the packet was refused. JSON form: hexadecimal digits.

@dataclass(frozen=True, kw_only=True, slots=True)
class PacketStatusAcknowledged:
    "The receiver executed or refused the packet."
    value: Acknowledgement

PacketStatus: TypeAlias = Literal["in_flight", "timed_out"] | PacketStatusAcknowledged  # The status of a packet on its sender.

@dataclass(frozen=True, kw_only=True, slots=True)
class PacketRecord:
    "The latest packet in one of a sender's slots."
    packet: Packet  # The packet.
    slot: int  # The slot, among those of the packet's source client.
    links: Links  # Version and hash links.
    commitment: Hash  # The IBC v2 commitment to the packet.
    sender: UserId  # The user whose quota the packet uses while it is in flight; the zero id for nobody.
    context: bytes  # What the sending application needs to finish the packet, such as an order's goods. It is not part of the packet. JSON form: hexadecimal digits.
    sent_height: int  # Height of the block that sent the packet.
    sent_ms: int  # Ledger time of that block.
    finished_height: int | None = None  # Height of the block that finished the packet.
    status: PacketStatus  # The current status.

@dataclass(frozen=True, kw_only=True, slots=True)
class PacketReceipt:
    "The latest packet that was received from one of a peer's slots, with its acknowledgement."
    packet: Packet  # The packet. Its payload is empty if the result is `invalid_packet`.
    slot: int  # The sender's slot.
    links: Links  # Version and hash links.
    acknowledgement: Acknowledgement  # The application's answer.
    commitment: Hash  # The IBC v2 commitment to the acknowledgement.
    received_height: int  # Height of the block that received the packet.
    received_ms: int  # Ledger time of that block.

@dataclass(frozen=True, kw_only=True, slots=True)
class ZonePermitRecord:
    "An issuer's permission to use its token in a business zone. A row of the financial zone."
    client: ClientId  # The client of the business zone.
    token: TokenId  # The token.
    links: Links  # Version and hash links.
    allowed: bool  # Whether holders may bind, charge and order. They can always recall.
    custodian: WalletId | None = None  # The home wallet of the zone's contracts; absent if they were never allowed.
    contracts: int  # Number of contracts that have a zone wallet in this token.
    contracts_max: int  # No further contract gets one once there are this many.

@dataclass(frozen=True, kw_only=True, slots=True)
class ZoneTotals:
    "All that entered and left a zone wallet other than by its zone's orders. Both sums are modulo 2¹²⁸, so that they can never stop a recall."
    put_in_minor: Amount  # Charges, interest, refunds, orders from other banks, and what reversals and claims returned.
    taken_out_minor: Amount  # Recalls, refunds, and what reversals and claims took.

@dataclass(frozen=True, kw_only=True, slots=True)
class SyncStatusDue:
    "A sync can be sent from this ledger time on, which is zero unless the last one failed."
    value: int

@dataclass(frozen=True, kw_only=True, slots=True)
class SyncStatusSent:
    "The packet with this sequence is in flight."
    value: int

SyncStatus: TypeAlias = Literal["synced"] | SyncStatusDue | SyncStatusSent  # How far a business zone is informed of a binding's latest change.

@dataclass(frozen=True, kw_only=True, slots=True)
class BindingRecord:
    "A zone wallet in one token. A row of the financial zone."
    client: ClientId  # The client of the business zone.
    owner: UserId  # The owner of the zone wallet.
    token: TokenId  # The token.
    links: Links  # Version and hash links.
    wallet: WalletId  # The zone wallet.
    home: WalletId  # The wallet that charges come from and recalls go to. Its freezes, claims, approval and limits also govern the zone wallet.
    totals: ZoneTotals  # The totals that a sync reports.
    status: SyncStatus  # How far the business zone is informed.
    failures: int  # Number of consecutive syncs that failed.
    error: ResultCode | None = None  # Why the last of them failed.
    is_bound: bool  # False if the owner has unbound it. Money that still arrives, such as a refund, can only be recalled.
    contract: Address | None = None  # The business zone's contract for which the owner stands. The home wallet is then that of the custodian.

@dataclass(frozen=True, kw_only=True, slots=True)
class MirrorTokenRecord:
    "Marks a token as the mirror of a financial zone's token. A row of the business zone."
    token: TokenId  # The mirror token.
    links: Links  # Version and hash links.
    client: ClientId  # The client of the financial zone.
    origin: TokenId  # The token's id in the financial zone.
    wallets: int  # Number of mirror wallets in this token.
    wallets_max: int  # The limit on `wallets`, which bounds the memory that the financial zone can claim.

@dataclass(frozen=True, kw_only=True, slots=True)
class MirrorBalance:
    "What a business zone knows of one binding."
    token: TokenId  # The mirror token.
    origin: TokenId  # The token's id in the financial zone.
    sequence: int  # The sequence of the newest sync that was applied.
    totals: ZoneTotals  # The totals of that sync.
    shortfall_minor: Amount  # What was taken out in the financial zone but was not in the mirror wallet's balance. The next money to arrive covers it, so if it is positive, the balance is zero.
    is_bound: bool  # False if the owner has unbound the zone wallet.

@dataclass(frozen=True, kw_only=True, slots=True)
class MirrorRecord:
    "A mirror user. A row of the business zone."
    user: UserId  # The mirror user. For a contract, this is only the key of the row.
    links: Links  # Version and hash links.
    client: ClientId  # The client of the financial zone.
    owner: UserId  # The user's id in the financial zone.
    wallet: WalletId  # The mirror wallet. That of a contract is the wallet at its address.
    suspended: bool  # Whether the user is suspended in the financial zone.
    balances: List[MirrorBalance]  # One entry per bound token, in order of first sync.
    revocations: int  # How often the user has revoked its standing authority in the financial zone.

@dataclass(frozen=True, kw_only=True, slots=True)
class EvmAccountRecord:
    "An account of the EVM: a contract, or an address that has called one."
    address: Address  # The address.
    links: Links  # Version and hash links.
    nonce: int  # The nonce.
    code_hash: Hash | None = None  # Keccak-256 of the code; absent if there is none.
    ether: Hash | None = None  # The ether balance as a big-endian word. Only Ethereum's conformance tests have any.

@dataclass(frozen=True, kw_only=True, slots=True)
class EvmCodeRecord:
    "The code of one or more contracts."
    code_hash: Hash  # Keccak-256 of the code.
    links: Links  # Version and hash links.
    code: bytes  # The runtime code. JSON form: hexadecimal digits.

@dataclass(frozen=True, kw_only=True, slots=True)
class EvmStorageRecord:
    "A storage slot of a contract. A cleared slot keeps its row."
    address: Address  # The contract.
    slot: Hash  # The slot, as a big-endian word.
    links: Links  # Version and hash links.
    value: Hash  # The value, as a big-endian word.

@dataclass(frozen=True, kw_only=True, slots=True)
class EvmLog:
    "An event that a contract emitted."
    address: Address  # The contract.
    topics: List[Hash]  # Up to four topics.
    data: bytes  # The data. JSON form: hexadecimal digits.

@dataclass(frozen=True, kw_only=True, slots=True)
class EvmCall:
    "A call or deployment that an operation made."
    operation: int  # Zero-based index of the operation.
    from_: Address  # The caller.
    nonce: int  # The caller's nonce before the call.
    to: Address | None = None  # The contract that was called; absent for a deployment.
    created: Address | None = None  # The contract that a successful deployment created.
    gas_used: int  # The gas used, after refunds.
    output: bytes  # The first 2,048 bytes of the return or revert data. JSON form: hexadecimal digits.
    output_bytes: int  # The length of all that data, in bytes.
    logs: List[EvmLog]  # The events, in order.

@dataclass(frozen=True, kw_only=True, slots=True)
class EvmReceiptRecord:
    "What the contracts of one transaction did."
    hash: Hash  # The hash of the Ethereum transaction; for any other transaction, its id.
    links: Links  # Version and hash links.
    result: ResultCode  # The result of the transaction.
    calls: List[EvmCall]  # All calls if it succeeded; otherwise only the call that failed, without events.

@dataclass(frozen=True, kw_only=True, slots=True)
class BridgeCounters:
    "How far one side of a bridge has got. Packets are handled in order."
    sent: int  # Number of packets sent.
    received: int  # Number of the other side's packets that were received.
    finished: int  # Number of sent packets whose acknowledgement has arrived.

BridgeHaltReason: TypeAlias = Literal["foreign_fork", "wrong_packet", "governors"]  # Why a bridge has halted.

@dataclass(frozen=True, kw_only=True, slots=True)
class BridgeHalt:
    "The halt of a bridge. Nothing crosses until the governors resume it."
    reason: BridgeHaltReason  # The reason.
    since_ms: int  # Ledger time at which it began.

@dataclass(frozen=True, kw_only=True, slots=True)
class BridgeRecord:
    "A bridge. Its versions are the attested history of the foreign chain."
    id: BridgeId  # The bridge id.
    links: Links  # Version and hash links.
    name: str  # The unique name.
    chain_id: int  # The EIP-155 id of the foreign chain.
    contract: Address  # The bridge contract there.
    escrow: WalletId  # The wallet whose held funds are the escrow. Nobody has its key.
    signers: BridgeSigners  # The current signers.
    head: ForeignBlock | None = None  # The newest block that they have attested.
    counters: BridgeCounters  # This side's counters.
    guests: List[TokenId]  # The guest tokens, in order of listing.
    epoch: int  # The number of halts and resumptions. An attestation is valid for one epoch.
    halt: BridgeHalt | None = None  # Present while the bridge is halted, which is when the epoch is odd.

@dataclass(frozen=True, kw_only=True, slots=True)
class BridgeUsage:
    "The used part of a token bucket that refills by its daily limit per day."
    used_minor: Amount  # The amount that counted against the limit at `at_ms`.
    at_ms: int  # Ledger time of the last transfer.

@dataclass(frozen=True, kw_only=True, slots=True)
class ErasedDeposit:
    "A deposit that the ledger has paid and a fork has erased. If the new branch repeats it, it is not paid again."
    hash: Hash  # The digest of its sender, receiver, amount and timeout.
    timeout_s: int  # Its timeout, in seconds since 1970-01-01 UTC.

@dataclass(frozen=True, kw_only=True, slots=True)
class BridgeTokenRecord:
    "A token that may cross a bridge."
    bridge: BridgeId  # The bridge.
    token: TokenId  # The token.
    links: Links  # Version and hash links.
    guest: Address | None = None  # For a guest token, its contract on the foreign chain.
    limits: BridgeLimits  # The limits.
    outbound: BridgeUsage  # The use of the outbound limit.
    inbound: BridgeUsage  # The use of the inbound limit.
    in_flight_minor: Amount  # The part of the escrow that belongs to outbound transfers in flight, and to their unclaimed refunds.
    unclaimed_minor: Amount  # The sum of the unclaimed refunds.
    shortfall_minor: Amount  # What forks have left without backing, and nobody has covered.
    erased: List[ErasedDeposit]  # The newest erased deposits, oldest first.

BridgeDirection: TypeAlias = Literal["outbound", "inbound"]  # The direction of a transfer.

@dataclass(frozen=True, kw_only=True, slots=True)
class BridgeTransferRecord:
    "A transfer over a bridge. Of a refused inbound packet, it keeps what could be understood."
    bridge: BridgeId  # The bridge.
    direction: BridgeDirection  # The direction.
    sequence: int  # The packet's number in its direction, starting at 1.
    links: Links  # Version and hash links.
    denom: str  # The packet's ICS-20 denomination.
    token: TokenId | None = None  # The token.
    wallet: WalletId | None = None  # The sender or receiver on this ledger.
    address: Address  # The receiver or sender on the foreign chain.
    amount_minor: Amount  # The amount.
    timeout_s: int  # The receiving chain's time from which it is refused, in seconds since 1970-01-01 UTC.
    result: ResultCode | None = None  # Absent while in flight; then `ok`, or the reason why the sender is refunded. A deposit that was paid and then erased has `foreign_fork`, until another packet takes its number.
    unclaimed: bool  # Whether its refund could not be paid, and waits in the escrow for a `claim`.
    packet_hash: Hash  # The Keccak-256 hash of the packet, which its acknowledgement repeats.
    head: ForeignBlock | None = None  # The foreign block with which the packet or its acknowledgement was attested.

@dataclass(frozen=True, kw_only=True, slots=True)
class RevocationRecord:
    "The latest revocation of a user's standing authority, after its keys were compromised. Whatever the user authorised in an earlier transaction is void. A user who never revoked has no such record, and the version counts the revocations."
    user: UserId  # The user.
    links: Links  # Version and hash links.
    revoked_ms: int  # Ledger time of the revocation.
    used_exemption: bool  # Whether its transaction replaced all of the user's keys and was exempt from the log budget.

PaymentRequestStatus: TypeAlias = Literal["open", "paid", "cancelled", "expired"]  # The status of a payment request.

@dataclass(frozen=True, kw_only=True, slots=True)
class PaymentRequestRecord:
    "A request for one payment, which its payee has signed and anyone can pay once."
    id: PaymentRequestId  # The id of the request.
    links: Links  # Version and hash links.
    token: TokenId  # The token.
    to: WalletId  # Receiving wallet.
    amount_minor: Amount  # The amount.
    reference: str  # The reference that the payment gets.
    created_ms: int  # Ledger time of creation.
    expires_ms: int  # Last ledger time at which it can be paid.
    status: PaymentRequestStatus  # The current status.
    from_: WalletId | None = None  # The wallet that paid it.
    payment: PaymentId | None = None  # The payment that paid it.

@dataclass(frozen=True, kw_only=True, slots=True)
class BooksRecord:
    "The books of a token."
    token: TokenId  # The token.
    links: Links  # Version and hash links.
    time_zone: str  # The POSIX TZ rule that decides when a day ends, such as `JST-9`. It is permanent.
    default_category: str  # The category of the wallets that are not classified. It is permanent.
    categories: int  # Number of categories in the chart.
    closed_through: Date | None = None  # The last date of the last closed period.
    backdated_height: int  # Height of the last block in which something was back-dated, or else the books were opened.

@dataclass(frozen=True, kw_only=True, slots=True)
class CategoryRecord:
    "A category of a token's chart. It never changes."
    token: TokenId  # The token.
    category: str  # The category with all its levels, such as `assets:loans`.
    links: Links  # Version and hash links.
    normal_side: Side  # The side on which its balances normally are: debit for assets and expenses.

@dataclass(frozen=True, kw_only=True, slots=True)
class ReplacedCategory:
    "The category that a wallet had before it was classified again."
    category: str  # The category.
    since: Date  # The first date on which it applied.

@dataclass(frozen=True, kw_only=True, slots=True)
class ClassificationRecord:
    "The category of a wallet in one token, from a date on. The category on a date is that of the newest version that has begun by then."
    wallet: WalletId  # The wallet.
    token: TokenId  # The token.
    links: Links  # Version and hash links.
    category: str  # The category.
    normal_side: Side  # The category's normal side.
    since: Date  # The first date on which it applies.
    replaced: ReplacedCategory | None = None  # What the previous version says. Reports of earlier dates need it after that is pruned.

@dataclass(frozen=True, kw_only=True, slots=True)
class OverdraftSpan:
    "The days on which a wallet can have been overdrawn, and by how much. This bounds the interest that can be charged without the owner's signature."
    peak_minor: Amount  # The highest overdraft, without the interest that was charged after it.
    first: Date  # The first day.
    last: Date | None = None  # The last day; absent while the wallet is overdrawn.
    debt_days_minor: Amount  # At least the sum of the overdrafts on the days before `counted_until`, in smallest units times days, less the part on which interest has been charged.
    counted_until: Date  # The first day that `debt_days` does not count.

@dataclass(frozen=True, kw_only=True, slots=True)
class ImportedDays:
    "The days of a wallet that an import has covered. Both are included."
    import_: int  # The number of the import, or 0 if nothing can be added to it.
    first: Date  # The first day.
    last: Date  # The last day.

@dataclass(frozen=True, kw_only=True, slots=True)
class AccrualRecord:
    "What the ledger knows of a wallet's past in one token: its interest, debts and imports."
    wallet: WalletId  # The wallet.
    token: TokenId  # The token.
    links: Links  # Version and hash links.
    paid_through: Date | None = None  # The last day for which its credit balance has earned interest.
    charged_through: Date | None = None  # The last day for which its debit balance was charged interest.
    paid_terms: InterestTerms | None = None  # The terms of the last period that was paid; absent once that has been reversed.
    charged_terms: InterestTerms | None = None  # The terms of the last period that was charged; absent once that has been reversed.
    backdated_height: int  # Height of the last block in which one of its entries was back-dated; 0 if there is none.
    overdrawn: OverdraftSpan | None = None  # When it was overdrawn. Absent if it never was.
    imports: List[ImportedDays]  # The days that imports have covered, oldest import first.

@dataclass(frozen=True, kw_only=True, slots=True)
class CloseRecord:
    "The close of a period. It never changes."
    token: TokenId  # The token.
    through: Date  # The last date of the period.
    links: Links  # Version and hash links.
    trial_balance: Hash  # The digest of the trial balance as of that date.
    action: ActionId  # The action that closed it.
    time_ms: int  # The ledger time of the close. No later block has an entry that counts for the period.
    lines: List[ClosingLine]  # The trial balance.

@dataclass(frozen=True, kw_only=True, slots=True)
class InterbankFlow:
    "All payments so far in one direction between two banks."
    total_minor: Amount  # Their sum.
    settled_minor: Amount  # The part of the sum that the banks have settled.

@dataclass(frozen=True, kw_only=True, slots=True)
class InterbankRecord:
    "One bank's side of its agreement with another."
    token: TokenId  # This bank's token.
    other: TokenId  # The other bank's token.
    links: Links  # Version and hash links.
    terms: InterbankTerms  # This bank's terms.
    signers: List[UserId]  # The issuers who signed the terms, and the owner of the settlement wallet.
    revocations: int  # How often they had revoked their standing authority by then. A later revocation voids the terms.
    sent: InterbankFlow  # The payments to the other bank's customers.
    received: InterbankFlow  # The payments from them.
    prefunded_minor: Amount  # What is on hold in this bank's settlement wallet for the other bank. This one may owe that much more than the other's limit, and the other can draw on it.

@dataclass(frozen=True, kw_only=True, slots=True)
class WalletBankRecord:
    "The bank that is on record for a wallet."
    wallet: WalletId  # The wallet.
    links: Links  # Version and hash links.
    tokens: List[TokenId]  # The deposit tokens in which the wallet is paid, in order of preference. It is empty if the owner has withdrawn the name.

@dataclass(frozen=True, kw_only=True, slots=True)
class OriginRecord:
    "A ledger's origin, and how much of it has been carried."
    number: int  # The number of the origin, which is 1.
    links: Links  # Version and hash links. The version is the number of steps so far.
    origin: Origin  # The other ledger.
    time_ms: int  # The time of the last transaction that was carried; 0 before the first.
    is_finished: bool  # Whether the last step has been made, which opens the ledger.

@dataclass(frozen=True, kw_only=True, slots=True)
class Currency:
    "The name of a token on all ledgers, each of which has a number of its own for it."
    home: ChainId  # Chain id of its home ledger, which issues it and sets its rules.
    token: TokenId  # Its number there.

Halt: TypeAlias = Literal["lost_blocks", "peer_lost_blocks", "invalid_message"]  # Why a channel has stopped.

@dataclass(frozen=True, kw_only=True, slots=True)
class Stream:
    "A point in the messages of one direction."
    messages: int  # The number of messages so far.
    hash: Hash  # The hash of the packet that has the last of them; zero before the first.
    amount_minor: Amount  # The sum of their credits, modulo 2¹²⁸.

@dataclass(frozen=True, kw_only=True, slots=True)
class OldestPacket:
    "The block of a channel's oldest packet that is not acknowledged."
    height: int  # Its height. Every payment below it has been credited or returned.
    time_ms: int  # Its time, in milliseconds since 1970-01-01 UTC.

@dataclass(frozen=True, kw_only=True, slots=True)
class FollowedUser:
    "A user whose keys follow those on the home ledger."
    id: UserId  # The user, who has the same id on both ledgers.
    revocations: int  # How often it has revoked its standing authority there.

@dataclass(frozen=True, kw_only=True, slots=True)
class ChannelRecord:
    "One ledger's side of its channel to another, in one token."
    token: TokenId  # The token's number on this ledger.
    client: ClientId  # This ledger's client of the other one.
    links: Links  # Version and hash links.
    peer: ChainId  # Chain id of the other ledger.
    currency: Currency  # The token's name on both.
    daily_limit_minor: Amount  # The largest payment, and the most by which payments from the other ledger may exceed those to it in one UTC day. Reversals may take that to twice as much.
    halt: Halt | None = None  # Why it neither takes payments nor applies messages, if it does not.
    sent: Stream  # What this ledger has put into packets.
    acknowledged: Stream  # The packets of which the other ledger has applied every message.
    oldest: OldestPacket | None = None  # The block of the packet after those.
    returned_minor: Amount  # The sum of the credits that came back, modulo 2¹²⁸.
    last_returned: int  # The number of the last message that came back, or 0.
    received: Stream  # What this ledger has applied. Its amount leaves out the credits that it has returned.
    peer_time_ms: int  # The time of the other ledger's newest header that has changed this row.
    day: int  # The UTC day of the next two sums, in days since 1970-01-01.
    sent_today_minor: Amount  # What was sent on that day and has not come back.
    received_today_minor: Amount  # What was credited on that day.
    rules: Hash  # To or from the home ledger: the digest of the last rules that it has sent, or zero.
    credit_minor: Amount  # To or from the home ledger: the credit outstanding that the other ledger has last reported.
    users: List[FollowedUser]  # To the home ledger: the users that follow it. From it: some of those that `share_user` has named, which all of the token's channels carry.

@dataclass(frozen=True, kw_only=True, slots=True)
class PaidFee:
    "The fee that a payer has paid on its own ledger, and gets back with a returned payment."
    amount_minor: Amount  # The amount.
    receiver: WalletId  # The wallet that has received it.

@dataclass(frozen=True, kw_only=True, slots=True)
class Credit:
    "Money that the sending ledger has debited."
    id: PaymentId  # The posting that has debited it.
    kind: PostingKind  # Its kind.
    from_: WalletId | None = None  # The payer. An issuance has none, and neither has a reversal along a trail.
    to: WalletId | None = None  # The payee. A redemption has none.
    amount_minor: Amount  # The amount.
    fee: PaidFee | None = None  # The fee, if there was one.
    reference: str  # The reference, or empty.
    item: Item | None = None  # The item of the posting.
    refund_of: PaymentId | None = None  # For a refund, the id that its payment has on the receiving ledger.

@dataclass(frozen=True, kw_only=True, slots=True)
class SharedUser:
    "A user whom the rules name. It has the same id and the same keys on every ledger."
    id: UserId  # The user.
    access: Access  # Its keys.
    suspended: bool  # Whether it is suspended.
    revocations: int  # How often it has revoked its standing authority.

@dataclass(frozen=True, kw_only=True, slots=True)
class SharedWallet:
    "A wallet that a fee names. Each other ledger opens one for the same owner in its place."
    id: WalletId  # Its id on the home ledger.
    owner: UserId  # Its owner.
    number: int  # The number of the wallet that stands for it on the other ledgers.

@dataclass(frozen=True, kw_only=True, slots=True)
class SharedRules:
    "All that applies to a token as a whole."
    decimals: int  # Its decimal places.
    issuer: UserId  # Its issuer, who holds every role that has no grant.
    rules: TokenRules | None = None  # Its charter and policies, without the credit outstanding.
    grants: List[Grant]  # Its roles.
    freezes: List[Freeze]  # The freezes of the whole token.
    users: List[SharedUser]  # The users that these name, and those that are shared with it, in ascending order.
    wallets: List[SharedWallet]  # The wallets that these name, in ascending order.

@dataclass(frozen=True, kw_only=True, slots=True)
class MessageCredit:
    "Pay this, or return it."
    value: Credit

@dataclass(frozen=True, kw_only=True, slots=True)
class MessageReturn:
    "A credit of the receiving ledger was refused. That ledger has its packet, so the amount and the payer cannot be forged."
    number: int  # The number of the credit's message.
    payment: PaymentId  # Its id.
    result: ResultCode  # The reason, as far as a stranger to the payee may know it.

@dataclass(frozen=True, kw_only=True, slots=True)
class MessageReturns:
    "What has gone back of a payment that came from the receiving ledger has changed."
    payment: PaymentId  # The id of the payment there.
    record: RefundRecord  # The sending ledger's record, of which the receiving one keeps a copy.

@dataclass(frozen=True, kw_only=True, slots=True)
class MessageRefundReversed:
    "A refund that came from the receiving ledger was reversed."
    payment: PaymentId  # The id that the refunded payment has there.
    amount_minor: Amount  # The amount that counts as refunded no longer.

@dataclass(frozen=True, kw_only=True, slots=True)
class MessageRules:
    "From the home ledger: the token's rules from now on."
    value: SharedRules

@dataclass(frozen=True, kw_only=True, slots=True)
class MessageCreditOutstanding:
    "To the home ledger, for its supply cap: the sending ledger's credit outstanding."
    amount_minor: Amount  # The amount.

Message: TypeAlias = MessageCredit | MessageReturn | MessageReturns | MessageRefundReversed | MessageRules | MessageCreditOutstanding  # What one ledger tells another about a token.

@dataclass(frozen=True, kw_only=True, slots=True)
class ChannelPacketRecord:
    "Consecutive messages of one channel, from one block."
    client: ClientId  # The sending ledger's client of the receiving one.
    token: TokenId  # The token's number on the sending ledger.
    last: int  # The number of its last message.
    links: Links  # Version and hash links.
    follows: Hash  # The `hash` of the packet before it, or zero.
    hash: Hash  # The digest of `follows` and the messages. A ledger that was restored to an earlier block numbers other messages alike, but does not give them this hash.
    height: int  # Height of its block.
    time_ms: int  # Time of its block, in milliseconds since 1970-01-01 UTC.
    messages: List[Message]  # The messages, until the packet is acknowledged. Then it has none, and can be retired.

@dataclass(frozen=True, kw_only=True, slots=True)
class RouteSubjectHold:
    "A hold whose payee is on the other ledger."
    value: PendingId

@dataclass(frozen=True, kw_only=True, slots=True)
class RouteSubjectSchedule:
    "A schedule whose payee is there."
    value: ScheduleId

@dataclass(frozen=True, kw_only=True, slots=True)
class RouteSubjectPayment:
    "A payment to or from there, of which something has gone back."
    value: PaymentId

@dataclass(frozen=True, kw_only=True, slots=True)
class RouteSubjectUser:
    "A user that was copied from there, the home ledger of a token."
    value: UserId

RouteSubject: TypeAlias = RouteSubjectHold | RouteSubjectSchedule | RouteSubjectPayment | RouteSubjectUser  # What has a route.

@dataclass(frozen=True, kw_only=True, slots=True)
class RouteRecord:
    "The other ledger of a hold, a schedule, a payment or a user."
    key: RowKey  # The digest of the subject.
    links: Links  # Version and hash links.
    subject: RouteSubject  # The subject.
    ledger: ClientId  # This ledger's client of the other one.
    other_id: PaymentId | None = None  # For a payment, its id there.

Record: TypeAlias = UserRecord | WalletRecord | TokenRecord | WalletStateRecord | TransactionRecord | PendingRecord | BundleRecord | ScheduleRecord | AuthorityRecord | ActionRecord | TermsRecord | FreezeRecord | ReversalRecord | ClaimRecord | AttributeRecord | Membership | RelationRecord | RowRecord | NettingRecord | NettingAccount | NettingLimit | QuotaRecord | SuspensionRecord | LabelRecord | ExternalIdRecord | RefundRecord | ClosureRecord | ClientRecord | PacketRecord | PacketReceipt | ZonePermitRecord | BindingRecord | MirrorTokenRecord | MirrorRecord | EvmAccountRecord | EvmCodeRecord | EvmStorageRecord | EvmReceiptRecord | BridgeRecord | BridgeTokenRecord | BridgeTransferRecord | RevocationRecord | PaymentRequestRecord | BooksRecord | CategoryRecord | ClassificationRecord | AccrualRecord | CloseRecord | InterbankRecord | WalletBankRecord | OriginRecord | ChannelRecord | ChannelPacketRecord | RouteRecord  # A version of a row of any table.

@dataclass(frozen=True, kw_only=True, slots=True)
class CarriedLabel:
    "The label that some postings of a carried transaction had, also by inheritance."
    first: int  # The number of the first posting.
    count: int  # The number of postings from that one on.
    namespace: UserId  # The user who gave the label.
    external_id: str | None = None  # The external id.
    category: str | None = None  # The category.
    metadata: Mapping[str, str] = dataclasses.field(default_factory=dict)  # Free-form pairs.

@dataclass(frozen=True, kw_only=True, slots=True)
class CarriedTransaction:
    "What a transaction of the origin did, with the ids of this ledger."
    original: TransactionId | None = None  # Its id there. What completes an export has none.
    time_ms: int  # Its time there, which its record here has too.
    author: UserId  # The user who asked for it there.
    rows: List[Record] = ()  # The versions that it wrote of the carried tables. Their links are ignored.
    postings: List[Posting] = ()  # Its postings. Each keeps the index of its operation there.
    labels: List[CarriedLabel] = ()  # The labels of the postings, in their order.

@dataclass(frozen=True, kw_only=True, slots=True)
class CarriedRow:
    "A row of a user table."
    writer: UserId  # The user whose storage quota holds it.
    values: List[Value]  # One value for each column.

@dataclass(frozen=True, kw_only=True, slots=True)
class CarriedBalance:
    "The balance that a wallet must have once everything is carried."
    wallet: WalletId  # The wallet.
    token: TokenId  # The token.
    balance_minor: Amount  # The balance.
    overdraft_minor: Amount  # The overdraft.

@dataclass(frozen=True, kw_only=True, slots=True)
class CarryStepBegin:
    "Records the origin, and closes the ledger for everything else."
    value: Origin

@dataclass(frozen=True, kw_only=True, slots=True)
class CarryStepTransaction:
    "Repeats the effects of a transaction."
    value: CarriedTransaction

@dataclass(frozen=True, kw_only=True, slots=True)
class CarryStepRows:
    "Inserts rows into a user table. Their foreign keys are not checked, so any order will do."
    relation: RelationId  # The table.
    rows: List[CarriedRow]  # The rows.

@dataclass(frozen=True, kw_only=True, slots=True)
class CarryStepBalances:
    "Fails unless wallets have the balances of the origin, and nothing on hold."
    value: List[CarriedBalance]

CarryStep: TypeAlias = Literal["finish"] | CarryStepBegin | CarryStepTransaction | CarryStepRows | CarryStepBalances  # A step of a `carry` operation.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationCreateUser:
    "Registers a user, whose id is derived from the keys and the number. The author becomes its sponsor and may also open wallets for it."
    access: Access  # Keys of the new user.
    number: int  # Distinguishes several users with the same keys; 0 for the first.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationCreateWallet:
    "Opens a wallet. Signed by its owner or the owner's sponsor."
    owner: UserId  # The owner of the wallet.
    number: int  # Distinguishes several wallets of one user; 0 for the first.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationCreateToken:
    "Creates a token."
    symbol: str  # Short unique name, such as `JPY`.
    name: str  # Long name.
    decimals: int  # Decimal places of the display unit.
    issuer: UserId  # The user who issues and redeems, and who holds every role not granted to others.
    policy: Policy  # The token's charter, which is permanent and so must be stated. With an empty policy, nobody can ever freeze, seize, reverse or limit the token. A regulated issuer sets `freezable`, `seizable`, `reversal`, `credit`, and `amendments` to `controls`.
    grants: List[Grant] = ()  # Initial role grants, in ascending order of role.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationIssue:
    "Mints new money. Signed by the issuer."
    token: TokenId  # The token.
    to: WalletId  # Receiving wallet.
    amount_minor: Amount  # The amount.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationRedeem:
    "Burns money. Signed by the issuer, who must own the wallet."
    token: TokenId  # The token.
    from_: WalletId  # Paying wallet.
    amount_minor: Amount  # The amount.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationTransfer:
    "Transfers money between two wallets. A payee at another bank gets that bank's token, at par. Signed by the owner of the paying wallet."
    token: TokenId  # The token.
    from_: WalletId  # Paying wallet.
    to: WalletId  # Receiving wallet.
    amount_minor: Amount  # The amount.
    reference: str = ''  # Payment reference of at most 64 bytes. It is public and permanent, so it must not contain personal data.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationRotateKeys:
    "Replaces a user's keys. Signed by that user with its current keys."
    user: UserId  # The user.
    access: Access  # The new keys, effective from the next transaction.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationParties:
    "Declares co-signers of the whole transaction; must be its first operation. Later operations may spend from the wallets of any signer."
    users: List[UserId]  # The 1 … 15 other signers in ascending order, excluding the author.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationRequire:
    "Fails the whole transaction unless a condition holds at this point."
    condition: Condition  # The condition.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationReserve:
    "Creates a hold, which sets the funds aside. Signed by the owner of the paying wallet."
    token: TokenId  # The token.
    from_: WalletId  # Paying wallet.
    to: WalletId  # Receiving wallet.
    amount_minor: Amount  # The amount to set aside.
    expires_ms: int  # Last ledger time at which the payment can be captured. The funds are released after that.
    agent: UserId | None = None  # The user who may capture or release the hold; the receiving wallet's owner if absent.
    linked: bool = False  # Links this hold to the previous one in the transaction, so that they are captured or released together.
    reference: str = ''  # Payment reference of at most 64 bytes. It is public and permanent.
    tolerance_minor: Amount = 0  # How much the agent may capture beyond the hold, such as a tip. It is not set aside, so that capture can be declined. A chain has no tolerance.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationPost:
    "Captures a hold and its whole chain. Signed by its agent."
    pending: PendingId  # The first payment of the chain.
    amount_minor: Amount | None = None  # The amount to capture; all that is on hold if absent.
    keep_rest: bool = False  # Keeps the rest on hold for further captures. By default it is released.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationVoid:
    "Releases a hold and its whole chain. Signed by its agent."
    pending: PendingId  # The first payment of the chain.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationProposeBundle:
    "Proposes a bundle on the ledger for the other parties to agree to."
    parties: List[UserId]  # The 1 … 15 other parties in ascending order, excluding the author.
    conditions: List[Condition] = ()  # The conditions that must hold when the bundle is paid.
    legs: List[Leg]  # The payments, in execution order.
    expires_ms: int  # Last ledger time at which a party can agree.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationAgreeBundle:
    "Agrees to a bundle; the last agreement executes it. Signed by a party."
    bundle: BundleId  # The bundle.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationDeclineBundle:
    "Declines an open bundle. Signed by a party. As a system transaction, ends an expired one."
    bundle: BundleId  # The bundle.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationSchedule:
    "Schedules a one-off or recurring payment, which the ledger executes when due. Signed by the owner of the paying wallet."
    token: TokenId  # The token.
    from_: WalletId  # Paying wallet.
    to: WalletId  # Receiving wallet.
    amount_minor: Amount  # Amount of each payment.
    first_ms: int  # First due date, as ledger time.
    every: Recurrence | None = None  # The period; absent for a one-off payment.
    times: int | None = None  # Total number of due dates; unlimited if absent. Requires `every`.
    on_insufficient_funds: OnInsufficientFunds  # The behaviour when a payment cannot be made.
    reference: str = ''  # Payment reference of at most 64 bytes. It is public and permanent.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationCancelSchedule:
    "Cancels a scheduled payment. Signed by the payer, the payee or an operator."
    schedule: ScheduleId  # The schedule.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationSetAttribute:
    "Commits to a personal attribute that is stored off the ledger. Signed by the user or its sponsor."
    user: UserId  # The user.
    name: str  # Name, such as `legal_name`: `a`-`z`, `0`-`9`, `_`.
    commitment: Hash  # `money::attribute_commitment`.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationEraseAttribute:
    "Declares that an attribute was erased from its off-ledger storage. Signed by the user or by the custodian who committed to it."
    user: UserId  # The user.
    name: str  # The attribute name.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationSetGuardians:
    "Appoints the guardians who can replace the author's keys. If it has guardians already, the change waits for their delay, and each of them can veto it, unless enough of them sign."
    grant: Grant  # The holders and threshold of the role `money::Role::Guardian`. Without holders, it removes the guardians.
    delay_ms: int  # Length of the user's veto period, in milliseconds.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationAction:
    "Requests an administrative action. Signed by holders of its role. The action executes immediately if enough of them sign; otherwise it becomes a proposal for the others to approve."
    request: ActionRequest  # The action and its justification.
    evidence: List[ReversalEvidence] = ()  # If the action names payments and executes immediately: a proof for each of their transactions, in the order in which it first names them.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationApproveAction:
    "Approves a proposed action, which executes once it has enough approvals. Signed by a holder of its role."
    action: ActionId  # The action.
    evidence: List[ReversalEvidence] = ()  # If the action names payments and this approval executes it: a proof for each of their transactions, in the order in which it first names them.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationRejectAction:
    "Rejects a proposed or delayed action. Signed by a holder of its role, by its proposer, or by the user whose keys it would replace. As a system transaction, ends an expired proposal."
    action: ActionId  # The action.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationFinishAction:
    "Executes an action whose delay has passed. Anyone may submit this."
    action: ActionId  # The action.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationSettleClaim:
    "Pays a claim from the debtor's current balance. Anyone may submit this."
    claim: ClaimId  # The claim.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationPayInterest:
    "Pays the interest on a wallet's end-of-day balances, as a node has computed it. The period must be over, and begin after the wallet's last one. Signed by the issuer, and by the owner of the wallet that pays."
    token: TokenId  # The token, which must have books.
    wallet: WalletId  # The wallet whose balances bear the interest.
    side: Side  # `credit` if the wallet earns interest on its credit balances, `debit` if it is charged on its debit balances.
    counterparty: WalletId  # The wallet that pays or receives the interest.
    terms: InterestTerms  # The period, rate, day count and rounding rule.
    amount_minor: Amount  # The interest.
    height: int  # The height at which it was computed. The operation fails if an entry of the wallet was back-dated since.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationExpirePending:
    "System operation: releases an expired hold and its whole chain."
    pending: PendingId  # The first payment of the chain.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationRunSchedule:
    "System operation: executes a scheduled payment."
    schedule: ScheduleId  # The schedule.
    version: int  # Version of the schedule record that this run starts from, which gives each run a unique transaction id.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationChangeMembership:
    "Changes the cluster membership. Signed by as many governors as the genesis requires."
    change: MembershipChange  # The change.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationApplyNotice:
    "System operation: applies a membership notice that members have signed."
    notice: Notice  # The notice.
    signatures: List[NoticeSignature]  # The members' signatures, in ascending order of member.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationDefine:
    "Creates or alters a relation. Only its owner may alter it. Operators may create one, as may any user if token creation is open."
    relation: RelationId | None = None  # The relation. On creation, optionally the number that it must be assigned.
    expected: Hash  # Hash of the relation's record before the transaction; zero if this transaction creates it.
    change: RelationChange  # The schema change.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationWrite:
    "Changes rows of a user-defined table. Requires the corresponding permissions."
    relation: RelationId  # The table.
    definition: Hash  # Hash of the table record that the changes were planned against, as of before the transaction; zero if this transaction creates the table.
    changes: List[RowChange]  # The changes, in order.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationCreateNetting:
    "Creates a netting among banks in one token (`docs/concepts/netting.md`). Signed by the token's issuer."
    token: TokenId  # The token.
    context: Hash  # Digest of the members' off-ledger agreement.
    members: List[NettingMember]  # 2 … `netting::MEMBERS_MAX` members, with distinct users.
    timeouts: NettingTimeouts  # Time limits of each round.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationPayIntoNetting:
    "Deposits into a member's confidential balance. Signed by the member."
    netting: NettingId  # The netting.
    member: int  # Number of the member.
    from_: WalletId  # Paying wallet, which must be that of the member's account.
    amount_minor: Amount  # The amount.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationPayOutOfNetting:
    "Withdraws from a member's confidential balance. Signed by the member."
    netting: NettingId  # The netting.
    member: int  # Number of the member.
    to: WalletId  # Receiving wallet, which must be that of the member's account.
    amount_minor: Amount  # The amount.
    proof: bytes  # Zero-knowledge proof that the balance covers the amount. JSON form: hexadecimal digits.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationOpenNettingRound:
    "Opens the next round of a netting. Signed by a member."
    netting: NettingId  # The netting.
    member: int  # Number of the member.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationPostToNetting:
    "Broadcasts a message to all members in a netting round. Signed by a member."
    netting: NettingId  # The netting.
    member: int  # Number of the member.
    round: int  # Number of the round.
    message: bytes  # At most `netting::MESSAGE_BYTES_MAX` bytes. JSON form: hexadecimal digits.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationSettleNetting:
    "Settles a round atomically for all members in the settlement. Signed by any member."
    netting: NettingId  # The netting.
    member: int  # Number of the submitting member.
    settlement: bytes  # The settlement, with the consent and a proof of each member in it. JSON form: hexadecimal digits.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationNetPayments:
    "Settles as many of these queued payments as the payers' funds and netting limits allow, moving only each wallet's net amount. Every node computes the same subset (Bech and Soramäki 2001). Payments that are no longer queued are skipped. Anyone may submit this."
    token: TokenId  # The token.
    schedules: List[ScheduleId]  # 1 … `netting::NETTED_MAX` payments, in ascending order.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationLimitNetting:
    "Caps a wallet's net outflow through the netting of queued payments from now on. Signed by its owner."
    token: TokenId  # The token.
    from_: WalletId  # Paying wallet.
    to: WalletId | None = None  # The counterparty of a bilateral limit; absent for a multilateral limit.
    max_amount_minor: Amount | None = None  # The limit; absent to lift it.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationSetQuota:
    "Sets one of a user's limits. Signed by an operator."
    user: UserId  # The user.
    resource: Resource  # The resource.
    limit: int | None = None  # The limit, at most `quota::QUOTA_MAX`; absent for the default of the genesis.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationSuspendUser:
    "Suspends a user, who can then sign no transaction. Signed by an operator."
    user: UserId  # The user, who must be neither an operator nor a governor of the cluster.
    reason: Reason  # The justification.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationResumeUser:
    "Ends the suspension of a user. Signed by an operator."
    user: UserId  # The user.
    reason: Reason  # The justification.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationCancelSchedules:
    "Cancels the active and waiting schedules of one payer, at most `money::CANCELLED_SCHEDULES_MAX`. Signed by that user or an operator."
    payer: UserId  # The owner of the paying wallets.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationPurgeRelation:
    "System operation: aborts an expired lease, or cleans up the next rows after a drop or a lease."
    relation: RelationId  # The table.
    version: int  # Version of the relation record that this step starts from, which gives each step a unique transaction id.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationRequireUnchanged:
    "Fails the whole transaction if, above `height` and before this transaction, a table's record or one of the selected rows changed. A row is selected by its key or by its latest values."
    relation: RelationId  # The table.
    height: int  # The height at which the rows were read.
    rows: List[RowSelection]  # The rows. Anything but single keys or all rows needs the permission to read the table.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationStage:
    "A step of a change that is too large for one transaction. A transaction has at most one. Unless it publishes, the other operations can only be `parties` and conditions."
    step: StagingStep  # The step.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationLabel:
    "Labels a user, a wallet or a payment. Labels are permanent in the history, so they must not contain personal data. The author must be the user, the wallet's owner, or their sponsor."
    target: LabelTarget  # What is labelled.
    external_id: str | None = None  # An id of at most 128 bytes from the author's own systems. It is unique among the author's ids for this kind of target, and cannot be changed. If absent, the target keeps the one that it has.
    category: str | None = None  # A category of at most 64 bytes, which replaces the earlier one.
    metadata: Mapping[str, str] = dataclasses.field(default_factory=dict)  # At most 16 pairs, with keys of at most 64 bytes and values of at most 256, which replace the earlier ones.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationCloseWallet:
    "Closes a wallet that is empty in all tokens. Signed by its owner."
    wallet: WalletId  # The wallet.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationRefund:
    "Returns all or part of an earlier payment, without a fee. Signed by the owner of the wallet that received it."
    payment: PaymentId  # The payment.
    token: TokenId  # The payment's token.
    from_: WalletId  # The wallet that received the payment.
    to: WalletId  # The wallet that made the payment.
    amount_minor: Amount  # The amount, which with earlier refunds must not exceed the payment.
    reference: str = ''  # Payment reference of at most 64 bytes. It is public and permanent.
    evidence: bytes  # Inclusion proof of the payment, as a node serves it. JSON form: hexadecimal digits.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationRegisterZone:
    "Creates the light client of another zone, whose id follows from the two chain ids. Signed by as many governors as the genesis requires, or by an operator if there are no governors."
    name: str  # A unique name of 1 to 32 characters of `a`-`z`, `0`-`9` and `-`, starting with a letter.
    peer: ChainId  # Chain id of the other zone.
    trust: ClientTrust  # The point from which the client follows it.
    slots: int | None = None  # Maximum number of packets in flight to it: 1 … 65,536, which is the default.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationReviveZone:
    "Replaces what a client trusts, and makes it active if it is frozen or expired. Its packets are unaffected. Signed like `register_zone`."
    client: ClientId  # The client.
    trust: ClientTrust  # The point from which it follows its peer from now on.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationRelayPackets:
    "Advances a client, and receives, acknowledges or times out the packets that the evidence decides. Anyone may submit this, as the first operation of a transaction."
    client: ClientId  # The client of the zone that the evidence is from.
    evidence: bytes  # An encoded `PacketEvidence`. JSON form: hexadecimal digits.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationReportMisbehaviour:
    "Freezes a client whose peer has certified two headers of one height. Anyone may submit this, as the first operation of a transaction."
    client: ClientId  # The client.
    evidence: bytes  # An encoded `Misbehaviour`. JSON form: hexadecimal digits.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationZone:
    "Binds, charges, recalls or pays money in zones (`docs/guides/zones.md`)."
    operation: ZoneOperation  # The operation.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationContract:
    "Deploys or calls a smart contract (`docs/guides/contracts.md`)."
    operation: ContractOperation  # The operation.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationBridge:
    "Sets up or uses a bridge to an EVM chain (`docs/guides/bridge.md`)."
    operation: BridgeOperation  # The operation.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationRevokeAuthority:
    "Ends all standing authority that a user has given so far: its schedules, allowances, table grants, and its consent to open bundles, proposals and holds. Sent together with `rotate_keys`, or after a recovery, if the old keys were compromised. The user signs."
    user: UserId  # The user.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationWindDownNetting:
    "Ends a netting's rounds and deposits for good, so that its accounts can be closed. Signed by the token's issuer."
    netting: NettingId  # The netting.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationCloseNettingAccount:
    "Pays a member's whole balance in a wound-down netting to its wallet, even a frozen one. Anyone may submit this with the blinding factor, or for the last open account. Otherwise the issuer must sign, after `netting::CLOSING_PERIOD_MS`."
    netting: NettingId  # The netting.
    member: int  # Number of the member.
    amount_minor: Amount  # The member's balance, which can be zero.
    blinding: Hash | None = None  # The blinding factor with which `amount` opens the commitment to the balance.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationIncreaseHold:
    "Sets more money aside for an open hold. Signed by the owner of the paying wallet."
    pending: PendingId  # The hold, which must not be in a chain.
    token: TokenId  # The hold's token.
    amount_minor: Amount  # The amount to add.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationDecreaseHold:
    "Releases a part of an open hold. Signed by its agent."
    pending: PendingId  # The hold, which must not be in a chain.
    amount_minor: Amount  # The amount to release. If nothing is left, the hold ends.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationExtendHold:
    "Postpones the expiry of an open hold and its whole chain. Signed by the owners of the paying wallets."
    pending: PendingId  # The first payment of the chain.
    expires_ms: int  # The new last ledger time at which it can be captured.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationSplit:
    "Pays several wallets at once. Each part is a payment with its own fee, and the limit per payment applies to their total. Signed by the owner of the paying wallet."
    token: TokenId  # The token.
    from_: WalletId  # Paying wallet.
    amount_minor: Amount | None = None  # The total, without fees. If absent, it is all that the wallet has above its floor, less the fees. That never uses a credit line.
    parts: List[SplitPart]  # 1 … `split::PARTS_MAX` payees. A part that comes to zero is left out.
    reference: str = ''  # Payment reference of at most 64 bytes. It is public and permanent.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationRequestPayment:
    "Creates a payment request, which anyone who knows its id can pay once. Signed by the owner of the receiving wallet."
    token: TokenId  # The token.
    to: WalletId  # Receiving wallet.
    amount_minor: Amount  # The amount.
    expires_ms: int  # Last ledger time at which it can be paid.
    reference: str = ''  # The payment's reference, of at most 64 bytes. It is public and permanent.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationPayRequest:
    "Pays an open payment request. It repeats the request's terms, so that the payer signs what it pays. Signed by the owner of the paying wallet."
    request: PaymentRequestId  # The request.
    token: TokenId  # The token that is paid: the request's, or that of another bank at par.
    from_: WalletId  # Paying wallet.
    to: WalletId  # The request's receiving wallet.
    amount_minor: Amount  # The request's amount.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationCancelRequest:
    "Cancels an open payment request. Signed by the owner of the receiving wallet."
    request: PaymentRequestId  # The request.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationExpireRequest:
    "System operation: ends a payment request that nobody has paid in time."
    request: PaymentRequestId  # The request.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationOpenBooks:
    "Opens the books of a token (`docs/concepts/books.md`). Signed by its accountant."
    token: TokenId  # The token.
    time_zone: str  # The POSIX TZ rule that decides when a day ends, such as `JST-9`. It is permanent.
    default_category: str  # The category of the wallets that are not classified, such as `liabilities:customers`. It is permanent. It and its ancestors are created with the normal side credit.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationDefineCategory:
    "Adds a category to a token's chart, for good. Signed by the accountant."
    token: TokenId  # The token.
    category: str  # 1 to 8 names joined by `:`, in at most 128 bytes. Its parent must exist.
    normal_side: Side  # The side on which its balances normally are. Debit needs a policy that permits credit.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationClassify:
    "Puts a wallet into a category of the chart. Signed by the accountant. If the normal side is debit, the wallet can pay without having funds, so the token's approver must sign too."
    token: TokenId  # The token.
    wallet: WalletId  # The wallet.
    category: str  # The category.
    since: Date | None = None  # The first date on which it applies; today if absent. It must not be in a closed period. It replaces the categories that the wallet had from then on.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationValueDate:
    "Sets the value date of the operations that follow, which can be transfers, splits, issuances, redemptions and interest payments. A date before today needs the signature of the token's accountant."
    date: Date  # The date, in the time zone of the token's books.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationImportEntries:
    "Books a wallet's entries from another ledger against the issuance account, without fees or limits on payments. Signed by the issuer and the accountant. If the debits exceed the credits, the wallet's owner must sign too. Fails if another import has covered any day from the first entry to the last."
    token: TokenId  # The token, which must have books.
    wallet: WalletId  # The wallet.
    entries: List[ImportedEntry]  # 1 … `books::IMPORTED_ENTRIES_MAX` entries.
    import_: int = 0  # A number that the operations of one import share, so that they may have days in common. With 0, the operation is an import by itself.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationSetInterbankTerms:
    "Sets one bank's terms for payments to and from another (`docs/concepts/interbank.md`). Signed by its token's issuer, and by the owner of its settlement wallet."
    token: TokenId  # This bank's token.
    other: TokenId  # The other bank's token. It and the settlement token must have the same decimal places.
    terms: InterbankTerms  # The terms.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationSetBank:
    "Names a wallet's bank. What the wallet is paid in another bank's token then arrives in that of its own, at par. Signed by the wallet's owner, or by its sponsor if this transaction opens the wallet, and by an issuer or approver of each bank that it joins or has on record."
    wallet: WalletId  # The wallet.
    tokens: List[TokenId]  # The bank's token, or one for each currency; at most `interbank::BANKS_MAX`. With none, the wallet's bank is again the one whose token it has held.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationNetInterbank:
    "Runs a netting round among a bank and all that netting agreements in one token connect to it. Each pays its net amount, as far as it can. Signed by the owner of the bank's settlement wallet."
    token: TokenId  # The bank's token.
    settlement_token: TokenId  # The settlement token.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationConfirmSettlement:
    "Confirms that another bank has settled elsewhere, such as in a confidential netting. Signed by the owner of the creditor's settlement wallet and, except in the mode `confidential`, by its issuer."
    token: TokenId  # The creditor's token.
    other: TokenId  # The debtor's token.
    settled_minor: Amount  # The settled part of all that the creditor has ever received from the debtor. It is a running total, so a repeat cannot count twice.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationPrefundInterbank:
    "Sets how much of a bank's settlement wallet is on hold for another bank with which it nets. It may owe that much more than the other's limit, and a round draws on it if the bank does not pay. Signed by the owner of the wallet."
    token: TokenId  # This bank's token.
    other: TokenId  # The other bank's token.
    amount_minor: Amount  # The new total, in the settlement token. It cannot be lowered below what the bank owes.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationCarry:
    "Makes one step of carrying another ledger into this one, which must have been empty. An operator signs it, and it stands alone. `kanjo import` makes the steps from an export."
    number: int  # The number of steps before this one.
    step: CarryStep  # The step.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationLocate:
    "Says on which other ledger a wallet is, so that later operations can pay it: transfers, splits, issuances, holds, schedules and payments of requests. It has no effect for a wallet of this ledger. If the other ledger does not have the wallet, the money comes back."
    wallet: WalletId  # The wallet.
    ledger: ClientId  # This ledger's client of the other one.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationOpenChannel:
    "Opens a token's channel to another ledger, or sets its limit and ends its halt (`docs/guides/ledgers.md`). On the token's home ledger, the issuer signs. Elsewhere it is signed like `register_zone`."
    token: TokenId  # The token.
    ledger: ClientId  # This ledger's client of the other one.
    daily_limit_minor: Amount  # The largest payment, and the most by which payments from the other ledger may exceed those to it in one UTC day. At most 2⁹⁰.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationJoinToken:
    "Adds another ledger's token to this one, with a channel to that ledger, its home. The token's policy and roles arrive on that channel. Signed like `register_zone`."
    ledger: ClientId  # This ledger's client of the home ledger.
    token: TokenId  # The token's number there.
    symbol: str  # Its symbol here.
    name: str  # Its name here.
    decimals: int  # Its decimal places, which must be those that it has there.
    daily_limit_minor: Amount  # The limit of the channel, as in `open_channel`.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationShareUser:
    "Gives a user a copy on every ledger that has the token, as its officers have. The copy has the same id, and its keys follow those here. Signed like `register_zone`, on the token's home."
    token: TokenId  # The token, which must have a channel.
    user: UserId  # The user, such as that of a Wallets Manager. A token has at most 16.

@dataclass(frozen=True, kw_only=True, slots=True)
class OperationSendPackets:
    "System operation: puts the block's messages for other ledgers into packets. It is the last transaction of every block that has any."
    height: int  # Height of the block, which gives each a unique transaction id.

Operation: TypeAlias = OperationCreateUser | OperationCreateWallet | OperationCreateToken | OperationIssue | OperationRedeem | OperationTransfer | OperationRotateKeys | OperationParties | OperationRequire | OperationReserve | OperationPost | OperationVoid | OperationProposeBundle | OperationAgreeBundle | OperationDeclineBundle | OperationSchedule | OperationCancelSchedule | OperationSetAttribute | OperationEraseAttribute | OperationSetGuardians | OperationAction | OperationApproveAction | OperationRejectAction | OperationFinishAction | OperationSettleClaim | OperationPayInterest | OperationExpirePending | OperationRunSchedule | OperationChangeMembership | OperationApplyNotice | OperationDefine | OperationWrite | OperationCreateNetting | OperationPayIntoNetting | OperationPayOutOfNetting | OperationOpenNettingRound | OperationPostToNetting | OperationSettleNetting | OperationNetPayments | OperationLimitNetting | OperationSetQuota | OperationSuspendUser | OperationResumeUser | OperationCancelSchedules | OperationPurgeRelation | OperationRequireUnchanged | OperationStage | OperationLabel | OperationCloseWallet | OperationRefund | OperationRegisterZone | OperationReviveZone | OperationRelayPackets | OperationReportMisbehaviour | OperationZone | OperationContract | OperationBridge | OperationRevokeAuthority | OperationWindDownNetting | OperationCloseNettingAccount | OperationIncreaseHold | OperationDecreaseHold | OperationExtendHold | OperationSplit | OperationRequestPayment | OperationPayRequest | OperationCancelRequest | OperationExpireRequest | OperationOpenBooks | OperationDefineCategory | OperationClassify | OperationValueDate | OperationImportEntries | OperationSetInterbankTerms | OperationSetBank | OperationNetInterbank | OperationConfirmSettlement | OperationPrefundInterbank | OperationCarry | OperationLocate | OperationOpenChannel | OperationJoinToken | OperationShareUser | OperationSendPackets  # One operation of a transaction.

@dataclass(frozen=True, kw_only=True, slots=True)
class TransactionBody:
    "The signed part of a transaction."
    version: int  # The first protocol version that has everything in this transaction. A ledger refuses the transaction until that version is active.
    chain: ChainId  # Chain id of the ledger.
    author: UserId  # The user who signs.
    valid_until_ms: int  # Last ledger time at which the transaction can be accepted, in milliseconds since 1970-01-01 UTC.
    salt: int  # A random value that distinguishes otherwise identical transactions.
    operations: List[Operation]  # 1 … `OPERATIONS_MAX` operations, executed atomically.
    idempotency_key: str | None = None  # 1 to 128 visible ASCII characters. Within the idempotency window, the ledger records only the first of the author's transactions that have this key.

@dataclass(frozen=True, kw_only=True, slots=True)
class Assertion:
    "What a passkey has signed, and its public key."
    point: bytes  # The credential's P-256 key, as a compressed SEC1 point. JSON form: 66 hexadecimal digits.
    authenticator_data: bytes  # The authenticator data: 37 … 256 bytes. JSON form: hexadecimal.
    client_data: bytes  # The client data, exactly as the browser serialised it: at most 1,024 bytes. JSON form: hexadecimal.

@dataclass(frozen=True, kw_only=True, slots=True)
class KeySignature:
    "A signature over a transaction id by the key at index `key` of the author's `Access`."
    key: int  # Zero-based index of the key.
    assertion: Assertion | None = None  # What the authenticator signed, if the key is a passkey. For another key, the path of the transaction in a batch that was signed as one.
    signature: bytes  # 64 bytes: Ed25519 `R ‖ s`, or ECDSA `r ‖ s` with low `s`. JSON form: 128 hexadecimal digits.

@dataclass(frozen=True, kw_only=True, slots=True)
class SignedTransaction:
    "A body with its author's signatures."
    body: TransactionBody  # The signed body.
    signatures: List[KeySignature]  # Exactly as many signatures as the author's threshold, in ascending order of key position. With parties, key positions run through the author's keys and then each party's, and every signer must meet its own threshold. Empty if the author is `LEDGER`, and in the envelope of an Ethereum transaction.

EvmVersion: TypeAlias = Literal["osaka"]  # The Ethereum hard fork whose rules contracts follow.

@dataclass(frozen=True, kw_only=True, slots=True)
class ContractRules:
    "The rules of a ledger that runs contracts."
    chain_id: int  # The EIP-155 chain id. Ethereum transactions can be replayed on any chain with the same one.
    version: EvmVersion  # The EVM version.
    gas_limit: int  # The gas that all calls of one transaction may use.
    open_deployment: bool  # Whether anyone may deploy contracts. Otherwise only operators and `deployers` may.
    deployers: List[Address] = ()  # The Ethereum keys that may deploy, and that need no registration.

@dataclass(frozen=True, kw_only=True, slots=True)
class Rules:
    "Rules that are fixed for the lifetime of the ledger."
    replay_window_ms: int  # Replay window: how far `valid_until_ms` may lie in the future, and therefore how long transaction ids are remembered.
    idempotency_window_ms: int = 86400000  # Idempotency window: for how long after a transaction with an idempotency key a repeat of it can be signed and is still recognised, in milliseconds.
    open_registration: bool  # Whether anyone may register a user and open wallets for it. Otherwise only operators may register users.
    open_tokens: bool  # Whether any user may create tokens. Otherwise only operators may.
    operators: List[str]  # Names of the genesis users who may always register users and create tokens. They have no quotas, set those of others, and may suspend users.
    quotas: Quotas  # The limits of each user for whom no operator has set others.
    contracts: ContractRules | None = None  # The rules of smart contracts; absent if the ledger runs none.

@dataclass(frozen=True, kw_only=True, slots=True)
class VoterEndpoint:
    "The addresses and transport key of a voter, and the attestor of its sentinel."
    key: bytes  # X25519 transport key, 64 hexadecimal digits.
    address: str  # `host:port` for other nodes.
    api: str  # URL for clients.
    attestor: Attestor | None = None  # The attestor of the voter's sentinel.

@dataclass(frozen=True, kw_only=True, slots=True)
class Voter:
    "A voter of the genesis membership."
    name: str  # Human-readable name.
    key: bytes  # Ed25519 vote key, 64 hexadecimal digits.
    kind: MemberKind = 'executor'  # Executor or witness.
    endpoint: VoterEndpoint | None = None  # The voter's network endpoint; absent in a single-node ledger.

@dataclass(frozen=True, kw_only=True, slots=True)
class Cluster:
    "The governance settings of the cluster."
    governors: List[str] = ()  # Names of the genesis users who may change the membership.
    threshold: int = 0  # Number of governors who must sign a change: from 1 to the number of governors.
    measurements: List[Measurement] = ()  # The binaries that nodes may run. If empty, binaries are not checked.
    finality: FinalityMode = 'majority'  # The fault model of certificates.
    floor: Quorum | None = None  # The quorum floor, if it is not the default for the finality mode.
    copies: int | None = None  # The number of members that hold each old block: at least half of them, and more if the cluster grows. Without it, every member holds every block.

@dataclass(frozen=True, kw_only=True, slots=True)
class GenesisUser:
    "A user created by the genesis."
    name: str  # Name by which this file refers to the user.
    access: Access  # The user's keys.

@dataclass(frozen=True, kw_only=True, slots=True)
class GenesisToken:
    "A token created by the genesis. Tokens are numbered from 1 in file order."
    symbol: str  # Short unique name.
    name: str  # Long name.
    decimals: int  # Decimal places.
    issuer: str  # Name of the issuing user.
    policy: Policy = dataclasses.field(default_factory=Policy)  # The token's charter. It cannot have a fee, because the receiver's wallet id would depend on the chain id, which depends on this file.

@dataclass(frozen=True, kw_only=True, slots=True)
class GenesisWallet:
    "A wallet created by the genesis, with its initial balances."
    owner: str  # Name of the owning user.
    number: int = 0  # Wallet number among the owner's wallets.
    balances_minor: Mapping[str, Amount] = dataclasses.field(default_factory=dict)  # Amounts in smallest units by token symbol.

@dataclass(frozen=True, kw_only=True, slots=True)
class Genesis:
    "The initial state of a ledger and its rules."
    version: int  # The version of this format, which also selects the protocol version of block 0.
    name: str  # Human-readable name of the ledger.
    time_ms: int  # Time of the genesis block, milliseconds since 1970-01-01 UTC.
    rules: Rules  # The ledger's fixed rules.
    voters: List[Voter]  # The initial voters.
    cluster: Cluster = dataclasses.field(default_factory=Cluster)  # Governance settings of the cluster.
    users: List[GenesisUser]  # Initial users.
    tokens: List[GenesisToken]  # Initial tokens.
    wallets: List[GenesisWallet]  # Initial wallets.

@dataclass(frozen=True, kw_only=True, slots=True)
class SignedHeader:
    "A header and the quorum certificate that made it final."
    header: Header  # The header.
    certificate: Certificate  # The votes for the header.

@dataclass(frozen=True, kw_only=True, slots=True)
class ProvenReceipt:
    "A receipt and its Merkle path to the receipts root of a header."
    receipt: Receipt  # The receipt.
    position: int  # Zero-based position in the block.
    path: List[Hash]  # RFC 6962 path, lowest first. The tree has one leaf per transaction of the block, or a single leaf in the genesis.

@dataclass(frozen=True, kw_only=True, slots=True)
class MembershipProof:
    "Proof of the next epoch's membership: its row was created in a block that the previous epoch's voters certified."
    at: SignedHeader  # The block that created the row.
    membership: Membership  # The membership row.
    index: int  # Zero-based index among the receipt's rows.
    path: List[Hash]  # RFC 6962 path to the receipt's rows root, lowest first.
    receipt: ProvenReceipt  # Receipt of the transaction that created the row.

@dataclass(frozen=True, kw_only=True, slots=True)
class StatePath:
    "The location of a leaf and the sibling digests on its path to the state root."
    table: Table  # Table of the row.
    partition: int  # Partition of the row: 0 … 63.
    slot: int  # Slot of the leaf. Slot 0 is the bound leaf; rows take 1, 2, … in order of creation.
    leaves: int  # Number of leaves in the partition, including the bound leaf: 1 … 2³².
    siblings: List[Hash]  # BLAKE3 sibling digests up to the root of the partition's tree, one per level, lowest first. If the partition has sorted runs, their digest follows, or in a lower bound their opening.
    partitions: List[Hash]  # RFC 6962 path of the partition root among the 4,096 of all tables, lowest first: 12 hashes.

@dataclass(frozen=True, kw_only=True, slots=True)
class ProvenRow:
    "A row and its Merkle path to the state root. Its leaf is (record key, `next`, record hash)."
    record: Record  # The current version of the row.
    next: RowKey  # The next larger key in the row's partition.
    path: StatePath  # The path to the state root.

@dataclass(frozen=True, kw_only=True, slots=True)
class StateProof:
    "Proof that a record is the current version of its row."
    at: SignedHeader  # The header at which the proof holds.
    row: ProvenRow  # The row.

@dataclass(frozen=True, kw_only=True, slots=True)
class BlindedLeaf:
    "A leaf that hides the hash of its row."
    key: RowKey  # `Leaf::key`.
    next: RowKey  # `Leaf::next`.
    blinded_row: Hash  # A hash of `Leaf::row`.

@dataclass(frozen=True, kw_only=True, slots=True)
class ProvenLeaf:
    "A leaf, without its row, and its Merkle path to the state root."
    leaf: BlindedLeaf  # The leaf.
    path: StatePath  # The path to the state root.

@dataclass(frozen=True, kw_only=True, slots=True)
class AbsenceProof:
    "Non-inclusion proof: no row of the table has the key."
    at: SignedHeader  # The header at which the proof holds.
    table: Table  # The table.
    key: RowKey  # The absent key.
    low: ProvenLeaf  # The leaf with `leaf.key < key < leaf.next`.

@dataclass(frozen=True, kw_only=True, slots=True)
class RangeProof:
    "Completeness proof for the rows with `from ≤ key ≤ to`, within one partition."
    at: SignedHeader  # The header at which the proof holds.
    table: Table  # The table.
    from_: RowKey  # First key of the range.
    to: RowKey  # Last key of the range.
    low: ProvenLeaf  # The leaf with the largest key below `from`; it points to the first row, or past `to`.
    rows: List[ProvenRow]  # The rows in ascending key order. Each points to the next, and the last points past `to`.

@dataclass(frozen=True, kw_only=True, slots=True)
class TokenRange:
    "An inclusive range of token ids."
    first: TokenId  # The first token id.
    last: TokenId  # The last token id.

@dataclass(frozen=True, kw_only=True, slots=True)
class WalletProof:
    "Proof of a wallet and all its balances in a range of tokens. For a wallet that does not exist, see `AbsenceProof`."
    at: SignedHeader  # The header at which the proof holds.
    wallet: ProvenRow  # The wallet's record.
    tokens: TokenRange  # The tokens covered: `TokenRange::ALL`, unless the proof is one page of a large wallet.
    low: ProvenLeaf  # The leaf that precedes the range in the wallet states table.
    states: List[ProvenRow]  # The wallet's state in each of those tokens that it has ever held, in ascending order.

@dataclass(frozen=True, kw_only=True, slots=True)
class ProvenTransaction:
    "A signed transaction, its record, and the Merkle path to the transactions root of a header."
    signed: SignedTransaction  # The signed transaction. Its canonical bytes are its Borsh encoding.
    record: TransactionRecord  # The transaction record, which contains the position in the block.
    path: List[Hash]  # RFC 6962 path, lowest first. The tree has one leaf per transaction of the block.

@dataclass(frozen=True, kw_only=True, slots=True)
class VersionProof:
    "Proof that a record version, current or not, was created in a block."
    at: SignedHeader  # The block that created the version.
    record: Record  # The record version.
    index: int  # Zero-based index among the receipt's rows.
    path: List[Hash]  # RFC 6962 path to the receipt's rows root, lowest first.
    receipt: ProvenReceipt  # Receipt of the transaction that created the version.
    transaction: ProvenTransaction | None = None  # That transaction, if requested. Always `None` for rows of the genesis.

@dataclass(frozen=True, kw_only=True, slots=True)
class TransactionProof:
    "Proof that a transaction is in a block, with its result."
    at: SignedHeader  # The block.
    transaction: ProvenTransaction  # The transaction.
    receipt: ProvenReceipt  # Its receipt.

@dataclass(frozen=True, kw_only=True, slots=True)
class LaterHeader:
    "A later final header, with proof that its history contains an earlier header."
    at: SignedHeader  # The later header.
    path: List[Hash]  # RFC 6962 path, lowest first. The leaf index is the earlier height, and the tree size is the later height.

@dataclass(frozen=True, kw_only=True, slots=True)
class BlockProof:
    "Proof that a block is final and, optionally, part of a later header's history."
    at: SignedHeader  # The block.
    within: LaterHeader | None = None  # A later header whose history contains the block.

@dataclass(frozen=True, kw_only=True, slots=True)
class ExtendsProof:
    "Consistency proof: the ledger at the later header is an append-only extension of the ledger at the earlier header."
    earlier: SignedHeader  # The earlier header.
    later: LaterHeader  # The later header, with the inclusion path of the earlier one.
    consistency: List[Hash]  # RFC 6962 consistency path from the earlier history to the later one.

@dataclass(frozen=True, kw_only=True, slots=True)
class ReversalProof:
    "Proof that a transaction is in the ledger and was reversed, or was followed by a reversal's clawback."
    original: TransactionProof  # The transaction in its block.
    reversal: StateProof  # The reversal record, proven current at some header.
    action: StateProof  # The action that ordered the reversal, proven current at the same header.

@dataclass(frozen=True, kw_only=True, slots=True)
class PrimaryKeyFilterKey:
    "The row with this primary key."
    value: List[Value]

@dataclass(frozen=True, kw_only=True, slots=True)
class PrimaryKeyFilterBetween:
    "The rows whose primary key prefix lies between the first and the second values, inclusive."
    value: tuple[List[Value], List[Value]]

PrimaryKeyFilter: TypeAlias = PrimaryKeyFilterKey | PrimaryKeyFilterBetween  # A selection of rows of a user-defined table by primary key values.

@dataclass(frozen=True, kw_only=True, slots=True)
class ProvenRange:
    "Completeness proof for the rows of a table with `from ≤ key ≤ to`, within one partition."
    table: Table  # The table.
    from_: RowKey  # First key of the range.
    to: RowKey  # Last key of the range.
    filter: PrimaryKeyFilter | None = None  # The range as primary key values, for a user-defined table.
    low: ProvenLeaf  # The leaf with the largest key below `from`; it points to the first row, or past `to`.
    rows: List[ProvenRow]  # The rows in ascending key order. Each points to the next, and the last points past `to`.

@dataclass(frozen=True, kw_only=True, slots=True)
class RangesProof:
    "Completeness proofs for several ranges at the same header."
    at: SignedHeader  # The header at which the proof holds.
    ranges: List[ProvenRange]  # The ranges.

StatementAnchor: TypeAlias = StateProof | AbsenceProof | VersionProof  # The proof of the last version in a `StatementProof`.

@dataclass(frozen=True, kw_only=True, slots=True)
class StateJournal:
    "The postings of one transaction that touch one wallet state. The state's new version holds the hash of this value."
    transaction: TransactionId  # Transaction id; the chain id for a balance of the genesis.
    height: int  # Block height.
    position: int  # Zero-based position in the block.
    time_ms: int  # Block time, in milliseconds since 1970-01-01 UTC.
    postings: List[NumberedPosting]  # The postings in ascending order. Empty if no money moved, as when only a claim was added.

@dataclass(frozen=True, kw_only=True, slots=True)
class StatementVersion:
    "A version of a wallet state, with the postings that led to it."
    state: WalletStateRecord  # The state.
    journal: StateJournal  # The value whose hash is `state.journal`.

@dataclass(frozen=True, kw_only=True, slots=True)
class StatementProof:
    "Proof of a statement, or of one page of it."
    wallet: WalletId  # The wallet.
    token: TokenId  # The token.
    from_ms: int  # The start of the range, in milliseconds since 1970-01-01 UTC.
    to_ms: int  # The first millisecond after the range.
    after: int | None = None  # The last version of the previous page; `None` on the first page.
    anchor: StatementAnchor  # The proof of the last of `versions`.
    versions: List[StatementVersion]  # Consecutive versions, oldest first: the one before the page if there is one, those of the page, and the first one after the range if the page reaches it.

Proof: TypeAlias = StateProof | AbsenceProof | RangeProof | WalletProof | VersionProof | TransactionProof | BlockProof | ExtendsProof | ReversalProof | RangesProof | StatementProof  # A proof that can be verified from a genesis and the memberships derived from it. The binary format is `ProofBundle`, and the file format is `ProofFile`.

@dataclass(frozen=True, kw_only=True, slots=True)
class ProofBundle:
    "A proof with the chain of memberships from the genesis to the voters who signed it. Its Borsh encoding is the binary proof format."
    memberships: List[MembershipProof] = ()  # Membership proofs in ascending order from epoch 1. Empty if only the genesis voters signed.
    proof: Proof  # The proof.

@dataclass(frozen=True, kw_only=True, slots=True)
class HistoryLink:
    "Proof that one header is in the history of another. It connects a proof to a trusted header."
    earlier: Header  # The earlier header.
    later: Header  # The later header.
    path: List[Hash]  # RFC 6962 path from the earlier header to the history root of the later one, lowest first.

@dataclass(frozen=True, kw_only=True, slots=True)
class ProofFile:
    "A proof and the ledger that it belongs to."
    kanjo_proof: int  # `FILE_VERSION`.
    chain: ChainId  # Chain id of the genesis to verify against.
    memberships: List[MembershipProof] = ()  # Membership proofs from the genesis up to the signing epoch, in ascending order. Empty if the genesis voters signed.
    history_links: List[HistoryLink] = ()  # Links between the proof's headers and a header that the verifier trusts. They are ignored unless the policy names that header.
    proof: Proof  # The proof.

@dataclass(frozen=True, kw_only=True, slots=True)
class TrustedHeader:
    "A header that is trusted without signatures: a checkpoint."
    hash: Hash  # Hash of the header.
    height: int | None = None  # Its height. Checking does not need it, but fetching a `HistoryLink` does.

@dataclass(frozen=True, kw_only=True, slots=True)
class MaxAge:
    "A limit on the age of a statement."
    now_ms: int  # The verifier's clock, in milliseconds since 1970-01-01 UTC.
    age_ms: int  # The maximum age in milliseconds.

@dataclass(frozen=True, kw_only=True, slots=True)
class SubjectWallet:
    "All balances of a wallet, or that it does not exist."
    wallet: WalletId  # The wallet.

@dataclass(frozen=True, kw_only=True, slots=True)
class SubjectWalletPage:
    "All balances of a wallet in a range of tokens that starts at `from`, or that it does not exist. The statement says where the range ends."
    wallet: WalletId  # The wallet.
    from_: TokenId  # The first token.

@dataclass(frozen=True, kw_only=True, slots=True)
class SubjectAboutWallet:
    "Any current fact about a wallet: its record, one or all of its balances, or their absence."
    wallet: WalletId  # The wallet.

@dataclass(frozen=True, kw_only=True, slots=True)
class SubjectRow:
    "The current version of a row, or that it does not exist."
    table: Table  # The table.
    key: RowKey  # The key.

@dataclass(frozen=True, kw_only=True, slots=True)
class SubjectVersion:
    "One version of a row, current or not."
    table: Table  # The table.
    key: RowKey  # The key.
    version: int  # The version number.

@dataclass(frozen=True, kw_only=True, slots=True)
class SubjectRange:
    "All rows with `from ≤ key ≤ to`."
    table: Table  # The table.
    from_: RowKey  # First key.
    to: RowKey  # Last key.

@dataclass(frozen=True, kw_only=True, slots=True)
class SubjectTransaction:
    "The inclusion and result of a transaction."
    id: TransactionId  # The transaction's id.

@dataclass(frozen=True, kw_only=True, slots=True)
class SubjectBlock:
    "The block at a height."
    height: int  # The height.

@dataclass(frozen=True, kw_only=True, slots=True)
class SubjectExtends:
    "That the ledger at one height extends the ledger at an earlier one."
    from_: int  # The earlier height.
    to: int  # The later height.

@dataclass(frozen=True, kw_only=True, slots=True)
class SubjectStatement:
    "The whole statement of a wallet in a token and a range of time."
    wallet: WalletId  # The wallet.
    token: TokenId  # The token.
    from_ms: int  # The start of the range, in milliseconds since 1970-01-01 UTC.
    to_ms: int  # The first millisecond after the range.

@dataclass(frozen=True, kw_only=True, slots=True)
class SubjectStatementPage:
    "One page of such a statement. The statement says whether another follows."
    wallet: WalletId  # The wallet.
    token: TokenId  # The token.
    from_ms: int  # The start of the range, in milliseconds since 1970-01-01 UTC.
    to_ms: int  # The first millisecond after the range.
    after: int | None = None  # The last version of the previous page; `None` for the first page.

Subject: TypeAlias = SubjectWallet | SubjectWalletPage | SubjectAboutWallet | SubjectRow | SubjectVersion | SubjectRange | SubjectTransaction | SubjectBlock | SubjectExtends | SubjectStatement | SubjectStatementPage  # A question that a statement may answer.

@dataclass(frozen=True, kw_only=True, slots=True)
class TrustPolicy:
    "The verifier's demands. The default requires the quorum floor of the genesis of every link."
    min_signers: int | None = None  # Minimum number of signers of every link. Default: that of the genesis floor.
    min_executors: int | None = None  # Minimum number of executors among them. Default: that of the genesis floor, but no more than the minimum number of signers.
    trusted_header: TrustedHeader | None = None  # A header that the verifier knows to be part of the ledger.
    max_age: MaxAge | None = None  # The maximum age of the statement.
    subject: Subject | None = None  # What the statement must be about.

@dataclass(frozen=True, kw_only=True, slots=True)
class SubmitOutcomeRecorded:
    "The transaction is in a final block; `result` tells whether it succeeded."
    id: TransactionId  # Transaction id: the digest of the signed body.
    height: int  # Height of the block.
    position: int  # Position in the block.
    result: ResultCode  # `ok`, or the code of the failure.
    failed_operation: int | None = None  # Zero-based index of the operation that failed.
    replayed: bool  # Whether this is the outcome of an earlier submission: of the same transaction, or of the first one with the same idempotency key. Nothing new was recorded.

@dataclass(frozen=True, kw_only=True, slots=True)
class SubmitOutcomeRefused:
    "The transaction was refused, and nothing was recorded."
    refusal: Refusal  # The reason for the refusal.
    field: str  # The field that caused the refusal.

SubmitOutcome: TypeAlias = SubmitOutcomeRecorded | SubmitOutcomeRefused  # The outcome of one submitted transaction.
EventId: TypeAlias = str  # A place in the sequence of events: `HEIGHT-POSITION-PART` for an event, or `HEIGHT` for the end of a block. `0` is before the first event. After a restore, new ids end in `@TIMELINE`.

@dataclass(frozen=True, kw_only=True, slots=True)
class ProblemDetails:
    "An error, as RFC 9457 defines it. Programs should decide by `code`."
    type: str  # The entry for the code on the server's reference page.
    title: str  # The code in words.
    status: int  # The HTTP status.
    detail: str  # What was wrong and what to do, for a human reader.
    code: str  # The stable error code.
    field: str | None = None  # The parameter, header or JSON field at fault.
    position: int | None = None  # The position of the fault in an SQL statement, in characters, starting at 1.
    outcome: SubmitOutcome | None = None  # The outcome of a transaction that was recorded but failed.
    transaction_id: TransactionId | None = None  # The transaction whose outcome is unknown.
    duplicate_of: str | None = None  # With `external_id_taken`: the id of the transaction, user or wallet that has it.
    common_height: int | None = None  # With `ledger_restored`: the last block that the client is known to share with the ledger.
    resume_after: EventId | None = None  # With `ledger_restored`: the event id of the end of that block.

ItemKind: TypeAlias = Literal["user", "wallet", "pending", "bundle", "schedule", "action", "order", "payment_request"]  # The kind of a `Created` item.

@dataclass(frozen=True, kw_only=True, slots=True)
class Created:
    "An item that an operation created."
    operation: int  # Zero-based index of the operation.
    kind: ItemKind  # The kind of item.
    id: str  # The item's id, such as `kjp1…` for a hold.

@dataclass(frozen=True, kw_only=True, slots=True)
class BatchSubmitResponse:
    "The outcomes of a batch of transactions, in submission order."
    outcomes: List[SubmitOutcome]  # One outcome per transaction.

@dataclass(frozen=True, kw_only=True, slots=True)
class RowCounts:
    "The number of rows in each table."
    users: int  # Rows in `users`.
    wallets: int  # Rows in `wallets`.
    tokens: int  # Rows in `tokens`.
    wallet_states: int  # Rows in `wallet_states` (current versions only).
    auxiliary: Mapping[str, int] = dataclasses.field(default_factory=dict)  # Rows in each auxiliary table, by table name (`pending_payments`, `bundles`, …).

@dataclass(frozen=True, kw_only=True, slots=True)
class Problem:
    "A condition that needs an operator's attention if it lasts."
    code: str  # Stable name of the condition.
    message: str  # Human-readable description.

@dataclass(frozen=True, kw_only=True, slots=True)
class ClockStatus:
    "A node's clocks, in milliseconds since 1970-01-01 UTC."
    time_ms: int  # The ledger clock, which dates blocks and judges `valid_until_ms`.
    system_time_ms: int  # The machine's wall clock.
    alert: Problem | None = None  # `jumped`, `unconfirmed`, `no_majority` or `behind_ledger`. Only with `jumped` does the node still make blocks.

@dataclass(frozen=True, kw_only=True, slots=True)
class Restore:
    "A restore of the ledger, after which blocks may have been lost."
    timeline: int  # The timeline that it started. The number is its time, in milliseconds since 1970-01-01 UTC.
    height: int  # The last block that it kept.

@dataclass(frozen=True, kw_only=True, slots=True)
class Status:
    "The status of the node and its ledger."
    version: str  # Version of the node software.
    genesis_version: int  # Version of the genesis. A client that does not read this version must not use this node.
    ledger: str  # Name of the ledger.
    chain: ChainId  # Chain id.
    height: int  # Height of the latest final block.
    header_hash: Hash  # Header hash of that block.
    time_ms: int  # Time of that block, in milliseconds since 1970-01-01 UTC.
    transactions: int  # Number of transactions in all final blocks, including failed ones.
    rows: RowCounts  # Row counts of all tables, including rows from blocks that are not final yet.
    replay_window_ms: int  # Replay window: how far `valid_until_ms` may lie in the future, in milliseconds.
    state: str  # `running`, `storage_full`, or `stopped` after a disk error.
    not_ready: Problem | None = None  # The reason why the node is not ready, if it is not. `height` may then be out of date.
    clock: ClockStatus  # The node's clocks.
    timeline: int  # The current timeline: 0 unless the ledger has been restored.
    restores: List[Restore]  # The restores that led to it, oldest first.

@dataclass(frozen=True, kw_only=True, slots=True)
class AuthorityView:
    "The holders of one role of a token."
    role: Role  # The role.
    holders: List[UserId]  # Holders in ascending order of id. Defaults to the issuer alone.
    threshold: int  # Number of holders who must approve an action.

@dataclass(frozen=True, kw_only=True, slots=True)
class TokenView:
    "A token."
    id: TokenId  # Token id.
    symbol: str  # Short unique name.
    name: str  # Long name.
    decimals: int  # Decimal places.
    issuer: UserId  # The user who issues and redeems the token.
    issued_minor: Amount  # Total ever issued, in the smallest unit.
    redeemed_minor: Amount  # Total ever redeemed, in the smallest unit.
    supply_minor: Amount  # Amount in circulation: issued − redeemed, which equals the sum of all balances and holds minus overdrafts.
    credit_minor: Amount = 0  # The credit outstanding: for each wallet, the greater of its credit limit and its overdraft. It counts towards the supply cap.
    totals_hidden: bool = False  # If true, the four amounts above are zero, because this client may not read them. Those of a bank's deposit token need the scope `read-all`, or a role of the token.
    policy: Policy = dataclasses.field(default_factory=Policy)  # The policy currently in force.
    charter: Policy = dataclasses.field(default_factory=Policy)  # The policy that the token was created with. No later policy may be stricter for holders.
    scheduled_policy: ScheduledPolicy | None = None  # A policy that has been announced but is not in force yet.
    authorities: List[AuthorityView] = ()  # The holders of each of the token's six roles, in role order.
    frozen: Freeze | None = None  # The freeze of the whole token that ends last, if any is in force.

@dataclass(frozen=True, kw_only=True, slots=True)
class RecordView:
    "A record version with its hash and its location in the ledger."
    hash: Hash  # Hash of the record.
    record: Record  # The record.
    height: int  # Height of the block that created this version.
    position: int  # Position in the block of the transaction that created this version.
    time_ms: int  # Time of the block, in milliseconds since 1970-01-01 UTC.
    transaction_id: TransactionId  # Id of the transaction (the chain id for records of the genesis).

@dataclass(frozen=True, kw_only=True, slots=True)
class LabelView:
    "What an application has recorded about a user or wallet."
    namespace: UserId  # The user who set the label. External ids are unique among that user's labels.
    external_id: str | None = None  # The id in that user's own systems, such as a customer number.
    category: str | None = None  # The category.
    metadata: Mapping[str, str]  # Free-form pairs.

@dataclass(frozen=True, kw_only=True, slots=True)
class QuotasView:
    "A user's usage and limits, each by resource."
    used: Quotas  # The current usage.
    limits: Quotas  # The limits in force: those that an operator set, and otherwise those of the genesis.

@dataclass(frozen=True, kw_only=True, slots=True)
class SuspensionView:
    "A suspension that is in force."
    since_ms: int  # Its start, in milliseconds since 1970-01-01 UTC.
    operator: UserId  # The operator who ordered it.
    reason: Reason | None = None  # The justification; null without the scope `read-all`.

@dataclass(frozen=True, kw_only=True, slots=True)
class UserView:
    "A user."
    id: UserId  # User id.
    current: RecordView  # The user's current record.
    label: LabelView | None = None  # The user's label, if any.
    wallets: List[WalletId]  # The user's wallets in ascending order of id; at most `PAGE_MAX`.
    quotas: QuotasView | None = None  # The user's usage and limits; absent for an operator, who has none.
    suspension: SuspensionView | None = None  # The suspension in force, if any.

@dataclass(frozen=True, kw_only=True, slots=True)
class UserSummary:
    "A user in a listing."
    id: UserId  # User id.
    sponsor: UserId  # The user who registered this one.
    label: LabelView | None = None  # The user's label, if any.
    access: Access  # The user's keys.
    version: int  # The version of the user's record: 1, plus the number of times that its keys were replaced.

@dataclass(frozen=True, kw_only=True, slots=True)
class UserPage:
    "A page of users."
    users: List[UserSummary]  # The users. A page can be short or empty although later ones are not.
    next_cursor: str | None = None  # Pass as `cursor`, with the same filters, to get the next page; null on the last page.

@dataclass(frozen=True, kw_only=True, slots=True)
class SignInView:
    "What a phone needs to sign in."
    genesis: Genesis  # The genesis, whose hash a session signs.
    time_ms: int  # The node's clock, in milliseconds since 1970-01-01 UTC.
    offers_sign_up: bool  # Whether the node registers strangers.

@dataclass(frozen=True, kw_only=True, slots=True)
class SignUpView:
    "A registered user."
    user: UserId  # The user.
    wallet: WalletId  # Its wallet number 0.

@dataclass(frozen=True, kw_only=True, slots=True)
class WalletSummary:
    "A wallet in a listing."
    id: WalletId  # Wallet id.
    owner: UserId  # The user who owns the wallet.
    label: LabelView | None = None  # The wallet's label, if any.
    closed: bool  # Whether the wallet is closed.

@dataclass(frozen=True, kw_only=True, slots=True)
class WalletPage:
    "A page of wallets."
    wallets: List[WalletSummary]  # The wallets. A page can be short or empty although later ones are not.
    next_cursor: str | None = None  # Pass as `cursor`, with the same filters, to get the next page; null on the last page.
SignedAmount: TypeAlias = int  # An amount with a sign, from −(2¹²⁸ − 1) to 2¹²⁸ − 1: a balance less an overdraft, or a change. The JSON form is a string of decimal digits, after a `-` if it is negative.

FreezeScope: TypeAlias = Literal["wallet", "user", "token"]  # What a freeze applies to.

@dataclass(frozen=True, kw_only=True, slots=True)
class FreezeView:
    "A freeze that is in force on a balance."
    action: ActionId  # The action that imposed it. Lifting the freeze names this id.
    scope: FreezeScope  # What is frozen.
    direction: Direction  # The payments that are blocked.
    until_ms: int | None = None  # The last time at which it applies, in milliseconds since 1970-01-01 UTC; null until it is lifted.

@dataclass(frozen=True, kw_only=True, slots=True)
class TermsView:
    "The terms that the approver set for a wallet in one token."
    approved: bool  # Whether the wallet may receive payments if the token has an allow-list.
    class_: int  # The wallet's class.
    credit_minor: Amount  # Credit limit: the maximum overdraft.
    floor_minor: Amount  # Minimum balance that must remain in the wallet.

@dataclass(frozen=True, kw_only=True, slots=True)
class CategoryView:
    "A category of the chart."
    category: str  # The category with all its levels.
    normal_side: Side  # The side on which its balances normally are.

@dataclass(frozen=True, kw_only=True, slots=True)
class BalanceView:
    "A wallet's balance in one token."
    token: TokenId  # Token id.
    symbol: str  # Token symbol.
    decimals: int  # Decimal places of the token.
    balance_minor: SignedAmount  # Balance in the token's smallest unit, negative if the wallet is overdrawn. It can be spent subject to the floor and any freezes.
    reserved_minor: Amount = 0  # Amount on hold; not included in the balance.
    overdraft_minor: Amount = 0  # Amount by which the wallet is overdrawn, which the balance includes.
    booked_minor: SignedAmount  # The booked balance, as on a statement: the balance and the amount on hold.
    claims_minor: Amount = 0  # Sum of the open claims that the wallet owes.
    available_minor: Amount = 0  # Maximum that the wallet could pay now, ignoring freezes and limits: the balance above the floor plus the remaining credit. Zero while the wallet owes claims.
    frozen: Direction | None = None  # Direction of the payments that active freezes of the wallet, its owner or the token block.
    freezes: List[FreezeView]  # Those freezes, each with its end.
    terms: TermsView | None = None  # The terms that the approver set for this wallet, if any.
    category: CategoryView | None = None  # The wallet's category in the token's chart, if it is classified. If its normal side is debit, `overdraft` is its ordinary balance, and it can pay more than is `available`.
    version: int  # Version of the wallet state.
    state: Hash  # Hash of the wallet state.

@dataclass(frozen=True, kw_only=True, slots=True)
class WalletView:
    "A wallet and its balances."
    id: WalletId  # Wallet id.
    owner: UserId  # The user who owns the wallet.
    record: Hash  # Hash of the wallet's record.
    label: LabelView | None = None  # The wallet's label, if any.
    closed: bool  # Whether the wallet is closed.
    banks: List[TokenId]  # The deposit tokens in which the wallet is paid: those on record, or else the first that it got, or else those of its owner or sponsor. A payment in another bank's token arrives in one of these.
    balances: List[BalanceView]  # Balances, in ascending order of token id. A response has at most `PAGE_MAX`.
    next_token: TokenId | None = None  # If the wallet has further balances, pass this as `from_token` to get them.
    height: int  # The response reflects at least this block height.

AccountKind: TypeAlias = Literal["balance", "reserved", "issuance", "netting", "clearing", "interbank", "remote"]  # The kind of an account.

@dataclass(frozen=True, kw_only=True, slots=True)
class PaymentLabel:
    "The label that a transaction gave to one of its operations."
    namespace: UserId  # The transaction's author, among whose payments the external id is unique.
    external_id: str | None = None  # The payment's id in the author's own system.
    category: str | None = None  # The category.
    metadata: Mapping[str, str]  # The metadata.

@dataclass(frozen=True, kw_only=True, slots=True)
class JournalEntry:
    "One side of a posting. `height`, `position`, `posting` and `direction` identify it."
    transaction_id: TransactionId  # Id of the transaction; the chain id for a balance of the genesis.
    height: int  # Height of the block.
    position: int  # Position of the transaction in the block.
    operation: int  # Zero-based index of the operation.
    posting: int  # Zero-based number of the posting in the transaction.
    time_ms: int  # Time of the block, in milliseconds since 1970-01-01 UTC.
    value_date: str  # The date for which the entry counts. Unless it was back-dated, that is the date of `time_ms`: in the time zone of the token's books, or else of the statement, or else in UTC.
    wallet: WalletId | None = None  # The wallet; null unless the account is `balance` or `reserved`.
    token: TokenId  # Token id.
    symbol: str  # Token symbol.
    decimals: int  # Decimal places of the token.
    account: AccountKind  # The account that changed.
    direction: Side  # `debit` if money left the account, `credit` if it arrived.
    amount_minor: Amount  # The amount; never zero.
    kind: PostingKind  # The rule that moved the money.
    counterparty: str  # The other side: a wallet id, a netting id, `issuance` or `clearing`. A hold and its release stay within the wallet.
    counterparty_token: TokenId | None = None  # The token of the counterparty's bank, if that is another one.
    counterparty_name: str | None = None  # The payee name of the other side, if the node has one. Only the booked entries of a statement carry it. Proofs do not cover it.
    reference: str  # The payment's reference, or empty.
    item: str | None = None  # The id of the hold, bundle, schedule, action, claim or refunded payment behind the posting.
    payment_id: PaymentId | None = None  # The posting's id if it is a payment, which its receiver can refund.
    refunded_payment: PaymentId | None = None  # The payment that the posting refunds.
    origin: PaymentId | None = None  # For money from another ledger, the id of its debit there.
    label: PaymentLabel | None = None  # The operation's label, completed by that of the hold, bundle or payment from which the posting stems, as far as the client may read them. Proofs do not cover it.
    label_unavailable: bool = False  # Whether a label that the entry may inherit is in a block that the node could not read.
    is_booked: bool  # False if the posting only sets money aside or releases it, within one wallet.
    booked_minor: SignedAmount | None = None  # The wallet's booked balance after this entry, which includes its held funds; null without a wallet.
    balance_minor: SignedAmount | None = None  # The wallet's balance less its overdraft after this entry, without its held funds; null without a wallet.
    reserved_minor: Amount | None = None  # The wallet's held funds after this entry; null without a wallet.

@dataclass(frozen=True, kw_only=True, slots=True)
class TransactionView:
    "A transaction in a final block."
    id: TransactionId  # Transaction id: the digest of the signed body.
    hash: Hash  # Hash of the transaction record.
    height: int  # Height of the block.
    position: int  # Position in the block.
    time_ms: int  # Time of the block, in milliseconds since 1970-01-01 UTC.
    result: ResultCode  # `ok`, or the code of the failure.
    failed_operation: int | None = None  # Zero-based index of the operation that failed.
    duplicate_of: str | None = None  # If it failed as a duplicate: the transaction that has its external id, captured its hold or paid its request, or else the user or wallet that has its external id. Only a client that may read the author gets it.
    transaction: SignedTransaction  # The signed transaction.
    record: Record  # The transaction record, which holds its hash links. `spent` needs the scope `read-all`.
    rows: List[Record]  # The record versions that the transaction created, as far as the client may read them.
    entries: List[JournalEntry]  # The journal entries, as far as the client may read their wallets.
    withheld_operations: List[int] = ()  # Zero-based indexes of the operations that the client may not read. If there are any, they and the salt are missing from `transaction`, whose signatures then do not verify.

@dataclass(frozen=True, kw_only=True, slots=True)
class ActivitySample:
    "The measurements of one interval."
    time_ms: int  # Start of the interval, in milliseconds since 1970-01-01 UTC.
    transactions: int  # Transactions that became final on this node, including failed ones.
    payments: int  # The payments that they made.
    submissions: int  # Submit requests to this node that recorded a transaction.
    finality_mean_us: int | None = None  # Their mean time from the arrival of the body until all outcomes were final, in microseconds.
    finality_max_us: int | None = None  # The longest of these times. Both are null if there was no submission.

@dataclass(frozen=True, kw_only=True, slots=True)
class Activity:
    "What a node has measured in up to 60 consecutive intervals since it started."
    interval_s: int  # Length of each interval, in seconds.
    samples: List[ActivitySample]  # The completed intervals, oldest first.

@dataclass(frozen=True, kw_only=True, slots=True)
class Holder:
    "A wallet that holds a token."
    wallet: WalletId  # The wallet.
    amount_minor: Amount  # Its balance and its held funds, in the token's smallest unit.

@dataclass(frozen=True, kw_only=True, slots=True)
class HolderPage:
    "A page of the holders of a token. Its amounts are all of one final height."
    holders: List[Holder]  # Holders, largest first, and then by id.
    total: int  # Number of holders on all pages.
    next_cursor: str | None = None  # Pass as `cursor` to get the next page; null on the last page.

@dataclass(frozen=True, kw_only=True, slots=True)
class BlockSummary:
    "One entry of the block list."
    height: int  # Height.
    time_ms: int  # Time, milliseconds since 1970-01-01 UTC.
    producer: int  # Index of the block's proposer in the membership.
    producer_name: str  # Name of the proposer.
    transactions: int  # Number of transactions.
    fees: List[TokenAmount]  # Fees by token.
    hash: Hash  # Hash of the header.
    parents: List[Hash]  # Hash of the previous header, followed by the hashes of its sub-blocks if this block joins them.
    sub_blocks: List[SubBlock]  # The blocks of the sub-chains; none unless the chain is split.

@dataclass(frozen=True, kw_only=True, slots=True)
class BlockPage:
    "A page of blocks, newest first."
    blocks: List[BlockSummary]  # Blocks, newest first.
    next_before: int | None = None  # Pass as `before` to get the next page; absent once the genesis is reached.

@dataclass(frozen=True, kw_only=True, slots=True)
class BlockView:
    "One block."
    hash: Hash  # Hash of the header.
    header: Header  # The header.
    certificate: Certificate  # The block's quorum certificate.
    transactions: List[TransactionId]  # Ids of the block's transactions, in order; empty without the scope `read-all`.

@dataclass(frozen=True, kw_only=True, slots=True)
class HistoryPage:
    "A page of versions of a row, newest first."
    versions: List[RecordView]  # Versions, newest first.
    next_before: int | None = None  # Version number of the last item, if earlier versions exist. Pass as `before` to get them.
    next_cursor: str | None = None  # Pass as `cursor` to get the next page; absent once the first version is reached.

@dataclass(frozen=True, kw_only=True, slots=True)
class RecordPage:
    "A page of the rows of a table that relate to a user, wallet or token, newest first."
    records: List[RecordView]  # The latest version of each row, ordered by when the row became related to the subject, newest first.
    next_cursor: str | None = None  # Pass as `cursor` to get the next page; absent on the last page.

@dataclass(frozen=True, kw_only=True, slots=True)
class JournalPage:
    "A page of a wallet's journal in one token, oldest first."
    entries: List[JournalEntry]  # The entries. A page can be shorter than its limit although more follow.
    next_cursor: str | None = None  # Pass as `cursor` to get the next page; null on the last page.

DateBasis: TypeAlias = Literal["booking_date", "value_date"]  # The date by which a statement selects its entries and computes its balances.

@dataclass(frozen=True, kw_only=True, slots=True)
class Statement:
    "A statement, or one page of a long one. The balances and totals are those of the page."
    wallet: WalletId  # The wallet.
    token: TokenId  # Token id.
    symbol: str  # Token symbol.
    decimals: int  # Decimal places of the token.
    from_: str | None = None  # The first date, if one was given.
    to: str | None = None  # The last date, if one was given.
    time_zone: str  # The time zone of the dates: an IANA name, or the POSIX TZ rule of the token's books.
    by: DateBasis  # The date by which the entries are selected. Either way they are in the order of booking.
    from_ms: int  # The start of the period, in milliseconds since 1970-01-01 UTC.
    to_ms: int  # The first millisecond after the period.
    opening_booked_minor: SignedAmount  # The booked balance at the start, which includes the held funds.
    opening_reserved_minor: Amount  # The held funds at the start.
    opening_available_minor: SignedAmount  # The booked balance less the held funds at the start, without any credit line or floor.
    total_debits_minor: Amount  # The sum of the booked debits.
    total_credits_minor: Amount  # The sum of the booked credits.
    closing_booked_minor: SignedAmount  # The booked balance at the end, which includes the held funds.
    closing_reserved_minor: Amount  # The held funds at the end.
    closing_available_minor: SignedAmount  # The booked balance less the held funds at the end, without any credit line or floor.
    entries: List[JournalEntry]  # The booked entries, oldest first. Their running balance is `booked`.
    hold_entries: List[JournalEntry]  # The entries that are not booked, oldest first: a credit of the account `reserved` where money was set aside, and of the account `balance` where it was released.
    is_final: bool  # Whether this is the last page and no entry can be added: the ledger has a block after the period or, by value date, the period is closed.
    next_cursor: str | None = None  # Pass as `cursor`, with the same other parameters, to get the next page; null on the last.

PaymentStatus: TypeAlias = Literal["held", "paid", "captured", "released", "expired", "failed", "partly_refunded", "refunded", "partly_reversed", "reversed", "pending", "returned"]  # The present status of a payment or hold.

PaymentStepKind: TypeAlias = Literal["held", "extended", "paid", "captured", "released", "expired", "failed", "refunded", "refund_reversed", "reversed", "reinstated", "returned"]  # What happened to a payment or hold.

@dataclass(frozen=True, kw_only=True, slots=True)
class PaymentStep:
    "One step in the timeline of a payment or hold."
    kind: PaymentStepKind  # What happened.
    amount_minor: Amount  # The amount of this step, without fees.
    transaction_id: TransactionId  # The transaction that did it.
    height: int  # Height of its block.
    position: int  # Position of the transaction in the block.
    time_ms: int  # Time of the block, in milliseconds since 1970-01-01 UTC.

@dataclass(frozen=True, kw_only=True, slots=True)
class PaymentView:
    "A payment: a transfer, a capture, a scheduled or netted payment, or a leg of a bundle. It can also be a refund, or a payment or hold that failed. A payment between banks has an id in each bank's token. That in the payee's token, which has `payer_token`, is the one to refund."
    id: PaymentId  # Payment id.
    other_id: PaymentId | None = None  # Between banks, its id in the other bank's token. From another ledger, its id there.
    status: PaymentStatus  # The present status.
    failure: ResultCode | None = None  # The reason if the status is `failed`.
    return_reason: ResultCode | None = None  # The reason if the status is `returned`.
    transaction_id: TransactionId  # Id of the transaction.
    height: int  # Height of the block.
    time_ms: int  # Time of the block, in milliseconds since 1970-01-01 UTC.
    operation: int  # Zero-based index of the operation.
    kind: PostingKind  # The rule that made the payment.
    movement_kind: str  # Its kind as a movement, which tells a Wallets Manager's top-ups and withdrawals apart.
    token: TokenId  # Token id.
    symbol: str  # Token symbol.
    decimals: int  # Decimal places of the token.
    from_: WalletId  # The wallet that paid.
    to: WalletId  # The wallet that was paid.
    payer_token: TokenId | None = None  # The token of the payer's bank, if that is another one.
    payee_token: TokenId | None = None  # The token of the payee's bank, if that is another one.
    payer_ledger: ClientId | None = None  # This ledger's client of the payer's ledger, if that is another one.
    payee_ledger: ClientId | None = None  # The same for the payee's ledger.
    value_date: Date | None = None  # The value date, if the payment names one.
    amount_minor: Amount  # The amount, without the fee.
    fee_minor: Amount  # The fee that the payer paid on top, in its own token.
    refunded_minor: Amount  # The sum of the refunds so far.
    refundable_minor: Amount  # What is left to refund after all refunds and reversals so far.
    reversed_minor: Amount  # The sum of the reversals and of the seizures that made it good, without what was reinstated.
    unrecovered_minor: Amount  # The part of `reversed` that the payee still owes as a claim, or whose claim was cancelled.
    reference: str  # The reference, or empty.
    item: str | None = None  # The id of the hold, bundle or schedule that made the payment.
    label: PaymentLabel | None = None  # Its own or inherited label, if it has one that the client may read.
    timeline: List[PaymentStep]  # What has happened to it, oldest first.
    is_complete: bool  # False if blocks that the node could not read, such as pruned ones, may hold the label or further steps. The status and the sums do not depend on them.
    evidence: str | None = None  # The `evidence` of a `refund` operation, in hexadecimal. It never changes. It shows the receiver's balance, so it is null for a client that may not read the wallet `to`. It is also null in a list, for a failed payment, and with a `payee_token`.

@dataclass(frozen=True, kw_only=True, slots=True)
class PaymentPage:
    "A page of payments, or the result of a search by external id."
    transaction_id: TransactionId | None = None  # The transaction that assigned the external id that was asked for; null if none did.
    payments: List[PaymentView]  # The payments. A page can be short or empty although more follow.
    next_cursor: str | None = None  # Pass as `cursor`, with the same filters, to get the next page; null on the last page.

@dataclass(frozen=True, kw_only=True, slots=True)
class HoldView:
    "A hold, with what has become of the money that it paid."
    id: PendingId  # Hold id.
    status: PaymentStatus  # The present status. Once a hold with captures has ended, it is that of the captured money.
    transaction_id: TransactionId | None = None  # The transaction that placed the hold; null if its block is not available.
    token: TokenId  # Token id.
    symbol: str  # Token symbol.
    decimals: int  # Decimal places of the token.
    from_: WalletId  # The wallet that pays.
    to: WalletId  # The wallet that is paid.
    agent: UserId | None = None  # The user who captures or releases the hold; null for the owner of `to`.
    is_linked: bool  # Whether it is captured or released together with other holds.
    is_disputed: bool  # Whether it is open, and its payer or another in its chain has revoked its standing authority since. A capture then needs the signature of that payer or of an operator.
    amount_minor: Amount  # Its amount after all increases and decreases, including what was captured.
    remaining_minor: Amount  # The amount that is still on hold, without its fee; 0 once it has ended.
    taken_minor: Amount  # How much seizures and reversals have taken of what was on hold.
    tolerance_minor: Amount  # How much its last capture may exceed `remaining`.
    captured_minor: Amount  # The amount that was captured.
    refunded_minor: Amount  # The part of `captured` that was refunded.
    reversed_minor: Amount  # The part of `captured` that was reversed.
    created_ms: int  # The time of its creation, in milliseconds since 1970-01-01 UTC.
    expires_ms: int  # The last time at which it can be captured.
    reference: str  # The reference, or empty.
    label: PaymentLabel | None = None  # The hold's label, if it has one that the client may read.
    payments: List[PaymentId]  # Its captures, which can be refunded.
    timeline: List[PaymentStep]  # What has happened to it, oldest first.
    is_complete: bool  # False if blocks that the node could not read, such as pruned ones, may hold the label or further steps. If `payments` lacks a capture, its refunds and reversals are unknown too.

@dataclass(frozen=True, kw_only=True, slots=True)
class HoldPage:
    "A page of holds, newest first."
    holds: List[HoldView]  # The holds. A page can be short or empty although more follow.
    next_cursor: str | None = None  # Pass as `cursor`, with the same filters, to get the next page; null on the last page.

@dataclass(frozen=True, kw_only=True, slots=True)
class PaymentRequestView:
    "A payment request. Whoever knows its id may read its terms and its status."
    id: PaymentRequestId  # Request id.
    status: PaymentRequestStatus  # The present status. It stays `paid` after a refund or reversal, which `payment` shows.
    token: TokenId  # Token id.
    symbol: str  # Token symbol.
    decimals: int  # Decimal places of the token.
    to: WalletId  # The wallet that is to be paid, whose owner signed the request.
    amount_minor: Amount  # The amount.
    reference: str  # The reference, or empty.
    created_ms: int  # The time of its creation, in milliseconds since 1970-01-01 UTC.
    expires_ms: int  # The last time at which it can be paid.
    label: PaymentLabel | None = None  # The request's label, if it has one that the client may read.
    payment: PaymentView | None = None  # The payment, if there is one that the client may read.

@dataclass(frozen=True, kw_only=True, slots=True)
class DryRunMovement:
    "Money that a transaction would move or set aside."
    operation: int  # Zero-based index of its operation.
    kind: PostingKind  # The rule that moves it.
    token: TokenId  # Token id.
    from_: WalletId | None = None  # Paying wallet; null for an issuance.
    to: WalletId | None = None  # Receiving wallet; null for a redemption.
    payee_token: TokenId | None = None  # The token of the payee's bank, if that is another one.
    amount_minor: Amount  # The amount, without the fee. That of a release includes the fee that returns with it.
    fee_minor: Amount  # The fee that the paying wallet pays on top. A hold sets it aside, and its capture pays it.

@dataclass(frozen=True, kw_only=True, slots=True)
class DryRunBalance:
    "The state in which a transaction would leave a wallet, in one token."
    wallet: WalletId  # Wallet id.
    token: TokenId  # Token id.
    balance_minor: Amount  # The balance, excluding held funds.
    reserved_minor: Amount  # The amount on hold.
    overdraft_minor: Amount  # The amount by which the wallet is overdrawn.
    claims_minor: Amount  # The sum of the open claims that the wallet owes.
    previous: Hash  # Hash of the wallet's present state, as the condition `state_is` takes it; zero for none.

@dataclass(frozen=True, kw_only=True, slots=True)
class DryRun:
    "What a transaction would do now. Nothing was recorded or reserved."
    result: ResultCode  # `ok`, or why it would fail.
    message: str  # What the result means.
    duplicate_of: str | None = None  # If it would fail as a duplicate: the id of the original.
    failed_operation: int | None = None  # Zero-based index of the operation that would fail.
    movements: List[DryRunMovement]  # The movements of the wallets that the client may read. If it would fail, none is made, and the list ends with the one that failed.
    balances: List[DryRunBalance]  # The resulting balances of the changed wallets that the client may read. Empty unless the result is `ok` and complete.
    is_complete: bool  # False if rules about the wallets of others were skipped, because the client may not read them. The payee may then still be frozen, closed, not approved or at its balance limit. Between banks, their limit and their settlement are skipped too.
    height: int  # Height of the block whose state it ran on.

PayeeNameStatus: TypeAlias = Literal["attested", "unregistered", "unavailable"]  # Whether a wallet has a registered name.

@dataclass(frozen=True, kw_only=True, slots=True)
class PayeeName:
    "The registered name of a wallet's owner."
    wallet: WalletId  # The wallet.
    status: PayeeNameStatus  # Whether it has a name.
    name: str | None = None  # The name; null unless the status is `attested`.
    sponsor: UserId | None = None  # The sponsor who attests it; null if the status is `unregistered`.

@dataclass(frozen=True, kw_only=True, slots=True)
class PublishedName:
    "Where a published name is stored."
    copies: int  # The number of nodes that have stored it.
    missing: List[str]  # The executors that have not. Each fetches it from another when it is asked for it.

@dataclass(frozen=True, kw_only=True, slots=True)
class TrialBalanceLine:
    "The accounts of one kind and category."
    account: AccountKind  # The kind of the accounts.
    category: str | None = None  # The wallets' category in the chart. Without books, it is that of their labels, or else of their owners' labels; null if neither has one.
    label: str | None = None  # For wallets that the books have not classified, the category of their labels, or else of their owners' labels.
    accounts: int  # The number of accounts whose balance is not zero.
    debit_minor: Amount  # The sum of the debit balances: assets, expenses and overdrafts, or the supply for `issuance`.
    credit_minor: Amount  # The sum of the credit balances: the money that the accounts hold.

@dataclass(frozen=True, kw_only=True, slots=True)
class CategoryTotal:
    "The balances of a category and all its descendants."
    category: str  # The category with all its levels.
    normal_side: Side  # Its normal side; `credit` without books.
    debit_minor: Amount  # The sum of the debit balances.
    credit_minor: Amount  # The sum of the credit balances.
    balance_minor: SignedAmount  # Their difference, which is positive on the normal side.

@dataclass(frozen=True, kw_only=True, slots=True)
class TrialBalance:
    "The balances of all accounts of one token as of a date or a height, summed by category."
    token: TokenId  # Token id.
    symbol: str  # Token symbol.
    decimals: int  # Decimal places of the token.
    date: Date | None = None  # The entries up to this value date count; null if all do.
    is_over: bool  # Whether `date` had ended by the block at `height`, so that only back-dating can change the balances.
    height: int  # The entries up to the end of the block at this height count.
    time_ms: int  # Time of that block, in milliseconds since 1970-01-01 UTC.
    lines: List[TrialBalanceLine]  # The lines, by account and then by category.
    categories: List[CategoryTotal]  # The categories with their descendants' balances, each parent before its children.
    digest: Hash | None = None  # The digest to which the close of a period ending on `date` commits; null without a date or without books. It does not cover the division by `label`.
    closed_with: Hash | None = None  # The digest to which such a close has committed; null if there is none. If the two differ, the accountant has signed a wrong trial balance.
    is_from_close: bool  # Whether the lines are those that the close has recorded, because the blocks from which the node would compute them are pruned. They then have no `label`, and `accounts` is 0.
    total_debit_minor: Amount  # The sum of the debit balances.
    total_credit_minor: Amount  # The sum of the credit balances, which equals `total_debit`.

@dataclass(frozen=True, kw_only=True, slots=True)
class CloseView:
    "The close of a period."
    through: Date  # The last date of the period.
    trial_balance: Hash  # The digest of the trial balance as of that date.
    action: ActionId  # The action that closed it.
    height: int  # Height of the block in which it was closed.

@dataclass(frozen=True, kw_only=True, slots=True)
class BooksView:
    "The books of a token."
    token: TokenId  # Token id.
    symbol: str  # Token symbol.
    time_zone: str  # The POSIX TZ rule that decides when a day ends.
    today: Date  # The present date in that time zone.
    default_category: str  # The category of the wallets that are not classified.
    closed_through: Date | None = None  # The last date of the last closed period.
    categories: List[CategoryView]  # The chart, each parent before its children.
    closes: List[CloseView]  # The last 1,000 closes, newest first.

@dataclass(frozen=True, kw_only=True, slots=True)
class Accrual:
    "The interest on one wallet."
    wallet: WalletId  # The wallet.
    amount_minor: Amount  # The interest for the whole period, which can be zero.
    accrued_through: Date | None = None  # The last day for which interest on this side was already paid. If that is in the period or after it, the ledger refuses to pay it.
    is_booked: bool  # Whether the last interest that was paid had exactly the requested period and terms.

@dataclass(frozen=True, kw_only=True, slots=True)
class AccrualPage:
    "The interest on the end-of-day balances of some wallets. Each accrual and the other members are the fields of a `pay_interest` operation."
    token: TokenId  # Token id.
    side: Side  # The side whose balances bear the interest.
    terms: InterestTerms  # The period, rate, day count and rounding rule.
    height: int  # The height at which it was computed. Paying a page with a value date makes this height out of date, so fetch the next page afterwards.
    accruals: List[Accrual]  # The wallets. A page of a category can be short or empty although more follow.
    next_cursor: str | None = None  # Pass as `cursor` to get the next page of a category; null on the last page.

@dataclass(frozen=True, kw_only=True, slots=True)
class AgreementView:
    "A bank's agreement with another."
    other: TokenId  # The other bank's token.
    other_symbol: str  # Its symbol.
    is_active: bool  # Whether payments can pass: both banks have enabled terms that fit together, neither has revoked its authority since, and they can settle. They cannot while a settlement wallet is closed, their confidential netting is wound down, or the token that they net in has a fee or limits.
    terms: InterbankTerms  # This bank's terms.
    other_terms: InterbankTerms | None = None  # The other bank's terms; null if it has set none.
    other_wallet_owner: UserId | None = None  # The owner of the other bank's settlement wallet, who has signed those terms.
    prefunded_minor: Amount  # What this bank has on hold for the other, and may owe it beyond the other's limit.
    other_prefunded_minor: Amount  # What the other bank has on hold for this one.
    sent: InterbankFlow  # The payments to the other bank's customers.
    received: InterbankFlow  # The payments from them.
    unsettled_minor: SignedAmount  # What the other bank owes this one, net; negative if this one is the debtor.

@dataclass(frozen=True, kw_only=True, slots=True)
class InterbankPosition:
    "The agreements of one bank, and their share of its token's supply."
    token: TokenId  # The bank's token.
    symbol: str  # Its symbol.
    decimals: int  # Its decimal places, which the other banks' tokens share.
    supply_minor: Amount  # Its supply: what the bank has issued against deposits, plus `net_position`.
    net_position_minor: SignedAmount  # All that its customers have received from other banks, less all that they have sent.
    agreements: List[AgreementView]  # The banks for which it has set terms, in order of their tokens.

EventType: TypeAlias = Literal["transaction.succeeded", "transaction.failed", "payment.succeeded", "payment.declined", "payment.refunded", "payment.reversed", "payment.refund_reversed", "payment.reinstated", "refund.declined", "hold.placed", "hold.declined", "hold.increased", "hold.increase_declined", "hold.decreased", "hold.extended", "hold.captured", "hold.capture_declined", "hold.released", "hold.expired", "payment_request.created", "payment_request.paid", "payment_request.cancelled", "payment_request.expired", "schedule.created", "schedule.declined", "schedule.paid", "schedule.bounced", "schedule.ended", "schedule.cancelled", "funds.issued", "funds.redeemed", "funds.seized", "funds.reversed", "funds.moved", "funds.sent", "funds.returned", "funds.declined", "fee.charged", "interest.paid", "interbank.settled", "period.closed", "claim.created", "claim.paid", "claim.cancelled", "wallet.opened", "wallet.closed", "wallet.reopened", "wallet.frozen", "wallet.unfrozen", "wallet.terms_changed", "wallet.labelled", "user.created", "user.keys_changed", "user.suspended", "user.resumed", "user.frozen", "user.unfrozen", "user.authority_revoked", "user.guardians_changed", "user.guardians_change_requested", "user.guardians_change_rejected", "user.recovery_requested", "user.recovery_rejected", "user.attribute_set", "user.attribute_erased", "user.labelled", "token.frozen", "token.unfrozen", "order.updated"]  # The type of an event: its object, a dot, and what has happened to it.

@dataclass(frozen=True, kw_only=True, slots=True)
class EventPayment:
    "The payment that an event is about. In a refund or reversal, it is the original payment."
    id: PaymentId | None = None  # Payment id; null if it was declined.
    token: TokenId  # Token id.
    from_: WalletId  # Paying wallet.
    to: WalletId  # Receiving wallet.
    payer_token: TokenId | None = None  # The token of the payer's bank, if that is another one.
    payee_token: TokenId | None = None  # The token of the payee's bank, if that is another one.
    payer_ledger: ClientId | None = None  # This ledger's client of the payer's ledger, if that is another one.
    payee_ledger: ClientId | None = None  # The same for the payee's ledger.
    value_date: Date | None = None  # The value date, if the transaction names one; absent in `payment.refunded`.
    amount_minor: Amount  # The amount, without its fee.
    reference: str | None = None  # Payment reference, or empty; null in `payment.refunded`.
    item: str | None = None  # The id of the hold, schedule, bundle, order, request or contract that made it; absent in `payment.refunded`.
    returned_minor: Amount | None = None  # In the events of refunds and reversals: how much of it has been refunded and reversed so far.

@dataclass(frozen=True, kw_only=True, slots=True)
class EventMovement:
    "Money that moved other than as a payment, was to move, or is owed."
    kind: PostingKind  # The rule that moves it.
    token: TokenId  # Token id.
    from_: WalletId | None = None  # Paying wallet; null if the money comes from no wallet.
    to: WalletId | None = None  # Receiving wallet; null if the money goes to no wallet.
    payer_token: TokenId | None = None  # The token of the payer's bank, if that is another one.
    payee_token: TokenId | None = None  # The token of the payee's bank, if that is another one.
    payer_ledger: ClientId | None = None  # This ledger's client of the payer's ledger, if that is another one.
    payee_ledger: ClientId | None = None  # The same for the payee's ledger.
    value_date: Date | None = None  # The value date, if the transaction names one.
    amount_minor: Amount  # The amount.
    reference: str  # Payment reference, or empty.
    item: str | None = None  # The id of the payment, action, claim or other object behind it.

@dataclass(frozen=True, kw_only=True, slots=True)
class EventHold:
    "The hold that an event is about, as its transaction left it."
    id: PendingId | None = None  # Hold id; null if it was declined.
    token: TokenId  # Token id.
    from_: WalletId  # Paying wallet.
    to: WalletId  # Receiving wallet.
    amount_minor: Amount  # The amount of the hold, including what was captured, and without its fee.
    captured_minor: Amount  # The part of `amount` that was captured.
    remaining_minor: Amount  # The part of `amount` that is still on hold.
    reference: str  # Payment reference, or empty.
    agent: UserId | None = None  # The user who may capture or release it; null for the receiving wallet's owner.
    expires_ms: int  # Last time at which it can be captured.

@dataclass(frozen=True, kw_only=True, slots=True)
class EventHoldChange:
    "A declined capture or increase of a hold."
    hold: PendingId  # Hold id.
    amount_minor: Amount | None = None  # The amount to capture or add; null for all that is on hold.

@dataclass(frozen=True, kw_only=True, slots=True)
class EventPaymentRequest:
    "The payment request that an event is about."
    id: PaymentRequestId  # Request id.
    token: TokenId  # Token id.
    to: WalletId  # Receiving wallet.
    amount_minor: Amount  # The amount.
    reference: str  # Payment reference, or empty.
    expires_ms: int  # Last time at which it can be paid.

@dataclass(frozen=True, kw_only=True, slots=True)
class EventSchedule:
    "The schedule that an event is about, as its transaction left it."
    id: ScheduleId | None = None  # Schedule id; null if it was declined.
    token: TokenId  # Token id.
    from_: WalletId  # Paying wallet.
    to: WalletId  # Receiving wallet.
    amount_minor: Amount  # The amount of each payment.
    reference: str  # Payment reference, or empty.
    status: ScheduleStatus | None = None  # The status; null if it was declined.
    due_ms: int | None = None  # The due date of the latest attempt; null before the first.
    next_ms: int | None = None  # The time of the next attempt; null if there is none.

@dataclass(frozen=True, kw_only=True, slots=True)
class EventWallet:
    "The wallet that an event is about."
    id: WalletId  # Wallet id.
    owner: UserId  # Its owner.
    owner_external_id: str | None = None  # The owner's external id, if it has one that the client may read.

@dataclass(frozen=True, kw_only=True, slots=True)
class EventFreeze:
    "A freeze that was set or lifted."
    token: TokenId  # Token id.
    action: ActionId  # The action that imposed the freeze, which identifies it.
    blocked: Direction | None = None  # The payments that all freezes of the target block after the transaction; null if none is left.
    direction: Direction | None = None  # The payments that this freeze blocks; null if it was lifted.
    until_ms: int | None = None  # Last time at which the freeze applies. It then lapses without an event.

@dataclass(frozen=True, kw_only=True, slots=True)
class EventClose:
    "The close of a period."
    token: TokenId  # Token id.
    through: Date  # The last date of the period.
    trial_balance: Hash  # The digest of the trial balance as of that date.

OrderStatus: TypeAlias = Literal["accepted", "settled", "refused", "delivered", "returned"]  # How far an order has got.

@dataclass(frozen=True, kw_only=True, slots=True)
class OrderUpdate:
    "A change of an order's status, as an event reports it."
    id: OrderId  # Order id.
    client: ClientId  # This ledger's light client of the other zone.
    status: OrderStatus  # The new status.
    result: ResultCode | None = None  # `ok`, why the financial zone refused, or `packet_timed_out`. Absent until it is known.
    reference: str  # Payment reference.

@dataclass(frozen=True, kw_only=True, slots=True)
class MovementView:
    "Money that entered or left a wallet, or a failed attempt to move it."
    id: PaymentId  # Its transaction and the number of its posting.
    other_id: PaymentId | None = None  # Between banks, its id in the other bank's token. From another ledger, its id there.
    kind: str  # What it is.
    posting_kind: PostingKind  # The rule that moved the money.
    author: UserId  # The author of its transaction or, for a scheduled payment, its payer.
    operation: int  # Zero-based index of the operation.
    status: PaymentStatus  # The present status.
    failure: ResultCode | None = None  # The reason if the status is `failed`.
    return_reason: ResultCode | None = None  # The reason if the status is `returned`.
    height: int  # Height of the block.
    time_ms: int  # Time of the block, in milliseconds since 1970-01-01 UTC.
    token: TokenId  # Token id.
    from_: WalletId | None = None  # The wallet that the money left; null if it came from no wallet, as in an issuance.
    to: WalletId | None = None  # The wallet that it entered; null if it went to no wallet, as in a redemption.
    payer_token: TokenId | None = None  # The token of the payer's bank, if that is another one.
    payee_token: TokenId | None = None  # The token of the payee's bank, if that is another one.
    payer_ledger: ClientId | None = None  # This ledger's client of the payer's ledger, if that is another one.
    payee_ledger: ClientId | None = None  # The same for the payee's ledger.
    value_date: Date | None = None  # The value date, if it names one.
    amount_minor: Amount  # The amount, without the fee.
    fee_minor: Amount  # The fee that the payer paid on top, in its own token.
    refunded_minor: Amount  # The sum of its refunds so far.
    reversed_minor: Amount  # The sum of its reversals so far, without what was reinstated.
    unrecovered_minor: Amount  # The part of that sum which the payee did not have, and has not paid since.
    reference: str  # The reference, or empty.
    item: str | None = None  # The id of the hold, request, schedule, bundle or action behind it, or of the payment that it refunds or repays.
    label: PaymentLabel | None = None  # Its own or inherited label, if it has one that the client may read.
    timeline: List[PaymentStep]  # What has happened to it, oldest first.
    is_complete: bool  # False if blocks that the node could not read may hold the label or further steps.

@dataclass(frozen=True, kw_only=True, slots=True)
class ScheduleView:
    "A version of a schedule, with what only its first transaction says."
    record: Record  # The row of `schedules`.
    transaction_id: TransactionId | None = None  # The transaction that created the schedule; null if its block is not available.
    label: PaymentLabel | None = None  # The schedule's label, if it has one that the client may read.

@dataclass(frozen=True, kw_only=True, slots=True)
class WalletOwner:
    "A wallet with its owner."
    wallet: WalletId  # Wallet id.
    owner: UserSummary  # The user who owns the wallet.
    closed: bool  # Whether the wallet is closed.
    banks: List[TokenId]  # The deposit tokens in which the wallet is paid, also by other banks.

@dataclass(frozen=True, kw_only=True, slots=True)
class EventObjects:
    "The objects of an event as its transaction left them, so that a consumer asks nothing further. One whose block is pruned is missing."
    payment: MovementView | None = None  # The movement that was made or declined. In the events of refunds and reversals, it is the original payment.
    refund: MovementView | None = None  # The refund, in `payment.refunded` and `refund.declined`.
    hold: HoldView | None = None  # The hold. With a `hold_change`, it is as it is now.
    payment_request: PaymentRequestView | None = None  # The request, without its payment.
    schedule: ScheduleView | None = None  # The schedule.
    account: WalletOwner | None = None  # In `wallet.*` that wallet, and in `user.*` the user's first wallet, as they are now.

@dataclass(frozen=True, kw_only=True, slots=True)
class Event:
    "One fact that a transaction established. Its type says which of the optional members it has."
    id: EventId  # `HEIGHT-POSITION-PART`. Resume after it, and use it to recognise a repeated delivery.
    type: EventType  # What has happened.
    transaction_id: TransactionId  # Id of the transaction.
    height: int  # Height of the block.
    time_ms: int  # Time of the block, in milliseconds since 1970-01-01 UTC.
    author: UserId  # The transaction's author.
    idempotency_key: str | None = None  # The transaction's idempotency key, if it has one and the client may read its author.
    result: ResultCode  # `ok`, or why the transaction failed or the scheduled payment bounced.
    failed_operation: int | None = None  # Zero-based index of the operation that failed.
    external_id: str | None = None  # The object's external id, if it has one that the client may read.
    namespace: UserId | None = None  # The user who assigned `external_id`. Other users can assign the same text.
    wallets: List[WalletId] = ()  # The wallets concerned that the client may read; with a wallet filter, that wallet.
    payment: EventPayment | None = None  # The payment, in `payment.*`, `hold.captured`, `payment_request.paid` and `schedule.paid`.
    movement: EventMovement | None = None  # Money that is not a payment, such as a refund, a fee or an issuance.
    hold: EventHold | None = None  # The hold, in `hold.*` unless there is a `hold_change`.
    hold_change: EventHoldChange | None = None  # What was asked for, in `hold.capture_declined` and `hold.increase_declined`.
    payment_request: EventPaymentRequest | None = None  # The request, in `payment_request.*`.
    schedule: EventSchedule | None = None  # The schedule, in `schedule.*`.
    wallet: EventWallet | None = None  # The wallet, in `wallet.*`.
    user: UserId | None = None  # The user, in `user.*`; the author, with a `hold_change`.
    action: ActionId | None = None  # What a veto names, in `user.recovery_*` and `user.guardians_change_*`.
    freeze: EventFreeze | None = None  # The freeze, in `*.frozen` and `*.unfrozen`.
    justification: Reason | None = None  # The reason that was given for a freeze or a suspension, or for ending one. Only officers get it.
    close: EventClose | None = None  # The close, in `period.closed`.
    order: OrderUpdate | None = None  # The order, in `order.updated`.
    entries: List[JournalEntry]  # The journal entries that the client may read; with a wallet filter, those of that wallet.
    continued: bool  # Whether the next event is of the same transaction.
    objects: EventObjects | None = None  # What the event is about, if the client has asked for that in place of `entries`.

@dataclass(frozen=True, kw_only=True, slots=True)
class EventPage:
    "A page of events, oldest first."
    chain: ChainId  # Chain id. Event ids mean nothing on another ledger.
    events: List[Event]  # The events. A page can be empty although later ones are not.
    next_after: EventId  # Pass as `after` to get the next page, now or later. It also passes filtered events.
    has_more: bool  # Whether the node has further blocks or events to examine.
    height: int  # Height of the node's newest final block.

@dataclass(frozen=True, kw_only=True, slots=True)
class Notification:
    "The body of a webhook request, or of an AMQP or MQTT message."
    type: EventType  # The event's type.
    timestamp: str  # The time of the event's block, in RFC 3339.
    data: Event  # The event.

@dataclass(frozen=True, kw_only=True, slots=True)
class TimeZoneView:
    "A time zone and its rule."
    name: str  # The IANA name.
    rule: str  # The POSIX TZ rule, for the `time_zone` of a schedule.

RaftRole: TypeAlias = Literal["standalone", "leader", "follower", "candidate", "learner", "stopped"]  # The Raft role of a node.

@dataclass(frozen=True, kw_only=True, slots=True)
class RecoveryView:
    "The state of a member that cannot show that its state is current."
    state: str  # `unfounded`, `recovering` (it waits for other members) or `catching_up`.
    reason: str  # Why its state may not be current.
    waiting_for: str  # The condition that it is waiting for.

@dataclass(frozen=True, kw_only=True, slots=True)
class Heights:
    "The replication progress of one node."
    certified: int  # Highest height that has a certificate.
    committed: int | None = None  # Highest height that Raft has committed.
    log: int | None = None  # Highest height in the local log.
    peer_final: int | None = None  # Highest height that another member has reported as final.

@dataclass(frozen=True, kw_only=True, slots=True)
class AttestationView:
    "The attestation report of a member's sentinel, as appraised by the responding node."
    state: str  # `appraised`, `refused` or `no_response`.
    age_ms: int  # Age of this result, in milliseconds.
    reason: str | None = None  # The reason why the report was rejected or is missing.
    attestor: str | None = None  # The sentinel's attestor: `software` or `tpm2`.
    pinned: bool | None = None  # Whether this is the attestor pinned in the member's certificate.
    counter: int | None = None  # Value of the attestor's monotonic counter.
    highest_vote: int | None = None  # The highest height that the sentinel voted for.

@dataclass(frozen=True, kw_only=True, slots=True)
class NodeView:
    "One member of the cluster."
    number: int  # Member number; it never changes.
    name: str  # Member name.
    kind: MemberKind  # Executor or witness.
    status: MemberStatus  # The member's status according to the ledger.
    since_epoch: int  # The epoch since which the member has had this status.
    reason: str  # The reason for the status; may be empty.
    protocol: int  # The newest protocol version that the member supports, according to the ledger.
    api: str  # URL of the member's HTTP API.
    address: str  # `host:port` for connections from other members.
    recovering: bool | None = None  # Whether the member reports that it is recovering. Absent if it has not answered.
    connected: bool | None = None  # Whether the connection to this member is up. Absent for the responding node and for removed members.
    disconnect_reason: str | None = None  # The reason why the connection is down.
    round_trip_us: int | None = None  # Round-trip time, in microseconds.
    height: int | None = None  # Latest final height that the member reported, at most about a second ago.
    lag: int | None = None  # Number of blocks by which the member trails the responding node, according to the member's own report or, if the responding node is the leader, Raft's replication state.
    verifications_per_s: int | None = None  # Signature verifications per second, from the member's own benchmark.
    disk_free: int | None = None  # Free space on the member's data disk, in bytes.
    on_time_permille: int | None = None  # Fraction of recent blocks for which the member voted on time, in thousandths.
    attestation: AttestationView | None = None  # The result of this node's remote attestation of the member's sentinel.
    binary_hash: Hash | None = None  # SHA-256 of the member's binary, as measured by its sentinel and reported by the member.
    allowed: bool | None = None  # Whether that binary is allowed. Votes from a binary that is not allowed never count, whatever the member reports.

@dataclass(frozen=True, kw_only=True, slots=True)
class SentinelView:
    "The status of a sentinel, the process that signs for a node."
    state: str  # `none` (single-node ledger), `unknown`, `available`, `unreachable` or `refusing`.
    reason: str | None = None  # The reason why the sentinel is not responding or refuses to sign.
    attestor: str | None = None  # The sentinel's attestor: `software` or `tpm2`.
    binary_hash: Hash | None = None  # SHA-256 of this node's binary, as measured by the sentinel.
    allowed: bool | None = None  # Whether that binary is allowed.

@dataclass(frozen=True, kw_only=True, slots=True)
class SuspicionView:
    "Suspected misbehaviour of another member."
    member: int  # Number of the suspected member.
    name: str  # Name of the suspected member.
    age_ms: int  # Time since the observation, in milliseconds.
    reason: str  # Description of the observation.

NodeRole: TypeAlias = Literal["client", "coordination", "messaging", "worker", "persistence", "backup"]  # A service that a node provides to the cluster.

@dataclass(frozen=True, kw_only=True, slots=True)
class RoleView:
    "The assignment of a role to a node."
    role: NodeRole  # The role.
    node: int  # Member number of the node.
    name: str  # Name of the node.
    reason: str  # The reason why the node was chosen.

@dataclass(frozen=True, kw_only=True, slots=True)
class HeightRange:
    "Consecutive blocks."
    first: int  # The height of the first one.
    last: int  # The height of the last one.

@dataclass(frozen=True, kw_only=True, slots=True)
class HistoryStatus:
    "The copies of a cluster's final blocks, as one member counts them."
    copies: int  # The number of copies that the oldest blocks should have.
    copies_min: int  # The number of live members that hold the block that has the fewest copies.
    first_height: int  # The first height that is counted. Earlier blocks are past every member's retention time.
    lost: List[HeightRange]  # The blocks of which no member has an intact copy.
    unreachable: int  # The number of blocks that only members that do not answer may hold.
    damaged: int  # The number of blocks that are damaged on this member's disk, and not repaired yet.
    to_fetch: int  # The number of old blocks that this member has yet to copy.
    to_index: int  # The number of blocks that it has yet to index before it finds old transactions by id.
    is_copying_payee_names: bool  # Whether it has yet to compare its payee names with another member's since it started.
    repairs: int  # The number of damaged files of blocks that it has rewritten since it started.
    scrubs: int  # The number of times that it has read and checked all its blocks since then.

@dataclass(frozen=True, kw_only=True, slots=True)
class HolderView:
    "The partitions of one member."
    node: int  # Member number.
    name: str  # Name of the member.
    held: List[int]  # The partitions that it holds, in ascending order.
    assigned: List[int]  # The partitions that are assigned to it.
    bytes: int  # The size of their blocks on its disk, in bytes. Blocks in an archive do not count.

@dataclass(frozen=True, kw_only=True, slots=True)
class ShardsView:
    "The placement of the 64 partitions of a sharded history, as one member sees it."
    below: int  # The height below which blocks are sharded: that of this member's newest snapshot, or 0.
    settled: bool  # Whether every live member holds exactly what it is assigned, so that nothing is moving.
    holders: List[HolderView]  # The members that are alive.

@dataclass(frozen=True, kw_only=True, slots=True)
class ClusterStatus:
    "The cluster as seen by one of its nodes."
    ledger: str  # Name of the ledger.
    chain: ChainId  # Chain id.
    member: int  # Member number of the responding node.
    name: str  # Name of the responding node.
    role: RaftRole  # Raft role of the responding node.
    stopped: str | None = None  # The reason why Raft has stopped or stalled, if it has.
    recovery: RecoveryView | None = None  # Present while the responding node is held back because its state may not be current.
    not_ready: Problem | None = None  # The reason why the responding node is not ready, if it is not.
    clock: ClockStatus  # The clocks of the responding node.
    term: int  # Current Raft term.
    leader: int | None = None  # Member number of the Raft leader, if known.
    epoch: int  # Epoch of the latest membership that this node has executed.
    epoch_height: int  # Height of the block that created this epoch.
    quorum: int  # Number of votes that a certificate requires.
    quorum_executors: int  # Number of those votes that must come from executors.
    quorum_rules: QuorumRules  # The finality mode (`majority` or `byzantine`), the `floor` below which the quorum never falls, and the floor's `base`, which is null if the floor is fixed.
    heights: Heights  # Replication progress of this node.
    raft_voters: List[List[int]]  # Raft voters: one set, or the old and the new set during joint consensus.
    learners: List[int]  # Raft learners: nodes that replicate the log but do not vote.
    nodes: List[NodeView]  # All current and former members, ordered by member number.
    sentinel: SentinelView  # Status of the sentinel, the process that signs for this node.
    measurements: List[Measurement]  # The binaries that nodes may run. If empty, binaries are not checked.
    protocol: int  # The active protocol version.
    upgrade: UpgradeLock | None = None  # The upgrade that holds the ledger's lock, if there is one.
    suspicions: List[SuspicionView]  # Suspected misbehaviour of other members that this node has observed.
    roles: List[RoleView]  # Role assignments, which this node computes from the telemetry of all members.
    history: HistoryStatus | None = None  # The copies of the final blocks. Absent on a standalone node, and just after a start.
    shards: ShardsView | None = None  # The holders of the old blocks. Absent if the history is not sharded.

@dataclass(frozen=True, kw_only=True, slots=True)
class Alert:
    "A client that a server is refusing repeatedly."
    client: str  # The client's credential name, passkey user or address.
    reason: str  # `authentication`, `authorization`, `bad_signature`, `limit`, `eviction` or `unverified`.
    count: int  # Number of refusals since the alert was raised.
    age_s: int  # Seconds since the alert was raised.
    idle_s: int  # Seconds since the latest refusal.

@dataclass(frozen=True, kw_only=True, slots=True)
class ChannelView:
    "One ledger's side of its channel to another, in one token."
    ledger: str  # This ledger's name for the other one.
    peer: ChainId  # The other ledger's chain id.
    client: ClientId  # This ledger's client of it.
    token: TokenId  # The token's number on this ledger.
    symbol: str  # Its symbol.
    decimals: int  # Its decimal places.
    home: ChainId  # Chain id of its home ledger.
    daily_limit_minor: Amount  # The largest payment, and the most by which payments from the other ledger may exceed those to it in one UTC day.
    problem: str | None = None  # Why it takes no payments, if it does not.
    messages_in_transit: int  # The number of messages that the other ledger has not acknowledged.
    in_transit_minor: Amount  # The money in those. The other ledger may have credited some of it.
    oldest_height: int | None = None  # The height of the oldest of them. Every payment below it has been credited or returned.
    oldest_ms: int | None = None  # The time of its block, in milliseconds since 1970-01-01 UTC.
    last_returned: int  # The number of the last message that came back, or 0.
    position_minor: SignedAmount  # All that has gone to the other ledger, less all that has come from it.

@dataclass(frozen=True, kw_only=True, slots=True)
class ChannelList:
    "A ledger's sides of all its channels."
    height: int  # A final height, up to which they have all messages. Pass it as `after` to wait for a change.
    channels: List[ChannelView]  # The channels, in order of token.

ClientStatus: TypeAlias = Literal["active", "frozen", "expired"]  # Whether a client can be used.

ZoneTokenRole: TypeAlias = Literal["allowed", "disallowed", "mirror"]  # How a token is used with a zone.

@dataclass(frozen=True, kw_only=True, slots=True)
class ZoneToken:
    "A token of this ledger that is used with a zone."
    token: TokenId  # Token id in this ledger.
    symbol: str  # Token symbol.
    decimals: int  # Decimal places of the token.
    role: ZoneTokenRole  # How it is used.
    origin: TokenId  # Token id in the financial zone.
    custodian: WalletId | None = None  # In the financial zone: the home wallet of the zone's contracts, if they can hold the token.
    contracts_left: int  # In the financial zone: how many more contracts can get a zone wallet in the token.

@dataclass(frozen=True, kw_only=True, slots=True)
class ZoneView:
    "Another zone, as this ledger's light client knows it."
    id: ClientId  # Id of the light client, which operations take as `client`.
    name: str  # This ledger's name for the zone.
    peer: ChainId  # Chain id of the zone.
    status: ClientStatus  # Whether packets can be sent and received now.
    trust: ClientTrust  # The trusted membership, and what each certificate must meet.
    height: int  # Height of the zone's newest verified header.
    updated_ms: int  # Start of the trusting period, in milliseconds since 1970-01-01 UTC.
    expires_ms: int  # The time after which the client expires unless a relayer brings a newer header.
    frozen_height: int | None = None  # The height at which the zone certified two headers, if the client is frozen.
    slots: int  # Maximum number of packets in flight to the zone.
    sent: int  # Number of packets ever sent to the zone.
    in_flight: int  # Number of those that are neither acknowledged nor timed out.
    received: int  # Number of packets ever received from the zone.
    tokens: List[ZoneToken]  # The tokens that both ledgers share; at most 256 of each role.

@dataclass(frozen=True, kw_only=True, slots=True)
class ZoneList:
    "All zones that a ledger has registered."
    zones: List[ZoneView]  # The zones, in order of their names.

@dataclass(frozen=True, kw_only=True, slots=True)
class PacketView:
    "A packet in flight."
    sequence: int  # The packet's number among those sent to the zone.
    slot: int  # The slot that holds it.
    port: str  # The receiving application: `kanjo.order` or `kanjo.sync`.
    order: OrderId | None = None  # The order, if the packet is one.
    sent_height: int  # Height of the block that sent it.
    sent_ms: int  # Time of that block, in milliseconds since 1970-01-01 UTC.
    timeout_ms: int  # The zone's ledger time from which it no longer takes the packet.

@dataclass(frozen=True, kw_only=True, slots=True)
class PacketPage:
    "A page of packets in flight, in order of their slots."
    packets: List[PacketView]  # The packets.
    next_cursor: str | None = None  # Pass as `cursor` to get the next page; absent on the last page.

@dataclass(frozen=True, kw_only=True, slots=True)
class BindingView:
    "A user's money for one zone and token: a zone wallet in the financial zone, or its mirror in the business zone."
    owner: UserId  # The owner's id in the financial zone.
    user: UserId  # The owner's id in this ledger.
    wallet: WalletId  # The zone wallet or mirror wallet.
    home: WalletId | None = None  # In the financial zone: the wallet that charges come from and recalls go to.
    token: TokenId  # Token id in this ledger.
    symbol: str  # Token symbol.
    decimals: int  # Decimal places of the token.
    balance_minor: Amount  # Balance in the token's smallest unit.
    reserved_minor: Amount  # In a business zone: the amount held for accepted orders; not included in the balance.
    shortfall_minor: Amount  # In a business zone: what was recalled but could not be taken from the balance.
    is_bound: bool  # False if the owner has unbound it. Orders then neither pay from it nor to it.
    synced: bool | None = None  # In the financial zone: whether the business zone has confirmed the latest change.
    sync_error: ResultCode | None = None  # In the financial zone: why the last attempt to inform the business zone failed.
    contract: Address | None = None  # In the financial zone: the address of the business zone's contract whose money this is.

@dataclass(frozen=True, kw_only=True, slots=True)
class BindingPage:
    "A page of bindings."
    bindings: List[BindingView]  # The bindings.
    next_cursor: str | None = None  # Pass as `cursor` to get the next page; absent on the last page.

@dataclass(frozen=True, kw_only=True, slots=True)
class Order:
    "An order as one version of a row shows it: of its packet in the business zone, or of its receipt in the financial zone. It follows from that version alone, so a proof of it proves every field."
    id: OrderId  # Order id.
    client: ClientId  # This ledger's light client of the other zone.
    sequence: int  # The sequence of the order's packet.
    status: OrderStatus  # The status in this ledger.
    result: ResultCode | None = None  # `ok`, why the financial zone refused, or `packet_timed_out`. Absent until it is known.
    timeout_ms: int  # The financial zone's ledger time from which it no longer takes the order.
    payer: UserId  # The payer's id in the financial zone.
    is_from_contract: bool  # Whether the payer stands for a contract.
    payee: Payee  # The receiver, by its id in the financial zone.
    token: TokenId  # Token id in this ledger.
    payee_token: TokenId | None = None  # The token of the payee's bank, if that is another one, by its id in the financial zone.
    amount_minor: Amount  # Amount in the token's smallest unit. The fee of a contract's order is deducted from it once that is known.
    max_fee_minor: Amount  # The greatest fee that the payer accepts.
    fee_minor: Amount | None = None  # The fee that the financial zone charged, once it is known to have paid.
    reference: str  # Payment reference.
    goods: List[Leg]  # In the business zone: the payments in its own tokens that depend on this one.
    accepted_ms: int | None = None  # In the business zone: when it accepted the order, in milliseconds since 1970-01-01 UTC.

@dataclass(frozen=True, kw_only=True, slots=True)
class OrderView:
    "An order, and the transaction that gave it its status."
    id: OrderId  # Order id.
    client: ClientId  # This ledger's light client of the other zone.
    sequence: int  # The sequence of the order's packet.
    status: OrderStatus  # The status in this ledger.
    result: ResultCode | None = None  # `ok`, why the financial zone refused, or `packet_timed_out`. Absent until it is known.
    timeout_ms: int  # The financial zone's ledger time from which it no longer takes the order.
    payer: UserId  # The payer's id in the financial zone.
    is_from_contract: bool  # Whether the payer stands for a contract.
    payee: Payee  # The receiver, by its id in the financial zone.
    token: TokenId  # Token id in this ledger.
    payee_token: TokenId | None = None  # The token of the payee's bank, if that is another one, by its id in the financial zone.
    amount_minor: Amount  # Amount in the token's smallest unit. The fee of a contract's order is deducted from it once that is known.
    max_fee_minor: Amount  # The greatest fee that the payer accepts.
    fee_minor: Amount | None = None  # The fee that the financial zone charged, once it is known to have paid.
    reference: str  # Payment reference.
    goods: List[Leg]  # In the business zone: the payments in its own tokens that depend on this one.
    accepted_ms: int | None = None  # In the business zone: when it accepted the order, in milliseconds since 1970-01-01 UTC.
    zone: str  # This ledger's name for the other zone.
    symbol: str | None = None  # Token symbol; absent if a corrupt zone named a token that does not exist.
    decimals: int  # Decimal places of the token.
    payee_symbol: str | None = None  # The symbol that `payee_token` has in this ledger; absent if it has no mirror here.
    payment: PaymentId | None = None  # In the financial zone: the payment that settled the order, by which it is refunded or reversed. Between banks, it is the leg in the payee's token.
    refunded_minor: Amount | None = None  # In the financial zone: the sum of that payment's refunds so far.
    reversed_minor: Amount | None = None  # In the financial zone: the sum of that payment's reversals so far.
    transaction_id: TransactionId  # Id of the transaction.
    height: int  # Height of its block.
    time_ms: int  # Time of that block, in milliseconds since 1970-01-01 UTC.

@dataclass(frozen=True, kw_only=True, slots=True)
class OrderPage:
    "A page of the orders exchanged with a zone, newest first."
    orders: List[OrderView]  # The orders, each with its current status.
    next_cursor: str | None = None  # Pass as `cursor` to get the next page; absent on the last page.

@dataclass(frozen=True, kw_only=True, slots=True)
class Identity:
    "The client of a request, as the server knows it."
    name: str | None = None  # The name of its credential. An anonymous client has none.
    scopes: List[str]  # All its scopes, including those that another one implies.
    users: List[UserId]  # The ledger users for whom it reads.
    gateway: bool  # Whether the responding server is a gateway rather than a node.

@dataclass(frozen=True, kw_only=True, slots=True)
class CredentialView:
    "A credential, without its secret."
    name: str  # The name under which its client appears in logs and limits.
    kind: str  # `key`, `url-token` or `certificate`.
    status: str  # `active`, `expired` or `revoked`.
    scopes: List[str]  # The granted scopes, without those that another one implies.
    users: List[UserId]  # The ledger users for whom it reads.
    zones: List[str]  # The names of the zones for which it reads.
    created_ms: int  # Time of creation, in milliseconds since 1970-01-01 UTC.
    expires_ms: int | None = None  # Time from which it is refused, if it expires.
    revoked_ms: int | None = None  # Time at which it was revoked, if it was.
    created_by: str | None = None  # The credential that created it through the API, and whose revocation revokes it too.

@dataclass(frozen=True, kw_only=True, slots=True)
class CredentialPage:
    "A page of the credentials, in order of their names."
    credentials: List[CredentialView]  # The credentials. A node's own keys are not listed.
    admits_anonymous: bool  # Whether the server admits anonymous requests. The first credential ends that for good.
    next_cursor: str | None = None  # The cursor of the next page, or null after the last.

@dataclass(frozen=True, kw_only=True, slots=True)
class CreatedKey:
    "A new API key."
    key: str  # The secret. The server stores only its hash, and cannot show it again.
    credential: CredentialView  # The credential.

@dataclass(frozen=True, kw_only=True, slots=True)
class CredentialRevocation:
    "The result of revoking a credential."
    credential: CredentialView  # The revoked credential.
    also_revoked: List[str]  # The credentials that it had created, directly or not, and that this request has revoked.
    unreachable: List[str]  # The members that could not be reached. They learn of it before they serve data again.

@dataclass(frozen=True, kw_only=True, slots=True)
class AuditPage:
    "A page of a server's audit log, newest line first."
    lines: List[str]  # The lines as they are stored, so that the client can check the hash chain. Each is a JSON object whose member `previous` is the SHA-256 of the line before it.
    next_cursor: str | None = None  # The cursor of the next page, or null after the oldest line.

@dataclass(frozen=True, kw_only=True, slots=True)
class SqlColumn:
    "A column of a query's result."
    name: str  # Its name.
    type: str  # Its type, as PostgreSQL names it.

@dataclass(frozen=True, kw_only=True, slots=True)
class SqlRows:
    "The result of a query."
    height: int  # The final block as of which the query read.
    columns: List[SqlColumn]  # The columns.
    rows: List[List[str | None]]  # The rows. Each value is null or in PostgreSQL's text form, so numbers are exact.
    truncated: bool  # Whether further rows were left out, because of `limit` or because the values reached 2 MiB.
