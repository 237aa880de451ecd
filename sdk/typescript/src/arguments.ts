/**
 * The arguments of the money operations.
 *
 * Times are absolute, so that a repeated call with the same idempotency key has the same content.
 * References and labels are permanent and must not contain personal data.
 */

import type { BytesInput } from "./contract.js";
import type { AccrualPage, Address, PaymentRequestId, SettlementMode, Side, TrialBalance } from "./ledger.js";
import type { Access, Condition, OnInsufficientFunds, PendingId, UserId, WalletId } from "./ledger.js";
import type { AmountInput, TokenInput } from "./money.js";

export type * from "./plain-arguments.js";

/** A date, or milliseconds since 1970. */
export type Time = Date | number;

/** A day in the time zone of a token's books, such as `2026-03-31`. */
export type Day = string;

export interface Cancellable {
  signal?: AbortSignal;
}

export interface SubmitOptions extends Cancellable {
  /**
   * Makes the call safe to repeat, even from another process: a repeat returns the first outcome.
   */
  idempotencyKey?: string;
}

/** The arguments of an operation that is submitted as a transaction of its own. */
export type Submit<Arguments> = Arguments & SubmitOptions;

/** Your own data about a user, wallet or payment. */
export interface Label {
  /**
   * An id from your system. It is searchable, permanent, and unique among those that the author
   * assigns.
   */
  externalId?: string;
  category?: string;
  /** At most 16 pairs. */
  metadata?: Record<string, string>;
}

export interface CreateUser extends Label {
  access: Access;
  /** Distinguishes users with the same keys. Default: 0. */
  number?: bigint | number;
}

export interface CreateWallet extends Label {
  /** A number that the owner has not used. */
  number: bigint | number;
  /** Default: the author. */
  owner?: UserId;
}

export interface Leg {
  /** Default: the account's wallet. */
  from?: WalletId;
  to: WalletId;
  amount: AmountInput;
  token: TokenInput;
  /** At most 64 bytes. */
  reference?: string;
}

export interface Pay extends Leg, Label {}

export interface CapFee extends Pick<Leg, "from" | "amount" | "token"> {
  /** The highest fee for paying or holding `amount`. */
  maxFee: AmountInput;
}

export interface Capture extends Label {
  hold: PendingId;
  /** Default: all that is on hold. */
  amount?: AmountInput;
  /** Keeps the rest on hold for further captures. By default it returns to the payer. */
  keepRest?: boolean;
}

export interface ChangeHold {
  hold: PendingId;
  /** The amount to add or to release. */
  amount: AmountInput;
}

/** A payee of a split, who receives an amount, a fraction of the total, or what the others leave. */
export type SplitPart = { to: WalletId } & (
  { amount: AmountInput } | { share: readonly [numerator: number, denominator: number] } | { remainder: true }
);

export interface Split extends Omit<Pay, "to"> {
  /** The total without fees, or `"all"` for all that the wallet can pay without credit. */
  amount: AmountInput;
  /** At most 64, of which one can be the remainder. */
  parts: readonly SplitPart[];
}

/** State `to`, `amount` and `token` as the payer saw them, or none of them to pay whatever it asks for. */
export interface PayRequest extends Partial<Omit<Leg, "reference">>, Label {
  request: PaymentRequestId;
}

export interface AttestPayeeName extends Cancellable {
  user: UserId;
  /** 1 to 140 characters, without control or invisible ones. */
  name: string;
}

export interface Refund extends Label {
  /** A payment's id, such as that of one part of a split, or that of a transaction with one payment. */
  payment: string;
  /** Default: what earlier refunds and reversals have left. */
  amount?: AmountInput;
  reference?: string;
}

export interface Schedule extends Pay {
  firstAt: Time;
  /**
   * Default: one payment only. Days and months follow the calendar of an IANA time zone, by default
   * UTC.
   */
  every?: { months: number; timeZone?: string } | { days: number; timeZone?: string } | { milliseconds: number };
  /** The number of payments. Default: no limit. */
  times?: number;
  /** Default: `skip`. */
  onInsufficientFunds?: OnInsufficientFunds;
}

export interface ProposeBundle extends Label {
  /** The other users who must agree. */
  parties: UserId[];
  legs: Leg[];
  conditions?: Condition[];
  expiresAt: Time;
}

export interface PayInterest {
  /** A page of `kanjo.accruals`. Its amounts are the node's word. */
  accruals: AccrualPage;
  /** The wallet that pays the interest, or on the debit side receives it. Default: the account's wallet. */
  counterparty?: WalletId;
}

export interface ImportEntries extends Label {
  token: TokenInput;
  wallet: WalletId;
  /** At most 20,000. The side is `credit` if money arrived in the wallet. */
  entries: readonly { date: Day; side: Side; amount: AmountInput; reference?: string }[];
}

export interface ClosePeriod {
  /** The trial balance as of the period's last day. */
  trialBalance: TrialBalance;
  /** At most 64 bytes. */
  reference?: string;
  /** The deadline for the approvals of further accountants. Default: in 7 days. */
  expiresAt?: Time;
}

export interface SetInterbankTerms {
  /** This bank's token. */
  token: TokenInput;
  /** The other bank's token. */
  other: TokenInput;
  /** The most that the other bank may owe this one. */
  limit: AmountInput;
  settlementToken: TokenInput;
  mode: SettlementMode;
  /** The wallet from and to which this bank settles. Default: the account's wallet. */
  wallet?: WalletId;
  /** If false, no payment passes in either direction. Default: true. */
  enabled?: boolean;
}

export interface SetBank {
  /** The bank's token, or one for each currency. */
  tokens: readonly TokenInput[];
  /** Default: the account's wallet. */
  wallet?: WalletId;
}

export interface SetGuardians {
  guardians: readonly UserId[];
  /** How many of them must agree. */
  threshold: number;
  /** The time for a veto. */
  delayMs: number;
}

export interface ReadContract extends Cancellable {
  to: Address;
  /** The selector and the ABI-encoded arguments. */
  input: BytesInput;
  /** `msg.sender`. Default: the zero address. */
  sender?: Address;
}
