/** The transaction builder, and those of its methods that do more than convert their arguments. */

import { bytesToHex, hexToBytes, randomBytes } from "@noble/hashes/utils.js";
import type { Account } from "./account.js";
import type * as args from "./arguments.js";
import { closingAction, dueAccruals } from "./books.js";
import type { Kanjo } from "./client.js";
import { encode, parseField, publicKey } from "./codec.js";
import { ApiError, FailedError, InvalidArgumentError, refuseSurplusArguments, refuseUnknown } from "./errors.js";
import { idBytes, userId, walletId } from "./ids.js";
import { Access, AccrualPage, KeySignature, type Operation, PendingId, TransactionBody } from "./ledger.js";
import { UserId, WalletId } from "./ledger.js";
import type { Condition, PaymentRequestId, PaymentView, Recurrence, SplitPart } from "./ledger.js";
import type { AmountInput, Token } from "./money.js";
import { PlainBuilder } from "./plain-operations.js";
import { labelOf, milliseconds } from "./steps.js";
import { type Receipt, SignedTransaction, transactionId } from "./transaction.js";

const APPROVAL_MS = 7 * 86_400_000;

const keyBytes = (key: string) => bytesToHex(encode(publicKey, key));

/** Returns a parsed access whose keys are in the ledger's order. */
export function parseAccess(json: Access): Access {
  const access = parseField("access", Access, json);
  if ("shared" in access) access.shared.keys.sort((a, b) => (keyBytes(a) < keyBytes(b) ? -1 : 1));
  return access;
}

/** Returns the keys of a user. */
export const keysOf = (access: Access): string[] => ("shared" in access ? access.shared.keys : [access.single]);

/** Returns the access for which any one of `keys` signs. */
export function accessOf(keys: readonly string[]): Access {
  const [first = "", ...others] = new Set(keys);
  return parseAccess(others.length > 0 ? { shared: { threshold: 1, keys: [first, ...others] } } : { single: first });
}

const byId = (a: UserId, b: UserId) => (idBytes(a) < idBytes(b) ? -1 : 1);

function partOf(token: Token, { to, ...portion }: args.SplitPart): SplitPart {
  if (Object.keys(portion).length === 1) {
    if ("amount" in portion) return { to, portion: { amount_minor: token.amount(portion.amount).units } };
    if ("remainder" in portion && portion.remainder === true) return { to, portion: "remainder" };
    if ("share" in portion && portion.share?.length === 2)
      return { to, portion: { share: { numerator: portion.share[0], denominator: portion.share[1] } } };
  }
  throw new InvalidArgumentError("parts", "each needs one of amount, share: [numerator, denominator] and remainder");
}

/**
 * Collects operations that take effect together or not at all. Invalid arguments are reported by
 * {@link TransactionBuilder.sign} and {@link TransactionBuilder.submit}, before anything is
 * submitted.
 */
export class TransactionBuilder extends PlainBuilder {
  readonly #parties = new Map<UserId, Account>();
  readonly #idempotencyKey: string | undefined;

  /** @internal */
  constructor(kanjo: Kanjo, author: Account, { idempotencyKey, signal, ...rest }: args.SubmitOptions) {
    super(kanjo, author, signal);
    refuseUnknown(rest);
    this.#idempotencyKey = idempotencyKey;
  }

  /** Like `money`, in the token of a hold. */
  async #moneyOfHold(hold: PendingId, amount: AmountInput) {
    return this.money(await this.kanjo.prover.tokenOfHold(parseField("hold", PendingId, hold), this.signal), amount);
  }

  /** Adds any operation of the ledger, with token numbers and amounts in smallest units. */
  add(operation: Operation): this {
    return this.step(() => [operation]);
  }

  /**
   * Makes the transaction fail unless the condition holds at this point. Amounts are in smallest
   * units.
   */
  require(condition: Condition): this {
    return this.add({ type: "require", condition });
  }

  /** Makes the transaction fail with `fee_too_high` if the fee for a payment or hold exceeds `maxFee`. */
  capFee({ from: wallet = this.author.wallet, amount, token, maxFee, ...rest }: args.CapFee): this {
    return this.step(async () => {
      refuseUnknown(rest);
      const [payment, fee] = [await this.money(token, amount), await this.money(token, maxFee)];
      return [
        { type: "require", condition: { if: "fee_at_most", wallet, ...payment, max_fee_minor: fee.amount_minor } },
      ];
    });
  }

  /** Adds signers, whose wallets the transaction may then spend from. */
  signedBy(...accounts: Account[]): this {
    for (const account of accounts) if (account.user !== this.author.user) this.#parties.set(account.user, account);
    return this;
  }

  /** Registers a user with its wallet number 0, and gives both the label. */
  createUser({ access: json, number = 0, ...label }: args.CreateUser): this {
    return this.step(() => {
      const [access, { chain }] = [parseAccess(json), this.kanjo];
      const user = userId(chain, access, number);
      return [
        { type: "create_user", access, number: BigInt(number) },
        { type: "create_wallet", owner: user, number: 0n },
        ...labelOf({ user }, label),
        ...labelOf({ wallet: walletId(chain, user) }, label),
      ];
    });
  }

  createWallet({ owner = this.author.user, number, ...label }: args.CreateWallet): this {
    return this.step(() => {
      const labels = labelOf({ wallet: walletId(this.kanjo.chain, owner, number ?? null) }, label);
      return [{ type: "create_wallet", owner, number: BigInt(number) }, ...labels];
    });
  }

  /** Replaces the category and the metadata of a user or wallet, and can give it an external id. */
  label(target: { user: UserId } | { wallet: WalletId }, { externalId, metadata = {}, ...rest }: args.Label): this {
    return this.step(() => labelOf(target, { externalId, metadata, ...rest }));
  }

  /** Appoints the users of whom `threshold` can replace the author's keys, unless it vetoes in time. */
  setGuardians({ guardians, threshold, delayMs, ...rest }: args.SetGuardians): this {
    return this.step(() => {
      refuseUnknown(rest);
      const holders = guardians.map((user) => parseField("guardians", UserId, user)).sort(byId);
      return [{ type: "set_guardians", grant: { role: "guardian", holders, threshold }, delay_ms: delayMs }];
    });
  }

  /** Pays. A payee at another bank gets that bank's token, at par. */
  pay({ from = this.author.wallet, to, amount, token, reference, ...label }: args.Pay): this {
    return this.labelled(label, async () => ({
      type: "transfer",
      from,
      to,
      reference,
      ...(await this.money(token, amount)),
    }));
  }

  /** Pays several wallets at once. Each part is a payment with its own id and fee, and all share the label. */
  split({ from = this.author.wallet, amount, token, parts, reference, ...label }: args.Split): this {
    return this.labelled(label, async () => {
      if (!Array.isArray(parts)) throw new InvalidArgumentError("parts", "expected an array");
      const unit = await this.kanjo.prover.token(token, this.signal);
      const total = amount === "all" ? null : unit.amount(amount).units;
      return {
        type: "split",
        token: unit.id,
        from,
        amount_minor: total,
        parts: parts.map((it) => partOf(unit, it)),
        reference,
      };
    });
  }

  /** Pays a request. The ledger checks its terms, whether they are stated or come from the node. */
  payRequest({ request, from = this.author.wallet, to, amount, token, ...label }: args.PayRequest): this {
    return this.labelled(label, async () => {
      if (to !== undefined && amount !== undefined && token !== undefined)
        return { type: "pay_request", request, from, to, ...(await this.money(token, amount)) };
      if ([to, amount, token].some((it) => it !== undefined))
        throw new InvalidArgumentError("request", "state all of to, amount and token, or none");
      const terms = await this.kanjo.paymentRequest(request, { signal: this.signal });
      return { type: "pay_request", request, from, to: terms.to, token: terms.token, amount_minor: terms.amount_minor };
    });
  }

  /** Cancels an open request, as its payee. */
  override cancelRequest(request: PaymentRequestId | args.CancelRequest): this {
    return super.cancelRequest(typeof request === "object" && request !== null ? request : { request });
  }

  /** Sets more money aside for a hold, as its payer. */
  increaseHold({ hold, amount, ...rest }: args.ChangeHold): this {
    return this.step(async () => {
      refuseUnknown(rest);
      return [{ type: "increase_hold", pending: hold, ...(await this.#moneyOfHold(hold, amount)) }];
    });
  }

  /** Returns a part of a hold to its payer, as its agent. */
  decreaseHold({ hold, amount, ...rest }: args.ChangeHold): this {
    return this.step(async () => {
      refuseUnknown(rest);
      return [
        { type: "decrease_hold", pending: hold, amount_minor: (await this.#moneyOfHold(hold, amount)).amount_minor },
      ];
    });
  }

  /** Pays all or part of a hold, or more within its tolerance, as its agent. */
  capture({ hold, amount, keepRest: keep_rest, ...label }: args.Capture): this {
    return this.labelled(label, async () => {
      const money = amount === undefined ? null : await this.#moneyOfHold(hold, amount);
      return {
        type: "post",
        pending: parseField("hold", PendingId, hold),
        amount_minor: money?.amount_minor,
        keep_rest,
      };
    });
  }

  /**
   * Returns all or part of a payment, as its receiver. The ledger checks what the node says about
   * it.
   */
  refund({ payment: id, amount, reference, ...label }: args.Refund): this {
    return this.labelled(label, async () => {
      let payment = await this.kanjo.payment(id, { signal: this.signal });
      if (payment.failure !== null) throw new InvalidArgumentError("payment", "failed, so it cannot be refunded");
      // Between banks, the payee refunds its own leg, which directly precedes the payer's.
      if (payment.payee_token !== null) {
        const previous = payment.id.replace(/\d+$/, (posting) => `${Number(posting) - 1}`);
        payment = await this.kanjo.payment(previous, { signal: this.signal });
      }
      const { token, evidence, from: to, to: from } = payment;
      if (evidence === null) throw new ApiError("forbidden", "This API key may not read the receiver's wallet.", 403);
      const money =
        amount === undefined ? { token, amount_minor: await this.#restOf(payment) } : await this.money(token, amount);
      return { type: "refund", payment: payment.id, from, to, reference, evidence, ...money };
    });
  }

  /**
   * Returns the amount of a refund that names none. A retry must repeat the amount of the first
   * attempt, which has changed what is left.
   */
  async #restOf({ id, amount_minor: amount, refundable_minor: refundable }: PaymentView): Promise<bigint> {
    const [key, options] = [this.#idempotencyKey, { signal: this.signal }];
    const first =
      key &&
      (await this.kanjo.outcomeOfKey(this.author.user, key, options).catch((error: unknown) => {
        if (error instanceof FailedError) return error.receipt;
        throw error;
      }));
    const earlier = first ? (await this.kanjo.transaction(first.id, options)).transaction.body.operations : [];
    const repeated = earlier.filter((it) => it.type === "refund").findLast((it) => it.payment === id);
    // If nothing is left, the ledger's failure says why.
    return repeated?.amount_minor ?? (refundable || amount);
  }

  /** Has the ledger make a payment later, once or repeatedly. */
  schedule(schedule: args.Schedule): this {
    const { from = this.author.wallet, to, amount, token, reference, ...rest } = schedule;
    const { firstAt, every, times, onInsufficientFunds: on_insufficient_funds = "skip", ...label } = rest;
    return this.labelled(label, async () => {
      const dates = {
        first_ms: milliseconds("firstAt", firstAt),
        every: every && (await this.#recurrence(every)),
        times,
      };
      return {
        type: "schedule",
        from,
        to,
        reference,
        on_insufficient_funds,
        ...dates,
        ...(await this.money(token, amount)),
      };
    });
  }

  async #recurrence(every: NonNullable<args.Schedule["every"]>): Promise<Recurrence> {
    if ("milliseconds" in every) return every;
    const { timeZone = "UTC", ...interval } = every;
    const [[unit, count] = [], other] = Object.entries(interval);
    if ((unit !== "days" && unit !== "months") || other)
      throw new InvalidArgumentError("every", "expected days or months");
    return {
      local: { unit, count: count!, time_zone: await this.kanjo.timeZoneRule(timeZone, { signal: this.signal }) },
    };
  }

  /** Proposes an exchange on the ledger. The last party to agree pays all legs at once. */
  proposeBundle({ parties, legs, conditions, expiresAt, ...label }: args.ProposeBundle): this {
    const resolve = async ({ from = this.author.wallet, token, amount, ...leg }: args.Leg) => ({
      ...leg,
      from,
      ...(await this.money(token, amount)),
    });
    return this.labelled(label, async () => {
      const others = parties
        .map((user) => parseField("parties", UserId, user))
        .filter((user) => user !== this.author.user);
      const terms = { parties: others.sort(byId), conditions, expires_ms: milliseconds("expiresAt", expiresAt) };
      return { type: "propose_bundle", ...terms, legs: await Promise.all(legs.map(resolve)) };
    });
  }

  /**
   * Dates the payments, splits, issuances, redemptions and interest that follow. For a day before
   * today, the token's accountant must sign.
   */
  valueDate(date: args.Day): this {
    return this.add({ type: "value_date", date });
  }

  /** Books a wallet's entries from another ledger, as the token's issuer and accountant. */
  importEntries({ token, wallet, entries, ...label }: args.ImportEntries): this {
    return this.labelled(label, async () => {
      if (!Array.isArray(entries)) throw new InvalidArgumentError("entries", "expected an array");
      const unit = await this.kanjo.prover.token(token, this.signal);
      const converted = entries.map(({ amount, ...it }) => ({ ...it, amount_minor: unit.amount(amount).units }));
      return { type: "import_entries", token: unit.id, wallet, entries: converted };
    });
  }

  /**
   * Closes the books for good through the date of a trial balance, as an accountant. If the role
   * needs further approvals, this proposes the close.
   */
  closePeriod({ trialBalance, reference, expiresAt = Date.now() + APPROVAL_MS, ...rest }: args.ClosePeriod): this {
    return this.strict(rest, () => {
      const [action, reason] = [closingAction(trialBalance), { code: "PERIOD_END", reference }];
      return { type: "action", request: { action, reason, expires_ms: milliseconds("expiresAt", expiresAt) } };
    });
  }

  /**
   * Pays or charges the {@link dueAccruals} of a page, as the token's issuer. The owners of the
   * wallets that pay must sign too.
   */
  payInterest({ accruals: page, counterparty = this.author.wallet, ...rest }: args.PayInterest): this {
    return this.step(() => {
      refuseUnknown(rest);
      const { token, side, terms, height } = parseField("accruals", AccrualPage, page);
      const [due, common] = [dueAccruals(page), { token, side, counterparty, terms, height }];
      if (due.length === 0) throw new InvalidArgumentError("accruals", "no interest is due");
      return due.map(({ wallet, amount_minor }) => ({ type: "pay_interest", wallet, amount_minor, ...common }));
    });
  }

  /** Sets a bank's terms for payments to and from another, as its token's issuer. */
  setInterbankTerms(terms: args.SetInterbankTerms): this {
    const { token, other, limit, settlementToken, mode, wallet = this.author.wallet, enabled = true, ...rest } = terms;
    return this.strict(rest, async () => {
      const [own, settlement_token] = [await this.money(token, limit), await this.tokenNumber(settlementToken)];
      const terms = { enabled, limit_minor: own.amount_minor, settlement_token, wallet, mode };
      return { type: "set_interbank_terms", token: own.token, other: await this.tokenNumber(other), terms };
    });
  }

  /** Names a wallet's bank, so that what it is paid in another bank's token arrives in that of its own. */
  setBank({ tokens, wallet = this.author.wallet, ...rest }: args.SetBank): this {
    return this.strict(rest, async () => {
      if (!Array.isArray(tokens)) throw new InvalidArgumentError("tokens", "expected an array");
      return { type: "set_bank", wallet, tokens: await Promise.all(tokens.map((it) => this.tokenNumber(it))) };
    });
  }

  #sortedParties(): Account[] {
    return [...this.#parties.values()].sort((a, b) => byId(a.user, b.user));
  }

  /** @internal Returns the body of a new transaction, with a random salt. */
  async body(): Promise<TransactionBody> {
    const users = this.#sortedParties().map(({ user }) => user);
    const operations: Operation[] = users.length > 0 ? [{ type: "parties", users }] : [];
    await this.appendTo(operations);
    const removesGuardians = operations.some((it) => it.type === "set_guardians" && it.grant.holders.length === 0);
    return TransactionBody.parse({
      version: removesGuardians ? 2 : 1,
      chain: this.kanjo.chain,
      author: this.author.user,
      valid_until_ms: Date.now() + this.kanjo.validForMs,
      salt: BigInt(`0x${bytesToHex(randomBytes(8))}`),
      operations,
      idempotency_key: this.#idempotencyKey,
    });
  }

  /**
   * Signs a new transaction, with a random salt. Store it if you must be able to resubmit it after
   * a crash.
   */
  async sign(): Promise<SignedTransaction> {
    const [parties, body] = [this.#sortedParties(), await this.body()];
    const id = transactionId(body);
    const signatures: KeySignature[] = [];
    // Key positions run through the author's keys, and then through those of each party.
    let offset = 0;
    for (const { signers, keyCount } of [this.author, ...parties]) {
      for (const [position, signer] of signers) {
        const signed = await signer.sign(hexToBytes(id));
        const parts = "assertion" in signed ? signed : { signature: bytesToHex(signed) };
        signatures.push(parseField("signature", KeySignature, { ...parts, key: offset + position }));
      }
      offset += keyCount;
    }
    return new SignedTransaction({ body, signatures }, id);
  }

  /** Signs a new transaction and submits it. See {@link Kanjo.submit} for the errors. */
  async submit(): Promise<Receipt> {
    return this.kanjo.submit(await this.sign(), { signal: this.signal });
  }
}

refuseSurplusArguments(TransactionBuilder, { label: 2, signedBy: Infinity, sign: 0, submit: 0 });
