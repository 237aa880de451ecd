/**
 * Fetches proofs and verifies them from the genesis.
 *
 * A signature covers token numbers and smallest units, whereas callers give symbols and decimals.
 * That translation therefore comes from the genesis or a proof, never from a plain response.
 */

import * as c from "./codec.js";
import { ApiError, InvalidArgumentError } from "./errors.js";
import type { Genesis, PendingId, RowKey, Subject, Table, WalletId } from "./ledger.js";
import { ProofFile, RecordView } from "./ledger.js";
import { Token, type TokenInput } from "./money.js";
import { checkPageCount } from "./period.js";
import type { Fact } from "./proof/facts.js";
import { idKey, tokenKey } from "./proof/row-key.js";
import { ensure } from "./proof/rows.js";
import { parseFile, type TrustPolicy, type Verified, verifyProof } from "./proof/verify.js";
import { type Query, readText, type Transport } from "./transport.js";

/** The trust policy of a client. Each call supplies the subject. */
export type ClientTrust = Omit<TrustPolicy, "subject" | "nowMs">;

type ItemFact = "state" | "absence" | "version";
type StatementRange = { wallet: WalletId; token: number; from_ms: number; to_ms: number };

/** Returns the path of a row's proof. That of a token needs no permission to read records. */
export const pathOfRow = (table: Table, key: RowKey) =>
  table === "tokens" ? `tokens/${parseInt(key.slice(0, 8), 16)}` : `records/${table}/${key}`;

/** Returns the row that a proof shows, or `null` for an absence. A range must not pass as one. */
export function recordOf<Name extends RecordView["record"]["table"]>(
  { fact }: Pick<Verified<ItemFact>, "fact">,
  table: Name,
) {
  if (fact.kind === "absence") return null;
  ensure("record" in fact && fact.record.table === table, "wrong_subject", "it is not of one row");
  return fact.record as Extract<RecordView["record"], { table: Name }>;
}

/** Returns whether this is the last version that an item can have. */
function isFinished(record: RecordView["record"]): boolean {
  switch (record.table) {
    case "pending":
    case "bundle":
    case "payment_request":
      return record.status !== "open";
    case "schedule":
      return record.status !== "active" && record.status !== "waiting";
    case "action":
      return record.status === "done" || record.status === "rejected" || record.status === "expired";
    case "claim":
      return record.paid_minor >= record.amount_minor;
    case "evm_receipt":
      return true;
    default:
      return false;
  }
}

export class Prover {
  /**
   * Proven tokens, by number and by symbol. Neither their symbols nor their decimals ever change.
   */
  readonly #tokens = new Map<number | string, Token>();
  readonly #lookUps = new Map<number | string, Promise<Token | null>>();

  constructor(
    private readonly transport: Transport,
    private readonly genesis: Genesis,
    private readonly trust: ClientTrust,
  ) {
    genesis.tokens.forEach(({ symbol, decimals }, index) => this.#pin(index + 1, symbol, decimals));
  }

  #pin(id: number, symbol: string, decimals: number): Token {
    const token = new Token(id, symbol, decimals);
    this.#tokens.set(id, token).set(symbol, token);
    return token;
  }

  async #download(path: string, query: Query, signal?: AbortSignal): Promise<ProofFile> {
    return parseFile("decode", ProofFile, await this.transport.open(`/v1/proofs/${path}`, query, signal, readText));
  }

  /**
   * Fetches and verifies a proof with one header. `Kind` lists the kinds that can answer `subject`.
   */
  async prove<Kind extends Fact["kind"]>(path: string, query: Query, subject: Subject, signal?: AbortSignal) {
    const file = await this.#download(path, query, signal);
    const proof = file.proof.kind === "statement" ? file.proof.anchor : file.proof;
    ensure("at" in proof, "wrong_subject", `it is of the kind ${proof.kind}`);
    const [own, trusted] = [proof.at.header.height, this.trust.trustedHeader?.height];
    if (typeof trusted === "number" && trusted !== own) {
      const link = await this.#download(
        "extends",
        { from: Math.min(own, trusted), to: Math.max(own, trusted) },
        signal,
      );
      ensure(link.proof.kind === "extends", "not_linked", "the node has no link to the trusted header");
      const { earlier, later } = link.proof;
      file.history_links = [{ earlier: earlier.header, later: later.at.header, path: later.path }];
    }
    // A proof of the past has the header of its own block, however old that is. A token's symbol and
    // decimals never change.
    const isTimeless = proof.kind === "version" || proof.kind === "transaction" || path.startsWith("tokens/");
    const maxAgeMs = isTimeless ? undefined : this.trust.maxAgeMs;
    return verifyProof(file, this.genesis, { ...this.trust, maxAgeMs, subject }) as unknown as Verified<Kind>;
  }

  /** Fetches the page of a statement that follows the version `after`, or the first page. */
  statementPage({ wallet, ...query }: StatementRange, after: number | null, signal?: AbortSignal) {
    const subject = { kind: "statement_page", wallet, ...query, after } as const;
    return this.prove<"statement">(`wallets/${wallet}/statement`, { ...query, after }, subject, signal);
  }

  /** Fetches all pages of a statement, and joins them into one proof. */
  async statement(range: StatementRange, signal?: AbortSignal) {
    const page = (after: number | null) => this.statementPage(range, after, signal);
    const pages = [await page(null)];
    let last = pages[0]!;
    if (last.fact.next === null) return last;
    while (last.fact.next !== null) {
      checkPageCount(pages.length);
      last = await page(last.fact.next);
      pages.push(last);
    }
    // Each later page repeats the last version of the one before it.
    const versions = pages.flatMap(({ file: { proof } }, index) =>
      "versions" in proof ? proof.versions.slice(index === 0 ? 0 : 1) : [],
    );
    const file = { ...last.file, proof: { ...last.file.proof, after: null, versions } };
    const subject = { kind: "statement", ...range } as const;
    return verifyProof(file, this.genesis, { ...this.trust, maxAgeMs: undefined, subject }) as Verified<"statement">;
  }

  /** Returns a token with its proven symbol and decimals. */
  async token(input: TokenInput, signal?: AbortSignal): Promise<Token> {
    const name = input instanceof Token ? input.id : input;
    // Concurrent calls wait for one proof. If that fails, each tries with its own signal.
    const known = this.#tokens.get(name) ?? (this.#lookUps.has(name) && (await this.#lookUps.get(name)));
    if (known) return known;
    const token = this.#proveToken(name, signal).finally(() => this.#lookUps.delete(name));
    const shared = token.catch(() => null);
    this.#lookUps.set(name, shared);
    return token;
  }

  async #proveToken(name: string | number, signal?: AbortSignal): Promise<Token> {
    if (typeof name === "string" && !/^[A-Z][A-Z\d]{0,11}$/.test(name)) {
      throw new InvalidArgumentError("token", "expected a symbol such as JPY, or a number");
    }
    const { id } =
      typeof name === "string" ? await this.transport.get(TokenNumber, `/v1/tokens/${name}`, {}, signal) : { id: name };
    const subject = { kind: "row", table: "tokens", key: tokenKey(c.parseField("token", c.u32, id)) } as const;
    const { fact } = await this.prove(`tokens/${id}`, {}, subject, signal);
    if (fact.kind === "absence") throw new ApiError("unknown_token", `There is no token ${name}.`, 404);
    const record = fact.kind === "state" && fact.record.table === "token" && fact.record;
    ensure(record && (name === id || name === record.symbol), "wrong_subject", `it is not about the token ${name}`);
    return this.#pin(id, record.symbol, record.decimals);
  }

  /** Proves the current version of a row or its absence, or the last version of a retired item. */
  async item(table: Table, key: RowKey, signal?: AbortSignal) {
    const path = pathOfRow(table, key);
    try {
      return await this.prove<ItemFact>(path, {}, { kind: "row", table, key }, signal);
    } catch (error) {
      if (!(error instanceof ApiError && error.code === "retired")) throw error;
    }
    const { record } = await this.transport.get(RecordView, `/v1/${path}`, {}, signal);
    ensure("links" in record, "wrong_subject", "the row is not an item");
    const { version } = record.links;
    const proof = await this.prove<ItemFact>(path, { version }, { kind: "version", table, key, version }, signal);
    const { fact } = proof;
    ensure(fact.kind !== "absence" && isFinished(fact.record), "wrong_subject", "the item can have a later version");
    return proof;
  }

  /** Returns the proven token of a hold. */
  async tokenOfHold(hold: PendingId, signal?: AbortSignal): Promise<Token> {
    const { fact } = await this.item("pending_payments", idKey(hold), signal);
    if (fact.kind === "absence") throw new ApiError("unknown_pending", `There is no hold ${hold}.`, 404);
    ensure(fact.record.table === "pending", "wrong_subject", "it is not about the hold");
    return this.token(fact.record.token, signal);
  }
}

const TokenNumber: c.Codec<{ id: number }> = c.struct({ id: c.u32 });
