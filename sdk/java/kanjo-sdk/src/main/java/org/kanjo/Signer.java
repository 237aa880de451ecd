package org.kanjo;

import org.kanjo.types.PublicKey;

/** A private key, possibly in a hardware module or a remote service. Must be thread-safe. */
public interface Signer {
  /** Returns the public key. */
  PublicKey publicKey();

  /**
   * Signs a 32-byte digest.
   *
   * @param digest the message for Ed25519, and the pre-hash for ECDSA
   * @return 64 bytes; for ECDSA, r and then s, big-endian, with s at most half the group order
   */
  byte[] sign(byte[] digest);
}
