package org.kanjo.types;

import com.fasterxml.jackson.annotation.JsonCreator;
import com.fasterxml.jackson.annotation.JsonValue;
import java.math.BigInteger;
import java.util.Locale;
import org.bouncycastle.crypto.ec.CustomNamedCurves;
import org.bouncycastle.crypto.params.ECDomainParameters;
import org.bouncycastle.crypto.params.ECPublicKeyParameters;
import org.bouncycastle.crypto.signers.ECDSASigner;
import org.bouncycastle.math.ec.rfc8032.Ed25519;
import org.kanjo.codec.Codec;
import org.kanjo.codec.CodecException;
import org.kanjo.codec.Codecs;
import org.kanjo.codec.VariantCodec;

/**
 * A public key. Its text form is its kind, a colon and hexadecimal digits.
 *
 * @param kind the signature scheme
 * @param bytes 32 bytes for Ed25519 or a passkey, 20 for an address, and a compressed SEC1 point
 *     of 33 bytes for ECDSA
 */
public record PublicKey(Kind kind, Bytes bytes) implements Comparable<PublicKey> {
  /** A signature scheme. */
  public enum Kind {
    ED25519,
    P256,
    SECP256K1,
    PASSKEY,
    /** An Ethereum key or a contract, for which no signature is valid. */
    ADDRESS;

    @Override
    public String toString() {
      return name().toLowerCase(Locale.ROOT);
    }
  }

  private static final Codec<Kind> KIND = VariantCodec.ofConstants(Kind.values(), Kind::ordinal);

  public static final Codec<PublicKey> CODEC = Codecs.dependent(KIND, kind -> Codecs.bytes(length(kind)), PublicKey::new, PublicKey::kind,
      PublicKey::bytes).withText(PublicKey::parse);

  /** Checks the length of the key. */
  public PublicKey {
    bytes.withLength(length(kind));
  }

  /** Parses the text form, such as {@code ed25519:8a88…}. */
  @JsonCreator
  public static PublicKey parse(String text) {
    String[] parts = text.split(":", 2);
    if (parts.length != 2) {
      throw new CodecException("a public key must look like ed25519:HEX");
    }
    return new PublicKey(KIND.fromJson(Codecs.STRING.toJson(parts[0])), Bytes.parse(parts[1]));
  }

  /**
   * Returns whether {@code signature} is this key's signature of a 32-byte digest.
   *
   * <p>Ed25519 uses the cofactored equation of ZIP 215 and accepts nothing that the ledger rejects.
   * Unlike the ledger, it rejects keys of small order and non-canonical encodings of a point, which
   * no honest signer produces. A passkey needs an assertion: see {@link org.kanjo.proof.Assertions}.
   */
  public boolean verify(Hash digest, Bytes signature) {
    byte[] message = digest.toArray();
    byte[] parts = signature.withLength(64).toArray();
    if (kind == Kind.ED25519) {
      return Ed25519.verify(parts, 0, bytes.toArray(), 0, message, 0, message.length);
    }
    if (kind == Kind.PASSKEY || kind == Kind.ADDRESS) {
      return false;
    }
    var curve = new ECDomainParameters(CustomNamedCurves.getByName(kind == Kind.P256 ? "secp256r1" : "secp256k1"));
    var ecdsa = new ECDSASigner();
    try {
      ecdsa.init(false, new ECPublicKeyParameters(curve.getCurve().decodePoint(bytes.toArray()), curve));
    } catch (IllegalArgumentException notAPoint) {
      return false;
    }
    var s = new BigInteger(1, parts, 32, 32);
    return s.compareTo(curve.getN().shiftRight(1)) <= 0 && ecdsa.verifySignature(message, new BigInteger(1, parts, 0, 32), s);
  }

  /** Orders keys as a shared access lists them. */
  @Override
  public int compareTo(PublicKey other) {
    return kind != other.kind ? kind.compareTo(other.kind) : bytes.compareTo(other.bytes);
  }

  @JsonValue
  @Override
  public String toString() {
    return kind + ":" + bytes;
  }

  private static int length(Kind kind) {
    return kind == Kind.ED25519 || kind == Kind.PASSKEY ? 32 : kind == Kind.ADDRESS ? 20 : 33;
  }
}
