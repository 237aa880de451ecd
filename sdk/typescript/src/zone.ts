/** A business zone together with its financial zone. See `docs/guides/zones.md`. */

import type { Account } from "./account.js";
import type * as args from "./arguments.js";
import type { Kanjo } from "./client.js";
import { parseField, u32 } from "./codec.js";
import { backOff } from "./deadline.js";
import { ApiError, InvalidArgumentError, KanjoError, OutcomeUnknownError } from "./errors.js";
import { refuseSurplusArguments, refuseUnknown } from "./errors.js";
import { clientId, mirrorUser, walletId } from "./ids.js";
import { BindingPage, type ClientId, OrderId, OrderView, type Payee, TokenView, ZoneView } from "./ledger.js";
import type { PaymentView, UserId, WalletId, ZoneOperation } from "./ledger.js";
import type { AmountInput, Token, TokenInput } from "./money.js";
import { LightClient } from "./proof/light-client.js";
import { recordHash } from "./proof/rows.js";
import { signalOf } from "./reader.js";
import type { Receipt } from "./transaction.js";

const BINDINGS_MAX = 256;
const TRUSTING_PERIOD_MS = 14 * 86_400_000;
/** Longer than an order's timeout, so that one that the bank never sees comes back in this time. */
const WAIT_MS = 90_000;

/** The options of a transaction that may need several users, such as governors. */
export interface Cosigned extends args.SubmitOptions {
  signedBy?: Account[];
}

export interface Waiting extends args.Cancellable {
  /** Default: 90,000. */
  waitMs?: number;
}

/** A payment in a business zone. */
export interface ZonePayment extends Cosigned {
  /** By its id in the financial zone: a user in this zone, or an ordinary wallet outside it. */
  to: Payee;
  amount: AmountInput;
  /** The mirror token. */
  token: TokenInput;
  /** The greatest fee that the payer accepts. Default: the fee that the financial zone quotes. */
  maxFee?: AmountInput;
  reference?: string;
  /**
   * Payments in the business zone's own tokens, which are made only if the bank pays. `signedBy`
   * must hold the owners of the wallets that they come from.
   */
  goods?: Required<Omit<args.Leg, "reference">>[];
}

/** An order was not paid, and its money and goods are back. The code is the bank's reason. */
export class OrderReturnedError extends KanjoError {
  override name = "OrderReturnedError";

  constructor(readonly order: OrderView) {
    super(order.result ?? "returned", `Order ${order.id} was returned: ${order.result}.`);
  }
}

/**
 * The operations that concern both ledgers. Holders are accounts of the financial zone throughout.
 * All ids follow from the two genesis files, so no node can redirect money to another zone.
 */
export class Zone {
  /** The financial zone's light client of the business zone. */
  readonly id: ClientId;
  /** The business zone's light client of the financial zone. */
  readonly counterparty: ClientId;

  constructor(
    readonly financial: Kanjo,
    readonly business: Kanjo,
  ) {
    if (financial.chain === business.chain) throw new InvalidArgumentError("business", "is the financial zone");
    this.id = clientId(financial.chain, business.chain);
    this.counterparty = clientId(business.chain, financial.chain);
  }

  /** Registers the other ledger under `name` in the ledger of `governor`. Both sides must do so. */
  async register(governor: Account, { name, ...options }: { name: string } & Cosigned): Promise<Receipt> {
    const [host, peer] =
      governor.chain === this.business.chain ? [this.business, this.financial] : [this.financial, this.business];
    const [first] = new LightClient(peer.genesis).memberships;
    const membership = recordHash({ table: "membership", ...first });
    const trust = {
      epoch: 0,
      membership,
      height: 0,
      required: first.rules.floor,
      trusting_period_ms: TRUSTING_PERIOD_MS,
    };
    return begin(host, governor, options).add({ type: "register_zone", name, peer: peer.chain, trust }).submit();
  }

  /** Allows a token in the zone, as its issuer. With `allowed: false`, holders can only recall. */
  async allow(
    issuer: Account,
    { token, allowed = true, ...options }: { token: TokenInput; allowed?: boolean } & Cosigned,
  ) {
    return this.#submit(issuer, token, options, ({ id }) => ({ type: "allow", client: this.id, token: id, allowed }));
  }

  /** Lets the zone's contracts hold a token, as its issuer. The custodian's wallet answers for them. */
  async allowContracts(
    issuer: Account,
    terms: { token: TokenInput; custodian: Account; contractsMax: number } & Cosigned,
  ): Promise<Receipt> {
    const { token, custodian, contractsMax, ...options } = terms;
    const signedBy = [...(options.signedBy ?? []), ...(custodian.user === issuer.user ? [] : [custodian])];
    const fields = { client: this.id, custodian: custodian.wallet, contracts_max: contractsMax };
    return this.#submit(issuer, token, { ...options, signedBy }, ({ id }) => {
      return { type: "allow_contracts", token: id, ...fields };
    });
  }

  /** Creates the mirror of a financial zone's token, as a governor of the business zone. */
  async createMirrorToken(
    governor: Account,
    { token, symbol, walletsMax, ...options }: { token: TokenInput; symbol?: string; walletsMax: number } & Cosigned,
  ): Promise<Receipt> {
    const original = await this.financial.token(token, { signal: options.signal });
    const names = { symbol: symbol ?? original.symbol, name: `Mirror of ${original.symbol}` };
    const terms = { origin: original.id, decimals: original.decimals, wallets_max: walletsMax };
    const operation: ZoneOperation = { type: "mirror_token", client: this.counterparty, ...names, ...terms };
    return begin(this.business, governor, options).add({ type: "zone", operation }).submit();
  }

  /** Binds the holder's wallet to the zone, which can then spend whatever is charged into it. */
  async bind(holder: Account, { token, ...options }: { token: TokenInput } & args.SubmitOptions): Promise<Receipt> {
    const [client, home] = [this.id, holder.wallet];
    return this.#submit(holder, token, options, ({ id }) => ({ type: "bind", client, token: id, home }));
  }

  /** Moves money into the zone. It can be spent there once it is {@link Zone.synced}. */
  async charge(
    holder: Account,
    { amount, token, ...options }: { amount: AmountInput; token: TokenInput } & args.SubmitOptions,
  ) {
    return this.#submit(holder, token, options, (unit) => {
      return {
        type: "charge",
        client: this.id,
        token: unit.id,
        owner: holder.user,
        amount_minor: unit.amount(amount).units,
      };
    });
  }

  /** Takes money back from the zone, by default all of it. The zone need not be running. */
  async recall(
    holder: Account,
    { amount, token, ...options }: { amount?: AmountInput; token: TokenInput } & args.SubmitOptions,
  ) {
    return this.#submit(holder, token, options, (unit) => {
      const units = amount === undefined ? null : unit.amount(amount).units;
      return { type: "recall", client: this.id, token: unit.id, owner: holder.user, amount_minor: units };
    });
  }

  /** Recalls all of a token, and ends the zone's right to spend it or to pay it to the holder. */
  async unbind(holder: Account, { token, ...options }: { token: TokenInput } & args.SubmitOptions): Promise<Receipt> {
    const [client, owner] = [this.id, holder.user];
    return this.#submit(holder, token, options, ({ id }) => ({ type: "unbind", client, token: id, owner }));
  }

  /** Waits until the business zone knows of all of a holder's changes. False after `waitMs`. */
  async synced(holder: Account, { waitMs = WAIT_MS, ...options }: Waiting = {}): Promise<boolean> {
    const [query, end] = [{ owner: holder.user, limit: BINDINGS_MAX }, endOf(waitMs)];
    for (let polls = 1; ; polls++) {
      const { bindings } = await this.financial.get(BindingPage, `zones/${this.id}/bindings`, query, options);
      if (bindings.length === 0) throw new InvalidArgumentError("holder", "has no binding to this zone");
      if (bindings.every((binding) => binding.synced)) return true;
      if (performance.now() >= end) return false;
      await backOff(polls, 0, options.signal);
    }
  }

  /** Returns the holder's account in the business zone, which has the same keys. */
  mirror(holder: Account): Account {
    requireLedger(this.financial, holder);
    const signers = holder.signers.map(([, signer]) => signer);
    return this.business.account(signers, {
      user: mirrorUser(this.financial.chain, holder.user),
      access: holder.access,
    });
  }

  /** Returns the wallet that holds a user's mirror money and goods in the business zone. */
  mirrorWallet(user: UserId): WalletId {
    return walletId(this.business.chain, mirrorUser(this.financial.chain, user));
  }

  /** Orders a payment, and returns once it is `accepted`. The bank may still refuse it. */
  async order(payer: Account, payment: ZonePayment): Promise<OrderId> {
    return orderOf(await this.business.submit(await this.#sign(payer, payment), { signal: payment.signal }));
  }

  /**
   * Pays, and returns once the order is `delivered`.
   *
   * @throws `OrderReturnedError` if the bank refused, or the order timed out
   * @throws `OutcomeUnknownError` if it may still be paid; otherwise as {@link Kanjo.submit}
   */
  async pay(payer: Account, { waitMs = WAIT_MS, ...payment }: ZonePayment & Waiting): Promise<OrderView> {
    const options = { waitMs: parseField("waitMs", u32, waitMs), signal: payment.signal };
    const transaction = await this.#sign(payer, payment);
    const id = orderOf(await this.business.submit(transaction, { signal: payment.signal }));
    const order = await this.follow(id, options).catch((cause) => {
      throw new OutcomeUnknownError(transaction, { cause });
    });
    if (order.status === "returned") throw new OrderReturnedError(order);
    if (order.status === "delivered") return order;
    throw new OutcomeUnknownError(transaction, { cause: new Error(`order ${id} is still ${order.status}`) });
  }

  /** Returns an order. Until it is delivered or returned, this also asks the financial zone. */
  async status(id: OrderId, options?: args.Cancellable): Promise<OrderView> {
    const order = await this.follow(id, { waitMs: 0, signal: signalOf(options) });
    if (order.status !== "accepted") return order;
    try {
      const { status, result, fee_minor } = await this.financial.get(
        OrderView,
        `orders/${order.id}`,
        { zone: this.id },
        options,
      );
      return { ...order, status, result, fee_minor };
    } catch (error) {
      if (error instanceof ApiError && error.code === "unknown_order") return order;
      throw error;
    }
  }

  /** Waits until an order is delivered or returned. After `waitMs`, returns it as `accepted`. */
  async follow(id: OrderId, { waitMs = WAIT_MS, ...options }: Waiting = {}): Promise<OrderView> {
    const [path, end] = [`orders/${parseField("id", OrderId, id)}`, endOf(waitMs)];
    for (;;) {
      const wait = performance.now() < end;
      const order = await this.business.get(OrderView, path, { wait: String(wait) }, options);
      if (order.status !== "accepted" || !wait) return order;
    }
  }

  /** Returns the payment with which the financial zone has credited the payee of an order. */
  async payment(id: OrderId, options?: args.Cancellable): Promise<PaymentView> {
    const path = `orders/${parseField("id", OrderId, id)}`;
    const order = await this.financial.get(OrderView, path, { zone: this.id }, options);
    if (!order.payment) throw new ApiError("unknown_payment", "The order was not paid.", 404);
    return this.financial.payment(order.payment, options);
  }

  /** Returns all or part of an order, as its payee. The payer gets the money back in the zone. */
  async refund(
    payee: Account,
    { order, ...refund }: { order: OrderId } & Omit<args.Refund, "payment"> & args.SubmitOptions,
  ): Promise<Receipt> {
    requireLedger(this.financial, payee);
    return payee.refund({ ...refund, payment: (await this.payment(order, { signal: refund.signal })).id });
  }

  async #submit(
    author: Account,
    token: TokenInput,
    options: Cosigned,
    build: (token: Token) => ZoneOperation,
  ): Promise<Receipt> {
    const transaction = begin(this.financial, author, options);
    const operation = build(await this.financial.token(token, { signal: options.signal }));
    return transaction.add({ type: "zone", operation }).submit();
  }

  async #sign(
    payer: Account,
    { to, amount, token, maxFee, reference, goods = [], signedBy = [], ...options }: ZonePayment,
  ) {
    const { signal } = options;
    const local = (account: Account) => (account.chain === this.business.chain ? account : this.mirror(account));
    const transaction = begin(this.business, this.mirror(payer), { ...options, signedBy: signedBy.map(local) });
    const legs = goods.map(async ({ from, to, amount, token, ...rest }) => {
      refuseUnknown(rest);
      const unit = await this.business.token(token, { signal });
      return { from, to, token: unit.id, amount_minor: unit.amount(amount).units };
    });
    const [unit, ...reserved] = await Promise.all([this.business.token(token, { signal }), ...legs]);
    const { units } = unit.amount(amount);
    const max_fee_minor = maxFee === undefined ? await this.#quoteFee(unit, units, signal) : unit.amount(maxFee).units;
    const order = {
      token: unit.id,
      payer: payer.user,
      payee: to,
      amount_minor: units,
      max_fee_minor,
      reference,
      goods: reserved,
    };
    return transaction.add({ type: "zone", operation: { type: "order", ...order } }).sign();
  }

  /** The quote is unproven. A false one cannot change the fee, which the ledger's policy sets. */
  async #quoteFee(mirror: Token, units: bigint, signal?: AbortSignal): Promise<bigint> {
    const { tokens } = await this.business.get(ZoneView, `zones/${this.counterparty}`, {}, { signal });
    const origin = tokens.find((it) => it.role === "mirror" && it.token === mirror.id)?.origin;
    if (origin === undefined) throw new InvalidArgumentError("token", `${mirror.symbol} is not a mirror token`);
    const fee = (await this.financial.get(TokenView, `tokens/${origin}`, {}, { signal })).policy?.fee;
    return fee ? fee.flat_minor + (units * BigInt(fee.basis_points)) / 10_000n : 0n;
  }
}

refuseSurplusArguments(Zone, {
  register: 2,
  allow: 2,
  allowContracts: 2,
  createMirrorToken: 2,
  bind: 2,
  charge: 2,
  recall: 2,
  unbind: 2,
  payment: 2,
  refund: 2,
  synced: 2,
  order: 2,
  pay: 2,
  status: 2,
  follow: 2,
});

function requireLedger(ledger: Kanjo, account: Account): void {
  if (account.chain !== ledger.chain) throw new InvalidArgumentError("account", `is not of ${ledger.genesis.name}`);
}

function begin(ledger: Kanjo, author: Account, { signedBy = [], ...options }: Cosigned) {
  for (const account of [author, ...signedBy]) requireLedger(ledger, account);
  return author.transaction(options).signedBy(...signedBy);
}

const endOf = (waitMs: number) => performance.now() + parseField("waitMs", u32, waitMs);
const orderOf = (receipt: Receipt): OrderId => receipt.created[0]!.id;
