/**
 * Queries. They return the node's answers, unproven, with the field names of the HTTP API and with
 * amounts as `bigint` in smallest units. They see every transaction that this client has submitted.
 */

import type { Cancellable, Day, ReadContract, Time } from "./arguments.js";
import type { TransactionBuilder } from "./builder.js";
import { type Codec, parseField, string, stringify, u64 } from "./codec.js";
import { CallResponse, digitsOf, type Hex, outputOf, throwIfTemporary } from "./contract.js";
import { Deadline } from "./deadline.js";
import { ApiError, InvalidArgumentError, refuseUnknown } from "./errors.js";
import { subscribe } from "./events.js";
import * as ledger from "./ledger.js";
import { TransactionId, UserId, WalletId } from "./ledger.js";
import { type AmountInput, Token, type TokenInput } from "./money.js";
import { checkPageCount, type Period } from "./period.js";
import { receiptOf } from "./submitter.js";
import type { Receipt } from "./transaction.js";
import { parseResponse, type Query, readText, type Transport } from "./transport.js";

/** An external id is unique only in the namespace of the user who assigned it. */
export interface ExternalId extends Cancellable {
  externalId: string;
  namespace: UserId;
}

export interface Paging extends Cancellable {
  /** The number of items to ask for in each request. */
  pageSize?: number;
}

export interface AccountFilter extends Paging, Partial<ExternalId> {
  category?: string;
}

export interface PaymentFilter extends Paging, Partial<ExternalId> {
  /** The wallet that pays or is paid. Without the scope `read-all`, this or `externalId` is required. */
  wallet?: WalletId;
  token?: TokenInput;
  status?: ledger.PaymentStatus;
  /** The start of the period in which it was made. */
  since?: Time;
  /** The first moment after that period. */
  until?: Time;
  /** The least amount. It needs `token`, and so does `maxAmount`. */
  minAmount?: AmountInput;
  maxAmount?: AmountInput;
}

/** The date by which a statement selects entries. Default: the value date, if the days are those of the token's books. */
export interface StatementBasis {
  by?: ledger.DateBasis;
}

export interface StatementOptions extends Period, Cancellable {
  token: TokenInput;
}

export interface TrialBalanceOptions extends Cancellable {
  /** The last value date that counts. Default: all do. */
  date?: Day;
  /** The last block that counts. Default: the newest. */
  height?: number;
  /** The IANA time zone of `date`, if the token has no books. Default: UTC. */
  timeZone?: string;
}

/** Name either `wallets` or `category`. */
export interface AccrualQuery extends Cancellable {
  token: TokenInput;
  /** At most 100. */
  wallets?: readonly WalletId[];
  /** All wallets that are now in this category or below it. */
  category?: string;
  /** The side whose balances bear interest. Default: `credit`. */
  side?: ledger.Side;
  from: Day;
  /** The last day, which is included. */
  to: Day;
  /** The yearly rate in parts per million. */
  ratePpm: number;
  dayCount: ledger.DayCount;
  rounding: ledger.Rounding;
}

export interface EventOptions extends Cancellable {
  /**
   * The id of the last event that you handled, or `"0"` for all. Default: from the first `next()`
   * on.
   */
  after?: ledger.EventId;
  /** Only the transactions and entries of this wallet. */
  wallet?: WalletId;
}

const tokenName = (token: TokenInput) => (token instanceof Token ? token.id : token);

/** Returns the signal of options that have no other members. */
export function signalOf({ signal, ...rest }: Cancellable = {}): AbortSignal | undefined {
  refuseUnknown(rest);
  return signal;
}

function searchQuery({ externalId, namespace }: ExternalId): Query {
  return {
    external_id: parseField("externalId", string, externalId),
    namespace: parseField("namespace", UserId, namespace),
  };
}

/** The queries of a {@link Kanjo} client. They throw {@link ApiError}, or `UnreachableError`. */
export abstract class Reader {
  readonly #transport: Transport;

  /** @internal */
  constructor(transport: Transport) {
    this.#transport = transport;
  }

  abstract token(token: TokenInput, options?: Cancellable): Promise<Token>;

  #get<T>(codec: Codec<T>, path: string, query: Query, options?: Cancellable): Promise<T> {
    return this.#transport.get(codec, `/v1/${path}`, query, signalOf(options));
  }

  /** Posts a request that is safe to repeat, with the retries of a read. */
  async #ask<T>(codec: Codec<T>, path: string, request: object, options?: Cancellable): Promise<T> {
    return parseResponse(codec, await this.#transport.open(`/v1/${path}`, {}, signalOf(options), readText, request));
  }

  async *#pages<Page extends { next_cursor: string | null }>(
    codec: Codec<Page>,
    path: string,
    query: Query,
    options: Paging,
  ) {
    const { pageSize: limit, ...rest } = options;
    let cursor: string | null = null;
    do {
      const page: Page = await this.#get(codec, path, { ...query, limit, cursor }, rest);
      yield page;
      cursor = page.next_cursor;
    } while (cursor !== null);
  }

  /** Gets any JSON resource under `/v1/`, such as `get(ledger.BlockPage, "blocks", { limit: 5 })`. */
  async get<T>(codec: Pick<Codec<T>, "parse">, path: string, query: Query = {}, options?: Cancellable): Promise<T> {
    return this.#get(codec as Codec<T>, path, query, options);
  }

  /** Posts JSON to a path under `/v1/`, such as `sql/query`. It makes one attempt. */
  async post<T>(codec: Codec<T>, path: string, body: object = {}, options?: Cancellable): Promise<T> {
    const deadline = new Deadline(this.#transport.timeoutMs, signalOf(options));
    const request = { method: "POST", headers: { "content-type": "application/json" }, body: stringify(body) };
    try {
      const text = await this.#transport.send(`/v1/${path}`, { ...request, signal: deadline.signal }, readText);
      return parseResponse(codec, text);
    } finally {
      deadline.end();
    }
  }

  async status(options?: Cancellable): Promise<ledger.Status> {
    return this.#get(ledger.Status, "status", {}, options);
  }

  async user(id: UserId, options?: Cancellable): Promise<ledger.UserView> {
    return this.#get(ledger.UserView, `users/${parseField("id", UserId, id)}`, {}, options);
  }

  /** Returns a wallet with up to 1,000 balances, from the token number `fromToken` on. */
  async wallet(
    id: WalletId,
    { fromToken, ...options }: { fromToken?: number } & Cancellable = {},
  ): Promise<ledger.WalletView> {
    return this.#get(
      ledger.WalletView,
      `wallets/${parseField("id", WalletId, id)}`,
      { from_token: fromToken },
      options,
    );
  }

  async transaction(id: TransactionId, options?: Cancellable): Promise<ledger.TransactionView> {
    return this.#get(ledger.TransactionView, `transactions/${parseField("id", TransactionId, id)}`, {}, options);
  }

  /**
   * Returns a payment, by its id or by that of a transaction with exactly one payment. Check its
   * `status`: it may have failed, or have been refunded or reversed.
   */
  async payment(id: string, options?: Cancellable): Promise<ledger.PaymentView> {
    const asked = parseField("payment", id?.length === 64 ? TransactionId : ledger.PaymentId, id);
    const payment = await this.#get(ledger.PaymentView, `payments/${asked}`, {}, options);
    if (payment.id === asked || payment.id.startsWith(`${asked}-`)) return payment;
    throw new ApiError("bad_response", "The node answered with another payment.", 200);
  }

  /** Returns the first payment with an external id. {@link Reader.payments} lists all of a split or hold. */
  async findPayment({ externalId, namespace, ...options }: ExternalId): Promise<ledger.PaymentView | null> {
    return (
      (await this.#get(ledger.PaymentPage, "payments", searchQuery({ externalId, namespace }), options)).payments[0] ??
      null
    );
  }

  /** Returns a hold with its status and timeline. */
  async hold(id: ledger.PendingId, options?: Cancellable): Promise<ledger.HoldView> {
    return this.#get(ledger.HoldView, `holds/${parseField("hold", ledger.PendingId, id)}`, {}, options);
  }

  /** Returns the terms and the status of a payment request. */
  async paymentRequest(id: ledger.PaymentRequestId, options?: Cancellable): Promise<ledger.PaymentRequestView> {
    const path = `payment-requests/${parseField("request", ledger.PaymentRequestId, id)}`;
    return this.#get(ledger.PaymentRequestView, path, {}, options);
  }

  /** Returns the name that the sponsor of a wallet's owner attests. Show it before a payment. */
  async payeeName(wallet: WalletId, options?: Cancellable): Promise<ledger.PayeeName> {
    return this.#get(ledger.PayeeName, `wallets/${parseField("wallet", WalletId, wallet)}/payee-name`, {}, options);
  }

  /** @internal */
  async publishPayeeName(opening: { user: UserId; name: string; salt: ledger.Hash }, options?: Cancellable) {
    return this.#ask(ledger.PublishedName, "payee-names", opening, options);
  }

  /**
   * Returns the outcome and the fees that a transaction would have now. Nothing is signed or
   * recorded. That it would fail is not an error: check `result`.
   */
  async dryRun(transaction: TransactionBuilder, options?: Cancellable): Promise<ledger.DryRun> {
    const { author, operations } = await transaction.body();
    return this.#ask(ledger.DryRun, "dry-runs", { author, operations }, options);
  }

  async #paymentQuery(filter: PaymentFilter): Promise<[Query, Paging]> {
    const { wallet, token, status, since, until, minAmount, maxAmount, externalId, namespace, ...paging } = filter;
    const unit = token === undefined ? undefined : await this.token(token, { signal: paging.signal });
    const units = (amount?: AmountInput) => {
      if (amount === undefined) return undefined;
      if (!unit) throw new InvalidArgumentError("token", "is required with a filter on the amount");
      return `${unit.amount(amount).units}`;
    };
    const ms = (name: string, time?: Time) => time && parseField(name, u64, +time);
    const period = { from_ms: ms("since", since), to_ms: ms("until", until) };
    const amounts = { token: unit?.id, min_amount_minor: units(minAmount), max_amount_minor: units(maxAmount) };
    return [{ wallet, status, ...period, ...amounts, external_id: externalId, namespace }, paging];
  }

  /** Yields the payments that match all filters, newest first. Failed ones need `status: "failed"`. */
  async *payments(filter: PaymentFilter = {}): AsyncGenerator<ledger.PaymentView, void> {
    const [query, paging] = await this.#paymentQuery(filter);
    for await (const page of this.#pages(ledger.PaymentPage, "payments", query, paging)) yield* page.payments;
  }

  /** Yields the holds that match all filters, newest first. */
  async *holds(filter: PaymentFilter = {}): AsyncGenerator<ledger.HoldView, void> {
    const [query, paging] = await this.#paymentQuery(filter);
    for await (const page of this.#pages(ledger.HoldPage, "holds", query, paging)) yield* page.holds;
  }

  async findUser(search: ExternalId): Promise<ledger.UserSummary | null> {
    searchQuery(search);
    return (await this.users(search).next()).value ?? null;
  }

  async findWallet(search: ExternalId): Promise<ledger.WalletSummary | null> {
    searchQuery(search);
    return (await this.wallets(search).next()).value ?? null;
  }

  /** Yields the users that match all filters. */
  async *users(filter: AccountFilter & { sponsor?: UserId } = {}): AsyncGenerator<ledger.UserSummary, void> {
    const { externalId: external_id, namespace, category, sponsor, ...paging } = filter;
    const query = { external_id, namespace, category, sponsor };
    for await (const page of this.#pages(ledger.UserPage, "users", query, paging)) yield* page.users;
  }

  /** Yields the wallets that match all filters. */
  async *wallets(filter: AccountFilter & { owner?: UserId } = {}): AsyncGenerator<ledger.WalletSummary, void> {
    const { externalId: external_id, namespace, category, owner, ...paging } = filter;
    const query = { external_id, namespace, category, owner };
    for await (const page of this.#pages(ledger.WalletPage, "wallets", query, paging)) yield* page.wallets;
  }

  /** Yields all journal entries of a wallet in a token, oldest first. */
  async *journal(
    wallet: WalletId,
    { token, ...paging }: { token: TokenInput } & Paging,
  ): AsyncGenerator<ledger.JournalEntry, void> {
    const path = `wallets/${parseField("wallet", WalletId, wallet)}/journal`;
    const query = { token: tokenName(token) };
    for await (const page of this.#pages(ledger.JournalPage, path, query, paging)) yield* page.entries;
  }

  /** Returns a whole statement, with all its pages joined. */
  async statement(
    wallet: WalletId,
    { token, from, to, timeZone, by, ...options }: StatementOptions & StatementBasis,
  ): Promise<ledger.Statement> {
    const path = `wallets/${parseField("wallet", WalletId, wallet)}/statement`;
    const pages: ledger.Statement[] = [];
    const query = { token: tokenName(token), from, to, time_zone: timeZone, by };
    for await (const page of this.#pages(ledger.Statement, path, query, options)) {
      checkPageCount(pages.length);
      pages.push(page);
    }
    const { opening_booked_minor, opening_reserved_minor, opening_available_minor } = pages[0]!;
    const sum = (side: "debits" | "credits") => pages.reduce((sum, page) => sum + page[`total_${side}_minor`], 0n);
    return {
      ...pages.at(-1)!,
      opening_booked_minor,
      opening_reserved_minor,
      opening_available_minor,
      total_debits_minor: sum("debits"),
      total_credits_minor: sum("credits"),
      entries: pages.flatMap((page) => page.entries),
      hold_entries: pages.flatMap((page) => page.hold_entries),
    };
  }

  /** Returns a whole statement as CSV, with decimal amounts. It starts with a byte order mark, for Excel. */
  async statementCsv(
    wallet: WalletId,
    { token, from, to, timeZone, by, ...options }: StatementOptions & StatementBasis,
  ): Promise<string> {
    const path = `/v1/wallets/${parseField("wallet", WalletId, wallet)}/statement`;
    const query = { token: tokenName(token), from, to, time_zone: timeZone, by, format: "csv" };
    const pages: string[] = [];
    for (let cursor: string | undefined; ;) {
      const text = await this.#transport.open(path, { ...query, cursor }, signalOf(options), readText);
      // No field has a line break, and the header and the rows with balances have no quoted field.
      const rows = text.split(/(?<=\n)/);
      const last = (column: string) => rows.at(-1)?.split(",")[rows[0]?.split(",").indexOf(column) ?? -1];
      cursor = last("kind") === "carried_forward" ? last("item") : undefined;
      pages.push(rows.slice(pages.length > 0 ? 2 : 0, cursor ? -1 : undefined).join(""));
      // Decoding has removed the byte order mark of each page.
      if (!cursor) return `\ufeff${pages.join("")}`;
      checkPageCount(pages.length);
    }
  }

  /** Returns the balances of all accounts of a token, summed by category. */
  async trialBalance(
    token: TokenInput,
    { date, height, timeZone, ...options }: TrialBalanceOptions = {},
  ): Promise<ledger.TrialBalance> {
    const query = { token: tokenName(token), date, height, time_zone: timeZone };
    return this.#get(ledger.TrialBalance, "trial-balance", query, options);
  }

  /** Returns the chart and the closed periods of a token. */
  async books(token: TokenInput, options?: Cancellable): Promise<ledger.BooksView> {
    return this.#get(ledger.BooksView, "books", { token: tokenName(token) }, options);
  }

  /**
   * Yields pages of the interest on end-of-day balances, for a period that is over. Pay each before
   * you take the next, because back-dated interest makes the pages that were already read out of date.
   */
  async *accruals(query: AccrualQuery): AsyncGenerator<ledger.AccrualPage, void> {
    const { token, wallets, category, side, from, to, ratePpm, dayCount, rounding, ...options } = query;
    const subject = { token: tokenName(token), wallets: wallets?.join(), category, side };
    const terms = { from, to, rate_ppm: ratePpm, day_count: dayCount, rounding };
    yield* this.#pages(ledger.AccrualPage, "accruals", { ...subject, ...terms }, options);
  }

  /** Returns the agreements of the bank that issues a token, and what is owed under them. */
  async interbankPosition(token: TokenInput, options?: Cancellable): Promise<ledger.InterbankPosition> {
    return this.#get(ledger.InterbankPosition, "interbank", { token: tokenName(token) }, options);
  }

  /** Runs a call without recording it, and returns its output. A revert throws `RevertedError`. */
  async readContract({ to, input, sender, ...options }: ReadContract): Promise<Hex> {
    const from = sender === undefined ? null : parseField("sender", ledger.Address, sender);
    const call = { from, to: parseField("to", ledger.Address, to), input: `0x${digitsOf("input", input)}` };
    const request = { jsonrpc: "2.0", id: 1, method: "eth_call", params: [call] };
    const read = async (response: Response) => throwIfTemporary(parseResponse(CallResponse, await readText(response)));
    return outputOf(await this.#transport.open("/v1/eth", {}, signalOf(options), read, request));
  }

  /** Returns the POSIX TZ rule of an IANA time zone, which is what a schedule stores. */
  async timeZoneRule(name: string, options?: Cancellable): Promise<string> {
    return (await this.#get(ledger.TimeZoneView, "time-zones", { name }, options)).rule;
  }

  /**
   * Returns the receipt of a transaction, or throws its `FailedError`. `null` means that it is not
   * final on this node; it can still be recorded until its validity ends.
   */
  async outcome(id: TransactionId, options?: Cancellable): Promise<Receipt | null> {
    const ids = parseField("id", TransactionId, id);
    const [outcome] = (await this.#get(ledger.BatchSubmitResponse, "transactions", { ids }, options)).outcomes;
    return outcome?.outcome === "recorded" ? receiptOf(outcome) : null;
  }

  /**
   * Like {@link Reader.outcome}, for the first transaction that `user` sent with an idempotency
   * key.
   */
  async outcomeOfKey(user: UserId, key: string, options?: Cancellable): Promise<Receipt | null> {
    // A URL cannot have these as a segment, even percent-encoded.
    if (/^\.{0,2}$/.test(parseField("key", string, key))) throw new InvalidArgumentError("key", "cannot be looked up");
    const path = `users/${parseField("user", UserId, user)}/idempotency-keys/${encodeURIComponent(key)}`;
    const outcome = await this.#get(ledger.SubmitOutcome, path, {}, options).catch((error: unknown) => {
      if (error instanceof ApiError && error.code === "unknown_idempotency_key") return null;
      throw error;
    });
    return outcome?.outcome === "recorded" ? receiptOf(outcome) : null;
  }

  /**
   * Yields the events of the recorded transactions, in the ledger's order, until you leave the loop
   * or abort the signal. It reconnects by itself, to any node, without a gap or a repeat.
   */
  async *events({ after, wallet, ...options }: EventOptions = {}): AsyncGenerator<ledger.Event, void> {
    yield* subscribe(this.#transport, { after, wallet }, signalOf(options));
  }
}
