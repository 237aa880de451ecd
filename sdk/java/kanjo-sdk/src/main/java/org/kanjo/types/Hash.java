package org.kanjo.types;

import com.fasterxml.jackson.annotation.JsonCreator;
import java.nio.charset.StandardCharsets;
import java.security.MessageDigest;
import java.security.NoSuchAlgorithmException;
import java.util.Arrays;
import org.kanjo.codec.Codec;
import org.kanjo.codec.Codecs;

/** 32 bytes: a digest, such as a transaction id or a chain id, or the key of a row. */
public final class Hash extends Bytes {
  public static final Codec<Hash> CODEC = Codecs.bytes(32).map(bytes -> new Hash(bytes.toArray()), hash -> hash);
  public static final Hash ZERO = new Hash(new byte[32]);

  /** Copies 32 bytes. */
  public Hash(byte[] bytes) {
    super(bytes, 32);
  }

  /** Parses 64 hexadecimal digits. */
  @JsonCreator
  public static Hash parse(String hex) {
    return new Hash(Bytes.parse(hex).toArray());
  }

  /**
   * Returns the SHA-256 digest of {@code tag}, padded with zeros to 16 bytes, and then
   * {@code parts}.
   */
  public static Hash tagged(String tag, byte[]... parts) {
    return sha256(Arrays.copyOf(tag.getBytes(StandardCharsets.US_ASCII), 16), parts);
  }

  /** Returns the SHA-256 digest of {@code prefix} and then {@code parts}. */
  public static Hash sha256(byte[] prefix, byte[]... parts) {
    try {
      var digest = MessageDigest.getInstance("SHA-256");
      digest.update(prefix);
      for (byte[] part : parts) {
        digest.update(part);
      }
      return new Hash(digest.digest());
    } catch (NoSuchAlgorithmException error) {
      throw new IllegalStateException("every Java platform has SHA-256", error);
    }
  }
}
