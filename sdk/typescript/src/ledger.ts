// Generated from spec/types.json by `npm run generate`. Do not edit.

import * as c from "./codec.js";

export const ResultCodeMessages = {
  ok: "Done.",
  not_permitted: "The author is not permitted to perform this operation on this ledger.",
  user_exists: "A user with these keys and this number already exists.",
  unknown_user: "There is no such user; create it first.",
  not_your_user: "Only the user itself may change its keys.",
  wallet_exists: "This user already has a wallet with this number.",
  symbol_taken: "A token with this symbol already exists.",
  unknown_token: "There is no such token; list the tokens to see their ids.",
  unknown_source_wallet: "The paying wallet does not exist.",
  unknown_target_wallet: "The receiving wallet does not exist.",
  not_issuer: "Only the token's issuer may issue or redeem it.",
  not_wallet_owner: "Only the owner of the paying wallet may spend from it.",
  insufficient_funds: "The paying wallet has insufficient funds.",
  balance_overflow: "The receiving balance would exceed 2^128 - 1.",
  supply_overflow: "The token's issued total would exceed 2^128 - 1.",
  tokens_exhausted: "The ledger has run out of token ids.",
  unknown_wallet: "There is no such wallet.",
  unknown_pending: "There is no such hold; for a chain, use the id of its first hold.",
  unknown_bundle: "There is no such bundle on the ledger.",
  unknown_schedule: "There is no such scheduled payment.",
  unknown_action: "There is no such administrative action.",
  unknown_claim: "There is no such claim.",
  unknown_attribute: "This user has no such attribute.",
  not_holder: "No signer has the role that this action requires.",
  not_agent: "Only the agent of the hold (by default the receiver's owner) may do this.",
  not_party: "Only a party to the bundle may do this.",
  not_schedule_owner: "Only the payer, the payee or an operator may cancel a scheduled payment.",
  not_custodian: "Only the user, its sponsor or the attribute's custodian may do this.",
  approval_needed: "This role requires several holders: have them sign together, or propose an action for them to approve.",
  policy_forbids: "The token's policy does not permit this.",
  against_charter: "The change is stricter for holders than the token's charter allows.",
  invalid_time: "The time is in the past or too far in the future.",
  invalid_chain: "A linked hold must follow another in the same transaction with the same expiry; a chain has at most 64, and no tolerance.",
  already_settled: "The hold was already captured or released, or has expired.",
  pending_expired: "The hold has expired; the funds return to the payer.",
  exceeds_reserved: "The amount exceeds what is on hold, plus the tolerance for a capture.",
  part_of_chain: "A chain of holds can only be captured in full, and its amounts cannot change.",
  bundle_closed: "The bundle was already paid or declined.",
  bundle_expired: "The deadline to agree to the bundle has passed.",
  already_agreed: "The signer has already agreed.",
  schedule_ended: "The scheduled payment has already ended.",
  action_closed: "The action was already executed or rejected.",
  action_expired: "The deadline to approve the action has passed.",
  action_waiting: "The action has enough approvals and is waiting for its delay to pass.",
  action_not_ready: "The action cannot be executed yet: it needs more approvals, or its delay has not passed.",
  already_frozen: "The target already has an identical freeze.",
  not_frozen: "The target is not frozen.",
  reversal_too_late: "The token's reversal window has passed for one of the transactions.",
  already_reversed: "One of the transactions was already reversed or clawed back.",
  bad_evidence: "The supplied proofs do not prove the listed transactions on this ledger, in this order.",
  not_reversible: "One of the transactions failed, issued or redeemed money, moved nothing in this token, settled several zone orders at once, or paid between banks. Reverse a single payment of it instead.",
  funds_moved: "The funds were already spent, and the token's policy does not allow recovering the shortfall.",
  claim_settled: "The claim was already paid in full.",
  attribute_erased: "The attribute was already erased.",
  token_frozen: "All payments in the token are frozen.",
  source_frozen: "Payments from the paying wallet are frozen.",
  target_frozen: "Payments to the receiving wallet are frozen.",
  not_approved: "The receiving wallet is not approved for this token.",
  claim_open: "The paying wallet owes a claim from a reversal; settle it first.",
  payment_limit: "The amount exceeds the per-payment limit of the wallet's class.",
  day_limit: "The payment would exceed the daily limit of the wallet's class.",
  below_floor: "The paying wallet would fall below its floor.",
  balance_limit: "A receiving wallet would exceed the balance limit of its class. If several operations pay other users, the first of them is named.",
  supply_cap: "The amount in circulation would exceed the token's supply cap.",
  nothing_issued: "The total redeemed would exceed the total issued.",
  nothing_to_pay: "There is nothing to pay, because the debtor has no funds.",
  balance_too_low: "Condition not met: the wallet's balance is too low.",
  balance_too_high: "Condition not met: the wallet's balance is too high.",
  state_changed: "Condition not met: the wallet's state has changed.",
  wallet_not_approved: "Condition not met: the wallet is not approved for the token.",
  too_early: "Condition not met: the earliest allowed time has not been reached.",
  too_late: "Condition not met: the latest allowed time has passed.",
  work_limit: "The operations up to this one exceed the work limit of one transaction; split it, or read fewer rows.",
  unknown_member: "The cluster has no member with this number.",
  member_exists: "A current or former member already has this name, vote key or transport key.",
  wrong_member_status: "The member's current status does not allow this change.",
  last_voter: "The cluster would be left without a voting executor.",
  too_many_members: "A cluster has at most 1,024 members, including former members.",
  unknown_measurement: "This binary is not on the allow-list.",
  measurement_exists: "This binary is already on the allow-list.",
  too_many_measurements: "At most 16 binaries can be allowed at the same time.",
  last_measurement: "This is the only allowed binary, and removing it would disable the check; allow another first.",
  governors_needed: "More governors must sign this transaction; add them as parties.",
  membership_changed: "The membership already changed in this block; submit the change again.",
  no_such_relation: "There is no such table or view, or it was dropped.",
  relation_exists: "A table or view with this name already exists.",
  not_a_table: "This relation is not a table.",
  definition_changed: "The table's definition changed concurrently; retry the transaction.",
  bad_definition: "The definition has an invalid name, type, key or expression.",
  relation_in_use: "A foreign key of another table depends on this object; drop the foreign key first.",
  table_locked: "A large transaction holds a lease on the table; retry when it has ended.",
  row_changed: "The row or range changed concurrently; retry the transaction.",
  row_exists: "A row with this primary key already exists.",
  not_unique: "A row violates a unique constraint.",
  null_value: "A NOT NULL column has a null value.",
  wrong_type: "A value does not match its column's type, or the number of values differs from the number of columns.",
  out_of_range: "A number does not fit its column's type.",
  text_too_long: "A text value is too long for its column's type.",
  bad_text: "A text value contains the NUL character, or a value is not in the form that its type requires.",
  check_failed: "A row violates a CHECK constraint.",
  foreign_key_violation: "A row references a row that does not exist.",
  still_referenced: "A deleted or updated row is still referenced by a foreign key.",
  arithmetic_overflow: "An arithmetic operation in a constraint overflowed.",
  division_by_zero: "A constraint divides by zero.",
  key_changed: "An update changes the primary key; delete the row and insert a new one instead.",
  row_too_large: "A row exceeds 65,536 bytes, or its primary key exceeds 1,024 bytes.",
  limit_exceeded: "The limit on relations, columns, constraints, grants or sizes is exceeded.",
  unknown_netting: "There is no such netting, or no such member in it.",
  netting_exists: "These members already have a netting in this token.",
  not_member: "Only the member itself may do this.",
  round_open: "The previous round can still settle; the next one can open after its deadline.",
  no_such_round: "This is not the latest round, or its deadline has passed.",
  too_many_messages: "A member may post at most 200 messages per round.",
  netting_balance_changed: "The operation is based on netting balances or settlements that have since changed.",
  no_consent: "A member has not signed its part of the settlement.",
  too_many_decimals: "A token with more than 8 decimal places can't be netted.",
  nothing_settles: "None of these payments is queued and can settle within the payers' funds and netting limits.",
  quorum_floor: "The voters would be fewer than the quorum floor; add a member or lower the floor.",
  floor_too_low: "Byzantine finality needs a floor of more than two thirds of the executors.",
  quota_exceeded: "The operation would exceed a signer's quota; close or delete something, or ask an operator to raise the quota.",
  user_suspended: "The user is suspended; an operator must resume it first.",
  not_suspended: "The user is not suspended.",
  protected_user: "Operators have no quotas, and neither operators nor governors can be suspended.",
  no_such_lease: "The lease has expired or ended, or does not cover this relation.",
  wrong_lease_state: "Rows must be staged before validation, and validated before they are published.",
  nothing_to_validate: "All rows of the lease are validated; publish it.",
  not_computable: "The ledger cannot evaluate a constraint's expression for these values.",
  not_labeller: "Only the user or its sponsor may label a user or its wallets, and the user may not replace its sponsor's label.",
  external_id_taken: "The author has already given this external id to something else of this kind.",
  external_id_permanent: "The user or wallet already has another external id, which cannot be changed.",
  wallet_not_empty: "The wallet still has a balance, a hold, an overdraft or a claim in some token.",
  wallet_closed: "The paying or the receiving wallet, or the one that the operation names, is closed.",
  not_refundable: "Only a payment between two wallets can be refunded; a refund, fee, issue or reversal cannot.",
  refund_mismatch: "A refund must be in the payment's token, from the wallet that received it to the one that paid.",
  refund_exceeds_payment: "The refunds of this payment would add up to more than its amount.",
  zone_not_allowed: "The issuer has not allowed this token in this zone; holders can only recall.",
  already_bound: "The wallet's owner already has a binding to this zone in this token.",
  not_bound: "The user has no binding to this zone in this token, or its first sync has not arrived; bind a wallet first.",
  payee_not_bound: "The payee has no binding to this zone in this token; it must bind a wallet, or be paid to an ordinary wallet.",
  too_many_bindings: "A user has at most 256 bindings.",
  zone_wallet: "A zone wallet is opened by binding and used only by charging, recalling and orders; use the home wallet.",
  mirror_token: "A mirror token cannot be transferred, issued or redeemed directly; pay with an order.",
  not_mirrored: "The business zone has no mirror of this token; its governors must create one.",
  mirror_differs: "The mirror token has other decimal places than the original, or already exists under another name.",
  mirror_limit: "The business zone has reached its limit of mirror tokens, or of mirror wallets in this token.",
  mirror_user: "A mirror user's keys and suspension follow the financial zone; change them there.",
  keys_changed: "The order was signed with keys that the payer has since replaced.",
  fee_too_high: "The token's fee is higher than the maximum that the payer has signed.",
  invalid_goods: "A token whose charter allows credit cannot be delivered as goods.",
  unknown_zone: "There is no such zone; its client must be registered first.",
  zone_exists: "The chain is this ledger or already has a client, or the name or the start of the client id is taken.",
  too_many_zones: "A ledger has at most 1,024 clients of other zones.",
  zone_frozen: "The zone certified two headers of one height, so its client is frozen until the governors revive it.",
  zone_expired: "The zone's client was not updated within its trusting period; the governors must revive it.",
  zone_busy: "All slots for packets to this zone are in use; try again when a relayer has finished some.",
  wrong_zone: "The evidence is from another chain, or is not about that chain's packets and receipts for this ledger.",
  retired_epoch: "The header was signed by an epoch that the zone's client has left behind; prove a newer header.",
  untrusted_membership: "The evidence does not start from the membership that the zone's client trusts.",
  weak_certificate: "A certificate in the evidence has fewer signers or executors than the zone's client requires.",
  stale_header: "The header is older than the trusting period or not above the client's trusted height, or a revival's height is below the conflict.",
  future_header: "The header's time is more than a minute ahead of this ledger's; check the clocks of both zones.",
  invalid_packet: "The packet is malformed or does not match its commitment.",
  unknown_port: "No application of the receiving zone has this packet's port, version and encoding.",
  packet_timed_out: "The other zone or chain did not receive the packet before its timeout, and never will.",
  contracts_disabled: "This ledger's genesis does not enable contracts.",
  unknown_contract: "There is no contract at this address.",
  reverted: "The contract reverted; the output in the transaction's EVM receipt says why.",
  out_of_gas: "The call ran out of gas, or its cryptographic precompiles used more than an eighth of the ledger's gas limit.",
  contract_halted: "The contract executed an invalid instruction or jump, overflowed its stack, or deployed invalid or oversized code.",
  address_collision: "An address or storage slot is reserved or has the same id as another; use a different one.",
  unknown_bridge: "There is no such bridge.",
  bridge_exists: "A bridge with this name or this contract exists, or the bridge already has this guest token.",
  too_many_bridges: "A ledger can have 64 bridges, with 256 guest tokens each.",
  not_bridged: "The token is not allowed on this bridge; ask its issuer.",
  bridge_limit: "The amount is below the bridge's minimum or above what its daily limit now allows, or the token is paused.",
  bad_attestation: "The batch is not signed by enough of the bridge's current signers, for this ledger, chain and contract.",
  bridge_sequence: "The batch skips a packet or acknowledgement, or acknowledges a packet that was not sent, or was attested before the bridge's newest block or epoch; or the rewind is out of range.",
  foreign_fork: "The two chains disagree about this transfer: a fork has erased it, or another packet has its number.",
  escrow_exceeded: "The bridge's escrow does not hold enough to pay this packet or refund.",
  foreign_refusal: "The foreign chain refused the transfer: the token is not listed there, is over its limit, or did not pay.",
  delegate_frozen: "The agent or spender who moves the payer's money is frozen.",
  caller_frozen: "The contract would move a token in which its caller is frozen.",
  shared_key: "Two of the users who must approve separately have a key in common; name another user, or give one of them new keys.",
  authority_revoked: "The payer has revoked what its earlier keys authorised. Such a hold is captured only if the payer or an operator signs too.",
  second_signer_needed: "The user holds a role in a token or is a member of a netting; another operator, a governor, or a colleague in each of its roles and nettings must sign too.",
  reversal_exceeds_payment: "One of the transactions did not move this amount between the named wallets, apart from what was already refunded or reversed.",
  bridge_halted: "The bridge is halted until its governors resume it.",
  bridge_not_halted: "The bridge is not halted.",
  nothing_owed: "The transfer has no unclaimed refund, or the amount exceeds the token's shortfall.",
  escrow_wallet: "The escrow of a bridge holds other people's money; pause the token on the bridge instead.",
  not_member_wallet: "A member of a netting pays in and out only through the wallet of its account.",
  netting_wound_down: "The netting is wound down; its accounts can only be closed.",
  netting_active: "An account can be closed only after the issuer has wound the netting down.",
  balance_not_proven: "The amount is not proven to be the member's balance; give its blinding factor, or close the other accounts first.",
  reason_withheld: "This operation depends on the funds of a user who did not sign, and it or a later one failed; submit each alone to learn why.",
  user_changed: "Condition not met: the user's keys have changed since they were read; read them again.",
  hold_token_mismatch: "The hold is in another token.",
  hold_change_limit: "The hold was changed or partly captured 64 times; capture or release the rest.",
  excess_declined: "The capture above the hold was declined, or a later operation failed. The reason would reveal the payer's funds; capture at most what is on hold.",
  unknown_payment_request: "There is no such payment request, or it ended long ago.",
  payment_request_mismatch: "The token, payee or amount is not that of the payment request.",
  payment_request_paid: "The payment request was already paid.",
  payment_request_cancelled: "The payee has cancelled the payment request.",
  payment_request_expired: "The payment request has expired; ask the payee for a new one.",
  not_payee: "Only the owner of the receiving wallet may create or cancel a payment request.",
  no_books: "The token has no books; its accountant must open them first.",
  books_exist: "The token's books are already open.",
  not_accountant: "The token's accountant must sign.",
  not_approver: "The token's approver must sign too, because a wallet whose normal side is debit can pay without funds.",
  unknown_category: "The token's chart lacks this category, or its parent; define it first.",
  category_exists: "The token's chart already has this category, which cannot be changed.",
  chart_full: "A chart has at most 10,000 categories.",
  future_date: "The date is after today in the time zone of the token's books.",
  period_closed: "The date is in a closed period; book a correction with a later date.",
  period_not_over: "The period's last day has not ended in the time zone of the token's books.",
  books_changed: "Something was back-dated after the height at which this was computed; compute it again.",
  interest_accrued: "Interest was already paid on the wallet for this date or a later one; use a later date.",
  date_too_early: "Interest cannot be dated before the last day of its period.",
  no_interbank_agreement: "The two tokens' banks have no agreement in force: both must enable terms with the same settlement token and mode, under which they can still settle.",
  interbank_limit: "The payer's bank would owe the payee's bank more than their limit; try again after they have settled.",
  settlement_failed: "The payer's bank cannot settle with the payee's bank at present.",
  interbank_mismatch: "Both banks' tokens and the settlement token must have the same decimal places, and a confidential netting must be in that token and have the bank as a member.",
  interbank_outstanding: "The banks must settle what they owe each other before either changes the settlement token or mode.",
  invalid_settlement: "The settled total must be above the last confirmed one, and at most the total received.",
  zone_wallet_not_empty: "The zone wallet holds money; recall it before binding another home wallet.",
  interbank_unfunded: "The payer's bank has lent out its token, and its supply does not cover the payment. The bank must first issue against its own or borrowed funds.",
  fee_refuses_contracts: "The token has a fee, and cannot be paid to a contract until its governor chooses how the fee treats contracts.",
  zone_contract_limit: "The token's issuer lets no further contract of this zone hold it.",
  zone_in_use: "A contract's money can be recalled only while its zone is frozen, expired or disallowed.",
  upgrade_in_progress: "An upgrade holds the lock; it must be finished, rolled back or unlocked first.",
  unknown_upgrade: "This upgrade does not hold the lock.",
  protocol_unavailable: "The protocol version must be newer than the active one, and every member must support it.",
};
/** Result of a recorded transaction. */
export type ResultCode = keyof typeof ResultCodeMessages | (string & {});
export const ResultCode: c.Codec<ResultCode> = c.code(ResultCodeMessages);

export const RefusalMessages = {
  malformed: "The request is not a valid binary or JSON encoding of a signed transaction.",
  unsupported_version: "The transaction's version is unknown, or needs a protocol version that is not active.",
  wrong_chain: "The transaction was signed for another ledger (chain id differs).",
  too_large: "The transaction or request exceeds the size limit; split it.",
  no_operations: "A transaction must have 1 to 8,190 operations.",
  too_many_operations: "A transaction must have 1 to 8,190 operations; split it.",
  zero_amount: "The amount is zero; it must be at least one smallest unit.",
  same_wallet: "A wallet can't pay itself.",
  invalid_keys: "The keys or their threshold are invalid.",
  invalid_symbol: "A token symbol must have 1 to 12 characters of A-Z and 0-9, starting with a letter.",
  invalid_name: "A token name must have 1 to 64 bytes without control characters.",
  invalid_decimals: "A token must have 0 to 30 decimal places.",
  invalid_reference: "A reference must have at most 64 bytes without control characters.",
  invalid_policy: "A field of the token's policy is out of range.",
  invalid_role: "A role must have 1 to 16 distinct holders in ascending order, and a threshold from 1 to the number of holders.",
  invalid_parties: "'parties' must be the first operation, appear once, and list 1 to 15 distinct users in ascending order, excluding the author.",
  invalid_bundle: "A bundle must have 1 to 64 legs and at most 64 conditions.",
  invalid_schedule: "An interval must be at least one minute, 1 to 3,660 days, or 1 to 120 months; 'times' requires 'every'.",
  invalid_reason: "A reason code must have 1 to 16 characters of A-Z, 0-9 and _.",
  invalid_terms: "The class must be 0 to 7, and a wallet may have a credit limit or a floor, but not both.",
  invalid_reversal: "A reversal must list 1 to 256 distinct transactions, with a proof for each; a partial one also lists the wallets that the money passed through.",
  invalid_attribute: "An attribute name must have 1 to 32 characters of a-z, 0-9 and _.",
  invalid_interest: "Interest needs a rate above zero, and a period of 1 to 3,660 days.",
  invalid_member: "Name, address and API URL must have 1 to 128 bytes without control characters, and all keys must be valid.",
  invalid_netting: "The members, times, payments or proofs of the netting are invalid; see the field.",
  system_only: "This is a system operation, which the ledger runs when it is due; it cannot be submitted.",
  expired: "valid_until has passed; sign again with a later time.",
  valid_too_long: "valid_until is further in the future than this ledger's replay window.",
  already_used: "This transaction id is already in the ledger; see its receipt.",
  unknown_author: "The author is not a user of this ledger.",
  signature_count: "The number of signatures must equal the author's threshold.",
  signature_order: "Signatures must be by distinct keys in ascending key position.",
  unknown_key: "A signature refers to a key position that the author does not have.",
  bad_signature: "A signature does not verify: wrong key, or the content was changed.",
  overloaded: "The node is overloaded; try again shortly.",
  storage_full: "The node's disk is full, or the rest is reserved for operators; nothing was lost; try again when space has been freed.",
  stopping: "The node is stopping or has stopped after a disk error.",
  no_leader: "The cluster currently has no leader; resend the same transaction shortly.",
  number_too_large: "A time, duration or counter exceeds 253,402,300,799,999. Times are in milliseconds, up to the end of the year 9999.",
  signer_suspended: "An operator has suspended the author or a party; ask the ledger's operators.",
  invalid_idempotency_key: "An idempotency key must have 1 to 128 visible ASCII characters.",
  idempotency_conflict: "The author has used this idempotency key for other operations; use a new key.",
  idempotency_limit: "The author has too many idempotency keys in the window; wait until some expire, or ask an operator to raise its storage quota.",
  invalid_label: "A label may have an external id of 1 to 128 bytes, a category of 1 to 64, and 16 metadata keys of 1 to 64 with values of at most 256, without control characters; an operation that it names must be an earlier payment without another label.",
  invalid_time_zone: "The time zone must be a POSIX TZ rule of at most 64 bytes, such as JST-9; GET /v1/time-zones returns the rule for a name.",
  invalid_zone_money: "A sync must list 1 to 1,024 bindings, and an order may have at most 16 legs of goods.",
  invalid_zone: "A zone needs a name of 1 to 32 characters of a-z, 0-9 and -, starting with a letter; 1 to 65,536 slots; a quorum with an executor; and a trusting period of one second to 366 days.",
  invalid_evidence: "The evidence about another zone is malformed, forged or too large, or is not in the first operation; see the field.",
  invalid_contract: "Creation code must have 1 to 49,152 bytes and input at most 131,072, and the address must not be zero or that of a wallet or token.",
  invalid_ethereum: "This ledger does not accept this Ethereum transaction; see the field.",
  nonce_too_low: "The sender has already used this nonce.",
  nonce_too_high: "The sender's earlier nonces are not used yet; send those transactions first.",
  invalid_bridge: "A bridge needs a name like a zone's, and 1 to 16 signers in ascending order of whom a majority must sign; a minimum cannot exceed the daily limit; a transfer needs a foreign address and a timeout of 1 second to 7 days; a send or a relay must be the only operation, and the others can be combined only with operations on bridges.",
  log_budget_exceeded: "The author's log budget does not cover this transaction; the field says when it will. An operator can raise the author's quota log_bytes.",
  evidence_too_large: "Only an operator, a reverser of the token, or a user whose own quota log_bytes covers it may send a transaction of more than 2 MiB.",
  invalid_split: "A split needs 1 to 64 parts with at most one remainder. They must not exceed its amount, and without a remainder must add up to it exactly.",
  no_dry_run: "A dry run takes only transfers, splits, payments of requests, refunds, operations on holds, issuance and redemption, with their parties, conditions and labels.",
  invalid_category: "A category has 1 to 8 names joined by `:`, in at most 128 bytes. A name is not empty, and has no control characters and no spaces at its ends.",
  no_value_date: "A value date must be followed by transfers, splits, issuances, redemptions or interest payments, and by nothing else but their labels and conditions.",
  invalid_import: "An import needs 1 to 20,000 entries.",
  invalid_interbank: "The two banks' tokens and the settlement token must all differ, and a limit is at most 2^106.",
  hidden_balance: "A contract read another customer's balance or allowance, or made a payment that depends on one and did not complete. Without the scope read-all, such a call has no outcome.",
};
/** The reason why a transaction was refused. Nothing was recorded, and a corrected transaction may be submitted. */
export type Refusal = keyof typeof RefusalMessages | (string & {});
export const Refusal: c.Codec<Refusal> = c.code(RefusalMessages);

/** A 32-byte SHA-256 or BLAKE3 digest. Text form: 64 lower-case hexadecimal digits. */
export type Hash = string;
export const Hash: c.Codec<Hash> = c.hash;

/** The digest of a genesis. It binds everything that is signed to one ledger. */
export type ChainId = Hash;
export const ChainId: c.Codec<ChainId> = Hash;

/** The id of a user: a person or company with keys and roles. Text form `kju1…`. */
export type UserId = string;
export const UserId: c.Codec<UserId> = c.id("kju");

/** A public key of an account. Text form: `ed25519:<hex>`, `p256:<hex>`, `secp256k1:<hex>`, `passkey:<hex>`, `address:<hex>`. */
export type PublicKey = string;
export const PublicKey: c.Codec<PublicKey> = c.publicKey;

/** The keys of a user and how many of them must sign. A single key must use `Access::Single`, so that the encoding is canonical. */
export type Access = { single: PublicKey } | { shared: { threshold: number; keys: PublicKey[] } };
export const Access: c.Codec<Access> = c.union(["single", PublicKey], ["shared", c.strict({ threshold: c.u8, keys: c.list(PublicKey) })]);

/** An amount in a token's smallest unit (0 … 2¹²⁸ − 1). The JSON form is a string of decimal digits, because JSON numbers lose precision above 2⁵³. */
export type Amount = bigint;
export const Amount: c.Codec<Amount> = c.amount;

/** The handling of funds that a reversal should recover but that were already spent. Variants are ordered from most lenient to strictest for recipients. */
export type ClawbackPolicy = "refuse" | "claim" | "follow";
export const ClawbackPolicy: c.Codec<ClawbackPolicy> = c.union(["refuse", null], ["claim", null], ["follow", null]);

/** The conditions under which payments can be reversed. */
export type ReversalRule = { window_ms: number; clawback: ClawbackPolicy };
export const ReversalRule: c.Codec<ReversalRule> = c.strict({ window_ms: c.u64, clawback: ClawbackPolicy });

/** The id of a wallet, which holds one balance per token. Text form `kjw1…`. */
export type WalletId = string;
export const WalletId: c.Codec<WalletId> = c.id("kjw");

/** How a token's fee treats contracts. A contract never pays a fee on top of what it sends, and none is due between two contracts. Variants are ordered from most lenient to strictest. */
export type ContractFeePolicy = "exempt" | "deduct" | "refuse";
export const ContractFeePolicy: c.Codec<ContractFeePolicy> = c.union(["exempt", null], ["deduct", null], ["refuse", null]);

/** The fee that the payer pays on top of the amount. */
export type Fee = { flat: Amount; basis_points: number; receiver: WalletId; contracts?: ContractFeePolicy };
export const Fee: c.Codec<Fee> = c.strict({ flat: Amount, basis_points: c.u16, receiver: WalletId, contracts: c.or(ContractFeePolicy, "refuse") });

/** The limits of one wallet class. `None` means no limit. */
export type ClassLimits = { max_balance?: Amount | null; max_payment?: Amount | null; max_day?: Amount | null };
export const ClassLimits: c.Codec<ClassLimits> = c.strict({ max_balance: c.option(Amount), max_payment: c.option(Amount), max_day: c.option(Amount) });

/** The features and limits of a token. The default permits only issuing, redeeming and paying. */
export type Policy = { supply_cap?: Amount | null; freezable?: boolean; reversal?: ReversalRule | null; fee?: Fee | null; allow_list?: boolean; credit?: boolean; floors?: boolean; classes?: ClassLimits[]; notice_ms?: number; seizable?: boolean; limits_per_user?: boolean };
export const Policy: c.Codec<Policy> = c.strict({ supply_cap: c.option(Amount), freezable: c.or(c.bool, false), reversal: c.option(ReversalRule), fee: c.option(Fee), allow_list: c.or(c.bool, false), credit: c.or(c.bool, false), floors: c.or(c.bool, false), classes: c.or(c.list(ClassLimits), []), notice_ms: c.or(c.u64, 0), seizable: c.or(c.bool, false), limits_per_user: c.or(c.bool, false) });

/** A set of permissions over a token or over another user. */
export type Role = "issuer" | "freezer" | "reverser" | "approver" | "auditor" | "governor" | "guardian" | "accountant";
export const Role: c.Codec<Role> = c.union(["issuer", null], ["freezer", null], ["reverser", null], ["approver", null], ["auditor", null], ["governor", null], ["guardian", null], ["accountant", null]);

/** The holders of a role and its approval threshold. */
export type Grant = { role: Role; holders: UserId[]; threshold: number };
export const Grant: c.Codec<Grant> = c.strict({ role: Role, holders: c.list(UserId), threshold: c.u8 });

/** The id of a currency or asset, assigned in order of creation. The first token of the genesis is 1. */
export type TokenId = number;
export const TokenId: c.Codec<TokenId> = c.u32;

/** The id of a user-defined table or view, assigned in order of creation from 1. */
export type RelationId = number;
export const RelationId: c.Codec<RelationId> = c.u32;

/** The key of a row in its table's tree: the row's natural key, right-padded with zeros. The byte order equals the key order. */
export type RowKey = Hash;
export const RowKey: c.Codec<RowKey> = Hash;

/** A table of the ledger that has a state tree. */
export type Table = "users" | "wallets" | "tokens" | "wallet_states" | "pending_payments" | "bundles" | "schedules" | "authorities" | "actions" | "terms" | "freezes" | "reversals" | "claims" | "attributes" | "memberships" | "relations" | "rows" | "nettings" | "netting_accounts" | "netting_limits" | "quotas" | "suspensions" | "labels" | "external_ids" | "refunds" | "closures" | "zone_clients" | "zone_packets" | "zone_receipts" | "zone_permits" | "bindings" | "mirror_tokens" | "mirrors" | "evm_accounts" | "evm_code" | "evm_storage" | "evm_receipts" | "bridges" | "bridge_tokens" | "bridge_transfers" | "revocations" | "payment_requests" | "books" | "categories" | "classifications" | "accruals" | "closes" | "interbank_agreements";
export const Table: c.Codec<Table> = c.union(["users", null], ["wallets", null], ["tokens", null], ["wallet_states", null], ["pending_payments", null], ["bundles", null], ["schedules", null], ["authorities", null], ["actions", null], ["terms", null], ["freezes", null], ["reversals", null], ["claims", null], ["attributes", null], ["memberships", null], ["relations", null], ["rows", null], ["nettings", null], ["netting_accounts", null], ["netting_limits", null], ["quotas", null], ["suspensions", null], ["labels", null], ["external_ids", null], ["refunds", null], ["closures", null], ["zone_clients", null], ["zone_packets", null], ["zone_receipts", null], ["zone_permits", null], ["bindings", null], ["mirror_tokens", null], ["mirrors", null], ["evm_accounts", null], ["evm_code", null], ["evm_storage", null], ["evm_receipts", null], ["bridges", null], ["bridge_tokens", null], ["bridge_transfers", null], ["revocations", null], ["payment_requests", null], ["books", null], ["categories", null], ["classifications", null], ["accruals", null], ["closes", null], ["interbank_agreements", null]);

/** A precondition, evaluated at its position in the transaction. If it does not hold, the whole transaction fails. */
export type Condition =
  | { if: "balance_at_least"; wallet: WalletId; token: TokenId; amount: Amount }
  | { if: "balance_at_most"; wallet: WalletId; token: TokenId; amount: Amount }
  | { if: "state_is"; wallet: WalletId; token: TokenId; state: Hash }
  | { if: "approved"; wallet: WalletId; token: TokenId }
  | { if: "not_before"; time_ms: number }
  | { if: "not_after"; time_ms: number }
  | { if: "row_is"; relation: RelationId; key: RowKey; hash: Hash }
  | { if: "relation_is"; relation: RelationId; hash: Hash }
  | { if: "fee_at_most"; wallet: WalletId; token: TokenId; amount: Amount; max_fee: Amount }
  | { if: "user_is"; user: UserId; version: number }
  | { if: "unchanged"; table: Table; from: RowKey; to: RowKey; height: number };
export const Condition: c.Codec<Condition> = c.tagged("if",
  ["balance_at_least", c.strict({ wallet: WalletId, token: TokenId, amount: Amount })],
  ["balance_at_most", c.strict({ wallet: WalletId, token: TokenId, amount: Amount })],
  ["state_is", c.strict({ wallet: WalletId, token: TokenId, state: Hash })],
  ["approved", c.strict({ wallet: WalletId, token: TokenId })],
  ["not_before", c.strict({ time_ms: c.u64 })],
  ["not_after", c.strict({ time_ms: c.u64 })],
  ["row_is", c.strict({ relation: RelationId, key: RowKey, hash: Hash })],
  ["relation_is", c.strict({ relation: RelationId, hash: Hash })],
  ["fee_at_most", c.strict({ wallet: WalletId, token: TokenId, amount: Amount, max_fee: Amount })],
  ["user_is", c.strict({ user: UserId, version: c.u64 })],
  ["unchanged", c.strict({ table: Table, from: RowKey, to: RowKey, height: c.u64 })]);

/** The id of a hold. Text form `kjp1…`. */
export type PendingId = string;
export const PendingId: c.Codec<PendingId> = c.id("kjp");

/** A payment inside a bundle. */
export type Leg = { token: TokenId; from: WalletId; to: WalletId; amount: Amount; reference?: string };
export const Leg: c.Codec<Leg> = c.strict({ token: TokenId, from: WalletId, to: WalletId, amount: Amount, reference: c.or(c.string, "") });

/** The id of a bundle whose approvals are collected on the ledger. Text form `kjb1…`. */
export type BundleId = string;
export const BundleId: c.Codec<BundleId> = c.id("kjb");

/** A unit of the calendar. */
export type CalendarUnit = "days" | "months";
export const CalendarUnit: c.Codec<CalendarUnit> = c.union(["days", null], ["months", null]);

/** The period of a recurring payment. */
export type Recurrence = { milliseconds: number } | { months: number } | { local: { unit: CalendarUnit; count: number; time_zone: string } };
export const Recurrence: c.Codec<Recurrence> = c.union(["milliseconds", c.u64], ["months", c.u16], ["local", c.strict({ unit: CalendarUnit, count: c.u16, time_zone: c.string })]);

/** The behaviour of a scheduled payment that cannot be paid when it is due. */
export type OnInsufficientFunds = "skip" | "stop" | { retry: { after_ms: number; times: number } } | { wait: { priority: number } };
export const OnInsufficientFunds: c.Codec<OnInsufficientFunds> = c.union(["skip", null], ["stop", null], ["retry", c.strict({ after_ms: c.u64, times: c.u8 })], ["wait", c.strict({ priority: c.u8 })]);

/** The id of a scheduled or recurring payment. Text form `kjs1…`. */
export type ScheduleId = string;
export const ScheduleId: c.Codec<ScheduleId> = c.id("kjs");

/** The target of a freeze. */
export type FreezeTarget = { wallet: WalletId } | { user: UserId } | "token";
export const FreezeTarget: c.Codec<FreezeTarget> = c.union(["wallet", WalletId], ["user", UserId], ["token", null]);

/** The direction of the payments that a freeze blocks. */
export type Direction = "incoming" | "outgoing" | "both";
export const Direction: c.Codec<Direction> = c.union(["incoming", null], ["outgoing", null], ["both", null]);

/** The digest of a transaction's body, which its author signs. */
export type TransactionId = Hash;
export const TransactionId: c.Codec<TransactionId> = Hash;

/** A day without a time zone. Its text is `YYYY-MM-DD`, and its binary form the `u32` `YYYYMMDD`. */
export type Date = string;
export const Date: c.Codec<Date> = c.date;

/** An administrative action, which requires a role. */
export type AdminAction =
  | { type: "issue"; token: TokenId; to: WalletId; amount: Amount }
  | { type: "redeem"; token: TokenId; from: WalletId; amount: Amount }
  | { type: "freeze"; token: TokenId; target: FreezeTarget; direction: Direction; until_ms?: number | null }
  | { type: "unfreeze"; token: TokenId; target: FreezeTarget }
  | { type: "set_terms"; token: TokenId; wallet: WalletId; approved: boolean; class?: number; credit?: Amount; floor?: Amount }
  | { type: "reverse"; token: TokenId; originals: TransactionId[]; trail?: TransactionId[] }
  | { type: "set_policy"; token: TokenId; policy: Policy }
  | { type: "set_role"; token: TokenId; grant: Grant }
  | { type: "recover"; user: UserId; access: Access }
  | { type: "audit"; token: TokenId; height: number; header: Hash }
  | { type: "seize"; token: TokenId; from: WalletId; to: WalletId; amount: Amount }
  | { type: "reverse_part"; token: TokenId; transactions: TransactionId[]; wallets: WalletId[]; amount: Amount; posting?: number | null }
  | { type: "close_period"; token: TokenId; through: Date; height: number; trial_balance: Hash };
export const AdminAction: c.Codec<AdminAction> = c.tagged("type",
  ["issue", c.strict({ token: TokenId, to: WalletId, amount: Amount })],
  ["redeem", c.strict({ token: TokenId, from: WalletId, amount: Amount })],
  ["freeze", c.strict({ token: TokenId, target: FreezeTarget, direction: Direction, until_ms: c.option(c.u64) })],
  ["unfreeze", c.strict({ token: TokenId, target: FreezeTarget })],
  ["set_terms", c.strict({ token: TokenId, wallet: WalletId, approved: c.bool, class: c.or(c.u8, 0), credit: c.or(Amount, "0"), floor: c.or(Amount, "0") })],
  ["reverse", c.strict({ token: TokenId, originals: c.list(TransactionId), trail: c.or(c.list(TransactionId), []) })],
  ["set_policy", c.strict({ token: TokenId, policy: Policy })],
  ["set_role", c.strict({ token: TokenId, grant: Grant })],
  ["recover", c.strict({ user: UserId, access: Access })],
  ["audit", c.strict({ token: TokenId, height: c.u64, header: Hash })],
  ["seize", c.strict({ token: TokenId, from: WalletId, to: WalletId, amount: Amount })],
  ["reverse_part", c.strict({ token: TokenId, transactions: c.list(TransactionId), wallets: c.list(WalletId), amount: Amount, posting: c.option(c.u32) })],
  ["close_period", c.strict({ token: TokenId, through: Date, height: c.u64, trial_balance: Hash })]);

/** The justification of an administrative action. */
export type Reason = { code: string; reference?: string };
export const Reason: c.Codec<Reason> = c.strict({ code: c.string, reference: c.or(c.string, "") });

/** A request to perform an administrative action. */
export type ActionRequest = { action: AdminAction; reason: Reason; expires_ms: number };
export const ActionRequest: c.Codec<ActionRequest> = c.strict({ action: AdminAction, reason: Reason, expires_ms: c.u64 });

/** An amount of a token. */
export type TokenAmount = { token: TokenId; amount: Amount };
export const TokenAmount: c.Codec<TokenAmount> = c.struct({ token: TokenId, amount: Amount });

/** The supply of a token after a block that changed it. */
export type SupplyChange = { token: TokenId; issued: Amount; redeemed: Amount };
export const SupplyChange: c.Codec<SupplyChange> = c.struct({ token: TokenId, issued: Amount, redeemed: Amount });

/** The block of one sub-chain at one height. */
export type SubBlock = { first_partition: number; last_partition: number; parents: Hash[]; transactions: number; transactions_root: Hash };
export const SubBlock: c.Codec<SubBlock> = c.struct({ first_partition: c.u16, last_partition: c.u16, parents: c.list(Hash), transactions: c.u32, transactions_root: Hash });

/** A block header. Voters sign its hash. */
export type Header = { version: number; chain: ChainId; height: number; parents: Hash[]; time_ms: number; producer: number; transactions: number; transactions_root: Hash; receipts_root: Hash; state_root: Hash; history_root: Hash; membership_hash: Hash; fees: TokenAmount[]; supply: SupplyChange[]; sub_blocks: SubBlock[] };
export const Header: c.Codec<Header> = c.struct({ version: c.u8, chain: ChainId, height: c.u64, parents: c.list(Hash), time_ms: c.u64, producer: c.u16, transactions: c.u32, transactions_root: Hash, receipts_root: Hash, state_root: Hash, history_root: Hash, membership_hash: Hash, fees: c.list(TokenAmount), supply: c.list(SupplyChange), sub_blocks: c.list(SubBlock) });

/** Hash links to a wallet state that a transaction spends and to the transaction that created that state. */
export type SpentState = { state: Hash; transaction: Hash };
export const SpentState: c.Codec<SpentState> = c.struct({ state: Hash, transaction: Hash });

/** The ledger's record of a transaction. The records that the transaction creates refer to its hash. */
export type TransactionRecord = { id: TransactionId; witness: Hash; height: number; position: number; time_ms: number; author_record: Hash; spent: SpentState[] };
export const TransactionRecord: c.Codec<TransactionRecord> = c.struct({ id: TransactionId, witness: Hash, height: c.u64, position: c.u32, time_ms: c.u64, author_record: Hash, spent: c.list(SpentState) });

/** The result of a transaction, as committed in the receipts tree. */
export type Receipt = { id: TransactionId; transaction: Hash; result: ResultCode; failed_operation: number | null; rows_root: Hash; rows: number };
export const Receipt: c.Codec<Receipt> = c.struct({ id: TransactionId, transaction: Hash, result: ResultCode, failed_operation: c.option(c.u32), rows_root: Hash, rows: c.u32 });

/** A version of a user. */
export type UserRecord = { id: UserId; version: number; access: Access; sponsor: UserId; previous: Hash; transaction: Hash };
export const UserRecord: c.Codec<UserRecord> = c.struct({ id: UserId, version: c.u64, access: Access, sponsor: UserId, previous: Hash, transaction: Hash });

/** A version of a wallet. */
export type WalletRecord = { id: WalletId; version: number; owner: UserId; number: bigint; previous: Hash; transaction: Hash; owner_record: Hash };
export const WalletRecord: c.Codec<WalletRecord> = c.struct({ id: WalletId, version: c.u64, owner: UserId, number: c.wide_u64, previous: Hash, transaction: Hash, owner_record: Hash });

/** A policy change that has been announced but is not in force yet. */
export type ScheduledPolicy = { policy: Policy; from_ms: number };
export const ScheduledPolicy: c.Codec<ScheduledPolicy> = c.struct({ policy: Policy, from_ms: c.u64 });

/** The policies of a token. A token with the default charter has none. */
export type TokenRules = { charter: Policy; policy: Policy; scheduled_policy: ScheduledPolicy | null };
export const TokenRules: c.Codec<TokenRules> = c.struct({ charter: Policy, policy: Policy, scheduled_policy: c.option(ScheduledPolicy) });

/** A version of a token. */
export type TokenRecord = { id: TokenId; version: number; symbol: string; name: string; decimals: number; issuer: UserId; issued: Amount; redeemed: Amount; rules: TokenRules | null; previous: Hash; transaction: Hash; issuer_record: Hash };
export const TokenRecord: c.Codec<TokenRecord> = c.struct({ id: TokenId, version: c.u64, symbol: c.string, name: c.string, decimals: c.u8, issuer: UserId, issued: Amount, redeemed: Amount, rules: c.option(TokenRules), previous: Hash, transaction: Hash, issuer_record: Hash });

/** The optional amounts of a wallet state besides its balance. Omitted if all are zero. */
export type StateExtra = { reserved: Amount; overdraft: Amount; claims: Amount; day: number; paid_today: Amount };
export const StateExtra: c.Codec<StateExtra> = c.struct({ reserved: Amount, overdraft: Amount, claims: Amount, day: c.u32, paid_today: Amount });

/** A version of a wallet's balance in one token. */
export type WalletStateRecord = { wallet: WalletId; token: TokenId; version: number; balance: Amount; extra: StateExtra | null; previous: Hash; transaction: Hash; wallet_record: Hash; journal: Hash };
export const WalletStateRecord: c.Codec<WalletStateRecord> = c.struct({ wallet: WalletId, token: TokenId, version: c.u64, balance: Amount, extra: c.option(StateExtra), previous: Hash, transaction: Hash, wallet_record: Hash, journal: Hash });

/** Version and hash links of a record. */
export type Links = { version: number; previous: Hash; transaction: Hash };
export const Links: c.Codec<Links> = c.struct({ version: c.u64, previous: Hash, transaction: Hash });

/** The status of a hold. */
export type PendingStatus = "open" | { posted: Amount } | "voided" | "expired";
export const PendingStatus: c.Codec<PendingStatus> = c.union(["open", null], ["posted", Amount], ["voided", null], ["expired", null]);

/** A hold: money that is set aside for a later payment. */
export type PendingRecord = { id: PendingId; links: Links; token: TokenId; from: WalletId; to: WalletId; amount: Amount; fee: Amount; created_ms: number; expires_ms: number; agent: UserId | null; chain: PendingId; members: PendingId[]; reference: string; status: PendingStatus; tolerance: Amount; captured: Amount; fee_paid: Amount; counted: Amount; counted_ms: number; changes: number; disputed: boolean };
export const PendingRecord: c.Codec<PendingRecord> = c.struct({ id: PendingId, links: Links, token: TokenId, from: WalletId, to: WalletId, amount: Amount, fee: Amount, created_ms: c.u64, expires_ms: c.u64, agent: c.option(UserId), chain: PendingId, members: c.list(PendingId), reference: c.string, status: PendingStatus, tolerance: Amount, captured: Amount, fee_paid: Amount, counted: Amount, counted_ms: c.u64, changes: c.u8, disputed: c.bool });

/** A party to an on-ledger bundle. */
export type BundleParty = { user: UserId; agreed: boolean };
export const BundleParty: c.Codec<BundleParty> = c.struct({ user: UserId, agreed: c.bool });

/** The status of a bundle. */
export type BundleStatus = "open" | "done" | "declined";
export const BundleStatus: c.Codec<BundleStatus> = c.union(["open", null], ["done", null], ["declined", null]);

/** An atomic multi-party payment whose approvals are collected on the ledger. */
export type BundleRecord = { id: BundleId; links: Links; proposer: UserId; parties: BundleParty[]; conditions: Condition[]; legs: Leg[]; expires_ms: number; status: BundleStatus };
export const BundleRecord: c.Codec<BundleRecord> = c.struct({ id: BundleId, links: Links, proposer: UserId, parties: c.list(BundleParty), conditions: c.list(Condition), legs: c.list(Leg), expires_ms: c.u64, status: BundleStatus });

/** One attempt to make a scheduled payment. */
export type ScheduleAttempt = { due_ms: number; at_ms: number; result: ResultCode };
export const ScheduleAttempt: c.Codec<ScheduleAttempt> = c.struct({ due_ms: c.u64, at_ms: c.u64, result: ResultCode });

/** The status of a scheduled payment. */
export type ScheduleStatus = "active" | "ended" | "stopped" | "cancelled" | "waiting";
export const ScheduleStatus: c.Codec<ScheduleStatus> = c.union(["active", null], ["ended", null], ["stopped", null], ["cancelled", null], ["waiting", null]);

/** A one-off or recurring scheduled payment. */
export type ScheduleRecord = { id: ScheduleId; links: Links; payer: UserId; token: TokenId; from: WalletId; to: WalletId; amount: Amount; first_ms: number; every: Recurrence | null; times: number | null; on_insufficient_funds: OnInsufficientFunds; reference: string; date: number; tries: number; failures: number; next_ms: number; paid: number; last_attempt: ScheduleAttempt | null; status: ScheduleStatus };
export const ScheduleRecord: c.Codec<ScheduleRecord> = c.struct({ id: ScheduleId, links: Links, payer: UserId, token: TokenId, from: WalletId, to: WalletId, amount: Amount, first_ms: c.u64, every: c.option(Recurrence), times: c.option(c.u32), on_insufficient_funds: OnInsufficientFunds, reference: c.string, date: c.u32, tries: c.u8, failures: c.u8, next_ms: c.u64, paid: c.u32, last_attempt: c.option(ScheduleAttempt), status: ScheduleStatus });

/** The object that a role applies to. */
export type Scope = { token: TokenId } | { user: UserId };
export const Scope: c.Codec<Scope> = c.union(["token", TokenId], ["user", UserId]);

/** The holders of a role. */
export type AuthorityRecord = { scope: Scope; role: Role; links: Links; holders: UserId[]; threshold: number; delay_ms: number };
export const AuthorityRecord: c.Codec<AuthorityRecord> = c.struct({ scope: Scope, role: Role, links: Links, holders: c.list(UserId), threshold: c.u8, delay_ms: c.u64 });

/** The id of an administrative action. Text form `kja1…`. */
export type ActionId = string;
export const ActionId: c.Codec<ActionId> = c.id("kja");

/** The status of an administrative action. */
export type ActionStatus = "proposed" | { waiting: number } | "done" | "rejected";
export const ActionStatus: c.Codec<ActionStatus> = c.union(["proposed", null], ["waiting", c.u64], ["done", null], ["rejected", null]);

/** An administrative action with its approvals and outcome, which serves as the audit trail. */
export type ActionRecord = { id: ActionId; links: Links; action: AdminAction; reason: Reason; maker: UserId; approved_by: UserId[]; rejected_by: UserId | null; expires_ms: number; authority: Hash; token_record: Hash; status: ActionStatus };
export const ActionRecord: c.Codec<ActionRecord> = c.struct({ id: ActionId, links: Links, action: AdminAction, reason: Reason, maker: UserId, approved_by: c.list(UserId), rejected_by: c.option(UserId), expires_ms: c.u64, authority: Hash, token_record: Hash, status: ActionStatus });

/** The terms that the approver set for a wallet in one token. */
export type TermsRecord = { wallet: WalletId; token: TokenId; links: Links; approved: boolean; class: number; credit: Amount; floor: Amount; action: ActionId };
export const TermsRecord: c.Codec<TermsRecord> = c.struct({ wallet: WalletId, token: TokenId, links: Links, approved: c.bool, class: c.u8, credit: Amount, floor: Amount, action: ActionId });

/** An active freeze. */
export type Freeze = { direction: Direction; until_ms: number | null };
export const Freeze: c.Codec<Freeze> = c.struct({ direction: Direction, until_ms: c.option(c.u64) });

/** The freeze status of a target. */
export type FreezeRecord = { token: TokenId; target: FreezeTarget; links: Links; freeze: Freeze | null; action: ActionId; reason: Reason };
export const FreezeRecord: c.Codec<FreezeRecord> = c.struct({ token: TokenId, target: FreezeTarget, links: Links, freeze: c.option(Freeze), action: ActionId, reason: Reason });

/** The part that a transaction played in a reversal. */
export type ReversalKind = "reversed" | "followed" | "partial";
export const ReversalKind: c.Codec<ReversalKind> = c.union(["reversed", null], ["followed", null], ["partial", null]);

/** The effect on one wallet of reversing one transaction. */
export type ReversalMove = { wallet: WalletId; undone: Hash; taken: Amount; given: Amount };
export const ReversalMove: c.Codec<ReversalMove> = c.struct({ wallet: WalletId, undone: Hash, taken: Amount, given: Amount });

/** The reversal or clawback of a transaction in one token. There is at most one per transaction and token, and each further reversal of the transaction adds to it. */
export type ReversalRecord = { original: TransactionId; token: TokenId; links: Links; kind: ReversalKind; original_record: Hash; token_record: Hash; action: ActionId; moves: ReversalMove[] };
export const ReversalRecord: c.Codec<ReversalRecord> = c.struct({ original: TransactionId, token: TokenId, links: Links, kind: ReversalKind, original_record: Hash, token_record: Hash, action: ActionId, moves: c.list(ReversalMove) });

/** The id of a claim that a reversal left on a wallet. Text form `kjc1…`. */
export type ClaimId = string;
export const ClaimId: c.Codec<ClaimId> = c.id("kjc");

/** A debt that a wallet owes after a reversal. */
export type ClaimRecord = { id: ClaimId; links: Links; token: TokenId; debtor: WalletId; creditor: WalletId; amount: Amount; paid: Amount; action: ActionId };
export const ClaimRecord: c.Codec<ClaimRecord> = c.struct({ id: ClaimId, links: Links, token: TokenId, debtor: WalletId, creditor: WalletId, amount: Amount, paid: Amount, action: ActionId });

/** A salted commitment to a personal attribute of a user. The attribute itself is stored off the ledger. */
export type AttributeRecord = { user: UserId; name: string; links: Links; commitment: Hash; custodian: UserId; erased_ms: number | null };
export const AttributeRecord: c.Codec<AttributeRecord> = c.struct({ user: UserId, name: c.string, links: Links, commitment: Hash, custodian: UserId, erased_ms: c.option(c.u64) });

/** The kind of a member. */
export type MemberKind = "executor" | "witness";
export const MemberKind: c.Codec<MemberKind> = c.union(["executor", null], ["witness", null]);

/** A register of a TPM (PCR) and its value. */
export type Register = { number: number; value: Hash };
export const Register: c.Codec<Register> = c.strict({ number: c.u8, value: Hash });

/** The public identity of a sentinel's attestor, pinned when the node was admitted. Attestation reports are verified against it. */
export type Attestor =
  | { kind: "software"; key: string }
  | { kind: "tpm2"; key: string; registers: Register[] };
export const Attestor: c.Codec<Attestor> = c.tagged("kind",
  ["software", c.strict({ key: c.fixed(32) })],
  ["tpm2", c.strict({ key: c.fixed(64), registers: c.list(Register) })]);

/** The identity of a node in the cluster: its name, keys and addresses. */
export type NodeCertificate = { name: string; kind?: MemberKind; vote_key: string; transport_key: string; address: string; api: string; attestor?: Attestor | null };
export const NodeCertificate: c.Codec<NodeCertificate> = c.strict({ name: c.string, kind: c.or(MemberKind, "executor"), vote_key: c.fixed(32), transport_key: c.fixed(32), address: c.string, api: c.string, attestor: c.option(Attestor) });

/** The status of a member. */
export type MemberStatus = "voting" | "standby" | "left" | "ejected" | "quarantined" | "removed";
export const MemberStatus: c.Codec<MemberStatus> = c.union(["voting", null], ["standby", null], ["left", null], ["ejected", null], ["quarantined", null], ["removed", null]);

/** A member and its status. */
export type Member = { certificate: NodeCertificate; status: MemberStatus; since_epoch: number; reason: string; protocol: number };
export const Member: c.Codec<Member> = c.struct({ certificate: NodeCertificate, status: MemberStatus, since_epoch: c.u64, reason: c.string, protocol: c.u8 });

/** A binary that nodes may run. */
export type Measurement = { binary_hash: Hash; note: string };
export const Measurement: c.Codec<Measurement> = c.strict({ binary_hash: Hash, note: c.string });

/** The fault model of certificates. The genesis fixes it for the life of the ledger. */
export type FinalityMode = "majority" | "byzantine";
export const FinalityMode: c.Codec<FinalityMode> = c.union(["majority", null], ["byzantine", null]);

/** A number of members and of the executors among them: those that must sign, or that did. */
export type Quorum = { signers: number; executors: number };
export const Quorum: c.Codec<Quorum> = c.strict({ signers: c.u16, executors: c.u16 });

/** The quorum rules of one epoch. `Membership::quorum` applies them. */
export type QuorumRules = { finality: FinalityMode; floor: Quorum; base?: Quorum | null };
export const QuorumRules: c.Codec<QuorumRules> = c.strict({ finality: FinalityMode, floor: Quorum, base: c.option(Quorum) });

/** The lock of an upgrade in progress. While it is held, no other upgrade can begin, and neither the allowed binaries nor the protocol version can change. */
export type UpgradeLock = { binary_hash: Hash; holder: string };
export const UpgradeLock: c.Codec<UpgradeLock> = c.strict({ binary_hash: Hash, holder: c.string });

/** The membership of one epoch. */
export type Membership = { epoch: number; links: Links; height: number; members: Member[]; measurements: Measurement[]; rules: QuorumRules; protocol: number; upgrade: UpgradeLock | null };
export const Membership: c.Codec<Membership> = c.struct({ epoch: c.u64, links: Links, height: c.u64, members: c.list(Member), measurements: c.list(Measurement), rules: QuorumRules, protocol: c.u8, upgrade: c.option(UpgradeLock) });

/** The declared precision and scale of a `numeric`. */
export type NumericBounds = { precision: number; scale: number };
export const NumericBounds: c.Codec<NumericBounds> = c.strict({ precision: c.u16, scale: c.i16 });

/** The type of a column, or of the elements of an array column. The time types have an optional number of fractional digits of a second, 0 … 6. */
export type ColumnType = "boolean" | "smallint" | "integer" | "bigint" | { numeric: NumericBounds | null } | "real" | "double" | "text" | { varchar: number | null } | { char: number } | "bytea" | "uuid" | "date" | { time: number | null } | { timestamp: number | null } | { timestamptz: number | null } | { interval: number | null } | "json" | "jsonb";
export const ColumnType: c.Codec<ColumnType> = c.union(["boolean", null], ["smallint", null], ["integer", null], ["bigint", null], ["numeric", c.option(NumericBounds)], ["real", null], ["double", null], ["text", null], ["varchar", c.option(c.u32)], ["char", c.u32], ["bytea", null], ["uuid", null], ["date", null], ["time", c.option(c.u8)], ["timestamp", c.option(c.u8)], ["timestamptz", c.option(c.u8)], ["interval", c.option(c.u8)], ["json", null], ["jsonb", null]);

/** How a planner produces a column's value. The ledger generates none. */
export type ColumnDefault = "none" | { expression: string } | { identity: { always: boolean } } | { generated: string };
export const ColumnDefault: c.Codec<ColumnDefault> = c.union(["none", null], ["expression", c.string], ["identity", c.strict({ always: c.bool })], ["generated", c.string]);

/** The elements of an array. None of them is an array, so decoding never recurses deeply. */
export type Array = Value[];
export const Array: c.Codec<Array> = c.list(c.lazy(() => Value));

/** A value of a column. `==` compares representations; SQL's equality is that of `sort_key`. JSON form of 64-bit numbers: strings. */
export type Value = "null" | { boolean: boolean } | { integer: bigint } | { numeric: string } | { text: string } | { bytes: string } | { uuid: string } | { date: number } | { timestamp: bigint } | { json: string } | { float: bigint } | { time: bigint } | { interval: { months: number; days: number; micros: bigint } } | { array: Array };
export const Value: c.Codec<Value> = c.union(["null", null], ["boolean", c.bool], ["integer", c.wide_i64], ["numeric", c.string], ["text", c.string], ["bytes", c.bytes], ["uuid", c.fixed(16)], ["date", c.i32], ["timestamp", c.wide_i64], ["json", c.string], ["float", c.wide_u64], ["time", c.wide_i64], ["interval", c.strict({ months: c.i32, days: c.i32, micros: c.wide_i64 })], ["array", Array]);

/** Whether a column is shown. */
export type ColumnState = "visible" | "hidden" | "dropped";
export const ColumnState: c.Codec<ColumnState> = c.union(["visible", null], ["hidden", null], ["dropped", null]);

/** A column of a table. */
export type Column = { name: string; type: ColumnType; is_array?: boolean; not_null?: boolean; default?: ColumnDefault; added?: Value | null; state?: ColumnState; comment?: string | null };
export const Column: c.Codec<Column> = c.strict({ name: c.string, type: ColumnType, is_array: c.or(c.bool, false), not_null: c.or(c.bool, false), default: c.or(ColumnDefault, "none"), added: c.option(Value), state: c.or(ColumnState, "visible"), comment: c.option(c.string) });

/** How a unique key was declared. */
export type UniqueKind = "constraint" | "primary" | "index";
export const UniqueKind: c.Codec<UniqueKind> = c.union(["constraint", null], ["primary", null], ["index", null]);

/** A field of a date. */
export type DateField = "year" | "month" | "day" | "day_of_week";
export const DateField: c.Codec<DateField> = c.union(["year", null], ["month", null], ["day", null], ["day_of_week", null]);

/** One instruction of an expression. The operands are named a, b and c in the order pushed. A number is an integer or a numeric; the result is a numeric if any operand is one. */
export type Step = { column: number } | { constant: Value } | { cast: ColumnType } | "add" | "subtract" | "multiply" | "divide" | "remainder" | "negate" | "abs" | "round" | "truncate" | "floor" | "ceiling" | "scale" | "equal" | "not_equal" | "less" | "less_equal" | "greater" | "greater_equal" | "is_distinct" | "is_null" | { in: Value[] } | "and" | "or" | "not" | "case" | "coalesce" | "like" | { matches: { pattern: string; ignore_case: boolean } } | "char_length" | "octet_length" | "lower" | "upper" | "trim_start" | "trim_end" | "concatenate" | "substring" | "position" | { pad: number } | { extract: DateField } | "cardinality" | "json_type";
export const Step: c.Codec<Step> = c.union(["column", c.u16], ["constant", Value], ["cast", ColumnType], ["add", null], ["subtract", null], ["multiply", null], ["divide", null], ["remainder", null], ["negate", null], ["abs", null], ["round", null], ["truncate", null], ["floor", null], ["ceiling", null], ["scale", null], ["equal", null], ["not_equal", null], ["less", null], ["less_equal", null], ["greater", null], ["greater_equal", null], ["is_distinct", null], ["is_null", null], ["in", c.list(Value)], ["and", null], ["or", null], ["not", null], ["case", null], ["coalesce", null], ["like", null], ["matches", c.strict({ pattern: c.string, ignore_case: c.bool })], ["char_length", null], ["octet_length", null], ["lower", null], ["upper", null], ["trim_start", null], ["trim_end", null], ["concatenate", null], ["substring", null], ["position", null], ["pad", c.u16], ["extract", DateField], ["cardinality", null], ["json_type", null]);

/** An expression: its steps in postfix order. */
export type Expression = Step[];
export const Expression: c.Codec<Expression> = c.list(Step);

/** A key that no two live rows share. */
export type UniqueKey = { columns: number[]; kind?: UniqueKind; nulls_equal?: boolean; computed?: Expression[]; filter?: Expression | null };
export const UniqueKey: c.Codec<UniqueKey> = c.strict({ columns: c.list(c.u16), kind: c.or(UniqueKind, "constraint"), nulls_equal: c.or(c.bool, false), computed: c.or(c.list(Expression), []), filter: c.option(Expression) });

/** A built-in ledger table that rows can reference by id. Referenced rows are kept, so such a reference cannot dangle. */
export type LedgerTable = "users" | "wallets" | "tokens" | "pending_payments" | "bundles" | "schedules" | "actions" | "claims";
export const LedgerTable: c.Codec<LedgerTable> = c.union(["users", null], ["wallets", null], ["tokens", null], ["pending_payments", null], ["bundles", null], ["schedules", null], ["actions", null], ["claims", null]);

/** The target of a foreign key. */
export type ForeignKeyTarget = { rows: { relation: RelationId; columns: number[] } } | { ledger: LedgerTable };
export const ForeignKeyTarget: c.Codec<ForeignKeyTarget> = c.union(["rows", c.strict({ relation: RelationId, columns: c.list(c.u16) })], ["ledger", LedgerTable]);

/** A referential action, which the SQL planner performs. The ledger sees only the resulting row changes and rejects any that leave a dangling reference. */
export type ReferentialAction = "no_action" | "restrict" | "cascade" | "set_null" | "set_default";
export const ReferentialAction: c.Codec<ReferentialAction> = c.union(["no_action", null], ["restrict", null], ["cascade", null], ["set_null", null], ["set_default", null]);

/** A foreign key. */
export type ForeignKey = { columns: number[]; target: ForeignKeyTarget; on_delete?: ReferentialAction; on_update?: ReferentialAction };
export const ForeignKey: c.Codec<ForeignKey> = c.strict({ columns: c.list(c.u16), target: ForeignKeyTarget, on_delete: c.or(ReferentialAction, "no_action"), on_update: c.or(ReferentialAction, "no_action") });

/** The condition of a `Constraint`. */
export type Rule = { unique: UniqueKey } | { check: { expression: Expression; sql?: string } } | { foreign: ForeignKey };
export const Rule: c.Codec<Rule> = c.union(["unique", UniqueKey], ["check", c.strict({ expression: Expression, sql: c.or(c.string, "") })], ["foreign", ForeignKey]);

/** When an SQL planner checks a constraint. */
export type Deferral = "not_deferrable" | "immediate" | "deferred";
export const Deferral: c.Codec<Deferral> = c.union(["not_deferrable", null], ["immediate", null], ["deferred", null]);

/** A table constraint other than column types and `NOT NULL`. */
export type Constraint = { name: string; rule: Rule; deferral?: Deferral; comment?: string | null };
export const Constraint: c.Codec<Constraint> = c.strict({ name: c.string, rule: Rule, deferral: c.or(Deferral, "not_deferrable"), comment: c.option(c.string) });

/** A part of an index key: a column or an expression. */
export type IndexKey = { column?: number | null; expression?: string | null; descending?: boolean; nulls_first?: boolean; operator_class?: string | null };
export const IndexKey: c.Codec<IndexKey> = c.strict({ column: c.option(c.u16), expression: c.option(c.string), descending: c.or(c.bool, false), nulls_first: c.or(c.bool, false), operator_class: c.option(c.string) });

/** An index declaration for SQL planners. It enforces nothing, and the ledger stores no data for it. */
export type Index = { name: string; keys: IndexKey[]; included?: number[]; method?: string | null; predicate?: string | null; comment?: string | null };
export const Index: c.Codec<Index> = c.strict({ name: c.string, keys: c.list(IndexKey), included: c.or(c.list(c.u16), []), method: c.option(c.string), predicate: c.option(c.string), comment: c.option(c.string) });

/** The schema of a table. */
export type Definition = { columns: Column[]; key: number[]; constraints?: Constraint[]; indexes?: Index[] };
export const Definition: c.Codec<Definition> = c.strict({ columns: c.list(Column), key: c.list(c.u16), constraints: c.or(c.list(Constraint), []), indexes: c.or(c.list(Index), []) });

/** A column of a view. */
export type ViewColumn = { name: string; comment?: string | null };
export const ViewColumn: c.Codec<ViewColumn> = c.strict({ name: c.string, comment: c.option(c.string) });

/** A relation that a view reads. */
export type Dependency = { relation: RelationId; schema: string; name: string; column_names?: string[]; columns?: number[] };
export const Dependency: c.Codec<Dependency> = c.strict({ relation: RelationId, schema: c.string, name: c.string, column_names: c.or(c.list(c.string), []), columns: c.or(c.list(c.u16), []) });

/** A view. The ledger interprets none of it. */
export type View = { query: string; columns?: ViewColumn[]; dependencies?: Dependency[] };
export const View: c.Codec<View> = c.strict({ query: c.string, columns: c.or(c.list(ViewColumn), []), dependencies: c.or(c.list(Dependency), []) });

/** The column that owns a sequence. */
export type SequenceOwner = { relation: RelationId; column: number };
export const SequenceOwner: c.Codec<SequenceOwner> = c.strict({ relation: RelationId, column: c.u16 });

/** The options of a sequence, as in SQL's `CREATE SEQUENCE`. Planners generate the values. JSON form of the numbers: strings. */
export type Sequence = { type: ColumnType; start: bigint; increment: bigint; min: bigint; max: bigint; cache: bigint; cycle?: boolean; owned_by?: SequenceOwner | null };
export const Sequence: c.Codec<Sequence> = c.strict({ type: ColumnType, start: c.wide_i64, increment: c.wide_i64, min: c.wide_i64, max: c.wide_i64, cache: c.wide_i64, cycle: c.or(c.bool, false), owned_by: c.option(SequenceOwner) });

/** The kind and definition of a relation. */
export type RelationKind = { table: Definition } | { view: View } | { sequence: Sequence } | "schema";
export const RelationKind: c.Codec<RelationKind> = c.union(["table", Definition], ["view", View], ["sequence", Sequence], ["schema", null]);

/** The permissions granted on a relation. */
export type TableGrant = { to?: UserId | null; rights: number };
export const TableGrant: c.Codec<TableGrant> = c.strict({ to: c.option(UserId), rights: c.u8 });

/** The progress of a lease in one relation. */
export type LeaseState = "writing" | { indexing: RowKey } | { checking: RowKey } | "checked" | "published" | "aborted";
export const LeaseState: c.Codec<LeaseState> = c.union(["writing", null], ["indexing", RowKey], ["checking", RowKey], ["checked", null], ["published", null], ["aborted", null]);

/** One relation's part of a lease. While it exists, nobody else changes the relation's rows. */
export type Lease = { id: TransactionId; holder: UserId; tag: number; relations: RelationId[]; expires_ms: number | null; kind: RelationKind; checks_all: boolean; has_rows: boolean; has_replaced: boolean; state: LeaseState };
export const Lease: c.Codec<Lease> = c.struct({ id: TransactionId, holder: UserId, tag: c.u64, relations: c.list(RelationId), expires_ms: c.option(c.u64), kind: RelationKind, checks_all: c.bool, has_rows: c.bool, has_replaced: c.bool, state: LeaseState });

/** The progress of cleaning up a table's rows, which the ledger does in steps. */
export type Purge = { from: RowKey; due_ms: number };
export const Purge: c.Codec<Purge> = c.struct({ from: RowKey, due_ms: c.u64 });

/** A version of a relation. */
export type RelationRecord = { number: RelationId; links: Links; schema: string; name: string; owner: UserId; creator: UserId; kind: RelationKind; grants: TableGrant[]; comment: string | null; dropped: boolean; lease: Lease | null; purge: Purge | null };
export const RelationRecord: c.Codec<RelationRecord> = c.struct({ number: RelationId, links: Links, schema: c.string, name: c.string, owner: UserId, creator: UserId, kind: RelationKind, grants: c.list(TableGrant), comment: c.option(c.string), dropped: c.bool, lease: c.option(Lease), purge: c.option(Purge) });

/** The live row that a staged version replaces. */
export type ReplacedRow = { writer: UserId; values: Value[]; references: Hash[] };
export const ReplacedRow: c.Codec<ReplacedRow> = c.struct({ writer: UserId, values: c.list(Value), references: c.list(Hash) });

/** How a row version came about. */
export type RowOrigin = "direct" | { staged: { tag: number; replaced: ReplacedRow | null } } | "confirmed" | "restored";
export const RowOrigin: c.Codec<RowOrigin> = c.union(["direct", null], ["staged", c.struct({ tag: c.u64, replaced: c.option(ReplacedRow) })], ["confirmed", null], ["restored", null]);

/** A version of a row. */
export type RowRecord = { relation: RelationId; key: RowKey; links: Links; writer: UserId; values: Value[] | null; references: Hash[]; origin: RowOrigin };
export const RowRecord: c.Codec<RowRecord> = c.struct({ relation: RelationId, key: RowKey, links: Links, writer: UserId, values: c.option(c.list(Value)), references: c.list(Hash), origin: RowOrigin });

/** The id of a netting among a set of members in one token. Text form `kjn1…`. */
export type NettingId = string;
export const NettingId: c.Codec<NettingId> = c.id("kjn");

/** The time limits of a round's phases, in milliseconds. */
export type NettingTimeouts = { gathering_ms: number; proving_ms: number; round_ms: number };
export const NettingTimeouts: c.Codec<NettingTimeouts> = c.strict({ gathering_ms: c.u64, proving_ms: c.u64, round_ms: c.u64 });

/** A netting and its latest round. */
export type NettingRecord = { id: NettingId; links: Links; token: TokenId; roster: Hash; context: Hash; members: number; timeouts: NettingTimeouts; held: Amount; round: number; opened_ms: number; message_counts: number[]; settled: number; settlement: Hash; excluded: number[]; wound_down_ms: number | null };
export const NettingRecord: c.Codec<NettingRecord> = c.struct({ id: NettingId, links: Links, token: TokenId, roster: Hash, context: Hash, members: c.u16, timeouts: NettingTimeouts, held: Amount, round: c.u64, opened_ms: c.u64, message_counts: c.list(c.u8), settled: c.u64, settlement: Hash, excluded: c.list(c.u16), wound_down_ms: c.option(c.u64) });

/** A member of a netting. Its index in the member list is its number. */
export type NettingMember = { user: UserId; key: PublicKey; agreement_key: string };
export const NettingMember: c.Codec<NettingMember> = c.strict({ user: UserId, key: PublicKey, agreement_key: c.fixed(32) });

/** A hidden amount: a Pedersen commitment on ristretto255. JSON form: 64 hexadecimal digits. */
export type Commitment = string;
export const Commitment: c.Codec<Commitment> = c.fixed(32);

/** The settled part of one member's obligations to another. */
export type SettledObligations = { to: number; count: number; total: Commitment };
export const SettledObligations: c.Codec<SettledObligations> = c.struct({ to: c.u16, count: c.u64, total: Commitment });

/** The amount and blinding factor of a member's balance, encrypted with the member's own key, so that it can recover them from the ledger. */
export type EncryptedOpening = { nonce: Commitment; amount: bigint; blinding: string };
export const EncryptedOpening: c.Codec<EncryptedOpening> = c.struct({ nonce: Commitment, amount: c.wide_u64, blinding: c.fixed(32) });

/** A member's account in a netting. */
export type NettingAccount = { netting: NettingId; number: number; links: Links; member: NettingMember; balance: Commitment; settled_obligations: SettledObligations[]; wallet: WalletId; opening: EncryptedOpening };
export const NettingAccount: c.Codec<NettingAccount> = c.struct({ netting: NettingId, number: c.u16, links: Links, member: NettingMember, balance: Commitment, settled_obligations: c.list(SettledObligations), wallet: WalletId, opening: EncryptedOpening });

/** A cap on a wallet's net outflow through the netting of queued payments, cumulative since it was set. */
export type NettingLimit = { token: TokenId; from: WalletId; to: WalletId | null; links: Links; max_amount: Amount | null; remaining: Amount };
export const NettingLimit: c.Codec<NettingLimit> = c.struct({ token: TokenId, from: WalletId, to: c.option(WalletId), links: Links, max_amount: c.option(Amount), remaining: Amount });

/** One amount for each `Resource`: either limits or usage. */
export type Quotas = { users: number; wallets: number; tokens: number; attributes: number; schedules: number; pending_payments: number; bundles: number; proposals: number; relations: number; storage_bytes: number; log_bytes: number };
export const Quotas: c.Codec<Quotas> = c.strict({ users: c.u64, wallets: c.u64, tokens: c.u64, attributes: c.u64, schedules: c.u64, pending_payments: c.u64, bundles: c.u64, proposals: c.u64, relations: c.u64, storage_bytes: c.u64, log_bytes: c.u64 });

/** Something of which a user may hold only a limited amount. */
export type Resource = "users" | "wallets" | "tokens" | "attributes" | "schedules" | "pending_payments" | "bundles" | "proposals" | "relations" | "storage_bytes" | "log_bytes";
export const Resource: c.Codec<Resource> = c.union(["users", null], ["wallets", null], ["tokens", null], ["attributes", null], ["schedules", null], ["pending_payments", null], ["bundles", null], ["proposals", null], ["relations", null], ["storage_bytes", null], ["log_bytes", null]);

/** A limit that an operator set for one user in place of the genesis default. */
export type QuotaOverride = { resource: Resource; limit: number };
export const QuotaOverride: c.Codec<QuotaOverride> = c.struct({ resource: Resource, limit: c.u64 });

/** A user's usage and individual limits. A user who never had either has no such record. */
export type QuotaRecord = { user: UserId; links: Links; used: Quotas; overrides: QuotaOverride[]; log_charged_ms: number };
export const QuotaRecord: c.Codec<QuotaRecord> = c.struct({ user: UserId, links: Links, used: Quotas, overrides: c.list(QuotaOverride), log_charged_ms: c.u64 });

/** The latest suspension or resumption of a user. */
export type SuspensionRecord = { user: UserId; links: Links; suspended: boolean; since_ms: number; operator: UserId; reason: Reason };
export const SuspensionRecord: c.Codec<SuspensionRecord> = c.struct({ user: UserId, links: Links, suspended: c.bool, since_ms: c.u64, operator: UserId, reason: Reason });

/** A user, wallet or payment that has a label. */
export type LabelSubject = { user: UserId } | { wallet: WalletId } | { payment: { transaction: TransactionId; operation: number } };
export const LabelSubject: c.Codec<LabelSubject> = c.union(["user", UserId], ["wallet", WalletId], ["payment", c.struct({ transaction: TransactionId, operation: c.u32 })]);

/** The label of a user or wallet. The label of a payment stays in its transaction. */
export type LabelRecord = { subject: LabelSubject; links: Links; namespace: UserId; external_id: string | null; category: string | null; metadata: { [key: string]: string } };
export const LabelRecord: c.Codec<LabelRecord> = c.struct({ subject: LabelSubject, links: Links, namespace: UserId, external_id: c.option(c.string), category: c.option(c.string), metadata: c.map(c.string) });

/** The permanent assignment of an external id. */
export type ExternalIdRecord = { namespace: UserId; external_id: string; links: Links; subject: LabelSubject };
export const ExternalIdRecord: c.Codec<ExternalIdRecord> = c.struct({ namespace: UserId, external_id: c.string, links: Links, subject: LabelSubject });

/** The id of a payment: a posting of a transaction. Text form `<64 hexadecimal digits>-<number>`. */
export type PaymentId = string;
export const PaymentId: c.Codec<PaymentId> = c.paymentId;

/** What refunds and partial reversals have returned of one payment. A payment without either has no such record. */
export type RefundRecord = { payment: PaymentId; links: Links; token: TokenId; payer: WalletId; payee: WalletId; paid: Amount; refunded: Amount; reversed: Amount };
export const RefundRecord: c.Codec<RefundRecord> = c.struct({ payment: PaymentId, links: Links, token: TokenId, payer: WalletId, payee: WalletId, paid: Amount, refunded: Amount, reversed: Amount });

/** The closure of a wallet. A wallet that was never closed has no such record. */
export type ClosureRecord = { wallet: WalletId; links: Links; closed: boolean; since_ms: number };
export const ClosureRecord: c.Codec<ClosureRecord> = c.struct({ wallet: WalletId, links: Links, closed: c.bool, since_ms: c.u64 });

/** The id of the light client that one zone keeps of another. Text form `kjz1…`. */
export type ClientId = string;
export const ClientId: c.Codec<ClientId> = c.id("kjz");

/** The point from which a client follows its peer, and what it demands of each certificate. */
export type ClientTrust = { epoch: number; membership: Hash; height: number; required: Quorum; trusting_period_ms: number };
export const ClientTrust: c.Codec<ClientTrust> = c.strict({ epoch: c.u64, membership: Hash, height: c.u64, required: Quorum, trusting_period_ms: c.u64 });

/** The light client of another zone, with the counters of the packets sent to it. */
export type ClientRecord = { id: ClientId; links: Links; name: string; peer: ChainId; counterparty: ClientId; trust: ClientTrust; height: number; header: Hash; updated_ms: number; frozen_height: number | null; slots: number; slots_used: number; next_slot: number; next_sequence: number; in_flight: number; received: number };
export const ClientRecord: c.Codec<ClientRecord> = c.struct({ id: ClientId, links: Links, name: c.string, peer: ChainId, counterparty: ClientId, trust: ClientTrust, height: c.u64, header: Hash, updated_ms: c.u64, frozen_height: c.option(c.u64), slots: c.u32, slots_used: c.u32, next_slot: c.u32, next_sequence: c.u64, in_flight: c.u32, received: c.u64 });

/** What one application sends to another. */
export type Payload = { source_port: string; destination_port: string; version: string; encoding: string; value: string };
export const Payload: c.Codec<Payload> = c.struct({ source_port: c.string, destination_port: c.string, version: c.string, encoding: c.string, value: c.bytes });

/** An IBC v2 packet with one payload. */
export type Packet = { sequence: number; source_client: ClientId; destination_client: ClientId; timeout_s: number; payload: Payload };
export const Packet: c.Codec<Packet> = c.struct({ sequence: c.u64, source_client: ClientId, destination_client: ClientId, timeout_s: c.u64, payload: Payload });

/** The receiving application's answer to a packet. */
export type Acknowledgement = { result: ResultCode; value: string };
export const Acknowledgement: c.Codec<Acknowledgement> = c.struct({ result: ResultCode, value: c.bytes });

/** The status of a packet on its sender. */
export type PacketStatus = "in_flight" | { acknowledged: Acknowledgement } | "timed_out";
export const PacketStatus: c.Codec<PacketStatus> = c.union(["in_flight", null], ["acknowledged", Acknowledgement], ["timed_out", null]);

/** The latest packet in one of a sender's slots. */
export type PacketRecord = { packet: Packet; slot: number; links: Links; commitment: Hash; sender: UserId; context: string; sent_height: number; sent_ms: number; finished_height: number | null; status: PacketStatus };
export const PacketRecord: c.Codec<PacketRecord> = c.struct({ packet: Packet, slot: c.u32, links: Links, commitment: Hash, sender: UserId, context: c.bytes, sent_height: c.u64, sent_ms: c.u64, finished_height: c.option(c.u64), status: PacketStatus });

/** The latest packet that was received from one of a peer's slots, with its acknowledgement. */
export type PacketReceipt = { packet: Packet; slot: number; links: Links; acknowledgement: Acknowledgement; commitment: Hash; received_height: number; received_ms: number };
export const PacketReceipt: c.Codec<PacketReceipt> = c.struct({ packet: Packet, slot: c.u32, links: Links, acknowledgement: Acknowledgement, commitment: Hash, received_height: c.u64, received_ms: c.u64 });

/** An issuer's permission to use its token in a business zone. A row of the financial zone. */
export type ZonePermitRecord = { client: ClientId; token: TokenId; links: Links; allowed: boolean; custodian: WalletId | null; contracts: number; contracts_max: number };
export const ZonePermitRecord: c.Codec<ZonePermitRecord> = c.struct({ client: ClientId, token: TokenId, links: Links, allowed: c.bool, custodian: c.option(WalletId), contracts: c.u32, contracts_max: c.u32 });

/** All that entered and left a zone wallet other than by its zone's orders. Both sums are modulo 2¹²⁸, so that they can never stop a recall. */
export type ZoneTotals = { put_in: Amount; taken_out: Amount };
export const ZoneTotals: c.Codec<ZoneTotals> = c.struct({ put_in: Amount, taken_out: Amount });

/** How far a business zone is informed of a binding's latest change. */
export type SyncStatus = { due: number } | { sent: number } | "synced";
export const SyncStatus: c.Codec<SyncStatus> = c.union(["due", c.u64], ["sent", c.u64], ["synced", null]);

/** An EVM address. Text form: `0x` and 40 hexadecimal digits. Mixed case must follow EIP-55. */
export type Address = string;
export const Address: c.Codec<Address> = c.address;

/** A zone wallet in one token. A row of the financial zone. */
export type BindingRecord = { client: ClientId; owner: UserId; token: TokenId; links: Links; wallet: WalletId; home: WalletId; totals: ZoneTotals; status: SyncStatus; failures: number; error: ResultCode | null; is_bound: boolean; contract: Address | null };
export const BindingRecord: c.Codec<BindingRecord> = c.struct({ client: ClientId, owner: UserId, token: TokenId, links: Links, wallet: WalletId, home: WalletId, totals: ZoneTotals, status: SyncStatus, failures: c.u8, error: c.option(ResultCode), is_bound: c.bool, contract: c.option(Address) });

/** Marks a token as the mirror of a financial zone's token. A row of the business zone. */
export type MirrorTokenRecord = { token: TokenId; links: Links; client: ClientId; origin: TokenId; wallets: number; wallets_max: number };
export const MirrorTokenRecord: c.Codec<MirrorTokenRecord> = c.struct({ token: TokenId, links: Links, client: ClientId, origin: TokenId, wallets: c.u32, wallets_max: c.u32 });

/** What a business zone knows of one binding. */
export type MirrorBalance = { token: TokenId; origin: TokenId; sequence: number; totals: ZoneTotals; shortfall: Amount; is_bound: boolean };
export const MirrorBalance: c.Codec<MirrorBalance> = c.struct({ token: TokenId, origin: TokenId, sequence: c.u64, totals: ZoneTotals, shortfall: Amount, is_bound: c.bool });

/** A mirror user. A row of the business zone. */
export type MirrorRecord = { user: UserId; links: Links; client: ClientId; owner: UserId; wallet: WalletId; suspended: boolean; balances: MirrorBalance[]; revocations: number };
export const MirrorRecord: c.Codec<MirrorRecord> = c.struct({ user: UserId, links: Links, client: ClientId, owner: UserId, wallet: WalletId, suspended: c.bool, balances: c.list(MirrorBalance), revocations: c.u64 });

/** An account of the EVM: a contract, or an address that has called one. */
export type EvmAccountRecord = { address: Address; links: Links; nonce: number; code_hash: Hash | null; ether: Hash | null };
export const EvmAccountRecord: c.Codec<EvmAccountRecord> = c.struct({ address: Address, links: Links, nonce: c.u64, code_hash: c.option(Hash), ether: c.option(Hash) });

/** The code of one or more contracts. */
export type EvmCodeRecord = { code_hash: Hash; links: Links; code: string };
export const EvmCodeRecord: c.Codec<EvmCodeRecord> = c.struct({ code_hash: Hash, links: Links, code: c.bytes });

/** A storage slot of a contract. A cleared slot keeps its row. */
export type EvmStorageRecord = { address: Address; slot: Hash; links: Links; value: Hash };
export const EvmStorageRecord: c.Codec<EvmStorageRecord> = c.struct({ address: Address, slot: Hash, links: Links, value: Hash });

/** An event that a contract emitted. */
export type EvmLog = { address: Address; topics: Hash[]; data: string };
export const EvmLog: c.Codec<EvmLog> = c.struct({ address: Address, topics: c.list(Hash), data: c.bytes });

/** A call or deployment that an operation made. */
export type EvmCall = { operation: number; from: Address; nonce: number; to: Address | null; created: Address | null; gas_used: number; output: string; output_bytes: number; logs: EvmLog[] };
export const EvmCall: c.Codec<EvmCall> = c.struct({ operation: c.u32, from: Address, nonce: c.u64, to: c.option(Address), created: c.option(Address), gas_used: c.u64, output: c.bytes, output_bytes: c.u32, logs: c.list(EvmLog) });

/** What the contracts of one transaction did. */
export type EvmReceiptRecord = { hash: Hash; links: Links; result: ResultCode; calls: EvmCall[] };
export const EvmReceiptRecord: c.Codec<EvmReceiptRecord> = c.struct({ hash: Hash, links: Links, result: ResultCode, calls: c.list(EvmCall) });

/** The id of a bridge to an EVM chain. Text form `kjg1…`. */
export type BridgeId = string;
export const BridgeId: c.Codec<BridgeId> = c.id("kjg");

/** Those whom a bridge trusts to say what happened on the other side. */
export type BridgeSigners = { addresses: Address[]; threshold: number };
export const BridgeSigners: c.Codec<BridgeSigners> = c.strict({ addresses: c.list(Address), threshold: c.u8 });

/** A final block of a foreign chain. */
export type ForeignBlock = { number: number; hash: Hash; state_root: Hash; time_s: number };
export const ForeignBlock: c.Codec<ForeignBlock> = c.struct({ number: c.u64, hash: Hash, state_root: Hash, time_s: c.u64 });

/** How far one side of a bridge has got. Packets are handled in order. */
export type BridgeCounters = { sent: number; received: number; finished: number };
export const BridgeCounters: c.Codec<BridgeCounters> = c.struct({ sent: c.u64, received: c.u64, finished: c.u64 });

/** Why a bridge has halted. */
export type BridgeHaltReason = "foreign_fork" | "wrong_packet" | "governors";
export const BridgeHaltReason: c.Codec<BridgeHaltReason> = c.union(["foreign_fork", null], ["wrong_packet", null], ["governors", null]);

/** The halt of a bridge. Nothing crosses until the governors resume it. */
export type BridgeHalt = { reason: BridgeHaltReason; since_ms: number };
export const BridgeHalt: c.Codec<BridgeHalt> = c.struct({ reason: BridgeHaltReason, since_ms: c.u64 });

/** A bridge. Its versions are the attested history of the foreign chain. */
export type BridgeRecord = { id: BridgeId; links: Links; name: string; chain_id: number; contract: Address; escrow: WalletId; signers: BridgeSigners; head: ForeignBlock | null; counters: BridgeCounters; guests: TokenId[]; epoch: number; halt: BridgeHalt | null };
export const BridgeRecord: c.Codec<BridgeRecord> = c.struct({ id: BridgeId, links: Links, name: c.string, chain_id: c.u64, contract: Address, escrow: WalletId, signers: BridgeSigners, head: c.option(ForeignBlock), counters: BridgeCounters, guests: c.list(TokenId), epoch: c.u64, halt: c.option(BridgeHalt) });

/** The limits of one token on one bridge. */
export type BridgeLimits = { daily: Amount; minimum?: Amount };
export const BridgeLimits: c.Codec<BridgeLimits> = c.strict({ daily: Amount, minimum: c.or(Amount, "0") });

/** The used part of a token bucket that refills by its daily limit per day. */
export type BridgeUsage = { used: Amount; at_ms: number };
export const BridgeUsage: c.Codec<BridgeUsage> = c.struct({ used: Amount, at_ms: c.u64 });

/** A deposit that the ledger has paid and a fork has erased. If the new branch repeats it, it is not paid again. */
export type ErasedDeposit = { hash: Hash; timeout_s: number };
export const ErasedDeposit: c.Codec<ErasedDeposit> = c.struct({ hash: Hash, timeout_s: c.u64 });

/** A token that may cross a bridge. */
export type BridgeTokenRecord = { bridge: BridgeId; token: TokenId; links: Links; guest: Address | null; limits: BridgeLimits; outbound: BridgeUsage; inbound: BridgeUsage; in_flight: Amount; unclaimed: Amount; shortfall: Amount; erased: ErasedDeposit[] };
export const BridgeTokenRecord: c.Codec<BridgeTokenRecord> = c.struct({ bridge: BridgeId, token: TokenId, links: Links, guest: c.option(Address), limits: BridgeLimits, outbound: BridgeUsage, inbound: BridgeUsage, in_flight: Amount, unclaimed: Amount, shortfall: Amount, erased: c.list(ErasedDeposit) });

/** The direction of a transfer. */
export type BridgeDirection = "outbound" | "inbound";
export const BridgeDirection: c.Codec<BridgeDirection> = c.union(["outbound", null], ["inbound", null]);

/** A transfer over a bridge. Of a refused inbound packet, it keeps what could be understood. */
export type BridgeTransferRecord = { bridge: BridgeId; direction: BridgeDirection; sequence: number; links: Links; denom: string; token: TokenId | null; wallet: WalletId | null; address: Address; amount: Amount; timeout_s: number; result: ResultCode | null; unclaimed: boolean; packet_hash: Hash; head: ForeignBlock | null };
export const BridgeTransferRecord: c.Codec<BridgeTransferRecord> = c.struct({ bridge: BridgeId, direction: BridgeDirection, sequence: c.u64, links: Links, denom: c.string, token: c.option(TokenId), wallet: c.option(WalletId), address: Address, amount: Amount, timeout_s: c.u64, result: c.option(ResultCode), unclaimed: c.bool, packet_hash: Hash, head: c.option(ForeignBlock) });

/** The latest revocation of a user's standing authority, after its keys were compromised. Whatever the user authorised in an earlier transaction is void. A user who never revoked has no such record, and the version counts the revocations. */
export type RevocationRecord = { user: UserId; links: Links; revoked_ms: number };
export const RevocationRecord: c.Codec<RevocationRecord> = c.struct({ user: UserId, links: Links, revoked_ms: c.u64 });

/** The id of a payment request. Text form `kjr1…`. */
export type PaymentRequestId = string;
export const PaymentRequestId: c.Codec<PaymentRequestId> = c.id("kjr");

/** The status of a payment request. */
export type PaymentRequestStatus = "open" | "paid" | "cancelled" | "expired";
export const PaymentRequestStatus: c.Codec<PaymentRequestStatus> = c.union(["open", null], ["paid", null], ["cancelled", null], ["expired", null]);

/** A request for one payment, which its payee has signed and anyone can pay once. */
export type PaymentRequestRecord = { id: PaymentRequestId; links: Links; token: TokenId; to: WalletId; amount: Amount; reference: string; created_ms: number; expires_ms: number; status: PaymentRequestStatus; from: WalletId | null; payment: PaymentId | null };
export const PaymentRequestRecord: c.Codec<PaymentRequestRecord> = c.struct({ id: PaymentRequestId, links: Links, token: TokenId, to: WalletId, amount: Amount, reference: c.string, created_ms: c.u64, expires_ms: c.u64, status: PaymentRequestStatus, from: c.option(WalletId), payment: c.option(PaymentId) });

/** The books of a token. */
export type BooksRecord = { token: TokenId; links: Links; time_zone: string; default_category: string; categories: number; closed_through: Date | null; backdated_height: number };
export const BooksRecord: c.Codec<BooksRecord> = c.struct({ token: TokenId, links: Links, time_zone: c.string, default_category: c.string, categories: c.u32, closed_through: c.option(Date), backdated_height: c.u64 });

/** The side of a posting that an account is on. */
export type Side = "debit" | "credit";
export const Side: c.Codec<Side> = c.union(["debit", null], ["credit", null]);

/** A category of a token's chart. It never changes. */
export type CategoryRecord = { token: TokenId; category: string; links: Links; normal_side: Side };
export const CategoryRecord: c.Codec<CategoryRecord> = c.struct({ token: TokenId, category: c.string, links: Links, normal_side: Side });

/** The category of a wallet in one token, from a date on. The category on a date is that of the newest version that has begun by then. */
export type ClassificationRecord = { wallet: WalletId; token: TokenId; links: Links; category: string; normal_side: Side; since: Date };
export const ClassificationRecord: c.Codec<ClassificationRecord> = c.struct({ wallet: WalletId, token: TokenId, links: Links, category: c.string, normal_side: Side, since: Date });

/** How far interest has accrued on a wallet. */
export type AccrualRecord = { wallet: WalletId; token: TokenId; links: Links; paid_through: Date | null; charged_through: Date | null };
export const AccrualRecord: c.Codec<AccrualRecord> = c.struct({ wallet: WalletId, token: TokenId, links: Links, paid_through: c.option(Date), charged_through: c.option(Date) });

/** The close of a period. It never changes. */
export type CloseRecord = { token: TokenId; through: Date; links: Links; trial_balance: Hash; action: ActionId };
export const CloseRecord: c.Codec<CloseRecord> = c.struct({ token: TokenId, through: Date, links: Links, trial_balance: Hash, action: ActionId });

/** How one bank pays what it owes another. */
export type SettlementMode = "immediate" | "netting" | { confidential: NettingId };
export const SettlementMode: c.Codec<SettlementMode> = c.union(["immediate", null], ["netting", null], ["confidential", NettingId]);

/** What a bank has agreed to with another. Payments need both banks' terms, with the same settlement token and mode. */
export type InterbankTerms = { enabled: boolean; limit: Amount; settlement_token: TokenId; wallet: WalletId; mode: SettlementMode };
export const InterbankTerms: c.Codec<InterbankTerms> = c.strict({ enabled: c.bool, limit: Amount, settlement_token: TokenId, wallet: WalletId, mode: SettlementMode });

/** All payments so far in one direction between two banks. */
export type InterbankFlow = { total: Amount; settled: Amount };
export const InterbankFlow: c.Codec<InterbankFlow> = c.struct({ total: Amount, settled: Amount });

/** One bank's side of its agreement with another. */
export type InterbankRecord = { token: TokenId; other: TokenId; links: Links; terms: InterbankTerms; signers: UserId[]; revocations: number; sent: InterbankFlow; received: InterbankFlow };
export const InterbankRecord: c.Codec<InterbankRecord> = c.struct({ token: TokenId, other: TokenId, links: Links, terms: InterbankTerms, signers: c.list(UserId), revocations: c.u64, sent: InterbankFlow, received: InterbankFlow });

/** A version of a row of any table. */
export type Record =
  | ({ table: "user" } & UserRecord)
  | ({ table: "wallet" } & WalletRecord)
  | ({ table: "token" } & TokenRecord)
  | ({ table: "wallet_state" } & WalletStateRecord)
  | ({ table: "transaction" } & TransactionRecord)
  | ({ table: "pending" } & PendingRecord)
  | ({ table: "bundle" } & BundleRecord)
  | ({ table: "schedule" } & ScheduleRecord)
  | ({ table: "authority" } & AuthorityRecord)
  | ({ table: "action" } & ActionRecord)
  | ({ table: "terms" } & TermsRecord)
  | ({ table: "freeze" } & FreezeRecord)
  | ({ table: "reversal" } & ReversalRecord)
  | ({ table: "claim" } & ClaimRecord)
  | ({ table: "attribute" } & AttributeRecord)
  | ({ table: "membership" } & Membership)
  | ({ table: "relation" } & RelationRecord)
  | ({ table: "row" } & RowRecord)
  | ({ table: "netting" } & NettingRecord)
  | ({ table: "netting_account" } & NettingAccount)
  | ({ table: "netting_limit" } & NettingLimit)
  | ({ table: "quota" } & QuotaRecord)
  | ({ table: "suspension" } & SuspensionRecord)
  | ({ table: "label" } & LabelRecord)
  | ({ table: "external_id" } & ExternalIdRecord)
  | ({ table: "refund" } & RefundRecord)
  | ({ table: "closure" } & ClosureRecord)
  | ({ table: "zone_client" } & ClientRecord)
  | ({ table: "zone_packet" } & PacketRecord)
  | ({ table: "zone_receipt" } & PacketReceipt)
  | ({ table: "zone_permit" } & ZonePermitRecord)
  | ({ table: "binding" } & BindingRecord)
  | ({ table: "mirror_token" } & MirrorTokenRecord)
  | ({ table: "mirror" } & MirrorRecord)
  | ({ table: "evm_account" } & EvmAccountRecord)
  | ({ table: "evm_code" } & EvmCodeRecord)
  | ({ table: "evm_storage" } & EvmStorageRecord)
  | ({ table: "evm_receipt" } & EvmReceiptRecord)
  | ({ table: "bridge" } & BridgeRecord)
  | ({ table: "bridge_token" } & BridgeTokenRecord)
  | ({ table: "bridge_transfer" } & BridgeTransferRecord)
  | ({ table: "revocation" } & RevocationRecord)
  | ({ table: "payment_request" } & PaymentRequestRecord)
  | ({ table: "books" } & BooksRecord)
  | ({ table: "category" } & CategoryRecord)
  | ({ table: "classification" } & ClassificationRecord)
  | ({ table: "accrual" } & AccrualRecord)
  | ({ table: "close" } & CloseRecord)
  | ({ table: "interbank" } & InterbankRecord);
export const Record: c.Codec<Record> = c.tagged("table",
  ["user", UserRecord],
  ["wallet", WalletRecord],
  ["token", TokenRecord],
  ["wallet_state", WalletStateRecord],
  ["transaction", TransactionRecord],
  ["pending", PendingRecord],
  ["bundle", BundleRecord],
  ["schedule", ScheduleRecord],
  ["authority", AuthorityRecord],
  ["action", ActionRecord],
  ["terms", TermsRecord],
  ["freeze", FreezeRecord],
  ["reversal", ReversalRecord],
  ["claim", ClaimRecord],
  ["attribute", AttributeRecord],
  ["membership", Membership],
  ["relation", RelationRecord],
  ["row", RowRecord],
  ["netting", NettingRecord],
  ["netting_account", NettingAccount],
  ["netting_limit", NettingLimit],
  ["quota", QuotaRecord],
  ["suspension", SuspensionRecord],
  ["label", LabelRecord],
  ["external_id", ExternalIdRecord],
  ["refund", RefundRecord],
  ["closure", ClosureRecord],
  ["zone_client", ClientRecord],
  ["zone_packet", PacketRecord],
  ["zone_receipt", PacketReceipt],
  ["zone_permit", ZonePermitRecord],
  ["binding", BindingRecord],
  ["mirror_token", MirrorTokenRecord],
  ["mirror", MirrorRecord],
  ["evm_account", EvmAccountRecord],
  ["evm_code", EvmCodeRecord],
  ["evm_storage", EvmStorageRecord],
  ["evm_receipt", EvmReceiptRecord],
  ["bridge", BridgeRecord],
  ["bridge_token", BridgeTokenRecord],
  ["bridge_transfer", BridgeTransferRecord],
  ["revocation", RevocationRecord],
  ["payment_request", PaymentRequestRecord],
  ["books", BooksRecord],
  ["category", CategoryRecord],
  ["classification", ClassificationRecord],
  ["accrual", AccrualRecord],
  ["close", CloseRecord],
  ["interbank", InterbankRecord]);

/** The rule by which money moved. */
export type PostingKind = "issue" | "redeem" | "payment" | "fee" | "hold" | "capture" | "release" | "expiry" | "interest" | "schedule" | "bundle" | "reversal" | "claim" | "refund" | "netting" | "pay_in" | "pay_out" | "charge" | "recall" | "order" | "sync" | "bridge" | "seizure" | "split" | "import" | "settlement";
export const PostingKind: c.Codec<PostingKind> = c.union(["issue", null], ["redeem", null], ["payment", null], ["fee", null], ["hold", null], ["capture", null], ["release", null], ["expiry", null], ["interest", null], ["schedule", null], ["bundle", null], ["reversal", null], ["claim", null], ["refund", null], ["netting", null], ["pay_in", null], ["pay_out", null], ["charge", null], ["recall", null], ["order", null], ["sync", null], ["bridge", null], ["seizure", null], ["split", null], ["import", null], ["settlement", null]);

/** An account of the journal, in one token. */
export type Account = { balance: WalletId } | { reserved: WalletId } | "issuance" | { netting: NettingId } | "clearing" | { interbank: { token: TokenId; wallet: WalletId } };
export const Account: c.Codec<Account> = c.union(["balance", WalletId], ["reserved", WalletId], ["issuance", null], ["netting", NettingId], ["clearing", null], ["interbank", c.struct({ token: TokenId, wallet: WalletId })]);

/** The id of a payment order in a business zone. Text form `kjo1…`. */
export type OrderId = string;
export const OrderId: c.Codec<OrderId> = c.id("kjo");

/** The days for which interest accrues. Both are included. */
export type InterestPeriod = { first: Date; last: Date };
export const InterestPeriod: c.Codec<InterestPeriod> = c.strict({ first: Date, last: Date });

/** The object that caused a posting. */
export type Item = { pending: PendingId } | { bundle: BundleId } | { schedule: ScheduleId } | { action: ActionId } | { claim: ClaimId } | { payment: PaymentId } | { order: OrderId } | { contract: Address } | { bridge: BridgeId } | { request: PaymentRequestId } | { period: InterestPeriod };
export const Item: c.Codec<Item> = c.union(["pending", PendingId], ["bundle", BundleId], ["schedule", ScheduleId], ["action", ActionId], ["claim", ClaimId], ["payment", PaymentId], ["order", OrderId], ["contract", Address], ["bridge", BridgeId], ["request", PaymentRequestId], ["period", InterestPeriod]);

/** A movement of money from one account to another. A transaction numbers its postings from 0, in order of execution. */
export type Posting = { operation: number; kind: PostingKind; token: TokenId; from: Account; to: Account; amount: Amount; reference: string; item: Item | null; value_date: Date | null };
export const Posting: c.Codec<Posting> = c.struct({ operation: c.u32, kind: PostingKind, token: TokenId, from: Account, to: Account, amount: Amount, reference: c.string, item: c.option(Item), value_date: c.option(Date) });

/** Inclusion proof of a transaction's effects, verifiable against its block's header hash. A reversal carries one for each transaction. */
export type ReversalEvidence = { header: Header; record: TransactionRecord; receipt: Receipt; path: Hash[]; rows: Record[]; before: Record[]; postings: Posting[] };
export const ReversalEvidence: c.Codec<ReversalEvidence> = c.strict({ header: Header, record: TransactionRecord, receipt: Receipt, path: c.list(Hash), rows: c.list(Record), before: c.list(Record), postings: c.list(Posting) });

/** The fraction of a year that a day counts for. */
export type DayCount = "act_365" | "act_360" | "act_act" | "thirty_e_360";
export const DayCount: c.Codec<DayCount> = c.union(["act_365", null], ["act_360", null], ["act_act", null], ["thirty_e_360", null]);

/** How interest is rounded to the token's smallest unit. */
export type Rounding = "down" | "half_up" | "half_even" | "up";
export const Rounding: c.Codec<Rounding> = c.union(["down", null], ["half_up", null], ["half_even", null], ["up", null]);

/** What determines the interest on a series of balances. */
export type InterestTerms = { period: InterestPeriod; rate_ppm: number; day_count: DayCount; rounding: Rounding };
export const InterestTerms: c.Codec<InterestTerms> = c.strict({ period: InterestPeriod, rate_ppm: c.u32, day_count: DayCount, rounding: Rounding });

/** A membership change that the governors order. */
export type MembershipChange =
  | { type: "admit"; certificate: NodeCertificate }
  | { type: "remove"; member: number; reason: string }
  | { type: "readmit"; member: number; reason: string }
  | { type: "allow"; measurement: Measurement }
  | { type: "disallow"; binary_hash: Hash }
  | { type: "set_floor"; floor?: Quorum | null; reason: string }
  | { type: "begin_upgrade"; lock: UpgradeLock }
  | { type: "end_upgrade"; lock: UpgradeLock }
  | { type: "activate_protocol"; version: number };
export const MembershipChange: c.Codec<MembershipChange> = c.tagged("type",
  ["admit", c.strict({ certificate: NodeCertificate })],
  ["remove", c.strict({ member: c.u16, reason: c.string })],
  ["readmit", c.strict({ member: c.u16, reason: c.string })],
  ["allow", c.strict({ measurement: Measurement })],
  ["disallow", c.strict({ binary_hash: Hash })],
  ["set_floor", c.strict({ floor: c.option(Quorum), reason: c.string })],
  ["begin_upgrade", c.strict({ lock: UpgradeLock })],
  ["end_upgrade", c.strict({ lock: UpgradeLock })],
  ["activate_protocol", c.strict({ version: c.u8 })]);

/** A voter's signature over a header, with its response to the block's integrity challenge. */
export type Vote = { voter: number; answer: Hash; signature: string };
export const Vote: c.Codec<Vote> = c.struct({ voter: c.u16, answer: Hash, signature: c.fixed(64) });

/** A quorum certificate: enough votes for one header to make its block final. */
export type Certificate = { epoch: number; votes: Vote[] };
export const Certificate: c.Codec<Certificate> = c.struct({ epoch: c.u64, votes: c.list(Vote) });

/** A status change that members request for themselves or for others. The ledger verifies their signatures. */
export type Notice =
  | { type: "leave"; member: number }
  | { type: "rejoin"; member: number }
  | { type: "eject"; members: number[] }
  | { type: "quarantine"; height: number; voted: Hash; vote: Vote; certified: Hash; certificate: Certificate }
  | { type: "recover"; keep: number[]; admit: NodeCertificate[]; floor?: Quorum | null; reason: string }
  | { type: "support"; member: number; protocol: number };
export const Notice: c.Codec<Notice> = c.tagged("type",
  ["leave", c.strict({ member: c.u16 })],
  ["rejoin", c.strict({ member: c.u16 })],
  ["eject", c.strict({ members: c.list(c.u16) })],
  ["quarantine", c.strict({ height: c.u64, voted: Hash, vote: Vote, certified: Hash, certificate: Certificate })],
  ["recover", c.strict({ keep: c.list(c.u16), admit: c.list(NodeCertificate), floor: c.option(Quorum), reason: c.string })],
  ["support", c.strict({ member: c.u16, protocol: c.u8 })]);

/** A member's signature on a notice. */
export type NoticeSignature = { member: number; signature: string };
export const NoticeSignature: c.Codec<NoticeSignature> = c.strict({ member: c.u16, signature: c.fixed(64) });

/** The schema change of a `define` operation. */
export type RelationChange = { create: { schema: string; name: string; kind: RelationKind } } | { redefine: { kind: RelationKind } } | { set_grants: { grants: TableGrant[] } } | { rename: { schema: string; name: string } } | { set_owner: { owner: UserId } } | { set_comment: { comment?: string | null } } | "drop";
export const RelationChange: c.Codec<RelationChange> = c.union(["create", c.strict({ schema: c.string, name: c.string, kind: RelationKind })], ["redefine", c.strict({ kind: RelationKind })], ["set_grants", c.strict({ grants: c.list(TableGrant) })], ["rename", c.strict({ schema: c.string, name: c.string })], ["set_owner", c.strict({ owner: UserId })], ["set_comment", c.strict({ comment: c.option(c.string) })], ["drop", null]);

/** A change to one row. For optimistic concurrency control, `expected` is the hash of the row's record before the transaction, or zero if the row was absent or deleted. */
export type RowChange = { insert: { values: Value[] } } | { update: { key: RowKey; expected: Hash; values: Value[] } } | { delete: { key: RowKey; expected: Hash } };
export const RowChange: c.Codec<RowChange> = c.union(["insert", c.strict({ values: c.list(Value) })], ["update", c.strict({ key: RowKey, expected: Hash, values: c.list(Value) })], ["delete", c.strict({ key: RowKey, expected: Hash })]);

/** An inclusive range of byte strings. JSON form of the bounds: hexadecimal digits. */
export type ByteRange = { from: string; to: string };
export const ByteRange: c.Codec<ByteRange> = c.strict({ from: c.bytes, to: c.bytes });

/** A set of rows of one table, given by ranges of their keys or of their values. */
export type RowSelection = { columns?: number[]; ranges: ByteRange[] };
export const RowSelection: c.Codec<RowSelection> = c.strict({ columns: c.or(c.list(c.u16), []), ranges: c.list(ByteRange) });

/** A relation to lease, or to create under a lease. */
export type LeaseRequest = { relation: RelationId; expected: Hash; name?: [string, string] | null; kind?: RelationKind | null };
export const LeaseRequest: c.Codec<LeaseRequest> = c.strict({ relation: RelationId, expected: Hash, name: c.option(c.tuple(c.string, c.string)), kind: c.option(RelationKind) });

/** The step of a `stage` operation. After the first, `lease` is the id of the transaction that began the lease, and `relation` is one of its relations. */
export type StagingStep = { begin: { relations: LeaseRequest[] } } | { write: { lease: TransactionId; relation: RelationId; changes: RowChange[] } } | { validate: { lease: TransactionId; relation: RelationId } } | { publish: { lease: TransactionId; relation: RelationId } } | { abort: { lease: TransactionId; relation: RelationId } };
export const StagingStep: c.Codec<StagingStep> = c.union(["begin", c.strict({ relations: c.list(LeaseRequest) })], ["write", c.strict({ lease: TransactionId, relation: RelationId, changes: c.list(RowChange) })], ["validate", c.strict({ lease: TransactionId, relation: RelationId })], ["publish", c.strict({ lease: TransactionId, relation: RelationId })], ["abort", c.strict({ lease: TransactionId, relation: RelationId })]);

/** The target of a `label` operation. */
export type LabelTarget = { user: UserId } | { wallet: WalletId } | { operation: number };
export const LabelTarget: c.Codec<LabelTarget> = c.union(["user", UserId], ["wallet", WalletId], ["operation", c.u32]);

/** Identifies a binding within its zone. */
export type BindingId = { owner: UserId; token: TokenId };
export const BindingId: c.Codec<BindingId> = c.strict({ owner: UserId, token: TokenId });

/** The receiver of an order, by its id in the financial zone. */
export type Payee = { user: UserId } | { wallet: WalletId };
export const Payee: c.Codec<Payee> = c.union(["user", UserId], ["wallet", WalletId]);

/** An operation on zone money. `mirror_token` and `order` are for a business zone, the others for the financial zone. */
export type ZoneOperation =
  | { type: "allow"; client: ClientId; token: TokenId; allowed: boolean }
  | { type: "bind"; client: ClientId; token: TokenId; home: WalletId }
  | { type: "charge"; client: ClientId; token: TokenId; owner: UserId; amount: Amount }
  | { type: "recall"; client: ClientId; token: TokenId; owner: UserId; amount?: Amount | null }
  | { type: "sync"; client: ClientId; bindings: BindingId[] }
  | { type: "mirror_token"; client: ClientId; origin: TokenId; symbol: string; name: string; decimals: number; wallets_max: number }
  | { type: "order"; token: TokenId; payer: UserId; payee: Payee; amount: Amount; max_fee?: Amount; reference?: string; goods?: Leg[]; payee_token?: TokenId | null }
  | { type: "unbind"; client: ClientId; token: TokenId; owner: UserId }
  | { type: "allow_contracts"; client: ClientId; token: TokenId; custodian: WalletId; contracts_max: number };
export const ZoneOperation: c.Codec<ZoneOperation> = c.tagged("type",
  ["allow", c.strict({ client: ClientId, token: TokenId, allowed: c.bool })],
  ["bind", c.strict({ client: ClientId, token: TokenId, home: WalletId })],
  ["charge", c.strict({ client: ClientId, token: TokenId, owner: UserId, amount: Amount })],
  ["recall", c.strict({ client: ClientId, token: TokenId, owner: UserId, amount: c.option(Amount) })],
  ["sync", c.strict({ client: ClientId, bindings: c.list(BindingId) })],
  ["mirror_token", c.strict({ client: ClientId, origin: TokenId, symbol: c.string, name: c.string, decimals: c.u8, wallets_max: c.u32 })],
  ["order", c.strict({ token: TokenId, payer: UserId, payee: Payee, amount: Amount, max_fee: c.or(Amount, "0"), reference: c.or(c.string, ""), goods: c.or(c.list(Leg), []), payee_token: c.option(TokenId) })],
  ["unbind", c.strict({ client: ClientId, token: TokenId, owner: UserId })],
  ["allow_contracts", c.strict({ client: ClientId, token: TokenId, custodian: WalletId, contracts_max: c.u32 })]);

/** An operation on contracts. */
export type ContractOperation =
  | { type: "deploy"; from: WalletId; code: string }
  | { type: "call"; from: WalletId; to: Address; input: string }
  | { type: "register"; address: Address }
  | { type: "ethereum"; sender: Address; raw: string };
export const ContractOperation: c.Codec<ContractOperation> = c.tagged("type",
  ["deploy", c.strict({ from: WalletId, code: c.bytes })],
  ["call", c.strict({ from: WalletId, to: Address, input: c.bytes })],
  ["register", c.strict({ address: Address })],
  ["ethereum", c.strict({ sender: Address, raw: c.bytes })]);

/** An operation on a bridge. */
export type BridgeOperation =
  | { type: "register"; name: string; chain_id: number; contract: Address; signers: BridgeSigners }
  | { type: "set_signers"; bridge: BridgeId; signers: BridgeSigners }
  | { type: "allow"; bridge: BridgeId; token: TokenId; limits: BridgeLimits }
  | { type: "list_guest"; bridge: BridgeId; contract: Address; symbol: string; name: string; decimals: number; limits: BridgeLimits; policy?: Policy; grants?: Grant[] }
  | { type: "send"; bridge: BridgeId; token: TokenId; from: WalletId; to: Address; amount: Amount; timeout_s: number }
  | { type: "relay"; bridge: BridgeId; batch: string; signatures: string }
  | { type: "halt"; bridge: BridgeId }
  | { type: "rewind"; bridge: BridgeId; received: number; finished: number }
  | { type: "resume"; bridge: BridgeId; head: ForeignBlock }
  | { type: "cover"; bridge: BridgeId; token: TokenId; from: WalletId; amount: Amount }
  | { type: "claim"; bridge: BridgeId; sequence: number };
export const BridgeOperation: c.Codec<BridgeOperation> = c.tagged("type",
  ["register", c.strict({ name: c.string, chain_id: c.u64, contract: Address, signers: BridgeSigners })],
  ["set_signers", c.strict({ bridge: BridgeId, signers: BridgeSigners })],
  ["allow", c.strict({ bridge: BridgeId, token: TokenId, limits: BridgeLimits })],
  ["list_guest", c.strict({ bridge: BridgeId, contract: Address, symbol: c.string, name: c.string, decimals: c.u8, limits: BridgeLimits, policy: c.or(Policy, {"allow_list":false,"classes":[],"credit":false,"fee":null,"floors":false,"freezable":false,"limits_per_user":false,"notice_ms":0,"reversal":null,"seizable":false,"supply_cap":null}), grants: c.or(c.list(Grant), []) })],
  ["send", c.strict({ bridge: BridgeId, token: TokenId, from: WalletId, to: Address, amount: Amount, timeout_s: c.u32 })],
  ["relay", c.strict({ bridge: BridgeId, batch: c.bytes, signatures: c.bytes })],
  ["halt", c.strict({ bridge: BridgeId })],
  ["rewind", c.strict({ bridge: BridgeId, received: c.u64, finished: c.u64 })],
  ["resume", c.strict({ bridge: BridgeId, head: ForeignBlock })],
  ["cover", c.strict({ bridge: BridgeId, token: TokenId, from: WalletId, amount: Amount })],
  ["claim", c.strict({ bridge: BridgeId, sequence: c.u64 })]);

/** How much of a split one payee receives. */
export type Portion = { amount: Amount } | { share: { numerator: number; denominator: number } } | "remainder";
export const Portion: c.Codec<Portion> = c.union(["amount", Amount], ["share", c.strict({ numerator: c.u32, denominator: c.u32 })], ["remainder", null]);

/** A payee of a split. */
export type SplitPart = { to: WalletId; portion: Portion };
export const SplitPart: c.Codec<SplitPart> = c.strict({ to: WalletId, portion: Portion });

/** An entry of a wallet in the ledger from which it is moved in. */
export type ImportedEntry = { date: Date; side: Side; amount: Amount; reference?: string };
export const ImportedEntry: c.Codec<ImportedEntry> = c.strict({ date: Date, side: Side, amount: Amount, reference: c.or(c.string, "") });

/** One operation of a transaction. */
export type Operation =
  | { type: "create_user"; access: Access; number: bigint }
  | { type: "create_wallet"; owner: UserId; number: bigint }
  | { type: "create_token"; symbol: string; name: string; decimals: number; issuer: UserId; policy?: Policy; grants?: Grant[] }
  | { type: "issue"; token: TokenId; to: WalletId; amount: Amount }
  | { type: "redeem"; token: TokenId; from: WalletId; amount: Amount }
  | { type: "transfer"; token: TokenId; from: WalletId; to: WalletId; amount: Amount; reference?: string }
  | { type: "rotate_keys"; user: UserId; access: Access }
  | { type: "parties"; users: UserId[] }
  | { type: "require"; condition: Condition }
  | { type: "reserve"; token: TokenId; from: WalletId; to: WalletId; amount: Amount; expires_ms: number; agent?: UserId | null; linked?: boolean; reference?: string; tolerance?: Amount }
  | { type: "post"; pending: PendingId; amount?: Amount | null; keep_rest?: boolean }
  | { type: "void"; pending: PendingId }
  | { type: "propose_bundle"; parties: UserId[]; conditions?: Condition[]; legs: Leg[]; expires_ms: number }
  | { type: "agree_bundle"; bundle: BundleId }
  | { type: "decline_bundle"; bundle: BundleId }
  | { type: "schedule"; token: TokenId; from: WalletId; to: WalletId; amount: Amount; first_ms: number; every?: Recurrence | null; times?: number | null; on_insufficient_funds: OnInsufficientFunds; reference?: string }
  | { type: "cancel_schedule"; schedule: ScheduleId }
  | { type: "set_attribute"; user: UserId; name: string; commitment: Hash }
  | { type: "erase_attribute"; user: UserId; name: string }
  | { type: "set_guardians"; grant: Grant; delay_ms: number }
  | { type: "action"; request: ActionRequest; evidence?: ReversalEvidence[] }
  | { type: "approve_action"; action: ActionId; evidence?: ReversalEvidence[] }
  | { type: "reject_action"; action: ActionId }
  | { type: "finish_action"; action: ActionId }
  | { type: "settle_claim"; claim: ClaimId }
  | { type: "pay_interest"; token: TokenId; wallet: WalletId; side: Side; counterparty: WalletId; terms: InterestTerms; amount: Amount; height: number }
  | { type: "expire_pending"; pending: PendingId }
  | { type: "run_schedule"; schedule: ScheduleId; version: number }
  | { type: "change_membership"; change: MembershipChange }
  | { type: "apply_notice"; notice: Notice; signatures: NoticeSignature[] }
  | { type: "define"; relation?: RelationId | null; expected: Hash; change: RelationChange }
  | { type: "write"; relation: RelationId; definition: Hash; changes: RowChange[] }
  | { type: "create_netting"; token: TokenId; context: Hash; members: NettingMember[]; timeouts: NettingTimeouts }
  | { type: "pay_into_netting"; netting: NettingId; member: number; from: WalletId; amount: Amount }
  | { type: "pay_out_of_netting"; netting: NettingId; member: number; to: WalletId; amount: Amount; proof: string }
  | { type: "open_netting_round"; netting: NettingId; member: number }
  | { type: "post_to_netting"; netting: NettingId; member: number; round: number; message: string }
  | { type: "settle_netting"; netting: NettingId; member: number; settlement: string }
  | { type: "net_payments"; token: TokenId; schedules: ScheduleId[] }
  | { type: "limit_netting"; token: TokenId; from: WalletId; to?: WalletId | null; max_amount?: Amount | null }
  | { type: "set_quota"; user: UserId; resource: Resource; limit?: number | null }
  | { type: "suspend_user"; user: UserId; reason: Reason }
  | { type: "resume_user"; user: UserId; reason: Reason }
  | { type: "cancel_schedules"; payer: UserId }
  | { type: "purge_relation"; relation: RelationId; version: number }
  | { type: "require_unchanged"; relation: RelationId; height: number; rows: RowSelection[] }
  | { type: "stage"; step: StagingStep }
  | { type: "label"; target: LabelTarget; external_id?: string | null; category?: string | null; metadata?: { [key: string]: string } }
  | { type: "close_wallet"; wallet: WalletId }
  | { type: "refund"; payment: PaymentId; token: TokenId; from: WalletId; to: WalletId; amount: Amount; reference?: string; evidence: string }
  | { type: "register_zone"; name: string; peer: ChainId; trust: ClientTrust; slots?: number | null }
  | { type: "revive_zone"; client: ClientId; trust: ClientTrust }
  | { type: "relay_packets"; client: ClientId; evidence: string }
  | { type: "report_misbehaviour"; client: ClientId; evidence: string }
  | { type: "zone"; operation: ZoneOperation }
  | { type: "contract"; operation: ContractOperation }
  | { type: "bridge"; operation: BridgeOperation }
  | { type: "revoke_authority"; user: UserId }
  | { type: "wind_down_netting"; netting: NettingId }
  | { type: "close_netting_account"; netting: NettingId; member: number; amount: Amount; blinding?: Hash | null }
  | { type: "increase_hold"; pending: PendingId; token: TokenId; amount: Amount }
  | { type: "decrease_hold"; pending: PendingId; amount: Amount }
  | { type: "extend_hold"; pending: PendingId; expires_ms: number }
  | { type: "split"; token: TokenId; from: WalletId; amount?: Amount | null; parts: SplitPart[]; reference?: string }
  | { type: "request_payment"; token: TokenId; to: WalletId; amount: Amount; expires_ms: number; reference?: string }
  | { type: "pay_request"; request: PaymentRequestId; token: TokenId; from: WalletId; to: WalletId; amount: Amount }
  | { type: "cancel_request"; request: PaymentRequestId }
  | { type: "expire_request"; request: PaymentRequestId }
  | { type: "open_books"; token: TokenId; time_zone: string; default_category: string }
  | { type: "define_category"; token: TokenId; category: string; normal_side: Side }
  | { type: "classify"; token: TokenId; wallet: WalletId; category: string; since?: Date | null }
  | { type: "value_date"; date: Date }
  | { type: "import_entries"; token: TokenId; wallet: WalletId; entries: ImportedEntry[] }
  | { type: "set_interbank_terms"; token: TokenId; other: TokenId; terms: InterbankTerms }
  | { type: "interbank_transfer"; token: TokenId; from: WalletId; payee_token: TokenId; to: WalletId; amount: Amount; reference?: string }
  | { type: "net_interbank"; token: TokenId; settlement_token: TokenId }
  | { type: "confirm_settlement"; token: TokenId; other: TokenId; settled: Amount };
export const Operation: c.Codec<Operation> = c.tagged("type",
  ["create_user", c.strict({ access: Access, number: c.wide_u64 })],
  ["create_wallet", c.strict({ owner: UserId, number: c.wide_u64 })],
  ["create_token", c.strict({ symbol: c.string, name: c.string, decimals: c.u8, issuer: UserId, policy: c.or(Policy, {"allow_list":false,"classes":[],"credit":false,"fee":null,"floors":false,"freezable":false,"limits_per_user":false,"notice_ms":0,"reversal":null,"seizable":false,"supply_cap":null}), grants: c.or(c.list(Grant), []) })],
  ["issue", c.strict({ token: TokenId, to: WalletId, amount: Amount })],
  ["redeem", c.strict({ token: TokenId, from: WalletId, amount: Amount })],
  ["transfer", c.strict({ token: TokenId, from: WalletId, to: WalletId, amount: Amount, reference: c.or(c.string, "") })],
  ["rotate_keys", c.strict({ user: UserId, access: Access })],
  ["parties", c.strict({ users: c.list(UserId) })],
  ["require", c.strict({ condition: Condition })],
  ["reserve", c.strict({ token: TokenId, from: WalletId, to: WalletId, amount: Amount, expires_ms: c.u64, agent: c.option(UserId), linked: c.or(c.bool, false), reference: c.or(c.string, ""), tolerance: c.or(Amount, "0") })],
  ["post", c.strict({ pending: PendingId, amount: c.option(Amount), keep_rest: c.or(c.bool, false) })],
  ["void", c.strict({ pending: PendingId })],
  ["propose_bundle", c.strict({ parties: c.list(UserId), conditions: c.or(c.list(Condition), []), legs: c.list(Leg), expires_ms: c.u64 })],
  ["agree_bundle", c.strict({ bundle: BundleId })],
  ["decline_bundle", c.strict({ bundle: BundleId })],
  ["schedule", c.strict({ token: TokenId, from: WalletId, to: WalletId, amount: Amount, first_ms: c.u64, every: c.option(Recurrence), times: c.option(c.u32), on_insufficient_funds: OnInsufficientFunds, reference: c.or(c.string, "") })],
  ["cancel_schedule", c.strict({ schedule: ScheduleId })],
  ["set_attribute", c.strict({ user: UserId, name: c.string, commitment: Hash })],
  ["erase_attribute", c.strict({ user: UserId, name: c.string })],
  ["set_guardians", c.strict({ grant: Grant, delay_ms: c.u64 })],
  ["action", c.strict({ request: ActionRequest, evidence: c.or(c.list(ReversalEvidence), []) })],
  ["approve_action", c.strict({ action: ActionId, evidence: c.or(c.list(ReversalEvidence), []) })],
  ["reject_action", c.strict({ action: ActionId })],
  ["finish_action", c.strict({ action: ActionId })],
  ["settle_claim", c.strict({ claim: ClaimId })],
  ["pay_interest", c.strict({ token: TokenId, wallet: WalletId, side: Side, counterparty: WalletId, terms: InterestTerms, amount: Amount, height: c.u64 })],
  ["expire_pending", c.strict({ pending: PendingId })],
  ["run_schedule", c.strict({ schedule: ScheduleId, version: c.u64 })],
  ["change_membership", c.strict({ change: MembershipChange })],
  ["apply_notice", c.strict({ notice: Notice, signatures: c.list(NoticeSignature) })],
  ["define", c.strict({ relation: c.option(RelationId), expected: Hash, change: RelationChange })],
  ["write", c.strict({ relation: RelationId, definition: Hash, changes: c.list(RowChange) })],
  ["create_netting", c.strict({ token: TokenId, context: Hash, members: c.list(NettingMember), timeouts: NettingTimeouts })],
  ["pay_into_netting", c.strict({ netting: NettingId, member: c.u16, from: WalletId, amount: Amount })],
  ["pay_out_of_netting", c.strict({ netting: NettingId, member: c.u16, to: WalletId, amount: Amount, proof: c.bytes })],
  ["open_netting_round", c.strict({ netting: NettingId, member: c.u16 })],
  ["post_to_netting", c.strict({ netting: NettingId, member: c.u16, round: c.u64, message: c.bytes })],
  ["settle_netting", c.strict({ netting: NettingId, member: c.u16, settlement: c.bytes })],
  ["net_payments", c.strict({ token: TokenId, schedules: c.list(ScheduleId) })],
  ["limit_netting", c.strict({ token: TokenId, from: WalletId, to: c.option(WalletId), max_amount: c.option(Amount) })],
  ["set_quota", c.strict({ user: UserId, resource: Resource, limit: c.option(c.u64) })],
  ["suspend_user", c.strict({ user: UserId, reason: Reason })],
  ["resume_user", c.strict({ user: UserId, reason: Reason })],
  ["cancel_schedules", c.strict({ payer: UserId })],
  ["purge_relation", c.strict({ relation: RelationId, version: c.u64 })],
  ["require_unchanged", c.strict({ relation: RelationId, height: c.u64, rows: c.list(RowSelection) })],
  ["stage", c.strict({ step: StagingStep })],
  ["label", c.strict({ target: LabelTarget, external_id: c.option(c.string), category: c.option(c.string), metadata: c.or(c.map(c.string), {}) })],
  ["close_wallet", c.strict({ wallet: WalletId })],
  ["refund", c.strict({ payment: PaymentId, token: TokenId, from: WalletId, to: WalletId, amount: Amount, reference: c.or(c.string, ""), evidence: c.bytes })],
  ["register_zone", c.strict({ name: c.string, peer: ChainId, trust: ClientTrust, slots: c.option(c.u32) })],
  ["revive_zone", c.strict({ client: ClientId, trust: ClientTrust })],
  ["relay_packets", c.strict({ client: ClientId, evidence: c.bytes })],
  ["report_misbehaviour", c.strict({ client: ClientId, evidence: c.bytes })],
  ["zone", c.strict({ operation: ZoneOperation })],
  ["contract", c.strict({ operation: ContractOperation })],
  ["bridge", c.strict({ operation: BridgeOperation })],
  ["revoke_authority", c.strict({ user: UserId })],
  ["wind_down_netting", c.strict({ netting: NettingId })],
  ["close_netting_account", c.strict({ netting: NettingId, member: c.u16, amount: Amount, blinding: c.option(Hash) })],
  ["increase_hold", c.strict({ pending: PendingId, token: TokenId, amount: Amount })],
  ["decrease_hold", c.strict({ pending: PendingId, amount: Amount })],
  ["extend_hold", c.strict({ pending: PendingId, expires_ms: c.u64 })],
  ["split", c.strict({ token: TokenId, from: WalletId, amount: c.option(Amount), parts: c.list(SplitPart), reference: c.or(c.string, "") })],
  ["request_payment", c.strict({ token: TokenId, to: WalletId, amount: Amount, expires_ms: c.u64, reference: c.or(c.string, "") })],
  ["pay_request", c.strict({ request: PaymentRequestId, token: TokenId, from: WalletId, to: WalletId, amount: Amount })],
  ["cancel_request", c.strict({ request: PaymentRequestId })],
  ["expire_request", c.strict({ request: PaymentRequestId })],
  ["open_books", c.strict({ token: TokenId, time_zone: c.string, default_category: c.string })],
  ["define_category", c.strict({ token: TokenId, category: c.string, normal_side: Side })],
  ["classify", c.strict({ token: TokenId, wallet: WalletId, category: c.string, since: c.option(Date) })],
  ["value_date", c.strict({ date: Date })],
  ["import_entries", c.strict({ token: TokenId, wallet: WalletId, entries: c.list(ImportedEntry) })],
  ["set_interbank_terms", c.strict({ token: TokenId, other: TokenId, terms: InterbankTerms })],
  ["interbank_transfer", c.strict({ token: TokenId, from: WalletId, payee_token: TokenId, to: WalletId, amount: Amount, reference: c.or(c.string, "") })],
  ["net_interbank", c.strict({ token: TokenId, settlement_token: TokenId })],
  ["confirm_settlement", c.strict({ token: TokenId, other: TokenId, settled: Amount })]);

/** The signed part of a transaction. */
export type TransactionBody = { version: number; chain: ChainId; author: UserId; valid_until_ms: number; salt: bigint; operations: Operation[]; idempotency_key: string | null };
export const TransactionBody: c.Codec<TransactionBody> = c.strict({ version: c.u8, chain: ChainId, author: UserId, valid_until_ms: c.u64, salt: c.wide_u64, operations: c.list(Operation), idempotency_key: c.option(c.string) });

/** What a passkey has signed, and its public key. */
export type Assertion = { point: string; authenticator_data: string; client_data: string };
export const Assertion: c.Codec<Assertion> = c.strict({ point: c.fixed(33), authenticator_data: c.bytes, client_data: c.bytes });

/** A signature over a transaction id by the key at index `key` of the author's `Access`. */
export type KeySignature = { key: number; assertion: Assertion | null; signature: string };
export const KeySignature: c.Codec<KeySignature> = c.strict({ key: c.u8, assertion: c.option(Assertion), signature: c.fixed(64) });

/** A body with its author's signatures. */
export type SignedTransaction = { body: TransactionBody; signatures: KeySignature[] };
export const SignedTransaction: c.Codec<SignedTransaction> = c.strict({ body: TransactionBody, signatures: c.list(KeySignature) });

/** The Ethereum hard fork whose rules contracts follow. */
export type EvmVersion = "osaka";
export const EvmVersion: c.Codec<EvmVersion> = c.union(["osaka", null]);

/** The rules of a ledger that runs contracts. */
export type ContractRules = { chain_id: number; version: EvmVersion; gas_limit: number; open_deployment: boolean; deployers: Address[] };
export const ContractRules: c.Codec<ContractRules> = c.strict({ chain_id: c.u64, version: EvmVersion, gas_limit: c.u64, open_deployment: c.bool, deployers: c.or(c.list(Address), []) });

/** Rules that are fixed for the lifetime of the ledger. */
export type Rules = { replay_window_ms: number; idempotency_window_ms: number; open_registration: boolean; open_tokens: boolean; operators: string[]; quotas: Quotas; contracts: ContractRules | null };
export const Rules: c.Codec<Rules> = c.strict({ replay_window_ms: c.u64, idempotency_window_ms: c.or(c.u64, 86400000), open_registration: c.bool, open_tokens: c.bool, operators: c.list(c.string), quotas: Quotas, contracts: c.option(ContractRules) });

/** The addresses and transport key of a voter, and the attestor of its sentinel. */
export type VoterEndpoint = { key: string; address: string; api: string; attestor: Attestor | null };
export const VoterEndpoint: c.Codec<VoterEndpoint> = c.strict({ key: c.fixed(32), address: c.string, api: c.string, attestor: c.option(Attestor) });

/** A voter of the genesis membership. */
export type Voter = { name: string; key: string; kind: MemberKind; endpoint: VoterEndpoint | null };
export const Voter: c.Codec<Voter> = c.strict({ name: c.string, key: c.fixed(32), kind: c.or(MemberKind, "executor"), endpoint: c.option(VoterEndpoint) });

/** The governance settings of the cluster. */
export type Cluster = { governors: string[]; threshold: number; measurements: Measurement[]; finality: FinalityMode; floor: Quorum | null; copies: number | null };
export const Cluster: c.Codec<Cluster> = c.strict({ governors: c.or(c.list(c.string), []), threshold: c.or(c.u8, 0), measurements: c.or(c.list(Measurement), []), finality: c.or(FinalityMode, "majority"), floor: c.option(Quorum), copies: c.option(c.u16) });

/** A user created by the genesis. */
export type GenesisUser = { name: string; access: Access };
export const GenesisUser: c.Codec<GenesisUser> = c.strict({ name: c.string, access: Access });

/** A token created by the genesis. Tokens are numbered from 1 in file order. */
export type GenesisToken = { symbol: string; name: string; decimals: number; issuer: string; policy: Policy };
export const GenesisToken: c.Codec<GenesisToken> = c.strict({ symbol: c.string, name: c.string, decimals: c.u8, issuer: c.string, policy: c.or(Policy, {"allow_list":false,"classes":[],"credit":false,"fee":null,"floors":false,"freezable":false,"limits_per_user":false,"notice_ms":0,"reversal":null,"seizable":false,"supply_cap":null}) });

/** A wallet created by the genesis, with its initial balances. */
export type GenesisWallet = { owner: string; number: bigint; balances: { [key: string]: Amount } };
export const GenesisWallet: c.Codec<GenesisWallet> = c.strict({ owner: c.string, number: c.or(c.wide_u64, "0"), balances: c.or(c.map(Amount), {}) });

/** The initial state of a ledger and its rules. */
export type Genesis = { version: number; name: string; time_ms: number; rules: Rules; voters: Voter[]; cluster: Cluster; users: GenesisUser[]; tokens: GenesisToken[]; wallets: GenesisWallet[] };
export const Genesis: c.Codec<Genesis> = c.strict({ version: c.u8, name: c.string, time_ms: c.u64, rules: Rules, voters: c.list(Voter), cluster: c.or(Cluster, {"finality":"majority","governors":[],"measurements":[],"threshold":0}), users: c.list(GenesisUser), tokens: c.list(GenesisToken), wallets: c.list(GenesisWallet) });

/** A header and the quorum certificate that made it final. */
export type SignedHeader = { header: Header; certificate: Certificate };
export const SignedHeader: c.Codec<SignedHeader> = c.struct({ header: Header, certificate: Certificate });

/** A receipt and its Merkle path to the receipts root of a header. */
export type ProvenReceipt = { receipt: Receipt; position: number; path: Hash[] };
export const ProvenReceipt: c.Codec<ProvenReceipt> = c.struct({ receipt: Receipt, position: c.u32, path: c.list(Hash) });

/** Proof of the next epoch's membership: its row was created in a block that the previous epoch's voters certified. */
export type MembershipProof = { at: SignedHeader; membership: Membership; index: number; path: Hash[]; receipt: ProvenReceipt };
export const MembershipProof: c.Codec<MembershipProof> = c.struct({ at: SignedHeader, membership: Membership, index: c.u32, path: c.list(Hash), receipt: ProvenReceipt });

/** The location of a leaf and the sibling digests on its path to the state root. */
export type StatePath = { table: Table; partition: number; slot: number; leaves: number; siblings: Hash[]; partitions: Hash[] };
export const StatePath: c.Codec<StatePath> = c.struct({ table: Table, partition: c.u16, slot: c.u32, leaves: c.u64, siblings: c.list(Hash), partitions: c.list(Hash) });

/** A row and its Merkle path to the state root. Its leaf is (record key, `next`, record hash). */
export type ProvenRow = { record: Record; next: RowKey; path: StatePath };
export const ProvenRow: c.Codec<ProvenRow> = c.struct({ record: Record, next: RowKey, path: StatePath });

/** Proof that a record is the current version of its row. */
export type StateProof = { at: SignedHeader; row: ProvenRow };
export const StateProof: c.Codec<StateProof> = c.struct({ at: SignedHeader, row: ProvenRow });

/** A leaf that hides the hash of its row. */
export type BlindedLeaf = { key: RowKey; next: RowKey; blinded_row: Hash };
export const BlindedLeaf: c.Codec<BlindedLeaf> = c.struct({ key: RowKey, next: RowKey, blinded_row: Hash });

/** A leaf, without its row, and its Merkle path to the state root. */
export type ProvenLeaf = { leaf: BlindedLeaf; path: StatePath };
export const ProvenLeaf: c.Codec<ProvenLeaf> = c.struct({ leaf: BlindedLeaf, path: StatePath });

/** Non-inclusion proof: no row of the table has the key. */
export type AbsenceProof = { at: SignedHeader; table: Table; key: RowKey; low: ProvenLeaf };
export const AbsenceProof: c.Codec<AbsenceProof> = c.struct({ at: SignedHeader, table: Table, key: RowKey, low: ProvenLeaf });

/** Completeness proof for the rows with `from ≤ key ≤ to`, within one partition. */
export type RangeProof = { at: SignedHeader; table: Table; from: RowKey; to: RowKey; low: ProvenLeaf; rows: ProvenRow[] };
export const RangeProof: c.Codec<RangeProof> = c.struct({ at: SignedHeader, table: Table, from: RowKey, to: RowKey, low: ProvenLeaf, rows: c.list(ProvenRow) });

/** An inclusive range of token ids. */
export type TokenRange = { first: TokenId; last: TokenId };
export const TokenRange: c.Codec<TokenRange> = c.struct({ first: TokenId, last: TokenId });

/** Proof of a wallet and all its balances in a range of tokens. For a wallet that does not exist, see `AbsenceProof`. */
export type WalletProof = { at: SignedHeader; wallet: ProvenRow; tokens: TokenRange; low: ProvenLeaf; states: ProvenRow[] };
export const WalletProof: c.Codec<WalletProof> = c.struct({ at: SignedHeader, wallet: ProvenRow, tokens: TokenRange, low: ProvenLeaf, states: c.list(ProvenRow) });

/** A signed transaction, its record, and the Merkle path to the transactions root of a header. */
export type ProvenTransaction = { signed: SignedTransaction; record: TransactionRecord; path: Hash[] };
export const ProvenTransaction: c.Codec<ProvenTransaction> = c.struct({ signed: SignedTransaction, record: TransactionRecord, path: c.list(Hash) });

/** Proof that a record version, current or not, was created in a block. */
export type VersionProof = { at: SignedHeader; record: Record; index: number; path: Hash[]; receipt: ProvenReceipt; transaction: ProvenTransaction | null };
export const VersionProof: c.Codec<VersionProof> = c.struct({ at: SignedHeader, record: Record, index: c.u32, path: c.list(Hash), receipt: ProvenReceipt, transaction: c.option(ProvenTransaction) });

/** Proof that a transaction is in a block, with its result. */
export type TransactionProof = { at: SignedHeader; transaction: ProvenTransaction; receipt: ProvenReceipt };
export const TransactionProof: c.Codec<TransactionProof> = c.struct({ at: SignedHeader, transaction: ProvenTransaction, receipt: ProvenReceipt });

/** A later final header, with proof that its history contains an earlier header. */
export type LaterHeader = { at: SignedHeader; path: Hash[] };
export const LaterHeader: c.Codec<LaterHeader> = c.struct({ at: SignedHeader, path: c.list(Hash) });

/** Proof that a block is final and, optionally, part of a later header's history. */
export type BlockProof = { at: SignedHeader; within: LaterHeader | null };
export const BlockProof: c.Codec<BlockProof> = c.struct({ at: SignedHeader, within: c.option(LaterHeader) });

/** Consistency proof: the ledger at the later header is an append-only extension of the ledger at the earlier header. */
export type ExtendsProof = { earlier: SignedHeader; later: LaterHeader; consistency: Hash[] };
export const ExtendsProof: c.Codec<ExtendsProof> = c.struct({ earlier: SignedHeader, later: LaterHeader, consistency: c.list(Hash) });

/** Proof that a transaction is in the ledger and was reversed, or was followed by a reversal's clawback. */
export type ReversalProof = { original: TransactionProof; reversal: StateProof; action: StateProof };
export const ReversalProof: c.Codec<ReversalProof> = c.struct({ original: TransactionProof, reversal: StateProof, action: StateProof });

/** A selection of rows of a user-defined table by primary key values. */
export type PrimaryKeyFilter = { key: Value[] } | { between: [Value[], Value[]] };
export const PrimaryKeyFilter: c.Codec<PrimaryKeyFilter> = c.union(["key", c.list(Value)], ["between", c.tuple(c.list(Value), c.list(Value))]);

/** Completeness proof for the rows of a table with `from ≤ key ≤ to`, within one partition. */
export type ProvenRange = { table: Table; from: RowKey; to: RowKey; filter: PrimaryKeyFilter | null; low: ProvenLeaf; rows: ProvenRow[] };
export const ProvenRange: c.Codec<ProvenRange> = c.struct({ table: Table, from: RowKey, to: RowKey, filter: c.option(PrimaryKeyFilter), low: ProvenLeaf, rows: c.list(ProvenRow) });

/** Completeness proofs for several ranges at the same header. */
export type RangesProof = { at: SignedHeader; ranges: ProvenRange[] };
export const RangesProof: c.Codec<RangesProof> = c.struct({ at: SignedHeader, ranges: c.list(ProvenRange) });

/** The proof of the last version in a `StatementProof`. */
export type StatementAnchor =
  | ({ kind: "state" } & StateProof)
  | ({ kind: "absence" } & AbsenceProof)
  | ({ kind: "version" } & VersionProof);
export const StatementAnchor: c.Codec<StatementAnchor> = c.tagged("kind",
  ["state", StateProof],
  ["absence", AbsenceProof],
  ["version", VersionProof]);

/** A posting with its number in its transaction. */
export type NumberedPosting = { number: number; posting: Posting };
export const NumberedPosting: c.Codec<NumberedPosting> = c.struct({ number: c.u32, posting: Posting });

/** The postings of one transaction that touch one wallet state. The state's new version holds the hash of this value. */
export type StateJournal = { transaction: TransactionId; height: number; position: number; time_ms: number; postings: NumberedPosting[] };
export const StateJournal: c.Codec<StateJournal> = c.struct({ transaction: TransactionId, height: c.u64, position: c.u32, time_ms: c.u64, postings: c.list(NumberedPosting) });

/** A version of a wallet state, with the postings that led to it. */
export type StatementVersion = { state: WalletStateRecord; journal: StateJournal };
export const StatementVersion: c.Codec<StatementVersion> = c.struct({ state: WalletStateRecord, journal: StateJournal });

/** Proof of a statement, or of one page of it. */
export type StatementProof = { wallet: WalletId; token: TokenId; from_ms: number; to_ms: number; after: number | null; anchor: StatementAnchor; versions: StatementVersion[] };
export const StatementProof: c.Codec<StatementProof> = c.struct({ wallet: WalletId, token: TokenId, from_ms: c.u64, to_ms: c.u64, after: c.option(c.u64), anchor: StatementAnchor, versions: c.list(StatementVersion) });

/** A proof that can be verified from a genesis and the memberships derived from it. The binary format is `ProofBundle`, and the file format is `crate::ProofFile`. */
export type Proof =
  | ({ kind: "state" } & StateProof)
  | ({ kind: "absence" } & AbsenceProof)
  | ({ kind: "range" } & RangeProof)
  | ({ kind: "wallet" } & WalletProof)
  | ({ kind: "version" } & VersionProof)
  | ({ kind: "transaction" } & TransactionProof)
  | ({ kind: "block" } & BlockProof)
  | ({ kind: "extends" } & ExtendsProof)
  | ({ kind: "reversal" } & ReversalProof)
  | ({ kind: "ranges" } & RangesProof)
  | ({ kind: "statement" } & StatementProof);
export const Proof: c.Codec<Proof> = c.tagged("kind",
  ["state", StateProof],
  ["absence", AbsenceProof],
  ["range", RangeProof],
  ["wallet", WalletProof],
  ["version", VersionProof],
  ["transaction", TransactionProof],
  ["block", BlockProof],
  ["extends", ExtendsProof],
  ["reversal", ReversalProof],
  ["ranges", RangesProof],
  ["statement", StatementProof]);

/** A proof with the chain of memberships from the genesis to the voters who signed it. Its Borsh encoding is the binary proof format. */
export type ProofBundle = { memberships: MembershipProof[]; proof: Proof };
export const ProofBundle: c.Codec<ProofBundle> = c.struct({ memberships: c.or(c.list(MembershipProof), []), proof: Proof });

/** Proof that one header is in the history of another. It connects a proof to a trusted header. */
export type HistoryLink = { earlier: Header; later: Header; path: Hash[] };
export const HistoryLink: c.Codec<HistoryLink> = c.struct({ earlier: Header, later: Header, path: c.list(Hash) });

/** A proof and the ledger that it belongs to. */
export type ProofFile = { kanjo_proof: number; chain: ChainId; memberships: MembershipProof[]; history_links: HistoryLink[]; proof: Proof };
export const ProofFile: c.Codec<ProofFile> = c.struct({ kanjo_proof: c.u32, chain: ChainId, memberships: c.or(c.list(MembershipProof), []), history_links: c.or(c.list(HistoryLink), []), proof: Proof });

/** A header that is trusted without signatures: a checkpoint. */
export type TrustedHeader = { hash: Hash; height?: number | null };
export const TrustedHeader: c.Codec<TrustedHeader> = c.strict({ hash: Hash, height: c.option(c.u64) });

/** A limit on the age of a statement. */
export type MaxAge = { now_ms: number; age_ms: number };
export const MaxAge: c.Codec<MaxAge> = c.strict({ now_ms: c.u64, age_ms: c.u64 });

/** A question that a statement may answer. */
export type Subject =
  | { kind: "wallet"; wallet: WalletId }
  | { kind: "wallet_page"; wallet: WalletId; from: TokenId }
  | { kind: "about_wallet"; wallet: WalletId }
  | { kind: "row"; table: Table; key: RowKey }
  | { kind: "version"; table: Table; key: RowKey; version: number }
  | { kind: "range"; table: Table; from: RowKey; to: RowKey }
  | { kind: "transaction"; id: TransactionId }
  | { kind: "block"; height: number }
  | { kind: "extends"; from: number; to: number }
  | { kind: "statement"; wallet: WalletId; token: TokenId; from_ms: number; to_ms: number }
  | { kind: "statement_page"; wallet: WalletId; token: TokenId; from_ms: number; to_ms: number; after?: number | null };
export const Subject: c.Codec<Subject> = c.tagged("kind",
  ["wallet", c.strict({ wallet: WalletId })],
  ["wallet_page", c.strict({ wallet: WalletId, from: TokenId })],
  ["about_wallet", c.strict({ wallet: WalletId })],
  ["row", c.strict({ table: Table, key: RowKey })],
  ["version", c.strict({ table: Table, key: RowKey, version: c.u64 })],
  ["range", c.strict({ table: Table, from: RowKey, to: RowKey })],
  ["transaction", c.strict({ id: TransactionId })],
  ["block", c.strict({ height: c.u64 })],
  ["extends", c.strict({ from: c.u64, to: c.u64 })],
  ["statement", c.strict({ wallet: WalletId, token: TokenId, from_ms: c.u64, to_ms: c.u64 })],
  ["statement_page", c.strict({ wallet: WalletId, token: TokenId, from_ms: c.u64, to_ms: c.u64, after: c.option(c.u64) })]);

/** The verifier's demands. The default requires the quorum floor of the genesis of every link. */
export type TrustPolicy = { min_signers?: number | null; min_executors?: number | null; trusted_header?: TrustedHeader | null; max_age?: MaxAge | null; subject?: Subject | null };
export const TrustPolicy: c.Codec<TrustPolicy> = c.strict({ min_signers: c.option(c.u16), min_executors: c.option(c.u16), trusted_header: c.option(TrustedHeader), max_age: c.option(MaxAge), subject: c.option(Subject) });

/** The outcome of one submitted transaction. */
export type SubmitOutcome =
  | { outcome: "recorded"; id: TransactionId; height: number; position: number; result: ResultCode; failed_operation: number | null; replayed: boolean }
  | { outcome: "refused"; refusal: Refusal; field: string };
export const SubmitOutcome: c.Codec<SubmitOutcome> = c.tagged("outcome",
  ["recorded", c.struct({ id: TransactionId, height: c.u64, position: c.u32, result: ResultCode, failed_operation: c.option(c.u32), replayed: c.bool })],
  ["refused", c.struct({ refusal: Refusal, field: c.string })]);

/** A place in the sequence of events: `HEIGHT-POSITION-PART` for an event, or `HEIGHT` for the end of a block. `0` is before the first event. After a restore, new ids end in `@TIMELINE`. */
export type EventId = string;
export const EventId: c.Codec<EventId> = c.eventId;

/** An error, as RFC 9457 defines it. Programs should decide by `code`. */
export type ProblemDetails = {
  /** The entry for the code on the server's reference page. */
  type: string;
  /** The code in words. */
  title: string;
  /** The HTTP status. */
  status: number;
  /** What was wrong and what to do, for a human reader. */
  detail: string;
  /** The stable error code. */
  code: string;
  /** The parameter, header or JSON field at fault. */
  field: string | null;
  /** The position of the fault in an SQL statement, in characters, starting at 1. */
  position: number | null;
  /** The outcome of a transaction that was recorded but failed. */
  outcome: SubmitOutcome | null;
  /** The transaction whose outcome is unknown. */
  transaction_id: TransactionId | null;
  /** With `ledger_restored`: the last block that the client is known to share with the ledger. */
  common_height: number | null;
  /** With `ledger_restored`: the event id of the end of that block. */
  resume_after: EventId | null;
};
export const ProblemDetails: c.Codec<ProblemDetails> = c.struct({ type: c.string, title: c.string, status: c.u16, detail: c.string, code: c.string, field: c.option(c.string), position: c.option(c.u32), outcome: c.option(SubmitOutcome), transaction_id: c.option(TransactionId), common_height: c.option(c.u64), resume_after: c.option(EventId) });

/** The kind of a `Created` item. */
export type ItemKind = "user" | "wallet" | "pending" | "bundle" | "schedule" | "action" | "order" | "payment_request";
export const ItemKind: c.Codec<ItemKind> = c.union(["user", null], ["wallet", null], ["pending", null], ["bundle", null], ["schedule", null], ["action", null], ["order", null], ["payment_request", null]);

/** An item that an operation created. */
export type Created = {
  /** Zero-based index of the operation. */
  operation: number;
  /** The kind of item. */
  kind: ItemKind;
  /** The item's id, such as `kjp1…` for a hold. */
  id: string;
};
export const Created: c.Codec<Created> = c.struct({ operation: c.u32, kind: ItemKind, id: c.string });

/** The outcomes of a batch of transactions, in submission order. */
export type BatchSubmitResponse = {
  /** One outcome per transaction. */
  outcomes: SubmitOutcome[];
};
export const BatchSubmitResponse: c.Codec<BatchSubmitResponse> = c.struct({ outcomes: c.list(SubmitOutcome) });

/** The number of rows in each table. */
export type RowCounts = {
  /** Rows in `users`. */
  users: number;
  /** Rows in `wallets`. */
  wallets: number;
  /** Rows in `tokens`. */
  tokens: number;
  /** Rows in `wallet_states` (current versions only). */
  wallet_states: number;
  /** Rows in each auxiliary table, by table name (`pending_payments`, `bundles`, …). */
  auxiliary: { [key: string]: number };
};
export const RowCounts: c.Codec<RowCounts> = c.struct({ users: c.u64, wallets: c.u64, tokens: c.u64, wallet_states: c.u64, auxiliary: c.or(c.map(c.u64), {}) });

/** A condition that needs an operator's attention if it lasts. */
export type Problem = {
  /** Stable name of the condition. */
  code: string;
  /** Human-readable description. */
  message: string;
};
export const Problem: c.Codec<Problem> = c.struct({ code: c.string, message: c.string });

/** A node's clocks, in milliseconds since 1970-01-01 UTC. */
export type ClockStatus = {
  /** The ledger clock, which dates blocks and judges `valid_until_ms`. */
  time_ms: number;
  /** The machine's wall clock. */
  system_time_ms: number;
  /** `jumped`, `unconfirmed`, `no_majority` or `behind_ledger`. Only with `jumped` does the node still make blocks. */
  alert: Problem | null;
};
export const ClockStatus: c.Codec<ClockStatus> = c.struct({ time_ms: c.u64, system_time_ms: c.u64, alert: c.option(Problem) });

/** A restore of the ledger, after which blocks may have been lost. */
export type Restore = {
  /** The timeline that it started. The number is its time, in milliseconds since 1970-01-01 UTC. */
  timeline: number;
  /** The last block that it kept. */
  height: number;
};
export const Restore: c.Codec<Restore> = c.struct({ timeline: c.u64, height: c.u64 });

/** The status of the node and its ledger. */
export type Status = {
  /** Version of the node software. */
  version: string;
  /** Version of the genesis. A client that reads another version must not use this node. */
  genesis_version: number;
  /** Name of the ledger. */
  ledger: string;
  /** Chain id. */
  chain: ChainId;
  /** Height of the latest final block. */
  height: number;
  /** Header hash of that block. */
  header_hash: Hash;
  /** Time of that block, in milliseconds since 1970-01-01 UTC. */
  time_ms: number;
  /** Number of transactions in all final blocks, including failed ones. */
  transactions: number;
  /** Row counts of all tables, including rows from blocks that are not final yet. */
  rows: RowCounts;
  /** Replay window: how far `valid_until_ms` may lie in the future, in milliseconds. */
  replay_window_ms: number;
  /** `running`, `storage_full`, or `stopped` after a disk error. */
  state: string;
  /** The reason why the node is not ready, if it is not. `height` may then be out of date. */
  not_ready: Problem | null;
  /** The node's clocks. */
  clock: ClockStatus;
  /** The current timeline: 0 unless the ledger has been restored. */
  timeline: number;
  /** The restores that led to it, oldest first. */
  restores: Restore[];
};
export const Status: c.Codec<Status> = c.struct({ version: c.string, genesis_version: c.u8, ledger: c.string, chain: ChainId, height: c.u64, header_hash: Hash, time_ms: c.u64, transactions: c.u64, rows: RowCounts, replay_window_ms: c.u64, state: c.string, not_ready: c.option(Problem), clock: ClockStatus, timeline: c.u64, restores: c.list(Restore) });

/** The holders of one role of a token. */
export type AuthorityView = {
  /** The role. */
  role: Role;
  /** Holders in ascending order of id. Defaults to the issuer alone. */
  holders: UserId[];
  /** Number of holders who must approve an action. */
  threshold: number;
};
export const AuthorityView: c.Codec<AuthorityView> = c.struct({ role: Role, holders: c.list(UserId), threshold: c.u8 });

/** A token. */
export type TokenView = {
  /** Token id. */
  id: TokenId;
  /** Short unique name. */
  symbol: string;
  /** Long name. */
  name: string;
  /** Decimal places. */
  decimals: number;
  /** The user who issues and redeems the token. */
  issuer: UserId;
  /** Total ever issued, in the smallest unit. */
  issued: Amount;
  /** Total ever redeemed, in the smallest unit. */
  redeemed: Amount;
  /** Amount in circulation: issued − redeemed, which equals the sum of all balances and holds minus overdrafts. */
  supply: Amount;
  /** The policy currently in force. */
  policy: Policy;
  /** The policy that the token was created with. No later policy may be stricter for holders. */
  charter: Policy;
  /** A policy that has been announced but is not in force yet. */
  scheduled_policy: ScheduledPolicy | null;
  /** The holders of each of the token's six roles, in role order. */
  authorities: AuthorityView[];
  /** The active freeze of the whole token, if any. */
  frozen: Freeze | null;
};
export const TokenView: c.Codec<TokenView> = c.struct({ id: TokenId, symbol: c.string, name: c.string, decimals: c.u8, issuer: UserId, issued: Amount, redeemed: Amount, supply: Amount, policy: c.or(Policy, {"allow_list":false,"classes":[],"credit":false,"fee":null,"floors":false,"freezable":false,"limits_per_user":false,"notice_ms":0,"reversal":null,"seizable":false,"supply_cap":null}), charter: c.or(Policy, {"allow_list":false,"classes":[],"credit":false,"fee":null,"floors":false,"freezable":false,"limits_per_user":false,"notice_ms":0,"reversal":null,"seizable":false,"supply_cap":null}), scheduled_policy: c.option(ScheduledPolicy), authorities: c.or(c.list(AuthorityView), []), frozen: c.option(Freeze) });

/** A record version with its hash and its location in the ledger. */
export type RecordView = {
  /** Hash of the record. */
  hash: Hash;
  /** The record. */
  record: Record;
  /** Height of the block that created this version. */
  height: number;
  /** Position in the block of the transaction that created this version. */
  position: number;
  /** Time of the block, in milliseconds since 1970-01-01 UTC. */
  time_ms: number;
  /** Id of the transaction (the chain id for records of the genesis). */
  transaction_id: TransactionId;
};
export const RecordView: c.Codec<RecordView> = c.struct({ hash: Hash, record: Record, height: c.u64, position: c.u32, time_ms: c.u64, transaction_id: TransactionId });

/** What an application has recorded about a user or wallet. */
export type LabelView = {
  /** The user who set the label. External ids are unique among that user's labels. */
  namespace: UserId;
  /** The id in that user's own systems, such as a customer number. */
  external_id: string | null;
  /** The category. */
  category: string | null;
  /** Free-form pairs. */
  metadata: { [key: string]: string };
};
export const LabelView: c.Codec<LabelView> = c.struct({ namespace: UserId, external_id: c.option(c.string), category: c.option(c.string), metadata: c.map(c.string) });

/** A user's usage and limits, each by resource. */
export type QuotasView = {
  /** The current usage. */
  used: Quotas;
  /** The limits in force: those that an operator set, and otherwise those of the genesis. */
  limits: Quotas;
};
export const QuotasView: c.Codec<QuotasView> = c.struct({ used: Quotas, limits: Quotas });

/** A user. */
export type UserView = {
  /** User id. */
  id: UserId;
  /** The user's current record. */
  current: RecordView;
  /** The user's label, if any. */
  label: LabelView | null;
  /** The user's wallets in ascending order of id; at most `PAGE_MAX`. */
  wallets: WalletId[];
  /** The user's usage and limits; absent for an operator, who has none. */
  quotas: QuotasView | null;
  /** The suspension in force, if any. */
  suspension: SuspensionRecord | null;
};
export const UserView: c.Codec<UserView> = c.struct({ id: UserId, current: RecordView, label: c.option(LabelView), wallets: c.list(WalletId), quotas: c.option(QuotasView), suspension: c.option(SuspensionRecord) });

/** A user in a listing. */
export type UserSummary = {
  /** User id. */
  id: UserId;
  /** The user who registered this one. */
  sponsor: UserId;
  /** The user's label, if any. */
  label: LabelView | null;
  /** The user's keys. */
  access: Access;
  /** The version of the user's record: 1, plus the number of times that its keys were replaced. */
  version: number;
};
export const UserSummary: c.Codec<UserSummary> = c.struct({ id: UserId, sponsor: UserId, label: c.option(LabelView), access: Access, version: c.u64 });

/** A page of users. */
export type UserPage = {
  /** The users. A page can be short or empty although later ones are not. */
  users: UserSummary[];
  /** Pass as `cursor`, with the same filters, to get the next page; null on the last page. */
  next_cursor: string | null;
};
export const UserPage: c.Codec<UserPage> = c.struct({ users: c.list(UserSummary), next_cursor: c.option(c.string) });

/** What a phone needs to sign in. */
export type SignInView = {
  /** The genesis, whose hash a session signs. */
  genesis: Genesis;
  /** The node's clock, in milliseconds since 1970-01-01 UTC. */
  time_ms: number;
  /** Whether the node registers strangers. */
  offers_sign_up: boolean;
};
export const SignInView: c.Codec<SignInView> = c.struct({ genesis: Genesis, time_ms: c.u64, offers_sign_up: c.bool });

/** A registered user. */
export type SignUpView = {
  /** The user. */
  user: UserId;
  /** Its wallet number 0. */
  wallet: WalletId;
};
export const SignUpView: c.Codec<SignUpView> = c.struct({ user: UserId, wallet: WalletId });

/** A wallet in a listing. */
export type WalletSummary = {
  /** Wallet id. */
  id: WalletId;
  /** The user who owns the wallet. */
  owner: UserId;
  /** The wallet's label, if any. */
  label: LabelView | null;
  /** Whether the wallet is closed. */
  closed: boolean;
};
export const WalletSummary: c.Codec<WalletSummary> = c.struct({ id: WalletId, owner: UserId, label: c.option(LabelView), closed: c.bool });

/** A page of wallets. */
export type WalletPage = {
  /** The wallets. A page can be short or empty although later ones are not. */
  wallets: WalletSummary[];
  /** Pass as `cursor`, with the same filters, to get the next page; null on the last page. */
  next_cursor: string | null;
};
export const WalletPage: c.Codec<WalletPage> = c.struct({ wallets: c.list(WalletSummary), next_cursor: c.option(c.string) });

/** An amount with a sign, from −(2¹²⁸ − 1) to 2¹²⁸ − 1: a balance less an overdraft, or a change. The JSON form is a string of decimal digits, after a `-` if it is negative. */
export type SignedAmount = bigint;
export const SignedAmount: c.Codec<SignedAmount> = c.signedAmount;

/** What a freeze applies to. */
export type FreezeScope = "wallet" | "user" | "token";
export const FreezeScope: c.Codec<FreezeScope> = c.union(["wallet", null], ["user", null], ["token", null]);

/** A freeze that is in force on a balance. */
export type FreezeView = {
  /** What is frozen. */
  scope: FreezeScope;
  /** The payments that are blocked. */
  direction: Direction;
  /** The last time at which it applies, in milliseconds since 1970-01-01 UTC; null until it is lifted. */
  until_ms: number | null;
};
export const FreezeView: c.Codec<FreezeView> = c.struct({ scope: FreezeScope, direction: Direction, until_ms: c.option(c.u64) });

/** The terms that the approver set for a wallet in one token. */
export type TermsView = {
  /** Whether the wallet may receive payments if the token has an allow-list. */
  approved: boolean;
  /** The wallet's class. */
  class: number;
  /** Credit limit: the maximum overdraft. */
  credit: Amount;
  /** Minimum balance that must remain in the wallet. */
  floor: Amount;
};
export const TermsView: c.Codec<TermsView> = c.struct({ approved: c.bool, class: c.u8, credit: Amount, floor: Amount });

/** A category of the chart. */
export type CategoryView = {
  /** The category with all its levels. */
  category: string;
  /** The side on which its balances normally are. */
  normal_side: Side;
};
export const CategoryView: c.Codec<CategoryView> = c.struct({ category: c.string, normal_side: Side });

/** A wallet's balance in one token. */
export type BalanceView = {
  /** Token id. */
  token: TokenId;
  /** Token symbol. */
  symbol: string;
  /** Decimal places of the token. */
  decimals: number;
  /** Balance in the token's smallest unit. It can be spent subject to the floor and any freezes. */
  balance: Amount;
  /** Amount on hold; not included in the balance. */
  reserved: Amount;
  /** Amount by which the wallet is overdrawn. If this is positive, the balance is zero. */
  overdraft: Amount;
  /** The booked balance, as on a statement: the balance and the amount on hold, less the overdraft. */
  booked: SignedAmount;
  /** Sum of the open claims that the wallet owes. */
  claims: Amount;
  /** Maximum that the wallet could pay now, ignoring freezes and limits: the balance above the floor plus the remaining credit. Zero while the wallet owes claims. */
  available: Amount;
  /** Direction of the payments that active freezes of the wallet, its owner or the token block. */
  frozen: Direction | null;
  /** Those freezes, each with its end. */
  freezes: FreezeView[];
  /** The terms that the approver set for this wallet, if any. */
  terms: TermsView | null;
  /** The wallet's category in the token's chart, if it is classified. If its normal side is debit, `overdraft` is its ordinary balance, and it can pay more than is `available`. */
  category: CategoryView | null;
  /** Version of the wallet state. */
  version: number;
  /** Hash of the wallet state. */
  state: Hash;
};
export const BalanceView: c.Codec<BalanceView> = c.struct({ token: TokenId, symbol: c.string, decimals: c.u8, balance: Amount, reserved: c.or(Amount, "0"), overdraft: c.or(Amount, "0"), booked: SignedAmount, claims: c.or(Amount, "0"), available: c.or(Amount, "0"), frozen: c.option(Direction), freezes: c.list(FreezeView), terms: c.option(TermsView), category: c.option(CategoryView), version: c.u64, state: Hash });

/** A wallet and its balances. */
export type WalletView = {
  /** Wallet id. */
  id: WalletId;
  /** The user who owns the wallet. */
  owner: UserId;
  /** Hash of the wallet's record. */
  record: Hash;
  /** The wallet's label, if any. */
  label: LabelView | null;
  /** Whether the wallet is closed. */
  closed: boolean;
  /** Balances, in ascending order of token id. A response has at most `PAGE_MAX`. */
  balances: BalanceView[];
  /** If the wallet has further balances, pass this as `from_token` to get them. */
  next_token: TokenId | null;
  /** The response reflects at least this block height. */
  height: number;
};
export const WalletView: c.Codec<WalletView> = c.struct({ id: WalletId, owner: UserId, record: Hash, label: c.option(LabelView), closed: c.bool, balances: c.list(BalanceView), next_token: c.option(TokenId), height: c.u64 });

/** The kind of an account. */
export type AccountKind = "balance" | "reserved" | "issuance" | "netting" | "clearing" | "interbank";
export const AccountKind: c.Codec<AccountKind> = c.union(["balance", null], ["reserved", null], ["issuance", null], ["netting", null], ["clearing", null], ["interbank", null]);

/** The label that a transaction gave to one of its operations. */
export type OperationLabel = {
  /** The transaction's author, among whose payments the external id is unique. */
  namespace: UserId;
  /** The payment's id in the author's own system. */
  external_id: string | null;
  /** The category. */
  category: string | null;
  /** The metadata. */
  metadata: { [key: string]: string };
};
export const OperationLabel: c.Codec<OperationLabel> = c.struct({ namespace: UserId, external_id: c.option(c.string), category: c.option(c.string), metadata: c.map(c.string) });

/** One side of a posting. `height`, `position`, `posting` and `direction` identify it. */
export type JournalEntry = {
  /** Id of the transaction; the chain id for a balance of the genesis. */
  transaction_id: TransactionId;
  /** Height of the block. */
  height: number;
  /** Position of the transaction in the block. */
  position: number;
  /** Zero-based index of the operation. */
  operation: number;
  /** Zero-based number of the posting in the transaction. */
  posting: number;
  /** Time of the block, in milliseconds since 1970-01-01 UTC. */
  time_ms: number;
  /** The date for which the entry counts. Unless it was back-dated, that is the date of `time_ms`: in the time zone of the token's books, or else of the statement, or else in UTC. */
  value_date: string;
  /** The wallet; null unless the account is `balance` or `reserved`. */
  wallet: WalletId | null;
  /** Token id. */
  token: TokenId;
  /** Token symbol. */
  symbol: string;
  /** Decimal places of the token. */
  decimals: number;
  /** The account that changed. */
  account: AccountKind;
  /** `debit` if money left the account, `credit` if it arrived. */
  direction: Side;
  /** The amount; never zero. */
  amount: Amount;
  /** The rule that moved the money. */
  kind: PostingKind;
  /** The other side: a wallet id, a netting id, `issuance` or `clearing`. A hold and its release stay within the wallet. */
  counterparty: string;
  /** The token of the counterparty's bank, if that is another one. */
  counterparty_token: TokenId | null;
  /** The payee name of the other side, if the node has one. Only the booked entries of a statement carry it. Proofs do not cover it. */
  counterparty_name: string | null;
  /** The payment's reference, or empty. */
  reference: string;
  /** The id of the hold, bundle, schedule, action, claim or refunded payment behind the posting. */
  item: string | null;
  /** The posting's id if it is a payment, which its receiver can refund. */
  payment_id: PaymentId | null;
  /** The payment that the posting refunds. */
  refunded_payment: PaymentId | null;
  /** The operation's label, completed by that of the hold, bundle or payment from which the posting stems, as far as the client may read them. Proofs do not cover it. */
  label: OperationLabel | null;
  /** Whether a label that the entry may inherit is in a block that the node could not read. */
  label_unavailable: boolean;
  /** False if the posting only sets money aside or releases it, within one wallet. */
  is_booked: boolean;
  /** The wallet's booked balance after this entry, which includes its held funds; null without a wallet. */
  booked: SignedAmount | null;
  /** The wallet's balance less its overdraft after this entry, without its held funds; null without a wallet. */
  balance: SignedAmount | null;
  /** The wallet's held funds after this entry; null without a wallet. */
  reserved: Amount | null;
};
export const JournalEntry: c.Codec<JournalEntry> = c.struct({ transaction_id: TransactionId, height: c.u64, position: c.u32, operation: c.u32, posting: c.u32, time_ms: c.u64, value_date: c.string, wallet: c.option(WalletId), token: TokenId, symbol: c.string, decimals: c.u8, account: AccountKind, direction: Side, amount: Amount, kind: PostingKind, counterparty: c.string, counterparty_token: c.option(TokenId), counterparty_name: c.option(c.string), reference: c.string, item: c.option(c.string), payment_id: c.option(PaymentId), refunded_payment: c.option(PaymentId), label: c.option(OperationLabel), label_unavailable: c.or(c.bool, false), is_booked: c.bool, booked: c.option(SignedAmount), balance: c.option(SignedAmount), reserved: c.option(Amount) });

/** A transaction in a final block. */
export type TransactionView = {
  /** Transaction id: the digest of the signed body. */
  id: TransactionId;
  /** Hash of the transaction record. */
  hash: Hash;
  /** Height of the block. */
  height: number;
  /** Position in the block. */
  position: number;
  /** Time of the block, in milliseconds since 1970-01-01 UTC. */
  time_ms: number;
  /** `ok`, or the code of the failure. */
  result: ResultCode;
  /** Zero-based index of the operation that failed. */
  failed_operation: number | null;
  /** The signed transaction. */
  transaction: SignedTransaction;
  /** The transaction record, which holds its hash links. `spent` needs the scope `read-all`. */
  record: Record;
  /** The record versions that the transaction created, as far as the client may read them. */
  rows: Record[];
  /** The journal entries, as far as the client may read their wallets. */
  entries: JournalEntry[];
  /** Zero-based indexes of the operations that the client may not read. If there are any, they and the salt are missing from `transaction`, whose signatures then do not verify. */
  withheld_operations: number[];
};
export const TransactionView: c.Codec<TransactionView> = c.struct({ id: TransactionId, hash: Hash, height: c.u64, position: c.u32, time_ms: c.u64, result: ResultCode, failed_operation: c.option(c.u32), transaction: SignedTransaction, record: Record, rows: c.list(Record), entries: c.list(JournalEntry), withheld_operations: c.or(c.list(c.u32), []) });

/** The measurements of one interval. */
export type ActivitySample = {
  /** Start of the interval, in milliseconds since 1970-01-01 UTC. */
  time_ms: number;
  /** Transactions that became final on this node, including failed ones. */
  transactions: number;
  /** The payments that they made. */
  payments: number;
  /** Submit requests to this node that recorded a transaction. */
  submissions: number;
  /** Their mean time from the arrival of the body until all outcomes were final, in microseconds. */
  finality_mean_us: number | null;
  /** The longest of these times. Both are null if there was no submission. */
  finality_max_us: number | null;
};
export const ActivitySample: c.Codec<ActivitySample> = c.struct({ time_ms: c.u64, transactions: c.u64, payments: c.u64, submissions: c.u64, finality_mean_us: c.option(c.u64), finality_max_us: c.option(c.u64) });

/** What a node has measured in up to 60 consecutive intervals since it started. */
export type Activity = {
  /** Length of each interval, in seconds. */
  interval_s: number;
  /** The completed intervals, oldest first. */
  samples: ActivitySample[];
};
export const Activity: c.Codec<Activity> = c.struct({ interval_s: c.u64, samples: c.list(ActivitySample) });

/** A wallet that holds a token. */
export type Holder = {
  /** The wallet. */
  wallet: WalletId;
  /** Its balance and its held funds, in the token's smallest unit. */
  amount: Amount;
};
export const Holder: c.Codec<Holder> = c.struct({ wallet: WalletId, amount: Amount });

/** A page of the holders of a token. Its amounts are all of one final height. */
export type HolderPage = {
  /** Holders, largest first, and then by id. */
  holders: Holder[];
  /** Number of holders on all pages. */
  total: number;
  /** Pass as `cursor` to get the next page; null on the last page. */
  next_cursor: string | null;
};
export const HolderPage: c.Codec<HolderPage> = c.struct({ holders: c.list(Holder), total: c.u64, next_cursor: c.option(c.string) });

/** One entry of the block list. */
export type BlockSummary = {
  /** Height. */
  height: number;
  /** Time, milliseconds since 1970-01-01 UTC. */
  time_ms: number;
  /** Index of the block's proposer in the membership. */
  producer: number;
  /** Name of the proposer. */
  producer_name: string;
  /** Number of transactions. */
  transactions: number;
  /** Fees by token. */
  fees: TokenAmount[];
  /** Hash of the header. */
  hash: Hash;
  /** Hash of the previous header, followed by the hashes of its sub-blocks if this block joins them. */
  parents: Hash[];
  /** The blocks of the sub-chains; none unless the chain is split. */
  sub_blocks: SubBlock[];
};
export const BlockSummary: c.Codec<BlockSummary> = c.struct({ height: c.u64, time_ms: c.u64, producer: c.u16, producer_name: c.string, transactions: c.u32, fees: c.list(TokenAmount), hash: Hash, parents: c.list(Hash), sub_blocks: c.list(SubBlock) });

/** A page of blocks, newest first. */
export type BlockPage = {
  /** Blocks, newest first. */
  blocks: BlockSummary[];
  /** Pass as `before` to get the next page; absent once the genesis is reached. */
  next_before: number | null;
};
export const BlockPage: c.Codec<BlockPage> = c.struct({ blocks: c.list(BlockSummary), next_before: c.option(c.u64) });

/** One block. */
export type BlockView = {
  /** Hash of the header. */
  hash: Hash;
  /** The header. */
  header: Header;
  /** The block's quorum certificate. */
  certificate: Certificate;
  /** Ids of the block's transactions, in order; empty without the scope `read-all`. */
  transactions: TransactionId[];
};
export const BlockView: c.Codec<BlockView> = c.struct({ hash: Hash, header: Header, certificate: Certificate, transactions: c.list(TransactionId) });

/** A page of versions of a row, newest first. */
export type HistoryPage = {
  /** Versions, newest first. */
  versions: RecordView[];
  /** Version number of the last item, if earlier versions exist. Pass as `before` to get them. */
  next_before: number | null;
  /** Pass as `cursor` to get the next page; absent once the first version is reached. */
  next_cursor: string | null;
};
export const HistoryPage: c.Codec<HistoryPage> = c.struct({ versions: c.list(RecordView), next_before: c.option(c.u64), next_cursor: c.option(c.string) });

/** A page of the rows of a table that relate to a user, wallet or token, newest first. */
export type RecordPage = {
  /** The latest version of each row, ordered by when the row became related to the subject, newest first. */
  records: RecordView[];
  /** Pass as `cursor` to get the next page; absent on the last page. */
  next_cursor: string | null;
};
export const RecordPage: c.Codec<RecordPage> = c.struct({ records: c.list(RecordView), next_cursor: c.option(c.string) });

/** A page of a wallet's journal in one token, oldest first. */
export type JournalPage = {
  /** The entries. A page can be shorter than its limit although more follow. */
  entries: JournalEntry[];
  /** Pass as `cursor` to get the next page; null on the last page. */
  next_cursor: string | null;
};
export const JournalPage: c.Codec<JournalPage> = c.struct({ entries: c.list(JournalEntry), next_cursor: c.option(c.string) });

/** A statement, or one page of a long one. The balances and totals are those of the page. */
export type Statement = {
  /** The wallet. */
  wallet: WalletId;
  /** Token id. */
  token: TokenId;
  /** Token symbol. */
  symbol: string;
  /** Decimal places of the token. */
  decimals: number;
  /** The first date, if one was given. */
  from: string | null;
  /** The last date, if one was given. */
  to: string | null;
  /** The time zone of the dates: an IANA name, or the POSIX TZ rule of the token's books. */
  time_zone: string;
  /** The start of the period, in milliseconds since 1970-01-01 UTC. */
  from_ms: number;
  /** The first millisecond after the period. */
  to_ms: number;
  /** The booked balance at the start, which includes the held funds. */
  opening_balance: SignedAmount;
  /** The held funds at the start. */
  opening_reserved: Amount;
  /** The booked balance less the held funds at the start, without any credit line or floor. */
  opening_available: SignedAmount;
  /** The sum of the booked debits. */
  total_debits: Amount;
  /** The sum of the booked credits. */
  total_credits: Amount;
  /** The booked balance at the end, which includes the held funds. */
  closing_balance: SignedAmount;
  /** The held funds at the end. */
  closing_reserved: Amount;
  /** The booked balance less the held funds at the end, without any credit line or floor. */
  closing_available: SignedAmount;
  /** The booked entries, oldest first. Their running balance is `booked`. */
  entries: JournalEntry[];
  /** The entries that are not booked, oldest first: a credit of the account `reserved` where money was set aside, and of the account `balance` where it was released. */
  hold_entries: JournalEntry[];
  /** Whether this is the last page and the ledger has a block after the period, so that no entry can be added. */
  is_final: boolean;
  /** Pass as `cursor`, with the same other parameters, to get the next page; null on the last. */
  next_cursor: string | null;
};
export const Statement: c.Codec<Statement> = c.struct({ wallet: WalletId, token: TokenId, symbol: c.string, decimals: c.u8, from: c.option(c.string), to: c.option(c.string), time_zone: c.string, from_ms: c.u64, to_ms: c.u64, opening_balance: SignedAmount, opening_reserved: Amount, opening_available: SignedAmount, total_debits: Amount, total_credits: Amount, closing_balance: SignedAmount, closing_reserved: Amount, closing_available: SignedAmount, entries: c.list(JournalEntry), hold_entries: c.list(JournalEntry), is_final: c.bool, next_cursor: c.option(c.string) });

/** The present status of a payment or hold. */
export type PaymentStatus = "held" | "paid" | "captured" | "released" | "expired" | "failed" | "partly_refunded" | "refunded" | "partly_reversed" | "reversed";
export const PaymentStatus: c.Codec<PaymentStatus> = c.union(["held", null], ["paid", null], ["captured", null], ["released", null], ["expired", null], ["failed", null], ["partly_refunded", null], ["refunded", null], ["partly_reversed", null], ["reversed", null]);

/** What happened to a payment or hold. */
export type PaymentStepKind = "held" | "extended" | "paid" | "captured" | "released" | "expired" | "failed" | "refunded" | "refund_reversed" | "reversed";
export const PaymentStepKind: c.Codec<PaymentStepKind> = c.union(["held", null], ["extended", null], ["paid", null], ["captured", null], ["released", null], ["expired", null], ["failed", null], ["refunded", null], ["refund_reversed", null], ["reversed", null]);

/** One step in the timeline of a payment or hold. */
export type PaymentStep = {
  /** What happened. */
  kind: PaymentStepKind;
  /** The amount of this step, without fees. */
  amount: Amount;
  /** The transaction that did it. */
  transaction_id: TransactionId;
  /** Height of its block. */
  height: number;
  /** Position of the transaction in the block. */
  position: number;
  /** Time of the block, in milliseconds since 1970-01-01 UTC. */
  time_ms: number;
};
export const PaymentStep: c.Codec<PaymentStep> = c.struct({ kind: PaymentStepKind, amount: Amount, transaction_id: TransactionId, height: c.u64, position: c.u32, time_ms: c.u64 });

/** A payment: a transfer, a capture, a scheduled or netted payment, or a leg of a bundle. It can also be a refund, or a payment or hold that failed. A payment between banks has an id in each bank's token. That in the payee's token, which has `payer_token`, is the one to refund. */
export type PaymentView = {
  /** Payment id. */
  id: PaymentId;
  /** The present status. */
  status: PaymentStatus;
  /** The reason if the status is `failed`. */
  failure: ResultCode | null;
  /** Id of the transaction. */
  transaction_id: TransactionId;
  /** Height of the block. */
  height: number;
  /** Time of the block, in milliseconds since 1970-01-01 UTC. */
  time_ms: number;
  /** Zero-based index of the operation. */
  operation: number;
  /** The rule that made the payment. */
  kind: PostingKind;
  /** Token id. */
  token: TokenId;
  /** Token symbol. */
  symbol: string;
  /** Decimal places of the token. */
  decimals: number;
  /** The wallet that paid. */
  from: WalletId;
  /** The wallet that was paid. */
  to: WalletId;
  /** The token of the payer's bank, if that is another one. */
  payer_token: TokenId | null;
  /** The token of the payee's bank, if that is another one. */
  payee_token: TokenId | null;
  /** The value date, if the payment names one. */
  value_date: Date | null;
  /** The amount, without the fee. */
  amount: Amount;
  /** The fee that the payer paid on top, in its own token. */
  fee: Amount;
  /** The sum of the refunds so far. */
  refunded: Amount;
  /** What is left to refund after all refunds and reversals so far. */
  refundable: Amount;
  /** The sum of the reversals so far, including what the payee still owes as a claim. */
  reversed: Amount;
  /** The reference, or empty. */
  reference: string;
  /** The id of the hold, bundle or schedule that made the payment. */
  item: string | null;
  /** Its own or inherited label, if it has one that the client may read. */
  label: OperationLabel | null;
  /** What has happened to it, oldest first. */
  timeline: PaymentStep[];
  /** False if blocks that the node could not read, such as pruned ones, may hold the label or further steps. The status and the sums do not depend on them. */
  is_complete: boolean;
  /** The `evidence` of a `refund` operation, in hexadecimal. It never changes. It shows the receiver's balance, so it is null for a client that may not read the wallet `to`. It is also null in a list, for a failed payment, and with a `payee_token`. */
  evidence: string | null;
};
export const PaymentView: c.Codec<PaymentView> = c.struct({ id: PaymentId, status: PaymentStatus, failure: c.option(ResultCode), transaction_id: TransactionId, height: c.u64, time_ms: c.u64, operation: c.u32, kind: PostingKind, token: TokenId, symbol: c.string, decimals: c.u8, from: WalletId, to: WalletId, payer_token: c.option(TokenId), payee_token: c.option(TokenId), value_date: c.option(Date), amount: Amount, fee: Amount, refunded: Amount, refundable: Amount, reversed: Amount, reference: c.string, item: c.option(c.string), label: c.option(OperationLabel), timeline: c.list(PaymentStep), is_complete: c.bool, evidence: c.option(c.string) });

/** A page of payments, or the result of a search by external id. */
export type PaymentPage = {
  /** The transaction that assigned the external id that was asked for; null if none did. */
  transaction_id: TransactionId | null;
  /** The payments. A page can be short or empty although more follow. */
  payments: PaymentView[];
  /** Pass as `cursor`, with the same filters, to get the next page; null on the last page. */
  next_cursor: string | null;
};
export const PaymentPage: c.Codec<PaymentPage> = c.struct({ transaction_id: c.option(TransactionId), payments: c.list(PaymentView), next_cursor: c.option(c.string) });

/** A hold, with what has become of the money that it paid. */
export type HoldView = {
  /** Hold id. */
  id: PendingId;
  /** The present status. Once a hold with captures has ended, it is that of the captured money. */
  status: PaymentStatus;
  /** The transaction that placed the hold; null if its block is not available. */
  transaction_id: TransactionId | null;
  /** Token id. */
  token: TokenId;
  /** Token symbol. */
  symbol: string;
  /** Decimal places of the token. */
  decimals: number;
  /** The wallet that pays. */
  from: WalletId;
  /** The wallet that is paid. */
  to: WalletId;
  /** The user who captures or releases the hold; null for the owner of `to`. */
  agent: UserId | null;
  /** Whether it is captured or released together with other holds. */
  is_linked: boolean;
  /** Its amount after all increases and decreases, including what was captured. */
  amount: Amount;
  /** The amount that is still on hold, without its fee; 0 once it has ended. */
  remaining: Amount;
  /** How much its last capture may exceed `remaining`. */
  tolerance: Amount;
  /** The amount that was captured. */
  captured: Amount;
  /** The part of `captured` that was refunded. */
  refunded: Amount;
  /** The part of `captured` that was reversed. */
  reversed: Amount;
  /** The time of its creation, in milliseconds since 1970-01-01 UTC. */
  created_ms: number;
  /** The last time at which it can be captured. */
  expires_ms: number;
  /** The reference, or empty. */
  reference: string;
  /** The hold's label, if it has one that the client may read. */
  label: OperationLabel | null;
  /** Its captures, which can be refunded. */
  payments: PaymentId[];
  /** What has happened to it, oldest first. */
  timeline: PaymentStep[];
  /** False if blocks that the node could not read, such as pruned ones, may hold the label or further steps. If `payments` lacks a capture, its refunds and reversals are unknown too. */
  is_complete: boolean;
};
export const HoldView: c.Codec<HoldView> = c.struct({ id: PendingId, status: PaymentStatus, transaction_id: c.option(TransactionId), token: TokenId, symbol: c.string, decimals: c.u8, from: WalletId, to: WalletId, agent: c.option(UserId), is_linked: c.bool, amount: Amount, remaining: Amount, tolerance: Amount, captured: Amount, refunded: Amount, reversed: Amount, created_ms: c.u64, expires_ms: c.u64, reference: c.string, label: c.option(OperationLabel), payments: c.list(PaymentId), timeline: c.list(PaymentStep), is_complete: c.bool });

/** A page of holds, newest first. */
export type HoldPage = {
  /** The holds. A page can be short or empty although more follow. */
  holds: HoldView[];
  /** Pass as `cursor`, with the same filters, to get the next page; null on the last page. */
  next_cursor: string | null;
};
export const HoldPage: c.Codec<HoldPage> = c.struct({ holds: c.list(HoldView), next_cursor: c.option(c.string) });

/** A payment request. Whoever knows its id may read its terms and its status. */
export type PaymentRequestView = {
  /** Request id. */
  id: PaymentRequestId;
  /** The present status. It stays `paid` after a refund or reversal, which `payment` shows. */
  status: PaymentRequestStatus;
  /** Token id. */
  token: TokenId;
  /** Token symbol. */
  symbol: string;
  /** Decimal places of the token. */
  decimals: number;
  /** The wallet that is to be paid, whose owner signed the request. */
  to: WalletId;
  /** The amount. */
  amount: Amount;
  /** The reference, or empty. */
  reference: string;
  /** The time of its creation, in milliseconds since 1970-01-01 UTC. */
  created_ms: number;
  /** The last time at which it can be paid. */
  expires_ms: number;
  /** The request's label, if it has one that the client may read. */
  label: OperationLabel | null;
  /** The payment, if there is one that the client may read. */
  payment: PaymentView | null;
};
export const PaymentRequestView: c.Codec<PaymentRequestView> = c.struct({ id: PaymentRequestId, status: PaymentRequestStatus, token: TokenId, symbol: c.string, decimals: c.u8, to: WalletId, amount: Amount, reference: c.string, created_ms: c.u64, expires_ms: c.u64, label: c.option(OperationLabel), payment: c.option(PaymentView) });

/** Money that a transaction would move or set aside. */
export type DryRunMovement = {
  /** Zero-based index of its operation. */
  operation: number;
  /** The rule that moves it. */
  kind: PostingKind;
  /** Token id. */
  token: TokenId;
  /** Paying wallet; null for an issuance. */
  from: WalletId | null;
  /** Receiving wallet; null for a redemption. */
  to: WalletId | null;
  /** The token of the payee's bank, if that is another one. */
  payee_token: TokenId | null;
  /** The amount, without the fee. That of a release includes the fee that returns with it. */
  amount: Amount;
  /** The fee that the paying wallet pays on top. A hold sets it aside, and its capture pays it. */
  fee: Amount;
};
export const DryRunMovement: c.Codec<DryRunMovement> = c.struct({ operation: c.u32, kind: PostingKind, token: TokenId, from: c.option(WalletId), to: c.option(WalletId), payee_token: c.option(TokenId), amount: Amount, fee: Amount });

/** The state in which a transaction would leave a wallet, in one token. */
export type DryRunBalance = {
  /** Wallet id. */
  wallet: WalletId;
  /** Token id. */
  token: TokenId;
  /** The balance, excluding held funds. */
  balance: Amount;
  /** The amount on hold. */
  reserved: Amount;
  /** The amount by which the wallet is overdrawn. */
  overdraft: Amount;
  /** The sum of the open claims that the wallet owes. */
  claims: Amount;
  /** Hash of the wallet's present state, as the condition `state_is` takes it; zero for none. */
  previous: Hash;
};
export const DryRunBalance: c.Codec<DryRunBalance> = c.struct({ wallet: WalletId, token: TokenId, balance: Amount, reserved: Amount, overdraft: Amount, claims: Amount, previous: Hash });

/** What a transaction would do now. Nothing was recorded or reserved. */
export type DryRun = {
  /** `ok`, or why it would fail. */
  result: ResultCode;
  /** What the result means. */
  message: string;
  /** Zero-based index of the operation that would fail. */
  failed_operation: number | null;
  /** The movements of the wallets that the client may read. If it would fail, none is made, and the list ends with the one that failed. */
  movements: DryRunMovement[];
  /** The resulting balances of the changed wallets that the client may read. Empty unless the result is `ok` and complete. */
  balances: DryRunBalance[];
  /** False if rules about the wallets of others were skipped, because the client may not read them. The payee may then still be frozen, closed, not approved or at its balance limit. Between banks, their limit and their settlement are skipped too. */
  is_complete: boolean;
  /** Height of the block whose state it ran on. */
  height: number;
};
export const DryRun: c.Codec<DryRun> = c.struct({ result: ResultCode, message: c.string, failed_operation: c.option(c.u32), movements: c.list(DryRunMovement), balances: c.list(DryRunBalance), is_complete: c.bool, height: c.u64 });

/** Whether a wallet has a registered name. */
export type PayeeNameStatus = "attested" | "unregistered" | "unavailable";
export const PayeeNameStatus: c.Codec<PayeeNameStatus> = c.union(["attested", null], ["unregistered", null], ["unavailable", null]);

/** The registered name of a wallet's owner. */
export type PayeeName = {
  /** The wallet. */
  wallet: WalletId;
  /** Whether it has a name. */
  status: PayeeNameStatus;
  /** The name; null unless the status is `attested`. */
  name: string | null;
  /** The sponsor who attests it; null if the status is `unregistered`. */
  sponsor: UserId | null;
};
export const PayeeName: c.Codec<PayeeName> = c.struct({ wallet: WalletId, status: PayeeNameStatus, name: c.option(c.string), sponsor: c.option(UserId) });

/** Where a published name is stored. */
export type PublishedName = {
  /** The number of nodes that have stored it. */
  copies: number;
  /** The executors that have not. Each fetches it from another when it is asked for it. */
  missing: string[];
};
export const PublishedName: c.Codec<PublishedName> = c.struct({ copies: c.u32, missing: c.list(c.string) });

/** The accounts of one kind and category. */
export type TrialBalanceLine = {
  /** The kind of the accounts. */
  account: AccountKind;
  /** The wallets' category in the chart. Without books, it is that of their labels, or else of their owners' labels; null if neither has one. */
  category: string | null;
  /** For wallets that the books have not classified, the category of their labels, or else of their owners' labels. */
  label: string | null;
  /** The number of accounts whose balance is not zero. */
  accounts: number;
  /** The sum of the debit balances: assets, expenses and overdrafts, or the supply for `issuance`. */
  debit: Amount;
  /** The sum of the credit balances: the money that the accounts hold. */
  credit: Amount;
};
export const TrialBalanceLine: c.Codec<TrialBalanceLine> = c.struct({ account: AccountKind, category: c.option(c.string), label: c.option(c.string), accounts: c.u64, debit: Amount, credit: Amount });

/** The balances of a category and all its descendants. */
export type CategoryTotal = {
  /** The category with all its levels. */
  category: string;
  /** Its normal side; `credit` without books. */
  normal_side: Side;
  /** The sum of the debit balances. */
  debit: Amount;
  /** The sum of the credit balances. */
  credit: Amount;
  /** Their difference, which is positive on the normal side. */
  balance: SignedAmount;
};
export const CategoryTotal: c.Codec<CategoryTotal> = c.struct({ category: c.string, normal_side: Side, debit: Amount, credit: Amount, balance: SignedAmount });

/** The balances of all accounts of one token as of a date or a height, summed by category. */
export type TrialBalance = {
  /** Token id. */
  token: TokenId;
  /** Token symbol. */
  symbol: string;
  /** Decimal places of the token. */
  decimals: number;
  /** The entries up to this value date count; null if all do. */
  date: Date | null;
  /** Whether `date` had ended by the block at `height`, so that only back-dating can change the balances. */
  is_over: boolean;
  /** The entries up to the end of the block at this height count. */
  height: number;
  /** Time of that block, in milliseconds since 1970-01-01 UTC. */
  time_ms: number;
  /** The lines, by account and then by category. */
  lines: TrialBalanceLine[];
  /** The categories with their descendants' balances, each parent before its children. */
  categories: CategoryTotal[];
  /** The digest to which the close of a period ending on `date` commits; null without a date or without books. It does not cover the division by `label`. */
  digest: Hash | null;
  /** The digest to which such a close has committed; null if there is none. If the two differ, the accountant has signed a wrong trial balance. */
  closed_with: Hash | null;
  /** The sum of the debit balances. */
  total_debit: Amount;
  /** The sum of the credit balances, which equals `total_debit`. */
  total_credit: Amount;
};
export const TrialBalance: c.Codec<TrialBalance> = c.struct({ token: TokenId, symbol: c.string, decimals: c.u8, date: c.option(Date), is_over: c.bool, height: c.u64, time_ms: c.u64, lines: c.list(TrialBalanceLine), categories: c.list(CategoryTotal), digest: c.option(Hash), closed_with: c.option(Hash), total_debit: Amount, total_credit: Amount });

/** The close of a period. */
export type CloseView = {
  /** The last date of the period. */
  through: Date;
  /** The digest of the trial balance as of that date. */
  trial_balance: Hash;
  /** The action that closed it. */
  action: ActionId;
  /** Height of the block in which it was closed. */
  height: number;
};
export const CloseView: c.Codec<CloseView> = c.struct({ through: Date, trial_balance: Hash, action: ActionId, height: c.u64 });

/** The books of a token. */
export type BooksView = {
  /** Token id. */
  token: TokenId;
  /** Token symbol. */
  symbol: string;
  /** The POSIX TZ rule that decides when a day ends. */
  time_zone: string;
  /** The present date in that time zone. */
  today: Date;
  /** The category of the wallets that are not classified. */
  default_category: string;
  /** The last date of the last closed period. */
  closed_through: Date | null;
  /** The chart, each parent before its children. */
  categories: CategoryView[];
  /** The last 1,000 closes, newest first. */
  closes: CloseView[];
};
export const BooksView: c.Codec<BooksView> = c.struct({ token: TokenId, symbol: c.string, time_zone: c.string, today: Date, default_category: c.string, closed_through: c.option(Date), categories: c.list(CategoryView), closes: c.list(CloseView) });

/** The interest on one wallet. */
export type Accrual = {
  /** The wallet. */
  wallet: WalletId;
  /** The interest for the whole period, which can be zero. */
  amount: Amount;
  /** The last day for which interest on this side was already paid. If that is in the period or after it, the ledger refuses to pay it. */
  accrued_through: Date | null;
};
export const Accrual: c.Codec<Accrual> = c.struct({ wallet: WalletId, amount: Amount, accrued_through: c.option(Date) });

/** The interest on the end-of-day balances of some wallets. Each accrual and the other members are the fields of a `pay_interest` operation. */
export type AccrualPage = {
  /** Token id. */
  token: TokenId;
  /** The side whose balances bear the interest. */
  side: Side;
  /** The period, rate, day count and rounding rule. */
  terms: InterestTerms;
  /** The height at which it was computed. Paying a page with a value date makes this height out of date, so fetch the next page afterwards. */
  height: number;
  /** The wallets. A page of a category can be short or empty although more follow. */
  accruals: Accrual[];
  /** Pass as `cursor` to get the next page of a category; null on the last page. */
  next_cursor: string | null;
};
export const AccrualPage: c.Codec<AccrualPage> = c.struct({ token: TokenId, side: Side, terms: InterestTerms, height: c.u64, accruals: c.list(Accrual), next_cursor: c.option(c.string) });

/** A bank's agreement with another. */
export type AgreementView = {
  /** The other bank's token. */
  other: TokenId;
  /** Its symbol. */
  other_symbol: string;
  /** Whether payments can pass: both banks have enabled terms that fit together, neither has revoked its authority since, and they can settle. They cannot while a settlement wallet is closed, their confidential netting is wound down, or the token that they net in has a fee or limits. */
  is_active: boolean;
  /** This bank's terms. */
  terms: InterbankTerms;
  /** The other bank's terms; null if it has set none. */
  other_terms: InterbankTerms | null;
  /** The payments to the other bank's customers. */
  sent: InterbankFlow;
  /** The payments from them. */
  received: InterbankFlow;
  /** What the other bank owes this one, net; negative if this one is the debtor. */
  unsettled: SignedAmount;
};
export const AgreementView: c.Codec<AgreementView> = c.struct({ other: TokenId, other_symbol: c.string, is_active: c.bool, terms: InterbankTerms, other_terms: c.option(InterbankTerms), sent: InterbankFlow, received: InterbankFlow, unsettled: SignedAmount });

/** The agreements of one bank, and their share of its token's supply. */
export type InterbankPosition = {
  /** The bank's token. */
  token: TokenId;
  /** Its symbol. */
  symbol: string;
  /** Its decimal places, which the other banks' tokens share. */
  decimals: number;
  /** Its supply: what the bank has issued against deposits, plus `net_position`. */
  supply: Amount;
  /** All that its customers have received from other banks, less all that they have sent. */
  net_position: SignedAmount;
  /** The banks for which it has set terms, in order of their tokens. */
  agreements: AgreementView[];
};
export const InterbankPosition: c.Codec<InterbankPosition> = c.struct({ token: TokenId, symbol: c.string, decimals: c.u8, supply: Amount, net_position: SignedAmount, agreements: c.list(AgreementView) });

/** The type of an event: its object, a dot, and what has happened to it. */
export type EventType = "transaction.succeeded" | "transaction.failed" | "payment.succeeded" | "payment.declined" | "payment.refunded" | "payment.reversed" | "payment.refund_reversed" | "refund.declined" | "hold.placed" | "hold.declined" | "hold.increased" | "hold.increase_declined" | "hold.decreased" | "hold.extended" | "hold.captured" | "hold.capture_declined" | "hold.released" | "hold.expired" | "payment_request.created" | "payment_request.paid" | "payment_request.cancelled" | "payment_request.expired" | "schedule.created" | "schedule.declined" | "schedule.paid" | "schedule.bounced" | "schedule.ended" | "schedule.cancelled" | "funds.issued" | "funds.redeemed" | "funds.seized" | "funds.reversed" | "funds.moved" | "funds.declined" | "fee.charged" | "interest.paid" | "interbank.settled" | "period.closed" | "claim.created" | "claim.paid" | "wallet.opened" | "wallet.closed" | "wallet.reopened" | "wallet.frozen" | "wallet.unfrozen" | "wallet.terms_changed" | "wallet.labelled" | "user.created" | "user.keys_changed" | "user.suspended" | "user.resumed" | "user.frozen" | "user.unfrozen" | "user.authority_revoked" | "user.guardians_changed" | "user.recovery_requested" | "user.recovery_rejected" | "user.attribute_set" | "user.attribute_erased" | "user.labelled" | "token.frozen" | "token.unfrozen" | "order.updated";
export const EventType: c.Codec<EventType> = c.union(["transaction.succeeded", null], ["transaction.failed", null], ["payment.succeeded", null], ["payment.declined", null], ["payment.refunded", null], ["payment.reversed", null], ["payment.refund_reversed", null], ["refund.declined", null], ["hold.placed", null], ["hold.declined", null], ["hold.increased", null], ["hold.increase_declined", null], ["hold.decreased", null], ["hold.extended", null], ["hold.captured", null], ["hold.capture_declined", null], ["hold.released", null], ["hold.expired", null], ["payment_request.created", null], ["payment_request.paid", null], ["payment_request.cancelled", null], ["payment_request.expired", null], ["schedule.created", null], ["schedule.declined", null], ["schedule.paid", null], ["schedule.bounced", null], ["schedule.ended", null], ["schedule.cancelled", null], ["funds.issued", null], ["funds.redeemed", null], ["funds.seized", null], ["funds.reversed", null], ["funds.moved", null], ["funds.declined", null], ["fee.charged", null], ["interest.paid", null], ["interbank.settled", null], ["period.closed", null], ["claim.created", null], ["claim.paid", null], ["wallet.opened", null], ["wallet.closed", null], ["wallet.reopened", null], ["wallet.frozen", null], ["wallet.unfrozen", null], ["wallet.terms_changed", null], ["wallet.labelled", null], ["user.created", null], ["user.keys_changed", null], ["user.suspended", null], ["user.resumed", null], ["user.frozen", null], ["user.unfrozen", null], ["user.authority_revoked", null], ["user.guardians_changed", null], ["user.recovery_requested", null], ["user.recovery_rejected", null], ["user.attribute_set", null], ["user.attribute_erased", null], ["user.labelled", null], ["token.frozen", null], ["token.unfrozen", null], ["order.updated", null]);

/** The payment that an event is about. In a refund or reversal, it is the original payment. */
export type EventPayment = {
  /** Payment id; null if it was declined. */
  id: PaymentId | null;
  /** Token id. */
  token: TokenId;
  /** Paying wallet. */
  from: WalletId;
  /** Receiving wallet. */
  to: WalletId;
  /** The token of the payer's bank, if that is another one. */
  payer_token: TokenId | null;
  /** The token of the payee's bank, if that is another one. */
  payee_token: TokenId | null;
  /** The value date, if the transaction names one; absent in `payment.refunded`. */
  value_date: Date | null;
  /** The amount, without its fee. */
  amount: Amount;
  /** Payment reference, or empty; null in `payment.refunded`. */
  reference: string | null;
  /** The id of the hold, schedule, bundle, order, request or contract that made it; absent in `payment.refunded`. */
  item: string | null;
  /** In the events of refunds and reversals: how much of it has been refunded and reversed so far. If a reversal followed money through it, only what reversals took. */
  returned: Amount | null;
};
export const EventPayment: c.Codec<EventPayment> = c.struct({ id: c.option(PaymentId), token: TokenId, from: WalletId, to: WalletId, payer_token: c.option(TokenId), payee_token: c.option(TokenId), value_date: c.option(Date), amount: Amount, reference: c.option(c.string), item: c.option(c.string), returned: c.option(Amount) });

/** Money that moved other than as a payment, was to move, or is owed. */
export type EventMovement = {
  /** The rule that moves it. */
  kind: PostingKind;
  /** Token id. */
  token: TokenId;
  /** Paying wallet; null if the money comes from no wallet. */
  from: WalletId | null;
  /** Receiving wallet; null if the money goes to no wallet. */
  to: WalletId | null;
  /** The token of the payer's bank, if that is another one. */
  payer_token: TokenId | null;
  /** The token of the payee's bank, if that is another one. */
  payee_token: TokenId | null;
  /** The value date, if the transaction names one. */
  value_date: Date | null;
  /** The amount. */
  amount: Amount;
  /** Payment reference, or empty. */
  reference: string;
  /** The id of the payment, action, claim or other object behind it. */
  item: string | null;
};
export const EventMovement: c.Codec<EventMovement> = c.struct({ kind: PostingKind, token: TokenId, from: c.option(WalletId), to: c.option(WalletId), payer_token: c.option(TokenId), payee_token: c.option(TokenId), value_date: c.option(Date), amount: Amount, reference: c.string, item: c.option(c.string) });

/** The hold that an event is about, as its transaction left it. */
export type EventHold = {
  /** Hold id; null if it was declined. */
  id: PendingId | null;
  /** Token id. */
  token: TokenId;
  /** Paying wallet. */
  from: WalletId;
  /** Receiving wallet. */
  to: WalletId;
  /** The amount of the hold, including what was captured, and without its fee. */
  amount: Amount;
  /** The part of `amount` that was captured. */
  captured: Amount;
  /** The part of `amount` that is still on hold. */
  remaining: Amount;
  /** Payment reference, or empty. */
  reference: string;
  /** The user who may capture or release it; null for the receiving wallet's owner. */
  agent: UserId | null;
  /** Last time at which it can be captured. */
  expires_ms: number;
};
export const EventHold: c.Codec<EventHold> = c.struct({ id: c.option(PendingId), token: TokenId, from: WalletId, to: WalletId, amount: Amount, captured: Amount, remaining: Amount, reference: c.string, agent: c.option(UserId), expires_ms: c.u64 });

/** A declined capture or increase of a hold. */
export type EventHoldChange = {
  /** Hold id. */
  hold: PendingId;
  /** The amount to capture or add; null for all that is on hold. */
  amount: Amount | null;
};
export const EventHoldChange: c.Codec<EventHoldChange> = c.struct({ hold: PendingId, amount: c.option(Amount) });

/** The payment request that an event is about. */
export type EventPaymentRequest = {
  /** Request id. */
  id: PaymentRequestId;
  /** Token id. */
  token: TokenId;
  /** Receiving wallet. */
  to: WalletId;
  /** The amount. */
  amount: Amount;
  /** Payment reference, or empty. */
  reference: string;
  /** Last time at which it can be paid. */
  expires_ms: number;
};
export const EventPaymentRequest: c.Codec<EventPaymentRequest> = c.struct({ id: PaymentRequestId, token: TokenId, to: WalletId, amount: Amount, reference: c.string, expires_ms: c.u64 });

/** The schedule that an event is about, as its transaction left it. */
export type EventSchedule = {
  /** Schedule id; null if it was declined. */
  id: ScheduleId | null;
  /** Token id. */
  token: TokenId;
  /** Paying wallet. */
  from: WalletId;
  /** Receiving wallet. */
  to: WalletId;
  /** The amount of each payment. */
  amount: Amount;
  /** Payment reference, or empty. */
  reference: string;
  /** The status; null if it was declined. */
  status: ScheduleStatus | null;
  /** The due date of the latest attempt; null before the first. */
  due_ms: number | null;
  /** The time of the next attempt; null if there is none. */
  next_ms: number | null;
};
export const EventSchedule: c.Codec<EventSchedule> = c.struct({ id: c.option(ScheduleId), token: TokenId, from: WalletId, to: WalletId, amount: Amount, reference: c.string, status: c.option(ScheduleStatus), due_ms: c.option(c.u64), next_ms: c.option(c.u64) });

/** The wallet that an event is about. */
export type EventWallet = {
  /** Wallet id. */
  id: WalletId;
  /** Its owner. */
  owner: UserId;
  /** The owner's external id, if it has one that the client may read. */
  owner_external_id: string | null;
};
export const EventWallet: c.Codec<EventWallet> = c.struct({ id: WalletId, owner: UserId, owner_external_id: c.option(c.string) });

/** A freeze that was set or lifted. */
export type EventFreeze = {
  /** Token id. */
  token: TokenId;
  /** The payments that are blocked; null if the freeze was lifted. */
  direction: Direction | null;
  /** Last time at which the freeze applies. It then lapses without an event. */
  until_ms: number | null;
};
export const EventFreeze: c.Codec<EventFreeze> = c.struct({ token: TokenId, direction: c.option(Direction), until_ms: c.option(c.u64) });

/** The close of a period. */
export type EventClose = {
  /** Token id. */
  token: TokenId;
  /** The last date of the period. */
  through: Date;
  /** The digest of the trial balance as of that date. */
  trial_balance: Hash;
};
export const EventClose: c.Codec<EventClose> = c.struct({ token: TokenId, through: Date, trial_balance: Hash });

/** How far an order has got. */
export type OrderStatus = "accepted" | "settled" | "refused" | "delivered" | "returned";
export const OrderStatus: c.Codec<OrderStatus> = c.union(["accepted", null], ["settled", null], ["refused", null], ["delivered", null], ["returned", null]);

/** A change of an order's status, as an event reports it. */
export type OrderUpdate = {
  /** Order id. */
  id: OrderId;
  /** This ledger's light client of the other zone. */
  client: ClientId;
  /** The new status. */
  status: OrderStatus;
  /** `ok`, why the financial zone refused, or `packet_timed_out`. Absent until it is known. */
  result: ResultCode | null;
  /** Payment reference. */
  reference: string;
};
export const OrderUpdate: c.Codec<OrderUpdate> = c.struct({ id: OrderId, client: ClientId, status: OrderStatus, result: c.option(ResultCode), reference: c.string });

/** One fact that a transaction established. Its type says which of the optional members it has. */
export type Event = {
  /** `HEIGHT-POSITION-PART`. Resume after it, and use it to recognise a repeated delivery. */
  id: EventId;
  /** What has happened. */
  type: EventType;
  /** Id of the transaction. */
  transaction_id: TransactionId;
  /** Height of the block. */
  height: number;
  /** Time of the block, in milliseconds since 1970-01-01 UTC. */
  time_ms: number;
  /** The transaction's author. */
  author: UserId;
  /** The transaction's idempotency key, if it has one and the client may read its author. */
  idempotency_key: string | null;
  /** `ok`, or why the transaction failed or the scheduled payment bounced. */
  result: ResultCode;
  /** Zero-based index of the operation that failed. */
  failed_operation: number | null;
  /** The object's external id, if it has one that the client may read. */
  external_id: string | null;
  /** The user who assigned `external_id`. Other users can assign the same text. */
  namespace: UserId | null;
  /** The wallets concerned that the client may read; with a wallet filter, that wallet. */
  wallets: WalletId[];
  /** The payment, in `payment.*`, `hold.captured`, `payment_request.paid` and `schedule.paid`. */
  payment: EventPayment | null;
  /** Money that is not a payment, such as a refund, a fee or an issuance. */
  movement: EventMovement | null;
  /** The hold, in `hold.*` unless there is a `hold_change`. */
  hold: EventHold | null;
  /** What was asked for, in `hold.capture_declined` and `hold.increase_declined`. */
  hold_change: EventHoldChange | null;
  /** The request, in `payment_request.*`. */
  payment_request: EventPaymentRequest | null;
  /** The schedule, in `schedule.*`. */
  schedule: EventSchedule | null;
  /** The wallet, in `wallet.*`. */
  wallet: EventWallet | null;
  /** The user, in `user.*`; the author, with a `hold_change`. */
  user: UserId | null;
  /** The freeze, in `*.frozen` and `*.unfrozen`. */
  freeze: EventFreeze | null;
  /** The reason that was given for a freeze or a suspension, or for ending one. */
  justification: Reason | null;
  /** The close, in `period.closed`. */
  close: EventClose | null;
  /** The order, in `order.updated`. */
  order: OrderUpdate | null;
  /** The journal entries that the client may read; with a wallet filter, those of that wallet. */
  entries: JournalEntry[];
  /** Whether the next event is of the same transaction. */
  continued: boolean;
};
export const Event: c.Codec<Event> = c.struct({ id: EventId, type: EventType, transaction_id: TransactionId, height: c.u64, time_ms: c.u64, author: UserId, idempotency_key: c.option(c.string), result: ResultCode, failed_operation: c.option(c.u32), external_id: c.option(c.string), namespace: c.option(UserId), wallets: c.or(c.list(WalletId), []), payment: c.option(EventPayment), movement: c.option(EventMovement), hold: c.option(EventHold), hold_change: c.option(EventHoldChange), payment_request: c.option(EventPaymentRequest), schedule: c.option(EventSchedule), wallet: c.option(EventWallet), user: c.option(UserId), freeze: c.option(EventFreeze), justification: c.option(Reason), close: c.option(EventClose), order: c.option(OrderUpdate), entries: c.list(JournalEntry), continued: c.bool });

/** A page of events, oldest first. */
export type EventPage = {
  /** Chain id. Event ids mean nothing on another ledger. */
  chain: ChainId;
  /** The events. A page can be empty although later ones are not. */
  events: Event[];
  /** Pass as `after` to get the next page, now or later. It also passes filtered events. */
  next_after: EventId;
  /** Whether the node has further blocks or events to examine. */
  has_more: boolean;
  /** Height of the node's newest final block. */
  height: number;
};
export const EventPage: c.Codec<EventPage> = c.struct({ chain: ChainId, events: c.list(Event), next_after: EventId, has_more: c.bool, height: c.u64 });

/** The body of a webhook request, or of an AMQP or MQTT message. */
export type Notification = {
  /** The event's type. */
  type: EventType;
  /** The time of the event's block, in RFC 3339. */
  timestamp: string;
  /** The event. */
  data: Event;
};
export const Notification: c.Codec<Notification> = c.struct({ type: EventType, timestamp: c.string, data: Event });

/** A time zone and its rule. */
export type TimeZoneView = {
  /** The IANA name. */
  name: string;
  /** The POSIX TZ rule, for the `time_zone` of a schedule. */
  rule: string;
};
export const TimeZoneView: c.Codec<TimeZoneView> = c.struct({ name: c.string, rule: c.string });

/** The Raft role of a node. */
export type RaftRole = "standalone" | "leader" | "follower" | "candidate" | "learner" | "stopped";
export const RaftRole: c.Codec<RaftRole> = c.union(["standalone", null], ["leader", null], ["follower", null], ["candidate", null], ["learner", null], ["stopped", null]);

/** The state of a member that cannot show that its state is current. */
export type RecoveryView = {
  /** `unfounded`, `recovering` (it waits for other members) or `catching_up`. */
  state: string;
  /** Why its state may not be current. */
  reason: string;
  /** The condition that it is waiting for. */
  waiting_for: string;
};
export const RecoveryView: c.Codec<RecoveryView> = c.struct({ state: c.string, reason: c.string, waiting_for: c.string });

/** The replication progress of one node. */
export type Heights = {
  /** Highest height that has a certificate. */
  certified: number;
  /** Highest height that Raft has committed. */
  committed: number | null;
  /** Highest height in the local log. */
  log: number | null;
  /** Highest height that another member has reported as final. */
  peer_final: number | null;
};
export const Heights: c.Codec<Heights> = c.struct({ certified: c.u64, committed: c.option(c.u64), log: c.option(c.u64), peer_final: c.option(c.u64) });

/** The attestation report of a member's sentinel, as appraised by the responding node. */
export type AttestationView = {
  /** `appraised`, `refused` or `no_response`. */
  state: string;
  /** Age of this result, in milliseconds. */
  age_ms: number;
  /** The reason why the report was rejected or is missing. */
  reason: string | null;
  /** The sentinel's attestor: `software` or `tpm2`. */
  attestor: string | null;
  /** Whether this is the attestor pinned in the member's certificate. */
  pinned: boolean | null;
  /** Value of the attestor's monotonic counter. */
  counter: number | null;
  /** The highest height that the sentinel voted for. */
  highest_vote: number | null;
};
export const AttestationView: c.Codec<AttestationView> = c.struct({ state: c.string, age_ms: c.u64, reason: c.option(c.string), attestor: c.option(c.string), pinned: c.option(c.bool), counter: c.option(c.u64), highest_vote: c.option(c.u64) });

/** One member of the cluster. */
export type NodeView = {
  /** Member number; it never changes. */
  number: number;
  /** Member name. */
  name: string;
  /** Executor or witness. */
  kind: MemberKind;
  /** The member's status according to the ledger. */
  status: MemberStatus;
  /** The epoch since which the member has had this status. */
  since_epoch: number;
  /** The reason for the status; may be empty. */
  reason: string;
  /** The newest protocol version that the member supports, according to the ledger. */
  protocol: number;
  /** URL of the member's HTTP API. */
  api: string;
  /** `host:port` for connections from other members. */
  address: string;
  /** Whether the member reports that it is recovering. Absent if it has not answered. */
  recovering: boolean | null;
  /** Whether the connection to this member is up. Absent for the responding node and for removed members. */
  connected: boolean | null;
  /** The reason why the connection is down. */
  disconnect_reason: string | null;
  /** Round-trip time, in microseconds. */
  round_trip_us: number | null;
  /** Latest final height that the member reported, at most about a second ago. */
  height: number | null;
  /** Number of blocks by which the member trails the responding node, according to the member's own report or, if the responding node is the leader, Raft's replication state. */
  lag: number | null;
  /** Signature verifications per second, from the member's own benchmark. */
  verifications_per_s: number | null;
  /** Free space on the member's data disk, in bytes. */
  disk_free: number | null;
  /** Fraction of recent blocks for which the member voted on time, in thousandths. */
  on_time_permille: number | null;
  /** The result of this node's remote attestation of the member's sentinel. */
  attestation: AttestationView | null;
  /** SHA-256 of the member's binary, as measured by its sentinel and reported by the member. */
  binary_hash: Hash | null;
  /** Whether that binary is allowed. Votes from a binary that is not allowed never count, whatever the member reports. */
  allowed: boolean | null;
};
export const NodeView: c.Codec<NodeView> = c.struct({ number: c.u16, name: c.string, kind: MemberKind, status: MemberStatus, since_epoch: c.u64, reason: c.string, protocol: c.u8, api: c.string, address: c.string, recovering: c.option(c.bool), connected: c.option(c.bool), disconnect_reason: c.option(c.string), round_trip_us: c.option(c.u64), height: c.option(c.u64), lag: c.option(c.u64), verifications_per_s: c.option(c.u64), disk_free: c.option(c.u64), on_time_permille: c.option(c.u16), attestation: c.option(AttestationView), binary_hash: c.option(Hash), allowed: c.option(c.bool) });

/** The status of a sentinel, the process that signs for a node. */
export type SentinelView = {
  /** `none` (single-node ledger), `unknown`, `available`, `unreachable` or `refusing`. */
  state: string;
  /** The reason why the sentinel is not responding or refuses to sign. */
  reason: string | null;
  /** The sentinel's attestor: `software` or `tpm2`. */
  attestor: string | null;
  /** SHA-256 of this node's binary, as measured by the sentinel. */
  binary_hash: Hash | null;
  /** Whether that binary is allowed. */
  allowed: boolean | null;
};
export const SentinelView: c.Codec<SentinelView> = c.struct({ state: c.string, reason: c.option(c.string), attestor: c.option(c.string), binary_hash: c.option(Hash), allowed: c.option(c.bool) });

/** Suspected misbehaviour of another member. */
export type SuspicionView = {
  /** Number of the suspected member. */
  member: number;
  /** Name of the suspected member. */
  name: string;
  /** Time since the observation, in milliseconds. */
  age_ms: number;
  /** Description of the observation. */
  reason: string;
};
export const SuspicionView: c.Codec<SuspicionView> = c.struct({ member: c.u16, name: c.string, age_ms: c.u64, reason: c.string });

/** A service that a node provides to the cluster. */
export type NodeRole = "client" | "coordination" | "messaging" | "worker" | "persistence" | "backup";
export const NodeRole: c.Codec<NodeRole> = c.union(["client", null], ["coordination", null], ["messaging", null], ["worker", null], ["persistence", null], ["backup", null]);

/** The assignment of a role to a node. */
export type RoleView = {
  /** The role. */
  role: NodeRole;
  /** Member number of the node. */
  node: number;
  /** Name of the node. */
  name: string;
  /** The reason why the node was chosen. */
  reason: string;
};
export const RoleView: c.Codec<RoleView> = c.struct({ role: NodeRole, node: c.u16, name: c.string, reason: c.string });

/** Consecutive blocks. */
export type HeightRange = {
  /** The height of the first one. */
  first: number;
  /** The height of the last one. */
  last: number;
};
export const HeightRange: c.Codec<HeightRange> = c.struct({ first: c.u64, last: c.u64 });

/** The copies of a cluster's final blocks, as one member counts them. */
export type HistoryStatus = {
  /** The number of copies that the oldest blocks should have. */
  copies: number;
  /** The number of live members that hold the block that has the fewest copies. */
  copies_min: number;
  /** The first height that is counted. Earlier blocks are past every member's retention time. */
  first_height: number;
  /** The blocks of which no member has an intact copy. */
  lost: HeightRange[];
  /** The number of blocks that only members that do not answer may hold. */
  unreachable: number;
  /** The number of blocks that are damaged on this member's disk, and not repaired yet. */
  damaged: number;
  /** The number of old blocks that this member has yet to copy. */
  to_fetch: number;
  /** The number of blocks that it has yet to index before it finds old transactions by id. */
  to_index: number;
  /** The number of damaged files of blocks that it has rewritten since it started. */
  repairs: number;
  /** The number of times that it has read and checked all its blocks since then. */
  scrubs: number;
};
export const HistoryStatus: c.Codec<HistoryStatus> = c.struct({ copies: c.u16, copies_min: c.u16, first_height: c.u64, lost: c.list(HeightRange), unreachable: c.u64, damaged: c.u64, to_fetch: c.u64, to_index: c.u64, repairs: c.u64, scrubs: c.u64 });

/** The partitions of one member. */
export type HolderView = {
  /** Member number. */
  node: number;
  /** Name of the member. */
  name: string;
  /** The partitions that it holds, in ascending order. */
  held: number[];
  /** The partitions that are assigned to it. */
  assigned: number[];
  /** The size of their blocks on its disk, in bytes. Blocks in an archive do not count. */
  bytes: number;
};
export const HolderView: c.Codec<HolderView> = c.struct({ node: c.u16, name: c.string, held: c.list(c.u16), assigned: c.list(c.u16), bytes: c.u64 });

/** The placement of the 64 partitions of a sharded history, as one member sees it. */
export type ShardsView = {
  /** The height below which blocks are sharded: that of this member's newest snapshot, or 0. */
  below: number;
  /** Whether every live member holds exactly what it is assigned, so that nothing is moving. */
  settled: boolean;
  /** The members that are alive. */
  holders: HolderView[];
};
export const ShardsView: c.Codec<ShardsView> = c.struct({ below: c.u64, settled: c.bool, holders: c.list(HolderView) });

/** The cluster as seen by one of its nodes. */
export type ClusterStatus = {
  /** Name of the ledger. */
  ledger: string;
  /** Chain id. */
  chain: ChainId;
  /** Member number of the responding node. */
  member: number;
  /** Name of the responding node. */
  name: string;
  /** Raft role of the responding node. */
  role: RaftRole;
  /** The reason why Raft has stopped or stalled, if it has. */
  stopped: string | null;
  /** Present while the responding node is held back because its state may not be current. */
  recovery: RecoveryView | null;
  /** The reason why the responding node is not ready, if it is not. */
  not_ready: Problem | null;
  /** The clocks of the responding node. */
  clock: ClockStatus;
  /** Current Raft term. */
  term: number;
  /** Member number of the Raft leader, if known. */
  leader: number | null;
  /** Epoch of the latest membership that this node has executed. */
  epoch: number;
  /** Height of the block that created this epoch. */
  epoch_height: number;
  /** Number of votes that a certificate requires. */
  quorum: number;
  /** Number of those votes that must come from executors. */
  quorum_executors: number;
  /** The finality mode (`majority` or `byzantine`), the `floor` below which the quorum never falls, and the floor's `base`, which is null if the floor is fixed. */
  quorum_rules: QuorumRules;
  /** Replication progress of this node. */
  heights: Heights;
  /** Raft voters: one set, or the old and the new set during joint consensus. */
  raft_voters: number[][];
  /** Raft learners: nodes that replicate the log but do not vote. */
  learners: number[];
  /** All current and former members, ordered by member number. */
  nodes: NodeView[];
  /** Status of the sentinel, the process that signs for this node. */
  sentinel: SentinelView;
  /** The binaries that nodes may run. If empty, binaries are not checked. */
  measurements: Measurement[];
  /** The active protocol version. */
  protocol: number;
  /** The upgrade that holds the ledger's lock, if there is one. */
  upgrade: UpgradeLock | null;
  /** Suspected misbehaviour of other members that this node has observed. */
  suspicions: SuspicionView[];
  /** Role assignments, which this node computes from the telemetry of all members. */
  roles: RoleView[];
  /** The copies of the final blocks. Absent on a standalone node, and just after a start. */
  history: HistoryStatus | null;
  /** The holders of the old blocks. Absent if the history is not sharded. */
  shards: ShardsView | null;
};
export const ClusterStatus: c.Codec<ClusterStatus> = c.struct({ ledger: c.string, chain: ChainId, member: c.u16, name: c.string, role: RaftRole, stopped: c.option(c.string), recovery: c.option(RecoveryView), not_ready: c.option(Problem), clock: ClockStatus, term: c.u64, leader: c.option(c.u16), epoch: c.u64, epoch_height: c.u64, quorum: c.u64, quorum_executors: c.u64, quorum_rules: QuorumRules, heights: Heights, raft_voters: c.list(c.list(c.u16)), learners: c.list(c.u16), nodes: c.list(NodeView), sentinel: SentinelView, measurements: c.list(Measurement), protocol: c.u8, upgrade: c.option(UpgradeLock), suspicions: c.list(SuspicionView), roles: c.list(RoleView), history: c.option(HistoryStatus), shards: c.option(ShardsView) });

/** A client that a server is refusing repeatedly. */
export type Alert = {
  /** The client's credential name, passkey user or address. */
  client: string;
  /** `authentication`, `authorization`, `bad_signature`, `limit`, `eviction` or `unverified`. */
  reason: string;
  /** Number of refusals since the alert was raised. */
  count: number;
  /** Seconds since the alert was raised. */
  age_s: number;
  /** Seconds since the latest refusal. */
  idle_s: number;
};
export const Alert: c.Codec<Alert> = c.struct({ client: c.string, reason: c.string, count: c.u64, age_s: c.u64, idle_s: c.u64 });

/** Whether a client can be used. */
export type ClientStatus = "active" | "frozen" | "expired";
export const ClientStatus: c.Codec<ClientStatus> = c.union(["active", null], ["frozen", null], ["expired", null]);

/** How a token is used with a zone. */
export type ZoneTokenRole = "allowed" | "disallowed" | "mirror";
export const ZoneTokenRole: c.Codec<ZoneTokenRole> = c.union(["allowed", null], ["disallowed", null], ["mirror", null]);

/** A token of this ledger that is used with a zone. */
export type ZoneToken = {
  /** Token id in this ledger. */
  token: TokenId;
  /** Token symbol. */
  symbol: string;
  /** Decimal places of the token. */
  decimals: number;
  /** How it is used. */
  role: ZoneTokenRole;
  /** Token id in the financial zone. */
  origin: TokenId;
  /** In the financial zone: the home wallet of the zone's contracts, if they can hold the token. */
  custodian: WalletId | null;
  /** In the financial zone: how many more contracts can get a zone wallet in the token. */
  contracts_left: number;
};
export const ZoneToken: c.Codec<ZoneToken> = c.struct({ token: TokenId, symbol: c.string, decimals: c.u8, role: ZoneTokenRole, origin: TokenId, custodian: c.option(WalletId), contracts_left: c.u32 });

/** Another zone, as this ledger's light client knows it. */
export type ZoneView = {
  /** Id of the light client, which operations take as `client`. */
  id: ClientId;
  /** This ledger's name for the zone. */
  name: string;
  /** Chain id of the zone. */
  peer: ChainId;
  /** Whether packets can be sent and received now. */
  status: ClientStatus;
  /** The trusted membership, and what each certificate must meet. */
  trust: ClientTrust;
  /** Height of the zone's newest verified header. */
  height: number;
  /** Start of the trusting period, in milliseconds since 1970-01-01 UTC. */
  updated_ms: number;
  /** The time after which the client expires unless a relayer brings a newer header. */
  expires_ms: number;
  /** The height at which the zone certified two headers, if the client is frozen. */
  frozen_height: number | null;
  /** Maximum number of packets in flight to the zone. */
  slots: number;
  /** Number of packets ever sent to the zone. */
  sent: number;
  /** Number of those that are neither acknowledged nor timed out. */
  in_flight: number;
  /** Number of packets ever received from the zone. */
  received: number;
  /** The tokens that both ledgers share; at most 256 of each role. */
  tokens: ZoneToken[];
};
export const ZoneView: c.Codec<ZoneView> = c.struct({ id: ClientId, name: c.string, peer: ChainId, status: ClientStatus, trust: ClientTrust, height: c.u64, updated_ms: c.u64, expires_ms: c.u64, frozen_height: c.option(c.u64), slots: c.u32, sent: c.u64, in_flight: c.u32, received: c.u64, tokens: c.list(ZoneToken) });

/** All zones that a ledger has registered. */
export type ZoneList = {
  /** The zones, in order of their names. */
  zones: ZoneView[];
};
export const ZoneList: c.Codec<ZoneList> = c.struct({ zones: c.list(ZoneView) });

/** A packet in flight. */
export type PacketView = {
  /** The packet's number among those sent to the zone. */
  sequence: number;
  /** The slot that holds it. */
  slot: number;
  /** The receiving application: `kanjo.order` or `kanjo.sync`. */
  port: string;
  /** The order, if the packet is one. */
  order: OrderId | null;
  /** Height of the block that sent it. */
  sent_height: number;
  /** Time of that block, in milliseconds since 1970-01-01 UTC. */
  sent_ms: number;
  /** The zone's ledger time from which it no longer takes the packet. */
  timeout_ms: number;
};
export const PacketView: c.Codec<PacketView> = c.struct({ sequence: c.u64, slot: c.u32, port: c.string, order: c.option(OrderId), sent_height: c.u64, sent_ms: c.u64, timeout_ms: c.u64 });

/** A page of packets in flight, in order of their slots. */
export type PacketPage = {
  /** The packets. */
  packets: PacketView[];
  /** Pass as `cursor` to get the next page; absent on the last page. */
  next_cursor: string | null;
};
export const PacketPage: c.Codec<PacketPage> = c.struct({ packets: c.list(PacketView), next_cursor: c.option(c.string) });

/** A user's money for one zone and token: a zone wallet in the financial zone, or its mirror in the business zone. */
export type BindingView = {
  /** The owner's id in the financial zone. */
  owner: UserId;
  /** The owner's id in this ledger. */
  user: UserId;
  /** The zone wallet or mirror wallet. */
  wallet: WalletId;
  /** In the financial zone: the wallet that charges come from and recalls go to. */
  home: WalletId | null;
  /** Token id in this ledger. */
  token: TokenId;
  /** Token symbol. */
  symbol: string;
  /** Decimal places of the token. */
  decimals: number;
  /** Balance in the token's smallest unit. */
  balance: Amount;
  /** In a business zone: the amount held for accepted orders; not included in the balance. */
  reserved: Amount;
  /** In a business zone: what was recalled but could not be taken from the balance. */
  shortfall: Amount;
  /** False if the owner has unbound it. Orders then neither pay from it nor to it. */
  is_bound: boolean;
  /** In the financial zone: whether the business zone has confirmed the latest change. */
  synced: boolean | null;
  /** In the financial zone: why the last attempt to inform the business zone failed. */
  sync_error: ResultCode | null;
  /** In the financial zone: the address of the business zone's contract whose money this is. */
  contract: Address | null;
};
export const BindingView: c.Codec<BindingView> = c.struct({ owner: UserId, user: UserId, wallet: WalletId, home: c.option(WalletId), token: TokenId, symbol: c.string, decimals: c.u8, balance: Amount, reserved: Amount, shortfall: Amount, is_bound: c.bool, synced: c.option(c.bool), sync_error: c.option(ResultCode), contract: c.option(Address) });

/** A page of bindings. */
export type BindingPage = {
  /** The bindings. */
  bindings: BindingView[];
  /** Pass as `cursor` to get the next page; absent on the last page. */
  next_cursor: string | null;
};
export const BindingPage: c.Codec<BindingPage> = c.struct({ bindings: c.list(BindingView), next_cursor: c.option(c.string) });

/** An order as one version of a row shows it: of its packet in the business zone, or of its receipt in the financial zone. It follows from that version alone, so a proof of it proves every field. */
export type Order = {
  /** Order id. */
  id: OrderId;
  /** This ledger's light client of the other zone. */
  client: ClientId;
  /** The sequence of the order's packet. */
  sequence: number;
  /** The status in this ledger. */
  status: OrderStatus;
  /** `ok`, why the financial zone refused, or `packet_timed_out`. Absent until it is known. */
  result: ResultCode | null;
  /** The financial zone's ledger time from which it no longer takes the order. */
  timeout_ms: number;
  /** The payer's id in the financial zone. */
  payer: UserId;
  /** Whether the payer stands for a contract. */
  is_from_contract: boolean;
  /** The receiver, by its id in the financial zone. */
  payee: Payee;
  /** Token id in this ledger. */
  token: TokenId;
  /** The token of the payee's bank, if that is another one, by its id in the financial zone. */
  payee_token: TokenId | null;
  /** Amount in the token's smallest unit. The fee of a contract's order is deducted from it once that is known. */
  amount: Amount;
  /** The greatest fee that the payer accepts. */
  max_fee: Amount;
  /** The fee that the financial zone charged, once it is known to have paid. */
  fee: Amount | null;
  /** Payment reference. */
  reference: string;
  /** In the business zone: the payments in its own tokens that depend on this one. */
  goods: Leg[];
  /** In the business zone: when it accepted the order, in milliseconds since 1970-01-01 UTC. */
  accepted_ms: number | null;
};
export const Order: c.Codec<Order> = c.struct({ id: OrderId, client: ClientId, sequence: c.u64, status: OrderStatus, result: c.option(ResultCode), timeout_ms: c.u64, payer: UserId, is_from_contract: c.bool, payee: Payee, token: TokenId, payee_token: c.option(TokenId), amount: Amount, max_fee: Amount, fee: c.option(Amount), reference: c.string, goods: c.list(Leg), accepted_ms: c.option(c.u64) });

/** An order, and the transaction that gave it its status. */
export type OrderView = {
  /** Order id. */
  id: OrderId;
  /** This ledger's light client of the other zone. */
  client: ClientId;
  /** The sequence of the order's packet. */
  sequence: number;
  /** The status in this ledger. */
  status: OrderStatus;
  /** `ok`, why the financial zone refused, or `packet_timed_out`. Absent until it is known. */
  result: ResultCode | null;
  /** The financial zone's ledger time from which it no longer takes the order. */
  timeout_ms: number;
  /** The payer's id in the financial zone. */
  payer: UserId;
  /** Whether the payer stands for a contract. */
  is_from_contract: boolean;
  /** The receiver, by its id in the financial zone. */
  payee: Payee;
  /** Token id in this ledger. */
  token: TokenId;
  /** The token of the payee's bank, if that is another one, by its id in the financial zone. */
  payee_token: TokenId | null;
  /** Amount in the token's smallest unit. The fee of a contract's order is deducted from it once that is known. */
  amount: Amount;
  /** The greatest fee that the payer accepts. */
  max_fee: Amount;
  /** The fee that the financial zone charged, once it is known to have paid. */
  fee: Amount | null;
  /** Payment reference. */
  reference: string;
  /** In the business zone: the payments in its own tokens that depend on this one. */
  goods: Leg[];
  /** In the business zone: when it accepted the order, in milliseconds since 1970-01-01 UTC. */
  accepted_ms: number | null;
  /** This ledger's name for the other zone. */
  zone: string;
  /** Token symbol; absent if a corrupt zone named a token that does not exist. */
  symbol: string | null;
  /** Decimal places of the token. */
  decimals: number;
  /** The symbol that `payee_token` has in this ledger; absent if it has no mirror here. */
  payee_symbol: string | null;
  /** In the financial zone: the payment that settled the order, by which it is refunded or reversed. Between banks, it is the leg in the payee's token. */
  payment: PaymentId | null;
  /** In the financial zone: the sum of that payment's refunds so far. */
  refunded: Amount | null;
  /** In the financial zone: the sum of that payment's reversals so far. */
  reversed: Amount | null;
  /** Id of the transaction. */
  transaction_id: TransactionId;
  /** Height of its block. */
  height: number;
  /** Time of that block, in milliseconds since 1970-01-01 UTC. */
  time_ms: number;
};
export const OrderView: c.Codec<OrderView> = c.struct({ id: OrderId, client: ClientId, sequence: c.u64, status: OrderStatus, result: c.option(ResultCode), timeout_ms: c.u64, payer: UserId, is_from_contract: c.bool, payee: Payee, token: TokenId, payee_token: c.option(TokenId), amount: Amount, max_fee: Amount, fee: c.option(Amount), reference: c.string, goods: c.list(Leg), accepted_ms: c.option(c.u64), zone: c.string, symbol: c.option(c.string), decimals: c.u8, payee_symbol: c.option(c.string), payment: c.option(PaymentId), refunded: c.option(Amount), reversed: c.option(Amount), transaction_id: TransactionId, height: c.u64, time_ms: c.u64 });

/** A page of the orders exchanged with a zone, newest first. */
export type OrderPage = {
  /** The orders, each with its current status. */
  orders: OrderView[];
  /** Pass as `cursor` to get the next page; absent on the last page. */
  next_cursor: string | null;
};
export const OrderPage: c.Codec<OrderPage> = c.struct({ orders: c.list(OrderView), next_cursor: c.option(c.string) });

/** The client of a request, as the server knows it. */
export type Identity = {
  /** The name of its credential. An anonymous client has none. */
  name: string | null;
  /** All its scopes, including those that another one implies. */
  scopes: string[];
  /** The ledger users for whom it reads. */
  users: UserId[];
  /** Whether the responding server is a gateway rather than a node. */
  gateway: boolean;
};
export const Identity: c.Codec<Identity> = c.struct({ name: c.option(c.string), scopes: c.list(c.string), users: c.list(UserId), gateway: c.bool });

/** A credential, without its secret. */
export type CredentialView = {
  /** The name under which its client appears in logs and limits. */
  name: string;
  /** `key`, `url-token` or `certificate`. */
  kind: string;
  /** `active`, `expired` or `revoked`. */
  status: string;
  /** The granted scopes, without those that another one implies. */
  scopes: string[];
  /** The ledger users for whom it reads. */
  users: UserId[];
  /** The names of the zones for which it reads. */
  zones: string[];
  /** Time of creation, in milliseconds since 1970-01-01 UTC. */
  created_ms: number;
  /** Time from which it is refused, if it expires. */
  expires_ms: number | null;
  /** Time at which it was revoked, if it was. */
  revoked_ms: number | null;
  /** The credential that created it through the API, and whose revocation revokes it too. */
  created_by: string | null;
};
export const CredentialView: c.Codec<CredentialView> = c.struct({ name: c.string, kind: c.string, status: c.string, scopes: c.list(c.string), users: c.list(UserId), zones: c.list(c.string), created_ms: c.u64, expires_ms: c.option(c.u64), revoked_ms: c.option(c.u64), created_by: c.option(c.string) });

/** A page of the credentials, in order of their names. */
export type CredentialPage = {
  /** The credentials. A node's own keys are not listed. */
  credentials: CredentialView[];
  /** Whether the server admits anonymous requests. The first credential ends that for good. */
  admits_anonymous: boolean;
  /** The cursor of the next page, or null after the last. */
  next_cursor: string | null;
};
export const CredentialPage: c.Codec<CredentialPage> = c.struct({ credentials: c.list(CredentialView), admits_anonymous: c.bool, next_cursor: c.option(c.string) });

/** A new API key. */
export type CreatedKey = {
  /** The secret. The server stores only its hash, and cannot show it again. */
  key: string;
  /** The credential. */
  credential: CredentialView;
};
export const CreatedKey: c.Codec<CreatedKey> = c.struct({ key: c.string, credential: CredentialView });

/** The result of revoking a credential. */
export type CredentialRevocation = {
  /** The revoked credential. */
  credential: CredentialView;
  /** The credentials that it had created, directly or not, and that this request has revoked. */
  also_revoked: string[];
  /** The members that could not be reached. They learn of it before they serve data again. */
  unreachable: string[];
};
export const CredentialRevocation: c.Codec<CredentialRevocation> = c.struct({ credential: CredentialView, also_revoked: c.list(c.string), unreachable: c.list(c.string) });

/** A page of a server's audit log, newest line first. */
export type AuditPage = {
  /** The lines as they are stored, so that the client can check the hash chain. Each is a JSON object whose member `previous` is the SHA-256 of the line before it. */
  lines: string[];
  /** The cursor of the next page, or null after the oldest line. */
  next_cursor: string | null;
};
export const AuditPage: c.Codec<AuditPage> = c.struct({ lines: c.list(c.string), next_cursor: c.option(c.string) });

/** A column of a query's result. */
export type SqlColumn = {
  /** Its name. */
  name: string;
  /** Its type, as PostgreSQL names it. */
  type: string;
};
export const SqlColumn: c.Codec<SqlColumn> = c.struct({ name: c.string, type: c.string });

/** The result of a query. */
export type SqlRows = {
  /** The final block as of which the query read. */
  height: number;
  /** The columns. */
  columns: SqlColumn[];
  /** The rows. Each value is null or in PostgreSQL's text form, so numbers are exact. */
  rows: (string | null)[][];
  /** Whether further rows were left out, because of `limit` or because the values reached 2 MiB. */
  truncated: boolean;
};
export const SqlRows: c.Codec<SqlRows> = c.struct({ height: c.u64, columns: c.list(SqlColumn), rows: c.list(c.list(c.option(c.string))), truncated: c.bool });
