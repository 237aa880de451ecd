package org.kanjo;

import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.SecureRandom;
import org.bouncycastle.crypto.InvalidCipherTextException;
import org.bouncycastle.crypto.generators.Argon2BytesGenerator;
import org.bouncycastle.crypto.modes.XChaCha20Poly1305;
import org.bouncycastle.crypto.params.AEADParameters;
import org.bouncycastle.crypto.params.Argon2Parameters;
import org.bouncycastle.crypto.params.Ed25519PrivateKeyParameters;
import org.bouncycastle.crypto.params.KeyParameter;
import org.bouncycastle.math.ec.rfc8032.Ed25519;
import org.kanjo.codec.Codecs;
import org.kanjo.types.Bytes;
import org.kanjo.types.PublicKey;
import tools.jackson.databind.JsonNode;

/** An Ed25519 key in memory. {@link #toString()} shows only its public half. */
public final class Key implements Signer {
  private static final SecureRandom RANDOM = new SecureRandom();
  private static final int MEMORY_KIB_MAX = 1 << 20;
  private static final int PASSES_MAX = 64;
  private static final int LANES_MAX = 16;

  private final Ed25519PrivateKeyParameters secret;
  private final PublicKey publicKey;

  private Key(Ed25519PrivateKeyParameters secret) {
    this.secret = secret;
    publicKey = new PublicKey(PublicKey.Kind.ED25519, new Bytes(secret.generatePublicKey().getEncoded()));
  }

  /** Generates a random key. */
  public static Key generate() {
    return new Key(new Ed25519PrivateKeyParameters(RANDOM));
  }

  /** Restores a key from its 32-byte {@linkplain #seed() seed}. */
  public static Key fromSeed(byte[] seed) {
    InvalidArgumentException.check(seed.length == 32, "a seed must have 32 bytes");
    return new Key(new Ed25519PrivateKeyParameters(seed));
  }

  /** Reads an unencrypted key file, such as the operator key of {@code kanjo dev}. */
  public static Key fromFile(Path file) throws IOException {
    return fromJson(Files.readString(file), null);
  }

  /** Reads a key file that {@code kanjo key new} encrypted. */
  public static Key fromFile(Path file, char[] passphrase) throws IOException {
    return fromJson(Files.readString(file), passphrase);
  }

  /**
   * Reads the text of a key file. {@code passphrase} may be null if it is not encrypted.
   *
   * @throws InvalidArgumentException if the file is invalid or the passphrase is wrong
   */
  public static Key fromJson(String text, char[] passphrase) {
    JsonNode file = Codecs.JSON.parse(text);
    boolean isSupported = file.path("version").asInt(0) == 1 && file.path("kind").asString("").equals("ed25519");
    InvalidArgumentException.check(isSupported, "not an Ed25519 key file of version 1; implement Signer for other keys");
    PublicKey expected = PublicKey.CODEC.fromJson(file.path("public"));
    JsonNode secret = file.path("secret");
    Key key = fromSeed(secret.has("plain") ? bytes(secret, "plain", 32) : decrypt(secret.path("encrypted"), passphrase, expected));
    InvalidArgumentException.check(key.publicKey.equals(expected), "the key file's secret does not match its public key");
    return key;
  }

  /** Returns the secret from which {@link #fromSeed} restores this key. */
  public byte[] seed() {
    return secret.getEncoded();
  }

  @Override
  public PublicKey publicKey() {
    return publicKey;
  }

  @Override
  public byte[] sign(byte[] digest) {
    byte[] signature = new byte[Ed25519.SIGNATURE_SIZE];
    secret.sign(Ed25519.Algorithm.Ed25519, null, digest, 0, digest.length, signature, 0);
    return signature;
  }

  @Override
  public String toString() {
    return "Key[" + publicKey + "]";
  }

  private static byte[] decrypt(JsonNode sealed, char[] passphrase, PublicKey publicKey) {
    JsonNode kdf = sealed.path("kdf");
    boolean isSupported = kdf.path("name").asString("").equals("argon2id") && sealed.path("aead").asString("").equals("xchacha20poly1305");
    InvalidArgumentException.check(isSupported, "the key file's encryption is not supported");
    InvalidArgumentException.check(passphrase != null, "the key file is encrypted; its passphrase is needed");
    var argon2 = new Argon2BytesGenerator();
    argon2.init(new Argon2Parameters.Builder(Argon2Parameters.ARGON2_id)
        .withSalt(bytes(kdf, "salt", 16))
        .withMemoryAsKB(cost(kdf, "memory_kib", MEMORY_KIB_MAX))
        .withIterations(cost(kdf, "passes", PASSES_MAX))
        .withParallelism(cost(kdf, "lanes", LANES_MAX))
        .build());
    byte[] key = new byte[32];
    argon2.generateBytes(passphrase, key);
    byte[] associatedData = ("kanjo/key-file/1/Ed25519/" + publicKey).getBytes(StandardCharsets.US_ASCII);
    var cipher = new XChaCha20Poly1305();
    cipher.init(false, new AEADParameters(new KeyParameter(key), 128, bytes(sealed, "nonce", 24), associatedData));
    byte[] seed = new byte[32];
    try {
      cipher.doFinal(seed, cipher.processBytes(bytes(sealed, "ciphertext", 48), 0, 48, seed, 0));
    } catch (InvalidCipherTextException error) {
      throw new InvalidArgumentException("cannot unlock the key: the passphrase is wrong, or the file was modified");
    }
    return seed;
  }

  private static int cost(JsonNode kdf, String name, int max) {
    int value = kdf.path(name).asInt(0);
    InvalidArgumentException.check(1 <= value && value <= max, "the key file's " + name + " must be 1 to " + max);
    return value;
  }

  private static byte[] bytes(JsonNode object, String name, int length) {
    return Codecs.bytes(length).fromJson(object.path(name)).toArray();
  }
}
