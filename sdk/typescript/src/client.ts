/** The client: the entry point of the SDK. */

import { Account, type AccountOptions } from "./account.js";
import type { Cancellable } from "./arguments.js";
import { Batcher } from "./batcher.js";
import { type Codec, parseField, parseJson, u64 } from "./codec.js";
import { TIMER_MAX_MS } from "./deadline.js";
import { type BytesInput, callsOf, decodeRevert, digitsOf, hasResult } from "./contract.js";
import { ApiError, FailedError, InvalidArgumentError, refuseUnknown, UnsupportedGenesisError } from "./errors.js";
import type { Signer } from "./key.js";
import { type ChainId, Genesis, RowKey, Table, TransactionId, WalletId } from "./ledger.js";
import { Address, BridgeDirection, BridgeId, type Direction, type FreezeView, Hash } from "./ledger.js";
import type { Money, Token, TokenInput } from "./money.js";
import { boundsOf } from "./period.js";
import { chainId, STARTING_PROTOCOLS } from "./proof/light-client.js";
import { storageKey, tokenKey, transferKey } from "./proof/row-key.js";
import { ensure } from "./proof/rows.js";
import { parsePolicy, type Verified } from "./proof/verify.js";
import { type ClientTrust, pathOfRow, Prover, recordOf } from "./prover.js";
import { Reader, signalOf, type StatementOptions } from "./reader.js";
import { Submitter } from "./submitter.js";
import { type Receipt, SignedTransaction } from "./transaction.js";
import { Transport } from "./transport.js";

export interface ConnectOptions extends Cancellable {
  /**
   * URLs of nodes or gateways of one ledger. The client uses one until it fails, and then the next.
   */
  nodes: readonly string[];
  /**
   * The text or JSON of `genesis.json`. Without it, the client trusts the first node that answers.
   */
  genesis?: string | object;
  /** It is sent only over HTTPS or to loopback. */
  apiKey?: string;
  /** Replaces the global `fetch`, for example for a client certificate. It must honour `signal`. */
  fetch?: typeof fetch;
  /** What proofs must meet. */
  trust?: ClientTrust;
  /** The time for a read, with its retries. Default: 30,000. */
  timeoutMs?: number;
  /** The time for a submission, with its retries. Default: 60,000. */
  submitTimeoutMs?: number;
  /**
   * How long a transaction stays valid after signing. Default: 120,000, or half the replay window
   * if less.
   */
  validForMs?: number;
  /** The most transactions that share one request. Default: 1,000. */
  maxBatch?: number;
}

/** The funds of a wallet in one token. */
export interface Balance {
  /** The balance less any overdraft, without the reserved funds. */
  balance: Money;
  /** The funds in open holds. */
  reserved: Money;
  /** What the wallet can spend now unless it is frozen, including its credit. */
  available: Money;
  /** The balance and the reserved funds, as on a statement. */
  booked: Money;
  /** The payments that freezes block now. It is known once the wallet has held the token. */
  frozen: Direction | null;
  /** Those freezes, each with its end. */
  freezes: FreezeView[];
}

function setting(
  options: ConnectOptions,
  name: `${"timeout" | "submitTimeout" | "validFor"}Ms` | "maxBatch",
  fallback: number,
) {
  const [value, max] = [options[name] ?? fallback, name === "maxBatch" ? 65_536 : TIMER_MAX_MS];
  if (Number.isInteger(value) && value >= 1 && value <= max) return value;
  throw new InvalidArgumentError(name, `expected an integer from 1 to ${max}`);
}

/** Checks the version first, because the genesis of another build may not parse. */
const SupportedGenesis: Codec<Genesis> = {
  ...Genesis,
  parse(json) {
    const version = (json as Partial<Genesis> | null)?.version;
    if (typeof version === "number" && !STARTING_PROTOCOLS.has(version))
      throw new UnsupportedGenesisError(version, [...STARTING_PROTOCOLS.keys()]);
    return Genesis.parse(json);
  },
};

/** The results of a transaction whose order was paid before. */
const DUPLICATES = new Set(["external_id_taken", "already_captured", "payment_request_paid"]);

/** A client of one ledger. Share it among concurrent calls. It holds nothing that needs closing. */
export class Kanjo extends Reader {
  /** The hash of the genesis. Every signature is valid only on this ledger. */
  readonly chain: ChainId;
  /** @internal */
  readonly prover: Prover;
  /** @internal */
  readonly validForMs: number;
  readonly #submitter: Submitter;

  private constructor(
    transport: Transport,
    readonly genesis: Genesis,
    options: ConnectOptions,
  ) {
    super(transport);
    const timeoutMs = setting(options, "submitTimeoutMs", 60_000);
    const batcher = new Batcher(transport, setting(options, "maxBatch", 1000), transport.attemptMs(timeoutMs));
    this.#submitter = new Submitter(transport, batcher, timeoutMs);
    this.validForMs = setting(options, "validForMs", Math.min(120_000, Math.floor(genesis.rules.replay_window_ms / 2)));
    this.chain = chainId(genesis);
    this.prover = new Prover(transport, genesis, { ...options.trust });
  }

  /**
   * Creates a client. With a `genesis`, this sends no request.
   *
   * @throws `UnsupportedGenesisError` if the ledger was created by a build with other formats
   */
  static async connect(options: ConnectOptions): Promise<Kanjo> {
    const { nodes, genesis, apiKey, fetch, trust = {}, signal, ...limits } = options;
    const { timeoutMs, submitTimeoutMs, validForMs, maxBatch, ...rest } = limits;
    refuseUnknown(rest);
    if (parsePolicy(trust).trusted_header?.height === null)
      throw new InvalidArgumentError("trust.trustedHeader.height", "is needed");
    // An unset environment variable must not silently turn into trusting the node.
    if ("genesis" in options && !genesis)
      throw new InvalidArgumentError("genesis", "is empty; omit it to trust the node");
    const transport = new Transport(nodes, apiKey, setting(options, "timeoutMs", 30_000), fetch);
    const root = genesis
      ? parseJson("genesis", SupportedGenesis, genesis)
      : await transport.get(SupportedGenesis, "/v1/genesis", {}, signal);
    return new Kanjo(transport, root, options);
  }

  /** Returns the account of the user who has these keys. It sends no request. */
  account(signers: Signer | readonly Signer[], options: AccountOptions = {}): Account {
    return new Account(this, [signers].flat(), options);
  }

  /**
   * Submits a transaction, and resends the same bytes until it is final.
   *
   * @throws `FailedError` if it was recorded as failed
   * @throws `OutcomeUnknownError` if it may have been recorded, also after a timeout or cancellation
   * @throws `RefusedError`, `UnreachableError` or the signal's reason if this call recorded nothing
   */
  async submit(transaction: SignedTransaction, options?: Cancellable): Promise<Receipt> {
    if (!(transaction instanceof SignedTransaction))
      throw new InvalidArgumentError("transaction", "use SignedTransaction.fromJSON");
    const outcome = this.#submitter.submit(transaction, signalOf(options)).catch(async (error: unknown) => {
      if (!(error instanceof FailedError && DUPLICATES.has(error.code))) throw error;
      const original = (await this.transaction(error.receipt.id, options).catch(() => null))?.duplicate_of;
      if (!original) throw error;
      const message = `This is a duplicate of ${original}, which stands.`;
      throw new FailedError(error.code, message, error.receipt, error.failedOperation, null, original);
    });
    return transaction.body.operations.some(hasResult) ? this.#withResults(outcome, options) : outcome;
  }

  /** Adds the results of contracts and bridges. A failure to read them never changes the outcome. */
  async #withResults(outcome: Promise<Receipt>, options?: Cancellable): Promise<Receipt> {
    const rowsOf = async ({ id }: Receipt) => (await this.transaction(id, options).catch(() => null))?.rows;
    const receipt = await outcome.catch(async (error: unknown) => {
      if (!(error instanceof FailedError && error.code === "reverted")) throw error;
      const [call] = callsOf((await rowsOf(error.receipt)) ?? []);
      const revert = call && decodeRevert(call.output);
      const message = revert?.reason ? `The contract reverted: ${JSON.stringify(revert.reason)}.` : error.message;
      throw new FailedError(error.code, message, error.receipt, error.failedOperation, revert);
    });
    const rows = await rowsOf(receipt);
    if (!rows) return receipt;
    return { ...receipt, calls: callsOf(rows), transfers: rows.filter((row) => row.table === "bridge_transfer") };
  }

  /** Returns a token by symbol or number. Its decimals come from the genesis or from a proof. */
  async token(token: TokenInput, options?: Cancellable): Promise<Token> {
    return this.prover.token(token, signalOf(options));
  }

  /** Returns a balance as the node reports it. */
  async balance(wallet: WalletId, token: TokenInput, options?: Cancellable): Promise<Balance> {
    const unit = await this.token(token, options);
    const { balances } = await this.wallet(wallet, { ...options, fromToken: unit.id });
    const {
      balance_minor: balance = 0n,
      reserved_minor: reserved = 0n,
      available_minor: available = 0n,
      booked_minor: booked = 0n,
      frozen = null,
      freezes = [],
    } = balances.find((it) => it.token === unit.id) ?? {};
    return {
      balance: unit.units(balance),
      reserved: unit.units(reserved),
      available: unit.units(available),
      booked: unit.units(booked),
      frozen,
      freezes,
    };
  }

  /**
   * Proves all balances of a wallet, or that it does not exist. Beyond 1,000 tokens, page with
   * `fromToken`.
   */
  async proveWallet(
    id: WalletId,
    { fromToken: from, ...options }: { fromToken?: number } & Cancellable = {},
  ): Promise<Verified<"wallet" | "absence">> {
    const wallet = parseField("id", WalletId, id);
    const subject =
      from === undefined ? ({ kind: "wallet", wallet } as const) : ({ kind: "wallet_page", wallet, from } as const);
    return this.prover.prove(`wallets/${wallet}`, { from_token: from }, subject, signalOf(options));
  }

  /**
   * Proves the current version of any row, or that it does not exist. For a retired item, it throws
   * an `ApiError` with the code `retired`: use {@link proveItem}.
   */
  async proveRow(table: Table, key: RowKey, options?: Cancellable): Promise<Verified<"state" | "absence">> {
    const row = { table: parseField("table", Table, table), key: parseField("key", RowKey, key) };
    return this.prover.prove(pathOfRow(row.table, row.key), {}, { kind: "row", ...row }, signalOf(options));
  }

  /**
   * Like {@link proveRow}, but proves the last version of a hold, payment request, bundle,
   * schedule, action, claim or EVM receipt that is finished and has been retired from the state.
   */
  async proveItem(
    table: Table,
    key: RowKey,
    options?: Cancellable,
  ): Promise<Verified<"state" | "absence" | "version">> {
    return this.prover.item(parseField("table", Table, table), parseField("key", RowKey, key), signalOf(options));
  }

  /** Proves one version of a row. The proof's `at` is the block that created it. */
  async proveVersion(table: Table, key: RowKey, version: number, options?: Cancellable): Promise<Verified<"version">> {
    const row = { table: parseField("table", Table, table), key: parseField("key", RowKey, key) };
    const subject = { kind: "version", ...row, version: parseField("version", u64, version) } as const;
    return this.prover.prove(pathOfRow(row.table, row.key), { version }, subject, signalOf(options));
  }

  /**
   * Returns the fee that `from` would pay now on top of `amount`, by the token's proven policy. The
   * ledger charges none if the fee's receiver is closed.
   */
  async proveFee(from: WalletId, { token, units }: Money, options?: Cancellable): Promise<Money> {
    const { fact, at } = await this.proveRow("tokens", tokenKey(token.id), options);
    const rules = fact.kind === "state" && fact.record.table === "token" ? fact.record.rules : null;
    const next = rules?.scheduled_policy;
    const fee = (next && next.from_ms <= Math.max(at.time_ms, Date.now()) ? next : rules)?.policy.fee;
    const isDue = fee && fee.receiver !== parseField("from", WalletId, from);
    return token.units(isDue ? fee.flat_minor + (units * BigInt(fee.basis_points)) / 10_000n : 0n);
  }

  /** Proves the `value` of a contract's storage slot, which is zero if it was never written. */
  async proveStorage(contract: Address, slot: bigint, options?: Cancellable) {
    if (typeof slot !== "bigint" || slot >> 256n)
      throw new InvalidArgumentError("slot", "expected an unsigned 256-bit bigint");
    const [address, word] = [parseField("contract", Address, contract), slot.toString(16).padStart(64, "0")];
    const proof = await this.proveRow("evm_storage", storageKey(address, word), options);
    const row = recordOf(proof, "evm_storage");
    ensure(!row || (row.address === address && row.slot === word), "wrong_subject", "another slot has this key");
    return { ...proof, value: BigInt(`0x${row?.value ?? 0}`) };
  }

  /**
   * Proves the `result` and `calls` of a transaction, by its Ethereum hash if it has one, and
   * otherwise by its id. Receipts are retired, so `unknown_record` does not prove that there was none.
   */
  async proveEvmReceipt(hash: BytesInput, options?: Cancellable) {
    const proof = await this.proveItem("evm_receipts", parseField("hash", Hash, digitsOf("hash", hash)), options);
    const row = recordOf(proof, "evm_receipt");
    if (!row) throw new ApiError("unknown_record", "The state has no such EVM receipt.", 404);
    return { ...proof, result: row.result, calls: callsOf([row]) };
  }

  /** Proves a `transfer`. Its `result` is `null` in flight, and then `ok` or the reason for its refund. */
  async proveBridgeTransfer(
    bridge: BridgeId,
    sequence: number,
    { direction = "outbound", ...options }: { direction?: BridgeDirection } & Cancellable = {},
  ) {
    const key = transferKey(
      parseField("bridge", BridgeId, bridge),
      parseField("direction", BridgeDirection, direction),
      parseField("sequence", u64, sequence),
    );
    const proof = await this.proveRow("bridge_transfers", key, options);
    const transfer = recordOf(proof, "bridge_transfer");
    if (!transfer) throw new ApiError("unknown_record", "There is no such transfer.", 404);
    return { ...proof, transfer };
  }

  /** Proves that a block is final. */
  async proveBlock(height: number, options?: Cancellable): Promise<Verified<"block">> {
    const subject = { kind: "block", height: parseField("height", u64, height) } as const;
    return this.prover.prove(`blocks/${subject.height}`, {}, subject, signalOf(options));
  }

  /**
   * Proves that a transaction is final. Its result, which may be a failure, is
   * `fact.receipt.result`.
   */
  async proveTransaction(transaction: TransactionId, options?: Cancellable): Promise<Verified<"transaction">> {
    const id = parseField("id", TransactionId, transaction);
    return this.prover.prove(`transactions/${id}`, {}, { kind: "transaction", id }, signalOf(options));
  }

  /**
   * Proves all entries of a wallet in a period, up to the time `at.time_ms` unless `fact.is_final`.
   */
  async proveStatement(
    id: WalletId,
    { token, from, to, timeZone, ...options }: StatementOptions,
  ): Promise<Verified<"statement">> {
    const range = { wallet: parseField("wallet", WalletId, id), ...boundsOf({ from, to, timeZone }) };
    return this.prover.statement({ ...range, token: (await this.token(token, options)).id }, signalOf(options));
  }

  /**
   * Proves about 1,000 entries of a statement: the first, or those after a version of the balance.
   * `fact.next` is the `after` of the next page.
   */
  async proveStatementPage(
    id: WalletId,
    { token, from, to, timeZone, after = null, ...options }: StatementOptions & { after?: number | null },
  ): Promise<Verified<"statement">> {
    const range = { wallet: parseField("wallet", WalletId, id), ...boundsOf({ from, to, timeZone }) };
    const { id: number } = await this.token(token, options);
    return this.prover.statementPage({ ...range, token: number }, after, signalOf(options));
  }
}
