/**
 * Passkeys as signers, for browsers. The secret stays in the authenticator, which verifies the user
 * before each signature. The relying party is the page's host.
 */

import { p256 } from "@noble/curves/nist.js";
import { sha256 } from "@noble/hashes/sha2.js";
import { bytesToHex, concatBytes, hexToBytes, randomBytes, utf8ToBytes } from "@noble/hashes/utils.js";
import { passkeyOf, type PasskeySignature, signedDigest, verifyAssertion } from "./assertion.js";
import { parseField } from "./codec.js";
import { KanjoError, ProofError } from "./errors.js";
import type { Signer } from "./key.js";
import { PublicKey, UserId } from "./ledger.js";

/**
 * A passkey was not created or did not sign, so nothing was submitted. The code is
 * `passkey_unsupported`, `passkey_cancelled`, `wrong_passkey`, or a verdict of `verifyAssertion`.
 */
export class PasskeyError extends KanjoError {
  override name = "PasskeyError";
}

/** The parts of WebAuthn that are used. The SDK is compiled without the DOM's types. */
interface Credential<Response> {
  rawId: ArrayBuffer;
  response: Response;
}
type AssertionResponse = Record<"authenticatorData" | "clientDataJSON" | "signature", ArrayBuffer>;
declare const navigator: {
  credentials: {
    create(options: object): Promise<Credential<{ getPublicKey(): ArrayBuffer | null }>>;
    get(options: object): Promise<Credential<AssertionResponse & { userHandle: ArrayBuffer | null }>>;
  };
};

/** COSE's number of ECDSA with P-256 and SHA-256. */
const ES256 = -7;
const USER_ID_CHARS = 36;

const hex = (buffer: ArrayBuffer) => bytesToHex(new Uint8Array(buffer));

/** Runs a WebAuthn ceremony. Browsers deliberately do not say why one was not allowed. */
async function ceremony<T>(run: () => Promise<T>): Promise<T> {
  try {
    return await run();
  } catch (cause) {
    if (/^(NotAllowed|Abort)Error$/.test((cause as Error).name))
      throw new PasskeyError("passkey_cancelled", "The passkey was not used, or did not verify its user.", { cause });
    throw new PasskeyError("passkey_unsupported", "Passkeys need a browser, and HTTPS or localhost.", { cause });
  }
}

/** @internal One of the two keys that can have made an assertion. */
export interface Candidate extends PasskeySignature {
  passkey: Passkey;
  /** The user for whom the passkey was created, unless it is a user's first. */
  user: UserId | undefined;
}

/**
 * @internal Asks a passkey to sign. An assertion does not hold its public key, so this returns both
 * keys that ECDSA recovers from the signature.
 */
export async function requestAssertion(challenge: Uint8Array, credentialId?: string): Promise<Candidate[]> {
  const allowCredentials = credentialId ? [{ type: "public-key", id: hexToBytes(credentialId) }] : [];
  const publicKey = { challenge, allowCredentials, userVerification: "required" };
  const { rawId, response } = await ceremony(() => navigator.credentials.get({ publicKey }));
  const data = { authenticator_data: hex(response.authenticatorData), client_data: hex(response.clientDataJSON) };
  const handle = new TextDecoder().decode(response.userHandle?.slice(0, USER_ID_CHARS));
  const user = /^kju1[a-z\d]{32}$/.test(handle) ? handle : undefined;

  // Authenticators return either `s`, but the ledger accepts only the low one.
  const given = p256.Signature.fromBytes(new Uint8Array(response.signature), "der");
  const low = given.hasHighS() ? new p256.Signature(given.r, p256.Point.Fn.ORDER - given.s) : given;
  return [0, 1].map((bit) => {
    const assertion = { point: low.addRecoveryBit(bit).recoverPublicKey(signedDigest(data)).toHex(true), ...data };
    const passkey = new Passkey(passkeyOf(assertion), hex(rawId));
    const candidate = { passkey, user, assertion, signature: low.toHex("compact") };
    try {
      verifyAssertion(passkey.publicKey, bytesToHex(challenge), candidate);
    } catch (cause) {
      throw cause instanceof ProofError ? new PasskeyError(cause.code, cause.message, { cause }) : cause;
    }
    return candidate;
  });
}

/** A passkey. Its members are public, so they can be stored anywhere. */
export class Passkey implements Signer {
  readonly publicKey: PublicKey;

  /** Refers to an existing passkey. Without its credential id, the browser lets the user choose. */
  constructor(
    publicKey: PublicKey,
    /** In hexadecimal. */
    readonly credentialId?: string,
  ) {
    this.publicKey = parseField("publicKey", PublicKey, publicKey);
  }

  /**
   * Creates a passkey, which the device lists under `name`. For a further key of an existing user,
   * pass `user`: the passkey then remembers whose it is.
   */
  static async create({ name, user }: { name: string; user?: UserId }): Promise<Passkey> {
    // An authenticator replaces a passkey that has the same handle, so none is ever repeated.
    const id = concatBytes(utf8ToBytes(user ? parseField("user", UserId, user) : "kanjo"), randomBytes(16));
    const credential = await ceremony(() =>
      navigator.credentials.create({
        publicKey: {
          rp: { name: location.hostname },
          user: { id, name, displayName: name },
          challenge: randomBytes(32),
          pubKeyCredParams: [{ type: "public-key", alg: ES256 }],
          authenticatorSelection: { residentKey: "required", requireResidentKey: true, userVerification: "required" },
        },
      }),
    );
    const info = credential.response.getPublicKey();
    if (!info) throw new PasskeyError("passkey_unsupported", "The browser did not return the passkey's public key.");
    // A SubjectPublicKeyInfo ends with the uncompressed point.
    const point = p256.Point.fromBytes(new Uint8Array(info).subarray(-65)).toHex(true);
    const authenticator_data = bytesToHex(sha256(utf8ToBytes(location.hostname)));
    return new Passkey(passkeyOf({ point, authenticator_data }), hex(credential.rawId));
  }

  /**
   * Lets the user choose a passkey, and returns the two keys of which it is one: the ledger knows
   * which. `user` is the one for whom it was created, if any.
   */
  static async choose(): Promise<{ passkey: Passkey; user: UserId | undefined }[]> {
    return (await requestAssertion(randomBytes(32))).map(({ passkey, user }) => ({ passkey, user }));
  }

  /** Asks the user to sign. Throws {@link PasskeyError}. */
  async sign(digest: Uint8Array): Promise<PasskeySignature> {
    const candidates = await requestAssertion(digest, this.credentialId);
    const own = candidates.find(({ passkey }) => passkey.publicKey === this.publicKey);
    if (!own) throw new PasskeyError("wrong_passkey", "Another passkey was used.");
    return { assertion: own.assertion, signature: own.signature };
  }
}
