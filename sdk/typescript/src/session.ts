/** Passkey sessions: access to a user's own rows without an API key. See `spec/format-passkeys.md`. */

import { concatBytes, hexToBytes } from "@noble/hashes/utils.js";
import { base64urlnopad } from "@scure/base";
import { keysOf } from "./builder.js";
import { Kanjo } from "./client.js";
import { encode, u64 } from "./codec.js";
import { ApiError } from "./errors.js";
import { digest, userId } from "./ids.js";
import { type Access, type Genesis, KeySignature, SignInView, UserId } from "./ledger.js";
import { type Passkey, requestAssertion } from "./passkey.js";
import { chainId } from "./proof/light-client.js";
import { idKey } from "./proof/row-key.js";
import { readText, Transport } from "./transport.js";

const LIFETIME_MS = 30 * 60_000;
const TIMEOUT_MS = 15_000;

/** A passkey's claim to be a user's key. It is a secret, which can read but cannot pay. */
export class Session {
  readonly #transport: Transport;

  /** @internal */
  constructor(
    readonly user: UserId,
    readonly passkey: Passkey,
    /** A client that uses the session. Once that ends, its calls fail with `unauthenticated`. */
    readonly kanjo: Kanjo,
    transport: Transport,
  ) {
    this.#transport = transport;
  }

  /** Has the node's sponsor register the passkey as a new user with a wallet. Safe to repeat. */
  async signUp(): Promise<void> {
    await this.#transport.send("/v1/sign-up", { method: "POST", signal: AbortSignal.timeout(TIMEOUT_MS) }, readText);
  }

  /** Returns the user's proven keys, or `null` if the passkey is not among them. */
  async access(): Promise<Access | null> {
    try {
      const { fact } = await this.kanjo.proveRow("users", idKey(this.user));
      const access = fact.kind === "state" && fact.record.table === "user" && fact.record.access;
      return access && keysOf(access).includes(this.passkey.publicKey) ? access : null;
    } catch (error) {
      if (error instanceof ApiError && [401, 404].includes(error.status)) return null;
      throw error;
    }
  }
}

/** The entrance of a node or gateway that admits passkey sessions. */
export class SignIn {
  private constructor(
    private readonly nodes: readonly string[],
    /** The root of trust of all sessions. */
    readonly genesis: Genesis,
    /** Whether {@link Session.signUp} is available. */
    readonly offersSignUp: boolean,
    /** The node's clock less this device's. */
    private readonly skewMs: number,
  ) {}

  /** Asks a node how to sign in. Without a `genesis`, this trusts the node's. */
  static async connect({ nodes, genesis }: { nodes: readonly string[]; genesis?: Genesis }): Promise<SignIn> {
    const view = await new Transport(nodes, undefined, TIMEOUT_MS).get(SignInView, "/v1/sign-in", {});
    if (genesis && chainId(genesis) !== chainId(view.genesis))
      throw new ApiError("wrong_chain", "The node serves another ledger.", 200);
    return new SignIn(nodes, view.genesis, view.offers_sign_up, view.time_ms - Date.now());
  }

  /**
   * Asks a known passkey for a session, which works as soon as the passkey is a key of `user`. By
   * default, that is the user registered with this passkey.
   */
  async open(passkey: Passkey, user?: UserId): Promise<Session> {
    const [challenge, expiresMs] = this.#challenge();
    return this.#session(passkey, user, expiresMs, await passkey.sign(challenge));
  }

  /** Lets the user choose any passkey of this site. Returns `null` if it is no user's key. */
  async discover(): Promise<Session | null> {
    const [challenge, expiresMs] = this.#challenge();
    for (const { passkey, user, ...signed } of await requestAssertion(challenge)) {
      const session = await this.#session(passkey, user, expiresMs, signed);
      if (await session.access()) return session;
    }
    return null;
  }

  #challenge(): [Uint8Array, expiresMs: number] {
    const expiresMs = Date.now() + this.skewMs + LIFETIME_MS;
    return [hexToBytes(digest("kanjo/sign-in/1", chainId(this.genesis), encode(u64, expiresMs))), expiresMs];
  }

  async #session(passkey: Passkey, given: UserId | undefined, expiresMs: number, signed: Omit<KeySignature, "key">) {
    const { nodes, genesis } = this;
    const user = given ?? userId(chainId(genesis), { single: passkey.publicKey });
    const parts = [encode(UserId, user), encode(u64, expiresMs), encode(KeySignature, { key: 0, ...signed })];
    const apiKey = `kanjo_ps_${base64urlnopad.encode(concatBytes(...parts))}`;
    const kanjo = await Kanjo.connect({ nodes, genesis, apiKey, timeoutMs: TIMEOUT_MS, submitTimeoutMs: TIMEOUT_MS });
    return new Session(user, passkey, kanjo, new Transport(nodes, apiKey, TIMEOUT_MS));
  }
}
