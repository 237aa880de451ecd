/** Signers, and Ed25519 keys in memory. */

import { xchacha20poly1305 } from "@noble/ciphers/chacha.js";
import { ed25519 } from "@noble/curves/ed25519.js";
import { argon2idAsync } from "@noble/hashes/argon2.js";
import { bytesToHex, hexToBytes, randomBytes, utf8ToBytes } from "@noble/hashes/utils.js";
import type { PasskeySignature } from "./assertion.js";
import * as c from "./codec.js";
import { InvalidArgumentError } from "./errors.js";
import type { PublicKey } from "./ledger.js";

/** Anything that signs: a {@link Key}, a `Passkey`, or your adapter for an HSM or a key service. */
export interface Signer {
  /** `ed25519:`, `p256:`, `secp256k1:` or `passkey:`, and the key in hexadecimal. */
  readonly publicKey: PublicKey;
  /**
   * Returns the 64-byte signature of a 32-byte digest, as section 4 of `spec/format.md` defines. A
   * passkey returns its assertion as well.
   */
  sign(digest: Uint8Array): Uint8Array | Promise<Uint8Array | PasskeySignature>;
}

interface EncryptedSeed {
  kdf: { memory_kib: number; passes: number; lanes: number; salt: string };
  nonce: string;
  ciphertext: string;
}

const only = (name: string) => c.union([name, null]);
const Kdf = c.strict({ name: only("argon2id"), memory_kib: c.u32, passes: c.u32, lanes: c.u32, salt: c.fixed(16) });
const Encrypted = c.strict({ kdf: Kdf, aead: only("xchacha20poly1305"), nonce: c.fixed(24), ciphertext: c.fixed(48) });
const KeyFile: c.Codec<{ public: PublicKey; secret: { plain: string } | { encrypted: EncryptedSeed } }> = c.struct({
  kind: only("ed25519"),
  public: c.publicKey,
  secret: c.union(["plain", c.fixed(32)], ["encrypted", Encrypted]),
});

/** The DER bytes before the seed in an Ed25519 private key (RFC 8410). */
const PKCS8_PREFIX = "302e020100300506032b657004220420";

/** An Ed25519 key. Logging or serialising it shows only the public key. */
export class Key implements Signer {
  readonly publicKey: PublicKey;
  readonly #seed: Uint8Array;
  #isMoved = false;
  #native: Promise<CryptoKey | null> | undefined;

  private constructor(seed: Uint8Array) {
    this.#seed = seed;
    this.publicKey = `ed25519:${bytesToHex(ed25519.getPublicKey(seed))}`;
  }

  /** Generates a random key. Store its {@link Key.seed}: without it, the user's money is lost. */
  static generate(): Key {
    return new Key(randomBytes(32));
  }

  /** Restores a key from 32 bytes or 64 hexadecimal digits. */
  static fromSeed(seed: Uint8Array | string): Key {
    return new Key(hexToBytes(c.parseField("seed", c.fixed(32), seed instanceof Uint8Array ? bytesToHex(seed) : seed)));
  }

  /** Reads the text of a key file that `kanjo key new` wrote. Decrypting one takes seconds. */
  static async fromFile(text: string, passphrase?: string): Promise<Key> {
    const { public: publicKey, secret } = c.parseJson("key file", KeyFile, text);
    const key = Key.fromSeed("plain" in secret ? secret.plain : await decrypt(secret.encrypted, publicKey, passphrase));
    if (key.publicKey !== publicKey) throw new InvalidArgumentError("key file", "the public key is not the secret's");
    return key;
  }

  /** Returns the secret in hexadecimal. */
  seed(): string {
    if (this.#isMoved) throw new InvalidArgumentError("key", "its seed was moved into Web Crypto");
    return bytesToHex(this.#seed);
  }

  async sign(digest: Uint8Array): Promise<Uint8Array> {
    const native = await (this.#native ??= this.#importNative());
    if (!native) return ed25519.sign(digest, this.#seed);
    return new Uint8Array(await crypto.subtle.sign("Ed25519", native, digest.slice()));
  }

  /**
   * Moves the secret into a non-extractable Web Crypto key, and returns its signer. This object
   * then has no seed. Throws if the runtime lacks Ed25519.
   */
  async intoWebCrypto(): Promise<Signer> {
    const native = await (this.#native ??= this.#importNative());
    if (!native) throw new InvalidArgumentError("key", "Web Crypto cannot hold an Ed25519 key here");
    this.#seed.fill(0);
    this.#isMoved = true;
    return { publicKey: this.publicKey, sign: (digest) => this.sign(digest) };
  }

  /** Web Crypto is many times faster, but older browsers and pages without TLS lack Ed25519. */
  async #importNative(): Promise<CryptoKey | null> {
    try {
      return await crypto.subtle.importKey("pkcs8", hexToBytes(PKCS8_PREFIX + this.seed()), "Ed25519", false, ["sign"]);
    } catch {
      return null;
    }
  }
}

async function decrypt({ kdf, nonce, ciphertext }: EncryptedSeed, key: PublicKey, passphrase?: string) {
  if (!passphrase) throw new InvalidArgumentError("passphrase", "the key file is encrypted");
  const { memory_kib: m, passes: t, lanes: p, salt } = kdf;
  if (m > 1 << 20 || t > 64 || p > 16) throw new InvalidArgumentError("key file", "its key derivation costs too much");
  try {
    const secret = await argon2idAsync(utf8ToBytes(passphrase), hexToBytes(salt), { m, t, p, dkLen: 32 });
    const associatedData = utf8ToBytes(`kanjo/key-file/1/Ed25519/${key}`);
    return xchacha20poly1305(secret, hexToBytes(nonce), associatedData).decrypt(hexToBytes(ciphertext));
  } catch {
    throw new InvalidArgumentError("passphrase", "it is wrong, or the key file was modified");
  }
}
