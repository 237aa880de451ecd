/** Verification of WebAuthn assertions, as `spec/format-passkeys.md` defines it. */

import { p256 } from "@noble/curves/nist.js";
import { sha256 } from "@noble/hashes/sha2.js";
import { bytesToHex, concatBytes, hexToBytes, utf8ToBytes } from "@noble/hashes/utils.js";
import { base64urlnopad } from "@scure/base";
import { digest } from "./ids.js";
import type { Assertion, KeySignature, PublicKey } from "./ledger.js";
import { ensure } from "./proof/rows.js";

/** What a passkey returns for a digest. All bytes are in hexadecimal. */
export interface PasskeySignature {
  assertion: Assertion;
  signature: string;
}

const [PRESENT_AND_VERIFIED, BACKUP_FLAGS, BACKED_UP, ATTESTED, EXTENSIONS] = [0x05, 0x18, 0x10, 0x40, 0x80];
const CLIENT_DATA = /^\{"type":"webauthn\.get","challenge":"([^"]*)","origin":"([^"]*)"(.*\})$/s;
const REPEAT = /"(?:type|challenge|origin)"|\\u/;
const ORIGIN = /^(?:https:\/\/([a-z\d.-]+)|http:\/\/(localhost))(?::\d{1,5})?$/;
const SAME_ORIGIN = /^(?:,"crossOrigin":false)?(?:\}|,(?!.*"(?:cross|top)Origin").*)$/s;

/** Returns the key of a point, for the relying party with which authenticator data starts. */
export function passkeyOf({ point, authenticator_data }: Omit<Assertion, "client_data">): PublicKey {
  return `passkey:${digest("kanjo/passkey/1", point, authenticator_data.slice(0, 64))}`;
}

/** Returns the digest that an authenticator signs. */
export function signedDigest({ authenticator_data, client_data }: Omit<Assertion, "point">): Uint8Array {
  return sha256(concatBytes(hexToBytes(authenticator_data), sha256(hexToBytes(client_data))));
}

function clientFields(bytes: Uint8Array): string[] | null {
  try {
    const text = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytes);
    return bytes.length <= 1024 ? CLIENT_DATA.exec(text) : null;
  } catch {
    return null;
  }
}

/**
 * Verifies that a passkey has signed `challenge`, such as a transaction id, as the ledger does.
 *
 * @throws `ProofError`, whose code is the verdict of the specification
 */
export function verifyAssertion(
  key: PublicKey,
  challenge: string,
  { assertion, signature }: Omit<KeySignature, "key">,
): void {
  ensure(assertion && key.startsWith("passkey:"), "key_kind", "only a passkey has an assertion, and it needs one");
  const data = hexToBytes(assertion.authenticator_data);
  const flags = data[32] ?? 0;
  const hasItsLength = flags & EXTENSIONS ? data.length > 37 && data.length <= 256 : data.length === 37;
  const isConsistent = hasItsLength && !(flags & ATTESTED) && (flags & BACKUP_FLAGS) !== BACKED_UP;
  ensure(isConsistent, "authenticator_data", "the authenticator data is malformed");
  ensure(passkeyOf(assertion) === key.toLowerCase(), "wrong_key", "it is of another passkey or relying party");
  ensure((flags & PRESENT_AND_VERIFIED) === PRESENT_AND_VERIFIED, "user_not_verified", "the user was not verified");

  const [, named, origin = "", rest = ""] = clientFields(hexToBytes(assertion.client_data)) ?? [];
  ensure(named !== undefined && !REPEAT.test(rest), "client_data", "the client data is malformed");
  ensure(named === base64urlnopad.encode(hexToBytes(challenge)), "challenge", "it signs something else");
  const [, secure, host = secure] = ORIGIN.exec(origin.replace(":\\/\\/", "://")) ?? [];
  const isOwn = host && bytesToHex(sha256(utf8ToBytes(host))) === bytesToHex(data.subarray(0, 32));
  ensure(isOwn, "origin", "its origin is not the relying party");
  ensure(SAME_ORIGIN.test(rest), "cross_origin", "it was made in a cross-origin frame");

  const options = { prehash: false, lowS: true };
  const isValid = p256.verify(hexToBytes(signature), signedDigest(assertion), hexToBytes(assertion.point), options);
  ensure(isValid, "signature", "the signature is invalid");
}
